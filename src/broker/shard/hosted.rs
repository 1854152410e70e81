//! The partitions that this core hosts: those whose logs are on its lanes.

use std::cell::{Ref, RefCell, RefMut};
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

use rustc_hash::FxHashMap;
use streambus_planted as planted;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, Offset, TopicId};
use streambus_proto::partition::{LogEnds, PartitionKey};
use streambus_proto::validation::TopicValidation;
use streambus_rules::partition::Partition;
use streambus_rules::partition::producers::Producers;
use streambus_shards::sync::Line;
use streambus_shards::{spawn, wall_ms, yield_if_needed};
use streambus_storage::{Lane, RecoveredPartition};
use streambus_telemetry::TopicMetrics;

use super::Shard;
use super::asks::ReadFrom;
use super::replicas::{Caching, HostedMirror, ReplicaRole};
use super::roles::{Role, RoleEvent};
use super::waiters::{End, Waiters};
use streambus_metadata::tables::MirrorTopic;
use streambus_metadata::{Change, Delta, PartitionPlace, Topic};
use streambus_settings::topics::TopicSettings;
use streambus_settings::validation;

/// A partition on a lane of this core, with everything that belongs to it.
pub(super) struct HostedPartition {
    role: Role,
    /// The first epoch since which this core has led without a break, if it leads.
    led_since: LeaderEpoch,
    pub(super) partition: Partition,
    pub(super) lane: Rc<Lane>,
    pub(super) settings: Rc<TopicSettings>,
    /// What the topic requires of the schemas of its records, if anything.
    pub(super) validation: Option<Rc<TopicValidation>>,
    /// Whether the topic is one of the broker's own.
    pub(super) is_internal: bool,
    /// Whether the topic takes the batches of producers, or those of a source.
    pub(super) mirror: HostedMirror,
    /// What is known of the replicas on other nodes.
    pub(super) replicas: ReplicaRole,
    /// Whether records are being removed that the leader does not have. Nobody uses the partition
    /// then.
    pub(super) is_being_cut: bool,
    /// Whether the log is known to have lost nothing while the node was down. With other replicas,
    /// the partition is not led before: see `replicas::checks`.
    pub(super) is_proven: bool,
    pub(super) caching: Caching,
    /// The offset from which a repair may have dropped records.
    pub(super) hole: Option<Offset>,
    /// Requests that wait for the partition to reach an offset.
    pub(super) waiters: Rc<Waiters>,
    /// The queue of batches whose records are scanned, markers that wait, and what follows them.
    pub(super) line: Rc<Line>,
    /// The topic's metrics, shared with its other partitions on this core.
    pub(super) figures: Arc<TopicMetrics>,
}

impl HostedPartition {
    pub(super) fn is_led(&self) -> bool {
        matches!(self.role, Role::Leader(_))
            && !self.is_being_cut
            && (self.is_proven || !self.is_replicated())
    }

    /// Whether this core has led ever since that epoch, so that its log still has all that it
    /// appended then. The removal of a replica begins an epoch with the same leader.
    pub(super) fn is_led_since(&self, epoch: LeaderEpoch) -> bool {
        self.is_led() && self.led_since <= epoch
    }

    pub(super) fn role(&self) -> Role {
        self.role
    }

    /// One of the partition's ends.
    pub(super) fn end(&self, end: End) -> Offset {
        match end {
            End::HighWatermark => self.partition.high_watermark(),
            End::LastStable => self.partition.last_stable_offset(),
            // With `write.caching`, a commit may come first, and is as good.
            End::Durable => self
                .partition
                .durable_end()
                .max(self.partition.high_watermark()),
        }
    }

    /// Changes the partition, and wakes the requests whose offset it has now reached.
    pub(super) fn advance(&mut self, key: PartitionKey, change: impl FnOnce(&mut Partition)) {
        let before = self.ends();
        change(&mut self.partition);
        self.wake_since(key, before);
    }

    /// The ends that requests wait for.
    pub(super) fn ends(&self) -> [(End, Offset); 3] {
        [End::HighWatermark, End::LastStable, End::Durable].map(|end| (end, self.end(end)))
    }

    /// Wakes the requests whose offset the partition has reached since it had these ends.
    pub(super) fn wake_since(&self, key: PartitionKey, ends: [(End, Offset); 3]) {
        for (end, before) in ends {
            let now = self.end(end);
            if now > before {
                let bytes = || self.lane.bytes_between(key, before, now);
                self.waiters.reached(end, now, bytes);
            }
        }
    }
}

/// All partitions of one core. They are boxed, so that the table stays in the CPU's cache and grows
/// without moving them.
#[derive(Default)]
pub(super) struct Partitions(RefCell<FxHashMap<PartitionKey, Box<HostedPartition>>>);

