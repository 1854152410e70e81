//! Tenants, for the operators of the cluster.

use streambus_client::blocking::{Client, TenantChange, TenantDescription, TenantUse};
use streambus_proto::error_code::ErrorCode;

use crate::{ErrorKind, OperationError, Result};

/// A tenant that exists.
pub fn find(client: &mut Client, id: &str) -> Result<TenantDescription> {
    client
        .describe_tenants(Some(id))?
        .pop()
        .ok_or_else(|| ErrorKind::NotFound.because(format!("there is no tenant {id:?}")))
}

/// Creates a tenant, and returns it. Quotas that are left out are unlimited.
pub fn create(
    client: &mut Client,
    id: &str,
    fields: TenantChange,
    dry_run: bool,
) -> Result<TenantDescription> {
    match client.alter_tenant(id, true, &fields, dry_run) {
        Ok(()) => Ok(TenantDescription::fresh(id).with(fields)),
        Err(error) if error.code() == Some(ErrorCode::DuplicateResource) => Err(OperationError {
            kind: ErrorKind::Exists,
            ..error.into()
        }),
        Err(error) => Err(error.into()),
    }
}

/// Changes, suspends or activates a tenant. Returns the tenant after that.
pub fn update(
    client: &mut Client,
    id: &str,
    change: TenantChange,
    dry_run: bool,
) -> Result<TenantDescription> {
    let before = find(client, id)?;
    client.alter_tenant(id, false, &change, dry_run)?;
    Ok(before.with(change))
}

/// What a tenant uses of each quota, in the whole cluster.
pub fn stats(client: &mut Client, id: &str) -> Result<TenantUse> {
    streambus_proto::tenant::check_id(id)
        .map_err(|why| ErrorKind::NotFound.because(why.to_string()))?;
    Ok(client.tenant_use(id)?)
}
