//! A producer's thread for the partitions of one leader.
//!
//! It makes records only when a request can leave, so a slow broker costs no memory. Partitions
//! take turns, a batch each, unless the keys are random or a shape gives the order.

use std::collections::BTreeMap;
use std::time::Duration;

use streambus_client::blocking::{Acks, BlockingProducer};
use streambus_client::partition::TopicPartition;
use streambus_client::producer::{BatchId, DeliveryError, ProducerConfig};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::records::BatchBuilder;
use streambus_telemetry::now_ms;

use super::payload::Stamp;
use super::schedule::{CapturedTimes, Schedule};
use super::shared::{NAP, PATIENCE, RETRY_PAUSE, Shared, stopped_serving};
use super::{Tally, Volume, mix};
use crate::error::PerfError;
use crate::units::{SECOND_NS, nanos};
use crate::verify::Written;

/// A request is full at this size, as with Kafka's `max.request.size`.
const REQUEST_BYTES: u64 = 1 << 20;
/// The kernel takes 1,024 slices in a write, and a batch needs two.
const REQUEST_BATCHES_MAX: usize = 500;
/// How long after the window an open loop still sends what was due in it.
pub(super) const GRACE_NS: u64 = SECOND_NS;

/// A batch that is not acknowledged yet.
struct Batch {
    /// Its partition's place in [`Producer::written`].
    place: usize,
    /// The number of its request.
    request: u64,
    volume: Volume,
    /// The number of its first record in the schedule.
    first: u64,
    made_ns: u64,
    /// When each record of a shape was due. Their numbers in the schedule have gaps.
    dues_ns: Vec<u64>,
}

struct Producer<'s> {
    shared: &'s Shared,
    tally: &'s mut Tally,
    client: BlockingProducer<'s>,
    names: Vec<TopicPartition>,
    schedule: Option<Schedule<'s>>,
    /// The order of a shape's records. Empty without a shape.
    turns: &'s [(u64, usize)],
    /// When the last answer made room for a request.
    room_ns: u64,
    written: Vec<Written>,
    /// The place of the partition whose turn it is.
    turn: usize,
    /// The number of records made so far.
    made: u64,
    batches: BTreeMap<BatchId, Batch>,
    /// How many of them each request has left, and the number of the next request.
    flights: BTreeMap<u64, usize>,
    requests: u64,
    builder: BatchBuilder,
    scratch: Vec<u8>,
}

pub(super) fn produce(
    shared: &Shared,
    tally: &mut Tally,
    writer: u16,
    partitions: &[u32],
    schedule: Option<Schedule<'_>>,
) -> Result<(), PerfError> {
    let workload = &shared.job.workload;
    let shape = workload.records.shape.as_ref();
    let turns = shape.map_or_default(|it| it.turns(partitions));
    let schedule = schedule.map(|even| match shape.zip(workload.produce.rate) {
        Some((shape, rate)) if !workload.produce.evens_shape => even.following(CapturedTimes {
            turns: &turns,
            cycle_ns: shape.cycle_ns,
            stretch: shape.stretch(rate),
        }),
        _ => even,
    });
    let (mut client, names) = shared.client(partitions)?;
    let config = ProducerConfig {
        idempotent: workload.produce.is_idempotent,
        record_bytes_max: usize::MAX,
        buffered_bytes_max: usize::MAX,
        in_flight_max: workload.produce.in_flight as usize,
        retry_pause_ms: RETRY_PAUSE.as_millis() as u64,
        delivery_timeout_ms: PATIENCE.as_millis() as u64,
        ..ProducerConfig::default()
    };
    let acks = if workload.produce.acks == 1 {
        Acks::Leader
    } else {
        Acks::All
    };
    let nothing = |partition: &u32| Written {
        writer,
        partition: *partition,
        ..Written::default()
    };
    let mut producer = Producer {
        shared,
        tally,
        client: client.producer(config).with_acks(acks),
        names,
        schedule,
        turns: &turns,
        room_ns: 0,
        written: partitions.iter().map(nothing).collect(),
        turn: usize::from(writer) % partitions.len(),
        made: 0,
        batches: BTreeMap::new(),
        flights: BTreeMap::new(),
        requests: 0,
        builder: BatchBuilder::new(workload.codec()),
        scratch: Vec::new(),
    };
    producer.tally.events.in_flight = workload.produce.in_flight.into();
    // It gets its identity now, so that no record waits for that.
    producer.client.poll()?;
    shared.wait_for_start()?;
    while producer.step()? {
        shared.go_on()?;
    }
    producer.tally.events.retries += producer.client.retries();
    if let Some(schedule) = schedule {
        count_unsent(shared, producer.tally, &schedule, producer.made);
    }
    producer.tally.written = producer.written;
    Ok(())
}

