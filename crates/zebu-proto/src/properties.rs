//! Parses Java properties files, like `java.util.Properties.load`.
//!
//! There are two differences from Java. Java reads ISO 8859-1, whereas this module reads UTF-8 and falls back to ISO
//! 8859-1 only if a file is not valid UTF-8. Also, this module records the line numbers of each pair. It does not
//! interpret keys.

use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// A `key=value` pair, with surrounding whitespace trimmed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pair {
    /// 1-based number of the line on which the pair starts.
    pub line: u32,
    /// Number of the line on which the pair ends. A trailing backslash continues a pair on the next line.
    pub last_line: u32,
    /// The text before the separator.
    pub key: String,
    /// The text after the separator.
    pub value: String,
}

/// A `\u` that is not followed by four hexadecimal digits. No other syntax error is possible.
#[derive(Debug, PartialEq, Eq)]
pub struct BadEscape {
    /// 1-based number of the line containing the escape.
    pub line: u32,
}

/// Decodes a file's contents. Also returns whether the encoding was ISO 8859-1 rather than UTF-8.
#[must_use]
pub fn decode(bytes: Vec<u8>) -> (String, bool) {
    match String::from_utf8(bytes) {
        Ok(mut text) => {
            if text.starts_with('\u{feff}') {
                text.drain(..'\u{feff}'.len_utf8());
            }
            (text, false)
        }
        Err(error) => (error.as_bytes().iter().map(|byte| char::from(*byte)).collect(), true),
    }
}

/// Parses all pairs and returns them in file order. A key may occur several times.
///
/// # Errors
/// If a `\u` escape is malformed. The error contains the line number.
pub fn parse(text: &str) -> Result<Vec<Pair>, BadEscape> {
    let mut pairs = Vec::new();
    let mut lines = (1..).zip(natural_lines(text));
    while let Some((line, natural)) = lines.next() {
        let mut last_line = line;
        let mut logical = natural.trim_start_matches(BLANKS).to_owned();
        while ends_in_continuation(&logical) {
            logical.pop();
            let Some((number, next)) = lines.next() else { break };
            last_line = number;
            let next = next.trim_start_matches(BLANKS);
            // A continuation line that starts with `#` or `!` is normally not a comment. The exception is when the
            // lines that it continues contain nothing but a backslash.
            if !(logical.is_empty() && is_comment(next)) {
                logical.push_str(next);
            }
        }
        if logical.is_empty() || is_comment(natural.trim_start_matches(BLANKS)) {
            continue;
        }
        let (key, value) = split(&logical);
        let read = |raw| unescape(raw).ok_or(BadEscape { line });
        pairs.push(Pair {
            line,
            last_line,
            key: read(key)?,
            value: read(value)?,
        });
    }
    Ok(pairs)
}

/// Returns the file's contents without the pairs whose keys satisfy `is_removed`. All other bytes are preserved,
/// whatever their encoding.
///
/// # Errors
/// If a `\u` escape is malformed. The error contains the line number.
pub fn without(bytes: &[u8], is_removed: impl Fn(&str) -> bool) -> Result<Vec<u8>, BadEscape> {
    let (text, _) = decode(bytes.to_vec());
    let mut pairs = parse(&text)?;
    pairs.retain(|pair| is_removed(&pair.key));
    let mut kept = Vec::with_capacity(bytes.len());
    let mut rest = bytes;
    for number in 1.. {
        if rest.is_empty() {
            break;
        }
        let (line, others) = rest.split_at(first_line_bytes(rest));
        if !pairs.iter().any(|pair| (pair.line..=pair.last_line).contains(&number)) {
            kept.extend_from_slice(line);
        }
        rest = others;
    }
    Ok(kept)
}

/// Appends a pair. The value is escaped so that it decodes identically as UTF-8 and as ISO 8859-1.
pub fn add(bytes: &mut Vec<u8>, key: &str, value: &str) {
    if !bytes.is_empty() && !bytes.ends_with(b"\n") && !bytes.ends_with(b"\r") {
        bytes.push(b'\n');
    }
    let end = bytes.trim_ascii_end();
    if end.ends_with(b"\\") {
        // The last line ends in a backslash, so the new `key=value` entry would be parsed as a continuation of that
        // line. Separate the two with an empty line.
        bytes.push(b'\n');
    }
    bytes.extend_from_slice(key.as_bytes());
    bytes.push(b'=');
    for c in value.chars() {
        match c {
            '\\' => bytes.extend_from_slice(b"\\\\"),
            ' '..='~' => bytes.extend(c.encode_utf8(&mut [0; 1]).bytes()),
            other => {
                for unit in other.encode_utf16(&mut [0; 2]) {
                    bytes.extend_from_slice(format!("\\u{unit:04x}").as_bytes());
                }
            }
        }
    }
    bytes.push(b'\n');
}

