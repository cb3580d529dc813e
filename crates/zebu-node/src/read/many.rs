//! Answers the reads that look at many nodes: multiRead, and ClickHouse Keeper's lists.
//!
//! A reply shows the tree at one moment, so it is made under one lock. Its work has a bound, except for long child lists,
//! which are read in portions beforehand.

use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::vec::Vec;

use zebu_proto::client::{MultiHeader, MultiOp, ReadKind, ReadRequest, ReplyHeader, Request, WatcherType};
use zebu_proto::jute::Write;
use zebu_proto::{ErrorCode, OpCode, Perms, Xid};
use zebu_tree::{Listing, NodeView};

use super::{Reader, Refusal, Replica, WatchAccess, encode_multi_error};
use crate::connection::{Connection, KeeperOffer};
use crate::output::{Rope, SHARED_BYTES_MIN};
use crate::room::Buffer;
use crate::watch::WatchMode;

/// Limit on the bytes copied into a multiRead reply, as a multiple of the maximum frame length.
///
/// Without a limit, a small request could exhaust the server's memory by reading the same znode many times. The largest
/// result in the reply is exempt, because the client could fetch it with a plain getChildren anyway.
const MULTI_READ_FACTOR: usize = 4;
/// A multiRead may copy this much in any case, if the memory for replies allows it. Pulsar reads up to 1,000 znodes at once,
/// and cannot split a batch that is refused. To copy so much holds up the writes for about 15 ms.
const MULTI_READ_BYTES: usize = 16 << 20;
/// Limit on the data of children that is copied into one reply, as a multiple of the maximum frame length.
const LIST_DATA_FACTOR: usize = 64;
/// A list that copies more data than this waits for a turn like a long list, so that few are built at a time.
const LIGHT_DATA_BYTES_MAX: usize = 1 << 20;
/// Maximum length of a reply, well below that of the longest possible frame (`i32::MAX` bytes).
const REPLY_BYTES_MAX: usize = 1 << 30;
/// A node that is examined counts as this many copied bytes, even if it is left out of the reply.
const VISIT_BYTES: usize = 16;

/// Reads the long child lists of one request in portions. It must always be used with the same tree.
pub struct LongRead {
    portion: usize,
    /// The lists, each with its position in the request, in that order.
    lists: Vec<(usize, Listing)>,
}

impl LongRead {
    /// Begins a request. See [`Listing::new`] for `portion`.
    #[must_use]
    pub const fn new(portion: usize) -> Self {
        Self {
            portion,
            lists: Vec::new(),
        }
    }
}

/// Returns the reads in a request.
pub(super) fn reads_in<'r, 'a>(request: &'r Request<'a>) -> impl Iterator<Item = &'r ReadRequest<'a>> {
    let (single, elements) = match request {
        Request::KeeperRead(read) => (Some(read), &[][..]),
        Request::MultiRead(multi) => (None, &multi.ops[..]),
        _ => (None, &[][..]),
    };
    single
        .into_iter()
        .chain(elements.iter().filter_map(|element| match element {
            MultiOp::Read(read) => Some(read),
            _ => None,
        }))
}

/// Adds up the costs of the results in one reply, except for the largest.
struct Budget {
    bytes_max: usize,
    total: usize,
    largest: usize,
}

impl Budget {
    fn spend(&mut self, bytes: usize) -> Result<(), Refusal> {
        self.total += bytes;
        self.largest = self.largest.max(bytes);
        fits(self.total - self.largest, self.bytes_max)
    }
}

pub(super) const fn fits(bytes: usize, bytes_max: usize) -> Result<(), Refusal> {
    if bytes > bytes_max {
        Err(ErrorCode::BadArguments)
    } else {
        Ok(())
    }
}

/// Returns whether a request can copy more than a quarter of `MULTI_READ_BYTES`, beside its largest result.
#[must_use]
pub fn may_copy_much(op: i32, body: &[u8]) -> bool {
    let can_copy_much = |request: Request<'_>| {
        let lists = reads_in(&request).filter(|read| !matches!(read.kind, ReadKind::GetData | ReadKind::Exists));
        lists.count() > 1 || reads_in(&request).count() * SHARED_BYTES_MIN > MULTI_READ_BYTES / 4
    };
    op == OpCode::ListRecursive.code()
        || op == OpCode::MultiRead.code() && Request::decode(OpCode::MultiRead, body).is_ok_and(can_copy_much)
}

