//! Reads the variables of five container images: the official one, Bitnami's, Confluent's, Debezium's and wurstmeister's.
//!
//! `table.rs` has the meaning of each variable. A variable that concerns members, data or protection is either followed
//! or refused by name. [`Plan::new`] decides and changes nothing; [`Plan::write`] writes the files.

mod choice;
mod files;
mod findings;
mod foreign;
mod lines;
mod logins;
mod misreading;
mod survey;
mod table;
#[cfg(test)]
mod tests;
mod unread;
mod variables;
mod volumes;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs;
use std::path::{Path, PathBuf};

use self::choice::{Choice, Wish};
pub use self::choice::{Company, Start};
pub use self::files::LOG_IS_LOST;
use self::foreign::Foreign;
use self::lines::Lines;
use self::variables::Variables;
pub use self::variables::without_windows_marks;
pub use self::volumes::{Server, Volumes};
use crate::model::one_line::OneLine;
use crate::sources::system::SystemProperties;
pub use crate::sources::system::{IN_IMAGE, is_on};
use crate::sources::text::TextFile;

/// With `yes`, the user accepts that data in other folders is not used.
pub const IGNORE: &str = "ZEBU_IGNORE_OTHER_DATA";
const JAAS_KEY: &str = "java.security.auth.login.config";
/// Bitnami's name, which users of that image write into `JVMFLAGS`.
const JAAS_FILE: &str = "zoo_jaas.conf";
/// An empty file beside a generated `zoo.cfg` with secrets. A comment would not last: the server may rewrite `zoo.cfg`.
const SECRETS_MARK: &str = "secrets-are-from-variables";
/// A copy of the small image's own `/conf/zoo.cfg`, which tells that file from one of the user.
const SHIPPED: &str = "/opt/zebu/zoo_default.cfg";

/// The image that a container's variables and volumes were meant for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// The official image, and zebu's own.
    Official,
    /// Bitnami's image.
    Bitnami,
    /// Confluent's image.
    Confluent,
    /// Debezium's image.
    Debezium,
    /// wurstmeister's image, with its data folder. The path has the version of ZooKeeper.
    Wurstmeister(&'static str),
}

/// Why a container must not start. The text contains no secret.
#[derive(Debug, thiserror::Error)]
#[error("{}: {}", OneLine(subject), OneLine(why))]
pub struct Refusal {
    /// A variable or a file.
    subject: String,
    why: String,
}

impl Refusal {
    fn new(subject: &str, why: impl Display) -> Self {
        let (subject, why) = (subject.to_owned(), why.to_string());
        Self { subject, why }
    }
}

/// The configuration that the container's command reads.
#[derive(Clone, Copy, Debug)]
pub enum Reads<'a> {
    /// `zoo.cfg` in the folder `ZOO_CONF_DIR`.
    Usual,
    /// This file, which may be the usual one.
    File(&'a Path),
    /// No file.
    Nothing,
}

/// What a container needs before its server can start.
pub struct Plan {
    /// The image that the container was meant for.
    pub dialect: Dialect,
    /// The usual place of `zoo.cfg`.
    pub config: PathBuf,
    /// The folder of the snapshots.
    pub data_dir: PathBuf,
    /// The folder of the transaction log.
    pub data_log_dir: PathBuf,
    /// Those of the two folders that have no data yet, and that every user may change only because the image made them so.
    pub open_folders: Vec<PathBuf>,
    /// One line for each variable without effect.
    pub warnings: Vec<String>,
    /// Why no server may start with the planned files. A script may still read the variable, and write other files.
    pub misread: Option<Refusal>,
    /// The contents of the file that `JVMFLAGS_FILE` names.
    pub jvm_flags: Option<String>,
    /// The lines for `zoo.cfg`; `None` if an existing file is used.
    lines: Option<Lines>,
    /// The new text of the `zoo.cfg` of an earlier start, if a secret has changed.
    renewed: Option<String>,
    jaas: Option<String>,
    /// The id for a data folder without `myid`.
    new_id: Option<i64>,
    needs_log_mark: bool,
    /// Whether a member's log goes to its snapshots because the volume with the old one is missing.
    needs_repair: bool,
    /// Whether the lines are [misread](Self::misread).
    is_draft: bool,
}

