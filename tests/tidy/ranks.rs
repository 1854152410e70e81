//! Which crate may use which. The code map in ARCHITECTURE.md gives the ranks.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use crate::imports::dependencies;
use crate::{FOLDERS, assert_none, root, sources};

const ARCHITECTURE: &str = include_str!("../../ARCHITECTURE.md");
const BINARY: &str = ".";
/// The crates in `src/services` that are no services, but libraries for all of them.
const FOR_SERVICES: [&str; 2] = ["src/services/runtime", "src/services/http"];
/// The crates of tests, which come after the code map.
const OF_TESTS: [&str; 7] = [
    "perf/clients",
    "proto/tests",
    "tests/harness",
    "tests",
    "tests/sim/proof",
    "tests/librdkafka",
    "tests/tidy",
];

/// The folders of all crates of the workspace, by their ranks.
pub(crate) fn crates() -> impl Iterator<Item = &'static str> {
    let lines = ARCHITECTURE
        .lines()
        .skip_while(|line| !line.starts_with("| Crate |"));
    lines
        .take_while(|line| !line.is_empty())
        .filter_map(|line| line.split('`').nth(1))
        .chain(OF_TESTS)
}

fn is_in(folder: &str, parents: &[&str]) -> bool {
    parents
        .iter()
        .any(|parent| Path::new(folder).starts_with(parent))
}

fn is_service(folder: &str) -> bool {
    is_in(folder, &["src/services"]) && !FOR_SERVICES.contains(&folder)
}

/// The rule that forbids a use outside tests. `other` is a folder, or somebody else's crate.
fn broken_rule(user: &str, other: &str) -> Option<&'static str> {
    let rank = |folder| crates().position(|one| one == folder);
    let takes = |parents: &[&str]| is_in(other, parents);
    let is_client = is_in(user, &["src/services", "ops", "perf/runner"]);
    let is_broker = is_in(user, &["storage", "src"]) && !is_client;
    let rules = [
        (
            user != BINARY && takes(&["ops/cli", "ops/api"]),
            "only the binary uses the faces",
        ),
        (
            is_in(user, &["src"]) && takes(&["ops"]),
            "nothing in src but the binary uses ops",
        ),
        (
            is_in(user, &["src/services"]) && is_service(other),
            "no service uses another",
        ),
        (
            other == "argh"
                && !is_in(
                    user,
                    &[
                        BINARY,
                        "ops/cli",
                        "ops/terminal",
                        "perf",
                        "tests",
                        "src/features",
                    ],
                ),
            "only commands parse flags",
        ),
        (
            other == "ops/terminal" && !is_in(user, &[BINARY, "ops/cli", "perf"]),
            "only commands use the terminal",
        ),
        (
            is_client && (other == "shards" || takes(&["storage", "src/metadata", "src/broker"])),
            "services and tools reach the broker only as clients",
        ),
        (
            is_broker
                && (other == "proto/client"
                    || (user != "src/sql" && takes(&["src/schemas", "src/sql"]))),
            "the broker's crates use no client, schemas or SQL",
        ),
        (
            is_in(user, &["shards"]) && rank(other).is_some(),
            "shards stands alone",
        ),
        (
            rank(other) >= rank(user),
            "a crate uses only those above it in the code map",
        ),
    ];
    rules
        .into_iter()
        .find_map(|(is_broken, rule)| is_broken.then_some(rule))
}

/// The folder of a package of ours.
fn folder_of(package: &str) -> Option<&'static str> {
    crates().find(|folder| {
        let manifest = fs::read_to_string(root().join(folder).join("Cargo.toml"));
        manifest
            .expect("each crate has a manifest")
            .contains(&format!("[package]\nname = \"{package}\""))
    })
}

#[test]
fn crates_keep_to_their_ranks() {
    let mut breaches = Vec::new();
    for user in crates() {
        for (section, name) in dependencies(user) {
            if section.ends_with("dev-dependencies]") || section.starts_with("[workspace") {
                continue;
            }
            let other = if name.starts_with("streambus") {
                folder_of(&name).expect("the code map has each crate")
            } else {
                &name
            };
            breaches.extend(
                broken_rule(user, other).map(|rule| format!("{user} uses {other}: {rule}")),
            );
        }
    }
    assert_none("see the code map in ARCHITECTURE.md", &breaches);
}

#[test]
fn the_code_map_has_one_row_for_each_crate() {
    let mut found = BTreeSet::from([BINARY.to_owned()]);
    // The operator is a workspace of its own.
    for source in FOLDERS
        .into_iter()
        .filter(|it| *it != "k8s")
        .flat_map(sources)
    {
        let folders = source
            .path
            .match_indices('/')
            .map(|(end, _)| &source.path[..end]);
        found.extend(
            folders
                .filter(|it| root().join(it).join("Cargo.toml").exists())
                .map(str::to_owned),
        );
    }
    let mut listed: Vec<&str> = crates().collect();
    listed.sort_unstable();
    assert_eq!(listed, Vec::from_iter(found));
}

#[test]
fn each_rule_refuses_its_breach() {
    for (user, other, words) in [
        ("perf/runner", "ops/cli", "the faces"),
        ("ops/console", "ops/api", "the faces"),
        ("src/services/mirror", "ops/operations", "uses ops"),
        ("src/services/streams", "src/services/registry", "another"),
        ("src/services/mirror", "argh", "flags"),
        ("ops/backup", "argh", "flags"),
        ("ops/api", "ops/terminal", "terminal"),
        ("src/services/audit", "src/broker", "as clients"),
        ("src/broker", "src/schemas", "no client"),
        ("shards", "proto", "alone"),
        ("storage", "src/rules", "above it"),
    ] {
        let rule = broken_rule(user, other);
        assert!(
            rule.is_some_and(|rule| rule.contains(words)),
            "{user} uses {other}: {rule:?}"
        );
    }
}
