//! A report for the terminal. The HTML page shows the same tables.

use streambus_terminal::output::{bytes, count, table};

use super::{Report, RunResult, conditions, figure};
use crate::compare::Comparison;
use crate::statistics::{Interval, Spread};
use crate::units::{number, whole};

/// Headings and rows.
pub(super) struct Table {
    pub(super) heads: Vec<String>,
    pub(super) rows: Vec<Vec<String>>,
}

impl Table {
    pub(super) fn new(heads: &[&str], rows: impl Iterator<Item = Vec<String>>) -> Self {
        Table {
            heads: heads.iter().map(|head| (*head).to_owned()).collect(),
            rows: rows.collect(),
        }
    }

    fn text(&self) -> String {
        let heads: Vec<&str> = self.heads.iter().map(String::as_str).collect();
        table(&heads, &self.rows)
    }
}

impl Report {
    pub(crate) fn text(&self) -> String {
        let mut parts = Vec::new();
        for comparison in &self.comparisons {
            let mut part = format!("{}\n\n{}", comparison.title(), comparison.table().text());
            part.extend(
                self.notes_of(comparison)
                    .iter()
                    .map(|note| format!("note: {note}\n")),
            );
            parts.push(part);
        }
        let alone = self.runs.iter().filter(|run| run.pair.is_none());
        parts.extend(alone.map(RunResult::text));
        if self.comparisons.len() > 1 || self.comparisons.is_empty() && self.runs.len() > 1 {
            parts.push(self.summary().text());
        }
        parts.extend(self.sweeps().iter().map(|sweep| sweep.table().text()));
        if self.runs.is_empty() && !self.limits.is_empty() {
            parts.push(format!(
                "{}\n\n{}",
                self.machine_line(),
                self.limits_table().text()
            ));
        }
        parts.extend(self.skipped.iter().map(|why| format!("skipped {why}\n")));
        // A broker's words, or an agent's, must not steer the terminal.
        let is_shown = |letter: &char| *letter == '\n' || !letter.is_control();
        parts.join("\n").chars().filter(is_shown).collect()
    }

    pub(super) fn machine_line(&self) -> String {
        let machine = &self.machine;
        let cpus = count(machine.cpus as u64, "CPU");
        let memory = bytes(machine.memory_bytes);
        format!(
            "{cpus} ({}), {memory}, Linux {}",
            machine.cpu, machine.kernel
        )
    }

    /// The notes of a typical run of each side, and how close it comes to the machine's limit.
    pub(super) fn notes_of(&self, comparison: &Comparison) -> Vec<String> {
        let sides = [&comparison.first, &comparison.second].into_iter();
        let runs = sides.filter_map(|broker| self.typical_run(comparison, broker));
        let notes = runs.flat_map(|run| {
            let shared = run.shares.contains_key(run.headline).then(|| {
                let title = figure::describe(run.headline).title;
                format!("{title}: {}", run.share_text(run.headline))
            });
            let own = shared.into_iter().chain(run.notes.iter().cloned());
            let own = own.chain(conditions::notes(&self.runs_of(comparison, &run.broker)));
            own.map(|note| format!("{}: {note}", run.broker))
        });
        let typical = self.typical_run(comparison, &comparison.first);
        let warning = typical.and_then(conditions::latency_warning);
        notes.chain(warning.map(str::to_owned)).collect()
    }

    pub(super) fn limits_table(&self) -> Table {
        let rows = figure::in_order(&self.limits);
        let rows = rows.map(|(what, value)| vec![what.title, number(value), what.unit.to_owned()]);
        Table::new(&["LIMIT", "VALUE", "UNIT"], rows)
    }

