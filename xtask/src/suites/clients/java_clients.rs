//! Runs the Java client and Curator test suites against zebu and against the Java server.
//!
//! Both test suites normally run servers in-process. Substitute classes (`interop/java-clients/java`) at the front of
//! the class path start each server as a separate process instead. The tests are found in the libraries' jars. Each must
//! have a recorded result on the Java server, or a reason why it is set aside. Those that pass on Java must pass on zebu.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};

use crate::harness::baseline::{self, Baseline, Outcome, Results, read_results};
use crate::harness::context::{Context, Tally};
use crate::harness::install::Need;
use crate::harness::install::downloads::java_client_libraries;
use crate::harness::launch::Suite;
use crate::harness::programs;
use crate::harness::surroundings::{Site, Surroundings};
use zebu_testkit::ensemble::isolation;
use zebu_testkit::java::{self, JavaOptions, JavaVersion};
use zebu_testkit::process::Process;
use zebu_testkit::server::Product;
use zebu_testkit::workspace::Workspace;
use zebu_testkit::zebu;

/// The product whose results are the baseline.
const MEASURE: Product = Product::Java(JavaVersion::Maven395);
/// Number of parallel test processes. This can exceed the number of cores, because the tests spend most of their time
/// waiting. Runs against Java servers use fewer processes, because JVMs are slow to start.
const WORKERS_ZEBU: usize = 14;
const WORKERS_JAVA: usize = 5;
/// Time limit for the suite. Tests that have not run by then do not count as passed.
const SUITE_WITHIN: Duration = Duration::from_secs(3000);
/// Time limit for one test, in seconds. On Java it is lower, so that no test is recorded that comes near the limit.
const TEST_SECONDS_ZEBU: u32 = 300;
const TEST_SECONDS_JAVA: u32 = 150;

