//! Notices about the configuration. They inform the operator, but do not prevent the server from starting.

use std::fmt;
use std::path::PathBuf;

use zebu_proto::without_password;

use crate::model::one_line::OneLine;

/// Where a setting comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Place {
    /// A line in `zoo.cfg` or the dynamic configuration file.
    File {
        /// The file's path, as given by the user.
        path: PathBuf,
        /// Line number, starting from 1.
        line: u32,
    },
    /// A `-D` option on the command line.
    Argument,
    /// An environment variable with JVM options.
    Variable(&'static str),
    /// The setting has its default value.
    Default,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File { path, line } => write!(f, "{}:{line}", OneLine(path.display())),
            Self::Argument => f.write_str("-D"),
            Self::Variable(name) => f.write_str(name),
            Self::Default => f.write_str("default"),
        }
    }
}

/// A notice for the operator. [`fmt::Display`] formats it as a single line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Notice {
    /// Where the setting comes from.
    pub place: Place,
    /// What the notice is about, with details.
    pub kind: NoticeKind,
}

/// A notice's severity.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// For information only: the server behaves as configured, or as Java ZooKeeper would.
    Info,
    /// Needs the operator's attention: a setting is probably wrong, or does not have the intended effect.
    Warning,
}

/// The kind of [`Notice`], with details. Values that may be passwords are omitted.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum NoticeKind {
    /// The key is unknown.
    Unknown {
        /// The key as written.
        key: String,
        /// The most similar known key.
        nearest: Option<String>,
    },
    /// Java ZooKeeper supports this key, but zebu does not. The server can safely run without it.
    NotSupported {
        /// The key.
        key: String,
        /// The missing feature.
        what: &'static str,
    },
    /// The key has no effect in zebu.
    WithoutMeaning {
        /// The key.
        key: String,
        /// Why the key has no effect.
        why: &'static str,
    },
    /// Options that are meaningful only to a JVM.
    JvmOptions {
        /// The JVM options as the user wrote them, except that the values of system properties are omitted.
        options: Vec<String>,
    },
    /// A shell script such as `java.env` sets a JVM option whose value cannot be determined without running a shell.
    UnknownOption {
        /// The option, without its value.
        option: String,
    },
    /// A line in a shell script such as `java.env` might set JVM options, but zebu cannot evaluate the line without
    /// running a shell.
    NeedsShell {
        /// Why the line needs a shell.
        why: &'static str,
    },
    /// A shell script that sets JVM options, such as `java.env`, cannot be read.
    ShellFileUnread {
        /// Why the file cannot be read.
        why: String,
    },
    /// A JVM option string contains an unclosed quote.
    OpenQuote,
    /// A misspelled key that appears in Java ZooKeeper's documentation. Java ignores the key; zebu treats it as the
    /// correct key.
    DeadSpelling {
        /// The key as written.
        key: String,
        /// The correct key, which Java ZooKeeper reads.
        working: &'static str,
    },
    /// The key is set more than once in the file. Only the last line takes effect.
    Repeated {
        /// The key.
        key: String,
        /// Line number of the occurrence that takes effect.
        winner: u32,
    },
    /// This setting is overridden by a higher-priority one, such as a line in `zoo.cfg`.
    Overridden {
        /// The overridden key or property.
        key: String,
        /// Where the other value is set.
        by: Place,
    },
    /// The system property has no effect, because this setting is read only from `zoo.cfg`.
    FileOnly {
        /// The property.
        property: String,
        /// The key in `zoo.cfg`.
        key: &'static str,
    },
    /// The key is set in `zoo.cfg`, but Java ZooKeeper reads it only from the system property with the same name. zebu
    /// uses the value from `zoo.cfg` unless the property is set.
    PropertyOnly {
        /// The key.
        key: String,
    },
    /// The value was out of range and has been corrected, as in Java ZooKeeper.
    Corrected {
        /// The key.
        key: &'static str,
        /// The value as written.
        value: String,
        /// The value that is used instead.
        used: String,
        /// Why the value was corrected.
        why: &'static str,
    },
    /// The value is invalid, so the default is used, as in Java ZooKeeper.
    DefaultUsed {
        /// The key.
        key: &'static str,
        /// The value as written.
        value: String,
        /// Description of the allowed values.
        allowed: String,
    },
    /// An on/off setting has an unrecognized value, which zebu interprets as Java ZooKeeper does. For example,
    /// `forceSync=maybe` means `yes`, because only the exact value `no` turns syncing off.
    ReadAs {
        /// The key.
        key: &'static str,
        /// The value as written.
        value: String,
        /// The allowed value that the server uses instead.
        used: &'static str,
        /// The allowed value that Java tests for.
        word: &'static str,
    },
    /// A data or log directory has a relative path, so its location depends on the server's working directory. If this
    /// is intended, operators can silence the notice by starting the path with `./`.
    RelativePath {
        /// The key.
        key: &'static str,
    },
    /// A directory name looks like a mistake. It is used as written, as in Java ZooKeeper.
    StrangeDirectory {
        /// The key.
        key: &'static str,
        /// The name as written.
        value: String,
        /// Why the name is probably a mistake.
        why: &'static str,
    },
    /// The configured directory name contains non-ASCII characters, which Java ZooKeeper garbled when it created the
    /// directory. zebu uses the directory with the garbled name, because the data is there.
    DirectoryOfJava {
        /// The key.
        key: &'static str,
        /// The directory that holds the data.
        path: PathBuf,
    },
    /// The directory name is not ASCII. Java ZooKeeper would decode it differently and create a directory with a
    /// different name.
    OtherNameOnJava {
        /// The key.
        key: &'static str,
    },
    /// The list of allowed four-letter commands contains an unknown command.
    NoSuchWord {
        /// The item as written.
        word: String,
    },
    /// A line is not UTF-8.
    Latin1,
    /// The file begins with a byte-order mark.
    ByteOrderMark,
    /// The file is UTF-16.
    Utf16,
    /// A line contains a value but no key.
    NoKey,
    /// `peerType` contradicts the member list.
    RoleDiffers {
        /// The role that the server uses.
        used: &'static str,
    },
    /// The data directory contains a saved member list. The server put it there after a membership change, because the
    /// directory containing `zoo.cfg` was not writable.
    KeptList {
        /// Whether the server uses the member list saved in the data directory. This is `false` if an operator has
        /// since edited the member list in `zoo.cfg`.
        is_in_force: bool,
    },
    /// A membership change moved this server's client port. The server could not update `zoo.cfg`, which still contains
    /// the old address.
    ClientPortMoved {
        /// The key with the old value.
        key: &'static str,
        /// The address that the server uses.
        used: String,
    },
    /// An ensemble member has no client port.
    NoClientPort,
    /// The ensemble has fewer than three voting servers, or an even number of them.
    Voters {
        /// Number of voters.
        count: usize,
        /// Why another number is better.
        why: &'static str,
    },
    /// The name is right for a system property but stands in `zoo.cfg`, or the other way around.
    Misplaced {
        /// The name as written.
        key: String,
        /// The name that works in this place.
        working: String,
    },
    /// An environment variable has options for ZooKeeper that do not reach the server.
    UnreadVariable {
        /// The variable's name.
        name: String,
    },
    /// This server's own line has a wildcard address, and `reconfigEnabled` lets its list replace those of the others.
    SharedWildcard,
    /// The key has no effect, because the key that turns its feature on is missing.
    Unmet {
        /// The key.
        key: String,
        /// What is missing.
        why: &'static str,
    },
    /// JVM options contain a space that does not separate words, such as a no-break space from a web page.
    OddSpace,
    /// This server's line has a port for the other members that something else on the same host needs too.
    PortTaken {
        /// The port.
        port: u16,
        /// The key that has this port too.
        by: String,
    },
}

