//! A producer's thread for the partitions of one leader.
//!
//! It makes records only when a request can leave, so a slow broker costs no memory. Partitions
//! take turns, a batch each, unless the keys are random.

use std::collections::VecDeque;
use std::thread::sleep;
use std::time::{Duration, Instant};

use streambus_client::driver::TransportError;
use streambus_client::error::ClientError;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{ProducerEpoch, ProducerId};
use streambus_proto::messages::ProduceRequest;
use streambus_proto::messages::produce_request::{PartitionProduceData, TopicProduceData};
use streambus_proto::records::BatchBuilder;
use streambus_proto::wire::Records;

use super::payload::Stamp;
use super::schedule::Schedule;
use super::shared::{Links, NAP, Shared, refusal, wall_clock_ms};
use super::{Tally, Volume, mix};
use crate::connect::REQUEST_TIMEOUT;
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
    bytes: Vec<u8>,
    volume: Volume,
    /// The number of its first record in the schedule.
    first: u64,
    made_ns: u64,
}

/// A request that waits for its answer.
struct Flight {
    batches: Vec<Batch>,
    version: i16,
    sent: Instant,
}

struct Producer<'s> {
    shared: &'s Shared,
    tally: &'s mut Tally,
    links: Links<'s>,
    identity: Option<(ProducerId, ProducerEpoch)>,
    schedule: Option<Schedule>,
    written: Vec<Written>,
    /// The place of the partition whose turn it is.
    turn: usize,
    /// The number of records made so far.
    made: u64,
    /// The oldest first.
    flights: VecDeque<Flight>,
    builder: BatchBuilder,
    scratch: Vec<u8>,
}

pub(super) fn produce(
    shared: &Shared,
    tally: &mut Tally,
    writer: u16,
    partitions: &[u32],
    schedule: Option<Schedule>,
) -> Result<(), PerfError> {
    let workload = &shared.job.workload;
    let identity = || shared.endpoint.client()?.init_producer_id();
    let nothing = |partition: &u32| Written {
        writer,
        partition: *partition,
        ..Written::default()
    };
    let mut producer = Producer {
        shared,
        tally,
        identity: workload.produce.is_idempotent.then(identity).transpose()?,
        links: Links::open(shared, partitions)?,
        schedule,
        written: partitions.iter().map(nothing).collect(),
        turn: usize::from(writer) % partitions.len(),
        made: 0,
        flights: VecDeque::new(),
        builder: BatchBuilder::new(workload.codec()),
        scratch: Vec::new(),
    };
    producer.tally.events.in_flight = workload.produce.in_flight.into();
    shared.wait_for_start()?;
    loop {
        shared.go_on()?;
        match producer.step() {
            Ok(true) => {}
            Ok(false) => break,
            Err(error @ ClientError::Refused { .. }) if shared.job.expects_refusal => {
                shared.end_window();
                producer.tally.events.refusals += 1;
                producer.note_refusal(&error);
                break;
            }
            Err(error) => producer.resend(error)?,
        }
    }
    if let Some(schedule) = schedule {
        count_unsent(shared, producer.tally, &schedule, producer.made);
    }
    producer.tally.written = producer.written;
    Ok(())
}

