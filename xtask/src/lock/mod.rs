//! Tests of `zebu lock` beside Curator.

/// Tests of `zebu lock` beside Curator.
#[derive(clap::Subcommand)]
pub enum Command {}

impl Command {
    /// Runs the command.
    pub fn run(self, _workspace: &crate::workspace::Workspace) -> anyhow::Result<bool> {
        match self {}
    }
}
