//! Removes the queries of deleted tenants.
//!
//! A later tenant may get the same id, and must not see them. A tenant's topics end with it, so a
//! query whose first changelog is gone has lost its tenant, or could never run again anyway.

use std::sync::Arc;
use std::time::Duration;

use streambus_client::driver::AsyncClient;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::tenant::{ALL_TENANTS_CLIENT, joined};

use crate::catalogue::{Decision, Stored};
use crate::connector::PATIENCE;
use crate::definition::{Definition, key};
use crate::error::Result;
use crate::service::Service;

/// How often a node looks at the queries of all tenants.
pub(crate) const SWEEP_EVERY: Duration = Duration::from_secs(10);

/// Looks at the queries of one tenant, or of all. Call it before answering a tenant's user.
pub(crate) async fn sweep(service: &Service, only: Option<&str>) -> Result<()> {
    let mut suspects = Vec::new();
    for query in service.catalogue.current().await?.values().flatten() {
        let tenant = query.owner.tenant.as_deref();
        if let Some(tenant) = tenant.filter(|own| only.is_none_or(|only| only == *own)) {
            suspects.push((joined(tenant, &query.changelog_topic(0)), Arc::clone(query)));
        }
    }
    if suspects.is_empty() {
        return Ok(());
    }
    let connecting = service.itself.connect_as(ALL_TENANTS_CLIENT, PATIENCE);
    let mut client = connecting.await?;
    keep_missing(&mut client, &mut suspects).await?;
    if suspects.is_empty() {
        return Ok(());
    }
    // The topics of a query are older than its record, but this node may not know them yet.
    Box::pin(client.catch_up()).await?;
    keep_missing(&mut client, &mut suspects).await?;
    for (_, query) in suspects {
        let key = key(&query.owner, &query.name);
        let decide = |stored: &Stored| match stored.get(&key) {
            Some(Some(now)) if now.id == query.id => Ok(Decision::Remove),
            _ => Ok(Decision::Keep),
        };
        service.catalogue.change(&key, decide).await?;
        tracing::info!(
            key,
            "a query is deleted, because its tenant's topics are gone"
        );
    }
    Ok(())
}

/// Keeps those whose topic the broker says does not exist. Any other error proves nothing.
async fn keep_missing(
    client: &mut AsyncClient,
    suspects: &mut Vec<(String, Arc<Definition>)>,
) -> Result<()> {
    let names: Vec<&str> = suspects.iter().map(|(name, _)| &**name).collect();
    let found = Box::pin(client.describe_topics(&names)).await?;
    // No client could create a name with a slash, so the broker calls a missing one invalid.
    let missing = [
        ErrorCode::UnknownTopicOrPartition,
        ErrorCode::InvalidTopicException,
    ];
    suspects.retain(|(name, _)| matches!(found.get(name), Some(Err(refusal)) if missing.contains(&refusal.code)));
    Ok(())
}
