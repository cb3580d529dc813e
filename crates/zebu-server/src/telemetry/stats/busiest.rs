//! The busiest paths and clients of the last five to ten seconds.
//!
//! Each thread counts the first [`SAMPLES_PER_STEP`] requests of every second exactly, and then takes ever fewer random
//! samples, each of which stands for more requests. A million requests a second thus give about 6,000 samples, and any
//! other request costs a decrement of a thread-local number. Samples go to tables of fixed size, which threads share
//! only if there are more than [`SHARDS`] of them.

use std::cell::Cell;
use std::collections::HashMap;
use std::hash::Hash;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use zebu_proto::client::{MultiOp, Request, RequestFrame};
use zebu_proto::{Millis, OpCode, SessionId};

use super::heaviest::{Heaviest, Load};
use super::namespaces::split_text;

/// Reports cover the current period and the one before it.
const PERIOD_MS: u64 = 5000;
const SHARDS: usize = 16;
/// The weight of a sample doubles after this many samples within a second.
const SAMPLES_PER_STEP: u32 = 512;
/// A multi costs a sample for each of its paths. Without a limit, a few multis would decide the whole estimate.
const SAMPLES_PER_MULTI_MAX: u32 = 16;
/// A longer path counts only for an ancestor. With this limit, the tables of a shard stay below 2 MB.
const PATH_BYTES_MAX: usize = 400;

/// A client's session and address.
pub(crate) type Sender = (SessionId, SocketAddr);

thread_local! {
    /// Number of requests to pass over, and the time at which that number no longer applies.
    static SKIP: Cell<(u64, Millis)> = const { Cell::new((0, Millis(0))) };
    /// Number of samples in the current second.
    static SAMPLES: Cell<u32> = const { Cell::new(0) };
    static SHARD: usize = {
        static NEXT: AtomicUsize = AtomicUsize::new(0);
        NEXT.fetch_add(1, Ordering::Relaxed) % SHARDS
    };
}

/// Counts requests by path and by client. The threads that add requests must belong to one server.
#[derive(Default)]
pub(crate) struct Busiest([Mutex<Option<Box<[Period; 2]>>>; SHARDS]);

#[derive(Default)]
struct Period {
    /// Time divided by [`PERIOD_MS`].
    number: u64,
    total: Load,
    senders: Heaviest<Sender>,
    paths: Heaviest<str>,
    parents: Heaviest<str>,
    /// By the top-level node of the parent.
    tops: Heaviest<str>,
}

/// Estimated numbers of requests within `window_ms`.
pub(crate) struct Recent {
    pub(crate) window_ms: u64,
    pub(crate) total: Load,
    pub(crate) senders: HashMap<Sender, Load>,
    /// Paths as clients have sent them. They need not be valid.
    pub(crate) paths: HashMap<String, Load>,
    /// The same requests by the parent of their path, so that load on very many siblings is seen. The root is empty.
    /// Load on too many different parents counts for their top-level node.
    pub(crate) parents: HashMap<String, Load>,
}

impl Busiest {
    /// Counts a request, whatever its result will be.
    #[inline]
    pub(crate) fn add(&self, request: &RequestFrame<'_>, now: Millis, sender: impl FnOnce() -> Sender) {
        let (left, until) = SKIP.get();
        if left > 0 && now < until {
            return SKIP.set((left - 1, until));
        }
        self.sample(request, now, sender());
    }

    #[cold]
    fn sample(&self, request: &RequestFrame<'_>, now: Millis, sender: Sender) {
        let weight = draw_next_sample(now);
        let Some(op) = OpCode::from_i32(request.op).filter(|op| *op != OpCode::Ping) else {
            return;
        };
        let load = match OpCode::is_client_write(request.op) {
            true => Load {
                reads: 0,
                writes: weight,
            },
            false => Load {
                reads: weight,
                writes: 0,
            },
        };
        let number = now.0 / PERIOD_MS;
        let mut shard = self.0[SHARD.with(|shard| *shard)].lock();
        let period = &mut shard.get_or_insert_default()[usize::from(number % 2 == 1)];
        if period.number < number {
            period.restart(number);
        }
        period.total += load;
        period.senders.add(&sender, load);
        let mut paths = 0;
        for_each_path(op, request.body, |path| {
            period.add_path(path, load);
            paths += 1;
        });
        SAMPLES.set(SAMPLES.get().saturating_add(paths.clamp(1, SAMPLES_PER_MULTI_MAX)));
    }

    pub(crate) fn recent(&self, now: Millis) -> Recent {
        let first = (now.0 / PERIOD_MS).saturating_sub(1);
        let (mut total, mut senders, mut paths, mut parents) = (Load::default(), Vec::new(), Vec::new(), Vec::new());
        let mut tops = Vec::new();
        for shard in &self.0 {
            let shard = shard.lock();
            for period in shard
                .iter()
                .flat_map(|both| both.iter())
                .filter(|period| period.number >= first)
            {
                total += period.total;
                senders.extend(period.senders.entries());
                paths.extend(period.paths.entries());
                parents.extend(period.parents.entries());
                tops.extend(period.tops.entries());
            }
        }
        let mut rests = summed(tops);
        for (parent, load) in &parents {
            if let Some(rest) = rests.get_mut(top_of(parent)) {
                rest.take_away(*load);
            }
        }
        parents.extend(rests);
        Recent {
            window_ms: (now.0 - first * PERIOD_MS).max(1),
            total,
            senders: summed(senders),
            paths: summed(paths),
            parents: summed(parents),
        }
    }
}

