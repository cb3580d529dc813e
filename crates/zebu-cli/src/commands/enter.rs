//! `zebu enter`: the entry point of both images.

use std::collections::BTreeMap;
use std::error::Error;
use std::ffi::{OsStr, OsString};
use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, chown, lchown};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use clap::Args;
use rustix::process::{Gid, Uid, geteuid};
use zebu_proto::text;
use zebu_server::config::image::{Dialect, Plan, Reads, Volumes, without_windows_marks};

use crate::common::container::{self, environment};
use crate::common::exit_codes::{INVALID_ARGUMENTS, fail};

/// Scripts that call the entry point themselves, after the command around them has set its variables.
const CALLERS: [&str; 4] = [
    "/etc/confluent/docker/run",
    "/opt/bitnami/scripts/zookeeper/entrypoint.sh",
    "/opt/bitnami/scripts/zookeeper/run.sh",
    "/run.sh",
];

/// The file that the small image ships, and its command names.
const USUAL: &str = "/conf/zoo.cfg";
/// A larger file among the command's words is no start script.
const SCRIPT_BYTES_MAX: u64 = 64 << 10;

/// Write zoo.cfg and myid from the container's variables, and become COMMAND.
#[derive(Args)]
pub(crate) struct Enter {
    #[arg(required = true, last = true)]
    command: Vec<OsString>,
}

/// The ids with which the server runs.
struct Account {
    user: u32,
    group: u32,
    other_groups: Vec<u32>,
}

impl Enter {
    pub(crate) fn run(&self) -> ExitCode {
        let mut command = match self.prepare() {
            Ok(command) => command,
            Err(error) => return fail(INVALID_ARGUMENTS.0, error),
        };
        let error = command.exec();
        // The codes of a shell.
        let code = if error.kind() == io::ErrorKind::NotFound {
            127
        } else {
            126
        };
        fail(code, format!("cannot run {}: {error}", command.get_program().display()))
    }