    /// The headline of each scenario.
    pub(super) fn summary(&self) -> Table {
        if let Some(first) = self.comparisons.first() {
            let has_several = self
                .comparisons
                .iter()
                .any(|one| one.second != first.second);
            let rows = self.comparisons.iter().filter_map(|comparison| {
                comparison.headline_figure()?;
                let row = comparison.table().rows.swap_remove(0);
                let mut label = comparison.label();
                if has_several {
                    label = format!("{label}, against {}", comparison.second);
                }
                Some([vec![label], row].concat())
            });
            let mut heads = [vec!["SCENARIO".to_owned()], first.table().heads].concat();
            if has_several {
                "THE OTHER".clone_into(&mut heads[3]);
            }
            let rows = rows.collect();
            return Table { heads, rows };
        }
        let rows = self.runs.iter().map(|run| {
            let what = figure::describe(run.headline);
            let missing = if run.void.is_some() { "void" } else { "-" };
            let value = run.headline_value().map_or(missing.to_owned(), number);
            let unit = what.unit.to_owned();
            let share = run.share_text(run.headline);
            vec![run.label(), what.title, value, unit, share]
        });
        Table::new(&["SCENARIO", "FIGURE", "VALUE", "UNIT", "LIMIT"], rows)
    }
}

impl RunResult {
    pub(super) fn title(&self) -> String {
        let verified = match (&self.void, self.verified_records) {
            (Some(why), _) => {
                return format!("{} on {} is void: {why}", self.label(), self.broker);
            }
            (None, Some(1)) => "1 record verified".to_owned(),
            (None, Some(records)) => format!("{} records verified", whole(records)),
            (None, None) => "records are discarded".to_owned(),
        };
        let seconds = number(self.seconds);
        format!(
            "{} on {}: {seconds} s, {verified}",
            self.label(),
            self.broker
        )
    }

    pub(super) fn all_notes(&self) -> Vec<String> {
        [self.notes.clone(), conditions::notes(&[self])].concat()
    }

    fn share_text(&self, name: &str) -> String {
        let Some(share) = self.shares.get(name) else {
            return String::new();
        };
        if let Some(sustained) = share.sustained {
            format!("{} % of sustained {}", number(100.0 * sustained), share.of)
        } else if figure::more_is_better(name) {
            format!("{} % of {}", number(100.0 * share.value), share.of)
        } else {
            format!("{} times {}", number(share.value), share.of)
        }
    }

    pub(super) fn table(&self) -> Table {
        let rows = figure::in_order(&self.figures).map(|(what, value)| {
            let share = self.share_text(&what.name);
            vec![what.title, number(value), what.unit.to_owned(), share]
        });
        let heads = ["FIGURE", "VALUE", "UNIT", "LIMIT"];
        let mut table = Table::new(&heads, rows);
        if self.shares.is_empty() {
            table.heads.pop();
            table.rows.iter_mut().for_each(|row| drop(row.pop()));
        }
        table
    }

    fn text(&self) -> String {
        let mut lines = vec![self.title()];
        if self.void.is_none() {
            lines.push(format!("\n{}", self.table().text().trim_end()));
        }
        for request in self.stages.chunk_by(|a, b| a.request == b.request) {
            let means = request
                .iter()
                .map(|one| format!("{} {}", one.name, number(one.mean_ms)));
            let means = means.collect::<Vec<_>>().join(", ");
            lines.push(format!(
                "stages of a {}, mean ms: {means}",
                request[0].request
            ));
        }
        lines.extend(self.all_notes().iter().map(|note| format!("note: {note}")));
        lines.join("\n") + "\n"
    }
}

impl Comparison {
    pub(super) fn title(&self) -> String {
        let pairs = count(self.pairs as u64, "pair");
        let first = &self.first;
        let scenario = self.label();
        let second = &self.second;
        format!("{scenario}: {first} against {second}, medians of {pairs}")
    }

    pub(super) fn table(&self) -> Table {
        let rows = self.figures.iter().map(|one| {
            let what = figure::describe(&one.name);
            let Spread { median, min, max } = one.ratio;
            let interval = one
                .interval
                .map_or_else(String::new, |Interval { low, high, .. }| {
                    format!("{}-{}", number(low), number(high))
                });
            vec![
                format!("{}, {}", what.title, what.unit),
                number(one.first.median),
                number(one.second.median),
                format!("{} ({}-{})", number(median), number(min), number(max)),
                interval,
                one.verdict.words(one.interval).to_owned(),
            ]
        });
        let heads = [
            "FIGURE",
            &self.first,
            &self.second,
            "RATIO (RANGE)",
            "95 % INTERVAL",
            "THE FIRST IS",
        ];
        Table::new(&heads, rows)
    }
}
