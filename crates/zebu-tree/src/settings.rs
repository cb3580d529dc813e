//! Tree settings.

use alloc::sync::Arc;
use core::fmt::{self, Debug, Formatter};

use zebu_proto::{Id, OwnerRules};

use crate::access::{DIGEST, SASL, X509};

/// Tree settings. All servers in an ensemble must use the same values unless stated otherwise.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// How to interpret a node's `ephemeralOwner` field (`extendedTypesEnabled`, `emulate353TTLNodes`).
    pub owner_rules: OwnerRules,
    /// `skipACL`: ACLs are not enforced.
    pub skip_acl: bool,
    /// `acl.inherit`: a create with the open ACL gets its parent's. Only the server that prepares transactions uses this.
    pub inherits_acls: bool,
    /// `DigestAuthenticationProvider.enabled`: whether ACLs can use the `digest` scheme.
    pub digest_scheme: bool,
    /// Whether ACLs can use the `sasl` scheme. True if any `authProvider.N` is set to `SASLAuthenticationProvider`.
    pub sasl_scheme: bool,
    /// Whether ACLs can use the `x509` scheme. True if the server has a TLS port.
    pub x509_scheme: bool,
    /// A wildcard identity: an ACL entry with this identity matches every SASL user (`letAnySaslUserDoX`).
    pub any_sasl_user: Option<Arc<Id>>,
    /// `enforceQuota`: refuse writes that exceed a hard quota.
    pub enforce_quota: bool,
    /// Receives each [`Remark`]. Each server may use a different callback.
    pub remarks: Remarks,
    /// `digest.enabled`: transactions and snapshots contain the tree digest.
    pub digest: bool,
    /// `closeSessionTxn.enabled`: the transaction that closes a session lists the ephemeral nodes that it deletes.
    pub close_session_txn: bool,
    /// `multi.create2Txns`: whether to log `create2` operations in a multi as `create2` instead of plain `create`.
    ///
    /// Enable this only if no old Java server will ever read the log. Releases up to 3.7.1, as well as 3.8.0 and 3.8.1,
    /// skip every multi that contains a `create2`.
    pub create2_txns_in_multi: bool,
    /// Maximum frame size that clients and servers accept, in bytes (`jute.maxbuffer`).
    pub txn_bytes_max: usize,
    /// Seed for the hash tables. It prevents clients from choosing names that collide. Each server can use its own
    /// seed, because the seed does not affect the tree's behaviour.
    pub hash_seed: u64,
}

impl Settings {
    /// Returns whether the optional ACL scheme `scheme` (`digest`, `sasl` or `x509`) is enabled. Returns `false` for
    /// any other scheme, even for `world` and `ip`, which are always available.
    #[must_use]
    pub fn has_scheme(&self, scheme: &str) -> bool {
        match scheme {
            DIGEST => self.digest_scheme,
            SASL => self.sasl_scheme,
            X509 => self.x509_scheme,
            _ => false,
        }
    }

    /// Returns the size in bytes of the largest transaction that every server can read back from its log.
    ///
    /// This is twice `jute.maxbuffer`, the setting from which Java servers derive their own limit.
    #[must_use]
    pub const fn record_bytes_max(&self) -> usize {
        const FACTOR: usize = 2;
        self.txn_bytes_max.saturating_mul(FACTOR)
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            owner_rules: OwnerRules::default(),
            skip_acl: false,
            inherits_acls: false,
            digest_scheme: true,
            sasl_scheme: false,
            x509_scheme: false,
            any_sasl_user: None,
            enforce_quota: false,
            remarks: Remarks::default(),
            digest: true,
            close_session_txn: true,
            create2_txns_in_multi: false,
            txn_bytes_max: zebu_proto::client::FRAME_BYTES_MAX,
            hash_seed: 0,
        }
    }
}

/// Something about a write that the server counts or logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remark<'a> {
    /// The hard quota of the subtree at this path has refused a write.
    QuotaRefused(&'a str),
    /// A write makes the subtree at this path grow beyond its soft quota.
    SoftQuotaExceeded(&'a str),
    /// An ACL is refused because the server lacks this scheme.
    MissingScheme(&'a str),
}

/// Callback that receives each [`Remark`]. It runs only on the server that prepares transactions, and under the lock
/// of the tree. The default does nothing.
#[derive(Clone, Default)]
pub struct Remarks(Option<Arc<Report>>);

type Report = dyn Fn(Remark<'_>) + Send + Sync;

impl Remarks {
    /// Calls `report` for each remark. `report` must return quickly, because all writes wait for it.
    pub fn new(report: impl Fn(Remark<'_>) + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(report)))
    }

    pub(crate) fn report(&self, remark: Remark<'_>) {
        if let Some(report) = &self.0 {
            report(remark);
        }
    }
}

impl Debug for Remarks {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Remarks").field(&self.0.is_some()).finish()
    }
}

/// All `Remarks` values are equal, so comparing two `Settings` ignores this callback. The callback has no effect
/// on the tree.
impl PartialEq for Remarks {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Remarks {}
