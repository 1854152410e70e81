//! Takes a cut of the source in each round, and finds the newest cut that is whole in the mirror.
//! [`crate::cut`] explains cuts.

use std::collections::{BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use streambus_client::blocking::{Client, Cut, CutTopic, OffsetSpec, Offsets};
use streambus_client::consumer::Isolation;
use streambus_client::error::ClientError;
use streambus_client::mirror::{MirrorState, MirroredTopic, Mirrors};
use streambus_client::partition::TopicPartition;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::inserted::Inserted;
use streambus_proto::recovery::is_query_state;

use super::{LinkFollower, RoundSnapshot};
use crate::cut::{GapOutcome, GapSearch, GroupCut, LinkCut, TopicCut};
use crate::error::Result;
use crate::options::{find_link, topics_of_link};
use crate::requests::{available_high_watermarks, now_ms};
use crate::rewind::is_failing_over;
use crate::views::ViewBases;

/// The most cuts that wait for the mirror. A link that lags by an hour has about one each minute.
const PENDING_MAX: usize = 64;
/// A link that is slower than its source from the start may never reach a cut. So its first whole
/// cut is the empty one, dated this long before the link. That cut includes only the topics whose
/// records are all newer.
const EMPTY_CUT_AGE_MS: i64 = 60_000;
/// Raising floors writes to the metadata, so it is rare. Compaction checks no more often anyway.
const FLOORS_EVERY: Duration = Duration::from_secs(10);
/// The time for the search for gaps in one round.
const SEARCH_TIME: Duration = Duration::from_secs(1);

/// What the follower knows of cuts, besides the link's status.
#[derive(Default)]
pub(super) struct Cuts {
    /// The cuts that are not whole yet, oldest first.
    pending: VecDeque<LinkCut>,
    gaps: GapSearch,
    floors_raised: Option<Instant>,
}

/// Whether a failover could rewind to a pending cut.
enum CutState {
    Whole,
    /// The mirror has not reached the cut, or the search for gaps has not ended.
    Pending,
    /// The source compacted records of the cut before they were copied.
    Unusable,
}

impl Cuts {
    /// Adds the newest cut. Beyond [`PENDING_MAX`], drops the cut whose two neighbours are closest
    /// in time, so that the others stay evenly spread.
    fn push(&mut self, cut: LinkCut) {
        let pending = &mut self.pending;
        pending.push_back(cut);
        let span_ms = |at: &usize| pending[at + 1].taken_ms - pending[at - 1].taken_ms;
        let closest = (1..pending.len() - 1).min_by_key(span_ms);
        if let Some(at) = closest.filter(|_| pending.len() > PENDING_MAX) {
            pending.remove(at);
        }
    }
}

/// Whether the source would refuse each further cut too.
fn is_permanent(error: &ClientError) -> bool {
    let lasting = [
        ErrorCode::UnsupportedVersion,
        ErrorCode::TopicAuthorizationFailed,
    ];
    matches!(error, ClientError::Unsupported(_))
        || error.code().is_some_and(|code| lasting.contains(&code))
}

/// Whether a search for the timestamp `at_ms` finds offset 0 at the source, in each partition that
/// `cut` requires. The result is `false` if the source does not answer.
fn has_only_newer_records(source: &mut Client, name: &str, cut: &TopicCut, at_ms: i64) -> bool {
    let partitions: BTreeSet<i32> = cut.required_ends().map(|(index, _)| index).inserted();
    let searches = partitions
        .into_iter()
        .map(|it| (TopicPartition::new(name, it), OffsetSpec::Timestamp(at_ms)));
    let searches: Vec<_> = searches.collect();
    searches.is_empty()
        || source
            .impatiently(|source| source.list_offsets(&searches, Isolation::ReadUncommitted))
            .is_ok_and(|found| found.values().all(|it| it.offset == Some(Offset(0))))
}

fn local_partitions(topic: &MirroredTopic) -> impl Iterator<Item = TopicPartition> + '_ {
    (0..topic.partition_count).map(|index| TopicPartition::new(&*topic.name, index))
}

impl LinkFollower {
    /// Whether transactions commit a group's offsets, according to the newest or the whole cut.
    pub(super) fn is_transactional(&self, tenant: Option<&str>, group: &str) -> bool {
        let mut cuts = self.cuts.pending.back().into_iter().chain(&self.status.cut);
        cuts.any(|cut| cut.group(tenant, group).is_some())
    }

    /// Whether a topic has no transactions, and a partition without a leader at the source. Such a
    /// topic is left out of the cut, so that the other topics still get one.
    fn is_nontransactional_and_leaderless(
        &self,
        snapshot: &RoundSnapshot,
        topic: &MirroredTopic,
    ) -> bool {
        let newest = self.cuts.pending.back().or(self.status.cut.as_ref());
        let topic_cut = newest.and_then(|cut| cut.topic_cut(topic));
        let partitions = snapshot.partitions(std::slice::from_ref(topic));
        topic_cut.is_none_or(|it| it.transactional.is_empty())
            && partitions
                .iter()
                .any(|it| !snapshot.source_ends.contains_key(it))
    }

