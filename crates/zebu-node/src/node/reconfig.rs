//! Ensemble reconfiguration: the leader accepts or refuses each requested change.

use alloc::collections::BTreeSet;
use alloc::string::{String, ToString};
use alloc::sync::Arc;

use zebu_proto::ErrorCode;
use zebu_proto::quorum::{ChangeError, ConfigVersion, QuorumConfig};
use zebu_proto::txn::TxnRecord;
use zebu_tree::RequestContext;

use super::deciding::Deciding;
use super::{Node, NodeConfig};
use crate::connection::Connection;
use crate::read::Replica;

/// The leader's view of the ensemble: the latest configuration, and which followers are in sync. The owner of the
/// `Node` must keep this up to date.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Membership {
    /// The most recently proposed configuration.
    pub last_seen: Arc<QuorumConfig>,
    /// Whether `last_seen` is still uncommitted.
    pub is_changing: bool,
    /// The leader and all followers in sync with it, including non-voting followers. Observers are not included.
    pub synced: BTreeSet<zebu_proto::Sid>,
}

/// A client's request to change the configuration.
#[derive(Clone, Copy, Debug)]
pub(super) struct Change<'a> {
    pub(super) joining: Option<&'a str>,
    pub(super) leaving: Option<&'a str>,
    pub(super) new_members: Option<&'a str>,
    /// The configuration version that the client expects to be current; −1 matches any version.
    pub(super) config_id: i64,
}

/// A refused configuration change. The client receives only the error code, not the reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReconfigRefusal {
    /// The error code.
    pub error: ErrorCode,
    /// The reason, for the log.
    pub why: String,
}

impl<C: Connection> Node<C> {
    /// Updates the leader's record of the latest proposed configuration and of which followers are in sync. Has no
    /// effect if this server is not the leader.
    pub fn set_membership(&mut self, membership: Membership) {
        if let Some(leading) = self.duty.leading() {
            leading.membership = membership;
        }
    }

    /// Returns the new configuration from the last accepted reconfig request. Each configuration is returned only once.
    /// Its version is the zxid of the reconfig transaction.
    pub fn take_reconfig(&mut self) -> Option<Arc<QuorumConfig>> {
        self.duty.leading()?.reconfig.take()
    }

    /// Returns the error code and reason for the last refused reconfiguration. Each refusal is returned only once.
    pub fn take_refusal(&mut self) -> Option<ReconfigRefusal> {
        self.duty.leading()?.refusal.take()
    }
}

impl Deciding {
    /// Creates the transaction for a configuration change, or refuses the change. An accepted change is marked as in
    /// progress.
    ///
    /// Source: `PrepRequestProcessor.pRequest2Txn`.
    pub(super) fn reconfig(
        &mut self,
        settings: &NodeConfig,
        replica: &Replica,
        context: &RequestContext<'_>,
        change: &Change<'_>,
    ) -> TxnRecord {
        let membership = self.leading.as_ref().map(|leading| &leading.membership);
        let config = match changed(settings, membership, change, context) {
            Ok(config) => config,
            Err((error, why)) => {
                if let Some(leading) = &mut self.leading {
                    leading.refusal = Some(ReconfigRefusal { error, why });
                }
                return self.pending.refuse(context, error);
            }
        };
        let text = config.to_string();
        let record = self.pending.reconfig(replica.tree(), context, text.as_bytes());
        if matches!(record.txn, zebu_proto::txn::Txn::Reconfig { .. })
            && let Some(leading) = &mut self.leading
        {
            let config = Arc::new(config);
            leading.reconfig = Some(config.clone());
            leading.membership.last_seen = config;
            leading.membership.is_changing = true;
        }
        record
    }
}

