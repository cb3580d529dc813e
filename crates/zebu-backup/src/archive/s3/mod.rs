//! A backup in an S3 bucket.
//!
//! `object_store` speaks S3, and `transport` carries its requests. The library gets neither credentials nor a way of
//! its own to the network, so it cannot ask a metadata address.

mod connection;
mod credentials;
mod download;
mod failure;
mod ini;
mod proxy;
mod settings;
#[cfg(test)]
mod tests;
mod tls;
mod transport;

use std::collections::BTreeSet;
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_executor::block_on;
use object_store::aws::{AmazonS3, AmazonS3Builder, AwsCredential};
use object_store::list::{PaginatedListOptions, PaginatedListStore as _};
use object_store::multipart::MultipartStore as _;
use object_store::path::Path;
use object_store::{
    ObjectStore as _, ObjectStoreExt as _, PutMode, RetryConfig, StaticCredentialProvider, UpdateVersion,
};

use self::connection::Connection;
use self::credentials::Credentials;
use self::failure::Failure;
use self::settings::{Settings, Variables};
use self::transport::Transport;
use super::ArchiveError;
use super::objects::{Entry, Objects, SMALL_BYTES_MAX, Stored, Version};
use super::target::StoreOptions;

/// Pauses before the repetitions of a request, in milliseconds.
const PAUSES_MS: [u64; 5] = [20, 200, 500, 1000, 2000];
/// Most attempts of a request that may end in a timeout, because each of them holds the caller up for long.
const TIMEOUTS_MAX: usize = 3;
/// Size of the chunks of a multipart upload. Some stores demand equal sizes. The 10,000 that S3 allows hold 312 GiB.
const CHUNK_BYTES: usize = 32 << 20;

/// See [`credentials::doubt`].
pub(super) fn warning(options: &StoreOptions, variables: &Variables) -> Option<String> {
    let settings = Settings::read(variables).ok()?;
    credentials::doubt(&settings, &credentials::choose(&settings, options).ok()?)
}

pub(super) struct Client {
    store: AmazonS3,
    transport: Transport,
    bucket: String,
    /// Empty, or ends with a slash.
    prefix: String,
}

impl Client {
    /// Checks the settings. Nothing is sent yet.
    pub(super) fn new(
        bucket: &str,
        prefix: &str,
        options: &StoreOptions,
        variables: &Variables,
    ) -> Result<Self, ArchiveError> {
        let prepare = || {
            let settings = Settings::read(variables)?;
            let credentials = Credentials::new(variables.clone(), options.clone())?;
            let url = settings.bucket_url(bucket)?;
            let transport = Transport::new(Connection::new(&settings, &url)?, credentials, settings.region()?);
            Ok((url, transport))
        };
        let (url, transport) = prepare().map_err(|failure: Failure| ArchiveError::Settings(failure.to_string()))?;
        let no_keys = AwsCredential {
            key_id: String::new(),
            secret_key: String::new(),
            token: None,
        };
        let mut builder = AmazonS3Builder::new()
            .with_bucket_name(bucket)
            // In this style the library appends only the key, so the URL decides where the bucket's name goes.
            .with_virtual_hosted_style_request(true)
            .with_endpoint(url.as_str().trim_end_matches('/'))
            .with_http_connector(transport.clone())
            .with_credentials(Arc::new(StaticCredentialProvider::new(no_keys)))
            .with_skip_signature(true)
            // Google has no request that deletes several objects.
            .with_disable_bulk_delete(true)
            // `retry` knows more failures that pass, and renews the credentials.
            .with_retry(RetryConfig {
                max_retries: 0,
                ..RetryConfig::default()
            });
        if let Some(key) = &options.kms_key {
            builder = builder.with_sse_kms_encryption(key);
        }
        let invalid = |error| ArchiveError::Settings(format!("invalid settings for S3: {error}"));
        Ok(Self {
            store: builder.build().map_err(invalid)?,
            transport,
            bucket: bucket.to_owned(),
            prefix: prefix.to_owned(),
        })
    }

    fn place(&self, key: &str) -> String {
        format!("s3://{}/{}{}", self.bucket, self.prefix, key.escape_debug())
    }

    /// Calls `attempt` with the whole key, and again after failures that may pass.
    fn retry<T>(
        &self,
        action: &'static str,
        key: &str,
        mut attempt: impl FnMut(&Path) -> Result<T, Failure>,
    ) -> Result<T, ArchiveError> {
        let path = Path::parse(format!("{}{key}", self.prefix))
            .map_err(|_| ArchiveError::Settings(format!("{} is not a valid name of an object", self.place(key))))?;
        let (mut timeouts, mut pauses, mut has_renewed) = (0, PAUSES_MS.into_iter(), false);
        loop {
            let failure = match attempt(&path) {
                Ok(result) => return Ok(result),
                Err(failure) => failure,
            };
            if failure.is_about_credentials()
                && !std::mem::replace(&mut has_renewed, true)
                && self.transport.credentials.forget()
            {
                continue;
            }
            timeouts += usize::from(failure.is_timeout());
            match pauses
                .next()
                .filter(|_| failure.is_transient() && timeouts < TIMEOUTS_MAX)
            {
                Some(ms) => std::thread::sleep(Duration::from_millis(ms)),
                None => {
                    let place = format!("{} at {}", self.place(key), self.transport.connection);
                    return Err(failure.into_error(action, place));
                }
            }
        }
    }

