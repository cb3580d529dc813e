//! An HTTP server on loopback that answers as a test tells it, and remembers the requests.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};

pub(super) struct Server {
    pub(super) url: String,
    address: SocketAddr,
    requests: Arc<Mutex<Vec<Request>>>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Clone)]
pub(super) struct Request {
    pub(super) head: String,
    /// Empty if the client waits for `100 Continue`, which this server never sends.
    pub(super) body: Vec<u8>,
}

/// The bytes of an answer, after which the server hangs up.
#[derive(Clone)]
pub(super) struct Answer(pub(super) Vec<u8>);

impl Server {
    pub(super) fn new(mut answer: impl FnMut(&Request) -> Answer + Send + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let requests = Arc::<Mutex<Vec<Request>>>::default();
        let seen = requests.clone();
        let thread = thread::spawn(move || {
            loop {
                let mut socket = listener.accept().unwrap().0;
                let request = Request::read(&socket).unwrap();
                if request.head.is_empty() {
                    return;
                }
                let answer = answer(&request);
                seen.lock().unwrap().push(request);
                // The client may have heard enough.
                let _ = socket.write_all(&answer.0);
            }
        });
        Self {
            url: format!("http://{address}"),
            address,
            requests,
            thread: Some(thread),
        }
    }

    /// Gives these answers in turn, and then one that no test expects.
    pub(super) fn scripted(answers: impl IntoIterator<Item = Answer>) -> Self {
        let mut answers = Vec::from_iter(answers).into_iter();
        Self::new(move |_| answers.next().unwrap_or_else(|| Answer::error(418, "EndOfScript")))
    }

    pub(super) fn requests(&self) -> Vec<Request> {
        self.requests.lock().unwrap().clone()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // A connection without a request ends the thread. If the thread has failed, so has the test.
        let _ = TcpStream::connect(self.address);
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

impl Request {
    fn read(socket: &TcpStream) -> io::Result<Self> {
        let mut socket = BufReader::new(socket);
        let mut request = Self {
            head: String::new(),
            body: Vec::new(),
        };
        while socket.read_line(&mut request.head)? > 2 {}
        if request.header("expect").is_none() {
            request.body = vec![0; request.header("content-length").map_or(0, |len| len.parse().unwrap())];
            socket.read_exact(&mut request.body)?;
        }
        Ok(request)
    }

    pub(super) fn line(&self) -> &str {
        self.head.split(" HTTP/").next().unwrap()
    }

    pub(super) fn header(&self, name: &str) -> Option<&str> {
        let mut fields = self.head.lines().filter_map(|line| line.split_once(": "));
        fields
            .find(|field| field.0.eq_ignore_ascii_case(name))
            .map(|field| field.1)
    }

    pub(super) fn text(&self) -> &str {
        std::str::from_utf8(&self.body).unwrap()
    }
}

impl Answer {
    pub(super) const NONE: Self = Self(Vec::new());

    pub(super) fn new(status: u16, fields: &[&str], body: &str) -> Self {
        let fields: String = fields.iter().flat_map(|field| [field, "\r\n"]).collect();
        let len = body.len();
        Self(format!("HTTP/1.1 {status} -\r\nconnection: close\r\n{fields}content-length: {len}\r\n\r\n{body}").into())
    }

    pub(super) fn ok(body: &str) -> Self {
        Self::new(200, &["etag: \"now\""], body)
    }

    pub(super) fn error(status: u16, code: &str) -> Self {
        Self::new(status, &[], &format!("<Error><Code>{code}</Code></Error>"))
    }

    /// Leaves out the last bytes.
    pub(super) fn cut(mut self, bytes: usize) -> Self {
        self.0.truncate(self.0.len() - bytes);
        self
    }
}
