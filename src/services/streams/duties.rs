//! What a node does for stored queries without being asked: it follows the catalogue, and has the
//! SQL process take part in each query. Without queries, only a fetch waits for the next one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use streambus_runtime::{Stopper, stop_pair};
use tokio::time::{sleep, timeout};

use crate::catalogue::Stored;
use crate::definition::Definition;
use crate::error::Result;
use crate::rights::{ADMIN, question};
use crate::service::Service;
use crate::{changes, orphans, ownership, tenants};

/// How soon a worker learns of a change that was made through another node.
pub(crate) const FOLLOW_EVERY: Duration = Duration::from_millis(500);
/// How long that fetch waits, and so how long it takes to notice a leader that has fallen silent.
const EMPTY_WAIT: Duration = Duration::from_secs(30);

/// Never returns.
pub(crate) async fn fulfil(service: &Arc<Service>, runs_tasks: bool) {
    let working = async {
        if runs_tasks {
            work(service).await;
        }
    };
    tokio::join!(
        follow(service),
        keep_sweeping(service),
        tenants::keep_watching(service),
        ownership::keep_watching(service),
        service.external_failures.keep_counting(&service.sql),
        working
    );
}

async fn follow(service: &Service) {
    let mut stored = service.catalogue.stored.subscribe();
    loop {
        let read = if stored.borrow_and_update().is_empty() {
            tokio::select! {
                read = Box::pin(await_first(service)) => read,
                _ = stored.changed() => continue,
            }
        } else {
            Box::pin(service.catalogue.current()).await.map(drop)
        };
        // Tasks go on with what was read last.
        if let Err(error) = read {
            tracing::debug!(%error, "the stored queries can't be read");
        }
        sleep(FOLLOW_EVERY).await;
    }
}

/// Sleeps while the catalogue has no topic, and then follows it for a while.
async fn await_first(service: &Service) -> Result<()> {
    service.alarm.wait().await;
    Box::pin(service.catalogue.current()).await?;
    // The follower alone would not find a topic that was deleted and created again.
    let _ = timeout(4 * EMPTY_WAIT, service.catalogue.follow(EMPTY_WAIT)).await;
    service.alarm.reset();
    Ok(())
}

async fn keep_sweeping(service: &Service) {
    let mut stored = service.catalogue.stored.subscribe();
    let has_tenants = |stored: &Arc<Stored>| !tenants::with_queries(stored).is_empty();
    while stored.wait_for(has_tenants).await.is_ok() {
        sleep(orphans::SWEEP_EVERY).await;
        if let Err(error) = Box::pin(orphans::sweep(service, None)).await {
            tracing::debug!(%error, "the queries of deleted tenants stay for now");
        }
    }
}

async fn work(service: &Arc<Service>) {
    let mut stored = service.catalogue.stored.subscribe();
    let mut suspended = service.suspended.subscribe();
    drop(stored.wait_for(|stored| !stored.is_empty()).await);
    let name = loop {
        match this_node(service).await {
            Ok(node) => break format!("node {node}"),
            Err(_) => sleep(FOLLOW_EVERY).await,
        }
    };
    let mut running: BTreeMap<(String, u64), Stopper> = BTreeMap::new();
    loop {
        let queries = Arc::clone(&stored.borrow_and_update());
        let has_held = queries.values().flatten().any(|query| query.is_held());
        let here = queries.values().flatten().filter(|query| {
            !query.is_external
                && query.paused.is_none()
                && !query.is_held()
                && !service.is_suspended(query)
        });
        let kept = here.map(|query| {
            let key = (query.id.clone(), query.revision);
            let start = || start(service, query, &name);
            running.remove_entry(&key).unwrap_or_else(|| (key, start()))
        });
        running = kept.collect();
        tokio::select! {
            _ = stored.changed() => {}
            _ = suspended.changed() => {}
            () = sleep(FOLLOW_EVERY), if has_held => {}
        }
    }
}

fn start(service: &Arc<Service>, query: &Arc<Definition>, worker: &str) -> Stopper {
    let service = Arc::clone(service);
    let query = Arc::clone(query);
    let worker = worker.to_owned();
    let taking_part = Box::pin(async move {
        let reason = service.sql.run(&query, &worker).await;
        tracing::warn!(query = query.name, reason, "a query is paused");
        let which = (&*query.name, &*query.id, query.revision);
        while changes::halt(&service, &query.owner, which, &reason)
            .await
            .is_err()
        {
            sleep(FOLLOW_EVERY).await;
        }
    });
    let (stopper, stop) = stop_pair();
    tokio::spawn(async move { stop.unless_set(taking_part).await });
    stopper
}

/// The settings may leave the number to the cluster. Each decision on a right names it.
async fn this_node(service: &Service) -> Result<i32> {
    let mut client = service.itself.connect().await?;
    Ok(Box::pin(client.check_right(question(ADMIN, true)))
        .await?
        .node)
}
