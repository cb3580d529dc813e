//! ACLs that lock the writer out, and ACLs that the server shows only in part.
//!
//! A node whose ACL may not let the writer create its children gets one more entry, the *loan*, until all is written.

use zebu_proto::{Acl, Perms};

use crate::acl::is_masked;
use crate::{Client, ClientError};

/// The permissions of a loan. All but reading is so unusual that a later run can recognize a loan that was left behind.
const LENT: Perms = Perms(Perms::ALL.0 & !Perms::READ.0);

/// Returns the entry that lets this client, and as few others as possible, write a node.
pub(super) fn loan(client: &Client) -> Result<Acl, ClientError> {
    let identities = match client.identities() {
        // Servers before 3.7 do not know the request.
        Err(ClientError::Refused(_)) => Vec::new(),
        result => result?,
    };
    // A server that does not accept the entry refuses the node. A loan to `world` would let anybody take the node over.
    Ok(match identities.as_slice() {
        [(scheme, address)] if scheme == "ip" => Acl::new(LENT, "ip", address),
        _ => Acl::new(LENT, "auth", ""),
    })
}

/// Names the clients that a loan lets in.
pub(super) fn borrower(loan: &Acl) -> String {
    match loan.id.scheme.as_str() {
        "ip" => format!("every client at {}", loan.id.id),
        "auth" => "the logins of this client".to_owned(),
        "digest" => format!("the user {}", loan.id.id.split(':').next().unwrap_or_default()),
        scheme => format!("{scheme}:{}", loan.id.id),
    }
}

/// Returns whether the client that sets `acl` is sure to have all `needed` permissions, whoever it is.
pub(super) fn surely_grants(acl: &[Acl], needed: Perms) -> bool {
    let own = acl
        .iter()
        .filter(|entry| matches!(entry.id.scheme.as_str(), "world" | "auth"));
    own.fold(needed.0, |missing, entry| missing & !entry.perms.0) == 0
}

/// Returns whether `found` is `wanted` with a loan.
pub(super) fn has_loan(found: &[Acl], wanted: &[Acl]) -> bool {
    found
        .strip_prefix(wanted)
        .is_some_and(|rest| !rest.is_empty() && rest.iter().all(|entry| entry.perms == LENT))
}

/// Returns whether `found` has an entry that looks like a loan, and that `wanted` lacks.
pub(super) fn may_have_loan(found: &[Acl], wanted: &[Acl]) -> bool {
    found.iter().any(|entry| entry.perms == LENT && !wanted.contains(entry)) && !looks_same(found, wanted)
}

/// Returns whether `found` differs from `wanted` in nothing but loans. Unlike [`has_loan`], this allows for what a server
/// does to an ACL: it drops duplicates, and replaces an `auth` entry with the client's logins.
pub(super) fn differs_only_in_loans(found: &[Acl], wanted: &[Acl]) -> bool {
    let is_auth = |entry: &Acl| entry.id.scheme == "auth";
    let is_wanted = |entry: &Acl| {
        wanted
            .iter()
            .any(|own| own == entry || (is_auth(own) && own.perms == entry.perms))
    };
    found.iter().all(|entry| entry.perms == LENT || is_wanted(entry))
        && wanted.iter().all(|entry| is_auth(entry) || found.contains(entry))
}

/// Returns an ACL that shows a node's data only to clients that may read it under both `old` and `new`. Returns `None` if
/// `new` is such an ACL.
///
/// Another client may write to the znode while it has this interim ACL. If that client writes before the command has
/// replaced the data, the command stops. However, the command can miss the other client's write if that write comes at
/// the last moment, within one network round trip before the command's own write. If the other client writes after the
/// command has replaced the data, that client's data becomes readable under the new ACL.
pub(super) fn interim(old: &[Acl], new: &[Acl]) -> Option<Vec<Acl>> {
    // The admin permission lets a client give itself any other.
    let revealing = Perms::READ.union(Perms::ADMIN);
    let may_read = |acl: &[Acl], who: &Acl| {
        let mut own = acl
            .iter()
            .filter(|entry| entry.id == who.id || entry.id.scheme == "world");
        own.any(|entry| entry.perms.grants(Perms::READ))
    };
    let reveals = |entry: &Acl| entry.perms.grants(revealing) && entry.id.scheme != "auth" && !may_read(old, entry);
    let narrowed = old.iter().map(|entry| Acl {
        perms: if may_read(new, entry) {
            entry.perms
        } else {
            Perms(entry.perms.0 & !revealing.0)
        },
        id: entry.id.clone(),
    });
    new.iter().any(reveals).then(|| narrowed.collect())
}

/// Returns whether two ACLs are equal, as far as the server shows `found`.
pub(super) fn looks_same(found: &[Acl], wanted: &[Acl]) -> bool {
    let is_same = |(found, wanted): (&Acl, &Acl)| match is_masked(found) {
        true => found.perms == wanted.perms && wanted.id.id.starts_with(found.id.id.trim_end_matches('x')),
        false => found == wanted,
    };
    found.len() == wanted.len() && found.iter().zip(wanted).all(is_same)
}