    /// Writes the files, and returns the command to become.
    fn prepare(&self) -> Result<Command, Box<dyn Error>> {
        let (program, arguments) = self.command.split_first().ok_or("the command is missing")?;
        let name = Path::new(program).file_name().and_then(OsStr::to_str);
        let volumes = Volumes::of_process();
        let mut arguments = Vec::from_iter(arguments.iter().flat_map(split_config_option));
        let own_file = instead_of_shipped(&volumes).filter(|_| name == Some("zebu"));
        let word = arguments.iter_mut().find(|word| *word == USUAL).zip(own_file);
        let own_file = word.map(|(word, file)| {
            *word = file.clone().into();
            file
        });
        let arguments = &arguments;
        let verb = arguments.first().and_then(|it| it.to_str());
        // A tool must not work in the folders of the image's file while the server has others.
        let needs_file = own_file
            .as_ref()
            .is_some_and(|it| !it.exists() || volumes.is_shipped(it));
        let file = own_file
            .or_else(|| config_argument(name, arguments))
            .or_else(|| config_of_script(name, arguments));
        // The checking commands have their own messages and exit codes for anything that is no file.
        let has_config = file.as_ref().is_some_and(|it| it.is_file() || it.ends_with("zoo.cfg"));
        let is_check = name == Some("zebu") && matches!(verb, Some("check-config" | "doctor"));
        let is_tool = match name {
            _ if is_check => !has_config,
            Some("zebu") => verb != Some("serve") && !needs_file,
            Some("zkCli.sh" | "zookeeper-shell" | "zookeeper-shell.sh" | "cub") => true,
            Some("zkServer.sh") => verb == Some("version"),
            _ => writes_files_later(&volumes, &self.command.join(OsStr::new("\n")).to_string_lossy()),
        };
        let mut command = Command::new(program);
        let given = environment();
        let variables = without_windows_marks(&given);
        command.envs(
            variables
                .iter()
                .filter(|(name, value)| given.get(*name) != Some(*value)),
        );
        // Tools such as `zebu restore` must find the volume as it is.
        if is_tool {
            command.args(arguments);
            return Ok(command);
        }
        let reads = match &file {
            Some(file) => Reads::File(file),
            None if name == Some("zebu") => Reads::Nothing,
            None => Reads::Usual,
        };
        let mut plan = Plan::new(&variables, reads, &defines(arguments), &volumes)?;
        let is_adopted =
            plan.data_dir != Path::new("/data") && variable("ZOO_DATA_DIR").is_none_or(|it| it != plan.data_dir);
        if needs_file && verb == Some("restore") && is_adopted && volumes.is_attached("/data") {
            let folder = plan.data_dir.display();
            return Err(format!(
                "both {folder} and /data are on volumes, so either may be the target; mount a source at another path, such as \
                 /source, or name the target in ZOO_DATA_DIR"
            ).into());
        }
        let is_server = name == Some("zkServer.sh") || name == Some("zebu") && verb == Some("serve");
        let scripts = script_folder(name, arguments, file.as_deref());
        let needed = scripts
            .as_ref()
            .filter(|_| is_server)
            .map(|it| volumes.protecting_scripts(it));
        match plan.misread.take().or_else(|| volumes.unread_script(&scripts?)) {
            // A check would write the misread file, and approve of it.
            Some(refusal) if is_server || is_check => return Err(refusal.into()),
            doubt => plan.warnings.extend(doubt.map(|it| it.to_string())),
        }
        for warning in &plan.warnings {
            let _ = writeln!(io::stderr(), "warning: {warning}");
        }
        let is_roots = fs::metadata(plan.data_dir.join("version-2")).is_ok_and(|it| it.uid() == 0);
        if geteuid().is_root() && leaves_root(program, arguments, is_roots) {
            let found = container::search_ahead(&plan.data_dir, &plan.data_log_dir);
            leave_root(&plan, &variables, found.is_some())?;
            command.envs(found);
        }
        if is_server {
            plan.check_folders()?;
        }
        // `zkServer.sh` would skip an unreadable `java.env`, and start the server without its protections.
        for script in needed.into_iter().flatten() {
            fs::File::open(&script).map_err(|error| {
                let (script, user) = (script.display(), geteuid().as_raw());
                format!("{script}: cannot be read ({error}), so its options protect nothing; let user {user} read it")
            })?;
        }
        command.envs(plan.jvm_flags.as_ref().map(|flags| ("JVMFLAGS", flags)));
        let usual = plan.config.clone();
        let config = plan.write()?;
        let moved = |word: &OsString| {
            if *word == usual {
                config.clone().into()
            } else {
                word.clone()
            }
        };
        command.args(arguments.iter().map(moved));
        Ok(command)
    }
}

/// Returns whether a command, with the scripts that it names, calls one of the [`CALLERS`], and has no earlier need of
/// `zoo.cfg`: to edit it, or to start a first server.
fn writes_files_later(volumes: &Volumes, command: &str) -> bool {
    fn words(text: &str) -> impl Iterator<Item = &str> {
        let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
        lines.flat_map(|line| line.split(|c: char| c.is_whitespace() || ";&|'\"".contains(c)))
    }
    let is_caller = |word: &&str| CALLERS.contains(word) && !volumes.is_users_script(word);
    let is_script = |path: &&str| {
        !is_caller(path) && fs::metadata(path).is_ok_and(|it| it.is_file() && it.len() <= SCRIPT_BYTES_MAX)
    };
    let scripts = words(command).filter(is_script).filter_map(|path| fs::read(path).ok());
    // The entry point itself is often named, and it only passes its arguments on.
    let scripts = scripts
        .map(|bytes| text::decode(&bytes))
        .filter(|it| !it.contains(" enter -- "));
    let all = scripts.fold(command.to_owned(), |all, script| all + "\n" + &script);
    // Bitnami's entry point writes nothing for a command that names only a script of the user.
    let is_own_script = !words(command).any(|word| is_caller(&word));
    let words = Vec::from_iter(words(&all).filter(|word| !word.is_empty()));
    let starts_server = |pair: &[&str]| pair[0].ends_with("zkServer.sh") && pair[1].starts_with("start");
    let needs_file = words.iter().any(|word| word.ends_with("zoo.cfg")) || words.windows(2).any(starts_server);
    let asks_if_missing = |line: &str| {
        let Some((before, after)) = line.split_once("zoo.cfg") else {
            return false;
        };
        let is_test = [" -f ", " -e ", " -s "].iter().any(|flag| before.contains(flag));
        is_test && before.contains("! ") != after.trim_start_matches(['"', '\'', ' ', ']']).starts_with("||")
    };
    words.iter().any(is_caller) && (!needs_file || is_own_script && all.lines().any(asks_if_missing))
}

