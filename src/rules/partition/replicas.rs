//! Decides, for the leader of a partition, which replicas are in sync and which records are
//! committed.
//!
//! A follower reports the end of what is durable in its log. Records are committed when each
//! replica in the ISR has reported them. Only the controller changes this set. Replicas that the
//! leader has asked for count too (KIP-497), because the controller may elect any of them. They
//! count until the partition epoch changes: a late request may be accepted until then.
//!
//! With slack, a commit leaves out the slowest replicas: see [`super::majority`].
//!
//! With `write.caching`, a report may include records that the follower has only in memory.
//!
//! An earlier leader may not know that it was replaced, and still have its lease. It would hide
//! records that are committed without it. So a replica leaves the set only once it has joined in
//! this leader epoch, or one session after the epoch began (see [`crate::lease`]).
//!
//! Everything here belongs to one leader epoch. A new leader begins without reports.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use streambus_planted as planted;
use streambus_proto::ids::Offset;

use super::majority::Slack;

/// A follower that is always a little behind never has all that is committed, so it can't get into
/// the ISR. If it had everything this long ago, commits wait for it for a moment.
const CLOSE_BEHIND: Duration = Duration::from_millis(500);
/// That moment, and the time for which the follower has to try by itself before each.
const AWAITED_FOR: Duration = Duration::from_secs(1);
const AWAITED_AFTER: Duration = Duration::from_secs(5);

/// What the leader knows of one follower.
#[derive(Debug)]
struct Follower {
    /// Tells apart the starts of its node.
    broker_epoch: u64,
    /// `None` until it has reported.
    durable_end: Option<Offset>,
    log_start: Offset,
    /// When it last had everything.
    caught_up: Duration,
    /// A log end and its time. The follower had everything at that time once it has reached it.
    target: (Offset, Duration),
    /// When it has joined, was last in the ISR, or was last awaited.
    alone_since: Duration,
}

/// How long a leader waits for its followers.
#[derive(Debug, Clone, Copy)]
pub struct Waits {
    /// How long a replica in the ISR may lag behind.
    pub lag_max: Duration,
    /// How long a lease lasts.
    pub session: Duration,
}

/// The replicas of a partition, as its leader sees them. `N` identifies a node.
#[derive(Debug)]
pub struct Replicas<N> {
    own: N,
    /// The node that should lead, if it can.
    preferred: N,
    /// The replicas that should leave the ISR although they have everything.
    released: Vec<N>,
    in_sync: Vec<N>,
    partition_epoch: i32,
    /// The replicas that the leader has asked to add in this partition epoch.
    asked: BTreeSet<N>,
    slack: Slack<N>,
    /// Whether the leader wants as much slack as the size of the ISR allows, or none.
    wants_slack: bool,
    /// A follower outside the ISR that commits wait for, until this time.
    awaited: Option<(N, Duration)>,
    awaits_answer: bool,
    /// Where the log ended when the leader epoch began.
    epoch_start: Offset,
    /// Records before this offset were deleted, and no later leader may have them.
    deleted: Offset,
    /// When the leader epoch began.
    begun: Duration,
    followers: BTreeMap<N, Follower>,
    /// The log end at which the replicas rest, and when that was last seen.
    rest: Option<(Offset, Duration)>,
}

impl<N: Copy + Ord> Replicas<N> {
    /// The replicas at the begin of a leader epoch.
    pub fn new(
        own: N,
        (in_sync, partition_epoch): (Vec<N>, i32),
        log_end: Offset,
        now: Duration,
    ) -> Replicas<N> {
        Replicas {
            own,
            preferred: own,
            released: Vec::new(),
            in_sync,
            partition_epoch,
            asked: BTreeSet::new(),
            slack: Slack::NONE,
            wants_slack: false,
            awaited: None,
            awaits_answer: false,
            epoch_start: log_end,
            deleted: Offset(0),
            begun: now,
            followers: BTreeMap::new(),
            rest: None,
        }
    }

