//! What the store means for the log of a hosted partition: its start, its epochs and its size.

use std::ops::Range;
use std::rc::Rc;
use std::task::{Poll, ready};
use std::time::Duration;

use streambus_metadata::tables::{TierHead, UncleanElection};
use streambus_metadata::{NodeId, NodeView};
use streambus_planted as planted;
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::partition::PartitionKey;
use streambus_rules::partition::custody::TierExit;
use streambus_settings::tiering::{COPY_DISABLE, is_on};
use streambus_tiers::TopicFolder;

use super::log::{Polled, TieredLog, UploadMode};
use super::reconcile::HeadCheck;
use super::{Tiers, uptime};
use crate::hosted::HostedPartition;
use crate::replicas::ReplicaRole;
use crate::roles::Role;

/// An upload counts as stalled this long after it was due.
const STALLED_AFTER: Duration = Duration::from_mins(1);

/// The state of a partition's tiered storage, as operators see it.
#[derive(Debug, Clone, Default)]
pub struct TierStatus {
    /// `off`, `ok`, `paused`, `ending`, `conflict`, `failing` or `stalled`.
    pub state: &'static str,
    /// Why uploads or reads fail, if that is known.
    pub problem: Option<String>,
    /// The first offset in any tier.
    pub log_start: Offset,
    /// The first offset on the leader's disk.
    pub local_start: Offset,
    /// The next offset to upload.
    pub uploaded_end: Offset,
    /// The end of the committed records.
    pub high_watermark: Offset,
    /// The bytes on this replica's disk.
    pub local_bytes: u64,
    /// The bytes in the store.
    pub remote_bytes: u64,
    /// The bytes that are not uploaded yet.
    pub waiting_bytes: u64,
    /// How long the oldest record has waited for its upload.
    pub waited: Duration,
    /// Whether the upload of that record is long overdue.
    pub is_stalled: bool,
}

impl HostedPartition {
    /// Creates, updates or drops the replica's [`TieredLog`], to match the metadata.
    pub(crate) fn follow_tier(&mut self, key: PartitionKey, image: &NodeView, tiers: &Rc<Tiers>) {
        let era = image.tier_era(key.topic);
        self.tier.take_if(|log| Some(log.folder.topic.era) != era);
        let Some(era) = era else { return };
        let head = image.tier_head(key);
        let log = self.tier.get_or_insert_with(|| {
            tiers.keys.borrow_mut().insert(key);
            let topic = TopicFolder::new(image.cluster_id(), key.topic, era);
            Rc::new(TieredLog::new(tiers, topic, key.index, head))
        });
        log.set_head(head);
        let topic = image.topic_by_id(key.topic);
        log.mode.set(match topic {
            _ if image.is_leaving_tier(key.topic) => UploadMode::Leaving,
            Some(topic) if is_on(&topic.configs, COPY_DISABLE) => UploadMode::Paused,
            _ => UploadMode::On,
        });
    }

    /// Sets `is_behind_tier` if this replica is the elected leader, and its log ends before the
    /// records that are uploaded or deleted, or differs from them. Such a leader serves nobody.
    pub(crate) fn compare_with_tier(&mut self, key: PartitionKey, image: &NodeView) {
        let head = self.tier_head();
        // A leader's log can differ only after an unclean election. A comparison of the epochs
        // alone would also reject a log that was compacted or repaired, and lose its committed
        // records.
        let differs = || {
            let epochs = self.lane().leader_epochs(key);
            let own = epochs
                .iter()
                .rfind(|(_, start)| *start < head.end)
                .map(|it| it.0);
            own.zip(head.last_epoch)
                .is_some_and(|(own, uploaded)| own != uploaded)
                && precedes_an_unclean_election(image, key, &epochs)
        };
        self.is_behind_tier = matches!(self.role(), Role::Leader(_))
            && (self.partition.log_end() < head.settled_end() || (!head.is_empty() && differs()));
        if planted::on("tier-leads-with-a-short-log") {
            self.is_behind_tier = false;
        }
    }

