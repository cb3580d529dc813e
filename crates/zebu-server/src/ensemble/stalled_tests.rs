//! Tests ensembles in which one server's node thread pauses for a while, as on a suspended machine.

#[cfg(target_os = "linux")]
mod busy;

use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use zebu_link::transport::Transport;
use zebu_proto::quorum::QuorumConfig;
use zebu_proto::txn::{Txn, TxnHeader, TxnRecord};
use zebu_proto::{OpCode, SessionId, Sid, WallMillis, Xid};
use zebu_testkit::client::{Op, Session};
use zebu_testkit::ports::free_port;
use zebu_testkit::socket::word;
use zebu_testkit::wait::until;

use crate::state::events::NodeEvent;
use crate::state::links::events::PeerEvent;
use crate::state::links::link::Link;
use crate::state::shared::ServerRole;
use crate::testing::stalled_disk::StalledDisk;
use crate::{Config, Server};

/// Tick time of [`Config::for_test`].
const TICK: Duration = Duration::from_millis(100);
const SYNC_LIMIT_MS: u64 = 500;

/// Keeps a node thread paused until this value is dropped.
struct Nap {
    has_begun: Receiver<()>,
    end: Sender<()>,
}

/// Asks a server's node thread to pause. The pause starts when the thread reaches this request in its queue.
fn nap(server: &Server) -> Nap {
    let (end, has_ended) = channel::<()>();
    let (begun, has_begun) = channel();
    server.shared.queue.push(NodeEvent::Inspect(Box::new(move |_| {
        let _ = begun.send(());
        let _ = has_ended.recv();
    })));
    Nap { has_begun, end }
}

/// Pauses a server's node thread, and returns once the pause has started. Dropping the returned value resumes the
/// thread.
fn stall(server: &Server) -> Nap {
    let nap = nap(server);
    nap.has_begun.recv().unwrap();
    nap
}

/// An ensemble in which every server is a voter.
struct Voters {
    servers: Vec<Server>,
    disks: Vec<Arc<StalledDisk>>,
    _dirs: Vec<tempfile::TempDir>,
}

impl Voters {
    fn start(count: i64) -> Self {
        Self::start_with(count, |_| {})
    }

    fn start_with(count: i64, configure: impl Fn(&mut Config)) -> Self {
        let mut membership = QuorumConfig::default();
        for number in 1..=count {
            let line = format!("127.0.0.1:{}:{}", free_port().unwrap(), free_port().unwrap());
            membership.add(&format!("server.{number}"), &line).unwrap();
        }
        let (mut servers, mut disks, mut dirs) = (Vec::new(), Vec::new(), Vec::new());
        for number in 1..=count {
            let dir = tempfile::tempdir().unwrap();
            let disk = Arc::new(StalledDisk::default());
            let mut config = Config::for_test(dir.path());
            config.server_id = Some(Sid(number));
            config.ensemble.membership = membership.clone();
            config.ensemble.init_limit_ticks = NonZeroU32::new(100);
            config.ensemble.sync_limit_ticks = NonZeroU32::new(5);
            // A closed connection shows that a role has ended.
            config.hold_clients_ms = Some(0);
            configure(&mut config);
            servers.push(Server::start_on(disk.clone(), config).unwrap());
            disks.push(disk);
            dirs.push(dir);
        }
        Self {
            servers,
            disks,
            _dirs: dirs,
        }
    }

    /// Waits until there is one leader and all other servers follow it. Returns the index of the leader.
    fn leader(&self) -> usize {
        let count = |role| {
            self.servers
                .iter()
                .filter(|server| server.shared.role() == role)
                .count()
        };
        until("one leads and the others follow", || {
            count(ServerRole::Leader) == 1 && count(ServerRole::Follower) == self.servers.len() - 1
        });
        let leads = |server: &Server| server.shared.role() == ServerRole::Leader;
        self.servers.iter().position(leads).unwrap()
    }

    fn stop(self) {
        for server in self.servers {
            server.stop();
        }
    }
}

