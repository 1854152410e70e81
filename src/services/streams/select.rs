//! A `SELECT` that runs once, in the process of whoever asks: to the end of its topics, or on
//! their live tail. It stores nothing and joins no group.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use serde::Serialize;
use serde_json::Value;
use streambus_client::blocking::{BlockingConsumer, Client};
use streambus_client::consumer::{ConsumerConfig, Isolation, Start};
use streambus_client::driver::{FetchBounds, OffsetSpec};
use streambus_client::partition::TopicPartition;
use streambus_proto::acl::{AclOperation, ResourceType};
use streambus_proto::ids::Offset;
use streambus_proto::messages::CheckRightsRequest;
use streambus_sql::{Destination, Halt, Local, Output, Plan};
use utoipa::ToSchema;

use crate::calls::ask;
use crate::connector::{no_topic, now_ms, partition_count, partitions_of};
use crate::error::{RefusalKind, Result, check};
use crate::schemas::{parsed, schema_call};
use crate::task::with_engine_record;

/// A round waits for all leaders, so this is the most that a quiet one delays the others' records.
const TAIL_WAIT_MS: i32 = 50;
/// How long a query to the end goes on while it gets no further.
const STUCK_AFTER: Duration = Duration::from_secs(30);
/// With this much output, a round ends.
const OUTPUT_BYTES_MAX: usize = 1 << 20;

/// Which records a `SELECT` reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Extent {
    /// Those that its topics have now.
    Stored,
    /// Those that come from now on.
    Tail,
    /// Both.
    StoredAndTail,
}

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
    output: Output,
    rejections: Vec<Rejection>,
    read: u64,
}

