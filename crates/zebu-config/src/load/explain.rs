//! Explains each configuration setting, for `zebu check-config`.
//!
//! The configuration is loaded by the same code as in [`Config::load`]. This module only collects the results: each
//! setting's effective value and notices.

use std::path::Path;

use zebu_proto::Sid;

use zebu_proto::without_password;

use crate::load::reading::Reading;
use crate::model::error::ConfigError;
use crate::model::notice::{Level, Notice, NoticeKind, Place};
use crate::model::one_line::OneLine;
use crate::model::server::Config;
use crate::sources::settings::{Settings, Written};
use crate::sources::system::SystemProperties;
use crate::sources::text::TextFile;
use crate::table::draft::Draft;
use crate::table::{self, DEFAULTS_OF_JAVA, DefaultOfJava, Found, Key, Meaning, PropertyName};

/// An annotated configuration. It contains no passwords or other secrets, and none of its strings contain line breaks.
#[derive(Debug)]
pub struct Explanation {
    /// All settings that a server reads at startup. They come from `zoo.cfg`, the dynamic configuration file, `myid`,
    /// scripts such as `java.env`, environment variables and command-line arguments.
    pub settings: Vec<ExplainedSetting>,
    /// Notices that do not belong to a single setting.
    pub notices: Vec<Notice>,
    /// Messages about defaults that differ from Java ZooKeeper's. Settings that the user has set explicitly are
    /// omitted.
    pub defaults_of_java: Vec<String>,
    /// The errors that would prevent a server from starting, one for each invalid value. Other problems, such as
    /// missing or contradictory settings, are checked only if all values are valid, and only the first such problem is
    /// reported.
    pub errors: Vec<ConfigError>,
    /// The configuration, if there are no errors.
    pub config: Option<Config>,
}

/// A setting and its effect.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExplainedSetting {
    /// Where the setting appears.
    pub place: Place,
    /// Name of the key or system property, as written by the user.
    pub key: String,
    /// The value as written. `None` if the value is secret. Values of unknown keys count as secret.
    pub value: Option<String>,
    /// Whether the setting takes effect.
    pub state: SettingState,
    /// The value that the server uses. `None` if the setting has no effect, or if the value is secret.
    pub in_force: Option<String>,
    /// Unit of `in_force`, or an empty string.
    pub unit: &'static str,
    /// What the setting does.
    pub meaning: Option<String>,
    /// Remarks about the setting, for example why it has no effect.
    pub notes: Vec<(Level, String)>,
}

/// Whether a setting takes effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SettingState {
    /// The server uses the value.
    InForce,
    /// The setting has no effect, for example because the key is unknown or the value is invalid.
    Ignored,
    /// Another value for the same key takes precedence.
    Overridden,
    /// The server refuses to start because of this setting.
    Refused,
}

impl SettingState {
    /// Returns the label that users see for a setting in this state, such as "in force" or "ignored".
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::InForce => "in force",
            Self::Ignored => "ignored",
            Self::Overridden => "overridden",
            Self::Refused => "refused",
        }
    }
}

/// Loads a configuration like [`Config::load`], and explains each setting. If there are errors, still reads and
/// explains as much as possible.
#[must_use]
pub fn explain(path: Option<&Path>, properties: &SystemProperties) -> Explanation {
    let mut reading = match Reading::begin(path, properties) {
        Ok(reading) => reading,
        Err(error) => {
            return Explanation {
                settings: Vec::new(),
                notices: Vec::new(),
                defaults_of_java: Vec::new(),
                errors: vec![error],
                config: None,
            };
        }
    };
    let mut errors = reading.apply();
    if errors.is_empty() {
        let finished = reading.finish();
        let checked = finished.and_then(|()| reading.draft.check_protection(&reading.settings));
        errors.extend(checked.err());
    }
    reading.draft.sort_notices();
    let mut settings: Vec<ExplainedSetting> = Vec::new();
    for written in &reading.settings.written {
        settings.push(explained(written, &reading));
    }
    settings.extend(own_number(&reading.draft));
    settings.extend(separate_list(&reading.draft));
    settings.sort_by_key(|setting| rank(&setting.place, path));
    let notices = attach(&mut settings, std::mem::take(&mut reading.draft.notices));
    refuse(&mut settings, &errors);
    let is_valid = errors.is_empty();
    Explanation {
        settings,
        notices,
        defaults_of_java: match is_valid {
            true => defaults_of_java(&reading.draft.config, &reading.settings),
            false => Vec::new(),
        },
        errors,
        config: is_valid.then_some(reading.draft.config),
    }
}

