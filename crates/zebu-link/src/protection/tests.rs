//! Tests connections between two servers with different TLS and SASL settings.

use std::num::NonZeroU32;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use zebu_config::Config;
use zebu_proto::Sid;
use zebu_proto::quorum::HostPort;
use zebu_testkit::captured_log::CapturedLog;
use zebu_testkit::certificates::{Authority, Issued};
use zebu_testkit::wait::until;
use zebu_tls::{HostNames, Mismatch, PeerCertificate, TlsContext, Use};

use crate::authentication::Unauthenticated;
use crate::callers::CallerKind;
use crate::dial::{self, DialTimeouts};
use crate::known_faults::KnownFaults;
use crate::protection::{Protection, Unprotected};
use crate::transport::Transport;

/// The first bytes that one server sends to another.
const MESSAGE: &[u8] = &[0, 0, 0, 11, 0, 0, 0, 0, 0, 0, 0, 1];

fn protection(configure: impl FnOnce(&mut Config)) -> Protection {
    let mut config = Config::for_test(Path::new("/nowhere"));
    config.ensemble.init_limit_ticks = NonZeroU32::new(200);
    configure(&mut config);
    Protection::new(&config, |runtime| runtime).unwrap()
}

fn tls(files: &Issued, is_enabled: bool, is_unified: bool) -> Protection {
    protection(|config| {
        files.apply(&mut config.ensemble.tls.settings);
        config.ensemble.tls.enabled = is_enabled;
        config.ensemble.tls.port_unification = is_unified;
    })
}

/// Returns both ends of a new connection: the connecting end, then the accepting end.
async fn sockets() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
    let (caller, accepted) = tokio::join!(TcpStream::connect(listener.local_addr().unwrap()), listener.accept());
    (caller.unwrap(), accepted.unwrap().0)
}

/// Connects one server to another and sends [`MESSAGE`]. Returns the bytes that arrive.
async fn pass_message(from: &Protection, to: &Protection) -> Result<Vec<u8>, Unprotected> {
    let (near, far) = sockets().await;
    let address = near.peer_addr().unwrap();
    let place = HostPort::new("127.0.0.1", address.port());
    let sending = async {
        let mut transport = from.connect(near, &place, Some(address)).await?;
        let mut received = Vec::new();
        from.authenticate(&mut transport, &mut received, "zoo1").await?;
        transport.write_all(MESSAGE).await?;
        transport.finish().await
    };
    let receiving = async {
        let mut received = Vec::new();
        let (mut transport, _) = to.accept(far, &mut received).await?;
        let hosts = || vec!["zoo1".to_owned()];
        to.authenticate_caller(&mut transport, &mut received, hosts).await?;
        transport.read_to_end(&mut received).await?;
        Ok(received)
    };
    let (_, received) = tokio::join!(sending, receiving);
    received
}

#[tokio::test]
async fn each_tls_migration_step_interoperates_with_adjacent_steps() {
    let authority = Authority::new();
    let files = authority.issue("127.0.0.1");
    let steps = [
        Protection::default(),
        tls(&files, false, true),
        tls(&files, true, true),
        tls(&files, true, false),
    ];
    for [before, after] in steps.array_windows() {
        assert_eq!(pass_message(before, after).await.unwrap(), MESSAGE);
        assert_eq!(pass_message(after, before).await.unwrap(), MESSAGE);
    }
    let refused = pass_message(&steps[1], &steps[3]).await.unwrap_err();
    assert!(matches!(refused, Unprotected::PlainText), "{refused}");
}

fn with_two_stores(serving: &Issued, connecting: &Issued) -> Protection {
    protection(|config| {
        serving.apply(&mut config.ensemble.tls.settings);
        connecting.apply_to_callers(&mut config.ensemble.tls.settings);
        config.ensemble.tls.enabled = true;
    })
}

#[tokio::test]
async fn each_role_may_have_its_own_stores() {
    let (public, private) = (Authority::new(), Authority::new());
    let serving = public.issue_for_serving("127.0.0.1");
    let member = with_two_stores(&serving, &private.issue_for_connecting("127.0.0.1"));
    assert_eq!(pass_message(&member, &member).await.unwrap(), MESSAGE);
    let stranger = tls(&public.issue("stranger"), true, false);
    assert_eq!(
        pass_message(&stranger, &tls(&serving, true, false)).await.unwrap(),
        MESSAGE
    );
    let refused = pass_message(&stranger, &member).await.unwrap_err();
    assert!(matches!(refused, Unprotected::Tls(_)), "{refused}");
}

