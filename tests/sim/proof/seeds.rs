//! A few hundred seeds of work and faults, each judged by every checker.

use streambus_tests::run::{Soak, hide_planned_panics, run_seed, seeds_that_failed};
use streambus_tests::{
    FIRST_CACHING_SEED, FIRST_CLUSTER_SEED, FIRST_DISKS_SEED, FIRST_SHARE_SEED, TIER_SEEDS,
};

/// Seeds beside those that once failed: about a tenth of a second each.
const SEEDS: u64 = 250;
/// Seeds with a cluster: about half a second each.
const CLUSTER_SEEDS: u64 = 60;
/// The same with `write.caching`.
const CACHING_SEEDS: u64 = 12;
/// The same with a share group.
const SHARE_SEEDS: u64 = 16;
/// The same with two disks.
const DISKS_SEEDS: u64 = 16;
/// Seeds with tiered topics, on one node and in a cluster.
const TIERED_SEEDS: usize = 20;
/// One in this many seeds runs twice.
const TWICE_ONE_OF: u64 = 10;
/// Names another seed to run, or the first and last, such as `5000-5999`.
const OTHER_SEEDS: &str = "STREAMBUS_SEEDS";

/// The seeds to run.
pub(crate) fn seeds() -> Vec<u64> {
    if let Ok(range) = std::env::var(OTHER_SEEDS) {
        let (first, last) = range.split_once('-').unwrap_or((&range, &range));
        let number = |text: &str| -> u64 { text.parse().expect("a seed, or two as in 5000-5999") };
        return (number(first)..=number(last)).collect();
    }
    let mut seeds = seeds_that_failed();
    seeds.extend(1_000..1_000 + SEEDS);
    seeds.extend(FIRST_CLUSTER_SEED..FIRST_CLUSTER_SEED + CLUSTER_SEEDS);
    seeds.extend(FIRST_CACHING_SEED..FIRST_CACHING_SEED + CACHING_SEEDS);
    seeds.extend(FIRST_SHARE_SEED..FIRST_SHARE_SEED + SHARE_SEEDS);
    seeds.extend(FIRST_DISKS_SEED..FIRST_DISKS_SEED + DISKS_SEEDS);
    seeds.extend(
        TIER_SEEDS
            .into_iter()
            .flat_map(|range| range.take(TIERED_SEEDS)),
    );
    seeds
}

#[test]
fn seeds_keep_every_promise_and_repeat() {
    // Proves the checkers' promises under every mix of work and faults that these seeds draw, and
    // that runs are deterministic: the same seed gives the same trace.
    hide_planned_panics();
    let seeds = seeds();
    let soak = Soak::run(&seeds, 2, |outcome| {
        if !outcome.is_sound() {
            println!("{}", outcome.story());
        }
        if outcome.seed % TWICE_ONE_OF == 0 {
            let again = run_seed(outcome.seed);
            assert_eq!(again.line(), outcome.line(), "two runs of one seed");
        }
    });
    assert_eq!(soak.seeds, seeds.len());
    assert!(soak.failed.is_empty(), "{soak}");
    println!("{soak}");
}
