//! Planted damage: each kind is found at its place, and a repair drops what was said and nothing
//! else.

mod aborted;
mod closing;
mod compacted;
mod histories;
mod plants;
mod unreadable;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use streambus_proto::ids::{LeaderEpoch, TopicId};
use streambus_proto::partition::LogEnds;
use streambus_proto::records::{BatchBuilder, BatchHeader, BatchView, Codec, NewRecord};
use streambus_shards::sim::{self, Simulation};
use streambus_shards::sync::Notify;
use streambus_shards::{run_alone, sleep, yield_now};

use super::*;
use crate::clean::CleanPolicy;
use crate::codec::Decoder;
use crate::config::LaneConfig;
use crate::error::{AppendError, StorageError};
use crate::lane::{Lane, ReadPlan};
use crate::observer::{LaneObserver, Snapshot};
use crate::samples::{batch, place};

const PARTITIONS: i32 = 3;
/// A memtable holds 16 commits. The last one must not be full, or a flush could empty the WAL.
const BATCHES: i64 = 237;

fn key(index: i32) -> PartitionKey {
    PartitionKey {
        topic: TopicId([5; 16]),
        index,
    }
}

fn config() -> LaneConfig {
    LaneConfig {
        wal_file_bytes: 128 << 10,
        wal_files_max: 6,
        memtable_bytes: 64 << 10,
        block_bytes: 4 << 10,
        index_stride_bytes: 2 << 10,
        commit_bytes_max: 32 << 10,
        ..LaneConfig::default()
    }
}

#[derive(Default)]
struct Owner {
    moved: Notify,
    failed: RefCell<Option<String>>,
}

impl LaneObserver for Owner {
    fn durable(&self, _: &[(PartitionKey, LogEnds)]) {
        self.moved.notify_all();
    }

    fn snapshot(&self, _: PartitionKey) -> Snapshot {
        Snapshot::default()
    }

    fn failed(&self, error: &StorageError) {
        *self.failed.borrow_mut() = Some(error.to_string());
    }
}

/// The owner of a lane whose partitions have one replica each. Its snapshot of the producers has
/// the id and the first offset of each open transaction.
pub(crate) struct SoleOwner;

impl LogOwner for SoleOwner {
    fn open_transactions(&self, producers: &[u8]) -> Option<Vec<OpenTransaction>> {
        let mut decoder = Decoder::new(producers);
        let mut open = Vec::new();
        while decoder.left() > 0 {
            open.push(OpenTransaction {
                producer_id: ProducerId(decoder.i64().ok()?),
                producer_epoch: ProducerEpoch(0),
                first_offset: Offset(decoder.i64().ok()?),
            });
        }
        Some(open)
    }

    fn is_replicated(&self, _: PartitionKey) -> bool {
        false
    }
}

/// Batches by partition and base offset.
type Content = BTreeMap<(PartitionKey, Offset), Vec<u8>>;

/// A lane with tables and a WAL of many commits that no table holds yet; what is in it.
fn fill(dir: &Path) -> Content {
    run_alone(filled(dir, config(), 900)).unwrap()
}

/// With these, what no table holds is in several WAL files.
fn small_wal_files() -> LaneConfig {
    LaneConfig {
        wal_file_bytes: 64 << 10,
        wal_files_max: 12,
        memtable_bytes: 256 << 10,
        ..config()
    }
}

