//! Tests a lane on a real disk: acknowledged batches are never lost.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;

use streambus_proto::ids::{LeaderEpoch, Offset, TopicId};
use streambus_proto::partition::LogEnds;
use streambus_proto::records::{AbortedTransaction, BatchHeader, BatchView};
use streambus_shards::sim::World;
use streambus_shards::{Buf, run_alone, yield_now};

use super::*;
use crate::config::LaneConfig;
use crate::names;
use crate::observer::Snapshot;
use crate::samples::{batch, produced};

mod adopting;
mod ages;
mod buffering;
mod caching;
mod cleaning;
mod costs;
mod cutting;
mod deleting;
mod dropping;
mod erasing;
mod histories;
mod indexes;
mod keeping;
mod latest;
mod lookup;
mod mending;
mod merging;
mod model;
mod notes;
mod power;
mod reclaiming;
mod scrubbing;
mod slow_commits;
mod space;
mod times;
mod waiting;

/// An owner that remembers the calls of the lane.
#[derive(Default)]
pub(super) struct Owner {
    pub(super) durable: RefCell<BTreeMap<PartitionKey, Offset>>,
    pub(super) failed: RefCell<Vec<String>>,
    /// Whether a log end may go back.
    pub(super) truncates: Cell<bool>,
    pub(super) producers: RefCell<BTreeMap<PartitionKey, Vec<u8>>>,
    pub(super) aborted: RefCell<BTreeMap<PartitionKey, Vec<AbortedTransaction>>>,
    /// The first offsets of the last batches of its producers.
    pub(super) last_batches: RefCell<Vec<Offset>>,
    pub(super) last_commit: Cell<Option<crate::CommitMeasurement>>,
}

impl LaneObserver for Owner {
    fn durable(&self, moved: &[(PartitionKey, LogEnds)]) {
        for (key, ends) in moved {
            let end = ends.durable_end;
            let before = self.durable.borrow_mut().insert(*key, end);
            assert!(
                before.is_none_or(|before| before <= end || self.truncates.get()),
                "durable goes back"
            );
        }
    }

    fn snapshot(&self, key: PartitionKey) -> Snapshot {
        let mut aborted = self.aborted.borrow_mut();
        Snapshot {
            producers: self
                .producers
                .borrow()
                .get(&key)
                .cloned()
                .unwrap_or_default()
                .into(),
            aborted: aborted.remove(&key).unwrap_or_default(),
        }
    }

    fn is_recent_of_producer(&self, _: PartitionKey, batch: &BatchHeader) -> bool {
        self.last_batches.borrow().contains(&batch.base_offset)
    }

    fn measured(&self, commit: crate::CommitMeasurement) {
        self.last_commit.set(Some(commit));
    }

    fn failed(&self, error: &StorageError) {
        self.failed.borrow_mut().push(error.to_string());
    }
}

/// An `upto` for retention that allows deleting everything.
pub(super) const ALL: Offset = Offset(i64::MAX);

pub(super) fn key(index: i32) -> PartitionKey {
    PartitionKey {
        topic: TopicId([3; 16]),
        index,
    }
}

/// Settings that are so small that a few hundred appends fill WAL files, flush memtables and
/// rewrite tables.
pub(super) fn small() -> LaneConfig {
    LaneConfig {
        wal_file_bytes: 128 << 10,
        wal_files_max: 6,
        wal_files_spare_max: 1,
        memtable_bytes: 64 << 10,
        memtables_frozen_max: 2,
        block_bytes: 4 << 10,
        index_stride_bytes: 2 << 10,
        read_stride_bytes: 6 << 10,
        hot_table_bytes: 24 << 10,
        merge_fan_in: 3,
        merge_table_bytes_max: 150 << 10,
        gathered_table_bytes: 100 << 10,
        merge_budget_percent: 300,
        unmerged_index_bytes: 0,
        commit_bytes_max: 32 << 10,
        cache_bytes: 64 << 10,
        table_files_max: 2,
        ..LaneConfig::default()
    }
}

