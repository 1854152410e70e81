//! A `SELECT` that runs once, in a command or in a node's SQL process: to the end of its topics, or
//! on their live tail. It stores nothing and joins no group.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use serde_json::Value;
use streambus_client::blocking::{Client, LogRanges, finish};
use streambus_client::consumer::{ConsumeError, ConsumerConfig, Isolation, Reset, Start};
use streambus_client::driver::{AsyncClient, AsyncConsumer, FetchBounds, OffsetSpec};
use streambus_client::error::ClientError;
use streambus_client::partition::TopicPartition;
use streambus_client::router::Topic;
use streambus_proto::acl::{AclOperation, ResourceType};
use streambus_proto::ids::Offset;
use streambus_proto::inserted::Inserted;
use streambus_proto::records::Record;
use streambus_schemas::DataType;
use streambus_sql::{CellRows, Destination, Halt, Local, Output, Plan, Sighting, Step};
use streambus_telemetry::now_ms;
use utoipa::ToSchema;

use crate::closed_views::{closed_view_note, explain_denial};
use crate::connector::{existing_topic, offsets_of, partition_count, partitions_of};
use crate::contexts::ContextWatch;
use crate::error::{RefusalKind, Result};
use crate::inbox::Inbox;
use crate::names;
use crate::rights::question;
use crate::schemas::{fetch_versions, reading_schema};
use crate::upstream::{Follower, Surveyor};

/// A round waits for all leaders, so this is the most that a quiet one delays the others' records.
const TAIL_WAIT_MS: i32 = 50;
/// How long a query to the end goes on while it gets no further.
const STUCK_AFTER: Duration = Duration::from_secs(30);
/// How long it waits for the transactions that are open at its start. Those of queries are short.
const COMMITS_WITHIN: Duration = Duration::from_secs(5);
/// With this much output, a round ends.
const OUTPUT_BYTES_MAX: usize = 1 << 20;
const FETCH_BYTES_MAX: i32 = 8 << 20;
/// What the first fetch of an excerpt takes from a partition. Later ones double it, so a short
/// excerpt costs about twice its bytes at most.
const EXCERPT_FETCH_BYTES: i32 = 64 << 10;
const INBOX_BYTES_MAX: usize = 16 << 20;
/// `DESCRIBE` reads this many of the last offsets of each partition.
const DESCRIBED_OFFSETS: i64 = 1_000;
/// How soon a command notices Ctrl-C.
const COMMAND_SLICE: Duration = Duration::from_millis(200);

/// Which records a `SELECT` reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Extent {
    /// Those that its topics have now.
    Stored,
    /// Those that come from now on.
    Tail,
    /// Both.
    StoredAndTail,
}

/// The part of its topics that a `SELECT` is limited to.
#[derive(Clone)]
pub struct Excerpt {
    /// Other partitions are read whole. On a live tail, only the starts count.
    pub offsets: LogRanges,
    /// Selects among the records at these offsets.
    pub takes: Arc<RecordTest>,
    /// Whether another part follows. [`Select::run`] then returns after this one, and needs
    /// [`Select::continue_with`].
    pub is_continued: bool,
}

/// Whether a record of this partition counts.
pub type RecordTest = dyn Fn(&TopicPartition, &Record<'_>) -> bool + Send + Sync;

/// Records that gave no row, for one reason.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct Rejection {
    /// `late`, `undecodable` or `failed`.
    pub reason: String,
    /// How many.
    pub count: u64,
    /// Where the first one is, and what is wrong with it.
    pub first: String,
}

/// A `SELECT` that is ready to run.
pub struct Select {
    plan: Plan,
    engine: Local,
    /// The next offset of each partition that is still read, and where to stop.
    open: BTreeMap<TopicPartition, (Offset, Option<Offset>)>,
    extent: Extent,
    takes: Option<Arc<RecordTest>>,
    /// Whether another part of its excerpt follows.
    is_continued: bool,
    /// What the next fetch may take from one partition.
    partition_bytes_max: i32,
    /// Whether its rows become one file, from which none can be taken back.
    is_export: bool,
    output: Output,
    rejections: Vec<Rejection>,
    /// A line for each topic in which it stops at an open transaction.
    held_back: Vec<String>,
    /// What its sources had shown of each of its names before it began.
    sampled: Vec<Sighting>,
    read: u64,
    inbox: Inbox,
    contexts: ContextWatch,
    next: NextMove,
    /// Since when fetches have brought nothing.
    stuck_since: Option<Instant>,
    /// On a live tail, for each stage and partition that stored queries write.
    followers: Vec<(usize, TopicPartition, Follower)>,
}

