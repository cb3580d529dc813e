//! What steps need besides the Rust toolchain: how each thing is recognized, and where it comes from.

use std::fs::File;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::Result;
use zebu_testkit::ensemble::isolation;
use zebu_testkit::java::JavaVersion;
use zebu_testkit::workspace::Workspace;

use super::{
    ACTIONLINT, CHDB, CLICKHOUSE, HELM, KERNEL, LINTERS, MINIO, REGISTRY, downloads, earlier, find, is_installed,
    kernel, pypi, registry,
};
use crate::harness::context::Context;
use crate::harness::tools::{CARGO_DENY, COSIGN, MDBOOK, Tool, is_recent};

/// The releases of [`Need::MavenZooKeeper`].
const RELEASES_39: [JavaVersion; 2] = [JavaVersion::Maven39, JavaVersion::Maven395];

/// The programs of [`Need::ReleaseTools`].
const RELEASE_TOOLS: [Tool; 2] = [COSIGN, MDBOOK];

const ADVISORIES: &str = "https://github.com/RustSec/advisory-db";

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
    /// A C compiler.
    CCompiler,
    /// A C++ compiler, for libFuzzer.
    CppCompiler,
    /// The Go toolchain.
    Go,
    /// The `ss` tool, which lists sockets.
    Iproute2,
    /// curl.
    Curl,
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
    /// Python 3.
    Python,
    /// ruff and mypy, in a Python environment.
    PythonLinters,
    /// ClickHouse as a Python module, in an environment of its own.
    Chdb,
    /// A ClickHouse server, from an earlier release of that module.
    ClickHouse,
    /// Python's kazoo with its test suite.
    Kazoo,
    /// Chromium, and an accessibility checker for web pages.
    Browser,
    /// ESLint and TypeScript's compiler, from npm.
    ScriptLinters,
    /// Firefox ESR and nginx.
    FirefoxAndNginx,
    /// Dubbo and its dependencies, from Maven.
    Dubbo,
    /// The MIT Kerberos KDC with its tools.
    Kdc,
    /// The Prometheus server with `promtool`.
    Prometheus,
    /// OpenSSL and the C client's source code, needed for TLS clients.
    SecureClients,
    /// The linter of shell scripts.
    Shellcheck,
    /// The linter of GitHub's workflows.
    Actionlint,
    /// The programs that build Debian and RPM packages.
    Packagers,
    /// The checker of the dependencies' licences and advisories.
    CargoDeny,
    /// cosign and mdBook.
    ReleaseTools,
    /// Helm.
    Helm,
    /// MinIO, a store with the interface of S3.
    Minio,
    /// A registry for images, and skopeo as its client.
    Registry,
    /// QEMU for x86-64, Debian's kernel, and the programs that make a guest's files and its disk.
    Emulator,
    /// The right to make network, mount and process namespaces.
    Namespaces,
    /// The right to make tunnel devices, by which links are delayed.
    Tunnels,
    /// Root on Debian, and micromamba, with which a suite installs its own tools.
    Installer,
    /// The program of the release from which upgrades are tested.
    EarlierRelease,
    /// A connection to GitHub, which has the database of advisories.
    Advisories,
}

