//! Access control: checks clients' identities against ACLs, and validates the ACLs that clients set.
//!
//! Source: `org.apache.zookeeper.server.ZooKeeperServer.checkACL`, `PrepRequestProcessor.fixupACL`, the classes of
//! `org.apache.zookeeper.server.auth`.

use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use foldhash::quality::FixedState;
use hashbrown::HashSet;
use zebu_proto::{Acl, AclList, ErrorCode, Id, Perms, RequestedAcl};

use crate::{Remark, Settings, quota};

mod names;

/// ACL scheme for superusers, who have all permissions on every node.
pub const SUPER: &str = "super";
/// ACL scheme for IP addresses.
pub const IP: &str = "ip";
/// ACL scheme for user name and password authentication.
pub const DIGEST: &str = "digest";

/// ACL scheme for SASL-authenticated users.
pub const SASL: &str = "sasl";
/// ACL scheme for certificate subjects.
pub const X509: &str = "x509";

/// Scheme of the identity that a known user gets with a `digest` login, besides the usual one. ACLs take it for the `sasl`
/// identity of that name, and no other rule does. Servers that do not know the scheme ignore the identity.
pub const KNOWN_USER: &str = "zebu-user";

/// Name of the SASL superuser. A client with this name matches every `sasl` entry in an ACL.
pub const SASL_SUPER: &str = "super";
/// The scheme that matches every client.
pub(crate) const WORLD: &str = "world";
/// The only valid name in the [`WORLD`] scheme.
pub(crate) const ANYONE: &str = "anyone";

/// Encoded size of an ACL entry with two empty strings, in bytes.
const ENTRY_BYTES: usize = 12;

/// Returns whether an ACL grants any of the wanted permissions to a client with these identities. Scans the whole list;
/// [`Rights`](crate::Rights) is faster for long lists.
#[must_use]
pub fn permits(acl: &AclList, wanted: Perms, ids: &[Id], settings: &Settings) -> bool {
    let Some(entries) = acl.entries() else { return true };
    if settings.skip_acl || entries.is_empty() || ids.iter().any(is_super) {
        return true;
    }
    entries
        .iter()
        .any(|entry| entry.perms.grants(wanted) && matches_any(&entry.id, ids, settings))
}

/// Returns the scheme with which ACLs name an identity of a client.
#[must_use]
pub fn scheme_in_acls(id: &Id) -> &str {
    match id.scheme.as_str() {
        KNOWN_USER => SASL,
        scheme => scheme,
    }
}

/// Returns whether a new child of `parent_path` gets the ACL of that parent instead of the requested one.
///
/// Only the single open entry is replaced, so a client keeps a znode open by sending that entry twice. The ACL of `/` names
/// the administrators, and not the users of an application. Quotas always inherit, because no shell can give them an ACL.
pub(crate) fn inherits(requested: &RequestedAcl, parent_path: &str, parent: &AclList, settings: &Settings) -> bool {
    // Java refuses to create a znode with an empty ACL, but its files may have one.
    let has_heir = matches!(requested, RequestedAcl::List(list) if list.is_open()) && !parent.is_empty();
    has_heir
        && ((settings.inherits_acls && !matches!(parent_path, "" | "/")) || quota::limited_path(parent_path).is_some())
}

/// Counts an ACL that a request did not contain against the bytes by which its transaction may still grow.
pub(crate) fn reserve(acl: &AclList, room: &mut usize) -> Result<(), ErrorCode> {
    let mut entries = acl.entries().unwrap_or_default().iter();
    entries.try_for_each(|entry| reserve_entry(&entry.id, room))
}

fn reserve_entry(id: &Id, room: &mut usize) -> Result<(), ErrorCode> {
    let bytes = ENTRY_BYTES + id.scheme.len() + id.id.len();
    *room = room.checked_sub(bytes).ok_or(ErrorCode::BadArguments)?;
    Ok(())
}

/// Returns the permissions that an ACL gives to every client.
pub(crate) fn of_everybody(acl: &AclList) -> Perms {
    let Some(entries) = acl.entries().filter(|entries| !entries.is_empty()) else {
        return Perms::ALL;
    };
    let open = entries
        .iter()
        .filter(|entry| entry.id.scheme == WORLD && entry.id.id == ANYONE);
    open.fold(Perms(0), |all, entry| all.union(entry.perms))
}

