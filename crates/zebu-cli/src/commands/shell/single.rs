//! The commands that take exactly one request. Request and result are apart, so that a script can send ahead.

use zebu_client::{ClientError, create_request};
use zebu_proto::client::{Request, response};
use zebu_proto::jute::DecodeError;
use zebu_proto::{AclList, RequestedAcl};

use super::command::{Command, Create};
use super::error::{On as _, ShellError};
use super::outcome::Outcome;
use crate::common::path::{Chroot, NodePath};
use crate::common::value;

/// The body of a reply, or why there is none.
pub(super) type Reply = Result<Vec<u8>, ClientError>;

/// Returns the request of a command, if it has just one.
pub(super) fn request<'c>(command: &'c Command, chroot: &Chroot) -> Option<Request<'c>> {
    let full = |path: &NodePath| chroot.full(path).into();
    Some(match command {
        Command::Create(create) => {
            let Create {
                data,
                acl,
                mode,
                ttl_ms,
                ..
            } = create;
            create_request(
                path_to_create(create, chroot).into(),
                data.as_deref(),
                acl.clone(),
                *mode,
                *ttl_ms,
            )
        }
        &Command::Delete { ref path, version } => Request::Delete {
            path: full(path),
            version,
        },
        &Command::Get { ref path, watch, .. } => Request::GetData {
            path: full(path),
            watch,
        },
        Command::GetAcl { path, .. } => Request::GetAcl { path: full(path) },
        Command::GetAllChildrenNumber { path } => Request::GetAllChildrenNumber { path: full(path) },
        &Command::Ls {
            ref path,
            watch,
            recursive: false,
            ..
        } => Request::GetChildren2 {
            path: full(path),
            watch,
        },
        Command::Set {
            path, data, version, ..
        } => Request::SetData {
            path: full(path),
            data: Some(data),
            version: *version,
        },
        Command::SetAcl {
            path,
            acl,
            version,
            recursive: false,
            ..
        } => Request::SetAcl {
            path: full(path),
            acl: RequestedAcl::List(AclList::new(acl.clone())),
            version: *version,
        },
        &Command::Stat { ref path, watch } => Request::Exists {
            path: full(path),
            watch,
        },
        Command::Sync { path } => Request::Sync { path: Some(full(path)) },
        _ => return None,
    })
}

/// Returns whether the command's [`request`] may change the tree, and so must not be repeated.
pub(super) const fn is_write(command: &Command) -> bool {
    written_path(command).is_some()
}

/// Returns the znode that the command's [`request`] changes.
pub(super) const fn written_path(command: &Command) -> Option<&NodePath> {
    match command {
        Command::Create(Create { path, .. })
        | Command::Delete { path, .. }
        | Command::Set { path, .. }
        | Command::SetAcl { path, .. } => Some(path),
        _ => None,
    }
}

/// Returns the result of a command that has a [`request`].
pub(super) fn outcome(command: Command, chroot: &Chroot, reply: Reply) -> Result<Outcome, ShellError> {
    let stat_of = |path: NodePath, stat, show_stat| Outcome::Stat {
        path: path.to_string(),
        stat,
        show_stat,
    };
    Ok(match command {
        Command::Create(create) => {
            let by_size = by_size(
                &path_to_create(&create, chroot),
                create.data.as_deref().unwrap_or_default(),
            );
            let created = decode(reply, response::path).creating(create.path.as_str());
            Outcome::Created(chroot.strip(&created.map_err(by_size)?).to_owned())
        }
        Command::Delete { path, .. } => reply.writing(path.as_str()).map(|_| Outcome::Done)?,
        Command::Get {
            path,
            form,
            stat: show_stat,
            ..
        } => {
            let (data, stat) = decode(reply, response::data).reading(path.as_str())?;
            Outcome::Data {
                path: path.to_string(),
                data,
                form,
                stat,
                show_stat,
            }
        }
        Command::GetAcl { path, stat: show_stat } => {
            let (acl, stat) = decode(reply, response::acl).reading(path.as_str())?;
            Outcome::Acl {
                path: path.to_string(),
                acl,
                stat,
                show_stat,
            }
        }
        Command::GetAllChildrenNumber { path } => {
            let number = decode(reply, response::all_children_number).reading(path.as_str())?;
            Outcome::Count(usize::try_from(number).unwrap_or(0))
        }
        Command::Ls {
            path, stat: show_stat, ..
        } => {
            let (mut children, stat) = decode(reply, response::children).reading(path.as_str())?;
            children.sort_unstable();
            Outcome::Children {
                path: path.to_string(),
                children,
                stat,
                show_stat,
            }
        }
        Command::Set {
            path,
            data,
            stat: shows,
            ..
        } => {
            let stat = decode(reply, response::stat).writing(path.as_str());
            let stat = stat.map_err(by_size(&chroot.full(&path), &data))?;
            stat_of(path, stat, shows)
        }
        Command::SetAcl { path, stat: shows, .. } => {
            let stat = decode(reply, response::stat).writing(path.as_str())?;
            stat_of(path, stat, shows)
        }
        Command::Stat { path, .. } => {
            let stat = decode(reply, response::stat).reading(path.as_str())?;
            stat_of(path, stat, true)
        }
        Command::Sync { path } => reply.reading(path.as_str()).map(|_| Outcome::Synced)?,
        _ => Outcome::Done,
    })
}

fn decode<T>(reply: Reply, decode: fn(&[u8]) -> Result<T, DecodeError>) -> Result<T, ClientError> {
    Ok(decode(&reply?)?)
}

/// Under the chroot `/app`, `create -s /` must create `/app/0000000001`, not `/app0000000001`. The server simply appends the
/// sequence number to the path, so the path gets a trailing slash.
fn path_to_create(Create { path, mode, .. }: &Create, chroot: &Chroot) -> String {
    match path.as_str() == "/" && !chroot.is_root() && mode.is_sequential() {
        true => chroot.full(path) + "/",
        false => chroot.full(path),
    }
}

/// Returns what marks the error of a write with this value.
fn by_size(full: &str, data: &[u8]) -> fn(ShellError) -> ShellError {
    match full.len() + data.len() > value::SMALL_BYTES_MAX {
        true => ShellError::of_large_request,
        false => |error| error,
    }
}
