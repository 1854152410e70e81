//! Compares each position with the log of a new leader, before it is fetched from.

use std::collections::BTreeMap;
use std::ops::Range;

use streambus_proto::ids::{BrokerId, LeaderEpoch, Offset, TopicId};

use super::bookmark::{Bookmark, Leadership, Standing};
use super::{ConsumeError, Consumer, Position, Reset, Start};
use crate::partition::TopicPartition;
use crate::router::Router;

/// The most truncations that wait for a caller. The oldest go first.
const TRUNCATIONS_MAX: usize = 1_000;

/// Records that were read, and that the log has lost since. New records reuse their offsets.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Truncation {
    /// Their partition.
    pub partition: TopicPartition,
    /// Their offsets. The consumer goes on at the first.
    pub offsets: Range<Offset>,
}

impl std::fmt::Display for Truncation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let first = self.offsets.start.0;
        let last = self.offsets.end.0 - 1;
        let partition = &self.partition;
        write!(
            f,
            "{partition} has lost offsets {first} to {last} in a change of leader"
        )
    }
}

/// A position that is not known to hold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PositionCheck {
    pub(crate) partition: TopicPartition,
    pub(crate) leadership: Leadership,
    pub(crate) standing: Standing,
}

/// A partition to fetch.
pub(crate) type CheckedPosition = (TopicPartition, Offset, Leadership);

fn leadership(router: &Router, partition: &TopicPartition) -> Option<Leadership> {
    let topic = router.topic(&partition.topic)?;
    let epoch = topic.partitions.get(&partition.index)?.leader_epoch;
    let topic = topic.id;
    Some(Leadership { topic, epoch })
}

impl Consumer {
    /// The position with its leader epoch. `None` until it was found.
    pub fn bookmark(&self, partition: &TopicPartition) -> Option<Bookmark> {
        let offset = self.position(partition)?;
        let trail = self.partitions.get(partition)?.trail.clone();
        Some(Bookmark { offset, trail })
    }

    /// As [`Consumer::assign`], for a position with its leader epoch.
    pub fn assign_at(&mut self, partition: TopicPartition, bookmark: Bookmark) {
        self.place(partition, Start::Offset(bookmark.offset), bookmark.trail);
    }

    /// Makes a position belong to this topic, unless it has one.
    pub(crate) fn bind(&mut self, partition: &TopicPartition, topic: Option<TopicId>) {
        if let Some(assigned) = self
            .partitions
            .get_mut(partition)
            .filter(|it| it.offset().is_some())
        {
            assigned.trail.topic = assigned.trail.topic.or(topic);
        }
    }

    /// Takes the truncations that were noticed so far.
    pub fn take_truncations(&mut self) -> Vec<Truncation> {
        std::mem::take(&mut self.truncations)
    }

    /// Hands out the positions to be checked now, by leader.
    pub(crate) fn take_checks(
        &mut self,
        router: &Router,
        is_free: impl Fn(&BrokerId) -> bool,
        now_ms: u64,
    ) -> BTreeMap<BrokerId, Vec<PositionCheck>> {
        let leader = |partition: &TopicPartition| router.leader(partition).filter(&is_free);
        self.take(leader, now_ms, |partition, assigned| {
            let offset = assigned.offset()?;
            let leadership = leadership(router, partition)?;
            let standing = assigned.trail.standing(offset, leadership);
            (standing != Standing::Sound).then(|| PositionCheck {
                partition: partition.clone(),
                leadership,
                standing,
            })
        })
    }

    /// As [`Consumer::take_fetches`], for the positions that hold under their leaders. A fetch must
    /// name the leader's epoch, so that the next leader refuses it.
    pub(crate) fn take_checked(
        &mut self,
        router: &Router,
        source: impl FnMut(&TopicPartition) -> Option<BrokerId>,
        now_ms: u64,
    ) -> BTreeMap<BrokerId, Vec<CheckedPosition>> {
        self.take(source, now_ms, |partition, assigned| {
            let offset = assigned.offset()?;
            let leadership = leadership(router, partition)?;
            let is_sound = assigned.trail.standing(offset, leadership) == Standing::Sound;
            is_sound.then(|| (partition.clone(), offset, leadership))
        })
    }

