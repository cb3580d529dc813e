//! Tests how a learner handles messages from its leader.

use alloc::vec;

use bytes::Bytes;

use super::*;
use crate::role_output::RoleOutput::Effect;

type Output = RoleOutput<LearnerEffect>;

const fn zxid(epoch: i64, counter: i64) -> Zxid {
    Zxid(epoch << 32 | counter)
}

fn proposal(zxid: Zxid) -> LeaderMessage<Bytes> {
    LeaderMessage::Proposal {
        zxid,
        txn: Bytes::new(),
    }
}

const fn new_leader(epoch: Epoch) -> LeaderMessage<Bytes> {
    LeaderMessage::NewLeader { epoch, config: None }
}

fn append(zxid: Zxid) -> Output {
    Effect(LearnerEffect::Append(Proposal {
        zxid,
        txn: Bytes::new(),
    }))
}

/// A follower that has accepted epoch 2 and whose history is from epoch 1.
struct Follower {
    learner: Learner,
    out: Effects,
}

impl Follower {
    fn new() -> Self {
        Self::with_epochs(Epoch(1), Epoch(2))
    }

    /// Creates a follower that has connected to its leader and accepted the leader's epoch. The first argument is the
    /// follower's initial `acceptedEpoch` and `currentEpoch`. The second is the leader's epoch.
    fn with_epochs(own: Epoch, leaders: Epoch) -> Self {
        let own = OwnHistory {
            accepted_epoch: own,
            current_epoch: own,
            last_zxid: zxid(1, 5),
        };
        let times = Times {
            tick_ms: 100,
            init_limit: 10,
            sync_limit: 5,
        };
        let history = RecentHistory::new(own.last_zxid, 10);
        let identity = Identity {
            sid: Sid(1),
            is_observer: false,
        };
        let learner = Learner::new(identity, Sid(3), times, own, history, Millis(0));
        let mut follower = Self {
            learner,
            out: Vec::new(),
        };
        follower
            .learner
            .connected(ConfigVersion(0), Millis(1), &mut follower.out);
        follower.hear(LeaderMessage::leader_info(leaders));
        follower.learner.accepted_epoch_saved(&mut follower.out);
        follower.out.clear();
        follower
    }

    fn hear(&mut self, message: LeaderMessage<Bytes>) -> Effects {
        self.learner.receive(message, None, Millis(2), &mut self.out);
        core::mem::take(&mut self.out)
    }

    /// Delivers a `NEWLEADER` message for epoch 2 with `config` to the learner, and returns the effects.
    fn hear_new_leader(&mut self, config: Arc<QuorumConfig>) -> Effects {
        let message = new_leader(Epoch(2));
        self.learner.receive(message, Some(config), Millis(2), &mut self.out);
        core::mem::take(&mut self.out)
    }

    /// Delivers a reconfiguration proposal from the leader to the learner under test, and returns the effects.
    fn hear_reconfig(&mut self, zxid: Zxid) -> Effects {
        let message = proposal(zxid);
        self.learner
            .receive(message, Some(config(zxid)), Millis(2), &mut self.out);
        core::mem::take(&mut self.out)
    }

    fn flushed(&mut self, zxid: Zxid) -> Effects {
        self.learner.flushed(zxid, &mut self.out);
        core::mem::take(&mut self.out)
    }

    fn saved(&mut self) -> Effects {
        self.learner.current_epoch_saved(Millis(3), &mut self.out);
        core::mem::take(&mut self.out)
    }
}

fn ack(zxid: Zxid) -> Output {
    Effect(LearnerEffect::Send(LearnerMessage::Ack { zxid }))
}

