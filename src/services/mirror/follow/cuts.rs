//! Takes a cut of the source in each round, and finds the newest one that the mirror has whole.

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
use crate::cut::{GapSearch, GroupCut, LinkCut, TopicCut};
use crate::error::Result;
use crate::options::{find_link, topics_of_link};
use crate::requests::{available_high_watermarks, now_ms};
use crate::rewind::is_failing_over;

/// The cuts that wait for the mirror. A link that lags by an hour has one for about each minute.
const PENDING_MAX: usize = 64;
/// A link that is slower than its source from the start may never reach a cut. It can still go back
/// to empty topics, if their records are at most this much older than the link.
const EMPTY_CUT_AGE_MS: i64 = 60_000;
/// Each time that floors rise is a write of the metadata. Compaction looks no more often.
const FLOORS_EVERY: Duration = Duration::from_secs(10);
/// The time for the search for gaps in one round.
const SEARCH_TIME: Duration = Duration::from_secs(1);

/// What the follower knows of cuts, besides the link's status.
#[derive(Default)]
pub(super) struct Cuts {
    /// Those that are not whole yet, oldest first.
    pending: VecDeque<LinkCut>,
    gaps: GapSearch,
    floors_raised: Option<Instant>,
}

impl Cuts {
    /// Makes room by dropping the cut whose neighbours are closest in time.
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

/// Whether all awaited records of a topic at the source are younger than this time.
fn has_only_newer_records(source: &mut Client, (name, cut): (&str, &TopicCut), at_ms: i64) -> bool {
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
    /// Whether transactions commit the offsets of a group. It then gets those of the whole cut.
    pub(super) fn is_transactional(&self, tenant: Option<&str>, group: &str) -> bool {
        let mut cuts = self.cuts.pending.back().into_iter().chain(&self.status.cut);
        cuts.any(|cut| cut.group(tenant, group).is_some())
    }

    /// Whether a topic without transactions lacks a leader at the source. It must not keep the
    /// other topics from getting cuts.
    fn is_nontransactional_and_leaderless(
        &self,
        snapshot: &RoundSnapshot,
        topic: &MirroredTopic,
    ) -> bool {
        let newest = self.cuts.pending.back().or(self.status.cut.as_ref());
        let known = newest.and_then(|cut| cut.topic_cut(topic));
        let partitions = snapshot.partitions(std::slice::from_ref(topic));
        known.is_none_or(|it| it.transactional.is_empty())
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
        let (names, taken_ms): (Vec<_>, _) =
            (topics.iter().map(|it| &*it.name).collect(), now_ms());
        let Ok(source) = self.source.client() else {
            return;
        };
        let mut notes = Vec::new();
        match source.impatiently(|source| source.take_cut(&names)) {
            Ok(found) => self.add_cut(snapshot, &topics, (found, taken_ms)),
            Err(error) if is_permanent(&error) => {
                (self.status.cut, self.cuts.pending) = (None, VecDeque::new());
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

    fn add_cut(
        &mut self,
        snapshot: &RoundSnapshot,
        topics: &[&MirroredTopic],
        (found, taken_ms): (Cut, i64),
    ) {
        let Ok(source) = self.source.client() else {
            return;
        };
        // A transaction of the cut may have written to a topic that is younger than the survey.
        if found.topics.values().any(CutTopic::has_transactions) {
            let known: BTreeSet<_> = snapshot.view.topics.iter().map(|it| &*it.name).inserted();
            let is_new = |name: &str| !known.contains(name) && self.link.selection.has_topic(name);
            let view = source.metadata(None);
            if !view
                .as_ref()
                .is_ok_and(|view| !view.topics.iter().any(|it| is_new(&it.name)))
            {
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
            // The source of a chained link does not decide the transactions of its own mirrors.
            let own = found.topics.get(&topic.name);
            let Some(own) = own.filter(|it| it.id == topic.source.topic_id && !it.is_mirror) else {
                continue;
            };
            let own = TopicCut::new(topic, own, &snapshot.local_ends);
            cut.topics.insert(topic.name.clone(), own);
        }
        let selection = &self.link.selection;
        for ((tenant, id), positions) in found.groups {
            if is_query_state(&id) || (tenant.is_none() && !selection.groups.matches(&id)) {
                continue;
            }
            for (partition, position) in &positions {
                if let Some(topic) = cut.topics.get_mut(&*partition.topic) {
                    topic.record_consumed(partition.index, position.commit.offset);
                }
            }
            cut.groups.push(GroupCut::new(tenant, id, positions));
        }
        for topic in topics {
            if let Some(own) = cut.topic_cut(topic)
                && whole.topic_cut(topic).is_none()
                && has_only_newer_records(source, (&topic.name, own), whole.taken_ms)
            {
                let name = topic.name.clone();
                whole.topics.insert(name, TopicCut::empty(topic));
            }
        }
        self.cuts.push(cut);
    }

    /// Moves the status to the newest whole cut. This needs no source.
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
            let left = topics.iter().filter(|it| {
                matches!(it.state, MirrorState::Mirroring | MirrorState::Paused)
                    && cut.topic_cut(it).is_some()
            });
            let left: BTreeSet<_> = left.map(|it| &it.name).inserted();
            cut.topics.retain(|name, _| left.contains(name));
        }
        let outcome = self.accept_whole_cuts(&topics);
        self.status.next_cut = self.cuts.pending.back().cloned();
        let rewound = topics.iter().find_map(|it| self.status.rewind_time_ms(it));
        self.link.set_rewind_time_ms(rewound);
        outcome
    }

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
                None => break,
                Some(true) => self.status.cut = Some(cut),
                Some(false) => {}
            }
            self.cuts.pending.pop_front();
        }
        Ok(())
    }

    /// Whether a cut is whole. `None` if it may still become so. A topic with an older history is
    /// left out until its first copy has ended, so that it does not hold the others back.
    fn check_cut(
        &mut self,
        cut: &mut LinkCut,
        ends: &Offsets,
        deadline: Instant,
    ) -> Result<Option<bool>> {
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
            return Ok(None);
        }
        for (name, topic) in &cut.topics {
            let local = self.local.client()?;
            match self
                .cuts
                .gaps
                .search_topic(local, (name, topic), deadline)?
            {
                Some(false) => {}
                other => return Ok(other.map(|_| false)),
            }
        }
        Ok(Some(true))
    }

    /// Lets the mirrors compact and upload what no failover removes. The status must be stored.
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
        // Every later cut is beyond these.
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
