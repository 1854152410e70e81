//! `DescribeClientQuotas`, `AlterClientQuotas` and `DescribeTenantUse`.

mod addresses;

use std::borrow::Cow;
use std::ops::Bound;

use streambus_broker_kafka::call::Call;
use streambus_broker_kafka::close_reason::CloseReason;
use streambus_broker_kafka::host::Host;
use streambus_broker_kafka::request_memory::Steps;
use streambus_metadata::commands::AlterClientQuota;
use streambus_metadata::tables::ClientQuota;
use streambus_metadata::tables::client_quotas::{CLIENT_QUOTA_KEYS, ClientEntity, EntityName};
use streambus_metadata::{Command, Refusal};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::describe_tenant_use_response::QuotaUse;
use streambus_proto::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, DescribeClientQuotasRequest,
    DescribeClientQuotasResponse, DescribeTenantUseRequest, DescribeTenantUseResponse, Message,
    alter_client_quotas_request as asked, alter_client_quotas_response as altered,
    describe_client_quotas_response as described,
};
use streambus_proto::tenant::UNLIMITED;
use streambus_proto::wire::ArrayBuilder;
use streambus_rules::quota::Rate;

use super::admin::{STEPS_OF_A_COMMAND, carry_out, duplicates, shown};
use super::topics::code_and_message;

/// Kafka's types of entities.
const ENTITY_TYPES: [&str; 3] = ["user", "client-id", addresses::ENTITY_TYPE];
/// The longest name of each type: a user within a tenant, and what a connection keeps of its id.
const NAME_BYTES_MAX: [usize; 2] = [512, 255];
/// The quotas before this place in [`CLIENT_QUOTA_KEYS`] are whole numbers.
const FRACTIONS_FROM: usize = 2;

fn invalid(message: impl Into<String>) -> Refusal {
    Refusal::new(ErrorCode::InvalidRequest, message.into())
}

/// What a filter asks of one type of entity.
enum NameFilter {
    Unnamed,
    Is(EntityName),
    Present,
}

/// The filter for each of [`ENTITY_TYPES`].
fn filters(request: &DescribeClientQuotasRequest<'_>) -> Result<[NameFilter; 3], Refusal> {
    let mut filters = ENTITY_TYPES.map(|_| NameFilter::Unnamed);
    for component in &request.components {
        let kind = &*component.entity_type;
        if kind.is_empty() {
            return Err(invalid("Invalid empty entity type."));
        }
        let Some(at) = ENTITY_TYPES.iter().position(|known| *known == kind) else {
            let message = format!("Unsupported entity type {}", shown(kind));
            return Err(Refusal::new(ErrorCode::UnsupportedVersion, message));
        };
        let filter = match (component.match_type, component.r#match.as_deref()) {
            (0, Some(name)) if kind == addresses::ENTITY_TYPE => {
                let stored = addresses::canonical(name).unwrap_or_default();
                NameFilter::Is(EntityName::Exact(stored))
            }
            (0, Some(name)) => NameFilter::Is(EntityName::Exact(name.to_owned())),
            (1, None) => NameFilter::Is(EntityName::Default),
            (2, None) => NameFilter::Present,
            (other, _) => {
                return Err(invalid(format!(
                    "match type {other} does not fit: 0 needs a name, and 1 and 2 take none"
                )));
            }
        };
        if !matches!(
            std::mem::replace(&mut filters[at], filter),
            NameFilter::Unnamed
        ) {
            return Err(invalid(format!(
                "Entity type {kind} cannot appear more than once in the filter."
            )));
        }
    }
    if request.components.len() > 1 && !matches!(filters[2], NameFilter::Unnamed) {
        return Err(invalid(
            "an ip cannot be combined with a user or a client-id",
        ));
    }
    Ok(filters)
}

fn entry_of(entity: &ClientEntity, quota: &ClientQuota) -> described::EntryData<'static> {
    let names = ENTITY_TYPES
        .into_iter()
        .zip([&entity.user, &entity.client_id]);
    let names = names.filter_map(|(kind, name)| {
        let entity_name = match name {
            EntityName::Absent => return None,
            EntityName::Default => None,
            EntityName::Exact(name) => Some(name.clone().into()),
        };
        Some(described::EntityData {
            entity_type: kind.into(),
            entity_name,
        })
    });
    let keys = CLIENT_QUOTA_KEYS.into_iter().enumerate();
    let values = keys.filter_map(|(at, key)| {
        Some(described::ValueData {
            key: key.into(),
            value: quota.value(at)?,
        })
    });
    described::EntryData {
        entity: names.collect(),
        values: values.collect(),
    }
}

