//! Random numbers of a simulation, in several streams from one seed.
//!
//! Each part of the world has its own stream. So an additional draw of the network does not change
//! which sectors a crash loses, or what the clients do next.

use std::cell::Cell;

/// The part of the world that draws.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RandomStream {
    /// The order of ready tasks, and the delay of timers.
    Schedule,
    /// Latencies, chunks and losses.
    Network,
    /// Latencies, and what a crash keeps.
    Disk,
    /// The work of clients.
    Workload,
    /// The time and kind of faults.
    Faults,
    /// Random numbers that the broker's code requests with [`rng_u64`](crate::rng_u64).
    Code,
}

const STREAMS: [RandomStream; 6] = [
    RandomStream::Schedule,
    RandomStream::Network,
    RandomStream::Disk,
    RandomStream::Workload,
    RandomStream::Faults,
    RandomStream::Code,
];

/// The streams of one world.
pub(crate) struct Streams([Cell<u64>; STREAMS.len()]);

/// `SplitMix64` (Steele, Lea, Flood 2014): the state's increment and its output function.
const GOLDEN: u64 = 0x9e37_79b9_7f4a_7c15;

pub(crate) fn mix(mut value: u64) -> u64 {
    value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}

impl Streams {
    pub(crate) fn new(seed: u64) -> Streams {
        Streams(STREAMS.map(|stream| {
            let name = (stream as u64 + 1).wrapping_mul(GOLDEN);
            Cell::new(mix(mix(seed).wrapping_add(name)))
        }))
    }

    /// The next number of a stream.
    pub(crate) fn next(&self, stream: RandomStream) -> u64 {
        let state = &self.0[stream as usize];
        state.set(state.get().wrapping_add(GOLDEN));
        mix(state.get())
    }

    /// A number below `end`.
    ///
    /// # Panics
    /// If `end` is 0.
    pub(crate) fn below(&self, stream: RandomStream, end: u64) -> u64 {
        assert!(end > 0, "there is no number below 0");
        // The high half of the product is uniform, with a bias of at most end / 2^64.
        let wide = u128::from(self.next(stream)) * u128::from(end);
        u64::try_from(wide >> 64).expect("the high half of a product of two u64")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_draw_of_one_stream_does_not_shift_another() {
        // Proves that streams are apart, and that the seed decides them.
        let one = Streams::new(7);
        let other = Streams::new(7);
        for _ in 0..5 {
            one.next(RandomStream::Network);
        }
        assert_eq!(one.next(RandomStream::Disk), other.next(RandomStream::Disk));
        assert_ne!(
            one.next(RandomStream::Network),
            other.next(RandomStream::Network)
        );
        assert_ne!(
            Streams::new(8).next(RandomStream::Disk),
            Streams::new(7).next(RandomStream::Disk)
        );
    }

    #[test]
    fn numbers_below_a_bound_reach_all_of_it() {
        // Proves the bound, and that both ends are drawn.
        let streams = Streams::new(1);
        let mut seen = [0_u32; 3];
        for _ in 0..3_000 {
            let drawn = usize::try_from(streams.below(RandomStream::Schedule, 3)).unwrap();
            seen[drawn] += 1;
        }
        assert!(
            seen.iter().all(|count| (900..1_100).contains(count)),
            "{seen:?}"
        );
    }
}
