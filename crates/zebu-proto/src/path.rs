//! Znode path syntax.
//!
//! Source: `org.apache.zookeeper.common.PathUtils`, `PrepRequestProcessor.validatePathForCreate`.

/// Whether `path` is valid: it must be absolute, with no trailing slash, no empty, `.` or `..` components, and no
/// forbidden characters. ZooKeeper forbids control characters, private-use characters, surrogates, and the Unicode
/// Specials block. Java represents characters above U+FFFF as surrogates, so they are forbidden too.
#[must_use]
pub fn is_valid(path: &str) -> bool {
    let Some(relative) = path.strip_prefix('/') else {
        return false;
    };
    if relative.is_empty() {
        return true;
    }
    if is_plain(path.as_bytes()) {
        return !path.ends_with('/');
    }
    relative.split('/').all(is_valid_component)
}

/// The rule that an invalid path breaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Flaw {
    /// The path is empty or relative.
    #[error("a path begins with a slash")]
    NotAbsolute,
    /// A name before a slash is empty.
    #[error("it has two slashes in a row")]
    DoubleSlash,
    /// The last name is empty.
    #[error("it ends with a slash")]
    TrailingSlash,
    /// A name is `.` or `..`.
    #[error("a name cannot be . or ..")]
    Dots,
    /// A name has a character that Java stores as two surrogates.
    #[error("ZooKeeper allows no emoji or other character above U+FFFF in a name, and “{0}” is U+{code:X}", code = u32::from(*.0))]
    Supplementary(char),
    /// A name has another forbidden character.
    #[error("ZooKeeper does not allow the character U+{:04X} in a name", u32::from(*.0))]
    Character(char),
}

/// Like [`is_valid`], for a path that a person has given.
///
/// # Errors
/// With a rule that the path breaks.
pub fn check(path: &str) -> Result<(), Flaw> {
    if is_valid(path) {
        return Ok(());
    }
    Err(match path.chars().find(|letter| !is_valid_char(*letter)) {
        Some(letter @ '\u{10000}'..) => Flaw::Supplementary(letter),
        Some(letter) => Flaw::Character(letter),
        None if !path.starts_with('/') => Flaw::NotAbsolute,
        None if path.contains("//") => Flaw::DoubleSlash,
        None if path.ends_with('/') => Flaw::TrailingSlash,
        None => Flaw::Dots,
    })
}

/// Number of bytes that [`is_plain`] examines at once.
const WORD: usize = 16;

/// Returns whether a path has only printable ASCII characters, and no component that is empty or begins with a dot. A
/// trailing slash is not detected.
///
/// This check speeds up path validation, which runs on every write: nearly all paths pass it and can skip the slower
/// full check.
fn is_plain(path: &[u8]) -> bool {
    // Returns whether any byte in `bytes` is not printable ASCII, or is a slash or dot that follows a slash.
    // `before[i]` is the byte that precedes `bytes[i]` in the path.
    let are_odd = |before: &[u8], bytes: &[u8]| {
        let pairs = before.iter().zip(bytes);
        pairs.fold(false, |is_odd, (before, byte)| {
            let starts_oddly = (*before == b'/') & ((*byte == b'/') | (*byte == b'.'));
            is_odd | starts_oddly | (*byte < b' ') | (*byte > b'~')
        })
    };
    let len = path.len();
    if len <= WORD {
        return !are_odd(path, &path[1..]);
    }
    // Check `WORD` bytes at a time. The last block ends at the end of the path, so it may overlap the previous one.
    let last = len - 1 - WORD;
    (0..(len - 1).div_ceil(WORD)).all(|block| {
        let at = last.min(block * WORD);
        !are_odd(&path[at..][..WORD], &path[at + 1..][..WORD])
    })
}

fn is_valid_component(component: &str) -> bool {
    !matches!(component, "" | "." | "..") && component.chars().all(is_valid_char)
}

const fn is_valid_char(c: char) -> bool {
    !matches!(c, '\0'..='\u{1f}' | '\u{7f}'..='\u{9f}' | '\u{e000}'..='\u{f8ff}' | '\u{fff0}'..='\u{ffff}' | '\u{10000}'..)
}

/// Splits a path at its last slash into parent and name. The parent of a top-level node is the empty string, which also
/// denotes the root. `None` if there is no slash.
#[must_use]
#[inline]
pub fn split(path: &str) -> Option<(&str, &str)> {
    // Names are short, so a simple loop over the bytes is faster than `rsplit_once`.
    let slash = path.bytes().rposition(|byte| byte == b'/')?;
    Some((&path[..slash], &path[slash + 1..]))
}

/// Returns the parent's path as it appears in events: `/` for a top-level node.
#[must_use]
pub fn event_parent(path: &str) -> &str {
    match split(path) {
        Some(("", _)) | None => "/",
        Some((parent, _)) => parent,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_paths() {
        for path in [
            "/",
            "/a",
            "/a/b",
            "/...",
            "/.a",
            "/a.",
            "/..a",
            "/\u{a0}",
            "/\u{f900}",
            "/ä/ö",
            "/a b",
            "/\u{ffef}",
            "/\u{d7ff}",
        ] {
            assert!(is_valid(path), "{path:?}");
        }
    }

    #[test]
    fn invalid_paths() {
        for path in [
            "",
            "a",
            "a/b",
            "/a/",
            "//",
            "//a",
            "/a//b",
            "/.",
            "/..",
            "/a/.",
            "/a/../b",
            "/\0",
            "/\u{1}",
            "/\u{1f}",
            "/\u{7f}",
            "/\u{9f}",
            "/\u{e000}",
            "/\u{f8ff}",
            "/\u{fff0}",
            "/\u{fffd}",
            "/\u{ffff}",
            "/\u{1f600}",
        ] {
            assert!(!is_valid(path), "{path:?}");
        }
    }

    #[test]
    fn flaw_is_the_rule_that_the_path_breaks() {
        for (path, expected) in [
            ("/a/.b", Ok(())),
            ("", Err(Flaw::NotAbsolute)),
            ("/a//b", Err(Flaw::DoubleSlash)),
            ("/a/", Err(Flaw::TrailingSlash)),
            ("/a/../b", Err(Flaw::Dots)),
            ("/a😀", Err(Flaw::Supplementary('😀'))),
            ("/a\n", Err(Flaw::Character('\n'))),
        ] {
            assert_eq!(check(path), expected, "{path:?}");
        }
    }

    #[test]
    fn paths_of_each_length_are_checked_at_each_position() {
        for len in 0..50 {
            for at in 0..=len {
                for text in [
                    "\u{1f}", "\u{7f}", " ", "~", "ä", ".", "/", "//", "/.", "/./", "/../", "/.a",
                ] {
                    let path = ["/", &"a".repeat(at), text, &"b".repeat(len - at)].concat();
                    let expected = path[1..].split('/').all(is_valid_component);
                    assert_eq!(is_valid(&path), expected, "{path:?}");
                }
            }
        }
    }

    #[test]
    fn the_parent_of_a_top_level_node_is_empty_except_in_events() {
        assert_eq!(split("/a"), Some(("", "a")));
        assert_eq!(event_parent("/a"), "/");
        assert_eq!(event_parent("/a/b"), "/a");
        assert_eq!(split("a"), None);
    }
}
