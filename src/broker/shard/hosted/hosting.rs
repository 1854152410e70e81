//! Makes the hosted partitions follow the metadata. Only this module adds or removes one.

use std::cell::{Cell, RefMut};
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use streambus_metadata::tables::{ClaimsStart, MirrorTopic, TierFolder, TierHead};
use streambus_metadata::{Change, Delta, NodeView, PartitionPlace, Topic};
use streambus_planted as planted;
use streambus_proto::conditions::ConditionMode;
use streambus_proto::ids::{Offset, TopicId};
use streambus_proto::partition::{LogEnds, PartitionKey};
use streambus_rules::partition::Partition;
use streambus_rules::partition::life::{ReplicaLife, ReplicaState};
use streambus_rules::partition::producers::Producers;
use streambus_settings::tiering::{DELETE_ON_DISABLE, is_on};
use streambus_settings::topics::TopicSettings;
use streambus_settings::{conditions, key_index, validation};
use streambus_shards::{sleep, spawn, wall_ms, yield_if_needed};
use streambus_storage::RecoveredPartition;
use streambus_telemetry::{CoreMetrics, TopicMetrics};

use super::former::{FormerReplica, FormerReplicas, LogInLane};
use super::{HostedPartition, Partitions, RecoveredPartitions, TrafficMarks, saved_producers};
use crate::core_moves::{Copies, CoreMoves, Holding, Holdings};
use crate::image::CoreImage;
use crate::lanes::Lanes;
use crate::lifecycle::Lifecycle;
use crate::parts::{BaseParts, ReplicaParts};
use crate::producers::KnownProducers;
use crate::refused::RefusedBatches;
use crate::replicas::{
    CacheMarks, Caching, HostedMirror, LogChecks, LogCuts, ReplicaRole, ReplicaSources, SecondLogs,
    SideLog, drop_side_logs, sealed,
};
use crate::roles::{Observers, Role, RoleEvent};
use crate::tiers::Tiers;
use crate::upkeep::InSyncKeeper;

/// The partitions that get new settings in one step, about 100 µs.
const REFRESHED_AT_ONCE: i32 = 256;
/// How often former replicas are checked for the proof that lets them be deleted. A timer is needed
/// because that proof also depends on the lease, and a new lease brings no delta.
const FORMER_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// What the partitions of a topic share.
struct TopicParts {
    figures: Arc<TopicMetrics>,
    settings: Rc<TopicSettings>,
    conditions: ConditionMode,
    has_key_index: bool,
    is_internal: bool,
}

/// A partition's key and its entry in the metadata, with what it shares with its topic.
#[derive(Clone, Copy)]
struct PartitionSpec<'a> {
    key: PartitionKey,
    place: &'a PartitionPlace,
    parts: &'a TopicParts,
}

/// Adds and removes the partitions of one core, and gives them their roles and settings.
pub(crate) struct Hosting {
    former: FormerReplicas,
    /// Whether the task runs that deletes former replicas.
    is_checking_former: Cell<bool>,
    lifecycle: Rc<Lifecycle>,
    image: Rc<CoreImage>,
    partitions: Rc<Partitions>,
    lanes: Rc<Lanes>,
    metrics: Rc<CoreMetrics>,
    refused: Rc<RefusedBatches>,
    producers: Rc<KnownProducers>,
    observers: Rc<Observers>,
    moves: Rc<CoreMoves>,
    copies: Rc<Copies>,
    sources: Rc<ReplicaSources>,
    in_sync: Rc<InSyncKeeper>,
    checks: Rc<LogChecks>,
    marks: Rc<CacheMarks>,
    cuts: Rc<LogCuts>,
    second_logs: Rc<SecondLogs>,
    tiers: Rc<Tiers>,
}

