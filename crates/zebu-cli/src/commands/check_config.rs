//! `zebu check-config`: explains a configuration file line by line, and checks whether a server would start with it.

use std::fmt::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use serde_json::{Value, json};
use zebu_server::config::{Config, ExplainedSetting, Explanation, Level, Place, SettingState, explain};

use crate::common::exit_codes;
use crate::common::json::escaped;
use crate::common::log::Written;
use crate::common::options::{Defines, Outcome, ReportOptions};
use crate::common::output;
use crate::common::temporary;
use crate::common::text::one_line;

/// Explain a configuration file line by line, and check whether a server would start with it.
///
/// The command reads everything that `zebu serve FILE` would read. Besides the file itself, it reads the list of
/// servers, the file myid, and the files for TLS and logins. It also reads the JVM options of a Java installation, from
/// environment variables and from the files java.env and zookeeper-env.sh. The command starts no server, and changes
/// nothing.
#[derive(Args)]
#[command(after_help = exit_codes::help("Examples:
  zebu check-config /etc/zookeeper/conf/zoo.cfg
  zebu check-config --quiet zoo.cfg              # only warnings and errors
  zebu check-config --strict --quiet zoo.cfg     # for scripts: an unknown key is a failure too
  zebu check-config --json zoo.cfg | jq '.settings[] | select(.state != \"in force\")'

The command never prints passwords. It also hides the value of any key that it does not know, because that value could
be a password.

This command does not check ports or data. Use `zebu doctor` for that.", &CODES))]
pub(crate) struct CheckConfig {
    /// Configuration file (zoo.cfg).
    #[arg(value_name = "FILE")]
    config: PathBuf,
    #[command(flatten)]
    defines: Defines,
    #[command(flatten)]
    report: ReportOptions,
}

pub(crate) const CODES: [(u8, &str); 4] = [
    (Outcome::Fine as u8, "a server with this configuration starts"),
    (
        Outcome::HasProblems as u8,
        "a server would refuse to start, for the reasons in the `error:` lines",
    ),
    exit_codes::INVALID_ARGUMENTS,
    (
        Outcome::HasWarnings as u8,
        "a server would start, but there are warnings (only with --strict)",
    ),
];

impl CheckConfig {
    pub(crate) fn run(&self) -> ExitCode {
        let checked = Checked::new(explain(Some(&self.config), &self.defines.properties()));
        let text = match self.report.json {
            true => checked.json(self.report.quiet),
            false => checked.text(self.report.quiet),
        };
        output::conclude(text.as_bytes(), checked.outcome(self.report.strict) as u8)
    }
}

/// The result of checking a configuration: the annotated settings, any errors, and any warnings about referenced files.
struct Checked {
    explanation: Explanation,
    /// Errors that would prevent a server from starting with this configuration.
    errors: Vec<String>,
    /// Warnings about key stores and other files.
    file_warnings: Vec<String>,
}

impl Checked {
    fn new(explanation: Explanation) -> Self {
        let mut errors: Vec<String> = explanation
            .errors
            .iter()
            .map(|error| one_line(&error.to_string()))
            .collect();
        let mut file_warnings = Vec::new();
        if let Some(config) = &explanation.config {
            let (checked, warnings) = with_warnings(|| zebu_server::check_files(config));
            errors.extend(checked.err().map(|error| one_line(&error.to_string())));
            file_warnings = warnings;
            let facts = temporary::directories(config).into_iter();
            file_warnings.extend(facts.map(|fact| format!("{fact}; {}", temporary::ADVICE)));
        }
        Self {
            explanation,
            errors,
            file_warnings,
        }
    }

    fn outcome(&self, is_strict: bool) -> Outcome {
        let of_settings = self.explanation.settings.iter().flat_map(|setting| &setting.notes);
        let mut levels = of_settings
            .map(|(level, _)| *level)
            .chain(self.explanation.notices.iter().map(|notice| notice.level()));
        if !self.errors.is_empty() {
            Outcome::HasProblems
        } else if is_strict && (levels.any(|level| level == Level::Warning) || !self.file_warnings.is_empty()) {
            Outcome::HasWarnings
        } else {
            Outcome::Fine
        }
    }

    fn settings(&self, is_quiet: bool) -> impl Iterator<Item = &ExplainedSetting> {
        let needs_attention = |setting: &&ExplainedSetting| {
            let mut levels = setting.notes.iter().map(|(level, _)| *level);
            setting.state == SettingState::Refused || levels.any(|level| level == Level::Warning)
        };
        let settings = self.explanation.settings.iter();
        settings.filter(move |setting| !is_quiet || needs_attention(setting))
    }

    /// Returns the messages that are not about a particular setting, each with its severity.
    fn notes(&self, is_quiet: bool) -> impl Iterator<Item = (Level, String)> {
        let notices = self.explanation.notices.iter();
        let notices = notices.map(|notice| (notice.level(), one_line(&notice.to_string())));
        let defaults = self.explanation.defaults_of_java.iter();
        let defaults = defaults.map(|text| (Level::Info, text.clone()));
        let warnings = self.file_warnings.iter().map(|text| (Level::Warning, text.clone()));
        let all = notices.chain(defaults).chain(warnings);
        all.filter(move |(level, _)| !is_quiet || *level == Level::Warning)
    }

