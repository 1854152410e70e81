//! Values keep their types from a schema to a schema, and their forms in JSON.

use streambus_schemas::{Format, Framed, Schema, SchemaId};

use crate::{Output, Record, Task, TaskConfig, TypedRow, compile};

const MONEY: &str = r#"{"type":"bytes","logicalType":"decimal","precision":38,"scale":18}"#;
const AVRO_ROW: &str = r#"{"px":1234.123456789012345678,"day":19783,"ms":1709289000123,"us":1709289000123456,"tod":3600000,"raw":"ÿ","l":[7]}"#;
const PROTO_ROW: &str = r#"{"a":"2024-03-01T10:30:00Z","b":"2024-03-01T10:30:00.000000001Z","px":{"value":"1.50"},"day":{"year":2024,"month":3,"day":1},"raw":"/w==","m":{"3":0.1},"w":0,"d":"1.500s","n":0}"#;

pub(super) fn logical(name: &str) -> String {
    let base = if matches!(name, "date" | "time-millis") {
        "int"
    } else {
        "long"
    };
    format!(r#"{{"type":"{base}","logicalType":"{name}"}}"#)
}

pub(super) fn avro(fields: &[(&str, &str)]) -> Schema {
    let fields: Vec<_> = fields
        .iter()
        .map(|(name, kind)| format!(r#"{{"name":"{name}","type":{kind}}}"#))
        .collect();
    let text = format!(
        r#"{{"type":"record","name":"R","fields":[{}]}}"#,
        fields.join(",")
    );
    Schema::parse(Format::Avro, &text, &[]).unwrap()
}

fn proto(fields: &str) -> Schema {
    let files = [
        "protobuf/timestamp",
        "protobuf/wrappers",
        "protobuf/duration",
        "type/date",
        "type/decimal",
    ];
    let imports = files
        .map(|it| format!("import \"google/{it}.proto\";"))
        .concat();
    Schema::parse(
        Format::Protobuf,
        &format!("syntax = \"proto3\"; package google; {imports} message R {{ {fields} }}"),
        &[],
    )
    .unwrap()
}

fn sources() -> [(Schema, &'static str); 2] {
    let list = format!(r#"{{"type":"array","items":{}}}"#, logical("date"));
    let fields = "protobuf.Timestamp a = 1; protobuf.Timestamp b = 2; type.Decimal px = 3; \
        type.Date day = 4; bytes raw = 5; map<int32, float> m = 6; protobuf.Int64Value w = 7; \
        protobuf.Duration d = 8; int64 n = 9; optional bool absent = 10;";
    [
        (
            avro(&[
                ("px", MONEY),
                ("day", &logical("date")),
                ("ms", &logical("timestamp-millis")),
                ("us", &logical("timestamp-micros")),
                ("tod", &logical("time-millis")),
                ("raw", "\"bytes\""),
                ("l", &list),
            ]),
            AVRO_ROW,
        ),
        (proto(fields), PROTO_ROW),
    ]
}

/// The one row of a query as JSON, after it went through the sink's schema. Or why it did not.
pub(super) fn row(
    version: u32,
    list: &str,
    (schema, json): &(Schema, &str),
    sink: Option<&Schema>,
) -> String {
    let config = TaskConfig {
        stage: 0,
        partition: 0,
        partitions: 1,
        shuffle_partitions: 1,
        state_bytes_max: 0,
    };
    let mut task = Task::new(
        &super::planned(&format!("SELECT {list} FROM t"), version),
        config,
    );
    let mut out = Output::default();
    task.add_schema(SchemaId::Number(1), Ok(schema.clone()));
    if sink.is_some() {
        task.write_typed_rows();
    }
    let bytes = schema.encode_framed(1, &[], json).unwrap();
    task.process(
        &Record {
            value: Some(&bytes),
            ..Record::default()
        },
        0,
        &mut out,
    )
    .unwrap();
    let value = out.get(0).unwrap().value.unwrap();
    let Some(sink) = sink else {
        return String::from_utf8(value.to_vec()).unwrap();
    };
    let decode = |bytes: Vec<u8>| {
        sink.decode_with_numbers(&Framed::split(&bytes, None).unwrap())
            .unwrap()
    };
    TypedRow(value)
        .encode(2, sink)
        .map_or_else(|why| why.to_string(), decode)
}

#[test]
fn a_record_keeps_its_json_and_survives_a_copy() {
    for source in sources() {
        for (version, sink) in [(1, None), (2, None), (2, Some(&source.0))] {
            assert_eq!(row(version, "*", &source, sink), source.1);
        }
    }
}

#[test]
fn expressions_see_the_types() {
    let [avro, proto] = &sources();
    for (source, expr, wanted) in [
        (
            avro,
            "[epoch(us + 5000 - us), epoch(ms + 5 - ms)]",
            "[0.005,0.005]",
        ),
        (
            avro,
            "[epoch_us(us - ms), epoch_ns(abs(ms - us))]",
            "[456,456000]",
        ),
        (avro, "extract(epoch FROM day + 1 - day)", "86400.0"),
        (
            avro,
            "[epoch_ms(us + 5000 - us), epoch_ms(ms + 5 - ms)]",
            "[5,5]",
        ),
        (
            avro,
            "[epoch_ms(us), epoch_ms(day)]",
            "[1709289000123,1709251200000]",
        ),
        (
            avro,
            "us - ms BETWEEN INTERVAL '456 us' AND INTERVAL '1 ms'",
            "true",
        ),
        (
            avro,
            "[try(make_timestamp(ms)), try(make_timestamp_ns(us))]",
            "[null,null]",
        ),
        (avro, "px * 3", "3702.370370367037037034"),
        (
            avro,
            "[ms + 1, us // 1000, ms - ms]",
            "[1709289000124,1709289000123,0]",
        ),
        (
            avro,
            "[day::DATE, l[1]::DATE]",
            r#"["2024-03-01","1970-01-08"]"#,
        ),
        (avro, "epoch_ms(ms)", r#""2024-03-01T10:30:00.123Z""#),
        (
            avro,
            "make_timestamp(us) = us AND us > ms AND us = 1709289000123456",
            "true",
        ),
        (
            avro,
            "day = '2024-03-01' AND tod = '01:00' AND hour(tod) = 1",
            "true",
        ),
        (avro, "to_base64(raw)", r#""/w==""#),
        (
            proto,
            "a < b AND greatest(a, b) = b AND day < a AND px > 1",
            "true",
        ),
        (
            proto,
            "[px * 2, px.value, day.year, length(raw)]",
            r#"[3.00,"1.50",2024,1]"#,
        ),
    ] {
        let found = row(2, &format!("{expr} AS x"), source, None);
        assert_eq!(found, format!(r#"{{"x":{wanted}}}"#), "{expr}");
    }
}

#[test]
fn a_sink_gets_the_exact_value_or_names_the_cast() {
    let [one, two] = &sources();
    let [micros, nanos, date, of_day] =
        ["timestamp-micros", "timestamp-nanos", "date", "time-micros"]
            .map(|it| avro(&[("x", &format!("[\"null\",{}]", logical(it)))]));
    let [money, bytes] = [MONEY, "\"bytes\""].map(|it| avro(&[("x", it)]));
    for (source, expr, sink, wanted) in [
        (one, "ms + 1", &micros, ":1709289000124000}"),
        (one, "ms * 1000", &micros, ":1709289000123000}"),
        (one, "1709289000123", &micros, "x::TIMESTAMP"),
        (one, "tod", &of_day, ":3600000000}"),
        (one, "ms + 2 - ms", &of_day, ":2000}"),
        (one, "ms + 2 - ms", &money, ":2.000000000000000000}"),
        (one, "ms + 2 - ms", &date, "CAST"),
        (one, "'101.25'", &money, ":101.250000000000000000}"),
        (one, "'n/a'", &money, "CAST"),
        (one, "px * 0.1", &money, "CAST"),
        (two, "px", &money, ":1.500000000000000000}"),
        (two, "day", &date, ":19783}"),
        (two, "b", &nanos, ":1709289000000000001}"),
        (two, "b", &micros, "date_trunc"),
        (two, "raw", &bytes, ":\"ÿ\"}"),
        (
            one,
            "us",
            &proto("protobuf.Timestamp x = 1;"),
            "10:30:00.123456Z\"}",
        ),
        (
            one,
            "px",
            &proto("type.Decimal x = 1;"),
            "\"1234.123456789012345678\"}}",
        ),
        (
            one,
            "l",
            &proto("repeated type.Date x = 1;"),
            "\"day\":8}]}",
        ),
    ] {
        let got = row(2, &format!("{expr} AS x"), source, Some(sink));
        assert!(got.contains(wanted), "{expr}: {got}");
    }
}

#[test]
fn a_renamed_field_goes_by_both_names() {
    let pairs = [
        (
            avro(&[("px", "\"int\"")]),
            avro(&[("price", r#""int","aliases":["px"]"#)]),
        ),
        (proto("int32 px = 1;"), proto("int32 price = 1;")),
    ];
    for (mut old, mut new) in pairs {
        old.learn_names(&new);
        new.learn_names(&old);
        for source in [(old, r#"{"px":5}"#), (new, r#"{"price":5}"#)] {
            for version in [1, 2] {
                assert_eq!(
                    row(version, "px + price AS x", &source, None),
                    r#"{"x":10}"#
                );
            }
            assert_eq!(row(2, "* EXCLUDE (px)", &source, None), "{}");
        }
    }
}

#[test]
fn a_sink_that_can_never_take_a_column_is_refused() {
    let sink = avro(&[("x", "\"long\""), ("y", r#""int","default":0"#)]);
    let [(source, _), _] = sources();
    for (list, wanted) in [
        ("ms AS x", "Ok"),
        ("unknown AS x", "Ok"),
        ("1 AS x, 2 AS z", "no field"),
        ("*", "no field"),
        ("1 AS y", "no default"),
        ("max(_timestamp) AS x", "epoch_ms"),
        ("l AS x", "an array"),
        ("ms > 1 AS x", "a boolean"),
    ] {
        let plan = compile(&format!("INSERT INTO out SELECT {list} FROM t")).unwrap();
        let verdict = format!(
            "{:?}",
            plan.check_sink(&sink, &[("t".to_owned(), source.clone())])
                .map_err(|error| error.to_string())
        );
        assert!(verdict.contains(wanted), "{list}: {verdict}");
    }
}

#[test]
fn equal_values_of_two_schemas_are_one_group_that_keeps_a_form() {
    let plan = compile("SELECT day, count(*) AS n FROM t GROUP BY day, raw, coalesce(ms - 123, a)")
        .unwrap();
    let mut local = crate::Local::new(&plan, &[], true, 1 << 20).unwrap();
    let mut out = Output::default();
    for (id, (schema, json)) in (1..).zip(sources()) {
        let bytes = schema.encode_framed(id, &[], json).unwrap();
        local.add_schema("t", SchemaId::Number(id), Ok(schema));
        local
            .process(
                "t",
                0,
                &Record {
                    value: Some(&bytes),
                    ..Record::default()
                },
                0,
                &mut out,
            )
            .unwrap();
    }
    local.finish(&mut out).unwrap();
    assert_eq!(
        super::texts(&out, crate::Destination::Sink),
        [r#"{"day":19783,"n":2}"#]
    );
}

#[test]
fn a_join_of_an_avro_time_with_a_number_names_the_cast() {
    let [(one, _), (two, _)] = sources();
    let schemas = [("a".to_owned(), one), ("p".to_owned(), two)];
    for (topic, on, wanted) in [
        (
            "plain",
            "a.day = b.n",
            "BIGINT to join its days, or to DATE",
        ),
        ("plain", "b.o.n = a.DAY - 1", "its days"),
        ("plain", "a.us = b.n * 1000", "its microseconds"),
        ("p", "a.us = b.n", "TIMESTAMP_NS"),
        ("p", "a.day = b._key", "its days"),
        ("a", "a.px = b.us", "its microseconds"),
        ("plain", "a.day::BIGINT = b.n AND a.day::DATE = b.d", "Ok"),
        ("plain", "a.ms = b.n AND a.day = b.d::DATE", "Ok"),
        ("p", "a.us = b.a AND a.day = b.day", "Ok"),
        ("a", "a.us = b.ms AND a.day = b.l[1]", "Ok"),
    ] {
        for left in ["a", "a ASOF JOIN c ON a.ms >= c.ms"] {
            let sql = format!("SELECT 1 FROM {left} ASOF JOIN {topic} b ON {on} AND a.ms >= b.ms");
            let verdict = format!(
                "{:?}",
                super::planned(&sql, 2)
                    .check_join_keys(&schemas)
                    .map_err(|error| error.to_string())
            );
            assert!(verdict.contains(wanted), "{sql}: {verdict}");
            assert_eq!(super::planned(&sql, 1).check_join_keys(&schemas), Ok(()));
        }
    }
}

#[test]
fn a_field_that_a_record_lacks_is_null_in_an_avro_sink() {
    let source = (proto("optional int32 x = 1;"), "{}");
    let [nullable, required] = [r#"["int","null"]"#, r#""int""#].map(|it| avro(&[("x", it)]));
    assert_eq!(row(2, "*", &source, Some(&nullable)), r#"{"x":null}"#);
    assert!(row(2, "*", &source, Some(&required)).contains("default"));
    assert!(nullable.encode_framed(1, &[], "{}").is_err());
}
