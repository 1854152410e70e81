//! The partitions of a topic.

use axum::response::Response;
use serde::Deserialize;
use streambus_client::blocking::{Client, LogRanges};
use streambus_client::gathered::Gathered;
use streambus_client::partition::TopicPartition;
use streambus_client::router::{Partition, Topic};
use streambus_operations::int64::Int64;
use streambus_operations::nodes::Node;
use streambus_operations::partitions::Sizes;
use streambus_operations::preview::Preview;
use streambus_operations::results::{PartitionView, Trimmed};
use streambus_operations::{partitions, topics};
use streambus_proto::acl::AclOperation;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use utoipa::IntoParams;
use utoipa_axum::routes;

use crate::page::{Page, Paging, padded};
use crate::rights::Right;
use crate::session::{Names, Params, Session};
use crate::{ApiError, Routes};

pub(super) fn routes() -> Routes {
    Routes::new()
        .routes(routes!(list_partitions))
        .routes(routes!(get_partition))
        .routes(routes!(delete_records))
}

/// The sizes of partitions. There are none for a caller who may not describe the cluster.
pub(super) fn sizes(
    client: &mut Client,
    names: &[TopicPartition],
) -> Result<Gathered<Sizes>, ApiError> {
    if !Right::on_cluster(AclOperation::Describe).is_held(client)? {
        return Ok(Gathered::new(Sizes::new(), Vec::new()));
    }
    let sizes = client.impatiently(|client| partitions::sizes(client, names));
    Ok(sizes.excusing(ErrorCode::ClusterAuthorizationFailed))
}

/// Their offsets too.
pub(super) fn extents(
    client: &mut Client,
    names: &[TopicPartition],
) -> Result<Gathered<(LogRanges, Sizes)>, ApiError> {
    let (ranges, mut gaps) = client
        .impatiently(|client| partitions::ranges(client, names))
        .partial();
    let answering: Vec<_> = ranges.keys().cloned().collect();
    let (sizes, more) = sizes(client, &answering)?.partial();
    gaps.extend(more);
    Ok(Gathered::new((ranges, sizes), gaps))
}

fn views(
    client: &mut Client,
    session: &Session,
    topic: &Topic,
    some: &[&Partition],
) -> Result<Gathered<Vec<PartitionView>>, ApiError> {
    let name = |one: &&Partition| TopicPartition::new(topic.name.clone(), one.index);
    let names: Vec<TopicPartition> = some.iter().map(name).collect();
    let ((ranges, sizes), gaps) = extents(client, &names)?.partial();
    // The right of a tenant on the cluster ends at the tenant.
    let sees_nodes = session.caller.principal.tenant().is_none()
        && Right::on_cluster(AclOperation::Describe).is_held(client)?;
    let nodes = if sees_nodes {
        Node::all(client)?
    } else {
        Vec::new()
    };
    let views = some.iter().zip(&names).map(|(partition, name)| {
        let mut view = PartitionView::of(partition, &nodes);
        view.start_offset = ranges.get(name).map(|range| Int64(range.start.0));
        view.end_offset = ranges.get(name).map(|range| Int64(range.end.0));
        view.size_bytes = sizes.get(name).copied();
        view
    });
    Ok(Gathered::new(views.collect(), gaps))
}

/// The partitions of a topic, with their replicas, offsets and sizes.
#[utoipa::path(get, path = "/topics/{topic}/partitions", tag = "topics", params(Paging), responses((status = 200, body = Page<PartitionView>)))]
async fn list_partitions(
    session: Session,
    Names(name): Names<String>,
    Params(paging): Params<Paging>,
) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        let topic = topics::find(client, &name)?;
        let page = paging.of(topic.partitions.values(), |one| padded(one.index))?;
        let (views, gaps) = views(client, session, &topic, &page.items)?.partial();
        Ok(page.with(views).lacking(&gaps))
    };
    session.run(work).await
}

/// One partition.
#[utoipa::path(get, path = "/topics/{topic}/partitions/{partition}", tag = "topics", responses((status = 200, body = PartitionView)))]
async fn get_partition(session: Session, Names((name, index)): Names<(String, i32)>) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        let topic = topics::find(client, &name)?;
        partitions::find(&topic, index)?;
        let views = views(client, session, &topic, &[&topic.partitions[&index]])?;
        // A gap is this partition, and shows as null.
        Ok(views.partial().0.remove(0))
    };
    session.run(work).await
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct TrimQuery {
    /// The offset of the first record that stays.
    #[param(minimum = 0)]
    before: i64,
}

/// Delete the oldest records of a partition.
#[utoipa::path(delete, path = "/topics/{topic}/partitions/{partition}/records", tag = "topics", params(TrimQuery), responses((status = 200, body = Trimmed)))]
async fn delete_records(
    session: Session,
    Names((name, index)): Names<(String, i32)>,
    Params(query): Params<TrimQuery>,
) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        let partition = partitions::find(&topics::find_stored(client, &name)?, index)?;
        Right::on_topic(AclOperation::Delete, &name).require(client)?;
        if session.dry_run {
            partitions::check_trim(client, &name)?;
        }
        let start = partitions::trim(client, &partition, Offset(query.before), session.dry_run)?;
        Ok(Trimmed {
            dry_run: session.dry_run,
            start_offset: Int64(start.0),
            preview: session.preview(|| Preview::of_trim(client, &[(partition, start)].into())),
        })
    };
    session.run(work).await
}
