//! The operator that reads a topic: it decodes records, and keeps the partition's event time.

use std::borrow::Cow;
use std::collections::HashMap;

use streambus_schemas::{Framed, KEY_HEADER, Schema, SchemaId, VALUE_HEADER};

use super::emit::{self, Emitter, Origin, recycle};
use super::shuffle::UNKNOWN;
use super::status::{Culprit, Problem, Reason};
use super::{Output, Record};
use crate::Halt;
use crate::expr::{Expr, Leaf, Op};
use crate::plan::{Options, Plan, Stage};
use crate::values::{Failure, Value, json, time};
use crate::work;

/// Records can name any id, so the cache starts again at this size.
const SCHEMAS_MAX: usize = 1000;
/// How often an idle partition's time moves with the clock.
const STEP: i64 = time::SECOND;

/// What a stage reads of a record.
#[derive(Debug)]
struct Parts {
    key: bool,
    /// `_value`, which may be any text.
    raw_value: bool,
    object: bool,
}

#[derive(Debug)]
pub(super) struct Source {
    /// The latest event time of the partition.
    pub(super) newest: i64,
    /// Without watermarks no row is late, and windows close only at the end of the input.
    has_watermarks: bool,
    /// Since when it has been at the end of its partition without a record.
    quiet_since_ms: Option<i64>,
    schemas: HashMap<SchemaId, Result<Schema, String>>,
    /// Each field with its slot, and whether a record has had it or none needs to.
    fields: Vec<(String, usize, bool)>,
    reads: Parts,
    row: Vec<Value<'static>>,
}

impl Source {
    pub(super) fn new(stage: &Stage, has_watermarks: bool) -> Source {
        let fields = stage
            .leaves
            .iter()
            .enumerate()
            .filter_map(|(slot, leaf)| match leaf {
                Leaf::Field(name) => {
                    let is_optional = stage.filters.iter().any(|it| has_fallback(it, slot));
                    Some((name.clone(), slot, is_optional))
                }
                _ => None,
            });
        let fields: Vec<_> = fields.collect();
        let reads = Parts {
            key: stage.leaves.contains(&Leaf::Key),
            raw_value: stage.leaves.contains(&Leaf::RawValue),
            object: !fields.is_empty() || stage.leaves.contains(&Leaf::Object),
        };
        Source {
            newest: UNKNOWN,
            has_watermarks,
            quiet_since_ms: None,
            schemas: HashMap::new(),
            fields,
            reads,
            row: Vec::new(),
        }
    }

    pub(super) fn add_schema(&mut self, id: SchemaId, schema: Result<Schema, String>) {
        if self.schemas.len() >= SCHEMAS_MAX {
            self.schemas.clear();
        }
        self.schemas.insert(id, schema);
    }

    pub(super) fn check_schemas(&self, record: &Record<'_>) -> Result<(), Halt> {
        let key = record.key.filter(|_| self.reads.key);
        let value = record
            .value
            .filter(|_| self.reads.object || self.reads.raw_value);
        for (data, header) in [(key, KEY_HEADER), (value, VALUE_HEADER)] {
            if let Some(framed) = data.and_then(|data| framed(data, header, record))
                && !self.schemas.contains_key(&framed.id)
            {
                return Err(Halt::NeedsSchema(framed.id));
            }
        }
        Ok(())
    }

    pub(super) fn process(
        &mut self,
        plan: &Plan,
        record: &Record<'_>,
        now_ms: i64,
        emitter: &mut Emitter,
        out: &mut Output,
    ) {
        self.quiet_since_ms = None;
        work::begin_row(record.value.map_or(0, <[u8]>::len));
        emitter.status.records_in += 1;
        if let Err(problem) = self.take(plan, record, now_ms, emitter, out) {
            let topic = plan.stages()[emitter.status.stage]
                .topic()
                .unwrap_or_default();
            emitter
                .status
                .set_aside(problem, Culprit::Record(topic, record), out);
        }
    }

