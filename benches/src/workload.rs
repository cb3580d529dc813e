//! The requests that a load run sends: their operations, keys and data.

use std::fmt;

use fastrand::Rng;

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
        let mut random = Rng::with_seed(1);
        let data = (0..data_bytes).map(|_| random.u8(..)).collect();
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
    random: Rng,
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
            random: Rng::with_seed(session.id().unsigned_abs()),
        })
    }

    /// Appends the next request to `out` and returns its operation.
    pub(crate) fn push(&mut self, out: &mut Vec<u8>, xid: i32) -> Op {
        let op = match self.mix {
            Mix::Only(op) => op,
            Mix::Reads(share) if self.random.f64() < share => Op::Get,
            Mix::Reads(_) => Op::Set,
        };
        match op {
            Op::Get => self.get.push(out, xid, self.random.u64(..self.keys)),
            Op::Set => self.set.push(out, xid, self.random.u64(..self.keys)),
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
    fn invalid_keys_are_refused() {
        assert!(Keys::new(0, 1).is_err());
        assert!(Keys::new(1, 1 << 20).is_err());
        assert_eq!(Keys::new(1, 1000).unwrap().data_bytes(), 1000);
    }
}
