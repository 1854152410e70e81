//! Kafka's quotas for users, client ids and IP addresses.

use std::net::IpAddr;

use streambus_client::blocking::{Client, QuotaEntity};
use streambus_proto::acl::USER_PREFIX;

use crate::{ErrorKind, Hint, Result};

/// Kafka's names of the quotas. The last is the one of an IP address.
pub const KEYS: [&str; 5] = [
    "producer_byte_rate",
    "consumer_byte_rate",
    "request_percentage",
    "controller_mutation_rate",
    "connection_creation_rate",
];

/// The longest name that Kafka's protocol carries.
const NAME_BYTES_MAX: usize = i16::MAX as usize;

/// Whom quotas are for: a user, a client id, both together, or an IP address.
#[derive(Debug)]
pub struct QuotaHolder {
    /// `TENANT/NAME` for a user of a tenant.
    pub user: Option<String>,
    /// Each user without quotas of its own.
    pub default_user: bool,
    /// The client id.
    pub client_id: Option<String>,
    /// Each client id without quotas of its own.
    pub default_client_id: bool,
    /// The IP address.
    pub ip: Option<String>,
    /// Each address without a quota of its own.
    pub default_ip: bool,
}

impl QuotaHolder {
    /// Its form in Kafka's protocol.
    pub fn entity(self) -> Result<QuotaEntity> {
        // The broker lists an address in one spelling.
        let ip = self.ip.map(|text| {
            text.parse::<IpAddr>()
                .map_or(text, |it| it.to_canonical().to_string())
        });
        let mut entity = QuotaEntity::new();
        let wrong = ErrorKind::Invalid;
        for (kind, name, is_default) in [
            ("user", self.user, self.default_user),
            ("client-id", self.client_id, self.default_client_id),
            ("ip", ip, self.default_ip),
        ] {
            if name.is_some() && is_default {
                return Err(wrong.because(format!("name a {kind} or the default {kind}, not both")));
            }
            if name
                .as_ref()
                .is_some_and(|name| name.len() > NAME_BYTES_MAX)
            {
                return Err(wrong.because(format!("the {kind} has over {NAME_BYTES_MAX} bytes")));
            }
            if name.is_some() || is_default {
                entity.insert(kind.to_owned(), name);
            }
        }
        if entity.is_empty() {
            return Err(wrong
                .because("the quotas are for nobody")
                .hinting(Hint::NameHolder));
        }
        Ok(entity)
    }
}

/// Sets some quotas, and removes those without a value. The others stay.
pub fn set(
    client: &mut Client,
    entity: &QuotaEntity,
    changes: &[(&str, Option<f64>)],
    dry_run: bool,
) -> Result<()> {
    let known = KEYS.join(", ");
    let wrong = ErrorKind::Invalid;
    if changes.is_empty() {
        return Err(wrong.because(format!("name at least one of {known}")));
    }
    let user = entity.get("user").and_then(Option::as_deref);
    // Such quotas can still be removed.
    if let Some(name) = user.and_then(|it| it.strip_prefix(USER_PREFIX))
        && changes.iter().any(|(_, value)| value.is_some())
    {
        return Err(wrong.because(format!(
            "this would not limit the user {name:?}; leave out {USER_PREFIX:?}"
        )));
    }
    for (key, value) in changes {
        if !KEYS.contains(key) {
            return Err(wrong.because(format!("there is no quota {key:?}; there are {known}")));
        }
        if let Some(value) = value.filter(|it| !(it.is_finite() && *it > 0.0)) {
            return Err(wrong.because(format!("{key}={value} is refused: it must be above 0")));
        }
    }
    Ok(client.alter_client_quotas(entity, changes, dry_run)?)
}

/// Removes all quotas of an entity that has some.
pub fn delete(client: &mut Client, entity: &QuotaEntity, dry_run: bool) -> Result<()> {
    let Some(values) = client.client_quotas()?.remove(entity) else {
        return Err(ErrorKind::NotFound
            .because("there are no such quotas")
            .hinting(Hint::ListQuotas));
    };
    let changes: Vec<_> = values.keys().map(|key| (&**key, None)).collect();
    set(client, entity, &changes, dry_run)
}
