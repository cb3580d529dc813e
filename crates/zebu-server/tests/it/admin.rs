//! Tests the admin server over HTTP.

use std::io::{Read, Write};
use std::net::SocketAddr;

use zebu_server::Config;
use zebu_testkit::certificates::Authority;
use zebu_testkit::client::{Acl, Mode, Op, Session};
use zebu_testkit::http::{Request, Response, get};
use zebu_testkit::ports::free_port;
use zebu_testkit::socket::connect;
use zebu_testkit::superuser::{AUTHORIZATION, DIGEST};
use zebu_testkit::wait::until;

use crate::ensemble::members::Members;
use crate::tls::{Tunnel, settings};
use crate::{Running, start};

/// Starts a server with an admin port.
pub(crate) fn start_with_port(configure: impl FnOnce(&mut Config)) -> (Running, SocketAddr) {
    let running = start(|config| {
        config.admin.enabled = true;
        config.admin.address = "127.0.0.1".to_owned();
        config.admin.port = 0;
        configure(config);
    });
    let address = running.server.admin_address().expect("the port is open");
    (running, address)
}

/// Sends a request without a body. An empty `authorization` is left out.
pub(crate) fn ask(address: SocketAddr, line: &str, authorization: &str) -> Response {
    Request::new(address, line)
        .header("authorization", authorization)
        .send()
}

#[test]
fn probes_are_answered() {
    let (_running, address) = start_with_port(|_| {});
    for (path, text) in [("/livez", "live\n"), ("/readyz", "ready\n"), ("/startupz", "started\n")] {
        let answer = get(address, path);
        assert_eq!((answer.status, &*answer.text()), (200, text));
    }
}

#[test]
fn port_in_use_is_only_a_warning() {
    let (_running, address) = start_with_port(|_| {});
    let other = start(|config| {
        config.admin.enabled = true;
        config.admin.address = "127.0.0.1".to_owned();
        config.admin.port = address.port();
    });
    assert_eq!(other.server.admin_address(), None);
    assert_eq!(other.word("ruok"), "imok");
}

#[test]
fn unknown_commands_and_other_methods_are_answered_as_by_java() {
    let (_running, address) = start_with_port(|_| {});
    let answer = get(address, "/commands/ruok");
    assert_eq!(answer.text(), "{\n  \"command\" : \"ruok\",\n  \"error\" : null\n}");
    assert_eq!(answer.header("content-type"), Some("application/json"));
    let answer = get(address, "/commands/%3Cb%3E%22");
    let expected = "{\n  \"command\" : \"<b>\\\"\",\n  \"error\" : \"Unknown command: <b>\\\"\"\n}";
    assert_eq!((answer.status, &*answer.text()), (200, expected));
    for (method, status) in [
        ("PUT", 405),
        ("DELETE", 405),
        ("PATCH", 501),
        ("X", 501),
        ("TRACE", 403),
        ("OPTIONS", 200),
    ] {
        let answer = ask(address, &format!("{method} /commands/ruok"), "");
        assert_eq!((answer.status, &*answer.text()), (status, ""), "{method}");
    }
    assert_eq!(get(address, "/other").status, 404);
}

/// Java ZooKeeper 3.9.5's admin commands, with their aliases and the fields in a standalone server's reply. Every reply
/// also ends with the `command` and `error` fields. Commands with side effects are tested separately.
const FIELDS: [(&[&str], &[&str]); 22] = [
    (
        &["configuration", "conf", "config"],
        &[
            "client_port",
            "data_dir",
            "data_log_dir",
            "tick_time",
            "max_client_cnxns",
            "min_session_timeout",
            "max_session_timeout",
            "server_id",
            "client_port_listen_backlog",
        ],
    ),
    (&["connections", "cons"], &["connections", "secure_connections"]),
    (&["dirs"], &["datadir_size", "logdir_size"]),
    (
        &["dump"],
        &["expiry_time_to_session_ids", "session_id_to_ephemeral_paths"],
    ),
    (&["get_trace_mask", "gtmk"], &["tracemask"]),
    (&["hash"], &["digests"]),
    (&["initial_configuration", "icfg"], &["initial_configuration"]),
    (&["is_read_only", "isro"], &["read_only"]),
    (&["last_snapshot", "lsnp"], &["zxid", "timestamp"]),
    (&["observers", "obsr"], &["synced_observers", "observers"]),
    (&["ruok"], &[]),
    (
        &["server_stats", "srvr"],
        &["version", "read_only", "server_stats", "client_response", "node_count"],
    ),
    (
        &["stats", "stat"],
        &[
            "version",
            "read_only",
            "server_stats",
            "client_response",
            "node_count",
            "connections",
            "secure_connections",
        ],
    ),
    (&["voting_view"], &["current_config"]),
    (&["watches", "wchc"], &["session_id_to_watched_paths"]),
    (&["watches_by_path", "wchp"], &["path_to_session_ids"]),
    (
        &["watch_summary", "wchs"],
        &["num_connections", "num_paths", "num_total_watches"],
    ),
    (&["zabstate"], &["voting", "zabstate"]),
    (&["connection_stat_reset", "crst"], &[]),
    (&["observer_connection_stat_reset", "orst"], &[]),
    (&["stat_reset", "srst"], &[]),
    (&["set_trace_mask?traceMask=7", "stmk?traceMask=7"], &["tracemask"]),
];

