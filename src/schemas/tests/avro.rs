//! Avro.

use serde_json::{Value, json};

use super::{
    Dice, assert_balanced, assert_refused, assert_stable, assert_verdicts, dependency, parsed,
    seeds, verdict,
};
use crate::Format::Avro;
use crate::Schema;

fn record(fields: &str) -> String {
    format!(r#"{{"type":"record","name":"Order","fields":[{fields}]}}"#)
}

#[test]
fn the_text_has_the_order_and_the_names_of_the_java_library() {
    let schema = parsed(
        Avro,
        r#"{"z":1.50,"b":1e10,"aliases":["shop.Old","x.Older"],"fields":[ // a comment
            {"k":true,"aliases":["was"],"order":"DESCENDING","default":"A","doc":"\u001f","name":"state",
             "type":{"default":"A","symbols":["A"],"name":"shop.State","type":"enum"}},
            {"name":"again","type":{"type":"shop.State"},"order":"ascending"},
            {"name":"bare","type":{"size":2,"type":"fixed","name":"Bare","namespace":""}}],
            "name":"shop.Order","type":"record"}"#,
    );
    let wanted = concat!(
        r#"{"type":"record","name":"Order","namespace":"shop","fields":[{"name":"state","type":"#,
        r#"{"type":"enum","name":"State","symbols":["A"],"default":"A"},"doc":"\u001F","default":"A","#,
        r#""order":"descending","aliases":["was"],"k":true},{"name":"again","type":"State"},"#,
        r#"{"name":"bare","type":{"type":"fixed","name":"Bare","namespace":"","size":2}}],"#,
        r#""z":1.5,"b":1.0E10,"aliases":["Old","x.Older"]}"#
    );
    assert_eq!(schema.text(), wanted);
    assert!(schema.normalized().contains(r#""b":1.0E10,"z":1.5"#));
    assert_eq!(schema.record_name(), Some("shop.Order"));
    assert_stable(&schema);
}

#[test]
fn a_referenced_type_is_printed_by_name_and_used_for_data() {
    let item = dependency("Item", r#"{"type":"fixed","name":"Item","size":1}"#);
    let text = record(r#"{"name":"item","type":"Item"}"#);
    let schema = Schema::parse(Avro, &text, &[item.clone(), item]).unwrap();
    assert_eq!(schema.text(), text);
    assert_eq!(schema.encode(&[], r#"{"item":"ÿ"}"#).unwrap(), [255]);
    assert_refused(Avro, &text, "`Item` is not defined");
}

#[test]
fn invalid_schemas_are_refused_with_the_reason() {
    for (fields, words) in [
        (
            r#"{"name":"n","type":"int"},{"name":"n","type":"int"}"#,
            "`n` is defined twice",
        ),
        (r#"{"name":"n","type":["int","int"]}"#, "`int` twice"),
        (r#"{"name":"n","type":[[]]}"#, "another union"),
        (r#"{"name":"n"}"#, "needs `type`"),
        (
            r#"{"name":"n","type":{"type":"enum","name":"Order","symbols":[]}}"#,
            "defined twice",
        ),
        (
            r#"{"name":"n","type":{"type":"enum","name":"E","symbols":["A"],"default":"B"}}"#,
            "not a symbol",
        ),
        (r#"{"name":"n","type":"Order","default":{}}"#, "deeper"),
    ] {
        assert_refused(Avro, &record(fields), words);
    }
    for fields in [
        r#"{"name":"1n","type":"int"}"#,
        r#"{"name":"n","type":"int","default":null}"#,
    ] {
        assert_refused(Avro, &record(fields), "n`");
        Schema::parse_stored(Avro, &record(fields), &[]).unwrap();
    }
}

#[test]
fn data_has_the_encoding_of_the_specification() {
    let decimal = r#"{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}"#;
    let rows: [(&str, &str, &[u8]); 10] = [
        (r#""long""#, "-65", &[0x81, 1]),
        (r#""float""#, "0.1", &[0xcd, 0xcc, 0xcc, 0x3d]),
        (
            r#""double""#,
            r#""-Infinity""#,
            &[0, 0, 0, 0, 0, 0, 0xf0, 0xff],
        ),
        (r#"["null","string"]"#, r#""é""#, &[2, 4, 0xc3, 0xa9]),
        (r#"["null","int","long"]"#, r#"{"long":1}"#, &[4, 2]),
        (
            r#"{"type":"array","items":"boolean"}"#,
            "[true,false]",
            &[4, 1, 0, 0],
        ),
        (
            r#"{"type":"map","values":"null"}"#,
            r#"{"k":null}"#,
            &[2, 2, b'k', 0],
        ),
        (decimal, "-0.05", &[2, 0xfb]),
        (decimal, "1.28", &[4, 0, 0x80]),
        (
            &record(r#"{"name":"z","type":"int"},{"name":"a","type":"int"}"#),
            r#"{"z":1,"a":2}"#,
            &[2, 4],
        ),
    ];
    for (text, json, bytes) in rows {
        let schema = parsed(Avro, text);
        assert_eq!(schema.encode(&[], json).unwrap(), bytes, "{text}");
        assert_eq!(schema.decode(&[], bytes).unwrap(), json);
    }
    let optional = parsed(Avro, r#"["null","int"]"#);
    assert_eq!(optional.encode(&[], r#"{"int":1}"#).unwrap(), [2, 2]);
    let sized_block =
        parsed(Avro, r#"{"type":"array","items":"int"}"#).decode(&[], &[3, 4, 2, 4, 0]);
    assert_eq!(sized_block.unwrap(), "[1,2]");
    assert!(parsed(Avro, decimal).encode(&[], "0.001").is_err());
}

#[test]
fn bad_data_is_refused_with_its_place() {
    let schema = parsed(
        Avro,
        &record(r#"{"name":"tags","type":{"type":"array","items":["null","string"]}}"#),
    );
    for (bytes, wanted) in [
        (
            &[2, 2, 2, 0xff, 0][..],
            "at /tags/0: the string is not UTF-8",
        ),
        (
            &[2, 4],
            "at /tags/0: index 2 is not among the 2 branches of the union",
        ),
        (&[2, 0], "at /tags: the message ends too early"),
        (&[0, 0], "1 bytes follow the end of the message"),
    ] {
        assert_eq!(schema.validate(&[], bytes).unwrap_err().to_string(), wanted);
    }
    for (json, wanted) in [
        (
            r#"{"tags":[null,5]}"#,
            "at /tags/1: expected null or a string, found 5",
        ),
        ("{}", "at /tags: the field is missing, and has no default"),
        (r#"{"tag":[]}"#, "at /tag: the schema has no such field"),
    ] {
        assert_eq!(schema.encode(&[], json).unwrap_err().to_string(), wanted);
    }
}

#[test]
fn small_data_cannot_ask_for_much_work_or_depth() {
    let nulls = parsed(Avro, r#"{"type":"array","items":"null"}"#);
    let billions = [0xfe, 0xff, 0xff, 0xff, 0x7f, 0];
    assert!(
        nulls
            .validate(&[], &billions)
            .unwrap_err()
            .reason
            .contains("too much work")
    );
    assert!(nulls.validate_briefly(&[], &billions).is_none());
    let list = parsed(Avro, &record(r#"{"name":"next","type":["null","Order"]}"#));
    assert!(
        list.validate(&[], &[2; 10_000])
            .unwrap_err()
            .reason
            .contains("deeper")
    );
}

#[test]
fn each_refusal_names_its_rule_and_path() {
    let field = |kind: &str| record(&format!(r#"{{"name":"n","type":{kind}}}"#));
    assert_verdicts(
        Avro,
        field,
        &[
            [r#""int""#, r#""double""#, "", "TYPE_MISMATCH /fields/n"],
            [
                r#""long""#,
                r#"["null","float"]"#,
                "",
                "TYPE_MISMATCH /fields/n",
            ],
            [
                r#"["null"]"#,
                r#"["null","Order"]"#,
                "",
                "MISSING_UNION_BRANCH /fields/n",
            ],
            [
                r#""int""#,
                r#""int"},{"name":"m","type":"int""#,
                "READER_FIELD_MISSING_DEFAULT_VALUE /fields/m",
                "",
            ],
            [
                r#"{"type":"map","values":"bytes"}"#,
                r#"{"type":"map","values":"int"}"#,
                "TYPE_MISMATCH /fields/n/values",
                "TYPE_MISMATCH /fields/n/values",
            ],
            [
                r#"{"type":"fixed","name":"a.F","size":1}"#,
                r#"{"type":"fixed","name":"b.F","size":2}"#,
                "FIXED_SIZE_MISMATCH /fields/n",
                "FIXED_SIZE_MISMATCH /fields/n",
            ],
            [
                r#"{"type":"fixed","name":"F","size":1}"#,
                r#"{"type":"fixed","name":"G","size":1,"aliases":["F"]}"#,
                "",
                "NAME_MISMATCH /fields/n",
            ],
            [
                r#"{"type":"enum","name":"E","symbols":["X","Y"]}"#,
                r#"{"type":"enum","name":"E","symbols":["Y"]}"#,
                "MISSING_ENUM_SYMBOLS /fields/n",
                "",
            ],
        ],
    );
}

/// A random type. `noise` changes a few choices of `dice`, so that two schemas are similar.
fn kind(mut dice: Dice, noise: &mut Dice, name: &str, in_union: bool) -> Value {
    if noise.one_in(30) {
        dice = Dice(noise.next());
    }
    let mut inner = |dice: &mut Dice, step: &str, in_union| {
        kind(Dice(dice.next()), noise, &format!("{name}{step}"), in_union)
    };
    match if name.len() > 3 {
        0
    } else {
        dice.below(if name.len() == 1 { 5 } else { 9 }) + usize::from(name.len() == 1)
    } {
        1 => json!({"type": "array", "items": inner(&mut dice, "i", false)}),
        2 if !in_union => json!([
            inner(&mut dice, "u", true),
            inner(&mut dice, "v", true),
            "null"
        ]),
        3..=5 => {
            let mut fields = Vec::new();
            for field in ["a", "b", "c"] {
                fields.push(json!({"name": field, "type": inner(&mut dice, field, false)}));
            }
            fields.retain(|_| !noise.one_in(30));
            if noise.one_in(4) {
                fields.insert(0, json!({"name": "d", "type": "long", "default": 1, "aliases": [noise.pick(&["x", "a"])]}));
            }
            json!({"type": "record", "name": name, "fields": fields})
        }
        6 => {
            let mut kind = json!({"type": "enum", "name": name, "symbols": &["X", "Y", "Z"][..=1 + usize::from(noise.one_in(6))]});
            if dice.one_in(2) {
                kind["default"] = json!("X");
            }
            kind
        }
        7 => json!({"type": "fixed", "name": name, "size": 1 + usize::from(noise.one_in(12))}),
        _ => json!(dice.pick(&[
            "int", "long", "float", "double", "string", "bytes", "boolean"
        ])),
    }
}

fn keyword(kind: &Value) -> &str {
    kind.as_str().or(kind["type"].as_str()).unwrap_or("union")
}

fn label(kind: &Value) -> &str {
    kind["name"].as_str().unwrap_or(keyword(kind))
}

fn list(value: &Value) -> &[Value] {
    value.as_array().unwrap()
}

/// A random value in Avro's own JSON.
fn datum(dice: &mut Dice, kind: &Value) -> Value {
    match keyword(kind) {
        "null" => Value::Null,
        "boolean" => json!(dice.one_in(2)),
        "int" => json!(dice.pick(&[0, -7, i32::MAX])),
        "long" => json!(dice.pick(&[3, i64::MIN])),
        "float" => json!(0.5),
        "double" => json!(dice.pick(&[0.25, 1e300])),
        "string" | "bytes" => json!(dice.pick(&["", "text"])),
        "fixed" => json!(if kind["size"] == 1 { "f" } else { "ff" }),
        "enum" => dice.pick(list(&kind["symbols"])),
        "array" => (0..dice.below(3))
            .map(|_| datum(dice, &kind["items"]))
            .collect(),
        "record" => list(&kind["fields"])
            .iter()
            .map(|one| (label(one), datum(dice, &one["type"])))
            .collect(),
        _ => {
            let branch = dice.pick(list(kind));
            json!({label(&branch): datum(dice, &branch)})
        }
    }
}

/// Reads one value as the specification's "Schema Resolution" says, sharing no code with the check.
fn resolved(value: &Value, writer: &Value, reader: &Value) -> Option<Value> {
    match (keyword(writer), keyword(reader)) {
        ("union", _) => {
            let branch = list(writer)
                .iter()
                .find(|one| value.get(label(one)).is_some())?;
            resolved(&value[label(branch)], branch, reader)
        }
        (_, "union") => list(reader)
            .iter()
            .find_map(|one| Some(json!({label(one): resolved(value, writer, one)?}))),
        _ if writer["name"] != reader["name"] => None,
        ("array", "array") => list(value)
            .iter()
            .map(|item| resolved(item, &writer["items"], &reader["items"]))
            .collect(),
        ("enum", "enum") if !list(&reader["symbols"]).contains(value) => {
            reader.get("default").cloned()
        }
        ("record", "record") => list(&reader["fields"])
            .iter()
            .map(|field| {
                let is_source = |one: &&Value| {
                    one["name"] == field["name"] || one["name"] == field["aliases"][0]
                };
                let value = match list(&writer["fields"]).iter().find(is_source) {
                    Some(source) => {
                        resolved(&value[label(source)], &source["type"], &field["type"])
                    }
                    None => field.get("default").cloned(),
                };
                Some((label(field), value?))
            })
            .collect(),
        ("int", "long")
        | ("int" | "long", "float")
        | ("int" | "long" | "float", "double")
        | ("string", "bytes")
        | ("bytes", "string") => Some(value.clone()),
        (written, read) => (written == read).then(|| value.clone()),
    }
}

#[test]
fn data_of_a_compatible_schema_is_read() {
    let mut compatible = 0;
    let mut all = 0;
    for seed in seeds(3_000) {
        let dice = &mut Dice(seed);
        let [written, read] = [(); 2].map(|()| kind(Dice(!seed), dice, "T", false));
        // A union may have got one type twice.
        let [Ok(writer), Ok(reader)] =
            [&written, &read].map(|one| Schema::parse(Avro, &one.to_string(), &[]))
        else {
            continue;
        };
        assert_stable(&writer);
        assert_eq!(verdict(&writer, &writer), "", "seed {seed}");
        all += 1;
        if written == read || !verdict(&reader, &writer).is_empty() {
            continue;
        }
        compatible += 1;
        for _ in 0..20 {
            let value = datum(dice, &written);
            let body = writer.encode(&[], &value.to_string()).unwrap();
            assert_eq!(
                writer
                    .encode(&[], &writer.decode(&[], &body).unwrap())
                    .unwrap(),
                body,
                "seed {seed}"
            );
            let value = resolved(&value, &written, &read)
                .map(|value| reader.encode(&[], &value.to_string()));
            assert!(
                matches!(value, Some(Ok(_))),
                "seed {seed}: {written} to {read}: {value:?}"
            );
        }
    }
    assert_balanced(compatible, all);
}
