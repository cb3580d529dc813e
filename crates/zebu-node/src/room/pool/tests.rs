//! Runs clients of many speeds against one pool, and checks its guarantees.

use alloc::vec::Vec;

use super::*;

const STEP_MS: u64 = 10;
const MIB: usize = 1 << 20;
const SOCKET_BYTES: usize = 128 << 10;
const FAST: u64 = 30 << 20;
/// A healthy client has its room and has finished within this time.
const SERVED_WITHIN_MS: u64 = 4000;

/// The size of the pool and of a transfer: many fit, two fit beside a free lane, and only one fits.
const SIZES: [[usize; 2]; 4] = [
    [8 * MIB, MIB],
    [21 * MIB, 6 * MIB],
    [21 * MIB, 300_000],
    [5 * MIB, 6 * MIB],
];

#[derive(Clone, Copy, Debug, Default)]
struct Client {
    bytes: usize,
    /// Bytes per second.
    rate: u64,
    /// When the client next asks, and how many more transfers it makes.
    due_ms: u64,
    transfers: u32,
    /// The time between two transfers, and before a retry.
    rest_ms: u64,
    /// The client stands still for this time after each grant.
    pause_ms: u64,
    /// Whether each transfer has a new connection and session.
    is_always_new: bool,
    pace: Option<Pace>,
    ticket: Option<TicketId>,
    granted_ms: Option<u64>,
    left: usize,
    moved: u64,
    closures: u32,
    longest_ms: u64,
}

impl Client {
    fn new(bytes: usize, rate: u64, due_ms: u64) -> Self {
        Self {
            bytes,
            rate,
            due_ms,
            transfers: 1,
            ..Self::default()
        }
    }
}

struct Model {
    pool: Pool,
    clients: Vec<Client>,
    /// The clients that have a ticket.
    seats: BTreeMap<TicketId, usize>,
    /// Bytes per second of the link that all holders share.
    link: u64,
    /// Whether the clients send, so that their sockets fill while they wait.
    is_upload: bool,
    now: Millis,
}

impl Model {
    fn new(capacity: usize, clients: impl IntoIterator<Item = Client>) -> Self {
        Self {
            pool: Pool::new(capacity),
            clients: clients.into_iter().collect(),
            seats: BTreeMap::new(),
            link: u64::MAX,
            is_upload: false,
            now: Millis(0),
        }
    }

    /// Runs until the clients from `first` on have made all their transfers.
    fn run(&mut self, first: usize, within_ms: u64) -> &[Client] {
        while let Some(client) = self.clients[first..].iter().find(|client| client.transfers > 0) {
            let (capacity, other) = (self.pool.capacity, &self.clients[0]);
            assert!(
                self.now.0 < within_ms,
                "in {capacity} bytes beside {other:?}, {client:?} has not finished"
            );
            self.now = self.now.plus(STEP_MS);
            self.ask();
            self.transfer();
            if self.now.0.is_multiple_of(100) {
                self.review();
            }
        }
        &self.clients[first..]
    }

    fn ask(&mut self) {
        for index in 0..self.clients.len() {
            let client = &mut self.clients[index];
            if client.ticket.is_none() && client.transfers > 0 && client.due_ms <= self.now.0 {
                let mut wish = Wish::new(client.bytes, self.now);
                (wish.pace, wish.moved) = (client.pace.filter(|_| !client.is_always_new), client.moved);
                wish.can_be_probed = self.is_upload;
                let id = self.pool.ask(wish, self.now);
                (client.ticket, client.left, client.due_ms) = (Some(id), client.bytes, self.now.0);
                self.seats.insert(id, index);
                self.serve();
                self.probe(id);
                self.serve();
            }
        }
    }

    /// Returns the bytes that a waiter has sent: those that announce a large request, and what its socket has taken since.
    fn sent_ahead(&self, id: TicketId) -> usize {
        let client = &self.clients[self.seats[&id]];
        let sent = (16 << 10) + client.rate * (self.now.0 - client.due_ms + STEP_MS) / 1000;
        usize::try_from(sent).unwrap().min(SOCKET_BYTES).min(client.bytes)
    }

    fn probe(&mut self, id: TicketId) {
        self.pool.probe(id, self.sent_ahead(id), self.now);
    }

    fn serve(&mut self) {
        while let Some(id) = self.pool.grant(0, self.now) {
            let ahead = if self.is_upload { self.sent_ahead(id) } else { 0 };
            let client = &mut self.clients[self.seats[&id]];
            (client.left, client.moved) = (client.left - ahead, client.moved + ahead as u64);
            client.granted_ms = Some(self.now.0);
        }
        let held: usize = self.pool.holders().map(|id| self.clients[self.seats[&id]].bytes).sum();
        assert!(held <= self.pool.capacity || self.pool.holders().count() == 1);
    }

