//! Tests followers that send signs of life instead of acknowledgements.

use super::*;

#[test]
fn sync_limit_is_extended_for_a_busy_follower_but_not_for_a_silent_one_or_a_hanging_disk() {
    for (works, answers_pings, stays) in [(true, false, true), (false, false, false), (true, true, false)] {
        let mut bench = Bench::leading();
        bench.propose(zxid(2, 1));
        for _ in 0..3 * TIMES.sync_limit {
            if answers_pings {
                bench.hear(TWO, &PONG);
            }
            bench.tick(TIMES.tick_ms);
            if works {
                bench.leader.learner_works(TWO, bench.now);
            }
        }
        assert_eq!(bench.leader.sid_of(TWO).is_some(), stays, "{works}, {answers_pings}");
    }
}