    /// Where the log ended when the leader epoch began. Until the high watermark has reached it,
    /// consumers may have seen more than the leader knows to be committed (KIP-207).
    pub fn epoch_start(&self) -> Offset {
        self.epoch_start
    }

    /// The number of replicas in the ISR.
    pub fn in_sync_count(&self) -> usize {
        self.in_sync.len()
    }

    /// The records that the slowest of this many followers has not synced. One that has not
    /// reported lacks at least those of this leader epoch.
    pub fn lag(&self, followers: usize, log_end: Offset) -> u64 {
        let ends = self.followers.values().filter_map(|one| one.durable_end);
        let silent = (ends.clone().count() < followers).then_some(self.epoch_start);
        let slowest = ends.chain(silent).min().unwrap_or(log_end);
        u64::try_from(log_end.0.saturating_sub(slowest.0)).unwrap_or(0)
    }

    /// Whether the high watermark waits for this replica.
    pub fn counts(&self, node: N) -> bool {
        self.in_sync.contains(&node)
            || self.asked.contains(&node)
            || self.awaited.is_some_and(|(awaited, _)| awaited == node)
    }

    /// Names the node that should lead, if it can. See [`Replicas::wanted`].
    pub fn prefer(&mut self, node: N) {
        self.preferred = node;
    }

    /// Names the replicas that are no longer needed. See [`Replicas::wanted`]. The leader may be
    /// among them only if it [may hand over](Replicas::may_hand_over).
    pub fn release(&mut self, nodes: Vec<N>) {
        self.released = nodes;
    }

    /// Whether each follower in sync has reported all committed records since its node's latest
    /// start. An older report may name records that a torn tail has cost it. `registered` returns
    /// the current broker epoch of a node.
    pub fn may_hand_over(
        &self,
        high_watermark: Offset,
        registered: impl Fn(N) -> Option<u64>,
    ) -> bool {
        let mut others = self.in_sync.iter().filter(|node| **node != self.own);
        others.all(|node| {
            let follower = self.followers.get(node);
            follower.is_some_and(|follower| Some(follower.broker_epoch) == registered(*node))
                && self.may_join(*node, high_watermark)
        })
    }

    /// The other replicas were removed.
    pub fn keep(&mut self, stays: impl Fn(N) -> bool) {
        self.followers.retain(|node, _| stays(*node));
        self.asked.retain(|node| stays(*node));
    }

    /// The same with the slack that the leader epoch begins with.
    #[must_use]
    pub fn with_slack(self, slack: Slack<N>) -> Replicas<N> {
        Replicas { slack, ..self }
    }

    /// Says whether commits should leave out the replicas that the ISR can spare.
    pub fn want_slack(&mut self, wants_slack: bool) {
        self.wants_slack = wants_slack;
    }

    /// Whether replicas in the ISR may lack committed records.
    pub fn has_slack(&self) -> bool {
        self.slack.is_granted()
    }

    fn slack_goal(&self, in_sync_min: usize) -> usize {
        let spare = self.in_sync.len().saturating_sub(in_sync_min);
        if self.wants_slack { spare } else { 0 }
    }

    /// Whether the slack should change. With too few replicas in sync it stays, so that those
    /// that have left may still be elected.
    pub fn is_slack_due(&self, in_sync_min: usize) -> bool {
        self.slack.is_due(self.slack_goal(in_sync_min))
            && !self.awaits_answer
            && self.in_sync.len() >= in_sync_min
    }

    /// The slack that the leader asks the controller for. Call [`Replicas::answered`] afterwards.
    pub fn wanted_slack(
        &mut self,
        (own_end, high_watermark): (Offset, Offset),
        in_sync_min: usize,
    ) -> Option<usize> {
        if !self.is_slack_due(in_sync_min) {
            return None;
        }
        let goal = self.slack_goal(in_sync_min);
        let committed = high_watermark.max(self.epoch_start);
        let in_sync = self.in_sync.iter();
        let ends: Vec<_> = in_sync.map(|node| self.end_of(*node, own_end)).collect();
        self.awaits_answer = self.slack.ask(goal, ends.into_iter(), committed);
        self.awaits_answer.then_some(goal)
    }

