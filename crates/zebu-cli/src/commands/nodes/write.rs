//! `zebu put` and `zebu rm`.

use std::ffi::OsString;
use std::io::{self, IsTerminal as _, Write};

use clap::Args;
use serde_json::json;
use zebu_client::inherit::{InheritError, NewZnode};
use zebu_client::subtree::import::TOO_DEEP;
use zebu_client::{ClientError, acl, subtree};
use zebu_proto::{CreateMode, ErrorCode, Perms};

use super::{CODES, Fault, Options};
use crate::common::exit_codes::{self, Failure};
use crate::common::new_acl::{self, AclOption};
use crate::common::path::{NodePath, argument};
use crate::common::size::size;
use crate::common::value::{self, SMALL_BYTES_MAX};
use crate::common::{json, locale};

/// How often `put` tries again while other clients create and delete the node or its parents.
const ATTEMPTS_MAX: usize = 10;
const UNKNOWN_OUTCOME: &str = "the change may or may not have been made";

/// Set the value of a znode, byte for byte.
///
/// If the znode or its parents are missing, they are created with the ACL of the nearest existing ancestor.
#[derive(Args)]
#[command(after_help = exit_codes::help("Examples:
  zebu put /app/greeting 'hello world'
  zebu put /app/config <app.conf
  zebu put --new /app/owner ann          # only if the znode is missing
  zebu put --version 0 /app/owner bob    # only if nobody has changed it since", CODES))]
pub(crate) struct Put {
    /// The path of the znode.
    #[arg(value_parser = argument())]
    path: NodePath,
    /// The new value. If you omit it or give -, the value is read from standard input.
    #[arg(allow_negative_numbers = true)]
    value: Option<OsString>,
    /// Write only if the znode has this data version. `zebu get --json` shows the version.
    #[arg(short, long, value_name = "N", alias = "if-version", value_parser = parse_version, allow_negative_numbers = true)]
    version: Option<i32>,
    /// Write only if the znode does not exist yet.
    #[arg(long, conflicts_with = "version")]
    new: bool,
    #[command(flatten)]
    acl: AclOption,
    #[command(flatten)]
    options: Options,
}

impl Put {
    pub(super) fn run(&self, out: &mut dyn Write) -> Result<(), Fault> {
        let acl = self.acl.parse()?;
        let value = self.value()?;
        let version = self.options.in_session(|client, chroot| {
            let full = chroot.full(&self.path);
            if zebu_tree::is_too_deep(&full) && !matches!(client.exists(&full, false), Ok(Some(_))) {
                return Err(Failure::of_server(format!("the znode {TOO_DEEP}")).into());
            }
            let (given, needed, mut parents) = (acl.as_deref(), Perms::READ.union(Perms::WRITE), 0);
            let znode = NewZnode {
                client,
                path: &full,
                given,
                needed,
            };
            self.check_acl(&znode)?;
            self.write(&znode, &value, &mut parents).map_err(|error| {
                let InheritError::Client(error) = error else {
                    return Fault::NewAcl(self.path.to_string(), new_acl::explain(&error));
                };
                let limit = format!(
                    "the server's jute.maxbuffer may be too small for {}",
                    size(value.len() as u64)
                );
                let is_large = full.len() + value.len() > SMALL_BYTES_MAX;
                let advice = match &error {
                    ClientError::Refused(ErrorCode::BadArguments) if is_large => limit,
                    ClientError::ConnectionLost(_) if is_large => format!("{UNKNOWN_OUTCOME}, or {limit}"),
                    ClientError::ConnectionLost(_) | ClientError::Timeout(_) => UNKNOWN_OUTCOME.to_owned(),
                    _ if parents > 0 => format!("{parents} of its parents were created before"),
                    _ => return Fault::of_write(&self.path, error),
                };
                Fault::of_write(&self.path, error).advised(&advice)
            })
        })?;
        if self.options.json {
            let result =
                json!({ "path": self.path.as_str(), "created": version.is_none(), "version": version.unwrap_or(0) });
            writeln!(out, "{}", json::escaped(result))?;
        }
        Ok(())
    }

    fn value(&self) -> Result<Vec<u8>, Failure> {
        if let Some(value) = self.value.as_ref().filter(|value| *value != "-") {
            let value = locale::typed(value.as_encoded_bytes());
            return value
                .map(Vec::from)
                .map_err(|error| Failure::of_arguments(error.to_string()));
        }
        if io::stdin().is_terminal() && !self.options.json {
            json::note("Type the value, and end it with control-D.".to_owned());
        }
        value::read_input().map_err(|error| Failure::of_server(format!("cannot read standard input: {error}")))
    }

