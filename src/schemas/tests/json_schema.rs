//! JSON Schema. The `jsonschema` crate is the independent judge.

use serde_json::{Value, json};

use super::{
    Dice, assert_balanced, assert_refused, assert_stable, assert_verdicts, dependency, parsed,
    seeds, verdict,
};
use crate::Format::Json;
use crate::{Level, Policy, Schema};

#[test]
fn the_text_keeps_order_and_digits() {
    let schema = parsed(
        Json,
        r#"{ "title": "x", "minimum": 1.50, "maximum": 1e3, "title": "Order" }"#,
    );
    assert_eq!(
        schema.text(),
        r#"{"title":"Order","minimum":1.50,"maximum":1E+3}"#
    );
    assert_eq!(
        schema.normalized(),
        r#"{"maximum":1E+3,"minimum":1.50,"title":"Order"}"#
    );
    assert_eq!(schema.record_name(), Some("Order"));
}

#[test]
fn a_huge_exponent_keeps_its_value() {
    for (number, printed) in [
        ("99e2147483647", "9.9E+2147483648"),
        ("0.01e-2147483648", "1E-2147483650"),
        ("1e3000000000", "1E+3000000000"),
        ("25e-9223372036854775808", "25e-9223372036854775808"),
        ("25e99999999999999999999", "25e99999999999999999999"),
    ] {
        let schema = parsed(Json, &format!(r#"{{"minimum":{number}}}"#));
        assert_eq!(schema.text(), format!(r#"{{"minimum":{printed}}}"#));
        assert_stable(&schema);
    }
}

#[test]
fn a_ref_finds_only_the_schema_and_its_references() {
    let parts = [
        dependency(
            "leaf.json",
            r##"{"definitions":{"a/b":{"type":"null"},"c":{"$id":"#c","type":"null"}}}"##,
        ),
        dependency(
            "https://example.invalid/v1/item.json",
            r#"{"$ref":"leaf.json#/definitions/a~1b"}"#,
        ),
    ];
    for uri in [
        "leaf.json#c",
        "item.json",
        "../v1/item.json",
        "/v1/item.json#",
    ] {
        let text = json!({"$id": "https://example.invalid/v1/order.json", "items": {"$ref": uri}})
            .to_string();
        let schema = Schema::parse(Json, &text, &parts).unwrap();
        assert!(schema.validate(&[], b"[null]").is_ok() && schema.validate(&[], b"[1]").is_err());
        assert_refused(Json, &text, "nothing is fetched");
    }
}

#[test]
fn invalid_schemas_are_refused_with_the_place() {
    for (text, words) in [
        (r#"{"items":{"type":"text"}}"#, "at #/items: `type` must be"),
        (
            r#"{"properties":{"a":5}}"#,
            "at #/properties/a: expected a schema",
        ),
        (r#"{"minLength":-1}"#, "`minLength` must be"),
        (r#"{"pattern":"("}"#, "not a regular expression"),
        (r##"{"anyOf":[{"$ref":"#"}]}"##, "endless loop"),
        ("{\n,}", "line 2, column 1"),
    ] {
        assert_refused(Json, text, words);
    }
}

#[test]
fn bad_data_is_refused_with_its_place() {
    let schema = parsed(
        Json,
        r#"{"required":["n"],"additionalProperties":false,"properties":{"n":{"items":
        {"oneOf":[{"type":"null"},{"type":"string","pattern":"^\\d+$"}]}},"ahead":{"pattern":"(?=a)"}}}"#,
    );
    for (json, wanted) in [
        ("{}", "the required property `n` is missing"),
        (r#"{"m":1}"#, "the schema has no property `m`"),
        (
            r#"{"n":["1","٣"]}"#,
            "at /n/1: \"٣\" does not match `^\\d+$`",
        ),
        (
            r#"{"n":[1]}"#,
            "at /n/0: 1 fits 0 of the 2 branches of `oneOf`",
        ),
        (
            r#"{"ahead":"a"}"#,
            "at /ahead: the pattern `(?=a)` cannot be matched",
        ),
        (
            "{} x",
            "not JSON: expected the end of the text at line 1, column 4",
        ),
    ] {
        let error = schema
            .validate(&[], json.as_bytes())
            .unwrap_err()
            .to_string();
        assert!(error.starts_with(wanted), "{error}");
    }
}

#[test]
fn a_small_schema_cannot_ask_for_much_work_or_depth() {
    let chain = |links: usize, keyword: &str, last: Value| {
        let mut definitions = json!({links.to_string(): last});
        for link in 0..links {
            let next = json!({"$ref": format!("#/definitions/{}", link + 1)});
            definitions[link.to_string()] = json!({keyword: [next, next]});
        }
        parsed(
            Json,
            &json!({"$ref": "#/definitions/0", "definitions": definitions}).to_string(),
        )
    };
    let reason = |schema: &Schema| schema.validate(&[], b"1").unwrap_err().reason;
    assert!(reason(&chain(60, "allOf", json!({}))).contains("too much work"));
    assert!(reason(&chain(5_000, "anyOf", json!(false))).contains("too deeply"));
    let [old, new] = ["integer", "number"].map(|kind| chain(60, "allOf", json!({"type": kind})));
    assert_eq!(verdict(&new, &old), "");
    assert_eq!(verdict(&old, &new), "TYPE_NARROWED #/definitions/60");
    let pattern = parsed(Json, r#"{"pattern":"a"}"#);
    assert!(
        pattern.validate_briefly(&[], b"\"a\"").is_none(),
        "a core compiles nothing"
    );
    pattern.validate(&[], b"\"a\"").unwrap();
    assert!(pattern.validate_briefly(&[], b"\"a\"").is_some());
}

#[expect(clippy::too_many_lines, reason = "one table")]
#[test]
fn each_refusal_names_its_rule_and_path() {
    let quoted = |text: &str| {
        text.replace('\'', "\"").replace(
            "CLOSED",
            "\"type\":\"object\",\"additionalProperties\":false",
        )
    };
    assert_verdicts(
        Json,
        quoted,
        &[
            [
                "{'items':{'type':'integer'}}",
                "{'items':{'type':'number'}}",
                "",
                "TYPE_NARROWED #/items",
            ],
            ["{'type':'null'}", "{'type':'null','title':'x'}", "", ""],
            [
                "{}",
                "{'properties':{'n':{'type':'null'}}}",
                "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL #/properties/n",
                "",
            ],
            [
                "{CLOSED}",
                "{CLOSED,'properties':{'n':{}}}",
                "",
                "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL #/properties/n",
            ],
            [
                "{CLOSED}",
                "{'type':'object'}",
                "",
                "ADDITIONAL_PROPERTIES_REMOVED #/additionalProperties",
            ],
            [
                "{}",
                "{'required':['n']}",
                "REQUIRED_ATTRIBUTE_ADDED #/required",
                "",
            ],
            [
                "{}",
                "{'required':['n'],'properties':{'n':{'default':1}}}",
                "",
                "",
            ],
            [
                "{'maximum':1}",
                "{'exclusiveMaximum':1}",
                "MAXIMUM_DECREASED #",
                "",
            ],
            [
                "{'multipleOf':0.1}",
                "{'multipleOf':0.3}",
                "MULTIPLE_OF_CHANGED #",
                "",
            ],
            [
                "{'minLength':1}",
                "{'pattern':'a'}",
                "PATTERN_ADDED #",
                "MIN_LENGTH_INCREASED #",
            ],
            [
                "{'enum':[1,2]}",
                "{'const':1.0}",
                "ENUM_ARRAY_NARROWED #",
                "",
            ],
            [
                "{'type':'array'}",
                "{'anyOf':[{'type':'string'},{'type':'array'}]}",
                "",
                "TYPE_CHANGED #",
            ],
            [
                "{'oneOf':[{'type':'integer'}]}",
                "{'oneOf':[{'type':'integer'},{'type':'number'}]}",
                "ONE_OF_BRANCHES_OVERLAP #/oneOf/1",
                "SUM_TYPE_NARROWED #/oneOf",
            ],
            [
                "{'oneOf':[{CLOSED,'properties':{'a':{}}},{CLOSED,'properties':{'b':{}}}]}",
                "{'oneOf':[{CLOSED,'properties':{'a':{},'c':{}}},{CLOSED,'properties':{'b':{}}}]}",
                "",
                "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL #/oneOf/0/properties/c",
            ],
            [
                "{'not':{'type':'number'}}",
                "{'not':{'type':'integer'}}",
                "",
                "NOT_TYPE_EXTENDED #/not",
            ],
            [
                "{'dependencies':{'a':['b','c']}}",
                "{'dependencies':{'a':['b']}}",
                "",
                "DEPENDENCY_ARRAY_EXTENDED #",
            ],
            [
                "{'items':{'$ref':'#'},'maxItems':2}",
                "{'items':{'$ref':'#'},'maxItems':3}",
                "",
                "MAX_ITEMS_DECREASED #",
            ],
        ],
    );
    let old = parsed(Json, "{}");
    let new = parsed(Json, &quoted("{'properties':{'n':{'type':'null'}}}"));
    assert_eq!(
        new.incompatibilities(&old, Level::Full, Policy::Lenient),
        []
    );
}

/// A random schema. `noise` changes a few choices of `dice`, so that two schemas are similar.
/// `may_recurse` says whether a property or an item lies between it and the root.
fn schema(mut dice: Dice, noise: &mut Dice, depth: usize, may_recurse: bool) -> Value {
    let mut out = json!({});
    for _ in 0..=dice.below(3) {
        let own = Dice(dice.next());
        let dice = &mut if noise.one_in(9) {
            Dice(noise.next())
        } else {
            own
        };
        let count = if noise.one_in(6) {
            noise.below(3)
        } else {
            dice.clone().below(3)
        };
        let mut sub = |dice: &mut Dice, is_part: bool| {
            schema(Dice(dice.next()), noise, depth + 1, may_recurse || is_part)
        };
        let types = [
            "null", "object", "array", "string", "integer", "number", "boolean",
        ];
        let (keyword, value) = match dice.below(if depth < 2 { 24 } else { 11 }) {
            0 | 1 => ("type", json!(dice.pick(&types))),
            2 => (
                "type",
                json!([dice.pick(&types[..3]), dice.pick(&types[3..])]),
            ),
            3 => (
                dice.pick(&["minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum"]),
                json!(count),
            ),
            4 => (
                dice.pick(&[
                    "minLength",
                    "maxLength",
                    "minItems",
                    "maxItems",
                    "minProperties",
                    "maxProperties",
                ]),
                json!(count),
            ),
            5 => ("enum", json!(&[json!(1), json!("a"), json!({})][..=count])),
            6 => ("required", json!(&["a", "b"][..count])),
            7 => dice.pick(&[
                ("pattern", json!("^a")),
                ("uniqueItems", json!(true)),
                ("multipleOf", json!(count + 1)),
            ]),
            8 => (
                dice.pick(&[
                    "additionalProperties",
                    "unevaluatedProperties",
                    "unevaluatedItems",
                ]),
                json!(false),
            ),
            9 if may_recurse => ("$ref", json!("#")),
            9 | 10 => ("dependentRequired", json!({"a": &["b", "ab"][..count]})),
            11..=13 => (
                "properties",
                json!({"a": sub(dice, true), dice.pick(&["b", "ab"]): sub(dice, true)}),
            ),
            14 => (
                "patternProperties",
                json!({dice.pick(&["^a", "b$"]): sub(dice, true)}),
            ),
            15 | 16 => (
                dice.pick(&["additionalProperties", "items", "contains", "propertyNames"]),
                sub(dice, true),
            ),
            17 => (
                "prefixItems",
                (0..=count).map(|_| sub(dice, true)).collect(),
            ),
            18 => ("not", sub(dice, false)),
            19 => ("dependentSchemas", json!({"a": sub(dice, false)})),
            20 => {
                out["if"] = sub(dice, false);
                (dice.pick(&["then", "else"]), sub(dice, false))
            }
            _ => (
                dice.pick(&["allOf", "anyOf", "oneOf"]),
                (0..=count).map(|_| sub(dice, false)).collect(),
            ),
        };
        out[keyword] = value;
    }
    out
}

fn datum(dice: &mut Dice, depth: usize) -> Value {
    match dice.below(if depth < 3 { 4 } else { 2 }) {
        0 => json!(dice.pick(&[-1, 0, 1, 2, 3, 6])),
        1 => dice.pick(&[
            json!(null),
            json!(true),
            json!(0.5),
            json!(1.5),
            json!(""),
            json!("a"),
            json!("bé"),
            json!("abc"),
        ]),
        2 => (0..dice.below(4)).map(|_| datum(dice, depth + 1)).collect(),
        _ => (0..dice.below(4))
            .map(|_| (dice.pick(&["a", "b", "ab", "c"]), datum(dice, depth + 1)))
            .collect(),
    }
}

#[test]
fn data_of_a_compatible_schema_is_read() {
    // Also proves that our validator agrees with the judge.
    let mut compatible = 0;
    let mut all = 0;
    for seed in seeds(1_500) {
        let dice = &mut Dice(seed);
        let [written, read] = [(); 2].map(|()| {
            let mut root = schema(Dice(!seed), dice, 0, false);
            root["$schema"] = json!("https://json-schema.org/draft/2020-12/schema");
            root
        });
        let [writer, reader] = [&written, &read].map(|one| parsed(Json, &one.to_string()));
        assert_stable(&writer);
        assert_eq!(
            verdict(&parsed(Json, writer.text()), &writer),
            "",
            "seed {seed}: {written}"
        );
        let is_compatible = verdict(&reader, &writer).is_empty();
        (compatible, all) = (
            compatible + u64::from(is_compatible && written != read),
            all + 1,
        );
        let judges =
            [&written, &read].map(|one| jsonschema::options().offline().build(one).unwrap());
        for _ in 0..60 {
            let value = datum(dice, 0);
            let is_written = judges[0].is_valid(&value);
            let ours = writer.validate(&[], value.to_string().as_bytes());
            assert_eq!(
                ours.is_ok(),
                is_written,
                "seed {seed}: {value} in {written}: {ours:?}"
            );
            let is_lost = is_compatible && is_written && !judges[1].is_valid(&value);
            assert!(!is_lost, "seed {seed}: {value} from {written} to {read}");
        }
    }
    assert_balanced(compatible, all);
}
