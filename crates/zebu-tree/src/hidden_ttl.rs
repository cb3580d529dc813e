//! Handles TTL nodes that the server does not recognize as TTL nodes because of its settings.
//!
//! A TTL node's owner field holds its TTL. Without `extendedTypesEnabled`, a server reads this field as a session id,
//! so the node looks like an ephemeral node whose session is gone. Without `emulate353TTLNodes`, the same happens to
//! TTL nodes in the 3.5.3 format.
//!
//! Java ZooKeeper deletes such nodes when it starts serving clients (`ZooKeeperServer.loadData`). Zebu keeps them, and
//! restores them from snapshots, for two reasons. First, the nodes may have children. Second, both settings are easy to
//! lose during a migration, because Java servers take them from the command line. The nodes do not expire until the
//! missing setting is enabled again.

use zebu_proto::{Owner, OwnerRules, SessionId};

use crate::Tree;

/// The marker that identifies a TTL node in the format of ZooKeeper 3.5.3. It occupies the top 24 bits of the node's
/// owner field. The current format uses the marker `0xff0000` instead.
const FORMAT_353: u64 = 0x80_0000;

impl Tree {
    /// Returns the TTL in milliseconds if `owner` encodes a TTL rather than a session id.
    ///
    /// Servers with id 128 or 255 can issue session ids that look like an encoded TTL, so an id that belongs to an
    /// existing session is always treated as a session id.
    #[must_use]
    pub fn hidden_ttl_ms(&self, owner: SessionId) -> Option<i64> {
        const KNOWN: OwnerRules = OwnerRules {
            extended_types: true,
            emulate_353: false,
        };
        if self.sessions.contains_key(&owner) {
            return None;
        }
        let ttl_ms = match KNOWN.owner(owner.0) {
            Owner::Ttl(ttl_ms) => ttl_ms,
            Owner::Session(_) if owner.0.cast_unsigned() >> 40 == FORMAT_353 => owner.0 & Owner::TTL_MS_MAX,
            Owner::Session(_) | Owner::None | Owner::Container => return None,
        };
        (ttl_ms > 0).then_some(ttl_ms)
    }

    /// Returns the number of TTL nodes that this server mistakes for ephemeral nodes. That happens when
    /// `extendedTypesEnabled` or `emulate353TTLNodes` is turned off after the nodes were created.
    #[must_use]
    pub fn hidden_ttl_nodes(&self) -> usize {
        let owners = self
            .ephemeral_owners()
            .filter(|owner| self.hidden_ttl_ms(*owner).is_some());
        owners.map(|owner| self.ephemerals_of(owner)).sum()
    }
}
