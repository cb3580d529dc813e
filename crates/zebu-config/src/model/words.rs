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

/// ClickHouse Keeper's words, which exist only with `keeper.enable`. They show no more than `srvr` and any session do, so they
/// are allowed by default.
const KEEPER_WORDS: [&str; 3] = ["apiv", "ftfl", "lgif"];

/// The four-letter commands that the server allows (`4lw.commands.whitelist`).
///
/// zebu's default is [`FourLetterWords::harmless`], because most monitoring tools do not work with Java's default of
/// only `srvr`. As in Java, a configured list replaces the default.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FourLetterWords {
    words: BTreeSet<&'static str>,
    is_default: bool,
}

impl FourLetterWords {
    /// Allows all words (`*`).
    #[must_use]
    pub fn all() -> Self {
        Self::chosen(WORDS.into_iter().chain(KEEPER_WORDS).collect())
    }

    /// Allows these four-letter commands: `ruok`, `srvr`, `stat`, `mntr`, `conf`, `isro`, `envi`, `dirs`, `hash` and
    /// `wchs`, and those that `keeper.enable` adds.
    #[must_use]
    pub fn harmless() -> Self {
        let words = HARMLESS.into_iter().chain(KEEPER_WORDS).collect();
        Self {
            words,
            is_default: true,
        }
    }

    const fn chosen(words: BTreeSet<&'static str>) -> Self {
        Self {
            words,
            is_default: false,
        }
    }

    /// Returns whether the operator has left the list unset. Java answers only `srvr` then, so the other words must
    /// not show clients or the names of znodes to a stranger.
    #[must_use]
    pub const fn is_default(&self) -> bool {
        self.is_default
    }

    /// Returns whether the server answers the command `word`. Returns `false` if there is no such command.
    #[must_use]
    pub fn allows(&self, word: &str) -> bool {
        self.words.contains(word)
    }

    /// Returns the allowed commands of ZooKeeper in alphabetical order.
    pub fn iter(&self) -> impl Iterator<Item = &'static str> + '_ {
        self.words.iter().copied().filter(|word| !KEEPER_WORDS.contains(word))
    }

    /// Parses a list from `zoo.cfg`: comma-separated four-letter commands, or `*` for all commands. `srvr` is always
    /// allowed, because ZooKeeper's status script needs it. Also returns the items that are not ZooKeeper's commands.
    ///
    /// Source: `FourLetterCommands.isEnabled`.
    pub(crate) fn from_list(list: &str) -> (Self, Vec<String>) {
        let mut words = BTreeSet::from(["srvr"]);
        let mut strangers = Vec::new();
        for item in list.split(',').map(str::trim).filter(|item| !item.is_empty()) {
            if item == "*" {
                return (Self::all(), strangers);
            }
            words.extend(KEEPER_WORDS.into_iter().find(|word| *word == item));
            match WORDS.iter().find(|word| **word == item) {
                Some(word) => drop(words.insert(word)),
                None => strangers.push(item.to_owned()),
            }
        }
        (Self::chosen(words), strangers)
    }

    /// Allows the `isro` command, which clients use to check whether a server is read-only.
    pub(crate) fn allow_isro(&mut self) {
        self.words.insert("isro");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keepers_words_are_allowed_unless_a_list_leaves_them_out() {
        let listed = |list| FourLetterWords::from_list(list).0;
        for words in [FourLetterWords::harmless(), listed("*"), listed("ruok, ftfl")] {
            assert!(words.allows("ftfl"));
        }
        assert!(!listed("ruok, ftfl").allows("lgif"));
    }
}
