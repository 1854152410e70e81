//! Finds the views, queries, links and groups that use topics.

use std::collections::BTreeSet;

use streambus_client::blocking::{Client, LogRanges, RightQuery};
use streambus_client::error::ClientError;
use streambus_client::mirror::MirrorQuery;
use streambus_client::partition::TopicPartition;
use streambus_client::router::Topic;
use streambus_proto::acl::{AclOperation, CLUSTER_NAME, ResourceType};
use streambus_proto::recovery::is_query_state;
use streambus_proto::tenant::{joined, split};
use streambus_settings::units::count;
use streambus_streams::calls::{self, QuerySummary};

use super::words::listed;
use super::{Dependent, DependentKind, PATIENCE, Preview, internal};
use crate::groups::Group;
use crate::{acls, partitions, views};

/// The most groups that a preview asks about. Each costs two requests.
const GROUPS_MAX: usize = 2_000;

/// What becomes of the topics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TopicFate {
    Deleted,
    /// They stay, and lose records.
    Shortened,
}

impl Preview {
    /// Adds who uses these topics: a service of the cluster, queries, links and groups, also
    /// through views. `lost` has the offsets that go.
    pub(super) fn add_users_of(
        &mut self,
        client: &mut Client,
        topics: &[&str],
        lost: &LogRanges,
        fate: TopicFate,
    ) {
        if topics.is_empty() {
            return;
        }
        self.losses.extend(internal::meanings(client, topics));
        let views = self.add_views_of(client, topics, fate);
        let lost = &with_views(lost, &views);
        let mut topics: BTreeSet<&str> = topics.iter().copied().collect();
        topics.extend(views.iter().map(|view| &*view.name));
        let of_tenants = topics.iter().any(|name| split(name).is_some());
        if of_tenants {
            self.unknown
                .push("the groups of tenants are not checked".to_owned());
        }
        let queries = self.queries(client, of_tenants);
        let mut found: Vec<Dependent> = queries
            .iter()
            .flat_map(|query| uses_by_query(query, &topics, fate))
            .collect();
        client.with_patience(PATIENCE, |client| {
            found.extend(self.links_of(client, &topics, fate));
            found.extend(self.groups_of(client, &topics, lost));
        });
        self.add_dependents(found);
    }

    /// The views of these topics. It names those that are deleted with them.
    fn add_views_of(
        &mut self,
        client: &mut Client,
        topics: &[&str],
        fate: TopicFate,
    ) -> Vec<Topic> {
        let views = self.known("views", views::of(client, topics));
        let views = views.unwrap_or_default();
        if fate == TopicFate::Shortened {
            return views;
        }
        let mut ending: Vec<&str> = views.iter().map(|view| &*view.name).collect();
        ending.retain(|name| !topics.contains(name));
        if !ending.is_empty() {
            let number = count(ending.len() as u64, "view");
            let loss = format!("{number} will be deleted too: {}", listed(ending));
            self.losses.push(loss);
        }
        if matches!(acls::sees_all(client, ResourceType::Topic), Ok(false)) {
            self.unknown
                .push("views that the user may not describe are not checked".to_owned());
        }
        views
    }

    /// The stored queries that the user may see.
    pub(super) fn queries(&mut self, client: &mut Client, of_tenants: bool) -> Vec<QuerySummary> {
        let Some(is_admin) = self.may_on_cluster(client, AclOperation::Alter) else {
            return Vec::new();
        };
        if !is_admin {
            self.unknown
                .push("only an admin sees the queries of other users".to_owned());
        }
        let queries = calls::list(client, of_tenants && is_admin);
        self.known("queries", queries).unwrap_or_default()
    }

    /// Asks quietly, so that a preview leaves no denial in the audit log. `None` on Kafka, which
    /// has neither queries nor links.
    fn may_on_cluster(&mut self, client: &mut Client, operation: AclOperation) -> Option<bool> {
        let query = RightQuery {
            operation,
            resource_type: ResourceType::Cluster,
            name: CLUSTER_NAME,
            is_quiet: true,
            change: None,
        };
        match client.check_right(query) {
            Err(ClientError::Unsupported(_)) => None,
            decided => Some(self.known("queries and links", decided)?.is_allowed),
        }
    }

