//! `ShareFetch` and `ShareAcknowledge` (KIP-932): applies a member's acknowledgements, acquires
//! records for it, and lets it wait for more.

use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use streambus_proto::error_code::ErrorCode;
use streambus_rules::shares::{Acknowledgement, Allowance, Holder};
use streambus_shards::sync::any;
use streambus_shards::{Buf, Traffic};
use streambus_storage::PartitionKey;

use super::Ask;
use super::owners::{AboutPartition, CORE_ENDED, CoreItems};
use crate::Messenger;
use crate::Shard;
use crate::shares::LedGroup;

/// The member that sends a request, and the limits of the request.
#[derive(Debug, Clone)]
pub struct ShareTerms {
    /// The stored id of the group.
    pub group: Arc<str>,
    /// The member's session.
    pub holder: Holder,
    /// How many records the member wants from all partitions together.
    pub allowance: Allowance,
    /// The size limit for those records. The first batch may exceed it.
    pub bytes_max: usize,
    /// Whether the session ends, which releases the records that the member still holds.
    pub is_final: bool,
    /// How long a quota throttles the member. Its acquisition locks last longer by this time,
    /// because it can't acknowledge meanwhile.
    pub pause: Duration,
}

/// One partition of a request.
#[derive(Debug)]
pub struct ShareItem {
    /// The partition.
    pub key: PartitionKey,
    /// Ascending, and without overlaps.
    pub acknowledgements: Vec<Acknowledgement>,
    /// Whether the member wants records of this partition.
    pub is_wanted: bool,
    /// Whether the partition has just joined the session. The group's offsets may have been reset
    /// before that.
    pub is_new: bool,
}

impl ShareItem {
    /// An item without acknowledgements.
    pub fn plain(key: PartitionKey, is_wanted: bool) -> ShareItem {
        ShareItem {
            key,
            acknowledgements: Vec::new(),
            is_wanted,
            is_new: false,
        }
    }
}

/// The result of a [`ShareItem`].
#[derive(Debug, Default)]
pub struct ShareOutcome {
    /// Why there are no records. `OFFSET_NOT_AVAILABLE` usually ends within a moment.
    pub error: ErrorCode,
    /// `None` if the acknowledgements are durable.
    pub acknowledge_error: ErrorCode,
    /// Whole batches, as stored.
    pub records: Vec<Buf>,
    /// The offsets in those batches that the member has acquired, with their delivery counts.
    pub acquired: Vec<(Range<i64>, i16)>,
    /// If the member asked for no records: about how many it could have acquired.
    pub waiting: i64,
}

impl ShareOutcome {
    /// The size of the records.
    pub fn bytes(&self) -> usize {
        self.records.iter().map(|slice| slice.len()).sum()
    }

    /// The number of offsets that the member now holds.
    pub fn count(&self) -> i64 {
        self.acquired
            .iter()
            .map(|(offsets, _)| offsets.end - offsets.start)
            .sum()
    }

    /// Takes the records and the error of a later attempt, and keeps `acknowledge_error`.
    pub fn continue_with(&mut self, later: ShareOutcome) {
        *self = ShareOutcome {
            acknowledge_error: self.acknowledge_error,
            ..later
        };
    }
}

/// The part of a request that concerns one core.
#[derive(Debug)]
pub struct ShareExchange {
    terms: ShareTerms,
    items: Vec<ShareItem>,
}

impl Ask for Box<ShareExchange> {
    /// In the order of the items.
    type Answer = Vec<ShareOutcome>;

    async fn run(self, shard: Rc<Shard>) -> Vec<ShareOutcome> {
        let ShareExchange { terms, items } = *self;
        LedGroup::of(&shard, &terms.group)
            .exchange(terms, &items)
            .await
    }
}

/// The partitions of one core that a member waits for.
#[derive(Debug)]
pub struct AwaitShares {
    group: Arc<str>,
    keys: Vec<PartitionKey>,
    bytes_min: usize,
}

impl Ask for Box<AwaitShares> {
    /// Returned when there may be records. The caller asks for them again.
    type Answer = ();

    const TRAFFIC: Traffic = Traffic::Wait;

    async fn run(self, shard: Rc<Shard>) {
        LedGroup::of(&shard, &self.group)
            .await_records(&self.keys, self.bytes_min)
            .await;
    }
}

impl AboutPartition for ShareItem {
    fn partition(&self) -> PartitionKey {
        self.key
    }
}

impl AboutPartition for PartitionKey {
    fn partition(&self) -> PartitionKey {
        *self
    }
}

/// Applies acknowledgements and acquires records, on any core. Earlier items get records first.
pub async fn exchange_shares(
    messenger: &Messenger,
    terms: &ShareTerms,
    items: Vec<ShareItem>,
) -> Vec<ShareOutcome> {
    let ask = |terms: &ShareTerms, items| {
        let terms = terms.clone();
        Box::new(ShareExchange { terms, items })
    };
    let stopped = || ShareOutcome {
        error: CORE_ENDED,
        acknowledge_error: CORE_ENDED,
        ..ShareOutcome::default()
    };
    let by_owner = messenger.by_owner(items).await;
    if by_owner.len() <= 1 || terms.allowance.records == 0 {
        return messenger
            .ask_owners(by_owner, |items| ask(terms, items), stopped)
            .await;
    }
    // If all cores acquired records at once, they could exceed the member's limit together, and
    // acquired records can't be taken back. So there are two rounds:
    // 1. All cores apply their acknowledgements at once, and say whether they have records.
    // 2. The cores with records are asked in the order of the request, until one returns some.
    let mut second_round = Vec::new();
    for (core, CoreItems { indexes, items }) in &by_owner {
        let without_acknowledgements = items
            .iter()
            .map(|item| ShareItem::plain(item.key, item.is_wanted));
        let of_core = CoreItems {
            indexes: indexes.clone(),
            items: without_acknowledgements.collect(),
        };
        second_round.push((*core, of_core));
    }
    second_round.sort_by_key(|(_, of_core)| of_core.indexes[0]);
    let mut without_records = terms.clone();
    without_records.allowance.records = 0;
    let mut outcomes = messenger
        .ask_owners(by_owner, |items| ask(&without_records, items), stopped)
        .await;
    for (core, CoreItems { indexes, items }) in second_round {
        if indexes.iter().all(|index| outcomes[*index].waiting == 0) {
            continue;
        }
        let fetched = messenger
            .ask(core, ask(terms, items))
            .await
            .unwrap_or_default();
        let has_records = fetched.iter().any(|outcome| !outcome.acquired.is_empty());
        for (index, outcome) in indexes.into_iter().zip(fetched) {
            outcomes[index].continue_with(outcome);
        }
        if has_records {
            break;
        }
    }
    outcomes
}

/// Waits until a group may get about `bytes_min` bytes of these partitions. May return early.
pub async fn await_shares(
    messenger: &Messenger,
    group: &Arc<str>,
    keys: Vec<PartitionKey>,
    bytes_min: usize,
) {
    let by_owner = messenger.by_owner(keys).await;
    let bytes_min = bytes_min.div_ceil(by_owner.len().max(1));
    let waits = by_owner.into_iter().map(|(core, of_core)| {
        let ask = Box::new(AwaitShares {
            group: Arc::clone(group),
            keys: of_core.items,
            bytes_min,
        });
        Box::pin(messenger.ask(core, ask))
    });
    any(waits.collect()).await;
}
