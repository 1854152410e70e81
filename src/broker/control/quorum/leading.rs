//! What the controller has besides Raft. It is dropped with the leadership.

use std::collections::BTreeMap;
use std::time::Duration;

use streambus_metadata::tables::longest_lease::LongestLease;
use streambus_metadata::tables::{AwaitedLogs, DamagedReplica, LogPoll, NodeDisks, NodeLinks};
use streambus_metadata::{
    Alteration, Change, Command, ConfigEdit, ConfigOp, ConfigScope, Delta, Image, Member,
    NodeAvailability, NodeId,
};
use streambus_proto::ids::TopicId;
use streambus_rules::deletions::Deletions;
use streambus_rules::sessions::Sessions;
use streambus_rules::slow_disks::SlowDisks;
use streambus_settings::cluster::SLOW_DISK;
use streambus_shards::{Instant, now};

use super::events::ClusterEvents;
use super::heartbeats::{Grant, Heartbeat};
use super::polls::OpenPolls;
use super::rebalancer::Rebalancer;
use super::walks::PartitionWalks;

/// How often leadership returns to the preferred replicas.
pub(super) const BALANCE_EVERY: Duration = Duration::from_secs(5);

/// The leaders that give up their slack within this time share one look at all partitions.
const HAND_OVER_AFTER: Duration = Duration::from_millis(10);

/// See the module.
pub(super) struct ControllerState {
    pub(super) term: u64,
    /// The image with all deltas that were decided, committed or not.
    pub(super) image: Image,
    /// When the term began, and this node's `cluster.session_timeout_ms`.
    began: (Instant, Duration),
    sessions: Sessions<NodeId>,
    deletions: Deletions<NodeId, TopicId>,
    /// The last heartbeat of each node that waits for its answer.
    unanswered: BTreeMap<NodeId, Heartbeat>,
    /// Answers by their rounds. They wait until most voters confirm that this is still the
    /// controller. Without that, Raft ends the term within two election timeouts.
    rounds: BTreeMap<u64, Vec<(NodeId, Grant)>>,
    last_round: u64,
    disks: SlowDisks<NodeId>,
    pub(super) rebalancer: Rebalancer,
    pub(super) polls: OpenPolls,
    pub(super) walks: PartitionWalks,
    /// When the partitions next get their best leaders.
    pub(super) next_balance: Instant,
    pub(super) events: ClusterEvents,
}

/// A node that goes out of service or comes back: its broker epoch, and whether it is fenced.
pub(super) type Fence = (NodeId, u64, bool);

impl ControllerState {
    /// The state at the begin of a term.
    pub(super) fn new(term: u64, image: Image, session_timeout: Duration) -> ControllerState {
        ControllerState {
            term,
            polls: OpenPolls::of(&image),
            image,
            began: (now(), session_timeout),
            sessions: Sessions::new(session_timeout),
            deletions: Deletions::default(),
            unanswered: BTreeMap::new(),
            rounds: BTreeMap::new(),
            last_round: 0,
            walks: PartitionWalks::default(),
            disks: SlowDisks::default(),
            rebalancer: Rebalancer::default(),
            next_balance: now() + BALANCE_EVERY,
            events: ClusterEvents::new(),
        }
    }

    /// Nodes whose processes have ended. They are not waited for until their sessions end. `least`
    /// is longer than the time between two heartbeats: a node that is heard has not ended, whatever
    /// its firewall says.
    pub(super) fn ended(&self, least: Duration, has_ended: impl Fn(&Member) -> bool) -> Vec<Fence> {
        let now = now().since_start();
        let members = self.image.members();
        let ended = members.filter(|member| {
            self.image.serves(member.node)
                && has_ended(member)
                && self.sessions.is_quiet(member.node, now, least)
        });
        let fence = |member: &Member| {
            let registration = self.image.registration(member.node)?;
            Some((member.node, registration.broker_epoch, true))
        };
        ended.filter_map(fence).collect()
    }

    /// Nodes that were heard again, and nodes that are silent. With `all`, also those that are
    /// fenced already: a node that registered and did not come into service may still be in in-sync
    /// sets.
    pub(super) fn fences(&mut self, own: NodeId, heard: Vec<Heartbeat>, all: bool) -> Vec<Fence> {
        let now = now().since_start();
        let (_, session) = self.began;
        let longest = self.image.longest_lease().unwrap_or_default();
        self.sessions.set_timeout(session.max(longest));
        self.sessions.heard(own, now);
        let mut fences = Vec::new();
        for heartbeat in heard {
            let Heartbeat {
                node, broker_epoch, ..
            } = heartbeat;
            let registration = self.image.registration(node);
            if registration.is_none_or(|known| known.broker_epoch != broker_epoch)
                || self.walks.fencing() == Some(node)
            {
                continue;
            }
            self.sessions.heard(node, now);
            self.deletions
                .record_dropped(node, heartbeat.dropped_before.0);
            self.unanswered.insert(node, heartbeat);
            if !self.image.serves(node) {
                fences.push((node, broker_epoch, false));
            }
        }
        // A node that comes back may be able to lead partitions that wait for a silent one.
        let all = all || !fences.is_empty();
        let looked_at = self.image.nodes();
        let looked_at = looked_at.filter(|(node, _)| all || self.image.serves(*node));
        let silent = self.sessions.silent(looked_at.map(|(node, _)| node), now);
        fences.extend(silent.into_iter().filter_map(|node| {
            let registration = self.image.registration(node)?;
            Some((node, registration.broker_epoch, true))
        }));
        fences
    }

