//! Tracks one session's in-flight write requests.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use zebu_proto::client::{MultiOp, MultiRequest, RequestFrame};
use zebu_proto::jute::{DecodeError, DecodeErrorKind, Reader};
use zebu_proto::{CreateMode, Id, OpCode, RequestedAcl, SessionId, Xid};

use super::lines::{Client, Target};

/// Limits on the memory that an idle session keeps allocated in `Session::requests` and `Session::targets`.
const KEPT_REQUESTS_MAX: usize = 256;
const KEPT_TARGET_BYTES_MAX: usize = 16 << 10;

/// A session and its pending write requests.
pub(super) struct Session {
    id: SessionId,
    /// The client's identities as of its most recent request.
    ids: Arc<[Id]>,
    requests: VecDeque<Asked>,
    /// Preformatted audit log text for all pending requests, concatenated in request order. A request's text consists
    /// of the znode's path and, where applicable, the create mode or ACL.
    targets: Vec<u8>,
    /// Range in the `targets` buffer that holds the log text of the most recently finished request. All text before
    /// this range is no longer needed.
    target: Range<usize>,
    /// The client's audit log fields, as of the most recently finished request. Each request is logged with the
    /// identities that the client had when sending it, so these fields may lag behind `ids`.
    client: Client,
}

/// A write request.
pub(super) struct Asked {
    pub(super) xid: Xid,
    pub(super) op: OpCode,
    /// Length of this request's preformatted log text, which is stored in `Session::targets`.
    target_bytes: u32,
    /// Whether the request names a single node. `false` for `multi`, `reconfig` and invalid requests.
    pub(super) has_path: bool,
    /// The create mode, if the request creates a node.
    pub(super) mode: Option<CreateMode>,
    more: Option<Box<More>>,
}

/// Properties that few requests have.
#[derive(Default)]
struct More {
    /// The client's identities, if they have changed since the previous request.
    ids: Option<Arc<[Id]>>,
    /// For a multi request, the opcode of each operation, and its mode if it is a create.
    elements: Vec<(OpCode, Option<CreateMode>)>,
}

impl Asked {
    /// Returns whether the request contains the exact path of the node that it changes. For example, a sequential
    /// create does not, because the server appends a number to the requested path.
    pub(super) fn has_final_path(&self) -> bool {
        self.has_path && !self.op.is_keeper_write() && !self.mode.is_some_and(CreateMode::is_sequential)
    }

    /// Returns the opcode and the create mode of the operation at index `at` in a multi request.
    pub(super) fn element(&self, at: usize) -> Option<(OpCode, Option<CreateMode>)> {
        self.more.as_ref()?.elements.get(at).copied()
    }
}

impl Session {
    pub(super) fn new(id: SessionId, ids: &Arc<[Id]>) -> Self {
        Self {
            id,
            ids: ids.clone(),
            requests: VecDeque::new(),
            targets: Vec::new(),
            target: 0..0,
            client: Client::new(id, ids),
        }
    }

    /// Returns whether no requests are in flight.
    pub(super) fn is_idle(&self) -> bool {
        self.requests.is_empty()
    }

    /// Adds a write request from a client whose identities are `ids`.
    pub(super) fn add(&mut self, ids: &Arc<[Id]>, op: OpCode, frame: &RequestFrame<'_>) {
        let mut more: Option<Box<More>> = None;
        if !Arc::ptr_eq(&self.ids, ids) {
            self.ids = ids.clone();
            more.get_or_insert_default().ids = Some(ids.clone());
        }
        let before = self.targets.len();
        let mut target = None;
        match op {
            OpCode::Multi => more.get_or_insert_default().elements = read_elements(frame.body).unwrap_or_default(),
            OpCode::Reconfig => {}
            // If the request cannot be decoded, its audit line has no znode path.
            _ => target = read_target(op, frame.body, &mut self.targets).ok(),
        }
        self.requests.push_back(Asked {
            xid: frame.xid,
            op,
            // The length always fits in a `u32`: a request is far shorter than 4 GiB, even with every character
            // escaped.
            target_bytes: u32::try_from(self.targets.len() - before).unwrap_or(0),
            has_path: target.is_some(),
            mode: target.flatten(),
            more,
        });
    }

    /// Removes the oldest pending request that matches the predicate, and calls `write` to log it. Requests complete in
    /// order, so any older requests will never get a result and are discarded.
    ///
    /// `write` receives the client's identities at the time of the request, the request itself, and the request's
    /// preformatted log text.
    pub(super) fn finish(&mut self, is_it: impl Fn(&Asked) -> bool, write: impl FnOnce(&mut Client, &Asked, &[u8])) {
        let is_first = self.requests.front().is_some_and(&is_it);
        if !is_first {
            let Some(at) = self.requests.iter().position(is_it) else {
                return;
            };
            for _ in 0..at {
                self.remove_first();
            }
        }
        if let Some(asked) = self.remove_first() {
            write(&mut self.client, &asked, &self.targets[self.target.clone()]);
        }
        self.release_targets();
    }

