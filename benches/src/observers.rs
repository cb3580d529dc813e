//! Stand-ins for observers. They put the same load on a leader as real observers on other machines, but barely compete
//! with it for CPU time, because they only count the transactions they receive.
//!
//! Source: `org.apache.zookeeper.server.quorum.Learner`.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use serde::Serialize;
use zebu_load::BenchError;
use zebu_proto::quorum::{ConfigVersion, LeaderMessage, LearnerInfo, LearnerMessage, QuorumPacket};
use zebu_proto::{Epoch, Sid, Zxid};

/// Interval between reads of each socket. Waking up for every packet would take CPU time from the leader.
const READ_INTERVAL: Duration = Duration::from_millis(10);
const READ_BYTES: usize = 256 << 10;

/// A group of stand-in observers. They claim to have the leader's full history, so no client may be writing when they
/// start.
#[derive(Debug, Clone)]
pub struct Observers {
    /// Address of the leader's quorum port.
    pub leader: SocketAddr,
    /// The leader's last zxid.
    pub zxid: i64,
    /// Server id of the first stand-in observer. The rest are numbered consecutively.
    pub first_sid: i64,
    /// Number of stand-ins that read everything.
    pub reading: usize,
    /// Number of stand-in observers that stop reading once synchronized, but keep their connections open.
    pub stalled: usize,
    /// How long the stand-ins stay connected.
    pub duration: Duration,
}

/// Results of a run.
#[derive(Debug, Clone, Serialize)]
pub struct Outcome {
    /// Fewest transactions received by any stand-in observer that was not stalled.
    pub transactions_min: u64,
}

impl Observers {
    /// Connects the stand-ins and serves their connections.
    ///
    /// # Errors
    /// If the leader is unreachable, disconnects a stand-in observer that is still reading, or sends its whole tree.
    pub fn run(&self) -> Result<Outcome, BenchError> {
        let mut observers = Vec::new();
        for sid in (self.first_sid..).take(self.reading + self.stalled) {
            observers.push(Observer::connect(self.leader, Sid(sid), Zxid(self.zxid)).map_err(BenchError::Socket)?);
        }
        let mut buffer = Vec::new();
        let end = Instant::now() + self.duration;
        while Instant::now() < end {
            for (index, observer) in observers.iter_mut().enumerate() {
                if index < self.reading || !observer.is_synchronized {
                    observer.receive(&mut buffer).map_err(BenchError::Socket)?;
                }
            }
            thread::sleep(READ_INTERVAL);
        }
        let transactions = observers[..self.reading].iter().map(|observer| observer.transactions);
        Ok(Outcome {
            transactions_min: transactions.min().unwrap_or(0),
        })
    }
}

struct Observer {
    socket: TcpStream,
    /// The last zxid that this stand-in claims to have.
    zxid: Zxid,
    /// A partial packet, kept until the rest arrives.
    partial: Vec<u8>,
    is_synchronized: bool,
    transactions: u64,
}

impl Observer {
    fn connect(leader: SocketAddr, sid: Sid, zxid: Zxid) -> io::Result<Self> {
        let mut observer = Self {
            socket: TcpStream::connect(leader)?,
            zxid,
            partial: Vec::new(),
            is_synchronized: false,
            transactions: 0,
        };
        let info = LearnerInfo::new(sid, ConfigVersion(0));
        observer.send(&LearnerMessage::info(true, Epoch(0), info))?;
        observer.socket.set_nonblocking(true)?;
        Ok(observer)
    }

    /// Reads and answers everything that has arrived.
    fn receive(&mut self, buffer: &mut Vec<u8>) -> io::Result<()> {
        loop {
            // Packets are parsed in `buffer`, so that only the end of what has arrived is copied.
            let kept = self.partial.len();
            buffer.resize(buffer.len().max(kept + READ_BYTES), 0);
            let count = match self.socket.read(&mut buffer[kept..kept + READ_BYTES]) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(count) => count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(error) => return Err(error),
            };
            buffer[..kept].copy_from_slice(&self.partial);
            let mut rest = &buffer[..kept + count];
            while let Some((packet, length)) = QuorumPacket::decode(rest, usize::MAX).map_err(io::Error::other)? {
                self.answer(LeaderMessage::decode(&packet).map_err(io::Error::other)?)?;
                rest = &rest[length..];
            }
            rest.clone_into(&mut self.partial);
            if count < READ_BYTES {
                return Ok(());
            }
        }
    }

    fn answer(&mut self, message: LeaderMessage<&[u8]>) -> io::Result<()> {
        match message {
            LeaderMessage::LeaderInfo { .. } => self.send(&LearnerMessage::AckEpoch {
                last_zxid: self.zxid,
                current_epoch: Some(self.zxid.epoch()),
            })?,
            LeaderMessage::Snap { .. } => {
                return Err(io::Error::other("the leader sends its tree: give its last zxid"));
            }
            LeaderMessage::NewLeader { epoch, .. } => {
                let zxid = Zxid::epoch_start(epoch);
                self.send(&LearnerMessage::Ack { zxid })?;
            }
            LeaderMessage::UpToDate => self.is_synchronized = true,
            LeaderMessage::Ping { zxid } => {
                let sessions = Vec::new();
                self.send(&LearnerMessage::Ping { zxid, sessions })?;
            }
            LeaderMessage::Inform { .. } => self.transactions += 1,
            _ => {}
        }
        Ok(())
    }

    fn send(&mut self, message: &LearnerMessage<&[u8]>) -> io::Result<()> {
        self.socket.write_all(&message.to_vec())
    }
}
