//! The client against brokers that follow a script on the loopback: what a well-behaved broker
//! never does.

mod wholeness;

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use streambus_proto::api::ApiKey;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::frame::{self, RequestHeader};
use streambus_proto::messages::api_versions_response::ApiVersion;
use streambus_proto::messages::metadata_response::{
    MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use streambus_proto::messages::produce_response::{
    LeaderIdAndEpoch, PartitionProduceResponse, TopicProduceResponse,
};
use streambus_proto::messages::{
    ApiVersionsResponse, InitProducerIdResponse, Message, ProduceRequest, ProduceResponse,
};
use streambus_proto::records::{BatchView, Codec};
use streambus_proto::wire::{Reader, Writer};

use super::*;
use crate::connection::ConnectionConfig;
use crate::driver::{Pending, Stream, Transport};
use crate::producer::ProducerConfig;

/// What a scripted broker does with a request.
enum Deed {
    /// Answer with this frame.
    Answer(Vec<u8>),
    /// Send these bytes, whatever they are.
    Send(Vec<u8>),
    /// Close the connection.
    Close,
    /// Never answer.
    Silence,
}

type Script = dyn FnMut(&RequestHeader<'_>, &[u8]) -> Deed + Send;

/// Serves connections until the test ends; threads end when the client closes.
fn serve(listener: TcpListener, script: Box<Script>) {
    let script = Arc::new(Mutex::new(script));
    std::thread::spawn(move || {
        while let Ok((stream, _)) = listener.accept() {
            let script = Arc::clone(&script);
            std::thread::spawn(move || converse(stream, &script));
        }
    });
}

fn converse(mut stream: TcpStream, script: &Mutex<Box<Script>>) -> Option<()> {
    loop {
        let mut length = [0; 4];
        stream.read_exact(&mut length).ok()?;
        let mut request = vec![0; usize::try_from(i32::from_be_bytes(length)).unwrap()];
        stream.read_exact(&mut request).ok()?;
        let mut reader = Reader::new(&request);
        let header = RequestHeader::read(&mut reader).unwrap();
        let deed = script.lock().unwrap()(&header, reader.rest());
        match deed {
            Deed::Answer(bytes) | Deed::Send(bytes) => stream.write_all(&bytes).ok()?,
            Deed::Close => return None,
            Deed::Silence => {}
        }
    }
}

fn listen() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

fn answer<'a>(header: &RequestHeader<'_>, version: i16, message: &impl Message<'a>) -> Deed {
    let api = ApiKey::from_i16(header.api_key).unwrap();
    let mut writer = Writer::new();
    frame::response_header(&mut writer, api, version, header.correlation_id);
    message.write(&mut writer, version).unwrap();
    Deed::Answer(frame::finish(writer).unwrap().0)
}

fn versions(header: &RequestHeader<'_>) -> Deed {
    let keys = ApiKey::ALL.iter().map(|api| ApiVersion {
        api_key: *api as i16,
        min_version: api.info().first,
        max_version: api.info().last,
    });
    let message = ApiVersionsResponse {
        api_keys: keys.collect(),
        ..Default::default()
    };
    answer(header, header.api_version, &message)
}

/// One topic `t` of one partition, led by the given broker of these.
fn metadata(header: &RequestHeader<'_>, brokers: &[SocketAddr], leader: i32, epoch: i32) -> Deed {
    let brokers = (1..)
        .zip(brokers)
        .map(|(node_id, address)| MetadataResponseBroker {
            node_id,
            host: address.ip().to_string().into(),
            port: i32::from(address.port()),
            rack: None,
        });
    let partition = MetadataResponsePartition {
        leader_id: leader,
        leader_epoch: epoch,
        ..Default::default()
    };
    let topic = MetadataResponseTopic {
        name: Some("t".into()),
        topic_id: streambus_proto::ids::TopicId([7; 16]),
        partitions: vec![partition].into(),
        ..Default::default()
    };
    let message = MetadataResponse {
        brokers: brokers.collect(),
        topics: vec![topic].into(),
        ..Default::default()
    };
    answer(header, header.api_version, &message)
}

fn produced(header: &RequestHeader<'_>, code: ErrorCode, leader: i32, epoch: i32) -> Deed {
    let partition = PartitionProduceResponse {
        error_code: code.code(),
        base_offset: 41,
        current_leader: LeaderIdAndEpoch {
            leader_id: leader,
            leader_epoch: epoch,
        },
        ..Default::default()
    };
    let topic = TopicProduceResponse {
        topic_id: streambus_proto::ids::TopicId([7; 16]),
        partition_responses: vec![partition].into(),
        ..Default::default()
    };
    let message = ProduceResponse {
        responses: vec![topic].into(),
        ..Default::default()
    };
    answer(header, header.api_version, &message)
}

fn identity(header: &RequestHeader<'_>) -> Deed {
    let message = InitProducerIdResponse {
        producer_id: 5,
        producer_epoch: 0,
        ..Default::default()
    };
    answer(header, header.api_version, &message)
}

/// The bytes of the batch in a produce request.
fn batch_of(header: &RequestHeader<'_>, body: &[u8]) -> Vec<u8> {
    let mut reader = Reader::new(body);
    let request = ProduceRequest::read(&mut reader, header.api_version).unwrap();
    let topic = request.topic_data.iter().next().unwrap();
    let data = topic.partition_data.iter().next().unwrap();
    data.records.bytes().unwrap().to_vec()
}

fn api(header: &RequestHeader<'_>) -> ApiKey {
    ApiKey::from_i16(header.api_key).unwrap()
}

/// For a broker that does not answer.
fn impatient(request_timeout_ms: u64) -> ClientConfig {
    ClientConfig {
        patience: Duration::from_secs(5),
        connection: ConnectionConfig {
            request_timeout_ms,
            ..ConnectionConfig::default()
        },
        ..ClientConfig::default()
    }
}

#[test]
fn a_new_client_may_ask_for_its_first_topic_at_once() {
    let (listener, address) = listen();
    let script = move |header: &RequestHeader<'_>, _: &[u8]| match api(header) {
        ApiKey::ApiVersions => versions(header),
        _ => metadata(header, &[address], 1, 0),
    };
    serve(listener, Box::new(script));
    let may_ask_at_once = |client: &Client| {
        let mut router = client.router().clone();
        router.suspect();
        router.refresh_due(0)
    };
    let mut client = Client::connect(&address.to_string(), ClientConfig::default()).unwrap();
    assert!(may_ask_at_once(&client));
    client.metadata(Some(&["t"])).unwrap();
    assert!(!may_ask_at_once(&client));
}

