//! What several parts of the service ask of either cluster.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use streambus_client::blocking::{Client, Offsets};
use streambus_client::consumer::Isolation;
use streambus_client::gathered::Gathered;
use streambus_client::partition::TopicPartition;
use streambus_client::router::Topic;

pub(crate) fn now_ms() -> i64 {
    let since_1970 = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    i64::try_from(since_1970.as_millis()).unwrap_or(i64::MAX)
}

pub(crate) fn partitions_of(topic: &Topic) -> impl Iterator<Item = TopicPartition> + '_ {
    let name = |index: &i32| TopicPartition::new(Arc::clone(&topic.name), *index);
    topic.partitions.keys().map(name)
}

/// The high watermarks that leaders know now. It waits for none, because the next round asks again.
pub(crate) fn ends_now(client: &mut Client, partitions: &[TopicPartition]) -> Gathered<Offsets> {
    client.with_patience(Duration::ZERO, |client| {
        client.end_offsets(partitions, Isolation::ReadUncommitted)
    })
}