/// Builds the `zebu check-config` entry for one setting: its state, effective value and description. The `attach`
/// function later adds any warnings from loading the configuration.
fn explained(written: &Written, reading: &Reading) -> ExplainedSetting {
    let known = written.known.as_ref();
    let row = known.map(|known| known.row);
    let has_effect = known.is_some_and(|known| reading.settings.has_effect(known));
    let is_secret = row.is_none_or(Key::is_secret);
    let state = match row.map(|row| &row.meaning) {
        Some(_) if !has_effect => SettingState::Overridden,
        // A member list saved in the data directory after a membership change overrides the list in `zoo.cfg`.
        Some(Meaning::Membership) if reading.draft.kept_list.is_some() => SettingState::Overridden,
        // Treat unsupported settings as in force for now, because their value may match what zebu does anyway. If it
        // does not, the `attach` function later adds a notice and marks the setting as ignored.
        Some(Meaning::Used(_) | Meaning::Membership | Meaning::NotYet { .. }) => SettingState::InForce,
        Some(Meaning::Nothing { .. } | Meaning::DeadSpelling(_)) | None => SettingState::Ignored,
    };
    let in_force = known
        .filter(|_| state == SettingState::InForce && !is_secret)
        .and_then(|known| match known.row.meaning {
            Meaning::Membership => member(&reading.draft, &known.key),
            _ => reading.in_force.get(&known.key).map(|value| one_line(value)),
        });
    let mut notes: Vec<_> = row
        .and_then(|row| on_java(row, written))
        .map(|note| (Level::Info, note))
        .into_iter()
        .collect();
    if state == SettingState::Overridden
        && let Some(winner) = known.and_then(|known| reading.settings.get(&known.key))
        && winner.place != written.place
        && winner.value == written.value
    {
        notes.push((Level::Info, format!("{} sets the same value", winner.place)));
    }
    ExplainedSetting {
        place: written.place.clone(),
        key: one_line(&written.spelled),
        value: (!is_secret).then(|| without_password(&one_line(&written.value))),
        state,
        // Show the unit only for plain numbers. Values such as `no limit` or `30s` do not need one.
        unit: match &in_force {
            Some(value) if value.parse::<f64>().is_ok() => row.map_or("", Key::unit),
            _ => "",
        },
        in_force: in_force.map(|value| without_password(&value)),
        meaning: row.and_then(|row| meaning(row, &written.spelled)),
        notes,
    }
}

/// Returns a description of what a key does. For a key such as `server.2`, `N` in the description is replaced with the
/// number.
fn meaning(row: &Key, spelled: &str) -> Option<String> {
    let text = row.description?;
    let number = row.name.strip_suffix('N').and_then(|_| spelled.rsplit('.').next());
    let number = number.filter(|number| number.parse::<u64>().is_ok());
    Some(match number {
        Some(number) => text.replace(" N ", &format!(" {number} ")),
        None => text.to_owned(),
    })
}

/// Returns the value of a `server.N` line, formatted as in the member lists that servers send to each other. Appends `,
/// this server` if `N` is this server's id.
fn member(draft: &Draft, key: &str) -> Option<String> {
    let sid = Sid(key.strip_prefix("server.")?.parse().ok()?);
    let member = draft.config.ensemble.membership.members.get(&sid)?;
    let own = match draft.config.server_id == Some(sid) {
        true => ", this server",
        false => "",
    };
    Some(format!("{member}{own}"))
}

/// Returns a note if Java ZooKeeper treats this setting differently.
fn on_java(row: &Key, written: &Written) -> Option<String> {
    match row.property {
        PropertyName::FileOnly if written.place == Place::Argument => {
            Some("Java ZooKeeper reads this setting only from zoo.cfg".to_owned())
        }
        _ if row.name == "autopurge.purgeInterval" && written.value.parse::<i64>().is_err() => {
            Some("Java ZooKeeper before 3.10 accepts only whole hours".to_owned())
        }
        _ => None,
    }
}

/// Describes the server id, which is read from the `myid` file.
fn own_number(draft: &Draft) -> Option<ExplainedSetting> {
    let sid = draft
        .config
        .server_id
        .filter(|_| !draft.config.lacks_my_id)?
        .to_string();
    Some(ExplainedSetting {
        place: Place::File {
            path: draft.config.data_dir.join("myid"),
            line: 1,
        },
        key: "myid".to_owned(),
        value: Some(sid.clone()),
        state: SettingState::InForce,
        in_force: Some(sid),
        unit: "",
        meaning: Some("number of this server in its ensemble".to_owned()),
        notes: Vec::new(),
    })
}

