//! Scenarios in which real servers run out of disk space or memory. No server may end by itself in any of them.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use zebu_testkit::client::{Op, Session};
use zebu_testkit::ensemble::disk::Disk;
use zebu_testkit::ensemble::{Ensemble, Place, Setup};
use zebu_testkit::server::Product;
use zebu_testkit::workspace::Workspace;

use crate::harness::context::{Context, Tally};
use crate::harness::install::Need;
use crate::harness::launch::{self, Suite};

mod disk;
mod memory;

const MIB: u64 = 1 << 20;
/// The error `NotReadOnly`.
const REFUSED: i32 = -119;
/// A write of this size is too large for the allowance that lets applications clean up.
const LARGE_BYTES: usize = 8 << 10;
/// Time limit for anything that must happen by itself.
const PATIENCE: Duration = Duration::from_secs(40);

/// Options of `cargo xtask room`.
#[derive(Args, Clone, Debug)]
pub struct Options {
    /// Run only the scenarios whose names contain this text
    #[arg(default_value = "")]
    only: String,
}

struct Scenario {
    name: &'static str,
    /// The last server leads at first. A single one is standalone.
    servers: &'static [Product],
    /// Size of each server's volume.
    volume_mib: u32,
    lines: &'static [&'static str],
    run: fn(&mut Servers) -> Result<()>,
}

const ONE: &[Product] = &[Product::Zebu];
const THREE: &[Product] = &[Product::Zebu; 3];

impl Suite for Options {
    const NAME: &str = "room";

    fn needs(&self) -> Vec<Need> {
        vec![Need::Java, Need::DebianZooKeeper]
    }

    fn is_isolated(&self) -> bool {
        true
    }

    fn run(&self, context: &Context) -> Result<Tally> {
        let run = |scenario: &Scenario| {
            launch::case(context, scenario.name, |folder| {
                let began = Instant::now();
                play(context.workspace(), scenario, folder).map(|()| format!("ok in {:.1?}", began.elapsed()))
            })
        };
        Ok(all()
            .filter(|scenario| scenario.name.contains(&self.only))
            .map(run)
            .sum())
    }
}

/// Number of scenarios with a memory limit that run in CI. These first ones fill a standalone server and an ensemble.
const MEMORY_IN_CI: usize = 2;

/// Runs the scenarios of CI.
///
/// # Errors
/// When the namespaces cannot be created.
pub fn step(context: &Context) -> Result<Tally> {
    isolated(
        context,
        disk::SCENARIOS.iter().chain(&memory::SCENARIOS[..MEMORY_IN_CI]),
    )
}

/// Runs the scenarios that [`step`] leaves to the nightly run.
pub fn memory_step(context: &Context) -> Result<Tally> {
    isolated(context, memory::SCENARIOS[MEMORY_IN_CI..].iter())
}

fn isolated(context: &Context, scenarios: impl Iterator<Item = &'static Scenario>) -> Result<Tally> {
    launch::isolated(context, scenarios.map(|scenario| ["room", scenario.name]))
}

fn all() -> impl Iterator<Item = &'static Scenario> {
    disk::SCENARIOS.iter().chain(memory::SCENARIOS)
}

fn play(workspace: &Workspace, scenario: &Scenario, folder: &Path) -> Result<()> {
    let count = scenario.servers.len();
    let mount = |sid: usize| Disk::mount(&folder.join(format!("{sid}/data")), scenario.volume_mib);
    let disks = (1..=count).map(mount).collect::<Result<_>>()?;
    let setup = Setup {
        tick_ms: 1000,
        lines: scenario.lines.iter().map(ToString::to_string).collect(),
        ..Setup::default()
    };
    let places = Place::loopback_free(u16::try_from(count)?)?;
    let ensemble = Ensemble::prepare(workspace, folder, &setup, scenario.servers, &places)?;
    let mut servers = Servers { ensemble, disks };
    let mut play = || {
        match count {
            1 => servers.ensemble.start()?,
            _ => servers.ensemble.start_led_by(count - 1, PATIENCE)?,
        }
        (scenario.run)(&mut servers)?;
        (0..count).try_for_each(|index| servers.check_alive(index))
    };
    play().map_err(|error| servers.ensemble.explain(error))
}