    /// Returns whether a request has failed because the object does not exist. A proxy answers 404 too, and a store
    /// may answer 403 to a user who can list only below a prefix, so the list decides those cases.
    fn is_missing(&self, path: &Path, failure: &Failure) -> Result<bool, Failure> {
        match failure.answer() {
            (404, "NoSuchKey") => Ok(true),
            (404, "NoSuchBucket") => Ok(false),
            (403 | 404, _) if !failure.is_about_credentials() => match self.listed_bytes(path) {
                Err(of_list) if of_list.is_transient() => Err(of_list),
                listed => Ok(matches!(listed, Ok(None))),
            },
            _ => Ok(false),
        }
    }

    /// Returns the length of an object according to the list of its folder, or `None` if it is not in that list.
    fn listed_bytes(&self, path: &Path) -> Result<Option<u64>, Failure> {
        let key = path.as_ref().strip_prefix(&self.prefix).unwrap_or_default();
        let folder = &key[..key.rfind('/').map_or(0, |slash| slash + 1)];
        let mut listing = Listing::new(folder, Some("/"));
        while self.next_page(&mut listing)? {}
        Ok(listing.files.iter().find(|file| file.key == key).map(|file| file.bytes))
    }

    fn list_all<'f>(&self, mut listing: Listing<'f>) -> Result<Listing<'f>, ArchiveError> {
        while self.retry("list", listing.folder, |_| self.next_page(&mut listing))? {}
        Ok(listing)
    }

    /// Adds a page to a listing. Returns whether there is another.
    fn next_page(&self, listing: &mut Listing<'_>) -> Result<bool, Failure> {
        let options = PaginatedListOptions {
            delimiter: listing.delimiter.map(Into::into),
            page_token: listing.token.clone(),
            ..PaginatedListOptions::default()
        };
        let prefix = format!("{}{}", self.prefix, listing.folder);
        let page = block_on(self.store.list_paginated(Some(&prefix), options))?;
        let token = page.page_token.filter(|token| !token.is_empty());
        if token.clone().is_some_and(|token| !listing.tokens.insert(token)) {
            return Err(Failure::Broken("the store repeats a page of its list".to_owned()));
        }
        let key_of = |path: &Path| Some(format!("{}{}", listing.folder, path.as_ref().strip_prefix(&prefix)?));
        listing
            .folders
            .extend(page.result.common_prefixes.iter().filter_map(key_of));
        listing.files.extend(page.result.objects.iter().filter_map(|object| {
            Some(Entry {
                key: key_of(&object.location)?,
                bytes: object.size,
            })
        }));
        listing.token = token;
        Ok(listing.token.is_some())
    }

    fn put(&self, key: &str, bytes: &Bytes, expected: &Version) -> Result<Option<Version>, ArchiveError> {
        let mode = match expected {
            Version::Absent => PutMode::Create,
            Version::Tag(tag) => PutMode::Update(UpdateVersion {
                e_tag: Some(tag.clone()),
                version: None,
            }),
            Version::Any => PutMode::Overwrite,
        };
        self.retry("write", key, |path| {
            let failure = match block_on(self.store.put_opts(path, bytes.clone().into(), mode.clone().into())) {
                Ok(written) => return Ok(Some(written.e_tag.map_or(Version::Any, Version::Tag))),
                Err(error) => Failure::from(error),
            };
            match (expected, &failure) {
                (Version::Absent | Version::Tag(_), _) if failure.is_about_condition() => Ok(None),
                (Version::Tag(_), _) if failure.answer().0 == 404 && self.is_missing(path, &failure)? => Ok(None),
                // Success without a tag may come from a proxy that has stored nothing.
                (_, Failure::Foreign(_)) => match self.read(key) {
                    Ok(Some(stored)) if stored.bytes == *bytes => Ok(Some(stored.version)),
                    _ => Err(failure),
                },
                _ => Err(failure),
            }
        })
    }

    fn upload(&self, key: &str, id: &String, chunks: impl Iterator<Item = Bytes>) -> Result<(), ArchiveError> {
        let (mut parts, mut bytes) = (Vec::new(), 0);
        for (index, chunk) in chunks.enumerate() {
            bytes += chunk.len() as u64;
            parts.push(self.retry("write", key, |path| {
                Ok(block_on(self.store.put_part(path, id, index, chunk.clone().into()))?)
            })?);
        }
        self.retry("write", key, |path| {
            let Err(error) = block_on(self.store.complete_multipart(path, id, parts.clone())) else {
                return Ok(());
            };
            let failure = Failure::from(error);
            // An attempt whose answer was lost may have completed the upload.
            let is_unclear = failure.answer().0 == 404 || matches!(failure, Failure::Foreign(_));
            match is_unclear && self.listed_bytes(path)? == Some(bytes) {
                true => Ok(()),
                false => Err(failure),
            }
        })
    }
}