fn split_config_option(word: &OsString) -> Vec<OsString> {
    match word.to_str().and_then(|it| it.strip_prefix("--config=")) {
        Some(USUAL) => vec!["--config".into(), USUAL.into()],
        _ => vec![word.clone()],
    }
}

/// Returns the values of `-D NAME=VALUE` and `-DNAME=VALUE`.
fn defines(arguments: &[OsString]) -> Vec<String> {
    let mut words = arguments.iter().map(|word| word.to_string_lossy());
    let mut defines = Vec::new();
    while let Some(word) = words.next() {
        match word.strip_prefix("-D") {
            Some("") => defines.extend(words.next().map(String::from)),
            define => defines.extend(define.map(String::from)),
        }
    }
    defines
}

/// Returns the configuration file among the arguments of a program that starts a server.
fn config_argument(program: Option<&str>, arguments: &[OsString]) -> Option<PathBuf> {
    let words = || arguments.iter().map(Path::new);
    match program? {
        "zebu" => {
            let after_others = words().zip(words().skip(1));
            let takes_value = |word: &Path| word == "-D" || word == "--ready-file";
            let mut free = after_others.filter(|(before, _)| !takes_value(before));
            free.find(|(_, word)| !word.to_string_lossy().starts_with('-'))
                .map(|(_, word)| word.to_owned())
        }
        "zkServer.sh" if words().next()? == "--config" => Some(
            words()
                .nth(1)?
                .join(words().nth(3).map_or_else(config_name, Into::into)),
        ),
        "zkServer.sh" => words().nth(1).filter(|it| it.components().count() > 1).map(Into::into),
        "zookeeper-server-start" | "zookeeper-server-start.sh" => words().next_back().map(Into::into),
        _ => None,
    }
}

fn variable(name: &str) -> Option<PathBuf> {
    let value = without_windows_marks(&environment()).remove(name);
    value.filter(|value| !value.is_empty()).map(Into::into)
}

fn config_name() -> PathBuf {
    variable("ZOOCFG").unwrap_or_else(|| "zoo.cfg".into())
}

/// Returns the existing file that `zkServer.sh` reads if it is given no path.
fn config_of_script(program: Option<&str>, arguments: &[OsString]) -> Option<PathBuf> {
    let file = variable("ZOOCFGDIR")?.join(arguments.get(1).map_or_else(config_name, Into::into));
    (program == Some("zkServer.sh") && file.is_file()).then_some(file)
}

/// Returns the file that [`USUAL`] stands for in the small image: the one that the variables name. Returns `None` in the
/// full image, and if the user has mounted a file there.
fn instead_of_shipped(volumes: &Volumes) -> Option<PathBuf> {
    let is_users = |file: &Path| file.exists() && !volumes.is_shipped(file);
    let (name, usual) = (
        config_name(),
        variable("ZOO_CONF_DIR").unwrap_or_else(|| "/conf".into()),
    );
    if !volumes.is_of_small_image() || is_users(Path::new(USUAL)) && name == Path::new("zoo.cfg") {
        return None;
    }
    let folders = variable("ZOOCFGDIR").into_iter().chain([usual.clone()]);
    let own = folders.map(|folder| folder.join(&name)).find(|file| is_users(file));
    Some(own.unwrap_or_else(|| usual.join(name)))
}

