//! Keeps a replica from leading until it is known to have lost nothing.
//!
//! After a node starts, none of its replicas is **proven**. A replica becomes proven when it has
//! caught up with a leader, or has compared its log with those of the other replicas: see
//! [`streambus_rules::partition::log_check`]. Until then it does not lead, even if the metadata
//! name it as the leader. For example:
//!
//! 1. Node A leads, and all replicas have committed offsets 0 to 99.
//! 2. A restarts from a disk snapshot that ends at offset 80. The metadata still name A as leader.
//! 3. If A led now, its followers would truncate the acknowledged records 80 to 99.
//! 4. So A first collects the followers' log ends, and asks the controller to elect one of them.
//!
//! The wait for other replicas is bounded. A replica that answers later with committed records
//! still takes over, unless other records were committed at those offsets.
//!
//! With slack, each new leader is checked, and waits without a bound for enough replicas: see
//! [`streambus_rules::partition::majority`].

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use streambus_broker_control::Submit;
use streambus_metadata::tables::UncleanElection;
use streambus_metadata::{Command, Image, InSyncChange, NodeId, NodeView, PartitionPlace};
use streambus_planted as planted;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::partition::PartitionKey;
use streambus_rules::partition::log_check::{ComparedLog, OtherReplica, OwnLog, Successor};
use streambus_rules::partition::{LogTail, first_missing};
use streambus_shards::sync::{Notify, either};
use streambus_shards::{now, sleep, spawn, yield_if_needed};
use streambus_telemetry::{PartitionProblem, PartitionTrouble};

use super::{Comparison, FollowingNode, ReplicaRole};
use crate::hosted::{HostedPartition, Partitions};
use crate::image::CoreImage;
use crate::parts::BaseParts;
use crate::roles::{Observers, RoleEvent};

/// How often an undecided check is repeated.
const RECHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The most partitions in one request to the controller.
const CHANGES_MAX: usize = 1_000;

/// Whether a bug is planted that these checks would repair, so that no checker could find it.
pub(super) fn would_hide_a_planted_bug() -> bool {
    for bug in [
        "commit-without-the-slowest",
        "report-before-durable",
        "reuse-the-leader-epoch",
        "shrink-without-the-controller",
        "truncate-to-the-high-watermark",
    ] {
        if planted::on(bug) {
            return true;
        }
    }
    false
}

/// Runs the log checks of the partitions that one core should lead.
pub struct LogChecks {
    /// Whether the cluster has yet to accept this start. The metadata may be stale until then.
    is_starting: Cell<bool>,
    /// The lanes that are known to be older copies, or whose disks had failed.
    suspect_lanes: RefCell<Vec<u16>>,
    /// How long a replica that has restarted waits for the others.
    restart_wait: Cell<Duration>,
    /// The partitions to check next.
    due: RefCell<BTreeSet<PartitionKey>>,
    became_due: Notify,
    /// The elections that have outlasted `restart_wait`, with the nodes that have not answered.
    stuck: RefCell<BTreeMap<PartitionKey, Vec<NodeId>>>,
    image: Rc<CoreImage>,
    partitions: Rc<Partitions>,
    observers: Rc<Observers>,
}

impl LogChecks {
    pub(crate) fn new(base: &BaseParts, observers: &Rc<Observers>) -> LogChecks {
        LogChecks {
            is_starting: Cell::new(base.image.with(|image| !image.voters().is_empty())),
            suspect_lanes: RefCell::default(),
            restart_wait: Cell::default(),
            due: RefCell::default(),
            became_due: Notify::default(),
            stuck: RefCell::default(),
            image: Rc::clone(&base.image),
            partitions: Rc::clone(&base.partitions),
            observers: Rc::clone(observers),
        }
    }

    /// Whether the cluster has yet to accept this start. Until then, a partition that is new to the
    /// core may have existed before the start, so its replica is not proven.
    pub(crate) fn is_starting(&self) -> bool {
        self.is_starting.get()
    }

    /// The stuck elections, for the health report.
    pub(crate) fn trouble(&self) -> Option<PartitionTrouble> {
        let stuck = self.stuck.borrow();
        let (key, silent) = stuck.first_key_value()?;
        let silent: Vec<_> = silent.iter().map(|it| format!("node {}", it.0)).collect();
        let why = match silent.join(" and of ") {
            nodes if nodes.is_empty() => "too many of whose replicas have lost records".to_owned(),
            nodes => format!("which lacks the log of {nodes}"),
        };
        Some(PartitionTrouble {
            kind: PartitionProblem::Election,
            count: stuck.len(),
            example: format!("{}, {why}", self.image.name_of(*key)),
        })
    }

