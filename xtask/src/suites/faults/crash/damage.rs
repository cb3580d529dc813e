//! Damages files while the server is down. The server must either repair the damage without losing data or refuse to
//! start. If it refuses, it must name the file and suggest a remedy that works.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};

use crate::harness::context::{Context, Tally};

use super::life::{Life, Setup};
use super::random;

/// A configuration that makes a server create several snapshots, and a new log file after each of them.
const WITH_SNAPSHOTS: Setup = Setup {
    name: "damage, snapshots",
    lines: &["snapCount=200", "preAllocSize=16"],
    value_bytes_max: 200,
    separate_log: false,
};
/// A configuration that makes a server write many log files and snapshots only when it starts.
const WITH_LOGS: Setup = Setup {
    name: "damage, logs",
    lines: &["txnLogSizeLimitInKb=16", "preAllocSize=16"],
    value_bytes_max: 200,
    separate_log: false,
};
/// Minimum number of snapshots or log files that a test case needs.
const FILES_MIN: usize = 5;

/// How the server must react.
#[derive(Clone, Copy, Debug)]
pub(super) enum Expected {
    /// The server must start with all its data intact, and must log a message containing this string.
    Serve(&'static str),
    /// The server exits with code 3. Its error message contains all of these strings.
    Refuse(&'static [&'static str]),
}

/// Damages files in a folder. Returns the file name that the server must mention if it refuses to start.
type Harm = fn(&Path) -> Result<String>;

/// A kind of damage.
struct Case {
    name: &'static str,
    setup: &'static Setup,
    harm: Harm,
    expected: Expected,
}

const RESTORE: &str = "estore";

const CASES: &[Case] = &[
    Case {
        name: "a wrong bit in the newest snapshot",
        setup: &WITH_SNAPSHOTS,
        harm: |folder| flip(&newest(folder, "snapshot.")?),
        expected: Expected::Serve("damaged="),
    },
    Case {
        name: "a third of the newest snapshot",
        setup: &WITH_SNAPSHOTS,
        harm: |folder| cut(&newest(folder, "snapshot.")?),
        expected: Expected::Serve("role=standalone"),
    },
    Case {
        name: "a wrong bit in every snapshot",
        setup: &WITH_SNAPSHOTS,
        harm: |folder| {
            for snapshot in files(folder, "snapshot.")? {
                flip(&snapshot)?;
            }
            Ok("snapshot.".to_owned())
        },
        expected: Expected::Refuse(&["snapshots can be loaded", "at byte", RESTORE]),
    },
    Case {
        name: "no snapshot",
        setup: &WITH_SNAPSHOTS,
        harm: |folder| {
            for snapshot in files(folder, "snapshot.")? {
                fs::remove_file(snapshot)?;
            }
            Ok("log.".to_owned())
        },
        expected: Expected::Refuse(&["no snapshot", "Check dataDir"]),
    },
    Case {
        name: "a log file is missing",
        setup: &WITH_LOGS,
        harm: |folder| {
            let missing = middle(folder)?;
            fs::remove_file(&missing)?;
            behind(folder, &missing)
        },
        expected: Expected::Refuse(&["missing", "put it back", RESTORE]),
    },
    Case {
        name: "a third of a log file",
        setup: &WITH_LOGS,
        harm: |folder| {
            let log = middle(folder)?;
            cut(&log)?;
            behind(folder, &log)
        },
        expected: Expected::Refuse(&["missing", "put it back", RESTORE]),
    },
    Case {
        name: "a wrong bit in a log file",
        setup: &WITH_LOGS,
        harm: |folder| flip(&middle(folder)?),
        expected: Expected::Refuse(&["at byte", RESTORE]),
    },
    Case {
        name: "a log file without its header",
        setup: &WITH_LOGS,
        harm: |folder| {
            let log = middle(folder)?;
            open(&log)?.write_all_at(&[0; 16], 0)?;
            name(&log)
        },
        expected: Expected::Refuse(&["no log header at byte 0", RESTORE]),
    },
    Case {
        name: "a log file of another name",
        setup: &WITH_LOGS,
        harm: |folder| {
            let log = middle(folder)?;
            let other = folder.join(format!("log.{:x}", number(&log) + 1));
            fs::rename(log, &other)?;
            name(&other)
        },
        expected: Expected::Refuse(&["Rename the file to"]),
    },
    Case {
        name: "an empty log file at the end",
        setup: &WITH_LOGS,
        harm: |folder| {
            let last = newest(folder, "log.")?;
            fs::write(folder.join(format!("log.{:x}", number(&last) + 100_000)), "")?;
            Ok(String::new())
        },
        expected: Expected::Serve("role=standalone"),
    },
    Case {
        name: "a log file of zeros at the end",
        setup: &WITH_LOGS,
        harm: |folder| {
            let last = newest(folder, "log.")?;
            fs::write(folder.join(format!("log.{:x}", number(&last) + 100_000)), [0; 4096])?;
            Ok(String::new())
        },
        expected: Expected::Serve("role=standalone"),
    },
];

