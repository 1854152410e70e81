//! Our readers of Java's formats beside Kafka's classes. A reader gives Java's result, or refuses.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use streambus_settings::java::{jaas_logins, properties};

use crate::kerberos::name_rules::NameRules;
use crate::principal_rules::PrincipalRules;

fn read(kind: &str, text: &str, name: &str) -> Option<Value> {
    Some(match kind {
        "properties" => {
            let pairs = properties(text).into_iter();
            let pairs = pairs.map(|it| Some((it.key.clone(), json!(it.value().ok()?))));
            let mut all: serde_json::Map<_, _> = pairs.collect::<Option<_>>()?;
            all.remove("");
            Value::Object(all)
        }
        "jaas" => json!(jaas_logins(text).ok()?.first()?.options),
        "subjects" => json!(PrincipalRules::parse(text).ok()?.apply(name)?),
        _ => json!(NameRules::parse(text).ok()?.apply(name, "HOME").ok()?),
    })
}

/// `tests/kerberos/run formats` has Java write the cases, and then runs this.
#[cfg_attr(feature = "java-cases", test)]
#[cfg_attr(
    not(feature = "java-cases"),
    expect(dead_code, reason = "it needs Java")
)]
fn each_reader_gives_javas_result_or_refuses() {
    let cases =
        std::fs::read_to_string(std::env::var("STREAMBUS_TEST_JAVA_CASES").unwrap()).unwrap();
    let (mut counts, mut wrong) = (BTreeMap::<String, (u32, u32)>::new(), Vec::new());
    for line in cases.lines() {
        let (kind, text, name, java): (String, String, String, Option<Value>) =
            serde_json::from_str(line).unwrap();
        let ours = read(&kind, &text, &name);
        let (taken_by_java, taken_by_both) = counts.entry(kind).or_default();
        *taken_by_java += u32::from(java.is_some());
        *taken_by_both += u32::from(java.is_some() && ours.is_some());
        wrong.extend(
            ours.filter(|it| Some(it) != java.as_ref())
                .map(|it| format!("{line} gives {it}")),
        );
    }
    assert!(
        wrong.is_empty(),
        "{} differ:\n{}",
        wrong.len(),
        wrong[..wrong.len().min(30)].join("\n")
    );
    assert_eq!(counts.len(), 4);
    for (kind, (taken_by_java, taken_by_both)) in counts {
        assert!(
            2 * taken_by_both > taken_by_java.max(500),
            "{kind}: {taken_by_both} of {taken_by_java}"
        );
    }
}
