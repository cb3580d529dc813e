//! Clients that wait for each reply, beside the floor, beside Java, and beside another build of zebu.
//!
//! All servers of a setting run side by side. In each round of a load, each of them is measured once, and the order is
//! reversed from round to round. So zebu and any other server form alternating pairs.

use std::fmt::Write as _;
use std::time::Instant;

use anyhow::Result;

use zebu_testkit::server::Product;

use super::generator::{Outcome, Target};
use super::loads::{ARRIVALS, INSERTS, SET, Workload};
use super::procfs::settle;
use super::report::{median, short};
use super::speed::{Pair, slow_disk};
use super::{Bench, Seat, ensemble, say};

/// A server that zebu is compared with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rival {
    /// The build of `--baseline`.
    Before,
    Floor,
    PatientFloor,
    Java,
}

const FLOORS: &[Rival] = &[Rival::Floor, Rival::PatientFloor];
const JAVA: &[Rival] = &[Rival::Java];

/// Servers and a disk, with their loads. Each load names its rivals other than [`Rival::Before`].
struct Setting {
    name: &'static str,
    is_slow: bool,
    is_ensemble: bool,
    loads: &'static [(Workload, &'static [Rival])],
}

const SETTINGS: [Setting; 4] = [
    Setting {
        name: "one server, slow disk",
        is_slow: true,
        is_ensemble: false,
        loads: &[
            (SET, &[]),
            (SET.with(8, 1), FLOORS),
            (SET.with(32, 1), FLOORS),
            (ARRIVALS, &[]),
            (INSERTS, &[]),
            (SET.with(32, 100), &[]),
        ],
    },
    Setting {
        name: "three servers, slow disk",
        is_slow: true,
        is_ensemble: true,
        loads: &[
            (SET, &[]),
            (SET.with(8, 1), JAVA),
            (SET.with(32, 1), JAVA),
            (ARRIVALS, &[]),
            (INSERTS, &[]),
            (SET.with(32, 100), &[]),
        ],
    },
    Setting {
        name: "one server, local disk",
        is_slow: false,
        is_ensemble: false,
        loads: &[
            (SET, &[]),
            (SET.with(8, 1), FLOORS),
            (SET.with(32, 1), FLOORS),
            (SET.with(256, 1), FLOORS),
            (ARRIVALS, &[]),
            (SET.with(32, 100), &[]),
        ],
    },
    Setting {
        name: "three servers, local disk",
        is_slow: false,
        is_ensemble: true,
        loads: &[
            (SET, &[]),
            (SET.with(32, 1), &[]),
            (ARRIVALS, &[]),
            (SET.with(32, 100), &[]),
        ],
    },
];

const HEAD: &str = "\
| Load | zebu, per second | p50, ms | p99 | Floor | Patient floor | Of the better floor | Java | Times Java | Before | Times before | p50 | p99 |
|---|---|---|---|---|---|---|---|---|---|---|---|---|
";

/// The outcomes of one load, one for each round.
#[derive(Default)]
struct Rounds {
    zebu: Vec<Outcome>,
    rivals: Vec<(Rival, Vec<Outcome>)>,
}

/// Measures all settings, and returns the table. In `beside_java`, Java is the baseline.
///
/// # Errors
/// When there is no C compiler, or a server fails or sends a wrong reply.
pub(super) fn measure(bench: &Bench, beside_java: &Bench) -> Result<String> {
    let (began, mut table) = (Instant::now(), HEAD.to_owned());
    for setting in &SETTINGS {
        table += &setting.measure(bench, beside_java)?;
    }
    let (rounds, seconds) = (bench.plan.speed_pairs, bench.plan.seconds);
    let took = began.elapsed().as_secs();
    Ok(format!(
        "{table}\nMedians of {rounds} rounds of {seconds} s. Shares and multiples are medians of the ratios within each round. \
         The last two columns are those of the build before. The measurements took {took} s."
    ))
}

