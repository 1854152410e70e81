//! Asks the leaders of many partitions, where one that fails spoils no other.

use std::collections::BTreeMap;

use streambus_proto::ids::BrokerId;

use super::AsyncClient;
use super::transport::Pending;
use crate::error::{ClientError, Refusal};
use crate::gathered::{Gap, Gathered, Part};
use crate::partition::TopicPartition;

/// What one broker says of each partition.
pub(crate) type PartitionAnswers<T> = Vec<(TopicPartition, Result<T, Refusal>)>;

/// A question that the leader of each partition answers.
pub(super) trait LeaderQuestion: Sync {
    type Answer;

    /// Asks one broker, once.
    fn ask<'a>(
        &'a self,
        client: &'a mut AsyncClient,
        leader: BrokerId,
        partitions: &'a [TopicPartition],
    ) -> Pending<'a, Result<PartitionAnswers<Self::Answer>, ClientError>>;
}

impl AsyncClient {
    /// Asks again for what is missing, until that lasts or the client's patience ends.
    pub(super) async fn ask_leaders<Q: LeaderQuestion>(
        &mut self,
        partitions: &[TopicPartition],
        question: &Q,
    ) -> Gathered<BTreeMap<TopicPartition, Q::Answer>> {
        let retry = self.retry();
        let mut open = partitions.to_vec();
        open.sort_unstable();
        open.dedup();
        let mut found = BTreeMap::new();
        let mut lasting = Vec::new();
        loop {
            let (by_leader, mut gaps) = self.by_leader(open).await;
            for (leader, some) in by_leader {
                let answers = question.ask(self, leader, &some).await;
                let (answered, missing) = gather(&some, answers).partial();
                found.extend(answered);
                gaps.extend(missing);
            }
            lasting.extend(gaps.extract_if(.., |gap| !gap.cause.may_pass()));
            let Some(pause) = gaps.first().and_then(|gap| retry.pause_after(&gap.cause)) else {
                if !gaps.is_empty() {
                    self.router.suspect();
                }
                lasting.extend(gaps);
                return Gathered::new(found, lasting);
            };
            open = gaps.iter().flat_map(Gap::partitions).cloned().collect();
            self.pause_for_retry(pause).await;
        }
    }

    /// The partitions of each leader, and those that have none.
    pub(super) async fn by_leader(
        &mut self,
        partitions: Vec<TopicPartition>,
    ) -> (BTreeMap<BrokerId, Vec<TopicPartition>>, Vec<Gap>) {
        let (mut by_leader, mut gaps) = (BTreeMap::<_, Vec<_>>::new(), Vec::new());
        if let Err(cause) = self.find_leaders(&partitions).await {
            return (by_leader, vec![Gap::of_partitions(&partitions, cause)]);
        }
        for partition in partitions {
            match self.leader_of(&partition) {
                Ok(leader) => by_leader.entry(leader).or_default().push(partition),
                Err(cause) => add_gap(&mut gaps, partition, cause),
            }
        }
        (by_leader, gaps)
    }

    /// The leader of one partition, or a refusal that is worth trying again.
    pub(super) async fn find_leader(
        &mut self,
        partition: &TopicPartition,
    ) -> Result<BrokerId, ClientError> {
        // The call may have one attempt, so it cannot wait for the pause between two refreshes.
        if self.router.partition(partition).is_none() {
            self.refresh(Some(&[&partition.topic])).await?;
        } else {
            self.find_leaders(std::slice::from_ref(partition)).await?;
        }
        self.leader_of(partition)
    }
}

/// Each partition that one broker was asked for is either found or in a gap.
pub(super) fn gather<T>(
    asked: &[TopicPartition],
    answers: Result<PartitionAnswers<T>, ClientError>,
) -> Gathered<BTreeMap<TopicPartition, T>> {
    let mut found = BTreeMap::new();
    let mut gaps = Vec::new();
    let mut answers: BTreeMap<_, _> = match answers {
        Ok(answers) => answers.into_iter().collect(),
        Err(cause) => return Gathered::new(found, vec![Gap::of_partitions(asked, cause)]),
    };
    for partition in asked {
        match answers
            .remove(partition)
            .unwrap_or_else(|| Err(Refusal::left_out()))
        {
            Ok(answer) => drop(found.insert(partition.clone(), answer)),
            Err(refusal) => add_gap(
                &mut gaps,
                partition.clone(),
                refusal.of(partition.to_string()),
            ),
        }
    }
    Gathered::new(found, gaps)
}

/// Partitions with the same code share a gap, so an outage is one line in a report.
fn add_gap(gaps: &mut Vec<Gap>, partition: TopicPartition, cause: ClientError) {
    match gaps.iter_mut().find(|gap| gap.cause.code() == cause.code()) {
        Some(gap) => gap.parts.push(Part::Partition(partition)),
        None => gaps.push(Gap::of(Part::Partition(partition), cause)),
    }
}

/// Groups the entries of a request by their topics.
pub(crate) fn by_topic<'p, T>(
    entries: impl Iterator<Item = (&'p TopicPartition, T)>,
) -> std::collections::btree_map::IntoIter<&'p str, Vec<T>> {
    let mut topics: BTreeMap<&str, Vec<T>> = BTreeMap::new();
    for (partition, entry) in entries {
        topics.entry(&partition.topic).or_default().push(entry);
    }
    topics.into_iter()
}
