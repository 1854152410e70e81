//! How the records of a sink come from those of the sources: their times, keys and deletes.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::expr::{Expr, Leaf, Op};
use crate::plan::{Exit, Keep, Label, Operator, Plan, Stage};
use crate::values::cast::Type;

const TIMESTAMP: &str = "_timestamp";

/// What others must know of a query's sink.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Lineage {
    times: Vec<(String, i64)>,
    /// Each named column, with the field that it copies.
    columns: Vec<(String, Option<String>)>,
    copies_other_fields: bool,
    /// See [`Plan::drops_only_repeats`].
    pub drops_only_repeats: bool,
    /// Whether each row has the key of its record, and a tombstone removes it.
    pub copies_table: bool,
    /// The number of values in a key, if the query computes its keys.
    pub key_parts: Option<usize>,
    /// The sources whose tombstones have no effect.
    pub ignores_deletes_of: Vec<String>,
}

/// The only field that an event time depends on, or `_timestamp`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimeField {
    /// Its name.
    pub name: String,
    /// Whether the time is the field itself.
    is_plain: bool,
}

impl Lineage {
    /// The name of the sink that a reader's name matches. A feed may have both `t` and `T`.
    fn spelling_of<'a>(&'a self, name: &'a str) -> &'a str {
        let columns = self.columns.iter().map(|it| &*it.0);
        let mut all = columns.chain(self.times.iter().map(|it| &*it.0));
        if all.clone().any(|it| it == name) {
            return name;
        }
        all.find(|it| it.eq_ignore_ascii_case(name)).unwrap_or(name)
    }

    /// How many microseconds this time of the sink may be behind the last stage's watermark.
    pub fn delay_of(&self, field: &TimeField) -> Option<i64> {
        let name = self.spelling_of(&field.name);
        let own = self
            .times
            .iter()
            .filter(|it| field.is_plain && it.0 == name);
        own.map(|it| it.1).min()
    }

    /// The same time in the source of a query that has no state, or drops only repeats.
    pub fn origin_of(&self, field: &TimeField) -> Option<TimeField> {
        let own = self.spelling_of(&field.name);
        let name = match self.columns.iter().find(|it| it.0 == own) {
            // `*` may have a field with exactly the reader's name, or the column may be meant.
            Some(_) if self.copies_other_fields && own != field.name => None,
            Some((_, origin)) => origin.clone(),
            None => {
                (self.copies_other_fields || field.name == TIMESTAMP).then(|| field.name.clone())
            }
        };
        Some(TimeField {
            name: name?,
            ..*field
        })
    }
}

/// What a stage that reads a topic does with a tombstone.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Tombstones {
    Skipped,
    /// They are rows whose `_value` is NULL.
    Read,
    /// They remove their key from the sink, or from a table.
    Passed,
    /// The same, if the key in this slot has no more members than the stage shuffles by.
    PassedIfWhole(usize),
}

impl Plan {
    /// What others must know of its sink.
    pub fn lineage(&self) -> Lineage {
        let (last, sink) = self.result();
        let first = &self.stages()[0];
        let mut lineage = Lineage {
            times: self.0.result_times.clone(),
            drops_only_repeats: self.drops_only_repeats(),
            ..Lineage::default()
        };
        let origin = |expr| match (last.leaf(expr)?, &first.exit) {
            (Leaf::Column(0, index), Exit::Shuffle(sent)) if self.drops_only_repeats() => {
                first.leaf(&sent.columns[*index])
            }
            (leaf, _) => Some(leaf),
        };
        for column in &sink.columns {
            match (&column.label, origin(&column.expr)) {
                (Label::Name(name), Some(Leaf::Field(own))) => {
                    lineage.columns.push((name.clone(), Some(own.clone())));
                }
                (Label::Name(name), _) => lineage.columns.push((name.clone(), None)),
                (_, leaf) => lineage.copies_other_fields |= leaf == Some(&Leaf::Object),
            }
        }
        if sink.timestamp.is_some() || self.is_stateful() {
            lineage.columns.push((TIMESTAMP.to_owned(), None));
        }
        lineage.copies_table = !self.is_stateful()
            && first.unnests.is_empty()
            && first.windows.is_none()
            && self.tombstones(first) == Tombstones::Passed;
        lineage.key_parts = match sink.key {
            Some(_) => (!sink.has_raw_key).then_some(1),
            None => last
                .inputs
                .first()
                .map(|it| self.stages()[*it].keys().len())
                .filter(|parts| *parts > 0 || self.is_updating()),
        };
        let ignoring = self.stages().iter().filter(|it| match self.tombstones(it) {
            // Only a `_value` that is NULL makes a tombstone again.
            Tombstones::Read => sink.value.is_none(),
            other => other == Tombstones::Skipped,
        });
        lineage.ignores_deletes_of = ignoring
            .filter_map(Stage::topic)
            .map(str::to_owned)
            .collect();
        lineage.ignores_deletes_of.dedup();
        lineage
    }

