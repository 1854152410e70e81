//! Reads a range of one partition, as batches or as committed records.

use std::ops::Range;
use std::time::Duration;

use streambus_client::blocking::{Client, FetchedBatches, RangeCursor};
use streambus_client::consumer::Isolation;
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::Offset;
use streambus_proto::records::{BatchHeader, BatchView, Batches, Record};

use crate::error::Result;

/// A read fails after this time without progress.
const STALL: Duration = Duration::from_secs(30);

/// The raw batches of a partition, one by one.
pub(crate) struct BatchReader<'c> {
    client: &'c mut Client,
    cursor: RangeCursor,
    /// Whole batches of the range.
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
            let Some(fetched) = read_next(self.client, &mut self.cursor, STALL)? else {
                return Ok(None);
            };
            let batches: Vec<_> = fetched.batches().map(|batch| batch.as_bytes()).collect();
            (self.fetched, self.position) = (batches.concat(), 0);
        }
        let batch = Batches::new(&self.fetched[self.position..])
            .flatten()
            .next();
        Ok(batch.inspect(|batch| self.position += batch.as_bytes().len()))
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
    patience: Duration,
) -> Result<Option<FetchedBatches>> {
    Ok(client.with_patience(patience, |client| client.read_next(cursor))?)
}

/// Hands on the committed records in a range, which must end at or before the last stable offset.
pub(crate) fn committed_records(
    client: &mut Client,
    (partition, range): (&TopicPartition, Range<Offset>),
    mut hand_on: impl FnMut(&BatchView<'_>, &Record<'_>) -> Result<()>,
) -> Result<()> {
    let mut cursor = RangeCursor::new(partition.clone(), range, Isolation::ReadCommitted);
    while let Some(fetched) = read_next(client, &mut cursor, STALL)? {
        let mut outcome = Ok(());
        fetched.records(|batch, record| {
            if outcome.is_ok() {
                outcome = hand_on(batch, record);
            }
        })?;
        outcome?;
    }
    Ok(())
}
