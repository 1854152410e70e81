//! Kafka's quota of new connections from an IP address (KIP-612).

use std::fmt::Display;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_proto::error_code::ErrorCode;

use super::client_quotas::CLIENT_QUOTAS_MAX;
use crate::{Change, Decide, Image, NodeFile, Record, Refusal};

/// Kafka's name of the quota.
pub const ADDRESS_QUOTA_KEY: &str = "connection_creation_rate";

/// The quota of an IP address. The key is the canonical text of the address, or `None` for the
/// default of all other addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct AddressQuota {
    /// The rate of new connections. Above zero.
    pub connections_per_second: u32,
}

impl Record for AddressQuota {
    type Key = Option<String>;
}

impl AddressQuota {
    /// The quota that applies to an address.
    pub fn of(image: &Image, canonical: impl Display) -> Option<AddressQuota> {
        let table = image.table::<Self>();
        if table.is_empty() {
            // The common case needs no text of the address.
            return None;
        }
        let own = table.get(&Some(canonical.to_string()));
        own.or(table.get(&None)).copied()
    }
}

/// Sets or removes the quota of an address.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct AlterAddressQuota {
    /// The key of the record.
    pub address: Option<String>,
    /// The new quota. `None` removes the quota.
    pub quota: Option<AddressQuota>,
}

impl Decide for AlterAddressQuota {
    const MAY_REPEAT: bool = false;

    fn decide(&self, image: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        let table = image.table::<AddressQuota>();
        let address = self.address.clone();
        match (table.contains_key(&address), self.quota) {
            (false, None) => Ok(Vec::new()),
            (true, None) => Ok(vec![Change::remove::<AddressQuota>(address)]),
            (false, Some(_)) if table.len() >= CLIENT_QUOTAS_MAX => {
                let message = format!(
                    "{CLIENT_QUOTAS_MAX} addresses have quotas, which is the most; delete some, or use the default"
                );
                Err(Refusal::new(ErrorCode::PolicyViolation, message))
            }
            (_, Some(quota)) => Ok(vec![Change::put(address, quota)]),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Edit;
    use crate::derived::Golden;

    impl Golden for AlterAddressQuota {
        const BYTES: &'static [u8] = b"=\0\x0e\0\0\0\x01::1\xff\xff\xff\xff\xff\x01\x05\0\0\0";

        fn sample() -> Self {
            AlterAddressQuota {
                address: Some("::1".to_owned()),
                quota: Some(AddressQuota {
                    connections_per_second: 5,
                }),
            }
        }
    }

    impl Golden for Edit<AddressQuota> {
        const BYTES: &'static [u8] = b"\xa1\0\x0e\0\0\0\x01::1\xff\xff\xff\xff\xff\x01\x05\0\0\0";

        fn sample() -> Self {
            let AlterAddressQuota {
                address: key,
                quota: record,
            } = AlterAddressQuota::sample();
            Edit { key, record }
        }
    }
}
