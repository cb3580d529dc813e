//! Answers `envi` with process and machine properties.
//!
//! Source: `org.apache.zookeeper.Environment`. The keys and their order match Java ZooKeeper's. JVM-specific keys have
//! the value `<NA>`, Java's placeholder for an unknown value.

use std::fmt::Write;
use std::path::PathBuf;

use zebu_config::account;

use crate::base::java_text::version;
use crate::base::procfs;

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
        Self {
            free: megabytes(procfs::available_bytes()),
            max: megabytes(procfs::machine_bytes()),
            total: megabytes(procfs::resident_bytes()),
        }
    }
}

fn megabytes(bytes: Option<u64>) -> String {
    bytes.map_or_else(|| NOTHING.into(), |bytes| format!("{}MB", bytes >> 20))
}

/// Returns this machine's host name.
pub(crate) fn host_name() -> String {
    kernel("hostname")
}

fn kernel(name: &str) -> String {
    procfs::kernel(name).unwrap_or_else(|| NOTHING.into())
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
        assert_eq!(megabytes(Some(24_608_404 << 10)), "24031MB");
        assert_eq!(megabytes(None), NOTHING);
    }
}