impl Partitions {
    /// A partition in any role.
    pub(super) fn get(&self, key: PartitionKey) -> Option<Ref<'_, HostedPartition>> {
        Ref::filter_map(self.0.borrow(), |all| all.get(&key).map(Box::as_ref)).ok()
    }

    /// A partition in any role, mutable.
    pub(super) fn get_mut(&self, key: PartitionKey) -> Option<RefMut<'_, HostedPartition>> {
        let all = self.0.borrow_mut();
        RefMut::filter_map(all, |all| all.get_mut(&key).map(Box::as_mut)).ok()
    }

    /// A partition that this core leads.
    pub(super) fn led(&self, key: PartitionKey) -> Option<Ref<'_, HostedPartition>> {
        self.get(key).filter(|one| one.is_led())
    }

    /// A partition that this core may serve to a consumer.
    pub(super) fn readable(
        &self,
        key: PartitionKey,
        replica: ReadFrom,
    ) -> Option<Ref<'_, HostedPartition>> {
        let hosted = self.get(key)?;
        (hosted.is_led() || (replica == ReadFrom::Here && hosted.is_replicating()))
            .then_some(hosted)
    }

    /// A partition that this core leads, mutable.
    pub(super) fn led_mut(&self, key: PartitionKey) -> Option<RefMut<'_, HostedPartition>> {
        self.get_mut(key).filter(|one| one.is_led())
    }

    /// The number of partitions.
    pub(super) fn count(&self) -> usize {
        self.0.borrow().len()
    }

    /// All partitions.
    pub(super) fn keys(&self) -> Vec<PartitionKey> {
        self.0.borrow().keys().copied().collect()
    }

    /// The partitions that this core leads.
    pub(super) fn led_keys(&self) -> Vec<PartitionKey> {
        let all = self.0.borrow();
        let led = all.iter().filter(|(_, hosted)| hosted.is_led());
        led.map(|(key, _)| *key).collect()
    }

    /// Calls `look` for each partition.
    pub(super) fn each(&self, mut look: impl FnMut(PartitionKey, &HostedPartition)) {
        for (key, hosted) in self.0.borrow().iter() {
            look(*key, hosted);
        }
    }
}

/// Partitions that were found in the lanes and do not belong to a known topic yet.
pub(super) type RecoveredPartitions = FxHashMap<PartitionKey, RecoveredPartition>;

/// The partitions that get new settings in one step, about 100 µs.
const REFRESHED_AT_ONCE: i32 = 256;

