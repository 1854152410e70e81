//! Consumer groups: their members and lag, and where they continue.

use std::collections::BTreeSet;

use axum::http::StatusCode;
use axum::response::Response;
use serde::{Deserialize, Serialize};
use streambus_cli::operations::{
    GroupProgress, Offsets, Position, check_unused, group_progress, lags, offsets_at,
};
use streambus_client::blocking::{Client, GroupDescription, OffsetSpec};
use streambus_client::partition::TopicPartition;
use streambus_proto::acl::AclOperation;
use streambus_proto::ids::Offset;
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::routes;

use super::facts;
use super::reassignments::PartitionName;
use super::topics::Deleted;
use crate::int64::Int64;
use crate::page::{Page, Paging, partition_key};
use crate::records::position;
use crate::rights::Right;
use crate::session::{Body, Names, Params, Session};
use crate::{ApiError, Routes};

pub(super) fn routes() -> Routes {
    Routes::new()
        .routes(routes!(list_groups))
        .routes(routes!(get_group, delete_group))
        .routes(routes!(list_group_offsets))
        .routes(routes!(seek_group))
}

type Described = (GroupDescription, Offsets);

fn describe(client: &mut Client, id: &str) -> Result<Described, ApiError> {
    Ok((client.describe_group(id)?, client.committed_offsets(id)?))
}

/// The progress of each group. The ends are asked for last, so that no group is ahead of them.
fn progress(
    client: &mut Client,
    groups: &[Described],
) -> Result<Vec<Vec<GroupProgress>>, ApiError> {
    let partitions = groups.iter().flat_map(|(group, committed)| {
        let assigned = group.members.iter().flat_map(|member| &member.assignment);
        committed.keys().chain(assigned)
    });
    let partitions: BTreeSet<&TopicPartition> = partitions.collect();
    let topics: BTreeSet<&str> = partitions.iter().map(|one| &*one.topic).collect();
    client.metadata(Some(&Vec::from_iter(topics)))?;
    let ends = facts::offsets(client, partitions, OffsetSpec::Latest);
    let all = groups
        .iter()
        .map(|(group, committed)| group_progress(group, committed, &ends));
    Ok(all.collect())
}

#[derive(Serialize, ToSchema)]
struct GroupSummary {
    id: String,
    /// Kafka's name, such as `Stable` or `Empty`.
    state: String,
    /// `classic` or `consumer`.
    protocol: &'static str,
    member_count: usize,
    topics: Vec<String>,
    /// The records that it has not read. Null if it has committed no offset.
    lag: Option<Int64>,
    /// The largest lag in one partition.
    lag_max: Option<Int64>,
    /// Whether these leave out partitions whose leaders do not answer.
    lag_is_partial: bool,
}

