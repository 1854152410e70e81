//! `DescribeTenants`, `AlterTenant` and `DeleteTenant`, APIs of our own.

use std::borrow::Cow;

use streambus_broker_kafka::call::Call;
use streambus_broker_kafka::close_reason::CloseReason;
use streambus_metadata::commands::{AlterTenant, DeleteTenant};
use streambus_metadata::tables::Tenant;
use streambus_metadata::tables::tenants::unknown_tenant;
use streambus_metadata::{Command, Refusal};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::describe_tenants_response::{DescribedNote, DescribedTenant};
use streambus_proto::messages::{
    AlterTenantRequest, AlterTenantResponse, DeleteTenantRequest, DeleteTenantResponse,
    DescribeTenantsRequest, DescribeTenantsResponse,
};
use streambus_proto::tenant::{TenantStatus, split};

use super::admin::NO_CONTROLLER;
use super::topics::code_and_message;

/// The most tenants in a response. One takes 100 bytes, and 17 KiB at most.
const PAGE_MAX: usize = 100;
/// More entries than any tenant has. A request with more is refused before they are copied.
const ENTRIES_MAX: usize = 256;

/// `DescribeTenants`: one tenant, or a page of all in the order of their ids. For an unknown id,
/// the answer says who can log in as `ID/NAME`, so that commands find ACLs without effect.
pub(crate) async fn describe_tenants(
    call: &Call,
    request: &DescribeTenantsRequest<'_>,
) -> Result<DescribeTenantsResponse<'static>, CloseReason> {
    if { request.id.as_deref() }.is_some_and(|id| call.tenants().get(id).is_none()) {
        // Another node may just have created it. Without a controller, this node's image answers.
        let _ = call.catch_up().await;
    }
    let mut found = match request.id.as_deref() {
        None => call.tenants().page(&request.after, PAGE_MAX + 1),
        Some(id) => Vec::from_iter(call.tenants().get(id).map(|tenant| (id.to_owned(), tenant))),
    };
    let unknown = request.id.as_deref().filter(|_| found.is_empty());
    let (error_code, message) = code_and_message(unknown.map(unknown_tenant).map_or(Ok(()), Err));
    let has_more = found.len() > PAGE_MAX;
    found.truncate(PAGE_MAX);
    Ok(DescribeTenantsResponse {
        throttle_time_ms: 0,
        error_code,
        error_message: message.map(Cow::Owned),
        has_more,
        tenants: found.into_iter().map(described).collect(),
        was_deleted: unknown.is_some_and(|id| call.tenants().was_deleted(id)),
        names_only_by_passwords: unknown.is_some() && call.names_only_by_passwords(),
    })
}

fn described((id, tenant): (String, Tenant)) -> DescribedTenant<'static> {
    let note = |(key, value): (String, String)| DescribedNote {
        key: key.into(),
        value: value.into(),
    };
    DescribedTenant {
        id: id.into(),
        name: tenant.name.into(),
        status: tenant.status as i8,
        metadata: tenant.metadata.into_iter().map(note).collect(),
        admins: tenant.admins.into_iter().map(Cow::Owned).collect(),
        quotas: tenant.quotas.0.into_iter().collect(),
    }
}

/// `AlterTenant`: creates a tenant, or changes it.
pub(crate) async fn alter_tenant(
    call: &Call,
    request: &AlterTenantRequest<'_>,
) -> Result<AlterTenantResponse<'static>, CloseReason> {
    let altered = async {
        let command = alteration(request)?.into();
        if request.is_new {
            call.tenants().check_admins_stay(&request.id)?;
        }
        if request.validate_only {
            catch_up(call).await?;
            return call.dry_run(&command).map(drop);
        }
        call.submit(command).await.map(drop)
    };
    let (error_code, message) = code_and_message(altered.await);
    Ok(AlterTenantResponse {
        throttle_time_ms: 0,
        error_code,
        error_message: message.map(Cow::Owned),
    })
}

