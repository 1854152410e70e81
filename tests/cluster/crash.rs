//! `kill -9` under load: what was acknowledged is there once, at its offset.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use streambus_client::blocking::{Client, ClientConfig};
use streambus_client::consumer::{ConsumerConfig, Start};
use streambus_client::partition::TopicPartition;
use streambus_client::producer::ProducerConfig;

use crate::process::{Broker, cpu_time};

const PARTITIONS: i32 = 4;
/// How often the broker is killed here; `STREAMBUS_KILLS=200` for the long run.
const KILLS: u64 = 6;
/// What a start may take of a CPU with a few megabytes of log, by far.
const START_CPU_MAX: Duration = Duration::from_secs(2);
/// Log files that a lane may have, used or spare.
const WAL_FILES_MAX: usize = 8 + 2;

/// Produces numbered values until the broker dies; returns those whose flush was acknowledged.
fn produce_until_killed(bootstrap: &str, first: u64, started: &mpsc::Sender<()>) -> Vec<u64> {
    let mut acknowledged = Vec::new();
    let patience = ClientConfig {
        patience: Duration::from_secs(2),
        ..ClientConfig::default()
    };
    let Ok(mut client) = Client::connect(bootstrap, patience) else {
        return acknowledged;
    };
    // The broker is killed: waiting for it to come back is not what is tested.
    let config = ProducerConfig {
        delivery_timeout_ms: 2_000,
        ..ProducerConfig::default()
    };
    let mut producer = client.producer(config);
    for round in 0.. {
        let values: Vec<u64> = (0..40).map(|n| first + round * 40 + n).collect();
        for value in &values {
            let partition = i32::try_from(value % u64::try_from(PARTITIONS).unwrap()).unwrap();
            let to = TopicPartition::new("crash", partition);
            if producer
                .send(&to, None, value.to_string().as_bytes())
                .is_err()
            {
                return acknowledged;
            }
        }
        if producer.flush().is_err() {
            return acknowledged;
        }
        acknowledged.extend(values);
        if round == 0 {
            started.send(()).unwrap();
        }
    }
    acknowledged
}

/// Reads everything; returns how often each value is there, and checks that offsets are dense.
fn consume_all(bootstrap: &str) -> BTreeMap<u64, u32> {
    let mut client = Client::connect(bootstrap, ClientConfig::default()).unwrap();
    let mut consumer = client.consumer(ConsumerConfig::default());
    for partition in 0..PARTITIONS {
        consumer.assign(TopicPartition::new("crash", partition), Start::Earliest);
    }
    let mut found = BTreeMap::new();
    let mut next = BTreeMap::new();
    let mut quiet = 0;
    while quiet < 2 {
        let got = consumer
            .poll(&mut |partition, _, record| {
                let expected = next.entry(partition.clone()).or_insert(0);
                assert_eq!(
                    record.offset.0, *expected,
                    "offsets of {partition} are dense"
                );
                *expected += 1;
                let value = std::str::from_utf8(record.value.unwrap())
                    .unwrap()
                    .parse()
                    .unwrap();
                *found.entry(value).or_insert(0) += 1;
            })
            .unwrap();
        quiet = if got == 0 && consumer.at_end() {
            quiet + 1
        } else {
            0
        };
    }
    found
}

/// Starts the broker, which may not cost much.
fn start(home: &Path) -> Broker {
    let broker = Broker::start(home, &[]);
    let took = cpu_time(broker.id());
    assert!(took < START_CPU_MAX, "ready after {took:?} of CPU time");
    // A run for one backend proves nothing on another.
    let wanted = match std::env::var("STREAMBUS_NODE__IO").as_deref() {
        Ok("uring") => "io_uring",
        Ok("glommio") => "io_uring, with glommio",
        Ok("epoll") => "epoll",
        _ => return broker,
    };
    assert_eq!(broker.io.as_deref(), Some(wanted));
    broker
}

/// Checks that each lane has a bounded number of WAL files and no quarantined files.
fn check_files(home: &Path) {
    for lane in fs::read_dir(home).unwrap().flatten() {
        if !lane.file_name().to_string_lossy().starts_with("lane-") {
            continue;
        }
        let names = fs::read_dir(lane.path()).unwrap().flatten();
        let names: Vec<_> = names
            .map(|file| file.file_name().into_string().unwrap())
            .collect();
        let logs = names.iter().filter(|name| name.starts_with("wal-")).count();
        assert!((1..=WAL_FILES_MAX).contains(&logs), "{names:?}");
        let aside = lane.path().join("quarantine");
        let aside = fs::read_dir(aside).map_or(0, |files| files.flatten().count());
        assert_eq!(
            aside,
            0,
            "files that nobody knows in {}",
            lane.path().display()
        );
    }
}

#[test]
pub(crate) fn acknowledged_records_survive_kills_under_load() {
    // Proves that across kills at random moments nothing acknowledged is lost, an idempotent
    // producer stores nothing twice, starts do not get slower, and no files are left over.
    let home = tempfile::tempdir().unwrap();
    let kills = std::env::var("STREAMBUS_KILLS")
        .ok()
        .and_then(|text| text.parse().ok())
        .unwrap_or(KILLS);
    let mut acknowledged = Vec::new();
    for kill in 0..kills {
        let broker = start(home.path());
        check_files(home.path());
        let bootstrap = broker.core.to_string();
        if kill == 0 {
            let mut client = Client::connect(&bootstrap, ClientConfig::default()).unwrap();
            client.create_topic("crash", PARTITIONS, 1).unwrap();
        }
        let (started, producing) = mpsc::channel();
        let producer =
            thread::spawn(move || produce_until_killed(&bootstrap, kill * 10_000_000, &started));
        producing.recv().unwrap();
        // Some time into the load, another one each round: 7 and 97 have no common factor.
        thread::sleep(Duration::from_millis(30 + kill * 97 % 71));
        broker.kill();
        acknowledged.extend(producer.join().unwrap());
    }
    let broker = start(home.path());
    let found = consume_all(&broker.core.to_string());
    assert!(
        acknowledged.len() > 100,
        "the load was real: {}",
        acknowledged.len()
    );
    let lost: Vec<_> = acknowledged
        .iter()
        .filter(|value| !found.contains_key(value))
        .collect();
    assert!(
        lost.is_empty(),
        "{} of {} lost: {lost:?}",
        lost.len(),
        acknowledged.len()
    );
    let twice: Vec<_> = found.iter().filter(|(_, count)| **count > 1).collect();
    assert!(twice.is_empty(), "stored twice: {twice:?}");
    check_files(home.path());
}
