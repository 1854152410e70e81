//! Work on partitions, on whichever core they are. A partition's key comes from
//! [`topics::partition`](super::topics::partition), and so from a topic that was resolved.

use streambus_broker_shard::asks;
use streambus_broker_shard::asks::{
    Ask, AwaitItem, MarkerOutcome, MeshAsk, PartitionSize, PartitionSizes, Question, ReadFrom,
    ReadItem, ReadOutcome,
};
use streambus_broker_shard::remote::Markers;
use streambus_proto::error_code::ErrorCode;
use streambus_shards::CoreId;
use streambus_storage::PartitionKey;

use super::{Call, racks};
use crate::quiet_partitions::QuietPartitions;
use crate::read_position::{FetchedAt, FetchedName};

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

    /// Reads about `bytes_max` in total. The results are in the order of the items.
    pub(crate) fn read(
        &self,
        items: Vec<ReadItem>,
        bytes_max: usize,
    ) -> impl Future<Output = Vec<ReadOutcome>> {
        asks::read(
            &self.broker.shard.fetcher,
            &self.broker.shard.messenger,
            items,
            bytes_max,
        )
    }

    /// Waits until about `missing` more bytes can be read.
    pub(crate) fn await_records(
        &self,
        items: Vec<AwaitItem>,
        missing: usize,
    ) -> impl Future<Output = ()> {
        asks::await_records(&self.broker.shard.messenger, items, missing)
    }

    /// Adds partitions to the quiet ones of a consumer.
    pub(crate) async fn watch(
        &self,
        quiet: &QuietPartitions,
        partitions: Vec<(FetchedName, FetchedAt, AwaitItem)>,
    ) {
        quiet
            .watch(
                &self.broker.shard.messenger,
                &self.broker.watched,
                partitions,
            )
            .await;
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
