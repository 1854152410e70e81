//! A server that acknowledges records and discards them. Against it, the generator is the limit.

use std::collections::BTreeMap;
use std::error::Error;
use std::io::{BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use streambus_proto::api::ApiKey;
use streambus_proto::frame::{self, LENGTH_BYTES, RequestHeader};
use streambus_proto::messages::{
    ApiVersionsResponse, CreateTopicsRequest, CreateTopicsResponse, DeleteTopicsRequest,
    DeleteTopicsResponse, FetchRequest, FetchResponse, InitProducerIdResponse, ListOffsetsRequest,
    ListOffsetsResponse, Message, MetadataRequest, MetadataResponse, ProduceRequest,
    ProduceResponse, api_versions_response, create_topics_response, delete_topics_response,
    fetch_response, list_offsets_response, metadata_response, produce_response,
};
use streambus_proto::wire::{Reader, Records, Writer};

use crate::error::{Context, PerfError};

const REQUEST_BYTES_MAX: usize = 100 << 20;
/// The APIs, each in one version. These versions name topics, and need no ids.
const SERVED: [(ApiKey, i16); 8] = [
    (ApiKey::Produce, 12),
    (ApiKey::Fetch, 12),
    (ApiKey::ListOffsets, 7),
    (ApiKey::Metadata, 9),
    (ApiKey::ApiVersions, 3),
    (ApiKey::CreateTopics, 5),
    (ApiKey::DeleteTopics, 5),
    (ApiKey::InitProducerId, 4),
];

/// What the server does with batches. The defaults discard them; tests keep and damage them.
pub(crate) trait Store: Send + Sync + 'static {
    /// Returns the error code of the answer. `None` closes the connection without an answer.
    fn append(&self, _topic: &str, _partition: i32, _batch: &[u8]) -> Option<i16> {
        Some(0)
    }

    fn read(&self, _topic: &str, _partition: i32, _offset: i64) -> Vec<u8> {
        Vec::new()
    }

    fn end(&self, _topic: &str, _partition: i32) -> i64 {
        0
    }
}

pub(crate) struct Discard;

impl Store for Discard {}

/// A server on a free port of loopback. It takes no connections after it is dropped.
#[derive(Debug)]
pub(crate) struct Sink {
    pub(crate) address: SocketAddr,
    is_closed: Arc<AtomicBool>,
}

struct SinkState {
    address: SocketAddr,
    store: Arc<dyn Store>,
    /// The number of partitions of each.
    topics: Mutex<BTreeMap<String, i32>>,
    producer_ids: AtomicI64,
}

type Served<T> = Result<T, Box<dyn Error>>;

impl Sink {
    pub(crate) fn start(store: Arc<dyn Store>) -> Result<Sink, PerfError> {
        let listener = TcpListener::bind("127.0.0.1:0").cannot("listen on loopback")?;
        let address = listener.local_addr().cannot("listen on loopback")?;
        let state = Arc::new(SinkState {
            address,
            store,
            topics: Mutex::default(),
            producer_ids: 0.into(),
        });
        let is_closed = Arc::new(AtomicBool::new(false));
        let closed = Arc::clone(&is_closed);
        std::thread::spawn(move || {
            let streams = listener.incoming().take_while(|_| !closed.load(Relaxed));
            for stream in streams.flatten() {
                let state = Arc::clone(&state);
                // Any error closes the connection, and the client reports that.
                std::thread::spawn(move || drop(state.serve(&stream)));
            }
        });
        Ok(Sink { address, is_closed })
    }
}

impl Drop for Sink {
    fn drop(&mut self) {
        self.is_closed.store(true, Relaxed);
        // Wakes the thread that accepts.
        let _ = TcpStream::connect(self.address);
    }
}

impl SinkState {
    fn topics(&self) -> MutexGuard<'_, BTreeMap<String, i32>> {
        self.topics.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn serve(&self, mut stream: &TcpStream) -> Served<()> {
        stream.set_nodelay(true)?;
        let mut input = BufReader::new(stream);
        let mut buffer = Vec::new();
        loop {
            let mut length = [0; LENGTH_BYTES];
            input.read_exact(&mut length)?;
            let length = frame::frame_length(&length, REQUEST_BYTES_MAX)?.unwrap_or(0);
            buffer.resize(buffer.len().max(length), 0);
            input.read_exact(&mut buffer[..length])?;
            stream.write_all(&self.answer(&buffer[..length])?)?;
        }
    }

    fn answer(&self, request: &[u8]) -> Served<Vec<u8>> {
        let reader = &mut Reader::new(request);
        let mut writer = Writer::new();
        let header = RequestHeader::read(reader)?;
        let api = ApiKey::from_i16(header.api_key).ok_or("unknown API")?;
        let out = &mut writer;
        let version = header.api_version;
        frame::response_header(out, api, version, header.correlation_id);
        match api {
            ApiKey::Produce => self
                .produce(&Message::read(reader, version)?)?
                .write(out, version),
            ApiKey::Fetch => return self.fetch(&Message::read(reader, version)?, writer, version),
            ApiKey::ListOffsets => self
                .ends(&Message::read(reader, version)?)
                .write(out, version),
            ApiKey::Metadata => self
                .metadata(&Message::read(reader, version)?)
                .write(out, version),
            ApiKey::CreateTopics => self
                .create(&Message::read(reader, version)?)
                .write(out, version),
            ApiKey::DeleteTopics => self
                .delete(&Message::read(reader, version)?)
                .write(out, version),
            ApiKey::ApiVersions => versions().write(out, version),
            ApiKey::InitProducerId => InitProducerIdResponse {
                producer_id: self.producer_ids.fetch_add(1, Relaxed),
                producer_epoch: 0,
                ..Default::default()
            }
            .write(out, version),
            _ => return Err("the API is not served".into()),
        }?;
        Ok(frame::finish(writer).ok_or("too long")?.0)
    }

