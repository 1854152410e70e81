//! Users and the quotas of clients.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use streambus_auth::scram::Hash;
use streambus_client::blocking::{QuotaEntity, QuotaValues, UserDescription};
use streambus_proto::inserted::Inserted;
use utoipa::ToSchema;

/// A variant of SCRAM.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize, ToSchema)]
pub enum Mechanism {
    /// With SHA-256.
    #[serde(rename = "SCRAM-SHA-256")]
    Sha256,
    /// With SHA-512.
    #[serde(rename = "SCRAM-SHA-512")]
    Sha512,
}

impl Mechanism {
    /// The result for what an operation has found.
    pub fn of(hash: Hash) -> Mechanism {
        match hash {
            Hash::Sha256 => Mechanism::Sha256,
            Hash::Sha512 => Mechanism::Sha512,
        }
    }
}

/// A user with a password.
#[derive(Serialize, ToSchema)]
pub struct User {
    /// Only in the answer to a change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dry_run: Option<bool>,
    /// The user's name.
    pub name: String,
    credentials: Vec<Credential>,
}

#[derive(Serialize, ToSchema)]
struct Credential {
    mechanism: Mechanism,
    iterations: u32,
}

impl User {
    /// The result for what an operation has found.
    pub fn of(user: UserDescription) -> User {
        let credentials = user
            .credentials
            .iter()
            .map(|(hash, iterations)| Credential {
                mechanism: Mechanism::of(*hash),
                iterations: *iterations,
            });
        User {
            dry_run: None,
            credentials: credentials.collect(),
            name: user.name,
        }
    }
}

/// A name, or null for the default.
#[derive(Debug, Serialize, ToSchema)]
pub struct EntityName(Option<String>);

impl EntityName {
    /// The names in an entity, by their kinds.
    pub fn all(entity: QuotaEntity) -> BTreeMap<String, EntityName> {
        entity
            .into_iter()
            .map(|(kind, name)| (kind, EntityName(name)))
            .inserted()
    }
}

/// The quotas of a user, a client id or an address.
#[derive(Serialize, ToSchema)]
pub struct ClientQuotas {
    /// Whom they are for: `user`, `client-id`, both, or `ip`.
    pub entity: BTreeMap<String, EntityName>,
    /// By Kafka's names.
    quotas: BTreeMap<String, f64>,
}

impl ClientQuotas {
    /// The result for what an operation has found.
    pub fn of((entity, quotas): (QuotaEntity, QuotaValues)) -> ClientQuotas {
        ClientQuotas {
            entity: EntityName::all(entity),
            quotas,
        }
    }
}
