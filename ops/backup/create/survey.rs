//! Reads everything of a backup except the records.

mod topic_acls;
mod updates;
mod views;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use streambus_client::blocking::{Client, ConfigOwner};
use streambus_client::error::ClientError;
use streambus_client::mirror::MirrorQuery;
use streambus_client::partition::TopicPartition;
use streambus_client::router::Topic;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_proto::inserted::Inserted;
use streambus_proto::queries::{CATALOGUE_TOPIC, is_reserved_topic};
use streambus_proto::recovery::{
    Carriage, InternalTopic, has_only_offsets, is_query_state, is_share_group,
};
use streambus_streams::recovery::ExportedQuery;
use streambus_streams::{RefusalKind, recovery};
use streambus_telemetry::now_ms;

use super::TopicPattern;
use crate::cluster::groups::TopicNames;
use crate::cluster::{
    RECOVER_LABEL, RESTORE_LABEL, connect_as, group_name, groups, logs, rights, schemas_of,
    settings, share_groups, tenant_of, tenants,
};
use crate::create::CreateRequest;
use crate::digest::sha256;
use crate::manifest::{Contents, SavedGroup, SavedPartition, SavedTopic};
use crate::notes::{Notes, Omission};
use crate::{BackupError, Connector, Warning};

pub(super) use updates::Commits;

/// How often the topics are listed, if one is deleted meanwhile.
const TRIES_MAX: u32 = 3;
/// The broker calls a missing topic of a tenant invalid, for the slash in its name.
const DELETED: [ErrorCode; 2] = [
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::InvalidTopicException,
];

/// A cluster at the start of a backup.
pub(super) struct Survey {
    pub(super) cluster_id: String,
    /// Its partitions are still empty.
    pub(super) contents: Contents,
    pub(super) queries: Vec<ExportedQuery>,
    /// Whether the cluster is Kafka, or too old to take a cut.
    pub(super) lacks_cuts: bool,
    /// Whether a coordinator was away.
    pub(super) lacks_groups: bool,
    allows_partial: bool,
    /// What the last reading of the groups has left out.
    omissions: Vec<Omission>,
}

impl Survey {
    pub(super) fn take(
        client: &mut Client,
        connector: &dyn Connector,
        request: &CreateRequest,
        notes: &mut Notes<'_>,
    ) -> Result<Survey, BackupError> {
        catch_up(client)?;
        let pattern = request.topics.as_ref();
        let version = client.cluster_version()?;
        // Kafka before 2.8 has no `DescribeCluster`.
        let view = client.retrying(|client| client.metadata(Some(&[])))?;
        let mut survey = Survey {
            cluster_id: view.cluster_id.unwrap_or_default(),
            contents: Contents::default(),
            queries: Vec::new(),
            lacks_cuts: version < Some(6),
            lacks_groups: false,
            allows_partial: request.allow_partial,
            omissions: Vec::new(),
        };
        if pattern.is_none() {
            survey.read_cluster(client, notes)?;
            if has_topic(client, InternalTopic::QUERIES)? {
                survey.read_queries(client, request, notes)?;
            }
        }
        for tries in 1.. {
            match survey.read_topics(client, connector, pattern) {
                Err(BackupError::Client(error))
                    if error.code().is_some_and(|code| DELETED.contains(&code))
                        && tries < TRIES_MAX => {}
                read => {
                    read?;
                    break;
                }
            }
        }
        // Release 0.5 would restore them into a cluster that is in use.
        let stores_acls = version.is_none_or(|version| version >= 6);
        if pattern.is_some()
            && !topic_acls::save(client, connector, &mut survey.contents, stores_acls)?
        {
            notes.omit(Omission::Acls);
        }
        survey.seal_groups();
        survey.omissions.drain(..).for_each(|one| notes.omit(one));
        if pattern.is_some() && version.is_none() && !has_topic(client, InternalTopic::OFFSETS)? {
            notes.warn(Warning::UnprovedGroups);
        }
        survey.drop_users_of_deleted_tenants(connector)?;
        match pattern {
            Some(pattern) if survey.contents.names().next().is_none() => {
                Err(BackupError::NoMatch(pattern.text.clone()))
            }
            _ => {
                survey.name_lacking_topics(client, pattern, notes)?;
                Ok(survey)
            }
        }
    }

