//! Access control lists.

use alloc::borrow::Cow;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::jute::{DecodeError, DecodeErrorKind, Reader, Write};

/// Permission bits of an ACL entry. Unknown bits are preserved.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Perms(pub i32);

impl Perms {
    /// Permission to read data, list children and receive events.
    pub const READ: Self = Self(1);
    /// Permission to set data.
    pub const WRITE: Self = Self(2);
    /// Permission to create children.
    pub const CREATE: Self = Self(4);
    /// Permission to delete children.
    pub const DELETE: Self = Self(8);
    /// Permission to change the ACL, and to read it with unmasked password hashes.
    pub const ADMIN: Self = Self(16);
    /// All five permissions.
    pub const ALL: Self = Self(31);

    /// Whether at least one permission in `wanted` is granted.
    #[must_use]
    pub const fn grants(self, wanted: Self) -> bool {
        self.0 & wanted.0 != 0
    }

    /// The union of both sets of permissions.
    #[must_use]
    pub const fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

/// An identity: a scheme and a name in that scheme.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Id {
    /// `world`, `digest`, `ip`, ...
    pub scheme: String,
    /// The name, in a format defined by the scheme.
    pub id: String,
}

impl Id {
    /// Creates an identity.
    #[must_use]
    pub fn new(scheme: &str, id: &str) -> Self {
        Self {
            scheme: scheme.into(),
            id: id.into(),
        }
    }

    /// Returns the name as a log may show it. In `USER:SECRET`, the secret is a password or its hash, and becomes `x`.
    /// Servers ignore the name of the scheme `auth`, where users often write their login. An unknown scheme may be a user
    /// whose password follows.
    #[must_use]
    pub fn without_secret(&self) -> Cow<'_, str> {
        match (self.scheme.as_str(), self.id.split_once(':')) {
            ("ip" | "x509", _) | ("world" | "digest" | "sasl", None) => self.id.as_str().into(),
            ("world" | "digest" | "sasl", Some((user, _))) => [user, ":x"].concat().into(),
            _ => "".into(),
        }
    }
}

/// An ACL entry.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Acl {
    /// The granted permissions.
    pub perms: Perms,
    /// The identity that has these permissions.
    pub id: Id,
}

impl Acl {
    /// Creates an entry.
    #[must_use]
    pub fn new(perms: Perms, scheme: &str, id: &str) -> Self {
        Self {
            perms,
            id: Id::new(scheme, id),
        }
    }
}

/// Encoded form of the ACL that nearly all requests contain: a single entry that grants all permissions to
/// `world:anyone`.
const OPEN_BYTES: &[u8] = b"\0\0\0\x01\0\0\0\x1f\0\0\0\x05world\0\0\0\x06anyone";

/// An ACL: a shared immutable list. The open ACL, which nearly all nodes have, needs no allocation.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AclList(Entries);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Entries {
    Open,
    Other(Arc<[Acl]>),
}

impl AclList {
    /// Grants all permissions to everyone (`ZooDefs.Ids.OPEN_ACL_UNSAFE`).
    pub const OPEN: Self = Self(Entries::Open);

    /// Creates a list with these entries.
    #[must_use]
    pub fn new(entries: Vec<Acl>) -> Self {
        if let [entry] = &entries[..]
            && entry.perms == Perms::ALL
            && entry.id.scheme == "world"
            && entry.id.id == "anyone"
        {
            return Self::OPEN;
        }
        Self(Entries::Other(entries.into()))
    }

    /// Whether this is [`AclList::OPEN`].
    #[must_use]
    pub const fn is_open(&self) -> bool {
        matches!(self.0, Entries::Open)
    }

    /// Whether there are no entries.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        matches!(&self.0, Entries::Other(entries) if entries.is_empty())
    }

    /// The entries, or `None` for [`AclList::OPEN`].
    #[must_use]
    pub fn entries(&self) -> Option<&[Acl]> {
        match &self.0 {
            Entries::Open => None,
            Entries::Other(entries) => Some(entries),
        }
    }

    /// Copies the entries into a vector.
    #[must_use]
    pub fn to_vec(&self) -> Vec<Acl> {
        match &self.0 {
            Entries::Open => alloc::vec![Acl::new(Perms::ALL, "world", "anyone")],
            Entries::Other(entries) => entries.to_vec(),
        }
    }

    /// Appends the entries as a jute vector.
    pub fn encode(&self, out: &mut impl Write) {
        match &self.0 {
            Entries::Open => out.put(OPEN_BYTES),
            Entries::Other(entries) => {
                out.length(entries.len());
                for entry in entries.iter() {
                    out.int(entry.perms.0);
                    out.string(&entry.id.scheme);
                    out.string(&entry.id.id);
                }
            }
        }
    }

    /// Reads a vector of entries. Returns `None` for a null vector.
    ///
    /// # Errors
    /// If the record ends early, or a scheme is null.
    pub fn decode(reader: &mut Reader<'_>) -> Result<Option<Self>, DecodeError> {
        if let Some(_rest) = reader.rest().strip_prefix(OPEN_BYTES) {
            reader.count("acl")?;
            reader.int("perms")?;
            reader.buffer("scheme")?;
            reader.buffer("id")?;
            return Ok(Some(Self::OPEN));
        }
        let Some(count) = reader.count("acl")? else {
            return Ok(None);
        };
        let mut entries = Vec::with_capacity(reader.capacity(count, 12));
        for _ in 0..count {
            let perms = Perms(reader.int("perms")?);
            let scheme = reader.required_string("scheme")?.into_owned();
            // Accept a null id, because the kazoo client library sends one with the `auth` scheme.
            let id = reader.string("id")?.unwrap_or_default().into_owned();
            entries.push(Acl {
                perms,
                id: Id { scheme, id },
            });
        }
        Ok(Some(Self::new(entries)))
    }
}

