//! Groups, their members and their offsets.

use std::collections::BTreeSet;

use serde::Serialize;
use streambus_client::blocking::{GroupDescription, ListedGroup};
use streambus_client::gathered::Gap;
use streambus_proto::inserted::Inserted;
use utoipa::ToSchema;

use super::{Missing, PartitionName};
use crate::groups::{GroupProgress, lags, uncommitted};
use crate::int64::Int64;
use crate::seek::OffsetChange;

/// A group with its lag.
// The REST API describes each group that it shows, so its schema requires `member_count`, `topics`
// and `uncommitted`. They are null only in `group list`.
#[derive(Serialize, ToSchema)]
pub struct GroupSummary {
    /// The group's id.
    pub id: String,
    /// Kafka's name, such as `Stable` or `Empty`.
    state: String,
    /// `classic`, `consumer` or `share`.
    protocol: String,
    #[schema(value_type = usize, required = true)]
    member_count: Option<usize>,
    #[schema(value_type = Vec<String>, required = true)]
    topics: Option<Vec<String>>,
    /// The records that it has not read. Null if it has committed no offset.
    pub lag: Option<Int64>,
    /// The largest lag in one partition.
    lag_max: Option<Int64>,
    /// Whether these leave out partitions whose leaders do not answer.
    lag_is_partial: bool,
    /// The records of partitions that a member reads without a committed offset. Up to this many
    /// add to the lag.
    #[schema(value_type = Int64, required = true)]
    pub uncommitted: Option<Int64>,
}

/// A group with its lag and its members.
#[derive(Serialize, ToSchema)]
pub struct GroupDetails {
    #[serde(flatten)]
    summary: GroupSummary,
    /// Empty without members.
    assignor: String,
    /// The broker that looks after it.
    coordinator: i32,
    members: Vec<Member>,
    /// What its figures lack. It is left out if they are whole.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    missing: Vec<Missing>,
}

#[derive(Serialize, ToSchema)]
struct Member {
    id: String,
    instance_id: Option<String>,
    client_id: String,
    host: String,
    assignment: Vec<PartitionName>,
}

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

impl GroupSummary {
    /// The result for what an operation has found.
    pub fn of(group: &GroupDescription, progress: &[GroupProgress]) -> GroupSummary {
        let topics: BTreeSet<&str> = progress.iter().map(|one| &*one.partition.topic).inserted();
        let (lag, lag_max) = lags(progress).unzip();
        GroupSummary {
            id: group.id.clone(),
            state: group.state.clone(),
            protocol: group.kind.to_owned(),
            member_count: Some(group.members.len()),
            topics: Some(topics.into_iter().map(str::to_owned).collect()),
            lag: lag.map(Int64::saturating),
            lag_max: lag_max.map(Int64::saturating),
            uncommitted: Some(Int64::saturating(uncommitted(progress))),
            lag_is_partial: progress
                .iter()
                .any(|one| one.committed.is_some() && one.latest.is_none()),
        }
    }

    /// The result for a group that is listed, but not described.
    pub fn of_listed(group: &ListedGroup) -> GroupSummary {
        GroupSummary {
            id: group.id.clone(),
            state: group.state.clone(),
            protocol: group.kind.clone(),
            member_count: None,
            topics: None,
            lag: None,
            lag_max: None,
            lag_is_partial: false,
            uncommitted: None,
        }
    }
}

impl GroupDetails {
    /// The result for what an operation has found. `gaps` are those of `progress`.
    pub fn of(group: &GroupDescription, progress: &[GroupProgress], gaps: &[Gap]) -> GroupDetails {
        let members = group.members.iter().map(|member| Member {
            id: member.id.clone(),
            instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            host: member.host.clone(),
            assignment: member.assignment.iter().map(PartitionName::of).collect(),
        });
        GroupDetails {
            summary: GroupSummary::of(group, progress),
            assignor: group.assignor.clone(),
            coordinator: group.coordinator.0,
            members: members.collect(),
            missing: gaps.iter().map(Missing::of).collect(),
        }
    }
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
