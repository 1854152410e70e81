//! Makes a pause final: once it is answered, no task of the query commits.
//!
//! A worker may be frozen, or may not have heard of the pause. So the node stores the pause, and
//! then fences the transactional id of each task. A task initializes that id, and then asks whether
//! its query is paused. Whichever comes first, the task is fenced or learns of the pause.

use std::time::Duration;

use streambus_client::driver::AsyncClient;
use streambus_client::producer::ProducerConfig;
use streambus_proto::error_code::ErrorCode;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::calls::{ServiceCall, ask_async};
use crate::connector::{Connector, find_topic, partition_count};
use crate::definition::{Definition, key};
use crate::error::{RefusalKind, Result};
use crate::owner::Owner;
use crate::service::Service;
use crate::task::TRANSACTION_TIMEOUT;

/// How long workers get to commit and to leave their groups. A dead one is removed after 3 s.
pub(crate) const LEAVE_WITHIN: Duration = Duration::from_secs(6);
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// Each id costs a commit. The 512 tasks of the largest query take eight clients.
const IDS_A_CLIENT: usize = 64;

/// For a query whose pause is stored.
pub(crate) async fn stop_tasks(service: &Service, query: &Definition) -> Result<()> {
    // The broker takes no request of a suspended tenant.
    if service.is_suspended(query) {
        return Ok(());
    }
    Box::pin(fence_tasks(service, query))
        .await
        .map_err(|error| {
            RefusalKind::Unavailable.because(format!(
                "query {} is paused, but a task may still write: {error}; pause it again",
                query.name
            ))
        })
}

async fn fence_tasks(service: &Service, query: &Definition) -> Result<()> {
    let plan = service.sql.outline(query).await?;
    let connector = service.itself_within(query.owner.tenant.as_deref());
    let mut client = connector.connect().await?;
    let deadline = Instant::now() + LEAVE_WITHIN;
    for stage in 0..plan.stages.len() {
        // A task that stops by itself commits its work, and logs no error.
        while has_members(&mut client, &query.group(stage)).await? && Instant::now() < deadline {
            sleep(LOOK_EVERY).await;
        }
    }
    let mut ids = Vec::new();
    for stage in 0..plan.stages.len() {
        let input = find_topic(&mut client, &query.input_topic(&plan, stage)).await?;
        let tasks = input.as_ref().map_or(0, partition_count);
        let tasks = 0..tasks.max(query.changelog_partitions(&plan, stage));
        ids.extend(tasks.map(|partition| query.transactional_id(stage, partition.cast_signed())));
    }
    let mut fencing = JoinSet::new();
    for some in ids.chunks(IDS_A_CLIENT) {
        fencing.spawn(fence(connector.clone(), some.to_vec()));
    }
    fencing.join_all().await.into_iter().collect()
}

/// Returns once the transactions of the earlier producers have ended.
async fn fence(connector: Connector, ids: Vec<String>) -> Result<()> {
    let mut client = connector.connect().await?;
    for id in ids {
        let config = ProducerConfig::default();
        Box::pin(client.transactional_producer(&id, TRANSACTION_TIMEOUT, config)).await?;
    }
    Ok(())
}

async fn has_members(client: &mut AsyncClient, group: &str) -> Result<bool> {
    match Box::pin(client.describe_group(group)).await {
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Ok(false),
        described => Ok(!described?.members.is_empty()),
    }
}

/// A node's answer to [`may_run`].
pub(crate) async fn is_paused(
    service: &Service,
    who: &Owner,
    name: &str,
    id: &str,
) -> Result<bool> {
    let stored = service.catalogue.current().await?;
    let query = stored.get(&key(who, name)).and_then(Option::as_ref);
    Ok(query.is_some_and(|it| it.id == id && it.paused.is_some()))
}

/// A task asks this after it has initialized its transactional id.
pub(crate) async fn may_run(client: &mut AsyncClient, query: &Definition) -> Result<bool> {
    let call = ServiceCall::IsPaused {
        name: query.name.clone(),
        id: query.id.clone(),
    };
    match Box::pin(ask_async::<bool>(client, &call)).await {
        // A node of release 0.5 lacks the call.
        Err(error) if error.kind == RefusalKind::Invalid => Ok(true),
        is_paused => Ok(!is_paused?),
    }
}
