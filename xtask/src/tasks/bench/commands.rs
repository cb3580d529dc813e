//! Measures zebu's own commands beside a control, which does the same work in the simplest way.
//!
//! The control pipelines its requests, and takes no care of other writers or lost connections. Each measurement gets a
//! new server.

use std::fmt::Write as _;
use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use std::{iter, thread};

use anyhow::{Context as _, Result, bail, ensure};
use zebu_testkit::client::{Acl, Answer, Mode, Op, Session};
use zebu_testkit::process::four_letter_word;
use zebu_testkit::server::Server;
use zebu_testkit::wait;

use super::far::FarLink;
use super::report::{median, short};
use super::{Bench, Seat, say};

const VALUE: [u8; 100] = [b'v'; 100];
const TIMEOUT_MS: i32 = 40_000;
const PATIENCE: Duration = Duration::from_secs(120);
/// The control's requests in flight, its transactions in flight, and the operations of a transaction of about 128 KiB.
const REQUESTS: usize = 1000;
const TRANSACTIONS: usize = 8;
const OPERATIONS: usize = 800;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Job {
    SetAcl,
    List,
    Export,
    Move,
    Delete,
    /// Of a tree in which each znode has ten children. In the other jobs, all znodes have one parent.
    Import,
    Piped,
    /// The time from the release of a lock until all who waited for it have run `true`.
    Lock,
    Get,
    /// The control is the start of a server, which reads the same log.
    History,
    Put,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Near,
    Far,
}

/// The name, the job, its size, and where the server is.
const ROWS: [(&str, Job, usize, Place); 14] = [
    ("setAcl -R, 10,000 znodes", Job::SetAcl, 10_000, Place::Near),
    ("setAcl -R, 200 znodes, far", Job::SetAcl, 200, Place::Far),
    ("ls -R, 100,000 znodes", Job::List, 100_000, Place::Near),
    ("ls -R, 10,000 znodes, far", Job::List, 10_000, Place::Far),
    ("export, 10,000 znodes, far", Job::Export, 10_000, Place::Far),
    ("mv, 10,000 znodes, far", Job::Move, 10_000, Place::Far),
    ("find -delete, 10,000 znodes, far", Job::Delete, 10_000, Place::Far),
    ("import, 10,000 znodes, far", Job::Import, 10_000, Place::Far),
    ("200 piped creates, far", Job::Piped, 200, Place::Far),
    ("lock, 100 handovers", Job::Lock, 100, Place::Near),
    ("lock, 40 handovers, far", Job::Lock, 40, Place::Far),
    ("get", Job::Get, 0, Place::Near),
    ("history, 1,500,000 lines", Job::History, 1_500_000, Place::Near),
    ("put, 20 missing parents, far", Job::Put, 20, Place::Far),
];

/// Returns a table in Markdown.
///
/// # Errors
/// If a command fails, or leaves another number of znodes than the control.
pub(super) fn measure(bench: &Bench) -> Result<String> {
    let mut table = "| Work | zebu, ms | Control, ms | Ratio |\n|---|--:|--:|--:|\n".to_owned();
    for (name, job, size, place) in ROWS.into_iter().filter(|(name, ..)| bench.selects(name)) {
        let mut times_ms = [Vec::new(), Vec::new()];
        for pair in 0..bench.plan.speed_pairs {
            let mut counts = Vec::new();
            for seat in Seat::order(pair) {
                let (took, znodes) = run(bench, seat, job, size, place).context(name)?;
                times_ms[seat.index()].push(took.as_secs_f64() * 1000.0);
                counts.push(znodes);
            }
            ensure!(counts[0] == counts[1], "{name}: the trees differ: {counts:?}");
        }
        let [control, zebu] = times_ms;
        let ratios = Vec::from_iter(iter::zip(&control, &zebu).map(|(control, zebu)| control / zebu));
        let cells = [zebu, control, ratios].map(|values| short(median(&values))).join(" | ");
        say(&format!("{name}: {cells}"));
        writeln!(table, "| {name} | {cells} |")?;
    }
    Ok(table)
}

