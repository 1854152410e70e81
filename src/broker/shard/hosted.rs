//! The partitions that this core hosts: those whose logs are on its lanes.

mod former;
mod hosting;
mod traffic;

use std::cell::{Ref, RefCell, RefMut};
use std::rc::Rc;
use std::sync::Arc;

use rustc_hash::FxHashMap;
use streambus_proto::conditions::ConditionMode;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::partition::PartitionKey;
use streambus_proto::validation::TopicValidation;
use streambus_rules::partition::Partition;
use streambus_rules::partition::life::{ReplicaLife, ReplicaLog};
use streambus_rules::partition::producers::Producers;
use streambus_settings::caching::CachingMode;
use streambus_settings::topics::TopicSettings;
use streambus_shards::sync::Line;
use streambus_storage::{Lane, RecoveredPartition};
use streambus_telemetry::TopicMetrics;

use super::asks::ReadFrom;
use super::image::CoreImage;
use super::replicas::{Caching, HostedMirror, ReplicaRole};
use super::roles::Role;
use super::tiers::TieredLog;
use super::waiters::{End, Waiters};
pub use former::keep_former_replicas;
pub(super) use hosting::Hosting;
use traffic::TrafficMarks;

/// A partition on a lane of this core, with everything that belongs to it.
pub(super) struct HostedPartition {
    role: Role,
    /// If this core leads: the first leader epoch since which it has led without a break.
    led_since: LeaderEpoch,
    pub(super) partition: Partition,
    lane: Rc<Lane>,
    lane_number: u16,
    settings: Rc<TopicSettings>,
    /// What the topic requires of the schemas of its records, if anything.
    validation: Option<Rc<TopicValidation>>,
    /// The topic's `append.conditions`: whether records may ask for their offsets.
    pub(super) conditions: ConditionMode,
    /// Whether the topic is one of the broker's own.
    is_internal: bool,
    /// Whether the topic takes batches from producers, or mirrors those of another cluster.
    pub(super) mirror: HostedMirror,
    /// What is known of the replicas on other nodes.
    pub(super) replicas: ReplicaRole,
    /// The state of this replica, and which records its log may lack.
    pub(super) life: ReplicaLife,
    /// The records in tiered storage, if the topic is tiered. Always `None` in the copy of a move.
    pub(super) tier: Option<Rc<TieredLog>>,
    /// Whether the replica should lead, but its log must first restart after the uploaded records.
    pub(super) is_behind_tier: bool,
    /// Whether `write.caching` is in effect.
    caching: Caching,
    /// Requests that wait for the partition to reach an offset.
    waiters: Rc<Waiters>,
    /// Keeps appends in order. Batches wait here for a scan of their records, and markers for the
    /// batches before them. Whatever arrives meanwhile waits behind them.
    line: Rc<Line>,
    /// The topic's metrics, shared with its other partitions on this core.
    figures: Arc<TopicMetrics>,
    /// Measures the produce rate since this core began to lead, so that catching up does not count.
    traffic: TrafficMarks,
}

impl HostedPartition {
    /// Whether this replica is the leader, and is ready to serve as one.
    pub(super) fn is_led(&self) -> bool {
        matches!(self.role, Role::Leader(_))
            && !self.is_being_cut()
            && !self.is_behind_tier
            && self.may_lead()
    }

    /// Whether this replica may lead without first comparing its log with those of other replicas.
    pub(super) fn may_lead(&self) -> bool {
        match &self.replicas {
            ReplicaRole::None => true,
            ReplicaRole::Led(led) => self.is_proven() && !led.awaits_members,
            ReplicaRole::Followed(_) => self.is_proven(),
        }
    }

    /// Whether this core has led ever since that leader epoch, so that its log still has all that
    /// it appended then. Equal epochs would be too strict: the removal of a replica begins a new
    /// epoch with the same leader.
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
            End::Durable if self.caching == Caching::On(CachingMode::Local) => {
                self.partition.accepted_end()
            }
            // With `write.caching`, the high watermark may pass the durable end. A committed record
            // is as safe as a durable one.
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

    /// The current value of each end that requests wait for.
    pub(super) fn ends(&self) -> [(End, Offset); 3] {
        [End::HighWatermark, End::LastStable, End::Durable].map(|end| (end, self.end(end)))
    }

    /// Wakes the requests whose offset the partition has reached since it had `earlier_ends`.
    pub(super) fn wake_since(&self, key: PartitionKey, earlier_ends: [(End, Offset); 3]) {
        for (end, before) in earlier_ends {
            let after = self.end(end);
            if after > before {
                let new_bytes = || self.lane.bytes_between(key, before, after);
                self.waiters.wake_up_to(end, after, new_bytes);
            }
        }
    }

    pub(super) fn lane(&self) -> &Rc<Lane> {
        &self.lane
    }

    pub(super) fn lane_number(&self) -> u16 {
        self.lane_number
    }

    pub(super) fn settings(&self) -> &Rc<TopicSettings> {
        &self.settings
    }