/// `DescribeClientQuotas`. A strict filter finds no entity with a type that it does not name.
pub(crate) async fn describe_client_quotas(
    call: &Call<impl Host>,
    request: &DescribeClientQuotasRequest<'_>,
) -> Result<DescribeClientQuotasResponse<'static>, CloseReason> {
    let filters = match filters(request) {
        Ok(filters) => filters,
        Err(refusal) => {
            return Ok(DescribeClientQuotasResponse {
                error_code: refusal.code.into(),
                error_message: Some(refusal.message.into()),
                entries: None,
                ..DescribeClientQuotasResponse::default()
            });
        }
    };
    let fits = |(filter, name): (&NameFilter, &EntityName)| match filter {
        NameFilter::Unnamed => !request.strict || *name == EntityName::Absent,
        NameFilter::Is(wanted) => wanted == name,
        NameFilter::Present => *name != EntityName::Absent,
    };
    let mut entries = ArrayBuilder::new(call.version, DescribeClientQuotasResponse::FLEXIBLE_FROM);
    let mut last = None;
    let mut steps = Steps::default();
    while let Some((entity, quota)) = call.next_client_quota(last.as_ref()) {
        steps.next().await;
        let names = [&entity.user, &entity.client_id, &EntityName::Absent];
        if filters.iter().zip(names).all(fits) {
            entries.push(entry_of(&entity, &quota))?;
        }
        last = Some(entity);
    }
    let mut after = Bound::Unbounded;
    while let Some((address, quota)) = call.next_address_quota(after) {
        steps.next().await;
        let name = address
            .clone()
            .map_or(EntityName::Default, EntityName::Exact);
        let names = [&EntityName::Absent, &EntityName::Absent, &name];
        if filters.iter().zip(names).all(fits) {
            entries.push(addresses::entry_of(address.clone(), quota))?;
        }
        after = Bound::Excluded(address);
    }
    Ok(DescribeClientQuotasResponse {
        error_message: Some("".into()),
        entries: Some(entries.finish()),
        ..DescribeClientQuotasResponse::default()
    })
}

/// Whom an entry of a request is about.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum QuotaEntity {
    Client(ClientEntity),
    Address(Option<String>),
}

fn entity_of(entry: &asked::EntryData<'_>) -> Result<QuotaEntity, Refusal> {
    let mut names = [EntityName::Absent, EntityName::Absent];
    for part in &entry.entity {
        let kind = &*part.entity_type;
        if kind == addresses::ENTITY_TYPE && entry.entity.len() == 1 {
            let address = part.entity_name.as_deref().map(addresses::canonical);
            return address.transpose().map(QuotaEntity::Address);
        }
        let Some(at) = ENTITY_TYPES[..2].iter().position(|known| *known == kind) else {
            return Err(invalid(format!(
                "the type \"{}\" is refused here; name a user, a client-id, both, or an ip alone",
                shown(kind)
            )));
        };
        let name = match part.entity_name.as_deref() {
            None => EntityName::Default,
            Some(name) if (1..=NAME_BYTES_MAX[at]).contains(&name.len()) => {
                EntityName::Exact(name.to_owned())
            }
            Some(name) => {
                let bytes = name.len();
                let most = NAME_BYTES_MAX[at];
                return Err(invalid(format!(
                    "the name of a {kind} has {bytes} bytes; use 1 to {most}"
                )));
            }
        };
        if std::mem::replace(&mut names[at], name) != EntityName::Absent {
            return Err(invalid(format!("the entity names its {kind} twice")));
        }
    }
    match names {
        [EntityName::Absent, EntityName::Absent] => {
            Err(invalid("Invalid empty client quota entity"))
        }
        [user, client_id] => Ok(QuotaEntity::Client(ClientEntity { user, client_id })),
    }
}

