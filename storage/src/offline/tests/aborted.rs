//! Random transactions, random damage, and a repair. A `read_committed` consumer must then get no
//! aborted record, and each committed one that was not reported.

use std::collections::BTreeSet;

use streambus_proto::records::{AbortedTransaction, ControlKind, EndTransactionMarker};
use streambus_shards::{disk, rng_u64};

use super::*;
use crate::codec::Encoder;
use crate::offline::outcomes::NewMarker;
use crate::table::notes::encode_aborted;

const DIR: &str = "/data/lane-0";
const PRODUCERS: u64 = 4;

/// An owner that keeps the state of one partition, as the broker does.
#[derive(Default)]
struct Ledger {
    /// The offsets of the batches of each open transaction.
    open: RefCell<BTreeMap<ProducerId, Vec<Offset>>>,
    /// The aborted transactions that no snapshot has yet.
    aborted: RefCell<Vec<AbortedTransaction>>,
    /// The offset and the producer of each committed batch.
    committed: RefCell<BTreeMap<Offset, ProducerId>>,
}

impl Ledger {
    fn note(&self, producer_id: ProducerId, offset: Offset, marker: Option<ControlKind>) {
        let mut open = self.open.borrow_mut();
        let Some(kind) = marker else {
            return open.entry(producer_id).or_default().push(offset);
        };
        let batches = open.remove(&producer_id).unwrap_or_default();
        if kind == ControlKind::Commit {
            let committed = batches.iter().map(|offset| (*offset, producer_id));
            self.committed.borrow_mut().extend(committed);
        } else if let Some(first_offset) = batches.first() {
            let first_open = open.values().map(|batches| batches[0]).min();
            self.aborted.borrow_mut().push(AbortedTransaction {
                producer_id,
                first_offset: *first_offset,
                last_offset: offset,
                last_stable_offset: first_open.unwrap_or(offset.next()),
            });
        }
    }

    fn replay(&self, batch: &[u8]) {
        let view = BatchView::whole(batch).unwrap();
        if let Some(producer_id) = view.producer_id() {
            self.note(producer_id, view.base_offset(), marker_of(&view));
        }
    }
}

impl LaneObserver for Ledger {
    fn durable(&self, _: &[(PartitionKey, LogEnds)]) {}

    fn snapshot(&self, key: PartitionKey) -> Snapshot {
        if key != super::key(0) {
            return Snapshot::default();
        }
        let mut encoder = Encoder::default();
        for (producer_id, batches) in &*self.open.borrow() {
            encoder.i64(producer_id.0);
            encoder.i64(batches[0].0);
        }
        Snapshot {
            producers: encoder.finish().into(),
            aborted: self.aborted.take(),
        }
    }

    fn failed(&self, error: &StorageError) {
        panic!("{error}");
    }
}

fn marker_of(batch: &BatchView<'_>) -> Option<ControlKind> {
    let marker = EndTransactionMarker::of_batch(batch).unwrap();
    marker.map(|marker| marker.kind)
}

fn below(limit: u64) -> u64 {
    rng_u64() % limit
}

fn unmerged() -> LaneConfig {
    LaneConfig {
        merge_fan_in: 64,
        memtable_bytes: 32 << 10,
        ..config()
    }
}

async fn append(lane: &Lane, key: PartitionKey, bytes: &[u8]) -> Offset {
    loop {
        match lane.append(key, LeaderEpoch(3), &BatchView::whole(bytes).unwrap()) {
            Ok(ends) => return Offset(ends.end.0 - 1),
            Err(AppendError::Full) => lane.writable().await,
            Err(error) => panic!("append: {error}"),
        }
    }
}

/// Writes interleaved transactions, and ends all. Returns the committed batches. With a larger
/// `filler_bytes` of another partition, each table has fewer of them.
async fn write_transactions(steps: u64, filler_bytes: usize) -> BTreeMap<Offset, ProducerId> {
    let (lane, _) = Lane::open(Path::new(DIR), unmerged()).await.unwrap();
    let ledger = Rc::new(Ledger::default());
    lane.start(Rc::clone(&ledger) as Rc<dyn LaneObserver>);
    for step in 0..steps + PRODUCERS {
        let ending = step.checked_sub(steps);
        let producer_id = ProducerId(ending.unwrap_or_else(|| below(PRODUCERS)) as i64);
        let kind = [ControlKind::Commit, ControlKind::Abort][below(2) as usize];
        let marker = (ending.is_some() || below(3) == 0).then_some(kind);
        let bytes = if marker.is_some() {
            let producer_epoch = ProducerEpoch(0);
            NewMarker {
                producer_id,
                producer_epoch,
                kind,
            }
            .to_batch()
        } else {
            let mut builder = BatchBuilder::new(Codec::None);
            builder.set_producer(producer_id, ProducerEpoch(0), 0);
            builder.set_transactional();
            builder.push(&NewRecord {
                value: Some(&vec![7; below(900) as usize]),
                ..NewRecord::default()
            });
            builder.build()
        };
        let offset = append(&lane, key(0), &bytes).await;
        ledger.note(producer_id, offset, marker);
        if filler_bytes > 0 {
            append(&lane, key(1), &batch(1, 0, &vec![1; filler_bytes])).await;
        }
        if below(12) == 0 {
            streambus_shards::sleep(std::time::Duration::from_millis(20)).await;
        }
    }
    lane.close().await.unwrap();
    ledger.committed.take()
}