impl Notice {
    pub(crate) fn new(place: &Place, kind: NoticeKind) -> Self {
        Self {
            place: place.clone(),
            kind,
        }
    }

    /// Returns the notice's severity.
    #[must_use]
    pub fn level(&self) -> Level {
        match &self.kind {
            NoticeKind::WithoutMeaning { .. }
            | NoticeKind::JvmOptions { .. }
            | NoticeKind::PropertyOnly { .. }
            | NoticeKind::RelativePath { .. }
            | NoticeKind::KeptList { .. }
            | NoticeKind::ClientPortMoved { .. }
            | NoticeKind::NoClientPort
            | NoticeKind::SharedWildcard
            | NoticeKind::Latin1 => Level::Info,
            NoticeKind::Unknown { .. }
            | NoticeKind::NotSupported { .. }
            | NoticeKind::UnknownOption { .. }
            | NoticeKind::NeedsShell { .. }
            | NoticeKind::ShellFileUnread { .. }
            | NoticeKind::OpenQuote
            | NoticeKind::DeadSpelling { .. }
            | NoticeKind::Repeated { .. }
            | NoticeKind::Overridden { .. }
            | NoticeKind::FileOnly { .. }
            | NoticeKind::Corrected { .. }
            | NoticeKind::DefaultUsed { .. }
            | NoticeKind::ReadAs { .. }
            | NoticeKind::StrangeDirectory { .. }
            | NoticeKind::DirectoryOfJava { .. }
            | NoticeKind::OtherNameOnJava { .. }
            | NoticeKind::ByteOrderMark
            | NoticeKind::Utf16
            | NoticeKind::NoSuchWord { .. }
            | NoticeKind::NoKey
            | NoticeKind::Misplaced { .. }
            | NoticeKind::UnreadVariable { .. }
            | NoticeKind::RoleDiffers { .. }
            | NoticeKind::Unmet { .. }
            | NoticeKind::OddSpace
            | NoticeKind::PortTaken { .. }
            | NoticeKind::Voters { .. } => Level::Warning,
        }
    }
}

