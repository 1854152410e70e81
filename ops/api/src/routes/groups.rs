//! Consumer groups and share groups: their members and lag, and where they continue.

use axum::response::Response;
use serde::{Deserialize, Serialize};
use streambus_client::blocking::Client;
use streambus_client::partition::TopicPartition;
use streambus_operations::groups;
use streambus_operations::groups::{Group, GroupFilter};
use streambus_operations::int64::Int64;
use streambus_operations::preview::Preview;
use streambus_operations::results::{GroupDetails, GroupOffset, GroupSummary, MovedOffset};
use streambus_operations::seek::{SeekPlan, SeekTarget};
use streambus_proto::acl::AclOperation;
use streambus_proto::ids::Offset;
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::routes;

use super::topics::{Deleted, SortOrder};
use crate::page::{Page, Paging, Wholeness, padded, partition_key};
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

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct GroupQuery {
    /// Only groups whose ids contain this, in any case.
    search: Option<String>,
    /// Only groups in this state, in any case.
    state: Option<String>,
    /// Only groups of this protocol: `classic`, `consumer` or `share`.
    protocol: Option<String>,
    /// Only groups with committed offsets of this topic. Their lag is then that in the topic.
    topic: Option<String>,
    /// Sorting by `lag` measures all groups, and counts `uncommitted` too.
    #[param(inline)]
    sort: Option<GroupSort>,
    #[param(inline)]
    order: Option<SortOrder>,
}

#[derive(Deserialize, ToSchema, PartialEq)]
#[serde(rename_all = "snake_case")]
enum GroupSort {
    Id,
    Lag,
}

/// The groups that the caller may see, with their lag.
#[utoipa::path(get, path = "/groups", tag = "groups", params(Paging, GroupQuery, Wholeness), responses((status = 200, body = Page<GroupSummary>)))]
async fn list_groups(
    session: Session,
    Params(paging): Params<Paging>,
    Params(GroupQuery {
        search,
        state,
        protocol,
        topic,
        sort,
        order,
    }): Params<GroupQuery>,
    Params(wholeness): Params<Wholeness>,
) -> Response {
    let work = move |client: &mut Client, _: &Session| {
        let filter = GroupFilter {
            search,
            state,
            kind: protocol,
            topic,
        };
        let (listed, unlisted) = wholeness.gather(client, |client| filter.list(client))?;
        let by_lag = sort == Some(GroupSort::Lag);
        let descends = order == Some(SortOrder::Desc);
        let ids: Vec<String> = listed.into_iter().map(|group| group.id).collect();
        let page = paging.in_order(ids.clone(), String::clone, descends)?;
        let measured = if by_lag { &ids } else { &page.items };
        let ((found, hidden), undescribed) =
            wholeness.gather(client, |client| Ok(Group::gather(client, measured)))?;
        let (ranges, unknown) = client
            .impatiently(|client| Group::ranges(client, &found))?
            .partial();
        let summaries = found.iter().map(|group| {
            let mut progress = group.progress_in(&ranges);
            progress.retain(|one| {
                filter
                    .topic
                    .as_ref()
                    .is_none_or(|it| *it == *one.partition.topic)
            });
            GroupSummary::of(&group.description, &progress)
        });
        let page = if by_lag {
            let most = |one: &GroupSummary| {
                let uncommitted = one.uncommitted.map_or(0, |records| records.0);
                uncommitted.saturating_add(one.lag.map_or(0, |lag| lag.0))
            };
            paging.in_order(summaries, |one| padded(most(one)) + &one.id, descends)?
        } else if descends {
            page.with(summaries.rev().collect())
        } else {
            page.with(summaries.collect())
        };
        Ok(page
            .lacking(&unlisted)
            .lacking(&hidden)
            .lacking(&undescribed)
            .lacking(&unknown))
    };
    session.run(work).await
}

/// A group and its members.
#[utoipa::path(get, path = "/groups/{group}", tag = "groups", responses((status = 200, body = GroupDetails)))]
async fn get_group(session: Session, Names(id): Names<String>) -> Response {
    let work = move |client: &mut Client, _: &Session| {
        let group = Group::find(client, &id)?;
        let (progress, gaps) = client
            .impatiently(|client| group.progress(client))?
            .partial();
        Ok(GroupDetails::of(&group.description, &progress, &gaps))
    };
    session.run(work).await
}

/// Delete a group without members, and its offsets.
#[utoipa::path(delete, path = "/groups/{group}", tag = "groups", responses((status = 200, body = Deleted)))]
async fn delete_group(session: Session, Names(name): Names<String>) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        Right::on_group(AclOperation::Delete, &name).require(client)?;
        groups::delete(client, &name, session.dry_run)?;
        Ok(Deleted {
            dry_run: session.dry_run,
            preview: session.preview(|| Preview::of_group_deletion(client, &[&name])),
            name,
        })
    };
    session.run(work).await
}

/// The offsets and the lag of a group in each partition.
#[utoipa::path(get, path = "/groups/{group}/offsets", tag = "groups", params(Paging), responses((status = 200, body = Page<GroupOffset>)))]
async fn list_group_offsets(
    session: Session,
    Names(id): Names<String>,
    Params(paging): Params<Paging>,
) -> Response {
    let work = move |client: &mut Client, _: &Session| {
        let group = Group::find(client, &id)?;
        let (progress, gaps) = client
            .impatiently(|client| group.progress(client))?
            .partial();
        let all = progress.into_iter().map(|one| GroupOffset::of(&one));
        let page = paging.of(all, |one| partition_key(&one.topic, one.partition))?;
        Ok(page.lacking(&gaps))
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
    /// Creates the group as a share group.
    share: Option<bool>,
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
    /// What would be destroyed. Only a dry run has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    preview: Option<Preview>,
}

impl Seek {
    fn target(self) -> Result<SeekTarget, ApiError> {
        match (self.to, self.offsets, self.topics, self.partitions) {
            (None, Some(listed), None, None) => {
                let offset = |one: NewOffset| {
                    (
                        TopicPartition::new(one.topic, one.partition),
                        Offset(one.offset.0),
                    )
                };
                Ok(SeekTarget::Offsets(
                    listed.into_iter().map(offset).collect(),
                ))
            }
            (Some(to), None, topics, partitions) if topics.is_some() || partitions.is_none() => {
                Ok(SeekTarget::Position {
                    to: position(&to)?,
                    topics,
                    partitions,
                })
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
        let wants_share = seek.share == Some(true);
        let plan = SeekPlan::new(client, &id, seek.target()?, wants_share)?;
        plan.check_rights(client, &id)?;
        session.change(|| plan.apply(client, &id))?;
        let offsets = plan.changes.iter().map(MovedOffset::of);
        Ok(Sought {
            dry_run: session.dry_run,
            offsets: offsets.collect(),
            preview: session.preview(|| Preview::of_seek(&plan)),
            notes: plan.notes,
        })
    };
    session.run(work).await
}
