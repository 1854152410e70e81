//! Tasks in their roles, written as partitions so that the rules of consumer groups can move them.

use std::collections::BTreeMap;

use streambus_proto::ids::TopicId;

use crate::groups::MemberId;
use crate::groups::consumer::current::{Current, PartitionId};

/// The work on one partition of a subtopology's inputs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct StreamsTask {
    /// The subtopology's place in the topology.
    pub(super) subtopology: u16,
    pub(super) partition: i32,
}

/// What a member does with a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TaskRole {
    Active,
    /// It keeps a copy of the task's state.
    Standby,
}

impl StreamsTask {
    /// Each role of a subtopology counts as a topic. Active tasks sort first.
    pub(super) fn held_as(self, role: TaskRole) -> PartitionId {
        let mut id = [0; 16];
        id[0] = u8::from(role == TaskRole::Standby);
        id[1..3].copy_from_slice(&self.subtopology.to_be_bytes());
        (TopicId(id), self.partition)
    }

    /// The reverse of [`StreamsTask::held_as`].
    pub(super) fn of((TopicId(id), partition): PartitionId) -> (StreamsTask, TaskRole) {
        let task = StreamsTask {
            subtopology: u16::from_be_bytes([id[1], id[2]]),
            partition,
        };
        (
            task,
            [TaskRole::Active, TaskRole::Standby][usize::from(id[0])],
        )
    }
}

/// The same task in the other role.
pub(super) fn in_other_role(held: PartitionId) -> PartitionId {
    match StreamsTask::of(held) {
        (task, TaskRole::Active) => task.held_as(TaskRole::Standby),
        (task, TaskRole::Standby) => task.held_as(TaskRole::Active),
    }
}

/// Who has each task, also while giving it up.
#[derive(Debug, Clone, Default)]
pub(super) struct TaskHolders(BTreeMap<StreamsTask, Vec<(MemberId, TaskRole)>>);

impl TaskHolders {
    pub(super) fn of(&self, task: StreamsTask) -> &[(MemberId, TaskRole)] {
        self.0.get(&task).map_or(&[], Vec::as_slice)
    }

    pub(super) fn take(&mut self, id: &MemberId, current: &Current) {
        for (task, role) in tasks(current) {
            self.0.entry(task).or_default().push((id.clone(), role));
        }
    }

    pub(super) fn free(&mut self, id: &str, current: &Current) {
        for (task, _) in tasks(current) {
            let holders = self.0.entry(task).or_default();
            holders.retain(|(holder, _)| **holder != *id);
            if holders.is_empty() {
                self.0.remove(&task);
            }
        }
    }
}

fn tasks(current: &Current) -> impl Iterator<Item = (StreamsTask, TaskRole)> {
    let all = current.assigned.iter().chain(&current.revoking);
    all.map(|held| StreamsTask::of(held.partition))
}
