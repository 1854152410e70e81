//! Assesses a migration from a running cluster: its size, and what a link does not copy.

use std::collections::{BTreeMap, BTreeSet};

use streambus_client::blocking::{
    Client, ConfigOwner, ConfigResource, FetchBounds, FetchPosition, QuotaEntity, QuotaValues,
};
use streambus_client::consumer::Isolation;
use streambus_client::error::ClientError;
use streambus_client::partition::TopicPartition;
use streambus_client::router::Topic;
use streambus_proto::acl::{
    Acl, AclFilter, PatternType, Permission, ResourceType, USER_PREFIX, WILDCARD,
};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::inserted::Inserted;
use streambus_proto::protection::Protection;
use streambus_proto::recovery::InternalTopic;
use streambus_settings::security::ALLOW_EVERYONE;
use streambus_settings::units::count;
use streambus_settings::{Effect, table};

use crate::error::{MirrorError, Result};
use crate::secret::SourceSecurity;
use crate::settings::{LinkSettings, tenant_of};

/// The most names in one finding.
const NAMED_MAX: usize = 50;
/// The most partitions whose first batch is read. Each takes a round trip.
const PROBED_MAX: usize = 2_000;
/// The position of the magic byte, which has the format's version, in a record batch.
const MAGIC_POSITION: usize = 16;
/// The only format that a link copies.
const MAGIC_COPIED: u8 = 2;

/// What a migration takes.
#[derive(Debug, Default)]
pub struct Assessment {
    /// The number of partitions that would be copied.
    pub partitions: usize,
    /// The size of those partitions on the disks of their leaders.
    pub bytes: u64,
    /// What the operator must do by hand, and what could not be found out.
    pub chores: Vec<String>,
}

/// The client quotas of a source, scaled for this cluster.
pub type CopiedQuotas = BTreeMap<QuotaEntity, QuotaValues>;

/// `WORDS: a, b, and 3 more`, with at most [`NAMED_MAX`] names. `None` if there are no names.
fn list_finding<T: AsRef<str>>(words: &str, names: impl IntoIterator<Item = T>) -> Option<String> {
    let names: Vec<_> = names.into_iter().collect();
    let shown: Vec<_> = names.iter().take(NAMED_MAX).map(AsRef::as_ref).collect();
    let more = match names.len() - shown.len() {
        0 => String::new(),
        omitted => format!(", and {omitted} more"),
    };
    (!names.is_empty()).then(|| format!("{words}: {}{more}", shown.join(", ")))
}

/// The ACLs of a cluster. `None` if the cluster has no authorizer.
fn acls_of(client: &mut Client) -> Result<Option<Vec<Acl>>, ClientError> {
    match client.describe_acls(&AclFilter::default()) {
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => Ok(None),
        found => found.map(Some),
    }
}

/// Whether a cluster allows everyone to use a resource that has no ACL, as Kafka does with
/// `allow.everyone.if.no.acl.found`. Such a cluster shows its configs at least to its operators.
///
/// # Errors
/// If the cluster does not answer, or hides its configs.
pub fn allows_everyone_without_acls(client: &mut Client) -> Result<bool, ClientError> {
    let Some(broker) = client.describe_cluster()?.brokers.first().map(|it| it.id) else {
        return Ok(false);
    };
    let all = client.describe_configs(&ConfigResource::Broker(broker), false)?;
    Ok(all
        .iter()
        .any(|it| it.name == ALLOW_EVERYONE && it.value.as_deref() == Some("true")))
}

