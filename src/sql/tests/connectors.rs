//! The logical types of Kafka Connect and Debezium, in the format of each converter.

use streambus_schemas::{Format, Schema};

use super::typed::{avro, logical, row};
use super::{answer, planned};

/// A type, a number of it, and a condition that holds.
const NUMBERS: [(&str, i64, &str); 9] = [
    (
        "org.apache.kafka.connect.data.Date",
        19_783,
        "x = DATE '2024-03-01'",
    ),
    ("io.debezium.time.Date", 19_783, "x = DATE '2024-03-01'"),
    ("io.debezium.time.Time", 60_000, "x = '00:01'"),
    ("io.debezium.time.MicroTime", 60_000_000, "x = '00:01'"),
    ("io.debezium.time.NanoTime", 60_000_000_000, "x = '00:01'"),
    ("io.debezium.time.Timestamp", 2_000, "epoch(x) = 2"),
    ("io.debezium.time.MicroTimestamp", 2_000_000, "epoch(x) = 2"),
    (
        "io.debezium.time.NanoTimestamp",
        2_000_000_000,
        "epoch(x) = 2",
    ),
    (
        "io.debezium.time.MicroDuration",
        2_000_000,
        "x = INTERVAL 2 SECOND",
    ),
];

fn named(name: &str) -> Schema {
    avro(&[(
        "x",
        &format!(r#"["null",{{"type":"long","connect.name":"{name}"}}]"#),
    )])
}

fn enveloped(list: &str, field: &str, payload: &str) -> String {
    let record =
        format!(r#"{{"schema":{{"fields":[{{"field":"x",{field}}}]}},"payload":{payload}}}"#);
    answer(
        &format!("SELECT {list} FROM (SELECT payload.* FROM t)"),
        &[&record],
    )
}

#[test]
fn each_unit_is_read_and_its_number_stays() {
    for (name, number, test) in NUMBERS {
        let list = format!("{test} AS ok, *");
        let json = format!(r#"{{"x":{number}}}"#);
        let wanted = format!(r#"{{"ok":true,"x":{number}}}"#);
        let titled = format!(
            r#"{{"properties":{{"x":{{"oneOf":[{{"type":"null"}},{{"title":"{name}"}}]}}}}}}"#
        );
        for schema in [
            named(name),
            Schema::parse(Format::Json, &titled, &[]).unwrap(),
        ] {
            assert_eq!(row(3, &list, &(schema, &json), None), wanted, "{name}");
        }
        assert_eq!(
            enveloped(&list, &format!(r#""name":"{name}""#), &json),
            wanted
        );
    }
}

#[test]
fn decimals_are_exact() {
    let fixed = r#""name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"2"}"#;
    let variable = r#""name":"io.debezium.data.VariableScaleDecimal""#;
    let record = format!(
        r#"{{"type":"record",{variable},"fields":[{{"name":"scale","type":"int"}},{{"name":"value","type":"bytes"}}]}}"#
    );
    let source = (avro(&[("x", &record)]), r#"{"x":{"scale":2,"value":"09"}}"#);
    for found in [
        enveloped("x + 1 AS y", fixed, r#"{"x":"MDk="}"#),
        enveloped(
            "x[1] + 1 AS y",
            &format!(r#""items":{{{fixed}}}"#),
            r#"{"x":["MDk="]}"#,
        ),
        enveloped(
            "x + 1 AS y",
            variable,
            r#"{"x":{"scale":2,"value":"MDk="}}"#,
        ),
        row(3, "x + 1 AS y", &source, None),
    ] {
        assert_eq!(found, r#"{"y":124.45}"#);
    }
}

#[test]
fn a_sink_gets_its_own_unit_and_an_earlier_plan_names_its_fault() {
    let [old, new] = [2, 3].map(|it| planned("SELECT x FROM t", it));
    let micros = || named("io.debezium.time.MicroTimestamp");
    let sink = avro(&[("x", &logical("timestamp-millis"))]);
    for (version, plan, wanted) in [(2, &old, r#"{"x":5000}"#), (3, &new, r#"{"x":5}"#)] {
        assert_eq!(
            row(
                version,
                "x",
                &(plan.adopt(micros()), r#"{"x":5000}"#),
                Some(&sink)
            ),
            wanted
        );
    }
    assert!(old.faults(&new, &[("t".into(), micros())], &[])[0].contains("Debezium"));
    assert!(old.faults(&new, &[("t".into(), sink)], &[]).is_empty());
}

#[test]
fn a_key_has_its_types_too() {
    let mut cluster = super::cluster::Cluster::new("SELECT year(_key.payload.d) AS y FROM t");
    let key = r#"{"schema":{"fields":[{"field":"d","name":"io.debezium.time.Date"}]},"payload":{"d":20000}}"#;
    cluster.produce("t", 0, key, Some("{}"));
    assert_eq!(cluster.wait(0), [r#"{"y":2024}"#]);
}

#[test]
fn a_unit_that_plain_json_would_lose_is_refused() {
    for (select, kind, is_lost) in [
        ("* FROM t", "Date", true),
        ("* REPLACE (x::DATE AS x) FROM t", "Date", false),
        ("max(x) FROM t", "MicroTimestamp", true),
        ("x, count(*) FROM t GROUP BY x", "Date", true),
        ("count(x) FROM t", "Date", false),
        ("x::DATE FROM t", "Date", false),
        ("* FROM t", "Timestamp", false),
    ] {
        let plan = planned(&format!("INSERT INTO o SELECT {select}"), 3);
        let source = (
            "t".into(),
            plan.adopt(named(&format!("io.debezium.time.{kind}"))),
        );
        assert_eq!(plan.check_units(&[source]).is_err(), is_lost, "{select}");
    }
}

#[test]
fn a_lost_unit_is_found_in_a_nested_record_and_only_there() {
    let row = r#"{"type":"record","name":"Value","fields":[{"name":"id","type":"int"},
        {"name":"due","type":{"type":"int","connect.name":"io.debezium.time.Date"}}]}"#;
    let schema = super::typed::avro(&[("before", row), ("after", r#"["null","Value"]"#)]);
    for (select, is_lost) in [("after.id", false), ("after.due", true), ("after.*", true)] {
        let plan = planned(&format!("INSERT INTO o SELECT {select} FROM t"), 4);
        let checked = plan.check_units(&[("t".into(), schema.clone())]);
        assert_eq!(checked.is_err(), is_lost, "{select}");
    }
}
