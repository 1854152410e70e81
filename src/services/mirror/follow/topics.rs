//! Follows the source's topics: new ones, new partitions, and settings.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use streambus_client::blocking::{
    Client, ConfigChange, ConfigEntry, ConfigOperation, ConfigOwner, ConfigResource, ConfigSet,
};
use streambus_client::error::ClientError;
use streambus_client::mirror::{
    MirrorChange, MirrorQuery, MirrorSource, MirrorState, MirroredTopic, Mirrors,
};
use streambus_client::router::{ClusterView, Topic};
use streambus_proto::ids::Offset;
use streambus_proto::inserted::Inserted;
use streambus_proto::messages::DescribeMirrorsRequest;
use streambus_proto::tenant::Quota;
use streambus_rules::mirror_pull::PullStop;
use streambus_settings::recovery::{EFFECTIVE, EFFECTIVE_IF_CHOSEN, is_placement};
use streambus_settings::restore_hold::RESTORE_HOLD;
use streambus_settings::validation::CONTEXT as SCHEMA_CONTEXT;
use streambus_settings::{Setting, caching, table, tiering};

use super::quotas::with_quotas_lifted;
use super::schemas::{
    conflicting_registries, is_mirrored, is_never_written, registry_conflict_note,
};
use super::{LinkFollower, RoundSnapshot};
use crate::error::{MirrorError, Result};
use crate::link::ActiveLink;
use crate::options::topics_of_link;
use crate::requests::qualified_name;
use crate::settings::{LinkSelection, SCHEMAS_TOPIC, is_schemas_topic, tenant_of};

/// A mirror stops once the source has not listed its topic for this long. A broker that has just
/// started may not list a topic yet.
const MISSING_FOR: Duration = Duration::from_secs(5);
/// The most topics that one round creates, so that the status stays fresh.
const CREATED_AT_ONCE: usize = 200;
/// Kafka's `ConfigSource` codes for `DYNAMIC_TOPIC_CONFIG` and `DEFAULT_CONFIG`.
const TOPIC_CONFIG: i8 = 1;
const DEFAULT_CONFIG: i8 = 5;

/// The topics of a source that a link is to create, and why it leaves others out.
pub(crate) struct TopicPlan<'v> {
    pub(crate) new: Vec<&'v Topic>,
    pub(crate) notes: Vec<String>,
}

