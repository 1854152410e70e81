//! The follower's side of replication: appends the leader's batches, reports its progress, and
//! truncates where the logs diverge. [`streambus_rules::partition::life`] makes the decisions.

mod committed;
mod recopy;
mod tiered;

use std::cell::RefMut;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use streambus_planted as planted;
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::partition::PartitionKey;
use streambus_proto::records::{BatchView, Batches, EndTransactionMarker, RecordsError};
use streambus_rules::partition::life::{
    Divergence, FetchAction, FetchStep, ReplicaState, SentBatches, Truncation,
};
use streambus_rules::partition::{Overlap, first_foreign};
use streambus_shards::{Buf, sleep, spawn, yield_if_needed};
use streambus_storage::{AppendError, Lane};
use streambus_telemetry::CoreMetrics;

use super::{
    Comparison, Content, LogCuts, OFFSET_MAX, Outbox, Positions, ReplicaRole, ReplicateAck,
    ReplicateRequest, SecondLogs, SideLog, Source,
};
use crate::hosted::{HostedPartition, Partitions};
use crate::image::CoreImage;
use crate::parts::BaseParts;
use crate::producers::KnownProducers;
use crate::upkeep::Space;

/// How long a follower waits after a failure before it asks the leader again.
const SHORT_BACKOFF: Duration = Duration::from_millis(50);
/// The wait after a failure that will last: the disk is full or slow, or the follower refuses to
/// truncate committed records. Each attempt makes the leader send batches, so attempts are costly.
const LONG_BACKOFF: Duration = Duration::from_secs(1);

/// A partition that this core copies from another node.
pub struct FollowerReplica {
    /// The outbox of the connection to the leader.
    source: Rc<Outbox>,
    /// Whether the partition is in the outbox.
    is_queued: bool,
    /// The leader's log start and high watermark, as last received.
    pub(super) leader: Positions,
    /// Whether a new log start is being written.
    is_moving_start: bool,
    /// Whether the follower has refused to truncate committed records that the leader lacks.
    has_refused_cut: bool,
}

impl FollowerReplica {
    pub(super) fn new(source: Rc<Outbox>) -> FollowerReplica {
        FollowerReplica {
            source,
            is_queued: false,
            leader: Positions::default(),
            is_moving_start: false,
            has_refused_cut: false,
        }
    }

    /// Queues the partition for a message to the leader, unless it is queued already.
    pub(super) fn enqueue(&mut self, key: PartitionKey) {
        if !self.is_queued {
            self.is_queued = true;
            self.source.push(key);
        }
    }
}

/// Schedules a new comparison of a follower's log with the leader's.
fn compare_again(hosted: &mut HostedPartition, key: PartitionKey) {
    hosted.life.go_to(FetchStep::MustCompare);
    hosted.tell_replicas(key);
}

/// The follower's state, if the partition follows this source under this leader epoch, and is not
/// being truncated.
fn follower_state<'a>(
    hosted: &'a mut HostedPartition,
    source: &Rc<Outbox>,
    leader_epoch: LeaderEpoch,
) -> Option<&'a mut FollowerReplica> {
    let is_current = hosted.partition.leader_epoch() == leader_epoch && !hosted.is_being_cut();
    match &mut hosted.replicas {
        ReplicaRole::Followed(followed) if is_current && Rc::ptr_eq(&followed.source, source) => {
            Some(followed)
        }
        _ => None,
    }
}

/// Splits the first batch off the bytes that a leader has sent, and verifies it. The checksum does
/// not cover the base offset and the leader epoch, so those are checked against the request's.
fn split_checked_batch(
    bytes: &[u8],
    from: Offset,
    leader_epoch: LeaderEpoch,
) -> Result<(BatchView<'_>, &[u8]), RecordsError> {
    let (batch, rest) = BatchView::split_first(bytes)?;
    batch.verify()?;
    if !(0..OFFSET_MAX).contains(&batch.base_offset().0) || batch.next_offset() <= from {
        return Err(RecordsError::Invalid("offset out of range"));
    }
    if batch.partition_leader_epoch() > leader_epoch {
        return Err(RecordsError::Invalid("leader epoch of the future"));
    }
    Ok((batch, rest))
}

