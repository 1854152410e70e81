//! Follows the offsets that groups commit at the source.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use streambus_client::blocking::{Client, GroupPositions, ListedGroup, Offsets, ShareTopics};
use streambus_client::error::ClientError;
use streambus_client::gathered::Gathered;
use streambus_client::mirror::MirrorState;
use streambus_proto::acl::{AclFilter, AclOperation};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::inserted::Inserted;
use streambus_proto::messages::DescribeClusterRequest;
use streambus_proto::recovery::{InternalTopic, has_only_offsets, is_query_state, is_share_group};
use streambus_proto::tenant::Quota;

use super::quotas::with_quotas_lifted;
use super::{LinkFollower, RoundSnapshot, SourceEnds};
use crate::cut::GroupCut;
use crate::error::{MirrorError, Result};
use crate::requests::{now_ms, qualified_name};
use crate::rewind::is_failing_over;
use crate::status;

/// The time for groups in one round. The next round goes on with the next group.
const ROUND_TIME: Duration = Duration::from_secs(1);

/// A group at the source.
pub(super) struct SourceGroup {
    /// `None` for the default tenant.
    pub(super) tenant: Option<String>,
    pub(super) listed: ListedGroup,
}

impl SourceGroup {
    pub(super) fn qualified_name(&self) -> String {
        qualified_name(self.tenant.as_deref(), &self.listed.id)
    }
}

/// The result of comparing one group between the clusters.
pub(super) struct GroupRead {
    group: SourceGroup,
    update: Result<GroupUpdate>,
    /// Whether the offsets come from the last whole cut, and not from the source's coordinator.
    uses_cut: bool,
}

