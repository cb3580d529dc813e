//! Tests the commands with which an operator shares a server between teams, as in `docs/teams.md`.

use std::fs;

use zebu_testkit::client::{Mode, Op, Session};
use zebu_testkit::superuser;
use zebu_testkit::wait::until;

use crate::known_users::start;
use crate::serving::{Serving, log_with};
use crate::terminal::Terminal;

const SHOP: &str = "ZEBU_AUTH=shop:secret";

/// A server on which the user `shop` has `/shop`.
struct Shared {
    server: Serving,
    terminal: Terminal,
    dir: tempfile::TempDir,
}

impl Shared {
    fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let own = [
            format!("DigestAuthenticationProvider.superDigest={}", superuser::DIGEST),
            format!("log.dir={}", dir.path().display()),
        ];
        let settings = "digest.checkPasswords=true enforce.auth.enabled=true enforce.auth.schemes=digest,sasl acl.inherit=true \
                        enforceQuota=true audit.enable=true auditlog.file=audit.log";
        let server = start(
            dir.path(),
            &Vec::from_iter(settings.split(' ').chain(own.iter().map(String::as_str))),
        );
        let terminal = Terminal::new(server.address());
        let shared = Self { server, terminal, dir };
        for path in ["/", "/zookeeper", "/zookeeper/quota"] {
            shared.operator(&format!("zebu shell setAcl {path} world:anyone:r"));
        }
        shared.operator("zebu shell create /shop '' sasl:shop:cdrwa");
        shared
    }

    fn operator(&self, script: &str) -> String {
        self.terminal
            .ok(&format!("export ZEBU_AUTH={}; {script}", superuser::LOGIN))
    }

    fn client(&self) -> Session {
        let mut client = Session::new(self.server.address().parse().unwrap(), 30_000);
        client.must(&Op::auth("digest", "shop:secret")).unwrap();
        client
    }
}

#[test]
fn copies_and_given_acls_stay_open_below_a_parent_that_passes_its_acl_on() {
    let shared = Shared::start();
    shared.terminal.ok(&format!(
        "export {SHOP}; zebu shell create /shop/heir && zebu put --acl world:anyone:cdrwa /shop/open/a 1 \
         && zebu shell create /shop/open/own '' auth::cdrwa && zebu put --acl world:anyone:cdrwa /shop/open/own/b 1 \
         && zebu shell cp /shop/open /shop/copy && zebu shell mv /shop/copy /shop/moved"
    ));
    let top = shared.operator("zebu shell create /top >/dev/null && zebu shell find /top -printacl");
    assert_eq!(top, "world:anyone:cdrwa  /top\n");
    let open = shared.operator("zebu shell find /shop -acl world");
    let expected = ["moved", "open"].map(|top| format!("/shop/{top}\n/shop/{top}/a\n/shop/{top}/own/b\n"));
    assert_eq!(open, expected.concat());
    let shown =
        shared.operator("zebu shell find /shop/open/own -maxdepth 0 -printacl; zebu shell find /shop/heir -printacl");
    assert_eq!(
        shown,
        "digest:shop:x:cdrwa,sasl:shop:cdrwa  /shop/open/own\nsasl:shop:cdrwa  /shop/heir\n"
    );
}

#[test]
fn single_entries_are_added_and_removed_in_a_subtree() {
    let shared = Shared::start();
    let mut client = shared.client();
    client.create_as("/shop/lock", b"", Mode::Ephemeral);
    let shown = shared.operator(&format!(
        "{SHOP} zebu shell create /shop/own '' auth::cdrwa >/dev/null
         zebu shell setAcl -add /shop sasl:a:r; zebu shell setAcl -R -add /shop sasl:a:r
         zebu shell setAcl -R -remove /shop '*:shop'; zebu shell find / -acl sasl -printacl
         zebu shell setAcl -R -remove /shop sasl:a 2>&1; echo $?"
    ));
    let expected = "ACLs: 1 changed, 0 needed no change\nACLs: 2 changed, 1 needed no change\nACLs: 3 changed, 0 needed no change\n\
                    sasl:a:r  /shop\nsasl:a:r  /shop/lock\nsasl:a:r  /shop/own\n/shop would have no ACL entry left";
    assert!(shown.starts_with(expected) && shown.ends_with("\n1\n"), "{shown}");
}

