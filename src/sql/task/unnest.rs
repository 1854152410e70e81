//! Repeats a row for each item of a list.

use super::status::Problem;
use crate::expr::Leaf;
use crate::plan::Stage;
use crate::values::Value;
use crate::work::{self, COUNTED_FROM_BYTES};

/// Calls `pass` for each row that the stage's lists from `index` on make of `row`. An item that
/// fails does not stop the others. Returns whether any row has passed, or the first problem.
#[inline]
pub(super) fn each_row(
    stage: &Stage,
    index: usize,
    row: &mut [Value<'_>],
    pass: &mut impl FnMut(&mut [Value<'_>]) -> Result<bool, Problem>,
) -> Result<bool, Problem> {
    let Some(list) = stage.unnests.get(index) else {
        return pass(row);
    };
    let list = list.eval(row)?.into_owned();
    let Some(length) = list.length().or(list.is_null().then_some(0)) else {
        return Err(format!("UNNEST takes a list, not {}", list.described()).into());
    };
    // Lists multiply, so each item counts towards the bounds of the row.
    work::build(length * COUNTED_FROM_BYTES)?;
    let slots = [Leaf::Item(index), Leaf::Ordinal(index)]
        .map(|own| stage.leaves.iter().position(|it| *it == own));
    let mut result = Ok(false);
    let mut place = 0;
    list.each_item(|item| {
        place += 1;
        for (slot, value) in slots.into_iter().zip([item, Value::Int(place)]) {
            if let Some(slot) = slot {
                row[slot] = value.into_owned();
            }
        }
        let passed = work::check()
            .map_err(Problem::from)
            .and_then(|()| each_row(stage, index + 1, row, pass));
        if let Ok(before) = result {
            result = passed.map(|passed| before | passed);
        }
    });
    result
}
