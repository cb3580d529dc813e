//! Performs one chaos run: starts servers and clients, injects faults, and checks the results.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result};

use super::faults::Faults;
use super::{Options, folder};
use crate::harness::dump::copy_folder;
use crate::harness::programs;
use zebu_testkit::check::{self, Property, Report, Violation};
use zebu_testkit::ensemble::disk::Disk;
use zebu_testkit::ensemble::network::Network;
use zebu_testkit::ensemble::{Ensemble, Setup};
use zebu_testkit::history::{self, Record};
use zebu_testkit::java::JavaOptions;
use zebu_testkit::load::client::Habits;
use zebu_testkit::load::{Load, PROPERTIES};
use zebu_testkit::plant::Plant;
use zebu_testkit::random::Random;
use zebu_testkit::server::Product;
use zebu_testkit::superuser;
use zebu_testkit::tree;
use zebu_testkit::workspace::Workspace;

/// Time limit for servers to start serving clients. JVMs start slowly when several of them share two cores.
const READY_WITHIN: Duration = Duration::from_secs(90);
/// Size of each server's disk, which holds all logs and snapshots of `SECONDS_WITHOUT_PURGES`. A longer run purges them,
/// and gets a MiB more for every ten seconds, because its tree keeps growing.
const DISK_MIB: u32 = 128;
const SECONDS_WITHOUT_PURGES: u64 = 300;
/// How long clients keep running after the last fault. At least one write must succeed during this time.
const CALM: Duration = Duration::from_secs(3);
/// Maximum number of violations of each kind to print. `violations.txt` contains all of them.
const SHOWN: usize = 4;
/// Maximum number of characters to print per violation. Lists of child nodes can be long.
const SHOWN_CHARS: usize = 500;

/// Performs one chaos run. The calling process must already be isolated in its own namespaces. Returns `true` if all
/// checks pass.
pub(super) fn run(workspace: &Workspace, options: &Options, programs: &[Product], seed: u64) -> Result<bool> {
    let folder = folder(workspace, &options.program, programs.len(), seed);
    if folder.exists() {
        fs::remove_dir_all(&folder).with_context(|| format!("cannot remove {}", folder.display()))?;
    }
    fs::create_dir_all(&folder).with_context(|| format!("cannot make {}", folder.display()))?;
    let mut random = Random::new(seed);
    let network = Network::build(programs.len())?;
    let (mut setup, mut disk_mib) = (setup(), DISK_MIB);
    if options.seconds > SECONDS_WITHOUT_PURGES {
        setup.lines.push("autopurge.purgeInterval=1".to_owned());
        disk_mib += u32::try_from(options.seconds / 10)?;
    }
    if options.linearizable_reads {
        for index in (0..programs.len()).filter(|index| programs[*index] == Product::Zebu) {
            setup.lines_of.insert(index, vec!["linearizableReads=true".to_owned()]);
        }
    }
    let disks = (1..=programs.len())
        .map(|sid| Disk::mount(&folder.join(sid.to_string()).join("data"), disk_mib))
        .collect::<Result<Vec<_>>>()?;
    let mut ensemble = Ensemble::prepare(workspace, &folder, &setup, programs, &network.places()?)?;
    ensemble.start()?;
    ensemble.wait_until_all_serve(READY_WITHIN)?;
    let zebu = workspace.zebu_binary();
    let mut faults = Faults::new(ensemble, network, disks, random.fork(0), zebu, options, &folder)?;
    let outcome = under_load(&mut faults, options, &mut random, &folder);
    let passed = match &outcome {
        Ok(findings) => conclude(findings, options, &folder)?,
        Err(_) => false,
    };
    faults.kill_all()?;
    if passed && !options.keep {
        // Drop `faults` first to unmount the servers' disks, which are mounted inside the folder.
        drop(faults);
        fs::remove_dir_all(&folder).with_context(|| format!("cannot remove {}", folder.display()))?;
        return Ok(true);
    }
    for sid in 1..=programs.len() {
        let member = folder.join(sid.to_string());
        // Copy each server's data, because its disk is in memory and disappears when this process exits.
        copy_folder(&member.join("data"), &member.join("data-kept"))?;
    }
    println!("seed {seed}; histories, logs and data lie in {}", folder.display());
    outcome.map(|_| passed)
}

/// The results of a chaos run.
struct Findings {
    report: Report,
    records: Vec<Record>,
    trees: Vec<tree::Tree>,
    /// Failures that cannot be detected from the clients' recorded operations, such as an unexpected server exit.
    violations: Vec<Violation>,
    /// Misbehavior by Java servers, which is reported but does not fail the run. The same behavior by zebu would be a
    /// violation.
    odd: Vec<String>,
    /// Lines that summarize the run.
    summary: Vec<String>,
    all_zebu: bool,
}

