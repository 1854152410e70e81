//! Reads the state of a coordinator from the log of its partition.

use streambus_broker_shard::LeaderLog;
use streambus_planted as planted;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::records::{
    BatchView, Batches, ControlKind, DecompressLimits, EndTransactionMarker, RecordsError,
};
use streambus_shards::yield_if_needed;

use super::runtime::{Place, Rules};

/// The bytes of one read. Replaying them takes about a millisecond, with yields between the
/// batches.
const READ_BYTES: usize = 1 << 20;

/// Why the state could not be read.
#[derive(Debug, thiserror::Error)]
pub(super) enum LoadError {
    /// The core no longer leads the partition, or its disk failed.
    #[error("its log can't be read: {0}")]
    Log(ErrorCode),
    /// A batch is damaged.
    #[error("the batch at offset {0} can't be read: {1}")]
    Batch(Offset, RecordsError),
    /// A record is damaged, or a later version wrote it.
    #[error("a record of the batch at offset {0} can't be read: {1}")]
    Record(Offset, String),
}

/// Replays the whole log, and waits until all of it is committed, because a new leader may still
/// lose the uncommitted part. When this returns, the state contains the whole log, until the
/// caller's next `.await`.
pub(super) async fn load<R: Rules>(log: &LeaderLog, rules: &mut R) -> Result<(), LoadError> {
    let (mut from, _) = log.ends().map_err(LoadError::Log)?;
    loop {
        // Do not read at the end: a lane does not know a partition that was never written.
        let (_, end) = log.ends().map_err(LoadError::Log)?;
        if from == end {
            if !planted::on("serve-before-it-is-committed") {
                log.committed(end).await.map_err(LoadError::Log)?;
            }
            // The marker of a transaction may have been appended meanwhile.
            if log.ends().map_err(LoadError::Log)?.1 == end {
                rules.loaded(end);
                return Ok(());
            }
            continue;
        }
        let read = log.read(from, READ_BYTES).await.map_err(LoadError::Log)?;
        if read.bufs.is_empty() {
            // Cleaning removed all batches from here on.
            from = end;
            continue;
        }
        for bytes in &read.bufs {
            for batch in Batches::new(bytes) {
                let batch = batch.map_err(|error| LoadError::Batch(from, error))?;
                replay(&batch, rules)?;
                yield_if_needed().await;
            }
        }
        assert!(read.next_offset > from, "a read at {from} got no further");
        from = read.next_offset;
    }
}

fn replay<R: Rules>(batch: &BatchView<'_>, rules: &mut R) -> Result<(), LoadError> {
    let at = batch.base_offset();
    let damaged = |error| LoadError::Batch(at, error);
    if batch.attributes().is_control() {
        let marker = EndTransactionMarker::of_batch(batch).map_err(damaged)?;
        if let (Some(marker), Some(producer)) = (marker, batch.producer_id()) {
            rules.replay_marker(producer, marker.kind == ControlKind::Commit);
        }
        return Ok(());
    }
    let producer = batch
        .producer_id()
        .filter(|_| batch.attributes().is_transactional());
    let mut scratch = Vec::new();
    let records = batch.records(&mut scratch, DecompressLimits::default());
    for record in records.map_err(damaged)? {
        let record = record.map_err(damaged)?;
        // Kafka writes no records without a key here. They would have no meaning.
        let Some(key) = record.key else { continue };
        let place = Place {
            offset: record.offset,
            leader_epoch: batch.partition_leader_epoch(),
            producer,
        };
        rules
            .replay(place, key, record.value)
            .map_err(|error| LoadError::Record(at, error.to_string()))?;
    }
    Ok(())
}