impl Replica {
    /// Returns whether a request should be passed to [`Replica::read_in_portions`].
    #[inline]
    #[must_use]
    pub fn needs_portions(&self, op: i32, body: &[u8]) -> bool {
        let may_be_long = |op: &OpCode| {
            matches!(
                op,
                OpCode::MultiRead | OpCode::FilteredList | OpCode::ListWithStatAndData
            )
        };
        self.has_keeper()
            && OpCode::from_i32(op)
                .filter(may_be_long)
                .and_then(|op| Request::decode(op, body).ok())
                .is_some_and(|request| self.long_lists(&request).is_ok_and(|long| !long.is_empty()))
    }

    /// Returns how many bytes the values in the reply to a multiRead would copy, or 0 if they could never fit. This costs
    /// much less than building the reply.
    #[must_use]
    pub fn batched_value_bytes<C>(&self, reader: &Reader<'_, C>, body: &[u8]) -> usize {
        /// The header of a result, the length of its value, and its stat.
        const RESULT_BYTES: usize = 9 + 4 + 68;
        let Ok(request) = Request::decode(OpCode::MultiRead, body) else {
            return 0;
        };
        let reads = reads_in(&request).filter(|read| read.kind == ReadKind::GetData);
        let lengths = reads.filter_map(|read| Some(self.readable(reader, &read.path).ok()?.data().len()));
        let bytes = lengths
            .map(|len| RESULT_BYTES + if len < SHARED_BYTES_MIN { len } else { 0 })
            .sum();
        fits(bytes, self.budget().bytes_max).map_or(0, |()| bytes)
    }

    /// Like [`Replica::read_names`], for a request that [needs portions](Replica::needs_portions). Returns `None`,
    /// without a reply, if the request is too large for one moment and [may be split](Replica::may_split).
    #[allow(clippy::too_many_arguments, reason = "those of `read`, and the lists")]
    pub fn read_in_portions<C: Connection>(
        &self,
        watches: &impl WatchAccess<C>,
        reader: &Reader<'_, C>,
        xid: Xid,
        op: i32,
        body: &[u8],
        read: &mut LongRead,
        out: &mut Rope,
    ) -> Option<bool> {
        let Some(request) = OpCode::from_i32(op).and_then(|op| Request::decode(op, body).ok()) else {
            self.read(watches, reader, xid, op, body, out);
            return Some(true);
        };
        let answered = match self.update_lists(reader, &request, read) {
            Ok(false) => return Some(false),
            Ok(true) => self.read_many(watches, reader, xid, &request, &read.lists, out),
            Err(error) => Err(error),
        };
        match answered {
            Ok(()) => {}
            Err(ErrorCode::BadArguments) if Self::may_split(reader.conn, op) => return None,
            Err(error) => {
                if error == ErrorCode::BadArguments {
                    reader.conn.note_long_reply();
                }
                out.reply(ReplyHeader::error(xid, self.tree.last_zxid(), error), |_| {});
            }
        }
        Some(true)
    }

    /// Returns the positions of the lists in a request that are long or have much data. Fails if its lists cannot fit into a reply.
    fn long_lists(&self, request: &Request<'_>) -> Result<Vec<usize>, Refusal> {
        let (mut long, mut budget) = (Vec::new(), self.budget());
        for (at, read) in reads_in(request).enumerate() {
            if let Some(detail) = read.kind.list()
                && let Some(node) = self.tree.node(&read.path)
            {
                budget.spend(visited_bytes(read, &node))?;
                let is_heavy = || Listing::data_bytes_to_copy(&node, detail) > LIGHT_DATA_BYTES_MAX;
                long.extend((node.is_long() || is_heavy()).then_some(at));
            }
        }
        Ok(long)
    }

