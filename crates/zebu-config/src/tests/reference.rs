//! Checks that every key in the key table is documented in `docs/configuration.md` (whose key lists are generated) or
//! `docs/security-settings.md`.

use std::collections::BTreeSet;
use std::path::Path;

use zebu_testkit::generated_page::{self, path_of};

use super::inventory::DEFAULTS;
use super::{MINIMUM, try_load};
use crate::table::value::Set;
use crate::table::{DEFAULTS_OF_JAVA, Key, Meaning, by_key, keys, security_keys};
use crate::{Config, SystemProperties};

/// Placeholder shown in the documentation for a key that has no default value.
const NO_DEFAULT: &str = "–";

/// Defaults that [`default_of`] cannot read from a `Config`: the server fills them in, or they are part of another value.
const IMPLIED_DEFAULTS: [(&str, &str); 8] = [
    ("clientPortListenBacklog", "1024"),
    ("console.history", "superuser"),
    ("console.nodes", "known"),
    ("holdClientsMs", "3000"),
    ("metricsProvider.httpHost", "0.0.0.0"),
    ("metricsProvider.httpPort", "7000"),
    ("metricsProvider.names", "3.9"),
    ("metricsProvider.ssl.want.client.auth", "true"),
];

/// Returns the keys of `docs/configuration.md`: all but those that `docs/security-settings.md` describes.
fn general_keys() -> impl Iterator<Item = &'static Key> {
    keys().filter(|key| security_keys().all(|other| other.name != key.name))
}

/// Returns a Markdown section with a table that groups keys by their explanation. The `reason` callback returns each
/// key's explanation, or `None` to omit the key.
fn by_reason(title: &str, reason: impl Fn(&Meaning) -> Option<&'static str>) -> String {
    let mut rows: Vec<(&str, Vec<&Key>)> = Vec::new();
    for key in general_keys() {
        let Some(why) = reason(&key.meaning) else { continue };
        match rows.iter_mut().find(|(known, _)| *known == why) {
            Some((_, keys)) => keys.push(key),
            None => rows.push((why, vec![key])),
        }
    }
    let rows = rows.iter().map(|(why, keys)| {
        let names: Vec<String> = keys.iter().map(|key| format!("`{}`", key.name)).collect();
        format!("| {} | {why} |\n", names.join(", "))
    });
    section(title, "| Keys | Reason |\n|---|---|", rows)
}

/// Returns a Markdown section that contains a table, or an empty string if the table has no rows.
fn section(title: &str, head: &str, rows: impl Iterator<Item = String>) -> String {
    let rows: String = rows.collect();
    match rows.is_empty() {
        true => String::new(),
        false => format!("\n## {title}\n\n{head}\n{rows}"),
    }
}

