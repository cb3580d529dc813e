//! The file of `--options-file`: the servers, and the options for TLS and logins, one in each line.

use std::collections::BTreeMap;
use std::env;
use std::ffi::OsStr;
use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use clap::builder::TypedValueParser;
use clap::parser::ValueSource;
use zebu_proto::text;

/// The variable that names the file.
pub(super) const VARIABLE: &str = "ZEBU_OPTIONS_FILE";
const BYTES_MAX: u64 = 64 << 10;

/// The options with a value, each with the variable that can take its place.
pub(crate) const VALUED: [(&str, Option<&str>); 12] = [
    ("server", Some("ZEBU_SERVER")),
    ("auth-file", Some("ZEBU_AUTH")),
    ("trust-store", None),
    ("trust-store-password-file", Some("ZEBU_TRUST_STORE_PASSWORD")),
    ("key-store", None),
    ("key-store-password-file", Some("ZEBU_KEY_STORE_PASSWORD")),
    ("user", None),
    ("password-file", Some("ZEBU_PASSWORD")),
    ("jaas", None),
    ("jaas-section", None),
    ("server-principal", None),
    ("client-configuration", None),
];
pub(crate) const SWITCHES: [&str; 3] = ["tls", "no-host-name-check", "java-flags"];

/// The options in a file.
#[derive(Clone, Debug, Default)]
pub(super) struct OptionsFile {
    pub(super) path: PathBuf,
    values: BTreeMap<String, String>,
}

/// Reads the file that the option or the variable names.
#[derive(Clone)]
pub(super) struct Reader;

impl TypedValueParser for Reader {
    type Value = OptionsFile;

    fn parse_ref(
        &self,
        command: &clap::Command,
        arg: Option<&clap::Arg>,
        name: &OsStr,
    ) -> Result<OptionsFile, clap::Error> {
        self.parse_ref_(command, arg, name, ValueSource::CommandLine)
    }

    fn parse_ref_(
        &self,
        command: &clap::Command,
        arg: Option<&clap::Arg>,
        name: &OsStr,
        source: ValueSource,
    ) -> Result<OptionsFile, clap::Error> {
        let read = move |name: &str| OptionsFile::read(name, source);
        read.parse_ref(command, arg, name)
    }
}

impl OptionsFile {
    /// Reads a file. An empty variable stands for no file.
    pub(super) fn read(name: &str, source: ValueSource) -> Result<Self, String> {
        let is_from_variable = source == ValueSource::EnvVariable;
        if name.is_empty() {
            return is_from_variable
                .then(Self::default)
                .ok_or("the name of the file is empty".to_owned());
        }
        let mut bytes = Vec::new();
        let read = File::open(name).and_then(|file| file.take(BYTES_MAX + 1).read_to_end(&mut bytes));
        if read.map_err(|error| error.to_string())? as u64 > BYTES_MAX {
            return Err(format!("the file is longer than {BYTES_MAX} bytes"));
        }
        let (path, mut values) = (PathBuf::from(name), parse(&text::decode(&bytes))?);
        // A file on the command line was chosen for this command. One in the environment yields to other variables.
        if is_from_variable {
            let is_set = |variable| env::var_os(variable).is_some_and(|value| !value.is_empty());
            for (option, _) in VALUED.iter().filter(|(_, variable)| variable.is_some_and(is_set)) {
                values.remove(*option);
            }
        }
        Ok(Self { path, values })
    }

    pub(super) fn text(&self, name: &str) -> Option<String> {
        self.values.get(name).cloned()
    }

    /// Returns a path. It is relative to the file's folder, or after `~/` to the home folder.
    pub(super) fn file(&self, name: &str) -> Option<PathBuf> {
        let value = self.values.get(name)?;
        Some(match value.strip_prefix("~/").zip(env::home_dir()) {
            Some((rest, home)) => home.join(rest),
            None => self.path.parent().unwrap_or(Path::new("")).join(value),
        })
    }

    pub(super) fn is_on(&self, name: &str) -> bool {
        self.values
            .get(name)
            .is_some_and(|value| !value.eq_ignore_ascii_case("false"))
    }
}

