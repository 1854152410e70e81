//! Lets a link copy what a tenant has beyond its quotas.
//!
//! A tenant can exceed a quota in two ways. Lowering a quota removes nothing at the source. And a
//! mirror keeps the topics and groups that the source has deleted.

use streambus_client::blocking::{Client, TenantChange};
use streambus_client::error::ClientError;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::tenant::{Quota, UNLIMITED};

use crate::requests::all_tenants_client_id;

/// Runs `change`. If a policy refuses it for a tenant, lifts these quotas of the tenant, runs
/// `change` again, and restores the quotas. After a crash in between, the link copies the quotas
/// from the source again.
pub(super) fn with_quotas_lifted(
    local: &mut Client,
    tenant: Option<&str>,
    quotas: &[Quota],
    change: impl Fn(&mut Client) -> Result<(), ClientError>,
) -> Result<(), ClientError> {
    let (refusal, id) = match (change(local), tenant) {
        (Err(error), Some(id)) if error.code() == Some(ErrorCode::PolicyViolation) => (error, id),
        (outcome, _) => return outcome,
    };
    let mut operator = local.sibling(|config| config.client_id = all_tenants_client_id())?;
    let found = operator.describe_tenants(Some(id))?.pop();
    let limits = quotas
        .iter()
        .filter_map(|quota| Some((*quota, found.as_ref()?.quotas[*quota])));
    let limits: Vec<_> = limits.filter(|(_, limit)| *limit != UNLIMITED).collect();
    if limits.is_empty() {
        return Err(refusal);
    }
    let mut set_quotas = |quotas| {
        operator.alter_tenant(
            id,
            false,
            &TenantChange {
                quotas,
                ..TenantChange::default()
            },
            false,
        )
    };
    let lifted = limits.iter().map(|(quota, _)| (*quota, UNLIMITED));
    let outcome = set_quotas(lifted.collect()).and_then(|()| change(local));
    set_quotas(limits)?;
    outcome
}
