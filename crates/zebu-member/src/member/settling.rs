//! The transition between roles: a server stops serving clients, finishes writing its history to disk, and looks for a
//! leader.

use zebu_node::{Close, Host, Loss, NextLeader, Node, NodeRole, Now, Outputs as _, Replica, Shortage, Stopped};
use zebu_proto::{Epoch, Millis, Zxid};
use zebu_zab::{RecentHistory, RoleEnd};

use super::{Conn, Duty, Member};
use crate::fault::Fault;
use crate::outside::{Event, MemberRole, Outside};
use crate::rules::digests::Comparison;
use crate::rules::evictions::Evictions;
use crate::rules::grace::Grace;

/// Minimum time without a leader before a server serves read-only clients. Source: `QuorumPeer.run`.
const READ_ONLY_GRACE_MS_MIN: u64 = 2000;

/// State of a server that has stopped leading, following or observing, and has not started the next election yet.
#[derive(Debug, Default)]
pub(super) struct Settling {
    /// Whether the server must reload its data from disk, because the in-memory tree differs from what is stored there.
    must_reload: bool,
    /// Earliest time at which the server may start looking for a leader.
    pub(super) not_before: Option<Millis>,
}

/// State of a server that is looking for a leader.
#[derive(Debug, Default)]
pub(super) struct Looking {
    /// Time at which to start serving read-only clients if no leader has been found.
    pub(super) read_only_at: Option<Millis>,
}

impl<O: Outside> Member<O> {
    /// Stops leading, following or observing. Holds the clients and prepares for the next election.
    pub(super) fn settle(&mut self, out: &mut O, why: RoleEnd, must_reload: bool) -> Result<(), Stopped> {
        out.note(Event::RoleOver { why });
        // Send the replies for committed transactions before holding the clients. Some may still be unsent,
        // because a leader that is handing over steps down as soon as its last transaction commits.
        self.commit(out)?;
        self.send_revalidations(out);
        self.has_handed_over = self.end_handover(out);
        self.stop_serving(out);
        // If this voter has transactions that are only in memory, discard them by reloading from disk. Its vote must
        // not be based on transactions that it could lose in a crash.
        let must_reload = must_reload || self.vouches_for_memory();
        if !self.has(Fault::EndsLinksUnflushed) {
            // Send the final commit messages now, because clients of other servers are waiting for those transactions.
            out.flush_links();
        }
        out.end_links();
        // An observer waits for a random delay before looking for a leader, unless one is named. Source:
        // `Observer.waitForObserverElectionDelay`.
        let not_before = (self.peer.is_observer() && why != RoleEnd::HandedOver).then(|| {
            let delay_ms = out.random_below(self.config.observer_election_delay_ms);
            out.host().mono().plus(delay_ms)
        });
        self.full_disk.end_role();
        self.grace = Grace::default();
        self.evictions = Evictions::default();
        self.comparison = Comparison::default();
        let settling = Settling {
            must_reload,
            not_before,
        };
        self.take_up(out, Duty::Settling(settling));
        Ok(())
    }

    /// Changes the duty, on which the limits of a hold depend.
    pub(super) fn take_up(&mut self, out: &mut O, duty: Duty<O>) {
        self.duty = duty;
        self.publish_hold(out);
    }

    /// Starts the next election once all transactions in the log are durable.
    pub(super) fn look_when_settled(&mut self, out: &mut O) -> Result<(), Stopped> {
        let Duty::Settling(settling) = &mut self.duty else {
            return Ok(());
        };
        let now = out.host().mono();
        if settling.not_before.is_some_and(|at| at > now) {
            return Ok(());
        }
        // Clear the expired deadline, or it would keep waking this server in a busy loop.
        settling.not_before = None;
        // Do not start an election while the log is still being written, or during shutdown. Transactions that are left
        // unapplied at shutdown are recovered from the log on restart.
        if self.node.is_logging() || self.ending.is_some() {
            return Ok(());
        }
        if !out.host().room().may_join() {
            return Ok(());
        }
        let must_reload = settling.must_reload || self.has(Fault::ReadsAgain);
        if must_reload {
            let recent = self.reload(out)?;
            return self.look(out, recent.last(), Some(recent));
        }
        let last = self.node.last_prepared();
        self.holding.unapplied_until = Some(last);
        // During a hold, the tree stays fit for any leader. But the list of servers in the tree must match the log.
        let is_holding = self.holding.hold.since().is_some();
        if !is_holding || self.peer.members().is_changing() || self.has(Fault::AppliesLogEarly) {
            self.apply_log(out, None)?;
        }
        self.look(out, last, None)
    }

