//! Crates name what they depend on.

use std::fs;

use crate::ranks::crates;
use crate::{assert_none, crate_sources, root};

/// Dependencies that only select features, so that `cargo test -p` compiles nothing again.
const FOR_FEATURES: [(&str, &str); 2] = [
    ("streambus-features", "dependencies]"),
    ("streambus-planted", "[dev-dependencies]"),
];

/// The sections of a crate's manifest that list dependencies, with the names in them.
pub(crate) fn dependencies(folder: &str) -> Vec<(String, String)> {
    let path = root().join(folder).join("Cargo.toml");
    let manifest = fs::read_to_string(&path).expect("each crate has a manifest");
    let mut section = "";
    let mut found = Vec::new();
    for line in manifest.lines() {
        if line.starts_with('[') {
            section = line;
        } else if section.ends_with("dependencies]") && line.starts_with(char::is_alphabetic) {
            let name = line.split(['.', ' ', '=']).next().unwrap_or(line);
            found.push((section.to_owned(), name.to_owned()));
        }
    }
    found
}

#[test]
fn every_dependency_is_used() {
    // Proves that each crate names all its dependencies, and that some crate uses each one that the
    // workspace lists.
    let mut breaches = Vec::new();
    let mut used_by_any = Vec::new();
    // All dependencies of `features` only select features.
    for folder in crates().filter(|folder| *folder != "src/features") {
        let sources = crate_sources(folder);
        for (section, name) in dependencies(folder) {
            if section == "[workspace.dependencies]" {
                continue;
            }
            let word = match name.as_str() {
                "streambus-broker" => "streambus".to_owned(),
                "md-5" => "md5".to_owned(),
                name => name.replace('-', "_"),
            };
            let is_for_features = FOR_FEATURES
                .iter()
                .any(|(one, place)| *one == name && section.ends_with(place));
            let named = |code: &str| {
                // `crate::metrics::` is a module, `metrics::` is the crate.
                let joined = |c: char| c.is_alphanumeric() || c == '_' || c == ':';
                code.match_indices(&word).any(|(at, _)| {
                    let after = &code[at + word.len()..];
                    !code[..at].ends_with(joined)
                        && (after.starts_with("::") || after.starts_with(" as "))
                })
            };
            let lines = || sources.iter().flat_map(|source| source.text.lines());
            if !is_for_features
                && !lines().any(|line| named(line.split("//").next().unwrap_or(line)))
            {
                breaches.push(format!("{folder}/Cargo.toml: {name} in {section}"));
            }
            used_by_any.push(name);
        }
    }
    for (section, name) in dependencies(".") {
        if section == "[workspace.dependencies]" && !used_by_any.contains(&name) {
            breaches.push(format!("Cargo.toml: {name} in {section}"));
        }
    }
    assert_none("remove dependencies that nothing uses", &breaches);
}

#[test]
fn the_broker_and_the_simulator_do_not_depend_on_the_command_line_or_http() {
    // Proves that an edit of those, or of the client, compiles no unit test of the broker again.
    let heavy = [
        "streambus-http",
        "streambus-cli",
        "streambus-client",
        "streambus-tests",
        "rdkafka",
    ];
    let of_broker = crates().filter(|folder| folder.starts_with("src/broker"));
    for (folder, banned) in of_broker
        .map(|it| (it, &heavy[..]))
        .chain([("tests", &heavy[..2])])
    {
        for (_, name) in dependencies(folder) {
            assert!(!banned.contains(&name.as_str()), "{folder} uses {name}");
        }
    }
}
