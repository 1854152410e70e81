//! Decides whether to answer a fetch or to wait for more records, as Kafka's `DelayedFetch` does.
//!
//! `min_bytes` is compared with what is available up to each partition's limit, not with what was
//! read. A response holds whole batches, so a read may stop below the limit although more is
//! available. Such a partition counts as if it filled its limit.

use streambus_broker_shard::asks::ReadEnd;

/// The result of reading one partition.
#[derive(Debug, Clone, Copy)]
pub(super) struct PartitionRead {
    /// Bytes of whole batches, without the markers of a view.
    pub(super) bytes: usize,
    /// The partition's limit.
    pub(super) bytes_max: usize,
    /// Why the read ended.
    pub(super) end: ReadEnd,
}

impl PartitionRead {
    /// How many bytes count towards `min_bytes`. The first batch of a response may be larger than
    /// the limit.
    fn counted(&self) -> usize {
        match self.end {
            ReadEnd::NoMore | ReadEnd::Download | ReadEnd::ScanLimit => self.bytes,
            ReadEnd::PartitionLimit | ReadEnd::AnswerLimit => self.bytes.max(self.bytes_max),
        }
    }

    /// How many more bytes would count. If nothing was found, a first batch counts whatever the
    /// limit is.
    pub(super) fn bytes_left(&self) -> usize {
        let left = self.bytes_max.saturating_sub(self.counted());
        left.max(usize::from(self.bytes == 0))
    }
}

/// Whether to respond or to wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Readiness {
    /// Respond now.
    Answer,
    /// Wait for this many more bytes.
    Wait {
        /// Never 0.
        missing: usize,
    },
}

/// Decides whether the reads are enough for a fetch whose response may have `bytes_max` bytes.
pub(super) fn check_readiness(
    bytes_min: usize,
    bytes_max: usize,
    found: impl Iterator<Item = PartitionRead> + Clone,
) -> Readiness {
    let limits = [ReadEnd::AnswerLimit, ReadEnd::ScanLimit];
    if found.clone().any(|one| limits.contains(&one.end)) {
        // The response is full, or a view may scan no more; waiting cannot make it larger.
        return Readiness::Answer;
    }
    let counted: usize = found.clone().map(|one| one.counted()).sum();
    let reachable = found.map(|one| one.counted() + one.bytes_left()).sum();
    // With limits of zero a client would ask again at once. Let it wait for a first batch.
    let wanted = bytes_min
        .min(bytes_max)
        .min(reachable)
        .max(1.min(bytes_min));
    match wanted.saturating_sub(counted) {
        0 => Readiness::Answer,
        missing => Readiness::Wait { missing },
    }
}

#[cfg(test)]
mod tests {
    use super::ReadEnd::{AnswerLimit, NoMore, PartitionLimit, ScanLimit};
    use super::Readiness::{Answer, Wait};
    use super::*;

    #[test]
    fn a_fetch_waits_only_for_what_can_come() {
        // Proves when a fetch is ready. Each case has `min_bytes`, the response limit, and for each
        // partition its bytes, its limit and the reason why the read ended.
        type Case = (usize, usize, &'static [(usize, usize, ReadEnd)], Readiness);
        let cases: &[Case] = &[
            (1, 100, &[(0, 50, NoMore)], Wait { missing: 1 }),
            (0, 100, &[(0, 50, NoMore)], Answer),
            (1, 100, &[(1, 50, NoMore)], Answer),
            (
                30,
                100,
                &[(10, 50, NoMore), (5, 50, NoMore)],
                Wait { missing: 15 },
            ),
            (30, 100, &[(10, 50, NoMore), (20, 50, NoMore)], Answer),
            // As much as its limit, and the next batch would not fit.
            (50, 100, &[(45, 50, PartitionLimit)], Answer),
            (50, 100, &[(45, 50, NoMore)], Wait { missing: 5 }),
            // Two partitions: what the first has beyond its limit does not count.
            (
                80,
                100,
                &[(45, 50, PartitionLimit), (0, 50, NoMore)],
                Wait { missing: 30 },
            ),
            (
                80,
                100,
                &[(45, 50, PartitionLimit), (30, 50, NoMore)],
                Answer,
            ),
            // More than all limits together is asked for: they are what can come.
            (
                200,
                500,
                &[(45, 50, PartitionLimit), (45, 50, PartitionLimit)],
                Answer,
            ),
            (
                200,
                500,
                &[(45, 50, PartitionLimit), (10, 50, NoMore)],
                Wait { missing: 40 },
            ),
            // More than the answer may have.
            (900, 100, &[(98, 5_000, AnswerLimit)], Answer),
            (900, 100, &[(50, 5_000, NoMore)], Wait { missing: 50 }),
            (
                900,
                100,
                &[(40, 5_000, AnswerLimit), (0, 5_000, NoMore)],
                Answer,
            ),
            // A first batch that is larger than all limits.
            (60, 100, &[(90, 50, NoMore)], Answer),
            (
                95,
                100,
                &[(90, 50, NoMore), (0, 50, NoMore)],
                Wait { missing: 5 },
            ),
            // A view has scanned all that it may, without a match.
            (1, 100, &[(0, 50, ScanLimit), (0, 50, NoMore)], Answer),
            // No limits to speak of.
            (10, 0, &[(0, 50, NoMore)], Wait { missing: 1 }),
            (10, 100, &[(0, 0, NoMore)], Wait { missing: 1 }),
        ];
        for (bytes_min, bytes_max, found, verdict) in cases {
            let found = found.iter().map(|(bytes, bytes_max, end)| PartitionRead {
                bytes: *bytes,
                bytes_max: *bytes_max,
                end: *end,
            });
            let case = format!(
                "{bytes_min} of {bytes_max}: {:?}",
                found.clone().collect::<Vec<_>>()
            );
            assert_eq!(
                check_readiness(*bytes_min, *bytes_max, found.clone()),
                *verdict,
                "{case}"
            );
            if let Wait { missing } = verdict {
                let left: usize = found.map(|one| one.bytes_left()).sum();
                assert!(left >= *missing, "nothing would wake it: {case}");
            }
        }
    }
}