/// Measures the control as the baseline, or zebu's command. Returns the time, and the line of `srvr` that counts znodes.
fn run(bench: &Bench, seat: Seat, job: Job, size: usize, place: Place) -> Result<(Duration, String)> {
    // The whole history stays in the log.
    let config = (bench.config()?.line("snapCount=1000000000")).line("snapSizeLimitInKb=-1");
    let (workspace, folder) = (bench.workspace(Seat::Contender), bench.fresh_folder(Seat::Contender)?);
    let mut server = Server::start(workspace, bench.contender, &folder, &config)?;
    let near = server.address();
    let link = (place == Place::Far).then(|| FarLink::to(near)).transpose()?;
    let address = link.as_ref().map_or(near, |link| link.address);
    let znodes = if matches!(job, Job::Piped | Job::Lock | Job::Put) {
        0
    } else {
        size
    };
    let mut paths = vec!["/t".to_owned()];
    for number in 0..znodes {
        let parent = if job == Job::Import { number / 10 } else { 0 };
        paths.push(format!("{}/n{number}", paths[parent]));
    }
    let mut session = Session::open(near, TIMEOUT_MS)?;
    commit(&mut session, paths.iter().map(|path| Op::create(path, VALUE)))?;
    let zebu = |address: SocketAddr, line: &str| {
        let mut command = Command::new(workspace.zebu_binary());
        command.args(line.split(' ')).env("ZEBU_SERVER", address.to_string());
        command.stdin(Stdio::null()).stdout(Stdio::null());
        command
    };
    let took = match (job, seat) {
        (Job::Lock, Seat::Baseline) => hand_over(session, size, || contend(address))?,
        (Job::Lock, Seat::Contender) => {
            hand_over(session, size, || succeed(&mut zebu(address, &command_line(job, size))))?
        }
        (Job::History, Seat::Baseline) => {
            server.kill()?;
            let began = Instant::now();
            server = Server::start(workspace, bench.contender, &folder, &config)?;
            began.elapsed()
        }
        (_, Seat::Baseline) => timed(|| control(address, job, size, &paths))?,
        (_, Seat::Contender) => {
            let mut command = zebu(address, &command_line(job, size));
            prepare(&mut command, job, size, server.data(), zebu(near, "shell export /t"))?;
            timed(|| succeed(&mut command))?
        }
    };
    let answer = four_letter_word(server.address(), "srvr")?;
    let count = answer.lines().find(|line| line.starts_with("Node count"));
    Ok((took, count.context("srvr counts no znodes")?.to_owned()))
}

fn command_line(job: Job, size: usize) -> String {
    match job {
        Job::SetAcl => "shell setAcl -R /t ip:127.0.0.1:cdrwa".into(),
        Job::List => "shell ls -R /t".into(),
        Job::Export => "shell export /t".into(),
        Job::Move => "shell mv /t /u".into(),
        Job::Delete => "shell find /t -delete".into(),
        Job::Import => "shell import /u".into(),
        Job::Piped => "shell".into(),
        Job::Lock => "lock /t -- true".into(),
        Job::Get => "get /t".into(),
        Job::History => "history / --from".into(),
        Job::Put => format!("put {} v", "/p".repeat(size + 1)),
    }
}

/// Gives the command its input.
fn prepare(command: &mut Command, job: Job, size: usize, data: &Path, mut export: Command) -> Result<()> {
    let input = data.with_file_name("input");
    if job == Job::History {
        command.arg(data);
    } else if job == Job::Import {
        succeed(export.stdout(File::create(&input)?))?;
        command.stdin(File::open(&input)?);
    } else if job == Job::Piped {
        let lines = (0..size).map(|number| format!("create /t/n{number} v\n"));
        fs::write(&input, String::from_iter(lines))?;
        command.stdin(File::open(&input)?);
    }
    Ok(())
}

/// Does a job in a session of its own. `paths` are the znodes of the input.
fn control(address: SocketAddr, job: Job, size: usize, paths: &[String]) -> Result<()> {
    // A command must start a process too.
    succeed(&mut Command::new("true"))?;
    let session = &mut Session::open(address, TIMEOUT_MS)?;
    let walks = matches!(job, Job::SetAcl | Job::List | Job::Export | Job::Move | Job::Delete);
    let mut level = Vec::from_iter(walks.then(|| "/t".to_owned()));
    while !level.is_empty() {
        let mut reads = Vec::from_iter(level.iter().cloned().map(Op::Children));
        if matches!(job, Job::Export | Job::Move) {
            reads.extend(
                level
                    .iter()
                    .flat_map(|path| [Op::Get(path.clone()), Op::GetAcl(path.clone())]),
            );
        }
        let below = iter::zip(level, exchange(session, &reads, REQUESTS)?).flat_map(|(path, answer)| match answer {
            Answer::Children(names, _) => Vec::from_iter(names.iter().map(|name| format!("{path}/{name}"))),
            _ => Vec::new(),
        });
        level = below.collect();
    }
    if matches!(job, Job::Import | Job::Move) {
        commit(
            session,
            paths.iter().map(|path| Op::create(path.replacen("/t", "/u", 1), VALUE)),
        )?;
    }
    if matches!(job, Job::Delete | Job::Move) {
        commit(session, paths.iter().rev().map(|path| Op::delete(path, -1)))?;
    }
    let acl = [Acl::new(31, "ip", "127.0.0.1")];
    let mut last = match job {
        Job::SetAcl => Vec::from_iter(paths.iter().map(|path| Op::set_acl(path, acl.clone()))),
        Job::Piped => Vec::from_iter((0..size).map(|number| Op::create(format!("/t/n{number}"), "v"))),
        Job::Put => Vec::from_iter((1..=size + 1).map(|depth| Op::create("/p".repeat(depth), "v"))),
        Job::Get => vec![Op::Sync("/".into()), Op::Get("/t".into())],
        _ => Vec::new(),
    };
    last.push(Op::Close);
    exchange(session, &last, REQUESTS).map(drop)
}

