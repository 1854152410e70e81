//! The logs that nodes keep although they are no longer replicas.
//!
//! The controller adds a record whenever a replica leaves its lane, so it also knows the former
//! replicas of a node that is down. The node has the record removed once it has deleted the log,
//! and reports any log that has no record. Unclean elections, removals of nodes and `DeleteRecords`
//! read the records. A clean election never does, because it considers only assigned replicas.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::rc::Rc;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_planted as planted;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, Offset, TopicId};
use streambus_proto::partition::PartitionKey;
use streambus_rules::partition::custody::Proof;
use streambus_settings::topics::TopicSettings;

use super::LogPoll;
use super::core_moves::{OtherLane, of_partition, of_topic};
use super::log_polls::PolledLog;
use crate::derived::AsPlain;
use crate::{
    Change, Decide, DiskState, Image, MetadataIndex, NodeFile, NodeId, PartitionPlace, Record,
    Refusal, SIXTH_VERSION, Topic,
};

/// A log that a lane keeps after its replica has left. A partition has at most one former replica
/// on each lane of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct FormerReplica {
    /// The index of the delta that added the record, or voided its answer. A late report names an
    /// earlier index, and is ignored.
    pub since: MetadataIndex,
    /// A user has deleted the records before this offset.
    #[rkyv(with = AsPlain)]
    pub log_start: Offset,
    /// Where the log ends, if its node has answered the partition's last poll.
    pub answer: Option<PolledLog>,
}

impl Record for FormerReplica {
    type Key = OtherLane;

    fn of_topic(topic: TopicId) -> Option<RangeInclusive<OtherLane>> {
        Some(of_topic(topic))
    }
}

impl FormerReplica {
    /// A record without an answer, for the next delta.
    fn unanswered(image: &Image, log_start: Offset) -> FormerReplica {
        FormerReplica {
            since: image.index().next(),
            log_start,
            answer: None,
        }
    }

    /// The answer, unless its node has restarted since.
    pub fn current_answer(&self, image: &Image) -> Option<PolledLog> {
        self.answer.filter(|log| log.is_current(image))
    }
}

impl Image {
    /// The former replicas of a partition.
    pub fn former_replicas(
        &self,
        key: PartitionKey,
    ) -> impl Iterator<Item = (OtherLane, &FormerReplica)> {
        let records = self.table::<FormerReplica>().range(of_partition(key));
        records.map(|(lane, record)| (*lane, record))
    }

    /// The former replicas that an unclean election can use: their node is in service, and their
    /// disk works.
    pub(crate) fn electable_former_replicas(
        &self,
        key: PartitionKey,
    ) -> impl Iterator<Item = (OtherLane, &FormerReplica)> {
        self.former_replicas(key).filter(|((_, node, lane), _)| {
            if planted::on("elect-without-former-replicas") {
                return false;
            }
            self.serves(*node) && self.lane_state(*node, *lane) != DiskState::Failed
        })
    }

    /// What the metadata prove about other copies of a former replica's records. The proof decides
    /// whether the node may delete the log. `settings` resolves the settings of a topic.
    pub fn former_replica_proof(
        &self,
        former: OtherLane,
        settings: impl Fn(&Topic) -> Rc<TopicSettings>,
    ) -> Proof {
        let (key, node, lane) = former;
        let Some((topic, place)) = self.topic_by_id(key.topic).zip(self.place(key)) else {
            return Proof::GivenUp;
        };
        let has_successor = place.is_complete_on(node)
            && place.slack() == 0
            && self.replica_serves(place, node)
            && self.damage(key, node).is_none();
        if has_successor {
            return Proof::Successor;
        }
        if !self.is_led(place) {
            return Proof::None;
        }
        // The user has chosen the leader's records over those of any other replica.
        if settings(topic).unclean_leader_election_enable {
            return Proof::GivenUp;
        }
        Proof::Replicas {
            holders: self.holders(key, place),
            // No second copy can begin while this log has its lane.
            assigned: if place.lane_on(node) == Some(lane) {
                1
            } else {
                self.settled_replicas(key.topic, key.index)
            },
        }
    }