    fn schedule_check(&self, key: PartitionKey) {
        self.due.borrow_mut().insert(key);
        self.became_due.notify_one();
    }

    /// Begins to check the replicas that should lead. Call this once the cluster has accepted this
    /// start. `restart_wait` bounds the wait for other replicas.
    pub fn begin(
        self: &Rc<Self>,
        controller: impl Submit + 'static,
        suspect_lanes: Vec<u16>,
        restart_wait: Duration,
    ) {
        self.is_starting.set(false);
        self.restart_wait.set(restart_wait);
        self.suspect_lanes.replace(suspect_lanes);
        for key in self.partitions.keys() {
            let place = self.image.with(|image| image.place(key).cloned());
            if let (Some(mut hosted), Some(place)) = (self.partitions.get_mut(key), place) {
                self.check_if_needed(&mut hosted, key, &place);
            }
        }
        spawn(Rc::clone(self).keep_checking(controller)).detach();
    }

    /// Schedules a log check for a leader that is not proven, or that must still win its election.
    pub(crate) fn check_if_needed(
        &self,
        hosted: &mut HostedPartition,
        key: PartitionKey,
        place: &PartitionPlace,
    ) {
        if (hosted.is_proven() && hosted.may_lead()) || self.is_starting() {
            return;
        }
        // A replica that is neither in the ISR nor eligible needs no check: it must catch up before
        // it can lead. A single replica has no other log to compare with.
        let is_complete = place.is_complete_on(self.image.with(NodeView::node));
        if !is_complete || !hosted.is_replicated() {
            hosted.life.prove();
        }
        if matches!(hosted.replicas, ReplicaRole::Led(_)) {
            self.schedule_check(key);
        }
    }

    /// Records how far a follower's log goes. A new leader compares these logs with its own before
    /// it serves, to find committed records that it lacks.
    ///
    /// Returns whether the follower must wait instead of replicating: this replica may not lead
    /// yet, or the follower may have to lead in its place.
    pub(super) fn note_log_and_hold_back(
        &self,
        follower: FollowingNode,
        question: &Comparison,
    ) -> bool {
        let Comparison {
            key,
            leader_epoch,
            tail,
            committed,
        } = *question;
        let hosted = self.partitions.get_mut(key).filter(|hosted| {
            hosted.partition.leader_epoch() == leader_epoch && !hosted.is_being_cut()
        });
        let Some(mut hosted) = hosted else {
            return true;
        };
        let log_end = hosted.partition.log_end();
        let history = hosted.epochs(key);
        // The follower's committed records count only if no unclean election has given them up.
        let protected = committed.filter(|one| !self.image.may_be_dropped(key, one.tail.epoch));
        let missing_from = protected.and_then(|one| first_missing(one.tail, &history, log_end));
        let high_watermark = hosted.partition.high_watermark();
        let may_lead = hosted.is_proven() && hosted.may_lead();
        let needs_check =
            !may_lead || missing_from.is_some_and(|missing| high_watermark <= missing);
        // A log with a later leader epoch than the current one belongs to another history of the
        // metadata, so it is no candidate.
        let is_candidate = needs_check && tail.epoch <= Some(leader_epoch);
        if is_candidate && let ReplicaRole::Led(led) = &mut hosted.replicas {
            let log = ComparedLog {
                broker_epoch: follower.broker_epoch,
                tail,
                log_start: committed.map(|one| one.log_start),
                missing_from,
            };
            led.check.compared(follower.node, log);
            let is_electing = led.awaits_members;
            drop(hosted);
            // Finish the election at once if this answer decides it. Otherwise the follower would
            // ask again only after its backoff, while producers wait.
            if is_electing
                && !self.is_starting()
                && matches!(self.check(key), Some(CheckStep::Lead(unheard)) if unheard.is_empty())
            {
                self.begin_leading(key);
                return false;
            }
            self.schedule_check(key);
        }
        is_candidate || !may_lead
    }

    /// Checks partitions as they become due, and repeats the undecided checks.
    async fn keep_checking(self: Rc<Self>, controller: impl Submit) {
        let mut waiting = BTreeSet::new();
        let mut rechecked_at = now();
        loop {
            let became_due = self.became_due.notified();
            let mut due = self.due.take();
            if rechecked_at.elapsed() >= RECHECK_INTERVAL {
                rechecked_at = now();
                due.append(&mut waiting);
            }
            if !due.is_empty() {
                waiting.extend(self.check_all(&controller, due).await);
            } else if waiting.is_empty() {
                became_due.await;
            } else {
                either(became_due, sleep(RECHECK_INTERVAL)).await;
            }
        }
    }

