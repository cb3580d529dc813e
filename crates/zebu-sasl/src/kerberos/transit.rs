//! Checks the realms through which a client's ticket has passed: RFC 4120, section 3.3.3.2.
//!
//! Any realm on the path could forge the client's name. A cross-realm ticket is therefore accepted only if its path
//! leads up from the client's realm to a common ancestor and then down to the server's realm. MIT's library applies the
//! same rule unless `capaths` is configured. Usually the KDC has already checked the path and marked the ticket
//! accordingly.

use super::error::KerberosError;

/// Checks the encoded list of realms between the client's realm and the server's.
pub(super) fn check(encoded: &[u8], client: &str, server: &str) -> Result<(), KerberosError> {
    if encoded.is_empty() {
        return Ok(());
    }
    let refused = |realm: &str| KerberosError::UntrustedRealm {
        realm: realm.to_owned(),
        client: client.to_owned(),
    };
    let text = std::str::from_utf8(encoded).map_err(|_| refused("?"))?;
    let mut previous = String::new();
    for field in text.split(',') {
        // An empty field stands for all realms between the previous and the next entry. It needs no check: if those two
        // entries are allowed, so is every realm between them.
        if field.is_empty() {
            continue;
        }
        let realm = expand(field, &previous).ok_or_else(|| refused(field))?;
        if !is_between(&realm, client, server) {
            return Err(refused(&realm));
        }
        previous = realm;
    }
    Ok(())
}

/// Expands an abbreviated realm name: a name with a trailing dot, such as `CHILD.`, has the previous realm appended.
/// Returns `None` for X.500 names, which are not supported.
fn expand(field: &str, previous: &str) -> Option<String> {
    if field.contains(['/', '\\', ' ']) {
        return None;
    }
    Some(if field.ends_with('.') {
        format!("{field}{previous}")
    } else {
        field.to_owned()
    })
}

/// Returns whether `realm` lies between the `client` and `server` realms, inclusive, in the realm hierarchy. The path
/// between two realms runs through their nearest common ancestor.
fn is_between(realm: &str, client: &str, server: &str) -> bool {
    let is_above = |below: &str| below == realm || below.strip_suffix(realm).is_some_and(|rest| rest.ends_with('.'));
    let common = ancestors(client).find(|ancestor| ancestors(server).any(|other| other == *ancestor));
    // The length check excludes realms above the nearest common ancestor. For example, `EXAMPLE.COM` lies between
    // `A.EXAMPLE.COM` and `B.EXAMPLE.COM`, but `COM` does not.
    (is_above(client) || is_above(server)) && common.is_some_and(|common| realm.len() >= common.len())
}

/// Returns `realm` followed by its ancestors, for example `A.EXAMPLE.COM`, `EXAMPLE.COM` and `COM`.
fn ancestors(realm: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(realm), |realm| realm.split_once('.').map(|(_, above)| above))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn realms_between_client_and_server_are_trusted() {
        for (list, client, server) in [
            ("", "A.ORG", "B.COM"),
            ("EXAMPLE.COM", "A.EXAMPLE.COM", "B.EXAMPLE.COM"),
            ("EXAMPLE.COM,B.", "X.A.EXAMPLE.COM", "Y.B.EXAMPLE.COM"),
            ("A.EXAMPLE.COM,EXAMPLE.COM", "X.A.EXAMPLE.COM", "B.EXAMPLE.COM"),
            (",EXAMPLE.COM,", "A.EXAMPLE.COM", "B.EXAMPLE.COM"),
        ] {
            assert!(check(list.as_bytes(), client, server).is_ok(), "{list}");
        }
    }

    #[test]
    fn realm_outside_the_trust_path_is_refused() {
        for list in [
            "EVIL.ORG",
            "COM",
            "C.EXAMPLE.COM",
            "EXAMPLE.COM,C.",
            "XAMPLE.COM",
            "/C=DE/O=EXAMPLE",
            "\u{fffd}",
        ] {
            assert!(
                check(list.as_bytes(), "A.EXAMPLE.COM", "B.EXAMPLE.COM").is_err(),
                "{list}"
            );
        }
        assert!(check(b"OTHER", "HOME", "SERVICES").is_err());
        assert!(check(b"\xff", "HOME", "HOME").is_err());
    }
}
