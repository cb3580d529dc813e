//! Tries every way to node data under every protection of the client ports. `docs/security.md` has the same table.

use std::io::{Read, Write};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use zebu_server::config::ConsoleNodes;
use zebu_server::{Config, Server};
use zebu_testkit::certificates::{Authority, Issued};
use zebu_testkit::client::{Acl, Handshake, Mode, Op, Session};
use zebu_testkit::http::Request;
use zebu_testkit::socket::connect;
use zebu_tls::{ClientAuth, Mismatch, TlsSettings};

use crate::sasl::{log_in, with_file_of_users};
use crate::start;
use crate::tls::{Tunnel, settings};

const NO_AUTH: i32 = -102;
const LOGIN: &str = "ann:secret";
const KNOWN: &str = "bob:secret";

/// In plain text: nobody, an invented digest login, that of a known user, a SASL login. Over TLS: no certificate, a client's
/// certificate, a revoked one, one that only the admin port trusts.
const CALLERS: [&str; 8] = ["N", "D", "K", "S", "T", "C", "R", "A"];

/// A protection, and the callers who get in by: client ports, console, console with `admin.needClientAuth`, the admin
/// command `snapshot` with that setting, the admin command `dump`, the word `dump`.
struct Row(&'static str, fn(&mut Config), [&'static str; 6]);

/// The row in which the node is not open to `world:anyone`.
const BY_ACL: &str = "both ports, ACL that names D, K, S, C, R and A";

#[rustfmt::skip]
const TABLE: &[Row] = &[
    Row("plain port only", |c| c.secure_client = None, ["all", "all", "C R A", "D K", "all", "all"]),
    Row("both ports", |_| {}, ["all", "all", "C R A", "D K C", "all", "all"]),
    Row(BY_ACL, |_| {}, ["D K S C", "D K", "C", "D K C", "all", "all"]),
    Row("TLS only, `ssl.clientAuth=none`", |c| tls_only(c, ClientAuth::None), ["T C R A", "T C R A", "C R A", "D K", "all", "T C R A"]),
    Row("TLS only, `ssl.clientAuth=want`", |c| tls_only(c, ClientAuth::Want), ["T C", "T C R A", "C", "D K C", "all", "T C"]),
    Row("TLS only, `ssl.clientAuth=need`", |c| tls_only(c, ClientAuth::Need), ["C", "–", "C", "D K C", "all", "C"]),
    Row("the same, `ssl.clientHostnameVerification`, wrong address", with_names, ["–", "–", "–", "D K", "all", "–"]),
    Row("both ports, `digest` enforced", |c| enforce(c, "digest"), ["D K", "D K", "–", "D K C", "D K", "all"]),
    Row("both ports, passwords checked", |c| c.auth.checks_passwords = true, ["all", "all", "C R A", "D K C", "all", "all"]),
    Row("the same, `digest` and `sasl` enforced", known_users, ["K S", "K", "–", "K", "K", "all"]),
    Row("both ports, `sasl` enforced", |c| enforce(c, "sasl"), ["S", "–", "–", "D K C", "–", "all"]),
    Row("both ports, `x509` enforced", |c| enforce(c, "x509"), ["C", "–", "C", "D K C", "–", "all"]),
    Row("`client.portUnification`, `x509` enforced", unified, ["C", "–", "C", "D K C", "–", "all"]),
    Row("both ports, `console.nodes=off`", |c| c.admin.console_nodes = Some(ConsoleNodes::Off), ["all", "–", "–", "D K C", "all", "all"]),
];

/// The other routes of the console to nodes. Each fails right behind the gate, because it lacks its parameters.
const CONSOLE_ROUTES: [&str; 18] = [
    "GET children",
    "GET versions",
    "GET subtree",
    "GET export",
    "GET value",
    "GET search",
    "GET ephemerals",
    "GET user",
    "POST node",
    "PUT node",
    "DELETE node",
    "PUT acl",
    "POST subtree",
    "PUT subtree",
    "POST copy",
    "POST move",
    "DELETE subtree",
    "DELETE session",
];

fn tls_only(config: &mut Config, client_auth: ClientAuth) {
    config.client = None;
    config.client_tls.settings.client_auth = client_auth;
}

fn with_names(config: &mut Config) {
    tls_only(config, ClientAuth::Need);
    config.client_tls.settings.host_names.of_clients = Mismatch::Refused;
}

fn enforce(config: &mut Config, scheme: &str) {
    config.auth.enforced_schemes = Some(vec![scheme.to_owned()]);
}

fn known_users(config: &mut Config) {
    config.auth.checks_passwords = true;
    config.auth.enforced_schemes = Some(vec!["digest".to_owned(), "sasl".to_owned()]);
}

