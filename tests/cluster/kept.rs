//! A data directory that an earlier build left behind. Every later build must open it.
//!
//! `kept/manifest-v3-table-v2-wal-v1.tar.gz` has manifest version 3, table version 2, WAL version
//! 1, two lanes, log files of 4 MiB, memtables of 1 MiB. Its broker was killed three times. It
//! holds:
//!
//! * `orders`, partition 0: the lines "order 0" to "order 2099", each command's by an idempotent
//!   producer of its own, in tables and in a WAL that was not flushed;
//! * `accounts`: 20 keys with 200 values each, compacted except the last ones;
//! * `trimmed`: the lines "trimmed 0" to "trimmed 2999", of which retention deleted the first
//!   2,100;
//! * a topic that was deleted.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use streambus_client::blocking::{Client, ClientConfig};
use streambus_client::consumer::{ConsumerConfig, Start};
use streambus_client::partition::TopicPartition;
use streambus_client::producer::ProducerConfig;

use crate::inside::stored;
use crate::process::{Broker, eventually};
use crate::records::{PRODUCE, offset_of, send};
use crate::wire::Wire;

const ORDERS: i64 = 2_100;
const KEYS: usize = 20;
const TRIMMED: std::ops::Range<i64> = 2_100..3_000;

/// The records of partition 0: offset, key and value, without the blanks that fill the values up.
fn read(broker: &Broker, topic: &str) -> Vec<(i64, String, String)> {
    let mut client = Client::connect(&broker.core.to_string(), ClientConfig::default()).unwrap();
    let mut consumer = client.consumer(ConsumerConfig::default());
    consumer.assign(TopicPartition::new(topic, 0), Start::Earliest);
    let text = |bytes: Option<&[u8]>| {
        let bytes = bytes.unwrap_or_default();
        String::from_utf8_lossy(bytes).trim_end().to_owned()
    };
    let mut found = Vec::new();
    let mut quiet = 0;
    while quiet < 2 {
        let got = consumer
            .poll(&mut |_, _, record| {
                found.push((record.offset.0, text(record.key), text(record.value)));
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

fn numbered(topic: &str, numbers: std::ops::Range<i64>) -> Vec<(i64, String, String)> {
    let line = |number| (number, String::new(), format!("{topic} {number}"));
    numbers.map(line).collect()
}

fn check(broker: &Broker, orders: i64) {
    assert_eq!(read(broker, "orders"), numbered("order", 0..orders));
    assert_eq!(read(broker, "trimmed"), numbered("trimmed", TRIMMED));
    let accounts = read(broker, "accounts").into_iter();
    let newest: BTreeMap<String, String> = accounts.map(|(_, key, value)| (key, value)).collect();
    assert_eq!(newest.len(), KEYS);
    assert!(newest.values().all(|value| value == "199"), "{newest:?}");
    let mut wire = Wire::connect(broker.core);
    assert_eq!(offset_of(&mut wire, "accounts", -1), 4_000);
}

#[test]
fn a_data_directory_of_an_earlier_build_opens() {
    // Proves that everything is there as its build left it, that a retry from before the upgrade is
    // known, that the log goes on, and that all of this still holds after a crash of the new build.
    let home = tempfile::tempdir().unwrap();
    let packed = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/cluster/kept/manifest-v3-table-v2-wal-v1.tar.gz");
    let unpacked = Command::new("tar")
        .arg("-xzf")
        .arg(packed)
        .arg("-C")
        .arg(home.path())
        .status();
    assert!(unpacked.unwrap().success());

    let log = tempfile::tempdir().unwrap();
    let log = log.path().join("log");
    let broker = Broker::start_logged(home.path(), &[], &log);
    for part in ["converted the metadata log", "converted the lane"] {
        eventually(part, || {
            std::fs::read_to_string(&log).unwrap().contains(part)
        });
    }
    check(&broker, ORDERS);
    let mut wire = Wire::connect(broker.core);
    let last = stored(&mut wire, "orders", ORDERS - 1);
    let again = send(&mut wire, "orders", &last, PRODUCE);
    assert_eq!(
        (again.code, again.base_offset),
        (0, ORDERS - 5),
        "{again:?}"
    );
    let mut client = Client::connect(&broker.core.to_string(), ClientConfig::default()).unwrap();
    let mut producer = client.producer(ProducerConfig::default());
    let value = format!("order {ORDERS}");
    let orders = TopicPartition::new("orders", 0);
    producer.send(&orders, None, value.as_bytes()).unwrap();
    producer.flush().unwrap();
    broker.kill();
    check(&Broker::start(home.path(), &[]), ORDERS + 1);
}
