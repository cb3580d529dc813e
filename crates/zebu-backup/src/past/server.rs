//! Replaces the data of a stopped server, and keeps the old data.

use std::fs::{self, File, TryLockError};
use std::io;
use std::net::{IpAddr, Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};

use zebu_config::{Config, dynamic_files};
use zebu_proto::Epoch;
use zebu_store::{Disk, EpochFile, RealDisk, VERSION_DIR, list_logs, list_snapshots};
use zebu_tree::Tree;

use super::directory::{self, ASIDE_INFIX, NewDirectory, Restored};
use super::{PastError, Source};

/// A server that is not running, and that cannot start as long as this value exists, if it is zebu.
pub struct StoppedServer {
    config: Config,
    /// The `version-2` in `dataDir`, and that in a `dataLogDir` of its own. Symbolic links are resolved, so that the
    /// new data is on the volume of the old.
    data: PathBuf,
    logs: Option<PathBuf>,
    _locks: Vec<File>,
}

/// Where the old data of a server goes. A directory without files is not moved.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Aside {
    /// The former `version-2` of `dataDir`.
    pub data: Option<PathBuf>,
    /// The former `version-2` of a `dataLogDir` of its own.
    pub logs: Option<PathBuf>,
}

impl StoppedServer {
    /// Finds the directories of a server. Changes nothing.
    ///
    /// # Errors
    /// If the server is running, or its directories cannot be read.
    pub fn check(config: Config) -> Result<Self, PastError> {
        let data = real_version_dir(&config.data_dir)?;
        let logs = Some(real_version_dir(&config.data_log_dir)?).filter(|logs| *logs != data);
        let locks = [&data].into_iter().chain(&logs).filter_map(|dir| lock(dir).transpose());
        let locks = locks.collect::<Result<_, _>>()?;
        check_ports(&config)?;
        Ok(Self {
            config,
            data,
            logs,
            _locks: locks,
        })
    }

    /// Returns whether `path` names this server's own data.
    #[must_use]
    pub fn has_data_in(&self, path: &Path) -> bool {
        [path.join(VERSION_DIR), path.into()]
            .iter()
            .any(|dir| dir.canonicalize().is_ok_and(|real| real == self.data))
    }

    /// Opens this server's own data.
    ///
    /// # Errors
    /// If there is none, or it cannot be read.
    pub fn source(&self) -> Result<Source, PastError> {
        Source::of_server(&self.config.data_dir, &self.config.data_log_dir)
    }

    /// Returns the highest epoch that the server's files show. Damaged files show none.
    #[must_use]
    pub fn newest_epoch(&self) -> Epoch {
        let noted =
            [EpochFile::Accepted, EpochFile::Current].map(|file| file.read(&RealDisk, &self.data).ok().flatten());
        let snapshots = list_snapshots(&RealDisk, &self.data).unwrap_or_default();
        let logs = list_logs(&RealDisk, self.log_dir()).unwrap_or_default();
        let named = snapshots
            .iter()
            .map(|file| file.zxid)
            .chain(logs.iter().map(|file| file.first));
        newest(noted.into_iter().flatten().chain(named.map(|zxid| zxid.epoch())))
    }

    /// Returns the highest epoch of the restores that have moved data aside here.
    #[must_use]
    pub fn newest_restore(&self) -> Epoch {
        let siblings = fs::read_dir(directory::parent(&self.data))
            .into_iter()
            .flatten()
            .flatten();
        newest(siblings.filter_map(|entry| {
            let name = entry.file_name();
            let number = name.to_str()?.split_once(ASIDE_INFIX)?.1.split('-').next()?;
            number.parse().ok().map(Epoch)
        }))
    }

    /// Returns whether the data is that of a restore into `epoch`, with which no client has worked.
    #[must_use]
    pub fn is_unused_restore(&self, epoch: Epoch) -> bool {
        self.newest_epoch() == epoch && list_logs(&RealDisk, self.log_dir()).unwrap_or_default().is_empty()
    }

    fn log_dir(&self) -> &Path {
        self.logs.as_ref().unwrap_or(&self.data)
    }

