//! Finds where a member begins in its new partitions.
//!
//! It looks the topics up first, and then asks for the committed offsets. So an offset is never
//! taken for one of a topic that was created later.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use streambus_proto::api::ApiKey;
use streambus_proto::ids::{LeaderEpoch, Offset, TopicId};
use streambus_proto::messages::OffsetFetchRequest;
use streambus_proto::messages::offset_fetch_request::OffsetFetchRequestTopic;

use super::group::FETCH_ONE_LAST;
use super::queries::Lookout;
use super::{Line, Network, RETRY_MS, Turn};
use crate::consumer::Bookmark;
use crate::driver::leaders::by_topic;
use crate::error::ClientError;
use crate::partition::TopicPartition;
use crate::request::Reply;
use crate::router::Router;

/// The first version of `OffsetFetch` that can wait for open transactions.
const FETCH_STABLE_FIRST: i16 = 7;

/// A partition, the id of its topic, and what the group has committed.
pub(crate) type Placement = (TopicPartition, TopicId, Option<Bookmark>);

#[derive(Debug)]
pub(crate) struct Placer {
    pub(crate) unplaced: BTreeSet<TopicPartition>,
    pub(super) lookout: Lookout,
    /// The topics that the present attempt has found.
    pub(super) topics: Option<BTreeMap<Arc<str>, TopicId>>,
    pub(super) paused_until_ms: u64,
    /// The owner takes these after each step.
    pub(crate) placed: Vec<Placement>,
}

impl Placer {
    pub(super) fn new(network: &Network) -> Placer {
        Placer {
            unplaced: BTreeSet::new(),
            lookout: Lookout::new(network),
            topics: None,
            paused_until_ms: 0,
            placed: Vec::new(),
        }
    }

    /// Returns whether the request for offsets is next.
    pub(super) fn look(
        &mut self,
        router: &mut Router,
        turn: &mut Turn,
    ) -> Result<bool, ClientError> {
        if self.unplaced.is_empty() {
            self.lookout.any.reset();
        } else if self.topics.is_none() && turn.is_due(self.paused_until_ms) {
            let mut names: Vec<&str> = self.unplaced.iter().map(|it| &*it.topic).collect();
            names.dedup();
            if let Some(news) = self.lookout.look(router, turn, Some(&names)).transpose()? {
                let found = news.found.into_iter();
                self.topics = Some(
                    found
                        .filter_map(|it| Some((router.topic(&it)?.id, it)))
                        .map(|(id, it)| (it, id))
                        .collect(),
                );
            }
        }
        Ok(!self.unplaced.is_empty() && self.topics.is_some())
    }

    /// Asks only for its own partitions. Another member's open transaction may hold the others.
    pub(super) fn ask(&self, line: &mut Line, group: &str, turn: &mut Turn) {
        let topics = by_topic(self.unplaced.iter().map(|it| (it, it.index)));
        let topics = topics.map(|(name, indexes)| OffsetFetchRequestTopic {
            name: name.into(),
            partition_indexes: indexes.into(),
        });
        let request = OffsetFetchRequest {
            group_id: group.into(),
            topics: Some(topics.collect()),
            // Whoever had them before may have a transaction open that moves the offsets.
            require_stable: line.serves(ApiKey::OffsetFetch, FETCH_STABLE_FIRST),
            ..Default::default()
        };
        line.send(&request, FETCH_ONE_LAST, turn);
    }

    pub(super) fn take(
        &mut self,
        reply: &Reply<OffsetFetchRequest<'_>>,
        group: &str,
        now_ms: u64,
    ) -> Result<(), ClientError> {
        let topics = self.topics.take().unwrap_or_default();
        let answer = reply.read()?;
        self.paused_until_ms = now_ms + RETRY_MS;
        ClientError::check(group, answer.error_code, None)?;
        let mut outcome = Ok(());
        for topic in &answer.topics {
            let Some((name, id)) = topics.get_key_value(&*topic.name) else {
                continue;
            };
            for one in &topic.partitions {
                let partition = TopicPartition::new(Arc::clone(name), one.partition_index);
                match ClientError::check(partition.to_string(), one.error_code, None) {
                    Ok(()) if self.unplaced.remove(&partition) => {
                        let epoch = (one.committed_leader_epoch >= 0)
                            .then_some(LeaderEpoch(one.committed_leader_epoch));
                        let at = (one.committed_offset >= 0)
                            .then(|| Bookmark::new(Offset(one.committed_offset), epoch));
                        self.placed
                            .push((partition, *id, at.map(|at| at.in_topic(Some(*id)))));
                    }
                    Err(error) if !error.may_pass() => outcome = Err(error),
                    _ => {}
                }
            }
        }
        outcome
    }
}
