//! Formats log fields as `key=value`, which is both human-readable and easy to parse.

use std::fmt::{self, Debug};

use tracing::field::{Field, Visit};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::Writer;

/// Writes the message without quotes. Other values are quoted if they contain spaces, quotes or `=`.
pub(super) struct Fields;

impl<'writer> FormatFields<'writer> for Fields {
    fn format_fields<R: RecordFields>(&self, writer: Writer<'writer>, fields: R) -> fmt::Result {
        let mut visitor = Visitor {
            writer,
            is_first: true,
            result: Ok(()),
        };
        fields.record(&mut visitor);
        visitor.result
    }
}

struct Visitor<'writer> {
    writer: Writer<'writer>,
    is_first: bool,
    result: fmt::Result,
}

impl Visitor<'_> {
    fn write(&mut self, name: &str, value: &str) -> fmt::Result {
        if !std::mem::take(&mut self.is_first) {
            self.writer.write_char(' ')?;
        }
        if name == "message" {
            return self.write_message(value);
        }
        if self.writer.has_ansi_escapes() {
            write!(self.writer, "\x1b[3m{name}\x1b[0m\x1b[2m=\x1b[0m")?;
        } else {
            write!(self.writer, "{name}=")?;
        }
        let is_plain = |c: char| !c.is_whitespace() && !c.is_control() && c != '"' && c != '=';
        if !value.is_empty() && value.chars().all(is_plain) {
            self.writer.write_str(value)
        } else {
            write!(self.writer, "{value:?}")
        }
    }

    /// Escapes control characters, so that untrusted text cannot inject terminal escape sequences into the log.
    fn write_message(&mut self, message: &str) -> fmt::Result {
        for c in message.chars() {
            if c.is_control() && c != '\n' && c != '\t' {
                write!(self.writer, "{}", c.escape_default())?;
            } else {
                self.writer.write_char(c)?;
            }
        }
        Ok(())
    }
}

impl Visit for Visitor<'_> {
    fn record_str(&mut self, field: &Field, value: &str) {
        if self.result.is_ok() {
            self.result = self.write(field.name(), value);
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.record_str(field, &format!("{value:?}"));
    }
}

#[cfg(test)]
mod tests {
    use super::super::Written;
    use super::*;

    #[test]
    fn values_with_spaces_quotes_or_equal_signs_are_quoted() {
        let lines = Written::default();
        let taken = lines.clone();
        let subscriber = tracing_subscriber::fmt()
            .without_time()
            .with_target(false)
            .with_ansi(false)
            .fmt_fields(Fields)
            .with_writer(move || taken.clone())
            .finish();
        tracing::subscriber::with_default(subscriber, || {
            let error = std::io::Error::other("the leader has \"closed\" it");
            tracing::info!(sid = 3, peer = %"[::1]:2888", %error, why = "a=b", members = ?[1, 2], role = "leader", "that \x1b[2J is it");
            tracing::info!(sid = None::<i64>, text = "", "done");
        });
        let text = lines.text();
        let expected = r#" INFO that \u{1b}[2J is it sid=3 peer=[::1]:2888 error="the leader has \"closed\" it" why="a=b" members="[1, 2]" role=leader
 INFO done text=""
"#;
        assert_eq!(text, expected);
    }
}
