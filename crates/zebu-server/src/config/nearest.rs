//! Finds the known name that is most similar to an unknown, probably misspelled name.

/// Maximum length of a name to compare, in characters. The limit is needed because the comparison takes quadratic time.
/// No known key has more than 60 characters.
const NAME_CHARS_MAX: usize = 80;

/// Returns the candidate with the smallest edit distance to `name`, or `None` if no candidate is close enough. Ties go
/// to the earliest candidate.
///
/// The maximum distance is 40% of the length of `name`, but at least 1 and at most 8. Case is ignored, and swapping two
/// adjacent letters counts as one edit.
pub(super) fn nearest<'a>(name: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let name: Vec<char> = name.chars().take(NAME_CHARS_MAX + 1).map(lower).collect();
    if name.len() > NAME_CHARS_MAX {
        return None;
    }
    let far = (name.len() * 2 / 5).clamp(1, 8);
    candidates
        .into_iter()
        // Skip candidates whose length differs too much, because the edit distance is at least the difference in
        // length.
        .filter(|candidate| candidate.chars().count().abs_diff(name.len()) <= far)
        .map(|candidate| {
            (
                distance(&name, &candidate.chars().map(lower).collect::<Vec<_>>()),
                candidate,
            )
        })
        .filter(|(distance, _)| *distance <= far)
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, candidate)| candidate)
}

fn lower(c: char) -> char {
    c.to_ascii_lowercase()
}

/// Returns the edit distance between two names. A swap of adjacent letters counts as one edit (optimal string
/// alignment). Computes the matrix row by row.
fn distance(a: &[char], b: &[char]) -> usize {
    let mut before: Vec<usize> = Vec::new();
    let mut above: Vec<usize> = (0..=b.len()).collect();
    for (i, x) in a.iter().enumerate() {
        let mut row = vec![i + 1];
        for (j, y) in b.iter().enumerate() {
            let mut least = (above[j] + usize::from(x != y)).min(above[j + 1] + 1).min(row[j] + 1);
            if i > 0 && j > 0 && *x == b[j - 1] && *y == a[i - 1] {
                least = least.min(before[j - 1] + 1);
            }
            row.push(least);
        }
        before = std::mem::replace(&mut above, row);
    }
    above[b.len()]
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

    #[test]
    fn distance_counts_edits() {
        let chars = |text: &str| text.chars().collect::<Vec<_>>();
        for (a, b, expected) in [
            ("", "", 0),
            ("", "abc", 3),
            ("abc", "", 3),
            ("ab", "ba", 1),
            ("kitten", "sitting", 3),
        ] {
            assert_eq!(distance(&chars(a), &chars(b)), expected, "{a} {b}");
        }
    }
}
