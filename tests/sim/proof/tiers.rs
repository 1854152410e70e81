//! Tiered storage: beside an untiered twin, with its settings, and with each safety rule broken.

mod clones;
mod limits;
mod rules;
mod scale;
mod twin;

use std::ops::Deref;
use std::time::Duration;

use streambus_client::partition::TopicPartition;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, Offset, TopicId};
use streambus_proto::messages::fetch_request::{FetchPartition, FetchTopic};
use streambus_proto::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use streambus_proto::messages::{FetchRequest, ListOffsetsRequest};
use streambus_settings::Config;
use streambus_shards::sim::World;
use streambus_shards::{now, sleep};
use streambus_tests::history::Recorder;
use streambus_tests::store::{SimStore, StoreFaults};

use crate::mirror::TOPIC;
use crate::mirror::site::{PAUSE, Site, batch, patiently};

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const PENDING: i64 = -6;
const TIERED: (&str, &str) = ("remote.storage.enable", "true");
const NOTHING_LOCAL: (&str, &str) = ("local.retention.bytes", "0");
const KEEP_ALL: (&str, &str) = ("retention.ms", "-1");

/// Three nodes with one store.
struct TieredSite {
    site: Site,
    store: SimStore,
}

impl Deref for TieredSite {
    type Target = Site;

    fn deref(&self) -> &Site {
        &self.site
    }
}

/// The records of a partition, and the aborted transactions among them.
type CommittedRead = Result<(Vec<u8>, Vec<(i64, i64)>), ErrorCode>;

async fn pass(seconds: u64) {
    sleep(Duration::from_secs(seconds)).await;
}

async fn until(what: &str, holds: impl AsyncFn() -> bool) {
    let deadline = now() + Duration::from_mins(1);
    while !holds().await {
        assert!(now() < deadline, "never: {what}");
        sleep(PAUSE).await;
    }
}

impl TieredSite {
    async fn start(world: &World, change: fn(&mut Config)) -> TieredSite {
        let store = SimStore::default();
        let site = Site::start_with(world, 0, |node| {
            node.tier_to(&store);
            node.configure(|config| {
                (config.tiering.upload_age_ms, config.tiering.object_bytes) = (200, 16 << 10);
                (
                    config.storage.erase_deadline_ms,
                    config.topics.retention_check_interval_ms,
                ) = (10_000, 1_000);
                change(config);
            });
        });
        TieredSite {
            site: site.await,
            store,
        }
    }

    /// With a topic that keeps nothing on the disks.
    async fn with_topic(world: &World) -> TieredSite {
        let site = TieredSite::start(world, |_| {}).await;
        site.topic(1, &[TIERED, NOTHING_LOCAL]).await;
        site
    }

    fn fail(&self, part: &'static str, only_writes: bool) {
        self.store.state().faults = StoreFaults {
            part,
            only_writes,
            failing_percent: 100,
            ..StoreFaults::default()
        };
    }

    fn heal(&self) {
        self.store.state().faults = StoreFaults::default();
    }
}

impl Site {
    async fn topic(&self, partitions: i32, configs: &[(&str, &str)]) -> TopicId {
        let configs: Vec<_> = configs
            .iter()
            .map(|(name, value)| (*name, (*value).to_owned()))
            .collect();
        self.client
            .create_topic(TOPIC, partitions, &configs, 50, &Recorder::new())
            .await
            .unwrap()
    }

    async fn set(&self, setting: (&str, &str)) {
        until("the setting is taken", async || {
            self.client.configure_topic(TOPIC, setting).await.is_ok()
        })
        .await;
    }

    /// Produces batches of one record with this many kilobytes.
    async fn fill(&self, index: i32, count: usize, kilobytes: usize) {
        for _ in 0..count {
            self.produce(
                index,
                &batch(&[&"x".repeat(1_000 * kilobytes)], None).build(),
            )
            .await
            .unwrap();
        }
    }

