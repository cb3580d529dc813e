//! The kinds of trouble. Each round removes its cause before it returns.

use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::ValueEnum;
use serde_json::Value;
use zebu_testkit::client::{Op, code};
use zebu_testkit::process::four_letter_word;

use super::servers::{Servers, admin};
use super::{Options, Run};

const ALL: [usize; 3] = [0, 1, 2];
/// Size of each request that is meant to fill something, in KiB.
const PIECE_KIB: u32 = 32;
/// A flood pauses this long after each MiB, which limits it to 25 MiB per second.
const FLOOD_PAUSE: Duration = Duration::from_millis(40);
/// How long the other clients have to live with a full volume or a missing member.
const ENDURED: Duration = Duration::from_secs(3);
/// The parent of the nodes that a restore has to bring back.
const BULK: &str = "/bulk";
/// Enough nodes that a restore takes many transactions.
const BULK_NODES: usize = 10_000;
const RESTORE: &str = "POST /commands/restore";
/// The number of the operation `exists`.
const EXISTS: i32 = 3;

/// A kind of trouble.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Round {
    /// One node is overwritten with more data than a volume holds
    Overwrite,
    /// The tree grows until volumes or memory are full; a member is killed; the nodes are deleted
    Grow,
    /// A client sets more watches than fit into the memory
    Watches,
    /// A foreign file fills one, two or all volumes, and is removed
    Foreign,
    /// One, two or all members are killed
    Kill,
    /// A snapshot is restored
    Restore,
    /// Members are killed during a restore, and the operator sends the snapshot again
    BrokenRestore,
}

impl Run {
    /// Plays one round, and returns what has happened.
    pub(super) fn play(&mut self, round: Round, options: &Options) -> Result<String> {
        match round {
            Round::Overwrite => self.overwrite(options.volume_mib * 5 / 4),
            Round::Grow => self.grow(options.memory_mib.min(options.volume_mib)),
            Round::Watches => self.flood(options.memory_mib, watch),
            Round::Foreign => self.foreign(options.volume_mib / 8),
            Round::Kill => {
                let victims = self.some_members()?;
                self.kill_and_start(&victims)?;
                Ok(format!("{} killed", victims.len()))
            }
            Round::Restore | Round::BrokenRestore => self.restore(round),
        }
    }

    /// Chooses one, two or all members. The leader is among them more often than the others.
    fn some_members(&mut self) -> Result<Vec<usize>> {
        let first = self.servers.until("a server leads", Servers::leader)? + self.random.pick(&[0, 0, 1]);
        let count = *self.random.pick(&[1, 1, 2, 3, 3]);
        Ok((first..first + count).map(|index| index % ALL.len()).collect())
    }

    fn kill_and_start(&mut self, victims: &[usize]) -> Result<()> {
        self.servers.watch()?;
        for index in victims {
            self.servers.ensemble.member(*index).kill()?;
            self.count("members killed");
        }
        thread::sleep(ENDURED);
        victims
            .iter()
            .try_for_each(|index| self.servers.ensemble.member(*index).start())
    }

    /// Sends `mib` MiB of requests to one server. Gives up when it has been refused or disconnected many times.
    fn flood(&mut self, mib: u32, request: impl Fn(u32) -> Op) -> Result<String> {
        const PIECES: u32 = 1024 / PIECE_KIB;
        const SETBACKS_MAX: u32 = 20;
        let index = *self.random.pick(&ALL);
        let (mut connected, mut accepted, mut refusals, mut losses) = (None, 0, 0, 0);
        while accepted < mib && refusals + losses < SETBACKS_MAX {
            thread::sleep(FLOOD_PAUSE);
            self.servers.watch()?;
            let first = (accepted + refusals + losses) * PIECES;
            let ops: Vec<Op> = (first..first + PIECES).map(&request).collect();
            connected = connected.or_else(|| self.servers.session(index).ok());
            let is_accepted = |error| [code::OK, code::NO_NODE].contains(&error);
            match connected.as_mut().and_then(|session| session.call_all(&ops).ok()) {
                Some(replies) if replies.iter().all(|(reply, _)| is_accepted(reply.err)) => accepted += 1,
                Some(_) => refusals += 1,
                None => {
                    (connected, losses) = (None, losses + 1);
                    thread::sleep(5 * FLOOD_PAUSE);
                }
            }
        }
        if refusals + losses > 0 {
            self.count("floods that were refused or disconnected");
        }
        Ok(format!(
            "{accepted} MiB accepted, {refusals} refused, {losses} unanswered"
        ))
    }

    fn overwrite(&mut self, mib: u32) -> Result<String> {
        self.servers.create(&["/overwritten".to_owned()])?;
        self.flood(mib, |_| Op::set("/overwritten", piece(), -1))
    }

    fn grow(&mut self, mib: u32) -> Result<String> {
        self.servers.create(&["/grown".to_owned()])?;
        let told = self.flood(mib, |number| Op::create(format!("/grown/{number}"), piece()))?;
        let victim = *self.random.pick(&ALL);
        self.kill_and_start(&[victim])?;
        let leader = self.servers.until("a server leads", Servers::leader)?;
        let names = self.servers.children(leader, "/grown")?;
        let paths: Vec<String> = names.iter().map(|name| format!("/grown/{name}")).collect();
        self.servers.delete(&paths)?;
        Ok(told)
    }

