//! A store against a leader in memory that loses answers and names old high watermarks.

use streambus_client::driver::{Pending, Stream, TransportError};
use streambus_proto::api::ApiKey;
use streambus_proto::frame::{self, RequestHeader};
use streambus_proto::messages::api_versions_response::ApiVersion;
use streambus_proto::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use streambus_proto::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use streambus_proto::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use streambus_proto::messages::{
    ApiVersionsResponse, AppendAtRequest, AppendAtResponse, CatchUpResponse, FetchRequest,
    FetchResponse, ListOffsetsResponse, Message, MetadataResponse,
};
use streambus_proto::wire::{Reader, Records, Writer};

use super::AppendOutcome::{Committed, Outdated};
use super::*;

/// Each batch has one record. Each fetch has one batch, and claims that the log ends after it.
#[derive(Debug, Default)]
struct FakeLog {
    generation: u8,
    batches: Vec<Vec<u8>>,
    loses_next_answer: bool,
}

fn framed<'a>(header: &RequestHeader<'_>, message: &impl Message<'a>) -> Vec<u8> {
    let api = ApiKey::from_i16(header.api_key).unwrap();
    let mut writer = Writer::new();
    frame::response_header(&mut writer, api, header.api_version, header.correlation_id);
    message.write(&mut writer, header.api_version).unwrap();
    frame::finish(writer).unwrap().0
}

fn metadata(header: &RequestHeader<'_>, topic_id: TopicId) -> Vec<u8> {
    let partitions = vec![MetadataResponsePartition::default()].into();
    let topic = MetadataResponseTopic {
        name: Some(Keys::TOPIC.name().into()),
        topic_id,
        partitions,
        ..Default::default()
    };
    let brokers = vec![MetadataResponseBroker::default()].into();
    framed(
        header,
        &MetadataResponse {
            brokers,
            topics: vec![topic].into(),
            ..Default::default()
        },
    )
}

impl FakeLog {
    fn answer(&mut self, request: &[u8]) -> Vec<u8> {
        let mut reader = Reader::new(&request[4..]);
        let header = &RequestHeader::read(&mut reader).unwrap();
        let topic_id = TopicId([self.generation + 1; 16]);
        let end = self.batches.len().try_into().unwrap();
        match ApiKey::from_i16(header.api_key).unwrap() {
            ApiKey::ApiVersions => {
                let keys = ApiKey::ALL.iter().map(|api| ApiVersion {
                    api_key: *api as i16,
                    min_version: api.info().first,
                    max_version: api.info().last,
                });
                framed(
                    header,
                    &ApiVersionsResponse {
                        api_keys: keys.collect(),
                        ..Default::default()
                    },
                )
            }
            ApiKey::Metadata => metadata(header, topic_id),
            ApiKey::ListOffsets => {
                let partition = ListOffsetsPartitionResponse {
                    offset: end,
                    ..Default::default()
                };
                let topic = ListOffsetsTopicResponse {
                    name: Keys::TOPIC.name().into(),
                    partitions: vec![partition].into(),
                };
                framed(
                    header,
                    &ListOffsetsResponse {
                        topics: vec![topic].into(),
                        ..Default::default()
                    },
                )
            }
            ApiKey::Fetch => {
                let request = FetchRequest::read(&mut reader, header.api_version).unwrap();
                framed(header, &self.fetch(topic_id, &request))
            }
            ApiKey::AppendAt => {
                let request = AppendAtRequest::read(&mut reader, 0).unwrap();
                let mut answer = AppendAtResponse::default();
                if request.offset == end {
                    self.batches
                        .push([&end.to_be_bytes()[..], &request.batch[8..]].concat());
                } else {
                    answer.error_code = ErrorCode::OffsetOutOfRange.code();
                }
                if std::mem::take(&mut self.loses_next_answer) {
                    return Vec::new();
                }
                framed(header, &answer)
            }
            _ => framed(header, &CatchUpResponse::default()),
        }
    }