/// ZOOKEEPER-3023, 3911, 4643, 4646, 4685: the history is made durable first, then the epoch, and only then are
/// acknowledgements sent.
#[test]
fn the_history_is_durable_before_the_epoch_and_the_epoch_before_its_acknowledgement() {
    let mut follower = Follower::new();
    assert_eq!(follower.hear(LeaderMessage::Diff { zxid: zxid(1, 7) }), vec![]);
    assert_eq!(follower.hear(proposal(zxid(1, 6))), vec![]);
    assert_eq!(follower.hear(LeaderMessage::Commit { zxid: zxid(1, 6) }), vec![]);
    // This proposal was still uncommitted when the leader began forwarding proposals to the follower.
    assert_eq!(follower.hear(proposal(zxid(2, 1))), vec![]);
    assert_eq!(follower.hear(new_leader(Epoch(2))), vec![append(zxid(1, 6))]);
    assert_eq!(
        follower.flushed(zxid(1, 6)),
        vec![Effect(LearnerEffect::SaveCurrentEpoch(Epoch(2)))]
    );
    assert_eq!(follower.saved(), vec![append(zxid(2, 1))]);
    assert_eq!(
        follower.flushed(zxid(2, 1)),
        vec![Effect(LearnerEffect::SaveCurrentEpoch(Epoch(2)))]
    );
    assert_eq!(follower.saved(), vec![ack(zxid(2, 0)), ack(zxid(2, 1))]);
    assert_eq!(
        follower.hear(LeaderMessage::UpToDate),
        vec![
            ack(zxid(2, 0)),
            Effect(LearnerEffect::Commit(zxid(1, 6))),
            Effect(LearnerEffect::Serve(Epoch(2)))
        ]
    );
    // ZOOKEEPER-4394: the follower must apply a transaction that was proposed before NEWLEADER but committed after it.
    assert_eq!(
        follower.hear(LeaderMessage::Commit { zxid: zxid(2, 1) }),
        vec![Effect(LearnerEffect::Commit(zxid(2, 1)))]
    );
}

/// After a crash at any point, the epoch files match the log, so a Java server can start with them.
#[test]
fn each_epoch_of_a_history_is_saved_between_the_transactions_before_it_and_its_own() {
    let mut follower = Follower::with_epochs(Epoch(1), Epoch(9));
    follower.hear(LeaderMessage::Diff { zxid: zxid(6, 2) });
    for zxid in [zxid(1, 6), zxid(4, 1), zxid(4, 2), zxid(6, 1), zxid(6, 2)] {
        follower.hear(proposal(zxid));
    }
    let save = |epoch| vec![Effect(LearnerEffect::SaveCurrentEpoch(Epoch(epoch)))];
    let new_leader = new_leader(Epoch(9));
    assert_eq!(follower.hear(new_leader), vec![append(zxid(1, 6))]);
    assert_eq!(follower.flushed(zxid(1, 6)), save(4));
    assert_eq!(follower.saved(), vec![append(zxid(4, 1)), append(zxid(4, 2))]);
    assert_eq!(follower.flushed(zxid(4, 1)), vec![]);
    assert_eq!(follower.flushed(zxid(4, 2)), save(6));
    assert_eq!(follower.saved(), vec![append(zxid(6, 1)), append(zxid(6, 2))]);
    assert_eq!(follower.flushed(zxid(6, 2)), save(9));
    assert_eq!(follower.saved(), vec![ack(zxid(9, 0))]);
}

/// Found by the simulator: after a crash, the log held a transaction from an epoch not yet saved in the epoch files.
#[test]
fn an_epoch_is_saved_before_its_first_transaction_is_logged() {
    let mut follower = Follower::new();
    follower.hear(LeaderMessage::Diff { zxid: zxid(1, 5) });
    assert_eq!(
        follower.hear(new_leader(Epoch(2))),
        vec![Effect(LearnerEffect::SaveCurrentEpoch(Epoch(2)))]
    );
    assert_eq!(follower.hear(proposal(zxid(2, 1))), vec![]);
    assert_eq!(follower.saved(), vec![ack(zxid(2, 0)), append(zxid(2, 1))]);
    assert_eq!(follower.flushed(zxid(2, 1)), vec![ack(zxid(2, 1))]);
}