impl Objects for Client {
    fn read(&self, key: &str) -> Result<Option<Stored>, ArchiveError> {
        let mut bytes = Vec::new();
        let download = self.download(key, &mut |offset, piece| {
            if offset + piece.len() as u64 > SMALL_BYTES_MAX {
                return Err(ArchiveError::Damaged {
                    place: self.place(key),
                    why: format!("it has more than {SMALL_BYTES_MAX} bytes"),
                });
            }
            if offset == 0 {
                bytes.clear();
            }
            bytes.extend_from_slice(piece);
            Ok(())
        })?;
        Ok(download.map(|download| Stored {
            bytes: if download.bytes == 0 { Vec::new() } else { bytes },
            version: download.tag.map_or(Version::Any, Version::Tag),
        }))
    }

    fn copy(&self, key: &str, to: &File, progress: &dyn Fn(u64)) -> Result<(), ArchiveError> {
        let mut reported = 0;
        let download = self.download(key, &mut |offset, piece| {
            let end = reported.max(offset + piece.len() as u64);
            progress(end - std::mem::replace(&mut reported, end));
            to.write_all_at(piece, offset).map_err(ArchiveError::Temporary)
        })?;
        let download = download.ok_or_else(|| ArchiveError::Damaged {
            place: self.place(key),
            why: "the file is missing".to_owned(),
        })?;
        to.set_len(download.bytes).map_err(ArchiveError::Temporary)
    }

    fn write(&self, key: &str, bytes: &[u8], expected: &Version) -> Result<Option<Version>, ArchiveError> {
        self.put(key, &Bytes::copy_from_slice(bytes), expected)
    }

    fn write_pieces(&self, key: &str, pieces: &mut dyn Iterator<Item = Vec<u8>>) -> Result<(), ArchiveError> {
        let mut rest = Vec::new();
        let mut chunks = std::iter::from_fn(|| {
            let mut chunk = std::mem::take(&mut rest);
            while chunk.len() < CHUNK_BYTES
                && let Some(piece) = pieces.next()
            {
                chunk.extend(piece);
            }
            rest = chunk.split_off(CHUNK_BYTES.min(chunk.len()));
            (!chunk.is_empty()).then(|| Bytes::from(chunk))
        });
        let first = chunks.next().unwrap_or_default();
        if first.len() < CHUNK_BYTES {
            return self.put(key, &first, &Version::Any).map(drop);
        }
        let id = self.retry("write", key, |path| Ok(block_on(self.store.create_multipart(path))?))?;
        self.upload(key, &id, std::iter::once(first).chain(chunks))
            .inspect_err(|_| {
                let aborted = self.retry("abort the upload of", key, |path| {
                    match block_on(self.store.abort_multipart(path, &id)).map_err(Failure::from) {
                        Err(failure) if failure.answer().1 == "NoSuchUpload" => Ok(()),
                        result => result,
                    }
                });
                if let Err(error) = aborted {
                    tracing::warn!("{error}; its chunks take space until a lifecycle rule of the bucket removes them");
                }
            })
    }

    fn top(&self) -> Result<Vec<String>, ArchiveError> {
        let listing = self.list_all(Listing::new("", Some("/")))?;
        let keys = listing.files.into_iter().map(|file| file.key).chain(listing.folders);
        Ok(keys.filter_map(|key| Some(key.split('/').next()?.to_owned())).collect())
    }

    fn list(&self, folder: &str) -> Result<Vec<Entry>, ArchiveError> {
        Ok(self.list_all(Listing::new(&format!("{folder}/"), None))?.files)
    }

    fn remove(&self, key: &str) -> Result<(), ArchiveError> {
        self.retry("remove", key, |path| {
            match block_on(self.store.delete(path)).map_err(Failure::from) {
                Err(failure) if self.is_missing(path, &failure)? => Ok(()),
                result => result,
            }
        })
    }

    fn remove_folder(&self, folder: &str) -> Result<(), ArchiveError> {
        self.list(folder)?.iter().try_for_each(|entry| self.remove(&entry.key))
    }
}

/// The pages of a list that have arrived. Names are relative to the target.
struct Listing<'f> {
    /// Empty, or ends with a slash.
    folder: &'f str,
    /// With a delimiter, the list has folders instead of their content.
    delimiter: Option<&'static str>,
    files: Vec<Entry>,
    folders: Vec<String>,
    /// Where the next page begins, and where earlier ones began.
    token: Option<String>,
    tokens: BTreeSet<String>,
}

impl<'f> Listing<'f> {
    const fn new(folder: &'f str, delimiter: Option<&'static str>) -> Self {
        Self {
            folder,
            delimiter,
            files: Vec::new(),
            folders: Vec::new(),
            token: None,
            tokens: BTreeSet::new(),
        }
    }
}
