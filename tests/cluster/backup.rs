//! `streambus backup` with a folder. `tests/backup/run` has S3, and `security/backup.rs` has users.

mod bucket;
mod changes;
mod cuts;
mod damage;
mod defaults;
mod encryption;
mod origins;
mod prune;
mod retention;
mod views;
mod wholeness;

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};
use streambus_client::blocking::{
    Acks, Client, ConfigChange, ConfigOperation, ConfigResource, OffsetSpec,
};
use streambus_client::consumer::{ConsumerConfig, Isolation, Start};
use streambus_client::partition::TopicPartition;
use streambus_client::producer::ProducerConfig;
use streambus_harness::site::Site;
use streambus_proto::ids::Offset;
use streambus_proto::records::{BatchBuilder, Codec, NewRecord};

use crate::cli::{CommandOutput, client};
use crate::process::{Broker, eventually};

const PROGRAM: &str = env!("CARGO_BIN_EXE_streambus");

/// A node with a client, whose commands run in a directory that it shares with other nodes.
struct Node<'a> {
    broker: Broker,
    client: Client,
    site: &'a Site,
}

impl<'a> Node<'a> {
    fn start(site: &'a Site, node: usize) -> Self {
        Node::start_with(site, node, "admin.anonymous=change")
    }

    fn start_with(site: &'a Site, node: usize, settings: &str) -> Self {
        let broker = site.start(node, settings);
        let client = client(broker.core);
        Node {
            broker,
            client,
            site,
        }
    }

    fn command(&self, line: &str) -> Command {
        let mut command = self.site.command(line);
        command.env("STREAMBUS_BOOTSTRAP", self.broker.core.to_string());
        command
    }

    fn run(&self, line: &str) -> CommandOutput {
        self.command(line).output().unwrap().into()
    }

    fn good(&self, line: &str) -> CommandOutput {
        let ran = self.run(line);
        assert_eq!(ran.code, Some(0), "{line}: {ran:?}");
        ran
    }

    /// Runs a command that must fail. Returns its errors.
    fn refused(&self, line: &str) -> String {
        let ran = self.run(line);
        assert_eq!(ran.code, Some(1), "{line}: {ran:?}");
        ran.errors
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.good(&format!("{line} --format=json")).out).unwrap()
    }

    fn back_up(&self) -> Value {
        self.json("backup create --to b")
    }

    /// Appends one batch to partition 0. Each value is also the key.
    fn write_at(&mut self, topic: &str, records: &[(i64, &str)]) {
        self.client.wait_for_topic(topic).unwrap();
        let mut builder = BatchBuilder::new(Codec::Lz4);
        for (timestamp, value) in records {
            let timestamp = *timestamp;
            let value = Some(value.as_bytes());
            builder.push(&NewRecord {
                timestamp,
                key: value,
                value,
                headers: &[],
            });
        }
        self.client
            .produce_batch(&first(topic), &builder.build(), Acks::All)
            .unwrap();
    }

    fn write(&mut self, topic: &str, values: &str) {
        let now = std::time::UNIX_EPOCH
            .elapsed()
            .unwrap()
            .as_millis()
            .try_into()
            .unwrap();
        let records: Vec<_> = values.split(' ').map(|value| (now, value)).collect();
        self.write_at(topic, &records);
    }

    /// The committed records of partition 0, as `OFFSET:VALUE`.
    fn read(&mut self, topic: &str) -> String {
        let config = ConsumerConfig {
            isolation: Isolation::ReadCommitted,
            ..ConsumerConfig::default()
        };
        let mut consumer = self.client.consumer(config);
        let mut found = Vec::new();
        consumer.assign(first(topic), Start::Earliest);
        while !consumer.at_end() {
            let polled = consumer.poll(&mut |_, _, record| {
                let value = String::from_utf8_lossy(record.value.unwrap_or(b"-"));
                found.push(format!("{}:{value}", record.offset));
            });
            polled.unwrap();
        }
        found.join(" ")
    }

    /// The start and the end of partition 0.
    fn bounds(&mut self, topic: &str) -> [i64; 2] {
        [OffsetSpec::Earliest, OffsetSpec::Latest].map(|spec| {
            let listed = self
                .client
                .list_offsets(&[(first(topic), spec)], Isolation::ReadUncommitted);
            listed.unwrap()[&first(topic)].offset.unwrap().0
        })
    }

    fn commit(&mut self, group: &str, topic: &str, offset: i64) {
        let offsets = [(first(topic), Offset(offset))].into();
        self.client.set_committed_offsets(group, &offsets).unwrap();
    }

    fn committed(&mut self, group: &str) -> Vec<String> {
        let offsets = self.client.committed_offsets(group).unwrap();
        offsets
            .iter()
            .map(|(partition, offset)| format!("{partition}:{offset}"))
            .collect()
    }

    fn set_for_cluster(&mut self, name: &str, value: &str) {
        let change = ConfigChange {
            name: name.to_owned(),
            operation: ConfigOperation::Set(value.to_owned()),
        };
        self.client
            .alter_configs(&ConfigResource::AllBrokers, &[change], false)
            .unwrap();
    }

    fn setting(&mut self, resource: &ConfigResource, name: &str) -> Option<String> {
        let all = self.client.describe_configs(resource, false).unwrap();
        all.into_iter().find(|one| one.name == name)?.value
    }
}