#[test]
fn dry_run_of_an_import_lists_its_changes_and_makes_none() {
    let shared = Shared::start();
    shared.operator("zebu put /a/same 1 && zebu put /a/other 1 && zebu put /a/gone 1 && zebu shell export /a a.jsonl");
    shared.operator("zebu put /a/other 2 && zebu rm /a/gone");
    let shown = shared.operator("zebu shell import -dry-run -overwrite -counters leave a.jsonl");
    assert!(
        shown.starts_with("create  /a/gone\nupdate  /a/other  (data)\nDry run, nothing was changed"),
        "{shown}"
    );
    let shown = shared.operator("zebu shell import --dry-run a.jsonl 2>&1");
    assert!(
        shown.contains("the import would fail") && shown.contains("keep    /a/other"),
        "{shown}"
    );
    assert_eq!(
        shared.operator("zebu ls /a; zebu get /a/other").trim_end(),
        "other\nsame\n2"
    );
}

#[test]
fn quota_is_out_of_its_teams_reach_and_shows_when_it_is_full() {
    let shared = Shared::start();
    shared.operator("zebu shell setquota -N 2 -b 100 /shop");
    let codes = shared.terminal.ok(&format!(
        "export {SHOP}; for command in 'setquota -N 9 /shop' 'delquota /shop' 'create /shop/a' 'create /shop/b'; do
         zebu shell $command >/dev/null 2>&1; echo $?; done"
    ));
    assert_eq!(codes, "1\n1\n0\n1\n");
    let listed = shared.operator("zebu shell listquota");
    assert_eq!(
        Vec::from_iter(listed.split_whitespace().skip(7)),
        ["2", "-", "2", "0", "100", "-", "/shop"]
    );
    let findings = shared.operator("zebu doctor; true");
    assert!(
        findings.contains("/shop: the subtree has 2 znodes, 100 % of its quota"),
        "{findings}"
    );
    log_with(&shared.dir.path().join("log"), "refused a write with QuotaExceeded", 1);
}

#[test]
fn auditor_learns_who_is_connected_who_administers_and_which_users_have_changed() {
    let shared = Shared::start();
    let mut client = shared.client();
    client.create_as("/shop/lock", b"", Mode::Ephemeral);
    let address = client.socket().local_addr().unwrap().to_string();
    for command in ["session list", "who /shop/lock", "top --once"] {
        let shown = shared.operator(&format!("zebu {command}"));
        assert!(
            shown
                .lines()
                .any(|line| line.contains(&address) && line.ends_with(" shop")),
            "{shown}"
        );
    }
    let jaas = r#"Server { a.B required user_shop="new" previous_shop="secret" user_joiner="x"; };"#;
    fs::write(shared.dir.path().join("jaas.conf"), jaas).unwrap();
    let audited = [
        "a\toperation=removeUser",
        "joiner\toperation=addUser",
        "shop\toperation=changePassword",
    ];
    until("the changes are audited", || {
        let log = fs::read_to_string(shared.dir.path().join("audit.log")).unwrap_or_default();
        audited.iter().all(|line| log.contains(&format!("user={line}")))
    });
    let findings = shared.operator("zebu doctor; true");
    let previous = format!("the previous password of shop is still used by {address}");
    for expected in [
        &previous,
        "replace all data, are digest:super\n",
        "every user can change 0, and read 4 more",
    ] {
        assert!(findings.contains(expected), "{expected}: {findings}");
    }
}