/// The same, with batches of `payload_bytes` behind their headers.
async fn filled(dir: &Path, config: LaneConfig, payload_bytes: usize) -> Content {
    // A merge that the end cuts off could leave tables that nobody misses when they are damaged.
    let without_merges = LaneConfig {
        merge_fan_in: 64,
        ..config
    };
    let (lane, _) = Lane::open(dir, without_merges).await.unwrap();
    let owner = Rc::new(Owner::default());
    lane.start(Rc::clone(&owner) as Rc<dyn LaneObserver>);
    let mut content = Content::new();
    for nth in 0..BATCHES {
        let key = key(i32::try_from(nth).unwrap() % PARTITIONS);
        let bytes = batch(2, 100 + nth, &vec![7; payload_bytes]);
        let base = lane.ends(key).unwrap_or_default().end;
        let end = loop {
            match lane.append(key, LeaderEpoch(0), &BatchView::whole(&bytes).unwrap()) {
                Ok(ends) => break ends.end,
                Err(AppendError::Full) => lane.writable().await,
                Err(error) => panic!("append: {error}"),
            }
        };
        let mut placed = bytes.clone();
        place(&mut placed, base, LeaderEpoch(0));
        content.insert((key, base), placed);
        while lane.ends(key).unwrap().durable_end < end {
            owner.moved.notified().await;
        }
        // A slow flush would change how many commits a memtable holds.
        while !lane.is_settled() {
            sleep(Duration::from_micros(100)).await;
        }
    }
    lane.close().await.unwrap();
    assert_eq!(*owner.failed.borrow(), None);
    content
}

/// What is left of it when these offsets are lost.
fn without(mut content: Content, lost: &[LostRange]) -> Content {
    let is_lost = |(key, base): &(PartitionKey, Offset)| {
        lost.iter()
            .any(|lost| lost.key == *key && (lost.start..lost.end).contains(base))
    };
    content.retain(|at, _| !is_lost(at));
    content
}

fn read_back(dir: &Path) -> Content {
    run_alone(kept(dir)).unwrap()
}

/// What the lane serves, without the batches that fill holes.
async fn kept(dir: &Path) -> Content {
    let (lane, _) = Lane::open(dir, config()).await.unwrap();
    let mut content = Content::new();
    for key in lane.partitions() {
        for bytes in batches_of(&lane, key).await {
            let info = BatchHeader::read(&bytes).unwrap();
            // What fills a hole has no records.
            if info.record_count > 0 {
                content.insert((key, info.base_offset), bytes);
            }
        }
    }
    content
}

/// All batches of a partition, in order.
async fn batches_of(lane: &Rc<Lane>, key: PartitionKey) -> Vec<Vec<u8>> {
    let LogEnds {
        start: mut from,
        durable_end: upto,
        ..
    } = lane.ends(key).unwrap();
    let mut found = Vec::new();
    loop {
        let batches = match lane.read(key, from, 10_000, upto).unwrap() {
            ReadPlan::Ready(batches) => batches,
            ReadPlan::Cold(cold) => cold.read().await.unwrap(),
        };
        if batches.bytes == 0 {
            return found;
        }
        let joined: Vec<u8> = batches.bufs.iter().flat_map(|buf| buf.to_vec()).collect();
        let mut rest = joined.as_slice();
        while let Some(info) = BatchHeader::read(rest) {
            let (one, later) = rest.split_at(info.size_bytes);
            found.push(one.to_vec());
            rest = later;
        }
        from = batches.next_offset;
    }
}

/// Runs `body` on a simulated machine, whose disk has the directory `/data`.
fn simulated<T: 'static>(seed: u64, body: impl Future<Output = T> + 'static) -> T {
    let report = sim::run(Simulation::new(seed), move |world| {
        let host = world.add_host([10, 0, 0, 1].into());
        world.disk(host).create_dir_all("/data");
        world.boot(host);
        world.spawn_on(host, body)
    });
    let notes = report.notes;
    report
        .result
        .unwrap_or_else(|failure| panic!("seed {seed}: {failure}\n{notes:#?}"))
}

/// Flips a bit of a file on the simulated disk.
async fn flip(path: &Path, position: usize) {
    let mut bytes = streambus_shards::disk::read_file(path).await.unwrap();
    bytes[position] ^= 1;
    streambus_shards::disk::replace_file(path, bytes)
        .await
        .unwrap();
}

fn look(dir: &Path, depth: Depth) -> (Examination, Vec<LanePart>) {
    run_alone(async {
        let mut seen = Vec::new();
        let examined = examine(dir, depth, &SoleOwner, &mut |one| seen.push(one)).await;
        (examined, seen)
    })
    .unwrap()
}

fn tables(dir: &Path) -> Vec<PathBuf> {
    let names = fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let mut tables: Vec<_> = names
        .filter(|path| path.extension().is_some_and(|end| end == "tbl"))
        .collect();
    tables.sort();
    tables
}