impl Period {
    fn restart(&mut self, number: u64) {
        (self.number, self.total) = (number, Load::default());
        self.senders.clear();
        self.paths.clear();
        self.parents.clear();
        self.tops.clear();
    }

    fn add_path(&mut self, path: &str, load: Load) {
        if path.len() <= PATH_BYTES_MAX {
            self.paths.add(path, load);
        }
        let last_slash = path.bytes().take(PATH_BYTES_MAX).rposition(|byte| byte == b'/');
        if let Some(end) = last_slash {
            self.parents.add(&path[..end], load);
            self.tops.add(top_of(&path[..end]), load);
        }
    }
}

/// Decides how many requests this thread passes over. Returns the weight of the current sample.
fn draw_next_sample(now: Millis) -> u64 {
    let (samples, until) = match SKIP.get() {
        (_, until) if now < until => (SAMPLES.get(), until),
        _ => (0, now.plus(1000)),
    };
    let weight = 1u64 << (samples / SAMPLES_PER_STEP).min(20);
    SAMPLES.set(samples);
    // A fixed distance would always meet the same request of a client that repeats a pattern.
    SKIP.set((fastrand::u64(..2 * weight - 1), until));
    weight
}

/// Calls `found` with the path of a request, or with each path of a multi.
fn for_each_path(op: OpCode, body: &[u8], found: impl FnMut(&str)) {
    if !matches!(op, OpCode::Multi | OpCode::MultiRead) {
        // Every other request that has a path begins with it.
        let first = split_text(body).and_then(|(text, _)| str::from_utf8(text).ok());
        return first.into_iter().filter(|text| text.starts_with('/')).for_each(found);
    }
    let Ok(Request::Multi(multi) | Request::MultiRead(multi)) = Request::decode(op, body) else {
        return;
    };
    multi.ops.iter().map(MultiOp::path).for_each(found);
}

fn top_of(path: &str) -> &str {
    path.match_indices('/').nth(1).map_or(path, |(end, _)| &path[..end])
}

fn summed<K: Hash + Eq>(entries: Vec<(K, Load)>) -> HashMap<K, Load> {
    let mut sums = HashMap::<K, Load>::new();
    for (key, load) in entries {
        *sums.entry(key).or_default() += load;
    }
    sums
}

#[cfg(test)]
mod tests {
    use zebu_proto::Xid;
    use zebu_proto::client::MultiRequest;

    use super::*;

    fn get(path: &str) -> Request<'_> {
        Request::GetData {
            path: path.into(),
            watch: false,
        }
    }

    fn send(busiest: &Busiest, requests: &[Request<'_>], times: usize, now_ms: u64) {
        let mut bytes = Vec::new();
        for request in requests {
            request.encode_frame(Xid(1), &mut bytes);
        }
        for frame in (0..times).flat_map(|_| RequestFrame::all(&bytes)) {
            busiest.add(&frame, Millis(now_ms), || (SessionId(1), ([127, 0, 0, 1], 1).into()));
        }
    }

    #[test]
    fn few_requests_are_counted_exactly_and_forgotten_after_ten_seconds() {
        let busiest = Busiest::default();
        let ops = ["/a/b", "/a/c"]
            .map(|path| MultiOp::Delete {
                path: path.into(),
                version: -1,
            })
            .to_vec();
        let long = format!("/a/{}/x", "é".repeat(PATH_BYTES_MAX));
        send(
            &busiest,
            &[
                get("/a/b"),
                get(&long),
                Request::Ping,
                Request::Multi(MultiRequest { ops }),
            ],
            3,
            1,
        );
        let recent = busiest.recent(Millis(9999));
        assert_eq!(recent.total, Load { reads: 6, writes: 3 });
        assert_eq!(
            (recent.paths.len(), recent.paths["/a/b"]),
            (2, Load { reads: 3, writes: 3 })
        );
        assert_eq!(recent.parents["/a"], Load { reads: 6, writes: 6 });
        assert!(busiest.recent(Millis(10_000)).paths.is_empty());
        send(&busiest, &[get("/new")], 1, 10_000);
        assert_eq!(
            Vec::from_iter(busiest.recent(Millis(10_000)).paths.into_keys()),
            ["/new"]
        );
    }

    #[test]
    fn load_on_very_many_parents_counts_for_their_top_level_node() {
        let busiest = Busiest::default();
        for number in 0..2000 {
            send(&busiest, &[get(&format!("/topics/{number}/state"))], 1, 2 * number);
        }
        let parents = busiest.recent(Millis(4000)).parents;
        assert_eq!(parents["/topics"].reads, 2000 - 256);
    }

    #[test]
    fn many_requests_are_estimated_from_few_samples() {
        fastrand::seed(1);
        let busiest = Busiest::default();
        for second in 0..5 {
            send(
                &busiest,
                &[get("/a"), get("/a"), get("/a"), get("/b")],
                20_000,
                second * 1000,
            );
            assert!(SAMPLES.get() < 4000);
        }
        send(&busiest, &[get("/after")], 2, 5000);
        let paths = busiest.recent(Millis(5000)).paths;
        assert!(
            paths["/a"].reads.abs_diff(300_000) < 15_000 && paths["/b"].reads.abs_diff(100_000) < 10_000,
            "{paths:?}"
        );
        assert_eq!(paths["/after"].reads, 2);
    }
}
