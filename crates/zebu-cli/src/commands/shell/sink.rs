//! Writes command results as text or JSON.

use std::io::{self, Write};

use jiff::tz::TimeZone;
use serde_json::Value;

use super::command::Surplus;
use super::error::ShellError;
use super::outcome::Outcome;
use super::{json, text};
use crate::common::json::escaped;
use crate::common::locale::Encoded;
use crate::common::text::visible;

/// Output format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    /// Human-readable text. Scripts that parse zkCli's output can parse it too.
    Text,
    /// Exactly the lines that zkCli.sh prints, each written to the same stream that zkCli.sh uses.
    ZkCli,
    /// One JSON document per command.
    Json,
}

impl Format {
    pub(crate) const fn surplus(self) -> Surplus {
        match self {
            Self::ZkCli => Surplus::Ignored,
            Self::Text | Self::Json => Surplus::Refused,
        }
    }
}

/// Writes command results.
pub(crate) struct Sink<'a> {
    format: Format,
    zone: TimeZone,
    out: &'a mut dyn Write,
    /// Paths from a recursive listing, collected as they arrive and printed as one JSON document when the command ends.
    paths: Option<Vec<Value>>,
    /// The nodes of `tree` and `find -printacl`, collected in the same way. Text takes far less memory than a JSON object.
    nodes: Option<Vec<String>>,
    warnings: Vec<Value>,
}

impl<'a> Sink<'a> {
    pub(crate) fn new(format: Format, zone: TimeZone, out: &'a mut dyn Write) -> Self {
        Self {
            format,
            zone,
            out,
            paths: None,
            nodes: None,
            warnings: Vec::new(),
        }
    }

    pub(crate) const fn format(&self) -> Format {
        self.format
    }

    /// Returns the output, for a result that is the same in all formats.
    pub(crate) fn raw(&mut self) -> &mut dyn Write {
        self.out
    }

    /// Makes a JSON document of the command's paths even if there are none.
    pub(crate) fn expect_paths(&mut self) {
        if self.format == Format::Json {
            self.paths.get_or_insert_default();
        }
    }

    /// Like [`Sink::expect_paths`], for nodes.
    pub(crate) fn expect_nodes(&mut self) {
        if self.format == Format::Json {
            self.nodes.get_or_insert_default();
        }
    }

    /// Writes a result.
    ///
    /// # Errors
    /// If the output cannot be written.
    pub(crate) fn put(&mut self, outcome: &Outcome) -> io::Result<()> {
        match (self.format, outcome) {
            (Format::ZkCli, Outcome::Created(_)) => {
                self.out.flush()?;
                text::write(outcome, &self.zone, &mut Encoded(io::stderr()))
            }
            (Format::Text | Format::ZkCli, _) => text::write(outcome, &self.zone, self.out),
            (Format::Json, _) => self.put_json(outcome),
        }
    }

    /// Warns the user, for example about an ignored argument. In the text formats, the warning goes to standard error.
    /// In JSON, it is added to the `warnings` field of the next result.
    ///
    /// # Errors
    /// If the output cannot be written.
    pub(crate) fn remark(&mut self, text: String) -> io::Result<()> {
        match self.format {
            Format::Text | Format::ZkCli => writeln!(io::stderr(), "{text}"),
            Format::Json => self.put_json(&Outcome::Warning(text)),
        }
    }

    fn put_json(&mut self, outcome: &Outcome) -> io::Result<()> {
        match outcome {
            Outcome::Path(path) => {
                self.paths.get_or_insert_default().push(path.as_str().into());
                Ok(())
            }
            Outcome::Node { json, .. } => {
                self.nodes.get_or_insert_default().push(escaped(json));
                Ok(())
            }
            Outcome::Warning(text) => {
                self.warnings.push(text.as_str().into());
                Ok(())
            }
            _ => self.put_document(json::value(outcome)),
        }
    }

    fn put_document(&mut self, mut value: Value) -> io::Result<()> {
        if !self.warnings.is_empty()
            && let Value::Object(fields) = &mut value
        {
            fields.insert("warnings".into(), Value::Array(std::mem::take(&mut self.warnings)));
        }
        writeln!(self.out, "{}", escaped(value))
    }

    /// Finishes a command: writes the collected results and flushes the output.
    ///
    /// # Errors
    /// If the output cannot be written.
    pub(crate) fn end(&mut self) -> io::Result<()> {
        if let Some(paths) = self.paths.take() {
            self.put_document(serde_json::json!({ "paths": paths }))?;
        }
        if let Some(nodes) = self.nodes.take() {
            writeln!(self.out, r#"{{"nodes":[{}]}}"#, nodes.join(","))?;
        }
        self.out.flush()
    }
}

/// Writes an error message, followed by the hint on a separate line.
///
/// # Errors
/// If `out` cannot be written.
pub(crate) fn write_error(error: &ShellError, format: Format, out: &mut dyn Write) -> io::Result<()> {
    match format {
        Format::ZkCli => writeln!(out, "{error}"),
        Format::Text => {
            writeln!(out, "{error}")?;
            if let Some(hint) = error.hint() {
                writeln!(out, "  ({hint})")?;
            }
            Ok(())
        }
        Format::Json => writeln!(out, "{}", escaped(json::error_value(error))),
    }
}

/// Escapes control characters other than line feeds and tabs. Otherwise, data from a server could control the terminal,
/// for example by moving the cursor or clearing the screen.
pub(crate) struct ForTerminal<W>(pub(crate) W);

impl<W: Write> Write for ForTerminal<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write_all(&visible(bytes))?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_never_reach_a_terminal() {
        let mut out = Vec::new();
        ForTerminal(&mut out)
            .write_all(b"a\tb\n\x1b[2J\xff \xc3\xa4 \xc2\x9b\x7f")
            .unwrap();
        assert_eq!(String::from_utf8(out).unwrap(), "a\tb\n\\x1b[2J\\xff ä \\x9b\\x7f");
    }
}
