//! Follows the offsets that groups commit at the source.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use streambus_client::blocking::{Client, GroupPositions, ListedGroup, Offsets, ShareTopics};
use streambus_client::error::ClientError;
use streambus_client::gathered::Gathered;
use streambus_client::mirror::MirrorState;
use streambus_client::partition::TopicPartition;
use streambus_proto::acl::{AclFilter, AclOperation};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::inserted::Inserted;
use streambus_proto::messages::DescribeClusterRequest;
use streambus_proto::recovery::{InternalTopic, has_only_offsets, is_query_state, is_share_group};
use streambus_proto::tenant::Quota;

use super::quotas::with_quotas_lifted;
use super::{LinkFollower, RoundSnapshot};
use crate::cut::GroupCut;
use crate::error::{MirrorError, Result};
use crate::requests::{now_ms, qualified_name};
use crate::rewind::is_failing_over;
use crate::status;

/// The time for groups in one round. The next round goes on with the next group.
const ROUND_TIME: Duration = Duration::from_secs(1);

/// A group at the source, and its tenant.
pub(super) type SourceGroup = (Option<String>, ListedGroup);

/// A group, what it lacks here, and whether that comes from a cut.
pub(super) type GroupVisit = (SourceGroup, Result<GroupUpdate>, bool);

/// What a group lacks here.
pub(super) enum GroupUpdate {
    Offsets(GroupPositions),
    Progress(ShareTopics),
}

impl GroupUpdate {
    fn is_empty(&self) -> bool {
        match self {
            GroupUpdate::Offsets(commits) => commits.is_empty(),
            GroupUpdate::Progress(topics) => topics.is_empty(),
        }
    }
}

/// One pass over all groups. It may take several rounds.
#[derive(Default)]
pub(super) struct GroupPass {
    unvisited: VecDeque<SourceGroup>,
    /// By group, from its last visit.
    notes: BTreeMap<String, String>,
    /// For each group that has not read what was removed here, a note.
    unread: BTreeMap<String, String>,
    /// The ends of all partitions of the source at one time, until the mirror has reached them.
    target: Option<(i64, Offsets)>,
}

pub(super) fn name_of((tenant, group): &SourceGroup) -> String {
    qualified_name(tenant.as_deref(), &group.id)
}

impl LinkFollower {
    /// The groups at the source that the link selects.
    fn list_source_groups(&mut self) -> Result<Gathered<Vec<SourceGroup>>> {
        let mut all = Vec::new();
        let mut gaps = Vec::new();
        let mut notes = Vec::new();
        for tenant in self.all_tenants() {
            if tenant.is_none() && self.link.settings.groups.trim().is_empty() {
                continue;
            }
            let (mut groups, unlisted) = self
                .clients_for(tenant.as_deref())?
                .0
                .impatiently(Client::gather_groups)?
                .partial();
            groups.retain(|it| {
                !is_query_state(&it.id)
                    && (tenant.is_some() || self.link.selection.groups.matches(&it.id))
            });
            all.extend(groups.into_iter().map(|group| (tenant.clone(), group)));
            gaps.extend(unlisted);
        }
        let others = all.extract_if(.., |(_, group)| {
            !has_only_offsets(&group.kind) && !is_share_group(&group.kind)
        });
        notes.extend(others.map(|it| {
            format!(
                "group {:?} is left out: it is a {} group",
                name_of(&it),
                it.1.kind
            )
        }));
        notes.extend(
            gaps.iter()
                .map(|gap| format!("the source does not list the groups of {gap}")),
        );
        self.set_notes("coordinators", notes);
        Ok(Gathered::new(all, gaps))
    }