/// Returns a JSON object's field names, in order.
fn names(body: &str) -> Vec<&str> {
    let lines = body
        .lines()
        .filter_map(|line| line.strip_prefix("  \"")?.split_once("\" : "));
    lines.map(|(name, _)| name).collect()
}

#[test]
fn commands_have_javas_fields() {
    let (running, address) = start_with_port(|_| {});
    let _client = client_with_nodes(&running);
    for (commands, fields) in FIELDS {
        let expected = [fields, &["command", "error"]].concat();
        for command in commands {
            let answer = get(address, &format!("/commands/{command}"));
            assert_eq!(answer.status, 200, "{command}");
            assert_eq!(names(&answer.text()), expected, "{command}");
            let primary = commands[0].split('?').next().unwrap();
            assert_eq!(answer.json()["command"], primary, "{command}");
        }
    }
    let leader = get(address, "/commands/leader");
    let expected = "{\n  \"error\" : \"server is not initialized\",\n  \"command\" : \"leader\"\n}";
    assert_eq!(leader.text(), expected);
    let monitor = get(address, "/commands/mntr").json();
    assert_eq!(monitor["server_state"], "standalone");
    assert!(monitor["znode_count"].is_u64() && monitor["avg_latency"].is_f64());
    let environment = get(address, "/commands/envi");
    assert_eq!(names(&environment.text()).len(), 18 + 2);
    let page = get(address, "/commands");
    // Those of Java, `drain` and `move_leader`.
    assert_eq!(page.text().lines().count(), 2 * (29 + 2), "{}", page.text());
}

/// Returns a client that owns one ephemeral node and has set two watches.
fn client_with_nodes(running: &Running) -> Session {
    let mut client = Session::new(running.address, 30_000);
    client.create("/a", b"1");
    client.create_as("/a/<b>\"", b"", Mode::Ephemeral);
    client.ask(&Op::GetAndWatch("/a".into()));
    client.ask(&Op::ExistsAndWatch("/missing".into()));
    client
}

#[test]
fn lists_show_sessions_and_paths() {
    let (running, address) = start_with_port(|_| {});
    let client = client_with_nodes(&running);
    let session = client.id().to_string();
    let dump = get(address, "/commands/dump");
    assert!(dump.text().contains("\"/a/<b>\\\"\""), "{}", dump.text());
    let dump = dump.json();
    assert_eq!(dump["session_id_to_ephemeral_paths"][&session][0], "/a/<b>\"");
    let expiring = dump["expiry_time_to_session_ids"].as_object().unwrap();
    assert_eq!(expiring.values().next().unwrap()[0], client.id());
    let watches = get(address, "/commands/watches").json();
    assert_eq!(
        watches["session_id_to_watched_paths"][&session]
            .as_array()
            .unwrap()
            .len(),
        2
    );
    let watches = get(address, "/commands/watches_by_path").json();
    assert_eq!(watches["path_to_session_ids"]["/missing"][0], client.id());
    let connection = &get(address, "/commands/connections").json()["connections"][0];
    assert_eq!(connection["session_id"], client.id());
    assert_eq!(connection["last_operation"], "EXIS");
    assert_eq!(connection.as_object().unwrap().len(), 16);
}

#[test]
fn command_of_the_wrong_kind_is_refused_with_the_method_it_needs() {
    let (_running, address) = start_with_port(|_| {});
    let answer = ask(address, "POST /commands/ruok", "");
    assert_eq!((answer.status, answer.header("allow")), (405, Some("GET, HEAD")));
    let answer = ask(address, "GET /commands/set_trace_mask", "");
    assert_eq!(names(&answer.text()), ["error", "command"]);
}

