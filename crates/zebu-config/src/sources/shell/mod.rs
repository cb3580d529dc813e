//! Reads the variable assignments in a shell script without running a shell.
//!
//! ZooKeeper's start scripts source `zookeeper-env.sh` and `java.env` to obtain JVM options, including system
//! properties. These files are nearly always plain lists of assignments, which this module evaluates as a shell would.
//! It handles quotes, variable references and line continuations.
//!
//! Commands and conditionals need a real shell, and this module never guesses their results. It either puts the
//! placeholder [`UNKNOWN`] in the affected value, or reports that the line could not be evaluated (see [`Doubt`]).
//! A second reading, with [`Outlook::Possible`], shows which options may have been lost in this way.

mod lexer;

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use self::lexer::{Command, Joined, Lexer, Operator, Part, Word};
use crate::model::error::ConfigError;
use crate::model::notice::Place;
use crate::sources::text::read_lines;

/// Placeholder for any part of a value that zebu cannot evaluate without running a shell. NUL is safe to use, because a
/// real shell variable never contains it.
pub(crate) const UNKNOWN: char = '\0';

/// Maximum length of a value. Without a limit, a short file could exhaust memory, because each line can double a value
/// by referencing it twice.
const VALUE_BYTES_MAX: usize = 1 << 16;

/// Maximum number of scripts to read, because scripts can source each other in a circle.
const FILES_MAX: usize = 32;

/// Maximum number of commands in functions that are evaluated again for a call.
const REPEATS_MAX: usize = 10_000;

/// How to treat an assignment that may or may not run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outlook {
    /// Leave the assignment out. The server uses these values.
    Certain,
    /// Keep the old and the new value, so that a variable contains every option that it may contain in a shell.
    Possible,
}

/// Variables that the shell or ZooKeeper's start scripts set before sourcing a file such as `java.env`. They are not
/// exported, so zebu cannot read them from its environment.
const SET_BY_SCRIPTS: [&str; 12] = [
    "BASH_SOURCE",
    "ZOOCFG",
    "ZOOBIN",
    "ZOOBINDIR",
    "ZOOKEEPER_PREFIX",
    "HOSTNAME",
    "HOSTTYPE",
    "OSTYPE",
    "UID",
    "EUID",
    "PPID",
    "RANDOM",
];

/// Values of all variables, as assigned by the scripts read so far.
pub(crate) struct Variables<'a> {
    assigned: BTreeMap<String, Assigned>,
    /// Looks up an environment variable.
    environment: &'a dyn Fn(&str) -> Option<String>,
    /// The variables that hold JVM options.
    watched: &'a [&'a str],
    outlook: Outlook,
    /// The script that is being read.
    file: PathBuf,
    /// Number of files read so far.
    files: usize,
    /// The commands in braces so far. Any later command may be the call of a function that runs them.
    bodies: Vec<Command>,
    /// Number of commands from `bodies` that were evaluated again.
    repeats: usize,
    /// Whether a script may have changed the working directory.
    has_moved: bool,
    /// The lines that could not be evaluated and might change a watched variable.
    pub(crate) doubts: Vec<Doubt>,
    /// The lines with options or watched variables that have [an odd space](is_odd_space).
    pub(crate) odd_spaces: Vec<Place>,
}

/// The current value of a variable, with the file and line that assigned it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Assigned {
    pub(crate) value: String,
    pub(crate) place: Place,
}

/// A script line that may assign a variable, but that zebu cannot evaluate without running a shell.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Doubt {
    pub(crate) place: Place,
    /// Why the line was ignored; `None` if the line may assign anything, so that it must not be ignored.
    pub(crate) why: Option<&'static str>,
}

/// Returns whether a character looks like a blank, but is none for a shell.
pub(crate) const fn is_odd_space(character: char) -> bool {
    character.is_whitespace() && !character.is_ascii()
}

