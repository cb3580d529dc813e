//! What copies, imports and restores say where they cannot make the target like the source, or cannot know.

use std::collections::HashSet;

use zebu_proto::ErrorCode;

use super::{Action, Number, Plan, Rise, Way};

/// How many numbers a message names.
const NAMED_MAX: usize = 5;

/// Follows every advice to repeat a copy. A target does not show whether a missing node was never written or has been
/// deleted since, so only the user can tell whether a repetition is safe.
pub const PRICE: &str = "First stop the clients of the target, and check what they have done there: a repetition brings back the znodes that they have deleted, and an overwrite replaces what they have written";

/// Returns the warnings about a plan that has been carried out.
pub fn of(plan: &Plan) -> impl Iterator<Item = String> {
    let warnings = [
        named(plan.repeated_creates()).map(|named| format!("these znodes were missing after a transaction without an answer, and were sent again: {named}. If a client deleted one in between, it is back")),
        named(plan.unverified_creates()).map(|named| format!("these znodes exist after a transaction without an answer, but cannot be read: {named}. If another client created one in between, it has that client's data")),
        named(plan.masked()).map(|named| format!("the server hides the password hashes in the ACLs of these znodes, so they may differ from the source: {named}. A login with the admin permission can compare them")),
        named(plan.blocked()).map(|named| format!("these znodes are NOT written, because they are ephemeral in the target or lie below such a znode: {named}")),
        named(plan.of_other_kind()).map(|named| format!("these existing znodes keep their kind (ordinary, container or TTL), which is not that of the source: {named}")),
        named(plan.possible_loans()).map(|named| format!("the ACL of these kept znodes has a cdwa entry that the source lacks: {named}. If an unfinished run has created them, remove that entry with setAcl once all is written")),
    ];
    warnings.into_iter().flatten()
}

fn named<'a>(paths: impl Iterator<Item = &'a str>) -> Option<String> {
    let paths = Vec::from_iter(paths);
    (!paths.is_empty()).then(|| first_few(paths.iter().map(|path| (*path).to_owned()), paths.len()))
}

/// Says which numbers stay lower than in the source, if any do.
pub fn not_kept(plan: &Plan) -> Option<String> {
    let left = listed(plan, |rise| !rise.is_planned())?;
    Some(format!("sequence counters or versions are not kept: {left}"))
}

/// Names the existing nodes that have never had a child, and will look as if they had lost all. No client can tell
/// whether they are containers.
pub fn first_use(plan: &Plan) -> Option<String> {
    let is_first = |rise: &Rise| rise.number == Number::Counter && rise.from == 0 && rise.is_planned();
    let raised: HashSet<_> = largest(plan, is_first).into_iter().map(|(path, _)| path).collect();
    let existing = plan
        .changes()
        .filter(|change| change.action != Action::Create && raised.contains(change.path));
    let paths = Vec::from_iter(existing.map(|change| change.path.to_owned()));
    let named = first_few(paths.iter().cloned(), paths.len());
    (!paths.is_empty()).then(|| format!("these znodes get a sequence counter but no child, so the server will soon remove those that are containers: {named}"))
}

/// Returns the rises for which `is_chosen` holds, the largest first.
pub fn largest(plan: &Plan, is_chosen: impl Fn(&Rise) -> bool) -> Vec<(&str, &Rise)> {
    let mut rises: Vec<_> = plan.rises().filter(|(_, rise)| is_chosen(rise)).collect();
    rises.sort_by_key(|(_, rise)| std::cmp::Reverse(rise.steps()));
    rises
}

/// Returns what people call a number.
pub const fn name(number: Number) -> &'static str {
    match number {
        Number::Counter => "next sequence number",
        Number::Version => "version",
    }
}

/// Joins the first of `count` entries, and says how many more there are.
pub fn first_few(entries: impl Iterator<Item = String>, count: usize) -> String {
    let named = entries.take(NAMED_MAX).collect::<Vec<_>>().join(", ");
    match count.saturating_sub(NAMED_MAX) {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}

/// Names the first of the rises for which `is_chosen` holds, each with the reason why it is left out.
pub fn listed(plan: &Plan, is_chosen: impl Fn(&Rise) -> bool) -> Option<String> {
    let rises = largest(plan, is_chosen);
    let entries = rises.iter().map(|(path, rise)| {
        let reason = match rise.way {
            Way::Refused(ErrorCode::NoAuth) => "; its ACL forbids the writes",
            Way::Refused(ErrorCode::QuotaExceeded) => "; its quota is used up",
            Way::Refused(_) => "; the counter has overflowed",
            Way::Spared => "; the server would remove a container with its data, so that takes --counters raise",
            Way::AtOnce | Way::InSteps | Way::Left => "",
        };
        let (name, Rise { from, to, .. }) = (name(rise.number), rise);
        format!("{path} ({name} {from} instead of {to}{reason})")
    });
    (!rises.is_empty()).then(|| first_few(entries, rises.len()))
}