#[test]
fn close_behind_a_waiting_read_is_carried_out_when_the_server_ends_the_connection() {
    let voters = Voters::start_with(2, |config| {
        config.linearizable_reads = true;
        config.sessions.max_timeout_ms = 600_000;
        config.ensemble.sync_limit_ticks = NonZeroU32::new(6000);
    });
    let leader = &voters.servers[voters.leader()];
    for server in &voters.servers {
        let mut client = Session::new(server.client_address(), 600_000);
        let conn = server.shared.clients.conns.lock().values().next().unwrap().clone();
        let sessions = || leader.shared.replica.read().tree().sessions().count();
        until("the leader has the session", || sessions() == 1);
        let nap = stall(server);
        client.try_send(&Op::Get("/".into())).unwrap();
        until("the read waits", || conn.is_paused.load(Ordering::SeqCst));
        client.queue(&Op::set("/", b"dropped", -1));
        client.try_send(&Op::Close).unwrap();
        conn.close(zebu_node::Close::Now);
        assert!(client.receive().is_err());
        drop(nap);
        until("the session ends", || sessions() == 0);
    }
    voters.stop();
}

/// The client sends nothing, so no thread looks at its lease for a request's sake.
#[test]
fn connection_ends_with_its_lease_while_the_node_thread_and_the_tree_are_blocked() {
    let voters = Voters::start_with(2, |config| config.ensemble.sync_limit_ticks = NonZeroU32::new(6000));
    let follower = &voters.servers[1 - voters.leader()];
    let mut client = Session::new(follower.client_address(), 2000);
    let blocks = (stall(follower), follower.shared.replica.write());
    let end = client.receive_within(Duration::from_mins(1));
    assert!(end.is_err(), "the connection is still open");
    drop(blocks);
    voters.stop();
}

#[test]
fn large_writes_wait_for_the_window_while_a_small_one_passes() {
    let voters = Voters::start_with(2, |config| config.ensemble.sync_limit_ticks = NonZeroU32::new(6000));
    let leader = &voters.servers[voters.leader()];
    let limits = &leader.shared.clients.limits;
    let [mut first, mut second, mut small] = [(); 3].map(|()| Session::new(leader.client_address(), 60_000));
    let (nap, large) = (stall(leader), Op::set("/", vec![0; 600_000], -1));
    first.try_send(&large).unwrap();
    until("the first write is in flight", || limits.outstanding() == 1);
    second.try_send(&large).unwrap();
    until("the second waits", || leader.shared.clients.turns.waiting() == 1);
    small.try_send(&Op::set("/", b"", -1)).unwrap();
    until("the small one is in flight", || limits.outstanding() == 2);
    assert!(limits.outstanding_cost() < 601_000);
    drop(nap);
    for mut client in [first, second, small] {
        client.receive().unwrap();
    }
    voters.stop();
}

#[test]
fn close_behind_unread_replies_is_carried_out_when_the_server_ends_the_connection() {
    let dir = tempfile::tempdir().unwrap();
    let mut config = Config::for_test(dir.path());
    config.sessions.max_timeout_ms = 600_000;
    let server = Server::start(config).unwrap();
    let mut client = Session::new(server.client_address(), 600_000);
    let conn = server.shared.clients.conns.lock().values().next().unwrap().clone();
    client.create("/large", &[0; 1_000_000]);
    client.send_together(&[vec![Op::Get("/large".into()); 500], vec![Op::Close]].concat());
    until("the server stops reading", || conn.is_choked.load(Ordering::SeqCst));
    conn.close(zebu_node::Close::Now);
    until("the session ends", || {
        server.shared.replica.read().tree().sessions().count() == 0
    });
}

#[test]
#[ignore = "long form: depends on the machine's load"]
fn quiet_client_whose_write_waits_loses_its_connection_and_not_its_session() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Arc::new(StalledDisk::default());
    let server = Server::start_on(disk.clone(), Config::for_test(dir.path())).unwrap();
    let mut client = Session::new(server.client_address(), 4000);
    let stall = disk.stall();
    client.try_send(&Op::set("/", b"", -1)).unwrap();
    assert!(client.message().is_none());
    drop(stall);
    assert!(client.resume(server.client_address()).is_some());
}

