//! The share groups of the blocking client.

use streambus_proto::ids::Offset;

use super::{Client, Offsets, SharePositions, ShareTopics, finish};
use crate::driver::{AsyncClient, AsyncShareConsumer};
use crate::error::ClientError;
use crate::partition::TopicPartition;
use crate::share::{Acknowledgement, AcquiredRecord, ShareConfig};

/// An [`AsyncShareConsumer`] whose calls block.
#[derive(Debug)]
pub struct ShareConsumer<'c> {
    driver: AsyncShareConsumer<'c>,
}

impl Client {
    /// See [`AsyncClient::share_consumer`].
    pub fn share_consumer(
        &mut self,
        group: &str,
        topics: &[&str],
        config: ShareConfig,
    ) -> ShareConsumer<'_> {
        ShareConsumer {
            driver: AsyncClient::share_consumer(&mut self.driver, group, topics, config),
        }
    }

    blocking! { AsyncClient:
        wait fn share_positions(group: &str) -> Result<SharePositions, ClientError>;
        wait fn set_share_offsets(group: &str, offsets: &Offsets) -> Result<(), ClientError>;
        wait fn export_share_progress(group: &str) -> Result<ShareTopics, ClientError>;
        wait fn import_share_progress(group: &str, topics: &ShareTopics) -> Result<(), ClientError>;
        wait fn delete_share_offsets(group: &str, topics: &[&str]) -> Result<(), ClientError>;
    }
}

impl ShareConsumer<'_> {
    /// See [`AsyncShareConsumer::poll`].
    pub fn poll(
        &mut self,
        mut hand_on: &mut dyn FnMut(AcquiredRecord<'_>) -> Option<Acknowledgement>,
    ) -> Result<u64, ClientError> {
        finish(self.driver.poll(&mut hand_on))
    }

    /// See [`AsyncShareConsumer::leave`].
    pub fn leave(self) -> Result<(), ClientError> {
        finish(self.driver.leave())
    }

    blocking! { AsyncShareConsumer:
        change fn set_config(config: ShareConfig);
        look fn partitions() -> Vec<TopicPartition>;
        look fn trouble() -> Option<String>;
        look fn accepted() -> u64;
        wait fn heartbeat() -> Result<(), ClientError>;
        change fn acknowledge(
            partition: &TopicPartition, offset: Offset, how: Acknowledgement
        ) -> Result<(), ClientError>;
        wait fn commit() -> Result<(), ClientError>;
    }
}
