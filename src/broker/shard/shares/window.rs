//! Batches that were read for a share group. One read serves many small fetches without a copy.

use std::collections::VecDeque;
use std::ops::Range;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::records::{AbortedTransaction, BatchView};
use streambus_rules::partition::Isolation;
use streambus_shards::Buf;

use super::LedGroup;
use super::partition::{CountedBytes, LedShare};
use crate::error;
use crate::reader::{BatchRead, TierRead};
use crate::tiers::{SHARE_GROUPS, TierAsk};
use crate::waiters::End;

/// All batches of a range of offsets. The start of the range only moves forward.
pub(super) struct BatchWindow {
    offsets: Range<i64>,
    /// Slices of whole batches.
    slices: VecDeque<Buf>,
    pub(super) isolation: Isolation,
    /// The aborted transactions, sorted by producer and offset.
    aborted: Vec<AbortedTransaction>,
    _memory: CountedBytes,
}

/// What a window has at an offset.
pub(super) struct WindowStep {
    /// The batch that contains the offset. `None` if there is nothing to deliver before `end`.
    pub(super) batch: Option<Buf>,
    /// The offset after the batch, or after the offsets to skip.
    pub(super) end: i64,
}

/// Where the aborted transactions of a read come from.
enum AbortedSource {
    /// The object store has returned the transactions with the batches.
    Store(Vec<AbortedTransaction>),
    /// The transactions must be looked up in the local log, from this offset on.
    Local(Offset),
}

impl BatchWindow {
    pub(super) fn has(&self, offset: i64) -> bool {
        self.offsets.contains(&offset)
    }

    /// Drops the batches before `offset`, and returns what is at that offset.
    pub(super) fn advance_to(&mut self, offset: i64) -> Result<WindowStep, ErrorCode> {
        assert!(self.has(offset), "{offset} is not in {:?}", self.offsets);
        self.offsets.start = offset;
        while let Some(slice) = self.slices.front() {
            let (batch, rest) =
                BatchView::split_first(slice).map_err(|_| ErrorCode::CorruptMessage)?;
            let bytes = batch.as_bytes().len();
            let end = batch.next_offset().0;
            if batch.base_offset().0 > offset {
                return Ok(WindowStep {
                    batch: None,
                    end: batch.base_offset().0,
                });
            } else if end > offset {
                let batch = self.is_deliverable(&batch).then(|| slice.slice(0..bytes));
                return Ok(WindowStep { batch, end });
            } else if rest.is_empty() {
                self.slices.pop_front();
            } else {
                self.slices[0] = slice.slice(bytes..slice.len());
            }
        }
        Ok(WindowStep {
            batch: None,
            end: self.offsets.end,
        })
    }

    /// Whether members get this batch. A `ShareFetch` response lists no aborted transactions, so
    /// the broker leaves their batches out, and also control batches and empty ones.
    fn is_deliverable(&self, batch: &BatchView<'_>) -> bool {
        let is_aborted = |producer| {
            let place = (producer, batch.base_offset());
            let next = self
                .aborted
                .partition_point(|one| (one.producer_id, one.last_offset) < place);
            self.aborted
                .get(next)
                .is_some_and(|one| (one.producer_id, one.first_offset) <= place)
        };
        let of_transaction = batch
            .producer_id()
            .filter(|_| batch.attributes().is_transactional());
        !batch.attributes().is_control()
            && batch.record_count() > 0
            && !of_transaction.is_some_and(is_aborted)
    }
}

impl LedGroup {
    /// Reads about `bytes_max` bytes into a window that begins at the offset `from`.
    pub(super) async fn read_window(
        &self,
        share: &LedShare,
        from: i64,
        bytes_max: usize,
        isolation: Isolation,
    ) -> Result<BatchWindow, ErrorCode> {
        let (reader, until, durable_end);
        {
            let led = self.led(share)?;
            reader = led.reader(share.key);
            until = led.end(End::seen_by(isolation));
            durable_end = led.partition.durable_end();
        }
        // A download is not awaited, so that it does not delay the member's other partitions. The
        // fetch tries again soon.
        let ask = TierAsk::at_least_a_batch(SHARE_GROUPS, bytes_max);
        let (read, aborted_source) = match reader.tiered(Offset(from), ask, until) {
            TierRead::Local(local) => {
                let read = match reader.batches(local, bytes_max, until) {
                    BatchRead::Done(read) => read,
                    BatchRead::Slow(slow) => Box::pin(slow.finish(true)).await,
                };
                if reader.falls_back_to_tier(local, &read) {
                    return Err(ErrorCode::OffsetNotAvailable);
                }
                (read, AbortedSource::Local(local))
            }
            TierRead::Downloading | TierRead::Done(Err(_)) => {
                return Err(ErrorCode::OffsetNotAvailable);
            }
            TierRead::Done(Ok(found)) => (Ok(found.batches), AbortedSource::Store(found.aborted)),
        };
        let batches = read.map_err(|failed| match error::of_storage(&failed) {
            // Retention has just deleted the records. The next attempt begins at the new log start.
            ErrorCode::OffsetOutOfRange => ErrorCode::OffsetNotAvailable,
            code => {
                tracing::warn!(partition = %share.key, offset = from, error = %failed, "a read failed");
                code
            }
        })?;
        // Compaction may have removed all batches up to the end.
        let end = if batches.bufs.is_empty() {
            until.min(durable_end)
        } else {
            batches.next_offset
        };
        if end.0 <= from {
            return Err(ErrorCode::OffsetNotAvailable);
        }
        let mut aborted = Vec::new();
        if isolation == Isolation::ReadCommitted {
            aborted = match aborted_source {
                AbortedSource::Store(listed) => listed,
                AbortedSource::Local(local) => {
                    Box::pin(reader.aborted(&self.shard.partitions, local, end)).await?
                }
            };
            aborted.sort_unstable_by_key(|one| (one.producer_id, one.last_offset));
        }
        Ok(BatchWindow {
            offsets: from..end.0,
            slices: batches.bufs.into(),
            isolation,
            aborted,
            _memory: CountedBytes::new(&self.shard.coordinators.shares.window_bytes, batches.bytes),
        })
    }
}
