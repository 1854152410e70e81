//! Compares random histories of a simulated lane with a reference.
//!
//! Some partitions keep all records until they are deleted. Others are compacted by key, with
//! transactions. The rest are replicas. Appends, look-ups, new log starts, retention, deletions and
//! cleanings happen in random order, with merges in between. Each life of the lane ends with a kill
//! or a power failure at any moment, sometimes after disk errors.
//!
//! `STREAMBUS_HISTORIES=2000` runs that many seeds, and `STREAMBUS_HISTORY=17` only this one.

mod indexes;
mod reference;

use std::time::Duration;

use streambus_proto::records::Codec;
use streambus_shards::sim::{self, Kill, RandomStream, Simulation, World};
use streambus_shards::sleep;

use self::indexes::IndexFaults;
use self::reference::{KeyedRecord, Reference, State, marker_event, records_event};
use super::power::one_fault;
use super::*;
use crate::LaneStats;
use crate::clean::CleanPolicy;
use crate::lane::producers::ProducerReplay;
use crate::observer::Snapshot;

const DIR: &str = "/data/lane";
const LIVES: u64 = 5;
/// The number of seeds in a normal test run.
const SEEDS: u64 = 100;
/// Partitions below this are not compacted, those below [`REPLICAS`] are.
const PLAIN: i32 = 3;
/// Partitions from this on are replicas: their logs have gaps, and are truncated.
const REPLICAS: i32 = 6;
const PARTITIONS: u64 = 8;

type References = Rc<RefCell<BTreeMap<PartitionKey, Reference>>>;

/// Remembers the durable ends that the lane has reported, across restarts.
struct Promises(References);

impl LaneObserver for Promises {
    fn durable(&self, moved: &[(PartitionKey, LogEnds)]) {
        let mut references = self.0.borrow_mut();
        for (key, ends) in moved {
            let end = ends.durable_end;
            let known = references.get_mut(key).expect("it was appended to");
            if !known.drop_asked && known.cut_asked.is_none() {
                assert!(known.promised_end < end.0 && end.0 <= known.end);
                known.promised_end = end.0;
            }
        }
    }

    fn snapshot(&self, key: PartitionKey) -> Snapshot {
        let mut references = self.0.borrow_mut();
        let known = references.get_mut(&key).expect("it was appended to");
        let since = std::mem::replace(&mut known.handed_over, known.end);
        let mut aborted = known.aborted();
        aborted.retain(|one| one.last_offset.0 >= since);
        let mut bytes = known.fingerprint(known.end).to_le_bytes().into_iter();
        Snapshot {
            producers: crate::ProducerBytes::in_steps(move |out| {
                out.extend(bytes.next());
                bytes.len() > 0
            }),
            aborted,
        }
    }

    fn failed(&self, _: &StorageError) {}
}

/// Counts what happened in the histories of a seed.
#[derive(Debug, Clone, Copy, Default)]
struct HistoryCounts {
    merges: u64,
    index_merges: u64,
    index_splits: u64,
    adopted_bytes: u64,
    cleanings: u64,
    cleaned_away_bytes: u64,
    lookups: u64,
    tables_read: u64,
}

impl HistoryCounts {
    fn add(&mut self, stats: &LaneStats) {
        self.merges += stats.merges;
        self.index_merges += stats.index_merges;
        self.index_splits += stats.index_splits;
        self.adopted_bytes += stats.adopted_bytes;
        self.cleanings += stats.cleanings;
        self.cleaned_away_bytes += stats.cleaned_away_bytes;
        self.lookups += stats.key_lookups;
        self.tables_read += stats.key_tables_read;
    }
}

/// The lane between two restarts.
struct Life {
    world: World,
    lane: Rc<Lane>,
    references: References,
    now_ms: i64,
}

impl Life {
    fn below(&self, end: u64) -> u64 {
        self.world.below(RandomStream::Workload, end)
    }

    fn below_i64(&self, end: i64) -> i64 {
        i64::try_from(self.below(u64::try_from(end.max(0)).unwrap() + 1)).unwrap()
    }

