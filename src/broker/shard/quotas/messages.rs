//! The messages between accounts and their homes, within a node and between nodes.

use std::net::IpAddr;

use rkyv::{Archive, Deserialize, Serialize};

/// The owner of a quota: a tenant, or the clients that share a client quota.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Archive, Serialize, Deserialize)]
pub struct QuotaOwner {
    /// The tenant's id. Empty for the default tenant.
    pub tenant: String,
    /// The user, if the quota names one.
    pub user: Option<String>,
    /// The client id, if the quota names one.
    pub client_id: Option<String>,
}

impl QuotaOwner {
    /// A whole tenant.
    pub fn of_tenant(id: &str) -> QuotaOwner {
        QuotaOwner {
            tenant: id.to_owned(),
            user: None,
            client_id: None,
        }
    }

    /// The owner for an IP address. Each new connection from the address counts as a request. Its
    /// tenant id, `(ip)`, is one that no tenant can have.
    pub fn of_address(address: IpAddr) -> QuotaOwner {
        QuotaOwner {
            client_id: Some(address.to_canonical().to_string()),
            ..QuotaOwner::of_tenant("(ip)")
        }
    }

    /// The tenant's id, if this is a whole tenant.
    pub fn as_tenant(&self) -> Option<&str> {
        (self.user.is_none() && self.client_id.is_none()).then_some(&self.tenant)
    }
}

/// A [`Spending`](streambus_rules::quota::Spending), with the number of its rate.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub(super) struct RateReport {
    pub(super) rate: u8,
    pub(super) limit: Option<u64>,
    pub(super) spent: u64,
    pub(super) demand_ppm: u32,
}

/// What one core has spent since its last report, and what it holds now.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub(super) struct AccountReport {
    pub(super) owner: QuotaOwner,
    pub(super) rates: Vec<RateReport>,
    pub(super) counts: [u64; 5],
    pub(super) producers: Vec<u64>,
    /// One of `producers` that waits to be admitted.
    pub(super) new_producer: Option<u64>,
    pub(super) throttled_ms: u64,
    pub(super) refusals: u64,
}

/// A [`QuotaGrant`](streambus_rules::quota::QuotaGrant), with the number of its rate.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub(super) struct RateGrant {
    pub(super) rate: u8,
    pub(super) share_ppm: u32,
    pub(super) balance_milli: i64,
}

/// The answer to an [`AccountReport`].
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub(super) struct AccountGrant {
    pub(super) rates: Vec<RateGrant>,
    /// What the cluster holds besides what was reported.
    pub(super) others: [u64; 5],
    /// Whether another core has the new producer too.
    pub(super) knows_producer: bool,
}

/// What a tenant uses in the whole cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct ClusterUse {
    /// By [`Rate`](streambus_rules::quota::Rate).
    pub per_second: [u64; 6],
    /// By [`Count`](streambus_rules::quota::Count).
    pub counts: [u64; 5],
    /// The total time for which the tenant's connections were throttled.
    pub throttled_ms: u64,
    /// How often a client was refused because a count was at its limit.
    pub refusals: u64,
}

/// Sends reports to the core that is the home of their owners.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct ExchangeQuotas {
    /// The node and the core that report.
    pub(super) from: (u16, u16),
    pub(super) reports: Vec<AccountReport>,
    /// A tenant whose [`ClusterUse`] the answer should have.
    pub(super) describe: Option<String>,
}

/// The answer to [`ExchangeQuotas`].
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct QuotaGrants {
    /// One for each report. `None` if the home has no room for its owner.
    pub(super) grants: Vec<Option<AccountGrant>>,
    pub(super) described: Option<ClusterUse>,
}

#[cfg(test)]
mod tests {
    use streambus_metadata::derived::Golden;

    use super::*;