fn first(topic: &str) -> TopicPartition {
    TopicPartition::new(topic, 0)
}

#[test]
fn a_new_cluster_gets_records_offsets_settings_and_schemas() {
    let site = Site::new(PROGRAM);
    let mut old = Node::start(&site, 0);
    old.good("topic create orders -p 3 --set retention.ms=123456789");
    old.good("topic create emptied -p 1");
    old.write("orders", "a b c");
    old.write("emptied", "x y");
    // This start lies inside a batch.
    old.client
        .delete_records(&first("orders"), Offset(1))
        .unwrap();
    old.client
        .delete_records(&first("emptied"), Offset(2))
        .unwrap();
    old.set_for_cluster("log.retention.ms", "987654321");
    std::fs::write(site.path("s.avsc"), "\"int\"").unwrap();
    old.good(&format!(
        "schema create s s.avsc --registry={}/registry",
        old.broker.admin
    ));
    let full = old.back_up();
    assert_eq!(old.back_up()["new_bytes"], 0);
    old.write("orders", "d");
    old.commit("billing", "orders", 2);
    let added = old.back_up();
    let bytes = |backup: &Value| backup["bytes"].as_u64().unwrap();
    assert_eq!(added["new_bytes"], bytes(&added) - bytes(&full));
    old.broker.kill();

    let mut new = Node::start(&site, 1);
    assert_eq!(
        new.json("backup list --from b").as_array().unwrap().len(),
        3
    );
    new.good("backup verify --from b");
    new.good("backup restore --from b --dry-run");
    assert!(new.client.list_topics().unwrap().is_empty());
    assert_eq!(new.json("backup restore --from b")["warnings"], json!([]));
    new.write("orders", "e");
    assert_eq!(new.read("orders"), "1:b 2:c 3:d 4:e");
    assert_eq!(new.bounds("emptied"), [2, 2]);
    assert_eq!(new.committed("billing"), ["orders-0:2"]);
    let orders = new.client.wait_for_topic("orders").unwrap();
    assert_eq!(orders.partitions.len(), 3);
    let topic = ConfigResource::Topic("orders".to_owned());
    assert_eq!(new.setting(&topic, "retention.ms").unwrap(), "123456789");
    assert_eq!(
        new.setting(&ConfigResource::AllBrokers, "log.retention.ms")
            .unwrap(),
        "987654321"
    );
    let schema = new.good(&format!(
        "schema get s --registry={}/registry",
        new.broker.admin
    ));
    assert!(schema.out.contains("\"int\""), "{schema:?}");

    // A second run takes nothing back.
    new.commit("billing", "orders", 5);
    assert!(
        new.good("backup restore --from b")
            .out
            .contains("restored earlier")
    );
    assert_eq!(new.bounds("orders"), [1, 5]);
    assert_eq!(new.committed("billing"), ["orders-0:5"]);
}

