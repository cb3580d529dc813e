//! Keeps a connection's reads in its input until the server is known to be up to date (`linearizableReads`).
//!
//! The gate stands before all code that answers reads, so it covers every kind of read, on whichever thread. At the first
//! read that no confirmation covers, the connection stops handling its input and asks the node for one
//! ([`ClientRequests::confirms_reads`](crate::ClientRequests::confirms_reads)). That confirmation covers all input that has
//! arrived by then.

use zebu_proto::OpCode;
use zebu_proto::client::RequestFrame;

use crate::node::requests::needs_node;

/// Which part of a connection's input has arrived before its last request for a confirmation.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReadGate {
    /// Between passes: the length of the start of the unhandled input that is covered.
    covered_bytes: usize,
    /// During a pass: the length of the end of the input that is not covered.
    late_bytes: usize,
}

impl ReadGate {
    /// Begins a pass over `input`: the bytes that the last pass has left, and those that have arrived since. If the last
    /// pass has asked for a confirmation, the connection must have nothing in flight by now.
    pub const fn begin_pass(&mut self, input: &[u8]) {
        self.late_bytes = input.len().saturating_sub(self.covered_bytes);
    }

    /// Returns whether `frame` must wait for a confirmation. `rest` is the input from the start of `frame` to its end.
    #[inline]
    #[must_use]
    pub fn stops(&self, frame: &RequestFrame<'_>, rest: &[u8]) -> bool {
        rest.len() < self.late_bytes + frame.whole.len() && is_read(frame.op)
    }

    /// Notes that the connection asks for a confirmation. The pass must handle no further request.
    pub const fn confirmation_asked(&mut self) {
        self.late_bytes = 0;
    }

    /// Ends a pass that has left `unhandled` for the next one.
    pub const fn end_pass(&mut self, unhandled: &[u8]) {
        self.covered_bytes = unhandled.len().saturating_sub(self.late_bytes);
    }
}

/// Returns whether a member answers this request from its own state. The exceptions are listed, so that a new opcode
/// counts as a read.
fn is_read(op: i32) -> bool {
    let shows_no_data = OpCode::from_i32(op).is_some_and(|op| op == OpCode::Ping || op.proves_identity());
    !shows_no_data && !needs_node(op, true)
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use zebu_proto::jute::Write as _;

    use super::*;

    const FRAME_BYTES: usize = 12;

    fn frames(ops: &[OpCode]) -> Vec<u8> {
        let mut bytes = Vec::new();
        for op in ops {
            [8, 1, op.code()].into_iter().for_each(|int| bytes.int(int));
        }
        bytes
    }

    /// Makes a pass over at most `most` requests, and returns how many the gate has let through.
    fn pass(gate: &mut ReadGate, input: &[u8], most: usize) -> usize {
        gate.begin_pass(input);
        let mut rest = input;
        for frame in RequestFrame::all(input).take(most) {
            if gate.stops(&frame, rest) {
                gate.confirmation_asked();
                break;
            }
            rest = &rest[frame.whole.len()..];
        }
        gate.end_pass(rest);
        (input.len() - rest.len()) / FRAME_BYTES
    }

    #[test]
    fn only_reads_are_stopped() {
        use OpCode::*;
        let others = [Ping, Auth, Sasl, Sync, SetData, Multi, CloseSession];
        assert_eq!(pass(&mut ReadGate::default(), &frames(&others), 9), others.len());
        for op in [GetData, Exists, GetAcl, MultiRead, GetEphemerals, SetWatches, AddWatch] {
            assert_eq!(pass(&mut ReadGate::default(), &frames(&[Ping, op]), 9), 1, "{op:?}");
        }
        assert!(is_read(4711));
    }

    #[test]
    fn confirmation_covers_exactly_the_requests_that_were_complete() {
        let input = frames(&[OpCode::GetData; 5]);
        let mut gate = ReadGate::default();
        assert_eq!(pass(&mut gate, &input[..4 * FRAME_BYTES - 1], 9), 0);
        assert_eq!(pass(&mut gate, &input, 1), 1);
        assert_eq!(pass(&mut gate, &input[FRAME_BYTES..], 9), 2);
        assert_eq!(pass(&mut gate, &input[3 * FRAME_BYTES..], 9), 2);
        assert_eq!(pass(&mut gate, &input, 9), 0);
    }
}