/// What follows when the engine has taken the inbox.
enum NextMove {
    Fetch,
    /// With the partitions for which the last fetch had nothing.
    Flush(BTreeSet<TopicPartition>),
    End,
}

impl Select {
    /// Plans the text, checks the client's rights, and finds the offsets. The thread needs a stack
    /// of [`streambus_sql::STACK_BYTES`].
    ///
    /// # Errors
    /// What is wrong with the text, with its position, or why a topic can't be read.
    pub fn new(
        client: &mut Client,
        text: &str,
        extent: Extent,
        excerpt: Option<&Excerpt>,
        state_bytes_max: usize,
    ) -> Result<Select> {
        finish(Box::pin(Select::open(
            client.as_async(),
            text,
            extent,
            excerpt,
            state_bytes_max,
        )))
    }

    pub(crate) async fn open(
        client: &mut AsyncClient,
        text: &str,
        extent: Extent,
        excerpt: Option<&Excerpt>,
        state_bytes_max: usize,
    ) -> Result<Select> {
        let plan = streambus_sql::compile_once(text, now_ms())?;
        let topics = readable_sources(client, &plan).await?;
        let sampled = Box::pin(names::check(client, &plan))
            .await?
            .1
            .sightings(None);
        let mut counts = Vec::new();
        let mut open = BTreeMap::new();
        let mut held_back = Vec::new();
        let deadline = Instant::now() + COMMITS_WITHIN;
        for topic in &topics {
            counts.push((&*topic.name, partition_count(topic)));
            let committed = Isolation::ReadCommitted;
            let ends = if extent == Extent::Stored && plan.described_topic().is_none() {
                let settling = settled_ends(client, topic, excerpt, deadline, &mut held_back);
                Box::pin(settling).await?
            } else {
                offsets_of(client, topic, OffsetSpec::Latest, committed).await?
            };
            let firsts = offsets_of(client, topic, OffsetSpec::Earliest, committed).await?;
            for (place, partition) in partitions_of(topic).enumerate() {
                let wanted = excerpt.and_then(|it| it.offsets.get(&partition));
                let first = wanted.map_or(Offset(firsts[place]), |it| it.start);
                let end = wanted.map_or(ends[place], |it| it.end.0.min(ends[place]));
                let end = Offset(end);
                let range = match extent {
                    Extent::Stored if first >= end => continue,
                    Extent::Stored if plan.described_topic().is_some() => {
                        (first.max(Offset(end.0 - DESCRIBED_OFFSETS)), Some(end))
                    }
                    Extent::Stored => (first, Some(end)),
                    Extent::Tail => (end, None),
                    Extent::StoredAndTail => (first, None),
                };
                open.insert(partition, range);
            }
        }
        Box::pin(crate::join_keys::check_one_off(client, &plan)).await?;
        let mut select = Select {
            followers: Vec::new(),
            engine: Local::new(&plan, &counts, extent == Extent::Stored, state_bytes_max)?,
            plan,
            open,
            extent,
            takes: excerpt.map(|it| Arc::clone(&it.takes)),
            is_continued: excerpt.is_some_and(|it| it.is_continued),
            partition_bytes_max: match excerpt {
                Some(_) => EXCERPT_FETCH_BYTES,
                None => FetchBounds::default().partition_bytes_max,
            },
            is_export: false,
            output: Output::default(),
            rejections: Vec::new(),
            held_back,
            sampled,
            read: 0,
            inbox: Inbox::default(),
            contexts: ContextWatch::default(),
            next: NextMove::Fetch,
            stuck_since: None,
        };
        if let Some(topic) = select.plan.described_topic()
            && let Some((_, schema)) = fetch_versions(client, topic, None)
                .await?
                .into_iter()
                .next()
        {
            select.engine.declare_fields(&select.plan.adopt(schema));
        }
        if extent != Extent::Stored {
            Box::pin(select.find_writers(client)).await?;
        }
        Ok(select)
    }

