//! Checks sessions and their nodes (invariant I8). An ephemeral node exists until it is deleted, or until the
//! transaction that closes its session is committed. A session's requests take effect in order, and never twice.
//! Sequential node names are unique.

use std::collections::{BTreeMap, BTreeSet};

use zebu_proto::jute::Reader;
use zebu_proto::txn::{Txn, TxnHeader, TxnRecord};
use zebu_proto::{Epoch, OpCode, SessionId, Xid, Zxid};
use zebu_tree::{Change, Tree};

use super::Verdict;
use super::keeper::PLAYGROUND;

/// The timeout that marks a session which ends in portions.
pub(super) const ENDING_MS: i32 = 1;

/// Returns the session that an encoded transaction marks as ending.
pub(super) fn marked_by(txn: &[u8]) -> Option<SessionId> {
    let mut reader = Reader::new(txn);
    let header = TxnHeader::decode(&mut reader).ok()?;
    (header.op == OpCode::CreateSession && reader.int("timeOut").ok()? == ENDING_MS).then_some(header.session)
}

/// All sessions in the committed history.
#[derive(Default)]
pub(crate) struct Sessions {
    pub(super) open: BTreeMap<SessionId, Open>,
    /// The sessions that end in portions. They count as closed from their first mark on.
    marked: BTreeSet<SessionId>,
    /// For each closed session, the transaction that closed it and the commit time.
    closed: BTreeMap<SessionId, (u64, Zxid)>,
    /// Each session's client, and whether that client restarts its xid numbering on each connection.
    clients: BTreeMap<SessionId, (usize, bool)>,
    ephemerals: BTreeMap<String, SessionId>,
    /// For each session, the last request that took effect.
    last: BTreeMap<SessionId, Xid>,
    /// Names of the sequential nodes created so far.
    numbered: BTreeSet<String>,
    now: u64,
}

/// A global session that has not ended.
pub(crate) struct Open {
    /// The timeout in the history.
    pub(crate) timeout_ms: u64,
    pub(super) created_at: u64,
    /// When the last transaction of the session was committed.
    pub(crate) written_at: u64,
}

/// A committed transaction and its effects.
pub(super) struct Happened<'a> {
    pub(super) record: &'a TxnRecord,
    pub(super) changed: &'a [(Change, String)],
    /// The tree after the transaction.
    pub(super) tree: &'a Tree,
}

impl Sessions {
    pub(super) const fn set_time(&mut self, now: u64) {
        self.now = now;
    }

    pub(super) fn is_open(&self, session: SessionId) -> bool {
        self.open.contains_key(&session)
    }

    pub(super) fn closed_by(&self, session: SessionId) -> Option<Zxid> {
        self.closed.get(&session).map(|(_, zxid)| *zxid)
    }

    /// Returns when a session ended or began to end in portions, and with which transaction.
    pub(super) fn end_of(&self, session: SessionId) -> Option<(u64, Zxid)> {
        self.closed.get(&session).copied()
    }

    /// Checks that the next committed transaction follows the rules for sessions and their ephemeral nodes.
    pub(super) fn committed(&mut self, happened: &Happened<'_>) -> Verdict {
        let header = happened.record.header;
        let (session, zxid) = (header.session, header.zxid);
        if let Some(open) = self.open.get_mut(&session) {
            open.written_at = self.now;
        }
        match &happened.record.txn {
            Txn::CreateSession { timeout_ms: ENDING_MS } => {
                if self.open.remove(&session).is_some() {
                    self.closed.insert(session, (self.now, zxid));
                    self.marked.insert(session);
                }
            }
            Txn::CreateSession { timeout_ms } => {
                if self.closed.contains_key(&session) {
                    return Err(format!("session {session} begins anew with {zxid}"));
                }
                let open = Open {
                    timeout_ms: timeout_ms.unsigned_abs().into(),
                    created_at: self.now,
                    written_at: self.now,
                };
                self.open.insert(session, open);
            }
            Txn::CloseSession { .. } => {
                // A session that has waited for its turn has only been marked so far.
                let has_waited =
                    self.marked.contains(&session) && self.ephemerals.values().any(|owner| *owner == session);
                if self.open.remove(&session).is_some() {
                    self.closed.insert(session, (self.now, zxid));
                } else if !happened.changed.is_empty() && !has_waited {
                    return Err(format!(
                        "{zxid} takes something from session {session}, which does not exist (I8)"
                    ));
                }
            }
            Txn::Error { .. } => {}
            // A failed multi has no effect.
            Txn::Multi(ops) if ops.iter().any(|op| matches!(op, Txn::Error { .. })) => {}
            _ if header.cxid != Xid(0)
                && self.marked.contains(&session)
                && happened.tree.session_timeout(session).is_some() =>
            {
                return Err(format!("session {session} writes with {zxid} while it ends (I8)"));
            }
            _ => self.in_order(session, header.cxid, zxid)?,
        }
        for (change, path) in happened.changed {
            match change {
                Change::Created => self.created(happened, path)?,
                Change::Deleted => self.deleted(happened, path)?,
                Change::DataChanged => {}
            }
        }
        let is_over = matches!(happened.record.txn, Txn::CloseSession { .. });
        let left = self.ephemerals.iter().find(|(_, owner)| **owner == session);
        if let (true, Some((path, _))) = (is_over, left) {
            return Err(format!(
                "{path} is there after {zxid}, which ended session {session} (I8)"
            ));
        }
        Ok(())
    }

