//! Answers the four-letter words that give an overview of the server: `srvr` and `stat`. Also answers `hash`, `srst`,
//! `gtmk` and `stmk`, which have very short replies.

use std::fmt::Write;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::connections;
use crate::base::java_text;
use crate::base::java_text::Decimal;
use crate::connection::conn::Conn;
use crate::ops::metrics::conditions;
use crate::state::links::leader_stats::Sizes;
use crate::state::shared::{ServerRole, Shared};
use crate::telemetry::stats::fine;

/// Answers `srvr` with an overview of the server. Source: `StatCommand`, `ServerStats.toString`.
pub(super) fn server(shared: &Shared) -> String {
    let mut out = String::new();
    head(shared, &mut out);
    numbers(shared, &mut out);
    super::roles::append_without_roles(&mut out, |lines| conditions::append_lines(shared, lines));
    out
}

/// Answers `stat`, which is `srvr` with a client list and without conditions. The list has the clients on the port
/// of `asker`, and is empty without one.
pub(super) fn with_clients(shared: &Shared, asker: Option<&Arc<Conn>>) -> String {
    let mut out = String::new();
    head(shared, &mut out);
    out.push_str("Clients:\n");
    if let Some(asker) = asker {
        connections::list(shared, asker, connections::Form::Brief, &mut out);
    }
    out.push('\n');
    numbers(shared, &mut out);
    out
}

fn head(shared: &Shared, out: &mut String) {
    let _ = writeln!(out, "Zookeeper version: {}", java_text::version());
    if shared.role() == ServerRole::ReadOnly {
        out.push_str("READ-ONLY mode; serving only read-only clients\n");
    }
}

fn numbers(shared: &Shared, out: &mut String) {
    let stats = &shared.stats;
    let latency = stats.latency();
    let connections = shared.clients.conns.lock().len();
    let (zxid, nodes) = {
        let replica = shared.replica.read();
        (replica.reported_zxid(), node_count(replica.tree()))
    };
    let _ = write!(
        out,
        "Latency min/avg/max: {}/{}/{}\nReceived: {}\nSent: {}\nConnections: {connections}\nOutstanding: {}\nZxid: {zxid}\nMode: {}\nNode count: {nodes}\n",
        fine::whole_ms(&latency).min,
        Decimal(fine::average_ms(&latency)),
        fine::whole_ms(&latency).max,
        stats.received.get(),
        stats.sent.get(),
        shared.clients.limits.outstanding(),
        shared.role(),
    );
    if shared.role() == ServerRole::Leader {
        let Sizes { last, min, max } = shared.ensemble.leader_stats.proposals();
        let _ = writeln!(out, "Proposal sizes last/min/max: {last}/{min}/{max}");
    }
}

/// Returns the node count that Java ZooKeeper would report. This is one more than the actual count, because Java stores
/// the root under two names.
pub(crate) fn node_count(tree: &zebu_tree::Tree) -> usize {
    tree.node_count() + 1
}

/// Answers `srst`, which resets the server's counters. Source: `StatResetCommand`.
pub(crate) fn reset(shared: &Shared) -> String {
    shared.stats.reset();
    let divergences = shared.ensemble.leader_stats.divergences.load(Ordering::Relaxed);
    let before = &shared.stats.ensemble.divergences_before;
    before.store(divergences, Ordering::Relaxed);
    shared.watches.0.lock().reset_fired();
    shared.replica.read().tree().ttl_counts().reset();
    "Server stats reset.\n".into()
}

/// Answers `hash` with recent tree digests, each with its transaction's zxid. Source: `DigestCommand`.
pub(super) fn digests(shared: &Shared) -> String {
    let digests: Vec<_> = shared.replica.read().tree().digest_log().collect();
    digests.into_iter().fold(String::new(), |mut out, (zxid, digest)| {
        let _ = writeln!(out, "{:x}: {}", zxid.0, digest.cast_signed());
        out
    })
}

/// Answers `gtmk` with the trace mask.
pub(crate) fn trace_mask(shared: &Shared) -> String {
    shared.clients.trace_mask.load(Ordering::Relaxed).to_string()
}

/// Answers `stmk`, which sets the trace mask.
pub(crate) fn set_trace_mask(shared: &Shared, mask: i64) -> String {
    shared.clients.trace_mask.store(mask, Ordering::Relaxed);
    mask.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Config, Server};

    /// A new leader must report its epoch even before its first transaction, because `zebu status` compares the
    /// servers' epochs.
    #[test]
    fn a_leader_reports_its_epoch_before_the_first_transaction() {
        let dir = tempfile::tempdir().unwrap();
        let running = Server::start(Config::for_test(dir.path())).unwrap();
        let shared = &running.shared;
        assert!(server(shared).contains("\nZxid: 0x0\n"));
        shared.replica.read().lead_from(zebu_proto::Zxid(2 << 32));
        assert!(server(shared).contains("\nZxid: 0x200000000\n"));
        running.stop();
    }

    #[test]
    fn srst_resets_the_number_of_divergences_that_is_reported() {
        let dir = tempfile::tempdir().unwrap();
        let server = Server::start(Config::for_test(dir.path())).unwrap();
        let shared = &server.shared;
        let reports = |count: u64| {
            let line = format!("\nzk_digest_mismatches_count\t{count}\n");
            crate::ops::metrics::mntr(shared).contains(&line)
        };
        shared.ensemble.leader_stats.divergences.store(3, Ordering::Relaxed);
        assert!(reports(3));
        reset(shared);
        assert!(reports(0));
        shared.ensemble.leader_stats.divergences.store(4, Ordering::Relaxed);
        assert!(reports(1));
    }
}
