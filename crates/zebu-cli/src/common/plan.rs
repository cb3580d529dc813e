//! Shows the plan of `restore --path` or `import`, as text or as JSON.

use std::io::{self, Write};

use serde_json::{Value as Json, json};
use zebu_client::subtree::{Action, Number, Plan, Rise, Way, cautions};

use super::text::one_line;

/// Prints the changes of a dry run, or the nodes that still differ after the work. The last line has the totals.
pub(crate) fn print(plan: &Plan, is_dry_run: bool, out: &mut dyn Write) -> io::Result<()> {
    for change in plan.changes() {
        let remark = match change.action {
            Action::Kept => "  (differs; --overwrite changes it)",
            Action::Unreadable => "  (cannot be read)",
            // After the work, only the nodes that still differ need attention.
            _ if !is_dry_run => continue,
            Action::Same => continue,
            Action::Create => "",
            Action::Update { acl: false, .. } => "  (data)",
            Action::Update { data: false, .. } => "  (ACL)",
            Action::Update { .. } => "  (data and ACL)",
            Action::Ephemeral => "  (ephemeral)",
        };
        writeln!(out, "{:<6}  {}{remark}", verb(change.action), one_line(change.path))?;
    }
    // A version is worth a line only if it takes many writes.
    let is_shown = |rise: &Rise| rise.is_planned() && (rise.number == Number::Counter || rise.way == Way::InSteps);
    for (path, rise) in cautions::largest(plan, |rise| is_dry_run && is_shown(rise)) {
        let (name, steps) = (cautions::name(rise.number), rise.steps());
        writeln!(out, "raise   {}  ({name}, by {steps})", one_line(path))?;
    }
    let done = plan.summary();
    writeln!(
        out,
        "{}: {} created, {} updated, {} already equal, {} different and kept, {}{} ephemeral and skipped.",
        if is_dry_run {
            "Dry run, nothing was changed. Nodes that would be"
        } else {
            "Nodes"
        },
        done.created,
        done.updated,
        done.same,
        done.kept,
        match done.unreadable {
            0 => String::new(),
            count => format!("{count} unreadable and kept, "),
        },
        done.ephemeral,
    )
}

/// Adds the plan to a report.
pub(crate) fn with_plan(mut report: Json, plan: &Plan) -> Json {
    let done = plan.summary();
    report["nodes"] = json!({ "created": done.created, "updated": done.updated, "same": done.same, "kept": done.kept, "ephemeral": done.ephemeral });
    if done.unreadable > 0 {
        report["nodes"]["unreadable"] = json!(done.unreadable);
    }
    for (key, number) in [("counters", Number::Counter), ("versions", Number::Version)] {
        let entry = |(path, rise): (&str, &Rise)| json!({ "path": path, "steps": rise.steps(), "atOnce": rise.way == Way::AtOnce });
        let planned = cautions::largest(plan, |rise| rise.is_planned() && rise.number == number);
        report[key] = planned.into_iter().map(entry).collect();
    }
    report["notKept"] = cautions::largest(plan, |rise| !rise.is_planned())
        .into_iter()
        .map(|(path, rise)| json!({ "path": path, "number": if rise.number == Number::Counter { "counter" } else { "version" }, "is": rise.from, "was": rise.to }))
        .collect();
    report["lostEphemerals"] = plan
        .lost_ephemerals()
        .map(|(path, session)| json!({ "path": path, "session": session.to_string() }))
        .collect();
    let changes = plan.changes().filter(|change| change.action != Action::Same);
    report["changes"] = changes
        .map(|change| json!({ "action": verb(change.action), "path": change.path }))
        .collect();
    report
}

const fn verb(action: Action) -> &'static str {
    match action {
        Action::Create => "create",
        Action::Update { .. } => "update",
        Action::Same | Action::Kept | Action::Unreadable => "keep",
        Action::Ephemeral => "skip",
    }
}