/// What must be written here so that a group matches the source.
pub(super) enum GroupUpdate {
    /// The committed offsets of a consumer group.
    Offsets(GroupPositions),
    /// The progress of a share group.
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

/// One pass over all groups, which may take several rounds.
#[derive(Default)]
pub(super) struct GroupPass {
    unvisited: VecDeque<SourceGroup>,
    /// By group: the problem that its last update had.
    notes: BTreeMap<String, String>,
    /// By group: a note if the group has yet to read records that only the source still has.
    unread: BTreeMap<String, String>,
    /// The ends of all the source's partitions at one time, until the mirror has reached them.
    target: Option<SourceEnds>,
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
                .source
                .impatiently(Client::gather_groups)?
                .partial();
            groups.retain(|it| {
                !is_query_state(&it.id)
                    && (tenant.is_some() || self.link.selection.groups.matches(&it.id))
            });
            all.extend(groups.into_iter().map(|listed| SourceGroup {
                tenant: tenant.clone(),
                listed,
            }));
            gaps.extend(unlisted);
        }
        let others = all.extract_if(.., |group| {
            !has_only_offsets(&group.listed.kind) && !is_share_group(&group.listed.kind)
        });
        notes.extend(others.map(|it| {
            format!(
                "group {:?} is left out: it is a {} group",
                it.qualified_name(),
                it.listed.kind
            )
        }));
        notes.extend(
            gaps.iter()
                .map(|gap| format!("the source does not list the groups of {gap}")),
        );
        self.set_notes("coordinators", notes);
        Ok(Gathered::new(all, gaps))
    }

    /// Returns a note if the link's user may not describe the source's cluster. `ListGroups` then
    /// silently omits the groups that the user may not describe.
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
            // Kafka before 2.8 has no DescribeCluster. DescribeAcls needs the same right.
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

    /// Computes the updates for the next groups of the pass, for at most [`ROUND_TIME`]. Begins a
    /// new pass if the last one is complete.
    pub(super) fn read_next_groups(&mut self, snapshot: &RoundSnapshot) -> Result<Vec<GroupRead>> {
        if self.groups.unvisited.is_empty() {
            self.groups.unvisited = self.list_source_groups()?.partial().0.into();
            let names: BTreeSet<_> = self
                .groups
                .unvisited
                .iter()
                .map(SourceGroup::qualified_name)
                .inserted();
            self.groups.notes.retain(|name, _| names.contains(name));
            self.groups.unread.retain(|name, _| names.contains(name));
        }
        let began = Instant::now();
        let mut reads = Vec::new();
        while began.elapsed() < ROUND_TIME
            && let Some(group) = self.groups.unvisited.pop_front()
        {
            let uses_cut = self.is_transactional(group.tenant.as_deref(), &group.listed.id);
            let update = self.pending_update(&group, snapshot, uses_cut);
            reads.push(GroupRead {
                group,
                update,
                uses_cut,
            });
        }
        Ok(reads)
    }

    /// What a group lacks here. With `uses_cut`, the group gets its offsets from the last whole
    /// cut. That is for groups that transactions commit for: with newer offsets, such a group would
    /// skip the input of each transaction that a failover rewinds.
    fn pending_update(
        &mut self,
        group: &SourceGroup,
        snapshot: &RoundSnapshot,
        uses_cut: bool,
    ) -> Result<GroupUpdate> {
        let tenant = group.tenant.as_deref();
        let id = &*group.listed.id;
        let found = if uses_cut {
            let group_cut = self.status.cut.as_ref().and_then(|it| it.group(tenant, id));
            let positions = group_cut.map_or_default(GroupCut::positions);
            self.update_to_positions(group, positions, &snapshot.local_ends)?
        } else {
            self.update_from_source(group, &snapshot.local_ends, false)?
        };
        Ok(found.unwrap_or(GroupUpdate::Offsets(GroupPositions::new())))
    }

    /// Writes the updates to this cluster. Returns the notes of all groups.
    pub(super) fn apply_group_updates(
        &mut self,
        snapshot: &RoundSnapshot,
        mut reads: Vec<GroupRead>,
    ) -> Result<Vec<String>> {
        let mut has_new_risk = false;
        for GroupRead {
            group,
            update,
            uses_cut,
        } in &mut reads
        {
            // The cut that was taken since the read may show that the group is transactional.
            if !*uses_cut && self.is_transactional(group.tenant.as_deref(), &group.listed.id) {
                *update = self.pending_update(group, snapshot, true);
            }
            if update.as_ref().is_ok_and(|update| !update.is_empty()) {
                let previous = self
                    .status
                    .groups_ahead
                    .insert(group.qualified_name(), now_ms());
                has_new_risk |= previous.is_none();
            }
        }
        // The status is stored before the offsets, so that a failover at any moment can warn that
        // these groups may be ahead.
        if has_new_risk {
            status::write(self.local.client()?, &self.link.name, &self.status)?;
        }
        for GroupRead { group, update, .. } in reads {
            let name = group.qualified_name();
            let outcome = update.and_then(|update| self.apply_group_update(&group, update));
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

    /// Removes the groups from `groups_ahead` whose output the mirror now has, and advances each
    /// topic's `whole_ends`. For example:
    ///
    /// 1. At 10 s, a group's offset 500 in its input topic is copied. The mirror may still lack the
    ///    records that the group wrote for that input, so the group is ahead.
    /// 2. At 11 s, the ends of all the source's partitions become the target.
    /// 3. At 13 s, the mirror has reached the target. It has all that was written before 11 s, so
    ///    the group is no longer ahead. Each transaction from before 11 s is complete too.
    pub(super) fn clear_group_risks(&mut self, snapshot: &RoundSnapshot, surveyed_ms: i64) {
        let names: BTreeSet<&str> = snapshot.topics.iter().map(|it| &*it.name).inserted();
        // A topic that the source no longer lists may only be hidden, and take records.
        let has_all_ends = !self.has_new_topics
            && snapshot
                .topics
                .iter()
                .all(|it| snapshot.source_topic(it).is_some())
            && snapshot.partitions(&snapshot.topics).len() == snapshot.source_ends.len();
        let current = has_all_ends.then(|| SourceEnds {
            read_ms: surveyed_ms,
            ends: snapshot.source_ends.clone(),
        });
        let earlier = self.groups.target.take();
        for SourceEnds { read_ms, mut ends } in earlier.into_iter().chain(current) {
            ends.retain(|partition, _| names.contains(&*partition.topic));
            if snapshot.has_reached(&ends) {
                self.status
                    .groups_ahead
                    .retain(|_, copied_ms| *copied_ms >= read_ms);
                for (partition, end) in &ends {
                    if let Some(topic) = self.status.topics.get_mut(&*partition.topic) {
                        topic.whole_ends.insert(partition.index, end.0);
                    }
                }
            } else {
                self.groups
                    .target
                    .get_or_insert(SourceEnds { read_ms, ends });
            }
        }
    }

    /// Copies the offsets of all groups at once, for a promotion. Returns notes about groups that
    /// may read some records twice, or miss some.
    pub(super) fn copy_all_groups(&mut self, ends: &Offsets) -> Result<Vec<String>> {
        let mut notes = Vec::new();
        for group in self.list_source_groups()?.whole()? {
            let is_active = !matches!(group.listed.state.as_str(), "" | "Empty" | "Dead");
            let Some(commits) = self.update_from_source(&group, ends, !is_active)? else {
                continue;
            };
            let active = is_active.then(|| format!("group {:?} still has members at the source; what they commit from now on is not copied", group.qualified_name()));
            notes.extend(self.apply_group_update(&group, commits)?.or(active));
            notes.extend(self.groups.unread.get(&group.qualified_name()).cloned());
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

    /// The update that gives a group its current offsets at the source, in the partitions of
    /// `ends`. `None` if the group reads none of these partitions.
    fn update_from_source(
        &mut self,
        source_group: &SourceGroup,
        ends: &Offsets,
        require_stable: bool,
    ) -> Result<Option<GroupUpdate>> {
        let SourceGroup {
            tenant,
            listed: group,
        } = source_group;
        if is_share_group(&group.kind) {
            return Ok(self
                .share_progress_update(tenant.as_deref(), &group.id, ends)?
                .map(GroupUpdate::Progress));
        }
        let positions = self
            .clients_for(tenant.as_deref())?
            .source
            .group_positions(&group.id, require_stable)?;
        self.update_to_positions(source_group, positions, ends)
    }

    /// The update that gives a group these positions. Each offset is capped at the local end in
    /// `ends`, because other records get the later offsets after a failover.
    fn update_to_positions(
        &mut self,
        source_group: &SourceGroup,
        positions: GroupPositions,
        ends: &Offsets,
    ) -> Result<Option<GroupUpdate>> {
        let SourceGroup {
            tenant,
            listed: group,
        } = source_group;
        self.note_unread_offsets(tenant.as_deref(), &group.id, &positions);
        let views = Arc::clone(&self.views.bases);
        let local = self.clients_for(tenant.as_deref())?.local;
        let clamped = positions
            .into_iter()
            .filter_map(|(partition, mut position)| {
                let log = views.log_of(tenant.as_deref(), &partition);
                position.commit.offset = position.commit.offset.min(*ends.get(&log)?);
                Some((partition, position))
            });
        let mut wanted: GroupPositions = clamped.inserted();
        if wanted.is_empty() {
            return Ok(None);
        }
        let local_positions = match local.group_positions(&group.id, false) {
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => BTreeMap::new(),
            local_positions => local_positions?,
        };
        // `fit_epochs` sends requests to the leaders, so unchanged offsets are dropped before it.
        wanted.retain(|partition, position| {
            local_positions.get(partition).is_none_or(|local_position| {
                let has_other_epoch = position.leader_epoch.is_some()
                    && position.leader_epoch != local_position.leader_epoch;
                local_position.commit != position.commit || has_other_epoch
            })
        });
        views.fit_epochs(local, tenant.as_deref(), &mut wanted)?;
        wanted.retain(|partition, position| local_positions.get(partition) != Some(position));
        Ok(Some(GroupUpdate::Offsets(wanted)))
    }

    /// Counts the offsets that a group has not read and that only the source still has, for a note.
    fn note_unread_offsets(
        &mut self,
        tenant: Option<&str>,
        group: &str,
        positions: &GroupPositions,
    ) {
        let name = qualified_name(tenant, group);
        let mut unread = 0;
        for (partition, one) in positions {
            let stored = self.views.bases.log_of(tenant, partition);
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

    /// Writes one group's update to this cluster. Returns a note if the group cannot take it, for
    /// example because it has members here.
    fn apply_group_update(
        &mut self,
        group: &SourceGroup,
        mut update: GroupUpdate,
    ) -> Result<Option<String>> {
        // A failover may have come since the round began.
        let topics = self.link.topics();
        let tenant = group.tenant.as_deref();
        let follows = |topic: &str| {
            let name = qualified_name(tenant, topic);
            let name = self.views.bases.stored(&name);
            let place = topics.binary_search_by(|topic| topic.name.as_str().cmp(name));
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
            GroupUpdate::Offsets(commits) => local.set_group_positions(&group.listed.id, commits),
            GroupUpdate::Progress(progress) => {
                local.import_share_progress(&group.listed.id, progress)
            }
        };
        let local = self.clients_for(tenant)?.local;
        match with_quotas_lifted(local, tenant, &[Quota::Groups], commit) {
            Err(error)
                if matches!(
                    error.code(),
                    Some(ErrorCode::UnknownMemberId | ErrorCode::NonEmptyGroup)
                ) =>
            {
                Ok(Some(format!(
                    "group {:?} keeps its own offsets, because it has members in this cluster",
                    group.qualified_name()
                )))
            }
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Ok(Some(format!(
                "group {:?} is left out, because a group of another type has its id here",
                group.qualified_name()
            ))),
            outcome => Ok(outcome.map(|()| note)?),
        }
    }
}