fn alteration(request: &AlterTenantRequest<'_>) -> Result<AlterTenant, Refusal> {
    let invalid = |message: String| Refusal::new(ErrorCode::InvalidRequest, message);
    let metadata = request.metadata.as_ref();
    let admins = request.admins.as_ref();
    let entries = request.quotas.len()
        + metadata.map_or(0, streambus_proto::wire::Array::len)
        + admins.map_or(0, streambus_proto::wire::Array::len);
    if entries > ENTRIES_MAX {
        return Err(invalid(format!(
            "{entries} quotas, admins and entries of metadata are more than a tenant can have"
        )));
    }
    let status = TenantStatus::from_code(request.status);
    if status.is_none() && request.status != -1 {
        return Err(invalid(format!("there is no status {}", request.status)));
    }
    for admin in admins.into_iter().flat_map(|all| all.iter()) {
        check_admin(&request.id, &admin).map_err(invalid)?;
    }
    let quotas = request.quotas.iter();
    Ok(AlterTenant {
        id: request.id.to_string(),
        is_new: request.is_new,
        name: request.name.as_deref().map(str::to_owned),
        status,
        metadata: metadata.map(|all| {
            let notes = all.iter();
            notes.map(|it| (it.key.into(), it.value.into())).collect()
        }),
        admins: admins.map(|all| all.iter().map(Cow::into_owned).collect()),
        quotas: quotas.map(|it| (it.name.into(), it.value)).collect(),
    })
}

/// Refuses a login or a principal in place of a user's name, which would make nobody an admin.
fn check_admin(id: &str, admin: &str) -> Result<(), String> {
    let user = admin.strip_prefix("User:").unwrap_or(admin);
    let own = split(user).filter(|(of, _)| *of == id);
    let own = own.map_or(user, |(_, own)| own);
    if own == admin {
        return Ok(());
    }
    Err(format!(
        "the admin \"{admin:.255}\" must be a user's name within the tenant; write \"{own:.255}\""
    ))
}

/// `DeleteTenant`.
pub(crate) async fn delete_tenant(
    call: &Call,
    request: &DeleteTenantRequest<'_>,
) -> Result<DeleteTenantResponse<'static>, CloseReason> {
    let (error_code, message) = code_and_message(delete(call, request).await);
    Ok(DeleteTenantResponse {
        throttle_time_ms: 0,
        error_code,
        error_message: message.map(Cow::Owned),
    })
}

async fn catch_up(call: &Call) -> Result<(), Refusal> {
    let caught_up = call.catch_up().await;
    caught_up.map_err(|code| Refusal::new(code, NO_CONTROLLER))
}

async fn delete(call: &Call, request: &DeleteTenantRequest<'_>) -> Result<(), Refusal> {
    catch_up(call).await?;
    let id = &*request.id;
    let tenants = call.tenants();
    let created = tenants.get(id).ok_or_else(|| unknown_tenant(id))?.created;
    let step = Command::from(DeleteTenant {
        id: id.to_owned(),
        created,
        force: request.force,
    });
    call.dry_run(&step)?;
    if !request.force {
        check_unused(call, id).await?;
    }
    // Each step removes something, and a tenant that is being deleted gets nothing new.
    while !request.validate_only && tenants.get(id).is_some_and(|it| it.created == created) {
        call.submit(step.clone()).await?;
    }
    Ok(())
}

async fn check_unused(call: &Call, id: &str) -> Result<(), Refusal> {
    match call.tenants().connections(id).await {
        Some(0) => Ok(()),
        Some(count) => Err(Refusal::new(
            ErrorCode::PolicyViolation,
            format!(
                "tenant {id} has {count} connection(s); stop its clients, suspend it, or force the deletion"
            ),
        )),
        None => Err(Refusal::new(
            ErrorCode::RequestTimedOut,
            format!("a node has not said whether tenant {id} has connections; try again"),
        )),
    }
}
