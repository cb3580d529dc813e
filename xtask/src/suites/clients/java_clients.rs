//! Runs the Java client and Curator test suites against zebu and against the Java server.
//!
//! Both test suites normally run servers in-process. Substitute classes (`interop/java-clients/java`) at the front of
//! the class path start each server as a separate process instead. `interop/java-clients/passes-on-java-3.9.5.txt`
//! lists the tests that pass on the Java server with these classes. All listed tests must pass on zebu.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};

use crate::harness::baseline::{self, Results, read_results};
use crate::harness::context::{Context, Tally};
use crate::harness::install::Need;
use crate::harness::install::downloads::java_client_libraries;
use crate::harness::launch::Suite;
use crate::harness::programs;
use zebu_testkit::ensemble::isolation;
use zebu_testkit::java::{self, JavaOptions, JavaVersion};
use zebu_testkit::process::Process;
use zebu_testkit::server::Product;
use zebu_testkit::workspace::Workspace;
use zebu_testkit::zebu;

/// The product whose results are the baseline.
const MEASURE: Product = Product::Java(JavaVersion::Maven39);
/// Number of parallel test processes. This can exceed the number of cores, because the tests spend most of their time
/// waiting. Runs against Java servers use fewer processes, because JVMs are slow to start.
const WORKERS_ZEBU: usize = 14;
const WORKERS_JAVA: usize = 5;
/// Time limit for the suite. Tests that have not run by then do not count as passed.
const SUITE_WITHIN: Duration = Duration::from_secs(900);