fn command_of(entity: ClientEntity, entry: &asked::EntryData<'_>) -> Result<Command, Refusal> {
    let mut set = ClientQuota::default();
    let mut removed = [false; 4];
    for op in &entry.ops {
        let key = &*op.key;
        let value = op.value;
        let Some(at) = CLIENT_QUOTA_KEYS.iter().position(|known| *known == key) else {
            return Err(invalid(format!(
                "Invalid configuration key {}; use one of {}",
                shown(key),
                CLIENT_QUOTA_KEYS.join(", ")
            )));
        };
        if removed[at] || set.values[at].is_some() {
            return Err(invalid(format!("Duplicate quota key {key}")));
        } else if op.remove {
            removed[at] = true;
        } else if !value.is_finite() || value <= 0.0 {
            return Err(invalid(format!(
                "Quota {key} must be greater than 0, not {value}; delete it to have no limit"
            )));
        } else if at < FRACTIONS_FROM && value.fract() > 0.0 {
            return Err(invalid(format!("{key} cannot be a fractional value.")));
        } else {
            set.values[at] = Some(value.to_bits());
        }
    }
    Ok(Command::from(AlterClientQuota {
        entity,
        set,
        removed,
    }))
}

/// `AlterClientQuotas`. The changes of one entity succeed or fail together.
pub(crate) async fn alter_client_quotas<'a>(
    call: &Call<impl Host>,
    request: &AlterClientQuotasRequest<'a>,
) -> Result<AlterClientQuotasResponse<'a>, CloseReason> {
    let twice = duplicates(request.entries.iter().map(|it| entity_of(&it).ok())).await;
    let mut judged = Vec::new();
    let mut steps = Steps::default();
    for entry in &request.entries {
        steps.take(STEPS_OF_A_COMMAND).await;
        let command = entity_of(&entry).and_then(|entity| {
            if twice.contains(&Some(entity.clone())) {
                return Err(invalid("the request names this entity twice"));
            }
            let command = match entity {
                QuotaEntity::Client(entity) => command_of(entity, &entry)?,
                QuotaEntity::Address(address) => addresses::command_of(address, &entry)?,
            };
            if request.validate_only {
                return call.dry_run(&command).map(|_| None);
            }
            Ok(Some(command))
        });
        judged.push((entry.entity, command));
    }
    let encoding = (call.version, AlterClientQuotasResponse::FLEXIBLE_FROM);
    let mut entries = ArrayBuilder::new(encoding.0, encoding.1);
    for (entity, outcome) in carry_out(call, judged).await {
        steps.next().await;
        let (error_code, message) = code_and_message(outcome);
        let entity = entity.iter().map(|part| altered::EntityData {
            entity_type: part.entity_type,
            entity_name: part.entity_name,
        });
        let entry = altered::EntryData {
            error_code,
            error_message: message.map(Cow::Owned),
            entity: steps.array(encoding, entity).await?,
        };
        entries.push_with(entry.entity.len(), entry)?;
    }
    Ok(AlterClientQuotasResponse {
        entries: entries.finish(),
        throttle_time_ms: 0,
    })
}

/// `DescribeTenantUse`: what a tenant uses of each quota, in the whole cluster.
pub(crate) async fn describe_tenant_use(
    call: &Call,
    request: &DescribeTenantUseRequest<'_>,
) -> Result<DescribeTenantUseResponse<'static>, CloseReason> {
    let signed = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
    Ok(match call.tenant_use(&request.tenant_id).await {
        Ok((used, figures)) => {
            let quotas = figures.into_iter().map(|figure| QuotaUse {
                name: figure.name.into(),
                limit: figure.limit.map_or(UNLIMITED, signed),
                used: signed(figure.used),
            });
            DescribeTenantUseResponse {
                bytes_in_per_second: signed(used.per_second[Rate::BytesIn as usize]),
                bytes_out_per_second: signed(used.per_second[Rate::BytesOut as usize]),
                throttled_ms: signed(used.throttled_ms),
                refusals: signed(used.refusals),
                quotas: quotas.collect(),
                ..DescribeTenantUseResponse::default()
            }
        }
        Err(refusal) => DescribeTenantUseResponse {
            error_code: refusal.code.into(),
            error_message: Some(refusal.message.into()),
            ..DescribeTenantUseResponse::default()
        },
    })
}

#[cfg(test)]
mod tests;
