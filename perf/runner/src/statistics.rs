//! What counts as a difference between two brokers, and as a regression.

use serde::{Deserialize, Serialize};

/// The chance, at most, that the sign test finds a difference between equals.
const FALSE_ALARM: f64 = 0.05;
/// Two processes of one build differ by this much, through the layout of memory and files alone.
const DIFFERENCE_MIN: f64 = 0.03;
/// What fewer than six pairs must show. The tails of equal brokers often differ by a half.
const FEW_PAIRS_RATIO_MIN: f64 = 1.75;
/// Brokers are called equal only if no pair differs by more than this factor.
const EQUAL_RATIO_MAX: f64 = 1.1;
/// Makes a median absolute deviation comparable to a standard deviation.
const DEVIATION_SCALE: f64 = 1.482_6;

/// The median and the range of some values.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(crate) struct Spread {
    pub(crate) median: f64,
    pub(crate) min: f64,
    pub(crate) max: f64,
}

impl Spread {
    pub(crate) fn of(values: &[f64]) -> Option<Spread> {
        let sorted = sorted(values.iter().copied());
        let (min, max) = (*sorted.first()?, *sorted.last()?);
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

/// How the first broker compares with the second.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Verdict {
    Better,
    Worse,
    NoDifference,
    TooFewPairs,
}

impl Verdict {
    /// Judges the ratios of pairs. A difference must be larger than the noise between pairs, and
    /// more pairs must agree than chance explains.
    pub(crate) fn of(ratios: &[f64], more_is_better: bool) -> Verdict {
        let logs = sorted(ratios.iter().map(|ratio| ratio.ln()));
        let Some(all) = Spread::of(&logs).filter(|_| logs.len() >= 3) else {
            return Verdict::TooFewPairs;
        };
        let deviations: Vec<f64> = logs.iter().map(|log| (log - all.median).abs()).collect();
        let deviation = Spread::of(&deviations).map_or(0.0, |spread| spread.median);
        let allowed = dissenters_allowed(logs.len());
        let dissenters = allowed.unwrap_or(0);
        let pairs_agree = logs[dissenters] > 0.0 || logs[logs.len() - 1 - dissenters] < 0.0;
        let noise = (DEVIATION_SCALE * deviation).max(DIFFERENCE_MIN.ln_1p());
        if !pairs_agree || all.median.abs() <= noise {
            Verdict::NoDifference
        } else if allowed.is_none()
            && all.median.abs() <= (3.0 * (all.max - all.min)).max(FEW_PAIRS_RATIO_MIN.ln())
        {
            // Below six pairs even full agreement may be chance. So the size must convince.
            Verdict::TooFewPairs
        } else if (all.median > 0.0) == more_is_better {
            Verdict::Better
        } else {
            Verdict::Worse
        }
    }

    /// Whether the pairs show neither a difference, nor that there is none.
    pub(crate) fn is_inconclusive(self, ratio: Spread) -> bool {
        let is_wide = ratio.max > EQUAL_RATIO_MAX || ratio.min < 1.0 / EQUAL_RATIO_MAX;
        self == Verdict::TooFewPairs || self == Verdict::NoDifference && is_wide
    }

    pub(crate) fn words(self, ratio: Spread) -> &'static str {
        match self {
            Verdict::Better => "better",
            Verdict::Worse => "worse",
            Verdict::NoDifference if self.is_inconclusive(ratio) => "inconclusive",
            Verdict::NoDifference => "no difference",
            Verdict::TooFewPairs => "inconclusive: too few pairs",
        }
    }
}

/// The sign test: how many of the pairs may disagree with the others. `None` if no result counts.
fn dissenters_allowed(pairs: usize) -> Option<usize> {
    // The chance that exactly `count` fair coins fall on one side, and that at most `count` do.
    let mut exactly = 0.5_f64.powf(pairs as f64);
    let mut at_most = 0.0;
    let allowed = (0..pairs / 2).take_while(|count| {
        at_most += exactly;
        exactly *= (pairs - count) as f64 / (count + 1) as f64;
        2.0 * at_most <= FALSE_ALARM
    });
    allowed.last()
}

fn sorted(values: impl Iterator<Item = f64>) -> Vec<f64> {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    values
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
        assert_eq!(Verdict::of(&[2.1, 2.4, 3.3], true), Verdict::TooFewPairs);
        assert_eq!(Verdict::of(&[1.4, 1.41, 1.42], false), Verdict::TooFewPairs);
        assert_eq!(Verdict::of(&[0.5; 7], false), Verdict::Better);
        assert_eq!(Verdict::of(&[1.01; 7], true), Verdict::NoDifference);
    }

    #[test]
    fn a_wide_range_is_inconclusive_and_keeps_its_verdict_in_json() {
        for (ratios, words) in [
            ([0.36, 0.5, 0.55, 0.57, 0.7, 1.15], "inconclusive"),
            ([0.95, 0.98, 1.0, 1.0, 1.02, 1.06], "no difference"),
        ] {
            let verdict = Verdict::of(&ratios, true);
            assert_eq!(verdict.words(Spread::of(&ratios).unwrap()), words);
            assert_eq!(serde_json::json!(verdict), "no_difference");
        }
    }

    #[test]
    fn the_sign_test_matches_its_table() {
        let allowed = [5, 6, 8, 9, 12, 20].map(dissenters_allowed);
        assert_eq!(allowed, [None, Some(0), Some(0), Some(1), Some(2), Some(5)]);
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
            let (now, then) = (Spread::of(now).unwrap(), Spread::of(then).unwrap());
            let found = now.regressed_from(then, more_is_better, 0.1);
            assert_eq!(found, expected, "{now:?} {then:?}");
        }
    }
}