    /// Returns a note unless the source lists all its groups. It does so for whoever may describe
    /// the cluster, and then each group that it does not show has its own note.
    pub(super) fn check_group_listing(&mut self) -> Result<Vec<String>> {
        if self.link.settings.groups.trim().is_empty() {
            return Ok(Vec::new());
        }
        let request = DescribeClusterRequest {
            include_cluster_authorized_operations: true,
            ..Default::default()
        };
        let source = self.source.client()?;
        let may_describe = match source.call(None, &request) {
            // Kafka before 2.8. Its ACLs need the same right.
            Err(ClientError::Unsupported(_)) => !source
                .describe_acls(&AclFilter::default())
                .is_err_and(|error| error.code() == Some(ErrorCode::ClusterAuthorizationFailed)),
            reply => {
                reply?.read()?.cluster_authorized_operations & (1 << AclOperation::Describe.code())
                    != 0
            }
        };
        if may_describe {
            return Ok(Vec::new());
        }
        Ok(vec!["groups that the link's user may not describe are missing unnoticed; with describe on the source's cluster, notes name them".to_owned()])
    }

    /// Reads what the next groups lack here.
    pub(super) fn read_next_groups(&mut self, snapshot: &RoundSnapshot) -> Result<Vec<GroupVisit>> {
        if self.groups.unvisited.is_empty() {
            self.groups.unvisited = self.list_source_groups()?.partial().0.into();
            let names: BTreeSet<_> = self.groups.unvisited.iter().map(name_of).inserted();
            self.groups.notes.retain(|name, _| names.contains(name));
            self.groups.unread.retain(|name, _| names.contains(name));
        }
        let began = Instant::now();
        let mut visited = Vec::new();
        while began.elapsed() < ROUND_TIME
            && let Some(group) = self.groups.unvisited.pop_front()
        {
            let uses_cut = self.is_transactional(group.0.as_deref(), &group.1.id);
            let commits = self.pending_update(&group, snapshot, uses_cut);
            visited.push((group, commits, uses_cut));
        }
        Ok(visited)
    }

    /// A group that transactions commit for gets its offsets in the whole cut. Newer ones would
    /// skip the input of each transaction that a failover takes back.
    fn pending_update(
        &mut self,
        group: &SourceGroup,
        snapshot: &RoundSnapshot,
        uses_cut: bool,
    ) -> Result<GroupUpdate> {
        let tenant = group.0.as_deref();
        let id = &*group.1.id;
        let found = if uses_cut {
            let known = self.status.cut.as_ref().and_then(|it| it.group(tenant, id));
            let positions = known.map_or_default(GroupCut::positions);
            self.update_to_positions(group, positions, &snapshot.local_ends)?
        } else {
            self.update_from_source(group, &snapshot.local_ends, false)?
        };
        Ok(found.unwrap_or(GroupUpdate::Offsets(GroupPositions::new())))
    }

    /// Returns notes.
    pub(super) fn apply_group_updates(
        &mut self,
        snapshot: &RoundSnapshot,
        mut visited: Vec<GroupVisit>,
    ) -> Result<Vec<String>> {
        let mut has_new_risk = false;
        for (group, commits, uses_cut) in &mut visited {
            if !*uses_cut && self.is_transactional(group.0.as_deref(), &group.1.id) {
                *commits = self.pending_update(group, snapshot, true);
            }
            if commits.as_ref().is_ok_and(|commits| !commits.is_empty()) {
                let known = self.status.groups_ahead.insert(name_of(group), now_ms());
                has_new_risk |= known.is_none();
            }
        }
        // The status comes first, so that a failover at any moment names these groups.
        if has_new_risk {
            status::write(self.local.client()?, &self.link.name, &self.status)?;
        }
        for (group, commits, _) in visited {
            let name = name_of(&group);
            let outcome = commits.and_then(|commits| self.apply_group_update(&group, commits));
            let note = outcome.unwrap_or_else(|error| {
                Some(format!(
                    "the offsets of group {name:?} do not follow: {error}"
                ))
            });
            self.groups.notes.remove(&name);
            self.groups.notes.extend(note.map(|note| (name, note)));
        }
        let GroupPass { notes, unread, .. } = &self.groups;
        Ok(notes.values().chain(unread.values()).cloned().collect())
    }

