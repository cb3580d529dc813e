//! Makes a connection wait at a read until the node has confirmed that this server is up to date (`linearizableReads`).
//!
//! The waiting requests stay in the connection's input buffer, and its socket is not read meanwhile.

use std::sync::atomic::Ordering;

use zebu_proto::client::RequestBatch;

use super::{Flow, Handled, Turn};
use crate::state::events::NodeEvent;

impl Turn<'_> {
    /// Begins a pass of the gate over `bytes`. Returns `false` if the connection still waits for its confirmation.
    pub(super) fn begin_pass(&mut self, bytes: &[u8]) -> bool {
        if let Some(since_ns) = self.state.confirming_since_ns {
            if self.pause_if_in_flight() {
                return false;
            }
            // The wait is part of the requests' latency.
            self.now_ns = since_ns;
            self.state.confirming_since_ns = None;
        }
        self.state.gate.begin_pass(bytes);
        true
    }

    /// Asks for a confirmation, which counts as a request in flight until the node ends it.
    #[cold]
    pub(super) fn await_confirmation(&mut self) -> Handled {
        self.submit();
        self.state.gate.confirmation_asked();
        self.state.confirming_since_ns = Some(self.now_ns);
        self.conn.in_flight.fetch_add(1, Ordering::SeqCst);
        self.conn.is_paused.store(true, Ordering::SeqCst);
        let mut requests = self.requests_of(RequestBatch::default());
        requests.confirms_reads = true;
        self.shared.submit(self.conn, NodeEvent::Requests(requests));
        (0, Flow::Wait)
    }
}
