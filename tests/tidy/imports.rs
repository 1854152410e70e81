//! Crates use only the crates below them, and name what they depend on.

use std::fs;

use crate::{assert_none, crate_sources, root};

/// Each crate's folder and the crates of this workspace that it may use outside its tests.
const CRATES: [(&str, &[&str]); 13] = [
    ("proto", &[]),
    ("proto/tests", &[]),
    ("shards", &[]),
    ("shards/planted", &[]),
    ("proto/client", &["streambus-proto"]),
    (
        "storage",
        &["streambus-planted", "streambus-proto", "streambus-shards"],
    ),
    ("src/rules", &["streambus-planted", "streambus-proto"]),
    ("src/settings", &["streambus-proto"]),
    (
        "src/metadata",
        &["streambus-planted", "streambus-proto", "streambus-settings"],
    ),
    ("ops", &["streambus-proto"]),
    ("ops/cli", &["streambus-client", "streambus-proto"]),
    (
        "perf",
        &["streambus-proto", "streambus-shards", "streambus-storage"],
    ),
    (
        ".",
        &[
            "streambus-cli",
            "streambus-metadata",
            "streambus-ops",
            "streambus-planted",
            "streambus-proto",
            "streambus-rules",
            "streambus-settings",
            "streambus-shards",
            "streambus-storage",
        ],
    ),
];

/// The folders of all crates.
pub(crate) fn crates() -> impl Iterator<Item = &'static str> {
    CRATES
        .into_iter()
        .map(|(folder, _)| folder)
        .chain(["tests"])
}

#[test]
fn crates_import_only_downwards() {
    // Proves the crate graph from the manifests themselves.
    let mut breaches = Vec::new();
    for (folder, allowed) in CRATES {
        for (section, name) in dependencies(folder) {
            let own = section == "[dependencies]" && name.starts_with("streambus");
            if own && !allowed.contains(&name.as_str()) {
                breaches.push(format!("{folder} uses {name}"));
            }
        }
    }
    assert_none("a crate may only use those below it", &breaches);
}

/// The sections of a crate's manifest that list dependencies, with the names in them.
fn dependencies(folder: &str) -> Vec<(String, String)> {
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
    for folder in crates() {
        let sources = crate_sources(folder);
        for (section, name) in dependencies(folder) {
            if section == "[workspace.dependencies]" {
                continue;
            }
            let word = name.replace('-', "_");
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
            if !lines().any(|line| named(line.split("//").next().unwrap_or(line))) {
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
