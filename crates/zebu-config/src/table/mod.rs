//! Table of all keys that a ZooKeeper server recognizes, with their meaning in zebu. Each key has one row.
//!
//! Source: `QuorumPeerConfig.parseProperties` and the classes that read system properties, releases 3.5 to 3.9.

use crate::table::draft::Draft;
use crate::table::value::Set;

mod admin;
mod auth;
pub(crate) mod draft;
mod ensemble;
mod metrics;
pub(crate) mod nearest;
pub(crate) mod needs;
mod observing;
mod operations;
mod sasl;
mod server;
mod spellings;
mod storage;
mod tls;
mod tls_draft;
pub(crate) mod value;

/// A row in the key table.
pub(crate) struct Key {
    /// The key's name in `zoo.cfg`. A name that ends with `.N`, such as `server.N`, stands for a group of keys, such as
    /// `server.1` and `server.2`.
    pub(crate) name: &'static str,
    /// System property that can be used instead of the key.
    pub(crate) property: PropertyName,
    /// What zebu does with the key.
    pub(crate) meaning: Meaning,
    /// One line for `zebu check-config` and the reference page. Every key that has an effect has one.
    pub(crate) description: Option<&'static str>,
    /// Unit of the value, if its type does not imply one.
    unit: &'static str,
}

/// How the system property name is derived from the `zoo.cfg` key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PropertyName {
    /// The key, prefixed with `zookeeper.`.
    Prefixed,
    /// The property is named either `zookeeper.<key>` or just `<key>`. The short form comes from older ZooKeeper
    /// releases.
    PrefixedOrBare,
    /// The system property has the same name as the key, with no `zookeeper.` prefix. Java ZooKeeper reads such a
    /// setting only from the system property, whereas zebu also accepts it in `zoo.cfg`.
    Bare,
    /// There is no system property for this key.
    FileOnly,
    /// The system property has a different name from the `zoo.cfg` key, and its value overrides the one in `zoo.cfg`.
    Stronger(&'static str),
}

/// What zebu does with a key.
pub(crate) enum Meaning {
    /// The value is stored in a configuration field.
    Used(Set),
    /// The key is part of the member list.
    Membership,
    /// A Java ZooKeeper key that zebu does not support but can safely ignore. Setting it produces a notice, except for
    /// the values in the `quiet` list, which match what zebu does anyway.
    NotYet {
        what: &'static str,
        quiet: &'static [&'static str],
    },
    /// The key is accepted, but has no effect. Its value is still validated if `set` provides a parser.
    Nothing { why: &'static str, set: Option<Set> },
    /// A key that is misspelled in Java ZooKeeper's documentation. Java ignores the misspelled key, but zebu accepts it
    /// as an alias. The field holds the correct spelling.
    DeadSpelling(&'static str),
}

impl Meaning {
    /// Returns the parser for this key's values, or `None` if the table has no parser for them.
    pub(crate) fn set(&self) -> Option<&Set> {
        match self {
            Self::Used(set) => Some(set),
            Self::Nothing { set, .. } => set.as_ref(),
            Self::Membership | Self::NotYet { .. } | Self::DeadSpelling(_) => None,
        }
    }
}

/// All keys except those for TLS and SASL, grouped by subject.
static TABLES: [&[Key]; 9] = [
    server::KEYS,
    storage::KEYS,
    auth::KEYS,
    ensemble::KEYS,
    admin::KEYS,
    observing::KEYS,
    metrics::KEYS,
    operations::KEYS,
    spellings::KEYS,
];

/// All TLS and SASL keys.
static SECURITY: [&[Key]; 12] = [
    tls::KEYS,
    tls::CLIENT_KEY_STORE,
    tls::CLIENT_TRUST_STORE,
    tls::CLIENT_KEY_STORE_FOR_CONNECTING,
    tls::CLIENT_TRUST_STORE_FOR_ACCEPTING,
    tls::CLIENT_PORT,
    tls::QUORUM_KEY_STORE,
    tls::QUORUM_TRUST_STORE,
    tls::QUORUM_KEY_STORE_FOR_CONNECTING,
    tls::QUORUM_TRUST_STORE_FOR_ACCEPTING,
    tls::QUORUM_PORT,
    sasl::KEYS,
];

/// A key whose default in zebu differs from its default in Java ZooKeeper 3.9.
pub(crate) struct DefaultOfJava {
    pub(crate) key: &'static str,
    pub(crate) zebu: &'static str,
    pub(crate) java: &'static str,
    /// Whether the key affects only ensemble members.
    pub(crate) is_of_ensemble: bool,
}

pub(crate) static DEFAULTS_OF_JAVA: &[DefaultOfJava] = &[
    DefaultOfJava {
        key: "4lw.commands.whitelist",
        zebu: "conf,dirs,envi,hash,isro,mntr,ruok,srvr,stat,wchs",
        java: "srvr",
        is_of_ensemble: false,
    },
    DefaultOfJava {
        key: "fastleader.maxNotificationInterval",
        zebu: "2000",
        java: "60000",
        is_of_ensemble: true,
    },
];

pub(crate) fn keys() -> impl Iterator<Item = &'static Key> {
    TABLES.iter().copied().flatten().chain(security_keys())
}

/// Returns all TLS and SASL keys.
pub(crate) fn security_keys() -> impl Iterator<Item = &'static Key> {
    SECURITY.iter().copied().flatten()
}

/// Finds the row for a key in `zoo.cfg`.
pub(crate) fn by_key(key: &str) -> Option<&'static Key> {
    keys()
        .find(|row| row.name == key)
        .or_else(|| keys().find(|row| row.covers(key)))
}

