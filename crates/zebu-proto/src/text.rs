//! Decodes small text files in the encodings that editors and shells use.
//!
//! Every file that a person writes (settings, passwords, JAAS, `krb5.conf`, PEM) passes through this module, so all of
//! them may be UTF-8, UTF-16 or ISO 8859-1, with or without a byte-order mark, and with any kind of line terminator.

use alloc::borrow::ToOwned;
use alloc::string::String;
use alloc::vec::Vec;

/// Returns the text of a file, without a byte-order mark, and with LF in place of CR LF and CR.
///
/// ```
/// assert_eq!(zebu_proto::text::decode(b"\xff\xfea\0\r\0\n\0"), "a\n");
/// ```
pub fn decode(bytes: &[u8]) -> String {
    let text = Text::decode(bytes.to_vec()).whole();
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    // Concatenating files leaves byte-order marks at the start of later lines.
    text.replace("\n\u{feff}", "\n")
}

/// A file's text, and how it was encoded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Text {
    /// The file's lines, including their original line terminators.
    pub lines: Vec<String>,
    /// The encoding of all lines except those in `latin_1`.
    pub encoding: Encoding,
    /// Line numbers, starting from 1, of all lines that are not valid UTF-8. These lines were decoded as ISO 8859-1.
    pub latin_1: Vec<u32>,
}

/// The encoding that the first bytes of a file reveal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Encoding {
    /// UTF-8 without a byte-order mark.
    Utf8,
    /// UTF-8 with a byte-order mark.
    Utf8WithMark,
    /// UTF-16 in either byte order.
    Utf16,
}

impl Text {
    /// Decodes each line separately, because different lines may have been written by editors with different encodings.
    pub fn decode(bytes: Vec<u8>) -> Self {
        let mark = "\u{feff}".as_bytes();
        let (bytes, encoding) = match decode_utf16(&bytes) {
            Some(text) => (text.into_bytes(), Encoding::Utf16),
            None if bytes.starts_with(mark) => (bytes[mark.len()..].to_vec(), Encoding::Utf8WithMark),
            None => (bytes, Encoding::Utf8),
        };
        let mut rest = bytes.as_slice();
        let mut latin_1 = Vec::new();
        let mut lines = Vec::new();
        for number in 1.. {
            let (line, others) = rest.split_at(first_line_bytes(rest));
            lines.push(match core::str::from_utf8(line) {
                Ok(line) => line.to_owned(),
                Err(_) => {
                    latin_1.push(number);
                    line.iter().copied().map(char::from).collect()
                }
            });
            if others.is_empty() {
                break;
            }
            rest = others;
        }
        Self {
            lines,
            encoding,
            latin_1,
        }
    }

    /// Returns all lines, with their original line terminators.
    pub fn whole(&self) -> String {
        self.lines.concat()
    }
}

/// Returns the length of the first line in bytes, including its line terminator.
fn first_line_bytes(bytes: &[u8]) -> usize {
    match bytes.iter().position(|byte| matches!(byte, b'\n' | b'\r')) {
        Some(at) if bytes[at..].starts_with(b"\r\n") => at + 2,
        Some(at) => at + 1,
        None => bytes.len(),
    }
}

/// Decodes a UTF-16 file. UTF-16 is recognized by a byte-order mark, or by a first character of ISO 8859-1 that takes
/// two bytes. Returns `None` for other encodings.
fn decode_utf16(bytes: &[u8]) -> Option<String> {
    let (rest, unit): (_, fn([u8; 2]) -> u16) = match bytes {
        [0xff, 0xfe, rest @ ..] => (rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => (rest, u16::from_be_bytes),
        [1..=0xff, 0, ..] => (bytes, u16::from_le_bytes),
        [0, 1..=0xff, ..] => (bytes, u16::from_be_bytes),
        _ => return None,
    };
    let units: Vec<u16> = rest.as_chunks().0.iter().copied().map(unit).collect();
    Some(String::from_utf16_lossy(&units))
}

#[cfg(test)]
mod tests {
    use alloc::format;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn text_is_the_same_in_every_encoding() {
        let text = "dataDir=/srv/größe\n";
        let with_mark = format!("\u{feff}{text}");
        let utf16 = |unit: fn(u16) -> [u8; 2], text: &str| text.encode_utf16().flat_map(unit).collect::<Vec<_>>();
        for (bytes, encoding) in [
            (text.as_bytes().to_vec(), Encoding::Utf8),
            (with_mark.as_bytes().to_vec(), Encoding::Utf8WithMark),
            (utf16(u16::to_le_bytes, &with_mark), Encoding::Utf16),
            (utf16(u16::to_be_bytes, &with_mark), Encoding::Utf16),
            (utf16(u16::to_le_bytes, text), Encoding::Utf16),
            (utf16(u16::to_be_bytes, text), Encoding::Utf16),
            (b"dataDir=/srv/gr\xf6\xdfe\n".to_vec(), Encoding::Utf8),
        ] {
            let read = Text::decode(bytes);
            assert_eq!((read.whole().as_str(), read.encoding), (text, encoding));
        }
        assert_eq!(Text::decode(Vec::new()).whole(), "");
    }

    #[test]
    fn line_in_another_encoding_does_not_affect_the_others() {
        let read = Text::decode(b"# gr\xf6\xdfer\r\ndataDir=/gr\xc3\xb6\xc3\x9fe\rx=\xe9".to_vec());
        assert_eq!(read.lines, ["# größer\r\n", "dataDir=/größe\r", "x=é"]);
        assert_eq!(read.latin_1, [1, 3]);
    }

    #[test]
    fn line_terminators_and_marks_of_concatenated_files_are_normalized() {
        assert_eq!(decode("\u{feff}a\r\n\u{feff}b\rc\n".as_bytes()), "a\nb\nc\n");
    }

    proptest! {
        #![proptest_config(zebu_seeds::cases(1000))]

        #[test]
        fn arbitrary_bytes_never_cause_a_panic(bytes in any::<Vec<u8>>()) {
            let _ = Text::decode(bytes).whole();
        }

        #[test]
        fn utf8_text_is_unchanged(text in "[^\\x00\u{feff}][^\\x00\u{feff}]{0,40}") {
            prop_assert_eq!(Text::decode(text.clone().into_bytes()).whole(), text);
        }
    }
}
