//! Parses words into commands.

pub(super) mod acls;
pub(super) mod secrets;
mod server;
pub(super) mod trees;
mod usage;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use zebu_client::Servers;
use zebu_proto::client::{AddWatchMode, WatcherType};
use zebu_proto::{Acl, CreateMode, Owner};

use super::spec::{Spec, Verb};
use super::words::{Word, quote};
use crate::common::path::NodePath;
use crate::common::{acl, options};
use acls::AclEdit;
use server::SERVER_FIRST;
pub(super) use server::{check_last_words, is_address};
use trees::{Route, Survey, Transfer, View};
pub(crate) use usage::UsageError;
use usage::is_old_version;

/// The number of nodes that `deleteall` puts into one multi.
pub(crate) const DEFAULT_BATCH: usize = 1000;

/// What scripts write after the path to ask for a watch. Before ZooKeeper 3.5, any word did, even `false`.
const WATCH_WORDS: [&str; 9] = ["watch", "w", "true", "false", "1", "0", "yes", "y", "on"];

/// A fully parsed command, validated as far as possible without a server.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the table in `spec` describes each command")]
pub(crate) enum Command {
    AddAuth {
        scheme: String,
        auth: String,
    },
    AddWatch {
        path: NodePath,
        mode: AddWatchMode,
    },
    Close,
    Config {
        clients_only: bool,
        watch: bool,
        stat: bool,
    },
    Connect {
        servers: Option<Servers>,
    },
    Create(Create),
    Delete {
        path: NodePath,
        version: i32,
    },
    DeleteAll {
        path: NodePath,
        batch: usize,
    },
    DelQuota {
        path: NodePath,
        limits: Vec<Limit>,
    },
    /// `setAcl -add` or `setAcl -remove`.
    EditAcl(AclEdit),
    Get {
        path: NodePath,
        form: DataForm,
        watch: bool,
        stat: bool,
    },
    /// `get -f`.
    GetToFile {
        path: NodePath,
        file: String,
        watch: bool,
        stat: bool,
    },
    GetAcl {
        path: NodePath,
        stat: bool,
    },
    GetAllChildrenNumber {
        path: NodePath,
    },
    GetEphemerals {
        path: Option<NodePath>,
    },
    Help {
        about: Option<&'static str>,
    },
    History,
    ListQuota {
        path: Option<NodePath>,
    },
    Ls {
        path: NodePath,
        watch: bool,
        stat: bool,
        recursive: bool,
    },
    PrintWatches {
        on: Option<bool>,
    },
    Quit,
    Reconfig(Reconfig),
    Redo {
        number: usize,
    },
    RemoveWatches {
        path: NodePath,
        kind: WatcherType,
        local: bool,
    },
    Set {
        path: NodePath,
        data: Vec<u8>,
        version: i32,
        stat: bool,
    },
    /// `set -f`.
    SetFromFile {
        path: NodePath,
        file: String,
        version: i32,
        stat: bool,
    },
    SetAcl {
        path: NodePath,
        acl: Vec<Acl>,
        version: i32,
        stat: bool,
        recursive: bool,
    },
    SetQuota {
        path: NodePath,
        limits: Vec<(Limit, i64)>,
    },
    Stat {
        path: NodePath,
        watch: bool,
    },
    Survey(Survey),
    Sync {
        path: NodePath,
    },
    Transfer(Transfer),
    Version,
    WhoAmI,
}

/// A node to create.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Create {
    pub(crate) path: NodePath,
    /// Data of the node. `None` means null.
    pub(crate) data: Option<Vec<u8>>,
    pub(crate) acl: Vec<Acl>,
    pub(crate) mode: CreateMode,
    /// TTL in milliseconds. Used only by the TTL create modes.
    pub(crate) ttl_ms: i64,
}

/// A change to the ensemble's membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Reconfig {
    pub(crate) members: Members,
    /// The version that the current configuration must have; −1 matches any version.
    pub(crate) config_id: i64,
    pub(crate) stat: bool,
}

