//! The fuzz target of the JSON reader. `.ci/fuzz` runs it for minutes.

use serde::de::IgnoredAny;
use streambus_shards::sim::explored;

use crate::values::{Value, json};

fn written(value: &Value<'_>) -> serde_json::Value {
    let mut out = Vec::new();
    json::write(value, &mut out);
    serde_json::from_slice(&out).unwrap()
}

#[test]
fn any_bytes_as_json_mean_what_another_parser_says() {
    let samples = [
        r#"{"a":-5,"b\t":"\u00fc\"\ud83d\ude00","c":{"d":[true, null]},"e":2.5e-3}"#,
        r#" [[], {"":false}, "x\\", 170141183460469231731687303715884105727] "#,
    ];
    explored(&samples, |bytes| {
        let text = String::from_utf8_lossy(bytes);
        let is_json = serde_json::from_str::<IgnoredAny>(&text).is_ok();
        if json::parse_checked(&text).is_err() {
            assert!(!is_json || text.matches(['[', '{']).count() > 100);
            return String::new();
        }
        assert!(is_json);
        let mut parts = Vec::new();
        let _ = json::members(&text, |_, part| parts.push(part));
        let _ = json::items(&text, |_, part| parts.push(part));
        for part in parts {
            let ours = json::parse(part);
            // The other parser rounds fractions in its own way, and reads -0 as one.
            match serde_json::from_str::<serde_json::Value>(part) {
                Ok(theirs) if !theirs.is_f64() && part != "-0" => {
                    assert_eq!(written(&ours), theirs);
                }
                _ => json::write(&ours, &mut Vec::new()),
            }
        }
        text.into_owned()
    });
}
