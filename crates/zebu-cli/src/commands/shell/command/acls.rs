//! Parses the options that choose or change single entries of ACLs.

use zebu_proto::Acl;

use super::trees::Pattern;
use super::{Given, UsageError, choice};
use crate::common::acl;
use crate::common::path::NodePath;

/// `setAcl -add` or `setAcl -remove`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AclEdit {
    pub(crate) path: NodePath,
    pub(crate) change: EntryChange,
    pub(crate) is_recursive: bool,
}

/// What happens to each ACL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum EntryChange {
    Add(Vec<Acl>),
    Remove(EntryPattern),
}

impl EntryChange {
    /// Returns the changed ACL. An added entry only widens the permissions that its identity has already.
    pub(crate) fn apply(&self, old: &[Acl]) -> Vec<Acl> {
        let mut new = old.to_vec();
        match self {
            Self::Remove(pattern) => new.retain(|entry| !pattern.matches(entry)),
            Self::Add(entries) => {
                for added in entries {
                    match new.iter_mut().find(|entry| entry.id == added.id) {
                        Some(entry) => entry.perms = entry.perms.union(added.perms),
                        None => new.push(added.clone()),
                    }
                }
            }
        }
        new
    }
}

/// A pattern for `scheme`, `scheme:name` or `scheme:id:permissions`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct EntryPattern(Pattern);

impl EntryPattern {
    /// Refuses a pattern that begins with no scheme, because its empty result would pass for an answer.
    pub(super) fn parse(glob: &str) -> Result<Self, UsageError> {
        let scheme = glob.split(':').next().unwrap_or_default();
        if !scheme.contains(['*', '?', '[']) && !["world", "ip", "digest", "sasl", "x509"].contains(&scheme) {
            return Err(choice(
                scheme,
                "the schemes world, ip, digest, sasl and x509; '*:NAME' means a user in any scheme",
            ));
        }
        Pattern::of_glob(glob).map(Self)
    }

    /// The name of a `digest` entry is its user, with or without the hash.
    pub(crate) fn matches(&self, entry: &Acl) -> bool {
        let (scheme, id, letters) = (&entry.id.scheme, entry.id.id.as_str(), acl::letters(entry.perms));
        let user = id.split(':').next().filter(|_| scheme == "digest");
        let masked = entry.id.without_secret();
        let names = [id, &masked].into_iter().chain(user);
        let mut forms = names.flat_map(|name| [format!("{scheme}:{name}"), format!("{scheme}:{name}:{letters}")]);
        let Pattern(regex) = &self.0;
        regex.is_match(scheme) || forms.any(|form| regex.is_match(&form))
    }
}

impl Given {
    pub(super) fn acl_edit(&mut self) -> Result<AclEdit, UsageError> {
        if ["add", "remove", "v", "s"]
            .into_iter()
            .filter(|option| self.has(option))
            .count()
            > 1
        {
            return Err(UsageError::Combination(
                "-add and -remove exclude each other, -v and -s",
            ));
        }
        Ok(AclEdit {
            is_recursive: self.has("R"),
            path: self.path()?,
            change: match self.has("add") {
                true => EntryChange::Add(acl::parse(&self.word())?),
                false => EntryChange::Remove(EntryPattern::parse(&self.word())?),
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pattern_names_a_scheme_a_user_or_a_whole_entry() {
        let entries = acl::parse("world:anyone:r,digest:shop:a+/=:cdrwa,sasl:shop:rw,sasl:shop2:r,ip:::1:r").unwrap();
        for (glob, expected) in [
            ("world", [1, 0, 0, 0, 0]),
            ("world:anyone:r", [1, 0, 0, 0, 0]),
            ("world:anyone:cdrwa", [0; 5]),
            ("sasl:shop", [0, 0, 1, 0, 0]),
            ("*:shop", [0, 1, 1, 0, 0]),
            ("digest:shop:x:cdrwa", [0, 1, 0, 0, 0]),
            ("digest:shop:a+/=", [0, 1, 0, 0, 0]),
            ("digest:shop:other=", [0; 5]),
            ("ip:::1", [0, 0, 0, 0, 1]),
        ] {
            let pattern = EntryPattern::parse(glob).unwrap();
            let found = Vec::from_iter(entries.iter().map(|entry| u8::from(pattern.matches(entry))));
            assert_eq!(found, expected, "{glob}");
        }
        assert!(
            ["", "shop", "wrold:anyone", "-printacl"]
                .iter()
                .all(|glob| EntryPattern::parse(glob).is_err())
        );
    }
}