impl<'a> Variables<'a> {
    pub(crate) fn new(
        environment: &'a dyn Fn(&str) -> Option<String>,
        watched: &'a [&'a str],
        outlook: Outlook,
    ) -> Self {
        Self {
            assigned: BTreeMap::new(),
            environment,
            watched,
            outlook,
            file: PathBuf::new(),
            files: 0,
            bodies: Vec::new(),
            repeats: 0,
            has_moved: false,
            doubts: Vec::new(),
            odd_spaces: Vec::new(),
        }
    }

    /// Returns the last value assigned to a variable; `None` if no file assigns it.
    pub(crate) fn assigned(&self, name: &str) -> Option<&Assigned> {
        self.assigned.get(name)
    }

    /// Evaluates the variable assignments in a shell script, and in the scripts that it sources.
    pub(crate) fn source(&mut self, path: &Path) -> Result<(), ConfigError> {
        let read = self.read_file(path, Joined::Always);
        // Debian's `environment` names the standard folder, even in a copy. `zkEnv.sh` restores the variable too.
        if path.ends_with("environment") {
            self.assigned.remove("ZOOCFGDIR");
        }
        read
    }

    fn read_file(&mut self, path: &Path, joined: Joined) -> Result<(), ConfigError> {
        let text = read_lines(path)?;
        self.files += 1;
        let outer = std::mem::replace(&mut self.file, path.to_owned());
        for (number, line) in (1..).zip(text.lines()) {
            let code = line.split('#').next().unwrap_or_default();
            if code.contains(is_odd_space) && self.watched.iter().chain(&["-D"]).any(|name| code.contains(name)) {
                self.odd_spaces.push(self.place(number));
            }
        }
        self.read_text(&text, joined);
        self.file = outer;
        Ok(())
    }

    fn read_text(&mut self, text: &str, joined: Joined) {
        let mut reader = Reader::new(self, joined);
        for command in Lexer::new(text) {
            reader.run(&command);
            if reader.braces > 0 && reader.variables.outlook == Outlook::Possible {
                reader.variables.bodies.push(command);
            }
        }
    }

    fn place(&self, line: u32) -> Place {
        let path = self.file.clone();
        Place::File { path, line }
    }

    fn assign(&mut self, name: &str, value: String, line: u32) {
        let value = if value.len() > VALUE_BYTES_MAX {
            UNKNOWN.into()
        } else {
            value
        };
        let place = self.place(line);
        self.assigned.insert(name.to_owned(), Assigned { value, place });
    }

    fn get(&self, name: &str) -> Option<String> {
        let assigned = self.assigned.get(name).map(|assigned| assigned.value.clone());
        let value = assigned.or_else(|| (self.environment)(name));
        // A name that does not begin with a letter or `_` is a special parameter, such as a script argument.
        let is_special = !name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_');
        let is_unknown = value.is_none() && (is_special || SET_BY_SCRIPTS.contains(&name));
        if is_unknown { Some(UNKNOWN.into()) } else { value }
    }

    fn expand(&self, word: &[Part]) -> String {
        let mut value = String::new();
        for part in word {
            match part {
                Part::Text(text) => value.push_str(text),
                Part::Among(parts) if self.outlook == Outlook::Possible => value.push_str(&self.expand(parts)),
                Part::Unknown | Part::Among(_) => value.push(UNKNOWN),
                Part::Variable { name, operator } => value.push_str(&self.expand_variable(name, operator)),
            }
            if value.len() > VALUE_BYTES_MAX {
                return UNKNOWN.into();
            }
        }
        value
    }

    fn expand_variable(&self, name: &str, operator: &Operator) -> String {
        let value = self.get(name);
        let is_there = |or_empty: bool| value.as_ref().is_some_and(|value| !or_empty || !value.is_empty());
        let is_doubtful = value.as_ref().is_some_and(|value| value.contains(UNKNOWN));
        let may_be_empty = is_doubtful && value.iter().flat_map(|value| value.chars()).all(|c| c == UNKNOWN);
        match operator {
            Operator::Default { word, .. } if is_doubtful && self.outlook == Outlook::Possible => {
                either(&value.unwrap_or_default(), &self.expand(word))
            }
            Operator::Alternative { .. } if may_be_empty && self.outlook == Outlook::Certain => UNKNOWN.into(),
            Operator::None => value.unwrap_or_default(),
            Operator::Default { or_empty, word, .. } if !is_there(*or_empty) => self.expand(word),
            Operator::Default { .. } => value.unwrap_or_default(),
            Operator::Alternative { or_empty, word } if is_there(*or_empty) => self.expand(word),
            Operator::Alternative { .. } => String::new(),
        }
    }
}

/// Returns a value that stands for both `old` and `new`. Unless they are equal, it contains [`UNKNOWN`]. A word begins
/// with `UNKNOWN` only if nothing is known about the word.
fn either(old: &str, new: &str) -> String {
    let is_list = |value: &str| value.starts_with(['-', '@']) || value.contains(char::is_whitespace);
    if old == new {
        old.to_owned()
    } else if is_list(old) || is_list(new) {
        let mut seen = BTreeSet::new();
        let words = old.split_whitespace().chain(new.split_whitespace());
        let is_in = |list: &str, word| list.split_whitespace().any(|other| other == word);
        let doubted = |word| match is_weakening(word) && !(is_in(old, word) && is_in(new, word)) {
            true => format!("{word}{UNKNOWN}"),
            false => word.to_owned(),
        };
        let words: Vec<_> = words.filter(|word| seen.insert(*word)).map(doubted).collect();
        format!(" {} ?{UNKNOWN} ", words.join(" "))
    } else if old.starts_with(UNKNOWN) || new.starts_with(UNKNOWN) {
        UNKNOWN.into()
    } else {
        format!("?{UNKNOWN}")
    }
}