/// The servers of a scenario, each on a volume of its own.
struct Servers {
    ensemble: Ensemble,
    disks: Vec<Disk>,
}

impl Servers {
    fn until<T>(&self, what: &str, mut attempt: impl FnMut() -> Option<T>) -> Result<T> {
        self.ensemble.until(what, PATIENCE, || attempt().context("not yet"))
    }

    /// Opens a session as soon as the server accepts one.
    fn session(&self, index: usize) -> Result<Session> {
        self.until("a session is opened", || self.try_session(index))
    }

    fn try_session(&self, index: usize) -> Option<Session> {
        Session::open(self.ensemble.members()[index].client(), 20_000).ok()
    }

    /// Waits until a new client of the server gets this result for a create.
    fn until_create_gives(&self, index: usize, err: i32) -> Result<()> {
        let create = Op::create_as(
            "/probe",
            [0; LARGE_BYTES],
            zebu_testkit::client::Mode::EphemeralSequential,
        );
        self.until(&format!("a create on server {} gives {err}", index + 1), || {
            let mut session = self.try_session(index)?;
            let (reply, _) = session.call(&create).ok()?;
            session.close().ok().filter(|()| reply.err == err)
        })
    }

    fn count_in_log(&self, index: usize, text: &str) -> usize {
        let log = std::fs::read_to_string(self.ensemble.members()[index].log());
        log.map_or(0, |log| log.matches(text).count())
    }

    fn until_logged(&self, index: usize, text: &str) -> Result<()> {
        self.until(text, || (self.count_in_log(index, text) > 0).then_some(()))
    }

    fn check_alive(&mut self, index: usize) -> Result<()> {
        let ended = self.ensemble.member(index).ended()?;
        ensure!(ended.is_none(), "server {} has ended: {ended:?}", index + 1);
        Ok(())
    }

    fn kill(&mut self, index: usize) -> Result<()> {
        self.check_alive(index)?;
        self.ensemble.member(index).kill()
    }
}

/// Sends requests without waiting for each reply. Returns how many were refused.
fn refused_of(session: &mut Session, ops: impl Iterator<Item = Op>) -> Result<usize> {
    let replies = session.call_all(&ops.collect::<Vec<_>>())?;
    Ok(replies.iter().filter(|(reply, _)| reply.err == REFUSED).count())
}

/// Like [`refused_of`], for requests that must not be refused.
fn send_all(session: &mut Session, ops: impl Iterator<Item = Op>) -> Result<()> {
    let refused = refused_of(session, ops)?;
    ensure!(refused == 0, "{refused} requests were refused");
    Ok(())
}

/// Sends numbered requests as fast as possible until one is refused. Returns how many were sent.
fn until_refused(session: &mut Session, op: impl Fn(usize) -> Op) -> Result<usize> {
    for end in (64..4_000_000).step_by(64) {
        if refused_of(session, (end - 64..end).map(&op))? > 0 {
            return Ok(end);
        }
    }
    anyhow::bail!("nothing is refused")
}

/// Does what applications do before they delete: takes a lock, and leaves a mark.
fn prepare_cleanup(session: &mut Session) -> Result<()> {
    session.must(&Op::create_as("/lock", [], zebu_testkit::client::Mode::Ephemeral))?;
    session.must(&Op::create("/dropped", "by the operator"))?;
    Ok(())
}

fn create(number: usize, bytes: usize) -> Op {
    Op::create(format!("/{number}"), vec![1; bytes])
}

fn set(number: usize, bytes: usize) -> Op {
    Op::set(format!("/{number}"), vec![2; bytes], -1)
}

fn delete(number: usize) -> Op {
    Op::delete(format!("/{number}"), -1)
}