impl NoticeKind {
    /// Returns the name of the setting that this notice refers to, or `None` if the notice concerns a file or the whole
    /// configuration. Depending on the notice, the name is canonical or spelled as the user wrote it.
    pub(crate) fn key(&self) -> Option<&str> {
        match self {
            Self::Unknown { key, .. }
            | Self::NotSupported { key, .. }
            | Self::WithoutMeaning { key, .. }
            | Self::Unmet { key, .. }
            | Self::DeadSpelling { key, .. }
            | Self::Repeated { key, .. }
            | Self::Misplaced { key, .. }
            | Self::Overridden { key, .. }
            | Self::PropertyOnly { key } => Some(key),
            Self::FileOnly { property, .. } => Some(property),
            Self::Corrected { key, .. }
            | Self::DefaultUsed { key, .. }
            | Self::ReadAs { key, .. }
            | Self::RelativePath { key }
            | Self::StrangeDirectory { key, .. }
            | Self::DirectoryOfJava { key, .. }
            | Self::ClientPortMoved { key, .. }
            | Self::OtherNameOnJava { key } => Some(key),
            Self::NoKey => Some(""),
            Self::NoSuchWord { .. } => Some("4lw.commands.whitelist"),
            Self::RoleDiffers { .. } => Some("peerType"),
            _ => None,
        }
    }
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.place, self.kind)
    }
}

