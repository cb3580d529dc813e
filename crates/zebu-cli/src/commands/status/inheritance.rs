//! Finds the voters that lack `acl.inherit`.

use zebu_client::control::GetState;
use zebu_client::ensemble::{Ask, Seen, in_parallel};
use zebu_client::words::{Mode, Product};

/// Returns a warning if some voters have the setting and others lack it. Only the leader's setting counts, so the difference
/// would otherwise show after an election, as open znodes.
pub(super) fn warning(ask: &Ask, seen: &[Seen]) -> Option<String> {
    let voters = seen
        .iter()
        .filter(|one| matches!(one.mode(), Some(Mode::Leader | Mode::Follower)));
    let answers = in_parallel(voters, |one| match &one.state {
        Some(state) => Some((one, state.inherits_acls)),
        None if one.runs(Product::Zebu) => Some((one, ask.call(&one.server, &GetState).ok()?.inherits_acls)),
        None => Some((one, false)),
    });
    let (having, lacking): (Vec<_>, Vec<_>) = answers.into_iter().flatten().partition(|(_, inherits)| *inherits);
    let names = Vec::from_iter(lacking.iter().map(|(one, _)| one.server.to_string())).join(", ");
    (!having.is_empty() && !lacking.is_empty()).then(|| {
        format!("acl.inherit=true is missing at {names}, so new znodes are open while such a server leads: set it on all voters, and replace Java servers")
    })
}