impl Hosting {
    pub(crate) fn new(
        base: &BaseParts,
        producers: &Rc<KnownProducers>,
        observers: &Rc<Observers>,
        moves: &Rc<CoreMoves>,
        copies: &Rc<Copies>,
        replicas: &ReplicaParts,
    ) -> Hosting {
        Hosting {
            former: FormerReplicas::new(base, &replicas.checks),
            is_checking_former: Cell::default(),
            lifecycle: Rc::clone(&base.lifecycle),
            image: Rc::clone(&base.image),
            partitions: Rc::clone(&base.partitions),
            lanes: Rc::clone(&base.lanes),
            metrics: Rc::clone(&base.metrics),
            refused: Rc::clone(&base.refused),
            producers: Rc::clone(producers),
            observers: Rc::clone(observers),
            moves: Rc::clone(moves),
            copies: Rc::clone(copies),
            sources: Rc::clone(&replicas.sources),
            in_sync: Rc::clone(&replicas.in_sync),
            checks: Rc::clone(&replicas.checks),
            marks: Rc::clone(&replicas.marks),
            cuts: Rc::clone(&replicas.cuts),
            second_logs: Rc::clone(&replicas.second_logs),
            tiers: Rc::clone(&base.tiers),
        }
    }

    pub(crate) fn former(&self) -> &FormerReplicas {
        &self.former
    }

    /// Keeps a recovered log as a former replica, because the metadata no longer assign its
    /// partition to this lane.
    pub(crate) fn found_former(self: &Rc<Self>, lane: u16, found: RecoveredPartition) {
        let key = found.key;
        let place = self.image.with(|image| image.place(key).cloned());
        let place = place.expect("only a known partition has moved");
        let role = Role::Follower(place.leader_epoch, place.leader);
        let former = FormerReplica::recovered(build_partition(role, &place, Some(found)));
        let log = LogInLane { key, lane };
        self.former.insert(log, former);
        self.drop_once_proven(log);
    }

    /// Marks a log as outdated if it may be left over from an earlier assignment. Call this when
    /// the core may have missed deltas: at a start, and for a snapshot of the metadata.
    ///
    /// For example:
    ///
    /// 1. While this node is down, a reassignment removes its replica. A second one adds it again.
    /// 2. The node starts, and finds the old log. The metadata show only a replica that is being
    ///    added, as they do until it is in sync.
    /// 3. Most such replicas have never left. So the log is kept wherever a comparison of leader
    ///    epochs finds every difference. That is not so if the topic is compacted or mirrored, or
    ///    deletes its tiered records when tiering is turned off. Such a log is copied again.
    pub(crate) fn mark_if_outdated(&self, key: PartitionKey) {
        let Some(mut hosted) = self.partitions.get_mut(key) else {
            return;
        };
        if planted::on("continue-an-earlier-log") {
            return;
        }
        hosted.life.note_other_leader();
        let lane = hosted.lane_number;
        let is_outdated = self.image.with(|image| {
            let node = image.node();
            let reassignment = image.reassignment(key.topic, key.index);
            let may_differ = |topic: &Rc<Topic>| {
                image.topic_settings(topic).cleanup_policy.compact
                    || image.table::<MirrorTopic>().contains_key(&key.topic)
                    || is_on(&topic.configs, DELETE_ON_DISABLE)
            };
            image.is_outdated((key, node, lane))
                || (reassignment.is_some_and(|it| !it.before.contains(&node))
                    && image.topic_by_id(key.topic).is_some_and(may_differ))
        });
        if is_outdated {
            hosted.life.note_outdated();
        }
    }

