//! Tests a server over real sockets. Each test ends as soon as the server responds, rather than sleeping for a fixed
//! time. The tests write HTTP by hand, because they check framing, pipelining and the end of connections.

#![allow(clippy::unwrap_used)]

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::fd::RawFd;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, mpsc};
use zebu_http::{BodyError, Content, HttpThread, Limits, Protection, Request, Response, Service, StatusCode};

/// A timeout so long that no passing test reaches it.
const NEVER: Duration = Duration::from_secs(600);
/// Short timeout for tests that expect it to expire.
const SOON: Duration = Duration::from_millis(20);
/// Length of a response that does not fit into the buffers of a socket.
const LONG_BYTES: usize = 15 << 20;

/// A test service. The request path selects its behaviour.
struct Example {
    /// A semaphore that blocks the responses to `/wait`. Each permit that the test adds releases one response.
    gate: Semaphore,
    /// Reports each request to `/wait`.
    waiting: Mutex<std::sync::mpsc::Sender<()>>,
    /// Notifies the test when the server has dropped the response to `/endless`, which happens when the connection
    /// closes.
    abandoned: std::sync::mpsc::Sender<()>,
    /// Simulates running out of file descriptors: while this is `true`, [`Service::may_use`] returns `false`.
    is_short_of_descriptors: AtomicBool,
}

impl Service for Example {
    fn may_use(&self, _: RawFd) -> bool {
        !self.is_short_of_descriptors.load(Ordering::Relaxed)
    }

    fn answer(&self, request: Request) -> Pin<Box<dyn Future<Output = Response> + Send + '_>> {
        Box::pin(self.respond(request))
    }
}

fn text(status: StatusCode, text: impl Into<Bytes>) -> Response {
    Response::text(status, "text/plain", text)
}

impl Example {
    async fn respond(&self, mut request: Request) -> Response {
        match request.path.as_str() {
            "/body" => match request.body.read(100_000).await {
                Ok(body) => text(StatusCode::OK, body.len().to_string()),
                Err(BodyError::TooLong(_)) => text(StatusCode::PAYLOAD_TOO_LARGE, "too long"),
                Err(BodyError::TooSlow) => text(StatusCode::REQUEST_TIMEOUT, "too slow"),
                Err(error) => text(StatusCode::BAD_REQUEST, error.to_string()),
            },
            "/wait" => {
                self.waiting.lock().send(()).unwrap();
                self.gate.acquire().await.unwrap().forget();
                text(StatusCode::OK, "done")
            }
            "/endless" => {
                let (sender, portions) = mpsc::channel(1);
                let abandoned = self.abandoned.clone();
                tokio::spawn(async move {
                    let portion = Bytes::from(vec![b'x'; 1 << 16]);
                    while sender.send(Ok(portion.clone())).await.is_ok() {}
                    let _ = abandoned.send(());
                });
                Response::empty(StatusCode::OK).with_content(Content::Portions(portions, None))
            }
            "/broken" => {
                let (sender, portions) = mpsc::channel(2);
                sender.send(Ok(Bytes::from_static(b"begin"))).await.unwrap();
                sender.send(Err(ErrorKind::Other.into())).await.unwrap();
                Response::empty(StatusCode::OK).with_content(Content::Portions(portions, None))
            }
            "/long" => {
                let letter = request.parameter("name").unwrap_or("x");
                text(StatusCode::OK, letter.repeat(LONG_BYTES))
            }
            "/panic" => panic!("as the test asks"),
            path => {
                let parameter = request.parameter("name").unwrap_or("nobody");
                text(StatusCode::OK, format!("{} {path} {parameter}", request.method))
            }
        }
    }
}

struct Server {
    address: SocketAddr,
    example: Arc<Example>,
    waiting: std::sync::mpsc::Receiver<()>,
    abandoned: std::sync::mpsc::Receiver<()>,
    thread: HttpThread,
}

/// Returns limits so generous that a test reaches them only if the server is broken.
fn patient() -> Limits {
    Limits {
        connections_max: 64,
        request_time: NEVER,
        request_time_min: NEVER,
        portion_time: NEVER,
        half_closed_time: NEVER,
    }
}

impl Server {
    fn start(limits: Limits) -> Self {
        let (sender, waiting) = std::sync::mpsc::channel();
        let (abandoned_sender, abandoned) = std::sync::mpsc::channel();
        let example = Arc::new(Example {
            gate: Semaphore::new(0),
            waiting: Mutex::new(sender),
            abandoned: abandoned_sender,
            is_short_of_descriptors: AtomicBool::new(false),
        });
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let thread = HttpThread::new().unwrap();
        thread
            .open(listener, Protection::PlainText, limits, example.clone())
            .unwrap();
        Self {
            address,
            example,
            waiting,
            abandoned,
            thread,
        }
    }

