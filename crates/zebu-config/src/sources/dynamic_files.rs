//! Files that the server writes when the ensemble's membership changes.
//!
//! | File | Contents |
//! |---|---|
//! | `zoo.cfg.dynamic.<version>` | the committed list of servers, without its version |
//! | `zoo.cfg.dynamic.next` | the latest proposed list with its version, until it is known to be committed |
//! | `zoo.cfg.bak` | the original `zoo.cfg`, which still contains the list of servers |
//!
//! Each file is written under a temporary name, synced and renamed, and then the directory is synced. `zoo.cfg` may
//! contain passwords, so both the backup and the rewritten `zoo.cfg` keep the original's owner and permissions.
//!
//! The member lists never contain TLS client addresses, because Java servers reject a `server.N` line with a second
//! semicolon. When the list moves out of `zoo.cfg`, the server keeps its own TLS client address in `zoo.cfg` as
//! `secureClientPort` and `secureClientPortAddress`.
//!
//! A server may lack permission to write next to its `zoo.cfg`, for example if the file is mounted into a container.
//! Java ZooKeeper then logs an error and reverts to the old member list on restart, which can split an ensemble in two.
//! zebu keeps the lists in the data directory instead:
//!
//! | File | Contents |
//! |---|---|
//! | `zoo.cfg.dynamic.kept` | the committed list with its version, and a copy of the outdated list from `zoo.cfg` |
//! | `zoo.cfg.dynamic.next` | the latest proposed list, as above |
//!
//! Source: `QuorumPeerConfig.writeDynamicConfig`, `editStaticConfig`, `backupOldConfig`.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use zebu_proto::Sid;
use zebu_proto::properties::{self, BadEscape, Pair};
use zebu_proto::quorum::{ConfigVersion, HostPort, QuorumConfig};

use crate::model::server::Config;
use crate::sources::replace::{beside, remove, replace};
use crate::sources::text::{Text, editable};

const LOG_TARGET: &str = "zebu_server::config::dynamic_files";

/// Key under which the `.dynamic.kept` file stores a copy of the member list in `zoo.cfg`. The copy lets the server
/// detect whether an operator has since edited the list in `zoo.cfg`.
pub(crate) const REPLACED: &str = "replaced";

/// Returns a path in the data directory: the configuration file's name with `suffix` appended.
fn in_data_dir(config_file: &Path, data_dir: &Path, suffix: &str) -> PathBuf {
    beside(&data_dir.join(config_file.file_name().unwrap_or_default()), suffix)
}

/// Returns the two possible paths for the latest proposed member list: next to `zoo.cfg`, or in the data directory.
pub(crate) fn next(config_file: &Path, data_dir: &Path) -> [PathBuf; 2] {
    [beside(config_file, NEXT), in_data_dir(config_file, data_dir, NEXT)]
}

const NEXT: &str = ".dynamic.next";

/// Returns the path where the committed member list is stored if the server cannot write next to `zoo.cfg`.
pub(crate) fn kept(config_file: &Path, data_dir: &Path) -> PathBuf {
    in_data_dir(config_file, data_dir, ".dynamic.kept")
}

/// Prepares the files that store the member list. Called when an ensemble member starts.
///
/// # Errors
/// If a file cannot be read or written.
pub fn begin(config_file: &Path, config: &Config) -> io::Result<()> {
    let ensemble = &config.ensemble;
    if ensemble.reconfig_enabled && ensemble.dynamic_config_file.is_none() {
        match back_up(config_file) {
            // Skip the backup if the directory is read-only, because the server cannot modify `zoo.cfg` there either.
            Err(error) if is_read_only(&error) => {}
            result => result?,
        }
    }
    // Rewrite the proposed member list to make sure that it is durable, because new transactions will depend on it.
    // Even if the file already exists, the previous server process may have died before syncing it to disk.
    match &ensemble.last_seen {
        Some(last_seen) => write_next(config_file, &config.data_dir, last_seen),
        None => Ok(()),
    }
}

/// The files from which the next start reads the committed member list, with their contents.
#[derive(Debug, Default)]
pub struct ListFiles(Vec<ListFile>);

#[derive(Debug)]
struct ListFile {
    path: PathBuf,
    contents: Vec<u8>,
    /// The device of the file's directory.
    device: Option<u64>,
}

