//! The limits that an operator can put on a multiRead.
//!
//! Source: `FinalRequestProcessor.processRequest` of 3.9.7.

use zebu_proto::client::{ReadKind, ReadRequest, ReplyHeader, Request};
use zebu_proto::{ErrorCode, OpCode, Xid};

use super::many::reads_in;
use super::{Reader, Replica};
use crate::output::Rope;

/// Limits on one multiRead. `None` stands for no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MultiReadLimits {
    /// Maximum number of reads (`multiRead.maxOps`).
    pub reads_max: Option<usize>,
    /// Maximum size of the values and child names in the reply (`multiRead.maxResponseBytes`).
    pub bytes_max: Option<usize>,
}

/// The limit that a multiRead has exceeded, with its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exceeded {
    /// [`MultiReadLimits::reads_max`]
    Reads(usize),
    /// [`MultiReadLimits::bytes_max`]
    Bytes(usize),
}

impl Replica {
    /// Sets the limits for [`Replica::refuse_multi_read`]. A limit on bytes also lets a reply copy that much more.
    pub const fn limit_multi_reads(&mut self, limits: MultiReadLimits) {
        self.multi_read_limits = limits;
    }

    /// Appends a refusal to `out` if a multiRead exceeds a limit. Otherwise the caller must answer the request.
    pub fn refuse_multi_read<C>(
        &self,
        reader: &Reader<'_, C>,
        xid: Xid,
        body: &[u8],
        out: &mut Rope,
    ) -> Option<Exceeded> {
        if self.multi_read_limits == MultiReadLimits::default() {
            return None;
        }
        let exceeded = self.exceeded_limit(reader, &Request::decode(OpCode::MultiRead, body).ok()?)?;
        out.reply(
            ReplyHeader::error(xid, self.tree.last_zxid(), ErrorCode::BadArguments),
            |_| {},
        );
        Some(exceeded)
    }

    fn exceeded_limit<C>(&self, reader: &Reader<'_, C>, request: &Request<'_>) -> Option<Exceeded> {
        let MultiReadLimits { reads_max, bytes_max } = self.multi_read_limits;
        if let Some(limit) = reads_max.filter(|limit| reads_in(request).count() > *limit) {
            return Some(Exceeded::Reads(limit));
        }
        let limit = bytes_max?;
        let left = reads_in(request).try_fold(limit, |left, read| self.take_result(reader, read, left));
        left.is_none().then_some(Exceeded::Bytes(limit))
    }

    /// Returns how many of `left` bytes remain after the result of `read`, or `None` if the result does not fit. Counts as
    /// Java does: each name with its length field and in UTF-16 units, and nothing for a read that fails.
    fn take_result<C>(&self, reader: &Reader<'_, C>, read: &ReadRequest<'_>, left: usize) -> Option<usize> {
        let Ok(node) = self.readable(reader, &read.path) else {
            return Some(left);
        };
        let take_name = |left: usize, name: &str| left.checked_sub(size_of::<i32>() + name.encode_utf16().count());
        match (read.kind, read.kind.list()) {
            (ReadKind::GetData, _) => left.checked_sub(node.data().len()),
            (_, Some(_)) => node.children().try_fold(left, take_name),
            (_, None) => Some(left),
        }
    }
}
