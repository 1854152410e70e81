//! Offsets that groups commit: one that was acknowledged is there until the group commits another,
//! and a member that the group has replaced commits nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Breach, Rule};
use crate::history::{Commit, CommitEnd, CommitRead, History, Log, Tenure};

/// What happened to one partition of one group.
#[derive(Default)]
struct Story<'h> {
    commits: Vec<&'h Commit>,
    reads: Vec<&'h CommitRead>,
    tenures: Vec<&'h Tenure>,
}

/// Checks all commits and each reading of a committed offset.
pub fn check(history: &History) -> Vec<Breach> {
    let mut stories: BTreeMap<(u32, Log), Story<'_>> = BTreeMap::new();
    for commit in &history.commits {
        let story = stories.entry((commit.group, commit.log)).or_default();
        story.commits.push(commit);
    }
    for read in &history.commit_reads {
        let story = stories.entry((read.group, read.log)).or_default();
        story.reads.push(read);
    }
    for tenure in &history.tenures {
        let story = stories.entry((tenure.group, tenure.log)).or_default();
        story.tenures.push(tenure);
    }
    let breaches = stories.values().flat_map(|story| {
        let stale = story
            .commits
            .iter()
            .filter_map(|commit| story.stale(commit));
        let lost = story.reads.iter().filter_map(|read| story.lost(read));
        stale.chain(lost)
    });
    breaches.collect()
}

impl Story<'_> {
    /// When another member got the partition after the one that commits. `None` if none did.
    fn replaced(&self, commit: &Commit) -> Option<Duration> {
        let by = commit.by?;
        let own = self.tenures.iter().filter(|tenure| {
            tenure.by.member == by.member && tenure.by.generation <= by.generation
        });
        let own = own.max_by_key(|tenure| tenure.from)?;
        // An answer may arrive long after the group has replaced its member.
        let is_late_answer =
            |other: &Tenure| other.asked < own.from && other.by.generation < own.by.generation;
        let others = self.tenures.iter().filter(|it| it.by.member != by.member);
        let later = others.filter(|other| other.from > own.from && !is_late_answer(other));
        later.map(|other| other.from).min()
    }

    /// A commit that was accepted although another member already had the partition.
    fn stale(&self, commit: &Commit) -> Option<Breach> {
        let is_stored = matches!(commit.end, Some((_, CommitEnd::Stored)));
        let replaced = self.replaced(commit).filter(|at| *at < commit.invoked)?;
        let what = || {
            format!(
                "{commit:?} was stored, but another member has the partition since {replaced:?}: {:?}",
                self.tenures
            )
        };
        is_stored.then(|| Breach::new(Rule::StaleCommit, what()))
    }

    /// By when a commit has taken effect, if it has one. Without an answer it may be carried out
    /// late, but only until another member has the partition.
    fn settled(&self, commit: &Commit) -> Duration {
        let answered = commit.end.map(|(at, _)| at);
        let replaced = self.replaced(commit).map(|at| at.max(commit.invoked));
        answered.or(replaced).unwrap_or(Duration::MAX)
    }

    /// An offset that was read, although a later one was acknowledged before.
    fn lost(&self, read: &CommitRead) -> Option<Breach> {
        let stored = self.commits.iter().filter(
            |commit| matches!(commit.end, Some((at, CommitEnd::Stored)) if at <= read.invoked),
        );
        let newest = stored.max_by_key(|commit| commit.invoked);
        let may_be = |commit: &&&Commit| {
            commit.offset == read.offset
                && commit.invoked <= read.completed
                && !matches!(commit.end, Some((_, CommitEnd::Fenced)))
                && self.replaced(commit).is_none_or(|at| at >= commit.invoked)
                && newest.is_none_or(|newest| self.settled(commit) >= newest.invoked)
        };
        let is_none = read.offset < 0 && newest.is_none();
        if is_none || self.commits.iter().any(|commit| may_be(&commit)) {
            return None;
        }
        let what = format!(
            "group {} has offset {} of {} at {:?}, after {newest:?}",
            read.group, read.offset, read.log, read.invoked
        );
        Some(Breach::new(Rule::LostCommit, what))
    }
}