    /// Opens a connection and sends these bytes.
    fn send(&self, bytes: impl AsRef<[u8]>) -> TcpStream {
        let mut stream = TcpStream::connect(self.address).unwrap();
        stream.write_all(bytes.as_ref()).unwrap();
        stream
    }

    /// Sends these bytes and returns everything that the server sends until it closes the connection.
    fn exchange(&self, bytes: impl AsRef<[u8]>) -> String {
        rest(&mut self.send(bytes))
    }
}

/// Returns everything that the server sends until it closes or resets the connection.
fn rest(stream: &mut TcpStream) -> String {
    let mut received = Vec::new();
    let _ = stream.read_to_end(&mut received);
    String::from_utf8(received).unwrap()
}

fn last_request(line: &str) -> String {
    format!("{line} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n")
}

#[test]
fn requests_of_one_connection_are_answered_in_order() {
    let server = Server::start(patient());
    let first = "GET /a%20b?name=ann HTTP/1.1\r\nhost: x\r\n\r\n".to_owned();
    let answers = server.exchange(first + &last_request("POST /c"));
    let positions = ["GET /a b ann", "POST /c nobody"].map(|text| answers.find(text).unwrap());
    assert!(positions[0] < positions[1]);
    assert!(answers.contains("x-content-type-options: nosniff"));
}

#[test]
fn response_to_head_has_the_length_but_no_content() {
    let server = Server::start(patient());
    let answer = server.exchange(last_request("HEAD /abc"));
    assert!(answer.contains("content-length: 16\r\n"), "{answer}");
    assert!(answer.ends_with("\r\n\r\n"), "{answer}");
}

#[test]
fn bodies_are_read_up_to_the_limit_of_the_service() {
    let server = Server::start(patient());
    let post = |fields: &str, body: &str| {
        let head = format!("POST /body HTTP/1.1\r\nhost: x\r\nconnection: close\r\n{fields}\r\n\r\n");
        server.exchange(head + body)
    };
    let long = "y".repeat(100_001);
    for (fields, body, end) in [
        ("content-length: 5", "hello", "\r\n\r\n5"),
        (
            "transfer-encoding: chunked",
            "3\r\nabc\r\n2\r\nde\r\n0\r\n\r\n",
            "\r\n\r\n5",
        ),
        ("content-length: 100000", &long[1..], "\r\n\r\n100000"),
        ("content-length: 100001", &long, "too long"),
    ] {
        let answer = post(fields, body);
        assert!(answer.ends_with(end), "{fields}: {answer}");
    }
    let answer = post("transfer-encoding: chunked", "xyz\r\n");
    assert!(answer.starts_with("HTTP/1.1 400"), "{answer}");
}

#[test]
fn invalid_requests_are_refused() {
    let server = Server::start(patient());
    for (request, status) in [
        ("GET /%zz HTTP/1.1\r\nconnection: close\r\n\r\n".to_owned(), "400"),
        ("\x16\x03\x01\x02\x00\x01\r\n\r\n".to_owned(), "400"),
        ("ruok\r\n\r\n".to_owned(), "400"),
        (format!("GET / HTTP/1.1\r\na: {}", "x".repeat(70_000)), "431"),
        (format!("GET / HTTP/1.1\r\n{}\r\n", "a: b\r\n".repeat(101)), "431"),
    ] {
        let answer = server.exchange(&request);
        assert!(
            answer.starts_with(&format!("HTTP/1.1 {status}")),
            "{request:.40}: {answer}"
        );
    }
}

#[test]
fn only_an_idle_connection_is_evicted_when_descriptors_run_out() {
    let server = Server::start(Limits {
        request_time_min: Duration::ZERO,
        ..patient()
    });
    let set_short = |is_short| {
        server
            .example
            .is_short_of_descriptors
            .store(is_short, Ordering::Relaxed)
    };
    let mut busy = server.send(last_request("GET /wait"));
    server.waiting.recv().unwrap();
    set_short(true);
    assert_eq!(server.exchange(""), "");
    set_short(false);
    let mut idle = server.send("");
    // Connections are accepted in order, so once this request completes, the server has also accepted `idle`.
    server.exchange(last_request("GET /"));
    set_short(true);
    assert!(server.exchange(last_request("GET /a")).ends_with("GET /a nobody"));
    assert_eq!(rest(&mut idle), "");
    server.example.gate.add_permits(1);
    assert!(rest(&mut busy).ends_with("done"));
}

#[test]
fn silent_client_is_closed() {
    let server = Server::start(Limits {
        request_time: SOON,
        ..patient()
    });
    assert_eq!(server.exchange(""), "");
    assert_eq!(server.exchange("GET / HTTP/1.1\r\nhost"), "");
}

#[test]
fn slow_body_is_an_error() {
    let server = Server::start(Limits {
        portion_time: SOON,
        ..patient()
    });
    let answer = server.exchange("POST /body HTTP/1.1\r\nhost: x\r\ncontent-length: 5\r\n\r\nhel");
    assert!(answer.ends_with("too slow"), "{answer}");
}