    /// The partitions of which a node keeps a former replica that may be a last copy.
    pub fn last_copies_on(
        &self,
        node: NodeId,
        settings: impl Fn(&Topic) -> Rc<TopicSettings>,
    ) -> BTreeSet<PartitionKey> {
        let own = self.table::<FormerReplica>().keys();
        let own = own.filter(|(_, other, _)| *other == node);
        let needed = own.filter(|former| {
            let proof = self.former_replica_proof(**former, &settings);
            !proof.lets_go(Offset(0)..Offset(i64::MAX))
        });
        needed.map(|(key, ..)| *key).collect()
    }
}

/// Adds the edits of former replicas that these changes cause. Each edit directly follows its
/// cause, so that both stay in one piece of a large delta.
pub(crate) fn follow_changes(image: &Image, changes: Vec<Change>) -> Vec<Change> {
    if image.version() < SIXTH_VERSION {
        return changes;
    }
    let with_edits = |change| {
        let edits = caused_edits(image, &change);
        std::iter::once(change).chain(edits)
    };
    changes.into_iter().flat_map(with_edits).collect()
}

fn caused_edits(image: &Image, change: &Change) -> Vec<Change> {
    if let Change::PartitionChanged { id, index, place } = change {
        let topic = *id;
        let index = *index;
        return follow_place(image, PartitionKey { topic, index }, place);
    }
    if let Change::NodeRemoved { node } = change {
        let own = image.table::<FormerReplica>().keys();
        let own = own.filter(|(_, other, _)| other == node);
        return own.map(|it| Change::remove::<FormerReplica>(*it)).collect();
    }
    let opened = change.edit::<LogPoll>().filter(|edit| {
        let poll = edit.record.as_ref();
        poll.is_some_and(|poll| poll.winner.is_none() && poll.logs.is_empty())
    });
    // A node may drop a log between two polls, so no answer counts for a later one.
    let records = opened.into_iter();
    let records = records.flat_map(|edit| image.former_replicas(edit.key));
    records
        .map(|(lane, it)| Change::put(lane, FormerReplica::unanswered(image, it.log_start)))
        .collect()
}

/// The edits for a partition's new `place`. A replica that has left its lane becomes a former one,
/// and a former replica whose lane is assigned again stops being one.
fn follow_place(image: &Image, key: PartitionKey, place: &PartitionPlace) -> Vec<Change> {
    let Some(before) = image.place(key).filter(|it| it.replicas != place.replicas) else {
        return Vec::new();
    };
    let left = before.replicas.iter().filter(|replica| {
        // After a handover, another lane of the node has every record of the old lane.
        let is_handed_over = before.in_sync.contains(&replica.node)
            && place.in_sync.contains(&replica.node)
            && image.replica_serves(before, replica.node);
        !is_handed_over && !place.replicas.contains(replica)
    });
    let record = FormerReplica::unanswered(image, Offset(0));
    let made = left.map(|replica| Change::put((key, replica.node, replica.lane), record));
    let known = image.former_replicas(key).map(|(lane, _)| lane);
    let resumed = known.filter(|(_, node, lane)| place.lane_on(*node) == Some(*lane));
    made.chain(resumed.map(Change::remove::<FormerReplica>))
        .collect()
}

/// A node corrects the records of its lanes. Outdated reports are ignored.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct ReportFormerReplicas {
    /// One for each log.
    pub reports: Vec<FormerReport>,
}

/// See [`ReportFormerReplicas`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct FormerReport {
    /// The log.
    #[rkyv(with = AsPlain)]
    pub lane: OtherLane,
    /// What the node has found in the lane.
    pub state: FormerState,
}

/// What a lane has. The indexes are [`FormerReplica::since`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum FormerState {
    /// A log without a record: one of an earlier cluster version, or of a restored disk.
    Unrecorded,
    /// The node has deleted the log.
    Dropped(MetadataIndex),
    /// The log's answer to the open poll. The node keeps the log until the poll is closed.
    Polled(MetadataIndex, PolledLog),
}