#[test]
fn a_batch_whose_answer_was_lost_is_sent_again_as_it_was() {
    // The broker closes instead of answering: the same bytes come again, and the broker's word
    // that it has them already counts as success.
    let (listener, address) = listen();
    let (seen, batches) = mpsc::channel();
    let mut tries = 0;
    let script = move |header: &RequestHeader<'_>, body: &[u8]| match api(header) {
        ApiKey::ApiVersions => versions(header),
        ApiKey::Metadata => metadata(header, &[address], 1, 0),
        ApiKey::InitProducerId => identity(header),
        _ => {
            seen.send(batch_of(header, body)).unwrap();
            tries += 1;
            if tries == 1 {
                Deed::Close
            } else {
                produced(header, ErrorCode::DuplicateSequenceNumber, -1, -1)
            }
        }
    };
    serve(listener, Box::new(script));
    let mut client = Client::connect(&address.to_string(), ClientConfig::default()).unwrap();
    let mut producer = client.producer(ProducerConfig {
        codec: Codec::Lz4,
        ..Default::default()
    });
    producer
        .send(&TopicPartition::new("t", 0), Some(b"k"), b"v")
        .unwrap();
    producer.flush().unwrap();
    let delivered: Vec<_> = producer.take_delivered().collect();
    assert_eq!((delivered.len(), delivered[0].result), (1, Ok(None)));
    let first = batches.recv().unwrap();
    let second = batches.recv().unwrap();
    assert_eq!(first, second);
    let view = BatchView::produced(&first).unwrap();
    assert_eq!(
        (view.producer_id().map(|id| id.0), view.base_sequence()),
        (Some(5), 0)
    );
}

