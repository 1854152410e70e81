//! Work on partitions, on whichever core they are. A partition's key comes from
//! [`topics::partition`](super::topics::partition), and so from a topic that was resolved.

use streambus_broker_shard::asks;
use streambus_broker_shard::asks::{
    Ask, AwaitItem, MarkerOutcome, MeshAsk, PartitionSize, PartitionSizes, Question, ReadFrom,
    ReadItem, ReadOutcome,
};
use streambus_broker_shard::remote::Markers;
use streambus_metadata::MetadataIndex;
use streambus_proto::error_code::ErrorCode;
use streambus_shards::CoreId;
use streambus_storage::PartitionKey;

use super::{Call, racks};
use crate::quiet_partitions::QuietPartitions;
use crate::read_position::ReadPosition;

impl Call {
    /// How long a fetch without records waits for the store.
    pub(crate) fn download_wait(&self) -> std::time::Duration {
        let wait_ms = self
            .broker
            .shard
            .image(|image| image.settings().tiering.fetch_wait_ms);
        std::time::Duration::from_millis(
            self.config()
                .limits
                .fetch_wait_max_ms
                .min(wait_ms.unsigned_abs().into()),
        )
    }

    /// Reads about `bytes_max` in total. The results replace `outcomes`, in the order of the items.
    pub(crate) fn read(
        &self,
        items: &[ReadItem],
        bytes_max: usize,
        outcomes: &mut Vec<ReadOutcome>,
    ) -> impl Future<Output = ()> {
        let shard = &self.broker.shard;
        asks::read(&shard.fetcher, &shard.messenger, items, bytes_max, outcomes)
    }

    /// Waits until about `missing` more bytes can be read.
    pub(crate) async fn await_records(&self, items: &[AwaitItem], missing: usize) {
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
    pub(crate) fn no_quiet_partitions(&self, index: MetadataIndex) -> QuietPartitions {
        QuietPartitions::new(index, &self.broker.watched)
    }

    /// Adds a partition to the quiet ones of a consumer. Call [`Call::watch_elsewhere`] afterwards.
    pub(crate) fn watch(&self, quiet: &QuietPartitions, wanted: &ReadPosition, item: AwaitItem) {
        quiet.watch(&self.broker.shard.fetcher, wanted, item);
    }

    /// Begins the watches that need other cores.
    pub(crate) fn watch_elsewhere(&self, quiet: &QuietPartitions) -> impl Future<Output = ()> {
        quiet.watch_elsewhere(&self.broker.shard.messenger)
    }

    /// The replica that serves a consumer in this rack.
    pub(crate) fn closest_replica(&self, key: PartitionKey, rack: &str) -> ReadFrom {
        self.broker
            .shard
            .image(|image| racks::closest(image, key, rack))
    }

    /// Asks a question about each partition. The answers are in the order of the questions.
    pub async fn ask_each<Q: Question>(
        &self,
        questions: Vec<Q>,
    ) -> Vec<Result<Q::Answer, ErrorCode>>
    where
        Vec<Q>: MeshAsk + Ask<Answer = Vec<Result<Q::Answer, ErrorCode>>>,
    {
        self.broker.shard.messenger.ask_each(questions).await
    }

    /// Ends a transaction in partitions that this node leads.
    pub async fn write_markers(&self, markers: Markers) -> Vec<MarkerOutcome> {
        asks::write_markers_here(&self.broker.shard.messenger, markers).await
    }

    /// The space of the node's disks, by their positions.
    pub async fn disk_rooms(&self) -> std::collections::BTreeMap<usize, asks::DiskRoom> {
        asks::disk_rooms(&self.broker.shard.messenger).await
    }

    /// The sizes of a core's logs. To name their topics, the handler resolves the ids. A core that
    /// has stopped has no logs to report.
    pub async fn partition_sizes(&self, core: CoreId) -> Vec<PartitionSize> {
        let sizes = self.broker.shard.messenger.ask(core, PartitionSizes).await;
        sizes.unwrap_or_default()
    }
}
