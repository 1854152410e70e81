//! What must hold for any history. Each checker is a pure function of the history, runs in O(n log
//! n), and knows nothing of the workload or the faults.

pub mod accounts;
pub mod chain;
pub mod commits;
mod compacted;
pub mod custody;
pub mod disk;
pub mod latest;
pub mod liveness;
pub mod log_model;
pub mod metadata;
pub mod order;
pub mod owners;
pub mod replicas;
pub mod shares;
pub mod transactions;
pub mod views;
pub mod watermarks;

use crate::history::History;

/// A promise to clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rule {
    /// What was acknowledged is there at the end, unless somebody asked for it to go.
    LostWrite,
    /// No deletion takes the last copy of what was acknowledged, unless somebody asked for it.
    LastCopy,
    /// What a reader saw is there at the end, unless somebody asked for it to go.
    Vanished,
    /// What was deleted by its key does not come back.
    Resurrected,
    /// A record stands at one offset.
    Duplicate,
    /// An offset holds one record.
    TwoValues,
    /// What was refused is nowhere.
    AbortedRead,
    /// What is read was sent, to that log.
    Phantom,
    /// What is read is what was sent, byte for byte.
    Garbage,
    /// Between a log's first offset and its end none is missing.
    Hole,
    /// A log's first offset moves only to where somebody asked.
    LogStart,
    /// What was acknowledged before another was begun stands before it.
    RealTimeOrder,
    /// A producer's records stand in the order of its sends.
    ProducerOrder,
    /// A retry is known as one, and what follows is expected.
    Sequence,
    /// Each record with a condition follows the record that its writer meant.
    Chain,
    /// An offset that a group has committed is there until it commits another.
    LostCommit,
    /// A member that its group has replaced commits no offsets.
    StaleCommit,
    /// A partition has one owner in a group at a time, and one in each generation.
    TwoOwners,
    /// A share group does not deliver a record whose acceptance or rejection it has confirmed.
    Redelivered,
    /// One member of a share group holds a record at a time.
    LentTwice,
    /// Each record of a share group is accepted, or has a dead letter.
    Skipped,
    /// Either all records of a transaction are there, or none.
    OneOutcome,
    /// A reader of committed records neither sees nor skips records of open transactions.
    Undecided,
    /// Transactions copied each item exactly once, up to their committed offset.
    ExactlyOnce,
    /// Each log has one marker for the end of a transaction.
    MarkerTwice,
    /// An offset of a transaction is visible only once the transaction is committed.
    PendingOffset,
    /// A reader that reads on skips nothing and goes back to nothing.
    ReadOn,
    /// A view shows what a reader of its base keeps after filtering by itself.
    View,
    /// The latest record of a key is the one that a reader of the log has at the returned offset.
    Latest,
    /// The high watermark does not go back.
    HighWatermark,
    /// The last stable offset does not go back.
    LastStable,
    /// The first offset does not go back.
    LogStartBack,
    /// The leader epoch does not go back.
    LeaderEpoch,
    /// The first offset is not behind the high watermark.
    Bounds,
    /// At rest, all replicas of a partition have the same committed batches.
    Copies,
    /// All cores have the same metadata at the same index.
    Metadata,
    /// When all faults are over, everything works again within a time.
    Liveness,
    /// The disk holds what the node knows of, and deleted data leaves it.
    Disk,
}

/// A promise that was broken.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Breach {
    /// Which.
    pub rule: Rule,
    /// By what.
    pub what: String,
}

impl std::fmt::Display for Breach {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?}: {}", self.rule, self.what)
    }
}

impl Breach {
    fn new(rule: Rule, what: String) -> Breach {
        Breach { rule, what }
    }
}

/// Everything that can be said of a history alone.
pub fn check(history: &History) -> Vec<Breach> {
    let mut breaches = log_model::check(history);
    breaches.extend(order::check(history));
    breaches.extend(watermarks::check(history));
    breaches.extend(commits::check(history));
    breaches.extend(owners::check(history));
    breaches.extend(metadata::check(history));
    breaches.extend(liveness::check(history, liveness::LIMIT));
    breaches
}

/// Checks a history of [transactions].
pub fn check_transactions(history: &History) -> Vec<Breach> {
    let mut breaches = transactions::check(history);
    breaches.extend(owners::check(history));
    breaches.extend(watermarks::check(history));
    breaches.extend(liveness::check(history, liveness::LIMIT));
    breaches
}
