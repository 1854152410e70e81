//! The latest records of many keys, and the cursor to go on from.

use axum::response::Response;
use serde::{Deserialize, Serialize};
use streambus_client::driver::{LatestQuery, LatestRecords};
use streambus_operations::int64::Int64;
use streambus_operations::topics;
use streambus_proto::acl::AclOperation;
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::routes;

use super::scan::{Cursor, named_partitions};
use super::{Encoding, RecordView, transfer};
use crate::rights::Right;
use crate::session::{Names, Params, Session};
use crate::{ApiError, Routes};

/// The most bytes of records in an answer. It can't be paged, because it is of one moment.
const BYTES_MAX: usize = 16 << 20;

pub(super) fn routes() -> Routes {
    Routes::new().routes(routes!(get_latest))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct LatestParams {
    /// Keys with commas. The default is all keys of the topic or the view.
    keys: Option<String>,
    /// How `keys` spells each key. A key with a comma, or with a space at an end, needs `base64`.
    #[param(inline)]
    key_encoding: Option<Encoding>,
    /// Indexes with commas. The default is all partitions, if there are 1,000 at most.
    #[param(pattern = "^[0-9]+(,[0-9]+)*$")]
    partition: Option<String>,
    /// With `base64`, the answer has no text.
    #[param(inline)]
    encoding: Option<Encoding>,
}

impl LatestParams {
    fn keys(&self) -> Result<Option<Vec<Vec<u8>>>, ApiError> {
        let encoding = self.key_encoding.unwrap_or_default();
        let decode = |(key, number): (&str, usize)| {
            // Such a slip would look like a key without a record.
            if key.is_empty() || (encoding == Encoding::Text && key.trim() != key) {
                return Err(ApiError::bad_request(format!(
                    "entry {number} of keys is empty, or has a space at an end; put only commas \
                     between keys, or pass key_encoding=base64, where = is the empty key"
                )));
            }
            encoding.decode("a key", key)
        };
        let Some(list) = &self.keys else {
            return Ok(None);
        };
        let keys = list.split(',').zip(1..).map(decode);
        keys.collect::<Result<_, _>>().map(Some)
    }
}

#[derive(Serialize, ToSchema)]
struct LatestPage {
    /// One record for each key that has one, sorted by key. A deleted key has none.
    items: Vec<RecordView>,
    /// Where the later records begin, for a tail or a page of records.
    cursor: String,
    /// The same for a Kafka client.
    positions: Vec<NextPosition>,
}

#[derive(Serialize, ToSchema)]
struct NextPosition {
    partition: i32,
    /// The next offset to read.
    offset: Int64,
    /// The leader epoch of the record before it. Null if the log has no such record.
    leader_epoch: Option<i32>,
}

impl LatestPage {
    fn new(latest: &LatestRecords, encoding: Encoding) -> LatestPage {
        let items = latest.records.iter();
        let items = items.map(|(key, found)| RecordView::of_key(key, found, encoding));
        let places = latest.bookmarks.iter();
        let offsets = places.clone().map(|(one, at)| (one.index, at.offset().0));
        let positions = places.map(|(one, at)| NextPosition {
            partition: one.index,
            offset: Int64(at.offset().0),
            leader_epoch: at.leader_epoch().map(|epoch| epoch.0),
        });
        LatestPage {
            items: items.collect(),
            cursor: Cursor::at(latest.topic_id, offsets.collect()).text(),
            positions: positions.collect(),
        }
    }
}

/// The latest committed record of each key, and the cursor of all later records.
///
/// The topic must be compacted or have `key.index`. It may be a view of such a topic.
#[utoipa::path(get, path = "/topics/{topic}/latest", tag = "records", params(LatestParams), responses((status = 200, body = LatestPage)))]
async fn get_latest(
    session: Session,
    Names(name): Names<String>,
    Params(params): Params<LatestParams>,
) -> Result<Response, ApiError> {
    let mut query = LatestQuery::of_all_keys(&name);
    query.keys = params.keys()?;
    query.bytes_max = BYTES_MAX;
    let encoding = params.encoding.unwrap_or_default();
    let turn = session.api.reads.turn(&session).await?;
    let preparing = session.work(move |client, _| {
        Right::on_topic(AclOperation::Read, &name).require(client)?;
        named_partitions(
            &topics::find_readable(client, &name)?,
            params.partition.as_deref(),
        )
    });
    let partitions = preparing.await?;
    query.partitions = Some(partitions.iter().map(|one| one.index).collect());
    let own = session.clone();
    let reading = Box::pin(async move {
        let clients = &own.api.reads.clients;
        let caller = own.caller.without_port();
        let mut client = clients.take(&caller).await?;
        let found = client.latest(&query).await.map_err(ApiError::from);
        let latest = clients.give_back(&caller, client, found)?;
        Ok(LatestPage::new(&latest, encoding))
    });
    transfer::respond(&session, turn, reading).await
}
