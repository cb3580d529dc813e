//! Parses `krb5.conf`, which lists the realms and their KDCs and maps hosts to realms.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fs};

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
        let mut config = Self::load(settings.file.as_deref())?;
        if settings.default_realm.is_some() {
            config.default_realm.clone_from(&settings.default_realm);
        }
        if let Some(realm) = config.default_realm.clone().filter(|_| !settings.kdcs.is_empty()) {
            config.kdcs.insert(realm, settings.kdcs.clone());
        }
        Ok(config)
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
    /// followed by the most specific matching domain.
    pub(super) fn realm_of_host(&self, host: &str) -> Option<&str> {
        let host = host.to_ascii_lowercase();
        let domains = host.match_indices('.').map(|(dot, _)| &host[dot..]);
        std::iter::once(host.as_str())
            .chain(domains)
            .find_map(|name| self.domains.get(name))
            .map(String::as_str)
    }

    fn read(&mut self, path: &Path, depth: usize) -> Result<(), KerberosError> {
        let bytes = read_file(path, MAX_BYTES)?;
        self.read_text(path, &String::from_utf8_lossy(&bytes), depth)
    }

    fn read_text(&mut self, path: &Path, text: &str, depth: usize) -> Result<(), KerberosError> {
        let invalid = |number: usize, problem: &str| KerberosError::InvalidFile {
            path: path.to_owned(),
            problem: format!("line {}: {problem}", number + 1),
        };
        // The parser's position in the file: the section name, then the names of the open `{` blocks, outermost first.
        // For example, `["realms", "EXAMPLE.COM"]`.
        let mut place: Vec<String> = Vec::new();
        for (number, line) in text.lines().enumerate() {
            let line = line.trim();
            if line.is_empty() || line.starts_with(['#', ';']) {
                continue;
            }
            if let Some((directive, argument)) = line.split_once(char::is_whitespace) {
                let included = match directive {
                    "include" => vec![PathBuf::from(argument.trim())],
                    "includedir" => files_in(Path::new(argument.trim()))?,
                    "module" => continue,
                    _ => Vec::new(),
                };
                if matches!(directive, "include" | "includedir") {
                    if depth >= MAX_DEPTH {
                        return Err(invalid(number, "too many files that include each other"));
                    }
                    for file in included {
                        self.read(&file, depth + 1)?;
                    }
                    continue;
                }
            }
            if let Some(section) = line.strip_prefix('[') {
                let (section, _) = section
                    .split_once(']')
                    .ok_or_else(|| invalid(number, "a section without ]"))?;
                place = vec![section.trim().to_ascii_lowercase()];
                continue;
            }
            // Ignore an asterisk after a closing brace or a name. In MIT Kerberos, it means that later files cannot
            // override the value.
            if line.trim_end_matches('*') == "}" {
                if place.len() < 2 {
                    return Err(invalid(number, "a } without {"));
                }
                place.pop();
                continue;
            }
            let (name, value) = line
                .split_once('=')
                .ok_or_else(|| invalid(number, "neither a section nor NAME = VALUE"))?;
            let name = name.trim().trim_end_matches('*').to_owned();
            let value = value.trim();
            if value == "{" {
                if place.len() > MAX_DEPTH {
                    return Err(invalid(number, "too many open braces"));
                }
                place.push(name);
                continue;
            }
            let place: Vec<&str> = place.iter().map(String::as_str).collect();
            self.set(&place, &name, value.trim_matches('"'))
                .ok_or_else(|| invalid(number, "not a time in seconds"))?;
        }
        Ok(())
    }

    /// Stores one setting. Returns `None` if the value is invalid. If a setting is repeated, the first value wins, as in
    /// MIT Kerberos. The exception is `kdc`: each such line adds a KDC.
    fn set(&mut self, place: &[&str], name: &str, value: &str) -> Option<()> {
        match (place, name) {
            (["libdefaults"], "default_realm") => {
                self.default_realm.get_or_insert_with(|| value.to_owned());
            }
            (["libdefaults"], "clockskew") => {
                self.clock_skew.get_or_insert(seconds(value)?);
            }
            (["libdefaults"], "dns_lookup_kdc") => {
                let off = ["false", "no", "n", "f", "0", "off", "nil"];
                let is_off = off.iter().any(|word| value.eq_ignore_ascii_case(word));
                self.looks_up_kdcs.get_or_insert(!is_off);
            }
            (["realms", realm], "kdc") => self.kdcs.entry((*realm).to_owned()).or_default().push(value.to_owned()),
            (["domain_realm"], domain) => {
                self.domains
                    .entry(domain.to_ascii_lowercase())
                    .or_insert_with(|| value.to_owned());
            }
            _ => {}
        }
        Some(())
    }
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
        for (text, line) in [
            ("[libdefaults", 1),
            ("[a]\nfoo", 2),
            ("[a]\n}", 2),
            ("[libdefaults]\nclockskew = soon", 2),
        ] {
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
        fs::write(parts.join("realm~"), "not a setting").unwrap();
        assert_eq!(Krb5Conf::load(Some(&main)).unwrap().default_realm(), Some("FIRST"));

        fs::write(parts.join("circle.conf"), format!("include {}\n", main.display())).unwrap();
        let error = Krb5Conf::load(Some(&main)).unwrap_err().to_string();
        assert!(error.contains("include each other"), "{error}");
    }
}
