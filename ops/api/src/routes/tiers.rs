//! Tiered storage.

use axum::response::Response;
use streambus_client::blocking::Client;
use streambus_operations::results::TierView;
use streambus_operations::{partitions, tiers, topics};
use utoipa_axum::routes;

use crate::Routes;
use crate::page::{Page, Paging, padded};
use crate::session::{Names, Params, Session};

pub(super) fn routes() -> Routes {
    Routes::new().routes(routes!(list_tiers))
}

/// What the disk and the store have of each partition. Those without an answer are in `missing`.
#[utoipa::path(get, path = "/topics/{topic}/tiers", tag = "topics", params(Paging), responses((status = 200, body = Page<TierView>)))]
async fn list_tiers(
    session: Session,
    Names(name): Names<String>,
    Params(paging): Params<Paging>,
) -> Response {
    let work = move |client: &mut Client, _: &Session| {
        let all = partitions::all(&topics::find_stored(client, &name)?);
        let page = paging.of(all, |one| padded(one.index))?;
        let (found, gaps) = tiers::of_partitions(client, &page.items)?.partial();
        let views = found
            .into_iter()
            .map(|(partition, one)| TierView::of(partition.index, &one));
        Ok(page.with(views.collect::<Vec<_>>()).lacking(&gaps))
    };
    session.run(work).await
}
