//! HTTP client that downloads revocation lists and sends requests to OCSP responders.

use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Bytes;
use hyper::client::conn::http1;
use hyper::header::{CONTENT_TYPE, HOST, IF_MODIFIED_SINCE, LAST_MODIFIED};
use hyper::http::request::Builder;
use hyper::{Request, Response, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use super::LIST_BYTES_MAX;

/// Response from a CRL distribution point.
pub(super) enum Answer {
    /// The revocation list has not changed since the last download.
    Unchanged,
    List {
        bytes: Bytes,
        /// The list's `Last-Modified` date. Sent with the next request, to avoid downloading an unchanged list again.
        last_modified: Option<String>,
    },
}

/// Maximum size of an OCSP response, in bytes.
const STATUS_BYTES_MAX: usize = 64 << 10;

/// Downloads a revocation list. If `last_modified` is set, the server sends the list only if it has changed since that
/// date. On failure, returns the reason.
///
/// Does not follow redirects. The caller must enforce a timeout.
pub(super) async fn get(url: &str, last_modified: Option<&str>) -> Result<Answer, String> {
    let mut request = Request::get("/");
    if let Some(date) = last_modified {
        request = request.header(IF_MODIFIED_SINCE, date);
    }
    let bytes_max = usize::try_from(LIST_BYTES_MAX).unwrap_or(usize::MAX);
    let answer = exchange(url, request, Bytes::new(), bytes_max).await?;
    match answer.status() {
        StatusCode::OK => {}
        StatusCode::NOT_MODIFIED if last_modified.is_some() => return Ok(Answer::Unchanged),
        status => return Err(format!("the server answered {status}")),
    }
    let date = answer.headers().get(LAST_MODIFIED);
    let last_modified = date.and_then(|date| date.to_str().ok()).map(str::to_owned);
    Ok(Answer::List {
        bytes: answer.into_body(),
        last_modified,
    })
}

/// Sends a request to an OCSP responder, and returns its response or the reason for the failure.
///
/// Does not follow redirects. The caller must enforce a timeout.
pub(super) async fn ask(url: &str, question: Bytes) -> Result<Bytes, String> {
    let request = Request::post("/").header(CONTENT_TYPE, "application/ocsp-request");
    let answer = exchange(url, request, question, STATUS_BYTES_MAX).await?;
    match answer.status() {
        StatusCode::OK => Ok(answer.into_body()),
        status => Err(format!("the server answered {status}")),
    }
}

/// Sends `request` to the host and path in `url`. Reads the response body only if the request was successful.
async fn exchange(url: &str, request: Builder, content: Bytes, bytes_max: usize) -> Result<Response<Bytes>, String> {
    let url: Uri = url.parse().map_err(|_| "the address is invalid".to_owned())?;
    let (Some("http"), Some(authority), Some(host)) = (url.scheme_str(), url.authority(), url.host()) else {
        return Err("the address is not an HTTP URL".to_owned());
    };
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let socket = TcpStream::connect((host, url.port_u16().unwrap_or(80)));
    let socket = socket.await.map_err(|error| error.to_string())?;
    let describe = |error: hyper::Error| format!("invalid HTTP: {error}");
    let (mut sender, connection) = http1::handshake(TokioIo::new(socket)).await.map_err(describe)?;
    // Dropping this set closes the connection.
    let mut tasks = JoinSet::new();
    tasks.spawn(connection);

    let path = url.path_and_query().map_or("/", |path| path.as_str());
    let request = request.uri(path).header(HOST, authority.as_str());
    let request = request
        .body(Full::new(content))
        .map_err(|error| format!("invalid HTTP: {error}"))?;
    let (head, body) = sender.send_request(request).await.map_err(describe)?.into_parts();
    let content = match head.status {
        StatusCode::OK => Limited::new(body, bytes_max).collect().await,
        _ => return Ok(Response::from_parts(head, Bytes::new())),
    };
    let content = content.map_err(|error| format!("the answer is too long or incomplete: {error}"))?;
    Ok(Response::from_parts(head, content.to_bytes()))
}
