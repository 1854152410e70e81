//! Tenants. Their topics and users are those of the cluster with names like `ID/NAME`. Their groups
//! and ACLs need a connection within the tenant.

use streambus_cli::CliError;
use streambus_cli::connect::connect_as;
use streambus_client::blocking::Client;
use streambus_client::error::ClientError;
use streambus_proto::messages::alter_tenant_request::{TenantNote, TenantQuota};
use streambus_proto::messages::{AlterTenantRequest, DescribeTenantsRequest};
use streambus_proto::tenant::{ALL_TENANTS_CLIENT, Quota, TenantStatus, UNLIMITED};

use super::{check, patiently};
use crate::manifest::SavedTenant;

/// A client for which an operator's groups and ACLs are those of this tenant.
pub(crate) fn connect_within(bootstrap: &str, id: &str) -> Result<Client, CliError> {
    connect_as(bootstrap, &format!("{ALL_TENANTS_CLIENT}@{id}"))
}

/// The tenants by id, without their groups and ACLs, and without those that are being deleted.
pub(crate) fn list(client: &mut Client) -> Result<Vec<SavedTenant>, ClientError> {
    let (mut tenants, mut after) = (Vec::new(), String::new());
    loop {
        let request = DescribeTenantsRequest {
            id: None,
            after: after.clone().into(),
        };
        let reply = match patiently(client, |client| client.call(None, &request)) {
            Err(ClientError::Unsupported(_)) => return Ok(tenants),
            reply => reply?,
        };
        let answer = reply.read()?;
        check(
            "tenants",
            answer.error_code,
            answer.error_message.as_deref(),
        )?;
        for tenant in &answer.tenants {
            after = tenant.id.to_string();
            if tenant.status == TenantStatus::Deleting as i8 {
                continue;
            }
            let notes = tenant.metadata.iter();
            let quotas = Quota::ALL.into_iter().zip(tenant.quotas.iter());
            let limited = quotas.filter(|(_, value)| *value != UNLIMITED);
            tenants.push(SavedTenant {
                id: after.clone(),
                name: tenant.name.to_string(),
                is_suspended: tenant.status != TenantStatus::Active as i8,
                metadata: notes
                    .map(|one| (one.key.into_owned(), one.value.into_owned()))
                    .collect(),
                admins: tenant
                    .admins
                    .iter()
                    .map(std::borrow::Cow::into_owned)
                    .collect(),
                quotas: limited
                    .map(|(quota, value)| (quota.name().to_owned(), value))
                    .collect(),
                groups: Vec::new(),
                acls: Vec::new(),
            });
        }
        if !answer.has_more || after == request.after {
            return Ok(tenants);
        }
    }
}

/// Creates the tenants that the cluster lacks, and returns their count. They get no quotas yet: a
/// tenant may have more topics than a quota allows that was lowered later.
pub(crate) fn add(client: &mut Client, saved: &[SavedTenant]) -> Result<usize, ClientError> {
    let (present, mut count) = (list(client)?, 0);
    for tenant in saved.iter().filter(|one| find(&present, &one.id).is_none()) {
        let notes = tenant.metadata.iter().map(|(key, value)| TenantNote {
            key: key.as_str().into(),
            value: value.as_str().into(),
        });
        let status = if tenant.is_suspended {
            TenantStatus::Suspended
        } else {
            TenantStatus::Active
        };
        let request = AlterTenantRequest {
            id: tenant.id.as_str().into(),
            is_new: true,
            name: Some(tenant.name.as_str().into()),
            status: status as i8,
            metadata: Some(notes.collect()),
            admins: Some(
                tenant
                    .admins
                    .iter()
                    .map(|one| one.as_str().into())
                    .collect(),
            ),
            ..Default::default()
        };
        alter(client, &request)?;
        count += 1;
    }
    Ok(count)
}

/// Sets the quotas of the tenants that have none. Returns their count.
pub(crate) fn add_quotas(client: &mut Client, saved: &[SavedTenant]) -> Result<usize, ClientError> {
    let (present, mut count) = (list(client)?, 0);
    let has_none = |id: &str| find(&present, id).is_some_and(|one| one.quotas.is_empty());
    for tenant in saved
        .iter()
        .filter(|one| !one.quotas.is_empty() && has_none(&one.id))
    {
        let quotas = tenant.quotas.iter().map(|(name, value)| TenantQuota {
            name: name.as_str().into(),
            value: *value,
        });
        let request = AlterTenantRequest {
            id: tenant.id.as_str().into(),
            quotas: quotas.collect(),
            ..Default::default()
        };
        alter(client, &request)?;
        count += 1;
    }
    Ok(count)
}

/// A tenant among those that are sorted by id.
pub(crate) fn find<'a>(tenants: &'a [SavedTenant], id: &str) -> Option<&'a SavedTenant> {
    let place = tenants.binary_search_by(|one| one.id.as_str().cmp(id));
    tenants.get(place.ok()?)
}

fn alter(client: &mut Client, request: &AlterTenantRequest<'_>) -> Result<(), ClientError> {
    let reply = client.call(None, request)?;
    let answer = reply.read()?;
    check(
        &format!("tenant {}", request.id),
        answer.error_code,
        answer.error_message.as_deref(),
    )
}
