//! The driver of a server without an ensemble.

use zebu_node::{Host, Now, Punctuality, RestoreStep, Stopped};
use zebu_proto::{Millis, Zxid};

use crate::node::host::ServerHost;
use crate::node::node_thread::Driver;
use crate::state::events::{NodeEvent, ServerNode};

/// Drives the node on a standalone server.
pub(crate) struct Alone {
    node: ServerNode,
    host: ServerHost,
    /// Time of the next check for expired sessions.
    next_expiry: Millis,
    punctuality: Punctuality,
}

impl Alone {
    pub(crate) fn new(mut node: ServerNode, mut host: ServerHost) -> Self {
        let now = host.now();
        let next_expiry = node.deadline(now);
        host.read(|replica, _| node.close_orphans(replica, now));
        Self {
            node,
            host,
            next_expiry,
            punctuality: Punctuality::default(),
        }
    }

    /// Returns whether any accepted transactions are still waiting to be logged or applied.
    fn is_busy(&self) -> bool {
        self.node.is_logging() || self.node.can_commit()
    }
}

impl Driver for Alone {
    fn node(&self) -> &ServerNode {
        &self.node
    }

    fn host(&mut self) -> &mut ServerHost {
        &mut self.host
    }

    fn deadline(&self) -> Millis {
        self.punctuality.postpone(self.next_expiry)
    }

    fn begin(&mut self) -> Result<(), Stopped> {
        Ok(())
    }

    fn handle(&mut self, event: NodeEvent, now: Now) -> Result<(), Stopped> {
        let (node, host) = (&mut self.node, &mut self.host);
        match event {
            NodeEvent::Connect { conn, request } => {
                host.read(|replica, outputs| node.connect(replica, &conn, &request, now, outputs));
            }
            NodeEvent::Requests(requests) => {
                let abandoned = host.read(|replica, _| node.requests(replica, &requests, now));
                host.abandoned(abandoned);
                host.replies.handled(requests);
            }
            NodeEvent::Disconnected(conn) => {
                let abandoned = node.disconnected(conn);
                host.abandoned(abandoned);
                host.forget_watches(conn);
            }
            NodeEvent::Logged(batch) => {
                if let Some(last) = node.logged(batch) {
                    node.committed(last);
                }
            }
            // `Peer` events occur only in an ensemble. `Inspect`, `Restore` and `Stop` never get here, because
            // `handle_all` handles them itself.
            NodeEvent::Peer(_) | NodeEvent::Inspect(_) | NodeEvent::Restore(_) | NodeEvent::Stop => {}
        }
        Ok(())
    }

    fn restore(&mut self, step: RestoreStep, now: Now) -> Option<Zxid> {
        let node = &mut self.node;
        self.host.read(|replica, _| node.restore(replica, step, now))
    }

    fn turn(&mut self) -> Result<(), Stopped> {
        let (node, host) = (&mut self.node, &mut self.host);
        let (due, now) = (self.next_expiry, host.mono());
        let late_ms = u64::from(host.shared.config.tick_time_ms);
        if due <= now && self.punctuality.try_begin_check(due, now, late_ms) {
            // Session timeouts keep running while this thread waits for the disk; otherwise, a slow disk would keep
            // dead clients' sessions alive forever. However, leave out any time during which the connection threads
            // were stalled too, because not even a live client could have reached the server then.
            let waited_ms = std::mem::take(&mut host.disk_wait_ms);
            node.clients_were_served(host.shared.clients.heartbeat.served_ms(now, waited_ms));
            self.next_expiry = node.expire(host);
        }
        node.commit_alone(host)?;
        if node.is_portion_due() {
            self.next_expiry = self.next_expiry.min(host.mono());
        }
        Ok(())
    }

    fn begin_to_end(&mut self) -> Result<(), Stopped> {
        Ok(())
    }

    fn is_finished(&self, _: bool) -> bool {
        !self.is_busy()
    }

    fn may_snapshot(&self) -> bool {
        true
    }

    /// A standalone server applies only transactions that are already in its log.
    fn has_complete_log(&self) -> bool {
        true
    }

    fn end(self) -> ServerHost {
        self.host
    }
}