/// What a consumer gets that fetches `fetch_batches` at a time. Also checks that a replay of the
/// batches, as by compaction or a new replica, finds the same.
async fn read_committed(fetch_batches: usize) -> BTreeSet<Offset> {
    let (lane, recovery) = Lane::open(Path::new(DIR), unmerged()).await.unwrap();
    let recovered = &recovery.partitions[0];
    let owner = Ledger::default();
    let snapshot = recovered.producers.iter();
    for open in snapshot.flat_map(|(_, bytes)| SoleOwner.open_transactions(bytes).unwrap()) {
        owner.note(open.producer_id, open.first_offset, None);
    }
    for batch in &recovered.tail {
        let marker = batch.marker.map(|marker| marker.kind);
        owner.note(
            batch.header.producer_id.unwrap(),
            batch.header.base_offset,
            marker,
        );
    }
    let mut unflushed = owner.aborted.take();
    unflushed.retain(|one| one.last_offset >= recovered.flushed_end);
    let batches = batches_of(&lane, key(0)).await;
    let replayed = Ledger::default();
    let mut shown = BTreeSet::new();
    for fetched in batches.chunks(fetch_batches) {
        let views: Vec<_> = fetched
            .iter()
            .map(|it| BatchView::whole(it).unwrap())
            .collect();
        let from = views[0].base_offset();
        let until = views[views.len() - 1].next_offset();
        let mut listed = lane.aborted_between(key(0), from, until).await.unwrap();
        listed.extend(unflushed.iter().filter(|one| one.concerns(from, until)));
        let mut skipped = BTreeSet::new();
        for view in &views {
            assert_eq!(view.header().leader_epoch, LeaderEpoch(3));
            replayed.replay(view.as_bytes());
            let begun = listed.extract_if(.., |one| one.first_offset < view.next_offset());
            skipped.extend(begun.map(|one| one.producer_id));
            match (view.producer_id(), marker_of(view)) {
                (Some(id), Some(ControlKind::Abort)) => drop(skipped.remove(&id)),
                (Some(id), None) if !skipped.contains(&id) => {
                    shown.insert(view.base_offset());
                }
                _ => {}
            }
        }
    }
    assert_eq!(replayed.open.take(), BTreeMap::new(), "a transaction hangs");
    let committed: BTreeSet<Offset> = replayed.committed.take().into_keys().collect();
    assert_eq!(shown, committed, "the list and the markers disagree");
    shown
}

fn files_with(extension: &str) -> Vec<PathBuf> {
    let mut names = disk::list(Path::new(DIR)).unwrap();
    names.retain(|name| name.ends_with(extension));
    names.sort();
    names.iter().map(|name| Path::new(DIR).join(name)).collect()
}

async fn damage_at_random() {
    let tables = files_with(".tbl");
    let table = &tables[below(tables.len() as u64) as usize];
    match below(6) {
        0 => disk::remove_file(table).await.unwrap(),
        1 => {
            let mut commits = Vec::new();
            let see = &mut |part| {
                if let LanePart::Commit {
                    epoch, position, ..
                } = part
                {
                    commits.push((epoch, position));
                }
            };
            examine(Path::new(DIR), Depth::Listing, &SoleOwner, see).await;
            if let Some((epoch, position)) = commits.get(below(4) as usize) {
                let path = Path::new(DIR).join(crate::names::wal(*epoch));
                flip(&path, *position as usize + 100).await;
            }
        }
        _ => {
            let bytes = disk::read_file(table).await.unwrap().len();
            // The footer and the trailer are in the last two blocks.
            flip(table, below(bytes as u64 - 8_192) as usize).await;
        }
    }
}

/// Repairs the lane. Returns what the examination has reported.
async fn repair_lane() -> (Vec<Finding>, Vec<HiddenTransaction>) {
    let look = async || examine(Path::new(DIR), Depth::Everything, &SoleOwner, &mut |_| {}).await;
    let examined = look().await;
    let reported = (examined.findings.clone(), examined.hidden.clone());
    assert_eq!(repair(examined).await.unwrap(), []);
    assert_eq!(look().await.findings, []);
    reported
}