/// A warning if the copies would be open to everybody, although the source may restrict them.
///
/// # Errors
/// If the link asks for ACLs, and the source does not show them.
pub(crate) fn exposure_warning(
    local: &mut Client,
    source: &mut Client,
    settings: &LinkSettings,
    topics: &[&Topic],
) -> Result<Option<String>> {
    const OPEN: &str = "this cluster opens topics without ACLs to everybody";
    let is_open = allows_everyone_without_acls(local).unwrap_or(false);
    if !is_open && !settings.acls {
        return Ok(None);
    }
    match acls_of(source) {
        Err(error) if settings.acls => Err(MirrorError::Conflict(format!(
            "the source does not show its ACLs, so the copies would lack their denies: {error}; let the link's user describe the source's cluster"
        ))),
        _ if !is_open => Ok(None),
        Ok(None) => Ok(None),
        // Kafka does not show whether it also opens topics without ACLs.
        Ok(Some(mut acls)) if settings.acls || acls.is_empty() => {
            acls.extend(acls_of(local).ok().flatten().unwrap_or_default());
            acls.retain(|acl| acl.resource_type == ResourceType::Topic);
            let names = topics.iter().map(|topic| &*topic.name);
            let bare = names.filter(|name| !acls.iter().any(|acl| acl.covers(name)));
            let words = format!("{OPEN}; if the source closes these, give them ACLs first");
            Ok(list_finding(
                &words,
                bare.filter(|name| tenant_of(name).is_none()),
            ))
        }
        _ => Ok(Some(format!(
            "{OPEN}, and the link copies no ACL; add --all-acls, or create ACLs first"
        ))),
    }
}

/// The protected topics that these ACLs would open in Kafka, and do not open here.
fn closed_topics(acls: &[Acl]) -> BTreeSet<String> {
    let names = InternalTopic::ALL.iter().map(|topic| topic.name());
    let protected =
        names.filter(|name| Protection::of(name, InternalTopic::AUDIT.name()).is_some());
    let allows = |acl: &&Acl| {
        acl.resource_type == ResourceType::Topic && acl.permission == Permission::Allow
    };
    let closed = protected
        .chain([crate::settings::SCHEMAS_TOPIC])
        .flat_map(|name| {
            let wider = acls
                .iter()
                .filter(allows)
                .filter(move |acl| acl.covers(name) && acl.name != name);
            wider.map(move |acl| format!("{name} for {}", acl.principal))
        });
    closed.inserted()
}

struct Assessor<'a> {
    local: &'a mut Client,
    source: &'a mut Client,
    settings: &'a LinkSettings,
    topics: &'a [&'a Topic],
}

/// One entry for each check, which is `None` if the check has found nothing.
type ChoresFound = Result<Vec<Option<String>>, ClientError>;