impl Select {
    /// Plans the text, checks the client's rights, and finds the offsets.
    ///
    /// # Errors
    /// What is wrong with the text, with its position, or why a topic can't be read.
    pub fn new(
        client: &mut Client,
        text: &str,
        extent: Extent,
        state_bytes_max: usize,
    ) -> Result<Select> {
        let plan = streambus_sql::compile(text)?;
        if plan.sink().is_some() {
            return Err(RefusalKind::Invalid.because(
                "INSERT INTO keeps running, so it needs a name: use `streambus query create NAME --sql TEXT`",
            ));
        }
        let (mut counts, mut open) = (Vec::new(), BTreeMap::new());
        for name in plan.topics() {
            check_read(client, name)?;
            let found = client.metadata(Some(&[name]))?.topics.into_iter().next();
            let topic = found.ok_or_else(|| no_topic(name))?;
            counts.push((name, partition_count(&topic)));
            let mut offsets = |spec| {
                let wanted: Vec<_> = partitions_of(&topic).map(|one| (one, spec)).collect();
                client.list_offsets(&wanted, Isolation::ReadCommitted)
            };
            let (firsts, ends) = (offsets(OffsetSpec::Earliest)?, offsets(OffsetSpec::Latest)?);
            for (partition, end) in ends {
                let first = firsts.get(&partition).and_then(|first| first.offset);
                let (first, end) = (first.unwrap_or_default(), end.offset.unwrap_or_default());
                let range = match extent {
                    Extent::Stored => (first, Some(end)),
                    Extent::Tail => (end, None),
                    Extent::StoredAndTail => (first, None),
                };
                open.insert(partition, range);
            }
        }
        Ok(Select {
            engine: Local::new(&plan, &counts, extent == Extent::Stored, state_bytes_max)?,
            plan,
            open,
            extent,
            output: Output::default(),
            rejections: Vec::new(),
            read: 0,
        })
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

    /// Why rows are held back now.
    pub fn why(&self) -> Vec<String> {
        self.plan.explain(&self.engine.statuses())
    }

    /// A warning for each field of the query that no record has had.
    pub fn absent_fields(&self) -> Vec<String> {
        self.plan.absent_fields(&self.engine.statuses())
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
        let mut consumer = reader.consumer(ConsumerConfig {
            isolation: Isolation::ReadCommitted,
            ..ConsumerConfig::default()
        });
        self.open
            .retain(|_, (next, end)| end.is_none_or(|end| *next < end));
        for (partition, (next, _)) in &self.open {
            consumer.assign(partition.clone(), Start::Offset(*next));
        }
        let (mut moved, mut is_busy) = (Instant::now(), true);
        while !self.open.is_empty() && !self.engine.is_done() {
            consumer = consumer.with_bounds(FetchBounds {
                wait_ms_max: if is_busy { 0 } else { TAIL_WAIT_MS },
                bytes_max: 8 << 20,
                ..FetchBounds::default()
            });
            let before = self.open.clone();
            let has_schema = self.round(&mut consumer, asker)?;
            is_busy = has_schema || self.open != before;
            if self.extent != Extent::Stored {
                let is_at_end = |topic: &str, index: u32| {
                    let partition = TopicPartition::new(topic, index.cast_signed());
                    !has_schema && self.open.get(&partition) == before.get(&partition)
                };
                let flushed = self.engine.flush(now_ms(), &is_at_end, &mut self.output);
                flushed.map_err(|halt| stopped(&halt))?;
            } else if is_busy {
                moved = Instant::now();
            } else if let Some(partition) = self
                .open
                .keys()
                .next()
                .filter(|_| moved.elapsed() > STUCK_AFTER)
            {
                return Err(RefusalKind::Unavailable.because(format!(
                    "{partition} can't be read to its end; see `streambus cluster health`"
                )));
            }
            let rows = self.take_rows();
            if !take(self, rows) {
                return Ok(self.engine.is_done());
            }
        }
        if !self.engine.is_done() {
            self.engine
                .finish(&mut self.output)
                .map_err(|halt| stopped(&halt))?;
        }
        let rows = self.take_rows();
        take(self, rows);
        Ok(true)
    }

    /// Fetches once from each leader. Returns whether the engine needed a schema.
    fn round(&mut self, consumer: &mut BlockingConsumer<'_>, asker: &mut Client) -> Result<bool> {
        let (mut now, mut halt, mut again) = (None, None, HashMap::new());
        consumer.poll(&mut |partition, _, record| {
            let end = self.open.get(partition).and_then(|(_, end)| *end);
            if end.is_some_and(|end| record.offset >= end) || self.engine.is_done() {
                return;
            }
            if halt.is_none() && self.output.bytes() < OUTPUT_BYTES_MAX {
                let (topic, index) = (&partition.topic, partition.index.unsigned_abs());
                let (now, output) = (*now.get_or_insert_with(now_ms), &mut self.output);
                let process = |record: &streambus_sql::Record<'_>| {
                    self.engine.process(topic, index, record, now, output)
                };
                match with_engine_record(record, process) {
                    Ok(()) => return self.read += 1,
                    Err(why) => halt = Some((why, partition.clone())),
                }
            }
            again.entry(partition.clone()).or_insert(record.offset);
        })?;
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
        match halt {
            None => Ok(false),
            Some((Halt::NeedsSchema(id), partition)) => {
                let texts = ask(asker, &schema_call(&partition.topic, id))?;
                self.engine.add_schema(id, parsed(id, texts));
                Ok(true)
            }
            Some((halt, _)) => Err(stopped(&halt)),
        }
    }

    fn take_rows(&mut self) -> Vec<String> {
        let mut rows = Vec::new();
        for emitted in self.output.iter() {
            match (emitted.to, emitted.value) {
                (Destination::Sink, Some(row)) => {
                    rows.push(String::from_utf8_lossy(row).into_owned());
                }
                (Destination::Side, Some(notice)) => count_rejection(&mut self.rejections, notice),
                _ => {}
            }
        }
        self.output.clear();
        rows
    }
}

/// A view of the cluster leaves out a topic that is denied, like one that does not exist.
fn check_read(client: &mut Client, topic: &str) -> Result<()> {
    let request = CheckRightsRequest {
        resource_type: ResourceType::Topic.code(),
        resource_name: topic.into(),
        operation: AclOperation::Read.code(),
        ..CheckRightsRequest::default()
    };
    client.metadata(Some(&[]))?;
    // Another kind of broker does not know the request, and refuses the fetch.
    if client.version_of::<CheckRightsRequest<'_>>(None).is_ok() {
        let code = client.call(None, &request)?.read()?.error_code;
        check(&format!("topic {topic}"), code, None)?;
    }
    Ok(())
}

fn stopped(halt: &Halt) -> crate::QueryError {
    RefusalKind::Conflict.because(halt.to_string())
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
