//! Readers that are share groups. A record counts once its leader has confirmed its acceptance.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicU32, AtomicU64};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use streambus_client::blocking::{
    Client, ConfigChange, ConfigOperation, ConfigOwner, ShareConsumer,
};
use streambus_client::error::ClientError;
use streambus_client::share::{Acknowledgement, AcquiredRecord, ShareConfig};

use super::shared::{NAP, PATIENCE, Shared};
use super::{Job, Tally, Volume, Work, group_name};
use crate::error::PerfError;
use crate::verify::ReadBack;

/// A fetch that finds no records confirms the last acknowledgements this much later.
const WAIT_MS: i32 = 50;

/// What the members of a share group share.
struct ShareGroup {
    name: String,
    joining: AtomicU32,
    working: AtomicU32,
    accepted: AtomicU64,
    partitions: Vec<Mutex<Deliveries>>,
}

/// Records of one writer with consecutive offsets and numbers.
#[derive(Debug, Clone, Copy)]
struct DeliveredRun {
    partition: u32,
    offset: i64,
    writer: u16,
    sequence: u64,
    count: u32,
}

/// Puts what all members got of a partition back into the order of the log.
struct Deliveries {
    found: ReadBack,
    position: i64,
    early: BTreeMap<i64, DeliveredRun>,
}

impl Deliveries {
    fn new(reader: u32, partition: u32) -> Self {
        Deliveries {
            found: ReadBack::new(reader, partition, false),
            position: 0,
            early: BTreeMap::new(),
        }
    }

    fn add(&mut self, run: DeliveredRun) -> Result<(), PerfError> {
        let void = |offset: i64, what: &str| {
            PerfError::Void(format!(
                "partition {}, offset {offset}: {what}",
                run.partition
            ))
        };
        let twice = |offset| Err(void(offset, "the record was delivered twice"));
        if self.early.insert(run.offset, run).is_some() {
            return twice(run.offset);
        }
        while let Some(entry) = self
            .early
            .first_entry()
            .filter(|it| *it.key() <= self.position)
        {
            let next = entry.remove();
            if next.offset < self.position {
                return twice(next.offset);
            }
            for sequence in next.sequence..next.sequence + u64::from(next.count) {
                self.found
                    .accept(next.writer, sequence)
                    .map_err(|what| void(next.offset, &what))?;
            }
            self.position += i64::from(next.count);
        }
        Ok(())
    }
}

/// Lets a group begin at the first record, or removes that setting.
pub(crate) fn set_share_start(
    client: &mut Client,
    group: &str,
    is_set: bool,
) -> Result<(), ClientError> {
    let operation = if is_set {
        ConfigOperation::Set("earliest".to_owned())
    } else {
        ConfigOperation::Delete
    };
    let change = ConfigChange {
        name: "share.auto.offset.reset".to_owned(),
        operation,
    };
    client.alter_configs_of(ConfigOwner::Group, group, &[change], false)
}

/// The work of each member of a share group.
pub(super) fn members(job: &Job, reader: u32) -> impl Iterator<Item = Work> + use<> {
    let members = job.workload.consume.consumers;
    let partitions =
        (0..job.workload.topic.partitions).map(|index| Mutex::new(Deliveries::new(reader, index)));
    let group = Arc::new(ShareGroup {
        name: group_name(&job.topic, reader),
        joining: members.into(),
        working: members.into(),
        accepted: 0.into(),
        partitions: partitions.collect(),
    });
    (0..members).map(move |_| -> Work {
        let group = Arc::clone(&group);
        Box::new(move |shared, tally| group.take_part(shared, tally))
    })
}

impl ShareGroup {
    fn take_part(&self, shared: &Shared, tally: &mut Tally) -> Result<(), PerfError> {
        let mut client = shared.cluster_client()?;
        let mut config = ShareConfig {
            wait_ms_max: WAIT_MS,
            ..ShareConfig::default()
        };
        if let Some(limit) = shared.job.workload.consume.record_limit {
            (config.records_max, config.is_strict) = (limit.cast_signed(), true);
        }
        let mut member = client.share_consumer(&self.name, &[shared.job.topic.as_str()], config);
        let outcome = self
            .join(shared, &mut member)
            .and_then(|()| self.consume(shared, tally, &mut member));
        outcome.and(member.leave().map_err(PerfError::from))?;
        if self.working.fetch_sub(1, SeqCst) == 1 {
            let all = self
                .partitions
                .iter()
                .map(|one| one.lock().unwrap_or_else(PoisonError::into_inner));
            tally.read = all.map(|one| one.found.clone()).collect();
        }
        Ok(())
    }

