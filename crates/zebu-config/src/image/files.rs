//! Writes the files of a [`Plan`].

use std::fs::{self, OpenOptions, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::{Access, access};
use zebu_store::{Disk as _, RealDisk, RepairRequest};

use super::survey::LOG_MARK;
use super::unread::SCRIPTS;
use super::{JAAS_FILE, JAAS_KEY, Plan, Refusal, SECRETS_MARK};
use crate::sources::replace::{beside, remove, replace};
use crate::table::is_secret;

/// The contents of `zebu.damaged` for a container that has lost its log: the request that `zebu repair` makes, with its cause.
pub const LOG_IS_LOST: &str = "waiting\nthe server has started with an empty dataLogDir, so writes after the newest snapshot \
                               are missing; attach the volume that has the log, and keep dataLogDir on a lasting volume\n";
/// The only writable place in a read-only container. The image's `libexec/zkEnv.sh` looks there too.
const MEMORY: &str = "/dev/shm";
/// Begins the last line of a file that was written for a script although no server may start with it. A checksum follows.
const DRAFT: &str = "# Draft ";

impl Plan {
    /// Checks that this process can write the data, unless a file of the user names the folders. The server checks those.
    ///
    /// # Errors
    /// If a folder is not writable, or cannot be created.
    pub fn check_folders(&self) -> Result<(), Refusal> {
        for folder in [&self.data_dir, &self.data_log_dir] {
            let inner = folder.join("version-2");
            let refused = [folder, &inner].into_iter().find(|it| !is_writable(it));
            if let Some(folder) = refused.filter(|_| self.lines.is_some()) {
                let why = format!(
                    "is not writable for user {}; mount a writable volume there, or give the volume to that user with chown",
                    rustix::process::geteuid().as_raw()
                );
                return Err(Refusal::new(&folder.display().to_string(), why));
            }
        }
        Ok(())
    }

    /// Returns the private files that the entry point may have written before, as root for a command that calls it again.
    #[must_use]
    pub fn earlier_files(&self) -> Vec<PathBuf> {
        let usual = self.config.parent().unwrap_or(Path::new("."));
        let in_memory = Path::new(MEMORY).join(usual.strip_prefix("/").unwrap_or(usual));
        let has_secret = usual.join(SECRETS_MARK).exists();
        [in_memory]
            .into_iter()
            .chain(has_secret.then(|| self.config.clone()))
            .collect()
    }

    /// Writes `zoo.cfg` and `myid` unless they exist, the JAAS file, and changed secrets. Returns where `zoo.cfg` is.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn write(mut self) -> Result<PathBuf, Refusal> {
        let usual = self.config.parent().unwrap_or(Path::new("."));
        let is_in_memory = self.lines.is_some() && !is_writable(usual);
        let folder = match is_in_memory {
            true => Path::new(MEMORY).join(usual.strip_prefix("/").unwrap_or(usual)),
            false => usual.to_owned(),
        };
        let set_mode = |mode| at(&folder, |it| fs::set_permissions(it, Permissions::from_mode(mode)));
        if self.lines.is_some() {
            at(&folder, |it| fs::create_dir_all(it))?;
        }
        if is_in_memory {
            set_mode(0o755)?;
        }
        let (config, jaas_file) = (folder.join("zoo.cfg"), folder.join(JAAS_FILE));
        if let Some(text) = &self.jaas {
            at(&jaas_file, |it| write_whole(it, text, 0o600))?;
        }
        if let Some(lines) = &mut self.lines {
            if self.jaas.is_some() {
                lines.suggest(None, JAAS_KEY, &jaas_file.to_string_lossy());
            }
            let has_secret = lines.0.keys().any(|key| is_secret(key));
            let mode = if has_secret { 0o600 } else { 0o644 };
            if has_secret {
                at(&folder.join(SECRETS_MARK), |it| write_whole(it, "", 0o644))?;
            }
            let text = if self.is_draft {
                as_draft(&lines.text())
            } else {
                lines.text()
            };
            at(&config, |it| write_whole(it, &text, mode))?;
        }
        if let Some(text) = &self.renewed {
            at(&config, |it| write_whole(it, text, 0o600))?;
        }
        if is_in_memory {
            // `zebu serve` looks for scripts beside its file.
            for name in SCRIPTS
                .iter()
                .filter(|name| usual.join(name).is_file() && !folder.join(name).exists())
            {
                at(&folder.join(name), |it| {
                    std::os::unix::fs::symlink(usual.join(name), it)
                })?;
            }
            // This folder does not outlive the container. A server that cannot write to it keeps a changed list of
            // members with its data.
            set_mode(0o555)?;
        }
        for folder in &self.open_folders {
            // The image cannot know the server's user, so it lets all write. Only the owner can end that.
            if fs::metadata(folder).is_ok_and(|it| it.uid() == rustix::process::geteuid().as_raw()) {
                // Some file systems have no modes. `zebu doctor` reports what stays open.
                let _ = fs::set_permissions(folder, Permissions::from_mode(0o775));
            }
        }
        let request = RepairRequest::FromLeader.path(&self.data_dir);
        if self.needs_repair && !request.exists() {
            at(&request, |it| write_whole(it, LOG_IS_LOST, 0o644))?;
        }
        let id = self.new_id.map(|id| ("myid", format!("{id}\n")));
        let mark = self.needs_log_mark.then(|| (LOG_MARK, String::new()));
        for (name, text) in id.into_iter().chain(mark) {
            let path = self.data_dir.join(name);
            if !path.exists() && is_writable(&self.data_dir) {
                at(&self.data_dir, |it| RealDisk.create_dir_all(it))?;
                at(&path, |it| replace(it, text.as_bytes(), None))?;
            }
        }
        Ok(config)
    }
}

fn as_draft(text: &str) -> String {
    format!("{text}{DRAFT}{:x}\n", crc32fast::hash(text.as_bytes()))
}

/// Returns whether no script has completed a draft. On a volume, it outlasts the shell for which it was written.
pub(super) fn is_unchanged_draft(file: &Path) -> bool {
    let text = fs::read_to_string(file).unwrap_or_default();
    text.rsplit_once(DRAFT)
        .is_some_and(|(lines, _)| as_draft(lines) == text)
}

/// Returns whether `folder` is writable, or can be created.
fn is_writable(folder: &Path) -> bool {
    let existing = folder.ancestors().find(|it| it.exists()).unwrap_or(Path::new("."));
    existing.is_dir() && access(existing, Access::WRITE_OK).is_ok()
}

/// Writes a file so that a killed container leaves no half of it, and so that it never has another mode.
fn write_whole(path: &Path, text: &str, mode: u32) -> io::Result<()> {
    let temporary = beside(path, ".tmp");
    remove(&temporary)?;
    let mut file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(mode)
        .open(&temporary)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(temporary, path)
}

fn at(path: &Path, change: impl FnOnce(&Path) -> io::Result<()>) -> Result<(), Refusal> {
    change(path).map_err(|error| Refusal::new(&path.display().to_string(), format!("cannot be written: {error}")))
}