/// Returns the folder in which a command looks for `java.env` and its like, if it does.
fn script_folder(program: Option<&str>, arguments: &[OsString], file: Option<&Path>) -> Option<PathBuf> {
    match (program?, arguments) {
        ("zebu", _) => Some(file?.parent()?.into()),
        ("zkServer.sh", [option, folder, ..]) if option == "--config" => Some(folder.into()),
        ("zookeeper-server-start" | "zookeeper-server-start.sh", _) => None,
        _ => variable("ZOOCFGDIR"),
    }
}

/// Returns whether a command runs as the server's user. The official image stays root unless the command is literally
/// `zkServer.sh`, so other commands keep root if it owns the data (`is_roots`).
fn leaves_root(program: &OsStr, arguments: &[OsString], is_roots: bool) -> bool {
    let is_start = match Path::new(program).file_name().and_then(OsStr::to_str) {
        Some("zkServer.sh") => arguments.iter().any(|it| it == "start" || it == "start-foreground"),
        other => matches!(other, Some("zookeeper-server-start" | "zookeeper-server-start.sh")),
    };
    program == "zkServer.sh" || is_start && !is_roots
}

/// Continues as the user that the replaced image has, so that this image can open the volumes again. Data at other
/// paths shows that it is not the official image, so their owners stay.
fn leave_root(plan: &Plan, variables: &BTreeMap<String, String>, has_other_data: bool) -> Result<(), String> {
    let folders = [&plan.data_dir, &plan.data_log_dir];
    let account = |user, group| Account {
        user,
        group,
        other_groups: Vec::new(),
    };
    // The official image changes the owner only in the folders that its variables name.
    let named = ["ZOO_DATA_DIR", "ZOO_DATA_LOG_DIR", "ZOO_LOG_DIR"].map(|name| variables.get(name));
    let is_named = named.iter().flatten().any(|it| plan.data_dir.starts_with(it));
    let is_others = |data: &fs::Metadata| Account::named("zookeeper").is_some_and(|it| it.user != data.uid());
    // Errors of `chown` are ignored, because some file systems have no owners. A check of the folders follows.
    let account = match (plan.dialect, fs::metadata(plan.data_dir.join("version-2"))) {
        (Dialect::Official, Ok(data)) if !is_named && is_others(&data) => account(data.uid(), data.gid()),
        (Dialect::Official, _) => {
            let Some(account) = Account::named("zookeeper") else {
                return Ok(());
            };
            for folder in named.into_iter().flatten() {
                let _ = zebu_store::RealDisk.create_dir_to_give(folder.as_ref());
                let _ = chown(folder, Some(account.user), None);
                let below = if has_other_data { zebu_store::VERSION_DIR } else { "" };
                give_tree(&Path::new(folder).join(below), account.user);
            }
            account
        }
        (_, Ok(data)) => account(data.uid(), data.gid()),
        (Dialect::Bitnami, Err(_)) => account(1001, 0),
        (Dialect::Debezium, Err(_)) => account(1001, 1001),
        (Dialect::Confluent | Dialect::Wurstmeister(_), Err(_)) => account(1000, 1000),
    };
    for folder in folders {
        let _ = zebu_store::RealDisk.create_dir_to_give(folder.as_ref());
        let is_open = fs::metadata(folder).is_ok_and(|it| it.mode() & 0o002 != 0);
        if plan.open_folders.contains(folder) || !is_open && !folder.join("version-2").exists() {
            let _ = chown(folder, Some(account.user), None);
        }
    }
    for path in plan.earlier_files().iter().filter(|it| !it.is_symlink()) {
        give_tree(path, account.user);
    }
    account.assume().map_err(|error| {
        let user = account.user;
        format!("cannot change from root to user {user}: {error}; run the container as this user")
    })
}

/// Gives a folder and its contents to `user`, without following links.
fn give_tree(folder: &Path, user: u32) {
    let _ = chown(folder, Some(user), None);
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        match entry.file_type() {
            Ok(kind) if kind.is_dir() => give_tree(&entry.path(), user),
            _ => drop(lchown(entry.path(), Some(user), None)),
        }
    }
}

