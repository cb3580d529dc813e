//! Tests servers whose node works for long, or hangs.

use std::sync::mpsc::TryRecvError;
use std::time::Instant;

use zebu_testkit::certificates::Authority;

use super::*;

const SYNC_LIMIT: Duration = Duration::from_secs(2);

/// Sets [`SYNC_LIMIT`]. The limit for silence is then one second.
fn with_sync_limit(config: &mut Config) {
    config.ensemble.sync_limit_ticks = NonZeroU32::new(20);
}

/// Returns an event whose handling uses the processor until `is_done`.
fn work(is_done: impl Fn() -> bool + Send + 'static) -> NodeEvent {
    NodeEvent::Inspect(Box::new(move |_| {
        while !is_done() {
            std::thread::yield_now();
        }
    }))
}

#[test]
#[ignore = "long form: depends on the machine's load"]
fn leader_and_follower_stay_while_they_work_for_longer_than_the_sync_limit() {
    let voters = Voters::start_with(2, with_sync_limit);
    let mut client = Session::new(voters.servers[voters.leader()].client_address(), 60_000);
    for server in &voters.servers {
        let end = Instant::now() + SYNC_LIMIT * 3 / 2;
        server.shared.queue.push(work(move || Instant::now() > end));
        // Timeouts are checked a moment after the work.
        until("writes succeed during and after the work", || {
            client.must(&Op::set("/", b"", -1)).unwrap();
            Instant::now() > end + 3 * TICK
        });
    }
    voters.stop();
}

#[test]
#[ignore = "long form: depends on the machine's load"]
fn follower_stays_while_the_thread_of_its_tls_link_runs_a_long_step() {
    let authority = Authority::new();
    let files = authority.issue("127.0.0.1");
    let voters = Voters::start_with(2, |config| {
        with_sync_limit(config);
        files.apply(&mut config.ensemble.tls.settings);
        config.ensemble.tls.enabled = true;
    });
    let leads = voters.leader();
    let mut client = Session::new(voters.servers[leads].client_address(), 60_000);
    until("the link's thread takes the shortcut", || {
        let (end, (report, has_worked)) = (Instant::now() + SYNC_LIMIT, channel());
        let _ = voters.servers[1 - leads].shared.queue.push_quietly(work(move || {
            let is_link = std::thread::current().name() == Some("zebu-learner");
            let is_done = !is_link || Instant::now() > end;
            if is_done {
                let _ = report.send(is_link);
            }
            is_done
        }));
        client.must(&Op::set("/", b"", -1)).unwrap();
        has_worked.recv().unwrap()
    });
    voters.stop();
}

fn until_replaced(voters: &Voters) {
    until("a second server leads", || {
        voters
            .servers
            .iter()
            .filter(|server| server.shared.role() == ServerRole::Leader)
            .count()
            == 2
    });
}

#[test]
fn blocked_leader_is_replaced_without_waiting_for_the_sync_limit() {
    let voters = Voters::start_with(3, |config| {
        config.ensemble.sync_limit_ticks = NonZeroU32::new(6000);
        config.silence_limit_ms = Some(1000);
    });
    let leader = &voters.servers[voters.leader()];
    drop(Session::new(leader.client_address(), 60_000));
    let nap = stall(leader);
    until_replaced(&voters);
    drop(nap);
    voters.stop();
}

#[test]
fn leader_in_an_endless_loop_is_replaced() {
    let voters = Voters::start(3);
    let (end, has_ended) = channel::<()>();
    let endless = work(move || has_ended.try_recv() == Err(TryRecvError::Disconnected));
    voters.servers[voters.leader()].shared.queue.push(endless);
    until_replaced(&voters);
    drop(end);
    voters.stop();
}
