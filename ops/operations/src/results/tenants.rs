//! Tenants, their quotas and their use.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use streambus_client::blocking::{TenantDescription, TenantUse};
use streambus_proto::tenant::{Quota, Quotas};
use utoipa::ToSchema;

macro_rules! quotas {
    ($($(#[$($doc:tt)*])* $field:ident $quota:ident;)*) => {
        /// The limits for the whole cluster. -1 is unlimited. An answer has all of them.
        #[derive(Default, Serialize, Deserialize, ToSchema)]
        #[serde(deny_unknown_fields)]
        pub struct TenantQuotas {
            $($(#[$($doc)*])* #[schema(minimum = -1)] $field: Option<i64>,)*
        }

        impl TenantQuotas {
            fn of(quotas: &Quotas) -> TenantQuotas {
                TenantQuotas {
                    $($field: Some(quotas[Quota::$quota]),)*
                }
            }

            /// Those that a request names.
            pub fn given(&self) -> Vec<(Quota, i64)> {
                let all = [$((Quota::$quota, self.$field),)*].into_iter();
                all.filter_map(|(quota, value)| Some((quota, value?))).collect()
            }
        }
    };
}

quotas! {
    /// For produce and for fetch, each.
    bytes_per_second BytesPerSecond;
    /// Produced records.
    records_per_second RecordsPerSecond;
    requests_per_second RequestsPerSecond;
    /// Of one replica of all partitions.
    stored_bytes StoredBytes;
    connections Connections;
    topics Topics;
    partitions Partitions;
    producers Producers;
    consumers Consumers;
    groups Groups;
    /// The longest retention of a topic.
    retention_ms RetentionMs;
}

/// A tenant with its quotas.
#[derive(Serialize, ToSchema)]
pub struct Tenant {
    /// Only in the answer to a change.
    #[serde(skip_serializing_if = "Option::is_none")]
    dry_run: Option<bool>,
    id: String,
    name: String,
    /// `active`, `suspended`, or `deleting` if a deletion has begun.
    status: &'static str,
    metadata: BTreeMap<String, String>,
    /// Its users who need no ACLs within it.
    admins: Vec<String>,
    quotas: TenantQuotas,
}

impl Tenant {
    /// The result for what an operation has found.
    pub fn of(tenant: TenantDescription, dry_run: Option<bool>) -> Tenant {
        Tenant {
            dry_run,
            id: tenant.id,
            name: tenant.name,
            status: tenant.status.as_str(),
            metadata: tenant.metadata,
            admins: tenant.admins,
            quotas: TenantQuotas::of(&tenant.quotas),
        }
    }
}

/// What a tenant uses in the whole cluster.
#[derive(Serialize, ToSchema)]
pub struct TenantStats {
    id: String,
    /// Each quota, by its name. Rates are averages of the last seconds.
    quotas: BTreeMap<String, QuotaStats>,
    bytes_in_per_second: i64,
    bytes_out_per_second: i64,
    /// The pauses of its connections. This and `refusals` begin again when another node counts.
    throttled_ms: i64,
    /// Refusals for stored bytes, connections, producers, consumers and groups.
    refusals: i64,
}

#[derive(Serialize, ToSchema)]
struct QuotaStats {
    /// -1 is unlimited.
    limit: i64,
    /// For `bytes_per_second`, the larger of the two directions.
    used: i64,
    /// `used` divided by `limit`, which may exceed 1. Null without a limit.
    share: Option<f64>,
}

impl TenantStats {
    /// The result for what an operation has found.
    pub fn of(id: String, used: TenantUse) -> TenantStats {
        let quotas = used.quotas.into_iter().map(|quota| {
            let stats = QuotaStats {
                limit: quota.limit,
                used: quota.used,
                share: quota.share(),
            };
            (quota.name, stats)
        });
        TenantStats {
            id,
            quotas: quotas.collect(),
            bytes_in_per_second: used.bytes_in_per_second,
            bytes_out_per_second: used.bytes_out_per_second,
            throttled_ms: used.throttled_ms,
            refusals: used.refusals,
        }
    }
}
