//! A standalone ZooKeeper server, either zebu or Java ZooKeeper.
//!
//! Both can use the same folder and `zoo.cfg`, so a suite can stop one and start the other with the same data.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::Duration;

use anyhow::{Context as _, Result};

use crate::java::{self, JavaOptions, JavaVersion};
use crate::ports;
use crate::process::Process;
use crate::workspace::Workspace;
use crate::zebu;

/// Server startup timeout. On a loaded two-core machine, a JVM took 5 seconds to start. The timeout is much longer,
/// because the server may also have to load a large data set.
const READY_WITHIN: Duration = Duration::from_secs(60);
/// Timeout for a graceful stop. A server that takes longer to close its sockets and files is assumed to be hung.
const STOP_WITHIN: Duration = Duration::from_secs(20);

/// The server implementation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Product {
    /// The release build of this workspace.
    Zebu,
    /// The given version of Java ZooKeeper.
    Java(JavaVersion),
}

impl Product {
    /// Returns the server implementation's name for use in tables, messages and file names, such as `zebu` or
    /// `java-3.8.0`.
    pub fn name(self) -> String {
        match self {
            Self::Zebu => "zebu".to_owned(),
            Self::Java(version) => format!("java-{}", version.number()),
        }
    }
}

/// A server's configuration.
#[derive(Clone, Debug)]
pub struct ServerConfig {
    /// Client port.
    pub client_port: u16,
    /// Extra `zoo.cfg` lines. The file always contains `dataDir`, `clientPort`, `clientPortAddress`, `tickTime` and the
    /// line that disables the admin server.
    pub lines: Vec<String>,
    /// Tick length in milliseconds.
    pub tick_ms: u32,
    /// System properties, passed with `-D` to zebu and to Java. The heap size and JVM flags apply to Java only.
    pub java: JavaOptions,
    /// Environment variables for the server, in addition to those inherited from this program.
    pub environment: Vec<(String, String)>,
}

impl ServerConfig {
    /// Creates a configuration with a free client port, a 2-second tick and all four-letter commands enabled.
    ///
    /// # Errors
    /// If no port is free.
    pub fn new() -> Result<Self> {
        Ok(Self {
            client_port: ports::free_port()?,
            lines: vec!["4lw.commands.whitelist=*".to_owned()],
            tick_ms: 2000,
            java: JavaOptions::default(),
            environment: Vec::new(),
        })
    }

    /// Adds a line to `zoo.cfg`.
    #[must_use]
    pub fn line(mut self, line: impl Into<String>) -> Self {
        self.lines.push(line.into());
        self
    }

    /// Adds a system property.
    #[must_use]
    pub fn property(mut self, name: &str, value: &str) -> Self {
        self.java.properties.push((name.to_owned(), value.to_owned()));
        self
    }

    fn text(&self, data: &Path) -> String {
        let mut text = format!(
            "dataDir={}\nclientPort={}\nclientPortAddress=127.0.0.1\ntickTime={}\nadmin.enableServer=false\n",
            data.display(),
            self.client_port,
            self.tick_ms
        );
        for line in &self.lines {
            text.push_str(line);
            text.push('\n');
        }
        text
    }
}

/// A running server. Dropping it kills the process.
#[derive(Debug)]
pub struct Server {
    product: Product,
    client_port: u16,
    data: PathBuf,
    process: Process,
}

impl Server {
    /// Starts a server in `dir` and waits until it serves clients.
    ///
    /// The server's data directory is `data` inside `dir`, and may contain data from an earlier server. `zoo.cfg` is
    /// overwritten. The log file is named after the server implementation.
    ///
    /// # Errors
    /// If the server implementation is not installed, or the server does not start. The error includes the tail of the
    /// server's log.
    pub fn start(workspace: &Workspace, product: Product, dir: &Path, config: &ServerConfig) -> Result<Self> {
        let mut server = Self::launch(workspace, product, dir, config)?;
        server.process.wait_until_serving(server.address(), READY_WITHIN)?;
        Ok(server)
    }

    /// Like [`Server::start`], but returns without waiting. Use this to measure startup time, or when startup is
    /// expected to fail.
    ///
    /// # Errors
    /// If the server implementation is not installed or cannot be started.
    pub fn launch(workspace: &Workspace, product: Product, dir: &Path, config: &ServerConfig) -> Result<Self> {
        let data = dir.join("data");
        fs::create_dir_all(&data).with_context(|| format!("cannot make {}", data.display()))?;
        let file = dir.join("zoo.cfg");
        fs::write(&file, config.text(&data)).with_context(|| format!("cannot write {}", file.display()))?;
        let mut command = match product {
            Product::Zebu => zebu::serve_command(workspace, &config.java.properties)?,
            Product::Java(version) => java::command(workspace, version, &config.java, java::SERVER_MAIN)?,
        };
        command.arg(&file).current_dir(dir);
        command.envs(config.environment.iter().map(|(name, value)| (name, value)));
        let log = dir.join(format!("{}.log", product.name()));
        let process = Process::spawn(&product.name(), &mut command, &log)?;
        Ok(Self {
            product,
            client_port: config.client_port,
            data,
            process,
        })
    }

    /// Returns the server implementation.
    pub fn product(&self) -> Product {
        self.product
    }

    /// Returns the address that clients connect to.
    pub fn address(&self) -> SocketAddr {
        ports::loopback(self.client_port)
    }

    /// Returns the data directory. Its files are in the subdirectory `version-2`.
    pub fn data(&self) -> &Path {
        &self.data
    }

    /// Returns the process, for inspecting its log, exit status or memory use.
    pub fn process(&mut self) -> &mut Process {
        &mut self.process
    }

    /// Stops the server gracefully (SIGTERM) and returns its exit status.
    ///
    /// # Errors
    /// If the server does not exit in time.
    pub fn stop(mut self) -> Result<ExitStatus> {
        self.process.stop(STOP_WITHIN)
    }

    /// Kills the server (SIGKILL).
    ///
    /// # Errors
    /// If the process cannot be killed.
    pub fn kill(mut self) -> Result<()> {
        self.process.kill()
    }
}
