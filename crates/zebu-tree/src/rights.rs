//! ACLs with an index for fast permission checks.

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::IpAddr;

use foldhash::quality::FixedState;
use zebu_proto::{Acl, AclList, Id, Perms};

use crate::Settings;
use crate::access::{self, IP, SASL, SASL_SUPER, WORLD};
use crate::hash::SeededMap;

/// Maximum number of entries in an ACL without an index. Scanning so few entries is as fast as using an index.
const SHORT: usize = 8;

/// An ACL with an index for fast permission checks.
///
/// A linear scan would let one client stall the server: an ACL can have tens of thousands of entries, and a single
/// multi can check it tens of thousands of times.
#[derive(Clone)]
pub struct Rights {
    list: AclList,
    /// Present only for long ACLs.
    index: Option<Arc<Index>>,
}

/// The permissions that an ACL grants, by identity.
struct Index {
    everybody: Perms,
    /// Permissions by identity, for all schemes except `world` and `ip`, sorted by identity. The number is the position of
    /// an entry with that identity: copies of the names would take more memory than the ACL itself.
    named: Vec<(usize, Perms)>,
    /// Union of the permissions in all `sasl` entries.
    any_sasl: Perms,
    /// Permissions by network, keyed by address and prefix length. All address bits after the prefix are zero.
    networks: SeededMap<(IpAddr, u32), Perms>,
    /// The prefix lengths that occur in `networks`.
    lengths: BTreeSet<u32>,
}

impl Rights {
    /// The permissions granted by [`AclList::OPEN`].
    pub const OPEN: Self = Self {
        list: AclList::OPEN,
        index: None,
    };

    /// Builds an index if the ACL is long.
    pub(crate) fn new(list: AclList, hash: &FixedState) -> Self {
        let is_long = list.entries().is_some_and(|entries| entries.len() > SHORT);
        let index = is_long.then(|| Arc::new(Index::new(&list, hash)));
        Self { list, index }
    }

    /// Returns the ACL itself.
    #[must_use]
    pub const fn list(&self) -> &AclList {
        &self.list
    }

    /// Like [`access::permits`], but fast for long ACLs.
    #[must_use]
    pub fn permits(&self, wanted: Perms, ids: &[Id], settings: &Settings) -> bool {
        match &self.index {
            None => access::permits(&self.list, wanted, ids, settings),
            Some(index) => {
                settings.skip_acl
                    || index.everybody.grants(wanted)
                    || ids.iter().any(|id| {
                        let entries = self.list.entries().unwrap_or_default();
                        access::is_super(id) || index.granted(entries, id, settings).grants(wanted)
                    })
            }
        }
    }
}

impl Index {
    fn new(list: &AclList, hash: &FixedState) -> Self {
        let mut index = Self {
            everybody: Perms(0),
            named: Vec::new(),
            any_sasl: Perms(0),
            networks: SeededMap::with_hasher(hash.clone()),
            lengths: BTreeSet::new(),
        };
        let entries = list.entries().unwrap_or_default();
        for (at, entry) in entries.iter().enumerate() {
            let id = &entry.id.id;
            let granted = match entry.id.scheme.as_str() {
                WORLD if id == access::ANYONE => &mut index.everybody,
                IP => {
                    let Some(network) = access::parse_network(id) else {
                        continue;
                    };
                    index.lengths.insert(network.1);
                    index.networks.entry(network).or_insert(Perms(0))
                }
                scheme => {
                    if scheme == SASL {
                        index.any_sasl = index.any_sasl.union(entry.perms);
                    }
                    index.named.push((at, entry.perms));
                    continue;
                }
            };
            *granted = granted.union(entry.perms);
        }
        index.named.sort_unstable_by_key(|(at, _)| &entries[*at].id);
        index.named.dedup_by(|(at, perms), (kept_at, kept)| {
            let is_same = entries[*at].id == entries[*kept_at].id;
            if is_same {
                *kept = kept.union(*perms);
            }
            is_same
        });
        index.named.shrink_to_fit();
        index
    }

