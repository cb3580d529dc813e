//! A property test of the commands that change znodes.
//!
//! A seed draws a tree, a command, and a request at which something goes wrong. No znode may be lost or come back, and
//! the message must be true. The test then follows the advice as printed, and checks the result.
//!
//! In every fourth seed, the first command meets a leader like Java's, which has no conditions for deletes. Only then are the
//! limits excused that `docs/copying.md` states for such a leader.
//!
//! | Variable | Meaning |
//! |---|---|
//! | `ZEBU_TEST_SEEDS` | one seed, or a range such as `0..10000` |
//! | `ZEBU_TEST_PROGRAM` | the `zebu` to test, instead of this build |
//! | `ZEBU_TEST_JAVA` | the Java release to use as the server, such as `3.8.0` |

mod case;
mod judge;
pub(crate) mod relay;
mod steady;
mod whole;
mod windows;
mod world;

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::{env, thread};

use parking_lot::Mutex;
use zebu_testkit::java::JavaVersion;
use zebu_testkit::server::{Product, Server, ServerConfig};
use zebu_testkit::superuser;
use zebu_testkit::workspace::Workspace;

/// Seeds of the long form. They reach every piece of advice.
const FULL_COUNT: u64 = 500;
/// Seeds that run at the same time. They mostly wait.
const WORKERS: usize = 4;
/// Seeds after which the server is replaced, so that its log stays small.
const SEEDS_PER_SERVER: u16 = 500;

fn program() -> String {
    env::var("ZEBU_TEST_PROGRAM").unwrap_or_else(|_| env!("CARGO_BIN_EXE_zebu").to_owned())
}

fn start(product: Product, dir: &Path) -> Server {
    let config = ServerConfig::new()
        .unwrap()
        .line(superuser::SETTING)
        .line("maxSessionTimeout=600000\nforceSync=no\npreAllocSize=64\nextendedTypesEnabled=true\nenforceQuota=true")
        // The test itself looks for containers that the server would remove, so that a seed always has one result.
        .property("znode.container.checkIntervalMs", "86400000");
    Server::start(
        &Workspace::locate().with_zebu_binary(program().into()),
        product,
        dir,
        &config,
    )
    .unwrap()
}

#[test]
fn command_that_fails_harms_nothing_and_its_advice_is_safe() {
    let Range { start: first, end } = zebu_seeds::range(FULL_COUNT);
    let product = env::var("ZEBU_TEST_JAVA").map_or(Product::Zebu, |number| {
        let known = [
            JavaVersion::Debian38,
            JavaVersion::Maven38,
            JavaVersion::Maven39,
            JavaVersion::Maven395,
        ];
        Product::Java(known.into_iter().find(|version| version.number() == number).unwrap())
    });
    let (failures, followed) = (Mutex::new(BTreeMap::new()), Mutex::new(BTreeMap::<_, u32>::new()));
    for first in (first..end).step_by(SEEDS_PER_SERVER.into()) {
        let dir = tempfile::tempdir().unwrap();
        let (server, next) = (start(product, dir.path()), AtomicU64::new(first));
        let (address, end) = (server.address(), end.min(first + u64::from(SEEDS_PER_SERVER)));
        let work = || {
            for seed in std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed)).take_while(|seed| *seed < end) {
                let mut case = case::Case::draw(seed, address, product);
                if let Err(fault) = case.play() {
                    failures.lock().insert(seed, (fault, case.story.clone()));
                }
                for advice in case.finish() {
                    *followed.lock().entry(advice).or_default() += 1;
                }
            }
        };
        thread::scope(|scope| (0..WORKERS).for_each(|_| drop(scope.spawn(work))));
    }
    let (failures, followed) = (failures.into_inner(), followed.into_inner());
    println!("advice that was followed: {followed:#?}");
    for (seed, (fault, story)) in &failures {
        println!("seed {seed}: {fault}\n{story}");
    }
    assert!(failures.is_empty(), "{} seeds fail", failures.len());
    // A test that never gets as far as a piece of advice proves nothing about it.
    let all = case::ADVICE
        .iter()
        .map(|(advice, _)| advice)
        .chain([&case::LOAN_ADVICE]);
    for advice in all.filter(|_| first == 0 && end >= FULL_COUNT) {
        assert!(followed.contains_key(advice), "never advised: {advice}");
    }
}