/// The same settings. Two of three seeds also keep some flushed memtables in memory.
pub(super) fn keeping(seed: u64) -> LaneConfig {
    let memtables = [0, 2, 5][usize::try_from(seed % 3).unwrap()];
    LaneConfig {
        memtables_kept_bytes: memtables * small().memtable_bytes,
        ..small()
    }
}

/// Half of the simulated histories have the formats of cluster version 3, and some have sweeps.
pub(super) fn drawn(world: &World, config: LaneConfig) -> LaneConfig {
    let draw = |end| world.below(streambus_shards::sim::RandomStream::Workload, end);
    let erase_deadline = std::time::Duration::from_millis([60, 1 << 30, 1 << 30][draw(3) as usize]);
    let config = LaneConfig {
        erase_deadline,
        delete_piece_bytes: [8 << 10, 1 << 20][draw(2) as usize],
        adoption: None,
        ..config
    };
    if draw(2) == 0 {
        crate::samples::adopting(config)
    } else {
        config
    }
}

/// Tends a simulated lane until its host dies.
pub(super) fn keep_tending(lane: &Rc<Lane>) {
    let lane = Rc::clone(lane);
    let may_write_once = lane.state.borrow().config.adoption.is_some();
    // The id is random, so each history has one of these.
    let dead_percent_max = [None, Some(50), Some(4)][(lane.id() % 3) as usize];
    let may_merge_indexes = !(lane.id() / 3).is_multiple_of(4);
    let tending = async move {
        loop {
            streambus_shards::sleep(std::time::Duration::from_millis(5)).await;
            lane.tend(LaneConditions {
                may_write_once,
                may_merge_indexes,
                dead_percent_max,
                ..LaneConditions::default()
            });
        }
    };
    streambus_shards::spawn(tending).detach();
}

pub(super) async fn started(dir: &Path, config: LaneConfig) -> (Rc<Lane>, Rc<Owner>, Recovery) {
    let (lane, recovery) = Lane::open(dir, config).await.expect("the lane opens");
    let owner = Rc::new(Owner::default());
    lane.start(Rc::clone(&owner) as Rc<dyn LaneObserver>);
    (lane, owner, recovery)
}

/// Appends a batch, and waits for room if necessary. Returns the log end.
pub(super) async fn append(lane: &Lane, key: PartitionKey, bytes: &[u8]) -> Offset {
    loop {
        match lane.append(key, LeaderEpoch(0), &BatchView::whole(bytes).unwrap()) {
            Ok(ends) => return ends.end,
            Err(AppendError::Full) => lane.writable().await,
            Err(error) => panic!("append: {error}"),
        }
    }
}

pub(super) async fn durable(lane: &Lane, key: PartitionKey, end: Offset) {
    while lane.ends(key).unwrap().durable_end < end {
        lane.durable_wake.notified().await;
    }
}

/// Whether the lane has nothing to write, flush, merge or clean. The active memtable stays in
/// memory.
pub(super) fn is_settled(lane: &Lane) -> bool {
    lane.wal_wake.is_awaited() && lane.keeper_wake.is_awaited() && lane.delete_wake.is_awaited()
}

impl Lane {
    /// [`is_settled`], for the tests of other modules.
    pub(crate) fn is_settled(&self) -> bool {
        is_settled(self)
    }
}

/// Waits until the lane [`is_settled`].
pub(super) async fn settled(lane: &Lane) {
    while !is_settled(lane) {
        assert!(!lane.has_stopped(), "the lane stopped");
        yield_now().await;
    }
}

pub(super) async fn read(lane: &Rc<Lane>, key: PartitionKey, from: Offset, max: usize) -> Batches {
    let upto = lane.ends(key).unwrap().durable_end;
    match lane.read(key, from, max, upto).unwrap() {
        ReadPlan::Ready(batches) => batches,
        ReadPlan::Cold(cold) => cold.read().await.unwrap(),
    }
}