    /// Whether the partition refuses records until its head has been compared with the store.
    pub(crate) fn awaits_store(&self) -> bool {
        let check = self.tier.as_ref().map(|log| log.head_check());
        matches!(check, Some(HeadCheck::Awaited | HeadCheck::Adopting))
    }

    /// The next step of a leader whose tiering is turned off. `None` if there is none.
    pub(super) fn tier_exit(
        &self,
        key: PartitionKey,
        image: &NodeView,
    ) -> Option<TierExit<NodeId>> {
        let log = self.tier.as_ref()?;
        let own = self.partition.log_start();
        if log.mode.get() != UploadMode::Leaving || log.head().is_empty() {
            return None;
        }
        let start_of = |node| match &self.replicas {
            _ if node == image.node() => Some(own.max(log.distrusted_end())),
            ReplicaRole::Led(led) => led.replicas.start_of(node),
            ReplicaRole::None | ReplicaRole::Followed(_) => None,
        };
        let replicas = image.place(key)?.replicas.iter();
        let starts: Vec<_> = replicas.map(|it| (it.node, start_of(it.node))).collect();
        Some(TierExit::next(log.head().start, &starts))
    }

    /// The head of the partition. An untiered partition has an empty head.
    pub(crate) fn tier_head(&self) -> TierHead {
        self.tier.as_ref().map_or_default(|log| log.head())
    }

    /// The first offset in any tier. Clients see this one.
    pub(crate) fn log_start(&self) -> Offset {
        let local = self.partition.log_start();
        self.tier
            .as_ref()
            .map_or(local, |log| log.head().log_start(local))
    }

    /// The offset before which records are both deleted from the log and gone from this replica's
    /// disk. Followers advance their log start to this offset.
    pub(crate) fn deleted_end(&self) -> Offset {
        self.log_start().min(self.partition.log_start())
    }

    /// Whether the log begins with records that only the store has.
    pub(crate) fn has_freed(&self) -> bool {
        self.log_start() < self.partition.log_start()
    }

    /// The leader epochs of both tiers, as far as they are known without a download.
    pub(crate) fn known_epochs(&self, key: PartitionKey) -> Vec<(LeaderEpoch, Offset)> {
        let mut epochs = self.lane().leader_epochs(key);
        let local_start = self.partition.log_start();
        let Some(log) = self.tier.as_ref().filter(|_| self.has_freed()) else {
            return epochs;
        };
        if let Some(manifest) = log
            .known_manifest()
            .filter(|known| known.end >= local_start)
        {
            epochs.extend(
                manifest
                    .epochs
                    .iter()
                    .filter(|(_, start)| *start < local_start),
            );
        }
        // The last freed record has this epoch, even if no manifest says where the epoch began.
        epochs.extend(
            self.tail_at(key, local_start)
                .epoch
                .map(|last| (last, Offset(local_start.0 - 1))),
        );
        epochs.sort_unstable();
        epochs.dedup_by_key(|(epoch, _)| *epoch);
        epochs
    }

    /// The leader epochs of both tiers. Pending while the manifest is needed to show where `oldest`
    /// and each later epoch end.
    pub(crate) fn poll_epochs(
        &self,
        key: PartitionKey,
        oldest: LeaderEpoch,
    ) -> Polled<Vec<(LeaderEpoch, Offset)>> {
        let known = self.known_epochs(key);
        let first = known
            .first()
            .map_or(self.partition.leader_epoch(), |first| first.0);
        if let Some(log) = self
            .tier
            .as_ref()
            .filter(|_| self.has_freed() && oldest < first)
        {
            ready!(log.poll_manifest(Offset(self.partition.log_start().0 - 1)))?;
        }
        Poll::Ready(Ok(known))
    }

    /// The committed records that wait for their upload. Excludes records that a setting holds
    /// back.
    pub(super) fn waiting_offsets(&self, log: &TieredLog) -> Range<Offset> {
        let from = log.head().settled_end().max(self.partition.log_start());
        let committed = self.partition.high_watermark();
        let end = match log.mode.get() {
            UploadMode::On => log.leading.uploadable_end.get().unwrap_or(committed),
            UploadMode::Paused | UploadMode::Leaving => from,
        };
        from..end.min(committed)
    }

