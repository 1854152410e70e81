//! Where the records of tiered partitions are. Only StreamBus serves this call.

use std::collections::BTreeMap;
use std::fmt;

use streambus_proto::ids::{BrokerId, Offset};
use streambus_proto::messages::describe_tiers_request::{DescribeTiersRequest, TiersAsked};
use streambus_proto::messages::describe_tiers_response::PartitionTiers;

use super::leaders::{LeaderQuestion, PartitionAnswers, by_topic};
use super::{AsyncClient, Pending};
use crate::error::{ClientError, refusal};
use crate::gathered::Gathered;
use crate::partition::TopicPartition;

/// How the tiering of a partition is doing.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum TierState {
    /// The topic is not tiered.
    Off,
    /// Uploads are on time.
    Ok,
    /// `remote.log.copy.disable` is set.
    Paused,
    /// See [`TierStatus::problem`].
    Failing,
    /// An upload is overdue.
    Stalled,
    /// A state of a later release.
    Other(String),
}

impl TierState {
    fn named(name: &str) -> TierState {
        let known = [
            Self::Off,
            Self::Ok,
            Self::Paused,
            Self::Failing,
            Self::Stalled,
        ];
        let found = known.into_iter().find(|state| state.name() == name);
        found.unwrap_or_else(|| Self::Other(name.to_owned()))
    }

    /// The broker's word for it.
    pub fn name(&self) -> &str {
        match self {
            Self::Off => "off",
            Self::Ok => "ok",
            Self::Paused => "paused",
            Self::Failing => "failing",
            Self::Stalled => "stalled",
            Self::Other(name) => name,
        }
    }
}

impl fmt::Display for TierState {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.name())
    }
}

/// The two tiers of a partition, as its leader sees them. A record can be in both.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TierStatus {
    /// Its state.
    pub state: TierState,
    /// Why it is failing or stalled, if that is known. The users of a tenant get no reason.
    pub problem: Option<String>,
    /// The first offset in either tier.
    pub log_start: Offset,
    /// The first offset on the leader's disk.
    pub local_start: Offset,
    /// The next offset to upload. `None` if the topic is not tiered.
    pub tiered_end: Option<Offset>,
    /// The end of what is committed.
    pub high_watermark: Offset,
    /// The bytes on the leader's disk.
    pub local_bytes: u64,
    /// The bytes in the store.
    pub remote_bytes: u64,
    /// The bytes that are not uploaded.
    pub waiting_bytes: u64,
    /// How long the oldest of those has waited under this leader.
    pub waiting_ms: u64,
}

/// The status of each partition.
pub type TierStatuses = BTreeMap<TopicPartition, TierStatus>;

impl AsyncClient {
    /// Asks the leaders of these partitions. It needs `Describe` on their topics.
    pub async fn describe_tiers(
        &mut self,
        partitions: &[TopicPartition],
    ) -> Gathered<TierStatuses> {
        self.ask_leaders(partitions, &TierQuestion).await
    }
}

struct TierQuestion;

impl LeaderQuestion for TierQuestion {
    type Answer = TierStatus;

    fn ask<'a>(
        &'a self,
        client: &'a mut AsyncClient,
        leader: BrokerId,
        partitions: &'a [TopicPartition],
    ) -> Pending<'a, Result<PartitionAnswers<TierStatus>, ClientError>> {
        let topics = by_topic(partitions.iter().map(|one| (one, one.index)));
        let topics = topics.map(|(name, indexes)| TiersAsked {
            name: name.into(),
            partition_indexes: indexes.into(),
        });
        let request = DescribeTiersRequest {
            topics: topics.collect(),
        };
        Box::pin(async move {
            let reply = client.call(Some(leader), &request).await?;
            let mut answers = Vec::new();
            for topic in &reply.read()?.topics {
                for one in &topic.partitions {
                    let partition = TopicPartition::new(&*topic.name, one.partition_index);
                    answers.push((
                        partition,
                        refusal(one.error_code, None).map_or_else(|| Ok(status(&one)), Err),
                    ));
                }
            }
            Ok(answers)
        })
    }
}

fn status(one: &PartitionTiers<'_>) -> TierStatus {
    let state = TierState::named(&one.state);
    let amount = |it: i64| it.max(0).unsigned_abs();
    TierStatus {
        problem: one.problem.as_deref().map(str::to_owned),
        log_start: Offset(one.log_start),
        local_start: Offset(one.local_start),
        tiered_end: (state != TierState::Off).then_some(Offset(one.tiered_end)),
        high_watermark: Offset(one.high_watermark),
        local_bytes: amount(one.local_bytes),
        remote_bytes: amount(one.remote_bytes),
        waiting_bytes: amount(one.waiting_bytes),
        waiting_ms: amount(one.waiting_ms),
        state,
    }
}
