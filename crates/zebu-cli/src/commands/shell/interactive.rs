//! The shell's interactive prompt.

use std::cell::RefCell;
use std::io::{self, BufRead as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::rc::Rc;
use std::sync::{Arc, Mutex};

use jiff::tz::TimeZone;
use rustyline::completion::{Completer, Pair};
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::history::DefaultHistory;
use rustyline::validate::Validator;
use rustyline::{CompletionType, Config, Editor, ExternalPrinter, Helper};
use zebu_client::Servers;

use super::command::secrets;
use super::complete::complete;
use super::context::{Announce, Context, Settings};
use super::error::ShellError;
use super::run::Flow;
use super::script::Script;
use super::sink::{Format, Sink};
use super::{events, output, report, zk_cli};
use crate::common::locale::{self, Encoded};
use crate::common::text::visible_text;

/// Maximum number of lines in the history file.
const HISTORY_LINES_MAX: usize = 1000;

/// Reads and runs commands from the terminal until `quit` or the end of the input.
///
/// # Errors
/// If the terminal cannot be used, or the session's thread cannot be started.
pub(super) fn run(settings: Settings, servers: Servers, format: Format) -> Result<ExitCode, ShellError> {
    let config = Config::builder()
        .completion_type(CompletionType::List)
        .max_history_size(HISTORY_LINES_MAX)
        .map_err(input_error)?
        .build();
    let mut editor: Editor<Completion, DefaultHistory> = Editor::with_config(config).map_err(input_error)?;
    // A terminal that cannot move its cursor, as with TERM=dumb, has none.
    let printer = editor.create_external_printer().ok();
    if settings.frozen.is_none() {
        print!("Connecting to {servers}. ");
    }
    println!("Type help for the commands, control-D to leave.");
    let context = Context::open(settings, servers, announce(format, printer))?;
    if let Err(error) = context.client()?.wait_connected() {
        report(&error.into(), format);
    }
    let context = Rc::new(RefCell::new(context));
    editor.set_helper(Some(Completion(context.clone())));
    let history = history_file();
    if let Some(history) = &history {
        // Ignore errors: on first use, there is no history file yet.
        let _ = editor.load_history(history);
    }
    let result = read_commands(&mut editor, &context, format, history.as_deref());
    zk_cli::leave(&mut context.borrow_mut(), format);
    result.map(|()| ExitCode::SUCCESS)
}

fn read_commands(
    editor: &mut Editor<Completion, DefaultHistory>,
    context: &Rc<RefCell<Context>>,
    format: Format,
    history: Option<&Path>,
) -> Result<(), ShellError> {
    let mut out = output(format);
    let mut sink = Sink::new(format, TimeZone::system(), &mut *out);
    loop {
        context.borrow_mut().skip_greeting();
        let prompt = context.borrow().prompt();
        let line = match read_whole(editor, &prompt) {
            Ok(line) => line,
            // Control-C discards the line.
            Err(ReadlineError::Interrupted) => continue,
            Err(ReadlineError::Eof) => return Ok(()),
            Err(error) => return Err(input_error(error)),
        };
        if is_worth_saving(&line) {
            editor.add_history_entry(&line).map_err(input_error)?;
            if let Some(history) = history {
                // Ignore write errors. At worst, this command will be missing from the history the next time the shell
                // starts.
                let _ = editor.append_history(history);
            }
        }
        let mut commands = vec![Ok(line.clone().into_bytes())];
        if line.contains('\n') {
            let mut pasted = Script::new(line.as_bytes(), format.surplus());
            commands = Vec::from_iter(std::iter::from_fn(|| pasted.next_command().transpose()));
        }
        for command in commands {
            match command.and_then(|command| context.borrow_mut().run_line(command, &mut sink)) {
                Ok(Flow::Go) => {}
                Ok(Flow::Quit) => return Ok(()),
                Err(error @ (ShellError::Output(_) | ShellError::Interrupted)) => return Err(error),
                Err(error @ ShellError::Script(_)) => {
                    report(&error, format);
                    break;
                }
                Err(error) => report(&error, format),
            }
        }
    }
}

/// Reads one command. With `TERM=dumb`, pasted lines arrive one by one, so this reads more lines while a quote is open.
fn read_whole(editor: &mut Editor<Completion, DefaultHistory>, prompt: &str) -> Result<String, ReadlineError> {
    let mut text = read_line(editor, prompt)?;
    let is_dumb = locale::is_multi_byte() || std::env::var_os("TERM").is_some_and(|name| name == "dumb");
    while is_dumb && text.trim_start().starts_with(char::is_alphabetic) && super::words::split(text.as_bytes()).is_err()
    {
        text.push('\n');
        text += &read_line(editor, "> ")?;
    }
    Ok(text)
}

/// The editor knows only UTF-8, so a terminal with an encoding such as GBK is read without it.
fn read_line(editor: &mut Editor<Completion, DefaultHistory>, prompt: &str) -> Result<String, ReadlineError> {
    if !locale::is_multi_byte() {
        return editor.readline(prompt);
    }
    write!(Encoded(io::stdout()), "{prompt}")?;
    io::stdout().flush()?;
    let mut line = Vec::new();
    if io::stdin().lock().read_until(b'\n', &mut line)? == 0 {
        return Err(ReadlineError::Eof);
    }
    let line = locale::typed(line.trim_ascii_end()).map_err(|error| {
        // `Interrupted` makes the caller drop this line and show the next prompt.
        let _ = writeln!(io::stderr(), "{error}");
        ReadlineError::Interrupted
    })?;
    Ok(String::from_utf8_lossy(&line).into_owned())
}

/// Returns whether a line should be saved in the history file. Blank lines and lines containing credentials are not
/// saved.
fn is_worth_saving(text: &str) -> bool {
    // Pasted text can be one command with a long value, or many commands.
    let mut commands = text.lines().chain([text]);
    !text.trim().is_empty() && !commands.any(|command| secrets::is_in_line(command.as_bytes()))
}

/// Prints events above the line that the user is typing.
fn announce(format: Format, printer: Option<impl ExternalPrinter + Send + 'static>) -> Announce {
    let printer = printer.map(Mutex::new);
    Arc::new(move |event, chroot| {
        let text = visible_text(&events::shown(event, chroot, format));
        // Ignore errors: if the terminal no longer exists, reading the next command fails and ends the shell.
        match printer.as_ref().and_then(|printer| printer.lock().ok()) {
            Some(mut printer) => _ = printer.print(text + "\n"),
            None => _ = writeln!(io::stdout(), "{text}"),
        }
    })
}

/// Returns the path of the history file, as defined by the XDG Base Directory Specification. Creates its folder if
/// necessary.
fn history_file() -> Option<PathBuf> {
    let absolute = |name| {
        std::env::var_os(name)
            .map(PathBuf::from)
            .filter(|path| path.is_absolute())
    };
    let folder = absolute("XDG_STATE_HOME")
        .or_else(|| Some(absolute("HOME")?.join(".local/state")))?
        .join("zebu");
    std::fs::create_dir_all(&folder).ok()?;
    Some(folder.join("shell_history"))
}

fn input_error(error: ReadlineError) -> ShellError {
    ShellError::Input(match error {
        ReadlineError::Io(error) if error.kind() == io::ErrorKind::InvalidData => {
            io::Error::other("the terminal's encoding is not UTF-8; change it, or pass the command as arguments")
        }
        ReadlineError::Io(error) => error,
        error => io::Error::other(error),
    })
}

/// Completes the line that the user is typing.
struct Completion(Rc<RefCell<Context>>);

impl Completer for Completion {
    type Candidate = Pair;

    fn complete(&self, line: &str, pos: usize, _: &rustyline::Context<'_>) -> rustyline::Result<(usize, Vec<Pair>)> {
        let (start, candidates) = complete(&self.0.borrow(), &line[..pos]);
        let pairs = candidates
            .into_iter()
            .map(|candidate| Pair {
                display: visible_text(&candidate.display),
                replacement: candidate.replacement,
            })
            .collect();
        Ok((start, pairs))
    }
}

impl Helper for Completion {}
impl Hinter for Completion {
    type Hint = String;
}
impl Highlighter for Completion {}
impl Validator for Completion {}
