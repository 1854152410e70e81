//! Finds the leader epochs of positions that no reader of this cluster has reached: those of
//! administrators, mirrors and restores.

use std::collections::BTreeMap;
use std::ops::ControlFlow::{self, Break, Continue};

use streambus_proto::ids::{BrokerId, LeaderEpoch, Offset};
use streambus_proto::tenant::{ALL_TENANTS_CLIENT, joined};

use super::leaders::{LeaderQuestion, PartitionAnswers};
use super::{AsyncClient, CommittedOffset, EpochQuery, Offsets, Pending};
use crate::consumer::Bookmark;
use crate::error::ClientError;
use crate::gathered::Gathered;
use crate::member::{GroupMetadata, bookmarks_request};
use crate::partition::TopicPartition;

/// Most positions lie in one of the last epochs. A search bisects only after this many answers.
const STEPS_MAX: u32 = 3;

/// A group's commit with its leader epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupPosition {
    /// The offset and its metadata.
    pub commit: CommittedOffset,
    /// That of the record before the offset, if it is known.
    pub leader_epoch: Option<LeaderEpoch>,
}

/// A group's position in each partition.
pub type GroupPositions = BTreeMap<TopicPartition, GroupPosition>;

impl AsyncClient {
    /// Gives each position the leader epoch of the record before it in this cluster's log.
    ///
    /// An older epoch stays: the group has read records that were cut, and must go back. A position
    /// gets none if no record lies before it, or if the leader refuses the question for good.
    ///
    /// # Errors
    /// [`ClientError`] if a leader does not answer within the client's patience.
    pub async fn fit_epochs(&mut self, positions: &mut GroupPositions) -> Result<(), ClientError> {
        let searches = positions.iter().map(|(partition, one)| {
            (
                self.log_name(partition),
                EpochSearch::new(one.commit.offset, one.leader_epoch),
            )
        });
        let mut found = self
            .search_epochs(EpochSearches(searches.collect()))
            .await?;
        for (partition, one) in positions {
            one.leader_epoch = found.remove(&self.log_name(partition));
        }
        Ok(())
    }

    /// As [`AsyncClient::set_committed_offsets`], with the leader epochs that the logs have there.
    /// So the group notices a cut that comes before its next read.
    ///
    /// # Errors
    /// Also as [`AsyncClient::fit_epochs`].
    pub async fn seek_group(&mut self, group: &str, offsets: &Offsets) -> Result<(), ClientError> {
        let searches = offsets
            .iter()
            .map(|(partition, offset)| (self.log_name(partition), EpochSearch::new(*offset, None)));
        let mut found = self
            .search_epochs(EpochSearches(searches.collect()))
            .await?;
        let mut bookmarks = BTreeMap::new();
        for (partition, offset) in offsets {
            let bookmark = Bookmark::new(*offset, found.remove(&self.log_name(partition)));
            bookmarks.insert(partition.clone(), bookmark);
        }
        let nobody = GroupMetadata::without_member(group);
        self.commit_for(group, &bookmarks_request(&nobody, &bookmarks))
            .await
    }

    /// An operator within a tenant names a topic `NAME` to a group, but `ID/NAME` to a leader.
    fn log_name(&self, partition: &TopicPartition) -> TopicPartition {
        let suffix = self.config.client_id.strip_prefix(ALL_TENANTS_CLIENT);
        match suffix.and_then(|suffix| suffix.strip_prefix('@')) {
            Some(id) => TopicPartition::new(joined(id, &partition.topic), partition.index),
            None => partition.clone(),
        }
    }

    /// All searches share their requests: one to each leader in each round.
    fn search_epochs(
        &mut self,
        mut open: EpochSearches,
    ) -> Pending<'_, Result<BTreeMap<TopicPartition, LeaderEpoch>, ClientError>> {
        Box::pin(async move {
            // A leader says that each epoch before its log ends at the start, which proves nothing.
            let starts = unless_away(self.start_offsets(&open.partitions()).await)?;
            open.0.retain(|partition, search| {
                starts
                    .get(partition)
                    .is_some_and(|start| *start < search.offset)
            });
            let mut found = BTreeMap::new();
            while !open.0.is_empty() {
                let ends = unless_away(self.ask_leaders(&open.partitions(), &open).await)?;
                open.0.retain(|partition, search| {
                    let step = ends
                        .get(partition)
                        .map_or(Break(None), |end| search.answered(*end));
                    if let Break(Some(epoch)) = step {
                        found.insert(partition.clone(), epoch);
                    }
                    step.is_continue()
                });
            }
            Ok(found)
        })
    }
}

