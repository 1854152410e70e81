//! Work on partitions, on whichever core they are. A partition's key comes from
//! [`topics::partition`](super::topics::partition), and so from a topic that was resolved.

use streambus_broker_shard::asks;
use streambus_broker_shard::asks::{
    Ask, MarkerOutcome, MeshAsk, PartitionSize, PartitionSizes, Question,
};
use streambus_broker_shard::remote::Markers;
use streambus_proto::error_code::ErrorCode;
use streambus_shards::CoreId;

use super::Call;

impl Call {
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
