//! A producer that writes in transactions. A record counts as acknowledged at the commit.

use std::time::Duration;

use streambus_client::partition::TopicPartition;
use streambus_client::producer::ProducerConfig;
use streambus_telemetry::now_ms;

use super::payload::Stamp;
use super::producer::{GRACE_NS, count_unsent};
use super::schedule::Schedule;
use super::shared::{NAP, PATIENCE, Shared};
use super::{Tally, Volume};
use crate::error::PerfError;
use crate::verify::Written;

/// A transaction spreads its records over this many partitions, the next one over the next ones.
const PARTITIONS_EACH: u64 = 4;

pub(super) fn produce(
    shared: &Shared,
    tally: &mut Tally,
    writer: u16,
    records: u32,
    schedule: Option<Schedule<'_>>,
) -> Result<(), PerfError> {
    let job = &shared.job;
    let records = u64::from(records);
    let config = ProducerConfig {
        codec: job.workload.codec(),
        batch_bytes_max: job.workload.produce.batch_bytes as usize,
        record_bytes_max: job.workload.records.bytes_max as usize + (1 << 10),
        ..ProducerConfig::default()
    };
    let mut client = shared.cluster_client()?;
    let id = format!("{}-{writer}", job.topic);
    let mut producer = client.transactional_producer(&id, PATIENCE, config)?;
    let nothing = |partition| Written {
        writer,
        partition,
        ..Written::default()
    };
    let mut written: Vec<_> = (0..job.workload.topic.partitions).map(nothing).collect();
    let mut made = 0;
    let mut scratch = Vec::new();
    let mut target = TopicPartition::new(job.topic.as_str(), 0);
    shared.wait_for_start()?;
    while let Some(began) = wait_for_record(shared, schedule, made + records - 1)? {
        let due = |record| schedule.map_or(began, |times| times.time_of(record));
        let mut volume = Volume { records, bytes: 0 };
        producer.begin()?;
        for record in made..made + records {
            let turn = made / records * PARTITIONS_EACH + record % PARTITIONS_EACH;
            let place = (turn % written.len() as u64) as usize;
            let Written {
                partition, sent, ..
            } = written[place];
            let stamp = Stamp {
                writer,
                sequence: sent,
                due_ns: due(record),
            };
            target.index = partition.cast_signed();
            let payload = &shared.payload;
            let timestamp = now_ms();
            payload.with_record(partition, stamp, timestamp, &mut scratch, |new| {
                volume.bytes += new.value.map_or(0, <[u8]>::len) as u64;
                producer.append(&target, new)
            })?;
            // Any error ends the run, so what is sent is committed.
            (written[place].sent, written[place].acknowledged) = (sent + 1, sent + 1);
        }
        producer.commit()?;
        let now = shared.now_ns();
        for due_ns in (made..made + records).map(due) {
            if shared.measures(due_ns) {
                tally.produce.record(now.saturating_sub(due_ns), 1);
            }
        }
        shared.count_produced(tally, volume, due(made), now);
        shared.may_send_more(volume.bytes);
        tally.events.transactions += u64::from(shared.measures(now));
        made += records;
    }
    if let Some(schedule) = schedule {
        count_unsent(shared, tally, &schedule, made);
    }
    tally.written = written;
    Ok(())
}

/// Waits until a record is due, and returns the time. `None` if the window ends before.
fn wait_for_record(
    shared: &Shared,
    schedule: Option<Schedule<'_>>,
    record: u64,
) -> Result<Option<u64>, PerfError> {
    loop {
        shared.go_on()?;
        let now = shared.now_ns();
        let until = shared.until_ns();
        let due = schedule.map_or(now, |times| times.time_of(record));
        if due >= until || now >= until + GRACE_NS {
            return Ok(None);
        }
        if due <= now {
            return Ok(Some(now));
        }
        shared.pause(Duration::from_nanos(due - now).min(NAP));
    }
}
