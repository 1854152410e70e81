//! Finds out whether this cluster gets the schemas that the records of a link need.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use streambus_client::blocking::{Client, ConfigResource, Offsets};
use streambus_client::error::ClientError;
use streambus_client::gathered::Gap;
use streambus_client::mirror::Mirrors;
use streambus_client::partition::TopicPartition;
use streambus_client::router::{ClusterView, Topic};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::inserted::Inserted;

use super::LinkFollower;
use crate::error::Result;
use crate::options::topics_of_link;
use crate::requests::{available_high_watermarks, partitions_of};
use crate::settings::{LinkSettings, SCHEMAS_TOPIC, is_schemas_topic, tenant_of};

/// How often a link probes for a hidden schemas topic. Each refusal goes to the source's audit log.
const PROBE_EVERY: Duration = Duration::from_mins(1);

/// The source's high watermarks. Those of the schemas topics are read last, so that they include
/// the schema of every record below the other ends.
pub(super) fn ends_with_schemas_last(
    source: &mut Client,
    partitions: &[TopicPartition],
) -> (Offsets, Vec<Gap>) {
    let (schemas, others): (Vec<_>, Vec<_>) = partitions
        .iter()
        .cloned()
        .partition(|it| is_schemas_topic(&it.topic));
    let (mut ends, mut gaps) = available_high_watermarks(source, &others).partial();
    let (more_ends, more_gaps) = available_high_watermarks(source, &schemas).partial();
    ends.extend(more_ends);
    gaps.extend(more_gaps);
    (ends, gaps)
}

/// Whether a topic never had a record. The registry creates its topic before its first schema.
pub(super) fn is_never_written(local: &mut Client, topic: &Topic) -> bool {
    let partitions: Vec<_> = partitions_of(topic).collect();
    let ends = available_high_watermarks(local, &partitions).whole();
    ends.is_ok_and(|ends| ends.values().all(|end| end.0 == 0))
}

/// Whether any link mirrors this topic of a source.
pub(super) fn is_mirrored(mirrors: &Mirrors, topic: &Topic) -> bool {
    let mut all = mirrors.topics.iter();
    all.any(|it| it.state.is_mirror() && it.name == *topic.name && it.source.topic_id == topic.id)
}

/// A note if the link's user may not see the source's schemas topic. Whether the source has any
/// schemas is then unknown.
pub(crate) fn hidden_schemas_note(
    source: &mut Client,
    view: &ClusterView,
    settings: &LinkSettings,
) -> Result<Option<String>> {
    if !settings.selects_schemas() || view.topics.iter().any(|it| &*it.name == SCHEMAS_TOPIC) {
        return Ok(None);
    }
    let topic = ConfigResource::Topic(SCHEMAS_TOPIC.to_owned());
    match source.with_patience(Duration::ZERO, |source| {
        source.describe_configs(&topic, false)
    }) {
        Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
            Ok(Some(format!(
                "no schemas follow: the link's user may not see {SCHEMAS_TOPIC} at the source, so records with schema ids cannot be decoded; allow read and describe-configs on it, or turn the link's schemas off"
            )))
        }
        Ok(_) | Err(ClientError::Refused { .. }) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

impl LinkFollower {
    pub(super) fn note_hidden_schemas(&mut self, view: &ClusterView) -> Result<()> {
        let is_listed = view.topics.iter().any(|it| &*it.name == SCHEMAS_TOPIC);
        if is_listed
            || self
                .schemas_probed
                .is_none_or(|at| at.elapsed() >= PROBE_EVERY)
        {
            let note = hidden_schemas_note(self.source.client()?, view, &self.link.settings)?;
            self.set_notes("hidden schemas", Vec::from_iter(note));
            self.schemas_probed = (!is_listed).then(Instant::now);
        }
        Ok(())
    }
}

/// The schemas topics of the tenants of `topics` that cannot be mirrored, because a local topic of
/// the same name already has records. The same schema id may then mean two schemas.
pub(super) fn conflicting_registries<'t>(
    local: &mut Client,
    mirrors: &Mirrors,
    source: &ClusterView,
    topics: impl Iterator<Item = &'t str>,
) -> Result<Vec<String>> {
    let tenants: BTreeSet<_> = topics.map(tenant_of).inserted();
    let names: Vec<&str> = source
        .topics
        .iter()
        .filter(|it| {
            is_schemas_topic(&it.name)
                && tenants.contains(&tenant_of(&it.name))
                && !is_mirrored(mirrors, it)
        })
        .map(|it| &*it.name)
        .collect();
    let own = local.metadata(Some(&names))?.topics;
    let used = own.iter().filter(|it| !is_never_written(local, it));
    Ok(used.map(|it| it.name.to_string()).collect())
}

/// The note for one of the [`conflicting_registries`].
pub(super) fn registry_conflict_note(topic: &str) -> String {
    format!(
        "topic {topic} is left out, and this cluster has its own schemas: mirrored records decode only with the source's schemas that you import, and a topic stops at an id that names another schema here"
    )
}

/// What a link never copies.
pub(crate) struct UncopiedState {
    /// The kinds of state, each with the reason.
    pub(crate) kinds: Vec<String>,
    pub(crate) copies_schemas: bool,
}

/// Adds to [`LinkSettings::not_carried`] the schemas, if this cluster has schemas of its own.
pub(crate) fn uncopied_state(
    local: &mut Client,
    mirrors: &Mirrors,
    link: &str,
    settings: &LinkSettings,
) -> UncopiedState {
    let mut kinds = settings.not_carried();
    let is_taken = settings.selects_schemas()
        && topics_of_link(mirrors, link)
            .iter()
            .all(|it| it.name != SCHEMAS_TOPIC)
        && local
            .metadata(Some(&[SCHEMAS_TOPIC]))
            .is_ok_and(|view| view.topics.iter().any(|it| !is_never_written(local, it)));
    kinds.extend(
        is_taken.then(|| format!("schemas (this cluster has another topic {SCHEMAS_TOPIC})")),
    );
    UncopiedState {
        kinds,
        copies_schemas: settings.selects_schemas() && !is_taken,
    }
}
