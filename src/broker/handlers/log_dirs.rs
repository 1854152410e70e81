//! `DescribeLogDirs`: how much disk space each partition uses.

use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;

use streambus_broker_kafka::access::Operation;
use streambus_broker_kafka::call::Call;
use streambus_broker_kafka::close_reason::CloseReason;
use streambus_broker_kafka::request_memory::Steps;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_proto::inserted::Inserted;
use streambus_proto::messages::Message;
use streambus_proto::messages::describe_log_dirs_request::DescribeLogDirsRequest;
use streambus_proto::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResponse, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use streambus_proto::wire::ArrayBuilder;
use streambus_shards::disk;

use super::response_room::ResponseRoom;

/// The memory for a partition: its size, its struct in the response, and the encoded struct.
pub(super) const PARTITION_BYTES: usize = 80;

/// A data directory, with the partitions of the answering broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct LogDir {
    /// Where it is.
    path: String,
    /// The size of its file system.
    total_bytes: u64,
    /// The bytes that can still be written.
    usable_bytes: u64,
    /// The topic, partition and size of each log, in any order.
    sizes: Vec<(TopicId, i32, u64)>,
    /// The copies that moves are making, each with its size and the number of records it lacks.
    copies: Vec<((TopicId, i32, u64), i64)>,
    has_failed: bool,
    is_cordoned: bool,
}

/// The requested partitions by topic, sorted. `None` means all.
type PartitionFilter = Option<BTreeMap<String, Vec<i32>>>;

/// The partitions that a request names.
async fn asked(request: &DescribeLogDirsRequest<'_>) -> PartitionFilter {
    let mut asked: BTreeMap<String, Vec<i32>> = BTreeMap::new();
    let mut steps = Steps::default();
    for topic in request.topics.as_ref()? {
        // Numbers cost a small fraction of what a name costs.
        steps.take(1 + topic.partitions.len() / 16).await;
        let partitions = asked.entry(topic.topic.into_owned()).or_default();
        partitions.extend(topic.partitions.iter());
    }
    for partitions in asked.values_mut() {
        steps.take(1 + partitions.len() / 16).await;
        partitions.sort_unstable();
        partitions.dedup();
    }
    Some(asked)
}

/// `DescribeLogDirs`. A broker reports its own replicas. With a core listener, clients must ask
/// each core.
pub(crate) async fn describe_log_dirs(
    call: &Call,
    request: &DescribeLogDirsRequest<'_>,
) -> Result<DescribeLogDirsResponse<'static>, CloseReason> {
    let asked = asked(request).await;
    let room = ResponseRoom::new(call);
    let dirs = data_dirs(call, &room).await?;
    let find = |id| {
        let topic = call.resolve(Operation::Describe, id).ok()?;
        Some(call.name_of(&topic).into())
    };
    let response = describe(call.version, find, &asked, &dirs).await;
    Steps::default().free(asked.unwrap_or_default()).await;
    response
}

/// The data directories, with the logs of this broker as the listener shows it.
async fn data_dirs(call: &Call, room: &ResponseRoom<'_>) -> Result<Vec<LogDir>, CloseReason> {
    let dir = |path: &str, (total_bytes, usable_bytes)| LogDir {
        path: path.to_owned(),
        total_bytes,
        usable_bytes,
        ..LogDir::default()
    };
    // A tenant sees no real disks, because their use would show how much others store.
    let is_hidden = call.conn.tenant.is_some();
    let mut dirs = if is_hidden {
        vec![dir("/", (0, 0))]
    } else {
        let paths = call.config().data.directories().into_iter();
        let real = |path| {
            let (state, is_cordoned) = call.cluster(|cluster| cluster.own_disk(path));
            let has_failed = state == streambus_metadata::DiskState::Failed;
            let space = (!has_failed).then(|| disk::space(Path::new(path)).ok());
            LogDir {
                has_failed,
                is_cordoned,
                ..dir(path, space.flatten().unwrap_or((0, 0)))
            }
        };
        paths.map(real).collect()
    };
    let mut copies = Vec::new();
    for core in call.cores() {
        let own = call.partition_sizes(core).await;
        room.take(own.len() * PARTITION_BYTES)?;
        for size in own {
            if size.is_copy {
                copies.extend((!is_hidden).then_some(size));
                continue;
            }
            let shown = &mut dirs[if is_hidden { 0 } else { size.directory }];
            shown
                .sizes
                .push((size.key.topic, size.key.index, size.size_bytes));
        }
    }
    // The replica of a copy may be on any core.
    let mut ends: BTreeMap<_, _> = copies.iter().map(|copy| (copy.key, copy.end)).inserted();
    for core in call.all_cores().filter(|_| !copies.is_empty()) {
        for size in call
            .partition_sizes(core)
            .await
            .iter()
            .filter(|it| !it.is_copy)
        {
            ends.entry(size.key)
                .and_modify(|end| *end = size.end.max(*end));
        }
    }
    for copy in copies {
        let key = copy.key;
        let lag = ends[&copy.key].0 - copy.end.0;
        dirs[copy.directory]
            .copies
            .push(((key.topic, key.index, copy.size_bytes), lag));
    }
    Ok(dirs)
}