/// The classes of the short form. They are started in reverse order, so the slowest ones are listed last.
const SHORT_FORM: [&str; 61] = [
    "org.apache.zookeeper.test.ACLRootTest",
    "org.apache.zookeeper.test.AsyncOpsTest",
    "org.apache.zookeeper.test.AuthTest",
    "org.apache.zookeeper.test.CheckTest",
    "org.apache.zookeeper.test.ChrootTest",
    "org.apache.zookeeper.test.ClientTest",
    "org.apache.zookeeper.test.CreateTest",
    "org.apache.zookeeper.server.CreateTTLTest",
    "org.apache.zookeeper.test.DisconnectedWatcherTest",
    "org.apache.zookeeper.GetAllChildrenNumberTest",
    "org.apache.zookeeper.test.GetChildren2Test",
    "org.apache.zookeeper.GetEphemeralsTest",
    "org.apache.zookeeper.test.LocalSessionsOnlyTest",
    "org.apache.zookeeper.test.MultiAsyncTransactionTest",
    "org.apache.zookeeper.test.MultiOperationTest",
    "org.apache.zookeeper.test.NullDataTest",
    "org.apache.zookeeper.test.PersistentRecursiveWatcherTest",
    "org.apache.zookeeper.test.PersistentWatcherACLTest",
    "org.apache.zookeeper.test.PersistentWatcherTest",
    "org.apache.zookeeper.test.QuorumRestartTest",
    "org.apache.zookeeper.test.QuorumTest",
    "org.apache.zookeeper.RemoveWatchesTest",
    "org.apache.zookeeper.test.SessionInvalidationTest",
    "org.apache.zookeeper.test.SessionUpgradeTest",
    "org.apache.zookeeper.test.StatTest",
    "org.apache.zookeeper.test.SyncCallTest",
    "org.apache.zookeeper.test.WatchEventWhenAutoResetTest",
    "org.apache.zookeeper.test.WatcherFuncTest",
    "org.apache.zookeeper.test.WatcherTest",
    "org.apache.curator.framework.imps.TestCreate",
    "org.apache.curator.framework.imps.TestDelete",
    "org.apache.curator.framework.imps.TestSetData",
    "org.apache.curator.framework.imps.TestTtlNodes",
    "org.apache.curator.framework.imps.TestTransactionsNew",
    "org.apache.curator.framework.imps.TestWatchesBuilder",
    "org.apache.curator.framework.imps.TestFrameworkEdges",
    "org.apache.curator.framework.recipes.watch.TestPersistentWatcher",
    "org.apache.curator.framework.recipes.locks.TestInterProcessMutex",
    "org.apache.curator.framework.recipes.locks.TestInterProcessReadWriteLock",
    "org.apache.curator.framework.recipes.locks.TestInterProcessSemaphoreMutex",
    "org.apache.curator.framework.recipes.barriers.TestDistributedBarrier",
    "org.apache.curator.framework.recipes.cache.TestPathChildrenCache",
    "org.apache.curator.framework.recipes.cache.TestTreeCache",
    "org.apache.curator.framework.recipes.cache.TestNodeCache",
    "org.apache.curator.framework.recipes.cache.TestCuratorCache",
    "org.apache.curator.framework.recipes.nodes.TestPersistentNode",
    "org.apache.curator.framework.recipes.nodes.TestPersistentTtlNode",
    "org.apache.curator.framework.recipes.leader.TestLeaderSelector",
    "org.apache.curator.framework.recipes.leader.TestLeaderLatch",
    "org.apache.curator.framework.ensemble.TestEnsembleProvider",
    "org.apache.curator.framework.imps.TestWithCluster",
    "org.apache.zookeeper.test.ReconfigMisconfigTest",
    "org.apache.zookeeper.test.ReconfigExceptionTest",
    "org.apache.zookeeper.server.quorum.ReconfigLegacyTest",
    "org.apache.zookeeper.server.quorum.ReconfigBackupTest",
    "org.apache.zookeeper.server.quorum.ReconfigRollingRestartCompatibilityTest",
    "org.apache.curator.framework.imps.TestReconfiguration",
    "org.apache.zookeeper.server.quorum.ReconfigFailureCasesTest",
    "org.apache.zookeeper.server.quorum.ReconfigRecoveryTest",
    "org.apache.zookeeper.server.quorum.StandaloneDisabledTest",
    "org.apache.zookeeper.test.ReconfigTest",
];

/// The class and the test whose JVM writes the class archive.
const TRAINING: (&str, &str) = ("org.apache.curator.framework.imps.TestDelete", "TestDelete.testNormal");

/// This class generates large RSA keys, which takes minutes without the optimizing compiler.
const MAKES_KEYS: &str = "QuorumSSLTest";

/// Slow tests, and classes of slow tests. Each runs in its own JVM, so that it can run in parallel with the other tests of its class.
const LONG: [&str; 23] = [
    "TestFrameworkEdges.testReconnectAfterLoss",
    "TestFrameworkEdges.testProtectionWithKilledSession",
    "TestFrameworkEdges.testBackgroundFailure",
    "TestLeaderSelector.testErrorPolicies",
    "TestLeaderSelector.testRotatingLeadership",
    "TestLeaderLatch.testErrorPolicies",
    "TestLeaderLatch.testLostConnection",
    "TestLeaderLatch.testGetChildrenHitsNoNode",
    "TestLeaderLatch.testWithCircuitBreaker",
    "TestEnsembleProvider.testAfterSessionExpiration",
    "ReconfigRecoveryTest.testNextConfigUnreachable",
    "ReconfigRecoveryTest.testNextConfigAlreadyActive",
    "ReconfigFailureCasesTest.testObserverToParticipantConversionFails",
    "StandaloneDisabledTest.startObserver",
    "ReconfigTest.testQuorumSystemChange",
    "ReconfigTest.testRoleChange",
    "ReconfigTest.testPortChangeToBlockedPortFollower",
    "ReconfigTest.testPortChangeToBlockedPortLeader",
    "ReconfigTest.testRemoveAddTwo",
    "ReconfigTest.testBulkReconfig",
    "ReconfigTest.testPortChange",
    "StandaloneDisabledTest.startSingleServerTest",
    MAKES_KEYS,
];

