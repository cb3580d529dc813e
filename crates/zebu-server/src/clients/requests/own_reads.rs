//! Continues the reads that take several holds of the lock.

use std::time::Instant;

use zebu_node::{Exceeded, Listed, MemoryShares, Reader, Replica, Rope, SplitRefusal};
use zebu_proto::client::RequestFrame;

use super::Turn;
use crate::connection::conn::ConnHandle;
use crate::state::own_reads::{OwnRead, Progress};
use crate::state::shared::Shared;

const LOG_TARGET: &str = "zebu_server::requests";

impl Turn<'_> {
    /// See [`Replica::read_names`].
    pub(super) fn read_names(
        &self,
        replica: &Replica,
        reader: &Reader<'_, ConnHandle>,
        frame: &RequestFrame<'_>,
        out: &mut Rope,
    ) -> Option<Listed> {
        let (shared, memory) = (self.shared, &self.shared.memory);
        // Lists are needed to clean up, so one may exceed the buffer for replies while the process has room for its next
        // portion. The size of this list does not matter, because many can be read at once.
        let margin = MemoryShares::BUFFER_BYTES_MIN as u64;
        let is_overfull = |process| memory.shares.is_overfull(process + margin);
        let lacks_room = || memory.measure().is_some_and(is_overfull);
        let outcome = replica.read_names(&shared.watches, reader, frame, lacks_room, out);
        if outcome == Some(Listed::Refused) {
            let event = "getChildren refused: the names do not fit into the memory; raise the memory limit, at least until they are deleted";
            warn(shared, self.conn, shared.clients.split_bytes_max, event);
        }
        outcome
    }

    /// See [`Replica::refuse_multi_read`]. Returns whether the request was refused.
    pub(super) fn refuse_multi_read(
        &self,
        replica: &Replica,
        reader: &Reader<'_, ConnHandle>,
        frame: &RequestFrame<'_>,
        out: &mut Rope,
    ) -> bool {
        let (limit, event) = match replica.refuse_multi_read(reader, frame.xid, frame.body, out) {
            None => return false,
            Some(Exceeded::Reads(limit)) => (
                limit,
                "multiRead refused: it has too many reads; read fewer znodes at a time, or raise multiRead.maxOps",
            ),
            Some(Exceeded::Bytes(limit)) => (
                limit,
                "multiRead refused: its reply would be too long; read fewer znodes at a time, or raise multiRead.maxResponseBytes",
            ),
        };
        warn(self.shared, self.conn, limit, event);
        true
    }

    /// Reads the next portion of `frame`, and returns whether its reply has been appended to `out`.
    pub(super) fn continue_own_read(&mut self, replica: &Replica, frame: &RequestFrame<'_>, out: &mut Rope) -> bool {
        let (shared, clients) = (self.shared, &self.shared.clients);
        let RequestFrame { xid, op, body, .. } = *frame;
        let reader = Reader {
            conn: self.conn,
            session: self.session,
            ids: &self.ids,
        };
        let may_split = Replica::may_split(self.conn, op);
        let generation = shared.replica.tree_generation();
        let begun = self.state.own_read.take().filter(|own| own.generation == generation);
        let mut own = match begun {
            Some(own) => own,
            None => {
                let is_short = frame.bytes() <= clients.frame_bytes_max;
                let has_long_lists = is_short && (!may_split || replica.needs_portions(op, body));
                let fits = is_short && !has_long_lists && !self.state.is_too_large_for_one_moment;
                if fits && replica.read_unsplit(&shared.watches, &reader, xid, body, out) {
                    return true;
                }
                let Some(own) = clients.own_reads.begin(generation, has_long_lists) else {
                    self.state.is_too_large_for_one_moment = !has_long_lists;
                    self.has_continued_read = true;
                    return false;
                };
                own
            }
        };
        self.state.is_too_large_for_one_moment = false;
        let OwnRead { progress, counted, .. } = &mut *own;
        let is_answered = match progress {
            Progress::Lists(lists) => {
                let outcome = replica.read_in_portions(&shared.watches, &reader, xid, op, body, lists, out);
                outcome.unwrap_or_else(|| {
                    *progress = Progress::split();
                    false
                })
            }
            Progress::Split(read) => {
                let outcome = replica.read_split(&reader, xid, body, read, clients.split_bytes_max, out);
                let is_answered = outcome.unwrap_or_else(|why| {
                    log_refusal(shared, self.conn, why);
                    true
                });
                *counted = None;
                if !is_answered {
                    *counted = Some(clients.limits.count_unfinished(read.bytes()));
                    if !self.find_room(read.bytes(), false) {
                        // Begin again later. Two requests that waited with their results could wait for each other.
                        return false;
                    }
                }
                is_answered
            }
        };
        if !is_answered {
            (self.state.own_read, self.has_continued_read) = (Some(own), true);
        }
        is_answered
    }
}

#[cold]
fn log_refusal(shared: &Shared, conn: &ConnHandle, why: SplitRefusal) {
    let event = match why {
        SplitRefusal::Malformed => return,
        SplitRefusal::Watch => {
            "multiRead refused: it sets watches, and is too large to be read at one moment; read fewer znodes at a time, or raise jute.maxbuffer"
        }
        SplitRefusal::Changed => {
            "multiRead refused: it lists children with their data, is too large to be read at one moment, and a write came between its results; raise jute.maxbuffer"
        }
        SplitRefusal::TooLong => {
            "multiRead refused: its reply would be too long; read fewer znodes at a time (in ClickHouse, lower max_block_size), or raise the memory limit if there is one"
        }
    };
    warn(shared, conn, shared.clients.split_bytes_max, event);
}

fn warn(shared: &Shared, conn: &ConnHandle, limit: usize, event: &'static str) {
    let peer = conn.peer;
    if shared.clients.faults.remember(peer.ip(), event, Instant::now()) {
        tracing::warn!(target: LOG_TARGET, %peer, limit, "{event}; repetitions are logged at level debug");
    } else {
        tracing::debug!(target: LOG_TARGET, %peer, limit, "{event}");
    }
}
