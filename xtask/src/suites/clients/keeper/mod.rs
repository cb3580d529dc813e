//! ClickHouse's own client, from the package chdb, uses the extensions of ClickHouse Keeper.

mod replacement;

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use zebu_testkit::ensemble::{Ensemble, Place, Setup};
use zebu_testkit::process::{Process, four_letter_word};
use zebu_testkit::server::Product;

use crate::harness::context::{Context, Tally};
use crate::harness::install::{self, Need};
use crate::harness::launch::{self, Suite};
use crate::harness::minio::{self, Minio};

/// What [`step`] needs.
pub const NEEDS: &[Need] = &[Need::Chdb, Need::Minio];

const PATIENCE: Duration = Duration::from_secs(180);
const COMPRESSION: &str = "use_compression";
const LONG_XIDS: &str = "use_xid_64";
const TRACING: &str = "pass_opentelemetry_tracing_context";

/// Options of `cargo xtask keeper`.
#[derive(clap::Args)]
pub struct Options {
    /// Run only this part
    #[arg(long)]
    only: Option<Part>,
}

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Part {
    /// ClickHouse's features with each handshake, as in `cargo xtask test`
    Features,
    /// Members are killed and replaced by Java servers and back, while ClickHouse writes
    Replacement,
}

impl Suite for Options {
    const NAME: &str = "keeper";

    fn needs(&self) -> Vec<Need> {
        [NEEDS, &[Need::Java, Need::MavenZooKeeper]].concat()
    }

    fn run(&self, context: &Context) -> Result<Tally> {
        let mut tally = Tally::default();
        if self.only != Some(Part::Replacement) {
            tally = step(context)?;
        }
        if self.only != Some(Part::Features) {
            let replace = |folder: &Path| replacement::run(context, folder);
            tally = tally.plus(launch::case(context, "to Java and back", replace));
        }
        Ok(tally)
    }
}

/// Uses ClickHouse's features through a follower, with each handshake.
///
/// # Errors
/// When the servers cannot be started.
pub fn step(context: &Context) -> Result<Tally> {
    let folder = tempfile::tempdir()?;
    let mut store = Minio::prepare(context, folder.path())?;
    store.start(PATIENCE)?;
    let ensemble = start_ensemble(context, folder.path())?;
    let (follower, bucket) = (ensemble.clients()[0], format!("{}/bucket", store.url()));
    ensure!(offers_writes(follower)?, "the follower does not offer Keeper's writes");
    let server = follower.to_string();
    let case = |name: &str, script: &str, arguments: &[&str]| {
        launch::case(context, name, |folder| {
            let mut house = start_house(context, script, &folder.join(name.replace(' ', "-")), arguments)?;
            result_of(&mut house).map_err(|error| ensemble.explain(error))
        })
    };
    let handshakes = [
        ("handshake 0", &[][..]),
        ("handshake 10", &[COMPRESSION]),
        ("handshake 11", &[LONG_XIDS]),
        ("handshake 12", &[TRACING, LONG_XIDS, COMPRESSION]),
    ];
    let features =
        handshakes.map(|(name, switches)| case(name, "features.py", &[&[&*server, &bucket], switches].concat()));
    let collections = case("named collections", "collections_spread.py", &[&server]);
    Ok(features.into_iter().sum::<Tally>().plus(collections))
}

/// Starts three zebu servers, of which the last one leads.
fn start_ensemble(context: &Context, folder: &Path) -> Result<Ensemble> {
    let lines = [
        "keeper.enable=true",
        "jute.maxbuffer=4194304",
        // Connections are held for as long as an election takes on a busy machine, and a pause there is no fault.
        "holdClientsMs=30000",
        "silenceLimitMs=0",
    ];
    let setup = Setup {
        lines: lines.map(String::from).into(),
        ..Setup::default()
    };
    let places = Place::loopback_free(3)?;
    let mut ensemble = Ensemble::prepare(context.workspace(), folder, &setup, &[Product::Zebu; 3], &places)?;
    ensemble.start_led_by(2, PATIENCE)?;
    Ok(ensemble)
}

fn offers_writes(server: SocketAddr) -> Result<bool> {
    let flags = four_letter_word(server, "ftfl")?;
    ensure!(flags.contains("multi_read\t1"), "{server} offers no reads: {flags}");
    Ok(flags.contains("remove_recursive\t1"))
}

/// Starts a program of `interop/clickhouse`, which keeps its files in `folder`.
fn start_house(context: &Context, script: &str, folder: &Path, arguments: &[&str]) -> Result<Process> {
    let mut command = Command::new(install::pypi(context, install::CHDB)?.join("python"));
    // The user's proxies and logins for S3 must not apply.
    command.env_clear().envs(minio::LOGIN).env("HOME", folder);
    command.env("PYTHONPATH", context.workspace().interop_source("common"));
    command.arg(context.workspace().interop_source("clickhouse").join(script));
    command.arg(folder).args(arguments);
    Process::spawn(script, &mut command, &folder.with_extension("log"))
}

/// Waits for the end of a program, and returns its last line.
fn result_of(house: &mut Process) -> Result<String> {
    ensure!(house.wait(PATIENCE)?.success(), "{}", house.log_tail(30));
    Ok(house.log_tail(1).trim().to_owned())
}