/// Runs the short form on zebu as a step of `cargo xtask test`, and compares the results with the recorded baseline.
///
/// # Errors
/// When the tests cannot be run.
pub fn run(context: &Context) -> Result<Tally> {
    let only = SHORT_FORM.map(str::to_owned).into();
    Options {
        only,
        ..Options::default()
    }
    .run(context)
}

/// What the suite needs.
pub const NEEDS: &[Need] = &[
    Need::Java,
    Need::MavenZooKeeper,
    Need::JavaClientTests,
    Need::Iproute2,
    Need::Namespaces,
];

/// Options of `cargo xtask java-clients`.
#[derive(clap::Args, Default)]
pub struct Options {
    /// What lies between clients and servers. ZooKeeper's own tests run only in plain surroundings
    #[arg(long, value_enum, default_value_t)]
    surroundings: Surroundings,
    /// Run only these classes or packages, given with their full names
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Run the tests that have no record on Java this many times instead, and add their results
    #[arg(long, value_name = "ROUNDS")]
    record: Option<u32>,
}

impl Suite for Options {
    const NAME: &str = "java-clients";

    fn needs(&self) -> Vec<Need> {
        self.surroundings.needs(NEEDS)
    }

    fn uses_build(&self) -> bool {
        self.record.is_none()
    }

    fn run(&self, context: &Context) -> Result<Tally> {
        let source = context.workspace().interop_source("java-clients");
        let mut baseline = Baseline::read(&source, MEASURE, self.surroundings.suffix())?;
        let product = self.record.map_or(Product::Zebu, |_| MEASURE);
        let stage = Stage::new(context, product, self.surroundings)?;
        let mut tests = stage.tests()?;
        let all = tests.len();
        let aside = set_aside(&source, self.surroundings)?;
        tests.retain(|test| !aside.iter().any(|entry| test.is_covered_by(entry)));
        let unknown = tests.iter().filter(|test| !baseline.knows(&test.name)).count();
        let (passes, fails, left_out) = (baseline.passes.len(), baseline.fails.len(), all - tests.len());
        context.announce(&format!(
            "the jars have {all} tests: {passes} pass on Java, {fails} fail there, {left_out} are set aside, {unknown} have no record"
        ));
        ensure!(
            passes + fails + unknown == tests.len(),
            "a recorded test is set aside or no longer exists, or two tests have one name"
        );
        let is_chosen = |test: &Test| self.only.is_empty() || self.only.iter().any(|entry| test.is_covered_by(entry));
        if let Some(rounds) = self.record {
            tests.retain(|test| is_chosen(test) && !baseline.knows(&test.name));
            return baseline.record(context, rounds, || stage.run(jobs(&tests)));
        }
        // A test without a record always runs, and so fails even the short form.
        tests.retain(|test| is_chosen(test) && baseline.passes.contains(&test.name) || !baseline.knows(&test.name));
        baseline
            .passes
            .retain(|name| tests.iter().any(|test| test.name == *name));
        ensure!(!tests.is_empty(), "no test is chosen");
        baseline::judge(context, &baseline, stage.run(jobs(&tests))?, |failing| {
            stage.run(jobs(tests.iter().filter(|test| failing.contains(&test.name))))
        })
    }
}

/// Returns the tests, classes and packages that are not run.
fn set_aside(source: &Path, surroundings: Surroundings) -> Result<Vec<String>> {
    let mut entries = baseline::set_aside(&source.join("set-aside.txt"))?;
    if surroundings != Surroundings::Plain {
        // What fails on Java in plain text is not tried again.
        entries.extend(Baseline::read(source, MEASURE, "")?.fails.into_keys());
        entries.extend(baseline::set_aside(
            &source.join(format!("set-aside{}.txt", surroundings.suffix())),
        )?);
    }
    Ok(entries)
}

