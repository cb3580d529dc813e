//! Measures a wait without the time that other programs take from the test.
//!
//! A reply waits for its turn among those to thousands of attackers. That takes seconds of CPU time in a debug build, and
//! several times as long on a busy machine. Idle time counts in full, so a server that is blocked gains nothing.

use std::fs;
use std::process;
use std::time::{Duration, Instant};

pub(crate) struct Stopwatch {
    server: u32,
    start: Instant,
    ticks: Ticks,
}

impl Stopwatch {
    /// `server` is the id of the server's process.
    pub(crate) fn start(server: u32) -> Self {
        Self {
            server,
            ticks: Ticks::read(server),
            start: Instant::now(),
        }
    }

    pub(crate) fn elapsed(&self) -> Duration {
        let (elapsed, now) = (self.start.elapsed(), Ticks::read(self.server));
        let (all, available) = (now.all - self.ticks.all, now.available - self.ticks.available);
        if all > 0.0 {
            // The counters are not read at the same instant, and `iowait` can decrease.
            elapsed.mul_f64((available / all).clamp(0.0, 1.0))
        } else {
            elapsed
        }
    }
}

/// CPU time on all cores. Source: `proc_stat(5)`, `proc_pid_stat(5)`.
struct Ticks {
    all: f64,
    /// Used by this process or the server, or by nobody.
    available: f64,
}

impl Ticks {
    fn read(server: u32) -> Self {
        let machine = fs::read_to_string("/proc/stat").expect("the statistics of the machine");
        let used_by = |pid| {
            let stat = fs::read_to_string(format!("/proc/{pid}/stat")).expect("a process that runs");
            let (_, after_name) = stat.rsplit_once(')').expect("a name in parentheses");
            // utime and stime.
            sum_of_fields(after_name, 11, 2)
        };
        // The fields are "cpu", user, nice, system, idle, iowait, irq, softirq and steal.
        Self {
            all: sum_of_fields(&machine, 1, 8),
            available: sum_of_fields(&machine, 4, 2) + used_by(process::id()) + used_by(server),
        }
    }
}

fn sum_of_fields(text: &str, first: usize, count: usize) -> f64 {
    let fields = text.split_whitespace().skip(first).take(count);
    fields.map(|field| field.parse::<f64>().expect("a number")).sum()
}
