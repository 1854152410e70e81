//! A report as one HTML file.

use super::chart::{Axis, Series, bars, escape, join, lines};
use super::text::Table;
use super::{Moment, Report, RunResult, figure};
use crate::compare::Comparison;
use crate::units::whole;

const STYLE: &str = include_str!("page.css");
/// The figures of a comparison that get bars, besides its headline.
const BARS: [&str; 7] = [
    "produce_p50_ms",
    "produce_p99_ms",
    "end_to_end_p50_ms",
    "broker_cpu_seconds_per_gb",
    "broker_memory_mib",
    "broker_written_bytes_per_byte",
    "device_written_bytes_per_byte",
];

impl Report {
    pub(crate) fn html(&self) -> String {
        let mut body = paragraphs("problem", &self.problems());
        if self.comparisons.len() > 1 || self.comparisons.is_empty() && self.runs.len() > 1 {
            body += &table(&self.summary());
        }
        let skipped: Vec<_> = self
            .skipped
            .iter()
            .map(|why| format!("Skipped {why}"))
            .collect();
        body += &paragraphs("note", &skipped);
        for sweep in self.sweeps() {
            body += &heading(sweep.scenario, "The medians at each point of the sweep.");
            body += &grid([sweep.plot()]);
            body += &table(&sweep.table());
        }
        body.extend(self.comparisons.iter().map(|one| self.comparison_html(one)));
        let alone = self
            .runs
            .iter()
            .filter(|run| run.pair.is_none() && run.void.is_none());
        body.extend(alone.map(run_html));
        if !self.limits.is_empty() {
            body += "<h2>What the machine allows</h2>\n";
            body += &table(&self.limits_table());
        }
        let command = escape(&self.command);
        let machine = escape(&self.machine_line());
        let runner = self.runner;
        format!(
            "<!DOCTYPE html>\n<html lang=\"en\"><head><meta charset=\"utf-8\">\n\
             <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
             <meta http-equiv=\"Content-Security-Policy\" \
             content=\"default-src 'none'; style-src 'unsafe-inline'\">\n\
             <title>Performance report</title>\n<style>\n{STYLE}</style></head>\n<body><main>\n\
             <h1>Performance report</h1>\n<p>streambus perf {runner} on {machine}<br>\
             <code>{command}</code></p>\n\
             {body}</main></body></html>\n"
        )
    }

    fn comparison_html(&self, comparison: &Comparison) -> String {
        let sides = [&comparison.first, &comparison.second];
        let has_bars = |name: &str| name == comparison.headline || BARS.contains(&name);
        let shown = comparison.figures.iter().filter(|one| has_bars(&one.name));
        let side_by_side = shown.map(|one| {
            let what = figure::describe(&one.name);
            let title = format!(
                "{}, {}: {}",
                what.title,
                what.unit,
                one.verdict.words(one.interval)
            );
            let first = one.first.median;
            let second = one.second.median;
            bars(&title, &[(sides[0], first, 0), (sides[1], second, 1)])
        });
        let typical = sides.map(|broker| self.typical_run(comparison, broker));
        let typical: Vec<_> = typical.into_iter().flatten().collect();
        let title = comparison.title() + ". The curves are those of each broker's median run.";
        join([
            heading(&comparison.label(), &title),
            paragraphs("note", &self.notes_of(comparison)),
            grid(side_by_side),
            charts(&typical),
            table(&comparison.table()),
            join(typical.first().map(|run| workload(run))),
        ])
    }
}

fn run_html(run: &RunResult) -> String {
    join([
        heading(&run.label(), &run.title()),
        paragraphs("note", &run.all_notes()),
        charts(&[run]),
        table(&run.table()),
        workload(run),
    ])
}

fn heading(scenario: &str, title: &str) -> String {
    let scenario = escape(scenario);
    let id = scenario.replace(' ', "-");
    format!(
        "<h2 id=\"{id}\">{scenario}</h2>\n<p>{}</p>\n",
        escape(title)
    )
}

fn paragraphs(class: &str, lines: &[String]) -> String {
    let paragraph = |line: &String| format!("<p class=\"{class}\">{}</p>\n", escape(line));
    join(lines.iter().map(paragraph))
}

fn workload(run: &RunResult) -> String {
    let json = escape(&serde_json::to_string_pretty(&run.workload).unwrap_or_default());
    format!("<details><summary>The workload</summary><pre>{json}</pre></details>\n")
}