impl Account {
    /// Looks a user up in the image's files, where images that are built on it may have changed the ids.
    fn named(name: &str) -> Option<Self> {
        let [users, groups] = ["/etc/passwd", "/etc/group"].map(|path| fs::read_to_string(path).unwrap_or_default());
        let line = users
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
        let mut ids = line.split(':').skip(1).map(|id| id.parse().ok());
        let other_groups = groups.lines().filter_map(|line| {
            let mut fields = line.split(':').skip(2);
            let (id, members) = (fields.next()?, fields.next()?);
            id.parse().ok().filter(|_| members.split(',').any(|it| it == name))
        });
        Some(Self {
            user: ids.next()??,
            group: ids.next()??,
            other_groups: other_groups.collect(),
        })
    }

    /// Changes the ids of this thread, which is the one that becomes the command.
    fn assume(&self) -> io::Result<()> {
        if self.user == 0 {
            return Ok(());
        }
        let (user, group) = (Uid::from_raw(self.user), Gid::from_raw(self.group));
        // A pod's `fsGroup` and Compose's `group_add` give access to secrets.
        let mut groups = rustix::process::getgroups()?;
        groups.retain(|group| !group.is_root());
        groups.extend(self.other_groups.iter().copied().map(Gid::from_raw));
        set_thread_ids(user, group, &groups)
    }
}

#[cfg(target_os = "linux")]
fn set_thread_ids(user: Uid, group: Gid, groups: &[Gid]) -> io::Result<()> {
    use rustix::thread::{set_thread_groups, set_thread_res_gid, set_thread_res_uid};

    set_thread_groups(groups)?;
    set_thread_res_gid(group, group, group)?;
    Ok(set_thread_res_uid(user, user, user)?)
}

/// The images run only on Linux. Elsewhere, refusing is safer than staying root.
#[cfg(not(target_os = "linux"))]
fn set_thread_ids(_user: Uid, _group: Gid, _groups: &[Gid]) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn script_that_calls_the_entry_point_gets_no_files_ahead() {
        let script = tempfile::NamedTempFile::new().unwrap();
        for (text, expected) in [
            ("export ZOO_SERVER_ID=2\r\nexec /entrypoint.sh /run.sh\r\n", true),
            ("exec \"/etc/confluent/docker/run\"", true),
            ("# not /run.sh\nzkServer.sh start-foreground", false),
            ("zkServer.sh  start; zkServer.sh stop; /run.sh", false),
            ("# writes zoo.cfg\n/run.sh & zkServer.sh status", true),
            ("[ -f /conf/zoo.cfg ] && echo a=b >>/conf/zoo.cfg; /run.sh", false),
            ("echo a=b >>/conf/zoo.cfg; /run.sh", false),
        ] {
            fs::write(&script, text).unwrap();
            let command = format!("sleep 1 && {}", script.path().display());
            assert_eq!(
                [&command, text].map(|it| writes_files_later(&Volumes::of_process(), it)),
                [expected; 2],
                "{text}"
            );
        }
    }

    #[test]
    fn script_that_writes_a_missing_file_finds_none() {
        let script = tempfile::NamedTempFile::new().unwrap();
        fs::write(
            &script,
            "[ -f /conf/zoo.cfg ] || cp /members /conf/zoo.cfg; exec /run.sh",
        )
        .unwrap();
        assert!(writes_files_later(
            &Volumes::of_process(),
            script.path().to_str().unwrap()
        ));
    }

    #[test]
    fn script_that_starts_a_server_leaves_root_by_any_path() {
        for (program, argument, is_roots, expected) in [
            ("zkServer.sh", "start-foreground", true, true),
            ("/opt/zebu/bin/zkServer.sh", "start-foreground", false, true),
            ("bin/zkServer.sh", "start-foreground", true, false),
            ("bin/zkServer.sh", "check-config", false, false),
            ("zookeeper-server-start", "/conf/zoo.cfg", false, true),
            ("bash", "start", false, false),
        ] {
            assert_eq!(
                leaves_root(program.as_ref(), &[argument.into()], is_roots),
                expected,
                "{program} {argument}"
            );
        }
    }
}
