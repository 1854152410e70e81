//! What counts as a difference between two brokers, and as a regression.

use serde::{Deserialize, Serialize};

/// Two processes of one build differ by this factor, through the layout of memory and files alone.
/// More pairs do not average that out.
const RATIO_MIN: f64 = 1.03;
/// Brokers are called equal if the interval lies within this factor of 1.
const EQUAL_RATIO_MAX: f64 = 1.1;
/// Fewer pairs may agree by chance, so their interval must lie beyond [`EQUAL_RATIO_MAX`].
const PAIRS_ENOUGH: usize = 5;
/// Student's t for 95 %, from 2 degrees of freedom on.
const STUDENT: [f64; 9] = [
    4.303, 3.182, 2.776, 2.571, 2.447, 2.365, 2.306, 2.262, 2.228,
];

/// The median and the range of some values.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(crate) struct Spread {
    pub(crate) median: f64,
    pub(crate) min: f64,
    pub(crate) max: f64,
}

impl Spread {
    pub(crate) fn of(values: &[f64]) -> Option<Spread> {
        let mut sorted = values.to_vec();
        sorted.sort_by(f64::total_cmp);
        let min = *sorted.first()?;
        let max = *sorted.last()?;
        let median = sorted[sorted.len() / 2].midpoint(sorted[(sorted.len() - 1) / 2]);
        Some(Spread { median, min, max })
    }

    /// Whether this is worse than `baseline` by more than `tolerance`, and by more than the noise:
    /// neither median lies in the range of the other.
    pub(crate) fn regressed_from(
        self,
        baseline: Spread,
        more_is_better: bool,
        tolerance: f64,
    ) -> bool {
        let (low, high, allowed) = if more_is_better {
            (
                self,
                baseline,
                self.median >= baseline.median * (1.0 - tolerance),
            )
        } else {
            (
                baseline,
                self,
                self.median <= baseline.median * (1.0 + tolerance),
            )
        };
        !allowed && low.median < high.min && low.max < high.median
    }
}

/// Whether a cost still falls from run to run: each run of the later half costs less than each of
/// the earlier half, and by over a tenth on average.
pub(crate) fn still_falls(costs: &[f64]) -> bool {
    let half = costs.len() / 2;
    let earlier = &costs[..half];
    let later = &costs[costs.len() - half..];
    let is_apart = later.iter().all(|it| earlier.iter().all(|then| it < then));
    let sum = |costs: &[f64]| costs.iter().sum::<f64>();
    half > 0 && is_apart && sum(later) * EQUAL_RATIO_MAX < sum(earlier)
}

/// Whether the last cost is less than a tenth below the mean of the two before it.
pub(crate) fn has_levelled(costs: &[f64]) -> bool {
    matches!(costs, [.., first, second, last] if 2.0 * last * EQUAL_RATIO_MAX >= first + second)
}

/// How the first broker compares with the second.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Verdict {
    Better,
    Worse,
    NoDifference,
    TooFewPairs,
    SenderLate,
    NotWarm,
}

/// The geometric mean of the ratios of pairs, and its 95 % confidence interval.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub(crate) struct Interval {
    pub(crate) mean: f64,
    pub(crate) low: f64,
    pub(crate) high: f64,
}

impl Interval {
    /// `None` for fewer than three pairs.
    pub(crate) fn of(ratios: &[f64]) -> Option<Interval> {
        let pairs = ratios.len() as f64;
        let logs = ratios.iter().map(|ratio| ratio.ln());
        let freedom = pairs - 1.0;
        let beyond = 1.96 + 2.372 / freedom + 3.1 / freedom.powi(2);
        let student = STUDENT.get(ratios.len().checked_sub(3)?).unwrap_or(&beyond);
        let mean = logs.clone().sum::<f64>() / pairs;
        let variance = logs.map(|log| (log - mean).powi(2)).sum::<f64>() / freedom;
        let half = student * (variance / pairs).sqrt();
        Some(Interval {
            mean: mean.exp(),
            low: (mean - half).exp(),
            high: (mean + half).exp(),
        })
    }
}

impl Verdict {
    /// Judges the ratios of pairs by their interval.
    pub(crate) fn of(ratios: &[f64], more_is_better: bool) -> Verdict {
        let Some(Interval { low, high, .. }) = Interval::of(ratios) else {
            return Verdict::TooFewPairs;
        };
        let is_beyond = |factor: f64| low > factor || high < 1.0 / factor;
        if !is_beyond(RATIO_MIN) {
            Verdict::NoDifference
        } else if ratios.len() < PAIRS_ENOUGH && !is_beyond(EQUAL_RATIO_MAX) {
            Verdict::TooFewPairs
        } else if (low > 1.0) == more_is_better {
            Verdict::Better
        } else {
            Verdict::Worse
        }
    }

    /// Whether the pairs show neither a difference, nor that there is none.
    pub(crate) fn is_inconclusive(self, interval: Option<Interval>) -> bool {
        let is_wide = |one: Interval| one.high > EQUAL_RATIO_MAX || one.low < 1.0 / EQUAL_RATIO_MAX;
        matches!(
            self,
            Verdict::TooFewPairs | Verdict::SenderLate | Verdict::NotWarm
        ) || self == Verdict::NoDifference && interval.is_none_or(is_wide)
    }

