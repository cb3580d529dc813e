//! A backup follows an ensemble with TLS and SASL through faults. Then it is restored to random zxids.

use std::fs;
use std::ops::RangeInclusive;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use rustix::process::Signal;
use serde_json::Value;
use zebu_testkit::ensemble::{Ensemble, Place, Setup};
use zebu_testkit::java::JavaVersion;
use zebu_testkit::process::Process;
use zebu_testkit::random::Random;
use zebu_testkit::server::{Product, Server, ServerConfig};
use zebu_testkit::tree;

use super::store::Store;
use super::writer::{self, Write, Writer};
use crate::harness::context::Context;
use crate::harness::protection::{Protection, Sasl};

pub(super) const PATIENCE: Duration = Duration::from_secs(120);
const JAVA: Product = Product::Java(JavaVersion::Maven39);

/// The servers and the target.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Kind {
    /// Three zebu servers and MinIO
    ZebuS3,
    /// Three Java servers and a folder
    JavaFolder,
}

/// The size of a run.
#[derive(Clone, Copy, clap::Args)]
pub(super) struct Plan {
    /// Writes a second
    #[arg(long, default_value_t = 5000, value_parser = clap::value_parser!(u32).range(1..))]
    pub(super) rate: u32,
    /// How often each fault happens
    #[arg(long, default_value_t = 3)]
    pub(super) rounds: usize,
    /// Number of random zxids to restore
    #[arg(long, default_value_t = 10)]
    pub(super) restores: u32,
    /// Seed for the lengths of the faults and the choice of zxids
    #[arg(long, default_value_t = 1)]
    pub(super) seed: u64,
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    Leader,
    Store,
    Backup,
    Follower,
    /// The backup is paused, and in a bucket another one takes over.
    Pause,
}

const FAULTS: [Fault; 5] = [
    Fault::Leader,
    Fault::Store,
    Fault::Backup,
    Fault::Follower,
    Fault::Pause,
];

pub(super) fn play(context: &Context, kind: Kind, plan: Plan) -> Result<()> {
    let dir = tempfile::Builder::new()
        .prefix("backup-")
        .tempdir_in(context.workspace().logs())?;
    let outcome = Run::start(context, kind, plan, dir.path()).and_then(Run::play);
    outcome.with_context(|| format!("{kind:?}: logs and data are in {}", dir.keep().display()))
}

struct Run<'r> {
    context: &'r Context,
    kind: Kind,
    plan: Plan,
    dir: &'r Path,
    random: Random,
    setup: Setup,
    ensemble: Ensemble,
    store: Store,
}

impl<'r> Run<'r> {
    fn start(context: &'r Context, kind: Kind, plan: Plan, dir: &'r Path) -> Result<Self> {
        let (product, mut store) = match kind {
            Kind::ZebuS3 => (Product::Zebu, Store::minio(context, dir)?),
            Kind::JavaFolder => (JAVA, Store::folder(dir)?),
        };
        store.start()?;
        let (mut setup, places) = (Setup::default(), Place::loopback_free(3)?);
        Protection {
            tls: true,
            sasl: Sasl::Password,
        }
        .add_to(&mut setup, &places, dir)?;
        setup.lines.push("preAllocSize=4096".to_owned());
        if kind == Kind::JavaFolder {
            // As the manual advises. The kept transactions take heap.
            setup.java.heap_mib = Some(512);
            setup
                .java
                .properties
                .push(("zookeeper.commitLogCount".to_owned(), "100000".to_owned()));
        }
        let mut ensemble = Ensemble::prepare(context.workspace(), dir, &setup, &[product; 3], &places)?;
        ensemble.start()?;
        ensemble.wait_until_all_serve(PATIENCE)?;
        Ok(Self {
            context,
            kind,
            plan,
            dir,
            random: Random::new(plan.seed),
            setup,
            ensemble,
            store,
        })
    }

    fn play(mut self) -> Result<()> {
        let (writer, servers, rate, began) = (
            Writer::default(),
            self.ensemble.clients(),
            self.plan.rate,
            Instant::now(),
        );
        let (backup, writes) = std::thread::scope(|scope| {
            let writing = scope.spawn(|| writer.run(&servers, rate));
            let backup = self.cause_faults(&writer);
            writer.stop.store(true, Relaxed);
            (backup, writing.join().expect("the writer does not panic"))
        });
        let (mut backup, seconds) = (backup?, began.elapsed().as_secs_f64());
        self.await_stored(&mut backup, writer.seen.load(Relaxed))?;
        ensure!(backup.stop(PATIENCE)?.success(), "the backup failed at SIGTERM");
        self.ensemble.stop(PATIENCE)?;

        let report = self.report("verify")?;
        let spans = ranges(&report["restorable"])?;
        let gaps = spans.len() - 1;
        ensure!(
            gaps == 0 || self.kind == Kind::JavaFolder,
            "the backup has gaps: {spans:x?}"
        );
        let mut zxids: Vec<_> = writes.iter().filter_map(Write::zxid).collect();
        let acknowledged = zxids.len();
        zxids.retain(|zxid| spans.iter().any(|span| span.contains(zxid)));
        for _ in 0..self.plan.restores {
            let zxid = *self.random.pick(&zxids);
            let restore = self.store.zebu(
                self.context,
                &format!("restore --zxid {zxid:#x} --data-dir data --from"),
            );
            self.compare(restore, Product::Zebu, &writes, zxid)?;
        }
        if let Store::Folder(folder) = &self.store {
            // Without zebu: a Java server starts on a plain copy of the newest part.
            let part = report["parts"]
                .as_array()
                .and_then(|parts| parts.last()?["name"].as_str())
                .context("no part")?;
            let mut copy = Command::new("cp");
            copy.arg("-R").arg(folder.join(part)).arg("data");
            self.compare(copy, JAVA, &writes, i64::MAX)?;
        }
        self.context.announce(&format!(
            "{:?}: {} faults, {acknowledged} writes acknowledged ({:.0} a second), {} of them restorable, {gaps} gaps; {} restores equal what the client was told",
            self.kind, FAULTS.len() * self.plan.rounds, acknowledged as f64 / seconds, zxids.len(), self.plan.restores
        ));
        Ok(())
    }

