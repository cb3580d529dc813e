//! Commands that go back in time.

/// Commands that go back in time.
#[derive(clap::Subcommand)]
pub(crate) enum Command {}

impl Command {
    /// Runs the command.
    pub(crate) fn run(self) -> std::process::ExitCode {
        match self {}
    }
}