impl Setting {
    fn measure(&self, bench: &Bench, beside_java: &Bench) -> Result<String> {
        let group = |workload: &Workload| format!("{}, {workload}", self.name);
        let before = (bench.baseline == Product::Zebu).then_some(Rival::Before);
        let loads = self
            .loads
            .iter()
            .filter(|(workload, _)| bench.selects(&group(workload)));
        let loads = loads.map(|(workload, rivals)| (workload, Vec::from_iter(before.iter().chain(*rivals).copied())));
        let loads: Vec<_> = loads.filter(|(_, rivals)| !rivals.is_empty()).collect();
        if loads.is_empty() {
            return Ok(String::new());
        }
        let environment = if self.is_slow { slow_disk(bench)? } else { Vec::new() };
        // Dropping a server ends it.
        let (mut servers, mut ensembles, mut floors) = (Vec::new(), Vec::new(), Vec::new());
        let mut start = |bench: &Bench, seat| -> Result<Target> {
            if self.is_ensemble {
                let (ensemble, target) = ensemble::start_for_load(bench, seat, &environment)?;
                ensembles.push(ensemble);
                return Ok(target);
            }
            let mut config = bench.config()?;
            config.environment.extend_from_slice(&environment);
            let mut server = bench.start_with(seat, &config)?;
            let target = Target::one(server.address(), server.process().pid());
            servers.push(server);
            Ok(target)
        };
        let zebu = start(bench, Seat::Contender)?;
        let mut targets: Vec<(Rival, Target)> = Vec::new();
        for rival in [Rival::Before, Rival::Floor, Rival::PatientFloor, Rival::Java] {
            let own = loads.iter().filter(|(_, rivals)| rivals.contains(&rival));
            let own = Vec::from_iter(own.map(|(workload, _)| *workload));
            let target = match rival {
                _ if own.is_empty() => continue,
                Rival::Before => start(bench, Seat::Baseline)?,
                Rival::Floor | Rival::PatientFloor => {
                    let floor = bench.start_floor(rival == Rival::PatientFloor, &environment)?;
                    let target = floor.target();
                    floors.push(floor);
                    target
                }
                Rival::Java => {
                    let java = start(beside_java, Seat::Baseline)?;
                    let pair = Pair {
                        bench: beside_java,
                        generator: &bench.generator,
                        setting: self.name,
                        targets: [java.clone(), zebu.clone()],
                        ceilings: None,
                    };
                    pair.warm_up(&own)?;
                    own.iter()
                        .try_for_each(|workload| pair.warm(Seat::Baseline, workload))?;
                    java
                }
            };
            targets.push((rival, target));
        }
        let mut rows = String::new();
        for (workload, rivals) in loads {
            let rounds = Rounds::measure(bench, &group(workload), workload, &zebu, &targets, &rivals)?;
            // Writing to a String cannot fail.
            let _ = writeln!(rows, "| {} | {} |", group(workload), rounds.cells().join(" | "));
        }
        Ok(rows)
    }
}

impl Rounds {
    /// Measures zebu, and those of the running `targets` that are among `rivals`.
    fn measure(
        bench: &Bench,
        group: &str,
        workload: &Workload,
        zebu: &Target,
        targets: &[(Rival, Target)],
        rivals: &[Rival],
    ) -> Result<Self> {
        let all = targets.iter().map(|(_, target)| target).chain([zebu]);
        let pids = Vec::from_iter(all.flat_map(|target| target.pids.clone()));
        let chosen = targets.iter().filter(|(rival, _)| rivals.contains(rival));
        let mut runs = Vec::from_iter(chosen.map(|(rival, target)| (Some(*rival), target, Vec::new())));
        // In the middle, zebu is close in time to all others.
        runs.insert(1, (None, zebu, Vec::new()));
        for round in 1..=bench.plan.speed_pairs {
            for (rival, target, outcomes) in &mut runs {
                settle(&pids)?;
                let (plan, generator) = (bench.plan, &bench.generator);
                let outcome = generator.load_and_keep(workload, target, plan.warm_up_seconds, plan.seconds)?;
                let name = rival.map_or_else(|| "zebu".to_owned(), |rival| format!("{rival:?}"));
                say(&format!("{group}, round {round}, {name}: {outcome}"));
                outcomes.push(outcome);
            }
            runs.reverse();
        }
        let mut rounds = Self::default();
        for (rival, _, outcomes) in runs {
            match rival {
                Some(rival) => rounds.rivals.push((rival, outcomes)),
                None => rounds.zebu = outcomes,
            }
        }
        Ok(rounds)
    }

