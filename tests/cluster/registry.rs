//! The schema registry, on one node and on three.

mod commands;
mod nodes;

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

use serde_json::{Value, json};
use streambus_client::partition::TopicPartition;
use streambus_client::producer::ProducerConfig;
use streambus_harness::metrics::{counter, scrape};
use streambus_harness::site::Site;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::{AppendAtRequest, AuthorizeSubjectsRequest};
use streambus_proto::records::{BatchBuilder, Codec, NewRecord};

use crate::cli::{client, good};
use crate::nodes::free_ports;
use crate::process::{Broker, eventually, reported};

const PROGRAM: &str = env!("CARGO_BIN_EXE_streambus");

/// Sends `METHOD PATH`. Returns the status and the body, or `None` if the node does not answer.
pub(crate) fn exchange(
    address: SocketAddr,
    line: &str,
    headers: &str,
    body: &Value,
) -> Option<(u16, Value)> {
    let body = if body.is_null() {
        String::new()
    } else {
        body.to_string()
    };
    let mut stream = TcpStream::connect(address).ok()?;
    stream
        .set_read_timeout(Some(Duration::from_mins(1)))
        .unwrap();
    let request = format!(
        "{line} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n{headers}Content-Length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(request.as_bytes()).ok()?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).ok()?;
    let (head, body) = answer.split_once("\r\n\r\n")?;
    Some((head.split(' ').nth(1)?.parse().ok()?, body.parse().ok()?))
}

/// Asks the registry on the admin port, again while its topic is not available.
fn ask(admin: SocketAddr, line: &str, body: &Value) -> (u16, Value) {
    let line = line.replacen(" /", " /registry/", 1);
    let mut answers = (0..4).map(|_| exchange(admin, &line, "", body).expect("the node answers"));
    answers
        .find(|(_, answer)| answer["error_code"] != 50002)
        .expect("the topic is available")
}

fn ok(admin: SocketAddr, line: &str, body: &Value) -> Value {
    let (status, answer) = ask(admin, line, body);
    assert_eq!(status, 200, "{line}: {answer}");
    answer
}

fn get(admin: SocketAddr, path: &str) -> Value {
    ok(admin, &format!("GET {path}"), &Value::Null)
}

/// A schema that no other name gives. All are compatible with each other.
pub(crate) fn schema(name: &str) -> Value {
    json!({"schema": format!(r#"{{"type":"record","name":"R","fields":[{{"name":"{name}","type":"int","default":0}}]}}"#)})
}

fn register(admin: SocketAddr, subject: &str, name: &str) -> Value {
    ok(
        admin,
        &format!("POST /subjects/{subject}/versions"),
        &schema(name),
    )["id"]
        .take()
}

fn records(broker: &Broker) -> Vec<Value> {
    let read = good(
        broker.core,
        &["topic", "consume", "_schemas", "--format=json"],
        b"",
    );
    read.out.lines().map(|line| line.parse().unwrap()).collect()
}

#[test]
fn only_the_first_change_creates_the_topic() {
    let site = Site::new(PROGRAM);
    let broker = site.start(0, "");
    let admin = broker.admin;
    // A service that had connected would have asked for the versions of the APIs.
    assert_eq!(counter(&scrape(admin), "streambus_requests_total"), 0);
    assert_eq!(get(admin, "/subjects"), json!([]));
    assert_eq!(
        ask(admin, "GET /schemas/ids/1", &Value::Null).1["error_code"],
        40403
    );
    assert_eq!(
        ask(admin, "POST /subjects/a/versions", &json!({"schema": "{"})).0,
        422
    );
    assert_eq!(
        ask(admin, "GET /nothing", &Value::Null).1["error_code"],
        404
    );
    assert!(client(broker.core).list_topics().unwrap().is_empty());
    assert_eq!(register(admin, "a", "x"), 1);
    let described = good(broker.core, &["topic", "describe", "_schemas"], b"").out;
    assert!(described.contains("compact"), "{described}");
    let metrics = scrape(admin);
    for (name, count) in [
        ("requests_total{result=\"success\"}", 2),
        ("requests_total{result=\"refused\"}", 3),
        ("versions", 1),
    ] {
        assert_eq!(
            counter(&metrics, &format!("streambus_registry_{name}")),
            count,
            "{name}"
        );
    }
    let large = json!({"schema": format!("\"int\"{}", " ".repeat(2 << 20))});
    assert_eq!(
        ask(admin, "POST /subjects/b/versions", &large).1["error_code"],
        42209
    );
}

#[test]
fn no_id_is_given_again_after_compaction_and_a_crash() {
    let site = Site::new(PROGRAM);
    let settings = "topics.retention_check_interval_ms=100";
    let broker = site.start(0, settings);
    assert_eq!(
        [
            register(broker.admin, "kept", "x"),
            register(broker.admin, "gone", "y")
        ],
        [1, 2]
    );
    for line in [
        "DELETE /subjects/gone",
        "DELETE /subjects/gone?permanent=true",
    ] {
        ok(broker.admin, line, &Value::Null);
    }
    let eager = "topic alter _schemas --set max.compaction.lag.ms=1 --set delete.retention.ms=0";
    good(broker.core, &eager.split(' ').collect::<Vec<_>>(), b"");
    eventually("the record of the highest id is gone", || {
        let is_version = |record: &&Value| {
            record["value"]
                .as_str()
                .is_some_and(|it| it.contains("guid"))
        };
        records(&broker).iter().filter(is_version).count() == 1
    });
    broker.kill();
    let broker = site.start(0, settings);
    assert_eq!(get(broker.admin, "/subjects?deleted=true"), json!(["kept"]));
    assert_eq!(register(broker.admin, "new", "z"), 3);
}

#[test]
fn a_copy_of_the_topic_is_a_copy_of_the_registry() {
    // Proves it for a node whose registry has served another topic before, and for a copy that was
    // made without compaction, in a transaction, after one that was aborted.
    let site = Site::new(PROGRAM);
    let [source, target] = [0, 1].map(|node| site.start(node, ""));
    for name in ["x", "y"] {
        register(source.admin, "a", name);
    }
    register(target.admin, "old", "z");
    good(target.core, &["topic", "delete", "_schemas", "--yes"], b"");
    assert_eq!(get(target.admin, "/subjects"), json!([]));
    let mut copier = client(target.core);
    copier.create_topic("_schemas", 1, 1).unwrap();
    let producer =
        copier.transactional_producer("copy", Duration::from_mins(1), ProducerConfig::default());
    let mut producer = producer.unwrap();
    let partition = TopicPartition::new("_schemas", 0);
    for subject in ["\"aborted\"", "\"a\""] {
        producer.begin().unwrap();
        for record in records(&source) {
            let [key, value] = ["key", "value"]
                .map(|part| record[part].as_str().unwrap().replace("\"a\"", subject));
            producer
                .send(&partition, Some(key.as_bytes()), value.as_bytes())
                .unwrap();
        }
        producer.flush().unwrap();
        if subject == "\"a\"" {
            producer.commit()
        } else {
            producer.abort()
        }
        .unwrap();
    }
    eventually("the copy is served", || {
        get(target.admin, "/schemas") == get(source.admin, "/schemas")
    });
    let (status, refusal) = ask(target.admin, "POST /subjects/b/versions", &schema("z"));
    assert!(
        status == 500 && refusal.to_string().contains("cleanup.policy=compact"),
        "{refusal}"
    );
    good(
        target.core,
        &[
            "topic",
            "alter",
            "_schemas",
            "--set",
            "cleanup.policy=compact",
        ],
        b"",
    );
    assert_eq!(register(target.admin, "b", "z"), 3);
}

#[test]
fn the_registry_gets_a_port_of_its_own() {
    let site = Site::new(PROGRAM);
    let [port, ..] = free_ports();
    let own = SocketAddr::from(([127, 0, 0, 1], port));
    let address = own.to_string();
    let settings = &*format!("registry.address={address}");
    let other_program = TcpListener::bind(own).unwrap();
    for settings in [settings, "registry.address=8081"] {
        let (_, errors) = reported(&mut site.node_command(None, 0, settings));
        assert!(
            errors.contains("registry.address") && !errors.contains("admin"),
            "{errors}"
        );
    }
    drop(other_program);
    let broker = site.start(0, settings);
    assert_eq!(register(broker.admin, "a", "x"), 1);
    // More connections than the admin port takes.
    let _idle: Vec<_> = (0..100).map(|_| TcpStream::connect(own).unwrap()).collect();
    assert_eq!(
        exchange(own, "GET /subjects", "", &Value::Null),
        Some((200, json!(["a"])))
    );
    let foreign = "Origin: http://elsewhere.example\r\n";
    let (status, refusal) =
        exchange(own, "POST /subjects/b/versions", foreign, &schema("y")).unwrap();
    assert_eq!((status, &refusal["error_code"]), (403, &json!(40301)));
}

#[test]
fn a_batch_is_appended_only_at_the_offset_that_it_names() {
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(home.path(), &[]);
    let mut client = client(broker.node);
    let topic_id = client.create_topic("t", 1, 1).unwrap().id;
    for (offset, value, code) in [
        (1, "early", ErrorCode::OffsetOutOfRange),
        (0, "a", ErrorCode::None),
        (0, "late", ErrorCode::OffsetOutOfRange),
        (1, "b", ErrorCode::None),
    ] {
        let mut batch = BatchBuilder::new(Codec::None);
        batch.push(&NewRecord {
            value: Some(value.as_bytes()),
            ..NewRecord::default()
        });
        let request = AppendAtRequest {
            topic_id,
            offset,
            batch: batch.build().into(),
            ..AppendAtRequest::default()
        };
        assert_eq!(
            client
                .call(None, &request)
                .unwrap()
                .read()
                .unwrap()
                .error_code,
            code.code(),
            "{value}"
        );
    }
    assert_eq!(
        good(broker.core, &["topic", "consume", "t"], b"").out,
        "a\nb\n"
    );
    // Only a service speaks for other users.
    let reply = client
        .call(None, &AuthorizeSubjectsRequest::default())
        .unwrap();
    assert_eq!(
        reply.read().unwrap().error_code,
        ErrorCode::ClusterAuthorizationFailed.code()
    );
}
