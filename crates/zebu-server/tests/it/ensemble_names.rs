//! Tests the `ensemble` auth scheme, which lets a client name the ensemble it expects (`ensembleAuthName`).

use std::io::Write;

use zebu_server::Config;
use zebu_testkit::client::{Op, Reply, Session};

use crate::{Running, start};

const AUTH_FAILED: i32 = -115;

/// Sends an `ensemble` auth packet with the given ensemble name. Returns the reply, or `None` if the server closes the
/// connection without replying.
fn answer(running: &Running, name: &[u8]) -> Option<Reply> {
    let mut client = Session::new(running.address, 10_000);
    // A name need not be UTF-8, so it replaces a placeholder at the end of the request.
    let mut frame = Op::auth("ensemble", &"?".repeat(name.len())).frame(1);
    frame.truncate(frame.len() - name.len());
    frame.extend(name);
    client.socket().write_all(&frame).unwrap();
    client.reply()
}

fn server(names: Option<&[&str]>) -> Running {
    let names = names.map(|names| names.iter().map(|name| (*name).to_owned()).collect());
    start(|config: &mut Config| config.auth.ensemble_names = names)
}

#[test]
fn client_of_another_ensemble_is_disconnected_without_an_answer() {
    let running = server(Some(&["main", "backup"]));
    for known in [&b"main"[..], b"backup", b""] {
        assert_eq!(answer(&running, known).map(|reply| reply.err), Some(0));
    }
    assert!(answer(&running, b"test").is_none());
    assert!(answer(&running, b"\xff").is_none());
    running.server.stop();
}

#[test]
fn every_name_is_accepted_by_an_ensemble_without_names() {
    let running = server(Some(&[]));
    assert_eq!(answer(&running, b"test").map(|reply| reply.err), Some(0));
    running.server.stop();
}

#[test]
fn scheme_is_unknown_without_its_provider() {
    let running = server(None);
    assert_eq!(answer(&running, b"test").map(|reply| reply.err), Some(AUTH_FAILED));
    running.server.stop();
}
