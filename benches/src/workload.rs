//! The requests that a load run sends: their operations, keys and data.

use std::fmt;

use crate::BenchError;
use crate::session::Session;
use crate::wire::{self, Shape, Template};

/// Parent of all znodes that load runs create.
pub const ROOT: &str = "/bench";
/// Common prefix of all key paths. A key is a znode that the run reads and writes.
const KEY_PREFIX: &str = "/bench/key-";
/// Number of digits in a key's number.
const KEY_DIGITS: usize = 8;
/// Number of digits in the suffix of each created znode, chosen to mimic sequential znodes.
const CREATE_DIGITS: usize = 10;
/// Number of outstanding requests while keys are created.
const SETUP_WINDOW: usize = 100;

/// An operation to measure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Op {
    /// `getData` of a random key, without a watch.
    Get,
    /// `setData` of a random key, with any version.
    Set,
    /// `create` of a new persistent znode. Each connection creates its znodes below a separate parent.
    Create,
}

/// The mix of operations in a run.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Mix {
    /// Only this operation.
    Only(Op),
    /// Sends a get with this probability, and a set otherwise.
    Reads(f64),
}

impl fmt::Display for Mix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Only(Op::Get) => f.write_str("get"),
            Self::Only(Op::Set) => f.write_str("set"),
            Self::Only(Op::Create) => f.write_str("create"),
            Self::Reads(share) => write!(f, "mixed:{share}"),
        }
    }
}

impl std::str::FromStr for Mix {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "get" => Ok(Self::Only(Op::Get)),
            "set" => Ok(Self::Only(Op::Set)),
            "create" => Ok(Self::Only(Op::Create)),
            _ => match text.strip_prefix("mixed:").map(str::parse::<f64>) {
                Some(Ok(share)) if (0.0..=1.0).contains(&share) => Ok(Self::Reads(share)),
                _ => Err("expected get, set, create or mixed:<share of reads, 0 to 1>".to_owned()),
            },
        }
    }
}

/// The znodes that a run reads and writes, and their data.
#[derive(Debug, Clone)]
pub struct Keys {
    count: u64,
    data: Vec<u8>,
}

impl Keys {
    /// Defines `count` keys with `data_bytes` bytes of data each. The data is pseudorandom, so it cannot be compressed.
    ///
    /// Returns [`BenchError::Parameters`] if there are no keys or too many, or if a server would not accept the data.
    pub fn new(count: u64, data_bytes: usize) -> Result<Self, BenchError> {
        // By default, servers limit frames to 1 MiB (`jute.maxbuffer`). The frame also contains the path and headers.
        if count == 0 || count > 100_000_000 || data_bytes > 1_000_000 {
            return Err(BenchError::Parameters(
                "keys: 1 to 100000000, data bytes: 0 to 1000000".to_owned(),
            ));
        }
        let mut random = Random::new(1);
        let data = (0..data_bytes).map(|_| random.next().to_be_bytes()[0]).collect();
        Ok(Self { count, data })
    }

    /// Returns the length of each key's data in bytes.
    pub fn data_bytes(&self) -> usize {
        self.data.len()
    }

    /// Returns the number of keys.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Creates the missing keys, and sets the data of all keys.
    ///
    /// # Errors
    /// The same as for [`Session::pipeline`].
    pub fn prepare(&self, session: &mut Session) -> Result<(), BenchError> {
        session.ensure(ROOT, b"")?;
        let create = Template::create(KEY_PREFIX, KEY_DIGITS, &self.data);
        let path = Shape::Path(KEY_PREFIX.len() + KEY_DIGITS);
        let mut number = 0..self.count;
        session.pipeline(SETUP_WINDOW, path, Some(wire::ERR_NODE_EXISTS), |out, xid| {
            number.next().map(|number| create.push(out, xid, number))
        })?;
        let set = Template::set(KEY_PREFIX, KEY_DIGITS, &self.data);
        let mut number = 0..self.count;
        session.pipeline(SETUP_WINDOW, Shape::Stat, None, |out, xid| {
            number.next().map(|number| set.push(out, xid, number))
        })?;
        Ok(())
    }
}

/// The endless sequence of requests that one connection sends.
#[derive(Debug, Clone)]
pub(crate) struct Requests {
    mix: Mix,
    keys: u64,
    data_bytes: usize,
    get: Template,
    set: Template,
    create: Template,
    create_path_bytes: usize,
    created: u64,
    random: Random,
}

