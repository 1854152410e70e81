//! A consumer's thread for the partitions of one leader.
//!
//! It sends the next fetch before it verifies an answer, so the broker does not wait for it.

use std::sync::Arc;
use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::time::{Duration, Instant};

use streambus_client::consumer::Isolation;
use streambus_client::driver::{FetchBounds, FetchPosition, fetch_request};
use streambus_client::error::ClientError;
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::Offset;
use streambus_proto::messages::FetchRequest;
use streambus_proto::records::{Batches, DecompressLimits, RecordsError};

use super::reading::Reading;
use super::shared::{Links, PATIENCE, Shared, refusal};
use super::{Tally, Volume};
use crate::connect::Outbox;
use crate::error::PerfError;

/// Kafka's default of `max.partition.fetch.bytes`.
const PARTITION_BYTES_MAX: i32 = 1 << 20;
/// Larger answers leave the CPU's cache before they are verified.
const FETCH_BYTES_MAX: i32 = 4 << 20;
/// How long a broker may hold a fetch for which it has no records.
const WAIT: Duration = Duration::from_millis(100);
/// The same after a failover, when the thread asks several leaders in turn.
const WAIT_IN_TURN: Duration = Duration::from_millis(2);

/// Why a fetch brought nothing.
enum FetchError {
    /// Another attempt may succeed.
    Broker(ClientError),
    Fatal(PerfError),
}

impl From<ClientError> for FetchError {
    fn from(error: ClientError) -> Self {
        FetchError::Broker(error)
    }
}

/// The partitions that are fetched together, from one leader.
struct Subscription {
    /// In the order of their partitions.
    readings: Vec<Reading>,
    /// The offset that each is fetched from next.
    offsets: Vec<i64>,
    /// The place of the partition that the next fetch names first. Those in front fill the answer.
    first: usize,
    /// The version of the fetch in flight.
    in_flight: Option<i16>,
    wait: Duration,
}

/// In a group, `positions` has a place for each partition of the topic. Otherwise it is empty.
pub(super) fn consume(
    shared: &Shared,
    tally: &mut Tally,
    reader: u32,
    partitions: &[u32],
    positions: &[AtomicI64],
) -> Result<(), PerfError> {
    let mut links = Links::open(shared, partitions)?;
    let new = |partition: &u32| Reading::new(&shared.job, reader, *partition);
    let mut subscriptions = subscribe(partitions.iter().map(new).collect(), &links);
    shared.behind.fetch_add(partitions.len(), SeqCst);
    shared.wait_for_start()?;
    let (mut scratch, mut progress) = (Vec::new(), Instant::now());
    let is_done = |one: &Subscription| one.readings.iter().all(|read| read.is_done(shared));
    while !subscriptions.iter().all(is_done) {
        shared.go_on()?;
        for reading in subscriptions.iter().flat_map(|one| &one.readings) {
            let Some(position) = positions.get(reading.partition() as usize) else {
                break;
            };
            position.store(reading.position, Relaxed);
        }
        let fetch = |any: bool, one: &mut Subscription| {
            Ok(one.fetch(shared, tally, &mut links, &mut scratch)? || any)
        };
        match subscriptions.iter_mut().try_fold(false, fetch) {
            Ok(has_moved) if has_moved || shared.ends.get().is_none() => progress = Instant::now(),
            // What is missing then counts as lost.
            Ok(_) if progress.elapsed() > PATIENCE => break,
            Ok(_) => {}
            Err(FetchError::Fatal(error)) => return Err(error),
            Err(FetchError::Broker(error)) => {
                tally.events.retries += 1;
                links.renew(error, progress)?;
                let readings = subscriptions.into_iter().flat_map(|one| one.readings);
                subscriptions = subscribe(readings.collect(), &links);
            }
        }
    }
    let readings = subscriptions.iter().flat_map(|one| &one.readings);
    tally.read = readings.map(Reading::result).collect();
    Ok(())
}

