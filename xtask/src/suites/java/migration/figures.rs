//! Builds a table showing how each migration step affected clients.

use std::collections::BTreeMap;
use std::time::Duration;

use zebu_testkit::history::Record;

/// One step of a migration: a server is stopped and restarted, possibly switching between Java and zebu.
#[derive(Clone, Debug)]
pub(super) struct Step {
    /// Description of the step.
    pub(super) what: String,
    /// Whether the server was the leader.
    pub(super) led: bool,
    /// Time from the stop signal until the server is back and clients have made progress.
    pub(super) span: Span,
    /// Time from the stop signal until the server process exited.
    pub(super) stopping: Duration,
    /// Time from the restart until all members were synchronized and serving clients.
    pub(super) coming_back: Duration,
}

/// A time span. Its endpoints are in nanoseconds, on the clock that timestamps the clients' operations.
#[derive(Clone, Copy, Debug)]
pub(super) struct Span {
    /// Start of the period.
    pub(super) begin_ns: u64,
    /// End of the period.
    pub(super) end_ns: u64,
}

/// How a migration step affected clients.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Effect {
    /// Longest period in which no client had a write acknowledged.
    pub(super) gap: Duration,
    /// Longest period that any one client went without a reply.
    pub(super) gap_of_one: Duration,
    /// Maximum number of connections that a single client lost.
    pub(super) lost_by_one: usize,
    /// Total number of connections that the clients lost.
    pub(super) lost: usize,
}

impl Span {
    /// Returns how long clients were interrupted during this time span, and how many connections they lost. Only the
    /// clients numbered 1 to `clients` are counted.
    pub(super) fn effect(&self, records: &[Record], clients: usize) -> Effect {
        let mut written = Vec::new();
        let mut answered: BTreeMap<u32, Vec<u64>> = BTreeMap::new();
        let mut lost: BTreeMap<u32, usize> = BTreeMap::new();
        let mut connections: BTreeMap<u32, u32> = BTreeMap::new();
        let is_counted = |record: &&Record| (1..=clients).contains(&(record.client as usize));
        for record in records.iter().filter(is_counted) {
            if record.request.is_write() && record.outcome.is_done() {
                written.push(record.returned_ns);
            }
            if record.outcome.zxid().is_some() {
                answered.entry(record.client).or_default().push(record.returned_ns);
            }
            let last = connections.insert(record.client, record.connection);
            if last.is_some_and(|last| last != record.connection) && self.contains(record.sent_ns) {
                *lost.entry(record.client).or_default() += 1;
            }
        }
        written.sort_unstable();
        Effect {
            gap: self.longest_gap(&written),
            gap_of_one: answered
                .values()
                .map(|times| self.longest_gap(times))
                .max()
                .unwrap_or_default(),
            lost_by_one: lost.values().copied().max().unwrap_or(0),
            lost: lost.values().sum(),
        }
    }

    fn contains(&self, time_ns: u64) -> bool {
        (self.begin_ns..=self.end_ns).contains(&time_ns)
    }

    /// Returns the longest gap between consecutive timestamps in `times`, which must be sorted. A gap counts only if it
    /// ends between `begin_ns` and `end_ns`.
    fn longest_gap(&self, times: &[u64]) -> Duration {
        let pairs = times.windows(2).filter(|pair| self.contains(pair[1]));
        Duration::from_nanos(pairs.map(|pair| pair[1] - pair[0]).max().unwrap_or(0))
    }
}

/// Formats the steps as a Markdown table.
pub(super) fn table(steps: &[(&Step, Effect)], clients: usize) -> String {
    let mut text = format!(
        "| Step | Its role | Stopped after ms | Back after ms | No write by anyone ms | No answer to one client ms | \
         Reconnects of one client, of all {clients} |\n|---|---|---|---|---|---|---|\n"
    );
    for (step, effect) in steps {
        text.push_str(&format!(
            "| {} | {} | {} | {} | {} |\n",
            step.what,
            if step.led { "leader" } else { "follower" },
            step.stopping.as_millis(),
            step.coming_back.as_millis(),
            effect.cells()
        ));
    }
    text
}

impl Effect {
    /// Formats the last columns of a table row.
    pub(super) fn cells(&self) -> String {
        format!(
            "{} | {} | {}, {}",
            self.gap.as_millis(),
            self.gap_of_one.as_millis(),
            self.lost_by_one,
            self.lost
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use zebu_testkit::history::{Answer, Outcome, Request};

    #[test]
    fn only_gaps_that_end_within_the_span_are_counted() {
        let write = |client, connection, ms: u64| Record {
            client,
            connection,
            session: 1,
            lives_ms: 0,
            server: 1,
            sent_ns: ms * 1_000_000,
            returned_ns: ms * 1_000_000,
            request: Request::Close,
            watch: false,
            events: Vec::new(),
            outcome: Outcome::Done {
                zxid: 1,
                answer: Answer::Nothing,
            },
        };
        let mut records: Vec<Record> = [0, 90, 110, 400, 900, 3000].map(|ms| write(1, 1, ms)).into();
        records.extend([(1, 100), (2, 300), (2, 700)].map(|(connection, ms)| write(2, connection, ms)));
        records.extend([200, 205].map(|ms| write(3, 1, ms)));
        let span = Span {
            begin_ns: 100_000_000,
            end_ns: 1_000_000_000,
        };
        let expected = Effect {
            gap: Duration::from_millis(300),
            gap_of_one: Duration::from_millis(500),
            lost_by_one: 1,
            lost: 1,
        };
        assert_eq!(span.effect(&records, 2), expected);
    }
}