/// Decides which of the source's topics the link must create mirrors for. `view` is the source's
/// metadata.
pub(crate) fn plan_new_topics<'v>(
    local: &mut Client,
    mirrors: &Mirrors,
    source: &mut Client,
    view: &'v ClusterView,
    link: &str,
    selection: &LinkSelection,
) -> Result<TopicPlan<'v>> {
    let linked: BTreeSet<&str> = topics_of_link(mirrors, link)
        .iter()
        .map(|it| it.name.as_str())
        .inserted();
    let is_wanted = |topic: &&Topic| {
        let is_new = !linked.contains(&*topic.name) && !topic.partitions.is_empty();
        is_new && !topic.is_internal && !topic.is_view() && selection.has_topic(&topic.name)
    };
    let wanted: Vec<&Topic> = view.topics.iter().filter(is_wanted).collect();
    let names: Vec<&str> = wanted.iter().map(|topic| &*topic.name).collect();
    let local_view = local.metadata(Some(&names))?;
    if local_view.cluster_id == view.cluster_id {
        let message = "the source is this cluster; create the link on the cluster that gets the copies, with the other one as its source";
        return Err(MirrorError::Conflict(message.to_owned()));
    }
    let copying = topics_of_link(mirrors, link)
        .into_iter()
        .filter(|it| it.state.is_mirror());
    let copying = copying.map(|it| &*it.name).chain(names);
    let mut conflicting = conflicting_registries(local, mirrors, view, copying)?;
    let mut mirrored_from_here = BTreeSet::new();
    if !wanted.is_empty() || !conflicting.is_empty() {
        mirrored_from_here = topics_mirrored_from(source, local_view.cluster_id.as_deref())?;
    }
    conflicting.retain(|name| !mirrored_from_here.contains(name));
    let mut new = Vec::new();
    let mut notes: Vec<_> = conflicting
        .iter()
        .map(|name| registry_conflict_note(name))
        .collect();
    let existing: BTreeMap<&str, &Topic> = local_view
        .topics
        .iter()
        .map(|it| (&*it.name, it))
        .inserted();
    for topic in wanted
        .into_iter()
        .filter(|topic| !mirrored_from_here.contains(&*topic.name))
    {
        let has_state = mirrors.topics.iter().any(|one| one.name == *topic.name);
        match existing.get(&*topic.name) {
            // Another link copies these schemas already.
            Some(local_topic) if is_schemas_topic(&local_topic.name) && is_mirrored(mirrors, topic) => {}
            // The conflict has its note already.
            Some(local_topic) if conflicting.iter().any(|name| **name == *local_topic.name) => {}
            // The empty topic of the local registry can become the mirror.
            Some(local_topic)
                if is_schemas_topic(&local_topic.name) && !has_state && is_never_written(local, local_topic) =>
            {
                new.push(topic);
            }
            Some(_) => notes.push(format!(
                "topic {} is left out: this cluster has a topic of that name; delete that one, or exclude it",
                topic.name
            )),
            None => new.push(topic),
        }
    }
    notes.extend(view.topics.iter().filter_map(|it| {
        Some(format!(
            "topic {} is left out: {}",
            it.name,
            selection
                .reason_left_out(&it.name)
                .filter(|_| !it.is_internal)?
        ))
    }));
    Ok(TopicPlan { new, notes })
}

/// The topics that `source` mirrors from the cluster with this id. Copying them back would loop.
pub(crate) fn topics_mirrored_from(
    source: &mut Client,
    cluster: Option<&str>,
) -> Result<BTreeSet<String>> {
    let topics = match source.describe_mirrors(&MirrorQuery::default()) {
        Ok(mirrors) => mirrors.topics,
        // Kafka has no mirrors, and a user may lack the right to see them. No loop can form even
        // then, because a link never writes to a topic that it did not create.
        Err(ClientError::Unsupported(_) | ClientError::Refused { .. }) => Vec::new(),
        Err(error) => return Err(error.into()),
    };
    let is_ours =
        |topic: &MirroredTopic| topic.state.is_mirror() && Some(&*topic.source.cluster) == cluster;
    Ok(topics
        .into_iter()
        .filter(is_ours)
        .map(|topic| topic.name)
        .collect())
}

/// The configs of a source topic that its mirror must have too, each with its value.
fn configs_to_copy(source: &ConfigSet) -> impl Iterator<Item = (&ConfigEntry, &String)> {
    let entries = source.entries().iter().filter(|one| {
        // Without the hold of a restored topic, its mirror would delete what the source keeps.
        let is_chosen = (one.name == EFFECTIVE_IF_CHOSEN && one.source != DEFAULT_CONFIG)
            || one.name == RESTORE_HOLD;
        (one.source == TOPIC_CONFIG || is_chosen || EFFECTIVE.contains(&&*one.name))
            && !is_placement(&one.name)
    });
    entries.filter_map(|one| Some((one, one.value.as_ref()?)))
}

/// Whether a config has the built-in default value. A tenant's topic may have another default, from
/// the tenant's quota.
fn is_built_in_default(entry: &ConfigEntry) -> bool {
    let built_in = table::topic(&entry.name).and_then(Setting::default_text);
    entry.source == DEFAULT_CONFIG && built_in.as_deref() == entry.value.as_deref()
}

