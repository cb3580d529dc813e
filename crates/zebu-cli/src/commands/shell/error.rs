//! Shell command errors.
//!
//! The first line of each message starts with zkCli's wording, because scripts search for that text. A hint suggests
//! what to do next.

use std::io;

use thiserror::Error;
use zebu_client::subtree::cautions::PRICE;
use zebu_client::subtree::import::TOO_DEEP;
use zebu_client::subtree::{PROOF, SubtreeError};
use zebu_client::{ClientError, Loss};
use zebu_proto::ErrorCode;

use super::command::UsageError;
use super::script::Unclear;
use super::words::quote;
use crate::common::exit_codes::Failure;
use crate::common::path::NodePath;
use crate::common::protection::ProtectionError;

const LOG_HAS_CAUSE: &str = "the server's log names the cause";

/// Why a command failed.
#[derive(Debug, Error)]
#[non_exhaustive]
pub(crate) enum ShellError {
    /// The words are not a valid command.
    #[error("{error}")]
    Usage {
        /// What is wrong with the command.
        error: UsageError,
        /// First word of the command.
        name: Option<String>,
    },
    /// The server refused the request, or could not be reached.
    #[error("{}", describe(.error, .target))]
    Client {
        /// The client's error.
        error: ClientError,
        /// The node that the request refers to, if any.
        target: Target,
    },
    /// The command needs a session, but the session is closed.
    #[error("Not connected")]
    NotConnected,
    /// The node for which a quota was requested does not exist.
    #[error("{0} does not exist")]
    QuotaTarget(String),
    /// Servers do not support quotas on this node.
    #[error("cannot set a quota on {0}")]
    QuotaPlace(String),
    /// The quota would be nested: a node above or below this one already has a quota.
    #[error("{path} lies {relation} {other}, which has a quota")]
    QuotaNested {
        /// The node specified by the user.
        path: String,
        /// `above` or `below`.
        relation: &'static str,
        /// The node that already has a quota.
        other: String,
        /// Whether that node is outside of the chroot, so that `other` is its full path.
        is_outside: bool,
    },
    /// The node has no quota.
    #[error("quota for {0} does not exist.")]
    NoQuota(String),
    /// `setAcl -remove` would leave this node without an ACL, which servers refuse.
    #[error("{0} would have no ACL entry left; nothing was changed")]
    LastEntry(String),
    /// Servers never allow this node to be deleted.
    #[error("{0} cannot be deleted")]
    Undeletable(String),
    /// A recursive command failed after it had changed some nodes.
    #[error("{verb} {}{done} of {total} znodes, then: {error}", at_least(.error))]
    PartlyDone {
        /// `deleted` or `changed`.
        verb: &'static str,
        /// Number of nodes that were done before the error.
        done: usize,
        /// Total number of nodes.
        total: usize,
        /// Why the next request failed.
        error: Box<Self>,
    },
    /// An ACL has refused the command. The second field says for whom the server takes the user.
    #[error("{0}")]
    Stranger(Box<Self>, String),
    /// The user lacks permission to read some nodes.
    #[error("Insufficient permission : {first}{}", more(.count))]
    Denied {
        /// Path of the first unreadable node.
        first: String,
        /// Number of unreadable nodes.
        count: usize,
    },
    /// A subtree cannot be copied, moved, exported or imported.
    #[error(transparent)]
    Transfer(#[from] TransferError),
    /// `find -delete` has given up on this znode, although it matches.
    #[error("{0} matches, but was not deleted")]
    Undeleted(String),
    /// The command would change or watch a tree of the past.
    #[error("the tree of a past moment is read-only")]
    Frozen,
    /// The credentials or the tree that the options name cannot be loaded.
    #[error("{}", .0.text)]
    Options(Failure),
    /// TLS or SASL cannot be used with the given options and Java client settings.
    #[error(transparent)]
    Protection(#[from] ProtectionError),
    /// A file named in the command cannot be read.
    #[error("cannot read {path}: {source}")]
    File {
        /// Path of the file.
        path: String,
        /// The operating system's error.
        source: io::Error,
    },
    /// Commands cannot be read from the terminal or the pipe.
    #[error("cannot read commands: {0}")]
    Input(io::Error),
    /// It is unclear where a value in a script ends.
    #[error(transparent)]
    Script(Unclear),
    /// A signal has arrived, and the command has stopped where it could.
    #[error("interrupted")]
    Interrupted,
    /// More than one write of a script has got no answer, and the later lines may rely on them.
    #[error(
        "lines {0} to {1} may or may not have taken effect, because their answers were lost, so the script has stopped there"
    )]
    InDoubt(usize, usize),
    /// The session's thread cannot be started.
    #[error("cannot start a session: {0}")]
    Session(io::Error),
    /// Results cannot be written.
    #[error("cannot write the output: {0}")]
    Output(#[from] io::Error),
}

/// Why a subtree cannot be copied, moved, exported or imported.
#[derive(Debug, Error)]
pub(crate) enum TransferError {
    #[error(transparent)]
    Subtree(SubtreeError),
    /// A transfer without `-overwrite` is partly done, and needs `-keep` to accept its target.
    #[error(transparent)]
    Begun(SubtreeError),
    #[error("Node already exists: {0}")]
    Exists(String),
    #[error("Node already exists, and differs from the one in the source: {0}")]
    Differs(String),
    #[error(
        "Node already exists: {0}; another client has written it meanwhile, and it is kept. The other nodes were copied as far as possible"
    )]
    Overtaken(String),
    #[error("{0} is ephemeral now, or lies below such a znode. The other nodes were copied as far as possible")]
    Blocked(String),
    #[error("Node already exists, and cannot be read for a comparison: {0}")]
    Unreadable(String),
    #[error("{0}; nothing was changed")]
    Counters(String),
    #[error("a znode below {:.60} {TOO_DEEP}; nothing was changed", .0.rsplit_once('/').map_or("", |(parent, _)| parent))]
    TooDeep(String),
    #[error("{0} is too large for the server: it needs a request of {1} bytes; nothing was changed")]
    TooLarge(String, usize),
    #[error("import needs a file here, because standard input is a terminal or has the commands")]
    NoInput,
    #[error("cannot import {0}: {1}; nothing was changed")]
    Import(String, String),
    #[error("cannot write {0}: {1}")]
    Export(String, io::Error),
    #[error("{0}; nothing was exported")]
    Keeper(&'static str),
}

