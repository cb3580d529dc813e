//! A simulated server process: the real protocol code, together with its simulated disk and connections.

mod driver;
mod files;
mod machine;
mod steps;

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;

use zebu_member::{Member, MemberConfig};
use zebu_node::{Node, NodeConfig, Standalone};
use zebu_proto::Epoch;
use zebu_proto::quorum::EnsembleId;
use zebu_recovery::Loaded;
use zebu_store::sim_disk::SimDisk;
use zebu_store::{Replaced, Store, StoreOptions};
use zebu_tree::{Settings, Tree};
use zebu_zab::{OwnHistory, Peer, PeerConfig};

pub(crate) use self::driver::{ClientEvent, Driver};
pub(crate) use self::files::{
    Dump, Stored, check_replayed, copy_of, dump, fingerprint, load, load_with, received, spoiled, write_snapshot,
    write_snapshot_for,
};
pub(crate) use self::machine::{Conditions, Kept, Machine, Stop};
pub(crate) use self::steps::{Packet, Step};
use crate::{Bug, Random};

/// Marker file that identifies a new server. If the data directory is empty and this file is missing, the server
/// assumes that it has lost its data.
pub(crate) const NEW_SERVER_MARKER: &str = "/data/initialize";

/// A running process.
pub(crate) struct Process {
    pub(crate) driver: Driver,
    pub(crate) machine: Machine,
    /// The events of clients that wait for the next step.
    pub(crate) queue: VecDeque<ClientEvent>,
    /// Whether the server's protocol code has input that it has not processed yet.
    pub(crate) is_turn_due: bool,
    /// Number of consecutive times that the protocol code has run and then asked to run again immediately. A high count
    /// means that the server is in a busy loop.
    pub(crate) restless_turns: u32,
    /// When to stop waiting for other servers during shutdown. Set when an operator stops the process.
    pub(crate) ends_by: Option<u64>,
}

/// Process startup parameters.
pub(crate) struct Setup {
    pub(crate) member: MemberConfig,
    pub(crate) peer: PeerConfig,
    pub(crate) node: NodeConfig,
    pub(crate) kept: Rc<RefCell<Kept>>,
    pub(crate) random: Random,
    pub(crate) conditions: Conditions,
    pub(crate) bug: Option<Bug>,
    pub(crate) is_standalone: bool,
    /// Whether the server writes its files the way a Java server does.
    pub(crate) is_java: bool,
    /// `db.autocreate`.
    pub(crate) autocreates: bool,
    /// `keeper.enable`.
    pub(crate) has_keeper: bool,
    /// The id for an ensemble that this process may found. `None` for Java, which has no identities.
    pub(crate) fresh_id: Option<EnsembleId>,
    /// Whether to inject frequent power failures during synchronization, while the server is saving the leader's data.
    pub(crate) is_interrupted: bool,
    /// Whether the server acknowledges each transaction individually during synchronization, before it acknowledges
    /// `NEWLEADER`.
    pub(crate) acknowledges_early: bool,
    /// A tree that the previous process received from the leader, but did not finish saving. The new process saves it
    /// at startup, overwriting the data on disk. Set only for [`Bug::InstallCompletedLate`].
    pub(crate) interrupted: Option<Dump>,
}

impl Setup {
    const fn keeps_identity(&self) -> bool {
        self.fresh_id.is_some() && !self.is_standalone
    }

    /// Returns whether the process waits for a repair if its files are damaged.
    pub(crate) fn can_be_repaired(&self) -> bool {
        let list = self.peer.members.committed();
        self.keeps_identity() && list.contains_quorum_where(|sid| sid != self.peer.sid)
    }
}

