//! A simulated follower that gives the member under test the quorum it needs to lead.
//!
//! Source: `org.apache.zookeeper.server.quorum.Learner`; the order of packets was observed on the wire.

use std::io::Write as _;
use std::net::{SocketAddr, TcpStream};

use anyhow::{Context as _, Result, bail};

use super::history::epoch_of;
use super::leader::{PATIENCE, PROTOCOL};
use super::voters::Vote;
use super::wire::{self, Packet};
use zebu_testkit::wait;

/// The simulated follower's server id.
const SID: i64 = 1;

/// A connection to a member that is acting as leader.
#[derive(Debug)]
pub(super) struct Follower {
    stream: TcpStream,
}

impl Follower {
    /// Connects to the leader, retrying until its port is open. Gives up if the `look` callback reports that the leader
    /// has exited.
    pub(super) fn connect(member: SocketAddr, look: &mut impl FnMut() -> Result<()>) -> Result<Self> {
        let stream = wait::within(PATIENCE, "it leads", || match TcpStream::connect(member) {
            Ok(stream) => Ok(Some(stream)),
            Err(_) => look().map(|()| None),
        })?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(PATIENCE))?;
        Ok(Self { stream })
    }

    /// Returns the connection's local port.
    pub(super) fn port(&self) -> Result<u16> {
        Ok(self.stream.local_addr()?.port())
    }

    /// Performs the epoch handshake and returns the new epoch. To appear up to date, this follower reports the zxid
    /// from the leader's `vote` as its own last zxid.
    pub(super) fn accept_epoch(&mut self, vote: Vote) -> Result<u32> {
        let mut info = Vec::new();
        wire::long(&mut info, SID);
        wire::int(&mut info, PROTOCOL);
        // Configuration version.
        wire::long(&mut info, 0);
        self.send(wire::FOLLOWERINFO, 0, &info)?;
        let epoch = epoch_of(self.expect(wire::LEADERINFO)?.zxid);
        self.send(wire::ACKEPOCH, vote.zxid, &vote.epoch.to_be_bytes())?;
        Ok(epoch)
    }

    /// Completes the synchronization and waits until the leader is ready to serve clients. No transactions are
    /// expected, because this follower has claimed to have them all.
    pub(super) fn synchronize(&mut self) -> Result<()> {
        self.expect(wire::DIFF)?;
        let begin = self.expect(wire::NEWLEADER)?.zxid;
        self.send(wire::ACK, begin, &[])?;
        self.expect(wire::UPTODATE)?;
        self.send(wire::ACK, begin, &[])
    }

    fn expect(&mut self, kind: i32) -> Result<Packet> {
        let packet = Packet::read(&mut self.stream).with_context(|| format!("no packet of type {kind} came"))?;
        if packet.kind != kind {
            bail!("a packet of type {} came instead of type {kind}", packet.kind);
        }
        Ok(packet)
    }

    fn send(&mut self, kind: i32, zxid: i64, data: &[u8]) -> Result<()> {
        let sent = self.stream.write_all(&Packet::bytes(kind, zxid, data));
        sent.with_context(|| format!("a packet of type {kind} could not be sent"))
    }
}
