//! Tests the generator against a mock server: which requests it sends, which replies it counts, and which replies it
//! rejects.

#![allow(clippy::unwrap_used, reason = "a test that cannot do its steps has failed")]

mod mock_server;

use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::PrivateKeyDer;
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use zebu_bench::fill::Tree;
use zebu_bench::floor::{Floor, Temper};
use zebu_bench::{connector, probe, stand_in};
use zebu_load::{BenchError, Control, Extent, Keys, Kind, Load, Outcome, Spacing};
use zebu_tls::TlsContext;

use mock_server::{Fault, MockServer};

fn load(server: &MockServer, op: &str, extent: Extent) -> Result<Outcome, BenchError> {
    run(&of(server.address(), op, extent))
}

fn run(load: &Load) -> Result<Outcome, BenchError> {
    load.run(&Control::default())
}

const fn ops(ops_max: u64) -> Extent {
    Extent {
        warm_up: Duration::ZERO,
        measured: Duration::from_secs(600),
        ops_max,
    }
}

fn of(server: SocketAddr, op: &str, extent: Extent) -> Load {
    Load {
        connector: connector(&[server], None),
        root: "/bench".to_owned(),
        // The CPU time is read from `/proc`.
        server_pids: Vec::from_iter(cfg!(target_os = "linux").then(std::process::id)),
        connections: 3,
        outstanding: 20,
        rate: None,
        spacing: Spacing::Even,
        threads: 2,
        kind: Kind::parse_any(op).unwrap(),
        keys: Keys::new(10, 50).unwrap(),
        extent,
    }
}

/// A certificate authority, and the certificates that it has issued for a server and for the generator.
struct Certificates {
    folder: tempfile::TempDir,
    server: Arc<ServerConfig>,
}

impl Certificates {
    fn new() -> Self {
        let mut authority = CertificateParams::default();
        authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let authority = CertifiedIssuer::self_signed(authority, KeyPair::generate().unwrap()).unwrap();
        let issue = || {
            let key = KeyPair::generate().unwrap();
            let names = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
            (names.signed_by(&key, &authority).unwrap(), key)
        };
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("ca.pem"), authority.pem()).unwrap();
        let (certificate, key) = issue();
        fs::write(
            folder.path().join("client.pem"),
            certificate.pem() + &key.serialize_pem(),
        )
        .unwrap();
        let mut trusted = RootCertStore::empty();
        trusted.add(authority.der().clone()).unwrap();
        let provider = Arc::new(aws_lc_rs::default_provider());
        let clients = WebPkiClientVerifier::builder_with_provider(trusted.into(), provider.clone());
        let (certificate, key) = issue();
        let key = PrivateKeyDer::try_from(key.serialize_der()).unwrap();
        let server = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_client_cert_verifier(clients.build().unwrap())
            .with_single_cert(vec![certificate.der().clone()], key)
            .unwrap();
        Self {
            folder,
            server: server.into(),
        }
    }

    fn file(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn of_client(&self) -> Arc<TlsContext> {
        zebu_bench::tls(&self.file("ca.pem"), Some(&self.file("client.pem"))).unwrap()
    }
}

#[test]
fn a_bounded_run_sends_exactly_its_operations() {
    for op in ["get", "set", "create", "mixed:0.5"] {
        let server = MockServer::start(Fault::None);
        let outcome = load(&server, op, ops(1000)).unwrap();
        assert_eq!(outcome.ops, 1000, "{op}");
        assert_eq!(outcome.load, op);
        assert!(outcome.ops_per_second > 0.0);
        assert!(outcome.latency_us.p50 <= outcome.latency_us.max);
        assert_eq!(outcome.server_cpu_us_per_op.is_some(), cfg!(target_os = "linux"));
        // Setup creates the parent, and in it either ten keys or a parent for each of the three connections.
        let creates = if op == "create" { 3 + 1000 } else { 10 };
        assert_eq!(server.creates(), 1 + creates, "{op}");
    }
}

#[test]
fn rate_limited_run_does_not_exceed_its_rate() {
    let server = MockServer::start(Fault::None);
    let at = |rate| {
        let mut load = of(server.address(), "set", ops(300));
        load.rate = Some(rate);
        run(&load)
    };
    let outcome = at(2000.0).unwrap();
    assert_eq!(outcome.ops, 300);
    assert!(outcome.seconds >= 0.149, "{}", outcome.seconds);
    assert!(at(0.0).is_err());
}

