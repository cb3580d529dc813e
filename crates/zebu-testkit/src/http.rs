//! An HTTP client for the admin server, the metrics page and the other servers that tests start.
//!
//! Each request has its own connection, and goes directly to its address, whatever proxy the environment names. A test
//! of malformed requests needs a plain [socket](crate::socket) instead.

use std::borrow::Cow;
use std::fmt;
use std::net::SocketAddr;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use ureq::Agent;
use ureq::http::{HeaderMap, request};

use crate::wait::PATIENCE;

/// Fetches the text of a page.
///
/// # Errors
/// If there is no response, or its status is not 200.
pub fn page(address: SocketAddr, target: &str) -> Result<String> {
    let response = Request::new(address, &format!("GET {target}")).try_send()?;
    Ok(response.success()?.text().into_owned())
}

/// Sends a `GET` request, for `#[test]`s. Panics if there is no response.
#[track_caller]
pub fn get(address: SocketAddr, target: &str) -> Response {
    Request::new(address, &format!("GET {target}")).send()
}

/// A request that has not been sent yet.
#[derive(Debug)]
#[must_use]
pub struct Request<'a> {
    line: String,
    head: request::Builder,
    body: &'a [u8],
}

impl<'a> Request<'a> {
    /// Begins a request. `line` is the method and the target, such as `GET /commands/ruok`.
    pub fn new(address: SocketAddr, line: &str) -> Self {
        let (method, target) = line.split_once(' ').unwrap_or((line, "/"));
        let head = request::Builder::new().method(method);
        Self {
            line: format!("{line} at {address}"),
            head: head.uri(format!("http://{address}{target}")),
            body: &[],
        }
    }

    /// Adds a header, unless `value` is empty. A `host` header replaces the one that is made from the address.
    pub fn header(mut self, name: &str, value: &str) -> Self {
        if !value.is_empty() {
            self.head = self.head.header(name, value);
        }
        self
    }

    /// Adds the login of the [superuser](crate::superuser).
    pub fn by_superuser(self) -> Self {
        self.header("authorization", crate::superuser::AUTHORIZATION)
    }

    /// Sets the body.
    pub fn body(mut self, body: &'a (impl AsRef<[u8]> + ?Sized)) -> Self {
        self.body = body.as_ref();
        self
    }

    /// Sends the request and reads the whole response, whatever its status. Follows no redirect.
    ///
    /// # Errors
    /// If the server cannot be reached, is silent for 20 seconds, or does not answer in HTTP.
    pub fn try_send(self) -> Result<Response> {
        let config = Agent::config_builder()
            .proxy(None)
            .http_status_as_error(false)
            .max_redirects(0)
            .allow_non_standard_methods(true)
            .timeout_connect(Some(PATIENCE))
            .timeout_per_read(Some(PATIENCE))
            .timeout_per_write(Some(PATIENCE));
        let agent = config.build().new_agent();
        let head = self.head.header("connection", "close");
        let exchange = || {
            let (head, mut body) = agent.run(head.body(self.body)?)?.into_parts();
            // A snapshot can be larger than the default limit.
            let body = body.with_config().limit(u64::MAX).read_to_vec()?;
            Ok::<_, ureq::Error>((head, body))
        };
        let (head, body) = exchange().with_context(|| format!("no response to {}", self.line))?;
        Ok(Response {
            status: head.status.as_u16(),
            body,
            headers: head.headers,
            line: self.line,
        })
    }

    /// Like [`Request::try_send`], for `#[test]`s. Panics if there is no response.
    #[track_caller]
    pub fn send(self) -> Response {
        self.try_send().expect("the server answers")
    }
}

/// A complete response. `Debug` shows the request, the status, the headers and the beginning of the body.
pub struct Response {
    /// The status code.
    pub status: u16,
    /// The body, with its chunks joined.
    pub body: Vec<u8>,
    headers: HeaderMap,
    line: String,
}

impl Response {
    /// Returns the response if its status is 200.
    ///
    /// # Errors
    /// For any other status. The error shows the response.
    pub fn success(self) -> Result<Self> {
        ensure!(self.status == 200, "{self:?}");
        Ok(self)
    }

    /// Returns the first value of a header.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// Returns the body as text.
    pub fn text(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.body)
    }

    /// Returns the body as JSON, for `#[test]`s. Panics if the body is not JSON.
    #[track_caller]
    pub fn json(&self) -> Value {
        match serde_json::from_slice(&self.body) {
            Ok(document) => document,
            Err(error) => panic!("{error}: {self:?}"),
        }
    }
}

impl fmt::Debug for Response {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let beginning = String::from_utf8_lossy(&self.body[..self.body.len().min(2000)]);
        write!(out, "{}: {} {:?} {beginning}", self.line, self.status, self.headers)
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::net::TcpListener;
    use std::process::Command;
    use std::thread;

    use super::*;
    use crate::ports;

    #[test]
    fn refusal_in_chunks_is_a_response() {
        for method in ["GET", "POST", "DELETE", "TRACE", "X"] {
            let listener = TcpListener::bind(ports::loopback(0)).unwrap();
            let address = listener.local_addr().unwrap();
            let server = thread::spawn(move || {
                let (mut socket, _) = listener.accept().unwrap();
                let lines = BufReader::new(&socket).lines().map(Result::unwrap);
                let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
                let response = "HTTP/1.1 405 -\r\nAllow: PUT\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nno\r\n0\r\n\r\n";
                socket.write_all(response.as_bytes()).unwrap();
                head
            });
            let line = format!("{method} /a//%62?c");
            let response = Request::new(address, &line).header("host", "other").send();
            assert_eq!((response.status, &*response.text()), (405, "no"));
            assert_eq!(response.header("allow"), Some("PUT"));
            assert!(response.success().unwrap_err().to_string().contains("405"));
            let head = server.join().unwrap();
            assert_eq!(head[0], line + " HTTP/1.1");
            let hosts: Vec<_> = head.iter().filter(|line| line.starts_with("host")).collect();
            assert_eq!(hosts, ["host: other"]);
        }
    }

    /// Runs the test above in a process whose environment names a proxy that never answers.
    #[test]
    fn proxy_of_the_environment_is_ignored() {
        let proxy = TcpListener::bind(ports::loopback(0)).unwrap();
        let output = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "http::tests::refusal_in_chunks_is_a_response"])
            .env_clear()
            .env("ALL_PROXY", format!("http://{}", proxy.local_addr().unwrap()))
            .output()
            .unwrap();
        let report = String::from_utf8_lossy(&output.stdout);
        assert!(report.contains("ok. 1 passed"), "{report}");
    }
}