    /// Adds the present cut of the source to the pending ones.
    pub(super) fn take_cut(&mut self, snapshot: &RoundSnapshot) {
        let mut topics: Vec<_> = snapshot.topics.iter().collect();
        if !self.has_sixth_version || topics.iter().any(|it| is_failing_over(it)) {
            return;
        }
        topics
            .retain(|it| it.state == MirrorState::Mirroring && snapshot.source_topic(it).is_some());
        topics.retain(|it| !self.is_nontransactional_and_leaderless(snapshot, it));
        let names: Vec<_> = topics.iter().map(|it| &*it.name).collect();
        let taken_ms = now_ms();
        let Ok(source) = self.source.client() else {
            return;
        };
        let mut notes = Vec::new();
        match source.impatiently(|source| source.take_cut(&names)) {
            Ok(found) => self.add_cut(snapshot, &topics, found, taken_ms),
            Err(error) if is_permanent(&error) => {
                self.status.cut = None;
                self.cuts.pending.clear();
                if error.code() == Some(ErrorCode::TopicAuthorizationFailed) {
                    notes.push(format!("a failover may tear transactions: {error}"));
                }
            }
            Err(error) => notes.push(format!(
                "the source gives no cut now, so a failover goes back further: {error}"
            )),
        }
        self.set_notes("cuts", notes);
    }

    /// Converts the source's answer into a pending cut, with only the link's topics and groups.
    fn add_cut(
        &mut self,
        snapshot: &RoundSnapshot,
        topics: &[&MirroredTopic],
        found: Cut,
        taken_ms: i64,
    ) {
        let Ok(source) = self.source.client() else {
            return;
        };
        // A transaction of the cut may have written to a topic that was created after the snapshot.
        // The cut would lack that topic, so it is dropped.
        if found.topics.values().any(CutTopic::has_transactions) {
            let known: BTreeSet<_> = snapshot.view.topics.iter().map(|it| &*it.name).inserted();
            let is_new = |name: &str| !known.contains(name) && self.link.selection.has_topic(name);
            let Ok(view) = source.metadata(None) else {
                return;
            };
            if view.topics.iter().any(|it| is_new(&it.name)) {
                return;
            }
        }
        let whole = self.status.cut.get_or_insert_with(|| LinkCut {
            taken_ms: self.link.created_ms - EMPTY_CUT_AGE_MS,
            ..LinkCut::default()
        });
        let mut cut = LinkCut {
            taken_ms,
            ..LinkCut::default()
        };
        for topic in topics {
            // If the source's topic is a mirror itself, a third cluster decides its transactions.
            let at_source = found.topics.get(&topic.name);
            let Some(at_source) =
                at_source.filter(|it| it.id == topic.source.topic_id && !it.is_mirror)
            else {
                continue;
            };
            let topic_cut = TopicCut::new(topic, at_source, &snapshot.local_ends);
            cut.topics.insert(topic.name.clone(), topic_cut);
        }
        let selection = &self.link.selection;
        let views = ViewBases::among(&snapshot.view.topics);
        for ((tenant, id), positions) in found.groups {
            if is_query_state(&id) || (tenant.is_none() && !selection.groups.matches(&id)) {
                continue;
            }
            for (partition, position) in &positions {
                if let Some(topic) = cut.topics.get_mut(views.stored(&partition.topic)) {
                    topic.record_consumed(partition.index, position.commit.offset);
                }
            }
            cut.groups.push(GroupCut::new(tenant, id, positions));
        }
        // A topic with only new records joins the whole cut as an empty topic.
        for topic in topics {
            if let Some(topic_cut) = cut.topic_cut(topic)
                && whole.topic_cut(topic).is_none()
                && has_only_newer_records(source, &topic.name, topic_cut, whole.taken_ms)
            {
                let name = topic.name.clone();
                whole.topics.insert(name, TopicCut::empty(topic));
            }
        }
        self.cuts.push(cut);
    }

    /// Puts the newest whole cut into the status. Works while the source is down too.
    pub(super) fn advance_cut(&mut self, mirrors: &Mirrors) -> Result<()> {
        let topics = topics_of_link(mirrors, &self.link.name);
        // A failover must find the same cuts if it is run again, or after the link's deletion.
        if topics.iter().any(|it| is_failing_over(it))
            || find_link(mirrors, &self.link.name).is_err()
        {
            return Ok(());
        }
        // A topic that has stopped or switched must not hold the others back.
        for cut in self.cuts.pending.iter_mut().chain(&mut self.status.cut) {
            let still_copied = topics.iter().filter(|it| {
                matches!(it.state, MirrorState::Mirroring | MirrorState::Paused)
                    && cut.topic_cut(it).is_some()
            });
            let still_copied: BTreeSet<_> = still_copied.map(|it| &it.name).inserted();
            cut.topics.retain(|name, _| still_copied.contains(name));
        }
        let outcome = self.accept_whole_cuts(&topics);
        self.status.next_cut = self.cuts.pending.back().cloned();
        let rewound = topics.iter().find_map(|it| self.status.rewind_time_ms(it));
        self.link.set_rewind_time_ms(rewound);
        outcome
    }

