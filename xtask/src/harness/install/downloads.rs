//! Libraries that are downloaded into the target folder, and where suites find them.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};
use zebu_testkit::java::JavaVersion;
use zebu_testkit::workspace::Workspace;

use crate::harness::context::Context;

/// The accessibility checker's npm package. The version is pinned because newer releases may report more problems.
const CHECKER: &str = "axe-core@4.14.2";

/// Returns the folder with Curator, the tests of the Java clients and their dependencies.
pub(crate) fn java_client_libraries(workspace: &Workspace) -> PathBuf {
    workspace.interop_target("java-clients").join("libraries")
}

/// Returns the folder with Dubbo and its dependencies.
pub(crate) fn dubbo(workspace: &Workspace) -> PathBuf {
    workspace.interop_target("passwords").join("libraries")
}

/// Returns whether the libraries in `folder` are those that `interop/<suite>/pom.xml` lists now.
pub(super) fn has_libraries(workspace: &Workspace, suite: &str, folder: PathBuf) -> bool {
    let pom = |folder: PathBuf| fs::read(folder.join("pom.xml")).ok();
    pom(folder) == pom(workspace.interop_source(suite))
}

pub(super) fn install_maven_libraries(context: &Context, version: JavaVersion) -> Result<()> {
    let folder = version.maven_folder(context.workspace());
    let what = format!("Java ZooKeeper {}", version.number());
    copy_from_maven(context, &what, "maven", &folder, version)
}

/// Copies the libraries listed in `interop/<suite>/pom.xml` into a folder. The folder has a temporary name until the
/// copy is complete, so an interrupted download is not mistaken for a complete one.
pub(super) fn copy_from_maven(
    context: &Context,
    what: &str,
    suite: &str,
    folder: &Path,
    version: JavaVersion,
) -> Result<()> {
    let part = folder.with_extension("part");
    context.announce(&format!("{what} from Maven, into {}", folder.display()));
    for old in [&part, folder].into_iter().filter(|old| old.exists()) {
        fs::remove_dir_all(old).with_context(|| format!("cannot remove {}", old.display()))?;
    }
    let pom = context.workspace().interop_source(suite).join("pom.xml");
    context.run(
        Command::new("mvn")
            .args(["--batch-mode", "--no-transfer-progress", "--file"])
            .arg(&pom)
            .arg("org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies")
            .args([
                "-DincludeScope=runtime".to_owned(),
                format!("-Dzookeeper.version={}", version.number()),
                format!("-DoutputDirectory={}", part.display()),
            ]),
    )?;
    fs::copy(pom, part.join("pom.xml")).context("cannot note what was copied")?;
    fs::rename(&part, folder).with_context(|| format!("cannot rename {}", part.display()))
}

/// Returns whether the Python environment exists and is complete.
pub(super) fn has_kazoo(workspace: &Workspace) -> bool {
    let Ok(wanted) = fs::read(requirements(workspace)) else {
        return false;
    };
    fs::read(installed_mark(workspace)).is_ok_and(|installed| installed == wanted)
}

/// Creates a Python environment with kazoo and its test dependencies, at the versions pinned in
/// `interop/kazoo/requirements.txt`.
pub(super) fn install_kazoo(context: &Context) -> Result<()> {
    let workspace = context.workspace();
    let venv = venv(workspace);
    context.announce(&format!("kazoo and its libraries, into {}", venv.display()));
    context.run(Command::new("python3").args(["-m", "venv", "--clear"]).arg(&venv))?;
    let pip = ["-m", "pip", "install", "--disable-pip-version-check", "--requirement"];
    context.run(Command::new(python(workspace)).args(pip).arg(requirements(workspace)))?;
    fs::copy(requirements(workspace), installed_mark(workspace)).context("cannot mark the environment as whole")?;
    Ok(())
}

fn venv(workspace: &Workspace) -> PathBuf {
    workspace.interop_target("venv")
}

/// Returns the Python that has kazoo.
pub(crate) fn python(workspace: &Workspace) -> PathBuf {
    venv(workspace).join("bin/python")
}

fn requirements(workspace: &Workspace) -> PathBuf {
    workspace.interop_source("kazoo").join("requirements.txt")
}

fn installed_mark(workspace: &Workspace) -> PathBuf {
    venv(workspace).join("requirements.txt")
}

/// Downloads the accessibility checker. It is a single file without dependencies.
pub(super) fn install_checker(context: &Context) -> Result<()> {
    let folder = context.workspace().interop_target("console");
    fs::create_dir_all(&folder).with_context(|| format!("cannot make {}", folder.display()))?;
    context.announce(&format!("{CHECKER} from npm, into {}", folder.display()));
    let packed = context.run(
        Command::new("npm")
            .args(["pack", "--silent", CHECKER])
            .current_dir(&folder),
    )?;
    let archive = packed.lines().last().context("npm has packed nothing")?;
    let unpack = ["--strip-components=1", "-xzf", archive, "package/axe.min.js"];
    context.run(Command::new("tar").args(unpack).current_dir(&folder))?;
    Ok(())
}

pub(crate) fn checker(workspace: &Workspace) -> PathBuf {
    workspace.interop_target("console").join("axe.min.js")
}

/// Returns the folder with the `node_modules` of ESLint and tsc.
pub(crate) fn script_linters(workspace: &Workspace) -> PathBuf {
    workspace.interop_target("console-lint")
}

fn script_linters_lock(workspace: &Workspace) -> PathBuf {
    workspace.interop_source("console").join("lint/package-lock.json")
}

pub(super) fn has_script_linters(workspace: &Workspace) -> bool {
    let installed = fs::read(script_linters(workspace).join("installed.json")).ok();
    installed.is_some() && installed == fs::read(script_linters_lock(workspace)).ok()
}

