//! Measures etcd as the baseline: loads and memory on one server and three, and the loss of the leader.
//!
//! The generator for etcd is the Go program in `benches/etcd`, which has the options and the output of `zebu-bench`.

use std::any::Any;
use std::path::{self, Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result};

use zebu_testkit::ensemble::Place;
use zebu_testkit::ports::loopback;
use zebu_testkit::process::Process;
use zebu_testkit::workspace::Workspace;

use super::ensemble::{self, Loss};
use super::generator::{Generator, Target};
use super::loads::{self, Workload};
use super::procfs::{Memory, settle};
use super::report::{Better, Results};
use super::{Bench, Seat, say, speed};
use crate::harness::context::Context;
use crate::harness::install;

const PACKAGE: &str = "etcd=3.4.16";
/// The timeouts are the defaults, spelled out so that they appear in the results. The quota of 8 GiB suffices for long
/// runs. Warnings are off because etcd would log one for each slow request.
pub(super) const FLAGS: &str =
    "--heartbeat-interval=100 --election-timeout=1000 --quota-backend-bytes=8589934592 --logger=zap --log-level=error";
const LISTENS_WITHIN: Duration = Duration::from_secs(60);
/// Number of keys with which memory is measured.
const KEYS: u32 = 100_000;

/// A build of etcd, and the generator for it.
#[derive(Clone, Debug)]
pub(super) struct Etcd {
    /// The name with the version, such as `etcd-3.4.16`.
    pub name: String,
    program: PathBuf,
    generator: Generator,
}

impl Etcd {
    /// Installs etcd unless `program` names a build, and compiles the generator.
    pub(super) fn prepare(workspace: &Workspace, program: Option<&Path>) -> Result<Self> {
        let context = Context::new(workspace.clone(), "bench-etcd", None)?;
        say(&format!("preparing etcd, log in {}", context.log_path().display()));
        let program = match program {
            Some(program) => path::absolute(program)?,
            None => install::conda(&context, &[PACKAGE])?.join("etcd"),
        };
        let answer = context.run(Command::new(&program).arg("--version"))?;
        let version = answer.lines().find_map(|line| line.strip_prefix("etcd Version: "));
        let version = version.with_context(|| format!("{} --version names no version of etcd", program.display()))?;
        let generator = workspace.target().join("etcd-bench");
        let mut go = Command::new("go");
        go.args(["build", "-o"]).arg(&generator).env("CGO_ENABLED", "0");
        context.run(go.current_dir(workspace.root().join("benches/etcd")))?;
        Ok(Self {
            name: format!("etcd-{version}"),
            program,
            generator: Generator::new(generator),
        })
    }

    /// Takes those measurements that the command line selects.
    pub(super) fn measure(&self, bench: &Bench, results: &mut Results) -> Result<()> {
        let linearizable = Bench {
            linearizable_reads: true,
            ..bench.clone()
        };
        self.load(bench, Size::One, &loads::ETCD_ALONE, results)?;
        self.load(bench, Size::Three, &loads::ETCD_ENSEMBLE, results)?;
        self.load(&linearizable, Size::Three, &[loads::LINEARIZABLE_GET], results)?;
        self.memory(bench, Size::One, results)?;
        self.memory(bench, Size::Three, results)?;
        self.failovers(bench, results)
    }

    fn load(&self, bench: &Bench, size: Size, workloads: &[Workload], results: &mut Results) -> Result<()> {
        let group = |workload: &Workload| format!("{}, {workload}", size.name());
        let workloads = Vec::from_iter(workloads.iter().filter(|workload| bench.selects(&group(workload))));
        if workloads.is_empty() {
            return Ok(());
        }
        let (plan, both) = (bench.plan, [self.start(bench, size)?, start_zebu(bench, size)?]);
        for workload in workloads {
            let group = group(workload);
            for seat in (0..plan.speed_pairs).flat_map(Seat::order) {
                let Servers { generator, target, .. } = &both[seat.index()];
                let mut workload = *workload;
                if bench.linearizable_reads && seat == Seat::Baseline {
                    // With etcd, the client chooses the kind of read.
                    workload.op = "linearizable-get";
                }
                // `settle` could take the heartbeats of three members for work. The generator awaits the compaction.
                rustix::fs::sync();
                let outcome = generator.load(&workload, target, plan.warm_up_seconds, plan.seconds)?;
                say(&format!("{group}, {}: {outcome}", bench.name(seat)));
                speed::note(results, seat, &group, &outcome);
            }
        }
        Ok(())
    }

