//! The metadata that cores have.

use streambus_tests::checkers::Rule::Metadata;
use streambus_tests::checkers::metadata::check;

use super::{Case, run};

/// Images that may and may not be there together.
const CASES: &[Case] = &[
    (
        "each index has its own image",
        |history| history.images.extend([(1, 7), (2, 8), (3, 7)]),
        &[],
    ),
    (
        "two cores differ",
        |history| history.images.extend([(1, 7), (2, 8), (2, 9)]),
        &[Metadata],
    ),
];

#[test]
fn images_of_one_index_are_equal() {
    // Proves that two different images at one index are reported, and a change between indexes is
    // not.
    run(check, CASES);
}