/// The C client sends no pings while it awaits replies, and would otherwise lose its connection in a long batch.
#[test]
fn all_writes_of_a_quiet_client_are_admitted_after_a_quarter_of_its_timeout() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(Config::for_test(dir.path())).unwrap();
    let limits = &server.shared.clients.limits;
    let [mut first, mut quiet] = [(); 2].map(|()| Session::new(server.client_address(), 8000));
    let nap = stall(&server);
    first.try_send(&Op::set("/", vec![0; 1_000_000], -1)).unwrap();
    until("the window is full", || limits.outstanding() == 1);
    quiet.send_together(&vec![Op::set("/", vec![0; 4000], -1); 25]);

    until("all are admitted", || limits.outstanding() == 26);
    drop(nap);
}

/// A follower that has lost its leader must skip any stale messages from that leader. The disconnect event is queued
/// after those messages, so the follower would otherwise keep serving clients until it had handled them all.
#[test]
fn backlog_from_a_lost_leader_is_discarded() {
    let voters = Voters::start(2);
    let follower = &voters.servers[1 - voters.leader()];
    let mut client = Session::new(follower.client_address(), 30_000);

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let address = follower.client_address();
    let socket = runtime
        .unwrap()
        .block_on(tokio::net::TcpStream::connect(address))
        .unwrap();
    let link = Link::new(&Transport::Plain(socket), address).unwrap();
    let shared = &follower.shared;
    // The test does not know the follower's current connection id, so send packets for a whole range of ids.
    let connections = (0..100).rev();
    let messages: Vec<_> = connections.map(|connection| (connection, link.received(1))).collect();
    assert!(!messages[0].1.is_outdated(Duration::ZERO), "the connection is there");
    link.give_up();
    assert!(!messages[0].1.is_outdated(Duration::from_hours(1)));
    until("a tick passes", || {
        messages.iter().all(|(_, unhandled)| unhandled.is_outdated(TICK))
    });
    for (connection, unhandled) in messages {
        shared.queue.push(NodeEvent::Peer(PeerEvent::LeaderMessages {
            connection,
            messages: Vec::new(),
            unhandled,
        }));
    }
    assert!(client.reply().is_none(), "it is served no longer");
    voters.stop();
}

/// A leader that resumes after a pause may handle a write before noticing that it has lost its followers. That write
/// goes into the leader's log, so it must also be part of the history that the server reports in the next election.
#[test]
fn the_last_transactions_that_a_leader_prepares_are_part_of_its_history() {
    let voters = Voters::start(2);
    let leads = voters.leader();
    let (leader_of_now, follower) = (&voters.servers[leads], &voters.servers[1 - leads]);
    let mut client = Session::new(leader_of_now.client_address(), 30_000);

    let (nap_of_follower, first_nap) = (stall(follower), stall(leader_of_now));
    client.send(&Op::create("/last", b""));
    let shared = &leader_of_now.shared;
    until("the write is in the queue", || shared.clients.limits.outstanding() == 1);
    // Queue a second pause before ending the first, so that the node thread pauses again right after handling the
    // write, within the same batch of events.
    let second_nap = nap(leader_of_now);
    drop(first_nap.end);
    second_nap.has_begun.recv().unwrap();
    let since = shared.clock.mono();
    until("the follower is given up", || {
        shared.clock.mono().since(since) > 2 * SYNC_LIMIT_MS
    });
    drop(second_nap.end);
    until("nobody leads", || shared.role() == ServerRole::Looking);
    drop(nap_of_follower.end);

    voters.leader();
    for server in &voters.servers {
        let mut client = Session::new(server.client_address(), 30_000);
        assert_eq!(client.ask(&Op::Sync("/".into())).err, 0);
        assert_eq!(client.ask(&Op::ExistsAndWatch("/last".into())).err, 0);
    }
    voters.stop();
}

