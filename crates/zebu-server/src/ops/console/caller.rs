//! Identifies the sender of a console request and decides what the sender may do.

use std::net::SocketAddr;

use serde_json::json;
use zebu_http::{Request, StatusCode, header};
use zebu_proto::{Acl, ErrorCode, Id, Perms, Secret};
use zebu_tree::{NodeView, Tree, access};

use super::{Answer, Refusal, place};
use crate::base::java_text::Host;
use crate::state::gate::{self, Closed, Visitor};
use crate::state::logins::{self, Failed};
use crate::state::shared::Shared;

/// Header in which the page sends the login, in the form of `Authorization`. A proxy may need that header for its own login.
const LOGIN: &str = "x-console-login";

/// A visitor who may reach nodes. ACL checks treat the visitor like a ZooKeeper client with the same IP address,
/// password and certificate.
pub(super) struct Caller {
    pub(super) peer: SocketAddr,
    pub(super) ids: Vec<Id>,
    /// Whether the caller is on this machine. Requests forwarded by a local proxy do not count.
    pub(super) is_here: bool,
    /// User and password, separated by a colon.
    pub(super) login: Option<Secret>,
    /// Whether the login is that of a known user (`digest.checkPasswords`).
    is_known: bool,
    /// See [`place::unknown_page`]. Such a page changes nothing with local rights.
    unknown_page: Option<String>,
}

impl Caller {
    /// Checks the request's login, if it has one. Refuses visitors who may not reach nodes.
    pub(super) async fn admit(shared: &Shared, request: &Request) -> Result<Self, Refusal> {
        let (login, ids) = identify(shared, request)?;
        Self::pass_gate(shared, request, login, ids).await
    }

    /// Admits a visitor to the lists of clients, which need a login only if the server requires one. Returns the
    /// result of [`Caller::admit`] for those who may see the lists.
    pub(super) async fn admit_to_clients(shared: &Shared, request: &Request) -> Result<Result<Self, Refusal>, Refusal> {
        let (login, ids) = match identify(shared, request) {
            Err(refusal) if !gate::guards_lists(&shared.config) => return Ok(Err(refusal)),
            identified => identified?,
        };
        let is_kept_out = gate::hides_lists(shared, &ids);
        // The gate may still find a certificate.
        match Self::pass_gate(shared, request, login, ids).await {
            Err(_) if is_kept_out => Err(gate::closed_without_login(&shared.config).into()),
            caller => Ok(caller),
        }
    }

    async fn pass_gate(
        shared: &Shared,
        request: &Request,
        login: Option<Secret>,
        ids: Vec<Id>,
    ) -> Result<Self, Refusal> {
        let peer = request.peer;
        let is_here = place::is_here(request);
        let visitor = Visitor {
            address: peer.ip(),
            is_here,
            uses_tls: request.is_secure,
            certificate: request.certificates.first(),
            ids: ids.clone(),
        };
        let ids = gate::admit_visitor(shared, visitor)
            .await
            .inspect_err(|closed| match closed {
                Closed::Certificate(cause) => shared.clients.faults.refused(peer, &format!("console: {cause}")),
                _ if gate::is_kept_out(shared, &ids) => logins::note_refused(shared, &ids, peer),
                _ => {}
            })
            .map_err(|closed| match closed {
                Closed::NotProved | Closed::NotKnown if login.is_some() && shared.config.auth.checks_passwords => {
                    Refusal {
                        text: format!("The server has no user with this name and password. {closed}").into(),
                        ..closed.into()
                    }
                }
                closed => closed.into(),
            })?;
        Ok(Self {
            peer,
            is_known: ids.iter().any(|id| logins::is_known(shared, id)),
            ids,
            is_here,
            login,
            unknown_page: place::unknown_page(shared, request),
        })
    }

    /// Like [`Caller::admit`], for a request that changes something.
    pub(super) async fn admit_to_changes(shared: &Shared, request: &Request) -> Result<Self, Refusal> {
        let caller = Self::admit(shared, request).await?;
        match caller.login.is_some() || gate::changes_without_login(&shared.config, caller.is_here) {
            true => Ok(caller),
            false => Err(Refusal::new(
                StatusCode::UNAUTHORIZED,
                "NoAuth",
                "Log in to change znodes.",
            )),
        }
    }

    pub(super) fn may_read(&self, node: &NodeView<'_>) -> bool {
        node.permits(Perms::READ, &self.ids)
    }

    pub(super) fn is_super(&self) -> bool {
        self.ids.iter().any(|id| id.scheme == access::SUPER)
    }