fn setup() -> Setup {
    Setup {
        // Use a quarter of the usual tick length, so that a chaos run sees many elections and session expirations.
        tick_ms: 500,
        init_limit_ticks: 20,
        sync_limit_ticks: 5,
        lines: [
            "snapCount=2000",
            "preAllocSize=64",
            "globalOutstandingLimit=1000",
            superuser::SETTING,
        ]
        .map(str::to_owned)
        .into(),
        java: JavaOptions::new(192, &PROPERTIES),
        ..Setup::default()
    }
}

fn under_load(faults: &mut Faults, options: &Options, random: &mut Random, folder: &Path) -> Result<Findings> {
    let members = faults.ensemble().members().iter();
    let servers: Vec<(u8, SocketAddr)> = members.map(|member| (member.sid(), member.client())).collect();
    let habits = Habits {
        think: Duration::from_millis(options.think_ms),
        meets_full_disks: !options.without.contains(&super::Fault::FillDisk),
        ..Habits::RESTLESS
    };
    let clients = usize::try_from(options.clients)?;
    let mut load = Load::new(&servers, &vec![habits; clients], random.fork(1))?;
    let outcome = load
        .during(|progress| {
            faults.run(Duration::from_secs(options.seconds))?;
            let calm_ns = progress.now_ns();
            thread::sleep(CALM);
            Ok(calm_ns)
        })
        .and_then(|calm_ns| Ok((calm_ns, load.finish(&servers, 0)?)));
    history::write(folder, load.records())?;
    let report = load.judge(options.program != "zebu");
    let (calm_ns, (_, mut violations)) = outcome?;
    let trees = servers
        .iter()
        .map(|(sid, address)| tree::read(*address).with_context(|| format!("reading the tree of server {sid}")))
        .collect::<Result<Vec<_>>>()?;
    let figures = faults.figures();
    violations.extend(figures.wrong.iter().map(|text| Violation {
        property: Property::Servers,
        text: text.clone(),
    }));
    // No fault touches the files of a running server.
    for member in faults.ensemble().members() {
        violations.extend(member.alarms_of_guard()?.iter().map(|line| Violation {
            property: Property::Servers,
            text: format!("false alarm of {}: {line}", member.name()),
        }));
    }
    let records = load.records().to_vec();
    let is_progress =
        |record: &Record| record.sent_ns > calm_ns && record.request.is_write() && record.outcome.is_done();
    if !records.iter().any(is_progress) {
        violations.push(Violation {
            property: Property::Servers,
            text: format!("no write was carried out in the last {CALM:?}, when all servers served"),
        });
    }
    let names: Vec<String> = figures
        .faults
        .iter()
        .map(|(name, count)| format!("{name} {count}"))
        .collect();
    let mut recoveries = figures.recoveries.clone();
    recoveries.sort();
    let seconds = |time: Option<&Duration>| time.map_or(0.0, Duration::as_secs_f64);
    let summary = vec![
        format!("faults: {}", names.join(", ")),
        format!(
            "all served again {} times, after {:.1} s at the median and {:.1} s at most; {} sessions were lost, \
             {} left to expire",
            recoveries.len(),
            seconds(recoveries.get(recoveries.len() / 2)),
            seconds(recoveries.last()),
            load.tally().expired,
            load.tally().abandoned.len()
        ),
    ];
    let all_zebu = faults
        .ensemble()
        .members()
        .iter()
        .all(|member| member.program() == Product::Zebu);
    Ok(Findings {
        report,
        records,
        trees,
        violations,
        odd: figures.odd.clone(),
        summary,
        all_zebu,
    })
}

/// Checks the clients' histories from an earlier run for violations of ZooKeeper's guarantees. Returns `true` if there
/// are none. With `--plant`, inserts a violation first, and returns whether the check finds it.
pub(super) fn judge_folder(folder: &Path, options: &Options) -> Result<bool> {
    let mut records = history::read(folder)?;
    let expected = options
        .plant
        .map(|plant| plant.put(&mut records).map(|what| (plant, what)))
        .transpose()?;
    let report = check::check_beside(&records, options.program != "zebu");
    print(&report);
    let mut wrong: Vec<String> = report.violations.iter().map(ToString::to_string).collect();
    wrong.extend(stale_reads(&records, options)?);
    show(&wrong);
    match expected {
        Some((plant, what)) => {
            let found = plant.is_found(&report);
            println!("planted: {what}; {}", if found { "found" } else { "NOT found" });
            Ok(found)
        }
        None => Ok(wrong.is_empty()),
    }
}

