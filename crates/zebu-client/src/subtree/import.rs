//! Reads an [`export`] piece by piece, so that a wrong or huge file is refused before it fills the memory.

use std::io::{self, BufRead, BufReader, Cursor, Read};

use encoding_rs_io::{DecodeReaderBytes, DecodeReaderBytesBuilder};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Deserializer, Value};
use zebu_proto::text;

use super::export::{self, END, HEAD};
use super::{Node, relative};
use crate::size::size;

/// The first document must end within this many bytes.
const HEAD_BYTES_MAX: u64 = 4096;
/// How much text is parsed at a time, at least.
const PIECE_BYTES: usize = 64 << 10;
/// The memory that a node takes until it is written, besides its path, data and ACL.
const NODE_BYTES: u64 = 800;
/// Length of a reason, which may quote the file.
const REASON_CHARS_MAX: usize = 300;
/// What is wrong with a node for which `zebu_tree::is_too_deep` holds.
pub const TOO_DEEP: &str = "is more than 1000 levels deep, which servers do not allow";

/// Passes each node to `take`, which also learns whether the record says what the data is. All nodes are in the subtree of
/// the first one, and take at most `room` bytes until they are written.
///
/// # Errors
/// Says what is wrong, and where.
pub fn parse(
    mut lines: Lines<impl Read>,
    room: u64,
    is_too_deep: fn(&str) -> bool,
    take: &mut dyn FnMut(Node, bool),
) -> Result<(), String> {
    #[derive(Deserialize)]
    struct End {
        end: bool,
    }
    let (mut root, mut needed) = (None::<String>, 0);
    lines.next_document()?;
    while let Some((line, text)) = lines.next_document()? {
        let here = |why| reason(format_args!("line {line}: {why}"));
        let (node, states_data) = match export::node(text) {
            Ok(node) => node,
            Err(_) if serde_json::from_str(text).is_ok_and(|End { end }| end) => {
                let is_last = matches!(lines.next_document(), Ok(None)) && lines.is_exhausted();
                return is_last
                    .then_some(())
                    .ok_or_else(|| here("more text follows the end".to_owned()));
            }
            Err(why) => return Err(here(why)),
        };
        let root = root.get_or_insert_with(|| node.path.clone());
        if relative(&node.path, root).is_none() {
            return Err(here(format!("{} is not below {root}", node.path)));
        }
        // The plan checks the depth at the target. A node that is this far below the root fits nowhere.
        if is_too_deep(&node.path[root.len()..]) {
            return Err(here(format!("the znode {TOO_DEEP}")));
        }
        let acl: usize = node.acl.iter().map(|entry| 96 + entry.id.id.len()).sum();
        needed += NODE_BYTES + (2 * node.path.len() + node.data.as_ref().map_or(0, Vec::len) * 5 / 4 + acl) as u64;
        if needed > room {
            return Err(too_large(room));
        }
        take(node, states_data);
    }
    Err(format!("it is incomplete: the last line, {END}, is missing"))
}

/// Says that an export does not fit into `room` bytes.
pub fn too_large(room: u64) -> String {
    format!(
        "it is too large for the {} that are free here; export and import its subtrees one by one",
        size(room)
    )
}

fn reason(why: impl std::fmt::Display) -> String {
    why.to_string().chars().take(REASON_CHARS_MAX).collect()
}

type Utf8<R> = DecodeReaderBytes<R, Vec<u8>>;

/// Cuts a stream into JSON documents. It may have a byte-order mark, and any line breaks.
pub struct Lines<R> {
    input: BufReader<io::Chain<Cursor<Vec<u8>>, Utf8<R>>>,
    /// Whole lines. Those before `start` are used up.
    text: String,
    start: usize,
    /// The number of the line at `start`.
    line: usize,
    document_bytes_max: u64,
}

