//! One ensemble under one condition, which runs one case after the other.

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use zebu_testkit::client::{Op, Session};
use zebu_testkit::ensemble::network::{Cut, Network};
use zebu_testkit::ensemble::{Member, Setup};
use zebu_testkit::process::{Process, four_letter_word};
use zebu_testkit::random::Random;
use zebu_testkit::server::Product;
use zebu_testkit::superuser;
use zebu_testkit::workspace::Workspace;

use super::case::{Case, Condition, Fault, Role, Seat};
use super::client::{Client, Fate, LOOK, Schedule, needs_luck};
use super::rule::{Group, Outcome};
use super::{JAVA, LONG_LINK, SLOW_DISK, locks};
use crate::harness::parallel::all_at_once;
use crate::suites::faults::leaders::SUITE;
use crate::suites::faults::leaders::servers::{PATIENCE, SESSION_MS, Servers, WRITTEN};

/// Numbers of idle and of busy clients, for each server and each kind of session.
const IDLE: u32 = 4;
const BUSY: u32 = 2;
/// The last pings before a fault are spread over this time: the interval between the pings of a session of 4 s.
const SPREAD: Duration = Duration::from_millis(1333);
/// How long the disks stay slow and the clients keep their time limits after a fault, at least.
const AFTERMATH: Duration = Duration::from_secs(3);
/// Time between two failures of a flapping link: shorter than the session of a dead client.
const FLAP: Duration = Duration::from_secs(3);
/// Number of elections within which the wanted product must win in a mixed ensemble.
const ELECTIONS_MAX: usize = 10;

/// What all lanes share.
pub(super) struct Site<'a> {
    pub(super) workspace: &'a Workspace,
    pub(super) folder: &'a Path,
    pub(super) network: Mutex<&'a mut Network>,
    /// Further lines for `zoo.cfg`.
    pub(super) settings: &'a [String],
}

impl<'a> Site<'a> {
    fn network(&self) -> MutexGuard<'_, &'a mut Network> {
        self.network.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Cuts `host` off from the other `hosts` for `duration`. With `resets`, their connections fail too.
    fn isolate(&self, host: usize, hosts: &Range<usize>, resets: bool, duration: Duration) -> Result<()> {
        let others = || hosts.clone().filter(|other| *other != host);
        let cuts = BTreeSet::from_iter(others().flat_map(|other| [Cut::hosts(host, other), Cut::hosts(other, host)]));
        let mut network = self.network();
        let all = network.cuts() | &cuts;
        network.cut(all)?;
        if resets {
            others().try_for_each(|other| network.reset(host, other))?;
        }
        drop(network);
        thread::sleep(duration);
        let mut network = self.network();
        let rest = network.cuts() - &cuts;
        network.cut(rest)
    }

    /// Delays the packets between `hosts` for as long as the returned process lives.
    fn lengthen_links(&self, hosts: Range<usize>, delay_ms: u32) -> Result<Process> {
        let device = format!("far{}", hosts.start);
        let log = self.folder.join(format!("{device}.log"));
        let mut command = Command::new(self.workspace.interop_target(SUITE).join(LONG_LINK));
        let mut link = Process::spawn(LONG_LINK, command.arg(&device).arg(delay_ms.to_string()), &log)?;
        link.wait_until(PATIENCE, || fs::read(&log).is_ok_and(|text| text.starts_with(b"ready")))?;
        self.network().detour(hosts, &device)?;
        Ok(link)
    }
}

pub(super) struct Lane {
    condition: &'static Condition,
    /// What the servers run, except at the seats of Java.
    product: Product,
    servers: Servers,
    /// The hosts of the servers in the network.
    hosts: Range<usize>,
    /// The file that holds the duration of a sync.
    disk_speed: PathBuf,
    /// Whether the last case may have caused an early election.
    may_cool_down: bool,
    _link: Option<Process>,
}

impl Lane {
    /// Starts the servers on the hosts from `first_host` on.
    pub(super) fn start(
        site: &Site<'_>,
        condition: &'static Condition,
        product: Product,
        first_host: usize,
    ) -> Result<Self> {
        let hosts = first_host..first_host + condition.seats.len();
        let folder = site.folder.join(condition.name).join(product.name());
        let disk_speed = folder.join("sync-ms");
        let link = (condition.link_ms > 0).then(|| site.lengthen_links(hosts.clone(), condition.link_ms));
        let link = link.transpose()?;
        let is_local = condition.sessions[0].is_local;
        let own = [
            "maxClientCnxns=0".to_owned(),
            "preAllocSize=1024".to_owned(),
            superuser::SETTING.to_owned(),
            format!("localSessionsEnabled={is_local}"),
            format!("localSessionsUpgradingEnabled={is_local}"),
        ];
        let library = site.workspace.interop_target(SUITE).join(SLOW_DISK);
        // The first seat gets the highest id, which wins among equal logs.
        let members = || condition.seats.iter().rev();
        let setup = Setup {
            observers: (0..members().filter(|seat| seat.role == Role::Observer).count()).collect(),
            tick_ms: condition.tick_ms,
            init_limit_ticks: 2 * condition.sync_limit_ticks,
            sync_limit_ticks: condition.sync_limit_ticks,
            lines: [&own, site.settings].concat(),
            environment: vec![
                ("LD_PRELOAD".to_owned(), library.display().to_string()),
                ("SLOW_DISK".to_owned(), disk_speed.display().to_string()),
            ],
            ..Setup::default()
        };
        let places = site.network().places()?;
        let products: Vec<_> = members().map(|seat| product_at(*seat, product)).collect();
        let servers = Servers::start_with(site.workspace, &folder, &products, &places[hosts.clone()], &setup)?;
        Ok(Self {
            condition,
            product,
            servers,
            hosts,
            disk_speed,
            may_cool_down: false,
            _link: link,
        })
    }

