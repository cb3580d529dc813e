//! Writes audit lines to the server's regular log or to a dedicated file.

use std::time::{Duration, Instant};

use zebu_config::Audit;

use super::file::AuditFile;
use super::lines::{ERROR, INFO};
use super::time::TIME_BYTES;

const LOG_TARGET: &str = "zebu_server::audit::output";

/// Minimum interval between log messages about lost audit lines.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// Approximate number of bytes per write call. Some file systems, such as ext4, are faster with larger writes.
const TEXT_BYTES: usize = 256 << 10;

/// Writes audit lines to their destination.
pub(super) struct Output {
    file: Option<AuditFile>,
    /// Number of lost audit lines not yet reported.
    lost: u64,
    last_report: Option<Instant>,
}

impl Output {
    /// Opens the audit log file, if one is configured. If that fails, the lines go to the server's log.
    pub(super) fn open(config: &Audit) -> Self {
        let file = config.file.as_deref().and_then(|path| match AuditFile::open(path) {
            Ok(file) => Some(file),
            Err(error) => {
                tracing::error!(target: LOG_TARGET, file = %path.display(), %error, "cannot open the audit log file, so audit events go to the server log; correct auditlog.file and log.dir, or remove auditlog.file");
                None
            }
        });
        Self {
            file,
            lost: 0,
            last_report: None,
        }
    }

    /// Writes the audit lines in `text`, and reports any lost lines in the server's log. `lost` is the number of lines
    /// that were dropped earlier because the queue was full.
    pub(super) fn write(&mut self, mut text: &[u8], lost: u64, is_last: bool) {
        while !text.is_empty() {
            let piece;
            (piece, text) = text.split_at(first_lines(text));
            match &mut self.file {
                Some(file) => self.lost += file.write(piece),
                None => String::from_utf8_lossy(piece).lines().for_each(log),
            }
        }
        self.lost += lost;
        let is_due = self.last_report.is_none_or(|last| last.elapsed() >= REPORT_INTERVAL);
        if self.lost > 0 && (is_due || is_last) {
            self.last_report = Some(Instant::now());
            let file = self.file.as_ref();
            let error = file.and_then(AuditFile::error).map(tracing::field::display);
            let file = file.map(|file| tracing::field::display(file.path().display()));
            tracing::error!(
                target: LOG_TARGET,
                lost = std::mem::take(&mut self.lost),
                file,
                error,
                "events are missing from the audit log: they could not be written, or came faster than they could be written"
            );
        }
    }
}

/// Returns the length of the next chunk of `text` to write. A chunk ends at the first line break after `TEXT_BYTES`
/// bytes, or at the end of `text`.
fn first_lines(text: &[u8]) -> usize {
    let mut rest = text.iter().skip(TEXT_BYTES);
    rest.position(|byte| *byte == b'\n')
        .map_or(text.len(), |at| TEXT_BYTES + at + 1)
}

/// Writes an audit line to the server's log. Strips the timestamp and level first, because the logger adds its own.
fn log(line: &str) {
    let line = line.get(TIME_BYTES..).unwrap_or_default();
    if let Some(event) = line.strip_prefix(ERROR) {
        tracing::error!(target: LOG_TARGET, "{event}");
    } else if let Some(event) = line.strip_prefix(INFO) {
        tracing::info!(target: LOG_TARGET, "{event}");
    }
}

#[cfg(test)]
mod tests {
    use zebu_testkit::captured_log::CapturedLog;

    use super::*;
    use crate::telemetry::audit::lines::{Lines, ServerEvent};

    #[test]
    fn lines_without_a_file_go_to_the_servers_log_with_their_level() {
        let mut lines = Lines::new();
        lines.server(ServerEvent::StartFailed);
        lines.server(ServerEvent::Stopped);
        let log = CapturedLog::default();
        tracing::subscriber::with_default(log.clone(), || {
            let mut output = Output::open(&Audit::default());
            output.write(&lines.text, 0, true);
        });
        let log = log.take();
        let events: Vec<&str> = log.lines().collect();
        assert!(events[0].starts_with("ERROR message=user="), "{log}");
        assert!(events[0].ends_with("\toperation=serverStart\tresult=failure"), "{log}");
        assert!(events[1].starts_with("INFO message=user="), "{log}");
        assert!(events[1].ends_with("\toperation=serverStop\tresult=invoked"), "{log}");
        assert_eq!(events.len(), 2);
    }
}
