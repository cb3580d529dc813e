//! Exports requests and their stages as OpenTelemetry spans, sending them to a collector as JSON over OTLP/HTTP.
//!
//! The node thread only adds requests to a queue, so the export never delays clients. If the queue is full or the
//! collector does not answer, spans are lost.
//!
//! Source: the OTLP specification 1.x, and `trace.proto` of OpenTelemetry.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use bytes::Bytes;
use fastrand::Rng;
use http_body_util::Full;
use hyper::client::conn::http1;
use hyper::{Request, Uri, header};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::net::TcpStream;
use zebu_proto::WallMillis;

use super::Observed;
use crate::base::random::random_seed;

const LOG_TARGET: &str = "zebu_server::slow::spans";

/// Maximum number of requests in the exporter's queue.
const WAITING_MAX: usize = 1024;
/// How long the exporter collects requests before sending them as a batch.
const COLLECT: Duration = Duration::from_secs(1);
/// Timeout for sending one message to the collector. It also applies during shutdown.
const SEND_TIMEOUT: Duration = Duration::from_secs(2);
/// Minimum interval between log messages about lost spans.
const REPORT_INTERVAL: Duration = Duration::from_secs(600);

/// A request whose reply has been written to the socket.
pub(super) struct Traced {
    pub(super) request: Observed,
    /// Wall-clock time at which the request was received.
    pub(super) received: WallMillis,
    /// The name and duration of each stage of processing the request, in order. Durations are in milliseconds.
    pub(super) stages: [(&'static str, u64); 6],
}

/// Handle to the thread that sends spans. Dropping it sends the remaining spans and stops the thread.
pub(super) struct Exporter {
    requests: Option<SyncSender<Traced>>,
    lost: Arc<AtomicU64>,
    thread: Option<JoinHandle<()>>,
}

impl Exporter {
    /// Starts exporting spans to the `endpoint` URL. Returns `None` if the URL is invalid or the thread cannot be
    /// started.
    pub(super) fn start(endpoint: &str) -> Option<Self> {
        let endpoint: Uri = endpoint.parse().ok()?;
        let (requests, received) = sync_channel(WAITING_MAX);
        let lost = Arc::new(AtomicU64::new(0));
        let counted = lost.clone();
        let thread = std::thread::Builder::new().name("zebu-spans".into());
        let thread = thread.spawn(move || run(&endpoint, &received, &counted));
        match thread {
            Ok(thread) => Some(Self {
                requests: Some(requests),
                lost,
                thread: Some(thread),
            }),
            Err(error) => {
                tracing::warn!(target: LOG_TARGET, %error, "span export is disabled: cannot start the exporter thread");
                None
            }
        }
    }

    /// Adds a request to the queue. If the queue is full, counts the request as lost instead of waiting.
    pub(super) fn add(&self, request: Traced) {
        let is_taken = self
            .requests
            .as_ref()
            .is_some_and(|requests| requests.try_send(request).is_ok());
        if !is_taken {
            self.lost.fetch_add(1, Ordering::Relaxed);
        }
    }
}

impl Drop for Exporter {
    fn drop(&mut self) {
        self.requests = None;
        if let Some(thread) = self.thread.take() {
            // Ignore a panic in the thread: the server can run without spans.
            let _ = thread.join();
        }
    }
}

fn run(endpoint: &Uri, requests: &Receiver<Traced>, lost: &AtomicU64) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = match runtime {
        Ok(runtime) => runtime,
        Err(error) => {
            return tracing::warn!(target: LOG_TARGET, %error, "span export is disabled: cannot start the exporter's runtime");
        }
    };
    let mut random = Rng::with_seed(random_seed());
    let mut last_report = None;
    while let Ok(first) = requests.recv() {
        let mut spans = Vec::new();
        let mut count = 1;
        add_spans(&first, &mut random, &mut spans);
        let deadline = Instant::now() + COLLECT;
        let mut is_over = false;
        while count < WAITING_MAX as u64 && !is_over {
            match requests.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
                Ok(next) => {
                    add_spans(&next, &mut random, &mut spans);
                    count += 1;
                }
                Err(RecvTimeoutError::Timeout) => break,
                Err(RecvTimeoutError::Disconnected) => is_over = true,
            }
        }
        let sent = runtime.block_on(async {
            let sent = tokio::time::timeout(SEND_TIMEOUT, post(endpoint, message(&spans).to_string()));
            sent.await.unwrap_or_else(|_late| Err("no answer in time".to_owned()))
        });
        let error = sent.err();
        if error.is_some() {
            lost.fetch_add(count, Ordering::Relaxed);
        }
        let is_due = last_report.is_none_or(|last: Instant| last.elapsed() >= REPORT_INTERVAL);
        if is_due && lost.load(Ordering::Relaxed) > 0 {
            last_report = Some(Instant::now());
            tracing::warn!(target: LOG_TARGET, %endpoint, lost = lost.swap(0, Ordering::Relaxed), error, "spans could not be exported (otlp.endpoint)");
        }
    }
    // Do not wait for a DNS query that is still in progress.
    runtime.shutdown_background();
}

