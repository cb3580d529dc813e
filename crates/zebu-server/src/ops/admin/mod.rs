//! The admin server: HTTP for administration and monitoring.
//!
//! | Path | Module |
//! |---|---|
//! | `/commands` and below (`admin.commandURL`) | `commands`, the admin commands of Java ZooKeeper |
//! | `/livez`, `/readyz`, `/startupz` | `health` |
//! | `/console` and below | `console`, a page for browsers |
//!
//! The port opens before the data is loaded, so that probes can distinguish a starting server from a hung one. The HTTP
//! thread handles all requests, and spawns other threads for long-running work.

use std::net::SocketAddr;
use std::os::fd::RawFd;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::Semaphore;
use zebu_config::{Config, Listen};
use zebu_http::{
    HeaderValue, HttpThread, Limits, Method, Protection, Request, Response, Service, StatusCode, Unsent, header,
};
use zebu_tls::{ClientAuth, TlsContext, TlsSettings, Use};

use self::commands::RateLimit;
use crate::base::listeners::bind;
use crate::connection::admission::{Descriptors, User};
use crate::ops::console;
use crate::ops::console::Console;
use crate::state::shared::Shared;
use crate::telemetry::stats::Counter;

mod commands;
pub(crate) mod control;
mod credentials;
mod health;
mod json;
mod maintenance;

const LOG_TARGET: &str = "zebu_server::admin";

const PLAIN: &str = "text/plain; charset=utf-8";

/// The open admin port.
pub(crate) struct AdminPort {
    service: Arc<Admin>,
    /// The port's address.
    pub(crate) address: SocketAddr,
    /// The keys and certificates, if the port accepts TLS.
    tls: Option<Arc<TlsContext>>,
}

/// Handles requests to the admin port.
struct Admin {
    config: zebu_config::Admin,
    address: SocketAddr,
    /// Contents of the configuration file, with passwords hidden. As in Java ZooKeeper, available only on a standalone
    /// server.
    file_text: Option<String>,
    /// Rate limit for snapshot requests.
    snapshots: RateLimit,
    /// Rate limit for restore requests.
    restores: RateLimit,
    /// Allows one restore at a time.
    restoring: Arc<Semaphore>,
    /// Counts the plain-text connections to the admin port when the port accepts both TLS and plain text.
    plain: Arc<Counter>,
    /// The server; set once its data has been loaded.
    server: OnceLock<Arc<Shared>>,
    console: OnceLock<Arc<Console>>,
}

impl AdminPort {
    /// Opens the port. If this fails, logs a warning and returns `None`, because clients can use the server without the
    /// admin port.
    pub(crate) fn open(config: &Config, thread: &HttpThread) -> Option<Self> {
        let admin = &config.admin;
        match Self::try_open(config, thread) {
            Ok(port) => {
                tracing::info!(target: LOG_TARGET, address = %port.address, path = admin.command_url, "the admin port is open");
                Some(port)
            }
            Err(cause) => {
                tracing::warn!(
                    target: LOG_TARGET,
                    address = admin.address,
                    port = admin.port,
                    cause,
                    "the admin port cannot be opened, and the server runs without it; set admin.serverPort to a free port, or admin.enableServer=false"
                );
                None
            }
        }
    }

    fn try_open(config: &Config, thread: &HttpThread) -> Result<Self, String> {
        let admin = &config.admin;
        if own_ports(config).any(|port| port == admin.port && port != 0) {
            return Err("this server needs the port for something else".to_owned());
        }
        let text = |error: std::io::Error| error.to_string();
        let protection = protection(admin, &config.ensemble.tls.settings)?;
        if let Protection::Tls(context) | Protection::TlsOrPlainText(context) = &protection {
            context.fetch_lists();
        }
        let listen = listen_at(&admin.address, admin.port).map_err(text)?;
        let listener = bind(listen, None).map_err(|error| error.to_string())?;
        let address = listener.local_addr().map_err(text)?;
        let service = Arc::new(Admin {
            config: admin.clone(),
            address,
            file_text: file_text(config),
            snapshots: RateLimit::new(Duration::from_micros(admin.rate_limit_interval.into())),
            restores: RateLimit::new(Duration::from_millis(admin.rate_limit_interval.into())),
            restoring: Arc::new(Semaphore::new(1)),
            plain: Arc::default(),
            server: OnceLock::new(),
            console: OnceLock::new(),
        });
        let limits = Limits {
            request_time: Duration::from_millis(admin.idle_timeout_ms.into()),
            ..Limits::default()
        };
        let tls = protection.tls().cloned();
        thread
            .open(listener, protection, limits, service.clone())
            .map_err(text)?;
        Ok(Self { service, address, tls })
    }

