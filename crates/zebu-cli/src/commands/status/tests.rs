//! Tests which problems and notes are reported for faulty ensembles.

use super::report::Report;
use crate::common::verdict::{Verdict, judge, judge_selection};
use zebu_client::Server;
use zebu_client::control::Data;
use zebu_client::ensemble::{Seen, Survey};
use zebu_client::words::{Configured, Digests, Mode, Monitored, Product, Refusal, Served, Zxid};
use zebu_proto::quorum::QuorumConfig;

const EPOCH: u64 = 0x2_0000_0000;

fn list() -> QuorumConfig {
    let lines = [1, 2, 3].map(|sid| format!("server.{sid}=zk{sid}:2888:3888:participant;0.0.0.0:2181"));
    QuorumConfig::parse(&format!("{}\nversion=100000000", lines.join("\n"))).unwrap()
}

/// Returns the responses of a server that has applied `counter` transactions of epoch 2.
fn serving(sid: i64, mode: Mode, counter: u64) -> Seen {
    Seen {
        server: Server::new(&format!("zk{sid}"), 2181),
        sid: None,
        state: None,
        reasons: Vec::new(),
        served: Ok(Served {
            product: Product::Zebu,
            version: "zebu 0.1.0".to_owned(),
            mode,
            zxid: Zxid(EPOCH + counter),
            connections: 1,
            outstanding: 0,
            nodes: Some(5),
            conditions: Vec::new(),
        }),
        monitored: Ok(Monitored {
            synced_voters: (mode == Mode::Leader).then_some(2),
            synced_observers: (mode == Mode::Leader).then_some(0),
            digest_mismatches: Some(0),
            data_bytes: Some(1536),
            ..Monitored::default()
        }),
        configured: Ok(Configured {
            sid: Some(sid),
            list: list(),
            ..Configured::default()
        }),
        digests: Ok(Digests::from([(EPOCH, 7), (EPOCH + 128, 8)])),
    }
}

fn refusing(sid: i64, refusal: &Refusal) -> Seen {
    Seen::new(&Server::new(&format!("zk{sid}"), 2181), Err(refusal.clone()))
}

fn survey(list: &QuorumConfig, seen: &[Seen]) -> Survey {
    Survey::new(list.clone(), seen.to_vec())
}

fn three() -> [Seen; 3] {
    [
        serving(1, Mode::Follower, 200),
        serving(2, Mode::Leader, 200),
        serving(3, Mode::Follower, 201),
    ]
}

fn only_srvr(one: Seen) -> Seen {
    Seen::new(&one.server, one.served)
}

fn java(mut one: Seen) -> Seen {
    one.served.as_mut().unwrap().product = Product::Java;
    one
}

fn check(seen: &[Seen], problems: &[&str]) -> Verdict {
    let verdict = judge(&survey(&list(), seen), Some(Zxid(EPOCH + 200)));
    let matches = |(found, expected): (&String, &&str)| found.starts_with(expected);
    assert!(
        verdict.problems.len() == problems.len() && verdict.problems.iter().zip(problems).all(matches),
        "{verdict:#?}"
    );
    verdict
}

#[test]
fn healthy_ensemble_has_no_problems() {
    assert_eq!(check(&three(), &[]), Verdict::default());
}

#[test]
fn silent_server_is_named_with_its_number() {
    let mut seen = three();
    seen[2] = refusing(3, &Refusal::Silent("Connection refused (os error 111)".to_owned()));
    seen[1].monitored.as_mut().unwrap().synced_voters = Some(1);
    check(
        &seen,
        &["zk3:2181, server.3, does not answer (Connection refused (os error 111)): start it,"],
    );
    seen[2] = refusing(3, &Refusal::Silent("the certificate has expired".to_owned()));
    check(
        &seen,
        &["zk3:2181, server.3, does not answer (the certificate has expired): it runs,"],
    );
    seen[2] = refusing(3, &Refusal::NotServing);
    let problems = check(&seen, &["zk3:2181, server.3, does not serve clients"]);
    assert_eq!(problems.notes.len(), 0);
    check(
        &seen[..2],
        &["server.3 at zk3 was not queried", "zk2:2181 leads, but only 1"],
    );
}

