//! Stops waiting for a broker that its cluster has fenced.
//!
//! A frozen broker keeps its connections, so a request would wait out its whole timeout. A shorter
//! timeout would also fail a broker that is only slow, or that throttles this client.

use streambus_proto::api::ApiKey;
use streambus_proto::ids::BrokerId;
use streambus_proto::messages::DescribeClusterRequest;

use super::admin::description;
use super::link::Link;
use super::{AsyncClient, Pending, TransportError, metadata_request};
use crate::connection::Answer;
use crate::error::ClientError;
use crate::request::{Reply, Request};
use crate::router::{ClusterView, cluster_view};

/// After each silence of this length, the cluster is asked. It has as long for its answer.
pub(crate) const SILENCE_MS: u64 = 1_000;

/// Whether a sound broker answers a request soon, and the sender can cope with a lost answer.
pub(super) fn may_be_abandoned(key: ApiKey) -> bool {
    matches!(
        key,
        ApiKey::Metadata
            | ApiKey::ListOffsets
            | ApiKey::OffsetFetch
            | ApiKey::ListGroups
            | ApiKey::DescribeGroups
            | ApiKey::ConsumerGroupDescribe
            | ApiKey::ShareGroupDescribe
            | ApiKey::StreamsGroupDescribe
            | ApiKey::DescribeShareGroupOffsets
            | ApiKey::ExportShareProgress
            | ApiKey::DescribeLogDirs
            | ApiKey::DescribeClients
            | ApiKey::DescribeDisks
            | ApiKey::DescribeFormerReplicas
            | ApiKey::DescribeProducers
            | ApiKey::DescribeTiers
            | ApiKey::ListTransactions
            | ApiKey::DescribeTransactions
            | ApiKey::TakeCut
            | ApiKey::Fetch
            | ApiKey::FetchLatest
            | ApiKey::OffsetForLeaderEpoch
            | ApiKey::OffsetCommit
            | ApiKey::LeaveGroup
            | ApiKey::ConsumerGroupHeartbeat
            | ApiKey::ShareGroupHeartbeat
            | ApiKey::InitProducerId
            | ApiKey::AddPartitionsToTxn
            | ApiKey::AddOffsetsToTxn
            | ApiKey::TxnOffsetCommit
            | ApiKey::EndTxn
    )
}

impl AsyncClient {
    /// Waits for the answer to a request that was just sent, and that asks to wait for `wait_ms`.
    pub(super) async fn answer_unless_fenced(
        &mut self,
        broker: BrokerId,
        id: i32,
        wait_ms: u64,
    ) -> Result<Answer, ClientError> {
        let mut link = self.links.remove(&broker).expect("it has just sent");
        let awaited = self
            .await_unless_fenced(broker, &mut link, id, wait_ms)
            .await;
        awaited.inspect_err(|_| self.router.suspect())?;
        self.links.entry(broker).or_insert(link).answer(id).await
    }

    /// Returns once the link has the answer with this id.
    pub(super) async fn await_unless_fenced(
        &mut self,
        broker: BrokerId,
        link: &mut Link,
        id: i32,
        wait_ms: u64,
    ) -> Result<(), ClientError> {
        let mut silence_ms = wait_ms + link.silence_ms();
        // The other brokers of a frozen node then fail at once.
        while self.router.broker(broker).is_some() {
            if link.is_answered_within(id, silence_ms).await? {
                return Ok(());
            }
            silence_ms = SILENCE_MS;
            if self.has_left(broker).await && link.is_answered_within(id, 0).await? {
                return Ok(());
            }
        }
        Err(TransportError::TimedOut.into())
    }

    /// Asks another broker whether a silent one has left the cluster.
    pub(super) fn has_left(&mut self, broker: BrokerId) -> Pending<'_, bool> {
        Box::pin(async move {
            let Some(silent) = self.router.broker(broker) else {
                return true;
            };
            let silent = silent.address();
            let mut first = self.first.take_if(|first| *first.address() != silent);
            if first.is_none() {
                let mut others = self.pool.addresses();
                others.retain(|other| *other != silent);
                first = self.link_in_a_hurry(&mut others).await.ok();
            }
            if let Some(first) = first {
                let address = first.address().clone();
                match self.learn_brokers(first).await {
                    // A client stays with the broker that it has connected to, while that is there.
                    Some(_) if self.first.is_some() && self.router.broker(broker).is_some() => {}
                    Some(answering) => self.first = Some(answering),
                    None => self.pool.note_silent(address),
                }
            }
            self.router.broker(broker).is_none()
        })
    }

    /// Returns the link if it has answered. It may lead to the frozen node too.
    async fn learn_brokers(&mut self, mut link: Link) -> Option<Link> {
        // Metadata goes on listing a fenced node for a while. Kafka before 2.8 has nothing else.
        let view = if link.version(ApiKey::DescribeCluster).is_ok() {
            let reply = ask(&mut link, &DescribeClusterRequest::default()).await?;
            let described = description(&reply.read().ok()?);
            ClusterView {
                controller: described.controller,
                brokers: described.brokers,
                ..ClusterView::default()
            }
        } else {
            let reply = ask(&mut link, &metadata_request(Some(&[]))).await?;
            cluster_view(&reply.read().ok()?).0
        };
        if !view.brokers.is_empty() {
            self.pool.learn(&view.brokers);
            self.router.learn(view, self.clock.now_ms());
        }
        // That answer names no leaders.
        self.router.suspect();
        Some(link)
    }
}

/// The answer, if it comes soon.
async fn ask<R: Request>(link: &mut Link, request: &R) -> Option<Reply<R>> {
    let id = link.send(request, &[]).await.ok()?;
    let answers = link.is_answered_within(id, SILENCE_MS).await.ok()?;
    answers.then_some(())?;
    link.wait(id).await.ok()
}
