//! Reports the aborted transactions that a repair loses, and copies the others.
//!
//! A repair does not rebuild the lost ones from the batches. A transaction may begin in an earlier
//! table, and its marker is often in the same damaged block as its entry.

use streambus_proto::ids::Offset;
use streambus_proto::records::AbortedTransaction;

use super::logs::Logs;
use super::tables::{DamagedRange, hits};
use super::{Finding, LostRange};
use crate::error::StorageError;
use crate::manifest::TableEntry;
use crate::table::footer::TablePart;
use crate::table::reader::Table;

const CONSEQUENCE: &str = "unless another copy replaces this one, read_committed consumers may \
                           get their records, also those at earlier offsets";

/// Adds to the finding of a damaged range which partitions lose aborted transactions with it.
pub(super) fn report_damaged(
    finding: &mut Finding,
    bad: &DamagedRange,
    (table, entry): (&Table, &TableEntry),
    logs: &Logs,
) {
    let lost = logs.parts(table, entry).filter_map(|(part, end)| {
        let list = part.aborted_range(0..part.notes.aborted_count);
        let is_hit = !list.is_empty() && hits(std::slice::from_ref(bad), &list);
        let (key, start) = (part.key, part.start);
        logs.needed_of(LostRange { key, start, end })
            .filter(|_| is_hit)
    });
    let places: Vec<String> = lost.map(place).collect();
    if !places.is_empty() {
        finding.what = format!(
            "{}; a repair forgets transactions that were aborted in {}; {CONSEQUENCE}",
            finding.what,
            places.join(", ")
        );
    }
}

/// Adds a warning to the finding of a dropped table, if a partition keeps earlier records. Without
/// the footer it is unknown whether the table had aborted transactions.
pub(super) fn report_dropped(finding: &mut Finding, logs: &Logs) {
    let has_earlier = |lost: &LostRange| {
        let (key, start, end) = (lost.key, Offset(0), lost.start);
        logs.needed_of(LostRange { key, start, end }).is_some()
    };
    if finding.lost.iter().any(has_earlier) {
        finding.what = format!(
            "{}; if transactions were aborted at the lost offsets, a repair forgets them; \
             {CONSEQUENCE}",
            finding.what
        );
    }
}

fn place(range: LostRange) -> String {
    let (index, topic) = (range.key.index, range.key.topic);
    let (first, last) = (range.start.0, range.end.0 - 1);
    format!("partition {index} of topic {topic} at offsets {first} to {last}")
}

/// Reads the aborted transactions of a part that are in no damaged range.
pub(super) async fn read_valid(
    table: &Table,
    part: &TablePart,
    bad: &[DamagedRange],
) -> Result<Vec<AbortedTransaction>, StorageError> {
    let count = part.notes.aborted_count;
    let is_damaged = |number: &u32| hits(bad, &part.aborted_range(*number..number + 1));
    let (mut valid, mut begin) = (Vec::new(), 0);
    for end in (0..count).filter(is_damaged).chain([count]) {
        valid.extend(table.aborted(part, begin..end).await?);
        begin = end + 1;
    }
    Ok(valid)
}
