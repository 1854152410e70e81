//! Aborted transactions of a partition that storage has not saved yet.

use std::collections::VecDeque;

use streambus_proto::ids::Offset;
use streambus_proto::records::AbortedTransaction;

/// Ordered by the offsets of their markers.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(super) struct AbortedTransactions(VecDeque<AbortedTransaction>);

impl AbortedTransactions {
    pub(super) fn push(&mut self, transaction: AbortedTransaction) {
        let last = self.0.back();
        assert!(
            last.is_none_or(|last| last.last_offset < transaction.last_offset),
            "markers out of order: {last:?}, {transaction:?}"
        );
        self.0.push_back(transaction);
    }

    /// Removes transactions whose markers are before `offset`.
    pub(super) fn forget_before(&mut self, offset: Offset) {
        while self.0.front().is_some_and(|one| one.last_offset < offset) {
            self.0.pop_front();
        }
    }

    /// The transactions that a consumer needs to know for the offsets from `from` up to, but not
    /// including, `until`.
    pub(super) fn between(
        &self,
        from: Offset,
        until: Offset,
    ) -> impl Iterator<Item = &AbortedTransaction> {
        let first = self.0.partition_point(|one| one.last_offset < from);
        let mut done = false;
        let in_reach = self.0.range(first..).take_while(move |one| {
            // The last transaction that is needed may itself be the one that ends the search, so
            // include it.
            !std::mem::replace(&mut done, one.last_stable_offset >= until)
        });
        in_reach.filter(move |one| one.concerns(from, until))
    }
}
