//! The metrics of this node at one moment, read from Prometheus's text format.

use std::collections::BTreeMap;

use streambus_telemetry::Registry;

use super::history::{CoreFigures, TopicFigures};

/// Counters are totals since the start of the node.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Sample {
    pub(super) cores: BTreeMap<u32, CoreFigures>,
    /// The number of produce requests up to each time in milliseconds, the shortest first.
    pub(super) produce_times: Vec<(f64, f64)>,
    pub(super) topics: BTreeMap<String, TopicFigures>,
    pub(super) group_lags: BTreeMap<String, f64>,
    /// Groups with partitions whose leaders have not answered.
    pub(super) unmeasured: Vec<String>,
    /// Whether there are groups past `metrics.groups_max`.
    pub(super) is_cut: bool,
}

type Labels<'a> = BTreeMap<&'a str, String>;

impl Sample {
    /// The text names only some topics, so their figures come from the registry itself.
    #[expect(clippy::cast_precision_loss, reason = "exact up to 2^53")]
    pub(super) fn take(metrics: &Registry) -> Sample {
        let mut sample = Sample::parse(&metrics.render());
        sample.is_cut = metrics.lags_are_cut();
        for (name, traffic) in metrics.topic_traffic() {
            let figures = TopicFigures {
                bytes_in: traffic.bytes_in as f64,
                bytes_out: traffic.bytes_out as f64,
                records_in: traffic.records_in as f64,
                lag: None,
            };
            sample.topics.insert(name.to_string(), figures);
        }
        for (name, lag) in metrics.topic_lags() {
            sample.topics.entry(name.to_string()).or_default().lag = Some(lag as f64);
        }
        sample
    }

    /// Lines that make no sense are left out.
    fn parse(text: &str) -> Sample {
        let mut sample = Sample::default();
        for (name, rest) in text
            .lines()
            .filter_map(|line| line.strip_prefix("streambus_")?.split_once('{'))
        {
            sample.add(name, rest);
        }
        sample
    }

    /// Looks at the name first: most lines are of no use, and their labels take long to read.
    fn add(&mut self, name: &str, rest: &str) -> Option<()> {
        if let Some(field) = core_field(name) {
            let (labels, value) = series(rest)?;
            let core = labels.get("core")?.parse().ok()?;
            *field(self.cores.entry(core).or_default()) += value;
        } else if name == "group_lag_sum" {
            let (mut labels, value) = series(rest)?;
            self.group_lags.insert(labels.remove("group")?, value);
        } else if name == "group_unmeasured_partitions" {
            let (mut labels, value) = series(rest)?;
            self.unmeasured
                .extend(labels.remove("group").filter(|_| value > 0.0));
        } else if name == "request_duration_seconds_bucket" && rest.starts_with("api=\"Produce\"") {
            let (labels, value) = series(rest)?;
            let seconds: f64 = labels.get("le")?.parse().ok()?;
            // JSON has no infinity. Each bucket is twice as wide as the one before it.
            let beyond = || self.produce_times.last().map(|(ms, _)| ms * 2.0);
            let ms = Some(seconds * 1e3).filter(|ms| ms.is_finite());
            self.produce_times.push((ms.or_else(beyond)?, value));
        }
        Some(())
    }
}

fn core_field(name: &str) -> Option<fn(&mut CoreFigures) -> &mut f64> {
    Some(match name {
        "core_busy_seconds_total" => |core| &mut core.busy,
        "produce_bytes_total" => |core| &mut core.bytes_in,
        "fetch_bytes_total" => |core| &mut core.bytes_out,
        "produce_records_total" => |core| &mut core.records_in,
        "requests_total" => |core| &mut core.requests,
        "connections_open" => |core| &mut core.connections,
        "leaders" => |core| &mut core.leaders,
        "replicas" => |core| &mut core.replicas,
        "disk_bytes" => |core| &mut core.disk_bytes,
        _ => return None,
    })
}

/// The labels and the value of a line, from what follows its opening brace.
fn series(rest: &str) -> Option<(Labels<'_>, f64)> {
    let (mut rest, value) = rest.rsplit_once("} ")?;
    let mut labels = Labels::new();
    while let Some((name, quoted)) = rest.split_once("=\"") {
        let mut letters = quoted.chars();
        let mut text = String::new();
        while let Some(letter) = letters.next().filter(|letter| *letter != '"') {
            text.push(match letter {
                '\\' => letters.next().map(|it| if it == 'n' { '\n' } else { it })?,
                letter => letter,
            });
        }
        labels.insert(name.trim_start_matches(','), text);
        rest = letters.as_str();
    }
    let value = value.parse().ok().filter(|it: &f64| it.is_finite())?;
    Some((labels, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = r#"# HELP streambus_requests_total {
streambus_requests_total{core="1",api="Fetch"} 2
streambus_requests_total{core="1",api="Produce"} 3
streambus_request_duration_seconds_bucket{api="Fetch",le="0.001"} 9
streambus_request_duration_seconds_bucket{api="Produce",le="0.001"} 1
streambus_request_duration_seconds_bucket{api="Produce",le="+Inf"} 3
streambus_group_lag_sum{group="a\"} 7\\\n"} 11
"#;

    #[test]
    fn series_are_summed_by_core() {
        let sample = Sample::parse(TEXT);
        assert_eq!(sample.cores.get(&1).map(|core| core.requests), Some(5.0));
        assert_eq!(sample.produce_times, [(1.0, 1.0), (2.0, 3.0)]);
        assert_eq!(sample.group_lags.get("a\"} 7\\\n"), Some(&11.0));
    }

    #[test]
    fn a_damaged_line_leaves_the_others() {
        for (at, letter) in
            (0..TEXT.len()).flat_map(|at| "{}\"\\ \né=".chars().map(move |it| (at, it)))
        {
            let last = "streambus_group_lag_sum{group=\"last\"} 1";
            let damaged = format!("{}{letter}{}\n{last}", &TEXT[..at], &TEXT[at + 1..]);
            let lags = Sample::parse(&damaged).group_lags;
            assert_eq!(lags.get("last"), Some(&1.0), "{damaged}");
        }
    }
}
