//! Executes shell commands.

use std::fs::{self, File};
use std::io;

use zebu_client::{Client, ClientError};
use zebu_proto::ErrorCode;
use zebu_proto::text;

use super::acls;
use super::command::{Command, DataForm, Members, Parsed, Reconfig, UsageError};
use super::context::Context;
use super::error::{On as _, ShellError, Target, TransferError};
use super::events;
use super::help;
use super::outcome::Outcome;
use super::quota::{self, Quota};
use super::single::{self, Reply};
use super::sink::{Format, Sink};
use super::subtree::{self, Visit};
use super::survey;
use super::transfer::Job;
use super::words::{self, Word};
use crate::common::interrupt;
use crate::common::path::{Chroot, NodePath};
use crate::common::value;

/// The node that contains the ensemble's configuration. Its path is never relative to the chroot.
const CONFIG: &str = "/zookeeper/config";

/// Whether the shell continues after a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flow {
    /// Continue with the next command.
    Go,
    /// Exit the shell.
    Quit,
}

impl Context {
    /// Runs a command line and adds it to the history.
    ///
    /// # Errors
    /// If the command fails. The shell remains usable.
    pub(crate) fn run_line(&mut self, line: impl AsRef<[u8]>, sink: &mut Sink<'_>) -> Result<Flow, ShellError> {
        let line = line.as_ref();
        if line.trim_ascii().is_empty() {
            return Ok(Flow::Go);
        }
        self.remember(line);
        let words = words::split(line).map_err(UsageError::from)?;
        self.run_words(&words, sink)
    }

    /// Runs a command.
    ///
    /// # Errors
    /// If the command fails. The shell remains usable.
    pub(crate) fn run_words(&mut self, words: &[Word], sink: &mut Sink<'_>) -> Result<Flow, ShellError> {
        let parsed = Command::read(words, sink.format().surplus()).map_err(|error| {
            let name = words.first().map(|word| word.text.clone());
            // The next commands are meant for other servers. zkCli also closes its session before it reads the address.
            if name.as_deref() == Some("connect") {
                self.close();
            }
            ShellError::Usage { error, name }
        })?;
        let Some(parsed) = parsed else {
            return Ok(Flow::Go);
        };
        let result = self.run_parsed(parsed, None, sink);
        if interrupt::is_pending() {
            if let Err(error) = &result {
                super::report(error, sink.format());
            }
            self.close();
            return Err(ShellError::Interrupted);
        }
        result
    }

    /// Runs a command. If it has a `reply`, its request was sent ahead.
    pub(super) fn run_parsed(
        &mut self,
        Parsed { command, remark }: Parsed,
        reply: Option<Reply>,
        sink: &mut Sink<'_>,
    ) -> Result<Flow, ShellError> {
        if let Some(remark) = remark {
            // Ignore errors: even if the remark cannot be printed, the command must run.
            let _ = sink.remark(remark);
        }
        let result = self.run(command, reply, sink);
        // Finish the output even after an error, so that earlier results are printed.
        let ended = sink.end();
        let flow = result.map_err(|error| self.with_identities(error, sink.format()))?;
        ended?;
        Ok(flow)
    }

    /// Only the format for people has hints.
    fn with_identities(&self, error: ShellError, format: Format) -> ShellError {
        let is_due = format == Format::Text && error.code() == Some(ErrorCode::NoAuth);
        let client = self.client().ok().filter(|_| is_due);
        match client.and_then(crate::common::acl::identities_seen) {
            Some(seen) => ShellError::Stranger(Box::new(error), seen),
            None => error,
        }
    }

