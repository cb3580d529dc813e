//! The thread that receives committed transactions, and its queue to the recorder.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use zebu_proto::Zxid;
use zebu_proto::txn::{TxnHeader, TxnRecord};
use zebu_tree::Tree;

use super::Metrics;
use super::clock::steady_ms;
use crate::archive::{Identity, LastTxn};

/// Most bytes that wait for the store: four minutes of 5,000 small writes a second. At the limit the feed disconnects,
/// so that nothing piles up on the leader, and resumes when half is stored.
pub(super) const QUEUE_BYTES_MAX: usize = 256 << 20;
/// Memory that an entry takes besides its content.
const ENTRY_BYTES: usize = 64;
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// Why a connection has ended. The feed treats all causes alike.
pub(super) type Ended = Box<dyn std::error::Error>;

/// Times are those of [`steady_ms`].
pub(super) enum Event {
    /// A connection to a leader begins. A zebu leader names its ensemble.
    Leader(Option<Identity>),
    /// The quorum addresses of the ensemble.
    Servers(Vec<String>),
    /// A committed state that was current at this time. Nothing is known about its relation to earlier events.
    Tree(Box<Tree>, i64),
    /// Committed transactions that directly follow the last event, or the position at which the feed began, and when
    /// they were received.
    Txns(Vec<Vec<u8>>, i64),
    /// Nothing more was committed until this time.
    Current(i64),
    /// An attempt has failed. The feed tries again.
    Failed(String),
    /// The history cannot be continued. The feed asks for the whole tree.
    Broken(String),
}

impl Event {
    fn bytes(&self) -> usize {
        match self {
            Self::Txns(txns, _) => txns.iter().map(|txn| txn.len() + ENTRY_BYTES).sum(),
            Self::Failed(text) | Self::Broken(text) => text.len() + ENTRY_BYTES,
            Self::Leader(_) | Self::Servers(_) | Self::Tree(..) | Self::Current(_) => ENTRY_BYTES,
        }
    }
}

/// Where to resume. Zxids alone prove nothing, since every ensemble counts alike. So the feed asks for its last
/// transaction again, and compares.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Position {
    Txn(LastTxn),
    /// The last transaction is known only by the digest that it led to.
    Snapshot {
        zxid: Zxid,
        digest: u64,
    },
    /// A tree has shown that the servers have this history, and transactions after this zxid.
    After(Zxid),
}

impl Position {
    pub(super) fn of_tree(tree: &Tree) -> Self {
        Self::Snapshot {
            zxid: tree.last_zxid(),
            digest: tree.digest(),
        }
    }

    /// Returns the zxid after which transactions are asked for, or `None` if none could prove the position.
    pub(super) fn before(self) -> Option<Zxid> {
        match self {
            Self::Txn(last) => Some(last.after),
            Self::Snapshot { zxid, .. } => (zxid.counter() > 0).then(|| Zxid(zxid.0 - 1)),
            Self::After(zxid) => Some(zxid),
        }
    }

    pub(super) fn is_at(self, txn: &[u8]) -> bool {
        match self {
            Self::Txn(last) => last == identify(last.after, txn),
            Self::Snapshot { zxid, digest } => TxnRecord::decode(txn)
                .is_ok_and(|txn| txn.header.zxid == zxid && txn.digest.is_some_and(|found| found.tree == digest)),
            Self::After(_) => false,
        }
    }
}

pub(super) fn identify(after: Zxid, txn: &[u8]) -> LastTxn {
    LastTxn {
        after,
        header_crc32: crc32fast::hash(txn.get(..TxnHeader::BYTES).unwrap_or(txn)),
    }
}

#[derive(Default)]
struct Load {
    bytes: AtomicUsize,
    has_tree: AtomicBool,
}

/// The recorder's end of the queue. After it is dropped, the thread ends at its next event.
pub(super) struct Feed {
    events: mpsc::Receiver<Event>,
    load: Arc<Load>,
}