/// Returns whether an option may turn protection off, so that it must not stay in force if a shell might drop it.
fn is_weakening(word: &str) -> bool {
    !word.ends_with(UNKNOWN) && (word.contains("skipACL") || word.ends_with("=false"))
}

struct Reader<'a, 'b> {
    variables: &'a mut Variables<'b>,
    /// Whether the rest of the script is certain to run.
    joined: Joined,
    /// Number of conditionals and loops that enclose the current command.
    depth: u32,
    /// Number of braces that enclose the current command, as in a function.
    braces: u32,
}

impl<'a, 'b> Reader<'a, 'b> {
    const fn new(variables: &'a mut Variables<'b>, joined: Joined) -> Self {
        Self {
            variables,
            joined,
            depth: 0,
            braces: 0,
        }
    }

    fn run(&mut self, command: &Command) {
        let line = command.words.first().map_or(1, |word| word.line);
        if command.is_open {
            // The word with the unclosed quote contains the rest of the script.
            let has_options = command
                .words
                .iter()
                .any(|word| self.variables.expand(&word.parts).contains(['-', UNKNOWN]));
            return self.doubt(
                line,
                (!has_options).then_some("a quote is not closed, so a shell stops reading here"),
            );
        }
        let words = self.without_keywords(&command.words);
        let joined = match (self.depth, self.braces, self.joined) {
            (0, 0, Joined::Always) => command.joined,
            _ => Joined::Perhaps,
        };
        self.assign_defaults(words, joined);
        let count = words.iter().take_while(|word| word.assignment().is_some()).count();
        let (assignments, rest) = words.split_at(count);
        let Some((name, arguments)) = rest.split_first() else {
            return self.assign(assignments, joined);
        };
        let is_possible = self.variables.outlook == Outlook::Possible;
        // In `A=1 command`, the assignment applies only to the command. It stays after `export` or a redirection.
        if is_possible {
            self.assign(assignments, Joined::Perhaps);
        }
        match self.variables.expand(&name.parts).as_str() {
            "export" | "readonly" | "declare" | "typeset" | "local" => self.declare(arguments, joined),
            "unset" => self.set_all(arguments, "", joined),
            "read" | "readarray" | "mapfile" => self.set_all(arguments, &UNKNOWN.to_string(), joined),
            "printf" if arguments.first().and_then(Word::text) == Some("-v") => {
                self.set_all(arguments, &UNKNOWN.to_string(), joined);
            }
            "for" | "select" => self.begin_loop(arguments),
            "." | "source" => self.source(arguments, line, joined),
            "cd" | "pushd" => self.variables.has_moved = true,
            "eval" => self.doubt(line, None),
            "return" if is_possible && self.braces == 0 => self.joined = Joined::Perhaps,
            option if option.starts_with('-') && self.is_any_watched(assignments) => {
                self.doubt(
                    line,
                    Some("the value has blanks but no quotes, so a shell does not assign it"),
                );
            }
            other => match other.split_once('[').zip(other.split_once('=')) {
                Some(((array, _), (_, element))) => self.set(array, element.to_owned(), line, Joined::Perhaps),
                None if self.braces == 0 => self.call_functions(line),
                None => {}
            },
        }
    }