    /// Adds the next part of its excerpt, which has an entry for each partition of the first part.
    ///
    /// # Errors
    /// Why a topic can't be read.
    pub fn continue_with(&mut self, client: &mut Client, excerpt: &Excerpt) -> Result<()> {
        assert!(self.awaits_excerpt(), "the former part comes first");
        self.takes = Some(Arc::clone(&excerpt.takes));
        self.is_continued = excerpt.is_continued;
        let client = client.as_async();
        // A result that is partial already waits for no further transaction.
        let mut deadline = Instant::now();
        if self.held_back.is_empty() {
            deadline += COMMITS_WITHIN;
        }
        for name in self.plan.topics() {
            let topic = finish(Box::pin(existing_topic(client, name)))?;
            let held_back = &mut self.held_back;
            let settling = settled_ends(client, &topic, Some(excerpt), deadline, held_back);
            let ends = finish(Box::pin(settling))?;
            for (partition, stable) in partitions_of(&topic).zip(ends) {
                if let Some(wanted) = excerpt.offsets.get(&partition) {
                    let end = wanted.end.min(Offset(stable));
                    if wanted.start < end {
                        self.open.insert(partition, (wanted.start, Some(end)));
                    }
                }
            }
        }
        Ok(())
    }

    /// Whether it has taken all records so far, and another part of its excerpt follows.
    fn awaits_excerpt(&self) -> bool {
        self.is_continued && self.open.is_empty() && self.inbox.is_empty() && !self.engine.is_busy()
    }

    async fn find_writers(&mut self, client: &mut AsyncClient) -> Result<()> {
        let plan = &self.plan;
        let began = Instant::now();
        for (stage, spec) in plan.stages().iter().enumerate() {
            let Some(surveyor) = Surveyor::shared(plan, stage, None) else {
                continue;
            };
            for (input, (next, _)) in self
                .open
                .iter()
                .filter(|it| spec.topic() == Some(&it.0.topic))
            {
                match Follower::begin(
                    client,
                    (&surveyor, began),
                    (plan, stage),
                    (input, next.0),
                    None,
                )
                .await
                {
                    // Another kind of broker, or a node of an earlier release, lacks the call.
                    Err(error) if error.kind == RefusalKind::Invalid => return Ok(()),
                    found => self
                        .followers
                        .extend(found?.map(|it| (stage, input.clone(), it))),
                }
            }
        }
        Ok(())
    }

    /// Returns whether a look-ahead has more work, which comes before the next fetch.
    async fn follow_writers(&mut self, client: &mut AsyncClient) -> Result<bool> {
        let mut has_more = false;
        for (stage, input, follower) in &mut self.followers {
            let position = self.open[input].0.0;
            has_more |= follower.advance(client, position).await? && follower.is_far_behind();
            follower.hold(
                self.engine.task(*stage, input.index.unsigned_abs()),
                position,
            );
        }
        let ended = self
            .followers
            .extract_if(.., |it| it.2.has_ended(self.open[&it.1].0.0));
        for (stage, input, _) in ended {
            self.engine
                .task(stage, input.index.unsigned_abs())
                .hold_time(None);
        }
        Ok(has_more)
    }

    /// The names of the columns. `*` stands for all fields of a record.
    pub fn columns(&self) -> Vec<String> {
        self.plan.columns()
    }

    /// The records that gave no row so far.
    pub fn rejections(&self) -> &[Rejection] {
        &self.rejections
    }

    /// How many records it has read.
    pub fn records_read(&self) -> u64 {
        self.read
    }

    /// How many offsets it has yet to fetch, unless it follows a live tail.
    pub fn offsets_left(&self) -> u64 {
        let ranges = self.open.values();
        let left = ranges.filter_map(|(next, end)| u64::try_from(end.as_ref()?.0 - next.0).ok());
        left.sum()
    }

