//! Everything that the server reads from `/proc` and from control groups. Other systems than Linux give no values.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::str::FromStr;

/// Clock ticks per second, the unit of the times in `/proc`. Linux uses this value on every architecture.
const TICKS_PER_SECOND: f64 = 100.0;
/// Length of a clock tick, in milliseconds.
const TICK_MS: u64 = 10;

/// Returns the number of open files.
pub(crate) fn open_files() -> Option<u64> {
    // Do not count the file descriptor that is open only for reading this directory.
    let count = fs::read_dir("/proc/self/fd").ok()?.count().saturating_sub(1);
    Some(count as u64)
}

/// Returns the maximum number of open files.
pub(crate) fn open_files_max() -> Option<u64> {
    let limits = fs::read_to_string("/proc/self/limits").ok()?;
    let line = limits.lines().find_map(|line| line.strip_prefix("Max open files"))?;
    line.split_whitespace().next()?.parse().ok()
}

/// This process's memory and time usage.
#[derive(Default)]
pub(crate) struct Process {
    pub(crate) resident_bytes: Option<u64>,
    pub(crate) virtual_bytes: Option<u64>,
    /// Memory available to this process: its cgroup limit, or the machine's total memory.
    pub(crate) memory_bytes_max: Option<u64>,
    pub(crate) threads: Option<u64>,
    pub(crate) cpu_seconds: Option<f64>,
    pub(crate) started_seconds: Option<f64>,
}

impl Process {
    pub(crate) fn read() -> Self {
        let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
        let status = read("/proc/self/status");
        let stat = read("/proc/self/stat");
        // The process name is in parentheses and may contain any character, so read the fields after the last
        // parenthesis.
        let fields: Vec<f64> = stat
            .rsplit_once(')')
            .map_or("", |(_, rest)| rest)
            .split_whitespace()
            .map(|field| field.parse().unwrap_or(0.0))
            .collect();
        let booted: Option<f64> = number(&read("/proc/stat"), "btime ");
        Self {
            resident_bytes: kilobytes(&status, "VmRSS:"),
            virtual_bytes: kilobytes(&status, "VmSize:"),
            memory_bytes_max: memory_max(),
            threads: number(&status, "Threads:"),
            cpu_seconds: fields
                .get(11)
                .zip(fields.get(12))
                .map(|(user, system)| (user + system) / TICKS_PER_SECOND),
            started_seconds: booted
                .zip(fields.get(19))
                .map(|(booted, ticks)| booted + ticks / TICKS_PER_SECOND),
        }
    }
}

/// Finds the line that begins with `key`, and returns the number after `key`.
fn number<N: FromStr>(lines: &str, key: &str) -> Option<N> {
    let rest = lines.lines().find_map(|line| line.strip_prefix(key))?;
    rest.split_whitespace().next()?.parse().ok()
}

fn kilobytes(lines: &str, key: &str) -> Option<u64> {
    number(lines, key).map(|kilobytes: u64| kilobytes * 1024)
}

/// Returns the memory available to this process: its lowest cgroup limit, or the machine's total memory.
fn memory_max() -> Option<u64> {
    let machine = machine_bytes()?;
    Some(control_group_bytes().map_or(machine, |limit| limit.min(machine)))
}

/// Returns the machine's total memory.
pub(crate) fn machine_bytes() -> Option<u64> {
    kilobytes(&fs::read_to_string("/proc/meminfo").ok()?, "MemTotal:")
}

/// Returns the memory that the machine has left.
pub(crate) fn available_bytes() -> Option<u64> {
    kilobytes(&fs::read_to_string("/proc/meminfo").ok()?, "MemAvailable:")
}

/// Returns how much more memory this process can get, within the machine, its control groups and `ulimit -v`.
#[must_use]
pub fn free_memory_bytes() -> Option<u64> {
    let read = |path| fs::read_to_string(path).unwrap_or_default();
    let left = |limit: Option<u64>, used: Option<u64>| Some(limit?.saturating_sub(used?));
    let (limits, status) = (read("/proc/self/limits"), read("/proc/self/status"));
    let addresses = left(number(&limits, "Max address space"), kilobytes(&status, "VmSize:"));
    [available_bytes(), free_in_control_group(), addresses]
        .into_iter()
        .flatten()
        .min()
}

/// Returns how much more memory the control groups of this process allow it, or `None` if they have no limit.
#[must_use]
pub fn free_in_control_group() -> Option<u64> {
    Some(control_group_bytes()?.saturating_sub(anonymous_bytes()?))
}

