//! Reads configuration files in UTF-8, UTF-16 and ISO 8859-1.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::Path;

use zebu_proto::properties::{self, Pair};

use super::error::ConfigError;
use super::notice::{Notice, NoticeKind, Place};

/// Maximum configuration file size. Typical files are a few KiB.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// A Java properties file.
pub(super) struct TextFile {
    pub(super) pairs: Vec<Pair>,
    text: Text,
}

/// A file's text.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Text {
    /// The file's lines, including their line terminators.
    lines: Vec<String>,
    encoding: Encoding,
    /// Line numbers, starting from 1, of all lines that are not valid UTF-8. These lines were decoded as ISO 8859-1,
    /// which Java uses for all lines.
    latin_1: Vec<u32>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Encoding {
    Utf8,
    /// UTF-8 with a byte-order mark.
    Utf8WithMark,
    Utf16,
}

impl TextFile {
    /// Reads the file at `path`. Adds a notice if Java ZooKeeper would decode the file differently.
    pub(super) fn read(path: &Path, notices: &mut Vec<Notice>) -> Result<Self, ConfigError> {
        let text = Text::decode(read_bytes(path)?);
        let at = |line| Place::File {
            path: path.to_owned(),
            line,
        };
        match text.encoding {
            Encoding::Utf8 => {}
            Encoding::Utf8WithMark => notices.push(Notice::new(&at(1), NoticeKind::ByteOrderMark)),
            Encoding::Utf16 => notices.push(Notice::new(&at(1), NoticeKind::Utf16)),
        }
        if let Some(line) = text.latin_1.first() {
            notices.push(Notice::new(&at(*line), NoticeKind::Latin1));
        }
        let pairs = properties::parse(&text.whole()).map_err(|bad| ConfigError::Escape { place: at(bad.line) })?;
        Ok(Self { pairs, text })
    }

    /// Returns all key-value pairs that take effect. If a key is repeated, only its last value takes effect.
    pub(super) fn last_pairs(self, path: &Path, notices: &mut Vec<Notice>) -> Vec<Pair> {
        let mut pairs = BTreeMap::new();
        for pair in self.pairs {
            let winner = pair.line;
            let Some(Pair { key, line, .. }) = pairs.insert(pair.key.clone(), pair) else {
                continue;
            };
            let path = path.to_owned();
            notices.push(Notice::new(
                &Place::File { path, line },
                NoticeKind::Repeated { key, winner },
            ));
        }
        let mut pairs: Vec<_> = pairs.into_values().collect();
        pairs.sort_by_key(|pair| pair.line);
        pairs
    }

    /// Returns the original text of the key-value pair that starts on `line`.
    pub(super) fn written(&self, line: u32) -> Option<String> {
        let pair = self.pairs.iter().find(|pair| pair.line == line)?;
        let [first, last] = [pair.line, pair.last_line].map(|line| usize::try_from(line).unwrap_or(usize::MAX));
        Some(self.text.lines.get(first.checked_sub(1)?..last)?.concat())
    }

    /// Returns the value Java would read for the key-value pair that starts on `line`, decoding each byte as ISO
    /// 8859-1. Returns `None` if zebu reads the same value.
    pub(super) fn value_on_java(&self, line: u32) -> Option<String> {
        let written = self.written(line)?;
        if written.is_ascii() || self.text.latin_1.contains(&line) || self.text.encoding == Encoding::Utf16 {
            return None;
        }
        let text: String = written.bytes().map(char::from).collect();
        properties::parse(&text).ok()?.pop().map(|pair| pair.value)
    }
}

impl Text {
    /// Decodes each line separately, because different lines may have been written by editors with different encodings.
    pub(super) fn decode(bytes: Vec<u8>) -> Self {
        let mark = "\u{feff}".as_bytes();
        let (bytes, encoding) = match decode_utf16(&bytes) {
            Some(text) => (text.into_bytes(), Encoding::Utf16),
            None if bytes.starts_with(mark) => (bytes[mark.len()..].to_vec(), Encoding::Utf8WithMark),
            None => (bytes, Encoding::Utf8),
        };
        let mut latin_1 = Vec::new();
        let mut rest = bytes.as_slice();
        let mut lines = Vec::new();
        for number in 1.. {
            let (line, others) = rest.split_at(first_line_bytes(rest));
            lines.push(match std::str::from_utf8(line) {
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

    pub(super) fn whole(&self) -> String {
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

/// Reads a file of at most `FILE_BYTES_MAX` bytes.
pub(super) fn read_bytes(path: &Path) -> Result<Vec<u8>, ConfigError> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
        .map_err(|source| ConfigError::Read {
            path: path.to_owned(),
            source,
        })?;
    if u64::try_from(bytes.len()).is_ok_and(|length| length > FILE_BYTES_MAX) {
        return Err(ConfigError::TooLong {
            path: path.to_owned(),
            max_bytes: FILE_BYTES_MAX,
        });
    }
    Ok(bytes)
}

/// Prepares a file's contents for editing by converting UTF-16 to UTF-8. Contents in other encodings are returned
/// unchanged.
pub(super) fn editable(bytes: Vec<u8>) -> Vec<u8> {
    decode_utf16(&bytes).map_or(bytes, String::into_bytes)
}

/// Decodes a UTF-16 file. UTF-16 is recognized by a byte-order mark, or by a first character that is ASCII but takes
/// two bytes. Returns `None` for other encodings.
fn decode_utf16(bytes: &[u8]) -> Option<String> {
    let (rest, unit): (_, fn([u8; 2]) -> u16) = match bytes {
        [0xff, 0xfe, rest @ ..] => (rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => (rest, u16::from_be_bytes),
        [1..=0x7f, 0, ..] => (bytes, u16::from_le_bytes),
        [0, 1..=0x7f, ..] => (bytes, u16::from_be_bytes),
        _ => return None,
    };
    let units: Vec<u16> = rest.chunks_exact(2).map(|pair| unit([pair[0], pair[1]])).collect();
    Some(String::from_utf16_lossy(&units))
}

#[cfg(test)]
mod tests {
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

    proptest! {
        #[test]
        fn arbitrary_bytes_never_cause_a_panic(bytes in any::<Vec<u8>>()) {
            let _ = Text::decode(bytes).whole();
        }

        #[test]
        fn utf8_text_is_unchanged(text in "[^\\x00\u{feff}][^\\x00]{0,40}") {
            prop_assert_eq!(Text::decode(text.clone().into_bytes()).whole(), text);
        }
    }
}
