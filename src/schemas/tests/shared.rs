//! What all formats share: identity, framing, references and limits.

use serde_json::json;

use super::{Dice, assert_refused, parsed, seeds};
use crate::json::{Decimal, Json};
use crate::{
    Format, Framed, Guid, Level, Policy, Reference, Schema, SchemaError, SchemaId, TEXT_BYTES_MAX,
    dependencies,
};

fn reference(name: &str) -> Reference {
    Reference {
        name: name.to_owned(),
        subject: name.to_owned(),
        version: 1,
    }
}

#[test]
fn a_guid_is_the_md5_of_text_references_and_metadata() {
    let plain = Guid::of("abc", &[], None, None);
    assert_eq!(plain.to_string(), "90015098-3cd2-4fb0-d696-3f7d28e17f72");
    assert_eq!(plain.to_string().to_uppercase().parse(), Ok(plain));
    assert!("900150983cd24fb0d6963f7d28e17f72".parse::<Guid>().is_err());
    assert_eq!(
        Guid::of("a", &[reference("b")], None, None),
        Guid::of("abb\0\0\0\x01", &[], None, None)
    );
    assert_eq!(
        Guid::of("a", &[], Some(&json!({"properties": {"b": "c"}})), None),
        plain
    );
    let rules = json!({"domainRules": [{"name": "r"}]});
    assert_ne!(Guid::of("abc", &[], None, Some(&rules)), plain);
}

