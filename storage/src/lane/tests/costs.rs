//! Tests that the cost of a job grows as the job does.

use std::ops::Range;
use std::path::Path;
use std::rc::Rc;

use streambus_proto::ids::Offset;
use streambus_proto::records::{BatchBuilder, Codec, NewRecord};
use streambus_shards::run_alone;

use super::cleaning::{POLICY, flushed, record, records_of};
use super::{append, durable, key, read, settled, small, started};
use crate::config::LaneConfig;
use crate::lane::Lane;

/// No merge writes beside the cleaning.
fn roomy() -> LaneConfig {
    LaneConfig {
        wal_file_bytes: 4 << 20,
        memtable_bytes: 4 << 20,
        hot_table_bytes: 1 << 20,
        merge_budget_percent: 0,
        clean_keys_max: 1_000,
        ..small()
    }
}

/// Appends a record of about 35 bytes for each key.
async fn append_keys(lane: &Lane, keys: Range<u32>) {
    for first in keys.step_by(100) {
        let mut builder = BatchBuilder::new(Codec::None);
        for number in first..first + 100 {
            builder.push(&NewRecord {
                timestamp: 5,
                key: Some(format!("{number:010}").as_bytes()),
                value: Some(&[7; 16]),
                headers: &[],
            });
        }
        append(lane, key(0), &builder.build()).await;
    }
}

async fn offsets_of(lane: &Rc<Lane>, index: i32) -> Vec<i64> {
    records_of(lane, index, 1 << 20).await.into_keys().collect()
}

/// The files that no manifest names.
/// Unfinished tables and files of keys. The lane prepares log files at any time.
fn unfinished(dir: &Path) -> Vec<std::path::PathBuf> {
    let paths = std::fs::read_dir(dir).unwrap().map(|it| it.unwrap().path());
    paths
        .filter(|path| path.extension().is_some_and(|it| it == "new"))
        .filter(|path| path.to_string_lossy().contains("/table-"))
        .collect()
}

#[test]
fn keys_that_exceed_the_memory_are_cleaned_in_one_pass() {
    for keys in [3_000, 30_000] {
        let dir = tempfile::tempdir().unwrap();
        run_alone(async {
            let (lane, _, _) = started(dir.path(), roomy()).await;
            append_keys(&lane, 0..keys).await;
            // The second cleaning also removes records that the first has left.
            for round in 1..=2 {
                append_keys(&lane, 0..keys).await;
                let end = flushed(&lane, 0).await;
                let size = lane.size_bytes(key(0)).unwrap();
                let before = lane.stats();
                assert!(lane.clean(key(0), POLICY, end, 100));
                while lane.stats().cleanings < round {
                    settled(&lane).await;
                    streambus_shards::yield_now().await;
                }
                let written = lane.stats().cleaned_bytes - before.cleaned_bytes;
                assert!(2 * written <= 3 * size, "{written} for {size} bytes");
                assert_eq!(lane.cleaned_end(key(0)), Some(end), "{keys} keys");
                let newest: Vec<i64> = (end.0 - i64::from(keys)..end.0).collect();
                assert_eq!(offsets_of(&lane, 0).await, newest);
            }
            settled(&lane).await;
            assert_eq!(unfinished(dir.path()), [] as [&Path; 0]);
            lane.close().await.unwrap();
        })
        .unwrap();
    }
}

#[test]
fn a_damaged_file_of_keys_removes_no_record() {
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let (lane, _, _) = started(dir.path(), roomy()).await;
        append_keys(&lane, 0..3_000).await;
        append_keys(&lane, 0..1_000).await;
        let end = flushed(&lane, 0).await;
        assert!(lane.clean(key(0), POLICY, end, 100));
        let mut run = lane.begin_cleaning().unwrap();
        while lane.stats().cleaned_bytes == 0 {
            assert!(lane.clean_step(&mut run).await.unwrap());
        }
        // The first key gets the number of a record that nothing replaces.
        let [path] = &unfinished(dir.path())[..] else {
            panic!("one file has the keys");
        };
        let mut bytes = std::fs::read(path).unwrap();
        bytes[16..20].copy_from_slice(&2_500_u32.to_le_bytes());
        std::fs::write(path, bytes).unwrap();
        while lane.clean_step(&mut run).await.unwrap() {}
        assert_eq!(lane.cleaned_end(key(0)), Some(Offset(1_000)));
        assert_eq!(offsets_of(&lane, 0).await, (0..4_000).collect::<Vec<_>>());
        lane.close().await.unwrap();
    })
    .unwrap();
}