#[test]
fn a_refusal_that_names_the_new_leader_is_followed() {
    // The old leader says who leads now: the batch goes there without asking for metadata.
    let (old, first) = listen();
    let (new, second) = listen();
    let addresses = [first, second];
    let (asked, metadata_asked) = mpsc::channel();
    let script = move |header: &RequestHeader<'_>, _: &[u8]| match api(header) {
        ApiKey::ApiVersions => versions(header),
        ApiKey::Metadata => {
            asked.send(()).unwrap();
            metadata(header, &addresses, 1, 3)
        }
        ApiKey::InitProducerId => identity(header),
        _ => produced(header, ErrorCode::NotLeaderOrFollower, 2, 4),
    };
    serve(old, Box::new(script));
    let script = move |header: &RequestHeader<'_>, _: &[u8]| match api(header) {
        ApiKey::ApiVersions => versions(header),
        _ => produced(header, ErrorCode::None, -1, -1),
    };
    serve(new, Box::new(script));
    let mut client = Client::connect(&first.to_string(), ClientConfig::default()).unwrap();
    let mut producer = client.producer(ProducerConfig::default());
    producer
        .send(&TopicPartition::new("t", 0), None, b"v")
        .unwrap();
    producer.flush().unwrap();
    let delivered: Vec<_> = producer.take_delivered().collect();
    assert_eq!(
        delivered[0].result,
        Ok(Some(streambus_proto::ids::Offset(41)))
    );
    assert_eq!(metadata_asked.try_iter().count(), 1, "when connecting");
}

#[test]
fn producers_leave_their_idle_connections_to_the_next_user() {
    let (listener, address) = listen();
    let (greeted, connections) = mpsc::channel();
    let script = move |header: &RequestHeader<'_>, _: &[u8]| match api(header) {
        ApiKey::ApiVersions => {
            greeted.send(()).unwrap();
            versions(header)
        }
        ApiKey::Metadata => metadata(header, &[address], 1, 0),
        _ => produced(header, ErrorCode::None, -1, -1),
    };
    serve(listener, Box::new(script));
    let mut config = ClientConfig::default();
    config.connection.in_flight_max = 3;
    let mut client = Client::connect(&address.to_string(), config).unwrap();
    let plain = ProducerConfig {
        idempotent: false,
        linger_ms: 0,
        ..ProducerConfig::default()
    };
    let partition = TopicPartition::new("t", 0);
    let batch = streambus_proto::records::BatchBuilder::new(Codec::None).build();
    for round in 0..10 {
        let mut producer = client.producer(plain);
        producer.send(&partition, None, b"v").unwrap();
        // The last one goes with a request under way. Nobody takes that answer for another.
        if round < 9 {
            producer.flush().unwrap();
        }
        drop(producer);
        let receipt = client.produce_batch(&partition, &batch, Acks::All);
        assert!(receipt.unwrap().is_some());
    }
    assert!(connections.try_iter().count() <= 3);
}

#[test]
fn a_flush_reports_each_failure_once_however_much_follows() {
    let (listener, address) = listen();
    let script = move |header: &RequestHeader<'_>, _: &[u8]| match api(header) {
        ApiKey::ApiVersions => versions(header),
        ApiKey::Metadata => metadata(header, &[address], 1, 0),
        _ => produced(header, ErrorCode::MessageTooLarge, -1, -1),
    };
    serve(listener, Box::new(script));
    let mut client = Client::connect(&address.to_string(), ClientConfig::default()).unwrap();
    let config = ProducerConfig {
        idempotent: false,
        ..ProducerConfig::default()
    };
    let mut producer = client.as_async().producer(config);
    let partition = TopicPartition::new("t", 0);
    finish(producer.send(&partition, None, b"v")).unwrap();
    assert!(finish(producer.flush()).is_err());
    finish(producer.flush()).unwrap();
    let mut stored = producer.take_delivered().next().unwrap();
    stored.result = Ok(None);
    finish(producer.send(&partition, None, b"v")).unwrap();
    while !producer.is_idle() {
        finish(producer.turn_within(true, Duration::from_millis(10))).unwrap();
    }
    producer.delivered(std::iter::repeat_n(stored, 100_001));
    assert!(producer.take_delivered().all(|end| end.result.is_ok()));
    assert!(finish(producer.flush()).is_err());
}