impl TransferError {
    fn hint(&self) -> Option<String> {
        let repeat = |option| {
            Some(format!(
                "once the cause is gone, the same command {option}does the rest. {PRICE}"
            ))
        };
        let hint = match self {
            Self::Exists(_) => {
                "nothing was changed; -keep adds only missing znodes, and finishes a command that has stopped half-way; -overwrite replaces data and ACLs, even the only copy of a znode that was already moved"
            }
            Self::Differs(_) => {
                "nothing was changed; a client may have changed either, or created it again after its move. If both are needed, as with two items of a queue, mv one to another name. Otherwise give the wrong one the data of the other, and its ACL if that differs. But if the ACL in the target ends in an extra cdwa entry, leave that ACL alone and do not copy the entry: mv needs it, and removes it. Then repeat the command"
            }
            Self::Unreadable(_) => {
                "nothing was changed; addauth or --auth-file presents credentials, and cp or import with -keep adds only missing znodes"
            }
            Self::Counters(..) => {
                "-counters raise makes any number of writes; -counters try or leave goes on without these numbers, which are then given out again"
            }
            Self::TooLarge(..) => "raise jute.maxbuffer on all servers, and beyond 64 MiB also --max-frame",
            Self::Keeper(_) => {
                "let ClickHouse rebuild its znodes with SYSTEM RESTORE REPLICA, or accept estimated counters with -counters try"
            }
            Self::NoInput => "import PATH FILE, or zebu shell import PATH < FILE",
            Self::Subtree(SubtreeError::Masked(_)) => {
                "addauth or --auth-file presents credentials; cp and export take another ACL with -acl"
            }
            Self::Subtree(SubtreeError::Unsteady(_)) => {
                "the result could mix values that never existed together. Stop the writers, or export one moment from a backup or a data directory with zebu shell --from, or accept such a result with -mixed"
            }
            Self::Subtree(SubtreeError::Inherit(..)) => {
                "nothing was changed; addauth or --auth-file presents credentials. Or create the parents first; cp and import also take an ACL with -acl"
            }
            Self::Begun(SubtreeError::PartlyMoved(..)) => {
                "once the cause is gone, the same command with -keep does the rest. Let no client write to the target until then, and no producer to the source: a new sequential znode can get the name of one on the other side"
            }
            Self::Begun(_) => return repeat("with -keep "),
            Self::Subtree(SubtreeError::PartlyWritten(..)) => return repeat(""),
            Self::Subtree(SubtreeError::PartlyMoved(..)) => {
                "once the cause is gone, the same command with -overwrite does the rest. First stop the clients of source and target, and delete the moved znodes that they have created again in the source. Rename the sequential znodes that they have created in the target: where both have a znode, the target gets the data and ACL of the source"
            }
            Self::Subtree(SubtreeError::Ephemeral(path)) if path.contains(PROOF) => {
                "nothing was changed; this znode is of another mv or find -delete. If that was killed, the znode goes when its session expires: try again then"
            }
            Self::Subtree(
                SubtreeError::Stopped | SubtreeError::Write(..) | SubtreeError::Ephemeral(_) | SubtreeError::Expires(_),
            ) => "nothing was changed",
            Self::Subtree(SubtreeError::Twins(..)) => {
                "nothing was changed; unless it is a mere copy, mv the first one to another name; otherwise delete it. Then repeat the command"
            }
            Self::Subtree(SubtreeError::Changed(_)) => {
                "nothing was changed; stop the clients that write there, and try again"
            }
            Self::Overtaken(_) => return Some(format!("-overwrite replaces data and ACLs. {PRICE}")),
            Self::Subtree(_) | Self::Blocked(_) | Self::TooDeep(_) | Self::Import(..) | Self::Export(..) => {
                return None;
            }
        };
        Some(hint.into())
    }
}

