//! Keeps a replica from leading until it is known to have lost nothing.
//!
//! After a start, no replica is **proven**. It becomes so when it has caught up with a leader, or
//! has compared its log with the others': see [`streambus_rules::partition::log_check`]. Until then
//! it does not lead, even if the metadata say so. The wait for other replicas is bounded. One that
//! comes later with committed records still takes over, if nothing was committed in their place.
//!
//! With slack, each new leader is checked, and its wait for enough members has no bound: see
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

/// How often a check that waits is looked at again.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// The most partitions in one request to the controller.
const CHANGES_MAX: usize = 1_000;

/// Whether a bug is planted whose damage these checks would mend, so that no checker found it.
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

/// The checks of one core.
pub struct LogChecks {
    /// Whether the cluster has yet to accept this start. The metadata may be old until then.
    is_starting: Cell<bool>,
    /// The lanes that are known to be older copies, or whose disks had failed.
    suspect_lanes: RefCell<Vec<u16>>,
    /// How long a replica that has restarted waits for the others.
    wait: Cell<Duration>,
    /// The partitions with news since the last look.
    due: RefCell<BTreeSet<PartitionKey>>,
    came: Notify,
    /// The elections that have lasted longer than `wait`, with the nodes that have not answered.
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
            wait: Cell::default(),
            due: RefCell::default(),
            came: Notify::default(),
            stuck: RefCell::default(),
            image: Rc::clone(&base.image),
            partitions: Rc::clone(&base.partitions),
            observers: Rc::clone(observers),
        }
    }

    /// Whether a partition that is new to the core may be older than this start.
    pub(crate) fn is_starting(&self) -> bool {
        self.is_starting.get()
    }

    /// What health says of elections.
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

    fn look_at(&self, key: PartitionKey) {
        self.due.borrow_mut().insert(key);
        self.came.notify_one();
    }

    /// Begins to check the replicas that should lead. Call this once the cluster has accepted this
    /// start. `wait` bounds the wait for other replicas.
    pub fn begin(
        self: &Rc<Self>,
        controller: impl Submit + 'static,
        suspect_lanes: Vec<u16>,
        wait: Duration,
    ) {
        self.is_starting.set(false);
        self.wait.set(wait);
        self.suspect_lanes.replace(suspect_lanes);
        for key in self.partitions.keys() {
            let place = self.image.with(|image| image.place(key).cloned());
            if let (Some(mut hosted), Some(place)) = (self.partitions.get_mut(key), place) {
                self.check_if_needed(&mut hosted, key, &place);
            }
        }
        spawn(Rc::clone(self).keep_checking(controller)).detach();
    }

    /// Has a replica checked if it should lead and is not proven.
    pub(crate) fn check_if_needed(
        &self,
        hosted: &mut HostedPartition,
        key: PartitionKey,
        place: &PartitionPlace,
    ) {
        if (hosted.is_proven() && hosted.may_lead()) || self.is_starting() {
            return;
        }
        // A replica that does not count proves itself by getting into the ISR.
        let counts = place.is_complete_on(self.image.with(NodeView::node));
        if !counts || !hosted.is_replicated() {
            hosted.life.prove();
        }
        if matches!(hosted.replicas, ReplicaRole::Led(_)) {
            self.look_at(key);
        }
    }

    /// Notes what a follower says about its log. Returns whether it must wait for an answer,
    /// because it may have to lead instead.
    pub(super) fn holds_back(&self, follower: FollowingNode, question: &Comparison) -> bool {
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
        let binding = committed.filter(|one| !self.image.may_be_dropped(key, one.tail.epoch));
        let missing_from = binding.and_then(|one| first_missing(one.tail, &history, log_end));
        let high_watermark = hosted.partition.high_watermark();
        let may_lead = hosted.is_proven() && hosted.may_lead();
        let waits = !may_lead || missing_from.is_some_and(|missing| high_watermark <= missing);
        // Records of a later epoch are of another history of the metadata.
        let counts = waits && tail.epoch <= Some(leader_epoch);
        if let (true, ReplicaRole::Led(led)) = (counts, &mut hosted.replicas) {
            let log = ComparedLog {
                broker_epoch: follower.broker_epoch,
                tail,
                log_start: committed.map(|one| one.log_start),
                missing_from,
            };
            led.check.compared(follower.node, log);
            let is_electing = led.awaits_members;
            drop(hosted);
            // The follower would ask again only after a pause, and producers wait.
            if is_electing
                && !self.is_starting()
                && matches!(self.check(key), Some(CheckStep::Lead(unheard)) if unheard.is_empty())
            {
                self.begin_leading(key);
                return false;
            }
            self.look_at(key);
        }
        counts || !may_lead
    }

    async fn keep_checking(self: Rc<Self>, controller: impl Submit) {
        let mut waiting = BTreeSet::new();
        let mut looked = now();
        loop {
            let came = self.came.notified();
            let mut due = self.due.take();
            if looked.elapsed() >= LOOK_EVERY {
                looked = now();
                due.append(&mut waiting);
            }
            if !due.is_empty() {
                waiting.extend(self.check_all(&controller, due).await);
            } else if waiting.is_empty() {
                came.await;
            } else {
                either(came, sleep(LOOK_EVERY)).await;
            }
        }
    }

    /// Looks at partitions. Returns those that need another look.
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

    /// `None` if the metadata no longer let this core lead the partition.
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
        // An operator has chosen this replica, whatever it lacks.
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
        unheard.retain(|_| !is_proven);
        let is_over = led.check.waited(now().since_start()) >= self.wait.get();
        let is_electing = led.awaits_members;
        let all = others.clone();
        if !planted::on("hear-an-emptied-replica") && is_electing {
            others.retain(|other| other.is_complete);
        }
        let mut is_sure = !is_electing || led.check.outnumbers(place.slack(), &others);
        if planted::on("lead-after-the-wait") {
            is_sure |= is_over;
        }
        if !is_sure {
            let terms = (place.slack(), self.stale_before(key, &place));
            if let Some(stand_ins) = led.check.stand_ins(own, terms, &all) {
                (others, is_sure) = (stand_ins, true);
            } else if is_over {
                self.stuck.borrow_mut().insert(key, led.check.silent(&all));
            }
        }
        if !is_sure || !(unheard.is_empty() || is_over) {
            return Some(CheckStep::Wait);
        }
        if planted::on("cut-before-the-choice") && is_electing {
            others.clear();
        }
        let successor = led.check.successor(own, &others);
        let is_led = is_proven && !is_electing;
        if is_led {
            // This replica leads, so what the followers have said gets old.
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
        // With slack, a member may lack committed records without having lost any.
        let change = InSyncChange::succession(key, &place, successor, has_lost && !is_electing);
        Some(CheckStep::Yield(change))
    }

    /// The epoch of the last renewal of the slack, unless all replicas were members then.
    fn stale_before(&self, key: PartitionKey, place: &PartitionPlace) -> Option<LeaderEpoch> {
        let majority = self.image.settled_replicas(key) / 2 + 1;
        let slack = place.slack?;
        (place.slack() + majority < place.replicas.len()).then_some(slack.leader_epoch)
    }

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
        // No follower was served so far, so none has lagged.
        led.replicas.begin_anew(now().since_start());
        hosted.life.prove();
        if hosted.is_behind_tier {
            return;
        }
        assert!(hosted.is_led(), "{key} was checked while it was being cut");
        hosted.look_at_replicas(key);
        let began = RoleEvent::BecameLeader(key, hosted.role().epoch());
        drop(hosted);
        self.observers.tell(&topic.name, &[began]);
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
        if refusal.code != ErrorCode::InvalidUpdateVersion {
            return sleep(LOOK_EVERY).await;
        }
        // A controller of an earlier release refuses even the current partition epoch.
        for change in changes {
            let key = change.key();
            let epoch = self
                .image
                .with(|image| Some(image.place(key)?.partition_epoch));
            if epoch == Some(change.partition_epoch) {
                self.begin_leading(key);
            }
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

/// What follows from a look at a partition.
enum CheckStep {
    Done,
    Wait,
    /// The replica leads, though these others have not answered.
    Lead(Vec<NodeId>),
    Yield(InSyncChange),
}

impl HostedPartition {
    /// The records before `end`, by the leader epoch of the last one.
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