/// Whether the batches have a record for every `committed` offset, without gaps from compaction.
/// The last batch must be of the leader's own epoch, because only that shows that the leader's high
/// watermark is current.
fn has_every_record(parts: &[Buf], leader_epoch: LeaderEpoch, committed: Range<Offset>) -> bool {
    // A request without batches also counts: only a follower with the whole log gets one.
    let mut next = committed.start;
    let mut is_current = true;
    for batch in parts.iter().flat_map(|part| Batches::new(part)) {
        let Ok(batch) = batch else { return false };
        let end = Offset(next.0.saturating_add(batch.record_count().into()));
        if batch.verify().is_err() || batch.base_offset() != next || batch.next_offset() != end {
            return false;
        }
        next = end;
        is_current = batch.partition_leader_epoch() == leader_epoch;
    }
    is_current && next >= committed.end
}

/// The result of an attempt to append a batch of the leader.
enum ReplicateOutcome {
    Appended,
    /// The replica no longer takes batches from this source, as after a change of the leader.
    NotFollowing,
    Refused(AppendError),
    /// The lane takes no batches now. Try again when it has room.
    Full(Rc<Lane>),
}

/// Copies the partitions that this core follows.
pub struct FollowerSide {
    image: Rc<CoreImage>,
    partitions: Rc<Partitions>,
    space: Rc<Space>,
    metrics: Rc<CoreMetrics>,
    producers: Rc<KnownProducers>,
    cuts: Rc<LogCuts>,
    second_logs: Rc<SecondLogs>,
    /// Whether the partitions are the copies of moves between lanes.
    is_for_moves: bool,
}

impl FollowerSide {
    pub(crate) fn of_replicas(
        base: &BaseParts,
        producers: &Rc<KnownProducers>,
        cuts: &Rc<LogCuts>,
        second_logs: &Rc<SecondLogs>,
    ) -> FollowerSide {
        FollowerSide {
            image: Rc::clone(&base.image),
            partitions: Rc::clone(&base.partitions),
            space: Rc::clone(&base.space),
            metrics: Rc::clone(&base.metrics),
            producers: Rc::clone(producers),
            cuts: Rc::clone(cuts),
            second_logs: Rc::clone(second_logs),
            is_for_moves: false,
        }
    }

    pub(crate) fn of_moves(
        base: &BaseParts,
        producers: &Rc<KnownProducers>,
        cuts: &Rc<LogCuts>,
    ) -> FollowerSide {
        // The copy of a move is simply truncated, so it never has a second log.
        let unused = Rc::new(SecondLogs::new(base));
        FollowerSide {
            is_for_moves: true,
            ..FollowerSide::of_replicas(base, producers, cuts, &unused)
        }
    }

    /// Schedules a log comparison for each partition that follows this source. Call this for each
    /// new connection. Returns whether there is such a partition.
    pub async fn begin_again(self: &Rc<Self>, source: &Source) -> bool {
        source.outbox.take();
        let mut follows_any = false;
        for key in self.partitions.keys() {
            if let Some(mut hosted) = self.partitions.get_mut(key)
                && let ReplicaRole::Followed(followed) = &mut hosted.replicas
                && Rc::ptr_eq(&followed.source, &source.outbox)
            {
                follows_any = true;
                followed.is_queued = false;
                compare_again(&mut hosted, key);
            }
            if planted::on("truncate-to-the-high-watermark") {
                self.cut_to_high_watermark(source, key);
            }
            yield_if_needed().await;
        }
        follows_any
    }