/// Returns the resident memory of this process.
pub(crate) fn resident_bytes() -> Option<u64> {
    kilobytes(&fs::read_to_string("/proc/self/status").ok()?, "VmRSS:")
}

/// Returns the resident memory of this process without mapped files, which the kernel can take back.
pub(crate) fn anonymous_bytes() -> Option<u64> {
    anonymous_bytes_in(&fs::read_to_string("/proc/self/status").ok()?)
}

/// gVisor and Linux before 4.5 do not say which pages are mapped files. The size then includes those of the program.
fn anonymous_bytes_in(status: &str) -> Option<u64> {
    let size = |key| kilobytes(status, key).filter(|bytes| *bytes > 0);
    size("RssAnon:").or_else(|| size("VmRSS:")?.checked_sub(size("RssFile:").unwrap_or(0)))
}

/// Returns the lowest memory limit among the control groups of this process.
pub(crate) fn control_group_bytes() -> Option<u64> {
    read_control_groups().ok()?
}

/// Like [`control_group_bytes`], but tells a failure that may pass, such as a lack of descriptors, from the lack of a limit.
pub(crate) fn read_control_groups() -> io::Result<Option<u64>> {
    lowest_limit(
        &read_if_shown(Path::new("/proc/self/cgroup"))?,
        Path::new("/sys/fs/cgroup"),
    )
}

fn read_if_shown(file: &Path) -> io::Result<String> {
    use ErrorKind::{NotADirectory, NotFound, PermissionDenied};
    match fs::read_to_string(file) {
        Err(error) if matches!(error.kind(), NotFound | NotADirectory | PermissionDenied) => Ok(String::new()),
        read => read,
    }
}

fn lowest_limit(groups: &str, root: &Path) -> io::Result<Option<u64>> {
    /// cgroup v1 reports a number near 2^63 for a group without a limit.
    const UNLIMITED_MIN: u64 = 1 << 62;
    let mut lowest = UNLIMITED_MIN;
    for (controllers, group) in groups
        .lines()
        .filter_map(|line| line.split_once(':')?.1.split_once(":/"))
    {
        // Each file, and what precedes the limit in it.
        let files: &[(&str, &str)] = match controllers {
            // cgroup v2 has a single hierarchy, whose name is empty. Above `memory.high`, the kernel slows the process down
            // so much that it misses every timeout.
            "" => &[("memory.max", ""), ("memory.high", "")],
            // Only the statistics show the limit of an ancestor that is not mounted, as on Fargate.
            _ if controllers.split(',').any(|name| name == "memory") => &[
                ("memory.limit_in_bytes", ""),
                ("memory.stat", "hierarchical_memory_limit "),
            ],
            _ => continue,
        };
        // The limits of the ancestors apply too. Inside a container, the process's own group may be mounted as the root.
        for group in Path::new(group).ancestors() {
            for (name, key) in files {
                let text = read_if_shown(&root.join(controllers).join(group).join(name))?;
                lowest = lowest.min(number(&text, key).unwrap_or(lowest));
            }
        }
    }
    Ok((lowest < UNLIMITED_MIN).then_some(lowest))
}

/// One of this process's threads, as described by `/proc`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Task {
    pub(crate) tid: u32,
    /// The thread's name, which the kernel truncates to 15 characters.
    pub(crate) name: String,
    pub(crate) state: &'static str,
    pub(crate) cpu_ms: u64,
    /// The kernel function in which the thread is waiting.
    pub(crate) waits_in: Option<String>,
}

/// Returns the threads of this process, or an empty list on systems without `/proc`.
pub(crate) fn tasks() -> Vec<Task> {
    let Ok(entries) = fs::read_dir("/proc/self/task") else {
        return Vec::new();
    };
    let read = |path: &Path, file| fs::read_to_string(path.join(file)).ok();
    let mut tasks: Vec<Task> = entries
        .flatten()
        .filter_map(|entry| {
            // If a thread exits while its files are being read, leave it out of the report.
            let path = entry.path();
            let mut task = parse_stat(&read(&path, "stat")?)?;
            task.waits_in = read(&path, "wchan").filter(|function| function != "0" && !function.is_empty());
            Some(task)
        })
        .collect();
    tasks.sort_by_key(|task| task.tid);
    tasks
}

/// Returns whether a thread of this process uses a processor or waits for one.
pub(crate) fn is_runnable(tid: u64) -> bool {
    let stat = fs::read_to_string(format!("/proc/self/task/{tid}/stat")).unwrap_or_default();
    stat.rsplit_once(") ")
        .is_some_and(|(_, fields)| fields.starts_with('R'))
}