/// Returns the settings from the separate member list file, if there is one.
fn separate_list(draft: &Draft) -> Vec<ExplainedSetting> {
    let dynamic = draft.config.ensemble.dynamic_config_file.as_ref();
    let Some(path) = draft.kept_list.as_ref().or(dynamic) else {
        return Vec::new();
    };
    // This file was already read once, when the configuration was loaded. Any read error was reported then, so ignore
    // errors here.
    let pairs = TextFile::read(path, &mut Vec::new()).map_or_else(|_| Vec::new(), |file| file.pairs);
    let line = |pair: zebu_proto::properties::Pair| {
        let row = table::by_key(&pair.key)?;
        let is_in_force = matches!(row.meaning, Meaning::Membership);
        is_in_force.then(|| ExplainedSetting {
            place: Place::File {
                path: path.clone(),
                line: pair.line,
            },
            key: one_line(&pair.key),
            value: Some(one_line(&pair.value)),
            state: SettingState::InForce,
            in_force: member(draft, &pair.key).or_else(|| Some(one_line(&pair.value))),
            unit: "",
            meaning: meaning(row, &pair.key),
            notes: Vec::new(),
        })
    };
    pairs.into_iter().filter_map(line).collect()
}

/// Attaches each notice to its setting. Returns the notices that do not belong to any one setting.
fn attach(settings: &mut [ExplainedSetting], notices: Vec<Notice>) -> Vec<Notice> {
    let mut others = Vec::new();
    for notice in notices {
        let key = notice.kind.key();
        let Some(setting) = key.and_then(|key| find(settings, &notice.place, key)) else {
            others.push(notice);
            continue;
        };
        match &notice.kind {
            NoticeKind::WithoutMeaning { .. } | NoticeKind::Unmet { .. } | NoticeKind::NotSupported { .. } => {
                setting.state = SettingState::Ignored;
                setting.in_force = None;
            }
            NoticeKind::DefaultUsed { .. } => setting.state = SettingState::Ignored,
            NoticeKind::ClientPortMoved { .. } => {
                setting.state = SettingState::Overridden;
                setting.in_force = None;
            }
            NoticeKind::Corrected { used, .. } => setting.in_force = Some(one_line(used)),
            _ => {}
        }
        setting
            .notes
            .push((notice.level(), without_password(&notice.kind.to_string())));
    }
    others
}

fn refuse(settings: &mut [ExplainedSetting], errors: &[ConfigError]) {
    for error in errors {
        let setting = error.setting().and_then(|(place, key)| find(settings, place, key));
        if let Some(setting) = setting {
            setting.state = SettingState::Refused;
            setting.in_force = None;
        }
    }
}

/// Finds the setting that a notice or error refers to, by location and key. `key` may be canonical or spelled as the
/// user wrote it. If several settings match, returns the last one, since that one takes effect.
fn find<'s>(settings: &'s mut [ExplainedSetting], place: &Place, key: &str) -> Option<&'s mut ExplainedSetting> {
    let written = one_line(key);
    let name = row_of(key).map(|row| row.name);
    let is_here = |setting: &ExplainedSetting| setting.place == *place;
    let index = settings
        .iter()
        .rposition(|setting| is_here(setting) && setting.key == written)
        .or_else(|| {
            let is_named = |setting: &ExplainedSetting| row_of(&setting.key).map(|row| row.name) == name;
            settings
                .iter()
                .rposition(|setting| is_here(setting) && is_named(setting))
        })?;
    settings.get_mut(index)
}

/// Looks up a key or system property in the key table. Accepts every spelling that the server recognizes.
fn row_of(written: &str) -> Option<&'static Key> {
    let row = table::by_key(written).or_else(|| match table::by_property(written)? {
        (Found::Exact(row) | Found::OtherForm(row), _) => Some(row),
    })?;
    match row.meaning {
        Meaning::DeadSpelling(working) => table::by_key(working),
        _ => Some(row),
    }
}

/// Returns a message for each default that differs from Java ZooKeeper's. Settings that the user has set explicitly are
/// omitted.
fn defaults_of_java(config: &Config, settings: &Settings) -> Vec<String> {
    let in_force = DEFAULTS_OF_JAVA.iter().filter(|default| {
        let is_used = !default.is_of_ensemble || config.is_distributed();
        is_used && settings.get(default.key).is_none()
    });
    let sentence = |default: &DefaultOfJava| {
        format!(
            "{} is not set: the default is {}, and {} in Java ZooKeeper",
            default.key, default.zebu, default.java
        )
    };
    in_force.map(sentence).collect()
}

/// Returns a setting's sort order, based on its source: `zoo.cfg`, other files, environment variables, then arguments.
fn rank(place: &Place, config_file: Option<&Path>) -> u8 {
    match place {
        Place::File { path, .. } if Some(path.as_path()) == config_file => 0,
        Place::File { .. } => 1,
        Place::Variable(_) => 2,
        Place::Argument | Place::Default => 3,
    }
}

fn one_line(text: &str) -> String {
    OneLine(text).to_string()
}
