//! Sends each record of a replay when it is due.
//!
//! A second thread reads ahead, so that no fetch delays a record. A record that is late is still
//! sent, and the records after it keep their own times.

use std::collections::{BTreeMap, VecDeque};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender, SyncSender, TrySendError};
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use streambus_client::blocking::Client;
use streambus_client::partition::TopicPartition;
use streambus_operations::OperationError;
use streambus_operations::recording::{MergedRecord, Pace, Recording};
use streambus_operations::time::ago;
use streambus_proto::conditions::is_condition;
use streambus_proto::records::{Header, NewRecord, Record};

use super::{Replay, ReplayTimestamps};
use crate::CliError;
use crate::topic::delivery::{Delivery, DeliveryStop};

/// Records pass between the threads in chunks of this size, and 32 MiB of them may wait.
const CHUNK_BYTES: usize = 256 << 10;
const CHUNKS_MAX: usize = 128;
/// Records that are due together are sent after this many, so that a burst begins on time.
const ROUND_RECORDS_MAX: usize = 1_000;
/// The longest sleep. A signal is noticed after it.
const SLEEP_MAX: Duration = Duration::from_millis(50);
/// While the reader is behind, the player looks for answers this often.
const LOOK_EVERY: Duration = Duration::from_millis(1);
/// It says so after this time.
const NOTE_AFTER: Duration = Duration::from_secs(2);

type RecordChunk = Vec<MergedRecord<CopiedRecord>>;

struct CopiedRecord {
    timestamp: i64,
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

impl CopiedRecord {
    fn of(record: &Record<'_>) -> CopiedRecord {
        let header = |it: Header<'_>| (it.key.to_vec(), it.value.map(<[u8]>::to_vec));
        let kept = record.headers.iter().filter(|it| !is_condition(it.key));
        CopiedRecord {
            timestamp: record.timestamp,
            key: record.key.map(<[u8]>::to_vec),
            value: record.value.map(<[u8]>::to_vec),
            headers: kept.map(header).collect(),
        }
    }
}

/// How long after their due times records were sent or stored, in microseconds.
pub(super) struct Lateness(Histogram<u64>);

impl Lateness {
    fn new() -> Lateness {
        let day_us = 86_400_000_000;
        Lateness(Histogram::new_with_max(day_us, 3).expect("the bounds are valid"))
    }

    fn record(&mut self, due: Duration, now: Duration) {
        let late_us = u64::try_from(now.saturating_sub(due).as_micros());
        self.0.saturating_record(late_us.unwrap_or(u64::MAX));
    }

    /// The median, the p99 and the worst. `None` without records.
    pub(super) fn percentiles_ms(&self) -> Option<[f64; 3]> {
        let us = |share| u32::try_from(self.0.value_at_quantile(share)).unwrap_or(u32::MAX);
        (!self.0.is_empty()).then(|| [0.5, 0.99, 1.0].map(|share| f64::from(us(share)) / 1e3))
    }
}

pub(super) struct ReplayOutcome {
    /// The records that the target has stored.
    pub(super) records: u64,
    pub(super) elapsed: Duration,
    pub(super) sent: Lateness,
    pub(super) stored: Lateness,
    /// Why it is not whole.
    pub(super) problems: Vec<String>,
}

pub(super) struct Player<'a> {
    flags: &'a Replay,
    pace: Pace,
    /// By the place of the source in the recording.
    targets: Vec<TopicPartition>,
    delivery: Delivery<'a>,
    /// The start, on the steady clock and in milliseconds since 1970.
    start: (Instant, i64),
    /// The due times of the records that the producer has not sent, and of those not stored.
    unsent: Vec<Duration>,
    unstored: BTreeMap<TopicPartition, VecDeque<Duration>>,
    sent: Lateness,
    stored: Lateness,
}

impl<'a> Player<'a> {
    pub(super) fn new(
        flags: &'a Replay,
        targets: Vec<TopicPartition>,
        mut delivery: Delivery<'a>,
    ) -> Self {
        delivery.ended = Some(Vec::new());
        Player {
            flags,
            pace: flags.pace(),
            targets,
            delivery,
            start: (Instant::now(), 0),
            unsent: Vec::new(),
            unstored: BTreeMap::new(),
            sent: Lateness::new(),
            stored: Lateness::new(),
        }
    }

    /// Plays to the end, to the first failure, or until `stop` is set.
    pub(super) fn play(
        mut self,
        recording: Recording,
        mut reader: Client,
        stop: &Arc<AtomicBool>,
    ) -> ReplayOutcome {
        let (chunks, arrivals) = mpsc::sync_channel(CHUNKS_MAX);
        let (filling, filled) = mpsc::channel();
        let shared = Arc::clone(stop);
        let reading = std::thread::spawn(move || {
            read_ahead(&recording, &mut reader, &shared, &chunks, filling)
        });
        let played = self.play_chunks(&filled, &arrivals, stop);
        let is_interrupted = stop.load(Relaxed);
        // After an early end, the reader may be waiting for a source that does not answer.
        let read = match played {
            Ok(ControlFlow::Continue(())) => reading.join().expect("the reader does not panic"),
            _ => Ok(()),
        };
        // Records that the producer has are sent, whatever has ended the replay.
        let played = played.and_then(|_| self.delivery.flush(|| stop.load(Relaxed)));
        self.count_stored();
        self.delivery.end();
        let mut problems = Vec::new();
        problems.extend(read.err().map(|it| CliError::from(it).to_string()));
        problems.extend(played.err().map(|it| it.to_string()));
        self.delivery.tally.add_loss(&mut problems);
        problems.extend(is_interrupted.then(|| "it was interrupted".to_owned()));
        ReplayOutcome {
            records: self.delivery.tally.stored,
            elapsed: self.start.0.elapsed(),
            sent: self.sent,
            stored: self.stored,
            problems,
        }
    }

