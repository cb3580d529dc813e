//! Exports requests and their stages as OpenTelemetry spans, sending them to a collector as JSON over OTLP/HTTP.
//!
//! The node thread only adds requests to a queue, so the export never delays clients. If the queue is full or the
//! collector does not answer, spans are lost.
//!
//! Source: the OTLP specification 1.x, and `trace.proto` of OpenTelemetry.

use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::{Duration, Instant};

use bytes::Bytes;
use fastrand::Rng;
use flate2::Compression;
use flate2::write::GzEncoder;
use http_body_util::Full;
use hyper::client::conn::http1;
use hyper::{Request, Uri, header};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::net::TcpStream;
use zebu_config::{Config, Spans};
use zebu_proto::WallMillis;

use super::Observed;
use crate::base::procfs;
use crate::base::random::random_seed;

const LOG_TARGET: &str = "zebu_server::slow::spans";

/// How long a stopping server waits for the last spans to be sent.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);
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
    /// Disconnects when the thread has ended.
    ended: Receiver<()>,
}

/// Where and how spans are sent.
struct Collector {
    endpoint: Uri,
    settings: Spans,
    /// The attributes that describe this server.
    resource: Vec<Value>,
}

impl Exporter {
    /// Starts exporting spans. Returns `None` if no collector is configured or the thread cannot be started.
    pub(super) fn start(config: &Config) -> Option<Self> {
        let settings = config.spans.clone();
        let collector = Collector {
            endpoint: settings
                .endpoint
                .as_ref()
                .filter(|_| !settings.is_disabled)?
                .parse()
                .ok()?,
            resource: resource(config),
            settings,
        };
        let (requests, received) = sync_channel(config.spans.queue_max);
        let (running, ended) = sync_channel(0);
        let lost = Arc::new(AtomicU64::new(0));
        let counted = lost.clone();
        let thread = std::thread::Builder::new().name("zebu-spans".into());
        let thread = thread.spawn(move || {
            run(&collector, &received, &counted);
            drop(running);
        });
        match thread {
            Ok(_) => Some(Self {
                requests: Some(requests),
                lost,
                ended,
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
        // A silent collector must not hold up the stop, whatever the time limit for a message is.
        let _ = self.ended.recv_timeout(STOP_TIMEOUT);
    }
}

/// Returns the attributes that describe this server.
fn resource(config: &Config) -> Vec<Value> {
    let host = procfs::kernel("hostname").unwrap_or_else(|| "localhost".to_owned());
    let id = config.server_id.map(|sid| sid.0.to_string());
    let instance = id.as_ref().map_or_else(|| host.clone(), |id| format!("{host}/{id}"));
    let mut all = BTreeMap::from([
        ("service.name", "zebu"),
        ("service.version", env!("CARGO_PKG_VERSION")),
        ("service.instance.id", instance.as_str()),
        ("host.name", host.as_str()),
    ]);
    all.extend(id.as_deref().map(|id| ("zookeeper.server.id", id)));
    all.extend(
        config
            .spans
            .resource
            .iter()
            .map(|(key, value)| (key.as_str(), value.as_str())),
    );
    all.into_iter().map(|(key, value)| attribute(key, value)).collect()
}

fn run(collector: &Collector, requests: &Receiver<Traced>, lost: &AtomicU64) {
    let Collector { endpoint, settings, .. } = collector;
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
        let deadline = Instant::now() + Duration::from_millis(settings.delay_ms.into());
        let mut is_over = false;
        while count < settings.batch_max as u64 && !is_over {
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
            let request = request(collector, &spans).map_err(|error| error.to_string())?;
            let sent = tokio::time::timeout(
                Duration::from_millis(settings.timeout_ms.into()),
                post(endpoint, request),
            );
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

/// Returns the HTTP request that delivers `spans`.
fn request(collector: &Collector, spans: &[Value]) -> io::Result<Request<Full<Bytes>>> {
    let Collector {
        endpoint,
        settings,
        resource,
    } = collector;
    let mut request = Request::post(endpoint.path())
        .header(header::HOST, endpoint.authority().map_or("", |server| server.as_str()))
        .header(header::CONTENT_TYPE, "application/json");
    for (name, value) in &settings.headers {
        request = request.header(name, value.reveal());
    }
    let mut body = message(resource, spans).to_string().into_bytes();
    if settings.uses_gzip {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(&body)?;
        body = encoder.finish()?;
        request = request.header(header::CONTENT_ENCODING, "gzip");
    }
    request.body(body.into()).map_err(io::Error::other)
}

/// Sends a message to the collector.
async fn post(endpoint: &Uri, request: Request<Full<Bytes>>) -> Result<(), String> {
    let (host, port) = (endpoint.host().unwrap_or_default(), endpoint.port_u16().unwrap_or(80));
    let bare = host.trim_start_matches('[').trim_end_matches(']');
    let socket = TcpStream::connect((bare, port))
        .await
        .map_err(|error| error.to_string())?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(socket))
        .await
        .map_err(|error| error.to_string())?;
    // Dropping the set closes the connection, also after a timeout.
    let mut driving = tokio::task::JoinSet::new();
    driving.spawn(connection);
    let response = sender.send_request(request).await;
    match response.map_err(|error| error.to_string())?.status() {
        status if status.is_success() => Ok(()),
        status => Err(format!("the collector answered with status {status}")),
    }
}

/// Returns an `ExportTraceServiceRequest` message that contains these spans.
fn message(resource: &[Value], spans: &[Value]) -> Value {
    json!({ "resourceSpans": [{
        "resource": { "attributes": resource },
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
    const STATUS_OK: u8 = 1;
    const STATUS_ERROR: u8 = 2;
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
        error,
        session,
        peer,
    } = &request.request;
    let mut attributes = vec![
        attribute("zookeeper.session", &session.to_string()),
        attribute("client.address", &peer.ip().to_string()),
    ];
    attributes.extend(path.as_deref().map(|path| attribute("zookeeper.path", path)));
    attributes.push(attribute("zookeeper.result", error.as_deref().unwrap_or("Ok")));
    attributes.extend(error.as_deref().map(|error| attribute("error.type", error)));
    let status = match error {
        None => json!({ "code": STATUS_OK }),
        Some(error) => json!({ "code": STATUS_ERROR, "message": error }),
    };
    spans.push(json!({
        "traceId": trace,
        "spanId": parent,
        "name": operation,
        "kind": SERVER,
        "startTimeUnixNano": nanos(begin),
        "endTimeUnixNano": nanos(now),
        "attributes": attributes,
        "status": status,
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
    use zebu_testkit::client::{Op, Session};

    use super::*;

    fn start(endpoint: String) -> Exporter {
        let mut config = Config::default();
        config.spans.endpoint = Some(endpoint);
        Exporter::start(&config).unwrap()
    }

    fn traced(path: &str) -> Traced {
        Traced {
            request: Observed {
                operation: "create".into(),
                path: Some(path.to_owned()),
                error: None,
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

    /// Accepts one HTTP request, and returns its head and its body.
    fn receive(collector: &TcpListener) -> (String, Value) {
        let (socket, _) = collector.accept().unwrap();
        let mut reader = BufReader::new(socket);
        let mut head = String::new();
        let mut length = 0;
        loop {
            let mut line = String::new();
            reader.read_line(&mut line).unwrap();
            head += &line;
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
        let body = match head.contains("content-encoding: gzip") {
            true => serde_json::from_reader(flate2::read::GzDecoder::new(&body[..])),
            false => serde_json::from_slice(&body),
        };
        (head, body.unwrap())
    }

    #[test]
    fn collector_receives_a_request_with_its_stages() {
        let collector = TcpListener::bind(("127.0.0.1", 0)).unwrap();
        let endpoint = format!("http://{}/v1/traces", collector.local_addr().unwrap());
        let exporter = start(endpoint);
        exporter.add(traced("/a\n\"}"));
        // Dropping the exporter sends the spans that are still in its queue.
        let dropping = std::thread::spawn(move || drop(exporter));
        let (head, body) = receive(&collector);
        dropping.join().unwrap();
        assert!(head.starts_with("POST /v1/traces HTTP/1.1\r\n"), "{head}");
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
    #[cfg_attr(not(target_os = "linux"), ignore = "Linux: reads /proc")]
    fn spans_name_the_server_and_the_result() {
        let collector = TcpListener::bind(("127.0.0.1", 0)).unwrap();
        let dir = tempfile::tempdir().unwrap();
        let mut config = Config::for_test(dir.path());
        config.spans = Spans {
            endpoint: Some(format!("http://{}/", collector.local_addr().unwrap())),
            sample_rate: 1,
            resource: [("service.name".to_owned(), "locks".to_owned())].into(),
            headers: vec![("key".to_owned(), "secret".into())],
            uses_gzip: true,
            delay_ms: 60_000,
            timeout_ms: 60_000,
            batch_max: 2,
            ..Spans::default()
        };
        let server = crate::Server::start(config).unwrap();
        let mut client = Session::new(server.client_address(), 30_000);
        client.ask(&Op::create("/a", b""));
        client.ask(&Op::create("/a", b""));
        let (head, body) = receive(&collector);
        assert!(head.contains("key: secret\r\n") && head.contains("gzip"), "{head}");
        let sent = &body["resourceSpans"][0];
        let has = |owner: &Value, key, value| owner["attributes"].as_array().unwrap().contains(&attribute(key, value));
        let host = procfs::kernel("hostname").unwrap();
        assert!(has(&sent["resource"], "service.name", "locks") && has(&sent["resource"], "host.name", &host));
        let spans = sent["scopeSpans"][0]["spans"].as_array().unwrap().iter();
        let writes: Vec<_> = spans.filter(|span| span["parentSpanId"].is_null()).collect();
        assert!(has(writes[0], "zookeeper.result", "Ok") && has(writes[1], "zookeeper.result", "NodeExists"));
        assert_eq!(writes[1]["status"], json!({ "code": 2, "message": "NodeExists" }));
    }

    #[test]
    fn unreachable_collector_delays_nobody() {
        let port = TcpListener::bind(("127.0.0.1", 0)).unwrap().local_addr().unwrap();
        let exporter = start(format!("http://{port}/v1/traces"));
        for _ in 0..10 * Spans::default().queue_max {
            exporter.add(traced("/a"));
        }
        assert!(exporter.lost.load(Ordering::Relaxed) > 0);
    }
}
