//! The metrics of one node at one moment.

use std::collections::BTreeMap;
use std::time::Instant;

/// Each metric's values, summed up by their first label: the core, the topic or the group.
#[derive(Debug)]
pub(super) struct Sample {
    pub(super) admin: String,
    pub(super) at: Instant,
    metrics: BTreeMap<String, BTreeMap<String, f64>>,
}

impl Sample {
    /// Reads Prometheus's text format. Lines that make no sense are left out.
    pub(super) fn parse(admin: &str, text: &str, at: Instant) -> Sample {
        let mut metrics: BTreeMap<String, BTreeMap<String, f64>> = BTreeMap::new();
        let lines = text.lines().filter(|line| !line.starts_with('#'));
        for (name, label, value) in lines.filter_map(series) {
            *metrics
                .entry(name.to_owned())
                .or_default()
                .entry(label)
                .or_default() += value;
        }
        let admin = admin.to_owned();
        Sample { admin, at, metrics }
    }

    /// Whether the node has left out the series of topics and groups.
    pub(super) fn lacks_names(&self) -> bool {
        self.value("streambus_scrape_names_hidden", "") == Some(1.0)
    }

    /// The labels that a metric has.
    pub(super) fn labels(&self, metric: &str) -> impl Iterator<Item = &String> {
        self.metrics
            .get(metric)
            .into_iter()
            .flat_map(BTreeMap::keys)
    }

    pub(super) fn value(&self, metric: &str, label: &str) -> Option<f64> {
        self.metrics.get(metric)?.get(label).copied()
    }
}

/// The name of a line, the value of its first label, and its value.
fn series(line: &str) -> Option<(&str, String, f64)> {
    let (head, value) = line.rsplit_once(' ')?;
    let (name, labels) = head.split_once('{').unwrap_or((head, ""));
    if name.ends_with("_bucket") {
        return None;
    }
    let mut letters = labels.split_once('"').map_or("", |(_, rest)| rest).chars();
    let mut label = String::new();
    while let Some(letter) = letters.next().filter(|letter| *letter != '"') {
        label.push(match letter {
            '\\' => letters.next().map(|it| if it == 'n' { '\n' } else { it })?,
            letter => letter,
        });
    }
    Some((
        name,
        label,
        value.parse().ok().filter(|it: &f64| it.is_finite())?,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "# HELP a 1\na{core=\"0\",api=\"x\"} 2\na{core=\"0\",api=\"y\"} 3\n\
                        g{group=\"q\\\"} 7\\\\\\n\"} 1e3\nplain 4\nbad NaN\n";

    #[test]
    fn series_are_summed_by_their_first_label() {
        let sample = Sample::parse("n", TEXT, Instant::now());
        let asked = [("a", "0"), ("g", "q\"} 7\\\n"), ("plain", ""), ("bad", "")];
        let found = asked.map(|(metric, label)| sample.value(metric, label));
        assert_eq!(found, [Some(5.0), Some(1_000.0), Some(4.0), None]);
    }

    #[test]
    fn a_damaged_line_leaves_the_others() {
        for (at, letter) in
            (0..TEXT.len()).flat_map(|at| "{}\"\\ \né".chars().map(move |it| (at, it)))
        {
            let damaged = format!("{}{letter}{}\nlast 1", &TEXT[..at], &TEXT[at + 1..]);
            let sample = Sample::parse("n", &damaged, Instant::now());
            assert_eq!(sample.value("last", ""), Some(1.0), "{damaged}");
        }
    }
}