#[test]
fn client_that_does_not_read_is_closed() {
    let server = Server::start(Limits {
        portion_time: SOON,
        ..patient()
    });
    let _client = server.send("GET /endless HTTP/1.1\r\nhost: x\r\n\r\n");
    server.abandoned.recv().unwrap();
}

#[test]
fn client_that_has_closed_its_sending_side_gets_its_answers() {
    let server = Server::start(patient());
    let first = "GET /wait HTTP/1.1\r\nhost: x\r\n\r\n".to_owned();
    let mut client = server.send(first + &last_request("GET /x"));
    client.shutdown(Shutdown::Write).unwrap();
    server.waiting.recv().unwrap();
    // Complete a request on a second connection, to make sure that the server has noticed the first client's
    // half-close.
    server.exchange(last_request("GET /"));
    server.example.gate.add_permits(1);
    let answers = rest(&mut client);
    assert!(answers.contains("\r\n\r\ndone"), "{answers}");
    assert!(answers.ends_with("GET /x nobody"), "{answers}");
}

#[test]
fn response_is_abandoned_some_time_after_the_client_half_closes() {
    let server = Server::start(Limits {
        half_closed_time: SOON,
        ..patient()
    });
    let mut client = server.send("GET /wait HTTP/1.1\r\nhost: x\r\n\r\n");
    client.shutdown(Shutdown::Write).unwrap();
    let answer = rest(&mut client);
    assert!(answer.starts_with("HTTP/1.1 503"), "{answer}");
}

#[test]
fn failed_response_is_incomplete() {
    let server = Server::start(patient());
    let answer = server.exchange(last_request("GET /broken"));
    assert!(!answer.ends_with("0\r\n\r\n"), "this would be the last chunk: {answer}");
}

#[test]
fn further_clients_are_refused_while_all_connections_are_busy() {
    let server = Server::start(Limits {
        connections_max: 2,
        request_time_min: Duration::ZERO,
        ..patient()
    });
    let mut busy = [(); 2].map(|()| server.send(last_request("GET /wait")));
    server.waiting.recv().unwrap();
    server.waiting.recv().unwrap();
    for _ in 0..3 {
        let answer = server.exchange(last_request("GET /"));
        assert!(answer.starts_with("HTTP/1.1 503"), "{answer}");
        let (head, body) = answer.split_once("\r\n\r\n").unwrap();
        assert!(head.contains(&format!("content-length: {}\r\n", body.len())));
    }
    server.example.gate.add_permits(2);
    for client in &mut busy {
        assert!(rest(client).ends_with("done"));
    }
}

#[test]
fn slowest_client_is_closed_if_its_connection_is_needed() {
    let server = Server::start(Limits {
        connections_max: 1,
        request_time_min: Duration::ZERO,
        ..patient()
    });
    let mut slow = server.send("GET / HTTP/1.1\r\n");
    assert!(server.exchange(last_request("GET /x")).ends_with("GET /x nobody"));
    assert_eq!(rest(&mut slow), "");
}

#[test]
fn panic_of_the_service_ends_only_its_connection() {
    let server = Server::start(patient());
    assert_eq!(server.exchange(last_request("GET /panic")), "");
    assert!(server.exchange(last_request("GET /x")).ends_with("GET /x nobody"));
}

#[test]
fn drop_closes_port_and_connections() {
    let server = Server::start(patient());
    let mut client = server.send(last_request("GET /wait"));
    server.waiting.recv().unwrap();
    drop(server.thread);
    assert_eq!(rest(&mut client), "");
    assert!(TcpStream::connect(server.address).is_err());
    assert_eq!(Arc::strong_count(&server.example), 1);
}

/// Requests a long response, and returns as soon as it begins.
fn unread(server: &Server, letter: char) -> TcpStream {
    let client = server.send(last_request(&format!("GET /long?name={letter}")));
    client.peek(&mut [0]).unwrap();
    client
}

#[test]
fn unread_response_is_given_up_if_its_memory_is_needed() {
    let server = Server::start(patient());
    let clients = ['a', 'b', 'c'].map(|letter| unread(&server, letter));
    let [first, second, last] = clients.map(|mut client| rest(&mut client).len() > LONG_BYTES);
    assert!(last && first != second, "{first} {second} {last}");
}

#[test]
fn client_that_does_not_read_is_closed_if_its_connection_is_needed() {
    let server = Server::start(Limits {
        connections_max: 1,
        request_time_min: Duration::ZERO,
        ..patient()
    });
    let mut client = unread(&server, 'a');
    let is_served = (0..1500).any(|_| {
        std::thread::sleep(SOON);
        server.exchange(last_request("GET /x")).ends_with("GET /x nobody")
    });
    assert!(is_served);
    assert!(rest(&mut client).len() < LONG_BYTES);
}
