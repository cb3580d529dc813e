//! Prints text that comes from servers, clients and files.

use std::fmt::Display;

use crate::common::json;

/// Escapes control characters, so that foreign text cannot inject extra lines or terminal escape sequences.
pub(crate) fn one_line(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for c in text.chars() {
        // These characters break a line too, or reverse the order in which the rest of it is shown.
        match c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}') {
            true => shown.extend(c.escape_default()),
            false => shown.push(c),
        }
    }
    shown
}

/// Replaces control characters and invalid UTF-8 with `\xNN`.
pub(crate) fn visible(bytes: &[u8]) -> Vec<u8> {
    let mut shown = Vec::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            if c.is_control() && !matches!(c, '\n' | '\t') {
                shown.extend(format!("\\x{:02x}", u32::from(c)).bytes());
            } else {
                shown.extend(c.encode_utf8(&mut [0; 4]).bytes());
            }
        }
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
