//! Splits a shell script into commands and words. Supports only as much shell syntax as is needed to find assignments.

use std::iter::Peekable;
use std::str::Chars;

/// Maximum nesting depth of references such as `${a:-${b:-…}}`.
const DEPTH_MAX: u32 = 16;

/// A simple command, or a keyword such as `if` with the words that follow it.
#[derive(Debug)]
pub(super) struct Command {
    pub(super) words: Vec<Word>,
    pub(super) joined: Joined,
    /// Whether the file ended before a quote was closed. A shell would not run this command.
    pub(super) is_open: bool,
}

/// Whether a command runs unconditionally. This depends on the operator before the command, such as `;` or `&&`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Joined {
    /// The command always runs.
    Always,
    /// The command may be skipped, or may run in another process, because it follows `&&`, `||` or `|`, or is in
    /// parentheses.
    Perhaps,
}

#[derive(Debug)]
pub(super) struct Word {
    /// Line number of the first character, starting from 1.
    pub(super) line: u32,
    pub(super) parts: Vec<Part>,
    /// Length in bytes of this word's plain prefix, which ends at the first quote, backslash or variable reference.
    plain_bytes: usize,
}

#[derive(Debug, Clone)]
pub(super) enum Part {
    Text(String),
    Variable {
        name: String,
        operator: Operator,
    },
    /// Text that only a shell could compute.
    Unknown,
    /// Text that only a shell could compute, but that consists of some of these parts, as with an array.
    Among(Vec<Self>),
}

#[derive(Debug, Clone)]
pub(super) enum Operator {
    None,
    /// A variable reference with a default value: `${name:-word}` or `${name:=word}`. The second form also assigns the
    /// default to the variable.
    Default {
        or_empty: bool,
        word: Vec<Part>,
        is_assigned: bool,
    },
    /// `${name:+word}`
    Alternative {
        or_empty: bool,
        word: Vec<Part>,
    },
}

impl Word {
    /// Returns the word if it contains neither quotes nor variable references.
    pub(super) fn bare(&self) -> Option<&str> {
        match self.parts.as_slice() {
            [Part::Text(text)] if self.plain_bytes == text.len() => Some(text),
            _ => None,
        }
    }

    /// Yields `(name, or_empty, value)` for each `${name=value}` or `${name:=value}` in this word. Both forms assign
    /// `value` to the variable if it is unset. `or_empty` is `true` for the `:=` form, which also assigns if the
    /// variable is empty.
    pub(super) fn defaults(&self) -> impl Iterator<Item = (&str, bool, &[Part])> {
        self.parts.iter().filter_map(|part| match part {
            Part::Variable {
                name,
                operator:
                    Operator::Default {
                        or_empty,
                        word,
                        is_assigned: true,
                    },
            } => Some((name.as_str(), *or_empty, word.as_slice())),
            _ => None,
        })
    }

    /// Returns the word's text, or `None` if it contains variable references.
    pub(super) fn text(&self) -> Option<&str> {
        match self.parts.as_slice() {
            [Part::Text(text)] => Some(text),
            _ => None,
        }
    }

    /// Splits an assignment into `(name, is_append, value)`, where `is_append` is `true` for `+=`. Returns `None` if
    /// the word is not an assignment.
    pub(super) fn assignment(&self) -> Option<(&str, bool, Vec<Part>)> {
        let Some(Part::Text(first)) = self.parts.first() else {
            return None;
        };
        let (name, value) = first
            .split_once('=')
            .filter(|(name, _)| name.len() < self.plain_bytes)?;
        let (name, is_added) = match name.strip_suffix('+') {
            Some(name) => (name, true),
            None => (name, false),
        };
        let is_name = name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
            && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        let home = value
            .strip_prefix('~')
            .filter(|_| self.plain_bytes > first.len() - value.len());
        let mut parts = match home {
            Some(rest) if self.bare().is_some() && rest.is_empty() || rest.starts_with('/') => {
                let name = "HOME".to_owned();
                let operator = Operator::None;
                vec![Part::Variable { name, operator }, Part::Text(rest.to_owned())]
            }
            _ => vec![Part::Text(value.to_owned())],
        };
        parts.extend_from_slice(&self.parts[1..]);
        is_name.then_some((name, is_added, parts))
    }
}