#[test]
fn web_pages_of_other_sites_cannot_change_anything() {
    let (running, address) = start_with_port(|_| {});
    let mask = || running.word("gtmk");
    let before = mask();
    let with = |name, value| {
        Request::new(address, "GET /commands/stmk?traceMask=1")
            .header(name, value)
            .send()
    };
    for (name, value) in [
        ("sec-fetch-site", "cross-site"),
        ("sec-fetch-site", "same-site"),
        ("origin", "http://example.org"),
    ] {
        assert_eq!(with(name, value).status, 403, "{name}: {value}");
    }
    let answer = with("host", "example.org");
    assert_eq!(answer.status, 403);
    let error = answer.json()["error"].to_string();
    assert!(error.contains("localhost"), "{error}");
    assert_eq!(mask(), before);
    assert_eq!(with("sec-fetch-site", "same-origin").status, 200);
    assert_eq!(mask(), "1");
}

pub(crate) fn start_with_superuser() -> (Running, SocketAddr) {
    start_with_port(|config| {
        config.auth.super_digest = Some(DIGEST.into());
        config.admin.rate_limit_interval = 0;
    })
}

/// A request with a valid password must be accepted whatever its `Host` header says. Such a request may come through a
/// local proxy, which passes on the host name that the client used.
#[test]
fn callers_with_a_password_may_use_any_name_of_the_server() {
    let (_running, address) = start_with_superuser();
    let by = |credentials| {
        let request = Request::new(address, "GET /commands/snapshot?streaming=false").header("host", "zk.example.org");
        request.header("authorization", credentials).send()
    };
    for (credentials, status) in [(AUTHORIZATION, 200), ("digest super:wrong", 403), ("ip", 403)] {
        assert_eq!(by(credentials).status, status, "{credentials}");
    }
    // With a foreign `Host` header, the server must reject IP-based authentication regardless of the ACL. A malicious
    // web page could make a visitor's browser send such a request from a trusted address.
    assert!(by("ip").json()["error"].to_string().contains("web page"));
}

#[test]
fn snapshots_require_a_permission_granted_specifically_to_the_caller() {
    let (_running, address) = start_with_superuser();
    for command in [
        "GET /commands/snapshot",
        "POST /commands/restore",
        "POST /commands/shed",
    ] {
        for (credentials, status) in [
            ("", 401),
            ("Basic YTpi", 401),
            ("world anyone", 401),
            ("digest  super:secret", 401),
            ("x509", 401),
            ("ip", 403),
            ("digest super:wrong", 403),
        ] {
            assert_eq!(
                ask(address, command, credentials).status,
                status,
                "{command} {credentials}"
            );
        }
    }
    let error = ask(address, "GET /commands/snap", "ip").json()["error"].to_string();
    assert!(error.contains("superuser") && error.contains("world:anyone"), "{error}");
}

#[test]
fn another_server_starts_from_a_snapshot() {
    let (running, address) = start_with_superuser();
    let mut client = client_with_nodes(&running);
    client.create("/last", b"data");
    let answer = ask(address, "GET /commands/snapshot", AUTHORIZATION);
    assert_eq!(answer.status, 200, "{answer:?}");
    let length = answer.body.len().to_string();
    assert_eq!(answer.header("snapshot_size"), Some(&*length));
    assert_eq!(answer.header("content-length"), Some(&*length));
    assert_eq!(answer.header("content-type"), Some("application/octet-stream"));
    let zxid = answer
        .header("last_zxid")
        .and_then(|zxid| zxid.strip_prefix("0x"))
        .unwrap();
    let kept = running.dir.path().join("version-2").join(format!("snapshot.{zxid}"));
    assert_eq!(std::fs::read(kept).unwrap(), answer.body);
    let newest = get(address, "/commands/last_snapshot").json();
    assert_eq!(newest["zxid"], zxid);
    let other = start(|config| {
        let folder = config.data_dir.join("version-2");
        std::fs::create_dir(&folder).unwrap();
        std::fs::write(folder.join(format!("snapshot.{zxid}")), &answer.body).unwrap();
    });
    let mut client = Session::new(other.address, 30_000);
    assert_eq!(client.ask(&Op::GetAndWatch("/last".into())).body[4..8], *b"data");
    let brief = ask(address, "GET /commands/snapshot?streaming=false", AUTHORIZATION);
    assert_eq!(names(&brief.text()), ["command", "error"]);
    assert!(brief.header("last_zxid").is_some());
}