    fn run(&mut self, command: Command, reply: Option<Reply>, sink: &mut Sink<'_>) -> Result<Flow, ShellError> {
        match command {
            Command::Quit => {
                self.close();
                return Ok(Flow::Quit);
            }
            Command::Redo { number } => {
                let line = self.line(number).ok_or(UsageError::Redo)?.to_owned();
                let words = words::split(&line).map_err(UsageError::from)?;
                if let Ok(Some(Command::Redo { .. })) = Command::parse(&words) {
                    return Err(UsageError::RedoOfRedo.into());
                }
                return self.run_words(&words, sink);
            }
            Command::Connect { servers } => {
                let session = self.connect(servers)?.session_id();
                let servers = self.servers().to_string();
                sink.put(&Outcome::Connected { servers, session })?;
            }
            Command::Close => {
                self.client()?;
                self.close();
                sink.put(&Outcome::Done)?;
            }
            Command::Help { about } => sink.put(&Outcome::Text(help::text(about)))?,
            Command::History => sink.put(&Outcome::History(self.last_lines()))?,
            Command::PrintWatches { on: Some(on) } => {
                self.show_events(on);
                sink.put(&Outcome::Done)?;
            }
            Command::PrintWatches { on: None } => {
                let state = if self.shows_events() { "on" } else { "off" };
                sink.put(&Outcome::Text(format!("printwatches is {state}")))?;
            }
            Command::Version => sink.put(&Outcome::Named {
                name: "version",
                text: match sink.format() {
                    Format::ZkCli => format!("ZooKeeper CLI version: {}", zebu_server::version()),
                    Format::Text | Format::Json => {
                        format!("ZooKeeper CLI version: zebu {}", env!("CARGO_PKG_VERSION"))
                    }
                },
            })?,
            command => {
                if sink.format() == Format::ZkCli
                    && let Some(event) = self.first_connection()?
                {
                    sink.put(&Outcome::Text(events::shown(&event, self.chroot(), Format::ZkCli)))?;
                }
                let nodes = Nodes {
                    client: self.client()?,
                    chroot: self.chroot(),
                    has_input: self.has_input,
                };
                let result = match reply {
                    Some(reply) => nodes.show(command, reply, sink),
                    None => nodes.run(command, sink),
                };
                let code = result.as_ref().err().and_then(ShellError::code);
                if code == Some(ErrorCode::NoNode) && self.chroot().has_servers() {
                    self.chroot().warn_if_missing(self.client()?);
                }
                result.map_err(|error| match error.code() {
                    Some(ErrorCode::NotReadOnly) if self.is_frozen() => ShellError::Frozen,
                    _ => error,
                })?;
            }
        }
        Ok(Flow::Go)
    }
}

/// Executes the commands that send requests to a server.
struct Nodes<'a> {
    client: &'a Client,
    chroot: &'a Chroot,
    has_input: bool,
}