    /// A group is no risk once the mirror has all that the source had when its offsets were read.
    /// The same holds for a transaction and its markers.
    pub(super) fn clear_group_risks(&mut self, snapshot: &RoundSnapshot, surveyed_ms: i64) {
        let names: BTreeSet<&str> = snapshot.topics.iter().map(|it| &*it.name).inserted();
        // A topic that the source no longer lists may only be hidden, and take records.
        let is_whole = !self.has_new_topics
            && snapshot
                .topics
                .iter()
                .all(|it| snapshot.source_topic(it).is_some())
            && snapshot.partitions(&snapshot.topics).len() == snapshot.source_ends.len();
        let now = is_whole.then(|| (surveyed_ms, snapshot.source_ends.clone()));
        for (at_ms, mut ends) in self.groups.target.take().into_iter().chain(now) {
            ends.retain(|partition, _| names.contains(&*partition.topic));
            if snapshot.has_reached(&ends) {
                self.status
                    .groups_ahead
                    .retain(|_, read_ms| *read_ms >= at_ms);
                for (partition, end) in ends.iter().filter(|_| self.has_fourth_version) {
                    if let Some(topic) = self.status.topics.get_mut(&*partition.topic) {
                        topic.whole_ends.insert(partition.index, end.0);
                    }
                }
            } else {
                self.groups.target.get_or_insert((at_ms, ends));
            }
        }
    }

    /// For a promotion. Returns notes about groups that may read some records twice.
    pub(super) fn copy_all_groups(&mut self, ends: &Offsets) -> Result<Vec<String>> {
        let mut notes = Vec::new();
        for group in self.list_source_groups()?.whole()? {
            let is_active = !matches!(group.1.state.as_str(), "" | "Empty" | "Dead");
            let Some(commits) = self.update_from_source(&group, ends, !is_active)? else {
                continue;
            };
            let active = is_active.then(|| format!("group {:?} still has members at the source; what they commit from now on is not copied", name_of(&group)));
            notes.extend(self.apply_group_update(&group, commits)?.or(active));
            notes.extend(self.groups.unread.get(&name_of(&group)).cloned());
        }
        let source = self.source.client()?;
        if source
            .router()
            .topic(InternalTopic::OFFSETS.name())
            .is_none()
            && source.router().brokers().count() > 1
            && source.cluster_version()? < Some(3)
        {
            notes.push("groups whose coordinator was away would be missing unnoticed; the link's user may not describe __consumer_offsets".to_owned());
        }
        Ok(notes)
    }

    /// What a group lacks here in these partitions; `None` if it reads none of them. No offset goes
    /// beyond the end here: after a failover, other records get the later offsets.
    fn update_from_source(
        &mut self,
        source_group: &SourceGroup,
        ends: &Offsets,
        require_stable: bool,
    ) -> Result<Option<GroupUpdate>> {
        let (tenant, group) = source_group;
        if is_share_group(&group.kind) {
            return Ok(self
                .share_progress_update(tenant.as_deref(), &group.id, ends)?
                .map(GroupUpdate::Progress));
        }
        let positions = self
            .clients_for(tenant.as_deref())?
            .0
            .group_positions(&group.id, require_stable)?;
        self.update_to_positions(source_group, positions, ends)
    }