    /// Starts looking for a leader. `last` is the last transaction in this server's history.
    pub(super) fn look(&mut self, out: &mut O, last: Zxid, reloaded: Option<RecentHistory>) -> Result<(), Stopped> {
        out.note(Event::Looking);
        // If this server's disk is nearly full, let any other candidate with equally recent data win the election.
        let lacks_room = out.host().room().disk > Shortage::None || self.full_disk.makes_way(out.host().mono());
        self.peer.yield_leadership(lacks_room || self.has_handed_over);
        let doubts_tree = self.doubts_tree(out) && !self.has(Fault::StandsWithDoubtedTree);
        self.peer.doubt_tree(doubts_tree);
        self.note_contents(out);
        let grace_ms = self.config.tick_ms.max(READ_ONLY_GRACE_MS_MIN);
        let now = out.host().mono();
        let read_only_at = self
            .holding
            .hold
            .since()
            .map_or(now, |since| since.max(now))
            .plus(grace_ms);
        let read_only_at = self.config.read_only_mode.then_some(read_only_at);
        self.take_up(out, Duty::Looking(Looking { read_only_at }));
        let config = self.logged_config(out, last);
        self.ask_peer(out, |peer, now, effects| {
            if let Some(config) = config {
                peer.config_logged(config, effects);
            }
            peer.settled(last, reloaded, now, effects);
        })
    }

    /// Ends the election, whether or not a leader was found.
    pub(super) fn end_search(&mut self, out: &mut O) {
        assert!(!self.handover.is_in_progress(), "no handover outlasts a role");
        out.note(Event::Found);
        if self.node.role() == NodeRole::ReadOnly {
            self.stop_serving(out);
        }
    }

    /// Starts serving read-only clients once the server has been without a leader long enough.
    ///
    /// These clients see the data that this server had when it entered the election, which may include uncommitted
    /// transactions.
    ///
    /// No transactions are created for read-only sessions. This avoids a bug in Java ZooKeeper, which creates such
    /// transactions without logging them and later sends them to learners (ZOOKEEPER-3526).
    ///
    /// Source: `QuorumPeer.run`, `ReadOnlyZooKeeperServer`.
    pub(super) fn read_only_if_due(&mut self, out: &mut O, now: Millis) -> Result<(), Stopped> {
        if let Duty::Looking(looking) = &mut self.duty
            && looking.read_only_at.take_if(|at| *at <= now).is_some()
            && !self.peer.is_damaged()
            && !self.peer.is_contested()
        {
            self.apply_log(out, None)?;
            self.serve(out, MemberRole::ReadOnly, None, Node::begin_reading);
            self.release_early_clients(out);
        } else if self.role == MemberRole::ReadOnly {
            self.ask_peer(out, |peer, _, effects| peer.yield_to_data(effects))?;
        }
        Ok(())
    }

