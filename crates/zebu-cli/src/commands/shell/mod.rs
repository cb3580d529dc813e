//! `zebu shell`: reads and modifies ZooKeeper nodes, interactively or from a script.
//!
//! Each input line passes through these modules:
//!
//! 1. `interactive` reads the line from a terminal, or `batch` reads it from a pipe or file, and passes it to `ahead`.
//! 2. `words` splits the line into words.
//! 3. `command` parses the words, using the command table in `spec`.
//! 4. `run` executes the command, using the session provided by `zebu_client`.
//! 5. `sink` prints the results as text or JSON.

mod acls;
mod ahead;
mod batch;
mod command;
mod complete;
mod context;
mod error;
mod events;
mod follow;
mod help;
mod import;
mod interactive;
mod json;
mod keeper;
mod notices;
mod outcome;
mod prune;
mod quota;
mod run;
mod script;
mod single;
mod sink;
mod spec;
mod subtree;
mod survey;
#[cfg(test)]
mod tests;
mod text;
mod transfer;
mod words;
mod zk_cli;

use std::borrow::Cow;
use std::ffi::OsString;
use std::io::{self, BufWriter, IsTerminal, Write};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use jiff::tz::TimeZone;
use zebu_client::{Protection, Servers};

#[cfg(test)]
pub(crate) use self::spec::COMMANDS as SHELL_COMMANDS;
use crate::common::interrupt;
use crate::common::locale::{self, Encoded};
use crate::common::protection::{JavaProperties, ProtectionError, ProtectionOptions};
use crate::common::servers::ServerOption;
use crate::common::source::Browse;
use crate::common::text::visible_text;
use crate::common::{exit_codes, options};
use command::Command;
use context::{Announce, Context, Settings};
use error::ShellError;
use sink::{ForTerminal, Format, Sink, write_error};
use spec::Spec;
use words::Word;

/// Read and change znodes, with a single command or at an interactive prompt.
///
/// The shell has the same commands, options and output as zkCli.sh, the command-line client of Java ZooKeeper. If no
/// command is given, the shell opens an interactive prompt with history and completion. If input is piped in, the shell
/// runs each line as a command.
#[derive(Args)]
#[command(after_help = "Examples:
  zebu shell                                    # a prompt, connected to localhost:2181
  zebu shell -s zk1:2181,zk2:2181/app           # several servers; paths are relative to /app
  zebu shell ls -R /                            # one command
  zebu shell create /app 'hello world'
  zebu shell --json get /app | jq .stat.version
  zebu shell tree /app                          # also: find, du, cp, mv
  zebu shell find /locks -mindepth 1 -empty -older 7d -delete
  zebu shell -s old:2181 export /app | zebu shell -s new:2181 import /app
  zebu shell --from /backup --time '10m ago'    # browse the tree of that moment
  zebu shell addWatch /app                      # print changes of /app and below, until interrupted
  zebu shell < commands.txt                     # one command on each line
  zebu shell --zkcli < commands.txt             # the same, with the exit code of the last command
  zebu shell -s zk1:2281 --trust-store ca.pem --key-store me.pem ls /
  zebu shell help                               # list the commands
  zebu shell help create                        # explain one command

The exit code is 0 if all commands succeeded, 2 if an option is invalid, and otherwise 1. Error messages go to
standard error, everything else to standard output.

Write the shell's own options before the command. An option after the command, such as -s, belongs to that command.

If you have scripts that were written for zkCli.sh, they can keep using the options -server, -timeout, -r,
-waitforconnection and -client-configuration. With --zkcli, the shell also prints the lines that zkCli.sh prints when it
starts. With that option, the exit code depends only on the last command, as it does in zkCli.sh. A script then succeeds
even if an earlier command failed, such as a `create` of a znode that already exists.")]
pub(crate) struct Shell {
    #[command(flatten)]
    server: ServerOption,
    /// Session timeout to request, such as 10s. A number alone means milliseconds [default: 30s].
    #[arg(long, value_name = "TIME", value_parser = options::timeout_ms(options::SESSION_MS_MAX))]
    timeout: Option<u32>,
    /// Print each command's result as a JSON document. Errors are printed as JSON on standard error.
    #[arg(long)]
    json: bool,
    /// Imitate zkCli.sh closely: print the lines that zkCli.sh prints when it starts, and use the exit code of the last
    /// command.
    #[arg(long, conflicts_with = "json")]
    zkcli: bool,
    /// Allow connecting to a server in read-only mode. Such a server is cut off from the quorum, but still answers
    /// reads.
    #[arg(short = 'r', long)]
    read_only: bool,
    /// The largest reply that the shell accepts, in bytes. The Java client calls this limit jute.maxbuffer.
    #[arg(long, value_name = "BYTES", default_value_t = 64 << 20, value_parser = clap::value_parser!(u32).range(1024..=1 << 30))]
    max_frame: u32,
    /// Set by -waitforconnection.
    #[arg(skip)]
    wait_for_connection: bool,
    /// A command and its arguments.
    #[arg(value_name = "COMMAND", trailing_var_arg = true, allow_hyphen_values = true)]
    command: Vec<OsString>,
    #[command(flatten)]
    browse: Browse,
    // Keep this field last. Otherwise, `--help` lists any options declared after it under the heading for TLS.
    #[command(flatten)]
    protection: ProtectionOptions,
}