impl Nodes<'_> {
    fn run(&self, command: Command, sink: &mut Sink<'_>) -> Result<(), ShellError> {
        if let Some(request) = single::request(&command, self.chroot) {
            let reply = match single::is_write(&command) {
                true => self.client.write(&request),
                false => self.client.read(&request),
            };
            return self.show(command, reply, sink);
        }
        let outcome = match command {
            Command::AddAuth { scheme, auth } => {
                let refused = |error| ShellError::on(error, Target::login(&scheme, &auth));
                self.client.add_auth(&scheme, auth.as_bytes()).map_err(refused)?;
                Outcome::Done
            }
            Command::AddWatch { path, mode } => {
                self.client
                    .add_watch(&self.chroot.full(&path), mode)
                    .reading(path.as_str())?;
                Outcome::Done
            }
            Command::Config {
                clients_only,
                watch,
                stat,
            } => self.config(clients_only, watch, stat)?,
            Command::DeleteAll { path, batch } => self.delete_all(&path, batch)?,
            Command::DelQuota { path, limits } => {
                self.quota(&path).delete(&limits)?;
                Outcome::Done
            }
            // Bare bytes would spoil the document.
            Command::GetToFile {
                path,
                file,
                watch,
                stat,
            } if file == "-" && sink.format() == Format::Json => {
                let form = DataForm::Plain;
                return self.run(
                    Command::Get {
                        path,
                        form,
                        watch,
                        stat,
                    },
                    sink,
                );
            }
            Command::GetToFile {
                path,
                file,
                watch,
                stat: show_stat,
            } => {
                let (data, stat) = self
                    .client
                    .data(&self.chroot.full(&path), watch)
                    .reading(path.as_str())?;
                let data = data.unwrap_or_default();
                match file.as_str() {
                    "-" => sink.raw().write_all(&data)?,
                    name => value::write(name.as_ref(), &data)
                        .map_err(|source| TransferError::Export(name.into(), source))?,
                }
                let path = path.to_string();
                Outcome::Stat { path, stat, show_stat }
            }
            Command::SetFromFile {
                path,
                file,
                version,
                stat,
            } => {
                let data = self.read_value(&file)?;
                return self.run(
                    Command::Set {
                        path,
                        data,
                        version,
                        stat,
                    },
                    sink,
                );
            }
            Command::GetEphemerals { path } => self.ephemerals(path.as_ref())?,
            Command::ListQuota { path: Some(path) } => self.quota(&path).list()?,
            Command::ListQuota { path: None } => return quota::list_all(self.client, self.chroot, sink),
            Command::Ls {
                path,
                watch,
                stat: _,
                recursive: true,
            } => return self.list_all(&path, watch, sink),
            Command::Reconfig(reconfig) => self.reconfig(reconfig)?,
            Command::RemoveWatches { path, kind, local } => {
                let removed = self.client.remove_watches(&self.chroot.full(&path), kind, local);
                if !removed.reading(path.as_str())? {
                    return Err(ClientError::Refused(ErrorCode::NoWatcher)).reading(path.as_str());
                }
                Outcome::Done
            }
            Command::SetAcl {
                path,
                acl,
                version,
                stat: _,
                recursive: true,
            } => {
                acls::set_below(self.client, self.chroot, &path, &acl, version, sink.format())?;
                Outcome::Done
            }
            Command::EditAcl(edit) => acls::edit(self.client, self.chroot, &edit)?,
            Command::SetQuota { path, limits } => {
                for warning in self.quota(&path).set(&limits)? {
                    sink.put(&warning)?;
                }
                Outcome::Done
            }
            Command::Survey(survey) => {
                return survey::run(self.client, self.chroot, &survey, sink).map_err(|error| self.retarget(error));
            }
            Command::Transfer(transfer) => {
                let job = Job {
                    client: self.client,
                    chroot: self.chroot,
                    transfer: &transfer,
                    has_input: self.has_input,
                };
                return job.run(sink).map_err(|error| self.retarget(error));
            }
            Command::WhoAmI => Outcome::Identities(self.client.identities()?),
            // `single` and `Context::run` handle these commands.
            Command::Create(_)
            | Command::Delete { .. }
            | Command::Get { .. }
            | Command::GetAcl { .. }
            | Command::GetAllChildrenNumber { .. }
            | Command::Ls { .. }
            | Command::Set { .. }
            | Command::SetAcl { .. }
            | Command::Stat { .. }
            | Command::Sync { .. }
            | Command::Close
            | Command::Connect { .. }
            | Command::Help { .. }
            | Command::History
            | Command::PrintWatches { .. }
            | Command::Quit
            | Command::Redo { .. }
            | Command::Version => return Ok(()),
        };
        Ok(sink.put(&outcome)?)
    }

    fn show(&self, command: Command, reply: Reply, sink: &mut Sink<'_>) -> Result<(), ShellError> {
        Ok(sink.put(&single::outcome(command, self.chroot, reply)?)?)
    }

    /// Reads the file of `set -f`.
    fn read_value(&self, file: &str) -> Result<Vec<u8>, ShellError> {
        let (name, read) = match (["-", "/dev/stdin", "/dev/fd/0"].contains(&file), self.has_input) {
            (true, true) => ("standard input", value::read_input()),
            (true, false) => (
                "standard input",
                Err(io::Error::other("it has the commands; name a file")),
            ),
            (false, _) => (file, File::open(file).and_then(value::read)),
        };
        read.map_err(|source| ShellError::File {
            path: name.into(),
            source,
        })
    }

    fn quota<'b>(&'b self, path: &'b NodePath) -> Quota<'b> {
        Quota::new(self.client, self.chroot, path)
    }

    fn shown(&self, full: &str) -> String {
        self.chroot.strip(full).to_owned()
    }

    fn ephemerals(&self, path: Option<&NodePath>) -> Result<Outcome, ShellError> {
        let prefix = path.map_or_else(|| self.chroot.as_str().to_owned(), |path| self.chroot.full(path));
        let prefix = if prefix.is_empty() { "/".to_owned() } else { prefix };
        let mut paths: Vec<String> = self
            .client
            .ephemerals(&prefix)?
            .iter()
            .map(|path| self.shown(path))
            .collect();
        paths.sort_unstable();
        Ok(Outcome::Paths(paths))
    }

    fn list_all(&self, path: &NodePath, watch: bool, sink: &mut Sink<'_>) -> Result<(), ShellError> {
        let root = self.chroot.full(path);
        let denied = subtree::walk(self.client, &root, watch, &mut |full| {
            sink.put(&Outcome::Path(self.shown(full)))?;
            Ok(Visit::Go)
        });
        denied
            .map_err(|error| self.retarget(error))?
            .check(|full| self.shown(full))
    }

    fn delete_all(&self, path: &NodePath, batch: usize) -> Result<Outcome, ShellError> {
        let full = self.chroot.full(path);
        if full == "/" {
            return Err(ShellError::Undeletable(full));
        }
        subtree::delete(self.client, &full, batch, |full| self.shown(full))?;
        Ok(Outcome::Done)
    }

    /// Replaces the full server path in an error with the path relative to the chroot.
    fn retarget(&self, error: ShellError) -> ShellError {
        error.with_path(|full| self.shown(full))
    }

    fn config(&self, clients_only: bool, watch: bool, show_stat: bool) -> Result<Outcome, ShellError> {
        let (data, stat) = self.client.data(CONFIG, watch).reading(CONFIG)?;
        if clients_only {
            let text = String::from_utf8_lossy(&data.unwrap_or_default()).into_owned();
            return Ok(Outcome::Named {
                name: "clients",
                text: clients_of(&text),
            });
        }
        Ok(Outcome::Data {
            path: CONFIG.into(),
            data,
            form: DataForm::Plain,
            stat,
            show_stat,
        })
    }

    fn reconfig(&self, reconfig: Reconfig) -> Result<Outcome, ShellError> {
        let (joining, leaving, members) = match reconfig.members {
            Members::Change { joining, leaving } => (joining, leaving, None),
            Members::All(members) => (None, None, Some(members)),
            Members::File(path) => {
                let read = |bytes: Vec<u8>| text::check(members_of(&text::decode(&bytes))).map_err(io::Error::other);
                let members = fs::read(&path).and_then(read);
                (
                    None,
                    None,
                    Some(members.map_err(|source| ShellError::File { path, source })?),
                )
            }
        };
        let result = self.client.reconfig(
            joining.as_deref(),
            leaving.as_deref(),
            members.as_deref(),
            reconfig.config_id,
        );
        let (data, stat) = result.writing(CONFIG)?;
        let mut text = b"Committed new configuration:\n".to_vec();
        text.extend(data.unwrap_or_default());
        Ok(Outcome::Data {
            path: CONFIG.into(),
            data: Some(text),
            form: DataForm::Plain,
            stat,
            show_stat: reconfig.stat,
        })
    }
}