fn change(path: &Path, how: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).unwrap();
    how(&mut bytes);
    fs::write(path, bytes).unwrap();
}

/// The file and the byte of the commit in the middle of the WAL.
fn middle_commit(dir: &Path) -> (PathBuf, u64) {
    let (_, seen) = look(dir, Depth::Listing);
    let commits: Vec<_> = seen
        .iter()
        .filter_map(|one| match one {
            LanePart::Commit {
                epoch, position, ..
            } => Some((*epoch, *position)),
            _ => None,
        })
        .collect();
    let (epoch, position) = commits[commits.len() / 2];
    (dir.join(crate::names::wal(epoch)), position)
}

#[test]
fn a_sound_lane_is_listed_whole() {
    // Proves that an undamaged lane has no findings, that every batch is reported once, from a
    // table or from the WAL, and that examining changes no file.
    let dir = tempfile::tempdir().unwrap();
    let content = fill(dir.path());
    let before: Vec<_> = tables(dir.path());
    let (examined, seen) = look(dir.path(), Depth::Everything);
    assert_eq!(examined.findings, vec![]);
    assert!(examined.totals.tables > 0 && examined.totals.records > 10);
    assert_eq!(examined.totals.torn_bytes, 0);
    let mut reported = 0;
    for one in &seen {
        let offsets = match one {
            LanePart::Part { offsets, .. } => Some(*offsets),
            LanePart::Record {
                offsets,
                kind: "batch",
                ..
            } => *offsets,
            _ => None,
        };
        reported += offsets.map_or(0, |(start, end)| end.0 - start.0);
    }
    assert_eq!(reported, BATCHES * 2, "two records a batch");
    assert_eq!(tables(dir.path()), before);
    assert_eq!(read_back(dir.path()), content);
}

#[test]
fn a_table_that_a_crash_left_unnamed_is_sound() {
    // Proves that the state between the manifest's swap and a table's naming is no damage, and that
    // a repair of something else keeps the table.
    let dir = tempfile::tempdir().unwrap();
    let content = fill(dir.path());
    let table = tables(dir.path()).remove(0);
    fs::rename(&table, table.with_extension("new")).unwrap();
    let stranger = dir.path().join("table-00000000000000ff.tbl");
    fs::copy(&tables(dir.path())[0], stranger).unwrap();
    let (examined, _) = look(dir.path(), Depth::Everything);
    assert_eq!(examined.findings.len(), 1, "{:?}", examined.findings);
    run_alone(repair(examined)).unwrap().unwrap();
    assert_eq!(read_back(dir.path()), content);
}

#[test]
fn a_file_of_a_strange_name_is_no_damage() {
    // Proves that the unknown file is reported, and that the lane is sound.
    let dir = tempfile::tempdir().unwrap();
    let content = fill(dir.path());
    let strange = dir.path().join("notes.txt");
    fs::write(&strange, "mine").unwrap();
    let (examined, _) = look(dir.path(), Depth::Everything);
    assert_eq!(examined.findings, vec![]);
    assert_eq!(examined.unknown, vec![strange]);
    assert_eq!(read_back(dir.path()), content);
}

