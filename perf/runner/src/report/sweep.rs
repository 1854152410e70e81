//! The points of a sweep, as a table and as a plot of latency against throughput.

use super::chart::{Axis, Series, lines};
use super::text::Table;
use super::{Report, RunResult, figure};
use crate::statistics::Spread;
use crate::units::number;

/// The runs of one scenario that count.
pub(super) struct SweepRuns<'r> {
    pub(super) scenario: &'static str,
    runs: Vec<&'r RunResult>,
}

impl Report {
    pub(super) fn sweeps(&self) -> Vec<SweepRuns<'_>> {
        let swept = self
            .runs
            .iter()
            .filter(|run| run.sweep.is_some() && run.void.is_none());
        let swept: Vec<_> = swept.collect();
        let scenarios = swept.chunk_by(|a, b| a.scenario == b.scenario);
        scenarios
            .map(|runs| SweepRuns {
                scenario: runs[0].scenario,
                runs: runs.to_vec(),
            })
            .collect()
    }
}

impl SweepRuns<'_> {
    /// The figures of throughput, latency and cost.
    fn figures(&self) -> [&'static str; 3] {
        let either = |best: &'static str, other| {
            let has_best = self.runs.iter().all(|run| run.figures.contains_key(best));
            if has_best { best } else { other }
        };
        [
            either("produce_mb_per_second", "consume_mb_per_second"),
            either("end_to_end_p99_ms", "produce_p99_ms"),
            "broker_cpu_seconds_per_gb",
        ]
    }

    fn titles(&self) -> [String; 3] {
        self.figures()
            .map(figure::describe)
            .map(|what| format!("{}, {}", what.title, what.unit))
    }

    /// For each broker and point, one of its runs and the medians of the figures.
    fn medians(&self) -> Vec<(&RunResult, [Option<f64>; 3])> {
        let mut runs = self.runs.clone();
        runs.sort_by_key(|run| self.runs.iter().position(|one| one.broker == run.broker));
        let points = runs.chunk_by(|a, b| a.broker == b.broker && a.sweep == b.sweep);
        let medians = points.map(|runs| {
            let median = |name: &str| {
                let values = runs.iter().filter_map(|run| run.figures.get(name).copied());
                Some(Spread::of(&values.collect::<Vec<_>>())?.median)
            };
            (runs[0], self.figures().map(median))
        });
        medians.collect()
    }

    pub(super) fn table(&self) -> Table {
        let rows = self.medians().into_iter().map(|(run, values)| {
            let mut row = vec![run.label(), run.broker.clone()];
            row.extend(values.map(|value| value.map_or("-".to_owned(), number)));
            row
        });
        let [rate, latency, cost] = self.titles();
        Table::new(&["SWEEP", "BROKER", &rate, &latency, &cost], rows)
    }

    /// Empty for a scenario without a latency.
    pub(super) fn plot(&self) -> String {
        let medians = self.medians();
        let brokers = medians.chunk_by(|a, b| a.0.broker == b.0.broker);
        let series = brokers.map(|own| {
            let points = own.iter().filter_map(|(run, [rate, latency, _])| {
                Some((rate.zip(*latency)?, run.sweep.clone()?))
            });
            let (points, marks) = points.unzip();
            Series {
                name: own[0].0.broker.clone(),
                points,
                marks,
            }
        });
        let series: Vec<_> = series.collect();
        let points = series.iter().flat_map(|one| &one.points);
        let Some(fastest) = points.clone().map(|at| at.0).reduce(f64::max) else {
            return String::new();
        };
        let [rate, latency, _] = self.titles();
        let across = Axis::linear(fastest, "");
        let up = Axis::logarithmic(points.map(|at| at.1));
        lines(&format!("{latency}, against {rate}"), &series, &across, &up)
    }
}