/// The new ensemble membership, in one of the forms that `reconfig` accepts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Members {
    /// Path to a dynamic configuration file.
    File(String),
    /// Comma-separated list of all members.
    All(String),
    /// Incremental changes: comma-separated lists of joining and leaving servers.
    Change {
        joining: Option<String>,
        leaving: Option<String>,
    },
}

/// Output format for node data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DataForm {
    Plain,
    Base64,
    Hex,
}

/// The kind of limit that a quota sets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Limit {
    SoftNodes,
    SoftBytes,
    HardNodes,
    HardBytes,
}

impl Limit {
    /// Every kind of quota limit, with its option letter.
    const ALL: [(&'static str, Self); 4] = [
        ("n", Self::SoftNodes),
        ("b", Self::SoftBytes),
        ("N", Self::HardNodes),
        ("B", Self::HardBytes),
    ];

    const fn least(self) -> i64 {
        match self {
            Self::SoftNodes | Self::HardNodes => 1,
            Self::SoftBytes | Self::HardBytes => 0,
        }
    }
}

/// What to do with extra words after a command's last argument.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Surplus {
    /// Reject the command. Extra words usually mean that text containing spaces was not quoted.
    Refused,
    /// Ignore the surplus words, as zkCli does.
    Ignored,
}

/// A parsed command. If the parser ignored extra arguments, `remark` holds a warning for the user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Parsed {
    pub(crate) command: Command,
    pub(crate) remark: Option<String>,
}

impl Command {
    /// Parses a command. Returns `None` if there are no words.
    ///
    /// # Errors
    /// If there is no such command, or its options or arguments are wrong.
    pub(crate) fn parse(words: &[Word]) -> Result<Option<Self>, UsageError> {
        Ok(Self::read(words, Surplus::Refused)?.map(|parsed| parsed.command))
    }

    /// Like [`Command::parse`], but `surplus` controls how extra words are handled.
    ///
    /// # Errors
    /// Same as [`Command::parse`].
    pub(crate) fn read(words: &[Word], surplus: Surplus) -> Result<Option<Parsed>, UsageError> {
        secrets::hide(words, Self::read_openly(words, surplus))
    }

    /// Like [`Command::read`], but the error or the remark can contain a password.
    fn read_openly(words: &[Word], surplus: Surplus) -> Result<Option<Parsed>, UsageError> {
        let Some((name, rest)) = words.split_first() else {
            return Ok(None);
        };
        let spec = Spec::find(&name.text).ok_or_else(|| match (&*name.text, rest) {
            ("put", []) => UsageError::Put("PATH DATA".into()),
            ("put", _) => UsageError::Put(Vec::from_iter(rest.iter().map(|word| quote(&word.text))).join(" ")),
            _ => UsageError::Command(name.text.clone()),
        })?;
        if let [word] = rest
            && !word.quoted
            && matches!(word.text.as_str(), "-?" | "-h" | "--help")
            && spec.option(&word.text[1..]).is_none()
        {
            let command = Self::Help { about: Some(spec.name) };
            return Ok(Some(Parsed { command, remark: None }));
        }
        let mut given = Given::sort(spec, rest)?;
        let mut remark = given.take_surplus(surplus, server::after_last_s(rest).is_some())?;
        if let Some([_, word]) = rest
            .windows(2)
            .find(|pair| pair[0].text == "-s" && !pair[1].quoted && is_address(&pair[1].text))
        {
            remark = Some(format!(
                "{} does not take {} for a server; {SERVER_FIRST}",
                spec.name, word.text
            ));
        }
        let command = given.into_command()?;
        Ok(Some(Parsed { command, remark }))
    }
}