/// The errors do not quote a line, which could be a password.
fn parse(text: &str) -> Result<BTreeMap<String, String>, String> {
    let mut values = BTreeMap::new();
    for (number, line) in (1..).zip(text.lines().map(str::trim)) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let line = line.trim_start_matches('-');
        let (name, rest) = line.split_at(line.find(['=', ' ', '\t']).unwrap_or(line.len()));
        let value = rest.trim_start().strip_prefix('=').unwrap_or(rest).trim_start();
        let value = bare(value).ok_or_else(|| format!("line {number}: a quote must enclose the whole value"))?;
        text::check(name)
            .and(text::check(&value))
            .map_err(|error| format!("line {number}: {error}"))?;
        let is_alone = rest.is_empty() || rest.trim_start().starts_with('#');
        let names = VALUED.map(|(name, _)| name);
        let fault = match (names.contains(&name), SWITCHES.contains(&name)) {
            (true, _) if value.is_empty() => format!("{name} needs a value"),
            // A template with an unset variable must not turn a check off.
            (_, true) if name.starts_with("no-") && value.is_empty() && !is_alone => {
                format!("{name} must be true or false")
            }
            (_, true) if !["", "true", "false"].contains(&&*value.to_ascii_lowercase()) => {
                format!("{name} must be true or false")
            }
            (false, false) => format!("expected one of {}, {}", names.join(", "), SWITCHES.join(", ")),
            _ if values.insert(name.to_owned(), value.to_owned()).is_some() => format!("{name} is set twice"),
            _ => continue,
        };
        return Err(format!("line {number}: {fault}"));
    }
    if values.contains_key("user") && values.contains_key("jaas") {
        return Err("user and jaas exclude each other".to_owned());
    }
    Ok(values)
}

/// Returns a value without its quotes, and without a comment after it.
fn bare(value: &str) -> Option<&str> {
    if let Some(quote) = value.chars().next().filter(|first| matches!(first, '"' | '\'')) {
        let (inner, rest) = value[1..].split_once(quote)?;
        return (rest.is_empty() || rest.trim_start().starts_with('#')).then_some(inner);
    }
    let mut befores = value.match_indices('#').map(|(at, _)| &value[..at]);
    let before_comment = befores.find(|before| before.is_empty() || before.ends_with(char::is_whitespace));
    Some(before_comment.unwrap_or(value).trim_end())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_is_read_as_people_write_and_save_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("prod");
        let text = "\u{feff}# ours\r\n\r\nserver = a:1,b:2\r\n--trust-store \"my ca.pem\"\r\nuser=ann\r\n--tls\r\njava-flags=false";
        for bytes in [
            text.into(),
            Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes)),
        ] {
            std::fs::write(&path, bytes).unwrap();
            let file = OptionsFile::read(path.to_str().unwrap(), ValueSource::CommandLine).unwrap();
            assert_eq!(file.text("server").unwrap(), "a:1,b:2");
            assert_eq!(file.text("user").unwrap(), "ann");
            assert_eq!(file.file("trust-store").unwrap(), dir.path().join("my ca.pem"));
            assert_eq!(SWITCHES.map(|name| file.is_on(name)), [true, false, false]);
        }
    }

    #[test]
    fn wrong_line_is_named_but_not_quoted() {
        for (text, expected) in [
            ("tls\nann:secret", "line 2: expected one of server, "),
            ("tls=secret", "line 1: tls must be true or false"),
            ("user 'secret", "line 1: a quote must enclose"),
            ("user = # secret", "line 1: user needs a value"),
            ("user", "line 1: user needs a value"),
            ("user a\nuser secret", "line 2: user is set twice"),
            ("user a\njaas b", "user and jaas exclude each other"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.starts_with(expected) && !error.contains("secret"), "{error}");
        }
    }

    #[test]
    fn switch_is_read_in_any_case_and_an_empty_value_turns_no_check_off() {
        let read = |name: &str, rest| {
            let values = parse(&format!("{name}{rest}")).ok()?;
            Some(
                OptionsFile {
                    values,
                    ..OptionsFile::default()
                }
                .is_on(name),
            )
        };
        for name in SWITCHES {
            assert_eq!(
                ["", " # on", "=TRUE", " = False"].map(|rest| read(name, rest)),
                [true, true, true, false].map(Some)
            );
        }
        for empty in ["=", " = # unset", " ''", "=\"\""] {
            assert_eq!(
                [read("no-host-name-check", empty), read("tls", empty)],
                [None, Some(true)]
            );
        }
    }

    #[test]
    fn comment_is_no_part_of_a_value() {
        let values = parse("server = a:1/app # prod\nuser = a#b\njaas-section 'x # y' # z\ntls\t# on").unwrap();
        assert_eq!(Vec::from_iter(values.values()), ["x # y", "a:1/app", "", "a#b"]);
    }
}
