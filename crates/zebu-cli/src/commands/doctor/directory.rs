//! Checks the data directories' ownership, permissions and contents. Reads file names, metadata, and all that a
//! start would load.

use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use zebu_sasl::{JaasFile, Section};
use zebu_server::Config;
use zebu_store::{LogFile, RealDisk, RepairRequest, SnapshotFile, StoreError, StoreOptions};
use zebu_tls::Password;

use super::finding::Findings;
use crate::common::container;
use crate::common::size::size;
use crate::common::snapshot::is_undamaged;

const AREA: &str = "data";

/// Maximum number of file names listed in one finding.
const NAMES_MAX: usize = 5;

/// Warn if there are more snapshots than this and automatic purging is off. So many snapshots suggest that no external
/// job deletes the old ones either.
const SNAPSHOTS_MAX: usize = 20;

/// Files other than logs, snapshots and markers that zebu or Java ZooKeeper creates in `version-2`.
const KNOWN: [&str; 6] = [
    "acceptedEpoch",
    "currentEpoch",
    "acceptedEpoch.tmp",
    "currentEpoch.tmp",
    "updatingEpoch",
    ".lock",
];

/// How the names of files and folders begin that a server has put aside.
const OUT_OF_USE: [&str; 3] = ["replaced-", "set-aside-", "damaged-"];

/// What helps if data is missing from the files.
const REPAIR: &str = "a member is repaired by the others if they are a quorum; any other server does not start until the \
                      file is back, or zebu repair --accept-loss was run";

const SHORT_COPY: &str = "a standalone server starts without the later writes, and so does an ensemble of such copies; to \
                          keep those writes, stop the original server and copy its files again";

/// Examines the data directories and any password files named in the configuration.
pub(super) fn examine(config: &Config, findings: &mut Findings) {
    let (data, log) = (&config.data_dir, &config.data_log_dir);
    let is_separate = data != log;
    directory(
        data,
        &Expected {
            logs: !is_separate,
            snapshots: true,
        },
        config,
        findings,
    );
    if is_separate {
        directory(
            log,
            &Expected {
                logs: true,
                snapshots: false,
            },
            config,
            findings,
        );
    }
    if let Some(text) = container::unused_volume(config) {
        findings.warning(
            AREA,
            text,
            "do not remove this container before the data is on a volume",
        );
    }
    beginning(config, findings);
    markers(config, findings);
    secrets(config, findings);
}

/// Checks that a server would start on these files.
pub(super) fn next_start(config: &Config, findings: &mut Findings) {
    // `examine` reports this.
    if matches!(zebu_store::noted_damage(&RealDisk, &config.data_dir), Ok(Some(_))) {
        return;
    }
    let is_certain = container::is_image() || container::lacks_log_volume(config);
    let may_count = is_certain || !container::has(&config.data_dir, "zebu.");
    if may_count && container::is_log_lost(config) {
        let folder = config.data_log_dir.display();
        let text = format!("{folder} is empty, so writes after the newest snapshot may be missing");
        if is_certain {
            return findings.problem(
                AREA,
                text,
                &format!("attach the volume that has the log; otherwise {REPAIR}"),
            );
        }
        findings.warning(
            AREA,
            text,
            "unless a lone snapshot was restored here, mount the volume that has the log before the start",
        );
    }
    // A running server may be changing the files, so only an error that lasts counts.
    let check = || zebu_server::check_data(config);
    match check().or_else(|_| check()).or_else(|_| check()) {
        Ok(Some(missing)) => findings.warning(AREA, format!("the files are a copy that ends before its markers: {missing}"), SHORT_COPY),
        Ok(None) => findings.good(AREA, "the files that a start needs are complete and undamaged"),
        Err(error @ StoreError::Io { .. }) if error.damaged_file().is_none() => {
            findings.warning(AREA, format!("cannot check whether a server would start: {error}"), "run zebu doctor as the server's user");
        }
        Err(error) if error.damaged_file().is_none() => findings.problem(AREA, error.to_string(), "no server starts on these directories"),
        Err(error) => findings.problem(AREA, error.to_string(), &format!("do not restart a server that runs on these files: zebu writes them again by itself. At a start, {REPAIR}")),
    }
}