#[test]
fn a_timed_run_counts_only_replies_in_its_window() {
    let server = MockServer::start(Fault::None);
    let measured = Duration::from_millis(500);
    let extent = Extent {
        warm_up: Duration::from_millis(20),
        measured,
        ops_max: u64::MAX,
    };
    let outcome = load(&server, "get", extent).unwrap();
    assert!(outcome.ops > 0);
    assert!((outcome.seconds - 0.5).abs() < 1e-9);
    assert!(
        server.gets() > outcome.ops,
        "replies before and after the window are not counted"
    );
}

#[test]
fn a_wrong_reply_ends_the_run() {
    for (fault, expected) in [
        (Fault::WrongXid, "xid"),
        (Fault::ErrorCode, "error code -101"),
        (Fault::ShortData, "bytes"),
        (Fault::Close, "connection"),
    ] {
        let server = MockServer::start(fault);
        let error = load(&server, "get", ops(1000)).unwrap_err().to_string();
        assert!(error.contains(expected), "{fault:?}: {error}");
    }
}

#[test]
fn a_tree_is_created_with_multis_and_read_back() {
    let server = MockServer::start(Fault::None);
    let tree = Tree {
        parents: 0..7,
        children: 11,
        data_bytes: 50,
        per_multi: 10,
    };
    assert_eq!(tree.make(server.address()).unwrap().znodes, 1 + 7 + 77);
    assert_eq!(server.creates(), 1 + 7 + 77);
    assert_eq!(tree.check(server.address()).unwrap().znodes, 77);
    assert_eq!(server.gets(), 77);
}

#[test]
fn a_running_server_is_detected_and_a_missing_one_is_an_error() {
    let server = MockServer::start(Fault::None);
    probe::until_serving(server.address(), Duration::from_secs(10)).unwrap();
    let address = server.address();
    drop(server);
    let error = probe::until_serving(address, Duration::ZERO).unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::TimedOut, "{error}");
}

#[test]
fn load_with_tls_is_the_same_as_without() {
    let certificates = Certificates::new();
    let server = MockServer::start_with(Fault::None, Some(certificates.server.clone()));
    // With 1000 outstanding requests, the replies span many TLS records and several reads, and the requests do not fit
    // into the socket's buffer.
    for op in ["get", "set", "mixed:0.5"] {
        let mut load = of(server.address(), op, ops(5000));
        load.connector.config.protection.tls = Some(certificates.of_client());
        load.outstanding = 1000;
        let outcome = run(&load).unwrap();
        assert_eq!(outcome.ops, 5000, "{op}");
        assert!(outcome.tls.unwrap().starts_with("TLSv1_3 "));
    }
}

#[test]
fn faults_are_detected_with_tls() {
    let certificates = Certificates::new();
    for (fault, expected) in [(Fault::WrongXid, "xid"), (Fault::Close, "connection")] {
        let server = MockServer::start_with(fault, Some(certificates.server.clone()));
        let mut load = of(server.address(), "get", ops(1000));
        load.connector.config.protection.tls = Some(certificates.of_client());
        let error = run(&load).unwrap_err().to_string();
        assert!(error.contains(expected), "{fault:?}: {error}");
    }
}

#[test]
fn clients_connect_with_and_without_tls() {
    let certificates = Certificates::new();
    for tls in [None, Some(certificates.of_client())] {
        let server = MockServer::start_with(Fault::None, tls.is_some().then(|| certificates.server.clone()));
        let mut arrivals = of(server.address(), "sessions", ops(20));
        arrivals.connector.config.protection.tls = tls.clone();
        let outcome = run(&arrivals).unwrap();
        assert_eq!(outcome.ops, 20);
        assert_eq!(outcome.tls.is_some(), tls.is_some());
        assert!(outcome.latency_us.p50 > 0.0);
    }
}

#[test]
fn the_stand_in_answers_every_pipelined_load() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || stand_in::serve(&listener));
    for op in ["get", "set", "create", "multi", "mixed", "list", "list-mix"] {
        assert_eq!(run(&of(address, op, ops(1000))).unwrap().ops, 1000, "{op}");
    }
}

#[test]
fn floor_has_written_every_request_that_it_has_answered() {
    for temper in [Temper::Plain, Temper::Patient] {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("log");
        let (floor, listener) = (Floor::create(&file).unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
        let address = listener.local_addr().unwrap();
        std::thread::spawn(move || floor.serve(&listener, temper));
        assert_eq!(run(&of(address, "create", ops(200))).unwrap().ops, 200);
        let log = &fs::read(&file).unwrap()[..100_000];
        assert_eq!(log.windows(6).filter(|name| name == b"/node-").count(), 200);
    }
}
