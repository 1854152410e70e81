//! What the handle and the task of one consumer share: its partitions, and where it is in them.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use streambus_proto::ids::{Offset, TopicId};

use super::cursor::{ReadCursor, TakenPositions};
use super::group::CommitCall;
use crate::app::CommitReply;
use crate::consumer::{Bookmark, Consumer, Start};
use crate::engine::fetcher::ReadPositions;
use crate::member::{GroupMetadata, Subscription};
use crate::partition::TopicPartition;
use crate::router::Router;

#[derive(Debug, Default)]
pub(super) struct OwnPartition {
    /// `None` until the position is known. Each seek makes a new one.
    pub(super) cursor: Option<Arc<ReadCursor>>,
    /// A cursor from before a seek. Its records may not be committed yet.
    former: Option<Arc<ReadCursor>>,
    /// Where a rewind goes, if that is not the settled offset of `cursor`.
    home: Option<Bookmark>,
    /// Whether a record was returned and taken back.
    has_rewound: bool,
    /// The group's last commit.
    pub(super) committed: Option<Bookmark>,
    /// The number of its positions.
    committed_number: u64,
    /// Where the last fetch has seen it end, and where the application last heard of an end.
    pub(super) end: Option<Offset>,
    pub(super) reported_end: Option<Offset>,
    /// It waits to be given up.
    pub(super) is_leaving: bool,
}

impl OwnPartition {
    fn cursors(&self) -> impl Iterator<Item = &Arc<ReadCursor>> {
        self.cursor.iter().chain(&self.former)
    }

    pub(super) fn is_settled(&self) -> bool {
        self.cursors().all(|cursor| cursor.is_settled())
    }

    pub(super) fn has_committed(&self, at: &Bookmark) -> bool {
        let place = |it: &Bookmark| (it.offset(), it.topic_id());
        self.committed.as_ref().map(place) == Some(place(at))
    }

    /// Whether a position is in another topic of the same name. While a seek looks for its offset,
    /// the cursor before it knows the topic.
    fn is_elsewhere(&self, at: &Bookmark) -> bool {
        let cursor = self.cursors().next();
        let topic = cursor.and_then(|it| it.bookmark(ReadCursor::taken).topic_id());
        topic
            .zip(at.topic_id())
            .is_some_and(|(own, its)| own != its)
    }

    /// Takes `home` out, unless a new topic has replaced the one that it is in.
    fn take_home(&mut self) -> Option<Bookmark> {
        self.home.take().filter(|home| !self.is_elsewhere(home))
    }
}

#[derive(Debug)]
pub(super) struct Reading {
    pub(super) positions: ReadPositions,
    pub(super) router: Router,
    pub(super) partitions: BTreeMap<TopicPartition, OwnPartition>,
    /// By the application. It outlasts a rebalance.
    pub(super) paused: BTreeSet<TopicPartition>,
    pub(super) member: Option<GroupMetadata>,
    /// A partition was taken away with records that the application had not committed.
    pub(super) has_lost_records: bool,
    /// How often the application had asked for a record then. With automatic commits, only the last
    /// record is lost.
    pub(super) lost_at_poll: Option<u64>,
    pub(super) trouble: Option<String>,
    /// What the task does next for the application. A close has a deadline.
    pub(super) call: Option<CommitCall>,
    pub(super) subscription: Option<Subscription>,
    pub(super) closing: Option<(u64, Option<CommitReply>)>,
    pub(super) has_stopped: bool,
    /// How often positions were taken for a commit.
    takings: Cell<u64>,
}

impl Reading {
    pub(super) fn new(core: Consumer, member: Option<GroupMetadata>) -> Reading {
        Reading {
            positions: ReadPositions::new(core),
            router: Router::default(),
            partitions: BTreeMap::new(),
            paused: BTreeSet::new(),
            member,
            has_lost_records: false,
            lost_at_poll: None,
            trouble: None,
            call: None,
            subscription: None,
            closing: None,
            has_stopped: false,
            takings: Cell::new(0),
        }
    }

    /// Adds a partition, or moves within it. Records that were fetched ahead are skipped.
    pub(super) fn place(&mut self, partition: &TopicPartition, at: Result<Bookmark, Start>) {
        let topic = self.router.topic(&partition.topic).map(|it| it.id);
        self.place_in(partition, at, topic);
    }

    pub(super) fn place_in(
        &mut self,
        partition: &TopicPartition,
        at: Result<Bookmark, Start>,
        topic: Option<TopicId>,
    ) {
        self.positions.place(partition, at);
        self.positions.core.bind(partition, topic);
        let own = self.partitions.entry(partition.clone()).or_default();
        let cursor = self.positions.core.bookmark(partition).map(ReadCursor::at);
        if let Some(old) = std::mem::replace(&mut own.cursor, cursor) {
            old.close();
        }
        own.reported_end = None;
        self.pause_or_resume(partition);
    }

    /// As [`Reading::place`], for the application. Where a rewind goes stays the same.
    pub(super) fn seek(&mut self, partition: &TopicPartition, at: Result<Bookmark, Start>) {
        let own = self
            .partitions
            .get_mut(partition)
            .expect("the caller has found it");
        if let Some(cursor) = own.cursor.clone() {
            let has_begun = own.committed.is_some() || own.has_rewound || !cursor.is_settled();
            own.home = own
                .take_home()
                .or_else(|| has_begun.then(|| cursor.bookmark(ReadCursor::settled)));
            if !cursor.is_settled() || own.former.as_ref().is_none_or(|it| it.is_settled()) {
                own.former = Some(cursor);
            }
        }
        self.place(partition, at);
    }

