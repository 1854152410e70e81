//! The transactions that `read_committed` consumers must not pass yet.

use std::collections::{BTreeSet, VecDeque};

use streambus_proto::ids::Offset;

/// Open transactions, and transactions that have ended but whose markers are not committed. A new
/// leader may not have such a marker, and would then show less than this one did.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(super) struct UnstableTransactions {
    /// The offsets where these transactions began.
    starts: BTreeSet<Offset>,
    /// Transactions that have ended, ordered by their markers.
    ended: VecDeque<EndedTransaction>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct EndedTransaction {
    start: Offset,
    /// The offset after the marker.
    end: Offset,
}

impl UnstableTransactions {
    /// Adds a transaction that begins with the batch at `start`. Returns `false` if another one
    /// begins there, which is impossible because a batch has one producer.
    #[must_use]
    pub(super) fn begins(&mut self, start: Offset) -> bool {
        self.starts.insert(start)
    }

    /// Ends the transaction that began at `start`; `end` is the offset after its marker. Returns an
    /// offset such that all transactions that began before it have ended.
    pub(super) fn end(&mut self, start: Offset, end: Offset) -> Offset {
        assert!(self.starts.contains(&start), "none began at {start}");
        assert!(start < end, "it began at {start} and ended at {end}");
        self.ended.push_back(EndedTransaction { start, end });
        let other = self.starts.iter().find(|other| **other != start);
        other.copied().unwrap_or(end)
    }

    /// Everything before `high_watermark` is now committed, including markers.
    pub(super) fn committed(&mut self, high_watermark: Offset) {
        while let Some(oldest) = self.ended.front()
            && oldest.end <= high_watermark
        {
            self.starts.remove(&oldest.start);
            self.ended.pop_front();
        }
    }

    /// The start of the first of these transactions.
    pub(super) fn first(&self) -> Option<Offset> {
        self.starts.first().copied()
    }

    /// The first start at `from` or later.
    pub(super) fn first_from(&self, from: Offset) -> Option<Offset> {
        self.starts.range(from..).next().copied()
    }
}
