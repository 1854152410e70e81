//! Tiered storage.

use axum::response::Response;
use serde::Serialize;
use streambus_client::blocking::{Client, TierStatus};
use streambus_operations::{partitions, tiers, topics};
use utoipa::ToSchema;
use utoipa_axum::routes;

use crate::Routes;
use crate::int64::Int64;
use crate::page::{Page, Paging, padded};
use crate::session::{Names, Params, Session};

pub(super) fn routes() -> Routes {
    Routes::new().routes(routes!(list_tiers))
}

#[derive(Serialize, ToSchema)]
struct TierView {
    partition: i32,
    /// `off`, `ok`, `paused`, `failing`, or `stalled` if an upload is overdue.
    state: String,
    /// Why it is failing or stalled, if that is known. Null for the users of a tenant.
    problem: Option<String>,
    /// The first offset in either tier.
    log_start: Int64,
    /// The first offset on the leader's disk.
    local_start: Int64,
    /// The next offset to upload. Null if the topic is not tiered.
    tiered_end: Option<Int64>,
    high_watermark: Int64,
    /// On the leader's disk. A record can be in both tiers.
    local_bytes: u64,
    /// In the store.
    remote_bytes: u64,
    /// Not uploaded yet.
    waiting_bytes: u64,
    /// How long the oldest of those bytes has waited under this leader.
    waiting_ms: u64,
}

fn view(partition: i32, one: TierStatus) -> TierView {
    TierView {
        partition,
        state: one.state.to_string(),
        problem: one.problem,
        log_start: Int64(one.log_start.0),
        local_start: Int64(one.local_start.0),
        tiered_end: one.tiered_end.map(|end| Int64(end.0)),
        high_watermark: Int64(one.high_watermark.0),
        local_bytes: one.local_bytes,
        remote_bytes: one.remote_bytes,
        waiting_bytes: one.waiting_bytes,
        waiting_ms: one.waiting_ms,
    }
}

/// What the disk and the store have of each partition. Those without an answer are in `missing`.
#[utoipa::path(get, path = "/topics/{topic}/tiers", tag = "topics", params(Paging), responses((status = 200, body = Page<TierView>)))]
async fn list_tiers(
    session: Session,
    Names(name): Names<String>,
    Params(paging): Params<Paging>,
) -> Response {
    let work = move |client: &mut Client, _: &Session| {
        let all = partitions::all(&topics::find(client, &name)?);
        let page = paging.of(all, |one| padded(one.index))?;
        let (found, gaps) = tiers::of_partitions(client, &page.items)?.partial();
        let views = found
            .into_iter()
            .map(|(partition, one)| view(partition.index, one));
        Ok(page.with(views.collect::<Vec<_>>()).lacking(&gaps))
    };
    session.run(work).await
}