pub(crate) fn is_super(id: &Id) -> bool {
    id.scheme == SUPER
}

fn matches_any(entry: &Id, ids: &[Id], settings: &Settings) -> bool {
    match entry.scheme.as_str() {
        WORLD => entry.id == ANYONE,
        IP => ids
            .iter()
            .any(|id| id.scheme == IP && address_matches(&entry.id, &id.id)),
        scheme => {
            let is_meant =
                |id: &Id| scheme_in_acls(id) == scheme && (id.id == entry.id || stands_for(entry, id, settings));
            settings.has_scheme(scheme) && ids.iter().any(is_meant)
        }
    }
}

/// Returns whether a `sasl` ACL entry matches a user regardless of the name in the entry. This is true if the user is
/// the SASL superuser, or if the entry is the wildcard configured with `letAnySaslUserDoX`.
///
/// Source: `SASLAuthenticationProvider.matches`.
fn stands_for(entry: &Id, id: &Id, settings: &Settings) -> bool {
    entry.scheme == SASL && (id.id == SASL_SUPER || settings.any_sasl_user.as_deref() == Some(entry))
}

/// Converts a request's ACL into the form to store: removes duplicates and replaces `auth` entries with the client's
/// identities.
///
/// `room` is how many more bytes the transaction may grow by. Each identity substituted for an `auth` entry counts
/// against it. Without this limit, a short request could turn into a huge transaction.
///
/// # Errors
/// [`ErrorCode::InvalidAcl`] if the list is invalid, [`ErrorCode::BadArguments`] if the identities exceed `room`.
pub fn fixup(
    requested: &RequestedAcl,
    ids: &[Id],
    settings: &Settings,
    room: &mut usize,
) -> Result<AclList, ErrorCode> {
    let RequestedAcl::List(list) = requested else {
        return Err(ErrorCode::InvalidAcl);
    };
    let Some(entries) = list.entries() else {
        return Ok(AclList::OPEN);
    };
    if entries.is_empty() {
        return Err(ErrorCode::InvalidAcl);
    }
    let mut seen = HashSet::with_hasher(FixedState::with_seed(settings.hash_seed));
    let mut fixed = Vec::with_capacity(entries.len());
    for entry in entries {
        if !seen.insert(entry) {
            continue;
        }
        match entry.id.scheme.as_str() {
            WORLD if entry.id.id == ANYONE => fixed.push(entry.clone()),
            "auth" => {
                let before = fixed.len();
                for id in ids.iter().filter(|id| settings.has_scheme(scheme_in_acls(id))) {
                    // The user may have logged in with SASL too.
                    if id.scheme == KNOWN_USER && ids.iter().any(|other| other.scheme == SASL && other.id == id.id) {
                        continue;
                    }
                    let own = Acl::new(entry.perms, scheme_in_acls(id), &id.id);
                    reserve_entry(&own.id, room)?;
                    fixed.push(own);
                }
                if fixed.len() == before {
                    // Java's clients use `auth` after a login with SASL, which succeeds even without the scheme.
                    if ids.iter().any(|id| id.scheme == SASL) {
                        settings.remarks.report(Remark::MissingScheme(SASL));
                    }
                    return Err(ErrorCode::InvalidAcl);
                }
            }
            IP if parse_network(&entry.id.id).is_some() => fixed.push(entry.clone()),
            WORLD | IP => return Err(ErrorCode::InvalidAcl),
            scheme if !settings.has_scheme(scheme) => {
                settings.remarks.report(Remark::MissingScheme(scheme));
                return Err(ErrorCode::InvalidAcl);
            }
            _ if is_valid(&entry.id) => fixed.push(entry.clone()),
            _ => return Err(ErrorCode::InvalidAcl),
        }
    }
    Ok(AclList::new(fixed))
}

/// Returns the ACL without password hashes, for clients that may read but not administer the node.
#[must_use]
pub fn masked(acl: &AclList) -> AclList {
    let Some(entries) = acl.entries() else {
        return AclList::OPEN;
    };
    let mask = |entry: &Acl| match entry.id.scheme.as_str() {
        DIGEST => Acl::new(entry.perms, DIGEST, &entry.id.without_secret()),
        _ => entry.clone(),
    };
    AclList::new(entries.iter().map(mask).collect())
}

