//! The tables of `streambus top`.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::Serialize;
use streambus_terminal::output::{bytes, count, plain, table};

use super::TopicOrder;
use super::sample::Sample;
use crate::json;

/// How a metric becomes a cell.
#[derive(Clone, Copy, PartialEq)]
enum Unit {
    /// Seconds each second, in percent.
    Busy,
    Rate,
    ByteRate,
    Count,
    Bytes,
}

/// The heading, the name in JSON, the metric without `streambus_`, and the unit.
type Column = (&'static str, &'static str, &'static str, Unit);

const CORES: &[Column] = &[
    (
        "BUSY",
        "busy_percent",
        "core_busy_seconds_total",
        Unit::Busy,
    ),
    (
        "REQUESTS/S",
        "requests_per_second",
        "requests_total",
        Unit::Rate,
    ),
    (
        "RECORDS/S",
        "records_in_per_second",
        "produce_records_total",
        Unit::Rate,
    ),
    (
        "IN/S",
        "bytes_in_per_second",
        "produce_bytes_total",
        Unit::ByteRate,
    ),
    (
        "OUT/S",
        "bytes_out_per_second",
        "fetch_bytes_total",
        Unit::ByteRate,
    ),
    ("ERRORS/S", "errors_per_second", "errors_total", Unit::Rate),
    ("CLIENTS", "connections", "connections_open", Unit::Count),
];
const TOPICS: &[Column] = &[
    (
        "IN/S",
        "bytes_in_per_second",
        "topic_bytes_in_total",
        Unit::ByteRate,
    ),
    (
        "OUT/S",
        "bytes_out_per_second",
        "topic_bytes_out_total",
        Unit::ByteRate,
    ),
    ("SIZE", "size_bytes", "topic_log_bytes", Unit::Bytes),
    (
        "RECORDS-IN/S",
        "records_in_per_second",
        "topic_records_in_total",
        Unit::Rate,
    ),
    (
        "RECORDS-OUT/S",
        "records_out_per_second",
        "topic_records_out_total",
        Unit::Rate,
    ),
];
const GROUPS: &[Column] = &[
    ("LAG", "lag", "group_lag_sum", Unit::Count),
    ("LAG-MAX", "lag_max", "group_lag_max", Unit::Count),
    (
        "UNCOMMITTED",
        "uncommitted",
        "group_uncommitted_records",
        Unit::Count,
    ),
];
/// The most characters of a name on a screen, so that the figures stay on it.
const NAME_WIDTH_MAX: usize = 40;

/// The names of a row, and a figure for each column.
type Row = (Vec<String>, Vec<u64>);

struct Panel {
    keys: &'static [&'static str],
    columns: &'static [Column],
    rows: Vec<Row>,
}

impl Panel {
    /// The names of each row, and its figures.
    fn named_figures(&self) -> impl Iterator<Item = (&[String], Figures)> {
        self.rows.iter().map(|(names, figures)| {
            let keys = self.columns.iter().map(|(_, key, _, _)| *key);
            (&names[..], keys.zip(figures.iter().copied()).collect())
        })
    }
}

/// The figures of a row, by the names that their columns have in JSON.
type Figures = BTreeMap<&'static str, u64>;

#[derive(Serialize)]
struct OverviewOutput<'a> {
    cores: Vec<CoreOutput<'a>>,
    topics: Vec<TopicOutput<'a>>,
    groups: Vec<GroupOutput<'a>>,
    problems: &'a [String],
    groups_left_out: u64,
}

#[derive(Serialize)]
struct CoreOutput<'a> {
    /// The node's admin address.
    node: &'a str,
    core: Option<u32>,
    #[serde(flatten)]
    figures: Figures,
}

#[derive(Serialize)]
struct TopicOutput<'a> {
    topic: &'a str,
    #[serde(flatten)]
    figures: Figures,
}

#[derive(Serialize)]
struct GroupOutput<'a> {
    group: &'a str,
    #[serde(flatten)]
    figures: Figures,
}

