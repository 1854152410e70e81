//! A consumer's thread for the partitions of one leader.
//!
//! It sends the next fetch before it verifies an answer, so the broker does not wait for it.

use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::time::Instant;

use streambus_client::blocking::BlockingConsumer;
use streambus_client::consumer::{ConsumeError, ConsumerConfig, Isolation, Reset, Start};
use streambus_client::driver::{FetchBounds, FetchedBatches};
use streambus_client::error::ClientError;
use streambus_proto::ids::Offset;
use streambus_proto::records::{Batches, DecompressLimits, RecordsError};

use super::reading::Reading;
use super::shared::{PATIENCE, RETRY_PAUSE, Shared, stopped_serving};
use super::{Tally, Volume};
use crate::error::PerfError;

pub(super) const BOUNDS: FetchBounds = FetchBounds {
    wait_ms_max: 100,
    bytes_min: 1,
    // Larger answers leave the CPU's cache before they are verified.
    bytes_max: 4 << 20,
    // Kafka's default of `max.partition.fetch.bytes`.
    partition_bytes_max: 1 << 20,
};

pub(super) fn isolation(shared: &Shared) -> Isolation {
    match shared.job.workload.produce.transaction_records {
        Some(_) => Isolation::ReadCommitted,
        None => Isolation::ReadUncommitted,
    }
}

/// In a group, `positions` has a place for each partition of the topic. Otherwise it is empty.
pub(super) fn consume(
    shared: &Shared,
    tally: &mut Tally,
    reader: u32,
    partitions: &[u32],
    positions: &[AtomicI64],
) -> Result<(), PerfError> {
    let (mut client, names) = shared.client(partitions)?;
    let config = ConsumerConfig {
        reset: Reset::Fail,
        isolation: isolation(shared),
        retry_pause_ms: RETRY_PAUSE.as_millis() as u64,
        ..ConsumerConfig::default()
    };
    let mut consumer = client.consumer(config).with_bounds(BOUNDS);
    let new = |partition: &u32| Reading::new(&shared.job, reader, *partition);
    let mut readings: Vec<_> = partitions.iter().map(new).collect();
    for (name, reading) in names.into_iter().zip(&readings) {
        consumer.assign(name, Start::Offset(Offset(reading.position)));
    }
    readings.sort_by_key(Reading::partition);
    shared.behind.fetch_add(partitions.len(), SeqCst);
    shared.wait_for_start()?;
    let mut scratch = Vec::new();
    let mut progress = Instant::now();
    let mut was_troubled = false;
    while !readings.iter().all(|reading| reading.is_done(shared)) {
        shared.go_on()?;
        for reading in readings.iter().filter(|_| !positions.is_empty()) {
            positions[reading.partition() as usize].store(reading.position, Relaxed);
        }
        let (arrived, now) = fetch(shared, &mut consumer)?;
        let mut has_moved = false;
        for batches in &arrived {
            let partition = batches.partition().index.cast_unsigned();
            let place = readings.binary_search_by_key(&partition, Reading::partition);
            let reading = &mut readings[place.expect("it was assigned")];
            has_moved |= verify(
                shared,
                tally,
                reading,
                batches.as_bytes(),
                &mut scratch,
                now,
            )?;
        }
        for reading in &mut readings {
            reading.pass_backlog(shared)?;
        }
        let trouble = arrived.is_empty().then(|| consumer.trouble()).flatten();
        tally.events.retries += u64::from(trouble.is_some() && !was_troubled);
        was_troubled = trouble.is_some();
        if has_moved || !was_troubled && shared.ends.get().is_none() {
            progress = Instant::now();
        } else if progress.elapsed() > PATIENCE {
            // Without trouble, what is missing counts as lost.
            trouble.map_or(Ok(()), |why| Err(stopped_serving(&why)))?;
            break;
        }
    }
    tally.read = readings.iter().map(Reading::result).collect();
    Ok(())
}

/// Takes the next batches and the time at which they came, and asks for more.
fn fetch(
    shared: &Shared,
    consumer: &mut BlockingConsumer<'_>,
) -> Result<(Vec<FetchedBatches>, u64), PerfError> {
    let mut arrived = Vec::new();
    let polled = consumer.poll_batches(&mut arrived);
    let now = shared.now_ns();
    if let Some(cut) = consumer.take_truncations().first() {
        return Err(PerfError::Void(cut.to_string()));
    }
    polled.map_err(|error| match error {
        ClientError::Consume(ConsumeError::Records { .. }) => PerfError::Void(error.to_string()),
        error => error.into(),
    })?;
    for partition in arrived
        .iter()
        .map(FetchedBatches::partition)
        .filter(|_| shared.job.workload.rereads())
    {
        let end = shared
            .job
            .backlog
            .get(partition.index.cast_unsigned() as usize);
        if end.is_some_and(|end| consumer.position(partition) >= Some(Offset(*end))) {
            consumer.assign(partition.clone(), Start::Offset(Offset(0)));
        }
    }
    consumer.fetch_ahead();
    Ok((arrived, now))
}

/// Verifies and counts the batches of one partition. Returns whether any was new.
fn verify(
    shared: &Shared,
    tally: &mut Tally,
    reading: &mut Reading,
    bytes: &[u8],
    scratch: &mut Vec<u8>,
    now: u64,
) -> Result<bool, PerfError> {
    let limits = DecompressLimits {
        ratio_max: usize::MAX,
        ..DecompressLimits::default()
    };
    let before = reading.position;
    let mut volume = Volume::default();
    let damaged = |reading: &Reading, error: RecordsError| reading.void(reading.position, &error);
    for batch in Batches::new(bytes) {
        let batch = match batch {
            // Kafka cuts the last batch off at the limit of the fetch.
            Err(RecordsError::Truncated { .. }) => break,
            other => other.map_err(|error| damaged(reading, error))?,
        };
        batch.verify().map_err(|error| damaged(reading, error))?;
        if !batch.attributes().is_control() {
            let records = batch.records(scratch, limits);
            for record in records.map_err(|error| damaged(reading, error))? {
                let record = record.map_err(|error| damaged(reading, error))?;
                reading.accept(shared, (tally, &mut volume), &record, now)?;
            }
        }
        reading.position = reading.position.max(batch.next_offset().0);
    }
    shared.count_consumed(tally, volume, now);
    Ok(reading.position > before)
}