/// Checks that there is a snapshot for the log to continue, and that the newest one is undamaged.
fn beginning(config: &Config, findings: &mut Findings) {
    let inner = config.data_dir.join("version-2");
    let contents = match list(&inner) {
        Ok(contents) => contents,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Contents::default(),
        // `directory` has reported this.
        Err(_) => return,
    };
    let has_logs = list(&config.data_log_dir.join("version-2")).is_ok_and(|contents| !contents.logs.is_empty());
    if has_logs && contents.snapshots.is_empty() && contents.copies.is_empty() && !config.storage.snapshot_trust_empty {
        findings.problem(
            AREA,
            format!("{}: there are log files, but no snapshot", inner.display()),
            REPAIR,
        );
    }
    let snapshots = contents.snapshots.iter().filter(|name| !name.ends_with("tmp"));
    let newest = snapshots
        .filter_map(|name| SnapshotFile::at(&RealDisk, &inner.join(name)).ok())
        .max();
    if let Some(damaged) = newest.filter(|newest| !is_undamaged(newest)) {
        findings.warning(
            AREA,
            format!("{} is damaged or incomplete", damaged.path.display()),
            "a Java server may still be writing it; otherwise a restart needs an older snapshot and all logs since: keep \
             them, and see what zebu inspect says about the file",
        );
    }
}

/// Reports what zebu's marker files reveal: damage, or an incomplete copy of a leader's data.
fn markers(config: &Config, findings: &mut Findings) {
    let options = StoreOptions {
        log_dir: config.data_log_dir.clone(),
        ..StoreOptions::new(&config.data_dir)
    };
    let inner = config.data_dir.join("version-2");
    if let Ok(Some(damage)) = zebu_store::noted_damage(&RealDisk, &config.data_dir) {
        findings.problem(
            AREA,
            format!("{}: the server waits for a repair: {damage}", inner.display()),
            "start a quorum of the other servers; if too few of them are undamaged, see damage.md",
        );
    }
    let request = RepairRequest::AcceptLoss.path(&config.data_dir);
    if request.exists() {
        findings.warning(
            AREA,
            format!("{}: the next start continues without damaged data", request.display()),
            "restart the server, or remove the file to take that back",
        );
    }
    match zebu_store::is_partly_refilled(&RealDisk, &options) {
        Ok(false) => {}
        Ok(true) => findings.warning(
            AREA,
            format!(
                "{}: the copy of the leader's data is not complete: {}",
                inner.display(),
                zebu_store::REFILLING_FILE
            ),
            "this server does not vote until a leader has sent it everything; keep a quorum of the others running",
        ),
        Err(error) => findings.warning(AREA, error.to_string(), REPAIR),
    }
}

/// Kinds of files that belong in a directory.
struct Expected {
    logs: bool,
    snapshots: bool,
}

/// The files in a `version-2` directory, by kind.
#[derive(Default)]
struct Contents {
    logs: Vec<String>,
    snapshots: Vec<String>,
    empty_snapshots: Vec<String>,
    /// Backup files. When a server cuts off the end of a transaction log, it saves the removed bytes in such a file.
    cuts: Vec<String>,
    /// Files left by interrupted writes.
    temporary: Vec<String>,
    /// An operator's files whose names begin like those of snapshots.
    copies: Vec<String>,
    unknown: Vec<String>,
    /// Files whose owner differs from the directory's owner.
    foreign: Vec<String>,
    bytes: u64,
}