fn table(table: &Table) -> String {
    let heads = table
        .heads
        .iter()
        .map(|head| format!("<th>{}</th>", escape(head)));
    let cell = |text: &String| match text.as_str() {
        "better" | "worse" => format!("<td class=\"{text}\">{text}</td>"),
        _ => format!("<td>{}</td>", escape(text)),
    };
    let row = |cells: &Vec<String>| format!("<tr>{}</tr>\n", join(cells.iter().map(cell)));
    let heads = join(heads);
    let rows = join(table.rows.iter().map(row));
    format!("<div class=\"table\"><table><tr>{heads}</tr>\n{rows}</table></div>\n")
}

/// The charts of one run, or of a run of each broker.
fn charts(runs: &[&RunResult]) -> String {
    let label = |run: &RunResult, what: &str| match runs {
        [_] => what.to_owned(),
        _ => format!("{}, {what}", run.broker),
    };
    let mut curves = Vec::new();
    for name in ["produce", "end_to_end", "connect", "quiet_produce"] {
        for (run, curve) in runs
            .iter()
            .filter_map(|run| Some((run, run.latencies.get(name)?)))
        {
            let nines = |(percent, ms): &(f64, f64)| (-(1.0 - percent / 100.0).log10(), *ms);
            curves.push(Series {
                marks: Vec::new(),
                name: label(run, &name.replace('_', " ")),
                points: curve.percentile_ms.iter().map(nines).collect(),
            });
        }
    }
    let over_time = |what: &str, value: fn(&Moment) -> f64| {
        let series = runs.iter().map(|run| Series {
            marks: Vec::new(),
            name: label(run, what),
            points: run
                .timeline
                .iter()
                .map(|one| (one.seconds, value(one)))
                .collect(),
        });
        let has_values = |one: &Series| one.points.iter().any(|point| point.1 > 0.0);
        series.filter(has_values).collect::<Vec<_>>()
    };
    let mut rates = over_time("produce", |one| one.produce_mb_per_second);
    rates.extend(over_time("consume", |one| one.consume_mb_per_second));
    let slowest = over_time("produce", |one| one.produce_max_ms);
    let mut pieces = Vec::new();
    if !curves.is_empty() {
        let up = Axis::logarithmic(curves.iter().flat_map(|one| &one.points).map(|at| at.1));
        pieces.push(lines(
            "Latency by percentile, ms",
            &curves,
            &Axis::percentiles(),
            &up,
        ));
    }
    pieces.push(timeline("Rate over time, MB/s", &rates));
    pieces.push(timeline("Slowest acknowledgement over time, ms", &slowest));
    let mut inside = Vec::new();
    for (color, run) in runs.iter().enumerate() {
        for request in run.stages.chunk_by(|a, b| a.request == b.request) {
            let stages: Vec<_> = request
                .iter()
                .map(|one| (one.name, one.mean_ms, color))
                .collect();
            let title = format!("Stages of a {} request, mean ms", request[0].request);
            let title = match runs {
                [_] => title,
                _ => format!("{title} ({})", run.broker),
            };
            inside.push(bars(&title, &stages));
        }
        inside.push(search(run));
    }
    grid(pieces) + &grid(inside)
}

fn grid(figures: impl IntoIterator<Item = String>) -> String {
    format!("<div class=\"charts\">{}</div>\n", join(figures))
}

fn timeline(title: &str, series: &[Series]) -> String {
    if series.is_empty() {
        return String::new();
    }
    let points = series.iter().flat_map(|one| &one.points);
    let (seconds, top) = points.fold((0.0, 0.0), |max, at| (at.0.max(max.0), at.1.max(max.1)));
    lines(
        title,
        series,
        &Axis::linear(seconds, " s"),
        &Axis::linear(top, ""),
    )
}

/// The p99 at each rate that a search tried, green if it holds and red if not.
fn search(run: &RunResult) -> String {
    if run.search.is_empty() {
        return String::new();
    }
    let mut trials: Vec<_> = run.search.iter().collect();
    trials.sort_by_key(|trial| trial.records_per_second);
    let label = |rate: u64| format!("{}/s", whole(rate));
    let labels: Vec<_> = trials
        .iter()
        .map(|one| label(one.records_per_second))
        .collect();
    let rows = trials.iter().zip(&labels);
    let rows = rows.map(|(one, label)| (&**label, one.p99_ms, if one.holds { 2 } else { 4 }));
    bars(
        "p99 at each rate that was tried, ms",
        &rows.collect::<Vec<_>>(),
    )
}
