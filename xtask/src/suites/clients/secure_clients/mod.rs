//! Tests real clients that authenticate with a certificate (TLS) or a password (SASL), on zebu and on Java ZooKeeper.
//!
//! `interop/secure-clients` contains a program for each client library. Each program creates a node accessible only to
//! its own user, and prints that user's server-assigned id. With an untrusted certificate or a wrong password, the
//! program must not get a session.

mod certificates;
mod programs;

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread::{self, ScopedJoinHandle};

use anyhow::{Context as _, Result, bail, ensure};

use self::certificates::Authority;
use self::programs::Program;
use crate::harness::context::{Context, Tally};
use zebu_testkit::client::{Op, Session};
use zebu_testkit::java::JavaVersion;
use zebu_testkit::ports;
use zebu_testkit::server::{Product, Server, ServerConfig};

const PRODUCTS: [Product; 2] = [Product::Java(JavaVersion::Maven39), Product::Zebu];
/// How long a client with valid credentials waits for its session, in seconds. On a loaded machine, JVMs take several
/// seconds to start.
const PATIENCE_SECONDS: &str = "60";
/// How long a client with invalid credentials keeps trying to connect, in seconds. This allows several attempts,
/// because all clients retry within a second.
const REFUSED_SECONDS: &str = "4";
const PASSWORD: &str = "secret";
/// Protocol error code for an operation that the ACL does not allow.
const NO_AUTH: i32 = -102;

/// TLS or SASL credentials to test. Every client program that supports the authentication method tries them.
struct Round {
    what: &'static str,
    method: Method,
    /// The clients' credentials: either their certificate folder or their password.
    secret: String,
    /// Whether the server must accept the clients.
    is_accepted: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Method {
    Tls,
    Sasl,
}

/// Tests every client against zebu and Java ZooKeeper, with valid and invalid credentials (`cargo xtask test`).
///
/// # Errors
/// When a program cannot be built, or a certificate cannot be created.
pub fn run(context: &Context) -> Result<Tally> {
    let programs = programs::build_all(context)?;
    let folder = tempfile::tempdir().context("no temporary folder")?;
    let authority = Authority::create(context, &folder.path().join("good"))?;
    let stranger = Authority::create(context, &folder.path().join("wrong"))?;
    authority.issue("server")?;
    for program in &programs {
        authority.issue(program.name)?;
        stranger.issue(program.name)?;
    }
    // Clients with an untrusted certificate still need the server's CA certificate. Without it, they would reject the
    // server, and the test would not show that the server rejects them.
    fs::copy(authority.folder().join("ca.pem"), stranger.folder().join("ca.pem"))?;
    let tls = |what, authority: &Authority<'_>, is_accepted| Round {
        what,
        method: Method::Tls,
        secret: authority.folder().display().to_string(),
        is_accepted,
    };
    let sasl = |what, password: &str, is_accepted| Round {
        what,
        method: Method::Sasl,
        secret: password.to_owned(),
        is_accepted,
    };
    let rounds = [
        tls("with a certificate", &authority, true),
        tls("with a certificate of an unknown authority", &stranger, false),
        sasl("with a password", PASSWORD, true),
        sasl("with a wrong password", "guess", false),
    ];
    let users = programs
        .iter()
        .filter(|program| program.has_sasl)
        .map(|program| user(program.name));
    let logins = folder.path().join("server.jaas");
    write_logins(&logins, users)?;

    let mut tally = Tally::default();
    for product in PRODUCTS {
        let directory = folder.path().join(product.name());
        let (server, secure) = start(context, product, &directory, authority.folder(), &logins)?;
        for (what, result) in check_all(&rounds, &programs, &server, secure) {
            match result {
                Ok(()) => tally.passed += 1,
                Err(error) => {
                    context.announce(&format!("{}, {what}: {error:#}", product.name()));
                    tally.failed += 1;
                }
            }
        }
        server.stop()?;
    }
    Ok(tally)
}

/// Returns the user name that a program authenticates as.
fn user(program: &str) -> String {
    format!("{program}_user")
}