/// Divides partitions by their leaders.
fn subscribe(mut readings: Vec<Reading>, links: &Links<'_>) -> Vec<Subscription> {
    readings.sort_by_key(Reading::partition);
    let mut subscriptions = Vec::new();
    while let Some(first) = readings.first() {
        let leader = links.leader(first.partition());
        let has_leader = |one: &mut Reading| links.leader(one.partition()) == leader;
        let own: Vec<_> = readings.extract_if(.., has_leader).collect();
        let is_alone = subscriptions.is_empty() && readings.is_empty();
        subscriptions.push(Subscription {
            offsets: own.iter().map(|one| one.position).collect(),
            readings: own,
            first: 0,
            in_flight: None,
            wait: if is_alone { WAIT } else { WAIT_IN_TURN },
        });
    }
    subscriptions
}

/// A fetch of these partitions from these offsets.
pub(super) fn request(
    shared: &Shared,
    offsets: impl Iterator<Item = (u32, i64)>,
    wait: Duration,
) -> FetchRequest<'_> {
    let topic: Arc<str> = shared.job.topic.as_str().into();
    let positions = offsets.map(|(index, offset)| FetchPosition {
        partition: TopicPartition::new(Arc::clone(&topic), index.cast_signed()),
        topic_id: shared.routes.topic_id,
        leader_epoch: None,
        offset: Offset(offset),
    });
    let isolation = match shared.job.workload.produce.transaction_records {
        Some(_) => Isolation::ReadCommitted,
        None => Isolation::ReadUncommitted,
    };
    let bounds = FetchBounds {
        wait_ms_max: wait.as_millis() as i32,
        bytes_min: 1,
        bytes_max: FETCH_BYTES_MAX,
        partition_bytes_max: PARTITION_BYTES_MAX,
    };
    fetch_request(&positions.collect::<Vec<_>>(), isolation, bounds)
}

impl Subscription {
    fn send(&mut self, shared: &Shared, outbox: &mut Outbox) -> Result<i16, ClientError> {
        let places = (self.first..self.readings.len()).chain(0..self.first);
        let offsets = places.map(|place| (self.readings[place].partition(), self.offsets[place]));
        let version = outbox.send(&request(shared, offsets, self.wait), &[])?;
        self.in_flight = Some(version);
        Ok(version)
    }

    /// Takes one answer. Returns whether it had records.
    fn fetch(
        &mut self,
        shared: &Shared,
        tally: &mut Tally,
        links: &mut Links<'_>,
        scratch: &mut Vec<u8>,
    ) -> Result<bool, FetchError> {
        let link = links.of(self.readings[0].partition())?;
        let version = match self.in_flight {
            Some(version) => version,
            None => self.send(shared, &mut link.outbox)?,
        };
        link.receive_within(shared.job.workload.timeout())?;
        let now = shared.now_ns();
        let answer = link.inbox.take::<FetchRequest<'_>>(version)?;
        refusal(
            self.readings[0].partition().cast_signed(),
            answer.error_code,
            None,
        )?;
        let mut arrived = Vec::new();
        for topic in &answer.responses {
            for data in &topic.partitions {
                refusal(data.partition_index, data.error_code, None)?;
                let partition = data.partition_index.cast_unsigned();
                let place = self
                    .readings
                    .binary_search_by_key(&partition, Reading::partition);
                if let (Ok(place), Some(bytes @ [_, ..])) = (place, data.records.bytes()) {
                    self.skip(shared, place, bytes);
                    arrived.push((place, bytes));
                }
            }
        }
        self.send(shared, &mut link.outbox)?;
        let mut has_moved = false;
        for (place, bytes) in arrived {
            let reading = &mut self.readings[place];
            let verified = verify(shared, tally, reading, bytes, scratch, now);
            has_moved |= verified.map_err(FetchError::Fatal)?;
        }
        for reading in &mut self.readings {
            reading.pass_backlog(shared).map_err(FetchError::Fatal)?;
        }
        Ok(has_moved)
    }

    /// Moves a partition's next fetch behind these batches, and to the end of the line.
    fn skip(&mut self, shared: &Shared, place: usize, bytes: &[u8]) {
        let ends = Batches::new(bytes).flatten().map(|one| one.next_offset().0);
        let next = ends.fold(self.offsets[place], i64::max);
        let backlog = shared
            .job
            .backlog
            .get(self.readings[place].partition() as usize);
        let starts_again = shared.job.workload.rereads() && backlog.is_some_and(|end| next >= *end);
        self.offsets[place] = if starts_again { 0 } else { next };
        self.first = (place + 1) % self.readings.len();
    }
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
    let (before, mut volume) = (reading.position, Volume::default());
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
