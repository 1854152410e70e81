//! Tests searches for the newest records of many keys.

use streambus_proto::ids::{ProducerEpoch, ProducerId};
use streambus_proto::records::{BatchBuilder, Codec, NewRecord, Record};

use super::cleaning::flushed;
use super::*;
use crate::clean::CleanPolicy;
use crate::{KeyHit, SearchError, SearchLimits, SearchOwner};

const NO_LIMITS: SearchLimits = SearchLimits {
    scanned_bytes_max: usize::MAX,
    found_bytes_max: usize::MAX,
    headers_max: usize::MAX,
};

/// Admits the records whose timestamp is a multiple of `every`.
#[derive(Clone)]
struct Searcher {
    every: i64,
    pauses: Rc<Cell<usize>>,
}

impl Searcher {
    fn new(every: i64) -> Searcher {
        let pauses = Rc::default();
        Searcher { every, pauses }
    }
}

impl SearchOwner for Searcher {
    fn admits(&self, record: &Record<'_>) -> bool {
        record.timestamp % self.every == 0
    }

    async fn pause(&mut self) {
        self.pauses.set(self.pauses.get() + 1);
        yield_now().await;
    }
}

fn scope(partition: PartitionKey, start: Offset, end: Offset) -> SearchScope {
    SearchScope {
        partition,
        offsets: start..end,
        trusted_from: start,
        seeks_holes: false,
        newest_aborted: Vec::new(),
    }
}

impl Lane {
    /// The newest record of one key before `upto`. It knows only the lane's aborted transactions.
    pub(super) async fn latest_by_key(
        self: &Rc<Lane>,
        key: PartitionKey,
        name: &[u8],
        upto: Offset,
    ) -> Result<Option<KeyHit>, StorageError> {
        loop {
            let start = self.ends(key).map_or(Offset(0), |ends| ends.start);
            let scope = scope(key, start, upto);
            let mut search = self.begin_key_search(scope, NO_LIMITS, Searcher::new(1));
            match Box::pin(search.search_lane(Some(&[name.into()]))).await {
                Ok(()) => return Ok(search.into_hits().pop()),
                Err(SearchError::LogChanged) => {}
                Err(SearchError::Storage(error)) => return Err(error),
                Err(limit) => panic!("{limit}"),
            }
        }
    }
}

fn names(numbers: impl IntoIterator<Item = u64>) -> Vec<Box<[u8]>> {
    let name = |number| format!("key-{number}").into_bytes().into();
    numbers.into_iter().map(name).collect()
}

/// A batch with a record for each key and timestamp. `producer` makes it transactional.
fn batch_of(records: &[(u64, i64)], codec: Codec, producer: Option<i64>) -> Vec<u8> {
    let mut builder = BatchBuilder::new(codec);
    if let Some(id) = producer {
        builder.set_producer(ProducerId(id), ProducerEpoch(0), 0);
        builder.set_transactional();
    }
    for (number, timestamp) in records {
        builder.push(&NewRecord {
            timestamp: *timestamp,
            key: Some(&names([*number])[0]),
            value: Some(&[7; 100]),
            headers: &[],
        });
    }
    builder.build()
}

/// Appends the keys in batches of ten.
async fn append_keys(lane: &Lane, numbers: impl IntoIterator<Item = u64>) -> Offset {
    let records: Vec<_> = numbers.into_iter().map(|number| (number, 0)).collect();
    for some in records.chunks(10) {
        append(lane, key(0), &batch_of(some, Codec::None, None)).await;
    }
    lane.ends(key(0)).unwrap().end
}

/// The offsets of the hits of a search up to the log's end, and the bytes that it has scanned.
async fn searched(
    lane: &Rc<Lane>,
    keys: Option<&[Box<[u8]>]>,
    limits: SearchLimits,
) -> Result<(Vec<i64>, usize), SearchError> {
    let ends = lane.ends(key(0)).unwrap();
    let scope = scope(key(0), ends.start, ends.end);
    let mut search = lane.begin_key_search(scope, limits, Searcher::new(1));
    Box::pin(search.search_lane(keys)).await?;
    assert_eq!(search.unsearched(), None);
    let bytes = search.scanned_bytes();
    let hits = search.into_hits();
    Ok((hits.iter().map(|hit| hit.offset.0).collect(), bytes))
}

/// A log with random records, and the key and timestamp of each committed one.
struct RandomLog {
    lane: Rc<Lane>,
    owner: Rc<Owner>,
    state: u64,
    committed: BTreeMap<i64, (u64, i64)>,
}

