//! Before an unclean election, the controller polls the replicas and the former replicas for the
//! ends of their logs, like Kafka's unclean recovery (KIP-966).
//!
//! The controller closes the poll once all replicas in service have answered, or after a short
//! wait. The record stays, and says what the election has given up. Former replicas answer in
//! [their own records](super::former_replicas).

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fmt::Write;
use std::ops::RangeInclusive;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_planted as planted;
use streambus_proto::ids::TopicId;
use streambus_proto::partition::PartitionKey;
use streambus_settings::cluster::MAINTENANCE;

use crate::derived::AsPlain;
use crate::reassignments::{any_leader, elect_former};
use crate::{Change, Decide, Image, NodeFile, NodeId, PartitionPlace, Record, Refusal, Replica};

/// The last poll of a partition.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct LogPoll {
    /// The leader epoch in which the partition had no leader.
    pub leader_epoch: i32,
    /// The node that was elected. `None` while the poll is open.
    pub winner: Option<NodeId>,
    /// The answers, at most one for each replica.
    pub logs: Vec<PolledLog>,
}

/// A replica's answer to a poll: where its log ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct PolledLog {
    /// The replica's node.
    pub node: NodeId,
    /// The node's broker epoch. After a restart the answer is void: the disk may have changed.
    pub broker_epoch: u64,
    /// The leader epoch of the last intact record. `None` if the log has never had one.
    pub last_epoch: Option<i32>,
    /// The offset after that record.
    pub end: i64,
    /// Whether a repair has left a hole at that offset.
    pub has_hole: bool,
}

impl PolledLog {
    /// Whether the node has not restarted since it answered.
    pub(super) fn is_current(&self, image: &Image) -> bool {
        let registration = image.registration(self.node);
        registration.is_some_and(|known| known.broker_epoch == self.broker_epoch)
    }

    /// How far the log reaches, as a sort key: a later leader epoch beats a higher offset.
    fn reach(&self) -> (Option<i32>, i64) {
        (self.last_epoch, self.end)
    }

    fn is_damaged(&self) -> bool {
        self.has_hole || self.last_epoch.is_none()
    }
}

impl Record for LogPoll {
    type Key = PartitionKey;

    fn of_topic(topic: TopicId) -> Option<RangeInclusive<PartitionKey>> {
        let [first, last] = [0, i32::MAX].map(|index| PartitionKey { topic, index });
        Some(first..=last)
    }
}

impl LogPoll {
    fn new(place: &PartitionPlace) -> LogPoll {
        LogPoll {
            leader_epoch: place.leader_epoch.0,
            winner: None,
            logs: Vec::new(),
        }
    }

    /// The open poll of a partition that still has no leader, and the partition's place.
    pub fn of(image: &Image, key: PartitionKey) -> Option<(&LogPoll, &PartitionPlace)> {
        let poll = image.table::<Self>().get(&key)?;
        let place = image.place(key)?;
        let is_current = poll.leader_epoch == place.leader_epoch.0 && !image.is_led(place);
        (poll.winner.is_none() && is_current).then_some((poll, place))
    }

    /// The partitions whose polls the controller has not closed.
    pub fn open(image: &Image) -> impl Iterator<Item = PartitionKey> {
        let polls = image.table::<Self>().iter();
        polls.filter_map(|(key, poll)| poll.winner.is_none().then_some(*key))
    }

    /// What a node has answered since its latest start.
    pub fn log_of(&self, image: &Image, node: NodeId) -> Option<&PolledLog> {
        let mut logs = self.logs.iter();
        logs.find(|log| log.node == node && log.is_current(image))
    }

    /// Whether a replica or a former replica in service has yet to answer.
    pub fn awaits_answers(image: &Image, key: PartitionKey) -> bool {
        Self::of(image, key).is_some_and(|(poll, place)| {
            let mut nodes = place.replicas.iter().map(|replica| replica.node);
            let mut former = image.electable_former_replicas(key);
            nodes
                .any(|node| image.replica_serves(place, node) && poll.log_of(image, node).is_none())
                || former.any(|(_, record)| record.current_answer(image).is_none())
        })
    }

    /// The answer of the best replica in service. A damaged replica comes last, unless it has more
    /// intact records than every undamaged one.
    fn best_answer(&self, image: &Image, place: &PartitionPlace) -> Option<PolledLog> {
        let nodes = place.replicas.iter().map(|replica| replica.node);
        let serving = nodes.filter(|node| image.replica_serves(place, *node));
        let logs: Vec<_> = serving.filter_map(|it| self.log_of(image, it)).collect();
        let undamaged = logs.iter().filter(|log| !log.is_damaged());
        let undamaged_reach = undamaged.map(|log| log.reach()).max();
        let best = logs.iter().min_by_key(|log| {
            (
                log.is_damaged() && Some(log.reach()) <= undamaged_reach,
                image.is_set(log.node, MAINTENANCE),
                Reverse(log.reach()),
            )
        });
        best.map(|log| **log)
    }

