//! Turns samples into rates, keeps the recent ones, and adds up those of several nodes.
//!
//! Answers give times as ages, so the clocks of the nodes need not agree.

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};
use streambus_proto::inserted::Inserted;
use utoipa::ToSchema;

use super::memory::PlotMemory;
use super::sample::Sample;

/// How far back a node remembers.
pub(crate) const KEPT_MS: u64 = 15 * 60_000;
/// The time between two points of the cluster's load.
pub(crate) const STEP_MS: u64 = 2_000;
/// The time between two points of a group's lag. The coordinators measure it this often.
const LAG_STEP_MS: u64 = 9_000;
/// The most groups whose lag a node remembers: 15 MiB.
const GROUPS_MAX: usize = 10_000;

/// The load of a core. Rates are for each second.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub(crate) struct CoreFigures {
    /// The share of the time in which it works, from 0 to 1.
    pub(super) busy: f64,
    pub(super) bytes_in: f64,
    pub(super) bytes_out: f64,
    pub(super) records_in: f64,
    pub(super) requests: f64,
    pub(super) connections: f64,
    pub(super) leaders: f64,
    pub(super) replicas: f64,
    pub(super) disk_bytes: f64,
}

/// The load of a topic. Rates are for each second.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct TopicFigures {
    pub(crate) bytes_in: f64,
    pub(crate) bytes_out: f64,
    pub(crate) records_in: f64,
    /// Of its slowest group.
    pub(crate) lag: Option<f64>,
}

impl TopicFigures {
    /// Adds the figures of another node.
    pub(crate) fn add(&mut self, other: &TopicFigures) {
        self.bytes_in += other.bytes_in;
        self.bytes_out += other.bytes_out;
        self.records_in += other.records_in;
        self.lag = self.lag.into_iter().chain(other.lag).reduce(f64::max);
    }
}

/// The load of a node between two samples.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Interval {
    /// Its start and end: times in a [`History`], and ages in a [`RecentLoad`].
    from_ms: u64,
    until_ms: u64,
    /// Bytes in, bytes out, records in and requests, for each second.
    rates: [f64; 4],
    /// Produce requests a second that took up to this many milliseconds, and more than half of it.
    produce_times: Vec<(f64, f64)>,
    lag: f64,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    lag_is_partial: bool,
}

/// A node's answer about what its lags lack.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct LagGaps {
    /// Whether it has groups past `metrics.groups_max`.
    pub(crate) is_cut: bool,
    /// Whether it measures the group in question now.
    pub(crate) has_group: bool,
    /// How long ago a leader of that group's partitions has last failed to answer.
    pub(crate) unmeasured_age_ms: Option<u64>,
}

/// A node's answer about its load.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct RecentLoad {
    pub(crate) cores: BTreeMap<u32, CoreFigures>,
    /// The oldest first.
    intervals: Vec<Interval>,
}

/// The answers, with the intervals that nodes have sent before they ended. A node that does not
/// answer has no cores.
pub(crate) fn with_the_past(
    answers: &[(i32, RecentLoad)],
    memory: &PlotMemory<Interval>,
    now_ms: u64,
) -> Vec<RecentLoad> {
    // This turns ages into times, and back.
    let mirrored = |one: &Interval| Interval {
        from_ms: now_ms.saturating_sub(one.from_ms),
        until_ms: now_ms.saturating_sub(one.until_ms),
        ..one.clone()
    };
    let fresh = answers.iter().map(|(node, load)| {
        let timed = load.intervals.iter().map(mirrored);
        (*node, timed.map(|one| (one.until_ms, one)).collect())
    });
    let all = memory.complete("", now_ms, fresh.collect()).into_iter();
    let loads = all.map(|(node, intervals)| {
        let answer = answers.iter().find(|(number, _)| *number == node);
        RecentLoad {
            cores: answer.map_or_default(|(_, load)| load.cores.clone()),
            intervals: intervals.iter().map(|(_, one)| mirrored(one)).collect(),
        }
    });
    loads.collect()
}