    pub(super) fn validation(&self) -> Option<&Rc<TopicValidation>> {
        self.validation.as_ref()
    }

    pub(super) fn is_internal(&self) -> bool {
        self.is_internal
    }

    /// Whether the end of the log is being truncated.
    pub(super) fn is_being_cut(&self) -> bool {
        self.life.is_truncating()
    }

    /// Whether the log is known to have lost nothing while its node was down.
    pub(super) fn is_proven(&self) -> bool {
        self.life.is_proven()
    }

    pub(super) fn caching(&self) -> Caching {
        self.caching
    }

    pub(super) fn waiters(&self) -> &Rc<Waiters> {
        &self.waiters
    }

    pub(super) fn line(&self) -> &Rc<Line> {
        &self.line
    }

    pub(super) fn figures(&self) -> &TopicMetrics {
        &self.figures
    }

    /// Keeps [`HostedPartition::bytes_per_second`] recent. Call this regularly.
    pub(super) fn note_traffic(&mut self, key: PartitionKey) {
        self.traffic.sample(self.lane.appended_bytes(key));
    }

    /// The rate at which producers have written in the last minutes. 0 unless this core leads.
    pub(super) fn bytes_per_second(&self, key: PartitionKey) -> u64 {
        let appended = self.is_led().then(|| self.lane.appended_bytes(key));
        appended.map_or(0, |bytes| self.traffic.bytes_per_second(bytes))
    }

    /// Replaces what is known of the other replicas, when a new role begins.
    pub(super) fn set_replicas(&mut self, replicas: ReplicaRole) {
        self.life.assign(replicas.assigned());
        self.replicas = replicas;
    }

    /// Records which cache mark the topic has on disk, without which no write is cached. A
    /// mark alone never turns caching on. See `replicas/cache_marks.rs`.
    pub(super) fn set_marked(&mut self, marked: Option<CachingMode>) {
        self.caching = Caching::new(self.caching.wanted(), marked);
    }

    /// The facts about the log that [`ReplicaLife`] needs for its decisions.
    pub(super) fn log(&self, image: &CoreImage, key: PartitionKey) -> ReplicaLog {
        ReplicaLog {
            start: self.partition.log_start(),
            high_watermark: self.partition.high_watermark(),
            end: self.partition.log_end(),
            is_compacted: self.settings.cleanup_policy.compact,
            is_complete: image.is_complete(key),
            has_freed: self.has_freed(),
        }
    }

    /// The end of the records before the first hole.
    pub(super) fn intact_end(&mut self, image: &CoreImage, key: PartitionKey) -> Offset {
        let log = self.log(image, key);
        self.life.forget_settled_defects(&log);
        self.life.intact_end(log.end)
    }

    /// Whether the log lacks no record before its end.
    pub(super) fn is_whole(&mut self, image: &CoreImage, key: PartitionKey) -> bool {
        let log = self.log(image, key);
        self.life.is_whole(&log)
    }
}

/// All partitions of one core. Each is boxed, so that the table stays in the CPU's cache and grows
/// without moving the partitions.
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
        self.get(key).filter(|hosted| hosted.is_led())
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
        self.get_mut(key).filter(|hosted| hosted.is_led())
    }

    /// The number of partitions.
    pub(super) fn count(&self) -> usize {
        self.0.borrow().len()
    }

    /// The keys of all partitions.
    pub(super) fn keys(&self) -> Vec<PartitionKey> {
        self.0.borrow().keys().copied().collect()
    }

    /// The keys of the partitions that this core leads.
    pub(super) fn led_keys(&self) -> Vec<PartitionKey> {
        let all = self.0.borrow();
        let led = all.iter().filter(|(_, hosted)| hosted.is_led());
        led.map(|(key, _)| *key).collect()
    }

    /// Calls `visit` for each partition.
    pub(super) fn each(&self, mut visit: impl FnMut(PartitionKey, &HostedPartition)) {
        for (key, hosted) in self.0.borrow().iter() {
            visit(*key, hosted);
        }
    }

    /// A partition that this core leads. Fails if the client knows another leader epoch (KIP-320).
    pub(super) fn led_in_epoch(
        &self,
        key: PartitionKey,
        current_leader_epoch: i32,
    ) -> Result<Ref<'_, HostedPartition>, ErrorCode> {
        check_leader_epoch(self.led(key), current_leader_epoch)
    }
}

/// The logs that were found at the start and are not hosted yet, by partition and lane number.
pub(super) type RecoveredPartitions = FxHashMap<(PartitionKey, u16), RecoveredPartition>;

/// Returns the partition if it is here and has the leader epoch that the client knows (KIP-320). A
/// client that sends -1 accepts any epoch.
pub(super) fn check_leader_epoch(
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

/// The producer state that a recovered partition saved at its last flush. `None` if this build
/// cannot decode it.
pub fn saved_producers(found: &RecoveredPartition) -> Option<Producers> {
    let saved = found.producers.as_ref();
    Producers::decode(saved.map_or_default(|(_, bytes)| bytes.as_slice()))
}