    /// Truncates to the high watermark, as Kafka did before KIP-101. Only a planted bug calls this.
    fn cut_to_high_watermark(self: &Rc<Self>, source: &Source, key: PartitionKey) {
        let hosted = self.partitions.get(key);
        let known = hosted.map(|one| (one.role().epoch(), one.partition.high_watermark()));
        if let Some((epoch, end)) = known {
            self.handle_divergence(source, key, epoch, Overlap::Until { epoch, end });
        }
    }

    /// Builds the message to the leader for a queued partition: a report of progress, or a request
    /// to compare logs. `None` if there is nothing to send.
    pub fn next_ack(self: &Rc<Self>, source: &Source, key: PartitionKey) -> Option<ReplicateAck> {
        let mut hosted = self.partitions.get_mut(key)?;
        self.follow_log_start(&mut hosted, key);
        let leader_epoch = hosted.partition.leader_epoch();
        let end = hosted.partition.log_end();
        let accepted_end = hosted.partition.accepted_end();
        let start = hosted.partition.log_start();
        let followed = follower_state(&mut hosted, &source.outbox, leader_epoch)?;
        followed.is_queued = false;
        let (tail, committed) = match hosted.life.state() {
            ReplicaState::Follower(FetchStep::Fetching) => {
                let offsets = (start, accepted_end);
                return Some(ReplicateAck::Durable(key, leader_epoch, offsets));
            }
            ReplicaState::Follower(FetchStep::MustCompare) => (
                hosted.tail_at(key, end),
                self.committed_log(&mut hosted, key),
            ),
            // The second log does not count for commits yet, so its progress is not reported.
            ReplicaState::Recopying(FetchStep::MustCompare, truncation) => {
                (recopy::second_log_tail(&hosted, key, truncation), None)
            }
            _ => return None,
        };
        hosted.life.go_to(FetchStep::Comparing);
        Some(ReplicateAck::Compare(Comparison {
            key,
            leader_epoch,
            tail,
            committed,
        }))
    }

    /// Handles one request of a leader. Waits while the lane is full.
    ///
    /// # Errors
    /// If a batch is damaged. The connection must be closed then.
    pub async fn follow(
        self: &Rc<Self>,
        source: &Source,
        request: ReplicateRequest,
    ) -> Result<(), RecordsError> {
        let ReplicateRequest {
            key,
            leader_epoch,
            content,
        } = request;
        match content {
            Content::Batches {
                from,
                positions,
                batches,
            } => {
                let parts = batches.iter().filter(|bytes| !bytes.is_empty());
                let mut parts = parts.map(|bytes| &**bytes);
                // Takes the next batch from the rest of the current part, or from the next part.
                let mut next_batch = |rest| {
                    let bytes = Some(rest).filter(|rest: &&[u8]| !rest.is_empty());
                    let bytes = bytes.or_else(|| parts.next());
                    let checked = bytes.map(|bytes| split_checked_batch(bytes, from, leader_epoch));
                    checked.transpose()
                };
                let mut next = next_batch(&[])?;
                // A log may start within a batch, so the first batch may begin before `from`.
                let base = match &next {
                    Some((first, _)) => first.base_offset().min(from),
                    None => from,
                };
                let sent = SentBatches {
                    from,
                    base,
                    leader_start: positions.log_start,
                };
                let is_gapless =
                    || has_every_record(&batches, leader_epoch, from..positions.high_watermark);
                let action = self.action_for_batches(source, key, leader_epoch, sent, is_gapless);
                if !self.apply_action(source, key, leader_epoch, action) {
                    return Ok(());
                }
                // Apply the positions before the batches. On a full disk the append fails, and only
                // the new log start frees space.
                if let Some(mut hosted) = self.partitions.get_mut(key)
                    && hosted.is_replicating()
                    && let Some(followed) =
                        follower_state(&mut hosted, &source.outbox, leader_epoch)
                {
                    followed.leader = positions;
                    hosted.update_high_watermark(key);
                    self.follow_log_start(&mut hosted, key);
                }
                // A request without batches means that the follower has the leader's whole log.
                let mut is_caught_up = true;
                while let Some((batch, rest)) = next {
                    let copying = self.replicate_batch(source, key, leader_epoch, &batch);
                    if !copying.await? {
                        return Ok(());
                    }
                    is_caught_up = batch.partition_leader_epoch() == leader_epoch
                        && batch.next_offset() >= positions.high_watermark;
                    yield_if_needed().await;
                    next = next_batch(rest)?;
                }
                if is_caught_up {
                    self.note_caught_up(source, key, leader_epoch);
                }
            }
            Content::Differs(common) => self.handle_divergence(source, key, leader_epoch, common),
            Content::Tiered(start) => self.begin_after_tier(source, key, leader_epoch, start),
            Content::NotLed => self.back_off(source, key, leader_epoch),
        }
        Ok(())
    }

