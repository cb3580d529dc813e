//! Makes a runbook from a seed, and a shorter one from a runbook that fails.

use zebu_testkit::random::Random;

use super::runbook::{Action, Disk, Layout, Method, Origin, Probe, Purge, Rival, Runbook, Stop, Target, Who};
use crate::harness::parallel::side_by_side;

/// Returns the runbook of a seed.
pub(super) fn runbook(seed: u64) -> Runbook {
    let random = &mut Random::new(seed);
    let origin = match random.below(10) {
        0 => Origin::ThreeTried,
        1..4 => Origin::One,
        _ => Origin::Three,
    };
    let mut runbook = Runbook {
        origin,
        layout: *random.pick(Layout::ALL),
        probe: *random.pick(Probe::ALL),
        actions: Vec::new(),
    };
    for _ in 0..3 + random.below(4) {
        runbook.actions.extend(traffic(random));
        let more = procedure(random, &runbook);
        runbook.actions.extend(more);
    }
    // Harm to the files shows only at the next start.
    let restart = Action::RestartAll(*random.pick(Stop::ALL));
    runbook.actions.extend([Action::Write, restart]);
    runbook
}

fn traffic(random: &mut Random) -> Vec<Action> {
    match random.below(10) {
        0 | 1 => vec![],
        2 | 3 => vec![Action::WriteMany],
        4 => vec![Action::Write, Action::Wait],
        _ => vec![Action::Write],
    }
}

/// Returns some actions that have an effect after those of `runbook`.
fn procedure(random: &mut Random, runbook: &Runbook) -> Vec<Action> {
    let is_three = runbook.actions.iter().rev().find_map(|action| match action {
        Action::ToOne(_) => Some(false),
        Action::ToThree(_) | Action::ToThreeWith(_) => Some(true),
        _ => None,
    });
    let is_three = is_three.unwrap_or(runbook.origin != Origin::One);
    let has_backup = runbook.actions.iter().any(|it| matches!(it, Action::Backup(..)));
    let has_log_folder = runbook.layout != Layout::OneFolder;
    let each = [Who::First, Who::Second, Who::Third];
    loop {
        let (who, stop, disk) = (*random.pick(Who::ALL), *random.pick(Stop::ALL), *random.pick(Disk::ALL));
        let backup = Action::Backup(who, *random.pick(Method::ALL));
        let restore = Action::Restore(*random.pick(Target::ALL));
        let purge = Action::Purge(*random.pick(Purge::ALL));
        let restart = Action::RestartAll(stop);
        return match random.below(100) {
            0..8 => vec![Action::Restart(who, stop)],
            8..14 => vec![restart],
            14..17 if is_three => each.map(|who| Action::Restart(who, stop)).into(),
            17..27 => vec![purge],
            27..32 => [[restart, Action::Write].repeat(*random.pick(&[1, 2, 3])), vec![purge]].concat(),
            32..42 => vec![backup],
            42..52 => [vec![backup], traffic(random), vec![restore]].concat(),
            52..62 if has_backup => vec![restore],
            62..72 if is_three => vec![Action::Replace(who, disk)],
            72..76 if is_three => vec![Action::WipeBeside(who)],
            76..79 if is_three && has_log_folder => vec![Action::LoseLog(who)],
            79..82 if is_three && runbook.layout == Layout::Image => each.map(Action::LoseLog).into(),
            82 if has_log_folder => vec![restart, Action::Wait, Action::LoseLog(who)],
            83..87 if is_three => vec![Action::WipeTwo],
            87..93 if is_three => vec![Action::ToOne(who)],
            62..66 if !is_three => vec![Action::Write, Action::ToThreeWith(*random.pick(Rival::ALL))],
            83..98 if !is_three => vec![Action::ToThree(disk)],
            // Rare, because a JVM costs more processor time than all the rest of a runbook.
            98.. => {
                let between = *random.pick(&[Action::Write, restart, backup, Action::Purge(Purge::KeepThree)]);
                [
                    vec![Action::ToJava(who)],
                    traffic(random),
                    vec![between, Action::ToZebu],
                ]
                .concat()
            }
            _ => continue,
        };
    }
}

/// Returns ever shorter parts of `runbook` that still fail. The last one passes without any one of its actions.
///
/// A run mostly waits, so all candidates of a round run at once.
pub(super) fn shrink(runbook: &Runbook, fails: impl Fn(&Runbook) -> bool + Sync) -> Vec<Runbook> {
    let try_all = |candidates: &[Runbook]| side_by_side(candidates.len(), candidates, |_, it| fails(it));
    let mut shorter = Vec::new();
    loop {
        let best = shorter.last().unwrap_or(runbook);
        let without = |indexes: &[usize]| best.keeping(|index| !indexes.contains(&index));
        let indexes = 0..best.actions.len();
        let failed = try_all(&Vec::from_iter(indexes.clone().map(|index| without(&[index]))));
        let spare = Vec::from_iter(indexes.filter(|index| failed[*index]));
        if spare.is_empty() {
            return shorter;
        }
        // Each of these actions can go, but perhaps not all of them.
        let failed = try_all(&Vec::from_iter((2..=spare.len()).map(|count| without(&spare[..count]))));
        let count = failed.iter().rposition(|has_failed| *has_failed).map_or(1, |at| at + 2);
        shorter.push(without(&spare[..count]));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_cover_every_action_and_their_text_repeats_them() {
        let mut unused = Action::all();
        for seed in 0..1000 {
            let invented = runbook(seed);
            assert_eq!(invented.to_string().parse::<Runbook>().unwrap(), runbook(seed));
            unused.retain(|action| !invented.actions.contains(action));
        }
        assert_eq!(unused, []);
    }

    #[test]
    fn shrinking_keeps_only_what_the_failure_needs() {
        let long = "Three Image Quiet Write Wait Write ToZebu WipeTwo Write"
            .parse()
            .unwrap();
        let fails = |it: &Runbook| {
            let mut actions = it.actions.iter();
            actions.any(|it| *it == Action::Write) && actions.any(|it| *it == Action::WipeTwo)
        };
        assert_eq!(
            shrink(&long, fails).pop().unwrap().actions,
            [Action::Write, Action::WipeTwo]
        );
    }
}