    impl Golden for ExchangeQuotas {
        const BYTES: &'static [u8] = b"<\x00\x9e\x00\x00\x00\x01\x01\x02\x00\x00\x00\x00\x00\x00\x00\x03\x00\x00\x00\x00\x00\x00\x00\x04\x00\x00\x00\n\x00\x00\x00\x00\x00\x00\x00a\xff\xff\xff\xff\xff\xff\xff\x01u\xff\xff\xff\xff\xff\xff\xff\x01c\xff\xff\xff\xff\xff\xff\xff\xc8\xff\xff\xff\x01\x00\x00\x00\x05\x00\x00\x00\x00\x00\x00\x00\x06\x00\x00\x00\x00\x00\x00\x00\x07\x00\x00\x00\x00\x00\x00\x00\x08\x00\x00\x00\x00\x00\x00\x00\t\x00\x00\x00\x00\x00\x00\x00\xae\xff\xff\xff\x01\x00\x00\x00\x01\n\x00\x00\x00\x00\x00\x00\x00\x0b\x00\x00\x00\x00\x00\x00\x00\x0c\x00\x00\x00\x00\x00\x00\x00\r\x00\x0e\x00\x91\xff\xff\xff\x01\x00\x00\x00\x01b\xff\xff\xff\xff\xff\xff\xff";

        fn sample() -> Self {
            let report = AccountReport {
                owner: QuotaOwner {
                    tenant: "a".to_owned(),
                    user: Some("u".to_owned()),
                    client_id: Some("c".to_owned()),
                },
                rates: vec![RateReport {
                    rate: 1,
                    limit: Some(2),
                    spent: 3,
                    demand_ppm: 4,
                }],
                counts: [5, 6, 7, 8, 9],
                producers: vec![10],
                new_producer: Some(10),
                throttled_ms: 11,
                refusals: 12,
            };
            ExchangeQuotas {
                from: (13, 14),
                reports: vec![report],
                describe: Some("b".to_owned()),
            }
        }
    }

    impl Golden for QuotaGrants {
        const BYTES: &'static [u8] = b"\x01\x02\x00\x00\x00\xfd\xff\xff\xff\xff\xff\xff\xff\x01\xf2\xff\xff\xff\x01\x00\x00\x00\x04\x00\x00\x00\x00\x00\x00\x00\x05\x00\x00\x00\x00\x00\x00\x00\x06\x00\x00\x00\x00\x00\x00\x00\x07\x00\x00\x00\x00\x00\x00\x00\x08\x00\x00\x00\x00\x00\x00\x00\x01\xce\xff\xff\xff\x01\x00\x00\x00\x01\x01\x00\x00\x00\x00\x00\x00\x00\x02\x00\x00\x00\x00\x00\x00\x00\x03\x00\x00\x00\x00\x00\x00\x00\x04\x00\x00\x00\x00\x00\x00\x00\x05\x00\x00\x00\x00\x00\x00\x00\x06\x00\x00\x00\x00\x00\x00\x00\x07\x00\x00\x00\x00\x00\x00\x00\x08\x00\x00\x00\x00\x00\x00\x00\t\x00\x00\x00\x00\x00\x00\x00\n\x00\x00\x00\x00\x00\x00\x00\x0b\x00\x00\x00\x00\x00\x00\x00\x0c\x00\x00\x00\x00\x00\x00\x00\r\x00\x00\x00\x00\x00\x00\x00";

        fn sample() -> Self {
            let grant = AccountGrant {
                rates: vec![RateGrant {
                    rate: 1,
                    share_ppm: 2,
                    balance_milli: -3,
                }],
                others: [4, 5, 6, 7, 8],
                knows_producer: true,
            };
            let described = ClusterUse {
                per_second: [1, 2, 3, 4, 5, 6],
                counts: [7, 8, 9, 10, 11],
                throttled_ms: 12,
                refusals: 13,
            };
            QuotaGrants {
                grants: vec![Some(grant)],
                described: Some(described),
            }
        }
    }
}
