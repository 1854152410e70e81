//! Topics that validate their records, and the commands that encode and decode them.

use std::net::SocketAddr;

use serde_json::{Value, json};
use streambus_harness::site::Site;
use streambus_harness::topics::create;
use streambus_proto::ids::{ProducerEpoch, ProducerId};
use streambus_proto::records::{BatchBuilder, Codec, NewRecord};

use crate::PROGRAM;
use crate::cli::{good, run};
use crate::process::{Broker, eventually};
use crate::records::{PRODUCE, ProduceAnswer, offset_of, send};
use crate::registry::exchange;
use crate::wire::Wire;

const NOT_LEADER_OR_FOLLOWER: i16 = 6;
const NOT_ENOUGH_REPLICAS: i16 = 19;
const INVALID_RECORD: i16 = 87;
const ORDER: &str = r#"{"type":"record","name":"shop.Order","fields":[{"name":"n","type":"int"}]}"#;

fn change(admin: SocketAddr, line: &str, body: &Value) -> Value {
    let mut answer = Value::Null;
    eventually(line, || {
        let status;
        (status, answer) = exchange(admin, line, "", body).expect("the node answers");
        assert!(status == 200 || status >= 500, "{line}: {answer}");
        status == 200
    });
    answer
}

/// Returns the prefix of the schema's messages.
fn register(broker: &Broker, subject: &str, format: &str, text: &str) -> Vec<u8> {
    let line = format!("POST /registry/subjects/{subject}/versions");
    let answer = change(
        broker.admin,
        &line,
        &json!({"schemaType": format, "schema": text}),
    );
    let id = i32::try_from(answer["id"].as_i64().unwrap()).unwrap();
    [&[0][..], &id.to_be_bytes()].concat()
}

fn batch(codec: Codec, values: &[Option<&[u8]>]) -> Vec<u8> {
    let mut builder = BatchBuilder::new(codec);
    for value in values {
        builder.push(&NewRecord {
            key: Some(b"plain"),
            value: *value,
            ..NewRecord::default()
        });
    }
    builder.build()
}

/// Sends a batch, again while the registry is not ready.
fn produced(wire: &mut Wire, topic: &str, codec: Codec, values: &[Option<&[u8]>]) -> ProduceAnswer {
    let mut answer = None;
    eventually("the broker has a verdict", || {
        answer
            .insert(send(wire, topic, &batch(codec, values), PRODUCE))
            .code
            != NOT_ENOUGH_REPLICAS
    });
    answer.unwrap()
}

#[test]
fn a_bad_record_is_refused_with_its_index_and_the_reason() {
    let site = Site::new(PROGRAM);
    let broker = site.start(0, "");
    let wire = &mut Wire::connect(broker.core);
    create(
        wire,
        "orders",
        &[
            ("value.schema.validation", "id"),
            ("cleanup.policy", "compact"),
        ],
    );
    let unknown: &[u8] = b"\0\0\0\0\x63";
    assert_eq!(
        produced(wire, "orders", Codec::None, &[Some(unknown)]).code,
        INVALID_RECORD
    );
    let prefix = register(&broker, "orders-value", "AVRO", ORDER);
    let sound = [&prefix[..], &[2]].concat();
    let cut = prefix;
    let foreign = register(&broker, "other-value", "AVRO", "\"int\"");
    let mixed: [Option<&[u8]>; 6] = [
        Some(&sound[..]),
        Some(b"text"),
        None,
        Some(unknown),
        Some(&foreign),
        Some(&cut),
    ];
    let reasons = [
        (1, "names no schema"),
        (3, "schema 99, which is not registered"),
        (4, "under the subject `orders-value`"),
        (5, "at /n: the message ends too early"),
    ];
    for (mode, count) in [("id", 3), ("payload", 4), ("off", 0)] {
        let setting = format!("value.schema.validation={mode}");
        good(
            broker.core,
            &["topic", "alter", "orders", "--set", &setting],
            b"",
        );
        assert!(
            good(broker.core, &["topic", "describe", "orders"], b"")
                .out
                .contains("value.schema.validation")
        );
        for codec in Codec::ALL {
            let before = offset_of(wire, "orders", -1);
            let answer = produced(wire, "orders", codec, &mixed);
            assert_eq!(
                answer.code,
                if count > 0 { INVALID_RECORD } else { 0 },
                "{answer:?}"
            );
            assert_eq!(answer.records.len(), count, "{answer:?}");
            for ((index, why), (place, words)) in answer.records.iter().zip(reasons) {
                assert!(*index == place && why.contains(words), "{answer:?}");
            }
            let many = produced(wire, "orders", codec, &vec![Some(&sound[..]); 20_000]);
            assert_eq!(
                (many.code, many.base_offset),
                (0, before + if count > 0 { 0 } else { 6 })
            );
        }
    }
    let refused = run(
        broker.core,
        &[
            "topic",
            "alter",
            "_schemas",
            "--set",
            "key.schema.validation=id",
        ],
        b"",
    );
    assert!(
        refused.errors.contains("holds the schemas"),
        "{}",
        refused.errors
    );
}

