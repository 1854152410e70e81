//! Owners of partitions in groups.

use streambus_tests::checkers::Rule::TwoOwners;
use streambus_tests::checkers::owners::check;
use streambus_tests::history::{Committer, History, Tenure};

use super::{Case, LOG, ms, run};

/// Tenures of a partition: the member, its generation, and from when to when it was confirmed.
fn tenures(history: &mut History, tenures: &[(u32, i32, u64, u64)]) {
    let tenures = tenures
        .iter()
        .map(|(member, generation, from, confirmed)| Tenure {
            group: 1,
            log: LOG,
            by: Committer {
                member: *member,
                generation: *generation,
            },
            asked: ms(*from),
            from: ms(*from),
            confirmed: Some(ms(*confirmed)),
        });
    history.tenures.extend(tenures);
}

#[test]
fn a_partition_has_one_owner() {
    // Proves both halves of the rule. A member that is no longer confirmed may believe what it
    // likes.
    let cases: &[Case] = &[
        (
            "one after the other",
            |history| tenures(history, &[(1, 1, 10, 20), (1, 2, 21, 30), (2, 3, 30, 40)]),
            &[],
        ),
        (
            "not confirmed",
            |history| tenures(history, &[(1, 1, 10, 10), (2, 2, 5, 40)]),
            &[],
        ),
        (
            "in one generation",
            |history| tenures(history, &[(1, 1, 10, 20), (2, 1, 30, 40)]),
            &[TwoOwners],
        ),
        (
            "in one generation of a group that began again",
            |history| {
                history.mixed_groups.insert(1);
                tenures(history, &[(1, 1, 10, 20), (2, 1, 30, 40)]);
            },
            &[],
        ),
        (
            "at one time",
            |history| tenures(history, &[(1, 1, 10, 40), (1, 2, 15, 20), (2, 3, 30, 50)]),
            &[TwoOwners],
        ),
    ];
    run(check, cases);
}