impl Plan {
    /// Decides what becomes of the variables in `environment`. `defines` are the values of the command's `-D` options.
    ///
    /// # Errors
    /// If a variable is invalid, or concerns members, data or protection and cannot be followed.
    pub fn new(
        environment: &BTreeMap<String, String>,
        reads: Reads<'_>,
        defines: &[String],
        volumes: &Volumes,
    ) -> Result<Self, Refusal> {
        let mut variables = Variables::pick(environment)?;
        let folder = variables.get("ZOO_CONF_DIR").unwrap_or("/conf").to_owned();
        let config = volumes.path(&folder).join("zoo.cfg");
        let is_shipped = volumes.is_shipped(&config);
        let mut warnings = Vec::new();
        if config.is_file() && !is_shipped {
            warnings.extend(logins::drop_idle_switch(&mut variables));
        }
        let mut lines = Lines::read(&variables, &mut warnings)?;
        let jaas = logins::jaas(&variables)?;
        let options = jvm_options(environment, &variables, defines);
        let spoken = variables.dialect();
        let has_wishes = spoken.is_some() || !lines.0.is_empty() || variables.id()?.is_some();
        let ignores_other_data = environment.get(IGNORE).is_some_and(|it| is_on(it));
        let wish = Wish {
            spoken,
            id: variables.id()?.map(|(_, id)| id),
            ignores_other_data,
            ..Wish::default()
        };
        let is_unusual = |it: Choice| it.dialect != Dialect::Official || it.log != Path::new(it.dialect.log_dir());
        let is_replaced = is_shipped && (has_wishes || is_unusual(volumes.folders(wish, &lines)?.0));
        let mut file = match reads {
            Reads::Nothing => Some(("no file".to_owned(), BTreeMap::new())),
            Reads::File(path) if !is_same_file(path, &config) => Some(read(path)?),
            Reads::Usual | Reads::File(_) => (config.exists() && !is_replaced).then(|| read(&config)).transpose()?,
        };
        let is_generated = |name: &str| Path::new(name) == config && config.with_file_name(SECRETS_MARK).exists();
        let renewed = file
            .as_mut()
            .filter(|(name, _)| is_generated(name))
            .and_then(|(_, pairs)| lines.renew_secrets(&zebu_proto::text::decode(&fs::read(&config).ok()?), pairs));
        let mut plan = Self {
            dialect: spoken.unwrap_or(Dialect::Official),
            data_dir: volumes.path(lines.value("dataDir").unwrap_or(Dialect::Official.data_dir())),
            data_log_dir: volumes.path(lines.value("dataLogDir").unwrap_or(Dialect::Official.log_dir())),
            config,
            open_folders: Vec::new(),
            warnings,
            misread: None,
            jvm_flags: variables.get("JVMFLAGS").map(str::to_owned),
            lines: None,
            renewed,
            jaas: None,
            new_id: None,
            needs_log_mark: false,
            needs_repair: false,
            is_draft: false,
        };
        let in_file = |key: &str| file.as_ref().and_then(|(_, pairs)| pairs.get(key));
        let named_jaas = options.get(JAAS_KEY).or(in_file(JAAS_KEY)).map(String::as_str);
        plan.add_logins(&variables, jaas, named_jaas.or(lines.value(JAAS_KEY)))?;
        let has_own_id = options.contains_key("ownId") || lines.value("ownId").is_some() || in_file("ownId").is_some();
        let has_default_id = match &file {
            Some((name, pairs)) => {
                lines.compare((name, pairs), &mut plan.warnings)?;
                // Only the full image has the official one's default id.
                plan.follow_file(pairs, spoken, volumes) && !volumes.is_of_small_image()
            }
            None => {
                let (folders, warnings) = volumes.folders(wish, &lines)?;
                let id = wish.id.or_else(|| environment.get("SERVER_ID")?.trim().parse().ok());
                volumes.check_adoption(&folders, &lines, id.or((!has_own_id).then_some(1)))?;
                plan.warnings.extend(warnings);
                if volumes.has_only_first_log(&folders) {
                    lines.suggest(None, "snapshot.trust.empty", "true");
                }
                lines.suggest(None, "dataDir", &folders.data.to_string_lossy());
                lines.suggest(None, "dataLogDir", &folders.log.to_string_lossy());
                plan.needs_repair = folders.needs_repair();
                (plan.data_dir, plan.data_log_dir) = (volumes.path(folders.data), volumes.path(folders.log));
                (plan.dialect, plan.needs_log_mark) = (folders.dialect, folders.needs_log_mark);
                true
            }
        };
        let used = file.as_ref().map_or(plan.config.clone(), |(name, _)| name.into());
        let foreign = Foreign::new(environment, &variables);
        // The small image's own file says as little about the user's wishes as a generated one.
        if file.is_none() || is_shipped && used == plan.config || files::is_unchanged_draft(&used) {
            let data_dir = file.iter().filter_map(|(_, pairs)| pairs.get_key_value("dataDir"));
            let given = data_dir.chain(&options).map(|(key, value)| (&**key, &**value));
            let settings = given.chain(lines.0.iter().map(|(key, line)| (&**key, &*line.value)));
            plan.find_misreading(&foreign, &variables, &settings.collect(), volumes);
            plan.is_draft = plan.misread.is_some();
        }
        let mut keys = lines.0.keys().chain(file.iter().flat_map(|(_, pairs)| pairs.keys()));
        let is_member = keys.any(|key| names_members(key));
        let lacks_id = !has_own_id && variables.id()?.is_none() && !plan.data_dir.join("myid").exists();
        if is_member && has_default_id && lacks_id && plan.misread.is_none() {
            plan.misread = foreign.other_id("this would be server 1; set ZOO_MY_ID");
        }
        if !has_own_id || variables.id()?.is_some() {
            plan.add_id(&variables, &lines, has_default_id)?;
        }
        if file.is_none() {
            add_defaults(&mut lines, plan.dialect, &variables, &options);
            lines.check_key_store(&options, &volumes.path(&folder))?;
            lines.check()?;
            plan.lines = Some(lines);
        }
        plan.misread = plan.misread.take().or_else(|| volumes.own_start_script());
        plan.warnings
            .extend(volumes.own_bitnami_link().filter(|_| plan.dialect == Dialect::Bitnami));
        plan.warnings.extend(volumes.unused_volume(&plan.data_dir));
        plan.open_folders = volumes.open_folders([&plan.data_dir, &plan.data_log_dir]);
        Ok(plan)
    }