#[derive(Default)]
pub(super) struct History {
    last: Option<(u64, Sample)>,
    cores: BTreeMap<u32, CoreFigures>,
    topics: BTreeMap<String, TopicFigures>,
    intervals: VecDeque<Interval>,
    lags: BTreeMap<String, VecDeque<(u64, f64)>>,
    /// When each group has last had a partition without an answer.
    unmeasured_at_ms: BTreeMap<String, u64>,
}

impl History {
    pub(super) fn add(&mut self, now_ms: u64, sample: Sample) {
        let first = || (now_ms, sample.clone());
        let (before_ms, before) = self.last.take().unwrap_or_else(first);
        let seconds = std::time::Duration::from_millis((now_ms - before_ms).max(1)).as_secs_f64();
        let rate = |now: f64, before: f64| ((now - before).max(0.0) / seconds * 1e3).round() / 1e3;
        let cores = sample.cores.iter().map(|(number, now)| {
            let before = before.cores.get(number).copied().unwrap_or_default();
            let rates = CoreFigures {
                busy: rate(now.busy, before.busy).min(1.0),
                bytes_in: rate(now.bytes_in, before.bytes_in),
                bytes_out: rate(now.bytes_out, before.bytes_out),
                records_in: rate(now.records_in, before.records_in),
                requests: rate(now.requests, before.requests),
                ..*now
            };
            (*number, rates)
        });
        self.cores = cores.inserted();
        let topics = sample.topics.iter().map(|(name, now)| {
            let before = before.topics.get(name).copied().unwrap_or_default();
            let rates = TopicFigures {
                bytes_in: rate(now.bytes_in, before.bytes_in),
                bytes_out: rate(now.bytes_out, before.bytes_out),
                records_in: rate(now.records_in, before.records_in),
                lag: now.lag,
            };
            (name.clone(), rates)
        });
        self.topics = topics.inserted();
        let mut produce_times = Vec::new();
        let mut faster = 0.0;
        for (place, (ms, count)) in sample.produce_times.iter().enumerate() {
            let new = count - before.produce_times.get(place).map_or(0.0, |it| it.1);
            produce_times.extend((new > faster).then(|| (*ms, rate(new, faster))));
            faster = new;
        }
        let sum = |field: fn(&CoreFigures) -> f64| self.cores.values().map(field).sum();
        self.intervals.push_back(Interval {
            from_ms: before_ms,
            until_ms: now_ms,
            rates: [
                sum(|core| core.bytes_in),
                sum(|core| core.bytes_out),
                sum(|core| core.records_in),
                sum(|core| core.requests),
            ],
            produce_times,
            lag: sample.group_lags.values().sum(),
            lag_is_partial: sample.is_cut || !sample.unmeasured.is_empty(),
        });
        self.intervals
            .retain(|one| now_ms - one.until_ms <= KEPT_MS);
        self.add_lags(now_ms, &sample.group_lags);
        let marks = &mut self.unmeasured_at_ms;
        marks.retain(|group, at_ms| now_ms - *at_ms <= KEPT_MS && self.lags.contains_key(group));
        marks.extend(
            sample
                .unmeasured
                .iter()
                .map(|group| (group.clone(), now_ms)),
        );
        self.last = Some((now_ms, sample));
    }

    fn add_lags(&mut self, now_ms: u64, lags: &BTreeMap<String, f64>) {
        self.lags.retain(|_, points| {
            points.retain(|(at_ms, _)| now_ms - at_ms <= KEPT_MS);
            !points.is_empty()
        });
        for (group, lag) in lags {
            if self.lags.len() < GROUPS_MAX || self.lags.contains_key(group) {
                let points = self.lags.entry(group.clone()).or_default();
                if points.back().is_none_or(|it| now_ms - it.0 >= LAG_STEP_MS) {
                    points.push_back((now_ms, *lag));
                }
            }
        }
    }

    pub(super) fn load(&self, now_ms: u64, last_ms: u64) -> RecentLoad {
        let aged = self.intervals.iter().map(|one| Interval {
            from_ms: now_ms - one.from_ms,
            until_ms: now_ms - one.until_ms,
            ..one.clone()
        });
        RecentLoad {
            cores: self.cores.clone(),
            intervals: aged.filter(|one| one.until_ms <= last_ms).collect(),
        }
    }

    pub(super) fn topics(&self) -> &BTreeMap<String, TopicFigures> {
        &self.topics
    }

