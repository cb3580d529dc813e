//! Sends the same HTTP requests and four-letter words to Java ZooKeeper and zebu, and compares the responses: HTTP
//! statuses, header fields, and the names and types of the JSON fields.
//!
//! Every difference must be listed in `differences`, with its reason.

mod differences;
mod large_session;
mod restore;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use serde_json::Value;

use crate::harness::context::{Context, Tally};
use differences::Known;
use zebu_testkit::client::{Mode, Op, Session};
use zebu_testkit::ensemble::{Ensemble, Place, Role, Setup};
use zebu_testkit::http::Request;
use zebu_testkit::java::JavaVersion;
use zebu_testkit::process;
use zebu_testkit::server::{Product, Server, ServerConfig};
use zebu_testkit::wait;
use zebu_testkit::{ports, superuser};

const JAVA: Product = Product::Java(JavaVersion::Maven39);
/// Time limit for an ensemble to start serving clients.
const SERVES_WITHIN: Duration = Duration::from_secs(60);
/// Time limit for the members of an ensemble to stop.
const STOPS_WITHIN: Duration = Duration::from_secs(20);

/// `zoo.cfg` lines used for both zebu and Java ZooKeeper.
const LINES: [&str; 4] = [
    "admin.enableServer=true",
    "admin.serverAddress=127.0.0.1",
    "admin.rateLimiterIntervalInMS=0",
    "4lw.commands.whitelist=*",
];

/// Admin commands and their aliases. They work on every kind of server and do not modify the tree.
const COMMANDS: &str = "configuration conf config connections cons dirs dump environment env envi get_trace_mask gtmk hash \
    initial_configuration icfg is_read_only isro last_snapshot lsnp leader lead monitor mntr observers obsr ruok \
    server_stats srvr set_trace_mask set_trace_mask?traceMask=7 stmk?traceMask=x stats stat system_properties sysp \
    voting_view watches wchc watches_by_path wchp watch_summary wchs zabstate connection_stat_reset crst \
    observer_connection_stat_reset orst stat_reset srst";

/// Additional requests for a standalone server. Each entry holds the method and path, the `Authorization` header, and
/// the body.
const REQUESTS: &[(&str, &str, &str)] = &[
    ("GET /commands", "", ""),
    ("GET /commands/", "", ""),
    ("POST /commands", "", ""),
    ("GET /", "", ""),
    ("GET /commands/RUOK", "", ""),
    ("GET /commands/ruok/", "", ""),
    ("GET /commands//ruok", "", ""),
    ("GET /commands/ru%6Fk", "", ""),
    ("GET /commands/%3Cb%3E", "", ""),
    ("HEAD /commands/ruok", "", ""),
    ("HEAD /commands/nosuch", "", ""),
    ("POST /commands/ruok", "", ""),
    ("PUT /commands/ruok", "", ""),
    ("DELETE /commands/ruok", "", ""),
    ("PATCH /commands/ruok", "", ""),
    ("TRACE /commands/ruok", "", ""),
    ("OPTIONS /commands/ruok", "", ""),
    ("GET /commands/snapshot", "", ""),
    ("GET /commands/snapshot", "Basic YTpi", ""),
    ("GET /commands/snapshot", "world anyone", ""),
    ("GET /commands/snapshot", "digest  super:secret", ""),
    ("GET /commands/snapshot", "x509", ""),
    ("GET /commands/snapshot", "ip", ""),
    ("GET /commands/snap?streaming=false", "digest super:secret", ""),
    ("GET /commands/snap", "digest super:secret", ""),
    ("GET /commands/restore", "digest super:secret", ""),
    ("POST /commands/restore", "", "x"),
    ("POST /commands/rest", "digest super:secret", "x"),
];

/// All four-letter words.
const WORDS: &str = "conf cons crst dirs dump envi gtmk hash isro mntr ruok srst srvr stat stmk wchc wchp wchs";

/// Runs the suite as a step of `cargo xtask test`, with one check per request and kind of server.
///
/// # Errors
/// When a server does not start or does not respond.
pub fn run(context: &Context) -> Result<Tally> {
    let mut known = Known::default();
    let mut tally = standalone(context, &mut known)?;
    tally = tally.plus(ensemble(context, &mut known)?);
    tally = tally.plus(restore::run(context)?);
    for unused in known.unused() {
        context.announce(&format!("a known difference was not found: {unused}"));
        tally.failed += 1;
    }
    Ok(tally)
}