impl RandomLog {
    fn below(&mut self, end: u64) -> u64 {
        self.state = self.state.wrapping_mul(6_364_136_223_846_793_005);
        self.state = self.state.wrapping_add(1_442_695_040_888_963_407);
        (self.state >> 33) % end
    }

    async fn append(&mut self) {
        let mut records = Vec::new();
        for _ in 0..=self.below(6) {
            // Low keys are frequent, and high ones rare.
            let bound = 1 + self.below(60);
            records.push((self.below(bound), self.below(6) as i64));
        }
        let codec = [Codec::None, Codec::None, Codec::Lz4][self.below(3) as usize];
        let producer = (self.below(3) == 0).then(|| self.below(3) as i64);
        let end = append(&self.lane, key(0), &batch_of(&records, codec, producer)).await;
        let first = end.0 - records.len() as i64;
        if let Some(id) = producer.filter(|_| self.below(2) == 0) {
            // Any batch without a key can stand for the marker.
            let mut marker = BatchBuilder::new(Codec::None);
            marker.push(&NewRecord::default());
            let after = append(&self.lane, key(0), &marker.build()).await;
            let mut aborted = self.owner.aborted.borrow_mut();
            aborted.entry(key(0)).or_default().push(AbortedTransaction {
                producer_id: ProducerId(id),
                first_offset: Offset(first),
                last_offset: end,
                last_stable_offset: after,
            });
        } else {
            self.committed.extend((first..).zip(records));
        }
    }

    async fn check_a_search(&mut self, seed: u64) {
        let ends = self.lane.ends(key(0)).unwrap();
        // An open transaction keeps the end back.
        let held_back = [0, 0, 30][self.below(3) as usize];
        let end = Offset(ends.end.0 - held_back).max(ends.start);
        let every = [1, 1, 3][self.below(3) as usize];
        let count = self.below(12);
        let asked: Vec<u64> = (0..count).map(|_| self.below(64)).collect();
        let aborted = self.owner.aborted.borrow().get(&key(0)).cloned();
        let scope = SearchScope {
            newest_aborted: aborted.unwrap_or_default(),
            ..scope(key(0), ends.start, end)
        };
        let owner = Searcher::new(every);
        let mut search = self.lane.begin_key_search(scope, NO_LIMITS, owner);
        // Flushes and merges go on meanwhile.
        for _ in 0..self.below(4) {
            self.append().await;
        }
        let keys = (count > 0).then(|| names(asked.clone()));
        Box::pin(search.search_lane(keys.as_deref())).await.unwrap();
        let mut newest = BTreeMap::new();
        for (offset, (number, timestamp)) in self.committed.range(ends.start.0..end.0) {
            if timestamp % every == 0 && (count == 0 || asked.contains(number)) {
                newest.insert(*number, *offset);
            }
        }
        let mut expected: Vec<i64> = newest.into_values().collect();
        expected.sort_unstable();
        let found: Vec<i64> = search.into_hits().iter().map(|it| it.offset.0).collect();
        assert_eq!(found, expected, "seed {seed}: {asked:?} before {end}");
    }
}

#[test]
fn a_search_finds_what_a_reader_of_the_log_would() {
    // Proves that for some keys and for all, with aborts, a filter, a moving log start, and an
    // index that begins late. Each search uses the notes of the earlier ones.
    for seed in 0..4 {
        let dir = tempfile::tempdir().unwrap();
        run_alone(async {
            let (lane, owner, _) = started(dir.path(), keeping(seed)).await;
            let mut log = RandomLog {
                lane: Rc::clone(&lane),
                owner,
                state: seed,
                committed: BTreeMap::new(),
            };
            for step in 0..600 {
                lane.set_key_index(key(0), step >= 150);
                log.append().await;
                if log.below(2) == 0 {
                    Box::pin(log.check_a_search(seed)).await;
                }
                if step % 200 == 199 {
                    let start = Offset(lane.ends(key(0)).unwrap().end.0 / 5);
                    lane.set_log_start(key(0), start).await.unwrap();
                }
            }
            assert!(lane.stats().key_tables_read > 20, "{:?}", lane.stats());
            lane.close().await.unwrap();
        })
        .unwrap();
    }
}

