//! Changes the role of a task on one member within a single assignment.
//!
//! Kafka Streams keeps the state of a task only then. If one assignment takes the task away and a
//! later one brings it back, a store in memory is restored from its whole changelog.

use super::task::{StreamsTask, TaskRole, in_other_role};
use crate::groups::consumer::current::{Current, HeldPartition, PartitionId};

fn is_standby(held: PartitionId) -> bool {
    StreamsTask::of(held).1 == TaskRole::Standby
}

fn is_among(list: &[HeldPartition], held: PartitionId) -> bool {
    list.binary_search_by_key(&held, |it| it.partition).is_ok()
}

/// The target, and the member's standbys that will become active. They stay until then.
pub(super) fn with_awaiting_standbys(
    target: &[PartitionId],
    current: &Current,
) -> Vec<PartitionId> {
    let held = current.assigned.iter().map(|it| it.partition);
    let awaiting =
        held.filter(|it| is_standby(*it) && target.binary_search(&in_other_role(*it)).is_ok());
    let mut all: Vec<_> = target.iter().copied().chain(awaiting).collect();
    all.sort_unstable();
    all
}

/// Ends each standby that has become active, and begins those whose active task is being revoked.
pub(super) fn exchange_roles(next: &mut Current, target: &[PartitionId]) {
    let before = next.assigned.clone();
    next.assigned
        .retain(|it| !is_standby(it.partition) || !is_among(&before, in_other_role(it.partition)));
    let others = next.revoking.iter().map(|it| in_other_role(it.partition));
    let demoted = others.filter(|it| {
        is_standby(*it) && target.binary_search(it).is_ok() && !is_among(&before, *it)
    });
    next.assigned.extend(demoted.map(|partition| HeldPartition {
        partition,
        since: next.epoch,
    }));
    next.assigned.sort_unstable();
}

/// What a member has, in the roles that the group has given it. A member that has missed a
/// promotion still reports the standby, and must not be taken to have released the task.
pub(super) fn as_granted(owned: &[PartitionId], current: &Current) -> Vec<PartitionId> {
    let granted = |held: &PartitionId| {
        let active = in_other_role(*held);
        let is_promoted =
            is_standby(*held) && current.since(*held).is_none() && current.since(active).is_some();
        if is_promoted { active } else { *held }
    };
    let mut all: Vec<_> = owned.iter().map(granted).collect();
    all.sort_unstable();
    all
}
