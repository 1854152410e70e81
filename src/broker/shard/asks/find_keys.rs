//! Finds the newest committed records of keys, for `FetchLatest` and `LookupKey`.

use std::rc::Rc;
use std::sync::Arc;

use streambus_planted as planted;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::records::Record;
use streambus_rules::views::Filter;
use streambus_storage::{KeyHit, PartitionKey, SearchLimits, SearchOwner};

use super::find_offset::tier_deadline;
use super::owners::{AboutPartition, Question};
use crate::reader::SearchFailure;
use crate::{LongWork, Shard};

/// The keys of records.
pub type RecordKeys = Arc<[Box<[u8]>]>;

/// A partition, and the keys to find in it.
#[derive(Debug, Clone)]
pub struct FindKeys {
    /// The partition.
    pub partition: PartitionKey,
    /// The keys. `None` for all.
    pub keys: Option<RecordKeys>,
    /// The filter of a view. Other records do not count, so the result is what a consumer of the
    /// view would have.
    pub filter: Option<Arc<Filter>>,
    /// What the search may take.
    pub limits: SearchLimits,
}

/// The result of a search, and its cost.
#[derive(Debug)]
pub struct FoundKeys {
    /// The newest record of each key before `end`, by offset. Some may be tombstones.
    pub hits: Result<Vec<KeyHit>, SearchFailure>,
    /// The last stable offset at the start of the search.
    pub end: Offset,
    /// The leader epoch of the record before `end`, if the log still has that record.
    pub leader_epoch: Option<LeaderEpoch>,
    /// What counts against the limits. A search that has failed costs too.
    pub scanned_bytes: usize,
    /// The memory of the hits.
    pub found_bytes: usize,
}

impl AboutPartition for FindKeys {
    fn partition(&self) -> PartitionKey {
        self.partition
    }
}

impl Question for FindKeys {
    type Answer = FoundKeys;

    async fn answer(self, shard: &Rc<Shard>) -> Result<FoundKeys, ErrorCode> {
        let key = self.partition;
        let (reader, mut search, tail) = {
            let led = shard.partitions.led_in_epoch(key, -1)?;
            if !shard.lease.knows_the_end(&led) {
                return Err(ErrorCode::OffsetNotAvailable);
            }
            let start = led.log_start();
            let mut end = led.partition.last_stable_offset().max(start);
            if planted::on("latest-passes-open-transactions") {
                end = led.partition.high_watermark().max(start);
            }
            let owner = FilteredSearch {
                filter: self.filter,
                work: LongWork::default(),
            };
            let reader = led.reader(key);
            let search = reader.key_search(&led, start..end, self.limits, owner);
            (reader, Box::new(search), led.tail_at(key, end))
        };
        let deadline = tier_deadline(&shard.image);
        let finding = reader.find_keys(&mut search, self.keys.as_deref(), deadline);
        let found = Box::pin(finding).await;
        Ok(FoundKeys {
            end: tail.end,
            leader_epoch: tail.epoch,
            scanned_bytes: search.scanned_bytes(),
            found_bytes: search.found_bytes(),
            hits: found.map(|()| search.into_hits()),
        })
    }
}

/// What a search needs of its core and its view.
struct FilteredSearch {
    filter: Option<Arc<Filter>>,
    work: LongWork,
}

impl SearchOwner for FilteredSearch {
    fn admits(&self, record: &Record<'_>) -> bool {
        self.filter.as_ref().is_none_or(|it| it.matches(record))
    }

    async fn pause(&mut self) {
        self.work.yield_now().await;
    }
}