/// All batches of a partition from `from` on, with their bytes.
pub(super) async fn read_all(
    lane: &Rc<Lane>,
    key: PartitionKey,
    mut from: Offset,
    max: usize,
) -> Vec<(Offset, Vec<u8>)> {
    let mut found = Vec::new();
    loop {
        let batches = read(lane, key, from, max).await;
        if batches.bytes == 0 {
            return found;
        }
        let joined: Vec<u8> = batches.bufs.iter().flat_map(|buf| buf.to_vec()).collect();
        assert_eq!(joined.len(), batches.bytes);
        let mut rest = joined.as_slice();
        while !rest.is_empty() {
            let info = BatchHeader::read(rest).unwrap();
            let (one, later) = rest.split_at(info.size_bytes);
            found.push((info.base_offset, one.to_vec()));
            rest = later;
        }
        from = batches.next_offset;
    }
}

#[test]
fn what_was_appended_is_there_after_a_restart() {
    // Proves that a batch can be read after its commit and after a restart, from memory.
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let (lane, owner, recovery) = started(dir.path(), small()).await;
        assert!(recovery.partitions.is_empty());
        for nth in 0..10 {
            append(&lane, key(nth % 2), &produced(3, 100, b"hello")).await;
        }
        durable(&lane, key(0), Offset(15)).await;
        durable(&lane, key(1), Offset(15)).await;
        assert_eq!(owner.durable.borrow().get(&key(1)), Some(&Offset(15)));
        let before = read_all(&lane, key(1), Offset(0), 1000).await;
        assert_eq!(before.len(), 5);
        lane.close().await.unwrap();
        let refused = batch(1, 100, b"refused");
        assert_eq!(
            lane.append(key(0), LeaderEpoch(0), &BatchView::whole(&refused).unwrap()),
            Err(AppendError::Failed)
        );
        let (lane, _, recovery) = started(dir.path(), small()).await;
        assert_eq!(recovery.cut_bytes, 0);
        assert_eq!(recovery.partitions.len(), 2);
        assert_eq!(recovery.partitions[1].tail.len(), 5);
        assert_eq!(recovery.partitions[1].ends.end, Offset(15));
        assert_eq!(read_all(&lane, key(1), Offset(0), 1000).await, before);
        lane.close().await.unwrap();
    })
    .unwrap();
}

#[test]
fn a_manifest_knows_no_partition_that_is_not_durable() {
    // Proves that a partition is complete if a crash lost its first record and another record got
    // the sequence number.
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        // These records are never written, because the lane is not started.
        let (lane, _) = Lane::open(dir.path(), small()).await.unwrap();
        for _ in 0..10 {
            append(&lane, key(0), &batch(1, 0, b"never durable")).await;
        }
        append(&lane, key(1), &batch(1, 0, b"never durable")).await;
        let manifest = {
            let state = lane.state.borrow();
            state.manifest(state.wal.floor(), &[])
        };
        lane.write_manifest(&manifest).await.unwrap();
        drop(lane);
        for end in 1..4 {
            let (lane, _, recovery) = started(dir.path(), small()).await;
            assert_eq!(lane.ends(key(1)).unwrap_or_default().end, Offset(end - 1));
            assert_eq!(recovery.partitions.len(), usize::from(end > 1));
            append(&lane, key(1), &batch(1, 0, b"acknowledged")).await;
            durable(&lane, key(1), Offset(end)).await;
            lane.close().await.unwrap();
        }
    })
    .unwrap();
}