    fn foreign(&mut self, mib: u32) -> Result<String> {
        self.servers.create(&["/overwritten".to_owned()])?;
        let full = self.some_members()?;
        for index in &full {
            self.servers.occupy(*index)?;
            self.count("volumes filled by a foreign file");
        }
        thread::sleep(ENDURED);
        // The servers have probably made room by a purge. The file takes that too.
        full.iter().try_for_each(|index| self.servers.occupy(*index))?;
        thread::sleep(ENDURED);
        let told = self.flood(mib, |_| Op::set("/overwritten", piece(), -1))?;
        // Writes must succeed as soon as a quorum has room.
        full[1..].iter().try_for_each(|index| self.servers.vacate(*index))?;
        let written = self.ledger.acknowledged();
        self.servers.until("the two servers with room serve", |_| {
            ensure!(self.ledger.acknowledged() > written, "no write succeeds");
            Ok(())
        })?;
        self.servers.vacate(full[0])?;
        Ok(format!("{} full, {told}", full.len()))
    }

    fn restore(&mut self, round: Round) -> Result<String> {
        let paths: Vec<String> = (0..BULK_NODES).map(|number| format!("{BULK}/{number}")).collect();
        self.servers.create(&[BULK.to_owned()])?;
        self.servers.create(&paths)?;
        let response = self.servers.until("a snapshot is sent", |servers| {
            admin(servers.leader()?, "GET /commands/snapshot", b"")
        })?;
        let snapshot = &response.body;
        let taken = response.header("last_zxid").and_then(|zxid| zxid.strip_prefix("0x"));
        let taken = i64::from_str_radix(taken.context("the snapshot has no last_zxid")?, 16)?;
        self.contenders.move_mutex()?;
        self.servers.delete(&paths)?;
        thread::sleep(ENDURED);
        // The restore will excuse the latest writes, so check them first.
        self.ledger.check(&mut self.servers)?;
        let mut told = String::new();
        if round == Round::BrokenRestore {
            told = format!(
                "killed at {} of {BULK_NODES} nodes, then ",
                self.break_restore(snapshot)?
            );
        }
        let answer = self.servers.until("the restore succeeds", |servers| {
            admin(servers.leader()?, RESTORE, snapshot)
        })?;
        let answer: Value = serde_json::from_slice(&answer.body)?;
        let last = answer["last_zxid"]
            .as_i64()
            .with_context(|| format!("no last_zxid in {answer}"))?;
        self.ledger.undo(taken + 1..=last);
        self.count("restores completed");
        for index in ALL {
            let found = self.servers.children(index, BULK)?.len();
            ensure!(
                found == BULK_NODES,
                "server {} has {found} of {BULK_NODES} restored nodes",
                index + 1
            );
        }
        Ok(format!(
            "{told}{} created, {} deleted",
            answer["created"], answer["deleted"]
        ))
    }

    /// Kills members as soon as a restore has created its first nodes. If half a tree is left, every member must report
    /// that. Returns how many nodes were restored.
    fn break_restore(&mut self, snapshot: &[u8]) -> Result<usize> {
        let victims = self.some_members()?;
        let (leader, mut session) = self.servers.until("the leader serves", |servers| {
            let leader = servers.leader()?;
            Ok((leader, servers.session(leader)?))
        })?;
        session.must(&Op::ChildrenAndWatch(BULK.to_owned()))?;
        thread::scope(|scope| {
            // The request is meant to fail.
            scope.spawn(|| admin(leader, RESTORE, snapshot).is_ok());
            // If the event does not come, the members are killed at some other moment of the restore.
            let _ = session.receive();
            self.kill_and_start(&victims)
        })?;
        let found = self.servers.children(leader, BULK)?.len();
        if (1..BULK_NODES).contains(&found) {
            self.count("restores that were interrupted with half a tree");
            self.servers
                .until("every member reports the interrupted restore", |servers| {
                    for member in servers.ensemble.members() {
                        let answer = four_letter_word(member.client(), "srvr")?;
                        ensure!(
                            answer.contains("restore was interrupted"),
                            "{} says\n{answer}",
                            member.name()
                        );
                    }
                    Ok(())
                })?;
            ensure!(self.servers.status().is_err(), "zebu status accepts half a tree");
        }
        Ok(found)
    }
}

fn piece() -> Vec<u8> {
    vec![b'x'; PIECE_KIB as usize * 1024]
}

/// Returns a request that watches for a node with a very long name.
fn watch(number: u32) -> Op {
    let mut path = piece();
    let start = format!("/{number}");
    path[..start.len()].copy_from_slice(start.as_bytes());
    Op::Odd {
        number: EXISTS,
        body: [&(PIECE_KIB * 1024).to_be_bytes()[..], &path, &[1]].concat(),
    }
}