    /// Ends a reading of the groups.
    fn seal_groups(&mut self) {
        self.contents.offsets_ms = Some(now_ms());
        self.lacks_groups = self
            .omissions
            .iter()
            .any(|one| matches!(one, Omission::Groups(_)));
    }

    /// Names the topics that were asked for and are absent, and those that a restore still fills.
    fn name_lacking_topics(
        &self,
        client: &mut Client,
        pattern: Option<&TopicPattern>,
        notes: &mut Notes<'_>,
    ) -> Result<(), ClientError> {
        let saved: BTreeSet<&str> = self.contents.names().map(String::as_str).inserted();
        for name in pattern.into_iter().flat_map(TopicPattern::names) {
            if !saved.contains(&*name) {
                notes.omit(Omission::NamedTopic(name));
            }
        }
        let mirrors = match client.describe_mirrors(&MirrorQuery::default()) {
            Err(ClientError::Unsupported(_)) => return Ok(()),
            Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => {
                return Ok(());
            }
            mirrors => mirrors?,
        };
        for topic in mirrors.topics {
            if topic.state.is_mirror()
                && [RESTORE_LABEL, RECOVER_LABEL]
                    .iter()
                    .any(|label| topic.source.link.starts_with(label))
                && saved.contains(&*topic.name)
            {
                notes.omit(Omission::Unrestored(topic.name));
            }
        }
        Ok(())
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
        match client.describe_mirrors(&MirrorQuery::default()) {
            Err(ClientError::Unsupported(_)) => {}
            mirrors => mirrors?
                .links
                .into_iter()
                .for_each(|link| notes.omit(Omission::Link(link.name))),
        }
        self.contents.acls = rights::acls(client)?;
        match rights::quotas(client) {
            Err(ClientError::Unsupported(_)) => notes.omit(Omission::Quotas),
            quotas => self.contents.quotas = quotas?,
        }
        let described = settings::describe(client, ConfigOwner::Cluster, &[""])?;
        for hidden in described[""].own().filter(|one| one.value.is_none()) {
            notes.omit(Omission::Secret(hidden.name.clone()));
        }
        self.contents.settings = settings::own(&described[""]);
        // It is about this cluster's store, and a restored cluster has another one.
        self.contents
            .settings
            .remove(streambus_settings::tiering::READ_ONLY);
        Ok(())
    }

    /// Before the topics, so that each query's topics are listed.
    fn read_queries(
        &mut self,
        client: &mut Client,
        request: &CreateRequest,
        notes: &mut Notes<'_>,
    ) -> Result<(), BackupError> {
        if request.no_queries {
            notes.omit(Omission::Queries);
            return Ok(());
        }
        match recovery::export(client) {
            Err(error) if self.allows_partial && error.kind == RefusalKind::Unavailable => notes
                .omit(Omission::Partition {
                    partition: TopicPartition::new(CATALOGUE_TOPIC, 0),
                    from: 0,
                }),
            queries => self.queries = queries?,
        }
        Ok(())
    }