    fn produce<'a>(&self, request: &ProduceRequest<'a>) -> Served<ProduceResponse<'a>> {
        let mut responses = Vec::new();
        for topic in &request.topic_data {
            let mut partitions = Vec::new();
            for data in &topic.partition_data {
                let batch = data.records.bytes().unwrap_or_default();
                let code = self.store.append(&topic.name, data.index, batch);
                partitions.push(produce_response::PartitionProduceResponse {
                    index: data.index,
                    error_code: code.ok_or("no answer")?,
                    ..Default::default()
                });
            }
            responses.push(produce_response::TopicProduceResponse {
                name: topic.name.clone(),
                partition_responses: partitions.into(),
                ..Default::default()
            });
        }
        Ok(ProduceResponse {
            responses: responses.into(),
            ..Default::default()
        })
    }

    fn fetch(&self, request: &FetchRequest<'_>, mut out: Writer, version: i16) -> Served<Vec<u8>> {
        let topic = request.topics.iter().next().ok_or("no topic")?;
        let read = |index, offset| (index, self.store.read(&topic.topic, index, offset));
        let wanted = topic.partitions.iter();
        let found: Vec<_> = wanted.map(|p| read(p.partition, p.fetch_offset)).collect();
        if found.iter().all(|(_, bytes)| bytes.is_empty()) {
            std::thread::sleep(std::time::Duration::from_millis(2));
        }
        let partitions = found
            .iter()
            .map(|(index, bytes)| fetch_response::PartitionData {
                partition_index: *index,
                records: Records::Bytes(bytes),
                ..Default::default()
            });
        let topic = fetch_response::FetchableTopicResponse {
            topic: topic.topic.clone(),
            partitions: partitions.collect(),
            ..Default::default()
        };
        let response = FetchResponse {
            responses: vec![topic].into(),
            ..Default::default()
        };
        response.write(&mut out, version)?;
        Ok(frame::finish(out).ok_or("too long")?.0)
    }

    fn ends<'a>(&self, request: &ListOffsetsRequest<'a>) -> ListOffsetsResponse<'a> {
        let topics = request.topics.iter().map(|topic| {
            let indexes = topic.partitions.iter().map(|one| one.partition_index);
            let ends = indexes.map(
                |index| list_offsets_response::ListOffsetsPartitionResponse {
                    partition_index: index,
                    offset: self.store.end(&topic.name, index),
                    ..Default::default()
                },
            );
            list_offsets_response::ListOffsetsTopicResponse {
                name: topic.name.clone(),
                partitions: ends.collect(),
            }
        });
        ListOffsetsResponse {
            topics: topics.collect(),
            ..Default::default()
        }
    }

    fn metadata<'a>(&self, request: &MetadataRequest<'a>) -> MetadataResponse<'a> {
        let partition = |partition_index| metadata_response::MetadataResponsePartition {
            partition_index,
            replica_nodes: vec![0].into(),
            isr_nodes: vec![0].into(),
            ..Default::default()
        };
        let topics = request.topics.iter().flatten().filter_map(|topic| {
            let count = *self.topics().get(topic.name.as_deref()?)?;
            Some(metadata_response::MetadataResponseTopic {
                name: topic.name,
                partitions: (0..count).map(partition).collect(),
                ..Default::default()
            })
        });
        let broker = metadata_response::MetadataResponseBroker {
            host: self.address.ip().to_string().into(),
            port: self.address.port().into(),
            ..Default::default()
        };
        MetadataResponse {
            brokers: vec![broker].into(),
            controller_id: 0,
            topics: topics.collect(),
            ..Default::default()
        }
    }

    fn create<'a>(&self, request: &CreateTopicsRequest<'a>) -> CreateTopicsResponse<'a> {
        let topics = request.topics.iter().map(|topic| {
            let name = topic.name.to_string();
            self.topics().insert(name, topic.num_partitions);
            create_topics_response::CreatableTopicResult {
                name: topic.name,
                ..Default::default()
            }
        });
        CreateTopicsResponse {
            topics: topics.collect(),
            ..Default::default()
        }
    }

    fn delete<'a>(&self, request: &DeleteTopicsRequest<'a>) -> DeleteTopicsResponse<'a> {
        let responses = request.topic_names.iter().map(|name| {
            self.topics().remove(&*name);
            delete_topics_response::DeletableTopicResult {
                name: Some(name),
                ..Default::default()
            }
        });
        DeleteTopicsResponse {
            responses: responses.collect(),
            ..Default::default()
        }
    }
}

fn versions() -> ApiVersionsResponse<'static> {
    let served = SERVED.map(|(api, version)| api_versions_response::ApiVersion {
        api_key: api as i16,
        min_version: version,
        max_version: version,
    });
    ApiVersionsResponse {
        api_keys: served.to_vec().into(),
        ..Default::default()
    }
}
