//! Keeps a link from copying records whose schema ids name other schemas here.
//!
//! If this cluster has no registry, or a mirror of the source's registry, the ids cannot differ and
//! no batch is read. Otherwise each batch is searched for ids before its append, because a producer
//! may begin to use a schema at any time.
//!
//! An id that the local registry lacks is harmless, because the registry never assigns the ids of a
//! source. The exception is a local registry that mirrors a third cluster, which may assign any id.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use streambus_client::blocking::{Client, ConfigOwner, ConfigResource, RangeCursor};
use streambus_client::consumer::Isolation;
use streambus_client::error::ClientError;
use streambus_client::mirror::MirrorQuery;
use streambus_client::partition::TopicPartition;
use streambus_client::router::Topic;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{Offset, TopicId};
use streambus_proto::tenant::split;
use streambus_schemas::{ContextPrefix, IdFit, RegistryIds, SchemaId, each_schema_id};
use streambus_settings::validation::CONTEXT;

use crate::error::{MirrorError, Result};
use crate::link::{ActiveLink, lock};
use crate::requests::qualified_name;
use crate::settings::{LinkSettings, SCHEMAS_TOPIC, is_schemas_topic, tenant_of};
use crate::source::SourceClient;

/// How long a link relies on what it has read of this cluster's registry.
const REFRESH_EVERY: Duration = Duration::from_secs(10);
/// How long an id stays accepted for a topic. A comparison costs six requests.
const ACCEPTED_FOR: Duration = Duration::from_mins(1);

/// The registry of one cluster, as far as it was read.
#[derive(Default)]
struct RegistryReader {
    ids: RegistryIds,
    topic_id: TopicId,
    end: Offset,
    /// Whether the user may not describe or read the registry's topic.
    is_hidden: bool,
}

impl RegistryReader {
    /// Reads the new records. A cluster without the topic has no ids.
    fn catch_up(&mut self, client: &mut Client, name: &str) -> Result<(), ClientError> {
        match self.read(client, name) {
            Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
                *self = RegistryReader::default();
                self.is_hidden = true;
                Ok(())
            }
            read => read,
        }
    }

    fn read(&mut self, client: &mut Client, name: &str) -> Result<(), ClientError> {
        let Some(topic) = client.metadata(Some(&[name]))?.topics.pop() else {
            *self = RegistryReader::default();
            // Metadata omits both a hidden topic and a missing one. DescribeConfigs refuses only
            // the hidden one as unauthorized.
            let resource = ConfigResource::Topic(name.to_owned());
            let describe = |client: &mut Client| client.describe_configs(&resource, false);
            return match client.with_patience(Duration::ZERO, describe) {
                Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
                    Err(error)
                }
                Ok(_) | Err(ClientError::Refused { .. }) => Ok(()),
                Err(error) => Err(error),
            };
        };
        let partition = TopicPartition::new(name, 0);
        let range = client.log_range(&partition, Isolation::ReadCommitted)?;
        if topic.id != self.topic_id || range.end < self.end {
            *self = RegistryReader::default();
            self.topic_id = topic.id;
        }
        let unread = range.start.max(self.end)..range.end;
        let cursor = RangeCursor::new(partition, unread, Isolation::ReadCommitted);
        client.read_range(cursor, |_, it| self.ids.apply(it.key, it.value))?;
        self.end = range.end;
        Ok(())
    }
}

/// Which cluster assigns the ids in this cluster's registry.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum IdIssuer {
    /// The source, or nobody so far.
    #[default]
    Source,
    ThisCluster,
    /// Another link's source.
    ThirdCluster,
}

/// The registries of one tenant on both sides.
#[derive(Default)]
struct Registries {
    issuer: IdIssuer,
    own: RegistryReader,
    source: RegistryReader,
}

impl Registries {
    /// The reason why records with these ids must not be copied, or `None` if they may. The two
    /// contexts are the topic's `schema.context` on each side.
    fn find_conflict(
        &self,
        settings: &LinkSettings,
        source_context: &ContextPrefix,
        local_context: &ContextPrefix,
        ids: &BTreeSet<i32>,
    ) -> Option<String> {
        let own = &self.own.ids;
        if self.source.is_hidden {
            // By turning schemas off, or by choosing a context, the user vouches for the ids.
            let is_trusted = !settings.selects_schemas() || source_context != local_context;
            let id = ids
                .iter()
                .find(|id| own.has(local_context, SchemaId::Number(**id)));
            return id.filter(|_| !is_trusted).map(|id| {
                format!(
                    "schema {id} may be another one here and give wrong values, and the link's user may not read {SCHEMAS_TOPIC} at the source; allow that, or"
                )
            });
        }
        let may_be_given = self.issuer == IdIssuer::ThirdCluster && source_context == local_context;
        ids.iter().find_map(|id| {
            let is = match self
                .source
                .ids
                .fit((source_context, *id), (own, local_context))?
            {
                IdFit::Other => "is",
                IdFit::Missing if may_be_given => "may become",
                IdFit::Missing | IdFit::Same => return None,
            };
            Some(format!(
                "schema {id} {is} another one here, so records would decode to wrong values;"
            ))
        })
    }
}

