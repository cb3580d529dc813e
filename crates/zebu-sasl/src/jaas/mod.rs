//! Reads the JAAS file, which contains users, passwords and Kerberos keys for SASL. The
//! `java.security.auth.login.config` setting gives its path.
//!
//! ```text
//! Server {
//!     org.apache.zookeeper.server.auth.DigestLoginModule required
//!     user_bob="secret";
//! };
//! ```
//!
//! Source: `sun.security.provider.ConfigFile` of the JDK. Every file that the JDK accepts has the same meaning here, except
//! that a no-break space before a word is a space.

mod tokens;

use std::collections::HashSet;
use std::fmt;
use std::path::{Path, PathBuf};

use zebu_proto::{Secret, text};

use self::tokens::{Token, Tokens};
use crate::{LoginError, location, users};

/// Login module for users and passwords listed in the JAAS file itself.
const DIGEST_MODULE: &str = "org.apache.zookeeper.server.auth.DigestLoginModule";
/// Login module for a principal with a keytab or a ticket cache.
const KERBEROS_MODULE: &str = "com.sun.security.auth.module.Krb5LoginModule";
/// Maximum size of a JAAS file. A typical file is a few kilobytes.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// A parsed JAAS file.
#[derive(Clone, Debug)]
pub struct JaasFile {
    path: PathBuf,
    sections: Vec<Section>,
}

/// A section of a JAAS file. It has at least one entry.
#[derive(Clone, Debug)]
pub struct Section {
    name: String,
    first: Entry,
    more: Vec<Entry>,
}

/// An entry in a section: a login module and its options.
#[derive(Clone, Debug)]
pub struct Entry {
    path: PathBuf,
    line: usize,
    module: String,
    flag: Flag,
    options: Vec<(String, Secret)>,
}

/// An entry's control flag, which says whether the login may continue if the module fails. Zebu uses every module in a
/// section regardless of this flag, as Java ZooKeeper does for password authentication.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names are those of the file")]
pub enum Flag {
    Required,
    Requisite,
    Sufficient,
    Optional,
}

/// Why a JAAS file cannot be read or parsed.
#[derive(Debug, thiserror::Error)]
#[error("{}{}: {problem}", path.display(), Line(*line))]
pub struct JaasError {
    path: PathBuf,
    line: Option<usize>,
    problem: Problem,
}

struct Line(Option<usize>);

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.map_or(Ok(()), |line| write!(f, ", line {line}"))
    }
}

#[derive(Debug, thiserror::Error)]
enum Problem {
    #[error("{0}")]
    Unreadable(std::io::Error),
    #[error(transparent)]
    NotText(#[from] text::NotText),
    #[error("the file is too long for a JAAS file")]
    TooLong,
    #[error("a semicolon is missing after {0}")]
    Semicolon(&'static str),
    #[error("expected {expected}, found {found}")]
    Unexpected { expected: &'static str, found: String },
    #[error("the quotation mark in line {0} is not closed")]
    OpenQuote(usize),
    #[error("the comment is not closed")]
    OpenComment,
    #[error("the flag {0:?} is not one of required, requisite, sufficient, optional")]
    Flag(String),
    #[error("a second section `{}`", .0.escape_debug())]
    SecondSection(String),
    #[error(
        "the option {} uses ${{{property}}}, and there is no such property; set it with -D{property}=… in JVMFLAGS",
        .option.escape_debug(),
        property = .property.escape_debug()
    )]
    Property { option: String, property: String },
    #[error("the option {} is empty after its properties were replaced", .0.escape_debug())]
    EmptyValue(String),
}

/// A parse result. The error holds the line number and the problem.
type Found<T> = Result<T, (usize, Problem)>;

/// Looks up a Java property (`-D`), to expand `${property}` in options.
pub type Properties<'a> = &'a dyn Fn(&str) -> Option<String>;

impl JaasFile {
    /// Returns the file that a value of `java.security.auth.login.config` names: a path or a `file:` URL, which may
    /// contain `${property}`. If a property is unknown, the path is not expanded, so that the error of [`Self::read`]
    /// shows the property.
    #[must_use]
    pub fn locate(value: &str, properties: Properties<'_>) -> PathBuf {
        // `-Dname==FILE` is Java's syntax for "read only this file".
        let value = value.strip_prefix('=').unwrap_or(value);
        location::path_of(expand("", value, properties).as_deref().unwrap_or(value))
    }