    /// Applies a delta to the hosted partitions, after the image has absorbed it. `deleted` are the
    /// topics that the delta has deleted.
    pub(crate) fn absorbed(self: &Rc<Self>, delta: &Delta, deleted: &[Rc<Topic>]) {
        self.in_sync.request_full_scan();
        for topic in deleted {
            let events = self.drop_topic(topic);
            self.observers.notify_role_changes(&topic.name, &events);
        }
        let is_snapshot = delta.after.next() != delta.index;
        // A snapshot may hide that a replica was removed or changed its lane. Both begin a leader
        // epoch, so compare the epochs. This comes first, because any change of a topic below gives
        // its partitions their new epochs.
        for change in delta.changes.iter().filter(|_| is_snapshot) {
            if let Change::PartitionChanged { id, index, place } = change {
                let topic = *id;
                let index = *index;
                let key = PartitionKey { topic, index };
                let known_epoch = self.partitions.get(key).map(|hosted| hosted.role.epoch());
                if known_epoch != Some(place.leader_epoch) {
                    self.mark_if_outdated(key);
                }
            }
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
                // This may change the defaults of topics. The caller then calls `refresh_all`.
                Change::BrokerConfigsSet { .. }
                | Change::TopicDeleted { .. }
                | Change::GroupConfigsSet { .. }
                | Change::Record(_)
                | Change::DeletedTopicsSet { .. }
                | Change::ProducerIdsAllocated { .. }
                | Change::VersionFinalized { .. }
                // Their effects on partitions come as separate changes.
                | Change::NodeRegistered { .. }
                | Change::NodeFenced { .. }
                | Change::NodeRemoved { .. }
                | Change::VotersSet { .. }
                | Change::ObserversSet { .. } => {}
            }
        }
        for edit in delta.edits::<TierFolder>() {
            self.refresh(edit.key.0, 0..i32::MAX);
        }
        for key in delta.edits::<TierHead>().map(|edit| edit.key) {
            if let Some(mut hosted) = self.partitions.get_mut(key) {
                self.follow_tier(&mut hosted, key);
            }
        }
        for edit in delta.edits::<MirrorTopic>() {
            self.refresh(edit.key, 0..i32::MAX);
        }
        self.marks.update_due_marks();
    }

    /// Gives all partitions their current settings. Call it after the defaults have changed. There
    /// may be very many partitions, so other tasks run in between.
    pub(crate) async fn refresh_all(self: &Rc<Self>) {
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

    /// Makes some partitions of a topic match the image, and tells the observers of new roles.
    fn refresh(self: &Rc<Self>, id: TopicId, partitions: Range<i32>) {
        let topic = self.image.with(|image| image.topic_by_id(id).cloned());
        if let Some(topic) = topic {
            let events = self.host(&topic, partitions, &mut RecoveredPartitions::default());
            self.observers.notify_role_changes(&topic.name, &events);
            self.marks.update_due_marks();
        }
    }

    /// Hosts each of these partitions that belongs on this core's lanes, with its current role and
    /// settings. Removes those that no longer belong here. Returns the changes of roles.
    pub(crate) fn host(
        self: &Rc<Self>,
        topic: &Topic,
        partitions: Range<i32>,
        recovered: &mut RecoveredPartitions,
    ) -> Vec<RoleEvent> {
        self.in_sync.request_full_scan();
        // Every core needs the metrics: a core that hosts no partition of the topic may still send
        // its records.
        let parts = TopicParts {
            figures: self.metrics.topics.begin(topic.id, &topic.name),
            settings: self.image.with(|image| image.topic_settings(topic)),
            conditions: conditions::mode(&topic.configs),
            has_key_index: key_index::is_on(&topic.configs),
            is_internal: topic.is_internal(),
        };
        let validation = validation::of_topic(&topic.name, &topic.configs).map(Rc::new);
        let mirror = self.image.with(|it| MirrorTopic::state_of(it, topic.id));
        let mut events = Vec::new();
        for index in partitions.start..partitions.end.min(topic.partition_count()) {
            let key = PartitionKey {
                topic: topic.id,
                index,
            };
            let Some(place) = topic.partition(index) else {
                continue;
            };
            let Holdings { replica: own, copy } = self.moves.held_here(key, place);
            events.extend(self.follow_lanes(key, own, copy));
            // A copy is trusted only in the process that wrote it. One from before a restart is a
            // former replica, and must be deleted before the copy begins again.
            let copy = copy.filter(|(lane, _)| !self.former.has(key, *lane));
            let spec = PartitionSpec {
                key,
                place,
                parts: &parts,
            };
            let copies = &self.copies;
            if let Some((mut hosted, role)) =
                self.get_or_add(&copies.partitions, &copies.producers, spec, copy, recovered)
            {
                assume_role(&mut hosted, key, place, role, &copies.sources);
            }
            let before = self.partitions.get(key).map(|hosted| hosted.role);
            let Some((mut hosted, role)) =
                self.get_or_add(&self.partitions, &self.producers, spec, own, recovered)
            else {
                continue;
            };
            hosted.validation.clone_from(&validation);
            hosted.conditions = parts.conditions;
            hosted.mirror.state = mirror;
            let claims_start = |image: &NodeView| Some(image.table::<ClaimsStart>().get(&key)?.0);
            hosted.mirror.claims_start = self.image.with(claims_start);
            let may_cache = self.image.with(|image| image.may_cache(topic, index));
            let wanted = may_cache.filter(|_| hosted.mirror.refusal().is_none());
            hosted.caching = self.marks.caching(key, hosted.lane_number, wanted);
            assume_role(&mut hosted, key, place, role, &self.sources);
            self.settle_second_log(&mut hosted, key);
            self.follow_tier(&mut hosted, key);
            self.checks.check_if_needed(&mut hosted, key, place);
            if !hosted.is_being_cut() {
                hosted.update_high_watermark(key);
                hosted.tell_replicas(key);
            }
            if hosted.is_led() {
                self.in_sync.continue_reassignment(key);
                if hosted.may_have_slack() {
                    self.in_sync.schedule_check(key);
                }
                if !hosted.has_enough_replicas() {
                    hosted.waiters.wake_writers();
                }
            }
            // A leader that is not ready to serve is not announced yet.
            let is_ready = |event: &RoleEvent| {
                hosted.is_led() || !matches!(event, RoleEvent::BecameLeader(..))
            };
            events.extend(RoleEvent::between(key, before, Some(role)).filter(is_ready));
        }
        events
    }

    /// Handles a second log that an earlier start or leader epoch has left. A sealed one replaces
    /// the records of the first log. An unfinished one is discarded.
    fn settle_second_log(&self, hosted: &mut HostedPartition, key: PartitionKey) {
        let state = hosted.life.state();
        if !matches!(state, ReplicaState::Leader | ReplicaState::Follower(_)) {
            return;
        }
        match sealed(&hosted.lane, key) {
            Some(truncation) => self.cuts.repeat_replacement(hosted, key, truncation),
            None => _ = self.second_logs.discard(key, hosted.lane_number),
        }
    }

    /// Updates a partition from the head of its tiered log in the metadata.
    fn follow_tier(&self, hosted: &mut HostedPartition, key: PartitionKey) {
        self.image.with(|image| {
            hosted.follow_tier(key, image, &self.tiers);
            hosted.compare_with_tier(key, image);
        });
        // At a start, the head may be from before a failback.
        if !self.checks.is_starting() {
            hosted.follow_trim(key);
        }
    }

    /// Removes the replica and the copy of a move if they belong in other lanes now. When a move
    /// ends, the replica's new lane is that of the copy, and the copy becomes the replica.
    fn follow_lanes(
        self: &Rc<Self>,
        key: PartitionKey,
        own: Holding,
        copy: Holding,
    ) -> Vec<RoleEvent> {
        let own_lane = own.map(|(lane, _)| lane);
        let copy_lane = copy.map(|(lane, _)| lane);
        let has_left = self
            .partitions
            .get(key)
            .is_some_and(|it| Some(it.lane_number) != own_lane);
        let events = if has_left {
            self.remove_replica(key)
        } else {
            Vec::new()
        };
        let copied = self
            .copies
            .partitions
            .get(key)
            .map(|it| (it.lane_number, it.is_being_cut()));
        match copied {
            // The move goes on.
            Some((lane, _)) if Some(lane) == copy_lane => {}
            // The move has ended.
            Some((lane, is_being_cut)) if Some(lane) == own_lane && !is_being_cut => {
                let mut hosted = self.take_copy(key).expect("it was there");
                hosted.set_replicas(ReplicaRole::None);
                // Its records came from the old lane, which may have had them from any leader.
                hosted.life.note_other_leader();
                self.producers.all_entered(key, &hosted.partition);
                self.partitions.0.borrow_mut().insert(key, hosted);
            }
            // The copy belongs nowhere, or is being truncated.
            Some(_) => {
                let hosted = self.take_copy(key).expect("it was there");
                self.retire_log(key, *hosted);
            }
            None => {}
        }
        events
    }

    /// Returns a partition with its current settings, and the role that it should have. Adds it to
    /// `all` if it is new. `all` and `producers` are either the replicas' or the copies'.
    ///
    /// `None` if this core should not have the partition, or can't host it yet.
    fn get_or_add<'a>(
        &self,
        all: &'a Partitions,
        producers: &KnownProducers,
        spec: PartitionSpec<'_>,
        held: Holding,
        recovered: &mut RecoveredPartitions,
    ) -> Option<(RefMut<'a, HostedPartition>, Role)> {
        let PartitionSpec { key, place, parts } = spec;
        // A partition that returns to a lane is hosted only once its old records there are deleted.
        let (lane_number, role) = held.filter(|(lane, _)| !self.lanes.is_dropping(key, *lane))?;
        let lane = self.lanes.get(lane_number)?;
        let resumed = self.former.resume(key, lane_number);
        // A former replica that left during a truncation can't resume. It must be deleted first.
        if self.former.has(key, lane_number) {
            return None;
        }
        let new = || {
            let is_proven = !self.checks.is_starting();
            let (mut partition, life) = if let Some(mut former) = resumed {
                former.life.rejoin(is_proven);
                (former.partition, former.life)
            } else {
                let found = recovered.remove(&(key, lane_number));
                (
                    build_partition(role, place, found),
                    ReplicaLife::new(is_proven),
                )
            };
            partition.begin_epoch(role.epoch());
            producers.all_entered(key, &partition);
            Box::new(HostedPartition {
                role,
                led_since: role.epoch(),
                partition,
                replicas: ReplicaRole::None,
                life,
                tier: None,
                is_behind_tier: false,
                caching: Caching::Off,
                lane: Rc::clone(lane),
                lane_number,
                settings: Rc::clone(&parts.settings),
                validation: None,
                conditions: parts.conditions,
                is_internal: parts.is_internal,
                mirror: HostedMirror::NONE,
                waiters: Rc::default(),
                line: Rc::default(),
                figures: Arc::clone(&parts.figures),
                traffic: TrafficMarks::new(0),
            })
        };
        let all = all.0.borrow_mut();
        let mut hosted = RefMut::map(all, |all| all.entry(key).or_insert_with(new).as_mut());
        if hosted.settings.cleanup_policy.compact && !parts.settings.cleanup_policy.compact {
            hosted.lane.clean_no_more(key);
        }
        if !parts.settings.cleanup_policy.compact {
            hosted.lane.set_key_index(key, parts.has_key_index);
        }
        hosted.settings = Rc::clone(&parts.settings);
        hosted.figures = Arc::clone(&parts.figures);
        Some((hosted, role))
    }

    /// Removes the partitions of a deleted topic, and frees their space.
    pub(crate) fn drop_topic(self: &Rc<Self>, topic: &Topic) -> Vec<RoleEvent> {
        self.refused.forget_topic(topic);
        self.metrics.topics.end(topic.id, &topic.name);
        let mut events = Vec::new();
        for index in 0..topic.partition_count() {
            let key = PartitionKey {
                topic: topic.id,
                index,
            };
            self.give_up_copy(key);
            events.extend(self.remove_replica(key));
        }
        for log in self.former.of_topic(topic.id) {
            self.drop_if_proven(log);
        }
        events
    }

    /// Removes the replicas and copies in lanes whose disks have failed.
    pub(crate) fn leave_failed_lanes(self: &Rc<Self>) {
        let mut keys = Vec::new();
        for all in [&self.partitions, &self.copies.partitions] {
            all.each(|key, hosted| {
                if self.lanes.has_failed(hosted.lane_number) {
                    keys.push(key);
                }
            });
        }
        for key in keys {
            self.refresh(key.topic, key.index..key.index + 1);
        }
    }

    /// Removes a replica if this core hosts it.
    fn remove_replica(self: &Rc<Self>, key: PartitionKey) -> Vec<RoleEvent> {
        let Some(hosted) = self.partitions.0.borrow_mut().remove(&key) else {
            return Vec::new();
        };
        hosted.waiters.wake_all();
        self.producers.left(key);
        self.refused.remember_uncommitted(key, &hosted.partition);
        if self.lanes.has_failed(hosted.lane_number) && hosted.partition.has_cached() {
            self.marks.keep_for_next_start(key.topic);
        }
        self.marks.caching(key, hosted.lane_number, None);
        let role = hosted.role;
        self.retire_log(key, *hosted);
        RoleEvent::between(key, Some(role), None).collect()
    }

    /// Makes a log that is no longer hosted a former replica, and deletes it as soon as that is
    /// safe.
    fn retire_log(self: &Rc<Self>, key: PartitionKey, hosted: HostedPartition) {
        let log = LogInLane {
            key,
            lane: hosted.lane_number,
        };
        self.former.insert(log, FormerReplica::of(hosted));
        if !self.drop_if_proven(log) {
            self.drop_once_proven(log);
        }
    }

    /// Deletes a former replica if there is proof that its records are not needed. Returns whether
    /// there was.
    fn drop_if_proven(self: &Rc<Self>, log: LogInLane) -> bool {
        let is_removed = self.former.remove_if_deletable(log);
        if is_removed {
            self.drop_partition(log.key, log.lane);
        }
        is_removed
    }

    /// Logs that a former replica stays, and starts the task that deletes such logs, unless that
    /// runs. The task ends when none is left.
    fn drop_once_proven(self: &Rc<Self>, log: LogInLane) {
        let partition = self.former.name_of(log);
        tracing::info!(
            partition,
            "a former replica stays until others have its records"
        );
        if self.is_checking_former.get() {
            return;
        }
        self.is_checking_former.set(true);
        let hosting = Rc::clone(self);
        spawn(async move {
            while !hosting.former.all().is_empty() && !hosting.lifecycle.is_stopping() {
                for log in hosting.former.all() {
                    hosting.drop_if_proven(log);
                    yield_if_needed().await;
                }
                sleep(FORMER_CHECK_INTERVAL).await;
            }
            hosting.is_checking_former.set(false);
        })
        .detach();
    }

    /// Deletes the copy of a move. That needs no proof: the replica has the same records, or the
    /// topic is deleted.
    pub(crate) fn give_up_copy(self: &Rc<Self>, key: PartitionKey) {
        if let Some(hosted) = self.take_copy(key) {
            self.drop_partition(key, hosted.lane_number);
        }
    }

    fn take_copy(&self, key: PartitionKey) -> Option<Box<HostedPartition>> {
        let hosted = self.copies.partitions.0.borrow_mut().remove(&key)?;
        self.copies.producers.left(key);
        Some(hosted)
    }

    /// Deletes a partition's log from a lane, in the background. If the lane fails meanwhile, the
    /// next start deletes the log.
    pub(crate) fn drop_partition(self: &Rc<Self>, key: PartitionKey, number: u16) {
        let Some(lane) = self.lanes.get(number).cloned() else {
            return;
        };
        self.lanes.begin_dropping(key, number);
        let hosting = Rc::clone(self);
        spawn(async move {
            let dropping = async {
                if SideLog::owner(key).is_none() {
                    drop_side_logs(&lane, key).await?;
                }
                lane.drop_partition(key).await
            };
            if let Err(failed) = dropping.await {
                tracing::error!(partition = %key, error = %failed, "a partition was not dropped; the next start does it");
                return;
            }
            hosting.lanes.dropped(key, number);
            // The partition may have been assigned to this lane again meanwhile.
            hosting.refresh(key.topic, key.index..key.index + 1);
        })
        .detach();
    }
}