#[test]
fn key_that_cannot_play_its_role_is_named() {
    let authority = Authority::new();
    let (serving, connecting) = (authority.issue_for_serving("s"), authority.issue_for_connecting("c"));
    let log = CapturedLog::default();
    let _guard = tracing::subscriber::set_default(log.clone());
    with_two_stores(&serving, &connecting);
    assert!(!log.take().contains("the key in"));
    with_two_stores(&connecting, &serving);
    let text = log.take();
    for (files, usage) in [(&connecting, "serverAuth"), (&serving, "clientAuth")] {
        let path = files.key_store.display().to_string();
        assert!(
            text.lines().any(|line| line.contains(&path) && line.contains(usage)),
            "{text}"
        );
    }
    // A backup only connects.
    let mut config = Config::for_test(Path::new("/nowhere"));
    connecting.apply(&mut config.ensemble.tls.settings);
    config.ensemble.tls.enabled = true;
    Protection::for_connecting(&config).unwrap();
    assert!(!log.take().contains("the key in"));
}

#[tokio::test]
async fn renewal_that_the_members_would_refuse_keeps_the_key_but_not_the_trust_store() {
    let (authority, other) = (Authority::new(), Authority::new());
    let (files, renewed) = (authority.issue("127.0.0.1"), other.issue("127.0.0.1"));
    let member = tls(&files, true, false);
    let read = |path: &Path| std::fs::read_to_string(path).unwrap();
    std::fs::write(&files.key_store, read(&renewed.key_store)).unwrap();
    assert_eq!(pass_message(&member, &member).await.unwrap(), MESSAGE);

    // The next renewal is of no use either, and must not keep another authority out.
    authority.issue_for_serving("127.0.0.1");
    let both = read(&authority.trusted()) + &read(&other.trusted());
    std::fs::write(other.trusted(), &both).unwrap();
    let newcomer = tls(&renewed, true, false);
    pass_message(&newcomer, &member).await.unwrap_err();
    std::fs::write(authority.trusted(), &both).unwrap();
    assert_eq!(pass_message(&newcomer, &member).await.unwrap(), MESSAGE);
    assert_eq!(pass_message(&member, &newcomer).await.unwrap(), MESSAGE);
}

#[test]
fn key_that_its_own_trust_store_refuses_is_named_at_the_start() {
    let (authority, other) = (Authority::new(), Authority::new());
    let files = Issued {
        trust_store: other.trusted(),
        ..authority.issue("127.0.0.1")
    };
    let log = CapturedLog::default();
    let _guard = tracing::subscriber::set_default(log.clone());
    tls(&files, true, false);
    assert!(log.take().contains("members with the same trust store refuse it"));
}

#[tokio::test]
async fn tls_is_recognized_although_its_first_bytes_arrive_one_by_one() {
    let authority = Authority::new();
    let to = tls(&authority.issue("127.0.0.1"), true, true);
    let (mut near, far) = sockets().await;
    near.set_nodelay(true).unwrap();
    let sending = async {
        for byte in [0x16, 3, 1, 0, 2, 0, 0] {
            near.write_all(&[byte]).await.unwrap();
            tokio::task::yield_now().await;
        }
        near.shutdown().await.unwrap();
        near
    };
    let mut received = Vec::new();
    let (_near, accepted) = tokio::join!(sending, to.accept(far, &mut received));
    let refused = accepted.err().unwrap();
    assert!(matches!(refused, Unprotected::Tls(_)), "{refused}");
    assert_eq!(refused.caller(&received), CallerKind::Unknown, "it is logged");
}

#[tokio::test]
async fn silent_caller_is_taken_for_plain_text_only_if_that_is_allowed() {
    let authority = Authority::new();
    let files = authority.issue("127.0.0.1");
    for is_unified in [true, false] {
        let to = protection(|config| {
            files.apply(&mut config.ensemble.tls.settings);
            config.ensemble.tls.enabled = true;
            config.ensemble.tls.port_unification = is_unified;
            config.ensemble.tls.detection_timeout_ms = 1;
        });
        let (_near, far) = sockets().await;
        let accepted = to.accept(far, &mut Vec::new()).await;
        assert_eq!(matches!(accepted, Ok((Transport::Plain(_), None))), is_unified);
    }
}

#[tokio::test]
async fn caller_with_a_foreign_certificate_is_refused_with_the_cause() {
    let [own, foreign] = [Authority::new(), Authority::new()];
    let to = tls(&own.issue("127.0.0.1"), true, false);
    let mut stranger = foreign.issue("127.0.0.1");
    stranger.trust_store = own.trusted();
    let refused = pass_message(&tls(&stranger, true, false), &to).await.unwrap_err();
    assert!(refused.to_string().contains("certificate"), "{refused}");
}

