//! The workspace's packages, as reported by `cargo metadata`, and the project's files.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use zebu_testkit::workspace::Workspace;

/// Folders that hold no project files: git's own folder, and those created by building or running the code.
const MADE: [&str; 4] = [".git", "target", "zebu-data", "__pycache__"];
/// Folders that the fuzzer creates inside `fuzz`.
const MADE_BY_FUZZ: [&str; 2] = ["artifacts", "coverage"];

/// Returns the workspace root.
pub(crate) fn root() -> PathBuf {
    Workspace::locate().root().to_path_buf()
}

/// A workspace package, or the separate package that holds the fuzz targets.
#[derive(Debug)]
pub(crate) struct Package {
    pub(crate) name: String,
    /// The folder that contains the package's manifest.
    pub(crate) folder: PathBuf,
    /// The root source file of each library, program, test, benchmark and example, such as `src/lib.rs`.
    pub(crate) roots: Vec<PathBuf>,
    pub(crate) dependencies: Vec<Dependency>,
}

/// A dependency as declared in the manifest.
#[derive(Debug)]
pub(crate) struct Dependency {
    pub(crate) name: String,
    /// Whether only tests and benchmarks use the dependency.
    pub(crate) for_tests: bool,
    /// Whether the dependency's default features are enabled.
    pub(crate) default_features: bool,
    pub(crate) features: Vec<String>,
    /// Whether the dependency is a crate in this workspace.
    pub(crate) ours: bool,
}

/// Returns all packages: the workspace members, plus the fuzz package if it exists.
pub(crate) fn packages() -> Vec<Package> {
    let mut packages = metadata(&root().join("Cargo.toml"));
    let fuzz = root().join("fuzz/Cargo.toml");
    if fuzz.exists() {
        packages.extend(metadata(&fuzz));
    }
    packages
}

fn metadata(manifest: &Path) -> Vec<Package> {
    let arguments = [
        "metadata",
        "--format-version",
        "1",
        "--no-deps",
        "--offline",
        "--manifest-path",
    ];
    let text = cargo(Command::new(env!("CARGO")).args(arguments).arg(manifest));
    let value: Value = serde_json::from_str(&text).unwrap();
    value["packages"].as_array().unwrap().iter().map(package).collect()
}

/// Runs cargo and returns its output.
#[track_caller]
pub(crate) fn cargo(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(
        output.status.success(),
        "{command:?}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    String::from_utf8(output.stdout).unwrap()
}

fn package(value: &Value) -> Package {
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let manifest = PathBuf::from(text(&value["manifest_path"]));
    Package {
        name: text(&value["name"]),
        folder: manifest.parent().unwrap().to_path_buf(),
        roots: value["targets"]
            .as_array()
            .unwrap()
            .iter()
            .map(|target| text(&target["src_path"]).into())
            .collect(),
        dependencies: value["dependencies"]
            .as_array()
            .unwrap()
            .iter()
            .map(dependency)
            .collect(),
    }
}

fn dependency(value: &Value) -> Dependency {
    let features = value["features"].as_array().unwrap();
    Dependency {
        name: value["name"].as_str().unwrap().to_owned(),
        for_tests: value["kind"] == "dev",
        default_features: value["uses_default_features"].as_bool().unwrap(),
        features: features
            .iter()
            .map(|feature| feature.as_str().unwrap().to_owned())
            .collect(),
        ours: value["path"].is_string(),
    }
}

/// Returns the sorted paths of all project files, relative to the workspace root.
pub(crate) fn files() -> Vec<PathBuf> {
    let mut files = Vec::new();
    walk(&root(), Path::new(""), &mut files);
    files.sort();
    files
}

fn walk(root: &Path, folder: &Path, files: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(root.join(folder)).unwrap() {
        let entry = entry.unwrap();
        let name = entry.file_name().into_string().unwrap();
        let path = folder.join(&name);
        let kind = entry.file_type().unwrap();
        let made = MADE.contains(&&*name) || (folder == Path::new("fuzz") && MADE_BY_FUZZ.contains(&&*name));
        if made {
            continue;
        }
        if kind.is_dir() {
            walk(root, &path, files);
        } else if kind.is_file() && path.extension().is_none_or(|extension| extension != "class") {
            files.push(path);
        }
    }
}

/// Parses a Rust file.
#[track_caller]
pub(crate) fn parse(file: &Path) -> syn::File {
    let text = fs::read_to_string(file).unwrap();
    syn::parse_file(&text).unwrap_or_else(|error| panic!("{}: {error}", file.display()))
}

/// Formats a path for messages: relative to the root if the path is inside it.
pub(crate) fn shown(path: &Path) -> String {
    path.strip_prefix(root()).unwrap_or(path).display().to_string()
}
