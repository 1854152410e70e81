//! Copies what a tenant has above its quotas. A quota that was lowered removes nothing at the
//! source, and a mirror also keeps the topics and groups that the source has deleted.

use streambus_client::blocking::{Client, TenantChange};
use streambus_client::error::ClientError;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::tenant::{Quota, UNLIMITED};

use crate::requests::all_tenants_client_id;

/// Runs a change. If it is refused, it runs once more while these quotas of the tenant are lifted.
/// After a crash in between, the link's next look at the source sets them again.
pub(super) fn with_quotas_lifted(
    local: &mut Client,
    (tenant, quotas): (Option<&str>, &[Quota]),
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
    let mut set = |quotas| {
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
    let outcome = set(limits
        .iter()
        .map(|(quota, _)| (*quota, UNLIMITED))
        .collect())
    .and_then(|()| change(local));
    set(limits).and(outcome)
}
