//! A name means one field, also if only later records or another subject show that.

use serde_json::json;
use streambus_harness::site::Site;

use super::{
    PROGRAM, await_rows, await_why, committed, create, described, prepared, produce, refused, words,
};
use crate::cli::{client, good};

#[test]
fn a_misspelt_nested_mask_pauses_a_query_when_its_object_appears() {
    let site = Site::new(PROGRAM);
    let broker = prepared(&site, "");
    let masked = |name| format!("INSERT INTO out SELECT before.* EXCLUDE ({name}) FROM t");
    produce(&broker, [json!({"before": null})]);
    create(&broker, &masked("crd"), &[]);
    await_rows(&broker, "out", &json!([{}]));
    // The doubt outlasts the task.
    words(&broker, "query pause q");
    words(&broker, "query resume q");
    produce(&broker, [json!({"before": {"id": 1, "card": "4111"}})]);
    await_why(&broker, "it would publish what it should hide");
    assert!(!words(&broker, "topic consume out --isolation=uncommitted").contains("4111"));
    let replace = ["query", "replace", "q", "--sql", &masked("card")];
    good(broker.core, &replace, b"");
    words(&broker, "query resume q");
    await_rows(&broker, "out", &json!([{"id": 1}, {}]));
}

#[test]
fn a_query_remembers_its_names_and_pauses_at_a_second_spelling() {
    let site = Site::new(PROGRAM);
    let broker = prepared(&site, "");
    let bids = |name| format!("INSERT INTO out SELECT {name} AS bid FROM t");
    create(&broker, &bids("b"), &[]);
    produce(&broker, [json!({"b": 1})]);
    await_rows(&broker, "out", &json!([{"bid": 1}]));
    words(&broker, "query pause q");
    words(&broker, "topic trim t --before 1 --yes");
    words(&broker, "query resume q");
    produce(&broker, [json!({"other": 2})]);
    await_rows(&broker, "out", &json!([{"bid": 1}, {"bid": null}]));

    produce(&broker, [json!({"B": 500})]);
    await_why(&broker, "a name in double quotes");
    assert_eq!(described(&broker)["state"], "paused");
    assert_eq!(committed(&mut client(broker.core), "out").len(), 2);
    let quoted = bids(r#""b""#) + " WITH (optional_fields = 'b')";
    good(
        broker.core,
        &["query", "replace", "q", "--sql", &quoted],
        b"",
    );
    words(&broker, "query resume q");
    let rows = json!([{"bid": 1}, {"bid": null}, {"bid": null}]);
    await_rows(&broker, "out", &rows);
}

#[test]
fn a_query_pauses_if_its_partitions_have_two_spellings() {
    let site = Site::new(PROGRAM);
    let broker = prepared(&site, "");
    client(broker.core)
        .create_partitions("t", 2, &[], false)
        .unwrap();
    create(&broker, "INSERT INTO out SELECT b AS bid FROM t", &[]);
    let produce_to = |partition, value: &str| {
        let arguments = ["topic", "produce", "t", "--partition", partition];
        good(broker.core, &arguments, value.as_bytes());
    };
    produce_to("0", r#"{"B":500}"#);
    await_rows(&broker, "out", &json!([{"bid": 500}]));
    produce_to("1", r#"{"b":1}"#);
    await_why(&broker, "a name in double quotes");
}

#[test]
fn a_topic_without_a_subject_has_the_defaults_and_aliases_of_its_schema() {
    let site = Site::new(PROGRAM);
    let broker = prepared(&site, "");
    let registry = format!("--registry={}/registry", broker.admin);
    let register = |subject, fields: &str| {
        let text = format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#);
        let arguments = ["schema", "create", subject, &registry];
        good(broker.core, &arguments, text.as_bytes());
    };
    let first = r#"{"name":"card","type":"int"}"#;
    let later = |default| {
        let renamed = r#"{"name":"pan","aliases":["card"],"type":"int"}"#;
        format!(r#"{renamed},{{"name":"mult","type":"int","default":{default}}}"#)
    };
    register("unchanged-value", first);
    register("source-value", first);
    register("source-value", &later(100));
    good(broker.core, &["topic", "produce", "t"], b"\0\0\0\0\x01\x04");
    let select = ["sql", "--format=json", "SELECT * EXCLUDE (pan) FROM t"];
    assert_eq!(good(broker.core, &select, b"").out, "{\"mult\":100}\n");

    register("unchanged-value", &later(7));
    let errors = refused(&broker, &select);
    assert!(
        errors.contains("register the right ones as t-value"),
        "{errors}"
    );
    register("t-value", &later(7));
    assert_eq!(good(broker.core, &select, b"").out, "{\"mult\":7}\n");
}

#[test]
fn a_description_of_a_topic_is_whole_without_its_other_records() {
    let site = Site::new(PROGRAM);
    let broker = prepared(&site, "");
    good(
        broker.core,
        &["topic", "produce", "t"],
        b"{\"k\":1}\nno json",
    );
    let ran = good(broker.core, &["sql", "DESCRIBE t"], b"");
    assert!(ran.errors.contains("undecodable"), "{ran:?}");
    assert!(refused(&broker, &["sql", "SELECT k FROM t"]).contains("partial"));
}
