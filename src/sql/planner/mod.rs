//! Compiles the text of a query into a [`Plan`].
//!
//! Filters and projections add no stage: a column of a subquery stands for its expression. Records
//! have no schema, so the fields that a stage needs are known only at the end. `lower` then numbers
//! them, from the last stage to the first.

mod aggregates;
mod bind;
mod calls;
mod collate;
mod from;
mod group;
mod join;
mod lower;
mod over;
mod parse;
mod passage;
mod places;
mod relation;
mod select;
mod sequence;
mod spelling;
mod ties;
mod union;
mod unnest;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;

use sqlparser::ast;
use sqlparser::tokenizer::Location;

#[cfg(test)]
pub(crate) use calls::BUILT_IN;
pub use parse::{TEXT_BYTES_MAX, split_statements};
use relation::Relation;

use crate::SqlError;
use crate::expr::{Expr, Leaf};
use crate::names::NameUse;
use crate::plan::{
    Column, Compiled, Exit, Grouping, Label, Operator, Options, PLAN_VERSION, Paging, Plan,
    Shuffle, Sink, Stage, Timing,
};
use crate::values::compare::Direction;
use crate::values::{brief, edition};

type Planned<T> = Result<T, SqlError>;

/// Each stage costs a group, topics and transactions.
const STAGES_MAX: usize = 16;
/// The stack that planning needs. Without optimization the parser takes about 200 KiB for each
/// level. Only the pages in use take memory.
pub const STACK_BYTES: usize = 32 << 20;
const FLINK: &str = "run this job on Flink";

thread_local! {
    /// When the statement that is being planned began, in milliseconds. `None` for an `INSERT`.
    static BEGAN_MS: Cell<Option<i64>> = const { Cell::new(None) };
}

/// Compiles `SELECT ...` or `INSERT INTO topic SELECT ...`, on a thread of its own.
///
/// # Errors
/// If the text is no such query, or needs something that streams cannot do.
pub fn compile(text: &str) -> Result<Plan, SqlError> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new()
            .name("sql-planner".to_owned())
            .stack_size(STACK_BYTES);
        match thread.spawn_scoped(scope, || plan(text, PLAN_VERSION, 0)) {
            Ok(thread) => thread
                .join()
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
            Err(error) => refuse(
                parse::START,
                format!("the planner's thread did not start: {error}; try again"),
            ),
        }
    })
}

/// As [`compile_here`], for a statement that runs once. `now()` is `now_ms`.
///
/// # Errors
/// As [`compile`].
pub fn compile_once(text: &str, now_ms: i64) -> Result<Plan, SqlError> {
    plan(text, PLAN_VERSION, now_ms)
}

fn plan(text: &str, version: u32, now_ms: i64) -> Planned<Plan> {
    edition::enter(version);
    // All constants of a query share the bounds of one row.
    crate::work::begin_row(0);
    let statement = parse::parse(text)?;
    BEGAN_MS.set(statement.sink.is_none().then_some(now_ms));
    let mut planner = Planner {
        options: statement.options.clone(),
        is_stored: statement.sink.is_some(),
        ..Planner::default()
    };
    let relation = planner.query(&statement.query, &[])?;
    let columns = relation.tables.into_iter().flat_map(|table| table.columns);
    let mut sink = planner.sink(&statement, columns.collect())?;
    let mut result_times = passage::result_times(&sink, &relation.times);
    if edition::is_faithful() && planner.allow_sequences() {
        result_times.clear();
    }
    if edition::is_faithful() && planner.is_stored {
        planner.pass_parts(relation.stage, &mut sink);
    }
    if edition::is_strict() && !sink.order.is_empty() {
        sink.order.extend(planner.tie_breakers(relation.stage));
        planner
            .paging
            .order
            .resize(sink.order.len(), Direction::default());
    }
    planner.stages[relation.stage].exit = Exit::Sink(sink);
    check_options(&planner, &statement)?;
    planner.add_read_names();
    lower::lower(&mut planner.stages);
    if edition::is_typed() {
        collate::collate(&mut planner.stages, &mut planner.paging);
    }
    if edition::is_strict() {
        spelling::keep_apart(&mut planner.stages, statement.quoted);
    }
    planner.qualify_read_names();
    if statement.describes.is_some() {
        planner.paging = Paging::default();
        planner.require_end(
            parse::START,
            "DESCRIBE reads stored records; run it without the live tail",
        )?;
    }
    Ok(Plan(Arc::new(Compiled {
        version,
        sink: statement.sink.map(|(topic, _)| topic),
        stages: planner.stages,
        options: planner.options,
        paging: planner.paging,
        names: planner.names,
        result_times,
        describes: statement.describes,
    })))
}

