//! Checks the configured data directories. Detects names that look like mistakes, and different paths that lead to the
//! same directory.
//!
//! zebu warns about a suspicious name, but uses it as written. A Java server with the same configuration would have
//! stored its data under that name, and zebu must find the data after a migration.

use std::path::{Component, Path, PathBuf};

use crate::model::error::ConfigError;
use crate::model::notice::{Notice, NoticeKind, Place};
use crate::model::one_line::is_invisible;
use crate::model::server::Config;
use crate::sources::settings::{QUOTES, Setting, has_comment};
use crate::sources::text::TextFile;

/// Subdirectory of a data directory that contains the snapshots and logs.
const DATA: &str = "version-2";

/// Returns the data or log directory that `setting` names. `file` is the configuration file, if the setting was read
/// from it.
pub(crate) fn find(
    setting: &Setting,
    file: Option<&TextFile>,
    notices: &mut Vec<Notice>,
) -> Result<PathBuf, ConfigError> {
    let value = setting.value.as_str();
    let path = PathBuf::from(value);
    let key = setting.row.name;
    let mut notify = |kind| notices.push(Notice::new(&setting.place, kind));
    let line = match (&setting.place, file) {
        (Place::File { line, .. }, Some(file)) => Some((file, *line)),
        _ => None,
    };
    let written = line.and_then(|(file, line)| file.written(line));
    if let Some(why) = strangeness(value, written.as_deref()) {
        let value = value.to_owned();
        notify(NoticeKind::StrangeDirectory { key, value, why });
    } else if !path.is_absolute() && !value.starts_with("./") {
        notify(NoticeKind::RelativePath { key });
    }
    if value.is_ascii() {
        return Ok(path);
    }
    let on_java = line.and_then(|(file, line)| file.value_on_java(line));
    match java_directory(&path, on_java.as_deref().unwrap_or(value)) {
        Some(java) if has(&path, DATA) => Err(ConfigError::TwoDirectories {
            place: setting.place.clone(),
            key,
            java,
            path,
        }),
        Some(found) => {
            let path = found.clone();
            notify(NoticeKind::DirectoryOfJava { key, path });
            Ok(found)
        }
        None => {
            if on_java.is_some() {
                notify(NoticeKind::OtherNameOnJava { key });
            }
            Ok(path)
        }
    }
}

/// Checks a directory name for common mistakes, such as stray quotes, and returns an explanation for the operator if it
/// finds one. `written` is the raw line from the configuration file, before escapes were decoded.
fn strangeness(value: &str, written: Option<&str>) -> Option<&'static str> {
    if has_comment(value) {
        Some("a comment needs a line of its own")
    } else if value.starts_with(QUOTES) || value.ends_with(QUOTES) {
        Some("quotes are part of the name")
    } else if value.contains('\\') || written.is_some_and(loses_backslashes) {
        Some("a backslash is an escape in this file, and not a path separator on this system")
    } else if value.as_bytes().get(1) == Some(&b':') && value.starts_with(|c: char| c.is_ascii_alphabetic()) {
        Some("this system has no drives, so this is a directory in the working directory")
    } else if value.starts_with('~') {
        Some("~ does not mean the home directory here")
    } else if value.contains('$') || value.contains("{{") || value.starts_with('<') {
        Some("variables and placeholders are not replaced here")
    } else if value.ends_with([';', ',']) || value.starts_with(['=', ':']) {
        Some("the character at its beginning or end is part of the name")
    } else if value.contains("://") {
        Some("it is a URL")
    } else if value.contains(is_invisible) {
        Some("an invisible character is part of the name")
    } else {
        None
    }
}

/// Returns whether the parser dropped a backslash by treating it as an escape character: `C:\data` is read as `C:data`.
fn loses_backslashes(written: &str) -> bool {
    let mut chars = written.chars();
    while let Some(c) = chars.next() {
        let is_needless = |c: char| !matches!(c, '\\' | 'u' | ':' | '=' | '#' | '!' | ' ' | '\n');
        if c == '\\' && chars.next().is_some_and(is_needless) {
            return true;
        }
    }
    false
}

/// Looks for data that a Java server stored under a garbled form of `path`, and returns that directory.
///
/// Two names are tried. One is `on_java`, the path decoded as ISO 8859-1. The other has `?` in place of each non-ASCII
/// character, which is what Java writes in an ASCII-only locale, as is common in containers.
fn java_directory(path: &Path, on_java: &str) -> Option<PathBuf> {
    let in_plain_locale = on_java.replace(|c: char| !c.is_ascii(), "?");
    let names = [PathBuf::from(on_java), PathBuf::from(in_plain_locale)];
    let mut others = names.into_iter().filter(|name| name != path);
    let is_new = !has(path, DATA) && !has(path, "myid");
    others.find(|name| has(name, DATA) || is_new && has(name, "myid"))
}

fn has(directory: &Path, name: &str) -> bool {
    directory.join(name).exists()
}

/// Sets `dataLogDir` to `dataDir` if both paths resolve to the same directory. Otherwise, the server would assume that
/// the directories are separate, and would complain about finding snapshots and logs in the same place.
pub(crate) fn unite(config: &mut Config) {
    // Return early if the paths are identical, because resolving them would waste dozens of system calls. This is the
    // usual case, since `dataLogDir` defaults to `dataDir`.
    if config.data_dir.as_os_str() == config.data_log_dir.as_os_str() {
        return;
    }
    let data = |directory: &Path| resolved(&directory.join(DATA));
    if resolved(&config.data_dir) == resolved(&config.data_log_dir)
        || data(&config.data_dir) == data(&config.data_log_dir)
    {
        config.data_log_dir.clone_from(&config.data_dir);
    }
}

/// Resolves symbolic links and `..` in the part of the path that exists. Components that do not exist are appended as
/// written.
fn resolved(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let mut resolved = PathBuf::new();
    for component in path.components() {
        match component {
            Component::ParentDir => drop(resolved.pop()),
            other => resolved.push(other),
        }
        if let Ok(real) = resolved.canonicalize() {
            resolved = real;
        }
    }
    resolved
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ordinary_directory_names_cause_no_notice() {
        for (value, written) in [
            ("/var/lib/zookeeper", "dataDir=/var/lib/zookeeper"),
            ("/srv/a b", "dataDir = /srv/a\\ b"),
            ("/srv/größe", "dataDir:/srv/gr\\u00f6\\u00dfe"),
            ("/srv/a:b", "dataDir=/srv/a\\:b"),
            ("/srv/a#b", "dataDir=/srv/a#b"),
            ("./data", "dataDir=\\\n  ./data"),
        ] {
            assert_eq!(strangeness(value, Some(written)), None, "{written}");
        }
    }

    #[test]
    fn paths_to_one_directory_are_equal_even_before_it_exists() {
        let dir = tempfile::tempdir().unwrap();
        let real = dir.path().canonicalize().unwrap();
        std::fs::create_dir(real.join("a")).unwrap();
        std::os::unix::fs::symlink(real.join("a"), real.join("link")).unwrap();
        for name in ["a/b/c", "link/b/c", "./a/../link/b/x/../c", "a//b/c/"] {
            assert_eq!(resolved(&real.join(name)), real.join("a/b/c"), "{name}");
        }
    }
}