impl Need {
    /// Returns the name to show to users.
    pub fn what(self) -> &'static str {
        match self {
            Self::Rustfmt => "rustfmt",
            Self::Clippy => "clippy",
            Self::Java => "JDK 25 or later",
            Self::DebianZooKeeper => "Debian's ZooKeeper 3.8.0",
            Self::CClient => "ZooKeeper's C client and a C compiler",
            Self::SecureClients => "OpenSSL and Debian's source of the C client",
            Self::CCompiler => "a C compiler",
            Self::CppCompiler => "a C++ compiler",
            Self::Go => "Go 1.27 or later",
            Self::Iproute2 => "iproute2",
            Self::Curl => "curl",
            Self::Maven => "Maven 3.10 or later",
            Self::MavenZooKeeper => "Java ZooKeeper 3.9 from Maven",
            Self::MavenZooKeeper38 => "the newest Java ZooKeeper 3.8 from Maven",
            Self::JavaClientTests => "the tests of the Java client and of Curator",
            Self::Strace => "strace, and the right to trace",
            Self::Python => "Python 3.15 or later",
            Self::PythonLinters => "ruff and mypy",
            Self::Chdb => "Python's chdb",
            Self::ClickHouse => "ClickHouse 25.8, from Python's chdb",
            Self::Kazoo => "Python's kazoo",
            Self::Kdc => "MIT's Kerberos",
            Self::Browser => "Chromium and axe-core",
            Self::ScriptLinters => "Node.js 26 or later, with ESLint and tsc",
            Self::FirefoxAndNginx => "Firefox and nginx",
            Self::Dubbo => "Dubbo",
            Self::Prometheus => "Prometheus",
            Self::Shellcheck => "shellcheck",
            Self::Actionlint => "actionlint",
            Self::Packagers => "dpkg-deb, rpmbuild and readelf",
            Self::CargoDeny => "cargo-deny",
            Self::ReleaseTools => "cosign and mdBook",
            Self::Helm => "Helm",
            Self::Minio => "MinIO",
            Self::Registry => "skopeo, and the files of Debian's docker-registry",
            Self::Emulator => "QEMU and Debian's kernel, on x86-64",
            Self::Namespaces => "root or user namespaces, and unshare",
            Self::Tunnels => "the right to write /dev/net/tun",
            Self::Installer => "root, apt-get and micromamba",
            Self::EarlierRelease => "the earlier release, built from Git's history",
            Self::Advisories => "a connection to RustSec's database on GitHub",
        }
    }

    /// Returns the name, and what brings the thing.
    pub(crate) fn advice(self) -> String {
        match (self, self.packages()) {
            (Self::Actionlint | Self::CargoDeny | Self::Helm | Self::Minio | Self::ReleaseTools, _) => {
                format!("{} (or micromamba, to fetch it)", self.what())
            }
            (_, []) => self.what().to_owned(),
            (_, packages) => format!("{} (Debian: {})", self.what(), packages.join(" ")),
        }
    }

    /// Returns whether the requirement is installed.
    pub fn is_present(self, workspace: &Workspace) -> bool {
        let has = |tool: &Tool| tool.in_path().is_some() || is_installed(workspace, &[tool.package]);
        let exist = |files: &[&str]| files.iter().all(|file| Path::new(file).exists());
        let can_include = |header: &str| exist(&[header]) && answers("cc", &["--version"]);
        let all_answer = |flag: &str, programs: &[&str]| programs.iter().all(|program| answers(program, &[flag]));
        match self {
            Self::Rustfmt => answers("cargo", &["fmt", "--version"]),
            Self::Clippy => answers("cargo", &["clippy", "--version"]),
            Self::Java => ["java", "javac"]
                .iter()
                .all(|name| is_recent(name, "--version", [25, 0])),
            Self::DebianZooKeeper => ["zookeeper.jar", "slf4j-simple.jar"]
                .iter()
                .all(|jar| Path::new("/usr/share/java").join(jar).exists()),
            Self::CClient => can_include("/usr/include/zookeeper/zookeeper.h"),
            Self::SecureClients => {
                can_include("/usr/include/openssl/ssl.h")
                    && answers("openssl", &["version"])
                    && downloads::c_library(workspace).exists()
            }
            Self::CCompiler => answers("cc", &["--version"]),
            Self::Go => is_recent("go", "version", [1, 27]),
            Self::CppCompiler => answers("c++", &["--version"]),
            Self::CargoDeny => has(&CARGO_DENY),
            Self::ReleaseTools => RELEASE_TOOLS.iter().all(has),
            Self::Iproute2 => answers("ss", &["--version"]),
            Self::Curl => find("curl").is_some(),
            Self::Maven => is_recent("mvn", "--version", [3, 10]),
            Self::MavenZooKeeper => RELEASES_39
                .iter()
                .all(|version| version.maven_folder(workspace).exists()),
            Self::MavenZooKeeper38 => JavaVersion::Maven38.maven_folder(workspace).exists(),
            Self::JavaClientTests => {
                downloads::has_libraries(workspace, "java-clients", downloads::java_client_libraries(workspace))
            }
            Self::Dubbo => downloads::has_libraries(workspace, "passwords", downloads::dubbo(workspace)),
            Self::FirefoxAndNginx => exist(&["/usr/bin/firefox-esr", "/usr/sbin/nginx"]),
            Self::Strace => answers("strace", &["true"]),
            Self::Python => is_recent("python3", "--version", [3, 15]),
            Self::PythonLinters => is_installed(workspace, LINTERS),
            Self::Chdb => is_installed(workspace, CHDB),
            Self::ClickHouse => is_installed(workspace, CLICKHOUSE),
            Self::Kazoo => downloads::has_kazoo(workspace),
            Self::ScriptLinters => is_recent("node", "--version", [26, 0]) && downloads::has_script_linters(workspace),
            Self::Browser => answers("chromium", &["--version"]) && downloads::checker(workspace).exists(),
            Self::Kdc => exist(&["/usr/sbin/krb5kdc", "/usr/sbin/kadmin.local", "/usr/bin/kinit"]),
            Self::Prometheus => all_answer("--version", &["prometheus", "promtool"]),
            Self::Shellcheck => find("shellcheck").is_some(),
            Self::Actionlint => ACTIONLINT.is_present(workspace),
            Self::Packagers => ["dpkg-deb", "rpmbuild", "readelf"]
                .iter()
                .all(|name| find(name).is_some()),
            Self::Helm => HELM.is_present(workspace),
            Self::Minio => MINIO.is_present(workspace),
            Self::Registry => find("skopeo").is_some() && is_installed(workspace, &[REGISTRY]),
            Self::Emulator => {
                let programs = "qemu-system-x86_64 nbdkit cpio /bin/busybox /usr/sbin/tc /sbin/modprobe /sbin/mkfs.xfs /sbin/mkfs.ext4";
                let has_programs = programs.split(' ').all(|program| find(program).is_some());
                cfg!(target_arch = "x86_64") && has_programs && is_installed(workspace, &[KERNEL])
            }
            Self::Namespaces => succeeds(isolation::unshare().arg("true")),
            Self::Tunnels => File::options().write(true).open("/dev/net/tun").is_ok(),
            Self::Installer => {
                rustix::process::geteuid().is_root() && ["apt-get", "micromamba"].map(find).iter().all(Option::is_some)
            }
            Self::EarlierRelease => earlier::program(workspace).exists(),
            Self::Advisories => answers("timeout", &["30", "git", "ls-remote", ADVISORIES, "HEAD"]),
        }
    }

    /// Returns the Debian packages that provide this requirement or are needed to install it.
    /// Debian's toolchains are too old, so those of Java, Go, Python and Node.js have to be in `PATH`.
    pub(super) fn packages(self) -> &'static [&'static str] {
        match self {
            Self::Rustfmt
            | Self::Clippy
            | Self::Actionlint
            | Self::CargoDeny
            | Self::Helm
            | Self::Minio
            | Self::Java
            | Self::Go
            | Self::Python
            | Self::PythonLinters
            | Self::Chdb
            | Self::ClickHouse
            | Self::ScriptLinters
            | Self::Maven
            | Self::MavenZooKeeper
            | Self::MavenZooKeeper38
            | Self::JavaClientTests
            | Self::Dubbo
            | Self::ReleaseTools
            | Self::Namespaces
            | Self::Tunnels
            | Self::Installer
            | Self::EarlierRelease
            | Self::Advisories => &[],
            Self::Registry => &["skopeo"],
            Self::Emulator => &[
                "qemu-system-x86",
                "nbdkit",
                "cpio",
                "busybox-static",
                "iproute2",
                "kmod",
                "xfsprogs",
                "e2fsprogs",
            ],
            Self::Shellcheck => &["shellcheck"],
            Self::Packagers => &["dpkg", "rpm", "binutils"],
            Self::DebianZooKeeper => &[
                "zookeeper",
                "zookeeper-bin",
                "libslf4j-java",
                "libnetty-java",
                "libservlet-api-java",
            ],
            Self::CClient => &["libzookeeper-mt-dev", "gcc", "libc6-dev"],
            Self::SecureClients => &["dpkg-dev", "libssl-dev", "openssl", "gcc", "libc6-dev"],
            Self::CCompiler => &["gcc", "libc6-dev"],
            Self::CppCompiler => &["g++"],
            Self::Iproute2 => &["iproute2"],
            Self::Curl => &["curl"],
            Self::Strace => &["strace"],
            Self::Browser => &["chromium"],
            Self::Kdc => &["krb5-kdc", "krb5-admin-server", "krb5-user"],
            Self::FirefoxAndNginx => &["firefox-esr", "nginx"],
            Self::Prometheus => &["prometheus"],
            // Two of the Python packages are built from source, which needs a C compiler and the Kerberos headers.
            Self::Kazoo => &["gcc", "libc6-dev", "libkrb5-dev"],
        }
    }
}

