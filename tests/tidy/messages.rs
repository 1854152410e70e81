//! Messages are for people. Code decides by types, and operations speak for no face.

use crate::{FOLDERS, assert_none, sources};

/// What we call the text of an error or a finding.
const MESSAGES: [&str; 5] = ["message", "reason", "why", "finding.found", "to_string()"];
const SEARCHES: [&str; 7] = [
    "contains(",
    "starts_with(",
    "ends_with(",
    "strip_prefix(",
    "strip_suffix(",
    "trim_start_matches(\"",
    "replace(\"",
];
/// The files that have nothing but a text to go by.
const WITHOUT_A_TYPE: [&str; 6] = [
    // glommio keeps only the text of its first check.
    "shards/src/ring_memory.rs",
    // The messages of the library `regex`.
    "src/rules/groups/consumer/pattern.rs",
    "src/schemas/json_schema/pattern.rs",
    "src/services/mirror/pattern.rs",
    // Released programs match on all variants of `ClientError`, so it can't get another.
    "proto/client/src/category.rs",
    // The released format of a stored query has only the text of why it is paused.
    "src/services/streams/definition.rs",
];

#[test]
fn no_code_searches_our_own_messages() {
    let mut breaches = Vec::new();
    for source in FOLDERS.into_iter().flat_map(sources) {
        if source.is_test() || WITHOUT_A_TYPE.contains(&&*source.path) {
            continue;
        }
        // A chain of calls may have a line for each.
        let code: String = source.code().map(|(_, code)| code.trim()).collect();
        for message in MESSAGES {
            let calls = SEARCHES.map(|search| format!("{message}.{search}"));
            let found = calls.iter().filter(|call| code.contains(*call));
            breaches.extend(found.map(|call| format!("{}: {call}", source.path)));
        }
    }
    assert_none("give the error a variant or a field", &breaches);
}

#[test]
fn operations_print_nothing_and_name_no_flag_command_or_route() {
    let mut breaches = Vec::new();
    for source in sources("ops/operations") {
        for (line, code) in source.code() {
            let words = ["print!", "println!", "--", "`streambus ", "/api/"];
            let found = words.iter().filter(|word| code.contains(*word));
            breaches.extend(found.map(|word| format!("{}:{line}: {word}", source.path)));
        }
    }
    assert_none("use a `Field` or a `Hint`", &breaches);
}
