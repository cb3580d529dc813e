//! Converts between paths relative to the chroot and full paths on the server.

use std::fmt;

use clap::builder::{OsStringValueParser, TypedValueParser};
use thiserror::Error;
use zebu_client::{Client, ClientError, Connector};
use zebu_proto::path;

use crate::common::{json, locale};

/// A valid path, relative to the chroot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NodePath(String);

/// Why a string is not a valid path. The messages match Java ZooKeeper's, because scripts search for them.
///
/// Source: `org.apache.zookeeper.common.PathUtils.validatePath`.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub(crate) enum PathError {
    /// The path is empty.
    #[error("Path length must be > 0")]
    Empty,
    /// The path is relative.
    #[error("Path must start with / character")]
    Relative(String),
    /// The path ends with a slash.
    #[error("Path must not end with / character")]
    TrailingSlash(String),
    /// A path component is empty, `.` or `..`, or contains an invalid character.
    #[error("Invalid path string \"{path}\" caused by {reason} @{index}")]
    Component {
        path: String,
        reason: &'static str,
        /// Position of the invalid character, in UTF-16 code units.
        index: usize,
    },
}

impl PathError {
    /// Determines why `path` is invalid.
    fn of(path: &str) -> Self {
        if path.is_empty() {
            return Self::Empty;
        }
        if !path.starts_with('/') {
            return Self::Relative(path.into());
        }
        if path.ends_with('/') {
            return Self::TrailingSlash(path.into());
        }
        let mut index = 0;
        for component in path.split('/').skip(1) {
            // `index` is the position of the slash before the component.
            let reason = match component {
                "" => Some(("empty node name specified", index + 1)),
                "." | ".." => Some(("relative paths not allowed", index + component.len())),
                _ => component.char_indices().find_map(|(at, c)| {
                    let at = index + 1 + component[..at].encode_utf16().count();
                    match c {
                        '\0' => Some(("null character not allowed", at)),
                        _ if path::is_valid(&format!("/{c}")) || c == '.' => None,
                        _ => Some(("invalid character", at)),
                    }
                }),
            };
            if let Some((reason, index)) = reason {
                let path = path.into();
                return Self::Component { path, reason, index };
            }
            index += 1 + component.encode_utf16().count();
        }
        let (path, reason) = (path.into(), "invalid character");
        Self::Component { path, reason, index }
    }

    /// Returns advice for the user.
    pub(crate) fn hint(&self) -> Option<String> {
        match self {
            Self::Empty => None,
            Self::Relative(path) => Some(format!("write /{path}")),
            Self::TrailingSlash(path) => Some(format!("write /{}", path.trim_matches('/'))),
            Self::Component { path, .. } => path::check(path).err().map(|flaw| flaw.to_string()),
        }
    }
}

impl NodePath {
    /// Parses an absolute node path.
    ///
    /// # Errors
    /// If the path is invalid.
    pub(crate) fn parse(text: &str) -> Result<Self, PathError> {
        match path::is_valid(text) {
            true => Ok(Self(text.into())),
            false => Err(PathError::of(text)),
        }
    }

    /// Parses the path for a new sequential node. It may end with a slash, because the server appends a number.
    ///
    /// # Errors
    /// If the path is invalid.
    pub(crate) fn parse_sequential(text: &str) -> Result<Self, PathError> {
        let numbered = format!("{text}1");
        match path::is_valid(&numbered) {
            true => Ok(Self(text.into())),
            false if text.starts_with('/') => Err(PathError::of(&numbered)),
            false => Err(PathError::Relative(text.into())),
        }
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the parent's path. The root is its own parent.
    pub(crate) fn parent(&self) -> &str {
        path::event_parent(&self.0)
    }
}

/// Returns the parser for a path on the command line.
pub(crate) fn argument() -> impl TypedValueParser<Value = NodePath> {
    OsStringValueParser::new().try_map(|text| {
        NodePath::parse(&locale::typed_text(&text)?).map_err(|error| match error.hint() {
            Some(hint) => format!("{error}; {hint}"),
            None => error.to_string(),
        })
    })
}

impl fmt::Display for NodePath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The node to which all paths entered by the user are relative.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Chroot(String);

impl Chroot {
    /// Creates a chroot from a valid path, or from an empty string for the root.
    pub(crate) const fn new(path: String) -> Self {
        Self(path)
    }

