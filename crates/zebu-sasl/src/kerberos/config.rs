//! Parses `krb5.conf`, which lists the realms and their KDCs and maps hosts to realms.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fs, io};

use zebu_proto::text;

use super::bytes::read_file;
use super::error::KerberosError;

/// The configuration file that MIT's library and Java read by default.
const DEFAULT_PATH: &str = "/etc/krb5.conf";

/// Default maximum clock skew, as in MIT's library and Java.
const CLOCK_SKEW: Duration = Duration::from_secs(300);

const MAX_BYTES: u64 = 1 << 20;

/// Maximum nesting depth of included files. Circular includes exceed this limit and cause an error.
const MAX_DEPTH: usize = 10;

/// Where to find the Kerberos settings. Each field corresponds to a Java system property. By default, only the system's
/// `krb5.conf` is used.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KerberosSettings {
    /// The configuration file (`java.security.krb5.conf`); `None` selects the system default.
    pub file: Option<PathBuf>,
    /// Default realm for principals that do not specify one (`java.security.krb5.realm`). Overrides the default realm
    /// in `krb5.conf`.
    pub default_realm: Option<String>,
    /// The default realm's KDCs (`java.security.krb5.kdc`). If non-empty, this list overrides the KDCs in `krb5.conf`.
    pub kdcs: Vec<String>,
}

impl From<Option<&Path>> for KerberosSettings {
    fn from(file: Option<&Path>) -> Self {
        Self {
            file: file.map(Path::to_owned),
            ..Self::default()
        }
    }
}

/// The settings in `krb5.conf` that zebu uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Krb5Conf {
    /// Path to the configuration file, for error messages.
    path: PathBuf,
    default_realm: Option<String>,
    default_keytab: Option<String>,
    datagram_bytes_max: Option<usize>,
    clock_skew: Option<Duration>,
    /// Each realm's KDCs as `host` or `host:port`, in file order.
    kdcs: BTreeMap<String, Vec<String>>,
    /// Whether to look up a realm's KDCs in DNS if `krb5.conf` lists none.
    looks_up_kdcs: Option<bool>,
    /// Maps host names and domain names (with a leading dot) to realms.
    domains: BTreeMap<String, String>,
}

impl Krb5Conf {
    /// Reads the configuration file, and applies the settings that override it.
    ///
    /// Source: `sun.security.krb5.Config`.
    ///
    /// # Errors
    /// If the configuration file cannot be read or contains an invalid line.
    pub(crate) fn with(settings: &KerberosSettings) -> Result<Self, KerberosError> {
        Ok(Self::load(settings.file.as_deref())?.overridden_by(settings))
    }

    /// Like [`Self::with`], but treats a missing file as empty, as Java does. A service needs only its keytab, and a
    /// client may find its KDC in DNS.
    pub(super) fn for_login(settings: &KerberosSettings) -> Result<Self, KerberosError> {
        match Self::with(settings) {
            Err(KerberosError::File { path, error }) if error.kind() == io::ErrorKind::NotFound => {
                tracing::warn!(file = %path.display(), "the Kerberos configuration does not exist; using the defaults");
                Ok(Self::empty(&path).overridden_by(settings))
            }
            result => result,
        }
    }

    fn overridden_by(mut self, settings: &KerberosSettings) -> Self {
        if settings.default_realm.is_some() {
            self.default_realm.clone_from(&settings.default_realm);
        }
        if let Some(realm) = self.default_realm.clone().filter(|_| !settings.kdcs.is_empty()) {
            self.kdcs.insert(realm, settings.kdcs.clone());
        }
        self
    }

