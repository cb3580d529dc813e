//! Reads the variable assignments in a shell script without running a shell.
//!
//! ZooKeeper's start scripts source `zookeeper-env.sh` and `java.env` to obtain JVM options, including system
//! properties. These files are nearly always plain lists of assignments, which this module evaluates as a shell would.
//! It handles quotes, variable references and line continuations.
//!
//! Commands and conditionals need a real shell, and this module never guesses their results. It either puts the
//! placeholder [`UNKNOWN`] in the affected value, or reports that the line could not be evaluated (see [`Doubt`]).

mod lexer;

use std::collections::BTreeMap;

use self::lexer::{Command, Joined, Lexer, Operator, Part, Word};

/// Placeholder for any part of a value that zebu cannot evaluate without running a shell. NUL is safe to use, because a
/// real shell variable never contains it.
pub(super) const UNKNOWN: char = '\0';

/// Maximum length of a value. Without a limit, a short file could exhaust memory, because each line can double a value
/// by referencing it twice.
const VALUE_BYTES_MAX: usize = 1 << 16;

/// Variables that the shell or ZooKeeper's start scripts set before sourcing a file such as `java.env`. They are not
/// exported, so zebu cannot read them from its environment.
const SET_BY_SCRIPTS: [&str; 10] = [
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
pub(super) struct Variables<'a> {
    assigned: BTreeMap<String, Assigned>,
    /// Looks up an environment variable.
    environment: &'a dyn Fn(&str) -> Option<String>,
    /// Number of files read so far.
    files: usize,
}

/// The current value of a variable, with the file and line that assigned it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Assigned {
    pub(super) value: String,
    /// Index of the script that last assigned this variable. Scripts are numbered in the order they are read.
    pub(super) file: usize,
    /// Line number, starting from 1.
    pub(super) line: u32,
}

/// A script line that may assign a variable, but that zebu cannot evaluate without running a shell.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Doubt {
    /// Line number, starting from 1.
    pub(super) line: u32,
    pub(super) why: &'static str,
}

impl<'a> Variables<'a> {
    pub(super) fn new(environment: &'a dyn Fn(&str) -> Option<String>) -> Self {
        Self {
            assigned: BTreeMap::new(),
            environment,
            files: 0,
        }
    }

    /// Returns the last value assigned to a variable; `None` if no file assigns it.
    pub(super) fn assigned(&self, name: &str) -> Option<&Assigned> {
        self.assigned.get(name)
    }

    /// Evaluates the variable assignments in a shell script. Returns the lines that could not be evaluated and might
    /// change a variable listed in `watched`.
    pub(super) fn source(&mut self, text: &str, watched: &[&str]) -> Vec<Doubt> {
        let mut reader = Reader {
            variables: self,
            watched,
            doubts: Vec::new(),
            depth: 0,
        };
        for command in Lexer::new(text) {
            reader.run(&command);
        }
        let doubts = reader.doubts;
        self.files += 1;
        doubts
    }

    fn assign(&mut self, name: &str, value: String, line: u32) {
        let file = self.files;
        self.assigned.insert(name.to_owned(), Assigned { value, file, line });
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
                Part::Unknown => value.push(UNKNOWN),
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
        match operator {
            Operator::None => value.unwrap_or_default(),
            Operator::Default { or_empty, word, .. } if !is_there(*or_empty) => self.expand(word),
            Operator::Default { .. } => value.unwrap_or_default(),
            Operator::Alternative { or_empty, word } if is_there(*or_empty) => self.expand(word),
            Operator::Alternative { .. } => String::new(),
        }
    }
}

struct Reader<'a, 'b> {
    variables: &'a mut Variables<'b>,
    watched: &'a [&'a str],
    doubts: Vec<Doubt>,
    /// Number of conditionals, loops and functions that enclose the current command.
    depth: u32,
}

