//! Explores all histories of one session on three voters, up to a number of events, and checks `docs/guarantees.md`.
//!
//! [`time`] covers leases, expiry and the limits of holds. [`order`] covers moves and held connections. Both call the real
//! rules, but copy the code that connects the rules: comments name the originals, and a change there belongs here too.
//! Observers, clocks of different speed and `closeSession` are left to the simulator.
//!
//! `ZEBU_MODEL_EXTRA=1` allows one more event in each search. `--nocapture` shows counts and counterexamples.
//!
//! `stateright` 0.31 would replace only [`search`], and needs about 40 crates, among them an HTTP server.

extern crate std;

mod order;
mod time;

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::fmt::Debug;
use core::hash::{Hash, Hasher};
use std::collections::HashSet;

use zebu_proto::quorum::{Capability, ConfigVersion, LearnerInfo};
use zebu_proto::{SessionId, Sid};

const SESSION: SessionId = SessionId(1);

trait Model: Clone + Hash {
    type Action: Copy + Debug;

    fn actions(&self) -> Vec<Self::Action>;

    fn apply(&mut self, action: Self::Action);

    /// Returns the name of a guarantee that this state breaks.
    fn violation(&self) -> Option<&'static str>;

    /// Returns the situations that a search must reach to mean anything, each with whether this state is one.
    fn situations(&self) -> impl IntoIterator<Item = (&'static str, bool)>;
}

/// Searches breadth first, and prints a shortest history that breaks a guarantee. Returns that guarantee, or else the
/// situations that were never reached.
fn search<M: Model>(name: impl Debug, start: M) -> Result<Vec<&'static str>, &'static str> {
    let mut reached = BTreeMap::from_iter(start.situations());
    let mut seen = HashSet::new();
    // For each state, the index of its predecessor and the action between the two.
    let mut origins: Vec<Option<(usize, M::Action)>> = Vec::from([None]);
    let mut queue = VecDeque::from([(0, start)]);
    while let Some((index, state)) = queue.pop_front() {
        if let Some(guarantee) = state.violation() {
            let back = core::iter::successors(origins[index], |(before, _)| origins[*before]);
            let mut history = Vec::from_iter(back.map(|(_, action)| action));
            history.reverse();
            std::println!(
                "{name:?}: {} states, breaks \"{guarantee}\": {history:?}",
                origins.len()
            );
            return Err(guarantee);
        }
        reached.extend(state.situations().into_iter().filter(|(_, is_one)| *is_one));
        for action in state.actions() {
            let (mut next, mut fingerprint) = (state.clone(), Fingerprint(0));
            next.apply(action);
            next.hash(&mut fingerprint);
            if seen.insert(fingerprint.finish()) {
                queue.push_back((origins.len(), next));
                origins.push(Some((index, action)));
            }
        }
    }
    std::println!("{name:?}: {} states", origins.len());
    reached.retain(|_, is_reached| !*is_reached);
    Ok(reached.into_keys().collect())
}

/// Stands for a visited state. Mixes like SplitMix64, because the standard hasher is slow without optimization.
struct Fingerprint(u64);

impl Hasher for Fingerprint {
    fn write_u64(&mut self, value: u64) {
        let bits = (self.0 ^ value).wrapping_add(0x9e37_79b9_7f4a_7c15);
        let bits = (bits ^ bits >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let bits = (bits ^ bits >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        self.0 = bits ^ bits >> 31;
    }

    fn write_usize(&mut self, value: usize) {
        self.write_u64(value as u64);
    }

    fn write(&mut self, mut bytes: &[u8]) {
        while let [byte, rest @ ..] = bytes {
            self.write_u64((*byte).into());
            bytes = rest;
        }
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

fn extra_events() -> usize {
    std::env::var("ZEBU_MODEL_EXTRA").map_or(0, |text| text.parse().expect("ZEBU_MODEL_EXTRA is a number"))
}

fn current_learner() -> LearnerInfo {
    let mut info = LearnerInfo::new(Sid(1), ConfigVersion(0));
    info.offer(Capability::TakesTerms);
    info
}

const fn others(server: usize) -> [usize; 2] {
    [(server + 1) % 3, (server + 2) % 3]
}
