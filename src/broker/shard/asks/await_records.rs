//! Lets a fetch wait for records.

use std::future::pending;
use std::rc::Rc;

use streambus_proto::ids::Offset;
use streambus_rules::partition::Isolation;
use streambus_rules::tiers::ReaderId;
use streambus_shards::sync::{any, either};
use streambus_shards::{Traffic, spawn};
use streambus_storage::PartitionKey;

use super::owners::{AboutPartition, let_others_run};
use super::{Ask, ReadFrom};
use crate::Messenger;
use crate::waiters::{End, FetchWait};
use crate::{LongWork, Shard};

/// Partitions that a fetch waits for.
#[derive(Debug)]
pub struct AwaitRecords {
    items: Vec<AwaitItem>,
    /// The number of bytes that the partitions must gain in total.
    missing: usize,
}

impl Ask for AwaitRecords {
    /// Returned when there is enough, or when something else has changed. The caller reads again.
    type Answer = ();

    const TRAFFIC: Traffic = Traffic::Wait;

    async fn run(self, shard: Rc<Shard>) {
        let fetch = FetchWait::new(self.missing);
        let mut entries = Vec::with_capacity(self.items.len());
        let mut work = LongWork::default();
        let mut downloads = Vec::new();
        for (place, item) in self.items.iter().enumerate() {
            let_others_run(&mut work, place).await;
            let Some(led) = shard.partitions.readable(item.key, item.replica) else {
                return;
            };
            let end = End::seen_by(item.isolation);
            if let Some((from, id)) = item.download {
                let reader = led.reader(item.key);
                let fetch = Rc::clone(&fetch);
                downloads.push(spawn(async move {
                    reader.downloaded(from, id).await;
                    fetch.found(usize::MAX);
                }));
                continue;
            }
            let now = led.end(end);
            let mut bytes_max = item.bytes_max;
            if now > item.seen {
                // The end has moved since the caller read it. If the new batches are no longer in
                // memory, they count as a few bytes.
                let bytes = led.lane().bytes_between(item.key, item.seen, now);
                let bytes = bytes.max(1).min(bytes_max);
                if fetch.found(bytes) {
                    return;
                }
                bytes_max -= bytes;
            }
            entries.push(led.waiters().add_fetch(&fetch, end, now, bytes_max));
        }
        fetch.woken().await;
    }
}

/// A partition that a fetch waits on.
#[derive(Debug, Clone, Copy)]
pub struct AwaitItem {
    /// The partition.
    pub key: PartitionKey,
    /// The end that the asker saw: the high watermark, or the last stable offset.
    pub seen: Offset,
    /// Whether `seen` is the high watermark or the last stable offset.
    pub isolation: Isolation,
    /// How many more bytes of this partition the fetch can use.
    pub bytes_max: usize,
    /// Which replica serves the client.
    pub replica: ReadFrom,
    /// The offset whose download the fetch waits for, instead of new records.
    pub download: Option<(Offset, ReaderId)>,
}

impl AboutPartition for AwaitItem {
    fn partition(&self) -> PartitionKey {
        self.key
    }
}

/// Waits until the partitions have gained `missing` bytes in total, on any core. May return
/// early. Dropping this ends the wait on all cores.
pub async fn await_records(messenger: &Messenger, items: Vec<AwaitItem>, missing: usize) {
    let mut by_owner = messenger.by_owner(items).await;
    // No core knows how much the others have. If `missing` bytes arrive in total, at least one
    // core gets its share. A fetch that is woken too early reads and waits again.
    let missing = missing.div_ceil(by_owner.len().max(1));
    let own = by_owner.remove(&messenger.core());
    let mut asked = Vec::new();
    for (core, (_, items)) in by_owner {
        asked.push(messenger.send(core, AwaitRecords { items, missing }).await);
    }
    let here = async {
        match own {
            Some((_, items)) => drop(messenger.run_here(AwaitRecords { items, missing }).await),
            None => pending().await,
        }
    };
    either(here, any(asked)).await;
}