#[test]
fn snapshots_can_be_switched_off_and_are_limited() {
    let (_running, address) = start_with_port(|config| {
        config.auth.super_digest = Some(DIGEST.into());
        config.admin.rate_limit_interval = u32::MAX;
        config.admin.restore_enabled = false;
    });
    let take = || ask(address, "GET /commands/snapshot", AUTHORIZATION).status;
    assert_eq!([take(), take()], [200, 429]);
    assert_eq!(ask(address, "POST /commands/restore", AUTHORIZATION).status, 503);
    let (_running, address) = start_with_port(|config| {
        config.auth.super_digest = Some(DIGEST.into());
        config.admin.snapshot_enabled = false;
    });
    assert_eq!(ask(address, "GET /commands/snapshot", AUTHORIZATION).status, 503);
}

#[test]
fn shed_clients_keep_their_sessions() {
    let (running, address) = start_with_superuser();
    let mut clients: Vec<Session> = (0..4).map(|_| Session::new(running.address, 30_000)).collect();
    let post = |line, body: &str| Request::new(address, line).by_superuser().body(body).send();
    for (body, status) in [("", 400), ("{\"percentage\": 101}", 400), ("{\"percentage\": 0}", 200)] {
        assert_eq!(post("POST /commands/shed", body).status, status, "{body}");
    }
    let answer = post("POST /commands/shed_connections", "{\"percentage\": 100}").json();
    assert_eq!(
        (&answer["connections_shed"], &answer["percentage_requested"]),
        (&4.into(), &100.into())
    );
    for client in &mut clients {
        assert_eq!(client.message(), None);
        assert!(client.resume(running.address).is_some());
    }
}

#[test]
fn member_without_a_quorum_is_not_ready() {
    let mut members = Members::start(3, |config| {
        config.admin.enabled = true;
        config.admin.address = "127.0.0.1".to_owned();
        config.admin.port = 0;
    });
    let last = members.leader();
    let address = members.server(last).admin_address().unwrap();
    until("the leader is ready", || get(address, "/readyz").status == 200);
    let leader = get(address, "/commands/leader").json();
    assert_eq!(
        (&leader["is_leader"], &leader["leader_id"]),
        (&true.into(), &last.into())
    );
    let view = get(address, "/commands/voting_view").json();
    assert_eq!(view["current_config"].as_object().unwrap().len(), 3);
    let state = get(address, "/commands/zabstate").json();
    assert_eq!(
        (&state["voting"], &state["zabstate"]),
        (&true.into(), &"broadcast".into())
    );
    for other in members.all().filter(|number| *number != last) {
        members.stop(other);
    }
    until("the server is not ready", || get(address, "/readyz").status == 503);
    assert_eq!(get(address, "/livez").status, 200);
    assert_eq!(get(address, "/startupz").status, 200);
    until("commands are refused", || {
        !get(address, "/commands/ruok").json()["error"].is_null()
    });
}

#[test]
#[cfg_attr(
    not(target_os = "linux"),
    ignore = "Linux: needs more loopback addresses than 127.0.0.1"
)]
fn observer_names_the_follower_from_which_it_learns() {
    const OBSERVER: usize = 4;
    let port = free_port().unwrap();
    let mut members = Members::apart(3, 1, move |config| {
        config.ensemble.observer_master_port = Some(port);
        config.admin.enabled = true;
        config.admin.address = "127.0.0.1".to_owned();
        config.admin.port = 0;
    });
    members.start_all();
    let admin = |number| members.server(number).admin_address().unwrap();
    let leader = members.leader();
    let named = get(admin(OBSERVER), "/commands/leader").json();
    let master = usize::try_from(named["leader_id"].as_u64().unwrap()).unwrap();
    assert!(master != leader && master != OBSERVER, "{named}");
    assert_eq!(named["leader_ip"], members.host(master).to_string());
    assert_eq!(named["is_leader"], false);

    let mut client = Session::new(members.address(OBSERVER), 30_000);
    for number in 0..50 {
        client.create(&format!("/n{number}"), b"");
    }
    let observer = || get(admin(master), "/commands/observers").json()["observers"][0].clone();
    let found = observer();
    assert_eq!(found["sid"], OBSERVER);
    for (field, min) in [
        ("established", 1 << 40),
        ("packets_received", 51),
        ("packets_sent", 51),
        ("requests", 51),
        ("last_zxid", 51),
    ] {
        assert!(found[field].as_i64().unwrap() >= min, "{field} of {found}");
    }
    assert_eq!(get(admin(master), "/commands/orst").status, 200);
    let requests = &observer()["requests"];
    assert_eq!(*requests, 0);
}