/// The changes that give a mirror the configs of its source topic. A topic lists the configs for
/// schema validation only if they are set, so either side may lack a name.
fn config_changes(source: &ConfigSet, mirror: &ConfigSet, is_kafka: bool) -> Vec<ConfigChange> {
    let to_set = configs_to_copy(source).filter(|(source_entry, value)| {
        mirror.value(&source_entry.name) != Some(value)
            || (source_entry.source == TOPIC_CONFIG
                && mirror
                    .own()
                    .all(|mirror_entry| mirror_entry.name != source_entry.name))
    });
    // Kafka has no configs for schema validation. With a Kafka source, those that were set on the
    // mirror stay.
    let to_delete = mirror.entries().iter().filter(|mirror_entry| {
        (mirror_entry.source == TOPIC_CONFIG || mirror_entry.name == RESTORE_HOLD)
            && !is_placement(&mirror_entry.name)
            && (!is_kafka || source.value(&mirror_entry.name).is_some())
            && configs_to_copy(source)
                .all(|(source_entry, _)| source_entry.name != mirror_entry.name)
    });
    let set =
        to_set.map(|(source_entry, value)| (source_entry, ConfigOperation::Set(value.clone())));
    set.chain(to_delete.map(|mirror_entry| (mirror_entry, ConfigOperation::Delete)))
        .map(|(entry, operation)| ConfigChange {
            name: entry.name.clone(),
            operation,
        })
        .collect()
}

/// Says why a mirror lacks a setting of its source.
fn refusal_note(setting: &str, mirror: &ConfigSet, error: &ClientError) -> String {
    let note = format!("{setting} does not follow in {error}");
    let is_tiered = mirror.value(tiering::ENABLE).is_some_and(caching::is_on);
    let limits_tiering = setting == "cleanup.policy" || setting.starts_with("retention.");
    match mirror
        .value(setting)
        .filter(|_| is_tiered && limits_tiering)
    {
        Some(kept) => format!(
            "{note}; the mirror is tiered, which the link never changes, so it keeps {setting}={kept}"
        ),
        None => note,
    }
}

impl LinkFollower {
    /// Creates the mirrors of new topics, adds partitions, and stops the mirrors of deleted topics.
    /// Returns whether it changed any topic.
    pub(super) fn follow_topics(
        &mut self,
        view: &ClusterView,
        mirrors: &Mirrors,
        is_paused: bool,
    ) -> Result<bool> {
        let link = Arc::clone(&self.link);
        let TopicPlan { mut new, mut notes } = plan_new_topics(
            self.local.client()?,
            mirrors,
            self.source.client()?,
            view,
            &link.name,
            &link.selection,
        )?;
        // Tenants and ACLs come first. A topic needs its tenant, and must never exist without the
        // ACLs that deny access to it.
        let lacks_acls = !new.is_empty() && !is_paused && !self.follow_tenants_and_acls(view);
        self.has_new_topics = !new.is_empty();
        if lacks_acls && link.settings.acls {
            if new.iter().any(|it| tenant_of(&it.name).is_none()) {
                let why = "new topics wait for their ACLs; the link's user must describe the source's cluster";
                link.record_failure(&MirrorError::Conflict(why.to_owned()));
            }
            let exposed = new.extract_if(.., |it| tenant_of(&it.name).is_none());
            notes.extend(exposed.map(|topic| {
                format!(
                    "topic {} is not mirrored yet: without its ACLs, it would be more open than at the source",
                    topic.name
                )
            }));
        }
        let create_max = if is_paused { 0 } else { CREATED_AT_ONCE };
        let mut ready = Vec::new();
        for topic in new {
            let has_tenant =
                tenant_of(&topic.name).is_none_or(|id| self.tenants.followed.contains(id));
            if has_tenant && ready.len() < create_max {
                ready.push(topic);
            } else {
                notes.push(format!("topic {} is not mirrored yet", topic.name));
            }
        }
        let names = ready.iter().map(|topic| topic.name.to_string());
        self.log_starts.created.extend(names);
        let local = self.local.client()?;
        let mut has_changed = create_mirror_topics(
            local,
            self.source.client()?,
            view,
            &link,
            &ready,
            &mut notes,
        )?;
        if is_paused {
            self.missing_since.clear();
        } else {
            has_changed |= self.follow_known_topics(view, mirrors, &mut notes)?;
        }
        notes.extend(link.settings.unlisted_topic_notes(view));
        self.set_notes("topics", notes);
        Ok(has_changed)
    }

