//! The latest value of a key in a compacted topic.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use axum::response::Response;
use serde::Deserialize;
use streambus_client::blocking::Client;
use streambus_proto::ids::BrokerId;
use streambus_proto::messages::LookupKeyRequest;
use streambus_proto::records::Header;
use utoipa::IntoParams;
use utoipa_axum::routes;

use super::{Encoding, RecordView};
use crate::backend::PATIENCE;
use crate::error::check_code;
use crate::routes::facts;
use crate::session::{Names, Params, Session};
use crate::{ApiError, Routes};

const RETRY_PAUSE: Duration = Duration::from_millis(50);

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
    /// With `base64`, the answer has no text.
    #[param(inline)]
    encoding: Option<Encoding>,
}

/// Repeats `attempt` while a leader moves or does not answer.
pub(super) fn patiently<T>(
    mut attempt: impl FnMut() -> Result<T, ApiError>,
) -> Result<T, ApiError> {
    let began = Instant::now();
    loop {
        match attempt() {
            Err(error)
                if error.status == StatusCode::SERVICE_UNAVAILABLE
                    && began.elapsed() < PATIENCE =>
            {
                std::thread::sleep(RETRY_PAUSE);
            }
            ended => return ended,
        }
    }
}

fn look_up(
    client: &mut Client,
    name: &str,
    key: &[u8],
    query: &KeyQuery,
) -> Result<Option<RecordView>, ApiError> {
    let topic = facts::topic(client, name)?;
    query
        .partition
        .map(|index| facts::partition(&topic, index))
        .transpose()?;
    let mut by_leader: BTreeMap<BrokerId, Vec<i32>> = BTreeMap::new();
    for one in topic
        .partitions
        .values()
        .filter(|one| query.partition.is_none_or(|it| it == one.index))
    {
        let offline =
            || ApiError::unavailable(format!("partition {} has no leader; try again", one.index));
        by_leader
            .entry(one.leader.ok_or_else(offline)?)
            .or_default()
            .push(one.index);
    }
    let mut newest: Option<RecordView> = None;
    for (leader, partitions) in by_leader {
        let request = LookupKeyRequest {
            topic: name.into(),
            key: key.into(),
            partitions: partitions.into(),
        };
        let reply = client.call(Some(leader), &request)?;
        let found = reply.read()?;
        check_code(name, found.error_code, found.error_message.as_deref())
            .map_err(super::unless_new)?;
        if found.offset >= 0
            && newest
                .as_ref()
                .is_none_or(|it| found.timestamp > it.timestamp_ms)
        {
            let headers: Vec<_> = found.headers.iter().collect();
            let headers = headers.iter().map(|one| Header {
                key: &one.key,
                value: one.value.as_deref(),
            });
            let (place, wanted) = (
                (found.partition, found.offset, found.timestamp),
                query.encoding.unwrap_or_default(),
            );
            newest = Some(RecordView::new(
                place,
                [Some(key), found.value.as_deref()],
                headers,
                wanted,
            ));
        }
    }
    Ok(newest)
}

/// The latest committed record of a key in a compacted topic.
///
/// It comes from the storage's filters and index, without a scan. A deleted key is 404.
#[utoipa::path(get, path = "/topics/{topic}/keys/{key}", tag = "records", params(KeyQuery), responses((status = 200, body = RecordView)))]
async fn get_key(
    session: Session,
    Names((name, text)): Names<(String, String)>,
    Params(query): Params<KeyQuery>,
) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        session.api.gate.check_records(&session.caller)?;
        let key = query
            .key_encoding
            .unwrap_or_default()
            .decode("the key", &text)?;
        match patiently(|| look_up(client, &name, &key, &query))? {
            Some(record) if record.value.is_some() => Ok(record),
            Some(_) => Err(ApiError::not_found(format!(
                "the key {text:?} was deleted from {name}"
            ))),
            None => Err(ApiError::not_found(format!("{name} has no key {text:?}"))),
        }
    };
    session.run(work).await
}
