//! The rules of compatibility for numbers, strings and arrays.

use std::ops::RangeInclusive;

use super::compare::{Findings, Proof};
use super::view::{At, Writes};
use super::{ARRAY, FRACTION, Limit, NUMBER, NumberRules, STRING};
use crate::compatibility::FINDINGS_MAX;
use crate::error::brief;
use crate::json::Decimal;

impl<'a> Proof<'a> {
    pub(super) fn numbers(&self, reader: At<'a>, writes: &Writes<'a>) -> Findings {
        let Some(rules) = reader
            .numbers
            .as_ref()
            .filter(|_| writes.types & NUMBER != 0)
        else {
            return Vec::new();
        };
        let mut found = Vec::new();
        let covers = |ours: &Limit, theirs: &Limit| {
            ours.value == theirs.value && (theirs.is_exclusive || !ours.is_exclusive)
        };
        for ours in &rules.minimums {
            let mut theirs = number_rules(writes).flat_map(|rules| &rules.minimums);
            if !theirs.any(|theirs| theirs.value > ours.value || covers(ours, theirs)) {
                let words = if ours.is_exclusive {
                    "more than"
                } else {
                    "at least"
                };
                found.push(self.stricter(
                    "MINIMUM_INCREASED",
                    reader,
                    &format!("{words} {}", ours.value),
                ));
            }
        }
        for ours in &rules.maximums {
            let mut theirs = number_rules(writes).flat_map(|rules| &rules.maximums);
            if !theirs.any(|theirs| theirs.value < ours.value || covers(ours, theirs)) {
                let words = if ours.is_exclusive {
                    "less than"
                } else {
                    "at most"
                };
                found.push(self.stricter(
                    "MAXIMUM_DECREASED",
                    reader,
                    &format!("{words} {}", ours.value),
                ));
            }
        }
        if let Some(step) = rules.multiple_of {
            let whole = (writes.types & FRACTION == 0).then_some(Decimal::ONE);
            let mut theirs = number_rules(writes)
                .filter_map(|rules| rules.multiple_of)
                .chain(whole);
            if !theirs.any(|theirs| theirs.is_multiple_of(step)) {
                found.push(self.stricter(
                    "MULTIPLE_OF_CHANGED",
                    reader,
                    &format!("a multiple of {step}"),
                ));
            }
        }
        found
    }

    pub(super) fn strings(&self, reader: At<'a>, writes: &Writes<'a>) -> Findings {
        let Some(rules) = reader
            .strings
            .as_ref()
            .filter(|_| writes.types & STRING != 0)
        else {
            return Vec::new();
        };
        let theirs = || {
            writes
                .nodes
                .iter()
                .filter_map(|at| at.node().strings.as_deref())
        };
        let lengths = common(theirs().map(|rules| &rules.length));
        let names = ["MIN_LENGTH_INCREASED", "MAX_LENGTH_DECREASED", "characters"];
        let mut found = self.counts(reader, &rules.length, &lengths, names);
        if let Some(ours) = &rules.pattern {
            let patterns: Vec<_> = theirs()
                .filter_map(|rules| rules.pattern.as_ref())
                .collect();
            if patterns.iter().all(|theirs| theirs.source != ours.source) {
                let rule = if patterns.is_empty() {
                    "PATTERN_ADDED"
                } else {
                    "PATTERN_CHANGED"
                };
                found.push(self.stricter(
                    rule,
                    reader,
                    &format!("the pattern `{}`", brief(&ours.source)),
                ));
            }
        }
        found
    }

    pub(super) fn counts(
        &self,
        reader: At<'a>,
        ours: &RangeInclusive<usize>,
        theirs: &RangeInclusive<usize>,
        [raised, lowered, what]: [&'static str; 3],
    ) -> Findings {
        let mut found = Vec::new();
        if ours.start() > theirs.start() {
            found.push(self.stricter(raised, reader, &format!("at least {} {what}", ours.start())));
        }
        if ours.end() < theirs.end() {
            found.push(self.stricter(lowered, reader, &format!("at most {} {what}", ours.end())));
        }
        found
    }

    pub(super) fn arrays(&mut self, reader: At<'a>, writes: &Writes<'a>) -> Findings {
        let Some(rules) = reader
            .node()
            .arrays
            .as_ref()
            .filter(|_| writes.types & ARRAY != 0)
        else {
            return Vec::new();
        };
        let theirs = || {
            writes
                .nodes
                .iter()
                .filter_map(|at| Some((*at, at.node().arrays.as_deref()?)))
        };
        let count = common(theirs().map(|(_, rules)| &rules.count));
        let names = ["MIN_ITEMS_INCREASED", "MAX_ITEMS_DECREASED", "items"];
        let mut found = self.counts(reader, &rules.count, &count, names);
        if rules.is_unique && *count.end() > 1 && !theirs().any(|(_, rules)| rules.is_unique) {
            found.push(self.stricter("UNIQUE_ITEMS_ADDED", reader, "unique items"));
        }
        // The place after the longest prefix stands for all later ones.
        let prefixes = theirs().map(|(_, rules)| rules.prefix.len());
        let last = prefixes.fold(rules.prefix.len(), usize::max);
        for place in (0..=last).take(*count.end()) {
            if let Some(node) = rules.prefix.get(place).copied().or(rules.rest) {
                let item = writes.item(place, &mut self.budget);
                found.extend(self.accepts(reader.to(node), &item));
                found.truncate(FINDINGS_MAX);
            }
        }
        if let Some((node, ours)) = &rules.contains {
            let ours_node = reader.to(*node);
            let is_kept = theirs().any(|(at, rules)| {
                rules.contains.as_ref().is_some_and(|(node, theirs)| {
                    let contained = Writes::of([at.to(*node)], &mut self.budget);
                    ours.start() <= theirs.start()
                        && if *ours.end() == usize::MAX {
                            self.exactly(ours_node, &contained)
                        } else {
                            ours.end() >= theirs.end() && self.is_alike(ours_node, at.to(*node))
                        }
                })
            });
            if !is_kept {
                found.push(self.stricter(
                    "CONTAINS_NARROWED",
                    ours_node,
                    "items that fit this schema",
                ));
            }
        }
        found
    }
}

fn number_rules<'a>(writes: &Writes<'a>) -> impl Iterator<Item = &'a NumberRules> {
    writes
        .nodes
        .iter()
        .filter_map(|at| at.node().numbers.as_deref())
}

/// The counts that are in all of these ranges.
pub(super) fn common<'r>(
    ranges: impl Iterator<Item = &'r RangeInclusive<usize>>,
) -> RangeInclusive<usize> {
    ranges.fold(0..=usize::MAX, |all, one| {
        *all.start().max(one.start())..=*all.end().min(one.end())
    })
}

/// Whether the set has only numbers or only strings, and their limits leave none.
pub(super) fn is_out_of_range(writes: &Writes<'_>) -> bool {
    if writes.types == STRING {
        let rules = writes
            .nodes
            .iter()
            .filter_map(|at| at.node().strings.as_deref());
        return common(rules.map(|rules| &rules.length)).is_empty();
    }
    let lows = number_rules(writes).flat_map(|rules| &rules.minimums);
    let highs = number_rules(writes).flat_map(|rules| &rules.maximums);
    let low = lows.max_by_key(|limit| (limit.value, limit.is_exclusive));
    let high = highs.min_by_key(|limit| (limit.value, !limit.is_exclusive));
    writes.types & !NUMBER == 0
        && low.zip(high).is_some_and(|(low, high)| {
            low.value > high.value
                || low.value == high.value && (low.is_exclusive || high.is_exclusive)
        })
}
