//! `zebu doctor` findings, and their text and JSON output.

use std::fmt::Write as _;

use serde_json::json;

use crate::common::json::escaped;
use crate::common::text::one_line;

/// How serious a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Severity {
    /// The check found nothing wrong.
    Good,
    /// Something the user should know.
    Note,
    /// The server works, but may fail or slow down later.
    Warning,
    /// A finding that prevents startup, causes incorrect behaviour or risks data loss.
    Problem,
}

impl Severity {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Good => "ok",
            Self::Note => "note",
            Self::Warning => "warning",
            Self::Problem => "problem",
        }
    }
}

/// The result of a single check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Finding {
    pub(super) severity: Severity,
    /// The area that was checked, for example `disk`.
    pub(super) area: &'static str,
    /// What was found.
    pub(super) fact: String,
    /// What the finding means and what to do about it. Empty if no action is needed.
    pub(super) advice: String,
}

/// All findings so far.
#[derive(Debug, Default)]
pub(super) struct Findings(pub(super) Vec<Finding>);

impl Findings {
    pub(super) fn good(&mut self, area: &'static str, fact: impl Into<String>) {
        self.add(Severity::Good, area, fact, "");
    }

    pub(super) fn note(&mut self, area: &'static str, fact: impl Into<String>, advice: &str) {
        self.add(Severity::Note, area, fact, advice);
    }

    pub(super) fn warning(&mut self, area: &'static str, fact: impl Into<String>, advice: &str) {
        self.add(Severity::Warning, area, fact, advice);
    }

    pub(super) fn problem(&mut self, area: &'static str, fact: impl Into<String>, advice: &str) {
        self.add(Severity::Problem, area, fact, advice);
    }

    pub(super) fn add(&mut self, severity: Severity, area: &'static str, fact: impl Into<String>, advice: &str) {
        self.0.push(Finding {
            severity,
            area,
            fact: one_line(&fact.into()),
            advice: one_line(advice),
        });
    }

    /// Returns the highest severity among the findings.
    pub(super) fn worst(&self) -> Severity {
        let severities = self.0.iter().map(|finding| finding.severity);
        severities.max().unwrap_or(Severity::Good)
    }

    fn shown(&self, is_quiet: bool) -> impl Iterator<Item = &Finding> {
        let findings = self.0.iter();
        findings.filter(move |finding| !is_quiet || finding.severity >= Severity::Warning)
    }

    /// Formats each finding as one line, followed by a line of advice if it has any.
    pub(super) fn text(&self, is_quiet: bool) -> String {
        let mut text = String::new();
        for finding in self.shown(is_quiet) {
            // Writing to a string cannot fail.
            let _ = writeln!(
                text,
                "{:<8} {}: {}",
                finding.severity.name(),
                finding.area,
                finding.fact
            );
            if !finding.advice.is_empty() {
                let _ = writeln!(text, "         {}", finding.advice);
            }
        }
        text.push_str(match self.worst() {
            Severity::Problem => "problems were found\n",
            Severity::Warning => "no problems, but warnings\n",
            Severity::Note | Severity::Good => "no problems were found\n",
        });
        text
    }

    pub(super) fn json(&self, is_quiet: bool) -> String {
        let findings = self.shown(is_quiet).map(|finding| {
            json!({
                "severity": finding.severity.name(),
                "area": finding.area,
                "fact": finding.fact,
                "advice": Some(&finding.advice).filter(|advice| !advice.is_empty()),
            })
        });
        let document = json!({
            "worst": self.worst().name(),
            "findings": findings.collect::<Vec<_>>(),
        });
        escaped(format_args!("{document:#}\n"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_and_json_have_the_same_findings() {
        let mut findings = Findings::default();
        findings.good("clock", "set by chronyd");
        findings.warning("disk", "slow\u{1b}[2J", "use another one");
        let text = "ok       clock: set by chronyd\nwarning  disk: slow\\u{1b}[2J\n         use another one\n\
                    no problems, but warnings\n";
        assert_eq!(findings.text(false), text);
        assert_eq!(one_line("/ä\u{202e}b"), "/ä\\u{202e}b");
        assert_eq!(findings.text(true), text.split_once('\n').unwrap().1);
        let json: serde_json::Value = serde_json::from_str(&findings.json(true)).unwrap();
        assert_eq!(json["worst"], "warning");
        assert_eq!(json["findings"].as_array().unwrap().len(), 1);
        assert_eq!(json["findings"][0]["advice"], "use another one");
    }
}