#[test]
fn port_with_tls_only_accepts_certificates_as_credentials() {
    let authority = Authority::new();
    let (_running, address) = start_with_port(|config| {
        authority.issue("zoo1").apply(&mut config.ensemble.tls.settings);
        config.client_tls.settings = config.ensemble.tls.settings.clone();
        config.admin.force_https = true;
        config.admin.need_client_auth = true;
        config.auth.x509_super_user = Some("CN=operator".to_owned());
    });
    let mut plain = connect(address);
    plain.write_all(b"GET /livez HTTP/1.1\r\n\r\n").unwrap();
    let mut answer = Vec::new();
    let _ = plain.read_to_end(&mut answer);
    assert!(!answer.starts_with(b"HTTP"), "{answer:?}");
    for (name, status) in [("operator", 200), ("somebody", 403)] {
        let tunnel = Tunnel::new(address, settings(&authority.issue(name)));
        let answer = ask(tunnel.address, "GET /commands/snapshot", "x509");
        assert_eq!(answer.status, status, "{name}");
        assert!(answer.header("strict-transport-security").is_some());
    }
}

#[test]
fn one_admin_port_accepts_tls_and_plain_text() {
    let authority = Authority::new();
    let (running, address) = start_with_port(|config| {
        authority.issue("zoo1").apply(&mut config.ensemble.tls.settings);
        config.admin.port_unification = true;
    });
    let tunnel = Tunnel::new(address, settings(&authority.issue("somebody")));
    for address in [address, tunnel.address] {
        assert_eq!(get(address, "/livez").status, 200);
    }
    assert!(running.word("mntr").contains("\nzk_insecure_admin_count\t1\n"));
    assert!(running.word("mntr").contains("zk_certificate_seconds_left\t"));
}

#[test]
fn admin_port_without_its_key_store_is_only_a_warning() {
    let running = start(|config| {
        config.admin.enabled = true;
        config.admin.port = 0;
        config.admin.force_https = true;
    });
    assert_eq!(running.server.admin_address(), None);
    assert_eq!(running.word("ruok"), "imok");
}

#[test]
fn many_requests_at_once_are_answered_or_refused_while_clients_are_served() {
    crate::descriptors::reserve(700);
    const REQUESTS: usize = 300;
    let (running, address) = start_with_port(|_| {});
    let mut client = client_with_nodes(&running);
    // Plain sockets, so that all requests are sent before the first response is read.
    let request = "GET /commands/monitor HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n";
    let mut sockets: Vec<_> = (0..REQUESTS).map(|_| connect(address)).collect();
    for socket in &mut sockets {
        // Ignore errors, because the server may have refused the connection already.
        let _ = socket.write_all(request.as_bytes());
    }
    assert_eq!(client.ask(&Op::GetAndWatch("/a".into())).err, 0);
    let mut answered = 0;
    for mut socket in sockets {
        let mut answer = String::new();
        let _ = socket.read_to_string(&mut answer);
        answered += usize::from(answer.starts_with("HTTP/1.1 200"));
        let is_refused = answer.is_empty() || answer.starts_with("HTTP/1.1 503");
        assert!(answer.starts_with("HTTP/1.1 200") || is_refused, "{answer}");
    }
    assert!(answered > 0);
    assert_eq!(get(address, "/readyz").status, 200);
}

#[test]
fn caller_behind_a_proxy_has_only_the_address_that_the_proxy_reports() {
    let (running, address) = start_with_port(|config| {
        config.auth.trusts_forwarded_for = true;
        config.admin.rate_limit_interval = 0;
    });
    let restrict = Op::set_acl("/", [Acl::new(31, "ip", "127.0.0.1")]);
    assert_eq!(Session::new(running.address, 30_000).ask(&restrict).err, 0);
    for (chain, status) in [
        ("192.0.2.7, 127.0.0.1", 200),
        ("127.0.0.1, 192.0.2.7", 403),
        ("unknown", 401),
    ] {
        let request = Request::new(address, "GET /commands/snapshot").header("authorization", "ip");
        assert_eq!(
            request.header("x-forwarded-for", chain).send().status,
            status,
            "{chain}"
        );
    }
}