    /// As [`Local::declared_columns`], during or after [`Select::export`].
    pub fn declared_columns(&self) -> Vec<(String, DataType)> {
        self.engine.declared_columns()
    }

    /// Why rows are held back now.
    pub fn why(&self) -> Vec<String> {
        self.plan.explain(&self.engine.statuses())
    }

    /// Whether the result lacks input: a record gave no row, a transaction hides some, or no record
    /// has had a field. `DESCRIBE topic` reads only a sample anyway.
    pub fn is_partial(&self) -> bool {
        !self.rejections.is_empty() && self.plan.described_topic().is_none()
            || !self.gaps().is_empty()
    }

    /// A line for what open transactions hide, and for each name that has turned out to be wrong.
    fn gaps(&self) -> Vec<String> {
        // A `LIMIT` that is reached before the end needs no later record.
        let needs_all = !self.engine.is_done() || matches!(self.next, NextMove::End);
        let mut lines = Vec::new();
        if needs_all {
            lines.clone_from(&self.held_back);
        }
        lines.extend(self.engine.wrong_names(&self.sampled));
        lines
    }

    /// A line for each absent field, for what open transactions hide, and for skipped tombstones.
    pub fn warnings(&self) -> Vec<String> {
        [
            self.gaps(),
            self.plan.tombstone_notes(&self.engine.statuses()),
        ]
        .concat()
    }

    /// Reads with `reader`, and asks for schemas with `asker`. After each round it gives `take` the
    /// new rows, each a JSON object, also if there are none. `take` returns whether to go on.
    /// Returns whether the query has ended by itself.
    ///
    /// # Errors
    /// Why a topic can't be read on, or that the state is too large.
    pub fn run(
        &mut self,
        reader: &mut Client,
        asker: &mut Client,
        take: &mut dyn FnMut(&Select, Vec<String>) -> bool,
    ) -> Result<bool> {
        self.run_rounds(reader, asker, &mut |select| {
            let rows = select.take_rows();
            take(select, rows)
        })
    }

    /// As [`Select::run`], with rows that keep their types. The text is no `DESCRIBE`.
    ///
    /// # Errors
    /// As [`Select::run`].
    pub fn export(
        &mut self,
        reader: &mut Client,
        asker: &mut Client,
        take: &mut dyn FnMut(&Select, CellRows) -> bool,
    ) -> Result<bool> {
        let mut latest = Vec::new();
        for topic in self.plan.topics() {
            let versions = finish(Box::pin(fetch_versions(asker.as_async(), topic, None)));
            // A topic without schema ids needs no registry. With them, the first record fails.
            let first = versions.unwrap_or_default().into_iter().next();
            latest.extend(first.map(|(_, schema)| (topic.to_owned(), schema)));
        }
        self.engine.keep_types(&latest);
        self.is_export = true;
        self.run_rounds(reader, asker, &mut |select| {
            let mut rows = CellRows::with_capacity(select.output.bytes());
            select.drain_output(&mut |row| rows.push(row));
            take(select, rows)
        })
    }

    fn run_rounds(
        &mut self,
        reader: &mut Client,
        asker: &mut Client,
        after_round: &mut dyn FnMut(&mut Select) -> bool,
    ) -> Result<bool> {
        self.inbox.keep_memory();
        let mut consumer = self.consumer(reader.as_async());
        loop {
            let round = self.work(&mut consumer, asker.as_async(), COMMAND_SLICE);
            finish(Box::pin(round))?;
            if !after_round(self) || self.has_ended() || self.awaits_excerpt() {
                return Ok(self.has_ended());
            }
        }
    }

