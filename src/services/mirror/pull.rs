//! Copies the batches of the partitions that this node leads.
//!
//! The dispatcher finds these partitions and their leaders at the source. Each of those leaders has
//! a fetcher, and each fetcher an appender. So the next fetch travels while the last is appended.
//! [`streambus_rules::mirror_pull`] decides what to ask.

mod appender;
mod fetcher;
mod overtaken;
mod slot;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use streambus_client::blocking::ConfigOwner;
use streambus_client::mirror::{MirrorChange, MirrorPosition, MirrorState, MirroredTopic};
use streambus_client::partition::TopicPartition;
use streambus_client::router::ClusterView;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{Offset, TopicId};
use streambus_proto::inserted::Inserted;
use streambus_proto::messages::MirrorAppendRequest;
use streambus_proto::messages::mirror_append_request::MirrorAppendPartition;
use streambus_proto::records::BatchHeader;

use crate::error::{MirrorError, Result};
use crate::link::{ActiveLink, LocalClient, lock};
use crate::read::BatchReader;
use crate::requests::now_ms;
use crate::source::SourceClient;
use crate::{identity, status};
use fetcher::{Bandwidth, Fetcher};

pub(crate) use slot::Slot;

/// The time between two rounds if nothing happens, and the least time between them.
const ROUND_INTERVAL: Duration = Duration::from_secs(1);
const ROUND_INTERVAL_MIN: Duration = Duration::from_millis(100);
/// How often the settings of compaction are read again.
const CONFIGS_EVERY: Duration = Duration::from_secs(10);
/// The first cluster version in which a tombstone stays until each replica has compacted past it.
const REPLICAS_WAIT_SINCE: i16 = 6;
const POSITIONS_AT_ONCE: usize = 2_000;

type Positions = BTreeMap<(TopicId, i32), MirrorPosition>;

struct Dispatcher {
    link: Arc<ActiveLink>,
    local: LocalClient,
    source: SourceClient,
    /// By the address of the source's broker. Dropping one ends its threads.
    fetchers: BTreeMap<String, Fetcher>,
    bandwidth: Arc<Bandwidth>,
    configs_read: Option<Instant>,
}

/// The dispatcher's thread.
pub(crate) fn dispatch(link: &Arc<ActiveLink>) {
    let mut dispatcher = Dispatcher {
        link: Arc::clone(link),
        local: LocalClient::new(&link.entry),
        source: SourceClient::new(link.settings.source.clone(), link),
        fetchers: BTreeMap::new(),
        bandwidth: Arc::default(),
        configs_read: None,
    };
    while !link.is_shut_down() {
        if let Err(error) = dispatcher.run_round() {
            link.record_failure(&error);
        }
        std::thread::sleep(ROUND_INTERVAL_MIN);
        std::thread::park_timeout(ROUND_INTERVAL);
    }
}

impl Dispatcher {
    fn run_round(&mut self) -> Result<()> {
        if let Err(error) = self.resolve_overtaken() {
            self.link.record_failure(&error);
        }
        self.stop_failed_topics()?;
        let all = self.link.topics();
        let is_copied = |topic: &&MirroredTopic| {
            matches!(topic.state, MirrorState::Mirroring | MirrorState::Paused)
        };
        let topics: Vec<&MirroredTopic> = all.iter().filter(is_copied).collect();
        self.refresh_slots(&topics)?;
        let led_partitions = lock(&self.link.slots).len();
        if let Some(rate) = self.link.settings.bytes_per_second {
            let total_partitions: i32 = topics.iter().map(|topic| topic.partition_count).sum();
            self.bandwidth
                .set_node_share(rate, led_partitions, total_partitions);
        }
        let mirroring = topics
            .iter()
            .filter(|topic| topic.state == MirrorState::Mirroring);
        let mirroring: BTreeSet<TopicId> = mirroring.map(|topic| topic.id).inserted();
        let mut slots: Vec<Arc<Slot>> = lock(&self.link.slots).values().cloned().collect();
        let is_paused =
            |slot: &mut Arc<Slot>| !mirroring.contains(&slot.local_id) || self.link.is_paused();
        // Without a fetcher, no broken connection shows that the source has restarted.
        for slot in slots.extract_if(.., is_paused) {
            slot.state().pull.doubt();
        }
        if slots.is_empty() {
            self.fetchers.clear();
            return Ok(());
        }
        let names: BTreeSet<&str> = slots.iter().map(|slot| &*slot.partition.topic).inserted();
        let names: Vec<&str> = names.into_iter().collect();
        self.refresh_compaction_configs(&names, &slots)?;
        let view = self.source.request(|client| {
            let view = client.metadata(Some(&names))?;
            identity::check_cluster_id(&view, all.iter(), None).map(|()| view)
        })?;
        self.assign_fetchers(&slots, &view)
    }