fn unified(config: &mut Config) {
    config.secure_client = None;
    config.client_tls.port_unification = true;
    enforce(config, "x509");
}

#[test]
fn each_way_to_nodes_admits_the_callers_in_the_table() {
    let site = Site::new();
    for Row(name, protect, expected) in TABLE {
        let dir = tempfile::tempdir().unwrap();
        let mut config = site.config(dir.path());
        fill(config.clone());
        protect(&mut config);
        let node = if *name == BY_ACL { "/" } else { "/mark" };
        let document = format!("/console/data/node?path={node}");

        let server = Server::start(config.clone()).unwrap();
        let clients = admitted(|caller| site.on_client_ports(&server, caller, |port| reads(port, caller, node)));
        let words =
            admitted(|caller| site.on_client_ports(&server, caller, |port| exchange(port, "dump").contains("/mark")));
        let console = admitted(|caller| site.get(&server, caller, &document).contains("\"data\""));
        let dump = admitted(|caller| site.get(&server, caller, "/commands/dump").contains("/mark"));
        CALLERS
            .iter()
            .for_each(|caller| site.assert_one_gate(&server, caller, name));
        server.stop();

        config.admin.need_client_auth = true;
        let server = Server::start(config).unwrap();
        let strict = admitted(|caller| site.get(&server, caller, &document).contains("\"data\""));
        let snapshot = admitted(|caller| site.get(&server, caller, "/commands/snapshot").contains("/mark"));
        CALLERS
            .iter()
            .for_each(|caller| site.assert_one_gate(&server, caller, name));
        assert_eq!([clients, console, strict, snapshot, dump, words], *expected, "{name}");
    }
}

#[test]
fn security_page_has_the_table() {
    let line = |Row(name, _, cells): &Row| format!("| {name} | {} |", cells.join(" | "));
    let table = TABLE.iter().map(line).collect::<Vec<_>>().join("\n");
    let page = include_str!("../../../../docs/security.md");
    assert!(page.contains(&table), "docs/security.md needs these rows:\n{table}");
}

/// Java members accept no other password than the one that follows from the id, so the password is no secret.
#[test]
fn computed_password_resumes_a_session_without_its_identities() {
    let running = start(|_| {});
    let mut owner = Session::new(running.address, 30_000);
    close_root(&mut owner, &[]);
    assert_eq!(owner.ask(&Op::Get("/".into())).err, 0);
    let password = zebu_proto::session::password(zebu_proto::SessionId(owner.id()));
    let guessed = Handshake {
        session: owner.id(),
        password: password.to_vec(),
        ..Handshake::new(30_000)
    };
    let mut other = Session::shake_hands(running.address, &guessed).unwrap();
    assert_eq!(other.id(), owner.id());
    assert_eq!(other.ask(&Op::Get("/".into())).err, NO_AUTH);
}

/// Returns a cell of the table.
fn admitted(gets_in: impl Fn(&str) -> bool) -> String {
    let callers: Vec<_> = CALLERS.into_iter().filter(|caller| gets_in(caller)).collect();
    match callers.len() {
        0 => "–".to_owned(),
        count if count == CALLERS.len() => "all".to_owned(),
        _ => callers.join(" "),
    }
}

/// The authorities and certificates of a server and its callers.
struct Site {
    of_clients: Authority,
    of_servers: Authority,
    revoked: Issued,
    revocations: PathBuf,
}

impl Site {
    fn new() -> Self {
        let of_clients = Authority::new();
        let (revoked, revocations) = of_clients.issue_revoked("R");
        Self {
            of_clients,
            of_servers: Authority::new(),
            revoked,
            revocations,
        }
    }

    /// Opens both client ports, and an admin port that accepts plain text, both authorities and revoked certificates.
    fn config(&self, dir: &Path) -> Config {
        let mut config = Config::for_test(dir);
        with_file_of_users(&mut config);
        config.secure_client = config.client;
        config.auth.x509_scheme = true;
        let mut own = self.of_clients.issue("zoo1");
        own.apply(&mut config.client_tls.settings);
        config.client_tls.settings.crl = true;
        config.client_tls.settings.crl_file = Some(self.revocations.clone());
        let both = [&self.of_clients, &self.of_servers].map(|authority| std::fs::read(authority.trusted()).unwrap());
        own.trust_store = dir.join("both.pem");
        std::fs::write(&own.trust_store, both.concat()).unwrap();
        own.apply(&mut config.ensemble.tls.settings);
        config.admin.enabled = true;
        config.admin.address = "127.0.0.1".to_owned();
        config.admin.port = 0;
        config.admin.port_unification = true;
        config.admin.rate_limit_interval = 0;
        config
    }

