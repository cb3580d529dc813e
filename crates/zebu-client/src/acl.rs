//! Parses and formats ACLs such as `world:anyone:r,digest:bob:HASH:cdrwa`.

use thiserror::Error;
use zebu_proto::{Acl, AclList, ErrorCode, Id, Perms};

use crate::words::clean;
use crate::{Client, ClientError};

/// Why a string is not a valid ACL. An entry is named by its number, from 1, because its text may contain a password.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum AclError {
    /// An entry has fewer than two colons.
    #[error("entry {0} of the ACL is not of the form scheme:id:perms")]
    Form(usize),
    /// An entry contains an unknown permission letter.
    #[error("entry {0} of the ACL must end in permissions, which are the letters c, d, r, w and a")]
    Perm(usize),
}

/// The letter for each permission, in display order.
const LETTERS: [(char, Perms); 5] = [
    ('c', Perms::CREATE),
    ('d', Perms::DELETE),
    ('r', Perms::READ),
    ('w', Perms::WRITE),
    ('a', Perms::ADMIN),
];

/// Parses a comma-separated list of ACL entries; a trailing comma is allowed. An entry's id runs from its first colon
/// to its last, so the id may contain colons. A certificate subject may also contain commas: `x509:CN=ann,O=Acme:r`.
///
/// # Errors
/// If any entry is invalid. zkCli skips invalid entries instead, and may therefore set an incomplete ACL.
pub fn parse(text: &str) -> Result<Vec<Acl>, AclError> {
    let text = text.strip_suffix(',').unwrap_or(text);
    let mut entries: Vec<String> = Vec::new();
    for part in text.split(',') {
        match entries.last_mut().filter(|entry| continues_subject(entry, part)) {
            Some(entry) => {
                entry.push(',');
                entry.push_str(part);
            }
            None => entries.push(part.to_owned()),
        }
    }
    (1..)
        .zip(&entries)
        .map(|(number, entry)| parse_entry(entry, number))
        .collect()
}

/// Returns whether the text after a comma belongs to the certificate subject at the end of `entry`, rather than
/// starting a new ACL entry. This is the case if the text is another subject attribute, such as `O=Acme`, or if the
/// comma is escaped.
fn continues_subject(entry: &str, part: &str) -> bool {
    let is_attribute = || part.split(':').next().is_some_and(|name| name.contains('='));
    entry.starts_with("x509:") && parse_entry(entry, 1).is_err() && (entry.ends_with('\\') || is_attribute())
}

/// Parses the entry of an ACL that has this number.
///
/// # Errors
/// If the entry is invalid.
pub fn parse_entry(entry: &str, number: usize) -> Result<Acl, AclError> {
    let form = || AclError::Form(number);
    let (scheme, rest) = entry.split_once(':').ok_or_else(form)?;
    let (id, letters) = rest.rsplit_once(':').ok_or_else(form)?;
    let mut perms = Perms::default();
    for letter in letters.chars() {
        let known = LETTERS.iter().find(|(known, _)| *known == letter);
        let (_, perm) = known.ok_or(AclError::Perm(number))?;
        perms = perms.union(*perm);
    }
    Ok(Acl::new(perms, scheme, id))
}

/// Formats permissions as a string of letters.
pub fn letters(perms: Perms) -> String {
    LETTERS
        .iter()
        .filter(|(_, perm)| perms.grants(*perm))
        .map(|(letter, _)| *letter)
        .collect()
}

/// Returns the form of `acl` for a create that must not inherit. With `acl.inherit`, a server replaces the single open entry
/// with the parent's ACL. Every server reduces two equal entries to one.
pub fn exactly(acl: &[Acl]) -> Vec<Acl> {
    match AclList::new(acl.to_vec()).is_open() {
        true => [acl, acl].concat(),
        false => acl.to_vec(),
    }
}

/// Returns whether the server has hidden the entry's password hash.
pub(crate) fn is_masked(entry: &Acl) -> bool {
    entry.id.scheme == "digest" && entry.id.id.ends_with(":x")
}

