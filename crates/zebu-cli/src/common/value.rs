//! Reads the value of a node from standard input or a file, and writes it to a file.

use std::fs::{self, File};
use std::io::{self, Read, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, OpenOptionsExt as _, fchown};
use std::path::{self, Path, PathBuf};

use crate::common::options::FRAME_BYTES_MAX;
use crate::common::size::size;

/// A server that refuses a value of up to this size has another reason than its `jute.maxbuffer`.
pub(crate) const SMALL_BYTES_MAX: usize = 1024;
/// How many symbolic links in a row Linux follows.
const LINKS_MAX: usize = 40;

/// Reads a source that may have no end.
pub(crate) fn read(source: impl Read) -> io::Result<Vec<u8>> {
    let (mut value, limit) = (Vec::new(), FRAME_BYTES_MAX as u64);
    match source.take(limit).read_to_end(&mut value)? {
        FRAME_BYTES_MAX => Err(io::Error::other(format!(
            "the value is too large: it has {} or more",
            size(limit)
        ))),
        _ => Ok(value),
    }
}

/// Reads standard input, unless there is none, as under cron. Rust opens `/dev/null` in place of a closed one.
pub(crate) fn read_input() -> io::Result<Vec<u8>> {
    let input = File::from(io::stdin().as_fd().try_clone_to_owned()?);
    let kind = input.metadata()?;
    if kind.file_type().is_char_device() && fs::metadata("/dev/null").is_ok_and(|null| null.rdev() == kind.rdev()) {
        return Err(io::Error::other(
            "it is closed or /dev/null; to store an empty value, pass ''",
        ));
    }
    read(input)
}

/// Writes a file, which has either its old or its new content at any moment. Devices and pipes are written directly.
pub(crate) fn write(name: &Path, value: &[u8]) -> io::Result<()> {
    let old = match File::options().append(true).open(name) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        opened => Some(opened?),
    };
    let kind = old.as_ref().map(File::metadata).transpose()?;
    let Some(target) = behind_links(name)?.filter(|_| kind.as_ref().is_none_or(fs::Metadata::is_file)) else {
        return old.ok_or(io::ErrorKind::NotFound)?.write_all(value);
    };
    let draft = target.with_file_name(format!(
        ".zebu-{:016x}",
        getrandom::u64().map_err(|error| io::Error::other(error.to_string()))?
    ));
    // Like an export, a value may be a secret.
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(&draft)?;
    let mut replace = || {
        file.write_all(value)?;
        if let Some(kind) = &kind {
            // Only root may give a file away. Others keep at least its group, if they are in it.
            let _ =
                fchown(&file, Some(kind.uid()), Some(kind.gid())).or_else(|_| fchown(&file, None, Some(kind.gid())));
            file.set_permissions(kind.permissions())?;
        }
        file.sync_all()?;
        fs::rename(&draft, &target)
    };
    // If the draft cannot be removed either, the first error matters more.
    replace().inspect_err(|_| _ = fs::remove_file(&draft))
}

/// Returns the name that symbolic links lead to, or `None` if it stands for an open descriptor, as `/dev/stdout` does.
fn behind_links(name: &Path) -> io::Result<Option<PathBuf>> {
    let mut name = path::absolute(name)?;
    for _ in 0..LINKS_MAX {
        let folder = name.parent().unwrap_or(&name).canonicalize()?;
        if folder.starts_with("/proc") || folder.starts_with("/dev/fd") {
            return Ok(None);
        }
        match fs::read_link(&name) {
            Ok(next) => name = folder.join(next),
            Err(_) => break,
        }
    }
    Ok(Some(name))
}
