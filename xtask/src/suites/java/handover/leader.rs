//! A simulated leader. It reads the state that the member reports, then synchronizes the member using a chosen method.
//!
//! Real leaders would take seconds to reach each test situation. The simulated leader sets up the situation directly,
//! and records what the member has acknowledged.
//!
//! Source: `org.apache.zookeeper.server.quorum.LearnerHandler`; the order of packets was observed on the wire.

use std::io::{self, Write as _};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};

use super::history::{History, epoch_of, zxid};
use super::voters::{Candidate, Vote, Voters};
use super::wire::{self, Packet};
use zebu_testkit::ports;
use zebu_testkit::wait;

/// Protocol version sent in `LEADERINFO`.
pub(super) const PROTOCOL: i32 = 0x1_0000;
/// Timeout for a connection or a reply. A JVM under strace can take 12 seconds to start.
pub(super) const PATIENCE: Duration = Duration::from_secs(90);

/// How to synchronize a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    /// Sends the missing transactions. If the member has transactions that the leader lacks, sends TRUNC first.
    Txns,
    /// Sends a snapshot.
    Tree,
}

/// The state that a member reports to the leader before it is synchronized.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Claim {
    /// The member's vote for itself in the election, if it has sent one.
    pub(super) vote: Option<Vote>,
    /// The highest epoch that the member has accepted.
    pub(super) accepted: u32,
    /// The `currentEpoch` that the server reports when it accepts the new leader's epoch.
    pub(super) current: u32,
    /// The member's last transaction.
    pub(super) last: i64,
}

/// The simulated servers' ports.
#[derive(Debug)]
pub(super) struct Leader {
    voters: Voters,
    listener: TcpListener,
}

/// The connection to a member that has accepted the leader's epoch.
#[derive(Debug)]
pub(super) struct Link {
    stream: TcpStream,
    epoch: u32,
    /// Configuration lines to send with `NEWLEADER`.
    config: String,
}

impl Leader {
    pub(super) fn open(candidate: Candidate) -> Result<Self> {
        let listener = TcpListener::bind(ports::loopback(0)).context("no port for the leader")?;
        listener.set_nonblocking(true)?;
        Ok(Self {
            voters: Voters::open(candidate)?,
            listener,
        })
    }

    /// Returns the port that members connect to.
    pub(super) fn port(&self) -> io::Result<u16> {
        Ok(self.listener.local_addr()?.port())
    }

    /// Returns the `server.N` lines for `zoo.cfg`. `member` is the first of two ports for the server under test.
    pub(super) fn servers(&self, member: u16) -> Result<String> {
        let [first, second] = self.voters.ports;
        let port = self.port()?;
        // Server 2 never leads, so its quorum port is unused and can be the same as server 1's.
        Ok(format!(
            "server.1=127.0.0.1:{port}:{first}:participant\nserver.2=127.0.0.1:{port}:{second}:participant\n\
             server.3=127.0.0.1:{member}:{}:participant\n",
            member + 1
        ))
    }

    /// Returns the member's first vote.
    pub(super) fn vote(&self) -> Option<Vote> {
        self.voters.vote()
    }

    /// Waits for the member to connect, reads its state, and makes it accept a new epoch. The `choose` callback maps
    /// the member's last accepted epoch to the new one. The `look` callback is polled while waiting, and must return an
    /// error if the member has exited.
    pub(super) fn meet(
        &self,
        config: String,
        choose: impl FnOnce(u32) -> u32,
        look: impl FnMut() -> Result<()>,
    ) -> Result<(Claim, Link)> {
        let (accepted, epoch, link) = self.greet(config, choose, look)?;
        let current = wire::read_int(&mut &epoch.data[..])?;
        let claim = Claim {
            vote: self.vote(),
            accepted,
            current: u32::try_from(current).context("the epoch was accepted before")?,
            last: epoch.zxid,
        };
        Ok((claim, link))
    }

    /// Waits for the member to return in the same epoch. Returns whether it names no history, and so gets the whole tree.
    pub(super) fn is_asked_for_tree(&self, look: impl FnMut() -> Result<()>) -> Result<bool> {
        let (_, epoch, _) = self.greet(String::new(), |accepted| accepted, look)?;
        Ok(epoch.zxid == -1)
    }