/// A server's response, summarized as a set of lines.
type Answer = BTreeSet<String>;

fn standalone(context: &Context, known: &mut Known) -> Result<Tally> {
    let [java, zebu] = [JAVA, Product::Zebu].map(|product| -> Result<Vec<(String, Answer)>> {
        let folder = tempfile::tempdir()?;
        let admin = ports::free_port()?;
        let mut config = ServerConfig::new()?
            .line(format!("admin.serverPort={admin}"))
            .line(superuser::SETTING);
        config.lines.extend(LINES.map(str::to_owned));
        let server = Server::start(context.workspace(), product, folder.path(), &config)?;
        let _session = scenario(server.address())?;
        let admin = ports::loopback(admin);
        let mut answers = answers_of(context, "standalone", admin, server.address())?;
        for (line, authorization, content) in REQUESTS {
            let name = format!("standalone: {line} {authorization}");
            answers.push((name, ask(admin, line, authorization, content)?));
        }
        server.stop()?;
        Ok(answers)
    });
    Ok(compare(context, &java?, &zebu?, known))
}

fn ensemble(context: &Context, known: &mut Known) -> Result<Tally> {
    let [java, zebu] = [JAVA, Product::Zebu].map(|product| -> Result<Vec<(String, Answer)>> {
        let folder = tempfile::tempdir()?;
        ensemble_of(context, product, folder.path()).with_context(|| format!("an ensemble of {}", product.name()))
    });
    Ok(compare(context, &java?, &zebu?, known))
}

/// Starts an ensemble, and returns the responses of its leader, its follower and its observer.
fn ensemble_of(context: &Context, product: Product, folder: &Path) -> Result<Vec<(String, Answer)>> {
    const MEMBERS: u16 = 3;
    let first = ports::free_ports(MEMBERS)?;
    let places = Place::loopback_free(MEMBERS)?;
    let setup = Setup {
        tick_ms: 1000,
        lines: LINES.map(str::to_owned).into(),
        lines_of: (0..MEMBERS)
            .map(|index| (usize::from(index), vec![format!("admin.serverPort={}", first + index)]))
            .collect(),
        observers: [2].into(),
        ..Setup::default()
    };
    let programs = vec![product; usize::from(MEMBERS)];
    let mut ensemble = Ensemble::prepare(context.workspace(), folder, &setup, &programs, &places)?;
    ensemble.start()?;
    ensemble
        .wait_until_all_serve(SERVES_WITHIN)
        .map_err(|error| ensemble.explain(error))?;
    let mut answers = Vec::new();
    for ((index, role), place) in (0..).zip(ensemble.roles()).zip(&places) {
        let role = match role {
            Role::Leader => "leader",
            Role::Follower => "follower",
            _ => "observer",
        };
        let _session = scenario(place.client())?;
        let admin = ports::loopback(first + index);
        answers.extend(answers_of(context, role, admin, place.client())?);
    }
    ensemble.stop(STOPS_WITHIN)?;
    answers.sort_by(|(one, _), (other, _)| one.cmp(other));
    Ok(answers)
}

/// The `tickTime` and `syncLimit` of the ensemble in which [`probes`] tests the health endpoints.
const TICK_MS: u32 = 500;
const SYNC_LIMIT_TICKS: u32 = 4;