/// Returns whether the ACL `found` on a server grants nothing beyond `wanted`, as far as the server shows it.
pub fn is_within(found: &[Acl], wanted: &[Acl]) -> bool {
    found.iter().all(|found| {
        let covers = |own: &&Acl| match own.id.scheme.as_str() {
            "world" => true,
            // The server replaces this entry with the logins of the client.
            "auth" => !matches!(found.id.scheme.as_str(), "world" | "ip"),
            "digest" if is_masked(found) => own.id.without_secret() == found.id.id,
            _ => own.id == found.id,
        };
        let allowed = wanted.iter().filter(covers).fold(0, |bits, own| bits | own.perms.0);
        found.perms.0 & !allowed == 0
    })
}

/// Returns whether a text has the form of an ACL with a password or its hash, even if the ACL is invalid.
pub fn has_secret(text: &str) -> bool {
    text.split(',')
        .filter_map(|entry| entry.split_once(':'))
        .any(|(scheme, rest)| {
            let id = match rest.rsplit_once(':') {
                Some((id, perms)) if perms.chars().all(|letter| "cdrwa".contains(letter)) => id,
                Some(_) => rest,
                // An address has this form too.
                None => return scheme == "auth",
            };
            scheme.chars().all(char::is_alphanumeric) && Id::new(scheme, id).without_secret() != id
        })
}

/// Says for whom the server takes this client, to explain a refusal. Returns `None` for Java servers before 3.7.
pub fn identities_seen(client: &Client) -> Option<String> {
    let answer = match client.identities() {
        // A server that requires a login closes the connection after each refusal.
        Err(ClientError::ConnectionLost(_)) => client.identities(),
        answer => answer,
    };
    // No ACL applies to this request.
    if matches!(answer, Err(ClientError::Refused(ErrorCode::NoAuth))) {
        return Some("the server admits only known users, and has seen none of them".to_owned());
    }
    let identities = answer.ok()?.into_iter();
    let identities = Vec::from_iter(identities.map(|(scheme, user)| clean(&format!("{scheme}:{user}"))));
    (!identities.is_empty()).then(|| format!("the server saw {}", identities.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_parsed_into_permissions_and_ids() {
        assert_eq!(
            parse("world:anyone:r,digest:bob:ab=:cdrwa,ip:::1:rw,auth::a").unwrap(),
            [
                Acl::new(Perms::READ, "world", "anyone"),
                Acl::new(Perms::ALL, "digest", "bob:ab="),
                Acl::new(Perms(3), "ip", "::1"),
                Acl::new(Perms::ADMIN, "auth", ""),
            ]
        );
        assert_eq!(parse("world:anyone:r,"), parse("world:anyone:r"));
        assert_eq!(letters(Perms::ALL), "cdrwa");
        assert_eq!(letters(Perms(0)), "");
    }

    #[test]
    fn commas_may_belong_to_the_subject_of_a_certificate() {
        assert_eq!(
            parse(r"x509:CN=ann,OU=A+UID=7,O=Acme\, Inc.,C=DE:cdrwa,x509:CN=b:r,world:anyone:r").unwrap(),
            [
                Acl::new(Perms::ALL, "x509", r"CN=ann,OU=A+UID=7,O=Acme\, Inc.,C=DE"),
                Acl::new(Perms::READ, "x509", "CN=b"),
                Acl::new(Perms::READ, "world", "anyone"),
            ]
        );
        assert!(parse("x509:CN=ann:q,world:anyone:r").is_err());
        assert!(parse("x509:CN=ann,world:anyone:r").is_err());
    }

    #[test]
    fn invalid_entries_are_refused() {
        for (text, error) in [
            ("", AclError::Form(1)),
            ("world:anyone", AclError::Form(1)),
            ("world:anyone:r,,", AclError::Form(2)),
            ("world:anyone:xr", AclError::Perm(1)),
        ] {
            assert_eq!(parse(text), Err(error), "{text:?}");
        }
    }
}
