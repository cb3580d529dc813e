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