    pub(crate) fn consumer<'c>(&self, reader: &'c mut AsyncClient) -> AsyncConsumer<'c> {
        let mut consumer = reader.consumer(ConsumerConfig {
            isolation: Isolation::ReadCommitted,
            // Retention may overtake a slow query, whose result would then lack records.
            reset: Reset::Fail,
            ..ConsumerConfig::default()
        });
        for (partition, (next, _)) in &self.open {
            consumer.assign(partition.clone(), Start::Offset(*next));
        }
        consumer
    }

    /// Its state, and the records that wait.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.engine.state_bytes() + self.inbox.bytes()
    }

    /// Whether it has returned its last row.
    pub(crate) fn has_ended(&self) -> bool {
        self.engine.is_done() || matches!(self.next, NextMove::End) && !self.engine.is_busy()
    }

    /// One round: fetches if it must, and works for `slice` at most. Returns the new rows.
    pub(crate) async fn advance(
        &mut self,
        consumer: &mut AsyncConsumer<'_>,
        asker: &mut AsyncClient,
        slice: Duration,
    ) -> Result<Vec<String>> {
        self.work(consumer, asker, slice).await?;
        Ok(self.take_rows())
    }

    async fn work(
        &mut self,
        consumer: &mut AsyncConsumer<'_>,
        asker: &mut AsyncClient,
        slice: Duration,
    ) -> Result<()> {
        if self.needs_input() && !Box::pin(self.follow_writers(asker)).await? {
            if let Err(error) = self.fetch(consumer).await {
                let topics = self.plan.topics();
                return Err(Box::pin(explain_denial(asker, &topics, error)).await);
            }
            self.engine.forget_missing_schemas();
            if !self.inbox.is_empty() && self.contexts.has_changed(asker).await {
                self.engine.forget_schemas();
            }
            Box::pin(self.confirm_quiet(asker)).await;
        }
        let began = Instant::now();
        let now = now_ms();
        // A look at the clock after each record would take a good part of a small record's time.
        let mut step = Step::begin();
        while !self.has_ended()
            && !self.needs_input()
            && !self.awaits_excerpt()
            && self.output.bytes() < OUTPUT_BYTES_MAX
        {
            match (self.step(now), self.inbox.first()) {
                (Ok(()), _) if !step.is_over() => {}
                (Ok(()), _) if began.elapsed() >= slice => break,
                (Ok(()), _) => step = Step::begin(),
                (Err(Halt::NeedsSchema(id)), Some(record)) => {
                    self.contexts.add(asker, &record.0.topic).await;
                    let schema = reading_schema(asker, &self.plan, record, id).await?;
                    self.engine.add_schema(&record.0.topic, id, schema);
                    // The task may be on another thread now.
                    step = Step::begin();
                }
                (Err(Halt::StateFull { bytes_max, .. }), _) if self.is_export => {
                    return Err(RefusalKind::Conflict.because(format!(
                        "sorting, groups and joins need more than {bytes_max} bytes of memory; \
                         raise --state-limit, export a shorter range, or leave ORDER BY to the \
                         file's reader"
                    )));
                }
                (Err(halt), _) => return Err(RefusalKind::Conflict.because(halt.to_string())),
            }
        }
        Ok(())
    }

    /// Leaders answer at different times. A partition that was quiet may have got a record before
    /// those that another leader has sent, and must not count as idle then. Nor must one whose
    /// fetches are empty because its leader waits for a download, or because a transaction is open.
    async fn confirm_quiet(&mut self, client: &mut AsyncClient) {
        if let NextMove::Flush(quiet) = &mut self.next
            && !quiet.is_empty()
            && (0..self.plan.stages().len()).any(|stage| self.plan.reads_time(stage))
        {
            let asked: Vec<_> = quiet.iter().cloned().collect();
            let ends = client
                .end_offsets(&asked, Isolation::ReadUncommitted)
                .await
                .partial()
                .0;
            quiet.retain(|one| {
                ends.get(one)
                    .zip(self.open.get(one))
                    .is_some_and(|(end, open)| *end <= open.0)
            });
        }
    }

    fn needs_input(&self) -> bool {
        let has_work = self.engine.is_busy() || !self.inbox.is_empty();
        !has_work && !self.open.is_empty() && matches!(self.next, NextMove::Fetch)
    }

    fn step(&mut self, now: i64) -> Result<(), Halt> {
        let engine = &mut self.engine;
        let output = &mut self.output;
        if engine.is_busy() {
            return engine.resume(output);
        }
        let taken = self.inbox.offer(|from, record| {
            engine.process(&from.topic, from.index.unsigned_abs(), record, now, output)
        });
        if let Some(taken) = taken {
            self.read += u64::from(taken.is_ok());
            return taken;
        }
        let NextMove::Flush(quiet) = std::mem::replace(&mut self.next, NextMove::Fetch) else {
            self.next = NextMove::End;
            return engine.finish(output);
        };
        let is_at_end = |topic: &str, index: u32| {
            quiet.contains(&TopicPartition::new(topic, index.cast_signed()))
        };
        engine.flush(now, &is_at_end, output)
    }

    /// Polls once.
    async fn fetch(&mut self, consumer: &mut AsyncConsumer<'_>) -> Result<()> {
        consumer.set_bounds(FetchBounds {
            wait_ms_max: self.stuck_since.map_or(0, |_| TAIL_WAIT_MS),
            bytes_max: FETCH_BYTES_MAX,
            partition_bytes_max: self.partition_bytes_max,
            ..FetchBounds::default()
        });
        let usual = FetchBounds::default().partition_bytes_max;
        self.partition_bytes_max = usual.min(2 * self.partition_bytes_max);
        let mut again = HashMap::new();
        let polled = Box::pin(consumer.poll(&mut |partition, _, record| {
            let end = self.open.get(partition).and_then(|(_, end)| *end);
            let takes = self.takes.as_deref();
            if end.is_some_and(|end| record.offset >= end)
                || takes.is_some_and(|takes| !takes(partition, record))
            {
                return;
            }
            if self.inbox.bytes() < INBOX_BYTES_MAX {
                self.inbox.push(partition, record);
            } else {
                again.entry(partition.clone()).or_insert(record.offset);
            }
        }))
        .await;
        self.check_poll(consumer, polled)?;
        let quiet = self.open.iter().filter(|(partition, (next, _))| {
            consumer.position(partition).is_none_or(|now| now == *next)
        });
        let quiet: BTreeSet<_> = quiet.map(|(partition, _)| partition.clone()).inserted();
        let since = self.stuck_since.unwrap_or_else(Instant::now);
        self.stuck_since = (quiet.len() == self.open.len()).then_some(since);
        for (partition, offset) in again {
            consumer.assign(partition, Start::Offset(offset));
        }
        self.open.retain(|partition, (next, end)| {
            *next = consumer.position(partition).unwrap_or(*next);
            let is_open = end.is_none_or(|end| *next < end);
            if !is_open {
                consumer.unassign(partition);
            }
            is_open
        });
        if self.extent != Extent::Stored {
            self.next = NextMove::Flush(quiet);
        } else if self
            .stuck_since
            .is_some_and(|since| since.elapsed() > STUCK_AFTER)
            && let Some(partition) = quiet.first()
        {
            return Err(RefusalKind::Unavailable.because(format!(
                "{partition} can't be read to its end; see `streambus cluster health`, and `streambus tier status` for a tiered topic"
            )));
        }
        Ok(())
    }

    /// After a cut of its input, only a query without state goes on, and only if it is no export.
    fn check_poll(
        &self,
        consumer: &mut AsyncConsumer<'_>,
        polled: Result<u64, ClientError>,
    ) -> Result<()> {
        let cuts = consumer.take_truncations();
        for cut in &cuts {
            if self.plan.is_stateful() || self.is_export {
                let why = format!("{cut}, and the result counts them; run the statement again");
                return Err(RefusalKind::Conflict.because(why));
            }
            consumer.assign(cut.partition.clone(), Start::Offset(cut.offsets.start));
        }
        match polled {
            Err(ClientError::Consume(ConsumeError::OutOfRange(_))) if !cuts.is_empty() => Ok(()),
            Err(ClientError::Consume(ConsumeError::OutOfRange(Offset(offset)))) => {
                Err(RefusalKind::Conflict.because(format!(
                    "records from offset {offset} on were deleted before the query read them; run \
                     the statement again"
                )))
            }
            other => Ok(other.map(drop)?),
        }
    }

    fn take_rows(&mut self) -> Vec<String> {
        let mut rows = Vec::new();
        self.drain_output(&mut |row| rows.push(String::from_utf8_lossy(row).into_owned()));
        rows
    }

    fn drain_output(&mut self, take_row: &mut impl FnMut(&[u8])) {
        for emitted in self.output.iter() {
            match (emitted.to, emitted.value) {
                (Destination::Sink, Some(row)) => take_row(row),
                (Destination::Side, Some(notice)) => count_rejection(&mut self.rejections, notice),
                _ => {}
            }
        }
        self.output.clear();
    }
}