/// Returns the configuration version and the servers' client addresses on one line.
///
/// Source: `org.apache.zookeeper.server.util.ConfigUtils.getClientConfigStr`.
fn clients_of(config: &str) -> String {
    let mut version = "";
    let mut clients = Vec::new();
    for (key, value) in config.lines().filter_map(|line| line.split_once('=')) {
        if key.trim() == "version" {
            version = value.trim();
        }
        if let Some((_, client)) = value.split_once(';').filter(|_| key.trim().starts_with("server.")) {
            // The client port may be followed by another `;` and the TLS port.
            let client = client.split(';').next().unwrap_or_default().trim();
            match client.contains(':') {
                true => clients.push(client.to_owned()),
                false if client.is_empty() => {}
                false => clients.push(format!("0.0.0.0:{client}")),
            }
        }
    }
    format!("{version} {}", clients.join(","))
}

/// Returns the member lines from a dynamic configuration.
fn members_of(text: &str) -> String {
    let lines = text.lines().map(str::trim);
    let lines: Vec<_> = lines
        .filter(|line| ["server.", "group.", "weight."].iter().any(|key| line.starts_with(key)))
        .collect();
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_addresses_are_taken_from_the_configuration() {
        let config = "server.1=a:2888:3888:participant;0.0.0.0:2181\n\
                      server.2=b:2888:3888:participant;2182\n\
                      server.3=c:2888:3888:observer;[::1]:2183;[::1]:2281\n\
                      server.4=d:2888:3888:participant\n\
                      version=100000000";
        assert_eq!(clients_of(config), "100000000 0.0.0.0:2181,0.0.0.0:2182,[::1]:2183");
        assert_eq!(clients_of(""), " ");
    }

    #[test]
    fn only_member_lines_are_taken_from_a_file() {
        assert_eq!(
            members_of("# ours\nserver.1=a:1:2\n\n  server.2=b:1:2;3 \nversion=5\ngroup.1=1:2\n"),
            "server.1=a:1:2\nserver.2=b:1:2;3\ngroup.1=1:2"
        );
    }
}