/// What happened between two samples of each node.
pub(super) struct Overview {
    panels: [Panel; 3],
    /// Why nodes are missing.
    problems: Vec<String>,
    /// The groups that the nodes coordinate, and show no lag of.
    groups_left_out: u64,
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "it saturates"
)]
fn figure((before, now): (&Sample, &Sample), (_, _, metric, unit): &Column, label: &str) -> u64 {
    let metric = format!("streambus_{metric}");
    let [earlier, value] = [before, now].map(|it| it.value(&metric, label).unwrap_or(0.0));
    // A counter that has gone back belongs to a node that has restarted.
    let grown = if value < earlier {
        value
    } else {
        value - earlier
    };
    let rate = grown / now.at.duration_since(before.at).as_secs_f64().max(0.001);
    let figure = match unit {
        Unit::Busy => (100.0 * rate).min(100.0),
        Unit::Rate | Unit::ByteRate => rate,
        Unit::Count | Unit::Bytes => value,
    };
    figure.round() as u64
}

/// A row for each label of the last column that the node has.
fn rows(pair: (&Sample, &Sample), columns: &[Column]) -> Vec<(String, Vec<u64>)> {
    let mut metrics = columns
        .iter()
        .map(|(_, _, metric, _)| format!("streambus_{metric}"));
    let last = metrics
        .rfind(|metric| pair.1.labels(metric).next().is_some())
        .unwrap_or_default();
    let figures = |label: &str| columns.iter().map(|it| figure(pair, it, label)).collect();
    pair.1
        .labels(&last)
        .map(|label| (label.clone(), figures(label)))
        .collect()
}

/// The sums over all nodes, with the largest figure in column `by` first.
fn summed(pairs: &[(&Sample, &Sample)], columns: &[Column], by: Option<usize>) -> Vec<Row> {
    let mut sums: BTreeMap<String, Vec<u64>> = BTreeMap::new();
    for (label, figures) in pairs.iter().flat_map(|pair| rows(*pair, columns)) {
        let sum = sums.entry(label).or_insert_with(|| vec![0; columns.len()]);
        for (sum, figure) in sum.iter_mut().zip(figures) {
            *sum = sum.saturating_add(figure);
        }
    }
    let mut all: Vec<Row> = sums
        .into_iter()
        .map(|(name, sum)| (vec![name], sum))
        .collect();
    all.sort_by_key(|(_, figures)| by.map(|by| Reverse(figures[by])));
    all
}

/// Whether an earlier address leads to the same node. No two start in the same microsecond.
fn is_repeated(samples: &[Result<Sample, String>], at: usize) -> bool {
    let start = |one: &Result<Sample, String>| {
        one.as_ref()
            .ok()?
            .value("process_start_time_seconds", "")
            .map(f64::to_bits)
    };
    start(&samples[at]).is_some_and(|own| samples[..at].iter().any(|one| start(one) == Some(own)))
}

/// Says so if the cluster has more nodes than were asked.
fn unasked(samples: &[Result<Sample, String>]) -> Option<String> {
    let column = ("", "", "cluster_nodes", Unit::Count);
    let nodes = samples
        .iter()
        .flatten()
        .map(|one| figure((one, one), &column, ""))
        .max()?;
    let asked = (0..samples.len())
        .filter(|at| !is_repeated(samples, *at))
        .count() as u64;
    (asked < nodes).then(|| {
        format!(
            "only the traffic and groups of {asked} of {nodes} nodes; repeat --admin for the others"
        )
    })
}