    /// Stops each mirror whose source topic is gone, and adds the partitions that the source has
    /// added. Returns whether it tried to change any mirror.
    fn follow_known_topics(
        &mut self,
        view: &ClusterView,
        mirrors: &Mirrors,
        notes: &mut Vec<String>,
    ) -> Result<bool> {
        let link = &self.link;
        let local = self.local.client()?;
        let mut has_changed = false;
        let mut missing = std::mem::take(&mut self.missing_since);
        let sources: BTreeMap<&str, &Topic> =
            view.topics.iter().map(|it| (&*it.name, it)).inserted();
        for topic in topics_of_link(mirrors, &link.name) {
            if topic.state != MirrorState::Mirroring {
                continue;
            }
            let mut stop = |reason: String| {
                has_changed = true;
                tracing::error!(
                    link = link.name,
                    topic = topic.name,
                    reason,
                    "a mirrored topic has stopped"
                );
                local.alter_mirror(&topic.name, &MirrorChange::Stop(reason), false)
            };
            let outcome = match sources.get(topic.name.as_str()) {
                None => match missing.remove(&topic.name).unwrap_or_else(Instant::now) {
                    since if since.elapsed() < MISSING_FOR => {
                        self.missing_since.insert(topic.name.clone(), since);
                        Ok(())
                    }
                    _ => stop(
                        "the source's topic was deleted, or the link's user may not see it"
                            .to_owned(),
                    ),
                },
                Some(source) if source.id != topic.source.topic_id => {
                    stop(PullStop::Recreated.to_string())
                }
                Some(source) if partition_count(source) > topic.partition_count => {
                    has_changed = true;
                    add_partitions(local, source)
                }
                Some(_) => Ok(()),
            };
            if let Err(error) = outcome {
                notes.push(format!("topic {} does not follow: {error}", topic.name));
            }
        }
        Ok(has_changed)
    }

    /// Copies the configs of the source's topics to their mirrors. Returns notes about those that
    /// could not be copied.
    pub(super) fn follow_settings(&mut self, snapshot: &RoundSnapshot) -> Result<Vec<String>> {
        let is_followed = |topic: &&MirroredTopic| {
            topic.state == MirrorState::Mirroring && snapshot.source_topic(topic).is_some()
        };
        let names = snapshot
            .topics
            .iter()
            .filter(is_followed)
            .map(|topic| topic.name.as_str());
        let names: Vec<&str> = names.collect();
        let source = self.source.client()?;
        let local = self.local.client()?;
        let is_kafka = matches!(
            source.version_of::<DescribeMirrorsRequest<'_>>(None),
            Err(ClientError::Unsupported(_))
        );
        let (sources, source_gaps) = source
            .gather_configs(ConfigOwner::Topic, &names, None)?
            .partial();
        let (mirrors, local_gaps) = local
            .gather_configs(ConfigOwner::Topic, &names, None)?
            .partial();
        let source_gaps = source_gaps
            .iter()
            .map(|gap| format!("the source does not show {gap}"));
        let local_gaps = local_gaps
            .iter()
            .map(|gap| format!("settings do not follow in {gap}"));
        let mut notes: Vec<_> = source_gaps.chain(local_gaps).collect();
        for (name, mirror_configs) in mirrors {
            let Some(source) = sources.get(&name) else {
                continue;
            };
            let mut changes = config_changes(source, &mirror_configs, is_kafka);
            let has_schemas = names
                .binary_search(&&*qualified_name(tenant_of(&name), SCHEMAS_TOPIC))
                .is_ok();
            // Only this cluster knows into which context the source's schemas were imported.
            if !has_schemas && mirror_configs.own().any(|one| one.name == SCHEMA_CONTEXT) {
                changes.retain(|one| one.name != SCHEMA_CONTEXT);
            }
            let validates = source.own().any(|one| {
                one.name.ends_with(".schema.validation") && one.value.as_deref() != Some("off")
            });
            if validates && !has_schemas {
                notes.push(format!(
                    "topic {name} validates its records, and the link copies no schemas for it"
                ));
            }
            let topic = ConfigResource::Topic(name.clone());
            if changes.is_empty() || local.alter_configs(&topic, &changes, false).is_ok() {
                continue;
            }
            // One setting that this cluster refuses must not keep the others out.
            for one in changes.chunks(1) {
                let alter = |local: &mut Client| local.alter_configs(&topic, one, false);
                let refused =
                    match with_quotas_lifted(local, tenant_of(&name), &[Quota::RetentionMs], alter)
                    {
                        Err(error) if error.may_pass() => return Err(error.into()),
                        outcome => outcome.err(),
                    };
                notes.extend(
                    refused.map(|error| refusal_note(&one[0].name, &mirror_configs, &error)),
                );
            }
        }
        Ok(notes)
    }
}