/// Parses a thread's `stat` file. The name is in parentheses and may contain any character. Source: proc_pid_stat(5).
fn parse_stat(stat: &str) -> Option<Task> {
    let (head, rest) = stat.rsplit_once(')')?;
    let (tid, name) = head.split_once('(')?;
    let fields: Vec<&str> = rest.split_whitespace().collect();
    let ticks = |at: usize| fields.get(at)?.parse::<u64>().ok();
    Some(Task {
        tid: tid.trim().parse().ok()?,
        name: name.to_owned(),
        state: match *fields.first()? {
            "R" => "running",
            "S" => "sleeping",
            "D" => "waiting for a device",
            "T" | "t" => "stopped",
            _ => "ending",
        },
        cpu_ms: (ticks(11)? + ticks(12)?) * TICK_MS,
        waits_in: None,
    })
}

/// Returns the calling thread's kernel id. `/proc/thread-self` is a link to `<process>/task/<thread>`.
pub(crate) fn own_tid() -> Option<u32> {
    let path = fs::read_link("/proc/thread-self").ok()?;
    path.file_name()?.to_str()?.parse().ok()
}

/// Returns a setting of the kernel, such as `hostname`.
pub(crate) fn kernel(name: &str) -> Option<String> {
    let text = fs::read_to_string(format!("/proc/sys/kernel/{name}")).ok()?;
    Some(text.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lowest_limit_of_a_control_group_and_its_ancestors_counts() {
        let root = tempfile::tempdir().unwrap();
        for (file, text) in [
            ("pod/memory.max", "1000\n"),
            ("pod/server/memory.max", "max\n"),
            ("pod/server/memory.high", "max\n"),
            ("pod/slowed/memory.high", "800\n"),
            ("pod/generous/memory.high", "1200\n"),
            ("slice/memory.high", "3000\n"),
            ("memory/memory.limit_in_bytes", "9223372036854771712\n"),
            (
                "memory/task/memory.stat",
                "rss 7\nhierarchical_memory_limit 500\nhierarchical_memsw_limit 9\n",
            ),
            ("memory/old/memory.limit_in_bytes", "2000\n"),
        ] {
            let file = root.path().join(file);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, text).unwrap();
        }
        let limit = |groups| lowest_limit(groups, root.path()).unwrap();
        assert_eq!(limit("0::/pod/server\n"), Some(1000));
        assert_eq!(limit("0::/pod/slowed\n"), Some(800));
        assert_eq!(limit("0::/pod/generous\n"), Some(1000));
        assert_eq!(limit("0::/slice/server\n"), Some(3000));
        assert_eq!(limit("5:cpu:/pod\n4:memory:/old/hidden\n0::/\n"), Some(2000));
        assert_eq!(limit("4:memory:/\n0::/\n"), None);
        assert_eq!(lowest_limit("0::/\n", &root.path().join("pod")).unwrap(), Some(1000));
        assert_eq!(limit("4:memory:/task\n"), Some(500));
    }

    #[test]
    fn thread_state_is_parsed_for_any_thread_name() {
        let rest = "D 1 1 1 0 -1 4194304 100 0 0 0 123 45 0 0 20 0 1 0 14745 3133440 379";
        let task = parse_stat(&format!("812 (a) b (c) {rest}")).unwrap();
        let expected = Task {
            tid: 812,
            name: "a) b (c".into(),
            state: "waiting for a device",
            cpu_ms: 1680,
            waits_in: None,
        };
        assert_eq!(task, expected);
        for damaged in ["", "812", "812 (a)", "812 (a) R 1 2", "x (a) R"] {
            assert_eq!(parse_stat(damaged), None, "{damaged}");
        }
    }

    #[test]
    fn size_of_the_process_is_never_taken_for_zero() {
        for (status, kib) in [
            ("VmRSS:\t9 kB\nRssAnon:\t5 kB\nRssFile:\t3 kB\n", Some(5)),
            ("VmRSS:\t9 kB\nRssFile:\t3 kB\n", Some(6)),
            ("VmRSS:\t9 kB\nRssAnon:\t0 kB\n", Some(9)),
            ("VmRSS:\t0 kB\n", None),
            ("", None),
        ] {
            assert_eq!(anonymous_bytes_in(status), kib.map(|kib| kib << 10), "{status}");
        }
    }

    #[test]
    fn sizes_are_found_by_their_key() {
        let lines = "MemTotal:       24608404 kB\nMemFree:        19885620 kB\n";
        assert_eq!(kilobytes(lines, "MemTotal:"), Some(24_608_404 << 10));
        assert_eq!(kilobytes(lines, "MemAvailable:"), None);
    }
}
