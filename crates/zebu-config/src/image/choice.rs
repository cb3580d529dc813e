//! Decides which folders a container uses, and whether its server may start on them. `docs/container-folders.md` has the rules.
//!
//! The entry point asks in order to write `zoo.cfg`. The server asks again with the folders of that file, because a pod's
//! `command` skips the entry point. The time at which a file was written never counts.
//!
//! If the server has two histories, the entry point makes a choice, and lets the server start, only in these two cases:
//!
//! - At an earlier start, the member ignored the data in an old folder, and copied the leader's data into a new, empty
//!   folder. The member has recorded this in the file `refilled-beside-other-data` in its new folder. The entry point
//!   chooses the new folder, unless a server has used the old folder since then.
//! - The user has named one of the folders, and the other folder is an anonymous volume at `/data`. The entry point
//!   chooses the named folder.
//!
//! The container also refuses to start in these cases:
//!
//! - The chosen folders have a transaction log but no snapshots, while another folder has snapshots but no log. That
//!   log and those snapshots may be two halves of the same history.
//! - A variable such as `ZOOKEEPER_DATA_LOG_DIR` names an empty folder, while the data is in the default folder of a
//!   known image. This can happen if the image that the user ran before zebu ignored the variable.
//! - A variable such as `ZOOKEEPER_DATA_LOG_DIR` names a folder that is not on a volume, while the default folder of a
//!   known image is on a volume. If zebu wrote to the named folder, the data would be lost when the container is
//!   removed.
//! - The default folders of the known images contain data, but the `myid` files show that all of that data belongs to
//!   another member.
//!
//! If a folder has snapshots but no transaction log, the writes after the last snapshot have normally been lost. The
//! server therefore starts from snapshots without a log only in two cases:
//!
//! - The snapshots were written by a restore from a backup or by a repair of damaged data, and zebu has not written a
//!   log since.
//! - The image that the user ran before zebu keeps snapshots and logs in one folder. The user therefore cannot have
//!   forgotten to mount a separate volume with the log.

use std::path::{Path, PathBuf};

use super::findings::{describe_finds, settings_for};
use super::survey::{Folder, Survey};
use super::{Dialect, IGNORE, Refusal};

/// A folder that the user has asked for.
#[derive(Clone, Copy, Debug)]
pub(super) struct Named<'a> {
    pub(super) path: &'a Path,
    /// `None` for a line of `zoo.cfg`.
    pub(super) variable: Option<&'a str>,
}

/// What a server is to its ensemble.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Company {
    /// It is standalone, or the only voter.
    #[default]
    Alone,
    /// The other voters cannot have a leader without it.
    Needed,
    /// They can, and so can repair it.
    Spared,
}

/// What the settings say.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Wish<'a> {
    pub(super) data: Option<Named<'a>>,
    pub(super) log: Option<Named<'a>>,
    /// The dialect of the variables.
    pub(super) spoken: Option<Dialect>,
    pub(super) id: Option<i64>,
    pub(super) company: Company,
    pub(super) ignores_other_data: bool,
}

/// Where the data is.
#[derive(Debug)]
pub(super) struct Choice {
    pub(super) dialect: Dialect,
    pub(super) data: PathBuf,
    pub(super) log: PathBuf,
    pub(super) needs_log_mark: bool,
    pub(super) start: Start,
}

impl Choice {
    /// Returns whether a repair must be requested before the mark of the log is written, which would hide the loss.
    pub(super) const fn needs_repair(&self) -> bool {
        self.needs_log_mark && matches!(self.start, Start::LostLog { .. })
    }
}

/// How a server starts on its folders.
#[derive(Debug, PartialEq, Eq)]
pub enum Start {
    /// It has a history, and goes on with it.
    Whole,
    /// It has none, and may begin one.
    New,
    /// It has none, and must take that of a leader.
    Unfilled {
        /// The other data that was found, and how to use it.
        found: String,
        /// For [`Volumes::note_refill`](super::Volumes::note_refill).
        mark: String,
    },
    /// Its snapshots have lost their log, so it must not use them.
    LostLog {
        /// A log that was found elsewhere, and how to use it.
        found: Option<String>,
    },
}