/// Result of looking up a system property.
pub(crate) enum Found {
    /// Java ZooKeeper reads this property.
    Exact(&'static Key),
    /// The setting exists, but Java ZooKeeper does not read it from a system property with this name. Java reads it
    /// only from `zoo.cfg`, or from a property without the `zookeeper.` prefix.
    OtherForm(&'static Key),
}

/// Returns the table row for a system property, and the corresponding key in `zoo.cfg`.
pub(crate) fn by_property(name: &str) -> Option<(Found, &str)> {
    let stronger = |row: &&Key| matches!(row.property, PropertyName::Stronger(it) if it == name);
    if let Some(row) = keys().find(stronger) {
        return Some((Found::Exact(row), row.name));
    }
    if let Some(key) = name.strip_prefix(PREFIX) {
        let row = by_key(key)?;
        return Some(match row.property {
            PropertyName::Prefixed | PropertyName::PrefixedOrBare => (Found::Exact(row), key),
            PropertyName::Bare | PropertyName::FileOnly | PropertyName::Stronger(_) => (Found::OtherForm(row), key),
        });
    }
    let row = by_key(name)?;
    matches!(row.property, PropertyName::Bare | PropertyName::PrefixedOrBare).then_some((Found::Exact(row), name))
}

/// Prefix shared by most ZooKeeper system properties.
pub(crate) const PREFIX: &str = "zookeeper.";

impl Key {
    const fn about(mut self, description: &'static str) -> Self {
        self.description = Some(description);
        self
    }

    const fn counted_in(mut self, unit: &'static str) -> Self {
        self.unit = unit;
        self
    }

    /// Returns the unit of the key's values, or an empty string if they have no unit.
    pub(crate) fn unit(&self) -> &'static str {
        match self.meaning.set().map_or("", Set::unit) {
            "" => self.unit,
            "ms" => "milliseconds",
            unit => unit,
        }
    }

    /// Returns whether this row is a pattern that matches `key`. For example, the row `server.N` matches `server.1`.
    fn covers(&self, key: &str) -> bool {
        self.name
            .strip_suffix('N')
            .filter(|prefix| prefix.ends_with('.'))
            .and_then(|prefix| key.strip_prefix(prefix))
            .is_some_and(|rest| !rest.is_empty())
    }

    /// Returns whether Java ZooKeeper parses this key while it reads `zoo.cfg`. If so, an invalid value prevents a Java
    /// server from starting.
    pub(crate) fn is_read_from_file_only(&self) -> bool {
        matches!(self.property, PropertyName::FileOnly | PropertyName::Stronger(_))
    }

    /// Returns whether this key's values are secret. Secret values are never printed.
    pub(crate) fn is_secret(&self) -> bool {
        is_secret(self.name)
    }

    /// Returns whether this key may be suggested as a correction for a misspelled key.
    pub(crate) fn is_suggested(&self) -> bool {
        !matches!(self.meaning, Meaning::DeadSpelling(_))
    }
}

/// Returns whether the named key has secret values.
pub(crate) fn is_secret(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let is_file = name.ends_with("path") || name.ends_with("file") || name.ends_with("location");
    let endings = ["superdigest", "token", "headers", "credentials"];
    let is_switch = name.ends_with("checkpasswords");
    !is_file
        && !is_switch
        && (["password", "passphrase", "passwd", "secret"]
            .iter()
            .any(|word| name.contains(word))
            || endings.iter().any(|ending| name.ends_with(ending)))
}

// Row constructors.

const fn used(name: &'static str, property: PropertyName, set: Set) -> Key {
    row(name, property, Meaning::Used(set))
}

const fn flag(name: &'static str, property: PropertyName, set: fn(&mut Draft, bool)) -> Key {
    used(name, property, Set::Flag(set))
}

/// Defines a configuration key that turns a protection on or off. Any value other than `true` or `false` is an
/// error. This is stricter than Java ZooKeeper, where a typo silently disables the feature.
const fn switch(name: &'static str, set: fn(&mut Draft, bool)) -> Key {
    used(name, PropertyName::Prefixed, Set::Switch(set))
}

const fn text(
    name: &'static str,
    property: PropertyName,
    allowed: &'static str,
    set: fn(&mut Draft, &str) -> Option<()>,
) -> Key {
    used(name, property, Set::Text { allowed, set })
}

const fn not_yet(name: &'static str, property: PropertyName, what: &'static str) -> Key {
    not_yet_but(name, property, what, &[])
}

/// Creates the table row for a key that zebu does not support yet. Setting the key normally produces a warning. `quiet`
/// lists the values that need no warning, because they match zebu's behavior.
const fn not_yet_but(
    name: &'static str,
    property: PropertyName,
    what: &'static str,
    quiet: &'static [&'static str],
) -> Key {
    row(name, property, Meaning::NotYet { what, quiet })
}

const fn nothing(name: &'static str, property: PropertyName, why: &'static str) -> Key {
    row(name, property, Meaning::Nothing { why, set: None })
}

/// Creates the table row for a key that has no effect in zebu. The key's value is still validated.
const fn nothing_checked(name: &'static str, property: PropertyName, why: &'static str, set: Set) -> Key {
    let set = Some(set);
    row(name, property, Meaning::Nothing { why, set })
}

const fn row(name: &'static str, property: PropertyName, meaning: Meaning) -> Key {
    Key {
        name,
        property,
        meaning,
        description: None,
        unit: "",
    }
}