    /// Checks that the condition has its effect. Without it, both products would pass with ease.
    pub(super) fn check_condition(&mut self) -> Result<()> {
        self.servers.settle()?;
        let seated = self.take_seats()?;
        let [own, other] = [1, 2].map(|seat| self.servers.clients[seated[seat]]);
        let mut session = Session::open(own, SESSION_MS)?;
        self.set_sync_ms(self.condition.sync_ms)?;
        let begun = Instant::now();
        session.must(&Op::set(WRITTEN, "", -1))?;
        let (took, least_ms) = (begun.elapsed(), self.condition.sync_ms + 2 * self.condition.link_ms);
        self.set_sync_ms(0)?;
        // The link counts in whole milliseconds.
        ensure!(
            took.as_millis() + 2 >= least_ms.into(),
            "a write took {took:?} instead of {least_ms} ms; slow disks need a dynamically linked server"
        );
        let is_local = Session::renew(other, session.ticket(), 0)?.is_none();
        ensure!(
            is_local == self.condition.sessions[0].is_local,
            "a new session is local: {is_local}"
        );
        Ok(())
    }

    /// Replaces leaders until the right product leads. Returns the index of the server at each seat.
    pub(super) fn take_seats(&mut self) -> Result<Vec<usize>> {
        if std::mem::take(&mut self.may_cool_down) {
            self.servers.end_cooldown()?;
        }
        let (seats, ensemble) = (self.condition.seats, &mut self.servers.ensemble);
        for _ in 0..ELECTIONS_MAX {
            let leader = ensemble.wait_until_all_serve(PATIENCE)?;
            if ensemble.member(leader).program() == product_at(seats[0], self.product) {
                // The leader changes seats with the server that has the highest id. Both run the same product.
                let mut seated: Vec<_> = (0..seats.len()).rev().collect();
                seated.swap(0, seats.len() - 1 - leader);
                return Ok(seated);
            }
            ensemble.member(leader).kill()?;
            ensemble.wait_for_leader(PATIENCE)?;
            ensemble.start()?;
        }
        bail!("the wrong product has won {ELECTIONS_MAX} elections")
    }

    /// Runs a case with new clients, and leaves the ensemble whole.
    pub(super) fn play(&mut self, site: &Site<'_>, case: &Case, run: u32) -> Result<Outcome> {
        let seated = self.take_seats()?;
        let addresses: Vec<_> = seated.iter().map(|index| self.servers.clients[*index]).collect();
        // The leader is the first to know of an expiry. If it has the fault, the third seat always is a follower.
        let healthy = addresses[if case.disturbs_leader() { 2 } else { 0 }];
        let epoch = self.epoch(seated[0])?;
        let (groups, clients): (Vec<_>, Vec<_>) = self.clients(&addresses, run).into_iter().unzip();
        let schedule = &Schedule::default();
        let (leader, fates, locks) = thread::scope(|scope| {
            let living = scope.spawn(|| all_at_once(clients, |client| client.live(schedule)));
            // The holders do not reconnect, so they stay out of the rush of the other clients.
            schedule.await_ready(groups.len());
            let watching = scope.spawn(|| locks::watch(&addresses, healthy, case.condition.sync_limit(), schedule));
            schedule.await_ready(groups.len() + 1);
            let leader = self.disturb(site, case, &seated, schedule);
            schedule.end.get_or_init(Instant::now);
            (leader, living.join(), watching.join())
        });
        let leader = leader?;
        let fates = fates.ok().context("a client panicked")??;
        let fates: Vec<_> = groups.into_iter().zip(fates).collect();
        ensure!(
            case.fault != Fault::Kill
                || fates
                    .iter()
                    .all(|(group, fate)| group.seat != case.victim || *fate != Fate::Kept),
            "a client did not notice that its server was killed"
        );
        let has_new_epoch = self.epoch(leader)? != epoch;
        let elects_early = self.product == Product::Zebu && !self.condition.is_mixed();
        self.may_cool_down = has_new_epoch && elects_early;
        let members = self.servers.ensemble.members();
        Ok(Outcome {
            fates,
            locks: locks.ok().context("a holder panicked")??,
            has_new_epoch,
            has_java_led: [seated[0], leader]
                .iter()
                .any(|index| members[*index].program() == JAVA),
        })
    }