/// A command's words, split into options and arguments.
struct Given {
    spec: &'static Spec,
    options: Vec<(&'static str, String)>,
    arguments: std::vec::IntoIter<Word>,
    surplus: Vec<Word>,
}

impl Given {
    fn sort(spec: &'static Spec, words: &[Word]) -> Result<Self, UsageError> {
        let mut options = Vec::new();
        let mut arguments = Vec::new();
        let mut words = words.iter();
        let mut options_end = false;
        while let Some(word) = words.next() {
            let dashed = word.text.strip_prefix('-').filter(|_| !options_end && !word.quoted);
            match dashed {
                Some("-") => options_end = true,
                // A word such as "-1" is a number and "-" alone is an ordinary argument, so neither is an option.
                Some(name) if name.starts_with(|c: char| !c.is_ascii_digit()) => {
                    take_option(spec, name, &mut words, &mut options)?;
                }
                Some(_) | None => arguments.push(word.clone()),
            }
        }
        let is_contradicted =
            |(name, value): &&(&str, String)| options.iter().any(|other| other.0 == *name && other.1 != *value);
        if let Some((option, _)) = options.iter().find(is_contradicted) {
            return Err(UsageError::Repeated(option));
        }
        let surplus = arguments.split_off(arguments.len().min(spec.arguments.len()));
        if let Some(missing) = spec.arguments.get(arguments.len()).filter(|argument| argument.required) {
            return Err(UsageError::Missing {
                command: spec.name,
                argument: missing.name,
            });
        }
        let mut texts = arguments.iter().zip(spec.arguments);
        if let Some((word, _)) = texts.find(|(word, argument)| !word.is_utf8() && argument.name != "data") {
            return Err(UsageError::Encoding(word.text.clone()));
        }
        Ok(Self {
            spec,
            options,
            arguments: arguments.into_iter(),
            surplus,
        })
    }

    /// Handles extra words after the last argument, such as the trailing watch flag or version used before ZooKeeper
    /// 3.5. A watch flag is treated as `-w`. A version, as in `delete /a 3`, is normally an error. With `--zkcli`, the
    /// version is ignored and the node is changed unconditionally, as in current zkCli.
    fn take_surplus(&mut self, surplus: Surplus, follows_s: bool) -> Result<Option<String>, UsageError> {
        let command = self.spec.name;
        let words = std::mem::take(&mut self.surplus);
        let Some(first) = words.first().map(|word| word.text.clone()) else {
            return Ok(None);
        };
        let is_watch = words.len() == 1 && WATCH_WORDS.contains(&first.to_ascii_lowercase().as_str());
        let is_mistake = words.len() > 1 || follows_s || first.starts_with(['-', '/']) || is_address(&first);
        match self.spec.last_option() {
            Some("w") if is_watch || !is_mistake || surplus == Surplus::Ignored => {
                self.options.push(("w", String::new()));
                Ok((!is_watch).then(|| format!("{command} takes {first:?} for -w, as zkCli does")))
            }
            // An ignored word, such as `!`, would change which nodes are deleted. `mv /a /b /dir` would move `/a` to `/b`.
            _ if surplus == Surplus::Refused || self.has("delete") || matches!(command, "cp" | "mv") => {
                Err(UsageError::Surplus { command, word: first })
            }
            _ if words.len() == 1 && is_old_version(self.spec, &first) => Ok(Some(format!(
                "{command} ignores the version {first}, as zkCli does; write -v {first} to have it checked"
            ))),
            _ => Ok(Some(format!(
                "{command} ignores {first:?} and the words after it; text with blanks needs quotes: 'a b'"
            ))),
        }
    }

    fn has(&self, name: &str) -> bool {
        self.options.iter().any(|(option, _)| *option == name)
    }

    /// Returns the value of an option.
    fn value(&self, name: &str) -> Option<&str> {
        self.options
            .iter()
            .find(|(option, _)| *option == name)
            .map(|(_, value)| value.as_str())
    }

    fn number(&self, option: &str, name: &'static str, least: i64, most: i64) -> Result<Option<i64>, UsageError> {
        self.value(option)
            .map(|text| number(name, text, least, most))
            .transpose()
    }

    /// Returns the value of `-v`, or −1 if the option is not given.
    fn version(&self) -> Result<i32, UsageError> {
        let version = self.number("v", "version", i64::from(i32::MIN), i64::from(i32::MAX))?;
        Ok(version.and_then(|version| i32::try_from(version).ok()).unwrap_or(-1))
    }

    /// Returns the next argument. [`Given::sort`] has checked that all required arguments are present.
    fn word(&mut self) -> String {
        self.next_word().unwrap_or_default()
    }

    fn next_word(&mut self) -> Option<String> {
        self.arguments.next().map(|word| word.text)
    }

