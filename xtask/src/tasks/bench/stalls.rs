//! Measures how much busy clients and stalled observers slow down other clients. Java ZooKeeper is not measured,
//! because zebu's results are checked against fixed limits.

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};

use zebu_testkit::ensemble::Ensemble;
use zebu_testkit::process::four_letter_word;
use zebu_testkit::wait;

use super::generator::Target;
use super::procfs::{Memory, settle};
use super::report::spread;
use super::{Bench, Seat, ensemble, say};

/// Workloads in which clients build up a lot of state, such as watches or sessions. Each entry is ([setup label, work
/// label], the load generator's `--work` argument, seconds that the server stays busy after the clients finish).
const WORK: [([&str; 2], &str, u32); 3] = [
    (
        ["10 million watches are set", "10 million watches end"],
        "watches:10000000",
        13,
    ),
    (
        ["100,000 sessions are opened", "100,000 sessions expire together"],
        "sessions:100000",
        LONG_TICK_SECONDS + SESSION_SECONDS + 1,
    ),
    (
        ["ten clients connect", "ten clients list 2 million children"],
        "children:10:/tree/parent-0000000000",
        1,
    ),
];
const CHILDREN: u32 = 2_000_000;
/// Session timeout of all clients.
const SESSION_SECONDS: u32 = 5;
/// `tickTime` for the session workload. A server expires sessions only at the end of a tick, so all sessions that time
/// out during the first tick expire together.
const LONG_TICK_SECONDS: u32 = 30;

const READING_OBSERVERS: u16 = 20;
const STALLED_OBSERVERS: u16 = 10;
const WRITES_PER_SECOND: u32 = 20_000;
/// How many seconds the mock observers stay connected after the load ends.
const MARGIN_SECONDS: u32 = 3;

/// Measures how long one client waits during each workload, and returns the results as a table.
///
/// # Errors
/// When a server fails or sends a wrong reply.
pub fn bystanders(bench: &Bench) -> Result<String> {
    let mut table =
        "| | longest step of the node thread, ms | longest wait of another client, ms | slowest fsync, ms |\n"
            .to_owned();
    table.push_str("|---|---|---|---|\n");
    for (names, work, seconds) in WORK {
        let mut rows = [const { [const { Vec::new() }; 3] }; 2];
        for _ in 0..bench.plan.life_pairs {
            let timeout = |bound| format!("{bound}SessionTimeout={}", SESSION_SECONDS * 1000);
            let mut config = bench.config()?.line(timeout("min")).line(timeout("max"));
            let opens_sessions = work.starts_with("sessions");
            if opens_sessions {
                config.tick_ms = LONG_TICK_SECONDS * 1000;
            }
            let started = Instant::now();
            let mut server = bench.start_with(Seat::Contender, &config)?;
            let address = server.address();
            if work.starts_with("children") {
                bench.generator.fill_one_parent(address, CHILDREN)?;
            }
            settle(&[server.process().pid()])?;
            four_letter_word(address, "srst")?;
            let bystander = bench.generator.bystander(address, work, seconds)?;
            let last_timeout = started.elapsed().as_secs_f64() - f64::from(seconds) + f64::from(SESSION_SECONDS);
            if opens_sessions && last_timeout > f64::from(LONG_TICK_SECONDS) {
                say("note: opening the sessions took so long that they expired in more than one tick");
            }
            let stats = [&bystander.stats_before, &four_letter_word(address, "mntr")?];
            let sessions = metric(stats[1], "zk_global_sessions")?;
            ensure!(sessions <= 10.0, "{work}: {sessions} sessions have not expired yet");
            server.kill()?;
            for (phase, [steps, waits, syncs]) in rows.iter_mut().enumerate() {
                let (name, wait_ms) = (names[phase], bystander.longest_waits_ms()[phase]);
                let step_ms = metric(stats[phase], "zk_max_node_step_time_us")? / 1000.0;
                let sync_ms = metric(stats[phase], "zk_max_fsynctime")?;
                say(&format!(
                    "{name}: step {step_ms:.1} ms, wait {wait_ms:.1} ms, fsync {sync_ms} ms"
                ));
                steps.push(step_ms);
                waits.push(wait_ms);
                syncs.push(sync_ms);
            }
        }
        for (name, row) in names.iter().zip(rows) {
            writeln!(table, "| {name} | {} |", row.map(|values| spread(&values)).join(" | "))?;
        }
    }
    Ok(table)
}