    fn take(
        &mut self,
        plan: &Plan,
        record: &Record<'_>,
        now_ms: i64,
        emitter: &mut Emitter,
        out: &mut Output,
    ) -> Result<(), Problem> {
        let stage = &plan.stages()[emitter.status.stage];
        let is_deletion = record.value.is_none() && emit::feeds_table(plan, stage);
        if record.value.is_none() && !is_deletion && !self.reads.raw_value {
            emitter.status.filtered += 1;
            return Ok(());
        }
        let undecodable =
            |part: &str, why: Failure| Problem(Reason::Undecodable, format!("{part}: {why}"));
        let key = record
            .key
            .filter(|_| self.reads.key)
            .map(|key| self.key(key, record));
        let key = key
            .transpose()
            .map_err(|why| undecodable("key", why))?
            .unwrap_or_default();
        let value = record
            .value
            .filter(|_| self.reads.object || self.reads.raw_value);
        let value = value
            .map(|value| self.text(value, VALUE_HEADER, record))
            .transpose();
        let value = value.map_err(|why| undecodable("value", why))?;
        let mut row = recycle(std::mem::take(&mut self.row));
        let partition = emitter.status.partition;
        row.extend(
            stage
                .leaves
                .iter()
                .map(|leaf| of_record(leaf, record, partition, &key, value.as_deref())),
        );
        if let Some(text) = value.as_deref().filter(|_| self.reads.object) {
            self.read_fields(object(text), &mut row)
                .map_err(|why| undecodable("value", why))?;
        }
        let time = stage
            .timing()
            .and_then(|timing| emit::event_time(&timing.clock, &row).ok());
        let options = &plan.0.options;
        if let Some(time) = time.filter(|_| self.has_watermarks) {
            if time.saturating_sub(now_ms.saturating_mul(1000)) > options.ahead_max() {
                // One such record would make all that follow it late.
                let (time, limit) = (time::iso(time), time::duration_words(options.ahead_max()));
                return Err(format!(
                    "its time {time} is more than {limit} ahead of the clock; correct \
                     it, or raise ahead_max"
                )
                .into());
            }
            emitter.late_before = self.newest.saturating_sub(options.lateness());
            self.newest = self.newest.max(time);
        }
        // A tombstone has no fields, so its own timestamp tells when it deletes.
        let time = time.or_else(|| {
            Value::Int(record.timestamp_ms)
                .timestamp()
                .ok()
                .filter(|_| is_deletion)
        });
        let timestamp_ms = Some(record.timestamp_ms).filter(|millis| *millis >= 0);
        let origin = Origin {
            key: record.key,
            group: None,
            timestamp_ms,
            is_deletion,
            time,
        };
        let result = emitter.emit(plan, &mut row, origin, out);
        self.row = recycle(row);
        result.map(drop)
    }

    #[inline]
    fn read_fields<'a>(&mut self, text: &'a str, row: &mut [Value<'a>]) -> Result<(), Failure> {
        json::members(text, |name, value| {
            for (wanted, slot, was_seen) in &mut self.fields {
                if wanted.len() == name.len()
                    && (wanted == name || row[*slot].is_null() && wanted.eq_ignore_ascii_case(name))
                {
                    (row[*slot], *was_seen) = (json::parse(value), true);
                }
            }
        })
    }

