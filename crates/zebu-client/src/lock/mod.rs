//! An exclusive lock that Curator's `InterProcessMutex` and kazoo's `Lock` respect.
//!
//! Each contender creates an ephemeral sequential child of the lock's node. The one with the lowest number holds the
//! lock, and each other watches the one before it. The holder may act only until [`Lock::safe_until`].
//!
//! kazoo overlooks Curator's names, so the same multi creates a *twin* with a name of kazoo's form and the next number.
//! Curator sorts a twin by its whole name, and so after all of its own contenders.
//!
//! Source: `LockInternals` and `StandardLockInternalsDriver` of Curator, `recipe/lock.py` of kazoo.

mod lease;

use std::mem;
use std::sync::Arc;
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};

use thiserror::Error;
use zebu_proto::client::{CreateRequest, MultiOp, MultiRequest, Request, response};
use zebu_proto::{Acl, AclList, CreateMode, ErrorCode, OpCode, Perms, RequestedAcl, Zxid};

use crate::client::bulk::{TxnFailure, txn_outcome};
use crate::inherit::{InheritError, NewZnode};
use crate::{Client, ClientError, Connector, child_path};
use lease::Lease;

/// What precedes the number in the name of a contender: Curator's, kazoo's, and that of kazoo's readers.
const MARKS: [&str; 3] = ["lock-", "__lock__", "__rlock__"];
/// The beginning of Curator's names, and of ours.
const START: &str = "_c_";
/// Requests that renew the lease, in one session timeout.
const RENEWALS: u32 = 15;

/// Why a lock cannot be taken or kept.
#[derive(Debug, Error)]
pub enum LockError {
    /// The server has refused a request, or the session has ended.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The contender's znode has no ACL.
    #[error(transparent)]
    Acl(InheritError),
    /// The contender's node no longer exists.
    #[error("the znode of this contender was deleted")]
    Deleted,
    /// Numbers no longer give the order of contenders.
    #[error("the sequence counter of the znode has overflowed; delete the znode while nobody holds the lock")]
    Overflow,
}

impl From<InheritError> for LockError {
    fn from(error: InheritError) -> Self {
        match error {
            InheritError::Client(error) => Self::Client(error),
            error => Self::Acl(error),
        }
    }
}

/// The place of a contender.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Turn {
    /// The contender holds the lock. The fencing token is the zxid that created its node: unlike the sequence number,
    /// it grows from holder to holder even if the lock's node is deleted in between.
    Held(Zxid),
    /// The node with this path holds the lock.
    Behind(String),
    /// The servers have not confirmed the place yet.
    Unknown,
}

/// A contender, with a session of its own. Closing the session releases the lock.
pub struct Lock {
    client: Arc<Client>,
    /// Has a message after any event of the session.
    events: Receiver<()>,
    /// Whether an event has ended the last pause. The contender before this one has then probably left.
    has_event: bool,
    path: String,
    /// The start of the names of this contender's node and twin, by which it finds them.
    prefix: String,
    label: String,
    /// The ACL of the znodes that this contender creates, if they do not inherit one.
    acl: Option<Vec<Acl>>,
    /// The paths of this contender's node and twin, once known.
    nodes: Option<[String; 2]>,
    /// The watched contender before this one, and the holder at that time.
    ahead: Option<(String, String)>,
    lease: Lease,
}

impl Lock {
    /// Opens a session for the lock at `path`. `label` becomes the data of the contender's node.
    /// Without `acl`, new znodes [inherit](crate::inherit) one.
    ///
    /// # Errors
    /// If no session can be opened.
    pub fn open(connector: &Connector, path: &str, label: &str, acl: Option<&[Acl]>) -> Result<Self, ClientError> {
        let opened = Instant::now();
        let (client, events) = connector.connect_with_bell()?;
        // The first connection is an event too, but no news about the lock.
        let _ = events.try_recv();
        // The form of Curator's names, with a UUID that the session id makes unique.
        let mut id = format!("{:016x}{:016x}", client.session_id().0, fastrand::u64(..));
        [20, 16, 12, 8].into_iter().for_each(|at| id.insert(at, '-'));
        Ok(Self {
            lease: Lease::new(opened, client.session_timeout()),
            client: Arc::new(client),
            events,
            has_event: false,
            path: path.to_owned(),
            prefix: format!("{START}{id}-"),
            label: label.to_owned(),
            acl: acl.map(<[Acl]>::to_vec),
            nodes: None,
            ahead: None,
        })
    }

