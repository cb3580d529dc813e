//! Formats log lines as text or as JSON. The format can change while the process runs.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tracing::{Event, Subscriber};
use tracing_subscriber::fmt::format::{Format, Full, Json, Writer};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;
use zebu_server::config::LogFormat;

/// Writes one line for each event.
#[derive(Clone)]
pub(super) struct Lines {
    is_json: Arc<AtomicBool>,
    text: Format<Full>,
    json: Format<Json>,
}

impl Default for Lines {
    fn default() -> Self {
        Self {
            is_json: Arc::default(),
            text: Format::default().with_target(false),
            json: Format::default()
                .json()
                .flatten_event(true)
                .with_current_span(false)
                .with_span_list(false),
        }
    }
}

impl Lines {
    pub(super) fn set_format(&self, format: LogFormat) {
        self.is_json.store(format == LogFormat::Json, Ordering::Relaxed);
    }
}

impl<S, N> FormatEvent<S, N> for Lines
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'writer> FormatFields<'writer> + 'static,
{
    fn format_event(&self, context: &FmtContext<'_, S, N>, writer: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        if self.is_json.load(Ordering::Relaxed) {
            self.json.format_event(context, writer, event)
        } else {
            self.text.format_event(context, writer, event)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::Written;
    use super::super::fields::Fields;
    use super::*;

    #[test]
    fn json_has_one_object_per_line_whatever_clients_send() {
        let (written, lines) = (Written::default(), Lines::default());
        let taken = written.clone();
        let subscriber = tracing_subscriber::fmt()
            .with_ansi(false)
            .event_format(lines.clone())
            .fmt_fields(Fields)
            .with_writer(move || taken.clone())
            .finish();
        tracing::subscriber::with_default(subscriber, || {
            tracing::info!("as text");
            lines.set_format(LogFormat::Json);
            tracing::warn!(sid = 3, path = "/a\n\"}{\u{1b}[2J", "session=0x1\tresult=success\n");
            lines.set_format(LogFormat::Text);
            tracing::info!("as text again");
        });
        let text = written.text();
        let [first, json, last] = text.lines().collect::<Vec<_>>()[..] else {
            panic!("{text}")
        };
        assert!(
            first.ends_with(" INFO as text") && last.ends_with(" INFO as text again"),
            "{text}"
        );
        let json: serde_json::Value = serde_json::from_str(json).unwrap();
        assert_eq!(json["level"], "WARN");
        assert_eq!(json["message"], "session=0x1\tresult=success\n");
        assert_eq!(json["path"], "/a\n\"}{\u{1b}[2J");
        assert_eq!(json["sid"], 3);
        assert!(json["timestamp"].as_str().unwrap().ends_with('Z'));
    }
}