fn summary(group: &GroupDescription, progress: &[GroupProgress]) -> GroupSummary {
    let topics: BTreeSet<&str> = progress.iter().map(|one| &*one.partition.topic).collect();
    let (lag, lag_max) = lags(progress).unzip();
    GroupSummary {
        id: group.id.clone(),
        state: group.state.clone(),
        protocol: group.kind,
        member_count: group.members.len(),
        topics: topics.into_iter().map(str::to_owned).collect(),
        lag: lag.map(Int64::saturating),
        lag_max: lag_max.map(Int64::saturating),
        lag_is_partial: progress
            .iter()
            .any(|one| one.committed.is_some() && one.latest.is_none()),
    }
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct GroupQuery {
    /// Only groups whose ids contain this, in any case.
    search: Option<String>,
    /// Only groups in this state, in any case.
    state: Option<String>,
    /// Only groups with committed offsets of this topic. Their lag is then that in the topic.
    topic: Option<String>,
}

/// The groups that the caller may see, with their lag.
#[utoipa::path(get, path = "/groups", tag = "groups", params(Paging, GroupQuery), responses((status = 200, body = Page<GroupSummary>)))]
async fn list_groups(
    session: Session,
    Params(paging): Params<Paging>,
    Params(query): Params<GroupQuery>,
) -> Response {
    let work = move |client: &mut Client, _: &Session| {
        let (search, mut ids) = (query.search.unwrap_or_default().to_lowercase(), Vec::new());
        let is_asked =
            |one: &TopicPartition| query.topic.as_ref().is_none_or(|it| *it == *one.topic);
        for group in client.list_groups()? {
            if group.id.to_lowercase().contains(&search)
                && query
                    .state
                    .as_ref()
                    .is_none_or(|it| it.eq_ignore_ascii_case(&group.state))
                && (query.topic.is_none()
                    || client.committed_offsets(&group.id)?.keys().any(is_asked))
            {
                ids.push(group.id);
            }
        }
        let (page, mut groups) = (paging.of(ids, String::clone)?, Vec::new());
        for id in &page.items {
            match describe(client, id) {
                // It was deleted meanwhile, or a right on the cluster has listed it.
                Err(error)
                    if [StatusCode::NOT_FOUND, StatusCode::FORBIDDEN].contains(&error.status) => {}
                described => groups.push(described?),
            }
        }
        let all = groups.iter().zip(progress(client, &groups)?);
        let summaries = all.map(|((group, _), mut progress)| {
            progress.retain(|one| is_asked(&one.partition));
            summary(group, &progress)
        });
        Ok(page.with(summaries.collect()))
    };
    session.run(work).await
}

#[derive(Serialize, ToSchema)]
struct GroupDetails {
    #[serde(flatten)]
    summary: GroupSummary,
    /// Empty without members.
    assignor: String,
    /// The broker that looks after it.
    coordinator: i32,
    members: Vec<Member>,
}

#[derive(Serialize, ToSchema)]
struct Member {
    id: String,
    instance_id: Option<String>,
    client_id: String,
    host: String,
    assignment: Vec<PartitionName>,
}

/// A group and its members.
#[utoipa::path(get, path = "/groups/{group}", tag = "groups", responses((status = 200, body = GroupDetails)))]
async fn get_group(session: Session, Names(id): Names<String>) -> Response {
    let work = move |client: &mut Client, _: &Session| {
        let described = [describe(client, &id)?];
        let progress = progress(client, &described)?.remove(0);
        let [(group, _)] = described;
        let summary = summary(&group, &progress);
        let members = group.members.into_iter().map(|member| Member {
            assignment: member.assignment.iter().map(PartitionName::of).collect(),
            id: member.id,
            instance_id: member.instance_id,
            client_id: member.client_id,
            host: member.host,
        });
        Ok(GroupDetails {
            summary,
            assignor: group.assignor,
            coordinator: group.coordinator.0,
            members: members.collect(),
        })
    };
    session.run(work).await
}

/// Delete a group without members, and its offsets.
#[utoipa::path(delete, path = "/groups/{group}", tag = "groups", responses((status = 200, body = Deleted)))]
async fn delete_group(session: Session, Names(name): Names<String>) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        Right::on_group(AclOperation::Delete, &name).require(client)?;
        client.describe_group(&name)?;
        check_unused(client, &name)?;
        session.change(|| client.delete_group(&name))?;
        Ok(Deleted {
            dry_run: session.dry_run,
            name,
        })
    };
    session.run(work).await
}

#[derive(Serialize, ToSchema)]
struct GroupOffset {
    topic: String,
    partition: i32,
    /// The next offset that the group reads.
    committed: Option<Int64>,
    /// The offset after the last record. Null if no leader answers.
    end_offset: Option<Int64>,
    lag: Option<Int64>,
    /// The member that reads the partition.
    member: Option<String>,
}

/// The offsets and the lag of a group in each partition.
#[utoipa::path(get, path = "/groups/{group}/offsets", tag = "groups", params(Paging), responses((status = 200, body = Page<GroupOffset>)))]
async fn list_group_offsets(
    session: Session,
    Names(id): Names<String>,
    Params(paging): Params<Paging>,
) -> Response {
    let work = move |client: &mut Client, _: &Session| {
        let described = [describe(client, &id)?];
        let all = progress(client, &described)?
            .remove(0)
            .into_iter()
            .map(|one| GroupOffset {
                topic: one.partition.topic.to_string(),
                partition: one.partition.index,
                committed: one.committed.map(Int64),
                end_offset: one.latest.map(Int64),
                lag: one.lag().map(Int64::saturating),
                member: one.member,
            });
        paging.of(all, |one| partition_key(&one.topic, one.partition))
    };
    session.run(work).await
}

