//! Tests that each ACL permission allows only its own operation, under every auth scheme.

use zebu_server::Config;
use zebu_testkit::client::{Acl, Op, Session};
use zebu_testkit::superuser;

use crate::sasl::{log_in, with_file_of_users};
use crate::tls::secured;

const NO_AUTH: i32 = -102;

/// All permissions, in bit order: read, write, create, delete, admin.
const PERMISSIONS: [i32; 5] = [1, 2, 4, 8, 16];
/// The user name with the SHA-1 hash of `alice:secret`, in the form used by `digest` ACLs.
const ALICE: &str = "alice:aYXlLOpEooaV1cRAvUL1fp9Qt7E=";

/// A table indexed by `[permission][operation]`. An entry is `true` if the operation succeeds on a node whose ACL
/// grants only that permission.
type Permitted = [[bool; 5]; 5];

const EVERYTHING: Permitted = [[true; 5]; 5];
const NOTHING: Permitted = [[false; 5]; 5];
/// The expected results for a client that matches the ACL: each permission allows only the corresponding operation.
const GRANTED: Permitted = {
    let mut granted = NOTHING;
    let mut index = 0;
    while index < granted.len() {
        granted[index][index] = true;
        index += 1;
    }
    granted
};

/// Grants each permission in turn to the identity `scheme:id`, and returns which operations `client` can then perform.
/// Each permission gets its own node under `folder`. The helper client `anybody` creates these nodes.
fn attempt(anybody: &mut Session, client: &mut Session, folder: &str, scheme: &str, id: &str) -> Permitted {
    anybody.create(folder, b"");
    PERMISSIONS.map(|permission| {
        let node = format!("{folder}/{permission}");
        anybody.create(&node, b"");
        anybody.create(&format!("{node}/old"), b"");
        let restrict = Op::set_acl(&node, [Acl::new(permission, scheme, id)]);
        let restricted = anybody.ask(&restrict);
        assert_eq!(restricted.err, 0, "{scheme}:{id}");
        let operations = [
            Op::Get(node.clone()),
            Op::set(&node, b"", -1),
            Op::create(format!("{node}/new"), b""),
            Op::delete(format!("{node}/old"), -1),
            restrict,
        ];
        operations.map(|operation| match client.ask(&operation).err {
            0 => true,
            NO_AUTH => false,
            other => panic!("{operation:?}: {other}"),
        })
    })
}

/// Authenticates a client using the `digest` scheme.
fn prove(client: &mut Session, user_and_password: &str) {
    assert_eq!(client.ask(&Op::auth("digest", user_and_password)).err, 0);
}

#[test]
fn each_permission_permits_its_own_operation_to_the_owner_of_the_id() {
    let server = secured(|config: &mut Config| {
        with_file_of_users(config);
        config.auth.super_digest = Some(superuser::DIGEST.into());
        config.auth.x509_super_user = Some("CN=root".to_owned());
        config.auth.super_users = vec!["admin".to_owned()];
    });
    let new = || Session::new(server.running.address, 30_000);
    let by_password = |user_and_password: &str| {
        let mut client = new();
        prove(&mut client, user_and_password);
        client
    };
    let by_sasl = |user: &str, password: &str| {
        let mut client = new();
        assert_eq!(log_in(&mut client, user, password).err, 0);
        client
    };
    let [alice, eve, root] = ["alice", "eve", "root"].map(|name| server.tunnel(name));
    let cases = [
        ("world", "anyone", new(), GRANTED),
        ("ip", "127.0.0.1", new(), GRANTED),
        ("ip", "127.0.0.9", new(), NOTHING),
        ("digest", ALICE, by_password("alice:secret"), GRANTED),
        ("digest", ALICE, by_password("alice:wrong"), NOTHING),
        ("digest", ALICE, by_password("eve:secret"), NOTHING),
        ("digest", ALICE, new(), NOTHING),
        ("x509", "CN=alice", alice.client(), GRANTED),
        ("x509", "CN=alice", eve.client(), NOTHING),
        ("x509", "CN=alice", new(), NOTHING),
        ("sasl", "bob", by_sasl("bob", "secret"), GRANTED),
        ("sasl", "bob", by_sasl("eve", "other"), NOTHING),
        ("sasl", "bob", new(), NOTHING),
        // The next three clients authenticate as a superuser, each in a different way. The two clients after them
        // merely use the name `super`, and must not get superuser rights.
        ("sasl", "bob", by_password(superuser::LOGIN), EVERYTHING),
        ("digest", ALICE, root.client(), EVERYTHING),
        ("x509", "CN=alice", by_sasl("admin", "admin"), EVERYTHING),
        ("sasl", "bob", by_password("super:wrong"), NOTHING),
        ("digest", ALICE, by_sasl("super", "super"), NOTHING),
    ];
    let mut anybody = new();
    for (number, (scheme, id, mut client, expected)) in cases.into_iter().enumerate() {
        let permitted = attempt(&mut anybody, &mut client, &format!("/{number}"), scheme, id);
        assert_eq!(permitted, expected, "case {number}: {scheme}:{id}");
    }
}
