//! One partition of one stage, as a state machine.
//!
//! Whether a record is late depends only on the records before it in its partition, and rows travel
//! ahead of the watermarks that close them. So the result does not depend on how tasks interleave,
//! unless a partition falls idle and then delivers old rows, or a row of a looked-up table is late.

mod aggregate;
mod clock;
mod decoder;
mod deduplicate;
mod emit;
mod frames;
mod idle;
mod join;
mod key;
mod key_kinds;
mod keyed;
mod lookup;
mod name_survey;
mod name_watch;
mod output;
mod over;
mod partial;
mod probe;
mod quantile;
mod sequence;
mod shuffle;
mod sink;
mod source;
mod status;
mod store;
mod typed_row;
mod unnest;

use std::collections::BTreeSet;

pub(crate) use decoder::KeyFormat;
pub(crate) use emit::feeds_table;
pub use name_survey::{NameError, NameSurvey};
pub use output::{Destination, Emitted, Output};
pub use probe::{Probe, RecordTimes};
pub use source::TimeHold;
pub use status::TaskStatus;
use streambus_schemas::{Framed, Schema, SchemaId};
pub use typed_row::TypedRow;

use crate::plan::{Exit, Grouping, Operator, Plan, Stage};
use crate::values::edition;
use crate::work::{self, Step};
use crate::{Halt, Sighting};
use clock::Clock;
use emit::{Emitter, Origin};
use join::JoinCursor;
use key_kinds::KeyKinds;
use keyed::Keyed;
use shuffle::{Mark, Message, UNKNOWN};
use source::Source;
use status::Culprit;
use store::{NEVER, Shelf, Store};

const CLOCK_KEY: &[u8] = &[Shelf::Clock as u8];
/// Where the state has the [`KeyKinds`] of each side.
const KINDS_KEYS: [&[u8]; 2] = [&[Shelf::Clock as u8, 0], &[Shelf::Clock as u8, 1]];

/// Which task of a query this is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TaskConfig {
    /// An index into [`Plan::stages`].
    pub stage: usize,
    /// The partition of the stage's input that it reads.
    pub partition: u32,
    /// The partitions of that input.
    pub partitions: u32,
    /// The partitions of each shuffle topic. It never changes for a query.
    pub shuffle_partitions: u32,
    /// The limit of its state.
    pub state_bytes_max: usize,
}

/// A record of a task's input.
#[derive(Debug, Clone, Copy, Default)]
pub struct Record<'a> {
    /// Its offset.
    pub offset: i64,
    /// Its timestamp, or a negative number.
    pub timestamp_ms: i64,
    /// Its key.
    pub key: Option<&'a [u8]>,
    /// Its value.
    pub value: Option<&'a [u8]>,
    /// Its headers.
    pub headers: &'a [(&'a [u8], Option<&'a [u8]>)],
}

/// Who runs a task.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Mode {
    Stored,
    /// A one-off query over a live tail. It has no changelog.
    Live,
    /// A one-off query whose input ends. An updating result shows only its final rows.
    Bounded,
}

/// Runs one partition of one stage. Commit its output and its input's offset in one transaction.
pub struct Task {
    plan: Plan,
    config: TaskConfig,
    mode: Mode,
    /// If the stage reads a topic.
    source: Option<Source>,
    clock: Clock,
    key_kinds: KeyKinds,
    store: Store,
    changed: BTreeSet<Vec<u8>>,
    emitter: Emitter,
    /// The last watermark that it has sent.
    sent: Option<Mark>,
    is_corrupt: bool,
    backlog: Backlog,
    joining: Option<JoinCursor>,
    /// The next offset of its topic.
    position: i64,
    /// The latest time that a look-up has asked its table for, since the task began.
    answered: i128,
}

/// Whether the state has rows that the watermark has passed. They come before any further input.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Backlog {
    Empty,
    /// After a restore. The last commit may have held only some of them.
    Unknown,
    Due,
}

impl Task {
    /// A task without state.
    pub fn new(plan: &Plan, config: TaskConfig) -> Task {
        Task::with_mode(plan, config, Mode::Stored)
    }

    pub(crate) fn with_mode(plan: &Plan, config: TaskConfig, mode: Mode) -> Task {
        let stage = &plan.stages()[config.stage];
        assert!(
            config.partition < config.partitions,
            "no such partition: {config:?}"
        );
        assert!(
            config.shuffle_partitions > 0 || stage.target().is_none(),
            "{config:?}"
        );
        let has_watermarks = mode != Mode::Bounded || plan.0.options.lateness.is_some();
        let status = TaskStatus {
            stage: config.stage,
            partition: config.partition,
            ..TaskStatus::default()
        };
        let mut emitter = Emitter::new(status, config.shuffle_partitions, has_watermarks);
        emitter.typed.values = plan.0.describes.is_some();
        Task {
            plan: plan.clone(),
            config,
            mode,
            source: stage.topic().map(|_| Source::new(plan, config.stage)),
            clock: Clock::new(),
            key_kinds: KeyKinds::default(),
            store: Store::new(mode == Mode::Stored),
            changed: BTreeSet::new(),
            emitter,
            sent: None,
            is_corrupt: false,
            backlog: Backlog::Empty,
            joining: None,
            position: 0,
            answered: i128::MIN,
        }
    }

