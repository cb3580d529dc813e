//! A small in-memory disk for disk-full tests.
//!
//! Use this module only in a program started by [`super::isolation`], so that the mount disappears with its namespace.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};

use super::isolation;

/// Name of the filler file that uses up the disk's free space.
const BALLAST: &str = "ballast";

/// A disk mounted on a folder. Dropping this value unmounts it and deletes its files.
#[derive(Debug)]
pub struct Disk {
    folder: PathBuf,
}

impl Disk {
    /// Creates `folder` and mounts an empty disk of `mib` MiB on it.
    ///
    /// # Errors
    /// If this program is not running in its own namespaces (see the `isolation` module), or mounting is not permitted.
    pub fn mount(folder: &Path, mib: u32) -> Result<Self> {
        ensure!(
            isolation::is_inside(),
            "disks are only mounted inside of namespaces of this program's own"
        );
        fs::create_dir_all(folder).with_context(|| format!("cannot make {}", folder.display()))?;
        let status = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &format!("size={mib}m"), "tmpfs"])
            .arg(folder)
            .status()
            .context("cannot start mount")?;
        ensure!(status.success(), "mount on {} fails: {status}", folder.display());
        Ok(Self {
            folder: folder.to_path_buf(),
        })
    }

    /// Fills the disk completely.
    ///
    /// # Errors
    /// If writing fails for a reason other than a full disk.
    pub fn fill(&self) -> Result<()> {
        let file = self.folder.join(BALLAST);
        let mut ballast = File::create(&file).with_context(|| format!("cannot make {}", file.display()))?;
        // Write whole pages until the disk is full. Any space left over is too small to hold a file.
        let page = [0; 4096];
        loop {
            match ballast.write(&page) {
                Ok(_) => {}
                Err(error) if error.kind() == std::io::ErrorKind::StorageFull => return Ok(()),
                Err(error) => bail!("cannot fill {}: {error}", self.folder.display()),
            }
        }
    }

    /// Fills the disk so that `bytes` stay free.
    ///
    /// # Errors
    /// If the filler file cannot be made, or less than `bytes` is free.
    pub fn fill_but(&self, bytes: u64) -> Result<()> {
        let ballast = File::create(self.folder.join(BALLAST))?;
        let len = self.free_bytes()?.saturating_sub(bytes);
        Ok(rustix::fs::fallocate(
            ballast,
            rustix::fs::FallocateFlags::empty(),
            0,
            len,
        )?)
    }

    /// Returns the free space in bytes.
    ///
    /// # Errors
    /// If the disk is no longer mounted.
    pub fn free_bytes(&self) -> Result<u64> {
        let stat = rustix::fs::statvfs(&self.folder)?;
        Ok(stat.f_bavail * stat.f_frsize)
    }

    /// Frees the space that [`Disk::fill`] used.
    ///
    /// # Errors
    /// If the filler file cannot be removed.
    pub fn relieve(&self) -> Result<()> {
        let file = self.folder.join(BALLAST);
        if file.exists() {
            fs::remove_file(&file).with_context(|| format!("cannot remove {}", file.display()))?;
        }
        Ok(())
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // Ignore errors: a disk that is still in use is unmounted when the namespace disappears.
        let _ = Command::new("umount").arg(&self.folder).status();
    }
}
