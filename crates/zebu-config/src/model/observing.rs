//! Settings for the server log, the audit log and OpenTelemetry span export.

use std::collections::BTreeMap;
use std::path::PathBuf;

use tracing::level_filters::LevelFilter;
use zebu_proto::Secret;

/// Settings for the server's diagnostic log. This library does not set up logging, so the program that runs the server,
/// such as `zebu serve`, must apply these settings.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Log {
    /// Log line format (`log.format`).
    pub format: LogFormat,
    /// Minimum severity of logged events (`log.level`); `None` if the environment variable `RUST_LOG` determines the
    /// level.
    pub level: Option<LevelFilter>,
}

/// Server log format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum LogFormat {
    /// Human-readable lines with `key=value` fields.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

/// Settings for exporting OpenTelemetry spans.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Spans {
    /// URL to which spans are sent: `otlp.endpoint` followed by `/v1/traces`. `None` if spans are not exported.
    pub endpoint: Option<String>,
    /// Sampling rate: one write in N is exported (`otlp.sampleRate`). Slow requests are always exported.
    pub sample_rate: u32,
    /// Whether nothing is exported even if there is an endpoint (`OTEL_SDK_DISABLED`).
    pub is_disabled: bool,
    /// Attributes that describe this server. They take precedence over the server's own (`OTEL_RESOURCE_ATTRIBUTES`).
    pub resource: BTreeMap<String, String>,
    /// HTTP headers for the collector (`OTEL_EXPORTER_OTLP_HEADERS`).
    pub headers: Vec<(String, Secret)>,
    /// Whether messages are compressed (`OTEL_EXPORTER_OTLP_COMPRESSION`).
    pub uses_gzip: bool,
    /// Time limit for sending one message (`OTEL_EXPORTER_OTLP_TIMEOUT`).
    pub timeout_ms: u32,
    /// How long requests are collected for one message (`OTEL_BSP_SCHEDULE_DELAY`).
    pub delay_ms: u32,
    /// Maximum number of requests that wait for export (`OTEL_BSP_MAX_QUEUE_SIZE`).
    pub queue_max: usize,
    /// Maximum number of requests in one message (`OTEL_BSP_MAX_EXPORT_BATCH_SIZE`).
    pub batch_max: usize,
}

impl Default for Spans {
    fn default() -> Self {
        Self {
            endpoint: None,
            sample_rate: 1000,
            is_disabled: false,
            resource: BTreeMap::new(),
            headers: Vec::new(),
            uses_gzip: false,
            timeout_ms: 2000,
            delay_ms: 1000,
            queue_max: 1024,
            batch_max: 1024,
        }
    }
}

/// Returns the URL to which spans are sent, given the base URL of a collector. Returns `None` if zebu does not support
/// the URL.
pub(crate) fn spans_endpoint(collector: &str) -> Option<String> {
    Some(format!("{}/v1/traces", collector_url(collector)?.trim_end_matches('/')))
}

/// Returns `url` without credentials, or `None` if zebu does not support the URL.
pub(crate) fn collector_url(url: &str) -> Option<String> {
    let uri: http::Uri = url.parse().ok()?;
    let is_usable = uri.scheme_str() == Some("http") && uri.host().is_some() && uri.query().is_none();
    // Omit the user name and password, because the URL is written to the log.
    let server = uri.authority()?.as_str().rsplit('@').next()?;
    is_usable.then(|| format!("http://{server}{}", uri.path()))
}

/// Settings for the audit log, which contains one line for each change that a client makes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Audit {
    /// Whether the server writes an audit log (`audit.enable`).
    pub enabled: bool,
    /// Audit log file (`auditlog.file`). Relative paths are resolved against `log.dir`. `None` if audit events go to
    /// the server's regular log.
    pub file: Option<PathBuf>,
}