impl Assessor<'_> {
    fn assess_users(&mut self) -> ChoresFound {
        let at_source = match self.source.describe_users() {
            Err(ClientError::Unsupported(_)) => Vec::new(),
            found => found?,
        };
        let here: BTreeSet<_> = self
            .local
            .describe_users()?
            .into_iter()
            .map(|it| it.name)
            .inserted();
        let lacking = at_source
            .into_iter()
            .map(|it| it.name)
            .filter(|name| !here.contains(name));
        Ok(vec![list_finding(
            "create these users, because no link can read their passwords",
            lacking,
        )])
    }

    fn assess_acls(&mut self) -> ChoresFound {
        let Some(acls) = acls_of(self.source)? else {
            return Ok(Vec::new());
        };
        let is_open = acls_of(self.local)?.is_none();
        let principals = acls
            .iter()
            .filter_map(|acl| acl.principal.strip_prefix(USER_PREFIX));
        let principals: BTreeSet<_> = principals.filter(|name| *name != WILDCARD).inserted();
        let view = self.source.metadata(None)?;
        let seen: BTreeSet<_> = view.topics.iter().map(|it| &*it.name).inserted();
        let named = acls.iter().filter(|it| {
            it.resource_type == ResourceType::Topic && it.pattern == PatternType::Literal
        });
        let unseen: BTreeSet<_> = named
            .map(|it| &*it.name)
            .filter(|it| *it != WILDCARD && !seen.contains(it))
            .inserted();
        let has_schemas = seen.contains(crate::settings::SCHEMAS_TOPIC);
        let number = count(acls.len() as u64, "ACL");
        Ok(vec![
            is_open.then(|| {
                "the source checks ACLs, and this cluster does not: set security.authorize"
                    .to_owned()
            }),
            (!self.settings.acls && !acls.is_empty())
                .then(|| format!("the source has {number}, and the link copies none")),
            list_finding(
                "these users have ACLs, so their logins must give the same names here",
                principals,
            ),
            list_finding(
                "protected topics need an ACL with their whole name here",
                closed_topics(&acls),
            ),
            list_finding(
                "topics that the user may not describe are not copied; ACLs name these, which it does not see",
                unseen,
            ),
            has_schemas
                .then(|| "users of the schema registry need ACLs for subjects here".to_owned()),
        ])
    }

    fn assess_quotas(&mut self) -> ChoresFound {
        let at_source = self.source.client_quotas()?;
        let here = self.local.client_quotas()?;
        let brokers = count(
            self.source.describe_cluster()?.brokers.len() as u64,
            "broker",
        );
        let lacking = at_source
            .keys()
            .filter(|it| !here.contains_key(*it))
            .map(|entity| {
                let part = |(kind, name): (_, &Option<String>)| {
                    format!("{kind} {}", name.as_deref().unwrap_or("(default)"))
                };
                entity.iter().map(part).collect::<Vec<_>>().join(" with ")
            });
        let words = format!(
            "copy the quotas of these with --quota-factor; Kafka's hold for each of its {brokers}, and ours for the cluster"
        );
        Ok(vec![list_finding(&words, lacking)])
    }

    fn assess_topic_settings(&mut self) -> ChoresFound {
        let names: Vec<_> = self.topics.iter().map(|topic| &*topic.name).collect();
        let all = self
            .source
            .gather_configs(ConfigOwner::Topic, &names, None)?
            .whole()?;
        let mut without_effect = BTreeMap::<_, Vec<_>>::new();
        for (topic, own) in all
            .iter()
            .flat_map(|(topic, set)| set.own().map(move |it| (topic, it)))
        {
            let reason = match table::topic(&own.name).map(|setting| setting.effect) {
                Some(Effect::Tested(_)) => continue,
                Some(Effect::Absent(reason)) => reason,
                None => "it is unknown here",
            };
            without_effect
                .entry((&own.name, reason))
                .or_default()
                .push(topic);
        }
        let found = |((name, reason), topics)| {
            list_finding(&format!("{name} has no effect ({reason})"), topics)
        };
        Ok(without_effect.into_iter().map(found).collect())
    }

    /// Reads the first batch of each partition, to find formats that a link cannot copy.
    fn assess_batch_formats(&mut self) -> ChoresFound {
        let of_topic = |topic: &&Topic| {
            topic
                .partitions
                .keys()
                .map(|at| (*at, topic.id, topic.name.clone()))
                .collect::<Vec<_>>()
        };
        // Sorted by partition index, so that each topic is probed once before any is probed twice.
        let mut all: Vec<_> = self.topics.iter().flat_map(of_topic).collect();
        all.sort_unstable();
        let unread = all.len().saturating_sub(PROBED_MAX);
        let named = |(index, id, name)| (TopicPartition::new(name, index), id);
        let ids: BTreeMap<_, _> = all.into_iter().take(PROBED_MAX).map(named).inserted();
        let starts = self
            .source
            .start_offsets(&ids.keys().cloned().collect::<Vec<_>>());
        let bounds = FetchBounds {
            wait_ms_max: 0,
            bytes_min: 0,
            bytes_max: 1,
            partition_bytes_max: 1,
        };
        let mut old = BTreeSet::new();
        for (partition, offset) in starts.whole()? {
            let position = FetchPosition {
                topic_id: ids[&partition],
                partition,
                leader_epoch: None,
                offset,
            };
            let first = match self
                .source
                .fetch(&position, Isolation::ReadUncommitted, bounds)
            {
                // Retention has just moved the start.
                Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => continue,
                fetched => fetched?,
            };
            let magic = first.and_then(|it| it.as_bytes().get(MAGIC_POSITION).copied());
            if magic.is_some_and(|magic| magic != MAGIC_COPIED) {
                old.insert(position.partition.topic);
            }
        }
        Ok(vec![
            list_finding(
                "these begin with batches from before Kafka 0.11, where a link stops; let retention remove them",
                old,
            ),
            (unread > 0).then(|| {
                format!(
                    "{} were not checked for old batches",
                    count(unread as u64, "partition")
                )
            }),
        ])
    }
}

