//! The calls of a session.

pub(crate) mod bulk;
mod pipeline;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use zebu_proto::client::{AddWatchMode, CreateRequest, MultiOp, Request, WatcherType, response};
use zebu_proto::{Acl, AclList, CreateMode, ErrorCode, OpCode, Owner, RequestedAcl, SessionId, Stat};

use crate::error::ClientError;
use crate::frozen::{self, FrozenTree};
use crate::protection::Protection;
use crate::session::{ClientConfig, Dial, End, Event, Reply, Session, SessionState, Ticket};
use crate::txn;
pub use pipeline::Pipeline;

/// How long to wait for a reply. If the session timeout is longer, the client waits that long instead.
///
/// The connection stays open when a request times out, because pings already detect a dead or stuck server. Replies are
/// sent in order, so a server that is stuck on a request also stops replying to pings, and the client disconnects.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait for the reply to a `closeSession` request. If no reply arrives, the session is left to expire on
/// the server.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// A session with a ZooKeeper server. All calls block until the reply arrives.
///
/// If there is no connection, a call waits until the client has tried every server once. If the connection is lost
/// before the reply arrives, the client retries a read once. It does not retry a write, because the server may have
/// executed it.
///
/// Dropping the client closes its connection. Only [`Client::close`] closes the session on the server.
pub struct Client {
    session: Arc<Session>,
    thread: Option<JoinHandle<()>>,
    /// The tree that answers in place of a server.
    frozen: Option<Arc<dyn FrozenTree>>,
}

impl Client {
    /// Starts connecting and returns immediately. The session's thread calls `on_event` for each event, and blocks
    /// until the callback returns.
    ///
    /// # Errors
    /// If the thread cannot be started.
    pub fn start(config: ClientConfig, on_event: impl Fn(Event) + Send + Sync + 'static) -> io::Result<Self> {
        Self::run(Session::new(config, Box::new(on_event)))
    }

    /// Like [`Client::start`], with connections from `dial` and without events. The server in `config` is only a name.
    ///
    /// # Errors
    /// If the thread cannot be started.
    pub fn start_dialing(config: ClientConfig, dial: Dial) -> io::Result<Self> {
        Self::run(Session::new(config, Box::new(|_| {})).dialing(dial))
    }

    fn run(session: Session) -> io::Result<Self> {
        let session = Arc::new(session);
        let thread = std::thread::Builder::new().name("zebu-shell-session".into()).spawn({
            let session = session.clone();
            move || session.run()
        })?;
        Ok(Self {
            session,
            thread: Some(thread),
            frozen: None,
        })
    }

    /// Returns a client that reads `tree` as if a read-only server had it. The client opens no connection.
    pub fn frozen(tree: Arc<dyn FrozenTree>) -> Self {
        let config = ClientConfig {
            servers: Vec::new(),
            timeout: REQUEST_TIMEOUT,
            read_only: true,
            frame_bytes_max: usize::MAX,
            protection: Protection { tls: None, login: None },
        };
        Self {
            session: Arc::new(Session::new(config, Box::new(|_| {})).detached()),
            thread: None,
            frozen: Some(tree),
        }
    }

    /// Waits until the session has a connection.
    ///
    /// # Errors
    /// If the client has tried all servers without success, or the session has ended.
    pub fn wait_connected(&self) -> Result<(), ClientError> {
        self.session.wait_connected()
    }

    /// Returns the session state.
    pub fn state(&self) -> SessionState {
        self.session.phase()
    }

    /// Returns the session id, or [`SessionId::NONE`] before the first connection.
    pub fn session_id(&self) -> SessionId {
        self.session.session_id()
    }

    /// Returns the session timeout that the server has granted or, before the first connection, the requested one.
    pub fn session_timeout(&self) -> Duration {
        self.session.timeout()
    }

    /// Moves the session to the next server.
    pub(crate) fn reconnect(&self) {
        self.session.reconnect();
    }

