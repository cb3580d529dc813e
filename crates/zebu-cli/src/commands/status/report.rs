//! Formats the result of `zebu status` as a table or as JSON.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::net::IpAddr;

use serde_json::{Value, json};
use zebu_client::Server;
use zebu_client::ensemble::{Seen, Survey, client_of};
use zebu_client::words::{Mode, Refusal, Zxid};

use crate::common::json::escaped;
use crate::common::size::size;
use crate::common::text::table;
use crate::common::verdict::{self, Verdict, trees};

/// The table's column headings.
const HEADS: [&str; 9] = [
    "SERVER", "ID", "MODE", "VERSION", "ZXID", "LAG", "DIGEST", "CLIENTS", "SIZE",
];
/// If the table is wider, it leaves out the domains of the servers.
const COLUMNS_MAX: usize = 100;

/// The responses from all queried servers, and the problems found in them.
#[derive(Debug)]
pub(crate) struct Report {
    survey: Survey,
    verdict: Verdict,
    /// The leader's zxid when it was first queried.
    target: Option<Zxid>,
}

impl Report {
    /// Analyzes the servers' responses. `target` is the zxid that the leader reported when it was first queried; the
    /// other servers are expected to reach it.
    pub(crate) fn new(survey: Survey, target: Option<Zxid>) -> Self {
        let verdict = verdict::judge(&survey, target);
        Self {
            survey,
            verdict,
            target,
        }
    }

    pub(crate) fn with_warning(mut self, warning: Option<String>) -> Self {
        self.verdict.warnings.extend(warning);
        self
    }

    /// Returns whether no problems were found.
    pub(crate) fn is_healthy(&self) -> bool {
        self.verdict.problems.is_empty()
    }

    /// Formats the result as a table, followed by one line for each note and problem.
    pub(crate) fn text(&self) -> String {
        let mut rows = vec![HEADS.map(str::to_owned)];
        rows.extend(self.survey.seen.iter().map(|one| self.row(one)));
        if table(&rows).lines().any(|line| line.chars().count() > COLUMNS_MAX) {
            let short = Vec::from_iter(self.survey.seen.iter().map(|one| without_domain(&one.server)));
            if BTreeSet::from_iter(&short).len() == short.len() {
                rows[1..].iter_mut().zip(short).for_each(|(row, name)| row[0] = name);
            }
        }
        // An outage comes before the table.
        let (first, problems) = self.verdict.problems.split_at(self.verdict.lacks_quorum.into());
        let mut text = String::from_iter(first.iter().map(|problem| format!("problem: {problem}\n"))) + &table(&rows);
        if !self.survey.list.members.is_empty() {
            let voters = self.survey.list.participants().count();
            let observers = self.survey.list.observers().count();
            // Writing to a string cannot fail.
            let _ = writeln!(
                text,
                "list of servers {}: {voters} with a vote, {observers} without",
                self.survey.list.version
            );
        }
        for note in &self.verdict.notes {
            let _ = writeln!(text, "note: {note}");
        }
        for warning in &self.verdict.warnings {
            let _ = writeln!(text, "warning: {warning}");
        }
        for problem in problems {
            let _ = writeln!(text, "problem: {problem}");
        }
        if self.is_healthy() {
            text.push_str(match self.verdict.is_partial || self.verdict.has_uncompared_tree {
                _ if !self.verdict.warnings.is_empty() => "no problems, but warnings\n",
                true => "all queried servers are well\n",
                false => "all is well\n",
            });
        }
        text
    }

    fn row(&self, one: &Seen) -> [String; HEADS.len()] {
        let sid = one.sid.map_or("-".to_owned(), |sid| sid.to_string());
        let none = || "-".to_owned();
        match &one.served {
            Err(refusal) => {
                let mut row = HEADS.map(|_| none());
                row[0] = one.server.to_string();
                row[1] = sid;
                row[2] = what(refusal).to_owned();
                row
            }
            Ok(served) => [
                one.server.to_string(),
                sid,
                served.mode.name().to_owned(),
                served.version.clone(),
                served.zxid.to_string(),
                self.lag(served.zxid).map_or_else(none, |lag| lag.to_string()),
                match self.compared(one) {
                    None => none(),
                    Some((_, true)) => "equal".to_owned(),
                    Some((_, false)) => "DIFFERENT".to_owned(),
                },
                served.connections.to_string(),
                one.monitored
                    .as_ref()
                    .ok()
                    .and_then(|monitored| monitored.data_bytes)
                    .map_or_else(none, size),
            ],
        }
    }