    fn cause_faults(&mut self, writer: &Writer) -> Result<Process> {
        let mut backup = self.follow("backup")?;
        self.await_fresh(&mut backup, writer)?;
        for fault in FAULTS.repeat(self.plan.rounds) {
            self.context.say(&format!("{:?}: {fault:?}", self.kind));
            self.cause(fault, &mut backup)?;
            self.await_fresh(&mut backup, writer)?;
        }
        let mut second = self.follow("second")?;
        let is_refused = !second.wait(PATIENCE)?.success() && second.log_tail(5).contains("another backup is writing");
        ensure!(is_refused, "a second writer was not refused");
        Ok(backup)
    }

    fn cause(&mut self, fault: Fault, backup: &mut Process) -> Result<()> {
        let outage = Duration::from_millis(1000 + self.random.below(2000));
        let wait = || std::thread::sleep(outage);
        match fault {
            Fault::Leader | Fault::Follower => {
                let leader = self.ensemble.wait_until_all_serve(PATIENCE)?;
                self.ensemble
                    .member((leader + usize::from(matches!(fault, Fault::Follower))) % 3)
                    .kill()?;
                wait();
                self.ensemble.start()?;
                self.ensemble.wait_until_all_serve(PATIENCE)?;
            }
            Fault::Store => {
                self.store.kill()?;
                wait();
                self.store.start()?;
            }
            Fault::Backup => {
                backup.kill()?;
                wait();
                *backup = self.follow("backup")?;
            }
            Fault::Pause if self.kind == Kind::JavaFolder => {
                backup.signal(Signal::STOP)?;
                wait();
                backup.signal(Signal::CONT)?;
            }
            Fault::Pause => {
                backup.signal(Signal::STOP)?;
                wait();
                let end = self.end()?;
                let mut paused = std::mem::replace(backup, self.follow("backup")?);
                self.await_stored(backup, end + 1)?;
                paused.signal(Signal::CONT)?;
                let status = paused.wait(PATIENCE)?;
                ensure!(
                    status.code() == Some(1),
                    "the replaced writer did not give up: {status}"
                );
            }
        }
        Ok(())
    }

    fn follow(&self, name: &str) -> Result<Process> {
        let mut command = self.store.zebu(
            self.context,
            "backup save --config zoo.cfg --follow --snapshot-every 10s --to",
        );
        command.args(
            self.setup
                .java
                .properties
                .iter()
                .map(|(name, value)| format!("-D{name}={value}")),
        );
        command.current_dir(self.ensemble.members()[0].folder());
        // The kernel wakes a paused process whenever another one ends in their group and that group is orphaned.
        command.process_group(0);
        Process::spawn(name, &mut command, &self.dir.join(format!("{name}.log")))
    }

    /// Waits for writes that begin after this call, so that the next fault meets a backup that has recovered.
    fn await_fresh(&self, backup: &mut Process, writer: &Writer) -> Result<()> {
        backup.wait_until(PATIENCE, || writer.seen.load(Relaxed) > 0)?;
        self.await_stored(backup, writer.seen.load(Relaxed) + 2 * i64::from(writer::BATCH))
    }

    fn await_stored(&self, backup: &mut Process, zxid: i64) -> Result<()> {
        backup.wait_until(PATIENCE, || {
            std::thread::sleep(Duration::from_millis(500));
            self.end().is_ok_and(|end| end >= zxid)
        })
    }

    fn end(&self) -> Result<i64> {
        Ok(*ranges(&self.report("list")?["restorable"])?
            .last()
            .context("nothing is restorable")?
            .end())
    }

    fn report(&self, action: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.context.run(
            &mut self.store.zebu(self.context, &format!("backup {action} --json")),
        )?)?)
    }

    /// Runs a command that makes the directory `data`, and checks the tree of a server that starts on it.
    fn compare(&self, mut command: Command, product: Product, writes: &[Write], zxid: i64) -> Result<()> {
        let dir = self.dir.join("restored");
        fs::create_dir(&dir)?;
        self.context.run(command.current_dir(&dir))?;
        let server = Server::start(self.context.workspace(), product, &dir, &ServerConfig::new()?)?;
        writer::compare(writes, zxid, &tree::read(server.address())?)?;
        server.kill()?;
        Ok(fs::remove_dir_all(dir)?)
    }
}

fn ranges(list: &Value) -> Result<Vec<RangeInclusive<i64>>> {
    let zxid = |end: &Value| i64::from_str_radix(end["zxid"].as_str()?.strip_prefix("0x")?, 16).ok();
    let ranges = list.as_array().and_then(|list| {
        list.iter()
            .map(|span| Some(zxid(&span["from"])?..=zxid(&span["to"])?))
            .collect()
    });
    ranges.with_context(|| format!("not a list of spans: {list}"))
}
