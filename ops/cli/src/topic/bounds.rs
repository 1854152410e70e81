//! Asks the leaders of a topic for its offsets and sizes. A description is wanted most during an
//! outage, so what no leader answers soon stays unknown.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use streambus_client::{
    blocking::{Client, ClientConfig, OffsetSpec},
    consumer::Isolation,
    error::ClientError,
    partition::TopicPartition,
    router::Topic,
};
use streambus_proto::ids::BrokerId;

use crate::{CliError, profile};

/// How long leaders are asked again. A new one knows its offsets within this time.
const ASK_FOR: Duration = Duration::from_millis(1_500);
const ASK_EVERY: Duration = Duration::from_millis(100);
/// How long a connection to a leader may take.
const CONNECT_WITHIN: Duration = Duration::from_secs(2);

/// What a leader says of a partition.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct PartitionBounds {
    /// The first offset.
    pub(super) earliest: Option<i64>,
    /// The offset after the last record.
    pub(super) latest: Option<i64>,
    /// The size on the leader.
    pub(super) size_bytes: Option<u64>,
}

type ByIndex = BTreeMap<i32, PartitionBounds>;

/// The bounds of the partitions that have a leader. Says on standard error which leaders fail.
pub(super) fn ask_leaders(bootstrap: &str, topic: &Topic) -> Result<ByIndex, CliError> {
    let config = ClientConfig {
        client_id: "streambus-cli".to_owned(),
        connect_timeout: CONNECT_WITHIN,
        patience: Duration::ZERO,
        ..ClientConfig::default()
    };
    let mut client = Client::connect_securely(bootstrap, config, profile::current()?.security)?;
    let mut by_leader: BTreeMap<BrokerId, Vec<i32>> = BTreeMap::new();
    for partition in topic.partitions.values() {
        if let Some(leader) = partition.leader {
            by_leader.entry(leader).or_default().push(partition.index);
        }
    }
    let (mut found, began) = (ByIndex::new(), Instant::now());
    for (leader, indexes) in by_leader {
        while let Err(error) = ask(&mut client, &topic.name, leader, &indexes, &mut found) {
            if began.elapsed() >= ASK_FOR {
                eprintln!("some offsets or sizes on broker {leader} are unknown: {error}");
                break;
            }
            std::thread::sleep(ASK_EVERY);
            // If this fails too, the next attempt reports it.
            let _ = client.metadata(Some(&[&*topic.name]));
        }
    }
    Ok(found)
}

fn ask(
    client: &mut Client,
    topic: &str,
    leader: BrokerId,
    indexes: &[i32],
    found: &mut ByIndex,
) -> Result<(), ClientError> {
    for spec in [OffsetSpec::Earliest, OffsetSpec::Latest] {
        let wanted = indexes
            .iter()
            .map(|index| (TopicPartition::new(topic, *index), spec));
        let listed =
            client.list_offsets(&wanted.collect::<Vec<_>>(), Isolation::ReadUncommitted)?;
        for (partition, listed) in listed {
            let bounds = found.entry(partition.index).or_default();
            let offset = listed.offset.map(|offset| offset.0);
            if matches!(spec, OffsetSpec::Earliest) {
                bounds.earliest = offset;
            } else {
                bounds.latest = offset;
            }
        }
    }
    let dirs = match client.describe_log_dirs(leader, topic, indexes) {
        // Not every broker returns sizes.
        Err(ClientError::Unsupported(_) | ClientError::Refused { .. }) => return Ok(()),
        dirs => dirs?,
    };
    for replica in dirs.into_iter().flat_map(|dir| dir.replicas) {
        let bounds = found.entry(replica.partition.index).or_default();
        bounds.size_bytes = u64::try_from(replica.size_bytes).ok();
    }
    Ok(())
}
