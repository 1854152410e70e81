//! What a follower does with what its leader sends.

mod committed;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use streambus_planted as planted;
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::partition::{LogEnds, PartitionKey};
use streambus_proto::records::{BatchView, EndTransactionMarker, RecordsError};
use streambus_rules::partition::producers::Producers;
use streambus_rules::partition::{Overlap, Partition, first_foreign};
use streambus_shards::sync::Notify;
use streambus_shards::{now, sleep, spawn, wall_ms, yield_if_needed};
use streambus_storage::{AppendError, Lane, ProducerReplay, StorageError};

use super::{
    Caching, Comparison, Content, OFFSET_MAX, Outbox, Positions, ReplicaRole, ReplicateAck,
    ReplicateRequest,
};
use crate::shard::Shard;
use crate::shard::hosted::HostedPartition;
use crate::shard::roles::{Role, RoleEvent};
use streambus_metadata::NodeId;

/// How long a follower waits after a failure before it asks the leader again.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(50);
/// The same while its disk is full, because each answer brings batches, or while it refuses a cut.
const LONG_PAUSE: Duration = Duration::from_secs(1);

/// How long to wait before a log is cut again, after the disk has refused it.
pub(super) const CUT_AGAIN_AFTER: Duration = Duration::from_secs(2);

/// How far a follower is on its present connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    /// It has to ask whether its log continues the leader's.
    Compare,
    /// It has asked.
    Asked,
    /// It copies.
    Copy,
    /// Something failed, and it will ask again soon.
    Later,
}

/// A partition that this core copies from another node.
pub(in crate::shard) struct FollowerReplica {
    source: Rc<Outbox>,
    step: Step,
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
            step: Step::Compare,
            is_listed: false,
            leader: Positions::default(),
            is_moving_start: false,
            has_refused: false,
        }
    }

    pub(super) fn tell(&mut self, key: PartitionKey) {
        let has_request = matches!(self.step, Step::Compare | Step::Copy);
        if has_request && !self.is_listed {
            self.is_listed = true;
            self.source.push(key);
        }
    }

    pub(super) fn is_replicating(&self) -> bool {
        self.step == Step::Copy
    }

    fn compare_again(&mut self, key: PartitionKey) {
        self.step = Step::Compare;
        self.tell(key);
    }
}

/// A core of another node that this core copies partitions from.
#[derive(Clone)]
pub struct Source {
    /// The node.
    pub node: NodeId,
    /// The number of the core there.
    pub core: u16,
    /// The partitions for which a message to the source is pending.
    pub outbox: Rc<Outbox>,
}

/// The sources of one core.
#[derive(Default)]
pub(in crate::shard) struct ReplicaSources {
    by_core: RefCell<BTreeMap<(NodeId, u16), Rc<Outbox>>>,
    new: RefCell<Vec<Source>>,
    came: Notify,
}

impl ReplicaSources {
    pub(super) fn of(&self, node: NodeId, core: u16) -> Rc<Outbox> {
        let mut by_core = self.by_core.borrow_mut();
        let outbox = by_core.entry((node, core)).or_insert_with(|| {
            let outbox = Rc::new(Outbox::default());
            self.new.borrow_mut().push(Source {
                node,
                core,
                outbox: Rc::clone(&outbox),
            });
            self.came.notify_one();
            outbox
        });
        Rc::clone(outbox)
    }
}

/// The partition, if it is copied from this source under this epoch.
fn followed<'a>(
    hosted: &'a mut HostedPartition,
    source: &Rc<Outbox>,
    leader_epoch: LeaderEpoch,
) -> Option<&'a mut FollowerReplica> {
    let is_current = hosted.partition.leader_epoch() == leader_epoch && !hosted.is_being_cut;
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

/// The result of an attempt to append a batch of the leader.
enum ReplicateOutcome {
    Appended,
    /// The partition is no longer copied from there.
    NoMore,
    /// The lane is full.
    Full(Rc<Lane>),
}

