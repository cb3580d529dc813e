//! Known differences between Java ZooKeeper 3.9.7's responses and zebu's.

use std::collections::BTreeSet;

/// A known difference: the request, the response line that differs, and the reason. The first two are patterns in which
/// `*` matches any string.
type Difference = (&'static str, &'static str, &'static str);

const DIFFERENCES: &[Difference] = &[
    // Metrics reported by `mntr` and `monitor`.
    ("*mntr", "zebu: *", MORE),
    ("*monitor", "zebu: *", MORE),
    ("*mntr", "java: *_zookeeper_write_per_namespace*", CONFIG),
    ("*monitor", "java: *_zookeeper_write_per_namespace*", CONFIG),
    // Differences in other commands.
    ("* /commands*", "zebu: *>shed_connections</a>", OWN),
    ("* /commands*", "zebu: *>drain</a>", OWN),
    ("* /commands*", "zebu: *>move_leader</a>", OWN),
    (
        "*: GET /commands/sys*",
        "*",
        "zebu has no JVM, and shows only properties of the machine, the process and the user",
    ),
    (
        "* /commands*",
        "zebu: content-type: text/html; charset=utf-8",
        "without a content type, browsers have to guess",
    ),
    ("standalone: GET / ", "*", "the text is a hint instead of Jetty's page"),
    (
        "standalone: POST /commands/ruok ",
        "*",
        "a wrong method is 405 instead of 500 with a stack trace",
    ),
    (
        "standalone: GET /commands/restore *",
        "*",
        "a wrong method is 405 instead of 500 with a stack trace",
    ),
    (
        "standalone: PUT *",
        "zebu: allow: *",
        "the response to a wrong method names the others, as HTTP requires",
    ),
    (
        "standalone: DELETE *",
        "zebu: allow: *",
        "the response to a wrong method names the others, as HTTP requires",
    ),
    (
        "standalone: GET /commands/snapshot ip",
        "*",
        "permissions for everybody do not allow everybody to copy all data",
    ),
    (
        "standalone: POST /commands/rest digest super:secret",
        "*",
        "a body that is no snapshot is answered with 400 and the reason, instead of 500",
    ),
];

const MORE: &str =
    "zebu also measures its own parts, and has names of other releases; a name of Java that is missing is still found";
const CONFIG: &str = "each zebu server writes /zookeeper/config itself, without a transaction";
const OWN: &str = "the list includes commands that Java 3.9 does not have";

/// Tracks which entries of `DIFFERENCES` have matched an actual difference so far, by index.
#[derive(Default)]
pub(super) struct Known(BTreeSet<usize>);

impl Known {
    /// Given a response line that only one of the two servers sent, returns whether it is a known difference.
    pub(super) fn allows(&mut self, request: &str, line: &str) -> bool {
        let found = DIFFERENCES
            .iter()
            .position(|(requests, lines, _)| matches(requests, request) && matches(lines, line));
        self.0.extend(found);
        found.is_some()
    }

    /// Returns the known differences that were never seen.
    pub(super) fn unused(&self) -> impl Iterator<Item = String> + '_ {
        let unused = DIFFERENCES
            .iter()
            .enumerate()
            .filter(|(number, _)| !self.0.contains(number));
        unused.map(|(_, (request, line, _))| format!("{request} | {line}"))
    }
}

/// Returns whether `text` matches `pattern`, in which `*` matches any string.
fn matches(pattern: &str, text: &str) -> bool {
    match pattern.split_once('*') {
        None => pattern == text,
        Some((start, rest)) => text.strip_prefix(start).is_some_and(|text| {
            let mut ends = text.char_indices().map(|(at, _)| at).chain([text.len()]);
            ends.any(|at| matches(rest, &text[at..]))
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn star_stands_for_any_text() {
        for (pattern, text, expected) in [
            ("a", "a", true),
            ("a*", "a", true),
            ("*b*", "abc", true),
            ("a*c", "abd", false),
            ("*: GET /commands/leader", "follower: GET /commands/leader", true),
        ] {
            assert_eq!(matches(pattern, text), expected, "{pattern} {text}");
        }
    }
}
