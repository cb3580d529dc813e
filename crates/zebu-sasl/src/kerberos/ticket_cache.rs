//! Ticket caches: the files that `kinit` writes.

use std::path::Path;
use std::time::{Duration, SystemTime};

use der::Decode as _;
use der::asn1::Any;

use super::bytes::{Reader, read_file};
use super::credential::Credential;
use super::error::KerberosError;
use super::key::Key;
use super::principal::Principal;

const MAX_BYTES: u64 = 16 << 20;

/// Prefixes of ticket cache types that MIT's library supports but zebu does not.
const OTHER_TYPES: [&str; 5] = ["DIR:", "KEYRING:", "KCM:", "API:", "MEMORY:"];

/// Returns the cache owner's ticket-granting ticket, which is needed to request other tickets.
pub(super) fn ticket_granting_ticket(path: &Path) -> Result<Credential, KerberosError> {
    let invalid = |problem: &str| KerberosError::InvalidFile {
        path: path.to_owned(),
        problem: problem.to_owned(),
    };
    if OTHER_TYPES.iter().any(|kind| path.to_string_lossy().starts_with(kind)) {
        return Err(invalid(
            "only ticket caches in files are supported: set KRB5CCNAME=FILE:PATH for kinit and here",
        ));
    }
    let bytes = read_file(path, MAX_BYTES)?;
    let (user, credentials) =
        parse(&bytes).ok_or_else(|| invalid("not a ticket cache of version 3 or 4, or incomplete"))?;
    let wanted = Principal::ticket_granting(&user.realm, &user.realm);
    credentials
        .into_iter()
        .filter(|credential| credential.server == wanted)
        .max_by_key(|credential| credential.end)
        .ok_or_else(|| invalid(&format!("has no usable ticket {wanted}: run kinit")))
}

/// Returns the default principal, and the credentials whose encryption types zebu supports.
///
/// The file begins with `05 04` (version 4) or `05 03` (version 3). In version 4, a length-prefixed header follows. The
/// default principal and the credentials make up the rest of the file.
pub(super) fn parse(bytes: &[u8]) -> Option<(Principal, Vec<Credential>)> {
    let mut reader = Reader::new(bytes);
    let is_newest = match reader.take(2)? {
        [5, 4] => true,
        [5, 3] => false,
        _ => return None,
    };
    if is_newest {
        let length = reader.u16()?;
        reader.take(length.into())?;
    }
    let user = principal(&mut reader)?;
    let mut credentials = Vec::new();
    while !reader.is_empty() {
        credentials.extend(credential(&mut reader, is_newest)?);
    }
    Some((user, credentials))
}

fn principal(reader: &mut Reader<'_>) -> Option<Principal> {
    let _name_type = reader.i32()?;
    let parts = reader.i32()?;
    let realm = reader.long_text()?;
    Some(Principal {
        parts: (0..parts).map(|_| reader.long_text()).collect::<Option<_>>()?,
        realm,
    })
}

/// Reads one credential from a ticket cache. Returns `Some(None)` for an entry that zebu cannot use, such as one of the
/// fake credentials in which MIT Kerberos stores its settings.
fn credential(reader: &mut Reader<'_>, is_newest: bool) -> Option<Option<Credential>> {
    let client = principal(reader)?;
    let server = principal(reader)?;
    let encryption = reader.u16()?;
    if !is_newest {
        let _again = reader.u16()?;
    }
    let key = Key::new(encryption.into(), reader.long_bytes()?);
    let mut time = || Some(SystemTime::UNIX_EPOCH + Duration::from_secs(reader.i32()?.cast_unsigned().into()));
    let (authenticated, start, end, renew_until) = (time()?, time()?, time()?, time()?);
    let _is_for_user_to_user = reader.u8()?;
    let _flags = reader.i32()?;
    // Skip the addresses and the authorization data. Both are lists of (type, bytes) pairs.
    for _ in 0..2 {
        for _ in 0..reader.i32()? {
            reader.u16()?;
            reader.long_bytes()?;
        }
    }
    let ticket = Any::from_der(reader.long_bytes()?);
    let _second_ticket = reader.long_bytes()?;
    let (Some(key), Ok(ticket)) = (key, ticket) else {
        return Some(None);
    };
    Some(Some(Credential {
        client,
        server,
        key,
        ticket,
        start: if start == SystemTime::UNIX_EPOCH {
            authenticated
        } else {
            start
        },
        end,
        renew_until: Some(renew_until).filter(|until| *until > end),
    }))
}
