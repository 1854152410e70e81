//! Tenants. Their topics and users are those of the cluster with names like `ID/NAME`. Their groups
//! and ACLs need a connection within the tenant.

use streambus_client::blocking::{Client, TenantChange};
use streambus_client::error::ClientError;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::tenant::{ALL_TENANTS_CLIENT, Quota, TenantStatus, UNLIMITED};

use super::{Connector, connect_as};
use crate::BackupError;
use crate::manifest::SavedTenant;

/// A client for which an operator's groups and ACLs are those of this tenant.
pub(crate) fn connect_within(connector: &dyn Connector, id: &str) -> Result<Client, BackupError> {
    connect_as(connector, &format!("{ALL_TENANTS_CLIENT}@{id}"))
}

/// The tenants by id, without their groups and ACLs, and without those that are being deleted.
pub(crate) fn list(client: &mut Client) -> Result<Vec<SavedTenant>, ClientError> {
    let mut tenants = match client.describe_tenants(None) {
        Err(ClientError::Unsupported(_)) => Vec::new(),
        tenants => tenants?,
    };
    tenants.retain(|tenant| tenant.status != TenantStatus::Deleting);
    let saved = tenants.into_iter().map(|tenant| {
        let quotas = Quota::ALL.map(|quota| (quota.name().to_owned(), tenant.quotas[quota]));
        SavedTenant {
            id: tenant.id,
            name: tenant.name,
            is_suspended: tenant.status != TenantStatus::Active,
            metadata: tenant.metadata,
            admins: tenant.admins,
            quotas: quotas
                .into_iter()
                .filter(|(_, value)| *value != UNLIMITED)
                .collect(),
            groups: Vec::new(),
            acls: Vec::new(),
        }
    });
    Ok(saved.collect())
}

/// Creates the tenants that the cluster lacks, and returns their count. They get no quotas yet: a
/// tenant may have more topics than a quota allows that was lowered later.
pub(crate) fn add<'a>(
    client: &mut Client,
    saved: impl Iterator<Item = &'a SavedTenant>,
) -> Result<usize, ClientError> {
    let present = list(client)?;
    let mut count = 0;
    for tenant in saved.filter(|one| find(&present, &one.id).is_none()) {
        let status = if tenant.is_suspended {
            TenantStatus::Suspended
        } else {
            TenantStatus::Active
        };
        let change = TenantChange {
            name: Some(tenant.name.clone()),
            status: Some(status),
            metadata: Some(tenant.metadata.clone()),
            admins: Some(tenant.admins.clone()),
            quotas: Vec::new(),
        };
        alter(client, &tenant.id, true, &change)?;
        count += 1;
    }
    Ok(count)
}

/// Sets the quotas of the tenants that have none. Returns their count.
pub(crate) fn add_quotas(client: &mut Client, saved: &[SavedTenant]) -> Result<usize, ClientError> {
    let present = list(client)?;
    let mut count = 0;
    let has_none = |id: &str| find(&present, id).is_some_and(|one| one.quotas.is_empty());
    for tenant in saved
        .iter()
        .filter(|one| !one.quotas.is_empty() && has_none(&one.id))
    {
        let mut change = TenantChange::default();
        for (name, value) in &tenant.quotas {
            let Some(quota) = Quota::named(name) else {
                let why = format!("this release has no quota {name:?}");
                return Err(ClientError::refused(
                    format!("tenant {}", tenant.id),
                    ErrorCode::InvalidRequest,
                    why,
                ));
            };
            change.quotas.push((quota, *value));
        }
        alter(client, &tenant.id, false, &change)?;
        count += 1;
    }
    Ok(count)
}

/// A tenant among those that are sorted by id.
pub(crate) fn find<'a>(tenants: &'a [SavedTenant], id: &str) -> Option<&'a SavedTenant> {
    let place = tenants.binary_search_by(|one| one.id.as_str().cmp(id));
    tenants.get(place.ok()?)
}

fn alter(
    client: &mut Client,
    id: &str,
    is_new: bool,
    change: &TenantChange,
) -> Result<(), ClientError> {
    match client.alter_tenant(id, is_new, change, false) {
        Err(ClientError::Refused { refusal, .. }) => Err(refusal.of(format!("tenant {id}"))),
        altered => altered,
    }
}