    fn memory(&self, bench: &Bench, size: Size, results: &mut Results) -> Result<()> {
        let group = format!("{}, memory of a server", size.name());
        if !bench.selects(&group) {
            return Ok(());
        }
        for seat in (0..bench.plan.life_pairs).flat_map(Seat::order) {
            let servers = match seat {
                Seat::Baseline => self.start(bench, size)?,
                Seat::Contender => start_zebu(bench, size)?,
            };
            let idle = servers.mean_rss_mib()?;
            servers.generator.fill_one_parent(servers.target.addresses[0], KEYS)?;
            for (name, mib) in [
                ("RSS when idle", idle),
                ("RSS with 100,000 keys", servers.mean_rss_mib()?),
            ] {
                say(&format!("{group}, {}: {name}: {mib:.1} MiB", bench.name(seat)));
                results.add(seat, &group, (name, "MiB", Better::Lower), mib);
            }
        }
        Ok(())
    }

    fn failovers(&self, bench: &Bench, results: &mut Results) -> Result<()> {
        if !bench.selects(ensemble::FAILOVERS) {
            return Ok(());
        }
        for (loss, command) in [(Loss::Killed, "kill-leader"), (Loss::Frozen, "freeze-leader")] {
            for seat in (0..bench.plan.failovers).flat_map(Seat::order) {
                let took = match seat {
                    Seat::Baseline => {
                        let servers = self.start(bench, Size::Three)?;
                        rustix::fs::sync();
                        Duration::from_secs_f64(self.generator.ask(command, &servers.target)?)
                    }
                    Seat::Contender => ensemble::failover(bench, seat, loss)?,
                };
                ensemble::note_failover(bench, results, seat, loss, took);
            }
        }
        Ok(())
    }

    /// Starts a new cluster, and waits until all members serve.
    fn start(&self, bench: &Bench, size: Size) -> Result<Servers> {
        let folder = bench.fresh_folder(Seat::Baseline)?;
        let places = Place::loopback_free(size as u16)?;
        let name = |place: &Place| format!("etcd-{}", place.client_port);
        let url = |port| format!("http://{}", loopback(port));
        let member = |place| format!("{}={}", name(place), url(place.quorum_port));
        let cluster = Vec::from_iter(places.iter().map(member)).join(",");
        let mut processes = Vec::new();
        for place in &places {
            let (name, client, peer) = (name(place), url(place.client_port), url(place.quorum_port));
            let mut command = Command::new(&self.program);
            command.args(FLAGS.split(' ')).arg("--data-dir").arg(folder.join(&name));
            command.args(["--name", &name, "--initial-cluster", &cluster]);
            command.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
            command.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
            processes.push(Process::spawn(
                &name,
                &mut command,
                &folder.join(format!("{name}.log")),
            )?);
        }
        for (process, place) in processes.iter_mut().zip(&places) {
            process.wait_until_listening(place.client(), LISTENS_WITHIN)?;
        }
        let target = Target {
            addresses: places.iter().map(Place::client).collect(),
            pids: processes.iter().map(Process::pid).collect(),
        };
        let _leader: usize = self.generator.ask("wait", &target)?;
        Ok(Servers::new(processes, target, &self.generator))
    }
}

fn start_zebu(bench: &Bench, size: Size) -> Result<Servers> {
    Ok(match size {
        Size::One => {
            let mut server = bench.start_with(Seat::Contender, &bench.config()?)?;
            let target = Target::one(server.address(), server.process().pid());
            Servers::new(server, target, &bench.generator)
        }
        Size::Three => {
            let (ensemble, target) = ensemble::start_for_load(bench, Seat::Contender, &[])?;
            Servers::new(ensemble, target, &bench.generator)
        }
    })
}

/// The number of servers.
#[derive(Clone, Copy)]
enum Size {
    One = 1,
    Three = 3,
}

impl Size {
    const fn name(self) -> &'static str {
        match self {
            Self::One => "one server",
            Self::Three => "three servers",
        }
    }
}

/// Running servers of etcd or zebu, with the generator for their protocol. Dropping this value kills the servers.
struct Servers {
    _processes: Box<dyn Any>,
    target: Target,
    generator: Generator,
}

impl Servers {
    fn new(processes: impl Any, target: Target, generator: &Generator) -> Self {
        Self {
            _processes: Box::new(processes),
            target,
            generator: generator.clone(),
        }
    }

    fn mean_rss_mib(&self) -> Result<f64> {
        let mut sum = 0.0;
        for &pid in &self.target.pids {
            settle(&[pid])?;
            sum += Memory::of(pid)?.rss_mib;
        }
        Ok(sum / self.target.pids.len() as f64)
    }
}
