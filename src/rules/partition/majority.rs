//! Commits that do not wait for the slowest replicas (`commit.quorum=majority`).
//!
//! The replicas in the ISR and the eligible ones are the **members** of a partition. Its **slack**
//! is the most members that may lack a committed record. It is in the metadata, and only the leader
//! asks to change it. Without slack, each member has all committed records.
//!
//! * A new leader hears one member more than the slack, itself included. So one of them has all
//!   committed records, and the one with the longest log leads. A member that has described its log
//!   knows the new epoch, so the former leader can commit nothing more.
//! * The new leader commits nothing until it has **renewed** the slack in its epoch. It asks for
//!   that once the whole ISR copies its log, and the eligible replicas then stop being members.
//!   So no member has the log of an earlier leader that could replace what this one commits. That
//!   is the loss in Figure 8 of the Raft paper, and the renewal takes the place of Raft's empty
//!   entry without using an offset.
//! * A member that loses its records stops being one, which keeps the slack true. If too few
//!   are left, the logs of all replicas decide: see [`super::log_check::LogCheck::stand_ins`].
//! * The leader lowers the slack only after the ISR has what the lower one promises. It gives the
//!   slack up before it hands over, and before replicas are removed.
//!
//! `majority/model.rs` checks these rules in every state of a small cluster.

use streambus_planted as planted;
use streambus_proto::ids::Offset;

#[cfg(test)]
mod model;

/// The slack of a partition in one partition epoch, as its leader sees it. `N` identifies a node.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Slack<N> {
    /// That of the metadata.
    decided: usize,
    /// Whether this leader has set it.
    is_renewed: bool,
    eligible: Vec<N>,
    /// The lowest that the leader has asked for. A late request may still be accepted.
    asked: Option<usize>,
}

impl<N: Copy + Eq> Slack<N> {
    /// That of a partition whose members have all committed records.
    pub const NONE: Slack<N> = Slack {
        decided: 0,
        is_renewed: true,
        eligible: Vec::new(),
        asked: None,
    };

    /// A slack of the metadata, and the members outside of the ISR.
    pub fn new(decided: usize, is_renewed: bool, eligible: Vec<N>) -> Slack<N> {
        assert!(decided > 0, "no slack is `Slack::NONE`");
        Slack {
            decided,
            is_renewed,
            eligible,
            asked: None,
        }
    }

    /// Whether members may lack committed records.
    pub fn is_granted(&self) -> bool {
        self.decided > 0
    }

    /// Whether replicas outside of the ISR may be elected although records are committed.
    pub fn has_members_outside(&self) -> bool {
        !self.eligible.is_empty()
    }

    /// The end of the committed records. `goal` is the slack that the leader wants. `counted` are
    /// the ISR and those that may get into it. `end_of` is what a replica has synced in this epoch.
    pub fn committed(
        &self,
        goal: usize,
        counted: &(impl Iterator<Item = N> + Clone),
        end_of: impl Fn(N) -> Option<Offset> + Copy,
    ) -> Option<Offset> {
        let mut is_renewed = self.is_renewed;
        if planted::on("commit-before-the-renewal") {
            is_renewed = true;
        }
        let mut lowest = self.decided.min(goal);
        if !planted::on("forget-the-asked-slack") {
            lowest = lowest.min(self.asked.unwrap_or(usize::MAX));
        }
        let by_in_sync = held_by_all_but(lowest, &counted.clone().map(end_of))?;
        let is_outside = |node: &N| counted.clone().all(|other| other != *node);
        let outside = self.eligible.iter().copied().filter(is_outside);
        let by_members =
            held_by_all_but(self.decided, &counted.clone().chain(outside).map(end_of))?;
        is_renewed.then_some(by_in_sync.min(by_members))
    }

    /// Whether the metadata should change, so that the slack is `goal` and the ISR has all members.
    pub fn is_due(&self, goal: usize) -> bool {
        self.decided != goal
            || !self.is_renewed
            || self.has_members_outside()
            || self.asked.is_some()
    }

