//! Changes bytes randomly, as bit rot, torn writes or an editor would, to test decoders.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::{Duration, Instant};

/// The variable that sets how long each decoder is tested. By default the time is short, so that
/// `cargo test` is fast.
const SECONDS: &str = "STREAMBUS_FUZZ_SECONDS";
const SECONDS_BY_DEFAULT: f64 = 0.3;
/// The variable that sets the first seed. A failure prints it.
const SEED: &str = "STREAMBUS_FUZZ_SEED";
/// The least number of mutations, even on a slow machine.
const ROUNDS_MIN: usize = 2_000;
/// The most changes to one sample.
const CHANGES_MAX: usize = 4;
/// Values that replace lengths and counts.
const NUMBERS: [u64; 8] = [0, 1, 0x7f, 0xff, 0xffff, 0x7fff_ffff, 0xffff_ffff, u64::MAX];

/// Calls `check` with mutations of `samples`, starting with the unchanged samples. The mutations
/// are the same on every machine. Runs for a third of a second, or for `STREAMBUS_FUZZ_SECONDS`.
///
/// # Panics
/// If `check` panics. The message says how to repeat it.
pub fn mutated(samples: &[Vec<u8>], mut check: impl FnMut(&mut Vec<u8>)) {
    assert!(!samples.is_empty(), "there is nothing to mutate");
    rounds(|round, chance, bytes| {
        *bytes = samples
            .get(round)
            .cloned()
            .unwrap_or_else(|| chance.mutation(samples));
        check(bytes);
    });
}

/// Calls `play` until the time is over. It leaves its input in the last argument, for a failure.
pub(super) fn rounds(mut play: impl FnMut(usize, &mut Chance, &mut Vec<u8>)) {
    let variable = |name| std::env::var(name).ok();
    let seconds = variable(SECONDS).and_then(|text| text.parse().ok());
    let time = Duration::from_secs_f64(seconds.unwrap_or(SECONDS_BY_DEFAULT));
    let seed: u64 = variable(SEED)
        .and_then(|text| text.parse().ok())
        .unwrap_or(1);
    let began = Instant::now();
    let mut chance = Chance(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1);
    let mut round = 0;
    while round < ROUNDS_MIN || began.elapsed() < time {
        let mut bytes = Vec::new();
        let tried = catch_unwind(AssertUnwindSafe(|| play(round, &mut chance, &mut bytes)));
        if let Err(panic) = tried {
            eprintln!("round {round} of {SEED}={seed} failed, with {bytes:02x?}");
            resume_unwind(panic);
        }
        round += 1;
    }
    eprintln!("{round} rounds of {SEED}={seed} passed");
}

pub(super) struct Chance(u64);

impl Chance {
    /// A random number below `end`, or 0 if `end` is 0.
    pub(super) fn below(&mut self, end: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        let end = u64::try_from(end).unwrap_or(u64::MAX).max(1);
        usize::try_from(self.0 % end).unwrap_or(0)
    }

    pub(super) fn mutation(&mut self, samples: &[Vec<u8>]) -> Vec<u8> {
        let mut bytes = samples[self.below(samples.len())].clone();
        for _ in 0..=self.below(CHANGES_MAX) {
            let other = &samples[self.below(samples.len())];
            self.change(&mut bytes, other);
        }
        bytes
    }

    fn change(&mut self, bytes: &mut Vec<u8>, other: &[u8]) {
        let at = self.below(bytes.len());
        let length = 1 + self.below(64.min(bytes.len().saturating_sub(at)).max(1));
        let end = (at + length).min(bytes.len());
        match self.below(8) {
            0 => bytes.truncate(at),
            1 => {
                let more = self.below(64);
                bytes.resize(bytes.len() + more, 0);
            }
            2 => bytes[at..end].fill(0),
            3 | 4 => {
                let number = NUMBERS[self.below(NUMBERS.len())].to_le_bytes();
                let width = [1, 2, 4, 8][self.below(4)].min(bytes.len() - at);
                bytes[at..at + width].copy_from_slice(&number[..width]);
            }
            5 => {
                // Copy bytes from another sample, from the same position or a random one.
                let from = if self.below(2) == 0 {
                    at
                } else {
                    self.below(other.len())
                };
                let piece = other.get(from..).unwrap_or_default();
                let width = piece.len().min(end - at);
                bytes[at..at + width].copy_from_slice(&piece[..width]);
            }
            6 => {
                let piece = bytes[at..end].to_vec();
                let to = self.below(bytes.len());
                bytes.splice(to..to, piece);
            }
            _ => {
                if let Some(byte) = bytes.get_mut(at) {
                    *byte ^= 1 << self.below(8);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mutations_repeat_and_reach_what_is_deep() {
        // Proves that two runs see the same bytes and that the samples come first. A decoder that
        // fails only on a valid magic followed by a large count is caught.
        let samples = [b"magic\x01\x00\x00\x00rest".to_vec(), Vec::new()];
        let seen = || {
            let mut seen = Vec::new();
            mutated(&samples, |bytes| {
                if seen.len() < 500 {
                    seen.push(bytes.clone());
                }
            });
            seen
        };
        let first = seen();
        assert_eq!(first[..2], samples);
        assert_eq!(first, seen());
        let fragile = |bytes: &mut Vec<u8>| {
            let count = bytes.get(5..9).filter(|_| bytes.starts_with(b"magic"));
            assert!(count != Some(&[0xff; 4]), "as planted");
        };
        let caught = catch_unwind(|| mutated(&samples, fragile));
        assert!(caught.is_err());
    }
}
