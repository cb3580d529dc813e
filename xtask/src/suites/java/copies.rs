//! Copies of subtrees keep their sequence counters and versions in ensembles with Java members, or with members
//! of an earlier zebu.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::symlink;
use std::path::{self, Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use zebu_testkit::client::{Answer, Mode, Op, Session};
use zebu_testkit::ensemble::{Ensemble, Place, Setup};
use zebu_testkit::java::JavaVersion;
use zebu_testkit::process::four_letter_word;
use zebu_testkit::server::Product;
use zebu_testkit::tree;

use crate::harness::context::{Context, Tally};
use crate::harness::install::Need;
use crate::harness::launch::{self, Suite};

/// What [`step`] needs.
pub const NEEDS: &[Need] = &[Need::Java, Need::MavenZooKeeper, Need::DebianZooKeeper];

const MEMBERS: [Product; 3] = [
    Product::Zebu,
    Product::Java(JavaVersion::Maven39),
    Product::Java(JavaVersion::Debian38),
];
const PASSED: &str = "counters, versions and digests are equal on all members";
const PATIENCE: Duration = Duration::from_secs(120);
/// A number that only a leader of this build reaches in time, and that leaves room for one more sequential node.
const HUGE: i32 = i32::MAX - 1;

/// Options of `cargo xtask copies`.
#[derive(clap::Args)]
pub struct Options {
    /// Mix this earlier build of zebu with the new one, instead of Java servers
    #[arg(long, value_name = "BINARY")]
    upgrade_from: Option<PathBuf>,
}

impl Suite for Options {
    const NAME: &str = "copies";

    fn needs(&self) -> Vec<Need> {
        self.upgrade_from.as_ref().map_or(NEEDS, |_| &[]).into()
    }

    fn run(&self, context: &Context) -> Result<Tally> {
        let Some(old) = &self.upgrade_from else {
            return step(context);
        };
        let (old, new) = (path::absolute(old)?, context.workspace().zebu_binary());
        let case = |name, builds| launch::case(context, name, |folder| two_builds(context, folder, builds));
        Ok(case("the earlier build leads", [&old, &new]).plus(case("the new build leads", [&new, &old])))
    }
}

/// How the leader raises a number.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pace {
    AtOnce,
    InSteps,
}

/// Imports and moves a subtree through each member, under each of them as the leader.
///
/// # Errors
/// Never: a case that fails is counted.
pub fn step(context: &Context) -> Result<Tally> {
    Ok(launch::case(context, "three leaders", |folder| {
        let places = Place::loopback_free(3)?;
        let mut ensemble = Ensemble::prepare(context.workspace(), folder, &Setup::default(), &MEMBERS, &places)?;
        // The members exchange their programs, so each also replays a log that another has written.
        for round in 0..MEMBERS.len() {
            for index in 0..MEMBERS.len() {
                ensemble
                    .member(index)
                    .change_program(MEMBERS[(index + round + 1) % MEMBERS.len()]);
            }
            ensemble.start_led_by(2, PATIENCE)?;
            let product = ensemble.member(2).program();
            let pace = match product {
                Product::Zebu => Pace::AtOnce,
                Product::Java(_) => Pace::InSteps,
            };
            copy_through_all(context, folder, &ensemble, &product.name(), pace)
                .map_err(|error| ensemble.explain(error))
                .with_context(|| format!("{} leads", product.name()))?;
            ensemble.stop(PATIENCE)?;
        }
        Ok(PASSED.to_owned())
    }))
}

