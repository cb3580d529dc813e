//! Picks a container's variables from its environment, reads the `_FILE` forms, and judges names that no image has.

use std::collections::BTreeMap;
use std::path::Path;

use zebu_proto::text;

use super::table::{self as rows, Effect, GROUPS};
use super::{Dialect, Refusal};
use crate::sources::text::read_bytes;
use crate::table;
use crate::table::nearest::nearest;

/// Bitnami's prefix for any key: `ZOO_CFG_a_b` sets `a.b`.
pub(super) const ANY_KEY: &str = "ZOO_CFG_";

/// The full image sets these itself, for scripts that expect them. They say nothing about the user's wishes.
const OF_THE_IMAGE: [(&str, &str); 4] = [
    ("ZOO_CONF_DIR", "/conf"),
    ("ZOO_DATA_DIR", "/data"),
    ("ZOO_DATA_LOG_DIR", "/datalog"),
    ("ZOO_LOG_DIR", "/logs"),
];

/// A name concerns protection if it contains one of these, in lower case and without separators.
#[rustfmt::skip]
const PROTECTION: [&str; 21] = [
    "anonymous", "auth", "cert", "credential", "digest", "encrypt", "jaas", "kerberos", "keystore", "keytab", "krb",
    "login", "passw", "sasl", "secret", "secur", "ssl", "super", "tls", "truststore", "x509",
];

/// An unknown name concerns members, data or protection if one of these stands between its separators.
#[rustfmt::skip]
const VITAL_WORDS: [&str; 26] = [
    "acl", "acls", "cluster", "conf", "config", "data", "datadir", "datalog", "ensemble", "id", "member", "members",
    "myid", "nodes", "observer", "observers", "pass", "peer", "peers", "quorum", "replicas", "server", "servers",
    "user", "username", "users",
];

/// The variables that are meant for ZooKeeper, by name. None is empty.
pub(super) struct Variables {
    values: BTreeMap<String, String>,
    /// The names whose value was read from the file that `NAME_FILE` names.
    from_files: Vec<String>,
}

impl Variables {
    pub(super) fn pick(environment: &BTreeMap<String, String>) -> Result<Self, Refusal> {
        let mut values = BTreeMap::new();
        let mut files = Vec::new();
        let is_set = |name: &str| environment.get(name).is_some_and(|it| !it.trim().is_empty());
        let lists = [
            "ZOO_SERVERS",
            "ZOO_SERVERS_FILE",
            "ZOOKEEPER_SERVERS",
            "ZOOKEEPER_SERVERS_FILE",
        ];
        // Debezium's names are so general that they may be meant for a script of the user.
        let is_debezium = is_set("SERVER_COUNT") && !lists.into_iter().any(is_set);
        for (name, value) in environment {
            if !is_debezium && rows::DEBEZIUM.iter().any(|row| name.starts_with(row.0)) {
                continue;
            }
            let of_file = name
                .strip_suffix("_FILE")
                .filter(|base| !is_known(name) && is_known(base));
            let is_ours = name.starts_with("ZOO_") || name.starts_with("ZOOKEEPER_") || rows::row(name).is_some();
            if value.trim().is_empty() || is_of_a_service(name, value) || OF_THE_IMAGE.contains(&(name, value)) {
                continue;
            }
            match of_file {
                Some(base) => files.push((name, base, value)),
                None if is_ours => {
                    let value = text::check(value).map_err(|error| Refusal::new(name, error))?;
                    values.insert(name.clone(), value.clone());
                }
                None => {}
            }
        }
        let mut from_files = Vec::new();
        for (name, base, path) in files {
            let bytes = read_bytes(Path::new(path)).map_err(|error| Refusal::new(name, error))?;
            let value =
                text::value(&bytes).map_err(|error| Refusal::new(name, format!("the file {path:?}: {error}")))?;
            if value.trim().is_empty() {
                return Err(Refusal::new(name, format!("the file {path:?} is empty")));
            }
            values.insert(base.to_owned(), value);
            from_files.push(base.to_owned());
        }
        Ok(Self { values, from_files })
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(String::as_str)
    }

