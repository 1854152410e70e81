//! Reads earlier reports: to find regressions, and for the limits of a machine.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::Value;

use super::{FORMAT_VERSION, Figures, Report, figure};
use crate::error::PerfError;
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
    /// Whether the value is the ratio of two brokers.
    is_ratio: bool,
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

fn headlines(report: &Value) -> BTreeMap<HeadlineKey, Spread> {
    let list = |name: &str| report[name].as_array().into_iter().flatten();
    let key = |entry: &Value, is_ratio| {
        Some(HeadlineKey {
            scenario: entry["scenario"].as_str()?.to_owned(),
            figure: entry["headline"].as_str()?.to_owned(),
            is_ratio,
        })
    };
    let runs = list("runs")
        .filter(|run| run["pair"].is_null())
        .filter_map(|run| {
            let key = key(run, false)?;
            let value = Spread::of(&[run["figures"][&key.figure].as_f64()?])?;
            Some((key, value))
        });
    let ratios = list("comparisons").filter_map(|comparison| {
        let (key, first) = (key(comparison, true)?, &comparison["figures"][0]);
        let ratio = serde_json::from_value(first["ratio"].clone()).ok()?;
        (first["name"] == key.figure).then_some((key, ratio))
    });
    runs.chain(ratios).collect()
}

impl Baseline {
    /// Refuses a file that has none of the scenarios, because it would let everything pass.
    pub(crate) fn read(
        path: &Path,
        scenarios: &[&str],
        has_ratios: bool,
        tolerance: f64,
    ) -> Result<Self, PerfError> {
        let mut headlines = headlines(&read("--baseline", path)?);
        headlines
            .retain(|key, _| key.is_ratio == has_ratios && scenarios.contains(&&*key.scenario));
        if headlines.is_empty() {
            let why = "it has no result of this command and scenario";
            return Err(refused("--baseline", path, &why));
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
            let what = if key.is_ratio { "the ratio of " } else { "" };
            let Some(now) = current.get(key) else {
                return Some(format!("{scenario} has no {figure}, and the baseline has"));
            };
            let (is, was) = (number(now.median), number(then.median));
            now.regressed_from(*then, figure::more_is_better(figure), self.tolerance)
                .then(|| format!("{scenario} has regressed: {what}{figure} is {is}, and was {was}"))
        });
        lines.collect()
    }
}