    /// Decides what to do with a leader's batches. `is_gapless` says whether the batches have every
    /// record from `sent.from` up to the leader's high watermark.
    fn action_for_batches(
        &self,
        source: &Source,
        key: PartitionKey,
        leader_epoch: LeaderEpoch,
        sent: SentBatches,
        is_gapless: impl FnOnce() -> bool,
    ) -> FetchAction {
        let Some(mut hosted) = self.followed_by(source, key, leader_epoch) else {
            return FetchAction::Ignore;
        };
        match hosted.life.state() {
            ReplicaState::Follower(FetchStep::Fetching) => {
                let log_end = hosted.partition.log_end();
                hosted.life.on_next_batches(log_end, sent)
            }
            ReplicaState::Follower(FetchStep::Comparing) => {
                let log = hosted.log(&self.image, key);
                let others = self.other_copies(&hosted, key);
                hosted.life.on_first_batches(&log, others, sent, is_gapless)
            }
            ReplicaState::Recopying(..) => {
                let second = hosted.lane().ends(SideLog::Second.of(key));
                let second_end = second.map(|ends| ends.end);
                hosted.life.on_recopied_batches(second_end, sent)
            }
            _ => FetchAction::Ignore,
        }
    }

    /// Does what the rules have decided. Returns whether the leader's batches are to be appended.
    fn apply_action(
        self: &Rc<Self>,
        source: &Source,
        key: PartitionKey,
        leader_epoch: LeaderEpoch,
        action: FetchAction,
    ) -> bool {
        let hosted = || self.partitions.get_mut(key).expect("it has just decided");
        match action {
            FetchAction::Append => return true,
            FetchAction::AppendFirst => {
                // The leader needs to know what is durable here already.
                hosted().tell_replicas(key);
                return true;
            }
            FetchAction::Truncate(truncation, cause) => {
                let mut hosted = hosted();
                let log_end = hosted.partition.log_end().0;
                tracing::info!(partition = %key, ?truncation, log_end, cause = cause.as_str(), "truncating a replica");
                self.cuts.cut_as_follower(&mut hosted, key, truncation);
            }
            FetchAction::Recopy(truncation, cause) => {
                let has_begun = self.begin_recopy(&mut hosted(), key, truncation);
                if has_begun {
                    tracing::info!(partition = %key, ?truncation, cause = cause.as_str(), "copying a replica again; its old log stays meanwhile");
                    hosted().tell_replicas(key);
                } else {
                    self.back_off(source, key, leader_epoch);
                }
            }
            FetchAction::KeepCommitted | FetchAction::BackOff => {
                self.back_off(source, key, leader_epoch);
            }
            FetchAction::Ignore => {}
        }
        false
    }

