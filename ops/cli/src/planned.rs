//! Shows the moves of a plan.

use serde::Serialize;
use streambus_operations::PlannedReassignment;
use streambus_operations::nodes::ids;
use streambus_terminal::output::{bytes, table};

use crate::json;

/// A table, or nothing without moves. It has a column of directories only if a move names one.
pub(crate) fn to_text(moves: &[PlannedReassignment]) -> String {
    let heads = ["TOPIC", "PARTITION", "FROM", "TO", "COPIES", "DIRECTORIES"];
    let columns = heads.len() - usize::from(moves.iter().all(|one| one.directories.is_empty()));
    let rows = moves.iter().map(|one| {
        let directories = one
            .directories
            .iter()
            .map(|(id, path)| format!("{id}:{path}"));
        let row = [
            one.partition.topic.to_string(),
            one.partition.index.to_string(),
            ids(&one.from),
            ids(&one.to),
            one.bytes_to_copy.map_or_else(|| "?".to_owned(), bytes),
            directories.collect::<Vec<_>>().join(" "),
        ];
        row[..columns].to_vec()
    });
    let rows: Vec<Vec<String>> = rows.collect();
    if rows.is_empty() {
        String::new()
    } else {
        table(&heads[..columns], &rows)
    }
}

#[derive(Serialize)]
struct PlanOutput<T> {
    #[serde(flatten)]
    plan: T,
    bytes_to_copy: Option<u64>,
}

/// A plan with the bytes that all its `moves` copy.
pub(crate) fn to_json(plan: impl Serialize, moves: &[PlannedReassignment]) -> String {
    json::line(&PlanOutput {
        plan,
        bytes_to_copy: PlannedReassignment::total_bytes(moves),
    })
}

/// The end of a sentence about these moves, if their sizes are known.
pub(crate) fn copied(moves: &[PlannedReassignment]) -> String {
    let total = PlannedReassignment::total_bytes(moves);
    total.map_or_else(String::new, |total| {
        format!(", which copies {}", bytes(total))
    })
}