    fn stage(&self) -> &Stage {
        &self.plan.stages()[self.config.stage]
    }

    /// Applies a record of the task's changelog. Apply all, in order, before the first input.
    ///
    /// # Errors
    /// [`Halt::Corrupt`] if the record has an unknown format.
    pub fn restore(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), Halt> {
        let corrupt =
            || Halt::Corrupt("a record of the changelog has an unknown format".to_owned());
        self.store.restore(key, value).ok_or_else(corrupt)?;
        self.backlog = Backlog::Unknown;
        if let Some(side) = KINDS_KEYS.iter().position(|it| key[1..] == **it)
            && let Some(entry) = self.store.get(KINDS_KEYS[side])
        {
            self.key_kinds.learn(side, entry.value.as_chunks().0);
        }
        if let Some(entry) = self.store.get(CLOCK_KEY).filter(|_| key[1..] == *CLOCK_KEY) {
            self.clock = Clock::decode(&entry.value).ok_or_else(corrupt)?;
            if let Some(source) = &mut self.source {
                source.newest = self.clock.watermark;
            }
        }
        Ok(())
    }

    /// Makes each value for the sink a [`TypedRow`], and not JSON.
    pub fn write_typed_rows(&mut self) {
        self.emitter.typed.values = true;
    }

    /// Makes each key that the query computes a [`TypedRow`], and not text.
    pub fn write_typed_keys(&mut self) {
        self.emitter.typed.keys = true;
    }

    /// Makes each value for the sink a row of [`crate::CellRows`].
    pub(crate) fn write_cells(&mut self) {
        self.emitter.typed.cells = true;
    }