    pub(super) fn lag_gaps(&self, now_ms: u64, group: Option<&str>) -> LagGaps {
        let Some((_, sample)) = &self.last else {
            return LagGaps::default();
        };
        LagGaps {
            is_cut: sample.is_cut,
            has_group: group.is_some_and(|it| sample.group_lags.contains_key(it)),
            unmeasured_age_ms: group.and_then(|it| Some(now_ms - self.unmeasured_at_ms.get(it)?)),
        }
    }

    /// Ages and lags, the oldest first.
    pub(super) fn lag(&self, now_ms: u64, group: &str) -> Vec<(u64, f64)> {
        let points = self.lags.get(group).into_iter().flatten();
        points.map(|(at_ms, lag)| (now_ms - at_ms, *lag)).collect()
    }
}

/// The load of the cluster at one time. Rates are for each second.
#[derive(Debug, PartialEq, Serialize, ToSchema)]
pub(crate) struct LoadPoint {
    /// Milliseconds since 1970.
    time_ms: u64,
    bytes_in: f64,
    bytes_out: f64,
    records_in: f64,
    requests: f64,
    /// An estimate from buckets that double. Null without produce requests.
    produce_p50_ms: Option<f64>,
    produce_p99_ms: Option<f64>,
    /// Of all groups together.
    lag: f64,
    /// Whether it may be too low: a leader has not answered, or groups are past
    /// `metrics.groups_max`.
    lag_is_partial: bool,
}

/// The sums of the nodes at the multiples of [`STEP_MS`] after `since_ms`, the oldest first. They
/// end where the first node has no figures yet, so that the last point is not too low.
pub(crate) fn points(nodes: &[&RecentLoad], now_ms: u64, since_ms: u64) -> Vec<LoadPoint> {
    let answering = nodes.iter().filter(|node| !node.cores.is_empty());
    let newest = answering.filter_map(|node| node.intervals.last());
    let end_ms = now_ms.saturating_sub(newest.map(|one| one.until_ms).max().unwrap_or(0));
    let first = since_ms.max(now_ms.saturating_sub(KEPT_MS)) / STEP_MS + 1;
    let point = |time_ms: u64| {
        let age_ms = now_ms - time_ms;
        let covering = nodes.iter().filter_map(|node| {
            let older = node.intervals.partition_point(|one| one.until_ms > age_ms);
            node.intervals.get(older).filter(|one| one.from_ms > age_ms)
        });
        let covering: Vec<&Interval> = covering.collect();
        let sum = |place: usize| covering.iter().map(|one| one.rates[place]).sum();
        let times = covering.iter().flat_map(|one| &one.produce_times);
        let mut times: Vec<(f64, f64)> = times.copied().collect();
        times.sort_by(|one, other| one.0.total_cmp(&other.0));
        (!covering.is_empty()).then(|| LoadPoint {
            time_ms,
            bytes_in: sum(0),
            bytes_out: sum(1),
            records_in: sum(2),
            requests: sum(3),
            produce_p50_ms: quantile(&times, 0.5),
            produce_p99_ms: quantile(&times, 0.99),
            lag: covering.iter().map(|one| one.lag).sum(),
            lag_is_partial: covering.iter().any(|one| one.lag_is_partial),
        })
    };
    (first..=end_ms / STEP_MS)
        .filter_map(|step| point(step * STEP_MS))
        .collect()
}

