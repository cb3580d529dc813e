//! The volumes of a container, and the folders in which each image keeps its data.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use zebu_store::{EXPECTED_LOG_FILE, IDENTITY_FILE};

use super::choice::{self, Choice, Company, Named, Start, Wish};
use super::findings::{describe_finds, hidden_data};
use super::lines::Lines;
use super::{Dialect, Refusal};

impl Dialect {
    pub(super) const ALL: [Self; 5] = [
        Self::Official,
        Self::Bitnami,
        Self::Confluent,
        Self::Debezium,
        Self::Wurstmeister("/opt/zookeeper-3.4.13/data"),
    ];

    /// Returns [`Dialect::ALL`], and wurstmeister's image in each other version in whose installation something is mounted.
    fn of_mounts(mounts: &[Mount]) -> Vec<Self> {
        let mut images = Self::ALL.to_vec();
        for installation in mounts.iter().filter_map(Mount::installation) {
            let data = format!("/opt/{installation}/data");
            if images.iter().all(|it| it.data_dir() != data) {
                // A process reads its mounts only a few times.
                images.push(Self::Wurstmeister(data.leak()));
            }
        }
        images
    }

    /// Returns the folder of an image that keeps `conf` and `data` beside its programs, and has no variables for them.
    pub(super) fn installation(self) -> Option<&'static str> {
        match self {
            Self::Official | Self::Bitnami | Self::Confluent => None,
            Self::Debezium | Self::Wurstmeister(_) => self.data_dir().strip_suffix("/data"),
        }
    }

    /// Returns whether the image has its log in a volume that zebu's image does not declare, and so may not inherit.
    pub(super) const fn has_log_volume(self) -> bool {
        matches!(self, Self::Confluent | Self::Debezium)
    }

    /// Returns whether one of these mount points is meant for a folder of the image. A volume at `/opt` says nothing.
    pub(super) fn is_prepared(self, volumes: &[PathBuf]) -> bool {
        volumes
            .iter()
            .any(|point| point.starts_with(self.installation().unwrap_or("/")))
    }

    pub(super) const fn data_dir(self) -> &'static str {
        match self {
            Self::Official => "/data",
            Self::Bitnami => "/bitnami/zookeeper/data",
            Self::Confluent => "/var/lib/zookeeper/data",
            Self::Debezium => "/zookeeper/data",
            Self::Wurstmeister(data) => data,
        }
    }

    pub(super) const fn log_dir(self) -> &'static str {
        match self {
            Self::Official => "/datalog",
            Self::Bitnami | Self::Wurstmeister(_) => self.data_dir(),
            Self::Debezium => "/zookeeper/txns",
            Self::Confluent => "/var/lib/zookeeper/log",
        }
    }
}

/// The file system of a container.
pub struct Volumes {
    root: PathBuf,
    pub(super) mounts: Vec<Mount>,
    /// The images for which the mounts may be meant.
    pub(super) images: Vec<Dialect>,
}

/// A file system other than the container's root.
pub(super) struct Mount {
    pub(super) point: PathBuf,
    /// False for the anonymous volumes that zebu's image declares, and for parts of the system.
    is_attached: bool,
    /// Whether a container engine has made the volume, with the modes of the image's folders.
    is_from_image: bool,
    /// Whether it is a tmpfs of its own, and not a folder in one of the host.
    is_tmpfs: bool,
}

impl Mount {
    /// Returns the name of the unpacked ZooKeeper release in `/opt` that this mount belongs to.
    fn installation(&self) -> Option<&str> {
        let name = self.point.strip_prefix("/opt").ok()?.iter().next()?.to_str()?;
        let version = name.trim_start_matches("apache-").strip_prefix("zookeeper-")?;
        let endings = ["-bin", "-alpha", "-beta", "-SNAPSHOT"];
        let numbers = endings.into_iter().fold(version, str::trim_end_matches);
        // Anything else, such as `3.4.6.bak` or a date, names a copy.
        let is_number = |it: &str| it.parse::<u8>().is_ok();
        numbers.split('.').all(is_number).then_some(name)
    }

    pub(super) fn is_of_kernel(&self) -> bool {
        ["/proc", "/sys", "/dev"].iter().any(|it| self.point.starts_with(it))
    }
}

