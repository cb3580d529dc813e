//! Tests disk failures under load. The server must exit with the documented exit code and suggest a remedy. Once the
//! disk works again, all acknowledged data must still be there.
//!
//! `interop/faults/faults.c` injects the faults: it is preloaded into the server and makes selected system calls fail.
//! One fault is real rather than simulated: a file size limit enforced by the operating system.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result};

use crate::harness::context::{Context, Tally};

use super::life::{Life, Setup};
use super::random;

/// A configuration with small log files and frequent snapshots, so that a short test reaches every file operation.
const SETUP: Setup = Setup {
    name: "failing disk",
    lines: &["snapCount=300", "preAllocSize=16", "txnLogSizeLimitInKb=64"],
    value_bytes_max: 300,
    // Store logs and snapshots in different folders, so that a fault can target one without affecting the other.
    separate_log: true,
};

/// A configuration without snapshots, for testing a log file that hits the file size limit. Snapshots are larger than
/// log files, so they would hit the limit first.
const SETUP_WITHOUT_SNAPSHOTS: Setup = Setup {
    name: "failing disk without snapshots",
    lines: &["snapCount=1000000", "preAllocSize=16", "txnLogSizeLimitInKb=64"],
    value_bytes_max: SETUP.value_bytes_max,
    separate_log: SETUP.separate_log,
};

/// When the disk fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum When {
    /// Under load.
    Serving,
    /// During server startup.
    Starting,
}

/// A disk failure to test.
#[derive(Clone, Copy, Debug)]
struct Fault {
    name: &'static str,
    when: When,
    /// The fault to inject, in the format that `faults.c` reads.
    faults: &'static str,
    /// Maximum file size in bytes; 0 for no limit.
    file_bytes: u32,
    /// Acceptable exit codes. There is more than one if timing determines which file the fault hits.
    codes: &'static [i32],
    /// Strings that the error message must contain: where the error occurred, its cause, and how to fix it.
    words: &'static [&'static str],
}

const SPACE: &str = "Free space on that disk";
const DISK: &str = "Check the disk";

/// The disk faults to inject. Exit code 11 means a log error, 10 a snapshot error and 3 a data directory error. The
/// patterns `.log.` and `.snapshot.` match the temporary names under which the server creates new files.
const FAULTS: &[Fault] = &[
    Fault {
        name: "the disk is full when the log is written",
        when: When::Serving,
        faults: "write:/log.:40:on:ENOSPC",
        file_bytes: 0,
        codes: &[11],
        words: &["log.", "No space left", SPACE],
    },
    Fault {
        name: "the disk is full when the log is extended",
        when: When::Serving,
        faults: "extend:.txns.:3:on:ENOSPC",
        file_bytes: 0,
        codes: &[11],
        words: &["log.", "No space left", SPACE],
    },
    Fault {
        name: "the disk is full when a log file is made",
        when: When::Serving,
        faults: "create:.txns.:3:on:ENOSPC",
        file_bytes: 0,
        codes: &[11],
        words: &["log.", "No space left", SPACE],
    },
    Fault {
        name: "one fsync of the log fails",
        when: When::Serving,
        faults: "sync:/log.:30:once:EIO",
        file_bytes: 0,
        codes: &[11],
        words: &["log.", "Input/output error", DISK],
    },
    Fault {
        name: "one fsync of the folder of the log fails",
        when: When::Serving,
        // Fail the sixth fsync of the log folder, so that the failure occurs under load. The first few fsyncs happen at
        // startup, and each new log file adds one more.
        faults: "sync:/log/version-2$:6:once:EIO",
        file_bytes: 0,
        codes: &[11],
        words: &["version-2", "Input/output error", DISK],
    },
    Fault {
        name: "the disk becomes read-only",
        when: When::Serving,
        faults: "write:/log.:25:on:EROFS",
        file_bytes: 0,
        codes: &[11],
        words: &["log.", "Read-only", "Mount the file system"],
    },
    Fault {
        name: "files have a limit",
        when: When::Serving,
        faults: "",
        file_bytes: 24 << 10,
        codes: &[11],
        words: &["log.", "File too large", "ulimit"],
    },
    Fault {
        name: "the disk is full when a snapshot is written",
        when: When::Serving,
        faults: "write:.tree.:1:on:ENOSPC",
        file_bytes: 0,
        codes: &[10],
        words: &["tree.", "No space left", SPACE],
    },
    Fault {
        name: "the fsync of a snapshot fails",
        when: When::Serving,
        faults: "sync:.tree.:2:once:EIO",
        file_bytes: 0,
        codes: &[10],
        words: &["tree.", "Input/output error", DISK],
    },
    Fault {
        name: "one fsync of the folder of snapshots fails",
        when: When::Serving,
        // The exit code depends on which file is being saved in this folder when the fsync fails: 10 for a snapshot, or
        // 11 (log error) for `zebu.expected`.
        faults: "sync:/data/version-2$:4:once:EIO",
        file_bytes: 0,
        codes: &[10, 11],
        words: &["version-2", "Input/output error", DISK],
    },
    Fault {
        name: "a snapshot cannot be renamed",
        when: When::Serving,
        faults: "rename:/snapshot.:2:on:EIO",
        file_bytes: 0,
        codes: &[10],
        words: &["tree.", "Input/output error", DISK],
    },
    Fault {
        name: "the log cannot be read",
        when: When::Starting,
        faults: "read:/log.:2:on:EIO",
        file_bytes: 0,
        codes: &[3],
        words: &["log.", "Input/output error", DISK],
    },
    Fault {
        name: "what was recovered cannot be synced",
        when: When::Starting,
        faults: "sync:/log.:1:once:EIO",
        file_bytes: 0,
        codes: &[3],
        words: &["log.", "Input/output error", DISK],
    },
];

