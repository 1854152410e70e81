//! Describes and lists transactional ids for `DescribeTransactions` and `ListTransactions`.

use std::collections::BTreeSet;
use std::ops::Bound;

use streambus_proto::ids::ProducerId;

use super::{ProducerIdAndEpoch, TopicPartition, TransactionState, Transactions};
use crate::groups::Pattern;

/// The most ids that one call of [`Transactions::list`] checks, about 100 µs.
const LIST_STEP_IDS: usize = 1_000;
/// A call also ends at this total [`Pattern::cost`].
const LIST_STEP_COST: usize = 100_000;

/// A transactional id, as `DescribeTransactions` returns it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionView {
    /// Its producer.
    pub producer: ProducerIdAndEpoch,
    /// The state of its transaction.
    pub state: TransactionState,
    /// The transaction timeout, in milliseconds.
    pub timeout_ms: i32,
    /// When the transaction began, in milliseconds since 1970.
    pub started_ms: Option<i64>,
    /// The partitions that take part.
    pub partitions: Vec<TopicPartition>,
}

/// The filter of `ListTransactions`. Empty lists and `None` match everything.
#[derive(Clone, Default)]
pub struct TransactionFilter {
    /// Match only these states.
    pub states: BTreeSet<TransactionState>,
    /// Match only these producers.
    pub producer_ids: BTreeSet<ProducerId>,
    /// Match only transactions that began more than this many milliseconds ago.
    pub longer_than_ms: Option<i64>,
    /// Match only ids that match this pattern.
    pub pattern: Option<Pattern>,
}

/// A transactional id in a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionListing {
    /// The id.
    pub transactional_id: Box<str>,
    /// Its producer.
    pub producer_id: ProducerId,
    /// The state of its transaction.
    pub state: TransactionState,
}

impl TransactionFilter {
    fn lets_pass(
        &self,
        listing: &TransactionListing,
        started_ms: Option<i64>,
        now_ms: i64,
    ) -> bool {
        let states = self.states.is_empty() || self.states.contains(&listing.state);
        let producers =
            self.producer_ids.is_empty() || self.producer_ids.contains(&listing.producer_id);
        // As in Kafka, a transaction that has not begun counts as begun in 1970.
        let age_ms = now_ms.saturating_sub(started_ms.unwrap_or(-1));
        let age = self.longer_than_ms.is_none_or(|longer| age_ms > longer);
        let pattern = self.pattern.as_ref();
        states
            && producers
            && age
            && pattern.is_none_or(|pattern| pattern.matches(&listing.transactional_id))
    }
}

impl Transactions {
    /// Describes a transactional id. `None` if it is unknown.
    pub fn describe(&self, id: &str) -> Option<TransactionView> {
        let transaction = &self.by_id.get(id)?.transaction;
        Some(TransactionView {
            producer: transaction.producer,
            state: transaction.state,
            timeout_ms: transaction.timeout_ms,
            started_ms: transaction.started_ms,
            partitions: transaction.partitions.iter().cloned().collect(),
        })
    }

    /// Checks a limited number of ids after `after`. Returns those that match and the last one that
    /// was checked. Call again from that id until it is `None`. The core can serve others in
    /// between.
    pub fn list(
        &self,
        filter: &TransactionFilter,
        after: Option<&str>,
        now_ms: i64,
    ) -> (Vec<TransactionListing>, Option<Box<str>>) {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let mut looked_at = self.by_id.range::<str, _>((from, Bound::Unbounded));
        let mut listings = Vec::new();
        let mut last = None;
        let mut cost = 0;
        for (id, entry) in looked_at.by_ref().take(LIST_STEP_IDS) {
            let transaction = &entry.transaction;
            let listing = TransactionListing {
                transactional_id: (&**id).into(),
                producer_id: transaction.producer.id,
                state: transaction.state,
            };
            if filter.lets_pass(&listing, transaction.started_ms, now_ms) {
                listings.push(listing);
            }
            last = Some(id);
            cost += filter
                .pattern
                .as_ref()
                .map_or(0, |pattern| pattern.cost(id));
            if cost >= LIST_STEP_COST {
                break;
            }
        }
        let last = last.filter(|_| looked_at.next().is_some());
        (listings, last.map(|id| (&**id).into()))
    }
}