    fn data(&mut self) -> Option<Vec<u8>> {
        self.arguments.next().map(Word::into_bytes)
    }

    fn path(&mut self) -> Result<NodePath, UsageError> {
        Ok(NodePath::parse(&self.word())?)
    }

    fn optional_path(&mut self) -> Result<Option<NodePath>, UsageError> {
        Ok(self.next_word().map(|text| NodePath::parse(&text)).transpose()?)
    }

    /// Returns the file of `get -f` or `set -f`.
    fn value_file(&self) -> Result<String, UsageError> {
        if self.has("b") || self.has("x") || self.arguments.len() > 1 {
            return Err(UsageError::Combination(
                "-f takes the exact bytes of a file, without other data, -b or -x",
            ));
        }
        Ok(self.value("f").unwrap_or_default().to_owned())
    }

    fn into_command(mut self) -> Result<Command, UsageError> {
        let (stat, watch) = (self.has("s"), self.has("w"));
        Ok(match self.spec.verb {
            Verb::AddAuth => Command::AddAuth {
                scheme: self.word(),
                auth: self.word(),
            },
            Verb::AddWatch => Command::AddWatch {
                mode: self.watch_mode()?,
                path: self.path()?,
            },
            Verb::Close => Command::Close,
            Verb::Config => Command::Config {
                clients_only: self.has("c"),
                watch,
                stat,
            },
            Verb::Connect => Command::Connect {
                servers: self.next_word().map(|text| Servers::parse(&text)).transpose()?,
            },
            Verb::Create => Command::Create(self.create()?),
            Verb::Delete => Command::Delete {
                version: self.version()?,
                path: self.path()?,
            },
            Verb::DeleteAll => Command::DeleteAll {
                batch: self
                    .number("b", "batch size", 1, 100_000)?
                    .and_then(|size| usize::try_from(size).ok())
                    .unwrap_or(DEFAULT_BATCH),
                path: self.path()?,
            },
            Verb::DelQuota => Command::DelQuota {
                limits: Limit::ALL
                    .iter()
                    .filter(|(name, _)| self.has(name))
                    .map(|(_, limit)| *limit)
                    .collect(),
                path: self.path()?,
            },
            Verb::Get if self.has("f") => Command::GetToFile {
                file: self.value_file()?,
                path: self.path()?,
                watch,
                stat,
            },
            Verb::Get => Command::Get {
                form: match (self.has("x"), self.has("b")) {
                    (true, _) => DataForm::Hex,
                    (false, true) => DataForm::Base64,
                    (false, false) => DataForm::Plain,
                },
                path: self.path()?,
                watch,
                stat,
            },
            Verb::GetAcl => Command::GetAcl {
                path: self.path()?,
                stat,
            },
            Verb::GetAllChildrenNumber => Command::GetAllChildrenNumber { path: self.path()? },
            Verb::GetEphemerals => Command::GetEphemerals {
                path: self.optional_path()?,
            },
            Verb::Help => Command::Help {
                about: match self.next_word() {
                    None => None,
                    Some(name) => Some(Spec::find(&name).ok_or(UsageError::Command(name))?.name),
                },
            },
            Verb::History => Command::History,
            Verb::ListQuota => Command::ListQuota {
                path: self.optional_path()?,
            },
            Verb::Ls => Command::Ls {
                recursive: self.has("R"),
                path: self.path()?,
                watch,
                stat,
            },
            Verb::PrintWatches => Command::PrintWatches {
                on: match self.next_word().as_deref() {
                    None => None,
                    Some("on") => Some(true),
                    Some("off") => Some(false),
                    Some(other) => return Err(choice(other, "on, off")),
                },
            },
            Verb::Quit => Command::Quit,
            Verb::Reconfig => Command::Reconfig(self.reconfig()?),
            Verb::Redo => Command::Redo {
                number: {
                    let number = number("number", &self.word(), i32::MIN.into(), i32::MAX.into())?;
                    usize::try_from(number).map_err(|_| UsageError::Redo)?
                },
            },
            Verb::RemoveWatches => Command::RemoveWatches {
                kind: self.watcher_type(),
                local: self.has("l"),
                path: self.path()?,
            },
            Verb::Set if self.has("f") => Command::SetFromFile {
                file: self.value_file()?,
                version: self.version()?,
                path: self.path()?,
                stat,
            },
            Verb::Set => Command::Set {
                version: self.version()?,
                path: self.path()?,
                data: {
                    let (command, argument) = (self.spec.name, "data");
                    let data = self.data().ok_or(UsageError::Missing { command, argument })?;
                    if self.has("b") {
                        BASE64.decode(data).map_err(UsageError::Base64)?
                    } else {
                        data
                    }
                },
                stat,
            },
            Verb::SetAcl if self.has("add") || self.has("remove") => Command::EditAcl(self.acl_edit()?),
            Verb::SetAcl => Command::SetAcl {
                version: self.version()?,
                recursive: self.has("R"),
                path: self.path()?,
                acl: acl::parse(&self.word())?,
                stat,
            },
            Verb::SetQuota => Command::SetQuota {
                limits: self.limits()?,
                path: self.path()?,
            },
            Verb::Stat => Command::Stat {
                path: self.path()?,
                watch,
            },
            Verb::Sync => Command::Sync { path: self.path()? },
            Verb::Tree => Command::Survey(self.survey(View::Tree)?),
            Verb::Find => Command::Survey(self.survey(View::Find(self.filter()?.into()))?),
            Verb::Du => Command::Survey(self.survey(View::Usage {
                with_units: self.has("h"),
            })?),
            Verb::Cp => Command::Transfer(self.transfer(|given| Ok(Route::Copy(given.path()?, given.path()?)))?),
            Verb::Mv => Command::Transfer(self.transfer(|given| Ok(Route::Move(given.path()?, given.path()?)))?),
            Verb::Export => Command::Transfer(self.transfer(|given| Ok(Route::Export(given.path()?, given.file())))?),
            Verb::Import => Command::Transfer(self.transfer(Self::import)?),
            Verb::Version => Command::Version,
            Verb::WhoAmI => Command::WhoAmI,
        })
    }