    /// The command that records the length of this controller's leases, if that is due. A shorter
    /// one must wait until the leases of earlier controllers have ended.
    pub(super) fn record_lease(&self) -> Option<Command> {
        let (began, own) = self.began;
        let recorded = self.image.longest_lease()?;
        let is_due = own > recorded || (own < recorded && began.elapsed() >= recorded);
        is_due.then(|| LongestLease::of(own).into())
    }

    /// The command that marks the disk of a node as slow, or as fast again, if that is due.
    pub(super) fn judge_disk(&mut self, heartbeat: &Heartbeat) -> Option<Command> {
        let Heartbeat {
            node, commit_time, ..
        } = *heartbeat;
        let is_slow = self
            .disks
            .reported(node, commit_time, now().since_start())?;
        let (op, value) = match (is_slow, self.image.availability(node)) {
            (true, NodeAvailability::Full | NodeAvailability::Maintenance) => {
                if heartbeat.has_full_disk() {
                    tracing::warn!(
                        node = node.0,
                        "the disk of a node is full, so other nodes take over its work; delete topics, shorten retention, or make room"
                    );
                } else {
                    tracing::warn!(
                        node = node.0,
                        ?commit_time,
                        "the disk of a node is much slower than the others, so other nodes take over its work"
                    );
                }
                (ConfigOp::Set, Some("true".to_owned()))
            }
            (false, NodeAvailability::SlowDisk) => {
                tracing::info!(
                    node = node.0,
                    "the disk of a node has room and is fast again"
                );
                (ConfigOp::Delete, None)
            }
            _ => return None,
        };
        let name = SLOW_DISK.to_owned();
        Some(Command::AlterBrokerConfig {
            scope: ConfigScope::Node(node),
            alteration: Alteration::Edit(vec![ConfigEdit { name, op, value }]),
        })
    }

    /// See [`Sessions::stood_still`].
    pub(super) fn stood_still(&mut self, time: Duration) {
        self.sessions.stood_still(time);
    }

    /// Absorbs a delta that Raft has accepted.
    pub(super) fn decided(&mut self, delta: &Delta) {
        let awaits_logs = delta.edits::<AwaitedLogs>().next().is_some();
        let is_polled = delta.edits::<LogPoll>().next().is_some();
        let of_disks = delta.edits::<NodeDisks>().count() + delta.edits::<DamagedReplica>().count();
        if of_disks + delta.edits::<NodeLinks>().count() > 0 {
            self.next_balance = now();
        }
        for change in &delta.changes {
            match change {
                // Its first heartbeat follows.
                Change::NodeRegistered { node, .. } => {
                    self.sessions.heard(*node, now().since_start());
                }
                // The availability of a node may have changed.
                Change::BrokerConfigsSet { .. } => self.next_balance = now(),
                Change::PartitionChanged { id, index, place } => {
                    let Some(topic) = self.image.topic_by_id(*id) else {
                        continue;
                    };
                    let epoch_before = topic.partition(*index).map(|it| it.leader_epoch);
                    let had_slack = topic.partition(*index).is_some_and(|it| it.slack.is_some());
                    if had_slack && place.slack.is_none() {
                        // Its leader may have given the slack up to hand over.
                        self.next_balance = self.next_balance.min(now() + HAND_OVER_AFTER);
                    }
                    if place.in_sync.is_empty()
                        && (is_polled || epoch_before == Some(place.leader_epoch))
                    {
                        continue;
                    }
                    if place.in_sync.is_empty() && awaits_logs {
                        tracing::warn!(topic = %topic.name, index, "all complete replicas of a partition with write.caching have crashed; it has no leader until all its replicas run, or until an unclean election");
                    } else if place.in_sync.is_empty() {
                        tracing::error!(topic = %topic.name, index, "the last complete replica of a partition was repaired and may lack acknowledged records; the partition has no leader until an unclean election");
                    } else if let Some(before) = topic.partition(*index)
                        && !place
                            .in_sync
                            .iter()
                            .any(|node| before.is_complete_on(*node))
                        && !self.image.is_led(before)
                        && !is_polled
                    {
                        tracing::error!(topic = %topic.name, index, leader = place.leader.0, "unclean election: the new leader may lack acknowledged records");
                    }
                }
                _ => {}
            }
        }
        self.image.absorb(delta);
        self.polls.absorbed(&self.image, delta);
    }

    /// Prepares the answers to the heartbeats so far. Returns the number of the round, if there are
    /// any.
    pub(super) fn begin_round(&mut self, session_timeout: Duration) -> Option<u64> {
        if self.unanswered.is_empty() {
            return None;
        }
        let recorded = self.image.longest_lease();
        let length = session_timeout.min(recorded.unwrap_or(Duration::MAX));
        let grant = |heartbeat: Heartbeat| Grant {
            broker_epoch: heartbeat.broker_epoch,
            index: self.image.index(),
            until: heartbeat.sent.saturating_add(length),
        };
        let heard = std::mem::take(&mut self.unanswered).into_iter();
        let grants = heard
            .map(|(node, heartbeat)| (node, grant(heartbeat)))
            .collect();
        self.last_round += 1;
        self.rounds.insert(self.last_round, grants);
        Some(self.last_round)
    }

    /// The answers that may be sent, because most voters have confirmed this round.
    pub(super) fn confirmed(&mut self, round: u64) -> Vec<(NodeId, Grant)> {
        let due = self.rounds.extract_if(..=round, |_, _| true);
        due.flat_map(|(_, grants)| grants).collect()
    }

    /// Deleted topics that no node has data of any more.
    pub(super) fn forgotten(&mut self) -> Option<Vec<TopicId>> {
        let deleted = || self.image.deleted_topics().iter().copied().collect();
        let nodes = self.image.nodes().map(|(node, _)| node);
        self.deletions.due(nodes, (self.image.index().0, deleted))
    }
}