    /// Closes the session, which deletes its ephemeral nodes. Does nothing if the session has already ended.
    pub fn close(&self) {
        if matches!(self.state(), SessionState::Connected | SessionState::ConnectedReadOnly)
            && let Ok(ticket) = self.submit(&Request::CloseSession)
        {
            // Ignore errors: if the server does not confirm that the session is closed, the session expires after its
            // timeout.
            let _ = ticket.wait(CLOSE_TIMEOUT);
        }
        self.session.end(End::Closed);
    }

    /// Returns whether a watch of this session may still fire.
    pub fn has_watches(&self) -> bool {
        self.session.has_watches()
    }

    /// Sends a request without waiting for its reply. Many requests can be in flight.
    ///
    /// # Errors
    /// If there is no connection. Nothing was sent in this case.
    pub fn submit(&self, request: &Request<'_>) -> Result<Ticket, ClientError> {
        match &self.frozen {
            Some(tree) => Ok(Ticket::answered(frozen::answer(&**tree, request))),
            None => self.session.submit(request),
        }
    }

    /// Waits for the reply to a request sent with [`Client::submit`].
    ///
    /// # Errors
    /// If no reply arrives, or the server rejected the request.
    pub(crate) fn wait(&self, ticket: Ticket) -> Result<Vec<u8>, ClientError> {
        accepted(ticket.wait(request_timeout(&self.session))?)
    }

    /// Sends a request that may change the tree. It is never retried, because the server may have executed it.
    ///
    /// # Errors
    /// If the server rejects the request, or there is no connection.
    pub fn write(&self, request: &Request<'_>) -> Result<Vec<u8>, ClientError> {
        self.wait(self.submit(request)?)
    }

    /// Like [`Client::write`], with another time limit for the reply.
    pub(crate) fn write_within(&self, request: &Request<'_>, limit: Duration) -> Result<Vec<u8>, ClientError> {
        accepted(self.submit(request)?.wait(limit)?)
    }

    /// Sends a request that can be repeated safely. Retries it once if the connection is lost for a reason that may be
    /// temporary.
    ///
    /// # Errors
    /// If the server rejects the request, or there is no connection.
    pub fn read(&self, request: &Request<'_>) -> Result<Vec<u8>, ClientError> {
        match self.write(request) {
            Err(ClientError::ConnectionLost(loss)) if loss.may_pass() => self.write(request),
            result => result,
        }
    }

    /// Creates a node and returns its path, including the sequence number if the node is sequential. `ttl_ms` is used
    /// only by TTL create modes.
    ///
    /// # Errors
    /// If the server rejects the request, or there is no connection.
    pub fn create(
        &self,
        path: &str,
        data: Option<&[u8]>,
        acl: Vec<Acl>,
        mode: CreateMode,
        ttl_ms: i64,
    ) -> Result<String, ClientError> {
        let body = self.write(&create_request(path.into(), data, acl, mode, ttl_ms))?;
        Ok(response::path(&body)?)
    }

    /// Deletes a node if its data version is `version`; −1 matches any version.
    ///
    /// # Errors
    /// If the server rejects the request, or there is no connection.
    pub fn delete(&self, path: &str, version: i32) -> Result<(), ClientError> {
        let path = path.into();
        self.write(&Request::Delete { path, version }).map(|_| ())
    }

    /// Creates persistent nodes with an open ACL atomically, in the given order.
    ///
    /// # Errors
    /// If one of them cannot be created, or the request as a whole fails.
    pub fn create_all(&self, nodes: &[(&str, Option<&[u8]>)]) -> Result<(), ClientError> {
        let ops = nodes
            .iter()
            .map(|(path, data)| txn::create(*path, *data, AclList::OPEN, Owner::None));
        self.multi(ops.collect()).map_err(|(_, error)| error)
    }

    /// Deletes the nodes atomically, in the given order.
    ///
    /// # Errors
    /// Returns the index of the node that could not be deleted, or `None` if the request as a whole failed.
    pub fn delete_all(&self, paths: &[String]) -> Result<(), (Option<usize>, ClientError)> {
        let ops = paths
            .iter()
            .map(|path| MultiOp::Delete {
                path: path.into(),
                version: -1,
            })
            .collect();
        self.multi(ops)
    }