    fn remove_first(&mut self) -> Option<Asked> {
        let mut asked = self.requests.pop_front()?;
        self.target = self.target.end..self.target.end + asked.target_bytes as usize;
        if let Some(ids) = asked.more.as_mut().and_then(|more| more.ids.take()) {
            self.client = Client::new(self.id, &ids);
        }
        Some(asked)
    }

    /// Removes the log text of finished requests from the `targets` buffer. The text of any pending requests must then
    /// be moved to the front, so in that case the cleanup waits until it frees at least half of the buffer.
    fn release_targets(&mut self) {
        let done = self.target.end;
        if self.requests.is_empty() {
            self.targets.clear();
            self.targets.shrink_to(KEPT_TARGET_BYTES_MAX);
            self.requests.shrink_to(KEPT_REQUESTS_MAX);
        } else if done >= KEPT_TARGET_BYTES_MAX && done >= self.targets.len() / 2 {
            self.targets.drain(..done);
        } else {
            return;
        }
        self.target = 0..0;
    }
}

/// Reads the opcode of each operation in a multi request, and its mode if it is a create.
fn read_elements(body: &[u8]) -> Result<Vec<(OpCode, Option<CreateMode>)>, DecodeError> {
    let multi = MultiRequest::decode(OpCode::Multi, &mut Reader::new(body))?;
    let mode = |op: &MultiOp<'_>| match op {
        MultiOp::Create(create) => CreateMode::from_flags(create.flags),
        _ => None,
    };
    Ok(multi.ops.iter().map(|op| (op.op(), mode(op))).collect())
}

/// Parses the body of a write request, and appends the znode path to `out` in audit log format. Also appends the create
/// mode or the new ACL, where applicable. Returns the create mode, if the request creates a znode.
///
/// Accepts the same records as [`Request::decode`], but neither copies nor checks values that the audit log does not
/// show.
///
/// [`Request::decode`]: zebu_proto::client::Request::decode
fn read_target(op: OpCode, body: &[u8], out: &mut Vec<u8>) -> Result<Option<CreateMode>, DecodeError> {
    let reader = &mut Reader::new(body);
    let Some(path) = reader.buffer("path")? else {
        return Err(reader.error("path", DecodeErrorKind::Null));
    };
    let (mut mode, mut acl) = (None, None);
    match op {
        OpCode::SetData => {
            reader.buffer("data")?;
            reader.int("version")?;
        }
        OpCode::Delete | OpCode::RemoveRecursive | OpCode::TryRemove => {
            reader.int("version or limit")?;
        }
        OpCode::SetAcl => {
            acl = Some(RequestedAcl::decode(reader)?);
            reader.int("version")?;
        }
        _ => {
            reader.buffer("data")?;
            for _ in 0..reader.count("acl")?.unwrap_or(0) {
                reader.int("perms")?;
                reader.buffer("scheme")?;
                reader.buffer("id")?;
            }
            mode = CreateMode::from_flags(reader.int("flags")?);
            if op == OpCode::CreateTtl {
                reader.long("ttl")?;
            }
        }
    }
    let acl = acl.as_ref();
    Target { path, mode, acl }.write(out);
    Ok(mode)
}

#[cfg(test)]
mod tests {
    use zebu_proto::jute::Write as _;

    use super::*;

    fn ask(session: &mut Session, xid: i32, path: &str) {
        let mut body = Vec::new();
        body.string(path);
        body.int(-1);
        let frame = RequestFrame {
            xid: Xid(xid),
            op: OpCode::Delete.code(),
            body: &body,
            whole: &[],
        };
        let ids = session.ids.clone();
        session.add(&ids, OpCode::Delete, &frame);
    }

    #[test]
    fn targets_use_no_more_memory_than_the_requests_in_flight() {
        let ids: Arc<[Id]> = Arc::new([]);
        let mut session = Session::new(SessionId(1), &ids);
        let path = |xid: i32| format!("/{xid}{}", "x".repeat(1000));
        ask(&mut session, 0, &path(0));
        for xid in 0..1000 {
            ask(&mut session, xid + 1, &path(xid + 1));
            let mut found = None;
            session.finish(
                |asked| asked.xid == Xid(xid),
                |_, _, target| found = Some(String::from_utf8(target.to_vec()).unwrap()),
            );
            assert_eq!(found, Some(path(xid)));
            assert!(session.targets.len() < KEPT_TARGET_BYTES_MAX + 3000);
        }
        ask(&mut session, 1001, &"x".repeat(1 << 20));
        session.finish(|asked| asked.xid == Xid(1001), |_, _, _| {});
        assert!(session.requests.is_empty());
        assert!(session.targets.capacity() <= KEPT_TARGET_BYTES_MAX);
    }
}
