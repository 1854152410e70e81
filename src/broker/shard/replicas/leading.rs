//! What a leader does for its followers.

use std::rc::Rc;
use std::time::Duration;

use streambus_metadata::tables::{MirrorStep, TierHead};
use streambus_metadata::{NodeId, PartitionPlace};
use streambus_planted as planted;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::mirror::MirrorState;
use streambus_proto::partition::PartitionKey;
use streambus_rules::partition::log_check::LogCheck;
use streambus_rules::partition::majority::Slack;
use streambus_rules::partition::replicas::Replicas;
use streambus_rules::partition::{Overlap, Partition, compare, doubt_first_epoch};
use streambus_rules::throttle::Rates;
use streambus_shards::{Instant, now, sleep};
use streambus_storage::{Batches, StorageError};

use super::{Comparison, Content, LogChecks, Outbox, Positions, ReplicaRole, ReplicateRequest};
use crate::Messenger;
use crate::asks::{AppendRefusal, PassThrottle, THROTTLE_CORE};
use crate::hosted::{HostedPartition, Partitions};
use crate::image::CoreImage;
use crate::lease::NodeLease;
use crate::lifecycle::Lifecycle;
use crate::parts::BaseParts;
use crate::reader::{BatchRead, PartitionReader};
use crate::upkeep::InSyncKeeper;

/// How often a leader looks whether its followers agree. That happens once for each switch.
const LOOK_EVERY: Duration = Duration::from_millis(5);

/// The replicas of a partition that this core leads.
pub(crate) struct LeaderReplicas {
    pub(crate) replicas: Replicas<NodeId>,
    /// What followers with more records may have said.
    pub(super) check: LogCheck<NodeId>,
    /// The number of replicas, without those that a reassignment adds.
    pub(super) count: usize,
    /// A majority of them, if that commits.
    pub(super) majority: Option<usize>,
    /// Whether an election must still show that this log has all committed records.
    pub(crate) awaits_members: bool,
    pub(super) all_are_in_sync: bool,
    /// Whether consumers may read from followers. These then need each new high watermark at once.
    pub(super) followers_serve: bool,
    /// The end of the batches that can be sent. They need not be durable here yet: if this node
    /// loses them, it leads under another epoch, and the followers remove them.
    sendable_end: Offset,
    readers: Vec<Reader>,
}

/// The replicas of a partition without those that a reassignment adds, and a majority of them if
/// that commits.
pub(crate) type ReplicaCounts = (usize, Option<usize>);

/// A follower whose log has nothing that this one has not.
struct Reader {
    node: NodeId,
    outbox: Rc<Outbox>,
    /// The first offset that was not sent.
    next: Offset,
    /// Whether the partition is in the outbox, or waits to catch up.
    is_listed: bool,
    /// The positions that were sent last.
    last_sent: Option<Positions>,
}

impl Reader {
    fn list(&mut self, key: PartitionKey) {
        if !std::mem::replace(&mut self.is_listed, true) {
            self.outbox.push(key);
        }
    }
}

/// What a follower gets next.
pub enum NextRequest {
    /// This request, whose batches were in memory.
    Now(ReplicateRequest),
    /// What [`catch_up`] returns. That takes time, so other partitions go first.
    CatchUp,
    /// A catch-up of a replica that is throttled. Replicas that producers wait for go first.
    Throttled,
}

/// A part of the log that is read for a follower.
#[derive(Clone, Copy)]
struct Stretch {
    key: PartitionKey,
    leader_epoch: LeaderEpoch,
    from: Offset,
    until: Offset,
    follower: NodeId,
    /// Whether producers wait for this follower.
    is_awaited: bool,
}

impl Stretch {
    fn read(self, log: &PartitionReader, bytes_max: usize) -> BatchRead {
        // A lane does not know a partition that was never written.
        if self.from >= self.until {
            return BatchRead::Done(Ok(Batches {
                next_offset: self.from,
                ..Batches::default()
            }));
        }
        log.batches(self.from, bytes_max, self.until)
    }
}