#[test]
fn the_key_index_spares_a_scan_of_the_history_and_a_limit_is_an_error() {
    // Proves that the first table has filters, and that the setting can be turned off. Without
    // filters, a search beyond its limit fails, and does not take a key for absent.
    for has_index in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        run_alone(async {
            let (lane, _, _) = started(dir.path(), small()).await;
            lane.set_key_index(key(0), true);
            lane.set_key_index(key(0), has_index);
            append_keys(&lane, 0..5_000).await;
            flushed(&lane, 0).await;
            let keys = names([0, 2_500, 9_999]);
            let (found, _) = searched(&lane, Some(&keys), NO_LIMITS).await.unwrap();
            assert_eq!(found, [0, 2_500]);
            let limits = SearchLimits {
                scanned_bytes_max: 100_000,
                ..NO_LIMITS
            };
            match searched(&lane, Some(&keys), limits).await {
                Ok((again, _)) => assert!(has_index && again == found),
                Err(error) => assert!(!has_index && matches!(error, SearchError::ScanLimit)),
            }
            let limits = SearchLimits {
                found_bytes_max: 100_000,
                ..NO_LIMITS
            };
            let all = searched(&lane, None, limits).await;
            assert!(matches!(all, Err(SearchError::FoundLimit)), "{all:?}");
            lane.close().await.unwrap();
        })
        .unwrap();
    }
}

#[test]
fn the_key_index_does_not_hide_the_hole_of_a_repair() {
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let (lane, _, _) = started(dir.path(), small()).await;
        lane.set_key_index(key(0), true);
        let lost = append_keys(&lane, 0..100).await;
        let mut hole = BatchBuilder::new(Codec::None);
        hole.stretch_to(9);
        append(&lane, key(0), &hole.build()).await;
        let end = append_keys(&lane, 100..200).await;
        flushed(&lane, 0).await;
        let scope = SearchScope {
            seeks_holes: true,
            ..scope(key(0), Offset(0), end)
        };
        let mut search = lane.begin_key_search(scope, NO_LIMITS, Searcher::new(1));
        let absent = names([9_999]);
        Box::pin(search.search_lane(Some(&absent))).await.unwrap();
        assert_eq!(search.oldest_empty_batch(), Some(lost));
        drop(search);
        lane.close().await.unwrap();
    })
    .unwrap();
}

#[test]
fn memory_is_scanned_once_in_steps_and_again_after_a_truncation() {
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let config = LaneConfig {
            wal_file_bytes: 4 << 20,
            memtable_bytes: 8 << 20,
            ..small()
        };
        let (lane, owner, _) = started(dir.path(), config).await;
        owner.truncates.set(true);
        let end = append_keys(&lane, 0..10_000).await;
        let keys = names([3, 9_995, 77_777]);
        let searcher = Searcher::new(1);
        let scope = scope(key(0), Offset(0), end);
        let mut search = lane.begin_key_search(scope, NO_LIMITS, searcher.clone());
        Box::pin(search.search_lane(Some(&keys))).await.unwrap();
        assert!(search.scanned_bytes() > 1_000_000 && searcher.pauses.get() >= 4);

        let end = append_keys(&lane, 20_000..20_010).await;
        let (found, bytes) = searched(&lane, Some(&keys), NO_LIMITS).await.unwrap();
        assert_eq!(found, [3, 9_995]);
        assert!(bytes < 5_000, "{bytes} bytes for three batches");

        durable(&lane, key(0), end).await;
        lane.truncate_to(key(0), Offset(5_000)).await.unwrap();
        append_keys(&lane, [77_777].into_iter().chain(30_000..36_000)).await;
        let (found, _) = searched(&lane, Some(&keys), NO_LIMITS).await.unwrap();
        assert_eq!(found, [3, 5_000]);
        lane.close().await.unwrap();
    })
    .unwrap();
}

#[test]
fn a_cleaning_that_passes_a_search_makes_it_fail() {
    // Proves that a key is not absent because a record after the search's end has replaced it.
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let (lane, _, _) = started(dir.path(), small()).await;
        let end = append_keys(&lane, 0..10).await;
        let scope = scope(key(0), Offset(0), end);
        let mut search = lane.begin_key_search(scope, NO_LIMITS, Searcher::new(1));
        append_keys(&lane, 0..10).await;
        let later = flushed(&lane, 0).await;
        let policy = CleanPolicy {
            min_compaction_lag_ms: 0,
            max_compaction_lag_ms: i64::MAX,
            min_cleanable_dirty_ppm: 0,
            delete_retention_ms: 1_000_000,
            removable_tombstones_end: ALL,
        };
        while lane.clean(key(0), policy, later, 10_000) {
            yield_now().await;
        }
        settled(&lane).await;
        let found = Box::pin(search.search_lane(Some(&names([4])))).await;
        assert!(matches!(found, Err(SearchError::LogChanged)), "{found:?}");
        drop(search);
        lane.close().await.unwrap();
    })
    .unwrap();
}
