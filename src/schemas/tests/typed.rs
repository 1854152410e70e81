//! Values that could be taken for others, and the decoders that keep types.

use super::{Dice, parsed, seeds};
use crate::Format::{Avro, Protobuf};
use crate::{Datum, Framed, Level, Policy, Schema};

const DECIMAL: &str = r#"{"type":"bytes","logicalType":"decimal","precision":18,"scale":2}"#;

const CONNECT_DECIMAL: &str = r#"{"type":"bytes","connect.parameters":{"scale":"2"},
    "connect.name":"org.apache.kafka.connect.data.Decimal"}"#;

#[test]
fn the_types_of_connectors_are_encoded_like_those_of_avro() {
    let decimal = parsed(Avro, CONNECT_DECIMAL);
    assert_eq!(decimal.encode(&[], "0.65").unwrap(), [2, 65]);
    let plain = decimal.without_connect_types();
    assert_eq!(plain.decode(&[], &[2, 65]).unwrap(), r#""A""#);
    let micros = r#"{"type":"long","connect.name":"io.debezium.time.MicroTimestamp"}"#;
    let micros = parsed(Avro, micros);
    let body = micros.encode(&[], r#""1970-01-01T00:00:01Z""#).unwrap();
    assert_eq!(micros.decode(&[], &body).unwrap(), "1000000");
}

#[test]
fn text_for_a_decimal_is_a_number_and_never_its_bytes() {
    let schemas = [DECIMAL, CONNECT_DECIMAL].map(|it| parsed(Avro, it));
    for (text, wanted) in [
        ("101.25", Some("101.25")),
        ("100", Some("100.00")),
        ("-1e2", Some("-100.00")),
        ("N/A", None),
        ("null", None),
        (r"\u0000\u0080", None),
        ("1,25", None),
        ("$5.00", None),
        ("0.001", None),
        ("", None),
    ] {
        for schema in &schemas {
            let body = schema.encode(&[], &format!("\"{text}\"")).ok();
            let found = body.map(|it| schema.decode(&[], &it).unwrap());
            assert_eq!(found.as_deref(), wanted, "{text}");
        }
    }
}

fn logical(base: &str, name: &str) -> String {
    format!(r#"{{"type":"{base}","logicalType":"{name}"}}"#)
}

#[test]
fn a_time_takes_iso_8601_if_its_unit_holds_that_exactly() {
    for (base, name, text, wanted) in [
        (
            "long",
            "timestamp-millis",
            "1970-01-01T01:00:01.5+01:00",
            Some("1500"),
        ),
        (
            "long",
            "timestamp-micros",
            "1970-01-01T00:00:01Z",
            Some("1000000"),
        ),
        (
            "long",
            "timestamp-millis",
            "1970-01-01T00:00:00.0005Z",
            None,
        ),
        ("long", "timestamp-millis", "1500", None),
        ("long", "timestamp-millis", "09:30", None),
        ("int", "date", "1970-01-03", Some("2")),
        ("int", "date", "1970-01-03T12:00:00Z", None),
        ("int", "time-millis", "00:01:00.250", Some("60250")),
        ("int", "time-millis", "09:30+02:00", None),
        ("long", "other", "1970-01-03", None),
    ] {
        let schema = parsed(Avro, &logical(base, name));
        let body = schema.encode(&[], &format!("\"{text}\"")).ok();
        let found = body.map(|it| schema.decode(&[], &it).unwrap());
        assert_eq!(found.as_deref(), wanted, "{name} {text}");
    }
}

#[test]
fn a_changed_scale_or_unit_is_compatible_only_by_the_lenient_policy() {
    let connect =
        |name: &str| format!(r#"{{"type":"long","connect.name":"io.debezium.time.{name}"}}"#);
    let millis = logical("long", "timestamp-millis");
    let scale = Some("DECIMAL_SCALE_CHANGED");
    let unit = Some("TIME_UNIT_CHANGED");
    for (old, new, wanted) in [
        (DECIMAL, &*DECIMAL.replace(":2", ":4"), scale),
        (
            DECIMAL,
            &format!(r#"["null",{}]"#, DECIMAL.replace(":2", ":0")),
            scale,
        ),
        (DECIMAL, &DECIMAL.replace("18", "20"), None),
        (DECIMAL, CONNECT_DECIMAL, None),
        ("\"string\"", DECIMAL, Some("DECIMAL_TYPE_CHANGED")),
        (CONNECT_DECIMAL, "\"string\"", Some("DECIMAL_TYPE_CHANGED")),
        (&millis, &logical("long", "timestamp-micros"), unit),
        (&logical("int", "date"), &millis, unit),
        (&connect("Timestamp"), &connect("MicroTimestamp"), unit),
        (&connect("Timestamp"), &millis, None),
        ("\"long\"", &millis, None),
    ] {
        let old = parsed(Avro, old);
        let new = parsed(Avro, new);
        let found = new.incompatibilities(&old, Level::Backward, Policy::Strict);
        assert_eq!(found.first().map(|it| it.rule), wanted, "{new:?}");
        assert!(found.iter().all(|it| it.message.contains("values change")));
        assert_eq!(
            new.incompatibilities(&old, Level::Backward, Policy::Lenient),
            []
        );
    }
}

#[test]
fn a_record_gets_the_defaults_of_the_fields_that_its_version_lacks() {
    let version = |top: &str, inner: &str| {
        let leg = format!(r#"{{"type":"record","name":"L","fields":[{inner}]}}"#);
        let fields = format!(r#"{{"name":"leg","type":{leg}}}{top}"#);
        parsed(
            Avro,
            &format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#),
        )
    };
    let latest = version(
        &format!(
            r#",{{"name":"fee","type":{DECIMAL},"default":"\u0019"}},
            {{"name":"note","type":["null","string"],"default":null}}"#
        ),
        r#"{"name":"ratio","type":"int","default":1}"#,
    );
    let earlier = version(
        r#",{"name":"fee","type":"int","default":9},{"name":"lot","type":"int","default":100}"#,
        "",
    );
    let mut first = version("", "");
    first.learn_defaults(&[latest, earlier]);
    let framed = Framed::split(&[0, 0, 0, 0, 1], None).unwrap();
    let record = first.read_with_defaults(&framed, &|_| true).unwrap();
    let [leg, fee] = record.members().unwrap() else {
        panic!("{record:?}");
    };
    assert_eq!(leg.value.members().unwrap()[0].value, Datum::Int(1));
    assert_eq!(fee.value, Datum::Decimal(25, 2));
    let dropped: Vec<_> = first
        .dropped_fields()
        .iter()
        .map(|it| (&*it.name, &it.value))
        .collect();
    assert_eq!(dropped, [("lot", &Datum::Int(100))]);
}

#[test]
fn a_descriptor_may_have_aliases_and_editions_are_refused() {
    let text =
        "syntax = \"proto3\"; message M { enum S { option allow_alias = true; A = 0; B = 0; } }";
    let descriptor = parsed(Protobuf, text).serialized().unwrap();
    assert_eq!(
        parsed(Protobuf, &descriptor).normalized(),
        parsed(Protobuf, text).normalized()
    );
    assert!(Schema::parse(Protobuf, "edition = \"2023\"; message M {}", &[]).is_err());
}

#[test]
fn a_message_behind_a_map_is_not_taken_for_its_neighbour() {
    let text = "syntax = \"proto3\"; message E { map<string, string> tags = 1; \
        message Buy { int32 n = 1; bool buys = 2; } message Sell { int32 n = 1; bool sells = 3; } }";
    let schema = parsed(Protobuf, text);
    let of_python = parsed(Protobuf, &schema.serialized().unwrap());
    for (schema, index, body, wanted) in [
        (&schema, 0, [8, 1], "buys"),
        (&schema, 1, [16, 1], "buys"),
        (&schema, 1, [24, 1], "sells"),
        (&schema, 1, [8, 1], "may mean"),
        (&schema, 2, [8, 1], "sells"),
        (&of_python, 1, [8, 1], "buys"),
    ] {
        assert_eq!(schema.validate(&[0, index], &body), Ok(()));
        let got = format!("{:?}", schema.decode(&[0, index], &body));
        assert!(got.contains(wanted), "{index} {body:?}: {got}");
    }
}

#[test]
fn any_bytes_that_are_read_with_types_are_valid_and_survive_a_copy() {
    let avro = format!(
        r#"{{"type":"record","name":"R","fields":[{{"name":"d","type":{DECIMAL}}},
        {{"name":"l","type":{{"type":"array","items":["null","boolean",{{"type":"int","logicalType":"date"}}]}}}}]}}"#
    );
    let proto = "syntax = \"proto3\"; message R { map<int32, bytes> m = 1; repeated \
        R l = 2; uint64 n = 3; }";
    for (schema, json) in [
        (parsed(Avro, &avro), r#"{"d":-1.5,"l":[null,true,9]}"#),
        (
            parsed(Protobuf, proto),
            r#"{"m":{"1":"AA=="},"l":[{"n":5}]}"#,
        ),
    ] {
        let mut read = 0;
        for seed in seeds(2_000) {
            let mut dice = Dice(seed);
            let mut bytes = schema.encode_framed(1, &[], json).unwrap();
            let at = 5 + dice.below(bytes.len() - 5);
            bytes[at] = dice.next().to_le_bytes()[0];
            let framed = Framed::split(&bytes, None).unwrap();
            assert_eq!(
                schema.read(&framed, &|_| false).is_ok(),
                schema.validate_framed(&framed).is_ok(),
                "seed {seed}"
            );
            if let Ok(datum) = schema.read(&framed, &|_| true) {
                let copy = schema.write(1, &[], &datum).unwrap();
                assert_eq!(
                    schema.read(&Framed::split(&copy, None).unwrap(), &|_| true),
                    Ok(datum),
                    "seed {seed}"
                );
                read += 1;
            }
        }
        assert!(read > 0);
    }
}

/// The JSON of a number that has this logical type, with ISO 8601 for its time.
fn as_iso(kind: &str, logical: &str, number: i64) -> String {
    let schema = parsed(
        Avro,
        &format!(r#"{{"type":"{kind}","logicalType":"{logical}"}}"#),
    );
    let value = schema.encode_framed(1, &[], &number.to_string()).unwrap();
    let framed = Framed::split(&value, None).unwrap();
    let json = schema.decode_with_iso_times(&framed).unwrap();
    assert_eq!(
        schema.encode_framed(1, &[], &json).unwrap(),
        value,
        "{json}"
    );
    json
}

#[test]
fn times_are_shown_in_iso_8601_where_that_holds_them() {
    for (kind, logical, number, expected) in [
        ("int", "date", 20_000, r#""2024-10-04""#),
        ("int", "date", -1, r#""1969-12-31""#),
        ("int", "date", 3_000_000, "3000000"),
        ("int", "date", -800_000, "-800000"),
        ("int", "time-millis", 34_200_250, r#""09:30:00.25""#),
        ("int", "time-millis", 86_400_000, "86400000"),
        ("long", "time-micros", -1, "-1"),
        (
            "long",
            "timestamp-millis",
            -1,
            r#""1969-12-31T23:59:59.999Z""#,
        ),
        (
            "long",
            "timestamp-millis",
            253_402_300_799_999,
            r#""9999-12-31T23:59:59.999Z""#,
        ),
        ("long", "timestamp-millis", i64::MAX, "9223372036854775807"),
        (
            "long",
            "timestamp-nanos",
            1,
            r#""1970-01-01T00:00:00.000000001Z""#,
        ),
        (
            "long",
            "local-timestamp-micros",
            1,
            r#""1970-01-01T00:00:00.000001""#,
        ),
        ("long", "unknown", 1, "1"),
    ] {
        assert_eq!(as_iso(kind, logical, number), expected, "{logical}");
    }
}

#[test]
fn each_time_in_iso_8601_encodes_to_its_number_again() {
    let kinds = [
        ("int", "date"),
        ("int", "time-millis"),
        ("long", "time-micros"),
        ("long", "timestamp-millis"),
        ("long", "timestamp-micros"),
        ("long", "timestamp-nanos"),
        ("long", "local-timestamp-millis"),
    ];
    for seed in seeds(2_000) {
        let mut dice = Dice(seed);
        let (kind, logical) = dice.pick(&kinds);
        let shift = if kind == "int" {
            32 + dice.below(32)
        } else {
            dice.below(64)
        };
        as_iso(kind, logical, dice.next().cast_signed() >> shift);
    }
}