/// An ACL sent by a client, which may be invalid. A null list or null scheme is not treated as a decoding error, so
/// that the server can reply that the ACL is invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RequestedAcl {
    /// A list in which every entry has a scheme.
    List(AclList),
    /// An invalid ACL: the list is null, or an entry has a null scheme.
    Invalid,
}

impl RequestedAcl {
    /// Reads a request's ACL.
    ///
    /// # Errors
    /// If the record ends early or a length is out of range.
    pub fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut attempt = reader.clone();
        match AclList::decode(&mut attempt) {
            Ok(list) => {
                *reader = attempt;
                Ok(list.map_or(Self::Invalid, Self::List))
            }
            Err(DecodeError {
                kind: DecodeErrorKind::Null,
                ..
            }) => {
                let entries = read_lenient(reader)?;
                Ok(entries.map_or(Self::Invalid, |entries| Self::List(AclList::new(entries))))
            }
            Err(error) => Err(error),
        }
    }

    /// Appends the list. An invalid list is written as a null vector.
    pub fn encode(&self, out: &mut impl Write) {
        match self {
            Self::List(list) => list.encode(out),
            Self::Invalid => out.int(-1),
        }
    }
}

/// Reads entries whose strings may be null. Returns `None` if the list or a scheme is null.
fn read_lenient(reader: &mut Reader<'_>) -> Result<Option<Vec<Acl>>, DecodeError> {
    let Some(count) = reader.count("acl")? else {
        return Ok(None);
    };
    let mut entries = Some(Vec::with_capacity(reader.capacity(count, 12)));
    for _ in 0..count {
        let perms = Perms(reader.int("perms")?);
        let scheme = reader.string("scheme")?;
        let id = reader.string("id")?.unwrap_or_default().into_owned();
        entries = entries.zip(scheme).map(|(mut entries, scheme)| {
            let scheme = scheme.into_owned();
            entries.push(Acl {
                perms,
                id: Id { scheme, id },
            });
            entries
        });
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn round_trip(list: &AclList) -> AclList {
        let mut bytes = Vec::new();
        list.encode(&mut bytes);
        let mut reader = Reader::new(&bytes);
        let back = AclList::decode(&mut reader).unwrap().unwrap();
        assert!(reader.is_at_end());
        back
    }

    #[test]
    fn lists_survive_a_round_trip() {
        let closed = AclList::new(alloc::vec![
            Acl::new(Perms::READ, "digest", "bob:x"),
            Acl::new(Perms(255), "ip", "::1")
        ]);
        assert_eq!(round_trip(&closed), closed);
        assert!(round_trip(&AclList::OPEN).is_open());
        assert_eq!(AclList::new(AclList::OPEN.to_vec()), AclList::OPEN);
    }

    #[test]
    fn a_null_id_is_read_as_an_empty_id() {
        let mut bytes = Vec::new();
        bytes.int(1);
        bytes.int(31);
        bytes.string("auth");
        bytes.int(-1);
        let RequestedAcl::List(list) = RequestedAcl::decode(&mut Reader::new(&bytes)).unwrap() else {
            panic!("a list")
        };
        assert_eq!(list.to_vec(), [Acl::new(Perms::ALL, "auth", "")]);
    }

    #[test]
    fn a_null_scheme_makes_the_acl_invalid_but_the_rest_is_still_read() {
        let mut bytes = Vec::new();
        bytes.int(1);
        bytes.int(31);
        bytes.int(-1);
        bytes.string("x");
        bytes.int(77);
        let mut reader = Reader::new(&bytes);
        assert_eq!(RequestedAcl::decode(&mut reader).unwrap(), RequestedAcl::Invalid);
        assert_eq!(reader.int("next").unwrap(), 77);
    }
}
