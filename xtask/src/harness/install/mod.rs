//! Installs the programs and libraries that steps need: packages from Debian, conda-forge, PyPI and Maven.
//!
//! Everything is installed in the target folder, except for Debian packages.

use std::collections::BTreeSet;
use std::env;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Mutex, PoisonError};

use anyhow::{Context as _, Result, bail};

use crate::harness::context::{Context, Tally};
use crate::suites::clients::{examples, java_clients, kazoo, secure_clients};
use crate::suites::product::console;
use zebu_testkit::java::JavaVersion;
use zebu_testkit::workspace::Workspace;

/// The releases of [`Need::MavenZooKeeper`].
const RELEASES_39: [JavaVersion; 2] = [JavaVersion::Maven39, JavaVersion::Maven396];

/// Software that a test step requires in addition to the Rust toolchain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Need {
    /// The toolchain's formatter.
    Rustfmt,
    /// The toolchain's linter.
    Clippy,
    /// A JDK: `java` and `javac`.
    Java,
    /// Debian's Java ZooKeeper 3.8.0 with its libraries.
    DebianZooKeeper,
    /// The C client library with its headers, and a C compiler.
    CClient,
    /// The Go toolchain.
    Go,
    /// The `ss` tool, which lists sockets.
    Iproute2,
    /// Maven itself.
    Maven,
    /// The tested 3.9 releases of Java ZooKeeper and their libraries, downloaded from Maven.
    MavenZooKeeper,
    /// The newest Java ZooKeeper 3.8 and its libraries, downloaded from Maven.
    MavenZooKeeper38,
    /// The Java client and Curator test suites and their dependencies, from Maven.
    JavaClientTests,
    /// The `strace` tool, which records system calls.
    Strace,
    /// Python 3 with its standard library.
    Python,
    /// ruff and mypy, in a Python environment.
    PythonLinters,
    /// Python's kazoo with its test suite.
    Kazoo,
    /// Chromium, and an accessibility checker for web pages.
    Browser,
    /// The MIT Kerberos KDC with its tools.
    Kdc,
    /// The Prometheus server with `promtool`.
    Prometheus,
    /// OpenSSL and the C client's source code, needed for TLS clients.
    SecureClients,
}