/// Holds the lock `/t` until all contenders wait. Returns the time from its release until all are done.
fn hand_over(mut holder: Session, contenders: usize, contend: impl Fn() -> Result<()> + Sync) -> Result<Duration> {
    holder.must(&Op::create_as("/t/first__lock__", "", Mode::EphemeralSequential))?;
    thread::scope(|scope| {
        let threads = Vec::from_iter((0..contenders).map(|_| scope.spawn(&contend)));
        wait::within(PATIENCE, "all contenders are in the queue", || {
            // zebu has a second znode for each contender, whose name kazoo understands.
            let waiting = queue(&mut holder)?.into_iter().filter(|name| name.contains("-lock-"));
            Ok((waiting.count() == contenders).then_some(()))
        })?;
        // The last contenders still have to set their watches.
        thread::sleep(Duration::from_millis(200));
        timed(|| {
            holder.close()?;
            let mut ends = threads.into_iter().map(|thread| thread.join());
            ends.try_for_each(|end| end.ok().context("a contender has panicked")?)
        })
    })
}

/// Takes the lock by ZooKeeper's recipe, and runs `true`.
fn contend(address: SocketAddr) -> Result<()> {
    let mut session = Session::open(address, TIMEOUT_MS)?;
    let start = format!("{:x}-lock-", session.id());
    session.must(&Op::create_as(format!("/t/{start}"), "", Mode::EphemeralSequential))?;
    while let Some(previous) = queue(&mut session)?
        .iter()
        .take_while(|name| !name.starts_with(&start))
        .last()
    {
        if session.call(&Op::ExistsAndWatch(format!("/t/{previous}")))?.0.err == 0 {
            session.receive_within(PATIENCE)?;
        }
    }
    succeed(&mut Command::new("true"))?;
    Ok(session.close()?)
}

/// Returns the names of the contenders, in the order of their numbers.
fn queue(session: &mut Session) -> Result<Vec<String>> {
    let Answer::Children(mut names, _) = session.must(&Op::Children("/t".into()))? else {
        bail!("the lock has no list of children");
    };
    names.sort_by(|one, other| one[one.len() - 10..].cmp(&other[other.len() - 10..]));
    Ok(names)
}

fn commit(session: &mut Session, mut ops: impl Iterator<Item = Op>) -> Result<()> {
    let groups = iter::repeat_with(|| Vec::from_iter(ops.by_ref().take(OPERATIONS)));
    let transactions = Vec::from_iter(groups.take_while(|ops| !ops.is_empty()).map(Op::Multi));
    exchange(session, &transactions, TRANSACTIONS).map(drop)
}

/// Sends requests that must succeed, with at most `window` in flight.
fn exchange(session: &mut Session, ops: &[Op], window: usize) -> Result<Vec<Answer>> {
    let (mut answers, mut sent) = (Vec::new(), 0);
    for (received, op) in ops.iter().enumerate() {
        // Small groups keep the window nearly full with few system calls.
        if received % window.div_ceil(10) == 0 {
            let end = ops.len().min(received + window);
            ops[sent..end].iter().for_each(|op| _ = session.queue(op));
            session.flush()?;
            sent = end;
        }
        let reply = session.receive()?;
        let answer = op.answer(&reply)?;
        ensure!(
            reply.err == 0 && answer.multi_failure().is_none(),
            "request {received} was refused"
        );
        answers.push(answer);
    }
    Ok(answers)
}

fn succeed(command: &mut Command) -> Result<()> {
    let output = command.output()?;
    ensure!(
        output.status.success(),
        "{command:?}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}

fn timed(work: impl FnOnce() -> Result<()>) -> Result<Duration> {
    let began = Instant::now();
    work().map(|()| began.elapsed())
}