    /// The bytes that are not uploaded.
    pub(super) fn waiting_bytes(&self, log: &TieredLog) -> u64 {
        let lane = self.lane();
        let key = log.key();
        let from = log.head().settled_end().max(self.partition.log_start());
        let count = || lane.bytes_from(key, from);
        log.leading.uploads.borrow_mut().waiting_bytes(
            (from, self.role().epoch()),
            lane.appended_bytes(key),
            count,
        )
    }

    /// The bytes of the log. A record in both tiers counts once.
    pub(crate) fn stored_bytes(&self, key: PartitionKey) -> u64 {
        let local = self.lane().size_bytes(key).unwrap_or(0);
        self.tier.as_ref().map_or(local, |log| {
            log.head().live_bytes() + self.waiting_bytes(log)
        })
    }

    /// The status of a partition that this core leads.
    pub(crate) fn tier_status(&self, key: PartitionKey, image: &NodeView) -> TierStatus {
        let start = self.log_start();
        let head = self.tier_head();
        let local = &self.partition;
        let mut status = TierStatus {
            state: "off",
            log_start: start,
            local_start: local.log_start().max(start),
            uploaded_end: head.end.max(start),
            high_watermark: local.high_watermark(),
            local_bytes: self.lane().size_bytes(key).unwrap_or(0),
            remote_bytes: head.live_bytes(),
            ..TierStatus::default()
        };
        let Some(log) = &self.tier else { return status };
        status.waiting_bytes = self.waiting_bytes(log);
        let exit = self.tier_exit(key, image);
        let waiting = self.waiting_offsets(log);
        let mode = log.mode.get();
        status.waited = log.leading.uploads.borrow_mut().waited(waiting, uptime());
        status.is_stalled = status.waited > log.tiers.limits.get().age + STALLED_AFTER;
        let write_problem = log.leading.problem.borrow().clone();
        status.problem = write_problem
            .or_else(|| log.read_problem())
            .or_else(|| log.tiers.bucket.delete_problem())
            .map(|it| it.to_string());
        status.state = match status.problem {
            _ if matches!(log.head_check(), HeadCheck::Conflict(_)) => "conflict",
            Some(_) => "failing",
            None if mode == UploadMode::Leaving => "ending",
            None if mode == UploadMode::Paused => "paused",
            None if status.is_stalled => "stalled",
            None => "ok",
        };
        status.problem = status.problem.or(match exit {
            Some(TierExit::Unheard(NodeId(node))) => Some(format!(
                "the replica on node {node} may have records that the others lack; start that node; to give those records up, turn tiering on, move the replica, and turn it off again"
            )),
            Some(TierExit::Late(NodeId(node), Offset(start))) => Some(format!(
                "the replica on node {node} needs the store for the records before offset {start}; wait for retention, or delete them; no replica is removed meanwhile"
            )),
            Some(TierExit::Trim(_) | TierExit::Release) | None => None,
        });
        // The controller cannot refuse a default `cleanup.policy` that a node's own file sets.
        let topic = image.topic_by_id(key.topic);
        let inherits = topic.is_some_and(|it| !it.configs.contains_key("cleanup.policy"));
        if inherits && !self.settings().cleanup_policy.delete {
            let why = "it inherits a cleanup.policy without delete, so nothing expires; set cleanup.policy=delete on the topic";
            status.problem.get_or_insert_with(|| why.to_owned());
        }
        if status.is_stalled && local.last_stable_offset() <= status.uploaded_end {
            status
                .problem
                .get_or_insert_with(|| "an open transaction holds the records back".to_owned());
        }
        status
    }
}

/// Whether an unclean election came after all records of a log with these epochs.
fn precedes_an_unclean_election(
    image: &NodeView,
    key: PartitionKey,
    epochs: &[(LeaderEpoch, Offset)],
) -> bool {
    UncleanElection::of(image, key) > epochs.last().map(|last| last.0)
}
