//! A node with little memory: it slows its clients, and refuses what can never fit.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use streambus_client::blocking::{Client, ClientConfig};
use streambus_client::request::encode;
use streambus_harness::http::Http;
use streambus_harness::metrics::{counter, scrape};
use streambus_harness::site::Site;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::fetch_request::{FetchPartition, FetchTopic};
use streambus_proto::messages::produce_request::{PartitionProduceData, TopicProduceData};
use streambus_proto::messages::{FetchRequest, Message, ProduceRequest, ProduceResponse};
use streambus_proto::records::{BatchBuilder, Codec, NewRecord};
use streambus_proto::wire::{Reader, Records};
use streambus_shards::wall_ms;

use crate::PROGRAM;
use crate::cli::good;
use crate::overload::{FETCH, greedy};
use crate::process::{Broker, eventually, peak_resident, resident, resident_data};
use crate::wire::Wire;

const MEMORY_BYTES: u64 = 256 << 20;
const PARTITIONS: i32 = 10;
const VERSION: i16 = 8;
/// The last client waits for all others, on a busy machine.
const PATIENCE: Duration = Duration::from_mins(3);

/// A node of one core, with the topic `bulk`. Its log is `log` in `home`.
fn small_node(home: &Path) -> Broker {
    let memory = MEMORY_BYTES.to_string();
    let settings = [
        ("STREAMBUS_NODE__MEMORY_BYTES", memory.as_str()),
        ("STREAMBUS_NODE__CORES", "1"),
    ];
    let broker = Broker::start_logged(&home.join("data"), &settings, &home.join("log"));
    let mut client = Client::connect(&broker.core.to_string(), ClientConfig::default()).unwrap();
    client.create_topic("bulk", PARTITIONS, 1).unwrap();
    broker
}

/// A batch of one record.
fn batch(codec: Codec, timestamp: i64, value: &[u8]) -> Vec<u8> {
    let mut builder = BatchBuilder::new(codec);
    builder.push(&NewRecord {
        timestamp,
        value: Some(value),
        ..NewRecord::default()
    });
    builder.build()
}

/// A produce request with this batch for each of the first partitions.
fn request(batch: &[u8], partitions: i32) -> Vec<u8> {
    let partitions = (0..partitions).map(|index| PartitionProduceData {
        index,
        records: Records::Bytes(batch),
    });
    let topic = TopicProduceData {
        name: "bulk".into(),
        partition_data: partitions.collect(),
        ..TopicProduceData::default()
    };
    let request = ProduceRequest {
        acks: -1,
        timeout_ms: 180_000,
        topic_data: vec![topic].into(),
        ..ProduceRequest::default()
    };
    encode(&request, VERSION, 1, "test").unwrap().bytes
}

/// The errors of a request's partitions, with their messages. `None` if the connection is closed.
fn errors(address: SocketAddr, request: &[u8]) -> Option<Vec<(ErrorCode, String)>> {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream.set_write_timeout(Some(PATIENCE)).unwrap();
    stream.write_all(request).ok()?;
    let mut length = [0; 4];
    stream.read_exact(&mut length).ok()?;
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut frame).unwrap();
    let response = ProduceResponse::read(&mut Reader::new(&frame[4..]), VERSION).unwrap();
    let topic = response.responses.iter().next().unwrap();
    let partitions = topic.partition_responses.iter();
    let errors = partitions.filter(|it| it.error_code != 0).map(|it| {
        let message = it.error_message.as_deref().unwrap_or_default().to_owned();
        (ErrorCode::from_i16(it.error_code), message)
    });
    Some(errors.collect())
}

#[track_caller]
fn assert_within_memory(broker: &Broker) {
    // The kernel can drop the pages of the program itself.
    let of_files = resident(broker.id()).saturating_sub(resident_data(broker.id()));
    let peak = peak_resident(broker.id()) - of_files;
    assert!(peak < MEMORY_BYTES, "{} MiB", peak >> 20);
}

#[test]
fn a_small_node_slows_large_producers_and_stays_within_its_memory() {
    // 32 clients send 10 MB each at the same time, which is more than the node has.
    let home = tempfile::tempdir().unwrap();
    let broker = small_node(home.path());
    let address = broker.core;
    let request = request(
        &batch(Codec::None, wall_ms(), &vec![7; 1_000_000]),
        PARTITIONS,
    );
    std::thread::scope(|scope| {
        for _ in 0..32 {
            scope.spawn(|| assert_eq!(errors(address, &request), Some(Vec::new())));
        }
    });
    assert_within_memory(&broker);
    let limit = counter(&scrape(broker.admin), "streambus_memory_limit_bytes");
    assert_eq!(limit, MEMORY_BYTES);
}

