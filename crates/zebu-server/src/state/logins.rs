//! Checks the password of a `digest` login, for every port, says who a client is, and keeps the list of users up to date.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::RwLockUpgradableReadGuard;
use zebu_node::{Close, Connection as _, auth};
use zebu_proto::Id;
use zebu_tree::access;

use crate::connection::conn::ConnHandle;
use crate::connection::users::{self, Change, Users, Verdict};
use crate::state::shared::Shared;
use crate::telemetry::audit::{CommandStage, Operation, ServerEvent};

const LOG_TARGET: &str = "zebu_server::logins";

/// Time between two looks at the JAAS file.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Why a `digest` login gives no identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Failed {
    /// The scheme is turned off.
    Disabled,
    /// The name is known, and has another password. The failure has been counted and logged.
    WrongPassword,
}

/// Returns the identities of `login`, which is `USER:PASSWORD`. An unknown name gets its identity too, because ACLs may name it.
pub(crate) fn log_in(shared: &Shared, login: &[u8], peer: SocketAddr) -> Result<Vec<Id>, Failed> {
    let mut ids = auth::authenticate(&shared.clients.auth, access::DIGEST, Some(login), "").ok_or(Failed::Disabled)?;
    let Some(wrong) = ids.iter().find(|id| judge(shared, id) == Some(Verdict::WrongPassword)) else {
        let digest = ids
            .iter()
            .find(|id| id.scheme == access::DIGEST && shared.config.sasl.acl_scheme);
        let name = digest.and_then(|digest| shared.clients.users.read().name_in_acls(&digest.id));
        ids.extend(name.map(|name| Id::new(access::KNOWN_USER, &name)));
        return Ok(ids);
    };
    shared.stats.requests.auth_failed.add(1);
    tracing::warn!(target: LOG_TARGET, %peer, user = users::name_in(&wrong.id), "login failed: wrong password");
    Err(Failed::WrongPassword)
}

/// Returns whether `id` is the `digest` identity of a user in the current list, or of the superuser. Never true without
/// `digest.checkPasswords`.
pub(crate) fn is_known(shared: &Shared, id: &Id) -> bool {
    judge(shared, id) == Some(Verdict::Known)
}

/// Returns the names of a client that the server has verified, separated by commas. Any other name may be a password in the
/// wrong field.
pub(crate) fn user_of(shared: &Shared, ids: &[Id]) -> Option<String> {
    let names = BTreeSet::from_iter(ids.iter().filter_map(|id| match id.scheme.as_str() {
        access::SASL | access::X509 => Some(id.id.as_str()),
        access::DIGEST if is_known(shared, id) || is_superuser(shared, id) => Some(users::name_in(&id.id)),
        _ => None,
    }));
    (!names.is_empty()).then(|| Vec::from_iter(names).join(","))
}

fn is_superuser(shared: &Shared, digest: &Id) -> bool {
    let known = shared.clients.auth.super_digest.as_deref();
    known.is_some_and(|known| auth::is_same_digest(known, &digest.id))
}

/// Returns the first user for whom `is_meant` holds, of those as whom the client has logged in with a password. `is_meant`
/// gets the name, and the `digest` id that stands for the password.
pub(crate) fn find_login(conn: &ConnHandle, is_meant: impl Fn(&str, &str) -> bool) -> Option<String> {
    let ids = conn.ids();
    let digests = ids.iter().filter(|id| id.scheme == access::DIGEST);
    let by_sasl = conn.sasl_login.get().map(|login| (&*login.user, &*login.digest));
    let mut logins = digests.map(|id| (users::name_in(&id.id), &*id.id)).chain(by_sasl);
    logins
        .find(|(user, digest)| is_meant(user, digest))
        .map(|(user, _)| user.to_owned())
}

/// Returns whether the client has logged in with a password that `old` has, and `new` lacks.
pub(crate) fn is_withdrawn(conn: &ConnHandle, old: &Users, new: &Users) -> bool {
    let is_gone =
        |user: &str, digest: &str| old.is_previous(user, digest).is_some() && new.is_previous(user, digest).is_none();
    find_login(conn, is_gone).is_some()
}