/// Returns the folders of the server, or why it must not start.
pub(super) fn choose(wish: &Wish<'_>, survey: &Survey) -> Result<Choice, Refusal> {
    let history = only_history(wish, survey)?;
    let home = match wish.data {
        Some(named) if survey.image_at(named.path) == Some(Dialect::Bitnami) => Dialect::Bitnami,
        Some(_) => wish.spoken.unwrap_or(Dialect::Official),
        None => history
            .and_then(|path| survey.image_at(path))
            .unwrap_or_else(|| image_with_volume(wish, survey)),
    };
    let dialect = wish.spoken.filter(|_| home == Dialect::Official).unwrap_or(home);
    let data = wish.data.map_or(Path::new(home.data_dir()), |named| named.path);
    let log = wish
        .log
        .map_or_else(|| log_dir(home, dialect, data, survey), |named| named.path);
    let mut choice = Choice {
        dialect,
        data: data.to_owned(),
        log: log.to_owned(),
        needs_log_mark: log == data && (home.has_log_volume() || home == Dialect::Official && wish.log.is_none()),
        start: Start::Whole,
    };
    check_variables(wish, home, &choice, survey)?;
    choice.start = start(wish, home, &choice, survey)?;
    Ok(choice)
}

/// Returns whether a folder at an unknown path may have writes of this server that its `named` one lacks.
fn is_more_than_a_backup(path: &Path, named: &Path, wish: &Wish<'_>, id: Option<i64>, survey: &Survey) -> bool {
    let (folder, own_log) = (survey.at(path), wish.log.and_then(|log| survey.at(log.path).newest_log));
    let has_gone_on = match survey.passes_over(named, path) {
        // A copy of the named folder has the mark too.
        Some(is_unused) => !is_unused && folder.passed_over.is_empty(),
        None => !folder.notes.has_markers && Some(survey.reach(path)) > own_log.max(Some(survey.reach(named))),
    };
    folder.has_snapshots
        && (id.is_some() && folder.id == id && has_gone_on || survey.passes_over(path, named).is_some())
}

/// Returns the folders with data that may be this server's. `named` is the one in its settings.
fn histories<'a>(wish: &Wish<'a>, named: Option<&'a Path>, id: Option<i64>, survey: &'a Survey) -> Vec<&'a Path> {
    let usual = wish
        .spoken
        .into_iter()
        .chain(survey.images.clone())
        .map(|it| Path::new(it.data_dir()));
    let is_log =
        |path: &Path| wish.log.is_some_and(|log| survey.is_same(log.path, path)) && !survey.at(path).has_snapshots;
    // A variable decides against the image's own anonymous volume, in which an earlier start may have begun a history.
    let is_left_over =
        |path: &Path| named.is_some() && path == Path::new(Dialect::Official.data_dir()) && !survey.at(path).lasts();
    let usual = usual.filter(|path| survey.at(path).has_data() && !is_log(path) && !is_left_over(path));
    let is_own = |path: &&Path| named.is_some_and(|named| is_more_than_a_backup(path, named, wish, id, survey));
    let mut all: Vec<&Path> = Vec::new();
    for path in named
        .into_iter()
        .chain(usual)
        .chain(survey.finds.iter().filter_map(|it| it.home()).filter(is_own))
    {
        all.extend(Some(path).filter(|path| !all.iter().any(|it| survey.is_same(it, path))));
    }
    all
}

