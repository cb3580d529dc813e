//! Finds the folders of a container's data. Each image keeps its data in other folders, and the variables do not always
//! tell which image a file was written for, so the volumes decide.

use std::fs;
use std::path::{Path, PathBuf};

use super::lines::Lines;
use super::{Dialect, Refusal};

/// A file in Confluent's data folder. It says that the log was never anywhere else, so no log is missing.
pub(super) const LOG_MARK: &str = "log-is-with-the-snapshots";

impl Dialect {
    pub(super) const ALL: [Self; 3] = [Self::Official, Self::Bitnami, Self::Confluent];

    pub(super) const fn data_dir(self) -> &'static str {
        match self {
            Self::Official => "/data",
            Self::Bitnami => "/bitnami/zookeeper/data",
            Self::Confluent => "/var/lib/zookeeper/data",
        }
    }

    pub(super) const fn log_dir(self) -> &'static str {
        match self {
            Self::Official => "/datalog",
            Self::Bitnami => self.data_dir(),
            Self::Confluent => "/var/lib/zookeeper/log",
        }
    }
}

/// The file system of a container.
pub struct Volumes {
    root: PathBuf,
    /// The mount points, without those of the anonymous volumes that zebu's image declares.
    attached: Vec<PathBuf>,
}

/// Where the data is.
pub(super) struct Folders {
    pub(super) dialect: Dialect,
    pub(super) data: String,
    pub(super) log: String,
    pub(super) needs_log_mark: bool,
}

impl Volumes {
    /// Looks at the file system of this process.
    #[must_use]
    pub fn of_process() -> Self {
        let mounts = fs::read("/proc/self/mountinfo").unwrap_or_default();
        Self::new("/".into(), &String::from_utf8_lossy(&mounts))
    }

    pub(super) fn new(root: PathBuf, mountinfo: &str) -> Self {
        let attached = mountinfo.lines().filter_map(|line| {
            let mut fields = line.split(' ').skip(3);
            let (source, point) = (fields.next()?, fields.next()?);
            // Docker, podman and containerd name an anonymous volume by 64 hexadecimal digits.
            let name = source
                .rsplit_once("/volumes/")
                .and_then(|(_, rest)| rest.split('/').next());
            let is_anonymous = name.is_some_and(|it| it.len() == 64 && it.bytes().all(|c| c.is_ascii_hexdigit()));
            let is_declared = ["/data", "/datalog"].contains(&point);
            let is_system = ["/", "/var", "/var/lib"].contains(&point);
            (!(is_system || is_anonymous && is_declared)).then(|| point.replace("\\040", " ").into())
        });
        let attached = attached.collect();
        Self { root, attached }
    }

    /// Returns the path by which this process reaches a path of the container.
    pub(super) fn path(&self, path: impl AsRef<Path>) -> PathBuf {
        match path.as_ref().strip_prefix("/") {
            Ok(relative) => self.root.join(relative),
            Err(_) => path.as_ref().to_owned(),
        }
    }

    fn is_attached(&self, folder: &str) -> bool {
        self.attached.iter().any(|point| Path::new(folder).starts_with(point))
    }

    /// A folder that cannot be read counts as used, so that the server reports it.
    fn has(&self, folder: &str, prefix: &str) -> bool {
        match fs::read_dir(self.path(folder).join("version-2")) {
            Ok(entries) => entries
                .flatten()
                .any(|it| it.file_name().to_string_lossy().starts_with(prefix)),
            Err(error) => error.kind() == std::io::ErrorKind::PermissionDenied,
        }
    }

    fn has_data(&self, folder: &str) -> bool {
        self.has(folder, "snapshot.") || self.has(folder, "log.")
    }

    /// Returns the dialect whose folders are in use. `spoken` is the dialect of the variables.
    fn home(&self, spoken: Option<Dialect>) -> Result<Dialect, Refusal> {
        let is_official = spoken.is_none_or(|spoken| spoken == Dialect::Official);
        let mut used = Dialect::ALL.into_iter().filter(|it| self.has_data(it.data_dir()));
        match (used.next(), used.next()) {
            (Some(Dialect::Official), _) if is_official => Ok(Dialect::Official),
            (Some(first), Some(second)) => {
                let (first, second) = (first.data_dir(), second.data_dir());
                let why = format!("both {first} and {second} contain data; detach the outdated volume");
                Err(Refusal::new("ZOO_DATA_DIR", why))
            }
            (Some(only), None) => Ok(only),
            (None, _) => {
                let is_attached = |it: &Dialect| self.is_attached(it.data_dir()) || self.is_attached(it.log_dir());
                let mut candidates = spoken.into_iter().chain(Dialect::ALL);
                Ok(candidates.find(is_attached).unwrap_or(Dialect::Official))
            }
        }
    }

