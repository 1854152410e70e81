//! Values that could be taken for others, and the decoders that keep types.

use super::{Dice, parsed, seeds};
use crate::Format::{Avro, Protobuf};
use crate::{Framed, Schema};

const DECIMAL: &str = r#"{"type":"bytes","logicalType":"decimal","precision":18,"scale":2}"#;

#[test]
fn a_quoted_number_is_never_taken_for_the_bytes_of_a_decimal() {
    let schema = parsed(Avro, DECIMAL);
    for (text, wanted) in [
        ("101.25", Some("101.25")),
        (r"\u0000\u0080", Some("1.28")),
        ("100", None),
        ("1,25", None),
        ("$5.00", None),
        ("0.001", None),
        ("", None),
    ] {
        let body = schema.encode(&[], &format!("\"{text}\"")).ok();
        assert_eq!(
            body.map(|it| schema.decode(&[], &it).unwrap()).as_deref(),
            wanted,
            "{text}"
        );
    }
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
            let (mut dice, mut bytes) = (Dice(seed), schema.encode_framed(1, &[], json).unwrap());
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
