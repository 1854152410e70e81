//! Consumer groups and share groups: their members and their lag.

use std::collections::{BTreeMap, BTreeSet};

use streambus_client::blocking::{
    Client, GroupDescription, ListedGroup, LogRanges, Offsets, SharePositions,
};
use streambus_client::consumer::Isolation;
use streambus_client::error::ClientError;
use streambus_client::gathered::{Gap, Gathered, Part};
use streambus_client::partition::TopicPartition;
use streambus_proto::acl::{AclOperation, ResourceType};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::inserted::Inserted;
use streambus_proto::recovery::is_share_group;

use crate::{ErrorKind, Hint, OperationError, Result};

/// Which groups to list.
#[derive(Debug, Default)]
pub struct GroupFilter {
    /// A part of the id, in any case.
    pub search: Option<String>,
    /// The state, in any case.
    pub state: Option<String>,
    /// `classic`, `consumer`, `share` or `streams`, in any case.
    pub kind: Option<String>,
    /// A topic of which the group has committed offsets.
    pub topic: Option<String>,
}

impl GroupFilter {
    /// The groups that match, by id.
    pub fn list(&self, client: &mut Client) -> Result<Gathered<Vec<ListedGroup>>> {
        let known = ["classic", "consumer", "share", "streams"];
        let kind = self.kind.as_deref().map(str::to_lowercase);
        if let Some(kind) = kind.as_deref().filter(|it| !known.contains(it)) {
            return Err(ErrorKind::Invalid.because(format!(
                "{kind:?} is no type of group: use classic, consumer, share or streams"
            )));
        }
        let (mut groups, mut gaps) = client.gather_groups()?.partial();
        let search = self.search.as_deref().unwrap_or_default().to_lowercase();
        groups.retain(|group| {
            group.id.to_lowercase().contains(&search)
                && kind
                    .as_ref()
                    .is_none_or(|it| it.eq_ignore_ascii_case(&group.kind))
                && self
                    .state
                    .as_ref()
                    .is_none_or(|it| it.eq_ignore_ascii_case(&group.state))
        });
        if let Some(topic) = &self.topic {
            let ids: Vec<String> = groups.iter().map(|group| group.id.clone()).collect();
            let shared: BTreeSet<&str> = groups
                .iter()
                .filter(|it| is_share_group(&it.kind))
                .map(|it| &*it.id)
                .inserted();
            let (commits, more) = ask_each(client, &ids, |client, id| {
                offsets(client, id, shared.contains(id))
            })
            .partial();
            let reads = |offsets: &Offsets| offsets.keys().any(|one| *one.topic == **topic);
            groups.retain(|group| commits.get(&group.id).is_some_and(reads));
            gaps.extend(more);
        }
        Ok(Gathered::new(groups, gaps))
    }
}

/// The committed offsets of a consumer group, or the start offsets of a share group.
pub(crate) fn offsets(
    client: &mut Client,
    id: &str,
    is_share: bool,
) -> Result<Offsets, ClientError> {
    if is_share {
        Ok(starts(&client.share_positions(id)?))
    } else {
        client.committed_offsets(id)
    }
}

fn starts(positions: &SharePositions) -> Offsets {
    positions
        .iter()
        .filter_map(|(one, at)| Some((one.clone(), at.start?)))
        .inserted()
}

/// Asks about groups that were just listed. One that was deleted since is absent. A right on the
/// cluster lists groups that it does not show: those are one gap.
fn ask_each<T>(
    client: &mut Client,
    ids: &[String],
    ask: impl Fn(&mut Client, &str) -> Result<T, ClientError>,
) -> Gathered<BTreeMap<String, T>> {
    let mut found = BTreeMap::new();
    let mut gaps = Vec::<Gap>::new();
    for (at, id) in ids.iter().enumerate() {
        match ask(client, id) {
            Ok(answer) => drop(found.insert(id.clone(), answer)),
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => {}
            Err(cause) if is_denial(&cause) => match gaps.first_mut() {
                Some(hidden) => hidden.parts.push(Part::Group(id.clone())),
                None => gaps.push(Gap::of(Part::Group(id.clone()), cause)),
            },
            // Each of the others could take the client's whole patience again.
            Err(cause) => {
                let parts = ids[at..].iter().cloned().map(Part::Group).collect();
                gaps.push(Gap { parts, cause });
                break;
            }
        }
    }
    Gathered::new(found, gaps)
}

fn is_denial(error: &ClientError) -> bool {
    error.code() == Some(ErrorCode::GroupAuthorizationFailed)
}