/// Counts the records that were due in the window and never sent. Each has waited until now at
/// least, and leaving that out would make an overloaded broker look fast.
pub(super) fn count_unsent(shared: &Shared, tally: &mut Tally, schedule: &Schedule<'_>, made: u64) {
    let first = made.max(schedule.due_by(shared.from_ns));
    let end = schedule.due_by(shared.until_ns().saturating_sub(1));
    let now = shared.now_ns();
    tally.events.limited += u64::from(shared.is_at_limit());
    if now < shared.until_ns() + GRACE_NS {
        // The thread did not give up. A limit or an order ended the window.
        return;
    }
    let readers = u64::from(shared.job.workload.consume.readers);
    let stride = end.saturating_sub(first).div_ceil(10_000).max(1);
    for record in (first..end).step_by(stride as usize) {
        let count = stride.min(end - record);
        let waited = now.saturating_sub(schedule.time_of(record));
        tally.produce.record(waited, count);
        if readers > 0 {
            tally.end_to_end.record(waited, count * readers);
        }
        shared.count_late_wait(tally, waited);
        tally.events.unsent += count;
    }
}

impl Producer<'_> {
    /// Sends a request, or waits for an answer or for the next record. Returns false at the end.
    fn step(&mut self) -> Result<bool, PerfError> {
        let now = self.shared.now_ns();
        let next = self.next_request(now);
        let has_room = self.flights.len() < self.shared.job.workload.produce.in_flight as usize;
        let wait = match next {
            Some((time, records)) if has_room && time <= now => {
                self.requests += 1;
                if !self.turns.is_empty() {
                    let made = self.make_shaped_batches(records, now);
                    if self.schedule.is_some() && self.shared.measures(time) {
                        self.tally.late.record(now - time.max(self.room_ns), made);
                    }
                } else if self.shared.job.workload.produce.has_random_keys {
                    self.make_keyed_batches(records, now);
                } else {
                    self.make_batches(records, now);
                }
                return self.exchange(Duration::ZERO);
            }
            Some((time, _)) if has_room => Duration::from_nanos(time - now).min(NAP),
            None if self.flights.is_empty() => return Ok(false),
            _ => NAP,
        };
        if self.flights.is_empty() {
            self.shared.pause(wait);
            return Ok(true);
        }
        self.exchange(wait)
    }

    /// When the next request leaves, and how many records are due now. `None` after the last.
    fn next_request(&self, now: u64) -> Option<(u64, u64)> {
        let until = self.shared.until_ns();
        let workload = &self.shared.job.workload;
        let Some(schedule) = &self.schedule else {
            return (now < until).then_some((now, u64::MAX));
        };
        let oldest = schedule.time_of(self.made);
        if oldest >= until || now >= until + GRACE_NS || self.shared.is_at_limit() {
            return None;
        }
        // Random keys fill the first batch when the others are about half full.
        let others = if workload.produce.has_random_keys {
            self.written.len() as u64 / 2
        } else {
            0
        };
        let filled = schedule.time_of(self.made + (workload.batch_records() - 1) * others.max(1));
        let lingered = oldest + nanos(Duration::from_micros(workload.produce.linger_us));
        // A record that is due exactly at the end is outside the window.
        let due = schedule
            .due_by(now.min(until - 1))
            .saturating_sub(self.made);
        // The sizes of a shape differ too much to foresee a full batch.
        let is_even = self.turns.is_empty();
        Some((
            if is_even {
                filled.min(lingered)
            } else {
                lingered
            },
            due,
        ))
    }

    /// Makes the batches of a request, with at most `records` in all.
    fn make_batches(&mut self, mut records: u64, now: u64) {
        let batch_records = self.shared.job.workload.produce.batch_records;
        let batches_max = batch_records.map_or(self.written.len().min(REQUEST_BATCHES_MAX), |_| 1);
        let mut bytes = 0;
        for _ in 0..batches_max {
            let volume =
                self.make_batch(records.min(batch_records.map_or(u64::MAX, u64::from)), now);
            (records, bytes) = (records - volume.records, bytes + volume.bytes);
            self.turn = (self.turn + 1) % self.written.len();
            if !self.shared.may_send_more(volume.bytes)
                || records == 0
                || bytes + volume.bytes > REQUEST_BYTES
            {
                return;
            }
        }
    }

    /// The same for random keys. The request leaves when one of its batches is full.
    fn make_keyed_batches(&mut self, records: u64, now: u64) {
        let workload = &self.shared.job.workload;
        let most = records
            .min(REQUEST_BYTES / workload.records.bytes_max)
            .max(1);
        let batches_max = workload
            .produce
            .batch_records
            .map_or(REQUEST_BATCHES_MAX, |_| 1);
        let full = workload.batch_records();
        let writer = u64::from(self.written[0].writer);
        let mut counts = vec![0; self.written.len()];
        let mut places = Vec::new();
        for record in self.made..self.made + most {
            let place = (mix(writer << 48 | record) % counts.len() as u64) as usize;
            if counts[place] == 0 {
                if places.len() == batches_max {
                    break;
                }
                places.push(place);
            } else if counts[place] == full {
                break;
            }
            counts[place] += 1;
        }
        for place in places {
            self.turn = place;
            let volume = self.make_batch(counts[place], now);
            self.shared.may_send_more(volume.bytes);
        }
    }

    /// The same for a shape. Each record keeps its own partition and time. Returns their number.
    fn make_shaped_batches(&mut self, records: u64, now: u64) -> u64 {
        let workload = &self.shared.job.workload;
        let payload = &self.shared.payload;
        let produce = &workload.produce;
        let timestamp = now_ms();
        let batches_max = produce.batch_records.map_or(REQUEST_BATCHES_MAX, |_| 1);
        let records_max = produce.batch_records.map_or(u64::MAX, u64::from);
        let mut open = BTreeMap::new();
        let mut bytes = 0;
        let first = self.made;
        while self.made - first < records && bytes < REQUEST_BYTES {
            let place = self.turns[(self.made % self.turns.len() as u64) as usize].1;
            if open.len() == batches_max && !open.contains_key(&place) {
                break;
            }
            let (builder, batch) = open.entry(place).or_insert_with(|| {
                let batch = self.batch(place, Volume::default(), now);
                (BatchBuilder::new(workload.codec()), batch)
            });
            let written = &mut self.written[place];
            let stamp = Stamp {
                writer: written.writer,
                sequence: written.sent,
                due_ns: self.schedule.map_or(now, |times| times.time_of(self.made)),
            };
            let record = (written.partition, stamp, timestamp);
            let pushed = payload.with_shaped_record(record, &mut self.scratch, |record| {
                let fits = builder.len_with(record) as u64 <= produce.batch_bytes
                    && batch.volume.records < records_max;
                (fits || builder.is_empty()).then(|| {
                    builder.push(record);
                    record.value.map_or(0, <[u8]>::len) as u64
                })
            });
            let Some(value_bytes) = pushed else { break };
            batch.volume += Volume {
                records: 1,
                bytes: value_bytes,
            };
            batch.dues_ns.push(stamp.due_ns);
            (written.sent, self.made) = (written.sent + 1, self.made + 1);
            bytes += value_bytes + 1;
        }
        for (builder, batch) in open.into_values() {
            self.builder = builder;
            self.shared.may_send_more(batch.volume.bytes);
            self.offer(batch);
        }
        self.made - first
    }

    /// Makes a batch with at least one record, for the partition whose turn it is.
    fn make_batch(&mut self, records_max: u64, now: u64) -> Volume {
        let payload = &self.shared.payload;
        let written = &mut self.written[self.turn];
        let bytes_max = self.shared.job.workload.produce.batch_bytes as usize;
        let timestamp = now_ms();
        let mut volume = Volume::default();
        loop {
            let number = self.made + volume.records;
            let stamp = Stamp {
                writer: written.writer,
                sequence: written.sent + volume.records,
                due_ns: self.schedule.map_or(now, |times| times.time_of(number)),
            };
            let before = self.builder.len();
            let partition = written.partition;
            payload.with_record(partition, stamp, timestamp, &mut self.scratch, |record| {
                self.builder.push(record);
                volume.records += 1;
                volume.bytes += record.value.map_or(0, <[u8]>::len) as u64;
            });
            // The next record is taken to be as large as this one.
            if volume.records >= records_max || 2 * self.builder.len() - before > bytes_max {
                break;
            }
        }
        written.sent += volume.records;
        self.offer(self.batch(self.turn, volume, now));
        self.made += volume.records;
        volume
    }

    /// A batch of the current request, which begins with the next record.
    fn batch(&self, place: usize, volume: Volume, now: u64) -> Batch {
        Batch {
            place,
            request: self.requests,
            volume,
            first: self.made,
            made_ns: now,
            dues_ns: Vec::new(),
        }
    }

    /// Gives the records in the builder to the client.
    fn offer(&mut self, batch: Batch) {
        let id = self
            .client
            .offer_batch(&self.names[batch.place], &mut self.builder);
        self.batches
            .insert(id.ok().flatten().expect("its buffer has no limit"), batch);
        *self.flights.entry(self.requests).or_default() += 1;
    }

    /// Sends the new batches, and waits at most `wait` for answers. Returns whether it goes on.
    fn exchange(&mut self, wait: Duration) -> Result<bool, PerfError> {
        self.client.turn_within(true, wait)?;
        let now = self.shared.now_ns();
        let mut failure = None;
        for end in self.client.take_delivered() {
            let batch = self.batches.remove(&end.batch).expect("it was offered");
            *self.flights.entry(batch.request).or_default() -= 1;
            if self.flights[&batch.request] == 0 {
                if self.flights.len() >= self.shared.job.workload.produce.in_flight as usize {
                    self.room_ns = now;
                }
                self.flights.remove(&batch.request);
            }
            failure = failure.or(end.result.err());
            if end.result.is_ok() {
                self.written[batch.place].acknowledged += batch.volume.records;
                count(self.shared, self.tally, self.schedule, &batch, now);
            }
        }
        match (self.client.last_refusal(), failure) {
            (Some((_, refusal)), _) if self.shared.job.expects_refusal => {
                self.shared.end_window();
                self.tally.events.refusals += 1;
                self.tally.notes.push(format!(
                    "the broker refused a write with {}",
                    refusal.code.name()
                ));
                Ok(false)
            }
            (_, None) => Ok(true),
            // Batches are sent again in their order, so only a broker that has lost some finds a
            // gap.
            (Some((partition, refusal)), _)
                if refusal.code == ErrorCode::OutOfOrderSequenceNumber =>
            {
                Err(PerfError::Void(format!(
                    "the broker has lost acknowledged records: {partition}: {refusal}"
                )))
            }
            (Some((partition, refusal)), Some(error))
                if !refusal.code.is_retriable() || matches!(error, DeliveryError::Refused(_)) =>
            {
                Err(refusal.clone().of(partition.to_string()).into())
            }
            _ => Err(stopped_serving(
                self.client.trouble().unwrap_or("no answer in time"),
            )),
        }
    }
}

/// Counts an acknowledged batch, and the latency of each of its records.
fn count(
    shared: &Shared,
    tally: &mut Tally,
    schedule: Option<Schedule<'_>>,
    batch: &Batch,
    now: u64,
) {
    let Some(schedule) = schedule else {
        if shared.measures(batch.made_ns) {
            let records = batch.volume.records;
            tally.produce.record(now - batch.made_ns, records);
        }
        return shared.count_produced(tally, batch.volume, batch.made_ns, now);
    };
    for record in 0..batch.volume.records {
        let own = batch.dues_ns.get(record as usize).copied();
        let due_ns = own.unwrap_or_else(|| schedule.time_of(batch.first + record));
        if shared.measures(due_ns) {
            tally.produce.record(now.saturating_sub(due_ns), 1);
        }
    }
    shared.count_produced(tally, batch.volume, schedule.time_of(batch.first), now);
}