    /// Returns whether the caller may use a permission through the console, on a node with this ACL. The server
    /// checks the ACL itself when it handles the write.
    ///
    /// Unless the user is known, a login proves nothing but what an ACL says about it. Other remote callers therefore need
    /// either the superuser's password or an ACL entry that names them. Otherwise, a remote user who can reach the console
    /// but not the client port could log in under a made-up name and change world-writable nodes.
    pub(super) fn is_trusted_with(&self, acl: &[Acl], wanted: Perms) -> bool {
        let grants = |is_meant: &dyn Fn(&Id) -> bool| {
            acl.iter()
                .any(|entry| entry.perms.grants(wanted) && is_meant(&entry.id))
        };
        // Only the ACL of a node that is still to be created can have the scheme `auth`, which stands for the caller.
        let names_user = grants(&|id| id.scheme == "auth" || id.scheme == access::DIGEST && self.ids.contains(id));
        // The write comes from the peer's address. A visitor must not get the permissions of a proxy's address.
        let has_address = self.ids.iter().any(|id| id.scheme == access::IP);
        let needs_address = grants(&|id| id.scheme == access::IP) && !grants(&|id| id.scheme == "world");
        let is_local = self.is_here && self.unknown_page.is_none();
        let is_known = self.is_known && (has_address || !needs_address);
        [is_local, is_known, self.is_super(), names_user].contains(&true)
    }

    /// Applies [`Caller::is_trusted_with`] to the node at `path`, which has or will have this ACL.
    pub(super) fn check_trust_in(&self, path: &str, acl: &[Acl], wanted: Perms) -> Result<(), Refusal> {
        if self.is_trusted_with(acl, wanted) {
            return Ok(());
        }
        Err(Refusal::forbidden(
            match self.unknown_page.as_ref().filter(|_| self.is_here) {
                _ if self.is_known => format!(
                    "The ACL of {path} allows this only to other users or to certain addresses, and a proxy hides yours. Log in as \
                 such a user or as the superuser."
                ),
                Some(remedy) => format!(
                    "The server does not know the name under which you opened this page. {remedy} Or log in as the superuser."
                ),
                None => format!(
                    "From other machines, the console changes only what an ACL permits to your user by name, and the ACL of {path} \
                 does not. Log in as such a user, as a known user (digest.checkPasswords) or as the superuser, or use a client."
                ),
            },
        ))
    }

    /// Foresees whether the console and the ACL will allow a change of the node at `path`.
    pub(super) fn check_change(&self, tree: &Tree, path: &str, wanted: Perms) -> Result<(), Refusal> {
        // A write is made without the visitor's certificate.
        let ids = Vec::from_iter(self.ids.iter().filter(|id| id.scheme != access::X509).cloned());
        if !tree.node(path).ok_or(ErrorCode::NoNode)?.permits(wanted, &ids) {
            return Err(Refusal::forbidden(format!(
                "The ACL of {path} does not allow you to do this. Log in as a user whom it allows, or as the superuser."
            )));
        }
        self.check_trust(tree, path, wanted)
    }

    /// Applies [`Caller::is_trusted_with`] to a node that exists.
    pub(super) fn check_trust(&self, tree: &Tree, path: &str, wanted: Perms) -> Result<(), Refusal> {
        let node = tree.node(path).ok_or(ErrorCode::NoNode)?;
        self.check_trust_in(path, node.acl().entries().unwrap_or_default(), wanted)
    }

    /// Handles the `user` request: returns the name of the logged-in user and whether that user is the superuser.
    pub(super) fn describe(&self, shared: &Shared) -> Answer {
        let Some(login) = &self.login else {
            return Err(Refusal::new(
                StatusCode::UNAUTHORIZED,
                "NoAuth",
                "Nobody has logged in.",
            ));
        };
        let user = login.reveal().split(':').next().unwrap_or_default();
        // A client would accept any password, and the visitor would learn of the mistake only from a later refusal.
        let superuser = shared.clients.auth.super_digest.as_deref();
        if !self.is_super() && !self.is_known && superuser.is_some_and(|digest| digest.split(':').next() == Some(user))
        {
            let text = "This is not the password of the superuser.";
            return Err(Refusal::new(StatusCode::UNAUTHORIZED, "AuthFailed", text));
        }
        Ok(json!({ "user": user, "isSuper": self.is_super(), "isKnown": self.is_known }))
    }
}

/// Returns the request's login (`digest USER:PASSWORD`), and the identities from that login and from the address.
fn identify(shared: &Shared, request: &Request) -> Result<(Option<Secret>, Vec<Id>), Refusal> {
    let address = || Id::new(access::IP, &Host(request.peer.ip()).to_string());
    let mut ids = Vec::from_iter(place::has_own_address(request).then(address));
    let headers = &request.headers;
    let Some(field) = headers.get(LOGIN).or_else(|| headers.get(header::AUTHORIZATION)) else {
        return Ok((None, ids));
    };
    let text = str::from_utf8(field.as_bytes()).ok();
    let (scheme, login) = text
        .and_then(|text| text.split_once(' '))
        .ok_or(ErrorCode::AuthFailed)?;
    // Other schemes, such as `Basic`, are meant for a proxy.
    if !scheme.eq_ignore_ascii_case(access::DIGEST) {
        return Ok((None, ids));
    }
    if !login.contains(':') {
        return Err(ErrorCode::AuthFailed.into());
    }
    ids.extend(
        logins::log_in(shared, login.as_bytes(), request.peer).map_err(|failed| match failed {
            Failed::Disabled => ErrorCode::AuthFailed.into(),
            Failed::WrongPassword => Refusal::new(StatusCode::UNAUTHORIZED, "AuthFailed", "The password is wrong."),
        })?,
    );
    Ok((Some(login.into()), ids))
}
