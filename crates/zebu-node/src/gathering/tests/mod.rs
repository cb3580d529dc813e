//! Compares each load on the model with and without waiting batches.

mod model;

use alloc::vec;

use self::model::{Counts, Habit, MS, Server, US, compare, compare_for};
use super::*;

const fn server(sync_ns: u64, link_ns: u64) -> Server {
    Server { sync_ns, link_ns }
}

const fn waits(think_ns: u64) -> Habit {
    Habit::Waits { depth: 1, think_ns }
}

const PROMPT: Habit = waits(100 * US);
const ALONE: [Server; 1] = [server(2 * MS, 0)];
const THREE: [Server; 3] = [server(2 * MS, 0), server(2 * MS, 150 * US), server(2 * MS, 200 * US)];

/// Returns the writes with waiting batches, in percent of those without.
fn gain([eager, patient]: &[Counts; 2]) -> u64 {
    100 * patient.writes(..) / eager.writes(..)
}

/// Checks that in 19 of 20 cases all clients share one sync.
fn assert_one_group(servers: &[Server], clients: usize) -> [Counts; 2] {
    let counts = compare(servers, &vec![PROMPT; clients]);
    let [eager, patient] = counts
        .each_ref()
        .map(|counts| 100 * counts.writes(..) / counts.syncs / clients as u64);
    assert!(
        eager <= 75 && patient >= 95,
        "{clients} clients: {eager} and {patient} %"
    );
    counts
}

#[test]
fn clients_that_wait_for_each_reply_share_one_sync() {
    for (servers, clients, least) in [
        (&ALONE[..], 8, 170),
        (&ALONE, 32, 145),
        (&THREE, 8, 140),
        (&THREE, 32, 125),
    ] {
        assert!(gain(&assert_one_group(servers, clients)) >= least);
    }
    assert_one_group(&ALONE, 2);
}

#[test]
fn leader_gathers_for_the_disks_of_its_quorum_whatever_its_own_disk_takes() {
    for own_ns in [100 * US, 1500 * US, 3 * MS, 50 * MS] {
        assert_one_group(&[server(own_ns, 0), THREE[1], THREE[2]], 8);
    }
    let fast = server(50 * US, 150 * US);
    let [eager, patient] = compare(&[server(5 * MS, 0), fast, fast], &[PROMPT; 8]);
    assert_eq!(patient, eager);
}

#[test]
fn single_client_is_never_delayed() {
    for servers in [&ALONE[..], &THREE] {
        let [eager, patient] = compare(servers, &[PROMPT]);
        assert_eq!((patient.waits, patient), (0, eager));
    }
}

#[test]
fn nobody_waits_for_clients_that_pipeline_or_come_back_late_or_never() {
    let pipelines = |depth| Habit::Waits {
        depth,
        think_ns: 100 * US,
    };
    for servers in [&ALONE[..], &THREE] {
        for habit in [pipelines(100), waits(5 * MS), Habit::Bursts(3), Habit::Visits(MS)] {
            let [eager, patient] = compare(servers, &[habit; 8]);
            assert_eq!((patient.waits, patient), (0, eager));
        }
    }
}

#[test]
fn independent_arrivals_keep_their_median_and_their_tail() {
    for servers in [&ALONE[..], &THREE] {
        // Chance makes a client look prompt most often if its writes are about two syncs apart.
        for mean_ns in [MS, 4 * MS, 16 * MS] {
            let [eager, patient] = compare(servers, &[Habit::Arrives(mean_ns); 8]);
            assert!(patient.waits * 200 < patient.writes(..), "{} waits", patient.waits);
            for percent in [50, 99] {
                let [eager, patient] = [&eager, &patient].map(|counts| counts.percentile(0, percent));
                assert!(patient * 100 <= eager * 102, "p{percent}: {patient} and {eager} ns");
            }
        }
    }
}

#[test]
fn arrivals_beside_waiting_clients_are_not_delayed() {
    for servers in [&ALONE[..], &THREE] {
        // Each arrival costs the waiting clients a part of their gain.
        for (mean_ns, least) in [(16 * MS, 100), (80 * MS, 125)] {
            let counts = compare_for(3000, servers, &[[PROMPT; 8], [Habit::Arrives(mean_ns); 8]].concat());
            assert!(gain(&counts) >= least, "{} %", gain(&counts));
            for percent in [50, 99] {
                let [eager, patient] = counts.each_ref().map(|counts| counts.percentile(8, percent));
                // The 99th percentile of some hundred samples varies by several percent.
                assert!(patient * 100 <= eager * 110, "p{percent}: {patient} and {eager} ns");
            }
        }
    }
}

