//! Stand-ins for observers. They put the same load on a leader as real observers on other machines, but barely compete
//! with it for CPU time, because they only count the transactions they receive.
//!
//! Source: `org.apache.zookeeper.server.quorum.Learner`, and the `jute` record `QuorumPacket`.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use serde::Serialize;
use zebu_load::BenchError;

const ACK: i32 = 3;
const PING: i32 = 5;
const INFORM: i32 = 8;
const NEWLEADER: i32 = 10;
const UPTODATE: i32 = 12;
const SNAP: i32 = 15;
const OBSERVERINFO: i32 = 16;
const LEADERINFO: i32 = 17;
const ACKEPOCH: i32 = 18;
const PROTOCOL: i32 = 0x1_0000;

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
            observers.push(Observer::connect(self.leader, sid, self.zxid).map_err(BenchError::Socket)?);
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
    zxid: i64,
    /// A partial packet, kept until the rest arrives.
    partial: Vec<u8>,
    is_synchronized: bool,
    transactions: u64,
}

impl Observer {
    fn connect(leader: SocketAddr, sid: i64, zxid: i64) -> io::Result<Self> {
        let mut observer = Self {
            socket: TcpStream::connect(leader)?,
            zxid,
            partial: Vec::new(),
            is_synchronized: false,
            transactions: 0,
        };
        let config_version = 0_i64;
        let info = [
            &sid.to_be_bytes()[..],
            &PROTOCOL.to_be_bytes(),
            &config_version.to_be_bytes(),
        ];
        observer.send(OBSERVERINFO, 0, &info.concat())?;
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
            while let Some((kind, zxid, length)) = first_packet(rest) {
                self.answer(kind, zxid)?;
                rest = &rest[length..];
            }
            rest.clone_into(&mut self.partial);
            if count < READ_BYTES {
                return Ok(());
            }
        }
    }

    fn answer(&mut self, kind: i32, zxid: i64) -> io::Result<()> {
        match kind {
            LEADERINFO => self.send(ACKEPOCH, self.zxid, &self.zxid.to_be_bytes()[..4])?,
            SNAP => return Err(io::Error::other("the leader sends its tree: give its last zxid")),
            NEWLEADER => self.send(ACK, zxid, &[])?,
            UPTODATE => self.is_synchronized = true,
            PING => self.send(PING, zxid, &[])?,
            INFORM => self.transactions += 1,
            _ => {}
        }
        Ok(())
    }

    fn send(&mut self, kind: i32, zxid: i64, data: &[u8]) -> io::Result<()> {
        let length = i32::try_from(data.len()).map_err(io::Error::other)?;
        let no_identities = -1_i32;
        let fields = [
            &kind.to_be_bytes()[..],
            &zxid.to_be_bytes(),
            &length.to_be_bytes(),
            data,
            &no_identities.to_be_bytes(),
        ];
        self.socket.write_all(&fields.concat())
    }
}

/// Returns the type, zxid and length of the first packet, or `None` if it is incomplete. In packets from a leader, the
/// trailing list of identities is always empty.
fn first_packet(bytes: &[u8]) -> Option<(i32, i64, usize)> {
    let (kind, rest) = bytes.split_first_chunk()?;
    let (zxid, rest) = rest.split_first_chunk()?;
    let (length, rest) = rest.split_first_chunk()?;
    // A negative length stands for no data.
    let length = usize::try_from(i32::from_be_bytes(*length)).unwrap_or(0);
    let after = rest.get(length + size_of::<i32>()..)?;
    Some((
        i32::from_be_bytes(*kind),
        i64::from_be_bytes(*zxid),
        bytes.len() - after.len(),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packets_are_recognized_only_when_they_are_complete() {
        let ping = b"\0\0\0\x05\0\0\0\x01\0\0\0\x02\xff\xff\xff\xff\xff\xff\xff\xff";
        let inform = b"\0\0\0\x08\0\0\0\x01\0\0\0\x03\0\0\0\x02ab\xff\xff\xff\xff";
        for (bytes, kind, zxid) in [(&ping[..], PING, 0x1_0000_0002), (inform, INFORM, 0x1_0000_0003)] {
            assert_eq!(first_packet(&[bytes, ping].concat()), Some((kind, zxid, bytes.len())));
            assert!((0..bytes.len()).all(|end| first_packet(&bytes[..end]).is_none()));
        }
    }
}