/// Runs the tests as a step of `cargo xtask test`. Each fault is one check.
///
/// # Errors
/// When the fault injection library cannot be built.
pub fn run(context: &Context) -> Result<Tally> {
    let library = build(context)?;
    let mut tally = Tally::default();
    for (number, fault) in FAULTS.iter().enumerate() {
        match fail(context, fault, &library, super::SEED, number) {
            Ok(said) => {
                context.say(&format!("{}: {said}", fault.name));
                tally.passed += 1;
            }
            Err(error) => {
                context.announce(&format!("{}: {error:#}", fault.name));
                tally.failed += 1;
            }
        }
    }
    Ok(tally)
}

/// Compiles the fault injection library into the target folder.
fn build(context: &Context) -> Result<PathBuf> {
    let workspace = context.workspace();
    let folder = workspace.interop_target("faults");
    std::fs::create_dir_all(&folder).with_context(|| format!("cannot make {}", folder.display()))?;
    let library = folder.join("faults.so");
    let mut cc = Command::new("cc");
    cc.args(["-shared", "-fPIC", "-O1", "-Wall", "-Wextra", "-Werror", "-o"])
        .arg(&library)
        .arg(workspace.interop_source("faults").join("faults.c"))
        .arg("-ldl");
    context.run(&mut cc)?;
    Ok(library)
}

/// Tests one disk fault, with a normal round of client load before and after it. Returns the server's error message.
fn fail(context: &Context, fault: &Fault, library: &std::path::Path, seed: u64, number: usize) -> Result<String> {
    let setup = if fault.file_bytes > 0 {
        &SETUP_WITHOUT_SNAPSHOTS
    } else {
        &SETUP
    };
    let mut life = Life::begin(context.workspace(), setup, random(seed, number))?;
    life.round(None)?;
    let mut environment = vec![
        ("LD_PRELOAD".to_owned(), library.display().to_string()),
        ("FAULTS".to_owned(), fault.faults.to_owned()),
    ];
    if fault.file_bytes > 0 {
        environment.push(("FAULTS_FILE_BYTES".to_owned(), fault.file_bytes.to_string()));
    }
    let said = match fault.when {
        When::Serving => life.fail(&environment, fault.codes, fault.words),
        When::Starting => life.fail_at_start(&environment, fault.codes, fault.words),
    };
    let said = said?;
    life.round(None)?;
    Ok(said)
}