/// A learner must wait up to `initLimit` for the TLS handshake with its leader, because a new Java leader writes a
/// snapshot between opening its quorum port and accepting connections. Election connections keep the usual timeouts.
#[tokio::test]
async fn a_leader_may_be_silent_for_as_long_as_the_init_limit() {
    let authority = Authority::new();
    let files = authority.issue("127.0.0.1");
    let configured = protection(|config| {
        files.apply(&mut config.ensemble.tls.settings);
        config.ensemble.tls.enabled = true;
        config.tick_time_ms = 5;
        config.ensemble.init_limit_ticks = NonZeroU32::new(4);
    });
    assert_eq!(configured.for_elections().leader_answer_max, None);
    let (near, _far) = sockets().await;
    let address = near.peer_addr().unwrap();
    let place = HostPort::new("127.0.0.1", address.port());
    let error = configured.connect(near, &place, Some(address)).await.err().unwrap();
    assert_eq!(error.to_string(), "no TLS handshake within 0.02 s");

    let mut password = sasl("x", true, true);
    password.leader_answer_max = configured.leader_answer_max;
    let (near, _far) = sockets().await;
    let (mut transport, mut received) = (Transport::Plain(near), Vec::new());
    let authenticating = password.authenticate(&mut transport, &mut received, "zoo1");
    let authenticated = timeout(Duration::from_secs(10), authenticating).await;
    let error = authenticated.expect("the limit is 20 ms").unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::TimedOut);
}

/// Returns the certificate that a server presents if it is configured with these files.
async fn certificate(files: &Issued) -> PeerCertificate {
    let both = tls(files, true, false);
    let (near, far) = sockets().await;
    let address = near.peer_addr().unwrap();
    let place = HostPort::new("127.0.0.1", address.port());
    let mut received = Vec::new();
    let (connected, accepted) = tokio::join!(
        both.connect(near, &place, Some(address)),
        both.accept(far, &mut received)
    );
    connected.unwrap();
    accepted.unwrap().1.unwrap()
}

#[tokio::test]
async fn certificate_that_does_not_name_its_server_is_logged_once_or_refused() {
    let authority = Authority::new();
    let files = authority.issue("zoo2");
    let certificate = certificate(&files).await;
    let peer = "127.0.0.1:1".parse().unwrap();
    let faults = KnownFaults::default();
    let check = |protection: &Protection, host: &str| {
        let hosts = [host.to_owned()].into_iter();
        protection.check_name(Some(&certificate), Sid(1), peer, hosts, &faults)
    };
    let log = CapturedLog::default();
    let _capturing = tracing::subscriber::set_default(log.clone());
    let lenient = tls(&files, true, false);
    check(&lenient, "zoo2").unwrap();
    assert_eq!(log.take(), "");
    check(&lenient, "zoo1").unwrap();
    check(&lenient, "zoo1").unwrap();
    assert_eq!(log.take().lines().count(), 1);
    let strict = protection(|config| {
        files.apply(&mut config.ensemble.tls.settings);
        config.ensemble.tls.enabled = true;
        config.ensemble.tls.settings.host_names = HostNames {
            of_servers: Mismatch::Refused,
            of_clients: Mismatch::Refused,
        };
    });
    check(&strict, "zoo2").unwrap();
    check(&strict, "zoo1").unwrap_err();
}

/// Returns the protection of server 1, whose `server.N` line has the host `own`. Nothing is set about host names.
fn member(files: &Issued, own: &str) -> Protection {
    protection(|config| {
        files.apply(&mut config.ensemble.tls.settings);
        config.ensemble.tls.enabled = true;
        config.server_id = Some(Sid(1));
        config
            .ensemble
            .membership
            .add("server.1", &format!("{own}:1:2"))
            .unwrap();
        config.ensemble.membership.add("server.2", "zoo2:1:2").unwrap();
    })
}

