//! Java ZooKeeper: version 3.8.0 from Debian, and recent 3.8 and 3.9 releases from Maven.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, bail};

use crate::workspace::Workspace;

/// The release that zebu follows, and that most suites use.
pub const MAVEN_VERSION: &str = "3.9.7";

/// The last 3.9 release that checks no host names between servers by default, and no ACLs in `setWatches`. The results of
/// the Java client's own tests were recorded with it.
pub const MAVEN_395_VERSION: &str = "3.9.5";

/// The newest 3.8 release. Before an ensemble is upgraded from 3.8 to 3.9, all its servers should run this release.
pub const MAVEN_38_VERSION: &str = "3.8.6";

/// The server's main class. It runs standalone if `zoo.cfg` lists no other servers.
pub const SERVER_MAIN: &str = "org.apache.zookeeper.server.quorum.QuorumPeerMain";

/// Folder in which Debian installs Java libraries.
const DEBIAN_JARS: &str = "/usr/share/java";

/// A version of Java ZooKeeper.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum JavaVersion {
    /// Version 3.8.0, as packaged in Debian 12.
    Debian38,
    /// [`MAVEN_38_VERSION`] from Maven Central.
    Maven38,
    /// [`MAVEN_VERSION`] from Maven Central.
    Maven39,
    /// [`MAVEN_395_VERSION`] from Maven Central.
    Maven395,
}

impl JavaVersion {
    /// Returns the version number, for tables and messages.
    pub fn number(self) -> &'static str {
        match self {
            Self::Debian38 => "3.8.0",
            Self::Maven38 => MAVEN_38_VERSION,
            Self::Maven39 => MAVEN_VERSION,
            Self::Maven395 => MAVEN_395_VERSION,
        }
    }

    /// Returns the class path: the server, the client, their libraries, and a logger that writes to standard error.
    ///
    /// # Errors
    /// If the libraries are not installed.
    pub fn class_path(self, workspace: &Workspace) -> Result<OsString> {
        let jars = match self {
            Self::Debian38 => present(debian_jars())?,
            Self::Maven38 | Self::Maven39 | Self::Maven395 => maven_jars(&self.maven_folder(workspace), self.number())?,
        };
        std::env::join_paths(jars).context("a library's path holds a colon")
    }

    /// Returns the path of the JVM's class data sharing (CDS) archive for this ZooKeeper version.
    ///
    /// The archive holds classes that are already parsed and verified, which saves about a third of a JVM's startup
    /// work. It is created by the test step named `servers`.
    pub fn class_archive(self, workspace: &Workspace) -> PathBuf {
        workspace.interop_target(&format!("classes-{}.jsa", self.number()))
    }

    /// Returns the JVM arguments for running a short-lived Java program against this ZooKeeper version's libraries.
    /// `classes` is the folder with the program's compiled classes.
    ///
    /// # Errors
    /// If the libraries are not installed.
    pub fn program_arguments(self, workspace: &Workspace, classes: &Path) -> Result<Vec<OsString>> {
        // Put `classes` last. The JVM uses its class data sharing archive only if the class path begins with the
        // libraries that the archive was built from.
        let mut class_path = self.class_path(workspace)?;
        class_path.extend([":".as_ref(), classes.as_os_str()]);
        let mut arguments = vec!["-cp".into(), class_path];
        arguments.extend(FAST_START.into_iter().chain(PROPERTIES).map(OsString::from));
        arguments.extend(self.archive_flag(workspace));
        Ok(arguments)
    }

    fn archive_flag(self, workspace: &Workspace) -> Option<OsString> {
        let archive = Some(self.class_archive(workspace)).filter(|archive| archive.exists())?;
        Some(format!("-XX:SharedArchiveFile={}", archive.display()).into())
    }

    /// Returns the folder containing this version's Maven libraries.
    pub fn maven_folder(self, workspace: &Workspace) -> PathBuf {
        workspace.interop_target("maven").join(self.number())
    }
}

/// JVM options for short runs. A JVM that exits after a few seconds is faster without its optimizing compiler (C2).
pub const FAST_START: [&str; 4] = [
    "-XX:TieredStopAtLevel=1",
    "-XX:+UseSerialGC",
    // Suppress the warning about an outdated class data sharing archive. The JVM simply ignores such an archive.
    "-Xlog:cds*=off",
    // Needed before Java 13, where the JVM would reject the option that writes a class data sharing archive.
    "-XX:+IgnoreUnrecognizedVMOptions",
];