    fn end_of(&self, node: N, own_end: Offset) -> Option<Offset> {
        if node == self.own {
            return Some(own_end);
        }
        self.followers.get(&node)?.durable_end
    }

    /// The end of the records that the whole ISR has.
    pub fn held_by_all(&self, own_end: Offset) -> Option<Offset> {
        self.lowest(own_end, 0, |follower| follower.durable_end)
    }

    /// The controller has decided the ISR and the slack of this partition epoch.
    pub fn decided(&mut self, in_sync: Vec<N>, partition_epoch: i32, slack: Slack<N>) {
        assert!(
            partition_epoch >= self.partition_epoch,
            "partition epoch {partition_epoch} after {}",
            self.partition_epoch
        );
        self.end_rest();
        if partition_epoch > self.partition_epoch {
            (self.in_sync, self.partition_epoch) = (in_sync, partition_epoch);
            (self.slack, self.awaited) = (slack, None);
            self.asked.clear();
            self.answered();
        }
    }

    /// The leader asks to elect this replica. Nothing is committed without it until the partition
    /// epoch changes, because a late request may be accepted until then.
    pub fn ask_for(&mut self, successor: N) {
        assert!(successor != self.own, "a leader succeeds itself");
        self.end_rest();
        self.asked.insert(successor);
    }

    /// The leader has kept its followers waiting until now.
    pub fn begin_anew(&mut self, now: Duration) {
        assert!(self.followers.is_empty(), "a follower was served already");
        assert!(now >= self.begun, "{now:?} is before {:?}", self.begun);
        self.begun = now;
    }

    /// Begins a rest if each follower is in the ISR and has everything, and nothing is under way.
    /// Call this after [`Replicas::wanted`] has found nothing to do.
    pub fn begin_rest(&mut self, log_end: Offset, now: Duration) {
        let has_all = |(node, one): (&N, &Follower)| {
            self.in_sync.contains(node) && one.durable_end >= Some(log_end)
        };
        let may_rest = self.followers.len() + 1 == self.in_sync.len()
            && self.followers.iter().all(has_all)
            && !self.awaits_answer
            && self.asked.is_empty()
            && self.released.is_empty();
        self.rest = may_rest.then_some((log_end, now));
    }

    /// Whether the rest goes on, so that [`Replicas::wanted`] need not be called.
    pub fn rests(&mut self, log_end: Offset, now: Duration) -> bool {
        let rest = self.rest.as_mut().filter(|(end, _)| *end == log_end);
        rest.map(|(_, seen)| *seen = now).is_some()
    }

    /// The followers had everything for as long as the rest was seen.
    fn end_rest(&mut self) {
        if let Some((_, seen)) = self.rest.take() {
            for follower in self.followers.values_mut() {
                follower.caught_up = follower.caught_up.max(seen);
            }
        }
    }

    /// The last request has ended, with or without an answer. The leader may ask again.
    pub fn answered(&mut self) {
        self.awaits_answer = false;
    }

    /// A follower begins to copy. Its log has nothing that the leader's has not.
    pub fn joined(&mut self, node: N, broker_epoch: u64, log_end: Offset, now: Duration) {
        assert!(node != self.own, "a leader follows itself");
        self.assert_ends(log_end, Offset(0));
        self.end_rest();
        let known = self.followers.get(&node);
        let caught_up = known.map_or(self.begun, |known| known.caught_up);
        let follower = Follower {
            broker_epoch,
            durable_end: None,
            log_start: Offset(0),
            caught_up,
            target: (log_end, now),
            alone_since: now,
        };
        self.followers.insert(node, follower);
    }