const IMPORT_ADVICE: &str = "import the source's schemas into a context with `streambus schema export --registry SOURCE_URL | streambus schema import --registry URL/contexts/.NAME`, give consumers that URL, and";

/// The name of the topic that holds the schemas for `topic`: the `_schemas` of its tenant.
fn schemas_topic_for(topic: &str) -> String {
    qualified_name(tenant_of(topic), SCHEMAS_TOPIC)
}

fn context_of(client: &mut Client, topic: &str) -> Result<ContextPrefix> {
    let found = client.gather_configs(ConfigOwner::Topic, &[topic], Some(&[CONTEXT]))?;
    let found = found.whole()?;
    let value = found.get(topic).and_then(|set| set.value(CONTEXT));
    Ok(ContextPrefix::of_setting(value))
}

/// Which cluster assigns the ids in the schemas topic `name`. `source` is the source's cluster id.
fn look_up_issuer(local: &mut Client, name: &str, source: Option<&str>) -> Result<IdIssuer> {
    if local.metadata(Some(&[name]))?.topics.is_empty() {
        return Ok(IdIssuer::Source);
    }
    let query = MirrorQuery {
        topics: Some(vec![name.to_owned()]),
        ..MirrorQuery::default()
    };
    let copy = local.describe_mirrors(&query)?.topics.pop();
    Ok(match copy.filter(|it| it.state.is_mirror()) {
        None => IdIssuer::ThisCluster,
        Some(copy) if Some(&*copy.source.cluster) == source => IdIssuer::Source,
        Some(_) => IdIssuer::ThirdCluster,
    })
}

/// Refuses a new link if the subjects of one of its topics have ids that name other schemas here.
pub(crate) fn check_subjects(
    local: &mut Client,
    source: &mut Client,
    source_cluster_id: Option<&str>,
    settings: &LinkSettings,
    topics: &[&Topic],
) -> Result<()> {
    if settings.trusts_schema_ids() {
        return Ok(());
    }
    let mut by_registry = BTreeMap::<_, Vec<&str>>::new();
    for topic in topics {
        let names = by_registry
            .entry(schemas_topic_for(&topic.name))
            .or_default();
        names.push(&topic.name);
    }
    for (name, topics) in by_registry {
        let mut registries = Registries {
            issuer: look_up_issuer(local, &name, source_cluster_id)?,
            ..Registries::default()
        };
        if registries.issuer == IdIssuer::Source {
            continue;
        }
        registries.own.catch_up(local, &name)?;
        // The running link reads the registry with the rights of a service, and compares then.
        if registries.own.is_hidden {
            continue;
        }
        registries.source.catch_up(source, &name)?;
        // A topic whose configs the user may not see is skipped: the link will not copy it either.
        let found = source.gather_configs(ConfigOwner::Topic, &topics, Some(&[CONTEXT]))?;
        for (topic, set) in found.partial().0 {
            let source_context = ContextPrefix::of_setting(set.value(CONTEXT));
            let local_context = ContextPrefix::of_setting(
                settings.schema_context_override().or(set.value(CONTEXT)),
            );
            let own_name = split(&topic).map_or(&*topic, |(_, own)| own);
            let ids = registries
                .source
                .ids
                .ids_of_topic(&source_context, own_name);
            if let Some(why) =
                registries.find_conflict(settings, &source_context, &local_context, &ids)
            {
                return Err(MirrorError::Conflict(format!(
                    "topic {topic} is refused, and no link was created: {why} {IMPORT_ADVICE} create the link with --schema-context .NAME"
                )));
            }
        }
    }
    Ok(())
}

/// What one link on one node knows about the registry of a tenant.
#[derive(Default)]
struct TenantGuard {
    /// When the issuer of the registry's ids was last looked up.
    looked_up: Option<Instant>,
    /// When the local registry was last read.
    refreshed: Option<Instant>,
    registries: Registries,
    /// By local topic id.
    accepted: BTreeMap<TopicId, AcceptedIds>,
}

/// The schema ids of one topic that need no new comparison until [`ACCEPTED_FOR`] has passed.
struct AcceptedIds {
    /// Each id is in one of the two registries, which bounds the size of the set.
    ids: BTreeSet<i32>,
    since: Instant,
}

