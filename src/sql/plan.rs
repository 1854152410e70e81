//! A compiled query: a tree of stages, joined by shuffle topics.
//!
//! A stage reads one topic. Its operator turns records into rows. It assigns windows to the rows,
//! filters them, and writes them to its exit. All its expressions refer to the same row.
//!
//! Workers compile a stored query from its text. Its shuffle and changelog records depend on the
//! order of stages, keys, columns and aggregates. To change that order, raise [`PLAN_VERSION`] and
//! keep the old order for the old version.

use std::collections::BTreeSet;
use std::sync::Arc;

use streambus_schemas::Schema;

use crate::expr::{Expr, Leaf, Op};
use crate::names::{NameUse, Place};
use crate::task::KeyFormat;
use crate::values::collation::Collation;
use crate::values::compare::Direction;
use crate::values::decimal::Decimal;
use crate::values::time::{DAY, MINUTE, SECOND};

/// The version of the rules that turn a text into a plan. Store it with the text.
///
/// Version 2 has typed values, event times with nanoseconds, and idle marks that can be verified.
/// Version 3 [is faithful](Plan::is_faithful), and version 4 [strict](Plan::is_strict).
pub const PLAN_VERSION: u32 = 4;

/// A compiled query. Clones share it.
#[derive(Debug, Clone)]
pub struct Plan(pub(crate) Arc<Compiled>);

#[derive(Debug)]
pub(crate) struct Compiled {
    pub(crate) version: u32,
    pub(crate) sink: Option<String>,
    pub(crate) stages: Vec<Stage>,
    pub(crate) options: Options,
    pub(crate) paging: Paging,
    /// Those of `EXCLUDE` and `REPLACE` come first, because a mistake in them costs most.
    pub(crate) names: Vec<NameUse>,
    /// The columns that follow the watermark of the last stage, and how far behind.
    pub(crate) result_times: Vec<(String, i64)>,
    pub(crate) describes: Option<DescribeTarget>,
}

/// What `DESCRIBE` is about.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum DescribeTarget {
    Topic,
    Query,
}

/// The options of `WITH (...)`. Durations are microseconds.
#[derive(Debug, Clone, Default)]
pub(crate) struct Options {
    pub(crate) lateness: Option<i64>,
    pub(crate) idle_timeout: Option<i64>,
    pub(crate) close_after: Option<i64>,
    pub(crate) ahead_max: Option<i64>,
    pub(crate) expiry: Option<i64>,
    /// The field whose time `expiry` counts.
    pub(crate) event_time: Option<String>,
    /// Each with its topic, or for all others.
    pub(crate) key_formats: Vec<(Option<String>, KeyFormat)>,
    /// The names or paths of fields that no record needs to have. `*` stands for all.
    pub(crate) optional_fields: Vec<String>,
}

impl Options {
    /// Whether no record needs to have this member of the object at `place`.
    pub(crate) fn is_optional(&self, place: &Place, name: &str) -> bool {
        self.optional_fields.iter().any(|one| {
            one == "*"
                || one.eq_ignore_ascii_case(name)
                || one.eq_ignore_ascii_case(&place.dotted(name))
        })
    }

    pub(crate) fn lateness(&self) -> i64 {
        self.lateness.unwrap_or(5 * SECOND)
    }

    pub(crate) fn idle_timeout(&self) -> i64 {
        self.idle_timeout.unwrap_or(10 * SECOND)
    }

    pub(crate) fn key_format(&self, topic: &str) -> Option<KeyFormat> {
        let of = |topic| {
            self.key_formats
                .iter()
                .find(|one| one.0.as_deref() == topic)
        };
        of(Some(topic)).or(of(None)).map(|one| one.1)
    }
}

/// `ORDER BY`, `OFFSET` and `LIMIT` of a one-off query.
#[derive(Debug, Default)]
pub(crate) struct Paging {
    pub(crate) order: Vec<Direction>,
    /// Why the query can't run on a live tail.
    pub(crate) needs_end: Option<crate::SqlError>,
    pub(crate) offset: usize,
    pub(crate) limit: Option<usize>,
}

