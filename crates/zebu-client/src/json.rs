//! Makes JSON safe to print on a terminal.

use std::fmt::{Display, Write as _};

/// Escapes the control characters that JSON permits in strings, and that terminals obey: DEL, and U+0080 to U+009F.
pub fn escaped(document: impl Display) -> String {
    let is_control = |c: char| c.is_control() && c > ' ';
    let text = document.to_string();
    // In UTF-8, these are the first bytes of those characters. Searching for a byte is much faster than decoding.
    if !text.as_bytes().contains(&0x7f) && !text.as_bytes().contains(&0xc2) {
        return text;
    }
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        match is_control(c) {
            // Writing to a string cannot fail.
            true => _ = write!(escaped, "\\u{:04x}", u32::from(c)),
            false => escaped.push(c),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn escaped_document_has_the_same_value_and_no_control_character() {
        let document = json!({ "\u{85}": String::from_iter('\0'..'\u{100}') });
        let text = escaped(&document);
        assert!(!text.contains(char::is_control), "{text}");
        assert_eq!(serde_json::from_str::<Value>(&text).unwrap(), document);
    }
}