/// Writes the servers' JAAS file.
fn write_logins(path: &Path, users: impl Iterator<Item = String>) -> Result<()> {
    let users: String = users.map(|user| format!(" user_{user}=\"{PASSWORD}\"")).collect();
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule";
    fs::write(path, format!("Server {{ {module} required{users}; }};\n")).context("cannot write the JAAS file")
}

/// Starts a server and returns it with its TLS address.
fn start(
    context: &Context,
    product: Product,
    directory: &Path,
    certificates: &Path,
    logins: &Path,
) -> Result<(Server, SocketAddr)> {
    let secure = ports::free_port()?;
    let certificates = certificates.display();
    let config = ServerConfig::new()?
        .line("serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory")
        .line(format!("secureClientPort={secure}"))
        .line("secureClientPortAddress=127.0.0.1")
        .line(format!("ssl.keyStore.location={certificates}/server-both.pem"))
        .line(format!("ssl.trustStore.location={certificates}/ca.pem"))
        // Enable TLS 1.2 for the 3.8 Java client, which lacks TLS 1.3. Java ZooKeeper 3.9 offers only 1.3 by default.
        .line("ssl.enabledProtocols=TLSv1.2,TLSv1.3")
        // Java refuses DIGEST-MD5 otherwise.
        .line("fips-mode=false")
        .line("authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider")
        .property("java.security.auth.login.config", &logins.display().to_string());
    fs::create_dir_all(directory).with_context(|| format!("cannot make {}", directory.display()))?;
    let server = Server::start(context.workspace(), product, directory, &config)?;
    Ok((server, ports::loopback(secure)))
}

/// Tries each client program with each set of credentials. The attempts run in parallel, as they mostly wait.
fn check_all(rounds: &[Round], programs: &[Program], server: &Server, secure: SocketAddr) -> Vec<(String, Result<()>)> {
    thread::scope(|scope| {
        let mut running = Vec::new();
        for round in rounds {
            for program in programs
                .iter()
                .filter(|program| round.method == Method::Tls || program.has_sasl)
            {
                let what = format!("{} {}", program.name, round.what);
                running.push((what, scope.spawn(move || round.check(program, server, secure))));
            }
        }
        let result =
            |thread: ScopedJoinHandle<'_, _>| thread.join().unwrap_or_else(|_| bail!("the check has panicked"));
        running
            .into_iter()
            .map(|(what, thread)| (what, result(thread)))
            .collect()
    })
}

impl Round {
    /// Runs a client and checks that other clients cannot access its node.
    fn check(&self, program: &Program, server: &Server, secure: SocketAddr) -> Result<()> {
        let (method, address, name, id) = match self.method {
            Method::Tls => (
                "tls",
                secure,
                program.name.to_owned(),
                format!("x509 {}", certificates::id(program.name)),
            ),
            Method::Sasl => (
                "sasl",
                server.address(),
                user(program.name),
                format!("sasl {}", user(program.name)),
            ),
        };
        let (seconds, expected) = if self.is_accepted {
            (PATIENCE_SECONDS, format!("data of {name}\n{id}\n"))
        } else {
            (REFUSED_SECONDS, "no session\n".to_owned())
        };
        let mut command = Command::new(&program.start[0]);
        command.args(&program.start[1..]).arg(address.to_string());
        command.args([&name, seconds, method, &self.secret]);
        let output = command.stdin(Stdio::null()).output().context("cannot be started")?;
        let errors = last_lines(&String::from_utf8_lossy(&output.stderr));
        ensure!(output.status.success(), "{}: {errors}", output.status);
        let output = String::from_utf8_lossy(&output.stdout);
        ensure!(output == expected, "printed {output:?}, not {expected:?}: {errors}");
        if self.is_accepted {
            let mut other = Session::open(server.address(), 10_000)?;
            let (reply, _) = other.call(&Op::Get(format!("/{name}")))?;
            ensure!(
                reply.err == NO_AUTH,
                "another client reads the node: code {}",
                reply.err
            );
        }
        Ok(())
    }
}

/// Returns the last few lines of a client's log, omitting exception stack traces.
fn last_lines(log: &str) -> String {
    let lines: Vec<&str> = log.lines().filter(|line| !line.starts_with("\tat ")).collect();
    lines[lines.len().saturating_sub(8)..].join("\n")
}
