//! Start-up steps for zebu's images: refuses an empty history if a volume holds other data, and prints the lines that
//! test harnesses wait for.
//!
//! The server decides, not the entry point: a pod's `command` skips the entry point, and a script may change the settings.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{self, Write as _};
use std::path::Path;
use std::sync::Arc;
use std::{env, fs};

use zebu_server::config::image::{self, Company, IGNORE, Plan, Server, Start, Volumes, without_windows_marks};
use zebu_server::config::{Config, LogFormat};
use zebu_store::{Notes, RealDisk, VERSION_DIR};

/// What the entry point has found as root, in folders that the server's user may be unable to read.
const FOUND: &str = "ZEBU_FOUND_DATA";
/// A member that is restored alone gets a higher epoch than the others, and could erase their newer writes.
const ALL_OR_NONE: &str = "While the others serve, change one member at a time, and wait until it serves, or newer writes are \
    lost; that holds for the way back to another image too. Never restore one member alone: a backup is needed only if no member \
    has the data. Then stop them all, and restore each";

fn is_on(variable: &str) -> bool {
    env::var(variable).is_ok_and(|it| image::is_on(&it))
}

/// Returns whether this process runs in one of zebu's images.
pub(crate) fn is_image() -> bool {
    is_on(image::IN_IMAGE)
}

/// Adds the server's user to an error about permissions. Unlike some other images, zebu's leave root before the start.
pub(crate) fn with_user(error: String) -> String {
    let user = rustix::process::geteuid().as_raw();
    match is_image() && user != 0 && error.contains("Permission denied") {
        true => {
            format!("{error}; the server runs as user {user}, so give that user access, with chown or a pod's fsGroup")
        }
        false => error,
    }
}

fn judge(config: &Config, ignores_other_data: bool) -> Result<(Start, Option<String>), String> {
    let (list, own) = (&config.ensemble.membership, config.server_id);
    let company = match list.participants().any(|(sid, _)| Some(sid) != own) && config.is_distributed() {
        false => Company::Alone,
        true if list.contains_quorum_where(|sid| Some(sid) != own) => Company::Spared,
        true => Company::Needed,
    };
    let found = env::var(FOUND).ok();
    let server = Server {
        data_dir: &config.data_dir,
        log_dir: &config.data_log_dir,
        company,
        ignores_other_data,
        found_by_root: found.as_deref(),
    };
    Volumes::of_process()
        .judge(server)
        .map_err(|refusal| refusal.to_string())
}

/// Returns whether the server's snapshots have lost their log, whatever other folders have.
pub(crate) fn is_log_lost(config: &Config) -> bool {
    lacks_log_volume(config) || matches!(judge(config, true), Ok((Start::LostLog { .. }, _)))
}

/// Returns whether the snapshots have had a log in a `dataLogDir` that no server has used. The images have their own rules.
pub(crate) fn lacks_log_volume(config: &Config) -> bool {
    let (data, log) = (&config.data_dir, &config.data_log_dir);
    let is_unused = matches!(log.join(VERSION_DIR).try_exists(), Ok(false));
    let never_had_log = || Notes::read(Arc::new(RealDisk), &data.join(VERSION_DIR)).is_ok_and(|it| it.is_without_log);
    !is_image() && is_unused && has(data, "snapshot.") && !has(data, "log.") && !never_had_log()
}

/// Returns whether the `version-2` in `folder` has a file whose name begins with `prefix`.
pub(crate) fn has(folder: &Path, prefix: &str) -> bool {
    names(folder).any(|name| name.starts_with(prefix))
}

fn names(folder: &Path) -> impl Iterator<Item = String> {
    let entries = fs::read_dir(folder.join(VERSION_DIR)).into_iter().flatten().flatten();
    entries.map(|entry| entry.file_name().to_string_lossy().into_owned())
}

/// A folder that cannot be read is not empty, so that the server reports it.
pub(crate) fn is_empty(folder: &Path) -> bool {
    match fs::read_dir(folder.join(VERSION_DIR)) {
        Ok(mut entries) => entries.all(|entry| entry.is_ok_and(|entry| entry.file_name() == "zebu.lock")),
        Err(error) => error.kind() == io::ErrorKind::NotFound,
    }
}