#[test]
fn a_cut_that_fails_halfway_leaves_the_damage_to_be_found() {
    // Proves that files behind the damage stay until the cut is done: without them the damaged
    // commit would be the last one, a torn tail that the next start cuts without a word.
    let dir = tempfile::tempdir().unwrap();
    let content = run_alone(filled(dir.path(), small_wal_files(), 900)).unwrap();
    let (_, seen) = look(dir.path(), Depth::Listing);
    let places = seen.iter().filter_map(|one| match one {
        LanePart::Commit {
            epoch, position, ..
        } => Some((*epoch, *position)),
        _ => None,
    });
    let last_of: BTreeMap<u64, u64> = places.collect();
    assert!(last_of.len() > 2, "{last_of:?}");
    let (epoch, position) = last_of.first_key_value().unwrap();
    let path = dir.path().join(crate::names::wal(*epoch));
    let at = usize::try_from(*position).unwrap() + 200;
    change(&path, |bytes| bytes[at] ^= 1);
    let (examined, _) = look(dir.path(), Depth::Everything);
    let before = examined.findings.clone();
    assert_eq!(before.len(), 1, "{before:?}");
    // The file that takes the damaged one's place can't be made.
    let in_the_way = dir.path().join(crate::names::wal_new(*epoch));
    fs::create_dir(&in_the_way).unwrap();
    run_alone(repair(examined)).unwrap().unwrap_err();
    let (examined, _) = look(dir.path(), Depth::Everything);
    assert_eq!(examined.findings, before, "as before the attempt");
    fs::remove_dir(&in_the_way).unwrap();
    run_alone(repair(examined)).unwrap().unwrap();
    let (after, _) = look(dir.path(), Depth::Everything);
    assert_eq!(after.findings, vec![]);
    let found = read_back(dir.path());
    assert!(found.len() < content.len() && !found.is_empty());
}

#[test]
fn a_batch_that_is_damaged_twice_is_lost_once() {
    // Proves that each bad range is reported, and that the lost batch is reported only once, with
    // the first range.
    let dir = tempfile::tempdir().unwrap();
    let content = run_alone(filled(dir.path(), config(), 18_000)).unwrap();
    // A batch of 18 KB lies in more than four blocks. Both of these are in the first batch.
    change(&tables(dir.path())[0], |bytes| {
        bytes[5_000] ^= 1;
        bytes[13_000] ^= 1;
    });
    let (examined, _) = look(dir.path(), Depth::Everything);
    let lost: Vec<_> = examined.findings.iter().map(|one| one.lost.len()).collect();
    assert_eq!(lost, [1, 0], "{:?}", examined.findings);
    run_alone(repair(examined)).unwrap().unwrap();
    assert_eq!(read_back(dir.path()).len(), content.len() - 1);
}

#[test]
fn what_is_the_file_systems_is_left_alone() {
    // Proves that neither a look nor a start takes `lost+found` for a stranger, and that a start
    // leaves it where it is.
    let dir = tempfile::tempdir().unwrap();
    let content = fill(dir.path());
    fs::create_dir(dir.path().join("lost+found")).unwrap();
    let (examined, _) = look(dir.path(), Depth::Everything);
    assert_eq!(examined.findings, vec![]);
    assert_eq!(read_back(dir.path()), content);
    assert!(dir.path().join("lost+found").exists());
}

#[test]
fn a_log_file_that_is_gone_is_found_and_the_rest_kept() {
    // Proves that a missing file is damage, with or without commits behind it, and that a repair
    // keeps those before it.
    for from_the_end in [2, 3] {
        let dir = tempfile::tempdir().unwrap();
        let without_flushes = LaneConfig {
            memtable_bytes: 512 << 10,
            ..config()
        };
        let content = run_alone(filled(dir.path(), without_flushes, 900)).unwrap();
        let mut files: Vec<PathBuf> = fs::read_dir(dir.path())
            .unwrap()
            .map(|entry| entry.unwrap().path())
            .filter(|path| path.extension().is_some_and(|extension| extension == "log"))
            .collect();
        files.sort();
        let gone = &files[files.len() - from_the_end];
        fs::remove_file(gone).unwrap();
        let (examined, _) = look(dir.path(), Depth::Everything);
        let [finding] = examined.findings.as_slice() else {
            panic!("{:?}", examined.findings);
        };
        assert_eq!(
            (&finding.file, finding.what.as_str()),
            (gone, "the WAL file is missing")
        );
        assert_eq!(finding.lost.is_empty(), from_the_end == 2, "{finding:?}");
        run_alone(repair(examined)).unwrap().unwrap();
        let (after, _) = look(dir.path(), Depth::Everything);
        assert_eq!(after.findings, vec![]);
        let found = read_back(dir.path());
        assert!(!found.is_empty() && found.len() < content.len());
        assert!(
            found
                .iter()
                .all(|(at, bytes)| content.get(at) == Some(bytes))
        );
    }
}