/// Sends a message to the collector.
async fn post(endpoint: &Uri, message: String) -> Result<(), String> {
    let (host, port) = (endpoint.host().unwrap_or_default(), endpoint.port_u16().unwrap_or(80));
    let bare = host.trim_start_matches('[').trim_end_matches(']');
    let socket = TcpStream::connect((bare, port))
        .await
        .map_err(|error| error.to_string())?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(socket))
        .await
        .map_err(|error| error.to_string())?;
    let connection = tokio::spawn(connection);
    let request = Request::post(endpoint.path())
        .header(header::HOST, format!("{host}:{port}"))
        .header(header::CONTENT_TYPE, "application/json")
        .body(Full::new(Bytes::from(message)))
        .map_err(|error| error.to_string())?;
    let response = sender.send_request(request).await;
    connection.abort();
    match response.map_err(|error| error.to_string())?.status() {
        status if status.is_success() => Ok(()),
        status => Err(format!("the collector answered with status {status}")),
    }
}

/// Returns an `ExportTraceServiceRequest` message that contains these spans.
fn message(spans: &[Value]) -> Value {
    json!({ "resourceSpans": [{
        "resource": { "attributes": [attribute("service.name", "zebu")] },
        "scopeSpans": [{
            "scope": { "name": "zebu-server", "version": env!("CARGO_PKG_VERSION") },
            "spans": spans,
        }],
    }] })
}

/// Appends one span for a request, and a child span for each stage that took at least a millisecond.
fn add_spans(request: &Traced, random: &mut Rng, spans: &mut Vec<Value>) {
    const SERVER: u8 = 2;
    const INTERNAL: u8 = 1;
    // OpenTelemetry does not allow all-zero ids.
    let mut id = || format!("{:016x}", random.u64(1..));
    let (trace, parent) = (id() + &id(), id());
    let begin = u64::try_from(request.received.0).unwrap_or(0);
    let nanos = |ms: u64| (ms * 1_000_000).to_string();
    let mut now = begin;
    for (name, ms) in request.stages {
        let start = now;
        now += ms;
        if ms > 0 {
            spans.push(json!({
                "traceId": trace,
                "spanId": id(),
                "parentSpanId": parent,
                "name": name,
                "kind": INTERNAL,
                "startTimeUnixNano": nanos(start),
                "endTimeUnixNano": nanos(now),
            }));
        }
    }
    let Observed {
        operation,
        path,
        session,
        peer,
    } = &request.request;
    let mut attributes = vec![
        attribute("zookeeper.session", &session.to_string()),
        attribute("client.address", &peer.ip().to_string()),
    ];
    attributes.extend(path.as_deref().map(|path| attribute("zookeeper.path", path)));
    spans.push(json!({
        "traceId": trace,
        "spanId": parent,
        "name": operation,
        "kind": SERVER,
        "startTimeUnixNano": nanos(begin),
        "endTimeUnixNano": nanos(now),
        "attributes": attributes,
    }));
}