impl fmt::Display for NoticeKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown {
                key,
                nearest: Some(nearest),
            } => write!(f, "{key:?} is unknown and was ignored; did you mean {nearest:?}?"),
            Self::Unknown { key, nearest: None } => write!(f, "{key:?} is unknown and was ignored"),
            Self::NotSupported { key, what } => {
                write!(f, "{key:?} is not supported yet and was ignored: {what}")
            }
            Self::WithoutMeaning { key, why } | Self::Unmet { key, why } => write!(f, "{key:?} has no effect: {why}"),
            Self::JvmOptions { options } => {
                write!(
                    f,
                    "JVM options have no effect: {}",
                    OneLine(options.join(" "))
                )
            }
            Self::UnknownOption { option } => write!(
                f,
                "the value of {option:?} needs a shell to compute, so it was ignored; set it in zoo.cfg or with -D"
            ),
            Self::NeedsShell { why } => write!(f, "{why}; set the properties in zoo.cfg or with -D"),
            Self::ShellFileUnread { why } => write!(f, "was ignored: {}", OneLine(why)),
            Self::OddSpace => f.write_str(
                "a no-break or wide space does not separate words, so options may be lost; replace it with an ordinary blank",
            ),
            Self::OpenQuote => f.write_str("a quote is not closed; the value was read up to its end"),
            Self::DeadSpelling { key, working } => write!(
                f,
                "{key:?} was read as {working:?}; Java ZooKeeper does not know this spelling"
            ),
            Self::Repeated { key, winner } => {
                write!(f, "{key:?} is repeated in line {winner}, which takes effect")
            }
            Self::Overridden { key, by } => write!(f, "{key:?} has no effect: {by} overrides it"),
            Self::FileOnly { property, key } => write!(
                f,
                "{property:?} was ignored: {key:?} is read only from zoo.cfg, as in Java ZooKeeper"
            ),
            Self::PropertyOnly { key } => write!(
                f,
                "Java ZooKeeper ignores this line: it reads {key:?} only from the system property with this name"
            ),
            Self::Corrected { key, value, used, why } => write!(f, "{key:?} is {value:?}; using {used} instead: {why}"),
            Self::DefaultUsed { key, value, allowed } => write!(
                f,
                "{key:?} has the invalid value {:?}; using the default; allowed: {}",
                without_password(value),
                OneLine(allowed)
            ),
            Self::ReadAs { key, value, used, word } => write!(
                f,
                "{key:?} is {value:?}, which means {used:?}, as in Java ZooKeeper; only {word:?} changes it"
            ),
            Self::RelativePath { key } => write!(
                f,
                "{key:?} is relative to the directory in which the server is started; begin it with ./ if this is intended"
            ),
            Self::StrangeDirectory { key, value, why } => {
                write!(f, "{key:?} is used as written, {value:?}: {why}")
            }
            Self::DirectoryOfJava { key, path } => write!(
                f,
                "Java ZooKeeper reads {key:?} in another encoding; its data was found in {} and is used there",
                OneLine(path.display())
            ),
            Self::OtherNameOnJava { key } => write!(
                f,
                "Java ZooKeeper reads {key:?} as ISO 8859-1 and would use another directory; \
                 write its letters as \\uXXXX to name one directory for both"
            ),
            Self::NoSuchWord { word } => {
                write!(f, "{word:?} is not a four-letter word and was ignored")?;
                match word.contains(|c: char| !c.is_ascii_alphanumeric()) {
                    true => f.write_str("; write commas between the words, and no quotes"),
                    false => Ok(()),
                }
            }
            Self::Latin1 => f.write_str("the line is not UTF-8 and was read as ISO 8859-1"),
            Self::ByteOrderMark => f.write_str(
                "the file begins with a byte-order mark, which was skipped; Java ZooKeeper reads it as part of the first line, \
                 so save the file without it",
            ),
            Self::Utf16 => f.write_str("the file is UTF-16, which Java ZooKeeper cannot read; save it as UTF-8"),
            Self::NoKey => f.write_str("a value without a key was ignored"),
            Self::RoleDiffers { used } => write!(
                f,
                "\"peerType\" contradicts the list of servers; this server's role is {used}"
            ),
            Self::KeptList { is_in_force: true } => {
                f.write_str("the ensemble has changed since zoo.cfg was written, so the list of servers is read from this file")
            }
            Self::KeptList { is_in_force: false } => {
                f.write_str("this list of servers was ignored: the list in zoo.cfg has changed since")
            }
            Self::ClientPortMoved { key, used } => write!(
                f,
                "{key:?} has no effect: a change of the ensemble's members has moved the client port to {used}"
            ),
            Self::NoClientPort => f.write_str(
                "\"clientPort\" is not set; clients can connect only from this machine, to a free port that the log names",
            ),
            Self::Misplaced { key, working } => write!(
                f,
                "{key:?} was ignored, as in Java ZooKeeper: in this place, write {working:?}"
            ),
            Self::UnreadVariable { name } => write!(
                f,
                "{name:?} has -D options for ZooKeeper or JAAS that were ignored; if they are meant for this server, \
                 put them into SERVER_JVMFLAGS"
            ),
            Self::SharedWildcard => f.write_str(
                "with reconfigEnabled, a wildcard such as 0.0.0.0 in this server's own line can get into the lists of all members, \
                 and Java members or new ones then cannot call this server; write its host name, and set quorumListenOnAllIPs=true",
            ),
            Self::PortTaken { port, by } => write!(
                f,
                "{by:?} has the port {port} too, so only one can open it; each server needs two ports of its own for the other \
                 members, such as 2888:3888"
            ),
            Self::Voters { count, why } => write!(f, "{count} voting servers: {why}"),
        }
    }
}
