//! `zebu pod`: the steps of the Helm chart for which other charts use a shell, which the small image lacks.

mod files;
mod jobs;

use std::process::ExitCode;

use clap::Subcommand;

use crate::common::exit_codes::fail;

/// Steps that the Helm chart runs in its pods.
#[derive(Subcommand)]
pub(crate) enum Pod {
    /// Write zoo.cfg and jaas.conf from the chart's configuration and its secrets.
    Prepare(files::Prepare),
    /// Before an upgrade: refuse an unsafe change of the members, and remove the member that leaves.
    Shrink(jobs::Job),
    /// After an upgrade: add the member that joins.
    Grow(jobs::Job),
    /// After the installation: give the top nodes to the SASL users.
    Protect(jobs::Job),
}

impl Pod {
    pub(crate) fn run(&self) -> ExitCode {
        let result = match self {
            Self::Prepare(prepare) => prepare.run(),
            Self::Shrink(job) => job.shrink(),
            Self::Grow(job) => job.grow(),
            Self::Protect(job) => job.protect(),
        };
        result.map_or_else(|error| fail(1, error), |()| ExitCode::SUCCESS)
    }
}
