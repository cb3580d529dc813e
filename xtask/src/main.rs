//! `cargo xtask`: automation for the zebu workspace.

use std::process::ExitCode;

use clap::{Parser, Subcommand};

use xtask::harness::launch::{self, Launch};
use xtask::runner::{self, Night, Selection};
use xtask::suites::clients::{clickhouse, differential, examples, java_clients, kazoo, keeper};
use xtask::suites::faults::{backup, chaos, crash, kernel, leaders, limits, lock, memory, past, room, runbooks, soak};
use xtask::suites::java::{copies, handover, migration};
use xtask::suites::product::{boot, containers, dist as dist_test};
use xtask::tasks::{bench, dist, ensemble, fuzz, publish};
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
    /// Run the steps of CI: formatting, lints, the workspace's tests, and interop with real clients and servers
    Test(Selection),
    /// Run every gate: those of CI, and those of the nightly run
    Gates(Selection),
    /// Run the gates that take too long for CI, and the searches
    Nightly(Night),
    /// Run kazoo's tests on zebu, or record their results on Java
    Kazoo(Launch<kazoo::Options>),
    /// Run the tests of the Java client and of Curator on zebu, or record their results on Java
    JavaClients(Launch<java_clients::Options>),
    /// Send the same requests to zebu and to Java, and compare the replies and their times
    Differential(Launch<differential::Options>),
    /// Run the manual's recipes while servers and networks fail
    Recipes(Launch<examples::Options>),
    /// Kill servers repeatedly under write load, and check that no acknowledged write is lost
    Crash(Launch<crash::Options>),
    /// Compare zebu with the Java server: performance under load, memory, and startup time
    Bench(bench::Options),
    /// Fuzz every decoder and file reader, and fail on a finding
    Fuzz(fuzz::Options),
    /// Start an ensemble on this machine, report its leader, and stop the servers on Ctrl-C
    Ensemble(ensemble::Options),
    /// Let servers of the release build run out of disk space and memory
    Room(Launch<room::Options>),
    /// Run every request, command and event at its largest size on servers whose memory is 70 % full
    Memory(Launch<memory::Options>),
    /// Boot Debian's kernel in QEMU, load a server in a control group that kills, and cut the power
    Kernel(Launch<kernel::Options>),
    /// Kill, pause and partition the servers of an ensemble under load, and check the replies that clients receive
    Chaos(Launch<chaos::Options>),
    /// Fill the volumes and the memory of an ensemble, restore snapshots and kill members, while clients compete for a lock
    Limits(Launch<limits::Options>),
    /// Run three servers and a backup for hours under changing load, and check that their use of resources levels off
    Soak(Launch<soak::Options>),
    /// Run ensembles that mix zebu and Java servers, and migrate ensembles from one to the other
    Migrate(Launch<migration::Options>),
    /// Reconfigure ensembles under load, both with zebu servers only and with a mix of zebu and Java servers
    Reconfig(Launch<migration::reconfiguration::Options>),
    /// Simulate a crash at each system call, and check that both zebu and Java can recover from the resulting files
    Handover(Launch<handover::Options>),
    /// Invent sequences of purges, copies, restores and restarts, and compare what zebu and Java servers keep
    Runbooks(Launch<runbooks::Options>),
    /// Build archives, images, the Helm chart, packages and wheels into target/dist
    Dist(dist::Options),
    /// Push the images and the chart of target/dist to a registry
    Publish(publish::Options),
    /// Start servers before DNS answers and before their addresses exist
    Boot(Launch<boot::Options>),
    /// Install archives, packages, wheels and crates as users do, and let them serve a client
    DistTest(dist_test::Options),
    /// Run the images in containers and the chart on real pods, in namespaces of their own (needs root)
    Containers(Launch<containers::Options>),
    /// Kill members, the store and a backup under load, and compare restores with what the clients were told
    Backup(Launch<backup::Options>),
    /// Compare the time of a backup with the time in which a server starts
    BackupSpeed(Launch<backup::Speed>),
    /// Restore ensembles of zebu and of Java servers while kazoo and Curator clients run
    Restore(Launch<past::Options>),
    /// Copy subtrees through zebu and Java members, under each as the leader
    Copies(Launch<copies::Options>),
    /// Let two ClickHouse servers replicate through faults, migrations and restores, and check that they lose no insert
    Clickhouse(Launch<clickhouse::Options>),
    /// Let ClickHouse use Keeper's extensions, also while members are replaced by Java servers and back
    Keeper(Launch<keeper::Options>),
    /// Let zebu lock and Curator compete for one lock through kills and partitions
    Lock(Launch<lock::Options>),
    /// Move, kill, freeze and cut off leaders, and check what their clients notice
    Leaders(Launch<leaders::Options>),
    /// List the steps of `test` and `nightly`, each with its time, tier, purpose and requirements
    Steps,
}

fn main() -> ExitCode {
    let workspace = Workspace::locate();
    let outcome = match Arguments::parse().command {
        Command::Test(selection) => runner::test(&workspace, &selection),
        Command::Gates(selection) => runner::gates(&workspace, &selection),
        Command::Nightly(night) => runner::nightly(&workspace, &night),
        Command::Bench(options) => bench::run(&workspace, &options),
        Command::Fuzz(options) => fuzz::run(&workspace, &options),
        Command::Ensemble(options) => ensemble::run(&workspace, &options),
        Command::Dist(options) => Ok(launch::alone(&workspace, "dist", "what users install", |context| {
            dist::run(context, &options)
        })),
        Command::Publish(options) => Ok(launch::alone(&workspace, "publish", "images and chart", |context| {
            publish::run(context, &options)
        })),
        Command::DistTest(options) => Ok(launch::alone(&workspace, "dist-test", "the suite", |context| {
            dist_test::run(context, &options)
        })),
        Command::Kazoo(suite) => suite.run(&workspace),
        Command::JavaClients(suite) => suite.run(&workspace),
        Command::Differential(suite) => suite.run(&workspace),
        Command::Recipes(suite) => suite.run(&workspace),
        Command::Boot(suite) => suite.run(&workspace),
        Command::Crash(suite) => suite.run(&workspace),
        Command::Room(suite) => suite.run(&workspace),
        Command::Memory(suite) => suite.run(&workspace),
        Command::Kernel(suite) => suite.run(&workspace),
        Command::Chaos(suite) => suite.run(&workspace),
        Command::Limits(suite) => suite.run(&workspace),
        Command::Soak(suite) => suite.run(&workspace),
        Command::Migrate(suite) => suite.run(&workspace),
        Command::Reconfig(suite) => suite.run(&workspace),
        Command::Handover(suite) => suite.run(&workspace),
        Command::Runbooks(suite) => suite.run(&workspace),
        Command::Containers(suite) => suite.run(&workspace),
        Command::Backup(suite) => suite.run(&workspace),
        Command::BackupSpeed(suite) => suite.run(&workspace),
        Command::Restore(suite) => suite.run(&workspace),
        Command::Copies(suite) => suite.run(&workspace),
        Command::Clickhouse(suite) => suite.run(&workspace),
        Command::Keeper(suite) => suite.run(&workspace),
        Command::Lock(suite) => suite.run(&workspace),
        Command::Leaders(suite) => suite.run(&workspace),
        Command::Steps => {
            // A reader such as `head` may stop early.
            let _ = runner::list();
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
