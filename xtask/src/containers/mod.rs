//! Builds and tests the images and the chart.

/// Builds and tests the images and the chart.
#[derive(clap::Subcommand)]
pub enum Command {}

impl Command {
    /// Runs the command.
    pub fn run(self, _workspace: &crate::workspace::Workspace) -> anyhow::Result<bool> {
        match self {}
    }
}