impl ListFiles {
    /// Reads those that exist.
    #[must_use]
    pub fn read(config: &Config) -> Self {
        let read = |path: PathBuf| {
            let (contents, device) = (fs::read(&path).ok()?, device_around(&path));
            Some(ListFile { path, contents, device })
        };
        Self(list_paths(config).into_iter().filter_map(read).collect())
    }

    /// Writes the files again that were deleted and are still needed, and returns the result for each. An operator may
    /// edit them, so only their absence counts. Nothing is written where a volume has gone.
    pub fn put_back(&mut self, config: &Config) -> Vec<(PathBuf, io::Result<()>)> {
        let put_back = |file: &mut ListFile| match fs::read(&file.path) {
            Ok(contents) => {
                file.contents = contents;
                None
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound && list_paths(config).contains(&file.path) => {
                let written = match device_around(&file.path) == file.device {
                    true => replace(&file.path, &file.contents, None),
                    false => Err(error),
                };
                Some((file.path.clone(), written))
            }
            Err(_) => None,
        };
        self.0.iter_mut().filter_map(put_back).collect()
    }
}

fn device_around(path: &Path) -> Option<u64> {
    let dir = fs::metadata(path.with_file_name(".")).ok()?;
    Some(std::os::unix::fs::MetadataExt::dev(&dir))
}

/// Returns the dynamic configuration file that `zoo.cfg` names now, and the `.dynamic.kept` file.
fn list_paths(config: &Config) -> Vec<PathBuf> {
    // A second reading of a pipe would block.
    let Some(file) = config.file.as_ref().filter(|file| file.is_file()) else {
        return Vec::new();
    };
    let named = || {
        let pairs = properties::parse(&Text::decode(fs::read(file).ok()?).whole()).ok()?;
        last(&pairs, "dynamicConfigFile").map(|path| PathBuf::from(path.trim()))
    };
    named().into_iter().chain([kept(file, &config.data_dir)]).collect()
}

/// Returns whether the error means that this file can never be written: the process has no permission, the file system
/// is read-only, or the file is a mount point and cannot be replaced.
fn is_read_only(error: &io::Error) -> bool {
    use io::ErrorKind::{PermissionDenied, ReadOnlyFilesystem, ResourceBusy};
    matches!(error.kind(), PermissionDenied | ReadOnlyFilesystem | ResourceBusy)
}

/// Backs up `zoo.cfg` before the member list is moved to a separate file.
fn back_up(config_file: &Path) -> io::Result<()> {
    replace(&beside(config_file, ".bak"), &fs::read(config_file)?, Some(config_file))
}

/// Saves the most recently proposed member list.
///
/// # Errors
/// If the file cannot be written.
pub fn write_next(config_file: &Path, data_dir: &Path, config: &QuorumConfig) -> io::Result<()> {
    let text = with_version(config);
    let [first, second] = next(config_file, data_dir);
    match replace(&first, text.as_bytes(), None) {
        Err(error) if is_read_only(&error) => replace(&second, text.as_bytes(), None),
        result => result,
    }
}

/// Deletes the proposed member list once the proposal is committed or superseded. The deletion is synced to disk.
///
/// # Errors
/// If an existing file cannot be removed.
pub fn remove_next(config_file: &Path, data_dir: &Path) -> io::Result<()> {
    next(config_file, data_dir).iter().try_for_each(|next| remove(next))
}

/// Saves the committed member list to a file next to `zoo.cfg`, and adds that file's path to `zoo.cfg`. If the server
/// cannot write there, saves the list in the data directory instead.
///
/// # Errors
/// If a file cannot be read or written.
pub fn write_committed(config_file: &Path, config: &Config, list: &QuorumConfig, own: Sid) -> io::Result<()> {
    let kept = kept(config_file, &config.data_dir);
    match write_beside(config_file, config, list, own) {
        Err(error) if is_read_only(&error) => {
            let (file, kept_in) = (config_file.display(), kept.display());
            tracing::warn!(target: LOG_TARGET, %error, %file, %kept_in, "cannot write next to the configuration file; the list of servers is saved in the data directory");
            let listed = sorted_lines(&config.ensemble.listed);
            let is_edit = |replaced: &String| *replaced != listed && listed != sorted_lines(list);
            let before_edit = replaced_by(&kept, list.version).filter(is_edit);
            if before_edit.is_some() {
                tracing::warn!(target: LOG_TARGET, %file, "the list of servers in the configuration file was edited, but the running members use another one; change the members with reconfig, or stop all of them before the first one starts again");
            }
            let mut text = with_version(&with_hosts(list, config)).into_bytes();
            properties::add(&mut text, REPLACED, &before_edit.unwrap_or(listed));
            replace(&kept, &text, None)
        }
        Ok(()) => remove(&kept),
        result => result,
    }
}

/// Reads the `.dynamic.kept` file, and returns its earlier copy of the member list in `zoo.cfg`. Returns `None` if the
/// file is unreadable, or if its membership version is not `version`.
///
/// If the result differs from the list now in `zoo.cfg`, an operator has edited `zoo.cfg`. Such an edit must survive a
/// rolling restart, during which each restarted server receives the old list from its peers and saves it again. The
/// edit should take effect once no running member uses the old list.
fn replaced_by(kept: &Path, version: ConfigVersion) -> Option<String> {
    let (text, _) = properties::decode(fs::read(kept).ok()?);
    let pairs = properties::parse(&text).ok()?;
    let is_this_version = ConfigVersion::parse(last(&pairs, "version")?) == Some(version);
    last(&pairs, REPLACED).filter(|_| is_this_version).map(str::to_owned)
}

fn last<'a>(pairs: &'a [Pair], key: &str) -> Option<&'a str> {
    let pair = pairs.iter().rfind(|pair| pair.key == key)?;
    Some(&pair.value)
}

