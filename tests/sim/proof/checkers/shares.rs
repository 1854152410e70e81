//! The checker of share groups.

use std::collections::BTreeSet;
use std::time::Duration;

use streambus_tests::checkers::Rule::{LentTwice, Redelivered, Skipped};
use streambus_tests::checkers::shares::{ACCEPT, GAP, Loan, REJECT, RELEASE, check};

#[test]
fn each_rule_of_share_groups_is_checked() {
    // A delivery: when it was fetched, what was said of it, and when that was confirmed.
    let during = |at: u64| Duration::from_secs(at)..Duration::from_secs(at + 1);
    for (deliveries, has_letter, expected) in [
        (
            vec![
                (0, RELEASE, Some(2)),
                (4, ACCEPT, None),
                (8, ACCEPT, Some(10)),
            ],
            false,
            vec![],
        ),
        (vec![(0, REJECT, Some(2))], true, vec![]),
        (vec![(0, REJECT, Some(2))], false, vec![Skipped]),
        (vec![(0, RELEASE, Some(2))], false, vec![Skipped]),
        (
            vec![(0, ACCEPT, Some(2)), (4, ACCEPT, None)],
            false,
            vec![Redelivered],
        ),
        (
            vec![(0, ACCEPT, Some(8)), (4, ACCEPT, None)],
            false,
            vec![LentTwice],
        ),
        (vec![(0, GAP, Some(8)), (4, GAP, Some(6))], true, vec![]),
        (
            vec![(0, GAP, Some(2)), (4, ACCEPT, None)],
            true,
            vec![Redelivered],
        ),
    ] {
        let loans = deliveries.iter().map(|(at, kind, confirmed)| Loan {
            fetched: during(*at),
            kind: Some(*kind),
            confirmed: confirmed.map(during),
        });
        let letters: BTreeSet<_> = has_letter.then_some((0, 0)).into_iter().collect();
        let breaches = check(
            &[((0, 0), loans.collect())].into(),
            &[(0, 0)].into(),
            &letters,
        );
        assert_eq!(
            breaches.iter().map(|it| it.rule).collect::<Vec<_>>(),
            expected,
            "{deliveries:?}"
        );
    }
}