/// If a Java leader cannot decode a request, it logs the failure with the zxid of the previous transaction. Followers
/// then receive two proposals with the same zxid.
#[test]
fn a_repeated_zxid_in_a_history_is_ignored() {
    let mut follower = Follower::new();
    follower.hear(LeaderMessage::Diff { zxid: zxid(1, 7) });
    for counter in [6, 6, 7, 7] {
        assert_eq!(follower.hear(proposal(zxid(1, counter))), vec![]);
        assert_eq!(follower.hear(LeaderMessage::Commit { zxid: zxid(1, counter) }), vec![]);
    }
    assert_eq!(
        follower.hear(new_leader(Epoch(2))),
        vec![append(zxid(1, 6)), append(zxid(1, 7))]
    );
}

#[test]
fn an_epoch_older_than_the_accepted_one_is_refused() {
    let own = OwnHistory {
        accepted_epoch: Epoch(5),
        current_epoch: Epoch(3),
        last_zxid: zxid(3, 1),
    };
    let times = Times {
        tick_ms: 100,
        init_limit: 10,
        sync_limit: 5,
    };
    let identity = Identity {
        sid: Sid(1),
        is_observer: false,
    };
    let history = RecentHistory::new(own.last_zxid, 10);
    let mut out = Vec::new();
    let mut learner = Learner::new(identity, Sid(3), times, own, history, Millis(0));
    learner.connected(ConfigVersion(0), Millis(1), &mut out);
    out.clear();
    learner.receive(LeaderMessage::leader_info(Epoch(4)), None, Millis(2), &mut out);
    assert!(matches!(out[..], [RoleOutput::Ended(_)]), "{out:?}");
}

#[test]
fn a_hole_or_a_wrong_order_ends_the_connection() {
    let leaves = |messages: &[LeaderMessage<Bytes>]| {
        let mut follower = Follower::new();
        let mut last = Vec::new();
        for message in messages {
            last = follower.hear(message.clone());
        }
        matches!(last[..], [RoleOutput::Ended(_)])
    };
    let diff = LeaderMessage::Diff { zxid: zxid(1, 7) };
    assert!(
        leaves(&[diff.clone(), proposal(zxid(1, 7))]),
        "a hole behind the own history"
    );
    assert!(
        leaves(&[diff.clone(), proposal(zxid(2, 2))]),
        "a hole at the start of an epoch"
    );
    let commit = |counter| LeaderMessage::Commit { zxid: zxid(1, counter) };
    assert!(leaves(&[diff.clone(), commit(6)]), "committed and not proposed");
    assert!(leaves(&[
        diff.clone(),
        proposal(zxid(1, 6)),
        proposal(zxid(1, 7)),
        commit(7)
    ]));
    assert!(leaves(&[diff, LeaderMessage::UpToDate]), "no history yet");
    assert!(leaves(&[new_leader(Epoch(2))]));
    assert!(leaves(&[LeaderMessage::leader_info(Epoch(2))]), "a second time");
}

/// A tree received from the leader must be on disk before the learner acknowledges it (ZOOKEEPER-3642). If the log
/// cannot be truncated where the leader asks, the learner requests the whole tree.
#[test]
fn a_loaded_tree_counts_once_it_is_on_disk() {
    let mut follower = Follower::new();
    assert_eq!(
        follower.hear(LeaderMessage::Snap { zxid: zxid(1, 9) }),
        vec![Effect(LearnerEffect::LoadSnapshot)]
    );
    follower.learner.snapshot_loaded(zxid(1, 9), 0, Millis(3));
    assert!(follower.learner.into_history().is_none());

    let mut follower = Follower::new();
    assert_eq!(
        follower.hear(LeaderMessage::Trunc { zxid: zxid(1, 4) }),
        vec![Effect(LearnerEffect::Truncate(zxid(1, 4)))]
    );
    let mut out = Vec::new();
    follower.learner.truncated(zxid(1, 4), zxid(1, 3), Millis(3), &mut out);
    assert_eq!(out, vec![Effect(LearnerEffect::Connect(Sid(3)))]);
    follower
        .learner
        .connected(ConfigVersion(0), Millis(4), &mut follower.out);
    assert_eq!(
        follower.hear(LeaderMessage::leader_info(Epoch(2))).last(),
        Some(&Effect(LearnerEffect::Send(LearnerMessage::AckEpoch {
            last_zxid: NO_HISTORY,
            current_epoch: None
        })))
    );
}

