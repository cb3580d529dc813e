//! Shares a [`Pool`] among the threads: wakes the waiters that get room, and closes the holders that the pool names.
//!
//! The lock of a room is the last in every order. No [`Party`] is called while it is held.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use zebu_node::{Advance, Pace, Pool, TicketId, Wish};
use zebu_proto::Millis;

use crate::base::clock::Clock;

/// Somebody who waits for room, or holds it.
pub(crate) trait Party: Send + Sync {
    fn advance(&self) -> Advance;

    /// Returns [`Advance::moved`]. This must take no lock.
    fn moved(&self) -> u64;

    /// Tells the party that it has got its room.
    fn wake(&self);

    /// Ends the transfer, because the party is too slow.
    fn close(&self);

    /// Returns how much of a request that waits for room has arrived, read or not.
    fn arrived_bytes(&self) -> usize {
        0
    }

    /// Remembers how fast a transfer was.
    fn note_pace(&self, _pace: Pace) {}
}

/// Work that is never broken off.
#[derive(Default)]
pub(crate) struct Work(Arc<Notify>);

impl Party for Work {
    fn advance(&self) -> Advance {
        Advance {
            is_held_up: true,
            ..Advance::default()
        }
    }

    fn moved(&self) -> u64 {
        0
    }

    fn wake(&self) {
        self.0.notify_one();
    }

    fn close(&self) {}
}

/// The room in one buffer.
pub(crate) struct Room {
    state: Mutex<State>,
    /// The bytes in the buffer that the pool does not count.
    others: Vec<Arc<AtomicUsize>>,
    has_waiters: AtomicBool,
    clock: Clock,
    /// Is told when the first waiter comes.
    referee: Arc<Notify>,
}

struct State {
    pool: Pool,
    seats: HashMap<TicketId, Arc<Seat>>,
}

struct Seat {
    party: Box<dyn Party>,
    is_granted: AtomicBool,
}

/// A place in the queue, and later the room itself, until the ticket is dropped.
pub(crate) struct Ticket {
    room: Arc<Room>,
    id: TicketId,
    seat: Arc<Seat>,
}

impl Room {
    pub(super) fn new(pool: Pool, others: Vec<Arc<AtomicUsize>>, clock: Clock, referee: &Arc<Notify>) -> Arc<Self> {
        let seats = HashMap::new();
        Arc::new(Self {
            state: Mutex::new(State { pool, seats }),
            others,
            has_waiters: AtomicBool::new(false),
            clock,
            referee: referee.clone(),
        })
    }

    pub(super) fn resize(&self, capacity: usize) {
        self.change(0, |state, _, _| state.pool.resize(capacity));
    }

    pub(crate) fn has_waiters(&self) -> bool {
        self.has_waiters.load(Ordering::Relaxed)
    }

    /// Asks for room. `counted` bytes of the wish are in the buffer already, and are taken back unless the room is granted.
    pub(crate) fn ask(self: &Arc<Self>, party: impl Party + 'static, wish: Wish, counted: usize) -> Ticket {
        let ticket = self.issue(party, counted, |pool, now| pool.ask(wish, now));
        if wish.can_be_probed && !ticket.is_granted() {
            let arrived_bytes = ticket.seat.party.arrived_bytes();
            self.change(0, |state, _, now| state.pool.probe(ticket.id, arrived_bytes, now));
        }
        ticket
    }

    /// Waits for room for the server's own work, which overtakes nobody.
    pub(crate) async fn reserve(self: &Arc<Self>, bytes: usize) -> Ticket {
        let (work, mut wish) = (Work::default(), Wish::new(bytes, self.clock.mono()));
        wish.pace = Some(Pace::STILL);
        let granted = work.0.clone();
        let ticket = self.ask(work, wish, 0);
        if !ticket.is_granted() {
            granted.notified().await;
        }
        ticket
    }

    /// See [`Pool::adopt`].
    pub(crate) fn adopt(self: &Arc<Self>, party: impl Party + 'static) -> Ticket {
        let moved = party.moved();
        self.issue(party, 0, |pool, now| pool.adopt(moved, now))
    }