impl FormerReport {
    /// The report that a node must send for one of its lanes, if any. `log` describes the former
    /// replica that the lane has, if it has one.
    pub fn due(image: &Image, lane: OtherLane, log: Option<PolledLog>) -> Option<FormerReport> {
        let record = image.table::<FormerReplica>().get(&lane);
        let state = match (record, log) {
            (None, None) => return None,
            (None, Some(_)) => FormerState::Unrecorded,
            (Some(record), None) => FormerState::Dropped(record.since),
            (Some(record), Some(log)) => FormerState::Polled(record.since, log),
        };
        let report = FormerReport { lane, state };
        report.change(image).map(|_| report)
    }

    fn change(&self, image: &Image) -> Option<Change> {
        let (key, node, lane) = self.lane;
        let known = image.table::<FormerReplica>().get(&self.lane);
        let current = |since| known.filter(|record| record.since == since);
        match self.state {
            FormerState::Unrecorded => {
                let is_news = known.is_none()
                    && image.version() >= SIXTH_VERSION
                    && image.place(key)?.lane_on(node) != Some(lane)
                    && usize::from(lane) < image.lane_partitions(node).len();
                let record = FormerReplica::unanswered(image, Offset(0));
                is_news.then(|| Change::put(self.lane, record))
            }
            FormerState::Dropped(since) => {
                current(since).map(|_| Change::remove::<FormerReplica>(self.lane))
            }
            FormerState::Polled(since, log) => {
                let mut record = *current(since)?;
                let is_news = LogPoll::of(image, key).is_some()
                    && log.node == node
                    && log.is_current(image)
                    && record.current_answer(image).is_none();
                record.answer = Some(log);
                is_news.then(|| Change::put(self.lane, record))
            }
        }
    }
}

impl Decide for ReportFormerReplicas {
    const MAY_REPEAT: bool = true;

    fn decide(&self, image: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        let mut seen = BTreeSet::new();
        let reports = self.reports.iter().filter(|one| seen.insert(one.lane));
        Ok(reports.filter_map(|one| one.change(image)).collect())
    }
}

/// A leader has served `DeleteRecords`. Former replicas delete those records too: at the latest
/// when their nodes return, and before they answer a poll.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct TrimFormerReplicas {
    /// The partition.
    #[rkyv(with = AsPlain)]
    pub key: PartitionKey,
    /// The epoch of the leader. A later leader may give the offsets to other records.
    #[rkyv(with = AsPlain)]
    pub leader_epoch: LeaderEpoch,
    /// The first offset to keep.
    #[rkyv(with = AsPlain)]
    pub log_start: Offset,
}

impl TrimFormerReplicas {
    /// The command that a partition with this log start needs, if any.
    pub fn due(image: &Image, key: PartitionKey, log_start: Offset) -> Option<TrimFormerReplicas> {
        let mut records = image.former_replicas(key);
        if !records.any(|(_, record)| record.log_start < log_start) {
            return None;
        }
        Some(TrimFormerReplicas {
            key,
            leader_epoch: image.place(key)?.leader_epoch,
            log_start,
        })
    }
}

impl Decide for TrimFormerReplicas {
    const MAY_REPEAT: bool = true;

    fn decide(&self, image: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        let leader_epoch = image.place(self.key).map(|place| place.leader_epoch);
        if leader_epoch != Some(self.leader_epoch) {
            let message = "the partition has another leader epoch now";
            return Err(Refusal::new(ErrorCode::NotLeaderOrFollower, message));
        }
        let trimmed = FormerReplica::unanswered(image, self.log_start);
        let records = image.former_replicas(self.key);
        let behind = records.filter(|(_, record)| record.log_start < self.log_start);
        Ok(behind.map(|(lane, _)| Change::put(lane, trimmed)).collect())
    }
}

#[cfg(test)]
mod tests;
