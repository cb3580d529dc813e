//! While ClickHouse writes, each member is killed and replaced by a Java server, and then by zebu again.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use zebu_testkit::client::{self, Op, Session};
use zebu_testkit::ensemble::{Ensemble, Member};
use zebu_testkit::java::JavaVersion;
use zebu_testkit::process::{Process, four_letter_word};
use zebu_testkit::server::Product;

use super::{COMPRESSION, LONG_XIDS, PATIENCE, TRACING, offers_writes, result_of, start_ensemble, start_house};
use crate::harness::context::Context;
use crate::harness::dump::Loader;
use crate::harness::programs::connect_string;

const JAVA: Product = Product::Java(JavaVersion::Maven39);
/// Number of rounds that each load must complete after each kill.
const ROUNDS: usize = 10;
/// Number of kills of a zebu leader within which the Java member must win. It loses only if its log is shorter.
const ELECTIONS_MAX: usize = 20;
const SESSION_MS: i32 = 40_000;

/// A ClickHouse server that writes without a break.
struct Load {
    process: Process,
    folder: PathBuf,
    /// Whether its handshake is one that Java servers cannot answer.
    needs_zebu: bool,
}

struct Run<'a> {
    context: &'a Context,
    ensemble: Ensemble,
    loads: Vec<Load>,
    leader: usize,
    kills: usize,
}

pub(super) fn run(context: &Context, folder: &Path) -> Result<String> {
    let ensemble = start_ensemble(context, folder)?;
    let servers = connect_string(&ensemble.clients());
    let start = |name: &str, switches: &[&str]| {
        let folder = folder.join(name);
        let process = start_house(context, "load.py", &folder, &[&[&*servers], switches].concat())?;
        anyhow::Ok(Load {
            process,
            folder,
            needs_zebu: switches.contains(&LONG_XIDS),
        })
    };
    let loads = vec![
        start("plain", &[])?,
        start("compressed", &[COMPRESSION])?,
        start("traced", &[TRACING, LONG_XIDS, COMPRESSION])?,
    ];
    let mut run = Run {
        context,
        ensemble,
        loads,
        leader: 2,
        kills: 0,
    };
    let result = run.there_and_back().and_then(|()| run.conclude());
    result.map_err(|error| run.ensemble.explain(error))
}

