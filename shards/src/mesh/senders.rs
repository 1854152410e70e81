//! Which other cores have news for a core, so that it need not look at every ring.

use std::sync::atomic::{AtomicU64, Ordering};

use atomic_waker::AtomicWaker;

/// Up to this many cores, each core looks at all its rings, and senders save an atomic write.
const SCANNED_CORES_MAX: usize = 8;
const WORD_BITS: usize = 64;

/// The bell of one core. All other cores ring it.
pub(super) struct Senders {
    pub(super) waker: AtomicWaker,
    cores: usize,
    /// A bit for each core that has rung. Empty on a small node.
    words: Box<[PaddedWord]>,
}

/// Keeps the words of different cores on different cache lines.
#[derive(Default)]
#[repr(align(128))]
struct PaddedWord(AtomicU64);

impl Senders {
    pub(super) fn new(cores: usize) -> Senders {
        let words = if cores > SCANNED_CORES_MAX {
            cores.div_ceil(WORD_BITS)
        } else {
            0
        };
        Senders {
            waker: AtomicWaker::new(),
            cores,
            words: (0..words).map(|_| PaddedWord::default()).collect(),
        }
    }

    /// Notes that a core has sent a message, has made room for one, or has stopped.
    pub(super) fn add(&self, core: usize) {
        if let Some(word) = self.words.get(core / WORD_BITS) {
            // Release: whoever takes the bit sees the news. A bit that is set later wakes again.
            word.0.fetch_or(1 << (core % WORD_BITS), Ordering::Release);
        }
    }

    /// Whether any core has news. `None` if only the rings can tell.
    pub(super) fn any(&self) -> Option<bool> {
        (!self.words.is_empty()).then(|| {
            self.words
                .iter()
                .any(|word| word.0.load(Ordering::Relaxed) != 0)
        })
    }

    /// Takes the cores that may have news, in order. The caller must look at all of them.
    pub(super) fn take(&self) -> impl Iterator<Item = usize> {
        let scanned = if self.words.is_empty() { self.cores } else { 0 };
        let noted = self.words.iter().enumerate().flat_map(|(nth, word)| {
            let mut bits = word.0.swap(0, Ordering::Acquire);
            std::iter::from_fn(move || {
                let lowest = bits.trailing_zeros() as usize;
                bits &= bits.checked_sub(1)?;
                Some(nth * WORD_BITS + lowest)
            })
        });
        (0..scanned).chain(noted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_node_looks_only_at_cores_with_news() {
        let senders = Senders::new(130);
        for core in [129, 0, 64, 63, 64] {
            senders.add(core);
        }
        assert_eq!(senders.any(), Some(true));
        assert!(senders.take().eq([0, 63, 64, 129]));
        assert_eq!((senders.any(), senders.take().count()), (Some(false), 0));
        assert!(Senders::new(3).take().eq(0..3));
    }
}
