//! A failback meets transactions, compaction, retention, queries and schemas.

use super::switches::committed;
use super::*;

#[test]
fn every_transaction_that_a_failover_aborts_is_listed_and_saved() {
    let old = Side::new();
    let new = Side::new();
    let topics = ["expired", "t"];
    for topic in topics {
        old.good(&format!("topic create {topic} -p 1"));
    }
    new.link("dr", &old, "");
    let (mut clients, mut producers): (Vec<_>, _) =
        ((0..33).map(|_| old.client()).collect(), Vec::new());
    for (number, client) in clients.iter_mut().enumerate() {
        let mut producer = client
            .transactional_producer(
                &number.to_string(),
                Duration::from_mins(10),
                ProducerConfig::default(),
            )
            .unwrap();
        producer.begin().unwrap();
        for topic in topics {
            producer
                .send(&TopicPartition::new(topic, 0), None, b"x")
                .unwrap();
        }
        producer.flush().unwrap();
        producers.push(producer);
    }
    eventually("all are mirrored", || {
        topics.map(|topic| new.end(topic)) == [Some(33); 2]
    });
    assert_eq!(
        new.json("mirror failover dr")["partitions"][1]["aborted"]
            .as_array()
            .unwrap()
            .len(),
        33
    );
    for producer in &mut producers {
        producer.commit().unwrap();
    }
    new.delete_before("expired", 66);
    new.write("expired", "new");
    let report = old.json(&old.failback(&new));
    assert_eq!(
        [0, 1].map(|place| &report["partitions"][place]["saved"]),
        [33; 2]
    );
    old.good("mirror promote back");
    assert_eq!(committed(&old, "expired"), "new");
}

#[test]
fn deleted_keys_stay_deleted_and_a_query_skips_nothing() {
    let old = Side::new();
    let new = Side::with("topics.retention_check_interval_ms=100");
    old.good("topic create keys -p 1 -c cleanup.policy=compact -c delete.retention.ms=1 -c max.compaction.lag.ms=1 -c min.cleanable.dirty.ratio=0");
    old.write("keys -K:", "a:deleted b:kept");
    old.good("topic create input -p 1");
    good(
        old.broker().core,
        &[
            "query",
            "create",
            "q",
            "--sql",
            "INSERT INTO sink SELECT n FROM input",
        ],
        b"",
    );
    new.link("dr", &old, "");
    new.await_records("keys", &old);
    new.good("mirror failover dr");
    old.write("input", r#"{"n":1} {"n":2}"#);
    old.delete_before("input", 1);
    let mut client = new.client();
    let mut producer = client.producer(ProducerConfig::default());
    let tombstone = streambus_proto::records::NewRecord {
        key: Some(b"a"),
        timestamp: 1,
        ..Default::default()
    };
    producer
        .append(&TopicPartition::new("keys", 0), &tombstone)
        .unwrap();
    producer.flush().unwrap();
    eventually("the tombstone is gone", || {
        new.write("keys -K:", "c:hot");
        !records(new.broker(), "keys")
            .unwrap()
            .concat()
            .contains(r#""key":"a""#)
    });
    let notes = old.json(&old.failback(&new))["notes"].to_string();
    assert!(
        notes.contains("keys-0 is copied anew")
            && notes.contains("query q is paused")
            && notes.contains("offsets 0 to 0 of input-0 were deleted"),
        "{notes}"
    );
    old.good("mirror promote back");
    assert!(committed(&old, "keys").starts_with("kept hot"));
    assert!(
        old.good("query describe q")
            .out
            .contains("it is paused: a failback removes")
    );
}

#[test]
fn a_registry_serves_the_topics_that_stay_and_forgets_what_a_failback_removes() {
    let old = Side::new();
    let new = Side::new();
    let register = |side: &Side, kind: &str| {
        let schema = json!({"schema": json!(kind).to_string()});
        exchange(
            side.broker().admin,
            &format!("POST /registry/subjects/{kind}/versions"),
            "",
            &schema,
        )
        .unwrap()
        .1["id"]
            .as_i64()
            .unwrap()
    };
    old.good("topic create moves");
    old.good("topic create stays");
    register(&old, "int");
    new.link("dr", &old, "--topics moves");
    assert!(
        new.good("mirror promote dr")
            .errors
            .contains("_schemas stays writable")
    );
    let first = register(&new, "string");
    assert!(first > 100_000, "{first}");
    assert_eq!(
        [register(&old, "long"), register(&new, "bytes")],
        [2, first + 1]
    );
    old.refuses(&old.failback(&new), "topic stays stays here");
    assert_eq!(
        old.json(&format!("{} --topics moves,_schemas", old.failback(&new)))["partitions"][0]["saved"],
        1
    );
    old.good("mirror promote back");
    let subjects = exchange(
        old.broker().admin,
        "GET /registry/subjects",
        "",
        &Value::Null,
    );
    assert_eq!(subjects.unwrap().1, json!(["bytes", "int", "string"]));
    assert!(register(&old, "float") > first + 100_000);
    new.good(&new.failback(&old));
}

#[test]
fn a_topic_that_followed_by_its_name_returns_and_a_second_run_keeps_the_saved_tail() {
    let old = Side::new();
    let new = Side::new();
    for topic in ["__named", "t"] {
        old.good(&format!("topic create {topic} -p 1"));
    }
    new.link("dr", &old, "--topics t,__named");
    new.await_records("t", &old);
    new.good("mirror failover dr");
    old.write("__named", "a b");
    new.write("__named", "new");
    let mut client = old.client();
    let mut producer = client
        .transactional_producer("open", Duration::from_mins(10), ProducerConfig::default())
        .unwrap();
    producer.begin().unwrap();
    producer
        .send(&TopicPartition::new("t", 0), None, b"x")
        .unwrap();
    producer.flush().unwrap();
    old.refuses(
        &format!("{} --timeout 0", old.failback(&new)),
        "open transaction",
    );
    producer.abort().unwrap();
    old.delete_before("__named", 1);
    let report = old.json(&old.failback(&new));
    let saved = std::fs::read_to_string(report["partitions"][0]["file"].as_str().unwrap());
    assert_eq!(saved.unwrap().lines().count(), 2);
    old.good("mirror promote back");
    assert_eq!(committed(&old, "__named"), "new");
}
