//! A backup in an S3 bucket. `rusty-s3` signs the requests, and `ureq` sends them.

mod settings;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use rusty_s3::actions::{CreateMultipartUpload, ListObjectsV2};
use rusty_s3::{Bucket, Credentials, S3Action};
use ureq::http::{Request, Response};
use ureq::{Agent, Body};

use self::settings::{Settings, Variables};
use super::objects::{Entry, Objects, SMALL_BYTES_MAX, Stored, Version};
use super::{ArchiveError, folder};

/// Pauses before the repetitions of a request, in milliseconds.
const PAUSES_MS: [u64; 5] = [20, 200, 500, 1000, 2000];
const CONNECT_MAX: Duration = Duration::from_secs(5);
/// Longest silence of a connection. A transfer may take any time while it moves.
const SILENCE_MAX: Duration = Duration::from_secs(20);
/// Life of a signature: the difference between clocks that S3 tolerates.
const SIGNATURE_LIFE: Duration = Duration::from_mins(15);
/// Size of the chunks of a multipart upload. Some stores demand equal sizes. The 10,000 that S3 allows hold 312 GiB.
const CHUNK_BYTES: usize = 32 << 20;

pub(super) struct Client {
    agent: Agent,
    bucket: Bucket,
    prefix: String,
    variables: Variables,
}

/// Why one attempt failed.
enum Failure {
    /// The store answered with an error. Its message is not kept, because it may quote the credentials.
    Refused {
        status: u16,
        code: String,
    },
    /// The connection failed, or the answer makes no sense.
    Broken(String),
    Local(ArchiveError),
}

impl From<ureq::Error> for Failure {
    fn from(error: ureq::Error) -> Self {
        // Cut off the query of a signed URL.
        Self::Broken(error.to_string().split('?').next().unwrap_or_default().to_owned())
    }
}

impl Failure {
    fn of_answer(status: u16, body: &str) -> Self {
        let code = body.split_once("<Code>").unwrap_or_default().1.chars();
        Self::Refused {
            status,
            code: code.take_while(char::is_ascii_alphanumeric).take(64).collect(),
        }
    }

    fn not_s3<E>(_: E) -> Self {
        Self::Broken("the answer is not that of an S3 store; check AWS_ENDPOINT_URL".to_owned())
    }

    fn is_missing_key(&self) -> bool {
        matches!(self, Self::Refused { status: 404, code } if code != "NoSuchBucket")
    }

    fn is_about_condition(&self) -> bool {
        self.is_missing_key()
            || matches!(self, Self::Refused { status, code } if matches!(status, 412 | 501) || code == "NotImplemented")
    }

    fn into_error(self, action: &'static str, place: String) -> ArchiveError {
        let (why, is_transient) = match self {
            Self::Local(error) => return error,
            Self::Broken(why) if why.contains("certificate") => {
                (format!("{why}; AWS_CA_BUNDLE names the trusted CAs"), false)
            }
            Self::Broken(why) => (why, true),
            Self::Refused { status, code } => {
                let remedy = match (status, code.as_str()) {
                    (_, "NoSuchBucket") => "; create the bucket first",
                    (301 | 307, _) | (_, "AuthorizationQueryParametersError") => {
                        "; set AWS_REGION to the bucket's region"
                    }
                    (401 | 403, _) => "; check the credentials, their rights, and this machine's clock",
                    (507, _) => "; the store is full: free space, or keep less (--keep)",
                    _ => "",
                };
                let is_transient =
                    matches!(status, 200 | 408 | 409 | 429 | 500 | 502..=504) || code == "RequestTimeout";
                (format!("the store answers {status} {code}{remedy}"), is_transient)
            }
        };
        ArchiveError::Store {
            action,
            place,
            why,
            is_transient,
        }
    }
}

