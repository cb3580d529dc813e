//! Tests that a znode which a command adds is never more open than its parent.

use crate::nodes::start;
use crate::serving::Serving;
use crate::terminal::Terminal;

const ANN: &str = "export ZEBU_AUTH=ann:secret;";

/// Returns a server with the open `/source`, and with `/vault`, which only Ann may use.
fn with_vault() -> (Serving, Terminal) {
    let (server, terminal) = start();
    terminal.ok(&format!(
        "{ANN} zebu shell create /vault '' auth::cdrwa && zebu put /source/a 1"
    ));
    (server, terminal)
}

fn acl(terminal: &Terminal, path: &str) -> String {
    terminal.ok(&format!("{ANN} zebu shell getAcl {path}"))
}

#[test]
fn new_znodes_and_missing_parents_take_the_acl_of_the_nearest_ancestor() {
    let (_server, terminal) = with_vault();
    let (open, own) = (acl(&terminal, "/"), acl(&terminal, "/vault"));
    for (command, inheriting, as_open) in [
        ("zebu put /vault/a 1", "/vault/a", ""),
        ("zebu put --new /vault/b/c/d 1", "/vault/b /vault/b/c /vault/b/c/d", ""),
        ("zebu put -s $ZEBU_SERVER/vault/e /f 1", "/vault/e /vault/e/f", ""),
        (
            "zebu shell cp /source /vault/g/h/i",
            "/vault/g /vault/g/h",
            "/vault/g/h/i",
        ),
        (
            "zebu shell export /source | zebu shell import /vault/j/k",
            "/vault/j",
            "/vault/j/k",
        ),
        (
            "zebu shell mv /source /vault/l/m/n",
            "/vault/l /vault/l/m",
            "/vault/l/m/n",
        ),
        ("zebu shell create /vault/o", "", "/vault/o"),
        ("zebu shell setAcl / auth::cdrwa && zebu put /p/q 1", "", "/p /p/q"),
    ] {
        terminal.ok(&format!("{ANN} {command}"));
        for (paths, expected) in [(inheriting, &own), (as_open, &open)] {
            for path in paths.split_whitespace() {
                assert_eq!(acl(&terminal, path), *expected, "{command}: {path}");
            }
        }
    }
}

#[test]
fn restored_parent_inherits_unless_it_had_a_protection_of_its_own() {
    let (server, terminal) = with_vault();
    let narrow = "auth::cdrwa,ip:192.0.2.1:r";
    terminal.ok(&format!(
        "{ANN} zebu shell cp /source /vault/open && zebu shell cp -acl {narrow} /source /vault/narrow"
    ));
    let expected = [
        ("open", acl(&terminal, "/vault")),
        ("narrow", acl(&terminal, "/vault/narrow")),
    ];
    terminal.ok(&format!("cp -r {} then", server.data().display()));
    for (name, expected) in expected {
        terminal.ok(&format!(
            "{ANN} zebu rm -r /vault/{name} && zebu restore --from then --path /vault/{name}/a"
        ));
        assert_eq!(acl(&terminal, &format!("/vault/{name}")), expected);
    }
}

#[test]
fn held_lock_has_the_acl_of_its_parent_or_the_given_one() {
    let (_server, terminal) = with_vault();
    let own = acl(&terminal, "/vault");
    let show = "sh -c 'for znode in $0 $(zebu ls -r $0); do zebu shell getAcl $znode; done'";
    for (arguments, top) in [("/vault/a/lock", "/vault/a"), ("--acl auth::cdrwa /b/lock", "/b")] {
        let shown = terminal.ok(&format!("{ANN} zebu lock {arguments} -- {show} {top}"));
        assert_eq!(shown, own.repeat(4), "{arguments}");
    }
}

#[test]
fn acl_that_is_hidden_or_useless_is_refused_and_the_option_is_named() {
    let (_server, terminal) = with_vault();
    for (parent, entries) in [
        ("/unreadable", "auth::cdrwa,world:anyone:cd"),
        ("/masked", "auth::cdrwa,world:anyone:cdrw"),
        ("/blind", "ip:192.0.2.0/24:cdrwa,world:anyone:cda"),
    ] {
        terminal.ok(&format!("{ANN} zebu shell create {parent} '' {entries}"));
        for (command, option) in [
            ("put OPTION PARENT/new/a 1", "--acl"),
            ("lock OPTION PARENT/new/a -- true", "--acl"),
            ("shell cp OPTION /source PARENT/new/a", "-acl"),
        ] {
            let line = |option: &str| {
                format!("zebu {command}")
                    .replace("OPTION", option)
                    .replace("PARENT", parent)
            };
            terminal.says(&line(""), 1, option);
            terminal.says(&format!("zebu get {parent}/new"), 1, "does not exist");
            terminal.ok(&line(&format!("{option} ip:127.0.0.0/8:cdrwa")));
            terminal.ok(&format!(
                "zebu shell getAcl {parent}/new | grep 127.0.0.0/8 && zebu rm -r {parent}/new"
            ));
        }
        terminal.says(
            &format!("zebu shell mv /source {parent}/new/a"),
            1,
            "create the parents first",
        );
    }
    terminal.ok("zebu shell create /fixed '' world:anyone:cdr && zebu lock /fixed -- true");
    terminal.says("zebu put /fixed/a 1", 1, "the permissions w; give an ACL with --acl");
    terminal.says("zebu put --acl world:anyone:r /new/a 1", 1, "create that parent first");
}

#[test]
fn put_with_an_acl_stores_nothing_in_a_znode_that_is_more_open() {
    let (_server, terminal) = with_vault();
    for given in ["auth::cdrwa", "auth::cdrw", "auth::cdrw,world:anyone:r"] {
        let put = format!("zebu put --acl {given} /vault/a");
        terminal.ok(&format!("{ANN} {put} 1 && {put} 2 && zebu rm /vault/a"));
    }
    terminal.says(
        &format!("{ANN} zebu put --acl auth::cdrwa /source/a secret"),
        1,
        "allows more than --acl",
    );
    assert_eq!(terminal.ok("zebu get /source/a"), "1");
}
