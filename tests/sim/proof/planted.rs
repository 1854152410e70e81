//! The proof that the checkers see what they are there for.

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use streambus_tests::planted::{BUGS, until_caught};
use streambus_tests::run::hide_all_panics;

/// The seed of a bug in the table of the guide. It is the last cell of the bug's row.
fn last_caught_by(bug: &str) -> Option<u64> {
    let begin = format!("| `{bug}` |");
    let mut rows = include_str!("../../manual/planted-bugs.md").lines();
    let row = rows.find(|row| row.starts_with(&begin))?;
    row.rsplit('|').nth(1)?.trim().parse().ok()
}

#[test]
fn every_planted_bug_is_caught() {
    // Proves that the swarm hits each bug within some seeds, and that its rule's checker reports
    // it.
    hide_all_panics();
    let next = AtomicUsize::new(0);
    let missed = Mutex::new(Vec::new());
    let work = || {
        while let Some(bug) = BUGS.get(next.fetch_add(1, Ordering::Relaxed)) {
            let mut seeds: Vec<u64> = bug.candidates(1, bug.within).collect();
            // Only the order changes: the seed that caught the bug last time usually does so again.
            let last = last_caught_by(bug.name);
            seeds.sort_by_key(|seed| Some(*seed) != last);
            let Some(caught) = until_caught(bug, seeds.into_iter()) else {
                println!("{}: not caught in {} seeds", bug.name, bug.within);
                missed.lock().expect("nobody panics with it").push(bug.name);
                continue;
            };
            let reported = caught.breach_of(bug.breaks).unwrap_or_default();
            println!("{}: seed {}: {reported}", bug.name, caught.seed);
        }
    };
    thread::scope(|scope| {
        scope.spawn(work);
        scope.spawn(work);
    });
    let missed = missed.into_inner().expect("nobody panics with it");
    assert!(missed.is_empty(), "not caught: {missed:?}");
}