/// A test in one of the jars.
#[derive(Debug)]
struct Test {
    /// The class with its package.
    class: String,
    /// `Class.method`.
    name: String,
    extends_stand_in: bool,
}

impl Test {
    /// Returns whether an entry names this test, its class, or a package around it. An entry that ends with `.*` covers only
    /// the classes of a package that extend no stand-in and are not in the short form.
    fn is_covered_by(&self, entry: &str) -> bool {
        let is_in = |package: &str| {
            self.class
                .strip_prefix(package)
                .is_some_and(|rest| rest.starts_with('.'))
        };
        match entry.strip_suffix(".*") {
            Some(package) => is_in(package) && !self.extends_stand_in && !SHORT_FORM.contains(&&*self.class),
            None => is_in(entry) || [&*self.name, &*self.class, simple(&self.class)].contains(&entry),
        }
    }
}

/// Adds all source files in `folder` and its subfolders to the arguments.
fn sources(folder: &Path, javac: &mut Command) -> Result<()> {
    for entry in fs::read_dir(folder).with_context(|| format!("cannot list {}", folder.display()))? {
        let path = entry?.path();
        if path.is_dir() {
            sources(&path, javac)?;
        } else {
            javac.arg(path);
        }
    }
    Ok(())
}

/// A single JVM invocation that runs tests from one class.
#[derive(Debug, PartialEq, Eq)]
struct Job<'a> {
    class: &'a str,
    tests: Vec<&'a str>,
}

/// Returns a class name without its package.
fn simple(class: &str) -> &str {
    class.rsplit('.').next().unwrap_or(class)
}

/// Returns one job for each slow test, and one for the remaining tests of each class. The slowest jobs come last.
fn jobs<'a>(tests: impl IntoIterator<Item = &'a Test>) -> Vec<Job<'a>> {
    let mut jobs = BTreeMap::<_, Vec<_>>::new();
    for Test { class, name, .. } in tests {
        let long = LONG.iter().position(|long| [&**name, simple(class)].contains(long));
        let alone = long.map(|place| (place, name));
        let place = SHORT_FORM.iter().position(|known| known == class);
        // Nothing is known about the time of the other classes, so they start early.
        jobs.entry((alone, place.unwrap_or(usize::MAX), &**class))
            .or_default()
            .push(&**name);
    }
    Vec::from_iter(jobs.into_iter().map(|((.., class), tests)| Job { class, tests }))
}

/// Runs tests against one product.
struct Stage<'a> {
    context: &'a Context,
    product: Product,
    site: Site,
    /// Our compiled classes.
    classes: PathBuf,
    logs: PathBuf,
}

impl<'a> Stage<'a> {
    /// Compiles the classes that replace the suites' in-process servers, and removes the previous run's logs.
    fn new(context: &'a Context, product: Product, surroundings: Surroundings) -> Result<Self> {
        let (workspace, variant) = (context.workspace(), product.name() + surroundings.suffix());
        let stage = Self {
            context,
            product,
            site: Site::new(context, surroundings)?,
            classes: workspace.interop_target("java-clients").join(&variant),
            logs: workspace.logs().join("java-clients").join(&variant),
        };
        for folder in [&stage.classes, &stage.logs] {
            if folder.exists() {
                fs::remove_dir_all(folder).with_context(|| format!("cannot remove {}", folder.display()))?;
            }
            fs::create_dir_all(folder).with_context(|| format!("cannot make {}", folder.display()))?;
        }
        let mut javac = programs::javac(&stage.classes.join("loose"))?;
        javac.arg("-cp").arg(java_client_libraries(workspace).join("*"));
        sources(&workspace.interop_source("java-clients").join("java"), &mut javac)?;
        context.run(&mut javac)?;
        // Create a class archive, so that the suite's many JVMs start faster. This requires all classes to be in jar files.
        let mut jar = Command::new("jar");
        context.run(
            jar.args(["cf", "outside.jar", "-C", "loose", "."])
                .current_dir(&stage.classes),
        )?;
        let (class, test) = TRAINING;
        stage.start(class, &[test], Instant::now() + SUITE_WITHIN)?;
        Ok(stage)
    }

