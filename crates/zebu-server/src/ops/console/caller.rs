//! Identifies the sender of a console request and decides what the sender may do.

use std::net::SocketAddr;

use serde_json::json;
use zebu_http::{Request, StatusCode, header};
use zebu_node::auth;
use zebu_proto::{ErrorCode, Id, Perms, Secret};
use zebu_tree::{NodeView, access};

use super::{Answer, Refusal};
use crate::base::java_text::Host;
use crate::state::gate::{self, Closed, Visitor};
use crate::state::shared::Shared;

/// A visitor who may reach nodes. ACL checks treat the visitor like a ZooKeeper client with the same IP address,
/// password and certificate.
pub(super) struct Caller {
    pub(super) peer: SocketAddr,
    pub(super) ids: Vec<Id>,
    /// Whether the caller is on this machine. Requests forwarded by a local proxy do not count.
    is_here: bool,
    /// User and password, separated by a colon.
    pub(super) login: Option<Secret>,
}

impl Caller {
    /// Checks the credentials (`digest USER:PASSWORD`) in the request's `Authorization` header, if it has one. Refuses
    /// visitors who may not reach nodes.
    pub(super) async fn admit(shared: &Shared, request: &Request) -> Result<Self, Refusal> {
        let address = Host(request.peer.ip()).to_string();
        let is_forwarded = gate::is_forwarded(&request.headers);
        let mut ids = match is_forwarded {
            true => Vec::new(),
            false => vec![Id::new(access::IP, &address)],
        };
        let mut login = None;
        if let Some(field) = request.headers.get(header::AUTHORIZATION) {
            let text = str::from_utf8(field.as_bytes()).ok();
            let (scheme, secret) = text
                .and_then(|text| text.split_once(' '))
                .ok_or(ErrorCode::AuthFailed)?;
            if !scheme.eq_ignore_ascii_case(access::DIGEST) || !secret.contains(':') {
                return Err(ErrorCode::AuthFailed.into());
            }
            let proved = auth::authenticate(&shared.clients.auth, access::DIGEST, Some(secret.as_bytes()), &address);
            ids.extend(proved.ok_or(ErrorCode::AuthFailed)?);
            login = Some(Secret::from(secret));
        }
        let peer = request.peer;
        let is_here = peer.ip().is_loopback() && !is_forwarded;
        let visitor = Visitor {
            address: peer.ip(),
            is_here,
            uses_tls: request.is_secure,
            certificate: request.certificates.first(),
            ids,
        };
        let ids = gate::admit_visitor(shared, visitor).await.inspect_err(|closed| {
            if let Closed::Certificate(cause) = closed {
                shared.clients.faults.refused(peer, &format!("console: {cause}"));
            }
        })?;
        Ok(Self {
            peer,
            ids,
            is_here,
            login,
        })
    }

    pub(super) fn may_read(&self, node: &NodeView<'_>) -> bool {
        node.permits(Perms::READ, &self.ids)
    }

    fn is_super(&self) -> bool {
        self.ids.iter().any(|id| id.scheme == access::SUPER)
    }

    /// Returns whether the caller may change a node through the console. The node's ACL is checked separately.
    ///
    /// ZooKeeper accepts any user name and password, so a login proves nothing unless an ACL names the user. Remote
    /// callers therefore need either the superuser's password or an ACL entry that names them. Otherwise, a remote user
    /// who can reach the console but not the client port could log in under a made-up name and change world-writable
    /// nodes.
    pub(super) fn is_trusted_with(&self, node: &NodeView<'_>, wanted: Perms) -> bool {
        let names_user = || {
            let mut entries = node.acl().entries().unwrap_or_default().iter();
            entries.any(|entry| {
                entry.id.scheme == access::DIGEST && entry.perms.grants(wanted) && self.ids.contains(&entry.id)
            })
        };
        self.is_here || self.is_super() || names_user()
    }

    /// Handles the `user` request: returns the name of the logged-in user and whether that user is the superuser.
    pub(super) fn describe(&self) -> Answer {
        let Some(login) = &self.login else {
            return Err(Refusal::new(
                StatusCode::UNAUTHORIZED,
                "NoAuth",
                "Nobody has logged in.",
            ));
        };
        let user = login.reveal().split(':').next().unwrap_or_default();
        Ok(json!({ "user": user, "isSuper": self.is_super() }))
    }
}