    /// Reads a JAAS file.
    ///
    /// # Errors
    ///
    /// If the file cannot be read, or is not a JAAS file.
    pub fn read(path: &Path, properties: Properties<'_>) -> Result<Self, JaasError> {
        let error = |problem| JaasError {
            path: path.to_owned(),
            line: None,
            problem,
        };
        let bytes = std::fs::metadata(path)
            .and_then(|metadata| match metadata.len() {
                ..=FILE_BYTES_MAX => std::fs::read(path).map(Some),
                _ => Ok(None),
            })
            .map_err(|cause| error(Problem::Unreadable(cause)))?
            .ok_or_else(|| error(Problem::TooLong))?;
        Self::parse(path, &bytes, properties)
    }

    /// Parses the contents of a JAAS file. `path` is only used in error messages.
    ///
    /// # Errors
    ///
    /// If the input is not a valid JAAS file.
    pub fn parse(path: &Path, bytes: &[u8], properties: Properties<'_>) -> Result<Self, JaasError> {
        let error = |line, problem| JaasError {
            path: path.to_owned(),
            line,
            problem,
        };
        let text = text::decode(bytes);
        if text.contains('\0') {
            return Err(error(None, text::NotText.into()));
        }
        let mut tokens = Tokens::new(&text);
        let sections =
            sections(path, &mut tokens, properties).map_err(|(line, problem)| match tokens.open_quote() {
                // If there was an unclosed quotation mark on or before this line, report that as the problem. It makes
                // the parser read the following text as part of a value, which can cause a misleading error further on.
                Some(quote) if quote <= line => error(Some(line), Problem::OpenQuote(quote)),
                _ => error(Some(line), problem),
            })?;
        Ok(Self {
            path: path.to_owned(),
            sections,
        })
    }

    /// Returns the section with this name, or `None` if it is missing or empty.
    #[must_use]
    pub fn section(&self, name: &str) -> Option<&Section> {
        self.sections.iter().find(|section| section.name == name)
    }

    /// Returns the section with this name.
    ///
    /// # Errors
    ///
    /// If the section is missing or empty.
    pub fn needed_section(&self, name: &str) -> Result<&Section, LoginError> {
        self.section(name).ok_or_else(|| LoginError::NoSection {
            path: self.path.clone(),
            section: name.to_owned(),
        })
    }
}

impl Section {
    /// Returns the entries in file order.
    pub fn entries(&self) -> impl Iterator<Item = &Entry> {
        std::iter::once(&self.first).chain(&self.more)
    }

    /// Returns the first entry that has passwords or is for Kerberos.
    pub(crate) fn first_usable(&self) -> Result<&Entry, LoginError> {
        let usable = self.entries().find(|entry| entry.is_digest() || entry.is_kerberos());
        usable.ok_or_else(|| self.first.unsupported())
    }

    /// Returns the first entry.
    #[must_use]
    pub const fn first(&self) -> &Entry {
        &self.first
    }
}

impl Entry {
    /// Returns the entry's control flag, which says whether the login may continue if this module fails.
    #[must_use]
    pub const fn flag(&self) -> Flag {
        self.flag
    }

    /// Returns whether the entry contains users and passwords. Java ZooKeeper reads these options from any module, so
    /// many files name Kafka's `PlainLoginModule` instead of `DigestLoginModule`.
    #[must_use]
    pub fn is_digest(&self) -> bool {
        let has_users = self
            .options()
            .any(|(name, _)| name == "username" || name.starts_with(users::PREFIX));
        self.module == DIGEST_MODULE || (has_users && !self.is_kerberos())
    }

    /// Returns whether the entry is for Kerberos (`Krb5LoginModule`).
    #[must_use]
    pub fn is_kerberos(&self) -> bool {
        self.module == KERBEROS_MODULE
    }

    /// Creates the error for a module that zebu does not support.
    fn unsupported(&self) -> LoginError {
        LoginError::Module {
            place: self.place(),
            module: self.module.clone(),
        }
    }

    /// Returns the value of a required option.
    pub(crate) fn needed(&self, option: &'static str) -> Result<&Secret, LoginError> {
        self.option(option).ok_or_else(|| LoginError::MissingOption {
            place: self.place(),
            option,
        })
    }

    /// Returns an option's value, which may be a password.
    #[must_use]
    pub fn option(&self, name: &str) -> Option<&Secret> {
        self.options().find(|(other, _)| *other == name).map(|(_, value)| value)
    }