    /// Returns a node's Stat, or `None` if the node does not exist. With `watch`, the server reports the next change to
    /// the node.
    ///
    /// # Errors
    /// If the server rejects the request, or there is no connection.
    pub fn exists(&self, path: &str, watch: bool) -> Result<Option<Stat>, ClientError> {
        let path = path.into();
        match self.read(&Request::Exists { path, watch }) {
            Ok(body) => Ok(Some(response::stat(&body)?)),
            Err(ClientError::Refused(ErrorCode::NoNode)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns a node's data and Stat. The data is `None` if it is null.
    ///
    /// # Errors
    /// If the server rejects the request, or there is no connection.
    pub fn data(&self, path: &str, watch: bool) -> Result<(Option<Vec<u8>>, Stat), ClientError> {
        let path = path.into();
        Ok(response::data(&self.read(&Request::GetData { path, watch })?)?)
    }

    /// Sets a node's data if its data version is `version`; −1 matches any version.
    ///
    /// # Errors
    /// If the server rejects the request, or there is no connection.
    pub fn set_data(&self, path: &str, data: Option<&[u8]>, version: i32) -> Result<Stat, ClientError> {
        let path = path.into();
        let body = self.write(&Request::SetData { path, data, version })?;
        Ok(response::stat(&body)?)
    }

    /// Returns a node's ACL and Stat.
    ///
    /// # Errors
    /// If the server rejects the request, or there is no connection.
    pub fn acl(&self, path: &str) -> Result<(Vec<Acl>, Stat), ClientError> {
        let path = path.into();
        Ok(response::acl(&self.read(&Request::GetAcl { path })?)?)
    }

    /// Sets a node's ACL if its ACL version is `version`; −1 matches any version.
    ///
    /// # Errors
    /// If the server rejects the request, or there is no connection.
    pub fn set_acl(&self, path: &str, acl: &[Acl], version: i32) -> Result<Stat, ClientError> {
        let path = path.into();
        let acl = RequestedAcl::List(AclList::new(acl.to_vec()));
        let body = self.write(&Request::SetAcl { path, acl, version })?;
        Ok(response::stat(&body)?)
    }

    /// Returns the unsorted names of a node's children, and the node's Stat.
    ///
    /// # Errors
    /// If the server rejects the request, or there is no connection.
    pub fn children(&self, path: &str, watch: bool) -> Result<(Vec<String>, Stat), ClientError> {
        let path = path.into();
        Ok(response::children(&self.read(&Request::GetChildren2 { path, watch })?)?)
    }

    /// Returns the total number of nodes below a node.
    ///
    /// # Errors
    /// If the server rejects the request, or there is no connection.
    pub fn all_children_number(&self, path: &str) -> Result<i32, ClientError> {
        let path = path.into();
        let body = self.read(&Request::GetAllChildrenNumber { path })?;
        Ok(response::all_children_number(&body)?)
    }

    /// Returns the paths of the session's ephemeral nodes that start with `prefix`.
    ///
    /// # Errors
    /// If there is no connection.
    pub fn ephemerals(&self, prefix: &str) -> Result<Vec<String>, ClientError> {
        let prefix = Some(prefix.into());
        let body = self.read(&Request::GetEphemerals { prefix })?;
        Ok(response::ephemerals(&body)?)
    }

    /// Waits until the server has caught up with the leader.
    ///
    /// # Errors
    /// If the server rejects the request, or there is no connection.
    pub fn sync(&self, path: &str) -> Result<(), ClientError> {
        let path = Some(path.into());
        self.read(&Request::Sync { path }).map(|_| ())
    }

    /// Returns the identities that the server has accepted for this connection, as (scheme, user) pairs.
    ///
    /// # Errors
    /// If the server rejects the request, or there is no connection.
    pub fn identities(&self) -> Result<Vec<(String, String)>, ClientError> {
        Ok(response::identities(&self.read(&Request::WhoAmI)?)?)
    }

    /// Sends credentials to the server. If they are accepted, the client resends them whenever it reconnects.
    ///
    /// # Errors
    /// If the server rejects the credentials, in which case it also closes the connection. Rejected credentials are not
    /// resent.
    pub fn add_auth(&self, scheme: &str, auth: &[u8]) -> Result<(), ClientError> {
        let request = Request::Auth {
            scheme: scheme.into(),
            auth: Some(auth),
        };
        self.write(&request)?;
        self.session.remember_auth(scheme, auth);
        Ok(())
    }

    /// Registers a persistent watch.
    ///
    /// # Errors
    /// If the server rejects the request, or there is no connection.
    pub fn add_watch(&self, path: &str, mode: AddWatchMode) -> Result<(), ClientError> {
        let path = path.into();
        let mode = Some(mode);
        self.read(&Request::AddWatch { path, mode }).map(|_| ())
    }

    /// Removes watches from the server and from this client. Returns whether there were any.
    ///
    /// If `local` is set, being disconnected is not an error: the watches are then removed from this client only.
    ///
    /// # Errors
    /// If the server rejects the request, or there is no connection.
    pub fn remove_watches(&self, path: &str, kind: WatcherType, local: bool) -> Result<bool, ClientError> {
        let request = Request::RemoveWatches {
            path: path.into(),
            kind: Some(kind),
        };
        match self.write(&request) {
            Ok(_) => {
                self.session.forget_watches(kind, path);
                Ok(true)
            }
            Err(ClientError::NotConnected(_)) if local => Ok(self.session.forget_watches(kind, path)),
            Err(error) => Err(error),
        }
    }

    /// Changes the ensemble's membership, either incrementally (`joining` and `leaving`) or by giving the full list
    /// (`members`). Returns the new configuration and the Stat of the configuration node.
    ///
    /// # Errors
    /// If the server rejects the request, or there is no connection.
    pub fn reconfig(
        &self,
        joining: Option<&str>,
        leaving: Option<&str>,
        members: Option<&str>,
        config_id: i64,
    ) -> Result<(Option<Vec<u8>>, Stat), ClientError> {
        let body = self.write(&Request::Reconfig {
            joining: joining.map(Into::into),
            leaving: leaving.map(Into::into),
            new_members: members.map(Into::into),
            config_id,
        })?;
        Ok(response::data(&body)?)
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.session.end(End::Closed);
        if let Some(thread) = self.thread.take()
            && thread.is_finished()
        {
            // Join the session's thread only if it has already finished. If it is still resolving a host name or
            // connecting, it will soon stop by itself.
            let _ = thread.join();
        }
    }
}

/// Returns the request that [`Client::create`] sends.
pub fn create_request<'a>(
    path: Cow<'a, str>,
    data: Option<&'a [u8]>,
    acl: Vec<Acl>,
    mode: CreateMode,
    ttl_ms: i64,
) -> Request<'a> {
    let (op, ttl_ms) = match mode {
        CreateMode::Container => (OpCode::CreateContainer, -1),
        CreateMode::PersistentWithTtl | CreateMode::PersistentSequentialWithTtl => (OpCode::CreateTtl, ttl_ms),
        // Servers before 3.5 do not support create2.
        CreateMode::Persistent
        | CreateMode::Ephemeral
        | CreateMode::PersistentSequential
        | CreateMode::EphemeralSequential => (OpCode::Create, -1),
    };
    Request::Create(CreateRequest {
        op,
        path,
        data,
        acl: RequestedAcl::List(AclList::new(acl)),
        flags: mode.flags(),
        ttl_ms,
    })
}

fn request_timeout(session: &Session) -> Duration {
    REQUEST_TIMEOUT.max(session.timeout())
}

/// Returns the body of a reply, or an error if the server rejected the request.
fn accepted(reply: Reply) -> Result<Vec<u8>, ClientError> {
    if reply.code == 0 {
        Ok(reply.body)
    } else {
        Err(refusal(reply.code))
    }
}

fn refusal(code: i32) -> ClientError {
    ErrorCode::from_i32(code).map_or(ClientError::UnknownCode(code), ClientError::Refused)
}

/// Returns the path of a node's child.
pub fn child_path(parent: &str, name: &str) -> String {
    let parent = if parent == "/" { "" } else { parent };
    format!("{parent}/{name}")
}