#[test]
fn long_link_is_not_taken_for_a_slow_disk_when_a_far_server_completes_the_quorum() {
    let (near, slow, far) = (server(MS, 0), server(15 * MS, 0), server(MS, 10 * MS));
    for servers in [[near, slow, far], [slow, near, far]] {
        let counts = compare(
            &servers,
            &[waits(2 * MS), waits(3 * MS), waits(5 * MS), PROMPT].repeat(2),
        );
        assert!(
            gain(&counts) >= 98 && counts[1].longest_wait_ns <= 3 * MS,
            "{} %",
            gain(&counts)
        );
    }
}

#[test]
fn pipelining_clients_lose_little_to_a_client_that_waits() {
    for servers in [&ALONE[..], &THREE] {
        let pipelines = Habit::Waits {
            depth: 100,
            think_ns: 100 * US,
        };
        let [eager, patient] = compare(servers, &[PROMPT, pipelines, pipelines]);
        let [eager, patient] = [eager.writes(1..), patient.writes(1..)];
        assert!(patient * 100 >= eager * 98, "{patient} and {eager} writes");
    }
}

#[test]
fn slow_client_does_not_hold_up_prompt_ones() {
    let [_, without] = compare(&ALONE, &[PROMPT; 8]);
    let [_, with] = compare(&ALONE, &[&[PROMPT; 8][..], &[waits(1500 * US)]].concat());
    assert!(with.writes(..8) * 100 >= without.writes(..) * 97);
}

/// The worst case keeps 96 %: 32 clients of three servers, with syncs of 500 µs. Their replies alone take a whole sync, so
/// one group is about as good as two, and each wait on a wrong prediction is a loss. All other cases keep 98 % or more.
#[test]
fn no_load_of_waiting_clients_loses_more_than_a_twentieth() {
    for sync_ns in [150 * US, 500 * US, 2 * MS] {
        for link_ns in [None, Some(150 * US), Some(MS), Some(60 * MS)] {
            let followers = link_ns.into_iter().flat_map(|link_ns| [server(sync_ns, link_ns); 2]);
            let servers: vec::Vec<_> = [server(sync_ns, 0)].into_iter().chain(followers).collect();
            for (clients, habit) in [
                (3, PROMPT),
                (8, PROMPT),
                (8, waits(MS)),
                (8, Habit::Bursts(6)),
                (32, PROMPT),
            ] {
                let gain = gain(&compare(&servers, &vec![habit; clients]));
                assert!(
                    gain >= 95,
                    "{gain} %: sync {sync_ns}, link {link_ns:?}, {clients} clients"
                );
            }
        }
    }
}

/// The same close call with syncs of 2 ms. The three settings keep 100, 96 and 99 %.
#[test]
fn clients_that_need_a_whole_sync_to_come_back_lose_little() {
    for servers in [&ALONE[..], &THREE, &[ALONE[0], server(2 * MS, MS), server(2 * MS, MS)]] {
        assert!(gain(&compare(servers, &[PROMPT; 128])) >= 95);
    }
}

#[test]
fn wait_is_bounded_on_a_very_slow_disk() {
    let [_, patient] = compare(&[server(100 * MS, 0)], &[PROMPT, waits(3 * MS), waits(8 * MS)]);
    assert!(
        patient.waits > 0 && patient.longest_wait_ns <= SYNC_NS_MAX,
        "{patient:?}"
    );
}

/// Returns the state after sessions 1 and 2 have become expected, with syncs of 1 ms, and the time of the last commit.
fn expecting_two() -> (Gathering, u64) {
    let (mut gathering, mut now_ns) = (Gathering::new(Some(0)), 0);
    for round in 1..=9 {
        now_ns += 100 * US;
        gathering.add(write_of(1, 2 * round - 1, now_ns));
        gathering.add(write_of(2, 2 * round, now_ns));
        gathering.close(Zxid(2 * round), now_ns);
        now_ns += MS;
        gathering.commit(Zxid(2 * round), now_ns);
    }
    (gathering, now_ns)
}

