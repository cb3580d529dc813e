//! Iterates over the paths in a `SetWatches` or `SetWatches2` request. A client sends this request after reconnecting,
//! to re-register its watches.
//!
//! Such a request may contain hundreds of thousands of paths. The server handles them in batches, and must avoid
//! decoding the whole request again for each batch.

use alloc::borrow::Cow;

use crate::jute::{DecodeError, DecodeErrorKind, Reader};
use crate::{OpCode, Zxid};

/// The kind of watch that a client had before losing its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LostWatch {
    /// A data watch, set by calling `getData` or `exists` on an existing node.
    Data,
    /// A watch set by exists on a missing node.
    Exist,
    /// A child watch, set by getChildren.
    Child,
    /// A persistent watch.
    Persistent,
    /// A persistent recursive watch.
    PersistentRecursive,
}

/// The lists in a `SetWatches2` record, in wire order. A `SetWatches` record has only the first three.
const LISTS: [(LostWatch, &str); 5] = [
    (LostWatch::Data, "dataWatches"),
    (LostWatch::Exist, "existWatches"),
    (LostWatch::Child, "childWatches"),
    (LostWatch::Persistent, "persistentWatches"),
    (LostWatch::PersistentRecursive, "persistentRecursiveWatches"),
];

/// A cursor into the paths of a `SetWatches` or `SetWatches2` request, so that the paths can be read in batches. The
/// default value points to the first path.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LostWatchesPosition {
    /// Number of record bytes read so far.
    offset: usize,
    /// Number of lists whose length has been read.
    lists: usize,
    /// Number of paths left in the current list.
    left: usize,
    /// Whether [`LostWatches::check_portion`] has reached the end of the request.
    is_checked: bool,
}

impl LostWatchesPosition {
    /// Returns whether the whole request is known to be valid.
    #[must_use]
    pub const fn is_checked(&self) -> bool {
        self.is_checked
    }
}

/// Reads the paths in a `SetWatches` or `SetWatches2` request, starting at a given position.
#[derive(Clone, Debug)]
pub struct LostWatches<'a> {
    /// Last zxid that the client saw before it lost its connection.
    pub relative_zxid: Zxid,
    lists: &'static [(LostWatch, &'static str)],
    reader: Reader<'a>,
    position: LostWatchesPosition,
}

impl<'a> LostWatches<'a> {
    /// Creates a reader for the paths in the request `body`, starting at `position`. Pass the default position, or one
    /// from an earlier reader of the same request.
    ///
    /// # Errors
    /// If `body` is too short to contain the zxid that precedes the paths.
    pub fn from(op: OpCode, body: &'a [u8], position: LostWatchesPosition) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(body);
        Ok(Self {
            relative_zxid: Zxid(reader.long("relativeZxid")?),
            lists: if op == OpCode::SetWatches { &LISTS[..3] } else { &LISTS },
            reader: Reader::at(body, position.offset.max(reader.offset())),
            position,
        })
    }

    /// Returns the position of the next path.
    #[must_use]
    pub const fn position(&self) -> LostWatchesPosition {
        self.position
    }

    /// Returns the next path and its watch kind, or `None` after the last one.
    ///
    /// # Errors
    /// If the record ends early, a length is out of range, or a list or path is null.
    pub fn next_path(&mut self) -> Result<Option<(LostWatch, Cow<'a, str>)>, DecodeError> {
        let reader = &mut self.reader;
        let LostWatchesPosition {
            offset, lists, left, ..
        } = &mut self.position;
        while *left == 0 {
            let Some((_, field)) = self.lists.get(*lists) else {
                return Ok(None);
            };
            let null = reader.error(field, DecodeErrorKind::Null);
            *left = reader.count(field)?.ok_or(null)?;
            *lists += 1;
        }
        let (kind, field) = self.lists[*lists - 1];
        let path = reader.required_string(field)?;
        *left -= 1;
        *offset = reader.offset();
        Ok(Some((kind, path)))
    }

    /// Validates all remaining paths by reading them.
    ///
    /// # Errors
    /// Same as [`LostWatches::next_path`].
    pub fn check(mut self) -> Result<(), DecodeError> {
        while self.next_path()?.is_some() {}
        Ok(())
    }

    /// Validates up to `count` paths, and returns where to continue. After the last path, that is the first one again,
    /// marked as [checked](LostWatchesPosition::is_checked).
    ///
    /// # Errors
    /// Same as [`LostWatches::next_path`].
    pub fn check_portion(mut self, count: usize) -> Result<LostWatchesPosition, DecodeError> {
        for _ in 0..count {
            if self.next_path()?.is_none() {
                return Ok(LostWatchesPosition {
                    is_checked: true,
                    ..LostWatchesPosition::default()
                });
            }
        }
        Ok(self.position)
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::jute::Write;

    fn record(lists: &[&[&str]]) -> Vec<u8> {
        let mut body = Vec::new();
        body.long(7);
        for list in lists {
            body.length(list.len());
            list.iter().for_each(|path| body.string(path));
        }
        body
    }

    #[test]
    fn every_path_is_read_once_although_each_call_continues_from_a_position() {
        let lists: [&[&str]; 5] = [&[], &["/a", "/b"], &[], &[], &["/c"]];
        for (op, lists, wanted) in [
            (OpCode::SetWatches, &lists[..3], 2),
            (OpCode::SetWatches2, &lists[..], 3),
        ] {
            let body = record(lists);
            let (mut position, mut found) = (LostWatchesPosition::default(), Vec::new());
            loop {
                let mut watches = LostWatches::from(op, &body, position).unwrap();
                assert_eq!(watches.relative_zxid, Zxid(7));
                let Some(next) = watches.next_path().unwrap() else {
                    break;
                };
                position = watches.position();
                found.push(next);
            }
            let all = [
                (LostWatch::Exist, "/a".into()),
                (LostWatch::Exist, "/b".into()),
                (LostWatch::PersistentRecursive, "/c".into()),
            ];
            assert_eq!(found, all[..wanted]);
        }
    }

    #[test]
    fn truncated_records_are_errors() {
        let body = record(&[&["/a"], &[], &["/b"]]);
        for len in 0..body.len() {
            let all = || -> Result<usize, DecodeError> {
                let mut watches = LostWatches::from(OpCode::SetWatches, &body[..len], LostWatchesPosition::default())?;
                let mut count = 0;
                while watches.next_path()?.is_some() {
                    count += 1;
                }
                Ok(count)
            };
            assert!(all().is_err(), "{len}");
        }
    }
}
