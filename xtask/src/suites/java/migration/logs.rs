//! Checks server logs for errors. Only the errors listed in this module are allowed, each for a stated reason.

use std::fs;

use zebu_testkit::ensemble::Member;
use zebu_testkit::server::Product;

/// An error that Java servers log when a peer is killed or changes role, even in Java-only ensembles.
#[derive(Debug)]
struct Tolerated {
    /// Substring of the log line that reports the error.
    line: &'static str,
    /// Substring that must appear in the line after the error. That line names the exception.
    next: &'static str,
    /// Why the error does not indicate a fault in zebu.
    _reason: &'static str,
}

const TOLERATED: &[Tolerated] = &[
    Tolerated {
        line: "LearnerHandler - Unexpected exception in LearnerHandler",
        next: "java.io.EOFException",
        _reason: "the leader's word for a learner that was killed",
    },
    Tolerated {
        line: "LearnerHandler - Unexpected exception in LearnerHandler",
        next: "java.net.SocketException",
        _reason: "the same, when the leader was just sending to it",
    },
    Tolerated {
        line: "LearnerHandler - Exception while sending packets in LearnerHandler",
        next: "java.net.SocketException",
        _reason: "the same, from the leader's thread that sends",
    },
    Tolerated {
        line: "Severe unrecoverable error, from thread : FollowerRequestProcessor",
        next: "java.net.SocketException",
        _reason: "a follower was just forwarding a request when its leader was killed",
    },
    Tolerated {
        line: "Severe unrecoverable error, from thread : ObserverRequestProcessor",
        next: "java.net.SocketException",
        _reason: "the same with an observer, which leaves its leader when it gets its vote back",
    },
    Tolerated {
        line: "Severe unrecoverable error, from thread : SyncThread",
        next: "\"this.learner.sock\" is null",
        _reason: "a follower of 3.8.0 that gave its leader up still wants to send acknowledgements (ZOOKEEPER-4409)",
    },
    Tolerated {
        line: "LearnerHandler - Unhandled scenario for peer sid",
        next: "",
        _reason: "the leader sends its whole tree to one that was killed with a proposal that nobody else has",
    },
    Tolerated {
        line: "ObserverMaster - LearnerHandler is too far behind",
        next: "",
        _reason: "a Java master has not applied a new epoch's first commit, and takes that for a gap; the observer tries again",
    },
    Tolerated {
        line: "Learner - Unexpected exception, retries exceeded",
        next: "java.net.ConnectException",
        _reason: "a learner asks for a leader that was killed, an observer all servers in turn: a leader is nobody's master",
    },
    Tolerated {
        line: "Learner - Failed connect to",
        next: "java.net.ConnectException",
        _reason: "the same, in a second line",
    },
    Tolerated {
        line: "NIOServerCnxn - Error sending data synchronously",
        next: "java.nio.channels.",
        _reason: "a four-letter word of this program was asked while the server ended its role",
    },
    Tolerated {
        line: "LearnerHandler - Unexpected exception in LearnerHandler",
        next: "Follower is ahead of the leader",
        _reason: "a leader that was named by one that left has not logged as much as others; they try again",
    },
    Tolerated {
        line: "QuorumCnxManager - Exception while submitting quorum connection request",
        next: "java.util.concurrent.RejectedExecutionException",
        _reason: "a server begins its elections again when the list of servers changes, and still uses what it has ended",
    },
    Tolerated {
        line: "QuorumCnxManager - Failed to send last message",
        next: "java.net.SocketException",
        _reason: "a peer was killed as soon as the connection for elections was there",
    },
    Tolerated {
        line: "SaslQuorumAuthServer - Failed to authenticate using SASL",
        next: "java.io.EOFException",
        _reason: "zebu gives up its own connection for elections if that of the other server is there first",
    },
    Tolerated {
        line: "SaslQuorumAuthServer - Failed to authenticate using SASL",
        next: "java.net.SocketException",
        _reason: "the same, when zebu had not read Java's last packet yet: the kernel then resets the connection",
    },
    Tolerated {
        line: "QuorumCnxManager - Exception handling connection",
        next: "",
        _reason: "the same, in a second line",
    },
    Tolerated {
        line: "PrepRequestProcessor - Failed to process sessionid",
        next: "java.io.",
        _reason: "a client sent a request that nobody can read, as `strangers` does",
    },
    Tolerated {
        line: "PrepRequestProcessor - Failed to process sessionid",
        next: "java.nio.BufferUnderflowException",
        _reason: "the same, for the body of a session",
    },
    Tolerated {
        line: "PrepRequestProcessor - Dumping request buffer",
        next: "",
        _reason: "the same, with the request",
    },
    Tolerated {
        line: "DataTree - First digest mismatch on txn",
        next: "",
        _reason: "the counter is judged, with more care than a line allows",
    },
    Tolerated {
        line: "(next log) for type",
        next: "",
        _reason: "3.8.0 writes what a leader sends twice into its log, if it is killed while it joins",
    },
];

