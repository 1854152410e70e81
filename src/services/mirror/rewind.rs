//! Rewinds a mirror to its last whole cut, before a failover switches it.
//!
//! Each partition is truncated at its first commit marker after the cut. The switch then aborts the
//! transactions that are open there. A partition without such a marker keeps all its records.
//!
//! The steps have this order, so that each can be repeated after a crash:
//!
//! 1. The topics stop, and take no more batches.
//! 2. The records that will be removed are saved to a file.
//! 3. The rewind is planned in the cluster's metadata. The switch carries it out.

mod tail;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use streambus_client::blocking::{Client, GroupPositions, Offsets};
use streambus_client::mirror::{MirrorChange, MirrorState, MirroredTopic};
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::Offset;
use streambus_proto::inserted::Inserted;
use streambus_proto::messages::DescribeMirrorsRequest;

use crate::cut::{GapOutcome, GapSearch, GroupCut, LinkCut};
use crate::error::{MirrorError, Result};
use crate::failback::groups;
use crate::requests::{available_high_watermarks, qualified_name, tenant_client};
use crate::settings::tenant_of;
use crate::status::LinkStatus;
use crate::tail_file::{RecordLine, TailFile};
use crate::views::ViewBases;
pub(crate) use tail::RewoundTail;

/// The stop reason of a topic while a failover saves its tail.
const FAILING_OVER: &str = "a failover has begun; run it again, or resume the link";
/// How long the newest cut is searched for gaps. After this time, the last whole cut is used.
const SEARCH_TIME: Duration = Duration::from_secs(10);

pub(crate) fn is_failing_over(topic: &MirroredTopic) -> bool {
    topic.state == MirrorState::Stopped && topic.reason == FAILING_OVER
}

/// Whether a topic has stopped because it cannot follow its source.
pub(crate) fn has_stopped_on_error(topic: &MirroredTopic) -> bool {
    topic.state == MirrorState::Stopped && !is_failing_over(topic)
}

/// Whether a failover must not rewind a topic. The source of a topic that has stopped on an error
/// may no longer have its records. A topic that has stopped only because its link was deleted is
/// rewound as usual.
pub(crate) fn keeps_its_tail(topic: &MirroredTopic) -> bool {
    has_stopped_on_error(topic) && topic.reason != format!("link {} was deleted", topic.source.link)
}

/// Makes a topic take no more batches.
pub(crate) fn stop_for_failover(client: &mut Client, topic: &MirroredTopic) -> Result<()> {
    let change = MirrorChange::Stop(FAILING_OVER.to_owned());
    Ok(client.alter_mirror(&topic.name, &change, false)?)
}

/// Waits until the leaders of a topic's partitions know that the topic has stopped.
fn await_stop(client: &mut Client, topic: &str) -> Result<()> {
    let request = DescribeMirrorsRequest {
        topics: Some(Vec::new().into()),
        catches_up: true,
        ..DescribeMirrorsRequest::default()
    };
    Ok(client.retrying(|client| {
        let view = client.metadata(Some(&[topic]))?;
        let partitions = view.topics.iter().flat_map(|it| it.partitions.values());
        // A later leader learns of the stop before its election.
        let leaders: BTreeSet<_> = partitions.filter_map(|it| it.leader).inserted();
        leaders.into_iter().try_for_each(|leader| {
            let code = client.call(Some(leader), &request)?.read()?.error_code;
            streambus_client::error::ClientError::check(topic, code, None)
        })
    })?)
}

/// The cut to rewind these topics to: the newest cut if it has become whole, and otherwise the last
/// whole one. A topic that has switched counts with its forks as its ends, so that a second run
/// chooses the same cut.
pub(crate) fn choose_cut<'s>(
    client: &mut Client,
    status: &'s LinkStatus,
    topics: &[&MirroredTopic],
) -> Option<&'s LinkCut> {
    let next = status.next_cut.as_ref();
    let next = next.filter(|cut| is_cut_whole(client, cut, topics).unwrap_or(false));
    next.or(status.cut.as_ref())
}

