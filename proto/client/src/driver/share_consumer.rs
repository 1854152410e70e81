//! Consuming as a member of a share group.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{BrokerId, Offset};
use streambus_proto::messages::{ShareAcknowledgeRequest, ShareFetchRequest};

use super::fencing::SILENCE_MS;
use super::link::{Link, await_any};
use super::share_member::{ShareMember, is_passing};
use super::{AsyncClient, RETRY_PAUSE};
use crate::error::{ClientError, refusal};
use crate::partition::TopicPartition;
use crate::request::Reply;
use crate::share::session::{PartitionKey, Receipts, ShareSession};
use crate::share::{Acknowledgement, AcquiredRecord, ShareConfig};

const CLOSING_EPOCH: i32 = -1;

/// A member of a share group. It must poll, or send a heartbeat, within the session timeout.
#[derive(Debug)]
pub struct AsyncShareConsumer<'c> {
    client: &'c mut AsyncClient,
    member: ShareMember,
    config: ShareConfig,
    sessions: BTreeMap<BrokerId, LinkedSession>,
    receipts: Receipts,
    /// The leader that has brought records last.
    last_source: Option<BrokerId>,
    /// A failure makes the next poll pause, unless it has records.
    has_failed: bool,
    /// What went wrong with each leader since its last answer to a fetch, or in that answer.
    troubles: BTreeMap<BrokerId, String>,
    scratch: Vec<u8>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SessionRequest {
    Fetch,
    Acknowledge,
}

/// A session ends with its connection, so it has its own.
#[derive(Debug)]
struct LinkedSession {
    link: Link,
    session: ShareSession,
    /// The one request in flight, with its correlation id.
    awaited: Option<(SessionRequest, i32)>,
    /// When to ask whether its leader is still in the cluster.
    doubted_ms: u64,
    /// An answer whose records the caller has not seen.
    unread: Option<Reply<ShareFetchRequest<'static>>>,
}

impl AsyncClient {
    /// A member of a share group that reads these topics. Its first poll joins the group.
    pub fn share_consumer(
        &mut self,
        group: &str,
        topics: &[&str],
        config: ShareConfig,
    ) -> AsyncShareConsumer<'_> {
        AsyncShareConsumer {
            member: ShareMember::new(group, topics, self.transport.random()),
            client: self,
            config,
            sessions: BTreeMap::new(),
            receipts: Receipts::default(),
            last_source: None,
            has_failed: false,
            troubles: BTreeMap::new(),
            scratch: Vec::new(),
        }
    }
}

