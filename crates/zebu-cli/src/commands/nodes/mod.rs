//! `zebu get`, `put`, `ls` and `rm`: single operations for scripts, with exact bytes and plain lines.

mod read;
mod write;

use std::io::{self, BufWriter, IsTerminal as _, Write};
use std::process::ExitCode;

use clap::{Args, Subcommand};
use serde_json::json;
use zebu_client::subtree::SubtreeError;
use zebu_client::{Client, ClientError};
use zebu_proto::ErrorCode;

use crate::common::exit_codes::{self, Codes, Failure, INVALID_ARGUMENTS};
use crate::common::locale::Encoded;
use crate::common::options::SessionOptions;
use crate::common::path::{Chroot, NodePath};
use crate::common::servers::{ServerOption, unreachable};
use crate::common::{acl, json};

pub(crate) const CODES: &Codes = &[
    (0, "the command succeeded"),
    (
        1,
        "no server is reachable, the znode is missing, the condition of --version or --new failed, or the request was \
         refused",
    ),
    INVALID_ARGUMENTS,
];

/// Commands for single znodes.
#[derive(Subcommand)]
pub(crate) enum Command {
    Get(read::Get),
    Put(write::Put),
    Ls(read::Ls),
    Rm(write::Rm),
}

impl Command {
    /// Runs the command.
    pub(crate) fn run(self) -> ExitCode {
        let plain = BufWriter::new(io::stdout().lock());
        let mut out: Box<dyn Write> = match io::stdout().is_terminal() {
            true => Box::new(Encoded(plain)),
            false => Box::new(plain),
        };
        let result = match &self {
            Self::Get(get) => get.run(&mut out),
            Self::Put(put) => put.run(&mut out),
            Self::Ls(ls) => ls.run(&mut out),
            Self::Rm(rm) => rm.run(&mut out),
        };
        let flushed = out.flush().map_err(Fault::Output);
        match result.and(flushed) {
            Ok(()) => ExitCode::SUCCESS,
            Err(fault) => fault.report(),
        }
    }
}

#[derive(Args)]
struct Options {
    #[command(flatten)]
    server: ServerOption,
    /// Print one JSON document, as `zebu shell --json` does.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    session: SessionOptions,
}

impl Options {
    /// Does the work in a new session, which sees all writes that were acknowledged before.
    fn in_session<T>(&self, work: impl FnOnce(&Client, &Chroot) -> Result<T, Fault>) -> Result<T, Fault> {
        let servers = self.server.or_local(&self.session.protection).parse()?;
        let unreachable = |error| unreachable(&servers, &error);
        let client = self.session.connector(&servers)?.connect(|_| {}).map_err(unreachable)?;
        let result = match client.sync("/") {
            Ok(()) | Err(ClientError::Refused(_)) => {
                let chroot = Chroot::new(servers.chroot.clone());
                chroot.warn_if_missing(&client);
                work(&client, &chroot).map_err(|fault| fault.with_identities(&client))
            }
            Err(error) => Err(unreachable(error).into()),
        };
        client.close();
        result
    }
}

/// Why a command has failed.
enum Fault {
    /// A request for the node with this path, as the user knows it, has failed. The last field is advice.
    Node(String, ClientError, String),
    /// The new node with this path has no ACL, for this reason.
    NewAcl(String, String),
    Other(Failure),
    Output(io::Error),
}

impl From<Failure> for Fault {
    fn from(failure: Failure) -> Self {
        Self::Other(failure)
    }
}

impl From<io::Error> for Fault {
    fn from(error: io::Error) -> Self {
        Self::Output(error)
    }
}

impl Fault {
    fn at(path: impl std::fmt::Display, error: ClientError) -> Self {
        Self::Node(path.to_string(), error, String::new())
    }

    fn of_write(path: impl std::fmt::Display, error: ClientError) -> Self {
        match error {
            ClientError::Refused(ErrorCode::NotReadOnly) => Self::at(path, error)
                .advised("the server lacks disk space or memory, or is being restored; zebu status says which"),
            _ => Self::at(path, error),
        }
    }

    fn of_listing(path: impl std::fmt::Display, error: ClientError) -> Self {
        match error {
            ClientError::Refused(ErrorCode::NotReadOnly) => Self::at(path, error).advised(
                "the server lacks the memory to list its children; raise the memory limit for a moment, and try again",
            ),
            _ => Self::at(path, error),
        }
    }

    fn of_subtree(error: SubtreeError, root: &NodePath, chroot: &Chroot) -> Self {
        match error {
            SubtreeError::Read(path, error) => Self::of_listing(chroot.strip(&path), error),
            SubtreeError::Write(path, error) => Self::of_write(chroot.strip(&path), error),
            SubtreeError::Session(error) => Self::at(root, error),
            error => Failure::of_server(error.to_string()).into(),
        }
    }

    fn advised(mut self, text: &str) -> Self {
        if let Self::Node(.., advice) = &mut self {
            *advice = format!("{advice}; {text}");
        }
        self
    }

    fn with_identities(mut self, client: &Client) -> Self {
        if let Self::Node(_, ClientError::Refused(ErrorCode::NoAuth), advice) = &mut self
            && let Some(seen) = acl::identities_seen(client)
        {
            *advice = format!("{advice}; {seen}");
        }
        self
    }

    fn report(self) -> ExitCode {
        let (path, error, advice) = match self {
            Self::Node(path, error, advice) => (path, error, advice),
            Self::NewAcl(path, why) => {
                return fail_at(&path, Some(ErrorCode::NoAuth), &format!("cannot create {path}: {why}"));
            }
            Self::Other(failure) => return exit_codes::fail(failure.code, failure.text),
            Self::Output(error) if error.kind() == io::ErrorKind::BrokenPipe => return ExitCode::SUCCESS,
            Self::Output(error) => return exit_codes::fail(1, format_args!("cannot write the output: {error}")),
        };
        let message = match error.code() {
            Some(ErrorCode::NoNode) => format!("{path} does not exist{advice}"),
            Some(ErrorCode::NodeExists) => format!("{path} already exists{advice}"),
            Some(ErrorCode::NotEmpty) => format!("{path} has children{advice}"),
            Some(ErrorCode::BadVersion) => format!("{path} has another version, which get --json shows{advice}"),
            Some(ErrorCode::NoChildrenForEphemerals) => format!("{path} would be below an ephemeral znode{advice}"),
            Some(ErrorCode::NoAuth) => format!("no permission for {path}; --auth-file and --user log in{advice}"),
            Some(ErrorCode::InvalidAcl) => format!(
                "{path}: the server does not know a scheme or an id of the ACL, and auth::PERMS needs a login{advice}"
            ),
            _ => format!("{path}: {error}{advice}"),
        };
        fail_at(&path, error.code(), &message)
    }
}

fn fail_at(path: &str, code: Option<ErrorCode>, message: &str) -> ExitCode {
    if !json::is_requested() {
        return exit_codes::fail(1, message);
    }
    let code = code.map(|code| format!("{code:?}"));
    json::print_error(&json!({ "code": code, "path": path, "message": message }));
    ExitCode::FAILURE
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_that_does_not_fit_into_the_memory_names_the_remedy() {
        let error = SubtreeError::Read("/p".into(), ClientError::Refused(ErrorCode::NotReadOnly));
        let fault = Fault::of_subtree(error, &NodePath::parse("/p").unwrap(), &Chroot::new(String::new()))
            .advised("3 were deleted");
        let Fault::Node(.., advice) = fault else { panic!() };
        assert!(advice.contains("raise the memory limit for a moment") && advice.ends_with("3 were deleted"));
    }
}
