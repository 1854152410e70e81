//! Kafka's client quotas, and what a tenant uses of its quotas.

use std::collections::BTreeMap;

use streambus_proto::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use streambus_proto::messages::{
    AlterClientQuotasRequest, DescribeClientQuotasRequest, DescribeTenantUseRequest,
};

use super::AsyncClient;
use crate::error::ClientError;

/// Whom a client quota is for: a name for `user`, for `client-id`, or for both. `None` is the
/// default.
pub type QuotaEntity = BTreeMap<String, Option<String>>;

/// The client quotas of an entity, by Kafka's names.
pub type QuotaValues = BTreeMap<String, f64>;

/// One quota of a tenant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuotaUse {
    /// Its name.
    pub name: String,
    /// -1 if it is unlimited.
    pub limit: i64,
    /// What the tenant uses in the whole cluster.
    pub used: i64,
}

impl QuotaUse {
    /// The use as a part of the limit, to three decimals. `None` if there is no limit.
    #[expect(clippy::cast_precision_loss, reason = "three decimals are shown")]
    pub fn share(&self) -> Option<f64> {
        match self.limit {
            ..0 => None,
            0 => Some(1.0),
            limit => Some((self.used as f64 / limit as f64 * 1_000.0).round() / 1_000.0),
        }
    }
}

/// What a tenant uses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TenantUse {
    /// All its quotas.
    pub quotas: Vec<QuotaUse>,
    /// What it has produced in the last seconds.
    pub bytes_in_per_second: i64,
    /// What it has fetched in the last seconds.
    pub bytes_out_per_second: i64,
    /// The pauses of its connections, since it became active.
    pub throttled_ms: i64,
    /// How often a count was at its limit, since it became active.
    pub refusals: i64,
}

impl AsyncClient {
    /// All client quotas.
    ///
    /// # Errors
    /// [`ClientError::Refused`].
    pub async fn client_quotas(
        &mut self,
    ) -> Result<BTreeMap<QuotaEntity, QuotaValues>, ClientError> {
        let request = DescribeClientQuotasRequest::default();
        let reply = self.call_repeatable(None, &request).await?;
        let answer = reply.read()?;
        let message = answer.error_message.as_deref();
        ClientError::check("list quotas", answer.error_code, message)?;
        let entries = answer.entries.iter().flatten().map(|entry| {
            let names = entry.entity.iter().map(|part| {
                let name = part.entity_name.map(std::borrow::Cow::into_owned);
                (part.entity_type.into_owned(), name)
            });
            let values = entry.values.iter();
            let values = values.map(|one| (one.key.into_owned(), one.value));
            (names.collect(), values.collect())
        });
        Ok(entries.collect())
    }

    /// Sets client quotas of an entity, and removes those without a value. `validate_only` only
    /// checks the changes.
    ///
    /// # Errors
    /// [`ClientError::Refused`].
    pub async fn alter_client_quotas(
        &mut self,
        entity: &QuotaEntity,
        changes: &[(&str, Option<f64>)],
        validate_only: bool,
    ) -> Result<(), ClientError> {
        let names = entity.iter().map(|(kind, name)| EntityData {
            entity_type: kind.as_str().into(),
            entity_name: name.as_deref().map(Into::into),
        });
        let ops = changes.iter().map(|(key, value)| OpData {
            key: (*key).into(),
            value: value.unwrap_or_default(),
            remove: value.is_none(),
        });
        let entry = EntryData {
            entity: names.collect(),
            ops: ops.collect(),
        };
        let request = AlterClientQuotasRequest {
            entries: vec![entry].into(),
            validate_only,
        };
        let reply = self.call_repeatable(None, &request).await?;
        for result in &reply.read()?.entries {
            let message = result.error_message.as_deref();
            ClientError::check("change quotas", result.error_code, message)?;
        }
        Ok(())
    }

    /// What a tenant uses of each quota, in the whole cluster.
    ///
    /// # Errors
    /// [`ClientError::Refused`].
    pub async fn tenant_use(&mut self, tenant: &str) -> Result<TenantUse, ClientError> {
        let request = DescribeTenantUseRequest {
            tenant_id: tenant.into(),
        };
        patiently!(self, |client| {
            let reply = client.call(None, &request).await?;
            let answer = reply.read()?;
            let message = answer.error_message.as_deref();
            ClientError::check(format!("tenant {tenant:?}"), answer.error_code, message)?;
            let quotas = answer.quotas.iter().map(|quota| QuotaUse {
                name: quota.name.into_owned(),
                limit: quota.limit,
                used: quota.used,
            });
            Ok(TenantUse {
                quotas: quotas.collect(),
                bytes_in_per_second: answer.bytes_in_per_second,
                bytes_out_per_second: answer.bytes_out_per_second,
                throttled_ms: answer.throttled_ms,
                refusals: answer.refusals,
            })
        })
    }
}
