//! Ensembles that start on directories with different pasts. `campaign --directories` runs all combinations.

use zebu_sim::Random;
use zebu_sim::directories::{Kind, Library, Order, Outcome, Setting, Trial};

/// The last three are shortcomings of the present rules: Java serves all data there.
#[test]
fn what_operators_do_has_the_outcome_that_the_manual_describes() {
    use Kind::{Behind, Damaged, Empty, Intact, LookedAt, Other, OtherBlank, SmokeTested, Standalone, Survivor, Tried};

    let library = Library::build().unwrap();
    for (kinds, outcome) in [
        ([Intact, Behind, Damaged], Outcome::AllServe),
        ([Standalone, Empty, Empty], Outcome::AllServe),
        ([Tried, Tried, Tried], Outcome::AllServe),
        ([LookedAt, Intact, Intact], Outcome::AllServe),
        ([Other, Intact, Intact], Outcome::OtherDataOut),
        ([Standalone, Standalone, Standalone], Outcome::NoneServesOfSeveral),
        ([Other, OtherBlank, OtherBlank], Outcome::BlankServes),
        ([Survivor, Intact, Intact], Outcome::SurvivorOut),
        ([SmokeTested, SmokeTested, SmokeTested], Outcome::NoneServesOfBlanks),
    ] {
        let (order, setting) = (Order::InTurn([0, 1, 2]), Setting::Plain);
        let verdict = Trial { kinds, order, setting }.run(&library, false);
        assert_eq!(verdict.unwrap().outcome, outcome, "{kinds:?}");
    }
}

/// `docs/identity.md` lists when a server cannot tell: without its markers, under Java, and as an observer.
#[test]
fn no_voter_with_its_markers_gives_up_a_znode() {
    let library = Library::build().unwrap();
    let lacks_markers = |kind: &Kind| matches!(kind, Kind::Java | Kind::JavaBehind | Kind::SnapshotOnly);
    for seed in zebu_seeds::seeds(300) {
        let number = Random::new(seed).below(Trial::PLAIN * 5 / 4);
        let trial = Trial::numbered(number);
        let verdict = (trial.run(&library, false)).unwrap_or_else(|violation| panic!("{number}: {violation}"));
        let is_known_gap = trial.kinds.iter().any(lacks_markers) || matches!(trial.setting, Setting::Observer(_));
        assert!(verdict.outcome != Outcome::Lost || is_known_gap, "{number}: {trial:?}");
    }
}
