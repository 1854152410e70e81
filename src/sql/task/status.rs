//! What a task reports about itself, and the records that it sets aside.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};

use super::{Destination, Output, Record};
use crate::values::{Failure, Value, json};

/// A side record quotes this much of a key or a value. Its offset leads to the rest.
const QUOTED_BYTES_MAX: usize = 64 << 10;

/// The state of a task. Counts begin when the task is created.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TaskStatus {
    /// The index of its stage.
    pub stage: usize,
    /// Its partition.
    pub partition: u32,
    /// The records that it has read, without watermarks.
    pub records_in: u64,
    /// The rows that it has passed on.
    pub records_out: u64,
    /// The rows that a condition has dropped.
    pub filtered: u64,
    /// The rows that came after their time.
    pub late: u64,
    /// The records that it could not read.
    pub undecodable: u64,
    /// The rows for which an expression failed.
    pub failed: u64,
    /// The memory of its state.
    pub state_bytes: u64,
    /// The groups, rows and values in its state.
    pub state_entries: u64,
    /// The event time up to which its input is complete.
    pub watermark_ms: Option<i64>,
    /// Whether it has stopped holding time back.
    pub is_idle: bool,
    /// Whether its state is at the limit.
    pub is_full: bool,
    /// The event time that the watermark must pass for the next waiting row to come out.
    pub due_ms: Option<i64>,
    /// The stage and the partition whose watermark it waits for.
    pub held_by: Option<(usize, u32)>,
    /// Why it last set a record aside.
    pub last_problem: Option<String>,
    /// The fields of the query that none of its records has had.
    pub absent_fields: Vec<String>,
    /// The offset and the event time in milliseconds of the last record beyond `ahead_max`.
    pub too_far_ahead: Option<(i64, i64)>,
    /// The same of the record whose time has last made another one late.
    pub made_late: Option<(i64, i64)>,
    /// The versions of a table that came after a later row had been answered.
    pub overtaken: u64,
    /// The tombstones that had no effect.
    pub skipped_tombstones: u64,
    /// Those that it has passed on.
    pub passed_tombstones: u64,
    /// The indexes of the names in `EXCLUDE` and `REPLACE` that none of its records has had.
    pub unmatched_masks: Vec<usize>,
    /// Whether the queries that write its topic set its time.
    pub follows_writers: bool,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Reason {
    Late,
    Undecodable,
    Failed,
}

/// Why a record or a row goes to the side topic.
#[derive(Debug)]
pub(super) struct Problem(pub(super) Reason, pub(super) String);

impl From<Failure> for Problem {
    fn from(detail: Failure) -> Problem {
        Problem(Reason::Failed, detail)
    }
}

/// What has the problem.
#[derive(Clone, Copy)]
pub(super) enum Culprit<'a> {
    /// With its topic.
    Record(&'a str, &'a Record<'a>),
    /// A row behind a shuffle: its keys, and its values.
    Row(&'a [Value<'a>], &'a [Value<'a>]),
}

impl TaskStatus {
    pub(super) fn set_aside(&mut self, problem: Problem, culprit: Culprit<'_>, out: &mut Output) {
        let (name, count) = match problem.0 {
            Reason::Late => ("late", &mut self.late),
            Reason::Undecodable => ("undecodable", &mut self.undecodable),
            Reason::Failed => ("failed", &mut self.failed),
        };
        *count += 1;
        let mut text = vec![b'{'];
        let mut put = |name: &str, value: Value<'_>| {
            json::write_name(name, &mut text);
            json::write(&value, &mut text);
        };
        put("reason", Value::Text(name.into()));
        put("detail", Value::Text(problem.1.as_str().into()));
        match culprit {
            Culprit::Record(topic, record) => {
                put("topic", Value::Text(topic.into()));
                put("partition", Value::Int(self.partition.into()));
                put("offset", Value::Int(record.offset));
                put("timestamp", Value::Int(record.timestamp_ms));
                quote("key", record.key, &mut put);
                quote("value", record.value, &mut put);
            }
            Culprit::Row(keys, values) => {
                put("stage", Value::Int(self.stage.try_into().unwrap_or(0)));
                for (name, values) in [("key", keys), ("value", values)] {
                    let mut list = Vec::new();
                    json::write_array(values, &mut list);
                    quote(name, Some(&list), &mut put);
                }
            }
        }
        text.push(b'}');
        out.push(Destination::Side, None, Some(&text));
        self.last_problem = Some(problem.1);
    }
}

fn quote(name: &str, bytes: Option<&[u8]>, put: &mut impl FnMut(&str, Value<'_>)) {
    let Some(bytes) = bytes else {
        return put(name, Value::Null);
    };
    let end = bytes.len().min(QUOTED_BYTES_MAX);
    match str::from_utf8(bytes) {
        Ok(text) => put(
            name,
            Value::Text(text[..text.floor_char_boundary(end)].into()),
        ),
        Err(_) => put(
            &format!("{name}_base64"),
            STANDARD.encode(&bytes[..end]).into(),
        ),
    }
    if end < bytes.len() {
        put(&format!("{name}_truncated"), Value::Bool(true));
    }
}
