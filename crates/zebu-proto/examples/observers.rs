//! Simulates many observers, to measure how much time and memory they cost a leader. Prints a line whenever an observer
//! catches up.
//!
//! Usage: `cargo run --release -p zebu-proto --example observers -- ADDRESS COUNT STALLED AFTER`
//!
//! - `ADDRESS`: the leader's quorum port, or a follower's `observerMasterPort`.
//! - `COUNT`: the number of observers.
//! - `STALLED`: how many of the observers stop reading from their sockets once they have caught up.
//! - `AFTER`: the last zxid that the observers claim to have, as printed by `srvr`. Pass `0x0` to make them fetch the
//!   whole tree.

use std::error::Error;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};
use std::{env, io, thread};

use zebu_proto::quorum::{
    ConfigVersion, LeaderMessage, LearnerInfo, LearnerMessage, QuorumPacket, SnapshotPart, SnapshotStream,
};
use zebu_proto::{Epoch, Sid, Zxid};

type Failure = Box<dyn Error + Send + Sync>;

/// Server id of the first simulated observer. Higher than any real server's id in a test.
const FIRST_SID: i64 = 1001;
const PACKET_BYTES_MAX: usize = 64 << 20;
const RECONNECT_DELAY: Duration = Duration::from_millis(500);

struct Observer {
    sid: Sid,
    stalls: bool,
    last_zxid: Zxid,
    epoch: Epoch,
    bytes: u64,
}

/// Received bytes that have not been decoded yet.
struct Received {
    socket: TcpStream,
    buffer: Vec<u8>,
    taken: usize,
}

impl Received {
    fn more(&mut self) -> io::Result<usize> {
        self.buffer.drain(..self.taken);
        self.taken = 0;
        let before = self.buffer.len();
        self.buffer.resize(before + (64 << 10), 0);
        let read = self.socket.read(&mut self.buffer[before..]);
        self.buffer.truncate(before + *read.as_ref().unwrap_or(&0));
        match read {
            Ok(0) => Err(io::ErrorKind::UnexpectedEof.into()),
            read => read,
        }
    }
}

impl Observer {
    fn run(&mut self, address: &str) -> Result<(), Failure> {
        let socket = TcpStream::connect(address)?;
        let mut sending = socket.try_clone()?;
        let mut received = Received {
            socket,
            buffer: Vec::new(),
            taken: 0,
        };
        let mut send = |message: &LearnerMessage<&[u8]>| sending.write_all(&message.to_vec());
        let started = Instant::now();
        send(&LearnerMessage::ObserverInfo {
            accepted_epoch: self.epoch,
            info: LearnerInfo::new(self.sid, ConfigVersion(0)),
        })?;
        loop {
            let unread = &received.buffer[received.taken..];
            let Some((packet, used)) = QuorumPacket::decode(unread, PACKET_BYTES_MAX)? else {
                self.bytes += received.more()? as u64;
                continue;
            };
            let message = LeaderMessage::decode(&packet)?;
            let mut tree_follows = false;
            match message {
                LeaderMessage::LeaderInfo { epoch, .. } => {
                    self.epoch = epoch;
                    send(&LearnerMessage::AckEpoch {
                        last_zxid: self.last_zxid,
                        current_epoch: Some(self.last_zxid.epoch()),
                    })?;
                }
                LeaderMessage::Snap { zxid } => {
                    self.last_zxid = zxid;
                    tree_follows = true;
                }
                LeaderMessage::NewLeader { epoch, .. } => send(&LearnerMessage::Ack {
                    zxid: Zxid::epoch_start(epoch),
                })?,
                LeaderMessage::UpToDate => {
                    let took_ms = started.elapsed().as_millis();
                    println!(
                        "{} has the history up to {} after {took_ms} ms, {} bytes",
                        self.sid, self.last_zxid, self.bytes
                    );
                    send(&LearnerMessage::Ack {
                        zxid: Zxid::epoch_start(self.epoch),
                    })?;
                    if self.stalls {
                        loop {
                            thread::park();
                        }
                    }
                }
                LeaderMessage::Commit { zxid } | LeaderMessage::Inform { zxid, .. } => self.last_zxid = zxid,
                LeaderMessage::Ping { zxid } => send(&LearnerMessage::Ping {
                    zxid,
                    sessions: Vec::new(),
                })?,
                _ => {}
            }
            received.taken += used;
            if tree_follows {
                self.skip_tree(&mut received)?;
            }
        }
    }

    fn skip_tree(&mut self, received: &mut Received) -> Result<(), Failure> {
        let mut stream = SnapshotStream::new(PACKET_BYTES_MAX);
        loop {
            match stream.decode(&received.buffer[received.taken..])? {
                Some((part, used)) => {
                    let is_end = matches!(part, SnapshotPart::End);
                    received.taken += used;
                    if is_end {
                        return Ok(());
                    }
                }
                None => self.bytes += received.more()? as u64,
            }
        }
    }
}

fn main() -> Result<(), Failure> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [address, count, stalled, after] = &arguments[..] else {
        return Err("usage: observers ADDRESS COUNT STALLED AFTER".into());
    };
    let (count, stalled): (i64, i64) = (count.parse()?, stalled.parse()?);
    let after = Zxid(i64::from_str_radix(after.trim_start_matches("0x"), 16)?);
    let threads: Vec<_> = (0..count)
        .map(|number| {
            let address = address.clone();
            thread::spawn(move || {
                let mut observer = Observer {
                    sid: Sid(FIRST_SID + number),
                    stalls: number < stalled,
                    last_zxid: after,
                    epoch: after.epoch(),
                    bytes: 0,
                };
                loop {
                    if let Err(error) = observer.run(&address) {
                        println!("{} connects again: {error}", observer.sid);
                    }
                    thread::sleep(RECONNECT_DELAY);
                }
            })
        })
        .collect();
    for thread in threads {
        let _ = thread.join();
    }
    Ok(())
}