#[test]
fn the_id_is_read_from_the_prefix_or_the_header() {
    let schema = parsed(
        Format::Protobuf,
        "message A {} message B { message C { optional int32 n = 1; } }",
    );
    let indexes = schema.message_indexes("C").unwrap();
    let value = schema.encode_framed(258, &indexes, r#"{"n":5}"#).unwrap();
    assert_eq!(value, [0, 0, 0, 1, 2, 4, 2, 0, 8, 5]);
    assert_eq!(
        schema.encode_framed(1, &[0], "{}").unwrap(),
        [0, 0, 0, 0, 1, 0]
    );
    let framed = Framed::split(&value, None).unwrap();
    assert_eq!(framed.id, SchemaId::Number(258));
    assert_eq!(schema.decode_framed(&framed).unwrap(), r#"{"n":5}"#);

    let header = [&[1][..], &[7; 16], &[4, 2, 0]].concat();
    let framed = Framed::split(&[8, 5], Some(&header)).unwrap();
    assert_eq!(framed.id, SchemaId::Guid(Guid([7; 16])));
    assert_eq!(schema.decode_framed(&framed).unwrap(), r#"{"n":5}"#);
    for bad in [&b""[..], b"\0\0\0\0", b"{\"a\":1}"] {
        assert!(Framed::split(bad, None).is_err());
    }
}

#[test]
fn dependencies_come_first_and_once_also_in_a_cycle() {
    let fetch = |one: &Reference| {
        let further = match one.name.as_str() {
            "left" | "right" => "base",
            _ => "left",
        };
        Ok::<_, SchemaError>((String::new(), vec![reference(further)]))
    };
    let found = dependencies(&[reference("left"), reference("right")], fetch).unwrap();
    let names: Vec<_> = found.iter().map(|one| one.name.as_str()).collect();
    assert_eq!(names, ["base", "left", "right"]);
    let endless = |one: &Reference| Ok((String::new(), vec![reference(&format!("{}x", one.name))]));
    assert!(matches!(
        dependencies(&[reference("a")], endless),
        Err(SchemaError::TooLarge(_))
    ));
}

#[test]
fn schemas_that_are_too_deep_or_too_large_are_refused() {
    let nested = |open: &str, inner: &str, close: &str, depth| {
        format!("{}{inner}{}", open.repeat(depth), close.repeat(depth))
    };
    let avro = |depth| nested(r#"{"type":"map","values":"#, "\"int\"", "}", depth);
    assert_refused(Format::Avro, &avro(20_000), "deeper");
    assert_refused(
        Format::Json,
        &nested("{\"items\":", "{}", "}", 20_000),
        "deeper",
    );
    assert_refused(
        Format::Protobuf,
        &nested("message A {", "", "}", 20_000),
        "deeper",
    );
    let option = format!("option (a) = {};", nested("{b:", "1", "}", 20_000));
    assert_refused(Format::Protobuf, &option, "deeper");
    for format in Format::ALL {
        let refused = Schema::parse(format, &" ".repeat(TEXT_BYTES_MAX + 1), &[]);
        assert!(matches!(refused, Err(SchemaError::TooLarge(_))));
        assert_refused(format, "", "");
    }
    // The deepest that pass must fit the stack of a thread.
    let json = |inner| nested("{\"items\":", inner, "}", 199);
    for (format, old, new) in [
        (Format::Avro, avro(199), avro(200)),
        (Format::Json, json("{}"), json("{\"type\":\"null\"}")),
    ] {
        let old = parsed(format, &old);
        let new = parsed(format, &new);
        assert!(!new.normalized().is_empty());
        assert_eq!(
            new.incompatibilities(&old, Level::Backward, Policy::Strict)[0].rule,
            "TOO_COMPLEX"
        );
    }
    parsed(Format::Protobuf, &nested("message A {", "", "}", 30));
}

const SAMPLES: [(Format, &str, &str); 3] = [
    (
        Format::Avro,
        r#"{"type":"record","name":"n.R","fields":[{"name":"a","type":["null","R"],"default":null},
        {"name":"b","type":{"type":"map","values":{"type":"enum","name":"E","symbols":["X"]}}},
        {"name":"c","type":{"type":"bytes","logicalType":"decimal","precision":5,"scale":1}}]}"#,
        r#"{"a":{"b":{},"c":0},"b":{"é":"X"},"c":-1.5}"#,
    ),
    (
        Format::Json,
        r##"{"$id":"http://a/b","properties":{"a":{"$ref":"#/definitions/d"},"b":{"pattern":"^\\w[é]"}},
        "definitions":{"d":{"oneOf":[{"multipleOf":0.5,"type":"number"},{"enum":[[1e3]]}]}}}"##,
        r#"{"a":1.5,"b":"a\u00e9\ud83d\ude00"}"#,
    ),
    (
        Format::Protobuf,
        "syntax = \"proto2\"; package p; /* é */ message M { reserved 7 to 9; map<string, M> a = 1 [(x) = {y: [1]}];
        oneof o { sint32 b = 2; group G = 3 { required string c = 4 [default = \"\\n\"]; } } }",
        r#"{"a":{"k":{"b":-1}},"g":{"c":"é"}}"#,
    ),
];

#[test]
fn files_with_a_bom_and_crlf_are_the_same_schema() {
    for (format, text, _) in SAMPLES {
        let saved = format!("\u{feff}{}\r\n", text.replace('\n', "\r\n"));
        assert_eq!(parsed(format, &saved).text(), parsed(format, text).text());
    }
}

#[test]
fn another_format_is_incompatible_unless_the_level_is_none() {
    let old = parsed(Format::Avro, "\"int\"");
    let new = parsed(Format::Json, "{}");
    for level in Level::ALL {
        let found = new.incompatibilities(&old, level, Policy::Strict);
        assert_eq!(found.len(), usize::from(level != Level::None));
    }
}

fn mutated(dice: &mut Dice, bytes: &[u8]) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    for _ in 0..=dice.below(2) {
        let at = dice.below(bytes.len());
        let from = dice.below(bytes.len());
        match dice.below(4) {
            0 => bytes[at] = dice.next().to_le_bytes()[0],
            1 => bytes[at] = bytes[from],
            2 => bytes.insert(at, bytes[from]),
            _ => _ = bytes.remove(at),
        }
    }
    bytes
}

#[test]
fn no_bytes_make_a_parser_or_a_codec_panic() {
    use base64::Engine;
    let base64 = base64::engine::general_purpose::STANDARD;
    for (format, text, json) in SAMPLES {
        let schema = parsed(format, text);
        let body = schema.encode(&[], json).unwrap();
        let descriptor = schema.serialized().map(|text| base64.decode(text).unwrap());
        for seed in seeds(600) {
            let dice = &mut Dice(seed);
            let text = String::from_utf8_lossy(&mutated(dice, text.as_bytes())).into_owned();
            let descriptor = descriptor
                .as_ref()
                .map(|bytes| base64.encode(mutated(dice, bytes)));
            for text in descriptor.into_iter().chain([text]) {
                if let Ok(changed) = Schema::parse(format, &text, &[]) {
                    super::assert_stable(&changed);
                    changed.incompatibilities(&schema, Level::Full, Policy::Strict);
                    _ = changed.decode(&[], &body);
                }
            }
            let body = mutated(dice, &body);
            assert!(
                schema.decode(&[], &body).is_err() || schema.validate(&[], &body).is_ok(),
                "seed {seed}"
            );
            let json = String::from_utf8_lossy(&mutated(dice, json.as_bytes())).into_owned();
            let theirs = serde_json::from_str::<serde_json::Value>(&json);
            let is_huge = theirs
                .as_ref()
                .is_err_and(|error| error.to_string().contains("out of range"));
            assert!(
                is_huge || Json::of_data(&json).is_ok() == theirs.is_ok(),
                "seed {seed}: {json}"
            );
            if let Ok(body) = schema.encode(&[], &json) {
                assert_eq!(schema.validate(&[], &body), Ok(()), "seed {seed}");
            }
        }
    }
}

#[test]
fn numbers_are_exact() {
    let rising = "-1e400 -2 -0.5 0 1e-400 0.1 0.25 1 9007199254740992 9007199254740993 1e400";
    let rising: Vec<_> = rising.split(' ').map(Decimal::of).collect();
    assert!(rising.is_sorted_by(|one, other| one < other));
    assert_eq!(Decimal::of("1.50e1"), Decimal::of("15"));
    for (number, step, wanted) in [
        ("0.3", "0.1", true),
        ("1e400", "8", true),
        ("10", "4", false),
        ("1", "10", false),
    ] {
        assert_eq!(
            Decimal::of(number).is_multiple_of(Decimal::of(step)),
            wanted,
            "{number}"
        );
    }
}

#[test]
fn a_small_message_is_not_decoded_into_a_huge_one() {
    let name = "n".repeat(250);
    let avro = format!(
        r#"{{"type":"array","items":{{"type":"record","name":"R","fields":[{{"name":"{}","type":"null"}}]}}}}"#,
        name.repeat(80)
    );
    let wide = format!("syntax = \"proto3\"; message M {{ repeated M m = 1; bool {name} = 2; }}");
    let narrow = wide.replace(&name, "b");
    let lists = format!("[{}0]", "[[[0]]],".repeat(400_000));
    for (format, text, body, words) in [
        // 2,048 items.
        (Format::Avro, &*avro, vec![0x80, 32, 0], "JSON exceeds"),
        (
            Format::Protobuf,
            &wide,
            [10, 0].repeat(140_000),
            "JSON exceeds",
        ),
        (
            Format::Protobuf,
            &narrow,
            [10, 2, 16, 1].repeat(250_000),
            "of memory",
        ),
        (Format::Json, "{}", lists.into_bytes(), "of memory"),
    ] {
        let decoded = super::parsed(format, text).decode(&[0], &body);
        let error = decoded.map(|json| json.len()).unwrap_err().to_string();
        assert!(error.contains(words), "{format}: {error}");
    }
    let quoted = format!("\"\\\"{}\"", "{".repeat(1 << 20));
    let decoded = super::parsed(Format::Json, "{}").decode(&[], quoted.as_bytes());
    assert_eq!(decoded.unwrap(), quoted);
}