/// Iterates over the commands of a shell script.
pub(super) struct Lexer<'a> {
    chars: Peekable<Chars<'a>>,
    line: u32,
    joined: Joined,
    /// Number of open parentheses around the current command.
    depth: u32,
    /// Whether the file ended before a quote was closed.
    is_open: bool,
    /// Delimiter of the here document (`<<`) that begins on the next line.
    input_end: Option<String>,
}

impl<'a> Lexer<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        Self {
            chars: text.chars().peekable(),
            line: 1,
            joined: Joined::Always,
            depth: 0,
            is_open: false,
            input_end: None,
        }
    }

    fn next_char(&mut self) -> Option<char> {
        let c = self.chars.next()?;
        self.line += u32::from(c == '\n');
        Some(c)
    }

    fn next_if(&mut self, expected: char) -> bool {
        self.chars.peek() == Some(&expected) && self.next_char().is_some()
    }

    /// Reads the separator after a command, and records whether the next command is conditional. For example, a command
    /// after `&&` is conditional, while a command after `;` normally is not.
    fn separator(&mut self) {
        let c = self.next_char();
        self.joined = match c {
            Some('&') if !self.next_if('&') => Joined::Always,
            Some('&' | '|') => {
                self.next_if('|');
                Joined::Perhaps
            }
            Some('(') => {
                self.depth += 1;
                Joined::Perhaps
            }
            Some(')') => {
                self.depth = self.depth.saturating_sub(1);
                Joined::Always
            }
            _ => Joined::Always,
        };
        if self.depth > 0 {
            self.joined = Joined::Perhaps;
        }
    }

    fn command(&self, words: Vec<Word>, joined: Joined) -> Command {
        let is_open = self.is_open;
        Command { words, joined, is_open }
    }

    /// Skips here documents.
    fn skip_input(&mut self) {
        if self.chars.peek().is_none() {
            return;
        }
        while let Some(end) = self.input_end.take() {
            let mut line = String::new();
            while let Some(c) = self.next_char().filter(|c| *c != '\n') {
                line.push(c);
            }
            if line.trim_start_matches('\t') != end && self.chars.peek().is_some() {
                self.input_end = Some(end);
            }
        }
    }

    fn word(&mut self) -> Word {
        let mut builder = Builder::default();
        let line = self.line;
        self.until_end_of_word(&mut builder);
        if builder.text.ends_with('=') && self.next_if('(') {
            builder.part(self.array());
        }
        builder.finish(line)
    }

    /// Reads an array's elements, up to the closing parenthesis.
    fn array(&mut self) -> Part {
        let mut builder = Builder::default();
        while !self.next_if(')') && !self.is_open {
            builder.text.push(' ');
            match self.chars.peek() {
                None => self.is_open = true,
                Some('#') => while self.chars.next_if(|c| *c != '\n').is_some() {},
                Some(c) if is_end(*c) => drop(self.next_char()),
                Some(_) => self.until_end_of_word(&mut builder),
            }
        }
        Part::Among(builder.finish(0).parts)
    }

    fn until_end_of_word(&mut self, builder: &mut Builder) {
        while let Some(&c) = self.chars.peek() {
            if is_end(c) {
                break;
            }
            self.next_char();
            match c {
                '\\' => match self.next_char() {
                    Some('\n') | None => {}
                    Some(next) => {
                        builder.quoted();
                        builder.text.push(next);
                    }
                },
                '\'' => {
                    builder.quoted();
                    self.single_quoted(builder);
                }
                '"' => {
                    builder.quoted();
                    self.double_quoted(builder, 0);
                }
                '$' | '`' => {
                    let part = self.reference(c, 0);
                    builder.part(part);
                }
                c => builder.text.push(c),
            }
        }
    }

    fn single_quoted(&mut self, builder: &mut Builder) {
        loop {
            match self.next_char() {
                Some('\'') => return,
                Some(c) => builder.text.push(c),
                None => {
                    self.is_open = true;
                    return;
                }
            }
        }
    }

    /// Reads the text up to the closing quote.
    fn double_quoted(&mut self, builder: &mut Builder, depth: u32) {
        while let Some(c) = self.next_char() {
            match c {
                '"' => return,
                '\\' => match self.chars.peek() {
                    Some('\n') => drop(self.next_char()),
                    Some('"' | '\\' | '$' | '`') => builder.text.extend(self.next_char()),
                    _ => builder.text.push('\\'),
                },
                '$' | '`' => {
                    let part = self.reference(c, depth);
                    builder.part(part);
                }
                c => builder.text.push(c),
            }
        }
        self.is_open = true;
    }

    /// Reads a variable reference or a command substitution. The initial `$` or backquote has already been read.
    fn reference(&mut self, start: char, depth: u32) -> Part {
        if start == '`' {
            let command: String = std::iter::from_fn(|| self.next_char())
                .take_while(|c| *c != '`')
                .collect();
            return output_of(&command);
        }
        match self.chars.peek() {
            Some('(') => output_of(&self.in_parentheses()),
            Some('{') => {
                self.next_char();
                self.braces(depth + 1)
            }
            Some(c) if c.is_ascii_alphabetic() || *c == '_' => Part::Variable {
                name: self.name(),
                operator: Operator::None,
            },
            Some(c) if c.is_ascii_digit() || "@*#?$!-".contains(*c) => {
                self.next_char();
                Part::Unknown
            }
            _ => Part::Text("$".to_owned()),
        }
    }

    fn name(&mut self) -> String {
        let mut name = String::new();
        while let Some(c) = self.chars.next_if(|c| c.is_ascii_alphanumeric() || *c == '_') {
            name.push(c);
        }
        name
    }

    /// Reads the text from an opening parenthesis to the matching one.
    fn in_parentheses(&mut self) -> String {
        let (mut text, mut depth, mut quote) = (String::new(), 0_u32, None);
        while let Some(c) = self.next_char() {
            text.push(c);
            match (c, quote) {
                ('(', None) => depth += 1,
                (')', None) => depth -= 1,
                ('\\', None | Some('"')) => text.extend(self.next_char()),
                ('\'' | '"', None) => quote = Some(c),
                _ if quote == Some(c) => quote = None,
                _ => {}
            }
            if depth == 0 {
                return text;
            }
        }
        self.is_open = true;
        text
    }

    /// Reads the rest of a variable reference after `${`, up to the closing brace.
    fn braces(&mut self, depth: u32) -> Part {
        let name = self.name();
        let or_empty = self.next_if(':');
        let sign = self.next_char();
        if sign == Some('}') && !or_empty && !name.is_empty() {
            let operator = Operator::None;
            return Part::Variable { name, operator };
        }
        let word = self.until_brace(depth);
        let operator = match sign {
            Some('-' | '=') => Operator::Default {
                or_empty,
                word,
                is_assigned: sign == Some('='),
            },
            Some('+') => Operator::Alternative { or_empty, word },
            Some('[') if word.len() == 1 && matches!(&word[0], Part::Text(index) if index.ends_with(']')) => {
                let operator = Operator::None;
                return Part::Among(vec![Part::Variable { name, operator }]);
            }
            _ => return Part::Unknown,
        };
        if name.is_empty() || depth > DEPTH_MAX {
            return Part::Unknown;
        }
        Part::Variable { name, operator }
    }

    fn until_brace(&mut self, depth: u32) -> Vec<Part> {
        let mut builder = Builder::default();
        // Number of unclosed braces. Normally this stays at 1, because nested `${...}` references are parsed
        // recursively. Beyond `DEPTH_MAX`, the lexer stops recursing and finds the closing `}` by counting braces.
        let mut open = 1_u32;
        while let Some(c) = self.next_char() {
            match c {
                '}' => {
                    open -= 1;
                    if open == 0 {
                        break;
                    }
                }
                '{' if depth > DEPTH_MAX => open += 1,
                '\\' => builder.text.extend(self.next_char()),
                '"' if depth <= DEPTH_MAX => self.double_quoted(&mut builder, depth),
                '$' | '`' if depth <= DEPTH_MAX => {
                    let part = self.reference(c, depth);
                    builder.part(part);
                }
                c => builder.text.push(c),
            }
        }
        builder.finish(0).parts
    }
}