    fn of(&self, wanted: Rival) -> Option<&[Outcome]> {
        let found = self.rivals.iter().find(|(rival, _)| *rival == wanted);
        found.map(|(_, outcomes)| &outcomes[..])
    }

    /// Returns the median of zebu's rate divided by that of a rival in the same round.
    fn ratio(&self, rival: Rival) -> Option<f64> {
        let pairs = self.zebu.iter().zip(self.of(rival)?);
        let ratios = pairs.map(|(zebu, other)| zebu.ops_per_second / other.ops_per_second);
        Some(median(&Vec::from_iter(ratios)))
    }

    /// Returns the cells that follow the name of the load in the table.
    fn cells(&self) -> [String; 12] {
        let rate: fn(&Outcome) -> f64 = |outcome| outcome.ops_per_second;
        let p50: fn(&Outcome) -> f64 = |outcome| outcome.latency_us.p50 / 1000.0;
        let p99: fn(&Outcome) -> f64 = |outcome| outcome.latency_us.p99 / 1000.0;
        let cell = |outcomes: Option<&[Outcome]>, figure: fn(&Outcome) -> f64| {
            outcomes.map(|outcomes| short(median(&Vec::from_iter(outcomes.iter().map(figure)))))
        };
        let share = FLOORS.iter().filter_map(|floor| self.ratio(*floor)).reduce(f64::min);
        let (zebu, before) = (Some(&self.zebu[..]), self.of(Rival::Before));
        [
            cell(zebu, rate),
            cell(zebu, p50),
            cell(zebu, p99),
            cell(self.of(Rival::Floor), rate),
            cell(self.of(Rival::PatientFloor), rate),
            share.map(|share| format!("{:.0} %", 100.0 * share)),
            cell(self.of(Rival::Java), rate),
            self.ratio(Rival::Java).map(short),
            cell(before, rate),
            self.ratio(Rival::Before).map(short),
            cell(before, p50),
            cell(before, p99),
        ]
        .map(|cell| cell.unwrap_or_else(|| "–".to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::super::generator::Latency;
    use super::*;

    fn outcomes(rates: [f64; 3]) -> Vec<Outcome> {
        let outcome = |ops_per_second| Outcome {
            ops_per_second,
            latency_us: Latency {
                p50: 2000.0,
                p99: 4000.0,
                p99_9: 0.0,
                max: 0.0,
            },
            server_cpu_us_per_op: 0.0,
            generator_cpu_us_per_op: 0.0,
            tls: None,
        };
        rates.map(outcome).into()
    }

    #[test]
    fn row_compares_within_rounds_and_with_the_better_floor() {
        let rounds = Rounds {
            zebu: outcomes([900.0, 400.0, 1000.0]),
            rivals: vec![
                (Rival::Floor, outcomes([500.0; 3])),
                (Rival::PatientFloor, outcomes([1000.0, 500.0, 2000.0])),
                (Rival::Before, outcomes([450.0, 200.0, 100.0])),
            ],
        };
        let row = "900 2.00 4.00 500 1000 80 % – – 200 2.00 2.00 4.00";
        assert_eq!(rounds.cells().join(" "), row);
        assert!(
            HEAD.lines()
                .all(|line| line.matches('|').count() == rounds.cells().len() + 2)
        );
    }
}