/// The test classes to run. They are started in reverse order, so the slowest ones are listed last.
const CLASSES: [&str; 61] = [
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

/// Slow tests. Each runs in its own JVM, so that it can run in parallel with the other tests of its class.
const LONG: [&str; 22] = [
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
];

/// Runs the tests on zebu as a step of `cargo xtask test`, and compares the results with the recorded baseline.
///
/// # Errors
/// When the tests cannot be run.
pub fn run(context: &Context) -> Result<Tally> {
    let expected = baseline::expected(&expected_file(context.workspace()))?;
    build(context, Product::Zebu)?;
    let results = run_suite(context, Product::Zebu, all_jobs())?;
    baseline::judge(context, MEASURE, &expected, results, |failing| {
        run_suite(context, Product::Zebu, jobs_of(failing))
    })
}

/// What the suite needs.
pub const NEEDS: &[Need] = &[
    Need::Java,
    Need::MavenZooKeeper,
    Need::JavaClientTests,
    Need::Iproute2,
    Need::Namespaces,
];

/// Options of `cargo xtask record-java-clients`.
#[derive(clap::Args)]
pub struct Record {
    /// Number of runs; a test is added to the baseline only if it passes in all of them
    #[arg(long, default_value_t = 3)]
    rounds: u32,
}

impl Suite for Record {
    const NAME: &str = "record-java-clients";

    fn needs(&self) -> Vec<Need> {
        NEEDS.into()
    }

    fn uses_build(&self) -> bool {
        false
    }

    fn run(&self, context: &Context) -> Result<Tally> {
        record(context, self.rounds)
    }
}

/// Runs the tests `rounds` times on the Java server and records the tests that passed every time.
fn record(context: &Context, rounds: u32) -> Result<Tally> {
    build(context, MEASURE)?;
    let heading = format!(
        "Tests of the Java client and of Curator that pass on {} as a process, every time.",
        MEASURE.name()
    );
    let file = expected_file(context.workspace());
    baseline::record(context, &file, &heading, rounds, || {
        run_suite(context, MEASURE, all_jobs())
    })
}

/// Compiles the classes that replace the suites' in-process servers, and removes the previous run's logs.
fn build(context: &Context, product: Product) -> Result<()> {
    let workspace = context.workspace();
    let classes = classes(workspace);
    for folder in [&classes, &logs(workspace)] {
        if folder.exists() {
            fs::remove_dir_all(folder).with_context(|| format!("cannot remove {}", folder.display()))?;
        }
    }
    let mut javac = programs::javac(&classes.join("loose"))?;
    javac.arg("-cp").arg(java_client_libraries(workspace).join("*"));
    sources(&workspace.interop_source("java-clients").join("java"), &mut javac)?;
    context.run(&mut javac)?;
    // Create a class archive, so that the suite's many JVMs start faster. This requires all classes to be in jar files.
    let mut jar = Command::new("jar");
    context.run(jar.args(["cf", "outside.jar", "-C", "loose", "."]).current_dir(classes))?;
    let training = all_jobs().into_iter().filter(|job| simple(job.class) == "TestSetData");
    run_suite(context, product, training.collect()).map(drop)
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
struct Job {
    class: &'static str,
    /// Test filter: names prefixed with `+` to include, or with `-` to exclude.
    choice: Vec<String>,
}

/// Returns a class name without its package.
fn simple(class: &str) -> &str {
    class.rsplit('.').next().unwrap_or(class)
}

fn is_of(test: &str, class: &str) -> bool {
    test.split('.').next() == Some(simple(class))
}

/// Returns the jobs for all tests: one for each slow test, and one for the remaining tests of each class.
fn all_jobs() -> Vec<Job> {
    let long = |class: &'static str| LONG.into_iter().filter(move |test| is_of(test, class));
    let mut jobs: Vec<Job> = CLASSES
        .into_iter()
        .map(|class| Job {
            class,
            choice: long(class).map(|test| format!("-{test}")).collect(),
        })
        .collect();
    for class in CLASSES {
        jobs.extend(long(class).map(|test| Job {
            class,
            choice: vec![format!("+{test}")],
        }));
    }
    jobs
}

/// Returns jobs that run only the given tests.
fn jobs_of(tests: &BTreeSet<String>) -> Vec<Job> {
    let choice = |class| {
        let chosen = tests.iter().filter(|test| is_of(test, class));
        chosen.map(|test| format!("+{test}")).collect::<Vec<_>>()
    };
    CLASSES
        .into_iter()
        .map(|class| Job {
            class,
            choice: choice(class),
        })
        .filter(|job| !job.choice.is_empty())
        .collect()
}

/// Runs the given jobs against one product.
fn run_suite(context: &Context, product: Product, jobs: Vec<Job>) -> Result<Results> {
    let workspace = context.workspace();
    let aside = baseline::set_aside(&set_aside_file(workspace))?;
    let logs = logs(workspace).join(product.name());
    fs::create_dir_all(&logs).with_context(|| format!("cannot make {}", logs.display()))?;
    let properties = properties(workspace, product, &logs)?;
    let deadline = Instant::now() + SUITE_WITHIN;
    let workers = match product {
        Product::Zebu => WORKERS_ZEBU,
        Product::Java(_) => WORKERS_JAVA,
    };
    let archive = classes(workspace).join("classes.jsa");
    let archive_flag = match archive.exists() {
        true => Some(format!("-XX:SharedArchiveFile={}", archive.display())),
        false => (jobs.len() == 1).then(|| format!("-XX:ArchiveClassesAtExit={}", archive.display())),
    };
    baseline::run_jobs(jobs, workers, |job| {
        context.say(&format!("{} {}", simple(job.class), job.choice.join(" ")));
        let folder = tempfile::tempdir().context("no temporary folder")?;
        let results = folder.path().join("results");
        // Run the tests in their own namespaces, so that all ports are free, no port can be reached from outside, and
        // no server outlives the tests.
        let mut command = isolation::with_loopback();
        command
            .args(["java", "-Xmx256m"])
            .args(java::FAST_START)
            .args(&archive_flag);
        command.args(&properties).arg(define("java.io.tmpdir", folder.path()));
        command.arg("-cp").arg(class_path(workspace)?);
        command
            .arg("outside.Run")
            .arg(&results)
            .arg(job.class)
            .args(&job.choice);
        command.args(aside.iter().map(|test| format!("-{test}")));
        command.current_dir(folder.path()).env_remove("SERVER_JVMFLAGS");
        let one = job.choice.iter().find_map(|choice| choice.strip_prefix('+'));
        let log = logs.join(format!("{}.log", one.unwrap_or(simple(job.class))));
        let mut java = Process::spawn("java", &mut command, &log)?;
        match java.wait(deadline.saturating_duration_since(Instant::now())) {
            Ok(status) if status.success() => {}
            Ok(_) => bail!("{} could not be run: {}", job.class, java.log_tail(20)),
            Err(_) => context.announce(&format!("{} was cut short after {SUITE_WITHIN:?}", job.class)),
        }
        read_results(&results)
    })
}

/// Returns the system properties that tell `Server.java` how to start a server process for the tests.
fn properties(workspace: &Workspace, product: Product, logs: &Path) -> Result<Vec<OsString>> {
    let command = match product {
        Product::Zebu => zebu::serve_command(workspace, &[])?,
        Product::Java(version) => {
            let options = JavaOptions {
                heap_mib: Some(64),
                ..JavaOptions::default()
            };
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

fn logs(workspace: &Workspace) -> PathBuf {
    workspace.logs().join("java-clients")
}

fn classes(workspace: &Workspace) -> PathBuf {
    workspace.interop_target("java-clients").join("classes")
}

/// Returns the class path. Our classes come first, to override the test helpers that would run servers in-process.
fn class_path(workspace: &Workspace) -> Result<OsString> {
    std::env::join_paths([
        classes(workspace).join("outside.jar"),
        java_client_libraries(workspace).join("*"),
    ])
    .context("a folder's path holds a colon")
}

fn expected_file(workspace: &Workspace) -> PathBuf {
    let name = format!("passes-on-{}.txt", MEASURE.name());
    workspace.interop_source("java-clients").join(name)
}

fn set_aside_file(workspace: &Workspace) -> PathBuf {
    workspace.interop_source("java-clients").join("set-aside.txt")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_both_recorded_and_set_aside() {
        let workspace = Workspace::locate();
        let aside = baseline::set_aside(&set_aside_file(&workspace)).unwrap();
        for test in baseline::expected(&expected_file(&workspace)).unwrap() {
            assert!(!aside.contains(&test), "{test}");
            assert!(CLASSES.iter().any(|class| is_of(&test, class)), "{test}");
        }
    }

    #[test]
    fn second_attempt_runs_only_failed_tests() {
        let failed = ["ReconfigTest.testRoleChange", "ReconfigMisconfigTest.test"].map(str::to_owned);
        let jobs = jobs_of(&failed.into());
        assert_eq!(jobs.len(), 2);
        assert_eq!(jobs[0].choice, ["+ReconfigMisconfigTest.test"]);
        assert_eq!(jobs[1].choice, ["+ReconfigTest.testRoleChange"]);
    }
}