/// Returns a key's default as it would be written in `zoo.cfg`. To keep wrong defaults out of the documentation, also
/// checks that setting the key to this value has the same effect as omitting it.
fn default_of(key: &Key, defaults: &Config) -> String {
    if let Some((_, text)) = IMPLIED_DEFAULTS.iter().find(|(name, _)| *name == key.name) {
        return format!("`{text}`");
    }
    let debug = DEFAULTS.iter().find(|(name, ..)| *name == key.name);
    let debug = debug.map_or("", |(_, debug, _)| debug);
    let plain = debug
        .trim_start_matches("Some(")
        .trim_end_matches(')')
        .trim_matches('"');
    let upper = plain.to_uppercase();
    let mut texts = vec![plain.to_owned(), plain.to_lowercase(), upper];
    if debug == plain && plain.starts_with(char::is_uppercase) {
        // The default was printed as a Rust enum variant, so convert it to Java's spelling. Java writes hash function
        // names in uppercase and all other values in lowercase.
        texts.remove(0);
        texts.sort_by_key(|text| text.contains(|c: char| c.is_ascii_digit()) != text.contains(char::is_uppercase));
    }
    match key.meaning.set() {
        Some(Set::Flag(_) | Set::Switch(_)) => texts = vec!["false".to_owned(), "true".to_owned()],
        Some(Set::Word { word, otherwise, .. }) => texts = vec![(*otherwise).to_owned(), (*word).to_owned()],
        Some(Set::Count { range: [low, high], .. }) if low == high => texts = vec![low.to_string()],
        _ => {}
    }
    // Also try the number converted to KiB, MiB and GiB, because `Config` stores some sizes in bytes that `zoo.cfg`
    // gives in a larger unit.
    if let Ok(number) = plain.parse::<u64>() {
        texts.extend([1 << 10, 1 << 20, 1 << 30].map(|unit| (number / unit).to_string()));
    }
    if debug.starts_with("Versions") {
        texts = vec!["TLSv1.2,TLSv1.3".to_owned()];
    }
    let listed = DEFAULTS_OF_JAVA.iter().filter(|default| default.key == key.name);
    texts.extend(listed.map(|default| default.zebu.to_owned()));
    if key.name == "4lw.commands.whitelist" {
        // Keeper's words are allowed too, but are no part of the comparison with Java.
        texts = texts.iter().map(|text| format!("{text},apiv,ftfl,lgif")).collect();
    }
    let has_no_effect = |text: &&String| {
        let is_text = !text.is_empty() && !["none", "[]"].contains(&text.to_lowercase().as_str());
        let line = format!("{MINIMUM}{}={text}", key.name.replace(".N", ".1"));
        is_text
            && try_load(&line, &SystemProperties::default()).is_ok_and(|loaded| {
                let file = defaults.file.clone();
                let config = Config { file, ..loaded.config };
                // A value counts as the default if setting it leaves the configuration unchanged. An invalid value
                // would pass that test too, because the server falls back to the default. So also check that there is
                // no fallback notice ("using ...").
                config == *defaults && !loaded.notices.iter().any(|notice| notice.contains("using"))
            })
    };
    let is_set_by_default = !matches!(debug, "None" | "[]") || matches!(key.meaning.set(), Some(Set::Switch(_)));
    let found = texts.iter().filter(|_| is_set_by_default).find(has_no_effect);
    found.map_or_else(|| NO_DEFAULT.to_owned(), |text| format!("`{text}`"))
}

/// Returns a key's row on the reference page. The allowed values follow the description.
fn row_of(key: &Key, defaults: &Config) -> String {
    const OBVIOUS: [&str; 11] = [
        "a directory",
        "a file",
        "a host name or an address",
        "a name",
        "a number",
        "a password",
        "a path such as /commands",
        "an address",
        "an address or a host name",
        "the name of a file",
        "times",
    ];
    let description = key.description.unwrap_or_default();
    let is_news = |text: &str| !description.contains(text) && !OBVIOUS.contains(&text);
    let values = match key.meaning.set() {
        Some(Set::Word { word, .. }) => word,
        Some(Set::Ratio(_)) => "0 to 1",
        Some(Set::Text { allowed, .. } | Set::TextOrDefault { allowed, .. }) => allowed,
        _ => "",
    };
    let unit = match values.is_empty() && is_news(key.unit()) {
        true => key.unit().replace("milliseconds", "ms"),
        false => String::new(),
    };
    let values = match is_news(values) {
        true => format!(" Allowed values: {}.", values.replace('|', "\\|")),
        false => String::new(),
    };
    format!(
        "| `{}` | {} | {unit} | {}{values} |\n",
        key.name,
        default_of(key, defaults),
        as_sentences(description)
    )
}

/// Turns a description, which is written to fit into one line of `zebu check-config`, into sentences for the page.
fn as_sentences(description: &str) -> String {
    let sentences = description.split("; ").map(|part| {
        let part = Vec::from_iter(part.split(' ').map(with_key_as_code)).join(" ");
        if let Some(default) = part.strip_suffix(" if it is not set") {
            return format!("The default is {default}.");
        }
        let (first, rest) = part.split_once(' ').unwrap_or((&part, ""));
        match first {
            "true:" | "false:" | "yes:" | "no:" => format!("If `{}`, {rest}.", first.trim_end_matches(':')),
            "exists" => format!("This key {part}."),
            _ => format!("{}{}.", part[..1].to_uppercase(), &part[1..]),
        }
    });
    Vec::from_iter(sentences).join(" ")
}

/// Formats a word of a description as code if the word is a key. The key `version` is also an ordinary word.
fn with_key_as_code(word: &str) -> String {
    let name = word.trim_end_matches(',');
    match name != "version" && by_key(name).is_some() {
        true => word.replacen(name, &format!("`{name}`"), 1),
        false => word.to_owned(),
    }
}