/// What a coordinator knows of a group.
#[derive(Debug)]
pub struct Group {
    /// Its state and its members.
    pub description: GroupDescription,
    /// Where it continues.
    pub committed: Offsets,
    /// Empty for a consumer group.
    positions: SharePositions,
}

impl Group {
    /// A group that exists.
    pub fn find(client: &mut Client, id: &str) -> Result<Group> {
        Group::ask(client, id).map_err(|error| explain(id, error))
    }

    /// Groups that were just listed, by id. Those that the client may not describe are named beside
    /// them, because waiting would not close that gap.
    pub fn gather(client: &mut Client, ids: &[String]) -> Gathered<(Vec<Group>, Vec<Gap>)> {
        let (found, gaps) = ask_each(client, ids, Group::ask).partial();
        let (hidden, gaps) = gaps.into_iter().partition(|gap| is_denial(&gap.cause));
        Gathered::new((found.into_values().collect(), hidden), gaps)
    }

    fn ask(client: &mut Client, id: &str) -> Result<Group, ClientError> {
        let description = client.describe_group(id)?;
        let (committed, positions) = if is_share_group(description.kind) {
            let positions = client.share_positions(id)?;
            (starts(&positions), positions)
        } else {
            (client.committed_offsets(id)?, SharePositions::new())
        };
        Ok(Group {
            description,
            committed,
            positions,
        })
    }

    /// Its progress in each partition, if their logs have these ranges.
    pub fn progress_in(&self, ranges: &LogRanges) -> Vec<GroupProgress> {
        let mut all = progress_with(
            &self.description,
            (&self.committed, &self.positions),
            ranges,
        );
        for one in &mut all {
            if let Some(position) = self
                .positions
                .get(&one.partition)
                .filter(|it| it.start.is_some())
            {
                one.share_lag = position.lag;
                // Without it, the offsets would count the records that are done out of order.
                one.latest = position.lag.and(one.latest);
            }
        }
        all
    }

    /// Its progress in each partition.
    pub fn progress(&self, client: &mut Client) -> Result<Gathered<Vec<GroupProgress>>> {
        let ranges = Group::ranges(client, std::slice::from_ref(self))?;
        Ok(ranges.map(|ranges| self.progress_in(&ranges)))
    }

    /// The starts and ends of the partitions of these groups. They are newer than the committed
    /// offsets, so no group is ahead of them.
    pub fn ranges(client: &mut Client, groups: &[Group]) -> Result<Gathered<LogRanges>> {
        let partitions = groups.iter().flat_map(|group| {
            let members = group.description.members.iter();
            group
                .committed
                .keys()
                .chain(group.positions.keys())
                .chain(members.flat_map(|member| &member.assignment))
        });
        let partitions = existing(client, partitions.cloned().collect())?;
        Ok(client.log_ranges(&partitions, Isolation::ReadUncommitted))
    }
}

/// Leaves out the partitions of deleted topics, of which a group may still have offsets.
pub(crate) fn existing(
    client: &mut Client,
    mut partitions: Vec<TopicPartition>,
) -> Result<Vec<TopicPartition>> {
    let names: BTreeSet<&str> = partitions.iter().map(|one| &*one.topic).inserted();
    let topics = client.metadata(Some(&Vec::from_iter(names)))?.topics;
    let topics: BTreeMap<_, _> = topics
        .iter()
        .map(|topic| (&topic.name, &topic.partitions))
        .inserted();
    // A node without a controller shows a topic without its partitions.
    partitions.retain(|one| {
        topics
            .get(&one.topic)
            .is_some_and(|known| known.is_empty() || known.contains_key(&one.index))
    });
    Ok(partitions)
}

/// The progress of a group in a partition.
#[derive(Debug, PartialEq, Eq)]
pub struct GroupProgress {
    /// The partition.
    pub partition: TopicPartition,
    /// The next offset that the group will consume. `None` if it has committed none.
    pub committed: Option<i64>,
    /// The offset after the last record. `None` if the partition is gone, or a gap.
    pub latest: Option<i64>,
    /// The offset of the first record. `None` like the latest.
    pub earliest: Option<i64>,
    /// The member that consumes it. Of a share group, one of them.
    pub member: Option<String>,
    /// How many members consume it.
    pub members: usize,
    /// The records that a share group has not done.
    share_lag: Option<u64>,
}

