//! Tests of what clients notice of a change of leader.

/// Tests of what clients notice of a change of leader.
#[derive(clap::Subcommand)]
pub enum Command {}

impl Command {
    /// Runs the command.
    pub fn run(self, _workspace: &crate::workspace::Workspace) -> anyhow::Result<bool> {
        match self {}
    }
}