/// A node that copies partitions, as it introduced itself on a connection.
#[derive(Debug, Clone, Copy)]
pub struct FollowingNode {
    /// The node.
    pub node: NodeId,
    /// The broker epoch of its latest start.
    pub broker_epoch: u64,
}

impl LeaderReplicas {
    /// The replicas at the begin of a leader epoch.
    pub(super) fn new(
        place: &PartitionPlace,
        (count, majority): ReplicaCounts,
        (log, head): (&Partition, TierHead),
        now: Duration,
    ) -> LeaderReplicas {
        let in_sync = (place.in_sync.clone(), place.partition_epoch);
        let replicas = Replicas::new(place.leader, in_sync, log.log_end(), now);
        let mut replicas = replicas.with_slack(slack_of(place));
        let mut awaits_members = replicas.has_slack();
        if planted::on("trust-the-isr") {
            awaits_members = false;
        }
        replicas.delete_before(head.log_start(log.log_start()));
        LeaderReplicas {
            replicas,
            check: LogCheck::default(),
            count,
            majority,
            awaits_members,
            all_are_in_sync: place.in_sync.len() == place.replicas.len(),
            followers_serve: false,
            sendable_end: log.durable_end(),
            readers: Vec::new(),
        }
    }

    /// The controller has decided another place with the same leader epoch.
    pub(crate) fn decided(&mut self, place: &PartitionPlace, counts: ReplicaCounts) {
        let stays = |node: NodeId| place.lane_on(node).is_some();
        self.readers.retain(|reader| stays(reader.node));
        self.replicas.keep(stays);
        self.replicas.decided(
            place.in_sync.clone(),
            place.partition_epoch,
            slack_of(place),
        );
        (self.count, self.majority) = counts;
        if self.majority.is_none() {
            self.replicas.want_slack(false);
        }
        self.all_are_in_sync = place.in_sync.len() == place.replicas.len();
    }

    pub(super) fn send_up_to(&mut self, key: PartitionKey, end: Offset) {
        self.sendable_end = self.sendable_end.max(end);
        for reader in self.readers.iter_mut().filter(|reader| reader.next < end) {
            reader.list(key);
        }
    }

    /// Replicas may have begun to count. Their batches must not wait for the throttle any longer.
    pub(crate) fn hurry(&self, key: PartitionKey) {
        for reader in &self.readers {
            if reader.is_listed && self.replicas.counts(reader.node) {
                reader.outbox.push(key);
            }
        }
    }

    pub(super) fn tell_positions(&mut self, key: PartitionKey, positions: Positions) {
        for reader in &mut self.readers {
            if reader.last_sent != Some(positions) {
                reader.list(key);
            }
        }
    }

    /// The empty log begins at a later offset. Each follower learns that with its next read.
    pub(super) fn restarted(&mut self, key: PartitionKey, start: Offset) {
        self.sendable_end = start;
        self.replicas.delete_before(start);
        for reader in &mut self.readers {
            reader.is_listed = false;
            reader.list(key);
        }
    }

    /// Whether a follower has found in this epoch that it has nothing that this log lacks.
    pub(super) fn is_read_by(&self, node: NodeId) -> bool {
        self.readers.iter().any(|reader| reader.node == node)
    }

    fn reader(&mut self, outbox: &Rc<Outbox>) -> Option<&mut Reader> {
        let mut readers = self.readers.iter_mut();
        readers.find(|reader| Rc::ptr_eq(&reader.outbox, outbox))
    }
}

fn slack_of(place: &PartitionPlace) -> Slack<NodeId> {
    match place.slack() {
        0 => Slack::NONE,
        slack => Slack::new(slack, !place.is_electing(), place.eligible_leaders.clone()),
    }
}

/// The replicas of a partition, if this core leads it under this epoch.
fn led(hosted: &mut HostedPartition, leader_epoch: LeaderEpoch) -> Option<&mut LeaderReplicas> {
    let is_current = hosted.partition.leader_epoch() == leader_epoch;
    match &mut hosted.replicas {
        ReplicaRole::Led(led) if is_current => Some(led),
        _ => None,
    }
}