/// Assesses the migration of these topics. Never fails: whatever the source does not show becomes a
/// chore.
pub(crate) fn assess(
    local: &mut Client,
    source: &mut Client,
    settings: &LinkSettings,
    topics: &[&Topic],
) -> Assessment {
    let of_topic = |topic: &&Topic| {
        topic
            .partitions
            .keys()
            .map(|at| TopicPartition::new(topic.name.clone(), *at))
            .collect::<Vec<_>>()
    };
    let partitions: Vec<_> = topics.iter().flat_map(of_topic).collect();
    let (sizes, _) = source.gather_sizes(&partitions).partial();
    let unknown = partitions.len().saturating_sub(sizes.len());
    let mut chores = Vec::from_iter((unknown > 0).then(|| {
        format!(
            "the size lacks {}; it needs their leaders, and describe on the cluster",
            count(unknown as u64, "partition")
        )
    }));
    let mut assessor = Assessor {
        local,
        source,
        settings,
        topics,
    };
    for (what, found) in [
        ("users", assessor.assess_users()),
        ("ACLs", assessor.assess_acls()),
        ("quotas", assessor.assess_quotas()),
        ("settings of topics", assessor.assess_topic_settings()),
        ("formats of batches", assessor.assess_batch_formats()),
    ] {
        let found = found
            .unwrap_or_else(|error| vec![Some(format!("the {what} are not assessed: {error}"))]);
        chores.extend(found.into_iter().flatten());
    }
    Assessment {
        partitions: partitions.len(),
        bytes: sizes
            .values()
            .map(|bytes| bytes.max(&0).unsigned_abs())
            .sum(),
        chores,
    }
}

/// The source's client quotas times a factor, for the entities that have no quota here.
///
/// # Errors
/// If a cluster does not show its quotas.
pub fn quotas_to_copy(
    local: &mut Client,
    settings: &LinkSettings,
    security: &SourceSecurity,
    factor: f64,
) -> Result<CopiedQuotas> {
    if !(factor.is_finite() && factor > 0.0) {
        let message = format!("the factor {factor} for quotas is refused: it must be above 0");
        return Err(MirrorError::Invalid(message));
    }
    let here = local.client_quotas()?;
    let mut all =
        crate::source::connect(settings, &security.client_security()?)?.client_quotas()?;
    all.retain(|entity, _| !here.contains_key(entity));
    for (key, value) in all.values_mut().flatten() {
        *value = match key.as_str() {
            // Kafka's controller counts these for the whole cluster.
            "controller_mutation_rate" => *value,
            "request_percentage" => *value * factor,
            _ => (*value * factor).ceil(),
        };
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use streambus_proto::acl::AclOperation;

    use super::*;

    #[test]
    fn a_finding_has_a_bound_and_says_what_it_leaves_out() {
        let of = |number| list_finding("a", vec!["b"; number]);
        assert_eq!((of(0), of(2)), (None, Some("a: b, b".to_owned())));
        assert!(of(NAMED_MAX).unwrap().ends_with(", b"));
        assert!(of(NAMED_MAX + 1).unwrap().ends_with("b, and 1 more"));
    }

    #[test]
    fn only_an_acl_that_is_wider_than_a_protected_topic_is_named() {
        let acl = |user: &str, name: &str| Acl {
            resource_type: ResourceType::Topic,
            name: name.to_owned(),
            pattern: PatternType::Prefixed,
            principal: user.to_owned(),
            host: WILDCARD.to_owned(),
            operation: AclOperation::All,
            permission: Permission::Allow,
        };
        let closed = closed_topics(&[acl("a", "_s"), acl("b", "_schemas"), acl("c", "orders")]);
        assert_eq!(Vec::from_iter(closed), ["_schemas for a"]);
    }
}
