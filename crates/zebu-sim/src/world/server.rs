//! What the simulator knows about one server.

use super::*;

/// A server and its disk. The server's process may be stopped.
pub(super) struct Server {
    pub(super) sid: Sid,
    pub(super) disk: SimDisk,
    pub(super) kept: Rc<RefCell<Kept>>,
    pub(super) process: Option<Process>,
    /// The server process's connection to the leader.
    pub(super) leader_link: Option<LearnerId>,
    /// Increases with every restart of the server. Events that carry an older generation were meant for a previous
    /// process, and are ignored.
    pub(super) generation: u64,
    /// When the process's next wake-up is due.
    pub(super) wake_at: Option<u64>,
    pub(super) paused_until: u64,
    /// The sum of the pauses that the process has measured.
    pub(super) paused_ms: u64,
    /// What this server and the others send to each other arrives no earlier than this time.
    pub(super) unlinked_until: u64,
    /// The node thread is busy or blocked until this time.
    pub(super) busy_until: u64,
    /// The node thread holds the tree's lock until this time, so the connections' threads wait too.
    pub(super) locked_until: u64,
    /// End of the current disk stall. No data becomes durable before this time.
    pub(super) stalled_until: u64,
    /// The disk is nearly full until this time.
    pub(super) low_until: u64,
    /// The reserve of the disk is used up until this time.
    pub(super) exhausted_until: u64,
    /// The memory is nearly used up until this time.
    pub(super) lacks_memory_until: u64,
    /// How far the server's monotonic clock is ahead of simulation time, in milliseconds.
    pub(super) clock_ahead: u64,
    /// When the monotonic clock last jumped ahead.
    pub(super) jumped_at: u64,
    /// The end of the last pause, or of the last long piece of work.
    pub(super) woke_at: u64,
    /// The last time at which the server was not in contact with the newest leader.
    pub(super) absent_at: u64,
    /// The last time at which messages between the server and its leader were held up.
    pub(super) link_stalled_at: u64,
    /// When the last write to the log becomes durable.
    pub(super) logs_at: u64,
    /// The observer master from which the server last served.
    pub(super) master: Option<usize>,
    /// Until when this observer master counts as cut off, because it has lost an observer.
    pub(super) misses_observer_until: u64,
    /// When the server last received a tree or cut its log back.
    pub(super) reloaded_at: u64,
    /// Where the process had its state from when it last served.
    pub(super) source: Source,
    /// Sum of all adjustments to the server's wall clock, in milliseconds. Negative if the clock was set back overall.
    pub(super) wall_ahead: i64,
    /// Whether the server has ever been eligible to vote at startup. To be eligible, a server must either have its data
    /// or be part of a newly created ensemble.
    pub(super) was_trusted: bool,
    /// Whether the server was removed permanently.
    pub(super) is_gone: bool,
    /// Whether the server has served clients since its disk was last wiped.
    pub(super) is_refilled: bool,
    /// Whether the server has ever served clients.
    pub(super) has_served: bool,
    /// The state that the server has acknowledged, and therefore must keep on its disk.
    pub(super) durable: Durable,
    /// State that is specific to one implementation, zebu or Java ZooKeeper.
    pub(super) private: Private,
}

impl Server {
    /// Returns whether the server follows the rules of `docs/guarantees.md`.
    pub(super) const fn is_zebu(&self) -> bool {
        !self.private.is_java
    }

    pub(super) fn new(sid: Sid, disk: SimDisk, kept: Kept) -> Self {
        Self {
            sid,
            disk,
            kept: Rc::new(RefCell::new(kept)),
            process: None,
            leader_link: None,
            generation: 0,
            wake_at: None,
            paused_until: 0,
            paused_ms: 0,
            unlinked_until: 0,
            busy_until: 0,
            locked_until: 0,
            stalled_until: 0,
            low_until: 0,
            exhausted_until: 0,
            lacks_memory_until: 0,
            clock_ahead: 0,
            jumped_at: 0,
            woke_at: 0,
            absent_at: 0,
            link_stalled_at: 0,
            logs_at: 0,
            master: None,
            misses_observer_until: 0,
            reloaded_at: 0,
            source: Source::default(),
            wall_ahead: 0,
            was_trusted: false,
            is_gone: false,
            is_refilled: true,
            has_served: false,
            durable: Durable::default(),
            private: Private::default(),
        }
    }
}
