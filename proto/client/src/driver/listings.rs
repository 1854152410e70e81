//! Lists of groups and of transactions, which each coordinator has a part of.
//!
//! A broker lists what it coordinates now, and says nothing of a partition without a leader. So a
//! list is whole only if each partition of the coordinators' topic was led by a broker while that
//! broker answered.

use std::collections::{BTreeMap, BTreeSet};

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{BrokerId, LeaderEpoch};

use super::{AsyncClient, metadata_request};
use crate::error::ClientError;
use crate::gathered::{Gap, Gathered, Part};
use crate::partition::TopicPartition;
use crate::request::{Reply, Request};
use crate::router::{Topic, cluster_view};

/// Adds a broker's entries by their ids. An answer may have both entries and an error.
type ReadEntries<R, T> =
    fn(&Reply<R>, BrokerId, &mut BTreeMap<String, T>) -> Result<(), ClientError>;

/// A list that is being gathered.
pub(super) struct Listing<R, T> {
    state_topic: &'static str,
    request: R,
    read: ReadEntries<R, T>,
    entries: BTreeMap<String, T>,
    /// The partitions of the state topic whose entries are all there.
    covered: BTreeSet<i32>,
}

impl<R: Request, T> Listing<R, T> {
    pub(super) fn new(state_topic: &'static str, request: R, read: ReadEntries<R, T>) -> Self {
        Listing {
            state_topic,
            request,
            read,
            entries: BTreeMap::new(),
            covered: BTreeSet::new(),
        }
    }

    /// Asks until the list is whole, or the client's patience ends.
    pub(super) async fn gather(
        mut self,
        client: &mut AsyncClient,
    ) -> Result<Gathered<Vec<T>>, ClientError> {
        let retry = client.retry();
        loop {
            let round = self.round(client).await;
            let cause = match &round {
                Ok(gaps) => gaps.first().map(|gap| &gap.cause),
                Err(error) => Some(error),
            };
            match cause.and_then(|cause| retry.pause_after(cause)) {
                Some(pause) => client.pause_for_retry(pause).await,
                None => return Ok(Gathered::new(self.entries.into_values().collect(), round?)),
            }
        }
    }

    async fn round(&mut self, client: &mut AsyncClient) -> Result<Vec<Gap>, ClientError> {
        // To name the topic would log a denial for each user who may not see it.
        let topics = client.refresh(None).await?.topics;
        match topics
            .into_iter()
            .find(|topic| *topic.name == *self.state_topic)
        {
            Some(topic) => self.ask_leaders(client, &topic).await,
            None => self.ask_all(client).await,
        }
    }

    async fn ask_leaders(
        &mut self,
        client: &mut AsyncClient,
        topic: &Topic,
    ) -> Result<Vec<Gap>, ClientError> {
        let unavailable =
            |why| ClientError::refused(&*topic.name, ErrorCode::CoordinatorNotAvailable, why);
        if topic.partitions.is_empty() {
            let cause = unavailable("the broker has no controller, so it knows no coordinator");
            return Ok(vec![Gap::of(Part::Cluster, cause)]);
        }
        let mut by_leader: BTreeMap<Option<BrokerId>, Vec<TopicPartition>> = BTreeMap::new();
        for index in topic
            .partitions
            .keys()
            .filter(|index| !self.covered.contains(index))
        {
            let partition = TopicPartition::new(topic.name.clone(), *index);
            by_leader
                .entry(client.router.leader(&partition))
                .or_default()
                .push(partition);
        }
        let mut gaps = Vec::new();
        for (leader, mut partitions) in by_leader {
            let cause = match leader {
                None => unavailable("no broker leads them, so what they keep is not listed"),
                Some(leader) => match self.ask_leader(client, leader).await {
                    Ok(()) => unavailable("their leader is changing"),
                    Err(error) if error.may_pass() => error,
                    Err(error) => return Err(error),
                },
            };
            partitions.retain(|partition| !self.covered.contains(&partition.index));
            if !partitions.is_empty() {
                gaps.push(Gap::of_partitions(&partitions, cause));
            }
        }
        Ok(gaps)
    }

    async fn ask_leader(
        &mut self,
        client: &mut AsyncClient,
        leader: BrokerId,
    ) -> Result<(), ClientError> {
        let before = led_by(client, leader, self.state_topic).await?;
        self.ask(client, leader).await?;
        let after = led_by(client, leader, self.state_topic).await?;
        self.covered
            .extend(before.intersection(&after).map(|(index, _)| index));
        Ok(())
    }

    /// For a user who does not see the state topic. StreamBus adds an error to its list while a
    /// partition has no leader; Kafka does not. Each broker is asked twice, because a partition may
    /// move to a broker that has answered from one that has not.
    async fn ask_all(&mut self, client: &mut AsyncClient) -> Result<Vec<Gap>, ClientError> {
        let mut gaps = Vec::new();
        for _ in 0..2 {
            let brokers = client.brokers_in_service().await?;
            for &broker in &brokers {
                match self.ask(client, broker).await {
                    Err(error) if error.code() == Some(ErrorCode::CoordinatorNotAvailable) => {
                        gaps.retain(|gap: &Gap| gap.cause.code() != error.code());
                        gaps.push(Gap::of(Part::Topic(self.state_topic.to_owned()), error));
                    }
                    Err(error) if error.may_pass() => {
                        gaps.push(Gap::of(Part::Broker(broker), error));
                    }
                    asked => asked?,
                }
            }
            if brokers.len() == 1 || !gaps.is_empty() {
                break;
            }
        }
        Ok(gaps)
    }

    async fn ask(&mut self, client: &mut AsyncClient, broker: BrokerId) -> Result<(), ClientError> {
        let reply = client.call(Some(broker), &self.request).await?;
        (self.read)(&reply, broker, &mut self.entries)
    }
}

/// The partitions that a broker itself knows that it leads.
async fn led_by(
    client: &mut AsyncClient,
    broker: BrokerId,
    topic: &str,
) -> Result<BTreeSet<(i32, LeaderEpoch)>, ClientError> {
    let reply = client
        .call(Some(broker), &metadata_request(Some(&[topic])))
        .await?;
    let (view, _) = cluster_view(&reply.read()?);
    let partitions = view
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.values());
    let led = partitions.filter(|one| one.leader == Some(broker));
    Ok(led.map(|one| (one.index, one.leader_epoch)).collect())
}
