//! Options that several commands have.

use clap::Args;
use zebu_server::config::SystemProperties;

/// Settings that are given on the command line.
#[derive(Args, Clone)]
pub(crate) struct Defines {
    /// A system property of the Java server, or a key of zoo.cfg; may be repeated.
    #[arg(short = 'D', value_name = "NAME=VALUE")]
    define: Vec<String>,
}

impl Defines {
    /// Returns these settings merged with the settings from the environment.
    pub(crate) fn properties(&self) -> SystemProperties {
        let mut properties = SystemProperties::from_process_environment();
        for define in &self.define {
            properties.add_argument(define);
        }
        properties
    }
}

/// Command-line options that control the output and exit code of a diagnostic command.
#[derive(Args)]
pub(crate) struct ReportOptions {
    /// Print only warnings and problems.
    #[arg(short, long)]
    pub(crate) quiet: bool,
    /// End with exit code 3 if there are warnings.
    #[arg(long)]
    pub(crate) strict: bool,
    /// Print one JSON document instead of text.
    #[arg(long)]
    pub(crate) json: bool,
}
