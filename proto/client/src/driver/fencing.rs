//! Stops waiting for a broker that its cluster has fenced.
//!
//! A frozen broker keeps its connections, so a request would wait out its whole timeout. A shorter
//! timeout would also fail a broker that is only slow, or that throttles this client.

use streambus_proto::api::ApiKey;
use streambus_proto::ids::BrokerId;
use streambus_proto::messages::metadata_request::MetadataRequest;

use super::link::Link;
use super::{AsyncClient, TransportError, metadata_request};
use crate::connection::Answer;
use crate::error::ClientError;
use crate::router::cluster_view;

/// After each silence of this length, the cluster is asked. It has as long for its answer.
const SILENCE_MS: u64 = 1_000;

/// Whether a request changes nothing, and a sound broker answers it at once.
pub(super) fn is_question(key: ApiKey) -> bool {
    matches!(
        key,
        ApiKey::Metadata
            | ApiKey::ListOffsets
            | ApiKey::OffsetFetch
            | ApiKey::ListGroups
            | ApiKey::DescribeGroups
            | ApiKey::ConsumerGroupDescribe
            | ApiKey::ShareGroupDescribe
            | ApiKey::DescribeShareGroupOffsets
            | ApiKey::ExportShareProgress
            | ApiKey::DescribeLogDirs
            | ApiKey::DescribeDisks
            | ApiKey::DescribeProducers
            | ApiKey::ListTransactions
            | ApiKey::DescribeTransactions
    )
}

impl AsyncClient {
    /// Waits for the answer to a [question](is_question) that was just sent.
    pub(super) async fn answer_unless_fenced(
        &mut self,
        broker: BrokerId,
        id: i32,
    ) -> Result<Answer, ClientError> {
        let mut link = self.links.remove(&broker).expect("it has just sent");
        let awaited = self.await_unless_fenced(broker, &mut link, id).await;
        awaited.inspect_err(|_| self.router.suspect())?;
        self.links.entry(broker).or_insert(link).answer(id).await
    }

    /// Returns once the link has the answer with this id.
    pub(super) async fn await_unless_fenced(
        &mut self,
        broker: BrokerId,
        link: &mut Link,
        id: i32,
    ) -> Result<(), ClientError> {
        // The other brokers of a frozen node then fail at once.
        while self.router.broker(broker).is_some() {
            if link.is_answered_within(id, SILENCE_MS).await? {
                return Ok(());
            }
            if let Some(first) = self.first.take() {
                self.first = Box::pin(self.learn_brokers(first)).await;
            }
        }
        Err(TransportError::TimedOut.into())
    }

    /// Returns the link if it has answered. It may lead to the frozen node too.
    async fn learn_brokers(&mut self, mut link: Link) -> Option<Link> {
        let id = link.send(&metadata_request(Some(&[])), &[]).await.ok()?;
        if !link.is_answered_within(id, SILENCE_MS).await.ok()? {
            return None;
        }
        let reply = link.wait::<MetadataRequest<'static>>(id).await.ok()?;
        self.router
            .learn(cluster_view(&reply.read().ok()?).0, self.clock.now_ms());
        // That answer names no leaders.
        self.router.suspect();
        Some(link)
    }
}