/// Either `to`, or `offsets`.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Seek {
    /// `start`, `end`, an offset, `-5` (before the end), `-1h30m` (before now), a date and time,
    /// `timestamp:MILLISECONDS`, `current` or `shift-by:NUMBER`.
    #[schema(example = "start")]
    to: Option<String>,
    /// The default is all topics with committed offsets.
    topics: Option<Vec<String>>,
    /// The default is all partitions of the topics.
    partitions: Option<Vec<i32>>,
    offsets: Option<Vec<NewOffset>>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct NewOffset {
    topic: String,
    partition: i32,
    offset: Int64,
}

#[derive(Serialize, ToSchema)]
struct Sought {
    dry_run: bool,
    offsets: Vec<MovedOffset>,
    /// Offsets that are not in their partitions, and what was taken instead.
    notes: Vec<String>,
}

#[derive(Serialize, ToSchema)]
struct MovedOffset {
    topic: String,
    partition: i32,
    before: Option<Int64>,
    after: Int64,
}

impl Seek {
    /// The position, and the partitions. Their offsets count only if the body lists them.
    fn target(
        &self,
        client: &mut Client,
        committed: &Offsets,
    ) -> Result<(Position, Offsets), ApiError> {
        let mut offsets = Offsets::new();
        match (&self.to, &self.offsets, &self.topics, &self.partitions) {
            (None, Some(listed), None, None) => {
                for one in listed {
                    let partition =
                        facts::partition(&facts::topic(client, &one.topic)?, one.partition)?;
                    offsets.insert(partition, Offset(one.offset.0));
                }
                Ok((Position::File(String::new()), offsets))
            }
            (Some(to), None, None, None) => Ok((position(to)?, committed.clone())),
            (Some(to), None, Some(topics), indexes) => {
                for name in topics {
                    let topic = facts::topic(client, name)?;
                    let all = || topic.partitions.keys().copied().collect();
                    for index in indexes.clone().unwrap_or_else(all) {
                        offsets.insert(facts::partition(&topic, index)?, Offset(0));
                    }
                }
                Ok((position(to)?, offsets))
            }
            _ => Err(ApiError::bad_request(
                "give `to`, with `topics` if you give `partitions`; or only `offsets`",
            )),
        }
    }
}

/// Set where a group without members continues. A group that does not exist is created.
#[utoipa::path(post, path = "/groups/{group}/seek", tag = "groups", request_body = Seek, responses((status = 200, body = Sought)))]
async fn seek_group(
    session: Session,
    Names(id): Names<String>,
    Body(seek): Body<Seek>,
) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        Right::on_group(AclOperation::Read, &id).require(client)?;
        check_unused(client, &id)?;
        let committed = client.committed_offsets(&id)?;
        let (to, offsets) = seek.target(client, &committed)?;
        if offsets.is_empty() {
            return Err(ApiError::bad_request(
                "no partition is named, and the group has no offsets; give `topics`",
            ));
        }
        let topics: BTreeSet<&str> = offsets.keys().map(|one| &*one.topic).collect();
        for topic in topics {
            Right::on_topic(AclOperation::Read, topic).require(client)?;
        }
        let (partitions, mut notes) = (offsets.keys().cloned().collect::<Vec<_>>(), Vec::new());
        let changes = offsets_at(
            &to,
            client,
            &partitions,
            &committed,
            Some(offsets),
            &mut |note| notes.push(note),
        )?;
        let after = changes.iter().map(|one| (one.partition.clone(), one.after));
        session.change(|| client.set_committed_offsets(&id, &after.collect()))?;
        let offsets = changes.iter().map(|one| MovedOffset {
            topic: one.partition.topic.to_string(),
            partition: one.partition.index,
            before: one.before.map(|offset| Int64(offset.0)),
            after: Int64(one.after.0),
        });
        Ok(Sought {
            dry_run: session.dry_run,
            offsets: offsets.collect(),
            notes,
        })
    };
    session.run(work).await
}