/// Returns the folder of this server's history, if it has one. Fails if it has several.
fn only_history<'a>(wish: &Wish<'a>, survey: &'a Survey) -> Result<Option<&'a Path>, Refusal> {
    let named = wish
        .data
        .map(|named| named.path)
        .filter(|path| survey.at(path).has_data());
    let id = wish.id.or_else(|| survey.at(named?).id);
    let all = histories(wish, named, id, survey);
    let is_of_other_member =
        |path: &Path| Some(path) != named && survey.at(path).id.zip(id).is_some_and(|(its, own)| its != own);
    let holds = |new, old| survey.passes_over(new, old) == Some(true);
    let is_passed_over = |old| {
        all.iter()
            .any(|new| holds(new, old) && !(Some(old) == named && holds(old, new)))
    };
    let left = Vec::from_iter(
        all.iter()
            .copied()
            .filter(|path| !is_of_other_member(path) && !is_passed_over(path)),
    );
    match (&all[..], &left[..]) {
        ([] | [_], _) => Ok(all.first().copied()),
        (_, [only]) if named.is_none_or(|named| named == *only) => Ok(Some(only)),
        // The named folder is empty, so the other checks report these.
        _ if wish.data.is_some() && named.is_none() => Ok(None),
        _ if wish.ignores_other_data && named.is_some() => Ok(named),
        _ if wish.ignores_other_data && all.contains(&Path::new(Dialect::Official.data_dir())) => {
            Ok(Some(Path::new(Dialect::Official.data_dir())))
        }
        _ => {
            let ways = Vec::from_iter(all.iter().map(|path| {
                settings_for(
                    path,
                    wish.log.filter(|_| named == Some(path)).map(|log| log.path),
                    survey,
                )
            }));
            let why = format!(
                "this server has {} histories, and each may have writes of its own; compare them with `zebu shell --from`. Detach the \
                 volumes that are not meant, or keep {IGNORE}=yes set, and name one: {}",
                all.len(),
                ways.join("; or ")
            );
            Err(Refusal::new("ZOO_DATA_DIR", why))
        }
    }
}

/// Returns the image for whose folders the user has mounted a volume.
fn image_with_volume(wish: &Wish<'_>, survey: &Survey) -> Dialect {
    let mut images = Vec::from_iter(wish.spoken.into_iter().chain(survey.images.clone()));
    // A Compose file for Debezium's or wurstmeister's image often also mounts `/data`, and sets variables of the official
    // image. Those images use neither, so their own folders go first.
    if !survey.at(Dialect::Official.log_dir()).lasts() {
        images.sort_by_key(|it| it.installation().is_none());
    }
    let with_volume_at = |folder: fn(Dialect) -> &'static str| {
        images
            .iter()
            .copied()
            .find(|it| it.is_prepared(&survey.at(folder(*it)).volumes))
    };
    with_volume_at(Dialect::data_dir)
        .or_else(|| with_volume_at(Dialect::log_dir))
        .unwrap_or(Dialect::Official)
}

/// Returns the folder that has the log. A new log goes where it lasts as long as the snapshots.
fn log_dir<'a>(home: Dialect, dialect: Dialect, data: &'a Path, survey: &Survey) -> &'a Path {
    let [own, datalog, usual] = [
        home.log_dir(),
        Dialect::Official.log_dir(),
        Dialect::Official.data_dir(),
    ]
    .map(Path::new);
    let (snapshots, official) = (survey.at(data), survey.at(datalog));
    let avoids_datalog = is_lost_before(official, snapshots, dialect);
    let is_with_snapshots = snapshots.has_log || snapshots.has_log_mark;
    if home == Dialect::Official && (official.has_log || !avoids_datalog && !is_with_snapshots) {
        return datalog;
    }
    // `ZOO_DATA_LOG_DIR=/datalog` cannot be told from the image's own value, so that volume is considered too.
    let is_datalog_free = data == usual || !survey.at(usual).has_data();
    let others = [home.has_log_volume().then_some(own), is_datalog_free.then_some(datalog)];
    let mut others = others.into_iter().flatten();
    let used = [data]
        .into_iter()
        .chain(others.clone())
        .find(|it| survey.at(it).has_log);
    // A restore or a leader's tree removes all logs. The next one must begin where the former image looks for it.
    let former = (is_with_snapshots && snapshots.has_data()).then_some(data);
    let may_use_datalog = !avoids_datalog && may_have_used_datalog(home, official, snapshots);
    let on_volume = others.find(|it| survey.at(it).lasts() && (*it != datalog || may_use_datalog));
    used.or(former).or(on_volume).unwrap_or(data)
}

/// Returns whether a new log in `log` would not last as long as the `snapshots`.
fn is_lost_before(log: &Folder, snapshots: &Folder, dialect: Dialect) -> bool {
    // The other images ignore `/datalog`, so only a user of the official one mounts a tmpfs there for the log.
    let is_scratch = log.is_in_memory && dialect != Dialect::Official;
    let begins_log = !snapshots.has_data() || snapshots.notes.awaits_first_log;
    is_scratch || begins_log && snapshots.lasts() && !log.lasts()
}

