//! Brings the partitions and the groups of a survey up to the time of a cut.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use streambus_client::blocking::{Client, Cut, TransactionFilter};
use streambus_client::error::ClientError;
use streambus_proto::inserted::Inserted;
use streambus_proto::messages::ListTransactionsRequest;
use streambus_proto::recovery::{InternalTopic, is_query_state};
use streambus_telemetry::now_ms;

use super::{DELETED, Survey, is_chosen, saved_topics};
use crate::BackupError;
use crate::cluster::groups::TopicNames;
use crate::cluster::{tenant_of, tenants};
use crate::create::cut::CutSearch;
use crate::manifest::{SavedGroup, SavedOffset, SavedPartition};

/// The survey has offsets already, so an update does not wait long for a coordinator.
const PATIENCE: Duration = Duration::from_secs(15);

/// What the coordinators of transactions did while the groups were read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::create) enum Commits {
    /// They list no transactional id, or may hide some.
    Unknown,
    /// None wrote the markers of a commit.
    Resting,
    /// One did.
    Running,
}

fn commits(client: &mut Client) -> Result<Commits, ClientError> {
    if let Err(ClientError::Unsupported(_)) = client.version_of::<ListTransactionsRequest<'_>>(None)
    {
        return Ok(Commits::Unknown);
    }
    let listed = client
        .gather_transactions(&TransactionFilter::default())?
        .whole()?;
    let of_users = listed.iter().filter(|one| !is_query_state(&one.id));
    let states = of_users.map(|one| match &*one.state {
        "PrepareCommit" => Commits::Running,
        _ => Commits::Resting,
    });
    Ok(states.max().unwrap_or(Commits::Unknown))
}

impl Survey {
    /// Adds the topics and partitions that were created since. Returns whether there were any.
    pub(in crate::create) fn add_partitions(
        &mut self,
        client: &mut Client,
        search: &CutSearch<'_>,
    ) -> Result<bool, ClientError> {
        let mut topics = client.retrying(Client::list_topics)?;
        let known = self.contents.topics_by_name();
        topics.retain(|topic| {
            let name = &*topic.name;
            topic.partitions.len() > known.get(name).map_or(0, |one| one.partitions.len())
                && !topic.is_internal
                && !topic.is_view()
                && name != InternalTopic::AUDIT.name()
                && is_chosen(name, search.pattern)
                && !search.outputs.contains(name)
                && tenant_of(name)
                    .is_none_or(|id| tenants::find(&self.contents.tenants, id).is_some())
        });
        if topics.is_empty() {
            return Ok(false);
        }
        let grown = match saved_topics(client, &topics) {
            Err(error) if error.code().is_some_and(|code| DELETED.contains(&code)) => Vec::new(),
            grown => grown?,
        };
        let all = &mut self.contents.topics;
        for topic in grown {
            match all.iter_mut().find(|known| known.name == topic.name) {
                Some(known) => known
                    .partitions
                    .resize(topic.partitions.len(), SavedPartition::default()),
                None => all.push(topic),
            }
        }
        Ok(true)
    }

    /// Reads the offsets of the groups again. After a failure they stay older, which skips nothing.
    pub(in crate::create) fn update_groups(
        &mut self,
        client: &mut Client,
        search: &CutSearch<'_>,
    ) -> Commits {
        if self.lacks_groups {
            return Commits::Unknown;
        }
        let found = client.with_patience(PATIENCE, |client| self.update_tenants(client, search));
        self.seal_groups();
        self.omissions.clear();
        found
            .ok()
            .filter(|_| !self.lacks_groups)
            .unwrap_or(Commits::Unknown)
    }

    /// Gives the groups that transactions commit for their offsets in the cut.
    pub(in crate::create) fn adopt_groups(&mut self, cut: &Cut, search: &CutSearch<'_>) {
        let mut covered: BTreeSet<String> = cut.topics.keys().cloned().inserted();
        covered.extend(self.contents.views_of(&covered));
        for ((tenant, id), positions) in &cut.groups {
            let mut tenants = self.contents.tenants.iter_mut();
            let groups = match tenant {
                None => Some(&mut self.contents.groups),
                Some(id) => tenants.find(|it| it.id == *id).map(|it| &mut it.groups),
            };
            let Some(groups) = groups.filter(|_| !is_query_state(id)) else {
                continue;
            };
            let place = groups.binary_search_by(|group| group.id.cmp(id));
            let place = place.unwrap_or_else(|place| {
                let id = id.clone();
                groups.insert(
                    place,
                    SavedGroup {
                        id,
                        ..SavedGroup::default()
                    },
                );
                place
            });
            let offsets = &mut groups[place].offsets;
            if offsets.iter().any(|it| search.outputs.contains(&it.topic)) {
                continue;
            }
            offsets.retain(|one| !covered.contains(&one.topic));
            let positions = positions.iter().filter(|it| covered.contains(&*it.0.topic));
            offsets.extend(positions.map(|(partition, one)| SavedOffset {
                topic: partition.topic.to_string(),
                partition: partition.index,
                offset: one.commit.offset.0,
                metadata: one.commit.metadata.clone(),
                leader_epoch: one.leader_epoch.map(|epoch| epoch.0),
            }));
        }
        self.contents.offsets_ms = Some(now_ms());
    }

    fn update_tenants(
        &mut self,
        client: &mut Client,
        search: &CutSearch<'_>,
    ) -> Result<Commits, BackupError> {
        let names = self.contents.names().cloned().collect();
        let (groups, mut all) = self.watch_groups(client, None, &names, search)?;
        merge(&mut self.contents.groups, groups, search);
        for place in 0..self.contents.tenants.len() {
            let id = self.contents.tenants[place].id.clone();
            let mut within = tenants::connect_within(search.connector, &id)?;
            within.set_patience(PATIENCE);
            let (groups, own) = self.watch_groups(&mut within, Some(&id), &names, search)?;
            merge(&mut self.contents.tenants[place].groups, groups, search);
            all = all.max(own);
        }
        Ok(all)
    }

    fn watch_groups(
        &mut self,
        client: &mut Client,
        tenant: Option<&str>,
        names: &TopicNames,
        search: &CutSearch<'_>,
    ) -> Result<(Vec<SavedGroup>, Commits), ClientError> {
        // Only a backup of the whole cluster is sure to have a super user, who sees all ids.
        let look = |client: &mut Client| match search.pattern {
            None => commits(client),
            Some(_) => Ok(Commits::Unknown),
        };
        let before = look(client)?;
        let groups = self.saved_groups(client, tenant, names, false)?;
        Ok((groups, before.max(look(client)?)))
    }
}

/// The outputs of queries end earlier than the cut, so the queries and their readers stay behind.
fn merge(groups: &mut Vec<SavedGroup>, newer: Vec<SavedGroup>, search: &CutSearch<'_>) {
    let mut by_id: BTreeMap<_, _> = groups.drain(..).map(|one| (one.id.clone(), one)).inserted();
    for group in newer {
        let mut topics = group.offsets.iter().map(|one| &one.topic);
        if !is_query_state(&group.id) && !topics.any(|topic| search.outputs.contains(topic)) {
            let settings = by_id.remove(&group.id).unwrap_or_default().settings;
            by_id.insert(group.id.clone(), SavedGroup { settings, ..group });
        }
    }
    groups.extend(by_id.into_values());
}