    pub(super) fn folders(&self, spoken: Option<Dialect>, lines: &Lines) -> Result<Folders, Refusal> {
        let home = match lines.value("dataDir") {
            Some(data) if Path::new(data) == Path::new(Dialect::Bitnami.data_dir()) => Dialect::Bitnami,
            Some(_) => spoken.unwrap_or(Dialect::Official),
            None => self.home(spoken)?,
        };
        let dialect = spoken.filter(|_| home == Dialect::Official).unwrap_or(home);
        let data = lines.value("dataDir").unwrap_or(home.data_dir());
        let log = lines.value("dataLogDir").unwrap_or_else(|| self.log_dir(home, data));
        for (key, chosen, usual_of, prefix) in [
            ("dataDir", data, Dialect::data_dir as fn(_) -> _, "snapshot."),
            ("dataLogDir", log, Dialect::log_dir, "log."),
        ] {
            // The other images ignore most names for a folder, so their data can be elsewhere than the variable says.
            let Some(variable) = lines.0.get(key).and_then(|line| line.variable.as_deref()) else {
                continue;
            };
            let is_official = ["ZOO_DATA_DIR", "ZOO_DATA_LOG_DIR", "ZOO_CFG_EXTRA"].contains(&variable);
            let may_ignore =
                |it: &Dialect| !is_official || *it != Dialect::Official && spoken != Some(Dialect::Official);
            let others = Dialect::ALL.into_iter().filter(may_ignore).map(usual_of);
            let own = (dialect != Dialect::Official || !is_official).then(|| usual_of(home));
            let mut usual = own.into_iter().chain(others.clone());
            if let Some(usual) = usual.find(|it| self.has(it, prefix) && !self.has(chosen, prefix)) {
                let why = format!("names {chosen}, but the files are in {usual}; remove the variable, or move them");
                return Err(Refusal::new(variable, why));
            }
            // Snapshots that outlast their log would lose writes too.
            let mut kept = others.chain(own.map(|_| data));
            if let Some(usual) = kept.find(|it| self.is_attached(it) && !self.is_attached(chosen)) {
                let why = format!(
                    "names {chosen}, which is lost with the container, although {usual} is on a volume; remove the \
                     variable, or mount a volume at {chosen}"
                );
                return Err(Refusal::new(variable, why));
            }
        }
        let needs_log_mark = home == Dialect::Confluent && log == data;
        let is_complete = self.has(data, "log.") || self.path(data).join(LOG_MARK).exists();
        if needs_log_mark && lines.value("dataLogDir").is_none() && self.has_data(data) && !is_complete {
            let why = format!(
                "{data} has snapshots, but no volume at {} has the writes after them; attach that volume, or set this \
                 variable to {data} to go on without those writes",
                home.log_dir()
            );
            return Err(Refusal::new("ZOO_DATA_LOG_DIR", why));
        }
        Ok(Folders {
            dialect,
            data: data.to_owned(),
            log: log.to_owned(),
            needs_log_mark,
        })
    }

    /// Returns the folder that has the log. A new log goes where it lasts as long as the snapshots.
    fn log_dir<'a>(&self, home: Dialect, data: &'a str) -> &'a str {
        let (own, official) = (home.log_dir(), Dialect::Official.log_dir());
        if home == Dialect::Official {
            return own;
        }
        // `ZOO_DATA_LOG_DIR=/datalog` cannot be told from the image's own value, so that volume is considered too.
        let is_free = !self.has_data(Dialect::Official.data_dir());
        let others = [(own, home == Dialect::Confluent), (official, is_free)];
        let mut others = others.into_iter().filter_map(|(folder, may)| may.then_some(folder));
        let used = [data].into_iter().chain(others.clone()).find(|it| self.has(it, "log."));
        let is_wanted = |it: &&str| self.is_attached(it) && (*it == own || !self.has_data(data));
        used.or_else(|| others.find(is_wanted)).unwrap_or(data)
    }
}
