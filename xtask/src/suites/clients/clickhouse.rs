//! Debian's ClickHouse keeps inserting correctly after its subtree was moved to another ensemble, or restored.
//!
//! ClickHouse numbers its blocks with the sequence counter of a node that has no children at rest. If that counter
//! falls, new blocks count as merged already: inserts succeed, and their rows vanish.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use zebu_testkit::ensemble::{Ensemble, Place, Setup};
use zebu_testkit::http::{self, Request};
use zebu_testkit::java::JavaVersion;
use zebu_testkit::ports;
use zebu_testkit::process::Process;
use zebu_testkit::server::Product;

use crate::harness::context::{Context, Tally};
use crate::harness::install::{self, Need};
use crate::harness::launch::{self, Suite};

const SERVER: &str = "/usr/sbin/clickhouse-server";
/// The limit for each start and stop.
const PATIENCE: Duration = Duration::from_secs(120);
/// Inserts of one row each, before and after each copy.
const INSERTS: u64 = 6;
const USERS: &str = "<yandex><profiles><default/></profiles><quotas><default/></quotas><users><default><password/>\
    <networks><ip>127.0.0.1</ip></networks><profile>default</profile><quota>default</quota></default></users></yandex>";

/// Options of `cargo xtask clickhouse`.
#[derive(clap::Args)]
pub struct Options {}

impl Suite for Options {
    const NAME: &str = "clickhouse";

    fn needs(&self) -> Vec<Need> {
        vec![Need::Java, Need::MavenZooKeeper]
    }

    fn run(&self, context: &Context) -> Result<Tally> {
        install::debian(context, &[(SERVER, "clickhouse-server")])?;
        let survives = |target: Product| {
            let name = format!("moved to {}, deleted and restored", target.name());
            launch::case(context, &name, |folder| keeps_inserting(context, folder, target))
        };
        let control = launch::case(context, "moved without counters", |folder| loses_rows(context, folder));
        let java = Product::Java(JavaVersion::Maven39);
        Ok(control.plus(survives(Product::Zebu)).plus(survives(java)))
    }
}

fn keeps_inserting(context: &Context, folder: &Path, target: Product) -> Result<String> {
    let (mut ensemble, mut house) = moved(context, folder, target, "")?;
    house.insert()?;
    house.check_rows().context("after the move")?;
    house.query("ALTER TABLE events ADD COLUMN later UInt8")?;

    let (server, data) = (ensemble.clients()[0], ensemble.member(0).data());
    let from = data.to_string_lossy();
    zebu(context, folder, &format!("shell -s {server} deleteall /clickhouse"))?;
    let history = zebu(context, folder, &format!("history --json --from {from} /clickhouse"))?;
    let history: Value = serde_json::from_str(&history)?;
    let zxid = history["beforeDeletion"]
        .as_str()
        .context("history advises no moment")?;
    let said = zebu(
        context,
        folder,
        &format!("restore --json --from {from} --zxid {zxid} --path /clickhouse -s {server}"),
    )?;
    ensure!(
        said.contains("is_active") && said.contains("restart"),
        "no advice to restart: {said}"
    );
    house.restart(context, &ensemble)?;
    house.insert()?;
    house.check_rows().context("after the restore")?;
    house.query("ALTER TABLE events ADD COLUMN last UInt8")?;
    Ok(format!("all {} rows are there", house.rows))
}

/// Shows that the check notices lost counters.
fn loses_rows(context: &Context, folder: &Path) -> Result<String> {
    let (_ensemble, mut house) = moved(context, folder, Product::Zebu, "-counters leave")?;
    house.insert()?;
    let lost = house
        .check_rows()
        .err()
        .context("no row is lost, so the other cases prove nothing")?;
    Ok(format!("as expected, {lost}"))
}

/// Fills a table on a zebu ensemble, and moves its subtree to an ensemble of `target` servers.
fn moved(context: &Context, folder: &Path, target: Product, options: &str) -> Result<(Ensemble, ClickHouse)> {
    let old = start_ensemble(context, &folder.join("old"), Product::Zebu)?;
    let mut house = ClickHouse::start(context, &folder.join("clickhouse"), &old)?;
    house.query(
        "CREATE TABLE events (id UInt64) ENGINE = ReplicatedMergeTree('/clickhouse/events', 'one') ORDER BY id \
         SETTINGS old_parts_lifetime = 0, cleanup_delay_period = 1, cleanup_delay_period_random_add = 0",
    )?;
    house.wait_until_active()?;
    house.query("ALTER TABLE events ADD COLUMN note String")?;
    house.insert()?;
    house.check_rows().context("before the move")?;
    house.process.stop(PATIENCE)?;
    zebu(
        context,
        folder,
        &format!("shell -s {} export /clickhouse export", old.clients()[0]),
    )?;
    drop(old);
    let new = start_ensemble(context, &folder.join("new"), target)?;
    zebu(
        context,
        folder,
        &format!("shell -s {} import {options} export", new.clients()[0]),
    )?;
    house.restart(context, &new)?;
    Ok((new, house))
}

