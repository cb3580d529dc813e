//! Names the nodes, requests and replies that are near or above a limit, as zebu servers report them.

use std::collections::BTreeSet;

use zebu_client::control::{GetCulprits, WithAuth};
use zebu_client::ensemble::{Ask, Seen, in_parallel};
use zebu_client::words::Product;

use super::finding::{Findings, Severity};

const AREA: &str = "limits";

/// `auth` is the user's login for the scheme `digest`.
pub(super) fn examine(ask: &Ask, auth: Option<&str>, seen: &[Seen], findings: &mut Findings) {
    let request = &GetCulprits;
    // Java logs a warning for each control request.
    let asked = seen.iter().filter(|one| one.runs(Product::Zebu));
    let answers = in_parallel(asked, |one| {
        let answer = ask.call_with_login(&one.server, &WithAuth { auth, request });
        Some((&one.server, answer.ok()?.culprits))
    });
    let answers: Vec<_> = answers.into_iter().flatten().collect();
    let mut named = BTreeSet::new();
    for (server, culprits) in &answers {
        for (at, culprit) in culprits.iter().enumerate() {
            // All members have the same nodes, but their own clients.
            let is_of_client = matches!(culprit.kind.as_str(), "request" | "reply");
            // Hidden nodes differ only in their value, and in their place among those with that value.
            let alike = culprits[..at]
                .iter()
                .filter(|other| other.path.is_none() && (&other.kind, other.value) == (&culprit.kind, culprit.value));
            let unnamed = culprit.path.is_none().then(|| (culprit.value, alike.count()));
            if !is_of_client && !named.insert((&culprit.kind, &culprit.path, unnamed)) {
                continue;
            }
            let subject = match &culprit.path {
                Some(path) if is_of_client => format!("{path} at {server}"),
                Some(path) => path.clone(),
                None if culprit.kind == "quota" => "a path that you may not see".to_owned(),
                None if culprit.is_hidden => format!("a path that you may not see, named in the log of {server}"),
                None => server.to_string(),
            };
            let severity = if culprit.is_note {
                Severity::Note
            } else {
                Severity::Warning
            };
            findings.add(severity, AREA, format!("{subject}: {}", culprit.text), &culprit.remedy);
        }
    }
    if !answers.is_empty() && answers.iter().all(|(_, culprits)| culprits.is_empty()) {
        findings.good(AREA, "no znode, list, counter or version is near its limit");
    }
}