    /// Returns all tests in the libraries' jars.
    fn tests(&self) -> Result<Vec<Test>> {
        let (libraries, list) = (
            java_client_libraries(self.context.workspace()),
            self.classes.join("tests"),
        );
        let mut java = Command::new("java");
        java.args(java::FAST_START).arg("-cp").arg(self.class_path()?);
        java.arg("outside.Tests").arg(&list);
        for entry in fs::read_dir(libraries).context("cannot list the libraries")? {
            java.args(Some(entry?.path()).filter(|jar| jar.to_string_lossy().ends_with("-tests.jar")));
        }
        self.context.run(&mut java)?;
        let test = |line: &str| match Vec::from_iter(line.split('\t'))[..] {
            [class, name, extends_stand_in] => Ok(Test {
                class: class.to_owned(),
                name: name.to_owned(),
                extends_stand_in: extends_stand_in.parse()?,
            }),
            _ => bail!("not a test: {line}"),
        };
        fs::read_to_string(list)?.lines().map(test).collect()
    }

    fn run(&self, jobs: Vec<Job<'_>>) -> Result<Results> {
        let deadline = Instant::now() + SUITE_WITHIN;
        let workers = match self.product {
            Product::Zebu => WORKERS_ZEBU,
            Product::Java(_) => WORKERS_JAVA,
        };
        baseline::run_jobs(jobs, workers, |job| {
            let (mut results, mut left) = (Results::new(), job.tests.clone());
            // A test that hangs ends its JVM, so the rest of the class needs another one.
            while !left.is_empty() {
                let before = left.len();
                results.extend(self.start(job.class, &left, deadline)?);
                left.retain(|test| !results.contains_key(*test));
                if left.len() == before {
                    results.extend(left.drain(..).map(|test| (test.to_owned(), Outcome::not_started())));
                }
            }
            Ok(results)
        })
    }

    /// Runs one JVM.
    fn start(&self, class: &str, tests: &[&str], deadline: Instant) -> Result<Results> {
        let name = if let [test] = tests { test } else { simple(class) };
        self.context.say(name);
        let folder = tempfile::tempdir().context("no temporary folder")?;
        let (results, archive) = (folder.path().join("results"), self.classes.join("classes.jsa"));
        let archive_flag = match archive.exists() {
            true => format!("-XX:SharedArchiveFile={}", archive.display()),
            false => format!("-XX:ArchiveClassesAtExit={}", archive.display()),
        };
        let seconds = match self.product {
            Product::Zebu => TEST_SECONDS_ZEBU,
            Product::Java(_) => TEST_SECONDS_JAVA,
        };
        // Run the tests in their own namespaces, so that all ports are free, no port can be reached from outside, and
        // no server outlives the tests.
        let mut command = isolation::with_loopback();
        command.args(self.site.prefix()).envs(self.site.environment());
        command.args(["java", "-Xmx256m"]).args(java::FAST_START);
        command.args((simple(class) == MAKES_KEYS).then_some("-XX:TieredStopAtLevel=4"));
        command.args((archive.exists() || (class, name) == TRAINING).then_some(archive_flag));
        command.args(properties(self.context.workspace(), self.product, &self.logs)?);
        command.args(self.site.java_options());
        command.args(
            self.site
                .environment()
                .map(|_| define("outside.lockDown", self.site.lock_down_script())),
        );
        command.arg(define("java.io.tmpdir", folder.path()));
        command.arg("-cp").arg(self.class_path()?);
        command
            .arg("outside.Run")
            .arg(&results)
            .arg(seconds.to_string())
            .arg(class)
            .args(tests);
        command.current_dir(folder.path()).env_remove("SERVER_JVMFLAGS");
        let mut java = Process::spawn("java", &mut command, &self.logs.join(format!("{name}.log")))?;
        match java.wait(deadline.saturating_duration_since(Instant::now())) {
            Ok(status) if status.success() => {}
            // Some tests run a Java server's code, which may end the JVM.
            Ok(_) => self
                .context
                .announce(&format!("{class} has ended its JVM: {}", java.log_tail(5))),
            Err(_) => bail!("{class} was cut short after {SUITE_WITHIN:?}"),
        }
        read_results(&results)
    }