    /// Reads the Kerberos configuration from `path` (Java's `java.security.krb5.conf`).
    ///
    /// If `path` is `None`, falls back to the first file in the `KRB5_CONFIG` environment variable, and then to
    /// `/etc/krb5.conf`. A missing `/etc/krb5.conf` is not an error, because a service whose principal includes the
    /// realm needs no configuration.
    ///
    /// # Errors
    /// If the configuration file cannot be read or contains an invalid line.
    pub(crate) fn load(path: Option<&Path>) -> Result<Self, KerberosError> {
        let named = env::var_os("KRB5_CONFIG").and_then(|paths| env::split_paths(&paths).next());
        let named = named.filter(|path| !path.as_os_str().is_empty());
        let Some(path) = path.map(Path::to_owned).or(named) else {
            let path = Path::new(DEFAULT_PATH);
            let mut config = Self::empty(path);
            if path.exists() {
                config.read(path, 0)?;
            }
            return Ok(config);
        };
        let mut config = Self::empty(&path);
        config.read(&path, 0)?;
        Ok(config)
    }

    /// Parses settings without `include` lines. `path` is only used in error messages. Turns DNS lookups off by
    /// default, so that tests do not query this machine's name servers.
    #[cfg(test)]
    pub(super) fn parse(path: &Path, text: &str) -> Result<Self, KerberosError> {
        let mut config = Self::empty(path);
        config.read_text(path, text, MAX_DEPTH)?;
        config.looks_up_kdcs.get_or_insert(false);
        Ok(config)
    }

    fn empty(path: &Path) -> Self {
        Self {
            path: path.to_owned(),
            default_realm: None,
            default_keytab: None,
            datagram_bytes_max: None,
            clock_skew: None,
            kdcs: BTreeMap::new(),
            looks_up_kdcs: None,
            domains: BTreeMap::new(),
        }
    }

    /// Returns the default realm, which applies to principals that do not specify a realm.
    #[must_use]
    pub(crate) fn default_realm(&self) -> Option<&str> {
        self.default_realm.as_deref()
    }

    /// Returns the maximum clock skew allowed between clients, servers and KDCs.
    #[must_use]
    pub(crate) fn clock_skew(&self) -> Duration {
        self.clock_skew.unwrap_or(CLOCK_SKEW)
    }

    /// Returns `default_keytab_name`.
    pub(super) fn default_keytab(&self) -> Option<&str> {
        self.default_keytab.as_deref()
    }

    /// Returns the size of the largest request that is tried over UDP first (`udp_preference_limit`).
    pub(super) const fn datagram_bytes_max(&self) -> Option<usize> {
        self.datagram_bytes_max
    }

    /// Returns the path to the configuration file.
    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns a realm's KDCs.
    pub(super) fn kdcs(&self, realm: &str) -> &[String] {
        self.kdcs.get(realm).map_or(&[], Vec::as_slice)
    }

    /// Returns whether to look up a realm's KDCs in DNS if `krb5.conf` lists none (`dns_lookup_kdc`).
    pub(super) fn looks_up_kdcs(&self) -> bool {
        self.looks_up_kdcs.unwrap_or(true)
    }

    /// Returns the realm that `[domain_realm]` assigns to a host. An entry for the host itself takes precedence,
    /// followed by the most specific matching domain, with or without a leading dot.
    pub(super) fn realm_of_host(&self, host: &str) -> Option<&str> {
        let host = host.to_ascii_lowercase();
        let domains = host
            .match_indices('.')
            .flat_map(|(dot, _)| [&host[dot..], &host[dot + 1..]]);
        std::iter::once(host.as_str())
            .chain(domains)
            .find_map(|name| self.domains.get(name))
            .map(String::as_str)
    }

    fn read(&mut self, path: &Path, depth: usize) -> Result<(), KerberosError> {
        let bytes = read_file(path, MAX_BYTES)?;
        self.read_text(path, &text::decode(&bytes), depth)
    }