#[test]
fn validation_follows_contexts_strategies_and_deletes() {
    let site = Site::new(PROGRAM);
    let broker = site.start(0, "");
    let wire = &mut Wire::connect(broker.core);
    let settings = [
        ("value.schema.validation", "payload"),
        ("value.subject.name.strategy", "topic-record"),
        ("schema.context", ".test"),
    ];
    create(wire, "lists", &settings);
    let text = r#"{"title":"List","items":{"type":"string","pattern":"^a"}}"#;
    let prefix = register(&broker, ":.test:lists-List", "JSON", text);
    // Too large for a core, so another thread checks it.
    let list = |last: &str| {
        [
            &prefix[..],
            format!("[{}{last}]", "\"a\",".repeat(50_000)).as_bytes(),
        ]
        .concat()
    };
    let sound = list("\"a\"");
    let bad = list("\"b\"");
    assert_eq!(produced(wire, "lists", Codec::Lz4, &[Some(&sound)]).code, 0);
    let answer = produced(wire, "lists", Codec::None, &[Some(&sound), Some(&bad)]);
    assert!(
        matches!(&answer.records[..], [(1, why)] if why.contains("at /50000")),
        "{answer:?}"
    );
    let garbage = produced(wire, "lists", Codec::None, &vec![Some(&b"x"[..]); 5_000]);
    assert_eq!((garbage.code, garbage.records.len()), (INVALID_RECORD, 100));
    change(
        broker.admin,
        "DELETE /registry/subjects/:.test:lists-List",
        &Value::Null,
    );
    assert_eq!(
        produced(wire, "lists", Codec::None, &[Some(&sound)]).code,
        INVALID_RECORD
    );
}

#[test]
fn without_a_registry_a_producer_retries_and_keeps_its_order() {
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(home.path(), &[]);
    let wire = &mut Wire::connect(broker.core);
    create(wire, "orders", &[("value.schema.validation", "id")]);
    let mut code = |sequence| {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.set_producer(ProducerId(7), ProducerEpoch(0), sequence);
        builder.push(&NewRecord::default());
        send(wire, "orders", &builder.build(), PRODUCE).code
    };
    assert_eq!(code(0), NOT_ENOUGH_REPLICAS);
    let off = "value.schema.validation=off";
    good(
        broker.core,
        &["topic", "alter", "orders", "--set", off],
        b"",
    );
    assert_eq!([code(1), code(0), code(1)], [NOT_LEADER_OR_FOLLOWER, 0, 0]);
}

#[test]
fn produce_encodes_json_and_consume_decodes_it() {
    let site = Site::new(PROGRAM);
    let broker = site.start(0, "");
    let wire = &mut Wire::connect(broker.core);
    let registry = format!("--registry=http://{}/registry", broker.admin);
    let proto = "syntax = \"proto3\"; message Other {} message Order { int32 n = 1; }";
    let object = r#"{"properties":{"n":{"type":"integer"}}}"#;
    register(&broker, "keys", "AVRO", "\"string\"");
    for (topic, text, more) in [
        ("avro", ORDER, "--encode"),
        ("json", object, "--subject=json-value"),
        ("protobuf", proto, "--message=Order"),
    ] {
        create(wire, topic, &[("value.schema.validation", "payload")]);
        register(
            &broker,
            &format!("{topic}-value"),
            &topic.to_uppercase(),
            text,
        );
        let produce = [
            "topic",
            "produce",
            topic,
            more,
            &registry,
            "--key-subject=keys",
            "-K",
            "=",
            "-Z",
        ];
        let input = "\u{feff}\"a\"={\"n\": 1}\r\n\"b\"=\n\n\"c\"={\"n\":[]}\n";
        let stopped = run(broker.core, &produce, input.as_bytes());
        assert!(
            stopped.errors.contains("the value of line 4 does not fit"),
            "{}",
            stopped.errors
        );
        let read = good(
            broker.core,
            &["topic", "consume", topic, "--decode", &registry, "-K", "="],
            b"",
        );
        assert_eq!(read.out, "\"a\"={\"n\":1}\n\"b\"=\n");
        let read = good(
            broker.core,
            &[
                "topic",
                "consume",
                topic,
                "--decode",
                &registry,
                "--format=json",
            ],
            b"",
        );
        let first: Value = read.out.lines().next().unwrap().parse().unwrap();
        assert_eq!(
            (&first["key"], &first["value"], &first["offset"]),
            (&json!("a"), &json!({"n": 1}), &json!(0))
        );
    }
    let refused = run(broker.core, &["topic", "produce", "avro"], b"text\n");
    assert!(
        refused.errors.contains("INVALID_RECORD (") && refused.errors.contains("needs --encode"),
        "{}",
        refused.errors
    );
    create(wire, "plain", &[]);
    good(broker.core, &["topic", "produce", "plain"], b"text\n");
    let read = good(
        broker.core,
        &["topic", "consume", "plain", "--decode", &registry],
        b"",
    );
    assert!(
        read.out == "text\n" && read.errors.contains("offset 0 of"),
        "{}",
        read.errors
    );
}

#[test]
fn produce_and_consume_use_the_context_of_the_topic() {
    let site = Site::new(PROGRAM);
    let broker = site.start(0, "");
    let registry = format!("--registry=http://{}/registry", broker.admin);
    let record = |field: &str| {
        format!(r#"{{"type":"record","name":"R","fields":[{{"name":"{field}","type":"long"}}]}}"#)
    };
    let other = register(&broker, "t-value", "AVRO", &record("other"));
    let own = register(&broker, ":.c:t-value", "AVRO", &record("price"));
    assert_eq!(own, other, "both have one id");
    let settings = [("schema.context", ".c"), ("value.schema.validation", "id")];
    create(&mut Wire::connect(broker.core), "t", &settings);
    let line = "{\"price\":7}\n";
    let produce = ["topic", "produce", "t", "--encode", &registry];
    good(broker.core, &produce, line.as_bytes());
    let read = good(broker.core, &["topic", "consume", "t", &registry], b"");
    assert_eq!(read.out, line);
}
