//! Transactions, including those that hang.

use axum::response::Response;
use serde::{Deserialize, Serialize};
use streambus_client::blocking::{Client, TransactionFilter};
use streambus_client::router::Topic;
use streambus_operations::int64::Int64;
use streambus_operations::preview::Preview;
use streambus_operations::results::{Hanging, TransactionDetails, TransactionSummary};
use streambus_operations::{partitions, topics, transactions};
use streambus_proto::acl::AclOperation;
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::routes;

use crate::page::{Page, Paging, Wholeness, padded, partition_key};
use crate::rights::Right;
use crate::session::{Body, Names, Params, Session};
use crate::{ApiError, Routes};

pub(super) fn routes() -> Routes {
    Routes::new()
        .routes(routes!(list_transactions))
        .routes(routes!(get_transaction))
        .routes(routes!(list_hanging_transactions))
        .routes(routes!(abort_hanging_transaction))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct TransactionQuery {
    /// Only those in this state, in any case.
    state: Option<String>,
    /// Only those that have been open for longer.
    longer_than_ms: Option<u32>,
}

/// The transactional ids that the caller may see.
#[utoipa::path(get, path = "/transactions", tag = "transactions", params(Paging, TransactionQuery, Wholeness), responses((status = 200, body = Page<TransactionSummary>)))]
async fn list_transactions(
    session: Session,
    Params(paging): Params<Paging>,
    Params(query): Params<TransactionQuery>,
    Params(wholeness): Params<Wholeness>,
) -> Response {
    let work = move |client: &mut Client, _: &Session| {
        let filter = TransactionFilter {
            longer_than_ms: query.longer_than_ms.map(i64::from),
            ..TransactionFilter::default()
        };
        let (all, gaps) = wholeness.gather(client, |client| transactions::list(client, &filter))?;
        let all = all.into_iter().filter(|one| {
            query
                .state
                .as_ref()
                .is_none_or(|it| it.eq_ignore_ascii_case(&one.state))
        });
        let all = all.map(|one| TransactionSummary::of(&one));
        Ok(paging.of(all, |one| one.id.clone())?.lacking(&gaps))
    };
    session.run(work).await
}

/// A transactional id with its current or last transaction.
#[utoipa::path(get, path = "/transactions/{id}", tag = "transactions", responses((status = 200, body = TransactionDetails)))]
async fn get_transaction(session: Session, Names(id): Names<String>) -> Response {
    let work = move |client: &mut Client, _: &Session| {
        Ok(TransactionDetails::of(&transactions::describe(
            client, &id,
        )?))
    };
    session.run(work).await
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct HangingQuery {
    /// The default is all topics that the caller may read.
    topic: Option<String>,
    /// Only those that have not written for this long. The default is 15 minutes.
    older_than_ms: Option<u64>,
}

/// Only a caller who may read a topic sees its producers.
fn readable_topics(client: &mut Client) -> Result<Vec<Topic>, ApiError> {
    let mut topics = Vec::new();
    for topic in topics::list_stored(client)? {
        if Right::on_topic(AclOperation::Read, &topic.name).is_held(client)? {
            topics.push(topic);
        }
    }
    Ok(topics)
}

/// Transactions that are open in a partition, and that no coordinator will end.
#[utoipa::path(get, path = "/hanging-transactions", tag = "transactions", params(Paging, HangingQuery), responses((status = 200, body = Page<Hanging>)))]
async fn list_hanging_transactions(
    session: Session,
    Params(paging): Params<Paging>,
    Params(query): Params<HangingQuery>,
) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        let topics = match &query.topic {
            Some(name) => vec![topics::find(client, name)?],
            None => readable_topics(client)?,
        };
        let older_than_ms = query.older_than_ms.unwrap_or(transactions::LONGEST_MS);
        let silent = transactions::silent(client, &topics, older_than_ms)?;
        let all = transactions::hanging(&mut session.seeing_all()?, silent)?;
        let key =
            |one: &Hanging| partition_key(&one.topic, one.partition) + &padded(one.producer_id.0);
        paging.of(all.iter().map(Hanging::of), key)
    };
    session.run(work).await
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Abort {
    topic: String,
    partition: i32,
    producer_id: Int64,
}

#[derive(Serialize, ToSchema)]
struct Aborted {
    dry_run: bool,
    transaction: Hanging,
    /// What would be destroyed. Only a dry run has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    preview: Option<Preview>,
}

/// Abort a transaction that hangs. One that its coordinator will end is refused.
#[utoipa::path(post, path = "/hanging-transactions/abort", tag = "transactions", request_body = Abort, responses((status = 200, body = Aborted)))]
async fn abort_hanging_transaction(session: Session, Body(abort): Body<Abort>) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        Right::ADMIN.require(client)?;
        let partition =
            partitions::find(&topics::find_stored(client, &abort.topic)?, abort.partition)?;
        // A transactional id that the caller may not see would seem to hang.
        let open =
            transactions::hanging_of(&mut session.seeing_all()?, &partition, abort.producer_id.0)?;
        session.change(|| client.abort_in_partition(&open))?;
        Ok(Aborted {
            dry_run: session.dry_run,
            transaction: Hanging::of(&open),
            preview: session.preview(|| Preview::of_abort(&open)),
        })
    };
    session.run(work).await
}
