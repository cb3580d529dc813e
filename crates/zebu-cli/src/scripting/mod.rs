//! Commands that run another program.

/// Commands that run another program.
#[derive(clap::Subcommand)]
pub(crate) enum Command {}

impl Command {
    /// Runs the command.
    pub(crate) fn run(self) -> std::process::ExitCode {
        match self {}
    }
}