    fn transfer(&mut self) {
        let holders = Vec::from_iter(self.pool.holders());
        for id in &holders {
            let client = &mut self.clients[self.seats[id]];
            if client
                .granted_ms
                .is_some_and(|granted| self.now.0 > granted + client.pause_ms)
            {
                let rate = client.rate.min(self.link / holders.len() as u64);
                let bytes = client.left.min(usize::try_from(rate * STEP_MS / 1000).unwrap());
                (client.left, client.moved) = (client.left - bytes, client.moved + bytes as u64);
            }
            if client.left == 0 {
                client.transfers -= 1;
                client.longest_ms = client.longest_ms.max(self.now.0 - client.due_ms);
                self.leave(*id);
            }
        }
    }

    fn review(&mut self) {
        for id in Vec::from_iter(self.pool.holders()) {
            let Client { left, moved, .. } = self.clients[self.seats[&id]];
            let advance = Advance {
                left,
                moved,
                ..Advance::default()
            };
            self.pool.observe(id, advance, self.now);
        }
        for id in Vec::from_iter(self.pool.unprobed()) {
            self.probe(id);
        }
        for id in self.pool.review(0, self.now) {
            self.clients[self.seats[&id]].closures += 1;
            self.leave(id);
        }
        self.serve();
    }

    fn leave(&mut self, id: TicketId) {
        let client = &mut self.clients[self.seats.remove(&id).unwrap()];
        client.pace = self.pool.leave(id, client.moved, self.now).or(client.pace);
        (client.ticket, client.granted_ms, client.due_ms) = (None, None, self.now.0 + client.rest_ms);
        self.serve();
    }

    fn closures(&self) -> u32 {
        self.clients.iter().map(|client| client.closures).sum()
    }
}

/// Returns clients that arrive one after the other.
fn crowd(count: u64, gap_ms: u64, like: Client) -> impl Iterator<Item = Client> {
    (0..count).map(move |number| Client {
        due_ms: like.due_ms + number * gap_ms,
        ..like
    })
}

/// Returns a healthy client that makes five transfers, from `due_ms` on.
fn healthy(bytes: usize, due_ms: u64, is_always_new: bool) -> Client {
    Client {
        transfers: 5,
        rest_ms: 1300,
        is_always_new,
        pace: Some(Pace(FAST.try_into().unwrap())),
        ..Client::new(bytes, FAST, due_ms)
    }
}

fn assert_served(model: &mut Model, first: usize, what: impl core::fmt::Debug) {
    for client in model.run(first, 100_000) {
        let seen = (client.longest_ms, client.closures);
        assert!(seen.0 < SERVED_WITHIN_MS && seen.1 == 0, "{what:?}: {seen:?}");
    }
}

#[test]
fn healthy_client_is_served_in_time_beside_any_number_of_slow_ones() {
    for [capacity, bytes] in SIZES {
        for (count, rate) in [10, 1000]
            .into_iter()
            .flat_map(|n| [0, 5000, 100_000, 2 << 20].map(|rate| (n, rate)))
        {
            for (is_new, due_ms) in [false, true]
                .into_iter()
                .flat_map(|kind| [1700, 3100, 9000].map(|due| (kind, due)))
            {
                let slow = Client {
                    transfers: u32::MAX,
                    ..Client::new(bytes, rate, 0)
                };
                let clients = crowd(count, 1, slow).chain([healthy(bytes, due_ms, is_new)]);
                let case = (capacity, bytes, count, rate, is_new, due_ms);
                assert_served(&mut Model::new(capacity, clients), count.try_into().unwrap(), case);
            }
        }
    }
}

#[test]
fn known_client_is_served_in_time_while_slow_ones_keep_arriving() {
    for [capacity, bytes] in SIZES {
        for (gap_ms, rate) in [50, 700, 4000]
            .into_iter()
            .flat_map(|gap| [0, 60_000].map(|rate| (gap, rate)))
        {
            let slow = Client {
                is_always_new: true,
                ..Client::new(bytes, rate, 0)
            };
            let clients = crowd(500, gap_ms, slow).chain([healthy(bytes, 20_000, false)]);
            assert_served(&mut Model::new(capacity, clients), 500, (capacity, bytes, gap_ms, rate));
        }
    }
}

