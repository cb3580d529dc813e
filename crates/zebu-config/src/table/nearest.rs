//! Finds the known name that is most similar to an unknown, probably misspelled name.

/// Maximum length of a name to compare, in characters. The limit is needed because the comparison takes quadratic time.
/// No known key has more than 60 characters.
const NAME_CHARS_MAX: usize = 80;

/// Words in the names of settings that exist once for clients and once for members. Such names differ in little else, and
/// a hint at the wrong one could let every client join the ensemble. They are therefore only corrected for a slip.
const TWO_SIDED: [&str; 7] = [
    "ssl",
    "tls",
    "sasl",
    "quorum",
    "unification",
    "peerport",
    "electionport",
];
/// Maximum edit distance of a slip. The word `quorum` or `client` is further than this from any other.
const SLIP_MAX: usize = 2;

/// Returns the candidate with the smallest edit distance to `name`, or `None` if no candidate is close enough. Ties go
/// to the earliest candidate.
///
/// The maximum distance is 40% of the length of `name`, but at least 1 and at most 8. It is lower for
/// [`TWO_SIDED`] names. Case is ignored, and swapping two adjacent letters counts as one edit.
pub(crate) fn nearest<'a>(name: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let length = name.chars().take(NAME_CHARS_MAX + 1).count();
    if length > NAME_CHARS_MAX {
        return None;
    }
    let name = name.to_ascii_lowercase();
    let far = (length * 2 / 5).clamp(1, 8);
    let is_two_sided = |name: &str| TWO_SIDED.iter().any(|word| name.to_ascii_lowercase().contains(word));
    candidates
        .into_iter()
        // Skip candidates whose length differs too much, because the edit distance is at least the difference in
        // length.
        .filter(|candidate| candidate.chars().count().abs_diff(length) <= far)
        .map(|candidate| (strsim::osa_distance(&name, &candidate.to_ascii_lowercase()), candidate))
        .filter(|(distance, _)| *distance <= far)
        .filter(|(distance, candidate)| *distance <= SLIP_MAX || !(is_two_sided(&name) || is_two_sided(candidate)))
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, candidate)| candidate)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(name: &str, expected: Option<&str>) {
        let keys = [
            "clientPort",
            "dataDir",
            "dataLogDir",
            "tickTime",
            "maxClientCnxns",
            "kinit",
        ];
        assert_eq!(nearest(name, keys), expected, "{name}");
    }

    #[test]
    fn misspelt_name_finds_its_key() {
        check("clientport", Some("clientPort"));
        check("cleintPort", Some("clientPort"));
        check("datadir", Some("dataDir"));
        check("tickTme", Some("tickTime"));
        check("maxClientConnections", Some("maxClientCnxns"));
    }

    #[test]
    fn hint_never_crosses_between_clients_and_members() {
        let hint = |name: &str| nearest(name, crate::table::keys().map(|row| row.name));
        for rest in ["trustStore.location", "keyStore.location", "clientAuth", "crl"] {
            for word in ["client", "clients", "servers", "secure"] {
                let name = format!("ssl.{word}.{rest}");
                assert!(hint(&name).is_none_or(|hint| !hint.contains("quorum")), "{name}");
            }
            for word in ["peer", "member", "cluster"] {
                assert_eq!(hint(&format!("ssl.{word}.{rest}")), None, "{word} {rest}");
            }
        }
        for name in [
            "ssl.quorum.authProvider",
            "ssl.portUnification",
            "secureQuorumPort",
            "securePeerPort",
            "electionPortAddress",
        ] {
            assert_eq!(hint(name), None, "{name}");
        }
        for (name, expected) in [
            ("ssl.qourum.truststore.location", "ssl.quorum.trustStore.location"),
            ("ssl.sever.trustStore.location", "ssl.server.trustStore.location"),
            ("ssl.quorumHostnameVerification", "ssl.quorum.hostnameVerification"),
        ] {
            assert_eq!(hint(name), Some(expected));
        }
    }

    #[test]
    fn unrelated_name_finds_no_key() {
        check("x", None);
        check("", None);
        check("metricsProvider.port", None);
        check(&"clientPort".repeat(20), None);
    }
}
