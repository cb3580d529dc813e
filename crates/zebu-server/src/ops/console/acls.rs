//! Shows and sets ACLs.

use std::net::SocketAddr;
use std::slice;
use std::sync::Arc;

use serde::Deserialize;
use serde_json::{Value, json};
use zebu_client::{Client, acl};
use zebu_http::Request;
use zebu_node::auth;
use zebu_proto::{Acl, AclList, ErrorCode, Id, Perms, RequestedAcl};
use zebu_tree::{Tree, access};

use super::caller::Caller;
use super::changes::Expected;
use super::own_client::OwnClient;
use super::refusal::sentence;
use super::{Answer, Console, Refusal, body, nodes};
use crate::connection::users::name_in;
use crate::state::logins::{self, Failed};
use crate::state::shared::Shared;
use crate::telemetry::slow::shortened;

const PERMISSIONS: [(Perms, &str); 5] = [
    (Perms::READ, "read"),
    (Perms::WRITE, "write"),
    (Perms::CREATE, "create"),
    (Perms::DELETE, "delete"),
    (Perms::ADMIN, "administer"),
];

pub(super) fn describe(acl: &AclList) -> Value {
    let entry = |Acl { perms, id }| {
        let permissions = permissions(|perm| perms.grants(perm));
        json!({ "scheme": id.scheme, "id": id.id, "permissions": permissions })
    };
    acl.to_vec().into_iter().map(entry).collect()
}

pub(super) fn permissions(is_chosen: impl Fn(Perms) -> bool) -> Vec<&'static str> {
    let chosen = PERMISSIONS.into_iter().filter(|(perm, _)| is_chosen(*perm));
    chosen.map(|(_, name)| name).collect()
}

/// An entry of the request, with the fields of an export.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Grant {
    scheme: String,
    id: String,
    /// Letters, as in `cdrwa`.
    perms: String,
    /// If present, `id` is the name of a `digest` user, and the server adds the hash.
    password: Option<String>,
}

/// Handles `PUT acl`. The body is a list of [`Grant`]s. Parameters: `path`, what is [`Expected`] of the ACL's version, and
/// `dryRun`. The answer names the permissions that the caller `loses`.
pub(super) async fn set(shared: &Arc<Shared>, console: &Console, caller: Caller, mut request: Request) -> Answer {
    let (path, expected) = (nodes::path_of(&request)?.to_owned(), Expected::parse(&request)?);
    caller.check_trust(nodes::serving(shared)?.tree(), &path, Perms::ADMIN)?;
    let text = body::receive(shared, &mut request, shared.clients.frame_bytes_max).await?;
    let turn = match text.is_large() {
        true => console.large_acl.clone().acquire_owned().await.ok(),
        false => None,
    };
    let acl = parse(shared, caller.peer, text.bytes())?;
    drop(text);
    let loses = lost(nodes::serving(shared)?.tree(), &caller, &path, &acl)?;
    let outcome = json!({ "path": path, "loses": loses });
    if nodes::switch(&request, "dryRun")? {
        return Ok(outcome);
    }
    let make = move |shared: &Shared, caller: &Caller, client: &Client| {
        let _turn = turn;
        caller.check_trust(nodes::serving(shared)?.tree(), &path, Perms::ADMIN)?;
        client.set_acl(&path, &acl, expected.version(shared, &path)?)?;
        Ok(outcome)
    };
    let own = OwnClient::new(shared, console, caller)?;
    own.change(shared, console, make).await
}

