//! Errors in the words of a command, and hints on how to correct them.

use thiserror::Error;
use zebu_client::ServersError;

use super::server::{SERVER_FIRST, is_address};
use crate::commands::shell::spec::{COMMANDS, Spec};
use crate::commands::shell::words::Unclosed;
use crate::common::acl::AclError;
use crate::common::path::PathError;

/// Why the words are not a valid command.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub(crate) enum UsageError {
    /// There is no such command.
    #[error("Command not found: {0}")]
    Command(String),
    /// The command is `zebu put`. The field has its words, as the shell would read them.
    #[error("Command not found: put")]
    Put(String),
    /// The command has no such option.
    #[error("{command} has no option -{option}")]
    Option { command: &'static str, option: String },
    /// An option is missing its value.
    #[error("{command} -{option} needs a value: {value}")]
    OptionValue {
        command: &'static str,
        option: &'static str,
        value: &'static str,
    },
    /// An option has two different values.
    #[error("-{0} is given twice; give it only once")]
    Repeated(&'static str),
    /// An argument is missing.
    #[error("{command} needs {argument}")]
    Missing {
        command: &'static str,
        argument: &'static str,
    },
    /// There are more arguments than the command accepts.
    #[error("{command}: unexpected argument {word:?}")]
    Surplus { command: &'static str, word: String },
    /// A command would store what looks like the name of a server.
    #[error("{command} would store {word:?} as data, and not ask that server; nothing was changed")]
    ServerAsData { command: String, word: String },
    /// An argument that must be a string is not valid UTF-8.
    #[error("{0:?} is not UTF-8; only the data of a znode may be anything else")]
    Encoding(String),
    /// The argument is not a number, or the number is out of range.
    #[error("{name} must be a number from {least} to {most}, not {text:?}")]
    Number {
        name: &'static str,
        text: String,
        least: i64,
        most: i64,
    },
    /// The argument is not a duration.
    #[error("-{0} needs a duration with a unit, such as 90s, 15m, 12h or 7d, not {1:?}")]
    Duration(&'static str, String),
    /// The word is not one of the allowed choices.
    #[error("{text:?} is not one of {choices}")]
    Choice { text: String, choices: &'static str },
    /// The text is not a pattern, for this reason.
    #[error("{0:?} is not a valid pattern: {1}")]
    Pattern(String, String),
    /// The data is not valid base64.
    #[error("the data is not valid base64: {0}")]
    Base64(base64::DecodeError),
    /// The options are mutually exclusive, or a required option is missing.
    #[error("{0}")]
    Combination(&'static str),
    /// The history has no line with this number. The message matches Java ZooKeeper's.
    #[error("Command index out of range")]
    Redo,
    /// The user tried to `redo` another `redo` command, which could loop forever. The error message matches Java
    /// ZooKeeper's.
    #[error("No redoing redos")]
    RedoOfRedo,
    /// The words are invalid, and one of them may be a password.
    #[error("the arguments are not valid; they are not repeated here, because they may contain a password")]
    Secret,
    /// The path is invalid.
    #[error(transparent)]
    Path(#[from] PathError),
    /// The ACL is invalid.
    #[error(transparent)]
    Acl(#[from] AclError),
    /// The connect string is invalid.
    #[error(transparent)]
    Servers(#[from] ServersError),
    /// A quote is not closed.
    #[error(transparent)]
    Unclosed(#[from] Unclosed),
}

impl UsageError {
    /// Returns a hint on how to correct the command. `name` is the first word of the command.
    pub(crate) fn hint(&self, name: Option<&str>) -> Option<String> {
        let usage = || name.and_then(Spec::find).map(|spec| format!("usage: {}", spec.usage()));
        match self {
            Self::Put(words) => Some(format!(
                "in the shell, write set {words}, or create {words} for a new znode; zebu put does either"
            )),
            Self::Command(name) if name.contains(char::is_whitespace) => {
                Some("a wide or no-break space does not separate words; type an ordinary blank".into())
            }
            Self::Command(name) => Some(match nearest(name) {
                Some(near) => format!("did you mean {near}? help lists the commands"),
                None => "help lists the commands".into(),
            }),
            Self::ServerAsData { command, word } => Some(format!(
                "{SERVER_FIRST}; if it is the data, write {command} -s PATH {word}"
            )),
            Self::Surplus { word, .. } if is_address(word) => Some(SERVER_FIRST.into()),
            Self::Option { option, .. } if option.starts_with('-') || option == "server" => {
                usage().map(|usage| format!("{usage}; the options of zebu shell come before the command"))
            }
            Self::Surplus { command, word } => {
                let is_version = is_old_version(Spec::find(command)?, word);
                let version = if is_version {
                    format!("; write a version as -v {word}")
                } else {
                    String::new()
                };
                usage().map(|usage| format!("{usage}{version}; words with blanks in them need quotes: 'a b'"))
            }
            Self::Option { option, .. } => {
                usage().map(|usage| format!("{usage}; to pass -{option} as an argument, quote it or put -- before it"))
            }
            Self::Secret => usage().map(|usage| format!("{usage}; words with blanks in them need quotes: 'a b'")),
            Self::OptionValue { .. }
            | Self::Repeated(_)
            | Self::Missing { .. }
            | Self::Number { .. }
            | Self::Duration(..)
            | Self::Choice { .. }
            | Self::Pattern(..)
            | Self::Base64(_)
            | Self::Combination(_) => usage(),
            Self::Acl(_) => Some("an ACL looks like world:anyone:cdrwa or digest:bob:HASH:rw,ip:10.0.0.0/8:r".into()),
            Self::Path(error) => error.hint(),
            Self::Redo | Self::RedoOfRedo => Some("history lists the numbers".into()),
            Self::Encoding(_) | Self::Servers(_) | Self::Unclosed(_) => None,
        }
    }
}

/// Returns whether an extra argument is a node version number. ZooKeeper accepted this syntax before 3.5, as in `delete
/// /a 3`.
pub(super) fn is_old_version(spec: &Spec, word: &str) -> bool {
    spec.last_option() == Some("v") && word.parse::<i32>().is_ok()
}

/// Returns the command with the most similar name, if it differs by at most two letters.
fn nearest(name: &str) -> Option<&'static str> {
    let name = name.to_ascii_lowercase();
    // Before ZooKeeper 3.5, `deleteall` was called `rmr`. Outside of the shell, `delete` is `zebu rm`.
    match &*name {
        "rmr" => return Some("deleteall"),
        "rm" => return Some("delete"),
        _ => {}
    }
    let name = name.into_bytes();
    let distance = |known: Vec<u8>| strsim::generic_levenshtein(&name, &known);
    COMMANDS
        .iter()
        .map(|spec| (distance(spec.name.to_ascii_lowercase().into_bytes()), spec.name))
        .filter(|(distance, _)| *distance <= 2 && *distance < name.len())
        .min()
        .map(|(_, name)| name)
}
