//! What `cargo xtask bench` needs besides the load generator, `zebu-load`.
//!
//! [`fill`] creates a tree of a given size, and [`probe`] waits for a server to start. [`bystander`] and [`observers`]
//! show whether some clients or servers hold up the others. [`stand_in`] shows the most that any server could reach,
//! and [`floor`] the most that a durable one could.

pub mod bystander;
pub mod fill;
pub mod floor;
pub mod observers;
pub mod probe;
pub mod stand_in;

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use zebu_client::{ClientConfig, Connector, Protection, Server};
use zebu_load::BenchError;
use zebu_load::session::Session;
use zebu_tls::{Password, StoreFile, TlsContext, TlsError, TlsSettings, Use};

/// Returns the way to these servers, without a login.
pub fn connector(servers: &[SocketAddr], tls: Option<Arc<TlsContext>>) -> Connector {
    let server = |address: &SocketAddr| Server::new(&address.ip().to_string(), address.port());
    let config = ClientConfig {
        servers: servers.iter().map(server).collect(),
        // Servers grant at most 20 ticks.
        timeout: Duration::from_secs(60),
        read_only: false,
        frame_bytes_max: 64 << 20,
        protection: Protection { tls, login: None },
    };
    Connector { config, digest: None }
}

/// Reads PEM files: the authorities that the generator trusts, and its own certificate and key.
///
/// # Errors
/// If a file cannot be used.
pub fn tls(authorities: &Path, client: Option<&Path>) -> Result<Arc<TlsContext>, TlsError> {
    let store = |path: &Path| StoreFile {
        path: path.to_owned(),
        format: None,
        password: Password::None,
    };
    let settings = TlsSettings {
        trust_store: Some(store(authorities)),
        key_store: client.map(store),
        ..TlsSettings::default()
    };
    TlsContext::new(settings, Use::Connect).map(Arc::new)
}

/// Opens a session without TLS.
fn open(server: SocketAddr) -> Result<Session, BenchError> {
    Session::open(&connector(&[server], None), 0)
}
