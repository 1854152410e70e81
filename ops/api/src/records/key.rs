//! The latest value of one key.

use axum::response::Response;
use serde::{Deserialize, Serialize};
use streambus_client::blocking::Client;
use streambus_client::consumer::Isolation;
use streambus_client::driver::AsyncClient;
use streambus_client::partition::TopicPartition;
use streambus_operations::int64::Int64;
use streambus_operations::{partitions, topics};
use streambus_proto::acl::AclOperation;
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::routes;

use super::codec::SchemaCodec;
use super::scan::held_back;
use super::{Encoding, RecordView, transfer};
use crate::rights::Right;
use crate::session::{Names, Params, Session};
use crate::{ApiError, Routes};

pub(super) fn routes() -> Routes {
    Routes::new().routes(routes!(get_key))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct KeyQuery {
    /// Search only this partition. Producers choose partitions in different ways, so the default is
    /// all. If several have the key, the latest timestamp wins.
    partition: Option<i32>,
    /// How the path spells the key.
    #[param(inline)]
    key_encoding: Option<Encoding>,
    /// The id of a schema in the registry. The key is then JSON, and is encoded with it.
    key_schema_id: Option<i32>,
    /// With `base64`, the answer has no text.
    #[param(inline)]
    encoding: Option<Encoding>,
}

#[derive(Serialize, ToSchema)]
struct LatestRecord {
    #[serde(flatten)]
    record: RecordView,
    /// The offsets behind open transactions, where the key may have a newer record. It is left out
    /// if there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    offsets_held_back: Option<Int64>,
}

/// The number of offsets that a look-up does not see yet.
fn unsearched(client: &mut Client, topic: &str, indexes: &[i32]) -> Result<i64, ApiError> {
    let partitions: Vec<_> = indexes
        .iter()
        .map(|index| TopicPartition::new(topic, *index))
        .collect();
    let written = client
        .end_offsets(&partitions, Isolation::ReadUncommitted)
        .whole()?;
    let stable = client
        .end_offsets(&partitions, Isolation::ReadCommitted)
        .whole()?;
    Ok(held_back(&written, &stable))
}

fn partitions_to_search(
    client: &mut Client,
    name: &str,
    only: Option<i32>,
) -> Result<Vec<i32>, ApiError> {
    Right::on_topic(AclOperation::Read, name).require(client)?;
    let topic = topics::find_readable(client, name)?;
    Ok(match only {
        Some(index) => vec![partitions::find(&topic, index)?.index],
        None => topic.partitions.keys().copied().collect(),
    })
}

async fn look_up(
    client: &mut AsyncClient,
    (name, partitions): (&str, &[i32]),
    key: &[u8],
    query: &KeyQuery,
) -> Result<Option<RecordView>, ApiError> {
    transfer::topic(client, name).await?;
    let found = client.lookup_key(name, partitions, key).await?;
    let encoding = query.encoding.unwrap_or_default();
    Ok(found.map(|found| RecordView::of_key(key, &found, encoding)))
}

/// The latest committed record of a key.
///
/// The topic must be compacted or have `key.index`, or be a view of such a topic. A deleted key is
/// 404.
#[utoipa::path(get, path = "/topics/{topic}/keys/{key}", tag = "records", params(KeyQuery), responses((status = 200, body = LatestRecord)))]
async fn get_key(
    session: Session,
    Names((name, text)): Names<(String, String)>,
    Params(query): Params<KeyQuery>,
) -> Result<Response, ApiError> {
    let key = query
        .key_encoding
        .unwrap_or_default()
        .decode("the key", &text)?;

    let turn = session.api.reads.turn(&session).await?;
    let topic = name.clone();
    let own = session.clone();
    let preparing = session.work(move |client, session| {
        let partitions = partitions_to_search(client, &topic, query.partition)?;
        let held = unsearched(client, &topic, &partitions)?;
        let Some(id) = query.key_schema_id else {
            return Ok((partitions, held, key));
        };
        let encoded =
            SchemaCodec::new(session, &topic)?.encode(id, None, &String::from_utf8_lossy(&key));
        let wrong = |why| ApiError::bad_request(format!("the key is refused: {why}"));
        Ok((partitions, held, encoded.map_err(wrong)?))
    });
    let (partitions, held, key) = preparing.await?;
    let reading = Box::pin(async move {
        let clients = &own.api.reads.clients;
        let caller = own.caller.without_port();
        let mut client = clients.take(&caller).await?;
        let found = look_up(&mut client, (&name, &partitions), &key, &query).await;
        let absent = match clients.give_back(&caller, client, found)? {
            Some(record) if record.value.is_some() => {
                return Ok(LatestRecord {
                    record,
                    offsets_held_back: (held > 0).then_some(Int64(held)),
                });
            }
            Some(_) => format!("the key {text:?} was deleted from {name}"),
            None => format!("{name} has no key {text:?}"),
        };
        Err(ApiError::not_found(match held {
            0 => absent,
            _ => format!("{absent}; an open transaction holds back up to {held} of its records"),
        }))
    });
    transfer::respond(&session, turn, reading).await
}