    /// Checks partitions, and acts on the results. Returns those that must be checked again.
    async fn check_all(
        &self,
        controller: &impl Submit,
        keys: BTreeSet<PartitionKey>,
    ) -> Vec<PartitionKey> {
        let mut waiting = Vec::new();
        let mut yielding = Vec::new();
        let mut unchecked = 0;
        let mut unheard = BTreeSet::new();
        for key in keys {
            match self.check(key).unwrap_or(CheckStep::Done) {
                CheckStep::Done => {}
                CheckStep::Wait => waiting.push(key),
                CheckStep::Lead(nodes) => {
                    unchecked += usize::from(!nodes.is_empty());
                    unheard.extend(nodes.iter().map(|node| node.0));
                    self.begin_leading(key);
                }
                CheckStep::Yield(change) => {
                    waiting.push(key);
                    yielding.push(change);
                }
            }
            yield_if_needed().await;
        }
        if unchecked > 0 {
            tracing::warn!(partitions = unchecked, nodes = ?unheard, "leading after a restart without comparing logs with these nodes, because cluster.restart_wait_ms is over");
        }
        for changes in yielding.chunks(CHANGES_MAX) {
            self.yield_to_others(controller, changes).await;
        }
        waiting
    }

    /// Decides from the logs described so far whether this replica leads, waits, or yields to
    /// another. `None` if the metadata no longer name it as leader, or if it leads already and
    /// stays the leader.
    fn check(&self, key: PartitionKey) -> Option<CheckStep> {
        self.stuck.borrow_mut().remove(&key);
        let mut hosted = self.partitions.get_mut(key)?;
        let is_proven = hosted.is_proven();
        let own = OwnLog {
            tail: hosted.tail_at(key, hosted.partition.log_end()),
            log_start: hosted.deleted_end(),
            high_watermark: hosted.partition.high_watermark(),
            is_suspect: !is_proven && self.suspect_lanes.borrow().contains(&hosted.lane_number()),
        };
        let is_being_cut = hosted.is_being_cut();
        let ReplicaRole::Led(led) = &mut hosted.replicas else {
            return None;
        };
        let place = self.image.with(|image| image.place(key).cloned())?;
        if is_being_cut {
            return Some(CheckStep::Wait);
        }
        // An unclean election has chosen this replica, whatever it lacks.
        let is_chosen =
            self.image.with(|image| UncleanElection::of(image, key)) == Some(place.leader_epoch);
        if planted::on("lead-without-comparing") && !is_proven {
            return Some(CheckStep::Lead(Vec::new()));
        }
        if (is_chosen || would_hide_a_planted_bug()) && !is_proven {
            return Some(CheckStep::Lead(Vec::new()));
        }
        let mut others = self.image.with(|image| other_replicas(image, &place));
        let mut unheard = led.check.unheard(own, &others);
        if is_proven {
            unheard.clear();
        }
        let is_wait_over = led.check.waited(now().since_start()) >= self.restart_wait.get();
        let is_electing = led.awaits_members;
        let all_others = others.clone();
        if !planted::on("hear-an-emptied-replica") && is_electing {
            others.retain(|other| other.is_complete);
        }
        // With slack, one log among any `slack + 1` complete replicas has all committed records.
        let mut has_heard_enough = !is_electing || led.check.outnumbers(place.slack(), &others);
        if planted::on("lead-after-the-wait") {
            has_heard_enough |= is_wait_over;
        }
        if !has_heard_enough {
            let terms = (place.slack(), self.stale_before(key, &place));
            if let Some(stand_ins) = led.check.stand_ins(own, terms, &all_others) {
                others = stand_ins;
                has_heard_enough = true;
            } else if is_wait_over {
                let silent = led.check.silent(&all_others);
                self.stuck.borrow_mut().insert(key, silent);
            }
        }
        if !has_heard_enough || !(unheard.is_empty() || is_wait_over) {
            return Some(CheckStep::Wait);
        }
        if planted::on("cut-before-the-choice") && is_electing {
            others.clear();
        }
        let successor = led.check.successor(own, &others);
        let is_led = is_proven && !is_electing;
        if is_led {
            // This replica already leads, so the followers' descriptions would become stale.
            led.check.clear();
        }
        let Some(Successor {
            node,
            broker_epoch,
            has_lost,
        }) = successor
        else {
            return (!is_led).then_some(CheckStep::Lead(unheard));
        };
        led.replicas.ask_for(node);
        let successor = (node, broker_epoch);
        // With slack, a replica in the ISR may lack committed records without having lost any.
        let change = InSyncChange::succession(key, &place, successor, has_lost && !is_electing);
        Some(CheckStep::Yield(change))
    }

