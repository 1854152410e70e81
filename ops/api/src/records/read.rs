//! Reads a page of records.

use std::time::{Duration, Instant};

use axum::response::Response;
use serde::{Deserialize, Serialize};
use streambus_client::driver::AsyncClient;
use streambus_operations::int64::Int64;
use streambus_operations::position::Position;
use streambus_operations::results::Missing;
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::routes;

use super::scan::{HELD_BYTES_MAX, Scan, ScanQuery};
use super::{RecordView, transfer};
use crate::page::Paging;
use crate::session::{Names, Params, Session};
use crate::{ApiError, Routes};

const SCAN_BYTES_DEFAULT: usize = 64 << 20;
const SCAN_BYTES_MAX: usize = 1 << 30;
/// A scan also ends after this time.
const SCAN_FOR: Duration = Duration::from_secs(5);

pub(super) fn routes() -> Routes {
    Routes::new().routes(routes!(read_records))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct ScanBound {
    /// No further fetch begins after this many bytes, or after five seconds. The default is 64 MiB.
    #[param(minimum = 1, maximum = 1_073_741_824)]
    scan_bytes: Option<usize>,
    /// Whether to find out `offsets_left`.
    progress: Option<bool>,
    /// If a leader does not answer or records are deleted, read the rest and name the gap in
    /// `missing`.
    partial: Option<bool>,
}

#[derive(Serialize, ToSchema)]
struct RecordPage {
    items: Vec<RecordView>,
    /// Null at the end of all partitions. A page may be empty before that, if a bound has ended it.
    next_cursor: Option<String>,
    /// Where this page has ended, also at the end: to ask again later, or to begin a tail.
    cursor: String,
    scanned_records: u64,
    scanned_bytes: usize,
    /// With `progress`, the offsets between this page and the ends of the partitions.
    offsets_left: Option<Int64>,
    /// The offsets behind open transactions, which only `uncommitted` shows. Left out if none.
    #[serde(skip_serializing_if = "Option::is_none")]
    offsets_held_back: Option<Int64>,
    /// With `partial`, the partitions that were not read. It is left out if all were.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    missing: Vec<Missing>,
}

/// The records of a page, and whether the fetches knew of no further ones.
async fn fill_page(
    client: &mut AsyncClient,
    scan: &mut Scan,
    (limit, scan_bytes): (usize, usize),
) -> Result<(Vec<RecordView>, bool), ApiError> {
    let mut consumer = scan.consumer(client, 0).await?;
    let began = Instant::now();
    let mut items = Vec::new();
    let mut bytes = 0;
    loop {
        let round = scan.round(&mut consumer, limit - items.len()).await?;
        items.extend(round.records);
        bytes += round.bytes;
        let is_at_end = !round.is_full && consumer.at_end();
        let is_full = round.is_full || items.len() == limit || bytes >= HELD_BYTES_MAX;
        if is_at_end || is_full || scan.scanned_bytes >= scan_bytes || began.elapsed() >= SCAN_FOR {
            return Ok((items, is_at_end));
        }
    }
}

/// Read records that match all given filters, by default from the start.
#[utoipa::path(get, path = "/topics/{topic}/records", tag = "records", params(Paging, ScanQuery, ScanBound), responses((status = 200, body = RecordPage)))]
async fn read_records(
    session: Session,
    Names(name): Names<String>,
    Params(paging): Params<Paging>,
    Params(query): Params<ScanQuery>,
    Params(bound): Params<ScanBound>,
) -> Result<Response, ApiError> {
    let limit = paging.limit()?;
    let scan_bytes = bound.scan_bytes.unwrap_or(SCAN_BYTES_DEFAULT);
    if !(1..=SCAN_BYTES_MAX).contains(&scan_bytes) {
        return Err(ApiError::bad_request(format!(
            "scan_bytes={scan_bytes} is refused: use 1 to {SCAN_BYTES_MAX}"
        )));
    }
    let turn = session.api.reads.turn(&session).await?;
    let beginning = session.work(move |client, session| {
        let cursor = paging.cursor.as_deref();
        let scan = Scan::new(
            client,
            session,
            &name,
            &query,
            cursor,
            Position::Earliest,
            bound.partial == Some(true),
        )?;
        Ok((scan.ends(client), scan))
    });
    let (ends, mut scan) = beginning.await?;
    let own = session.clone();
    let reading = Box::pin(async move {
        let clients = &own.api.reads.clients;
        let caller = own.caller.without_port();
        let mut client = clients.take(&caller).await?;
        let filled = fill_page(&mut client, &mut scan, (limit, scan_bytes)).await;
        let (items, seems_at_end) = clients.give_back(&caller, client, filled)?;
        let (ends, held_back) = ends.unzip();
        // The fetch of a new leader may end before records that were acknowledged.
        let left = ends.map(|ends| scan.offsets_before(&ends));
        let cursor = scan.cursor.text();
        let is_at_end = seems_at_end && left == Some(0);
        if !is_at_end && scan.scanned_records == 0 {
            let gaps = scan.blocked(&own).await;
            if let Some(gap) = gaps.first().filter(|_| bound.partial != Some(true)) {
                return Err(ApiError::unavailable(gap.to_string()));
            }
            scan.missing.extend(gaps.iter().map(Missing::of));
        }
        Ok(RecordPage {
            items,
            next_cursor: (!is_at_end).then(|| cursor.clone()),
            cursor,
            scanned_records: scan.scanned_records,
            scanned_bytes: scan.scanned_bytes,
            offsets_left: left.filter(|_| bound.progress == Some(true)).map(Int64),
            offsets_held_back: held_back.filter(|count| *count > 0).map(Int64),
            missing: scan.missing,
        })
    });
    transfer::respond(&session, turn, reading).await
}