impl From<SubtreeError> for ShellError {
    fn from(error: SubtreeError) -> Self {
        match error {
            SubtreeError::Session(error) => error.into(),
            SubtreeError::Read(path, error) => Self::on(error, Target::Read(path)),
            error => TransferError::Subtree(error).into(),
        }
    }
}

/// What a request operates on: either a node or the session itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Target {
    /// The request has no target node. An example is `whoami`.
    #[default]
    Session,
    /// A login, with what to say if the server refuses it.
    Login(&'static str),
    /// A node to read.
    Read(String),
    /// A node to change.
    Write(String),
    /// A node to create.
    Create(String),
    /// A node to change or create, with a value that may exceed the server's limit.
    Large(String),
}

impl Target {
    /// The server gives no reason for refusing a login, but the login itself shows some.
    pub(crate) fn login(scheme: &str, auth: &str) -> Self {
        Self::Login(match scheme {
            "digest" if !auth.contains(':') => "digest takes user:password",
            "sasl" => "addauth cannot log in by SASL; start the shell with --user or --jaas",
            _ => LOG_HAS_CAUSE,
        })
    }

    pub(crate) fn path(&self) -> Option<&str> {
        match self {
            Self::Session | Self::Login(_) => None,
            Self::Read(path) | Self::Write(path) | Self::Create(path) | Self::Large(path) => Some(path),
        }
    }
}

/// Attaches a request's target to its error.
pub(crate) trait On<T> {
    /// Tags the error with the path of the node that could not be read.
    fn reading(self, path: impl Into<String>) -> Result<T, ShellError>;
    /// Tags the error with the path of the node that could not be changed.
    fn writing(self, path: impl Into<String>) -> Result<T, ShellError>;
    /// Tags the error with the path of the node that could not be created.
    fn creating(self, path: impl Into<String>) -> Result<T, ShellError>;
}

impl<T> On<T> for Result<T, ClientError> {
    fn reading(self, path: impl Into<String>) -> Result<T, ShellError> {
        self.map_err(|error| ShellError::on(error, Target::Read(path.into())))
    }

    fn writing(self, path: impl Into<String>) -> Result<T, ShellError> {
        self.map_err(|error| ShellError::on(error, Target::Write(path.into())))
    }

    fn creating(self, path: impl Into<String>) -> Result<T, ShellError> {
        self.map_err(|error| ShellError::on(error, Target::Create(path.into())))
    }
}

impl From<ClientError> for ShellError {
    fn from(error: ClientError) -> Self {
        Self::on(error, Target::Session)
    }
}

impl From<UsageError> for ShellError {
    fn from(error: UsageError) -> Self {
        Self::Usage { error, name: None }
    }
}