    /// Reads the next portion of the long lists, and returns whether all of them are complete.
    fn update_lists<C>(
        &self,
        reader: &Reader<'_, C>,
        request: &Request<'_>,
        read: &mut LongRead,
    ) -> Result<bool, Refusal> {
        let long = self.long_lists(request)?;
        if !read.lists.iter().map(|(at, _)| at).eq(&long) {
            // A list that has been long stays in portions, so that one at the threshold cannot restart the others for ever.
            for at in long {
                if let Err(place) = read.lists.binary_search_by_key(&at, |(at, _)| *at) {
                    read.lists.insert(place, (at, Listing::new(read.portion)));
                }
            }
        }
        let reads: Vec<_> = reads_in(request).collect();
        let (mut budget, mut data_bytes, mut other_bytes) = (self.budget(), 0, 0);
        for (at, listing) in &mut read.lists {
            let asked = reads
                .get(*at)
                .and_then(|asked| Some((asked.kind.list()?, self.readable(reader, &asked.path).ok()?)));
            let Some((detail, node)) = asked.filter(|(_, node)| node.is_long()) else {
                continue;
            };
            let is_complete = listing.update_with(&node, detail, reader.ids);
            data_bytes += listing.copied_data_bytes();
            fits(data_bytes, self.list_data_bytes_max())?;
            other_bytes += listing.bytes() + listing.stats_bytes();
            fits(data_bytes + other_bytes, self.reply_bytes_max())?;
            budget.spend(listing.bytes() + listing.copied_data_bytes())?;
            if !is_complete {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns how much one reply may copy under the memory limit. Only a plain list, which clients share, may be longer.
    pub(super) fn reply_bytes_max(&self) -> usize {
        self.memory().within(Buffer::Replies, usize::MAX)
    }

    fn list_data_bytes_max(&self) -> usize {
        LIST_DATA_FACTOR.saturating_mul(self.tree.settings().txn_bytes_max)
    }

    /// Returns how much a multiRead may copy if the memory for replies allows it. `multiRead.maxResponseBytes` does not
    /// count headers and stats, so it is added to the usual amount.
    #[must_use]
    pub fn multi_read_bytes(&self) -> usize {
        MULTI_READ_BYTES.saturating_add(self.multi_read_limits.bytes_max.unwrap_or(0))
    }

    fn budget(&self) -> Budget {
        let by_frames = MULTI_READ_FACTOR.saturating_mul(self.tree.settings().txn_bytes_max);
        Budget {
            bytes_max: by_frames.max(self.multi_read_bytes().min(self.reply_bytes_max())),
            total: 0,
            largest: 0,
        }
    }

    /// Appends the reply to a multiRead or to one of Keeper's reads. `lists` holds the lists that were read in portions.
    pub(super) fn read_many<C: Connection>(
        &self,
        watches: &impl WatchAccess<C>,
        reader: &Reader<'_, C>,
        xid: Xid,
        request: &Request<'_>,
        lists: &[(usize, Listing)],
        out: &mut Rope,
    ) -> Result<(), Refusal> {
        if self.has_keeper() {
            self.long_lists(request)?;
        } else if !reads_in(request).all(|read| matches!(read.kind, ReadKind::GetData | ReadKind::GetChildren)) {
            return Err(ErrorCode::MarshallingError);
        }
        let mark = out.mark();
        let mut watched = Ok(Vec::new());
        out.reply(ReplyHeader::ok(xid, self.tree.last_zxid()), |out| {
            watched = self.encode_results(reader, request, lists, out);
        });
        let answered = watched.and_then(|watched| {
            watched.into_iter().try_for_each(|read| {
                let kind = read.kind.list().map_or(WatcherType::Data, |_| WatcherType::Children);
                let mut watches = self.with_room(watches, reader, &read.path, kind)?;
                match read.kind.list() {
                    Some(_) => watches.add_child(reader.conn, &read.path, WatchMode::Standard),
                    None => watches.add_data(reader.conn, &read.path, WatchMode::Standard),
                }
                Ok(())
            })
        });
        answered.inspect_err(|_| out.rollback(&mark))
    }

    /// Appends the body of the reply, and returns the reads that set a watch.
    fn encode_results<'r, 'a, C: Connection>(
        &self,
        reader: &Reader<'_, C>,
        request: &'r Request<'a>,
        lists: &[(usize, Listing)],
        out: &mut Rope,
    ) -> Result<Vec<&'r ReadRequest<'a>>, Refusal> {
        let is_multi = matches!(request, Request::MultiRead(_));
        let (start, mut budget, mut watched) = (out.len(), self.budget(), Vec::new());
        let mut lists = lists.iter().peekable();
        for (at, read) in reads_in(request).enumerate() {
            let copied_before = out.copied();
            let listing = lists.next_if(|(of, _)| *of == at).map(|(_, listing)| listing);
            let header = |err| result_header(read.kind, err);
            let mut visited = 0;
            let result = self.encode_result(reader, read, listing, is_multi.then(|| header(0)), &mut visited, out);
            match result {
                Ok(()) => {}
                Err(error) if !is_multi || error == ErrorCode::BadArguments => return Err(error),
                // ClickHouse's client expects the type that it asked for, and Java's clients a result of their own.
                Err(error) if reader.conn.keeper_offer() != KeeperOffer::Nothing => header(error.code()).encode(out),
                Err(error) => encode_multi_error(error.code(), out),
            }
            let is_awaited = read.kind == ReadKind::Exists && result == Err(ErrorCode::NoNode);
            if read.watch && self.has_keeper() && (result.is_ok() || is_awaited) {
                watched.push(read);
            }
            budget.spend(visited.max(out.copied() - copied_before))?;
            fits(out.len() - start, REPLY_BYTES_MAX)?;
        }
        if is_multi {
            MultiHeader::END.encode(out);
        }
        Ok(watched)
    }

    /// Appends `header` and the result of one read, or nothing if the read fails. Adds to `visited` what the nodes that it
    /// has examined count as.
    pub(super) fn encode_result<C: Connection>(
        &self,
        reader: &Reader<'_, C>,
        read: &ReadRequest<'_>,
        listing: Option<&Listing>,
        header: Option<MultiHeader>,
        visited: &mut usize,
        out: &mut Rope,
    ) -> Result<(), Refusal> {
        let begin = |out: &mut Rope| header.iter().for_each(|header| header.encode(out));
        if matches!(read.kind, ReadKind::Exists | ReadKind::GetData) && self.announces(&read.path) {
            begin(out);
            self.announce(reader.conn, read.kind.op(), &read.path, out);
            return Ok(());
        }
        let node = self.readable(reader, &read.path)?;
        if let ReadKind::ListRecursive { nodes_max } = read.kind {
            let paths = self.descendants(reader, &read.path, node, nodes_max as usize, visited)?;
            begin(out);
            out.length(paths.len());
            paths.iter().for_each(|path| out.string(path));
            return Ok(());
        }
        // Pages have no order, so a list that is not long is read at once, even if it was long a moment ago.
        let listing = listing.filter(|_| node.is_long());
        let detail = read.kind.list().unwrap_or_default();
        if listing.is_none() && read.kind.list().is_some() && (node.is_long() || detail.with_data) {
            let data_bytes = Listing::data_bytes_to_copy(&node, detail);
            fits(data_bytes, self.list_data_bytes_max())?;
            let name_bytes: usize = node.children().map(str::len).sum();
            fits(name_bytes + data_bytes, self.reply_bytes_max())?;
        }
        let short = (listing.is_none() && !detail.is_plain()).then(|| Listing::at_once(&node, detail, reader.ids));
        let listing = listing.or(short.as_ref());
        *visited += visited_bytes(read, &node);
        if listing.is_some_and(Listing::is_denied) {
            return Err(ErrorCode::NoAuth);
        }
        begin(out);
        match (read.kind, listing) {
            (ReadKind::Exists, _) => {}
            (ReadKind::GetData, _) => out.value(node.data()),
            (_, None) => node.encode_children(out, self.list_cache_bytes()),
            (_, Some(listing)) => {
                out.length(listing.count());
                listing.encode(out);
            }
        }
        if read.kind != ReadKind::GetChildren {
            node.stat().encode(out);
        }
        if let ReadKind::ListWithStatAndData(_) = read.kind {
            let count = listing.map_or(0, Listing::count);
            out.length(if detail.with_stat { count } else { 0 });
            listing.inspect(|listing| listing.encode_stats(out));
            out.length(if detail.with_data { count } else { 0 });
            listing.inspect(|listing| listing.encode_data(out));
        }
        Ok(())
    }

    /// Returns the paths of the first `nodes_max` nodes below `top`, breadth first, without unreadable subtrees.
    fn descendants<C>(
        &self,
        reader: &Reader<'_, C>,
        top: &str,
        node: NodeView<'_>,
        nodes_max: usize,
        visited: &mut usize,
    ) -> Result<Vec<String>, Refusal> {
        let bytes_max = self.budget().bytes_max;
        let mut paths: Vec<String> = Vec::new();
        // The nodes whose children are still to be listed, each with the position of its path.
        let mut parents = VecDeque::from([(None, node)]);
        while let Some((at, parent)) = parents.pop_front() {
            for (name, child) in parent.child_nodes() {
                if paths.len() == nodes_max {
                    return Ok(paths);
                }
                let parent_path = at.map_or(top.trim_end_matches('/'), |at: usize| &paths[at]);
                *visited += VISIT_BYTES + parent_path.len() + name.len();
                fits(*visited, bytes_max)?;
                if child.permits(Perms::READ, reader.ids) {
                    paths.push([parent_path, name].join("/"));
                    parents.extend((child.children_count() > 0).then_some((Some(paths.len() - 1), child)));
                }
            }
        }
        Ok(paths)
    }
}

/// Returns the header of a result in a multiRead. Keeper gives a filtered list the type of the list whose form it has.
pub(super) const fn result_header(read: ReadKind, err: i32) -> MultiHeader {
    let op = if matches!(read, ReadKind::FilteredList(_)) {
        OpCode::GetChildren2
    } else {
        read.op()
    };
    MultiHeader {
        kind: op.code(),
        done: false,
        err,
    }
}

/// Returns the least that a list counts as.
fn visited_bytes(read: &ReadRequest<'_>, node: &NodeView<'_>) -> usize {
    let per_child = match read.kind.list() {
        None => 0,
        // The length of a name, and one character.
        Some(detail) if detail.is_plain() => 5,
        Some(_) => VISIT_BYTES,
    };
    per_child * node.children_count() as usize
}
