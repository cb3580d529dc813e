//! Shows the sides when members have different histories. Only the operator knows which is right, unless one is blank.

use std::collections::BTreeSet;

use jiff::tz::TimeZone;
use zebu_client::control::Data;
use zebu_client::ensemble::{Seen, Survey};
use zebu_client::words::{Cause, clean};

use super::voters::Voters;
use crate::common::date::moment;

pub(super) fn disagrees(one: &Seen) -> bool {
    one.causes().any(|cause| cause == Cause::OtherHistory)
}

fn data(one: &Seen) -> Option<&Data> {
    one.state.as_ref()?.data.as_ref()
}

fn is_damaged(one: &Seen) -> bool {
    one.causes().any(|cause| matches!(cause, Cause::Damaged(_)))
}

fn is_blank(one: &Seen) -> bool {
    data(one).is_some_and(|data| data.is_blank) && !is_damaged(one)
}

fn holdings(one: &Seen) -> String {
    let nodes = one.state.as_ref().and_then(|state| state.nodes);
    let nodes = nodes.or_else(|| one.served.as_ref().ok()?.nodes);
    match (data(one), nodes) {
        _ if is_damaged(one) => "has damaged files".to_owned(),
        (Some(Data { is_blank: true, .. }), _) => "has a blank tree".to_owned(),
        (
            Some(Data {
                znodes,
                last_write_ms: Some(ms),
                ..
            }),
            _,
        ) => {
            format!(
                "has {znodes} znodes, last written at {}",
                moment(*ms, &TimeZone::system())
            )
        }
        (Some(&Data { znodes, .. }), _) | (None, Some(znodes)) => format!("has {znodes} znodes"),
        (None, None) => "does not tell what it has".to_owned(),
    }
}

/// Returns whether the first problem compares the histories in place of each server's own advice, which names only its side.
pub(super) fn are_sides_shown(survey: &Survey, lacks_quorum: bool) -> bool {
    let voters = Voters::of(survey);
    // A voter that was not asked may serve.
    let are_all_asked = !voters.there.is_empty() && voters.there == voters.that(|_| true);
    survey.seen.iter().any(Seen::is_up) || lacks_quorum && are_all_asked
}

/// Compares the members that stay out with the quorum that serves.
pub(super) fn beside_quorum(survey: &Survey) -> Option<String> {
    let serving = survey.leader().or_else(|| survey.seen.iter().find(|one| one.is_up()))?;
    let outside = || survey.seen.iter().filter(|one| disagrees(one));
    let sides = Vec::from_iter(outside().map(|one| format!("{} stays out, and {}", one.server, holdings(one))));
    let advice = outside().flat_map(|one| {
        let reasons = one.reasons.iter().filter(|reason| reason.cause == Cause::OtherHistory);
        reasons.map(|reason| format!(". {} says: {}", one.server, reason.text))
    });
    (!sides.is_empty()).then(|| {
        let (quorum, sides, advice) = (holdings(serving), sides.join("; "), String::from_iter(advice));
        let cause = match is_blank(serving) || outside().all(is_blank) {
            true => "a member has not taken the data of the others",
            false => "the members have different histories",
        };
        format!("{cause}: the quorum that serves {quorum}; {sides}. See docs/identity.md{advice}")
    })
}

/// Returns the cause and the next step if no server leads because the voters reject each other's histories.
pub(super) fn standoff(voters: &Voters<'_>) -> Option<(String, String)> {
    if voters.that(disagrees).is_empty() {
        return None;
    }
    let answers = Vec::from_iter(
        voters
            .there
            .iter()
            .filter_map(|sid| Some((voters.names(&[*sid].into()), voters.survey.member(*sid)?))),
    );
    let sides = Vec::from_iter(answers.iter().map(|(name, one)| format!("{name} {}", holdings(one))));
    let cause = format!(
        "the voters have different histories, as after one has run standalone or was restored: {}",
        sides.join("; ")
    );
    let command = |(_, one): &(String, &Seen)| {
        let value = clean(data(one)?.set_aside.as_deref()?);
        Some(format!("on {}, zebu repair --set-aside {value} DATADIR", one.server))
    };
    let with_data = answers.iter().filter(|(_, one)| !is_blank(one));
    // The only data in sight is never offered up. Its rival is on a voter that does not run.
    let has_choice = with_data.clone().count() > 1;
    let commands = Vec::from_iter(with_data.clone().filter(|_| has_choice).filter_map(command));
    let mut steps = Vec::new();
    let missing: BTreeSet<_> = &voters.all - &voters.there;
    if !missing.is_empty() {
        steps.push(format!(
            "start {}, which may have other data; if it is gone for good, restart the others",
            voters.names(&missing)
        ));
    }
    // Each server offers its value in its own time. An operator who saw only some would take them for a recommendation.
    let has_offer = |side: &Seen| (answers.iter()).any(|it| holdings(it.1) == holdings(side) && command(it).is_some());
    let lacks_offer = |(_, one): &(String, &Seen)| data(one).is_some() && !is_damaged(one) && !has_offer(one);
    if has_choice && with_data.clone().any(lacks_offer) {
        steps.push("ask again in some seconds, when each side has named the command that gives its data up".to_owned());
    } else if !commands.is_empty() {
        let commands = commands.join("; ");
        steps.push(format!(
            "choose whose data to keep. On each voter with other data, run its command and restart it: {commands}"
        ));
    }
    if let Some((_, one)) = with_data
        .filter(|_| !has_choice && missing.is_empty())
        .find(|(_, one)| is_damaged(one))
    {
        steps.push(format!(
            "only {} has data left. If no missing file can be put back and no backup is newer, run zebu repair --accept-loss DATADIR \
             there, and restart it. Writes that it cannot read are lost",
            one.server
        ));
    }
    // Java has no such command.
    if answers.iter().any(|(_, one)| data(one).is_none()) {
        steps.push(
            "to give up the data of a voter that has no command, rebuild the ensemble as in docs/damage.md#lost-quorum"
                .to_owned(),
        );
    }
    steps.push("see docs/identity.md".to_owned());
    Some((cause, steps.join("; ")))
}