    pub(crate) fn words(self, interval: Option<Interval>) -> &'static str {
        match self {
            Verdict::Better => "better",
            Verdict::Worse => "worse",
            Verdict::NoDifference if self.is_inconclusive(interval) => "inconclusive",
            Verdict::NoDifference => "no difference",
            Verdict::TooFewPairs => "inconclusive: too few pairs",
            Verdict::SenderLate => "inconclusive: the sender was late",
            Verdict::NotWarm => "inconclusive: a broker was not warm",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::mix;

    /// In how many of 1,000 comparisons the verdict is `wanted`. Each run varies by 10 %.
    fn found(pairs: u64, factor: f64, wanted: Verdict) -> usize {
        let run = |seed: u64| 0.9 + 0.2 * (mix(seed) % 1_000) as f64 / 1e3;
        let verdicts = (0..1_000).map(|trial: u64| {
            let seeds = (0..pairs).map(|pair| 2 * (trial * pairs + pair));
            let ratios: Vec<_> = seeds.map(|at| factor * run(at) / run(at + 1)).collect();
            Verdict::of(&ratios, true)
        });
        verdicts.filter(|verdict| *verdict == wanted).count()
    }

    #[test]
    fn equal_brokers_show_no_difference() {
        for pairs in [3, 5, 7, 15, 40] {
            let count = found(pairs, 1.0, Verdict::Better) + found(pairs, 1.0, Verdict::Worse);
            assert!(count <= 20, "{pairs} pairs: {count}");
        }
        assert!(found(7, 1.0, Verdict::NoDifference) >= 980);
    }

    #[test]
    fn a_slowdown_beyond_the_noise_is_found() {
        assert!(found(7, 0.8, Verdict::Worse) >= 980);
        assert!(found(7, 1.25, Verdict::Better) >= 980);
        assert!(found(3, 0.3, Verdict::Worse) >= 980);
        assert_eq!(found(7, 0.95, Verdict::Better), 0);
        assert_eq!(found(2, 0.1, Verdict::TooFewPairs), 1_000);
        assert_eq!(Verdict::of(&[1.06, 1.07, 1.08], true), Verdict::TooFewPairs);
        // Less than the scatter of the pairs, which more pairs make up for.
        assert!(found(100, 1.08, Verdict::Better) >= 980);
        assert_eq!(Verdict::of(&[0.5; 7], false), Verdict::Better);
        assert_eq!(Verdict::of(&[1.01; 7], true), Verdict::NoDifference);
    }

    #[test]
    fn a_wide_range_is_inconclusive_and_keeps_its_verdict_in_json() {
        for (ratios, words) in [
            ([0.36, 0.5, 0.55, 0.97, 1.4, 1.15], "inconclusive"),
            ([0.95, 0.98, 1.0, 1.0, 1.02, 1.06], "no difference"),
        ] {
            let verdict = Verdict::of(&ratios, true);
            assert_eq!(verdict.words(Interval::of(&ratios)), words);
            assert_eq!(serde_json::json!(verdict), "no_difference");
        }
    }

    #[test]
    fn the_interval_holds_the_true_ratio_in_95_of_100_comparisons() {
        let uniform = |seed: u64| (mix(seed) % 1_000_000) as f64 / 1e6 - 0.5;
        let normal = |seed: u64| (0..12).map(|part| uniform(12 * seed + part)).sum::<f64>();
        for pairs in [3, 6, 11, 12, 30] {
            let holds = |trial: &u64| {
                let ratio = |pair| 2.0 * normal(trial * pairs + pair).exp();
                let found = Interval::of(&(0..pairs).map(ratio).collect::<Vec<_>>()).unwrap();
                (found.low..found.high).contains(&2.0)
            };
            let count = (0..10_000).filter(holds).count();
            assert!((9_430..=9_570).contains(&count), "{pairs} pairs: {count}");
        }
    }

    #[test]
    fn a_cost_falls_only_by_a_trend() {
        let table: [(&[f64], bool); 6] = [
            (&[9.0, 8.0, 7.5, 7.0, 6.8], true),
            (&[9.0, 8.0, 7.0], true),
            (&[9.0, 6.0, 7.0, 7.0, 6.5], false),
            (&[7.4, 7.3, 7.2, 7.1, 7.0], false),
            (&[6.0, 7.0, 8.0, 9.0], false),
            (&[9.0], false),
        ];
        for (costs, expected) in table {
            assert_eq!(still_falls(costs), expected, "{costs:?}");
        }
    }

    #[test]
    fn a_cost_is_level_after_three_rounds_without_a_gain() {
        let table: [(&[f64], bool); 4] = [
            (&[5.0, 5.0], false),
            (&[6.5, 5.8, 5.9], true),
            (&[4_700.0, 2_900.0, 2_100.0], false),
            (&[2_100.0, 1_000.0, 1_010.0], false),
        ];
        for (costs, expected) in table {
            assert_eq!(has_levelled(costs), expected, "{costs:?}");
        }
    }

    #[test]
    fn a_regression_exceeds_the_tolerance_and_the_noise() {
        let table: [(&[f64], &[f64], bool, bool); 7] = [
            (&[80.0], &[100.0], true, true),
            (&[95.0], &[100.0], true, false),
            (&[150.0], &[100.0], true, false),
            (&[150.0], &[100.0], false, true),
            (&[50.0], &[100.0], false, false),
            (&[70.0, 80.0, 90.0], &[85.0, 100.0, 110.0], true, true),
            (&[70.0, 80.0, 105.0], &[85.0, 100.0, 110.0], true, false),
        ];
        for (now, then, more_is_better, expected) in table {
            let now = Spread::of(now).unwrap();
            let then = Spread::of(then).unwrap();
            let found = now.regressed_from(then, more_is_better, 0.1);
            assert_eq!(found, expected, "{now:?} {then:?}");
        }
    }
}