    /// Whether it passes the first row of each key as that arrives. Its sink is then as far in time
    /// as the records that it has read.
    pub fn drops_only_repeats(&self) -> bool {
        matches!(self.stages(), [_, last] if matches!(last.operator, Operator::Deduplicate(Keep::FirstToArrive, _)))
    }

    /// Whether a column of the result follows the watermark of the last stage.
    pub fn has_result_times(&self) -> bool {
        !self.0.result_times.is_empty()
    }

    /// Whether a stage takes its event time from the records of a topic.
    pub fn reads_time(&self, stage: usize) -> bool {
        let stage = &self.stages()[stage];
        stage.topic().is_some() && stage.timing().is_some()
    }

    /// After this time without a row, a writer of a source stops holding time back.
    pub fn quiet_after(&self) -> Duration {
        let options = &self.0.options;
        let micros = options
            .idle_timeout()
            .min(options.close_after.unwrap_or(i64::MAX));
        Duration::from_micros(micros.unsigned_abs())
    }

    /// `None` if the event time of this stage depends on anything else.
    pub fn time_field(&self, stage: usize) -> Option<TimeField> {
        let stage = &self.stages()[stage];
        let mut clock = &stage.timing()?.clock;
        while let Expr::Node(
            Op::TimeOfSequence | Op::Cast(Type::Timestamp | Type::TimestampNs),
            args,
        ) = clock
        {
            clock = &args[0];
        }
        let mut read = stage
            .leaves
            .iter()
            .filter(|leaf| stage.reads(clock, &|it| it == *leaf));
        let name = match (read.next()?, read.next()) {
            (Leaf::Field(name), None) => name,
            (Leaf::Timestamp, None) => TIMESTAMP,
            _ => return None,
        };
        Some(TimeField {
            name: name.to_owned(),
            is_plain: stage.leaf(clock).is_some(),
        })
    }

    pub(crate) fn tombstones(&self, stage: &Stage) -> Tombstones {
        let sink = self.result().1;
        let keys = stage.keys();
        let knows_keys = !keys.iter().any(|key| stage.reads(key, &is_in_value));
        let is_value = |leaf: &Leaf| *leaf == Leaf::RawValue;
        let copies_value = !self.is_stateful()
            && sink.has_raw_key
            && sink
                .value
                .as_ref()
                .and_then(|it| stage.leaf(it))
                .is_some_and(is_value)
            && !stage.filters.iter().any(|it| stage.reads(it, &is_value));
        match stage.target().map(|it| &self.stages()[it].operator) {
            _ if crate::task::feeds_table(self, stage) => {
                let uses_key = |key| stage.reads(key, &|it| !is_in_value(it));
                if knows_keys || keys.iter().all(uses_key) || !self.is_faithful() {
                    Tombstones::Passed
                } else {
                    Tombstones::Skipped
                }
            }
            _ if stage.leaves.contains(&Leaf::RawValue) && !copies_value => Tombstones::Read,
            None if sink.has_raw_key => Tombstones::Passed,
            Some(Operator::Deduplicate(Keep::Latest, _))
                if self.is_faithful() && knows_keys && stage.windows.is_none() =>
            {
                let slot = stage.leaves.iter().position(|it| *it == Leaf::Key);
                let is_key = |expr: &Expr| stage.leaf(uncast(expr)) == Some(&Leaf::Key);
                let is_member = |expr| matches!(uncast(expr), Expr::Node(Op::Get | Op::Member, args) if is_key(&args[0]));
                match slot {
                    _ if keys.iter().any(is_key) => Tombstones::Passed,
                    Some(slot) if keys.iter().all(is_member) => Tombstones::PassedIfWhole(slot),
                    _ => Tombstones::Skipped,
                }
            }
            _ => Tombstones::Skipped,
        }
    }
}

fn uncast(expr: &Expr) -> &Expr {
    match expr {
        Expr::Node(Op::Cast(Type::Text | Type::Integer(_) | Type::Uuid), args) => &args[0],
        other => other,
    }
}

/// Whether a tombstone lacks it.
fn is_in_value(leaf: &Leaf) -> bool {
    !matches!(
        leaf,
        Leaf::Key | Leaf::Partition | Leaf::Offset | Leaf::Timestamp | Leaf::Headers
    )
}