pub(crate) fn environment() -> BTreeMap<String, String> {
    let decode = |it: OsString| it.to_string_lossy().into_owned();
    env::vars_os()
        .map(|(name, value)| (decode(name), decode(value)))
        .collect()
}

/// Fails if the server's file is the small image's own, although variables ask for members, folders or protection.
pub(crate) fn check_variables(file: Option<&Path>) -> Result<(), String> {
    let Some(file) = file.filter(|it| is_image() && it.is_file()) else {
        return Ok(());
    };
    let volumes = Volumes::of_process();
    match volumes.is_shipped(file) {
        true => Plan::check_shipped(&without_windows_marks(&environment()), &volumes).map_err(|it| it.to_string()),
        false => Ok(()),
    }
}

/// Names a volume that waits for the server's data or has other data, if its own would be lost with the container.
pub(crate) fn unused_volume(config: &Config) -> Option<String> {
    let unused = is_image().then(Volumes::of_process)?.unused_volume(&config.data_dir);
    unused.or_else(|| judge(config, is_on(IGNORE)).ok()?.1)
}

/// Finds a list of several members. A script may have set it after the entry point wrote `zoo.cfg`.
fn variable_with_members() -> Option<&'static str> {
    let has_two_ports = |entry: &&str| entry.split(':').skip(1).filter(|it| it.parse::<u16>().is_ok()).count() > 1;
    let count = |list: String| list.split([' ', '\n', ',', ';']).filter(has_two_ports).count();
    ["ZOO_SERVERS", "ZOOKEEPER_SERVERS"]
        .into_iter()
        .find(|name| env::var(name).map_or(0, count) > 1)
}

/// Searches the volumes for other data before the server starts. Returns the variable that passes the result to it.
pub(crate) fn search_ahead(data_dir: &Path, log_dir: &Path) -> Option<(&'static str, String)> {
    let volumes = (is_image() && !is_on(IGNORE)).then(Volumes::of_process)?;
    Some((FOUND, volumes.other_data(data_dir, log_dir)?))
}

/// Carries out how a server in an image starts on its folders. Returns whether its log is lost, or else why it must not start.
pub(crate) fn guard_history(config: &mut Config) -> Result<bool, String> {
    if !is_image() {
        return Ok(false);
    }
    let (start, hidden) = judge(config, is_on(IGNORE))?;
    let (data_dir, is_alone) = (&config.data_dir, config.ensemble.membership.members.len() < 2);
    // Once zebu has used the data, running it alone is deliberate.
    let may_be_mistake = is_alone
        && !is_on(IGNORE)
        && (start == Start::New || has(data_dir, "currentEpoch") && !has(data_dir, "zebu.ensemble"));
    if let Some(name) = variable_with_members().filter(|_| may_be_mistake) {
        return Err(format!(
            "{name} names several members, but zoo.cfg does not, so this server would run alone; let the script that sets \
             it start the server by /run.sh in a new container, or write the server.N lines into zoo.cfg"
        ));
    }
    match &start {
        Start::New if is_alone => {
            tracing::info!(target: "zebu::serve", "this server begins a history alone, because no other members are named (ZOO_SERVERS)");
        }
        Start::Unfilled { found, mark } => {
            tracing::warn!(target: "zebu::serve", "this member waits for a leader's data, and founds no ensemble: {} {found}. {ALL_OR_NONE}", data_dir.display());
            Volumes::of_process().note_refill(data_dir, mark);
            config.storage.db_autocreate = false;
        }
        Start::LostLog { found: Some(found) } => {
            tracing::warn!(target: "zebu::serve", "{} has no transaction log, but {found}. {ALL_OR_NONE}", config.data_log_dir.display());
        }
        Start::Whole | Start::New | Start::LostLog { found: None } => {
            hidden
                .into_iter()
                .for_each(|text| tracing::warn!(target: "zebu::serve", "{text}"));
        }
    }
    Ok(matches!(start, Start::LostLog { .. }))
}

/// Prints the words of Java's log for which Testcontainers' module for Rust waits. It reads only standard output.
/// A log in JSON stays free of them.
pub(crate) fn announce_start(format: LogFormat, has_admin_port: bool) {
    if is_image() && format == LogFormat::Text {
        let admin = if has_admin_port { "Started AdminServer\n" } else { "" };
        // Nobody may be reading.
        let _ = writeln!(io::stdout(), "{admin}PrepRequestProcessor (sid:0) started");
    }
}