    /// Checks that a server may read the small image's own file. A pod's `command` skips the entry point, which would have
    /// replaced that file.
    ///
    /// # Errors
    /// If a variable asks for members, folders or protection.
    pub fn check_shipped(environment: &BTreeMap<String, String>, volumes: &Volumes) -> Result<(), Refusal> {
        let why = "is not followed, because the image's entry point has not run; remove the container's `command`, and give \
                   zebu's arguments as `args`";
        let plan = Self::new(environment, Reads::File(&volumes.path(SHIPPED)), &[], volumes);
        plan.map(drop).map_err(|refusal| Refusal::new(&refusal.subject, why))
    }

    /// Takes the folders from an existing file. Returns whether its data folder is one that an image gives a `myid`.
    fn follow_file(&mut self, pairs: &BTreeMap<String, String>, spoken: Option<Dialect>, volumes: &Volumes) -> bool {
        let Some(data) = pairs.get("dataDir") else { return false };
        let home = volumes
            .images
            .iter()
            .copied()
            .find(|it| Path::new(data) == Path::new(it.data_dir()));
        let is_usual = home.is_some_and(|it| it.installation().is_none()) || volumes.path(data) == self.data_dir;
        // The official image's variables can lead to the same folders, and that image has another user.
        let is_foreign = !is_usual && spoken != Some(Dialect::Official);
        if let Some(home) = home.filter(|it| *it == Dialect::Bitnami || is_foreign) {
            self.dialect = home;
        }
        self.data_dir = volumes.path(data);
        self.data_log_dir = volumes.path(pairs.get("dataLogDir").unwrap_or(data));
        is_usual
    }

    /// `named` is the JAAS file that other settings name.
    fn add_logins(
        &mut self,
        variables: &Variables,
        jaas: Option<(&str, String)>,
        named: Option<&str>,
    ) -> Result<(), Refusal> {
        let Some((asker, text)) = jaas else {
            let name = "ZOOKEEPER_SASL_ENABLED";
            return match variables.switch(name)? == Some(true) && named.is_none() {
                true => Err(variables.refuse(name, format!("needs -D{JAAS_KEY}=FILE in KAFKA_OPTS"))),
                false => Ok(()),
            };
        };
        let path = self.config.with_file_name(JAAS_FILE);
        let is_users_own = fs::read(&path).is_ok_and(|bytes| !bytes.starts_with(logins::MARK.as_bytes()));
        let other = named.filter(|named| !named.ends_with(JAAS_FILE));
        let conflict = other.map(|file| format!("the option {JAAS_KEY} names {file}; remove that option"));
        let conflict = conflict.or(is_users_own.then(|| format!("{JAAS_FILE} is your own; remove that file")));
        if let Some(conflict) = conflict {
            let why = format!(
                "makes a JAAS file, but {conflict}. To keep your own file instead, remove all variables for logins, and put \
                 its settings into a zoo.cfg, with sasl.protectRoot=true to keep / protected"
            );
            return Err(variables.refuse(asker, why));
        }
        self.jaas = Some(text);
        Ok(())
    }

