//! Tests for complete configurations, grouped by subject.

use std::path::Path;

use crate::{Config, SystemProperties};

mod directories;
mod explanation;
mod files;
mod inventory;
mod lenient;
mod operators;
mod places;
mod protection;
mod random;
mod reference;
mod refusals;
mod security;
mod shell_files;
mod values;

/// Result of loading a configuration file. The notices include only the file name, not the directory.
pub(crate) struct Loaded {
    pub(crate) config: Config,
    pub(crate) notices: Vec<String>,
}

/// Loads `text` as `zoo.cfg`.
fn load(text: &str) -> Loaded {
    load_with(text, &SystemProperties::default())
}

fn load_with(text: &str, properties: &SystemProperties) -> Loaded {
    try_load(text, properties).unwrap_or_else(|error| panic!("{error}"))
}

/// Lines that are required in every configuration file.
const MINIMUM: &str = "clientPort=2181\ndataDir=/d\n";

/// Loads a configuration file that consists of the lines in `MINIMUM` followed by `text`.
fn load_lines(text: &str) -> Loaded {
    load(&format!("{MINIMUM}{text}"))
}

/// Loads a configuration file that consists of the lines in `MINIMUM` followed by `text`, and returns the resulting
/// error.
fn refusal(text: &str) -> String {
    whole_refusal(&format!("{MINIMUM}{text}"))
}

fn whole_refusal(text: &str) -> String {
    match try_load(text, &SystemProperties::default()) {
        Ok(_) => panic!("{text:?} was taken"),
        Err(error) => error,
    }
}

fn try_load(text: &str, properties: &SystemProperties) -> Result<Loaded, String> {
    let (loaded, dir) = in_file(text, |path| Config::load(Some(path), properties));
    let (config, notices) = loaded.map_err(|error| strip(&error.to_string(), &dir))?;
    Ok(Loaded {
        config,
        notices: notices.iter().map(|notice| strip(&notice.to_string(), &dir)).collect(),
    })
}

/// Calls `load` with a file that contains `text`. Returns the result and the file's directory.
fn in_file<T>(text: &str, load: impl FnOnce(&Path) -> T) -> (T, String) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("zoo.cfg");
    std::fs::write(&path, text).expect("a new file");
    (load(&path), format!("{}/", dir.path().display()))
}

fn strip(text: &str, dir: &str) -> String {
    text.replace(dir, "")
}
