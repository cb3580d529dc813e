//! Formats untrusted text for log lines.

use std::fmt::{self, Display, Write};

/// Displays a value with invisible characters escaped. This lets users see what is wrong with the value, and keeps text
/// from files or environment variables from forging log lines.
pub(crate) struct OneLine<T>(pub(crate) T);

impl<T: Display> Display for OneLine<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(Escaping(f), "{}", self.0)
    }
}

/// Returns whether a character is invisible, not counting the ordinary space. Invisible characters often end up in
/// values that are copied from a web page.
pub(crate) fn is_invisible(c: char) -> bool {
    c != ' ' && c.is_whitespace()
        || c.is_control()
        || matches!(c, '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{2069}' | '\u{feff}')
}

struct Escaping<'a, 'b>(&'a mut fmt::Formatter<'b>);

impl Write for Escaping<'_, '_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for c in text.chars() {
            if is_invisible(c) {
                write!(self.0, "{}", c.escape_default())?;
            } else {
                self.0.write_char(c)?;
            }
        }
        Ok(())
    }
}

/// Hides user names and passwords in URLs. `text` can be a URL, or a sentence that contains quoted URLs.
pub(crate) fn without_password(text: &str) -> String {
    let mut shown = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once("://") {
        shown.push_str(before);
        shown.push_str("://");
        let url_end = after
            .find(|c: char| c.is_whitespace() || c == '"')
            .unwrap_or(after.len());
        // The password itself may contain an `@`, so hide everything before the last `@`.
        rest = match after[..url_end].rfind('@') {
            Some(at) => {
                shown.push_str("...");
                &after[at..]
            }
            None => after,
        };
    }
    shown + rest
}

#[cfg(test)]
mod tests {
    use super::without_password;

    #[test]
    fn password_in_a_url_is_hidden() {
        for (text, expected) in [
            ("http://user:pass@host:4317/a", "http://...@host:4317/a"),
            ("http://us@er:p/s#@host", "http://...@host"),
            ("http://host/a", "http://host/a"),
            (
                "\"http://u:p@a\" or \"http://u:p@b\", a@b",
                "\"http://...@a\" or \"http://...@b\", a@b",
            ),
            ("user@host", "user@host"),
        ] {
            assert_eq!(without_password(text), expected);
        }
    }
}