/// The ensemble keeps working while the leader's disk is blocked: the other two voters form a quorum, and acknowledge
/// transactions that the leader has not yet written to disk.
#[test]
fn an_ensemble_makes_progress_while_the_leaders_disk_is_stalled() {
    let voters = Voters::start(3);
    let leads = voters.leader();
    let follower = &voters.servers[(leads + 1) % 3];
    let mut clients = [&voters.servers[leads], follower].map(|server| Session::new(server.client_address(), 30_000));
    let nap = voters.disks[leads].stall();
    let shared = &voters.servers[leads].shared;
    let since = shared.clock.mono();
    // Keep writing for twice `syncLimit`. If the blocked disk stopped the leader from sending messages, the followers
    // would time out within this period.
    for number in 0.. {
        for (client, name) in clients.iter_mut().zip(["a", "b"]) {
            client.create(&format!("/{name}{number}"), b"");
        }
        if shared.clock.mono().since(since) > 2 * SYNC_LIMIT_MS {
            break;
        }
    }
    assert_eq!(shared.role(), ServerRole::Leader);
    drop(nap);
    voters.stop();
}

/// A follower whose tree differs from the leader's must show the digest mismatch in `mntr` right away, not only after
/// it loses the leader.
#[test]
fn a_follower_whose_tree_differs_reports_it_while_it_follows() {
    let voters = Voters::start(2);
    let leader = voters.leader();
    let follower = &voters.servers[1 - leader];
    let mut client = Session::new(voters.servers[leader].client_address(), 30_000);
    assert_eq!(client.ask(&Op::create("/both", b"")).err, 0);
    let last = voters.servers[leader].shared.replica.read().tree().last_zxid();
    until("the follower has it", || {
        follower.shared.replica.read().tree().last_zxid() == last
    });
    assert_eq!(
        follower
            .shared
            .ensemble
            .leader_stats
            .divergences
            .load(Ordering::Relaxed),
        0
    );
    let lose = TxnRecord {
        header: TxnHeader {
            session: SessionId(1),
            cxid: Xid(0),
            zxid: last,
            time: WallMillis(0),
            op: OpCode::Delete,
        },
        txn: Txn::Delete { path: "/both".into() },
        digest: None,
    };
    follower.shared.replica.write().tree_mut().apply(&lose, &mut ());
    assert_eq!(client.ask(&Op::create("/next", b"")).err, 0);
    until("mntr shows it", || {
        word(follower.client_address(), b"mntr").contains("zk_digest_mismatches_count\t1\n")
    });
    voters.stop();
}

#[test]
#[ignore = "long form: writes 70 MB"]
fn follower_with_a_client_gets_the_log_after_a_short_gap_and_the_tree_after_a_long_one() {
    let voters = Voters::start_with(3, |config| {
        config.ensemble.sync_limit_ticks = NonZeroU32::new(20);
        config.ensemble.commit_log_count = 1;
        (config.hold_clients_ms, config.silence_limit_ms) = (Some(60_000), Some(2000));
    });
    let leads = voters.leader();
    let (leader, follower) = (&voters.servers[leads], &voters.servers[(leads + 1) % 3]);
    let [mut writer, mut held] = [leader, follower].map(|server| Session::new(server.client_address(), 60_000));
    let shows = |line| word(leader.client_address(), b"mntr").contains(line);
    for (megabytes, is_kept) in [(5, true), (70, false)] {
        until("the follower is in sync", || shows("zk_synced_followers\t2\n"));
        let nap = stall(follower);
        until("the follower is given up", || shows("zk_synced_followers\t1\n"));
        for _ in 0..megabytes {
            writer.must(&Op::set("/", vec![0; 1_000_000], -1)).unwrap();
        }
        drop(nap);
        let last = |server: &Server| server.shared.replica.read().tree().last_zxid();
        until("the follower has caught up", || last(follower) == last(leader));
        let _ = held.try_send(&Op::Sync("/".into()));
        assert_eq!(held.reply().is_some(), is_kept, "{megabytes}");
    }
    voters.stop();
}
