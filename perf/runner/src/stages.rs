//! Where requests spend their time inside StreamBus, from its metrics.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;
use streambus_proto::inserted::Inserted;
use streambus_terminal::http::HttpClient;

const TIMEOUT: Duration = Duration::from_secs(5);
const METRICS_BYTES_MAX: u64 = 64 << 20;
/// The stages in the order in which a request passes them.
const STAGES: [(&str, &str); 8] = [
    ("produce", "parse"),
    ("produce", "queue"),
    ("produce", "sync"),
    ("produce", "respond"),
    ("fetch", "parse"),
    ("fetch", "wait"),
    ("fetch", "read"),
    ("fetch", "respond"),
];

/// The mean time of a request in one stage.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(crate) struct Stage {
    pub(crate) request: &'static str,
    pub(crate) name: &'static str,
    pub(crate) mean_ms: f64,
}

/// Sums over all cores and nodes.
#[derive(Debug, Default)]
pub(crate) struct StageSums {
    /// Seconds and requests for each place in [`STAGES`].
    stages: BTreeMap<usize, (f64, f64)>,
    /// By what else the node was doing.
    slow_commits: BTreeMap<String, u64>,
}

/// Empty if a node does not answer, because sums over different nodes cannot be compared.
pub(crate) fn scrape(admins: &[String]) -> StageSums {
    let pages: std::io::Result<String> = admins.iter().map(|admin| metrics(admin)).collect();
    StageSums::parse(&pages.unwrap_or_default())
}

/// The page of metrics at an admin address.
pub(crate) fn metrics(admin: &str) -> std::io::Result<String> {
    HttpClient::of_admin(admin)?
        .with_limits(TIMEOUT, METRICS_BYTES_MAX)
        .page("/metrics")
}

impl StageSums {
    fn parse(page: &str) -> Self {
        let mut sums = StageSums::default();
        for line in page.lines() {
            sums.add(line).or_else(|| sums.add_slow_commits(line));
        }
        sums
    }

    fn add(&mut self, line: &str) -> Option<()> {
        let (request, rest) = line
            .strip_prefix("streambus_")?
            .split_once("_stage_seconds_")?;
        let (kind, rest) = rest.split_once('{')?;
        let stage = rest.split_once("stage=\"")?.1.split('"').next()?;
        let place = STAGES.iter().position(|one| *one == (request, stage))?;
        let value: f64 = rest.rsplit(' ').next()?.parse().ok()?;
        let (seconds, requests) = self.stages.entry(place).or_default();
        match kind {
            "sum" => *seconds += value,
            "count" => *requests += value,
            _ => {}
        }
        Some(())
    }

    fn add_slow_commits(&mut self, line: &str) -> Option<()> {
        let rest = line.strip_prefix("streambus_slow_commits_total{")?;
        let beside = rest.split_once("beside=\"")?.1.split('"').next()?;
        let count: u64 = rest.rsplit(' ').next()?.parse().ok()?;
        *self.slow_commits.entry(beside.to_owned()).or_default() += count;
        Some(())
    }

    pub(crate) fn slow_commits_since(&self, before: &StageSums) -> BTreeMap<String, u64> {
        let added = self.slow_commits.iter().filter_map(|(beside, count)| {
            let count = count.checked_sub(*before.slow_commits.get(beside)?)?;
            (count > 0).then(|| (beside.clone(), count))
        });
        added.inserted()
    }

    /// The means of the requests since an earlier scrape.
    pub(crate) fn since(&self, before: &StageSums) -> Vec<Stage> {
        let stages = self
            .stages
            .iter()
            .filter_map(|(place, (seconds, requests))| {
                let earlier = before.stages.get(place).copied().unwrap_or_default();
                let (request, name) = STAGES[*place];
                let requests = requests - earlier.1;
                (requests > 0.0).then(|| Stage {
                    request,
                    name,
                    mean_ms: (seconds - earlier.0) * 1e3 / requests,
                })
            });
        stages.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stage_is_the_mean_over_all_cores_between_two_scrapes() {
        let page = |sums: [(f64, u32); 2]| {
            let cores = sums.iter().enumerate().map(|(core, (sum, count))| {
                let name = "streambus_produce_stage_seconds";
                let labels = format!("core=\"{core}\",stage=\"sync\"");
                format!(
                    "{name}_bucket{{{labels},le=\"1\"}} 77\n{name}_sum{{{labels}}} {sum}\n\
                     {name}_count{{{labels}}} {count}\n"
                )
            });
            StageSums::parse(&cores.collect::<Vec<_>>().concat())
        };
        let expected = Stage {
            request: "produce",
            name: "sync",
            mean_ms: 2.0,
        };
        let before = page([(9.0, 10), (0.0, 0)]);
        assert_eq!(page([(9.5, 410), (1.5, 600)]).since(&before), [expected]);
        assert_eq!(before.since(&before), []);
    }

    #[test]
    fn slow_commits_are_summed_by_their_cause() {
        let page = |counts: [u32; 3]| {
            let labels = [(0, "flush"), (1, "flush"), (0, "merge")]
                .iter()
                .zip(counts);
            let lines = labels.map(|((core, beside), count)| {
                format!(
                    "streambus_slow_commits_total{{core=\"{core}\",beside=\"{beside}\"}} {count}\n"
                )
            });
            StageSums::parse(&lines.collect::<Vec<_>>().concat())
        };
        let added = page([3, 4, 5]).slow_commits_since(&page([1, 0, 5]));
        assert_eq!(added, [("flush".to_owned(), 6)].into());
    }
}