    /// A text for operators: what the last election of a partition has kept and given up. `None`
    /// while the poll is open.
    pub fn describe_outcome(image: &Image, key: PartitionKey) -> Option<String> {
        let poll = image.table::<Self>().get(&key)?;
        let place = image.place(key)?;
        let log_of = |node| poll.logs.iter().find(|log| log.node == node);
        let won = log_of(poll.winner?)?;
        let mut text = format!("node {} leads, intact up to offset {}", won.node.0, won.end);
        let others = place.replicas.iter().filter(|it| it.node != won.node);
        for node in others.map(|replica| replica.node) {
            // Writing to a string can't fail.
            let _ = match log_of(node) {
                None => write!(text, "; node {} did not answer, and may have more", node.0),
                Some(log) if log.last_epoch.is_none() => write!(text, "; node {} is empty", node.0),
                Some(log) if log.end > won.end => write!(
                    text,
                    "; node {} gives up at least offsets {} to {}",
                    node.0,
                    won.end,
                    log.end - 1
                ),
                Some(log) => write!(text, "; node {} ends at offset {}", node.0, log.end),
            };
        }
        let silent = image
            .former_replicas(key)
            .filter(|((_, node, _), record)| record.answer.is_none() && log_of(*node).is_none());
        for ((_, NodeId(node), _), _) in silent {
            let _ = write!(
                text,
                "; the former replica on node {node} did not answer, and may have more"
            );
        }
        Some(text)
    }
}

/// The former replica with the most intact records, if it has more than the `best` replica.
///
/// Maintenance is ignored here, because a decommissioned node is in maintenance and has only former
/// replicas.
fn better_former(
    image: &Image,
    key: PartitionKey,
    best: Option<PolledLog>,
) -> Option<(Replica, PolledLog)> {
    let answers = image
        .electable_former_replicas(key)
        .filter_map(|((_, node, lane), record)| {
            Some((Replica { node, lane }, record.current_answer(image)?))
        });
    let to_beat = best.map(|log| log.reach());
    answers
        .filter(|(_, log)| log.last_epoch.is_some() && Some(log.reach()) > to_beat)
        .max_by_key(|(_, log)| (log.reach(), !log.has_hole))
}

/// Begins an unclean election: elects a complete replica at once, or else opens a poll. `None` if
/// neither a replica nor a former replica is in service.
pub(crate) fn elect(
    image: &Image,
    key: PartitionKey,
    place: &PartitionPlace,
) -> Option<Vec<Change>> {
    let Some(leader) = any_leader(image, place) else {
        let has_former = image.electable_former_replicas(key).next().is_some();
        return has_former.then(|| open_poll(image, key, place));
    };
    if image.lacks_members(place) {
        // No member in service is known to have all committed records.
        let place = place.offline(leader);
        let poll = Change::put(key, LogPoll::new(&place));
        return Some(vec![Change::partition_changed(key, place), poll]);
    }
    if planted::on("elect-uncleanly-without-a-poll") || place.is_complete_on(leader) {
        return Some(vec![led_by(key, place, leader)]);
    }
    Some(open_poll(image, key, place))
}

fn open_poll(image: &Image, key: PartitionKey, place: &PartitionPlace) -> Vec<Change> {
    let is_new = LogPoll::of(image, key).is_none();
    Vec::from_iter(is_new.then(|| Change::put(key, LogPoll::new(place))))
}

fn led_by(key: PartitionKey, place: &PartitionPlace, leader: NodeId) -> Change {
    Change::partition_changed(key, place.led_by(leader))
}

/// Replicas report where their logs end. Outdated answers are ignored.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct AnswerPolls {
    /// One for each partition.
    pub answers: Vec<PollAnswer>,
}

/// See [`AnswerPolls`].
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct PollAnswer {
    /// The partition.
    #[rkyv(with = AsPlain)]
    pub key: PartitionKey,
    /// See [`LogPoll::leader_epoch`].
    pub leader_epoch: i32,
    /// The log.
    pub log: PolledLog,
}

impl Decide for AnswerPolls {
    const MAY_REPEAT: bool = true;

    fn decide(&self, image: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        let mut seen = BTreeSet::new();
        let answers = self.answers.iter().filter(|one| seen.insert(one.key));
        let change = |answer: &PollAnswer| {
            let key = answer.key;
            let log = answer.log;
            let (poll, place) = LogPoll::of(image, key)?;
            let is_news = poll.leader_epoch == answer.leader_epoch
                && log.is_current(image)
                && place.lane_on(log.node).is_some()
                && poll.log_of(image, log.node).is_none();
            if !is_news {
                return None;
            }
            let mut poll = poll.clone();
            poll.logs.retain(|other| other.node != log.node);
            poll.logs.push(log);
            Some(Change::put(key, poll))
        };
        Ok(answers.filter_map(change).collect())
    }
}

/// Elects the best replicas that have answered. Only the controller asks for this.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct ClosePolls {
    /// The partitions.
    #[rkyv(with = AsPlain)]
    pub keys: Vec<PartitionKey>,
}

impl Decide for ClosePolls {
    const MAY_REPEAT: bool = false;

    fn decide(&self, image: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        let close = |key: PartitionKey| {
            let (poll, place) = LogPoll::of(image, key)?;
            let complete = any_leader(image, place).filter(|node| place.is_complete_on(*node));
            if let Some(leader) = complete {
                let ended = Change::remove::<LogPoll>(key);
                return Some(vec![led_by(key, place, leader), ended]);
            }
            let best = poll.best_answer(image, place);
            let mut poll = poll.clone();
            let mut changes = if let Some((former, log)) = better_former(image, key, best) {
                poll.logs.retain(|other| other.node != log.node);
                poll.logs.push(log);
                poll.winner = Some(log.node);
                elect_former(image, key, place, former)
            } else {
                poll.winner = Some(best?.node);
                vec![led_by(key, place, best?.node)]
            };
            changes.push(Change::put(key, poll));
            Some(changes)
        };
        let keys: BTreeSet<PartitionKey> = self.keys.iter().copied().collect();
        let closed = |key| close(key).unwrap_or_else(|| vec![Change::remove::<LogPoll>(key)]);
        Ok(keys.into_iter().flat_map(closed).collect())
    }
}

#[cfg(test)]
mod tests;
