//! What a consumer must find out before it fetches: its first offsets, and whether they still hold.

use std::collections::BTreeMap;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{BrokerId, LeaderEpoch, Offset, TopicId};
use streambus_proto::inserted::Inserted;

use super::{Line, Turn};
use crate::connection::Answer;
use crate::consumer::{Consumer, Isolation, Lookup, PositionCheck, Standing};
use crate::driver::{EpochQuery, epochs, offsets};
use crate::error::ClientError;
use crate::partition::TopicPartition;
use crate::reaction::{Reaction, reaction};
use crate::request::Reply;
use crate::router::Router;

/// One request to one leader.
#[derive(Debug)]
pub(super) enum Inquiry {
    Lookups(Vec<Lookup>),
    Checks(Vec<PositionCheck>),
}

/// What came of an inquiry for one partition.
#[derive(Debug)]
pub(super) enum Finding {
    Offset(Option<Offset>),
    EpochEnd(PositionCheck, Option<(LeaderEpoch, Offset)>),
    Refused(ErrorCode),
    Unanswered,
}

impl Inquiry {
    /// Those that are due, for leaders that are free. Apply a finding for each of their partitions.
    pub(super) fn due(
        (core, router): (&mut Consumer, &Router),
        is_free: impl Fn(&BrokerId) -> bool,
        now_ms: u64,
    ) -> BTreeMap<BrokerId, Inquiry> {
        let lookups = core.take_lookups(|it| router.leader(it).filter(&is_free), now_ms);
        let is_left = |leader: &BrokerId| is_free(leader) && !lookups.contains_key(leader);
        let checks = core.take_checks(router, is_left, now_ms).into_iter();
        let lookups = lookups
            .into_iter()
            .map(|(leader, some)| (leader, Inquiry::Lookups(some)));
        lookups
            .chain(checks.map(|(leader, some)| (leader, Inquiry::Checks(some))))
            .inserted()
    }

    pub(super) fn partitions(&self) -> Vec<TopicPartition> {
        match self {
            Inquiry::Lookups(some) => some.iter().map(|it| it.partition.clone()).collect(),
            Inquiry::Checks(some) => some.iter().map(|it| it.partition.clone()).collect(),
        }
    }

    /// The answer does not count for the partitions that have moved.
    pub(super) fn forget(&mut self, has_moved: impl Fn(&TopicPartition) -> bool) {
        match self {
            Inquiry::Lookups(some) => some.retain(|it| !has_moved(&it.partition)),
            Inquiry::Checks(some) => some.retain(|it| !has_moved(&it.partition)),
        }
    }

    pub(super) fn send(&self, line: &mut Line, isolation: Isolation, turn: &mut Turn) {
        let query = |check: &PositionCheck| EpochQuery {
            partition: check.partition.clone(),
            current: check.leadership.epoch,
            wanted: match check.standing {
                Standing::Unsure(epoch) => epoch,
                Standing::Sound | Standing::Replaced => check.leadership.epoch,
            },
        };
        match self {
            Inquiry::Lookups(some) => line.send(&offsets::request(some, isolation), i16::MAX, turn),
            Inquiry::Checks(some) => {
                let queries: Vec<_> = some.iter().map(query).collect();
                line.send(&epochs::request(&queries), i16::MAX, turn);
            }
        }
    }

    /// A finding for each partition, and why the request as a whole has failed.
    pub(super) fn findings(
        self,
        answer: Result<Answer, ClientError>,
    ) -> (Vec<(TopicPartition, Finding)>, Option<ClientError>) {
        match self {
            Inquiry::Lookups(some) => {
                let (found, failure) =
                    by_partition(answer.and_then(|it| offsets::read(&Reply::new(it))));
                let finding = |Lookup { partition, .. }| match found.get(&partition) {
                    Some(Ok(listed)) => (partition, Finding::Offset(listed.offset)),
                    Some(Err(refusal)) => (partition, Finding::Refused(refusal.code)),
                    None => (partition, Finding::Unanswered),
                };
                (some.into_iter().map(finding).collect(), failure)
            }
            Inquiry::Checks(some) => {
                let (ends, mut failure) =
                    by_partition(answer.and_then(|it| epochs::read(&Reply::new(it))));
                // Kafka answers consumers since 2.3. A missing right shows in the fetch.
                let is_old = failure
                    .take_if(|it| matches!(it, ClientError::Unsupported(_)))
                    .is_some();
                let finding = |check: PositionCheck| {
                    let partition = check.partition.clone();
                    let finding = match ends.get(&partition) {
                        _ if check.standing == Standing::Replaced => {
                            Finding::Refused(ErrorCode::OffsetOutOfRange)
                        }
                        Some(Ok(end)) => Finding::EpochEnd(check, Some(*end)),
                        Some(Err(it)) if reaction(it.code) == Reaction::GiveUp => {
                            Finding::EpochEnd(check, None)
                        }
                        None if is_old => Finding::EpochEnd(check, None),
                        _ => Finding::Unanswered,
                    };
                    (partition, finding)
                };
                (some.into_iter().map(finding).collect(), failure)
            }
        }
    }
}

fn by_partition<T>(
    answers: Result<Vec<(TopicPartition, T)>, ClientError>,
) -> (BTreeMap<TopicPartition, T>, Option<ClientError>) {
    match answers {
        Ok(answers) => (answers.into_iter().collect(), None),
        Err(error) => (BTreeMap::new(), Some(error)),
    }
}

impl Finding {
    pub(super) fn apply(
        self,
        partition: &TopicPartition,
        (core, router): (&mut Consumer, &mut Router),
        now_ms: u64,
    ) -> Result<(), ClientError> {
        let topic = router.topic(&partition.topic).map(|it| it.id);
        match self {
            Finding::Offset(offset) => {
                core.found(partition, offset);
                core.bind(partition, topic);
            }
            Finding::EpochEnd(check, end) => core.checked(&check, end)?,
            Finding::Refused(refusal) => {
                // Without ids, only this shows that a new topic has begun its epochs anew.
                if refusal == ErrorCode::UnknownLeaderEpoch && topic == Some(TopicId::ZERO) {
                    router.forget(&partition.topic);
                }
                if core.failed(partition, refusal, now_ms)? == Reaction::RefreshAndRetry {
                    router.suspect();
                }
            }
            Finding::Unanswered => {
                core.lost(partition, now_ms);
                router.suspect();
            }
        }
        Ok(())
    }
}