    /// Makes the server's state available to the admin request handlers. Called once the server has loaded its data.
    pub(crate) fn serve(&self, shared: &Arc<Shared>, console: &Arc<Console>) {
        let _ = shared.stats.admin.plain.set(self.service.plain.clone());
        shared.certificates.lock().extend(self.tls.clone());
        let _ = self.service.console.set(console.clone());
        let _ = self.service.server.set(shared.clone());
    }
}

/// Resolves `admin.serverAddress`. As in Java, `0.0.0.0` also covers the machine's IPv6 addresses.
fn listen_at(host: &str, port: u16) -> std::io::Result<Listen> {
    let address = zebu_config::resolve(host)?;
    Ok(Listen {
        host: Some(address).filter(|address| !address.is_unspecified()),
        port,
    })
}

/// Returns the ports on which this server will listen for clients, metrics scrapers and other servers. The admin server
/// must not use these ports. It binds first, so a conflict would prevent a more important listener from starting.
fn own_ports(config: &Config) -> impl Iterator<Item = u16> {
    let metrics = [config.metrics.http, config.metrics.https].into_iter();
    let metrics = metrics.filter(|_| config.metrics.is_enabled);
    let clients = [config.client, config.secure_client].into_iter().chain(metrics);
    let clients = clients.flatten().map(|listen| listen.port);
    let members = &config.ensemble.membership.members;
    let member = config.server_id.and_then(|sid| members.get(&sid));
    let addresses = member.into_iter().flat_map(|member| &member.addresses);
    let servers = addresses.flat_map(|address| [address.quorum_port, address.election_port]);
    clients.chain(servers).chain(config.ensemble.observer_master_port)
}

/// Reads a standalone server's configuration file and replaces secrets with `***`.
fn file_text(config: &Config) -> Option<String> {
    let path = config.file.as_ref().filter(|_| !config.is_distributed())?;
    zebu_config::redacted_file(path)
}

/// Logs what opening the admin port would find in its key files. A server starts without that port.
pub(crate) fn check_files(config: &Config) {
    if config.admin.enabled
        && let Err(error) = protection(&config.admin, &config.ensemble.tls.settings)
    {
        tracing::warn!(target: LOG_TARGET, error, "the admin port cannot be opened");
    }
}

/// Determines whether the admin port accepts plain text, TLS or both. TLS uses the server-to-server keys and
/// certificates.
fn protection(admin: &zebu_config::Admin, settings: &TlsSettings) -> Result<Protection, String> {
    if !admin.accepts_tls() {
        return Ok(Protection::PlainText);
    }
    let client_auth = match admin.need_client_auth {
        true => ClientAuth::Need,
        false => ClientAuth::None,
    };
    let settings = TlsSettings {
        client_auth,
        ..settings.clone()
    };
    let context = TlsContext::new(settings, Use::Accept)
        .map_err(|error| format!("TLS (settings that begin with ssl.quorum.): {error}"))?;
    Ok(match admin.force_https {
        true => Protection::Tls(Arc::new(context)),
        false => Protection::TlsOrPlainText(Arc::new(context)),
    })
}

impl Service for Admin {
    fn answer(&self, request: Request) -> Pin<Box<dyn Future<Output = Response> + Send + '_>> {
        Box::pin(self.respond(request))
    }

    fn may_use(&self, descriptor: RawFd) -> bool {
        !Descriptors::of(User::Http).are_short(&descriptor)
    }

    fn unsent(&self) -> Option<&Unsent> {
        Some(&self.server.get()?.clients.words.unsent)
    }

    fn connected_without_tls(&self) {
        self.plain.add(1);
    }

    fn refused(&self, peer: SocketAddr, cause: &str) {
        if let Some(server) = self.server.get() {
            server.clients.faults.refused(peer, &format!("admin port: {cause}"));
        }
    }
}

impl Admin {
    async fn respond(&self, request: Request) -> Response {
        let is_secure = request.is_secure;
        let response = self.route(request).await;
        if !is_secure {
            return response;
        }
        // Source: `JettyAdminServer`.
        response.with(
            header::STRICT_TRANSPORT_SECURITY,
            HeaderValue::from_static("max-age=86400; includeSubDomains"),
        )
    }

    async fn route(&self, request: Request) -> Response {
        if request.method == Method::TRACE {
            return Response::empty(StatusCode::FORBIDDEN);
        }
        if let Some(name) = command_name(&request.path, &self.config.command_url) {
            let name = name.to_owned();
            return commands::answer(self, &name, request).await;
        }
        if console::is_path(&request.path) {
            return self.show_console(request).await;
        }
        let server = self.server.get();
        match request.path.as_str() {
            "/" => Response::empty(StatusCode::FOUND).with(header::LOCATION, HeaderValue::from_static("console/")),
            "/livez" => health::live(server),
            "/readyz" => health::ready(server),
            "/startupz" => health::started(server),
            _ => Response::text(
                StatusCode::NOT_FOUND,
                PLAIN,
                format!(
                    "There is no such page. The commands are at {}.\n",
                    self.config.command_url
                ),
            ),
        }
    }

