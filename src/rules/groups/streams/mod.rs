//! Streams groups, where the broker assigns the tasks of Kafka Streams (KIP-1071).
//!
//! Epochs and revocations are those of a consumer group: see [`super::consumer`]. Members send a
//! [`topology`] in place of a subscription. Its [`layout`] says which tasks there are, and which
//! internal topics the driver must create. [`sticky`] assigns the tasks.
//!
//! A task is active on one member, and no process has it twice. Both hold for what members have,
//! not only for their targets: see [`StreamsGroup::is_blocked`]. A task changes its role on a
//! member in one step: see [`roles`].

mod answers;
mod heartbeat;
mod layout;
mod member;
mod offsets;
mod record;
mod requests;
mod roles;
mod sticky;
mod task;
mod topology;

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use streambus_planted as planted;
use streambus_proto::messages::list_groups_response::ListedGroup;

use super::assign::Work;
use super::classic::millis;
use super::consumer::LEAVE_FOR_A_WHILE;
use super::consumer::current::{Current, Goal, PartitionId, State};
use super::consumer::taken::TakenPartitions;
use super::{MemberId, StreamsSettings, Turn};
pub use heartbeat::{StreamsBeat, check_streams_heartbeat};
use layout::TaskLayout;
use member::StreamsMember;
use sticky::{StickyAssignment, TaskCandidate};
use task::{StreamsTask, TaskHolders, TaskRole};
use topology::AppTopology;
pub use topology::topics_of_topology;

/// Kafka's name of the type.
const GROUP_TYPE: &str = "streams";

/// One streams group.
#[derive(Debug, Clone, Default)]
pub(crate) struct StreamsGroup {
    epoch: i32,
    target_epoch: i32,
    /// What the epoch began with: the tasks of each subtopology, and the standbys of each task.
    basis: (Vec<i32>, usize),
    /// When the last member left, in milliseconds since 1970.
    empty_since_ms: i64,
    topology: Rc<AppTopology>,
    members: BTreeMap<MemberId, StreamsMember>,
    instances: BTreeMap<Rc<str>, MemberId>,
    holders: TaskHolders,
    member_bytes: usize,
    layout: TaskLayout,
    /// The version of the topics that `layout` is for.
    topics_version: Option<u64>,
    /// Whether members joined or left since the epoch began.
    has_changed: bool,
    /// The assignment that is being computed, with its epoch.
    job: Option<Box<(i32, StickyAssignment)>>,
    /// No assignment begins before then, and whether that is the group's first delay.
    resting: (Duration, bool),
    /// Changes with the tasks at any endpoint.
    endpoints_epoch: i32,
    /// The member that has asked all to shut down. It counts until no member runs.
    shut_down_by: Option<MemberId>,
}

fn settings(turn: &Turn<'_>) -> StreamsSettings {
    turn.own_settings.streams.unwrap_or(turn.settings.streams)
}

impl StreamsGroup {
    pub(crate) fn size(&self) -> usize {
        self.members.len()
    }

    /// Whether it has this member, or a static one with this instance id.
    pub(crate) fn knows(&self, member: &str, instance: Option<&str>) -> bool {
        self.members.contains_key(member)
            || instance.is_some_and(|it| self.instances.contains_key(it))
    }

    /// The memory that the members take.
    pub(crate) fn bytes(&self) -> usize {
        self.member_bytes
    }

    pub(crate) fn topology_bytes(&self) -> usize {
        self.topology.bytes
    }

