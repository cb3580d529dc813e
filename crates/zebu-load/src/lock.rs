//! Clients that compete for one lock, by ZooKeeper's recipe. Each releases the lock as soon as it has it.

use crate::run::{self, Control, Measured};
use crate::session::Session;
use crate::wire::{self, Frame, Shape};
use crate::workload::{LOCK, NUMBER_DIGITS};
use crate::{BenchError, Load};

/// The flags of an ephemeral, sequential node.
const EPHEMERAL_SEQUENTIAL: i32 = 3;

/// The latency lasts from asking for the lock until having it.
pub(crate) fn measure(load: &Load, control: &Control, sessions: Vec<Session>) -> Result<Measured, BenchError> {
    let lock = format!("{}/{LOCK}", load.root);
    run::measure(
        load,
        control,
        sessions.into_iter().enumerate(),
        |(index, mut session), meter| {
            let repeated = meter.repeat(
                load.budget(index),
                &mut session,
                |session| acquire(session, &lock),
                release,
            );
            // Also after a failure: the others would wait for this client's node until its session expires.
            let closed = session.close();
            repeated.and(closed)
        },
    )
}

/// Waits for the lock. Returns the path of the node that holds it.
fn acquire(session: &mut Session, lock: &str) -> Result<Vec<u8>, BenchError> {
    let prefix = format!("{lock}/n-");
    let create = |xid| Frame::request(xid, wire::OP_CREATE).create_with(&prefix, b"", EPHEMERAL_SEQUENTIAL);
    let created = session.call(Shape::Path(prefix.len() + NUMBER_DIGITS), None, create)?;
    let own = created.unwrap_or_default().split_off(wire::LENGTH_BYTES);
    let own_name = &own[lock.len() + 1..];
    loop {
        let list = |xid| {
            Frame::request(xid, wire::OP_GET_CHILDREN)
                .buffer(lock.as_bytes())
                .boolean(false)
        };
        let children = session.call(Shape::Any, None, list)?.unwrap_or_default();
        let Some(before) = wire::names(&children).filter(|name| *name < own_name).max() else {
            return Ok(own);
        };
        let before = [lock.as_bytes(), b"/", before].concat();
        let watch = |xid| Frame::request(xid, wire::OP_GET_DATA).buffer(&before).boolean(true);
        if session.call(Shape::Any, Some(wire::ERR_NO_NODE), watch)?.is_some() {
            session.event()?;
        }
    }
}

#[expect(clippy::needless_pass_by_value, reason = "takes what `acquire` returns")]
fn release(session: &mut Session, own: Vec<u8>) -> Result<(), BenchError> {
    let delete = |xid| Frame::request(xid, wire::OP_DELETE).buffer(&own).int(-1);
    session.call(Shape::Empty, None, delete).map(drop)
}
