//! Tests what somebody on another machine learns under the default settings.

use std::io::Write as _;

use zebu_config::FourLetterWords;
use zebu_proto::quorum::QuorumConfig;
use zebu_testkit::socket::read_all;

use super::visitors::with_users;
use super::*;

fn with_defaults() -> Trial {
    with_users(|config| (config.admin.console_nodes, config.four_letter_words) = (None, FourLetterWords::harmless()))
}

/// Sends a word or a control request to the client port, as if from `address`.
fn exchange(trial: &Trial, address: Ipv4Addr, line: &str) -> String {
    let entrance = trial.server.console.entrance.get().unwrap();
    let mut socket = entrance.open(&trial.server.shared, (address, 4711).into()).unwrap();
    socket.write_all(line.as_bytes()).unwrap();
    read_all(&mut socket)
}

/// Returns a client that has used the znode `/hidden`, and the texts that would give either away.
fn busy_client(trial: &Trial) -> (Session, [String; 2]) {
    let mut client = trial.client();
    client.create("/hidden", b"");
    let marks = [client.socket().local_addr().unwrap().to_string(), "hidden".to_owned()];
    (client, marks)
}

#[test]
fn console_shows_znodes_here_and_to_those_who_prove_who_they_are() {
    let trial = with_defaults();
    let anonymous = From {
        login: None,
        ..STRANGER
    };
    let proxied = From {
        uses_proxy: true,
        ..NOBODY
    };
    for document in [
        "node?path=/a",
        "children?path=/",
        "search?name=a",
        "ephemerals?id=0x1",
        "watches",
        "largest",
    ] {
        for from in [NOBODY, ALICE_ELSEWHERE, SUPERUSER] {
            assert_eq!(trial.read(from, document).0, 200, "{document}");
        }
        for from in [anonymous, STRANGER, proxied] {
            let (status, answer) = trial.read(from, document);
            let text = answer["error"].as_str().unwrap_or_default();
            let remedies = ["Log in", "localhost", "container", "console.nodes=all"];
            assert!(
                status == 403 && remedies.iter().all(|remedy| text.contains(remedy)),
                "{document}: {answer}"
            );
        }
    }
    let (_client, [_, name]) = busy_client(&trial);
    for document in ["status", "history", "activity", "clients"] {
        let (status, answer) = trial.read(anonymous, document);
        assert!(
            status == 200 && !answer.to_string().contains(&name),
            "{document}: {answer}"
        );
    }
}

#[test]
fn default_words_give_a_stranger_no_client_and_no_name_of_a_znode() {
    let trial = with_defaults();
    let (client, marks) = busy_client(&trial);
    let marked = |address, line: &str| {
        marks
            .each_ref()
            .map(|mark| exchange(&trial, address, line).contains(mark))
    };
    let control = |command: &str, more: &str| format!("zebu{{\"command\":\"{command}\"{more}}}\n");
    let sessions = format!(",\"sessions\":[\"{:#x}\"]", client.id());
    let mut lines = Vec::from_iter(FourLetterWords::harmless().iter().map(str::to_owned));
    lines.extend(["state", "activity", "culprits", "logins", "settings"].map(|command| control(command, "")));
    lines.push(control("connections", &sessions));
    lines.push(control("connections", &format!("{sessions},\"isForwarded\":true")));
    lines.push(control("activity", ",\"isForwarded\":true"));
    lines.push(control("activity", ",\"auth\":\"mallory:invented\""));
    for line in &lines {
        assert_eq!(marked(ELSEWHERE, line), [false; 2], "{line}");
    }
    assert!(exchange(&trial, ELSEWHERE, "stat").contains("Clients:\n\nLatency"));
    assert!(exchange(&trial, ELSEWHERE, "mntr").contains("zk_znode_count"));
    assert_eq!(
        [marked(HERE, "stat"), marked(HERE, "mntr")],
        [[true, false], [false, true]]
    );
    assert_eq!(
        marked(ELSEWHERE, &control("activity", ",\"auth\":\"alice:secret\"")),
        [true; 2]
    );
}

#[test]
fn whitelist_of_the_operator_shows_what_java_shows() {
    let trial = Trial::start();
    let (_client, [address, name]) = busy_client(&trial);
    assert!(exchange(&trial, ELSEWHERE, "stat").contains(&address));
    assert!(exchange(&trial, ELSEWHERE, "mntr").contains(&name));
}

#[test]
fn console_of_another_member_gets_clients_and_open_paths() {
    let trial = with_defaults();
    let (_client, marks) = busy_client(&trial);
    let list = format!("server.7={ELSEWHERE}:2888:3888");
    trial.server.shared.ensemble.membership.write().config = Arc::new(QuorumConfig::parse(&list).unwrap());
    let answer = exchange(
        &trial,
        ELSEWHERE,
        "zebu{\"command\":\"activity\",\"isForwarded\":true}\n",
    );
    assert!(marks.iter().all(|mark| answer.contains(mark)), "{answer}");
}
