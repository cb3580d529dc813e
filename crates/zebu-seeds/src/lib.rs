//! Decides which seeds a seeded search runs, in the same way for all crates.
//!
//! A search states its *full count* of seeds, and two variables choose from them:
//!
//! | Variable | Seeds that run |
//! |---|---|
//! | none | the first tenth: the short form |
//! | `ZEBU_TEST_EFFORT=10` | all: the long form. The number counts tenths, so 100 runs ten times the full count |
//! | `ZEBU_TEST_SEEDS=7`, `ZEBU_TEST_SEEDS=100..200` | seed 7, or the seeds from 100 to 199, whatever the effort |
//! | `ZEBU_TEST_SEEDS=100..` | as many seeds as the effort asks for, but from 100 on |
//!
//! Every function panics if a variable has any other value, so that a typing error does not pass for a long search. It
//! also panics if the calling test is missing from `randomized.txt`, because the long form would not run that test.

use std::ops::Range;
use std::{env, fs, thread};

const EFFORT: &str = "ZEBU_TEST_EFFORT";
const SEEDS: &str = "ZEBU_TEST_SEEDS";
/// Read at run time, so that a new line does not compile all tests again.
const LIST: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/randomized.txt");
/// The effort at which a search runs its full count.
const LONG_FORM: u64 = 10;

/// Returns the seeds to run, for a `for` loop. If the body of the loop panics, the iterator prints how to repeat the seed.
pub fn seeds(full_count: u64) -> impl Iterator<Item = u64> {
    Seeds {
        left: range(full_count),
        current: None,
    }
}

/// Returns the seeds to run, for a search that reports a failing seed itself. The range is never empty.
pub fn range(full_count: u64) -> Range<u64> {
    Choice::from_environment().range(full_count)
}

/// Returns whether every search runs at least its full count, from seed 0. Only then can a test demand that a rare
/// situation has occurred.
pub fn is_long_form() -> bool {
    let choice = Choice::from_environment();
    matches!(choice, Choice::Effort { tenths, first: 0 } if tenths >= LONG_FORM)
}

/// Returns the settings for a `proptest!` block. Its cases all come from one generator, so the first seed starts that
/// generator, and the number of seeds is the number of cases. A failure recurs with the same variables.
#[cfg(feature = "proptest")]
pub fn cases(full_count: u64) -> proptest::test_runner::Config {
    let seeds = range(full_count);
    proptest::test_runner::Config {
        cases: u32::try_from(seeds.end - seeds.start).unwrap_or(u32::MAX),
        rng_seed: proptest::test_runner::RngSeed::Fixed(seeds.start),
        // The seed repeats a failure, so no file needs to be written into the sources.
        failure_persistence: None,
        ..Default::default()
    }
}

struct Seeds {
    left: Range<u64>,
    current: Option<u64>,
}

impl Iterator for Seeds {
    type Item = u64;

    fn next(&mut self) -> Option<u64> {
        self.current = self.left.next();
        self.current
    }
}

impl Drop for Seeds {
    fn drop(&mut self) {
        if let Some(seed) = self.current.filter(|_| thread::panicking()) {
            eprintln!("repeat this test with {SEEDS}={seed}");
        }
    }
}

/// What the variables ask for.
#[derive(Debug, PartialEq, Eq)]
enum Choice {
    /// Tenths of the full count, which are never 0, and the first seed.
    Effort { tenths: u64, first: u64 },
    /// Never empty.
    Seeds(Range<u64>),
}

impl Choice {
    fn from_environment() -> Self {
        assert_caller_is_listed();
        let [effort, seeds] = [EFFORT, SEEDS].map(|name| env::var_os(name).unwrap_or_default());
        Self::parse(effort.to_string_lossy().trim(), seeds.to_string_lossy().trim())
            .unwrap_or_else(|error| panic!("{error}"))
    }

