//! Tenants. Only StreamBus serves these calls.

use std::collections::BTreeMap;

use streambus_proto::messages::alter_tenant_request::{TenantNote, TenantQuota};
use streambus_proto::messages::describe_tenants_response::DescribedTenant;
use streambus_proto::messages::{AlterTenantRequest, DeleteTenantRequest, DescribeTenantsRequest};
use streambus_proto::tenant::{Quota, Quotas, TenantStatus};

use super::AsyncClient;
use super::groups::unanswered;
use crate::error::ClientError;

/// A tenant.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TenantDescription {
    /// Its id.
    pub id: String,
    /// What people call it.
    pub name: String,
    /// Whether it is served.
    pub status: TenantStatus,
    /// The operator's notes.
    pub metadata: BTreeMap<String, String>,
    /// Its users who need no ACLs.
    pub admins: Vec<String>,
    /// Its limits.
    pub quotas: Quotas,
}

/// A change of a tenant. What is `None` or not listed stays as it is.
#[derive(Debug, Clone, Default)]
pub struct TenantChange {
    /// Its name.
    pub name: Option<String>,
    /// Active or suspended.
    pub status: Option<TenantStatus>,
    /// All of its metadata.
    pub metadata: Option<BTreeMap<String, String>>,
    /// All of its admins.
    pub admins: Option<Vec<String>>,
    /// Some of its quotas.
    pub quotas: Vec<(Quota, i64)>,
}

impl TenantDescription {
    /// A tenant that has only its id.
    pub fn fresh(id: &str) -> TenantDescription {
        TenantDescription {
            id: id.to_owned(),
            name: id.to_owned(),
            ..TenantDescription::default()
        }
    }

    fn of(tenant: DescribedTenant<'_>) -> TenantDescription {
        let mut quotas = Quotas::default();
        for (quota, value) in Quota::ALL.into_iter().zip(&tenant.quotas) {
            quotas[quota] = value;
        }
        let notes = tenant.metadata.iter();
        TenantDescription {
            id: tenant.id.into(),
            name: tenant.name.into(),
            status: TenantStatus::from_code(tenant.status).unwrap_or(TenantStatus::Suspended),
            metadata: notes.map(|it| (it.key.into(), it.value.into())).collect(),
            admins: tenant.admins.iter().map(String::from).collect(),
            quotas,
        }
    }

    /// The tenant after a change.
    #[must_use]
    pub fn with(mut self, change: TenantChange) -> TenantDescription {
        for (quota, value) in change.quotas {
            self.quotas[quota] = value;
        }
        TenantDescription {
            name: change.name.unwrap_or(self.name),
            status: change.status.unwrap_or(self.status),
            metadata: change.metadata.unwrap_or(self.metadata),
            admins: change.admins.unwrap_or(self.admins),
            ..self
        }
    }
}

impl AsyncClient {
    /// One tenant, or else all in the order of their ids.
    ///
    /// # Errors
    /// `RESOURCE_NOT_FOUND` if no tenant has the id, or another [`ClientError`].
    pub async fn describe_tenants(
        &mut self,
        id: Option<&str>,
    ) -> Result<Vec<TenantDescription>, ClientError> {
        let mut all: Vec<TenantDescription> = Vec::new();
        loop {
            let request = DescribeTenantsRequest {
                id: id.map(Into::into),
                after: all.last().map_or("", |last| &last.id).to_owned().into(),
            };
            let reply = self.call_repeatable(None, &request).await?;
            let answer = reply.read()?;
            ClientError::check(
                "tenants",
                answer.error_code,
                answer.error_message.as_deref(),
            )?;
            all.extend(answer.tenants.iter().map(TenantDescription::of));
            if !answer.has_more {
                return Ok(all);
            }
            if all.last().is_none_or(|last| last.id == request.after) {
                return Err(unanswered(&format!(
                    "the tenants after {:?}",
                    request.after
                )));
            }
        }
    }

    /// Creates a tenant or changes it, or only checks that.
    ///
    /// # Errors
    /// The broker's refusal, or another [`ClientError`].
    pub async fn alter_tenant(
        &mut self,
        id: &str,
        is_new: bool,
        change: &TenantChange,
        validate_only: bool,
    ) -> Result<(), ClientError> {
        let notes = change.metadata.as_ref().map(|all| {
            let notes = all.iter().map(|(key, value)| TenantNote {
                key: key.as_str().into(),
                value: value.as_str().into(),
            });
            notes.collect()
        });
        let quotas = change.quotas.iter().map(|(quota, value)| TenantQuota {
            name: quota.name().into(),
            value: *value,
        });
        let admins = change.admins.as_ref();
        let request = AlterTenantRequest {
            id: id.into(),
            is_new,
            validate_only,
            name: change.name.as_deref().map(Into::into),
            status: change.status.map_or(-1, |status| status as i8),
            metadata: notes,
            admins: admins.map(|all| all.iter().map(|one| one.as_str().into()).collect()),
            quotas: quotas.collect(),
        };
        let reply = self.call(None, &request).await?;
        let answer = reply.read()?;
        ClientError::check("tenant", answer.error_code, answer.error_message.as_deref())
    }

    /// Deletes a tenant, or only checks that. Without `force`, it must have neither topics nor
    /// connections.
    ///
    /// # Errors
    /// The broker's refusal, or another [`ClientError`].
    pub async fn delete_tenant(
        &mut self,
        id: &str,
        force: bool,
        validate_only: bool,
    ) -> Result<(), ClientError> {
        let request = DeleteTenantRequest {
            id: id.into(),
            force,
            validate_only,
        };
        let reply = self.call(None, &request).await?;
        let answer = reply.read()?;
        ClientError::check("tenant", answer.error_code, answer.error_message.as_deref())
    }
}
