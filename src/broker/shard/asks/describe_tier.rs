//! Reports what each tier has of a partition, for `DescribeTiers`.

use std::rc::Rc;

use streambus_proto::error_code::ErrorCode;
use streambus_storage::PartitionKey;

use super::owners::{AboutPartition, Question};
use crate::{Shard, TierStatus};

/// The partition to ask about.
#[derive(Debug, Clone, Copy)]
pub struct DescribeTier(pub PartitionKey);

impl AboutPartition for DescribeTier {
    fn partition(&self) -> PartitionKey {
        self.0
    }
}

impl Question for DescribeTier {
    type Answer = TierStatus;

    async fn answer(self, shard: &Rc<Shard>) -> Result<TierStatus, ErrorCode> {
        let hosted = shard.partitions.led_in_epoch(self.0, -1)?;
        Ok(shard.image(|image| hosted.tier_status(self.0, image)))
    }
}