    // Writing to a string cannot fail, so the results of `writeln!` are ignored.
    fn text(&self, is_quiet: bool) -> String {
        let mut text = String::new();
        let mut heading = String::new();
        for setting in self.settings(is_quiet) {
            let (place, line) = place(&setting.place);
            if place != heading {
                let _ = writeln!(text, "{place}");
                heading = place;
            }
            let line = line.map_or_else(String::new, |line| line.to_string());
            let value = setting.value.as_deref().unwrap_or("...");
            let _ = writeln!(text, "{line:>5}  {}={value}", setting.key);
            for line in effect(setting) {
                let _ = writeln!(text, "         {line}");
            }
        }
        if !text.is_empty() {
            text.push('\n');
        }
        for (level, note) in self.notes(is_quiet) {
            let _ = writeln!(text, "{}: {note}", name(level));
        }
        for error in &self.errors {
            let _ = writeln!(text, "error: {error}");
        }
        match &self.explanation.config {
            Some(config) if self.errors.is_empty() => {
                let _ = writeln!(text, "a server with this configuration starts: {}", summary(config));
            }
            _ => text.push_str("a server with this configuration does not start\n"),
        }
        text
    }

    fn json(&self, is_quiet: bool) -> String {
        let note = |level: Level, text: &str| json!({ "level": name(level), "text": text });
        let setting = |setting: &ExplainedSetting| {
            let (source, line) = place(&setting.place);
            let notes = setting.notes.iter().map(|(level, text)| note(*level, text));
            json!({
                "source": source,
                "line": line,
                "key": setting.key,
                "value": setting.value,
                "state": setting.state.name(),
                "inForce": setting.in_force,
                "unit": Some(setting.unit).filter(|unit| !unit.is_empty()),
                "meaning": setting.meaning,
                "notes": notes.collect::<Vec<_>>(),
            })
        };
        let document = json!({
            "starts": self.errors.is_empty(),
            "errors": self.errors,
            "settings": self.settings(is_quiet).map(setting).collect::<Vec<Value>>(),
            "notes": self.notes(is_quiet).map(|(level, text)| note(level, &text)).collect::<Vec<Value>>(),
        });
        escaped(format_args!("{document:#}\n"))
    }
}

/// Returns the lines describing a setting's effect: its effective value, what that value means, and any notes.
fn effect(setting: &ExplainedSetting) -> Vec<String> {
    let notes = setting
        .notes
        .iter()
        .map(|(level, text)| format!("{}: {text}", name(*level)));
    if setting.state != SettingState::InForce {
        return std::iter::once(setting.state.name().to_owned()).chain(notes).collect();
    }
    // Show the effective value only if it has a unit or differs from the value in the file.
    let in_force = setting.in_force.as_ref();
    let value = in_force.filter(|value| !setting.unit.is_empty() || setting.value.as_ref() != Some(value));
    let value = value.map(|value| format!("{value} {}", setting.unit).trim_end().to_owned());
    let meaning = setting.meaning.as_deref().map(conditional);
    let effect = match (value, meaning) {
        (Some(value), Some(meaning)) => Some(format!("{value} ({meaning})")),
        (value, meaning) => value.or(meaning),
    };
    effect.into_iter().chain(notes).collect()
}

/// Rewords a setting's description from `true: TLS is used` to `if true, TLS is used`. The first form would be
/// misleading if the setting is currently false.
fn conditional(meaning: &str) -> String {
    let condition = ["true", "false", "yes", "no"].into_iter().find_map(|word| {
        let effect = meaning.strip_prefix(word)?.strip_prefix(": ")?;
        Some(format!("if {word}, {effect}"))
    });
    condition.unwrap_or_else(|| meaning.to_owned())
}

/// Summarizes a valid configuration in one line.
fn summary(config: &Config) -> String {
    let mut parts = Vec::new();
    if let Some(listen) = config.client {
        parts.push(format!("clients at {listen}"));
    }
    if let Some(listen) = config.secure_client {
        parts.push(format!("clients with TLS at {listen}"));
    }
    parts.push(format!("data in {}", one_line(&config.data_dir.display().to_string())));
    parts.push(match (config.is_distributed(), config.server_id) {
        (true, Some(sid)) => format!(
            "server {sid} of an ensemble with {} voters",
            config.ensemble.membership.participants().count()
        ),
        _ => "standalone".to_owned(),
    });
    parts.join(", ")
}

/// Returns where a setting came from, with the line number if it came from a file.
fn place(place: &Place) -> (String, Option<u32>) {
    match place {
        Place::File { path, line } => (one_line(&path.display().to_string()), Some(*line)),
        other => (other.to_string(), None),
    }
}

const fn name(level: Level) -> &'static str {
    match level {
        Level::Info => "note",
        Level::Warning => "warning",
    }
}

/// Runs a function, and returns the warnings that it logs.
fn with_warnings<T>(run: impl FnOnce() -> T) -> (T, Vec<String>) {
    let lines = Written::default();
    let writer = lines.clone();
    let subscriber = tracing_subscriber::fmt()
        .with_max_level(tracing::Level::WARN)
        .with_level(false)
        .with_target(false)
        .with_ansi(false)
        .without_time()
        .with_writer(move || writer.clone())
        .finish();
    let result = tracing::subscriber::with_default(subscriber, run);
    (result, lines.text().lines().map(|line| one_line(line.trim())).collect())
}
