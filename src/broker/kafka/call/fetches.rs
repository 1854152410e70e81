//! Reads and waits of fetches, on whichever core their partitions are. A partition's key comes from
//! a topic that was resolved.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use streambus_broker_shard::asks::{self, AwaitItem, ReadFrom, ReadItem, ReadOutcome};
use streambus_metadata::MetadataIndex;
use streambus_storage::PartitionKey;

use super::{Call, racks};
use crate::broker::Broker;
use crate::fetch_sessions::FetchSessions;
use crate::quiet_partitions::QuietPartitions;
use crate::read_position::ReadPosition;

/// What the fetches of one core share. It does not know the connection.
#[derive(Clone, Copy)]
pub(crate) struct Fetches<'c> {
    broker: &'c Broker,
}

impl Call {
    /// The way to the logs for a request that reads records.
    pub(crate) fn fetches(&self) -> Fetches<'_> {
        Fetches {
            broker: &self.broker,
        }
    }
}

impl<'c> Fetches<'c> {
    /// How long a fetch without records waits for the store.
    pub(crate) fn download_wait(self) -> Duration {
        let wait_ms = self
            .broker
            .shard
            .image(|image| image.settings().tiering.fetch_wait_ms);
        Duration::from_millis(
            self.broker
                .config
                .limits
                .fetch_wait_max_ms
                .min(wait_ms.unsigned_abs().into()),
        )
    }

    /// Reads about `bytes_max` in total. The results replace `outcomes`, in the order of the items.
    pub(crate) fn read(
        self,
        items: &[ReadItem],
        bytes_max: usize,
        outcomes: &mut Vec<ReadOutcome>,
    ) -> impl Future<Output = ()> {
        let shard = &self.broker.shard;
        asks::read(&shard.fetcher, &shard.messenger, items, bytes_max, outcomes)
    }

    /// Waits until about `missing` more bytes can be read.
    pub(crate) async fn await_records(self, items: &[AwaitItem], missing: usize) {
        let shard = &self.broker.shard;
        if shard.messenger.owns_all(items.iter().map(|item| item.key)) {
            return shard.fetcher.await_records(items, missing).await;
        }
        // Boxed, so that the future of every fetch does not grow by it.
        Box::pin(asks::await_records(
            &shard.messenger,
            items.to_vec(),
            missing,
        ))
        .await;
    }

    /// A consumer's quiet partitions, without any yet.
    pub(crate) fn no_quiet_partitions(self, index: MetadataIndex) -> QuietPartitions {
        QuietPartitions::new(index, &self.broker.watched)
    }

    /// Adds a partition to the quiet ones of a consumer. Call [`Fetches::watch_elsewhere`]
    /// afterwards.
    pub(crate) fn watch(self, quiet: &QuietPartitions, wanted: &ReadPosition, item: AwaitItem) {
        quiet.watch(&self.broker.shard.fetcher, wanted, item);
    }

    /// Begins the watches that need other cores.
    pub(crate) fn watch_elsewhere(self, quiet: &QuietPartitions) -> impl Future<Output = ()> {
        quiet.watch_elsewhere(&self.broker.shard.messenger)
    }

    /// The replica that serves a consumer in this rack.
    pub(crate) fn closest_replica(self, key: PartitionKey, rack: &str) -> ReadFrom {
        self.broker
            .shard
            .image(|image| racks::closest(image, key, rack))
    }

    /// The number of partitions that waiting fetches of this core watch.
    pub(crate) fn parked(self) -> &'c Cell<usize> {
        &self.broker.parked
    }

    /// The number of quiet partitions that are watched for the consumers of this core.
    pub(crate) fn watched_partitions(self) -> usize {
        self.broker.watched.get()
    }

    /// Changes with each change of the metadata.
    pub(crate) fn metadata_index(self) -> MetadataIndex {
        self.broker.shard.image(|image| image.index())
    }

    /// Waits until the metadata have another index.
    pub(crate) async fn metadata_changed(self, index: MetadataIndex) {
        let has_changed = || (self.metadata_index() != index).then_some(());
        self.broker.shard.lifecycle.watch_cluster(has_changed).await;
    }

    /// The fetch sessions. They hold names, which a fetch resolves.
    pub(crate) fn sessions(self) -> &'c RefCell<FetchSessions> {
        &self.broker.sessions
    }
}
