//! Reads the CPU time of a process from `/proc`.

use std::fs;

use crate::BenchError;

/// Length of a clock tick in `/proc/<pid>/stat`, in microseconds. Linux reports 100 ticks per second on every
/// architecture.
const TICK_MICROS: u64 = 10_000;

/// Returns the CPU time that a process has used so far, in microseconds. This is the user and system time of all its
/// threads, including finished ones.
///
/// The kernel reports this time in steps of 10 ms, so the difference over a second or more is accurate to about 1 %.
///
/// # Errors
/// [`BenchError::Proc`] if the process does not exist.
fn process_micros(pid: u32) -> Result<u64, BenchError> {
    let path = format!("/proc/{pid}/stat");
    let broken = |source| BenchError::Proc {
        path: path.clone(),
        source,
    };
    let text = fs::read_to_string(&path).map_err(broken)?;
    ticks(&text).map(|ticks| ticks * TICK_MICROS).ok_or_else(|| {
        broken(std::io::Error::new(
            std::io::ErrorKind::InvalidData,
            "unexpected format",
        ))
    })
}

/// Returns the CPU time that all these processes have used so far, in microseconds. Returns `None` for an empty list.
///
/// # Errors
/// [`BenchError::Proc`] if a process does not exist.
pub(crate) fn total_micros(pids: &[u32]) -> Result<Option<u64>, BenchError> {
    if pids.is_empty() {
        return Ok(None);
    }
    let each = pids.iter().map(|pid| process_micros(*pid));
    each.sum::<Result<u64, _>>().map(Some)
}

/// Returns the CPU time of this process in microseconds, or `None` on a system without `/proc`.
pub(crate) fn own_micros() -> Option<u64> {
    process_micros(std::process::id()).ok()
}

/// Returns the sum of utime and stime, which are fields 14 and 15. Field 2 is the program's name in parentheses, and
/// the name may contain spaces and parentheses. Count the fields from the last parenthesis, which precedes field 3.
fn ticks(stat: &str) -> Option<u64> {
    let mut fields = stat[stat.rfind(')')? + 1..].split_ascii_whitespace().skip(11);
    let user: u64 = fields.next()?.parse().ok()?;
    let system: u64 = fields.next()?.parse().ok()?;
    Some(user + system)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_with_spaces_and_parentheses_does_not_shift_the_fields() {
        let line = "7 (a) b (c) S 1 2 3 4 5 6 7 8 9 10 120 30 0 0 20 0 1 0";
        assert_eq!(ticks(line), Some(150));
        assert_eq!(ticks("7 (x) S 1"), None);
    }

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "Linux: reads /proc")]
    fn the_cpu_time_of_a_missing_process_is_an_error() {
        assert!(process_micros(std::process::id()).is_ok());
        let error = process_micros(u32::MAX).unwrap_err().to_string();
        assert!(error.contains("/proc/4294967295/stat"), "{error}");
    }
}
