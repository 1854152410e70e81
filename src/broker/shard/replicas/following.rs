//! What a follower does with what its leader sends. [`streambus_rules::partition::life`] decides.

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
use streambus_shards::{Buf, now, sleep, spawn, yield_if_needed};
use streambus_storage::{AppendError, Lane};
use streambus_telemetry::CoreMetrics;

use super::{
    Caching, Comparison, Content, LogCuts, OFFSET_MAX, Outbox, Positions, ReplicaRole,
    ReplicateAck, ReplicateRequest, SecondLogs, SideLog, Source,
};
use crate::hosted::{HostedPartition, Partitions};
use crate::image::CoreImage;
use crate::parts::BaseParts;
use crate::producers::KnownProducers;
use crate::upkeep::Space;

/// How long a follower waits after a failure before it asks the leader again.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(50);
/// The same while its disk is full, because each answer brings batches, or while it refuses a cut.
const LONG_PAUSE: Duration = Duration::from_secs(1);

/// A partition that this core copies from another node.
pub struct FollowerReplica {
    source: Rc<Outbox>,
    /// Whether the partition is in the outbox.
    is_listed: bool,
    /// Where the leader's log stands.
    pub(super) leader: Positions,
    /// Whether a new log start is being written.
    is_moving_start: bool,
    /// Whether it has refused to remove committed records.
    has_refused: bool,
}

impl FollowerReplica {
    pub(super) fn new(source: Rc<Outbox>) -> FollowerReplica {
        FollowerReplica {
            source,
            is_listed: false,
            leader: Positions::default(),
            is_moving_start: false,
            has_refused: false,
        }
    }

    pub(super) fn tell(&mut self, key: PartitionKey) {
        if !self.is_listed {
            self.is_listed = true;
            self.source.push(key);
        }
    }
}

/// Has a follower ask whether its log continues the leader's.
fn compare_again(hosted: &mut HostedPartition, key: PartitionKey) {
    hosted.life.go_to(FetchStep::MustCompare);
    hosted.tell_replicas(key);
}

/// The partition, if it is copied from this source under this epoch.
fn followed<'a>(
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

/// The next batch of a leader, and the bytes after it. The checksum does not cover its offset and
/// its leader epoch.
fn checked_batch(
    bytes: &[u8],
    (from, leader_epoch): (Offset, LeaderEpoch),
) -> Result<(BatchView<'_>, &[u8]), RecordsError> {
    let (batch, behind) = BatchView::split_first(bytes)?;
    batch.verify()?;
    if !(0..OFFSET_MAX).contains(&batch.base_offset().0) || batch.next_offset() <= from {
        return Err(RecordsError::Invalid("offset out of range"));
    }
    if batch.partition_leader_epoch() > leader_epoch {
        return Err(RecordsError::Invalid("leader epoch of the future"));
    }
    Ok((batch, behind))
}

/// Whether batches reach the end of the committed offsets, and compaction has removed nothing from
/// them. Only a batch of the leader's own epoch shows that its high watermark is current.
fn has_every_record(
    parts: &[Buf],
    (leader_epoch, committed): (LeaderEpoch, Range<Offset>),
) -> bool {
    // The leader sends nothing only to a follower that has its whole log.
    let mut next = committed.start;
    let mut is_current = true;
    for batch in parts.iter().flat_map(|part| Batches::new(part)) {
        let Ok(batch) = batch else { return false };
        let end = Offset(next.0.saturating_add(batch.record_count().into()));
        if batch.verify().is_err() || batch.base_offset() != next || batch.next_offset() != end {
            return false;
        }
        (next, is_current) = (end, batch.partition_leader_epoch() == leader_epoch);
    }
    is_current && next >= committed.end
}

