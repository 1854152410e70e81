//! When the metadata can forget deleted topics: once no node has data of them.

use std::collections::BTreeMap;

/// The deleted topics that the controller wants to forget, and how far each node is. `N` identifies
/// a node, `T` a topic. An index is a position in the metadata log.
#[derive(Debug)]
pub struct Deletions<N, T> {
    /// For each node: it has no data of topics that were deleted before this index.
    dropped_before: BTreeMap<N, u64>,
    /// Topics that were deleted before this index.
    waiting: Option<(u64, Vec<T>)>,
}

impl<N, T> Default for Deletions<N, T> {
    fn default() -> Self {
        Deletions {
            dropped_before: BTreeMap::new(),
            waiting: None,
        }
    }
}

impl<N: Ord, T> Deletions<N, T> {
    /// A node reports that it has no data of topics that were deleted before `index`.
    pub fn record_dropped(&mut self, node: N, index: u64) {
        self.dropped_before.insert(node, index);
    }

    /// The topics that can be forgotten, if every node has dropped them. `now` is the present index
    /// with all deleted topics.
    pub fn due(
        &mut self,
        mut nodes: impl Iterator<Item = N>,
        now: (u64, impl FnOnce() -> Vec<T>),
    ) -> Option<Vec<T>> {
        let (index, deleted) = now;
        let (from, _) = self.waiting.get_or_insert_with(|| (index, deleted()));
        let has_dropped = |node| self.dropped_before.get(&node) >= Some(from);
        if !nodes.all(has_dropped) {
            return None;
        }
        let (_, topics) = self.waiting.take()?;
        (!topics.is_empty()).then_some(topics)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Row = (Option<(u8, u64)>, u64, &'static [u8], Option<&'static [u8]>);

    #[test]
    fn a_topic_is_forgotten_once_every_node_has_dropped_it() {
        // Proves when topics are due. Each row: what a node reports, the present index with the
        // deleted topics, and those that can be forgotten.
        let mut deletions = Deletions::default();
        let table: [Row; 8] = [
            (None, 10, &[1, 2], None),
            (Some((0, 12)), 12, &[1, 2, 3], None),
            (Some((1, 9)), 12, &[1, 2, 3], None),
            // Topic 3 was deleted later.
            (Some((1, 10)), 13, &[1, 2, 3], Some(&[1, 2])),
            (None, 14, &[3], None),
            (Some((0, 14)), 15, &[3], None),
            (Some((1, 20)), 20, &[3], Some(&[3])),
            (None, 20, &[], None),
        ];
        for (step, (report, index, deleted, expected)) in table.into_iter().enumerate() {
            if let Some((node, dropped_before)) = report {
                deletions.record_dropped(node, dropped_before);
            }
            let due = deletions.due([0, 1].into_iter(), (index, || deleted.to_vec()));
            assert_eq!(due.as_deref(), expected, "step {step}");
        }
    }
}
