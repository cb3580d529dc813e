//! Finds out why voters that are enough for a quorum have no leader, and names the one next step.

use std::collections::BTreeSet;

use zebu_client::control::State;
use zebu_client::ensemble::Seen;
use zebu_client::words::{Cause, Level, Mode};
use zebu_proto::Sid;

use super::histories;
use super::voters::Voters;

/// The number of znodes in a tree that no client has written to.
const BUILT_IN_ZNODES: u64 = 4;

/// Returns the cause and the next step. Steps that can lose data come only after all others.
pub(super) fn obstacle(voters: &Voters<'_>) -> Option<String> {
    let (cause, step) = standalone(voters)
        .or_else(|| hidden(voters))
        .or_else(|| disconnected(voters))
        .or_else(|| full(voters))
        .or_else(|| rivals(voters))
        .or_else(|| emptied(voters))
        .or_else(|| unable(voters))
        .or_else(|| weightless(voters))
        .or_else(|| unwell(voters))?;
    Some(format!("no server leads, because {cause}. Next step: {step}"))
}

fn standalone(voters: &Voters<'_>) -> Option<(String, String)> {
    let alone = voters.that(|one| one.mode() == Some(Mode::Standalone));
    (!voters.is_quorum(&(&voters.there - &alone))).then(|| {
        let cause = format!("voters run standalone: {}", voters.names(&alone));
        (
            cause,
            "add the server.N lines of all members to their zoo.cfg, and restart them".to_owned(),
        )
    })
}

fn hidden(voters: &Voters<'_>) -> Option<(String, String)> {
    let hidden = voters.that(|one| one.causes().any(|cause| cause == Cause::Loopback));
    (!hidden.is_empty()).then(|| {
        let names = voters.names(&hidden);
        (
            format!("voters listen for the others only on a loopback address: {names}"),
            "set quorumListenOnAllIPs=true in their zoo.cfg, or take their own names off the loopback lines of their \
             /etc/hosts, and restart them"
                .to_owned(),
        )
    })
}

/// Only zebu servers tell whom they reach. Two that do not tell count as connected.
fn disconnected(voters: &Voters<'_>) -> Option<(String, String)> {
    let misses = |from: Sid, to: Sid| {
        let state = voters.survey.member(from).and_then(|one| one.state.as_ref());
        from != to && state.is_some_and(|state| !state.peers.contains(&to.0))
    };
    let reached_by = |from: Sid| {
        BTreeSet::from_iter(
            voters
                .there
                .iter()
                .copied()
                .filter(|to| !misses(from, *to) && !misses(*to, from)),
        )
    };
    let able = &voters.there - &voters.that(|one| abstains(one) || awaits_data(one));
    // Without a quorum that can vote, every voter must be heard.
    let suffices = |reached: BTreeSet<Sid>| reached == voters.there || voters.is_quorum(&(&reached & &able));
    if voters.there.iter().any(|sid| suffices(reached_by(*sid))) {
        return None;
    }
    let worst = voters.there.iter().copied().min_by_key(|sid| reached_by(*sid).len())?;
    let cause = format!(
        "the voters run but are not connected: {} does not reach {}",
        voters.names(&[worst].into()),
        voters.names(&(&voters.there - &reached_by(worst)))
    );
    let step = "read in its log why; check the network and the firewalls between the election ports, and that the server.N lines and the \
                settings for TLS and SASL agree";
    Some((cause, step.to_owned()))
}

/// A voter takes no role while it cannot log, or has no room for its leader's tree.
fn full(voters: &Voters<'_>) -> Option<(String, String)> {
    let full = voters.that(|one| one.causes().any(|cause| cause == Cause::ExhaustedDisk));
    let able = &(&voters.there - &voters.that(abstains)) - &full;
    (!full.is_empty() && !voters.is_quorum(&able)).then(|| {
        let step =
            "delete other files there, run zebu purge, or enlarge the volumes; the servers then go on by themselves";
        (
            format!("voters have no room on their disks: {}", voters.names(&full)),
            step.to_owned(),
        )
    })
}

/// Finds voters that reject each other's histories.
fn rivals(voters: &Voters<'_>) -> Option<(String, String)> {
    // A single voter that disagrees may just wait for a damaged one, which reports only a rival of another ensemble.
    let damaged = voters.that(|one| readable(one).is_some());
    let disagreeing = voters.that(histories::disagrees);
    let are_several = (&disagreeing - &damaged).len() > 1;
    histories::standoff(voters).filter(|_| damaged.is_subset(&disagreeing) || are_several)
}

