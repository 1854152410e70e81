//! Promotion, failover and failback.

use streambus_client::consumer::{ConsumerConfig, Start};

use super::*;
use crate::cli::command;

/// The values that a reader of committed records gets.
pub(super) fn committed(side: &Side, topic: &str) -> String {
    let mut client = side.client();
    let mut values = Vec::new();
    let mut consumer = client.consumer(ConsumerConfig {
        isolation: Isolation::ReadCommitted,
        ..ConsumerConfig::default()
    });
    consumer.assign(TopicPartition::new(topic, 0), Start::Earliest);
    let end = side.end(topic).map(Offset);
    eventually("all records are read", || {
        consumer
            .poll(&mut |_, _, record| values.extend(record.value.map(<[u8]>::to_vec)))
            .unwrap();
        consumer.position(&TopicPartition::new(topic, 0)) >= end
    });
    String::from_utf8(values.join(&b' ')).unwrap()
}

#[test]
fn a_promotion_waits_for_a_transaction_and_outlasts_its_command_and_its_node() {
    let source = Side::new();
    let mut mirror = Side::new();
    source.good("topic create t -p 1");
    source.write("t", "a b");
    mirror.link("dr", &source, "");
    let mut client = source.client();
    let config = ProducerConfig::default();
    let mut producer = client
        .transactional_producer("x", Duration::from_mins(10), config)
        .unwrap();
    producer.begin().unwrap();
    producer
        .send(&TopicPartition::new("t", 0), None, b"c")
        .unwrap();
    producer.flush().unwrap();
    mirror.good("mirror promote dr --dry-run");
    // One that gives up leaves both sides as they were.
    mirror.refuses("mirror promote dr --timeout 1s", "the time is over");
    assert!(!mirror.is_writable("t"));
    source.write("t", "d");

    let words = ["mirror", "promote", "dr", "--timeout=10m"];
    let mut waiting = command(mirror.broker().core, &words)
        .stderr(std::process::Stdio::null())
        .spawn()
        .unwrap();
    eventually("it waits for the transaction", || {
        let job = &mirror.json("mirror describe dr")["job"];
        job["state"] == "running"
            && job["message"]
                .as_str()
                .unwrap()
                .contains("open transaction")
    });
    assert!(!source.is_writable("t"));
    waiting.kill().unwrap();
    waiting.wait().unwrap();
    mirror.kill();
    source.commit("billing", "t", 3);
    producer.commit().unwrap();
    mirror.start();
    eventually("the cluster completes it", || {
        mirror.json("mirror describe dr")["state"] == "promoted"
    });
    let report = mirror.json("mirror promote dr");
    assert_eq!(
        (
            &report["partitions"][0]["offset"],
            &report["partitions"][0]["aborted_count"]
        ),
        (&json!(5), &json!(0))
    );
    mirror.write("t", "e");
    assert_eq!(committed(&mirror, "t"), "a b c d e");
    assert_eq!(mirror.committed("billing", "t"), Some(3));
    assert!(!source.is_writable("t"));
    source.good("mirror unfreeze t");
    assert!(source.is_writable("t"));
}

#[test]
fn a_failover_aborts_open_transactions_and_a_failback_saves_the_tail() {
    let mut old = Side::new();
    let new = Side::new();
    old.good("topic create t -p 1");
    old.write("t", "a b");
    new.link("dr", &old, "");
    let mut client = old.client();
    let config = ProducerConfig::default();
    let mut producer = client
        .transactional_producer("x", Duration::from_mins(10), config)
        .unwrap();
    producer.begin().unwrap();
    producer
        .send(&TopicPartition::new("t", 0), None, b"torn")
        .unwrap();
    producer.flush().unwrap();
    eventually("the open transaction is mirrored", || {
        new.end("t") == Some(3)
    });
    new.good("mirror pause dr");
    producer.commit().unwrap();
    old.write("t", "lost");
    new.await_source_end("t", 5);
    old.kill();

    let planned = new.json("mirror failover dr --dry-run")["partitions"].clone();
    assert!(!new.is_writable("t"));
    for _ in 0..2 {
        assert_eq!(new.json("mirror failover dr")["partitions"], planned);
    }
    let fork = &planned[0];
    assert_eq!(
        [
            &fork["offset"],
            &fork["source_end"],
            &fork["aborted"][0]["first_offset"]
        ],
        [3, 5, 2]
    );
    new.write("t", "c d e");
    new.commit("billing", "t", 5);
    assert_eq!(committed(&new, "t"), "a b c d e");

    check_the_failback(&mut old, &new);
}

fn check_the_failback(old: &mut Side, new: &Side) {
    old.start();
    let back = format!(
        "mirror failback back --source 127.0.0.1:{} --save-to {}",
        new.port,
        old.path("tail").display()
    );
    let planned = old.json(&format!("{back} --dry-run"));
    assert_eq!(
        [
            &planned["partitions"][0]["cut"],
            &planned["partitions"][0]["end"]
        ],
        [3, 5]
    );
    // A file that cannot be written leaves the records where they are.
    std::fs::write(old.path("tail"), "").unwrap();
    old.refuses(&back, "can't be written");
    assert_eq!(committed(old, "t"), "a b torn lost");
    std::fs::remove_file(old.path("tail")).unwrap();
    let file = old.json(&back)["partitions"][0]["file"]
        .as_str()
        .unwrap()
        .to_owned();
    old.await_records("t", new);
    assert_eq!(old.json(&back)["partitions"], json!([]));
    let saved = std::fs::read_to_string(file).unwrap();
    let saved: Vec<Value> = saved
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).unwrap()["value"].clone())
        .collect();
    assert_eq!(saved, ["torn", "lost"]);

    old.good("mirror verify back");
    old.good("mirror promote back");
    old.write("t", "f");
    old.refuses(&back, "has switched back to this cluster");
    assert_eq!(committed(old, "t"), "a b c d e f");
    assert_eq!(old.committed("billing", "t"), Some(5));
    // The first direction again.
    new.good(&format!(
        "mirror failback dr --source 127.0.0.1:{} --save-to {}",
        old.port,
        new.path("tail").display()
    ));
    new.await_records("t", old);
}