impl Shell {
    pub(crate) fn run(self) -> ExitCode {
        let code = self.run_commands();
        interrupt::deliver();
        code
    }

    /// Finds `--json` among the words of the command. Other commands take it anywhere, and none of the shell has it.
    fn json_position(&self) -> Option<usize> {
        let spec = self.command.iter().find_map(|word| Spec::find(word.to_str()?));
        let is_valued = |word: &OsString| {
            let name = word.to_str()?.strip_prefix('-')?;
            spec?.option(name.trim_start_matches('-'))?.value
        };
        let options = self.command.split(|word| word == "--").next()?;
        (1..options.len()).find(|at| options[*at] == "--json" && is_valued(&options[at - 1]).is_none())
    }

    fn run_commands(mut self) -> ExitCode {
        if let Some(at) = self.json_position().filter(|_| !self.zkcli) {
            self.command.remove(at);
            self.json = true;
            crate::common::json::request();
        }
        let format = match (self.json, self.zkcli) {
            (true, _) => Format::Json,
            (false, true) => Format::ZkCli,
            (false, false) => Format::Text,
        };
        let ready = self.take_zk_cli_options().and_then(|()| self.ready());
        let is_ready = ready.is_ok();
        match ready.and_then(|(settings, servers)| self.run_in(settings, servers, format)) {
            Ok(code) => code,
            Err(error) if error.is_broken_pipe() => ExitCode::SUCCESS,
            Err(error) => {
                report(&error, format);
                let is_refused = matches!(&error, ShellError::Protection(error) if error.is_refused_login());
                if let ShellError::Options(failure) = &error {
                    return ExitCode::from(failure.code);
                }
                // With `--zkcli`, do not use the special exit code for invalid arguments, because zkCli has none.
                ExitCode::from(match is_ready || is_refused || format == Format::ZkCli {
                    true => zk_cli::exit_code(&error, format),
                    false => exit_codes::INVALID_ARGUMENTS.0,
                })
            }
        }
    }

    /// Checks the options, and reads all keys, certificates and passwords.
    fn ready(&self) -> Result<(Settings, Servers), ShellError> {
        let servers = self.server.or_local(&self.protection).parse().map_err(|failure| {
            // zkCli has no special exit code for invalid arguments.
            let code = if self.zkcli { 1 } else { failure.code };
            ShellError::Options(exit_codes::Failure { code, ..failure })
        })?;
        let java = self.protection.java_properties()?;
        // Ignore a `jute.maxbuffer` that is not a number, as Java does.
        let java_frame_max = java.get("jute.maxbuffer").and_then(|bytes| bytes.parse().ok());
        let frame_bytes_max = self.max_frame.max(java_frame_max.unwrap_or(0));
        let settings = Settings {
            timeout: Duration::from_millis(self.timeout.map_or(30_000, u64::from)),
            read_only: self.read_only,
            frame_bytes_max: usize::try_from(frame_bytes_max).unwrap_or(usize::MAX),
            wait_for_connection: self.wait_for_connection,
            protection: self.connect_with(&java)?,
            digest: self
                .protection
                .digest()
                .map_err(|error| ShellError::Options(error.into()))?,
            frozen: self.browse.open().map_err(ShellError::Options)?,
        };
        Ok((settings, servers))
    }

    /// Loads the TLS and SASL credentials.
    ///
    /// A failed login is an error, except with `--zkcli`, where the shell continues unauthenticated as zkCli does. This
    /// helps when the Java settings were written for a server and refer to files that the current user cannot read. If
    /// the user explicitly asked to log in with `--user` or `--jaas`, a failure is always an error.
    ///
    /// Source: `ClientCnxn.SendThread.startConnect`.
    fn connect_with(&self, java: &JavaProperties) -> Result<Protection, ProtectionError> {
        match self.protection.protection(java) {
            Err(error @ ProtectionError::Login(_)) if self.zkcli && !self.protection.names_a_user() => {
                // Ignore errors: even if the message cannot be printed, the commands must run.
                let _ = writeln!(io::stderr(), "{error}; the commands run without a login");
                self.protection.without_login()
            }
            result => result,
        }
    }

