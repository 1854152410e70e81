//! The records of a changelog topic, and how a task is restored from them.
//!
//! A key is the task's partition in four bytes, a byte for its kind, and the engine's key. Tasks of
//! partitions that a source got later share a partition of the changelog with others.
//!
//! The position of a task is here too, and not only in its group. A group forgets its offsets after
//! a week without members, and an operator may move them. Either would count records twice.

use serde::{Deserialize, Serialize};
use streambus_client::consumer::Isolation;
use streambus_client::driver::{AsyncClient, OffsetSpec, RangeCursor};
use streambus_client::partition::TopicPartition;
use streambus_client::router::Topic;
use streambus_proto::ids::Offset;
use streambus_sql::{Halt, Task};

use crate::connector::offsets_of;
use crate::error::{QueryError, RefusalKind, Result};
use crate::reports::Totals;
use crate::task::SettledNames;

const CHECKPOINT: u8 = 0;
const STATE: u8 = 1;

/// The last record of each transaction of a task, as JSON.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Checkpoint {
    /// The next offset to read.
    pub(crate) offset: i64,
    pub(crate) totals: Totals,
    /// For the sources on other workers, from plan version 2 on. From cluster version 4 on, the
    /// last stage has it too, for the readers of the sink.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) time: Option<SourceTime>,
    /// That of the record before the offset, from cluster version 4 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) leader_epoch: Option<i32>,
    /// For a query without state, the partition and the offset of a row of an earlier transaction.
    /// For the source of one that drops only repeats, those of the last record that it has read.
    /// From cluster version 4 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) last_row: Option<(i32, i64)>,
    /// The latest event time of an input that other queries write. From plan version 3 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) newest_us: Option<i64>,
    /// For a task that reads a source. From plan version 4 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) names: Option<SettledNames>,
}

/// How far a task has come in event time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SourceTime {
    pub(crate) watermark_ms: Option<i64>,
    pub(crate) is_idle: bool,
}

fn key_prefix(partition: i32, kind: u8) -> [u8; 5] {
    let [a, b, c, d] = partition.to_be_bytes();
    [a, b, c, d, kind]
}

pub(crate) fn checkpoint_key(partition: i32) -> [u8; 5] {
    key_prefix(partition, CHECKPOINT)
}

/// Replaces `key` with the record's key for a key of the engine.
pub(crate) fn write_state_key(partition: i32, of_engine: &[u8], key: &mut Vec<u8>) {
    key.clear();
    key.extend(key_prefix(partition, STATE));
    key.extend(of_engine);
}

/// The error that pauses a query.
pub(crate) fn halted(halt: &Halt) -> QueryError {
    let remedy = match halt {
        Halt::StateFull { .. } => "; `--state-limit` of `streambus query resume` sets the limit",
        _ => "",
    };
    RefusalKind::Conflict.because(format!("{halt}{remedy}"))
}

/// Gives the engine the committed state of a task. Call it only after the task's transactional id
/// is initialized: that ends the last transaction of the task's predecessor, and fences it.
/// `check_size` gets the bytes of the state after each fetch.
pub(crate) async fn restore(
    client: &mut AsyncClient,
    changelog: &TopicPartition,
    partition: i32,
    engine: &mut Task,
    check_size: impl Fn(usize) -> Result<()>,
) -> Result<Option<Checkpoint>> {
    let range = Box::pin(client.log_range(changelog, Isolation::ReadUncommitted)).await?;
    let mut cursor = RangeCursor::new(changelog.clone(), range, Isolation::ReadCommitted);
    let mut checkpoint = None;
    let mut failure = None;
    while let Some(fetched) = Box::pin(client.read_next(&mut cursor)).await? {
        fetched.records(|_, record| {
            let key = record.key.unwrap_or_default();
            if key == checkpoint_key(partition) {
                checkpoint = Some(serde_json::from_slice(record.value.unwrap_or_default()));
            } else if let Some(key) = key.strip_prefix(&key_prefix(partition, STATE))
                && failure.is_none()
            {
                failure = engine.restore(key, record.value).err();
            }
        })?;
        if let Some(halt) = &failure {
            return Err(halted(halt));
        }
        check_size(engine.state_bytes())?;
        tokio::task::yield_now().await;
    }
    checkpoint.transpose().map_err(|error| {
        RefusalKind::Conflict.because(format!(
            "the position in {changelog} can't be read ({error}); delete the query and create it again"
        ))
    })
}