    /// Returns where a restore into `epoch` puts the old data.
    #[must_use]
    pub fn aside(&self, epoch: Epoch) -> Aside {
        let beside = |dir: &PathBuf, attempt: u32| {
            let mut name = dir.clone().into_os_string();
            name.push(format!("{ASIDE_INFIX}{epoch}"));
            name.push(if attempt > 1 {
                format!("-{attempt}")
            } else {
                String::new()
            });
            PathBuf::from(name)
        };
        let is_free = |attempt: &u32| {
            [&self.data]
                .into_iter()
                .chain(&self.logs)
                .all(|dir| !beside(dir, *attempt).exists())
        };
        let attempt = (1..).find(is_free).unwrap_or_default();
        let has_files = |dir: &&PathBuf| fs::read_dir(dir).is_ok_and(|mut entries| entries.next().is_some());
        let place = |dir: Option<&PathBuf>| dir.filter(has_files).map(|dir| beside(dir, attempt));
        Aside {
            data: place(Some(&self.data)),
            logs: place(self.logs.as_ref()),
        }
    }

    /// Makes `tree` the server's data. The old data is moved only when the new is complete and durable. `progress`
    /// receives numbers of written bytes.
    ///
    /// # Errors
    /// If the disk fails, or the server has started meanwhile.
    pub fn write(
        self,
        tree: &mut Tree,
        restored: &Restored,
        aside: &Aside,
        progress: &dyn Fn(u64),
    ) -> Result<(), PastError> {
        directory::write(&self.data, tree, restored, progress, |new| {
            check_ports(&self.config)?;
            let mut renames = Vec::from_iter(aside.data.as_deref().map(|aside| (&*self.data, aside)));
            renames.push((new, &self.data));
            renames.extend(self.logs.as_deref().zip(aside.logs.as_deref()));
            rename_all(&renames)
        })?;
        if let Some((logs, old)) = self.logs.as_deref().zip(aside.logs.as_deref()) {
            // A server with `datadir.autocreate=false` needs the folder.
            let create = || {
                let old = fs::metadata(old)?;
                fs::create_dir(logs)?;
                fs::set_permissions(logs, old.permissions())?;
                directory::give_to(&old, logs)?;
                RealDisk.sync_dir(directory::parent(logs))
            };
            create().map_err(PastError::io("create", logs))?;
        }
        // A change of members that was under way belongs to the old history.
        match &self.config.file {
            Some(file) => dynamic_files::remove_next(file, &self.config.data_dir)
                .map_err(PastError::io("remove the file *.dynamic.next of", file)),
            None => Ok(()),
        }
    }
}

fn newest(epochs: impl Iterator<Item = Epoch>) -> Epoch {
    let plausible = epochs.filter(|epoch| *epoch <= NewDirectory::EPOCH_MAX);
    plausible.max().unwrap_or_default()
}

fn real_version_dir(dir: &Path) -> Result<PathBuf, PastError> {
    let inner = dir.join(VERSION_DIR);
    match inner.canonicalize() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let outer = dir.canonicalize().or_else(|_| std::path::absolute(dir));
            Ok(outer.map_err(PastError::io("read", dir))?.join(VERSION_DIR))
        }
        real => real.map_err(PastError::io("read", &inner)),
    }
}

/// Takes the lock of a zebu server, if one has ever used `dir`.
fn lock(dir: &Path) -> Result<Option<File>, PastError> {
    let path = dir.join("zebu.lock");
    let file = match File::open(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        file => file.map_err(PastError::io("open", &path))?,
    };
    match file.try_lock() {
        Err(TryLockError::WouldBlock) => Err(PastError::Running(format!("{} is locked", path.display()))),
        // Without locks in the file system, the ports remain.
        Ok(()) | Err(TryLockError::Error(_)) => Ok(Some(file)),
    }
}

/// A Java server locks nothing, but it listens for clients from before it reads its data, also without a quorum.
fn check_ports(config: &Config) -> Result<(), PastError> {
    for listen in [config.client, config.secure_client].into_iter().flatten() {
        let host = listen.host.unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
        if TcpListener::bind((host, listen.port)).is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse) {
            return Err(PastError::Running(format!("its client port {listen} is in use")));
        }
    }
    Ok(())
}

/// Carries out all renames, or takes back those before the one that fails.
fn rename_all(renames: &[(&Path, &Path)]) -> Result<(), PastError> {
    for (done, (from, to)) in renames.iter().enumerate() {
        if let Err(error) = fs::rename(from, to) {
            for (from, to) in renames[..done].iter().rev() {
                fs::rename(to, from).map_err(PastError::io("move back", to))?;
            }
            return Err(PastError::io("move", from)(error));
        }
    }
    Ok(())
}