#[test]
fn memory_and_wal_stay_bounded_however_much_is_written() {
    // Proves that appends wait for flushes, so that memory, WAL files and recovery stay small.
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let (lane, _, _) = started(dir.path(), small()).await;
        let config = small();
        let payload = vec![7; 1500];
        for nth in 0..4000 {
            append(&lane, key(nth % 5), &batch(1, i64::from(nth), &payload)).await;
            let stats = lane.stats();
            let limit = (config.memtables_frozen_max + 2) * config.memtable_bytes + (1 << 20);
            assert!(
                stats.memtable_bytes <= limit as u64,
                "{} in memory",
                stats.memtable_bytes
            );
            let spare = config.wal_files_spare_max as u64;
            assert!(
                stats.wal_files <= config.wal_files_max + spare,
                "{} files",
                stats.wal_files
            );
        }
        for index in 0..5 {
            durable(&lane, key(index), Offset(800)).await;
            let all = read_all(&lane, key(index), Offset(0), 10_000).await;
            let offsets: Vec<i64> = all.iter().map(|(offset, _)| offset.0).collect();
            assert_eq!(offsets, (0..800).collect::<Vec<_>>());
        }
        let stats = lane.stats();
        assert!(stats.flushes > 50, "{stats:?}");
        lane.close().await.unwrap();
        let (lane, _, recovery) = started(dir.path(), small()).await;
        assert!(recovery.tables > 50);
        assert_eq!(recovery.partitions.len(), 5);
        assert!(
            recovery.replayed_bytes < 600 << 10,
            "{}",
            recovery.replayed_bytes
        );
        for index in 0..5 {
            let all = read_all(&lane, key(index), Offset(0), 100_000).await;
            assert_eq!(all.len(), 800);
        }
        lane.close().await.unwrap();
    })
    .unwrap();
}

#[test]
fn dropped_partitions_give_their_space_back() {
    // Proves that deletion frees disk space, also in tables with other partitions.
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let (lane, _, _) = started(dir.path(), small()).await;
        let payload = vec![1; 2_000];
        for nth in 0..1200 {
            append(&lane, key(nth % 6), &batch(1, 5, &payload)).await;
        }
        durable(&lane, key(5), Offset(200)).await;
        let kept = read_all(&lane, key(0), Offset(0), 50_000).await;
        let before = lane.stats().table_bytes;
        assert!(before > 1_500_000, "{before} bytes in tables");
        for index in 1..6 {
            lane.drop_partition(key(index)).await.unwrap();
        }
        assert_eq!(lane.partitions(), vec![key(0)]);
        // One partition with 200 batches remains. A quarter of a table may be unneeded, and a
        // memtable that was frozen before the drop may still be flushed.
        let target = 200 * 2_100 * 4 / 3 + 200_000;
        while lane.stats().table_bytes > target {
            streambus_shards::yield_now().await;
        }
        assert_eq!(read_all(&lane, key(0), Offset(0), 50_000).await, kept);
        lane.close().await.unwrap();
        let (lane, _, recovery) = started(dir.path(), small()).await;
        assert_eq!(recovery.partitions.len(), 1);
        assert_eq!(read_all(&lane, key(0), Offset(0), 50_000).await, kept);
        lane.close().await.unwrap();
    })
    .unwrap();
}

