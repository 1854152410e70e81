//! Assigns tasks to members, in steps.
//!
//! Members get equally many active tasks, give or take one. Within that, a task stays where it is,
//! or else goes where its state is. No process gets a task twice.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use super::task::{StreamsTask, TaskRole};
use crate::groups::MemberId;
use crate::groups::assign::Work;
use crate::groups::consumer::current::PartitionId;

/// What one task or one member of a phase costs, in the units of [`Work`].
const ITEM_COST: usize = 8;

/// What the assignor knows of a member.
#[derive(Debug, Clone)]
pub(super) struct TaskCandidate {
    pub(super) id: MemberId,
    pub(super) process: Rc<str>,
    /// Its last target.
    pub(super) before: Rc<[PartitionId]>,
    /// The tasks whose state it has on its disk.
    pub(super) on_disk: Rc<[(StreamsTask, i64)]>,
}

/// Why a member suits a task, the best reason first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Affinity {
    Active,
    Standby,
    /// With the negated offset, so that the newest state is first.
    OnDisk(i64),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum StickyPhase {
    Survey,
    KeepActive,
    FollowState,
    PlaceActive,
    KeepStandbys,
    PlaceStandbys,
    Sort,
}

#[derive(Debug, Clone, Default)]
struct TaskSlot {
    suited: Vec<(Affinity, usize)>,
    /// The members that have got it, the active one first.
    given: Vec<usize>,
}

/// An assignment that is being computed.
#[derive(Debug, Clone)]
pub(super) struct StickyAssignment {
    /// Threads of one process are far apart, so that equal loads alternate between processes.
    members: Vec<TaskCandidate>,
    /// The tasks of each subtopology, and how many members should have each.
    slots: Vec<(Vec<TaskSlot>, usize)>,
    targets: Vec<Vec<PartitionId>>,
    by_load: BTreeSet<(usize, usize)>,
    /// The active tasks of each member, and how many members may still get one more.
    quota: (usize, usize),
    /// The most tasks of all roles that a member gets for their state.
    total_quota: usize,
    phase: StickyPhase,
    /// The tasks in the order of this phase, and how far it has come.
    order: Vec<StreamsTask>,
    next: usize,
}

impl StickyAssignment {
    /// `parts` has the number of tasks of each subtopology, and of their standbys. There must be a
    /// member.
    pub(super) fn new(members: Vec<TaskCandidate>, parts: &[(i32, usize)]) -> StickyAssignment {
        let mut threads = BTreeMap::<Rc<str>, usize>::new();
        let rank = |member: TaskCandidate| {
            let seen = threads.entry(member.process.clone()).or_default();
            *seen += 1;
            (*seen, member)
        };
        let mut ranked: Vec<_> = members.into_iter().map(rank).collect();
        ranked.sort_by_key(|(rank, _)| *rank);
        let members: Vec<_> = ranked.into_iter().map(|(_, member)| member).collect();
        let mut slots = Vec::new();
        let mut order = Vec::new();
        let mut total = 0;
        for (subtopology, (count, standbys)) in (0..).zip(parts) {
            let own = order.len();
            let copies = threads.len().min(1 + standbys);
            order.extend((0..*count).map(|partition| StreamsTask {
                subtopology,
                partition,
            }));
            slots.push((vec![TaskSlot::default(); order.len() - own], copies));
            total += (order.len() - own) * copies;
        }
        // A member that must shed tasks then sheds some of each subtopology.
        order.sort_by_key(|task| task.partition);
        StickyAssignment {
            slots,
            targets: vec![Vec::new(); members.len()],
            by_load: (0..members.len()).map(|member| (0, member)).collect(),
            quota: (order.len() / members.len(), order.len() % members.len()),
            total_quota: total.div_ceil(members.len()),
            members,
            phase: StickyPhase::Survey,
            order,
            next: 0,
        }
    }

    /// Goes on until the work is used up. Returns whether the assignment is complete.
    pub(super) fn step(&mut self, work: &mut Work) -> bool {
        use StickyPhase as P;
        while work.is_left() {
            let is_of_members = matches!(self.phase, P::Survey | P::Sort);
            let count = if is_of_members {
                self.members.len()
            } else {
                self.order.len()
            };
            if self.next < count {
                self.next += 1;
                let looked_at = self.work_on(self.next - 1);
                work.done(ITEM_COST * (1 + looked_at));
                continue;
            }
            self.next = 0;
            self.phase = match self.phase {
                P::Survey => P::KeepActive,
                P::KeepActive => P::FollowState,
                P::FollowState => {
                    // The least loaded members take turns, so each subtopology is spread.
                    self.order.sort_unstable();
                    work.done(self.order.len());
                    P::PlaceActive
                }
                P::PlaceActive => P::KeepStandbys,
                P::KeepStandbys => P::PlaceStandbys,
                P::PlaceStandbys => P::Sort,
                P::Sort => return true,
            };
        }
        false
    }

