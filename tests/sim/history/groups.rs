//! What consumer groups did and saw: who had which partition, and which offsets were committed.

use std::time::Duration;

use super::Log;

/// A member, and the generation of its group or its epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Committer {
    /// The member's number. No two members of a history have the same one.
    pub member: u32,
    /// The generation or the epoch that it named.
    pub generation: i32,
}

/// How a commit ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CommitEnd {
    /// The offset is stored.
    Stored,
    /// The commit was accepted, but a reading right afterwards did not show it. The coordinator
    /// ignores a partition that the member has given up. No later reading may show such an offset.
    Unseen,
    /// The offset is not stored, because the group went on without the member.
    Fenced,
}

/// An offset that a client committed for a group: the next record to be read.
#[derive(Debug, Clone, Copy)]
pub struct Commit {
    /// The group.
    pub group: u32,
    /// The partition.
    pub log: Log,
    /// The offset.
    pub offset: i64,
    /// The member that committed it. `None` for a client that is no member.
    pub by: Option<Committer>,
    /// When it was requested.
    pub invoked: Duration,
    /// When it ended, and how. `None` if the offset may be stored or not.
    pub end: Option<(Duration, CommitEnd)>,
}

/// What a broker said of a group's committed offset.
#[derive(Debug, Clone, Copy)]
pub struct CommitRead {
    /// The group.
    pub group: u32,
    /// The partition.
    pub log: Log,
    /// The offset; -1 for none.
    pub offset: i64,
    /// When it was requested.
    pub invoked: Duration,
    /// When the answer came.
    pub completed: Duration,
}

/// A time for which a member had a partition in one generation.
#[derive(Debug, Clone, Copy)]
pub struct Tenure {
    /// The group.
    pub group: u32,
    /// The partition.
    pub log: Log,
    /// The member, in the generation that assigned the partition.
    pub by: Committer,
    /// When the member sent the request whose answer gave it the partition.
    pub asked: Duration,
    /// When the member learned that it has the partition.
    pub from: Duration,
    /// When the member last sent a request whose answer confirmed that it still has the partition.
    pub confirmed: Option<Duration>,
}
