//! Scenarios in which a voter starts on an empty disk, with the default settings and without an operator.

use zebu_sim::Part::{Join, Leave};
use zebu_sim::{Bug, Ensemble, Fault, Plan, Violation};

use crate::{holds, orders, plan, with_seeds, write};

/// Returns three voters, of which the last is down and has missed acknowledged writes. The first one leads.
fn with_lagging_voter(seed: u64, plan: Plan) -> Result<(Ensemble, [usize; 3]), Violation> {
    let mut ensemble = Ensemble::serving(seed, plan)?;
    let leader = ensemble.leader()?;
    let (follower, lagging) = ((leader + 1) % 3, (leader + 2) % 3);
    write(&mut ensemble, leader, 2)?;
    ensemble.run_for(100)?;
    ensemble.crash(lagging, false);
    write(&mut ensemble, leader, 5)?;
    ensemble.run_for(100)?;
    Ok((ensemble, [leader, follower, lagging]))
}

#[test]
fn an_emptied_voter_loses_no_write_in_any_order_of_starts() {
    let scenario = |seed: u64, plan: Plan| {
        for order in orders(3) {
            let (mut ensemble, [holder, emptied, _]) = with_lagging_voter(seed, plan)?;
            ensemble.crash(holder, false);
            ensemble.wipe(emptied);
            for index in order {
                require!((0..3).all(|index| !ensemble.serves(index)) || ensemble.serves(holder));
                ensemble.start(index)?;
                ensemble.run_for(6000)?;
            }
            require!((0..3).all(|index| ensemble.serves(index)));
            ensemble.recover()?;
        }
        Ok(())
    };
    holds(plan(3), scenario, &[Bug::WipedVotes]);
}

#[test]
fn an_emptied_voter_joins_three_of_five_without_an_election() {
    with_seeds(|seed| {
        let mut ensemble = Ensemble::serving(seed, plan(5))?;
        let leader = ensemble.leader()?;
        let (absent, emptied) = ((leader + 1) % 5, (leader + 2) % 5);
        ensemble.crash(absent, false);
        write(&mut ensemble, leader, 5)?;
        ensemble.wipe(emptied);
        ensemble.start(emptied)?;
        ensemble.run_for(4000)?;
        require!(ensemble.serves(emptied));
        assert_eq!(ensemble.recover()?.epochs, 1);
        Ok(())
    });
}

/// The frozen leader wakes up, and still believes that it leads. With the emptied voter, it would have a quorum.
#[test]
fn an_emptied_voter_does_not_join_a_deposed_leader() {
    let scenario = |seed: u64, plan: Plan| {
        for ms in [0, 20, 200] {
            let mut ensemble = Ensemble::serving(seed, plan)?;
            let old = ensemble.leader()?;
            write(&mut ensemble, old, 2)?;
            ensemble.run_for(100)?;
            ensemble.isolate(old);
            let new = ensemble.leader_except(Some(old))?;
            ensemble.pause(old, 300);
            write(&mut ensemble, new, 5)?;
            ensemble.run_for(100)?;
            let emptied = 3 - old - new;
            ensemble.crash(new, false);
            ensemble.wipe(emptied);
            ensemble.unblock();
            ensemble.run_for(ms)?;
            ensemble.start(emptied)?;
            for _ in 0..20 {
                ensemble.write(old)?;
                ensemble.run_for(500)?;
                require!(!ensemble.serves(emptied));
            }
            ensemble.recover()?;
        }
        Ok(())
    };
    holds(plan(3), scenario, &[Bug::WipedVotes]);
}

/// All voters wait, so the emptied one backs the holder. It loses power at each step of its sync, and the holder stops.
#[test]
fn a_voter_that_crashes_while_it_is_refilled_loses_no_write() {
    let scenario = |seed: u64, plan: Plan| {
        for operation in (seed % 4..60).step_by(4) {
            let (mut ensemble, [holder, emptied, lagging]) = with_lagging_voter(seed, plan)?;
            ensemble.crash(holder, false);
            ensemble.wipe(emptied);
            ensemble.start(emptied)?;
            ensemble.fail_disk(emptied, operation, Fault::Crash);
            ensemble.block(holder, lagging);
            [holder, lagging]
                .into_iter()
                .try_for_each(|index| ensemble.start(index))?;
            ensemble.run_for(3000)?;
            ensemble.crash(holder, false);
            ensemble.crash(emptied, true);
            ensemble.start(emptied)?;
            ensemble.run_for(6000)?;
            ensemble.recover()?;
        }
        Ok(())
    };
    holds(plan(3), scenario, &[Bug::WipedVotes]);
}