#[test]
fn closed_client_port_of_a_synchronized_member_is_a_note() {
    let mut seen = three();
    seen[2] = refusing(3, &Refusal::Silent("Connection refused (os error 111)".to_owned()));
    let verdict = check(&seen, &[]);
    assert!(verdict.is_partial && verdict.notes[0].starts_with("zk3:2181, server.3, is synchronized with the leader"));
    // The leader counts a frozen follower until `syncLimit` has passed.
    seen[2] = refusing(3, &Refusal::Silent("no answer in time".to_owned()));
    check(&seen, &["zk3:2181, server.3, does not answer"]);
}

#[test]
fn suspended_early_elections_are_a_note() {
    let mut seen = three();
    let mut state = looking(2, &[1, 2, 3], 5, "").state.unwrap();
    (state.mode, state.slow_failover_ms) = ("leader".to_owned(), Some(10_000));
    seen[1].state = Some(state);
    let notes = check(&seen, &[]).notes;
    assert!(notes[0].starts_with("early elections are suspended") && notes[0].contains("after 10.0 s"));
}

#[test]
fn set_aside_is_offered_for_all_sides_or_for_none_while_nobody_serves() {
    let side = |sid, znodes, value: Option<&str>| {
        let reason = value.map(|value| format!("Not ready: run zebu repair --set-aside {value}, or setAsideData="));
        let mut one = looking(sid, &[1, 2, 3], znodes, &reason.unwrap_or_default());
        one.state.as_mut().unwrap().data = Some(Data {
            znodes,
            is_blank: false,
            last_write_ms: None,
            set_aside: value.map(str::to_owned),
        });
        one
    };
    for (second, offers) in [(None, 0), (Some("2-6-1"), 2)] {
        let seen = [side(1, 7, Some("1-5-1")), side(2, 9, second), side(3, 9, None)];
        let verdict = check(&seen, &["no server leads, because the voters have different histories"]);
        assert_eq!(
            verdict.problems[0].matches("--set-aside").count(),
            offers,
            "{verdict:?}"
        );
    }
    let mut seen = three();
    seen[0] = side(1, 7, Some("1-5-1"));
    seen[1].monitored.as_mut().unwrap().synced_voters = Some(1);
    assert!(check(&seen, &["the members have different histories"]).problems[0].contains("--set-aside 1-5-1"));
}

#[test]
fn servers_outside_of_a_selection_are_notes() {
    let verdict = judge_selection(&survey(&list(), &three()[1..]), Some(Zxid(EPOCH + 200)));
    assert_eq!(verdict.problems, [""; 0]);
    assert!(verdict.notes[0].starts_with("server.1 at zk1 was not queried"));
}

#[test]
fn members_with_unknown_client_ports_are_notes() {
    let lines = [1, 2, 3].map(|sid| format!("server.{sid}=zk{sid}:2888:3888"));
    let list = QuorumConfig::parse(&lines.join("\n")).unwrap();
    let seen = three();
    let verdict = judge(&survey(&list, &seen[..1]), None);
    assert_eq!(verdict.problems, [""; 0]);
    assert!(verdict.is_partial);
    assert_eq!(verdict.notes[0], "zk1:2181 follows a leader that was not queried");
    assert!(verdict.notes[1].starts_with("server.2 at zk2 was not queried, since the list"));
    assert!(verdict.notes[2].starts_with("server.3 at zk3 was not queried, since the list"));
    // A missing leader is a problem even if some servers could not be queried.
    let verdict = judge(&survey(&list, &[refusing(1, &Refusal::NotServing)]), None);
    assert!(verdict.problems[0].starts_with("no queried server leads"));
}