#[test]
fn a_repair_shows_no_aborted_record_and_reports_each_committed_one_that_it_hides() {
    let seeds = std::env::var("STREAMBUS_HISTORIES").map_or(120, |it| it.parse().unwrap());
    let mut hidden_count = 0;
    let mut erased_count = 0;
    for seed in 0..seeds {
        let (findings, hidden) = simulated(seed, async move {
            let (steps, filler_bytes) = [(400, 0), (150, 2_000), (60, 14_000)][seed as usize % 3];
            let committed = write_transactions(steps, filler_bytes).await;
            for _ in 0..=below(3) {
                damage_at_random().await;
            }
            let (findings, hidden) = repair_lane().await;
            let shown = read_committed([1, 5, 1_000][below(3) as usize]).await;
            let aborted = shown.iter().find(|offset| !committed.contains_key(offset));
            assert_eq!(aborted, None, "seed {seed}");
            let (lane, _) = Lane::open(Path::new(DIR), unmerged()).await.unwrap();
            let batches = batches_of(&lane, key(0)).await;
            let views = batches.iter().map(|it| BatchView::whole(it).unwrap());
            let records = views.filter(|it| it.producer_id().is_some() && marker_of(it).is_none());
            for view in records.filter(|it| committed.contains_key(&it.base_offset())) {
                let offset = view.base_offset();
                let is_reported = hidden.iter().any(|it| {
                    view.producer_id() == Some(it.producer_id)
                        && (it.start..it.end).contains(&offset)
                });
                assert_ne!(
                    shown.contains(&offset),
                    is_reported,
                    "seed {seed}, {offset}"
                );
            }
            (findings, hidden)
        });
        hidden_count += hidden.len();
        erased_count += findings
            .iter()
            .filter(|it| it.what.contains("no offset is free"))
            .count();
    }
    assert!(
        hidden_count > erased_count && erased_count > 0,
        "{hidden_count}, {erased_count}"
    );
}

#[test]
fn a_damaged_list_is_rebuilt_from_the_markers() {
    simulated(1, async {
        write_transactions(900, 0).await;
        let shown = read_committed(5).await;
        let read_aborted = async || {
            let (lane, _) = Lane::open(Path::new(DIR), unmerged()).await.unwrap();
            let all = lane.aborted_between(key(0), Offset(0), Offset(i64::MAX));
            all.await.unwrap()
        };
        let before = read_aborted().await;
        let mut rebuilt = 0;
        for table in files_with(".tbl") {
            let bytes = disk::read_file(&table).await.unwrap();
            let position = |entry: &AbortedTransaction| {
                let wanted = encode_aborted(&[*entry]);
                bytes.windows(wanted.len()).position(|it| it == wanted)
            };
            let Some(position) = before.iter().find_map(position) else {
                continue;
            };
            flip(&table, position).await;
            rebuilt += 1;
        }
        let (findings, hidden) = repair_lane().await;
        let damaged = findings.iter().filter(|it| it.what.contains("checksum"));
        assert!(rebuilt > 2 && damaged.count() == rebuilt, "{findings:?}");
        // The block with the list also has the last batches of its table.
        let is_lost = |offset: &Offset| {
            let mut lost = findings.iter().flat_map(|finding| &finding.lost);
            lost.any(|lost| (lost.start..lost.end).contains(offset))
        };
        let after = read_aborted().await;
        let mut sound = before.clone();
        sound.retain(|one| {
            !(one.first_offset.0..=one.last_offset.0)
                .map(Offset)
                .any(|it| is_lost(&it))
        });
        assert!(sound.len() > rebuilt);
        for one in sound {
            let is_same = |it: &AbortedTransaction| {
                (it.first_offset, it.last_offset) == (one.first_offset, one.last_offset)
            };
            assert!(after.iter().any(is_same), "{one:?}");
        }
        let left = read_committed(5).await;
        assert!(left.is_subset(&shown));
        for offset in shown.difference(&left).filter(|offset| !is_lost(offset)) {
            assert!(hidden.iter().any(|it| (it.start..it.end).contains(offset)));
        }
    });
}

#[test]
fn lost_markers_hide_nothing_if_the_list_is_whole() {
    for seed in 0..10 {
        simulated(seed, async {
            let mut committed = write_transactions(400, 0).await;
            flip(&files_with(".tbl")[1], 5_000).await;
            let (findings, hidden) = repair_lane().await;
            assert_eq!(hidden, []);
            let lost = findings[0].lost[0];
            committed.retain(|offset, _| !(lost.start..lost.end).contains(offset));
            assert_eq!(read_committed(5).await, committed.into_keys().collect());
        });
    }
}
