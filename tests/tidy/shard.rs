//! `Shard` stays small, and all readers of a partition use one type.

use crate::{Source, assert_none, sources};

/// The files that may give `Shard` methods: its events, its start and stop, and serving asks.
const HOMES: [&str; 3] = [
    "src/broker/shard/lib.rs",
    "src/broker/shard/lifecycle.rs",
    "src/broker/shard/asks/mod.rs",
];
/// A little more than those purposes need.
const METHODS_MAX: usize = 20;

const READER: &str = "src/broker/shard/reader.rs";
/// How a lane returns records. Whoever uses the result of `Lane::read` must name `ReadPlan`.
const LANE_READS: [&str; 7] = [
    "ReadPlan",
    "ColdRead",
    ".begin_key_search(",
    ".offset_for_timestamp(",
    ".offset_of_max_timestamp(",
    ".aborted_between(",
    ".replay_producers(",
];

fn broker() -> impl Iterator<Item = Source> {
    let all = sources("src/broker").into_iter();
    all.filter(|source| !source.is_test())
}

#[test]
fn shard_has_few_methods_in_few_files() {
    // Proves that new state and its methods go into a part.
    let mut breaches = Vec::new();
    let mut methods = 0;
    for source in broker() {
        let mut is_inside = false;
        for (line, code) in source.code() {
            let words: Vec<&str> = code.split_whitespace().collect();
            if matches!(words[..], ["impl", path, "{"] if path.rsplit("::").next() == Some("Shard"))
            {
                is_inside = true;
                if !HOMES.contains(&source.path.as_str()) {
                    breaches.push(format!("{}:{line}", source.path));
                }
            }
            is_inside &= code != "}";
            methods += usize::from(is_inside && words.contains(&"fn"));
        }
    }
    assert_none("give the method to a part of `Shard`", &breaches);
    assert!(
        (1..=METHODS_MAX).contains(&methods),
        "`Shard` has {methods} methods, at most {METHODS_MAX}: give some to its parts"
    );
}

#[test]
fn records_are_read_in_one_place() {
    // Proves what privacy cannot: writers hold lanes too, and a lane's reads are public.
    let mut breaches = Vec::new();
    for source in broker().filter(|source| source.path != READER) {
        for (line, code) in source.code() {
            for read in LANE_READS.iter().filter(|read| code.contains(*read)) {
                breaches.push(format!("{}:{line}: {read}", source.path));
            }
        }
    }
    assert_none("use `PartitionReader`", &breaches);
}