/// A topic of this cluster.
#[derive(Clone, Copy)]
pub(crate) struct LocalTopic<'a> {
    pub(crate) name: &'a str,
    pub(crate) id: TopicId,
}

/// The guards of one link, by the name of their schemas topic. The link's appenders share them.
#[derive(Default)]
pub(crate) struct SchemaGuard(Mutex<BTreeMap<String, TenantGuard>>);

impl SchemaGuard {
    /// Checks the schema ids in batches that are about to be appended to `topic`.
    ///
    /// # Errors
    /// `INVALID_RECORD` if the batches must not be copied. After any other error, try again.
    pub(crate) fn check(
        &self,
        link: &ActiveLink,
        local: &mut Client,
        source: &mut SourceClient,
        topic: LocalTopic<'_>,
        batches: &[u8],
    ) -> Result<()> {
        if is_schemas_topic(topic.name) || link.settings.trusts_schema_ids() {
            return Ok(());
        }
        let name = schemas_topic_for(topic.name);
        let mut all = lock(&self.0);
        let guard = all.entry(name.clone()).or_default();
        if guard.cached_issuer(link, local, &name, topic.id)? == IdIssuer::Source {
            return Ok(());
        }
        drop(all);
        // The search decompresses the batches, so it runs without the lock.
        let mut ids = BTreeSet::new();
        each_schema_id(batches, |id| {
            if let SchemaId::Number(id @ 1..) = id {
                ids.insert(id);
            }
        });
        if ids.is_empty() {
            return Ok(());
        }
        let mut all = lock(&self.0);
        let guard = all.entry(name).or_default();
        guard.check_ids(&link.settings, local, source, topic, ids)
    }
}

impl TenantGuard {
    /// Which cluster assigns the ids in `registry`. Each new look-up also expires old acceptances.
    fn cached_issuer(
        &mut self,
        link: &ActiveLink,
        local: &mut Client,
        registry: &str,
        topic_id: TopicId,
    ) -> Result<IdIssuer> {
        if self
            .looked_up
            .is_none_or(|at| at.elapsed() >= REFRESH_EVERY)
        {
            let topics = link.topics();
            let topic = topics.iter().find(|it| it.id == topic_id);
            let source = topic.map(|it| &*it.source.cluster);
            self.registries.issuer = look_up_issuer(local, registry, source)?;
            self.looked_up = Some(Instant::now());
            self.accepted
                .retain(|_, it| it.since.elapsed() < ACCEPTED_FOR);
        }
        Ok(self.registries.issuer)
    }

    /// Compares the schemas of these ids in both registries. Only accepted ids are cached, so a
    /// stopped topic can continue as soon as the user has fixed its context.
    fn check_ids(
        &mut self,
        settings: &LinkSettings,
        local: &mut Client,
        source: &mut SourceClient,
        topic: LocalTopic<'_>,
        mut ids: BTreeSet<i32>,
    ) -> Result<()> {
        let name = schemas_topic_for(topic.name);
        let registries = &mut self.registries;
        if self
            .refreshed
            .is_none_or(|at| at.elapsed() >= REFRESH_EVERY)
        {
            registries.own.catch_up(local, &name)?;
            self.refreshed = Some(Instant::now());
        }
        let accepted = self
            .accepted
            .entry(topic.id)
            .or_insert_with(|| AcceptedIds {
                ids: BTreeSet::new(),
                since: Instant::now(),
            });
        let may_clash = |id: i32| {
            registries.issuer == IdIssuer::ThirdCluster || registries.own.ids.has_anywhere(id)
        };
        ids.retain(|id| may_clash(*id) && !accepted.ids.contains(id));
        if ids.is_empty() {
            return Ok(());
        }
        registries.own.catch_up(local, &name)?;
        // The source registers a schema before any record uses it. The batches are fetched already,
        // so this read sees all their schemas.
        let source_context = source.request(|client| {
            registries.source.catch_up(client, &name)?;
            context_of(client, topic.name)
        })?;
        let local_context = context_of(local, topic.name)?;
        let Some(why) = registries.find_conflict(settings, &source_context, &local_context, &ids)
        else {
            let both = [&registries.own.ids, &registries.source.ids];
            ids.retain(|id| both.iter().any(|registry| registry.has_anywhere(*id)));
            accepted.ids.append(&mut ids);
            return Ok(());
        };
        let why = format!(
            "{why} {IMPORT_ADVICE} run `streambus topic alter TOPIC --set {CONTEXT}=.NAME` and `streambus mirror resume`"
        );
        Err(ClientError::refused("schemas", ErrorCode::InvalidRecord, why).into())
    }
}
