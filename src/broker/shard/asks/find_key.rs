//! Finds the newest committed record of a key, for `LookupKey`.

use std::rc::Rc;
use std::sync::Arc;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::ProducerId;
use streambus_proto::records::BatchView;
use streambus_rules::partition::Isolation;
use streambus_storage::{KeyHit, PartitionKey};

use super::owners::{AboutPartition, Question};
use crate::{LongWork, Shard};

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
        let (reader, mut until) = {
            let led = shard.partitions.led_in_epoch(self.partition, -1)?;
            if !shard.lease.knows_the_end(&led) {
                return Err(ErrorCode::OffsetNotAvailable);
            }
            let log_start = led.partition.log_start();
            let until = led
                .partition
                .readable_until(log_start, Isolation::ReadCommitted)
                .map_err(|_| ErrorCode::OffsetNotAvailable)?;
            (led.reader(self.partition), until)
        };
        // If the newest record is in an aborted transaction, the next round skips that transaction
        // and searches before the record. So the length of the log bounds the loop.
        let mut aborted = Vec::new();
        let mut work = LongWork::default();
        loop {
            let Some(hit) = reader.find_key(&self.key, until, &aborted).await? else {
                return Ok(None);
            };
            let Some(producer) = transactional_producer(&hit) else {
                return Ok(Some(hit));
            };
            let at = hit.offset;
            let next = hit.offset.next();
            aborted = reader.aborted(&shard.partitions, at, next).await?;
            aborted.retain(|transaction| transaction.concerns(at, next));
            let is_aborted = aborted.iter().any(|it| it.producer_id == producer);
            if !is_aborted {
                return Ok(Some(hit));
            }
            until = at;
            work.yield_now().await;
        }
    }
}

/// The producer of a record that is part of a transaction.
fn transactional_producer(hit: &KeyHit) -> Option<ProducerId> {
    let (batch, _) = BatchView::split_first(&hit.batch).ok()?;
    batch
        .producer_id()
        .filter(|_| batch.attributes().is_transactional())
}