/// Kills or pauses two of three servers, and checks how soon `/readyz` on the third reports "not ready". That server
/// must become ready again once the others return. Its `/livez` must succeed throughout.
///
/// # Errors
/// When a server does not start or does not respond.
pub fn probes(context: &Context) -> Result<Tally> {
    let folder = tempfile::tempdir()?;
    let places = Place::loopback_free(3)?;
    let first = ports::free_ports(3)?;
    let setup = Setup {
        tick_ms: TICK_MS,
        sync_limit_ticks: SYNC_LIMIT_TICKS,
        lines: LINES.map(str::to_owned).into(),
        lines_of: (0..3)
            .map(|index| (usize::from(index), vec![format!("admin.serverPort={}", first + index)]))
            .collect(),
        ..Setup::default()
    };
    let mut ensemble = Ensemble::prepare(context.workspace(), folder.path(), &setup, &[Product::Zebu; 3], &places)?;
    ensemble.start()?;
    let killed = Duration::from_secs(1);
    let paused = Duration::from_millis((TICK_MS * (SYNC_LIMIT_TICKS + 1)).into());
    let mut tally = Tally::default();
    for (is_leader, is_killed, limit) in [(true, true, killed), (false, true, killed), (true, false, paused)] {
        ensemble.wait_until_all_serve(SERVES_WITHIN)?;
        let leader = ensemble.leader().context("no member leads")?;
        let watched = if is_leader { leader } else { (leader + 1) % 3 };
        let admin = ports::loopback(first + u16::try_from(watched)?);
        let is_ready = || ask(admin, "GET /readyz", "", "").map(|answer| answer.contains("status 200"));
        wait::within(SERVES_WITHIN, "it is ready", || Ok(is_ready()?.then_some(())))?;
        let others = (0..3).filter(|index| *index != watched);
        let began = Instant::now();
        for other in others.clone() {
            match is_killed {
                true => ensemble.member(other).kill()?,
                false => ensemble.member(other).pause()?,
            }
        }
        wait::within(SERVES_WITHIN, "it is not ready", || Ok((!is_ready()?).then_some(())))?;
        let took = began.elapsed();
        let is_live = ask(admin, "GET /livez", "", "")?.contains("status 200");
        let role = if is_leader { "leader" } else { "follower" };
        let fate = if is_killed { "killed" } else { "paused" };
        context.say(&format!(
            "the {role} was not ready {} ms after the others were {fate}",
            took.as_millis()
        ));
        match took <= limit && is_live {
            true => tally.passed += 1,
            false => {
                tally.failed += 1;
                context.announce(&format!(
                    "others {fate}: the {role} was not ready after {} ms, live: {is_live}",
                    took.as_millis()
                ));
            }
        }
        for other in others {
            match is_killed {
                true => ensemble.member(other).start()?,
                false => ensemble.member(other).resume()?,
            }
        }
    }
    ensemble.wait_until_all_serve(SERVES_WITHIN)?;
    ensemble.stop(STOPS_WITHIN)?;
    Ok(tally)
}

/// Opens a session and creates nodes and watches, so that the admin commands have something to report.
fn scenario(address: SocketAddr) -> Result<Session> {
    const TIMEOUT_MS: i32 = 30_000;
    let mut session = Session::open(address, TIMEOUT_MS)?;
    // Ignore a "node exists" error: a session on another member of the ensemble may have created the node.
    let _ = session.call(&Op::create("/a", "data"))?;
    let node = format!("/a/{}", address.port());
    session.must(&Op::create_as(node, "", Mode::Ephemeral))?;
    session.must(&Op::Sync("/".to_owned()))?;
    session.must(&Op::GetAndWatch("/a".to_owned()))?;
    session.must(&Op::ChildrenAndWatch("/".to_owned()))?;
    Ok(session)
}

/// Sends all four-letter words, followed by the HTTP commands that every kind of server supports.
fn answers_of(context: &Context, role: &str, admin: SocketAddr, clients: SocketAddr) -> Result<Vec<(String, Answer)>> {
    context.say(&format!("{role}: {admin}"));
    let mut answers = Vec::new();
    for word in WORDS.split_whitespace() {
        // The `stmk` command is followed by an 8-byte trace mask.
        let sent = if word == "stmk" {
            "stmk\0\0\0\0\0\0\0\u{7}"
        } else {
            word
        };
        let answer = process::four_letter_word(clients, sent)?;
        answers.push((format!("{role}: {word}"), keys_of_word(word, &answer)));
    }
    for command in COMMANDS.split_whitespace() {
        let line = format!("GET /commands/{command}");
        let answer = ask(admin, &line, "", "")?;
        answers.push((format!("{role}: {line}"), answer));
    }
    Ok(answers)
}