#[test]
fn missing_leader_is_explained_by_the_number_of_voters() {
    let idle = |sid| refusing(sid, &Refusal::NotServing);
    let gone = |sid| refusing(sid, &Refusal::Silent("no answer in time".to_owned()));
    check(
        &[idle(1), idle(2), gone(3)],
        &[
            "no server leads, although enough voters answer",
            "zk3:2181, server.3, does not answer",
        ],
    );
    check(
        &[idle(1), gone(2), gone(3)],
        &["no quorum: only 1 of 3 voters are reachable; missing: server.2 at zk2:2181, server.3 at zk3:2181."],
    );
    // Without a leader, Java servers show no list.
    let verdict = judge(&survey(&QuorumConfig::default(), &[idle(1), gone(2), gone(3)]), None);
    assert!(
        verdict.problems[0]
            .starts_with("no quorum was found: no queried server has a leader; missing: zk2:2181, zk3:2181.")
    );
    let mut seen = three();
    seen[0] = serving(1, Mode::Leader, 200);
    check(&seen, &["zk1:2181 and zk2:2181 all report that they lead"]);
}

#[test]
fn lagging_server_and_differing_trees_or_member_lists_are_problems() {
    let mut seen = three();
    seen[0] = serving(1, Mode::Follower, 199);
    check(
        &seen,
        &["zk1:2181 is at 0x2000000c7, but the leader was already at 0x2000000c8"],
    );

    let mut seen = three();
    seen[2].digests = Ok(Digests::from([(EPOCH, 7), (EPOCH + 128, 9), (EPOCH + 256, 1)]));
    check(&seen, &["the trees of zk2:2181 and zk3:2181 differ after 0x200000080"]);
    // If one server lacks tree digests for the newest transactions, the comparison uses the latest transaction for
    // which both servers have a digest.
    seen[2].digests = Ok(Digests::from([(EPOCH, 7)]));
    check(&seen, &[]);

    let mut seen = three();
    let other = QuorumConfig::parse("server.1=zk1:2888:3888:participant\nversion=200000001").unwrap();
    seen[2].configured.as_mut().unwrap().list = other;
    check(&seen, &["zk1:2181 and zk3:2181 have different lists of servers"]);
}

/// Java servers report some digest mismatches even in normal operation, so their mismatches produce a note rather than
/// a problem.
#[test]
fn digest_mismatches_are_a_problem_on_zebu_and_a_note_on_java() {
    let mut seen = three();
    let monitored = seen[2].monitored.as_mut().unwrap();
    monitored.digest_mismatches = Some(3);
    check(
        &seen,
        &["the tree of zk3:2181 does not have the digests that its transactions predict (3 mismatches)"],
    );
    seen[2].served.as_mut().unwrap().product = Product::Java;
    assert_eq!(check(&seen, &[]).notes.len(), 1);
}

#[test]
fn follower_is_up_to_date_in_a_new_epoch_without_transactions() {
    let mut seen = [
        serving(1, Mode::Follower, 0),
        serving(2, Mode::Leader, 0),
        serving(3, Mode::Follower, 0),
    ];
    seen[0].served.as_mut().unwrap().zxid = Zxid(0x1_0000_0007);
    let verdict = judge(&survey(&list(), &seen), Some(Zxid(EPOCH)));
    assert_eq!(verdict.problems, [""; 0]);
    assert_eq!(verdict.notes, ["epoch 2 has no transaction yet"]);
}

#[test]
fn servers_that_allow_only_srvr_are_checked_with_what_is_known() {
    let mut seen = three().map(only_srvr).map(java);
    // A server reports its id in its response to `conf`. Without that response, servers are matched to ensemble members
    // by address.
    let verdict = check(&seen, &[]);
    assert!(verdict.notes[0].starts_with("zk2:2181 does not report how many followers"));
    assert!(verdict.notes[1].starts_with("the trees of zk2:2181 and zk1:2181 were not compared"));
    assert!(verdict.notes[1].contains("4lw.commands.whitelist=srvr,mntr,conf,hash"));
    assert!(verdict.notes[3].starts_with("zk1:2181 does not answer mntr, conf, hash: for a complete check"));
    assert_eq!(verdict.notes.len(), 6);
    let report = Report::new(survey(&list(), &seen[..]), None);
    assert!(report.is_healthy() && report.text().ends_with("all queried servers are well\n"));
    seen[0].served = Err(Refusal::NotAllowed);
    check(
        &seen,
        &["zk1:2181, server.1, does not answer srvr: write 4lw.commands.whitelist"],
    );
}