    pub(super) fn remove(&mut self, name: &str) {
        self.values.remove(name);
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.values.iter().map(|(name, value)| (&**name, &**value))
    }

    pub(super) fn is_from_file(&self, name: &str) -> bool {
        self.from_files.iter().any(|other| other == name)
    }

    /// Returns the name as the user wrote it.
    pub(super) fn spelled(&self, name: &str) -> String {
        match self.is_from_file(name) {
            true => format!("{name}_FILE"),
            false => name.to_owned(),
        }
    }

    pub(super) fn refuse(&self, name: &str, why: impl std::fmt::Display) -> Refusal {
        Refusal::new(&self.spelled(name), why)
    }

    /// Reads a switch. Bitnami's image takes every unknown word for `no`, so a typo would turn protection off.
    pub(super) fn switch(&self, name: &str) -> Result<Option<bool>, Refusal> {
        let read = |value| yes_or_no(value).ok_or_else(|| self.refuse(name, "must be yes or no, without quotes"));
        self.get(name).map(read).transpose()
    }

    /// Returns the server's id, and the variable that has it.
    pub(super) fn id(&self) -> Result<Option<(&'static str, i64)>, Refusal> {
        let mut found: Option<(&str, i64)> = None;
        for (name, _) in rows::rows().filter(|(_, effect)| matches!(effect, Effect::Id)) {
            let Some(value) = self.get(name) else { continue };
            let id = value.trim().parse().ok().filter(|id| *id >= 0);
            let id = id.ok_or_else(|| {
                self.refuse(
                    name,
                    format!("is {value:?}, but must be a number; remove it if the file myid has the id"),
                )
            })?;
            if let Some((other, _)) = found.filter(|(_, other)| *other != id) {
                return Err(self.refuse(name, format!("contradicts {other}; remove one of them")));
            }
            found = Some((name, id));
        }
        Ok(found)
    }

    /// Returns the image for which the variables were written, if they tell. Many files mix the names of several.
    pub(super) fn dialect(&self) -> Option<Dialect> {
        match self.get("ZOO_SERVERS") {
            Some(list) if list.contains('=') => Some(Dialect::Official),
            Some(_) => Some(Dialect::Bitnami),
            None => {
                let is_used = |rows: &[rows::Row]| rows.iter().any(|(name, _)| self.get(name).is_some());
                GROUPS
                    .iter()
                    .find_map(|(dialect, rows)| dialect.filter(|_| is_used(rows)))
            }
        }
    }
}

/// Returns the environment without what a file of variables from Windows leaves in it: a byte-order mark before the
/// first name, and a carriage return after each value.
#[must_use]
pub fn without_windows_marks(environment: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let clean = |(name, value): (&String, &String)| {
        let (name, value) = (name.trim_start_matches('\u{feff}'), value.trim_end_matches('\r'));
        (name.to_owned(), value.to_owned())
    };
    environment.iter().map(clean).collect()
}

pub(super) fn yes_or_no(value: &str) -> Option<bool> {
    match value.trim().to_ascii_lowercase().as_str() {
        "yes" | "true" | "1" => Some(true),
        "no" | "false" | "0" => Some(false),
        _ => None,
    }
}

pub(super) fn is_known(name: &str) -> bool {
    rows::row(name).is_some() || key_of(name).is_some()
}

/// Returns whether Kubernetes or `docker --link` made this variable for a service such as `zookeeper` or
/// `zookeeper-client`. The latter gets `ZOOKEEPER_CLIENT_PORT=tcp://…`, which only its value tells from a setting.
pub(super) fn is_of_a_service(name: &str, value: &str) -> bool {
    let protocols = ["TCP", "UDP", "SCTP"];
    let words: Vec<_> = name.split('_').collect();
    let is_of_a_port = |it: &[&str]| it[0] == "PORT" && it[1].parse::<u16>().is_ok() && protocols.contains(&it[2]);
    let protocol = value
        .split_once("://")
        .map(|(protocol, _)| protocol.to_ascii_uppercase());
    name.ends_with("_SERVICE_HOST")
        || name.contains("_SERVICE_PORT")
        || words.contains(&"ENV")
        || name.ends_with("_NAME") && value.starts_with('/')
        || words.windows(3).any(is_of_a_port)
        || name.ends_with("_PORT") && protocol.is_some_and(|protocol| protocols.contains(&&*protocol))
}

