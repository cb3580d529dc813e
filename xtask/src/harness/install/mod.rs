//! Installs the programs and libraries that steps need: packages from Debian, conda-forge, PyPI and Maven.
//!
//! Everything is installed in the target folder, except for Debian packages.

pub(crate) mod downloads;
pub(crate) mod earlier;
mod need;

use std::collections::BTreeSet;
use std::env;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};

use anyhow::{Context as _, Result, bail, ensure};
use zebu_testkit::workspace::Workspace;

pub use self::need::Need;
use super::context::Context;

/// The versions are pinned because newer releases may report more problems.
pub(crate) const LINTERS: &[&str] = &["ruff==0.17.9", "mypy==2.5.0"];
/// pytest with kazoo. The step `dist` has the same packages, so they are installed only once.
pub(crate) const PYTEST: &[&str] = &["kazoo==2.11.0", "mypy==2.5.0", "pytest==9.2.0", "ruff==0.17.9"];
/// The second package is ClickHouse itself, of which the first accepts many releases.
pub(crate) const CHDB: &[&str] = &["chdb==4.6.0", "chdb-core==26.12.0"];
/// ClickHouse 25.8, whose library is a whole server. The module is never imported, so it needs none of its dependencies.
pub(crate) const CLICKHOUSE: &[&str] = &["chdb==3.7.2", "--no-deps"];
pub(crate) const ACTIONLINT: Program = Program("actionlint", "actionlint=1.7.12");
pub(crate) const HELM: Program = Program("helm", "kubernetes-helm=4.2.0");
pub(crate) const MINIO: Program = Program("minio", "minio-server=2025.01.20");
/// The Debian package of a registry for images, and its program.
const REGISTRY: &str = "docker-registry";
/// Debian's kernel for virtual machines. The package depends on the one with the current version.
const KERNEL: &str = "linux-image-cloud-amd64";
/// Marks an environment as complete. It cannot be renamed instead, because it contains its own path.
const COMPLETE: &str = ".complete";

/// The name of a program, and the conda-forge package that is installed if `PATH` has no such program.
pub(crate) struct Program(&'static str, &'static str);

impl Program {
    fn is_present(&self, workspace: &Workspace) -> bool {
        find(self.0).is_some() || is_installed(workspace, &[self.1])
    }

    /// Installs the program unless it is there, and returns its path.
    pub(crate) fn install(&self, context: &Context) -> Result<PathBuf> {
        find(self.0).map_or_else(|| Ok(conda(context, &[self.1])?.join(self.0)), Ok)
    }
}

/// Installs as many of the missing requirements as it can.
///
/// # Errors
/// When something is still missing. The message names each thing, with the cause.
pub fn install(context: &Context, needs: &[Need]) -> Result<()> {
    let mut absent = BTreeSet::from_iter(needs.iter().copied());
    absent.retain(|need| !need.is_present(context.workspace()));
    let packages = absent.iter().flat_map(|need| need.packages());
    let mut failures = Vec::from_iter(install_packages(context, packages.copied().collect()).err());
    for need in absent {
        let outcome = need::install_rest(context, need).and_then(|()| {
            ensure!(need.is_present(context.workspace()), "still missing");
            Ok(())
        });
        failures.extend(outcome.context(need.what()).err());
    }
    let lines: Vec<String> = failures.iter().map(|failure| format!("\n{failure:#}")).collect();
    ensure!(lines.is_empty(), "not everything can be installed:{}", lines.concat());
    Ok(())
}

/// Names the missing requirements and what brings them. Returns `None` if all are installed.
pub fn missing(workspace: &Workspace, needs: &[Need]) -> Option<String> {
    let absent = needs.iter().filter(|need| !need.is_present(workspace));
    let names: Vec<String> = absent.map(|need| need.advice()).collect();
    (!names.is_empty()).then(|| names.join("; "))
}

/// Installs the missing programs from Debian. Each entry is a program, or the full path of a file, and its package.
///
/// # Errors
/// When the installation fails or needs root.
pub fn debian(context: &Context, programs: &[(&str, &str)]) -> Result<()> {
    let absent = programs.iter().filter(|(program, _)| find(program).is_none());
    install_packages(context, absent.map(|(_, package)| *package).collect())?;
    require(programs)
}

/// Checks for the same entries as [`debian`], but installs nothing.
///
/// # Errors
/// When programs are missing. The message names all of them.
pub fn require(programs: &[(&str, &str)]) -> Result<()> {
    let absent: BTreeSet<String> = programs
        .iter()
        .filter(|(program, _)| find(program).is_none())
        .map(|(program, package)| format!("\n  {program} (Debian package: {package})"))
        .collect();
    if !absent.is_empty() {
        bail!("install these missing programs first:{}", String::from_iter(absent));
    }
    Ok(())
}

/// Looks for a program in the folders of `PATH`. A full path only has to exist.
pub fn find(program: &str) -> Option<PathBuf> {
    env::split_paths(&env::var_os("PATH").unwrap_or_default())
        .map(|folder| folder.join(program))
        .find(|path| path.is_file())
}

/// Installs conda-forge packages (`name=version`) in the target folder, once. Returns the folder of their programs.
///
/// # Errors
/// When `micromamba` is missing or fails.
pub fn conda(context: &Context, packages: &[&str]) -> Result<PathBuf> {
    environment(context, "conda-forge", packages, |folder| {
        let micromamba = find("micromamba").context("the program micromamba is missing")?;
        let create = [
            "create",
            "--yes",
            "--override-channels",
            "--channel=conda-forge",
            "--prefix",
        ];
        context.run(Command::new(micromamba).args(create).arg(folder).args(packages))
    })
}