/// `times` are sorted, and may have a bucket several times.
fn quantile(times: &[(f64, f64)], share: f64) -> Option<f64> {
    let mut left = share * times.iter().map(|(_, count)| count).sum::<f64>();
    for bucket in times.chunk_by(|one, other| one.0.total_cmp(&other.0).is_eq()) {
        let count: f64 = bucket.iter().map(|(_, count)| count).sum();
        if count > 0.0 && left <= count {
            return Some(bucket[0].0 * f64::midpoint(1.0, left / count));
        }
        left -= count;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A node with one core that has got these bytes, and this many fast and slow requests.
    fn sample(bytes_in: f64, [fast, slow]: [f64; 2]) -> Sample {
        let core = CoreFigures {
            bytes_in,
            ..CoreFigures::default()
        };
        Sample {
            cores: [(0, core)].into(),
            produce_times: vec![(2.0, fast), (4.0, fast), (8.0, fast + slow)],
            group_lags: [("g".to_owned(), 7.0)].into(),
            ..Sample::default()
        }
    }

    #[test]
    fn nodes_with_other_clocks_and_steps_add_up() {
        let mut one = History::default();
        let mut other = History::default();
        one.add(0, sample(0.0, [0.0, 0.0]));
        one.add(6_000, sample(600.0, [300.0, 0.0]));
        other.add(50_000, sample(5.0, [0.0, 0.0]));
        other.add(52_000, sample(25.0, [0.0, 0.0]));
        other.add(53_500, sample(55.0, [0.0, 75.0]));
        let loads = [one.load(6_000, KEPT_MS), other.load(55_000, KEPT_MS)];
        let found = points(&[&loads[0], &loads[1]], 101_500, 0);
        let found = found.iter().map(|it| {
            let p99 = it.produce_p99_ms.map(|ms| format!("{ms:.2}"));
            (it.time_ms, it.bytes_in, it.produce_p50_ms, p99, it.lag)
        });
        let expected = [
            (96_000, 100.0, Some(1.5), Some("1.99".to_owned()), 7.0),
            (98_000, 110.0, Some(1.5), Some("1.99".to_owned()), 14.0),
            (100_000, 120.0, Some(2.0), Some("7.92".to_owned()), 14.0),
        ];
        assert_eq!(found.collect::<Vec<_>>(), expected);
        let memory = PlotMemory::default();
        let answers = [(0, loads[0].clone()), (1, loads[1].clone())];
        let [both, after_a_death] = [2, 1].map(|alive| {
            let loads = with_the_past(&answers[..alive], &memory, 101_500);
            points(&loads.iter().collect::<Vec<_>>(), 101_500, 0)
        });
        assert_eq!((both.len(), &both), (3, &after_a_death));
        assert_eq!(points(&[&loads[0]], 101_500, 98_000).len(), 1);
        assert_eq!(points(&[&loads[0]], 101_500, u64::MAX), []);
    }

    #[test]
    fn only_the_last_quarter_of_an_hour_is_kept() {
        let mut history = History::default();
        for step in 0..2_000 {
            history.add(step * STEP_MS, sample(0.0, [0.0, 0.0]));
        }
        let now_ms = 1_999 * STEP_MS;
        assert_eq!(history.load(now_ms, u64::MAX).intervals.len(), 451);
        assert_eq!(history.lag(now_ms, "g").len(), 90);
        history.add(now_ms + KEPT_MS + 1, Sample::default());
        assert!(history.lags.is_empty());
    }

    #[test]
    fn answers_keep_their_golden_bytes() {
        let mut history = History::default();
        history.add(0, sample(0.0, [0.0, 0.0]));
        history.add(1_000, sample(5.0, [3.0, 0.0]));
        let answers = (history.load(1_500, 500), TopicFigures::default());
        let golden = concat!(
            r#"[{"cores":{"0":{"busy":0.0,"bytes_in":5.0,"bytes_out":0.0,"records_in":0.0,"#,
            r#""requests":0.0,"connections":0.0,"leaders":0.0,"replicas":0.0,"disk_bytes":0.0}},"#,
            r#""intervals":[{"from_ms":1500,"until_ms":500,"rates":[5.0,0.0,0.0,0.0],"#,
            r#""produce_times":[[2.0,3.0]],"lag":7.0}]},"#,
            r#"{"bytes_in":0.0,"bytes_out":0.0,"records_in":0.0,"lag":null}]"#,
        );
        assert_eq!(serde_json::to_string(&answers).unwrap(), golden);
        assert_eq!(serde_json::from_str(golden).ok(), Some(answers));
        history.add(
            2_000,
            Sample {
                unmeasured: vec!["g".to_owned()],
                ..Sample::default()
            },
        );
        assert_eq!(
            serde_json::to_string(&history.lag_gaps(2_500, Some("g"))).unwrap(),
            r#"{"is_cut":false,"has_group":false,"unmeasured_age_ms":500}"#
        );
        let load = serde_json::to_string(&history.load(2_000, 0)).unwrap();
        assert!(load.ends_with(r#","lag_is_partial":true}]}"#), "{load}");
    }
}