/// Runs the tests as a step of `cargo xtask test`. Each kind of damage is one check.
///
/// # Errors
/// Never. Every error counts as a failed check.
pub fn run(context: &Context) -> Result<Tally> {
    let mut tally = Tally::default();
    for (index, case) in CASES.iter().enumerate() {
        match suffer(context, case, super::SEED, index) {
            Ok(said) => {
                context.say(&format!("{}: {said}", case.name));
                tally.passed += 1;
            }
            Err(error) => {
                context.announce(&format!("{}: {error:#}", case.name));
                tally.failed += 1;
            }
        }
    }
    Ok(tally)
}

fn suffer(context: &Context, case: &Case, seed: u64, index: usize) -> Result<String> {
    let mut life = Life::begin(context.workspace(), case.setup, random(seed, index))?;
    life.gather(FILES_MIN)?;
    life.damage(case.harm, case.expected)
}

/// Returns the files in `folder` whose names start with `prefix`, oldest first. Temporary files that a killed server
/// left unfinished do not start with `prefix`, so they are not included.
pub(super) fn files(folder: &Path, prefix: &str) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).with_context(|| format!("cannot list {}", folder.display()))? {
        let path = entry?.path();
        if path
            .file_name()
            .is_some_and(|name| name.to_string_lossy().starts_with(prefix))
        {
            files.push(path);
        }
    }
    files.sort_by_key(|path| number(path));
    Ok(files)
}

fn newest(folder: &Path, prefix: &str) -> Result<PathBuf> {
    files(folder, prefix)?.pop().with_context(|| format!("no {prefix}*"))
}

/// Picks the largest log file other than the oldest and the two newest. Size matters because the test often kills the
/// server just after startup, which leaves many log files with few or no transactions to damage.
///
/// Removes all snapshots but that of the empty tree, so that the next start needs this log file.
fn middle(folder: &Path) -> Result<PathBuf> {
    files(folder, "snapshot.")?
        .iter()
        .skip(1)
        .try_for_each(fs::remove_file)?;
    let logs = files(folder, "log.")?;
    ensure!(logs.len() >= FILES_MIN, "only {} log files", logs.len());
    let inner = logs[1..logs.len() - 2].iter().cloned();
    let fullest = inner.max_by_key(|log| content(log).map_or(0, |bytes| bytes.len()));
    fullest.context("no log file between the others")
}

/// Returns the name of the log file that follows `log`. When transactions are missing from `log`, the server's error
/// message names this next file.
fn behind(folder: &Path, log: &Path) -> Result<String> {
    let next = files(folder, "log.")?
        .into_iter()
        .find(|other| number(other) > number(log));
    name(&next.context("no log after the middle one")?)
}

/// Returns the zxid in a file name.
fn number(path: &Path) -> u64 {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    u64::from_str_radix(name.split('.').nth(1).unwrap_or_default(), 16).unwrap_or(0)
}

fn name(path: &Path) -> Result<String> {
    let name = path.file_name().context("a path without a name")?;
    Ok(name.to_string_lossy().into_owned())
}

fn open(path: &Path) -> Result<fs::File> {
    let file = OpenOptions::new().read(true).write(true).open(path);
    file.with_context(|| format!("cannot open {}", path.display()))
}

/// Returns the file's content without the preallocated zeros at its end.
fn content(path: &Path) -> Result<Vec<u8>> {
    let mut bytes = fs::read(path)?;
    bytes.truncate(bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1));
    Ok(bytes)
}

/// Flips one bit in the first nonzero byte that lies at least a third of the way into the file's content.
fn flip(path: &Path) -> Result<String> {
    let bytes = content(path)?;
    let at = (bytes.len() / 3..bytes.len()).find(|at| bytes[*at] != 0);
    let at = at.context("nothing but zeros")?;
    open(path)?.write_all_at(&[bytes[at] ^ 0x04], at as u64)?;
    name(path)
}

/// Truncates the file, keeping the first third of its data.
fn cut(path: &Path) -> Result<String> {
    open(path)?.set_len(content(path)?.len() as u64 / 3)?;
    name(path)
}