    /// Returns the class path. Our classes come first, to override the test helpers that would run servers in-process.
    fn class_path(&self) -> Result<OsString> {
        let libraries = java_client_libraries(self.context.workspace()).join("*");
        std::env::join_paths([self.classes.join("outside.jar"), libraries]).context("a folder's path holds a colon")
    }
}

/// Returns the system properties that tell `Server.java` how to start a server process for the tests.
fn properties(workspace: &Workspace, product: Product, logs: &Path) -> Result<Vec<OsString>> {
    let command = match product {
        Product::Zebu => zebu::serve_command(workspace, &[])?,
        Product::Java(version) => {
            let options = JavaOptions::new(64, &[]);
            java::command(workspace, version, &options, java::SERVER_MAIN)?
        }
    };
    let mut words: Vec<&OsStr> = std::iter::once(command.get_program())
        .chain(command.get_args())
        .collect();
    let main = match product {
        Product::Zebu => None,
        Product::Java(_) => words.pop(),
    };
    Ok(vec![
        define("outside.program", words.join(OsStr::new("\n"))),
        define("outside.main", main.unwrap_or_default()),
        define("outside.logs", logs),
        // Disable the tests' ten-second timeout, which assumes in-process servers on an idle machine.
        define("junit.jupiter.execution.timeout.mode", "disabled"),
        define("zookeeper.admin.enableServer", "false"),
        define("zookeeper.4lw.commands.whitelist", "*"),
    ])
}

fn define(name: &str, value: impl AsRef<OsStr>) -> OsString {
    let mut text = OsString::from(format!("-D{name}="));
    text.push(value);
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn test(class: &str, method: &str, extends_stand_in: bool) -> Test {
        Test {
            class: class.to_owned(),
            name: format!("{}.{method}", simple(class)),
            extends_stand_in,
        }
    }

    #[test]
    fn a_reason_for_the_rest_of_a_package_does_not_cover_a_class_that_can_run() {
        let plain = test("org.apache.zookeeper.test.Other", "one", false);
        for entry in ["org.apache.zookeeper.*", "org.apache.zookeeper", "Other", "Other.one"] {
            assert!(plain.is_covered_by(entry), "{entry}");
        }
        for entry in ["org.apache.zoo", "Oth", "Other.on"] {
            assert!(!plain.is_covered_by(entry), "{entry}");
        }
        for runs in [test(&plain.class, "one", true), test(SHORT_FORM[0], "one", false)] {
            assert!(!runs.is_covered_by("org.apache.zookeeper.*"));
        }
    }

    #[test]
    fn a_slow_test_has_a_job_of_its_own_that_starts_first() {
        let class = "org.apache.zookeeper.test.ReconfigTest";
        let tests = ["a", "testRoleChange", "z"].map(|method| test(class, method, false));
        let jobs = Vec::from_iter(jobs(&tests).into_iter().map(|job| job.tests));
        assert_eq!(
            jobs,
            [
                &["ReconfigTest.a", "ReconfigTest.z"][..],
                &["ReconfigTest.testRoleChange"]
            ]
        );
    }
}