#[test]
fn a_frozen_broker_is_left_for_another() {
    // Proves it for the connection that is open, and for the first address of a new client.
    let (frozen, first) = listen();
    let (sound, second) = listen();
    let is_frozen = Arc::new(AtomicBool::new(false));
    for (listener, stops) in [(frozen, Arc::clone(&is_frozen)), (sound, Arc::default())] {
        let script = move |header: &RequestHeader<'_>, _: &[u8]| match api(header) {
            _ if stops.load(Ordering::Relaxed) => Deed::Silence,
            ApiKey::ApiVersions => versions(header),
            _ => metadata(header, &[first, second], 2, 0),
        };
        serve(listener, Box::new(script));
    }
    let mut client = Client::connect(&first.to_string(), impatient(60_000)).unwrap();
    is_frozen.store(true, Ordering::Relaxed);
    let began = std::time::Instant::now();
    client.metadata(Some(&["t"])).unwrap();
    Client::connect(&format!("{first},{second}"), impatient(60_000)).unwrap();
    assert!(began.elapsed() < Duration::from_mins(1));
}

#[test]
fn a_broker_that_does_not_know_our_version_is_asked_in_its_own() {
    // An old broker answers an unknown version of ApiVersions in version 0: ask again so.
    let (listener, address) = listen();
    let script = move |header: &RequestHeader<'_>, _: &[u8]| match (api(header), header.api_version)
    {
        (ApiKey::ApiVersions, 0) => versions(header),
        (ApiKey::ApiVersions, _) => {
            let code = ErrorCode::UnsupportedVersion.code();
            let message = ApiVersionsResponse {
                error_code: code,
                ..Default::default()
            };
            answer(header, 0, &message)
        }
        _ => metadata(header, &[address], 1, 0),
    };
    serve(listener, Box::new(script));
    let mut client = Client::connect(&address.to_string(), ClientConfig::default()).unwrap();
    let view = client.metadata(Some(&["t"])).unwrap();
    assert_eq!(view.topics[0].partitions[&0].leader, Some(BrokerId(1)));
}

#[test]
fn a_broker_that_breaks_the_protocol_is_an_error_in_time() {
    // Senseless lengths, answers nobody asked for, cut answers, silence, and a closed door: each
    // ends in its error, none in a wait without end.
    type Break = Box<dyn Fn() -> Deed + Send>;
    let zeros = |length: i32, body: usize| [length.to_be_bytes().to_vec(), vec![0; body]].concat();
    let table: Vec<(&str, Break)> = vec![
        (
            "negative length",
            Box::new(move || Deed::Send(zeros(-1, 0))),
        ),
        (
            "huge length",
            Box::new(move || Deed::Send(zeros(i32::MAX, 0))),
        ),
        (
            "another's answer",
            Box::new(move || Deed::Send(zeros(8, 8).into_iter().map(|b| b | 8).collect())),
        ),
        ("unreadable", Box::new(move || Deed::Send(zeros(6, 6)))),
        (
            "cut and silent",
            Box::new(move || Deed::Send(zeros(100, 10))),
        ),
        ("silence", Box::new(|| Deed::Silence)),
        ("closed", Box::new(|| Deed::Close)),
    ];
    for (name, deed) in table {
        let (listener, address) = listen();
        serve(listener, Box::new(move |_, _| deed()));
        let error = Client::connect(&address.to_string(), impatient(200)).unwrap_err();
        assert!(error.ends_connection(), "{name}: {error}");
    }
}

