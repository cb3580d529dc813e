//! `zebu shell addWatch PATH`: prints node changes until the user stops the command.

use std::io::Write;
use std::sync::Arc;
use std::sync::mpsc::channel;

use jiff::tz::TimeZone;
use zebu_client::{Event, Servers, SessionState};

use super::context::{Context, Settings};
use super::error::ShellError;
use super::events;
use super::sink::{Format, Sink};
use super::words::Word;

/// Runs the command, and then prints events until the session is closed.
///
/// # Errors
/// If the command fails, the session ends, or the output is closed.
pub(super) fn run(
    words: &[Word],
    settings: Settings,
    servers: Servers,
    format: Format,
    out: &mut dyn Write,
) -> Result<(), ShellError> {
    // With a limit, a reader that pauses would block the session's thread, and the session would expire.
    let (sender, events) = channel();
    let announce = Arc::new(move |event: &Event, chroot: &crate::common::path::Chroot| {
        let text = events::shown(event, chroot, format);
        // Ignore errors: sending fails only if the loop that prints the events has already ended with an error.
        let _ = sender.send((event.clone(), text));
    });
    let mut context = Context::open(settings, servers, announce)?;
    context.run_words(words, &mut Sink::new(format, TimeZone::system(), out))?;
    for (event, text) in events {
        match event {
            Event::State(SessionState::Ended(end)) => {
                return Err(end.error().into());
            }
            Event::State(_) => {}
            Event::Watch { .. } | Event::Removed(..) => {
                writeln!(out, "{text}")?;
                out.flush()?;
            }
        }
    }
    Ok(())
}