#[test]
fn timestamps_epochs_and_producers_survive() {
    // Proves the look-ups by time and epoch, in memory and in tables, and that recovery returns the
    // owner's state of producers and the batches after it.
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let (lane, owner, _) = started(dir.path(), small()).await;
        owner
            .producers
            .borrow_mut()
            .insert(key(0), b"producers".to_vec());
        let payload = vec![1; 1_000];
        for nth in 0..200 {
            let epoch = LeaderEpoch(i32::try_from(nth / 50).unwrap());
            let one = produced(1, 10_000 + nth * 10, &payload);
            let one = BatchView::whole(&one).unwrap();
            while lane.append(key(0), epoch, &one).is_err() {
                lane.writable().await;
            }
        }
        durable(&lane, key(0), Offset(200)).await;
        while lane.stats().flushes == 0 {
            streambus_shards::yield_now().await;
        }
        let lane = {
            lane.close().await.unwrap();
            let (lane, _, recovery) = started(dir.path(), small()).await;
            let found = &recovery.partitions[0];
            let (at, producers) = found.producers.clone().unwrap();
            assert_eq!(producers, b"producers");
            assert!(at > Offset(0) && at <= Offset(200));
            let tail: Vec<i64> = found
                .tail
                .iter()
                .map(|batch| batch.header.base_offset.0)
                .collect();
            assert_eq!(tail, (at.0..200).collect::<Vec<_>>());
            lane
        };
        let epochs = (0..4).map(|epoch| (LeaderEpoch(epoch), Offset(i64::from(epoch) * 50)));
        assert_eq!(lane.leader_epochs(key(0)), epochs.collect::<Vec<_>>());
        for (timestamp, offset) in [
            (0, 0),
            (10_000, 0),
            (10_001, 1),
            (10_555, 56),
            (11_990, 199),
        ] {
            let hit = lane
                .batch_at_or_after(key(0), Offset(0), timestamp)
                .await
                .unwrap()
                .unwrap();
            assert_eq!(hit.base_offset, Offset(offset), "timestamp {timestamp}");
            assert_eq!(
                BatchHeader::read(&hit.batch).unwrap().base_offset,
                Offset(offset)
            );
        }
        assert!(
            lane.batch_at_or_after(key(0), Offset(0), 11_991)
                .await
                .unwrap()
                .is_none()
        );
        let old = lane
            .enforce_retention(key(0), Some(500), None, ALL, 11_800)
            .unwrap();
        assert!(old > Offset(0) && old <= Offset(130), "log start {old:?}");
        lane.close().await.unwrap();
    })
    .unwrap();
}

#[test]
fn the_manifest_knows_where_a_flushed_log_ends() {
    // Proves that the manifest has the end of a log that is only in tables. After a repair drops
    // these tables, the offsets must not be assigned again.
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let (lane, _, _) = started(dir.path(), small()).await;
        append(&lane, key(1), &batch(3, 5, b"idle since")).await;
        let payload = vec![1; 2_000];
        for _ in 0..150 {
            append(&lane, key(0), &batch(1, 5, &payload)).await;
        }
        durable(&lane, key(0), Offset(150)).await;
        lane.close().await.unwrap();
        let (lane, _, recovery) = started(dir.path(), small()).await;
        lane.close().await.unwrap();
        let [_, idle] = recovery.partitions.as_slice() else {
            panic!("{:?}", recovery.partitions);
        };
        assert_eq!((idle.key, idle.tail.len()), (key(1), 0));
        assert_eq!(idle.flushed_end, Offset(3));
    })
    .unwrap();
}

#[test]
fn retention_tells_of_no_log_start_but_its_own() {
    // Proves that retention only returns a log start that it moved itself. A log start that a
    // client requested may not be durable yet.
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let (lane, _, _) = started(dir.path(), small()).await;
        for _ in 0..10 {
            append(&lane, key(0), &batch(1, 5, b"record")).await;
        }
        durable(&lane, key(0), Offset(10)).await;
        let asking = Rc::clone(&lane);
        let asked = streambus_shards::spawn(async move {
            asking.set_log_start(key(0), Offset(4)).await.unwrap();
        });
        while lane.ends(key(0)).map(|ends| ends.start) == Some(Offset(0)) {
            streambus_shards::yield_now().await;
        }
        let retained = lane.enforce_retention(key(0), Some(1_000), None, ALL, 10);
        assert_eq!(retained, None);
        asked.await;
        let retained = lane.enforce_retention(key(0), Some(1_000), None, Offset(7), 2_000);
        assert_eq!(retained, Some(Offset(7)), "not behind the bound");
        let retained = lane.enforce_retention(key(0), Some(1_000), None, ALL, 2_000);
        assert_eq!(retained, Some(Offset(10)));
        lane.close().await.unwrap();
    })
    .unwrap();
}

/// A closed lane with a partition in tables and in the WAL.
async fn closed_lane(at: &Path) {
    let (lane, _, _) = started(at, small()).await;
    let payload = vec![1; 2_000];
    for _ in 0..150 {
        append(&lane, key(0), &batch(1, 5, &payload)).await;
    }
    durable(&lane, key(0), Offset(150)).await;
    lane.close().await.unwrap();
}