    fn fetch(&self, topic_id: TopicId, request: &FetchRequest<'_>) -> FetchResponse<'_> {
        let asked = request.topics.iter().next().unwrap();
        let offset = asked.partitions.iter().next().unwrap().fetch_offset;
        let batch = self.batches.get(usize::try_from(offset).unwrap());
        let claimed = offset + i64::from(batch.is_some());
        let mut data = PartitionData {
            high_watermark: claimed,
            last_stable_offset: claimed,
            records: Records::Bytes(batch.map_or(&[], Vec::as_slice)),
            ..Default::default()
        };
        if asked.topic_id != topic_id {
            data.error_code = ErrorCode::UnknownTopicId.code();
        }
        let topic = FetchableTopicResponse {
            topic_id: asked.topic_id,
            partitions: vec![data].into(),
            ..Default::default()
        };
        FetchResponse {
            responses: vec![topic].into(),
            ..Default::default()
        }
    }
}

/// The way to the log, and each connection to it.
#[derive(Debug, Default, Clone)]
struct FakeLeader {
    log: Arc<std::sync::Mutex<FakeLog>>,
    unread: Vec<u8>,
}

impl Transport for FakeLeader {
    fn connect<'a>(
        &'a self,
        _: &'a str,
        _: u16,
        _: Duration,
    ) -> Pending<'a, Result<Box<dyn Stream>, TransportError>> {
        Box::pin(async { Ok(Box::new(self.clone()) as Box<dyn Stream>) })
    }

    fn sleep(&self, time: Duration) -> Pending<'_, ()> {
        Box::pin(sleep(time))
    }
}

impl Stream for FakeLeader {
    fn write<'a>(&'a mut self, parts: &'a [&'a [u8]]) -> Pending<'a, Result<(), TransportError>> {
        self.unread = lock(&self.log).answer(&parts.concat());
        Box::pin(async { Ok(()) })
    }

    fn read<'a>(
        &'a mut self,
        space: &'a mut [u8],
        _: Duration,
    ) -> Pending<'a, Result<usize, TransportError>> {
        Box::pin(async { self.read_arrived(space)?.ok_or(TransportError::Closed) })
    }

    fn read_arrived(&mut self, space: &mut [u8]) -> Result<Option<usize>, TransportError> {
        let count = space.len().min(self.unread.len());
        space[..count].copy_from_slice(self.unread.drain(..count).as_slice());
        Ok((count > 0).then_some(count))
    }
}

/// The state is all keys in a row. Remembers each state that was published.
#[derive(Default)]
struct Keys(std::sync::Mutex<Vec<String>>);

impl StateRules for Keys {
    const TOPIC: InternalTopic = InternalTopic::SCHEMAS;
    const CLIENT_ID: &'static str = "test";
    type State = String;

    fn apply(&self, state: &mut String, records: &[(Offset, StoredRecord)]) {
        state.extend(records.iter().map(|(_, record)| char::from(record.key[0])));
    }

    fn publish(&self, state: &String) {
        lock(&self.0).push(state.clone());
    }
}

fn deadline() -> Instant {
    Instant::now() + Duration::from_mins(1)
}

async fn loaded(leader: &FakeLeader) -> Arc<Store<Keys>> {
    let store = Store::new(Keys::default(), Arc::new(leader.clone()));
    store.catch_up(deadline()).await.unwrap();
    Arc::new(store)
}

async fn put(store: &Arc<Store<Keys>>, key: u8) -> AppendOutcome {
    let mut writer = StoreWriter::new(Arc::clone(store));
    let end = store.position().await;
    let records = [StoredRecord {
        key: vec![key],
        value: None,
    }];
    writer.append(end, &records, deadline()).await.unwrap()
}

#[tokio::test]
async fn nothing_is_published_before_the_true_end() {
    let leader = FakeLeader::default();
    let first = loaded(&leader).await;
    for key in *b"abc" {
        assert_eq!(put(&first, key).await, Committed);
    }
    assert_eq!(*lock(&loaded(&leader).await.rules.0), ["abc"]);
}

#[tokio::test]
async fn one_of_two_writers_wins_also_if_answers_are_lost() {
    for is_lost in [false, true] {
        let leader = FakeLeader::default();
        let first = loaded(&leader).await;
        let second = loaded(&leader).await;
        for (store, key, outcome, state) in [
            (&first, b'a', Committed, "a"),
            (&second, b'b', Outdated, "a"),
            (&second, b'b', Committed, "ab"),
        ] {
            lock(&leader.log).loses_next_answer = is_lost;
            assert_eq!(put(store, key).await, outcome);
            assert_eq!(store.read().await.state, state);
        }
        assert_eq!(lock(&leader.log).batches.len(), 2);
    }
}

#[tokio::test]
async fn a_new_topic_with_the_same_end_replaces_the_state() {
    let leader = FakeLeader::default();
    let store = loaded(&leader).await;
    assert_eq!(put(&store, b'a').await, Committed);
    *lock(&leader.log) = FakeLog {
        generation: 1,
        ..FakeLog::default()
    };
    assert_eq!(put(&loaded(&leader).await, b'z').await, Committed);
    store.catch_up(deadline()).await.unwrap();
    assert_eq!(store.read().await.state, "z");
}