/// Installs the versions that the lock file pins. That file names no registry, so npm uses the one that it is configured for.
pub(super) fn install_script_linters(context: &Context) -> Result<()> {
    let (folder, lock) = (
        script_linters(context.workspace()),
        script_linters_lock(context.workspace()),
    );
    fs::create_dir_all(&folder).with_context(|| format!("cannot make {}", folder.display()))?;
    context.announce(&format!("ESLint and tsc from npm, into {}", folder.display()));
    for name in ["package.json", "package-lock.json"] {
        fs::copy(lock.with_file_name(name), folder.join(name)).with_context(|| format!("cannot copy {name}"))?;
    }
    let install = ["ci", "--include=dev", "--ignore-scripts", "--no-audit", "--no-fund"];
    context.run(Command::new("npm").args(install).current_dir(&folder))?;
    fs::copy(lock, folder.join("installed.json")).context("cannot mark the installation as whole")?;
    Ok(())
}

/// Returns the folder where [`install_c_library`] puts the C client's source.
pub(crate) fn c_library(workspace: &Workspace) -> PathBuf {
    workspace.interop_target("c-client").join("source")
}

/// Returns a `deb-src` line for the archive from which apt would install `zookeeper`.
fn source_list(context: &Context) -> Result<String> {
    let candidate = context.run(Command::new("apt-cache").args(["show", "--no-all-versions", "zookeeper"]))?;
    let versions = context.run(Command::new("apt-cache").args(["madison", "zookeeper"]))?;
    source_line(&candidate, &versions).with_context(|| {
        format!("no archive has the `zookeeper` that apt has chosen; run `apt-get update`\n{versions}")
    })
}

/// `candidate` is the record of a package. `versions` has rows such as
/// `zookeeper | 3.8.0-11 | ADDRESS bookworm-security/main amd64 Packages`. The suite must come from there, because the
/// security archive has none with the plain name of the release.
fn source_line(candidate: &str, versions: &str) -> Option<String> {
    const KEYS: &str = "/usr/share/keyrings/debian-archive-keyring.gpg";
    let wanted = candidate.lines().find_map(|line| line.strip_prefix("Version: "))?;
    versions.lines().find_map(|row| {
        let [_, "|", version, "|", address, place, ..] = Vec::from_iter(row.split_whitespace())[..] else {
            return None;
        };
        let (suite, component) = place.rsplit_once('/')?;
        (version == wanted).then(|| format!("deb-src [signed-by={KEYS}] {address} {suite} {component}\n"))
    })
}

/// Downloads Debian's ZooKeeper source package. Leaves the system's own package lists unchanged.
pub(super) fn install_c_library(context: &Context) -> Result<()> {
    let workspace = context.workspace();
    let folder = workspace.interop_target("c-client");
    let lists = folder.join("lists");
    fs::create_dir_all(lists.join("partial")).with_context(|| format!("cannot make {}", lists.display()))?;
    let sources = folder.join("sources");
    fs::create_dir_all(&sources).with_context(|| format!("cannot make {}", sources.display()))?;
    fs::write(sources.join("source.list"), source_list(context)?).context("cannot write a list for apt-get")?;

    let apt_get = |action: &[&str]| {
        let mut command = Command::new("apt-get");
        command.args(["--quiet", "-o", "Dir::Etc::sourcelist=/dev/null"]);
        for (option, value) in [
            ("Dir::Etc::sourceparts", &sources),
            ("Dir::State::lists", &lists),
            ("Dir::Cache", &folder),
        ] {
            command.arg("-o").arg(format!("{option}={}", value.display()));
        }
        command.args(action).current_dir(&folder);
        context.run(&mut command)
    };
    apt_get(&["update"])?;
    apt_get(&["source", "--download-only", "zookeeper"])?;
    let unpacked = folder.join("part");
    if unpacked.exists() {
        fs::remove_dir_all(&unpacked).with_context(|| format!("cannot remove {}", unpacked.display()))?;
    }
    let description = fs::read_dir(&folder)?.filter_map(Result::ok).map(|entry| entry.path());
    let description = description
        .filter(|path| path.extension().is_some_and(|extension| extension == "dsc"))
        .max();
    let description = description.context("apt-get has brought no description of the source package")?;
    context.run(Command::new("dpkg-source").arg("-x").arg(description).arg(&unpacked))?;
    fs::rename(&unpacked, c_library(workspace)).context("cannot rename the source of the C client")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sources_come_from_the_archive_of_the_chosen_version() {
        let versions = "\
 zookeeper | 3.8.0-11+deb12u2 | http://mirror.example/debian bookworm/main amd64 Packages
 zookeeper | 3.8.0-11+deb12u1 | http://mirror.example/debian-security bookworm-security/main amd64 Packages
 zookeeper | 3.4.13-2+deb10u1 | mirror+file:/etc/apt/security.list buster/updates/main amd64 Packages
";
        let archive = |version: &str| {
            let line = source_line(&format!("Package: zookeeper\nVersion: {version}\n"), versions)?;
            Some(line.split_once("] ")?.1.to_owned())
        };
        for (version, expected) in [
            ("3.8.0-11+deb12u2", "http://mirror.example/debian bookworm main\n"),
            (
                "3.8.0-11+deb12u1",
                "http://mirror.example/debian-security bookworm-security main\n",
            ),
            (
                "3.4.13-2+deb10u1",
                "mirror+file:/etc/apt/security.list buster/updates main\n",
            ),
        ] {
            assert_eq!(archive(version).unwrap(), expected);
        }
        assert_eq!(archive("3.8.0-11"), None);
    }
}