fn config(version: Zxid) -> Arc<QuorumConfig> {
    Arc::new(QuorumConfig {
        version: ConfigVersion(version.0),
        ..QuorumConfig::default()
    })
}

fn activate(version: Zxid, leader: Option<Sid>) -> Output {
    let config = config(version);
    RoleOutput::ConfigCommitted { config, leader }
}

/// A proposal may arrive before `NEWLEADER`, and its commit after `NEWLEADER`.
#[test]
fn a_change_is_saved_before_it_is_logged_and_in_force_once_applied() {
    let mut follower = Follower::new();
    let change = zxid(1, 6);
    follower.hear(LeaderMessage::Diff { zxid: change });
    assert_eq!(follower.hear_reconfig(change), vec![]);
    let logged = follower.hear_new_leader(config(change));
    assert_eq!(
        logged[..2],
        [RoleOutput::ConfigProposed(config(change)), append(change)]
    );
    follower.learner.flushed(change, &mut follower.out);
    follower.learner.current_epoch_saved(Millis(2), &mut follower.out);
    follower.out.clear();
    follower.hear(LeaderMessage::CommitAndActivate {
        zxid: change,
        leader: Sid(9),
    });
    let served = follower.hear(LeaderMessage::UpToDate);
    let expected = [
        activate(change, Some(Sid(9))),
        Effect(LearnerEffect::Commit(change)),
        activate(change, Some(Sid(9))),
        Effect(LearnerEffect::Serve(Epoch(2))),
    ];
    assert_eq!(served[1..], expected);
}

/// A configuration change must be saved before the history that contains it. Otherwise, a crash between the two writes
/// could let the server become leader without knowing the configuration.
#[test]
fn a_committed_change_is_saved_before_the_history_that_has_it() {
    let mut follower = Follower::new();
    let (old, new) = (zxid(1, 6), zxid(1, 8));
    follower.hear(LeaderMessage::Diff { zxid: old });
    follower.hear_reconfig(old);
    follower.hear(LeaderMessage::Commit { zxid: old });
    let logged = follower.hear_new_leader(config(new));
    assert_eq!(logged, [RoleOutput::ConfigProposed(config(old)), append(old)]);

    let mut follower = Follower::new();
    follower.hear(LeaderMessage::Snap { zxid: zxid(1, 9) });
    follower.learner.snapshot_loaded(zxid(1, 9), 0, Millis(3));
    let installed = follower.hear_new_leader(config(new));
    let expected = [
        RoleOutput::ConfigProposed(config(new)),
        Effect(LearnerEffect::InstallSnapshot(zxid(1, 9))),
    ];
    assert_eq!(installed, expected);
}

/// An observer must not activate an uncommitted configuration that a Java leader sends with `NEWLEADER`. Observers
/// receive no proposals, so the lack of a pending proposal does not mean that the change is committed.
#[test]
fn an_observer_does_not_activate_an_uncommitted_change() {
    let mut observer = Follower::new();
    let change = zxid(2, 7);
    observer.learner.is_observer = true;
    observer.hear(LeaderMessage::Diff { zxid: zxid(1, 5) });
    observer.hear_new_leader(config(change));
    observer.learner.current_epoch_saved(Millis(2), &mut observer.out);
    let served = observer.hear(LeaderMessage::UpToDate);
    let is_in_force = |effect: &Output| matches!(effect, RoleOutput::ConfigCommitted { .. });
    assert!(!served.iter().any(is_in_force), "{served:?}");
}

