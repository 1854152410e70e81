//! What must hold for the deliveries of a share group.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use super::{Breach, Rule};

/// Kafka's number for an offset without a record.
pub const GAP: i8 = 0;
/// For an acceptance.
pub const ACCEPT: i8 = 1;
/// For a release.
pub const RELEASE: i8 = 2;
/// For a rejection.
pub const REJECT: i8 = 3;

/// One delivery of a record, and what its member said.
#[derive(Debug, Clone)]
pub struct Loan {
    /// From the request of the fetch to its response.
    pub fetched: Range<Duration>,
    /// The type of the acknowledgement, if one was sent.
    pub kind: Option<i8>,
    /// From that request to its response, if it had no error.
    pub confirmed: Option<Range<Duration>>,
}

/// The deliveries by partition and offset.
pub type Loans = BTreeMap<(i32, i64), Vec<Loan>>;

/// Checks a group without lag. `records` are those that it must have finished, and `letters` those
/// with a dead letter. Returns the first breach of each rule.
pub fn check(
    loans: &Loans,
    records: &BTreeSet<(i32, i64)>,
    letters: &BTreeSet<(i32, i64)>,
) -> Vec<Breach> {
    let mut first = BTreeMap::new();
    let mut require = |holds: bool, rule, place: &(i32, i64)| {
        if !holds {
            first.entry(rule).or_insert(*place);
        }
    };
    for (place, all) in loans {
        let mut ends = 0;
        for (loan, confirmed) in all
            .iter()
            .filter_map(|loan| Some((loan, loan.confirmed.as_ref()?)))
        {
            let is_meanwhile = |other: &Loan| {
                loan.fetched.end < other.fetched.start && other.fetched.end < confirmed.start
            };
            // Anybody may name a finished offset as a gap, so that proves no lock.
            let was_held = loan.kind != Some(GAP);
            require(
                !was_held || !all.iter().any(is_meanwhile),
                Rule::LentTwice,
                place,
            );
            require(
                loan.kind != Some(REJECT) || letters.contains(place),
                Rule::Skipped,
                place,
            );
            if loan.kind != Some(RELEASE) {
                ends += usize::from(was_held);
                require(
                    ends <= 1 && all.iter().all(|other| other.fetched.start < confirmed.end),
                    Rule::Redelivered,
                    place,
                );
            }
        }
    }
    for place in records.difference(letters) {
        let mut all = loans.get(place).into_iter().flatten();
        require(
            all.any(|loan| loan.kind == Some(ACCEPT)),
            Rule::Skipped,
            place,
        );
    }
    let breach = |(rule, place)| Breach::new(rule, format!("{place:?}: {:?}", loans.get(&place)));
    first.into_iter().map(breach).collect()
}