    pub(crate) fn state_name(&self) -> &'static str {
        let mut members = self.members.values();
        if self.members.is_empty() {
            "Empty"
        } else if self.layout.obstacle.is_some() {
            "NotReady"
        } else if self.epoch > self.target_epoch {
            "Assigning"
        } else if members.any(|it| !it.current.is_settled(self.target_epoch)) {
            "Reconciling"
        } else {
            "Stable"
        }
    }

    pub(crate) fn listed(&self, id: &str) -> ListedGroup<'static> {
        ListedGroup {
            group_id: id.to_owned().into(),
            protocol_type: GROUP_TYPE.into(),
            group_state: self.state_name().into(),
            group_type: GROUP_TYPE.into(),
        }
    }

    /// Ends what is overdue, and continues an assignment.
    pub(crate) fn elapsed(&mut self, turn: &mut Turn<'_>) {
        let late = self
            .members
            .iter()
            .filter(|(_, it)| it.deadlines.first() <= turn.context.now);
        for id in late.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            self.remove(&id, turn);
        }
        self.go_on(turn);
        if let Some(next) = self.members.values().map(|it| it.deadlines.first()).min() {
            turn.wake_by(next);
        }
    }

    /// Follows the topics, the members and the settings with an epoch, and then with a target.
    fn go_on(&mut self, turn: &mut Turn<'_>) {
        self.follow_topics(turn);
        let now = turn.context.now;
        let settings = settings(turn);
        let is_same = self.basis.0 == self.layout.task_counts && self.basis.1 == settings.standbys;
        if std::mem::take(&mut self.has_changed) || !is_same && !self.members.is_empty() {
            self.basis = (self.layout.task_counts.clone(), settings.standbys);
            self.epoch += 1;
            turn.outcome.has_rebalanced = true;
            self.put_epochs(turn);
        }
        if self.job.is_none() && self.epoch > self.target_epoch && !self.members.is_empty() {
            if now < self.resting.0 {
                return turn.wake_by(self.resting.0);
            }
            self.job = Some(Box::new((self.epoch, self.begin_assignment())));
        }
        let Some(mut job) = self.job.take() else {
            return;
        };
        if !job.1.step(&mut Work::for_a_step()) {
            self.job = Some(job);
            return turn.wake_by(now);
        }
        for (id, target) in job.1.finish() {
            self.change(&id, |member| member.target = target);
        }
        // Topics that are created now should not wait for the end of an interval.
        let rests = !self.basis.0.is_empty();
        self.resting = (now + settings.assignment_interval * u32::from(rests), false);
        self.target_epoch = job.0;
        self.put_epochs(turn);
        if self.epoch > self.target_epoch {
            turn.wake_by(self.resting.0);
        }
    }

    fn follow_topics(&mut self, turn: &Turn<'_>) {
        let topics = turn.context.topics;
        if self.topics_version.replace(topics.version()) != Some(topics.version()) {
            let layout = TaskLayout::derive(&self.topology, topics);
            if layout.partitions != self.layout.partitions {
                self.endpoints_epoch = self.endpoints_epoch.wrapping_add(1);
            }
            self.layout = layout;
        }
    }

    fn begin_assignment(&self) -> StickyAssignment {
        let members = self.members.iter().map(|(id, member)| TaskCandidate {
            id: id.clone(),
            process: member.profile.process.clone(),
            before: member.target.clone(),
            on_disk: member.offsets[0].clone(),
        });
        let (counts, standbys) = &self.basis;
        let parts = counts.iter().zip(&self.topology.parts);
        // Only state needs standbys.
        let parts = parts
            .map(|(count, part)| (*count, standbys * usize::from(!part.changelogs.is_empty())));
        StickyAssignment::new(members.collect(), &parts.collect::<Vec<_>>())
    }

    /// Changes a member, if it still exists, and counts its memory.
    fn change(&mut self, id: &str, change: impl FnOnce(&mut StreamsMember)) {
        if let Some(member) = self.members.get_mut(id) {
            self.member_bytes -= member.bytes();
            change(member);
            self.member_bytes += member.bytes();
        }
    }

    /// Whether a member must wait for a task in a role, because another member has not given it up.
    fn is_blocked(&self, (id, process): (&str, &str), wanted: PartitionId) -> bool {
        let (task, role) = StreamsTask::of(wanted);
        let mut others = self
            .holders
            .of(task)
            .iter()
            .filter(|(holder, _)| **holder != *id);
        others.any(|(holder, held)| {
            let is_near = *self.members[holder].profile.process == *process;
            let is_twice = role == TaskRole::Active && *held == TaskRole::Active;
            if planted::on("run-a-task-before-its-release") {
                return is_near;
            }
            if planted::on("give-a-process-a-task-twice") {
                return is_twice;
            }
            is_twice || is_near
        })
    }

    /// The member's tasks after its next step towards its target.
    fn next_step(&self, id: &str, owned: Option<&[PartitionId]>) -> Option<Current> {
        let member = &self.members[id];
        if member.current.is_settled(self.target_epoch) {
            return None;
        }
        let mut taken = TakenPartitions::default();
        for wanted in member.target.iter().copied() {
            if self.is_blocked((id, &member.profile.process), wanted) {
                taken.insert(wanted);
            }
        }
        let mut next = member.current.next(&Goal {
            epoch: self.target_epoch,
            partitions: &roles::with_awaiting_standbys(&member.target, &member.current),
            subscribes: &|_| true,
            owned,
            taken: &taken,
            resubscribed: false,
        });
        if next == member.current {
            return None;
        }
        roles::exchange_roles(&mut next, &member.target);
        Some(next)
    }

    /// Sets a member's tasks. The caller writes the member.
    fn set_current(&mut self, id: &MemberId, current: Current, turn: &mut Turn<'_>) {
        let member = &self.members[id];
        if member.profile.endpoint.is_some() && member.current.assigned != current.assigned {
            self.endpoints_epoch = self.endpoints_epoch.wrapping_add(1);
        }
        self.holders.free(id, &member.current);
        self.holders.take(id, &current);
        let ends = turn.context.now + millis(member.profile.rebalance_timeout_ms);
        let revocation = (current.state == State::Revoking && current.epoch > 0).then_some(ends);
        self.change(id, |it| {
            (it.current, it.deadlines.revocation) = (current, revocation);
        });
        revocation.inspect(|ends| turn.wake_by(*ends));
    }

    /// Adds a member that is new, has returned, or is in the log. It keeps the tasks that nobody
    /// else has.
    fn insert(&mut self, id: &MemberId, mut member: StreamsMember, turn: &mut Turn<'_>) {
        let mut current = std::mem::take(&mut member.current);
        for list in [&mut current.assigned, &mut current.revoking] {
            let before = list.len();
            list.retain(|it| !self.is_blocked((id, &member.profile.process), it.partition));
            self.has_changed |= list.len() < before;
        }
        if let Some(instance) = &member.profile.instance {
            self.instances.insert(instance.clone(), id.clone());
        }
        if member.profile.endpoint.is_some() {
            self.endpoints_epoch = self.endpoints_epoch.wrapping_add(1);
        }
        self.member_bytes += id.len() + member.bytes();
        self.members.insert(id.clone(), member);
        self.set_current(id, current, turn);
        self.keep_session(id, turn);
    }

    /// Takes a member out of the state, but not out of the log.
    fn extract(&mut self, id: &str) -> Option<StreamsMember> {
        let member = self.members.remove(id)?;
        self.holders.free(id, &member.current);
        self.member_bytes -= id.len() + member.bytes();
        if let Some(instance) = &member.profile.instance
            && self.instances.get(instance).is_some_and(|it| **it == *id)
        {
            self.instances.remove(instance);
        }
        if member.profile.endpoint.is_some() {
            self.endpoints_epoch = self.endpoints_epoch.wrapping_add(1);
        }
        Some(member)
    }

    /// Removes a member. [`StreamsGroup::go_on`] then gives its tasks to the others.
    fn remove(&mut self, id: &str, turn: &mut Turn<'_>) {
        self.extract(id);
        record::delete_member(id, turn);
        self.has_changed = true;
        if self.members.is_empty() {
            (self.empty_since_ms, self.job) = (turn.context.now_ms, None);
        }
        self.end_a_complete_shutdown();
    }

    /// Static members stay in the group when they stop. Their next start must not be shut down.
    fn end_a_complete_shutdown(&mut self) {
        let has_stopped = |it: &StreamsMember| it.current.epoch == LEAVE_FOR_A_WHILE;
        if self.shut_down_by.is_some() && self.members.values().all(has_stopped) {
            self.shut_down_by = None;
        }
    }

    fn keep_session(&mut self, id: &str, turn: &mut Turn<'_>) {
        if let Some(member) = self.members.get_mut(id) {
            member.deadlines.session = turn.context.now + settings(turn).session_timeout;
            turn.wake_by(member.deadlines.session);
        }
    }
}