impl AsyncShareConsumer<'_> {
    /// Changes how the next polls fetch.
    pub fn set_config(&mut self, config: ShareConfig) {
        self.config = config;
    }

    /// The partitions that it fetches from. Other members may have them too.
    pub fn partitions(&self) -> Vec<TopicPartition> {
        self.member
            .assigned
            .iter()
            .filter_map(|key| self.member.name(&self.client.router, *key))
            .collect()
    }

    /// The number of its accepted records that leaders have confirmed.
    pub fn accepted(&self) -> u64 {
        self.receipts.accepted
    }

    /// Why the last poll may have missed records, such as a broker that is away. `None`: the
    /// partitions are only quiet.
    pub fn trouble(&self) -> Option<String> {
        let router = &self.client.router;
        let member = &self.member;
        let why = |key: &PartitionKey| {
            let partition = member.name(router, *key)?;
            let Some(broker) = router.leader(&partition) else {
                return Some(format!("no leader of {partition} is known"));
            };
            let why = self.troubles.get(&broker)?;
            Some(format!("broker {broker} of {partition}: {why}"))
        };
        member
            .assigned
            .iter()
            .find_map(why)
            .or_else(|| member.failure.clone())
    }

    /// Joins the group or stays in it, and acquires nothing. Polls do this when it is due.
    ///
    /// # Errors
    /// [`ClientError::Refused`] if the group refuses the member for good.
    pub async fn heartbeat(&mut self) -> Result<(), ClientError> {
        self.member.heartbeat(self.client).await?;
        self.member.by_leader(self.client).await.map(drop)
    }

    /// As [`AsyncShareConsumer::heartbeat`], but only if one is due.
    pub(crate) async fn stay(&mut self) -> Result<(), ClientError> {
        if self.client.now_ms() >= self.member.due_ms {
            self.member.heartbeat(self.client).await?;
        }
        Ok(())
    }

    /// Acquires records, hands each on, and returns their number. `hand_on` says what became of the
    /// record. With `None`, the member holds it for [`AsyncShareConsumer::acknowledge`].
    /// Acknowledgements go out with later polls, or with [`AsyncShareConsumer::commit`].
    ///
    /// # Errors
    /// [`ClientError::Refused`] if a right is missing, and [`ClientError::Consume`] for a damaged
    /// batch. A broker that is away is no error, and only a commit reports failed acknowledgements.
    pub async fn poll(
        &mut self,
        hand_on: &mut impl FnMut(AcquiredRecord<'_>) -> Option<Acknowledgement>,
    ) -> Result<u64, ClientError> {
        self.stay().await?;
        let wanted = self.member.by_leader(self.client).await?;
        self.tidy(&wanted).await?;
        let mut config = self.config;
        let mut leaders = Vec::from_iter(wanted);
        let takes_turns = config.is_strict && leaders.len() > 1;
        if takes_turns {
            let served = match self.last_source {
                Some(last) => leaders.partition_point(|(broker, _)| *broker <= last),
                // The id is random, so members that take one record and leave starve no leader.
                None => self.member.id.bytes().map(usize::from).sum::<usize>() % leaders.len(),
            };
            leaders.rotate_left(served);
            config.wait_ms_max = 0;
        }
        for (broker, partitions) in &leaders {
            let mut outcome = self.fetch(*broker, partitions, &config).await;
            if config.is_strict && outcome.is_ok() {
                outcome = self.receive(*broker).await;
            }
            self.end_failed_session(*broker, outcome)?;
            if config.is_strict
                && let count @ 1.. = self.read(hand_on)?
            {
                return Ok(count);
            }
        }
        self.await_any().await?;
        let count = self.read(hand_on)?;
        if (std::mem::take(&mut self.has_failed) || takes_turns || leaders.is_empty()) && count == 0
        {
            self.client.sleep(RETRY_PAUSE).await;
        }
        Ok(count)
    }

    /// Settles or renews a record that a poll has left with this member.
    ///
    /// # Errors
    /// [`ClientError::Refused`] with `INVALID_RECORD_STATE` if the member does not hold it.
    pub fn acknowledge(
        &mut self,
        partition: &TopicPartition,
        offset: Offset,
        how: Acknowledgement,
    ) -> Result<(), ClientError> {
        let id = self
            .client
            .router
            .topic(&partition.topic)
            .map(|topic| topic.id);
        let key = (id.unwrap_or_default(), partition.index);
        let mut is_held = false;
        // After a change of leader, two sessions may have it.
        for one in self.sessions.values_mut() {
            is_held |= one.session.acknowledge(key, offset.0, how);
        }
        is_held.then_some(()).ok_or_else(|| {
            let why = format!("this member does not hold offset {offset}");
            ClientError::refused(partition.to_string(), ErrorCode::InvalidRecordState, why)
        })
    }

    /// Sends all acknowledgements, and waits until they are durable.
    ///
    /// # Errors
    /// [`ClientError::Refused`] if one has failed since the last commit, for example after its lock
    /// expired. Such a record may be delivered again. The member can go on.
    pub async fn commit(&mut self) -> Result<(), ClientError> {
        while self.advance_acknowledgements().await? {
            self.await_receipts().await;
        }
        self.receipts
            .failure
            .take()
            .map_or(Ok(()), |(key, refusal)| {
                let name = self.member.name(&self.client.router, key);
                let name = name.map_or_else(|| "a deleted topic".to_owned(), |it| it.to_string());
                Err(refusal.of(format!("acknowledgements for {name}")))
            })
    }

    /// Sends the acknowledgements that can leave, and takes the receipts that have come. It waits
    /// for no leader, or the locks at the others would expire. Returns whether any are left.
    pub(crate) async fn advance_acknowledgements(&mut self) -> Result<bool, ClientError> {
        for broker in self.brokers() {
            if self.sessions[&broker].is_unsettled() {
                let mut outcome = self.look_for_answer(broker).await;
                if outcome.is_ok() {
                    outcome = self.send_acknowledgements(broker).await;
                }
                self.end_failed_session(broker, outcome)?;
            }
        }
        Ok(self.sessions.values().any(LinkedSession::owes_answer))
    }

    /// Waits until the acknowledgements may advance. Dropping the future loses nothing.
    pub(crate) async fn await_receipts(&mut self) {
        let owing = self.sessions.values_mut().filter(|one| one.owes_answer());
        let links = owing.map(|one| &mut one.link).collect();
        await_any(links, Duration::from_millis(SILENCE_MS / 4)).await;
    }

    /// Commits, releases the records that it still holds, and leaves the group.
    ///
    /// # Errors
    /// As [`AsyncShareConsumer::commit`], or if the coordinator does not answer.
    pub async fn leave(mut self) -> Result<(), ClientError> {
        let committed = self.commit().await;
        for broker in self.brokers() {
            self.close(broker).await;
        }
        committed.and(self.member.leave(self.client).await)
    }

    fn brokers(&self) -> Vec<BrokerId> {
        self.sessions.keys().copied().collect()
    }

    /// Sends the acknowledgements that no fetch can carry, and closes sessions without work.
    async fn tidy(
        &mut self,
        wanted: &BTreeMap<BrokerId, BTreeSet<PartitionKey>>,
    ) -> Result<(), ClientError> {
        let none = BTreeSet::new();
        for broker in self.brokers() {
            // In turns, the next fetch from this leader may come after the locks have expired.
            let is_fetched = !self.config.is_strict || wanted.len() == 1;
            let fetched = wanted.get(&broker).filter(|_| is_fetched).unwrap_or(&none);
            if self.sessions[&broker].session.must_acknowledge(fetched) {
                let outcome = self.flush(broker).await;
                self.end_failed_session(broker, outcome)?;
            }
            let is_spent = |one: &LinkedSession| one.is_idle() && !one.session.holds_records();
            if !wanted.contains_key(&broker) && self.sessions.get(&broker).is_some_and(is_spent) {
                self.close(broker).await;
            }
        }
        Ok(())
    }

    async fn fetch(
        &mut self,
        broker: BrokerId,
        partitions: &BTreeSet<PartitionKey>,
        config: &ShareConfig,
    ) -> Result<(), ClientError> {
        if !self.sessions.contains_key(&broker) {
            let wait_ms = u64::try_from(config.wait_ms_max).unwrap_or(0);
            let timeout_ms = self
                .client
                .config
                .connection
                .request_timeout_ms
                .saturating_add(wait_ms);
            let link = self.client.open_link(broker, timeout_ms).await?;
            self.sessions.insert(
                broker,
                LinkedSession {
                    link,
                    session: ShareSession::default(),
                    awaited: None,
                    doubted_ms: 0,
                    unread: None,
                },
            );
        }
        if let Some(one) = self.sessions.get_mut(&broker).filter(|one| one.is_idle()) {
            let mut request = one.session.fetch(partitions, config);
            request.group_id = Some(self.member.group.clone().into());
            request.member_id = Some(self.member.id.clone().into());
            one.awaited = Some((SessionRequest::Fetch, one.link.send(&request, &[]).await?));
            let wait_ms = u64::try_from(config.wait_ms_max).unwrap_or(0);
            one.doubted_ms = self.client.now_ms() + wait_ms + one.link.silence_ms();
        }
        Ok(())
    }

    /// Waits until any fetch is answered. A leader without records does not hold up the others.
    async fn await_any(&mut self) -> Result<(), ClientError> {
        let wait_ms = u64::try_from(self.config.wait_ms_max).unwrap_or(0);
        let end_ms = self.client.now_ms() + wait_ms.max(2);
        let acknowledging = self.acknowledging();
        loop {
            for broker in self.brokers() {
                let outcome = self.look_for_answer(broker).await;
                self.end_failed_session(broker, outcome)?;
            }
            let left_ms = end_ms.saturating_sub(self.client.now_ms());
            // A session that has got its receipts needs a fetch.
            let is_done = self.has_unread() || self.acknowledging() < acknowledging || left_ms == 0;
            let busy = self
                .sessions
                .values_mut()
                .filter(|one| one.awaited.is_some());
            let links: Vec<_> = busy.map(|one| &mut one.link).collect();
            if is_done || links.is_empty() {
                return Ok(());
            }
            await_any(links, Duration::from_millis(left_ms)).await;
        }
    }

    /// Takes an answer if it has come. Fails if a silent leader has left the cluster.
    async fn look_for_answer(&mut self, broker: BrokerId) -> Result<(), ClientError> {
        let Some(one) = self.sessions.get_mut(&broker) else {
            return Ok(());
        };
        one.receive(&mut self.receipts)?;
        if one.awaited.is_some() && one.doubted_ms <= self.client.now_ms() {
            self.troubles
                .insert(broker, "it does not answer".to_owned());
            if self.client.has_left(broker).await {
                return Err(super::TransportError::TimedOut.into());
            }
            one.doubted_ms = self.client.now_ms() + SILENCE_MS;
        }
        Ok(())
    }

    fn acknowledging(&self) -> usize {
        let awaited = self.sessions.values().filter_map(|one| one.awaited);
        awaited
            .filter(|(request, _)| *request == SessionRequest::Acknowledge)
            .count()
    }

    fn has_unread(&self) -> bool {
        self.sessions.values().any(|one| one.unread.is_some())
    }

    /// Waits for the answer to the request in flight.
    async fn receive(&mut self, broker: BrokerId) -> Result<(), ClientError> {
        let Some(one) = self.sessions.get_mut(&broker) else {
            return Ok(());
        };
        if let Some((_, id)) = one.awaited {
            let wait_ms = u64::try_from(self.config.wait_ms_max).unwrap_or(0);
            let client = &mut *self.client;
            client
                .await_unless_fenced(broker, &mut one.link, id, wait_ms)
                .await?;
        }
        one.receive(&mut self.receipts)
    }

    async fn flush(&mut self, broker: BrokerId) -> Result<(), ClientError> {
        self.receive(broker).await?;
        self.send_acknowledgements(broker).await?;
        self.receive(broker).await
    }

    /// Does nothing while a request is in flight.
    async fn send_acknowledgements(&mut self, broker: BrokerId) -> Result<(), ClientError> {
        if let Some(one) = self.sessions.get_mut(&broker)
            && one.awaited.is_none()
            && one.has_unsent()
        {
            let request = one.acknowledgements(&self.member);
            let id = one.link.send(&request, &[]).await?;
            one.awaited = Some((SessionRequest::Acknowledge, id));
            one.doubted_ms = self.client.now_ms() + one.link.silence_ms();
        }
        Ok(())
    }

    async fn close(&mut self, broker: BrokerId) {
        // The end of the connection closes the session too, only a little later.
        if let Some(mut one) = self
            .sessions
            .remove(&broker)
            .filter(|one| one.awaited.is_none())
        {
            let mut request = one.acknowledgements(&self.member);
            request.share_session_epoch = CLOSING_EPOCH;
            // Its partitions may have moved because it is frozen.
            if let Ok(id) = one.link.send(&request, &[]).await {
                let closed = self
                    .client
                    .await_unless_fenced(broker, &mut one.link, id, 0);
                drop(closed.await);
            }
        }
    }

    /// Ends a session whose request has failed as a whole.
    fn end_failed_session(
        &mut self,
        broker: BrokerId,
        outcome: Result<(), ClientError>,
    ) -> Result<(), ClientError> {
        let Err(error) = outcome else { return Ok(()) };
        if let Some(one) = self.sessions.remove(&broker) {
            one.session.lose(error.to_string(), &mut self.receipts);
        }
        self.troubles.insert(broker, error.to_string());
        self.has_failed = true;
        self.client.router.suspect();
        if is_passing(&error) {
            Ok(())
        } else {
            Err(error)
        }
    }

    fn read(
        &mut self,
        hand_on: &mut impl FnMut(AcquiredRecord<'_>) -> Option<Acknowledgement>,
    ) -> Result<u64, ClientError> {
        let mut count = 0;
        let mut failure = None;
        for (broker, one) in &mut self.sessions {
            let Some(reply) = one.unread.take() else {
                continue;
            };
            self.troubles.remove(broker);
            for topic in &reply.read()?.responses {
                for data in &topic.partitions {
                    let key = (topic.topic_id, data.partition_index);
                    let Some(partition) = &self.member.name(&self.client.router, key) else {
                        continue;
                    };
                    if let Some(refusal) = refusal(data.error_code, data.error_message.as_deref()) {
                        one.session.partition_failed();
                        self.client.router.suspect();
                        self.has_failed = true;
                        let error = refusal.of(partition.to_string());
                        self.troubles.insert(*broker, error.to_string());
                        failure = failure.or((!is_passing(&error)).then_some(error));
                        continue;
                    }
                    let acquired = data
                        .acquired_records
                        .iter()
                        .map(|run| (run.first_offset, run.last_offset, run.delivery_count));
                    let fetched = (data.records.bytes().unwrap_or_default(), acquired.collect());
                    let read = one.session.read(
                        key,
                        fetched,
                        (&mut self.scratch, self.config.limits),
                        |record, delivery_count| {
                            hand_on(AcquiredRecord {
                                partition,
                                record,
                                delivery_count,
                            })
                        },
                    );
                    match read {
                        Ok(0) => {}
                        Ok(more) => (count, self.last_source) = (count + more, Some(*broker)),
                        Err(error) => failure = Some(error.into()),
                    }
                }
            }
        }
        failure.map_or(Ok(count), Err)
    }
}

impl LinkedSession {
    fn is_idle(&self) -> bool {
        self.awaited.is_none() && self.unread.is_none()
    }

    fn has_unsent(&self) -> bool {
        self.session.must_acknowledge(&BTreeSet::new())
    }

    fn is_unsettled(&self) -> bool {
        self.has_unsent() || self.session.awaits_receipts()
    }

    /// Whether acknowledgements wait for the answer to the request in flight.
    fn owes_answer(&self) -> bool {
        self.awaited.is_some() && self.is_unsettled()
    }

    fn acknowledgements(&mut self, member: &ShareMember) -> ShareAcknowledgeRequest<'static> {
        ShareAcknowledgeRequest {
            group_id: Some(member.group.clone().into()),
            member_id: Some(member.id.clone().into()),
            ..self.session.acknowledgements()
        }
    }

    /// Takes the answer to the request in flight, if it has come.
    fn receive(&mut self, receipts: &mut Receipts) -> Result<(), ClientError> {
        match self.awaited {
            Some((SessionRequest::Fetch, id)) => self.receive_records(id, receipts),
            Some((SessionRequest::Acknowledge, id)) => self.receive_receipts(id, receipts),
            None => Ok(()),
        }
    }

    fn receive_receipts(&mut self, id: i32, receipts: &mut Receipts) -> Result<(), ClientError> {
        let Some(reply) = self
            .link
            .wait_no_longer::<ShareAcknowledgeRequest<'_>>(id)?
        else {
            return Ok(());
        };
        self.awaited = None;
        let answer = reply.read()?;
        self.link.throttled(answer.throttle_time_ms);
        ClientError::check(
            "acknowledge",
            answer.error_code,
            answer.error_message.as_deref(),
        )?;
        let mut results = BTreeMap::new();
        for topic in &answer.responses {
            for data in &topic.partitions {
                results.insert(
                    (topic.topic_id, data.partition_index),
                    refusal(data.error_code, data.error_message.as_deref()),
                );
            }
        }
        self.session.answered(results, receipts);
        Ok(())
    }

    fn receive_records(&mut self, id: i32, receipts: &mut Receipts) -> Result<(), ClientError> {
        self.unread = self.link.wait_no_longer(id)?;
        let Some(reply) = &self.unread else {
            return Ok(());
        };
        self.awaited = None;
        let answer = reply.read()?;
        self.link.throttled(answer.throttle_time_ms);
        ClientError::check(
            "share fetch",
            answer.error_code,
            answer.error_message.as_deref(),
        )?;
        let mut results = BTreeMap::new();
        for topic in &answer.responses {
            for data in &topic.partitions {
                let result = refusal(
                    data.acknowledge_error_code,
                    data.acknowledge_error_message.as_deref(),
                );
                results.insert((topic.topic_id, data.partition_index), result);
            }
        }
        self.session.answered(results, receipts);
        Ok(())
    }
}