    /// Formats the result as one JSON document. Zxids are hexadecimal strings, as in the output of `zebu shell`.
    pub(crate) fn json(&self) -> String {
        let servers: Vec<Value> = self.survey.seen.iter().map(|one| self.server(one)).collect();
        let members = self.survey.list.members.iter().map(|(sid, member)| {
            let client = client_of(&self.survey.list, *sid).map(|server| server.to_string());
            json!({ "id": sid.0, "role": member.role.name(), "client": client })
        });
        let document = json!({
            "ok": self.is_healthy(),
            "servers": servers,
            "list": {
                "version": self.survey.list.version.to_string(),
                "members": members.collect::<Vec<_>>(),
            },
            "problems": self.verdict.problems,
            "warnings": self.verdict.warnings,
            "partial": self.verdict.is_partial,
            "notes": self.verdict.notes,
        });
        escaped(format_args!("{document:#}\n"))
    }

    fn server(&self, one: &Seen) -> Value {
        let id = one.sid.map(|sid| sid.0);
        let served = match &one.served {
            Err(refusal) => {
                return json!({ "server": one.server.to_string(), "id": id, "mode": null, "state": what(refusal) });
            }
            Ok(served) => served,
        };
        let monitored = one.monitored.as_ref().ok();
        let compared = self.compared(one);
        json!({
            "server": one.server.to_string(),
            "id": id,
            "mode": served.mode.name(),
            "state": "serving",
            "version": served.version,
            "epoch": served.zxid.epoch(),
            "zxid": served.zxid.to_string(),
            "syncedFollowers": self.synced(one).map(|(voters, _)| voters),
            "syncedObservers": self.synced(one).map(|(_, observers)| observers),
            "digestMismatches": monitored.and_then(|monitored| monitored.digest_mismatches),
            "digestComparedAt": compared.map(|(zxid, _)| zxid.to_string()),
            "digestEqual": compared.map(|(_, is_equal)| is_equal),
            "connections": served.connections,
            "outstanding": served.outstanding,
            "nodes": served.nodes,
            "dataBytes": monitored.and_then(|monitored| monitored.data_bytes),
            "lag": self.lag(served.zxid),
        })
    }

    /// Returns the leader's counts of synced voting followers and synced observers, in that order. Returns `None` if
    /// the given server is not the leader or did not report the counts.
    fn synced(&self, one: &Seen) -> Option<(u64, u64)> {
        let monitored = one.monitored.as_ref().ok()?;
        let leads = one.served.as_ref().is_ok_and(|served| served.mode == Mode::Leader);
        leads.then_some((monitored.synced_voters?, monitored.synced_observers.unwrap_or(0)))
    }

    /// Returns how many transactions a server at `zxid` is behind the leader, using the leader's zxid from the time it
    /// was first queried. Returns `None` if there is no leader, or if `zxid` is from an earlier epoch.
    fn lag(&self, zxid: Zxid) -> Option<u64> {
        let target = self.target?;
        let is_comparable = zxid >= target || zxid.epoch() == target.epoch();
        is_comparable.then(|| target.0.saturating_sub(zxid.0))
    }

    /// Compares this server's tree digest (checksum) with the leader's, at the latest transaction for which both have
    /// one. Returns that transaction's zxid and whether the digests match.
    fn compared(&self, one: &Seen) -> Option<(Zxid, bool)> {
        let (leader, _) = verdict::leader(&self.survey.seen)?;
        trees::compared(leader, one)
    }
}

fn without_domain(server: &Server) -> String {
    match server.host().split_once('.') {
        Some((name, _)) if server.host().parse::<IpAddr>().is_err() => format!("{name}:{}", server.port()),
        _ => server.to_string(),
    }
}

const fn what(refusal: &Refusal) -> &'static str {
    match refusal {
        Refusal::Silent(_) => "no answer",
        Refusal::NotServing => "not serving",
        Refusal::NotAllowed => "not allowed",
        Refusal::Nonsense(_) => "no ZooKeeper",
    }
}