    fn read_topics(
        &mut self,
        client: &mut Client,
        connector: &dyn Connector,
        pattern: Option<&TopicPattern>,
    ) -> Result<(), BackupError> {
        let mut topics = client.retrying(Client::list_topics)?;
        self.omissions.clear();
        self.choose_views(&topics, pattern);
        topics.retain(|topic| !topic.is_view());
        let outputs: BTreeSet<&str> = self
            .queries
            .iter()
            .flat_map(|query| &query.outputs)
            .map(String::as_str)
            .inserted();
        let chosen = topics.iter().filter(|it| is_chosen(&it.name, pattern));
        let needed: BTreeSet<_> = chosen.map(|it| schemas_of(&it.name)).inserted();
        let mut registries = BTreeSet::new();
        for name in topics.iter().map(|it| &*it.name) {
            if !needed.contains(name) || is_chosen(name, pattern) {
                continue;
            }
            if logs::is_denied(client, name) || settings::is_denied(client, name) {
                self.omissions.push(Omission::Schemas(name.to_owned()));
            } else {
                registries.insert(name.to_owned());
            }
        }
        topics.retain(|topic| {
            let name = &*topic.name;
            !topic.is_internal
                && (is_chosen(name, pattern) || outputs.contains(name) || registries.contains(name))
        });
        let denied = topics.extract_if(.., |topic| {
            &*topic.name == InternalTopic::AUDIT.name() && logs::is_denied(client, &topic.name)
        });
        self.omissions
            .extend(denied.map(|topic| Omission::AuditLog(topic.name.to_string())));
        for topic in topics
            .iter_mut()
            .filter(|topic| topic.partitions.is_empty())
        {
            *topic = client.wait_for_topic(&topic.name)?;
        }
        self.read_tenants(client, connector, &mut topics, pattern.is_none())?;
        self.contents.topics = saved_topics(client, &topics)?;
        self.check_views(client)?;
        let names = self.contents.names().cloned().collect();
        self.contents.groups = self.saved_groups(client, None, &names, pattern.is_none())?;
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
        let mut own: BTreeMap<String, TopicNames> = BTreeMap::new();
        let views = self.contents.views.iter().map(|view| &*view.name);
        for name in topics.iter().map(|topic| &*topic.name).chain(views) {
            if let Some(id) = tenant_of(name) {
                let names = own.entry(id.to_owned()).or_default();
                names.insert(name.to_owned());
            }
        }
        if !is_whole && own.is_empty() {
            return Ok(());
        }
        let mut all = tenants::list(client)?;
        all.retain(|tenant| is_whole || own.contains_key(&tenant.id));
        let has_tenant =
            |name: &str| tenant_of(name).is_none_or(|id| tenants::find(&all, id).is_some());
        topics.retain(|topic| has_tenant(&topic.name));
        self.contents.views.retain(|view| has_tenant(&view.name));
        for tenant in &mut all {
            let mut within = tenants::connect_within(connector, &tenant.id)?;
            let topics = own.remove(&tenant.id).unwrap_or_default();
            tenant.groups = self.saved_groups(&mut within, Some(&tenant.id), &topics, is_whole)?;
            if is_whole {
                tenant.acls = rights::acls(&mut within)?;
            }
        }
        self.contents.tenants = all;
        Ok(())
    }