impl Overview {
    pub(super) fn between(
        before: &[Result<Sample, String>],
        now: &[Result<Sample, String>],
        order: TopicOrder,
    ) -> Overview {
        let pairs = (0..now.len())
            .filter(|at| !is_repeated(now, *at))
            .map(|at| (&before[at], &now[at]));
        let pairs = pairs.filter_map(|(before, now)| before.as_ref().ok().zip(now.as_ref().ok()));
        let (pairs, mut cores): (Vec<_>, _) = (pairs.collect(), Vec::new());
        for pair in &pairs {
            let mut own = rows(*pair, CORES);
            own.sort_by_key(|(core, _)| core.parse::<u32>().ok());
            cores.extend(
                own.into_iter()
                    .map(|(core, it)| (vec![pair.1.admin.clone(), core], it)),
            );
        }
        let by = match order {
            TopicOrder::In => Some(0),
            TopicOrder::Out => Some(1),
            TopicOrder::Size => Some(2),
            TopicOrder::Name => None,
        };
        let mut topics = summed(&pairs, TOPICS, by);
        topics.retain(|(name, figures)| name[0] != "(other)" || figures.iter().any(|it| *it > 0));
        let panel = |keys, columns, rows| Panel {
            keys,
            columns,
            rows,
        };
        let groups = summed(&pairs, GROUPS, Some(0));
        let unmeasured = summed(
            &pairs,
            &[("", "", "group_unmeasured_partitions", Unit::Count)],
            None,
        );
        let too_low = unmeasured
            .iter()
            .any(|(_, counts)| counts[0] > 0)
            .then(|| "a leader does not answer, so lags may be too low or absent".to_owned());
        let of_cores = summed(&pairs, &[("", "", "groups", Unit::Count)], None);
        let known: u64 = of_cores.iter().map(|(_, counts)| counts[0]).sum();
        Overview {
            groups_left_out: known.saturating_sub(groups.len() as u64),
            panels: [
                panel(&["node", "core"][..], CORES, cores),
                panel(&["topic"], TOPICS, topics),
                panel(&["group"], GROUPS, groups),
            ],
            problems: now
                .iter()
                .filter_map(|it| it.as_ref().err().cloned())
                .chain(unasked(now))
                .chain(too_low)
                .collect(),
        }
    }

    pub(super) fn to_json(&self) -> String {
        let [cores, topics, groups] = &self.panels;
        let cores = cores.named_figures().map(|(names, figures)| CoreOutput {
            node: &names[0],
            core: names[1].parse().ok(),
            figures,
        });
        let topics = topics.named_figures().map(|(names, figures)| TopicOutput {
            topic: &names[0],
            figures,
        });
        let groups = groups.named_figures().map(|(names, figures)| GroupOutput {
            group: &names[0],
            figures,
        });
        json::line(&OverviewOutput {
            cores: cores.collect(),
            topics: topics.collect(),
            groups: groups.collect(),
            problems: &self.problems,
            groups_left_out: self.groups_left_out,
        })
    }

    /// The tables in about this many lines. Short ones leave their room to the others.
    pub(super) fn to_text(&self, lines_max: usize) -> String {
        // Each table has a heading, a line for what is left out, and a gap.
        let room = lines_max.saturating_sub(3 * self.panels.len() + self.problems.len());
        let shown = |most: usize| {
            self.panels
                .iter()
                .map(|it| it.rows.len().min(most))
                .sum::<usize>()
        };
        let longest = self
            .panels
            .iter()
            .map(|it| it.rows.len())
            .max()
            .unwrap_or(0);
        let most = (1..=longest)
            .take_while(|most| shown(*most) <= room)
            .last()
            .unwrap_or(1);
        let width = if lines_max == usize::MAX {
            usize::MAX
        } else {
            NAME_WIDTH_MAX
        };
        let tables: Vec<String> = self
            .panels
            .iter()
            .map(|it| it.to_text(most, width))
            .collect();
        let problems = self.problems.iter().map(|problem| plain(problem) + "\n");
        let left_out = (self.groups_left_out > 0).then(|| {
            format!(
                "left out: {} without commits, of tenants, or past metrics.groups_max\n",
                count(self.groups_left_out, "group")
            )
        });
        problems
            .chain([tables.join("\n")])
            .chain(left_out)
            .collect()
    }

    /// The text that redraws a terminal of this size.
    pub(super) fn to_screen(&self, rows: usize, columns: usize) -> String {
        let text = self.to_text(rows);
        let lines = text
            .lines()
            .take(rows)
            .map(|line| console::truncate_str(line, columns, ""));
        format!("\x1b[H{}\x1b[J", lines.collect::<Vec<_>>().join("\x1b[K\n"))
    }
}