    fn run_in(self, settings: Settings, servers: Servers, format: Format) -> Result<ExitCode, ShellError> {
        // A prompt and its editor would put text and control characters between the documents.
        if self.command.is_empty() && format != Format::Json && io::stdin().is_terminal() && io::stdout().is_terminal()
        {
            return interactive::run(settings, servers, format);
        }
        if format == Format::ZkCli {
            // Ignore errors: even if the greeting cannot be printed, the commands must run.
            let _ = self.greet(&mut io::stdout());
        }
        if !self.command.is_empty() {
            return one_command(&self.command, settings, servers, format);
        }
        batch::run(
            settings,
            servers,
            format,
            &mut io::stdin().lock(),
            &batch::has_input_arrived,
        )
    }
}

fn one_command(
    words: &[OsString],
    settings: Settings,
    servers: Servers,
    format: Format,
) -> Result<ExitCode, ShellError> {
    let typed = |word: &OsString| locale::typed(word.as_encoded_bytes()).map(|bytes| Word::plain(bytes.into()));
    let words: Result<Vec<Word>, _> = words.iter().map(typed).collect();
    let words = words.map_err(|error| ShellError::Input(io::Error::other(error)))?;
    let announce: Announce = match format {
        Format::ZkCli => zk_cli::announce(),
        Format::Text | Format::Json => {
            if let Some(remark) = command::check_last_words(&words, &servers)? {
                crate::common::json::note(visible_text(&remark));
            }
            if let Ok(Some(Command::AddWatch { .. })) = Command::parse(&words) {
                return follow::run(&words, settings, servers, format, &mut *output(format))
                    .map(|()| ExitCode::SUCCESS);
            }
            // Ignore events, because the shell exits after this single command.
            Arc::new(|_, _| {})
        }
    };
    let mut context = Context::open(settings, servers, announce)?;
    context.has_input = true;
    let mut out = output(format);
    let result = context.run_words(&words, &mut Sink::new(format, TimeZone::system(), &mut *out));
    zk_cli::leave(&mut context, format);
    result.map(|_| ExitCode::SUCCESS)
}

/// Returns standard output. A terminal gets the locale's encoding, and no control characters. A pipe gets the exact bytes,
/// except from zkCli, which converts them too.
fn output(format: Format) -> Box<dyn Write> {
    let out = BufWriter::new(notices::AfterEvents);
    match (io::stdout().is_terminal(), format) {
        (true, _) => Box::new(ForTerminal(Encoded(out))),
        (false, Format::ZkCli) => Box::new(Encoded(out)),
        (false, Format::Text | Format::Json) => Box::new(out),
    }
}

/// Returns the command line for `words`, if they are a command of the shell that was typed directly after `zebu`.
pub(crate) fn command_line(words: &[OsString]) -> Option<String> {
    let mut words = Vec::from_iter(words.iter().map(|word| word.to_string_lossy()));
    let name = Spec::find(words.first()?)?.name;
    if command::secrets::is_in(&Vec::from_iter(
        words.iter().map(|word| Word::plain(word.as_bytes().into())),
    )) {
        return Some(format!("zebu shell {name} ..."));
    }
    let is_server = |pair: &[Cow<'_, str>]| ["-s", "--server"].contains(&&*pair[0]) && command::is_address(&pair[1]);
    if let Some(at) = words.windows(2).position(is_server) {
        words[..at + 2].rotate_right(2);
    }
    let words = shlex::try_join(words.iter().map(|word| &**word)).ok()?;
    Some(format!("zebu shell {words}"))
}

/// Prints an error to standard error. If printing fails, only the exit code reports the error.
fn report(error: &ShellError, format: Format) {
    notices::wait();
    if format == Format::Json {
        return crate::common::json::print_error(&json::error_value(error)["error"]);
    }
    let stderr = io::stderr();
    let _ = if stderr.is_terminal() {
        // Scripts compare the messages of zkCli.sh, but a person needs the hints.
        write_error(error, Format::Text, &mut ForTerminal(Encoded(stderr.lock())))
    } else {
        write_error(error, format, &mut Encoded(stderr.lock()))
    };
}
