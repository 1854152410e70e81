//! The controller's state besides Raft: sessions, leases and plans. It lasts for one term.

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

/// How often the controller balances the cluster, which includes electing preferred leaders.
pub(super) const BALANCE_EVERY: Duration = Duration::from_secs(5);

/// The delay of the balancing after a leader has given up the slack of its majority commits. All
/// leaders that do so within this time share one pass over all partitions.
const HAND_OVER_AFTER: Duration = Duration::from_millis(10);

/// What a node holds only while it is the controller.
pub(super) struct ControllerState {
    pub(super) term: u64,
    /// The image with all deltas that were decided, committed or not.
    pub(super) image: Image,
    term_began_at: Instant,
    /// This node's `cluster.session_timeout_ms`.
    session_timeout: Duration,
    sessions: Sessions<NodeId>,
    deletions: Deletions<NodeId, TopicId>,
    /// The last heartbeat of each node that waits for its answer.
    unanswered: BTreeMap<NodeId, Heartbeat>,
    /// The leases of each round of heartbeats. They wait until a majority of the voters confirms
    /// that this node is still the controller. Without a majority, Raft ends the term within two
    /// election timeouts, which bounds this map.
    rounds: BTreeMap<u64, Vec<(NodeId, Grant)>>,
    last_round: u64,
    disks: SlowDisks<NodeId>,
    pub(super) rebalancer: Rebalancer,
    pub(super) polls: OpenPolls,
    pub(super) walks: PartitionWalks,
    /// When the controller next balances the cluster.
    pub(super) next_balance: Instant,
    pub(super) events: ClusterEvents,
}

/// A node that the controller should fence or unfence.
pub(super) struct FenceChange {
    pub(super) node: NodeId,
    /// The registration that the change applies to.
    pub(super) broker_epoch: u64,
    /// Whether the node is fenced afterwards.
    pub(super) is_fenced: bool,
}

impl ControllerState {
    /// The state at the start of a term.
    pub(super) fn new(term: u64, image: Image, session_timeout: Duration) -> ControllerState {
        ControllerState {
            term,
            polls: OpenPolls::of(&image),
            image,
            term_began_at: now(),
            session_timeout,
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

    /// The fences for nodes whose processes have ended. Their sessions need not expire first.
    ///
    /// A firewall can make a running node look ended. So the node must also have been silent for
    /// `least`, which is longer than the time between two heartbeats.
    pub(super) fn fences_for_ended_nodes(
        &self,
        least: Duration,
        has_ended: impl Fn(&Member) -> bool,
    ) -> Vec<FenceChange> {
        let now = now().since_start();
        let members = self.image.members();
        let ended = members.filter(|member| {
            self.image.serves(member.node)
                && has_ended(member)
                && self.sessions.is_quiet(member.node, now, least)
        });
        ended
            .filter_map(|member| self.fence_for(member.node))
            .collect()
    }

    /// The change that fences the latest registration of a node.
    fn fence_for(&self, node: NodeId) -> Option<FenceChange> {
        Some(FenceChange {
            node,
            broker_epoch: self.image.registration(node)?.broker_epoch,
            is_fenced: true,
        })
    }

    /// Records the heartbeats. Returns the changes that unfence the fenced nodes among their
    /// senders, and that fence the nodes whose sessions have expired.
    ///
    /// With `include_fenced`, silent nodes that are already fenced are fenced again. A node that
    /// has registered and never sent a heartbeat may still be in ISRs.
    pub(super) fn update_sessions(
        &mut self,
        own: NodeId,
        heard: Vec<Heartbeat>,
        include_fenced: bool,
    ) -> Vec<FenceChange> {
        let now = now().since_start();
        // An earlier controller may have granted longer leases than this one does.
        let longest = self.image.longest_lease();
        self.sessions.set_timeout(self.session_timeout.max(longest));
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
                fences.push(FenceChange {
                    node,
                    broker_epoch,
                    is_fenced: false,
                });
            }
        }
        // A node that comes back may be able to lead partitions that wait for a silent one.
        let include_fenced = include_fenced || !fences.is_empty();
        let nodes = self.image.nodes().map(|(node, _)| node);
        let checked = nodes.filter(|node| include_fenced || self.image.serves(*node));
        let silent = self.sessions.silent(checked, now);
        fences.extend(silent.into_iter().filter_map(|node| self.fence_for(node)));
        fences
    }

    /// The command that stores this controller's lease length as the cluster's longest, if they
    /// differ. A shorter length is stored only after the leases of earlier controllers have ended.
    pub(super) fn lease_length_command(&self) -> Option<Command> {
        let own = self.session_timeout;
        let recorded = self.image.longest_lease();
        let is_due = own > recorded || (own < recorded && self.term_began_at.elapsed() >= recorded);
        is_due.then(|| LongestLease::of(own).into())
    }

    /// Records the write latency in a heartbeat. Returns the command that marks the node's disk as
    /// slow, or as fast again, if its state has changed. A full disk counts as slow.
    pub(super) fn slow_disk_command(&mut self, heartbeat: &Heartbeat) -> Option<Command> {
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

    /// Extends all sessions by the time for which the controller itself was paused.
    pub(super) fn extend_sessions(&mut self, time: Duration) {
        self.sessions.stood_still(time);
    }

    /// Absorbs a delta that Raft has accepted and not yet committed. Brings the next balancing
    /// forward if the delta calls for it, and logs partitions that may have lost records.
    pub(super) fn absorb_proposed(&mut self, delta: &Delta) {
        let awaits_logs = delta.edits::<AwaitedLogs>().next().is_some();
        let is_polled = delta.edits::<LogPoll>().next().is_some();
        let changes_disks_or_links = delta.edits::<NodeDisks>().next().is_some()
            || delta.edits::<DamagedReplica>().next().is_some()
            || delta.edits::<NodeLinks>().next().is_some();
        if changes_disks_or_links {
            self.next_balance = now();
        }
        for change in &delta.changes {
            match change {
                // The session starts now, so that the node has time for its first heartbeat.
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
                        // The leader may have given up its slack to hand over the partition.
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
        self.polls.track_delta(&self.image, delta);
    }

    /// Turns the unanswered heartbeats into a round of leases that waits for confirmation. Returns
    /// the number of the round, or `None` if there are no such heartbeats.
    pub(super) fn begin_round(&mut self, session_timeout: Duration) -> Option<u64> {
        if self.unanswered.is_empty() {
            return None;
        }
        let length = session_timeout.min(self.image.longest_lease());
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

    /// Removes and returns the leases up to this round, which a majority of voters has confirmed.
    pub(super) fn take_confirmed_grants(&mut self, round: u64) -> Vec<(NodeId, Grant)> {
        let due = self.rounds.extract_if(..=round, |_, _| true);
        due.flat_map(|(_, grants)| grants).collect()
    }

    /// The deleted topics whose data every node has dropped, so that the metadata can forget them.
    pub(super) fn topics_to_forget(&mut self) -> Option<Vec<TopicId>> {
        let deleted = || self.image.deleted_topics().iter().copied().collect();
        let nodes = self.image.nodes().map(|(node, _)| node);
        self.deletions.due(nodes, (self.image.index().0, deleted))
    }
}