/// A server that is about to start, as its `zoo.cfg` describes it.
#[derive(Clone, Copy, Debug)]
pub struct Server<'a> {
    /// `dataDir`.
    pub data_dir: &'a Path,
    /// `dataLogDir`.
    pub log_dir: &'a Path,
    /// What it is to its ensemble.
    pub company: Company,
    /// Whether the user accepts that data in other folders is not used.
    pub ignores_other_data: bool,
    /// The result of [`Volumes::other_data`] as root, who can read more.
    pub found_by_root: Option<&'a str>,
}

impl Volumes {
    /// Looks at the file system of this process.
    #[must_use]
    pub fn of_process() -> Self {
        let mounts = fs::read("/proc/self/mountinfo").unwrap_or_default();
        Self::new("/".into(), &String::from_utf8_lossy(&mounts))
    }

    pub(super) fn new(root: PathBuf, mountinfo: &str) -> Self {
        let mounts = Self::mounts_in(mountinfo).filter_map(|(source, point, is_tmpfs)| {
            let is_anonymous = Self::is_anonymous(source);
            let is_declared = ["/data", "/datalog"].contains(&&*point);
            let is_system = ["/var", "/var/lib"].contains(&&*point);
            (point != "/").then(|| Mount {
                point: point.into(),
                is_attached: !(is_system || is_anonymous && is_declared),
                is_from_image: is_anonymous || source.contains("/volumes/") && source.ends_with("/_data"),
                is_tmpfs: source == "/" && is_tmpfs,
            })
        });
        let mounts = Vec::from_iter(mounts);
        let images = Dialect::of_mounts(&mounts);
        Self { root, mounts, images }
    }

    /// Reads the text of `/proc/self/mountinfo`. Yields the root of each mount, its mount point, and whether it is a tmpfs.
    pub fn mounts_in(mountinfo: &str) -> impl Iterator<Item = (&str, String, bool)> {
        mountinfo.lines().filter_map(|line| {
            let mut fields = line.split(' ').skip(3);
            Some((
                fields.next()?,
                fields.next()?.replace("\\040", " "),
                line.contains(" - tmpfs "),
            ))
        })
    }

    /// Returns whether the root of a mount, as in `mountinfo`, is an anonymous volume. Docker, podman, containerd and nerdctl
    /// all name those by 64 hexadecimal digits, in different folders.
    #[must_use]
    pub fn is_anonymous(source: &str) -> bool {
        let folder = source
            .strip_suffix("/_data")
            .or(source.contains("/volumes/").then_some(source));
        let name = folder.and_then(|it| it.rsplit('/').next());
        name.is_some_and(|it| it.len() == 64 && it.bytes().all(|c| c.is_ascii_hexdigit()))
    }

    /// Returns the path by which this process reaches a path of the container.
    pub(super) fn path(&self, path: impl AsRef<Path>) -> PathBuf {
        match path.as_ref().strip_prefix("/") {
            Ok(relative) => self.root.join(relative),
            Err(_) => path.as_ref().to_owned(),
        }
    }

    /// The reverse of [`Volumes::path`].
    pub(super) fn in_container(&self, path: &Path) -> Option<PathBuf> {
        Some(Path::new("/").join(path.strip_prefix(&self.root).ok()?))
    }

    /// Returns whether this is the small image, whose command names a `zoo.cfg` that the user may not have.
    #[must_use]
    pub fn is_of_small_image(&self) -> bool {
        self.path(super::SHIPPED).exists()
    }

    /// Returns whether a file is the small image's own `zoo.cfg`.
    #[must_use]
    pub fn is_shipped(&self, file: &Path) -> bool {
        fs::read(self.path(super::SHIPPED)).is_ok_and(|shipped| fs::read(file).is_ok_and(|own| own == shipped))
    }

    fn mounts_above(&self, folder: impl AsRef<Path>) -> impl Iterator<Item = &Mount> {
        // Some setups mount only the folder that has the files.
        let inner = folder.as_ref().join("version-2");
        self.mounts.iter().filter(move |it| inner.starts_with(&it.point))
    }

    /// Returns whether a folder is on a volume of the user.
    #[must_use]
    pub fn is_attached(&self, folder: impl AsRef<Path>) -> bool {
        self.volumes_above(folder).next().is_some()
    }

