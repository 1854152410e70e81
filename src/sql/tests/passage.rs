//! Keys, headers, message types and deletes reach the sink, and hidden fields do not.

use streambus_schemas::{Format, Framed, KEY_HEADER, Schema, SchemaId};

use super::cluster::Cluster;
use super::planned;
use crate::{Destination, Output, Record, Task, TaskConfig, TypedRow};

const LATEST: &str = "QUALIFY row_number() OVER (PARTITION BY _key ORDER BY _offset DESC) = 1";

/// The output of the last stage for one record. Its values are typed.
fn through(select: &str, schema: &Schema, record: &Record<'_>) -> Output {
    let plan = planned(&format!("INSERT INTO o SELECT {select}"), 3);
    let mut out = Output::default();
    for stage in 0..plan.stages().len() {
        let mut task = Task::new(
            &plan,
            TaskConfig {
                stage,
                partition: 0,
                partitions: 1,
                shuffle_partitions: 1,
                state_bytes_max: 1 << 20,
            },
        );
        task.add_schema(SchemaId::Number(1), Ok(schema.clone()));
        task.write_typed_rows();
        let input = std::mem::take(&mut out);
        let shuffled = input.iter().map(|it| Record {
            value: it.value,
            ..Record::default()
        });
        for record in shuffled.chain((stage == 0).then_some(*record)) {
            task.process(&record, 0, &mut out).unwrap();
        }
        task.flush(0, false, &mut out).unwrap();
    }
    assert_eq!(out.get(0).unwrap().to, Destination::Sink, "{select}");
    out
}

#[test]
fn a_key_keeps_its_bytes_and_the_header_that_names_its_schema() {
    let schema = super::typed::avro(&[("id", "\"long\"")]);
    let id = [0, 0, 0, 0, 1];
    let header = [(KEY_HEADER.as_bytes(), Some(&id[..]))];
    for select in [
        "* FROM t",
        "_key, v FROM t",
        "count(*) FROM t GROUP BY _key",
        "DISTINCT ON (v) _key, v FROM t",
        &format!("* FROM t {LATEST}"),
    ] {
        for (key, headers) in [(&[0, 0, 0, 0, 1, 14][..], &[][..]), (&[14], &header)] {
            let out = through(
                select,
                &schema,
                &Record {
                    key: Some(key),
                    value: Some(b"{}"),
                    headers,
                    ..Record::default()
                },
            );
            let row = out.get(0).unwrap();
            let found: Vec<_> = row
                .headers
                .iter()
                .map(|it| (it.0.as_bytes(), it.1.as_deref()))
                .collect();
            assert_eq!((row.key, &found[..]), (Some(key), headers), "{select}");
        }
    }
}

#[test]
fn a_sell_never_becomes_a_buy_unless_the_query_says_so() {
    let file = |names: &[&str]| {
        let messages: Vec<_> = names
            .iter()
            .map(|it| format!("message {it} {{ optional int32 q = 1; }}"))
            .collect();
        Schema::parse(Format::Protobuf, &messages.concat(), &[]).unwrap()
    };
    let both = &["Buy", "Sell"][..];
    let sell = file(both).encode_framed(1, &[1], r#"{"q":5}"#).unwrap();
    for (select, sink, wanted) in [
        ("* FROM t", both, Some("Sell")),
        ("_value FROM t", both, Some("Sell")),
        (
            "q FROM t WHERE _message_type = 'Sell'",
            &["Hold", "Buy", "Sell"],
            Some("Sell"),
        ),
        (&format!("* FROM t {LATEST}"), both, Some("Sell")),
        ("* FROM t", &["Trade"], Some("Trade")),
        ("* FROM t", &["Buy"], None),
        ("*, 'Buy' AS _message_type FROM t", both, Some("Buy")),
        ("*, 'Bye' AS _message_type FROM t", both, None),
    ] {
        let out = through(
            select,
            &file(both),
            &Record {
                value: Some(&sell),
                ..Record::default()
            },
        );
        let sink = file(sink);
        let bytes = TypedRow(out.get(0).unwrap().value.unwrap())
            .encode(2, &sink)
            .ok();
        let found = bytes.and_then(|it| sink.message_of(&Framed::split(&it, None).unwrap()));
        assert_eq!(found.as_deref(), wanted, "{select}");
    }
}

#[test]
fn a_tombstone_deletes_its_row_or_is_reported() {
    let by = |keys| format!("* FROM t {}", LATEST.replace("_key", keys));
    for (select, version, deletes) in [
        ("* EXCLUDE (v) FROM t WHERE v = 1", 3, true),
        ("_value FROM t WHERE v = 1", 3, true),
        (&by("_key"), 3, true),
        (&by("_key.a, _key.b"), 3, true),
        (&by("_key.a"), 3, false),
        (&by("v"), 3, false),
        ("v AS _key FROM t", 3, false),
        ("v FROM t WHERE _value LIKE '%v%'", 3, false),
        ("count(*) FROM t GROUP BY _key", 3, false),
        ("* FROM t", 2, false),
        (&by("_key"), 2, false),
    ] {
        let mut cluster =
            Cluster::with(&format!("INSERT INTO o SELECT {select}"), version, 1 << 20);
        for value in [Some(r#"{"v":1}"#), None] {
            for task in 0..cluster.tasks() {
                cluster.crash(task);
            }
            cluster.produce("t", 0, r#"{"a": 1, "b": 2}"#, value);
            cluster.settle();
        }
        assert_eq!(
            cluster.sink.get(1),
            deletes.then_some(&(cluster.sink[0].0.clone(), None)),
            "{select}"
        );
        assert_eq!(
            cluster.explain().contains("skipped 1 tombstone"),
            !deletes,
            "{select}"
        );
    }
    let mut routed = Cluster::new("INSERT INTO o SELECT * FROM t WHERE _key = 'a'");
    routed.produce("t", 0, "b", None);
    assert_eq!(routed.settle(), 0);
}

#[test]
fn a_hidden_name_that_no_record_has_is_reported() {
    for (list, warns) in [
        ("* EXCLUDE (CARD)", false),
        ("* EXCLUDE (cardno)", true),
        ("* REPLACE (0 AS cardno)", true),
        ("o.p.* EXCLUDE (pin)", false),
        ("DISTINCT ON (1 + 1) o.p.* EXCLUDE (card)", true),
    ] {
        let mut cluster = Cluster::new(&format!("SELECT {list} FROM t"));
        cluster.produce("t", 0, "", Some("{}"));
        cluster.produce("t", 1, "", Some(r#"{"card":null,"o":{"p":{"pin":1}}}"#));
        cluster.settle();
        assert_eq!(cluster.explain().contains("hides nothing"), warns, "{list}");
    }
}

#[test]
fn an_earlier_plan_names_only_the_faults_that_it_has() {
    for (select, wanted) in [
        ("count(*) FROM t GROUP BY k", &[][..]),
        ("count(*) FROM t GROUP BY _key", &["as text"]),
        ("*, _headers FROM t", &["header", "tombstones"]),
        (
            "lag(v) OVER (ORDER BY seq) FROM sink",
            &["interleave", "sequence"],
        ),
    ] {
        let [old, new] = [2, 3].map(|it| planned(&format!("INSERT INTO o SELECT {select}"), it));
        let faults = old.faults(&new, &[], &["sink".into()]);
        assert!(
            faults.len() == wanted.len() && faults.iter().zip(wanted).all(|it| it.0.contains(it.1)),
            "{faults:?}"
        );
    }
}