/// Gives a partition its current role and replicas.
fn assume_role(
    hosted: &mut HostedPartition,
    key: PartitionKey,
    place: &PartitionPlace,
    role: Role,
    sources: &ReplicaSources,
) {
    if !hosted.is_led() {
        hosted.led_since = role.epoch();
        hosted.traffic = TrafficMarks::new(hosted.lane.appended_bytes(key));
    }
    if hosted.role.leader() != role.leader() {
        hosted.life.note_other_leader();
    }
    if place.in_sync.contains(&sources.node()) {
        hosted.life.note_in_sync();
    }
    let mut is_same_role = hosted.role == role;
    hosted.role = role;
    if !is_same_role {
        hosted.partition.begin_epoch(role.epoch());
        hosted.waiters.wake_all();
    }
    if planted::on("count-positions-of-an-older-epoch") {
        is_same_role |= hosted.is_led();
    }
    match &mut hosted.replicas {
        ReplicaRole::Led(led) if is_same_role && place.replicas.len() > 1 => {
            led.decided(place, sources.replica_counts(key));
        }
        ReplicaRole::Followed(_) if is_same_role => {}
        // The role is new. Or the partition has got its first follower, or has lost its last.
        _ => hosted.set_replicas(sources.replica_role(key, role, place, &hosted.partition)),
    }
}

/// The state of a new or recovered partition. A recovered one continues from the state saved at the
/// last flush and the batches since then.
fn build_partition(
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
    // Replicas on other nodes may lack the last records, so none is known to be committed yet.
    let committed = if place.replicas.len() > 1 { start } else { end };
    let mut partition = Partition::copy(role.epoch(), (start, end), committed, producers);
    partition.aborted_are_stored(found.flushed_end);
    partition
}
