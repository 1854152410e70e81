//! The leader's side of replication: compares each follower's log with its own, picks the batches
//! to send, and records how far each follower has synced.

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

/// How often [`LeaderSide::await_agreement`] checks the followers. Only mirrors wait for that, and
/// rarely, so polling is cheap enough.
const AGREEMENT_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The replicas of a partition that this core leads.
pub(crate) struct LeaderReplicas {
    pub(crate) replicas: Replicas<NodeId>,
    /// The logs that followers have described, to decide whether one of them should lead instead.
    pub(super) check: LogCheck<NodeId>,
    /// The number of replicas, without those that a reassignment adds.
    pub(super) count: usize,
    /// The size of a majority of the replicas. `None` unless the topic uses majority commits.
    pub(super) majority: Option<usize>,
    /// Whether this new leader must still hear from enough replicas to know that it has all
    /// committed records. Only a partition with slack needs that.
    pub(crate) awaits_members: bool,
    pub(super) all_are_in_sync: bool,
    /// Whether consumers may fetch from followers, which then need each new high watermark at once.
    pub(super) followers_serve: bool,
    /// The end of the batches that can be sent. The batches need not be durable here yet: if this
    /// node loses them, it leads under another epoch, and the followers remove them.
    sendable_end: Offset,
    cursors: Vec<FollowerCursor>,
}

/// How many replicas a partition has, and how many of them commit a record.
#[derive(Clone, Copy)]
pub(crate) struct ReplicaCounts {
    /// The number of replicas, without those that a reassignment adds.
    pub(super) settled: usize,
    /// The size of a majority of the replicas. `None` unless the topic uses majority commits.
    pub(super) majority: Option<usize>,
}

/// How far the leader has sent its log to one follower. A follower gets a cursor once a comparison
/// has shown that the leader has all of the follower's records.
struct FollowerCursor {
    node: NodeId,
    /// The outbox of the connection on which the logs were compared.
    outbox: Rc<Outbox>,
    /// The first offset that was not sent.
    next: Offset,
    /// Whether the partition is in the outbox, or waits to catch up.
    is_queued: bool,
    /// The positions that were sent last.
    last_sent: Option<Positions>,
}

impl FollowerCursor {
    /// Puts the partition into the follower's outbox, unless it is queued already.
    fn enqueue(&mut self, key: PartitionKey) {
        if !self.is_queued {
            self.is_queued = true;
            self.outbox.push(key);
        }
    }
}

/// What a follower gets next.
pub enum NextRequest {
    /// This request, whose batches were in memory.
    Now(ReplicateRequest),
    /// The read is slow, so the caller sends other partitions first and then calls [`catch_up`].
    CatchUp,
    /// Like `CatchUp`, for a throttled replica. Replicas that producers wait for go first.
    Throttled,
}

/// A part of the log that is read for a follower.
#[derive(Clone, Copy)]
struct FollowerRead {
    key: PartitionKey,
    leader_epoch: LeaderEpoch,
    from: Offset,
    until: Offset,
    follower: NodeId,
    /// Whether the high watermark waits for this follower. Such a follower is never throttled.
    is_awaited: bool,
}