fn is_cut_whole(client: &mut Client, cut: &LinkCut, topics: &[&MirroredTopic]) -> Result<bool> {
    let in_cut = topics.iter().filter(|topic| !keeps_its_tail(topic));
    let in_cut = in_cut.filter_map(|topic| Some((*topic, cut.topic_cut(topic)?)));
    let in_cut: Vec<_> = in_cut.filter(|(_, it)| it.has_required_ends()).collect();
    let names: Vec<_> = in_cut.iter().map(|(topic, _)| &*topic.name).collect();
    let mut gaps = GapSearch::default();
    gaps.prepare(client, &names)?;
    let deadline = Instant::now() + SEARCH_TIME;
    for (topic, topic_cut) in in_cut {
        let partition = |index| TopicPartition::new(&*topic.name, index);
        let partitions: Vec<_> = (0..topic.partition_count).map(partition).collect();
        let (mut ends, _) = available_high_watermarks(client, &partitions).partial();
        let forks = topic.forks.iter();
        ends.extend(forks.map(|fork| (partition(fork.partition), fork.offset)));
        if !topic_cut.is_reached(&topic.name, &ends)
            || gaps.search_topic(client, &topic.name, topic_cut, deadline)? != GapOutcome::NoGap
        {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The plan of one failover's rewind.
pub(crate) struct Rewind<'a> {
    /// The cut to rewind to.
    cut: &'a LinkCut,
    /// The newest cut, which may not be whole.
    newest: &'a LinkCut,
    /// The partitions that lose records.
    pub(crate) tails: BTreeMap<TopicPartition, RewoundTail>,
    /// The log end offsets after the rewind, for all partitions of the cut's topics.
    ends: Offsets,
}

impl<'a> Rewind<'a> {
    pub(crate) fn new(cut: &'a LinkCut, status: &'a LinkStatus) -> Rewind<'a> {
        Rewind {
            cut,
            newest: status.next_cut.as_ref().unwrap_or(cut),
            tails: BTreeMap::new(),
            ends: Offsets::new(),
        }
    }

    /// Finds the records that each partition of a topic loses, and adds them to the plan.
    pub(crate) fn find_tails(&mut self, client: &mut Client, topic: &MirroredTopic) -> Result<()> {
        let Some(cut) = self.cut.topic_cut(topic).filter(|_| !keeps_its_tail(topic)) else {
            return Ok(());
        };
        if topic.state == MirrorState::Stopped {
            await_stop(client, &topic.name)?;
        }
        for index in 0..topic.partition_count {
            let partition = TopicPartition::new(&*topic.name, index);
            // If a partition has no transaction up to the newest cut, the search can begin there.
            let newest = self.newest.topic_cut(topic);
            let without_transactions = newest.filter(|it| !it.transactional.contains_key(&index));
            let without_transactions =
                without_transactions.filter(|_| !cut.transactional.contains_key(&index));
            let cut = without_transactions.unwrap_or(cut);
            let position = client.mirror_position(&partition)?;
            let from = cut.floor(index).max(position.log_start);
            let range = from..position.log_end;
            let tail = RewoundTail::find(client, &partition, range, cut.end(index))?;
            let end = tail
                .as_ref()
                .map_or(position.log_end, |it| it.removed.start);
            self.ends.insert(partition.clone(), end);
            if let Some(tail) = tail {
                self.tails.insert(partition, tail);
            }
        }
        Ok(())
    }

    /// Saves the records that a topic loses, and then plans their removal in the metadata. Returns
    /// the file, if there are such records.
    pub(crate) fn save_and_plan(
        &self,
        client: &mut Client,
        topic: &MirroredTopic,
        folder: &Path,
        line: RecordLine,
    ) -> Result<Option<PathBuf>> {
        let partitions = (0..topic.partition_count).map(|it| TopicPartition::new(&*topic.name, it));
        let tails: Vec<_> = partitions.map(|it| (self.tails.get(&it), it)).collect();
        let ranges = tails.iter().map(|(tail, _)| tail.map(|it| &it.removed));
        let ranges: Vec<_> = ranges.collect();
        let mut file = TailFile::new(folder, &topic.name, (topic.id, &ranges));
        let path = file.path();
        let write_error = |error: std::io::Error| {
            MirrorError::Conflict(format!(
                "{} can't be written: {error}; topic {} has not switched, and has lost nothing",
                path.display(),
                topic.name
            ))
        };
        let mut has_lines = false;
        for (tail, partition) in &tails {
            let Some(tail) = tail else { continue };
            tail.for_each_lost_record(client, partition, line, |line| {
                has_lines = true;
                file.write(line).map_err(write_error)
            })?;
        }
        file.publish().map_err(write_error)?;
        // A topic without a tail needs the request too: it cancels the plan of an earlier run.
        let offsets: Vec<_> = ranges.iter().map(|it| it.map(|it| it.start)).collect();
        client.plan_rewind(topic.id, &offsets)?;
        Ok(has_lines.then_some(path))
    }

    /// Gives each transactional group its offsets from the cut. Moves each other group that is
    /// beyond the new log ends back to them. Returns a note for each group that could not be moved.
    /// `views` are all of the cluster, and `copies` those of the link.
    pub(crate) fn move_groups(
        &self,
        client: &mut Client,
        views: &ViewBases,
        copies: &ViewBases,
    ) -> Vec<String> {
        let mut notes = Vec::new();
        for group in &self.cut.groups {
            let name = qualified_name(group.tenant.as_deref(), &group.id);
            let commit = |client: &mut Client| self.commit_cut_offsets(client, group, copies);
            if let Err(error) = as_tenant(client, group.tenant.as_deref(), commit) {
                notes.push(format!("group {name:?} keeps its offsets: {error}"));
            }
        }
        let ends = self.tails.iter();
        let ends: Offsets = ends
            .map(|(it, tail)| (it.clone(), tail.removed.start))
            .inserted();
        let tenants: BTreeSet<_> = ends.keys().map(|it| tenant_of(&it.topic)).inserted();
        for tenant in tenants {
            let moved = as_tenant(client, tenant, |client| {
                for group in groups::find_beyond_cuts(client, tenant, &ends, views)? {
                    if let Err(why) = groups::move_back(client, &group, Duration::ZERO) {
                        notes.push(why.to_string());
                    }
                }
                Ok(())
            });
            if let Err(why) = moved {
                notes.push(format!(
                    "groups may have read beyond the cut, and stay there: {why}"
                ));
            }
        }
        notes
    }

    /// Commits a group's offsets from the cut, capped at the log ends after the rewind.
    fn commit_cut_offsets(
        &self,
        client: &mut Client,
        group: &GroupCut,
        copies: &ViewBases,
    ) -> Result<()> {
        let tenant = group.tenant.as_deref();
        let clamped = group.positions().into_iter().filter_map(|(it, mut one)| {
            let end: Offset = *self.ends.get(&copies.log_of(tenant, &it))?;
            one.commit.offset = one.commit.offset.min(end);
            Some((it, one))
        });
        let mut positions: GroupPositions = clamped.inserted();
        if !positions.is_empty() {
            copies.fit_epochs(client, tenant, &mut positions)?;
            client.set_group_positions(&group.id, &positions)?;
        }
        Ok(())
    }
}

fn as_tenant(
    client: &mut Client,
    tenant: Option<&str>,
    work: impl FnOnce(&mut Client) -> Result<()>,
) -> Result<()> {
    match tenant {
        Some(id) => work(&mut tenant_client(client, id)?),
        None => work(client),
    }
}