    /// Skips keywords at the start of a command, such as `if` or `done`, and tracks the nesting of conditionals, loops
    /// and functions.
    fn without_keywords<'w>(&mut self, mut words: &'w [Word]) -> &'w [Word] {
        while let Some((word, mut rest)) = words.split_first() {
            match word.bare() {
                Some("if" | "while" | "until" | "case") => self.depth += 1,
                Some("fi" | "done" | "esac") => self.depth = self.depth.saturating_sub(1),
                Some("{") => self.braces += 1,
                Some("}") => self.braces = self.braces.saturating_sub(1),
                Some("function") => rest = rest.get(1..).unwrap_or_default(),
                Some("then" | "else" | "elif" | "do" | "!" | "builtin" | "command" | "time") => {}
                _ => break,
            }
            words = rest;
        }
        words
    }

    /// Executes `for NAME in WORDS`.
    fn begin_loop(&mut self, words: &[Word]) {
        self.depth += 1;
        for word in words.iter().skip(2) {
            let value = self.variables.expand(&word.parts);
            self.set_all(&words[..1], &value, Joined::Perhaps);
        }
    }

    /// Evaluates the bodies of all functions again, because the variables that they use may have changed.
    fn call_functions(&mut self, line: u32) {
        self.variables.repeats += self.variables.bodies.len();
        if self.variables.repeats > REPEATS_MAX {
            return self.doubt(line, None);
        }
        let bodies = std::mem::take(&mut self.variables.bodies);
        let mut reader = Reader::new(self.variables, Joined::Perhaps);
        for command in &bodies {
            reader.run(command);
        }
        self.variables.bodies.extend(bodies);
    }

    /// Executes `. FILE`.
    fn source(&mut self, words: &[Word], line: u32, joined: Joined) {
        // A redirection ends the command before the file's name, as in `. <(command)`.
        let Some(word) = words.first() else {
            return self.doubt(line, None);
        };
        let name = self.variables.expand(&word.parts);
        let path = Path::new(&name);
        let is_unknown = name.contains([UNKNOWN, '*', '?', '~']) || path.starts_with("/dev");
        if is_unknown || (path.exists() && !path.is_file()) || self.variables.files >= FILES_MAX {
            return self.doubt(word.line, None);
        }
        match self.variables.read_file(path, joined) {
            Ok(()) => {}
            // A shell continues too. A relative name may have been meant for another working directory.
            Err(ConfigError::Read { source, .. })
                if source.kind() == ErrorKind::NotFound
                    && (path.is_absolute() || joined == Joined::Perhaps && !self.variables.has_moved) =>
            {
                if joined == Joined::Always {
                    self.doubt(word.line, Some("the file that is sourced here does not exist"));
                }
            }
            Err(_) => self.doubt(word.line, None),
        }
    }

    /// Executes `export` and similar commands, whose arguments may be quoted or computed.
    fn declare(&mut self, words: &[Word], joined: Joined) {
        self.assign(words, joined);
        for word in words.iter().filter(|word| word.assignment().is_none()) {
            let text = self.variables.expand(&word.parts);
            let name = text.split('=').next().unwrap_or_default();
            // `declare -n` makes one variable an alias of another.
            if name.contains([UNKNOWN, '+', ' ']) || name == "-n" {
                self.doubt(word.line, None);
            } else if let Some((_, value)) = text.split_once('=') {
                self.set(name, value.to_owned(), word.line, joined);
            }
        }
    }

    /// Assigns default values for references of the form `${NAME:=value}`, which can appear in any command.
    fn assign_defaults(&mut self, words: &[Word], joined: Joined) {
        for word in words {
            for (name, or_empty, value) in word.defaults() {
                let joined = match self.variables.get(name) {
                    Some(given) if given.contains(UNKNOWN) && self.variables.outlook == Outlook::Possible => {
                        Joined::Perhaps
                    }
                    Some(given) if !or_empty || !given.is_empty() => continue,
                    _ => joined,
                };
                self.set(name, self.variables.expand(value), word.line, joined);
            }
        }
    }

    /// Executes `NAME=value` and `NAME+=value`.
    fn assign(&mut self, words: &[Word], joined: Joined) {
        for word in words {
            let Some((name, is_added, value)) = word.assignment() else {
                continue;
            };
            let old = self.variables.get(name).filter(|_| is_added).unwrap_or_default();
            self.set(name, old + &self.variables.expand(&value), word.line, joined);
        }
    }

    fn set_all(&mut self, names: &[Word], value: &str, joined: Joined) {
        for word in names {
            self.set(&self.variables.expand(&word.parts), value.to_owned(), word.line, joined);
        }
    }

    /// Assigns a variable. With [`Outlook::Certain`], an assignment that may not run is ignored and reported if the
    /// variable is watched, and otherwise makes the variable's value unknown.
    fn set(&mut self, name: &str, value: String, line: u32, joined: Joined) {
        let value = match (joined, self.variables.outlook) {
            (Joined::Always, _) => value,
            (Joined::Perhaps, Outlook::Possible) => either(&self.variables.get(name).unwrap_or_default(), &value),
            (Joined::Perhaps, Outlook::Certain) if self.variables.watched.contains(&name) => {
                let why = "this assignment depends on a condition that needs a shell, so it was ignored";
                return self.doubt(line, Some(why));
            }
            (Joined::Perhaps, Outlook::Certain) => UNKNOWN.into(),
        };
        self.variables.assign(name, value, line);
    }

    fn doubt(&mut self, line: u32, why: Option<&'static str>) {
        let place = self.variables.place(line);
        self.variables.doubts.push(Doubt { place, why });
    }

    fn is_any_watched(&self, assignments: &[Word]) -> bool {
        let mut names = assignments.iter().filter_map(Word::assignment).map(|(name, ..)| name);
        names.any(|name| self.variables.watched.contains(&name))
    }
}

#[cfg(test)]
mod tests;