impl FollowerRead {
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
    /// The state at the start of a leader epoch.
    pub(super) fn new(
        place: &PartitionPlace,
        counts: ReplicaCounts,
        log: &Partition,
        head: TierHead,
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
            count: counts.settled,
            majority: counts.majority,
            awaits_members,
            all_are_in_sync: place.in_sync.len() == place.replicas.len(),
            followers_serve: false,
            sendable_end: log.durable_end(),
            cursors: Vec::new(),
        }
    }

    /// Applies a change of the replicas or the ISR within the same leader epoch.
    pub(crate) fn decided(&mut self, place: &PartitionPlace, counts: ReplicaCounts) {
        let stays = |node: NodeId| place.lane_on(node).is_some();
        self.cursors.retain(|cursor| stays(cursor.node));
        self.replicas.keep(stays);
        self.replicas.decided(
            place.in_sync.clone(),
            place.partition_epoch,
            slack_of(place),
        );
        self.count = counts.settled;
        self.majority = counts.majority;
        if self.majority.is_none() {
            self.replicas.want_slack(false);
        }
        self.all_are_in_sync = place.in_sync.len() == place.replicas.len();
    }

    /// Allows sending the batches before `end`, and queues the followers that lack them.
    pub(super) fn send_up_to(&mut self, key: PartitionKey, end: Offset) {
        self.sendable_end = self.sendable_end.max(end);
        for cursor in self.cursors.iter_mut().filter(|cursor| cursor.next < end) {
            cursor.enqueue(key);
        }
    }

    /// Queues the partition again for followers that the high watermark waits for. Such a follower
    /// may have been throttled until now, and its batches must not wait for the throttle any more.
    pub(crate) fn requeue_awaited_followers(&self, key: PartitionKey) {
        for cursor in &self.cursors {
            if cursor.is_queued && self.replicas.counts(cursor.node) {
                cursor.outbox.push(key);
            }
        }
    }

    /// Queues the followers that have not been sent these positions.
    pub(super) fn tell_positions(&mut self, key: PartitionKey, positions: Positions) {
        for cursor in &mut self.cursors {
            if cursor.last_sent != Some(positions) {
                cursor.enqueue(key);
            }
        }
    }

    /// Records that the empty log now begins at the later offset `start`. Each follower learns that
    /// from the next read for it.
    pub(super) fn note_log_restart(&mut self, key: PartitionKey, start: Offset) {
        self.sendable_end = start;
        self.replicas.delete_before(start);
        for cursor in &mut self.cursors {
            cursor.is_queued = false;
            cursor.enqueue(key);
        }
    }

    /// Whether a comparison in this leader epoch has shown that the leader has all of a follower's
    /// records.
    fn has_cursor_for(&self, node: NodeId) -> bool {
        self.cursors.iter().any(|cursor| cursor.node == node)
    }

    /// The cursor of the follower on the connection with this outbox.
    fn cursor(&mut self, outbox: &Rc<Outbox>) -> Option<&mut FollowerCursor> {
        let mut cursors = self.cursors.iter_mut();
        cursors.find(|cursor| Rc::ptr_eq(&cursor.outbox, outbox))
    }
}

fn slack_of(place: &PartitionPlace) -> Slack<NodeId> {
    match place.slack() {
        0 => Slack::NONE,
        slack => Slack::new(slack, !place.is_electing(), place.eligible_leaders.clone()),
    }
}