/// Prints how many reads on the zebu servers were stale. Returns those reads if the servers have promised otherwise.
fn stale_reads(records: &[Record], options: &Options) -> Result<Vec<String>> {
    let programs = programs::servers(&options.program, usize::from(options.servers))?;
    let is_zebu = |sid: u8| {
        !(1..)
            .zip(&programs)
            .any(|(other, program)| other == sid && *program != Product::Zebu)
    };
    let (count, stale) = check::stale_reads(records, is_zebu);
    println!("{} of {count} reads on zebu servers were stale", stale.len());
    let violations = stale.iter().filter(|_| options.linearizable_reads);
    Ok(violations.map(|text| format!("Linearizable: {text}")).collect())
}

fn print(report: &Report) {
    println!(
        "{} requests in {} sessions: {} writes carried out, {} of unknown end ({} of those found out)",
        report.requests, report.sessions, report.writes, report.unknown, report.resolved
    );
    println!(
        "the lock was held {} times; {} events came; {} of {} reads after a sync were stale",
        report.holds,
        report.events,
        report.stale.len(),
        report.syncs
    );
}

/// Prints all results. Returns `true` if all checks pass and every deliberately inserted violation is found.
fn conclude(findings: &Findings, options: &Options, folder: &Path) -> Result<bool> {
    for line in &findings.summary {
        println!("{line}");
    }
    let report = &findings.report;
    print(report);
    let mut wrong: Vec<String> = findings.violations.iter().map(ToString::to_string).collect();
    wrong.extend(report.violations.iter().map(ToString::to_string));
    wrong.extend(stale_reads(&findings.records, options)?);
    for (index, tree) in findings.trees.iter().enumerate().skip(1) {
        let differences = tree::differences(&findings.trees[0], tree);
        if !differences.is_empty() {
            wrong.push(format!("Trees: server 1 and server {}: {differences:?}", index + 1));
        }
    }
    println!(
        "the trees of {} servers have {} nodes each",
        findings.trees.len(),
        findings.trees.first().map_or(0, tree::Tree::len)
    );
    if findings.all_zebu {
        wrong.extend(report.stale.iter().map(|text| format!("FreshSync: {text}")));
    }
    for text in &findings.odd {
        println!("Java: {}", text.lines().next().unwrap_or_default());
    }
    let planted = planted(findings, options)?;
    if !wrong.is_empty() {
        let file = folder.join("violations.txt");
        fs::write(&file, wrong.join("\n")).with_context(|| format!("cannot write {}", file.display()))?;
        println!("{} VIOLATIONS, all of them in {}:", wrong.len(), file.display());
        show(&wrong);
    }
    Ok(wrong.is_empty() && planted)
}

/// Prints the first few violations of each kind. One fault often causes many similar violations.
fn show(findings: &[String]) {
    let mut shown: BTreeMap<&str, usize> = BTreeMap::new();
    for text in findings {
        let count = shown.entry(text.split(':').next().unwrap_or_default()).or_insert(0);
        *count += 1;
        if *count <= SHOWN {
            println!("  {}", text.chars().take(SHOWN_CHARS).collect::<String>());
        }
    }
    println!("  by kind: {shown:?}");
}

/// Inserts violations into the history one at a time, and verifies that the checker detects each.
fn planted(findings: &Findings, options: &Options) -> Result<bool> {
    let plants = match options.plant {
        Some(plant) => vec![plant],
        None => Plant::all(),
    };
    let mut found = Vec::new();
    let mut missed = Vec::new();
    let mut unplaced = Vec::new();
    for plant in plants {
        let mut records = findings.records.clone();
        match plant.put(&mut records) {
            Ok(what) if plant.is_found(&check::check(&records)) => {
                if options.plant.is_some() {
                    println!("planted: {what}");
                }
                found.push(plant.name());
            }
            Ok(what) => missed.push(format!("{} ({what})", plant.name())),
            // Skip a violation that cannot be inserted. A short history may not contain any suitable operations.
            Err(error) if options.plant.is_none() => unplaced.push(format!("{} ({error})", plant.name())),
            Err(error) => return Err(error),
        }
    }
    println!("planted and found: {}", found.join(", "));
    if !unplaced.is_empty() {
        println!("no place for: {}", unplaced.join(", "));
    }
    if !missed.is_empty() {
        println!("planted and NOT FOUND: {}", missed.join(", "));
    }
    Ok(missed.is_empty())
}
