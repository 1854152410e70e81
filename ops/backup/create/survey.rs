//! Reads everything of a backup except the records.

use std::collections::{BTreeMap, BTreeSet};

use streambus_client::blocking::{Client, ConfigOwner};
use streambus_client::error::ClientError;
use streambus_client::partition::TopicPartition;
use streambus_client::router::Topic;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::queries::{CATALOGUE_TOPIC, is_reserved_topic};
use streambus_proto::tenant::split;

use super::TopicPattern;
use crate::cluster::groups::{self, TopicNames};
use crate::cluster::settings;
use crate::cluster::{connect_as, holds_schemas, logs, rights, tenant_of, tenants};
use crate::copier::Bounds;
use crate::manifest::{Contents, SavedGroup, SavedPartition, SavedTopic};
use crate::notes::{Notes, Omission};
use crate::{BackupError, Connector};

/// How often the topics are listed, if one is deleted meanwhile.
const TRIES_MAX: u32 = 3;

/// A cluster at the start of a backup.
pub(super) struct Survey {
    pub(super) cluster_id: String,
    /// Its partitions are still empty.
    pub(super) contents: Contents,
    pub(super) bounds: BTreeMap<TopicPartition, Bounds>,
}

impl Survey {
    pub(super) fn take(
        client: &mut Client,
        connector: &dyn Connector,
        pattern: Option<&TopicPattern>,
        notes: &mut Notes<'_>,
    ) -> Result<Survey, BackupError> {
        catch_up(client)?;
        let mut survey = Survey {
            cluster_id: client.describe_cluster()?.id,
            contents: Contents::default(),
            bounds: BTreeMap::new(),
        };
        if pattern.is_none() {
            survey.read_cluster(client, notes)?;
        }
        for tries in 1.. {
            match survey.read_topics(client, connector, pattern) {
                Err(BackupError::Client(error))
                    if error.code() == Some(ErrorCode::UnknownTopicOrPartition)
                        && tries < TRIES_MAX => {}
                read => {
                    read?;
                    break;
                }
            }
        }
        survey.drop_users_of_deleted_tenants(connector)?;
        match pattern {
            Some(pattern) if survey.contents.topics.is_empty() => {
                Err(BackupError::NoMatch(pattern.text.clone()))
            }
            _ => Ok(survey),
        }
    }

    /// What belongs to no topic and no group.
    fn read_cluster(
        &mut self,
        client: &mut Client,
        notes: &mut Notes<'_>,
    ) -> Result<(), BackupError> {
        match rights::users(client) {
            Ok(users) => self.contents.users = users,
            Err(ClientError::Unsupported(_)) => notes.omit(Omission::Users),
            Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => {
                return Err(BackupError::NoSuperUser);
            }
            Err(error) => return Err(error.into()),
        }
        let topics = client.retrying(Client::list_topics)?;
        if topics
            .iter()
            .any(|topic| own_name(&topic.name) == CATALOGUE_TOPIC)
        {
            notes.omit(Omission::Queries);
        }
        self.contents.acls = rights::acls(client)?;
        self.contents.quotas = rights::quotas(client)?;
        let described = settings::describe(client, ConfigOwner::Cluster, &[""])?;
        for hidden in described[""].own().filter(|one| one.value.is_none()) {
            notes.omit(Omission::Secret(hidden.name.clone()));
        }
        self.contents.settings = settings::own(&described[""]);
        Ok(())
    }

    /// The order matters. Group offsets come before the ends of the logs, so that none lies beyond
    /// them. The end of the schemas comes last, so that each record has its schema.
    fn read_topics(
        &mut self,
        client: &mut Client,
        connector: &dyn Connector,
        pattern: Option<&TopicPattern>,
    ) -> Result<(), BackupError> {
        let mut topics = client.retrying(Client::list_topics)?;
        topics.retain(|topic| !topic.is_internal && is_chosen(&topic.name, pattern));
        for topic in topics
            .iter_mut()
            .filter(|topic| topic.partitions.is_empty())
        {
            *topic = client.wait_for_topic(&topic.name)?;
        }
        self.read_tenants(client, connector, &mut topics, pattern.is_none())?;
        self.contents.topics = saved_topics(client, &topics)?;
        self.contents.groups = saved_groups(client, None, &topics, pattern.is_none())?;
        self.bounds.clear();
        for is_last in [false, true] {
            let some = topics
                .iter()
                .filter(|topic| holds_schemas(&topic.name) == is_last);
            let partitions = some.flat_map(|topic| {
                let indexes = (0..).take(topic.partitions.len());
                indexes.map(|index| TopicPartition::new(topic.name.clone(), index))
            });
            self.bounds
                .extend(logs::bounds(client, &partitions.collect::<Vec<_>>())?);
        }
        Ok(())
    }