    fn create(&mut self) -> Result<Create, UsageError> {
        let (ephemeral, sequential, container, ttl) = (self.has("e"), self.has("s"), self.has("c"), self.has("t"));
        let mode = match (ephemeral, sequential, container, ttl) {
            (false, false, false, false) => CreateMode::Persistent,
            (true, false, false, false) => CreateMode::Ephemeral,
            (false, true, false, false) => CreateMode::PersistentSequential,
            (true, true, false, false) => CreateMode::EphemeralSequential,
            (false, false, true, false) => CreateMode::Container,
            (false, false, false, true) => CreateMode::PersistentWithTtl,
            (false, true, false, true) => CreateMode::PersistentSequentialWithTtl,
            (_, _, true, _) => {
                return Err(UsageError::Combination(
                    "a container (-c) cannot be ephemeral or sequential or have a ttl",
                ));
            }
            (true, _, false, true) => {
                return Err(UsageError::Combination(
                    "an ephemeral znode (-e) has no ttl (-t): it is deleted when its session ends",
                ));
            }
        };
        let in_ms = |text: &str| options::milliseconds(text).map_or_else(|| text.to_owned(), |ms| ms.to_string());
        let ttl_ms = self
            .value("t")
            .map_or(Ok(-1), |text| number("ttl", &in_ms(text), 1, Owner::TTL_MS_MAX))?;
        let path = self.word();
        let path = if sequential {
            NodePath::parse_sequential(&path)?
        } else {
            NodePath::parse(&path)?
        };
        let data = self.data();
        let acl = match self.next_word() {
            None => zebu_proto::AclList::OPEN.to_vec(),
            Some(text) => acl::parse(&text)?,
        };
        Ok(Create {
            path,
            data,
            acl,
            mode,
            ttl_ms,
        })
    }

