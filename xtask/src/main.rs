//! `cargo xtask`: automation for the zebu workspace.

use std::process::ExitCode;

use clap::{Parser, Subcommand};

use xtask::runner::{self, Selection};
use xtask::suites::faults::chaos;
use xtask::suites::faults::crash;
use xtask::suites::faults::limits;
use xtask::suites::java::handover;
use xtask::suites::java::migration::{self, reconfiguration};
use xtask::tasks::bench;
use xtask::tasks::ensemble;
use xtask::tasks::fuzz;
use zebu_testkit::workspace::Workspace;

/// Automation for the zebu workspace.
#[derive(Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run every test: formatting, lints, the workspace's tests, and interop with real clients and servers
    Test(Selection),
    /// Run kazoo's suite against the Java server and record the tests that pass, as the baseline for zebu
    RecordKazoo {
        /// Number of runs; a test is added to the baseline only if it passes in all of them
        #[arg(long, default_value_t = 3)]
        rounds: u32,
        /// Use an ensemble of three servers
        #[arg(long)]
        ensemble: bool,
    },
    /// Run the Java client test suites against the Java server and record the passing tests as the baseline for zebu
    RecordJavaClients {
        /// Number of runs; a test is added to the baseline only if it passes in all of them
        #[arg(long, default_value_t = 3)]
        rounds: u32,
    },
    /// Kill servers repeatedly under write load, and check that no acknowledged write is lost
    Crash(crash::Options),
    /// Compare zebu with the Java server: performance under load, memory, and startup time
    Bench(bench::Options),
    /// Fuzz every decoder and file reader, and fail on a finding
    Fuzz(fuzz::Options),
    /// Start an ensemble on this machine, report its leader, and stop the servers on Ctrl-C
    Ensemble(ensemble::Options),
    /// Let servers of the release build run out of disk space and memory
    Room(xtask::suites::faults::room::Options),
    /// Kill, pause and partition the servers of an ensemble under load, and check the replies that clients receive
    Chaos(chaos::Options),
    /// Fill the volumes and the memory of an ensemble, restore snapshots and kill members, while clients compete for a lock
    Limits(limits::Options),
    /// Run ensembles that mix zebu and Java servers, and migrate ensembles from one to the other
    Migrate(migration::Options),
    /// Reconfigure ensembles under load, both with zebu servers only and with a mix of zebu and Java servers
    Reconfig(reconfiguration::Options),
    /// Simulate a crash at each system call, and check that both zebu and Java can recover from the resulting files
    Handover(handover::Options),
    #[command(flatten)]
    Dist(xtask::tasks::dist::Command),
    #[command(flatten)]
    Containers(xtask::suites::product::containers::Command),
    #[command(flatten)]
    Backup(xtask::suites::faults::backup::Command),
    #[command(flatten)]
    Past(xtask::suites::faults::past::Command),
    #[command(flatten)]
    Lock(xtask::suites::faults::lock::Command),
    #[command(flatten)]
    Leaders(xtask::suites::faults::leaders::Command),
    /// List the steps of `test`, each with its purpose and requirements
    Steps,
}

fn main() -> ExitCode {
    let workspace = Workspace::locate();
    let outcome = match Arguments::parse().command {
        Command::Test(selection) => runner::test(&workspace, &selection),
        Command::RecordKazoo { rounds, ensemble } => Ok(runner::record_kazoo(&workspace, rounds, ensemble)),
        Command::RecordJavaClients { rounds } => Ok(runner::record_java_clients(&workspace, rounds)),
        Command::Crash(options) => Ok(runner::crash(&workspace, &options)),
        Command::Bench(options) => bench::run(&workspace, &options),
        Command::Fuzz(options) => fuzz::run(&workspace, &options),
        Command::Room(options) => xtask::suites::faults::room::run(&workspace, &options),
        Command::Ensemble(options) => ensemble::run(&workspace, &options),
        Command::Chaos(options) => chaos::run(&workspace, &options),
        Command::Limits(options) => limits::run(&workspace, &options),
        Command::Migrate(options) => runner::migrate(&workspace, &options),
        Command::Reconfig(options) => runner::reconfig(&workspace, &options),
        Command::Handover(options) => handover::command(&workspace, &options),
        Command::Dist(command) => command.run(&workspace),
        Command::Containers(command) => command.run(&workspace),
        Command::Backup(command) => command.run(&workspace),
        Command::Past(command) => command.run(&workspace),
        Command::Lock(command) => command.run(&workspace),
        Command::Leaders(command) => command.run(&workspace),
        Command::Steps => {
            runner::list();
            Ok(true)
        }
    };
    match outcome {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}