    /// Returns at the start, with an assignment that was made for all members.
    fn join(&self, shared: &Shared, member: &mut ShareConsumer<'_>) -> Result<(), PerfError> {
        let began = Instant::now();
        let mut has_joined = false;
        while began.elapsed() < PATIENCE {
            shared.go_on()?;
            let is_last_round = self.joining.load(SeqCst) == 0;
            member.heartbeat()?;
            if is_last_round {
                return shared.wait_for_start();
            }
            if !has_joined && !member.partitions().is_empty() {
                has_joined = true;
                if self.joining.fetch_sub(1, SeqCst) == 1 {
                    shared.behind.fetch_add(1, SeqCst);
                }
            }
            std::thread::sleep(NAP);
        }
        Err(PerfError::Failed(format!(
            "group {} did not settle within {PATIENCE:?}",
            self.name
        )))
    }

    fn consume(
        &self,
        shared: &Shared,
        tally: &mut Tally,
        member: &mut ShareConsumer<'_>,
    ) -> Result<(), PerfError> {
        let total = |ends: &Vec<i64>| ends.iter().sum::<i64>().cast_unsigned();
        let backlog = total(&shared.job.backlog);
        let mut unconfirmed = Volume::default();
        let mut runs = Vec::new();
        let mut seen = 0;
        let mut progress = Instant::now();
        // What is missing after the patience counts as lost.
        while shared
            .ends
            .get()
            .is_none_or(|ends| seen < total(ends) && progress.elapsed() < PATIENCE)
        {
            shared.go_on()?;
            let before = member.accepted();
            let mut arrived = None;
            let mut changed = None;
            member.poll(&mut |one| {
                let now = *arrived.get_or_insert_with(|| shared.now_ns());
                if !verify(shared, tally, one, now, &mut runs) {
                    changed = Some((one.partition.index, one.record.offset));
                }
                unconfirmed += Volume {
                    records: 1,
                    bytes: one.record.value.map_or(0, <[u8]>::len) as u64,
                };
                Some(Acknowledgement::Accept)
            })?;
            if let Some((partition, offset)) = changed {
                return Err(PerfError::Void(format!(
                    "partition {partition}, offset {offset}: the record is not as it was sent"
                )));
            }
            for run in runs.drain(..) {
                self.partitions[run.partition as usize]
                    .lock()
                    .unwrap_or_else(PoisonError::into_inner)
                    .add(run)?;
            }
            let records = member.accepted() - before;
            let bytes = unconfirmed.bytes * records / unconfirmed.records.max(1);
            unconfirmed = Volume {
                records: unconfirmed.records - records,
                bytes: unconfirmed.bytes - bytes,
            };
            shared.count_consumed(tally, Volume { records, bytes }, shared.now_ns());
            let earlier = self.accepted.fetch_add(records, SeqCst);
            if earlier < backlog && earlier + records >= backlog {
                shared.behind.fetch_sub(1, SeqCst);
                shared.end_window_if_drained();
            }
            if std::mem::replace(&mut seen, earlier + records) != seen {
                progress = Instant::now();
            }
        }
        Ok(())
    }
}

/// Checks a record's contents, times it, and adds it to the runs.
#[inline]
fn verify(
    shared: &Shared,
    tally: &mut Tally,
    one: AcquiredRecord<'_>,
    now: u64,
    runs: &mut Vec<DeliveredRun>,
) -> bool {
    let partition = one.partition.index.cast_unsigned();
    let offset = one.record.offset.0;
    let Some(stamp) = shared.payload.check(partition, one.record) else {
        return false;
    };
    let writer = stamp.writer;
    let sequence = stamp.sequence;
    if writer >= shared.job.first_writer && shared.measures(stamp.due_ns) {
        tally.end_to_end.record(now.saturating_sub(stamp.due_ns), 1);
    }
    match runs.last_mut() {
        Some(run)
            if (run.partition, run.writer) == (partition, writer)
                && run.offset + i64::from(run.count) == offset
                && run.sequence + u64::from(run.count) == sequence =>
        {
            run.count += 1;
        }
        _ => runs.push(DeliveredRun {
            partition,
            offset,
            writer,
            sequence,
            count: 1,
        }),
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_order_passes_but_no_record_may_come_twice_or_stay_away() {
        let verified = |runs: &[(i64, u32)]| {
            let mut all = Deliveries::new(0, 0);
            for &(offset, count) in runs {
                all.add(DeliveredRun {
                    partition: 0,
                    offset,
                    writer: 0,
                    sequence: offset.cast_unsigned(),
                    count,
                })
                .ok()?;
            }
            Some(all.position)
        };
        assert_eq!(verified(&[(5, 2), (2, 3), (0, 2)]), Some(7));
        assert_eq!(verified(&[(0, 2), (3, 4)]), Some(2));
        assert_eq!(verified(&[(0, 2), (1, 1)]), None);
        assert_eq!(verified(&[(4, 2), (4, 2)]), None);
        assert_eq!(verified(&[(3, 2), (0, 4)]), None);
    }
}