impl Need {
    /// Returns the name to show to users.
    pub fn what(self) -> &'static str {
        match self {
            Self::Rustfmt => "rustfmt",
            Self::Clippy => "clippy",
            Self::Java => "a JDK",
            Self::DebianZooKeeper => "Debian's ZooKeeper 3.8.0",
            Self::CClient => "ZooKeeper's C client and a C compiler",
            Self::SecureClients => "what C clients need for TLS",
            Self::Go => "Go",
            Self::Iproute2 => "iproute2",
            Self::Maven => "Maven",
            Self::MavenZooKeeper => "Java ZooKeeper 3.9 from Maven",
            Self::MavenZooKeeper38 => "the newest Java ZooKeeper 3.8 from Maven",
            Self::JavaClientTests => "the tests of the Java client and of Curator",
            Self::Strace => "strace",
            Self::Python => "Python 3",
            Self::PythonLinters => "ruff and mypy",
            Self::Kazoo => "Python's kazoo",
            Self::Kdc => "MIT's Kerberos",
            Self::Browser => "Chromium and axe-core",
            Self::Prometheus => "Prometheus",
        }
    }

    /// Returns whether the requirement is installed.
    pub fn is_present(self, workspace: &Workspace) -> bool {
        match self {
            Self::Rustfmt => answers("cargo", &["fmt", "--version"]),
            Self::Clippy => answers("cargo", &["clippy", "--version"]),
            Self::Java => answers("java", &["-version"]) && answers("javac", &["-version"]),
            Self::DebianZooKeeper => ["zookeeper.jar", "slf4j-simple.jar"]
                .iter()
                .all(|jar| Path::new("/usr/share/java").join(jar).exists()),
            Self::CClient => Path::new("/usr/include/zookeeper/zookeeper.h").exists() && answers("cc", &["--version"]),
            Self::SecureClients => {
                Path::new("/usr/include/openssl/ssl.h").exists()
                    && answers("cc", &["--version"])
                    && answers("openssl", &["version"])
                    && secure_clients::is_installed(workspace)
            }
            Self::Go => answers("go", &["version"]),
            Self::Iproute2 => answers("ss", &["--version"]),
            Self::Maven => answers("mvn", &["--version"]),
            Self::MavenZooKeeper => RELEASES_39
                .iter()
                .all(|version| version.maven_folder(workspace).exists()),
            Self::MavenZooKeeper38 => JavaVersion::Maven38.maven_folder(workspace).exists(),
            Self::JavaClientTests => java_clients::libraries(workspace).exists(),
            Self::Strace => answers("strace", &["--version"]),
            Self::Python => answers("python3", &["--version"]),
            Self::PythonLinters => examples::is_installed(workspace),
            Self::Kazoo => kazoo::is_installed(workspace),
            Self::Browser => answers("chromium", &["--version"]) && console::is_installed(workspace),
            Self::Kdc => ["/usr/sbin/krb5kdc", "/usr/sbin/kadmin.local", "/usr/bin/kinit"]
                .iter()
                .all(|program| Path::new(program).exists()),
            Self::Prometheus => answers("prometheus", &["--version"]) && answers("promtool", &["--version"]),
        }
    }

    /// Returns the Debian packages that provide this requirement or are needed to install it.
    fn packages(self) -> &'static [&'static str] {
        match self {
            Self::Rustfmt | Self::Clippy => &[],
            Self::Java => &["default-jdk-headless"],
            Self::DebianZooKeeper => &[
                "zookeeper",
                "zookeeper-bin",
                "libslf4j-java",
                "libnetty-java",
                "libservlet-api-java",
            ],
            Self::CClient => &["libzookeeper-mt-dev", "gcc", "libc6-dev"],
            Self::SecureClients => &["dpkg-dev", "libssl-dev", "openssl", "gcc", "libc6-dev"],
            Self::Go => &["golang-go"],
            Self::Iproute2 => &["iproute2"],
            Self::Strace => &["strace"],
            Self::Python => &["python3"],
            Self::PythonLinters => {
                if answers("python3", &["-c", "import venv, ensurepip"]) {
                    &[]
                } else {
                    &["python3", "python3-venv"]
                }
            }
            Self::Browser => {
                if answers("npm", &["--version"]) {
                    &["chromium"]
                } else {
                    &["chromium", "npm"]
                }
            }
            Self::Kdc => &["krb5-kdc", "krb5-admin-server", "krb5-user"],
            Self::Prometheus => &["prometheus"],
            Self::Maven | Self::MavenZooKeeper | Self::MavenZooKeeper38 | Self::JavaClientTests => {
                if answers("mvn", &["--version"]) {
                    &[]
                } else {
                    &["maven"]
                }
            }
            // Two of the Python packages are built from source, which needs a C compiler and the Kerberos headers.
            Self::Kazoo => {
                if answers("python3", &["-c", "import venv, ensurepip"])
                    && answers("cc", &["--version"])
                    && answers("krb5-config", &["--version"])
                {
                    &[]
                } else {
                    &[
                        "python3",
                        "python3-venv",
                        "python3-dev",
                        "gcc",
                        "libc6-dev",
                        "libkrb5-dev",
                    ]
                }
            }
        }
    }
}

/// Installs the missing requirements. Runs no checks, so the returned pass and fail counts are zero.
///
/// # Errors
/// When an installation fails. If Debian packages must be installed as root, the message gives the command to run.
pub fn install(context: &Context, needs: &BTreeSet<Need>) -> Result<Tally> {
    let absent: Vec<Need> = needs
        .iter()
        .copied()
        .filter(|need| !need.is_present(context.workspace()))
        .collect();
    for need in needs {
        let state = if absent.contains(need) {
            "to be installed"
        } else {
            "there"
        };
        context.announce(&format!("{}: {state}", need.what()));
    }
    let packages = absent.iter().flat_map(|need| need.packages());
    install_packages(context, packages.copied().collect())?;
    for need in &absent {
        install_rest(context, *need).with_context(|| format!("cannot install {}", need.what()))?;
        if !need.is_present(context.workspace()) {
            bail!("{} is still missing after its installation", need.what());
        }
    }
    Ok(Tally::default())
}

