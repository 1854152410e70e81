//! Seeds of work and faults, each judged by every checker.

use streambus_tests::run::{Soak, hide_planned_panics, run_seed, seeds_that_failed};
use streambus_tests::{
    FIRST_ACCOUNTS_SEED, FIRST_CACHING_SEED, FIRST_CLUSTER_SEED, FIRST_DISKS_SEED,
    FIRST_LATEST_SEED, FIRST_MIXED_SEED, FIRST_RACE_SEED, FIRST_REMOVAL_SEED, FIRST_SHARE_SEED,
    FIRST_SMALL_BUDGET_SEED, FIRST_VIEW_SEED, LOCAL_CACHING_SEEDS, TIER_SEEDS,
};

/// The first seed of each kind, and how many of them the sweep runs.
const SWEPT: [(u64, u64); 16] = [
    (1_000, 250),
    (FIRST_CLUSTER_SEED, 40),
    (FIRST_CACHING_SEED, 12),
    (FIRST_SHARE_SEED, 16),
    (FIRST_DISKS_SEED, 16),
    (TIER_SEEDS[0].start, 20),
    (TIER_SEEDS[1].start, 20),
    (FIRST_MIXED_SEED, 20),
    (FIRST_RACE_SEED, 20),
    (FIRST_REMOVAL_SEED, 20),
    (FIRST_ACCOUNTS_SEED, 20),
    (FIRST_SMALL_BUDGET_SEED, 20),
    (LOCAL_CACHING_SEEDS[0].start, 40),
    (LOCAL_CACHING_SEEDS[1].start, 20),
    (FIRST_VIEW_SEED, 20),
    (FIRST_LATEST_SEED, 20),
];
/// One in this many of them runs with the seeds that once failed.
const SAMPLE_ONE_OF: u64 = 20;
/// One in this many seeds runs twice.
const TWICE_ONE_OF: u64 = 10;
/// Names another seed to run, or the first and last, such as `5000-5999`.
const OTHER_SEEDS: &str = "STREAMBUS_SEEDS";

/// The seeds of the sweep. `one_of` thins out each kind.
pub(crate) fn swept(one_of: u64) -> impl Iterator<Item = u64> {
    let kinds = SWEPT.into_iter();
    kinds.flat_map(move |(first, count)| first..first + count.div_ceil(one_of))
}

#[test]
fn seeds_keep_every_promise_and_repeat() {
    if let Ok(range) = std::env::var(OTHER_SEEDS) {
        let (first, last) = range.split_once('-').unwrap_or((&range, &range));
        let number = |text: &str| -> u64 { text.parse().expect("a seed, or two as in 5000-5999") };
        return judge(number(first)..=number(last));
    }
    judge(seeds_that_failed().into_iter().chain(swept(SAMPLE_ONE_OF)));
}

/// Proves the checkers' promises under every mix of work and faults that these seeds draw, and that
/// runs are deterministic: the same seed gives the same trace.
pub(crate) fn judge(seeds: impl Iterator<Item = u64>) {
    hide_planned_panics();
    let seeds: Vec<u64> = seeds.collect();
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
