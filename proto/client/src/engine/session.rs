//! A fetch session (KIP-227): a fetch names only the partitions that have changed.

use std::collections::BTreeMap;
use std::sync::Arc;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{Offset, TopicId};
use streambus_proto::messages::fetch_request::ForgottenTopic;
use streambus_proto::messages::{FetchRequest, FetchResponse};

use crate::consumer::Isolation;
use crate::driver::fetch::AskedPartitions;
use crate::driver::{FetchBounds, FetchPosition, fetch_request};
use crate::partition::TopicPartition;

/// What a broker remembers of the last fetch.
#[derive(Debug, Default)]
pub(super) struct FetchSession {
    /// 0 without a session.
    id: i32,
    /// 0 asks for a new session, and ends the one with this id.
    epoch: i32,
    /// The partitions of the last request that are not quiet.
    known: BTreeMap<TopicPartition, FetchPosition>,
    /// The partitions that an answer has left out. Each fetch includes them, without any work for
    /// them, until they are woken.
    quiet: BTreeMap<TopicPartition, FetchPosition>,
    /// The names of their topics.
    names: BTreeMap<TopicId, Arc<str>>,
    /// Where the partitions ended in their last answers. Later answers leave out what is the same.
    ends: BTreeMap<TopicPartition, Offset>,
}