    /// An empty text stands for a variable that is not set.
    fn parse(effort: &str, seeds: &str) -> Result<Self, String> {
        let tenths = match effort {
            "" => 1,
            text => text.parse().ok().filter(|tenths| *tenths > 0).ok_or_else(|| {
                format!("{EFFORT}={text}: write a positive number, such as 1 for the short form or 10 for the long one")
            })?,
        };
        let choice = match seeds.strip_suffix("..") {
            Some(first) => parse_seed(first).map(|first| Self::Effort { tenths, first }),
            None if seeds.is_empty() => Some(Self::Effort { tenths, first: 0 }),
            None => parse_range(seeds).map(Self::Seeds),
        };
        choice.ok_or_else(|| {
            format!(
                "{SEEDS}={seeds}: write one seed, such as 7, or a range that is not empty, such as 100..200 or 100.."
            )
        })
    }

    fn range(self, full_count: u64) -> Range<u64> {
        assert!(full_count > 0, "a search needs a seed");
        match self {
            Self::Effort { tenths, first } => {
                first..first.saturating_add(full_count.saturating_mul(tenths).div_ceil(LONG_FORM))
            }
            Self::Seeds(seeds) => seeds,
        }
    }
}

fn parse_range(text: &str) -> Option<Range<u64>> {
    let seeds = match text.split_once("..") {
        Some((first, end)) => parse_seed(first)?..parse_seed(end)?,
        None => parse_seed(text)?..parse_seed(text)? + 1,
    };
    (!seeds.is_empty()).then_some(seeds)
}

/// Accepts underscores, because seeds are copied from Rust code. No range contains the largest number.
fn parse_seed(digits: &str) -> Option<u64> {
    digits.replace('_', "").parse().ok().filter(|seed| *seed < u64::MAX)
}

/// Rust's test harness names each thread after its test, unless it runs all tests on the main thread.
fn assert_caller_is_listed() {
    let thread = thread::current();
    let test = thread.name().expect("seeds are taken on the thread of the test");
    let file = env::args().next().unwrap_or_default();
    // Cargo appends a hyphen and a hash to the program's name.
    let program = file.rsplit('/').next().and_then(|name| name.split('-').next());
    let name = format!("{}::{test}", program.unwrap_or_default());
    let list = fs::read_to_string(LIST).unwrap_or_else(|error| panic!("{LIST}: {error}"));
    assert!(
        test == "main" || list.lines().any(|line| !line.is_empty() && name.starts_with(line)),
        "this test takes seeds, so add a line to {LIST}: {name}"
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn effort_scales_the_full_count_and_chosen_seeds_replace_it() {
        for (effort, seeds, full_count, expected) in [
            ("", "", 80, 0..8),
            ("", "", 4, 0..1),
            ("", "", 15, 0..2),
            ("10", "", 15, 0..15),
            ("100", "", 15, 0..150),
            ("", "7", 80, 7..8),
            ("10", "34_000_199", 80, 34_000_199..34_000_200),
            ("", "100..200", 4, 100..200),
            ("", "100..", 80, 100..108),
            ("10", "100..", 80, 100..180),
        ] {
            assert_eq!(Choice::parse(effort, seeds).unwrap().range(full_count), expected);
        }
    }

    #[test]
    fn value_that_would_run_nothing_or_something_else_is_refused() {
        for effort in ["0", "-1", "long", "1.5"] {
            assert!(Choice::parse(effort, "7").unwrap_err().starts_with(EFFORT), "{effort}");
        }
        for seeds in [
            "5..5",
            "9..3",
            "..9",
            "..",
            "1..=5",
            "1,2",
            "1-5",
            "18446744073709551615",
            "18446744073709551615..",
        ] {
            assert!(Choice::parse("", seeds).unwrap_err().starts_with(SEEDS), "{seeds}");
        }
    }

    #[test]
    fn search_that_the_long_form_would_miss_is_refused() {
        let search = thread::Builder::new().name("unlisted".into()).spawn(|| range(10));
        let message = search.unwrap().join().unwrap_err().downcast::<String>().unwrap();
        assert!(message.ends_with("randomized.txt: zebu_seeds::unlisted"), "{message}");
    }
}
