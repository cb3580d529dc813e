//! Atomically replaces and removes configuration files, which are stored next to `zoo.cfg` or in the data directory.
//! After a crash, a file has either its old or its new contents.

use std::ffi::OsString;
use std::fs::{self, File, Metadata, OpenOptions, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};

use zebu_store::{Disk as _, RealDisk};

/// Returns `path` with `suffix` appended to the file name.
pub(crate) fn beside(path: &Path, suffix: &str) -> PathBuf {
    let mut name = OsString::from(path);
    name.push(suffix);
    name.into()
}

/// Replaces a file atomically: writes and syncs a temporary file, renames it, and syncs the directory.
///
/// If `model` names a file, its owner, group and permissions are copied to the new file where possible. The new file is
/// never more widely readable than that file. If `model` is `None`, the default owner and permissions apply.
///
/// # Errors
/// If the file cannot be written, in which case the old file is unchanged, or if the directory cannot be synced.
pub(crate) fn replace(path: &Path, bytes: &[u8], model: Option<&Path>) -> io::Result<()> {
    let temporary = beside(path, ".tmp");
    let written = create(&temporary, model).and_then(|mut file| {
        file.write_all(bytes)?;
        file.sync_all()?;
        fs::rename(&temporary, path)
    });
    if let Err(error) = written {
        let _ = fs::remove_file(&temporary);
        return Err(error);
    }
    sync_folder_of(path)
}

fn create(path: &Path, model: Option<&Path>) -> io::Result<File> {
    let Some(model) = model else {
        return File::create(path);
    };
    let model = fs::metadata(model)?;
    // Delete any temporary file left by an interrupted process instead of reusing it. Another user might still have
    // that file open, and could then read the new contents.
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => {}
    }
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    take_access(&file, &model);
    Ok(file)
}

/// Copies the owner, group and permissions from the metadata `model` to `file`. Errors are ignored, because some file
/// systems cannot change these attributes. A failure can only leave the file less accessible than intended, so no
/// secrets are exposed.
fn take_access(file: &File, model: &Metadata) {
    let (owner, group) = (model.uid(), model.gid());
    let has_group = fchown(file, Some(owner), Some(group))
        // Only root may change a file's owner, so fall back to changing just the group. This works if the server's user
        // belongs to the group.
        .or_else(|_| fchown(file, None, Some(group)))
        .is_ok();
    let mode = match has_group {
        true => model.mode() & 0o777,
        false => for_another_group(model.mode()),
    };
    let _ = file.set_permissions(Permissions::from_mode(mode));
}

/// Returns `mode` with the "group" permission bits replaced by the "other" bits. If a file's group cannot be set, this
/// keeps the wrong group from gaining access that was meant for the intended one.
const fn for_another_group(mode: u32) -> u32 {
    (mode & 0o707) | ((mode & 0o007) << 3)
}

/// Removes a file if it exists, and syncs the directory.
///
/// # Errors
/// If an existing file cannot be removed.
pub(crate) fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Ok(()) => sync_folder_of(path),
        // Succeed if the file is already gone. Checking for `NotFound` is not enough, because a read-only file system
        // returns a different error even for a missing file.
        Err(_) if !path.exists() => Ok(()),
        Err(error) => Err(error),
    }
}

fn sync_folder_of(path: &Path) -> io::Result<()> {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    RealDisk.sync_dir(parent.unwrap_or(Path::new(".")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaced_file_keeps_its_permissions() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("zoo.cfg");
        let mode = |path: &Path| fs::metadata(path).unwrap().mode() & 0o777;
        for wanted in [0o600, 0o640, 0o644, 0o400] {
            fs::write(&file, "old").unwrap();
            fs::set_permissions(&file, Permissions::from_mode(wanted)).unwrap();
            let left = beside(&file, ".tmp");
            fs::write(&left, "left by an interrupted process").unwrap();
            let backup = beside(&file, ".bak");
            replace(&backup, b"copy", Some(&file)).unwrap();
            replace(&file, b"new", Some(&file)).unwrap();
            assert_eq!((mode(&backup), mode(&file)), (wanted, wanted), "{wanted:o}");
            assert_eq!(fs::read(&file).unwrap(), b"new");
            assert!(!left.exists());
            fs::remove_file(&file).unwrap();
        }
    }

    #[test]
    fn a_different_group_gets_only_the_world_permissions() {
        for (mode, expected) in [(0o640, 0o600), (0o644, 0o644), (0o660, 0o600), (0o100_664, 0o644)] {
            assert_eq!(for_another_group(mode), expected, "{mode:o}");
        }
    }

    #[test]
    fn nothing_is_left_of_a_file_that_could_not_be_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let taken = dir.path().join("zoo.cfg");
        fs::create_dir(&taken).unwrap();
        replace(&taken, b"password", None).unwrap_err();
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    /// Syncing a directory must succeed even if its file system does not support `fsync`, as is the case for `/proc`.
    #[test]
    #[cfg(target_os = "linux")]
    fn folder_on_a_file_system_without_sync_is_accepted() {
        let folder = Path::new("/proc/self/fd");
        assert!(File::open(folder).unwrap().sync_all().is_err());
        sync_folder_of(&folder.join("zoo.cfg")).unwrap();
    }
}