impl Client {
    pub(super) fn new(bucket: &str, prefix: &str, variables: Variables) -> Result<Self, ArchiveError> {
        let settings = Settings::read(&variables)?;
        settings.credentials()?;
        let bucket = settings.bucket(bucket)?;
        let mut config = Agent::config_builder()
            .http_status_as_error(false)
            // A store must not be able to send the backup to another address.
            .max_redirects(0)
            .timeout_connect(Some(CONNECT_MAX))
            .timeout_per_read(Some(SILENCE_MAX))
            .timeout_per_write(Some(SILENCE_MAX));
        if bucket.base_url().scheme() == "https" {
            config = config.tls_config(settings.tls()?);
        }
        let host = bucket
            .base_url()
            .host_str()
            .unwrap_or_default()
            .trim_matches(['[', ']']);
        if host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback()) {
            config = config.proxy(None);
        }
        Ok(Self {
            agent: config.build().into(),
            bucket,
            prefix: prefix.to_owned(),
            variables,
        })
    }

    /// Calls `attempt` with the credentials and the whole key, and again after failures that may pass.
    fn retry<T>(
        &self,
        action: &'static str,
        key: &str,
        mut attempt: impl FnMut(Option<&Credentials>, &str) -> Result<T, Failure>,
    ) -> Result<T, ArchiveError> {
        // Read the files each time, because temporary credentials are replaced while a backup runs.
        let credentials = Settings::read(&self.variables)?.credentials()?;
        let key = format!("{}{key}", self.prefix);
        let place = || {
            format!(
                "s3://{}/{} at {}",
                self.bucket.name(),
                key.escape_debug(),
                self.bucket.base_url().authority()
            )
        };
        let (began, mut pauses) = (std::time::Instant::now(), PAUSES_MS.into_iter());
        loop {
            let result = attempt(Some(&credentials), &key).map_err(|failure| failure.into_error(action, place()));
            // Attempts that end in timeouts are repeated only once.
            let is_patient = pauses.len() == PAUSES_MS.len() || began.elapsed() < SILENCE_MAX;
            match (result, pauses.next()) {
                (Err(error), Some(ms)) if error.is_transient() && is_patient => {
                    std::thread::sleep(Duration::from_millis(ms))
                }
                (result, _) => return result,
            }
        }
    }

    fn send<'a, A: S3Action<'a>>(&self, mut action: A, body: Option<&[u8]>) -> Result<Response<Body>, Failure> {
        let mut request = Request::builder()
            .method(A::METHOD.to_str())
            .uri(action.sign(SIGNATURE_LIFE).as_str());
        for (name, value) in action.headers_mut().iter() {
            request = request.header(name, value);
        }
        let response = match body {
            Some(body) => self.agent.run(request.body(body).map_err(ureq::Error::from)?),
            None => self.agent.run(request.body(()).map_err(ureq::Error::from)?),
        }?;
        match response.status() {
            status if status.is_success() => Ok(response),
            status => Err(Failure::of_answer(status.as_u16(), &text(response).unwrap_or_default())),
        }
    }

    /// Lists all pages of the keys that begin with `prefix`. With a delimiter, folders are entries too.
    fn entries(&self, prefix: &str, delimiter: Option<&'static str>) -> Result<Vec<Entry>, ArchiveError> {
        let (mut entries, mut tokens, mut token) = (Vec::new(), BTreeSet::new(), None::<String>);
        loop {
            let page = self.retry("list", prefix, |credentials, prefix| {
                let mut action = self.bucket.list_objects_v2(credentials);
                action.with_prefix(prefix);
                if let Some(delimiter) = delimiter {
                    action.with_delimiter(delimiter);
                }
                if let Some(token) = &token {
                    action.with_continuation_token(token);
                }
                let page = ListObjectsV2::parse_response(&text(self.send(action, None)?)?).map_err(Failure::not_s3)?;
                match page
                    .next_continuation_token
                    .clone()
                    .is_none_or(|next| tokens.insert(next))
                {
                    true => Ok(page),
                    false => Err(Failure::Broken("the store repeats a page of its list".to_owned())),
                }
            })?;
            let files = page.contents.into_iter().map(|file| (file.key, file.size.unwrap_or(0)));
            for (key, bytes) in files.chain(page.common_prefixes.into_iter().map(|folder| (folder.prefix, 0))) {
                let key = key.strip_prefix(&self.prefix).filter(|key| key.starts_with(prefix));
                entries.extend(key.map(|key| Entry {
                    key: key.to_owned(),
                    bytes,
                }));
            }
            token = page.next_continuation_token;
            if token.is_none() {
                return Ok(entries);
            }
        }
    }

    fn upload(&self, key: &str, id: &str, chunks: impl Iterator<Item = (u16, Vec<u8>)>) -> Result<(), ArchiveError> {
        let mut tags = Vec::new();
        for (number, chunk) in chunks {
            tags.push(self.retry("write", key, |credentials, key| {
                let response = self.send(self.bucket.upload_part(credentials, key, number, id), Some(&chunk))?;
                tag(&response).ok_or_else(|| Failure::not_s3(()))
            })?);
        }
        self.retry("write", key, |credentials, key| {
            let action = self
                .bucket
                .complete_multipart_upload(credentials, key, id, tags.iter().map(String::as_str));
            let body = action.clone().body();
            match self.send(action, Some(body.as_bytes())).and_then(text) {
                Ok(answer) if answer.contains("<CompleteMultipartUploadResult") => Ok(()),
                // S3 sends the status before it knows the result.
                Ok(answer) => Err(Failure::of_answer(200, &answer)),
                // An attempt whose answer was lost may have completed the upload.
                Err(failure) if failure.is_missing_key() => {
                    self.send(self.bucket.head_object(credentials, key), None).map(drop)
                }
                Err(failure) => Err(failure),
            }
        })
    }
}

