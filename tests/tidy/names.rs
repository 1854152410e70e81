//! No two types of a crate have the same name.

use std::collections::BTreeMap;

use crate::ranks::crates;
use crate::{Source, assert_none, crate_sources};

#[test]
fn types_have_their_own_names() {
    // Proves that a name means one type.
    let mut breaches = Vec::new();
    for folder in crates() {
        // The crates of the broker use each other's types, so they count as one.
        let sources = if folder == "src/broker" {
            crate::sources(folder)
        } else {
            crate_sources(folder)
        };
        // The generator and each benchmark are programs of their own.
        let is_of_the_crate = |source: &&Source| {
            let programs = ["proto/generator/", "perf/benches/"];
            !source.is_test() && !programs.iter().any(|own| source.path.starts_with(own))
        };
        let mut found: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for source in sources.iter().filter(is_of_the_crate) {
            for (line, code) in source.code() {
                if let Some(name) = declared_type(code) {
                    let place = format!("{}:{line}", source.path);
                    found.entry(name).or_default().push(place);
                }
            }
        }
        for (name, places) in found {
            if places.len() > 1 {
                breaches.push(format!("{name}: {}", places.join(", ")));
            }
        }
    }
    assert_none("one name, one type", &breaches);
}

/// The name of the type that this line declares at the top level of its file.
fn declared_type(code: &str) -> Option<&str> {
    let code = match code.strip_prefix("pub(") {
        Some(rest) => rest.split_once(") ")?.1,
        None => code.strip_prefix("pub ").unwrap_or(code),
    };
    let (kind, rest) = code.split_once(' ')?;
    let end = rest.find(|c: char| !c.is_alphanumeric())?;
    let is_type = ["struct", "enum", "trait", "type", "union"].contains(&kind);
    is_type.then(|| &rest[..end])
}

#[test]
fn each_internal_topic_of_a_service_says_whether_recovery_carries_it() {
    let mut breaches = Vec::new();
    for source in ["src", "ops"]
        .into_iter()
        .flat_map(crate::sources)
        .filter(|one| !one.is_test())
    {
        let named = source
            .code()
            .filter(|(_, line)| line.contains("TOPIC: &") && line.contains("= \"_"));
        breaches.extend(named.map(|(_, line)| line.to_owned()));
    }
    assert_none("declare the topic in proto/src/recovery.rs", &breaches);
}