    /// Stops the topics in which a partition cannot go on.
    fn stop_failed_topics(&mut self) -> Result<()> {
        let slots: Vec<Arc<Slot>> = lock(&self.link.slots).values().cloned().collect();
        let mut stopped = BTreeSet::new();
        for slot in slots {
            let Some(reason) = slot.state().stop_reason.clone() else {
                continue;
            };
            let topic = &*slot.partition.topic;
            let index = slot.partition.index;
            // A topic that was deleted meanwhile may be back under the same name.
            let is_current = self.link.topics().iter().any(|one| one.id == slot.local_id);
            if is_current && stopped.insert(slot.local_id) {
                let reason = format!("partition {index}: {reason}");
                let change = MirrorChange::Stop(reason.clone());
                match self.local.client()?.alter_mirror(topic, &change, false) {
                    Ok(()) => tracing::error!(
                        link = self.link.name,
                        topic,
                        reason,
                        "a mirrored topic has stopped"
                    ),
                    Err(error) => {
                        let error = MirrorError::from(error);
                        if error.code() != Some(ErrorCode::PolicyViolation) {
                            return Err(error);
                        }
                    }
                }
            }
            lock(&self.link.slots).remove(&(slot.local_id, index));
        }
        Ok(())
    }

    /// The positions of the partitions that this node leads. The node refuses the others.
    fn led_positions(&mut self, topics: &[&MirroredTopic]) -> Result<Positions> {
        let of_topic = |topic: &&MirroredTopic| {
            let topic_id = topic.id;
            (0..topic.partition_count).map(move |index| (topic_id, index))
        };
        let all: Vec<(TopicId, i32)> = topics.iter().flat_map(of_topic).collect();
        let mut positions = Positions::new();
        for some in all.chunks(POSITIONS_AT_ONCE) {
            let partitions = some
                .iter()
                .map(|&(topic_id, partition)| MirrorAppendPartition {
                    topic_id,
                    partition,
                    ..Default::default()
                });
            let request = MirrorAppendRequest {
                timeout_ms: 0,
                partitions: partitions.collect(),
            };
            let reply = self.local.client()?.call(None, &request)?;
            for one in reply
                .read()?
                .partitions
                .iter()
                .filter(|one| one.error_code == 0)
            {
                positions.insert((one.topic_id, one.partition), MirrorPosition::from(&one));
            }
        }
        Ok(positions)
    }

    /// Gives each partition that this node leads a slot, and drops the other slots.
    fn refresh_slots(&mut self, topics: &[&MirroredTopic]) -> Result<()> {
        let before = lock(&self.link.slots).clone();
        let appended =
            |(key, slot): (&(TopicId, i32), &Arc<Slot>)| (*key, slot.state().appended_end);
        let appended: BTreeMap<_, _> = before.iter().map(appended).inserted();
        let positions = self.led_positions(topics)?;
        let by_id: BTreeMap<TopicId, &MirroredTopic> =
            topics.iter().map(|it| (it.id, *it)).inserted();
        let is_new_and_empty = |(key, position): (_, &MirrorPosition)| {
            !before.contains_key(key) && position.log_end.0 == 0
        };
        // Without the status, the other partitions go on.
        let status = positions.iter().any(is_new_and_empty).then(|| {
            status::read_link_status(self.local.client()?, &self.link.name, self.link.created_ms)
        });
        let status = status
            .and_then(|read| read.map_err(|error| self.link.record_failure(&error)).ok())
            .map(Option::unwrap_or_default);
        let mut after = BTreeMap::new();
        for (key, position) in positions {
            let Some(topic) = by_id.get(&key.0) else {
                continue;
            };
            let known = before
                .get(&key)
                .filter(|slot| slot.source_id == topic.source.topic_id);
            let slot = if let Some(slot) = known {
                let mut state = slot.state();
                // The log is shorter if another node led it for a moment.
                if (state.needs_position && state.retry_at <= Instant::now())
                    || appended
                        .get(&key)
                        .is_some_and(|end| position.log_end < *end)
                {
                    state.restart(position);
                }
                Arc::clone(slot)
            } else if position.log_end.0 == 0 && status.is_none() {
                continue;
            } else {
                let partition = TopicPartition::new(topic.name.as_str(), key.1);
                let last = self.last_committed_batch(&partition, position);
                // The partition followed its source at least until its newest record.
                let followed_ms =
                    last.map_or(i64::MAX, |it| it.max_timestamp.max(self.link.followed_ms));
                self.configs_read = None;
                let slot = Slot::new(partition, topic, position, followed_ms.min(now_ms()));
                if let Some(last) = last {
                    slot.state().pull.ends_with(last);
                }
                let seen = status.as_ref().and_then(|it| it.topics.get(&topic.name));
                if seen
                    .is_some_and(|it| it.id == topic.id.to_string() && it.awaited.contains(&key.1))
                {
                    slot.state().pull.begin_at_zero();
                }
                Arc::new(slot)
            };
            after.insert(key, slot);
        }
        *lock(&self.link.slots) = after;
        Ok(())
    }