impl Shard {
    /// Absorbs a delta: creates, deletes and reconfigures partitions and changes their roles.
    pub fn absorb(self: &Rc<Self>, delta: &Delta) {
        let deleted: Vec<Rc<Topic>> = {
            let image = self.image.borrow();
            let ids = delta.changes.iter().filter_map(|change| match change {
                Change::TopicDeleted { id } => Some(*id),
                _ => None,
            });
            ids.filter_map(|id| image.topic_by_id(id).cloned())
                .collect()
        };
        self.rights.absorb(&self.image.borrow(), delta);
        self.image.borrow_mut().absorb(delta);
        self.cluster.departures.learn(&delta.changes);
        self.moves.learn(delta);
        self.quotas.absorb(delta);
        for topic in &deleted {
            let events = self.drop_topic(topic);
            self.tell_observers(&topic.name, &events);
        }
        for change in &delta.changes {
            match change {
                Change::TopicCreated { id, .. } | Change::TopicConfigsSet { id, .. } => {
                    self.refresh(*id, 0..i32::MAX);
                }
                Change::PartitionsAdded { id, first, .. } => self.refresh(*id, *first..i32::MAX),
                Change::PartitionChanged { id, index, .. } | Change::ReassignmentSet { id, index, .. } => {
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
        self.tend_marks();
        self.follow_awaited_logs(delta);
        self.coordinators.observers.absorbed(delta, &deleted);
        self.lifecycle.cluster_changed();
    }

    /// Gives all partitions their current settings. Call it after the defaults have changed. There
    /// may be very many partitions, so other tasks run in between.
    pub(super) async fn refresh_all(self: &Rc<Self>) {
        let topics: Vec<(TopicId, i32)> = self.image(|image| {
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
        let topic = self.image(|image| image.topic_by_id(id).cloned());
        if let Some(topic) = topic {
            let events = self.host(&topic, partitions, &mut RecoveredPartitions::default());
            self.tell_observers(&topic.name, &events);
            self.tend_marks();
        }
    }

    /// Hosts those of the given partitions that are on this core's lanes, with their current roles
    /// and settings. Removes partitions that this node no longer holds.
    pub(super) fn host(
        self: &Rc<Self>,
        topic: &Topic,
        partitions: Range<i32>,
        recovered: &mut RecoveredPartitions,
    ) -> Vec<RoleEvent> {
        // Every core needs the metrics: a core that hosts no partition of the topic may still send
        // its records.
        let figures = self.metrics().topics.begin(topic.id, &topic.name);
        let settings = self.image(|image| image.topic_settings(topic));
        let validation = validation::of_topic(&topic.name, &topic.configs).map(Rc::new);
        let mirror_state = self.image(|image| MirrorTopic::state_of(image, topic.id));
        let mut events = Vec::new();
        for index in partitions.start..partitions.end.min(topic.partition_count()) {
            let key = PartitionKey {
                topic: topic.id,
                index,
            };
            let place = topic.partition(index);
            let here = place.and_then(|place| {
                let (lane, role) = self.held_here(key, place)?;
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
                    is_proven: !self.cluster.checks.is_starting(),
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
            hosted.mirror.state = mirror_state;
            let may_cache = self.image(|image| image.may_cache(topic, index));
            hosted.caching = self.caching(topic.id, may_cache && hosted.mirror.refusal().is_none());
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
                led.decided(place, self.settled_replicas(key));
            }
            ReplicaRole::Followed(_) if is_same => {}
            // A partition may also have got its first replicas, or lost its last.
            replicas => *replicas = self.replicas(key, role, place, &hosted.partition),
        }
        self.check_if_needed(hosted, key, place);
        if !hosted.is_being_cut {
            hosted.look_at_replicas(key);
            hosted.tell_replicas(key);
        }
        if hosted.is_led() {
            self.continue_reassignment(key);
        }
    }

    /// Removes the partitions of a deleted topic, and frees their space.
    fn drop_topic(self: &Rc<Self>, topic: &Topic) -> Vec<RoleEvent> {
        self.refused.forget_topic(topic);
        self.metrics().topics.end(topic.id, &topic.name);
        let keys = (0..topic.partition_count()).map(|index| PartitionKey {
            topic: topic.id,
            index,
        });
        keys.flat_map(|key| self.give_up(key)).collect()
    }

    /// Removes a partition if this core hosts it, and frees its space.
    pub(super) fn give_up(self: &Rc<Self>, key: PartitionKey) -> Vec<RoleEvent> {
        let Some(hosted) = self.partitions.0.borrow_mut().remove(&key) else {
            return Vec::new();
        };
        hosted.waiters.wake_all();
        self.refused.remember_uncommitted(key, &hosted.partition);
        self.caching(key.topic, false);
        self.drop_partition(hosted.lane, key);
        RoleEvent::between(key, Some(hosted.role), None).collect()
    }

    /// Frees the space of a partition that this node no longer holds. If that fails, the next start
    /// tries again.
    pub(super) fn drop_partition(self: &Rc<Self>, lane: Rc<Lane>, key: PartitionKey) {
        self.lanes.begin_dropping(key);
        let shard = Rc::clone(self);
        spawn(async move {
            if let Err(failed) = lane.drop_partition(key).await {
                tracing::error!(partition = %key, error = %failed, "a partition was not dropped; the next start does it");
                return;
            }
            shard.lanes.dropped(key);
            shard.refresh(key.topic, key.index..key.index + 1);
        })
        .detach();
    }

    /// A partition that this core leads. Fails if the client knows another leader epoch (KIP-320).
    pub(super) fn led_in_epoch(
        &self,
        key: PartitionKey,
        current_leader_epoch: i32,
    ) -> Result<Ref<'_, HostedPartition>, ErrorCode> {
        in_epoch(self.partitions.led(key), current_leader_epoch)
    }
}

/// The partition, unless the client knows another leader epoch. -1 means any.
pub(super) fn in_epoch(
    hosted: Option<Ref<'_, HostedPartition>>,
    current_leader_epoch: i32,
) -> Result<Ref<'_, HostedPartition>, ErrorCode> {
    let hosted = hosted.ok_or(ErrorCode::NotLeaderOrFollower)?;
    let epoch = hosted.partition.leader_epoch().0;
    if current_leader_epoch >= 0 && current_leader_epoch < epoch {
        return Err(ErrorCode::FencedLeaderEpoch);
    }
    if current_leader_epoch > epoch {
        return Err(ErrorCode::UnknownLeaderEpoch);
    }
    Ok(hosted)
}

/// The producers of a recovered partition at its last flush. `None` if this build cannot decode
/// them.
pub(crate) fn saved_producers(found: &RecoveredPartition) -> Option<Producers> {
    let saved = found.producers.as_ref();
    Producers::decode(saved.map(|(_, bytes)| bytes.as_slice()).unwrap_or_default())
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