    pub(super) fn volumes_above(&self, folder: impl AsRef<Path>) -> impl Iterator<Item = &Path> {
        self.mounts_above(folder)
            .filter(|it| it.is_attached)
            .map(|it| it.point.as_path())
    }

    pub(super) fn is_in_memory(&self, folder: impl AsRef<Path>) -> bool {
        self.mounts_above(folder).any(|it| it.is_tmpfs)
    }

    /// See [`Plan::open_folders`](super::Plan::open_folders). A folder of the host has the mode that its owner chose.
    pub(super) fn open_folders(&self, used: [&PathBuf; 2]) -> Vec<PathBuf> {
        let usual = self.images.iter().flat_map(|it| [it.data_dir(), it.log_dir()]);
        usual
            .filter(|it| self.mounts_above(it).all(|mount| mount.is_from_image))
            .map(|it| self.path(it))
            .filter(|it| used.contains(&it) && !it.join("version-2").exists())
            .filter(|it| fs::metadata(it).is_ok_and(|it| it.mode() & 0o7777 == 0o777))
            .collect()
    }

    /// A folder that cannot be read counts as used, so that the server reports it.
    pub(super) fn has(&self, folder: impl AsRef<Path>, prefix: &str) -> bool {
        match fs::read_dir(self.path(folder).join("version-2")) {
            Ok(entries) => entries
                .flatten()
                .any(|it| it.file_name().to_string_lossy().starts_with(prefix)),
            Err(error) => error.kind() == std::io::ErrorKind::PermissionDenied,
        }
    }

    pub(super) fn has_data(&self, folder: impl AsRef<Path>) -> bool {
        self.has(&folder, "snapshot.") || self.has(&folder, "log.")
    }

    /// Only members write epochs, and `zebu restore`. Once zebu has used the data, a change of the members is deliberate.
    pub(super) fn is_of_java_member(&self, folder: &str) -> bool {
        self.has(folder, "currentEpoch") && !self.has(folder, IDENTITY_FILE) && !self.has(folder, EXPECTED_LOG_FILE)
    }

    /// Chooses the folders for the variables in `lines`, whose dialect is `spoken`. Also returns warnings about them.
    pub(super) fn folders(&self, wish: Wish<'_>, lines: &Lines) -> Result<(Choice, Vec<String>), Refusal> {
        let named = |key| {
            let line = lines.0.get(key)?;
            Some(Named {
                path: Path::new(&line.value),
                variable: line.variable.as_deref(),
            })
        };
        let company = match lines
            .servers()
            .filter(|(_, line)| !line.value.contains(":observer"))
            .count()
        {
            0 | 1 => Company::Alone,
            2 => Company::Needed,
            _ => Company::Spared,
        };
        let wish = Wish {
            data: named("dataDir"),
            log: named("dataLogDir"),
            company,
            ..wish
        };
        let survey = self.survey(
            &Vec::from_iter([wish.data, wish.log].into_iter().flatten().map(|it| it.path)),
            false,
        );
        let choice = choice::choose(&wish, &survey)?;
        let warnings = choice.warnings(wish.spoken, &survey).collect();
        Ok((choice, warnings))
    }

    /// Decides how a server starts. Also returns a warning if its data is on no lasting volume, while other data is.
    ///
    /// # Errors
    /// If the server must not start.
    pub fn judge(&self, server: Server<'_>) -> Result<(Start, Option<String>), Refusal> {
        let Server {
            data_dir,
            log_dir,
            company,
            ignores_other_data,
            found_by_root,
        } = server;
        let is_empty = !self.has(data_dir, "snapshot.") && !self.has(log_dir, "log.");
        let found = found_by_root
            .filter(|_| is_empty && !ignores_other_data && !self.path(log_dir).join("initialize").exists());
        let survey = self.survey(
            &[data_dir, log_dir],
            !ignores_other_data && (found.is_none() || company > Company::Alone),
        );
        let [data, log] = [data_dir, log_dir].map(|path| Some(Named { path, variable: None }));
        let wish = Wish {
            data,
            log,
            company,
            ignores_other_data,
            ..Wish::default()
        };
        let start = match (choice::choose(&wish, &survey)?.start, found) {
            (Start::New, Some(found)) => choice::unfilled(found, String::new(), data_dir, company)?,
            (start, _) => start,
        };
        Ok((start, hidden_data(&survey, data_dir, log_dir)))
    }

