//! Prints events on a thread of their own. The session's thread must not wait for the reader of the output, or it would send no
//! pings. As in zkCli, the events pile up in memory meanwhile.

use std::io::{self, Write};
use std::sync::OnceLock;
use std::sync::mpsc::{Sender, SyncSender, channel, sync_channel};
use std::thread;

enum Job {
    Print(String),
    /// Dropping this tells a waiting thread that all before it is printed.
    Confirm(SyncSender<()>),
}

static PRINTER: OnceLock<Sender<Job>> = OnceLock::new();

/// Prints a line on standard output soon.
pub(super) fn print(line: String) {
    let printer = PRINTER.get_or_init(|| {
        let (printer, jobs) = channel();
        // Without the thread, each send fails.
        let _ = thread::Builder::new()
            .name("zebu-shell-events".into())
            .spawn(|| jobs.into_iter().for_each(perform));
        printer
    });
    if let Err(unsent) = printer.send(Job::Print(line)) {
        perform(unsent.0);
    }
}

fn perform(job: Job) {
    match job {
        // If the output is closed, the next command will report that.
        Job::Print(line) => _ = writeln!(io::stdout(), "{line}"),
        Job::Confirm(waiting) => drop(waiting),
    }
}

/// Waits until the events so far are printed.
pub(super) fn wait() {
    if let Some(printer) = PRINTER.get() {
        let (waiting, confirmation) = sync_channel(0);
        drop(printer.send(Job::Confirm(waiting)));
        let _ = confirmation.recv();
    }
}

/// Standard output, on which a result comes after the events that arrived before it.
pub(super) struct AfterEvents;

impl Write for AfterEvents {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        wait();
        let mut out = io::stdout().lock();
        out.write_all(bytes).and_then(|()| out.flush()).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        // A command that prints nothing need not wait for the reader.
        Ok(())
    }
}