    /// The schema of a record's value, if the task has needed it.
    pub(crate) fn value_schema<'a>(&self, record: &Record<'a>) -> Option<(Framed<'a>, &Schema)> {
        self.source.as_ref()?.decoder.schema_of(record, false)
    }

    /// With a hold, only the caller moves the time of a task that reads a topic.
    pub fn hold_time(&mut self, hold: Option<TimeHold>) {
        self.emitter.status.follows_writers = hold.is_some();
        if let Some(source) = &mut self.source {
            source.hold_time(hold);
        }
    }

    /// The latest event time among the records since its start, in microseconds.
    pub fn newest_read(&self) -> i64 {
        self.source.as_ref().map_or(UNKNOWN, |it| it.newest_read)
    }

    /// Supplies a schema, or the reason why the registry has none with this id.
    pub fn add_schema(&mut self, id: SchemaId, schema: Result<Schema, String>) {
        if let Some(source) = &mut self.source {
            source.decoder.add_schema(id, schema);
        }
    }

    /// Asks again for all schemas, because their ids have got another meaning.
    pub fn forget_schemas(&mut self) {
        if let Some(source) = &mut self.source {
            source.decoder.forget_schemas();
        }
    }

    /// Asks again for the schemas that were missing. Call it for each fetch, whose records may be
    /// newer than the registry's answer.
    pub fn forget_missing_schemas(&mut self) {
        if let Some(source) = &mut self.source {
            source.decoder.forget_missing_schemas();
        }
    }

    pub(crate) fn check_schemas(&self, record: &Record<'_>) -> Result<(), Halt> {
        self.source
            .as_ref()
            .map_or(Ok(()), |source| source.decoder.check_schemas(record))
    }

    /// Takes the next record. A late or bad one goes to [`Destination::Side`].
    ///
    /// # Errors
    /// If the task has not taken the record. [`Halt`] says what to do.
    pub fn process(
        &mut self,
        record: &Record<'_>,
        now_ms: i64,
        out: &mut Output,
    ) -> Result<(), Halt> {
        if let Some(source) = &mut self.source {
            source.decoder.check_schemas(record)?;
            edition::enter(self.plan.0.version);
            source.process(&self.plan, record, now_ms, &mut self.emitter, out);
            return Ok(());
        }
        self.release(out)?;
        let bytes = self.store.bytes();
        let bytes_max = self.config.state_bytes_max;
        let message = record
            .value
            .and_then(|value| Message::decode(value, self.stage().inputs.len()));
        let done = match message.filter(|_| !self.is_corrupt) {
            Some(Message::Mark(side, mark)) => {
                self.clock
                    .hear(side, mark, &self.plan.stages()[self.config.stage].operator);
                // The mark counts as read only after its rows. Hearing it twice changes nothing.
                self.backlog = Backlog::Due;
                self.release(out)?;
                (!self.is_corrupt).then_some(())
            }
            Some(Message::Tags(side, tags)) => {
                if !matches!(
                    self.stage().operator,
                    Operator::Join(_) | Operator::Lookup(_)
                ) && let Err(why) = self.key_kinds.check_units(side, tags)
                {
                    self.keyed(out).set_aside(why.into(), &[], &[]);
                }
                if self.key_kinds.learn(side, tags) {
                    self.store
                        .put(KINDS_KEYS[side], NEVER, self.key_kinds.encode(side));
                }
                Some(())
            }
            Some(Message::Parcel(_)) if bytes > bytes_max => {
                return Err(Halt::StateFull { bytes, bytes_max });
            }
            Some(Message::Parcel(parcel)) => self.keyed(out).accept(parcel, record.offset),
            None => None,
        };
        done.ok_or_else(|| {
            let offset = record.offset;
            Halt::Corrupt(format!(
                "offset {offset} of the shuffle topic, or the state that it needs, has \
                 an unknown format"
            ))
        })?;
        self.joining.as_ref().map_or(Ok(()), |_| Err(Halt::Busy))
    }

    /// Whether it has emitted only some rows of a record. It cannot flush before it has taken that.
    pub fn is_within_record(&self) -> bool {
        self.joining.is_some()
    }

    /// Emits rows that event time has passed. Call it before waiting for input.
    ///
    /// # Errors
    /// [`Halt::Busy`] if there may be more. A commit may come between two calls.
    pub fn release(&mut self, out: &mut Output) -> Result<(), Halt> {
        let step = Step::begin();
        let mut is_due = self.has_backlog();
        while is_due {
            let watermark = self.clock.watermark;
            self.is_corrupt |= self.keyed(out).advance(watermark).is_none();
            self.backlog = Backlog::Due;
            unless_over(step)?;
            is_due = self.follow_table();
        }
        self.backlog = Backlog::Empty;
        Ok(())
    }

    /// Whether [`Task::release`] may have rows.
    pub fn has_backlog(&self) -> bool {
        match self.backlog {
            Backlog::Empty => false,
            Backlog::Unknown => keyed::first_due(&self.stage().operator, &self.store)
                .is_some_and(|due| due < self.clock.watermark),
            Backlog::Due => true,
        }
    }

    fn keyed<'a>(&'a mut self, out: &'a mut Output) -> Keyed<'a> {
        edition::enter(self.plan.0.version);
        Keyed {
            plan: &self.plan,
            stage: &self.plan.stages()[self.config.stage],
            mode: self.mode,
            store: &mut self.store,
            clock: &self.clock,
            key_kinds: &self.key_kinds,
            changed: &mut self.changed,
            emitter: &mut self.emitter,
            out,
            step: Step::begin(),
            joining: &mut self.joining,
            answered: &mut self.answered,
        }
    }

    /// Emits all that a commit must hold: updated rows, partial aggregates, the watermark and the
    /// changes of the state. Call it regularly even without input, because it notices idleness.
    /// `is_at_end` says whether the task has read all that its partition has, and no open
    /// transaction holds more back.
    ///
    /// # Errors
    /// [`Halt::Busy`] until all is emitted. Commit only after that.
    pub fn flush(&mut self, now_ms: i64, is_at_end: bool, out: &mut Output) -> Result<(), Halt> {
        assert!(!self.is_within_record(), "a commit holds whole records");
        let operator = &self.plan.stages()[self.config.stage].operator;
        let step = Step::begin();
        let timeout = self.plan.0.options.idle_timeout();
        if self.clock.tick(now_ms, timeout, operator) {
            self.backlog = Backlog::Due;
            self.release(out)?;
        }
        if self.mode != Mode::Bounded {
            self.is_corrupt |= self.keyed(out).emit_changes().is_none();
            unless_over(step)?;
        }
        self.emitter.flush_partials(&self.plan, out);
        // A watermark must not overtake the rows that it releases.
        if !self.has_backlog() {
            self.send_watermark(now_ms, is_at_end, out);
        }
        if self.mode == Mode::Stored && self.stage().has_changelog() {
            let clock = self.clock.encode();
            let old = self
                .store
                .get(CLOCK_KEY)
                .map_or_else(|| Clock::new().encode(), |old| old.value.clone());
            if clock != old {
                self.store.put(CLOCK_KEY, NEVER, clock);
            }
            self.store.log(step, out);
        }
        unless_over(step)
    }

    fn send_watermark(&mut self, now_ms: i64, is_at_end: bool, out: &mut Output) {
        let stage = &self.plan.stages()[self.config.stage];
        let (watermark, is_idle) = if let Some(source) = &mut self.source {
            self.clock.watermark = source.newest;
            source.tick(&self.plan.0.options, now_ms, is_at_end)
        } else {
            // While rows may still come out, the next stage must wait for them.
            let is_drained = keyed::first_due(&stage.operator, &self.store).is_none();
            let waiting = self.store.first_due(Shelf::Waiting).unwrap_or(NEVER);
            (
                self.clock.watermark.min(waiting),
                is_drained && self.clock.progress(&stage.operator).is_idle,
            )
        };
        self.emitter.status.is_idle = is_idle;
        self.emitter.status.watermark_ms =
            (watermark != UNKNOWN).then(|| watermark.div_euclid(1000));
        if let Exit::Shuffle(shuffle) = &stage.exit
            && let Some(timing) = &shuffle.timing
        {
            let TaskConfig {
                partition,
                partitions,
                ..
            } = self.config;
            let mark = Mark {
                partition,
                partitions,
                watermark: watermark.saturating_sub(timing.delay),
                is_idle,
                position: (is_idle && self.plan.is_typed()).then(|| self.idle_position()),
            };
            if self.sent.replace(mark) != Some(mark) {
                self.emitter.broadcast(shuffle, mark, out);
            }
        }
    }

    /// Emits all that is left, because no input follows. Repeat it while it is [`Halt::Busy`].
    pub(crate) fn finish(&mut self, out: &mut Output) -> Result<(), Halt> {
        edition::enter(self.plan.0.version);
        let plan = self.plan.clone();
        let stage = &plan.stages()[self.config.stage];
        let has_keys = |input: &usize| match &plan.stages()[*input].exit {
            Exit::Shuffle(shuffle) => !shuffle.keys.is_empty(),
            Exit::Sink(_) => false,
        };
        let is_empty = self.emitter.status.records_in == 0 && !stage.inputs.iter().any(has_keys);
        let done = match &stage.operator {
            Operator::Read(_) => Some(()),
            Operator::Nothing => {
                work::begin_row(0);
                if let Err(problem) = self.emitter.emit(&plan, &mut [], Origin::default(), out) {
                    self.emitter
                        .status
                        .set_aside(problem, Culprit::Row(&[], &[]), out);
                }
                Some(())
            }
            Operator::Aggregate(Grouping::Running, aggregates) if is_empty => {
                work::begin_row(0);
                self.keyed(out).emit_empty_group(aggregates)
            }
            _ => {
                let mut keyed = self.keyed(out);
                let done = keyed.advance(NEVER).and_then(|()| keyed.emit_changes());
                done.map(|()| unless_over(keyed.step)).transpose()?
            }
        };
        self.emitter.flush_partials(&plan, out);
        done.ok_or_else(|| Halt::Corrupt("the state has an unknown format".to_owned()))
    }

    /// What its records have shown of each name of the plan. Empty unless it reads a topic.
    pub fn sightings(&self) -> &[Sighting] {
        self.source.as_ref().map_or(&[], |it| it.names.sightings())
    }

    /// The memory of its state.
    pub fn state_bytes(&self) -> usize {
        self.store.bytes()
    }

    /// Its counts, and its time as of the last flush.
    pub fn status(&self) -> TaskStatus {
        let stage = self.stage();
        let due = keyed::first_due(&stage.operator, &self.store);
        let progress = match stage.operator {
            Operator::Lookup(_) => self.clock.table(),
            _ => self.clock.progress(&stage.operator),
        };
        let (side, partition) = progress.sender;
        let own_entries = self.store.under(CLOCK_KEY).count();
        let is_timed = stage.timing().is_some() || !stage.inputs.is_empty();
        TaskStatus {
            state_bytes: self.store.bytes() as u64,
            state_entries: (self.store.len() - own_entries) as u64,
            is_full: self.source.is_none() && self.store.bytes() > self.config.state_bytes_max,
            is_idle: self.emitter.status.is_idle && is_timed,
            due_ms: due.map(|due| (due + 1).div_euclid(1000)),
            held_by: stage
                .inputs
                .get(side)
                .filter(|_| !progress.is_idle)
                .map(|input| (*input, partition)),
            absent_fields: self
                .source
                .as_ref()
                .map_or_default(|source| source.decoder.absent_fields()),
            unmatched_masks: self
                .source
                .iter()
                .flat_map(|it| it.names.unmatched_masks(&self.plan))
                .collect(),
            ..self.emitter.status.clone()
        }
    }
}

fn unless_over(step: Step) -> Result<(), Halt> {
    if step.is_over() {
        Err(Halt::Busy)
    } else {
        Ok(())
    }
}