    /// Takes back what is not settled. Returns whether the position has moved.
    pub(super) fn rewind(&mut self, partition: &TopicPartition, is_manual: bool) -> bool {
        let own = self
            .partitions
            .get_mut(partition)
            .expect("the caller has found it");
        own.has_rewound |= !own.is_settled();
        let home = own.take_home();
        own.former = None;
        if let Some(home) = home.filter(|_| is_manual) {
            self.place(partition, Ok(home));
            return true;
        }
        let has_moved = own.cursor.as_ref().is_some_and(|cursor| cursor.rewind());
        if has_moved {
            self.refetch(partition);
        }
        has_moved
    }

    /// Fetches again from where the application is.
    pub(super) fn refetch(&mut self, partition: &TopicPartition) {
        if let Some(own) = self.partitions.get_mut(partition)
            && let Some(cursor) = &own.cursor
        {
            self.positions
                .place(partition, Ok(cursor.bookmark(ReadCursor::taken)));
            own.reported_end = None;
        }
    }

    pub(super) fn pause_or_resume(&mut self, partition: &TopicPartition) {
        match self.partitions.get(partition) {
            Some(own) if own.is_leaving || self.paused.contains(partition) => {
                self.positions.change(partition).pause(partition);
            }
            _ => self.positions.core.resume(partition),
        }
    }

    /// Stops the partitions that are `leaving`, and lets others go on that the group has changed
    /// its mind about. Returns whether any is to be given up, or still stopped.
    pub(super) fn hold_only(&mut self, leaving: &[TopicPartition], keeps_others: bool) -> bool {
        let mut changed = Vec::new();
        let mut is_held = !leaving.is_empty();
        for (partition, own) in &mut self.partitions {
            let was_leaving = own.is_leaving;
            own.is_leaving = leaving.binary_search(partition).is_ok()
                || was_leaving && (keeps_others || !own.is_settled());
            is_held |= own.is_leaving;
            own.cursor
                .iter()
                .filter(|_| own.is_leaving)
                .for_each(|it| it.close());
            changed.extend((own.is_leaving != was_leaving).then(|| partition.clone()));
        }
        for partition in changed {
            let own = &self.partitions[&partition];
            match own.cursor.as_ref().filter(|_| !own.is_leaving) {
                Some(cursor) => self.place(&partition, Ok(cursor.bookmark(ReadCursor::taken))),
                None => self.pause_or_resume(&partition),
            }
        }
        is_held
    }

    pub(super) fn own(&self) -> Vec<TopicPartition> {
        self.partitions.keys().cloned().collect()
    }

    /// Those of these partitions that the application knows of.
    pub(super) fn own_of(&self, partitions: &[TopicPartition]) -> Vec<TopicPartition> {
        partitions
            .iter()
            .filter(|it| self.partitions.contains_key(it))
            .cloned()
            .collect()
    }

    pub(super) fn are_settled(&self, partitions: &[TopicPartition]) -> bool {
        partitions
            .iter()
            .filter_map(|it| self.partitions.get(it))
            .all(OwnPartition::is_settled)
    }

    pub(super) fn remove(&mut self, partitions: &[TopicPartition]) {
        for partition in partitions {
            self.positions.change(partition).unassign(partition);
            if let Some(cursor) = self.partitions.remove(partition).and_then(|it| it.cursor) {
                cursor.close();
            }
        }
    }

    fn take_number(&self) -> u64 {
        self.takings.update(|count| count + 1);
        self.takings.get()
    }

    /// While a seek looks for its offset, the position before it counts.
    pub(super) fn positions(&self, offset: fn(&ReadCursor) -> Offset) -> TakenPositions {
        let place = |(partition, own): (&TopicPartition, &OwnPartition)| {
            let cursor = own.cursors().next()?;
            Some((
                partition.clone(),
                (Arc::clone(cursor), cursor.bookmark(offset)),
            ))
        };
        let places = self.partitions.iter().filter_map(place).collect();
        TakenPositions {
            number: self.take_number(),
            places,
        }
    }

    /// Positions that the application has chosen. `None` if it does not have one of the partitions.
    pub(super) fn chosen(
        &self,
        bookmarks: BTreeMap<TopicPartition, Bookmark>,
    ) -> Option<TakenPositions> {
        let place = |(partition, at): (TopicPartition, Bookmark)| {
            let cursor = self.partitions.get(&partition)?.cursors().next();
            let cursor = cursor
                .cloned()
                .unwrap_or_else(|| ReadCursor::at(at.clone()));
            let read = cursor.bookmark(|_| at.offset());
            let is_bare = at.topic_id().is_none() && at.leader_epoch().is_none();
            Some((
                partition,
                (
                    cursor,
                    if is_bare {
                        read
                    } else {
                        at.in_topic(read.topic_id())
                    },
                ),
            ))
        };
        let places = bookmarks.into_iter().map(place).collect::<Option<_>>()?;
        Some(TakenPositions {
            number: self.take_number(),
            places,
        })
    }

    /// The group has stored these positions.
    pub(super) fn note_commit(&mut self, positions: &TakenPositions, is_manual: bool) {
        for (partition, (cursor, at)) in &positions.places {
            let Some(own) = self.partitions.get_mut(partition) else {
                continue;
            };
            // The answer to a commit may come after that of a later transaction, or in a new topic.
            if positions.number < own.committed_number || own.is_elsewhere(at) {
                continue;
            }
            (own.committed, own.committed_number) = (Some(at.clone()), positions.number);
            if !is_manual {
                continue;
            }
            let is_present = own
                .cursor
                .as_ref()
                .is_some_and(|it| Arc::ptr_eq(it, cursor));
            if cursor.settle_at(at) && is_present {
                (own.home, own.former) = (None, None);
            } else {
                own.home = Some(at.clone());
            }
        }
    }
}