    pub(crate) const fn is_root(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }

    /// Warns if the server lacks this node. After a typing error, a command would make a tree that no application reads.
    pub(crate) fn warn_if_missing(&self, client: &Client) {
        let is_missing = || matches!(client.exists(&self.0, false), Ok(None));
        // A lagging follower may not have the znode yet, so sync and look again.
        if !self.is_root() && is_missing() && client.sync("/").is_ok() && is_missing() {
            let advice = match self.has_servers() {
                true => {
                    "everything from the first slash on is the chroot, so write it only once, after the last server"
                }
                false => "check the path after the servers in -s or ZEBU_SERVER",
            };
            json::note(format!("warning: the chroot {} does not exist yet; {advice}", self.0));
        }
    }

    /// Returns whether the chroot seems to contain the rest of a list of servers, as in `zk1/kafka,zk2/kafka`.
    pub(crate) fn has_servers(&self) -> bool {
        self.0.contains(',')
    }

    /// Like [`Self::warn_if_missing`], in a session of its own.
    pub(crate) fn look_for(&self, connector: &Connector) -> Result<(), ClientError> {
        if !self.is_root() {
            let client = connector.connect(|_| ())?;
            self.warn_if_missing(&client);
            client.close();
        }
        Ok(())
    }

    /// Converts a path relative to the chroot to the full path on the server.
    pub(crate) fn full(&self, path: &NodePath) -> String {
        if self.is_root() {
            path.0.clone()
        } else if path.0 == "/" {
            self.0.clone()
        } else {
            format!("{}{}", self.0, path.0)
        }
    }

    /// Converts a full path on the server to a path relative to the chroot. Returns paths outside the chroot unchanged,
    /// for example `/zookeeper/config` in an event.
    pub(crate) fn strip<'a>(&self, full: &'a str) -> &'a str {
        match full.strip_prefix(&self.0) {
            Some("") => "/",
            Some(rest) if rest.starts_with('/') => rest,
            Some(_) | None => full,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_refused_with_a_reason() {
        for (text, reason) in [
            ("", "Path length must be > 0"),
            ("a/b", "Path must start with / character"),
            ("/a/", "Path must not end with / character"),
            ("//", "Path must not end with / character"),
            ("/a//b", "caused by empty node name specified @3"),
            ("/a/./b", "caused by relative paths not allowed @3"),
            ("/a/../b", "caused by relative paths not allowed @4"),
            ("/a.b/..", "caused by relative paths not allowed @6"),
            (
                "/.a\u{1}",
                "Invalid path string \"/.a\u{1}\" caused by invalid character @3",
            ),
            ("/ü/x\0", "caused by null character not allowed @4"),
        ] {
            let error = NodePath::parse(text).unwrap_err().to_string();
            assert!(error.ends_with(reason), "{text:?}: {error}");
        }
        let relative = NodePath::parse_sequential("y").unwrap_err();
        assert_eq!(relative.to_string(), "Path must start with / character");
        assert!(NodePath::parse("/").is_ok());
        assert!(NodePath::parse("/a b/c").is_ok());
        assert!(NodePath::parse_sequential("/a/").is_ok());
        assert!(NodePath::parse_sequential("/").is_ok());
        assert!(NodePath::parse_sequential("a").is_err());
    }

    #[test]
    fn chroot_is_added_to_and_removed_from_paths() {
        let path = |text| NodePath::parse(text).unwrap();
        let chroot = Chroot::new("/app".into());
        assert_eq!(chroot.full(&path("/")), "/app");
        assert_eq!(chroot.full(&path("/x")), "/app/x");
        assert_eq!(chroot.strip("/app"), "/");
        assert_eq!(chroot.strip("/app/x"), "/x");
        assert_eq!(chroot.strip("/apple"), "/apple");
        assert_eq!(chroot.strip("/zookeeper/config"), "/zookeeper/config");
        let root = Chroot::default();
        assert_eq!(root.full(&path("/x")), "/x");
        assert_eq!(root.strip("/x"), "/x");
        assert_eq!(root.strip("/"), "/");
    }
}