    /// Runs random operations until the host dies.
    async fn live(mut self, stats: Rc<RefCell<LaneStats>>, pause_us_max: u64) {
        let asked = |(key, known): (&PartitionKey, &Reference)| known.drop_asked.then_some(*key);
        let again: Vec<_> = self.references.borrow().iter().filter_map(asked).collect();
        for key in again {
            self.drop(key).await;
        }
        loop {
            let key = key(i32::try_from(self.below(PARTITIONS)).unwrap());
            let is_there = self.lane.ends(key).is_some();
            match self.below(60) {
                _ if key.index >= REPLICAS => self.follow(key).await,
                0 if is_there => self.move_start(key).await,
                1 if is_there => self.retain(key),
                2 if is_there && self.below(3) == 0 => self.drop(key).await,
                3..10 if key.index >= PLAIN => self.clean(key),
                10..14 if is_there && key.index >= PLAIN => self.look_up(key).await,
                _ => self.append(key).await,
            }
            self.now_ms += 50;
            *stats.borrow_mut() = self.lane.stats();
            sleep(Duration::from_micros(self.below(pause_us_max))).await;
        }
    }

    async fn append(&self, key: PartitionKey) {
        let base = self.lane.ends(key).unwrap_or_default().end;
        let open = self.open(key);
        let producer = self.below(3) as i64;
        let event = if key.index >= PLAIN && open.contains(&producer) && self.below(2) == 0 {
            marker_event(producer, self.below(3) > 0, self.now_ms, base)
        } else {
            let transaction = key.index >= PLAIN && self.below(6) == 0;
            let producer = transaction.then_some(producer);
            let records = (0..=self.below(6)).map(|_| self.record()).collect();
            let codec = Codec::ALL[self.below(5) as usize];
            records_event(codec, producer, self.now_ms, records, base)
        };
        let batch = BatchView::whole(event.bytes()).unwrap();
        match self.lane.append(key, LeaderEpoch(0), &batch) {
            Ok(ends) => {
                let mut references = self.references.borrow_mut();
                let known = references.entry(key).or_default();
                assert_eq!(known.end, base.0);
                known.push(event);
                assert_eq!(known.end, ends.end.0);
            }
            Err(AppendError::Full) => self.lane.writable().await,
            // The broker halts here.
            Err(_) => std::future::pending().await,
        }
    }

    /// Acts as a replica: appends a leader's batches, and truncates the log.
    async fn follow(&self, key: PartitionKey) {
        let is_there = self.lane.ends(key).is_some();
        match self.below(25) {
            0 if is_there => self.truncate(key).await,
            1 if self.below(4) == 0 => self.reset(key).await,
            2 if is_there => self.move_start(key).await,
            3 if is_there => self.retain(key),
            4 if is_there && self.below(8) == 0 => self.drop(key).await,
            5 if is_there => self.read(key).await,
            _ => self.append_replica(key).await,
        }
    }

    /// Compares the durable batches with the reference.
    async fn read(&self, key: PartitionKey) {
        let ends = self.lane.ends(key).expect("it is there");
        let mut known = self.references.borrow()[&key].clone();
        known.cut(ends.durable_end.0);
        let mut from = ends.start;
        let mut bytes = Vec::new();
        while from < ends.durable_end {
            let read = match self.lane.read(key, from, 20_000, ends.durable_end) {
                Ok(ReadPlan::Cold(cold)) => cold.read().await,
                Ok(ReadPlan::Ready(batches)) => Ok(batches),
                Err(error) => Err(error),
            };
            let read = match read {
                Ok(read) => read,
                // A disk that goes wrong ends the life soon.
                Err(StorageError::Disk { .. }) => return,
                Err(error) => panic!("{key} from {from}: {error}"),
            };
            if read.bytes == 0 {
                break;
            }
            from = read.next_offset;
            bytes.extend(read.bufs.iter().flat_map(|buf| buf.to_vec()));
        }
        let batches = streambus_proto::records::Batches::new(&bytes).map(Result::unwrap);
        let found = batches.map(|batch| (batch.base_offset(), batch.as_bytes().to_vec()));
        known.check_bytes(ends.start.0, &found.collect::<Vec<_>>());
    }