/// Serves the followers of the partitions that this core leads.
pub struct LeaderSide {
    image: Rc<CoreImage>,
    partitions: Rc<Partitions>,
    lease: Rc<NodeLease>,
    lifecycle: Rc<Lifecycle>,
    in_sync: Rc<InSyncKeeper>,
    checks: Rc<LogChecks>,
}

impl LeaderSide {
    pub(crate) fn new(
        base: &BaseParts,
        in_sync: &Rc<InSyncKeeper>,
        checks: &Rc<LogChecks>,
    ) -> LeaderSide {
        LeaderSide {
            image: Rc::clone(&base.image),
            partitions: Rc::clone(&base.partitions),
            lease: Rc::clone(&base.lease),
            lifecycle: Rc::clone(&base.lifecycle),
            in_sync: Rc::clone(in_sync),
            checks: Rc::clone(checks),
        }
    }

    /// Compares a follower's log with this core's. If the follower may copy, the partition gets
    /// into the outbox. Otherwise returns what to tell it.
    pub fn compare(
        &self,
        outbox: &Rc<Outbox>,
        follower: FollowingNode,
        question: &Comparison,
    ) -> Option<ReplicateRequest> {
        let Comparison {
            key,
            leader_epoch,
            tail,
            committed,
        } = *question;
        let answer = |content| {
            Some(ReplicateRequest {
                key,
                leader_epoch,
                content,
            })
        };
        let has_replica = self.image.with(|image| {
            let place = image.topic_by_id(key.topic)?.partition(key.index)?;
            place
                .lane_on(follower.node)
                .filter(|_| follower.node != image.node())
        });
        if has_replica.is_none() || self.checks.holds_back(follower, question) {
            return answer(Content::NotLed);
        }
        let hosted = self.partitions.led_mut(key);
        let Some(mut hosted) = hosted.filter(|led| !self.awaits_cut(led, key)) else {
            return answer(Content::NotLed);
        };
        let log_start = hosted.partition.log_start();
        let log_end = hosted.partition.log_end();
        let mut history = hosted.epochs(key);
        let binding = committed.filter(|one| !self.image.may_be_dropped(key, one.tail.epoch));
        doubt_first_epoch(&mut history, log_start, binding.map(|one| one.tail.end));
        // The follower keeps what the leader has freed, so its last record must be the same.
        let is_unproven = || tail.epoch.is_some() && tail != hosted.tail_at(key, log_start);
        let needs_store = hosted.has_freed()
            && (tail.end < log_start || (tail.end == log_start && is_unproven()));
        let Some(led) = led(&mut hosted, leader_epoch) else {
            return answer(Content::NotLed);
        };
        match compare(tail, &history, (log_start, log_end)) {
            _ if needs_store => return answer(Content::Tiered(log_start)),
            Overlap::All => {}
            differs => return answer(Content::Differs(differs)),
        }
        assert!(tail.end <= log_end, "{key}: {tail:?} is within {log_end}");
        let FollowingNode { node, broker_epoch } = follower;
        let now = now().since_start();
        led.followers_serve |= self.image.with(|image| image.rack(node).is_some());
        led.replicas.joined(node, broker_epoch, log_end, now);
        for former in led.readers.extract_if(.., |reader| reader.node == node) {
            if !Rc::ptr_eq(&former.outbox, outbox) {
                former.outbox.replace(key, leader_epoch);
            }
        }
        led.readers.push(Reader {
            node,
            outbox: Rc::clone(outbox),
            next: tail.end.max(log_start),
            is_listed: true,
            last_sent: None,
        });
        outbox.push(key);
        self.in_sync.continue_reassignment(key);
        None
    }

    /// A follower reports that its log is durable from `start` to `end`.
    pub fn copied(
        &self,
        outbox: &Rc<Outbox>,
        key: PartitionKey,
        leader_epoch: LeaderEpoch,
        (start, end): (Offset, Offset),
    ) {
        let Some(mut hosted) = self.partitions.led_mut(key) else {
            return;
        };
        let ends = (
            hosted.partition.log_end(),
            hosted.partition.high_watermark(),
        );
        let Some(led) = led(&mut hosted, leader_epoch) else {
            return;
        };
        // A report counts only from the connection on which the logs were compared.
        let Some(reader) = led.reader(outbox).filter(|reader| end <= reader.next) else {
            return;
        };
        let node = reader.node;
        assert!(end <= ends.0, "{key} was sent up to {end} of {}", ends.0);
        if led.replicas.reported_start(node, start) {
            self.lifecycle.cluster_changed();
        }
        let may_join = led.replicas.reported(node, end, ends, now().since_start());
        hosted.look_at_replicas(key);
        if may_join || hosted.is_slack_due() {
            self.in_sync.look_at(key);
        }
    }

