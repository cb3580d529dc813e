//! Builds and tests what users install.

mod release;

pub use release::{Arch, Binary, VERSION};

/// Builds and tests what users install.
#[derive(clap::Subcommand)]
pub enum Command {}

impl Command {
    /// Runs the command.
    pub fn run(self, _workspace: &crate::workspace::Workspace) -> anyhow::Result<bool> {
        match self {}
    }
}
