//! Recognizes an ensemble that has no quorum, and names the missing servers.

use std::collections::BTreeSet;

use zebu_client::ensemble::{Seen, Survey, client_of};
use zebu_client::words::{Mode, Refusal, clean};
use zebu_proto::Sid;

const REMEDY: &str = "Start the missing servers with their data, or repair the network. Until then, members cannot be added or \
                      removed. If their data is lost, do not start empty servers in their place: follow docs/quorum-loss.md";

/// Returns the problem and its remedy, if no queried server has a leader and too few voters are there to elect one.
pub(super) fn loss(survey: &Survey) -> Option<String> {
    let Survey { list, seen } = survey;
    if seen
        .iter()
        .any(|one| one.is_up() || one.mode() == Some(Mode::Standalone))
    {
        return None;
    }
    let states = || seen.iter().filter_map(|one| one.state.as_ref());
    let voters: BTreeSet<Sid> = match list.members.is_empty() {
        true => states()
            .flat_map(|state| state.voters.iter().copied().map(Sid))
            .collect(),
        false => list.participants().map(|(sid, _)| sid).collect(),
    };
    if voters.is_empty() {
        return without_voters(seen);
    }
    let nameless = || seen.iter().filter(|one| one.sid.is_none());
    let unasked = voters.iter().filter(|sid| survey.member(**sid).is_none()).count();
    let is_peer = |sid: Sid| states().any(|state| state.peers.contains(&sid.0));
    let is_there = |sid: Sid| match survey.member(sid) {
        Some(_) if seen.iter().any(|one| one.sid == Some(sid) && !is_silent(one)) => true,
        // A client port that is not in the list may have been guessed wrongly.
        Some(_) => client_of(list, sid).is_none() && is_peer(sid),
        None if states().next().is_some() => is_peer(sid),
        None => nameless().count() < unasked || !nameless().all(is_silent),
    };
    let (there, missing): (BTreeSet<Sid>, BTreeSet<Sid>) = voters.iter().partition(|sid| is_there(**sid));
    let (is_quorum, hint) = match list.members.is_empty() {
        true => (2 * there.len() > voters.len(), " (their addresses are in zoo.cfg)"),
        false => (list.contains_quorum(&there), ""),
    };
    let missing = Vec::from_iter(missing.iter().map(|sid| describe(survey, *sid))).join(", ");
    let (there, voters) = (there.len(), voters.len());
    (!is_quorum).then(|| {
        format!("no quorum: only {there} of {voters} voters are reachable; missing: {missing}{hint}. {REMEDY}")
    })
}

/// Describes a lost quorum when the voters are unknown: a Java server without a leader does not report its members.
fn without_voters(seen: &[Seen]) -> Option<String> {
    let names = |is_wanted: fn(&Seen) -> bool| {
        Vec::from_iter(
            seen.iter()
                .filter(|one| is_wanted(one))
                .map(|one| one.server.to_string()),
        )
    };
    let waiting = names(|one| one.served == Err(Refusal::NotServing) || one.mode() == Some(Mode::ReadOnly));
    let silent = names(is_silent);
    let missing = match (waiting.len(), silent.len()) {
        (0, 0 | 1) => return None,
        _ if waiting.len() + silent.len() < seen.len() => return None,
        (_, 0) => "name all servers of the ensemble to see which are missing".to_owned(),
        _ => format!("missing: {}", silent.join(", ")),
    };
    Some(format!(
        "no quorum was found: no queried server has a leader; {missing}. {REMEDY}"
    ))
}

fn describe(survey: &Survey, sid: Sid) -> String {
    let client = client_of(&survey.list, sid).map(|server| server.to_string());
    let host = || Some(survey.list.members.get(&sid)?.addresses.first()?.host.clone());
    match client.or_else(host) {
        Some(address) => format!("server.{sid} at {}", clean(&address)),
        None => format!("server.{sid}"),
    }
}

const fn is_silent(one: &Seen) -> bool {
    matches!(one.served, Err(Refusal::Silent(_)))
}
