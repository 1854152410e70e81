//! Calls that are banned, and where.

use std::fs;

use crate::{FOLDERS, Source, assert_none, root, sources};

/// Time, disk, network, threads and random numbers must come from `shards`, so that simulations can
/// be repeated. Locks would make cores wait for each other.
const BANNED: [&str; 17] = [
    "std::fs",
    "std::net::Tcp",
    "std::net::Udp",
    "std::thread",
    "std::time::Instant",
    "SystemTime",
    "Instant::now",
    "thread_rng",
    "rand::",
    "tokio::",
    "glommio",
    "io_uring::",
    "libc::",
    "Mutex<",
    "RwLock<",
    "static mut",
    "select!",
];

/// Crates that only make decisions, without I/O or clocks.
const PURE: [&str; 3] = ["src/rules", "src/settings", "src/metadata"];
/// What they may not use, besides [`BANNED`].
const BANNED_IN_PURE: [&str; 8] = [
    "streambus_shards",
    "streambus_storage",
    "async fn",
    "async move",
    "async {",
    "std::net",
    "Instant",
    "std::env",
];

/// These files do not run on the cores of a node.
const AT_THE_EDGE: [&str; 11] = [
    "src/services",
    "src/sql/examples",
    "src/security",
    "src/main.rs",
    "src/commands",
    "src/broker/check.rs",
    "src/broker/check/data.rs",
    "src/broker/check/host.rs",
    "src/broker/config",
    "src/sql/planner/mod.rs",
    "src/telemetry",
];

#[test]
fn only_the_facade_touches_the_world() {
    // Proves that nothing above `shards` names a clock, a file, a socket, a thread or a lock.
    let mut breaches = Vec::new();
    for folder in ["src", "storage/src", "proto/src"] {
        for source in sources(folder) {
            if source.is_test() || AT_THE_EDGE.iter().any(|edge| source.path.starts_with(edge)) {
                continue;
            }
            for (line, code) in source.code() {
                // A value of `node.io` has this name.
                let code = code.replace("\"glommio\"", "");
                for banned in BANNED.iter().filter(|banned| code.contains(*banned)) {
                    breaches.push(format!("{}:{line}: {banned}", source.path));
                }
            }
        }
    }
    assert_none("use the facade of `shards`", &breaches);
}

#[test]
fn rules_neither_wait_nor_look_at_a_clock() {
    // Proves that the pure crates name no runtime, no storage, no clock and nothing asynchronous.
    let mut breaches = Vec::new();
    for source in PURE.iter().flat_map(|folder| sources(folder)) {
        if source.is_test() {
            continue;
        }
        for (line, code) in source.code() {
            for banned in BANNED_IN_PURE
                .iter()
                .filter(|banned| code.contains(*banned))
            {
                breaches.push(format!("{}:{line}: {banned}", source.path));
            }
        }
    }
    assert_none("a rule gets what it needs as arguments", &breaches);
}

#[test]
fn handlers_make_no_key_of_their_own() {
    // Proves what privacy cannot: these types have public fields, because other crates and cores
    // build them. A handler that built one from a request would bypass the resolver.
    const RESOLVED: [&str; 2] = ["PartitionKey {", "TransactionalWriter {"];
    let mut breaches = Vec::new();
    for source in ["src/broker/kafka/api", "src/broker/handlers"]
        .into_iter()
        .flat_map(sources)
    {
        for (line, code) in source.code().filter(|_| !source.is_test()) {
            for built in RESOLVED.iter().filter(|built| code.contains(*built)) {
                breaches.push(format!("{}:{line}: {built}", source.path));
            }
        }
    }
    assert_none("get it from `kafka::call`", &breaches);
}

#[test]
fn unsafe_code_stays_in_shards() {
    // Proves that every crate but `shards` forbids unsafe code.
    let crates = [
        "src/broker",
        "src/broker/config",
        "src/broker/control",
        "src/broker/coordinators",
        "src/broker/handlers",
        "src/broker/kafka",
        "src/broker/peers",
        "src/broker/remote",
        "src/broker/replication",
        "src/broker/shard",
        "src/rules",
        "src/security",
        "src/settings",
        "src/metadata",
        "proto/auth/src",
        "src/services/audit/src",
        "ops/debug/src",
        "shards/planted",
        "proto/src",
        "proto/client/src",
        "storage/src",
        "src/services/http/src",
        "src/telemetry/src",
        "ops/cli/src",
        "perf/runner/src",
    ];
    let breaches: Vec<String> = crates
        .iter()
        .filter(|folder| {
            let lib = root().join(folder).join("lib.rs");
            !fs::read_to_string(lib)
                .expect("a crate root")
                .contains("#![forbid(unsafe_code)]")
        })
        .map(|folder| format!("{folder}/lib.rs lacks #![forbid(unsafe_code)]"))
        .collect();
    assert_none("unsafe code belongs to `shards`", &breaches);
}

#[test]
fn nothing_is_left_half_done() {
    // Proves that there are no stubs, skipped tests or open tasks in the tree. The words are split
    // here, so that this file does not contain them.
    let words = [
        ["to", "do!("],
        ["unimple", "mented!("],
        ["#[ig", "nore"],
        ["TO", "DO"],
        ["FIX", "ME"],
    ]
    .map(|halves| halves.concat());
    // `.ci/run --full` runs the tests with this mark.
    let slow_mark = ["#[ig", "nore = \"slow"].concat();
    let mut breaches = Vec::new();
    for source in FOLDERS.into_iter().flat_map(sources) {
        let Source { path, text } = &source;
        for (index, line) in text.lines().enumerate() {
            let line = line.trim_start();
            let line = line.strip_prefix(&slow_mark).unwrap_or(line);
            for word in words.iter().filter(|word| line.contains(word.as_str())) {
                breaches.push(format!("{path}:{}: {word}", index + 1));
            }
        }
    }
    assert_none("finish it or file it", &breaches);
}

#[test]
fn each_planted_bug_is_a_statement_of_its_own() {
    // Proves that no planted bug hides in an expression of the code that ships.
    let mut breaches = Vec::new();
    for source in ["src", "storage", "shards"].into_iter().flat_map(sources) {
        for (line, code) in source.code() {
            let before = code
                .split_once("planted::on(")
                .map(|(before, _)| before.trim());
            if before.is_some_and(|before| !["if", "if !"].contains(&before)) {
                breaches.push(format!("{}:{line}", source.path));
            }
        }
    }
    assert_none("a planted bug begins an `if`", &breaches);
}