/// Finds emptied voters that wait for a missing one, because the others may lack its newest writes.
fn emptied(voters: &Voters<'_>) -> Option<(String, String)> {
    let (waiting, missing) = (voters.that(awaits_data), &voters.all - &voters.there);
    let able = &voters.there - &voters.that(abstains);
    let holders = &able - &waiting;
    if missing.is_empty() || !voters.is_quorum(&able) || voters.is_quorum(&holders) {
        return None;
    }
    let members = |sids: &BTreeSet<Sid>| Vec::from_iter(sids.iter().filter_map(|sid| voters.survey.member(*sid)));
    let zxid = |one: &&Seen| one.state.as_ref().and_then(|state| state.zxid);
    let survivor = members(&holders).into_iter().max_by_key(zxid)?;
    // Java has no such command, and the decision counts on any voter.
    let place = Some(survivor).filter(|one| one.state.is_some());
    let place = place.or_else(|| members(&waiting).first().copied())?;
    let cause = format!(
        "voters without data wait to hear all others: {}",
        voters.names(&waiting)
    );
    let last_resort = match ahead_of_candidates(voters) {
        Some(ahead) => rebuild_from(voters, ahead),
        None => format!(
            "{}if no backup is newer, go to {}, run zebu repair --accept-loss DATADIR, and restart it. Those writes are then \
             lost",
            check_of_observers(voters),
            place.server
        ),
    };
    let step = format!(
        "start {}, which may have writes that {} lacks. Only if that data is lost for good: {last_resort}",
        voters.names(&missing),
        survivor.server
    );
    Some((cause, step))
}

/// Finds the causes that lie in the members' data.
fn unable(voters: &Voters<'_>) -> Option<(String, String)> {
    let (abstaining, damaged) = (voters.that(abstains), voters.that(|one| readable(one).is_some()));
    let able = &voters.there - &abstaining;
    let empty = voters.that(is_empty);
    let cause = if !voters.is_quorum(&able) {
        let kinds = [("damaged data", &damaged), ("not ready", &(&abstaining - &damaged))];
        let kinds = kinds.iter().filter(|(_, sids)| !sids.is_empty());
        let kinds = Vec::from_iter(kinds.map(|(kind, sids)| format!("{kind}: {}", voters.names(sids))));
        format!(
            "{} of {} voters can vote; {}",
            able.len(),
            voters.all.len(),
            kinds.join("; ")
        )
    } else if able.is_subset(&empty) && able != voters.all {
        let others = voters.names(&(&voters.all - &able));
        format!("all voters that can vote are empty, and the data may be on {others}")
    } else {
        return None;
    };
    let (missing, unasked) = (&voters.all - &voters.there, &voters.there - &voters.that(|_| true));
    let answers = abstaining.iter().filter_map(|sid| voters.survey.member(*sid));
    let step = if !missing.is_empty() {
        // Empty voters that have never heard of data elect a leader without the others.
        let if_new = match voters.is_quorum(&able) {
            true => ". In a new ensemble, the logs say why the voters cannot reach each other's quorum ports",
            false => "",
        };
        format!(
            "start {}; only if that data is lost for good, follow docs/damage.md#lost-quorum{if_new}",
            voters.names(&missing)
        )
    } else if !unasked.is_empty() {
        format!(
            "ask again, and also name the client address of {}",
            voters.names(&unasked)
        )
    } else {
        // A voter of weight 0 cannot be elected, whatever it has accepted.
        let best = answers
            .rev()
            .max_by_key(|one| (readable(one).filter(|_| !is_weightless(one)), readable(one)))?;
        match (readable(best), ahead_of_candidates(voters)) {
            (Some(_), Some(ahead)) => format!("if no missing file can be put back, {}", rebuild_from(voters, ahead)),
            (Some(zxid), None) => format!(
                "{}if this lasts, dataDir and dataLogDir in zoo.cfg are right, no missing file can be put back \
                 and no backup is newer, go to {}, the damaged member that can read the most (up to {zxid:#x}), \
                 run zebu repair --accept-loss DATADIR, and restart it. Writes that no member can read are lost",
                check_of_observers(voters),
                best.server
            ),
            (None, _) => format!("follow what {} says: {}", best.server, best.reasons.first()?.text),
        }
    };
    Some((cause, step))
}