    /// Returns the session.
    pub const fn client(&self) -> &Arc<Client> {
        &self.client
    }

    /// Returns the earliest moment at which the session can expire, and the lock pass to another contender.
    pub fn safe_until(&self) -> Instant {
        self.lease.end()
    }

    /// Returns the shortest session timeout that any server has granted.
    pub const fn timeout(&self) -> Duration {
        self.lease.timeout()
    }

    /// Waits until the next call of [`Lock::contend`] or [`Lock::renew`] is due.
    pub fn pause(&mut self) {
        self.has_event = self.events.recv_timeout(self.timeout() / RENEWALS).is_ok();
    }

    /// Joins the queue if necessary, and returns the place in it. A new holder is safe for half a session timeout.
    ///
    /// # Errors
    /// If the server refuses, or this contender has lost its place.
    pub fn contend(&mut self) -> Result<Turn, LockError> {
        match self.find_turn() {
            Err(LockError::Client(error)) if error.may_pass() => Ok(Turn::Unknown),
            result => result,
        }
    }

    fn find_turn(&mut self) -> Result<Turn, LockError> {
        let nodes = match self.nodes.clone() {
            Some(nodes) => nodes,
            None => self.enqueue()?,
        };
        if mem::take(&mut self.has_event) {
            self.ahead = None;
        }
        loop {
            if let Some(holder) = self.watch_previous()? {
                return Ok(Turn::Behind(holder));
            }
            if let Some(turn) = self.claim(&nodes)? {
                return Ok(turn);
            }
        }
    }

    /// Watches the contender before this one. Returns the holder, unless that contender has left or is unknown.
    fn watch_previous(&mut self) -> Result<Option<String>, ClientError> {
        let Some((previous, holder)) = &self.ahead else {
            return Ok(None);
        };
        let sent = Instant::now();
        match self.client.exists(previous, true) {
            Ok(None) => return Ok(None),
            Ok(Some(_)) => self.lease.answered(sent, Instant::now()),
            // A contender that this client may not read cannot be watched, so it is polled.
            Err(ClientError::Refused(ErrorCode::NoAuth)) => {}
            Err(error) => return Err(error),
        }
        Ok(Some(holder.clone()))
    }

    /// Takes the lock in one round trip, or returns `None` if another contender is ahead. The requests that only a holder
    /// needs are sent before the list of contenders has arrived, because they change nothing.
    fn claim(&mut self, nodes: &[String; 2]) -> Result<Option<Turn>, LockError> {
        let list = self.client.submit(&Request::GetChildren2 {
            path: self.path.as_str().into(),
            watch: false,
        })?;
        let [node, twin] = nodes.each_ref().map(|path| {
            let path = path.into();
            self.client.submit(&Request::Exists { path, watch: true })
        });
        let renewed = self.renew();
        let children = match self.client.wait(list) {
            Err(ClientError::Refused(ErrorCode::NoNode)) => return Err(LockError::Deleted),
            body => response::children(&body?).map_err(ClientError::from)?.0,
        };
        self.look_ahead(&nodes[0], &children)?;
        if self.ahead.is_some() {
            return Ok(None);
        }
        let stat = |ticket| match self.client.wait(ticket) {
            Err(ClientError::Refused(ErrorCode::NoNode)) => Err(LockError::Deleted),
            body => Ok(response::stat(&body?).map_err(ClientError::from)?),
        };
        let token = stat(node?)?.czxid;
        stat(twin?)?;
        renewed?;
        let is_safe = self.safe_until() > Instant::now() + self.timeout() / 2;
        Ok(Some(if is_safe { Turn::Held(token) } else { Turn::Unknown }))
    }

    /// Finds the contender before `node`, and the holder.
    fn look_ahead(&mut self, node: &str, children: &[String]) -> Result<(), LockError> {
        let own = number(node)
            .filter(|own| (0..i32::MAX - 1).contains(own))
            .ok_or(LockError::Overflow)?;
        let numbered = children.iter().filter_map(|name| Some((number(name)?, name)));
        let earlier = Vec::from_iter(numbered.filter(|(number, _)| *number < own));
        let path = |(_, name): &(i32, &String)| child_path(&self.path, name);
        self.ahead = earlier.iter().max().map(path).zip(earlier.iter().min().map(path));
        Ok(())
    }