/// Length of the first line in bytes, including its line break.
fn first_line_bytes(bytes: &[u8]) -> usize {
    match bytes.iter().position(|byte| matches!(byte, b'\n' | b'\r')) {
        Some(at) if bytes[at..].starts_with(b"\r\n") => at + 2,
        Some(at) => at + 1,
        None => bytes.len(),
    }
}

/// Whitespace that indents lines and separates keys from values. Does not include line breaks.
const BLANKS: [char; 3] = [' ', '\t', '\x0c'];

/// Splits the text at line breaks, which are `\n`, `\r` and `\r\n`.
fn natural_lines(text: &str) -> impl Iterator<Item = &str> {
    let mut rest = Some(text);
    core::iter::from_fn(move || {
        let text = rest?;
        let Some(end) = text.find(['\n', '\r']) else {
            rest = None;
            return Some(text);
        };
        let (line, tail) = text.split_at(end);
        rest = tail.strip_prefix("\r\n").or_else(|| tail.get(1..));
        Some(line)
    })
}

fn is_comment(line: &str) -> bool {
    line.starts_with(['#', '!'])
}

/// Whether the line continues on the next line, i.e. ends in a backslash that is not itself escaped. A comment cannot
/// be continued.
fn ends_in_continuation(line: &str) -> bool {
    let backslashes = line.bytes().rev().take_while(|byte| *byte == b'\\').count();
    backslashes % 2 == 1 && !is_comment(line)
}

/// Splits a line into key and value. The key ends at the first unescaped `=`, `:` or blank. Blanks and at most one `=`
/// or `:` separate the key from the value.
fn split(line: &str) -> (&str, &str) {
    let mut escaped = false;
    let end = line
        .find(|c| {
            let ends = !escaped && (c == '=' || c == ':' || BLANKS.contains(&c));
            escaped = !escaped && c == '\\';
            ends
        })
        .unwrap_or(line.len());
    let (key, rest) = line.split_at(end);
    let rest = rest.trim_start_matches(BLANKS);
    let rest = rest.strip_prefix(['=', ':']).unwrap_or(rest);
    (key, rest.trim_start_matches(BLANKS))
}