impl FetchSession {
    /// The next request, for these partitions and the quiet ones. It must be answered, or the
    /// session [reset](FetchSession::reset). Wake all partitions first if the session is not open,
    /// or if a topic may have another id.
    pub(super) fn request(
        &mut self,
        mut positions: Vec<FetchPosition>,
        (isolation, rack): (Isolation, &str),
        bounds: FetchBounds,
    ) -> FetchRequest<'static> {
        for position in &positions {
            self.wake(&position.partition);
        }
        let wanted = positions
            .iter()
            .map(|it| (it.partition.clone(), it.clone()));
        let mut gone = std::mem::replace(&mut self.known, wanted.collect());
        let is_replaced = |it: &FetchPosition| {
            gone.get(&it.partition)
                .is_some_and(|old| old.topic_id != it.topic_id)
        };
        if self.epoch == 0 || positions.iter().any(is_replaced) {
            debug_assert!(self.quiet.is_empty(), "a full fetch would lack them");
            self.epoch = 0;
            gone.clear();
            self.ends.clear();
        }
        positions.retain(|it| gone.remove(&it.partition).as_ref() != Some(it));
        let gone: Vec<_> = gone.into_values().collect();
        for position in &gone {
            self.ends.remove(&position.partition);
        }
        let topics = gone.chunk_by(|one, next| one.partition.topic == next.partition.topic);
        let forgotten = topics.map(|run| ForgottenTopic {
            topic: run[0].partition.topic.to_string().into(),
            topic_id: run[0].topic_id,
            partitions: run.iter().map(|it| it.partition.index).collect(),
        });
        FetchRequest {
            rack_id: rack.to_owned().into(),
            session_id: self.id,
            session_epoch: self.epoch,
            forgotten_topics_data: forgotten.collect(),
            ..fetch_request(&positions, isolation, bounds)
        }
    }

    /// Takes the head of an answer. Returns `false` if the broker has lost the session.
    pub(super) fn answered(&mut self, code: ErrorCode, id: i32) -> bool {
        use ErrorCode::{
            FetchSessionIdNotFound, FetchSessionTopicIdError, InvalidFetchSessionEpoch,
        };
        if matches!(
            code,
            FetchSessionIdNotFound | InvalidFetchSessionEpoch | FetchSessionTopicIdError
        ) {
            self.reset();
            return false;
        }
        // A broker whose cache is full gives no session.
        self.epoch = if id == 0 {
            0
        } else {
            self.epoch.checked_add(1).unwrap_or(1)
        };
        self.id = id;
        true
    }

    /// Takes the ends of an answer that has `count` parts. If some have an error, or do not
    /// count after a seek, the broker has to name all ends again.
    pub(super) fn note_ends(&mut self, ends: Vec<(TopicPartition, Offset)>, count: usize) {
        if ends.len() < count {
            self.reset();
        }
        self.ends.extend(ends);
    }

    pub(super) fn end(&self, partition: &TopicPartition) -> Option<Offset> {
        self.ends.get(partition).copied()
    }

    /// Whether the broker remembers the partitions for the next request.
    pub(super) fn is_open(&self) -> bool {
        self.epoch != 0
    }

    pub(super) fn quiet(&self) -> impl ExactSizeIterator<Item = &TopicPartition> {
        self.quiet.keys()
    }

    /// Notes that the last answer has left out a partition.
    pub(super) fn note_quiet(&mut self, partition: &TopicPartition) {
        let position = self.known.remove(partition).expect("the request had it");
        self.names
            .insert(position.topic_id, Arc::clone(&partition.topic));
        self.quiet.insert(partition.clone(), position);
    }

    /// Makes the next request forget a quiet partition, unless it has a position for it. Returns
    /// the id of its topic, or `None` if it was not quiet.
    pub(super) fn wake(&mut self, partition: &TopicPartition) -> Option<TopicId> {
        let (partition, position) = self.quiet.remove_entry(partition)?;
        let id = position.topic_id;
        self.known.insert(partition, position);
        Some(id)
    }

    /// Wakes all quiet partitions, and returns them.
    pub(super) fn wake_all(&mut self) -> AskedPartitions {
        let woken = self.quiet.iter().map(|(it, at)| (it.clone(), at.topic_id));
        let woken = woken.collect();
        self.known.append(&mut self.quiet);
        self.names.clear();
        woken
    }

    /// Wakes the quiet partitions that an answer has, and adds them to `asked`.
    pub(super) fn wake_answered(
        &mut self,
        answer: &FetchResponse<'_>,
        asked: &mut AskedPartitions,
    ) {
        if self.quiet.is_empty() {
            return;
        }
        for topic in &answer.responses {
            let name = match topic.topic_id {
                TopicId::ZERO => Some(Arc::from(&*topic.topic)),
                id => self.names.get(&id).cloned(),
            };
            let Some(name) = name else { continue };
            for data in &topic.partitions {
                let partition = TopicPartition::new(Arc::clone(&name), data.partition_index);
                asked.extend(self.wake(&partition).map(|id| (partition, id)));
            }
        }
    }

    pub(super) fn reset(&mut self) {
        self.epoch = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The session's id and epoch, the partitions that are named, and those that are forgotten.
    fn next(
        session: &mut FetchSession,
        id: u8,
        at: &[(i32, i64)],
    ) -> (i32, i32, Vec<i32>, Vec<i32>) {
        let position = |&(index, offset): &(i32, i64)| FetchPosition {
            partition: TopicPartition::new("t", index),
            topic_id: TopicId([id; 16]),
            leader_epoch: None,
            offset: Offset(offset),
        };
        let positions = at.iter().map(position).collect();
        let request = session.request(
            positions,
            (Isolation::default(), ""),
            FetchBounds::default(),
        );
        let mut named = Vec::new();
        let mut forgotten = Vec::new();
        for topic in &request.topics {
            named.extend(topic.partitions.iter().map(|it| it.partition));
        }
        for topic in &request.forgotten_topics_data {
            forgotten.extend(topic.partitions.iter());
        }
        (request.session_id, request.session_epoch, named, forgotten)
    }

    #[test]
    fn a_quiet_partition_stays_in_the_session_until_it_is_woken() {
        let mut session = FetchSession::default();
        let [first, second] = [1, 2].map(|index| TopicPartition::new("t", index));
        next(&mut session, 1, &[(0, 0), (1, 0), (2, 0)]);
        session.answered(ErrorCode::None, 7);
        session.note_quiet(&first);
        session.note_quiet(&second);
        assert_eq!(next(&mut session, 1, &[(0, 3)]), (7, 1, vec![0], vec![]));
        session.answered(ErrorCode::None, 7);
        session.wake(&first);
        assert_eq!(next(&mut session, 1, &[(0, 3)]), (7, 2, vec![], vec![1]));
        session.answered(ErrorCode::None, 7);
        assert_eq!(Vec::from_iter(session.wake_all().into_keys()), [second]);
        assert_eq!(next(&mut session, 1, &[(2, 0)]), (7, 3, vec![], vec![0]));
    }

    #[test]
    fn only_changes_travel_while_the_broker_keeps_the_session() {
        use ErrorCode::{FetchSessionIdNotFound as Lost, None as Fine};
        let mut session = FetchSession::default();
        for (topic, at, request, answer) in [
            (
                1,
                &[(0, 0), (1, 0)][..],
                (0, 0, vec![0, 1], vec![]),
                (Fine, 0),
            ),
            (1, &[(0, 0), (1, 0)], (0, 0, vec![0, 1], vec![]), (Fine, 7)),
            (1, &[(0, 0), (1, 0)], (7, 1, vec![], vec![]), (Fine, 7)),
            (1, &[(1, 5), (2, 0)], (7, 2, vec![1, 2], vec![0]), (Fine, 7)),
            (1, &[(1, 5), (2, 3)], (7, 3, vec![2], vec![]), (Lost, 0)),
            (1, &[(1, 5), (2, 3)], (7, 0, vec![1, 2], vec![]), (Fine, 8)),
            (2, &[(1, 5)], (8, 0, vec![1], vec![]), (Fine, 9)),
        ] {
            assert_eq!(next(&mut session, topic, at), request);
            assert_eq!(session.answered(answer.0, answer.1), answer.0 == Fine);
        }
    }
}