    fn reconfig(&self) -> Result<Reconfig, UsageError> {
        let text = |name| self.value(name).map(str::to_owned);
        let (file, members) = (text("file"), text("members"));
        let (joining, leaving) = (text("add"), text("remove"));
        let changes = joining.is_some() || leaving.is_some();
        let members = match (file, members) {
            (Some(file), None) if !changes => Members::File(file),
            (None, Some(members)) if !changes => Members::All(members),
            (None, None) if changes => Members::Change { joining, leaving },
            (None, None) => {
                return Err(UsageError::Combination(
                    "one of -file, -members, -add and -remove is needed",
                ));
            }
            (_, _) => {
                return Err(UsageError::Combination(
                    "all members come from -file or from -members, without -add and -remove",
                ));
            }
        };
        let config_id = match self.value("v") {
            None => -1,
            Some(text) => i64::from_str_radix(text, 16).map_err(|_| UsageError::Choice {
                text: text.into(),
                choices: "the hexadecimal versions that config shows",
            })?,
        };
        Ok(Reconfig {
            members,
            config_id,
            stat: self.has("s"),
        })
    }

    fn limits(&self) -> Result<Vec<(Limit, i64)>, UsageError> {
        let mut limits = Vec::new();
        for (name, limit) in Limit::ALL {
            if let Some(value) = self.number(name, "val", limit.least(), i64::MAX)? {
                limits.push((limit, value));
            }
        }
        if limits.is_empty() {
            return Err(UsageError::Combination("setquota needs one of -n, -b, -N and -B"));
        }
        Ok(limits)
    }

    fn watch_mode(&self) -> Result<AddWatchMode, UsageError> {
        match self.value("m").map(str::to_ascii_uppercase).as_deref() {
            None | Some("PERSISTENT_RECURSIVE") => Ok(AddWatchMode::PersistentRecursive),
            Some("PERSISTENT") => Ok(AddWatchMode::Persistent),
            Some(other) => Err(choice(other, "PERSISTENT, PERSISTENT_RECURSIVE")),
        }
    }

    /// Returns the watcher type selected by the options. If several type options are given, picks the same one as zkCli
    /// would.
    fn watcher_type(&self) -> WatcherType {
        if self.has("c") {
            WatcherType::Children
        } else if self.has("d") {
            WatcherType::Data
        } else if self.has("p") {
            WatcherType::Persistent
        } else if self.has("r") {
            WatcherType::PersistentRecursive
        } else {
            WatcherType::Any
        }
    }
}

/// Parses a word that starts with a dash. It contains either one long option or several single-letter options. The last
/// option may take a value, which is the rest of the word or the next word.
fn take_option<'a>(
    spec: &'static Spec,
    name: &str,
    words: &mut impl Iterator<Item = &'a Word>,
    options: &mut Vec<(&'static str, String)>,
) -> Result<(), UsageError> {
    let unknown = || UsageError::Option {
        command: spec.name,
        option: name.into(),
    };
    let mut next_value = |option: &'static str, value| {
        let word = words.next().ok_or(UsageError::OptionValue {
            command: spec.name,
            option,
            value,
        })?;
        match word.is_utf8() {
            true => Ok((option, word.text.clone())),
            false => Err(UsageError::Encoding(word.text.clone())),
        }
    };
    // A long option may have two dashes, like those of the other zebu commands.
    let long = name.strip_prefix('-').filter(|long| long.len() > 1);
    if let Some(option) = spec.option(long.unwrap_or(name)) {
        options.push(match option.value {
            None => (option.name, String::new()),
            Some(value) => next_value(option.name, value)?,
        });
        return Ok(());
    }
    for (at, letter) in name.char_indices() {
        let end = at + letter.len_utf8();
        let option = spec.option(&name[at..end]).ok_or_else(unknown)?;
        match option.value {
            None => options.push((option.name, String::new())),
            Some(value) if end == name.len() => options.push(next_value(option.name, value)?),
            Some(_) => {
                options.push((option.name, name[end..].to_owned()));
                return Ok(());
            }
        }
    }
    Ok(())
}

fn number(name: &'static str, text: &str, least: i64, most: i64) -> Result<i64, UsageError> {
    text.parse()
        .ok()
        .filter(|number| (least..=most).contains(number))
        .ok_or_else(|| UsageError::Number {
            name,
            text: text.into(),
            least,
            most,
        })
}

fn choice(text: &str, choices: &'static str) -> UsageError {
    UsageError::Choice {
        text: text.into(),
        choices,
    }
}
