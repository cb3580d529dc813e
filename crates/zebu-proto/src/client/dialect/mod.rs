//! The *dialects* that ClickHouse asks for in its handshake, and their translation to and from ordinary frames.
//!
//! | version | bytes after the version | effect |
//! |---|---|---|
//! | 10 | none | compression |
//! | 11 | compression | 64-bit xids |
//! | 12 | 64-bit xids, compression | a trace context may follow each request |
//!
//! The handshake's length prefix does not count these bytes, and a request's length prefix does not count its trace
//! context. The response repeats the version, and is never compressed.
//!
//! Source: `ZooKeeper::sendHandshake` and `KeeperTCPHandler::receiveHandshake` of ClickHouse.

mod block;
mod replies;
mod requests;
#[cfg(test)]
mod tests;
mod xids;

use alloc::vec::Vec;

pub use self::block::Block;
use self::replies::Replies;
use self::requests::Requests;
use self::xids::Xids;
use crate::session::PASSWORD_BYTES;

/// Offset of the password's length in an ordinary handshake: after the version, the zxid, the timeout and the session.
const PASSWORD_LENGTH_AT: usize = 24;

/// How the frames of a connection differ from ZooKeeper's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Dialect {
    version: i32,
    has_long_xids: bool,
    is_compressed: bool,
}

impl Dialect {
    /// Recognizes ClickHouse's handshake. `frame` has as many bytes as the length prefix announces.
    ///
    /// Java ZooKeeper ignores the version, so a frame counts only if its other fields are where ClickHouse puts them.
    #[must_use]
    pub fn of_handshake(frame: &[u8]) -> Option<Self> {
        let (version, options) = frame.split_first_chunk()?;
        let (version, [first, second]) = (i32::from_be_bytes(*version), options.first_chunk()?);
        let (has_long_xids, is_compressed) = match version {
            10 => (false, true),
            11 => (true, *first != 0),
            12 => (*first != 0, *second != 0),
            _ => return None,
        };
        let dialect = Self {
            version,
            has_long_xids,
            is_compressed,
        };
        let password_bytes = frame
            .get(PASSWORD_LENGTH_AT + dialect.option_bytes()..)?
            .first_chunk()?;
        let has_password = usize::try_from(i32::from_be_bytes(*password_bytes)) == Ok(PASSWORD_BYTES);
        (has_password && matches!(frame.len(), 44 | 45)).then_some(dialect)
    }

    /// Returns the version of the protocol: 10, 11 or 12.
    #[must_use]
    pub const fn version(self) -> i32 {
        self.version
    }

    /// Returns the number of bytes that stand between the version and the other fields of the handshake.
    #[must_use]
    pub const fn option_bytes(self) -> usize {
        match self.version {
            11 => 1,
            12 => 2,
            _ => 0,
        }
    }

    /// Returns whether all bytes after the handshake are [`Block`]s.
    #[must_use]
    pub const fn is_compressed(self) -> bool {
        self.is_compressed
    }

    /// Returns the name of the setting in ClickHouse's section `<zookeeper>` that chooses this version.
    #[must_use]
    pub const fn setting(self) -> &'static str {
        match self.version {
            11 => "use_xid_64",
            12 => "pass_opentelemetry_tracing_context",
            _ => "use_compression",
        }
    }

    const fn has_trace_contexts(self) -> bool {
        self.version == 12
    }
}

/// Why the bytes of a client do not fit its dialect. Nothing that follows them can be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DialectError {
    /// A block names another method than LZ4.
    #[error("a block is compressed with the method {0:#04x}, and only LZ4 (0x82) is known")]
    Method(u8),
    /// The sizes in the header of a block are impossible or too large.
    #[error("a compressed block announces {packed} bytes for {plain} bytes of content, of at most {max}", max = Block::PLAIN_BYTES_MAX)]
    BlockSize {
        /// Announced size on the wire, without the checksum.
        packed: usize,
        /// Announced size of the content.
        plain: usize,
    },
    /// A block was damaged on its way.
    #[error("the checksum of a compressed block is wrong")]
    Checksum,
    /// The content of a block is not LZ4, or has another size than announced.
    #[error("a compressed block does not have the announced content")]
    Content,
    /// A length prefix leaves no room for a header.
    #[error("a request has the length {0}")]
    Length(i32),
    /// What follows a request is not a trace context.
    #[error("the trace context after a request is malformed or too long")]
    TraceContext,
    /// The client keeps sending requests that get no reply.
    #[error("more than {} requests are unanswered", xids::UNANSWERED_MAX)]
    Unanswered,
}

/// Translates both directions of one connection. The bytes can be cut anywhere, and no frame is ever held as a whole.
#[derive(Debug)]
pub struct Translator {
    dialect: Dialect,
    xids: Xids,
    requests: Requests,
    replies: Replies,
}

impl Translator {
    /// Starts after the client's handshake, and before the server's response.
    #[must_use]
    pub fn new(dialect: Dialect) -> Self {
        Self {
            dialect,
            xids: Xids::default(),
            requests: Requests::default(),
            replies: Replies::default(),
        }
    }

    /// Appends the ordinary form of the client's next `bytes` to `out`. The caller has unpacked any [`Block`]s. Trace
    /// contexts are checked and left out.
    ///
    /// # Errors
    /// If the bytes do not fit the dialect. `out` then has all that came before the fault.
    pub fn requests(&mut self, bytes: &[u8], out: &mut Vec<u8>) -> Result<(), DialectError> {
        self.requests.translate(self.dialect, &mut self.xids, bytes, out)
    }

    /// Appends a prefix of the server's next `bytes` to `out`, in the form that is sent, and returns the length of that
    /// prefix. It is not empty unless `bytes` is, and `out` grows by less than 80 KiB.
    pub fn replies(&mut self, bytes: &[u8], out: &mut Vec<u8>) -> usize {
        self.replies.translate(self.dialect, &mut self.xids, bytes, out)
    }
}

/// The first bytes of a frame, which may arrive in pieces.
#[derive(Debug, Default)]
struct Head {
    bytes: [u8; 16],
    len: usize,
}

impl Head {
    /// Takes bytes from the front of `input`. Returns the head once it has `wanted` bytes, and starts the next one.
    fn fill(&mut self, input: &mut &[u8], wanted: usize) -> Option<[u8; 16]> {
        let taken = take(input, wanted - self.len);
        self.bytes[self.len..][..taken.len()].copy_from_slice(taken);
        self.len += taken.len();
        (self.len == wanted).then(|| core::mem::take(self).bytes)
    }
}

/// Removes up to `count` bytes from the front of `input`, and returns them.
fn take<'a>(input: &mut &'a [u8], count: usize) -> &'a [u8] {
    let (taken, rest) = input.split_at(count.min(input.len()));
    *input = rest;
    taken
}

/// Returns `N` bytes of a header, from the fixed offset `at`.
fn field<const N: usize>(header: &[u8], at: usize) -> [u8; N] {
    core::array::from_fn(|index| header[at + index])
}