    async fn append_replica(&self, key: PartitionKey) {
        let (end, epoch, open) = {
            let references = self.references.borrow();
            let known = references.get(&key);
            known.map_or_else(Default::default, |known| {
                (known.end, known.leader_epoch, known.open())
            })
        };
        let gap = [0, 0, 0, 1, 7][self.below(5) as usize];
        let base = Offset(end + gap);
        let producer = self.below(3) as i64;
        let mut event = if open.contains(&producer) && self.below(2) == 0 {
            marker_event(producer, self.below(3) > 0, self.now_ms, base)
        } else {
            let records = (0..=self.below(6)).map(|_| self.record()).collect();
            let producer = (self.below(2) == 0).then_some(producer);
            records_event(Codec::None, producer, self.now_ms, records, base)
        };
        event.set_leader_epoch(LeaderEpoch(epoch));
        let batch = BatchView::whole(event.bytes()).unwrap();
        match self.lane.append_replica(key, &batch) {
            Ok(ends) => {
                let mut references = self.references.borrow_mut();
                let known = references.entry(key).or_default();
                known.push_at(base.0, event);
                assert_eq!(known.end, ends.end.0);
            }
            Err(AppendError::Full) => self.lane.writable().await,
            Err(AppendError::Failed | AppendError::NoSpace) => std::future::pending().await,
            Err(error) => panic!("{key}: {error}"),
        }
    }

    /// Truncates the log for a new leader, and continues with its epoch.
    async fn truncate(&self, key: PartitionKey) {
        let to = {
            let mut references = self.references.borrow_mut();
            let known = references.get_mut(&key).expect("it is there");
            let from = known.start_asked.max(known.end - 60);
            let to = from + self.below_i64(known.end - from);
            let end = known.batch_start(to).max(known.start_asked);
            known.cut_asked = (to < known.end).then_some((None, end));
            to
        };
        match self.lane.truncate_to(key, Offset(to)).await {
            Ok(ends) => self.confirm_cut(key, ends).await,
            Err(StorageError::Disk { .. } | StorageError::Stopped { .. }) => {
                std::future::pending::<()>().await;
            }
            Err(error) => panic!("{key} to {to}: {error}"),
        }
    }

    async fn reset(&self, key: PartitionKey) {
        let to = self.below_i64(500);
        let ask = |known: &mut Reference| known.cut_asked = Some((Some(to), to));
        ask(self.references.borrow_mut().entry(key).or_default());
        match self.lane.reset_to(key, Offset(to)).await {
            Ok(ends) => self.confirm_cut(key, ends).await,
            Err(_) => std::future::pending().await,
        }
    }

    async fn confirm_cut(&self, key: PartitionKey, ends: LogEnds) {
        let known = {
            let mut references = self.references.borrow_mut();
            let known = references.get_mut(&key).expect("it is there");
            known.confirm_cut();
            known.leader_epoch += 1;
            assert_eq!(
                (ends.start.0, ends.end.0),
                (known.start_asked, known.end),
                "{key}"
            );
            known.clone()
        };
        let mut snapshot_at = None;
        let mut tail = Vec::new();
        let replayed = self.lane.replay_producers(key, |one| match one {
            ProducerReplay::State { offset, bytes } => {
                let at = offset.0;
                snapshot_at = Some(at);
                assert_eq!(
                    bytes,
                    known.fingerprint(at).to_le_bytes(),
                    "{key} as of {at}"
                );
            }
            ProducerReplay::Batch(batch) => tail.push(batch.header.base_offset.0),
        });
        match replayed.await {
            Ok(()) => check_tail(key, &known, snapshot_at, tail),
            // A disk that goes wrong ends the life soon.
            Err(StorageError::Disk { .. }) => {}
            Err(error) => panic!("{key}: {error}"),
        }
    }

    fn open(&self, key: PartitionKey) -> std::collections::BTreeSet<i64> {
        let references = self.references.borrow();
        references.get(&key).map_or_default(Reference::open)
    }

    /// Some keys are used often, so that most records are soon replaced.
    fn record(&self) -> KeyedRecord {
        let range = 1 + self.below(60);
        let key = format!("key-{}", self.below(range)).into_bytes();
        let size = if self.below(30) == 0 { 12_000 } else { 900 };
        let mut value = vec![0; usize::try_from(self.below(size)).unwrap()];
        for byte in value.iter_mut().step_by(1 + self.below(40) as usize) {
            *byte = self.below(256) as u8;
        }
        (key, (self.below(8) > 0).then_some(value))
    }

    async fn move_start(&self, key: PartitionKey) {
        let to = {
            let mut references = self.references.borrow_mut();
            let known = references.get_mut(&key).expect("it is there");
            let to = if self.below(5) == 0 {
                known.promised_end
            } else {
                known.start_asked + self.below_i64((known.promised_end - known.start_asked) / 2)
            };
            known.start_asked = to;
            to
        };
        if self.lane.set_log_start(key, Offset(to)).await.is_ok() {
            let mut references = self.references.borrow_mut();
            references
                .get_mut(&key)
                .expect("it is there")
                .start_promised = to;
        }
    }