    /// Describes the data that a server without any would pass over, and how to use it.
    #[must_use]
    pub fn other_data(&self, data_dir: &Path, log_dir: &Path) -> Option<String> {
        let is_empty = !self.has(data_dir, "snapshot.") && !self.has(log_dir, "log.");
        let survey = is_empty.then(|| self.survey(&[data_dir, log_dir], true))?;
        describe_finds(&survey, data_dir, log_dir, true)
    }

    /// Refuses the folders of an [installation](Dialect::installation) if they belong to another server than the one that
    /// the variables describe. Such an image often has its members in a `zoo.cfg` that did not come along.
    pub(super) fn check_adoption(&self, folders: &Choice, lines: &Lines, id: Option<i64>) -> Result<(), Refusal> {
        let (data, log) = (folders.dialect.data_dir(), folders.log.display());
        let is_adopted = lines.value("dataDir").is_none() && folders.data == Path::new(data);
        let Some(installation) = folders.dialect.installation().filter(|_| is_adopted) else {
            return self.check_other_versions(lines);
        };
        // The image links this folder to `/conf`, but a volume can hide the link.
        let conf = self.path(installation).join("conf");
        let stored = stored_id(&self.path(data)).filter(|stored| id.is_some_and(|id| id != *stored));
        let why = if !conf.is_symlink() && conf.join("zoo.cfg").exists() {
            format!("belongs to {installation}/conf/zoo.cfg, which is not read; mount that file at /conf/zoo.cfg")
        } else if let Some(stored) = stored {
            format!("belongs to server {stored}, by its file myid; set ZOO_MY_ID={stored}")
        } else {
            return Ok(());
        };
        let why = format!("{why}, or set ZOO_DATA_DIR={data} and ZOO_DATA_LOG_DIR={log} to use the data nevertheless");
        Err(Refusal::new(data, why))
    }

    /// Refuses a `zoo.cfg` in the installation of a version for which the image has no link to `/conf`.
    fn check_other_versions(&self, lines: &Lines) -> Result<(), Refusal> {
        let others = self.images[Dialect::ALL.len()..]
            .iter()
            .filter_map(|it| it.installation());
        let mut files = others.map(|it| format!("{it}/conf/zoo.cfg"));
        let why = "is not read; mount that file at /conf/zoo.cfg, or set ZOO_DATA_DIR to start without it";
        match files.find(|it| lines.value("dataDir").is_none() && self.path(it).exists()) {
            Some(file) => Err(Refusal::new(&file, why)),
            None => Ok(()),
        }
    }

    /// Names an empty volume at an image's path, if the data in `used` does not last.
    #[must_use]
    pub fn unused_volume(&self, used: &Path) -> Option<String> {
        let used = self.in_container(used)?;
        let is_waiting = |it: &Dialect| {
            it.is_prepared(&Vec::from_iter(self.volumes_above(it.data_dir()).map(Path::to_owned)))
                && !self.has_data(it.data_dir())
        };
        let image = self
            .images
            .iter()
            .copied()
            .find(is_waiting)
            .filter(|_| !self.is_attached(&used))?;
        let step = match used == Path::new(Dialect::Official.data_dir()) {
            true => "see \"A volume that comes later\" in docs/containers.md",
            false => "stop the server, copy its files to the volume, and name that in dataDir and dataLogDir",
        };
        let why = format!(
            "is on a volume, but the data is in {}, and is lost with the container; {step}",
            used.display()
        );
        Some(Refusal::new(image.data_dir(), why).to_string())
    }

    /// Returns whether the whole history is in the log, as ZooKeeper 3.4 leaves it before its first snapshot.
    pub(super) fn has_only_first_log(&self, folders: &Choice) -> bool {
        folders.dialect.installation().is_some()
            && !self.has(&folders.data, "snapshot.")
            && self.path(&folders.log).join("version-2/log.1").exists()
    }
}

/// Returns the id in the file `myid` of a data folder.
pub(super) fn stored_id(folder: &Path) -> Option<i64> {
    let text = zebu_proto::text::decode(&fs::read(folder.join("myid")).ok()?);
    text.lines().next()?.trim().parse().ok()
}