    /// The target of each member, sorted.
    pub(super) fn finish(self) -> impl Iterator<Item = (MemberId, Rc<[PartitionId]>)> {
        let ids = self.members.into_iter().map(|member| member.id);
        ids.zip(self.targets.into_iter().map(Rc::from))
    }

    /// Handles one member or one task. Returns how many entries that took.
    fn work_on(&mut self, item: usize) -> usize {
        match self.phase {
            StickyPhase::Survey => self.survey(item),
            StickyPhase::Sort => {
                self.targets[item].sort_unstable();
                self.targets[item].len()
            }
            StickyPhase::PlaceActive => self.place(self.order[item], 1),
            StickyPhase::PlaceStandbys => self.place(self.order[item], usize::MAX),
            StickyPhase::KeepActive | StickyPhase::FollowState | StickyPhase::KeepStandbys => {
                self.keep(self.order[item])
            }
        }
    }

    fn slot(&mut self, task: StreamsTask) -> Option<&mut TaskSlot> {
        let (slots, _) = self.slots.get_mut(usize::from(task.subtopology))?;
        slots.get_mut(usize::try_from(task.partition).ok()?)
    }

    fn survey(&mut self, member: usize) -> usize {
        let TaskCandidate {
            before, on_disk, ..
        } = self.members[member].clone();
        let held = before.iter().map(|held| match StreamsTask::of(*held) {
            (task, TaskRole::Active) => (task, Affinity::Active),
            (task, TaskRole::Standby) => (task, Affinity::Standby),
        });
        let stored = on_disk
            .iter()
            .map(|(task, offset)| (*task, Affinity::OnDisk(offset.saturating_neg())));
        for (task, affinity) in held.chain(stored) {
            if let Some(slot) = self.slot(task) {
                slot.suited.push((affinity, member));
            }
        }
        before.len() + on_disk.len()
    }

    /// Gives a task to the members that suit it, as far as their quotas allow.
    fn keep(&mut self, task: StreamsTask) -> usize {
        let mut suited = self.slot(task).map_or_default(|it| it.suited.clone());
        suited.sort_unstable();
        for (affinity, member) in suited.iter().copied() {
            let load = self.targets[member].len();
            let (share, extras) = self.quota;
            if self.phase == StickyPhase::KeepStandbys {
                if load < self.total_quota && self.may_give(task, member, usize::MAX) {
                    self.give(task, member);
                }
            } else if (affinity == Affinity::Active || self.phase == StickyPhase::FollowState)
                && load < share + usize::from(extras > 0)
                && self.may_give(task, member, 1)
            {
                self.quota.1 -= usize::from(load == share);
                self.give(task, member);
            }
        }
        suited.len()
    }

    /// Gives a task to the least loaded members, until `most` have it, or all that it needs.
    fn place(&mut self, task: StreamsTask, most: usize) -> usize {
        let mut looked_at = 0;
        while self.lacking(task, most).is_some() {
            let members = self.by_load.iter().map(|(_, member)| *member);
            let found = members
                .inspect(|_| looked_at += 1)
                .find(|it| self.may_give(task, *it, most));
            self.give(
                task,
                found.expect("there are no more copies than processes"),
            );
        }
        looked_at
    }

    /// The members that have a task, if they are fewer than it needs and than `most`.
    fn lacking(&self, task: StreamsTask, most: usize) -> Option<&[usize]> {
        let (slots, copies) = &self.slots[usize::from(task.subtopology)];
        let given = &slots.get(usize::try_from(task.partition).ok()?)?.given;
        (given.len() < most.min(*copies)).then_some(given)
    }

    fn may_give(&self, task: StreamsTask, member: usize, most: usize) -> bool {
        let is_other = |it: &usize| self.members[*it].process != self.members[member].process;
        self.lacking(task, most)
            .is_some_and(|given| given.iter().all(is_other))
    }

    fn give(&mut self, task: StreamsTask, member: usize) {
        let given = &mut self.slot(task).expect("it is in the order").given;
        let role = if given.is_empty() {
            TaskRole::Active
        } else {
            TaskRole::Standby
        };
        given.push(member);
        let load = self.targets[member].len();
        self.by_load.remove(&(load, member));
        self.by_load.insert((load + 1, member));
        self.targets[member].push(task.held_as(role));
    }
}
