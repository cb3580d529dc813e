//! Commands that show who does what.

/// Commands that show who does what.
#[derive(clap::Subcommand)]
pub(crate) enum Command {}

impl Command {
    /// Runs the command.
    pub(crate) fn run(self) -> std::process::ExitCode {
        match self {}
    }
}