#[test]
fn one_standalone_server_is_healthy_and_two_are_not_an_ensemble() {
    let alone = |sid| {
        let mut seen = serving(sid, Mode::Standalone, 5);
        seen.configured = Ok(Configured::default());
        seen
    };
    let none = QuorumConfig::default();
    assert_eq!(judge(&survey(&none, &[alone(1)]), None), Verdict::default());
    let verdict = judge(&survey(&none, &[alone(1), alone(2)]), None);
    assert!(verdict.problems[0].starts_with("zk1:2181 and zk2:2181 are standalone servers"));
    let verdict = judge(&survey(&none, &[serving(1, Mode::Leader, 5)]), None);
    assert!(verdict.problems[0].starts_with("zk1:2181 does not report which servers"));
    let nonsense = Refusal::Nonsense("\u{1b}[2J".to_owned());
    let verdict = judge(&survey(&none, &[refusing(1, &nonsense)]), None);
    assert_eq!(
        verdict.problems,
        ["zk1:2181 does not answer like a ZooKeeper server (\"\\u{1b}[2J\"): is this its client port?"]
    );
}

#[test]
fn member_that_runs_standalone_at_its_listed_address_is_the_only_problem() {
    let mut seen = three();
    seen[0] = serving(1, Mode::Standalone, 5);
    seen[0].configured = Ok(Configured::default());
    seen[1].monitored.as_mut().unwrap().synced_voters = Some(1);
    assert_eq!(check(&seen, &["zk1:2181, server.1, runs standalone"]).notes.len(), 0);
}

#[test]
fn member_that_runs_standalone_is_recognized_by_its_host() {
    let lines = [1, 2, 3].map(|sid| format!("server.{sid}=zk{sid}:2888:3888"));
    let list = QuorumConfig::parse(&lines.join("\n")).unwrap();
    let mut seen = three();
    seen[0] = serving(1, Mode::Standalone, 5);
    seen[0].configured = Ok(Configured::default());
    seen[1].monitored.as_mut().unwrap().synced_voters = Some(1);
    let verdict = judge(&survey(&list, &seen), Some(Zxid(EPOCH + 200)));
    assert_eq!((verdict.problems.len(), verdict.notes.len()), (1, 0), "{verdict:#?}");
    assert!(verdict.problems[0].starts_with("zk1:2181, server.1, runs standalone"));
}

#[test]
fn followers_show_that_a_silent_leader_leads() {
    let mut seen = three();
    seen[1] = refusing(2, &Refusal::Silent("no answer in time".to_owned()));
    let verdict = check(&seen, &["zk2:2181, server.2, does not answer"]);
    assert!(verdict.notes[0].starts_with("zk1:2181 follows a leader that has not answered"));
}

#[test]
fn tree_of_a_java_leader_without_a_digest_is_not_called_equal() {
    let mut seen = three();
    for one in &mut seen {
        one.digests = Ok(Digests::new());
        one.monitored.as_mut().unwrap().tree = Some((Zxid(EPOCH + 200), 7));
    }
    seen[1] = java(seen[1].clone());
    seen[1].monitored.as_mut().unwrap().tree = None;
    let report = Report::new(survey(&list(), &seen), None);
    assert!(report.is_healthy() && report.text().ends_with("all queried servers are well\n"));
}

#[test]
fn server_outside_the_list_is_a_note() {
    let mut seen = three().to_vec();
    let mut fourth = serving(4, Mode::Follower, 100);
    fourth.configured.as_mut().unwrap().sid = Some(4);
    seen.push(fourth);
    let verdict = check(&seen, &[]);
    assert_eq!(
        verdict.notes,
        ["zk4:2181 is not in the list of servers: it was removed, is about to join, or belongs to another ensemble"]
    );
}