/// Leaves out the partitions that are refused for good. Their commit reports a missing right.
fn unless_away<T>(gathered: Gathered<T>) -> Result<T, ClientError> {
    let (found, gaps) = gathered.partial();
    let away = gaps.into_iter().find(|gap| gap.cause.may_pass());
    away.map_or(Ok(found), |gap| Err(gap.cause))
}

struct EpochSearches(BTreeMap<TopicPartition, EpochSearch>);

impl EpochSearches {
    fn partitions(&self) -> Vec<TopicPartition> {
        self.0.keys().cloned().collect()
    }
}

impl LeaderQuestion for EpochSearches {
    type Answer = (LeaderEpoch, Offset);

    fn ask<'a>(
        &'a self,
        client: &'a mut AsyncClient,
        leader: BrokerId,
        partitions: &'a [TopicPartition],
    ) -> Pending<'a, Result<PartitionAnswers<Self::Answer>, ClientError>> {
        let query = |partition: &TopicPartition| {
            // The leader refuses a stale epoch, which would hide the newest records.
            let current = client.router.partition(partition)?.leader_epoch;
            Some(EpochQuery {
                partition: partition.clone(),
                current,
                wanted: LeaderEpoch(self.0[partition].wanted()).min(current),
            })
        };
        let queries: Vec<_> = partitions.iter().filter_map(query).collect();
        Box::pin(async move { client.look_up_epochs(Some(leader), &queries).await })
    }
}

/// Looks for the first epoch that ends at or after an offset. It lies in `low..=high`.
struct EpochSearch {
    offset: Offset,
    /// Whether `high` began as the epoch that a reader has seen.
    was_read: bool,
    low: i32,
    high: i32,
    answers: u32,
}

impl EpochSearch {
    fn new(offset: Offset, read: Option<LeaderEpoch>) -> EpochSearch {
        EpochSearch {
            offset,
            was_read: read.is_some(),
            low: 0,
            high: read.map_or(i32::MAX, |epoch| epoch.0),
            answers: 0,
        }
    }

    /// The epoch to ask for next.
    fn wanted(&self) -> i32 {
        match self.answers {
            0 => self.high,
            1..STEPS_MAX => self.high - 1,
            _ => self.low.midpoint(self.high),
        }
    }

    /// Takes the log's last epoch that is not above the wanted one, and its end.
    fn answered(
        &mut self,
        (epoch, end): (LeaderEpoch, Offset),
    ) -> ControlFlow<Option<LeaderEpoch>> {
        let wanted = self.wanted();
        if !(0..=wanted).contains(&epoch.0) || end.0 < 0 {
            return Break(None);
        }
        if end >= self.offset {
            self.high = epoch.0;
        } else if self.answers == 0 {
            return Break(self.was_read.then_some(epoch));
        } else {
            self.low = wanted + 1;
        }
        self.answers += 1;
        if self.low < self.high {
            Continue(())
        } else {
            Break(Some(LeaderEpoch(self.high)))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Searches a log whose epochs have these ends. Also returns the number of questions.
    fn search(ends: &[(i32, i64)], offset: i64, read: Option<i32>) -> (Option<i32>, u32) {
        let mut search = EpochSearch::new(Offset(offset), read.map(LeaderEpoch));
        let mut questions = 0;
        loop {
            let wanted = search.wanted();
            let known = ends.iter().rfind(|(epoch, _)| *epoch <= wanted);
            let (epoch, end) = known.copied().unwrap_or((wanted, 0));
            questions += 1;
            if let Break(found) = search.answered((LeaderEpoch(epoch), Offset(end))) {
                return (found.map(|it| it.0), questions);
            }
        }
    }

    #[test]
    fn a_position_gets_the_epoch_of_the_record_before_it() {
        // The leader's own epoch has no records, as in a mirror.
        let ends = [(2, 100), (5, 180), (13, 180)];
        for (offset, read, epoch) in [
            (1, None, Some(2)),
            (100, None, Some(2)),
            (101, None, Some(5)),
            (180, None, Some(5)),
            (181, None, None),
            (150, Some(5), Some(5)),
            // The group was ahead of this copy.
            (180, Some(40), Some(5)),
            // The group has read records that were cut.
            (150, Some(2), Some(2)),
            (150, Some(3), Some(2)),
        ] {
            assert_eq!(search(&ends, offset, read).0, epoch, "{offset} {read:?}");
        }
        assert_eq!(search(&[(-1, -1)], 5, Some(1)), (None, 1));
    }

    #[test]
    fn a_search_through_many_epochs_asks_few_questions() {
        let ends: Vec<_> = (0..1_000).map(|it| (it, i64::from(it) + 1)).collect();
        for &(epoch, end) in &ends {
            let (found, questions) = search(&ends, end, None);
            assert!(found == Some(epoch) && questions <= STEPS_MAX + 10);
            assert!(search(&ends, end, Some(epoch)).1 <= 2);
        }
    }
}
