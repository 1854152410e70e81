//! The offsets of groups.

use serde::Serialize;
use utoipa::ToSchema;

use crate::groups::GroupProgress;
use crate::int64::Int64;
use crate::seek::OffsetChange;

/// Where a group is in a partition.
#[derive(Serialize, ToSchema)]
pub struct GroupOffset {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    /// The next offset that the group reads. A share group has done all records before it.
    committed: Option<Int64>,
    /// The offset after the last record. Null if no leader answers.
    end_offset: Option<Int64>,
    lag: Option<Int64>,
    /// The member that reads the partition. Of a share group, one of them.
    member: Option<String>,
    member_count: usize,
}

/// An offset of a group, before and after a seek.
#[derive(Serialize, ToSchema)]
pub struct MovedOffset {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    before: Option<Int64>,
    after: Int64,
}

impl GroupOffset {
    /// The result for what an operation has found.
    pub fn of(one: &GroupProgress) -> GroupOffset {
        GroupOffset {
            topic: one.partition.topic.to_string(),
            partition: one.partition.index,
            committed: one.committed.map(Int64),
            end_offset: one.latest.map(Int64),
            lag: one.lag().map(Int64::saturating),
            member: one.member.clone(),
            member_count: one.members,
        }
    }
}

impl MovedOffset {
    /// The result for what an operation has found.
    pub fn of(one: &OffsetChange) -> MovedOffset {
        MovedOffset {
            topic: one.partition.topic.to_string(),
            partition: one.partition.index,
            before: one.before.map(|offset| Int64(offset.0)),
            after: Int64(one.after.0),
        }
    }
}