impl Panel {
    fn to_text(&self, most: usize, name_width: usize) -> String {
        let keys: Vec<String> = self.keys.iter().map(|key| key.to_uppercase()).collect();
        let heads = keys
            .iter()
            .map(String::as_str)
            .chain(self.columns.iter().map(|it| it.0));
        let cells = |(names, figures): &Row| {
            let names = names
                .iter()
                .map(|it| console::truncate_str(&plain(it), name_width, "…").into_owned());
            let figures = self
                .columns
                .iter()
                .zip(figures)
                .map(|(column, figure)| match column.3 {
                    Unit::Busy => format!("{figure}%"),
                    Unit::Rate | Unit::Count => figure.to_string(),
                    Unit::ByteRate | Unit::Bytes => bytes(*figure),
                });
            names.chain(figures).collect()
        };
        let rows: Vec<Vec<String>> = self.rows.iter().take(most).map(cells).collect();
        let text = table(&heads.collect::<Vec<_>>(), &rows);
        match self.rows.len().saturating_sub(most) {
            0 => text,
            more => format!("{text}and {more} more\n"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fmt::Write;
    use std::time::{Duration, Instant};

    use serde_json::{Value, json};

    use super::*;

    /// Two nodes, two seconds apart. The second has restarted, and a third does not answer.
    fn overview(topics: usize) -> Overview {
        let began = Instant::now();
        let sample = |admin, seconds, count: usize| {
            let mut text = format!(
                "streambus_connections_open{{core=\"0\"}} 3\nstreambus_core_busy_seconds_total{{core=\"0\"}} {}\n\
                 streambus_group_lag_max{{group=\"\x1b{admin}\"}} 1\nstreambus_group_lag_sum{{group=\"\x1b{admin}\"}} {count}\n",
                seconds / 2
            );
            for topic in 1..=topics {
                for metric in ["bytes_in", "records_out"] {
                    let _ = writeln!(
                        text,
                        "streambus_topic_{metric}_total{{topic=\"t{topic}\"}} {}",
                        count * topic
                    );
                }
            }
            Ok(Sample::parse(
                admin,
                &text,
                began + Duration::from_secs(seconds),
            ))
        };
        let before = [sample("a", 0, 100), sample("b", 0, 900), sample("c", 0, 0)];
        let now = [
            sample("a", 2, 300),
            sample("b", 2, 20),
            Err("c is down".to_owned()),
        ];
        Overview::between(&before, &now, TopicOrder::In)
    }

    #[test]
    fn rates_are_summed_over_nodes_and_sorted() {
        let json: Value = serde_json::from_str(&overview(2).to_json()).unwrap();
        let core = &json["cores"][1];
        let topic = &json["topics"][0];
        let found = [
            &core["node"],
            &core["core"],
            &core["busy_percent"],
            &topic["topic"],
            &topic["bytes_in_per_second"],
        ];
        assert_eq!(json!(found), json!(["b", 0, 50, "t2", 220]));
        assert_eq!(
            json!([&json["groups"][0]["lag"], &json["problems"]]),
            json!([300, ["c is down"]])
        );
    }

    #[test]
    fn a_screen_has_all_tables_and_no_escape_of_a_client() {
        let overview = overview(100);
        let rows = 24;
        let text = overview.to_text(rows);
        assert!(
            text.lines().count() <= rows && !text.contains('\x1b'),
            "{text}"
        );
        assert!(
            text.contains("and 90 more\n\nGROUP") && text.contains("\\u{1b}b"),
            "{text}"
        );
        assert!(!overview.to_text(usize::MAX).contains("more"));
        let screen = overview.to_screen(5, 20);
        assert_eq!(screen.lines().count(), 5);
        assert!(
            screen
                .lines()
                .all(|line| console::measure_text_width(line) <= 20)
        );
    }

    #[test]
    fn a_node_counts_once_and_groups_without_a_lag_are_counted() {
        let text = "process_start_time_seconds 1.5\nstreambus_cluster_nodes 2\n\
                    streambus_groups{core=\"0\"} 7\nstreambus_group_lag_sum{group=\"g\"} 24";
        let twice = ["pod", "service"].map(|name| Ok(Sample::parse(name, text, Instant::now())));
        let overview = Overview::between(&twice, &twice, TopicOrder::In);
        let json: Value = serde_json::from_str(&overview.to_json()).unwrap();
        assert_eq!(json["groups"][0]["lag"], 24);
        let text = overview.to_text(usize::MAX);
        assert!(
            text.contains("1 of 2 nodes") && text.contains("left out: 6 groups"),
            "{text}"
        );
    }
}
