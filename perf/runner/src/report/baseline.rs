//! Reads earlier reports: to find regressions, and for the limits of a machine.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::{Value, json};
use streambus_proto::inserted::Inserted;

use super::{FORMAT_VERSION, Figures, Report, figure, label};
use crate::error::PerfError;
use crate::run::Plan;
use crate::statistics::Spread;
use crate::units::number;

/// The headlines of an earlier report.
#[derive(Debug)]
pub(crate) struct Baseline {
    headlines: BTreeMap<HeadlineKey, Spread>,
    tolerance: f64,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct HeadlineKey {
    scenario: String,
    figure: String,
    /// For a ratio: which of the other brokers the first is compared with, from 0.
    rival: Option<usize>,
}

fn read(flag: &str, path: &Path) -> Result<Value, PerfError> {
    let parse = || -> Result<Value, Box<dyn std::error::Error>> {
        let report: Value = serde_json::from_slice(&std::fs::read(path)?)?;
        if report["version"] != FORMAT_VERSION {
            return Err(format!("it is no report of version {FORMAT_VERSION}").into());
        }
        Ok(report)
    };
    parse().map_err(|why| refused(flag, path, &why))
}

fn refused(flag: &str, path: &Path, why: &dyn std::fmt::Display) -> PerfError {
    PerfError::Usage(format!("{flag} {} is refused: {why}", path.display()))
}

/// The limits in the JSON of `perf probe`.
pub(crate) fn read_limits(path: &Path) -> Result<Figures, PerfError> {
    let limits = serde_json::from_value(read("--limits", path)?["limits"].take());
    let why = "it has no limits; `streambus perf probe --json FILE` writes them";
    let limits = limits.ok().filter(|all: &Figures| !all.is_empty());
    limits.ok_or_else(|| refused("--limits", path, &why))
}

fn label_of(entry: &Value) -> Option<String> {
    Some(label(entry["scenario"].as_str()?, entry["sweep"].as_str()))
}

/// The first field in which a plan's load differs from that of an earlier run.
fn changed_load(plan: &Plan, run: &Value) -> Option<String> {
    let mut workload = plan.workload.clone();
    if run["headline"] == crate::search::HEADLINE {
        // The rate of a search is its result.
        workload.produce.rate = run["workload"]["produce"]["rate"].as_u64();
    }
    difference("workload", &json!(workload), &run["workload"])
        .or_else(|| difference("background", &json!(plan.background), &run["background"]))
}

/// A field that an earlier release did not write counts as null.
fn difference(path: &str, now: &Value, then: &Value) -> Option<String> {
    match now.as_object().filter(|_| then.is_object()) {
        Some(fields) => fields
            .iter()
            .find_map(|(name, value)| difference(&format!("{path}.{name}"), value, &then[name])),
        None if now.is_object() || then.is_object() => {
            Some(format!("{path} is in only one of them"))
        }
        None => (now != then).then(|| format!("{path} is {now}, and was {then}")),
    }
}

fn headlines(report: &Value) -> BTreeMap<HeadlineKey, Spread> {
    let list = |name: &str| report[name].as_array().into_iter().flatten();
    let key = |entry: &Value, rival| {
        Some(HeadlineKey {
            scenario: label_of(entry)?,
            figure: entry["headline"].as_str()?.to_owned(),
            rival,
        })
    };
    let runs = list("runs")
        .filter(|run| run["pair"].is_null())
        .filter_map(|run| {
            let key = key(run, None)?;
            let value = Spread::of(&[run["figures"][&key.figure].as_f64()?])?;
            Some((key, value))
        });
    let ratios = list("comparisons")
        .enumerate()
        .filter_map(|(place, comparison)| {
            let earlier = list("comparisons").take(place);
            let rival = earlier
                .filter(|one| label_of(one) == label_of(comparison))
                .count();
            let key = key(comparison, Some(rival))?;
            let first = &comparison["figures"][0];
            let ratio = serde_json::from_value(first["ratio"].clone()).ok()?;
            (first["name"] == key.figure).then_some((key, ratio))
        });
    runs.chain(ratios).inserted()
}

impl Baseline {
    /// Refuses a file that has none of the scenarios, because it would let everything pass.
    /// Refuses one of another workload too, because its figures say nothing about this one.
    pub(crate) fn read(
        path: &Path,
        plans: &[Plan],
        has_ratios: bool,
        tolerance: f64,
    ) -> Result<Self, PerfError> {
        let report = read("--baseline", path)?;
        let plan_of = |label: &str| plans.iter().find(|plan| plan.label() == label);
        let mut headlines = headlines(&report);
        headlines
            .retain(|key, _| key.rival.is_some() == has_ratios && plan_of(&key.scenario).is_some());
        if headlines.is_empty() {
            let why = "it has no result of this command and scenario";
            return Err(refused("--baseline", path, &why));
        }
        for run in report["runs"].as_array().into_iter().flatten() {
            if let Some(label) = label_of(run)
                && let Some(change) = plan_of(&label).and_then(|plan| changed_load(plan, run))
            {
                let why = format!("its {label} has another workload: {change}; use the same flags");
                return Err(refused("--baseline", path, &why));
            }
        }
        Ok(Baseline {
            headlines,
            tolerance,
        })
    }

    /// A line for each headline that has become worse, or is missing now.
    pub(crate) fn regressions(&self, report: &Report) -> Vec<String> {
        let current = headlines(&serde_json::to_value(report).unwrap_or_default());
        let lines = self.headlines.iter().filter_map(|(key, then)| {
            let HeadlineKey {
                scenario, figure, ..
            } = key;
            let what = if key.rival.is_some() {
                "the ratio of "
            } else {
                ""
            };
            let Some(now) = current.get(key) else {
                return Some(format!("{scenario} has no {figure}, and the baseline has"));
            };
            let is = number(now.median);
            let was = number(then.median);
            now.regressed_from(*then, figure::more_is_better(figure), self.tolerance)
                .then(|| format!("{scenario} has regressed: {what}{figure} is {is}, and was {was}"))
        });
        lines.collect()
    }
}
