//! Lets a fetch wait for records.

use std::future::pending;
use std::rc::Rc;

use streambus_proto::ids::Offset;
use streambus_rules::partition::Isolation;
use streambus_rules::tiers::ReaderId;
use streambus_shards::sync::{any, either};
use streambus_shards::{Traffic, spawn};
use streambus_storage::PartitionKey;

use super::owners::{AboutPartition, CoreItems, let_others_run};
use super::{Ask, Fetcher, ReadFrom, ViewRead};
use crate::Messenger;
use crate::waiters::{ChangedWatches, End, FetchEntry, FetchWait};
use crate::{LongWork, Shard};

/// Partitions that a fetch waits for.
#[derive(Debug)]
pub struct AwaitRecords {
    items: Vec<AwaitItem>,
    /// The number of bytes that the partitions must gain in total.
    missing_bytes: usize,
}

impl Ask for AwaitRecords {
    /// Returned when enough bytes have arrived, or a partition has changed in another way, such as
    /// its leader. The caller reads again.
    type Answer = ();

    const TRAFFIC: Traffic = Traffic::Wait;

    async fn run(self, shard: Rc<Shard>) {
        let wait = shard.fetcher.await_records(&self.items, self.missing_bytes);
        wait.await;
    }
}

impl Fetcher {
    /// Watches a partition for any record after those that were seen. `None` if this core cannot
    /// serve it, or if it has such records already.
    pub fn watch(
        &self,
        item: &AwaitItem,
        changed: &Rc<ChangedWatches>,
        token: u64,
    ) -> Option<FetchEntry> {
        let hosted = self.partitions.readable(item.key, item.replica)?;
        let end = End::seen_by(item.isolation);
        let is_quiet = hosted.end(end) == item.seen;
        is_quiet.then(|| hosted.waiters().add_watch(changed, token, end, item.seen))
    }

    /// Waits until partitions of this core have gained `missing_bytes` in total. May return early.
    pub async fn await_records(&self, items: &[AwaitItem], missing_bytes: usize) {
        let fetch = FetchWait::new(missing_bytes);
        // Dropping these ends the waits.
        let mut entries = Vec::with_capacity(items.len());
        let mut work = LongWork::default();
        let mut downloads = Vec::new();
        let mut view_entries = Vec::new();
        for (index, item) in items.iter().enumerate() {
            let_others_run(&mut work, index).await;
            let Some(hosted) = self.partitions.readable(item.key, item.replica) else {
                return;
            };
            let end = End::seen_by(item.isolation);
            if let Some((from, reader_id)) = item.download {
                let reader = hosted.reader(item.key);
                let fetch = Rc::clone(&fetch);
                downloads.push(spawn(async move {
                    reader.downloaded(from, reader_id).await;
                    // A finished download wakes the fetch, however many bytes it still misses.
                    fetch.count_bytes(usize::MAX);
                }));
                continue;
            }
            if let Some(view) = &item.view {
                view_entries.push(self.await_matches(&hosted, item, view, &fetch));
                continue;
            }
            let end_offset = hosted.end(end);
            let mut bytes_max = item.bytes_max;
            if end_offset > item.seen {
                // The end has moved since the caller read it. New batches that are no longer in
                // memory are not counted, so count at least one byte.
                let bytes = hosted.lane().bytes_between(item.key, item.seen, end_offset);
                let bytes = bytes.max(1).min(bytes_max);
                if fetch.count_bytes(bytes) {
                    return;
                }
                bytes_max -= bytes;
            }
            entries.push(
                hosted
                    .waiters()
                    .add_fetch(&fetch, end, end_offset, bytes_max),
            );
        }
        fetch.woken().await;
    }
}

/// A partition that a fetch waits on.
#[derive(Debug, Clone)]
pub struct AwaitItem {
    /// The partition.
    pub key: PartitionKey,
    /// The end that the fetch has seen: the high watermark, or the last stable offset.
    pub seen: Offset,
    /// Whether `seen` is the high watermark or the last stable offset.
    pub isolation: Isolation,
    /// How many more bytes of this partition the fetch can use.
    pub bytes_max: usize,
    /// Which replica serves the client.
    pub replica: ReadFrom,
    /// If set, the fetch waits for this offset to arrive from tiered storage, not for new records.
    pub download: Option<(Offset, ReaderId)>,
    /// If set, only the records that this view shows count.
    pub view: Option<ViewRead>,
}

impl AboutPartition for AwaitItem {
    fn partition(&self) -> PartitionKey {
        self.key
    }
}

/// Waits until the partitions have gained `missing_bytes` in total, on any core. May return early.
/// Dropping the future ends the wait on all cores.
pub async fn await_records(messenger: &Messenger, items: Vec<AwaitItem>, missing_bytes: usize) {
    let mut by_owner = messenger.by_owner(items).await;
    // No core knows how much the others have, so each waits for an equal share. If 900 bytes arrive
    // on three cores, at least one gets 300. A fetch that is woken too early reads and waits again.
    let missing_bytes = missing_bytes.div_ceil(by_owner.len().max(1));
    let make_ask = |items| AwaitRecords {
        items,
        missing_bytes,
    };
    let local = by_owner.remove(&messenger.core());
    let mut asked = Vec::new();
    for (core, CoreItems { items, .. }) in by_owner {
        asked.push(messenger.send(core, make_ask(items)).await);
    }
    let here = async {
        match local {
            Some(local) => drop(messenger.run_here(make_ask(local.items)).await),
            None => pending().await,
        }
    };
    either(here, any(asked)).await;
}