async fn readable_sources(client: &mut AsyncClient, plan: &Plan) -> Result<Vec<Topic>> {
    if plan.sink().is_some() {
        return Err(RefusalKind::Invalid.because(
            "INSERT INTO keeps running, so it needs a name: use `streambus query create NAME --sql TEXT`",
        ));
    }
    let mut topics = Vec::new();
    for name in plan.topics() {
        check_read(client, name).await?;
        let topic = existing_topic(client, name).await?;
        if let Some(note) = Box::pin(closed_view_note(client, &topic)).await {
            return Err(RefusalKind::Forbidden.because(note));
        }
        topics.push(topic);
    }
    Ok(topics)
}

/// The committed ends, once they have passed all records that the topic or its excerpt has now. If
/// a transaction is still open at the deadline, `held_back` gets a line.
async fn settled_ends(
    client: &mut AsyncClient,
    topic: &Topic,
    excerpt: Option<&Excerpt>,
    deadline: Instant,
    held_back: &mut Vec<String>,
) -> Result<Vec<i64>> {
    let mut written = offsets_of(
        client,
        topic,
        OffsetSpec::Latest,
        Isolation::ReadUncommitted,
    )
    .await?;
    for (end, partition) in written.iter_mut().zip(partitions_of(topic)) {
        match excerpt.and_then(|it| it.offsets.get(&partition)) {
            Some(wanted) if wanted.is_empty() => *end = 0,
            Some(wanted) => *end = wanted.end.0.min(*end),
            None => {}
        }
    }
    loop {
        let ends = offsets_of(client, topic, OffsetSpec::Latest, Isolation::ReadCommitted).await?;
        let pairs = written.iter().zip(&ends);
        match pairs
            .map(|(end, stable)| (end - stable).max(0))
            .sum::<i64>()
        {
            0 => return Ok(ends),
            held if Instant::now() >= deadline => {
                held_back.push(format!(
                    "an open transaction holds back up to {held} records of {}",
                    topic.name
                ));
                return Ok(ends);
            }
            _ => client.sleep(Duration::from_millis(20)).await,
        }
    }
}