/// Copies through an ensemble in which one follower runs another build than the leader.
fn two_builds(context: &Context, folder: &Path, [leader, follower]: [&PathBuf; 2]) -> Result<String> {
    let installed = folder.join("zebu");
    symlink(leader, &installed)?;
    let (workspace, places) = (
        context.workspace().with_zebu_binary(installed.clone()),
        Place::loopback_free(3)?,
    );
    let mut ensemble = Ensemble::prepare(&workspace, folder, &Setup::default(), &[Product::Zebu; 3], &places)?;
    ensemble.start_led_by(2, PATIENCE)?;
    fs::remove_file(&installed)?;
    symlink(follower, &installed)?;
    // At its second start, the follower replays what it has logged for the first copies.
    for round in ["first", "second"] {
        ensemble.member(0).stop(PATIENCE)?;
        ensemble.member(0).start()?;
        ensure!(ensemble.wait_until_all_serve(PATIENCE)? == 2, "the leader has changed");
        copy_through_all(context, folder, &ensemble, round, Pace::AtOnce).map_err(|error| ensemble.explain(error))?;
    }
    Ok(PASSED.to_owned())
}

/// Copies to new nodes whose names begin with `round`, and compares the members.
fn copy_through_all(context: &Context, folder: &Path, ensemble: &Ensemble, round: &str, pace: Pace) -> Result<()> {
    let servers = ensemble.clients();
    for (index, server) in servers.iter().enumerate() {
        let shell = |line: &str| {
            let mut command = Command::new(context.workspace().zebu_binary());
            command.current_dir(folder).args(["shell", "-s", &server.to_string()]);
            context.say(&format!("zebu shell -s {server} {line}"));
            let output = command.args(line.split(' ')).output()?;
            anyhow::Ok((output.status.success(), String::from_utf8(output.stderr)?))
        };
        for number in [2500, HUGE] {
            let root = format!("/{round}-{index}-{number}");
            fs::write(folder.join("export"), export(number))?;
            let (is_done, said) = shell(&format!("import {root}-old export"))?;
            if number == HUGE && pace == Pace::InSteps {
                let is_named = said.contains(&format!("{root}-old (version 0 instead of {HUGE})"));
                ensure!(!is_done && is_named, "{root} was not refused for its numbers: {said}");
                ensure!(!shell(&format!("stat {root}-old"))?.0, "{root} was partly imported");
                continue;
            }
            ensure!(is_done, "{root} was not imported: {said}");
            let (is_moved, said) = shell(&format!("mv {root}-old {root}"))?;
            ensure!(is_moved, "{root} was not moved: {said}");
            check_numbers(*server, &root, number)?;
        }
    }
    let mut differences = tree::of_all(&servers)?;
    // Each server writes this node itself, and a Java leader can leave it empty.
    differences.retain(|line| !line.contains(": /zookeeper/config is "));
    ensure!(differences.is_empty(), "the trees differ: {differences:?}");
    for server in servers {
        let metrics = four_letter_word(server, "mntr")?;
        let mismatches = metrics
            .lines()
            .find_map(|line| line.strip_prefix("zk_digest_mismatches_count\t"));
        ensure!(
            mismatches == Some("0"),
            "{server} has digest mismatches: {mismatches:?}"
        );
    }
    Ok(())
}

/// Returns an export whose root has this version and counter.
fn export(number: i32) -> String {
    let acl = r#""acl":[{"scheme":"world","id":"anyone","perms":"cdrwa"}]"#;
    format!(
        r#"{{"zebuExport":2}}
{{"path":"/a","data":"top",{acl},"version":{number},"counter":{number}}}
{{"path":"/a/empty",{acl},"version":3,"counter":40}}
{{"end":true}}
"#
    )
}

fn check_numbers(server: SocketAddr, root: &str, number: i32) -> Result<()> {
    let mut session = Session::open(server, 30_000)?;
    for (path, version, counter) in [(root.to_owned(), number, number), (format!("{root}/empty"), 3, 40)] {
        let found = session.must(&Op::Get(path.clone()))?;
        ensure!(
            matches!(&found, Answer::Data(_, stat) if stat.version == version),
            "{path}: {found:?}"
        );
        let made = session.must(&Op::create_as(format!("{path}/n"), "", Mode::Sequential))?;
        let expected = format!("{path}/n{counter:010}");
        ensure!(
            matches!(&made, Answer::Created { path, .. } if *path == expected),
            "{made:?}, not {expected}"
        );
    }
    Ok(session.close()?)
}
