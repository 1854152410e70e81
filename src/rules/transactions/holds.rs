//! Holds the commits of some topics for a moment, so that a **cut** crosses no transaction.
//!
//! A hold delays each new decision to commit a transaction that has one of its topics. Once the
//! earlier decisions have all their markers, the hold is **drained**: until it ends, each such
//! transaction is committed in all of its partitions or in none. Aborts and other requests go on.
//!
//! A hold is only in memory, and ends by itself. Its owner asks at the end whether it has lasted,
//! so neither a timeout nor a new coordinator can make a torn cut pass.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::id::TransactionalId;
use super::transaction::Transaction;
use super::{Moment, TransactionState, Transactions};

/// The longest hold. It is below the time that a request may wait, so no producer gets an error.
pub const HOLD_MAX: Duration = Duration::from_millis(900);
/// The most holds of one partition at a time. Each link and each backup has at most one.
const HOLDS_MAX: usize = 128;
/// An alarm that is due at once. Zero is kept for the ids of a log that was just read.
const AT_ONCE: Duration = Duration::from_nanos(1);

/// The stored names of the topics of a cut.
pub type CutTopics = Arc<BTreeSet<String>>;

#[derive(Debug)]
struct Hold {
    cut: u64,
    topics: CutTopics,
    until: Duration,
    /// The ids that were writing the markers of a commit when the hold began.
    committing: Vec<Arc<str>>,
}

/// The holds of one partition, oldest first.
#[derive(Debug, Default)]
pub(super) struct Holds(Vec<Hold>);

impl Holds {
    /// Whether the commit of this transaction must wait.
    pub(super) fn delay(&self, transaction: &Transaction) -> bool {
        self.0.iter().any(|it| has_topic(transaction, &it.topics))
    }

    /// When the next hold ends by itself.
    pub(super) fn next_end(&self) -> Option<Duration> {
        self.0.first().map(|hold| hold.until)
    }
}

fn has_topic(transaction: &Transaction, topics: &CutTopics) -> bool {
    let mut partitions = transaction.partitions.iter();
    partitions.any(|partition| topics.contains(&*partition.topic))
}

fn is_committing(transaction: &Transaction, topics: &CutTopics) -> bool {
    transaction.state == TransactionState::PrepareCommit && has_topic(transaction, topics)
}

impl Transactions {
    /// The ids with a transaction in progress. Each has an alarm, and idle ids have none.
    fn active(&self) -> impl Iterator<Item = &TransactionalId> {
        self.alarms.iter().filter_map(|(_, id)| self.by_id.get(id))
    }

    /// Whether a hold of these topics may begin now.
    ///
    /// It may not while another hold delays one of their commits, or cuts in a row could delay
    /// that commit forever. And it would not drain while the markers of a commit are stuck.
    pub fn may_hold(&self, topics: &CutTopics, now_ms: i64) -> bool {
        // After the log was read, every id has an alarm at first.
        let is_waking = self.alarms.first().is_some_and(|(at, _)| at.is_zero());
        let is_obstacle = |entry: &TransactionalId| {
            let transaction = &entry.transaction;
            let age_ms = now_ms.saturating_sub(transaction.updated_ms).max(0);
            let is_slow = Duration::from_millis(age_ms.unsigned_abs()) >= HOLD_MAX;
            (entry.is_held() && has_topic(transaction, topics))
                || (is_slow && is_committing(transaction, topics))
        };
        !is_waking && self.holds.0.len() < HOLDS_MAX && !self.active().any(is_obstacle)
    }

    /// Begins a hold for the cut with this number, unless [`Transactions::may_hold`] forbids it.
    pub fn hold(&mut self, cut: u64, topics: &CutTopics, moment: &Moment<'_>) {
        if !self.may_hold(topics, moment.now_ms) {
            return;
        }
        let committing = self
            .active()
            .filter(|entry| is_committing(&entry.transaction, topics))
            .map(|entry| Arc::clone(&entry.id))
            .collect();
        self.holds.0.push(Hold {
            cut,
            topics: Arc::clone(topics),
            until: moment.now + HOLD_MAX,
            committing,
        });
    }

    /// Whether each commit of a hold's topics has all its markers. `None` if there is no such hold.
    pub fn is_drained(&self, cut: u64) -> Option<bool> {
        let hold = self.holds.0.iter().find(|hold| hold.cut == cut)?;
        let mut earlier = hold.committing.iter().filter_map(|id| self.by_id.get(id));
        Some(!earlier.any(|entry| is_committing(&entry.transaction, &hold.topics)))
    }

    /// Ends a hold. Returns whether it has lasted until now.
    pub fn release(&mut self, cut: u64) -> bool {
        self.end_holds(|hold| hold.cut == cut)
    }

    /// Ends the holds whose owners have not come back.
    pub(super) fn expire_holds(&mut self, now: Duration) {
        self.end_holds(|hold| hold.until <= now);
    }

    fn end_holds(&mut self, ends: impl Fn(&Hold) -> bool) -> bool {
        let before = self.holds.0.len();
        self.holds.0.retain(|hold| !ends(hold));
        if self.holds.0.len() == before {
            return false;
        }
        let held = self.active().filter(|entry| entry.is_held());
        let held: Vec<Arc<str>> = held.map(|entry| Arc::clone(&entry.id)).collect();
        for id in held {
            self.set_alarm(&id, Some(AT_ONCE));
        }
        true
    }
}