    /// Whether the leader asks for `goal` now. `ends` has what each replica of the ISR has synced
    /// in this epoch. Records before `committed` may have been committed, by any leader.
    pub fn ask(
        &mut self,
        goal: usize,
        mut ends: impl Iterator<Item = Option<Offset>> + Clone,
        mut committed: Offset,
    ) -> bool {
        if planted::on("tighten-before-the-replicas") {
            committed = Offset(0);
        }
        let is_true = held_by_all_but(goal, &ends) >= Some(committed);
        // One that has not reported may have another log, or may still believe that it leads.
        let mut all_follow = ends.all(|end| end.is_some());
        if planted::on("renew-without-the-former-leader") {
            all_follow = true;
        }
        if planted::on("commit-before-the-renewal") {
            all_follow &= self.is_renewed;
        }
        let asks = self.is_due(goal) && is_true && all_follow;
        if asks {
            self.asked = Some(self.asked.map_or(goal, |asked| asked.min(goal)));
        }
        asks
    }
}

/// The highest offset that at most `slack` of these ends are below.
fn held_by_all_but(
    slack: usize,
    ends: &(impl Iterator<Item = Option<Offset>> + Clone),
) -> Option<Offset> {
    let below = |end: &Option<Offset>| ends.clone().filter(|other| other < end).count();
    ends.clone().filter(|end| below(end) <= slack).max()?
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Node `n` has synced `ends[n]`. A negative end is of one that has not reported.
    fn end_of(ends: &[i64]) -> impl Fn(usize) -> Option<Offset> + Copy {
        |node| Some(Offset(ends[node])).filter(|end| end.0 >= 0)
    }

    #[test]
    fn a_commit_leaves_out_no_more_members_than_the_slack() {
        // The slack, the goal, the size of the ISR, the ends of it and of the eligible replicas.
        let table: [(usize, usize, usize, &[i64], i64); 8] = [
            (1, 1, 3, &[9, 7, 2], 7),
            (1, 1, 3, &[9, -1, 4], 4),
            (1, 1, 3, &[9, -1, -1], -1),
            (1, 0, 3, &[9, 7, 2], 2),
            (1, 0, 2, &[9, 7, -1], 7),
            (2, 2, 5, &[9, 8, 7, 2, -1], 7),
            (2, 1, 4, &[9, 8, 7, 2, -1], 7),
            // Two members are away, and the metadata allow one.
            (1, 0, 3, &[9, 8, 7, 1, 2], 2),
        ];
        for (decided, goal, in_sync, ends, expected) in table {
            let eligible: Vec<usize> = (in_sync..ends.len()).collect();
            let [inherited, renewed] = [false, true].map(|is_renewed| {
                let slack = Slack::new(decided, is_renewed, eligible.clone());
                slack.committed(goal, &(0..in_sync), end_of(ends))
            });
            assert_eq!(renewed.map_or(-1, |end| end.0), expected, "{ends:?}");
            assert_eq!(inherited, None);
        }
    }

    #[test]
    fn a_slack_is_asked_for_only_when_it_is_true() {
        let table: [(usize, &[i64], bool); 5] = [
            (1, &[9, 7, 2], true),
            (1, &[9, 6, 2], false),
            (1, &[9, 7, -1], false),
            (0, &[9, 7, 2], false),
            (0, &[9, 7, 7], true),
        ];
        for (goal, ends, expected) in table {
            let mut slack = Slack::<usize>::new(1, false, Vec::new());
            let asks = slack.ask(goal, (0..3).map(end_of(ends)), Offset(7));
            assert_eq!(asks, expected, "{goal}, {ends:?}");
        }
    }

    #[test]
    fn a_lower_slack_holds_from_its_request_on() {
        let mut slack = Slack::new(1, true, Vec::new());
        assert!(slack.ask(0, (0..3).map(end_of(&[7, 7, 7])), Offset(7)));
        let committed = slack.committed(1, &(0..3), end_of(&[9, 9, 7]));
        assert_eq!(committed, Some(Offset(7)));
        assert!(slack.is_due(1));
    }
}