#[test]
fn a_cut_tells_the_commits_behind_the_damage() {
    // Proves that the batches of sound commits after a damaged one are reported before a repair
    // drops them, and that the lane accepts batches again where the WAL was cut.
    let dir = tempfile::tempdir().unwrap();
    let content = fill(dir.path());
    let (path, position) = middle_commit(dir.path());
    let at = usize::try_from(position).unwrap();
    change(&path, |bytes| bytes[at + 70] ^= 0x10);
    let (examined, _) = look(dir.path(), Depth::Listing);
    let finding = &examined.findings[0];
    assert_eq!(finding.position, position);
    let lost = finding.lost.clone();
    assert_eq!(lost.len(), usize::try_from(PARTITIONS).unwrap());
    run_alone(repair(examined)).unwrap().unwrap();
    let found = read_back(dir.path());
    let missing: Vec<_> = content
        .keys()
        .filter(|at| !found.contains_key(at))
        .collect();
    let unrecorded = missing.iter().filter(|(key, base)| {
        !lost
            .iter()
            .any(|one| one.key == *key && (one.start..one.end).contains(base))
    });
    // The damaged commit's own batch lies between the cut and the later ones.
    assert_eq!(unrecorded.count(), 0);
    let appended = run_alone(async {
        let (lane, _) = Lane::open(dir.path(), config()).await.unwrap();
        let owner = Rc::new(Owner::default());
        lane.start(Rc::clone(&owner) as Rc<dyn LaneObserver>);
        let base = lane.ends(key(0)).unwrap().end;
        let bytes = batch(2, 1, b"new");
        // What was replayed may fill the lane until it is flushed.
        let one = BatchView::whole(&bytes).unwrap();
        while lane.append(key(0), LeaderEpoch(0), &one) == Err(AppendError::Full) {
            lane.writable().await;
        }
        while lane.ends(key(0)).unwrap().durable_end <= base {
            owner.moved.notified().await;
        }
        lane.close().await.unwrap();
        base
    })
    .unwrap();
    let found = read_back(dir.path());
    assert!(
        found.contains_key(&(key(0), appended)),
        "appended after the cut"
    );
    let (after, _) = look(dir.path(), Depth::Everything);
    assert_eq!(after.findings, vec![]);
}

#[test]
fn damage_of_any_byte_is_no_panic() {
    // Proves that a lane whose files are cut or overwritten anywhere is examined to its end, and,
    // if it is damaged, repaired to something that opens.
    let dir = tempfile::tempdir().unwrap();
    let content = fill(dir.path());
    let mut seed = 0x9e37_79b9_7f4a_7c15_u64;
    let mut random = move |below: usize| {
        seed ^= seed << 13;
        seed ^= seed >> 7;
        seed ^= seed << 17;
        usize::try_from(seed % below as u64).unwrap()
    };
    for round in 0..40 {
        let copy = tempfile::tempdir().unwrap();
        let mut files = Vec::new();
        for entry in fs::read_dir(dir.path()).unwrap() {
            let path = entry.unwrap().path();
            let to = copy.path().join(path.file_name().unwrap());
            fs::copy(&path, &to).unwrap();
            files.push(to);
        }
        files.sort();
        let path = files[random(files.len())].clone();
        let cut = round % 3 == 0;
        change(&path, |bytes| {
            let at = random(bytes.len());
            if cut {
                bytes.truncate(at);
            } else {
                let end = (at + 1 + random(6_000)).min(bytes.len());
                bytes[at..end].fill(u8::try_from(round).unwrap());
            }
        });
        let what = format!("round {round}: {}", path.display());
        let examined = run_alone(examine(
            copy.path(),
            Depth::Everything,
            &SoleOwner,
            &mut |_| {},
        ))
        .unwrap();
        if examined.is_unread() {
            // Bytes that say that a later version wrote them: nothing is repaired then.
            continue;
        }
        run_alone(repair(examined)).unwrap().unwrap();
        for (at, bytes) in read_back(copy.path()) {
            assert_eq!(content.get(&at), Some(&bytes), "{what}: {at:?} changed");
        }
    }
}