    fn read_text(&mut self, path: &Path, text: &str, depth: usize) -> Result<(), KerberosError> {
        let invalid = |number: usize, problem: &str| KerberosError::InvalidFile {
            path: path.to_owned(),
            problem: format!("line {}: {problem}", number + 1),
        };
        let mut position = Position::default();
        for (number, line) in text.lines().enumerate() {
            let line =
                text::check(without_comment(line).trim()).map_err(|error| invalid(number, &error.to_string()))?;
            match line.split_once(char::is_whitespace) {
                Some(("include" | "includedir", _)) if depth >= MAX_DEPTH => {
                    return Err(invalid(number, "too many files that include each other"));
                }
                // A file that is copied into a container often includes directories that exist only on the host.
                Some(("include" | "includedir", other)) if matches!(fs::exists(other.trim()), Ok(false)) => {
                    tracing::warn!(file = %path.display(), line = number + 1, "skipped an include that does not exist");
                }
                Some(("include", file)) => self.read(Path::new(file.trim()), depth + 1)?,
                Some(("includedir", folder)) => {
                    for file in files_in(Path::new(folder.trim()))? {
                        self.read(&file, depth + 1)?;
                    }
                }
                Some(("module", rest)) if !rest.trim_start().starts_with('=') => {}
                _ => self
                    .read_line(line, &mut position)
                    .map_err(|problem| invalid(number, problem))?,
            }
        }
        Ok(())
    }

    /// Reads a section header, or any sequence of braces and a setting.
    fn read_line(&mut self, mut line: &str, position: &mut Position) -> Result<(), &'static str> {
        let Position { blocks, pending } = position;
        if let Some(section) = line.strip_prefix('[') {
            let (section, _) = section.split_once(']').ok_or("a section without ]")?;
            *blocks = vec![section.trim().to_ascii_lowercase()];
            return Ok(());
        }
        // Java and MIT's library ignore all text before the first section.
        while !line.is_empty() && !blocks.is_empty() {
            let block = pending.take();
            if let Some(rest) = line.strip_prefix('{') {
                if blocks.len() > MAX_DEPTH {
                    return Err("too many open braces");
                }
                blocks.push(block.ok_or("a { without NAME =")?);
                line = rest.trim_start();
            } else if let Some(rest) = line.strip_prefix('}') {
                if blocks.len() < 2 {
                    return Err("a } without {");
                }
                blocks.pop();
                // Ignore an asterisk after a closing brace or a name. In MIT Kerberos, it means that later files cannot
                // override the value.
                line = rest.trim_start_matches('*').trim_start();
            } else {
                let (name, value) = line.split_once('=').ok_or("neither a section nor NAME = VALUE")?;
                let (name, value) = (name.trim().trim_end_matches('*'), value.trim());
                // Two braces begin a template's placeholder, not a block.
                if value.is_empty() || (value.starts_with('{') && !value.starts_with("{{")) {
                    *pending = Some(name.to_owned());
                    line = value;
                    continue;
                }
                let closed = value.strip_suffix(" }").filter(|value| !value.contains('{'));
                line = if closed.is_some() { "}" } else { "" };
                let place: Vec<&str> = blocks.iter().map(String::as_str).collect();
                self.set(&place, name, closed.unwrap_or(value).trim_matches(['"', '\'', ' ']));
            }
        }
        Ok(())
    }

    /// Stores one setting. If a setting is repeated, the first value wins, as in MIT Kerberos. The exception is `kdc`:
    /// each such line adds KDCs.
    fn set(&mut self, place: &[&str], name: &str, value: &str) {
        match (place, name) {
            (["libdefaults"], "default_realm") => {
                self.default_realm.get_or_insert_with(|| value.to_owned());
            }
            (["libdefaults"], "clockskew") => {
                self.clock_skew = self.clock_skew.or(seconds(value));
                if self.clock_skew.is_none() {
                    tracing::warn!(file = %self.path.display(), ?value, "clockskew is not a time in seconds; using the default, as Java does");
                }
            }
            (["libdefaults"], "default_keytab_name") => {
                self.default_keytab.get_or_insert_with(|| value.to_owned());
            }
            (["libdefaults"], "udp_preference_limit") => {
                self.datagram_bytes_max = self.datagram_bytes_max.or(value.parse().ok());
            }
            (["libdefaults"], "dns_lookup_kdc") => {
                let off = ["false", "no", "n", "f", "0", "off", "nil"];
                let is_off = off.iter().any(|word| value.eq_ignore_ascii_case(word));
                self.looks_up_kdcs.get_or_insert(!is_off);
            }
            (["realms", realm], "kdc") => {
                let kdcs = value.split([' ', '\t', ',', '"', '\'']).filter(|kdc| !kdc.is_empty());
                self.kdcs
                    .entry((*realm).to_owned())
                    .or_default()
                    .extend(kdcs.map(str::to_owned));
            }
            (["domain_realm"], domain) => {
                self.domains
                    .entry(domain.to_ascii_lowercase())
                    .or_insert_with(|| value.to_owned());
            }
            _ => {}
        }
    }
}

