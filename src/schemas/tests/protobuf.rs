//! Protobuf.

use std::fmt::Write;

use serde_json::{Value, json};

use super::{
    Dice, assert_balanced, assert_refused, assert_stable, assert_verdicts, dependency, parsed,
    seeds, verdict,
};
use crate::Format::Protobuf;
use crate::Schema;

fn proto3(text: &str) -> String {
    format!("syntax = \"proto3\"; {text}")
}

const WRITTEN: &str = r#"syntax="proto3"; package shop; option java_package="x.y";
    import "confluent/meta.proto"; enum State { NEW=0; OLD=2 [deprecated=true]; LOST=1; }
    service Shop { rpc Put(stream Order) returns (Order); }
    message Order { message Line {} // gone
      oneof pay { string card=5; } reserved "old"; reserved 9, 20 to max;
      map<string,Line> lines=3; optional State state=1 [json_name="s", deprecated=true];
      int32 id=2 [(confluent.field_meta)={tags:["PII"] doc:"a \"b\""}]; }"#;

const PRINTED: &str = r#"syntax = "proto3";
package shop;

import "confluent/meta.proto";

option java_package = "x.y";

message Order {
  reserved "old";
  reserved 9, 20 to max;

  map<string, Line> lines = 3;
  optional State state = 1 [
    deprecated = true,
    json_name = "s"
  ];
  int32 id = 2 [(confluent.field_meta) = {
    tags: [
      "PII"
    ],
    doc: "a \"b\""
  }];

  oneof pay {
    string card = 5;
  }

  message Line {}
}
enum State {
  NEW = 0;
  OLD = 2 [deprecated = true];
  LOST = 1;
}

service Shop {
  rpc Put (stream Order) returns (Order);
}
"#;

#[test]
fn the_text_is_printed_in_sections() {
    let schema = parsed(Protobuf, WRITTEN);
    assert_eq!(schema.text(), PRINTED);
    assert_eq!(schema.record_name(), Some("shop.Order"));
    assert_stable(&schema);
    let normal = schema.normalized();
    let order = [
        "optional .shop.State state",
        "doc:",
        "tags:",
        "map<string, .shop.Order.Line>",
        "LOST",
        "OLD",
        "(stream .shop.Order)",
    ];
    assert!(
        order
            .map(|words| normal.find(words).expect(words))
            .is_sorted(),
        "{normal}"
    );
}

#[test]
fn a_descriptor_keeps_maps_and_custom_options() {
    let schema = parsed(Protobuf, WRITTEN);
    let again = parsed(Protobuf, &schema.serialized().unwrap());
    assert!(
        again.text().contains("option map_entry = true;"),
        "{}",
        again.text()
    );
    assert_eq!(again.normalized(), schema.normalized());
    assert_stable(&again);
    assert_eq!(verdict(&again, &schema) + &verdict(&schema, &again), "");
    let json = r#"{"lines":{"k":{}}}"#;
    assert_eq!(
        again.encode(&[], json).unwrap(),
        schema.encode(&[], json).unwrap()
    );
}

#[test]
fn imports_come_only_from_references_and_built_in_files() {
    let text =
        proto3("import \"a/item.proto\"; message Order { Item item = 1 [(undefined) = 1]; }");
    let item = |kind: &str| {
        [dependency(
            "a/item.proto",
            &proto3(&format!("message Item {{ {kind} n = 1; }}")),
        )]
    };
    let [old, new] =
        ["sint32", "float"].map(|kind| Schema::parse(Protobuf, &text, &item(kind)).unwrap());
    assert_eq!(verdict(&new, &old), "FIELD_SCALAR_KIND_CHANGED /Item/n");
    assert_refused(Protobuf, &text, "`a/item.proto` is not built in");
    let cycle = [dependency("a/item.proto", "import \"a/item.proto\";")];
    assert!(
        Schema::parse(Protobuf, &text, &cycle)
            .unwrap_err()
            .to_string()
            .contains("imports itself")
    );
}

#[test]
fn invalid_schemas_are_refused_with_the_reason() {
    for (text, words) in [
        ("\nmessage A { int32 n = x; }", "line 2, column 23"),
        ("message A { Lost n = 1; }", "Lost"),
        ("option (a) = { b: };", "not valid text format"),
        ("message A { bool n = 4; bool m = 4; }", "'4'"),
        ("message A { option map_entry = true; }", "must have a key"),
    ] {
        assert_refused(Protobuf, &proto3(text), words);
    }
    assert_refused(Protobuf, "nonsense", "neither Protobuf text nor");
}