/// Returns whether an identity has the form that its scheme requires.
fn is_valid(id: &Id) -> bool {
    match id.scheme.as_str() {
        DIGEST => is_digest_id(&id.id),
        SASL => names::is_principal(&id.id),
        _ => names::is_distinguished_name(&id.id),
    }
}

/// Returns whether an identity is valid for the `digest` scheme: two parts separated by a colon. As in Java, trailing
/// empty parts are ignored.
fn is_digest_id(id: &str) -> bool {
    id.trim_end_matches(':').split(':').count() == 2
}

/// Returns whether `address` belongs to `network`, which comes from an ACL entry.
#[must_use]
pub fn address_matches(network: &str, address: &str) -> bool {
    let Some((network, bits)) = parse_network(network) else {
        return false;
    };
    let Some(address) = parse_address(address) else {
        return false;
    };
    network_of(address, bits) == network
}

/// Clears all bits of an address after the first `bits`. For an IPv4 address, values above 32 are treated as 32.
pub(crate) fn network_of(address: IpAddr, bits: u32) -> IpAddr {
    match address {
        IpAddr::V4(address) => {
            let mask = u32::MAX.checked_shl(32_u32.saturating_sub(bits)).unwrap_or(0);
            IpAddr::V4(Ipv4Addr::from_bits(address.to_bits() & mask))
        }
        IpAddr::V6(address) => {
            let mask = u128::MAX.checked_shl(128_u32.saturating_sub(bits)).unwrap_or(0);
            IpAddr::V6(Ipv6Addr::from_bits(address.to_bits() & mask))
        }
    }
}

/// Parses `address` or `address/bits`. Returns the first address of the network and the prefix length. Without `/bits`,
/// the network consists of this address only.
pub(crate) fn parse_network(text: &str) -> Option<(IpAddr, u32)> {
    let (address, bits) = match text.split_once('/') {
        Some((address, bits)) => (address, Some(bits)),
        None => (text, None),
    };
    let address = parse_address(address)?;
    let bits_max = if address.is_ipv4() { 32 } else { 128 };
    match bits {
        None => Some((address, bits_max)),
        Some(bits) => bits
            .parse()
            .ok()
            .filter(|bits| *bits <= bits_max)
            .map(|bits| (network_of(address, bits), bits)),
    }
}

