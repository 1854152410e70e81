//! Each route and each command succeeds on the bed, and as a tenant too unless it refuses tenants.

use std::fs;
use std::path::PathBuf;

use streambus_harness::bed::Bed;
use streambus_harness::http::Http;
use streambus_harness::site::Site;

use super::player::play_audited;
use super::row::{Row, Who, files, source};
use crate::PROGRAM;
use crate::every_command::leaves;

/// Names the only file of rows to play, such as `topics`.
const ONLY: &str = "STREAMBUS_TEST_ROWS";
/// `start` is each node of the bed. `dev` makes a cluster of its own, as `dev.rs` tests.
const STARTERS: [&str; 2] = ["start", "dev"];
/// Without the first, no producer could leave a hanging transaction.
const SETTINGS: &str = "transactions.partition_verification_enable=false profiling.enabled=true \
    clients.metrics=true \
    node.cores=2 groups.initial_rebalance_delay_ms=0 \
    tiering.url=file://@tiers tiering.upload_age_ms=100";

fn row_files() -> Vec<PathBuf> {
    files(&source("tests/cluster/bed/rows"), "txt")
}

#[test]
#[ignore = "slow; the stage `promises` of CI runs it"]
fn each_row_succeeds() {
    let mut files = row_files();
    if let Some(only) = std::env::var_os(ONLY) {
        files.retain(|file| file.file_stem() == Some(&only));
    }
    assert!(!files.is_empty(), "{ONLY} names no file of rows");
    // The first moves all partitions that exist, and the last leaves only one node.
    files.sort_by_key(|file| (!file.ends_with("nodes.txt"), file.ends_with("quorum.txt")));
    play_audited(&Bed::start(PROGRAM, SETTINGS), &files);
}

/// The rows that prove a call. A dry run proves too little.
fn proofs() -> Vec<Row> {
    let is_dry = |row: &Row| {
        ["dry_run", "--dry-run", "--help"]
            .iter()
            .any(|it| row.call.contains(it))
    };
    let rows = row_files().into_iter().flat_map(|file| Row::all_of(&file));
    rows.filter(|row| row.is_proof() && !is_dry(row)).collect()
}

/// The method and the path of each proof of a route, without its query.
fn proven_routes() -> Vec<(String, String)> {
    let rows = proofs().into_iter().filter(|row| row.who != Who::Local);
    let routes = rows.filter_map(|row| {
        let (method, path) = row.route()?;
        Some((
            method.to_owned(),
            path.split('?').next()?.replace("$(/", "$("),
        ))
    });
    routes.collect()
}

/// Whether a path is one of a route such as `/topics/{topic}`.
fn fits(route: &str, path: &str) -> bool {
    let mut pairs = route.split('/').zip(path.split('/'));
    route.split('/').count() == path.split('/').count()
        && pairs.all(|(own, part)| own == part || own.starts_with('{') && !part.is_empty())
}

#[track_caller]
fn assert_none_lacks_a_row(lacking: &[String]) {
    assert!(
        lacking.is_empty(),
        "add a row `both` or `closed` to tests/cluster/bed/rows for each of {lacking:#?}"
    );
}

#[test]
fn each_command_has_a_row() {
    let rows = proofs();
    let mut lacking = Vec::new();
    for leaf in leaves() {
        let uses_a_cluster = leaf.has("--bootstrap") || leaf.has("--admin");
        let proves = |row: &Row| {
            format!("{} ", row.call).starts_with(&format!("{} ", leaf.name))
                && !(row.who == Who::Local && uses_a_cluster)
        };
        if !rows.iter().any(proves) && !STARTERS.contains(&leaf.name) {
            lacking.push(leaf.name.to_owned());
        }
    }
    assert_none_lacks_a_row(&lacking);
}

#[test]
fn each_route_of_the_api_has_a_row() {
    let site = Site::new(PROGRAM);
    let proven = proven_routes();
    let node = site.start(0, "node.cores=1");
    let document = Http::to("http", &node).get("/openapi.json");
    let mut lacking = Vec::new();
    for (route, methods) in document["paths"].as_object().unwrap() {
        for method in methods
            .as_object()
            .unwrap()
            .keys()
            .map(|it| it.to_uppercase())
        {
            if !proven
                .iter()
                .any(|(own, path)| *own == method && fits(route, path))
            {
                lacking.push(format!("{method} {route}"));
            }
        }
    }
    assert_none_lacks_a_row(&lacking);
}

#[test]
fn each_route_outside_the_api_has_a_row() {
    // No document lists these, so they come from the calls of `Router::route` in the source.
    let proven = proven_routes();
    let mut routes = Vec::new();
    for folder in ["src", "ops"].map(source) {
        for file in files(&folder, "rs") {
            let is_test = file
                .strip_prefix(&folder)
                .unwrap()
                .to_string_lossy()
                .contains("tests");
            let text = fs::read_to_string(file).unwrap();
            let code = text.split("mod tests {").next().filter(|_| !is_test);
            let calls = code.unwrap_or_default().split(".route(").skip(1);
            let paths =
                calls.filter_map(|call| call.trim_start().strip_prefix('"')?.split('"').next());
            routes.extend(paths.map(str::to_owned));
        }
    }
    assert!(routes.len() > 10, "the routes are found: {routes:?}");
    routes.retain(|route| !proven.iter().any(|(_, path)| fits(route, path)));
    assert_none_lacks_a_row(&routes);
}

#[test]
fn each_route_of_the_registry_has_a_row() {
    // The registry routes by arms such as `("GET", ["subjects", _, "versions"])`. A row must have
    // an arm's first method, and end in its first pattern.
    let text = fs::read_to_string(source("src/services/registry/route.rs")).unwrap();
    let arms = text
        .lines()
        .filter(|line| line.contains(" => "))
        .filter_map(|line| {
            let (method, rest) = line.trim_start().strip_prefix("(\"")?.split_once('"')?;
            Some((method, rest.split_once('[')?.1.split_once(']')?.0))
        });
    let arms = arms.collect::<Vec<_>>();
    let proven = proven_routes();
    let mut lacking = Vec::new();
    assert!(arms.len() > 25, "the routes are found: {arms:?}");
    for (method, pattern) in arms {
        let is_proof = |(own, path): &(String, String)| {
            let mut pairs = pattern.rsplit(", ").zip(path.rsplit('/'));
            own == method
                && path.starts_with("/registry/")
                && pairs.all(|(own, part)| !own.contains('"') || own.contains(&format!("{part:?}")))
        };
        if !proven.iter().any(is_proof) {
            lacking.push(format!("{method} [{pattern}]"));
        }
    }
    assert_none_lacks_a_row(&lacking);
}
