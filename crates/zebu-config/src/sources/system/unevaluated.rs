//! Refuses the start if a script such as `java.env` may set protection that zebu cannot evaluate.
//!
//! Other options that need a shell only cause a warning: a server with a default `snapCount` does no harm, whereas a
//! server without its login is open to everybody.

use std::collections::BTreeSet;

use super::{name_and_value, option_file};
use crate::model::error::ConfigError;
use crate::model::notice::Place;
use crate::sources::shell::UNKNOWN;
use crate::table::{self, Found, Meaning};

/// A key concerns protection if its name, in lower case, contains one of these words.
const PROTECTION: [&str; 17] = [
    "4lw",
    "acl",
    "address",
    "admin.",
    "audit",
    "auth",
    "console.",
    "fips",
    "httphost",
    "kerberos",
    "portunification",
    "reconfig",
    "sasl",
    "secur",
    "ssl",
    "super",
    "x509",
];

/// A part of a script that may set protection, and whose effect is unknown.
#[derive(Debug)]
pub(crate) struct Unevaluated {
    pub(super) place: Place,
    /// The key's row in the table and the key itself; `None` if any key may be set.
    pub(super) key: Option<(&'static str, String)>,
}

impl Unevaluated {
    /// Compares the options that a variable may contain with the options that have `arrived`.
    pub(super) fn among(place: &Place, possible: &[String], arrived: &[String]) -> Vec<Self> {
        let arrived: BTreeSet<_> = arrived
            .iter()
            .filter(|word| word.starts_with(['-', '@']) && !word.contains(UNKNOWN))
            .collect();
        let missing = possible.iter().filter(|word| !arrived.contains(word));
        missing.filter_map(|word| Self::option(place, word)).collect()
    }

    fn option(place: &Place, word: &str) -> Option<Self> {
        let place = place.clone();
        let name = word.split_once("-D").map(|(_, define)| name_and_value(define).0);
        let may_be_anything = word.trim_start_matches('-').starts_with(UNKNOWN) || option_file(word).is_some();
        if may_be_anything || name.as_ref().is_some_and(|name| name.contains(UNKNOWN)) {
            return Some(Self { place, key: None });
        }
        let (Found::Exact(row) | Found::OtherForm(row), key) = table::by_property(name.as_deref()?)?;
        let lower = row.name.to_ascii_lowercase();
        let protects =
            !matches!(row.meaning, Meaning::Nothing { .. }) && PROTECTION.iter().any(|word| lower.contains(word));
        let key = Some((row.name, key.to_owned()));
        protects.then_some(Self { place, key })
    }

    /// Returns the error that refuses the start, unless `is_overridden` says that the script does not decide the key.
    pub(crate) fn refusal(&self, is_overridden: impl Fn(&str) -> bool) -> Option<ConfigError> {
        let (key, needed) = match &self.key {
            Some((_, key)) if is_overridden(key) => return None,
            Some((name, _)) => (
                *name,
                "a shell to evaluate, and the server may be unprotected without it; set it in zoo.cfg, or use \
                 `zkServer.sh start-foreground` and `zkServer.sh check-config`, which run the file",
            ),
            None => (
                "this line",
                "a shell or a file that cannot be read, and may set the server's protection; write the options out, use \
                 `zkServer.sh start-foreground` and `zkServer.sh check-config`, which run the file, or set \
                 ZEBU_ENV_SOURCED=1 to skip all shell files",
            ),
        };
        let place = self.place.clone();
        Some(ConfigError::Incomplete { place, key, needed })
    }
}