impl ShellError {
    pub(crate) const fn on(error: ClientError, target: Target) -> Self {
        Self::Client { error, target }
    }

    /// Replaces the path in a server's answer.
    pub(crate) fn with_path(self, shown: impl Fn(&str) -> String) -> Self {
        let Self::Client { error, target } = self else {
            return self;
        };
        let target = match target {
            Target::Session | Target::Login(_) => target,
            Target::Read(path) => Target::Read(shown(&path)),
            Target::Write(path) => Target::Write(shown(&path)),
            Target::Create(path) => Target::Create(shown(&path)),
            Target::Large(path) => Target::Large(shown(&path)),
        };
        Self::on(error, target)
    }

    /// Notes how many nodes a recursive command had done before this error.
    pub(crate) fn after(self, verb: &'static str, done: usize, total: usize) -> Self {
        match done {
            0 if total == 1 || at_least(&self).is_empty() => self,
            _ => Self::PartlyDone {
                verb,
                done,
                total,
                error: Box::new(self),
            },
        }
    }

    /// Notes that the request was large, if the server's answer can mean that.
    pub(crate) fn of_large_request(self) -> Self {
        match self {
            Self::Client {
                error: error @ ClientError::Refused(ErrorCode::BadArguments),
                target: Target::Write(path) | Target::Create(path),
            } => Self::on(error, Target::Large(path)),
            other => other,
        }
    }

    /// Returns whether this error means that the program reading our output has closed the pipe. That does not count as
    /// a failure.
    pub(crate) fn is_broken_pipe(&self) -> bool {
        matches!(self, Self::Output(error) if error.kind() == io::ErrorKind::BrokenPipe)
    }

    /// Returns the server's error code, if there is one.
    pub(crate) fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Client { error, .. } => error.code(),
            Self::PartlyDone { error, .. } | Self::Stranger(error, _) => error.code(),
            Self::Denied { .. } | Self::Transfer(TransferError::Subtree(SubtreeError::Inherit(..))) => {
                Some(ErrorCode::NoAuth)
            }
            Self::Frozen => Some(ErrorCode::NotReadOnly),
            Self::Transfer(TransferError::Exists(_)) => Some(ErrorCode::NodeExists),
            Self::Transfer(TransferError::Subtree(SubtreeError::Write(_, error))) => error.code(),
            Self::Transfer(_)
            | Self::Options(_)
            | Self::Usage { .. }
            | Self::NotConnected
            | Self::QuotaTarget(_)
            | Self::QuotaPlace(_)
            | Self::QuotaNested { .. }
            | Self::NoQuota(_)
            | Self::LastEntry(_)
            | Self::Undeletable(_)
            | Self::Undeleted(_)
            | Self::Protection(_)
            | Self::File { .. }
            | Self::Input(_)
            | Self::Script(_)
            | Self::Interrupted
            | Self::InDoubt(..)
            | Self::Session(_)
            | Self::Output(_) => None,
        }
    }

    /// Returns the path of the node that the error refers to.
    pub(crate) fn path(&self) -> Option<&str> {
        match self {
            Self::Client { target, .. } => target.path(),
            Self::QuotaTarget(path)
            | Self::QuotaPlace(path)
            | Self::QuotaNested { path, .. }
            | Self::NoQuota(path)
            | Self::LastEntry(path)
            | Self::Undeletable(path)
            | Self::Undeleted(path)
            | Self::Transfer(TransferError::Exists(path))
            | Self::Denied { first: path, .. } => Some(path),
            Self::PartlyDone { error, .. } | Self::Stranger(error, _) => error.path(),
            Self::Transfer(_)
            | Self::Frozen
            | Self::Options(_)
            | Self::Usage { .. }
            | Self::NotConnected
            | Self::Protection(_)
            | Self::File { .. }
            | Self::Input(_)
            | Self::Script(_)
            | Self::Interrupted
            | Self::InDoubt(..)
            | Self::Session(_)
            | Self::Output(_) => None,
        }
    }

    /// Returns advice for the user.
    pub(crate) fn hint(&self) -> Option<String> {
        match self {
            Self::Usage { error, name } => error.hint(name.as_deref()),
            Self::Client { error, target } => hint(error, target),
            Self::Stranger(error, seen) => Some(error.hint().map_or_else(|| seen.clone(), |hint| format!("{hint}; {seen}"))),
            Self::NotConnected => Some("connect HOST:PORT opens a session".into()),
            Self::QuotaTarget(path) => Some(format!("create {} first", quote(path))),
            Self::QuotaNested { is_outside: true, .. } => Some("that znode is outside of the chroot".into()),
            Self::QuotaNested { other, .. } => Some(format!("delquota {} removes that quota", quote(other))),
            Self::NoQuota(path) => Some(format!("setquota -N 1000 {} sets one", quote(path))),
            Self::QuotaPlace(_) => Some("only znodes below the root and outside of /zookeeper can have one".into()),
            Self::LastEntry(_) => Some("add another entry first, or delete the znode".into()),
            Self::Undeletable(_) => Some("name a znode below it".into()),
            Self::PartlyDone { verb: "deleted", .. } => Some("run the same command again to delete the rest".into()),
            Self::PartlyDone { .. } => {
                Some("run the same command again without -v, with a login that has the admin permission under the old and the new ACLs, or as the superuser".into())
            }
            Self::Denied { first, .. } => Some(format!(
                "getAcl {first} shows who has permission; addauth presents credentials"
            )),
            Self::Protection(error) => error.hint().map(Into::into),
            Self::Transfer(error) => error.hint(),
            Self::Frozen => Some("zebu restore --path brings znodes back; connect HOST:PORT opens a session".into()),
            Self::Options(_)
            | Self::Undeleted(_)
            | Self::File { .. }
            | Self::Input(_)
            | Self::Script(_)
            | Self::Interrupted
            | Self::InDoubt(..)
            | Self::Session(_)
            | Self::Output(_) => None,
        }
    }
}