/// The replicas of a partition, if this core leads it under this epoch.
fn led_replicas(
    hosted: &mut HostedPartition,
    leader_epoch: LeaderEpoch,
) -> Option<&mut LeaderReplicas> {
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

    /// Compares a follower's log with the leader's. If the leader has all of the follower's
    /// records, queues the partition in `outbox` and returns `None`. Otherwise returns the reply.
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
        if has_replica.is_none() || self.checks.note_log_and_hold_back(follower, question) {
            return answer(Content::NotLed);
        }
        let hosted = self.partitions.led_mut(key);
        let Some(mut hosted) = hosted.filter(|led| !self.awaits_cut(led, key)) else {
            return answer(Content::NotLed);
        };
        let log_start = hosted.partition.log_start();
        let log_end = hosted.partition.log_end();
        let mut history = hosted.epochs(key);
        // The follower's committed records count only if no unclean election has given them up.
        let committed = committed.filter(|it| !self.image.may_be_dropped(key, it.tail.epoch));
        doubt_first_epoch(&mut history, log_start, committed.map(|it| it.tail.end));
        // The follower keeps records that the leader has moved to the object store. So if its log
        // ends at the leader's local start, the leader epoch of its last record must match.
        let tail_differs = || tail.epoch.is_some() && tail != hosted.tail_at(key, log_start);
        let needs_store = hosted.has_freed()
            && (tail.end < log_start || (tail.end == log_start && tail_differs()));
        let Some(led) = led_replicas(&mut hosted, leader_epoch) else {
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
        for former in led.cursors.extract_if(.., |cursor| cursor.node == node) {
            if !Rc::ptr_eq(&former.outbox, outbox) {
                former.outbox.replace(key, leader_epoch);
            }
        }
        led.cursors.push(FollowerCursor {
            node,
            outbox: Rc::clone(outbox),
            next: tail.end.max(log_start),
            is_queued: true,
            last_sent: None,
        });
        outbox.push(key);
        self.in_sync.continue_reassignment(key);
        None
    }

    /// Handles a follower's report that its log is durable from `start` to `end`. The report may
    /// advance the high watermark, or let the follower join the ISR.
    pub fn note_follower_progress(
        &self,
        outbox: &Rc<Outbox>,
        key: PartitionKey,
        leader_epoch: LeaderEpoch,
        start: Offset,
        end: Offset,
    ) {
        let Some(mut hosted) = self.partitions.led_mut(key) else {
            return;
        };
        let log_end = hosted.partition.log_end();
        let high_watermark = hosted.partition.high_watermark();
        let Some(led) = led_replicas(&mut hosted, leader_epoch) else {
            return;
        };
        // A report counts only from the connection on which the logs were compared.
        let Some(cursor) = led.cursor(outbox).filter(|cursor| end <= cursor.next) else {
            return;
        };
        let node = cursor.node;
        assert!(end <= log_end, "{key} was sent up to {end} of {log_end}");
        if led.replicas.reported_start(node, start) {
            self.lifecycle.cluster_changed();
        }
        let ends = (log_end, high_watermark);
        let may_join = led.replicas.reported(node, end, ends, now().since_start());
        hosted.update_high_watermark(key);
        if may_join || hosted.is_slack_due() {
            self.in_sync.schedule_check(key);
        }
    }

    /// Reads about `bytes_max` bytes of the next batches of a queued partition. If more remain, the
    /// partition is queued again. `None` if this core no longer serves it on this connection.
    pub fn next_request(
        &self,
        outbox: &Rc<Outbox>,
        key: PartitionKey,
        bytes_max: usize,
    ) -> Option<NextRequest> {
        let (planned, log) = self.plan_read(outbox, key)?;
        if self.throttle_rates(planned).is_some() {
            return Some(NextRequest::Throttled);
        }
        let BatchRead::Done(read) = planned.read(&log, bytes_max) else {
            return Some(NextRequest::CatchUp);
        };
        self.request_for(outbox, planned, read)
            .map(NextRequest::Now)
    }

    /// The replication throttles that apply to a read. `None` if the read is not throttled.
    fn throttle_rates(&self, planned: FollowerRead) -> Option<Rates> {
        if planned.is_awaited || planned.from >= planned.until {
            return None;
        }
        self.image.with(|image| {
            let topic = image.topic_by_id(planned.key.topic)?;
            let index = planned.key.index;
            let rates = Rates {
                in_all: image.sending_rate(topic, index),
                to_follower: image.receiving_rate(topic, index, planned.follower),
            };
            rates.in_all.or(rates.to_follower).map(|_| rates)
        })
    }

    /// The offsets that the follower on this connection needs next, and a reader for them.
    fn plan_read(
        &self,
        outbox: &Rc<Outbox>,
        key: PartitionKey,
    ) -> Option<(FollowerRead, PartitionReader)> {
        let mut hosted = self.partitions.led_mut(key)?;
        let leader_epoch = hosted.partition.leader_epoch();
        let led = led_replicas(&mut hosted, leader_epoch)?;
        let FollowerCursor {
            node, next: from, ..
        } = *led.cursor(outbox)?;
        let planned = FollowerRead {
            key,
            leader_epoch,
            from,
            until: led.sendable_end,
            follower: node,
            is_awaited: led.replicas.counts(node),
        };
        Some((planned, hosted.reader(key)))
    }

    /// Builds the request for the result of a read, and advances the follower's cursor past it. The
    /// caller must send the request before any later one of the partition.
    fn request_for(
        &self,
        outbox: &Rc<Outbox>,
        planned: FollowerRead,
        read: Result<Batches, StorageError>,
    ) -> Option<ReplicateRequest> {
        let FollowerRead {
            key,
            leader_epoch,
            from,
            until,
            ..
        } = planned;
        let mut hosted = self.partitions.led_mut(key)?;
        let positions = hosted.positions();
        let local_start = hosted.partition.log_start();
        let log_end = hosted.partition.log_end();
        let led = led_replicas(&mut hosted, leader_epoch)?;
        let sendable_end = led.sendable_end;
        let epoch_start = led.replicas.epoch_start();
        // The follower may have compared the logs again during the read.
        let cursor = led.cursor(outbox).filter(|cursor| cursor.next == from)?;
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
                // The follower's `split_checked_batch` refuses batches that end at `from`.
                assert!(
                    next > from || batches.bufs.is_empty(),
                    "{key} repeats a batch before {from}"
                );
                cursor.next = next;
                cursor.last_sent = Some(positions);
                cursor.is_queued = false;
                // Records of earlier leader epochs are followed by another request, even an empty
                // one. An empty request tells the follower that it has caught up.
                if cursor.next < sendable_end || from < epoch_start.min(until) {
                    cursor.enqueue(key);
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

    /// Whether the leader of a mirror has yet to truncate its log. Followers must wait until then.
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

    /// Waits until the whole ISR has exactly this leader's log. With `needs_all`, also waits until
    /// the replicas outside the ISR have shown that they have no record that the leader lacks.
    pub(crate) async fn await_agreement(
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
                let uncompared = self.uncompared_follower(&led, key).filter(|_| needs_all);
                let name = || self.image.name_of(key);
                match uncompared {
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
            sleep(AGREEMENT_POLL_INTERVAL).await;
        }
    }

    /// A node whose replica has not compared its log with this leader's.
    fn uncompared_follower(&self, hosted: &HostedPartition, key: PartitionKey) -> Option<NodeId> {
        let ReplicaRole::Led(led) = &hosted.replicas else {
            return None;
        };
        self.image.with(|image| {
            let place = image.topic_by_id(key.topic)?.partition(key.index)?;
            let mut nodes = place.replicas.iter().map(|replica| replica.node);
            nodes.find(|node| *node != image.node() && !led.has_cursor_for(*node))
        })
    }
}

/// Like [`LeaderSide::next_request`], but waits for the disk and for the replication throttle.
pub async fn catch_up(
    messenger: &Messenger,
    leader: &LeaderSide,
    outbox: &Rc<Outbox>,
    key: PartitionKey,
    bytes_max: usize,
) -> Option<ReplicateRequest> {
    let (planned, log) = leader.plan_read(outbox, key)?;
    let read = match planned.read(&log, bytes_max) {
        BatchRead::Done(read) => read,
        BatchRead::Slow(slow) => slow.finish_for_replica().await,
    };
    let bytes = read.as_ref().map_or(0, |batches| batches.bytes);
    while let Some(rates) = leader.throttle_rates(leader.plan_read(outbox, key)?.0) {
        let waiting = Box::new(PassThrottle {
            follower: planned.follower,
            bytes,
            rates,
        });
        // The ask fails only if the throttle's core has ended, which means that the node stops.
        let passed = messenger.ask(THROTTLE_CORE, waiting).await.ok()?;
        let Err(pause) = passed else { break };
        sleep(pause).await;
    }
    leader.request_for(outbox, planned, read)
}
