//! The producers of the blocking client.

use std::collections::BTreeMap;
use std::time::Duration;

use streambus_proto::ids::Offset;
use streambus_proto::records::{BatchBuilder, NewRecord};

use super::{Acks, Client, finish};
use crate::consumer::Bookmark;
use crate::driver::{AsyncProducer, AsyncTransactionalProducer};
use crate::error::{ClientError, Refusal};
use crate::member::GroupMetadata;
use crate::partition::TopicPartition;
use crate::producer::{BatchId, Delivery, ProducerConfig, Ticket};

/// An [`AsyncProducer`] whose calls block.
#[derive(Debug)]
pub struct BlockingProducer<'c> {
    driver: AsyncProducer<'c>,
}

/// An [`AsyncTransactionalProducer`] whose calls block.
#[derive(Debug)]
pub struct TransactionalProducer<'c> {
    driver: AsyncTransactionalProducer<'c>,
}

impl Client {
    /// See [`AsyncClient::producer`](crate::driver::AsyncClient::producer).
    pub fn producer(&mut self, config: ProducerConfig) -> BlockingProducer<'_> {
        let driver = self.driver.producer(config);
        BlockingProducer { driver }
    }

    /// See [the driver's method](crate::driver::AsyncClient::transactional_producer).
    pub fn transactional_producer(
        &mut self,
        id: &str,
        timeout: Duration,
        config: ProducerConfig,
    ) -> Result<TransactionalProducer<'_>, ClientError> {
        let driver = finish(self.driver.transactional_producer(id, timeout, config))?;
        Ok(TransactionalProducer { driver })
    }
}

impl BlockingProducer<'_> {
    /// See [`AsyncProducer::with_acks`].
    #[must_use]
    pub fn with_acks(self, acks: Acks) -> Self {
        let driver = self.driver.with_acks(acks);
        BlockingProducer { driver }
    }

    blocking! { AsyncProducer:
        wait fn send(
            partition: &TopicPartition, key: Option<&[u8]>, value: &[u8]
        ) -> Result<Ticket, ClientError>;
        wait fn append(
            partition: &TopicPartition, record: &NewRecord<'_>
        ) -> Result<Ticket, ClientError>;
        wait fn offer(
            partition: &TopicPartition, record: &NewRecord<'_>
        ) -> Result<bool, ClientError>;
        wait fn turn_within(flush: bool, wait: Duration) -> Result<(), ClientError>;
        change fn offer_batch(
            partition: &TopicPartition, builder: &mut BatchBuilder
        ) -> Result<Option<BatchId>, ClientError>;
        look fn is_idle() -> bool;
        look fn retries() -> u64;
        look fn trouble() -> Option<&str>;
        look fn refusal() -> Option<&(TopicPartition, Refusal)>;
        look fn last_refusal() -> Option<&(TopicPartition, Refusal)>;
        look fn first_invalid() -> Option<&str>;
        change fn give_up();
        wait fn poll() -> Result<(), ClientError>;
        wait fn flush() -> Result<(), ClientError>;
        change fn take_delivered() -> impl Iterator<Item = Delivery> + '_;
        look fn in_flight() -> usize;
    }
}

impl TransactionalProducer<'_> {
    blocking! { AsyncTransactionalProducer:
        wait fn begin() -> Result<(), ClientError>;
        wait fn send(
            partition: &TopicPartition, key: Option<&[u8]>, value: &[u8]
        ) -> Result<(), ClientError>;
        wait fn append(
            partition: &TopicPartition, record: &NewRecord<'_>
        ) -> Result<(), ClientError>;
        wait fn send_offsets(
            group: GroupMetadata, offsets: BTreeMap<TopicPartition, Offset>
        ) -> Result<(), ClientError>;
        wait fn send_bookmarks(
            group: GroupMetadata, bookmarks: BTreeMap<TopicPartition, Bookmark>
        ) -> Result<(), ClientError>;
        wait fn flush() -> Result<(), ClientError>;
        wait fn commit() -> Result<(), ClientError>;
        wait fn abort() -> Result<(), ClientError>;
        look fn is_in_doubt() -> bool;
    }
}