fn check_options(planner: &Planner, statement: &parse::Statement) -> Planned<()> {
    if planner.options.expiry.is_some() && !planner.uses_expiry {
        return refuse(
            statement.options_at,
            "expiry applies only to running aggregates, deduplication and OVER; remove it",
        );
    }
    if planner.options.event_time.is_some() && planner.options.expiry.is_none() {
        return refuse(
            statement.options_at,
            "event_time applies only to expiry; windows and joins name their own time",
        );
    }
    for topic in planner
        .options
        .key_formats
        .iter()
        .filter_map(|one| one.0.as_deref())
    {
        if planner
            .stages
            .iter()
            .all(|stage| stage.topic() != Some(topic))
        {
            return refuse(
                statement.options_at,
                format!(
                    "the query reads no topic {:?}; write the topic before .key_format, \
                     not its alias",
                    brief(topic)
                ),
            );
        }
    }
    Ok(())
}

/// Compiles a query by the rules of a [`PLAN_VERSION`], on the calling thread. That must have
/// [`STACK_BYTES`]. A process with a limit of memory may have no room for another such stack.
///
/// # Errors
/// As [`compile`], and if a later release stored it.
pub fn compile_here(text: &str, version: u32) -> Result<Plan, SqlError> {
    if !(1..=PLAN_VERSION).contains(&version) {
        return refuse(
            parse::START,
            format!(
                "the query has plan version {version}, and this release knows up to \
                 {PLAN_VERSION}; upgrade this worker"
            ),
        );
    }
    plan(text, version, 0)
}

/// Refuses what a stored query cannot do. Returns when the statement began.
fn require_one_off(at: Location, name: &str, remedy: &str) -> Planned<i64> {
    let refusal = || {
        SqlError::new(
            at,
            format!("{name} works only in a one-off SELECT; {remedy}"),
        )
    };
    BEGAN_MS.get().ok_or_else(refusal)
}

fn refuse<T>(at: Location, message: impl Into<String>) -> Planned<T> {
    Err(SqlError::new(at, message))
}

/// Refuses what the workers of plan version 1 can't run.
fn require_typed(at: Location, what: &str) -> Planned<()> {
    if edition::is_typed() {
        return Ok(());
    }
    refuse(
        at,
        format!(
            "{what} needs plan version 2, which this query lacks; delete it, and create it again"
        ),
    )
}

fn is_quoted(name: &ast::ObjectName) -> bool {
    let mut parts = name.0.iter().filter_map(ast::ObjectNamePart::as_ident);
    parts.any(|it| it.quote_style.is_some())
}

/// Refuses a name that has a [`relation::rival`].
fn refuse_other_case<T>(at: Location, name: &str, rival: &str) -> Planned<T> {
    let name = brief(name);
    let rival = brief(rival);
    refuse(
        at,
        format!(
            "{name} may mean {rival}, or another field that differs from it in case; write \
             {rival}, or for the other field {name:?} in double quotes"
        ),
    )
}

/// A topic and where the text names it. Dots belong to the name.
fn topic_name(name: &ast::ObjectName) -> Planned<(String, Location)> {
    let parts: Vec<_> = name
        .0
        .iter()
        .filter_map(ast::ObjectNamePart::as_ident)
        .collect();
    let at = parts.first().map_or(parse::START, |part| part.span.start);
    let topic = parts
        .iter()
        .map(|part| part.value.as_str())
        .collect::<Vec<_>>()
        .join(".");
    if topic.is_empty() || topic.contains(char::is_control) {
        return refuse(
            at,
            format!("{:?} is not the name of a topic", brief(&topic)),
        );
    }
    Ok((topic, at))
}

#[derive(Default)]
struct Planner {
    stages: Vec<Stage>,
    options: Options,
    paging: Paging,
    paging_at: Option<Location>,
    names: Vec<NameUse>,
    uses_expiry: bool,
    is_stored: bool,
    /// The sides of each union, by its stage. They learn their event time from a later stage.
    unions: BTreeMap<usize, [Relation; 2]>,
    /// The nodes of all expressions so far.
    nodes: usize,
    /// How many queries enclose the current one.
    depth: usize,
}

impl Planner {
    fn add_stage(&mut self, operator: Operator, at: Location) -> Planned<usize> {
        if self.stages.len() == STAGES_MAX {
            return refuse(
                at,
                format!(
                    "the query needs more than {STAGES_MAX} stages; split it into several queries"
                ),
            );
        }
        self.stages.push(Stage::new(operator));
        Ok(self.stages.len() - 1)
    }

    /// Allows something only in a one-off query that reads to the end of its topics.
    fn require_end(&mut self, at: Location, why: impl Into<String>) -> Planned<()> {
        if self.is_stored {
            return refuse(at, why);
        }
        self.paging.needs_end.get_or_insert(SqlError::new(at, why));
        Ok(())
    }

    /// Sends the rows of stage `from` to the next side of the newest stage.
    fn connect(
        &mut self,
        from: usize,
        keys: Vec<Expr>,
        columns: Vec<Expr>,
        timing: Option<Timing>,
        at: Location,
    ) -> Planned<()> {
        if self.stages[from].operator.is_updating() {
            self.require_end(
                at,
                format!(
                    "the rows of this subquery change over time, so they cannot be \
                     grouped or joined; give it a window, write it to a topic and \
                     look that up, or {FLINK}"
                ),
            )?;
        }
        if matches!(self.stages[from].operator, Operator::Nothing) {
            return refuse(at, "this needs a topic to read; add FROM");
        }
        let stage = self.stages.len() - 1;
        let side = self.stages[stage].inputs.len();
        self.stages[stage].inputs.push(from);
        self.stages[from].exit = Exit::Shuffle(Shuffle {
            stage,
            side,
            keys,
            columns,
            timing,
        });
        Ok(())
    }