    /// The JSON of data with a schema, or else the data as it is.
    fn text<'a>(
        &self,
        data: &'a [u8],
        header: &str,
        record: &Record<'a>,
    ) -> Result<Cow<'a, str>, Failure> {
        let Some(framed) = framed(data, header, record) else {
            return str::from_utf8(data)
                .map(Cow::Borrowed)
                .map_err(|_| "it is not UTF-8, and has no schema id".to_owned());
        };
        let decoded = match self.schemas.get(&framed.id) {
            Some(Ok(schema)) => schema
                .decode_with_numbers(&framed)
                .map_err(|why| why.to_string()),
            Some(Err(why)) => Err(why.clone()),
            None => Err("it is unknown".to_owned()),
        };
        decoded
            .map(Cow::Owned)
            .map_err(|why| format!("schema {}: {why}", framed.id))
    }

    fn key<'a>(&self, data: &'a [u8], record: &Record<'a>) -> Result<Value<'a>, Failure> {
        Ok(match self.text(data, KEY_HEADER, record)? {
            Cow::Owned(decoded) => json::parse_checked(&decoded)?.into_owned(),
            Cow::Borrowed(text) if text.starts_with(['{', '[']) => {
                json::parse_checked(text).unwrap_or(Value::Text(text.into()))
            }
            text @ Cow::Borrowed(_) => Value::Text(text),
        })
    }

    /// The watermark to send, and whether the partition is idle.
    pub(super) fn tick(&mut self, options: &Options, now_ms: i64, is_at_end: bool) -> (i64, bool) {
        self.quiet_since_ms = is_at_end.then(|| self.quiet_since_ms.unwrap_or(now_ms).min(now_ms));
        let quiet = self
            .quiet_since_ms
            .map(|since| now_ms.saturating_sub(since).saturating_mul(1000));
        let drift = quiet.filter(|quiet| options.close_after.is_some_and(|after| *quiet >= after));
        let watermark = match drift {
            Some(quiet) if self.newest != UNKNOWN => {
                self.newest.saturating_add(time::floor(quiet, STEP) + 1)
            }
            _ => self.newest.saturating_sub(options.lateness()),
        };
        let is_idle = drift.is_some() || quiet.is_some_and(|quiet| quiet >= options.idle_timeout());
        (watermark, is_idle)
    }

    pub(super) fn absent_fields(&self) -> Vec<String> {
        self.fields
            .iter()
            .filter(|field| !field.2)
            .map(|field| field.0.clone())
            .collect()
    }
}

/// Whether something stands in for a missing field, as an alias does in `WHERE`.
fn has_fallback(expr: &Expr, slot: usize) -> bool {
    let children = expr.children();
    (matches!(expr, Expr::Node(Op::Coalesce, _)) && children.first() == Some(&Expr::Slot(slot)))
        || children.iter().any(|child| has_fallback(child, slot))
}

/// JSON never begins with the bytes of a schema id.
#[inline]
fn framed<'a>(data: &'a [u8], header: &str, record: &Record<'a>) -> Option<Framed<'a>> {
    let found = record
        .headers
        .iter()
        .rfind(|(name, _)| *name == header.as_bytes());
    let id = found.and_then(|(_, id)| *id);
    if id.is_none() && !matches!(data, [0 | 1, ..]) {
        return None;
    }
    Framed::split(data, id).ok()
}

fn object(text: &str) -> &str {
    text.strip_prefix('\u{feff}').unwrap_or(text).trim_ascii()
}

#[inline]
fn of_record<'a>(
    leaf: &Leaf,
    record: &Record<'_>,
    partition: u32,
    key: &'a Value<'a>,
    value: Option<&'a str>,
) -> Value<'a> {
    match leaf {
        Leaf::Object => value.map_or(Value::Null, |text| Value::Json(object(text).into())),
        Leaf::RawValue => value.map_or(Value::Null, |text| Value::Text(text.into())),
        Leaf::Key => key.view(),
        Leaf::Timestamp if record.timestamp_ms >= 0 => Value::Int(record.timestamp_ms)
            .timestamp()
            .map_or(Value::Null, Value::Timestamp),
        Leaf::Partition => Value::Int(partition.into()),
        Leaf::Offset => Value::Int(record.offset),
        Leaf::Headers => {
            let mut out = vec![b'{'];
            // These name the schemas of this record, and would be wrong on a result.
            let is_own =
                |name: &[u8]| name != KEY_HEADER.as_bytes() && name != VALUE_HEADER.as_bytes();
            for (name, value) in record.headers.iter().filter(|header| is_own(header.0)) {
                json::write_name(&String::from_utf8_lossy(name), &mut out);
                json::write(
                    &value.map_or(Value::Null, |bytes| {
                        Value::Text(String::from_utf8_lossy(bytes))
                    }),
                    &mut out,
                );
            }
            out.push(b'}');
            json::built(&out)
        }
        _ => Value::Null,
    }
}