const fn at_least(error: &ShellError) -> &'static str {
    match error {
        ShellError::Client { error, .. } if error.is_in_doubt() => "at least ",
        _ => "",
    }
}

fn more(count: &usize) -> String {
    match count.saturating_sub(1) {
        0 => String::new(),
        others => format!(" and {others} more"),
    }
}

/// Returns the message for a client error.
fn describe(error: &ClientError, target: &Target) -> String {
    let (Some(code), Some(path)) = (error.code(), target.path()) else {
        return match error.code() {
            Some(ErrorCode::AuthFailed) => "Authentication failed".into(),
            _ => error.to_string(),
        };
    };
    match code {
        ErrorCode::NoNode => format!("Node does not exist: {path}"),
        ErrorCode::NodeExists => format!("Node already exists: {path}"),
        ErrorCode::NotEmpty => format!("Node not empty: {path}"),
        ErrorCode::NoChildrenForEphemerals => format!("Ephemerals cannot have children: {path}"),
        ErrorCode::NotReadOnly => format!("Not a read-only call: {path}"),
        ErrorCode::InvalidAcl => format!("Acl is not valid : {path}"),
        ErrorCode::NoAuth => format!("Insufficient permission : {path}"),
        ErrorCode::BadArguments => format!("Arguments are not valid : {path}"),
        ErrorCode::BadVersion => format!("version No is not valid : {path}"),
        ErrorCode::QuotaExceeded => format!("Quota has exceeded : {path}"),
        ErrorCode::NoWatcher => format!("No such watcher for {path}"),
        _ => format!("{error}: {path}"),
    }
}