#[test]
fn a_survivor_fills_an_emptied_voter_once_the_loss_of_the_third_is_accepted() {
    with_seeds(|seed| {
        let (mut ensemble, [survivor, emptied, _]) = with_lagging_voter(seed, plan(3))?;
        ensemble.wipe(emptied);
        ensemble.start(emptied)?;
        ensemble.run_for(20_000)?;
        require!(!ensemble.serves(survivor) && !ensemble.serves(emptied));
        ensemble.crash(survivor, false);
        ensemble.accept_loss(survivor);
        ensemble.start(survivor)?;
        ensemble.run_for(10_000)?;
        require!(ensemble.serves(survivor) && ensemble.serves(emptied));
        ensemble.recover().map(drop)
    });
}

/// The lagging voter has no transaction, so only its epoch shows that there has been an ensemble.
#[test]
fn an_emptied_voter_elects_no_voter_that_has_stopped_before_the_first_write() {
    let scenario = |seed: u64, plan: Plan| {
        let mut ensemble = Ensemble::idle(seed, plan)?;
        let holder = ensemble.leader()?;
        let (emptied, lagging) = ((holder + 1) % 3, (holder + 2) % 3);
        ensemble.run_for(1000)?;
        ensemble.crash(lagging, false);
        write(&mut ensemble, holder, 5)?;
        ensemble.run_for(100)?;
        ensemble.crash(holder, false);
        ensemble.wipe(emptied);
        [emptied, lagging]
            .into_iter()
            .try_for_each(|index| ensemble.start(index))?;
        ensemble.run_for(10_000)?;
        require!(!ensemble.serves(emptied) && !ensemble.serves(lagging));
        ensemble.recover().map(drop)
    };
    holds(plan(3), scenario, &[Bug::WipedVotes]);
}

#[test]
fn a_dead_voter_is_replaced_by_a_new_server() {
    let plan = Plan {
        strangers: 1,
        change_ms_max: Some(1),
        ..plan(3)
    };
    with_seeds(|seed| {
        let (mut ensemble, [leader, _, dead]) = with_lagging_voter(seed, plan)?;
        ensemble.wipe(3);
        ensemble.start(3)?;
        ensemble.run_for(3000)?;
        require!(ensemble.change(leader, &[Leave(dead), Join(3)])?);
        ensemble.run_for(3000)?;
        require!(ensemble.serves(3) && ensemble.members().contains(&3));
        ensemble.recover().map(drop)
    });
}

/// The winner must not wait out `initLimit` for voters that wait for it to stand down.
#[test]
fn a_winner_whose_voters_return_empty_fills_them_soon() {
    with_seeds(|seed| {
        let (mut ensemble, [winner, one, other]) = with_lagging_voter(seed, plan(3))?;
        [winner, one].into_iter().for_each(|index| ensemble.crash(index, false));
        [winner, other]
            .into_iter()
            .try_for_each(|index| ensemble.start(index))?;
        while !ensemble.is_elected(winner) {
            ensemble.run_for(1)?;
        }
        for index in [one, other] {
            ensemble.wipe(index);
            ensemble.start(index)?;
        }
        let mut has_stood_down = false;
        for _ in 0..200 {
            ensemble.run_for(5)?;
            has_stood_down |= !ensemble.is_elected(winner);
        }
        require!(has_stood_down);
        ensemble.recover().map(drop)
    });
}

/// The two have served each other before they hear of the data. Their first attempt to join its holder fails.
#[test]
fn voters_that_have_served_an_empty_tree_back_the_holder_in_every_election() {
    with_seeds(|seed| {
        let (mut ensemble, [holder, one, other]) = with_lagging_voter(seed, plan(3))?;
        ensemble.crash(holder, false);
        ensemble.allow_empty_leaders();
        for index in [one, other] {
            ensemble.give_empty_disk(index);
            ensemble.start(index)?;
        }
        ensemble.leader()?;
        ensemble.start(holder)?;
        while !ensemble.is_elected(holder) {
            ensemble.run_for(1)?;
        }
        ensemble.crash(holder, false);
        ensemble.run_for(2000)?;
        ensemble.recover().map(drop)
    });
}