    fn children(&self) -> Result<Vec<String>, ClientError> {
        match self.client.children(&self.path, false) {
            Err(ClientError::Refused(ErrorCode::NoNode)) => Ok(Vec::new()),
            result => Ok(result?.0),
        }
    }

    /// Returns the paths of this contender's node and twin. Creates them unless an earlier attempt has done so.
    fn enqueue(&mut self) -> Result<[String; 2], LockError> {
        self.client.catch_up()?;
        let starts = [MARKS[0], MARKS[1]].map(|mark| format!("{}{mark}", self.prefix));
        loop {
            let children = self.children()?;
            let find = |start: &String| children.iter().find(|name| name.starts_with(start));
            match starts.each_ref().map(find) {
                [Some(node), Some(twin)] => {
                    let nodes = [node, twin].map(|name| child_path(&self.path, name));
                    self.look_ahead(&nodes[0], &children)?;
                    self.nodes = Some(nodes.clone());
                    return Ok(nodes);
                }
                [None, None] => self.create(&starts)?,
                _ => return Err(LockError::Deleted),
            }
        }
    }

    fn create(&self, starts: &[String; 2]) -> Result<(), InheritError> {
        let paths = starts.each_ref().map(|start| child_path(&self.path, start));
        let new = NewZnode {
            client: &self.client,
            path: &paths[0],
            given: self.acl.as_deref(),
            needed: Perms::READ,
        };
        let create = |acl| {
            let acl = AclList::new(acl);
            let ops = paths.iter().map(|path| {
                MultiOp::Create(CreateRequest {
                    op: OpCode::Create,
                    path: path.into(),
                    data: Some(self.label.as_bytes()),
                    acl: RequestedAcl::List(acl.clone()),
                    flags: CreateMode::EphemeralSequential.flags(),
                    ttl_ms: -1,
                })
            });
            self.client.multi(ops.collect()).map_err(|(_, error)| error)
        };
        // Curator's parents are containers, which the server can delete at any time. Ours stay, because users store values there.
        loop {
            match new.create(&mut 0, create) {
                Err(InheritError::Client(ClientError::Refused(ErrorCode::NoNode))) => {}
                result => return result,
            }
        }
    }

    /// Tries once to move [`Lock::safe_until`] forward, with a transaction that changes nothing.
    ///
    /// # Errors
    /// If the lock is lost.
    pub fn renew(&mut self) -> Result<(), LockError> {
        let [node, twin] = self.nodes.as_ref().ok_or(LockError::Deleted)?;
        let checks = || {
            let version = -1;
            Vec::from([node, twin].map(|path| MultiOp::Check {
                path: path.into(),
                version,
            }))
        };
        let connected = self.client.wait_connected().map_err(|error| (None, error));
        if self.lease.granted(self.client.session_timeout()) {
            // The caller must learn of the earlier end before anything blocks.
            return Ok(());
        }
        let sent = Instant::now();
        let mut outcome = connected.and_then(|()| self.commit(checks()));
        if let Err((_, ClientError::Refused(ErrorCode::NotReadOnly))) = outcome {
            // A server with a nearly full disk accepts only deletes. A delete that fails is committed too.
            let (path, version) = (node.into(), i32::MAX);
            outcome = self.commit([checks(), vec![MultiOp::Delete { path, version }]].concat());
        }
        match outcome {
            Ok(()) | Err((Some(2), _)) => self.lease.committed(sent, Instant::now()),
            Err((_, ClientError::Refused(ErrorCode::NoNode))) => return Err(LockError::Deleted),
            // The server may be cut off from the quorum, while another one is not.
            Err((_, ClientError::Timeout(_) | ClientError::Refused(ErrorCode::NotReadOnly))) => self.client.reconnect(),
            Err((_, error)) if error.may_pass() => {}
            Err((_, error)) => return Err(error.into()),
        }
        Ok(())
    }

    fn commit(&self, ops: Vec<MultiOp<'_>>) -> Result<(), TxnFailure> {
        let patience = self.timeout() / 4;
        txn_outcome(
            self.client
                .write_within(&Request::Multi(MultiRequest { ops }), patience),
        )
    }
}

/// Returns whether `name` is that of a twin, which stands for the same contender as the node before it.
pub fn is_twin(name: &str) -> bool {
    name.starts_with(START) && name.contains(MARKS[1])
}

/// Returns the number of a contender, or `None` for any other node.
fn number(name: &str) -> Option<i32> {
    MARKS.iter().find_map(|mark| name.rsplit_once(mark)?.1.parse().ok())
}