#[test]
fn a_cleaning_leaves_the_space_of_appends_and_ends_when_it_is_withdrawn() {
    // The least free space, whether it is withdrawn, and how far it gets.
    for (free_bytes_min, is_withdrawn, cleaned) in [(1 << 60, false, 1_000), (0, true, 0)] {
        let dir = tempfile::tempdir().unwrap();
        run_alone(async {
            let (lane, _, _) = started(dir.path(), roomy()).await;
            append_keys(&lane, 0..3_000).await;
            append_keys(&lane, 0..3_000).await;
            let end = flushed(&lane, 0).await;
            lane.state.borrow_mut().conditions.free_bytes_min = free_bytes_min;
            assert!(lane.clean(key(0), POLICY, end, 100));
            let mut run = lane.begin_cleaning().unwrap();
            assert!(lane.clean_step(&mut run).await.unwrap());
            if is_withdrawn {
                lane.clean_no_more(key(0));
            }
            while lane.clean_step(&mut run).await.unwrap() {}
            assert_eq!(lane.cleaned_end(key(0)), Some(Offset(cleaned)));
            assert_eq!(offsets_of(&lane, 0).await.len(), 6_000);
            lane.close().await.unwrap();
        })
        .unwrap();
    }
}

#[test]
fn a_batch_that_does_not_fit_its_answer_is_read_once() {
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let config = LaneConfig {
            cache_bytes: 0,
            ..roomy()
        };
        let (lane, _, _) = started(dir.path(), config).await;
        append(&lane, key(0), &crate::samples::batch(1, 5, &[1; 9_000])).await;
        let end = flushed(&lane, 0).await;
        settled(&lane).await;
        // Whether it may exceed the limit, whether it comes, and whether the disk is read.
        for (whole_first, expected) in [(false, (0, true)), (false, (0, false)), (true, (1, true))]
        {
            let before = lane.stats().table_read_bytes;
            let Ok(crate::ReadPlan::Cold(cold)) = lane.read(key(0), Offset(0), 1_000, end) else {
                panic!("it is only in a table");
            };
            let batches = cold.whole_first(whole_first).read().await.unwrap();
            let has_read = lane.stats().table_read_bytes > before;
            assert_eq!((batches.next_offset.0, has_read), expected);
        }
        lane.close().await.unwrap();
    })
    .unwrap();
}

/// Gives each partition two values of a key in one table, and has them cleaned.
async fn request_all(lane: &Rc<Lane>, count: i32) {
    for index in (0..count).chain(0..count) {
        append(lane, key(index), &record(b"a", Some(1), None)).await;
    }
    flushed(lane, count - 1).await;
    for index in 0..count {
        assert!(lane.clean(key(index), POLICY, Offset(2), 10_000));
    }
}

#[test]
fn each_of_many_partitions_is_cleaned_at_the_same_cost() {
    let costs = [120, 1_200].map(|count| {
        let dir = tempfile::tempdir().unwrap();
        let cost = run_alone(async {
            let (lane, _, _) = started(dir.path(), roomy()).await;
            request_all(&lane, count).await;
            let before = lane.stats();
            while lane.stats().cleanings < count as u64 {
                streambus_shards::yield_now().await;
            }
            settled(&lane).await;
            let after = lane.stats();
            assert_eq!(offsets_of(&lane, count / 2).await, [1]);
            lane.close().await.unwrap();
            [
                after.manifest_bytes - before.manifest_bytes,
                after.table_read_bytes - before.table_read_bytes,
            ]
        });
        cost.unwrap().map(|bytes| bytes / count as u64)
    });
    let [[manifests, _], [more_manifests, read]] = costs;
    assert!(more_manifests < 2 * manifests, "{costs:?}");
    assert!(read < 32 << 10, "{costs:?}");
}