    /// Reads all tenants, or those of the chosen topics. Removes the topics of tenants that are
    /// being deleted.
    fn read_tenants(
        &mut self,
        client: &mut Client,
        connector: &dyn Connector,
        topics: &mut Vec<Topic>,
        is_whole: bool,
    ) -> Result<(), BackupError> {
        let mut own: BTreeMap<String, Vec<Topic>> = BTreeMap::new();
        for topic in topics.iter() {
            if let Some(id) = tenant_of(&topic.name) {
                own.entry(id.to_owned()).or_default().push(topic.clone());
            }
        }
        if !is_whole && own.is_empty() {
            return Ok(());
        }
        let mut all = tenants::list(client)?;
        all.retain(|tenant| is_whole || own.contains_key(&tenant.id));
        topics.retain(|topic| {
            tenant_of(&topic.name).is_none_or(|id| tenants::find(&all, id).is_some())
        });
        for tenant in &mut all {
            let mut within = tenants::connect_within(connector, &tenant.id)?;
            let topics = own.remove(&tenant.id).unwrap_or_default();
            tenant.groups = saved_groups(&mut within, Some(&tenant.id), &topics, is_whole)?;
            if is_whole {
                tenant.acls = rights::acls(&mut within)?;
            }
        }
        self.contents.tenants = all;
        Ok(())
    }

    /// Without its tenant, a restored `ID/NAME` would be a user of the default tenant.
    fn drop_users_of_deleted_tenants(
        &mut self,
        connector: &dyn Connector,
    ) -> Result<(), BackupError> {
        let Contents {
            users,
            tenants: saved,
            ..
        } = &mut self.contents;
        let lacks_tenant =
            |name: &str| tenant_of(name).is_some_and(|id| tenants::find(saved, id).is_none());
        if users.iter().any(|user| lacks_tenant(&user.name)) {
            // An ordinary client sees only the users of the default tenant.
            let shown = connect_as(connector, "streambus-backup")?.describe_users()?;
            let shown: BTreeSet<String> = shown.into_iter().map(|user| user.name).collect();
            users.retain(|user| !lacks_tenant(&user.name) || shown.contains(&user.name));
        }
        Ok(())
    }
}

fn own_name(topic: &str) -> &str {
    split(topic).map_or(topic, |(_, own)| own)
}

/// Whether a topic belongs in the backup. The positions of stored queries are bound to the ids of
/// topics, so their state is of no use after a restore. The records that they rejected are.
fn is_chosen(topic: &str, pattern: Option<&TopicPattern>) -> bool {
    let own = own_name(topic);
    let is_query_state = own.starts_with("_query.") && own.rsplit('.').next() != Some("rejected");
    !is_reserved_topic(own) && pattern.map_or(!is_query_state, |one| one.whole.is_match(topic))
}

/// Waits until the node knows every topic and user that exists now.
fn catch_up(client: &mut Client) -> Result<(), ClientError> {
    match client.catch_up() {
        Err(ClientError::Unsupported(_)) => Ok(()),
        Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => Ok(()),
        caught_up => caught_up,
    }
}

fn saved_topics(client: &mut Client, topics: &[Topic]) -> Result<Vec<SavedTopic>, ClientError> {
    let names: Vec<&str> = topics.iter().map(|topic| &*topic.name).collect();
    let described = settings::describe(client, ConfigOwner::Topic, &names)?;
    let wanted = client.wanted_replicas(&names)?;
    let saved = topics.iter().map(|topic| {
        let described = &described[&*topic.name];
        // The least, because a reassignment adds replicas for a while.
        let present = topic
            .partitions
            .values()
            .map(|one| one.replicas.len())
            .min();
        let factor = wanted.get(&*topic.name).copied().or(present).unwrap_or(1);
        SavedTopic {
            name: topic.name.to_string(),
            id: topic.id.to_string(),
            replication_factor: i16::try_from(factor.max(1)).unwrap_or(i16::MAX),
            settings: settings::own(described),
            delete_retention_ms: described.delete_retention_ms(),
            partitions: vec![SavedPartition::default(); topic.partitions.len()],
        }
    });
    Ok(saved.collect())
}

fn saved_groups(
    client: &mut Client,
    tenant: Option<&str>,
    topics: &[Topic],
    with_settings: bool,
) -> Result<Vec<SavedGroup>, ClientError> {
    let names: TopicNames = topics.iter().map(|topic| topic.name.to_string()).collect();
    let listed = client.gather_groups()?.whole()?;
    let mut ids: BTreeSet<String> = listed.into_iter().map(|group| group.id).collect();
    let mut described = BTreeMap::new();
    if with_settings {
        let configured = settings::configured_groups(client)?;
        let configured: Vec<&str> = configured.iter().map(String::as_str).collect();
        described = settings::describe(client, ConfigOwner::Group, &configured)?;
        ids.extend(described.keys().cloned());
    }
    let mut saved = Vec::new();
    for id in ids {
        let offsets = match groups::offsets(client, tenant, &id, &names) {
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Vec::new(),
            offsets => offsets?,
        };
        let settings = described.get(&id).map(settings::own).unwrap_or_default();
        if !offsets.is_empty() || !settings.is_empty() {
            saved.push(SavedGroup {
                id,
                settings,
                offsets,
            });
        }
    }
    Ok(saved)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_state_of_queries_is_left_out() {
        let all = TopicPattern::new(".*").unwrap();
        for (topic, by_default, on_request) in [
            ("orders", true, true),
            ("_query.q.rejected", true, true),
            ("_query.q.0badcafe.1.shuffle", false, true),
            ("shop/_query.q.0badcafe.1.shuffle", false, true),
            (CATALOGUE_TOPIC, false, false),
        ] {
            assert_eq!(is_chosen(topic, None), by_default, "{topic}");
            assert_eq!(is_chosen(topic, Some(&all)), on_request, "{topic}");
        }
    }
}
