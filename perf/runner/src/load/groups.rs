//! Readers that are consumer groups.
//!
//! The client's member joins, sends heartbeats and commits. It fetches nothing: its poll waits for
//! the slowest leader, which would count as latency. Consumer threads read its partitions instead.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::thread::{self, ScopedJoinHandle};
use std::time::{Duration, Instant};

use streambus_client::blocking::GroupConsumer;
use streambus_client::consumer::{ConsumerConfig, Start};
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::Offset;
use streambus_proto::inserted::Inserted;

use super::shared::{PATIENCE, Shared};
use super::{Job, Tally, Work, by_connection, consumer};
use crate::error::PerfError;

const COMMIT_INTERVAL: Duration = Duration::from_millis(100);

/// What the members of a group share.
struct Group {
    name: String,
    reader: u32,
    /// The partitions of each member: as they are, and as they were when the group had settled.
    owned: Mutex<Vec<Vec<u32>>>,
    settled: OnceLock<Vec<Vec<u32>>>,
    /// How far each partition is read.
    positions: Vec<AtomicI64>,
}

pub(crate) fn group_name(topic: &str, reader: u32) -> String {
    format!("{topic}-{reader}")
}

/// The work of each member of a group.
pub(super) fn members(job: &Job, reader: u32) -> impl Iterator<Item = Work> + use<> {
    let members = job.workload.consume.consumers as usize;
    let group = Arc::new(Group {
        name: group_name(&job.topic, reader),
        reader,
        owned: Mutex::new(vec![Vec::new(); members]),
        settled: OnceLock::new(),
        positions: (0..job.workload.topic.partitions)
            .map(|_| 0.into())
            .collect(),
    });
    (0..members).map(move |place| -> Work {
        let group = Arc::clone(&group);
        Box::new(move |shared, tally| group.take_part(shared, tally, place))
    })
}

/// Lets the member send its heartbeat. Returns its partitions.
fn poll(member: &mut GroupConsumer<'_>) -> Result<Vec<u32>, PerfError> {
    member.poll(&mut |_, _, _| ())?;
    let own: Vec<_> = member.partitions().cloned().collect();
    for partition in &own {
        member.pause(partition);
    }
    Ok(own.iter().map(|one| one.index.cast_unsigned()).collect())
}

impl Group {
    fn take_part(&self, shared: &Shared, tally: &mut Tally, place: usize) -> Result<(), PerfError> {
        let mut client = shared.cluster_client()?;
        let topics = [shared.job.topic.as_str()];
        let config = ConsumerConfig::default();
        let mut member = client.group_consumer(&self.name, &topics, Start::Latest, config);
        let own = self.join(shared, &mut member, place)?;
        let parts = by_connection(&shared.job, &shared.routes, own.iter().copied());
        // The consumers take this thread's place among those that the start waits for.
        shared.preparing.fetch_add(parts.len(), SeqCst);
        shared.preparing.fetch_sub(1, SeqCst);
        thread::scope(|scope| {
            let consume = |part| {
                let positions = &self.positions;
                shared.guard(|tally| consumer::consume(shared, tally, self.reader, part, positions))
            };
            let spawn = |part| scope.spawn(move || consume(part));
            let threads: Vec<_> = parts.iter().map(Vec::as_slice).map(spawn).collect();
            let is_done =
                || shared.ends.get().is_some() && threads.iter().all(ScopedJoinHandle::is_finished);
            // The consumers must learn of a failure, or the scope would wait for them.
            tally.add(shared.guard(|tally| self.commit(shared, tally, &mut member, own, is_done)));
            for thread in threads {
                tally.add(thread.join().expect("the guard catches panics"));
            }
        });
        Ok(member.leave()?)
    }

    /// Polls until each partition has one owner, and the shares are fair. Returns the member's.
    fn join(
        &self,
        shared: &Shared,
        member: &mut GroupConsumer<'_>,
        place: usize,
    ) -> Result<&[u32], PerfError> {
        let began = Instant::now();
        let partitions = self.positions.len();
        while began.elapsed() < PATIENCE {
            shared.go_on()?;
            let own = poll(member)?;
            let mut owned = self.owned.lock().unwrap_or_else(PoisonError::into_inner);
            owned[place] = own;
            let mut all = owned.concat();
            all.sort_unstable();
            let is_fair = owned
                .iter()
                .all(|own| own.len() >= partitions / owned.len());
            if is_fair && all.into_iter().eq(0..partitions as u32) {
                self.settled.get_or_init(|| owned.clone());
            }
            if let Some(settled) = self.settled.get() {
                return Ok(&settled[place]);
            }
        }
        let why = format!("group {} did not settle within {PATIENCE:?}", self.name);
        Err(PerfError::Failed(why))
    }

    /// Commits the positions of the member's consumers until they are done.
    fn commit(
        &self,
        shared: &Shared,
        tally: &mut Tally,
        member: &mut GroupConsumer<'_>,
        own: &[u32],
        is_done: impl Fn() -> bool,
    ) -> Result<(), PerfError> {
        let position = |index: &u32| {
            let partition = TopicPartition::new(shared.job.topic.as_str(), index.cast_signed());
            let offset = self.positions[*index as usize].load(Relaxed);
            (partition, Offset(offset))
        };
        let mut committed = Instant::now();
        let mut has_rebalanced = false;
        while !is_done() {
            shared.go_on()?;
            has_rebalanced |= poll(member)? != own && shared.measures(shared.now_ns());
            if committed.elapsed() >= COMMIT_INTERVAL {
                committed = Instant::now();
                let offsets: BTreeMap<_, _> = own.iter().map(position).inserted();
                // A commit fails during a rebalance, and the next one makes up for it.
                tally.events.retries += u64::from(member.commit(&offsets).is_err());
            }
        }
        if has_rebalanced {
            let note = "a group rebalanced during the run; its consumers kept their partitions";
            tally.notes.push(note.to_owned());
        }
        Ok(())
    }
}