    /// Returns the epoch that the member had accepted, and its `ACKEPOCH`.
    fn greet(
        &self,
        config: String,
        choose: impl FnOnce(u32) -> u32,
        mut look: impl FnMut() -> Result<()>,
    ) -> Result<(u32, Packet, Link)> {
        let stream = wait::within(PATIENCE, "it connects to its leader", || match self.listener.accept() {
            Ok((stream, _)) => Ok(Some(stream)),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => look().map(|()| None),
            Err(error) => Err(error).context("the leader's port fails"),
        })?;
        stream.set_nonblocking(false)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(PATIENCE))?;
        let mut link = Link {
            stream,
            epoch: 0,
            config,
        };
        let hello = link.expect(wire::FOLLOWERINFO)?;
        let accepted = epoch_of(hello.zxid);
        link.epoch = choose(accepted);
        link.send(wire::LEADERINFO, zxid(link.epoch, 0), &PROTOCOL.to_be_bytes())?;
        Ok((accepted, link.expect(wire::ACKEPOCH)?, link))
    }
}

impl Link {
    pub(super) fn epoch(&self) -> u32 {
        self.epoch
    }

    /// Brings the server up to date with `history`. `common` is the number of transactions that the server already has.
    /// Set `has_more` if these are followed by uncommitted transactions that the server must discard.
    pub(super) fn synchronize(&mut self, history: &History, way: Way, common: usize, has_more: bool) -> Result<()> {
        let mut first = common;
        match way {
            Way::Tree => {
                self.send(wire::SNAP, history.last(), &[])?;
                self.stream.write_all(&history.dump())?;
                first = history.len();
            }
            Way::Txns if has_more => self.send(wire::TRUNC, history.up_to(common).last(), &[])?,
            Way::Txns => self.send(wire::DIFF, history.last(), &[])?,
        }
        for txn in history.after(first) {
            self.send(wire::PROPOSAL, txn.zxid, &txn.bytes)?;
            self.send(wire::COMMIT, txn.zxid, &[])?;
        }
        let (begin, config) = (zxid(self.epoch, 0), self.config.clone());
        self.send(wire::NEWLEADER, begin, format!("{config}version=0").as_bytes())?;
        self.expect_ack(begin)?;
        self.send(wire::UPTODATE, -1, &[])?;
        self.expect_ack(begin)
    }

    /// Proposes a transaction in the current epoch and waits for the member to acknowledge it.
    pub(super) fn propose(&mut self, history: &mut History) -> Result<i64> {
        let last = history.last();
        let next = if epoch_of(last) == self.epoch {
            last + 1
        } else {
            zxid(self.epoch, 1)
        };
        let txn = history.push(next);
        self.send(wire::PROPOSAL, next, &txn.bytes)?;
        self.expect_ack(next)?;
        Ok(next)
    }

    /// Proposes a transaction in the current epoch and commits it once the member has acknowledged it.
    pub(super) fn commit_next(&mut self, history: &mut History) -> Result<()> {
        let zxid = self.propose(history)?;
        self.send(wire::COMMIT, zxid, &[])
    }

    /// Waits for the member to acknowledge `zxid`. Skips acknowledgements of earlier zxids, which Java ZooKeeper may
    /// send for the transactions that it received during synchronization.
    fn expect_ack(&mut self, zxid: i64) -> Result<()> {
        loop {
            let ack = self.expect(wire::ACK)?;
            ensure!(ack.zxid <= zxid, "it acknowledged {:#x} instead of {zxid:#x}", ack.zxid);
            if ack.zxid == zxid {
                return Ok(());
            }
        }
    }

    /// Reads the next packet, skipping pings. The packet must be of type `kind`.
    fn expect(&mut self, kind: i32) -> Result<Packet> {
        loop {
            let packet = Packet::read(&mut self.stream).with_context(|| format!("no packet of type {kind} came"))?;
            if packet.kind == kind {
                return Ok(packet);
            }
            if packet.kind != wire::PING {
                bail!("a packet of type {} came instead of type {kind}", packet.kind);
            }
        }
    }

    fn send(&mut self, kind: i32, zxid: i64, data: &[u8]) -> Result<()> {
        let sent = self.stream.write_all(&Packet::bytes(kind, zxid, data));
        sent.with_context(|| format!("a packet of type {kind} could not be sent"))
    }
}