pub(super) fn parse(shared: &Shared, peer: SocketAddr, body: &[u8]) -> Result<Vec<Acl>, Refusal> {
    let grants: Vec<Grant> = serde_json::from_slice(body)
        .map_err(|error| Refusal::bad_parameter(format!("This is not a list of ACL entries: {error}.")))?;
    let entry = |(number, grant): (usize, Grant)| {
        let id = match grant.password {
            None => grant.id,
            Some(_) if grant.scheme != access::DIGEST || grant.id.contains(':') => {
                let text = "A password needs the scheme digest, and a user's name without a colon.";
                return Err(Refusal::bad_parameter(text));
            }
            Some(password) => {
                let login = format!("{}:{password}", grant.id);
                // The answer tells whether a password is right, so a wrong one counts as a failed login.
                if logins::log_in(shared, login.as_bytes(), peer) == Err(Failed::WrongPassword) {
                    return Err(Refusal::bad_parameter(format!(
                        "Entry {number}: the known user {} has another password, and would be locked out.",
                        grant.id
                    )));
                }
                auth::digest(shared.clients.auth.algorithm, &login)
            }
        };
        let entry = acl::parse_entry(&format!("{}:{id}:{}", grant.scheme, grant.perms), number);
        entry.map_err(|error| Refusal::bad_parameter(sentence(error)))
    };
    (1..).zip(grants).map(entry).collect()
}

/// Returns the permissions that the caller has on the node now, and would not have with `acl`.
pub(super) fn lost(tree: &Tree, caller: &Caller, path: &str, acl: &[Acl]) -> Result<Vec<&'static str>, Refusal> {
    let node = tree.node(path).ok_or(ErrorCode::NoNode)?;
    if !node.permits(Perms::ADMIN, &caller.ids) {
        return Err(ErrorCode::NoAuth.into());
    }
    let stored = stored(tree, caller, acl)?;
    let remains = |perm| access::permits(&stored, perm, &caller.ids, tree.settings());
    // A visitor from another machine also needs to be named, in order to change anything here.
    let is_usable = |acl: &AclList, perm| perm == Perms::READ || caller.is_trusted_with(&acl.to_vec(), perm);
    let has = |perm| node.permits(perm, &caller.ids) && is_usable(node.acl(), perm);
    Ok(permissions(|perm| {
        has(perm) && !(remains(perm) && is_usable(&stored, perm))
    }))
}

/// Returns the ACL that a node has after the caller has set `acl`.
pub(super) fn stored(tree: &Tree, caller: &Caller, acl: &[Acl]) -> Result<AclList, Refusal> {
    // The write is made with the login alone, so `auth` does not stand for a certificate.
    let is_of_login = |id: &&Id| id.scheme == access::DIGEST || id.scheme == access::KNOWN_USER;
    let logins = Vec::from_iter(caller.ids.iter().filter(is_of_login).cloned());
    let fixup = |entries: &[Acl]| {
        let (requested, mut room) = (
            RequestedAcl::List(AclList::new(entries.to_vec())),
            tree.settings().record_bytes_max(),
        );
        access::fixup(&requested, &logins, tree.settings(), &mut room)
    };
    fixup(acl).map_err(|code| {
        let is_invalid = |(_, entry): &(usize, &Acl)| fixup(slice::from_ref(entry)) == Err(ErrorCode::InvalidAcl);
        let text = match (1..).zip(acl).find(is_invalid) {
            Some((number, entry)) => format!("Entry {number}: {}.", flaw(tree, &entry.id)),
            None if acl.is_empty() => "An ACL needs at least one entry.".to_owned(),
            None => return code.into(),
        };
        Refusal {
            text: text.into(),
            ..code.into()
        }
    })
}

/// Says why the server does not accept an entry with this id.
fn flaw(tree: &Tree, Id { scheme, id }: &Id) -> String {
    let expected = match scheme.as_str() {
        "auth" => return "an entry for yourself needs a login".to_owned(),
        "world" => "anyone, the only id of the scheme world",
        access::IP => "an address such as 10.0.0.7, or a network such as 10.0.0.0/8",
        _ if !tree.settings().has_scheme(scheme) => {
            return format!(
                "the scheme {} is not turned on in this server (authProvider)",
                shortened(scheme)
            );
        }
        // The rest of the id may be a password.
        access::DIGEST => {
            return format!(
                "the user {} needs a password, or one colon and a hash",
                shortened(name_in(id))
            );
        }
        access::SASL => "the name of a user, such as alice or alice@EXAMPLE.ORG",
        _ => "the subject of a certificate, such as CN=alice",
    };
    format!("“{}” is not {expected}", shortened(id))
}
