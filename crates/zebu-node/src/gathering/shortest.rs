//! An estimate of how long something takes when nothing is in its way.

/// The shortest of the last `SAMPLES` durations. A stall or a queue only ever lengthens a sample, and so has no effect.
#[derive(Clone, Copy, Debug)]
pub struct Shortest<const SAMPLES: usize> {
    samples: [Option<u64>; SAMPLES],
    next: usize,
    shortest: Option<u64>,
}

impl<const SAMPLES: usize> Default for Shortest<SAMPLES> {
    fn default() -> Self {
        Self {
            samples: [None; SAMPLES],
            next: 0,
            shortest: None,
        }
    }
}

impl<const SAMPLES: usize> Shortest<SAMPLES> {
    /// Adds a duration, and forgets the oldest.
    pub fn add(&mut self, duration: u64) {
        self.samples[self.next] = Some(duration);
        self.next = (self.next + 1) % SAMPLES;
        self.shortest = self.samples.into_iter().flatten().min();
    }

    /// Returns the estimate, or `None` before the first sample.
    #[must_use]
    pub const fn get(&self) -> Option<u64> {
        self.shortest
    }
}