const fn write_of(session: i64, zxid: i64, received_ns: u64) -> Writes {
    Writes {
        session: SessionId(session),
        count: 1,
        last: Zxid(zxid),
        received_ns,
    }
}

#[test]
fn client_that_stays_away_is_waited_for_once_and_for_half_a_sync() {
    let (mut gathering, now_ns) = expecting_two();
    gathering.add(write_of(2, 19, now_ns));
    gathering.decide(1, now_ns);
    assert_eq!(gathering.until_ns(), Some(now_ns + MS / 2));
    gathering.decide(1, now_ns + MS / 2);
    assert_eq!(gathering.until_ns(), None);
    gathering.close(Zxid(19), now_ns + MS / 2);
    gathering.commit(Zxid(19), now_ns + 2 * MS);
    gathering.add(write_of(2, 20, now_ns + 2 * MS));
    gathering.decide(1, now_ns + 2 * MS);
    assert_eq!(gathering.until_ns(), None);
}

#[test]
fn transaction_of_the_server_itself_closes_the_batch() {
    let (mut gathering, now_ns) = expecting_two();
    gathering.add(write_of(2, 19, now_ns));
    for (txns, waits) in [(1, true), (2, false)] {
        gathering.decide(txns, now_ns);
        assert_eq!(gathering.until_ns().is_some(), waits);
    }
}

#[test]
fn write_of_a_client_that_is_not_expected_closes_the_batch() {
    let (mut gathering, now_ns) = expecting_two();
    for (session, txns, waits) in [(2, 1, true), (3, 2, false)] {
        gathering.add(write_of(session, 17 + session, now_ns));
        gathering.decide(txns, now_ns);
        assert_eq!(gathering.until_ns().is_some(), waits);
    }
}

#[test]
fn sessions_that_write_once_leave_little_memory_and_room_for_a_prompt_client() {
    let (mut gathering, mut now_ns) = (Gathering::new(Some(0)), 0);
    let mut write = |session, zxid, sync_ns| {
        now_ns += 10 * US;
        gathering.add(write_of(session, zxid, now_ns));
        gathering.close(Zxid(zxid), now_ns);
        now_ns += sync_ns;
        gathering.commit(Zxid(zxid), now_ns);
    };
    (1..=20_000).for_each(|zxid| write(-zxid, zxid, 20 * US));
    (20_001..=20_300).for_each(|zxid| write(1, zxid, MS));
    assert!(gathering.writers.allocation_size() <= 140_000);
    assert_eq!(gathering.expected.len(), 1);
}

/// Lets two clients take turns, each with its write ready before the other's commit. A sync takes 1 ms, and `gap_ns` lie
/// between two syncs.
fn taking_turns(gap_ns: u64) -> Gathering {
    let (mut gathering, mut now_ns) = (Gathering::new(Some(0)), MS);
    for zxid in 1..=60 {
        gathering.add(write_of(zxid % 2, zxid, now_ns - 10 * US));
        now_ns += gap_ns;
        gathering.close(Zxid(zxid), now_ns);
        now_ns += MS;
        gathering.commit(Zxid(zxid), now_ns);
    }
    gathering
}

#[test]
fn price_of_a_batch_includes_the_time_between_syncs_up_to_a_second_sync() {
    for (gap_ns, price_us) in [(0, 1000), (600 * US, 1600), (50 * MS, 2000)] {
        assert!((taking_turns(gap_ns).price_ns() / US).abs_diff(price_us) <= 1);
    }
    assert_eq!(expecting_two().0.price_ns(), MS, "an idle disk is not a slow one");
}

#[test]
fn price_of_an_earlier_load_fades_while_batches_wait() {
    let (mut gathering, mut now_ns) = (taking_turns(MS), 1000 * MS);
    for round in 0..1000 {
        for session in [0, 1] {
            now_ns += 50 * US;
            gathering.add(write_of(session, 61 + 2 * round + session, now_ns));
            gathering.decide(usize::try_from(session + 1).unwrap(), now_ns);
        }
        gathering.close(Zxid(62 + 2 * round), now_ns);
        now_ns += MS;
        gathering.commit(Zxid(62 + 2 * round), now_ns);
    }
    assert!(gathering.price_ns() < MS + 50 * US, "{} ns", gathering.price_ns());
}
