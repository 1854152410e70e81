//! Cuts that no transaction crosses. Only StreamBus serves these calls, from cluster version 6 on.

use std::collections::BTreeMap;
use std::time::Duration;

use streambus_proto::ids::{LeaderEpoch, Offset, TopicId};
use streambus_proto::messages::{PrepareRewindRequest, TakeCutRequest, TakeCutResponse};

use super::{AsyncClient, CommittedOffset, GroupPosition, GroupPositions};
use crate::error::ClientError;
use crate::partition::TopicPartition;

/// Some topics at one instant. Each transaction is committed before the ends of all its partitions
/// among them, or of none.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Cut {
    /// The cut has each record that was committed at this time, by a broker's clock.
    pub taken_ms: i64,
    /// How long the cluster has held commits for it.
    pub held: Duration,
    /// By name.
    pub topics: BTreeMap<String, CutTopic>,
    /// The groups that transactions commit offsets for, by tenant and id, with their positions in
    /// these topics. Only a client that sees all tenants gets tenants.
    pub groups: BTreeMap<(Option<String>, String), GroupPositions>,
}

/// A topic in a [`Cut`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct CutTopic {
    /// Its id.
    pub id: TopicId,
    /// Whether it is a mirror. Another cluster decides its transactions, so they may cross the cut.
    pub is_mirror: bool,
    /// By partition.
    pub ends: Vec<CutEnd>,
}

/// Where a partition ends in a [`Cut`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct CutEnd {
    /// The end.
    pub high_watermark: Offset,
    /// Each transaction before this offset has ended within the cut.
    pub last_stable_offset: Offset,
    /// Whether transactions write to the partition.
    pub has_transactions: bool,
}

impl CutTopic {
    /// Whether transactions write to any of its partitions.
    pub fn has_transactions(&self) -> bool {
        self.ends.iter().any(|end| end.has_transactions)
    }
}

impl From<&TakeCutResponse<'_>> for Cut {
    fn from(answer: &TakeCutResponse<'_>) -> Cut {
        let mut cut = Cut {
            taken_ms: answer.taken_ms,
            held: Duration::from_micros(answer.held_us.unsigned_abs()),
            ..Cut::default()
        };
        for topic in &answer.topics {
            let ends = topic.partitions.iter().map(|one| CutEnd {
                high_watermark: Offset(one.high_watermark),
                last_stable_offset: Offset(one.last_stable_offset),
                has_transactions: one.has_transactions,
            });
            let found = CutTopic {
                id: topic.topic_id,
                is_mirror: topic.is_mirror,
                ends: ends.collect(),
            };
            cut.topics.insert(topic.name.to_string(), found);
        }
        for one in &answer.offsets {
            let position = GroupPosition {
                commit: CommittedOffset {
                    offset: Offset(one.offset),
                    metadata: one.metadata.to_string(),
                },
                leader_epoch: (one.leader_epoch >= 0).then_some(LeaderEpoch(one.leader_epoch)),
            };
            let tenant = one.tenant.as_deref().map(str::to_owned);
            let positions = cut.groups.entry((tenant, one.group.to_string()));
            let partition = TopicPartition::new(&*one.topic, one.partition);
            positions.or_default().insert(partition, position);
        }
        cut
    }
}

impl AsyncClient {
    /// Takes a cut of these topics. The cluster delays their commits for a few milliseconds, unless
    /// they have no transactions. The user needs `read` on the topics, and gets the groups that it
    /// may describe.
    ///
    /// # Errors
    /// [`ClientError::Unsupported`] if the cluster is Kafka or an earlier release, and the code
    /// `UNSUPPORTED_VERSION` before cluster version 6. Otherwise what the cut waits for.
    pub async fn take_cut(&mut self, topics: &[&str]) -> Result<Cut, ClientError> {
        let request = TakeCutRequest {
            topics: topics.iter().map(|name| (*name).into()).collect(),
        };
        patiently!(self, |client| {
            let reply = client.call(None, &request).await?;
            let answer = reply.read()?;
            ClientError::check("cut", answer.error_code, answer.error_message.as_deref())?;
            Ok(Cut::from(&answer))
        })
    }

    /// Lets a mirror compact and upload its records before these offsets, by partition. No rewind
    /// can go below them afterwards.
    ///
    /// # Errors
    /// As [`AsyncClient::plan_rewind`].
    pub async fn raise_floors(
        &mut self,
        topic: TopicId,
        floors: &[Option<Offset>],
    ) -> Result<(), ClientError> {
        self.prepare_rewind(topic, floors, true).await
    }

    /// Has the switch of a stopped mirror remove the records from these offsets on, by partition.
    ///
    /// # Errors
    /// [`ClientError::Refused`], with `POLICY_VIOLATION` if an offset is below its floor.
    pub async fn plan_rewind(
        &mut self,
        topic: TopicId,
        offsets: &[Option<Offset>],
    ) -> Result<(), ClientError> {
        self.prepare_rewind(topic, offsets, false).await
    }

    async fn prepare_rewind(
        &mut self,
        topic_id: TopicId,
        offsets: &[Option<Offset>],
        is_floor: bool,
    ) -> Result<(), ClientError> {
        let offsets = offsets.iter().map(|one| one.map_or(-1, |offset| offset.0));
        let request = PrepareRewindRequest {
            topic_id,
            is_floor,
            offsets: offsets.collect(),
        };
        patiently!(self, |client| {
            let reply = client.call(None, &request).await?;
            let answer = reply.read()?;
            ClientError::check("rewind", answer.error_code, answer.error_message.as_deref())
        })
    }
}
