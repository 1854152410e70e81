//! Finds the deleted topics that still have data on a core's lanes.

use std::rc::Rc;

use streambus_metadata::MetadataIndex;
use streambus_proto::ids::TopicId;
use streambus_shards::Traffic;

use super::Ask;
use crate::Shard;

/// Asks for the deleted topics whose data a core has not removed yet.
#[derive(Debug, Clone, Copy)]
pub struct DroppingTopics;

impl Ask for DroppingTopics {
    /// The last delta that the core has absorbed, and the topics at that time.
    type Answer = (MetadataIndex, Vec<TopicId>);

    const TRAFFIC: Traffic = Traffic::Control;

    async fn run(self, shard: Rc<Shard>) -> (MetadataIndex, Vec<TopicId>) {
        // A failed disk may come back with any topic that is deleted meanwhile. So the core then
        // answers as if it had absorbed no delta, and no deleted topic is forgotten.
        let absorbed = if shard.space.failed().is_empty() {
            shard.image(|image| image.index())
        } else {
            MetadataIndex::default()
        };
        (absorbed, shard.lanes.dropping_topics())
    }
}
