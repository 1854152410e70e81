//! Transactions of the Rust client, and as administrators see them from the command line.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use streambus_client::blocking::{Client, TransactionalProducer};
use streambus_client::consumer::{ConsumerConfig, Isolation, Start};
use streambus_client::error::ClientError;
use streambus_client::member::GroupMetadata;
use streambus_client::partition::TopicPartition;
use streambus_client::producer::ProducerConfig;
use streambus_client::transactional::TransactionError;
use streambus_proto::ids::{Offset, ProducerEpoch, ProducerId};
use streambus_proto::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use streambus_proto::messages::{EndTxnRequest, InitProducerIdRequest, ProduceRequest};
use streambus_proto::records::{BatchBuilder, Codec, NewRecord};

use crate::cli::{client, good, run};
use crate::entries::STALL_MAX_HERE;
use crate::groups::{assert_refused, assert_row};
use crate::process::{Broker, eventually};
use crate::records::request;
use crate::wire::Wire;

/// The last versions in which a client adds a transaction's partitions before it writes to them.
const ADD_PARTITIONS: i16 = 3;
const PRODUCE: i16 = 11;
/// A producer that no coordinator knows.
const FORGOTTEN: ProducerId = ProducerId(1_000_000);

/// Writes a record to `orders` in a transaction.
fn write(wire: &mut Wire, id: &'static str, producer: ProducerId, epoch: ProducerEpoch) {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.push(&NewRecord {
        timestamp: 1_700_000_000_000,
        value: Some(b"a"),
        ..NewRecord::default()
    });
    builder.set_producer(producer, epoch, 0);
    builder.set_transactional();
    let batch = builder.build();
    let produce = ProduceRequest {
        transactional_id: Some(id.into()),
        ..request("orders", &batch)
    };
    let code = wire.ask(&produce, PRODUCE, |answer| {
        let topic = answer.responses.iter().next().unwrap();
        topic.partition_responses.iter().next().unwrap().error_code
    });
    assert_eq!(code, 0, "{id}");
}

/// Gives a transactional id its producer.
fn init(wire: &mut Wire, id: &'static str) -> (ProducerId, ProducerEpoch) {
    let init = InitProducerIdRequest {
        transactional_id: Some(id.into()),
        transaction_timeout_ms: 600_000,
        ..Default::default()
    };
    let (code, producer, epoch) = wire.ask(&init, 4, |answer| {
        let epoch = ProducerEpoch(answer.producer_epoch);
        (answer.error_code, ProducerId(answer.producer_id), epoch)
    });
    assert_eq!(code, 0, "{id}");
    (producer, epoch)
}

