//! A load like that of ClickHouse's replicated tables. Each connection alternates between a multi of five, which adds an
//! entry to a shared log, and a list of that log with a watch.

use fastrand::Rng;

use crate::session::Session;
use crate::wire::{self, Frame, Shape, Template};
use crate::workload::{KEY, KEY_DIGITS, NODE};
use crate::{BenchError, Load};

/// Name of the parent of all entries.
pub(crate) const LOG: &str = "log";
/// Number of keys that a multi sets. It also creates an entry, and deletes the connection's previous one.
pub(crate) const SETS: usize = 3;

/// The requests of one connection.
pub(crate) struct Inserts {
    multi: Template,
    list: Template,
    /// The number of this connection's entry in the log.
    entry: u64,
    lists_next: bool,
}

fn entry_prefix(root: &str, session: &Session) -> String {
    format!("{root}/{LOG}/{NODE}{:016x}-", session.id)
}

/// Creates the entry that the session's first multi deletes.
pub(crate) fn begin(root: &str, session: &mut Session) -> Result<(), BenchError> {
    let first = wire::numbered(&entry_prefix(root, session), 0, KEY_DIGITS);
    session.ensure(&first, b"")
}

impl Inserts {
    pub(crate) fn new(load: &Load, session: &Session, data: &[u8]) -> Self {
        let (entry, key) = (entry_prefix(&load.root, session), format!("{}/{KEY}", load.root));
        let elements = [(wire::OP_CREATE, &*entry), (wire::OP_DELETE, &*entry)];
        let elements = [&elements[..], &[(wire::OP_SET_DATA, &*key); SETS]].concat();
        let log = format!("{}/{LOG}", load.root);
        let list = Frame::request(0, wire::OP_GET_CHILDREN).buffer(log.as_bytes());
        Self {
            multi: Template::multi(&elements, KEY_DIGITS, data),
            list: Template::fixed(list.boolean(true)),
            entry: 0,
            lists_next: false,
        }
    }

    /// Appends the next request to `out`, and returns the expected format of its reply.
    pub(crate) fn push(&mut self, out: &mut Vec<u8>, xid: i32, keys: u64, random: &mut Rng) -> Shape {
        if std::mem::take(&mut self.lists_next) {
            self.list.push(out, xid, 0);
            return Shape::Any;
        }
        let mut entries = [self.entry + 1, self.entry].into_iter();
        let number = || entries.next().unwrap_or_else(|| random.u64(..keys));
        self.multi.push_with(out, xid, number);
        (self.entry, self.lists_next) = (self.entry + 1, true);
        Shape::Multi(wire::OP_CREATE)
    }
}
