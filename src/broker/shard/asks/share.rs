//! Takes acknowledgements of a share group's member, lends it records, and lets it wait for more.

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
use super::owners::{AboutPartition, CORE_ENDED};
use crate::Messenger;
use crate::Shard;
use crate::shares::LedGroup;

/// Who asks, and for how much.
#[derive(Debug, Clone)]
pub struct ShareTerms {
    /// The stored id of the group.
    pub group: Arc<str>,
    /// The member's session.
    pub holder: Holder,
    /// The records that it wants from all partitions together.
    pub allowance: Allowance,
    /// Their size. The first batch may exceed it.
    pub bytes_max: usize,
    /// Whether the session ends, and so releases what it still holds.
    pub is_final: bool,
    /// How long a quota keeps the member from acknowledging. Its locks last longer by this.
    pub pause: Duration,
}

/// One partition of a request.
#[derive(Debug)]
pub struct ShareItem {
    /// The partition.
    pub key: PartitionKey,
    /// Ascending, and without overlaps.
    pub acknowledgements: Vec<Acknowledgement>,
    /// Whether the member wants records of it.
    pub is_wanted: bool,
    /// Whether it has just joined the session. The group may have been reset before that.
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
    /// The offsets in them that the member now holds, with their delivery counts.
    pub acquired: Vec<(Range<i64>, i16)>,
    /// About how many records the member could have got, if it asked for none.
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

    /// Takes over the result of a later attempt to get records.
    pub fn continue_with(&mut self, later: ShareOutcome) {
        *self = ShareOutcome {
            acknowledge_error: self.acknowledge_error,
            ..later
        };
    }
}

/// The part of a request that concerns one core.
#[derive(Debug)]
pub struct ShareExchange(ShareTerms, Vec<ShareItem>);

impl Ask for Box<ShareExchange> {
    /// In the order of the items.
    type Answer = Vec<ShareOutcome>;

    async fn run(self, shard: Rc<Shard>) -> Vec<ShareOutcome> {
        let ShareExchange(terms, items) = *self;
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
    let ask = |terms: &ShareTerms, items| Box::new(ShareExchange(terms.clone(), items));
    let ended = || ShareOutcome {
        error: CORE_ENDED,
        acknowledge_error: CORE_ENDED,
        ..ShareOutcome::default()
    };
    let by_owner = messenger.by_owner(items).await;
    if by_owner.len() <= 1 || terms.allowance.records == 0 {
        return messenger
            .ask_owners(by_owner, |items| ask(terms, items), ended)
            .await;
    }
    // All cores take their acknowledgements at once. Then they lend in turn, because records
    // above the member's limit can't be taken back.
    let mut turns = Vec::new();
    for (core, (places, items)) in &by_owner {
        let items = items
            .iter()
            .map(|item| ShareItem::plain(item.key, item.is_wanted));
        turns.push((places.clone(), *core, items.collect()));
    }
    turns.sort_by_key(|(places, ..)| places[0]);
    let mut without_records = terms.clone();
    without_records.allowance.records = 0;
    let mut outcomes = messenger
        .ask_owners(by_owner, |items| ask(&without_records, items), ended)
        .await;
    for (places, core, items) in turns {
        if places.iter().all(|place| outcomes[*place].waiting == 0) {
            continue;
        }
        let lent = messenger
            .ask(core, ask(terms, items))
            .await
            .unwrap_or_default();
        let has_records = lent.iter().any(|one| !one.acquired.is_empty());
        for (place, outcome) in places.into_iter().zip(lent) {
            outcomes[place].continue_with(outcome);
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
    let waits = by_owner.into_iter().map(|(core, (_, keys))| {
        let group = Arc::clone(group);
        Box::pin(messenger.ask(
            core,
            Box::new(AwaitShares {
                group,
                keys,
                bytes_min,
            }),
        ))
    });
    any(waits.collect()).await;
}
