//! Runs a series of servers on one data directory. Each starts on the files left by the previous crash, and then
//! crashes in turn.
//!
//! This finds bugs that take several crashes to appear. For example, a stray file from one server is never cleaned up,
//! and a later server mistakes the file for its own.

use std::fs;

use anyhow::{Context as _, Result};

use super::PRODUCTS;
use super::course::{Knowledge, Stretch};
use super::files::{Image, Loss};
use super::lane::Lane;
use super::leader::Way;
use crate::harness::context::{Context, Tally};
use zebu_testkit::java::JavaVersion;
use zebu_testkit::random::Random;
use zebu_testkit::server::Product;

/// Number of server runs in one random walk.
const LIVES: usize = 6;

/// With these settings, a few transactions are enough to create snapshots and new logs, and to purge old files.
const LINES: [&[&str]; 2] = [
    &[],
    &[
        "snapCount=4",
        "snapSizeLimitInKb=1",
        "autopurge.purgeInterval=1",
        "autopurge.snapRetainCount=3",
    ],
];

/// Repeatedly starts and crashes a server on one data directory, picking zebu or Java at random each time. The result
/// of a Java run is ignored unless zebu was the last server to modify the directory.
pub(super) fn walk(context: &Context, lane: &mut Lane<'_>, seed: u64) -> Tally {
    let mut random = Random::new(seed);
    let lines = *random.pick(&LINES);
    let mut knowledge = Knowledge::default();
    let mut image = Image::default();
    let mut story = Vec::new();
    let mut tally = Tally::default();
    let mut crashed = None;
    for _ in 0..LIVES {
        let product = if random.once_in(2) {
            Product::Zebu
        } else {
            *random.pick(&PRODUCTS)
        };
        let stretch = any_stretch(&mut random);
        let is_ours = product == Product::Zebu || crashed == Some(Product::Zebu);
        let (found, promise) = (image.clone(), knowledge.promise);
        match live(lane, lines, product, stretch, &mut image, &mut knowledge, &mut random) {
            Ok(end) => {
                story.push(format!(
                    "{}: {stretch:?}: {end}, which leaves {}",
                    product.name(),
                    image.listing()
                ));
                // Record this server as the last writer of the data directory, unless its run changed nothing.
                if image != found || knowledge.promise != promise {
                    crashed = Some(product);
                }
                tally.passed += u64::from(is_ours);
            }
            // A Java server failed on files that zebu was not the last to write, so zebu is not at fault. Continue with
            // the next server on the same files.
            Err(_) if !is_ours => {}
            Err(error)
                if crashed.is_some_and(|crashed| crashed != Product::Zebu)
                    && lane.java_alone(lines, &found, &knowledge).excuses(&error) =>
            {
                return tally;
            }
            Err(error) => {
                context.announce(&format!(
                    "walk {seed}: {} on {}: {error:#}\n  before that:\n    {}\n  again: cargo xtask handover --walks 1 --seed {seed}",
                    product.name(),
                    found.listing(),
                    story.join("\n    ")
                ));
                tally.failed += 1;
                return tally;
            }
        }
    }
    context.say(&format!("walk {seed}:\n    {}", story.join("\n    ")));
    tally
}

fn any_stretch(random: &mut Random) -> Stretch {
    let mut count = |below| u32::try_from(random.below(below)).unwrap_or(0);
    Stretch {
        missed: count(4),
        proposals: count(6),
        uncommitted: count(3),
        leads: false,
        way: (count(3) == 0).then_some(Way::Tree),
    }
}

/// Runs one server and simulates a crash. Replaces `image` with the data directory that the crash leaves. Returns a
/// description of the crash.
fn live(
    lane: &mut Lane<'_>,
    lines: &[&str],
    product: Product,
    stretch: Stretch,
    image: &mut Image,
    knowledge: &mut Knowledge,
    random: &mut Random,
) -> Result<String> {
    let home = lane.home();
    image.write(&home.data())?;
    let mut after = knowledge.clone();
    let crashes = lane.record(lines, product, &home, &mut after, stretch)?;
    fs::remove_dir_all(&home.folder)?;
    // For Java ZooKeeper 3.8.0, pick only the crash at the end of the run. That release acknowledges the leader's
    // history before writing it to disk, so an earlier crash could lose acknowledged data.
    let is_true = product != Product::Java(JavaVersion::Debian38);
    let crash = if is_true {
        random.pick(&crashes)
    } else {
        let last = crashes.iter().rfind(|crash| crash.loss == Loss::Nothing);
        last.context("the run has no crashes")?
    };
    image.clone_from(&crash.image);
    *knowledge = after;
    knowledge.promise = crash.promise;
    Ok(format!("{} at call {} ({})", crash.loss.what(), crash.call, crash.what))
}