impl GroupProgress {
    /// The number of records that the group has not consumed yet, and that still exist.
    pub fn lag(&self) -> Option<u64> {
        if self.share_lag.is_some() {
            return self.share_lag;
        }
        let behind = self
            .latest?
            .saturating_sub(self.committed?.max(self.earliest?));
        // If a topic was deleted and created again, its end may be before the committed offset.
        Some(u64::try_from(behind).unwrap_or(0))
    }
}

/// The partitions with committed offsets or with a member, sorted.
pub fn progress(
    group: &GroupDescription,
    committed: &Offsets,
    ranges: &LogRanges,
) -> Vec<GroupProgress> {
    progress_with(group, (committed, &SharePositions::new()), ranges)
}

fn progress_with(
    group: &GroupDescription,
    (committed, positions): (&Offsets, &SharePositions),
    ranges: &LogRanges,
) -> Vec<GroupProgress> {
    let mut readers: BTreeMap<&TopicPartition, Vec<&str>> = committed
        .keys()
        .chain(positions.keys())
        .map(|name| (name, Vec::new()))
        .inserted();
    for member in &group.members {
        for name in &member.assignment {
            readers.entry(name).or_default().push(&member.id);
        }
    }
    readers
        .into_iter()
        .map(|(name, members)| GroupProgress {
            partition: name.clone(),
            committed: committed.get(name).map(|offset| offset.0),
            latest: ranges.get(name).map(|range| range.end.0),
            earliest: ranges.get(name).map(|range| range.start.0),
            member: members.last().copied().map(str::to_owned),
            members: members.len(),
            share_lag: None,
        })
        .collect()
}

/// The total lag of all partitions, and the largest single one. `None` if no partition has a lag.
pub fn lags(progress: &[GroupProgress]) -> Option<(u64, u64)> {
    let lags = progress.iter().filter_map(GroupProgress::lag);
    lags.clone().max().map(|max| (lags.sum(), max))
}

/// The records in partitions that a member reads without a committed offset. Only the member knows
/// where it began, so up to this many add to the lag.
pub fn uncommitted(progress: &[GroupProgress]) -> u64 {
    let unknown = progress.iter().filter(|one| one.committed.is_none());
    unknown
        .filter_map(|one| u64::try_from(one.latest? - one.earliest?).ok())
        .sum()
}

/// Deletes a group without members, and its offsets.
pub fn delete(client: &mut Client, id: &str, dry_run: bool) -> Result<()> {
    if dry_run {
        crate::acls::require(client, AclOperation::Delete, ResourceType::Group, id)?;
        return check_unused(client, id).map(drop);
    }
    client.delete_group(id).map_err(|error| explain(id, error))
}

/// Refuses a group that has members. The broker would too, but a dry run does not ask it.
/// Returns the group's type.
pub(crate) fn check_unused(client: &mut Client, id: &str) -> Result<&'static str> {
    let group = client
        .describe_group(id)
        .map_err(|error| explain(id, error))?;
    group
        .members
        .is_empty()
        .then_some(group.kind)
        .ok_or_else(|| in_use(id))
}

pub(crate) fn explain(id: &str, error: ClientError) -> OperationError {
    match error.code() {
        Some(ErrorCode::GroupIdNotFound) => ErrorKind::NotFound
            .because(format!("group {id} does not exist"))
            .hinting(Hint::ListGroups),
        // Kafka returns `UnknownMemberId` if offsets are committed for a group with members.
        Some(ErrorCode::NonEmptyGroup | ErrorCode::UnknownMemberId) => in_use(id),
        _ => error.into(),
    }
}

fn in_use(id: &str) -> OperationError {
    ErrorKind::Conflict
        .because(format!("group {id} is in use: stop its members first"))
        .hinting(Hint::DescribeGroup(id.to_owned()))
}

#[cfg(test)]
mod tests {
    use streambus_client::error::Refusal;

    use super::*;

    #[test]
    fn refusals_say_what_to_do() {
        // Proves: the codes that a person meets are explained, and any other is shown as it came.
        let explained = |code| {
            let refusal = Refusal {
                code,
                message: None,
            };
            let what = "g".to_owned();
            explain("g", ClientError::Refused { what, refusal })
        };
        assert_eq!(
            explained(ErrorCode::GroupIdNotFound).hint,
            Some(Hint::ListGroups)
        );
        for code in [ErrorCode::NonEmptyGroup, ErrorCode::UnknownMemberId] {
            assert!(
                explained(code).message.contains("stop its members first"),
                "{code}"
            );
        }
        let other = explained(ErrorCode::InvalidGroupId);
        assert_eq!(other.message, "g: INVALID_GROUP_ID");
    }
}
