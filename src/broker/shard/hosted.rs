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
    /// The first epoch since which this core has led without a break, if it leads.
    led_since: LeaderEpoch,
    pub(super) partition: Partition,
    lane: Rc<Lane>,
    lane_number: u16,
    settings: Rc<TopicSettings>,
    /// What the topic requires of the schemas of its records, if anything.
    validation: Option<Rc<TopicValidation>>,
    /// Whether records may ask for their offsets.
    pub(super) conditions: ConditionMode,
    /// Whether the topic is one of the broker's own.
    is_internal: bool,
    /// Whether the topic takes the batches of producers, or those of a source.
    pub(super) mirror: HostedMirror,
    /// What is known of the replicas on other nodes.
    pub(super) replicas: ReplicaRole,
    /// Its state, and what its log may lack.
    pub(super) life: ReplicaLife,
    /// What the store has, if the topic is tiered. The copy of a move does not know.
    pub(super) tier: Option<Rc<TieredLog>>,
    /// Whether it should lead, but its log must first begin anew after the uploaded records.
    pub(super) is_behind_tier: bool,
    caching: Caching,
    /// Requests that wait for the partition to reach an offset.
    waiters: Rc<Waiters>,
    /// The queue of batches whose records are scanned, markers that wait, and what follows them.
    line: Rc<Line>,
    /// The topic's metrics, shared with its other partitions on this core.
    figures: Arc<TopicMetrics>,
    /// They begin with the leadership, so that catching up does not count.
    traffic: TrafficMarks,
}

impl HostedPartition {
    pub(super) fn is_led(&self) -> bool {
        matches!(self.role, Role::Leader(_))
            && !self.is_being_cut()
            && !self.is_behind_tier
            && self.may_lead()
    }

    /// Whether no other log must be compared with this one before it leads.
    pub(super) fn may_lead(&self) -> bool {
        match &self.replicas {
            ReplicaRole::None => true,
            ReplicaRole::Led(led) => self.is_proven() && !led.awaits_members,
            ReplicaRole::Followed(_) => self.is_proven(),
        }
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

    pub(super) fn is_being_cut(&self) -> bool {
        self.life.is_truncating()
    }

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
        self.traffic.note(self.lane.appended_bytes(key));
    }

    /// What producers have written in the last minutes. 0 unless this core leads.
    pub(super) fn bytes_per_second(&self, key: PartitionKey) -> u64 {
        let appended = self.is_led().then(|| self.lane.appended_bytes(key));
        appended.map_or(0, |bytes| self.traffic.bytes_per_second(bytes))
    }

    /// Begins a role with what is known of the other replicas then.
    pub(super) fn set_replicas(&mut self, replicas: ReplicaRole) {
        self.life.assign(replicas.assigned());
        self.replicas = replicas;
    }

    /// Follows the topic's mark on disk. A mark alone never turns caching on.
    pub(super) fn set_marked(&mut self, is_marked: bool) {
        self.caching = match (self.caching, is_marked) {
            (Caching::Off, _) => Caching::Off,
            (_, false) => Caching::Unmarked,
            (_, true) => Caching::On,
        };
    }

    /// The facts that the rules of a replica's life need.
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

    /// A partition that this core leads. Fails if the client knows another leader epoch (KIP-320).
    pub(super) fn led_in_epoch(
        &self,
        key: PartitionKey,
        current_leader_epoch: i32,
    ) -> Result<Ref<'_, HostedPartition>, ErrorCode> {
        in_epoch(self.led(key), current_leader_epoch)
    }
}

/// Partitions that were found in these lanes and do not belong to a known topic yet.
pub(super) type RecoveredPartitions = FxHashMap<(PartitionKey, u16), RecoveredPartition>;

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
pub fn saved_producers(found: &RecoveredPartition) -> Option<Producers> {
    let saved = found.producers.as_ref();
    Producers::decode(saved.map_or_default(|(_, bytes)| bytes.as_slice()))
}