impl Iterator for Lexer<'_> {
    type Item = Command;

    fn next(&mut self) -> Option<Command> {
        self.skip_input();
        let joined = self.joined;
        let mut words = Vec::new();
        while let Some(&c) = self.chars.peek() {
            match c {
                '#' => while self.chars.next_if(|c| *c != '\n').is_some() {},
                '\n' | ';' | '&' | '|' | '(' | ')' => {
                    self.separator();
                    // After `&&` at the end of a line, the command continues on the next line.
                    if words.is_empty() && c == '\n' && joined == Joined::Perhaps {
                        self.joined = joined;
                    }
                    return Some(self.command(words, joined));
                }
                '<' => {
                    self.next_char();
                    if self.next_if('<') {
                        self.next_if('-');
                        while self.next_if(' ') {}
                        let end = self.word();
                        self.input_end = end.text().map(str::to_owned);
                    }
                }
                c if is_end(c) => drop(self.next_char()),
                _ => {
                    let word = self.word();
                    // Skip empty words, which result from a backslash at the end of a line.
                    if !word.parts.is_empty() {
                        words.push(word);
                    }
                }
            }
        }
        (!words.is_empty()).then(|| self.command(words, joined))
    }
}

/// Returns the part for a command's output. In `-Xmx$(command)`, the output is taken for the rest of that one option,
/// unless the command mentions further options.
fn output_of(command: &str) -> Part {
    match command.contains("-D") {
        true => Part::Among(vec![Part::Unknown, Part::Text(" ".to_owned()), Part::Unknown]),
        false => Part::Unknown,
    }
}