async fn describe(
    version: i16,
    find: impl Fn(TopicId) -> Option<Rc<str>>,
    asked: &PartitionFilter,
    dirs: &[LogDir],
) -> Result<DescribeLogDirsResponse<'static>, CloseReason> {
    let is_asked = |topic: &str, partition: i32| {
        asked.as_ref().is_none_or(|asked| {
            asked
                .get(topic)
                .is_some_and(|partitions| partitions.binary_search(&partition).is_ok())
        })
    };
    let mut steps = Steps::default();
    let mut results = Vec::with_capacity(dirs.len());
    for dir in dirs {
        let is_known = dir.total_bytes > 0;
        let mut topics: BTreeMap<Rc<str>, Vec<DescribeLogDirsPartition>> = BTreeMap::new();
        let copies = dir.copies.iter().map(|(size, lag)| (size, Some(*lag)));
        for ((id, index, size_bytes), lag) in dir.sizes.iter().map(|it| (it, None)).chain(copies) {
            steps.next().await;
            // The log of a topic that was just deleted may still exist, without a name.
            let Some(topic) = find(*id) else {
                continue;
            };
            if is_asked(&topic, *index) {
                let partitions = topics.entry(topic).or_default();
                partitions.push(DescribeLogDirsPartition {
                    partition_index: *index,
                    partition_size: signed(*size_bytes),
                    offset_lag: lag.unwrap_or(0),
                    is_future_key: lag.is_some(),
                });
            }
        }
        let encoding = (version, DescribeLogDirsResponse::FLEXIBLE_FROM);
        let mut listed = ArrayBuilder::new(encoding.0, encoding.1);
        for (name, mut partitions) in topics {
            partitions.sort_unstable_by_key(|partition| partition.partition_index);
            let partitions = steps.array(encoding, partitions).await?;
            let name = name.to_string().into();
            listed.push_with(partitions.len(), DescribeLogDirsTopic { name, partitions })?;
        }
        results.push(DescribeLogDirsResult {
            log_dir: dir.path.clone().into(),
            topics: listed.finish(),
            // Kafka's -1 says that the space is not known. A zero would say that the disk is full.
            total_bytes: if is_known {
                signed(dir.total_bytes)
            } else {
                -1
            },
            usable_bytes: if is_known {
                signed(dir.usable_bytes)
            } else {
                -1
            },
            error_code: if dir.has_failed {
                ErrorCode::KafkaStorageError
            } else {
                ErrorCode::None
            }
            .into(),
            is_cordoned: dir.is_cordoned,
        });
    }
    Ok(DescribeLogDirsResponse {
        results: results.into(),
        ..DescribeLogDirsResponse::default()
    })
}

pub(super) fn signed(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use streambus_proto::messages::describe_log_dirs_request::DescribableLogDirTopic;

    use super::*;
    use streambus_broker_kafka::testing::{answered, image, topic_id};

    type Sizes = Vec<(String, i32, i64)>;

    fn reported(request: &DescribeLogDirsRequest<'_>) -> Sizes {
        let image = image(&[("a", 2), ("b", 1)]);
        let dir = LogDir {
            path: "/data".to_owned(),
            total_bytes: 1_000,
            usable_bytes: u64::MAX,
            sizes: vec![
                (topic_id("b"), 0, 30),
                (topic_id("a"), 1, 20),
                (topic_id("a"), 0, 10),
                (topic_id("gone"), 0, 99),
            ],
            ..LogDir::default()
        };
        let answer = answered(async {
            let find = |id| Some(Rc::clone(&image.topic_by_id(id)?.name));
            describe(4, find, &asked(request).await, &[dir]).await
        });
        let result = answer.results.iter().next().expect("one directory");
        assert_eq!(
            (&*result.log_dir, result.total_bytes, result.error_code),
            ("/data", 1_000, 0)
        );
        assert_eq!(result.usable_bytes, i64::MAX);
        let topics = result.topics.iter();
        let partitions = topics.flat_map(|topic| {
            let partitions: Vec<_> = topic.partitions.iter().collect();
            let name = topic.name.into_owned();
            partitions.into_iter().map(move |partition| {
                (
                    name.clone(),
                    partition.partition_index,
                    partition.partition_size,
                )
            })
        });
        partitions.collect()
    }

    #[test]
    fn sizes_are_reported_of_what_is_asked_for() {
        // Proves all, none, and some, in order, without what was deleted.
        let all = DescribeLogDirsRequest { topics: None };
        let size = |name: &str, index, bytes| (name.to_owned(), index, bytes);
        assert_eq!(
            reported(&all),
            [size("a", 0, 10), size("a", 1, 20), size("b", 0, 30)]
        );
        let ask = |topics: Vec<(&'static str, Vec<i32>)>| {
            let topics = topics
                .into_iter()
                .map(|(name, partitions)| DescribableLogDirTopic {
                    topic: name.into(),
                    partitions: partitions.into(),
                });
            let topics = Some(topics.collect());
            DescribeLogDirsRequest { topics }
        };
        assert_eq!(reported(&ask(vec![])), []);
        assert_eq!(
            reported(&ask(vec![("a", vec![1, 7]), ("x", vec![0])])),
            [size("a", 1, 20)]
        );
    }
}
