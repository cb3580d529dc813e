//! Tests SASL client authentication: replies, identities and refusals. The expected error codes, null buffers and
//! disconnects are those of Java ZooKeeper 3.9.5.

use std::time::{Duration, Instant};

use zebu_sasl::{ClientLogin, ClientStep, Mechanism, Service};
use zebu_server::Config;
use zebu_testkit::client::{Acl, Answer, Mode, Op, Reply, Session};

use crate::{Running, start};

const AUTH_FAILED: i32 = -115;
const REQUIRES_SASL: i32 = -124;
const INVALID_ACL: i32 = -114;
const NO_AUTH: i32 = -102;
/// A null buffer.
const NULL: [u8; 4] = (-1i32).to_be_bytes();

const JAAS: &str = r#"
Server {
    org.apache.zookeeper.server.auth.DigestLoginModule required
    user_bob="secret" user_eve="other" user_super="super" user_admin="admin";
};
"#;

/// Starts a server that has users with passwords and accepts the `sasl` scheme in ACLs.
fn with_users(configure: impl FnOnce(&mut Config)) -> Running {
    start(|config| {
        with_file_of_users(config);
        configure(config);
    })
}

pub(crate) fn with_file_of_users(config: &mut Config) {
    let file = config.data_dir.join("jaas.conf");
    std::fs::write(&file, JAAS).unwrap();
    config.sasl.jaas_file = Some(file);
    config.sasl.acl_scheme = true;
}

fn client(running: &Running) -> Session {
    Session::new(running.address, 10_000)
}

/// Returns the token from a successful reply. A null buffer counts as an empty token.
fn token(reply: &Reply) -> Vec<u8> {
    assert_eq!((reply.err, reply.zxid), (0, 0));
    reply.body[4..].to_vec()
}

/// Authenticates as a user with DIGEST-MD5. Returns the reply to the client's last token.
pub(crate) fn log_in(client: &mut Session, user: &str, password: &str) -> Reply {
    log_in_by(Mechanism::DigestMd5, client, user, password)
}

fn log_in_by(mechanism: Mechanism, client: &mut Session, user: &str, password: &str) -> Reply {
    let login = ClientLogin::with_password(Service::Clients, user, password.into()).with_mechanism(mechanism);
    let mut exchange = login.exchange("").unwrap();
    let mut last = None;
    loop {
        let received = last.as_ref().map(token).unwrap_or_default();
        let ClientStep::Send(next) = exchange.step(&received).unwrap() else {
            return last.expect("the server replies before the client is done");
        };
        let reply = client.ask(&Op::Sasl(Some(next)));
        if reply.err != 0 || reply.body == NULL {
            return reply;
        }
        last = Some(reply);
    }
}

fn who_am_i(client: &mut Session) -> Answer {
    client.must(&Op::WhoAmI).unwrap()
}

fn identities(ids: &[(&str, &str)]) -> Answer {
    Answer::Identities(ids.iter().map(|&(scheme, name)| (scheme.into(), name.into())).collect())
}

fn create_for(path: &str, scheme: &str, id: &str) -> Op {
    Op::Create {
        path: path.to_owned(),
        data: Some(Vec::new()),
        acl: vec![Acl::new(31, scheme, id)],
        mode: Mode::Persistent,
    }
}

fn get(client: &mut Session, name: &str) -> i32 {
    client.ask(&Op::Get(name.into())).err
}

#[test]
fn user_has_its_identity_and_the_rights_of_its_acls() {
    let running = with_users(|config| config.auth.super_users = vec!["admin".to_owned()]);
    let mut bob = client(&running);
    assert!(log_in(&mut bob, "bob", "secret").body[4..].starts_with(b"rspauth="));
    assert_eq!(who_am_i(&mut bob), identities(&[("ip", "127.0.0.1"), ("sasl", "bob")]));
    assert_eq!(bob.ask(&create_for("/own", "sasl", "bob")).err, 0);
    assert_eq!(bob.ask(&create_for("/auth", "auth", "")).err, 0);
    assert_eq!(bob.ask(&create_for("/x", "sasl", "a@b@c")).err, INVALID_ACL);

    let mut eve = client(&running);
    log_in(&mut eve, "eve", "other");
    for (user, password, expected) in [("eve", "other", NO_AUTH), ("super", "super", 0), ("admin", "admin", 0)] {
        let mut other = client(&running);
        log_in(&mut other, user, password);
        assert_eq!(get(&mut other, "/own"), expected, "{user}");
        assert_eq!(get(&mut other, "/auth"), expected, "{user}");
    }
    let mut admin = client(&running);
    log_in(&mut admin, "admin", "admin");
    let all = [("ip", "127.0.0.1"), ("sasl", "admin"), ("super", "")];
    assert_eq!(who_am_i(&mut admin), identities(&all));
}

#[test]
fn user_has_the_same_identity_with_each_mechanism() {
    let running = with_users(|config| config.sasl.digest_md5 = false);
    let mut bob = client(&running);
    let last = log_in_by(Mechanism::ScramSha256, &mut bob, "bob", "secret");
    assert!(last.body[4..].starts_with(b"v="));
    assert_eq!(who_am_i(&mut bob), identities(&[("ip", "127.0.0.1"), ("sasl", "bob")]));
    for (mechanism, password) in [(Mechanism::ScramSha256, "wrong"), (Mechanism::DigestMd5, "secret")] {
        let reply = log_in_by(mechanism, &mut client(&running), "bob", password);
        assert_eq!((reply.err, reply.body), (AUTH_FAILED, NULL.to_vec()));
    }
}