    fn in_order(&mut self, session: SessionId, cxid: Xid, zxid: Zxid) -> Verdict {
        let restarts_xids = self
            .clients
            .get(&session)
            .is_some_and(|(_, restarts_xids)| *restarts_xids);
        // Clients use only positive xids.
        if cxid <= Xid(0) || restarts_xids {
            return Ok(());
        }
        let before = self.last.insert(session, cxid);
        match before.filter(|before| *before >= cxid) {
            None => Ok(()),
            Some(before) => Err(format!(
                "request {} of session {session} takes effect with {zxid}, behind request {}",
                cxid.0, before.0
            )),
        }
    }

    fn created(&mut self, happened: &Happened<'_>, path: &str) -> Verdict {
        let zxid = happened.record.header.zxid;
        let is_numbered = path.rsplit_once('-').is_some_and(|(_, number)| number.len() == 10);
        if is_numbered && !self.numbered.insert(path.to_owned()) {
            return Err(format!("{path} is made with {zxid}, and was made before"));
        }
        let owner = happened.tree.node(path).map(|node| node.stored_stat().ephemeral_owner);
        let owner = SessionId(owner.unwrap_or(0));
        if owner == SessionId::NONE {
            return Ok(());
        }
        if !self.open.contains_key(&owner) {
            return Err(format!(
                "{path} is made with {zxid} for session {owner}, which is over or never began (I8)"
            ));
        }
        self.ephemerals.insert(path.to_owned(), owner);
        Ok(())
    }

    fn deleted(&mut self, happened: &Happened<'_>, path: &str) -> Verdict {
        let header = happened.record.header;
        match self.ephemerals.remove(path) {
            // Clients delete each other's nodes only there, and a model checks those deletes.
            Some(_) if path.starts_with(PLAYGROUND) && header.cxid != Xid(0) => Ok(()),
            Some(owner) if owner != header.session => Err(format!(
                "{path} of session {owner} is removed with {}, by session {} (I8)",
                header.zxid, header.session
            )),
            Some(owner) if header.cxid == Xid(0) && self.open.contains_key(&owner) => Err(format!(
                "{path} is taken with {} from session {owner}, which lives on (I8)",
                header.zxid
            )),
            _ => Ok(()),
        }
    }

    /// Checks that a server was right to let a client create or resume a session. A new session must have an unused id,
    /// and a resumed session must exist.
    pub(super) fn given(&mut self, given: &Given) -> Verdict {
        let session = given.session;
        if given.is_new
            && let Some((other, _)) = self.clients.insert(session, (given.client, given.restarts_xids))
        {
            return Err(format!(
                "session {session} is new to it, and was given to client {other}"
            ));
        }
        if !given.may_be_local && !self.open.contains_key(&session) && !self.closed.contains_key(&session) {
            return Err(format!("it is given session {session}, which nobody has made"));
        }
        match self.closed.get(&session) {
            // A client must not be able to resume a closed session. There is one exception: a Java leader asks no
            // quorum, and may not know that a newer leader has closed the session.
            Some((at, zxid)) if *at < given.since && given.java_epoch.is_none_or(|epoch| epoch >= zxid.epoch()) => {
                Err(format!(
                    "it goes on with session {session} that ended at {at} ms, before it came at {} ms (I8)",
                    given.since
                ))
            }
            _ => Ok(()),
        }
    }
}

/// A session that a client has created or resumed.
pub(crate) struct Given {
    pub(crate) session: SessionId,
    pub(crate) client: usize,
    /// Whether the client restarts its xid numbering on each connection.
    pub(crate) restarts_xids: bool,
    pub(crate) is_new: bool,
    /// When the handshake started.
    pub(crate) since: u64,
    /// The epoch in which the server is serving clients, if its leader runs Java.
    pub(crate) java_epoch: Option<Epoch>,
    /// Whether this may be a local session, which exists on only one server.
    pub(crate) may_be_local: bool,
}