/// Returns whether the log of the `snapshots` in the folder of `home` is new, or may have been in `/datalog`.
const fn may_have_used_datalog(home: Dialect, datalog: &Folder, snapshots: &Folder) -> bool {
    matches!(home, Dialect::Official | Dialect::Bitnami)
        && (!snapshots.has_data() || datalog.was_used && snapshots.notes.has_markers)
}

/// Returns whether the newest log in `log` begins after the snapshots in `data`, in their epoch.
fn continues(log: &Folder, data: &Folder) -> bool {
    let zxids = log.newest_log.zip(data.newest_snapshot);
    !log.has_snapshots
        && zxids.is_some_and(|(log, snapshot)| log > snapshot && log.epoch() == snapshot.epoch() && log.epoch().0 > 0)
}

/// After a restore or a repair in the `named` folder, logs in the `usual` one are of the history before.
fn is_log_outdated(usual: &Folder, named: &Folder, data: &Folder) -> bool {
    named.was_used && data.notes.awaits_first_log && !continues(usual, data)
}

/// Refuses a variable that leads away from the data or from its volume. The other images ignore most names for a folder.
fn check_variables(wish: &Wish<'_>, home: Dialect, choice: &Choice, survey: &Survey) -> Result<(), Refusal> {
    let data = survey.at(&choice.data);
    for (named, is_log) in [(wish.data, false), (wish.log, true)] {
        let Some(Named {
            path,
            variable: Some(variable),
        }) = named
        else {
            continue;
        };
        let usual_of = |image: Dialect| Path::new(if is_log { image.log_dir() } else { image.data_dir() });
        let has_files = |path: &Path| survey.at(path).has_files(is_log);
        let is_official = ["ZOO_DATA_DIR", "ZOO_DATA_LOG_DIR", "ZOO_CFG_EXTRA"].contains(&variable);
        let may_ignore =
            |it: &Dialect| !is_official || *it != Dialect::Official && wish.spoken != Some(Dialect::Official);
        let with_variables = Dialect::ALL.into_iter().filter(|it| it.installation().is_none());
        let others = with_variables.filter(may_ignore).map(usual_of);
        let own = (choice.dialect != Dialect::Official || !is_official).then(|| usual_of(home));
        let is_outdated = |usual: &Path| is_log && is_log_outdated(survey.at(usual), survey.at(path), data);
        let mut usual = own.into_iter().chain(others.clone());
        if let Some(usual) = usual.find(|it| has_files(it) && !has_files(path) && !is_outdated(it)) {
            let why = format!(
                "names {}, but the files are in {}; remove the variable",
                path.display(),
                usual.display()
            );
            return Err(Refusal::new(variable, why));
        }
        // Snapshots that outlast their log would lose writes too.
        let mut kept = others.chain(own.map(|_| choice.data.as_path()));
        if let Some(usual) = kept.find(|it| survey.at(it).lasts() && !survey.at(path).lasts()) {
            let step = match is_log && data.has_snapshots && !data.has_log && !has_files(path) {
                true => "mount the volume that has the log",
                false => "remove the variable, or mount a volume",
            };
            let (path, usual) = (path.display(), usual.display());
            let why = format!(
                "names {path}, which is lost with the container, although {usual} is on a volume; {step} at {path}"
            );
            return Err(Refusal::new(variable, why));
        }
    }
    Ok(())
}