    /// Returns the caller's way to a port, or `None` if the caller does not use TLS.
    fn tunnel(&self, caller: &str, port: SocketAddr) -> Option<Tunnel> {
        let trusting = settings(&self.revoked);
        let key_store = match caller {
            "T" => None,
            "C" => settings(&self.of_clients.issue(caller)).key_store,
            "R" => settings(&self.revoked).key_store,
            "A" => settings(&self.of_servers.issue(caller)).key_store,
            _ => return None,
        };
        Some(Tunnel::new(port, TlsSettings { key_store, ..trusting }))
    }

    /// Returns whether an attempt succeeds on any client port. Callers who have TLS also try plain text.
    fn on_client_ports(&self, server: &Server, caller: &str, attempt: impl Fn(SocketAddr) -> bool) -> bool {
        let secure = server.secure_client_address().unwrap_or(server.client_address());
        attempt(server.client_address())
            || self
                .tunnel(caller, secure)
                .is_some_and(|tunnel| attempt(tunnel.address))
    }

    fn get(&self, server: &Server, caller: &str, target: &str) -> String {
        let port = server.admin_address().unwrap();
        let tunnel = self.tunnel(caller, port);
        send(
            tunnel.as_ref().map_or(port, |tunnel| tunnel.address),
            caller,
            "GET",
            target,
        )
    }

    /// Asserts that every route of the console admits the caller if and only if `node` does.
    fn assert_one_gate(&self, server: &Server, caller: &str, row: &str) {
        let port = server.admin_address().unwrap();
        let tunnel = self.tunnel(caller, port);
        let address = tunnel.as_ref().map_or(port, |tunnel| tunnel.address);
        let gets_in = |route: &str| {
            let (method, name) = route.split_once(' ').unwrap();
            let answer = send(address, caller, method, &format!("/console/data/{name}"));
            !answer.is_empty() && !answer.contains("SessionClosedRequireSaslAuth")
        };
        let expected = gets_in("GET node");
        for route in CONSOLE_ROUTES {
            assert_eq!(gets_in(route), expected, "{row}: {caller}, {route}");
        }
    }
}

fn send(address: SocketAddr, caller: &str, method: &str, target: &str) -> String {
    let credentials = match (caller, target) {
        ("D", _) => &format!("digest {LOGIN}"),
        ("K", _) => &format!("digest {KNOWN}"),
        (_, "/commands/snapshot") => "x509",
        _ => "",
    };
    let request = Request::new(address, &format!("{method} {target}")).header("authorization", credentials);
    // A port that refuses the caller's certificate sends no response.
    request
        .try_send()
        .map(|response| response.text().into_owned())
        .unwrap_or_default()
}

/// Creates the open, ephemeral node `/mark`, and gives `/` to every caller who has a name.
fn fill(config: Config) {
    let server = Server::start(config).unwrap();
    let mut client = Session::new(server.client_address(), 60_000);
    client.create_as("/mark", b"data", Mode::Ephemeral);
    add_digest(&mut client, KNOWN);
    close_root(
        &mut client,
        &[("sasl", "bob"), ("x509", "CN=C"), ("x509", "CN=R"), ("x509", "CN=A")],
    );
}

/// Logs in, and restricts `/` to the client's logins and `others`.
fn close_root(client: &mut Session, others: &[(&str, &str)]) {
    add_digest(client, LOGIN);
    let ids = [("auth", "")].iter().chain(others);
    let acl: Vec<_> = ids.map(|(scheme, id)| Acl::new(31, scheme, id)).collect();
    assert_eq!(client.ask(&Op::set_acl("/", acl)).err, 0);
}

fn add_digest(client: &mut Session, login: &str) {
    assert_eq!(client.ask(&Op::auth("digest", login)).err, 0);
}

fn reads(port: SocketAddr, caller: &str, node: &str) -> bool {
    let Some(mut client) = Session::try_new(port, 30_000) else {
        return false;
    };
    match caller {
        "D" => add_digest(&mut client, LOGIN),
        "K" => add_digest(&mut client, KNOWN),
        "S" => assert_eq!(log_in(&mut client, "bob", "secret").err, 0),
        _ => {}
    }
    client.ask(&Op::Get(node.into())).err == 0
}

/// Returns what arrives until the connection ends. A port that refuses the caller may reset the connection.
fn exchange(port: SocketAddr, request: &str) -> String {
    let mut socket = connect(port);
    let mut answer = Vec::new();
    let _ = socket
        .write_all(request.as_bytes())
        .and_then(|()| socket.read_to_end(&mut answer));
    String::from_utf8_lossy(&answer).into_owned()
}