fn write_beside(config_file: &Path, config: &Config, list: &QuorumConfig, own: Sid) -> io::Result<()> {
    let list_file = beside(config_file, &format!(".dynamic.{}", list.version));
    replace(&list_file, sorted_lines(&with_hosts(list, config)).as_bytes(), None)?;
    let moved = Moved {
        list: &fs::canonicalize(&list_file)?,
        has_client_port: list.members.get(&own).is_some_and(|member| member.client.is_some()),
        listed_in: config.ensemble.dynamic_config_file.as_deref(),
        secure_client: config.ensemble.secure_client_of(own),
    };
    let edited = moved.edit(&editable(fs::read(config_file)?)).map_err(|bad| {
        // `zoo.cfg` parsed correctly at startup, so a parse error now means that someone has edited the file.
        let what = format!(
            "line {} was changed since this server started and has a \\u without four digits",
            bad.line
        );
        io::Error::new(io::ErrorKind::InvalidData, what)
    })?;
    replace(config_file, &edited, Some(config_file))
}

/// A saved list replaces the lines in `zoo.cfg`, so it must keep the hosts for which `list` has only a wildcard.
fn with_hosts(list: &QuorumConfig, config: &Config) -> QuorumConfig {
    let mut list = list.clone();
    for (sid, member) in &mut list.members {
        for address in &mut member.addresses {
            address.host = config.ensemble.callable(*sid, address.quorum()).host;
        }
    }
    list
}

fn with_version(config: &QuorumConfig) -> String {
    let mut text = sorted_lines(config);
    let _ = write!(text, "\nversion={}", config.version);
    text
}

pub(crate) fn sorted_lines(config: &QuorumConfig) -> String {
    let text = config.to_string();
    let mut lines: Vec<&str> = text.lines().filter(|line| !line.starts_with("version=")).collect();
    lines.sort_unstable();
    lines.join("\n")
}

/// Describes how to rewrite `zoo.cfg` after the member list has been saved to a separate file.
struct Moved<'a> {
    /// Path of the new member list file.
    list: &'a Path,
    /// Whether the member list specifies this server's client port.
    has_client_port: bool,
    /// The file from which this server read the member list at startup; `None` if the list was in `zoo.cfg`.
    listed_in: Option<&'a Path>,
    /// This server's TLS client address, from the member list it started with.
    secure_client: Option<&'a HostPort>,
}

