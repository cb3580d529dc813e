//! Answers `envi` with process and machine properties.
//!
//! Source: `org.apache.zookeeper.Environment`. The keys and their order match Java ZooKeeper's. JVM-specific keys have
//! the value `<NA>`, Java's placeholder for an unknown value.

use std::fmt::Write;
use std::path::PathBuf;

use crate::account;
use crate::java_text::version;

const NOTHING: &str = "<NA>";

/// Returns the reply to `envi`.
pub(super) fn environment() -> String {
    values()
        .iter()
        .fold("Environment:\n".to_owned(), |mut out, (key, value)| {
            let _ = writeln!(out, "{key}={value}");
            out
        })
}

/// Returns the process and machine properties that `envi` shows, as name-value pairs.
pub(crate) fn values() -> [(&'static str, String); 18] {
    let variable = |name: &str| std::env::var(name).unwrap_or_else(|_| NOTHING.into());
    let path = |path: PathBuf| path.display().to_string();
    let memory = Memory::read();
    [
        ("zookeeper.version", version()),
        ("host.name", host_name()),
        ("java.version", NOTHING.into()),
        ("java.vendor", NOTHING.into()),
        ("java.home", NOTHING.into()),
        ("java.class.path", NOTHING.into()),
        ("java.library.path", NOTHING.into()),
        ("java.io.tmpdir", path(std::env::temp_dir())),
        ("java.compiler", NOTHING.into()),
        ("os.name", os_name().into()),
        ("os.arch", arch().into()),
        ("os.version", kernel("osrelease")),
        ("user.name", account::name()),
        ("user.home", variable("HOME")),
        (
            "user.dir",
            std::env::current_dir().map_or_else(|_| NOTHING.into(), path),
        ),
        ("os.memory.free", memory.free),
        ("os.memory.max", memory.max),
        ("os.memory.total", memory.total),
    ]
}

/// Java reports its free, maximum and current heap size. zebu instead reports the machine's available memory, the
/// machine's total memory, and the memory used by this process.
struct Memory {
    free: String,
    max: String,
    total: String,
}

impl Memory {
    fn read() -> Self {
        let machine = std::fs::read_to_string("/proc/meminfo").unwrap_or_default();
        let process = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        Self {
            free: megabytes(&machine, "MemAvailable:"),
            max: megabytes(&machine, "MemTotal:"),
            total: megabytes(&process, "VmRSS:"),
        }
    }
}

/// Finds the line that starts with `key`, and returns its value in megabytes. For example, `MemTotal: 2048 kB` gives
/// `2MB`.
fn megabytes(lines: &str, key: &str) -> String {
    let kilobytes = lines
        .lines()
        .find_map(|line| line.strip_prefix(key))
        .and_then(|rest| rest.trim().trim_end_matches("kB").trim().parse::<u64>().ok());
    kilobytes.map_or_else(|| NOTHING.into(), |kilobytes| format!("{}MB", kilobytes / 1024))
}

/// Returns this machine's host name.
pub(crate) fn host_name() -> String {
    kernel("hostname")
}

fn kernel(name: &str) -> String {
    std::fs::read_to_string(format!("/proc/sys/kernel/{name}"))
        .map_or_else(|_| NOTHING.into(), |text| text.trim().to_owned())
}

fn os_name() -> &'static str {
    match std::env::consts::OS {
        "linux" => "Linux",
        "macos" => "Mac OS X",
        other => other,
    }
}

/// Returns Java's name for the processor architecture.
fn arch() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_reported_in_megabytes() {
        let lines = "MemTotal:       24608404 kB\nMemFree:        19885620 kB\n";
        assert_eq!(megabytes(lines, "MemTotal:"), "24031MB");
        assert_eq!(megabytes(lines, "MemAvailable:"), NOTHING);
    }
}
