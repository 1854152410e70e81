//! What the service needs to know of the tenants that have queries.

use std::collections::BTreeSet;
use std::time::Duration;

use streambus_client::driver::AsyncClient;
use streambus_proto::inserted::Inserted;
use streambus_proto::tenant::{Quota, TenantStatus};
use tokio::time::sleep;

use crate::catalogue::Stored;
use crate::error::Result;
use crate::owner::Owner;
use crate::service::Service;

/// The broker refuses a suspended tenant at once. This is how soon its tasks stop trying.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Thousands of tenants are asked about more slowly.
const PAUSE_A_TENANT: Duration = Duration::from_millis(5);

/// The tenants that have queries.
pub(crate) fn with_queries(stored: &Stored) -> BTreeSet<String> {
    let queries = stored.values().flatten();
    queries
        .filter_map(|query| query.owner.tenant.clone())
        .inserted()
}

/// Keeps [`Service::suspended`] up to date.
pub(crate) async fn keep_watching(service: &Service) {
    let mut stored = service.catalogue.stored.subscribe();
    let mut client = None;
    loop {
        let tenants = with_queries(&stored.borrow_and_update());
        service.suspended.send_if_modified(|known| {
            known.retain(|tenant| tenants.contains(tenant));
            false
        });
        if tenants.is_empty() {
            client = None;
            let _ = stored.changed().await;
            continue;
        }
        for tenant in tenants {
            if let Err(error) = Box::pin(look(service, &mut client, &tenant)).await {
                tracing::debug!(tenant, %error, "the status of a tenant is not known");
            }
            sleep(PAUSE_A_TENANT).await;
        }
        sleep(LOOK_EVERY).await;
    }
}

async fn look(service: &Service, kept: &mut Option<AsyncClient>, tenant: &str) -> Result<()> {
    let mut client = match kept.take() {
        Some(client) => client,
        None => service.itself.connect().await?,
    };
    for found in client.describe_tenants(Some(tenant)).await? {
        service
            .suspended
            .send_if_modified(|known| match found.status {
                TenantStatus::Active => known.remove(tenant),
                TenantStatus::Suspended | TenantStatus::Deleting => known.insert(found.id),
            });
    }
    *kept = Some(client);
    Ok(())
}

/// The longest `retention.ms` that a user's tenant allows, if it has such a quota.
pub(crate) async fn retention_ms_max(service: &Service, who: &Owner) -> Result<Option<u64>> {
    let Some(tenant) = &who.tenant else {
        return Ok(None);
    };
    let mut client = service.itself.connect().await?;
    let found = Box::pin(client.describe_tenants(Some(tenant))).await?;
    Ok(found
        .first()
        .and_then(|it| it.quotas.limit(Quota::RetentionMs)))
}