impl Moved<'_> {
    /// Returns the contents of `zoo.cfg` with the member list replaced by the path of the new dynamic configuration
    /// file. Also removes any client address settings that duplicate the member list.
    ///
    /// All other lines are kept, including `clientPortListenBacklog`. Java ZooKeeper loses that setting, because it
    /// removes every key that begins with `clientPort`.
    fn edit(&self, bytes: &[u8]) -> Result<Vec<u8>, BadEscape> {
        let pairs = properties::parse(&Text::decode(bytes.to_vec()).whole())?;
        let listed_in = last(&pairs, "dynamicConfigFile").map(Path::new);
        // The first membership change writes the TLS client address to `zoo.cfg`. Later changes must not overwrite it,
        // because an operator may have edited the address in preparation for a restart.
        let secure_client = self.secure_client.filter(|_| listed_in == self.listed_in);
        let is_moved = |key: &str| match key {
            "clientPort" | "clientPortAddress" => self.has_client_port,
            "secureClientPort" | "secureClientPortAddress" => secure_client.is_some(),
            _ => ["server.", "group", "weight", "dynamicConfigFile", "peerType"]
                .iter()
                .any(|of_list| key.starts_with(of_list)),
        };
        let mut edited = properties::without(bytes, is_moved)?;
        if let Some(address) = secure_client {
            properties::add(&mut edited, "secureClientPort", &address.port.to_string());
            if !address.is_wildcard() {
                properties::add(&mut edited, "secureClientPortAddress", &address.host);
            }
        }
        properties::add(&mut edited, "dynamicConfigFile", &self.list.display().to_string());
        Ok(edited)
    }
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};

    use zebu_proto::quorum::Member;

    use super::*;
    use crate::load::reading;
    use crate::{Listen, Notice, NoticeKind, SystemProperties};

    /// A path in a directory where no files can be created.
    const READ_ONLY: &str = if cfg!(target_os = "macos") {
        "/System/zoo.cfg"
    } else {
        "/sys/zoo.cfg"
    };

    /// A directory containing server 1's `zoo.cfg` and data.
    struct Home(tempfile::TempDir);

    impl Home {
        fn new() -> Self {
            let dir = tempfile::tempdir().unwrap();
            fs::write(dir.path().join("myid"), "1").unwrap();
            Self(dir)
        }

        fn file(&self) -> PathBuf {
            self.0.path().join("zoo.cfg")
        }

        fn write(&self, lines: &str) {
            let dir = self.0.path().display();
            let text = format!("dataDir={dir}\ninitLimit=5\nsyncLimit=5\nreconfigEnabled=true\n{lines}");
            fs::write(self.file(), text).unwrap();
        }

        /// Loads `zoo.cfg`, skipping the check for missing TLS key stores. Returns the configuration and the text of
        /// all `ClientPortMoved` notices.
        fn load(&self) -> (Config, Vec<String>) {
            let (draft, _) = reading::read(Some(&self.file()), &SystemProperties::default()).unwrap();
            let is_special = |notice: &&Notice| matches!(notice.kind, NoticeKind::ClientPortMoved { .. });
            let notices = draft.notices.iter().filter(is_special);
            (draft.config, notices.map(|notice| notice.kind.to_string()).collect())
        }
    }

    fn list(text: &str) -> QuorumConfig {
        QuorumConfig::parse(text).unwrap()
    }

    const ZOO_CFG: &str = "# how it was\ntickTime=2000\ndataDir=/d\\\\e\nclientPort=2181\nserver.1=a:1:2\ngroup.1=1\nweight.1=1\n\
                           peerType=participant\nreconfigEnabled=true\n";

    #[test]
    fn list_that_may_not_be_committed_is_written_again_at_the_next_start() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("zoo.cfg");
        fs::write(&file, ZOO_CFG).unwrap();
        let last_seen = QuorumConfig::parse("server.1=a:1:2\nserver.2=b:1:2\nversion=7").unwrap();
        write_next(&file, dir.path(), &last_seen).unwrap();
        let read = || fs::read(beside(&file, NEXT)).unwrap();
        let which = || fs::metadata(beside(&file, NEXT)).unwrap().ino();
        let (text, before) = (read(), which());
        let mut config = Config::for_test(dir.path());
        config.ensemble.last_seen = Some(last_seen);
        begin(&file, &config).unwrap();
        assert_eq!(read(), text);
        assert_ne!(which(), before, "it is another file");
    }

    #[test]
    fn wildcard_of_another_member_does_not_replace_its_host_even_after_restarts() {
        let home = Home::new();
        home.write("server.1=0.0.0.0:1:2;2181\nserver.2=b:1:2\nserver.3=c:1:2\n");
        for version in ["100000000", "200000005"] {
            let of_leader = list(&format!(
                "server.1=a:1:2;2181\nserver.2=0.0.0.0:1:2\nserver.3=moved:1:2\nserver.4=[::]:3:4\nversion={version}"
            ));
            write_committed(&home.file(), &home.load().0, &of_leader, Sid(1)).unwrap();
            let ensemble = home.load().0.ensemble;
            let called = |(sid, member): (&Sid, &Member)| ensemble.callable(*sid, member.addresses[0].quorum()).host;
            assert_eq!(
                Vec::from_iter(of_leader.members.iter().map(called)),
                ["a", "b", "moved", "::"]
            );
        }
    }

    /// Rewriting `zoo.cfg` after a membership change must preserve lines encoded in ISO 8859-1 byte for byte, even
    /// though they are not valid UTF-8.
    #[test]
    fn file_in_latin_1_keeps_its_directory_name_after_a_reconfiguration() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("zoo.cfg");
        let kept = b"dataDir=/srv/gr\xf6\xdfe\nclientPort=2181\n";
        fs::write(&file, [kept, &b"server.1=a:1:2\n"[..]].concat()).unwrap();
        let list = QuorumConfig::parse("server.1=a:1:2\nversion=1a").unwrap();
        write_committed(&file, &Config::for_test(dir.path()), &list, Sid(1)).unwrap();
        assert!(fs::read(&file).unwrap().starts_with(kept));
    }

    #[test]
    fn list_is_saved_with_the_data_if_the_configuration_directory_is_read_only() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("zoo.cfg");
        fs::write(dir.path().join("myid"), "1").unwrap();
        let here = dir.path().display();
        let others = format!("dataDir={here}\nclientPort=1\ninitLimit=5\nsyncLimit=5\nreconfigEnabled=true\n");
        let load = |servers: &str| {
            fs::write(&file, format!("{others}{servers}")).unwrap();
            let (config, notices) = Config::load(Some(&file), &SystemProperties::default()).unwrap();
            let is_kept = |notice: &Notice| matches!(notice.kind, NoticeKind::KeptList { .. });
            (config, notices.into_iter().filter(is_kept).count())
        };
        let old = "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\n";
        let (config, _) = load(old);
        let committed = list("server.1=a:1:2\nserver.2=b:1:2\nserver.4=d:1:2\nversion=1a");
        let proposed = list("server.1=a:1:2\nserver.4=d:1:2\nserver.5=e:1:2\nversion=1b");
        let read_only = Path::new(READ_ONLY);
        write_next(read_only, dir.path(), &proposed).unwrap();
        write_committed(read_only, &config, &committed, Sid(1)).unwrap();

        let (config, kept) = load(old);
        assert_eq!((&config.ensemble.membership, kept), (&committed, 1));
        assert_eq!(config.ensemble.last_seen, Some(proposed));
        // A second membership change overwrites the member list saved in the data directory.
        write_committed(
            read_only,
            &config,
            &list("server.1=a:1:2\nserver.4=d:1:2\nversion=1c"),
            Sid(1),
        )
        .unwrap();
        assert_eq!(load(old).0.ensemble.membership.version.0, 0x1c);

        let (config, kept) = load("server.1=a:1:2\nserver.2=b:1:2\nserver.6=f:1:2\n");
        assert!(
            config.ensemble.membership.members.contains_key(&Sid(6)),
            "the changed list in the file must take effect"
        );
        assert_eq!(kept, 1);
        write_committed(&file, &config, &committed, Sid(1)).unwrap();
        remove_next(&file, dir.path()).unwrap();
        let (config, kept) = load(old);
        assert_eq!((config.ensemble.last_seen, kept), (None, 0));
    }

    #[test]
    fn list_of_servers_moves_to_a_file_of_its_own() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("zoo.cfg");
        fs::write(&file, ZOO_CFG).unwrap();
        back_up(&file).unwrap();
        let settings = Config::for_test(dir.path());
        let mut config = QuorumConfig::parse("server.2=b:1:2\nserver.10=c:1:2;3\nserver.1=a:1:2\nversion=1a").unwrap();
        write_next(&file, dir.path(), &config).unwrap();
        let read = |suffix: &str| fs::read_to_string(beside(&file, suffix)).unwrap();
        let lines = "server.10=c:1:2:participant;0.0.0.0:3\nserver.1=a:1:2:participant\nserver.2=b:1:2:participant";
        assert_eq!(read(".dynamic.next"), format!("{lines}\nversion=1a"));

        write_committed(&file, &settings, &config, Sid(1)).unwrap();
        remove_next(&file, dir.path()).unwrap();
        remove_next(&file, dir.path()).unwrap();
        let list = fs::canonicalize(dir.path()).unwrap().join("zoo.cfg.dynamic.1a");
        let named = format!("dynamicConfigFile={}\n", list.display());
        let kept = "# how it was\ntickTime=2000\ndataDir=/d\\\\e\nclientPort=2181\nreconfigEnabled=true\n";
        assert_eq!(read(""), format!("{kept}{named}"));
        assert_eq!(read(".bak"), ZOO_CFG);
        assert_eq!(read(".dynamic.1a"), lines);
        let mut names: Vec<_> = fs::read_dir(dir.path())
            .unwrap()
            .map(|entry| entry.unwrap().file_name())
            .collect();
        names.sort();
        assert_eq!(names, ["zoo.cfg", "zoo.cfg.bak", "zoo.cfg.dynamic.1a"]);

        config.version = ConfigVersion(0x1b);
        write_committed(&file, &settings, &config, Sid(10)).unwrap();
        assert!(!read("").contains("clientPort"), "the list contains the port");
        assert!(read("").ends_with("zoo.cfg.dynamic.1b\n"));
    }

    /// A server must keep its TLS client address after a membership change, even though the new member list omits it.
    /// Servers never send each other TLS client addresses, because a Java server would reject such a list.
    #[test]
    fn port_for_tls_clients_is_the_same_after_the_list_has_moved() {
        let at = |host: Option<[u8; 4]>, port| {
            let host = host.map(Into::into);
            Some(Listen { host, port })
        };
        let local = Some([127, 0, 0, 1]);
        for (own, others, expected) in [
            ("2181;2281", "", at(None, 2281)),
            (";2281", "", at(None, 2281)),
            (";127.0.0.1:2281", "", at(local, 2281)),
            (
                ";127.0.0.1:2281",
                "secureClientPort=2281\nsecureClientPortAddress=0.0.0.0\n",
                at(local, 2281),
            ),
            (
                "2181",
                "secureClientPort=2281\nsecureClientPortAddress=127.0.0.1\n",
                at(local, 2281),
            ),
        ] {
            let servers = format!("server.1=a:1:2;{own}\nserver.2=b:1:2\nserver.3=c:1:2\n");
            let heard = |version: &str| {
                let text = list(&format!("{servers}version={version}")).to_string();
                list(&text)
            };
            for is_dynamic in [false, true] {
                let home = Home::new();
                let listed = home.0.path().join("servers");
                fs::write(&listed, &servers).unwrap();
                let named = format!("dynamicConfigFile={}\n", listed.display());
                home.write(&format!("{others}{}", if is_dynamic { &named } else { &servers }));
                let (first, _) = home.load();
                assert_eq!(first.secure_client, expected, "{own}");

                write_committed(Path::new(READ_ONLY), &first, &heard("1a"), Sid(1)).unwrap();
                let (kept, _) = home.load();
                assert_eq!(
                    (kept.ensemble.membership.version.0, kept.secure_client),
                    (0x1a, expected),
                    "{own}"
                );

                write_committed(&home.file(), &kept, &heard("1b"), Sid(1)).unwrap();
                let (second, _) = home.load();
                assert_eq!((second.client, second.secure_client), (first.client, expected), "{own}");
                assert_eq!(second.ensemble.membership.version.0, 0x1b);

                // An operator edits the TLS port in `zoo.cfg` while the server is running. The next membership change
                // must not overwrite that edit.
                let text = fs::read_to_string(home.file()).unwrap();
                fs::write(home.file(), text.replace("Port=2281", "Port=2291")).unwrap();
                write_committed(&home.file(), &kept, &heard("1c"), Sid(1)).unwrap();
                assert_eq!(home.load().0.secure_client.unwrap().port, 2291, "{own}");
            }
        }
    }

    #[test]
    fn member_starts_at_its_new_client_port_although_the_old_one_is_in_a_read_only_file() {
        let servers = "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\n";
        let moved = |key: &str, to: &str| {
            format!("{key:?} has no effect: a change of the ensemble's members has moved the client port to {to}")
        };
        for (configured, own, used, notices) in [
            (
                "clientPort=23212\n",
                "127.0.0.1:23219",
                "127.0.0.1:23219",
                vec!["clientPort"],
            ),
            (
                "clientPort=2181\nclientPortAddress=127.0.0.2\n",
                "2181",
                "*:2181",
                vec!["clientPortAddress"],
            ),
            ("clientPort=2181\n", "127.0.0.1:2181", "127.0.0.1:2181", vec![]),
        ] {
            let home = Home::new();
            home.write(&format!("{configured}{servers}"));
            let (config, _) = home.load();
            let changed = list(&format!(
                "server.1=a:1:2;{own}\nserver.2=b:1:2\nserver.3=c:1:2\nversion=1a"
            ));
            write_committed(Path::new(READ_ONLY), &config, &changed, Sid(1)).unwrap();
            let (config, told) = home.load();
            assert_eq!(config.client.unwrap().to_string(), used);
            assert_eq!(told, notices.iter().map(|key| moved(key, used)).collect::<Vec<_>>());
        }
    }

    /// An operator edits the member list in `zoo.cfg` and restarts the servers one by one. Each restarted server
    /// receives the old list from its peers. The operator's edit must survive this.
    #[test]
    fn edited_list_in_a_read_only_file_takes_effect_after_a_rolling_restart() {
        let home = Home::new();
        let (old, new) = (
            "server.1=a:1:2\nserver.2=b:1:2\n",
            "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\n",
        );
        let start = |servers: &str| {
            home.write(&format!("clientPort=2181\n{servers}"));
            home.load().0
        };
        let receive = |config: &Config, servers: &str, version: &str| {
            let list = list(&format!("{servers}version={version}"));
            write_committed(Path::new(READ_ONLY), config, &list, Sid(1)).unwrap();
        };
        let version = |config: Config| config.ensemble.membership.version.0;
        receive(&start(old), old, "1a");
        assert_eq!(version(start(old)), 0x1a);

        for _ in 0..2 {
            let edited = start(new);
            assert_eq!(edited.ensemble.membership.members.len(), 3);
            receive(&edited, old, "1a");
        }
        assert_eq!(version(start(old)), 0x1a, "the edit was taken back");

        // A member list that the ensemble commits after the operator has edited `zoo.cfg` overrides the edit.
        receive(&start(new), old, "1b");
        assert_eq!(version(start(new)), 0x1b);
        // The operator now undoes the edit, so that `zoo.cfg` matches the member list that the ensemble uses. The
        // server must keep its saved list, including the version number.
        receive(&start(old), old, "1b");
        assert_eq!(version(start(old)), 0x1b);
    }

    #[test]
    fn password_in_zoo_cfg_stays_private_when_the_list_moves() {
        let home = Home::new();
        home.write("clientPort=2181\nssl.keyStore.password=secret\nserver.1=a:1:2\nserver.2=b:1:2\n");
        fs::set_permissions(home.file(), Permissions::from_mode(0o600)).unwrap();
        let (config, _) = home.load();
        begin(&home.file(), &config).unwrap();
        write_committed(
            &home.file(),
            &config,
            &list("server.1=a:1:2\nserver.2=b:1:2\nversion=1a"),
            Sid(1),
        )
        .unwrap();
        let readable = fs::read_dir(home.0.path())
            .unwrap()
            .map(|entry| entry.unwrap().path())
            .filter(|path| {
                fs::read_to_string(path).unwrap().contains("secret")
                    && fs::metadata(path).unwrap().mode() & 0o777 != 0o600
            });
        assert_eq!(readable.collect::<Vec<_>>(), Vec::<PathBuf>::new());
        assert!(fs::read_to_string(home.file()).unwrap().contains("secret"));
    }

    #[test]
    fn only_the_client_address_moves_with_the_list() {
        let home = Home::new();
        home.write("clientPort=2181\nclientPortAddress=0.0.0.0\nclientPortListenBacklog=7\nserver.1=a:1:2;2181\nserver.2=b:1:2\n");
        let (config, _) = home.load();
        write_committed(
            &home.file(),
            &config,
            &list("server.1=a:1:2;2181\nserver.2=b:1:2\nversion=1a"),
            Sid(1),
        )
        .unwrap();
        let text = fs::read_to_string(home.file()).unwrap();
        assert!(
            !text.contains("clientPort=") && !text.contains("clientPortAddress="),
            "{text}"
        );
        assert_eq!(home.load().0.client_port_listen_backlog, Some(7));
    }
}
