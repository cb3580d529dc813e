//! Cuts a script into commands, and stops where the lines of a value could be taken for commands.

use std::collections::VecDeque;
use std::io::BufRead;

use thiserror::Error;

use super::command::{Command, Surplus};
use super::error::ShellError;
use super::words::{self, Stray};

/// It is unclear where a value ends.
#[derive(Debug, Error)]
#[error(
    "line {line}: the quote {quote} is not closed where the value seems to end{reason}; this command and the rest of the script have not run"
)]
pub(crate) struct Unclear {
    line: usize,
    quote: char,
    reason: String,
}

/// The commands of a script, or of pasted text.
pub(super) struct Script<R> {
    input: R,
    surplus: Surplus,
    /// Lines that were read only to look for a quote.
    ahead: VecDeque<Vec<u8>>,
    lines_taken: usize,
}

impl<R: BufRead> Script<R> {
    pub(super) const fn new(input: R, surplus: Surplus) -> Self {
        Self {
            input,
            surplus,
            ahead: VecDeque::new(),
            lines_taken: 0,
        }
    }

    /// Returns the next command, which has several lines if a quoted value has.
    ///
    /// # Errors
    /// If it is unclear where a value ends. The script must then stop, because the next line may be a part of the value.
    pub(super) fn next_command(&mut self) -> Result<Option<Vec<u8>>, ShellError> {
        let Some(mut command) = self.take_line()? else {
            return Ok(None);
        };
        // Scripts for zkCli use unknown commands such as `#` for comments. A mistyped command still has its value.
        if !String::from_utf8_lossy(&command)
            .trim_start()
            .starts_with(char::is_alphabetic)
        {
            return Ok(Some(command));
        }
        let line = self.lines_taken;
        let unclear = |quote, reason| ShellError::Script(Unclear { line, quote, reason });
        let first_open = words::split(&command).err().map(|unclosed| unclosed.0);
        let mut open = first_open;
        while let Some(quote) = open {
            let next = self.take_line()?.ok_or_else(|| unclear(quote, String::new()))?;
            open = words::open_after(quote, &next).map_err(|_| unclear(quote, String::new()))?;
            command.push(b'\n');
            command.extend(next);
        }
        let stray = words::stray_quote(&command);
        let (quote, surplus) = match (first_open, stray) {
            (Some(quote), _) | (None, Some(Stray::Opening(quote))) => (quote, Surplus::Refused),
            (None, Some(Stray::Lone(quote))) => (quote, self.surplus),
            (None, None) => return Ok(Some(command)),
        };
        if let Ok(Err(error)) = words::split(&command).map(|words| Command::read(&words, surplus)) {
            return Err(unclear(quote, format!(" ({error})")));
        }
        if let Some(Stray::Opening(quote)) = stray
            && let Some(later) = self.find_partner(quote)?
        {
            return Err(unclear(quote, format!(" (line {later} may close it)")));
        }
        Ok(Some(command))
    }

    /// Returns the number of the line on which the last command has ended.
    pub(super) const fn line_number(&self) -> usize {
        self.lines_taken
    }

    /// Returns the number of the next line that has this quote an odd number of times.
    fn find_partner(&mut self, quote: char) -> Result<Option<usize>, ShellError> {
        let mut at = 0;
        loop {
            if at == self.ahead.len() {
                let Some(line) = self.read_line()? else { return Ok(None) };
                self.ahead.push_back(line);
            }
            if words::has_odd(&self.ahead[at], quote) {
                return Ok(Some(self.lines_taken + at + 1));
            }
            at += 1;
        }
    }

    fn take_line(&mut self) -> Result<Option<Vec<u8>>, ShellError> {
        self.lines_taken += 1;
        self.ahead
            .pop_front()
            .map_or_else(|| self.read_line(), |line| Ok(Some(line)))
    }

    /// Reads a line, and removes its ending.
    fn read_line(&mut self) -> Result<Option<Vec<u8>>, ShellError> {
        let mut line = Vec::new();
        let count = self.input.read_until(b'\n', &mut line).map_err(ShellError::Input)?;
        if line.pop_if(|last| *last == b'\n').is_some() {
            line.pop_if(|last| *last == b'\r');
        }
        Ok((count > 0).then_some(line))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn commands(text: &str, surplus: Surplus) -> Result<Vec<String>, ShellError> {
        let mut script = Script::new(text.as_bytes(), surplus);
        let commands = std::iter::from_fn(|| script.next_command().transpose());
        commands
            .map(|command| Ok(String::from_utf8(command?).unwrap()))
            .collect()
    }

    #[test]
    fn script_stops_before_a_value_whose_end_is_unclear() {
        for start in [
            "set /a 'first\nthe users' list",
            "set /a 'first\nit's",
            "set /a 'it's here",
            "set /a 'it's",
            "sett /a 'first",
            "set /a \"say \"hi\"",
            "set /a text=\"a",
            "set /a text='a b",
            "create /a {\"x\":\"a",
        ] {
            for surplus in [Surplus::Refused, Surplus::Ignored] {
                let error = commands(&format!("ls /\n{start}\ndeleteall /v\nend'\"\n"), surplus).unwrap_err();
                assert!(error.to_string().starts_with("line 2: the quote"), "{start}: {error}");
            }
        }
        assert!(commands("set /a it's here\nls /", Surplus::Refused).is_err());
    }

    #[test]
    fn harmless_quotes_and_comments_end_with_their_line() {
        let lines = [
            "# for 3.5 \" disks",
            "// 'a",
            "set /a it's",
            "set /a it's here",
            "set /a 5\"",
            "set /a x=\"y",
            "set /a {\"x\":1}",
            "ls '/my dir'/x",
            "set /a 'two\nlines'",
            "",
            "set /a",
        ];
        assert_eq!(commands(&lines.join("\n"), Surplus::Ignored).unwrap(), lines);
    }
}