/// Parses an address as Java ZooKeeper does. The numbers in an IPv4 address may have a plus sign and leading zeros.
/// IPv6 addresses with an embedded IPv4 address, such as `::ffff:1.2.3.4`, are rejected.
///
/// Source: `IPAuthenticationProvider.addr2Bytes`, `parseV6Segment`.
pub(crate) fn parse_address(text: &str) -> Option<IpAddr> {
    if text.contains(':') {
        let is_hexadecimal = !text.contains('.');
        return text.parse::<Ipv6Addr>().ok().filter(|_| is_hexadecimal).map(IpAddr::V6);
    }
    let mut parts = text.split('.').map(|part| part.parse::<u8>().ok());
    let mut octets = [0; 4];
    for octet in &mut octets {
        *octet = parts.next()??;
    }
    if parts.next().is_some() {
        None
    } else {
        Some(IpAddr::from(octets))
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;

    fn check_ip(acl: &str, address: &str, expected: bool) {
        let list = AclList::new(vec![Acl::new(Perms::READ, IP, acl)]);
        assert_eq!(
            permits(&list, Perms::READ, &[Id::new(IP, address)], &Settings::default()),
            expected,
            "{acl} {address}"
        );
    }

    #[test]
    fn networks_match_by_their_leading_bits() {
        check_ip("10.1.2.3", "10.1.2.3", true);
        check_ip("10.1.2.3", "10.1.2.4", false);
        check_ip("10.0.0.0/8", "10.9.9.9", true);
        check_ip("10.0.0.0/8", "11.0.0.0", false);
        check_ip("0.0.0.0/0", "1.2.3.4", true);
        check_ip("::/0", "1.2.3.4", false);
        check_ip("fe80::/10", "fe80::1", true);
        check_ip("::1", "0:0:0:0:0:0:0:1", true);
        check_ip("::1/128", "::2", false);
    }

    fn fix(requested: &RequestedAcl, ids: &[Id]) -> Result<Vec<Acl>, ErrorCode> {
        let settings = Settings::default();
        fixup(requested, ids, &settings, &mut settings.record_bytes_max()).map(|list| list.to_vec())
    }

    fn fixed(scheme: &str, id: &str, ids: &[Id]) -> Result<Vec<Acl>, ErrorCode> {
        let requested = RequestedAcl::List(AclList::new(vec![Acl::new(Perms::ALL, scheme, id)]));
        fix(&requested, ids)
    }

    #[test]
    fn acceptable_acls_are_recognized() {
        for (scheme, id, valid) in [
            ("world", "anyone", true),
            ("world", "me", false),
            ("digest", "bob:hash", true),
            ("digest", ":hash", true),
            ("digest", "bob", false),
            ("digest", "bob:", false),
            ("digest", "a:b:c", false),
            ("digest", "a:b:", true),
            ("ip", "127.0.0.1", true),
            ("ip", "127.0.0.1/33", false),
            ("ip", "127.0.0.256", false),
            ("ip", "127.0.0", false),
            ("ip", "::1/128", true),
            ("ip", "::1/129", false),
            ("ip", "::ffff:127.0.0.1", false),
            ("ip", "::1.2.3.4", false),
            ("ip", "2001:db8::10.0.0.1", false),
            ("ip", "64:ff9b::10.0.0.1/96", false),
            ("ip", "::ffff:7f00:1", true),
            ("super", "x", false),
            ("x509", "CN=a", false),
            ("", "", false),
        ] {
            assert_eq!(fixed(scheme, id, &[]).is_ok(), valid, "{scheme}:{id}");
        }
    }

    #[test]
    fn auth_expands_to_the_proved_identities() {
        assert_eq!(
            fixed("auth", "", &[Id::new(IP, "127.0.0.1")]),
            Err(ErrorCode::InvalidAcl)
        );
        let bob = Id::new(DIGEST, "bob:h");
        let expanded = fixed(
            "auth",
            "ignored",
            &[Id::new(IP, "127.0.0.1"), bob.clone(), Id::new(SUPER, "")],
        )
        .unwrap();
        assert_eq!(
            expanded,
            [Acl {
                perms: Perms::ALL,
                id: bob
            }]
        );
    }

    #[test]
    fn duplicates_are_removed_and_null_lists_refused() {
        let entry = Acl::new(Perms::READ, "ip", "1.2.3.4");
        let requested = RequestedAcl::List(AclList::new(vec![entry.clone(), entry.clone()]));
        assert_eq!(fix(&requested, &[]).unwrap(), [entry]);
        assert_eq!(fix(&RequestedAcl::Invalid, &[]), Err(ErrorCode::InvalidAcl));
        assert_eq!(
            fix(&RequestedAcl::List(AclList::new(vec![])), &[]),
            Err(ErrorCode::InvalidAcl)
        );
    }

    /// The expected results were observed on a Java server in three setups: without `SASLAuthenticationProvider`, with
    /// it, and with `letAnySaslUserDoX=any`.
    #[test]
    fn sasl_entries_are_valid_and_match_with_the_provider() {
        let without = Settings::default();
        let with = Settings {
            sasl_scheme: true,
            any_sasl_user: Some(Id::new(SASL, "any").into()),
            ..Settings::default()
        };
        let requested = |name| RequestedAcl::List(AclList::new(vec![Acl::new(Perms::ALL, SASL, name)]));
        let fix = |name, settings| fixup(&requested(name), &[], settings, &mut 1000);
        assert_eq!(fix("bob", &without), Err(ErrorCode::InvalidAcl));
        assert_eq!(fix("a@b@c", &with), Err(ErrorCode::InvalidAcl));
        let own = fix("bob", &with).unwrap();
        let any = fix("any", &with).unwrap();
        let may = |acl, user, settings| permits(acl, Perms::READ, &[Id::new(SASL, user)], settings);
        assert!(may(&own, "bob", &with));
        assert!(!may(&own, "bob", &without));
        assert!(!may(&own, "eve", &with));
        assert!(may(&own, "super", &with));
        assert!(may(&any, "eve", &with));
        assert!(!permits(&any, Perms::READ, &[Id::new(DIGEST, "any")], &with));
        let auth = RequestedAcl::List(AclList::new(vec![Acl::new(Perms::ALL, "auth", "")]));
        let ids = [Id::new(SASL, "bob"), Id::new(SUPER, "")];
        assert_eq!(fixup(&auth, &ids, &with, &mut 1000), Ok(own));
    }

    #[test]
    fn known_user_counts_as_the_sasl_user_of_that_name() {
        let settings = Settings {
            sasl_scheme: true,
            ..Settings::default()
        };
        let ids = [Id::new(DIGEST, "bob:h"), Id::new(KNOWN_USER, "bob")];
        let entry = |scheme, id| Acl::new(Perms::ALL, scheme, id);
        let may = |scheme, id| permits(&AclList::new(vec![entry(scheme, id)]), Perms::READ, &ids, &settings);
        assert_eq!(
            [may(SASL, "bob"), may(SASL, "eve"), may(KNOWN_USER, "bob")],
            [true, false, false]
        );
        let fix = |entry, ids: &[Id]| {
            fixup(
                &RequestedAcl::List(AclList::new(vec![entry])),
                ids,
                &settings,
                &mut 1000,
            )
        };
        let both = Ok(AclList::new(vec![entry(DIGEST, "bob:h"), entry(SASL, "bob")]));
        assert_eq!(fix(entry("auth", ""), &ids), both);
        assert_eq!(
            fix(entry("auth", ""), &[&ids[..], &[Id::new(SASL, "bob")]].concat()),
            both
        );
        assert_eq!(fix(entry(KNOWN_USER, "bob"), &ids), Err(ErrorCode::InvalidAcl));
    }

    #[test]
    fn children_of_the_root_never_inherit_and_quotas_always_do() {
        let (open, parent) = (
            RequestedAcl::List(AclList::OPEN),
            AclList::new(vec![Acl::new(Perms::ALL, SASL, "bob")]),
        );
        let heirs = [false, true].map(|inherits_acls| {
            let settings = Settings {
                inherits_acls,
                ..Settings::default()
            };
            ["/a", "/a/b", "/zookeeper/quota/a"]
                .map(|path| inherits(&open, zebu_proto::path::split(path).unwrap().0, &parent, &settings))
        });
        assert_eq!(heirs, [[false, false, true], [false, true, true]]);
    }

    #[test]
    fn inherited_acl_counts_against_the_size_of_the_transaction() {
        let (acl, mut room) = (AclList::new(vec![Acl::new(Perms::ALL, SASL, "bob")]), 2 * 19);
        let outcomes = [(); 3].map(|()| reserve(&acl, &mut room));
        assert_eq!(outcomes, [Ok(()), Ok(()), Err(ErrorCode::BadArguments)]);
    }

    #[test]
    fn super_user_and_empty_acl_permit_everything() {
        let closed = AclList::new(vec![Acl::new(Perms::READ, DIGEST, "bob:h")]);
        let settings = Settings::default();
        assert!(!permits(&closed, Perms::READ, &[], &settings));
        assert!(permits(&closed, Perms::WRITE, &[Id::new(SUPER, "")], &settings));
        assert!(permits(&closed, Perms::READ, &[Id::new(DIGEST, "bob:h")], &settings));
        assert!(!permits(&closed, Perms::WRITE, &[Id::new(DIGEST, "bob:h")], &settings));
        assert!(permits(&AclList::new(vec![]), Perms::WRITE, &[], &settings));
    }

    #[test]
    fn hashes_are_masked() {
        let acl = AclList::new(vec![
            Acl::new(Perms::READ, DIGEST, "bob:h:h"),
            Acl::new(Perms::READ, IP, "::1"),
        ]);
        let shown = masked(&acl).to_vec();
        assert_eq!(shown[0].id.id, "bob:x");
        assert_eq!(shown[1].id.id, "::1");
    }
}
