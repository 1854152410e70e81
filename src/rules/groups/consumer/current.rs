//! The partitions that a member has, and the next step towards its target.

use streambus_proto::ids::TopicId;

use super::taken::TakenPartitions;

/// A partition of a topic.
pub(crate) type PartitionId = (TopicId, i32);

/// A partition that a member has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct HeldPartition {
    pub(crate) partition: PartitionId,
    /// The epoch in which the member got it. Commits from earlier epochs do not come from this
    /// member.
    pub(crate) since: i32,
}

/// How far a member has reached its target.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum State {
    /// The member has all its target partitions.
    #[default]
    Stable,
    /// The member was asked to give up partitions, and has not confirmed it.
    Revoking,
    /// The member waits for partitions that others still have.
    Waiting,
}

/// A member's partitions. The lists are sorted and have no partition in common.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Current {
    pub(crate) epoch: i32,
    /// The previous epoch. A member that missed a response still names it.
    pub(crate) previous_epoch: i32,
    pub(crate) state: State,
    pub(crate) assigned: Vec<HeldPartition>,
    /// The partitions that it must still give up.
    pub(crate) revoking: Vec<HeldPartition>,
}

/// The target of a member, and what is known of its situation.
pub(crate) struct Goal<'a> {
    /// The epoch of the target assignment.
    pub(crate) epoch: i32,
    /// The partitions that the member should have, sorted.
    pub(crate) partitions: &'a [PartitionId],
    /// Whether the member subscribes to a topic. Its subscription may have changed since the target
    /// was computed.
    pub(crate) subscribes: &'a dyn Fn(TopicId) -> bool,
    /// The partitions that the member says it has, sorted. `None` if it did not say.
    pub(crate) owned: Option<&'a [PartitionId]>,
    /// The partitions that any member has.
    pub(crate) taken: &'a TakenPartitions,
    /// Whether the member has just changed its subscription.
    pub(crate) resubscribed: bool,
}

impl Goal<'_> {
    /// Whether the member may still use any of these partitions.
    fn may_use(&self, partitions: &[HeldPartition]) -> bool {
        self.owned.is_none_or(|owned| {
            let mut partitions = partitions.iter();
            partitions.any(|held| owned.binary_search(&held.partition).is_ok())
        })
    }
}

impl Current {
    /// Whether nothing is left to do until there is another target.
    pub(crate) fn is_settled(&self, epoch: i32) -> bool {
        self.state == State::Stable && self.epoch == epoch
    }

    /// The epoch in which the member got the partition, if it still has it.
    pub(crate) fn since(&self, partition: PartitionId) -> Option<i32> {
        let lists = [&self.assigned, &self.revoking].into_iter();
        let mut found = lists.filter_map(|list| {
            let place = list.binary_search_by_key(&partition, |held| held.partition);
            place.ok().map(|place| list[place].since)
        });
        found.next()
    }

    /// Whether the member has had these partitions since the epoch that it names (KIP-1251). It may
    /// not know the newest epoch.
    pub(crate) fn may_commit(&self, epoch: i32, partitions: &[PartitionId]) -> bool {
        let current = self.epoch;
        let mut partitions = partitions.iter();
        epoch == current
            || epoch < current
                && partitions.all(|own| self.since(*own).is_some_and(|since| since <= epoch))
    }

    /// That of a static member which has left for a while. It keeps its partitions.
    pub(crate) fn parked(&self) -> Current {
        let unused = |held: &HeldPartition| HeldPartition { since: 0, ..*held };
        Current {
            epoch: super::LEAVE_FOR_A_WHILE,
            assigned: self.assigned.iter().map(unused).collect(),
            revoking: Vec::new(),
            ..*self
        }
    }

    /// The member's partitions after the next step. May be unchanged.
    pub(crate) fn next(&self, goal: &Goal<'_>) -> Current {
        let has_to_revoke = self.state == State::Revoking && goal.may_use(&self.revoking);
        if has_to_revoke || self.is_settled(goal.epoch) {
            if goal.resubscribed {
                return self.without_unsubscribed(goal);
            }
            return self.clone();
        }
        self.towards(goal)
    }

    /// Takes away partitions of topics that the member no longer subscribes to, even if its target
    /// still has them.
    fn without_unsubscribed(&self, goal: &Goal<'_>) -> Current {
        let subscribes = |held: &&HeldPartition| (goal.subscribes)(held.partition.0);
        let (assigned, dropped): (Vec<HeldPartition>, Vec<HeldPartition>) =
            self.assigned.iter().partition(subscribes);
        if dropped.is_empty() {
            return self.clone();
        }
        let mut revoking = self.revoking.clone();
        revoking.extend(dropped);
        revoking.sort_unstable();
        if goal.may_use(&revoking) {
            Current {
                previous_epoch: self.epoch,
                state: State::Revoking,
                assigned,
                revoking,
                ..*self
            }
        } else {
            Current {
                previous_epoch: self.epoch,
                assigned,
                revoking: self.revoking.clone(),
                ..*self
            }
        }
    }

    /// First the member gives up partitions outside its target. Then it enters the new epoch, and
    /// gets the partitions that others have given up.
    fn towards(&self, goal: &Goal<'_>) -> Current {
        let mut wanted: Vec<PartitionId> = Vec::with_capacity(goal.partitions.len());
        for topic in goal.partitions.chunk_by(|one, other| one.0 == other.0) {
            if (goal.subscribes)(topic[0].0) {
                wanted.extend(topic);
            }
        }
        // Both lists are sorted, so one pass finds the common partitions.
        let mut next = wanted.iter().peekable();
        let is_wanted = |held: &&HeldPartition| {
            while next.next_if(|wanted| **wanted < held.partition).is_some() {}
            next.next_if(|wanted| **wanted == held.partition).is_some()
        };
        let (kept, revoking): (Vec<HeldPartition>, Vec<HeldPartition>) =
            self.assigned.iter().partition(is_wanted);
        if !revoking.is_empty() && goal.may_use(&revoking) {
            return Current {
                epoch: self.epoch,
                previous_epoch: self.epoch,
                state: State::Revoking,
                assigned: kept,
                revoking,
            };
        }
        let mut state = State::Stable;
        let mut kept = kept.into_iter().peekable();
        let mut assigned = Vec::with_capacity(wanted.len());
        for topic in wanted.chunk_by(|one, other| one.0 == other.0) {
            let taken = goal.taken.of(topic[0].0);
            for partition in topic {
                if let Some(held) = kept.next_if(|held| held.partition == *partition) {
                    assigned.push(held);
                    continue;
                }
                // The member may get a partition back at once that it has just given up.
                let was_own = |held: &HeldPartition| held.partition.cmp(partition);
                if taken.contains(partition.1) && self.revoking.binary_search_by(was_own).is_err() {
                    state = State::Waiting;
                    continue;
                }
                assigned.push(HeldPartition {
                    partition: *partition,
                    since: goal.epoch,
                });
            }
        }
        Current {
            epoch: goal.epoch,
            previous_epoch: self.epoch,
            state,
            assigned,
            revoking: Vec::new(),
        }
    }
}