    fn retain(&self, key: PartitionKey) {
        let bytes = 20_000 + self.below(200_000);
        let retained = self.lane.enforce_retention(key, None, Some(bytes), ALL, 0);
        if let Some(start) = retained {
            let mut references = self.references.borrow_mut();
            let known = references.get_mut(&key).expect("it is there");
            assert!((known.start_asked..=known.promised_end).contains(&start.0));
            known.start_asked = start.0;
        }
    }

    async fn drop(&self, key: PartitionKey) {
        let ask = |known: &mut Reference| known.drop_asked = true;
        self.references.borrow_mut().entry(key).and_modify(ask);
        if self.lane.drop_partition(key).await.is_ok() {
            self.references.borrow_mut().remove(&key);
        }
    }

    fn clean(&self, key: PartitionKey) {
        let references = self.references.borrow();
        let Some(known) = references.get(&key) else {
            return;
        };
        let policy = CleanPolicy {
            min_compaction_lag_ms: [0, 0, 500][self.below(3) as usize],
            max_compaction_lag_ms: [i64::MAX, i64::MAX, 1_000][self.below(3) as usize],
            min_cleanable_dirty_ppm: [0, 100_000, 300_000][self.below(3) as usize],
            delete_retention_ms: [0, 500, i64::MAX / 2][self.below(3) as usize],
            removable_tombstones_end: Offset(i64::MAX),
        };
        let decided = Offset(known.last_stable());
        self.lane.clean(key, policy, decided, self.now_ms);
    }

    /// Looks up a key like a reader, who ignores uncommitted records.
    async fn look_up(&self, key: PartitionKey) {
        let name = format!("key-{}", self.below(64)).into_bytes();
        let mut upto = self.lane.ends(key).expect("it is there").durable_end;
        let bound = upto.0;
        loop {
            let hit = match self.lane.latest_by_key(key, &name, upto).await {
                Ok(hit) => hit,
                // A disk that goes wrong ends the life soon.
                Err(StorageError::Disk { .. }) => return,
                Err(error) => panic!("{name:?} of {key}: {error}"),
            };
            let references = self.references.borrow();
            let known = &references[&key];
            let records = known.records();
            let start = known.start_asked;
            if let Some(hit) = &hit {
                let (record, state, _) = records[&hit.offset.0];
                assert_eq!((&record.0, &record.1), (&name, &hit.value));
                if state != State::Committed {
                    upto = hit.offset;
                    continue;
                }
            }
            let newest = Reference::newest(&records, start..bound)
                .get(name.as_slice())
                .copied();
            let offset = hit.map(|hit| hit.offset.0);
            let gone =
                offset.is_none() && newest.is_some_and(|newest| records[&newest].0.1.is_none());
            assert!(
                gone || offset == newest,
                "{name:?} of {key}: {offset:?}, not {newest:?}"
            );
            return;
        }
    }
}

/// Checks the first offsets of the batches that restore the producers. A snapshot needs all later
/// batches, also those before the log start.
fn check_tail(key: PartitionKey, known: &Reference, snapshot_at: Option<i64>, mut tail: Vec<i64>) {
    let start = known.start_asked;
    let from = snapshot_at.unwrap_or(start);
    let expected = known.produced_from(from);
    // The WAL may have more batches before the log start.
    tail.retain(|base| *base >= start || expected.contains(base));
    assert_eq!(tail, expected, "{key} from {from}");
}