    /// Removes the oldest pending cuts as far as they are decided. The last whole one among them
    /// becomes the cut of the status.
    fn accept_whole_cuts(&mut self, topics: &[&MirroredTopic]) -> Result<()> {
        let all = self.cuts.pending.iter().flat_map(|cut| &cut.topics);
        let awaited = all.filter(|(_, topic)| topic.has_required_ends());
        let awaited: BTreeSet<&str> = awaited.map(|(name, _)| &**name).inserted();
        let topics = topics.iter().filter(|it| awaited.contains(&*it.name));
        let partitions: Vec<_> = topics.flat_map(|it| local_partitions(it)).collect();
        let local = self.local.client()?;
        let (ends, _) = available_high_watermarks(local, &partitions).partial();
        self.cuts.gaps.prepare(local, &Vec::from_iter(awaited))?;
        let deadline = Instant::now() + SEARCH_TIME;
        while let Some(mut cut) = self.cuts.pending.front().cloned() {
            match self.check_cut(&mut cut, &ends, deadline)? {
                CutState::Pending => break,
                CutState::Whole => self.status.cut = Some(cut),
                CutState::Unusable => {}
            }
            self.cuts.pending.pop_front();
        }
        Ok(())
    }

    /// Checks a cut against the local high watermarks `ends`. First removes from the cut each topic
    /// that is still in its first copy and in no whole cut, unless it has reached this cut. A topic
    /// with a long history would otherwise hold back the others.
    fn check_cut(
        &mut self,
        cut: &mut LinkCut,
        ends: &Offsets,
        deadline: Instant,
    ) -> Result<CutState> {
        let status = &self.status;
        let is_needed = |name: &String| {
            status
                .cut
                .iter()
                .any(|whole| whole.topics.contains_key(name))
                || status.topics.get(name).is_some_and(|it| !it.is_first_copy)
        };
        cut.topics
            .retain(|name, topic| is_needed(name) || topic.is_reached(name, ends));
        if !cut
            .topics
            .iter()
            .all(|(name, it)| it.is_reached(name, ends))
        {
            return Ok(CutState::Pending);
        }
        for (name, topic) in &cut.topics {
            let local = self.local.client()?;
            match self.cuts.gaps.search_topic(local, name, topic, deadline)? {
                GapOutcome::NoGap => {}
                GapOutcome::Gap => return Ok(CutState::Unusable),
                GapOutcome::TimedOut => return Ok(CutState::Pending),
            }
        }
        Ok(CutState::Whole)
    }

    /// Raises each mirror's **floor**: the offset below which no failover rewinds. The broker
    /// compacts and uploads only below the floor. The status must be stored before this call, so
    /// that a failover never finds a cut below a floor.
    pub(super) fn raise_floors(&mut self, mirrors: &Mirrors) -> Result<()> {
        let raised = self.cuts.floors_raised;
        if !self.has_sixth_version || raised.is_some_and(|at| at.elapsed() < FLOORS_EVERY) {
            return Ok(());
        }
        self.cuts.floors_raised = Some(Instant::now());
        let local = self.local.client()?;
        let mut topics = topics_of_link(mirrors, &self.link.name);
        topics.retain(|topic| topic.state == MirrorState::Mirroring);
        let partitions: Vec<_> = topics.iter().flat_map(|it| local_partitions(it)).collect();
        // A topic that is in no cut gets its last stable offsets: every later cut is beyond them.
        let (stable, _) = local
            .impatiently(|local| local.end_offsets(&partitions, Isolation::ReadCommitted))
            .partial();
        for topic in topics {
            let mut cuts = self.status.cut.iter().chain(&self.cuts.pending);
            let oldest = cuts.find_map(|cut| cut.topic_cut(topic));
            let floors = local_partitions(topic).map(|partition| match oldest {
                Some(cut) => Some(cut.floor(partition.index)),
                None => stable.get(&partition).copied(),
            });
            local.raise_floors(topic.id, &floors.collect::<Vec<_>>())?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pending_cuts_of_a_slow_link_are_few_and_evenly_spread() {
        let mut cuts = Cuts::default();
        for taken_ms in 0..6_400 {
            cuts.push(LinkCut {
                taken_ms,
                ..LinkCut::default()
            });
        }
        let times: Vec<_> = cuts.pending.iter().map(|cut| cut.taken_ms).collect();
        assert_eq!((times.len(), times[0], times[63]), (PENDING_MAX, 0, 6_399));
        assert!(times.windows(2).all(|it| it[1] - it[0] < 300), "{times:?}");
    }
}