/// Gives a mirror as many partitions as its source topic has.
fn add_partitions(local: &mut Client, source: &Topic) -> Result<(), ClientError> {
    with_quotas_lifted(
        local,
        tenant_of(&source.name),
        &[Quota::Partitions],
        |local| local.create_partitions(&source.name, partition_count(source), &[], false),
    )
}

fn partition_count(topic: &Topic) -> i32 {
    i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX)
}

/// Returns whether it created any mirror. Each topic that fails gets a note.
fn create_mirror_topics(
    local: &mut Client,
    source: &mut Client,
    view: &ClusterView,
    link: &ActiveLink,
    new: &[&Topic],
    notes: &mut Vec<String>,
) -> Result<bool> {
    let names: Vec<&str> = new.iter().map(|topic| &*topic.name).collect();
    let (found, gaps) = source
        .gather_configs(ConfigOwner::Topic, &names, None)?
        .partial();
    notes.extend(
        gaps.iter()
            .map(|gap| format!("{} cannot be created: {}", gap.parts[0], gap.cause)),
    );
    let mut has_changed = false;
    for topic in new {
        let source = MirrorSource {
            link: link.name.clone(),
            cluster: view.cluster_id.clone().unwrap_or_default(),
            topic_id: topic.id,
        };
        let Some(configs) = found.get(&*topic.name) else {
            continue;
        };
        let context = link.settings.schema_context_override();
        let context = context.filter(|_| !is_schemas_topic(&topic.name));
        let in_context = context.map(|context| with_context(configs, context));
        match create_mirror_topic(local, topic, source, in_context.as_ref().unwrap_or(configs)) {
            Ok(()) => has_changed = true,
            Err(error) => {
                notes.push(format!("topic {} cannot be created: {error}", topic.name));
            }
        }
    }
    Ok(has_changed)
}

/// A copy of a topic's configs in which `schema.context` is `context`.
fn with_context(configs: &ConfigSet, context: &str) -> ConfigSet {
    let mut entries = configs.entries().to_vec();
    entries.retain(|one| one.name != SCHEMA_CONTEXT);
    entries.push(ConfigEntry {
        name: SCHEMA_CONTEXT.to_owned(),
        value: Some(context.to_owned()),
        source: TOPIC_CONFIG,
        read_only: false,
        is_sensitive: false,
        documentation: None,
    });
    ConfigSet::new(ConfigOwner::Topic, entries)
}