#[test]
fn bad_data_is_refused_with_its_place() {
    let schema = parsed(
        Protobuf,
        "message A { optional A a = 1; optional string s = 2; repeated fixed32 f = 3; optional B b = 4; } message B { required bool id = 1; }",
    );
    for (bytes, wanted) in [
        (
            &[0x0a, 3, 0x12, 1, 0xff][..],
            "at /a/s: the string is not UTF-8",
        ),
        (
            &[0x10, 1],
            "at /s: the field has wire type 0, and its type needs 2",
        ),
        (
            &[0x1a, 3, 1, 2, 3],
            "at /f: the message ends too early: the value needs 4 bytes, and 3 are left",
        ),
        (&[0x22, 0], "at /b/id: the required field is missing"),
        (&[0], "0 is not a field number"),
    ] {
        assert_eq!(schema.validate(&[], bytes).unwrap_err().to_string(), wanted);
    }
    assert_eq!(schema.validate(&[], &[0x78, 1]), Ok(()), "an unknown field");
    assert!(
        schema
            .validate(&[], &[0x7b; 10_000])
            .unwrap_err()
            .reason
            .contains("deeper")
    );
    assert!(
        schema
            .validate(&[2], &[])
            .unwrap_err()
            .reason
            .contains("no message at")
    );
    assert!(schema.encode(&[1], "{}").is_err() && schema.encode(&[], r#"{"x":1}"#).is_err());
}

#[test]
fn an_any_cannot_hide_depth() {
    let text = "import \"google/protobuf/any.proto\"; message A { google.protobuf.Any a = 2; }";
    let schema = parsed(Protobuf, &proto3(text));
    let nested = |levels| {
        let url = b"\x0a\x27type.googleapis.com/google.protobuf.Any";
        let field = |inner: Vec<u8>| {
            let mut field = vec![0x12];
            prost::encode_length_delimiter(inner.len(), &mut field).unwrap();
            [field, inner].concat()
        };
        let innermost = b"\x0a\x15type.googleapis.com/A".to_vec();
        field((0..levels).fold(innermost, |inner, _| [&url[..], &field(inner)].concat()))
    };
    schema.decode(&[], &nested(3)).unwrap();
    assert!(
        schema
            .decode(&[], &nested(5_000))
            .unwrap_err()
            .reason
            .contains("deeper")
    );
}

#[test]
fn each_refusal_names_its_rule_and_path() {
    let both = |old, new, verdict| [old, new, verdict, verdict];
    assert_verdicts(
        Protobuf,
        |body| proto3(&format!("message A {{ {body} }}")),
        &[
            both("int64 n = 1;", "bool renamed = 1; bytes more = 2;", ""),
            both("map<int32, A> n = 1;", "map<int64, A> renamed = 1;", ""),
            both(
                "int64 n = 1;",
                "sint64 n = 1;",
                "FIELD_SCALAR_KIND_CHANGED /A/n",
            ),
            both("A n = 1;", "string n = 1;", "FIELD_KIND_CHANGED /A/n"),
            both(
                "A n = 1; message B {}",
                "B n = 1; message B {}",
                "FIELD_NAMED_TYPE_CHANGED /A/n",
            ),
            [
                "bool n = 1;",
                "repeated bool n = 1;",
                "",
                "FIELD_NUMERIC_LABEL_CHANGED /A/n",
            ],
            ["message B {}", "", "MESSAGE_REMOVED /A.B", ""],
            [
                "oneof o { A n = 1; A m = 2; }",
                "oneof o { A n = 1; }",
                "ONEOF_FIELD_REMOVED /A/m",
                "",
            ],
            [
                "A n = 1; A m = 2;",
                "oneof o { A n = 1; A m = 2; }",
                "MULTIPLE_FIELDS_MOVED_TO_ONEOF /A/o",
                "",
            ],
            [
                "oneof o { A n = 1; } A m = 2;",
                "oneof o { A n = 1; A m = 2; }",
                "FIELD_MOVED_TO_EXISTING_ONEOF /A/o",
                "ONEOF_FIELD_REMOVED /A/m",
            ],
        ],
    );
    assert_verdicts(
        Protobuf,
        str::to_owned,
        &[
            both("package a;", "package b;", "PACKAGE_CHANGED /package"),
            [
                "message A {}",
                "message A { required A n = 1; }",
                "REQUIRED_FIELD_ADDED /A/n",
                "REQUIRED_FIELD_REMOVED /A/n",
            ],
        ],
    );
}

/// A field: its message, its label or oneof, its type and its number.
type Row = (usize, &'static str, &'static str, usize);

fn row(dice: &mut Dice, message: usize, number: usize) -> Row {
    let kinds = [
        "int32", "uint64", "sint32", "sint64", "fixed32", "sfixed32", "double", "string", "M1",
    ];
    let kind = dice.pick(&kinds[..kinds.len() - message]);
    (
        message,
        dice.pick(&["optional", "optional", "repeated", "required", "x", "y"]),
        kind,
        number,
    )
}

fn text(rows: &[Row]) -> String {
    let mut text = String::new();
    for message in 0..2 {
        write!(text, "message M{message} {{").unwrap();
        for label in ["optional", "repeated", "required", "x", "y"] {
            let rows = rows.iter().filter(|row| (row.0, row.1) == (message, label));
            let fields: Vec<_> = rows
                .map(|(_, _, kind, number)| format!("{kind} f{number} = {number};"))
                .collect();
            if label.len() > 1 {
                text.extend(fields.iter().map(|field| format!("{label} {field}")));
            } else if !fields.is_empty() {
                write!(text, "oneof {label} {{ {} }}", fields.concat()).unwrap();
            }
        }
        text.push('}');
    }
    text
}

fn datum(dice: &mut Dice, rows: &[Row], message: usize) -> Value {
    let mut value = json!({});
    let mut used = Vec::new();
    for (_, label, kind, number) in rows.iter().filter(|row| row.0 == message) {
        if *label != "required" && (dice.one_in(4) || label.len() == 1 && used.contains(label)) {
            continue;
        }
        used.push(*label);
        let one = match *kind {
            "M1" => datum(dice, rows, 1),
            "string" => json!("é"),
            _ => json!(1 + dice.below(300)),
        };
        value[format!("f{number}")] = if *label == "repeated" {
            json!([one])
        } else {
            one
        };
    }
    value
}

/// Whether each value that was written has arrived, if the reader has its field.
fn has_arrived(written: &Value, read: &Value, rows: &[Row], message: usize) -> bool {
    let single = |value: &Value| value.get(0).unwrap_or(value).clone();
    let number = |value: &Value| value.as_f64().or_else(|| value.as_str()?.parse().ok());
    rows.iter().filter(|row| row.0 == message).all(|row| {
        let [sent, got] = [written, read].map(|value| single(&value[format!("f{}", row.3)]));
        match sent {
            Value::Null => true,
            Value::Object(_) => got.is_object() && has_arrived(&sent, &got, rows, 1),
            Value::Number(_) => number(&sent) == number(&got),
            _ => sent == got,
        }
    })
}

#[test]
fn data_of_a_compatible_schema_is_read() {
    let mut compatible = 0;
    let mut all = 0;
    for seed in seeds(1_500) {
        let dice = &mut Dice(seed);
        let mut written: Vec<_> = (0..8)
            .map(|place| row(dice, place / 4, 1 + place % 4))
            .collect();
        let mut read = written.clone();
        let place = dice.below(8);
        let other = row(dice, place / 4, 1 + place % 4);
        match dice.below(5) {
            0 => _ = read.remove(place),
            1 => _ = written.remove(place),
            2 => read[place].2 = other.2,
            _ => read[place].1 = other.1,
        }
        let [writer, reader] = [&written, &read].map(|rows| parsed(Protobuf, &text(rows)));
        all += 1;
        if written == read || !verdict(&reader, &writer).is_empty() {
            continue;
        }
        compatible += 1;
        for _ in 0..10 {
            let value = datum(dice, &written, 0);
            let got = reader.decode(&[], &writer.encode(&[], &value.to_string()).unwrap());
            let has_all =
                |got: &String| has_arrived(&value, &serde_json::from_str(got).unwrap(), &read, 0);
            assert!(
                got.as_ref().is_ok_and(has_all),
                "seed {seed}: {writer:?} {reader:?} {value} {got:?}"
            );
        }
    }
    assert_balanced(compatible, all);
}