/// System properties for servers and clients. Java ZooKeeper decodes `digest` passwords with the JVM's default charset,
/// so the charset is pinned to UTF-8, the default on modern systems. Debian's snappy-java needs a native library in a folder
/// that only Debian's own JVM searches by itself.
const PROPERTIES: [&str; 4] = [
    "-Djava.library.path=/usr/lib/x86_64-linux-gnu/jni:/usr/lib/aarch64-linux-gnu/jni",
    "-Dfile.encoding=UTF-8",
    "-Djava.awt.headless=true",
    "-Dorg.slf4j.simpleLogger.showDateTime=true",
];

/// Options for starting a JVM.
#[derive(Clone, Debug)]
pub struct JavaOptions {
    /// Fixed heap size in MiB (`-Xms` and `-Xmx`). `None` lets the JVM choose the size.
    pub heap_mib: Option<u32>,
    /// System properties, without the `-D`.
    pub properties: Vec<(String, String)>,
    /// Additional JVM options, passed unchanged. The default, [`FAST_START`], disables the optimizing compiler, so
    /// benchmarks must override it. Overriding it also turns off the class data sharing archive.
    pub jvm_flags: Vec<String>,
}

impl JavaOptions {
    /// Returns the default options with a fixed heap and these system properties.
    #[must_use]
    pub fn new(heap_mib: u32, properties: &[(&str, &str)]) -> Self {
        Self {
            heap_mib: Some(heap_mib),
            properties: Vec::from_iter(properties.iter().map(|&(name, value)| (name.into(), value.into()))),
            ..Self::default()
        }
    }
}

impl Default for JavaOptions {
    fn default() -> Self {
        Self {
            heap_mib: None,
            properties: Vec::new(),
            jvm_flags: FAST_START.map(str::to_owned).into(),
        }
    }
}

/// Returns a command that runs the class `main` from the given ZooKeeper version. The caller appends the arguments.
///
/// # Errors
/// If the libraries are not installed.
pub fn command(workspace: &Workspace, version: JavaVersion, options: &JavaOptions, main: &str) -> Result<Command> {
    let mut command = Command::new("java");
    command.arg("-cp").arg(version.class_path(workspace)?);
    if let Some(mib) = options.heap_mib {
        command.arg(format!("-Xms{mib}m")).arg(format!("-Xmx{mib}m"));
    }
    if options.jvm_flags == FAST_START {
        command.args(version.archive_flag(workspace));
    }
    command.args(PROPERTIES);
    for (name, value) in &options.properties {
        command.arg(format!("-D{name}={value}"));
    }
    command.args(&options.jvm_flags).arg(main);
    Ok(command)
}

/// Class path for Debian's ZooKeeper server: its jar, the libraries that the jar's manifest does not list, and a
/// logger.
const DEBIAN_CLASS_PATH: [&str; 6] = [
    "zookeeper.jar",
    "netty-codec.jar",
    "netty-resolver.jar",
    "netty-transport-native-unix-common.jar",
    "servlet-api.jar",
    "slf4j-simple.jar",
];

/// Returns the class path entries for Debian's ZooKeeper server, whether or not the files exist.
pub fn debian_jars() -> Vec<PathBuf> {
    DEBIAN_CLASS_PATH
        .iter()
        .map(|name| Path::new(DEBIAN_JARS).join(name))
        .collect()
}

fn present(jars: Vec<PathBuf>) -> Result<Vec<PathBuf>> {
    if let Some(absent) = jars.iter().find(|jar| !jar.exists()) {
        bail!(
            "{} is missing: `cargo xtask test --only datadir` installs Debian's package zookeeper and what that needs",
            absent.display()
        );
    }
    Ok(jars)
}

fn maven_jars(folder: &Path, version: &str) -> Result<Vec<PathBuf>> {
    let entries = fs::read_dir(folder).with_context(|| {
        let folder = folder.display();
        format!("no libraries of ZooKeeper {version} in {folder}: `cargo xtask test --only datadir` brings them")
    })?;
    let mut jars = Vec::new();
    for entry in entries {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "jar") {
            jars.push(path);
        }
    }
    jars.sort();
    Ok(jars)
}