fn directory(directory: &Path, expected: &Expected, config: &Config, findings: &mut Findings) {
    let name = directory.display();
    let metadata = match fs::metadata(directory) {
        Ok(metadata) => metadata,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound && config.storage.datadir_autocreate => {
            return findings.note(
                AREA,
                format!("{name} does not exist"),
                "the server creates it when it starts",
            );
        }
        Err(error) => {
            let advice = "the server needs this directory; create it, and make the server's user its owner";
            return findings.problem(AREA, format!("{name}: {error}"), advice);
        }
    };
    if !metadata.is_dir() {
        return findings.problem(
            AREA,
            format!("{name} is not a directory"),
            "correct dataDir or dataLogDir",
        );
    }
    permissions(directory, &metadata, findings);
    outside(directory, findings);
    let inner = directory.join("version-2");
    let contents = match list(&inner) {
        Ok(contents) => contents,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
            return findings.note(AREA, format!("{name} contains no data"), "");
        }
        Err(error) => {
            let advice = "run zebu doctor as the server's user";
            return findings.warning(AREA, format!("{}: {error}", inner.display()), advice);
        }
    };
    contents.report(&inner, expected, config, findings);
}

fn permissions(directory: &Path, metadata: &Metadata, findings: &mut Findings) {
    let name = directory.display();
    match metadata.mode() {
        mode if mode & 0o002 != 0 => findings.problem(
            AREA,
            format!("every user of this machine can change {name}"),
            "any local user can replace or delete the data; run chmod o-rwx on the directory",
        ),
        mode if mode & 0o005 == 0o005 => findings.note(
            AREA,
            format!("every user of this machine can read {name}"),
            "the files contain all znodes, even those protected by ACLs; run chmod o-rwx on the directory if that \
             matters",
        ),
        _ => {}
    }
}

/// Reports logs and snapshots that are directly in the data directory instead of in its `version-2` subdirectory.
/// Backups are sometimes restored to the wrong place by mistake.
fn outside(directory: &Path, findings: &mut Findings) {
    let Ok(contents) = list(directory) else { return };
    let files = [contents.logs, contents.snapshots].concat();
    if !files.is_empty() {
        findings.warning(
            AREA,
            format!("{}: data outside of version-2: {}", directory.display(), some_of(&files)),
            "servers read only the files in version-2. If these are a backup that you want to use, copy all its snapshots and logs \
             into an empty folder; its logs may already be in a version-2. Then stop the server, and run zebu restore --from FOLDER \
             --config zoo.cfg. That gives up all later writes; for an ensemble, see docs/restore.md",
        );
    }
}

fn list(directory: &Path) -> std::io::Result<Contents> {
    let owner = fs::metadata(directory)?.uid();
    let mut contents = Contents::default();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        // Skip files that have been deleted since the directory was read.
        let Ok(metadata) = entry.metadata() else { continue };
        let name = entry.file_name().to_string_lossy().into_owned();
        contents.bytes += metadata.len();
        if metadata.uid() != owner {
            contents.foreign.push(name.clone());
        }
        contents.add(&entry.path(), name, &metadata);
    }
    Ok(contents)
}

impl Contents {
    fn add(&mut self, path: &Path, name: String, metadata: &Metadata) {
        // `LogFile::at` and `SnapshotFile::at` fail if the file name is not that of a log or a snapshot.
        let is_log = metadata.is_file() && LogFile::at(&RealDisk, path).is_ok();
        let snapshot = SnapshotFile::at(&RealDisk, path);
        let is_snapshot = metadata.is_file() && snapshot.is_ok();
        // Two markers of earlier releases have this ending.
        let present_name = name.trim_end_matches("-log");
        let kind = if is_log {
            &mut self.logs
        } else if is_snapshot && metadata.len() == 0 {
            &mut self.empty_snapshots
        } else if is_snapshot && snapshot.is_ok_and(|snapshot| snapshot.is_copy()) {
            &mut self.copies
        } else if is_snapshot {
            &mut self.snapshots
        } else if name.starts_with("cut-from-") {
            &mut self.cuts
        } else if name.starts_with("zebu-tmp.") || name.ends_with(".zebu-tmp") {
            &mut self.temporary
        } else if KNOWN.contains(&present_name)
            || zebu_store::MARKER_FILES.contains(&present_name)
            || OUT_OF_USE.iter().any(|prefix| name.starts_with(prefix))
        {
            return;
        } else {
            &mut self.unknown
        };
        kind.push(name);
    }

