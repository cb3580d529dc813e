//! Determines which four-letter commands, such as `ruok`, a server answers.

use std::collections::BTreeSet;

/// All ZooKeeper 3.9 four-letter commands, in alphabetical order.
const WORDS: [&str; 18] = [
    "conf", "cons", "crst", "dirs", "dump", "envi", "gtmk", "hash", "isro", "mntr", "ruok", "srst", "srvr", "stat",
    "stmk", "wchc", "wchp", "wchs",
];

/// The four-letter commands that are allowed by default. All are read-only and have short replies, except that `stat`
/// prints a line for each connection.
///
/// The other commands must be enabled explicitly:
///
/// - `crst`, `srst` and `stmk` modify state.
/// - `cons`, `dump`, `wchc` and `wchp` reveal client activity, and their replies grow with the number of sessions and
///   watches.
/// - `gtmk` is of no use for monitoring.
const HARMLESS: [&str; 10] = [
    "conf", "dirs", "envi", "hash", "isro", "mntr", "ruok", "srvr", "stat", "wchs",
];

/// The four-letter commands that the server allows (`4lw.commands.whitelist`).
///
/// zebu's default is [`FourLetterWords::harmless`], because most monitoring tools do not work with Java's default of
/// only `srvr`. As in Java, a configured list replaces the default.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FourLetterWords(BTreeSet<&'static str>);

impl FourLetterWords {
    /// Allows all words (`*`).
    #[must_use]
    pub fn all() -> Self {
        Self(BTreeSet::from(WORDS))
    }

    /// Allows these four-letter commands: `ruok`, `srvr`, `stat`, `mntr`, `conf`, `isro`, `envi`, `dirs`, `hash` and
    /// `wchs`.
    #[must_use]
    pub fn harmless() -> Self {
        Self(BTreeSet::from(HARMLESS))
    }

    /// Returns whether the server answers the command `word`. Returns `false` if ZooKeeper has no such command.
    #[must_use]
    pub fn allows(&self, word: &str) -> bool {
        self.0.contains(word)
    }

    /// Returns the allowed commands in alphabetical order.
    pub fn iter(&self) -> impl Iterator<Item = &'static str> + '_ {
        self.0.iter().copied()
    }

    /// Parses a list from `zoo.cfg`: comma-separated four-letter commands, or `*` for all commands. `srvr` is always
    /// allowed, because ZooKeeper's status script needs it. Also returns the items that are not four-letter commands.
    ///
    /// Source: `FourLetterCommands.isEnabled`.
    pub(crate) fn from_list(list: &str) -> (Self, Vec<String>) {
        let mut words = BTreeSet::from(["srvr"]);
        let mut strangers = Vec::new();
        for item in list.split(',').map(str::trim).filter(|item| !item.is_empty()) {
            if item == "*" {
                return (Self::all(), strangers);
            }
            match WORDS.iter().find(|word| **word == item) {
                Some(word) => drop(words.insert(word)),
                None => strangers.push(item.to_owned()),
            }
        }
        (Self(words), strangers)
    }

    /// Allows the `isro` command, which clients use to check whether a server is read-only.
    pub(crate) fn allow_isro(&mut self) {
        self.0.insert("isro");
    }
}