/// Creates a mirror with the configs that it needs before its first record. A later round copies
/// the other configs. An empty local schemas topic is converted instead.
pub(crate) fn create_mirror_topic(
    local: &mut Client,
    topic: &Topic,
    source: MirrorSource,
    configs: &ConfigSet,
) -> Result<()> {
    let existing = local.metadata(Some(&[&topic.name]))?.topics.pop();
    let change = match existing {
        Some(local_topic)
            if is_schemas_topic(&local_topic.name) && is_never_written(local, &local_topic) =>
        {
            MirrorChange::Cut {
                source,
                offsets: vec![Offset(0); local_topic.partitions.len()],
            }
        }
        _ => {
            let needed = configs_to_copy(configs).filter(|(one, value)| {
                !is_built_in_default(one)
                    && streambus_settings::topics::check(&one.name, value).is_ok()
            });
            // A cluster that is not finalized would refuse the whole topic for a hold.
            let has_holds = local.cluster_version()? >= Some(6);
            let needed = needed.filter(|(one, _)| has_holds || one.name != RESTORE_HOLD);
            MirrorChange::Create {
                source,
                partitions: partition_count(topic),
                replication_factor: None,
                configs: needed
                    .map(|(one, value)| (one.name.clone(), value.clone()))
                    .collect(),
            }
        }
    };
    let quotas = [Quota::Topics, Quota::Partitions, Quota::RetentionMs];
    Ok(with_quotas_lifted(
        local,
        tenant_of(&topic.name),
        &quotas,
        |local| local.alter_mirror(&topic.name, &change, false),
    )?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retention_from_a_quota_is_no_built_in_default() {
        for (value, expected) in [("604800000", true), ("60000", false)] {
            let entry = ConfigEntry {
                name: "retention.ms".to_owned(),
                value: Some(value.to_owned()),
                source: DEFAULT_CONFIG,
                read_only: false,
                is_sensitive: false,
                documentation: None,
            };
            assert_eq!(is_built_in_default(&entry), expected, "{value}");
        }
    }

    #[test]
    fn settings_follow_except_those_of_placement() {
        let set = |value: &str| Some(ConfigOperation::Set(value.to_owned()));
        // A setting, its value and origin at the source and in the mirror, and the change.
        for (name, source, mirror, expected) in [
            (
                "segment.ms",
                ("1", TOPIC_CONFIG),
                ("2", DEFAULT_CONFIG),
                set("1"),
            ),
            ("segment.ms", ("1", TOPIC_CONFIG), ("1", TOPIC_CONFIG), None),
            (
                "segment.ms",
                ("1", DEFAULT_CONFIG),
                ("2", DEFAULT_CONFIG),
                None,
            ),
            (
                "segment.ms",
                ("1", DEFAULT_CONFIG),
                ("2", TOPIC_CONFIG),
                Some(ConfigOperation::Delete),
            ),
            ("retention.ms", ("-1", 4), ("7", DEFAULT_CONFIG), set("-1")),
            ("retention.ms", ("7", DEFAULT_CONFIG), ("1", 4), set("7")),
            (
                "retention.ms",
                ("7", DEFAULT_CONFIG),
                ("7", TOPIC_CONFIG),
                None,
            ),
            (
                "min.insync.replicas",
                ("3", TOPIC_CONFIG),
                ("1", DEFAULT_CONFIG),
                None,
            ),
            (
                "min.insync.replicas",
                ("1", DEFAULT_CONFIG),
                ("2", TOPIC_CONFIG),
                None,
            ),
        ] {
            let configs = |(value, origin): (&str, i8)| {
                let entry = ConfigEntry {
                    name: name.to_owned(),
                    value: Some(value.to_owned()),
                    source: origin,
                    read_only: false,
                    is_sensitive: false,
                    documentation: None,
                };
                ConfigSet::new(ConfigOwner::Topic, vec![entry])
            };
            let found = config_changes(&configs(source), &configs(mirror), false).pop();
            assert_eq!(
                found.map(|it| it.operation),
                expected,
                "{name} {source:?} {mirror:?}"
            );
        }
    }
}
