//! Translates a client's bytes into ordinary request frames.

use alloc::vec::Vec;

use super::xids::Xids;
use super::{Dialect, DialectError, Head, field, take};
use crate::client::RequestHeader;
use crate::jute::Write;
use crate::{OpCode, Xid};

/// Maximum size of a trace context. Its `tracestate` comes from an HTTP header, of which ClickHouse accepts 128 KiB, and
/// escapes can double that.
const TRACE_BYTES_MAX: usize = 512 << 10;

/// The part of a request to which the next byte belongs.
#[derive(Debug)]
pub(super) enum Requests {
    /// The length, the xid and the opcode.
    Header(Head),
    Body {
        bytes_left: usize,
    },
    /// The byte that says whether a trace context follows.
    TraceFlag,
    /// Four lines: the trace id as a UUID, the span id, the `tracestate` with escaped line ends, and the flags.
    Trace {
        line: u8,
        bytes: usize,
    },
}

impl Default for Requests {
    fn default() -> Self {
        Self::Header(Head::default())
    }
}

impl Requests {
    pub(super) fn translate(
        &mut self,
        dialect: Dialect,
        xids: &mut Xids,
        mut input: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<(), DialectError> {
        while let Some((&byte, after_byte)) = input.split_first() {
            *self = match self {
                Self::Header(head) => {
                    let Some(head) = head.fill(&mut input, 4 + RequestHeader::BYTES + surplus(dialect)) else {
                        break;
                    };
                    Self::in_body(dialect, header(dialect, xids, &head, out)?)
                }
                Self::Body { bytes_left } => {
                    let piece = take(&mut input, *bytes_left);
                    out.put(piece);
                    Self::in_body(dialect, *bytes_left - piece.len())
                }
                Self::TraceFlag => {
                    input = after_byte;
                    match byte {
                        0 => Self::default(),
                        1 => Self::Trace { line: 0, bytes: 0 },
                        _ => return Err(DialectError::TraceContext),
                    }
                }
                Self::Trace { line, bytes } => {
                    input = after_byte;
                    Self::in_trace(*line, *bytes + 1, byte)?
                }
            };
        }
        Ok(())
    }

    fn in_body(dialect: Dialect, bytes_left: usize) -> Self {
        match bytes_left {
            0 if dialect.has_trace_contexts() => Self::TraceFlag,
            0 => Self::default(),
            _ => Self::Body { bytes_left },
        }
    }

    /// Returns the state after `byte`. No length says where a context ends, so the characters are checked: otherwise
    /// a context of another form would swallow the next requests.
    fn in_trace(line: u8, bytes: usize, byte: u8) -> Result<Self, DialectError> {
        let line = match (line, byte) {
            _ if bytes > TRACE_BYTES_MAX => return Err(DialectError::TraceContext),
            (3, b'\n') => return Ok(Self::default()),
            (_, b'\n') => line + 1,
            (0, b'a'..=b'f' | b'A'..=b'F' | b'-') | (_, b'0'..=b'9') | (2, _) => line,
            _ => return Err(DialectError::TraceContext),
        };
        Ok(Self::Trace { line, bytes })
    }
}

/// Returns by how many bytes a header is longer than an ordinary one.
const fn surplus(dialect: Dialect) -> usize {
    if dialect.has_long_xids { 4 } else { 0 }
}

/// Appends the ordinary length and header to `out`, and returns the size of the body.
fn header(dialect: Dialect, xids: &mut Xids, head: &[u8], out: &mut Vec<u8>) -> Result<usize, DialectError> {
    let len = i32::from_be_bytes(field(head, 0));
    let body_bytes = usize::try_from(len)
        .ok()
        .and_then(|len| len.checked_sub(RequestHeader::BYTES + surplus(dialect)))
        .ok_or(DialectError::Length(len))?;
    if !dialect.has_long_xids {
        out.put(&head[..4 + RequestHeader::BYTES]);
        return Ok(body_bytes);
    }
    let op = i32::from_be_bytes(field(head, 12));
    let xid = match op == OpCode::Ping.code() {
        // The reply has this xid whatever the request had, so another one would stay in the list for ever.
        true => Xid::PING,
        false => Xid(xids.shorten(i64::from_be_bytes(field(head, 4)))?),
    };
    out.int(len - 4);
    RequestHeader { xid, op }.encode(out);
    Ok(body_bytes)
}
