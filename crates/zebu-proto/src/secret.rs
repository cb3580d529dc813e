//! Secrets that must not appear in logs.

use alloc::string::String;
use core::fmt;

/// A password or other secret. `Debug` hides the value, so it cannot leak into logs, errors or panic messages.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Secret(String);

impl Secret {
    /// The secret itself. Do not log it.
    #[must_use]
    pub fn reveal(&self) -> &str {
        &self.0
    }

    /// Whether the secret is empty.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl From<String> for Secret {
    fn from(text: String) -> Self {
        Self(text)
    }
}

impl From<&str> for Secret {
    fn from(text: &str) -> Self {
        Self(text.into())
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

/// Hides user names and passwords in URLs. `text` can be a URL, or a sentence that contains quoted URLs.
#[must_use]
pub fn without_password(text: &str) -> String {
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
    use alloc::format;

    use super::*;

    #[test]
    fn secret_is_not_printed() {
        assert_eq!(format!("{:?}", Secret::from("swordfish")), "Secret(..)");
    }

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