    /// Returns clients that depend only on the seats and the number of the run, and so are the same for both products.
    fn clients(&self, addresses: &[SocketAddr], run: u32) -> Vec<(Group, Client)> {
        let mut clients = Vec::new();
        let mut random = Random::new(0);
        for seat in 0..addresses.len() {
            for kind in self.condition.sessions {
                for (is_busy, count) in [(false, IDLE), (true, BUSY)] {
                    let group = Group { seat, kind, is_busy };
                    for number in 0..count {
                        // Half of the clients try the other servers in one order, and half in the other.
                        let step = [1, addresses.len() - 1][number as usize % 2];
                        let client = Client {
                            servers: [0, 1, 2].map(|turn| addresses[(seat + turn * step) % addresses.len()]),
                            kind,
                            is_busy,
                            lead: SPREAD.min(kind.timeout() / 3) * (2 * number + 1) / (2 * count),
                            random: random.fork(if needs_luck(kind) { run.into() } else { 0 }),
                        };
                        clients.push((group, client));
                    }
                }
            }
        }
        clients
    }

    /// Causes the fault, ends it, and waits until all servers write again. Returns the index of the leader.
    fn disturb(&mut self, site: &Site<'_>, case: &Case, seated: &[usize], schedule: &Schedule) -> Result<usize> {
        let victim = seated[case.victim];
        self.set_sync_ms(self.condition.sync_ms)?;
        let begin = *schedule.fault.get_or_init(|| Instant::now() + LOOK + SPREAD);
        let host = self.hosts.start + victim;
        let member = self.servers.ensemble.member(victim);
        thread::sleep(begin.saturating_duration_since(Instant::now()));
        match case.fault {
            Fault::Pause => {
                member.pause()?;
                thread::sleep(case.duration);
                member.resume()?;
            }
            Fault::Kill => {
                member.kill()?;
                thread::sleep(case.duration);
                member.start()?;
            }
            Fault::Cut => site.isolate(host, &self.hosts, false, case.duration)?,
            Fault::Reset => site.isolate(host, &self.hosts, true, case.duration)?,
            Fault::Hang => self.hang(victim, seated[0], case.duration)?,
            Fault::Flap => {
                for number in 0..=u32::try_from(case.duration.as_secs() / FLAP.as_secs())? {
                    thread::sleep((begin + number * FLAP).saturating_duration_since(Instant::now()));
                    let had_link = reset_link(member)?;
                    ensure!(
                        had_link || number > 0,
                        "ss has ended no link; the kernel needs CONFIG_INET_DIAG_DESTROY"
                    );
                }
            }
        }
        thread::sleep(AFTERMATH);
        self.set_sync_ms(0)?;
        self.servers.settle()
    }

    fn hang(&mut self, victim: usize, leader: usize, duration: Duration) -> Result<()> {
        let pid = self.servers.ensemble.member(victim).pid();
        let marker = self
            .disk_speed
            .with_extension(pid.context("the learner does not run")?.to_string());
        self.servers.ensemble.member(leader).pause()?;
        // The last writes are logged first. Otherwise the learner would not get as far as the next leader.
        thread::sleep(LOOK);
        fs::write(&marker, "")?;
        thread::sleep(duration / 2);
        self.servers.ensemble.member(leader).resume()?;
        thread::sleep(duration / 2);
        Ok(fs::remove_file(marker)?)
    }

    fn set_sync_ms(&self, sync_ms: u32) -> Result<()> {
        fs::write(&self.disk_speed, sync_ms.to_string())
            .with_context(|| format!("cannot write {}", self.disk_speed.display()))
    }

    /// Asks the leader for its epoch, which is quicker than a write over a long link.
    fn epoch(&self, leader: usize) -> Result<i64> {
        self.servers.until("the leader names its zxid", || {
            let answer = four_letter_word(self.servers.clients[leader], "srvr")?;
            let zxid = answer.lines().find_map(|line| line.strip_prefix("Zxid: 0x"));
            Ok(i64::from_str_radix(zxid.with_context(|| answer.clone())?, 16)? >> 32)
        })
    }
}

/// Returns what the server at `seat` runs in the ensemble of `product`.
fn product_at(seat: Seat, product: Product) -> Product {
    if seat.is_java { JAVA } else { product }
}

/// Ends a learner's connection to its leader. No packet is dropped, so the learner can return at once. Returns whether
/// there was such a connection.
fn reset_link(learner: &Member) -> Result<bool> {
    let pid = learner.pid().context("the learner does not run")?;
    let output = Command::new("nsenter")
        .arg(format!("--net=/proc/{pid}/ns/net"))
        .args(["--", "ss", "-tnHK", "state", "established", "dport"])
        // All hosts use the same ports.
        .arg(format!(":{}", learner.quorum().port()))
        .output()
        .context("cannot start nsenter: it comes with util-linux")?;
    ensure!(
        output.status.success(),
        "ss fails: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(!output.stdout.is_empty())
}