/// Measures a leader's memory use and write latency with and without observers, and returns the results as a table.
///
/// # Errors
/// When a server fails, or an observer that keeps reading misses a transaction.
pub fn observers(bench: &Bench) -> Result<String> {
    let mut runs = [const { (Vec::new(), Vec::new()) }; 2];
    let names = ["no observers", "30 observers, 10 of them stalled"];
    for pair in 0..bench.plan.life_pairs {
        for seat in Seat::order(pair) {
            let (mib, p99_ms) = write_steadily(bench, seat == Seat::Contender)?;
            say(&format!("{}: {mib:.0} MiB, p99 {p99_ms:.2} ms", names[seat.index()]));
            let (memory, latencies) = &mut runs[seat.index()];
            memory.push(mib);
            latencies.push(p99_ms);
        }
    }
    let mut table = "| | peak memory of the leader, MiB | p99 of writes, ms |\n|---|---|---|\n".to_owned();
    for (name, (memory, latencies)) in names.iter().zip(&runs) {
        writeln!(table, "| {name} | {} | {} |", spread(memory), spread(latencies))?;
    }
    Ok(table)
}

/// Writes to the leader of a new ensemble at a fixed rate. Returns the leader's peak memory in MiB and the 99th
/// percentile latency in milliseconds.
fn write_steadily(bench: &Bench, has_observers: bool) -> Result<(f64, f64)> {
    let seconds = f64::from(bench.plan.steady_seconds);
    let (mut ensemble, leader) = start(bench, bench.plan.steady_seconds)?;
    let leader = ensemble.member(leader);
    let (client, quorum) = (leader.client(), leader.quorum());
    let pid = leader.pid().context("the leader has ended")?;
    settle(&[pid])?;
    let zxid = last_zxid(client)?;
    let warm_up = bench.plan.warm_up_seconds;
    let target = Target::one(client, pid);
    let write = || bench.generator.steady(&target, WRITES_PER_SECOND, warm_up, seconds);
    let outcome = if has_observers {
        thread::scope(|scope| {
            let (counts, stay) = (
                [READING_OBSERVERS, STALLED_OBSERVERS],
                warm_up + seconds + f64::from(MARGIN_SECONDS),
            );
            let stand_ins = scope.spawn(move || bench.generator.observers(quorum, zxid, counts, stay));
            wait_for_observers(client)?;
            let outcome = write()?;
            let received = stand_ins.join().map_err(|_| anyhow!("a thread panicked"))??;
            let written = last_zxid(client)? - zxid;
            ensure!(
                received == written,
                "an observer has {received} of {written} transactions"
            );
            Ok(outcome)
        })?
    } else {
        write()?
    };
    Ok((Memory::of(pid)?.peak_rss_mib, outcome.latency_us.p99 / 1000.0))
}

/// Starts three voters with a `syncLimit` that outlasts a run of `seconds` seconds. Stalled observers therefore never
/// time out, and are disconnected only if the leader reaches its memory limit.
fn start(bench: &Bench, seconds: u32) -> Result<(Ensemble, usize)> {
    let mut setup = ensemble::setup(bench);
    setup.sync_limit_ticks = seconds;
    ensemble::start_with(bench, Seat::Contender, &setup)
}

fn wait_for_observers(leader: SocketAddr) -> Result<()> {
    let limit = Duration::from_secs(MARGIN_SECONDS.into());
    wait::within(limit, "the leader accepts all observers", || {
        let synced = metric(&four_letter_word(leader, "mntr")?, "zk_synced_observers")?;
        Ok((synced >= f64::from(READING_OBSERVERS + STALLED_OBSERVERS)).then_some(()))
    })
}

fn last_zxid(server: SocketAddr) -> Result<i64> {
    let reply = four_letter_word(server, "srvr")?;
    Ok(i64::from_str_radix(labeled(&reply, "Zxid: 0x")?, 16)?)
}

fn metric(mntr: &str, name: &str) -> Result<f64> {
    Ok(labeled(mntr, &format!("{name}\t"))?.parse()?)
}

/// Finds the line of `reply` that starts with `label`, and returns the rest of that line.
fn labeled<'a>(reply: &'a str, label: &str) -> Result<&'a str> {
    let value = reply.lines().find_map(|line| line.strip_prefix(label));
    value.with_context(|| format!("the server does not report {label}"))
}
