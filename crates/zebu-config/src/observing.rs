//! Settings for the server log, the audit log and OpenTelemetry span export.

use std::path::{Path, PathBuf};

use tracing::level_filters::LevelFilter;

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
}

impl Default for Spans {
    fn default() -> Self {
        Self {
            endpoint: None,
            sample_rate: 1000,
        }
    }
}

/// Returns the URL to which spans are sent, given the base URL of a collector. Returns `None` if zebu does not support
/// the URL.
pub(crate) fn spans_endpoint(collector: &str) -> Option<String> {
    let uri: http::Uri = collector.parse().ok()?;
    let is_usable = uri.scheme_str() == Some("http") && uri.host().is_some() && uri.query().is_none();
    // Omit the user name and password, because the URL is written to the log.
    let server = uri.authority()?.as_str().rsplit('@').next()?;
    is_usable.then(|| format!("http://{server}{}/v1/traces", uri.path().trim_end_matches('/')))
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

/// Holds `log.dir` while the configuration is being loaded. The setting is needed only to resolve the audit log's path,
/// so it is not part of the final configuration.
#[derive(Default)]
pub(crate) struct ObservingDraft {
    /// `log.dir`
    pub(crate) log_dir: Option<PathBuf>,
}

impl ObservingDraft {
    /// Prepends `log.dir` to the audit log path if the path is relative.
    pub(crate) fn finish(&self, audit: &mut Audit) {
        if let Some(file) = &mut audit.file {
            let dir = self.log_dir.as_deref().unwrap_or(Path::new("."));
            *file = dir.join(&file);
        }
    }
}