    /// Refuses to store the value in an existing znode that is more open than the user has asked for.
    fn check_acl(&self, znode: &NewZnode<'_>) -> Result<(), Fault> {
        let Some(given) = znode.given.filter(|_| !self.new) else {
            return Ok(());
        };
        match znode.client.acl(znode.path) {
            Ok((found, _)) if !acl::is_within(&found, given) => Err(Failure::of_server(format!(
                "{} exists, and its ACL allows more than --acl; change it with setAcl in zebu shell, or leave out --acl",
                self.path
            ))
            .into()),
            Ok(_) | Err(ClientError::Refused(ErrorCode::NoNode | ErrorCode::NoAuth)) => Ok(()),
            Err(error) => Err(Fault::at(&self.path, error)),
        }
    }

    /// Returns the new version, or `None` if the node was created. Counts the `parents` that it creates.
    fn write(&self, znode: &NewZnode<'_>, value: &[u8], parents: &mut usize) -> Result<Option<i32>, InheritError> {
        let (client, path) = (znode.client, znode.path);
        let mut conflict = ErrorCode::NoNode;
        for _ in 0..ATTEMPTS_MAX {
            if !self.new {
                match client.set_data(path, Some(value), self.version.unwrap_or(-1)) {
                    Err(ClientError::Refused(ErrorCode::NoNode)) if self.version.is_none() => {}
                    result => return Ok(Some(result?.version)),
                }
            }
            let create = |acl| client.create(path, Some(value), acl, CreateMode::Persistent, -1);
            match znode.create(parents, |acl| create(acl).map(drop)) {
                Err(InheritError::Client(ClientError::Refused(ErrorCode::NoNode))) => {}
                Err(InheritError::Client(ClientError::Refused(code @ ErrorCode::NodeExists))) if !self.new => {
                    conflict = code
                }
                result => return result.map(|()| None),
            }
        }
        Err(ClientError::Refused(conflict).into())
    }
}

/// Delete a znode.
#[derive(Args)]
#[command(after_help = exit_codes::help("Examples:
  zebu rm /app/greeting
  zebu rm --version 1 /app/owner    # only with this data version
  zebu rm -rf /app                  # with all znodes below, if it exists", CODES))]
pub(crate) struct Rm {
    /// The path of the znode.
    #[arg(value_parser = argument())]
    path: NodePath,
    /// Also delete all descendants, including ephemeral ones.
    #[arg(short, long, short_alias = 'R')]
    recursive: bool,
    /// Succeed if the znode does not exist.
    #[arg(short, long)]
    force: bool,
    /// Delete only if the znode has this data version. `zebu get --json` shows the version.
    #[arg(short, long, value_name = "N", alias = "if-version", value_parser = parse_version, allow_negative_numbers = true)]
    version: Option<i32>,
    #[command(flatten)]
    options: Options,
}

impl Rm {
    pub(super) fn run(&self, out: &mut dyn Write) -> Result<(), Fault> {
        let mut deleted = 0;
        let result = self.options.in_session(|client, chroot| {
            let full = chroot.full(&self.path);
            // Below a chroot, `/` is an ordinary node. But an empty variable in `rm -r "/$APP"` must not delete everything.
            if self.path.as_str() == "/" || ["/zookeeper", zebu_tree::CONFIG, "/zookeeper/quota"].contains(&&*full) {
                return Err(
                    Failure::of_server(format!("{} cannot be deleted; name a znode below it", self.path)).into(),
                );
            }
            let version = self.version.unwrap_or(-1);
            if self.recursive {
                let removed = subtree::remove(
                    client,
                    &full,
                    subtree::Extent::Whole,
                    version,
                    &mut |_| Ok(()),
                    &mut deleted,
                );
                return removed.map_err(|error| Fault::of_subtree(error, &self.path, chroot));
            }
            client
                .delete(&full, version)
                .map_err(|error| Fault::at(&self.path, error))?;
            deleted = 1;
            Ok(())
        });
        if let Err(fault) = result {
            let Fault::Node(path, error, _) = &fault else {
                return Err(fault);
            };
            match error {
                _ if deleted > 0 && error.is_in_doubt() => {
                    return Err(fault.advised(&format!("at least {deleted} znodes were deleted before")));
                }
                _ if deleted > 0 => return Err(fault.advised(&format!("{deleted} znodes were deleted before"))),
                ClientError::Refused(ErrorCode::NoNode) if self.force && path == self.path.as_str() => {}
                ClientError::Refused(ErrorCode::NotEmpty) if !self.recursive => {
                    return Err(fault.advised("-r deletes them too"));
                }
                ClientError::ConnectionLost(_) | ClientError::Timeout(_) => return Err(fault.advised(UNKNOWN_OUTCOME)),
                _ => return Err(fault),
            }
        }
        if self.options.json {
            writeln!(
                out,
                "{}",
                json::escaped(json!({ "path": self.path.as_str(), "deleted": deleted }))
            )?;
        }
        Ok(())
    }
}

/// To a server, -1 means any version. A condition that always holds would hide a mistake in a script.
fn parse_version(text: &str) -> Result<i32, &'static str> {
    let version = text.parse().ok().filter(|version| *version != -1);
    version.ok_or("expected the data version of the znode, as get --json shows it")
}