impl Shard {
    /// Waits for a core of another node that this core begins to copy from.
    pub async fn next_source(&self) -> Source {
        loop {
            let came = self.cluster.sources.came.notified();
            let next = self.cluster.sources.new.borrow_mut().pop();
            if let Some(source) = next {
                return source;
            }
            came.await;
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
                followed.compare_again(key);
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
        let (end, accepted_end) = (hosted.partition.log_end(), hosted.partition.accepted_end());
        let start = hosted.partition.log_start();
        let followed = followed(&mut hosted, &source.outbox, leader_epoch)?;
        followed.is_listed = false;
        match followed.step {
            Step::Compare => {
                followed.step = Step::Asked;
                Some(ReplicateAck::Compare(Comparison {
                    key,
                    leader_epoch,
                    tail: hosted.tail_at(key, end),
                    committed: self.committed_log(&mut hosted, key),
                }))
            }
            Step::Asked | Step::Later => None,
            Step::Copy => Some(ReplicateAck::Durable(
                key,
                leader_epoch,
                (start, accepted_end),
            )),
        }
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
                if !self.begin_replicating(
                    source,
                    key,
                    leader_epoch,
                    (from, base, positions.log_start),
                ) {
                    return Ok(());
                }
                // Before the batches: if the disk is full, only a new log start frees space.
                if let Some(mut hosted) = self.partitions.get_mut(key)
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
                if is_current && let Some(mut hosted) = self.partitions.get_mut(key) {
                    hosted.is_proven |=
                        followed(&mut hosted, &source.outbox, leader_epoch).is_some();
                }
            }
            Content::Differs(common) => self.remove_foreign(source, key, leader_epoch, common),
            Content::NotLed => self.ask_later(source, key, leader_epoch),
        }
        Ok(())
    }

    /// Whether batches continue the log. The leader has read them at `from`, and they begin at
    /// `base`. The first ones show that the leader has compared the logs.
    fn begin_replicating(
        self: &Rc<Self>,
        source: &Source,
        key: PartitionKey,
        leader_epoch: LeaderEpoch,
        (from, base, leaders_start): (Offset, Offset, Offset),
    ) -> bool {
        let Some(mut hosted) = self.partitions.get_mut(key) else {
            return false;
        };
        let end = hosted.partition.log_end();
        let continues = end == base;
        // The leader has none of this replica's records any more.
        let begins_anew = !continues && base.max(end) <= leaders_start;
        let mut hole = self.hole(&mut hosted, key);
        if planted::on("keep-the-holes") {
            hole = None;
        }
        let Some(followed) = followed(&mut hosted, &source.outbox, leader_epoch) else {
            return false;
        };
        match followed.step {
            Step::Asked if begins_anew => {
                tracing::info!(partition = %key, from = base.0, log_end = end.0, "the leader has deleted all records of a replica; it begins anew");
                self.begin_cut(&mut hosted, key, Cut::All(base));
                false
            }
            // A repair has emptied this replica at its log start, or has replaced several batches
            // of either log with one.
            Step::Asked if from == end && !continues => {
                tracing::info!(partition = %key, from = base.0, log_end = end.0, "a replica ends within a batch of the leader; copying that batch again");
                self.begin_cut(&mut hosted, key, Cut::From(base));
                false
            }
            Step::Asked if continues => {
                if let Some(hole) = hole {
                    tracing::info!(partition = %key, from = hole.0, "copying records again after a repair or a restore");
                    self.begin_cut(&mut hosted, key, Cut::From(hole));
                    return false;
                }
                followed.step = Step::Copy;
                // The leader needs to know what is durable here already.
                followed.tell(key);
                true
            }
            Step::Copy if continues => true,
            Step::Copy => {
                drop(hosted);
                self.ask_later(source, key, leader_epoch);
                false
            }
            // These were on their way when this core asked again.
            Step::Asked | Step::Compare | Step::Later => false,
        }
    }

    /// Asks the leader again after a pause, and ignores what it sends until then.
    fn ask_later(self: &Rc<Self>, source: &Source, key: PartitionKey, leader_epoch: LeaderEpoch) {
        let (shard, outbox) = (Rc::clone(self), Rc::clone(&source.outbox));
        let mut is_lasting = self.lacks_space_for(key);
        if let Some(mut hosted) = self.partitions.get_mut(key)
            && let Some(followed) = followed(&mut hosted, &outbox, leader_epoch)
        {
            followed.step = Step::Later;
            is_lasting |= followed.has_refused;
        }
        spawn(async move {
            sleep(if is_lasting {
                LONG_PAUSE
            } else {
                ASK_AGAIN_AFTER
            })
            .await;
            // A new connection may have ended the pause.
            if let Some(mut hosted) = shard.partitions.get_mut(key)
                && let Some(followed) = followed(&mut hosted, &outbox, leader_epoch)
                && followed.step == Step::Later
            {
                followed.compare_again(key);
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
                ReplicateOutcome::Full(lane) => lane.writable().await,
            }
        }
    }

    fn is_in_sync(&self, key: PartitionKey) -> bool {
        self.image(|image| {
            let place = image
                .topic_by_id(key.topic)
                .and_then(|topic| topic.partition(key.index));
            place.is_some_and(|place| place.in_sync.contains(&image.node()))
        })
    }

    fn try_replicate(
        self: &Rc<Self>,
        source: &Source,
        key: PartitionKey,
        leader_epoch: LeaderEpoch,
        (batch, marker): (&BatchView<'_>, Option<EndTransactionMarker>),
    ) -> ReplicateOutcome {
        let Some(mut hosted) = self.partitions.get_mut(key) else {
            return ReplicateOutcome::NoMore;
        };
        if followed(&mut hosted, &source.outbox, leader_epoch).is_none() {
            return ReplicateOutcome::NoMore;
        }
        assert!(!hosted.is_led(), "{key} has two writers");
        // Nobody waits for a replica that is not in sync, so it leaves the last free space alone.
        let appended = if self.space.refusal(&hosted.lane, self.metrics()).is_some()
            && !self.is_in_sync(key)
        {
            Err(AppendError::NoSpace)
        } else {
            hosted.lane.append_replica(key, batch)
        };
        let (start, end) = (hosted.partition.log_start(), hosted.partition.log_end());
        match appended {
            Ok(_) => {}
            // After an unclean election. An empty log names no epoch in a comparison, but it
            // remembers that of its last record.
            Err(AppendError::EpochGoesBack { .. }) if start == end => {
                self.begin_cut(&mut hosted, key, Cut::All(start));
                return ReplicateOutcome::NoMore;
            }
            Err(AppendError::Full) => return ReplicateOutcome::Full(Rc::clone(&hosted.lane)),
            Err(refused) => {
                // A full disk is logged where it is found.
                if !matches!(refused, AppendError::NoSpace) {
                    tracing::warn!(partition = %key, error = %refused, "a batch of the leader was not copied; comparing the logs again");
                }
                drop(hosted);
                self.ask_later(source, key, leader_epoch);
                return ReplicateOutcome::NoMore;
            }
        }
        let now_ms = wall_ms();
        let is_new = hosted.partition.copied(&batch.header(), marker, now_ms);
        if hosted.caching == Caching::On {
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
            self.bound_producers();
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
            .map(|hosted| Rc::clone(&hosted.lane));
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
        let Some(mut hosted) = self.partitions.get_mut(key) else {
            return;
        };
        let (log_end, history) = (hosted.partition.log_end(), hosted.epochs(key));
        let kept_until = self.kept_until(&mut hosted, key);
        let is_compacted = hosted.settings.cleanup_policy.compact;
        let Some(followed) = followed(&mut hosted, &source.outbox, leader_epoch) else {
            return;
        };
        let (cut, lacks_from) = match common {
            Overlap::All => return followed.compare_again(key),
            // Retention has removed what is before the leader's start.
            Overlap::Nothing(start) => (Cut::All(start), start),
            Overlap::Until { epoch, end } => {
                let first = first_foreign((epoch, end), &history, log_end);
                if first >= log_end {
                    drop(hosted);
                    tracing::warn!(partition = %key, "the leader finds records that it does not have, but there are none");
                    return self.ask_later(source, key, leader_epoch);
                }
                // A compacted log may have lost all records of an epoch. They are copied again.
                (Cut::From(first), if is_compacted { end } else { first })
            }
        };
        if lacks_from < kept_until {
            if !std::mem::replace(&mut followed.has_refused, true) {
                self.log_refused_cut(key, lacks_from, kept_until);
            }
            drop(hosted);
            return self.ask_later(source, key, leader_epoch);
        }
        tracing::info!(partition = %key, ?cut, log_end = log_end.0, "removing records that the leader does not have");
        self.begin_cut(&mut hosted, key, cut);
    }

    fn begin_cut(self: &Rc<Self>, hosted: &mut HostedPartition, key: PartitionKey, cut: Cut) {
        assert!(
            matches!(hosted.role(), Role::Follower(..)) && !hosted.is_being_cut,
            "{key} is cut while it is led, or twice"
        );
        hosted.is_being_cut = true;
        let (shard, lane) = (Rc::clone(self), Rc::clone(&hosted.lane));
        let high_watermark = hosted.partition.high_watermark();
        // Identifies the partition, which may leave this node and come back meanwhile.
        let waiters = Rc::clone(&hosted.waiters);
        let is_here = move |shard: &Shard| {
            let hosted = shard.partitions.get(key);
            hosted.is_some_and(|hosted| Rc::ptr_eq(&hosted.waiters, &waiters))
        };
        spawn(async move {
            while is_here(&shard) {
                match cut_log(&lane, key, cut).await {
                    _ if !is_here(&shard) => return,
                    Ok((ends, producers)) => return shard.cut(key, ends, high_watermark, producers),
                    Err(failed) => {
                        tracing::error!(partition = %key, error = %failed, "a replica can't be made the same as the leader's, and is out of service; trying again");
                        sleep(CUT_AGAIN_AFTER).await;
                    }
                }
            }
        })
        .detach();
    }

    /// Continues with a log that was cut.
    pub(super) fn cut(
        self: &Rc<Self>,
        key: PartitionKey,
        ends: LogEnds,
        high_watermark: Offset,
        producers: Producers,
    ) {
        let topic = self.image(|image| image.topic_by_id(key.topic).cloned());
        let Some(topic) = topic else { return };
        let Some(place) = topic.partition(key.index) else {
            return;
        };
        let Some(mut hosted) = self.partitions.get_mut(key) else {
            return;
        };
        assert!(hosted.is_being_cut, "{key} was in use while it was cut");
        let before = &hosted.partition;
        for (id, at_ms) in producers.last_appends() {
            if !before.producers().knows(id) {
                self.producers.entered(key, id, at_ms);
            }
        }
        let epoch = before.leader_epoch();
        let logged = (ends.start, ends.end);
        hosted.partition = Partition::copy(epoch, logged, high_watermark, producers);
        let stored = hosted.lane.snapshots_end(key);
        if !planted::on("cut-repeats-aborted") {
            hosted.partition.aborted_are_stored(stored);
        }
        hosted.is_being_cut = false;
        let role = hosted.role();
        hosted.replicas = self.replicas(key, role, place, &hosted.partition);
        hosted.look_at_replicas(key);
        hosted.tell_replicas(key);
        let is_led = hosted.is_led();
        drop(hosted);
        // The controller may have elected this replica meanwhile.
        if is_led {
            self.tell_observers(&topic.name, &[RoleEvent::BecameLeader(key, role.epoch())]);
        }
    }
}

/// What to remove from a log.
#[derive(Debug, Clone, Copy)]
pub(super) enum Cut {
    /// Everything from this offset on.
    From(Offset),
    /// Everything. The log begins anew at this offset.
    All(Offset),
}

/// Cuts a log, and reads the state of its producers.
pub(super) async fn cut_log(
    lane: &Lane,
    key: PartitionKey,
    cut: Cut,
) -> Result<(LogEnds, Producers), StorageError> {
    let ends = match cut {
        Cut::From(offset) => lane.truncate_to(key, offset).await?,
        Cut::All(offset) => lane.reset_to(key, offset).await?,
    };
    let mut producers = Producers::default();
    let now_ms = wall_ms();
    let replayed = lane.replay_producers(key, |one| match one {
        ProducerReplay::State { bytes, .. } => {
            producers = Producers::decode(bytes).expect("this process wrote or checked it");
        }
        ProducerReplay::Batch(batch) => {
            producers.replay_header(&batch.header, batch.marker, now_ms);
        }
    });
    replayed.await?;
    Ok((ends, producers))
}

#[cfg(test)]
mod tests;