/// The parser's position in a file.
#[derive(Default)]
struct Position {
    /// The section name, then the names of the open `{` blocks. For example, `["realms", "EXAMPLE.COM"]`.
    blocks: Vec<String>,
    /// The name in a preceding `NAME =`, whose `{` may be on the next line.
    pending: Option<String>,
}

/// Removes a comment, which begins with `#` or `;` at the start of a word.
fn without_comment(line: &str) -> &str {
    let mut heads = line.match_indices(['#', ';']).map(|(at, _)| &line[..at]);
    heads
        .find(|head| head.is_empty() || head.ends_with(char::is_whitespace))
        .unwrap_or(line)
}

/// Parses a duration such as `300`, `300s` or `5m`.
fn seconds(text: &str) -> Option<Duration> {
    let digits = text.trim_end_matches(|letter: char| letter.is_ascii_alphabetic());
    let unit = match &text[digits.len()..] {
        "" | "s" => 1,
        "m" => 60,
        "h" => 3600,
        _ => return None,
    };
    digits
        .trim()
        .parse::<u32>()
        .ok()
        .map(|count| Duration::from_secs(u64::from(count) * unit))
}

/// Returns the files in an `includedir`, sorted by name. Like MIT's library, skips editor backups and similar files.
fn files_in(folder: &Path) -> Result<Vec<PathBuf>, KerberosError> {
    let is_meant = |name: &str| {
        let is_plain = name
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_'));
        is_plain || (name.ends_with(".conf") && !name.starts_with('.'))
    };
    let entries = fs::read_dir(folder).map_err(|error| KerberosError::file(folder, error))?;
    let mut files: Vec<PathBuf> = entries
        .filter_map(|entry| Some(entry.ok()?.path()))
        .filter(|path| path.file_name().and_then(|name| name.to_str()).is_some_and(is_meant))
        .filter(|path| path.is_file())
        .collect();
    files.sort();
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = r"
# a comment
[libdefaults]
    default_realm = HOME
    clockskew = 2m
    dns_lookup_kdc = false

[realms]
    HOME = {
        kdc = kdc1.example.com
        kdc = kdc2.example.com:750
        admin_server = kdc1.example.com
        auth_to_local_names = {
            bob = alice
        }
    }
    OTHER = {
        kdc = [::1]:88
    }*

[domain_realm]
    .example.com = HOME
    www.example.com = OTHER
";

    fn parse(text: &str) -> Result<Krb5Conf, KerberosError> {
        Krb5Conf::parse(Path::new("krb5.conf"), text)
    }

    #[test]
    fn settings_are_found_by_section() {
        let config = parse(TEXT).unwrap();
        assert_eq!(config.default_realm(), Some("HOME"));
        assert_eq!(config.clock_skew(), Duration::from_secs(120));
        assert_eq!(config.kdcs("HOME"), ["kdc1.example.com", "kdc2.example.com:750"]);
        assert_eq!(config.kdcs("OTHER"), ["[::1]:88"]);
        assert!(config.kdcs("home").is_empty());
    }

    #[test]
    fn every_way_to_write_the_file_has_the_same_meaning() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let load = |bytes: &[u8]| {
            fs::write(&file, bytes).unwrap();
            Krb5Conf::load(Some(file.path())).unwrap()
        };
        let expected = load(TEXT.as_bytes());
        for (usual, other) in [
            ("\n# a comment", "\u{feff}Managed by the platform team"),
            ("# a comment", "includedir /no/such/krb5.conf.d/"),
            ("\n", "\r"),
            ("\n", " # why\r\n"),
            ("= {", "=\n\n{"),
            ("= {\n", "=\n{"),
            ("{\n        kdc = [::1]:88\n    }*", "{ kdc = [::1]:88 }"),
            ("\n        kdc = kdc2", ", kdc2"),
            ("= HOME", "= 'HOME'"),
            (
                "clockskew",
                "clockskew = soon\nempty =\nunused = {{ value }}\nclockskew",
            ),
        ] {
            assert!(TEXT.contains(usual));
            assert_eq!(load(TEXT.replace(usual, other).as_bytes()), expected, "{other:?}");
        }
        let utf16: Vec<u8> = format!("\u{feff}{TEXT}")
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect();
        assert_eq!(load(&utf16), expected);
    }

    #[test]
    fn first_value_of_a_repeated_setting_wins() {
        let later = "[libdefaults]\ndefault_realm = OTHER\nclockskew = 1\ndns_lookup_kdc = true\n";
        assert_eq!(parse(&format!("{TEXT}{later}")).unwrap(), parse(TEXT).unwrap());
    }

    #[test]
    fn realm_and_kdcs_of_java_override_the_file() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(file.path(), TEXT).unwrap();
        let mut settings = KerberosSettings::from(Some(file.path()));
        settings.kdcs = vec!["kdc3".to_owned(), "kdc4".to_owned()];
        let config = Krb5Conf::with(&settings).unwrap();
        assert_eq!(
            (config.default_realm(), config.kdcs("HOME")),
            (Some("HOME"), &*settings.kdcs)
        );
        settings.default_realm = Some("OTHER".to_owned());
        let config = Krb5Conf::with(&settings).unwrap();
        assert_eq!(
            (config.default_realm(), config.kdcs("OTHER")),
            (Some("OTHER"), &*settings.kdcs)
        );
        assert_eq!(config.kdcs("HOME"), ["kdc1.example.com", "kdc2.example.com:750"]);
        assert_eq!(crate::default_realm(&settings).unwrap().as_deref(), Some("OTHER"));
    }

    #[test]
    fn kdcs_are_looked_up_unless_the_file_forbids_it() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (text, expected) in [
            ("", true),
            ("dns_lookup_kdc = No", false),
            ("dns_lookup_kdc = true", true),
        ] {
            fs::write(file.path(), format!("[libdefaults]\n{text}\n")).unwrap();
            let config = Krb5Conf::load(Some(file.path())).unwrap();
            assert_eq!(config.looks_up_kdcs(), expected, "{text}");
        }
    }

    #[test]
    fn realm_of_a_host_is_that_of_its_nearest_domain() {
        let config = parse(TEXT).unwrap();
        assert_eq!(config.realm_of_host("WWW.example.com"), Some("OTHER"));
        assert_eq!(config.realm_of_host("a.b.example.com"), Some("HOME"));
        assert_eq!(config.realm_of_host("example.com"), None);
        assert_eq!(config.realm_of_host("example.org"), None);
    }

    #[test]
    fn invalid_line_is_named() {
        for (text, line) in [("[libdefaults", 1), ("[a]\nfoo", 2), ("[a]\n}", 2), ("[a]\n{", 2)] {
            let error = parse(text).unwrap_err().to_string();
            assert!(error.starts_with(&format!("krb5.conf: line {line}: ")), "{error}");
        }
    }

    #[test]
    fn included_files_are_read_and_cycles_are_an_error() {
        let folder = tempfile::tempdir().unwrap();
        let parts = folder.path().join("parts");
        fs::create_dir(&parts).unwrap();
        let main = folder.path().join("krb5.conf");
        fs::write(
            &main,
            format!(
                "includedir {}\n[libdefaults]\ndefault_realm = SECOND\n",
                parts.display()
            ),
        )
        .unwrap();
        fs::write(parts.join("realm"), "[libdefaults]\ndefault_realm = FIRST\n").unwrap();
        fs::create_dir(parts.join("old")).unwrap();
        fs::write(parts.join("realm~"), "not a setting").unwrap();
        assert_eq!(Krb5Conf::load(Some(&main)).unwrap().default_realm(), Some("FIRST"));

        fs::write(parts.join("circle.conf"), format!("include {}\n", main.display())).unwrap();
        let error = Krb5Conf::load(Some(&main)).unwrap_err().to_string();
        assert!(error.contains("include each other"), "{error}");
    }
}