/// Returns the configuration that results from applying `change`, with its new version. `membership` is `None` on a
/// standalone server.
fn changed(
    settings: &NodeConfig,
    membership: Option<&Membership>,
    change: &Change<'_>,
    context: &RequestContext<'_>,
) -> Result<QuorumConfig, (ErrorCode, String)> {
    let refuse = |error: ErrorCode, why: &str| Err((error, why.to_string()));
    if !settings.reconfig_enabled {
        return refuse(ErrorCode::ReconfigDisabled, "reconfigEnabled=true is not set");
    }
    if !context.session_is_live {
        return refuse(ErrorCode::SessionExpired, "the session has expired");
    }
    let Some(membership) = membership else {
        return refuse(
            ErrorCode::Unimplemented,
            "a standalone server has no ensemble to change",
        );
    };
    if membership.is_changing {
        return refuse(ErrorCode::ReconfigInProgress, "another change is in progress");
    }
    let last_seen = &membership.last_seen;
    if change.config_id != -1 && change.config_id != last_seen.version.0 {
        let why = alloc::format!(
            "the current version is {}, not {:x}",
            last_seen.version,
            change.config_id
        );
        return Err((ErrorCode::BadVersion, why));
    }
    // Configuration versions must increase, and the new version will be this transaction's zxid. The current version is
    // normally an earlier zxid, so this check fails only if the configuration files contain a bogus version, for
    // example after a manual edit.
    if context.zxid.0 <= last_seen.version.0 {
        let why = alloc::format!(
            "the configuration files have the impossible version {}; correct it on all servers",
            last_seen.version
        );
        return Err((ErrorCode::BadVersion, why));
    }
    let standalone_enabled = settings.standalone_enabled;
    let config = match change.new_members {
        Some(text) => QuorumConfig::from_new_members(text, standalone_enabled),
        None => last_seen.with_change(change.joining, change.leaving),
    };
    let config = config.map_err(|error| match error {
        ChangeError::Unexpected(why) => (ErrorCode::MarshallingError, why),
        error => (ErrorCode::BadArguments, error.to_string()),
    })?;
    let several = config.members.values().any(|member| member.addresses.len() > 1);
    if several && !settings.several_addresses {
        return refuse(
            ErrorCode::BadArguments,
            "a server has several addresses, which requires multiAddress.enabled=true",
        );
    }
    let voters = config.participants().count();
    if voters < if standalone_enabled { 2 } else { 1 } {
        return refuse(
            ErrorCode::BadArguments,
            "too few voters remain; at least two are required, or one with standaloneEnabled=false",
        );
    }
    if !config.contains_quorum(&membership.synced) {
        return refuse(
            ErrorCode::NewConfigNoQuorum,
            "no quorum of the new ensemble is synchronized with this leader; start the joining servers first",
        );
    }
    Ok(QuorumConfig {
        version: ConfigVersion(context.zxid.0),
        ..config
    })
}

#[cfg(test)]
mod tests {
    use zebu_proto::{SessionId, Sid, WallMillis, Xid, Zxid};

    use super::*;
    use crate::ContainerConfig;

    #[test]
    fn a_change_that_members_would_ignore_is_refused() {
        let settings = NodeConfig {
            sid: Sid(1),
            session_salt: 0,
            tick_ms: 2000,
            session_timeout_ms_min: 4000,
            session_timeout_ms_max: 40_000,
            local_sessions: false,
            local_session_upgrading: false,
            reconfig_enabled: true,
            standalone_enabled: true,
            several_addresses: false,
            containers: ContainerConfig::default(),
        };
        let mut last_seen = QuorumConfig::default();
        for sid in 1..=3 {
            last_seen.add(&alloc::format!("server.{sid}"), "h:1:2").unwrap();
        }
        last_seen.version = ConfigVersion(9);
        let membership = Membership {
            last_seen: Arc::new(last_seen),
            is_changing: false,
            synced: [Sid(1), Sid(2)].into(),
        };
        let change = Change {
            joining: None,
            leaving: Some("3"),
            new_members: None,
            config_id: -1,
        };
        let result = |zxid| {
            let context = RequestContext {
                session: SessionId(1),
                cxid: Xid(1),
                zxid: Zxid(zxid),
                time: WallMillis(0),
                ids: &[],
                session_is_live: true,
            };
            let changed = changed(&settings, Some(&membership), &change, &context);
            changed.map(|config| config.version.0).map_err(|(error, _)| error)
        };
        assert_eq!(result(9), Err(ErrorCode::BadVersion));
        assert_eq!(result(10), Ok(10));
    }
}
