//! Makes a connection wait at a read until the node has confirmed that this server is up to date. That is needed with
//! `linearizableReads`, and whenever the session has no lease for reads.
//!
//! The waiting requests stay in the connection's input buffer, and its socket is not read meanwhile.

use std::sync::atomic::Ordering;

use zebu_node::ReadGate;
use zebu_proto::client::{RequestBatch, RequestFrame};

use super::{Flow, Handled, Requests, Turn};
use crate::state::events::NodeEvent;

/// What a connection knows about the confirmations of its reads.
#[derive(Default)]
pub(super) struct Confirming {
    gate: ReadGate,
    /// When the connection asked for the confirmation that it waits for, in nanoseconds.
    asked_ns: Option<u64>,
}

impl Requests {
    /// Ends a pass of the gate, if one has begun.
    pub(super) fn end_pass(&mut self, unhandled: &[u8]) {
        if let Some(confirming) = &mut self.confirming {
            confirming.gate.end_pass(unhandled);
        }
    }
}

impl Turn<'_> {
    /// Begins a pass of the gate over `bytes`. Returns `false` if the connection still waits for its confirmation.
    pub(super) fn begin_pass(&mut self, bytes: &[u8]) -> bool {
        let confirming = self.state.confirming.as_ref();
        if confirming.is_some_and(|confirming| confirming.asked_ns.is_some()) && self.pause_if_in_flight() {
            return false;
        }
        // A single server has applied every write that it has acknowledged.
        let is_linearizable = self.shared.config.linearizable_reads && self.shared.config.is_distributed();
        if !is_linearizable
            && self
                .shared
                .replica
                .deadlines
                .leases()
                .cover_reads(self.handle, self.now)
        {
            self.state.confirming = None;
            return true;
        }
        // The wait is part of the requests' latency.
        self.now_ns = self.confirming().asked_ns.take().unwrap_or(self.now_ns);
        self.confirming().gate.begin_pass(bytes);
        true
    }

    /// Returns whether `frame`, which `rest` begins with, is a read that must wait for a confirmation.
    #[inline]
    pub(super) fn is_unconfirmed(&self, frame: &RequestFrame<'_>, rest: &[u8]) -> bool {
        let confirming = self.state.confirming.as_ref();
        confirming.is_some_and(|confirming| confirming.gate.stops(frame, rest))
    }

    /// Asks for a confirmation, which counts as a request in flight until the node ends it.
    #[cold]
    pub(super) fn await_confirmation(&mut self) -> Handled {
        self.submit();
        self.confirming().gate.confirmation_asked();
        self.confirming().asked_ns = Some(self.shared.clock.ns());
        self.conn.in_flight.fetch_add(1, Ordering::SeqCst);
        self.conn.is_paused.store(true, Ordering::SeqCst);
        let mut requests = self.requests_of(RequestBatch::default());
        requests.confirms_reads = true;
        self.shared.submit(self.conn, NodeEvent::Requests(requests));
        (0, Flow::Wait)
    }

    fn confirming(&mut self) -> &mut Confirming {
        self.state.confirming.get_or_insert_default()
    }
}