    /// A follower reports that everything before `end` is durable there. `log_end` is that of the
    /// leader. Returns whether the follower may now get into the ISR: see
    /// [`Replicas::wanted`].
    pub fn reported(
        &mut self,
        node: N,
        end: Offset,
        (log_end, high_watermark): (Offset, Offset),
        now: Duration,
    ) -> bool {
        self.assert_ends(log_end, high_watermark);
        let Some(follower) = self.followers.get_mut(&node) else {
            return false;
        };
        follower.durable_end = follower.durable_end.max(Some(end));
        if end >= follower.target.0 {
            follower.caught_up = follower.target.1;
            follower.target = (log_end, now);
        }
        if end >= log_end {
            follower.caught_up = now;
        }
        !self.in_sync.contains(&node) && self.may_join(node, high_watermark)
    }

    /// A follower reports its durable log start. Returns whether that has changed.
    pub fn reported_start(&mut self, node: N, log_start: Offset) -> bool {
        let follower = self.followers.get_mut(&node);
        follower.is_some_and(|one| std::mem::replace(&mut one.log_start, log_start) != log_start)
    }

    /// The local start that a follower has reported in this epoch.
    pub fn start_of(&self, node: N) -> Option<Offset> {
        let follower = self.followers.get(&node)?;
        follower.durable_end.map(|_| follower.log_start)
    }

    /// Records before this offset were deleted. No replica that has them gets into the ISR.
    pub fn delete_before(&mut self, offset: Offset) {
        self.deleted = self.deleted.max(offset);
    }

    /// The end of the records that every replica has that counts, or all but the slack. `None` if
    /// that is unknown, or if fewer than `in_sync_min` replicas are in sync.
    pub fn committed(&self, mut own_end: Offset, in_sync_min: usize) -> Option<Offset> {
        if let Some((node, _)) = self.awaited {
            own_end = own_end.min(self.end_of(node, own_end).unwrap_or(own_end));
        }
        if self.has_slack() && self.in_sync.len() >= in_sync_min {
            let asked = self.asked.iter().filter(|it| !self.in_sync.contains(it));
            let goal = self.slack_goal(in_sync_min);
            let counted = self.in_sync.iter().chain(asked).copied();
            let end_of = |node| self.end_of(node, own_end);
            return Some(self.slack.committed(goal, &counted, end_of)?.min(own_end));
        }
        if planted::on("commit-without-the-slowest") && self.in_sync.len() > 2 {
            let fastest = self
                .followers
                .values()
                .filter_map(|one| one.durable_end)
                .max()?;
            return Some(fastest.min(own_end));
        }
        self.lowest(own_end, in_sync_min, |follower| follower.durable_end)
    }

    /// The lowest log start of all replicas that may be elected (KIP-107).
    pub fn low_watermark(&self, own_start: Offset, in_sync_min: usize) -> Option<Offset> {
        if planted::on("delete-without-the-slowest") && self.has_slack() {
            let starts = self.followers.values().map(|one| one.log_start);
            return starts.max();
        }
        if self.slack.has_members_outside() {
            return None;
        }
        self.lowest(own_start, in_sync_min, |follower| Some(follower.log_start))
    }

    fn lowest(
        &self,
        own: Offset,
        in_sync_min: usize,
        of: impl Fn(&Follower) -> Option<Offset>,
    ) -> Option<Offset> {
        if self.in_sync.len() < in_sync_min {
            return None;
        }
        let mut lowest = own;
        let others = self.in_sync.iter().chain(&self.asked);
        for node in others.filter(|node| **node != self.own) {
            lowest = lowest.min(of(self.followers.get(node)?)?);
        }
        Some(lowest)
    }