    /// Records that the follower has every record that was committed when the leader sent the last
    /// batches. That proves the follower's log, or completes its second log.
    fn note_caught_up(self: &Rc<Self>, source: &Source, key: PartitionKey, epoch: LeaderEpoch) {
        let Some(mut hosted) = self.followed_by(source, key, epoch) else {
            return;
        };
        match hosted.life.state() {
            ReplicaState::Follower(_) => hosted.life.prove(),
            ReplicaState::Recopying(FetchStep::Fetching, truncation) => {
                let is_finished = self.finish_recopy(&mut hosted, key, truncation);
                drop(hosted);
                if !is_finished {
                    self.back_off(source, key, epoch);
                }
            }
            _ => {}
        }
    }

    /// The partition, if [`follower_state`] finds that it follows this source in this leader epoch.
    fn followed_by(
        &self,
        source: &Source,
        key: PartitionKey,
        leader_epoch: LeaderEpoch,
    ) -> Option<RefMut<'_, HostedPartition>> {
        let mut hosted = self.partitions.get_mut(key)?;
        follower_state(&mut hosted, &source.outbox, leader_epoch)?;
        Some(hosted)
    }

    /// Backs off, and then compares the logs again. The leader's batches are ignored meanwhile.
    fn back_off(self: &Rc<Self>, source: &Source, key: PartitionKey, leader_epoch: LeaderEpoch) {
        let follower = Rc::clone(self);
        let outbox = Rc::clone(&source.outbox);
        let mut will_last = self
            .partitions
            .get(key)
            .is_some_and(|it| self.lacks_space(&it, key) || self.space.refuses_waits(it.lane()));
        if let Some(mut hosted) = self.partitions.get_mut(key)
            && let Some(followed) = follower_state(&mut hosted, &outbox, leader_epoch)
        {
            will_last |= followed.has_refused_cut || self.second_logs.is_waiting(key);
            hosted.life.go_to(FetchStep::BackingOff);
        }
        let backoff = if will_last {
            LONG_BACKOFF
        } else {
            SHORT_BACKOFF
        };
        spawn(async move {
            sleep(backoff).await;
            // A new connection may have ended the pause.
            if let Some(mut hosted) = follower.partitions.get_mut(key)
                && follower_state(&mut hosted, &outbox, leader_epoch).is_some()
                && hosted.life.step() == Some(FetchStep::BackingOff)
            {
                compare_again(&mut hosted, key);
            }
        })
        .detach();
    }

    /// Appends a batch, and waits while the lane is full. Returns whether the batch was appended.
    /// If not, the caller must drop the rest of the request.
    async fn replicate_batch(
        self: &Rc<Self>,
        source: &Source,
        key: PartitionKey,
        leader_epoch: LeaderEpoch,
        batch: &BatchView<'_>,
    ) -> Result<bool, RecordsError> {
        let is_control = batch.attributes().is_control();
        let marker = is_control.then(|| EndTransactionMarker::of_batch(batch));
        let marker = marker.transpose()?.flatten();
        loop {
            match self.try_replicate(source, key, leader_epoch, batch, marker) {
                ReplicateOutcome::Appended => return Ok(true),
                ReplicateOutcome::NotFollowing => return Ok(false),
                ReplicateOutcome::Refused(refused) => {
                    // A full or failed disk is logged where it is detected. `Failed` is also the
                    // result for a lane that was closed because the node stops.
                    if !matches!(refused, AppendError::NoSpace | AppendError::Failed) {
                        tracing::warn!(partition = %key, error = %refused, "a batch of the leader was not copied; comparing the logs again");
                    }
                    self.back_off(source, key, leader_epoch);
                    return Ok(false);
                }
                ReplicateOutcome::Full(lane) => {
                    // This wait can give up, because it also holds up the connection's partitions
                    // on other disks.
                    if self.space.wait_for_room(&lane).await.is_err() {
                        self.back_off(source, key, leader_epoch);
                        return Ok(false);
                    }
                }
            }
        }
    }

    /// Makes one attempt to append a batch. `marker` is the batch's transaction marker, if any.
    fn try_replicate(
        self: &Rc<Self>,
        source: &Source,
        key: PartitionKey,
        leader_epoch: LeaderEpoch,
        batch: &BatchView<'_>,
        marker: Option<EndTransactionMarker>,
    ) -> ReplicateOutcome {
        let Some(mut hosted) = self.followed_by(source, key, leader_epoch) else {
            return ReplicateOutcome::NotFollowing;
        };
        match hosted.life.state() {
            ReplicaState::Follower(FetchStep::Fetching) => {}
            ReplicaState::Recopying(FetchStep::Fetching, _) => {
                return self.append_to_second_log(&mut hosted, key, batch);
            }
            _ => return ReplicateOutcome::NotFollowing,
        }
        assert!(!hosted.is_led(), "{key} has two writers");
        if planted::on("followers-judge-writers")
            && hosted.conditions.is_on()
            && batch.producer_id().is_none()
        {
            return ReplicateOutcome::NotFollowing;
        }
        // No producer waits for a replica outside the ISR, so it does not get the last free space.
        let appended = if self.lacks_space(&hosted, key) && !self.image.is_in_sync(key) {
            Err(AppendError::NoSpace)
        } else {
            hosted.lane().append_replica(key, batch)
        };
        let start = hosted.partition.log_start();
        let end = hosted.partition.log_end();
        let stored = match appended {
            Ok(ends) => ends,
            // This happens after an unclean election. An empty log names no leader epoch in a
            // comparison, but the lane remembers the epoch of its last record. Reset the log.
            Err(AppendError::EpochGoesBack { .. }) if start == end => {
                self.cuts
                    .cut_as_follower(&mut hosted, key, Truncation::Fully(start));
                return ReplicateOutcome::NotFollowing;
            }
            Err(AppendError::Full) => return ReplicateOutcome::Full(Rc::clone(hosted.lane())),
            Err(refused) => return ReplicateOutcome::Refused(refused),
        };
        let header = batch.header();
        let at_ms = self.producers.time_of_copy(&header);
        let is_new_producer = hosted.partition.copied(&header, marker, at_ms);
        // The leader learns the partition's end, so the lane must have every record before it.
        assert_eq!(
            stored.end,
            hosted.partition.log_end(),
            "{key} ends elsewhere in its lane"
        );
        if hosted.caching().is_on() {
            hosted.cache_newest(key, end, header.leader_epoch, batch);
            if hosted.partition.accepted_end() > end {
                hosted.tell_replicas(key);
            }
        }
        if planted::on("report-before-durable") {
            hosted.durable(key, batch.next_offset());
            hosted.tell_replicas(key);
        }
        if let Some(producer) = batch.producer_id().filter(|_| is_new_producer) {
            self.producers.entered(key, producer, at_ms);
            drop(hosted);
            self.producers.enforce_memory_limit();
        }
        ReplicateOutcome::Appended
    }

    /// Begins to move the log start to the leader's, if the records before it are committed here.
    /// Batches are copied meanwhile.
    fn follow_log_start(self: &Rc<Self>, hosted: &mut HostedPartition, key: PartitionKey) {
        let ReplicaRole::Followed(followed) = &mut hosted.replicas else {
            return;
        };
        let partition = &hosted.partition;
        let to = followed.leader.log_start;
        if followed.is_moving_start
            || to <= partition.log_start()
            || to > partition.high_watermark().min(partition.durable_end())
        {
            return;
        }
        followed.is_moving_start = true;
        spawn(Rc::clone(self).move_log_start(key, to)).detach();
    }

    async fn move_log_start(self: Rc<Self>, key: PartitionKey, to: Offset) {
        let lane = self
            .partitions
            .get(key)
            .map(|hosted| Rc::clone(hosted.lane()));
        let Some(lane) = lane else { return };
        if let Err(failed) = lane.set_log_start(key, to).await {
            tracing::warn!(partition = %key, error = %failed, "the log start did not move");
            return;
        }
        if let Some(mut hosted) = self.partitions.get_mut(key) {
            // This fails if the log was truncated meanwhile. The leader then sends its start again.
            let _ = hosted.partition.advance_log_start(to);
            if let ReplicaRole::Followed(followed) = &mut hosted.replicas {
                followed.is_moving_start = false;
                followed.enqueue(key);
            }
        }
    }

    /// Handles the leader's reply that the logs diverge. Usually the follower truncates the records
    /// that the leader lacks, and compares again. The replica is out of service meanwhile.
    fn handle_divergence(
        self: &Rc<Self>,
        source: &Source,
        key: PartitionKey,
        leader_epoch: LeaderEpoch,
        common: Overlap,
    ) {
        let Some(mut hosted) = self.followed_by(source, key, leader_epoch) else {
            return;
        };
        let action = if let ReplicaState::Recopying(step, _) = hosted.life.state() {
            match step {
                FetchStep::Comparing | FetchStep::Fetching => {
                    self.handle_recopy_divergence(&mut hosted, key, common)
                }
                FetchStep::MustCompare | FetchStep::BackingOff => FetchAction::Ignore,
            }
        } else {
            self.action_for_divergence(&mut hosted, key, common)
        };
        drop(hosted);
        self.apply_action(source, key, leader_epoch, action);
    }

    /// Decides what to do about a log that has only the part `common` in common with the leader's.
    fn action_for_divergence(
        &self,
        hosted: &mut HostedPartition,
        key: PartitionKey,
        common: Overlap,
    ) -> FetchAction {
        let log = hosted.log(&self.image, key);
        let (truncation, lacks_from) = match common {
            Overlap::All => return FetchAction::BackOff,
            // Retention has removed what is before the leader's start.
            Overlap::Nothing(start) => (Truncation::Fully(start), start),
            Overlap::Until { epoch, end } => {
                let first = first_foreign((epoch, end), &hosted.epochs(key), log.end);
                if first >= log.end {
                    tracing::warn!(partition = %key, "the leader finds records that it does not have, but there are none");
                    return FetchAction::BackOff;
                }
                // A compacted log may have lost all records of an epoch. They are copied again.
                let lacks_from = if log.is_compacted { end } else { first };
                (Truncation::To(first), lacks_from)
            }
        };
        let divergence = Divergence {
            truncation,
            lacks_from,
            kept_until: self.kept_until(hosted, key),
            compacted_until: self.compacted_until(hosted, key),
        };
        let others = self.other_copies(hosted, key);
        let action = hosted.life.on_divergence(&log, others, divergence);
        if action == FetchAction::KeepCommitted
            && let ReplicaRole::Followed(followed) = &mut hosted.replicas
            && !followed.has_refused_cut
        {
            followed.has_refused_cut = true;
            self.log_refused_cut(key, lacks_from, divergence.kept_until);
        }
        action
    }

    /// Marks a damaged follower's records from `from` on as a hole, so that they are copied again
    /// after the next comparison. The replica must be neither in the ISR nor eligible.
    pub(super) fn copy_again(&self, key: PartitionKey, from: Offset) {
        let Some(mut hosted) = self.partitions.get_mut(key) else {
            return;
        };
        // The caller asks again after a recopy, if the damage is still there.
        if let ReplicaState::Follower(_) = hosted.life.state() {
            let intact_end = hosted.intact_end(&self.image, key);
            hosted.life.note_hole(from.min(intact_end));
            compare_again(&mut hosted, key);
        }
    }

    /// Whether the disk is too full for this replica. A replica that a reassignment adds stops when
    /// the disk is nearly full, so that the existing replicas keep some room.
    fn lacks_space(&self, hosted: &HostedPartition, key: PartitionKey) -> bool {
        self.space.is_nearly_full(hosted.lane(), &self.metrics)
            && (self.space.refusal(hosted.lane(), &self.metrics).is_some()
                || self
                    .image
                    .with(|image| image.is_being_added(key, image.node())))
    }
}

#[cfg(test)]
mod tests;