fn start_ensemble(context: &Context, folder: &Path, product: Product) -> Result<Ensemble> {
    let places = Place::loopback_free(3)?;
    let mut ensemble = Ensemble::prepare(context.workspace(), folder, &Setup::default(), &[product; 3], &places)?;
    ensemble.start()?;
    ensemble.wait_until_all_serve(PATIENCE)?;
    Ok(ensemble)
}

/// Runs `zebu` in `folder` with the words of `line`, and returns its output.
fn zebu(context: &Context, folder: &Path, line: &str) -> Result<String> {
    let mut command = Command::new(context.workspace().zebu_binary());
    context.run(command.current_dir(folder).args(line.split_whitespace()))
}

/// A ClickHouse server with one replicated table, whose rows have the ids from 1 to `rows`.
struct ClickHouse {
    process: Process,
    address: SocketAddr,
    rows: u64,
}

impl ClickHouse {
    fn start(context: &Context, folder: &Path, ensemble: &Ensemble) -> Result<Self> {
        // A replica announces its native port, and does not become active without one.
        let (port, native, replication) = (ports::free_port()?, ports::free_port()?, ports::free_port()?);
        let node = |server: &SocketAddr| {
            format!(
                "<node><host>{}</host><port>{}</port></node>",
                server.ip(),
                server.port()
            )
        };
        let nodes: String = ensemble.clients().iter().map(node).collect();
        let config = format!(
            "<yandex><logger><level>information</level><console>1</console></logger><listen_host>127.0.0.1</listen_host>\
             <http_port>{port}</http_port><tcp_port>{native}</tcp_port>\
             <interserver_http_port>{replication}</interserver_http_port>\
             <interserver_http_host>127.0.0.1</interserver_http_host><path>{}/data/</path>\
             <mark_cache_size>5368709120</mark_cache_size><users_config>users.xml</users_config>\
             <zookeeper>{nodes}</zookeeper></yandex>",
            folder.display()
        );
        fs::create_dir_all(folder)?;
        fs::write(folder.join("config.xml"), config)?;
        fs::write(folder.join("users.xml"), USERS)?;
        let mut command = Command::new(SERVER);
        command.current_dir(folder).arg("--config-file=config.xml");
        context.say(&format!("ClickHouse starts on port {port}"));
        let mut process = Process::spawn("clickhouse", &mut command, &folder.join("log"))?;
        let address = ports::loopback(port);
        process.wait_until(PATIENCE, || http::page(address, "/").is_ok())?;
        Ok(Self {
            process,
            address,
            rows: 0,
        })
    }

    fn restart(&mut self, context: &Context, ensemble: &Ensemble) -> Result<()> {
        if self.process.ended()?.is_none() {
            self.process.stop(PATIENCE)?;
        }
        let folder = self.process.log().parent().context("a log has a folder")?;
        let started = Self::start(context, folder, ensemble)?;
        *self = Self {
            rows: self.rows,
            ..started
        };
        self.wait_until_active()
    }

    /// Waits until the replica has registered, and may merge blocks.
    fn wait_until_active(&mut self) -> Result<()> {
        let (address, sql) = (
            self.address,
            "SELECT is_readonly, active_replicas, is_leader FROM system.replicas",
        );
        let is_active = || query(address, sql).is_ok_and(|row| row == "0\t1\t1");
        self.process.wait_until(PATIENCE, is_active)
    }

    fn query(&self, sql: &str) -> Result<String> {
        query(self.address, sql)
    }

    /// Inserts rows, and waits until their blocks are merged into one and removed. While an old block is still on disk,
    /// an insert with its number fails instead of vanishing.
    fn insert(&mut self) -> Result<()> {
        for _ in 0..INSERTS {
            self.rows += 1;
            self.query(&format!("INSERT INTO events (id) VALUES ({})", self.rows))?;
        }
        let address = self.address;
        self.process.wait_until(PATIENCE, || {
            let is_merged = query(address, "OPTIMIZE TABLE events").is_ok();
            is_merged && query(address, "SELECT count() FROM system.parts").is_ok_and(|count| count == "1")
        })
    }

    fn check_rows(&self) -> Result<()> {
        let found = self.query("SELECT arraySort(groupArray(id)) FROM events")?;
        let expected = format!("{:?}", Vec::from_iter(1..=self.rows)).replace(' ', "");
        ensure!(
            found == expected,
            "{} inserts were acknowledged, and the table has {found}",
            self.rows
        );
        Ok(())
    }
}

fn query(server: SocketAddr, sql: &str) -> Result<String> {
    let response = Request::new(server, "POST /").body(sql).try_send()?;
    Ok(response.success().context(sql.to_owned())?.text().trim().to_owned())
}