    /// The last batch of a log, if it is committed.
    fn last_committed_batch(
        &mut self,
        partition: &TopicPartition,
        position: MirrorPosition,
    ) -> Option<BatchHeader> {
        let end = position.log_end;
        if position.last_epoch.is_none()
            || position.high_watermark < end
            || position.log_start >= end
        {
            return None;
        }
        let client = self.local.client().ok()?;
        client.metadata(Some(&[&partition.topic])).ok()?;
        BatchReader::new(client, partition, Offset(end.0 - 1)..end).first_header()
    }

    fn refresh_compaction_configs(&mut self, names: &[&str], slots: &[Arc<Slot>]) -> Result<()> {
        if self
            .configs_read
            .is_some_and(|at| at.elapsed() < CONFIGS_EVERY)
        {
            return Ok(());
        }
        let found = self
            .local
            .client()?
            .gather_configs(ConfigOwner::Topic, names, None)?;
        // The broker calls a missing topic of a tenant invalid, for the slash in its name.
        let found = found.excusing(ErrorCode::InvalidTopicException);
        let found = found.excusing(ErrorCode::UnknownTopicOrPartition).whole()?;
        let source_version = self
            .source
            .request(|client| Ok(client.cluster_version()?))?;
        for slot in slots {
            if let Some(configs) = found.get(&*slot.partition.topic) {
                let pull = &mut slot.state().pull;
                pull.keep_tombstones(configs.delete_retention_ms());
                pull.trust_replicas(source_version >= Some(REPLICAS_WAIT_SINCE));
            }
        }
        self.configs_read = Some(Instant::now());
        Ok(())
    }

    /// Gives each slot to the fetcher of its leader at the source.
    fn assign_fetchers(&mut self, slots: &[Arc<Slot>], view: &ClusterView) -> Result<()> {
        let topics: BTreeMap<_, _> = view.topics.iter().map(|it| (&it.name, it)).inserted();
        let brokers: BTreeMap<_, _> = view.brokers.iter().map(|it| (it.id, it)).inserted();
        let mut routes: BTreeMap<String, Vec<Arc<Slot>>> = BTreeMap::new();
        for slot in slots {
            let Some(topic) = topics.get(&slot.partition.topic) else {
                slot.state().pull.doubt();
                continue;
            };
            let partition = topic.partitions.get(&slot.partition.index);
            slot.state().is_missing_at_source = partition.is_none() && !topic.partitions.is_empty();
            let leader =
                partition.and_then(|it| Some((brokers.get(&it.leader?)?, it.leader_epoch)));
            let Some((leader, leader_epoch)) = leader else {
                slot.state().pull.doubt();
                continue;
            };
            let mut state = slot.state();
            if let Err(stop) = state.pull.located(topic.id, leader_epoch) {
                state.stop_reason = Some(stop.to_string());
                self.link.wake_dispatcher();
            }
            let address = format!("{}:{}", leader.host, leader.port);
            routes.entry(address).or_default().push(Arc::clone(slot));
        }
        self.fetchers
            .retain(|address, _| routes.contains_key(address));
        self.bandwidth.set_fetcher_count(routes.len());
        for (address, slots) in routes {
            if let Some(fetcher) = self.fetchers.get(&address) {
                fetcher.assign(slots);
            } else {
                let fetcher = Fetcher::start(&self.link, address.clone(), slots, &self.bandwidth)?;
                self.fetchers.insert(address, fetcher);
            }
        }
        Ok(())
    }
}