/// Counts and logs a failed login if a caller who is being turned away has logged in under an unknown name.
pub(crate) fn note_refused(shared: &Shared, ids: &[Id], peer: SocketAddr) {
    if ids.iter().any(|id| judge(shared, id) == Some(Verdict::UnknownName)) {
        shared.stats.requests.auth_failed.add(1);
        // The name is not logged, because it may be a password in the wrong field.
        tracing::warn!(target: LOG_TARGET, %peer, "login failed: the JAAS file has no such user");
    }
}

fn judge(shared: &Shared, id: &Id) -> Option<Verdict> {
    let superuser = shared.clients.auth.super_digest.as_deref();
    let is_checked = shared.config.auth.checks_passwords && id.scheme == access::DIGEST;
    is_checked.then(|| shared.clients.users.read().judge(&id.id, superuser))
}

/// Reads the users again whenever the JAAS file changes, until the server stops.
pub(crate) async fn follow_file(shared: Arc<Shared>) {
    if shared.clients.users.read().sasl().is_none() {
        return;
    }
    let mut end = shared.end();
    // The first look reads the file, which may have changed while the server loaded its data.
    let mut seen = None;
    loop {
        tokio::select! {
            () = tokio::time::sleep(LOOK_EVERY) => {}
            _ = end.wait_for(Option::is_some) => return,
        }
        let own = shared.clone();
        let look = tokio::task::spawn_blocking(move || {
            let stamp = Some(own.config.sasl.jaas_file.as_deref().and_then(stamp_of));
            if stamp != seen {
                read_users_again(&own);
            }
            stamp
        });
        seen = look.await.unwrap_or(seen);
    }
}

/// Returns values that change when a file is written, replaced or made readable, also behind a symbolic link.
fn stamp_of(path: &Path) -> Option<(u64, u64, i64, i64)> {
    let file = path.metadata().ok()?;
    Some((file.ino(), file.len(), file.ctime(), file.ctime_nsec()))
}

/// Puts the JAAS file into force, and closes the connections that have used a password which is gone.
pub(crate) fn read_users_again(shared: &Shared) {
    let file = shared.config.sasl.jaas_file.as_deref();
    // A pipe gives its text only once.
    let Some(file) = file.filter(|file| file.is_file() || !file.exists()) else {
        return;
    };
    // This guard lets logins continue, and keeps an older reading from overtaking a newer one.
    let current = shared.clients.users.upgradable_read();
    let read = current.read_again(&shared.config);
    shared.clients.has_refused_users.store(read.is_err(), Ordering::Relaxed);
    let new = match read {
        Ok(new) => new,
        Err(error) => {
            return tracing::error!(target: LOG_TARGET, %error, "cannot read the JAAS file again; keeping the current users");
        }
    };
    let (old, new) = (Arc::clone(&current), Arc::new(new));
    let has_changes = old.changes(&new).next().is_some();
    if !has_changes && old.sessions == new.sessions {
        return;
    }
    *RwLockUpgradableReadGuard::upgrade(current) = new.clone();
    if old.sessions != new.sessions {
        shared
            .audit
            .iter()
            .for_each(|audit| audit.server(ServerEvent::Reloaded));
        let stage = new.sessions.stage().unwrap_or("no key");
        tracing::info!(target: LOG_TARGET, file = %file.display(), stage, "the session passwords have changed");
    }
    if has_changes {
        let mut conns = Vec::from_iter(shared.clients.conns.lock().values().cloned().map(ConnHandle));
        conns.retain(|conn| is_withdrawn(conn, &old, &new));
        conns.iter().for_each(|conn| conn.close(Close::Now));
        old.changes(&new).for_each(|(user, change)| audit(shared, user, change));
        let (users, connections_closed) = (new.names().len(), conns.len());
        tracing::info!(target: LOG_TARGET, file = %file.display(), users, connections_closed, "the users have changed");
    }
}

fn audit(shared: &Shared, user: &str, change: Change) {
    let operation = match change {
        Change::Added => Operation::AddUser,
        Change::Removed => Operation::RemoveUser,
        Change::Passwords => Operation::ChangePassword,
    };
    shared.audit_command(&[Id::new(access::SASL, user)], operation, CommandStage::Succeeded);
}
