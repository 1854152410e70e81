//! An error that leaves its crate has a type, so that callers can tell its causes apart.

use crate::{FOLDERS, assert_none, sources};

/// `streambus-client` exposes these functions, and its API never changes.
const OF_THE_CLIENT: [(&str, &str); 2] = [
    ("proto/client/src/security.rs", "with_tls"),
    ("proto/src/acl.rs", "check"),
];

#[test]
fn no_public_function_fails_with_a_string() {
    let mut breaches = Vec::new();
    for source in FOLDERS.into_iter().flat_map(sources) {
        if source.is_test() {
            continue;
        }
        let lines: Vec<&str> = source.code().map(|(_, code)| code).collect();
        for (line, name) in untyped(&lines) {
            if !OF_THE_CLIENT.contains(&(&source.path, &name)) {
                breaches.push(format!("{}:{line}: {name}", source.path));
            }
        }
    }
    assert_none("give the error a type", &breaches);
}

/// The lines and names of the public functions whose error is a `String`.
fn untyped(lines: &[&str]) -> Vec<(usize, String)> {
    let mut found = Vec::new();
    let mut is_in_trait = false;
    for (index, line) in lines.iter().enumerate() {
        is_in_trait = line.starts_with("pub trait ") || (is_in_trait && !line.starts_with('}'));
        let Some((before, after)) = line.trim().split_once("fn ") else {
            continue;
        };
        let name = after.split(['(', '<']).next().unwrap_or(after);
        // `FromStr` is as public as its type.
        if !(before.starts_with("pub ") || is_in_trait || name == "from_str") {
            continue;
        }
        let rest = &lines[index..];
        let last = rest
            .iter()
            .position(|line| line.trim_end().ends_with(['{', '}', ';']));
        let signature = rest[..=last.unwrap_or(0)].concat().replace("->", "→");
        let result = outer_parts(&signature, '→').get(1).copied().unwrap_or("");
        let arguments = result.split_once("Result<").map_or("", |(_, rest)| rest);
        if outer_parts(arguments, ',').get(1) == Some(&"String") {
            found.push((index + 1, name.to_owned()));
        }
    }
    found
}

/// Splits at the separators outside of brackets. Ends at a bracket that the text has not opened.
fn outer_parts(text: &str, separator: char) -> Vec<&str> {
    let mut parts = Vec::new();
    let mut depth = 0;
    let mut start = 0;
    let mut end = text.len();
    for (at, letter) in text.char_indices() {
        match letter {
            '(' | '<' => depth += 1,
            ')' | '>' if depth == 0 => {
                end = at;
                break;
            }
            ')' | '>' => depth -= 1,
            _ if letter == separator && depth == 0 => {
                parts.push(text[start..at].trim());
                start = at + letter.len_utf8();
            }
            _ => {}
        }
    }
    parts.push(text[start..end].trim());
    parts
}

#[test]
fn only_the_error_of_a_public_result_counts() {
    for (code, count) in [
        ("pub fn a() -> Result<(), String> {", 1),
        (
            "pub async fn a(\nb: [u8; 2],\n) -> Result<(A, B), String> {",
            1,
        ),
        ("pub trait A {\nfn a() -> Boxed<Result<A, String>>;\n}", 1),
        ("pub trait A {\n}\nfn a() -> Result<A, String> {", 0),
        ("pub(crate) fn a() -> Result<(), String> {", 0),
        ("pub fn a() -> Result<Map<String, String>, Error> {", 0),
        ("pub fn a(b: impl Fn() -> Result<(), String>) -> A {", 0),
    ] {
        let lines: Vec<&str> = code.lines().collect();
        assert_eq!(untyped(&lines).len(), count, "{code}");
    }
}