    fn report(&self, directory: &Path, expected: &Expected, config: &Config, findings: &mut Findings) {
        let place = directory.display();
        findings.good(
            AREA,
            format!(
                "{place}: {} snapshots and {} log files, {}",
                self.snapshots.len(),
                self.logs.len(),
                size(self.bytes)
            ),
        );
        let mut warn = |names: &[String], what: &str, advice: &str| {
            if !names.is_empty() {
                findings.warning(AREA, format!("{place}: {what}: {}", some_of(names)), advice);
            }
        };
        warn(
            &self.foreign,
            "files of another user",
            "the server may be unable to read or replace them, for example after a start as root; run chown -R with the \
             owner of the directory while the server is stopped",
        );
        warn(
            &self.empty_snapshots,
            "empty snapshots",
            "left by a full disk or a crash; they contain nothing, and servers skip them",
        );
        warn(
            &self.copies,
            "copies that are named like snapshots",
            "a server loads such a file if it is the newest, and a purge by Java ZooKeeper deletes it; move them away",
        );
        warn(
            &self.unknown,
            "files that belong to no ZooKeeper server",
            "servers ignore them, but they take up space, and a wrong copy may be among them; move them away",
        );
        if !expected.logs {
            warn(
                &self.logs,
                "log files, although dataLogDir is another directory",
                "this prevents startup; move them to version-2 in dataLogDir only if that has none. Otherwise \
                 they may be of another history: see docs/data-directory.md",
            );
        }
        if !expected.snapshots {
            warn(
                &self.snapshots,
                "snapshots, although dataDir is another directory",
                "this prevents startup; move them to version-2 in dataDir only if that has none. Otherwise \
                 they may be of another history: see docs/data-directory.md",
            );
        }
        if !self.cuts.is_empty() {
            findings.note(
                AREA,
                format!("{place}: {}", some_of(&self.cuts)),
                "copies of incomplete records that a server has removed from its log after a crash; they can be deleted",
            );
        }
        if !self.temporary.is_empty() {
            findings.note(
                AREA,
                format!("{place}: {}", some_of(&self.temporary)),
                "files that are being written, or were when a server stopped; the next start removes them",
            );
        }
        if config.purge.interval_ms.is_none() && self.snapshots.len() > SNAPSHOTS_MAX {
            findings.warning(
                AREA,
                format!("{place}: nothing deletes old snapshots and logs"),
                "the disk will eventually fill up; set autopurge.purgeInterval=24 in zoo.cfg",
            );
        }
    }
}

/// Joins the names with commas. A long list is cut to the first few names plus a count of the rest.
fn some_of(names: &[String]) -> String {
    let mut names: Vec<&str> = names.iter().map(String::as_str).collect();
    names.sort_unstable();
    let more = names.len().saturating_sub(NAMES_MAX);
    names.truncate(NAMES_MAX);
    let names = names.join(", ");
    match more {
        0 => names,
        more => format!("{names} and {more} more"),
    }
}

/// Warns about world-readable files that contain keys or passwords.
fn secrets(config: &Config, findings: &mut Findings) {
    let mut files: Vec<PathBuf> = config.sasl.jaas_file.iter().cloned().collect();
    let settings = [
        &config.client_tls.settings,
        &config.ensemble.tls.settings,
        &config.metrics.tls,
    ];
    for store in settings
        .into_iter()
        .flat_map(|tls| tls.key_store.iter().chain(&tls.client_key_store))
    {
        files.push(store.path.clone());
        match &store.password {
            Password::File(path) => files.push(path.clone()),
            // A key store password may be set in the configuration file or on the command line. Check the configuration
            // file's permissions only if the file itself contains a password.
            Password::Given(_) => files.extend(config.file.iter().filter(|file| has_password(file)).cloned()),
            Password::None => {}
        }
    }
    files.extend(keytabs(config));
    files.sort();
    files.dedup();
    for file in files {
        // Ignore missing files, because the configuration and certificate checks report them.
        if fs::metadata(&file).is_ok_and(|metadata| metadata.mode() & 0o004 != 0) {
            findings.warning(
                "secrets",
                format!("every user of this machine can read {}", file.display()),
                "the file contains a key or passwords; make the server's user its owner, and run chmod 600 on it",
            );
        }
    }
}

