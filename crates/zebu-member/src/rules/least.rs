//! The least of the latest measurements, which ignores a single stall.

use alloc::collections::VecDeque;

use zebu_proto::Millis;

/// Fewer measurements could all stem from one stall.
const COUNT_MIN: usize = 3;
const COUNT_MAX: usize = 8;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Least {
    values: VecDeque<u64>,
    /// Measurements within this time count as one, because what has waited during a stall arrives together.
    spacing_ms: u64,
    newest_at: Millis,
}

impl Least {
    pub(super) const fn new(spacing_ms: u64) -> Self {
        Self {
            values: VecDeque::new(),
            spacing_ms,
            newest_at: Millis(0),
        }
    }

    pub(super) fn add(&mut self, value: u64, now: Millis) {
        match self.values.back_mut() {
            Some(newest) if now.since(self.newest_at) < self.spacing_ms => *newest = value.min(*newest),
            _ => {
                if self.values.len() == COUNT_MAX {
                    self.values.pop_front();
                }
                self.values.push_back(value);
                self.newest_at = now;
            }
        }
    }

    /// Returns 0 until there are enough measurements.
    pub(super) fn value(&self) -> u64 {
        let least = self.values.iter().min();
        least.filter(|_| self.values.len() >= COUNT_MIN).copied().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_delay_counts() {
        let mut least = Least::new(100);
        least.add(5, Millis(0));
        (0..10).for_each(|_| least.add(900, Millis(1000)));
        (11..17).for_each(|step| least.add(900, Millis(100 * step)));
        assert_eq!(least.value(), 5);
        least.add(800, Millis(1700));
        assert_eq!(least.value(), 800);
    }
}