fn file_of(at: &Path, kind: &str) -> Option<std::path::PathBuf> {
    let names = std::fs::read_dir(at)
        .unwrap()
        .map(|entry| entry.unwrap().file_name());
    let mut names = names.map(|name| name.into_string().unwrap());
    names
        .find(|name| name.starts_with(kind))
        .map(|name| at.join(name))
}

#[test]
fn a_lane_opens_after_its_first_manifest_was_interrupted() {
    let dir = tempfile::tempdir().unwrap();
    let at = dir.path().to_owned();
    std::fs::write(at.join(names::MANIFEST_NEW), b"half").unwrap();
    run_alone(async move {
        let (lane, _, _) = started(&at, small()).await;
        lane.close().await.unwrap();
    })
    .unwrap();
}

#[test]
fn unknown_files_are_set_aside() {
    // Proves that unknown files are moved to quarantine/, and that only incomplete files of the
    // lane are deleted.
    let dir = tempfile::tempdir().unwrap();
    let at = dir.path();
    run_alone(async {
        closed_lane(at).await;
        std::fs::write(at.join("notes.txt"), b"mine").unwrap();
        std::fs::write(at.join("table-00000000000fffff.tbl"), b"whose?").unwrap();
        std::fs::write(at.join("table-00000000000ffffe.new"), b"unfinished").unwrap();
        let (lane, _, recovery) = started(at, small()).await;
        lane.close().await.unwrap();
        assert_eq!(
            recovery.quarantined,
            ["notes.txt", "table-00000000000fffff.tbl"]
        );
        assert_eq!(
            std::fs::read(at.join("quarantine/notes.txt")).unwrap(),
            b"mine"
        );
        assert!(!at.join("table-00000000000ffffe.new").exists());
        let (lane, _, recovery) = started(at, small()).await;
        lane.close().await.unwrap();
        assert!(recovery.quarantined.is_empty());
    })
    .unwrap();
}

#[test]
fn damage_is_reported_and_changes_nothing() {
    // Proves that a lane does not open if its manifest, a table or the WAL is damaged, missing or
    // has another version.
    let dir = tempfile::tempdir().unwrap();
    let at = dir.path();
    let open = || async { Lane::open(at, small()).await.map(drop) };
    run_alone(async {
        closed_lane(at).await;
        for kind in ["MANIFEST", "table-"] {
            let path = file_of(at, kind).unwrap();
            let sound = std::fs::read(&path).unwrap();
            std::fs::remove_file(&path).unwrap();
            assert!(
                matches!(open().await, Err(StorageError::Corrupt { .. })),
                "{kind} is missing"
            );
            let mut damaged = sound.clone();
            let flip = damaged.len().saturating_sub(4090).max(30);
            damaged[flip] ^= 1;
            std::fs::write(&path, &damaged).unwrap();
            assert!(
                matches!(open().await, Err(StorageError::Corrupt { .. })),
                "{kind}"
            );
            std::fs::write(&path, &sound).unwrap();
        }
        let aside = tempfile::tempdir().unwrap();
        while let Some(path) = file_of(at, "wal-") {
            std::fs::copy(&path, aside.path().join(path.file_name().unwrap())).unwrap();
            std::fs::remove_file(&path).unwrap();
        }
        assert!(
            matches!(open().await, Err(StorageError::Corrupt { .. })),
            "the WAL is missing"
        );
        assert!(
            file_of(at, "wal-").is_none(),
            "nothing was made up in its place"
        );
        let path = at.join("MANIFEST");
        let mut newer = std::fs::read(&path).unwrap();
        newer[4] = 9;
        std::fs::write(&path, &newer).unwrap();
        assert!(matches!(
            open().await,
            Err(StorageError::OtherVersion { found: 9, .. })
        ));
    })
    .unwrap();
}