    fn update_to_positions(
        &mut self,
        (tenant, group): &SourceGroup,
        positions: GroupPositions,
        ends: &Offsets,
    ) -> Result<Option<GroupUpdate>> {
        self.note_unread_offsets(tenant.as_deref(), &group.id, &positions);
        let local = self.clients_for(tenant.as_deref())?.1;
        let clamped = positions.into_iter().filter_map(|(partition, mut one)| {
            let stored = TopicPartition::new(
                qualified_name(tenant.as_deref(), &partition.topic),
                partition.index,
            );
            one.commit.offset = one.commit.offset.min(*ends.get(&stored)?);
            Some((partition, one))
        });
        let mut wanted: GroupPositions = clamped.inserted();
        if wanted.is_empty() {
            return Ok(None);
        }
        let known = match local.group_positions(&group.id, false) {
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => BTreeMap::new(),
            known => known?,
        };
        // A group that stands still costs no question to the leaders.
        wanted.retain(|partition, one| {
            known.get(partition).is_none_or(|here| {
                let has_other_epoch =
                    one.leader_epoch.is_some() && one.leader_epoch != here.leader_epoch;
                here.commit != one.commit || has_other_epoch
            })
        });
        local.fit_epochs(&mut wanted)?;
        wanted.retain(|partition, one| known.get(partition) != Some(one));
        Ok(Some(GroupUpdate::Offsets(wanted)))
    }

    fn note_unread_offsets(
        &mut self,
        tenant: Option<&str>,
        group: &str,
        positions: &GroupPositions,
    ) {
        let name = qualified_name(tenant, group);
        let mut unread = 0;
        for (partition, one) in positions {
            let stored =
                TopicPartition::new(qualified_name(tenant, &partition.topic), partition.index);
            if let Some(removed) = self.log_starts.removed.get(&stored) {
                unread += (removed.end - removed.start.max(one.commit.offset.0)).max(0);
            }
        }
        if unread == 0 {
            self.groups.unread.remove(&name);
        } else {
            let note = format!(
                "group {name:?} has not read {unread} of the offsets that only the source still has; let it read them there"
            );
            self.groups.unread.insert(name, note);
        }
    }

    /// Returns a note if the group has members here, because only they may commit.
    fn apply_group_update(
        &mut self,
        group: &SourceGroup,
        mut update: GroupUpdate,
    ) -> Result<Option<String>> {
        // A failover may have come since the round began.
        let topics = self.link.topics();
        let tenant = group.0.as_deref();
        let follows = |topic: &str| {
            let name = qualified_name(tenant, topic);
            let place = topics.binary_search_by(|topic| topic.name.cmp(&name));
            !place.is_ok_and(|at| {
                let topic = &topics[at];
                !topic.state.is_mirror()
                    || topic.state == MirrorState::Switching
                    || is_failing_over(topic)
            })
        };
        match &mut update {
            GroupUpdate::Offsets(commits) => commits.retain(|one, _| follows(&one.topic)),
            GroupUpdate::Progress(progress) => progress.retain(|name, _| follows(name)),
        }
        let note = match update {
            GroupUpdate::Progress(_) if !self.link.is_shut_down() => {
                self.follow_group_settings(group)
            }
            _ => None,
        };
        if update.is_empty() {
            return Ok(note);
        }
        if self.link.is_shut_down() {
            return Err(MirrorError::Conflict("the link has changed".to_owned()));
        }
        let commit = |local: &mut Client| match &update {
            GroupUpdate::Offsets(commits) => local.set_group_positions(&group.1.id, commits),
            GroupUpdate::Progress(progress) => local.import_share_progress(&group.1.id, progress),
        };
        match with_quotas_lifted(
            self.clients_for(tenant)?.1,
            (tenant, &[Quota::Groups]),
            commit,
        ) {
            Err(error)
                if matches!(
                    error.code(),
                    Some(ErrorCode::UnknownMemberId | ErrorCode::NonEmptyGroup)
                ) =>
            {
                Ok(Some(format!(
                    "group {:?} keeps its own offsets, because it has members in this cluster",
                    name_of(group)
                )))
            }
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Ok(Some(format!(
                "group {:?} is left out, because a group of another type has its id here",
                name_of(group)
            ))),
            Err(error) if error.code() == Some(ErrorCode::UnsupportedVersion) => Ok(Some(format!(
                "group {:?} is left out, because share groups need cluster version 3",
                name_of(group)
            ))),
            outcome => Ok(outcome.map(|()| note)?),
        }
    }
}
