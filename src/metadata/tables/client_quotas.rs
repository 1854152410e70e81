//! Kafka's quotas for users and client ids.

use rkyv::{Archive, Deserialize, Serialize};
use streambus_proto::error_code::ErrorCode;

use crate::{Change, Decide, Image, NodeFile, Record, Refusal};

/// The maximum number of entities with quotas. Each core holds all of them.
pub const CLIENT_QUOTAS_MAX: usize = 100_000;

/// Kafka's names of the quotas, in the order of [`ClientQuota::values`].
pub const CLIENT_QUOTA_KEYS: [&str; 4] = [
    "producer_byte_rate",
    "consumer_byte_rate",
    "request_percentage",
    "controller_mutation_rate",
];

/// How an entity names the user, or the client id.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Archive, Serialize, Deserialize)]
pub enum EntityName {
    /// The entity has no such part.
    Absent,
    /// Kafka's `<default>`: any name that has no quota of its own.
    Default,
    /// Exactly this name.
    Exact(String),
}

/// Whom a quota is for. At least one name is not absent.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Archive, Serialize, Deserialize)]
pub struct ClientEntity {
    /// The user.
    pub user: EntityName,
    /// The client id.
    pub client_id: EntityName,
}

crate::plain!(ClientEntity);

/// The quotas of an entity.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct ClientQuota {
    /// The bits of an `f64` above zero for each of [`CLIENT_QUOTA_KEYS`]. At least one is set.
    pub values: [Option<u64>; 4],
}

impl Record for ClientQuota {
    type Key = ClientEntity;
}

impl ClientQuota {
    /// The quota with this position in [`CLIENT_QUOTA_KEYS`].
    pub fn value(&self, key: usize) -> Option<f64> {
        self.values[key].map(f64::from_bits)
    }
}

/// Changes the quotas of one entity. An entity without quotas is removed.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct AlterClientQuota {
    /// The entity.
    pub entity: ClientEntity,
    /// The quotas that get a new value.
    pub set: ClientQuota,
    /// The quotas that are removed, in the order of [`CLIENT_QUOTA_KEYS`].
    pub removed: [bool; 4],
}

impl Decide for AlterClientQuota {
    const MAY_REPEAT: bool = false;

    fn decide(&self, image: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        let table = image.table::<ClientQuota>();
        let before = table.get(&self.entity);
        let mut quota = before.cloned().unwrap_or_default();
        let edits = self.set.values.into_iter().zip(self.removed);
        for (value, (set, is_removed)) in quota.values.iter_mut().zip(edits) {
            if is_removed {
                *value = None;
            } else if set.is_some() {
                *value = set;
            }
        }
        if quota == ClientQuota::default() {
            let removal = before.map(|_| Change::remove::<ClientQuota>(self.entity.clone()));
            return Ok(Vec::from_iter(removal));
        }
        if before.is_none() && table.len() >= CLIENT_QUOTAS_MAX {
            let message = format!(
                "{CLIENT_QUOTAS_MAX} users and client ids have quotas, which is the most; delete some, or use a default"
            );
            return Err(Refusal::new(ErrorCode::PolicyViolation, message));
        }
        Ok(vec![Change::put(self.entity.clone(), quota)])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Edit;
    use crate::derived::Golden;

    impl Golden for AlterClientQuota {
        const BYTES: &'static [u8] = b"<\x00:\x00\x00\x00\x02a\xff\xff\xff\xff\xff\xff\xff\x01\x00\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x90@\x00\x00\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\xe0?\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00";

        fn sample() -> Self {
            AlterClientQuota {
                entity: ClientEntity {
                    user: EntityName::Exact("a".to_owned()),
                    client_id: EntityName::Default,
                },
                set: ClientQuota {
                    values: [
                        Some(1_024_f64.to_bits()),
                        None,
                        Some(0.5_f64.to_bits()),
                        None,
                    ],
                },
                removed: [false, true, false, false],
            }
        }
    }

    impl Golden for Edit<ClientQuota> {
        const BYTES: &'static [u8] = b"\xa0\x007\x00\x00\x00\x02a\xff\xff\xff\xff\xff\xff\xff\x01\x00\x00\x00\x00\x00\x00\x00\x00\x01\x01\x00\x00\x00\x00\x00\x00\x90@\x00\x00\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\xe0?\x00\x00\x00\x00\x00\x00\x00\x00\x00";

        fn sample() -> Self {
            let AlterClientQuota { entity, set, .. } = AlterClientQuota::sample();
            let key = entity;
            let record = Some(set);
            Edit { key, record }
        }
    }
}