#[test]
fn clients_with_short_transfers_are_not_taken_for_the_slow_ones_between_which_they_arrive() {
    for [capacity, bytes] in [[8 * MIB, MIB], [11 * MIB, 6 * MIB]] {
        let poller = Client {
            transfers: 20,
            rest_ms: 500,
            ..Client::new(44_000, FAST, 0)
        };
        let clients = crowd(100, 500, Client::new(bytes, 100_000, 0)).chain(crowd(5, 100, poller));
        assert_served(&mut Model::new(capacity, clients), 100, (capacity, bytes));
    }
}

#[test]
fn healthy_client_is_served_in_time_after_a_fast_crowd_has_frozen() {
    for [capacity, bytes] in SIZES {
        let frozen = Client {
            rate: 0,
            rest_ms: 1_000_000,
            ..healthy(bytes, 0, false)
        };
        let clients = crowd(300, 1, frozen).chain([healthy(bytes, 2000, false)]);
        assert_served(&mut Model::new(capacity, clients), 300, (capacity, bytes));
    }
}

/// After a loss of packets, all senders of a crowd have failed the probe, and TCP makes some stand still for minutes.
#[test]
fn frozen_members_of_a_crowd_make_way_as_fast_as_the_others_pass() {
    let [frozen, recovered] = [0, FAST].map(|rate| Client {
        rest_ms: 1_000_000,
        pace: Some(Pace::STILL),
        ..Client::new(200_000, rate, 0)
    });
    let mut model = Model::new(4 * MIB, crowd(200, 10, frozen).chain(crowd(400, 5, recovered)));
    assert!(model.run(200, 100_000).iter().all(|client| client.closures == 0));

    let mut model = Model::new(4 * MIB, crowd(200, 3, frozen).chain([Client::new(1, FAST, 30_000)]));
    model.run(200, 100_000);
    assert!(model.closures() <= 20, "nobody has passed, so few are tried at a time");
}

#[test]
fn first_waiters_do_not_starve_while_the_latest_ones_are_frozen() {
    let frozen = |due_ms| Client {
        rest_ms: 1_000_000,
        ..Client::new(200_000, 0, due_ms)
    };
    let others = crowd(20, 1, frozen(0)).chain(crowd(200, 1, frozen(200)));
    let mut model = Model::new(4 * MIB, others.chain(crowd(100, 1, Client::new(200_000, FAST, 50))));
    assert!(model.run(220, 60_000).iter().all(|client| client.closures == 0));
}

#[test]
fn newcomer_right_behind_a_slow_crowd_is_tried() {
    let clients = crowd(100, 1, Client::new(MIB, 60_000, 0)).chain([Client::new(MIB, FAST, 110)]);
    assert_served(&mut Model::new(8 * MIB, clients), 100, ());
}

#[test]
fn equally_slow_crowd_finishes_and_nobody_is_closed() {
    for [capacity, bytes] in SIZES {
        for (rate, pause_ms) in [(100_000, 0), (1 << 20, 0), (FAST, 2000)] {
            let slow = Client {
                transfers: 2,
                pause_ms,
                ..Client::new(bytes, rate, 0)
            };
            let mut model = Model::new(capacity, crowd(10, 3, slow));
            model.run(0, 1_300_000);
            assert_eq!(model.closures(), 0, "{capacity} {bytes} {rate}");
        }
    }
}

#[test]
fn equally_slow_newcomers_finish_although_they_displace_each_other_and_retry() {
    for [capacity, bytes] in SIZES {
        for rest_ms in [0, 900, 5000] {
            let slow = Client {
                is_always_new: true,
                rest_ms,
                ..Client::new(bytes, bytes as u64 / 20, 0)
            };
            // Twice the time of one transfer after the other.
            Model::new(capacity, crowd(12, 1100, slow)).run(0, 480_000);
        }
    }
}

#[test]
fn crowd_on_a_full_link_loses_nobody_although_each_has_been_fast_alone() {
    for [capacity, bytes] in SIZES {
        for is_new in [false, true] {
            let link = 1 << 20;
            let alone = Client {
                pace: (!is_new).then_some(Pace(1 << 20)),
                ..Client::new(bytes, FAST, 0)
            };
            let mut model = Model::new(capacity, crowd(100, 20, alone));
            model.link = link;
            model.run(0, 110 * 1000 * bytes as u64 / link);
            assert_eq!(model.closures(), 0, "{capacity} {bytes} {is_new}");
        }
    }
}

#[test]
fn slow_client_does_not_starve_beside_fast_ones_that_never_rest() {
    for [capacity, bytes] in [[8 * MIB, MIB], [21 * MIB, 6 * MIB]] {
        let fast = Client {
            transfers: u32::MAX,
            rest_ms: 0,
            ..healthy(bytes, 0, false)
        };
        let clients = crowd(30, 1, fast).chain(crowd(10, 1, Client::new(bytes, bytes as u64 / 10, 500)));
        let mut model = Model::new(capacity, clients);
        model.run(30, 200_000);
        assert!(model.clients[..30].iter().all(|client| client.closures == 0));
    }
}

