//! Tells an administrator's `zebu doctor` who can use this server, and how far a change of passwords has come.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use zebu_client::control::{PreviousPassword, Sharing};
use zebu_config::Config;
use zebu_proto::{AclList, Id, Perms};
use zebu_tree::access;

use crate::base::ends::address;
use crate::connection::conn::ConnHandle;
use crate::connection::users::name_in;
use crate::state::logins;
use crate::state::shared::Shared;

/// Maximum number of addresses that are named for one user.
const ADDRESSES_MAX: usize = 10;
/// The permissions with which a client changes a znode or its children.
const CHANGES: Perms = Perms(Perms::ALL.0 & !Perms::READ.0);

pub(super) fn report(shared: &Shared) -> Sharing {
    let users = shared.clients.users.read().clone();
    let changing = users.names().filter(|(_, has_previous)| *has_previous);
    let mut previous = BTreeMap::from_iter(changing.map(|(name, _)| (name.to_owned(), PreviousPassword::default())));
    let mut conns = Vec::from_iter(shared.clients.conns.lock().values().cloned().map(ConnHandle));
    conns.retain(|conn| conn.session_handle().is_some() && conn.closing().is_none());
    for conn in &conns {
        let user = logins::find_login(conn, |user, digest| users.is_previous(user, digest) == Some(true));
        if let Some(used) = user.and_then(|user| previous.get_mut(&user)) {
            used.clients += 1;
            used.addresses
                .extend((used.clients <= ADDRESSES_MAX).then(|| address(conn.peer)));
        }
    }
    let has_secret = |conn: &&ConnHandle| conn.has_secret_password.load(Ordering::Relaxed);
    let secret_sessions = conns.iter().filter(has_secret).count();
    let replica = shared.replica.read();
    let tree = replica.tree();
    let root = tree.node("/").map_or(AclList::OPEN, |root| root.acl().clone());
    let [changeable_znodes, open_znodes] = [CHANGES, Perms::ALL].map(|perms| tree.nodes_open_for(perms));
    drop(replica);
    Sharing {
        users: users.names().map(|(name, _)| name.to_owned()).collect(),
        previous,
        has_refused_file: shared.clients.has_refused_users.load(Ordering::Relaxed),
        administrators: administrators(&shared.config, &root),
        inherits_acls: shared.config.auth.inherits_acls,
        has_sasl_scheme: shared.config.sasl.acl_scheme,
        changeable_znodes,
        readable_znodes: open_znodes - changeable_znodes,
        session_passwords: users.sessions.stage().map(str::to_owned),
        session_key_check: users.sessions.key_check(),
        secret_sessions,
        public_sessions: conns.len() - secret_sessions,
    }
}

/// Returns the superusers, and those to whom the ACL of `/` gives all permissions by name, as `scheme:name`.
fn administrators(config: &Config, root: &AclList) -> Vec<String> {
    let mut granted = BTreeMap::<&Id, Perms>::new();
    for entry in root.entries().unwrap_or_default() {
        let perms = granted.entry(&entry.id).or_default();
        *perms = perms.union(entry.perms);
    }
    granted.retain(|id, perms| id.scheme != "world" && perms.0 & Perms::ALL.0 == Perms::ALL.0);
    let by_acl = granted.into_keys().map(|id| (id.scheme.as_str(), id.id.as_str()));
    let auth = &config.auth;
    let by_digest = auth.super_digest.as_ref().map(|id| (access::DIGEST, id.as_str()));
    let by_sasl = auth.super_users.iter().map(|name| (access::SASL, name.as_str()));
    let by_certificate = auth.x509_super_user.as_deref().map(|subject| (access::X509, subject));
    let all = by_digest.into_iter().chain(by_sasl).chain(by_certificate).chain(by_acl);
    let mut names = Vec::from_iter(all.map(|(scheme, id)| match scheme {
        access::DIGEST => format!("{scheme}:{}", name_in(id)),
        _ => format!("{scheme}:{id}"),
    }));
    names.sort_unstable();
    names.dedup();
    names
}