/// The last committed checkpoint of each task of a stage. They share `partitions` of its changelog.
pub(crate) async fn last_checkpoints(
    client: &mut AsyncClient,
    changelog: &Topic,
    partitions: u32,
    tasks: usize,
) -> Result<Vec<Option<Checkpoint>>> {
    let committed = Isolation::ReadCommitted;
    let starts = offsets_of(client, changelog, OffsetSpec::Earliest, committed).await?;
    let ends = offsets_of(client, changelog, OffsetSpec::Latest, committed).await?;
    let mut all = vec![None; tasks];
    for (task, last) in (0..).zip(&mut all) {
        let partition =
            TopicPartition::new(changelog.name.clone(), task % partitions.cast_signed());
        let at = |offsets: &[i64]| {
            offsets
                .get(partition.index.unsigned_abs() as usize)
                .copied()
                .unwrap_or(0)
        };
        // Usually only its marker follows it.
        let mut end = at(&ends);
        let mut length = 2_i64;
        while last.is_none() && end > at(&starts) {
            let start = (end - length).max(at(&starts));
            let cursor = RangeCursor::new(partition.clone(), Offset(start)..Offset(end), committed);
            Box::pin(client.read_range(cursor, |_, record| {
                if record.key == Some(&checkpoint_key(task)[..]) {
                    *last = serde_json::from_slice(record.value.unwrap_or_default()).ok();
                }
            }))
            .await?;
            (end, length) = (start, length.saturating_mul(16));
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_bytes_stay() {
        let golden = r#"{"offset":7,"totals":{"read":3,"written":2,"rejected":1}}"#;
        let checkpoint: Checkpoint = serde_json::from_str(golden).unwrap();
        assert_eq!((checkpoint.offset, checkpoint.totals.written), (7, 2));
        assert_eq!(serde_json::to_string(&checkpoint).unwrap(), golden);
        let timed = golden.replace("}}", r#"},"time":{"watermark_ms":5,"is_idle":true}}"#);
        let checkpoint: Checkpoint = serde_json::from_str(&timed).unwrap();
        assert_eq!(serde_json::to_string(&checkpoint).unwrap(), timed);
        assert_eq!(checkpoint.leader_epoch, None);
        let newest = golden.replace("}}", r#"},"leader_epoch":4}"#);
        let checkpoint: Checkpoint = serde_json::from_str(&newest).unwrap();
        assert_eq!(checkpoint.leader_epoch, Some(4));
        assert_eq!(serde_json::to_string(&checkpoint).unwrap(), newest);
        let chained = golden.replace("}}", r#"},"last_row":[1,8],"newest_us":9}"#);
        let checkpoint: Checkpoint = serde_json::from_str(&chained).unwrap();
        assert_eq!(serde_json::to_string(&checkpoint).unwrap(), chained);
        let named = golden.replace("}}", r#"},"names":{"text":5,"bits":[1,2,0]}}"#);
        let checkpoint: Checkpoint = serde_json::from_str(&named).unwrap();
        assert_eq!(serde_json::to_string(&checkpoint).unwrap(), named);
        assert_eq!(checkpoint_key(258), [0, 0, 1, 2, 0]);
        let mut key = vec![9];
        write_state_key(258, b"k", &mut key);
        assert_eq!(key, b"\0\0\x01\x02\x01k");
    }
}