#[test]
fn sender_that_trickles_is_known_as_slow_before_it_gets_room() {
    let mut pool = Pool::new(3 * MIB);
    let mut ask = |at| {
        let wish = Wish {
            can_be_probed: true,
            ..Wish::new(MIB, Millis(at))
        };
        pool.ask(wish, Millis(at))
    };
    let [first, second, slow, fast] = [0, 0, 5000, 5000].map(&mut ask);
    let grants = |pool: &mut Pool, at| Vec::from_iter(core::iter::from_fn(|| pool.grant(0, Millis(at))));
    assert_eq!(grants(&mut pool, 5000), [first, second]);
    pool.probe(slow, 30_000, Millis(5300));
    assert_eq!(grants(&mut pool, 5300), []);
    pool.probe(fast, 100_000, Millis(5300));
    assert_eq!(grants(&mut pool, 5300), [fast]);
}

#[test]
fn new_senders_are_served_in_time_while_slow_senders_of_all_kinds_keep_arriving() {
    // The least rate in KB/s and the least size in KB, each with the width of its range.
    let kinds = [
        ([100, 1], [500, 1]),
        ([130, 1], [500, 1]),
        ([300, 1], [1000, 1]),
        ([20, 380], [100, 900]),
    ];
    let crowds = [(30, 500), (100, 150), (1000, 20)];
    for (capacity, rate) in [4 * MIB, 8 * MIB]
        .into_iter()
        .flat_map(|bytes| [(bytes, FAST), (bytes, 1 << 20)])
    {
        for ((rates, sizes), (count, gap_ms)) in kinds.into_iter().flat_map(|kind| crowds.map(|crowd| (kind, crowd))) {
            let slow = (0..count).map(|number| {
                // Multiples of primes spread the values over their ranges.
                let (size, rate) = (sizes[0] + number * 577 % sizes[1], rates[0] + number * 163 % rates[1]);
                Client {
                    transfers: u32::MAX,
                    ..Client::new(usize::try_from(1000 * size).unwrap(), 1000 * rate, number * gap_ms)
                }
            });
            let mut model = Model::new(capacity, slow.chain(crowd(60, 700, Client::new(500_000, rate, 30))));
            model.is_upload = true;
            assert_served(
                &mut model,
                count.try_into().unwrap(),
                (capacity, rate, rates, sizes, count),
            );
        }
    }
}

#[test]
fn reply_that_outgrows_the_pool_waits_again_in_its_place() {
    let (mut pool, now) = (Pool::new(12 * MIB), Millis(0));
    let [growing, later] = [MIB, 7 * MIB].map(|bytes| {
        let mut wish = Wish::new(bytes, now);
        wish.pace = Some(Pace::STILL);
        pool.ask(wish, now)
    });
    let others = 4 * MIB;
    assert_eq!(
        [pool.grant(others, now), pool.grant(others, now)],
        [Some(growing), None]
    );
    assert!(pool.fill(growing, 8 * MIB, false, others, now));
    assert!(!pool.fill(growing, 9 * MIB, false, others, now));
    assert_eq!([pool.grant(0, now), pool.grant(0, now)], [Some(growing), None]);
    assert!(pool.fill(growing, 9 * MIB, true, 0, now));
    pool.leave(growing, 0, now);
    assert_eq!(pool.grant(0, now), Some(later));
}

#[test]
fn holder_is_not_closed_while_the_server_holds_it_up_or_its_tcp_backs_off() {
    let closed_at = |mut pool: Pool, is_held_up| {
        let id = pool.ask(Wish::new(MIB, Millis(0)), Millis(0));
        pool.grant(0, Millis(5000));
        pool.ask(Wish::new(MIB, Millis(5000)), Millis(5000));
        let advance = Advance {
            left: MIB,
            is_held_up,
            ..Advance::default()
        };
        (5..60).find(|second| {
            pool.observe(id, advance, Millis(second * 1000));
            pool.review(0, Millis(second * 1000)) == [id]
        })
    };
    assert_eq!(closed_at(Pool::new(MIB), false), Some(8));
    assert_eq!(closed_at(Pool::patient(MIB), false), Some(13));
    assert_eq!(closed_at(Pool::new(MIB), true), None);
}

#[test]
fn pause_of_the_server_closes_nobody() {
    let mut model = Model::new(8 * MIB, crowd(100, 0, healthy(MIB, 0, false)));
    model.ask();
    model.now = model.now.plus(10_000);
    model.review();
    model.run(0, 100_000);
    assert_eq!(model.closures(), 0);
}