fn attribute(key: &str, value: &str) -> Value {
    json!({ "key": key, "value": { "stringValue": value } })
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Read, Write};
    use std::net::TcpListener;

    use zebu_proto::SessionId;

    use super::*;

    fn traced(path: &str) -> Traced {
        Traced {
            request: Observed {
                operation: "create".into(),
                path: Some(path.to_owned()),
                session: SessionId(1),
                peer: ([127, 0, 0, 1], 1).into(),
            },
            received: WallMillis(1000),
            stages: [
                ("queue", 0),
                ("propose", 0),
                ("disk", 5),
                ("quorum", 7),
                ("apply", 0),
                ("reply", 1),
            ],
        }
    }

    /// Accepts one HTTP request, and returns its first line and its body.
    fn receive(collector: &TcpListener) -> (String, Value) {
        let (socket, _) = collector.accept().unwrap();
        let mut reader = BufReader::new(socket);
        let mut first = String::new();
        reader.read_line(&mut first).unwrap();
        let mut length = 0;
        loop {
            let mut line = String::new();
            reader.read_line(&mut line).unwrap();
            let line = line.trim().to_ascii_lowercase();
            if let Some(value) = line.strip_prefix("content-length: ") {
                length = value.parse().unwrap();
            }
            if line.is_empty() {
                break;
            }
        }
        let mut body = vec![0; length];
        reader.read_exact(&mut body).unwrap();
        let answer = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}";
        reader.get_mut().write_all(answer).unwrap();
        (first, serde_json::from_slice(&body).unwrap())
    }

    #[test]
    fn collector_receives_a_request_with_its_stages() {
        let collector = TcpListener::bind(("127.0.0.1", 0)).unwrap();
        let endpoint = format!("http://{}/v1/traces", collector.local_addr().unwrap());
        let exporter = Exporter::start(&endpoint).unwrap();
        exporter.add(traced("/a\n\"}"));
        // Dropping the exporter sends the spans that are still in its queue.
        let dropping = std::thread::spawn(move || drop(exporter));
        let (first, body) = receive(&collector);
        dropping.join().unwrap();
        assert_eq!(first, "POST /v1/traces HTTP/1.1\r\n");
        let spans = body["resourceSpans"][0]["scopeSpans"][0]["spans"].as_array().unwrap();
        let shown: Vec<_> = spans
            .iter()
            .map(|span| {
                [&span["name"], &span["startTimeUnixNano"], &span["endTimeUnixNano"]]
                    .map(|value| value.as_str().unwrap())
            })
            .collect();
        assert_eq!(
            shown,
            [
                ["disk", "1000000000", "1005000000"],
                ["quorum", "1005000000", "1012000000"],
                ["reply", "1012000000", "1013000000"],
                ["create", "1000000000", "1013000000"],
            ]
        );
        assert!(spans.iter().all(|span| span["traceId"] == spans[3]["traceId"]));
        assert_eq!(spans[0]["parentSpanId"], spans[3]["spanId"]);
        assert_eq!(spans[3]["attributes"][2]["value"]["stringValue"], "/a\n\"}");
    }

    #[test]
    fn unreachable_collector_delays_nobody() {
        let port = TcpListener::bind(("127.0.0.1", 0)).unwrap().local_addr().unwrap();
        let exporter = Exporter::start(&format!("http://{port}/v1/traces")).unwrap();
        for _ in 0..10 * WAITING_MAX {
            exporter.add(traced("/a"));
        }
        assert!(exporter.lost.load(Ordering::Relaxed) > 0);
    }
}