#[test]
fn a_silent_broker_is_waited_for_as_long_as_asked() {
    // Nothing blocks while no answer comes. A full buffer is reported, not waited for. A late
    // answer is reported as the trouble. Records that are given up then may still be stored.
    let (listener, address) = listen();
    let script = move |header: &RequestHeader<'_>, _: &[u8]| match api(header) {
        ApiKey::ApiVersions => versions(header),
        ApiKey::Metadata => metadata(header, &[address], 1, 0),
        ApiKey::InitProducerId => identity(header),
        _ => Deed::Silence,
    };
    serve(listener, Box::new(script));
    let mut client = Client::connect(&address.to_string(), impatient(3_000)).unwrap();
    let mut producer = client.producer(ProducerConfig {
        linger_ms: 0,
        buffered_bytes_max: 150,
        delivery_timeout_ms: u64::MAX / 2,
        ..ProducerConfig::default()
    });
    let partition = TopicPartition::new("t", 0);
    let record = streambus_proto::records::NewRecord {
        value: Some(b"ten bytes."),
        ..Default::default()
    };
    assert!(producer.offer(&partition, &record).unwrap());
    assert!(!producer.offer(&partition, &record).unwrap(), "full");
    while producer.trouble().is_none() {
        producer
            .turn_within(true, Duration::from_millis(10))
            .unwrap();
        assert!(!producer.is_idle());
    }
    assert_eq!(producer.trouble(), Some("no answer in time"));
    producer.give_up();
    let results: Vec<_> = producer.take_delivered().map(|end| end.result).collect();
    assert_eq!(results, [Err(crate::producer::DeliveryError::Unknown)]);
    assert!(producer.is_idle());
}

/// While the flag is set, a write sends three bytes and then waits forever.
#[derive(Debug)]
struct Stalling<T>(T, Arc<AtomicBool>);

impl Transport for Stalling<BlockingTcp> {
    fn connect<'a>(
        &'a self,
        host: &'a str,
        port: u16,
        timeout: Duration,
    ) -> Pending<'a, Result<Box<dyn Stream>, TransportError>> {
        Box::pin(async move {
            let stream = self.0.connect(host, port, timeout).await?;
            Ok(Box::new(Stalling(stream, Arc::clone(&self.1))) as Box<dyn Stream>)
        })
    }

    fn sleep(&self, time: Duration) -> Pending<'_, ()> {
        self.0.sleep(time)
    }
}

impl Stream for Stalling<Box<dyn Stream>> {
    fn write<'a>(&'a mut self, parts: &'a [&'a [u8]]) -> Pending<'a, Result<(), TransportError>> {
        if !self.1.load(Ordering::Relaxed) {
            return self.0.write(parts);
        }
        finish(self.0.write(&[&parts[0][..3]])).unwrap();
        Box::pin(std::future::pending())
    }

    fn read<'a>(
        &'a mut self,
        space: &'a mut [u8],
        wait: Duration,
    ) -> Pending<'a, Result<usize, TransportError>> {
        self.0.read(space, wait)
    }

    fn read_arrived(&mut self, space: &mut [u8]) -> Result<Option<usize>, TransportError> {
        self.0.read_arrived(space)
    }
}

#[test]
fn no_frame_follows_one_that_was_cancelled_half_way() {
    // The broker would take the second frame for the rest of the first.
    let (listener, address) = listen();
    let script = move |header: &RequestHeader<'_>, _: &[u8]| match api(header) {
        ApiKey::ApiVersions => versions(header),
        _ => metadata(header, &[address], 1, 0),
    };
    serve(listener, Box::new(script));
    let address = address.to_string();
    let stalls = Arc::new(AtomicBool::new(false));
    let transport = Arc::new(Stalling(BlockingTcp, Arc::clone(&stalls)));
    let mut client = finish(AsyncClient::connect(&address, impatient(5_000), transport)).unwrap();
    stalls.store(true, Ordering::Relaxed);
    let request = streambus_proto::messages::MetadataRequest::default();
    let mut cx = Context::from_waker(Waker::noop());
    assert!(pin!(client.call(None, &request)).poll(&mut cx).is_pending());
    stalls.store(false, Ordering::Relaxed);
    let refused = finish(client.call(None, &request)).err();
    assert!(
        matches!(
            refused,
            Some(ClientError::Transport(TransportError::Closed))
        ),
        "{refused:?}"
    );
    finish(client.call(None, &request)).unwrap();
}