    /// The next batches of a partition in the outbox, about `bytes_max` bytes. If there are more,
    /// the partition gets into the outbox again. `None` if there is nothing to tell any more.
    pub fn next_request(
        &self,
        outbox: &Rc<Outbox>,
        key: PartitionKey,
        bytes_max: usize,
    ) -> Option<NextRequest> {
        let (stretch, log) = self.next_stretch(outbox, key)?;
        if self.throttle(stretch).is_some() {
            return Some(NextRequest::Throttled);
        }
        let BatchRead::Done(read) = stretch.read(&log, bytes_max) else {
            return Some(NextRequest::CatchUp);
        };
        self.request_for(outbox, stretch, read)
            .map(NextRequest::Now)
    }

    /// The rates that limit a read, if any does.
    fn throttle(&self, stretch: Stretch) -> Option<Rates> {
        if stretch.is_awaited || stretch.from >= stretch.until {
            return None;
        }
        self.image.with(|image| {
            let topic = image.topic_by_id(stretch.key.topic)?;
            let index = stretch.key.index;
            let rates = Rates {
                in_all: image.sending_rate(topic, index),
                to_follower: image.receiving_rate(topic, index, stretch.follower),
            };
            rates.in_all.or(rates.to_follower).map(|_| rates)
        })
    }

    fn next_stretch(
        &self,
        outbox: &Rc<Outbox>,
        key: PartitionKey,
    ) -> Option<(Stretch, PartitionReader)> {
        let mut hosted = self.partitions.led_mut(key)?;
        let leader_epoch = hosted.partition.leader_epoch();
        let led = led(&mut hosted, leader_epoch)?;
        let Reader {
            node, next: from, ..
        } = *led.reader(outbox)?;
        let stretch = Stretch {
            key,
            leader_epoch,
            from,
            until: led.sendable_end,
            follower: node,
            is_awaited: led.replicas.counts(node),
        };
        Some((stretch, hosted.reader(key)))
    }

    /// Moves a follower behind what was read for it. The result must be sent before any later one.
    fn request_for(
        &self,
        outbox: &Rc<Outbox>,
        stretch: Stretch,
        read: Result<Batches, StorageError>,
    ) -> Option<ReplicateRequest> {
        let Stretch {
            key,
            leader_epoch,
            from,
            until,
            ..
        } = stretch;
        let mut hosted = self.partitions.led_mut(key)?;
        let positions = hosted.positions();
        let local_start = hosted.partition.log_start();
        let log_end = hosted.partition.log_end();
        let led = led(&mut hosted, leader_epoch)?;
        let sendable_end = led.sendable_end;
        let epoch_start = led.replicas.epoch_start();
        // The follower may have compared the logs again during the read.
        let reader = led.reader(outbox).filter(|reader| reader.next == from)?;
        // After anything but batches, nothing more is sent until the follower compares again.
        let content = match read {
            Ok(batches) if batches.bufs.is_empty() && from < until => {
                tracing::error!(partition = %key, offset = from.0, "a follower can't copy a partition, because its last batches are missing");
                Content::NotLed
            }
            Ok(batches) => {
                let next = batches.next_offset;
                assert!(
                    (from..=log_end).contains(&next),
                    "{key} is read from {from} to {next} of {log_end}"
                );
                // The follower's `checked_batch` refuses batches that end at `from`.
                assert!(
                    next > from || batches.bufs.is_empty(),
                    "{key} repeats a batch before {from}"
                );
                reader.next = next;
                reader.last_sent = Some(positions);
                reader.is_listed = false;
                // After records of earlier epochs, an empty request tells the follower that it has
                // all of them.
                if reader.next < sendable_end || from < epoch_start.min(until) {
                    reader.list(key);
                }
                Content::Batches {
                    from,
                    positions,
                    batches: batches.bufs,
                }
            }
            Err(StorageError::OffsetOutOfRange { .. }) if from < local_start => {
                if positions.log_start < local_start {
                    Content::Tiered(local_start)
                } else {
                    Content::Differs(Overlap::Nothing(local_start))
                }
            }
            Err(failed) => {
                tracing::error!(partition = %key, offset = from.0, error = %failed, "a follower can't copy a partition, because it can't be read");
                Content::NotLed
            }
        };
        Some(ReplicateRequest {
            key,
            leader_epoch,
            content,
        })
    }