    async fn try_offset(
        &self,
        partition_index: i32,
        timestamp: i64,
    ) -> Result<(i64, i64, i32), ErrorCode> {
        let partitions = vec![ListOffsetsPartition {
            partition_index,
            timestamp,
            ..Default::default()
        }]
        .into();
        let topics = vec![ListOffsetsTopic {
            name: TOPIC.into(),
            partitions,
        }]
        .into();
        let request = ListOffsetsRequest {
            replica_id: -1,
            topics,
            ..Default::default()
        };
        let reply = self.call(partition_index, &request).await?;
        let topic = reply.read().unwrap().topics.iter().next().unwrap();
        let found = topic.partitions.iter().next().unwrap();
        self.heed(found.error_code).await?;
        Ok((
            found.offset,
            found.timestamp,
            if found.timestamp < 0 {
                -1
            } else {
                found.leader_epoch
            },
        ))
    }

    async fn offset(&self, timestamp: i64) -> i64 {
        patiently(async || self.try_offset(0, timestamp).await)
            .await
            .unwrap()
            .0
    }

    /// Waits until the leader's disk has nothing of partition 0.
    async fn freed(&self) {
        let end = self.offset(LATEST).await;
        until("the disk is freed", async || {
            self.offset(EARLIEST_LOCAL).await == end
        })
        .await;
    }

    /// One fetch with `read_committed` that does not wait for records, of partitions of one leader.
    async fn read_committed(
        &self,
        positions: &[(i32, i64)],
        partition_max_bytes: i32,
    ) -> Vec<CommittedRead> {
        let partitions = positions
            .iter()
            .map(|&(partition, fetch_offset)| FetchPartition {
                partition,
                fetch_offset,
                partition_max_bytes,
                ..Default::default()
            });
        let topic_id = patiently(async || self.locate(0).await).await.unwrap().0;
        let topics = vec![FetchTopic {
            topic: TOPIC.into(),
            topic_id,
            partitions: partitions.collect(),
        }]
        .into();
        let request = FetchRequest {
            isolation_level: 1,
            topics,
            ..Default::default()
        };
        let reply = patiently(async || self.call(positions[0].0, &request).await)
            .await
            .unwrap();
        let topic = reply.read().unwrap().responses.iter().next().unwrap();
        let mut reads = Vec::new();
        for one in &topic.partitions {
            let aborted = one
                .aborted_transactions
                .iter()
                .flatten()
                .map(|it| (it.producer_id, it.first_offset));
            let read = (
                one.records.bytes().unwrap_or_default().to_vec(),
                aborted.collect(),
            );
            reads.push(self.heed(one.error_code).await.map(|()| read));
        }
        reads
    }

    /// All batches of partition 0, from its leader.
    async fn all(&self) -> Vec<u8> {
        let start = self.offset(EARLIEST).await;
        let end = self.offset(LATEST).await;
        let reading = self.log(0, self.leader(0).await.try_into().unwrap(), start, end);
        streambus_shards::timeout(Duration::from_mins(1), reading)
            .await
            .expect("the log is unreadable")
    }

    async fn fetch_at(&self, offset: i64) -> Result<usize, ErrorCode> {
        self.fetch((0, None), LeaderEpoch(-1), Offset(offset))
            .await
            .map(|found| found.records.len())
    }

    async fn delete_before(&self, offset: i64) {
        let partition = TopicPartition::new(TOPIC, 0);
        let recorder = Recorder::new();
        self.leader(0).await;
        let start = self
            .client
            .delete_records(&partition, Offset(offset), &recorder)
            .await;
        assert_eq!(start.unwrap().0, offset);
    }

    /// The sum of the series of a node whose lines contain `part`.
    fn metric(&self, node: usize, part: &str) -> u64 {
        let text = self.nodes[node].metrics();
        let series = text
            .lines()
            .filter(|line| line.starts_with("streambus_tier_") && line.contains(part));
        series
            .map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap())
            .sum()
    }
}