#[test]
fn table_fits_100_columns_with_the_names_of_pods() {
    let mut seen = three();
    for (number, one) in seen.iter_mut().enumerate() {
        one.server = Server::new(&format!("zk-{number}.zk-headless.production.svc.cluster.local"), 2181);
    }
    let text = Report::new(survey(&list(), &seen), Some(Zxid(EPOCH + 200))).text();
    assert!(text.lines().take(4).all(|line| line.len() <= 100), "{text}");
    assert!(text.contains("\nzk-2:2181 "), "{text}");
}

#[test]
fn table_and_json_show_the_same_result() {
    let mut seen = three().to_vec();
    seen[0] = refusing(1, &Refusal::NotServing);
    seen[2] = serving(3, Mode::Follower, 198);
    let report = Report::new(survey(&list(), &seen), Some(Zxid(EPOCH + 200)));
    assert!(!report.is_healthy());
    let expected = "\
SERVER    ID  MODE         VERSION     ZXID         LAG  DIGEST  CLIENTS  SIZE
zk1:2181  1   not serving  -           -            -    -       -        -
zk2:2181  2   leader       zebu 0.1.0  0x2000000c8  0    equal   1        1.5 KiB
zk3:2181  3   follower     zebu 0.1.0  0x2000000c6  2    equal   1        1.5 KiB
list of servers 100000000: 3 with a vote, 0 without
problem: zk1:2181, server.1, does not serve clients: it looks for a leader, or is being synchronized; ask again, and check its log if this persists
problem: zk3:2181 is at 0x2000000c6, but the leader was already at 0x2000000c8: wait; if the server does not catch up, check its log and its disk
";
    assert_eq!(report.text(), expected);
    let document: serde_json::Value = serde_json::from_str(&report.json()).unwrap();
    assert_eq!(document["ok"], false);
    assert_eq!(document["servers"][0]["state"], "not serving");
    assert_eq!(document["servers"][1]["syncedFollowers"], 2);
    assert_eq!(document["servers"][2]["digestEqual"], true);
    assert_eq!(document["list"]["members"][2]["client"], "zk3:2181");
    assert_eq!(document["servers"][2]["lag"], 2);
    assert_eq!(document["servers"][2]["dataBytes"], 1536);
    assert_eq!(document["problems"].as_array().unwrap().len(), 2);
}

#[test]
fn conditions_of_a_server_are_reported_with_srvr_alone() {
    let mut seen = three().map(only_srvr);
    let lines = "Mode: follower\nNot ready: a: b\nProblem: \u{1b}c\nWarning: d\n";
    seen[0].served.as_mut().unwrap().conditions = zebu_client::words::conditions(lines);
    assert_eq!(
        check(&seen, &["zk1:2181: a: b", "zk1:2181: c"]).warnings,
        ["zk1:2181: d"]
    );
    seen[0].served.as_mut().unwrap().conditions.drain(..2);
    let report = Report::new(survey(&list(), &seen), None);
    assert!(report.is_healthy() && report.text().ends_with("no problems, but warnings\n"));
}

#[test]
fn trees_that_differ_since_the_last_digest_in_hash_are_found() {
    let with_digests = |digests: [i64; 3]| {
        let mut seen = three();
        for (one, digest) in seen.iter_mut().zip(digests) {
            one.monitored.as_mut().unwrap().tree = Some((Zxid(EPOCH + 200), digest));
        }
        seen
    };
    let follower = "the trees of zk2:2181 and zk1:2181 differ after 0x2000000c8: ";
    let (proven, unproven) = (
        format!("{follower}a quorum contradicts zk1:2181"),
        format!("{follower}no quorum"),
    );
    check(&with_digests([1, 1, 1]), &[]);
    check(&with_digests([2, 1, 1]), &[&proven]);
    check(&with_digests([2, 1, 3]), &[&unproven, &unproven.replace("zk1", "zk3")]);
    check(
        &with_digests([1, 2, 1]),
        &["the tree of zk2:2181 differs after 0x2000000c8 from those of all others"],
    );
    let mut seen = three().map(only_srvr);
    seen[2].served.as_mut().unwrap().nodes = Some(6);
    check(&seen, &[]);
    seen[0].served.as_mut().unwrap().nodes = Some(4);
    check(&seen, &[follower]);
}