    fn add_id(&mut self, variables: &Variables, lines: &Lines, has_default: bool) -> Result<(), Refusal> {
        let path = self.data_dir.join("myid");
        let Some((name, id)) = variables.id()? else {
            let is_listed = variables.get("ZOOKEEPER_SERVERS").is_some();
            if is_listed && lines.servers().count() > 1 && !path.exists() {
                return Err(variables.refuse("ZOOKEEPER_SERVERS", "needs ZOOKEEPER_SERVER_ID"));
            }
            let writes_id = matches!(self.dialect, Dialect::Official | Dialect::Bitnami);
            let has_list = is_listed || self.dialect != Dialect::Confluent && lines.servers().next().is_some();
            self.new_id = (has_default && (has_list || writes_id)).then_some(1);
            return Ok(());
        };
        if let Some(stored) = volumes::stored_id(&self.data_dir).filter(|stored| *stored != id) {
            let why = format!(
                "is {id}, but by {} the data belongs to server {stored}; attach this server's own volume, or correct the id. If you have just restored this server's data there, or there is no folder version-2 beside that file, delete the file",
                path.display()
            );
            return Err(variables.refuse(name, why));
        }
        self.new_id = Some(id);
        Ok(())
    }
}

fn names_members(key: &str) -> bool {
    key.starts_with("server.") || key == "dynamicConfigFile"
}

fn is_listed(variables: &Variables) -> bool {
    variables.get("ZOO_SERVERS").is_some() || variables.get("ZOOKEEPER_SERVERS").is_some()
}

/// Completes the lines. `options` are the `-D` options, which a line would override.
fn add_defaults(lines: &mut Lines, dialect: Dialect, variables: &Variables, options: &BTreeMap<String, String>) {
    for (key, value) in table::defaults(dialect).iter().chain(table::DEFAULTS) {
        let is_file_only = crate::table::by_key(key).is_some_and(crate::table::Key::is_read_from_file_only);
        if is_file_only || !options.contains_key(*key) {
            lines.suggest(None, key, value);
        }
    }
    if lines.value("dynamicConfigFile").is_some() {
        return;
    }
    if dialect == Dialect::Official && !is_listed(variables) && !options.keys().any(|key| names_members(key)) {
        let id = variables.id().ok().flatten().map_or(1, |(_, id)| id);
        let port = lines.value("clientPort").map_or(";2181", |_| "");
        lines.suggest(None, &format!("server.{id}"), &format!("localhost:2888:3888{port}"));
    }
    let is_in_list = lines.servers().any(|(_, line)| line.value.contains(';'));
    // Only Bitnami's image opens a plain port beside the one for TLS without being asked.
    let is_bitnamis = dialect == Dialect::Bitnami
        && (variables.get("ZOOKEEPER_SECURE_CLIENT_PORT").is_none()
            || matches!(variables.switch("ZOO_TLS_CLIENT_ENABLE"), Ok(Some(true))));
    if !is_in_list && (is_bitnamis || lines.value("secureClientPort").is_none()) {
        lines.suggest(None, "clientPort", "2181");
    }
}

/// Returns the `-D` options of the environment and the command, without the prefix `zookeeper.`.
fn jvm_options(
    environment: &BTreeMap<String, String>,
    variables: &Variables,
    defines: &[String],
) -> BTreeMap<String, String> {
    let variable = |name: &str| variables.get(name).or(environment.get(name).map(String::as_str));
    let mut properties = SystemProperties::from_environment(|name| variable(name).map(str::to_owned));
    for define in defines {
        properties.add_argument(define);
    }
    let properties = properties.collect(None).list.into_iter();
    properties
        .map(|it| (it.name.trim_start_matches(crate::table::PREFIX).to_owned(), it.value))
        .collect()
}

/// Compares by the folders, because the file may not exist yet.
fn is_same_file(first: &Path, second: &Path) -> bool {
    let folder = |path: &Path| path.parent()?.canonicalize().ok();
    first == second
        || first.file_name() == second.file_name() && folder(first).is_some_and(|it| Some(it) == folder(second))
}

/// Returns the name and the pairs of a configuration file.
fn read(path: &Path) -> Result<(String, BTreeMap<String, String>), Refusal> {
    let name = path.display().to_string();
    if path.is_dir() {
        let why = "is a folder; container engines create one when the file to mount does not exist";
        return Err(Refusal::new(&name, why));
    }
    let file = TextFile::read(path, &mut Vec::new()).map_err(|error| Refusal::new("configuration", error))?;
    Ok((name, file.pairs.into_iter().map(|it| (it.key, it.value)).collect()))
}
