//! The swarm meets merged indexes.

use streambus_tests::broker_log::BrokerLog;
use streambus_tests::run::{hide_planned_panics, run_seed};

/// The first seed to try, and how many must merge indexes.
const FIRST_SEED: u64 = 1_000;
const MERGING_SEEDS: usize = 3;

#[test]
fn seeds_that_merge_indexes_keep_every_promise() {
    hide_planned_panics();
    let merges_indexes = |seed: &u64| {
        let outcome = BrokerLog::during(|| run_seed(*seed));
        assert!(outcome.is_sound(), "{}", outcome.story());
        let notes = outcome.notes.iter();
        let merges = notes.filter(|(_, note)| note.contains("merged the indexes"));
        merges.count() > 0
    };
    // Only these seeds adopt log files.
    let seeds = (FIRST_SEED..FIRST_SEED + 130).filter(|seed| seed % 13 >= 7);
    let merging = seeds.filter(merges_indexes).take(MERGING_SEEDS);
    assert_eq!(merging.count(), MERGING_SEEDS);
}
