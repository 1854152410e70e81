//! Fuzz targets. `.ci/fuzz` runs them for minutes.

use serde_json::Value;
use streambus_shards::sim::explored;

use super::{assert_stable, parsed, verdict};
use crate::json::Json;
use crate::{Format, Schema};

const AVRO: &str = r#"{"type":"record","name":"R","namespace":"n","aliases":["Q"],"fields":[
{"name":"id","type":"long","default":1},{"name":"text","type":"string"},{"name":"real","type":"double","default":1.5},
{"name":"list","type":{"type":"array","items":"int"}},{"name":"map","type":{"type":"map","values":"boolean"}},
{"name":"kind","type":{"type":"enum","name":"K","symbols":["A","B"],"default":"A"}},
{"name":"nulls","type":{"type":"array","items":"null"},"default":[null]},
{"name":"at","type":{"type":"long","logicalType":"timestamp-micros"},"default":7},
{"name":"sum","type":{"type":"fixed","name":"F","size":2,"logicalType":"decimal","precision":4,"scale":2},"default":"ab"},
{"name":"raw","type":"bytes","default":"\u00ff"},{"name":"next","type":["null","R","float"],"default":null}]}"#;
const PROTOBUF: &str = r#"syntax = "proto3"; package n; import "google/protobuf/timestamp.proto";
message R { sint64 id = 1; string text = 2; double real = 3; repeated int32 list = 4 [packed = true];
map<string, bool> map = 5; enum K { A = 0; B = 1; } K kind = 6; reserved 20 to 30;
oneof one { R next = 7; fixed32 other = 8; } bytes raw = 9; google.protobuf.Timestamp at = 10; }"#;
const JSON_SCHEMA: &str = r##"{"type":"object","required":["id"],"additionalProperties":false,"properties":{
"id":{"type":"integer","minimum":-9,"multipleOf":0.5},"text":{"pattern":"^a.{1,9}$","maxLength":9},
"real":{"oneOf":[{"exclusiveMaximum":1e3},{"const":null}]},"list":{"items":{"not":{"type":"string"}},"uniqueItems":true},
"map":{"patternProperties":{"k":true}},"kind":{"enum":["A","B"]},"next":{"$ref":"#"}}}"##;
/// It fits all three.
const MESSAGE: &str =
    r#"{"id":-5,"text":"a\u00fc\"","real":2.5e-3,"list":[1,300],"map":{"k":true},"kind":"B"}"#;

fn outcome<T>(result: Result<T, impl ToString>) -> String {
    result.err().map_or_default(|error| error.to_string())
}

/// What a schema encodes is valid, and decodes to JSON.
fn encode(schema: &Schema, message: &str) -> String {
    outcome(schema.encode(&[], message).map(|body| {
        assert_eq!(schema.validate(&[], &body), Ok(()));
        decode(schema, &body)
    }))
}

fn decode(schema: &Schema, body: &[u8]) -> String {
    let decoded = schema.decode(&[], body).map(|text| {
        serde_json::from_str::<serde::de::IgnoredAny>(&text).unwrap();
    });
    outcome(schema.validate(&[], body).and(decoded))
}

fn fuzz_schemas(format: Format, sample: &str) {
    let original = parsed(format, sample);
    let body = original.encode(&[], MESSAGE).unwrap();
    explored(&[sample], |text| {
        match Schema::parse(format, &String::from_utf8_lossy(text), &[]) {
            Err(error) => error.to_string(),
            Ok(schema) => {
                assert_stable(&schema);
                [
                    verdict(&schema, &original),
                    verdict(&original, &schema),
                    encode(&schema, MESSAGE),
                    decode(&schema, &body),
                ]
                .concat()
            }
        }
    });
}

fn fuzz_values(format: Format, text: &str, next: &str) {
    let schema = parsed(format, text);
    let nested = MESSAGE.replacen('{', &format!(r#"{{"next":{next},"#), 1);
    let bodies = [MESSAGE, &nested].map(|message| schema.encode(&[], message).unwrap());
    explored(
        &[&bodies[0], &bodies[1], nested.as_bytes()],
        |bytes| match str::from_utf8(bytes) {
            Ok(message) if message.starts_with('{') => encode(&schema, message),
            _ => decode(&schema, bytes),
        },
    );
}

#[test]
fn any_bytes_as_an_avro_schema() {
    fuzz_schemas(Format::Avro, AVRO);
}

#[test]
fn any_bytes_as_a_json_schema() {
    fuzz_schemas(Format::Json, JSON_SCHEMA);
}

#[test]
fn any_bytes_as_an_avro_value() {
    fuzz_values(Format::Avro, AVRO, &format!(r#"{{"n.R":{MESSAGE}}}"#));
}

#[test]
fn any_bytes_as_a_protobuf_value() {
    fuzz_values(
        Format::Protobuf,
        PROTOBUF,
        r#"{"other":7,"raw":"AP8=","at":"2031-02-03T04:05:06.007Z"}"#,
    );
}

#[test]
fn any_bytes_as_json_mean_what_another_parser_says() {
    let schema = parsed(Format::Json, JSON_SCHEMA);
    explored(
        &[MESSAGE, r#" [[], {"":null}, "\ud83d\ude00\n", -0.0E+1] "#],
        |bytes| {
            let text = String::from_utf8_lossy(bytes);
            let mut printed = String::new();
            let read = Json::of_data(&text).map(|json| json.print(&mut printed));
            match serde_json::from_str::<Value>(&text) {
                // Our limit of depth is lower.
                Ok(theirs) if text.matches(['[', '{']).count() < 32 => {
                    assert_eq!(
                        serde_json::from_str(&printed).ok(),
                        Some(theirs),
                        "{read:?}"
                    );
                }
                _ => assert!(
                    read.is_err() || serde_json::from_str::<serde::de::IgnoredAny>(&text).is_ok()
                ),
            }
            decode(&schema, bytes)
        },
    );
}

#[test]
fn a_fixed_default_of_another_length_is_never_written() {
    let schema = parsed(Format::Avro, &AVRO.replace(r#""size":2"#, r#""size":4"#));
    assert_eq!(schema.encode(&[], MESSAGE).unwrap_err().path, "/sum");
}