    /// Whether a leader has yet to cut its log. No follower may copy from it until then.
    fn awaits_cut(&self, led: &HostedPartition, key: PartitionKey) -> bool {
        let log_end = led.partition.log_end();
        match led.mirror.state {
            MirrorState::Switching => led.rewound(&self.image, key, log_end) < log_end,
            MirrorState::Cutting => self.image.with(|image| match MirrorStep::of(image, key) {
                Some(MirrorStep::Cutting(offset)) => *offset < log_end,
                _ => false,
            }),
            _ => false,
        }
    }

    /// Waits until the whole ISR has exactly the log of this leader. With `needs_all`, no other
    /// replica may have a record that the leader lacks either.
    pub(crate) async fn agreed(
        &self,
        key: PartitionKey,
        needs_all: bool,
        deadline: Instant,
    ) -> Result<(), AppendRefusal> {
        loop {
            let message = {
                let led = self
                    .partitions
                    .led(key)
                    .filter(|led| self.lease.may_append(led));
                let led = led.ok_or(ErrorCode::NotLeaderOrFollower)?;
                let unheard = self.uncompared(&led, key).filter(|_| needs_all);
                let name = || self.image.name_of(key);
                match unheard {
                    None if led.is_agreed() => return Ok(()),
                    _ if now() < deadline => None,
                    None => Some(format!("{} waits for enough replicas in sync", name())),
                    Some(node) => Some(format!(
                        "{} waits for its replica on node {}; start that node, or move the replica to another",
                        name(),
                        node.0
                    )),
                }
            };
            if let Some(message) = message {
                return Err(AppendRefusal::new(ErrorCode::RequestTimedOut, message));
            }
            sleep(LOOK_EVERY).await;
        }
    }

    /// A node whose replica has not compared its log with this leader's.
    fn uncompared(&self, hosted: &HostedPartition, key: PartitionKey) -> Option<NodeId> {
        let ReplicaRole::Led(led) = &hosted.replicas else {
            return None;
        };
        self.image.with(|image| {
            let place = image.topic_by_id(key.topic)?.partition(key.index)?;
            let mut nodes = place.replicas.iter().map(|replica| replica.node);
            nodes.find(|node| *node != image.node() && !led.is_read_by(*node))
        })
    }
}

/// As [`LeaderSide::next_request`], but waits for the disk and for the throttle.
pub async fn catch_up(
    messenger: &Messenger,
    leader: &LeaderSide,
    outbox: &Rc<Outbox>,
    key: PartitionKey,
    bytes_max: usize,
) -> Option<ReplicateRequest> {
    let (stretch, log) = leader.next_stretch(outbox, key)?;
    let read = match stretch.read(&log, bytes_max) {
        BatchRead::Done(read) => read,
        BatchRead::Slow(slow) => slow.finish_for_replica().await,
    };
    let bytes = read.as_ref().map_or(0, |batches| batches.bytes);
    while let Some(rates) = leader.throttle(leader.next_stretch(outbox, key)?.0) {
        let waiting = Box::new(PassThrottle {
            follower: stretch.follower,
            bytes,
            rates,
        });
        // The core ends only when the node stops.
        let passed = messenger.ask(THROTTLE_CORE, waiting).await.ok()?;
        let Err(pause) = passed else { break };
        sleep(pause).await;
    }
    leader.request_for(outbox, stretch, read)
}
