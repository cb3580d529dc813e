//! Process statistics from the operating system. Each is `None` on systems without `/proc`.

use std::fs;
use std::str::FromStr;

use super::page::{Kind, Page};
use crate::memory_limit::control_group_bytes;

/// Clock ticks per second, the unit of the times in `/proc`. Linux uses this value on every architecture.
const TICKS_PER_SECOND: f64 = 100.0;

/// Returns the number of open files.
pub(super) fn open_files() -> Option<u64> {
    // Do not count the file descriptor that is open only for reading this directory.
    let count = fs::read_dir("/proc/self/fd").ok()?.count().saturating_sub(1);
    Some(count as u64)
}

/// Returns the maximum number of open files.
pub(super) fn open_files_max() -> Option<u64> {
    let limits = fs::read_to_string("/proc/self/limits").ok()?;
    let line = limits.lines().find_map(|line| line.strip_prefix("Max open files"))?;
    line.split_whitespace().next()?.parse().ok()
}

/// This process's memory and time usage.
#[derive(Default)]
pub(super) struct Process {
    resident_bytes: Option<u64>,
    virtual_bytes: Option<u64>,
    /// Memory available to this process: its cgroup limit, or the machine's total memory.
    memory_bytes_max: Option<u64>,
    threads: Option<u64>,
    cpu_seconds: Option<f64>,
    started_seconds: Option<f64>,
}

impl Process {
    pub(super) fn read() -> Self {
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
    let machine = kilobytes(&fs::read_to_string("/proc/meminfo").ok()?, "MemTotal:")?;
    Some(control_group_bytes().map_or(machine, |limit| limit.min(machine)))
}

/// Adds the process metrics to the Prometheus page. Memory usage is also reported under the JVM heap metric names, so
/// that alert rules written for Java ZooKeeper keep working.
pub(super) fn add(process: &Process, page: &mut Page<'_>, has_new_names: bool) {
    let (used, max) = match has_new_names {
        true => ("jvm_memory_used_bytes", "jvm_memory_max_bytes"),
        false => ("jvm_memory_bytes_used", "jvm_memory_bytes_max"),
    };
    let heap = [("area", "heap")];
    let memory = [
        (
            used,
            "Memory that this process uses; zebu has no JVM",
            process.resident_bytes,
        ),
        (
            max,
            "Memory that this process may use: the limit of its control group, or the memory of the machine",
            process.memory_bytes_max,
        ),
    ];
    for (name, help, bytes) in memory {
        if let Some(bytes) = bytes {
            page.add(name, Kind::Gauge, help, |samples| samples.put("", &heap, bytes));
        }
    }
    let numbers = [
        ("jvm_threads_current", "Threads of this process", process.threads),
        ("process_open_fds", "Open files of this process", open_files()),
        (
            "process_max_fds",
            "Maximum number of open files of this process",
            open_files_max(),
        ),
        (
            "process_resident_memory_bytes",
            "Memory that this process uses, in bytes",
            process.resident_bytes,
        ),
        (
            "process_virtual_memory_bytes",
            "Address space of this process, in bytes",
            process.virtual_bytes,
        ),
    ];
    for (name, help, number) in numbers {
        if let Some(number) = number {
            page.add(name, Kind::Gauge, help, |samples| samples.put("", &[], number));
        }
    }
    let times = [
        (
            "process_cpu_seconds_total",
            Kind::Counter,
            "Processor time of this process, in seconds",
            process.cpu_seconds,
        ),
        (
            "process_start_time_seconds",
            Kind::Gauge,
            "Time at which this process started, in seconds since 1970",
            process.started_seconds,
        ),
    ];
    for (name, kind, help, seconds) in times {
        if let Some(seconds) = seconds {
            page.add(name, kind, help, |samples| samples.put("", &[], seconds));
        }
    }
}
