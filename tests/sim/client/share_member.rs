//! A member of a share group that does one request at a time, and tries nothing twice. It reads any
//! partition of its topic, assigned or not, so that members compete for records.

use std::collections::BTreeMap;
use std::rc::Rc;

use streambus_client::partition::TopicPartition;
use streambus_client::request::{Reply, Request};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{BrokerId, TopicId};
use streambus_proto::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use streambus_proto::messages::share_fetch_request::{
    AcknowledgementBatch, FetchPartition, FetchTopic,
};
use streambus_proto::messages::{
    DescribeShareGroupOffsetsRequest, FetchRequest, ShareFetchRequest, ShareFetchResponse,
    ShareGroupHeartbeatRequest, fetch_request,
};
use streambus_proto::records::{Batches, DecompressLimits};
use streambus_proto::wire::Records;

use super::{CallError, Client};

/// A record without its batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlainRecord {
    /// Its value.
    pub value: Option<Vec<u8>>,
    /// Its headers, as text.
    pub headers: BTreeMap<String, String>,
}

/// An offset that a member holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Acquired {
    /// The partition and the offset.
    pub place: (i32, i64),
    /// Its delivery count.
    pub count: i16,
    /// Whether the response has a record there.
    pub has_record: bool,
}

/// What a fetch has returned.
#[derive(Debug, Default)]
pub struct ShareReply {
    /// The offsets.
    pub acquired: Vec<Acquired>,
    /// For each partition, the code of the fetch and that of the acknowledgements.
    pub codes: BTreeMap<i32, [ErrorCode; 2]>,
    /// The duration of locks.
    pub lock_ms: i32,
}

/// See the module.
pub struct ShareMember {
    /// Its connections.
    pub client: Rc<Client>,
    /// The ids and the limits of its fetches.
    pub fetch: ShareFetchRequest<'static>,
    /// The epoch of its next request to each broker.
    pub sessions: BTreeMap<BrokerId, i32>,
    topic: &'static str,
}

impl ShareMember {
    /// The group of all members.
    pub const GROUP: &str = "workers";

    /// A member that has not joined.
    pub fn new(client: Rc<Client>, id: &str, topic: &'static str) -> ShareMember {
        let fetch = ShareFetchRequest {
            group_id: Some(Self::GROUP.into()),
            member_id: Some(id.to_owned().into()),
            max_wait_ms: 100,
            share_acquire_mode: 1,
            ..Default::default()
        };
        ShareMember {
            client,
            fetch,
            sessions: BTreeMap::new(),
            topic,
        }
    }

    /// Asks the group's coordinator.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn ask<R: Request>(&self, request: &R) -> Result<Reply<R>, CallError> {
        self.client.ask_group(Self::GROUP, request).await
    }

    /// Joins with epoch 0, and leaves with -1. Returns the heartbeat interval.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn heartbeat(&self, member_epoch: i32) -> Result<i32, CallError> {
        let request = ShareGroupHeartbeatRequest {
            group_id: Self::GROUP.into(),
            member_id: self.fetch.member_id.clone().unwrap_or_default(),
            member_epoch,
            rack_id: None,
            subscribed_topic_names: Some(vec![self.topic.into()].into()),
        };
        let reply = self.ask(&request).await?;
        let response = reply.read()?;
        CallError::check(response.error_code).map(|()| response.heartbeat_interval_ms)
    }

    /// The start offset and the lag of each partition.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn positions(&self) -> Result<Vec<(i64, i64)>, CallError> {
        let group = DescribeShareGroupOffsetsRequestGroup {
            group_id: Self::GROUP.into(),
            topics: None,
        };
        let request = DescribeShareGroupOffsetsRequest {
            groups: vec![group].into(),
        };
        let reply = self.ask(&request).await?;
        let group = reply.read()?.groups.iter().next().unwrap_or_default();
        CallError::check(group.error_code)?;
        let topic = group.topics.iter().next().unwrap_or_default();
        Ok(topic
            .partitions
            .iter()
            .map(|one| (one.start_offset, one.lag))
            .collect())
    }

    /// Acknowledges places with Kafka's types, and fetches. The partition joins the session with
    /// its leader, and the others of that session stay.
    ///
    /// # Errors
    /// [`CallError`]. The next request then opens a session.
    pub async fn exchange(
        &mut self,
        partition: i32,
        acknowledgements: &[((i32, i64), i8)],
        max_records: i32,
    ) -> Result<ShareReply, CallError> {
        let (broker, topic_id) = self.client.place(self.topic, partition).await?;
        let mut batches = BTreeMap::from([(partition, Vec::new())]);
        for ((partition, offset), kind) in acknowledgements {
            batches
                .entry(*partition)
                .or_default()
                .push(AcknowledgementBatch {
                    first_offset: *offset,
                    last_offset: *offset,
                    acknowledge_types: vec![*kind].into(),
                });
        }
        let partitions = batches
            .into_iter()
            .map(|(partition_index, batches)| FetchPartition {
                partition_index,
                acknowledgement_batches: batches.into(),
                ..Default::default()
            });
        let request = ShareFetchRequest {
            share_session_epoch: self.sessions.remove(&broker).unwrap_or(0),
            max_records,
            is_renew_ack: acknowledgements.iter().any(|(_, kind)| *kind == 4),
            topics: vec![FetchTopic {
                topic_id,
                partitions: partitions.collect(),
            }]
            .into(),
            ..self.fetch.clone()
        };
        let reply = self.client.call(Some(broker), &request).await?;
        let response = reply.read()?;
        CallError::check(response.error_code)?;
        self.sessions
            .insert(broker, request.share_session_epoch + 1);
        let reply = ShareReply::of(&response);
        if reply.codes[&partition][0] != ErrorCode::None {
            self.client.suspect();
        }
        Ok(reply)
    }
}