/// Checks the notes of a partition, whose batches are `found`.
async fn check_notes(
    lane: &Lane,
    recovered: &RecoveredPartition,
    known: &mut Reference,
    found: &[(Offset, Vec<u8>)],
) {
    let key = recovered.key;
    let state = recovered.producers.as_ref();
    let at = state.map_or(0, |(at, _)| at.0);
    let fingerprint = known.fingerprint(at).to_le_bytes();
    assert!(
        state.is_none_or(|(_, bytes)| *bytes == fingerprint),
        "{key} as of {at}"
    );
    let start = recovered.ends.start;
    let tail = recovered.tail.iter();
    let tail = tail.map(|batch| batch.header.base_offset.0).collect();
    check_tail(key, known, state.map(|(at, _)| at.0), tail);
    known.handed_over = recovered.flushed_end.0;
    let handed_over = |one: &&AbortedTransaction| one.last_offset < recovered.flushed_end;
    let expected: Vec<_> = known
        .aborted()
        .iter()
        .filter(handed_over)
        .copied()
        .collect();
    for (from, to) in [(start, recovered.ends.end), (start, Offset(start.0 + 40))] {
        let aborted = lane.aborted_between(key, from, to).await.unwrap();
        for one in &expected {
            let marker_is_there = found.iter().any(|(base, _)| *base == one.last_offset);
            let inside = one.last_offset >= from && one.first_offset < to;
            let reported = aborted.contains(one);
            assert!(
                reported || !inside || !marker_is_there,
                "{key} forgot {one:?}"
            );
            assert!(
                inside || !reported,
                "{key} returned {one:?} between {from} and {to}"
            );
        }
        assert!(
            aborted.iter().all(|one| expected.contains(one)),
            "{aborted:?}"
        );
    }
}

/// Checks the recovered partitions, and removes lost batches from the references.
async fn check(lane: &Rc<Lane>, references: &References, recovery: &Recovery) {
    let keys: Vec<PartitionKey> = references.borrow().keys().copied().collect();
    for key in keys {
        let there = lane.ends(key).map(|ends| (ends.end, ends.start));
        let found = match there {
            Some((_, start)) => read_all(lane, key, start, 20_000).await,
            None => Vec::new(),
        };
        let cleaned_end = lane.cleaned_end(key).unwrap_or_default().0;
        let mut known = references
            .borrow_mut()
            .remove(&key)
            .expect("one of its keys");
        // A part of the partition may remain. The next life deletes it again.
        if known.drop_asked {
            references.borrow_mut().insert(key, known);
            continue;
        }
        let (end, start) = there.map_or((0, 0), |(end, start)| (end.0, start.0));
        // The last requested truncation may be durable.
        let came_through = known.cut_asked.is_some_and(|(begins, ends)| {
            ends == end && begins.is_none_or(|begins| begins == start)
        });
        if came_through {
            known.confirm_cut();
        }
        known.cut_asked = None;
        known.leader_epoch += 1;
        let promised = known.promised_end;
        assert!(
            (promised..=known.end).contains(&end),
            "{key} ends at {end}, promised {promised}"
        );
        let starts = known.start_promised..=known.start_asked;
        assert!(
            starts.contains(&start),
            "{key} starts at {start}, not in {starts:?}"
        );
        known.cut(end);
        if (PLAIN..REPLICAS).contains(&key.index) {
            known.check_compacted(start, cleaned_end, &found);
        } else {
            known.check_bytes(start, &found);
        }
        known.promised_end = end;
        (known.start_promised, known.start_asked) = (start, start);
        known.handed_over = 0;
        let mut recovered = recovery.partitions.iter();
        if let Some(recovered) = recovered.find(|recovered| recovered.key == key) {
            check_notes(lane, recovered, &mut known, &found).await;
        }
        references.borrow_mut().insert(key, known);
    }
}