    /// Takes the leader's answer: its last epoch that is not above the position's, and where that
    /// ends. Without one, the position cannot be compared, and stays.
    pub(crate) fn checked(
        &mut self,
        check: &PositionCheck,
        found: Option<(LeaderEpoch, Offset)>,
    ) -> Result<(), ConsumeError> {
        self.release(&check.partition);
        let Some(assigned) = self.partitions.get_mut(&check.partition) else {
            return Ok(());
        };
        let Some(position) = assigned.offset() else {
            return Ok(());
        };
        let found = found.filter(|(epoch, end)| epoch.0 >= 0 && end.0 >= 0);
        let common = found.map(|(epoch, end)| (assigned.trail.common_end(epoch, end), end));
        let Some((common, end)) = common.filter(|(common, _)| *common < position) else {
            assigned.trail.checked = Some(check.leadership);
            return Ok(());
        };
        if self.truncations.len() == TRUNCATIONS_MAX {
            self.truncations.remove(0);
        }
        self.truncations.push(Truncation {
            partition: check.partition.clone(),
            offsets: common..position,
        });
        // Compaction may remove a whole epoch too. Only an earlier end proves a loss.
        if self.config.reset == Reset::Fail && end < position {
            assigned.trail.is_void = true;
            return Err(ConsumeError::OutOfRange(position));
        }
        // The next check compares the epoch before the cut.
        assigned.trail.cut_at(common);
        assigned.position = Position::At(common);
        assigned.high_watermark = None;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consumer::ConsumerConfig;
    use crate::router::{Broker, ClusterView, Partition, Topic};

    fn router(topic: u8, epoch: i32) -> Router {
        let id = BrokerId(1);
        let mut router = Router::default();
        let partition = Partition {
            index: 0,
            leader: Some(id),
            leader_epoch: LeaderEpoch(epoch),
            replicas: vec![],
            in_sync: vec![],
        };
        let topic = Topic {
            name: "t".into(),
            id: TopicId([topic; 16]),
            is_internal: false,
            view_of: None,
            partitions: [(0, partition)].into(),
        };
        let broker = Broker {
            id,
            host: "h".into(),
            port: 1,
            rack: None,
        };
        router.learn(
            ClusterView {
                brokers: vec![broker],
                topics: vec![topic],
                ..ClusterView::default()
            },
            0,
        );
        router
    }

    /// It has read 0 to 99 in epoch 1, and 100 to 149 in epoch 3.
    fn reader(reset: Reset) -> (Consumer, TopicPartition) {
        let mut consumer = Consumer::new(ConsumerConfig {
            reset,
            ..ConsumerConfig::default()
        });
        let mut bookmark = Bookmark::new(Offset(150), None);
        bookmark.trail.read(LeaderEpoch(1), Offset(0));
        bookmark.trail.read(LeaderEpoch(3), Offset(100));
        let partition = TopicPartition::new("t", 0);
        consumer.assign_at(partition.clone(), bookmark);
        (consumer, partition)
    }

    fn check(consumer: &mut Consumer, router: &Router) -> Option<PositionCheck> {
        consumer
            .take_checks(router, |_| true, 0)
            .remove(&BrokerId(1))?
            .pop()
    }

    #[test]
    fn a_position_goes_back_to_where_the_logs_part() {
        for (reset, (epoch, end), position, lost_from, fails) in [
            (Reset::Latest, (3, 150), 150, None, false),
            (Reset::Latest, (3, 900), 150, None, false),
            (Reset::Latest, (-1, -1), 150, None, false),
            (Reset::Latest, (3, 120), 120, Some(120), false),
            (Reset::Latest, (1, 60), 60, Some(60), false),
            (Reset::Latest, (2, 900), 100, Some(100), false),
            (Reset::Fail, (1, 900), 100, Some(100), false),
            (Reset::Fail, (3, 120), 150, Some(120), true),
        ] {
            let (mut consumer, partition) = reader(reset);
            let router = router(1, 4);
            assert!(
                consumer
                    .take_checked(&router, |it| router.leader(it), 0)
                    .is_empty()
            );
            let asked = check(&mut consumer, &router).unwrap();
            assert_eq!(asked.standing, Standing::Unsure(LeaderEpoch(3)));
            let outcome = consumer.checked(&asked, Some((LeaderEpoch(epoch), Offset(end))));
            let lost = consumer.take_truncations().pop().map(|it| it.offsets);
            assert_eq!(
                (consumer.position(&partition), lost, outcome.is_err()),
                (
                    Some(Offset(position)),
                    lost_from.map(|from| Offset(from)..Offset(150)),
                    fails
                ),
                "{reset:?} with epoch {epoch} to {end}"
            );
            assert_eq!(check(&mut consumer, &router).is_some(), lost_from.is_some());
        }
    }

    #[test]
    fn a_check_holds_for_one_leader_and_one_topic() {
        let (mut consumer, partition) = reader(Reset::Earliest);
        let asked = check(&mut consumer, &router(1, 0)).unwrap();
        consumer.checked(&asked, None).unwrap();
        // As in a mirrored topic, its batches have higher epochs than its leader.
        let bookmark = consumer.bookmark(&partition).unwrap();
        assert_eq!(
            (bookmark.leader_epoch(), bookmark.committed_epoch()),
            (Some(LeaderEpoch(3)), None)
        );
        consumer.assign(partition.clone(), Start::Offset(Offset(100)));
        for (topic, epoch, standing) in [
            (1, 0, None),
            (1, 5, Some(Standing::Unsure(LeaderEpoch(1)))),
            (2, 0, Some(Standing::Replaced)),
        ] {
            assert_eq!(
                check(&mut consumer, &router(topic, epoch)).map(|it| it.standing),
                standing
            );
            consumer.release(&partition);
        }
    }
}