#[test]
fn full_disk_hanging_words_and_a_replaced_leader_are_problems() {
    let mut seen = three();
    seen[0].served.as_mut().unwrap().zxid = Zxid(2 * EPOCH + 1);
    seen[1].monitored.as_mut().unwrap().is_disk_full = true;
    seen[2].monitored = Err(Refusal::Silent("no answer in time".to_owned()));
    check(
        &seen,
        &[
            "zk1:2181 follows a later leader",
            "zk2:2181: the disk is nearly full",
            "zk3:2181 answered srvr, but",
        ],
    );
}

#[test]
fn selection_of_servers_with_the_defaults_of_java_needs_no_list() {
    let problems = |seen: &[Seen]| judge_selection(&survey(&QuorumConfig::default(), seen), None).problems;
    let mut seen = three().map(only_srvr);
    assert_eq!(problems(&seen), [""; 0]);
    assert_eq!(problems(&seen[..1]), [""; 0]);
    for (mode, counter) in [
        (Mode::Leader, 200),
        (Mode::ReadOnly, 200),
        (Mode::Standalone, 200),
        (Mode::Follower, 9),
    ] {
        seen[0] = only_srvr(serving(1, mode, counter));
        assert_eq!(problems(&seen).len(), 1, "{mode:?}");
    }
}

#[test]
fn wildcard_in_the_own_line_of_each_server_is_no_difference() {
    let mut seen = three();
    for (index, one) in seen.iter_mut().enumerate() {
        let members = &mut one.configured.as_mut().unwrap().list.members;
        members.values_mut().nth(index).unwrap().addresses[0].host = "0.0.0.0".to_owned();
    }
    check(&seen, &[]);
}

/// Returns the responses of a zebu server without a leader. `reason` is empty if the server can vote.
fn looking(sid: i64, peers: &[i64], nodes: u64, reason: &str) -> Seen {
    let state = serde_json::json!({
        "id": sid, "mode": "looking", "peers": peers, "voters": [1, 2, 3], "draining": false, "clients": 0, "nodes": nodes,
        "member_ids": [1, 2, 3], "clients_staying": 0, "clients_may_return": false, "clients_lost": 0,
    });
    Seen {
        state: serde_json::from_value(state).unwrap(),
        reasons: zebu_client::words::conditions(reason),
        ..refusing(sid, &Refusal::NotServing)
    }
}