/// Returns advice for a client error.
fn hint(error: &ClientError, target: &Target) -> Option<String> {
    if let Some(code) = error.code() {
        return hint_for_code(code, target);
    }
    match error {
        ClientError::NotConnected(Loss::Io { .. } | Loss::Pending | Loss::NoSession) => Some(
            "is a server running there? zebu serve starts one; -s HOST:PORT (or connect HOST:PORT) names another"
                .into(),
        ),
        ClientError::NotConnected(Loss::Closed) => Some(
            "the server may be starting, without a quorum, or at its limit of connections (maxClientCnxns): try again, or see zebu status. A port for TLS needs --trust-store"
                .into(),
        ),
        ClientError::NotConnected(Loss::NotServing(_)) => Some(
            "it may also be starting, or at its limit of connections (maxClientCnxns). A port for TLS needs --trust-store".into(),
        ),
        ClientError::NotConnected(loss) | ClientError::ConnectionLost(loss)
            if matches!(loss, Loss::Garbage(_) | Loss::UnexpectedReply { .. }) =>
        {
            Some("check that this is the client port of a ZooKeeper server".into())
        }
        ClientError::NotConnected(Loss::FrameLength { .. }) => {
            Some("check that this is the client port of a ZooKeeper server. A port for TLS needs --trust-store".into())
        }
        ClientError::ConnectionLost(Loss::FrameLength { length, .. }) if *length > 0 => {
            Some(format!("allow it with --max-frame {length}"))
        }
        ClientError::ConnectionLost(_) | ClientError::Timeout(_) => match target {
            Target::Write(path) | Target::Create(path) | Target::Large(path) => Some(format!(
                "the change may or may not have been made: check with stat {path}, or for a sequential znode with ls of its parent. A Java server also closes the connection if a request exceeds its jute.maxbuffer"
            )),
            Target::Session | Target::Login(_) | Target::Read(_) => Some("try again".into()),
        },
        ClientError::SessionExpired | ClientError::AuthFailed | ClientError::Login(_) | ClientError::Closed => {
            Some("connect opens a new session".into())
        }
        ClientError::RequestTooLarge { bytes, .. } => Some(format!(
            "allow it with --max-frame {bytes}, and with jute.maxbuffer on the server"
        )),
        ClientError::NotConnected(_)
        | ClientError::Refused(_)
        | ClientError::UnknownCode(_)
        | ClientError::Answer(_) => None,
    }
}

fn hint_for_code(code: ErrorCode, target: &Target) -> Option<String> {
    let path = target.path().unwrap_or("/");
    let parent = NodePath::parse(path).map_or_else(|_| "/".to_owned(), |path| path.parent().to_owned());
    // Without quotes, a path with a blank would name another node.
    let (path, parent) = (quote(path), quote(&parent));
    Some(match code {
        ErrorCode::NoNode if matches!(target, Target::Create(_)) && parent == "/" => {
            "the chroot does not exist; check the path after the servers, or connect without it and create it".into()
        }
        ErrorCode::NoNode if matches!(target, Target::Create(_)) => format!("create {parent} first"),
        ErrorCode::NoNode if path == "/" => "the chroot does not exist; connect without it and create it".into(),
        ErrorCode::NoNode => format!("ls {parent} lists the existing znodes"),
        ErrorCode::NodeExists => format!("set {path} changes its data"),
        ErrorCode::NotEmpty => format!("deleteall {path} deletes it and all below it"),
        ErrorCode::NoChildrenForEphemerals => "ephemeral znodes have no children; create the parent without -e".into(),
        ErrorCode::NotReadOnly => "the server has no quorum, or lacks disk space or memory; zebu status says which".into(),
        ErrorCode::InvalidAcl => {
            "the server does not know the scheme or the id; auth::PERMS needs an addauth first; sasl and x509 need an authProvider line in zoo.cfg".into()
        }
        ErrorCode::NoAuth => format!("getAcl {path} shows who has permission; addauth presents credentials"),
        ErrorCode::BadVersion => format!("stat {path} shows the current version; without -v the version is not checked"),
        ErrorCode::QuotaExceeded => format!("listquota on {path} or a znode above it shows the limits"),
        ErrorCode::BadArguments if matches!(target, Target::Large(_)) => {
            "the request may exceed the server's jute.maxbuffer; nothing was changed".into()
        }
        ErrorCode::NoWatcher => "watches belong to the session that set them".into(),
        ErrorCode::Unimplemented if matches!(target, Target::Create(_)) => "a ttl needs extendedTypesEnabled=true on the server".into(),
        ErrorCode::Unimplemented => "the server does not support this: reconfig needs an ensemble, and some commands a newer release".into(),
        ErrorCode::AuthFailed if let Target::Login(hint) = target => (*hint).into(),
        ErrorCode::AuthFailed => LOG_HAS_CAUSE.into(),
        ErrorCode::ReconfigDisabled => "reconfigEnabled=true in the servers' configuration allows it".into(),
        ErrorCode::ReconfigInProgress => "another change is in progress; try again later".into(),
        ErrorCode::NewConfigNoQuorum => "start the new members first, and let them catch up".into(),
        ErrorCode::EphemeralOnLocalSession => {
            "localSessionsUpgradingEnabled=true in the servers' configuration allows it".into()
        }
        _ => return None,
    })
}