    /// Serves the waiters, because bytes that the pool does not count have left the buffer.
    pub(crate) fn note_freed(&self) {
        if self.has_waiters() {
            self.change(0, |_, _, _| {});
        }
    }

    /// Looks how far everybody has come, and closes the holders that must make room.
    pub(crate) fn review(&self) {
        let state = self.state.lock();
        let with_seat = |id| (id, state.seats[&id].clone());
        let holders = Vec::from_iter(state.pool.holders().map(with_seat));
        let unprobed = Vec::from_iter(state.pool.unprobed().map(with_seat));
        drop(state);
        let advance = Vec::from_iter(holders.iter().map(|(id, seat)| (*id, seat.party.advance())));
        let arrivals = Vec::from_iter(unprobed.iter().map(|(id, seat)| (*id, seat.party.arrived_bytes())));
        let victims = self.change(0, |State { pool, seats }, others, now| {
            advance
                .into_iter()
                .for_each(|(id, advance)| pool.observe(id, advance, now));
            arrivals.into_iter().for_each(|(id, bytes)| pool.probe(id, bytes, now));
            Vec::from_iter(pool.review(others, now).iter().map(|id| seats[id].clone()))
        });
        victims.iter().for_each(|seat| seat.party.close());
    }

    fn issue(
        self: &Arc<Self>,
        party: impl Party + 'static,
        counted: usize,
        enter: impl FnOnce(&mut Pool, Millis) -> TicketId,
    ) -> Ticket {
        let seat = Arc::new(Seat {
            party: Box::new(party),
            is_granted: AtomicBool::new(false),
        });
        let mut state = self.state.lock();
        let id = enter(&mut state.pool, self.clock.mono());
        state.seats.insert(id, seat.clone());
        // The caller sees its own grant, and needs no waking.
        self.serve(state, counted, Some(id));
        let room = self.clone();
        Ticket { room, id, seat }
    }

    /// Changes the pool, and serves whom that allows. `change` gets the bytes that the pool does not count, and the time.
    fn change<T>(&self, counted: usize, change: impl FnOnce(&mut State, usize, Millis) -> T) -> T {
        let mut state = self.state.lock();
        let result = change(&mut state, self.others(counted), self.clock.mono());
        self.serve(state, 0, None);
        result
    }

    fn others(&self, counted: usize) -> usize {
        let bytes = self.others.iter().map(|bytes| bytes.load(Ordering::Relaxed));
        bytes.sum::<usize>().saturating_sub(counted)
    }

    fn serve(&self, mut state: MutexGuard<'_, State>, counted: usize, awake: Option<TicketId>) {
        let mut sleepers = Vec::new();
        while state.pool.waiting() > 0
            && let Some(id) = state.pool.grant(self.others(counted), self.clock.mono())
        {
            let seat = &state.seats[&id];
            seat.is_granted.store(true, Ordering::Release);
            sleepers.extend((Some(id) != awake).then(|| seat.clone()));
        }
        let has_waiters = state.pool.waiting() > 0;
        let had_waiters = self.has_waiters.swap(has_waiters, Ordering::Relaxed);
        drop(state);
        sleepers.iter().for_each(|seat| seat.party.wake());
        if has_waiters && !had_waiters {
            self.referee.notify_one();
        }
    }
}

impl Ticket {
    pub(crate) fn is_granted(&self) -> bool {
        self.seat.is_granted.load(Ordering::Acquire)
    }

    /// See [`Pool::fill`]. The `bytes` are in the buffer already, and must be taken back if this returns `false`.
    pub(crate) fn fill(&self, bytes: usize, is_complete: bool) -> bool {
        self.is_granted()
            && self.room.change(bytes, |state, others, now| {
                let fits = state.pool.fill(self.id, bytes, is_complete, others, now);
                self.seat.is_granted.store(fits, Ordering::Release);
                fits
            })
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let moved = self.seat.party.moved();
        let shown = self.room.change(0, |state, _, now| {
            state.seats.remove(&self.id);
            state.pool.leave(self.id, moved, now)
        });
        shown.into_iter().for_each(|pace| self.seat.party.note_pace(pace));
    }
}
