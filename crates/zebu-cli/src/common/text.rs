//! Prints text that comes from servers, clients and files.

use std::fmt::Display;

use crate::common::json;

/// Escapes control characters, so that foreign text cannot inject extra lines or terminal escape sequences.
pub(crate) fn one_line(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    push_one_line(&mut shown, text);
    shown
}

/// Appends what [`one_line`] returns.
pub(crate) fn push_one_line(shown: &mut String, text: &str) {
    // These characters break a line too, or reverse the order in which the rest of it is shown.
    let is_special = |c: char| c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    let mut rest = text;
    while let Some((before, c, after)) = split_at_special(rest, is_special) {
        shown.push_str(before);
        shown.extend(c.escape_default());
        rest = after;
    }
    shown.push_str(rest);
}

/// Splits the text at its first special character. Printable ASCII is never special, and is skipped without decoding.
fn split_at_special(text: &str, is_special: impl Fn(char) -> bool) -> Option<(&str, char, &str)> {
    let (bytes, mut at) = (text.as_bytes(), 0);
    loop {
        while at < bytes.len() && matches!(bytes[at], b' '..=b'~') {
            at += 1;
        }
        let c = text[at..].chars().next()?;
        if is_special(c) {
            return Some((&text[..at], c, &text[at + c.len_utf8()..]));
        }
        at += c.len_utf8();
    }
}

/// Replaces control characters and invalid UTF-8 with `\xNN`.
pub(crate) fn visible(bytes: &[u8]) -> Vec<u8> {
    let mut shown = Vec::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        let mut rest = chunk.valid();
        while let Some((before, c, after)) = split_at_special(rest, |c| c.is_control() && !matches!(c, '\n' | '\t')) {
            shown.extend_from_slice(before.as_bytes());
            shown.extend(format!("\\x{:02x}", u32::from(c)).bytes());
            rest = after;
        }
        shown.extend_from_slice(rest.as_bytes());
        for byte in chunk.invalid() {
            shown.extend(format!("\\x{byte:02x}").bytes());
        }
    }
    shown
}

/// Escapes the control characters in a string as `\xNN`, except for line feeds and tabs.
pub(crate) fn visible_text(text: &str) -> String {
    String::from_utf8_lossy(&visible(text.as_bytes())).into_owned()
}

/// Returns one line for each row, with aligned columns.
pub(crate) fn table<const N: usize>(rows: &[[String; N]]) -> String {
    let mut widths = [0; N];
    for row in rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = cell.chars().count().max(*width);
        }
    }
    let mut text = String::new();
    for row in rows {
        let cells = row.iter().zip(widths).map(|(cell, width)| format!("{cell:width$}"));
        let line = cells.collect::<Vec<_>>().join("  ");
        text.push_str(line.trim_end());
        text.push('\n');
    }
    text
}

/// Formats a table whose last column has the users of clients. Leaves that column out if no row has a user.
pub(crate) fn table_with_users<const N: usize>(rows: &mut [[String; N]]) -> String {
    if rows.iter().skip(1).all(|row| row[N - 1] == "-") {
        rows.iter_mut().for_each(|row| row[N - 1].clear());
    }
    table(rows)
}

/// Prints a message of the command `name`. Standard output belongs to the program.
pub(crate) fn say(name: &str, text: impl Display) {
    json::note(visible_text(&format!("zebu {name}: {text}")));
}
/// Quotes a word for a command that the user may paste into a shell.
pub(crate) fn quoted(word: &str) -> String {
    let quoted = shlex::Quoter::new().allow_nul(true).quote(word);
    quoted.unwrap_or_default().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn special_characters_are_escaped_wherever_they_stand() {
        let text = "\na ~\u{7f}ä\u{85}\u{202e}订\tz\x1b";
        assert_eq!(one_line(text), r"\na ~\u{7f}ä\u{85}\u{202e}订\tz\u{1b}");
        let shown = visible(&[text.as_bytes(), b"\xffend"].concat());
        assert_eq!(shown, "\na ~\\x7fä\\x85\u{202e}订\tz\\x1b\\xffend".as_bytes());
    }
}
