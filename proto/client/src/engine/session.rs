//! A fetch session (KIP-227): a fetch names only the partitions that have changed.

use std::collections::BTreeMap;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::messages::FetchRequest;
use streambus_proto::messages::fetch_request::ForgottenTopic;

use crate::consumer::Isolation;
use crate::driver::{FetchBounds, FetchPosition, fetch_request};
use crate::partition::TopicPartition;

/// What a broker remembers of the last fetch.
#[derive(Debug, Default)]
pub(super) struct FetchSession {
    /// 0 without a session.
    id: i32,
    /// 0 asks for a new session, and ends the one with this id.
    epoch: i32,
    known: BTreeMap<TopicPartition, FetchPosition>,
    /// Where the partitions ended in their last answers. Later answers leave out what is the same.
    ends: BTreeMap<TopicPartition, Offset>,
}

impl FetchSession {
    /// The next request. It must be answered, or the session [reset](FetchSession::reset).
    pub(super) fn request(
        &mut self,
        mut positions: Vec<FetchPosition>,
        (isolation, rack): (Isolation, &str),
        bounds: FetchBounds,
    ) -> FetchRequest<'static> {
        let wanted = positions
            .iter()
            .map(|it| (it.partition.clone(), it.clone()));
        let mut gone = std::mem::replace(&mut self.known, wanted.collect());
        let is_replaced = |it: &FetchPosition| {
            gone.get(&it.partition)
                .is_some_and(|old| old.topic_id != it.topic_id)
        };
        if self.epoch == 0 || positions.iter().any(is_replaced) {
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

    pub(super) fn reset(&mut self) {
        self.epoch = 0;
    }
}

#[cfg(test)]
mod tests {
    use streambus_proto::ids::TopicId;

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
        let (mut named, mut forgotten) = (Vec::new(), Vec::new());
        for topic in &request.topics {
            named.extend(topic.partitions.iter().map(|it| it.partition));
        }
        for topic in &request.forgotten_topics_data {
            forgotten.extend(topic.partitions.iter());
        }
        (request.session_id, request.session_epoch, named, forgotten)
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