#[test]
fn a_partition_that_changes_before_its_shared_table_is_published_is_left_out() {
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let (lane, owner, _) = started(dir.path(), roomy()).await;
        owner.truncates.set(true);
        request_all(&lane, 400).await;
        // The requests wake the keeper, which must not clean beside this run.
        let requests = std::mem::take(&mut lane.state.borrow_mut().cleans);
        settled(&lane).await;
        lane.state.borrow_mut().cleans = requests;
        let mut run = lane.begin_cleaning().unwrap();
        while lane.state.borrow().cleans.contains_key(&key(3)) {
            assert!(lane.clean_step(&mut run).await.unwrap());
        }
        assert_eq!(lane.stats().cleanings, 0, "the table is not published");
        lane.state.borrow_mut().cleans.clear();
        lane.truncate_to(key(1), Offset(1)).await.unwrap();
        lane.reset_to(key(2), Offset(0)).await.unwrap();
        append(&lane, key(2), &record(b"b", Some(2), None)).await;
        durable(&lane, key(2), Offset(1)).await;
        // This run stands in for the keeper, which is the only writer of the manifest.
        settled(&lane).await;
        while lane.clean_step(&mut run).await.unwrap() {}
        // After a flush, only the manifest knows of the cut.
        append(&lane, key(1), &record(b"b", Some(2), None)).await;
        flushed(&lane, 1).await;
        let mut lane = lane;
        for _ in 0..2 {
            for (index, left) in (0..).zip([&[1][..], &[0, 1], &[0], &[1]]) {
                assert_eq!(offsets_of(&lane, index).await, left, "partition {index}");
            }
            lane.close().await.unwrap();
            lane = started(dir.path(), roomy()).await.0;
        }
        lane.close().await.unwrap();
    })
    .unwrap();
}

#[test]
fn small_batches_in_memory_are_read_as_few_slices() {
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let (lane, _, _) = started(dir.path(), roomy()).await;
        let batch = |bytes| crate::samples::batch(1, 5, &vec![1; bytes]);
        for (count, bytes) in [(100, 10), (1, 2_000), (3, 10), (1, 2_000), (100, 10)] {
            for _ in 0..count {
                append(&lane, key(0), &batch(bytes)).await;
            }
        }
        durable(&lane, key(0), Offset(205)).await;
        let all = read(&lane, key(0), Offset(0), 1 << 20).await;
        assert_eq!((all.bufs.len(), all.next_offset), (7, Offset(205)));
        let small = batch(10).len();
        let some = read(&lane, key(0), Offset(20), 31 * small - 1).await;
        assert_eq!((some.bytes, some.next_offset), (30 * small, Offset(50)));
        assert_eq!(*some.bufs[0], all.bufs[0][20 * small..50 * small]);
        lane.close().await.unwrap();
    })
    .unwrap();
}

#[test]
fn small_batches_are_packed_for_their_second_reader_if_there_is_memory() {
    for memtables_kept_bytes in [0, 1 << 20] {
        let dir = tempfile::tempdir().unwrap();
        run_alone(async {
            let config = LaneConfig {
                memtables_kept_bytes,
                ..roomy()
            };
            let (lane, _, _) = started(dir.path(), config).await;
            for _ in 0..100 {
                append(&lane, key(0), &crate::samples::batch(1, 5, &[1; 10])).await;
            }
            durable(&lane, key(0), Offset(100)).await;
            let from = async |offset| read(&lane, key(0), Offset(offset), 1 << 20).await.bufs;
            let first = from(0).await;
            assert_eq!(lane.stats().memtables_kept_bytes, 0);
            let second = from(0).await;
            let later = from(50).await;
            assert_eq!(*first[0], *second[0]);
            let is_shared = second[0].as_ptr_range().end == later[0].as_ptr_range().end;
            assert_eq!(is_shared, memtables_kept_bytes > 0);
            assert_eq!(is_shared, lane.stats().memtables_kept_bytes > 0);
            lane.close().await.unwrap();
        })
        .unwrap();
    }
}