    fn saved_groups(
        &mut self,
        client: &mut Client,
        tenant: Option<&str>,
        names: &TopicNames,
        with_settings: bool,
    ) -> Result<Vec<SavedGroup>, ClientError> {
        let listed = if self.allows_partial {
            // A coordinator that was waited for once is not waited for in each tenant.
            let has_waited = self
                .omissions
                .iter()
                .any(|one| matches!(one, Omission::Groups(_)));
            let patience = Duration::from_secs(if has_waited { 0 } else { 15 });
            let (listed, gaps) = client
                .with_patience(patience, Client::gather_groups)?
                .partial();
            let whose = tenant.map_or_default(|id| format!("tenant {id}, "));
            self.omissions.extend(
                gaps.iter()
                    .map(|gap| Omission::Groups(format!("{whose}{gap}"))),
            );
            listed
        } else {
            client.gather_groups()?.whole()?
        };
        let mut saved: BTreeMap<String, SavedGroup> = BTreeMap::new();
        for group in listed {
            let found = if is_share_group(&group.kind) {
                share_groups::save(client, tenant, &group.id, names)
            } else if has_only_offsets(&group.kind) {
                groups::offsets(client, tenant, &group.id, names).map(|offsets| SavedGroup {
                    offsets,
                    ..SavedGroup::default()
                })
            } else {
                self.omissions.push(Omission::GroupOfType {
                    id: group_name(tenant, &group.id),
                    kind: group.kind,
                });
                continue;
            };
            match found {
                Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => {}
                Err(error) if self.allows_partial && error.may_pass() => self
                    .omissions
                    .push(Omission::Groups(group_name(tenant, &group.id))),
                found => drop(saved.insert(group.id, found?)),
            }
        }
        if with_settings {
            let configured = settings::configured_groups(client)?;
            let configured: Vec<&str> = configured.iter().map(String::as_str).collect();
            for (id, set) in settings::describe(client, ConfigOwner::Group, &configured)? {
                saved.entry(id).or_default().settings = settings::own(&set);
            }
        }
        saved.retain(|_, group| {
            !group.offsets.is_empty()
                || !group.settings.is_empty()
                || group
                    .share_topics
                    .as_ref()
                    .is_some_and(|all| !all.is_empty())
        });
        Ok(saved
            .into_iter()
            .map(|(id, group)| SavedGroup { id, ..group })
            .collect())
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
            let shown: BTreeSet<String> = shown.into_iter().map(|user| user.name).inserted();
            users.retain(|user| !lacks_tenant(&user.name) || shown.contains(&user.name));
        }
        Ok(())
    }
}

fn has_topic(client: &mut Client, wanted: InternalTopic) -> Result<bool, ClientError> {
    Ok(client
        .retrying(Client::list_topics)?
        .iter()
        .any(|topic| &*topic.name == wanted.name()))
}

/// Whether a topic belongs in the backup. The state of a query is of no use without the query.
fn is_chosen(topic: &str, pattern: Option<&TopicPattern>) -> bool {
    let is_carried =
        InternalTopic::named(topic).is_none_or(|one| one.holds().in_backup() == Carriage::Carried);
    !is_reserved_topic(topic)
        && pattern.map_or(is_carried && !is_query_state(topic), |one| {
            one.whole.is_match(topic)
        })
}

/// Waits until the node knows every topic and user that exists now.
pub(super) fn catch_up(client: &mut Client) -> Result<(), ClientError> {
    match client.catch_up() {
        Err(ClientError::Unsupported(_)) => Ok(()),
        Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => Ok(()),
        caught_up => caught_up,
    }
}

/// Kafka before 2.8 has no ids, so the name stands for one. The copier notices a topic that was
/// created anew there, because it lacks the last batch.
fn id_of(topic: &Topic, cluster: Option<&str>) -> TopicId {
    if topic.id != TopicId::ZERO {
        return topic.id;
    }
    let sum = sha256(format!("{} {}", cluster.unwrap_or_default(), topic.name).as_bytes());
    let bits = u128::from_str_radix(&sum[..32], 16).expect("a checksum has hex digits");
    TopicId(bits.to_be_bytes())
}

fn saved_topics(client: &mut Client, topics: &[Topic]) -> Result<Vec<SavedTopic>, ClientError> {
    let names: Vec<&str> = topics.iter().map(|topic| &*topic.name).collect();
    let described = settings::describe(client, ConfigOwner::Topic, &names)?;
    let wanted = client.wanted_replicas(&names)?;
    let saved = topics.iter().map(|topic| {
        let described = &described[&*topic.name];
        let present = topic.replication_factor();
        let factor = wanted.get(&*topic.name).copied().or(present).unwrap_or(1);
        let settings = settings::own(described);
        let inherited = settings::inherited(described);
        SavedTopic {
            name: topic.name.to_string(),
            id: id_of(topic, client.router().cluster_id()).to_string(),
            replication_factor: i16::try_from(factor.max(1)).unwrap_or(i16::MAX),
            settings,
            inherited,
            delete_retention_ms: described.delete_retention_ms(),
            partitions: vec![SavedPartition::default(); topic.partitions.len()],
        }
    });
    Ok(saved.collect())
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