fn generated() -> String {
    let defaults = super::load(MINIMUM).config;
    let mut supported: Vec<&Key> = general_keys()
        .filter(|key| matches!(key.meaning, Meaning::Used(_) | Meaning::Membership))
        .collect();
    supported.sort_by_key(|key| key.name.to_ascii_lowercase());
    let supported = supported.into_iter().map(|key| row_of(key, &defaults));
    let java = DEFAULTS_OF_JAVA
        .iter()
        .map(|default| format!("| `{}` | `{}` | `{}` |\n", default.key, default.zebu, default.java));
    let spellings = keys().filter_map(|key| match key.meaning {
        Meaning::DeadSpelling(read_as) => Some(format!("| `{}` | `{read_as}` |\n", key.name)),
        _ => None,
    });
    [
        section(
            "Supported keys",
            "Every `zoo.cfg` needs `dataDir` and a port for clients. A member of an ensemble also needs `initLimit`, \
             `syncLimit` and `server.N` lines.\nA dash in the Default column means that the key has no fixed \
             default. If such a key is a limit, the limit is off unless its row says\notherwise. The keys for TLS and \
             SASL have [their own page](security-settings.md).\n\n\
             | Key | Default | Unit | Meaning |\n|---|---|---|---|",
            supported,
        ),
        section(
            "Defaults that differ from Java ZooKeeper",
            "`zebu check-config` points out these defaults. [Differences from Java ZooKeeper](differences.md) lists \
             all that differ.\n\n| Key | zebu | Java |\n|---|---|---|",
            java,
        ),
        by_reason("Not supported yet, ignored with a warning", |meaning| match meaning {
            Meaning::NotYet { what, .. } => Some(what),
            _ => None,
        }),
        by_reason("Without effect in zebu", |meaning| match meaning {
            Meaning::Nothing { why, .. } => Some(why),
            _ => None,
        }),
        section(
            "Other spellings",
            "ZooKeeper's documentation lists the names on the left, although Java ZooKeeper ignores them. zebu reads \
             each name as the key\non its right.\n\n| Written | Read as |\n|---|---|",
            spellings,
        ),
    ]
    .concat()
}

#[test]
fn reference_page_lists_every_key() {
    generated_page::check("configuration.md", "reference_page_lists_every_key", &generated());
}

#[test]
fn every_supported_key_has_a_description() {
    let unexplained: Vec<_> = keys()
        .filter(|key| matches!(key.meaning, Meaning::Used(_) | Meaning::Membership))
        .filter(|key| key.description.is_none())
        .map(|key| key.name)
        .collect();
    assert_eq!(unexplained, [""; 0], "add `.about(..)` to their rows");
}

#[test]
fn security_page_describes_every_key_for_tls_and_sasl_once() {
    let page = std::fs::read_to_string(path_of("security-settings.md")).expect("the page exists");
    let cells = page
        .lines()
        .filter_map(|line| line.strip_prefix("| `")?.split_once("` | "));
    let names = cells.flat_map(|(cell, _)| cell.split("`, `"));
    let mut described = BTreeSet::new();
    for name in names {
        assert!(by_key(name).is_some_and(|key| key.name == name), "{name} is not a key");
        assert!(described.insert(name), "{name} is described twice");
    }
    for key in security_keys() {
        assert!(
            described.contains(key.name),
            "docs/security-settings.md does not describe {}",
            key.name
        );
    }
}

/// Returns the contents of all files in a directory and its subdirectories.
fn text_of(folder: &Path) -> String {
    let entries = std::fs::read_dir(folder).expect("the folder exists");
    let texts = entries.map(|entry| {
        let path = entry.expect("the folder can be read").path();
        if path.is_dir() {
            text_of(&path)
        } else {
            std::fs::read_to_string(&path).unwrap_or_default()
        }
    });
    texts.collect()
}

#[test]
fn tests_of_refused_attempts_exist() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../zebu-server/tests");
    let page = std::fs::read_to_string(folder.join("README.md")).expect("the page exists");
    let tests = text_of(&folder);
    let names = page
        .lines()
        .filter_map(|line| line.strip_suffix("` |")?.rsplit_once("| `"));
    let mut count = 0;
    for (_, name) in names.filter(|(_, name)| name.contains('_')) {
        assert!(tests.contains(&format!("\nfn {name}() {{")), "there is no test {name}");
        count += 1;
    }
    assert!(count > 0);
}
