//! Finds files that are named by a path or a `file:` URL.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Path, PathBuf};

/// Prefixes that URLs and Kerberos tools put in front of a path, in any letter case.
const PREFIXES: [&str; 5] = ["file://localhost", "file://", "file:", "wrfile:", "any:"];

/// Returns the path of a JAAS file, keytab or ticket cache.
pub(crate) fn path_of(text: &str) -> PathBuf {
    let without = |prefix: &&str| {
        let (head, path) = text.split_at_checked(prefix.len())?;
        // Java reads `file://etc/keytab` as `//etc/keytab`.
        let is_whole = !prefix.contains('/') || path.starts_with('/');
        (is_whole && head.eq_ignore_ascii_case(prefix)).then_some(path)
    };
    let path = PREFIXES.iter().find_map(without).unwrap_or(text);
    // A percent sign may be a part of the name, so the name as written takes precedence.
    let decoded = unescaped(path).filter(|decoded| !Path::new(path).exists() && decoded.exists());
    decoded.unwrap_or_else(|| path.into())
}

/// Decodes a URL's escapes, such as `%20`. Returns `None` if an escape is invalid.
fn unescaped(path: &str) -> Option<PathBuf> {
    let mut parts = path.split('%');
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (code, rest) = part.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(code, 16).ok()?);
        bytes.extend_from_slice(rest.as_bytes());
    }
    Some(OsString::from_vec(bytes).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_and_urls_name_the_same_file() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("a b");
        std::fs::write(&file, "").unwrap();
        for prefix in ["", "FILE:", "file:", "file:/", "file://", "file://localhost", "WRFILE:"] {
            for name in ["a b", "a%20b"] {
                assert_eq!(path_of(&format!("{prefix}{}/{name}", folder.path().display())), file);
            }
        }
    }
}