/// Resolves backslash escapes, then removes blanks and control characters at both ends, as Java ZooKeeper does with
/// every key and value. `None` if a `\u` is malformed. Unpaired surrogates become U+FFFD.
fn unescape(raw: &str) -> Option<String> {
    let mut units = Vec::with_capacity(raw.len());
    let mut chars = raw.chars();
    while let Some(c) = chars.next() {
        if c != '\\' {
            units.extend_from_slice(c.encode_utf16(&mut [0; 2]));
            continue;
        }
        let unit = match chars.next() {
            Some('u') => {
                let digits = chars.as_str().get(..4)?;
                chars = chars.as_str().get(4..)?.chars();
                if !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
                    return None;
                }
                u16::from_str_radix(digits, 16).ok()?
            }
            Some('t') => u16::from(b'\t'),
            Some('n') => u16::from(b'\n'),
            Some('r') => u16::from(b'\r'),
            Some('f') => 0x0c,
            Some(other) => {
                units.extend_from_slice(other.encode_utf16(&mut [0; 2]));
                continue;
            }
            None => continue,
        };
        units.push(unit);
    }
    let text = String::from_utf16_lossy(&units);
    Some(text.trim_matches(|c| c <= ' ').to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(text: &str) -> Vec<(u32, String, String)> {
        let pairs = parse(text).expect("no bad escape");
        pairs
            .into_iter()
            .map(|pair| (pair.line, pair.key, pair.value))
            .collect()
    }

    fn check(text: &str, expected: &[(u32, &str, &str)]) {
        let expected: Vec<_> = expected
            .iter()
            .map(|(n, k, v)| (*n, (*k).to_owned(), (*v).to_owned()))
            .collect();
        assert_eq!(pairs(text), expected, "{text:?}");
    }

    #[test]
    fn equals_colon_and_blank_are_separators() {
        check(
            "a=1\nb:2\nc 3\nd\t4\ne = 5\nf : 6\ng\x0c7",
            &[
                (1, "a", "1"),
                (2, "b", "2"),
                (3, "c", "3"),
                (4, "d", "4"),
                (5, "e", "5"),
                (6, "f", "6"),
                (7, "g", "7"),
            ],
        );
    }

    #[test]
    fn only_the_first_separator_separates() {
        check(
            "a==1\nb=:2\nc : = 3\nd=x=y",
            &[(1, "a", "=1"), (2, "b", ":2"), (3, "c", "= 3"), (4, "d", "x=y")],
        );
        check("server.1=h:2888:3888", &[(1, "server.1", "h:2888:3888")]);
    }

    #[test]
    fn comments_and_blank_lines_are_skipped_but_counted() {
        check(
            "# a=1\n  ! b=2\n\n \t\nc=3 # not a comment\n",
            &[(5, "c", "3 # not a comment")],
        );
        check("# no continuation \\\na=1", &[(2, "a", "1")]);
        check("", &[]);
        check("\n\n", &[]);
    }

    #[test]
    fn keys_and_values_may_be_empty() {
        check(
            "a\nb=\nc \n=d",
            &[(1, "a", ""), (2, "b", ""), (3, "c", ""), (4, "", "d")],
        );
    }

    #[test]
    fn a_backslash_at_the_end_continues_the_line() {
        check("a=1,\\\n   2,\\\r\n\t3\nb=4", &[(1, "a", "1,2,3"), (4, "b", "4")]);
        check("a=1\\\\\nb=2", &[(1, "a", "1\\"), (2, "b", "2")]);
        check("a=1\\\\\\\n2", &[(1, "a", "1\\2")]);
        check("a=1\\\n# 2\nb=3", &[(1, "a", "1# 2"), (3, "b", "3")]);
        check("a=1\\\n\nb=3", &[(1, "a", "1"), (3, "b", "3")]);
        check("a=1\\", &[(1, "a", "1")]);
        check("\\\na=1", &[(1, "a", "1")]);
        check("\\", &[]);
    }

    #[test]
    fn all_three_line_ends_are_recognised() {
        check(
            "a=1\rb=2\r\nc=3\n\rd=4",
            &[(1, "a", "1"), (2, "b", "2"), (3, "c", "3"), (5, "d", "4")],
        );
    }

    #[test]
    fn escapes_in_keys_and_values_are_resolved() {
        check("a\\=b\\:c\\ d=1", &[(1, "a=b:c d", "1")]);
        check("a=x\\ty\\nz\\q\\\\", &[(1, "a", "x\ty\nzq\\")]);
        check("a=\\u00e9\\u4E2D\\uD83D\\uDE00", &[(1, "a", "é中😀")]);
        check("a=\\ud83d!", &[(1, "a", "\u{fffd}!")]);
        check("path=C:\\\\zk\\\\data", &[(1, "path", "C:\\zk\\data")]);
    }

    #[test]
    fn the_error_for_a_malformed_unicode_escape_has_its_line() {
        for bad in ["\\u12", "\\u12g4", "\\u+123", "\\uéééé", "\\u"] {
            assert_eq!(parse(&format!("a=1\n\nb={bad}")), Err(BadEscape { line: 3 }), "{bad}");
        }
    }

    #[test]
    fn blanks_and_control_characters_are_trimmed_from_keys_and_values() {
        check("  a=1 \t\x01\n\\ b\\ =\\ 2\\ ", &[(1, "a", "1"), (2, "b", "2")]);
    }

    #[test]
    fn text_is_utf_8_without_a_byte_order_mark_or_else_latin_1() {
        assert_eq!(decode(b"\xef\xbb\xbfa=\xc3\xa9".to_vec()), ("a=é".to_owned(), false));
        assert_eq!(
            decode(b"# gr\xf6\xdfer\na=1".to_vec()),
            ("# größer\na=1".to_owned(), true)
        );
    }

    #[test]
    fn removing_pairs_leaves_other_bytes_unchanged() {
        let is_removed = |key: &str| key.starts_with("server.");
        let check = |before: &[u8], after: &[u8]| {
            assert_eq!(
                without(before, is_removed).as_deref(),
                Ok(after),
                "{}",
                before.escape_ascii()
            );
        };
        check(
            b"# gr\xf6\xdfer \r\n\r\nserver.1=a:\\\r\n  1:2\r\n a : \xe9\\\\\rserver.2=b\rb",
            b"# gr\xf6\xdfer \r\n\r\n a : \xe9\\\\\rb",
        );
        check(
            b"\xef\xbb\xbfa=\xc3\xa9\n# server.1=\nserver.1=a",
            b"\xef\xbb\xbfa=\xc3\xa9\n# server.1=\n",
        );
        check(b"a=\\\nserver.1=b\n\n", b"a=\\\nserver.1=b\n\n");
        check(b"server.1=a\\", b"");
        assert_eq!(without(b"a=1\nb=\\u", is_removed), Err(BadEscape { line: 2 }));
    }

    #[test]
    fn an_added_pair_is_readable_in_either_encoding() {
        for before in [
            "",
            "a=é",
            "a=é\n",
            "a=1\r",
            "a=1\\",
            "a=1\\\n",
            "a=1\\\\",
            "# \\\r\n",
            "a=1\\\r\n",
        ] {
            for is_latin_1 in [false, true] {
                let mut bytes = if is_latin_1 {
                    before.chars().map(|c| u8::try_from(c).expect("a short one")).collect()
                } else {
                    before.as_bytes().to_vec()
                };
                add(&mut bytes, "b", "/größe/中😀\\ =x");
                let (text, _) = decode(bytes);
                let pairs = parse(&text).expect("no bad escape");
                let last = pairs.last().expect("it was added");
                assert_eq!((&*last.key, &*last.value), ("b", "/größe/中😀\\ =x"), "{before:?}");
                assert_eq!(pairs.len(), 1 + usize::from(before.contains("a=")), "{before:?}");
            }
        }
    }

    mod property {
        use alloc::format;
        use alloc::string::String;
        use alloc::vec::Vec;

        use proptest::prelude::*;

        use super::super::{decode, parse, without};

        /// Formats a key-value pair with every special character escaped.
        fn store(key: &str, value: &str) -> String {
            let escape = |text: &str| {
                text.chars().fold(String::new(), |mut out, c| {
                    match c {
                        '\n' => out.push_str("\\n"),
                        '\r' => out.push_str("\\r"),
                        '\t' => out.push_str("\\t"),
                        '\x0c' => out.push_str("\\f"),
                        '=' | ':' | ' ' | '#' | '!' | '\\' => out.extend(['\\', c]),
                        other => out.push(other),
                    }
                    out
                })
            };
            format!("{}={}", escape(key), escape(value))
        }

        proptest! {
            #![proptest_config(zebu_seeds::cases(1000))]

            #[test]
            fn arbitrary_text_never_causes_a_panic(text in any::<String>()) {
                let _ = parse(&text);
            }

            #[test]
            fn arbitrary_syntax_never_causes_a_panic(text in "[ab=: \\t\\\\#!u0-9\\n\\r\\f]{0,60}") {
                let lines = u32::try_from(text.len()).expect("60 fit") + 1;
                if let Ok(pairs) = parse(&text) {
                    prop_assert!(pairs.iter().all(|pair| (1..=lines).contains(&pair.line)));
                    prop_assert!(pairs.is_sorted_by_key(|pair| pair.line));
                }
            }

            #[test]
            fn removing_no_pair_changes_nothing(bytes in any::<Vec<u8>>()) {
                if let Ok(kept) = without(&bytes, |_| false) {
                    prop_assert_eq!(kept, bytes);
                }
            }

            #[test]
            fn arbitrary_bytes_never_cause_a_panic(bytes in any::<Vec<u8>>()) {
                let (text, _) = decode(bytes);
                let _ = parse(&text);
            }

            #[test]
            fn written_pairs_are_read_back(
                entries in prop::collection::vec(("[^\u{0}-\u{20}]{1,8}", "[^\u{0}-\u{20}]([^\r]{0,8}[^\u{0}-\u{20}])?"), 0..6),
            ) {
                let text: Vec<_> = entries.iter().map(|(key, value)| store(key, value)).collect();
                let read = parse(&text.join("\n")).expect("every escape is whole");
                let read: Vec<_> = read.into_iter().map(|pair| (pair.key, pair.value)).collect();
                prop_assert_eq!(read, entries);
            }
        }
    }
}
