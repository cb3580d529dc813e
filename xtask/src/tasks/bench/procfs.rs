//! Kernel and JVM statistics for a running server: CPU time, memory use and bytes received.

use std::fs;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};

/// A process's memory use, in MiB.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Memory {
    /// Resident memory, with shared pages counted in full (`VmRSS`).
    pub rss_mib: f64,
    /// Peak resident memory (`VmHWM`).
    pub peak_rss_mib: f64,
    /// Resident memory, with each shared page divided by the number of processes that share it (`Pss`).
    pub pss_mib: f64,
}

impl Memory {
    /// Reads a process's current memory use.
    ///
    /// # Errors
    /// When the process does not exist or belongs to another user.
    pub fn of(pid: u32) -> Result<Self> {
        let status = read(pid, "status")?;
        let rollup = read(pid, "smaps_rollup")?;
        Ok(Self {
            rss_mib: mib(&status, "VmRSS:")?,
            peak_rss_mib: mib(&status, "VmHWM:")?,
            pss_mib: mib(&rollup, "Pss:")?,
        })
    }
}

/// Forces a full garbage collection in a JVM. Returns the amount of heap still in use, in MiB.
///
/// # Errors
/// When `jcmd` fails or its output format is not recognized.
pub fn collect_garbage(pid: u32) -> Result<f64> {
    jcmd(pid, "GC.run")?;
    used_heap_mib(&jcmd(pid, "GC.heap_info")?)
}

/// Waits until all given processes are idle, for at most 15 seconds.
///
/// Flushes all pending disk writes first, so that they do not slow down the next server.
///
/// # Errors
/// When a process has exited.
pub fn settle(pids: &[u32]) -> Result<()> {
    const LOOK: Duration = Duration::from_millis(300);
    /// The processes count as idle if together they use at most this many clock ticks of CPU time per interval. One
    /// tick per interval is 3% of a core, which is more than an idle JVM uses.
    const QUIET_TICKS: u64 = 1;
    const LIMIT: Duration = Duration::from_secs(15);

    rustix::fs::sync();
    let start = Instant::now();
    let mut before = all_ticks(pids)?;
    while start.elapsed() < LIMIT {
        thread::sleep(LOOK);
        let now = all_ticks(pids)?;
        if now - before <= QUIET_TICKS {
            return Ok(());
        }
        before = now;
    }
    super::say("note: a server is still busy by itself after 15 s");
    Ok(())
}

/// Returns how many bytes a process has received on its connection to the given remote port. Reads the kernel's counter
/// with `ss` from iproute2.
///
/// # Errors
/// When `ss` fails, or the process has no such connection.
pub fn received_bytes(pid: u32, port: u16) -> Result<u64> {
    let output = Command::new("ss")
        .args(["-tinpH", "dport", "=", &format!(":{port}")])
        .output()
        .context("cannot start ss: it comes with iproute2")?;
    if !output.status.success() {
        bail!("ss failed: {}", String::from_utf8_lossy(&output.stderr));
    }
    received_by(&String::from_utf8_lossy(&output.stdout), pid)
        .with_context(|| format!("process {pid} has no connection to port {port}"))
}

/// `ss` prints two lines per connection: one with the process, and one with the counters. It omits counters that are
/// zero.
fn received_by(text: &str, pid: u32) -> Option<u64> {
    let mut lines = text.lines();
    lines.find(|line| line.contains(&format!("pid={pid},")))?;
    let mut counts = lines.next()?.split_ascii_whitespace();
    counts
        .find_map(|count| count.strip_prefix("bytes_received:"))
        .map_or(Some(0), |bytes| bytes.parse().ok())
}

fn all_ticks(pids: &[u32]) -> Result<u64> {
    pids.iter().map(|&pid| cpu_ticks(pid)).sum()
}

/// Returns a process's CPU time in 10 ms ticks: the sum of fields 14 and 15 (1-based) of its `stat` file. Parsing
/// starts after field 2, the process name in parentheses, which may contain spaces.
fn cpu_ticks(pid: u32) -> Result<u64> {
    let stat = read(pid, "stat")?;
    let (_, fields) = stat.rsplit_once(')').context("no name in /proc/<pid>/stat")?;
    let fields: Vec<&str> = fields.split_ascii_whitespace().collect();
    let field = |index: usize| fields.get(index).and_then(|field| field.parse::<u64>().ok());
    field(11)
        .zip(field(12))
        .map(|(user, system)| user + system)
        .context("unknown form of /proc/<pid>/stat")
}

fn read(pid: u32, file: &str) -> Result<String> {
    let path = format!("/proc/{pid}/{file}");
    fs::read_to_string(&path).with_context(|| format!("cannot read {path}"))
}

/// Parses a line like `VmRSS:   1234 kB` and returns its value in MiB.
fn mib(text: &str, label: &str) -> Result<f64> {
    let line = text
        .lines()
        .find_map(|line| line.strip_prefix(label))
        .with_context(|| format!("no {label}"))?;
    let kib: f64 = line
        .trim()
        .trim_end_matches("kB")
        .trim()
        .parse()
        .with_context(|| format!("odd {label}"))?;
    Ok(kib / 1024.0)
}

fn jcmd(pid: u32, command: &str) -> Result<String> {
    let output = Command::new("jcmd")
        .args([&pid.to_string(), command])
        .output()
        .context("cannot start jcmd")?;
    if !output.status.success() {
        bail!("jcmd {command} failed: {}", String::from_utf8_lossy(&output.stderr));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Parses a line like ` garbage-first heap   total 389120K, used 17700K [0x...` and returns the used heap in MiB.
fn used_heap_mib(text: &str) -> Result<f64> {
    let (_, rest) = text
        .split_once(", used ")
        .context("no used heap in the answer of jcmd")?;
    let digits: String = rest.chars().take_while(char::is_ascii_digit).collect();
    let kib: f64 = digits.parse().context("odd used heap in the answer of jcmd")?;
    Ok(kib / 1024.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn our_own_memory_is_plausible() {
        let memory = Memory::of(std::process::id()).unwrap();
        assert!(memory.rss_mib > 0.5);
        assert!(memory.pss_mib > 0.1);
        assert!(memory.peak_rss_mib >= memory.rss_mib * 0.9);
        cpu_ticks(std::process::id()).unwrap();
    }

    #[test]
    fn received_bytes_are_counted_for_our_side_of_the_connection() {
        let text = "ESTAB 0 0 127.0.0.1:5 127.0.0.1:9 users:((\"java\",pid=41,fd=4))\n\t cubic bytes_received:7 segs_out:3\n\
                    ESTAB 0 0 127.0.0.1:6 127.0.0.1:9 users:((\"zebu\",pid=4,fd=4))\n\t cubic bytes_received:5000 segs_out:3\n";
        assert_eq!(received_by(text, 4), Some(5000));
        assert_eq!(received_by(text, 41), Some(7));
        assert_eq!(received_by(text, 1), None);
    }

    #[test]
    fn used_heap_is_found_in_the_output_of_g1() {
        let text = "4711:\n garbage-first heap   total 389120K, used 17408K [0x00000000c1800000, 0x0000000100000000)\n";
        assert!((used_heap_mib(text).unwrap() - 17.0).abs() < 1e-9);
        assert!(used_heap_mib("nothing").is_err());
    }
}