/// A busy writer leaves the keeper time only for flushes. So the `calm` lives have a slow one.
/// With `index_faults`, the lane adopts its files, and its merged indexes suffer between lives.
async fn lives(
    world: World,
    met: Rc<RefCell<HistoryCounts>>,
    calm: &'static [u64],
    index_faults: Option<Rc<IndexFaults>>,
) {
    let host = world.add_host([10, 0, 0, 1].into());
    let disk = world.disk(host);
    disk.create_dir_all("/data");
    let references = References::default();
    let config = LaneConfig {
        // So few that surveys become full, also within a transaction.
        clean_keys_max: 4 + usize::try_from(world.below(RandomStream::Workload, 60)).unwrap(),
        ..keeping(world.below(RandomStream::Workload, 3))
    };
    let mut config = super::drawn(&world, config);
    if index_faults.is_some() {
        config = indexes::indexing(config);
    }
    for life in 0..=LIVES {
        world.boot(host);
        let stats = Rc::new(RefCell::new(LaneStats::default()));
        let of_life = world.clone();
        let known = Rc::clone(&references);
        let of_lane = Rc::clone(&stats);
        let config = config.clone();
        let pause_us_max = if calm.contains(&life) { 4_000 } else { 400 };
        let faults = index_faults.clone();
        let opened = world.spawn_on(host, async move {
            if let Some(faults) = faults {
                faults.strike(&of_life).await;
            }
            let opened = Lane::open(Path::new(DIR), config).await;
            let (lane, recovery) = opened.unwrap_or_else(|error| panic!("life {life}: {error}"));
            assert!(recovery.quarantined.is_empty(), "life {life}: {recovery:?}");
            check(&lane, &known, &recovery).await;
            lane.start(Rc::new(Promises(Rc::clone(&known))));
            super::keep_tending(&lane);
            let life = Life {
                world: of_life,
                lane,
                references: known,
                now_ms: 1_000 + i64::try_from(life).unwrap() * 100_000,
            };
            streambus_shards::spawn(life.live(of_lane, pause_us_max)).detach();
        });
        opened.await;
        let us = world.below(RandomStream::Faults, 230_000);
        sleep(Duration::from_micros(us)).await;
        if world.below(RandomStream::Faults, 4) == 0 {
            one_fault(&world, host);
            sleep(Duration::from_millis(world.below(RandomStream::Faults, 60))).await;
        }
        met.borrow_mut().add(&stats.borrow());
        let power = world.below(RandomStream::Faults, 2) == 0;
        world.kill(host, if power { Kill::Power } else { Kill::Process });
        disk.heal();
        disk.set_capacity("/data", None);
    }
}

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok()?.parse().ok()
}

/// The seeds that the environment asks for, or the first `usual` ones.
fn seeds(usual: u64) -> std::ops::Range<u64> {
    match number("STREAMBUS_HISTORY") {
        Some(seed) => seed..seed + 1,
        None => 0..number("STREAMBUS_HISTORIES").unwrap_or(usual),
    }
}

#[test]
fn random_histories_match_the_reference() {
    // Proves flushes, merges, rewrites, cleaning, filters, look-ups, retention and recovery
    // together, after any crash: partitions without compaction return exactly the appended batches,
    // and compacted ones return the newest committed record of each key.
    let met = Rc::new(RefCell::new(HistoryCounts::default()));
    let seeds = seeds(SEEDS);
    let count = seeds.end - seeds.start;
    let begun = seeds.start;
    for seed in seeds {
        let of_seed = Rc::clone(&met);
        let report = sim::run(Simulation::new(seed), move |world| {
            lives(world, of_seed, &[1, 3], None)
        });
        if let Err(failure) = report.result {
            panic!("seed {seed}: {failure}\n{:#?}", report.notes);
        }
    }
    let met = *met.borrow();
    println!("seeds {begun} and {count} up: {met:?}");
    if count >= SEEDS {
        assert!(
            met.merges > count / 2 && met.cleanings > count / 2,
            "{met:?}"
        );
        assert!(met.cleaned_away_bytes > count * 5_000, "{met:?}");
        assert!(met.adopted_bytes > count * 100_000, "{met:?}");
        assert!(
            met.lookups > count * 20 && met.tables_read > count,
            "{met:?}"
        );
    }
}

/// Planted bugs in storage, each with the number of seeds within which it must be found, and
/// the seed that found it last. That one is tried first: update it when the test gets slow.
const PLANTED: [(&str, u64, u64); 6] = [
    ("adopt-before-sync", 100, 4),
    ("forget-the-adopted-name", 100, 6),
    ("no-directory-sync", 400, 14),
    ("truncate-before-durable", 100, 2),
    ("clip-too-late", 400, 6),
    ("keep-a-younger-snapshot", 100, 0),
];

#[test]
#[ignore = "slow"]
fn planted_bugs_are_caught() {
    // Proves that these histories find planted bugs: a log file without a durable name, truncated
    // records that come back after a power failure, a table that returns one truncated record, and
    // a state of producers that is newer than its log.
    for (bug, within, last) in PLANTED {
        streambus_planted::plant(Some(bug));
        let fails = |seed: &u64| {
            let run = sim::run(Simulation::new(*seed), |world| {
                lives(world, Rc::default(), &[], None)
            });
            run.result.is_err()
        };
        let mut seeds: Vec<u64> = (0..within).collect();
        seeds.sort_by_key(|seed| *seed != last);
        let caught = seeds.into_iter().find(fails);
        streambus_planted::plant(None);
        println!("{bug}: {caught:?}");
        assert!(caught.is_some(), "{bug} is not seen in {within} seeds");
    }
}