impl ShareReply {
    fn of(response: &ShareFetchResponse<'_>) -> ShareReply {
        let mut reply = ShareReply {
            lock_ms: response.acquisition_lock_timeout_ms,
            ..ShareReply::default()
        };
        for topic in &response.responses {
            for one in &topic.partitions {
                let index = one.partition_index;
                let records = decoded(one.records);
                reply.codes.insert(
                    index,
                    [one.error_code, one.acknowledge_error_code].map(ErrorCode::from_i16),
                );
                for range in &one.acquired_records {
                    reply
                        .acquired
                        .extend(
                            (range.first_offset..=range.last_offset).map(|offset| Acquired {
                                place: (index, offset),
                                count: range.delivery_count,
                                has_record: records.contains_key(&offset),
                            }),
                        );
                }
            }
        }
        reply
    }
}

impl Client {
    pub(super) async fn place(
        &self,
        topic: &str,
        index: i32,
    ) -> Result<(BrokerId, TopicId), CallError> {
        let name = TopicPartition::new(topic, index);
        self.find_leaders(std::slice::from_ref(&name)).await;
        let found = self
            .leader(&name)
            .zip(self.log_of(&name).map(|log| log.topic));
        found.ok_or(CallError::Refused(ErrorCode::LeaderNotAvailable))
    }

    /// All records of a partition that begins at offset 0.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn plain_records(
        &self,
        topic: &str,
        partition: i32,
    ) -> Result<BTreeMap<i64, PlainRecord>, CallError> {
        self.refresh(&[topic]).await?;
        let mut all = BTreeMap::new();
        let mut next = 0;
        loop {
            let (records, _) = self.plain_records_from((topic, partition), next).await?;
            let Some((last, _)) = records.last_key_value() else {
                return Ok(all);
            };
            next = last + 1;
            all.extend(records);
        }
    }

    /// The records of one fetch, and the high watermark.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn plain_records_from(
        &self,
        (topic, partition): (&str, i32),
        fetch_offset: i64,
    ) -> Result<(BTreeMap<i64, PlainRecord>, i64), CallError> {
        let (broker, topic_id) = self.place(topic, partition).await?;
        let one = fetch_request::FetchPartition {
            partition,
            fetch_offset,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        };
        let topic = fetch_request::FetchTopic {
            topic_id,
            partitions: vec![one].into(),
            ..Default::default()
        };
        let request = FetchRequest {
            topics: vec![topic].into(),
            ..Default::default()
        };
        let reply = self.call(Some(broker), &request).await?;
        let topic = reply.read()?.responses.iter().next().unwrap_or_default();
        let one = topic.partitions.iter().next().unwrap_or_default();
        CallError::check(one.error_code).inspect_err(|_| self.suspect())?;
        Ok((decoded(one.records), one.high_watermark))
    }
}

/// The records of some batches by their offsets.
fn decoded(records: Records<'_>) -> BTreeMap<i64, PlainRecord> {
    let mut all = BTreeMap::new();
    let mut scratch = Vec::new();
    let bytes = if let Records::Bytes(bytes) = records {
        bytes
    } else {
        &[]
    };
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    for batch in Batches::new(bytes) {
        let batch = batch.expect("a whole batch");
        for record in batch
            .records(&mut scratch, DecompressLimits::default())
            .expect("a sound batch")
        {
            let record = record.expect("a sound record");
            let headers = record
                .headers
                .iter()
                .map(|it| (text(it.key), text(it.value.unwrap_or_default())));
            let plain = PlainRecord {
                value: record.value.map(<[u8]>::to_vec),
                headers: headers.collect(),
            };
            assert!(
                all.insert(record.offset.0, plain).is_none(),
                "a response has a record twice"
            );
        }
    }
    all
}
