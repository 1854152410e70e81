//! The metrics of this node at one moment, read from Prometheus's text format.

use std::collections::BTreeMap;

use super::history::{CoreFigures, TopicFigures};

/// Counters are totals since the start of the node.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Sample {
    pub(super) cores: BTreeMap<u32, CoreFigures>,
    /// The number of produce requests up to each time in milliseconds, the shortest first.
    pub(super) produce_times: Vec<(f64, f64)>,
    pub(super) topics: BTreeMap<String, TopicFigures>,
    pub(super) group_lags: BTreeMap<String, f64>,
}

type Labels<'a> = BTreeMap<&'a str, String>;

impl Sample {
    /// Lines that make no sense are left out.
    pub(super) fn parse(text: &str) -> Sample {
        let (mut sample, mut lags) = (Sample::default(), BTreeMap::<_, f64>::new());
        for line in text.lines() {
            let Some((name, rest)) = line.split_once('{') else {
                continue;
            };
            match name.strip_prefix("streambus_") {
                Some("group_lag") => {
                    if let Some((mut labels, lag)) = series(rest) {
                        let key = (labels.remove("topic"), labels.remove("group"));
                        *lags.entry(key).or_default() += lag;
                    }
                }
                Some(name) => drop(sample.add(name, rest)),
                None => {}
            }
        }
        for ((topic, _), lag) in lags {
            let own = sample.topics.entry(topic.unwrap_or_default()).or_default();
            own.lag = Some(own.lag.unwrap_or(0.0).max(lag));
        }
        sample
    }

    /// Looks at the name first: most lines are of no use, and their labels take long to read.
    fn add(&mut self, name: &str, rest: &str) -> Option<()> {
        if let Some(field) = core_field(name) {
            let (labels, value) = series(rest)?;
            let core = labels.get("core")?.parse().ok()?;
            *field(self.cores.entry(core).or_default()) += value;
        } else if let Some(field) = topic_field(name) {
            let (mut labels, value) = series(rest)?;
            *field(self.topics.entry(labels.remove("topic")?).or_default()) += value;
        } else if name == "group_lag_sum" {
            let (mut labels, value) = series(rest)?;
            self.group_lags.insert(labels.remove("group")?, value);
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

fn topic_field(name: &str) -> Option<fn(&mut TopicFigures) -> &mut f64> {
    Some(match name {
        "topic_bytes_in_total" => |topic| &mut topic.bytes_in,
        "topic_bytes_out_total" => |topic| &mut topic.bytes_out,
        "topic_records_in_total" => |topic| &mut topic.records_in,
        _ => return None,
    })
}

/// The labels and the value of a line, from what follows its opening brace.
fn series(rest: &str) -> Option<(Labels<'_>, f64)> {
    let (mut rest, value) = rest.rsplit_once("} ")?;
    let mut labels = Labels::new();
    while let Some((name, quoted)) = rest.split_once("=\"") {
        let (mut letters, mut text) = (quoted.chars(), String::new());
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
streambus_topic_bytes_in_total{topic="t"} 1e3
streambus_group_lag_sum{group="a\"} 7\\\n"} 11
streambus_group_lag{group="a",topic="t",partition="0"} 4
streambus_group_lag{group="a",topic="t",partition="1"} 7
streambus_group_lag{group="b",topic="t",partition="0"} 8
"#;

    #[test]
    fn series_are_summed_and_the_slowest_group_is_the_lag_of_a_topic() {
        let sample = Sample::parse(TEXT);
        let topic = &sample.topics["t"];
        let found = [sample.cores[&1].requests, topic.bytes_in];
        assert_eq!((found.to_vec(), topic.lag), (vec![5.0, 1e3], Some(11.0)));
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
