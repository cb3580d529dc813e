//! Creates fuzz inputs by mutating those in a corpus.

/// Numbers that may trigger special cases in a decoder.
const NUMBERS: [u32; 12] = [
    0,
    1,
    2,
    16,
    0x7f,
    0xff,
    0xffff,
    0x10_0000,
    0x7fff_ffff,
    0x8000_0000,
    0xffff_fffe,
    0xffff_ffff,
];

/// Generates inputs. The same seed always produces the same sequence.
pub(crate) struct Mutator {
    random: fastrand::Rng,
}

impl Mutator {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            random: fastrand::Rng::with_seed(seed),
        }
    }

    /// Returns one of the inputs with one to eight random changes.
    pub(crate) fn mutate(&mut self, inputs: &[&[u8]]) -> Vec<u8> {
        let mut bytes = self.choose(inputs).to_vec();
        for _ in 0..=self.below(8) {
            self.change(&mut bytes, inputs);
        }
        bytes
    }

    fn change(&mut self, bytes: &mut Vec<u8>, inputs: &[&[u8]]) {
        let at = self.below(bytes.len() + 1);
        let len = self.below((bytes.len() - at).min(64) + 1);
        match self.below(9) {
            0 | 1 => {
                if let Some(byte) = bytes.get_mut(at) {
                    *byte ^= 1 << self.below(8);
                }
            }
            2 => {
                let value = self.random.u8(..);
                if let Some(byte) = bytes.get_mut(at) {
                    *byte = value;
                }
            }
            3 | 4 => {
                let number = self.choose(&NUMBERS).to_be_bytes();
                if let Some(place) = bytes.get_mut(at..at + number.len()) {
                    place.copy_from_slice(&number);
                }
            }
            5 => bytes.truncate(at),
            6 => drop(bytes.drain(at..at + len)),
            7 => {
                let copy = bytes[at..at + len].to_vec();
                bytes.splice(at..at, copy);
            }
            _ => {
                let other = self.choose(inputs);
                let from = self.below(other.len() + 1);
                let len = self.below((other.len() - from).min(256) + 1);
                bytes.splice(at..at, other[from..from + len].iter().copied());
            }
        }
    }

    fn choose<T: Copy>(&mut self, from: &[T]) -> T {
        from[self.below(from.len())]
    }

    fn below(&mut self, bound: usize) -> usize {
        self.random.usize(..bound)
    }
}