/// Counts the records that were due in the window and never sent. Each has waited until now at
/// least, and leaving that out would make an overloaded broker look fast.
pub(super) fn count_unsent(shared: &Shared, tally: &mut Tally, schedule: &Schedule, made: u64) {
    let first = made.max(schedule.due_by(shared.from_ns));
    let end = schedule.due_by(shared.until_ns().saturating_sub(1));
    let now = shared.now_ns();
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
    fn step(&mut self) -> Result<bool, ClientError> {
        let now = self.shared.now_ns();
        let next = self.next_request(now);
        let has_room = self.flights.len() < self.shared.job.workload.produce.in_flight as usize;
        let wait = match next {
            Some((time, records)) if has_room && time <= now => {
                let batches = if self.shared.job.workload.produce.has_random_keys {
                    self.make_keyed_batches(records, now)
                } else {
                    self.make_batches(records, now)
                };
                self.send(batches)?;
                // An answer that waits unread would count as the broker's latency.
                while self.flights.len() > 1 && self.receive(Duration::ZERO)? {}
                return Ok(true);
            }
            Some((time, _)) if has_room => Duration::from_nanos(time - now).min(NAP),
            None if self.flights.is_empty() => return Ok(false),
            _ => NAP,
        };
        if self.flights.is_empty() {
            sleep(wait);
        } else {
            self.receive(wait)?;
        }
        Ok(true)
    }

    /// When the next request leaves, and how many records are due now. `None` after the last.
    fn next_request(&self, now: u64) -> Option<(u64, u64)> {
        let (until, workload) = (self.shared.until_ns(), &self.shared.job.workload);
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
        Some((filled.min(lingered), due))
    }

    /// Makes the batches of a request, with at most `records` in all.
    fn make_batches(&mut self, mut records: u64, now: u64) -> Vec<Batch> {
        let batch_records = self.shared.job.workload.produce.batch_records;
        let batches_max = batch_records.map_or(self.written.len().min(REQUEST_BATCHES_MAX), |_| 1);
        let first = self.written[self.turn].partition;
        let (mut batches, mut bytes) = (Vec::new(), 0);
        loop {
            let batch =
                self.make_batch(records.min(batch_records.map_or(u64::MAX, u64::from)), now);
            let volume = batch.volume;
            batches.push(batch);
            (records, bytes) = (records - volume.records, bytes + volume.bytes);
            self.turn = (self.turn + 1) % self.written.len();
            let next = self.written[self.turn].partition;
            let goes_on = self.shared.may_send_more(volume.bytes)
                && records > 0
                && batches.len() < batches_max
                && bytes + volume.bytes <= REQUEST_BYTES
                && self.links.leader(next) == self.links.leader(first);
            if !goes_on {
                return batches;
            }
        }
    }

    /// The same for random keys. The request leaves when one of its batches is full.
    fn make_keyed_batches(&mut self, records: u64, now: u64) -> Vec<Batch> {
        let workload = &self.shared.job.workload;
        let most = records
            .min(REQUEST_BYTES / workload.records.bytes_max)
            .max(1);
        let batches_max = workload
            .produce
            .batch_records
            .map_or(REQUEST_BATCHES_MAX, |_| 1);
        let (full, writer) = (workload.batch_records(), u64::from(self.written[0].writer));
        let leader = |place: usize| self.links.leader(self.written[place].partition);
        let (mut counts, mut places) = (vec![0; self.written.len()], Vec::new());
        for record in self.made..self.made + most {
            let place = (mix(writer << 48 | record) % counts.len() as u64) as usize;
            if counts[place] == 0 {
                let is_elsewhere = |first: &usize| leader(*first) != leader(place);
                if places.len() == batches_max || places.first().is_some_and(is_elsewhere) {
                    break;
                }
                places.push(place);
            } else if counts[place] == full {
                break;
            }
            counts[place] += 1;
        }
        let batches = places.into_iter().map(|place| {
            self.turn = place;
            let batch = self.make_batch(counts[place], now);
            self.shared.may_send_more(batch.volume.bytes);
            batch
        });
        batches.collect()
    }

    /// Makes a batch with at least one record, for the partition whose turn it is.
    fn make_batch(&mut self, records_max: u64, now: u64) -> Batch {
        let (payload, written) = (&self.shared.payload, &mut self.written[self.turn]);
        let bytes_max = self.shared.job.workload.produce.batch_bytes as usize;
        if let Some((id, epoch)) = self.identity {
            let sequence = (written.sent & 0x7fff_ffff) as i32;
            self.builder.set_producer(id, epoch, sequence);
        }
        let (timestamp, mut volume) = (wall_clock_ms(), Volume::default());
        loop {
            let number = self.made + volume.records;
            let stamp = Stamp {
                writer: written.writer,
                sequence: written.sent + volume.records,
                due_ns: self.schedule.map_or(now, |times| times.time_of(number)),
            };
            let (before, partition) = (self.builder.len(), written.partition);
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
        self.made += volume.records;
        Batch {
            place: self.turn,
            bytes: self.builder.build(),
            volume,
            first: self.made - volume.records,
            made_ns: now,
        }
    }

    /// Sends batches that have one leader. They are in flight also if that fails.
    fn send(&mut self, batches: Vec<Batch>) -> Result<(), ClientError> {
        let partition = |batch: &Batch| self.written[batch.place].partition;
        let data = batches.iter().map(|batch| PartitionProduceData {
            index: partition(batch).cast_signed(),
            records: Records::Splice(batch.bytes.len()),
        });
        let topic = TopicProduceData {
            name: self.shared.job.topic.as_str().into(),
            topic_id: self.shared.routes.topic_id,
            partition_data: data.collect(),
        };
        let request = ProduceRequest {
            transactional_id: None,
            acks: self.shared.job.workload.produce.acks,
            timeout_ms: REQUEST_TIMEOUT.as_millis() as i32,
            topic_data: vec![topic].into(),
        };
        let spliced: Vec<&[u8]> = batches.iter().map(|batch| &batch.bytes[..]).collect();
        let link = self.links.of(partition(&batches[0]));
        let version = link.and_then(|link| link.outbox.send(&request, &spliced));
        self.flights.push_back(Flight {
            batches,
            version: *version.as_ref().unwrap_or(&0),
            sent: Instant::now(),
        });
        version.map(drop)
    }

    /// Waits at most `wait` for the answer to the oldest request. Returns whether it came.
    fn receive(&mut self, wait: Duration) -> Result<bool, ClientError> {
        let flight = self.flights.front_mut().expect("a request is in flight");
        let partition = self.written[flight.batches[0].place].partition;
        let link = self.links.of(partition)?;
        if !link.receive(wait)? {
            let is_late = flight.sent.elapsed() > self.shared.job.workload.timeout();
            return (!is_late)
                .then_some(false)
                .ok_or(TransportError::TimedOut.into());
        }
        let (now, mut outcome) = (self.shared.now_ns(), Ok(true));
        let answer = link.inbox.take::<ProduceRequest<'_>>(flight.version)?;
        for topic in &answer.responses {
            for result in &topic.partition_responses {
                let (index, code) = (result.index, result.error_code);
                if code != 0 && code != ErrorCode::DuplicateSequenceNumber.code() {
                    let refused = refusal(index, code, result.error_message.as_deref());
                    outcome = refused.map(|()| true);
                    continue;
                }
                let partition = |batch: &Batch| self.written[batch.place].partition.cast_signed();
                if let Some(place) = flight
                    .batches
                    .iter()
                    .position(|one| partition(one) == index)
                {
                    let batch = flight.batches.swap_remove(place);
                    self.written[batch.place].acknowledged += batch.volume.records;
                    count(self.shared, self.tally, self.schedule, &batch, now);
                }
            }
        }
        if flight.batches.is_empty() {
            self.flights.pop_front();
        } else if outcome.is_ok() {
            let why = "the broker's answer leaves out a partition";
            return Err(ClientError::GaveUp(why.to_owned()));
        }
        outcome
    }

    /// Sends all batches in flight again, one at a time and in their order.
    fn resend(&mut self, error: ClientError) -> Result<(), PerfError> {
        let since = Instant::now();
        self.tally.events.retries += 1;
        self.links.renew(error, since)?;
        let flights = std::mem::take(&mut self.flights);
        let mut waiting: VecDeque<_> = flights.into_iter().flat_map(|one| one.batches).collect();
        while let Some(batch) = waiting.pop_front() {
            let mut outcome = self.send(vec![batch]);
            while outcome.is_ok() && !self.flights.is_empty() {
                self.shared.go_on()?;
                outcome = self.receive(NAP).map(drop);
            }
            if let Err(error) = outcome {
                let unanswered = self.flights.drain(..).flat_map(|one| one.batches);
                unanswered.for_each(|batch| waiting.push_front(batch));
                self.links.renew(error, since)?;
            }
        }
        Ok(())
    }

    fn note_refusal(&mut self, error: &ClientError) {
        if let ClientError::Refused { refusal, .. } = error {
            let note = format!("the broker refused a write with {}", refusal.code.name());
            self.tally.notes.push(note);
        }
    }
}

/// Counts an acknowledged batch, and the latency of each of its records.
fn count(shared: &Shared, tally: &mut Tally, schedule: Option<Schedule>, batch: &Batch, now: u64) {
    let Some(schedule) = schedule else {
        if shared.measures(batch.made_ns) {
            let records = batch.volume.records;
            tally.produce.record(now - batch.made_ns, records);
        }
        return shared.count_produced(tally, batch.volume, batch.made_ns, now);
    };
    for record in batch.first..batch.first + batch.volume.records {
        let due_ns = schedule.time_of(record);
        if shared.measures(due_ns) {
            tally.produce.record(now.saturating_sub(due_ns), 1);
        }
    }
    shared.count_produced(tally, batch.volume, schedule.time_of(batch.first), now);
}
