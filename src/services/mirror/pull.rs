//! Copies the batches of the partitions that this node leads.
//!
//! Three kinds of threads share the work:
//!
//! * The **dispatcher** finds these partitions, and their leaders at the source.
//! * One **fetcher** for each of those leaders sends the fetch requests.
//! * One **appender** for each fetcher hands the batches to the broker, while the next fetch runs.
//!
//! The threads share a [`Slot`] for each partition. The state machine in
//! [`streambus_rules::mirror_pull`] decides which request a partition needs next.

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
use crate::status::LinkStatus;
use crate::{identity, status};
use fetcher::{Bandwidth, Fetcher};

pub(crate) use slot::Slot;

/// The dispatcher's pause between two rounds, unless another thread wakes it.
const ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// An additional pause that no wake-up shortens.
const ROUND_INTERVAL_MIN: Duration = Duration::from_millis(100);
/// How often the settings of compaction are read again.
const CONFIGS_EVERY: Duration = Duration::from_secs(10);
/// The first cluster version in which a tombstone stays until each replica has compacted past it.
const REPLICAS_WAIT_SINCE: i16 = 6;
/// The most partitions in one request for local log positions.
const POSITIONS_AT_ONCE: usize = 2_000;

/// The local log positions, by local topic id and partition index.
type Positions = BTreeMap<(TopicId, i32), MirrorPosition>;

struct Dispatcher {
    link: Arc<ActiveLink>,
    local: LocalClient,
    source: SourceClient,
    /// By the address of the source's broker. Dropping a fetcher ends its threads.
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
    /// Finds the partitions that this node must copy now, and assigns each to a fetcher.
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
        // A paused partition has no fetcher, so it would not notice a restart of the source. It
        // must compare its log with the source's before it fetches again.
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
            identity::check_cluster_id(&view, all.iter(), None)?;
            Ok(view)
        })?;
        self.assign_fetchers(&slots, &view)
    }

    /// Stops each topic in which a slot has a `stop_reason`, and drops those slots.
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
                        // A policy violation means that the topic's state no longer allows a stop.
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

    /// The log positions of the partitions that this node leads. Sends an empty append for each
    /// partition, which the node refuses unless it is the leader.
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
        let old_slots = lock(&self.link.slots).clone();
        // Read before the positions, so that a concurrent append cannot look like a truncation.
        let appended_ends: BTreeMap<_, _> = old_slots
            .iter()
            .map(|(key, slot)| (*key, slot.state().appended_end))
            .inserted();
        let positions = self.led_positions(topics)?;
        let by_id: BTreeMap<TopicId, &MirroredTopic> =
            topics.iter().map(|it| (it.id, *it)).inserted();
        let has_new_empty_log = positions
            .iter()
            .any(|(key, position)| !old_slots.contains_key(key) && position.log_end.0 == 0);
        // Only the link's status knows whether an empty log must begin at offset 0. If the status
        // cannot be read, the empty logs wait and the other partitions go on.
        let mut status = None;
        if has_new_empty_log {
            match self.read_status() {
                Ok(found) => status = Some(found),
                Err(error) => self.link.record_failure(&error),
            }
        }
        let mut new_slots = BTreeMap::new();
        for (key @ (topic_id, index), position) in positions {
            let Some(topic) = by_id.get(&topic_id) else {
                continue;
            };
            let old_slot = old_slots
                .get(&key)
                .filter(|slot| slot.source_id == topic.source.topic_id);
            let slot = if let Some(slot) = old_slot {
                let mut state = slot.state();
                let is_retry_due = state.needs_position && state.retry_at <= Instant::now();
                // The log may have been truncated while another node led it for a moment.
                let was_truncated = appended_ends
                    .get(&key)
                    .is_some_and(|end| position.log_end < *end);
                if is_retry_due || was_truncated {
                    state.restart(position);
                }
                Arc::clone(slot)
            } else if position.log_end.0 == 0 && status.is_none() {
                continue;
            } else {
                // The new slot needs the compaction settings of its topic.
                self.configs_read = None;
                Arc::new(self.new_slot(topic, index, position, status.as_ref()))
            };
            new_slots.insert(key, slot);
        }
        *lock(&self.link.slots) = new_slots;
        Ok(())
    }

    /// The link's stored status, or an empty one if none is stored yet.
    fn read_status(&mut self) -> Result<LinkStatus> {
        let local = self.local.client()?;
        let stored = status::read_link_status(local, &self.link.name, self.link.created_ms)?;
        Ok(stored.unwrap_or_default())
    }

    /// A slot that continues at the end of the local log.
    fn new_slot(
        &mut self,
        topic: &MirroredTopic,
        index: i32,
        position: MirrorPosition,
        status: Option<&LinkStatus>,
    ) -> Slot {
        let partition = TopicPartition::new(topic.name.as_str(), index);
        let last = self.last_committed_batch(&partition, position);
        // The partition followed its source at least until the time of its newest record.
        let followed_ms = last.map_or(i64::MAX, |it| it.max_timestamp.max(self.link.followed_ms));
        let slot = Slot::new(partition, topic, position, followed_ms.min(now_ms()));
        if let Some(last) = last {
            slot.state().pull.ends_with(last);
        }
        let topic_status = status.and_then(|it| it.topics.get(&topic.name));
        if topic_status
            .is_some_and(|it| it.id == topic.id.to_string() && it.awaited.contains(&index))
        {
            slot.state().pull.begin_at_zero();
        }
        slot
    }

    /// The header of the last batch of a local log, if that batch is committed and readable.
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

    /// Gives each slot what it needs to notice lost tombstones: its topic's `delete.retention.ms`,
    /// and whether the source's replicas wait for each other before they remove a tombstone.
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
        // The broker reports a tenant's missing topic as invalid, because its name has a slash.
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

    /// Assigns each slot to the fetcher of its leader at the source. Starts the missing fetchers,
    /// and stops the unused ones. A slot without a leader gets no fetcher in this round.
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