    /// Starts serving clients once a quorum has accepted the leader of `epoch`.
    pub(super) fn serve_epoch(&mut self, out: &mut O, role: MemberRole, epoch: Epoch) {
        self.was_asked_to_vote = false;
        self.meet_leader(out, epoch);
        self.forget_wrong_leader(out);
        let leader = Some(NextLeader {
            epoch,
            has_proposals: !self.peer.is_observer(),
        });
        if role == MemberRole::Leader {
            let membership = self.membership();
            self.serve(out, role, leader, |node, replica, now| {
                node.begin_leading(replica, epoch, membership, now);
            });
            self.inherit_sessions(out);
        } else {
            self.serve(out, role, leader, |node, replica, now| {
                node.begin_learning(replica, epoch, now)
            });
        }
        out.note(Event::Serving(epoch));
        if self.has(Fault::DropsCloses) {
            self.node.forget_closes();
        }
        let now = out.host().now();
        out.host().read(|replica, _| self.node.repeat_closes(replica, now));
        self.unpark_requests(out);
        self.release_early_clients(out);
    }

    fn serve(
        &mut self,
        out: &mut O,
        role: MemberRole,
        leader: Option<NextLeader>,
        begin: impl FnOnce(&mut Node<Conn<O>>, &Replica, Now),
    ) {
        // Source: `Leader.lead`.
        let serves = role != MemberRole::Leader || self.config.leader_serves;
        if !serves || role == MemberRole::ReadOnly {
            self.end_hold(out, Loss::NotServing);
        }
        self.watch_hold(out);
        Self::publish_wait(out, None);
        let now = out.host().now();
        self.begin_leases(out, role);
        let version = Zxid(self.peer.members().committed().version.0);
        let (node, text) = (&mut self.node, &self.config_text);
        out.host().change(|replica, _, _| {
            // Without a leader, the list in the tree may be all that keeps this server from believing an outdated one.
            if leader.is_some() || replica.tree().config_version().0 <= version.0 {
                replica.tree_mut().set_config(text, version, now.wall);
            }
        });
        out.host().read(|replica, _| begin(node, replica, now));
        self.inform_node();
        // Under one lock, so that no read overtakes the events of held clients.
        let abandoned = out.host().change(|replica, _, outputs| {
            replica.set_serving(serves);
            replica.allow_keeper_writes(leader.is_some() && self.duty.has_keeper_writes());
            leader.map(|leader| self.node.resume_clients(replica, leader, now, outputs))
        });
        out.host().abandoned(abandoned.unwrap_or_default());

        self.role = role;
        out.note(Event::Role(role));
    }

    /// Stops serving clients.
    pub(super) fn stop_serving(&mut self, out: &mut O) {
        if self.role != MemberRole::Looking {
            self.early_clients.leader_lost(out.host().mono());
            Self::publish_wait(out, Some(self.early_clients.until()));
        }
        let ended = core::mem::replace(&mut self.role, MemberRole::Looking);
        let now = out.host().mono();
        let had_leader = !matches!(ended, MemberRole::Looking | MemberRole::ReadOnly);
        let patience = had_leader.then(|| self.end_contact(now));
        let since = patience.filter(|_| self.obstacle_to_hold().is_none()).unwrap_or(now);
        if self.holding.hold.since().is_none() {
            out.host().change(|replica, _, _| replica.hold(since));
        }
        out.note(Event::Role(MemberRole::Looking));
        self.hold_clients(out, ended, since);
        assert!(!self.node.has_handshakes(), "no handshake outlasts a role");
        assert!(
            self.holding.hold.since().is_some() || !self.node.has_connections(),
            "without a role, every connection is held"
        );
    }

    /// Ends the wait for all clients that connected while there was no leader. If the server is now ready for clients,
    /// handles their connect requests. Otherwise closes their connections.
    pub(super) fn release_early_clients(&mut self, out: &mut O) {
        for (conn, request) in self.early_clients.take() {
            if !self.try_handshake(out, &conn, &request) {
                out.host().read(|_, outputs| outputs.close(&conn, Close::Now));
            }
        }
    }

    /// Disconnects clients that have waited for a leader long enough, so that they try other servers.
    pub(super) fn turn_early_clients_away(&mut self, out: &mut O, now: Millis) {
        if self.early_clients.deadline().is_some_and(|deadline| deadline <= now) {
            self.release_early_clients(out);
        }
    }
}