/// Returns the Kerberos keytabs listed in the JAAS file.
fn keytabs(config: &Config) -> Vec<PathBuf> {
    let property = |name: &str| Some(config.sasl.properties.get(name)?.reveal().to_owned());
    // No need to report an invalid JAAS file: the configuration check does that.
    let file = config.sasl.jaas_file.as_ref();
    let Some(file) = file.and_then(|path| JaasFile::read(path, &property).ok()) else {
        return Vec::new();
    };
    let authentication = &config.ensemble.sasl;
    let sections = [
        &config.sasl.section,
        &authentication.server_section,
        &authentication.learner_section,
    ];
    let entries = sections
        .into_iter()
        .filter_map(|name| file.section(name))
        .flat_map(Section::entries);
    entries
        .filter_map(|entry| Some(entry.option("keyTab")?.reveal().into()))
        .collect()
}

/// Returns whether a configuration file contains a key store password.
fn has_password(file: &Path) -> bool {
    let text = fs::read(file).unwrap_or_default();
    String::from_utf8_lossy(&text).lines().any(|line| {
        let key = line
            .trim_start()
            .split(['=', ':', ' ', '\t'])
            .next()
            .unwrap_or_default();
        key.ends_with("keyStore.password")
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;
    use std::sync::Arc;

    use zebu_store::{Compression, Sections, Store};
    use zebu_tls::StoreFile;

    use super::super::finding::Severity;
    use super::*;

    fn whole_snapshot(compression: Compression) -> Vec<u8> {
        let dir = tempfile::tempdir().unwrap();
        let options = StoreOptions {
            compression,
            ..StoreOptions::new(dir.path())
        };
        let store = Store::open(Arc::new(RealDisk), options).unwrap();
        let mut writer = store.snapshot_writer(zebu_proto::Zxid::ZERO).unwrap();
        writer.write(b"\0\0\0\0\0\0\0\0\0\0\0\x01/").unwrap();
        fs::read(writer.finish(Sections::default()).unwrap().path).unwrap()
    }

    fn examined(files: &[&str], log_dir: Option<&str>) -> Vec<(Severity, String)> {
        let dir = tempfile::tempdir().unwrap();
        fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o700)).unwrap();
        for file in files {
            let path = dir.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            let bytes = match path.extension().and_then(|ending| ending.to_str()) {
                Some("empty") => Vec::new(),
                Some("0") => whole_snapshot(Compression::None),
                Some("gz") => whole_snapshot(Compression::Gz),
                _ => b"5".to_vec(),
            };
            fs::write(path, bytes).unwrap();
        }
        let mut config = Config::for_test(dir.path());
        if let Some(log_dir) = log_dir {
            config.data_log_dir = dir.path().join(log_dir);
            let _ = fs::set_permissions(&config.data_log_dir, fs::Permissions::from_mode(0o700));
        }
        let mut findings = Findings::default();
        examine(&config, &mut findings);
        let strip = |text: String| text.replace(&format!("{}/", dir.path().display()), "");
        let bad = findings
            .0
            .into_iter()
            .filter(|finding| finding.severity > Severity::Good);
        bad.map(|finding| (finding.severity, strip(finding.fact))).collect()
    }

    #[test]
    fn ordinary_files_cause_no_finding() {
        let files = [
            "myid",
            "version-2/snapshot.0",
            "version-2/snapshot.10000000a.gz",
            "version-2/log.1",
            "version-2/currentEpoch",
            "version-2/zebu.lock",
        ];
        assert_eq!(examined(&files, None), []);
    }

    #[test]
    fn odd_files_are_named() {
        let files = [
            "version-2/snapshot.0",
            "version-2/snapshot.5.empty",
            "version-2/log.1.bak",
            "version-2/notes.txt",
            "version-2/snapshot.3",
            "version-2/snapshot.b3.old",
            "version-2/cut-from-log.1-at-16",
            "version-2/zebu.refilling",
        ];
        let expected = [
            (Severity::Warning, "version-2: empty snapshots: snapshot.5.empty"),
            (
                Severity::Warning,
                "version-2: copies that are named like snapshots: snapshot.b3.old",
            ),
            (
                Severity::Warning,
                "version-2: files that belong to no ZooKeeper server: log.1.bak, notes.txt",
            ),
            (Severity::Note, "version-2: cut-from-log.1-at-16"),
            (Severity::Warning, "version-2/snapshot.3 is damaged or incomplete"),
            (
                Severity::Warning,
                "version-2: the copy of the leader's data is not complete: zebu.refilling",
            ),
        ];
        assert_eq!(
            examined(&files, None),
            expected.map(|(severity, text)| (severity, text.to_owned()))
        );
    }

    #[test]
    fn files_with_keys_and_passwords_that_everybody_can_read_are_reported() {
        let dir = tempfile::tempdir().unwrap();
        let file = |name: &str, text: &str| {
            let path = dir.path().join(name);
            fs::write(&path, text).unwrap();
            fs::set_permissions(&path, fs::Permissions::from_mode(0o644)).unwrap();
            path
        };
        let keytab = file("zk.keytab", "x");
        let module = "com.sun.security.auth.module.Krb5LoginModule required";
        let jaas = format!("Server {{ {module} keyTab=\"{}\"; }};", keytab.display());
        let store = |password| {
            Some(StoreFile {
                path: file("key.p12", "x"),
                format: None,
                password,
            })
        };
        let mut config = Config::for_test(dir.path());
        config.sasl.jaas_file = Some(file("jaas.conf", &jaas));
        config.file = Some(file("zoo.cfg", "ssl.keyStore.password=x\n"));
        let found = |config: &Config| {
            let mut findings = Findings::default();
            secrets(config, &mut findings);
            let files = findings.0.iter().filter_map(|finding| finding.fact.rsplit('/').next());
            files.map(str::to_owned).collect::<Vec<_>>()
        };
        config.metrics.tls.key_store = store(Password::Given("x".into()));
        assert_eq!(found(&config), ["jaas.conf", "key.p12", "zk.keytab", "zoo.cfg"]);
        file("zoo.cfg", "ssl.keyStore.passwordPath=x\n");
        assert_eq!(found(&config), ["jaas.conf", "key.p12", "zk.keytab"]);
        config.metrics.tls.key_store = store(Password::File(file("password", "x")));
        assert_eq!(found(&config), ["jaas.conf", "key.p12", "password", "zk.keytab"]);
        fs::set_permissions(&keytab, fs::Permissions::from_mode(0o600)).unwrap();
        assert_eq!(found(&config), ["jaas.conf", "key.p12", "password"]);
    }

    #[test]
    fn missing_and_misplaced_files_are_reported() {
        let facts = |files: &[&str], log_dir| {
            examined(files, log_dir)
                .into_iter()
                .map(|(_, fact)| fact)
                .collect::<Vec<_>>()
        };
        assert_eq!(
            facts(&["version-2/log.1"], None),
            ["version-2: there are log files, but no snapshot"]
        );
        assert_eq!(
            facts(&["version-2/currentEpoch", "log/version-2/log.1"], Some("log")),
            ["version-2: there are log files, but no snapshot"]
        );
        let outside = facts(&["version-2/snapshot.0", "snapshot.5", "log.6"], None);
        assert_eq!(outside.len(), 1);
        assert!(outside[0].ends_with(": data outside of version-2: log.6, snapshot.5"));
        let files = ["version-2/snapshot.0", "version-2/log.1", "log/version-2/log.1"];
        assert_eq!(
            facts(&files, Some("log")),
            ["version-2: log files, although dataLogDir is another directory: log.1"]
        );
        assert_eq!(facts(&["version-2/snapshot.0"], Some("none")).len(), 1);
    }
}
