//! Reads configuration files in UTF-8, UTF-16 and ISO 8859-1.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::Path;

use zebu_proto::properties::{self, Pair};
pub(crate) use zebu_proto::text::Text;
use zebu_proto::text::{self, Encoding};

use crate::model::error::ConfigError;
use crate::model::notice::{Notice, NoticeKind, Place};

/// Maximum configuration file size. Typical files are a few KiB.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// A Java properties file.
pub(crate) struct TextFile {
    pub(crate) pairs: Vec<Pair>,
    text: Text,
}

impl TextFile {
    /// Reads the file at `path`. Adds a notice if Java ZooKeeper would decode the file differently.
    pub(crate) fn read(path: &Path, notices: &mut Vec<Notice>) -> Result<Self, ConfigError> {
        let text = Text::decode(read_bytes(path)?);
        refuse_zeros(path, &text.whole())?;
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
    pub(crate) fn last_pairs(self, path: &Path, notices: &mut Vec<Notice>) -> Vec<Pair> {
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
    pub(crate) fn written(&self, line: u32) -> Option<String> {
        let pair = self.pairs.iter().find(|pair| pair.line == line)?;
        let [first, last] = [pair.line, pair.last_line].map(|line| usize::try_from(line).unwrap_or(usize::MAX));
        Some(self.text.lines.get(first.checked_sub(1)?..last)?.concat())
    }

    /// Returns the value Java would read for the key-value pair that starts on `line`, decoding each byte as ISO
    /// 8859-1. Returns `None` if zebu reads the same value.
    pub(crate) fn value_on_java(&self, line: u32) -> Option<String> {
        let written = self.written(line)?;
        if written.is_ascii() || self.text.latin_1.contains(&line) || self.text.encoding == Encoding::Utf16 {
            return None;
        }
        let text: String = written.bytes().map(char::from).collect();
        properties::parse(&text).ok()?.pop().map(|pair| pair.value)
    }
}

/// Reads a script, or a file of options. See [`text::decode`].
pub(crate) fn read_lines(path: &Path) -> Result<String, ConfigError> {
    let text = text::decode(&read_bytes(path)?);
    refuse_zeros(path, &text).map(|()| text)
}

/// In UTF-16 without a byte-order mark, no line would be recognized, and so none would be checked.
fn refuse_zeros(path: &Path, text: &str) -> Result<(), ConfigError> {
    let (path, source) = (path.to_owned(), std::io::Error::other(text::NotText));
    match text.contains('\0') {
        true => Err(ConfigError::Read { path, source }),
        false => Ok(()),
    }
}

/// Reads a file of at most `FILE_BYTES_MAX` bytes.
pub(crate) fn read_bytes(path: &Path) -> Result<Vec<u8>, ConfigError> {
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
pub(crate) fn editable(bytes: Vec<u8>) -> Vec<u8> {
    let text = Text::decode(bytes.clone());
    match text.encoding {
        Encoding::Utf16 => text.whole().into_bytes(),
        Encoding::Utf8 | Encoding::Utf8WithMark => bytes,
    }
}