/// First line that a Java server logs at startup.
const BEGIN: &str = "QuorumPeerConfig - Reading configuration from";
/// Line that a Java server logs when it has loaded its data but has not yet contacted another server.
const LOADED: &str = "QuorumPeer - LOOKING";

/// Returns whether a Java server found digest mismatches in its own data during its most recent startup.
pub(super) fn mismatched_while_loading(member: &Member) -> bool {
    let bytes = fs::read(member.log()).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let last = text.rsplit(BEGIN).next().unwrap_or_default();
    let loading = last.split(LOADED).next().unwrap_or_default();
    loading.contains("Digests are not matching")
}

/// Returns the errors in a member's log, except for the tolerated ones.
pub(super) fn errors(member: &Member) -> Vec<String> {
    let is_java = member.program() != Product::Zebu;
    // An error of Java may be its own fault, so only a search looks at them.
    if is_java && std::env::var_os("ZEBU_TEST_JAVA_LOGS").is_none() {
        return Vec::new();
    }
    let bytes = fs::read(member.log()).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let lines: Vec<&str> = text.lines().collect();
    let behind = lines.iter().skip(1).chain([&""]);
    lines
        .iter()
        .zip(behind)
        .filter(|(line, next)| is_error(line, next, is_java))
        .map(|(line, next)| format!("{} says: {line} / {next}", member.name()))
        .collect()
}

fn is_error(line: &str, next: &str, is_java: bool) -> bool {
    // The line that names the exception may be missing, if the server was stopped right after the `ERROR` line.
    let is_cut_off = next.is_empty() || next.contains(BEGIN);
    let is_known = |known: &Tolerated| line.contains(known.line) && (next.contains(known.next) || is_cut_off);
    line.contains(" ERROR ") && !(is_java && TOLERATED.iter().any(is_known))
}

/// Line that a Java learner logs when it has connected to its leader. The leader's address follows.
const FOLLOWS: &str = "Successfully connected to leader, using address: ";
/// Text that a Java learner logs when it fails because a commit arrived during synchronization (ZOOKEEPER-4394). Its
/// transaction log may then contain duplicate transactions, in any order.
const FAILED_OVER_COMMIT: &str = "\"pif\" is null";

/// Returns an error message for each Java member that failed to join because a zebu leader sent it a commit during
/// synchronization. The check is valid only if no member has switched between zebu and Java.
pub(super) fn failed_over_commits(members: &[Member]) -> Vec<String> {
    let zebu = members.iter().filter(|member| member.program() == Product::Zebu);
    let leaders: Vec<String> = zebu.map(|member| member.quorum().to_string()).collect();
    let has_failed = |member: &&Member| {
        let bytes = fs::read(member.log()).unwrap_or_default();
        has_failed_over_commit(&String::from_utf8_lossy(&bytes), &leaders)
    };
    members
        .iter()
        .filter(has_failed)
        .map(|member| {
            format!(
                "{} got a commit from zebu too early: {FAILED_OVER_COMMIT}",
                member.name()
            )
        })
        .collect()
}

fn has_failed_over_commit(log: &str, leaders: &[String]) -> bool {
    log.split(FOLLOWS).skip(1).any(|part| {
        let leader = part.lines().next().unwrap_or_default();
        let leader = leader.rsplit('/').next().unwrap_or_default().trim();
        leaders.iter().any(|zebu| zebu == leader) && part.contains(FAILED_OVER_COMMIT)
    })
}

/// Returns the member's log, starting at byte offset `from`.
pub(super) fn since(member: &Member, from: usize) -> String {
    let bytes = fs::read(member.log()).unwrap_or_default();
    String::from_utf8_lossy(bytes.get(from..).unwrap_or_default()).into_owned()
}

/// Returns the length of the member's log in bytes.
pub(super) fn length(member: &Member) -> usize {
    fs::metadata(member.log()).map_or(0, |metadata| usize::try_from(metadata.len()).unwrap_or(usize::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_errors_count_and_only_java_is_excused() {
        assert!(!is_error("2026 [main] WARN org.apache.x - odd", "", true));
        assert!(is_error("2026 [main] ERROR org.apache.x - odd", "", true));
        let known =
            "1 [x] ERROR org.apache.zookeeper.server.quorum.LearnerHandler - Unexpected exception in LearnerHandler: ";
        assert!(!is_error(known, "java.io.EOFException", true));
        assert!(is_error(known, "java.lang.NullPointerException", true));
        assert!(is_error(known, "java.io.EOFException", false));
    }

    #[test]
    fn a_failure_counts_for_the_leader_it_happened_with() {
        let log = "1 INFO Learner - Successfully connected to leader, using address: /127.0.0.1:2888\n2 all is well\n\
                   3 INFO Learner - Successfully connected to leader, using address: /127.0.0.1:2889\n\
                   java.lang.NullPointerException: Cannot read field \"hdr\" because \"pif\" is null\n";
        assert!(!has_failed_over_commit(log, &["127.0.0.1:2888".to_owned()]));
        assert!(has_failed_over_commit(log, &["127.0.0.1:2889".to_owned()]));
    }
}