#[test]
fn renewal_that_would_not_work_is_refused_with_its_cause() {
    let (authority, other) = (Authority::new(), Authority::new());
    let (files, (_, list)) = (authority.issue("zoo1"), authority.issue_revoked("revoked"));
    let read = |path: &Path| std::fs::read_to_string(path).unwrap();
    std::fs::write(&files.trust_store, read(&authority.trusted()) + &read(&other.trusted())).unwrap();
    let mut settings = Config::for_test(Path::new("/nowhere")).ensemble.tls.settings;
    files.apply(&mut settings);
    settings.crl_file = Some(list);
    // A `Protection` also reloads on a thread of its own, whose log is not captured.
    let context = TlsContext::new(settings, Use::Both)
        .unwrap()
        .with_own_hosts(vec!["zoo1".to_owned()]);
    let log = CapturedLog::default();
    let _guard = tracing::subscriber::set_default(log.clone());
    let renew = |renewed: Issued| {
        std::fs::write(&files.key_store, read(&renewed.key_store)).unwrap();
        assert!(context.unfit_keys().is_empty());
        log.take()
    };
    for (text, cause) in [
        (renew(authority.issue_for_serving("zoo1")), "clientAuth"),
        (renew(authority.issue_for_connecting("zoo1")), "serverAuth"),
        (renew(authority.issue("elsewhere")), "is not for zoo1"),
        // The file has no list of this authority.
        (
            renew(other.issue("zoo1")),
            "members with the same trust store refuse it",
        ),
    ] {
        assert!(text.contains(cause) && text.contains("the previous ones"), "{text}");
    }
    assert!(renew(authority.issue("zoo1")).contains("reloaded"));
}

#[tokio::test]
async fn server_whose_certificate_fits_its_line_demands_the_same_of_others() {
    let authority = Authority::new();
    let other = authority.issue("elsewhere");
    let (presented, other) = (certificate(&other).await, tls(&other, true, false));
    let (peer, faults) = ("127.0.0.1:1".parse().unwrap(), KnownFaults::default());
    let log = CapturedLog::default();
    let _capturing = tracing::subscriber::set_default(log.clone());
    for (issued_for, line, is_strict) in [
        ("zoo1", "zoo1", true),
        ("zoo1", "zoo1.", true),
        ("shared", "zoo1", false),
        ("zoo1", "0.0.0.0", false),
        ("localhost", "localhost", false),
    ] {
        log.take();
        let own = member(&authority.issue(issued_for), line);
        assert_eq!(
            log.take().contains("ssl.quorum.hostnameVerification"),
            !is_strict,
            "{line}"
        );
        let checked = own.check_name(Some(&presented), Sid(2), peer, ["zoo2".to_owned()].into_iter(), &faults);
        assert_eq!(checked.is_err(), is_strict, "{issued_for} {line}");
        assert_eq!(
            pass_message(&own, &other).await.is_err(),
            is_strict,
            "{issued_for} {line}"
        );
    }
}

#[tokio::test]
async fn key_store_of_one_server_may_be_copied_to_all() {
    let authority = Authority::new();
    let files = authority.issue("zoo1");
    let (own, presented) = (member(&files, "zoo1"), certificate(&files).await);
    assert_eq!(pass_message(&own, &tls(&files, true, false)).await.unwrap(), MESSAGE);
    let (peer, hosts) = ("127.0.0.1:1".parse().unwrap(), ["zoo2".to_owned()].into_iter());
    own.check_name(Some(&presented), Sid(2), peer, hosts, &KnownFaults::default())
        .unwrap();
}

#[tokio::test]
async fn server_without_a_line_is_admitted_by_the_name_of_its_address() {
    let authority = Authority::new();
    let own = member(&authority.issue("zoo1"), "zoo1");
    let (peer, faults) = (std::net::SocketAddr::from(([127, 0, 0, 1], 1)), KnownFaults::default());
    let check = |presented| own.check_name(Some(presented), Sid(9), peer, std::iter::empty(), &faults);
    let named = certificate(&authority.issue(&dns_lookup::lookup_addr(&peer.ip()).unwrap())).await;
    let stranger = certificate(&authority.issue("elsewhere")).await;
    until("the name is known", || check(&named).is_ok());
    assert!(
        check(&stranger)
            .unwrap_err()
            .to_string()
            .contains("ssl.quorum.hostnameVerification")
    );
}

#[test]
fn reverse_lookups_can_be_turned_off() {
    let authority = Authority::new();
    let files = authority.issue("zoo1");
    for is_allowed in [true, false] {
        let own = protection(|config| {
            files.apply(&mut config.ensemble.tls.settings);
            config.ensemble.tls.enabled = true;
            config.ensemble.tls.allows_reverse_lookup = is_allowed;
        });
        assert_eq!(own.tls.as_ref().unwrap().newcomers.is_some(), is_allowed);
    }
}

/// Returns settings with SASL enabled, using `password` for both outgoing and incoming connections.
///
/// - `by_learners`: whether this server authenticates itself when it connects (`learnerRequireSasl`).
/// - `by_servers`: whether this server rejects unauthenticated peers (`serverRequireSasl`).
fn sasl(password: &str, by_learners: bool, by_servers: bool) -> Protection {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("jaas.conf");
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule required";
    let text = format!(
        "QuorumServer {{ {module} user_a=\"{password}\"; }};\n\
         QuorumLearner {{ {module} username=\"a\" password=\"{password}\"; }};\n"
    );
    std::fs::write(&file, text).unwrap();
    protection(|config| {
        config.sasl.jaas_file = Some(file);
        config.ensemble.sasl.enabled = true;
        config.ensemble.sasl.learner_requires = by_learners;
        config.ensemble.sasl.server_requires = by_servers;
    })
}

