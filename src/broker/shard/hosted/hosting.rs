//! Makes the hosted partitions follow the metadata. Only this module adds or removes one.

use std::cell::Ref;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

use streambus_metadata::tables::MirrorTopic;
use streambus_metadata::{Change, Delta, PartitionPlace, Topic};
use streambus_planted as planted;
use streambus_proto::ids::{Offset, TopicId};
use streambus_proto::partition::{LogEnds, PartitionKey};
use streambus_rules::partition::Partition;
use streambus_rules::partition::producers::Producers;
use streambus_settings::validation;
use streambus_shards::{spawn, wall_ms, yield_if_needed};
use streambus_storage::{Lane, RecoveredPartition};
use streambus_telemetry::CoreMetrics;

use super::{HostedPartition, Partitions, RecoveredPartitions, saved_producers};
use crate::shard::core_moves::CoreMoves;
use crate::shard::image::CoreImage;
use crate::shard::lanes::Lanes;
use crate::shard::parts::{BaseParts, ReplicaParts};
use crate::shard::producers::KnownProducers;
use crate::shard::refused::RefusedBatches;
use crate::shard::replicas::{
    CacheMarks, Caching, HostedMirror, LogChecks, ReplicaRole, ReplicaSources,
};
use crate::shard::roles::{Observers, Role, RoleEvent};
use crate::shard::upkeep::InSyncKeeper;

/// The partitions that get new settings in one step, about 100 µs.
const REFRESHED_AT_ONCE: i32 = 256;

/// Adds and removes the partitions of one core, and gives them their roles and settings.
pub(in crate::shard) struct Hosting {
    image: Rc<CoreImage>,
    partitions: Rc<Partitions>,
    lanes: Rc<Lanes>,
    metrics: Rc<CoreMetrics>,
    refused: Rc<RefusedBatches>,
    producers: Rc<KnownProducers>,
    observers: Rc<Observers>,
    moves: Rc<CoreMoves>,
    sources: Rc<ReplicaSources>,
    in_sync: Rc<InSyncKeeper>,
    checks: Rc<LogChecks>,
    marks: Rc<CacheMarks>,
}

impl Hosting {
    pub(in crate::shard) fn new(
        base: &BaseParts,
        producers: &Rc<KnownProducers>,
        observers: &Rc<Observers>,
        moves: &Rc<CoreMoves>,
        replicas: &ReplicaParts,
    ) -> Hosting {
        Hosting {
            image: Rc::clone(&base.image),
            partitions: Rc::clone(&base.partitions),
            lanes: Rc::clone(&base.lanes),
            metrics: Rc::clone(&base.metrics),
            refused: Rc::clone(&base.refused),
            producers: Rc::clone(producers),
            observers: Rc::clone(observers),
            moves: Rc::clone(moves),
            sources: Rc::clone(&replicas.sources),
            in_sync: Rc::clone(&replicas.in_sync),
            checks: Rc::clone(&replicas.checks),
            marks: Rc::clone(&replicas.marks),
        }
    }

    /// Follows a delta that the image has absorbed. `deleted` are the topics that it deleted.
    pub(in crate::shard) fn absorbed(self: &Rc<Self>, delta: &Delta, deleted: &[Rc<Topic>]) {
        for topic in deleted {
            let events = self.drop_topic(topic);
            self.observers.tell(&topic.name, &events);
        }
        for change in &delta.changes {
            match change {
                Change::TopicCreated { id, .. } | Change::TopicConfigsSet { id, .. } => {
                    self.refresh(*id, 0..i32::MAX);
                }
                Change::PartitionsAdded { id, first, .. } => self.refresh(*id, *first..i32::MAX),
                Change::PartitionChanged { id, index, .. }
                | Change::ReassignmentSet { id, index, .. } => {
                    self.refresh(*id, *index..*index + 1);
                }
                // Also the defaults of topics: see `refresh_all`.
                Change::BrokerConfigsSet { .. }
                | Change::TopicDeleted { .. }
                | Change::GroupConfigsSet { .. }
                | Change::Record(_)
                | Change::DeletedTopicsSet { .. }
                | Change::ProducerIdsAllocated { .. }
                | Change::VersionFinalized { .. }
                // What these mean for partitions is in changes of their own.
                | Change::NodeRegistered { .. }
                | Change::NodeFenced { .. }
                | Change::NodeRemoved { .. }
                | Change::VotersSet { .. }
                | Change::ObserversSet { .. } => {}
            }
        }
        for edit in delta.edits::<MirrorTopic>() {
            self.refresh(edit.key, 0..i32::MAX);
        }
        self.marks.tend();
    }

