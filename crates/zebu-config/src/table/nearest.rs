//! Finds the known name that is most similar to an unknown, probably misspelled name.

/// Maximum length of a name to compare, in characters. The limit is needed because the comparison takes quadratic time.
/// No known key has more than 60 characters.
const NAME_CHARS_MAX: usize = 80;

/// Returns the candidate with the smallest edit distance to `name`, or `None` if no candidate is close enough. Ties go
/// to the earliest candidate.
///
/// The maximum distance is 40% of the length of `name`, but at least 1 and at most 8. Case is ignored, and swapping two
/// adjacent letters counts as one edit.
pub(crate) fn nearest<'a>(name: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let length = name.chars().take(NAME_CHARS_MAX + 1).count();
    if length > NAME_CHARS_MAX {
        return None;
    }
    let name = name.to_ascii_lowercase();
    let far = (length * 2 / 5).clamp(1, 8);
    candidates
        .into_iter()
        // Skip candidates whose length differs too much, because the edit distance is at least the difference in
        // length.
        .filter(|candidate| candidate.chars().count().abs_diff(length) <= far)
        .map(|candidate| (strsim::osa_distance(&name, &candidate.to_ascii_lowercase()), candidate))
        .filter(|(distance, _)| *distance <= far)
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
    fn unrelated_name_finds_no_key() {
        check("x", None);
        check("", None);
        check("metricsProvider.port", None);
        check(&"clientPort".repeat(20), None);
    }
}
