//! Handles changes to the ensemble configuration: saves them to disk and passes them on to the `Node`.

use alloc::string::ToString as _;
use alloc::sync::Arc;

use zebu_node::{Host, Membership, NodeRole, Stopped};
use zebu_proto::quorum::{ConfigTextError, QuorumConfig};
use zebu_proto::{Sid, Zxid};
use zebu_tree::CONFIG;
use zebu_zab::Leader;

use super::{Duty, Member};
use crate::fault::Fault;
use crate::outside::{Event, Outside};

impl<O: Outside> Member<O> {
    /// Saves `config` to disk as the latest proposed ensemble configuration. If `config` is already committed, deletes
    /// the saved proposal instead. Call this before logging any later transaction.
    pub(super) fn config_seen(&mut self, out: &mut O, config: &QuorumConfig) -> Result<(), Stopped> {
        let is_committed = config.version <= self.peer.members().committed().version;
        if !is_committed {
            self.while_silent(out, |out| out.keep_proposed_config(Some(config)))?;
        } else if !self.is_activation_due() && !self.has(Fault::KeepsLostConfig) {
            self.while_silent(out, |out| out.keep_proposed_config(None))?;
        }
        out.meet(self.peer.members());
        Ok(())
    }

    /// Returns the configuration to revert to if the log no longer contains the latest proposed reconfiguration, for
    /// example after truncation. Otherwise returns `None`.
    ///
    /// The result is the newest configuration as of `last`, this server's last zxid. The caller must pass the result to
    /// [`zebu_zab::Peer::config_logged`].
    pub(super) fn logged_config(&self, out: &mut O, last: Zxid) -> Option<Arc<QuorumConfig>> {
        if !self.peer.members().has_unlogged(last) || self.has(Fault::ForgetsLoggedConfig) {
            return None;
        }
        out.host().read(|replica, _| {
            let text = replica.tree().node(CONFIG)?.data();
            QuorumConfig::from_bytes(text.as_bytes()).ok().map(Arc::new)
        })
    }

    /// Handles a configuration that has taken effect.
    ///
    /// Source: `QuorumPeer.processReconfig`, `setQuorumVerifier`.
    pub(super) fn config_activated(&mut self, out: &mut O, config: &Arc<QuorumConfig>) -> Result<(), Stopped> {
        // Reply to the `reconfig` request first, because the new configuration may make this server drop its clients.
        self.commit(out)?;
        out.note(Event::ConfigActivated(config));
        self.config_text = config.to_string().into_bytes();
        out.meet(self.peer.members());
        self.was_member |= config.members.contains_key(&self.config.sid);
        if self.was_member {
            self.while_silent(out, |out| out.keep_committed_config(config))?;
            if !self.peer.members().is_changing() && !self.is_activation_due() {
                self.while_silent(out, |out| out.keep_proposed_config(None))?;
            }
        }
        out.config_activated(config, self.peer.is_observer());
        Ok(())
    }

    /// Returns the configuration that another server has sent, if it is newer than this server's own.
    pub(super) fn newer_config(&mut self, out: &mut O, from: Sid, text: Option<&[u8]>) -> Option<Arc<QuorumConfig>> {
        let text = text.filter(|text| *text != self.config_text.as_slice());
        let config = self.config_from(out, from, text)?;
        let own = out.host().read(|replica, _| replica.tree().config_version());
        self.peer.members().is_news(config.version, own).then_some(config)
    }

    /// Decodes an ensemble configuration received on the election port. Returns `None` if the sender is listed neither
    /// in that configuration nor in this server's committed one.
    pub(super) fn config_from(&mut self, out: &mut O, from: Sid, text: Option<&[u8]>) -> Option<Arc<QuorumConfig>> {
        let text = text.filter(|_| self.peer.members().is_dynamic())?;
        match self.read_config(text) {
            Ok(config) => {
                let committed = self.peer.members().committed();
                let is_known = committed.members.contains_key(&from) || config.members.contains_key(&from);
                is_known.then_some(config)
            }
            Err(error) => {
                let from = Some(from);
                out.note(Event::UnreadableConfig { from, error: &error });
                None
            }
        }
    }

    /// Decodes a configuration from another server. Servers send the same configuration repeatedly, so the last result
    /// is cached.
    pub(super) fn read_config(&mut self, text: &[u8]) -> Result<Arc<QuorumConfig>, ConfigTextError> {
        if let Some((last, config)) = &self.last_read
            && last == text
        {
            return Ok(config.clone());
        }
        let config = Arc::new(QuorumConfig::from_bytes(text)?);
        self.last_read = Some((text.to_vec(), config.clone()));
        Ok(config)
    }

    /// Passes the membership to the `Node` if it has changed. The `Node` needs it to validate reconfiguration requests.
    pub(super) fn inform_node(&mut self) {
        let (Duty::Leading(leading), Some(leader)) = (&mut self.duty, self.peer.as_leader()) else {
            return;
        };
        let number = leader.membership_number();
        if self.node.role() == NodeRole::Leading && leading.known_membership != Some(number) {
            leading.known_membership = Some(number);
            self.node.set_membership(self.membership());
        }
    }

    /// Returns the information that a leader needs to validate a reconfiguration request: the latest configuration,
    /// whether a change is in progress, and which servers are in sync.
    pub(super) fn membership(&self) -> Membership {
        let leader = self.peer.as_leader();
        let members = leader.map_or_else(|| self.peer.members(), Leader::members);
        Membership {
            last_seen: members.last_seen().clone(),
            is_changing: members.is_changing(),
            synced: leader.map(Leader::synced_for_change).unwrap_or_default(),
        }
    }
}
