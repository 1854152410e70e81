//! Decides whether a span is exported.

use super::context::{TraceContext, random};

/// W3C makes the low 56 bits of a trace's id random.
const RANDOM_BITS: u32 = 56;

/// Which spans are exported. Ratios are in millionths.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sampler {
    /// All.
    Always,
    /// None.
    Never,
    /// A share of the traces. All nodes choose the same ones.
    Ratio(u32),
    /// Those that the caller has sampled, and a share of those without a caller's context.
    Parent(u32),
}

impl Sampler {
    #[inline]
    pub(super) fn samples(self, parent: Option<TraceContext>) -> bool {
        match (self, parent) {
            (Sampler::Always, _) => true,
            (Sampler::Never, _) => false,
            (Sampler::Parent(_), Some(parent)) => parent.is_sampled,
            (Sampler::Ratio(millionths) | Sampler::Parent(millionths), _) => {
                let id = parent.map_or_else(|| random().into(), |parent| parent.trace_id);
                let drawn = id % (1 << RANDOM_BITS);
                drawn * 1_000_000 < u128::from(millionths) << RANDOM_BITS
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_sampler_keeps_its_share() {
        // The sampler, the caller's decision, and how many of 10,000 are kept.
        for (sampler, caller, kept) in [
            (Sampler::Always, Some(false), 10_000..=10_000),
            (Sampler::Never, Some(true), 0..=0),
            (Sampler::Ratio(0), None, 0..=0),
            (Sampler::Ratio(1_000_000), None, 10_000..=10_000),
            (Sampler::Ratio(250_000), Some(true), 2_000..=3_000),
            (Sampler::Parent(0), Some(true), 10_000..=10_000),
            (Sampler::Parent(1_000_000), Some(false), 0..=0),
            (Sampler::Parent(250_000), None, 2_000..=3_000),
        ] {
            let parent = || caller.map(|is_sampled| TraceContext::below(None, is_sampled));
            let count = (0..10_000).filter(|_| sampler.samples(parent())).count();
            assert!(kept.contains(&count), "{sampler:?} {caller:?}: {count}");
        }
    }

    #[test]
    fn a_ratio_decides_the_same_for_one_trace() {
        let half = Sampler::Ratio(500_000);
        let parent = TraceContext::below(None, true);
        let first = half.samples(Some(parent));
        assert!((0..64).all(|_| half.samples(Some(parent)) == first));
    }
}