impl Feed {
    /// Starts a thread that calls `connect` again and again.
    pub(super) fn start(
        position: Option<Position>,
        metrics: Arc<Metrics>,
        mut connect: impl FnMut(&mut Outlet) -> Ended + Send + 'static,
    ) -> Self {
        let (feed, mut outlet) = Self::pair(position, metrics);
        std::thread::spawn(move || {
            let mut pause = PAUSE_MIN;
            while Arc::strong_count(&outlet.load) > 1 {
                if outlet.load.bytes.load(Relaxed) < QUEUE_BYTES_MAX / 2 && !outlet.load.has_tree.load(Relaxed) {
                    let had_position = outlet.position.is_some();
                    let ended = connect(&mut outlet).to_string();
                    let is_broken = had_position && outlet.position.is_none();
                    let was_connected = outlet.metrics.is_connected.swap(false, Relaxed);
                    // Grow slowly: after an election, a Java leader remembers only its last 500 transactions.
                    pause = if was_connected {
                        PAUSE_MIN
                    } else {
                        (pause + pause / 20).min(PAUSE_MAX)
                    };
                    // The loop notices a full or closed queue.
                    let _ = outlet.send(if is_broken {
                        Event::Broken(ended)
                    } else {
                        Event::Failed(ended)
                    });
                }
                std::thread::sleep(pause);
            }
        });
        feed
    }

    pub(super) fn pair(position: Option<Position>, metrics: Arc<Metrics>) -> (Self, Outlet) {
        let (sender, events) = mpsc::channel();
        let load = Arc::<Load>::default();
        (
            Self {
                events,
                load: load.clone(),
            },
            Outlet {
                position,
                metrics,
                sender,
                load,
            },
        )
    }

    pub(super) fn next(&self, within: Duration) -> Option<Event> {
        let event = self.events.recv_timeout(within);
        assert!(
            !matches!(event, Err(mpsc::RecvTimeoutError::Disconnected)),
            "the feed has panicked"
        );
        let event = event.ok()?;
        self.load.bytes.fetch_sub(event.bytes(), Relaxed);
        if let Event::Tree(..) = event {
            self.load.has_tree.store(false, Relaxed);
        }
        Some(event)
    }
}

/// The feed's end of the queue.
pub(super) struct Outlet {
    /// The end of what was queued. `None` asks for the whole tree.
    pub(super) position: Option<Position>,
    pub(super) metrics: Arc<Metrics>,
    sender: mpsc::Sender<Event>,
    load: Arc<Load>,
}

impl Outlet {
    /// Queues an event without waiting. After an error the event is queued too, but the caller must disconnect.
    pub(super) fn send(&mut self, event: Event) -> Result<(), Ended> {
        match &event {
            Event::Tree(tree, _) => {
                self.position = Some(Position::of_tree(tree));
                self.load.has_tree.store(true, Relaxed);
            }
            Event::Txns(..) | Event::Current(_) => self.metrics.is_connected.store(true, Relaxed),
            Event::Leader(_) | Event::Servers(_) | Event::Failed(_) | Event::Broken(_) => {}
        }
        let queued = self.load.bytes.fetch_add(event.bytes(), Relaxed);
        self.sender.send(event).map_err(|_| "the backup has ended")?;
        match queued < QUEUE_BYTES_MAX {
            true => Ok(()),
            false => Err("the target is slower than the servers".into()),
        }
    }

    /// Queues the transactions of a batch, and empties it.
    pub(super) fn send_batch(&mut self, batch: &mut Batch) -> Result<(), Ended> {
        let Some(last) = batch.txns.last() else { return Ok(()) };
        self.position = Some(Position::Txn(identify(batch.before_last, last)));
        batch.bytes = 0;
        self.send(Event::Txns(std::mem::take(&mut batch.txns), steady_ms()))
    }

    /// Makes the next attempt ask for the whole tree.
    pub(super) fn start_over(&mut self, why: impl std::fmt::Display) -> Ended {
        self.position = None;
        format!("{why}; reading the whole tree").into()
    }
}

/// Transactions that are not queued yet.
pub(super) struct Batch {
    txns: Vec<Vec<u8>>,
    before_last: Zxid,
    pub(super) last: Zxid,
    pub(super) bytes: usize,
}

impl Batch {
    pub(super) const fn after(last: Zxid) -> Self {
        Self {
            txns: Vec::new(),
            before_last: last,
            last,
            bytes: 0,
        }
    }

    pub(super) fn push(&mut self, zxid: Zxid, txn: Vec<u8>) {
        self.before_last = std::mem::replace(&mut self.last, zxid);
        self.bytes += txn.len() + ENTRY_BYTES;
        self.txns.push(txn);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_queue_ends_the_connection_without_waiting_or_losing_an_event() {
        let (feed, mut outlet) = Feed::pair(None, Arc::default());
        outlet.send(Event::Txns(vec![vec![0; QUEUE_BYTES_MAX]], 0)).unwrap();
        assert!(outlet.send(Event::Current(1)).is_err());
        assert_eq!(std::iter::from_fn(|| feed.next(Duration::ZERO)).count(), 2);
        outlet.send(Event::Current(2)).unwrap();
    }
}