    /// Makes `time` the event time of a relation's rows.
    fn timing(&mut self, relation: &Relation, time: Expr, at: Location) -> Planned<Timing> {
        if self.unions.contains_key(&relation.stage)
            && !time.has_leaf(&|it| !matches!(it, Leaf::Either(_)))
        {
            return self.union_timing(relation.stage, time, at);
        }
        let stage = &self.stages[relation.stage];
        let is_window = |leaf: &Leaf| matches!(leaf, Leaf::WindowStart | Leaf::WindowEnd);
        let delay = if stage.topic().is_some() {
            (time.has_leaf(&|_| true) && !time.has_leaf(&is_window)).then_some(0)
        } else {
            relation
                .times
                .iter()
                .find(|known| known.0 == time)
                .map(|known| known.1)
        };
        match delay {
            Some(delay) => Ok(Timing {
                clock: time,
                window_end: None,
                delay,
            }),
            None => refuse(
                at,
                "this is no event time; use a field of the topic, or after a window \
                 its window_end, or after a join the time that the join compares",
            ),
        }
    }

    /// Makes the end of its window the event time of each row.
    fn window_timing(
        &mut self,
        relation: &Relation,
        window: &relation::Window,
        at: Location,
    ) -> Planned<Timing> {
        let end = window.ends[0].clone();
        let timing = match &window.time {
            Some(time) => self.timing(relation, time.clone(), at)?,
            None => Timing {
                clock: end.clone(),
                window_end: None,
                delay: 0,
            },
        };
        Ok(Timing {
            window_end: (!window.is_session).then_some(end),
            ..timing
        })
    }

    /// The time that `expiry` counts, if the query has that option.
    fn expiry_timing(&mut self, relation: &Relation, at: Location) -> Planned<Option<Timing>> {
        self.uses_expiry = true;
        if self.options.expiry.is_none() {
            return Ok(None);
        }
        let time = match (relation.times.first(), self.options.event_time.as_deref()) {
            (Some((time, _)), _) => time.clone(),
            (None, None | Some("_timestamp")) => Expr::Leaf(Leaf::Timestamp),
            (None, Some(path)) => path
                .split('.')
                .fold(Expr::Leaf(Leaf::Object), relation::member),
        };
        self.timing(relation, time, at).map(Some)
    }

    fn sink(&self, statement: &parse::Statement, mut columns: Vec<Column>) -> Planned<Sink> {
        let order = columns.extract_if(.., |column| column.label == Label::Order);
        let mut sink = Sink {
            order: order.map(|column| column.expr).collect(),
            ..Sink::default()
        };
        let Some((topic, at)) = &statement.sink else {
            return Ok(Sink { columns, ..sink });
        };
        if let Some(at) = self.paging_at {
            return refuse(
                at,
                format!(
                    "a stream has no end, so INSERT cannot have ORDER BY or LIMIT; \
                     use them in a one-off SELECT, or {FLINK}"
                ),
            );
        }
        if self.stages.iter().any(|stage| stage.topic() == Some(topic)) {
            return refuse(
                *at,
                format!(
                    "the query would read its own output in {:?}; write to another topic",
                    brief(topic)
                ),
            );
        }
        if self.stages[0].topic().is_none() {
            return refuse(*at, "INSERT needs a topic to read; add FROM");
        }
        if let Some(first) = statement.names.first() {
            let has_star = columns
                .iter()
                .any(|column| matches!(column.label, Label::Star(_)));
            if has_star || columns.len() != statement.names.len() {
                return refuse(
                    first.span.start,
                    "INSERT must name each column of the select list, which then cannot have *",
                );
            }
            for (column, name) in columns.iter_mut().zip(&statement.names) {
                column.label = Label::Name(name.value.clone());
            }
        }
        for column in columns {
            match &column.label {
                Label::Name(name) if name == "_key" => sink.key = Some(column.expr),
                Label::Name(name) if name == "_value" => sink.value = Some(column.expr),
                Label::Name(name) if name == "_timestamp" => sink.timestamp = Some(column.expr),
                Label::Name(name) if name == "_headers" => sink.headers = Some(column.expr),
                Label::Name(name) if name == "_message_type" && edition::is_faithful() => {
                    sink.message = Some(column.expr);
                }
                _ => sink.columns.push(column),
            }
        }
        if sink.value.is_some() && !sink.columns.is_empty() {
            return refuse(
                *at,
                "_value is the whole value of the record; give it another name with \
                 AS, or select only _key, _timestamp and _headers beside it",
            );
        }
        Ok(sink)
    }
}

/// The grouping of a relation's windows.
fn grouping_of(window: &relation::Window) -> Grouping {
    if window.is_session {
        Grouping::Session(window.length)
    } else {
        Grouping::Window(window.length)
    }
}