    /// The leader epoch in which the slack was last renewed. A log that ends in an earlier epoch
    /// may have uncommitted records of an old leader. `None` if the renewal included all replicas.
    fn stale_before(&self, key: PartitionKey, place: &PartitionPlace) -> Option<LeaderEpoch> {
        let majority = self.image.settled_replicas(key) / 2 + 1;
        let slack = place.slack?;
        (place.slack() + majority < place.replicas.len()).then_some(slack.leader_epoch)
    }

    /// Ends a check in favor of this replica, and notifies the coordinators that it leads.
    fn begin_leading(&self, key: PartitionKey) {
        let topic = self
            .image
            .with(|image| image.topic_by_id(key.topic).cloned());
        let hosted = self.partitions.get_mut(key).filter(|one| !one.may_lead());
        let (Some(topic), Some(mut hosted)) = (topic, hosted) else {
            return;
        };
        let ReplicaRole::Led(led) = &mut hosted.replicas else {
            return;
        };
        led.check.clear();
        led.awaits_members = false;
        // No follower was served so far, so the time until now must not count as their lag.
        led.replicas.begin_anew(now().since_start());
        hosted.life.prove();
        if hosted.is_behind_tier {
            return;
        }
        assert!(hosted.is_led(), "{key} was checked while it was being cut");
        hosted.update_high_watermark(key);
        let began = RoleEvent::BecameLeader(key, hosted.role().epoch());
        drop(hosted);
        self.observers.notify_role_changes(&topic.name, &[began]);
    }

    /// Asks the controller to elect other replicas.
    async fn yield_to_others(&self, controller: &impl Submit, changes: &[InSyncChange]) {
        let command = Command::ChangeInSync {
            leader: self.image.with(NodeView::node),
            changes: changes.to_vec(),
        };
        let Err(refusal) = controller.submit(command).await else {
            return self.log_successions(changes);
        };
        // An outdated request needs no pause, because the next check has newer metadata.
        if refusal.code != ErrorCode::InvalidUpdateVersion {
            sleep(RECHECK_INTERVAL).await;
        }
    }

    fn log_successions(&self, changes: &[InSyncChange]) {
        let lost: Vec<&InSyncChange> = changes.iter().filter(|one| one.hands_over).collect();
        let first = lost.first().copied().or(changes.first());
        let first = first.map_or_default(|one| self.image.name_of(one.key()));
        if lost.is_empty() {
            tracing::info!(
                partitions = changes.len(),
                first,
                "other replicas have longer logs, so they lead"
            );
        } else {
            tracing::warn!(
                partitions = lost.len(),
                first,
                "this node has lost records that other replicas have, so those lead; if its data directory was not restored from a copy, check the disk"
            );
        }
    }
}

/// The result of one check of a partition.
enum CheckStep {
    /// Nothing is left to check.
    Done,
    /// More replicas must answer first, or a truncation must end.
    Wait,
    /// The replica leads. The listed nodes have not answered in time.
    Lead(Vec<NodeId>),
    /// Another replica should lead. The change asks the controller for that.
    Yield(InSyncChange),
}

impl HostedPartition {
    /// `end`, with the leader epoch of the last record before it, if the log has such a record.
    pub(crate) fn tail_at(&self, key: PartitionKey, end: Offset) -> LogTail {
        let mut epochs = self.lane().leader_epochs(key).into_iter();
        let last = epochs.rfind(|(_, start)| *start < end);
        let head = self.tier_head();
        let uploaded = head.last_epoch.filter(|_| head.end == end);
        let last = last.map(|(epoch, _)| epoch).or(uploaded);
        LogTail {
            end,
            epoch: last.filter(|_| self.deleted_end() < end),
        }
    }
}

fn other_replicas(image: &Image, place: &PartitionPlace) -> Vec<OtherReplica<NodeId>> {
    let nodes = place.replicas.iter().map(|replica| replica.node);
    let other = |node| {
        let registration = image
            .registration(node)
            .filter(|_| image.replica_serves(place, node));
        OtherReplica {
            node,
            is_complete: place.is_complete_on(node),
            broker_epoch: registration.map(|one| one.broker_epoch),
        }
    };
    nodes
        .filter(|node| *node != place.leader)
        .map(other)
        .collect()
}