    fn links_of(
        &mut self,
        client: &mut Client,
        topics: &BTreeSet<&str>,
        fate: TopicFate,
    ) -> Vec<Dependent> {
        match self.may_on_cluster(client, AclOperation::Describe) {
            Some(true) => {}
            Some(false) => {
                self.unknown
                    .push("only a user who may describe the cluster sees links".to_owned());
                return Vec::new();
            }
            None => return Vec::new(),
        }
        let mirrors = client.describe_mirrors(&MirrorQuery::default());
        let mirrors = self.known("links", mirrors).unwrap_or_default();
        let effect = match fate {
            TopicFate::Deleted => "copies anew only what its source still has",
            TopicFate::Shortened => "does not copy deleted records again",
        };
        let dependents = mirrors.links.iter().filter_map(|link| {
            let mirrored = mirrors.topics.iter().filter(|topic| {
                topic.source.link == link.name
                    && topic.state.is_mirror()
                    && topics.contains(&*topic.name)
            });
            let names = listed(mirrored.map(|topic| &topic.name));
            (!names.is_empty()).then(|| Dependent {
                kind: DependentKind::Link,
                name: link.name.clone(),
                message: format!("link {} mirrors {names}, and {effect}", link.name),
            })
        });
        dependents.collect()
    }

    fn groups_of(
        &mut self,
        client: &mut Client,
        topics: &BTreeSet<&str>,
        lost: &LogRanges,
    ) -> Vec<Dependent> {
        let Some(listed) = self.known("groups", client.gather_groups()) else {
            return Vec::new();
        };
        let listed = self.found("the list of groups", listed).into_iter();
        // A query is named itself, and not by its groups.
        let mut ids: Vec<String> = listed
            .map(|group| group.id)
            .filter(|id| !is_query_state(id))
            .collect();
        if ids.len() > GROUPS_MAX {
            self.unknown.push(format!(
                "only {GROUPS_MAX} of {} groups are checked",
                ids.len()
            ));
            ids.truncate(GROUPS_MAX);
        }
        let (groups, hidden) = self.found("the position", Group::gather(client, &ids));
        let sees_all = acls::sees_all(client, ResourceType::Group);
        if !hidden.is_empty() || self.known("groups", sees_all) == Some(false) {
            self.unknown
                .push("groups that the user may not describe are not checked".to_owned());
        }
        let is_counted = self.records.is_some();
        let dependents = groups
            .iter()
            .map(|group| use_by_group(group, topics, lost, is_counted));
        dependents.flatten().collect()
    }
}

/// A view loses the offsets that its base loses.
fn with_views(lost: &LogRanges, views: &[Topic]) -> LogRanges {
    let mut all = lost.clone();
    for view in views {
        for partition in partitions::all(view) {
            let in_base = TopicPartition::new(view.stored_name(), partition.index);
            all.extend(lost.get(&in_base).map(|range| (partition, range.clone())));
        }
    }
    all
}

/// A group uses a topic if it has an offset there, or a member that reads it. `is_counted` says
/// whether `lost` has each partition that loses records.
fn use_by_group(
    group: &Group,
    topics: &BTreeSet<&str>,
    lost: &LogRanges,
    is_counted: bool,
) -> Option<Dependent> {
    let mut progress = group.progress_in(lost);
    progress.retain(|one| topics.contains(&*one.partition.topic));
    let read: BTreeSet<&str> = progress.iter().map(|one| &*one.partition.topic).collect();
    if read.is_empty() {
        return None;
    }
    let unread = progress.iter().filter_map(|one| {
        let first = one.committed.max(one.earliest)?;
        u64::try_from(one.latest? - first).ok()
    });
    let effect = match unread.sum::<u64>() {
        _ if !is_counted => ", and may lose unread records".to_owned(),
        0 => String::new(),
        unread => format!(", and loses up to {}", count(unread, "unread record")),
    };
    let id = &group.description.id;
    Some(Dependent {
        kind: DependentKind::Group,
        name: id.clone(),
        message: format!("group {id} reads {}{effect}", listed(read)),
    })
}

fn uses_by_query(query: &QuerySummary, topics: &BTreeSet<&str>, fate: TopicFate) -> Vec<Dependent> {
    // An operator sees a tenant's query as `TENANT/NAME`, and its topics by the tenant's names.
    let (tenant, own_name) = split(&query.name).unzip();
    let stored = |name: &str| tenant.map_or_else(|| name.to_owned(), |id| joined(id, name));
    let prefix = stored(&calls::prefix(own_name.unwrap_or(&query.name)));
    let uses = topics.iter().filter_map(|topic| {
        let (usage, effect) = if query.sources.iter().any(|it| stored(it) == *topic) {
            (
                "reads",
                ", and stops for good, also if the topic is created again",
            )
        } else if stored(&query.sink) == *topic {
            ("writes", ", and fails until the topic is created again")
        } else if topic.starts_with(&prefix) {
            ("owns", ", and needs it")
        } else {
            return None;
        };
        let effect = if fate == TopicFate::Deleted {
            effect
        } else {
            ""
        };
        Some(Dependent {
            kind: DependentKind::Query,
            name: query.name.clone(),
            message: format!("query {} {usage} {topic}{effect}", query.name),
        })
    });
    uses.collect()
}
