//! Tests the commands that help to turn `digest.checkPasswords` on, and the root that is protected with it.

use std::fs;
use std::path::Path;
use std::process::Command;

use zebu_testkit::client::{Op, Session};
use zebu_testkit::wait::until;

use crate::serving::{Serving, serve};

pub(crate) fn start(dir: &Path, settings: &[&str]) -> Serving {
    let jaas =
        r#"Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_a="1" user_shop="secret"; };"#;
    fs::write(dir.join("jaas.conf"), jaas).unwrap();
    let mut command = serve();
    command.arg(format!(
        "-Djava.security.auth.login.config={}",
        dir.join("jaas.conf").display()
    ));
    command.arg("-DauthProvider.sasl=org.apache.zookeeper.server.auth.SASLAuthenticationProvider");
    command.args(settings.iter().map(|setting| format!("-D{setting}")));
    let log = fs::File::create(dir.join("log")).unwrap();
    command.stdout(log.try_clone().unwrap()).stderr(log);
    Serving::start(command)
}

fn zebu(server: &Serving, login: &str, arguments: &[&str]) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_zebu"));
    command
        .args(arguments)
        .env_clear()
        .env("ZEBU_SERVER", server.address())
        .env("ZEBU_AUTH", login);
    let output = command.output().unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

#[test]
fn doctor_names_the_clients_that_would_be_locked_out_and_the_words_with_paths() {
    let dir = tempfile::tempdir().unwrap();
    let server = start(
        dir.path(),
        &["digest.checkPasswords=true", "4lw.commands.whitelist=srvr,wchp"],
    );
    let clients = [None, Some("hunter2:x"), Some("shop:secret")].map(|login| {
        let mut client = Session::new(server.address().parse().unwrap(), 30_000);
        if let Some(login) = login {
            client.must(&Op::auth("digest", login)).unwrap();
        }
        client
    });
    let text = zebu(&server, "shop:secret", &["doctor"]);
    let lacks = clients.each_ref().map(|client| {
        let line = format!("the client {} of", client.socket().local_addr().unwrap());
        let line = text.lines().find(|found| found.contains(&line))?;
        Some(line.rsplit_once(": ")?.1)
    });
    assert_eq!(
        lacks,
        [
            Some("it has not logged in"),
            Some("its user is not in the JAAS file"),
            None
        ]
    );
    assert!(
        text.contains("four-letter words wchp") && !text.contains("hunter2"),
        "{text}"
    );
    assert!(zebu(&server, "shop:guess", &["doctor"]).contains("refuses your login"));
    let text = zebu(&server, "shop:guess", &["session", "list"]);
    assert!(text.contains("the password is wrong"), "{text}");

    let without = start(dir.path(), &[]);
    assert!(!zebu(&without, "shop:secret", &["doctor"]).contains("logins:"));
}

#[test]
fn doctor_warns_of_a_required_login_whose_password_nobody_checks() {
    let dir = tempfile::tempdir().unwrap();
    let server = start(
        dir.path(),
        &["enforce.auth.enabled=true", "enforce.auth.schemes=digest"],
    );
    let text = zebu(&server, "made:up", &["doctor"]);
    assert!(text.contains("lacks digest.checkPasswords=true"), "{text}");
}

#[test]
fn commands_tell_an_unknown_user_that_the_login_is_the_cause() {
    let dir = tempfile::tempdir().unwrap();
    let required = "digest.checkPasswords=true enforce.auth.enabled=true enforce.auth.schemes=digest";
    let server = start(dir.path(), &Vec::from_iter(required.split(' ')));
    for arguments in [&["ls", "/"][..], &["shell", "ls", "/"]] {
        let text = zebu(&server, "shpo:secret", arguments);
        assert!(text.contains("admits only known users"), "{text}");
    }
}

#[test]
fn newly_protected_root_names_the_digest_identities() {
    let dir = tempfile::tempdir().unwrap();
    let required =
        "digest.checkPasswords=true sasl.protectRoot=true enforce.auth.enabled=true enforce.auth.schemes=digest";
    let server = start(dir.path(), &Vec::from_iter(required.split(' ')));
    let acl = || zebu(&server, "shop:secret", &["shell", "getAcl", "/"]);
    until("the root is protected", || acl().contains("'sasl,'shop"));
    let digest = zebu_server::digest_of_login(Default::default(), "shop:secret");
    assert!(
        acl().contains(&format!("'digest,'{digest}")) && !acl().contains("world"),
        "{}",
        acl()
    );
}