/// Installs PyPI packages (`name==version`) in the target folder, once. Returns the folder of their programs.
///
/// # Errors
/// When Python cannot create the environment, or pip cannot download a package.
pub fn pypi(context: &Context, packages: &[&str]) -> Result<PathBuf> {
    environment(context, "PyPI", packages, |folder| {
        context
            .run(Command::new("python3").args(["-m", "venv"]).arg(folder))
            .context("python3 with its module venv is needed (Debian package: python3-venv)")?;
        let install = ["install", "--disable-pip-version-check", "--no-compile"];
        context.run(Command::new(folder.join("bin/pip")).args(install).args(packages))
    })
}

/// Unpacks Debian's registry in the target folder, once, and returns its program. An installation of the package would
/// start a registry on all addresses of the machine.
pub(crate) fn registry(context: &Context) -> Result<PathBuf> {
    let programs = environment(context, "Debian", &[REGISTRY], |folder| {
        fs::create_dir(folder)?;
        let script = format!("apt-get download {REGISTRY} && dpkg-deb --extract ./*.deb . && mv usr/bin bin");
        context.run(Command::new("sh").args(["-c", &script]).current_dir(folder))
    })?;
    Ok(programs.join(REGISTRY))
}

/// Unpacks Debian's kernel in the target folder, once, and returns its root. An installation would change how this
/// machine boots.
pub(crate) fn kernel(context: &Context) -> Result<PathBuf> {
    environment(context, "Debian", &[KERNEL], |folder| {
        fs::create_dir(folder)?;
        let script = format!(
            "apt-get download $(apt-cache depends {KERNEL} | grep -o 'linux-image-[0-9].*') && dpkg-deb --extract ./*.deb . \
             && {{ [ -d lib ] || ln -s usr/lib lib; }} && /sbin/depmod -b . $(ls lib/modules)"
        );
        context.run(Command::new("sh").args(["-c", &script]).current_dir(folder))
    })?;
    Ok(folder_of(context.workspace(), &[KERNEL]))
}

/// Returns the folder of an environment, which is named after the packages and their versions.
fn folder_of(workspace: &Workspace, packages: &[&str]) -> PathBuf {
    let name = packages.join("-").replace("==", "-").replace('=', "-");
    workspace.target().join("tools").join(name)
}

fn is_installed(workspace: &Workspace, packages: &[&str]) -> bool {
    folder_of(workspace, packages).join(COMPLETE).exists()
}

/// Calls `create` unless an earlier call succeeded.
fn environment(
    context: &Context,
    registry: &str,
    packages: &[&str],
    create: impl FnOnce(&Path) -> Result<String>,
) -> Result<PathBuf> {
    let folder = folder_of(context.workspace(), packages);
    fs::create_dir_all(folder.parent().unwrap_or(&folder))?;
    // Steps run side by side, and may need the same packages.
    let lock = File::create(folder.with_added_extension("lock"))?;
    lock.lock()?;
    let complete = folder.join(COMPLETE);
    if !complete.exists() {
        let what = format!("{} from {registry}", packages.join(" "));
        context.announce(&format!("{what}, into {}", folder.display()));
        if folder.exists() {
            fs::remove_dir_all(&folder).with_context(|| format!("cannot remove {}", folder.display()))?;
        }
        create(&folder).with_context(|| format!("cannot install {what}"))?;
        File::create(complete)?;
    }
    Ok(folder.join("bin"))
}

/// Installs Debian packages in a single command.
fn install_packages(context: &Context, packages: BTreeSet<&str>) -> Result<()> {
    if packages.is_empty() {
        return Ok(());
    }
    let packages: Vec<&str> = packages.into_iter().collect();
    let list = packages.join(" ");
    ensure!(
        find("apt-get").is_some(),
        "install what Debian has in these packages: {list}"
    );
    if !rustix::process::geteuid().is_root() {
        bail!("run this first, as root: apt-get install --yes --no-install-recommends {list}");
    }
    // `apt-get update` does not wait for its lock, so steps that run side by side take turns.
    static APT: Mutex<()> = Mutex::new(());
    let _turn = APT.lock().unwrap_or_else(PoisonError::into_inner);
    context.announce(&format!("Debian packages: {list}"));
    // Wait for the package lock, which another process may hold for a while.
    let patience = "DPkg::Lock::Timeout=300";
    context.run(Command::new("apt-get").args(["-o", patience, "--quiet", "update"]))?;
    let mut command = Command::new("apt-get");
    command.env("DEBIAN_FRONTEND", "noninteractive");
    command
        .args(["-o", patience, "--quiet", "install", "--yes", "--no-install-recommends"])
        .args(packages);
    context.run(&mut command)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use zebu_testkit::java::JavaVersion;

    use super::*;

    #[test]
    fn each_pom_names_the_version_that_the_class_path_expects() {
        for (suite, version) in [("maven", JavaVersion::Maven39), ("java-clients", JavaVersion::Maven395)] {
            let expected = format!("<zookeeper.version>{}</zookeeper.version>", version.number());
            let pom = Workspace::locate().interop_source(suite).join("pom.xml");
            let text = fs::read_to_string(pom).unwrap();
            assert!(text.contains(&expected), "{text}");
        }
    }

    #[test]
    fn every_missing_program_is_named_with_its_package() {
        let error = require(&[("zebu-a", "one"), ("sh", "dash"), ("/zebu/b", "two")]).unwrap_err();
        assert_eq!(
            error.to_string(),
            "install these missing programs first:\n  /zebu/b (Debian package: two)\n  zebu-a (Debian package: one)"
        );
    }
}