#[test]
fn transactions_keep_their_outcomes_and_an_open_one_is_aborted() {
    let site = Site::new(PROGRAM);
    let mut old = Node::start(&site, 0);
    old.good("topic create t -p 1");
    let mut clients = [(); 2].map(|()| client(old.broker.core));
    let [one, other] = &mut clients;
    let timeout = Duration::from_mins(5);
    let config = ProducerConfig::default;
    let mut early = one
        .transactional_producer("early", timeout, config())
        .unwrap();
    let mut late = other
        .transactional_producer("late", timeout, config())
        .unwrap();
    for (producer, value) in [(&mut early, "a"), (&mut late, "b")] {
        producer.begin().unwrap();
        producer.send(&first("t"), None, value.as_bytes()).unwrap();
        producer.flush().unwrap();
    }
    // This marker lies beyond the last stable offset.
    early.commit().unwrap();
    eventually("the marker is written", || old.bounds("t")[1] == 3);
    let while_open = old.back_up();
    late.commit().unwrap();
    eventually("the marker is written", || old.bounds("t")[1] == 4);
    early.begin().unwrap();
    early.send(&first("t"), None, b"c").unwrap();
    early.flush().unwrap();
    early.abort().unwrap();
    eventually("the marker is written", || old.bounds("t")[1] == 6);
    old.back_up();

    let mut new = Node::start(&site, 1);
    new.good("backup restore --from b");
    assert_eq!(new.read("t"), "0:a 1:b");
    let id = while_open["id"].as_str().unwrap();
    let restored = new.json(&format!(
        "backup restore --from b --id {id} --topic t --as then"
    ));
    assert_eq!(restored["topics"][0]["aborted_transactions"], 1);
    let said = restored["warnings"].to_string();
    assert!(
        said.contains("aborted 1") && !said.contains("committed"),
        "{said}"
    );
    // A new producer may get the id of a restored one. Its record is no duplicate.
    let mut producer = new.client.producer(config());
    producer.send(&first("then"), None, b"new").unwrap();
    producer.flush().unwrap();
    drop(producer);
    let end = new.bounds("then")[1];
    assert_eq!(new.read("then"), format!("0:a {}:new", end - 1));
}

#[test]
fn one_topic_is_restored_under_another_name_or_up_to_a_time() {
    const NOON: i64 = 1_700_000_000_000;
    let site = Site::new(PROGRAM);
    let mut node = Node::start(&site, 0);
    node.good("topic create t -p 1 --set retention.ms=-1");
    node.good("topic create other -p 1");
    node.write_at("t", &[(NOON - 2, "a")]);
    node.write_at("t", &[(NOON, "b"), (NOON + 1, "mistake"), (NOON - 1, "d")]);
    node.commit("g", "t", 4);
    node.back_up();
    assert!(
        node.refused("backup restore --from b")
            .contains("already has other, t")
    );
    assert!(
        node.refused("backup restore --from b --as x")
            .contains("--topic")
    );
    assert!(
        node.refused("backup restore --from b --topic absent")
            .contains("has absent")
    );
    let said = node
        .good("backup restore --from b --topic t --as copy")
        .errors;
    let left = "groups (left out by --as); the cluster's settings (left out by --topic)";
    assert!(said.contains(left), "{said}");
    assert_eq!(node.read("copy"), "0:a 1:b 2:mistake 3:d");
    assert_eq!(node.committed("g"), ["t-0:4"]);

    // The newest backup lacks the deleted topic, so the one before it is taken.
    node.good("topic delete t --yes");
    eventually("the offsets go with the topic", || {
        node.committed("g").is_empty()
    });
    node.back_up();
    node.good("backup restore --from b --topic t --until 2023-11-14T22:13:20Z");
    assert_eq!(node.read("t"), "0:a 1:b");
    assert_eq!(node.committed("g"), ["t-0:2"]);
    node.good("backup restore --from b --topic t --as none --until 2020-01-01");
    assert_eq!(node.bounds("none"), [0, 0]);
    node.good("topic delete other --yes");
    node.good("backup restore --from b --skip-existing");
    assert_eq!(node.bounds("other"), [0, 0]);
}
