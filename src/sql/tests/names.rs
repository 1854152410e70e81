//! Names that differ in case stay apart, and a name that a source lacks is refused.

use streambus_schemas::{Format, Schema, SchemaId};

use super::{answer, planned, texts};
use crate::{Destination, Local, NameError, NameSurvey, Output, PLAN_VERSION, Record, compile};

const BOOK: [&str; 2] = [r#"{"b":25,"B":400}"#, r#"{"b":26,"B":100}"#];

#[test]
fn fields_that_differ_in_case_keep_their_values_through_a_subquery() {
    for columns in [
        "b + 0 AS b, B + 0 AS B",
        r#""b" + 0 AS "b", "B""#,
        "*, b + 0 AS b",
        "* REPLACE (b + 0 AS b)",
        "* EXCLUDE (B), B + 0 AS B",
        "*",
    ] {
        let ticks = format!("WITH ticks AS (SELECT {columns} FROM t)");
        let sum = format!(r#"{ticks} SELECT sum("b" * "B") AS x FROM ticks"#);
        assert_eq!(answer(&sum, &BOOK), r#"{"x":12600}"#, "{columns}");
        let all = answer(&format!("{ticks} SELECT * FROM ticks"), &BOOK[..1]);
        let all: serde_json::Value = serde_json::from_str(&all).unwrap();
        assert_eq!(all, serde_json::json!({"b": 25, "B": 400}), "{columns}");
    }
}

#[test]
fn each_clause_finds_the_field_of_its_own_spelling() {
    let sparse = [r#"{"b":1,"d":{"q":2}}"#];
    for (sql, values, wanted) in [
        (
            "SELECT b FROM t ORDER BY B",
            &BOOK[..],
            r#"{"b":26} {"b":25}"#,
        ),
        (
            "SELECT t.b FROM t ORDER BY B",
            &BOOK,
            r#"{"b":26} {"b":25}"#,
        ),
        (
            "SELECT b FROM (SELECT b, B FROM t) ORDER BY B",
            &BOOK,
            r#"{"b":26} {"b":25}"#,
        ),
        ("SELECT * EXCLUDE (b) FROM t LIMIT 1", &BOOK, r#"{"B":400}"#),
        (
            "SELECT * EXCLUDE (b) FROM (SELECT b, B FROM t) LIMIT 1",
            &BOOK,
            r#"{"B":400}"#,
        ),
        (
            "SELECT b, B, d.q, d.Q FROM t",
            &sparse,
            r#"{"b":1,"B":null,"q":2,"Q":null}"#,
        ),
        (
            r#"SELECT "B", d."Q" FROM t"#,
            &sparse,
            r#"{"B":null,"Q":null}"#,
        ),
        (r#"SELECT * EXCLUDE ("B", d) FROM t"#, &sparse, r#"{"b":1}"#),
        // One spelling without quotes still matches any case.
        (
            "SELECT B AS x, D.Q AS y FROM t",
            &sparse,
            r#"{"x":1,"y":2}"#,
        ),
        ("SELECT * EXCLUDE (D) FROM t", &sparse, r#"{"b":1}"#),
        (
            "SELECT sum(b) AS Total FROM t HAVING total > 0",
            &sparse,
            r#"{"Total":1}"#,
        ),
        (
            "SELECT TOTAL AS x FROM (SELECT b AS total FROM t)",
            &sparse,
            r#"{"x":1}"#,
        ),
    ] {
        assert_eq!(answer(sql, values), wanted, "{sql}");
    }
}

#[test]
fn a_name_that_may_mean_two_fields_is_refused() {
    for sql in [
        "SELECT B FROM (SELECT *, b + 0 AS b FROM t)",
        "SELECT B FROM (SELECT * EXCLUDE (b) FROM t)",
        "SELECT * EXCLUDE (B) FROM (SELECT *, 1 AS b FROM t)",
        "SELECT Px FROM (SELECT px, PX FROM t)",
    ] {
        let error = compile(sql).unwrap_err().to_string();
        assert!(error.contains("differs from it in case"), "{sql}: {error}");
    }
    planned("SELECT B FROM (SELECT *, b + 0 AS b FROM t)", 3);
    planned(
        "SELECT WINDOW_END FROM TUMBLE(t, ts, INTERVAL 1 SECOND) GROUP BY 1",
        PLAN_VERSION,
    );
}

fn verdict(sql: &str, values: &[&str], versions: &[Schema]) -> Result<bool, NameError> {
    let mut survey = NameSurvey::new(&planned(sql, PLAN_VERSION));
    survey.turn_to("t");
    for value in values {
        let record = Record {
            value: Some(value.as_bytes()),
            ..Record::default()
        };
        survey.look(&record).unwrap();
    }
    survey.declare(versions);
    survey.verdict()
}

#[test]
fn a_name_that_no_sampled_record_has_is_refused() {
    let values = [
        r#"{"card":1,"o":{"pin":2},"n":null,"b":1}"#,
        "no json",
        r#"{"rare":1,"B":2}"#,
    ];
    for (select, wanted) in [
        ("CARD, o.pin, rare FROM t", "Ok(true)"),
        ("* EXCLUDE (card) FROM t", "Ok(true)"),
        ("card + 1 AS more FROM t WHERE more > 1", "Ok(true)"),
        ("b, B FROM t", "Ok(true)"),
        ("n.x FROM t", "Ok(false)"),
        ("sum(crad) FROM t", "\"crad\""),
        ("o.pni FROM t", "\"o.pni\", choices: \"pin\""),
        ("* EXCLUDE (card_numbr) FROM t", "card_numbr"),
        ("o.* REPLACE (0 AS pni) FROM t", "o.pni"),
        (r#"* EXCLUDE ("CARD") FROM t"#, "CARD"),
        ("B FROM t", "Ambiguous"),
        (
            "crad, o.pni FROM t WITH (optional_fields = 'crad, o.pni')",
            "Ok(true)",
        ),
        (
            "* EXCLUDE (iban) FROM t WITH (optional_fields = '*')",
            "Ok(true)",
        ),
    ] {
        let found = format!("{:?}", verdict(&format!("SELECT {select}"), &values, &[]));
        assert!(found.contains(wanted), "{select}: {found}");
    }
}

#[test]
fn names_in_lists_keys_and_choices_are_checked() {
    let record = Record {
        key: Some(br#"{"acct":1}"#),
        value: Some(br#"{"fills":[{"qty":1},{"card":2}],"a":{"x":1},"n":null,"tags":{}}"#),
        ..Record::default()
    };
    let items = "FROM t, UNNEST(fills) AS u(fill)";
    let either = "FROM (SELECT coalesce(a, a) AS r FROM t)";
    for (list, from, wanted) in [
        ("fill.* EXCLUDE (card), fill.qty", items, "Ok(true)"),
        ("fill.* EXCLUDE (crd)", items, "\"fills.crd\""),
        ("sum(fill.qtty)", items, "\"fills.qtty\""),
        ("fills[1].qty, _key.acct", "FROM t", "Ok(true)"),
        ("fills[1].qtty", "FROM t", "\"fills.qtty\""),
        ("fills.qty", "FROM t", "\"fills.qty\""),
        ("_key.acc", "FROM t", "\"_key.acc\""),
        ("r.* EXCLUDE (y)", either, "\"a.y\""),
        ("tags['a']", "FROM t", "Ok(false)"),
        (
            "_key.acc, fills[1].fee",
            "FROM t WITH (optional_fields = '_key.acc, fills.fee')",
            "Ok(true)",
        ),
    ] {
        let mut survey = NameSurvey::new(&compile(&format!("SELECT {list} {from}")).unwrap());
        survey.turn_to("t");
        survey.look(&record).unwrap();
        let found = format!("{:?}", survey.verdict());
        assert!(found.contains(wanted), "{list}: {found}");
    }
    let computed = "SELECT o.* EXCLUDE (card) FROM (SELECT doc::JSON AS o FROM t)";
    assert!(compile(computed).is_err());
    planned(computed, 3);
    compile(&format!("{computed} WITH (optional_fields = 'card')")).unwrap();
}

#[test]
fn one_side_of_a_union_of_stars_is_enough() {
    let stars = "FROM (SELECT * FROM t UNION ALL SELECT * FROM u)";
    for (sql, is_right) in [
        (format!("SELECT x, y {stars}"), true),
        (format!("SELECT z {stars}"), false),
        ("SELECT x FROM t UNION ALL SELECT x FROM u".into(), false),
    ] {
        let mut survey = NameSurvey::new(&compile(&sql).unwrap());
        for (topic, value) in [("t", br#"{"x":1}"#), ("u", br#"{"y":1}"#)] {
            let record = Record {
                value: Some(value),
                ..Record::default()
            };
            survey.turn_to(topic);
            survey.look(&record).unwrap();
        }
        assert_eq!(survey.verdict().ok(), is_right.then_some(true), "{sql}");
    }
}

#[test]
fn a_schema_declares_nested_names_as_a_query_reads_them() {
    let protobuf = r#"syntax = "proto3"; message M { message Leg { optional int32 fee = 1; }
        string card_number = 1; Leg leg = 2; repeated Leg legs = 3; map<string, Leg> by = 4; }"#;
    let avro = r#"{"type":"record","name":"M","fields":[{"name":"card_number","type":"int"},
        {"name":"leg","type":["null",
            {"type":"record","name":"Leg","fields":[{"name":"fee","type":"int"}]}]},
        {"name":"legs","type":{"type":"array","items":"Leg"}},
        {"name":"by","type":{"type":"map","values":"Leg"}}]}"#;
    let json = r##"{"additionalProperties":false,"properties":{"card_number":{},
        "leg":{"oneOf":[{"type":"null"},{"$ref":"#/definitions/leg"}]},
        "legs":{"type":"array","items":{"$ref":"#/definitions/leg"}},
        "by":{"additionalProperties":{"$ref":"#/definitions/leg"}}},
        "definitions":{"leg":{"additionalProperties":false,"properties":{"fee":{}}}}}"##;
    for (format, text) in [
        (Format::Protobuf, protobuf),
        (Format::Avro, avro),
        (Format::Json, json),
    ] {
        let versions = [Schema::parse(format, text, &[]).unwrap()];
        for (list, wanted) in [
            ("card_number, leg.fee, legs[1].fee", Some(true)),
            ("t.by['a'].fee", Some(false)),
            ("* EXCLUDE (cardNumber)", None),
            ("leg.* EXCLUDE (fe)", None),
            ("legs[1].fe", None),
        ] {
            let found = verdict(&format!("SELECT {list} FROM t"), &[], &versions);
            assert_eq!(found.ok(), wanted, "{format} {list}");
        }
    }
}

#[test]
fn a_one_off_query_reports_what_its_sample_has_missed() {
    let values = [
        r#"{"b":1,"o":null}"#,
        r#"{"B":2,"o":{"q":1}}"#,
        r#"{"o":{"Q":1}}"#,
    ];
    for (list, wanted) in [
        ("b", "b has matched fields that differ in case"),
        ("o.q", "o.q has matched fields that differ in case"),
        ("o.x", "has had the field \"o.x\""),
        ("o.* EXCLUDE (x)", "hides nothing"),
        (r#""b", o."q""#, ""),
    ] {
        let plan = compile(&format!("SELECT {list} FROM t")).unwrap();
        let mut local = Local::new(&plan, &[], true, 1 << 20).unwrap();
        let mut out = Output::default();
        for value in values {
            let record = Record {
                value: Some(value.as_bytes()),
                ..Record::default()
            };
            local.process("t", 0, &record, 0, &mut out).unwrap();
            local.settle(&mut out).unwrap();
        }
        let found = local.wrong_names(&[]).concat();
        assert!(found.contains(wanted), "{list}: {found}");
        assert_eq!(found.is_empty(), wanted.is_empty(), "{list}: {found}");
    }
}

fn version(fields: &str) -> Schema {
    let text =
        format!(r#"{{"type":"record","name":"R","fields":[{{"name":"k","type":"int"}}{fields}]}}"#);
    Schema::parse(Format::Avro, &text, &[]).unwrap()
}

#[test]
fn without_records_only_a_schema_refuses_a_name() {
    let versions = [version(""), version(r#",{"name":"old","type":"int"}"#)];
    assert_eq!(verdict("SELECT k, old FROM t", &[], &versions), Ok(true));
    assert!(verdict("SELECT new FROM t", &[], &versions).is_err());
    assert_eq!(verdict("SELECT new FROM t", &[], &[]), Ok(false));
}

#[test]
fn a_field_that_a_record_lacks_has_the_default_of_its_schema() {
    let mut first = version("");
    let value = first.encode_framed(1, &[], r#"{"k":7}"#).unwrap();
    first.learn_defaults(&[
        version(r#",{"name":"lot","type":"int","default":100}"#),
        version(r#",{"name":"fee","type":"int","default":2}"#),
    ]);
    let plan = compile("SELECT *, k * lot + fee AS x, _key AS key FROM t").unwrap();
    let mut local = Local::new(&plan, &[], true, 1 << 20).unwrap();
    let mut out = Output::default();
    local.add_schema("t", SchemaId::Number(1), Ok(first));
    let record = Record {
        key: Some(&value),
        value: Some(&value),
        ..Record::default()
    };
    local.process("t", 0, &record, 0, &mut out).unwrap();
    local.settle(&mut out).unwrap();
    let wanted = r#"{"k":7,"lot":100,"x":702,"key":{"k":7}}"#;
    assert_eq!(texts(&out, Destination::Sink), [wanted]);
}

#[test]
fn plan_version_3_names_its_faults() {
    let with_default = [(
        "q".to_owned(),
        version(r#",{"name":"n","type":"int","default":1}"#),
    )];
    let sql = "INSERT INTO o SELECT q.b, q.B FROM t ASOF JOIN q ON t.ts >= q.ts";
    let faults = planned(sql, 3).faults(&planned(sql, 4), &with_default, &["q".to_owned()]);
    let wanted = ["by their arrival", "not the default", "for each other"];
    assert_eq!(faults.len(), wanted.len(), "{faults:?}");
    assert!(
        faults.iter().zip(wanted).all(|it| it.0.contains(it.1)),
        "{faults:?}"
    );
}