impl Objects for Client {
    fn read(&self, key: &str) -> Result<Option<Stored>, ArchiveError> {
        self.retry("read", key, |credentials, key| {
            let mut response = match self.send(self.bucket.get_object(credentials, key), None) {
                Err(failure) if failure.is_missing_key() => return Ok(None),
                response => response?,
            };
            Ok(Some(Stored {
                bytes: response.body_mut().with_config().limit(SMALL_BYTES_MAX).read_to_vec()?,
                version: tag(&response).map_or(Version::Any, Version::Tag),
            }))
        })
    }

    fn copy(&self, key: &str, to: &Path, progress: &dyn Fn(u64)) -> Result<(), ArchiveError> {
        let local = |error| Failure::Local(ArchiveError::io("write a temporary copy (TMPDIR) to", to)(error));
        let mut buffer = vec![0; 1 << 18];
        self.retry("read", key, |credentials, key| {
            let mut body = self
                .send(self.bucket.get_object(credentials, key), None)?
                .into_body()
                .into_reader();
            let mut file = folder::private().truncate(true).open(to).map_err(local)?;
            while let len @ 1.. = body.read(&mut buffer).map_err(ureq::Error::from)? {
                file.write_all(&buffer[..len]).map_err(local)?;
                progress(len as u64);
            }
            Ok(())
        })
    }

    fn write(&self, key: &str, bytes: &[u8], expected: &Version) -> Result<Option<Version>, ArchiveError> {
        self.retry("write", key, |credentials, key| {
            let mut action = self.bucket.put_object(credentials, key);
            match expected {
                Version::Absent => action.headers_mut().insert("if-none-match", "*"),
                Version::Tag(tag) => action.headers_mut().insert("if-match", tag),
                Version::Any => {}
            }
            match self.send(action, Some(bytes)) {
                Err(failure) if *expected != Version::Any && failure.is_about_condition() => Ok(None),
                response => Ok(Some(tag(&response?).map_or(Version::Any, Version::Tag))),
            }
        })
    }

    fn write_pieces(&self, key: &str, pieces: &mut dyn Iterator<Item = Vec<u8>>) -> Result<(), ArchiveError> {
        let mut rest = Vec::new();
        let mut chunks = (1..=u16::MAX)
            .map_while(|number| {
                let mut chunk = std::mem::take(&mut rest);
                while chunk.len() < CHUNK_BYTES
                    && let Some(piece) = pieces.next()
                {
                    chunk.extend(piece);
                }
                rest = chunk.split_off(CHUNK_BYTES.min(chunk.len()));
                (!chunk.is_empty()).then_some((number, chunk))
            })
            .peekable();
        if let Some((_, whole)) = chunks.next_if(|(_, chunk)| chunk.len() < CHUNK_BYTES) {
            return self.write(key, &whole, &Version::Any).map(drop);
        }
        let upload = self.retry("write", key, |credentials, key| {
            let response = self.send(self.bucket.create_multipart_upload(credentials, key), Some(&[]))?;
            CreateMultipartUpload::parse_response(&text(response)?).map_err(Failure::not_s3)
        })?;
        let id = upload.upload_id();
        self.upload(key, id, chunks).inspect_err(|_| {
            // If this fails too, the chunks stay until a lifecycle rule of the bucket removes them.
            let _ = self.retry("remove", key, |credentials, key| {
                self.send(self.bucket.abort_multipart_upload(credentials, key, id), None)
            });
        })
    }

    fn top(&self) -> Result<Vec<String>, ArchiveError> {
        let entries = self.entries("", Some("/"))?;
        Ok(entries
            .iter()
            .filter_map(|entry| entry.key.split('/').next())
            .map(str::to_owned)
            .collect())
    }

    fn list(&self, folder: &str) -> Result<Vec<Entry>, ArchiveError> {
        self.entries(&format!("{folder}/"), None)
    }

    fn remove(&self, key: &str) -> Result<(), ArchiveError> {
        self.retry("remove", key, |credentials, key| {
            match self.send(self.bucket.delete_object(credentials, key), None) {
                Err(failure) if failure.is_missing_key() => Ok(()),
                response => response.map(drop),
            }
        })
    }

    fn remove_folder(&self, folder: &str) -> Result<(), ArchiveError> {
        // In a URL, `..` would lead out of the folder.
        self.list(folder)?
            .iter()
            .filter(|entry| !entry.key.contains(".."))
            .try_for_each(|entry| self.remove(&entry.key))
    }
}

fn text(response: Response<Body>) -> Result<String, Failure> {
    Ok(response.into_body().read_to_string()?)
}

fn tag(response: &Response<Body>) -> Option<String> {
    Some(response.headers().get("etag")?.to_str().ok()?.to_owned())
}