    /// Breaks if it ends before the reader does.
    fn play_chunks(
        &mut self,
        filled: &Receiver<()>,
        arrivals: &Receiver<RecordChunk>,
        stop: &AtomicBool,
    ) -> Result<ControlFlow<()>, DeliveryStop> {
        // The producer gets its identity now, so that no record waits for that.
        self.delivery.look()?;
        // The reader sends nothing here. It hangs up once the read-ahead is full.
        while filled.recv_timeout(SLEEP_MAX) == Err(RecvTimeoutError::Timeout)
            && !stop.load(Relaxed)
        {}
        self.start = (Instant::now(), ago(0));
        let is_over = |it: &Self| stop.load(Relaxed) || it.delivery.tally.reason.is_some();
        let mut note_at = Some(Instant::now() + NOTE_AFTER);
        while !is_over(self) {
            let chunk = if let Ok(chunk) = arrivals.try_recv() {
                chunk
            } else {
                self.send(Duration::ZERO)?;
                if note_at.take_if(|at| *at <= Instant::now()).is_some() {
                    self.delivery.say("waiting for the source's records");
                }
                match arrivals.recv_timeout(LOOK_EVERY) {
                    Ok(chunk) => chunk,
                    Err(RecvTimeoutError::Timeout) => continue,
                    Err(RecvTimeoutError::Disconnected) => return Ok(ControlFlow::Continue(())),
                }
            };
            for record in chunk {
                let due = Duration::from_nanos(self.pace.due_ns(record.time_ns));
                loop {
                    if is_over(self) {
                        return Ok(ControlFlow::Break(()));
                    }
                    let wait = due.saturating_sub(self.start.0.elapsed());
                    if wait.is_zero() && self.unsent.len() < ROUND_RECORDS_MAX {
                        break;
                    }
                    self.send(wait)?;
                }
                self.append(&record, due)?;
            }
            note_at = Some(Instant::now() + NOTE_AFTER);
        }
        Ok(ControlFlow::Break(()))
    }

    fn append(
        &mut self,
        record: &MergedRecord<CopiedRecord>,
        due: Duration,
    ) -> Result<(), DeliveryStop> {
        let copy = &record.kept;
        let target = &self.targets[record.source];
        let timestamp = match self.flags.timestamps {
            ReplayTimestamps::Keep => copy.timestamp,
            ReplayTimestamps::Shift if self.flags.speed.is_infinite() => ago(0),
            // A record that was behind the others of its partition stays behind them.
            ReplayTimestamps::Shift => {
                let ms = |time: Duration| i64::try_from(time.as_millis()).unwrap_or(i64::MAX);
                let behind = Duration::from_nanos(self.pace.behind_ns(record.behind_ns));
                (self.start.1 + ms(due) - ms(behind)).max(0)
            }
        };
        let headers = copy.headers.iter().map(|(key, value)| Header {
            key,
            value: value.as_deref(),
        });
        let new = NewRecord {
            timestamp,
            key: copy.key.as_deref(),
            value: copy.value.as_deref(),
            headers: &headers.collect::<Vec<_>>(),
        };
        self.unsent.push(due);
        let unstored = self.unstored.entry(target.clone());
        unstored.or_default().push_back(due);
        self.delivery.append(target, &new)
    }

    /// Sends the new records. If there are none, waits at most `wait`.
    fn send(&mut self, wait: Duration) -> Result<(), DeliveryStop> {
        if !self.unsent.is_empty() {
            self.delivery.send(Duration::ZERO)?;
            let now = self.start.0.elapsed();
            for due in self.unsent.drain(..) {
                self.sent.record(due, now);
            }
        } else if self.delivery.is_idle() {
            std::thread::sleep(wait.min(SLEEP_MAX));
        } else {
            self.delivery.send(wait)?;
        }
        self.count_stored();
        Ok(())
    }

    /// The batches of a partition end in their order.
    fn count_stored(&mut self) {
        for (batch, time) in self.delivery.ended.iter_mut().flat_map(|it| it.drain(..)) {
            let dues = self.unstored.entry(batch.partition).or_default();
            let dues = (0..batch.record_count).filter_map(|_| dues.pop_front());
            for due in dues.filter(|_| batch.result.is_ok()) {
                self.stored.record(due, time - self.start.0);
            }
        }
    }
}

/// Sends the merged records in chunks. It drops `filling` when the channel is full, or at its end.
fn read_ahead(
    recording: &Recording,
    client: &mut Client,
    stop: &AtomicBool,
    chunks: &SyncSender<RecordChunk>,
    filling: Sender<()>,
) -> Result<(), OperationError> {
    let mut filling = Some(filling);
    let mut send = |chunk| match chunks.try_send(chunk) {
        Err(TrySendError::Full(chunk)) => {
            drop(filling.take());
            chunks.send(chunk).is_ok()
        }
        sent => sent.is_ok(),
    };
    let mut chunk = Vec::new();
    let mut bytes = 0;
    let read = recording.read(
        client,
        stop,
        &mut |_, record| CopiedRecord::of(record),
        &mut |record| {
            bytes += record.bytes;
            chunk.push(record);
            // A large record takes the places of several chunks, so the channel bounds the bytes.
            while bytes >= CHUNK_BYTES {
                bytes -= CHUNK_BYTES;
                if !send(std::mem::take(&mut chunk)) {
                    return ControlFlow::Break(());
                }
            }
            ControlFlow::Continue(())
        },
    );
    send(chunk);
    read
}
