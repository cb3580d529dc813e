//! Turns the small files that people write into text.
//!
//! A file is UTF-8, unless a byte-order mark says that it is UTF-16. Invalid bytes do no harm in a comment, so [`decode`]
//! only marks them, and whoever takes a value from the text must [`check`] it. Only Java's properties files, which
//! [`Text`] reads, may be ISO 8859-1.

use alloc::borrow::ToOwned;
use alloc::string::String;
use alloc::vec::Vec;

use encoding_rs::UTF_8;

/// A value has bytes that are not text. UTF-16 without a byte-order mark is such a case.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the text is not UTF-8; save it as UTF-8")]
pub struct NotText;

/// Returns the text of a file, without a byte-order mark, and with LF in place of CR LF and CR.
///
/// ```
/// assert_eq!(zebu_proto::text::decode(b"\xff\xfea\0\r\0\n\0"), "a\n");
/// ```
pub fn decode(bytes: &[u8]) -> String {
    let text = UTF_8.decode(bytes).0.replace("\r\n", "\n").replace('\r', "\n");
    // Concatenating files leaves byte-order marks at the start of later lines.
    text.replace("\n\u{feff}", "\n")
}

/// Passes on a value that [`decode`] or a lossy conversion has yielded.
///
/// # Errors
/// If its bytes were not text.
pub fn check<T: AsRef<str>>(value: T) -> Result<T, NotText> {
    match value.as_ref().contains([char::REPLACEMENT_CHARACTER, '\0']) {
        true => Err(NotText),
        false => Ok(value),
    }
}

/// Returns the content of a file that is a single value, such as a password, without the line breaks at its end.
///
/// # Errors
/// If its bytes are not text.
pub fn value(bytes: &[u8]) -> Result<String, NotText> {
    check(decode(bytes).trim_end_matches('\n').to_owned())
}

/// The text of a properties file, and how it was encoded.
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
    /// Decodes each line separately. A comment in another encoding must not change the name of a data directory.
    pub fn decode(bytes: Vec<u8>) -> Self {
        let (bytes, encoding) = match encoding_rs::Encoding::for_bom(&bytes) {
            None => (bytes, Encoding::Utf8),
            Some((encoding, mark)) if encoding == UTF_8 => (bytes[mark..].to_vec(), Encoding::Utf8WithMark),
            Some(_) => (UTF_8.decode(&bytes).0.into_owned().into_bytes(), Encoding::Utf16),
        };
        let mut rest = bytes.as_slice();
        let mut latin_1 = Vec::new();
        let mut lines = Vec::new();
        for number in 1.. {
            let (line, others) = rest.split_at(first_line_bytes(rest));
            lines.push(match core::str::from_utf8(line) {
                // Concatenating files leaves byte-order marks at the start of later lines.
                Ok(line) => line.trim_start_matches('\u{feff}').to_owned(),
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
        assert_eq!(Text::decode("a\r\n\u{feff}b".into()).whole(), "a\r\nb");
    }

    #[test]
    fn value_is_never_read_as_other_characters() {
        assert_eq!(value("\u{feff}größe\r\n".as_bytes()).unwrap(), "größe");
        for bytes in [&b"gr\xf6\xdfe"[..], b"a\0b\0"] {
            assert_eq!(value(bytes), Err(NotText));
        }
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