/// The result of an attempt to append a batch of the leader.
enum ReplicateOutcome {
    Appended,
    /// The partition is no longer copied from there.
    NoMore,
    Refused(AppendError),
    /// The lane is full.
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
        let unused = Rc::new(SecondLogs::new(base));
        FollowerSide {
            is_for_moves: true,
            ..FollowerSide::of_replicas(base, producers, cuts, &unused)
        }
    }

    /// Begins anew with a source, over another connection. Returns whether this core copies any
    /// partition from there.
    pub async fn begin_again(self: &Rc<Self>, source: &Source) -> bool {
        source.outbox.take();
        let mut any = false;
        for key in self.partitions.keys() {
            if let Some(mut hosted) = self.partitions.get_mut(key)
                && let ReplicaRole::Followed(followed) = &mut hosted.replicas
                && Rc::ptr_eq(&followed.source, &source.outbox)
            {
                any = true;
                followed.is_listed = false;
                compare_again(&mut hosted, key);
            }
            if planted::on("truncate-to-the-high-watermark") {
                self.cut_to_high_watermark(source, key);
            }
            yield_if_needed().await;
        }
        any
    }

    /// What Kafka did before KIP-101. Only a planted bug does it.
    fn cut_to_high_watermark(self: &Rc<Self>, source: &Source, key: PartitionKey) {
        let hosted = self.partitions.get(key);
        let known = hosted.map(|one| (one.role().epoch(), one.partition.high_watermark()));
        if let Some((epoch, end)) = known {
            self.remove_foreign(source, key, epoch, Overlap::Until { epoch, end });
        }
    }

    /// What to tell the source about a partition in its outbox.
    pub fn next_ack(self: &Rc<Self>, source: &Source, key: PartitionKey) -> Option<ReplicateAck> {
        let mut hosted = self.partitions.get_mut(key)?;
        self.follow_log_start(&mut hosted, key);
        let leader_epoch = hosted.partition.leader_epoch();
        let end = hosted.partition.log_end();
        let accepted_end = hosted.partition.accepted_end();
        let start = hosted.partition.log_start();
        followed(&mut hosted, &source.outbox, leader_epoch)?.is_listed = false;
        let (tail, committed) = match hosted.life.state() {
            ReplicaState::Follower(FetchStep::Fetching) => {
                let offsets = (start, accepted_end);
                return Some(ReplicateAck::Durable(key, leader_epoch, offsets));
            }
            ReplicaState::Follower(FetchStep::MustCompare) => (
                hosted.tail_at(key, end),
                self.committed_log(&mut hosted, key),
            ),
            // The second log counts for nothing yet, so its progress is not reported.
            ReplicaState::Recopying(FetchStep::MustCompare, truncation) => {
                (recopy::second_tail(&hosted, key, truncation), None)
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

    /// Does what a leader's requests ask for. Waits while the lane is full.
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
                let mut next_batch = |rest| {
                    let bytes = Some(rest).filter(|rest: &&[u8]| !rest.is_empty());
                    let bytes = bytes.or_else(|| parts.next());
                    let checked = bytes.map(|bytes| checked_batch(bytes, (from, leader_epoch)));
                    checked.transpose()
                };
                let mut next = next_batch(&[])?;
                // A log may start within a batch.
                let base =
                    { next.as_ref() }.map_or(from, |(first, _)| first.base_offset().min(from));
                let sent = SentBatches {
                    from,
                    base,
                    leader_start: positions.log_start,
                };
                let is_all =
                    || has_every_record(&batches, (leader_epoch, from..positions.high_watermark));
                let action = self.action_for_batches(source, key, leader_epoch, sent, is_all);
                if !self.carry_out(source, key, leader_epoch, action) {
                    return Ok(());
                }
                // Before the batches: if the disk is full, only a new log start frees space.
                if let Some(mut hosted) = self.partitions.get_mut(key)
                    && hosted.is_replicating()
                    && let Some(followed) = followed(&mut hosted, &source.outbox, leader_epoch)
                {
                    followed.leader = positions;
                    hosted.look_at_replicas(key);
                    self.follow_log_start(&mut hosted, key);
                }
                // The leader sends nothing only to a follower that has its whole log.
                let mut is_current = true;
                while let Some((batch, behind)) = next {
                    let copying = self.replicate_batch(source, key, leader_epoch, &batch);
                    if !copying.await? {
                        return Ok(());
                    }
                    is_current = batch.partition_leader_epoch() == leader_epoch
                        && batch.next_offset() >= positions.high_watermark;
                    yield_if_needed().await;
                    next = next_batch(behind)?;
                }
                if is_current {
                    self.note_caught_up(source, key, leader_epoch);
                }
            }
            Content::Differs(common) => self.remove_foreign(source, key, leader_epoch, common),
            Content::Tiered(start) => self.begin_after_tier(source, (key, leader_epoch), start),
            Content::NotLed => self.ask_later(source, key, leader_epoch),
        }
        Ok(())
    }

    /// Decides about batches. `is_all` says whether they have each record that was committed since
    /// the offset at which the leader has read them.
    fn action_for_batches(
        &self,
        source: &Source,
        key: PartitionKey,
        leader_epoch: LeaderEpoch,
        sent: SentBatches,
        is_all: impl FnOnce() -> bool,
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
                hosted.life.on_first_batches(&log, others, sent, is_all)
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
    fn carry_out(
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
                    self.ask_later(source, key, leader_epoch);
                }
            }
            FetchAction::KeepCommitted | FetchAction::BackOff => {
                self.ask_later(source, key, leader_epoch);
            }
            FetchAction::Ignore => {}
        }
        false
    }

    /// The follower has each record that its leader had committed when it sent the last batches.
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
                    self.ask_later(source, key, epoch);
                }
            }
            _ => {}
        }
    }

    /// The partition, if it is copied from this source under this epoch.
    fn followed_by(
        &self,
        source: &Source,
        key: PartitionKey,
        leader_epoch: LeaderEpoch,
    ) -> Option<RefMut<'_, HostedPartition>> {
        let mut hosted = self.partitions.get_mut(key)?;
        followed(&mut hosted, &source.outbox, leader_epoch)?;
        Some(hosted)
    }

    /// Asks the leader again after a pause, and ignores what it sends until then.
    fn ask_later(self: &Rc<Self>, source: &Source, key: PartitionKey, leader_epoch: LeaderEpoch) {
        let follower = Rc::clone(self);
        let outbox = Rc::clone(&source.outbox);
        let mut is_lasting = self
            .partitions
            .get(key)
            .is_some_and(|it| self.lacks_space(&it, key) || self.space.is_spared(it.lane()));
        if let Some(mut hosted) = self.partitions.get_mut(key)
            && let Some(followed) = followed(&mut hosted, &outbox, leader_epoch)
        {
            is_lasting |= followed.has_refused || self.second_logs.is_waiting(key);
            hosted.life.go_to(FetchStep::BackingOff);
        }
        spawn(async move {
            sleep(if is_lasting {
                LONG_PAUSE
            } else {
                ASK_AGAIN_AFTER
            })
            .await;
            // A new connection may have ended the pause.
            if let Some(mut hosted) = follower.partitions.get_mut(key)
                && followed(&mut hosted, &outbox, leader_epoch).is_some()
                && hosted.life.step() == Some(FetchStep::BackingOff)
            {
                compare_again(&mut hosted, key);
            }
        })
        .detach();
    }

    /// Appends a batch. Returns whether the next one can follow.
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
            match self.try_replicate(source, key, leader_epoch, (batch, marker)) {
                ReplicateOutcome::Appended => return Ok(true),
                ReplicateOutcome::NoMore => return Ok(false),
                ReplicateOutcome::Refused(refused) => {
                    // A full or failed disk is logged where it is found. A stop also closes the
                    // lane.
                    if !matches!(refused, AppendError::NoSpace | AppendError::Failed) {
                        tracing::warn!(partition = %key, error = %refused, "a batch of the leader was not copied; comparing the logs again");
                    }
                    self.ask_later(source, key, leader_epoch);
                    return Ok(false);
                }
                ReplicateOutcome::Full(lane) => {
                    // The connection also has the partitions of other disks.
                    if self.space.wait_for_room(&lane).await.is_err() {
                        self.ask_later(source, key, leader_epoch);
                        return Ok(false);
                    }
                }
            }
        }
    }

    fn try_replicate(
        self: &Rc<Self>,
        source: &Source,
        key: PartitionKey,
        leader_epoch: LeaderEpoch,
        (batch, marker): (&BatchView<'_>, Option<EndTransactionMarker>),
    ) -> ReplicateOutcome {
        let Some(mut hosted) = self.followed_by(source, key, leader_epoch) else {
            return ReplicateOutcome::NoMore;
        };
        match hosted.life.state() {
            ReplicaState::Follower(FetchStep::Fetching) => {}
            ReplicaState::Recopying(FetchStep::Fetching, _) => {
                return self.append_to_second_log(&mut hosted, key, batch);
            }
            _ => return ReplicateOutcome::NoMore,
        }
        assert!(!hosted.is_led(), "{key} has two writers");
        if planted::on("followers-judge-writers")
            && hosted.conditions.is_on()
            && batch.producer_id().is_none()
        {
            return ReplicateOutcome::NoMore;
        }
        // Nobody waits for a replica that is not in sync, so it leaves the last free space alone.
        let appended = if self.lacks_space(&hosted, key) && !self.image.is_in_sync(key) {
            Err(AppendError::NoSpace)
        } else {
            hosted.lane().append_replica(key, batch)
        };
        let start = hosted.partition.log_start();
        let end = hosted.partition.log_end();
        let stored = match appended {
            Ok(ends) => ends,
            // After an unclean election. An empty log names no epoch in a comparison, but it
            // remembers that of its last record.
            Err(AppendError::EpochGoesBack { .. }) if start == end => {
                self.cuts
                    .cut_as_follower(&mut hosted, key, Truncation::Fully(start));
                return ReplicateOutcome::NoMore;
            }
            Err(AppendError::Full) => return ReplicateOutcome::Full(Rc::clone(hosted.lane())),
            Err(refused) => return ReplicateOutcome::Refused(refused),
        };
        let now_ms = self.producers.now_ms();
        let is_new = hosted.partition.copied(&batch.header(), marker, now_ms);
        // The leader learns the partition's end, so the lane must have every record before it.
        assert_eq!(
            stored.end,
            hosted.partition.log_end(),
            "{key} ends elsewhere in its lane"
        );
        if hosted.caching() == Caching::On {
            hosted.partition.cache(end, batch, now().since_start());
            if hosted.partition.accepted_end() > end {
                hosted.tell_replicas(key);
            }
        }
        if planted::on("report-before-durable") {
            hosted.durable(key, batch.next_offset());
            hosted.tell_replicas(key);
        }
        if let Some(producer) = batch.producer_id().filter(|_| is_new) {
            self.producers.entered(key, producer, now_ms);
            drop(hosted);
            self.producers.bound();
        }
        ReplicateOutcome::Appended
    }

    /// Begins to move the log start to the leader's, if the records before it are committed here.
    /// Batches are copied meanwhile.
    fn follow_log_start(self: &Rc<Self>, hosted: &mut HostedPartition, key: PartitionKey) {
        let (ReplicaRole::Followed(followed), partition) =
            (&mut hosted.replicas, &hosted.partition)
        else {
            return;
        };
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
            // The log may have been cut meanwhile. Then the leader tells its log start again.
            let _ = hosted.partition.advance_log_start(to);
            if let ReplicaRole::Followed(followed) = &mut hosted.replicas {
                followed.is_moving_start = false;
                followed.tell(key);
            }
        }
    }

    /// Removes records that the leader does not have, and compares the logs again. While that
    /// lasts, the partition is not led or copied here.
    fn remove_foreign(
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
                    self.recopy_differs(&mut hosted, key, common)
                }
                FetchStep::MustCompare | FetchStep::BackingOff => FetchAction::Ignore,
            }
        } else {
            self.action_for_divergence(&mut hosted, key, common)
        };
        drop(hosted);
        self.carry_out(source, key, leader_epoch, action);
    }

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
            && !std::mem::replace(&mut followed.has_refused, true)
        {
            self.log_refused_cut(key, lacks_from, divergence.kept_until);
        }
        action
    }

    /// Has a replica that does not count cut at this offset, once its leader answers.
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

    /// Whether the disk refuses batches. A replica that is being added stops earlier, so that the
    /// present ones keep some room.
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