    /// Returns all options. Each name occurs only once.
    pub fn options(&self) -> impl Iterator<Item = (&str, &Secret)> {
        self.options.iter().map(|(name, value)| (&**name, value))
    }

    /// Returns the entry's file and line number, for error messages.
    #[must_use]
    pub fn place(&self) -> String {
        format!("{}, line {}", self.path.display(), self.line)
    }
}

fn sections(path: &Path, tokens: &mut Tokens<'_>, properties: Properties<'_>) -> Found<Vec<Section>> {
    let mut sections: Vec<Section> = Vec::new();
    let mut names = std::collections::BTreeSet::new();
    while tokens.peek()? != Token::End {
        let name = tokens.text("the name of a section")?;
        let line = tokens.line();
        tokens.punctuation('{', "`{` after the name of a section")?;
        let mut entries = Vec::new();
        while tokens.peek()? != Token::Punctuation('}') {
            entries.push(entry(path, tokens, properties)?);
        }
        tokens.punctuation('}', "`}`")?;
        tokens.semicolon("`}`")?;
        if !names.insert(name.clone()) {
            return Err((line, Problem::SecondSection(name)));
        }
        let mut entries = entries.into_iter();
        // The JDK treats an empty section as missing.
        if let Some(first) = entries.next() {
            sections.push(Section {
                name,
                first,
                more: entries.collect(),
            });
        }
    }
    Ok(sections)
}

fn entry(path: &Path, tokens: &mut Tokens<'_>, properties: Properties<'_>) -> Found<Entry> {
    let module = tokens.text("the class name of a login module")?;
    let line = tokens.line();
    let flag = match tokens.text("the flag of a login module, such as required")? {
        flag if flag.eq_ignore_ascii_case("required") => Flag::Required,
        flag if flag.eq_ignore_ascii_case("requisite") => Flag::Requisite,
        flag if flag.eq_ignore_ascii_case("sufficient") => Flag::Sufficient,
        flag if flag.eq_ignore_ascii_case("optional") => Flag::Optional,
        flag => return Err((tokens.line(), Problem::Flag(flag))),
    };
    let mut options: Vec<(String, Secret)> = Vec::new();
    while let Token::Text(_) = tokens.peek()? {
        let name = tokens.text("an option")?;
        tokens.punctuation('=', "`=` after the name of an option")?;
        let value = tokens.value()?;
        let value = expand(&name, &value, properties).map_err(|problem| (tokens.line(), problem))?;
        text::check(&name)
            .and(text::check(&value))
            .map_err(|error| (tokens.line(), error.into()))?;
        options.push((name, value.into()));
    }
    // If an option is repeated, the last value wins.
    let mut later = HashSet::new();
    options.reverse();
    options.retain(|(name, _)| later.insert(name.clone()));
    options.reverse();
    tokens.semicolon("the last option")?;
    Ok(Entry {
        path: path.to_owned(),
        line,
        module,
        flag,
        options,
    })
}

/// Replaces each `${property}` with the value of that property. Source: `sun.security.util.PropertyExpander`.
fn expand(option: &str, value: &str, properties: Properties<'_>) -> Result<String, Problem> {
    let mut expanded = String::with_capacity(value.len());
    let mut rest = value;
    while let Some(start) = rest.find("${") {
        // Text in double braces is not expanded, and neither is text without a closing brace.
        let (close, is_literal) = match rest[start..].starts_with("${{") {
            true => ("}}", true),
            false => ("}", false),
        };
        let Some(end) = rest[start..].find(close).map(|end| start + end) else {
            break;
        };
        let name = &rest[start + 2..end];
        expanded.push_str(&rest[..start]);
        if is_literal {
            expanded.push_str(&rest[start..end + close.len()]);
        } else if name == "/" {
            expanded.push('/');
        } else {
            // In a password, the name may be a part of the secret that only looks like a property.
            let is_password = option.starts_with("user_") || option == "password";
            let property = properties(name).ok_or_else(|| Problem::Property {
                option: option.to_owned(),
                property: if is_password { "NAME" } else { name }.to_owned(),
            })?;
            expanded.push_str(&property);
        }
        rest = &rest[end + close.len()..];
    }
    expanded.push_str(rest);
    if expanded.is_empty() && !value.is_empty() {
        return Err(Problem::EmptyValue(option.to_owned()));
    }
    Ok(expanded)
}

#[cfg(test)]
mod tests;
