//! Reads a range of one partition, as batches or as committed records.

use std::ops::Range;
use std::time::{Duration, Instant};

use streambus_client::blocking::Client;
use streambus_client::consumer::{ConsumerConfig, Isolation, Start};
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::Offset;
use streambus_proto::messages::FetchRequest;
use streambus_proto::messages::fetch_request::{FetchPartition, FetchTopic};
use streambus_proto::records::{BatchHeader, BatchView, Batches, Record};

use crate::error::{MirrorError, Result, check};

const FETCH_BYTES: i32 = 4 << 20;
/// A read fails after this time without progress.
const STALL: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// The raw batches of a partition, one by one.
pub(crate) struct BatchReader<'c> {
    client: &'c mut Client,
    partition: &'c TopicPartition,
    range: Range<Offset>,
    fetched: Vec<u8>,
    /// Where the next batch begins in `fetched`.
    position: usize,
}

impl<'c> BatchReader<'c> {
    pub(crate) fn new(
        client: &'c mut Client,
        partition: &'c TopicPartition,
        range: Range<Offset>,
    ) -> Self {
        BatchReader {
            client,
            partition,
            range,
            fetched: Vec::new(),
            position: 0,
        }
    }

    /// The next batch that has an offset in the range.
    pub(crate) fn next_batch(&mut self) -> Result<Option<BatchView<'_>>> {
        let began = Instant::now();
        while !self.range.is_empty() {
            if let Some(Ok(batch)) = Batches::new(&self.fetched[self.position..]).next() {
                let (base, next, at) = (batch.base_offset(), batch.next_offset(), self.position);
                self.position += batch.as_bytes().len();
                if next <= self.range.start {
                    continue;
                }
                self.range.start = next;
                let batch = Batches::new(&self.fetched[at..])
                    .next()
                    .and_then(Result::ok);
                return Ok(batch.filter(|_| base < self.range.end));
            }
            match self.fetch() {
                Ok(()) if began.elapsed() < STALL => {}
                Ok(()) => return Err(stalled(self.partition, self.range.start)),
                Err(error) if began.elapsed() > STALL / 4 => return Err(error),
                Err(_) => {
                    std::thread::sleep(RETRY_PAUSE);
                    self.client.metadata(Some(&[&self.partition.topic]))?;
                }
            }
        }
        Ok(None)
    }

    /// The header of the first batch, if one fetch brings it.
    pub(crate) fn first_header(mut self) -> Option<BatchHeader> {
        self.fetch().ok()?;
        BatchHeader::read(&self.fetched)
    }

    fn fetch(&mut self) -> Result<()> {
        let (name, router) = (self.partition, self.client.router());
        let leader = router
            .leader(name)
            .ok_or_else(|| stalled(name, self.range.start))?;
        let partition = FetchPartition {
            partition: name.index,
            fetch_offset: self.range.start.0,
            partition_max_bytes: FETCH_BYTES,
            ..Default::default()
        };
        let topic = FetchTopic {
            topic: (*name.topic).into(),
            topic_id: router
                .topic(&name.topic)
                .map(|topic| topic.id)
                .unwrap_or_default(),
            partitions: vec![partition].into(),
        };
        let request = FetchRequest {
            max_wait_ms: 500,
            min_bytes: 1,
            max_bytes: FETCH_BYTES,
            topics: vec![topic].into(),
            ..Default::default()
        };
        let reply = self.client.call(Some(leader), &request)?;
        (self.fetched, self.position) = (Vec::new(), 0);
        for topic in &reply.read()?.responses {
            for data in &topic.partitions {
                check(&name.to_string(), data.error_code, None)?;
                self.fetched = data.records.bytes().unwrap_or_default().to_vec();
            }
        }
        Ok(())
    }
}

fn stalled(partition: &TopicPartition, at: Offset) -> MirrorError {
    MirrorError::Conflict(format!("{partition} cannot be read beyond offset {at}"))
}

/// Hands on the committed records in a range, which must end at or before the last stable offset.
pub(crate) fn committed_records(
    client: &mut Client,
    (partition, range): (&TopicPartition, Range<Offset>),
    mut hand_on: impl FnMut(&BatchView<'_>, &Record<'_>) -> Result<()>,
) -> Result<()> {
    let mut consumer = client.consumer(ConsumerConfig {
        isolation: Isolation::ReadCommitted,
        ..ConsumerConfig::default()
    });
    consumer.assign(partition.clone(), Start::Offset(range.start));
    let (mut position, mut moved, mut outcome) = (range.start, Instant::now(), Ok(()));
    while position < range.end && outcome.is_ok() {
        consumer.poll(&mut |_, batch, record| {
            if outcome.is_ok() && record.offset < range.end {
                outcome = hand_on(batch, record);
            }
        })?;
        match consumer
            .position(partition)
            .filter(|after| *after > position)
        {
            Some(after) => (position, moved) = (after, Instant::now()),
            None if moved.elapsed() > STALL => return Err(stalled(partition, position)),
            None => {}
        }
    }
    outcome
}