/// Adds the first partitions of topics to a transaction. Returns the code of each.
fn add(
    wire: &mut Wire,
    id: &'static str,
    (producer, epoch): (ProducerId, ProducerEpoch),
    topics: &[(&'static str, i32)],
) -> Vec<i16> {
    let topics = topics.iter().map(|(name, count)| AddPartitionsToTxnTopic {
        name: (*name).into(),
        partitions: (0..*count).collect(),
    });
    let add = AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: id.into(),
        v3_and_below_producer_id: producer.0,
        v3_and_below_producer_epoch: epoch.0,
        v3_and_below_topics: topics.collect(),
        ..Default::default()
    };
    wire.ask(&add, ADD_PARTITIONS, |answer| {
        let topics = answer.results_by_topic_v3_and_below.iter();
        let partitions =
            topics.flat_map(|topic| topic.results_by_partition.iter().collect::<Vec<_>>());
        partitions
            .map(|partition| partition.partition_error_code)
            .collect()
    })
}

/// Begins a transaction that the coordinator knows, and writes to `orders` in it.
fn begin(wire: &mut Wire, id: &'static str) -> ProducerId {
    let (producer, epoch) = init(wire, id);
    assert_eq!(
        add(wire, id, (producer, epoch), &[("orders", 1)]),
        [0],
        "{id}"
    );
    write(wire, id, producer, epoch);
    producer
}

/// Ends a transaction, and waits until all its markers are written.
fn commit(broker: &Broker, wire: &mut Wire, id: &'static str, producer: ProducerId) {
    let end = EndTxnRequest {
        transactional_id: id.into(),
        producer_id: producer.0,
        committed: true,
        ..EndTxnRequest::default()
    };
    assert_eq!(wire.ask(&end, 3, |answer| answer.error_code), 0);
    await_commit(broker, id);
}

/// Waits until all markers of a committed transaction are written.
fn await_commit(broker: &Broker, id: &str) {
    let deadline = Instant::now() + Duration::from_mins(1);
    loop {
        let described = run(broker.core, &["transaction", "describe", id], b"");
        if described.out.contains("CompleteCommit") {
            return;
        }
        assert!(Instant::now() < deadline, "{described:?}");
    }
}

#[test]
fn a_transaction_gets_very_many_partitions_at_once() {
    // Proves that one request adds 34,000 partitions, that all of them take part, and that none of
    // it keeps a core busy for long.
    const TOPICS: [(&str, i32); 4] = [("a", 8_500), ("b", 8_500), ("c", 8_500), ("d", 8_500)];
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(home.path(), &[]);
    let mut client = client(broker.core);
    for (name, partitions) in TOPICS {
        client.create_topic(name, partitions, 1).unwrap();
    }
    // Makes the topic of transactions.
    run(broker.core, &["transaction", "describe", "copier"], b"");
    let mut wire = Wire::connect(broker.core);
    let (producer, epoch) = init(&mut wire, "copier");
    broker.longest_poll();
    let codes = add(&mut wire, "copier", (producer, epoch), &TOPICS);
    let added = broker.longest_poll();
    assert_eq!(codes, vec![0; 34_000]);
    commit(&broker, &mut wire, "copier", producer);
    let ended = broker.longest_poll();
    assert!(
        added.max(ended) <= STALL_MAX_HERE,
        "added in steps of {added:?}, ended in steps of {ended:?}"
    );
}

#[test]
fn a_transaction_whose_topic_was_deleted_is_committed() {
    // Proves that the coordinator continues if a marker's partition is gone, also after a restart.
    let home = tempfile::tempdir().unwrap();
    let mut broker = Broker::start(home.path(), &[]);
    good(broker.core, &["topic", "create", "orders"], b"");
    // Makes the topic of transactions.
    run(broker.core, &["transaction", "describe", "copier"], b"");
    let mut wire = Wire::connect(broker.core);
    let producer = begin(&mut wire, "copier");
    good(broker.core, &["topic", "delete", "orders", "--yes"], b"");
    commit(&broker, &mut wire, "copier", producer);
    broker.kill();
    broker = Broker::start(home.path(), &[]);
    await_commit(&broker, "copier");
}

#[test]
fn a_transaction_that_hangs_is_found_and_aborted_and_no_other() {
    // Proves: transactions are listed by state and age. The one that no coordinator knows is shown
    // as hanging, and only that one can be aborted in its partition.
    let home = tempfile::tempdir().unwrap();
    // Without this no producer could write past its coordinator.
    let unverified = (
        "STREAMBUS_TRANSACTIONS__PARTITION_VERIFICATION_ENABLE",
        "false",
    );
    let broker = Broker::start(home.path(), &[unverified]);
    let transaction = |verb: &str, more: &[&str]| {
        let arguments = [&["transaction", verb], more].concat();
        run(broker.core, &arguments, b"")
    };
    good(broker.core, &["topic", "create", "orders"], b"");
    // The search for a coordinator creates the topic of transactions.
    assert_refused(
        &transaction("describe", &["copier"]),
        "transaction copier does not exist",
    );
    let mut wire = Wire::connect(broker.core);
    let known = begin(&mut wire, "copier").to_string();
    write(&mut wire, "lost", FORGOTTEN, ProducerEpoch(0));

    let listed = transaction("list", &["--state=Ongoing", "--longer-than=0s"]).out;
    assert!(
        listed.contains("copier") && listed.contains(&known),
        "{listed}"
    );
    for none in ["--state=Empty", "--longer-than=1h"] {
        assert_eq!(
            transaction("list", &[none]).out.lines().count(),
            1,
            "{none}"
        );
    }
    assert_refused(
        &transaction("list", &["--state=Open"]),
        "a transaction is Empty, Ongoing",
    );
    let described = transaction("describe", &["copier"]).out;
    assert!(described.contains("timeout 10m"), "{described}");
    assert_row(&described, &["orders", "0"]);

    let forgotten = FORGOTTEN.to_string();
    let found = || {
        let ran = transaction("find-hanging", &["--older-than=0s", "--format=json"]);
        let found: serde_json::Value = serde_json::from_str(&ran.out).unwrap();
        let found = found.as_array().unwrap().iter();
        found
            .map(|open| open["producer_id"].as_i64().unwrap())
            .collect::<Vec<_>>()
    };
    assert_eq!(found(), [FORGOTTEN.0]);
    let abort = |producer: &str| {
        let producer = format!("--producer={producer}");
        transaction("abort", &["orders", "--partition=0", &producer])
    };
    assert_refused(
        &abort(&known),
        "transaction copier does not hang: it is Ongoing",
    );
    let aborted = abort(&forgotten);
    assert_eq!(aborted.code, Some(0), "{aborted:?}");
    assert_eq!(found(), [0; 0]);
    assert_refused(&abort(&forgotten), "has no transaction open in orders-0");
}

/// Reads the committed records of a partition until they are as expected. A commit is answered
/// before its markers are written, so the last records may come a little later.
fn assert_committed(client: &mut Client, topic: &str, expected: &[&str]) {
    let deadline = Instant::now() + Duration::from_mins(1);
    loop {
        let found = committed(client, topic);
        if found == expected {
            return;
        }
        assert!(Instant::now() < deadline, "{found:?} is not {expected:?}");
    }
}

/// The records of a partition that readers of committed records see.
fn committed(client: &mut Client, topic: &str) -> Vec<String> {
    let config = ConsumerConfig {
        isolation: Isolation::ReadCommitted,
        ..ConsumerConfig::default()
    };
    let mut consumer = client.consumer(config);
    consumer.assign(TopicPartition::new(topic, 0), Start::Earliest);
    let mut values = Vec::new();
    let deadline = Instant::now() + Duration::from_mins(1);
    while !consumer.at_end() {
        assert!(Instant::now() < deadline, "no end after {values:?}");
        let poll = consumer.poll(&mut |_, _, record| {
            values.push(String::from_utf8(record.value.unwrap().to_vec()).unwrap());
        });
        poll.unwrap();
    }
    values
}

/// Copies a record in a transaction, up to the end.
fn copy(producer: &mut TransactionalProducer<'_>, number: i64) -> Result<(), ClientError> {
    let read = TopicPartition::new("orders", 0);
    producer.begin()?;
    let copy = TopicPartition::new("copies", 0);
    producer.send(&copy, None, number.to_string().as_bytes())?;
    let offsets = BTreeMap::from([(read, Offset(number + 1))]);
    producer.send_offsets(GroupMetadata::without_member("copiers"), offsets)
}

fn transactional(client: &mut Client, timeout: Duration) -> TransactionalProducer<'_> {
    let config = ProducerConfig::default();
    let producer = client.transactional_producer("copier", timeout, config);
    producer.unwrap()
}