impl Requests {
    /// Starts a session's request sequence. If the operation mix includes creates, also creates a parent for the new
    /// znodes.
    pub(crate) fn new(mix: Mix, keys: &Keys, session: &mut Session) -> Result<Self, BenchError> {
        let parent = format!("{ROOT}/created-by-{:016x}", session.id());
        if mix == Mix::Only(Op::Create) {
            session.ensure(&parent, b"")?;
        }
        let prefix = format!("{parent}/node-");
        Ok(Self {
            mix,
            keys: keys.count,
            data_bytes: keys.data.len(),
            get: Template::get(KEY_PREFIX, KEY_DIGITS),
            set: Template::set(KEY_PREFIX, KEY_DIGITS, &keys.data),
            create: Template::create(&prefix, CREATE_DIGITS, &keys.data),
            create_path_bytes: prefix.len() + CREATE_DIGITS,
            created: 0,
            random: Random::new(session.id().unsigned_abs()),
        })
    }

    /// Appends the next request to `out` and returns its operation.
    pub(crate) fn push(&mut self, out: &mut Vec<u8>, xid: i32) -> Op {
        let op = match self.mix {
            Mix::Only(op) => op,
            Mix::Reads(share) if self.random.unit() < share => Op::Get,
            Mix::Reads(_) => Op::Set,
        };
        match op {
            Op::Get => self.get.push(out, xid, self.random.below(self.keys)),
            Op::Set => self.set.push(out, xid, self.random.below(self.keys)),
            Op::Create => {
                self.create.push(out, xid, self.created);
                self.created += 1;
            }
        }
        op
    }

    /// Returns the expected format of the reply to `op`.
    pub(crate) fn shape(&self, op: Op) -> Shape {
        match op {
            Op::Get => Shape::Data(self.data_bytes),
            Op::Set => Shape::Stat,
            Op::Create => Shape::Path(self.create_path_bytes),
        }
    }
}

/// A small pseudorandom generator (xorshift64*). The same seed produces the same requests.
#[derive(Debug, Clone)]
struct Random {
    state: u64,
}

impl Random {
    fn new(seed: u64) -> Self {
        // The state must not be 0, so always set one bit. The constant spreads small seeds across many bits.
        Self {
            state: (seed ^ 0x9e37_79b9_7f4a_7c15) | 1,
        }
    }

    fn next(&mut self) -> u64 {
        self.state ^= self.state >> 12;
        self.state ^= self.state << 25;
        self.state ^= self.state >> 27;
        self.state.wrapping_mul(0x2545_f491_4f6c_dd1d)
    }

    /// Returns a random number below `bound`. Uses a multiplication, which is faster than a division.
    fn below(&mut self, bound: u64) -> u64 {
        let wide = u128::from(self.next()) * u128::from(bound);
        u64::try_from(wide >> 64).expect("the upper half of a product of two u64 fits a u64")
    }

    /// Returns a random number from 0 (inclusive) to 1 (exclusive).
    fn unit(&mut self) -> f64 {
        let thirty_two = u32::try_from(self.next() >> 32).expect("32 bits remain");
        f64::from(thirty_two) / 4_294_967_296.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mixes_survive_a_round_trip() {
        for text in ["get", "set", "create", "mixed:0.9"] {
            assert_eq!(text.parse::<Mix>().unwrap().to_string(), text);
        }
        for text in ["", "mixed", "mixed:", "mixed:2", "mixed:-1", "mixed:NaN", "delete"] {
            assert!(text.parse::<Mix>().is_err(), "{text}");
        }
    }

    #[test]
    fn random_keys_cover_the_whole_range() {
        let mut random = Random::new(0);
        let mut seen = [0; 10];
        for _ in 0..10_000 {
            seen[usize::try_from(random.below(10)).unwrap()] += 1;
            assert!((0.0..1.0).contains(&random.unit()));
        }
        assert!(seen.iter().all(|&count| (800..1200).contains(&count)), "{seen:?}");
    }

    #[test]
    fn invalid_keys_are_refused() {
        assert!(Keys::new(0, 1).is_err());
        assert!(Keys::new(1, 1 << 20).is_err());
        assert_eq!(Keys::new(1, 1000).unwrap().data_bytes(), 1000);
    }
}