#[test]
fn many_readers_of_large_batches_on_the_disk_stay_within_the_memory() {
    // 40 clients ask for another batch of 10 MB each, and read nothing.
    const READERS: i64 = 40;
    let home = tempfile::tempdir().unwrap();
    let broker = small_node(home.path());
    let alter = ["topic", "alter", "bulk", "-c", "max.message.bytes=11000000"];
    good(broker.core, &alter, b"");
    let large = request(&batch(Codec::None, wall_ms(), &vec![7; 10_000_000]), 1);
    for _ in 0..READERS {
        assert_eq!(errors(broker.core, &large), Some(Vec::new()));
    }
    let mut readers: Vec<Wire> = (0..READERS).map(|_| Wire::connect(broker.core)).collect();
    for (fetch_offset, reader) in (0..).zip(&mut readers) {
        let partition = FetchPartition {
            fetch_offset,
            partition_max_bytes: 1 << 20,
            ..FetchPartition::default()
        };
        let topic = FetchTopic {
            topic: "bulk".into(),
            partitions: vec![partition].into(),
            ..FetchTopic::default()
        };
        let fetch = FetchRequest {
            min_bytes: 1,
            topics: vec![topic].into(),
            ..greedy("bulk", 1, 1, 1_000)
        };
        reader.send(&fetch, FETCH).unwrap();
    }
    std::thread::sleep(Duration::from_secs(3));
    assert_within_memory(&broker);
}

#[test]
fn what_can_never_fit_is_refused_with_the_remedy() {
    let home = tempfile::tempdir().unwrap();
    let broker = small_node(home.path());
    let of_86_mb = request(&batch(Codec::None, wall_ms(), &vec![7; 1_000_000]), 86);
    assert_eq!(errors(broker.core, &of_86_mb), None);
    eventually("the log names the limit", || {
        let log = std::fs::read_to_string(home.path().join("log")).unwrap();
        log.contains("is above limits.request_bytes_max=12582912")
    });

    // The broker reads the records of a batch without a timestamp in its header.
    let value: Vec<u8> = (0..=250).cycle().take(10 << 20).collect();
    let packed = |bytes: usize| request(&batch(Codec::Lz4, -1, &value[..bytes]), 1);
    assert_eq!(errors(broker.core, &packed(5 << 20)), Some(Vec::new()));
    let refused = errors(broker.core, &packed(10 << 20)).unwrap();
    let [(ErrorCode::MessageTooLarge, message)] = &refused[..] else {
        panic!("{refused:?}");
    };
    assert!(
        message.contains("limits.decompressed_bytes_max"),
        "{message}"
    );
}

#[test]
fn a_share_consumer_waits_while_slow_readers_have_exhausted_the_memory() {
    let site = Site::new(PROGRAM);
    let settings =
        "node.cores=1 limits.fetch_bytes_per_core_max=8MiB limits.write_timeout_ms=3600000";
    let broker = site.start(0, settings);
    let mut client = Client::connect(&broker.core.to_string(), ClientConfig::default()).unwrap();
    client.create_topic("bulk", 1, 1).unwrap();
    let large = request(&batch(Codec::None, wall_ms(), &vec![b'x'; 1_000_000]), 1);
    assert_eq!(errors(broker.core, &large), Some(Vec::new()));
    let command = |line: &str| format!("{line} -b {}", broker.core);
    site.good(&command("group seek g --share --topic bulk --to start"));

    let http = Http::to("http", &broker).outside_the_api();
    let mut slow_readers = Vec::new();
    eventually("the responses have exhausted their memory", || {
        let mut wire = Wire::connect(broker.core);
        for _ in 0..20 {
            wire.send(&greedy("bulk", 1, 1, 0), FETCH).unwrap();
        }
        slow_readers.push(wire);
        let stats = http.get("/debug/stats");
        stats["cores"][0]["memory_bytes"]["responses"].as_u64() >= Some(16 << 20)
    });
    let mut consumer = site.command(&command(
        "topic consume bulk --share-group g --follow -n 1 -f %o",
    ));
    let mut consumer = consumer.stdout(Stdio::piped()).spawn().unwrap();
    std::thread::sleep(Duration::from_secs(3));
    assert_eq!(consumer.try_wait().unwrap(), None, "it has got the record");
    drop(slow_readers);
    let printed = consumer.wait_with_output().unwrap().stdout;
    assert_eq!(printed.trim_ascii(), b"0");
}