/// Decides by how much of a history the chosen folders have.
fn start(wish: &Wish<'_>, home: Dialect, choice: &Choice, survey: &Survey) -> Result<Start, Refusal> {
    let (data, log) = (survey.at(&choice.data), survey.at(&choice.log));
    let homes = || survey.finds.iter().filter_map(|find| find.home());
    match (data.has_snapshots, log.has_log) {
        (true, true) => Ok(Start::Whole),
        (true, false) => without_log(wish, home, choice, survey),
        (false, true) => {
            let is_other_half = |it: &&Path| {
                !survey.at(it).has_log && survey.at(it).id.zip(data.id).is_none_or(|(its, own)| its == own)
            };
            // A repair would replace the log, and the former image would join the new one to its old snapshots.
            let Some(found) = homes().find(is_other_half) else {
                return Ok(Start::Whole);
            };
            let why = format!(
                "has a transaction log without snapshots, and {} has snapshots without a log. If they belong together, set {} (in a \
                 zoo.cfg of your own: dataDir, dataLogDir); otherwise set {IGNORE}=yes",
                found.display(),
                settings_for(found, Some(&choice.log), survey)
            );
            Err(Refusal::new(&choice.log.to_string_lossy(), why))
        }
        (false, false) => Ok(
            match describe_finds(survey, &choice.data, &choice.log, true).filter(|_| !log.asks_for_new) {
                None => Start::New,
                Some(found) => return unfilled(&found, survey.refill_mark(), &choice.data, wish.company),
            },
        ),
    }
}

/// Decides for a server without data that has found other data.
pub(super) fn unfilled(found: &str, mark: String, data: &Path, company: Company) -> Result<Start, Refusal> {
    let found = format!("has no data, but {found}. To start without it, set {IGNORE}=yes");
    match company {
        Company::Alone => Err(Refusal::new(&data.to_string_lossy(), found)),
        Company::Needed | Company::Spared => Ok(Start::Unfilled { found, mark }),
    }
}

/// Returns whether the snapshots are known to have no log yet, as after a restore or a repair.
fn never_had_log(wish: &Wish<'_>, choice: &Choice, survey: &Survey) -> bool {
    let data = survey.at(&choice.data);
    // The mark holds for Java's files too, unless a Java member has used them.
    let is_marked = data.has_log_mark && choice.log == choice.data && !data.notes.has_markers && data.epoch.is_none();
    // A member goes by zebu's markers only if zebu has written its epoch too.
    let trusts_markers = wish.company == Company::Alone || data.notes.awaits_first_log || data.epoch.is_none();
    let mut homes = survey.finds.iter().filter_map(|find| find.home());
    (is_marked || trusts_markers && data.notes.is_without_log) && !homes.any(|it| continues(survey.at(it), data))
}

fn without_log(wish: &Wish<'_>, home: Dialect, choice: &Choice, survey: &Survey) -> Result<Start, Refusal> {
    let (data, log) = (survey.at(&choice.data), survey.at(&choice.log));
    if data.has_log || never_had_log(wish, choice, survey) {
        return Ok(Start::Whole);
    }
    // A log that is found after a refill belongs to the snapshots that were passed over.
    let found = describe_finds(survey, &choice.data, &choice.log, false)
        .filter(|_| data.passed_over.is_empty() && !log.asks_for_new);
    let variable = wish.log.and_then(|log| log.variable);
    // Confluent's image ignores its own spelling of the variable, so that one accepts no loss.
    let is_accepted =
        variable.is_some_and(|it| !it.starts_with("ZOOKEEPER_") || choice.data != Path::new(home.data_dir()));
    let lacks_volume = choice.needs_log_mark && !is_accepted;
    let data = choice.data.display();
    match (found, wish.company) {
        // With one folder for both, somebody has restored a lone snapshot.
        (None, _) if choice.log == choice.data && !lacks_volume => Ok(Start::Whole),
        (found, Company::Spared) => Ok(Start::LostLog { found }),
        (Some(found), _) => {
            let why = format!("has no transaction log, but {found}. To start without it, set {IGNORE}=yes");
            Err(Refusal::new(&choice.log.to_string_lossy(), why))
        }
        (None, _) if lacks_volume => {
            let removal = variable.map(|it| format!(". In any case, remove {it}, which Confluent's image ignores"));
            let why = format!(
                "{data} has snapshots, but no volume at {} has the writes after them; attach that volume, or set this variable to \
                 {data} to go on without those writes{}",
                home.log_dir(),
                removal.unwrap_or_default()
            );
            Err(Refusal::new("ZOO_DATA_LOG_DIR", why))
        }
        // The server exits with the code for its data directory, and names `zebu repair --accept-loss`.
        (None, _) => Ok(Start::LostLog { found: None }),
    }
}