    /// The ISR that the leader asks the controller for, if it should change. Each follower
    /// that was not in it comes with its broker epoch. Call [`Replicas::answered`] afterwards.
    ///
    /// A replica leaves the set if it did not have everything for `lag_max`. It gets into the set
    /// once it has everything that is committed, and everything from before the leader epoch.
    /// `is_running` tells whether a node is in service since the start with this broker epoch. The
    /// controller adds no other node.
    ///
    /// The preferred replica goes to the front of the set once it has shown the same since its
    /// latest start. Only then does the controller let it lead again.
    ///
    /// Released replicas leave together, and only if no other replica leaves. The leader asks even
    /// if it is released itself, or if none of them is in the set. The controller then replaces the
    /// leader, or removes the replicas.
    pub fn wanted(
        &mut self,
        (log_end, high_watermark): (Offset, Offset),
        now: Duration,
        waits: Waits,
        is_running: impl Fn(N, u64) -> bool,
    ) -> Option<Vec<(N, Option<u64>)>> {
        self.assert_ends(log_end, high_watermark);
        self.end_rest();
        for follower in self.followers.values_mut() {
            if follower.durable_end >= Some(log_end) {
                follower.caught_up = now;
            }
        }
        if self.awaits_answer {
            return None;
        }
        self.await_one_close_behind(now, &is_running);
        let caught_up = |node: &N| {
            let follower = self.followers.get(node);
            follower.map_or(self.begun, |follower| follower.caught_up)
        };
        let may_lead = |node: &N| self.may_still_lead(*node, now, waits.session);
        let lags =
            |node: &N| *node != self.own && now.saturating_sub(caught_up(node)) >= waits.lag_max;
        let mut staying = self.in_sync.clone();
        staying.retain(|node| !lags(node) || may_lead(node));
        let is_released = |node: &N| self.released.contains(node);
        // A released leader only hands over, so no replica leaves yet.
        let is_ready = |node: &N| is_released(&self.own) || !(is_released(node) && may_lead(node));
        let is_release_due =
            !self.released.is_empty() && staying == self.in_sync && staying.iter().all(is_ready);
        if is_release_due && !is_released(&self.own) {
            staying.retain(|node| !is_released(node));
        }
        let mut wanted: Vec<(N, Option<u64>)> = staying.iter().map(|node| (*node, None)).collect();
        for (node, follower) in &self.followers {
            let is_new = !self.in_sync.contains(node) && !is_released(node);
            // While nothing is committed, a silent follower has all that is. It would leave again.
            if is_new
                && !lags(node)
                && self.may_join(*node, high_watermark)
                && is_running(*node, follower.broker_epoch)
            {
                wanted.push((*node, Some(follower.broker_epoch)));
            }
        }
        let preferred = self.followers.get(&self.preferred);
        if preferred.is_some_and(|follower| is_running(self.preferred, follower.broker_epoch))
            && self.may_join(self.preferred, high_watermark)
        {
            wanted.sort_by_key(|(node, _)| *node != self.preferred);
        }
        let is_same = wanted.iter().map(|(node, _)| node).eq(&self.in_sync);
        // Asking for the same set gives a new partition epoch, so that earlier requests are void.
        if is_same && self.asked.is_empty() && !is_release_due {
            return None;
        }
        assert_eq!(
            wanted.iter().any(|(node, _)| *node == self.own),
            self.in_sync.contains(&self.own),
            "only the controller takes a leader out of the ISR"
        );
        let added = wanted
            .iter()
            .filter(|(_, broker_epoch)| broker_epoch.is_some());
        self.asked.extend(added.map(|(node, _)| *node));
        if planted::on("shrink-without-the-controller") {
            self.in_sync = wanted.iter().map(|(node, _)| *node).collect();
        }
        self.awaits_answer = true;
        Some(wanted)
    }

    fn await_one_close_behind(&mut self, now: Duration, is_running: impl Fn(N, u64) -> bool) {
        self.awaited.take_if(|(_, until)| now >= *until);
        for (node, follower) in &mut self.followers {
            if self.in_sync.contains(node) {
                follower.alone_since = now;
            } else if self.awaited.is_none()
                && now.saturating_sub(follower.alone_since) >= AWAITED_AFTER
                && now.saturating_sub(follower.caught_up) <= CLOSE_BEHIND
                && !self.released.contains(node)
                && is_running(*node, follower.broker_epoch)
            {
                (follower.alone_since, self.awaited) = (now, Some((*node, now + AWAITED_FOR)));
            }
        }
    }

    /// A leader's log only grows, and nothing is committed that it does not have.
    fn assert_ends(&self, log_end: Offset, high_watermark: Offset) {
        assert!(
            self.epoch_start <= log_end && high_watermark <= log_end,
            "the log ends at {log_end}, but the epoch began at {} and {high_watermark} is committed",
            self.epoch_start
        );
    }

