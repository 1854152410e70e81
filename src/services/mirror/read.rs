//! Reads a range of one partition, as batches or as committed records.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use streambus_client::blocking::{Client, FetchedBatches, RangeCursor};
use streambus_client::consumer::Isolation;
use streambus_client::mirror::Fork;
use streambus_client::partition::TopicPartition;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{Offset, ProducerId};
use streambus_proto::records::{BatchHeader, BatchView, Batches, Record};

use crate::error::Result;

/// A read fails after this time without progress.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// The raw batches of a partition, one by one.
pub(crate) struct BatchReader<'c> {
    client: &'c mut Client,
    cursor: RangeCursor,
    /// The complete batches of the last fetch that lie in the range.
    fetched: Vec<u8>,
    /// Where the next batch begins in `fetched`.
    position: usize,
}

impl<'c> BatchReader<'c> {
    pub(crate) fn new(
        client: &'c mut Client,
        partition: &TopicPartition,
        range: Range<Offset>,
    ) -> Self {
        BatchReader {
            client,
            cursor: RangeCursor::new(partition.clone(), range, Isolation::ReadUncommitted),
            fetched: Vec::new(),
            position: 0,
        }
    }

    /// The next batch that has an offset in the range.
    pub(crate) fn next_batch(&mut self) -> Result<Option<BatchView<'_>>> {
        while self.position == self.fetched.len() {
            let Some(fetched) = read_next(self.client, &mut self.cursor, STALL_TIMEOUT)? else {
                return Ok(None);
            };
            let batches: Vec<_> = fetched.batches().map(|batch| batch.as_bytes()).collect();
            self.fetched = batches.concat();
            self.position = 0;
        }
        let batch = Batches::new(&self.fetched[self.position..])
            .flatten()
            .next();
        if let Some(batch) = &batch {
            self.position += batch.as_bytes().len();
        }
        Ok(batch)
    }

    /// The header of the first batch, if one fetch brings it.
    pub(crate) fn first_header(mut self) -> Option<BatchHeader> {
        let fetched = read_next(self.client, &mut self.cursor, Duration::ZERO).ok()??;
        BatchHeader::read(fetched.as_bytes())
    }
}

fn read_next(
    client: &mut Client,
    cursor: &mut RangeCursor,
    timeout: Duration,
) -> Result<Option<FetchedBatches>> {
    Ok(client.with_patience(timeout, |client| client.read_next(cursor))?)
}

/// Calls `on_record` for the committed records in a range. The range must end at or before the last
/// stable offset.
pub(crate) fn for_each_committed_record(
    client: &mut Client,
    partition: &TopicPartition,
    range: Range<Offset>,
    mut on_record: impl FnMut(&BatchView<'_>, &Record<'_>) -> Result<()>,
) -> Result<()> {
    let mut cursor = RangeCursor::new(partition.clone(), range, Isolation::ReadCommitted);
    while let Some(fetched) = read_next(client, &mut cursor, STALL_TIMEOUT)? {
        let mut outcome = Ok(());
        fetched.records(|batch, record| {
            if outcome.is_ok() {
                outcome = on_record(batch, record);
            }
        })?;
        outcome?;
    }
    Ok(())
}

/// Calls `read` for a range. Whenever retention deletes the records first, calls it again from the
/// new log start offset. Returns the last such offset, or `None` if nothing was deleted.
pub(crate) fn read_past_retention(
    client: &mut Client,
    partition: &TopicPartition,
    mut range: Range<Offset>,
    mut read: impl FnMut(&mut Client, Range<Offset>) -> Result<()>,
) -> Result<Option<Offset>> {
    let mut moved = None;
    loop {
        match read(client, range.clone()) {
            Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => {
                let start = client
                    .log_range(partition, Isolation::ReadUncommitted)?
                    .start;
                if start <= range.start {
                    return Err(error);
                }
                range.start = start;
                moved = Some(start);
            }
            outcome => return outcome.map(|()| moved),
        }
    }
}

/// Whether compaction or retention has removed records from this offset on, or compaction has
/// scheduled a removal.
pub(crate) fn was_compacted_from(
    client: &mut Client,
    partition: &TopicPartition,
    from: Offset,
) -> Result<bool> {
    let end = client.end_offset(partition, Isolation::ReadUncommitted)?;
    let mut cursor = RangeCursor::new(partition.clone(), from..end, Isolation::ReadUncommitted);
    loop {
        match read_next(client, &mut cursor, STALL_TIMEOUT) {
            Ok(None) => return Ok(false),
            Ok(Some(fetched)) => {
                let has_delete_horizon = fetched
                    .batches()
                    .any(|it| it.attributes().has_delete_horizon());
                if fetched.has_gaps() || has_delete_horizon {
                    return Ok(true);
                }
            }
            Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => return Ok(true),
            Err(error) => return Err(error),
        }
    }
}

/// The first offset of each transaction, by its producer.
pub(crate) type TransactionStarts = BTreeMap<ProducerId, Offset>;

/// All transactions that a switch has aborted in a partition. The fork lists only the first few, so
/// the others come from the abort markers that follow the fork. `None` if those cannot be read.
pub(crate) fn transactions_aborted_by_switch(
    client: &mut Client,
    partition: &TopicPartition,
    fork: &Fork,
) -> Option<TransactionStarts> {
    let mut found: TransactionStarts = fork.aborted.iter().copied().collect();
    let count = usize::try_from(fork.aborted_count).ok()?;
    let markers = fork.offset..Offset(fork.offset.0 + i64::from(fork.aborted_count));
    let mut cursor = RangeCursor::new(partition.clone(), markers, Isolation::ReadCommitted);
    while found.len() < count {
        let fetched = client.read_next(&mut cursor).ok()??;
        found.extend(fetched.aborted().filter(|(_, first)| *first < fork.offset));
    }
    Some(found)
}

/// The transactions that are open at offset `end`. Reads the whole log before that offset.
pub(crate) fn transactions_open_at(
    client: &mut Client,
    partition: &TopicPartition,
    end: Offset,
) -> Result<TransactionStarts> {
    let mut open = TransactionStarts::new();
    read_past_retention(client, partition, Offset(0)..end, |client, range| {
        open.clear();
        let mut reader = BatchReader::new(client, partition, range);
        while let Some(batch) = reader.next_batch()? {
            match batch
                .producer_id()
                .filter(|_| batch.attributes().is_transactional())
            {
                Some(producer) if batch.attributes().is_control() => {
                    open.remove(&producer);
                }
                Some(producer) => {
                    open.entry(producer).or_insert(batch.base_offset());
                }
                None => {}
            }
        }
        Ok(())
    })?;
    Ok(open)
}