impl<R: Read> Lines<R> {
    /// Checks the first document, from the first bytes alone.
    ///
    /// # Errors
    /// If the input is not an export in a known format.
    pub fn open(input: R, room: u64) -> Result<Self, String> {
        let mut input = DecodeReaderBytesBuilder::new()
            .utf8_passthru(true)
            .strip_bom(true)
            .build(input);
        let mut head = Vec::new();
        input
            .by_ref()
            .take(HEAD_BYTES_MAX)
            .read_to_end(&mut head)
            .map_err(reason)?;
        let first = Deserializer::from_slice(&head).into_iter::<Value>().next();
        match &first.ok_or("it is empty")?.unwrap_or_default()["zebuExport"] {
            Value::Null
                if head
                    .get(..2)
                    .is_some_and(|start| start.contains(&0) && start.contains(&b'{')) =>
            {
                return Err(text::NotText.to_string());
            }
            Value::Null => return Err(format!("it is not an export, which starts with {HEAD}")),
            version if !matches!(version.as_u64(), Some(1..=3)) => {
                return Err(reason(format_args!(
                    "it has format {version}, which needs a newer zebu"
                )));
            }
            _ => {}
        }
        Ok(Self {
            input: BufReader::new(Cursor::new(head).chain(input)),
            text: String::new(),
            start: 0,
            line: 1,
            // Decoding and parsing make several copies.
            document_bytes_max: room / 8,
        })
    }

    /// Returns the next complete document, and the number of its last line.
    fn next_document(&mut self) -> Result<Option<(usize, &str)>, String> {
        loop {
            let mut documents = Deserializer::from_str(&self.text[self.start..]).into_iter::<IgnoredAny>();
            match documents.next() {
                Some(Ok(_)) => {
                    let document = &self.text[self.start..][..documents.byte_offset()];
                    let range = self.start..self.start + document.len();
                    self.line += document.matches('\n').count();
                    self.start = range.end;
                    return Ok(Some((self.line, &self.text[range])));
                }
                Some(Err(error)) if !error.is_eof() => {
                    return Err(format!(
                        "line {}: {}",
                        self.line + error.line() - 1,
                        export::without_place(&error)
                    ));
                }
                _ if !self.read_more()? => return Ok(None),
                _ => {}
            }
        }
    }

    fn is_exhausted(&self) -> bool {
        self.text[self.start..].trim().is_empty()
    }

    /// Doubles the unused text, so that a long document is not parsed again and again. Returns `false` at the end.
    fn read_more(&mut self) -> Result<bool, String> {
        self.text.drain(..std::mem::take(&mut self.start));
        let before = self.text.len();
        while self.text.len() < PIECE_BYTES.max(2 * before) {
            let (mut input, mut line) = (self.input.by_ref().take(self.document_bytes_max + 1), Vec::new());
            input.read_until(b'\n', &mut line).map_err(reason)?;
            if (before + line.len()) as u64 > self.document_bytes_max {
                let limit = size(self.document_bytes_max);
                return Err(format!(
                    "a znode after line {} is too large: it has more than {limit}",
                    self.line
                ));
            }
            match str::from_utf8(&line) {
                Ok("") => break,
                Ok(line) => self.text.push_str(line),
                Err(_) => {
                    return Err(format!(
                        "line {}: {}",
                        self.line + self.text.matches('\n').count(),
                        text::NotText
                    ));
                }
            }
        }
        Ok(self.text.len() > before)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROOM: u64 = 4 << 20;

    /// Repeats a text for ever.
    struct Endless(&'static str, usize);

    impl Read for Endless {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            assert!((self.1 as u64) < 2 * ROOM, "too much was read");
            let count = (&self.0.as_bytes()[self.1 % self.0.len()..]).read(buffer)?;
            self.1 += count;
            Ok(count)
        }
    }

    #[test]
    fn endless_input_is_refused_early() {
        let node = "{\"path\":\"/a\",\"acl\":[{\"scheme\":\"world\",\"id\":\"anyone\",\"perms\":\"r\"}]}\n";
        for (start, repeated, expected) in [
            ("[", "{\"key\":1},", "it is not an export"),
            ("", "\0", "it is not an export"),
            ("{\"zebuExport\":2}\n[", "1,", "a znode after line 1 is too large"),
            ("{\"zebuExport\":2}\n[", "1,\n", "a znode after line 1 is too large"),
            ("{\"zebuExport\":2}\n", node, "it is too large for the 4 MiB"),
        ] {
            let lines = Lines::open(start.as_bytes().chain(Endless(repeated, 0)), ROOM);
            let error = lines
                .and_then(|lines| parse(lines, ROOM, |_| false, &mut |_, _| {}))
                .unwrap_err();
            assert!(error.starts_with(expected), "{start}{repeated}: {error}");
        }
    }
}
