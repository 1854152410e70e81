//! Finds the newest committed record of a key, for `LookupKey`.

use std::rc::Rc;
use std::sync::Arc;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::records::BatchView;
use streambus_rules::partition::Isolation;
use streambus_storage::{KeyHit, Lane, PartitionKey, StorageError};

use super::owners::{AboutPartition, Question};
use crate::error;
use crate::shard::Shard;

/// A partition, and the key of a record.
#[derive(Debug, Clone)]
pub struct FindKey {
    /// The partition.
    pub partition: PartitionKey,
    /// The key.
    pub key: Arc<[u8]>,
}

impl AboutPartition for FindKey {
    fn partition(&self) -> PartitionKey {
        self.partition
    }
}

impl Question for FindKey {
    type Answer = Option<KeyHit>;

    async fn answer(self, shard: &Rc<Shard>) -> Result<Option<KeyHit>, ErrorCode> {
        let (lane, mut until) = {
            let led = shard.led_in_epoch(self.partition, -1)?;
            if !shard.knows_the_end(&led) {
                return Err(ErrorCode::OffsetNotAvailable);
            }
            let log_start = led.partition.log_start();
            let until = led
                .partition
                .readable_until(log_start, Isolation::ReadCommitted)
                .map_err(|_| ErrorCode::OffsetNotAvailable)?;
            (Rc::clone(&led.lane), until)
        };
        // Each round looks further back, so the log bounds the loop.
        loop {
            let hit = match lane.latest_by_key(self.partition, &self.key, until).await {
                Ok(Some(hit)) => hit,
                // The lane does not know a partition that was never written to.
                Ok(None) | Err(StorageError::UnknownPartition(_)) => return Ok(None),
                Err(failed) => return Err(error::of_storage(&failed)),
            };
            if !self.is_aborted(shard, &lane, &hit).await? {
                return Ok(Some(hit));
            }
            until = hit.offset;
        }
    }
}

impl FindKey {
    async fn is_aborted(
        &self,
        shard: &Shard,
        lane: &Lane,
        hit: &KeyHit,
    ) -> Result<bool, ErrorCode> {
        let batch = BatchView::split_first(&hit.batch).map_err(|_| ErrorCode::CorruptMessage)?;
        let is_transactional = batch.0.attributes().is_transactional();
        let Some(producer) = batch.0.producer_id().filter(|_| is_transactional) else {
            return Ok(false);
        };
        let (from, until): (Offset, Offset) = (hit.offset, hit.offset.next());
        let aborted = shard.aborted_between(self.partition, lane, from, until);
        let aborted = aborted.await?;
        let mut around = aborted.iter().filter(|one| one.concerns(from, until));
        Ok(around.any(|one| one.producer_id == producer))
    }
}