#[test]
fn outage_has_one_cause_and_one_next_step() {
    const ALL: &[i64] = &[1, 2, 3];
    let intact = |sid| looking(sid, ALL, 9, "");
    let empty = |sid| looking(sid, ALL, 4, "");
    let cut_off = |sid| looking(sid, &[], 9, "");
    let waiting = |sid| looking(sid, ALL, 4, "Not ready: no data");
    let damaged = |sid, zxid| looking(sid, ALL, 4, &format!("Not ready: can be read up to {zxid} (9 nodes)"));
    let stopped = |sid| refusing(sid, &Refusal::Silent("Connection refused (os error 111)".into()));
    let silent = |sid| refusing(sid, &Refusal::Silent("no answer in time".into()));
    let expired = |sid| refusing(sid, &Refusal::Silent("the certificate has expired".into()));
    let alone = |sid| only_srvr(serving(sid, Mode::Standalone, 1));
    let unwell = |sid| looking(sid, ALL, 9, "Problem: the volume has gone");
    let mut longest = damaged(3, "0x10");
    longest.state.as_mut().unwrap().weight = Some(0);
    let mut weightless = intact(1);
    weightless.state.as_mut().unwrap().weight = Some(0);
    for (seen, step) in [
        ([weightless.clone(), empty(2), empty(3)], "only voters of weight 0"),
        ([weightless, intact(2), empty(3)], "ask again"),
        ([intact(1), damaged(2, "0xf"), damaged(3, "0x10")], "go to zk3:2181"),
        ([empty(1), damaged(2, "0xf"), empty(3)], "go to zk2:2181"),
        ([intact(1), damaged(2, "0xf"), longest], "from the voter zk3:2181"),
        (
            [
                intact(1),
                looking(2, ALL, 9, "Not ready: restart it with setAsideData=2-5-1"),
                stopped(3),
            ],
            "different histories",
        ),
        ([intact(1), unwell(2), unwell(3)], "zk2:2181 says: the volume has gone"),
        ([intact(1), damaged(2, "0xf"), intact(3)], "ask again"),
        ([intact(1), damaged(2, "0xf"), stopped(3)], "start server.3"),
        ([empty(1), empty(2), stopped(3)], "start server.3"),
        ([intact(1), waiting(2), waiting(3)], "zk2:2181 says: no data"),
        ([cut_off(1), alone(2), alone(3)], "add the server.N lines"),
        ([cut_off(1), stopped(2), stopped(3)], "Start the missing servers"),
        ([cut_off(1), silent(2), silent(3)], "repair the network"),
        ([cut_off(1), expired(2), expired(3)], "A certificate is refused"),
        ([expired(1), expired(2), expired(3)], "A certificate is refused"),
        ([cut_off(1), cut_off(2), cut_off(3)], "check the network"),
        ([intact(1), damaged(2, "0xf"), cut_off(3)], "check the network"),
    ] {
        let first = &judge(&survey(&list(), &seen), None).problems[0];
        assert!(first.contains(step), "{step}: {first}");
        let blames_network = first.contains("network") || first.contains("election ports");
        assert_eq!(blames_network, step.contains("network"), "{first}");
        assert_eq!(first.contains("--accept-loss"), step.starts_with("go to"), "{first}");
    }
    let voters = [1, 2, 3].map(|sid| damaged(sid, "0xf"));
    for (observer, step) in [
        (stopped(4), "observers may have more (server.4"),
        (damaged(4, "0x10"), "from the observer"),
    ] {
        let lines = [1, 2, 3].map(|sid| format!("server.{sid}=zk{sid}:2888:3888;2181\n"));
        let list = QuorumConfig::parse(&(lines.concat() + "server.4=zk4:2888:3888:observer;2181")).unwrap();
        let first = &judge(&survey(&list, &[&voters[..], &[observer]].concat()), None).problems[0];
        assert!(first.contains(step), "{step}: {first}");
    }
    for (zxid, step) in [
        (0x10, "go to zk3:2181"),
        (0x11, "from the observer zk4:2181"),
        (EPOCH, "If it was left out of a restore"),
    ] {
        let mut seen = [damaged(1, "0xf"), damaged(2, "0xf"), damaged(3, "0x10"), intact(4)];
        seen[3].state.as_mut().unwrap().zxid = Some(zxid);
        let first = &judge(&survey(&list(), &seen), None).problems[0];
        assert!(first.contains(step), "{step}: {first}");
    }
}

#[test]
fn full_disks_are_named_if_the_other_voters_are_no_quorum() {
    let idle = |sid| refusing(sid, &Refusal::NotServing);
    let full = |sid| Seen {
        reasons: zebu_client::words::conditions("Problem: the disk is nearly full; this server cannot log anything"),
        ..idle(sid)
    };
    let first = |seen: [Seen; 3]| judge(&survey(&list(), &seen), None).problems.remove(0);
    let named = first([idle(1), full(2), full(3)]);
    assert!(
        named.contains("no room on their disks: server.2 at zk2:2181, server.3 "),
        "{named}"
    );
    assert!(!first([idle(1), idle(2), full(3)]).contains("no room"));
}
