//! A lane meets damage while it gathers the tables of a busy partition.

use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use streambus_proto::ids::{LeaderEpoch, Offset, TopicId};
use streambus_proto::partition::{LogEnds, PartitionKey};
use streambus_proto::records::{BatchBuilder, BatchView, Codec, NewRecord};
use streambus_shards::{disk, sleep};
use streambus_storage::{Lane, LaneConfig, LaneObserver, ReadPlan, Snapshot, StorageError};

use crate::rig::{Rig, rigged};

const KEY: PartitionKey = PartitionKey {
    topic: TopicId([3; 16]),
    index: 0,
};
const BATCHES: i64 = 600;
const DAMAGED: i64 = 60;

struct Owner;

impl LaneObserver for Owner {
    fn durable(&self, _: &[(PartitionKey, LogEnds)]) {}

    fn snapshot(&self, _: PartitionKey) -> Snapshot {
        Snapshot::default()
    }

    fn failed(&self, error: &StorageError) {
        panic!("the lane stops: {error}");
    }
}

async fn started(gathered_table_bytes: u64) -> Rc<Lane> {
    let config = LaneConfig {
        wal_file_bytes: 128 << 10,
        commit_bytes_max: 32 << 10,
        memtable_bytes: 64 << 10,
        hot_table_bytes: 12 << 10,
        block_bytes: 4 << 10,
        index_stride_bytes: 2 << 10,
        read_stride_bytes: 6 << 10,
        scrub_bytes_per_second: 0,
        gathered_table_bytes,
        ..LaneConfig::default()
    };
    let dir = Path::new("/lane");
    disk::create_dir_all(dir).unwrap();
    let (lane, recovery) = Lane::open(dir, config).await.unwrap();
    assert!(recovery.quarantined.is_empty(), "{recovery:?}");
    lane.start(Rc::new(Owner));
    lane
}

fn value(offset: i64) -> String {
    format!("<{offset:3}>").repeat(300)
}

fn place_of(offset: i64, bytes: &[u8]) -> Option<usize> {
    let value = value(offset);
    bytes
        .windows(value.len())
        .position(|it| it == value.as_bytes())
}

async fn fill(lane: &Lane, offsets: std::ops::Range<i64>) {
    for offset in offsets {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.push(&NewRecord {
            value: Some(value(offset).as_bytes()),
            ..NewRecord::default()
        });
        lane.writable().await;
        lane.append(
            KEY,
            LeaderEpoch(0),
            &BatchView::whole(&builder.build()).unwrap(),
        )
        .unwrap();
        sleep(Duration::from_millis(200)).await;
    }
    sleep(Duration::from_mins(1)).await;
}

async fn gathers_around_damage(rig: Rc<Rig>) {
    let disk = rig.world.disk(rig.host);
    let tables = || -> Vec<PathBuf> {
        let files = disk.files().into_iter().map(|(path, _)| path);
        files
            .filter(|path| path.to_string_lossy().contains("table-"))
            .collect()
    };
    let lane = started(1 << 30).await;
    fill(&lane, 0..BATCHES / 2).await;
    lane.close().await.unwrap();
    // The disk would go on listing the files that it has open.
    drop(lane);
    let find = |path: PathBuf| Some((place_of(DAMAGED, &disk.read(&path)?)? as u64, path));
    let (at, path) = tables().into_iter().find_map(find).unwrap();
    assert!(disk.rot(&path, at));

    let lane = started(150 << 10).await;
    fill(&lane, BATCHES / 2..BATCHES).await;
    let stats = lane.stats();
    assert!(stats.merges > 0 && stats.damaged == 1, "{stats:?}");
    assert_eq!(tables().len() as u64, stats.tables, "no begun table stays");
    lane.close().await.unwrap();
    assert!(tables().contains(&path), "the damaged table is kept");

    let lane = started(1 << 30).await;
    // The neighbours of the damaged batch may share its block.
    for offset in (0..BATCHES).filter(|offset| offset.abs_diff(DAMAGED) > 5) {
        let batches = match lane
            .read(KEY, Offset(offset), 2_000, Offset(offset + 1))
            .unwrap()
        {
            ReadPlan::Ready(batches) => batches,
            ReadPlan::Cold(cold) => cold.read().await.unwrap(),
        };
        let bytes: Vec<u8> = batches.bufs.iter().flat_map(|buf| buf.to_vec()).collect();
        assert!(place_of(offset, &bytes).is_some(), "offset {offset}");
    }
    lane.close().await.unwrap();
}

#[test]
fn a_damaged_table_is_kept_and_the_others_are_gathered() {
    rigged(0, |rig| async move {
        rig.on_client(gathers_around_damage(Rc::clone(&rig))).await;
    });
}
