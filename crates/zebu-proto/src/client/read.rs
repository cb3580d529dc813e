//! The reads that a multiRead can contain. Java ZooKeeper knows two of them there, and ClickHouse Keeper all.

use alloc::borrow::Cow;

use crate::OpCode;
use crate::jute::{DecodeError, DecodeErrorKind, Reader, Write};

/// An element of a multiRead, or one of Keeper's reads on its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadRequest<'a> {
    /// The node.
    pub path: Cow<'a, str>,
    /// Whether to set a watch. Always `false` for [`ReadKind::ListRecursive`].
    pub watch: bool,
    /// What to read.
    pub kind: ReadKind,
}

/// The operation of a [`ReadRequest`], and its other fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names are those of the opcodes")]
pub enum ReadKind {
    Exists,
    GetData,
    GetChildren,
    GetChildren2,
    FilteredList(ListFilter),
    ListWithStatAndData(ListDetail),
    ListRecursive { nodes_max: u32 },
}

/// Which children a list contains.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ListFilter {
    /// All.
    #[default]
    All = 0,
    /// Those that no session owns.
    Persistent = 1,
    /// Those that a session owns.
    Ephemeral = 2,
}

/// What a list contains. The default is the names of all children.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ListDetail {
    /// Which children.
    pub filter: ListFilter,
    /// Whether the Stat of each child is included.
    pub with_stat: bool,
    /// Whether the data of each child is included.
    pub with_data: bool,
}

impl ListDetail {
    /// Returns whether the list reveals nothing about the children but their names.
    #[must_use]
    pub fn is_plain(self) -> bool {
        self == Self::default()
    }
}

impl ReadKind {
    /// Returns the opcode.
    #[must_use]
    pub const fn op(self) -> OpCode {
        match self {
            Self::Exists => OpCode::Exists,
            Self::GetData => OpCode::GetData,
            Self::GetChildren => OpCode::GetChildren,
            Self::GetChildren2 => OpCode::GetChildren2,
            Self::FilteredList(_) => OpCode::FilteredList,
            Self::ListWithStatAndData(_) => OpCode::ListWithStatAndData,
            Self::ListRecursive { .. } => OpCode::ListRecursive,
        }
    }

    /// Returns what the list contains, if the operation lists the children of one node.
    #[must_use]
    pub fn list(self) -> Option<ListDetail> {
        match self {
            Self::Exists | Self::GetData | Self::ListRecursive { .. } => None,
            Self::GetChildren | Self::GetChildren2 => Some(ListDetail::default()),
            Self::FilteredList(filter) => Some(ListDetail {
                filter,
                ..ListDetail::default()
            }),
            Self::ListWithStatAndData(detail) => Some(detail),
        }
    }
}

impl<'a> ReadRequest<'a> {
    /// Reads the record of operation `op`.
    ///
    /// # Errors
    /// If the record ends early, the path is null, the filter is unknown, or `op` is another operation.
    pub fn decode(op: OpCode, reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let unknown = reader.error("type", DecodeErrorKind::Unknown(op.code()));
        let head = |reader: &mut Reader<'a>| {
            let path = reader.required_string("path")?;
            Ok((path, op != OpCode::ListRecursive && reader.bool("watch")?))
        };
        let ((path, watch), kind) = match op {
            OpCode::Exists => (head(reader)?, ReadKind::Exists),
            OpCode::GetData => (head(reader)?, ReadKind::GetData),
            OpCode::GetChildren => (head(reader)?, ReadKind::GetChildren),
            OpCode::GetChildren2 => (head(reader)?, ReadKind::GetChildren2),
            OpCode::FilteredList => (head(reader)?, ReadKind::FilteredList(filter(reader)?)),
            OpCode::ListWithStatAndData => (head(reader)?, ReadKind::ListWithStatAndData(detail(reader)?)),
            OpCode::ListRecursive => {
                let head = head(reader)?;
                let nodes_max = reader.int("limit")?.cast_unsigned();
                (head, ReadKind::ListRecursive { nodes_max })
            }
            _ => return Err(unknown),
        };
        Ok(Self { path, watch, kind })
    }

    /// Appends the record.
    pub fn encode(&self, out: &mut impl Write) {
        out.string(&self.path);
        match self.kind {
            ReadKind::ListRecursive { nodes_max } => out.int(nodes_max.cast_signed()),
            ReadKind::Exists | ReadKind::GetData | ReadKind::GetChildren | ReadKind::GetChildren2 => {
                out.bool(self.watch)
            }
            ReadKind::FilteredList(filter) => out.put(&[self.watch.into(), filter as u8]),
            ReadKind::ListWithStatAndData(ListDetail {
                filter,
                with_stat,
                with_data,
            }) => {
                out.put(&[self.watch.into(), filter as u8, with_stat.into(), with_data.into()]);
            }
        }
    }
}

fn filter(reader: &mut Reader<'_>) -> Result<ListFilter, DecodeError> {
    match reader.byte("filter")? {
        0 => Ok(ListFilter::All),
        1 => Ok(ListFilter::Persistent),
        2 => Ok(ListFilter::Ephemeral),
        other => Err(reader.error("filter", DecodeErrorKind::Unknown(other.into()))),
    }
}

fn detail(reader: &mut Reader<'_>) -> Result<ListDetail, DecodeError> {
    Ok(ListDetail {
        filter: filter(reader)?,
        with_stat: reader.bool("with_stat")?,
        with_data: reader.bool("with_data")?,
    })
}
