//! Recognizes an ensemble that has no quorum, and names the missing servers.

use zebu_client::ensemble::{Seen, Survey};
use zebu_client::words::{Mode, Refusal};

use super::voters::{Voters, is_silent};
use super::{election, is_closed};

/// Returns the cause and its remedy, if no queried server has a leader and the voters cannot elect one.
pub(super) fn loss(survey: &Survey) -> Option<String> {
    let Survey { list, seen } = survey;
    if seen.iter().any(Seen::is_up) {
        return None;
    }
    let voters = Voters::of(survey);
    if voters.all.is_empty() {
        return without_voters(seen);
    }
    // A list with one voter makes a standalone server, and one that was not recognized may be any of the missing voters.
    let is_alone = |one: &Seen| one.mode() == Some(Mode::Standalone) && (voters.all.len() == 1 || one.sid.is_none());
    if seen.iter().any(is_alone) {
        return None;
    }
    if voters.is_quorum(&voters.there) {
        return election::obstacle(&voters);
    }
    let hint = if list.members.is_empty() {
        " (their addresses are in zoo.cfg)"
    } else {
        ""
    };
    let missing = &voters.all - &voters.there;
    Some(format!(
        "no quorum: only {} of {} voters are reachable; missing: {}{hint}. {}",
        voters.there.len(),
        voters.all.len(),
        voters.names(&missing),
        shared_id(seen).unwrap_or_else(|| remedy(seen, missing.len()))
    ))
}

/// A machine that was cloned with its `myid` runs, but not as the voter that the others expect.
fn shared_id(seen: &[Seen]) -> Option<String> {
    let id = |one: &Seen| one.state.as_ref()?.id;
    seen.iter().filter_map(id).find_map(|shared| {
        let twins = seen.iter().filter(|one| id(one) == Some(shared));
        let twins = Vec::from_iter(twins.map(|one| one.server.to_string()));
        (twins.len() > 1).then(|| {
            format!(
                "{} have the same id, {shared}. Next step: write the number of each one's own server.N line into its \
                 myid, and restart it. If these are addresses of one server, start the missing ones with their data, \
                 or follow docs/damage.md#lost-quorum if that is lost",
                twins.join(" and ")
            )
        })
    })
}

/// A machine that refuses a connection can be reached, so the network is not the cause.
fn remedy(seen: &[Seen], missing: usize) -> String {
    let fails_tls = |one: &Seen| one.served.as_ref().is_err_and(Refusal::is_about_certificate);
    if seen.iter().any(fails_tls) {
        return "A certificate is refused, so servers that seem to be missing may run, and may have a quorum. Check the dates, \
                names and authorities of their certificates and of this command's, and ask again"
            .to_owned();
    }
    let is_stopped = |one: &&Seen| one.served.as_ref().is_err_and(is_closed);
    let more = match seen.iter().filter(is_stopped).count() >= missing.max(1) {
        true => "; one that exits again says why in the last line of its log",
        false => ", or repair the network if they run",
    };
    format!(
        "Start the missing servers with their data{more}. Until then, members cannot be added or removed. If their data is \
         lost, do not start empty servers in their place: follow docs/damage.md#lost-quorum"
    )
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
        "no quorum was found: no queried server has a leader; {missing}. {}",
        remedy(seen, silent.len())
    ))
}