/// The configuration sent with `NEWLEADER` may still be uncommitted, in which case the follower must wait for the
/// commit. Java ZooKeeper activates the configuration immediately.
#[test]
fn the_leaders_configuration_is_not_in_force_while_its_proposal_is_in_flight() {
    let mut follower = Follower::new();
    let change = zxid(2, 1);
    follower.hear(LeaderMessage::Diff { zxid: zxid(1, 5) });
    follower.hear_reconfig(change);
    follower.hear_new_leader(config(change));
    follower.learner.flushed(change, &mut follower.out);
    follower.learner.current_epoch_saved(Millis(2), &mut follower.out);
    follower.out.clear();
    assert_eq!(
        follower.hear(LeaderMessage::UpToDate)[1..],
        [Effect(LearnerEffect::Serve(Epoch(2)))]
    );
    let commit = LeaderMessage::Commit { zxid: change };
    assert_eq!(
        follower.hear(commit),
        vec![Effect(LearnerEffect::Commit(change)), activate(change, None)]
    );
}

/// The leader's configuration is saved together with the history, but activated only when the leader's epoch is
/// established.
#[test]
fn the_leaders_configuration_is_saved_with_the_history_and_in_force_with_the_epoch() {
    let mut follower = Follower::new();
    follower.hear(LeaderMessage::Diff { zxid: zxid(1, 5) });
    let config_zxid = zxid(2, 0);
    let kept = follower.hear_new_leader(config(config_zxid));
    assert_eq!(
        kept,
        vec![
            RoleOutput::ConfigProposed(config(config_zxid)),
            Effect(LearnerEffect::SaveCurrentEpoch(Epoch(2)))
        ]
    );
    follower.learner.current_epoch_saved(Millis(2), &mut follower.out);
    follower.out.clear();
    let served = follower.hear(LeaderMessage::UpToDate);
    assert_eq!(
        served[1..],
        [activate(config_zxid, None), Effect(LearnerEffect::Serve(Epoch(2)))]
    );
}

#[test]
fn the_transfer_of_a_tree_may_take_longer_than_init_limit() {
    let mut follower = Follower::new();
    follower.hear(LeaderMessage::Snap { zxid: zxid(1, 7) });
    for now in (500..5000).step_by(500) {
        follower.learner.tree_comes(Millis(now));
        follower.learner.tick(Millis(now + 499), &mut follower.out);
    }
    assert_eq!(follower.out, []);
    follower.learner.tick(Millis(10_000), &mut follower.out);
    assert!(matches!(follower.out[..], [RoleOutput::Ended(_)]));
}

#[test]
fn learner_asks_for_the_tree_instead_of_a_long_log_and_leaves_if_the_writes_after_it_do_not_fit() {
    let commit = |follower: &mut Follower, counter| {
        let (zxid, txn) = (zxid(1, counter), Bytes::from_static(&[0; 600]));
        assert_eq!(follower.hear(LeaderMessage::Proposal { zxid, txn }), vec![]);
        follower.hear(LeaderMessage::Commit { zxid })
    };
    let mut follower = Follower::new();
    follower.learner.backlog = Backlog::new(1000);
    follower.hear(LeaderMessage::Diff { zxid: zxid(1, 9) });
    assert_eq!(commit(&mut follower, 6), vec![]);
    assert_eq!(commit(&mut follower, 7), vec![Effect(LearnerEffect::Connect(Sid(3)))]);
    assert_eq!(commit(&mut follower, 8), vec![], "from the old connection");
    assert!(follower.learner.pending.is_empty());

    follower.learner.connected(ConfigVersion(0), Millis(2), &mut Vec::new());
    let request = LearnerMessage::AckEpoch {
        last_zxid: NO_HISTORY,
        current_epoch: None,
    };
    assert_eq!(
        follower.hear(LeaderMessage::leader_info(Epoch(2))),
        vec![Effect(LearnerEffect::Send(request))]
    );
    follower.hear(LeaderMessage::Snap { zxid: zxid(1, 9) });
    follower.learner.snapshot_loaded(zxid(1, 9), 0, Millis(2));
    assert_eq!(commit(&mut follower, 10), vec![]);
    assert_eq!(commit(&mut follower, 11), vec![]);
    assert!(matches!(commit(&mut follower, 12)[..], [RoleOutput::Ended(_)]));
}
