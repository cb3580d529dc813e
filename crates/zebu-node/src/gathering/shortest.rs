//! An estimate of how long something takes when nothing is in its way.

const SAMPLES: usize = 8;

/// The shortest of the last eight durations. A stall or a queue only ever lengthens a sample, and so has no effect.
#[derive(Clone, Copy, Debug, Default)]
pub struct Shortest {
    samples: [Option<u64>; SAMPLES],
    next: usize,
    shortest: Option<u64>,
}

impl Shortest {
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
