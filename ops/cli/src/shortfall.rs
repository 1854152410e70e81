//! Shows topics that have fewer replicas than their replication factor, until more nodes join.

use streambus_operations::topics::Shortfall;

/// The most topics that a text names.
const NAMED_MAX: usize = 5;

/// One line, or nothing.
pub(crate) fn to_text(all: &[Shortfall]) -> String {
    let named = all.iter().take(NAMED_MAX);
    let named = named.map(|one| {
        format!(
            "{} has {} of {} replicas",
            one.topic, one.replicas, one.wanted
        )
    });
    let mut parts: Vec<String> = named.collect();
    if parts.is_empty() {
        return String::new();
    }
    if all.len() > NAMED_MAX {
        parts.push(format!("and {} more", all.len() - NAMED_MAX));
    }
    format!(
        "{}: each replica needs a node of its own, so the rest come as nodes join\n",
        parts.join(", ")
    )
}