    async fn show_console(&self, request: Request) -> Response {
        match self.server.get().zip(self.console.get()) {
            Some((server, console)) => console::answer(server, console, request).await,
            None => Response::text(
                StatusCode::SERVICE_UNAVAILABLE,
                PLAIN,
                "The server is loading its data. Please try again in a moment.\n",
            ),
        }
    }
}

/// Returns the part of a path after the command URL prefix: a command name, or an empty string for the list of all
/// commands.
fn command_name<'p>(path: &'p str, command_url: &str) -> Option<&'p str> {
    let rest = path.strip_prefix(command_url)?;
    match rest.is_empty() {
        true => Some(rest),
        false => rest.strip_prefix('/'),
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::{Shutdown, TcpStream};
    use std::time::Instant;

    use zebu_testkit::certificates::Authority;

    use super::*;
    use crate::Server;

    /// A failed TLS handshake must be logged with its cause. The server records each logged error in `client_faults` to
    /// suppress duplicates, so the test checks that record instead of capturing the log.
    #[test]
    fn failed_handshake_is_logged_with_its_cause() {
        let dir = tempfile::tempdir().unwrap();
        let authority = Authority::new();
        let certificate = authority.issue("zoo1");
        let mut config = Config::for_test(dir.path());
        certificate.apply(&mut config.ensemble.tls.settings);
        config.admin.enabled = true;
        config.admin.address = "127.0.0.1".to_owned();
        config.admin.port = 0;
        config.admin.force_https = true;
        let server = Server::start(config).unwrap();
        let mut client = TcpStream::connect(server.admin_address().unwrap()).unwrap();
        client.write_all(b"GET /livez HTTP/1.1\r\n\r\n").unwrap();
        client.shutdown(Shutdown::Write).unwrap();
        let _ = client.read_to_end(&mut Vec::new());
        let cause = "admin port: the bytes received are not TLS";
        let faults = &server.shared.clients.faults;
        assert!(!faults.remember([127, 0, 0, 1].into(), cause, Instant::now()));
    }

    #[test]
    fn program_that_embeds_a_server_gets_an_admin_port_only_if_it_asks_for_one() {
        let dir = tempfile::tempdir().unwrap();
        let test = Config::for_test(dir.path());
        let mut config = Config {
            client: test.client,
            data_dir: test.data_dir,
            data_log_dir: test.data_log_dir,
            ..Config::java_defaults()
        };
        config.admin.address = "127.0.0.1".to_owned();
        config.admin.port = 0;
        assert_eq!(Server::start(config).unwrap().admin_address(), None);
    }

    #[test]
    fn admin_port_leaves_the_other_ports_to_the_server() {
        let mut config = Config::for_test(std::path::Path::new("/data"));
        let address = config.client.map(|listen| Listen { port: 8080, ..listen });
        assert!(!own_ports(&config).any(|port| port == 8080));
        config.metrics.http = address;
        assert!(!own_ports(&config).any(|port| port == 8080), "metrics are off");
        config.secure_client = address;
        assert!(own_ports(&config).any(|port| port == 8080));
    }

    #[test]
    fn wildcard_addresses_include_ipv6_and_brackets_are_accepted() {
        let address = |host: &str| listen_at(host, 8080).unwrap().host.map(|address| address.to_string());
        for host in ["0.0.0.0", "::", "[::]"] {
            assert_eq!(address(host), None, "{host}");
        }
        for (host, expected) in [("[::1]", "::1"), ("::1", "::1"), ("10.0.0.7", "10.0.0.7")] {
            assert_eq!(address(host).as_deref(), Some(expected), "{host}");
        }
    }

    /// With the address `localhost`, the admin server must listen on `127.0.0.1`, where health probes connect, even if
    /// the name resolves to `::1` first.
    #[test]
    fn localhost_is_the_ipv4_address() {
        let listen = listen_at("localhost", 8080).unwrap();
        assert_eq!(listen.host, Some(std::net::Ipv4Addr::LOCALHOST.into()));
    }

    #[test]
    fn command_is_named_after_the_configured_path() {
        for (path, name) in [
            ("/commands", Some("")),
            ("/commands/", Some("")),
            ("/commands/ruok", Some("ruok")),
            ("/commands//ruok/", Some("/ruok/")),
            ("/commandsruok", None),
            ("/", None),
        ] {
            assert_eq!(command_name(path, "/commands"), name, "{path}");
        }
    }
}