fn letters(name: &str) -> String {
    name.replace(['_', '.', '-'], "").to_ascii_lowercase()
}

fn without_prefix(name: &str) -> Option<&str> {
    let prefixes = [ANY_KEY, "ZOO_", "ZOOKEEPER_"];
    prefixes.iter().find_map(|prefix| name.strip_prefix(prefix))
}

/// Returns the key of `zoo.cfg` that a variable spells, whatever its case and separators: `ZOOKEEPER_MAX_CNXNS`.
pub(super) fn key_of(name: &str) -> Option<String> {
    let rest = without_prefix(name)?;
    let dotted = rest.replace('_', ".");
    if name.starts_with(ANY_KEY) && !name.ends_with("_FILE") && table::by_key(&dotted).is_some() {
        return Some(dotted);
    }
    let wanted = letters(rest);
    let stem = wanted.trim_end_matches(|c: char| c.is_ascii_digit());
    // `ZOOKEEPER_VERSION` is the version of an image, never that of a list of servers.
    let mut keys = table::keys().filter(|row| row.name != "version");
    keys.find_map(|row| match row.name.strip_suffix(".N") {
        Some(group) => (letters(group) == stem && stem != wanted).then(|| format!("{group}.{}", &wanted[stem.len()..])),
        None => (letters(row.name) == wanted).then(|| row.name.to_owned()),
    })
}

/// Returns whether a key or a variable concerns logins, TLS or ACLs.
pub(super) fn protects(name: &str) -> bool {
    let name = letters(name);
    name == "skipacl" || PROTECTION.iter().any(|word| name.contains(word))
}

/// Returns whether ignoring an unknown name, which is in lower case, would leave a wish unfulfilled.
pub(super) fn asks_for_something(name: &str, value: &str) -> bool {
    // Elsewhere, 0 and 1 may be ids.
    let is_switch = value.trim().len() > 1 || name.contains("enable") || name.starts_with("allow");
    match yes_or_no(value).filter(|_| is_switch) {
        // To allow something gives protection up, and to forbid it asks for protection.
        Some(is_on) if name.starts_with("allow_") => !is_on,
        Some(is_on) => is_on || name.contains("anonym") || name.contains("disable"),
        None => true,
    }
}

/// Refuses an unknown variable that may concern members, data or protection. Returns a warning for any other.
pub(super) fn judge_unknown(name: &str, value: &str) -> Result<String, Refusal> {
    let rest = without_prefix(name).unwrap_or(name).to_ascii_lowercase();
    let similar = nearest(name, rows::rows().map(|row| row.0));
    let advice = similar.map(|other| format!(" (did you mean {other}?)"));
    let advice = advice.unwrap_or_default();
    let is_typo = |other: &&str| strsim::osa_distance(&name.to_ascii_uppercase(), other) <= 2;
    let meant = similar.filter(is_typo).and_then(without_prefix).unwrap_or_default();
    let is_vital = |name: &str| protects(name) || name.split(['_', '.']).any(|word| VITAL_WORDS.contains(&word));
    let by_name = !rest.contains("heap") && (is_vital(&rest) || is_vital(&meant.to_ascii_lowercase()));
    let by_value = value.contains(":2888") || value.contains("-D") && protects(value);
    if asks_for_something(&rest, value) && by_name || by_value {
        let why = format!(
            "is unknown{advice}, and may concern members, data or protection; correct or remove it. If a script of yours reads it, keep it, and unset it there before the start"
        );
        return Err(Refusal::new(name, why));
    }
    Ok(format!(
        "{}: is unknown{advice}, and has no effect",
        name.escape_debug()
    ))
}