    /// Whether another node may believe that it leads, with a valid lease.
    fn may_still_lead(&self, node: N, now: Duration, session: Duration) -> bool {
        if planted::on("drop-an-unaware-leader") {
            return false;
        }
        !self.followers.contains_key(&node) && now.saturating_sub(self.begun) < session
    }

    fn may_join(&self, node: N, high_watermark: Offset) -> bool {
        self.followers.get(&node).is_some_and(|follower| {
            follower.durable_end >= Some(high_watermark.max(self.epoch_start))
                && follower.log_start >= self.deleted
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WAITS: Waits = Waits {
        lag_max: Duration::from_secs(10),
        session: Duration::from_secs(3),
    };

    fn seconds(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn all_run(_: u16, _: u64) -> bool {
        true
    }

    /// Node 0 leads; its log ended at 100 when it took over.
    fn replicas(in_sync: &[u16]) -> Replicas<u16> {
        Replicas::new(0, (in_sync.to_vec(), 0), Offset(100), seconds(0))
    }

    fn join(replicas: &mut Replicas<u16>, node: u16, end: i64) -> bool {
        replicas.joined(node, u64::from(node) * 7, Offset(100), seconds(0));
        let ends = (Offset(100), Offset(80));
        replicas.reported(node, Offset(end), ends, seconds(0))
    }

    #[test]
    fn the_lag_is_that_of_the_slowest_follower() {
        let mut replicas = replicas(&[0, 1, 2]);
        assert_eq!(replicas.lag(0, Offset(130)), 0);
        join(&mut replicas, 1, 120);
        assert_eq!(replicas.lag(1, Offset(130)), 10);
        assert_eq!(replicas.lag(2, Offset(130)), 30, "one has not reported");
        join(&mut replicas, 2, 60);
        assert_eq!(replicas.lag(2, Offset(130)), 70);
    }

    #[test]
    fn records_are_committed_once_every_replica_in_sync_has_them() {
        // Proves the high watermark: unknown until each replica in sync has reported, then the
        // lowest of their ends, and unknown with too few replicas. Replicas outside of the set do
        // not count.
        let mut replicas = replicas(&[0, 1, 2]);
        let committed = |replicas: &Replicas<u16>, min| {
            let end = replicas.committed(Offset(100), min);
            end.map(|end| end.0)
        };
        assert_eq!(committed(&replicas, 1), None);
        join(&mut replicas, 1, 90);
        join(&mut replicas, 3, 10);
        assert_eq!(committed(&replicas, 1), None);
        join(&mut replicas, 2, 95);
        assert_eq!(committed(&replicas, 3), Some(90));
        assert_eq!(committed(&replicas, 4), None);
        replicas.decided(vec![0, 2], 1, Slack::NONE);
        assert_eq!(committed(&replicas, 1), Some(95));
        replicas.decided(vec![0], 2, Slack::NONE);
        assert_eq!(committed(&replicas, 1), Some(100));
    }

    #[test]
    fn a_replica_that_was_asked_for_counts_at_once() {
        // Proves that the high watermark waits for a replica that may get into the set, also while
        // nobody knows the answer, and no longer than that.
        let mut replicas = replicas(&[0]);
        assert!(
            !join(&mut replicas, 1, 99),
            "it lacks records of earlier leaders"
        );
        assert!(join(&mut replicas, 1, 100));
        let ends = (Offset(120), Offset(100));
        let wanted = replicas.wanted(ends, seconds(1), WAITS, all_run);
        assert_eq!(wanted, Some(vec![(0, None), (1, Some(7))]));
        assert_eq!(replicas.wanted(ends, seconds(1), WAITS, all_run), None);
        assert_eq!(replicas.committed(Offset(120), 1), Some(Offset(100)));
        replicas.answered();
        replicas.decided(vec![0], 0, Slack::NONE);
        assert_eq!(replicas.committed(Offset(120), 1), Some(Offset(100)));
        // The node has died meanwhile.
        let wanted = replicas.wanted(ends, seconds(1), WAITS, |_, _| false);
        assert_eq!(wanted, Some(vec![(0, None)]));
        replicas.decided(vec![0], 1, Slack::NONE);
        assert_eq!(replicas.committed(Offset(120), 1), Some(Offset(120)));
    }

    #[test]
    fn a_replica_that_lags_leaves_the_set() {
        // Proves who stays while time passes. Node 1 gets everything, always some seconds late.
        // Node 2 stands still. Node 3 has everything and nothing new comes for it to report.
        let mut replicas = replicas(&[0, 1, 2, 3]);
        for (node, end) in [(1, 100), (2, 90), (3, 1_000)] {
            join(&mut replicas, node, end);
        }
        for second in 1..15 {
            let log_end = Offset(100 + 10 * i64::try_from(second).unwrap());
            let late = Offset(log_end.0 - 30);
            replicas.reported(1, late, (log_end, Offset(80)), seconds(second));
            let ends = (log_end, Offset(80));
            let wanted = replicas.wanted(ends, seconds(second), WAITS, all_run);
            let expected = (second == 10).then(|| vec![(0, None), (1, None), (3, None)]);
            assert_eq!(wanted, expected, "second {second}");
            if wanted.is_some() {
                replicas.decided(vec![0, 1, 3], 1, Slack::NONE);
            }
        }
    }

    #[test]
    fn a_follower_has_its_whole_time_after_a_rest() {
        let mut replicas = replicas(&[0, 1, 2]);
        join(&mut replicas, 1, 100);
        for (end, rests) in [(90, false), (100, true)] {
            join(&mut replicas, 2, end);
            replicas.begin_rest(Offset(100), seconds(1));
            assert_eq!(replicas.rests(Offset(100), seconds(60)), rests);
        }
        assert!(!replicas.rests(Offset(101), seconds(61)));
        let ends = (Offset(101), Offset(100));
        assert_eq!(replicas.wanted(ends, seconds(69), WAITS, all_run), None);
        let wanted = replicas.wanted(ends, seconds(70), WAITS, all_run);
        assert_eq!(wanted, Some(vec![(0, None)]));
    }

    #[test]
    fn the_preferred_replica_goes_to_the_front_once_it_has_everything() {
        // Each row: its end, whether it reported that since its latest start, and the result.
        for (end, is_running, expected) in [
            (99, true, None),
            (100, false, None),
            (100, true, Some(vec![(2, None), (0, None), (1, None)])),
        ] {
            let mut replicas = replicas(&[0, 1, 2]);
            replicas.prefer(2);
            join(&mut replicas, 2, end);
            let ends = (Offset(100), Offset(80));
            let wanted = replicas.wanted(ends, seconds(1), WAITS, |_, _| is_running);
            assert_eq!(wanted, expected);
        }
    }

    #[test]
    fn a_leader_hands_over_only_to_replicas_that_have_everything() {
        // Each row: what node 1 reported under broker epoch 7, its broker epoch now, the result.
        for (end, registered, expected) in [
            (None, 7, false),
            (Some(99), 7, false),
            (Some(100), 8, false),
            (Some(100), 7, true),
        ] {
            let mut replicas = replicas(&[0, 1]);
            // Node 2 is not in sync, so it does not count.
            join(&mut replicas, 2, 0);
            if let Some(end) = end {
                join(&mut replicas, 1, end);
            }
            let may = replicas.may_hand_over(Offset(80), |_| Some(registered));
            assert_eq!(may, expected, "{end:?} {registered}");
        }
    }

    #[test]
    fn a_replica_that_may_still_lead_stays_in_the_set() {
        // Each row: the released replicas, whether node 2 has joined, the second, and the request.
        // Node 1 has joined, and node 3 has everything but is not in the set.
        let table = [
            (&[2, 3][..], false, 2, None::<&[u16]>),
            (&[1, 2, 3], false, 2, None),
            (&[2, 3], false, 3, Some(&[0, 1])),
            (&[1, 2, 3], true, 0, Some(&[0])),
            (&[0, 2, 3], false, 0, Some(&[0, 1, 2])),
            (&[3], false, 0, Some(&[0, 1, 2])),
            // Node 2 lags, so node 1 is needed.
            (&[1, 3], false, 10, Some(&[0, 1])),
        ];
        let ends = (Offset(100), Offset(80));
        for (released, has_joined, second, expected) in table {
            let mut replicas = replicas(&[0, 1, 2]);
            for node in [1, 3].into_iter().chain(has_joined.then_some(2)) {
                join(&mut replicas, node, 100);
            }
            replicas.release(released.to_vec());
            let wanted = replicas.wanted(ends, seconds(second), WAITS, all_run);
            let nodes: Option<Vec<u16>> = wanted.map(|set| set.iter().map(|one| one.0).collect());
            assert_eq!(nodes.as_deref(), expected, "{released:?} at {second}");
        }
        let session = seconds(20);
        for (second, expected) in [(19, None), (20, Some(vec![(0, None)]))] {
            let waits = Waits { session, ..WAITS };
            let wanted = replicas(&[0, 1]).wanted(ends, seconds(second), waits, all_run);
            assert_eq!(wanted, expected, "a session that is longer than the lag");
        }
    }

    #[test]
    fn a_dead_replica_keeps_no_other_out() {
        // Proves that a node which had everything when it died is not asked for, so that the
        // controller accepts the others.
        let mut replicas = replicas(&[0]);
        join(&mut replicas, 1, 100);
        join(&mut replicas, 2, 100);
        let is_running = |node, broker_epoch| node != 2 && broker_epoch == 7;
        let ends = (Offset(100), Offset(100));
        let wanted = replicas.wanted(ends, seconds(1), WAITS, is_running);
        assert_eq!(wanted, Some(vec![(0, None), (1, Some(7))]));
    }

    #[test]
    fn deleted_records_are_on_no_replica_that_may_lead() {
        let mut replicas = replicas(&[0, 1]);
        join(&mut replicas, 1, 100);
        replicas.delete_before(Offset(40));
        assert_eq!(replicas.low_watermark(Offset(40), 1), Some(Offset(0)));
        replicas.reported_start(1, Offset(40));
        assert_eq!(replicas.low_watermark(Offset(40), 1), Some(Offset(40)));
        assert!(!join(&mut replicas, 2, 100));
        replicas.reported_start(2, Offset(40));
        assert!(replicas.may_join(2, Offset(100)));
    }

    #[test]
    fn a_removed_replica_no_longer_counts() {
        // Proves that a follower whose replica was removed is neither asked for nor waited for.
        let mut replicas = replicas(&[0, 1]);
        join(&mut replicas, 1, 100);
        join(&mut replicas, 2, 100);
        replicas.keep(|node| node != 2);
        replicas.decided(vec![0, 1], 1, Slack::NONE);
        let ends = (Offset(100), Offset(80));
        assert_eq!(replicas.wanted(ends, seconds(1), WAITS, all_run), None);
        assert_eq!(replicas.committed(Offset(100), 1), Some(Offset(100)));
    }

    #[test]
    fn a_silent_follower_stays_out_although_it_has_all_that_is_committed() {
        let mut replicas = replicas(&[0]);
        join(&mut replicas, 1, 100);
        let ends = (Offset(120), Offset(100));
        assert_eq!(replicas.wanted(ends, seconds(20), WAITS, all_run), None);
        replicas.reported(1, Offset(120), ends, seconds(21));
        assert!(replicas.wanted(ends, seconds(21), WAITS, all_run).is_some());
    }

    #[test]
    fn a_follower_that_connects_again_reports_anew() {
        // Proves that an old report does not count for the follower's next connection.
        let mut replicas = replicas(&[0, 1]);
        join(&mut replicas, 1, 100);
        assert_eq!(replicas.committed(Offset(100), 1), Some(Offset(100)));
        replicas.joined(1, 8, Offset(100), seconds(1));
        assert_eq!(replicas.committed(Offset(100), 1), None);
    }
}