    /// Gives all partitions their current settings. Call it after the defaults have changed. There
    /// may be very many partitions, so other tasks run in between.
    pub(in crate::shard) async fn refresh_all(self: &Rc<Self>) {
        let topics: Vec<(TopicId, i32)> = self.image.with(|image| {
            let topics = image.topics();
            let counts = topics.map(|topic| (topic.id, topic.partition_count()));
            counts.collect()
        });
        for (id, count) in topics {
            let mut first = 0;
            while first < count {
                let next = first + REFRESHED_AT_ONCE;
                self.refresh(id, first..next);
                first = next;
                yield_if_needed().await;
            }
        }
    }

    fn refresh(self: &Rc<Self>, id: TopicId, partitions: Range<i32>) {
        let topic = self.image.with(|image| image.topic_by_id(id).cloned());
        if let Some(topic) = topic {
            let events = self.host(&topic, partitions, &mut RecoveredPartitions::default());
            self.observers.tell(&topic.name, &events);
            self.marks.tend();
        }
    }

    /// Hosts those of the given partitions that are on this core's lanes, with their current roles
    /// and settings. Removes partitions that this node no longer holds.
    pub(in crate::shard) fn host(
        self: &Rc<Self>,
        topic: &Topic,
        partitions: Range<i32>,
        recovered: &mut RecoveredPartitions,
    ) -> Vec<RoleEvent> {
        // Every core needs the metrics: a core that hosts no partition of the topic may still send
        // its records.
        let figures = self.metrics.topics.begin(topic.id, &topic.name);
        let settings = self.image.with(|image| image.topic_settings(topic));
        let validation = validation::of_topic(&topic.name, &topic.configs).map(Rc::new);
        let mirror = self.image.with(|it| MirrorTopic::state_of(it, topic.id));
        let mut events = Vec::new();
        for index in partitions.start..partitions.end.min(topic.partition_count()) {
            let key = PartitionKey {
                topic: topic.id,
                index,
            };
            let place = topic.partition(index);
            let here = place.and_then(|place| {
                let (lane, role) = self.moves.held_here(key, place)?;
                Some((place, lane, role))
            });
            // After a move or a snapshot, the partition may be on another lane of this node.
            let stays = |known: Ref<'_, HostedPartition>| {
                here.is_some_and(|(_, lane, _)| Rc::ptr_eq(lane, &known.lane))
            };
            if !self.partitions.get(key).is_none_or(stays) {
                events.extend(self.give_up(key));
            }
            let Some((place, lane, role)) = here else {
                continue;
            };
            if self.lanes.is_dropping(key) {
                // The partition has left this node and comes back. It is hosted once its old
                // records are gone.
                continue;
            }
            let mut hosted = self.partitions.0.borrow_mut();
            let before = hosted.get(&key).map(|hosted| hosted.role);
            let hosted = hosted.entry(key).or_insert_with(|| {
                Box::new(HostedPartition {
                    role,
                    led_since: role.epoch(),
                    partition: partition(role, place, recovered.remove(&key)),
                    replicas: ReplicaRole::None,
                    is_being_cut: false,
                    is_proven: !self.checks.is_starting(),
                    hole: None,
                    caching: Caching::Off,
                    lane: Rc::clone(lane),
                    settings: Rc::clone(&settings),
                    validation: None,
                    is_internal: topic.is_internal(),
                    mirror: HostedMirror::NONE,
                    waiters: Rc::default(),
                    line: Rc::default(),
                    figures: Arc::clone(&figures),
                })
            });
            hosted.settings = Rc::clone(&settings);
            hosted.validation.clone_from(&validation);
            hosted.mirror.state = mirror;
            let may_cache = self.image.with(|image| image.may_cache(topic, index));
            hosted.caching = self
                .marks
                .caching(topic.id, may_cache && hosted.mirror.refusal().is_none());
            hosted.figures = Arc::clone(&figures);
            if before.is_none() {
                for (id, at_ms) in hosted.partition.producers().last_appends() {
                    self.producers.entered(key, id, at_ms);
                }
            }
            self.assume_role(hosted, key, place, role);
            let is_ready = |event: &RoleEvent| {
                hosted.is_led() || !matches!(event, RoleEvent::BecameLeader(..))
            };
            events.extend(RoleEvent::between(key, before, Some(role)).filter(is_ready));
        }
        events
    }

    /// Gives a partition its current role and replicas.
    fn assume_role(
        &self,
        hosted: &mut HostedPartition,
        key: PartitionKey,
        place: &PartitionPlace,
        role: Role,
    ) {
        if !hosted.is_led() {
            hosted.led_since = role.epoch();
        }
        let mut is_same = std::mem::replace(&mut hosted.role, role) == role;
        if !is_same {
            hosted.partition.begin_epoch(role.epoch());
            hosted.waiters.wake_all();
        }
        if planted::on("count-positions-of-an-older-epoch") {
            is_same |= hosted.is_led();
        }
        match &mut hosted.replicas {
            ReplicaRole::Led(led) if is_same && place.replicas.len() > 1 => {
                led.decided(place, self.image.settled_replicas(key));
            }
            ReplicaRole::Followed(_) if is_same => {}
            // A partition may also have got its first replicas, or lost its last.
            replicas => {
                *replicas = self
                    .sources
                    .replica_role(key, role, place, &hosted.partition);
            }
        }
        self.checks.check_if_needed(hosted, key, place);
        if !hosted.is_being_cut {
            hosted.look_at_replicas(key);
            hosted.tell_replicas(key);
        }
        if hosted.is_led() {
            self.in_sync.continue_reassignment(key);
        }
    }

    /// Removes the partitions of a deleted topic, and frees their space.
    pub(in crate::shard) fn drop_topic(self: &Rc<Self>, topic: &Topic) -> Vec<RoleEvent> {
        self.refused.forget_topic(topic);
        self.metrics.topics.end(topic.id, &topic.name);
        let keys = (0..topic.partition_count()).map(|index| PartitionKey {
            topic: topic.id,
            index,
        });
        keys.flat_map(|key| self.give_up(key)).collect()
    }

    /// Removes a partition if this core hosts it, and frees its space.
    pub(in crate::shard) fn give_up(self: &Rc<Self>, key: PartitionKey) -> Vec<RoleEvent> {
        let Some(hosted) = self.partitions.0.borrow_mut().remove(&key) else {
            return Vec::new();
        };
        hosted.waiters.wake_all();
        self.refused.remember_uncommitted(key, &hosted.partition);
        self.marks.caching(key.topic, false);
        self.drop_partition(hosted.lane, key);
        RoleEvent::between(key, Some(hosted.role), None).collect()
    }

    /// Frees the space of a partition that this node no longer holds. If that fails, the next start
    /// tries again.
    pub(in crate::shard) fn drop_partition(self: &Rc<Self>, lane: Rc<Lane>, key: PartitionKey) {
        assert!(
            self.partitions.get(key).is_none(),
            "{key} is dropped while it is hosted"
        );
        self.lanes.begin_dropping(key);
        let hosting = Rc::clone(self);
        spawn(async move {
            if let Err(failed) = lane.drop_partition(key).await {
                tracing::error!(partition = %key, error = %failed, "a partition was not dropped; the next start does it");
                return;
            }
            hosting.lanes.dropped(key);
            hosting.refresh(key.topic, key.index..key.index + 1);
        })
        .detach();
    }
}

/// The state of a new or recovered partition. A recovered one continues from the state saved at the
/// last flush and the batches since then.
fn partition(
    role: Role,
    place: &PartitionPlace,
    recovered: Option<RecoveredPartition>,
) -> Partition {
    let Some(found) = recovered else {
        return Partition::new(role.epoch(), Offset(0), Offset(0), Producers::default());
    };
    let mut producers = saved_producers(&found).expect("checked when the lane was opened");
    for batch in &found.tail {
        producers.replay_header(&batch.header, batch.marker, wall_ms());
    }
    let LogEnds { start, end, .. } = found.ends;
    // Replicas on other nodes may lack the last records.
    let committed = if place.replicas.len() > 1 { start } else { end };
    let mut partition = Partition::copy(role.epoch(), (start, end), committed, producers);
    partition.aborted_are_stored(found.flushed_end);
    partition
}
