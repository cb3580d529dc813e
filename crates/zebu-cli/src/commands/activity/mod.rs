//! Commands that show who does what.
//!
//! zebu servers answer control requests with their statistics. Of other servers, `connections` gets the list of clients.

mod connections;
mod load;
mod screen;
mod top;
mod who;

use std::process::ExitCode;

use zebu_client::Servers;
use zebu_client::control::{Request, WithAuth};
use zebu_client::ensemble::{Ask, CallError, Seen, Survey, in_parallel};
use zebu_client::words::Product;
use zebu_proto::{Secret, Sid};

use crate::common::exit_codes::{Codes, Failure, INVALID_ARGUMENTS, fail};
use crate::common::options;
use crate::common::output::print;
use crate::common::protection::ProtectionOptions;
use crate::common::servers::ServerOption;

/// Commands that show who does what.
#[derive(clap::Subcommand)]
pub(crate) enum Command {
    Top(top::Top),
    Who(who::Who),
}

impl Command {
    /// Runs the command.
    pub(crate) fn run(self) -> ExitCode {
        let result = match self {
            Self::Top(top) => top.run(),
            Self::Who(who) => who.run(),
        };
        let Err(failure) = result else { return ExitCode::SUCCESS };
        fail(failure.code, one_line(&failure.text))
    }
}

/// The exit codes of `zebu top`.
pub(crate) const TOP_CODES: &Codes = &[
    (0, "every server has answered, or you have left the live view"),
    (1, "a server has not answered"),
    INVALID_ARGUMENTS,
];

/// The exit codes of `zebu who`.
pub(crate) const WHO_CODES: &Codes = &[
    (0, "a session owns the znode or one of its children"),
    (1, "the znode does not exist, has no owner, or cannot be read"),
    INVALID_ARGUMENTS,
];

/// The options of both commands.
#[derive(clap::Args)]
struct Options {
    #[command(flatten)]
    server: ServerOption,
    /// Print JSON instead of text.
    #[arg(long)]
    json: bool,
    /// Admin port of the Java servers. The command normally asks a Java server for its list of clients with the
    /// four-letter word `cons`. If the server does not allow that word, the command gets the list from this port.
    #[arg(long, value_name = "PORT", default_value_t = 8080)]
    admin_port: u16,
    /// Time limit for each answer. A number alone means milliseconds.
    #[arg(long, value_name = "TIME", default_value = "3s", value_parser = options::timeout_ms(options::ANSWER_MS_MAX))]
    timeout: u32,
    #[command(flatten)]
    protection: ProtectionOptions,
}

/// The servers of an ensemble, and how to ask them.
struct Ensemble {
    ask: Ask,
    login: Option<Secret>,
    admin_port: u16,
    named: Servers,
    members: Vec<Seen>,
    /// Ids of members whose client address is unknown.
    unplaced: Vec<Sid>,
}

impl Ensemble {
    fn find(options: &Options, named: Servers) -> Result<Self, Failure> {
        let mut ensemble = Self {
            named,
            ask: options.protection.ask(options.timeout)?,
            login: options.protection.digest()?,
            admin_port: options.admin_port,
            members: Vec::new(),
            unplaced: Vec::new(),
        };
        ensemble.find_members();
        Ok(ensemble)
    }

    /// Brings the members up to date. Keeps the known ones while none of the named servers serves.
    fn find_members(&mut self) {
        let Survey { list, mut seen } = Survey::take(&self.ask, &self.named.servers);
        if !self.members.is_empty() && seen.iter().all(|one| one.served.is_err()) {
            return;
        }
        // A server that does not tell its id may also have been found in the list, under another name.
        let addresses = |one: &Seen| one.server.addresses().unwrap_or_default();
        let identified = Vec::from_iter(seen.iter().filter(|one| one.sid.is_some()).flat_map(addresses));
        seen.retain(|one| one.sid.is_some() || !addresses(one).iter().any(|one| identified.contains(one)));
        seen.sort_by_key(|one| one.sid);
        seen.dedup_by(|one, other| one.server == other.server || (one.sid.is_some() && one.sid == other.sid));
        let lacks = |sid: &Sid| seen.len() < list.members.len() && seen.iter().all(|one| one.sid != Some(*sid));
        self.unplaced = list.members.keys().copied().filter(lacks).collect();
        self.members = seen;
    }

    fn notes(&self) -> Vec<String> {
        let note = |id| format!("the client port of server {id} is not known; name all servers with -s");
        self.unplaced.iter().map(note).collect()
    }

    /// Calls `ask` for all members at the same time.
    fn each<T: Send>(&self, ask: impl Fn(&Seen) -> T + Sync) -> Vec<(&Seen, T)> {
        in_parallel(&self.members, |member| (member, ask(member)))
    }

    /// Sends a control request. Returns `None` if the member does not know such requests.
    fn call<R: Request>(&self, member: &Seen, request: &R) -> Result<Option<R::Answer>, String> {
        let answer = match self.login.as_ref().map(Secret::reveal) {
            // Java logs a warning for each control request.
            _ if member.runs(Product::Java) => Err(CallError::Unsupported),
            None => self.ask.call(&member.server, request),
            auth => self.ask.call(&member.server, &WithAuth { auth, request }),
        };
        match answer {
            Err(CallError::Unsupported) => Ok(None),
            answer => answer.map(Some).map_err(|error| error.to_string()),
        }
    }
}

/// Escapes everything with which text from a server or a client could control the terminal or forge a line.
fn one_line(text: &str) -> String {
    crate::common::text::visible_text(text)
        .replace('\n', "\\n")
        .replace('\t', "\\t")
}

/// Formats a value that may be unknown.
fn cell(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| one_line(&value.to_string()))
}