/// Returns the names of the missing requirements, or `None` if all are installed.
pub fn missing(workspace: &Workspace, needs: &[Need]) -> Option<String> {
    let names: Vec<&str> = needs
        .iter()
        .filter(|need| !need.is_present(workspace))
        .map(|need| need.what())
        .collect();
    (!names.is_empty()).then(|| names.join(", "))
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

/// Returns the path of a program: the one in `PATH`, or else the one of a conda-forge package.
///
/// # Errors
/// When the program is missing and cannot be installed.
pub fn program(context: &Context, name: &str, conda_package: &str) -> Result<PathBuf> {
    if let Some(path) = find(name) {
        return Ok(path);
    }
    let folder = conda(context, &[conda_package]).with_context(|| format!("the program {name} is missing"))?;
    Ok(folder.join(name))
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

/// Calls `create` unless an earlier call succeeded. The folder is named after the packages and their versions.
fn environment(
    context: &Context,
    registry: &str,
    packages: &[&str],
    create: impl FnOnce(&Path) -> Result<String>,
) -> Result<PathBuf> {
    let name = packages.join("-").replace("==", "-").replace('=', "-");
    let tools = context.workspace().target().join("tools");
    fs::create_dir_all(&tools).with_context(|| format!("cannot make {}", tools.display()))?;
    // Steps run side by side, and may need the same packages.
    let lock = File::create(tools.join(format!("{name}.lock")))?;
    lock.lock()?;
    let folder = tools.join(name);
    // An environment contains its own path, so it cannot be renamed when it is complete.
    let complete = folder.join(".complete");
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

/// Installs a requirement that is not available as a Debian package.
fn install_rest(context: &Context, need: Need) -> Result<()> {
    match need {
        Need::Rustfmt => rustup(context, "rustfmt"),
        Need::Clippy => rustup(context, "clippy"),
        Need::MavenZooKeeper => RELEASES_39
            .into_iter()
            .filter(|version| !version.maven_folder(context.workspace()).exists())
            .try_for_each(|version| install_maven_libraries(context, version)),
        Need::MavenZooKeeper38 => install_maven_libraries(context, JavaVersion::Maven38),
        Need::JavaClientTests => {
            let folder = java_clients::libraries(context.workspace());
            copy_from_maven(context, need.what(), "java-clients", &folder, JavaVersion::Maven39)
        }
        Need::PythonLinters => examples::install(context),
        Need::Kazoo => kazoo::install(context),
        Need::SecureClients => secure_clients::install(context),
        Need::Browser => console::install(context),
        Need::Java
        | Need::DebianZooKeeper
        | Need::CClient
        | Need::Go
        | Need::Iproute2
        | Need::Maven
        | Need::Strace
        | Need::Python
        | Need::Kdc
        | Need::Prometheus => Ok(()),
    }
}

fn rustup(context: &Context, component: &str) -> Result<()> {
    context.announce(&format!("rustup component {component}"));
    context.run(Command::new("rustup").args(["component", "add", component]))?;
    Ok(())
}

fn install_maven_libraries(context: &Context, version: JavaVersion) -> Result<()> {
    let folder = version.maven_folder(context.workspace());
    let what = format!("Java ZooKeeper {}", version.number());
    copy_from_maven(context, &what, "maven", &folder, version)
}

/// Copies the libraries listed in `interop/<suite>/pom.xml` into a folder. The folder has a temporary name until the
/// copy is complete, so an interrupted download is not mistaken for a complete one.
fn copy_from_maven(context: &Context, what: &str, suite: &str, folder: &Path, version: JavaVersion) -> Result<()> {
    let part = folder.with_extension("part");
    context.announce(&format!("{what} from Maven, into {}", folder.display()));
    if part.exists() {
        fs::remove_dir_all(&part).with_context(|| format!("cannot remove {}", part.display()))?;
    }
    let pom = context.workspace().interop_source(suite).join("pom.xml");
    context.run(
        Command::new("mvn")
            .args(["--batch-mode", "--no-transfer-progress", "--file"])
            .arg(pom)
            .arg("org.apache.maven.plugins:maven-dependency-plugin:3.6.1:copy-dependencies")
            .args([
                "-DincludeScope=runtime".to_owned(),
                format!("-Dzookeeper.version={}", version.number()),
                format!("-DoutputDirectory={}", part.display()),
            ]),
    )?;
    fs::rename(&part, folder).with_context(|| format!("cannot rename {}", part.display()))
}

/// Returns whether the program can be started and exits successfully.
fn answers(program: &str, arguments: &[&str]) -> bool {
    Command::new(program)
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status()
        .is_ok_and(|status| status.success())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_pom_names_the_version_that_the_class_path_expects() {
        let expected = format!(
            "<zookeeper.version>{}</zookeeper.version>",
            JavaVersion::Maven39.number()
        );
        for suite in ["maven", "java-clients"] {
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

    #[test]
    fn a_missing_program_does_not_answer() {
        assert!(!answers("zebu-no-such-program", &[]));
        assert!(answers("true", &[]));
        assert!(!answers("false", &[]));
    }
}
