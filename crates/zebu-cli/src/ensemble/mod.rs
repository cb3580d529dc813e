//! Commands that change a running ensemble.

/// Commands that change a running ensemble.
#[derive(clap::Subcommand)]
pub(crate) enum Command {}

impl Command {
    /// Runs the command.
    pub(crate) fn run(self) -> std::process::ExitCode {
        match self {}
    }
}
