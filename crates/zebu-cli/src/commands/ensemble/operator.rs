//! What the commands share: their options, the login, and waiting.

use std::io::{self, Write as _};
use std::thread;
use std::time::{Duration, Instant};

use clap::Args;
use serde_json::Value;
use zebu_client::Server;
use zebu_client::control::{GetState, Request, State, WithAuth};
use zebu_client::ensemble::{Ask, CallError, printable};
use zebu_proto::Secret;

use crate::common::exit_codes::Failure;
use crate::common::options;
use crate::common::protection::ProtectionOptions;
use crate::common::servers::{Named, ServerOption};

/// Time limit for one answer, in milliseconds.
const ANSWER_MS: u32 = 3000;
/// A missing server or leader counts only after this time, which is enough for an election.
const GRACE: Duration = Duration::from_secs(1);
/// The pause between two attempts doubles from the first of these times to the second.
const PAUSES: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(500));
/// Least time between two lines that say what a command waits for.
const NOTE_EVERY: Duration = Duration::from_secs(3);

pub(super) const LOGIN_HINT: &str = "put USER:PASSWORD into a file for --auth-file, or into the variable ZEBU_AUTH";

#[derive(Args)]
pub(super) struct Options {
    #[command(flatten)]
    server: ServerOption,
    /// If the command needs a server that is down or has not started yet, wait for that server instead of failing.
    #[arg(long)]
    wait: bool,
    /// How long the command waits for each of its steps to finish. A number alone means milliseconds.
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = options::timeout_ms(u32::MAX))]
    timeout: u32,
    /// Print one JSON document. An error is printed as JSON on standard error.
    #[arg(long)]
    pub(super) json: bool,
    #[command(flatten)]
    protection: ProtectionOptions,
}

impl Options {
    pub(super) fn servers(&self) -> Named {
        self.server.or_local(&self.protection)
    }
}

/// The result of a command, in both forms.
pub(super) struct Done {
    pub(super) text: String,
    pub(super) json: Value,
}

/// Why an attempt has not succeeded.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Halt {
    /// The reason passes by itself.
    NotYet(String),
    /// Servers are missing. The command waits for them only with `--wait`.
    Down(String),
    /// Waiting does not help.
    Refused(String),
}

impl Halt {
    fn of_call(server: &Server, error: &CallError) -> Self {
        let text = format!("{server}: {error}");
        match error {
            CallError::Refused(401, _) => Self::Refused(format!("{text}; {LOGIN_HINT}")),
            CallError::Refused(409, _) | CallError::Silent(_) => Self::Down(text),
            CallError::Refused(..) | CallError::Unsupported | CallError::Invalid(_) => Self::Refused(text),
        }
    }

    /// After a change, servers are expected to be missing for a while.
    pub(super) fn after_change(self) -> Self {
        match self {
            Self::Down(text) => Self::NotYet(text),
            Self::NotYet(_) | Self::Refused(_) => self,
        }
    }
}

/// Talks to the servers on behalf of the user.
pub(super) struct Operator {
    pub(super) ask: Ask,
    /// The servers on the command line. There is at least one.
    pub(super) named: Vec<Server>,
    /// `USER:PASSWORD`.
    pub(super) auth: Option<Secret>,
    pub(super) timeout: Duration,
    waits: bool,
    is_quiet: bool,
}

impl Operator {
    pub(super) fn new(options: &Options) -> Result<Self, Failure> {
        Ok(Self {
            // The members do not depend on the chroot of a connect string.
            named: options.servers().parse()?.servers,
            auth: options.protection.digest()?,
            ask: options.protection.ask(ANSWER_MS.min(options.timeout))?,
            timeout: Duration::from_millis(options.timeout.into()),
            waits: options.wait,
            is_quiet: options.json,
        })
    }

    /// Sends a control request with the user's login.
    pub(super) fn call<R: Request>(&self, server: &Server, request: &R) -> Result<R::Answer, Halt> {
        let answer = self.ask.call_with_login(server, &self.with_auth(request));
        answer.map_err(|error| Halt::of_call(server, &error))
    }

    /// Asks for a server's state without SASL, whose logins are too costly for a request that is repeated often.
    pub(super) fn state(&self, server: &Server) -> Result<State, Halt> {
        let answer = match self.ask.call(server, &self.with_auth(&GetState)) {
            // The state needs no login, and members may have different superusers, as the chart's pods do.
            Err(CallError::Refused(403, _)) => self.ask.call(server, &GetState),
            answer => answer,
        };
        answer.map_err(|error| Halt::of_call(server, &error))
    }

    fn with_auth<'a, R>(&'a self, request: &'a R) -> WithAuth<'a, R> {
        let auth = self.auth.as_ref().map(Secret::reveal);
        WithAuth { auth, request }
    }

    /// Repeats an attempt until it succeeds, is refused, or the time limit has passed.
    pub(super) fn until<T>(&self, attempt: impl FnMut() -> Result<T, Halt>) -> Result<T, Failure> {
        self.within(self.timeout, attempt)
    }

    /// Like [`Self::until`], with another time limit.
    pub(super) fn within<T>(
        &self,
        limit: Duration,
        mut attempt: impl FnMut() -> Result<T, Halt>,
    ) -> Result<T, Failure> {
        let begun = Instant::now();
        let (mut pause, mut noted_at, mut noted) = (PAUSES.0, begun, String::new());
        loop {
            let reason = match attempt() {
                Ok(done) => return Ok(done),
                Err(Halt::NotYet(reason)) => reason,
                Err(Halt::Down(reason)) if self.waits || begun.elapsed() < GRACE => reason,
                Err(Halt::Down(reason) | Halt::Refused(reason)) => return Err(Failure::of_server(reason)),
            };
            if begun.elapsed() >= limit {
                let text = format!("not finished after {} ms (--timeout): {reason}", limit.as_millis());
                return Err(Failure::of_server(text));
            }
            if noted_at.elapsed() >= NOTE_EVERY && reason != noted {
                // The advice after the semicolon is for a command that has failed.
                self.note(&format!("waiting: {}", reason.split("; ").next().unwrap_or_default()));
                (noted_at, noted) = (Instant::now(), reason);
            }
            thread::sleep(pause);
            pause = PAUSES.1.min(2 * pause);
        }
    }

    /// Tells the user something that is not part of the result.
    pub(super) fn note(&self, text: &str) {
        if !self.is_quiet {
            let _ = writeln!(io::stderr(), "{}", printable(text));
        }
    }
}
