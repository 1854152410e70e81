//! Keeps the points that nodes have sent. A node's history ends with its process, and the past of a
//! plot must not change then.

use std::collections::BTreeMap;
use std::sync::Mutex;

use streambus_runtime::lock;

use super::history::KEPT_MS;

/// The most plots. The one that was shown longest ago makes room.
const PLOTS_MAX: usize = 256;
/// Times are computed from ages, so the same point has other times in two answers. Samples are
/// twice as far apart.
const JITTER_MS: u64 = 900;

/// The points of each node, with their milliseconds since 1970, the oldest first.
pub(crate) type PointsByNode<T> = BTreeMap<i32, Vec<(u64, T)>>;

/// Plots by name, each with the time when it was last shown.
#[derive(Default)]
pub(crate) struct PlotMemory<T>(Mutex<BTreeMap<String, (u64, PointsByNode<T>)>>);

impl<T: Clone> PlotMemory<T> {
    /// The fresh points, after those that their nodes no longer send.
    pub(crate) fn complete(
        &self,
        plot: &str,
        now_ms: u64,
        fresh: PointsByNode<T>,
    ) -> PointsByNode<T> {
        let mut plots = lock(&self.0);
        let (_, mut known) = plots.remove(plot).unwrap_or_default();
        for (node, points) in fresh {
            let first_ms = points.first().map_or(u64::MAX, |(time_ms, _)| *time_ms);
            let own = known.entry(node).or_default();
            own.retain(|(time_ms, _)| time_ms + JITTER_MS < first_ms);
            own.extend(points);
        }
        known.retain(|_, points| {
            points.retain(|(time_ms, _)| now_ms.abs_diff(*time_ms) <= KEPT_MS);
            !points.is_empty()
        });
        if plots.len() >= PLOTS_MAX {
            let oldest = plots.values().map(|(shown_ms, _)| *shown_ms).min();
            plots.retain(|_, (shown_ms, _)| Some(*shown_ms) != oldest);
        }
        if !known.is_empty() {
            plots.insert(plot.to_owned(), (now_ms, known.clone()));
        }
        known
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_past_outlasts_the_death_and_the_restart_of_a_node() {
        let memory = PlotMemory::default();
        for (now_ms, sent, expected) in [
            (5_000, Some(vec![(2_000, 'a'), (4_000, 'b')]), "ab"),
            (7_000, Some(vec![(4_100, 'b'), (6_100, 'c')]), "abc"),
            (9_000, None, "abc"),
            (20_000, Some(vec![(19_000, 'd')]), "abcd"),
            (KEPT_MS + 5_000, None, "cd"),
        ] {
            let all = memory.complete(
                "g",
                now_ms,
                sent.map(|points| (1, points)).into_iter().collect(),
            );
            assert_eq!(
                all[&1].iter().map(|point| point.1).collect::<String>(),
                expected
            );
        }
    }
}