impl Reader<'_, '_> {
    fn run(&mut self, command: &Command) {
        if command.is_open {
            let line = command.words.first().map_or(1, |word| word.line);
            return self.doubt(line, "a quote is not closed, so a shell stops reading here");
        }
        let words = self.without_keywords(&command.words);
        let is_certain = self.depth == 0 && command.joined == Joined::Always;
        self.assign_defaults(words, is_certain);
        let count = words.iter().take_while(|word| word.assignment().is_some()).count();
        let (assignments, rest) = words.split_at(count);
        match rest.first().map(|word| word.bare().unwrap_or_default()) {
            None => self.assign(assignments, is_certain),
            Some("export" | "readonly" | "declare" | "typeset") => self.assign(&rest[1..], is_certain),
            Some("unset") => self.unset(&rest[1..], is_certain),
            Some("." | "source") => self.doubt(rest[0].line, "another file is sourced here, which is not read"),
            Some("eval") => self.doubt(rest[0].line, "this line needs a shell"),
            Some(option) if option.starts_with('-') && self.is_any_watched(assignments) => {
                self.doubt(
                    rest[0].line,
                    "the value has blanks but no quotes, so a shell does not assign it",
                );
            }
            // Ignore assignments that precede a command, as in `A=1 command`, because they apply only to that command.
            Some(_) => {}
        }
    }

    /// Skips keywords at the start of a command, such as `if` or `done`, and tracks the nesting of conditionals, loops
    /// and functions.
    fn without_keywords<'w>(&mut self, mut words: &'w [Word]) -> &'w [Word] {
        while let Some((word, rest)) = words.split_first() {
            match word.bare() {
                Some("if" | "for" | "while" | "until" | "case" | "select" | "function" | "{") => self.depth += 1,
                Some("fi" | "done" | "esac" | "}") => self.depth = self.depth.saturating_sub(1),
                Some("then" | "else" | "elif" | "do" | "!") => {}
                _ => break,
            }
            words = rest;
        }
        words
    }

    /// Assigns default values for references of the form `${NAME:=value}`, which can appear in any command.
    fn assign_defaults(&mut self, words: &[Word], is_certain: bool) {
        for word in words {
            for (name, or_empty, value) in word.defaults() {
                let given = self.variables.get(name);
                if given.is_some_and(|given| !or_empty || !given.is_empty()) {
                    continue;
                }
                if is_certain {
                    let value = self.variables.expand(value);
                    self.variables.assign(name, value, word.line);
                } else {
                    self.doubt_about(name, word.line);
                }
            }
        }
    }

    fn unset(&mut self, words: &[Word], is_certain: bool) {
        for word in words {
            match word.bare() {
                Some(name) if is_certain => self.variables.assign(name, String::new(), word.line),
                Some(name) => self.doubt_about(name, word.line),
                None => {}
            }
        }
    }

    /// Executes `NAME=value` and `NAME+=value`.
    fn assign(&mut self, words: &[Word], is_certain: bool) {
        for word in words {
            let Some((name, is_added, value)) = word.assignment() else {
                continue;
            };
            if !is_certain {
                self.doubt_about(name, word.line);
                continue;
            }
            let mut text = if is_added {
                self.variables.get(name).unwrap_or_default()
            } else {
                String::new()
            };
            text.push_str(&self.variables.expand(&value));
            self.variables.assign(name, text, word.line);
        }
    }

    /// Handles an assignment that may or may not run, such as one inside an `if`, whose condition zebu cannot evaluate.
    /// If the caller needs the variable (it is in `watched`), the assignment is ignored and reported. Otherwise, the
    /// variable's value is marked as unknown.
    fn doubt_about(&mut self, name: &str, line: u32) {
        if self.watched.contains(&name) {
            self.doubt(
                line,
                "this assignment depends on a condition that needs a shell, so it was ignored",
            );
        } else {
            self.variables.assign(name, UNKNOWN.into(), line);
        }
    }

    fn doubt(&mut self, line: u32, why: &'static str) {
        self.doubts.push(Doubt { line, why });
    }

    fn is_any_watched(&self, assignments: &[Word]) -> bool {
        let mut names = assignments.iter().filter_map(Word::assignment).map(|(name, ..)| name);
        names.any(|name| self.watched.contains(&name))
    }
}

#[cfg(test)]
mod tests;