/// One step of a query. Each partition of its input has a task.
#[derive(Debug)]
pub struct Stage {
    pub(crate) operator: Operator,
    /// The stages that write its shuffle topic, one for each side.
    pub(crate) inputs: Vec<usize>,
    /// What each slot of a row holds.
    pub(crate) leaves: Vec<Leaf>,
    /// A row is repeated for each item of each of these lists, before anything else.
    pub(crate) unnests: Vec<Expr>,
    pub(crate) windows: Option<Windows>,
    pub(crate) filters: Vec<Expr>,
    pub(crate) exit: Exit,
}

#[derive(Debug)]
pub(crate) enum Operator {
    /// One row without columns, for a `SELECT` without `FROM`.
    Nothing,
    Read(String),
    Aggregate(Grouping, Vec<Aggregate>),
    Join(Join),
    Lookup(Join),
    /// A row begins with a value for each direction. Without any, its time orders it.
    Deduplicate(Keep, Vec<Direction>),
    Over(Over),
    /// Passes the rows of both sides on.
    Union,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Grouping {
    /// Windows of this size. A row's time is the last microsecond of its window.
    Window(i64),
    /// Sessions with this gap.
    Session(i64),
    Running,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Aggregate {
    pub(crate) fold: Fold,
    pub(crate) is_distinct: bool,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Fold {
    Count,
    Sum,
    Min(Collation),
    Max(Collation),
    Avg,
    /// Of lists that hold values to sort by and then a result, the first in this order.
    Pick(PickOrder),
    /// Of lists with one item, the first or the last of a frame.
    Edge {
        is_last: bool,
    },
    /// The variance, or its root.
    Spread {
        is_sample: bool,
        is_root: bool,
    },
    Quantile {
        fraction: Decimal,
        interpolates: bool,
        collation: Collation,
    },
    /// Of lists with two doubles.
    Correlation,
    /// Of lists that hold values to sort by, a separator and a text, all texts in this order.
    Concatenation {
        order: PickOrder,
        skips_repeats: bool,
    },
}

/// The directions of `Fold::Pick`. Beyond those of the query they ascend, so that the result
/// itself breaks the last tie.
pub(crate) type PickOrder = [Direction; 12];

/// Calls with the same `PARTITION BY` and `ORDER BY`. A shuffled row has a value for each
/// direction, an argument for each call, and then its columns.
#[derive(Debug, PartialEq)]
pub(crate) struct Over {
    pub(crate) scope: Scope,
    pub(crate) order: Vec<Direction>,
    /// Rows are peers if this many of those values are equal. The others only break ties.
    pub(crate) peers: usize,
    pub(crate) calls: Vec<Analytic>,
    /// The only call is a rank, and rows beyond this one are dropped.
    pub(crate) top: Option<usize>,
    /// The calls see the last row first, which makes a `lag` a `lead`.
    pub(crate) is_reversed: bool,
}

/// When the rows before a row are known.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Scope {
    /// When the watermark has passed it.
    Time,
    /// When its window closes.
    Window,
    /// At the end of a one-off query.
    Input,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Analytic {
    RowNumber,
    Rank,
    DenseRank,
    /// Over the rows from and to these counts before the current one. `None` is the first row.
    Rows(Fold, Option<u64>, u64),
    /// Over the rows of this many microseconds, up to the last peer of the current one.
    Range(Fold, Option<i64>),
}

impl Analytic {
    pub(crate) fn fold(self) -> Fold {
        match self {
            Analytic::Rows(fold, ..) | Analytic::Range(fold, _) => fold,
            _ => Fold::Count,
        }
    }
}

impl Aggregate {
    /// Whether each different value is an entry of the state.
    pub(crate) fn keeps_values(&self) -> bool {
        self.is_distinct
            || matches!(
                self.fold,
                Fold::Quantile { .. } | Fold::Concatenation { .. }
            )
    }
}

#[derive(Debug)]
pub(crate) struct Join {
    /// Rows match if the right time minus the left time is within these bounds. A look-up has only
    /// the upper one. They are nanoseconds.
    pub(crate) bounds: (i128, i128),
    pub(crate) is_by_window: bool,
    /// Whether a left row without a match comes out.
    pub(crate) is_outer: bool,
    /// The rest of `ON`.
    pub(crate) conditions: Vec<Expr>,
    /// A row of a look-up's table begins with this many values, also a tombstone. They choose
    /// between versions with the same time.
    pub(crate) ties: usize,
}

/// Which row of a key is kept.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Keep {
    FirstToArrive,
    Earliest,
    Latest,
}

/// Gives a row to each window that holds its time. The bounds go into slots 0 and 1.
#[derive(Debug)]
pub(crate) struct Windows {
    pub(crate) time: Expr,
    pub(crate) size: i64,
    pub(crate) slide: i64,
}

#[derive(Debug)]
pub(crate) enum Exit {
    Sink(Sink),
    Shuffle(Shuffle),
}

#[derive(Debug, Default)]
pub(crate) struct Sink {
    pub(crate) columns: Vec<Column>,
    pub(crate) key: Option<Expr>,
    /// Whether `key` comes from [`Leaf::RawKey`].
    pub(crate) has_raw_key: bool,
    /// The name of a Protobuf message, or a [`Leaf::MessageFamily`].
    pub(crate) message: Option<Expr>,
    pub(crate) value: Option<Expr>,
    pub(crate) timestamp: Option<Expr>,
    pub(crate) headers: Option<Expr>,
    /// The values that a one-off query sorts by. They travel as the key.
    pub(crate) order: Vec<Expr>,
    /// The names of the whole query that match no field in another case.
    pub(crate) exact_names: BTreeSet<String>,
}

#[derive(Debug, Clone)]
pub(crate) struct Column {
    pub(crate) label: Label,
    pub(crate) expr: Expr,
}

impl Column {
    /// Whether it has exactly this name.
    pub(crate) fn is_called(&self, name: &str) -> bool {
        matches!(&self.label, Label::Name(own) if own == name)
    }
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Label {
    Name(String),
    /// All members of an object, except these.
    Star(Vec<String>),
    /// An expression of `ORDER BY`.
    Order,
}

#[derive(Debug)]
pub(crate) struct Shuffle {
    pub(crate) stage: usize,
    pub(crate) side: usize,
    pub(crate) keys: Vec<Expr>,
    /// The columns of a row, or the argument of each aggregate.
    pub(crate) columns: Vec<Expr>,
    pub(crate) timing: Option<Timing>,
}

/// The event time of shuffled rows.
#[derive(Debug, Clone)]
pub(crate) struct Timing {
    /// What moves the watermark of a stage that reads a topic.
    pub(crate) clock: Expr,
    /// The end of the row's window, if the next stage works by window.
    pub(crate) window_end: Option<Expr>,
    /// How far the rows of a stage with state may be behind its watermark.
    pub(crate) delay: i64,
}

impl Plan {
    /// Whether it has version 2 or later.
    pub fn is_typed(&self) -> bool {
        self.0.version > 1
    }

    /// Whether it has version 3 or later. Keys, headers, message types and deletes then pass
    /// intact. It knows the types of connectors, sequences, and the progress of other queries.
    pub fn is_faithful(&self) -> bool {
        self.0.version > 2
    }

    /// Whether it has version 4 or later. Names that differ in case then stay apart, no tie depends
    /// on arrival, and a record of Avro gets the defaults of later fields.
    pub fn is_strict(&self) -> bool {
        self.0.version > 3
    }

    /// Whether its text has the option `optional_fields`, which release 0.5 can't parse.
    pub fn has_optional_fields(&self) -> bool {
        !self.0.options.optional_fields.is_empty()
    }

    /// Whether this name matches no field in another case.
    pub(crate) fn is_exact(&self, name: &str) -> bool {
        self.result().1.exact_names.contains(name)
    }

    /// A newly parsed schema, with the logical types that this plan knows.
    pub fn adopt(&self, schema: Schema) -> Schema {
        if self.is_faithful() {
            schema
        } else {
            schema.without_connect_types()
        }
    }

    /// Whether it describes a topic or a query.
    pub fn is_describe(&self) -> bool {
        self.0.describes.is_some()
    }

    /// The topics that it reads as the table of a look-up, or else those that it reads as rows.
    pub fn topics_as(&self, is_table: bool) -> Vec<&str> {
        let leads_to_table = |first| {
            let next = |it: &&Stage| Some(&self.stages()[it.target()?]);
            std::iter::successors(Some(first), next).any(|it| crate::task::feeds_table(self, it))
        };
        let stages = self.stages().iter();
        let chosen = stages.filter(|it| leads_to_table(*it) == is_table);
        let topics: BTreeSet<_> = chosen.filter_map(Stage::topic).collect();
        topics.into_iter().collect()
    }

    /// The topic of `DESCRIBE topic`.
    pub fn described_topic(&self) -> Option<&str> {
        self.stages()[0]
            .topic()
            .filter(|_| self.0.describes == Some(DescribeTarget::Topic))
    }

    /// The last stage, and its exit.
    pub(crate) fn result(&self) -> (&Stage, &Sink) {
        match self.stages().last().map(|it| (it, &it.exit)) {
            Some((stage, Exit::Sink(sink))) => (stage, sink),
            _ => unreachable!("the last stage writes the result"),
        }
    }

    pub(crate) fn ahead_max(&self) -> i64 {
        self.0
            .options
            .ahead_max
            .unwrap_or(if self.is_typed() { 5 * MINUTE } else { DAY })
    }

    /// Whether a stage reads a topic whose rows wait in a later stage for the time of the others.
    pub fn is_paced(&self, stage: usize) -> bool {
        let stage = &self.stages()[stage];
        stage.topic().is_some()
            && stage.timing().is_some()
            && stage
                .target()
                .is_some_and(|it| self.stages()[it].operator.has_deadline(0))
    }

    /// The topic of `INSERT INTO`.
    pub fn sink(&self) -> Option<&str> {
        self.0.sink.as_deref()
    }

    /// The topics that the query reads, each once.
    pub fn topics(&self) -> Vec<&str> {
        let mut topics = Vec::new();
        for topic in self.stages().iter().filter_map(Stage::topic) {
            if !topics.contains(&topic) {
                topics.push(topic);
            }
        }
        topics
    }

    /// The names of the result's columns. `*` stands for all fields of a record.
    pub fn columns(&self) -> Vec<String> {
        if self.0.describes.is_some() {
            return crate::shape::COLUMNS.map(str::to_owned).into();
        }
        let name = |column: &Column| match &column.label {
            Label::Name(name) => name.clone(),
            _ => "*".to_owned(),
        };
        self.result().1.columns.iter().map(name).collect()
    }

    /// Each stage comes after those that feed it. The last one writes the result.
    pub fn stages(&self) -> &[Stage] {
        &self.0.stages
    }

    /// Whether the query remembers anything between records.
    pub fn is_stateful(&self) -> bool {
        self.stages().len() > 1
    }

    /// Whether a later row replaces an earlier one with the same key. Its sink should be compacted.
    pub fn is_updating(&self) -> bool {
        self.stages()
            .iter()
            .any(|stage| stage.operator.is_updating())
    }
}

impl Stage {
    pub(crate) fn new(operator: Operator) -> Stage {
        Stage {
            operator,
            inputs: Vec::new(),
            leaves: Vec::new(),
            windows: None,
            unnests: Vec::new(),
            filters: Vec::new(),
            exit: Exit::Sink(Sink::default()),
        }
    }

    /// The topic that it reads. A stage without one reads its own shuffle topic.
    pub fn topic(&self) -> Option<&str> {
        match &self.operator {
            Operator::Read(topic) => Some(topic),
            _ => None,
        }
    }

    /// Whether its tasks have state to restore. The newest event time of a partition is state too.
    pub fn has_changelog(&self) -> bool {
        !self.inputs.is_empty() || self.timing().is_some()
    }

    /// The stage whose shuffle topic it writes.
    pub fn target(&self) -> Option<usize> {
        match &self.exit {
            Exit::Shuffle(shuffle) => Some(shuffle.stage),
            Exit::Sink(_) => None,
        }
    }

    /// Whether a lowered expression reads a leaf that passes `test`.
    pub(crate) fn reads(&self, expr: &Expr, test: &impl Fn(&Leaf) -> bool) -> bool {
        self.leaf(expr).is_some_and(test) || expr.children().iter().any(|it| self.reads(it, test))
    }

    /// Whether something stands in for a missing field, as an alias does in `WHERE`.
    pub(crate) fn has_fallback(&self, slot: usize) -> bool {
        fn has_it(expr: &Expr, slot: usize) -> bool {
            matches!(expr, Expr::Node(Op::Coalesce, args) if args[0] == Expr::Slot(slot))
                || expr.children().iter().any(|child| has_it(child, slot))
        }
        self.filters.iter().any(|it| has_it(it, slot))
    }

    /// The leaf that a lowered expression is.
    pub(crate) fn leaf(&self, expr: &Expr) -> Option<&Leaf> {
        match expr {
            Expr::Slot(slot) => self.leaves.get(*slot),
            _ => None,
        }
    }

    /// The keys that it shuffles its rows by.
    pub(crate) fn keys(&self) -> &[Expr] {
        match &self.exit {
            Exit::Shuffle(shuffle) => &shuffle.keys,
            Exit::Sink(_) => &[],
        }
    }

    /// Whether a sequence may order the rows that it sends.
    pub(crate) fn sends_sequences(&self) -> bool {
        self.timing()
            .is_some_and(|it| matches!(it.clock, Expr::Node(Op::TimeOfSequence, _)))
    }

    pub(crate) fn timing(&self) -> Option<&Timing> {
        match &self.exit {
            Exit::Shuffle(shuffle) => shuffle.timing.as_ref(),
            Exit::Sink(_) => None,
        }
    }
}

impl Operator {
    /// The sides whose watermarks make the stage's time. The table of a look-up is not among them.
    pub(crate) fn timed_sides(&self) -> std::ops::Range<usize> {
        0..if matches!(self, Operator::Join(_) | Operator::Union) {
            2
        } else {
            1
        }
    }

    pub(crate) fn is_updating(&self) -> bool {
        matches!(
            self,
            Operator::Aggregate(Grouping::Running, _) | Operator::Deduplicate(Keep::Latest, _)
        )
    }

    /// Whether a row of this side can come too late.
    pub(crate) fn has_deadline(&self, side: usize) -> bool {
        match self {
            Operator::Aggregate(grouping, _) => *grouping != Grouping::Running,
            Operator::Join(_)
            | Operator::Over(_)
            | Operator::Union
            | Operator::Deduplicate(Keep::Earliest, _) => true,
            Operator::Lookup(_) => side == 0,
            _ => false,
        }
    }

    /// Whether windows of one key may go to different tasks.
    pub(crate) fn is_by_window(&self) -> bool {
        match self {
            Operator::Aggregate(grouping, _) => matches!(grouping, Grouping::Window(_)),
            Operator::Join(join) => join.is_by_window,
            Operator::Over(over) => over.scope == Scope::Window,
            _ => false,
        }
    }
}
