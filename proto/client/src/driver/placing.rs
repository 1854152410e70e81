//! What a consumer must find out before it fetches: its first offsets, and whether they still hold.

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{BrokerId, LeaderEpoch, Offset, TopicId};

use super::{AsyncClient, EpochQuery, Pending};
use crate::consumer::{Consumer, Isolation, Lookup, PositionCheck, Standing};
use crate::error::ClientError;
use crate::gathered::Gap;
use crate::partition::TopicPartition;
use crate::reaction::Reaction;
use crate::router::Router;

/// One request to one leader.
#[derive(Debug)]
pub(crate) enum Inquiry {
    Lookups(BrokerId, Vec<Lookup>),
    Checks(BrokerId, Vec<PositionCheck>),
}

/// What came of an inquiry for one partition.
#[derive(Debug)]
pub(crate) enum Finding {
    Offset(Option<Offset>),
    EpochEnd(PositionCheck, Option<(LeaderEpoch, Offset)>),
    Refused(ErrorCode),
    Unanswered,
}

/// A finding for each partition of an inquiry, and why the request as a whole has failed for good.
pub(crate) type Findings = (Vec<(TopicPartition, Finding)>, Result<(), ClientError>);

impl Inquiry {
    /// Those that are due. Apply a finding for each of their partitions.
    pub(crate) fn due(core: &mut Consumer, router: &Router, now_ms: u64) -> Vec<Inquiry> {
        let lookups = core.take_lookups(|partition| router.leader(partition), now_ms);
        let checks = core.take_checks(router, now_ms).into_iter();
        let lookups = lookups.into_iter();
        lookups
            .map(|(leader, some)| Inquiry::Lookups(leader, some))
            .chain(checks.map(|(leader, some)| Inquiry::Checks(leader, some)))
            .collect()
    }

    pub(crate) fn leader(&self) -> BrokerId {
        let (Inquiry::Lookups(leader, _) | Inquiry::Checks(leader, _)) = self;
        *leader
    }

    pub(crate) fn partitions(&self) -> Vec<TopicPartition> {
        match self {
            Inquiry::Lookups(_, some) => some.iter().map(|it| it.partition.clone()).collect(),
            Inquiry::Checks(_, some) => some.iter().map(|it| it.partition.clone()).collect(),
        }
    }
}

impl Finding {
    pub(crate) fn apply(
        self,
        partition: &TopicPartition,
        (core, router): (&mut Consumer, &mut Router),
        now_ms: u64,
    ) -> Result<(), ClientError> {
        match self {
            Finding::Offset(offset) => core.found(partition, offset),
            Finding::EpochEnd(check, end) => core.checked(&check, end)?,
            Finding::Refused(refusal) => {
                // Without ids, only this shows that a new topic has begun its epochs anew.
                let is_nameless = router
                    .topic(&partition.topic)
                    .is_some_and(|it| it.id == TopicId::ZERO);
                if refusal == ErrorCode::UnknownLeaderEpoch && is_nameless {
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

impl AsyncClient {
    pub(crate) fn inquire(
        &mut self,
        inquiry: Inquiry,
        isolation: Isolation,
    ) -> Pending<'_, Findings> {
        Box::pin(async move {
            match inquiry {
                Inquiry::Lookups(leader, some) => self.find_offsets(leader, some, isolation).await,
                Inquiry::Checks(leader, some) => self.check_positions(leader, some).await,
            }
        })
    }

    async fn find_offsets(
        &mut self,
        leader: BrokerId,
        lookups: Vec<Lookup>,
        isolation: Isolation,
    ) -> Findings {
        let (found, outcome) = match self.look_up(Some(leader), &lookups, isolation).await {
            Ok(found) => (found.into_iter().collect(), Ok(())),
            Err(error) => (std::collections::BTreeMap::new(), unless_passing(error)),
        };
        let finding = |Lookup { partition, .. }| match found.get(&partition) {
            Some(Ok(listed)) => (partition, Finding::Offset(listed.offset)),
            Some(Err(refusal)) => (partition, Finding::Refused(refusal.code)),
            None => (partition, Finding::Unanswered),
        };
        (lookups.into_iter().map(finding).collect(), outcome)
    }

    async fn check_positions(&mut self, leader: BrokerId, checks: Vec<PositionCheck>) -> Findings {
        let query = |check: &PositionCheck| match check.standing {
            Standing::Unsure(wanted) => Some(EpochQuery {
                partition: check.partition.clone(),
                current: check.leadership.epoch,
                wanted,
            }),
            Standing::Sound | Standing::Replaced => None,
        };
        let queries: Vec<_> = checks.iter().filter_map(query).collect();
        let (mut ends, mut is_forbidden) = (super::EpochEnds::new(), false);
        if !queries.is_empty() {
            // Kafka answers consumers since 2.3. A missing right shows in the fetch.
            let lasts = |error: &ClientError| !error.may_pass() && !is_away(error);
            match self.epoch_ends_at(Some(leader), &queries).await {
                Ok(gathered) => {
                    let (found, gaps) = gathered.partial();
                    is_forbidden = gaps.iter().all(|gap: &Gap| lasts(&gap.cause));
                    ends = found;
                }
                Err(error) => is_forbidden = matches!(error, ClientError::Unsupported(_)),
            }
        }
        let finding = |check: PositionCheck| {
            let (partition, end) = (check.partition.clone(), ends.get(&check.partition));
            let finding = match check.standing {
                Standing::Replaced => Finding::Refused(ErrorCode::OffsetOutOfRange),
                _ if end.is_some() || is_forbidden => Finding::EpochEnd(check, end.copied()),
                _ => Finding::Unanswered,
            };
            (partition, finding)
        };
        (checks.into_iter().map(finding).collect(), Ok(()))
    }
}

fn is_away(error: &ClientError) -> bool {
    matches!(error, ClientError::Transport(_) | ClientError::GaveUp(_))
}

/// A broker that is away is looked for again. Anything else is the caller's to know.
pub(crate) fn unless_passing(error: ClientError) -> Result<(), ClientError> {
    if is_away(&error) { Ok(()) } else { Err(error) }
}
