//! Lists the producers of a partition, for `DescribeProducers`.

use std::rc::Rc;

use streambus_proto::error_code::ErrorCode;
use streambus_rules::partition::producers::ProducerView;
use streambus_storage::PartitionKey;

use super::owners::{AboutPartition, Question};
use crate::Shard;

/// The partition to ask about.
#[derive(Debug, Clone, Copy)]
pub struct ListProducers(pub PartitionKey);

impl AboutPartition for ListProducers {
    fn partition(&self) -> PartitionKey {
        self.0
    }
}

impl Question for ListProducers {
    type Answer = Vec<ProducerView>;

    async fn answer(self, shard: &Rc<Shard>) -> Result<Vec<ProducerView>, ErrorCode> {
        let led = shard.partitions.led(self.0);
        let led = led.ok_or(ErrorCode::NotLeaderOrFollower)?;
        Ok(led.partition.producers().views())
    }
}