/// Returns whether an unquoted character ends a word.
fn is_end(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\r' | '\n' | ';' | '&' | '|' | '(' | ')' | '<' | '>')
}

/// Builds a word from its parts.
#[derive(Default)]
struct Builder {
    parts: Vec<Part>,
    text: String,
    /// Length in bytes of the word's literal prefix, which ends at the first quote, backslash or variable reference.
    /// `None` while the lexer is still reading that prefix.
    plain_bytes: Option<usize>,
    has_quotes: bool,
}

impl Builder {
    fn quoted(&mut self) {
        self.has_quotes = true;
        self.plain();
    }

    fn part(&mut self, part: Part) {
        self.plain();
        if !self.text.is_empty() || self.parts.is_empty() {
            self.parts.push(Part::Text(std::mem::take(&mut self.text)));
        }
        self.parts.push(part);
    }

    fn plain(&mut self) {
        self.plain_bytes.get_or_insert(self.text.len());
    }

    fn finish(mut self, line: u32) -> Word {
        let plain_bytes = self.plain_bytes.unwrap_or(self.text.len());
        if !self.text.is_empty() || self.has_quotes && self.parts.is_empty() {
            self.parts.push(Part::Text(self.text));
        }
        Word {
            line,
            parts: self.parts,
            plain_bytes,
        }
    }
}