/// Sends an HTTP request and summarizes the response.
fn ask(address: SocketAddr, line: &str, authorization: &str, content: &str) -> Result<Answer> {
    let request = Request::new(address, line).header("authorization", authorization);
    let response = request.body(content).try_send()?;
    let mut lines = describe(&response.body);
    lines.insert(format!("status {}", response.status));
    for name in ["content-type", "allow"] {
        lines.extend(
            response
                .header(name)
                .map(|value| format!("{name}: {}", value.to_ascii_lowercase())),
        );
    }
    for name in ["last_zxid", "snapshot_size"] {
        lines.extend(response.header(name).map(|_| format!("{name}: *")));
    }
    Ok(lines)
}

fn describe(content: &[u8]) -> Answer {
    let mut lines = Answer::new();
    match serde_json::from_slice(content) {
        Ok(document) => describe_json("", &document, &mut lines),
        Err(_) if content.starts_with(b"ZKSN") => {
            lines.insert("a snapshot".to_owned());
        }
        Err(_) => {
            let text = String::from_utf8_lossy(content);
            match text.contains("<html>") {
                true => lines.extend(["a page".to_owned()]),
                false => lines.extend(text.lines().map(str::to_owned)),
            }
        }
    }
    lines
}

/// Adds one line per JSON value, giving its path and type. Field names that are really data, such as session ids, are
/// replaced with `*`.
fn describe_json(path: &str, value: &Value, lines: &mut Answer) {
    let kind = match value {
        Value::Object(fields) => {
            for (name, value) in fields {
                let is_data = name.starts_with('/') || name.bytes().all(|byte| byte.is_ascii_digit());
                let name = if is_data { "*" } else { name };
                describe_json(&format!("{path}.{name}"), value, lines);
            }
            return;
        }
        Value::Array(items) => {
            items
                .iter()
                .for_each(|item| describe_json(&format!("{path}[]"), item, lines));
            return;
        }
        Value::String(text) if path == ".error" || path == ".command" => text,
        Value::String(_) => "text",
        Value::Number(number) if number.is_f64() => "decimal",
        Value::Number(_) => "number",
        Value::Bool(_) => "boolean",
        Value::Null => "null",
    };
    lines.insert(format!("{path} {kind}"));
}

/// Returns the field names in a server's response to a four-letter command, such as `mntr`.
fn keys_of_word(word: &str, answer: &str) -> Answer {
    let key = |line: &str| -> String {
        let end = match word {
            "mntr" => line.find('\t'),
            "conf" | "envi" => line.find('='),
            "cons" | "dump" | "hash" | "wchc" | "wchp" => None,
            _ => line.find(':'),
        };
        let key = end.map_or(line, |end| &line[..end]);
        // Ignore words that begin with a digit: they are numbers or hexadecimal ids, not names.
        let words = key.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        let names = words.filter(|word| !word.is_empty() && !word.starts_with(|c: char| c.is_ascii_digit()));
        names.collect::<Vec<_>>().join(" ")
    };
    answer.lines().map(key).filter(|key| !key.is_empty()).collect()
}

/// Compares zebu's and Java ZooKeeper's responses to the same requests.
fn compare(context: &Context, java: &[(String, Answer)], zebu: &[(String, Answer)], known: &mut Known) -> Tally {
    let mut tally = Tally::default();
    for ((name, java), (_, zebu)) in java.iter().zip(zebu) {
        let only_java = java.difference(zebu).map(|line| format!("java: {line}"));
        let only_zebu = zebu.difference(java).map(|line| format!("zebu: {line}"));
        let new: Vec<String> = only_java
            .chain(only_zebu)
            .filter(|line| !known.allows(name, line))
            .collect();
        if new.is_empty() {
            tally.passed += 1;
        } else {
            tally.failed += 1;
            context.announce(&format!("{name}\n    {}", new.join("\n    ")));
        }
    }
    tally
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_are_described_without_their_data() {
        let content = br#"{"a": {"/x": [1, 2], "17": 1.5}, "none": [], "command": "ruok", "error": null}"#;
        let lines: Vec<_> = describe(content).into_iter().collect();
        let expected = [".a.* decimal", ".a.*[] number", ".command ruok", ".error null"];
        assert_eq!(lines, expected);
        let keys = keys_of_word("mntr", "zk_a\t1\nzk_b\t0.5\n");
        assert_eq!(keys.into_iter().collect::<Vec<_>>(), ["zk_a", "zk_b"]);
    }
}