impl Run<'_> {
    fn there_and_back(&mut self) -> Result<()> {
        self.check_service()?;
        self.replace(1, JAVA)?;
        self.let_java_lead(1)?;
        for index in [0, 2] {
            self.replace(index, JAVA)?;
        }
        // The leader goes last, as the manual advises. The last kill is that of a leader among zebu servers.
        let leader = self.leader;
        for index in [leader + 1, leader + 2, leader] {
            self.replace(index % 3, Product::Zebu)?;
        }
        self.replace(self.leader, Product::Zebu)
    }

    /// Kills zebu leaders until the member at `java` leads, and checks that the third member closes its connections.
    /// Java is part of the quorum, so no winner can vouch that no move of a session was forgotten.
    fn let_java_lead(&mut self, java: usize) -> Result<()> {
        for _ in 0..ELECTIONS_MAX {
            let (old, follower) = (self.leader, self.ensemble.clients()[3 - java - self.leader]);
            let [mut offered, mut ordinary] = [
                Session::open(follower, SESSION_MS)?,
                Session::open(follower, SESSION_MS)?,
            ];
            offered.must(&Op::Get("/keeper/feature_flags".into()))?;
            self.kill(old)?;
            let leader = self.ensemble.wait_for_leader(PATIENCE)?;
            for (what, session) in [("was offered writes", &mut offered), ("is ordinary", &mut ordinary)] {
                match session.call(&Op::Sync("/".into())) {
                    Err(error) if !client::is_hang(&error) && !client::is_nonsense(&error) => {}
                    other => bail!("under server {}, the connection that {what} got {other:?}", leader + 1),
                }
                let ticket = session.ticket();
                let resume = || Ok(Session::renew(follower, ticket, 0)?);
                let resumed = self.ensemble.until("the third member serves", PATIENCE, resume)?;
                resumed.context("a session has ended with its connection")?.close()?;
            }
            self.restart(old, Product::Zebu)?;
            if leader == java {
                self.context
                    .announce("under the Java leader, the connections were closed, and their sessions stayed");
                return Ok(());
            }
        }
        bail!("the Java member has won none of {ELECTIONS_MAX} elections")
    }

    fn replace(&mut self, index: usize, program: Product) -> Result<()> {
        self.kill(index)?;
        self.restart(index, program)
    }

    fn kill(&mut self, index: usize) -> Result<()> {
        self.kills += 1;
        self.ensemble.member(index).kill()
    }

    fn restart(&mut self, index: usize, program: Product) -> Result<()> {
        self.ensemble.member(index).change_program(program);
        self.ensemble.member(index).start()?;
        self.leader = self.ensemble.wait_until_all_serve(PATIENCE)?;
        self.check_service()
    }

    /// Checks what the members offer, that the loads continue, and that the members' digests agree meanwhile.
    fn check_service(&mut self) -> Result<()> {
        let members = self.ensemble.members();
        let is_zebu = |member: &&Member| member.program() == Product::Zebu;
        let does_zebu_lead = is_zebu(&&members[self.leader]);
        for member in members.iter().filter(is_zebu) {
            let is_offered = offers_writes(member.client())?;
            ensure!(
                is_offered == does_zebu_lead,
                "{} offers writes: {is_offered}",
                member.name()
            );
        }
        // A member that gets a snapshot from Java sees some changes twice, so only later mismatches count.
        let before = self.values("zk_digest_mismatches_count")?;
        let has_zebu = members.iter().any(|member| is_zebu(&member));
        for load in self.loads.iter_mut().filter(|load| has_zebu || !load.needs_zebu) {
            let log = load.process.log().to_owned();
            let rounds = || {
                fs::read_to_string(&log).map_or(0, |text| text.lines().filter(|line| line.starts_with("round")).count())
            };
            let wanted = rounds() + ROUNDS;
            load.process.wait_until(PATIENCE, || rounds() >= wanted)?;
        }
        let after = self.values("zk_digest_mismatches_count")?;
        ensure!(
            before == after,
            "the digest mismatches rose from {before:?} to {after:?}"
        );
        let names: Vec<String> = members.iter().map(|member| member.program().name()).collect();
        let line = format!(
            "{} serve, server {} leads; mismatches: {}",
            names.join(", "),
            self.leader + 1,
            after.join(" ")
        );
        self.context.announce(&line);
        Ok(())
    }

    /// Returns a value of `mntr` from each member.
    fn values(&self, name: &str) -> Result<Vec<String>> {
        let of = |server| {
            let answer = four_letter_word(server, "mntr")?;
            let value = answer
                .lines()
                .find_map(|line| line.strip_prefix(name)?.strip_prefix('\t'));
            value
                .map(str::to_owned)
                .with_context(|| format!("{server} has no {name}"))
        };
        self.ensemble.clients().into_iter().map(of).collect()
    }

    /// Lets the loads look for their rows, and then compares what Java loads from the data directories.
    fn conclude(&mut self) -> Result<String> {
        for load in &mut self.loads {
            fs::write(load.folder.join("stop"), "")?;
            self.context.announce(&result_of(&mut load.process)?);
        }
        // The end of a session is a transaction, which must not come while the members stop.
        self.ensemble.until("all sessions have ended", PATIENCE, || {
            let sessions = self.values("zk_global_sessions")?;
            ensure!(sessions == ["0"; 3], "there are {sessions:?}");
            Ok(())
        })?;
        self.ensemble.stop(PATIENCE)?;
        let folders = Vec::from_iter(self.ensemble.members().iter().map(|member| member.folder().to_owned()));
        let dumps = Loader::build(self.context)?.dump(self.context, JavaVersion::Maven39, &[], &folders)?;
        // Each server writes the node with the list of servers itself.
        let dumps = Vec::from_iter(
            dumps
                .into_iter()
                .map(|dump| dump.without("/zookeeper/config").without_fuzzy_mismatches()),
        );
        for (dump, folder) in dumps.iter().zip(&folders) {
            if let Some(fault) = dump.fault(true).or_else(|| dump.difference(&dumps[0])) {
                bail!("{}: {fault}", folder.display());
            }
        }
        let (kills, nodes) = (self.kills, dumps[0].node_count());
        Ok(format!(
            "after {kills} kills, Java loads the same {nodes} nodes and the same digest from all directories"
        ))
    }
}
