//! The threads of a run, its clock, and what they count.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver};
use std::thread::{self, Scope, ScopedJoinHandle};
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;

use crate::load::{Extent, Load};
use crate::{BenchError, cpu};

/// Maximum recorded latency in nanoseconds; longer latencies are clamped to it. The minimum is 1 ns.
const LATENCY_MAX_NANOS: u64 = 60_000_000_000;
/// Number of significant digits of recorded latencies. Three digits give an accuracy of 0.1 %.
const LATENCY_DIGITS: u8 = 3;

/// Lets another thread follow runs, and end them early.
#[derive(Debug, Default)]
pub struct Control {
    ops: AtomicU64,
    is_stopped: AtomicBool,
}

impl Control {
    /// Returns the number of operations that all runs have completed so far, also during warm-ups.
    pub fn ops(&self) -> u64 {
        self.ops.load(Ordering::Relaxed)
    }

    /// Makes runs send no more requests. They still wait for the outstanding replies, and close their sessions.
    pub fn stop(&self) {
        self.is_stopped.store(true, Ordering::Relaxed);
    }

    /// Returns whether [`Control::stop`] was called.
    pub fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Relaxed)
    }

    pub(crate) fn check(&self) -> Result<(), BenchError> {
        match self.is_stopped() {
            true => Err(BenchError::Stopped),
            false => Ok(()),
        }
    }
}

/// One thread's view of a run. All times are in nanoseconds since the start of the run.
pub(crate) struct Meter<'a> {
    origin: Instant,
    /// The period that is measured.
    window: std::ops::Range<u64>,
    control: &'a Control,
    has_failed: &'a AtomicBool,
    latencies: Histogram<u64>,
    /// When the last counted operation ended.
    last: u64,
    /// Number of operations that `control` does not know of yet.
    unreported: u64,
}

impl Meter<'_> {
    pub(crate) fn now(&self) -> u64 {
        nanos(self.origin.elapsed())
    }

    /// Returns whether to begin no further operations.
    pub(crate) fn is_over(&mut self, now: u64) -> bool {
        if self.unreported > 0 {
            let ops = std::mem::take(&mut self.unreported);
            self.control.ops.fetch_add(ops, Ordering::Relaxed);
        }
        now >= self.window.end || self.control.is_stopped() || self.has_failed.load(Ordering::Relaxed)
    }

    /// Counts an operation.
    pub(crate) fn count(&mut self, began: u64, ended: u64) {
        self.unreported += 1;
        if self.window.contains(&ended) {
            self.latencies.saturating_record(ended.saturating_sub(began));
            self.last = ended;
        }
    }

    /// Times `operation` again and again, at most `budget` times. `finish` follows each, and is not timed.
    pub(crate) fn repeat<S, T>(
        &mut self,
        budget: u64,
        state: &mut S,
        operation: impl Fn(&mut S) -> Result<T, BenchError>,
        finish: impl Fn(&mut S, T) -> Result<(), BenchError>,
    ) -> Result<(), BenchError> {
        for _ in 0..budget {
            let began = self.now();
            if self.is_over(began) {
                break;
            }
            let result = operation(state)?;
            self.count(began, self.now());
            finish(state, result)?;
        }
        Ok(())
    }
}

/// What all threads of a run have counted.
pub(crate) struct Measured {
    pub(crate) latencies: Histogram<u64>,
    /// The length of the measurement.
    pub(crate) time: Duration,
    /// CPU time of the servers and of this process in microseconds, if known.
    pub(crate) cpu_micros: [Option<u64>; 2],
}

/// Runs `work` for each of `workers` on a thread of its own. Returns the first failure, which also ends the others.
pub(crate) fn measure<W: Send>(
    load: &Load,
    control: &Control,
    workers: impl IntoIterator<Item = W>,
    work: impl Fn(W, &mut Meter<'_>) -> Result<(), BenchError> + Sync,
) -> Result<Measured, BenchError> {
    let Extent { warm_up, measured, .. } = load.extent;
    let (origin, has_failed) = (Instant::now(), AtomicBool::new(false));
    let (start, end) = (origin + warm_up, origin + warm_up + measured);
    let cpu_micros = || Ok::<_, BenchError>([cpu::total_micros(&load.server_pids)?, cpu::own_micros()]);
    thread::scope(|scope| {
        // Nothing is sent: the channel closes when the last thread has ended.
        let (running, all_ended) = mpsc::channel::<()>();
        let begin = |worker| {
            let mut meter = Meter {
                origin,
                window: nanos(warm_up)..nanos(warm_up + measured),
                control,
                has_failed: &has_failed,
                latencies: histogram(),
                last: 0,
                unreported: 0,
            };
            let (running, work) = (running.clone(), &work);
            spawn(scope, move || {
                let _running = running;
                let worked = work(worker, &mut meter);
                meter.has_failed.fetch_or(worked.is_err(), Ordering::Relaxed);
                worked.map(|()| meter)
            })
        };
        let threads: Result<Vec<_>, _> = workers.into_iter().map(begin).collect();
        drop(running);
        let sampled = threads.and_then(|threads| {
            wait_until(&all_ended, start);
            let before = cpu_micros()?;
            wait_until(&all_ended, end);
            Ok((threads, before, cpu_micros()?))
        });
        let (threads, before, after) = sampled.inspect_err(|_| has_failed.store(true, Ordering::Relaxed))?;
        let is_cut_short = Instant::now() < end;
        let (mut latencies, mut last) = (histogram(), 0);
        for thread in threads {
            let meter = joined(thread)?;
            latencies.add(meter.latencies).expect("all histograms have one range");
            last = last.max(meter.last);
        }
        Ok(Measured {
            latencies,
            time: match is_cut_short {
                true => Duration::from_nanos(last).saturating_sub(warm_up),
                false => measured,
            },
            cpu_micros: [0, 1].map(|at| Some(after[at]?.saturating_sub(before[at]?))),
        })
    })
}

fn wait_until(all_ended: &Receiver<()>, then: Instant) {
    // Both errors mean that the wait is over.
    let _ = all_ended.recv_timeout(then.saturating_duration_since(Instant::now()));
}

/// Starts a thread. Unlike `Scope::spawn`, does not panic if the system refuses.
pub(crate) fn spawn<'scope, T: Send + 'scope>(
    scope: &'scope Scope<'scope, '_>,
    work: impl FnOnce() -> T + Send + 'scope,
) -> Result<ScopedJoinHandle<'scope, T>, BenchError> {
    let spawned = thread::Builder::new().spawn_scoped(scope, work);
    spawned.map_err(BenchError::Setup)
}

/// Waits for a thread, and returns its result. Passes on a panic.
pub fn joined<T>(thread: ScopedJoinHandle<'_, T>) -> T {
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Returns an empty histogram of latencies in nanoseconds.
fn histogram() -> Histogram<u64> {
    Histogram::new_with_max(LATENCY_MAX_NANOS, LATENCY_DIGITS).expect("the constants are within the library's limits")
}

/// Converts a duration to nanoseconds, saturating at 584 years.
pub(crate) fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}