#[test]
fn the_client_commits_records_and_offsets_together() {
    // Proves: both are valid once the transaction is committed, and neither if it is aborted, took
    // too long, or its producer was replaced. The errors of the last two differ, and the producer
    // goes on after the first of them.
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(home.path(), &[]);
    for topic in ["orders", "copies"] {
        good(broker.core, &["topic", "create", topic], b"");
    }
    let [mut writing, mut other, mut reading] = [(); 3].map(|()| client(broker.core));
    let mut assert_copied = |values: &[&str]| {
        assert_committed(&mut reading, "copies", values);
        // The marker of the offsets may come after that of the records.
        eventually("the offset follows the last value", || {
            let offsets = reading.committed_offsets("copiers").unwrap();
            let offsets: Vec<String> = offsets.values().map(|it| (it.0 - 1).to_string()).collect();
            offsets == values[values.len() - 1..]
        });
    };

    let mut producer = transactional(&mut writing, Duration::from_mins(1));
    copy(&mut producer, 0).unwrap();
    producer.commit().unwrap();
    copy(&mut producer, 1).unwrap();
    producer.abort().unwrap();
    copy(&mut producer, 2).unwrap();
    producer.commit().unwrap();
    assert_copied(&["0", "2"]);

    let mut producer = transactional(&mut writing, Duration::from_millis(50));
    // The time may be up before everything is sent.
    let copied = copy(&mut producer, 3);
    let deadline = Instant::now() + Duration::from_mins(1);
    while other.describe_transaction("copier").unwrap().state != "CompleteAbort" {
        assert!(Instant::now() < deadline, "the transaction does not end");
    }
    let committed = copied.and_then(|()| producer.commit());
    assert!(
        matches!(
            committed,
            Err(ClientError::Transaction(TransactionError::Abortable(_)))
        ),
        "{committed:?}"
    );
    producer.abort().unwrap();

    let mut producer = transactional(&mut writing, Duration::from_mins(1));
    copy(&mut producer, 4).unwrap();
    let mut next = transactional(&mut other, Duration::from_mins(1));
    assert!(producer.commit().is_err());
    let aborted = producer.abort();
    assert!(
        matches!(
            aborted,
            Err(ClientError::Transaction(TransactionError::Fenced))
        ),
        "{aborted:?}"
    );
    copy(&mut next, 5).unwrap();
    next.commit().unwrap();
    assert_copied(&["0", "2", "5"]);
}