fn rebuild_from(voters: &Voters<'_>, (zxid, ahead): (u64, &Seen)) -> String {
    let is_voter = ahead.sid.is_some_and(|sid| voters.all.contains(&sid));
    format!(
        "rebuild the ensemble from the {} {}, which has more than any possible leader (up to {zxid:#x}): stop all members, \
         run zebu restore --from DATADIR --config ZOO_CFG there, and continue as in docs/damage.md#lost-quorum. If it was \
         left out of a restore, stop it instead, and ask again",
        if is_voter { "voter" } else { "observer" },
        ahead.server
    )
}

/// Empty voters wait for one with data, even if that one cannot be elected.
fn weightless(voters: &Voters<'_>) -> Option<(String, String)> {
    let with_data = &voters.all - &voters.that(is_empty);
    let weightless = voters.that(is_weightless);
    (!with_data.is_empty() && with_data.is_subset(&weightless)).then(|| {
        let names = voters.names(&with_data);
        let cause = format!("only voters of weight 0 have data, and these cannot be elected: {names}");
        let step = "rebuild the ensemble from their data, as in docs/damage.md#lost-quorum";
        (cause, step.to_owned())
    })
}

/// Finds voters with another problem of their own, such as a volume that has gone.
fn unwell(voters: &Voters<'_>) -> Option<(String, String)> {
    let unwell = voters.that(|one| one.reasons.iter().any(|reason| reason.level <= Level::Problem));
    let first = unwell.iter().find_map(|sid| voters.survey.member(*sid))?;
    let step = format!("follow what {} says: {}", first.server, first.reasons.first()?.text);
    (!voters.is_quorum(&(&voters.there - &unwell)))
        .then(|| (format!("voters are unwell: {}", voters.names(&unwell)), step))
}

fn is_weightless(one: &Seen) -> bool {
    one.state.as_ref().is_some_and(|state| state.weight == Some(0))
}

/// Returns the observer or voter of weight 0 with the longest history, if no member that may lead can read as much.
fn ahead_of_candidates<'a>(voters: &Voters<'a>) -> Option<(u64, &'a Seen)> {
    let may_lead = |one: &Seen| one.sid.is_some_and(|sid| voters.all.contains(&sid)) && !is_weightless(one);
    // An observer without a log reports no zxid, and one that is not ready may have another history.
    let intact = |one: &Seen| one.state.as_ref()?.zxid.filter(|_| may_lead(one) || !abstains(one));
    let ends = voters
        .survey
        .seen
        .iter()
        .filter_map(|one| Some((readable(one).or_else(|| intact(one))?, one)));
    ends.max_by_key(|(zxid, one)| (*zxid, may_lead(one)))
        .filter(|(_, one)| !may_lead(one))
}

/// Returns the advice to check observers before a loss is accepted. Empty if every observer has reported its state.
fn check_of_observers(voters: &Voters<'_>) -> String {
    let members = &voters.survey.list.members;
    let is_unheard = |sid: &Sid| voters.survey.member(*sid).is_none_or(|one| one.state.is_none());
    let unheard = &BTreeSet::from_iter(members.keys().copied().filter(is_unheard)) - &voters.all;
    let names = match (unheard.is_empty(), members.is_empty()) {
        (false, _) => voters.names(&unheard),
        (true, true) => "if there are any".to_owned(),
        (true, false) => return String::new(),
    };
    format!(
        "observers may have more ({names}): start them, and ask again with their client addresses, or look at their data \
         with zebu shell --from. If they do not, and "
    )
}

fn is_empty(one: &Seen) -> bool {
    // An ensemble that has served only locks has no more znodes than a new one.
    let is_new = |state: &State| state.data.as_ref().is_none_or(|data| data.is_blank);
    (one.state.as_ref()).is_some_and(|state| state.nodes == Some(BUILT_IN_ZNODES) && is_new(state))
}

fn awaits_data(one: &Seen) -> bool {
    one.state.as_ref().is_some_and(|state| state.awaits_data)
}

fn abstains(one: &Seen) -> bool {
    one.reasons.iter().any(|reason| reason.level == Level::NotReady)
}

/// Returns the last zxid that a damaged member can read.
fn readable(one: &Seen) -> Option<u64> {
    one.causes().find_map(|cause| match cause {
        Cause::Damaged(readable) => Some(readable),
        _ => None,
    })
}
