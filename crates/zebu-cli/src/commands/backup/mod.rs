//! `zebu backup`: saves, lists and verifies backups.

mod check;
mod save;

use std::fmt::Display;
use std::process::ExitCode;

use clap::Subcommand;
use jiff::tz::TimeZone;
use serde_json::{Value, json};
use zebu_backup::archive::{StoreOptions, Target};
use zebu_proto::Zxid;

use crate::common::date;
use crate::common::exit_codes::{self, Codes, Failure, INVALID_ARGUMENTS};
use crate::common::output;

pub(crate) const CODES: &Codes = &[
    (
        0,
        "the backup was saved, or the check found no damage (a period that the backup does not cover is not damage)",
    ),
    (
        1,
        "the servers or the backup's folder or bucket cannot be used, or the backup is damaged",
    ),
    INVALID_ARGUMENTS,
];

fn help(examples: &str) -> String {
    let targets = "A TARGET is a folder or s3://bucket/prefix. For S3, zebu reads the variables AWS_ACCESS_KEY_ID,\n\
                   AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT_URL, or the files in ~/.aws.";
    exit_codes::help(&format!("Examples:\n  {examples}\n\n{targets}"), CODES)
}

/// Commands for backups.
#[derive(Subcommand)]
pub(crate) enum Command {
    /// Save, list and verify backups of zebu or Java servers.
    #[command(subcommand, after_help = help("zebu backup save --config zoo.cfg --to /backup/zk\n  zebu backup list /backup/zk"))]
    Backup(Action),
}

#[derive(Subcommand)]
pub(crate) enum Action {
    Save(save::Options),
    /// Show the periods of time that a backup can restore, and any gaps between them.
    #[command(after_help = help("zebu backup list s3://backups/zk"))]
    List(check::Options),
    /// Load all data of a backup, and verify the checksums of its files and of its tree of znodes.
    #[command(after_help = help("zebu backup verify s3://backups/zk"))]
    Verify(check::Options),
}

impl Command {
    /// Runs the command.
    pub(crate) fn run(self) -> ExitCode {
        let result = match self {
            Self::Backup(Action::Save(options)) => options.save(),
            Self::Backup(Action::List(options)) => options.list(),
            Self::Backup(Action::Verify(options)) => options.verify(),
        };
        result.map_or_else(
            |failure| exit_codes::fail(failure.code, failure.text),
            |()| ExitCode::SUCCESS,
        )
    }
}

/// Parses a target. Unlike clap, the error does not repeat the text, which may contain a password.
fn target(text: &str, options: StoreOptions) -> Result<Target, Failure> {
    Target::parse(text)
        .and_then(|target| target.with(options))
        .map_err(|error| Failure::of_arguments(error.to_string()))
}

fn failed(error: impl Display) -> Failure {
    Failure::of_server(error.to_string())
}

fn print(line: impl Display) -> Result<(), Failure> {
    output::print(line).map(drop)
}

fn moment(time_ms: i64, zxid: Zxid) -> String {
    format!("{} (zxid {zxid})", date::moment(time_ms, &TimeZone::system()))
}

fn moment_json(time_ms: i64, zxid: Zxid) -> Value {
    json!({ "zxid": zxid.to_string(), "time": date::date(time_ms, &TimeZone::UTC, "%FT%T%.3fZ") })
}
