//! Ensembles that start on directories with different pasts. `campaign --pinned` runs all combinations.

use zebu_sim::directories::{Kind, Library, Order, Outcome, Pinned, Setting, Trial};
use zebu_sim::{Bug, Random};

const PINNED: &str = include_str!("../../outcomes.txt");
const IN_TURN: Order = Order::InTurn([0, 1, 2]);

fn plain(kinds: [Kind; 3], order: Order) -> Trial {
    let setting = Setting::Plain;
    Trial { kinds, order, setting }
}

#[test]
fn what_operators_do_has_the_outcome_that_the_manual_describes_and_one_command_mends_it() {
    use Kind::{Behind, Clone, Damaged, Empty, Intact, Java, JavaBehind, LookedAt, Other, OtherBlank, Restored};
    use Kind::{OtherLocks, SmokeTested, Standalone, Survivor, Tried};

    let library = Library::build().unwrap();
    for (kinds, outcome) in [
        ([Intact, Behind, Damaged], Outcome::AllServe),
        ([Standalone, Empty, Empty], Outcome::AllServe),
        ([Tried, Tried, Tried], Outcome::AllServe),
        ([SmokeTested, SmokeTested, SmokeTested], Outcome::AllServe),
        ([LookedAt, Intact, Intact], Outcome::AllServe),
        ([Other, OtherBlank, OtherBlank], Outcome::AllServe),
        ([OtherBlank, OtherBlank, Other], Outcome::AllServe),
        ([OtherBlank, OtherBlank, Java], Outcome::AllServe),
        ([OtherBlank, OtherBlank, Standalone], Outcome::AllServe),
        ([Intact, Intact, OtherBlank], Outcome::AllServe),
        ([Other, Intact, Intact], Outcome::OtherDataOut),
        ([OtherLocks, OtherLocks, Intact], Outcome::OtherDataOut),
        ([Clone, Clone, JavaBehind], Outcome::OtherDataOut),
        ([Restored, Restored, Java], Outcome::OtherDataOut),
        ([Standalone, Standalone, Standalone], Outcome::NoneServesOfSeveral),
        ([Other, Intact, Empty], Outcome::NoneServesOfSeveral),
        ([Survivor, Intact, Intact], Outcome::NoneServesOfOne),
        ([Intact, Intact, Survivor], Outcome::SurvivorOut),
    ] {
        let verdict = plain(kinds, IN_TURN).run(&library, false).unwrap();
        assert_eq!((verdict.outcome, verdict.is_mended), (outcome, true), "{kinds:?}");
    }
    for (kinds, bug, outcome) in [
        (
            [Other, OtherBlank, OtherBlank],
            Bug::BlankHistoryStays,
            Outcome::AllServe,
        ),
        (
            [Survivor, Intact, Intact],
            Bug::SurvivorPassedOver,
            Outcome::NoneServesOfOne,
        ),
    ] {
        let verdict = plain(kinds, IN_TURN).run_with(&library, false, Some(bug));
        assert_ne!(verdict.unwrap().outcome, outcome, "{bug:?} is not found");
    }
}

#[test]
fn damage_beside_a_java_voter_or_a_weight_of_0_is_mended() {
    use Kind::{Damaged, Intact, JavaBehind, OtherBlank, Restored};

    let library = Library::build().unwrap();
    for (kinds, setting) in [
        ([Damaged, Damaged, JavaBehind], Setting::JavaVoter),
        ([Damaged, OtherBlank, JavaBehind], Setting::JavaVoter),
        ([Intact, Damaged, Intact], Setting::Weightless),
        ([Intact, Damaged, Restored], Setting::Weightless),
    ] {
        for order in Order::ALL {
            let trial = Trial { kinds, order, setting };
            assert!(trial.run(&library, false).unwrap().is_mended, "{trial:?}");
        }
    }
}

#[test]
fn java_voters_do_not_elect_a_member_that_has_refused_their_history() {
    let library = Library::build().unwrap();
    for setting in [Setting::JavaPair, Setting::JavaPairAndRestart] {
        for third in [Kind::Survivor, Kind::Other, Kind::Restored] {
            let (kinds, order) = ([Kind::JavaBehind, Kind::JavaBehind, third], IN_TURN);
            let verdict = Trial { kinds, order, setting }.run(&library, false).unwrap();
            assert_eq!(
                (verdict.outcome, verdict.is_mended),
                (Outcome::OtherDataOut, true),
                "{third:?}"
            );
        }
    }
}

#[test]
fn the_pinned_file_has_an_outcome_for_each_trial_and_nothing_else() {
    let pinned = Pinned::parse(PINNED);
    assert_eq!((0..Trial::COUNT).find(|number| pinned.outcome(*number).is_none()), None);
    assert!(pinned.to_string() == PINNED);
}

/// `docs/identity.md` lists when a server cannot tell, as under a Java leader.
#[test]
fn no_znode_is_given_up_to_a_zebu_leader_and_what_java_serves_is_one_step_away() {
    let (library, pinned) = (Library::build().unwrap(), Pinned::parse(PINNED));
    for seed in zebu_seeds::seeds(300) {
        let number = Random::new(seed).below(Trial::COUNT);
        let trial = Trial::numbered(number);
        let verdict = (trial.run(&library, false)).unwrap_or_else(|violation| panic!("{number}: {violation}"));
        let is_known_gap = pinned.outcome(number) == Some(Outcome::Lost);
        assert!(verdict.outcome != Outcome::Lost || is_known_gap, "{number}: {trial:?}");
        assert!(!verdict.is_worse_than_java(), "{number}: {trial:?}");
    }
}

/// An empty voter that backs a better history must not answer each notification of a lesser leader with a new election.
#[test]
fn an_empty_voter_beside_different_histories_comes_to_rest_and_costs_none_of_them() {
    use Kind::{Empty, Java, OtherLocks, SnapshotOnly};

    let library = Library::build().unwrap();
    let storms = [60_895, 60_896].map(Trial::numbered);
    let mixtures = [(SnapshotOnly, Setting::Plain), (Java, Setting::JavaVoter)].map(|(third, setting)| Trial {
        kinds: [OtherLocks, Empty, third],
        order: IN_TURN,
        setting,
    });
    for trial in storms.into_iter().chain(mixtures) {
        let verdict = trial.run(&library, false).unwrap();
        assert!(verdict.outcome != Outcome::Lost && verdict.is_mended, "{trial:?}");
    }
}