#[test]
fn properties_are_replaced_in_the_jaas_file() {
    let running = with_users(|config| {
        let file = config.sasl.jaas_file.as_ref().unwrap();
        std::fs::write(file, JAAS.replace("\"secret\"", "\"${zk.password}\"")).unwrap();
        let properties = [("zk.password".to_owned(), "from -D".into())];
        config.sasl.properties = properties.into();
    });
    assert_eq!(log_in(&mut client(&running), "bob", "from -D").err, 0);
}

#[test]
fn acls_have_the_scheme_only_with_its_provider() {
    let running = with_users(|config| config.sasl.acl_scheme = false);
    let mut bob = client(&running);
    log_in(&mut bob, "bob", "secret");
    assert_eq!(who_am_i(&mut bob), identities(&[("ip", "127.0.0.1"), ("sasl", "")]));
    assert_eq!(bob.ask(&create_for("/own", "sasl", "bob")).err, INVALID_ACL);
}

#[test]
fn requests_between_the_tokens_are_served() {
    let running = with_users(|_| {});
    let mut client = client(&running);
    let login = ClientLogin::with_password(Service::Clients, "bob", "secret".into());
    let mut exchange = login.exchange("").unwrap();
    exchange.step(b"").unwrap();
    let challenge = client.ask(&Op::Sasl(Some(Vec::new())));
    assert_eq!(client.ask(&Op::Ping).err, 0);
    client.create("/between", b"");
    let ClientStep::Send(response) = exchange.step(&token(&challenge)).unwrap() else {
        panic!("the client has to answer");
    };
    let last = client.ask(&Op::Sasl(Some(response)));
    assert_eq!(exchange.step(&token(&last)).unwrap(), ClientStep::Done);
}

#[test]
fn failed_logins_are_refused_alike() {
    for (enforces, expected) in [(false, AUTH_FAILED), (true, REQUIRES_SASL)] {
        let running = with_users(|config| {
            config.auth.enforced_schemes = enforces.then(|| vec!["sasl".to_owned()]);
            config.auth.allow_sasl_failed_clients = enforces;
        });
        for (user, password) in [("bob", "wrong"), ("nobody", "secret")] {
            let mut client = client(&running);
            let reply = log_in(&mut client, user, password);
            assert_eq!(
                (reply.err, reply.zxid, reply.body),
                (expected, 0, NULL.to_vec()),
                "{user}"
            );
            assert_eq!(client.reply(), None);
        }
        let mut twice = client(&running);
        log_in(&mut twice, "bob", "secret");
        assert_eq!(twice.ask(&Op::Sasl(Some(Vec::new()))).err, expected);
        assert_eq!(twice.reply(), None);
    }
}

#[test]
fn refusal_is_delayed_although_another_reply_is_sent_meanwhile() {
    let running = with_users(|_| {});
    let mut client = client(&running);
    client.ask(&Op::Sasl(Some(Vec::new())));
    let began = Instant::now();
    client.send_together(&[Op::set("/", b"x", -1), Op::Sasl(Some(b"no response".to_vec()))]);
    let refusal = std::iter::from_fn(|| client.reply()).find(|reply| reply.err != 0);
    assert_eq!(refusal.unwrap().err, AUTH_FAILED);
    assert!(began.elapsed() >= Duration::from_millis(100));
}

#[test]
fn failed_client_may_continue_if_the_setting_says_so() {
    let running = with_users(|config| config.auth.allow_sasl_failed_clients = true);
    let mut client = client(&running);
    let reply = log_in(&mut client, "bob", "wrong");
    assert_eq!((reply.err, reply.body), (0, NULL.to_vec()));
    assert_eq!(who_am_i(&mut client), identities(&[("ip", "127.0.0.1")]));
}

#[test]
fn server_without_users_replies_with_a_null_token() {
    let running = start(|_| {});
    let mut client = client(&running);
    let reply = client.ask(&Op::Sasl(Some(Vec::new())));
    assert_eq!((reply.err, reply.body), (0, NULL.to_vec()));
    assert_eq!(client.ask(&Op::Ping).err, 0);
}

#[test]
fn null_token_closes_the_connection_without_a_reply() {
    for running in [with_users(|_| {}), start(|_| {})] {
        let mut client = client(&running);
        client.send(&Op::Sasl(None));
        assert_eq!(client.reply(), None);
    }
}

/// Pings and closeSession are refused too.
#[test]
fn client_without_a_user_is_refused_if_sasl_is_enforced() {
    let running = with_users(|config| config.auth.enforced_schemes = Some(vec!["sasl".to_owned()]));
    for operation in [Op::Ping, Op::Close, Op::Sync("/".into())] {
        let mut stranger = client(&running);
        let reply = stranger.ask(&operation);
        assert_eq!((reply.err, reply.body.len()), (REQUIRES_SASL, 0));
        assert_eq!(stranger.reply(), None);
    }
    let mut bob = client(&running);
    log_in(&mut bob, "bob", "secret");
    assert_eq!(bob.ask(&Op::Ping).err, 0);
    assert_eq!(bob.ask(&Op::Close).err, 0);
}

#[test]
fn server_with_an_unusable_jaas_file_does_not_start() {
    let dir = tempfile::tempdir().unwrap();
    let mut config = Config::for_test(dir.path());
    config.sasl.jaas_file = Some(dir.path().join("missing.conf"));
    let error = zebu_server::Server::start(config).err().unwrap();
    assert_eq!(error.exit_code().code(), 1);
    assert!(error.to_string().contains("missing.conf"), "{error}");
}
