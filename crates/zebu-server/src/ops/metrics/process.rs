//! The metrics of the process. They are left out on systems without `/proc`.

use super::page::{Kind, Page};
use crate::base::procfs::{Process, open_files, open_files_max};

/// Adds the process metrics to the Prometheus page. Memory usage is also reported under the JVM heap metric names, so
/// that alert rules written for Java ZooKeeper keep working.
pub(super) fn add(process: &Process, limit_bytes: Option<u64>, page: &mut Page<'_>, has_new_names: bool) {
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
            "Memory that this process may use: its memory limit, or else the memory of the machine",
            limit_bytes.or(process.memory_bytes_max),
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