    /// Returns the permissions that the ACL grants to this identity, excluding those granted to everyone.
    fn granted(&self, entries: &[Acl], id: &Id, settings: &Settings) -> Perms {
        let none = Perms(0);
        match access::scheme_in_acls(id) {
            IP => {
                let Some(address) = access::parse_address(&id.id) else {
                    return none;
                };
                let networks = self.lengths.iter().filter_map(|bits| {
                    let network = (access::network_of(address, *bits), *bits);
                    self.networks.get(&network)
                });
                networks.fold(none, |all, perms| all.union(*perms))
            }
            scheme if !settings.has_scheme(scheme) => none,
            SASL if id.id == SASL_SUPER => self.any_sasl,
            scheme => {
                let named = |name: &str| {
                    let key = |at: usize| (entries[at].id.scheme.as_str(), entries[at].id.id.as_str());
                    let found = self.named.binary_search_by_key(&(scheme, name), |(at, _)| key(*at));
                    found.map_or(none, |place| self.named[place].1)
                };
                let anybody = settings.any_sasl_user.as_deref().filter(|_| scheme == SASL);
                named(&id.id).union(anybody.map_or(none, |anybody| named(&anybody.id)))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::format;

    use crate::access::DIGEST;

    use super::*;

    /// Creates an ACL that is long enough to get an index: entries for other identities, followed by `entries`.
    fn long(entries: &[Acl]) -> Rights {
        let others = (0..2 * SHORT).map(|number| Acl::new(Perms::ALL, DIGEST, &format!("other{number}:h")));
        let list = AclList::new(others.chain(entries.iter().cloned()).collect());
        let rights = Rights::new(list, &FixedState::with_seed(1));
        assert!(rights.index.is_some());
        rights
    }

    #[test]
    fn index_of_a_long_acl_grants_the_same_as_a_scan() {
        let lists = [
            Vec::new(),
            [Acl::new(Perms::READ, "world", "anyone")].into(),
            [Acl::new(Perms::READ, "world", "somebody")].into(),
            [
                Acl::new(Perms::READ, DIGEST, "bob:h"),
                Acl::new(Perms::WRITE, DIGEST, "bob:h"),
            ]
            .into(),
            [
                Acl::new(Perms::READ, IP, "10.1.2.3"),
                Acl::new(Perms::WRITE, IP, "10.0.0.0/8"),
            ]
            .into(),
            [
                Acl::new(Perms::READ, IP, "10.9.9.9/8"),
                Acl::new(Perms::WRITE, IP, "0.0.0.0/0"),
            ]
            .into(),
            [
                Acl::new(Perms::READ, IP, "::/0"),
                Acl::new(Perms::WRITE, IP, "fe80::7/10"),
            ]
            .into(),
            [
                Acl::new(Perms::READ, IP, "nonsense"),
                Acl::new(Perms::ALL, "x509", "CN=a"),
            ]
            .into(),
            [
                Acl::new(Perms::READ, SASL, "any"),
                Acl::new(Perms::WRITE, SASL, "bob"),
                Acl::new(Perms::ADMIN, "digest", "any"),
            ]
            .into(),
        ];
        let ids = [
            Vec::new(),
            [Id::new(IP, "10.1.2.3")].into(),
            [Id::new(IP, "10.1.2.4"), Id::new(DIGEST, "bob:h")].into(),
            [Id::new(IP, "11.0.0.1"), Id::new(DIGEST, "eve:h")].into(),
            [Id::new(IP, "fe80::1")].into(),
            [Id::new(IP, "::1"), Id::new("x509", "CN=a")].into(),
            [Id::new(access::SUPER, "")].into(),
            [Id::new(SASL, "bob")].into(),
            [Id::new(SASL, "eve")].into(),
            [Id::new(access::KNOWN_USER, "bob")].into(),
            [Id::new(access::KNOWN_USER, "eve")].into(),
            [Id::new(access::KNOWN_USER, SASL_SUPER)].into(),
            [Id::new(SASL, SASL_SUPER)].into(),
        ];
        let plain = Settings::default;
        let all = [
            plain(),
            Settings {
                skip_acl: true,
                ..plain()
            },
            Settings {
                digest_scheme: false,
                ..plain()
            },
            Settings {
                sasl_scheme: true,
                x509_scheme: true,
                ..plain()
            },
            Settings {
                sasl_scheme: true,
                any_sasl_user: Some(Id::new(SASL, "any").into()),
                ..plain()
            },
        ];
        for rights in lists.map(|entries: Vec<Acl>| long(&entries)) {
            for ids in &ids {
                for settings in &all {
                    for wanted in [Perms::READ, Perms::WRITE, Perms::ADMIN, Perms::READ.union(Perms::ADMIN)] {
                        let expected = access::permits(rights.list(), wanted, ids, settings);
                        let list = rights.list();
                        assert_eq!(
                            rights.permits(wanted, ids, settings),
                            expected,
                            "{list:?} {ids:?} {wanted:?}"
                        );
                    }
                }
            }
        }
    }
}