#[test]
fn one_request_adds_partitions_to_several_transactions() {
    const INVALID_PRODUCER_ID_MAPPING: i16 = 49;
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(home.path(), &[]);
    client(broker.core).create_topic("orders", 1, 1).unwrap();
    // Makes the topic of transactions.
    run(broker.core, &["transaction", "describe", "one"], b"");
    let mut wire = Wire::connect(broker.core);
    let producers = [
        ("one", init(&mut wire, "one")),
        ("unknown", (FORGOTTEN, ProducerEpoch(0))),
        ("two", init(&mut wire, "two")),
    ];
    let transactions = producers.map(|(id, (producer, epoch))| AddPartitionsToTxnTransaction {
        transactional_id: id.into(),
        producer_id: producer.0,
        producer_epoch: epoch.0,
        verify_only: false,
        topics: vec![AddPartitionsToTxnTopic {
            name: "orders".into(),
            partitions: vec![0].into(),
        }]
        .into(),
    });
    let request = AddPartitionsToTxnRequest {
        transactions: transactions.into_iter().collect(),
        ..Default::default()
    };
    let codes: BTreeMap<String, i16> = wire.ask(&request, 4, |answer| {
        let results = answer.results_by_transaction.iter().map(|result| {
            let topic = result.topic_results.iter().next().unwrap();
            let partition = topic.results_by_partition.iter().next().unwrap();
            let id = result.transactional_id.into_owned();
            (id, partition.partition_error_code)
        });
        results.collect()
    });
    let codes = ["one", "two", "unknown"].map(|id| codes[id]);
    assert_eq!(codes, [0, 0, INVALID_PRODUCER_ID_MAPPING]);
    for (id, (producer, epoch)) in [producers[0], producers[2]] {
        write(&mut wire, id, producer, epoch);
    }
}