#[test]
fn a_log_file_that_is_gone_is_reported() {
    // Proves that a missing WAL file is detected even if it was the last one with commits.
    let dir = tempfile::tempdir().unwrap();
    let config = || LaneConfig {
        memtable_bytes: 512 << 10, // Nothing is flushed.
        ..small()
    };
    run_alone(async {
        let (lane, _, _) = started(dir.path(), config()).await;
        let mut end = Offset(0);
        while lane.state.borrow().wal.place().epoch < 2 {
            end = append(&lane, key(0), &batch(1, 0, &[7; 5_000])).await;
        }
        durable(&lane, key(0), end).await;
        while !dir.path().join(names::wal(3)).exists() {
            streambus_shards::yield_now().await;
        }
        lane.close().await.unwrap();
        let gone = dir.path().join(names::wal(2));
        std::fs::remove_file(&gone).unwrap();
        let opened = Lane::open(dir.path(), config()).await.map(drop);
        assert!(
            matches!(&opened, Err(StorageError::Corrupt { file, .. }) if *file == gone),
            "{opened:?}"
        );
    })
    .unwrap();
}

#[test]
fn settings_may_change_between_openings() {
    // Proves that a lane can be opened with other sizes of WAL files, memtables and blocks, and
    // that WAL files of the old size are deleted.
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let larger = LaneConfig {
            wal_file_bytes: 192 << 10,
            memtable_bytes: 100 << 10,
            block_bytes: 16 << 10,
            ..small()
        };
        let mut end = Offset(0);
        for config in [small(), larger.clone(), small(), small(), larger] {
            let (lane, _, recovery) = started(dir.path(), config).await;
            assert_eq!(recovery.cut_bytes, 0);
            let found = recovery
                .partitions
                .first()
                .map_or(Offset(0), |known| known.ends.end);
            assert_eq!(found, end);
            for _ in 0..130 {
                end = append(&lane, key(0), &batch(1, 5, &[9; 1_500])).await;
            }
            durable(&lane, key(0), end).await;
            let all = read_all(&lane, key(0), Offset(0), 30_000).await;
            assert_eq!(all.len() as i64, end.0);
            assert!(lane.stats().wal_files <= small().wal_files_max + 1);
            lane.close().await.unwrap();
        }
    })
    .unwrap();
}

#[test]
fn a_failed_write_stops_the_lane() {
    // Proves that after a permanent failure the owner is informed, nothing more is accepted or
    // acknowledged, and every waiting call returns.
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let at = dir.path().join("lane");
        let (lane, owner, _) = started(&at, small()).await;
        append(&lane, key(0), &batch(1, 5, b"before")).await;
        durable(&lane, key(0), Offset(1)).await;
        // Simulate a lost disk: open files can still be written, but no new ones can be created.
        // Try again if the lane creates a WAL file at the same time.
        while std::fs::remove_dir_all(&at).is_err() {
            streambus_shards::yield_now().await;
        }
        let bytes = batch(1, 5, &[1; 2_000]);
        let one = BatchView::whole(&bytes).unwrap();
        let refused = loop {
            match lane.append(key(0), LeaderEpoch(0), &one) {
                Ok(_) | Err(AppendError::Full) => lane.writable().await,
                Err(refused) => break refused,
            }
            streambus_shards::yield_now().await;
        };
        assert_eq!(refused, AppendError::Failed);
        assert_eq!(owner.failed.borrow().len(), 1);
        let acknowledged = owner.durable.borrow().get(&key(0)).copied().unwrap();
        streambus_shards::yield_now().await;
        assert_eq!(owner.durable.borrow().get(&key(0)), Some(&acknowledged));
        let stopped = lane.set_log_start(key(0), Offset(1)).await;
        assert!(matches!(stopped, Err(StorageError::Stopped { .. })));
        assert!(matches!(
            lane.close().await,
            Err(StorageError::Stopped { .. })
        ));
    })
    .unwrap();
}
