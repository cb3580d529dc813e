//! Clients that connect, open a session, close it and disconnect, again and again.

use crate::run::{self, Control, Measured};
use crate::session::Session;
use crate::{BenchError, Load};

/// The latency lasts from connecting until the session is open. Closing counts towards the rate, because open sessions
/// would otherwise pile up on the server.
pub(crate) fn measure(load: &Load, control: &Control) -> Result<Measured, BenchError> {
    run::measure(load, control, 0..load.connections, |index, meter| {
        let open = |(): &mut ()| Session::open(&load.connector, index);
        meter.repeat(load.budget(index), &mut (), open, |(), session| session.close())
    })
}