/// A view of the cluster leaves out a topic that is denied, like one that does not exist.
async fn check_read(client: &mut AsyncClient, topic: &str) -> Result<()> {
    let right = (AclOperation::Read, ResourceType::Topic, topic);
    match Box::pin(client.check_right(question(right, false))).await {
        // Another kind of broker does not know the request, and refuses the fetch.
        Ok(_) | Err(ClientError::Unsupported(_)) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

fn count_rejection(rejections: &mut Vec<Rejection>, notice: &[u8]) {
    let notice: Value = serde_json::from_slice(notice).unwrap_or_default();
    let text = |name: &str| notice[name].as_str().unwrap_or_default();
    match rejections
        .iter_mut()
        .find(|one| one.reason == text("reason"))
    {
        Some(known) => known.count += 1,
        // A row behind a shuffle has no offset.
        None if notice["offset"].is_null() => rejections.push(Rejection {
            reason: text("reason").to_owned(),
            count: 1,
            first: format!("a row with the key {}: {}", text("key"), text("detail")),
        }),
        None => rejections.push(Rejection {
            reason: text("reason").to_owned(),
            count: 1,
            first: format!(
                "offset {} of {}-{}: {}",
                notice["offset"],
                text("topic"),
                notice["partition"],
                text("detail")
            ),
        }),
    }
}