#[tokio::test]
async fn each_sasl_migration_step_interoperates_with_adjacent_steps() {
    let steps = [
        Protection::default(),
        sasl("x", false, false),
        sasl("x", true, false),
        sasl("x", true, true),
    ];
    for [before, after] in steps.array_windows() {
        assert_eq!(pass_message(before, after).await.unwrap(), MESSAGE);
        assert_eq!(pass_message(after, before).await.unwrap(), MESSAGE);
    }
    let refused = pass_message(&steps[1], &steps[3]).await.unwrap_err();
    assert!(
        matches!(refused, Unprotected::Unauthenticated(Unauthenticated::Missing)),
        "{refused}"
    );
}

#[tokio::test]
async fn caller_with_the_wrong_password_is_refused_even_if_none_is_required() {
    for is_required in [false, true] {
        let refused = pass_message(&sasl("wrong", true, false), &sasl("right", true, is_required)).await;
        let refused = refused.unwrap_err().to_string();
        assert!(refused.contains("wrong password"), "{refused}");
    }
}

/// The packets in this test are the ones that Java ZooKeeper 3.9.5 sends.
#[tokio::test]
async fn authentication_begins_and_ends_with_the_packets_of_java() {
    const BEGIN: [u8; 16] = [0x5f, 0x24, 0x35, 1, 0x35, 1, 0xed, 0xcc, 0, 0, 0, 0, 0, 0, 0, 0];
    const FAILURE: [u8; 16] = [
        0x5f, 0x24, 0x35, 1, 0x35, 1, 0xed, 0xcc, 0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0,
    ];
    let (near, mut far) = sockets().await;
    let (mut transport, mut received) = (Transport::Plain(near), Vec::new());
    let from = Arc::new(sasl("x", true, true));
    let of_caller = from.clone();
    let calling = tokio::spawn(async move { of_caller.authenticate(&mut transport, &mut received, "zoo1").await });
    let mut packet = [0; 16];
    far.read_exact(&mut packet).await.unwrap();
    assert_eq!(packet, BEGIN);
    far.write_all(&FAILURE).await.unwrap();
    calling.await.unwrap().unwrap_err();

    let (mut near, far) = sockets().await;
    near.write_all(&BEGIN).await.unwrap();
    near.write_all(&BEGIN[..12]).await.unwrap();
    // A token length that exceeds the limit.
    near.write_all(&[0x7f; 4]).await.unwrap();
    let (mut transport, mut received) = (Transport::Plain(far), Vec::new());
    let accepted = from.authenticate_caller(&mut transport, &mut received, Vec::new);
    let accepted = timeout(Duration::from_secs(20), accepted).await.unwrap();
    accepted.unwrap_err();
    drop(transport);
    let mut answer = Vec::new();
    let _ = near.read_to_end(&mut answer).await;
    assert_eq!(answer[..12], BEGIN[..12], "the challenge");
}

#[tokio::test]
async fn certificate_at_an_address_that_dns_does_not_confirm_must_name_the_host() {
    let authority = Authority::new();
    let from = Arc::new(protection(|config| {
        authority.issue("zoo2").apply(&mut config.ensemble.tls.settings);
        config.ensemble.tls.enabled = true;
        config.ensemble.tls.settings.host_names.of_servers = Mismatch::Refused;
    }));
    let timeouts = DialTimeouts {
        answer: Duration::from_secs(20),
        again: Duration::ZERO,
    };
    for (name, is_in_dns, is_accepted) in [
        ("zoo1", false, true),
        ("127.0.0.1", false, false),
        ("127.0.0.1", true, true),
    ] {
        let to = tls(&authority.issue(name), true, false);
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        let place = HostPort::new("zoo1", address.port());
        let found = vec![(place.clone(), Ok(Vec::from_iter(is_in_dns.then_some(address))))];
        let dialling = dial::connect_or(found, vec![(place, address)], |_| Ok(()), &from, timeouts);
        let accepting = async { to.accept(listener.accept().await.unwrap().0, &mut Vec::new()).await };
        assert_eq!(
            tokio::join!(dialling, accepting).0.is_ok(),
            is_accepted,
            "{name} {is_in_dns}"
        );
    }
}