impl Process {
    /// Loads the state from disk and starts a process.
    pub(crate) fn start(disk: &SimDisk, mut setup: Setup) -> Stored<Self> {
        let options = StoreOptions {
            prealloc_bytes: 0,
            auto_create_db: setup.autocreates,
            is_member: setup.keeps_identity() && setup.bug != Some(Bug::EpochWithoutDataVotes),
            ..StoreOptions::new("/data")
        };
        let store = Store::open(Arc::new(disk.clone()), options)?;
        if let Some(dump) = &setup.interrupted {
            write_snapshot_for(&store, dump, Replaced::Deleted)?;
        }
        let Loaded {
            tree,
            recovered,
            recent,
            damage,
        } = files::load_at_start(&store, &setup)?;
        setup.peer.is_untrusted = !recovered.trustworthy;
        // With `db.autocreate=false`, an empty snapshot would hide the loss of the data from the next start.
        if recovered.needs_snapshot && (recovered.trustworthy || setup.autocreates) {
            write_snapshot(&store, &dump(&mut Tree::new(Settings::default())))?;
        }
        let fresh_id = setup.fresh_id.filter(|_| !setup.is_standalone);
        let read =
            |_| zebu_recovery::read_directory(&store, &tree, &recovered, damage.as_ref(), setup.node.local_sessions);
        let directory = fresh_id.map(read).transpose()?;
        let with_epochs = |accepted_epoch, current_epoch| OwnHistory {
            accepted_epoch,
            current_epoch,
            last_zxid: recovered.last_zxid,
        };
        let own = match &directory {
            Some(directory) => directory.own,
            None if setup.is_standalone => with_epochs(Epoch(0), Epoch(0)),
            None => store
                .load_epochs(recovered.last_zxid)
                .map(|epochs| with_epochs(epochs.accepted, epochs.current))?,
        };
        let mut machine = Machine::new(disk, store, tree, own, &setup);
        let mut node = match setup.is_standalone {
            true => Node::new(setup.node, &machine.replica, setup.conditions.now),
            false => Node::in_ensemble(setup.node, &machine.replica, setup.conditions.now),
        };
        // Simulated sessions have few nodes.
        node.end_sessions_in_portions_of(2);
        let driver = if setup.is_standalone {
            machine.stand_alone();
            Driver::Standalone(Box::new(Standalone::new(node, setup.node.tick_ms, &mut machine)))
        } else {
            let mut peer = Peer::new(setup.peer, own, recent).with_log();
            if let Some(rule) = setup.bug.and_then(Bug::without_repair_rule) {
                peer.switch_off_repair_rule(rule);
            }
            if let Some((directory, fresh_id)) = directory.zip(fresh_id) {
                peer = peer.with_directory(directory, fresh_id);
            }
            if let Some(rule) = setup.bug.and_then(Bug::without_identity_rule) {
                peer.switch_off(rule);
            }
            let mut member = Member::new(setup.member, node, peer, &mut machine);
            if let Some(fault) = setup.bug.and_then(Bug::in_member) {
                member.put_in(fault);
            }
            Driver::Member(Box::new(member))
        };
        Ok(Self {
            driver,
            machine,
            queue: VecDeque::new(),
            is_turn_due: false,
            restless_turns: 0,
            ends_by: None,
        })
    }

    pub(crate) const fn tree(&self) -> &Tree {
        self.machine.tree()
    }

    /// Writes what a real server writes when an operator stops it.
    pub(crate) fn save_at_stop(&self) -> Stored<()> {
        let store = &self.machine.store;
        if let Driver::Member(member) = &self.driver
            && let Some(record) = member.peer().identity_record()
        {
            store.set_identity(record);
            store.save_identity()?;
        }
        store.release_origin()
    }

    /// Returns whether every transaction in the tree is durable in the log.
    pub(crate) fn is_logged(&self) -> bool {
        self.machine.flushing.is_none() && self.tree().last_zxid() <= self.machine.logged
    }

    /// Returns whether a process that is shutting down may exit.
    pub(crate) fn is_finished(&self, is_late: bool) -> bool {
        self.queue.is_empty() && self.driver.is_finished(is_late)
    }

    /// Returns whether the process has finished all work that it accepted.
    pub(crate) fn is_at_rest(&self) -> bool {
        self.is_finished(true) && self.driver.node().outstanding() == 0 && !self.machine.has_unsent()
    }
}
