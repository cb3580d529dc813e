//! Carries the requests of `object_store`: adds a checksum, signs, sends, and lets only answers of a store through.
//!
//! The library alone would take any 404 for a missing object, and any XML for an empty list. The calls here block, as
//! do all callers of a backup's target, so no runtime is needed.

use std::fmt;
use std::io::Read as _;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http::header::{AUTHORIZATION, CACHE_CONTROL, CONTENT_LENGTH, EXPECT, LAST_MODIFIED};
use http::{HeaderValue, Method, Uri};
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use md5::{Digest as _, Md5};
use object_store::ClientOptions;
use object_store::aws::AwsAuthorizer;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody, HttpService,
};
use quick_xml::events::Event;
use serde::Deserialize;

use super::connection::{Connection, document};
use super::credentials::{self, Credentials};
use super::failure::{Failure, Refusal};

const ENCRYPTION: &str = "x-amz-server-side-encryption";
const PIECE_BYTES: usize = 1 << 16;

#[derive(Clone)]
pub(super) struct Transport {
    pub(super) connection: Arc<Connection>,
    pub(super) credentials: Arc<Credentials>,
    region: String,
    /// Whether the last upload ended without an answer. A store may refuse a large upload at once and hang up, so the
    /// next one waits for the store's consent, to get the reason.
    has_lost_upload: Arc<AtomicBool>,
}

impl Transport {
    pub(super) fn new(connection: Connection, credentials: Credentials, region: &str) -> Self {
        Self {
            connection: Arc::new(connection),
            credentials: Arc::new(credentials),
            region: region.to_owned(),
            has_lost_upload: Arc::default(),
        }
    }

    fn exchange(&self, head: http::request::Parts, body: &Bytes) -> Result<HttpResponse, Failure> {
        let mut request = HttpRequest::from_parts(head, body.clone().into());
        let (method, has_query) = (request.method().clone(), request.uri().query().is_some());
        let is_upload = method == Method::PUT;
        let wants_encryption = is_upload && request.headers().contains_key(ENCRYPTION);
        let keys = self.credentials.current()?;
        complete(&mut request, body).map_err(|error| Failure::Settings(format!("invalid request for S3: {error}")))?;
        AwsAuthorizer::new(&keys, "s3", &self.region)
            .try_authorize(&mut request, None)
            .map_err(credentials::unusable)?;

        // Proxies may change these headers, so they are added after the signature.
        let headers = request.headers_mut();
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
        if is_upload && body.len() > PIECE_BYTES && self.has_lost_upload.load(Relaxed) {
            headers.insert(EXPECT, HeaderValue::from_static("100-continue"));
        }
        let signature = headers
            .get(AUTHORIZATION)
            .and_then(|text| text.to_str().ok()?.rsplit('=').next());
        let signature = signature.unwrap_or_default().to_owned();
        let secrets = [&credentials::secrets(&keys)[..], &[&signature]].concat();
        let response = self.connection.send(request.map(|_| &body[..]), &secrets);
        if is_upload && body.len() > PIECE_BYTES {
            self.has_lost_upload
                .store(matches!(response, Err(Failure::Broken(_))), Relaxed);
        }

        let (mut head, mut body) = response?.into_parts();
        if method == Method::GET && !has_query {
            // The library demands a length and a valid date. `Client` compares a length of zero with the list.
            head.headers.entry(CONTENT_LENGTH).or_insert(0.into());
            head.headers.remove(LAST_MODIFIED);
            return Ok(HttpResponse::from_parts(head, stream(body)));
        }
        let text = document(&mut body)?;
        let text = match root(&text).as_deref() {
            // S3 may send the status before it knows the result.
            Some("Error") => return Err(Failure::Refused(Refusal::new(&head, &text, &secrets))),
            Some("html" | "HTML") => return Err(Failure::Foreign("it is a web page".to_owned())),
            root if method == Method::GET => list(root, &text)?,
            _ => text,
        };
        if wants_encryption && head.headers.contains_key("etag") && !head.headers.contains_key(ENCRYPTION) {
            return Err(Failure::Settings(format!(
                "the store at {} does not confirm that it encrypts with the key of --s3-kms-key; use a store that does, or leave the option out",
                self.connection
            )));
        }
        Ok(HttpResponse::from_parts(head, text.into()))
    }
}

#[async_trait::async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (head, body) = request.into_parts();
        self.exchange(head, &body.collect().await?.to_bytes())
            .map_err(for_library)
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Transport({})", self.connection)
    }
}

/// Adds what the library leaves out, and what must be signed.
fn complete(request: &mut HttpRequest, body: &[u8]) -> Result<(), http::Error> {
    // Every store knows this checksum, and Object Lock accepts it. Some refuse the newer `x-amz-checksum-*`.
    if request.method() == Method::PUT {
        let checksum = BASE64_STANDARD.encode(Md5::digest(body));
        request.headers_mut().insert("content-md5", checksum.try_into()?);
    }
    // The library names the key also when it aborts an upload, and Amazon refuses such a request.
    if request.method() == Method::DELETE {
        let names = Vec::from_iter(request.headers().keys().cloned());
        for name in names.iter().filter(|name| name.as_str().starts_with(ENCRYPTION)) {
            request.headers_mut().remove(name);
        }
    }
    // The library writes a space in a query as `+`, which not every store reads as one.
    *request.uri_mut() = match request.uri().to_string().split_once('?') {
        Some((start, query)) => Uri::try_from(format!("{start}?{}", query.replace('+', "%20")))?,
        None => return Ok(()),
    };
    Ok(())
}

/// Returns the name of the outermost element, whatever its namespace.
fn root(xml: &str) -> Option<String> {
    let mut reader = quick_xml::Reader::from_str(xml);
    loop {
        match reader.read_event().ok()? {
            Event::Start(element) | Event::Empty(element) => return Some(element.local_name().as_ref().to_owned()),
            Event::Eof => return None,
            _ => {}
        }
    }
}

/// Passes a page of a list on, unless it would make objects look missing.
fn list(root: Option<&str>, xml: &str) -> Result<String, Failure> {
    #[derive(Default, Deserialize)]
    #[serde(default, rename_all = "PascalCase")]
    struct Page {
        is_truncated: String,
        next_continuation_token: String,
    }
    let is_list = root.is_some_and(|name| name.starts_with("ListBucket") || name.starts_with("ListObjects"));
    let why = match quick_xml::de::from_str::<Page>(xml).ok().filter(|_| is_list) {
        None => "it is no list of objects",
        Some(page) if page.is_truncated.trim() == "true" && page.next_continuation_token.is_empty() => {
            "the list does not say where it continues"
        }
        // Other tools create prefixes that end in `//`, and object_store refuses a page that lists one.
        Some(_) => return Ok(xml.replace("//</Prefix>", "/</Prefix>")),
    };
    Err(Failure::Foreign(why.to_owned()))
}

fn stream(body: ureq::Body) -> HttpResponseBody {
    let (mut reader, mut buffer) = (body.into_reader(), vec![0; PIECE_BYTES]);
    let frames = std::iter::from_fn(move || match reader.read(&mut buffer) {
        Ok(0) => None,
        Ok(len) => Some(Ok(Frame::data(Bytes::copy_from_slice(&buffer[..len])))),
        Err(error) => Some(Err(for_library(ureq::Error::from(error).into()))),
    });
    HttpResponseBody::new(StreamBody::new(futures_util::stream::iter(frames)))
}

fn for_library(failure: Failure) -> HttpError {
    HttpError::new(HttpErrorKind::Unknown, failure)
}