/// Installs a requirement that is not available as a Debian package.
pub(super) fn install_rest(context: &Context, need: Need) -> Result<()> {
    match need {
        Need::Rustfmt => rustup(context, "rustfmt"),
        Need::Clippy => rustup(context, "clippy"),
        Need::MavenZooKeeper => RELEASES_39
            .into_iter()
            .filter(|version| !version.maven_folder(context.workspace()).exists())
            .try_for_each(|version| downloads::install_maven_libraries(context, version)),
        Need::MavenZooKeeper38 => downloads::install_maven_libraries(context, JavaVersion::Maven38),
        Need::JavaClientTests => {
            let folder = downloads::java_client_libraries(context.workspace());
            downloads::copy_from_maven(context, need.what(), "java-clients", &folder, JavaVersion::Maven395)
        }
        Need::Dubbo => {
            let folder = downloads::dubbo(context.workspace());
            downloads::copy_from_maven(context, need.what(), "passwords", &folder, JavaVersion::Maven39)
        }
        Need::PythonLinters => pypi(context, LINTERS).map(drop),
        Need::Chdb => pypi(context, CHDB).map(drop),
        Need::ClickHouse => pypi(context, CLICKHOUSE).map(drop),
        Need::Kazoo => downloads::install_kazoo(context),
        Need::SecureClients => downloads::install_c_library(context),
        Need::ScriptLinters => downloads::install_script_linters(context),
        Need::Browser => downloads::install_checker(context),
        Need::Actionlint => ACTIONLINT.install(context).map(drop),
        Need::CargoDeny => CARGO_DENY.install(context).map(drop),
        Need::ReleaseTools => RELEASE_TOOLS
            .iter()
            .try_for_each(|tool| tool.install(context).map(drop)),
        Need::Helm => HELM.install(context).map(drop),
        Need::Minio => MINIO.install(context).map(drop),
        Need::Registry => registry(context).map(drop),
        Need::Emulator => kernel(context).map(drop),
        Need::EarlierRelease => earlier::build(context),
        _ => Ok(()),
    }
}

fn rustup(context: &Context, component: &str) -> Result<()> {
    context.announce(&format!("rustup component {component}"));
    context.run(Command::new("rustup").args(["component", "add", component]))?;
    Ok(())
}

/// Returns whether the program can be started and exits successfully.
fn answers(program: &str, arguments: &[&str]) -> bool {
    succeeds(Command::new(program).args(arguments))
}

fn succeeds(command: &mut Command) -> bool {
    command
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
    fn a_missing_program_does_not_answer() {
        assert!(!answers("zebu-no-such-program", &[]));
        assert!(answers("true", &[]));
        assert!(!answers("false", &[]));
    }
}
