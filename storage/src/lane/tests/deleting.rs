//! Tests the deletion of large files in pieces.

use std::time::Duration;

use streambus_shards::sim::{self, Simulation};
use streambus_shards::{File, OpenOptions, disk, now, sleep};

use super::adopting::{bulk, load, verify, writing_once};
use super::*;
use crate::samples::WRITE_ONCE;

const DIR: &str = "/data/lane";
const PIECE_BYTES: u64 = 4 << 10;

fn config() -> LaneConfig {
    LaneConfig {
        delete_piece_bytes: PIECE_BYTES,
        // No table is replaced before the test deletes it.
        hot_table_bytes: 1 << 20,
        ..bulk()
    }
}

async fn table_bytes() -> u64 {
    let mut bytes = 0;
    for name in disk::list(Path::new(DIR)).unwrap() {
        let file = File::open(&Path::new(DIR).join(&name), OpenOptions::default()).await;
        let table = file.ok().filter(|_| name.starts_with("table-"));
        bytes += table.map_or(0, |file| file.len().unwrap());
    }
    bytes
}

/// Runs a test on a lane with some megabytes of tables.
fn with_tables(test: impl AsyncFnOnce(Rc<Lane>) + Send + 'static) {
    let report = sim::run(Simulation::new(1), move |world| async move {
        let host = world.add_host([10, 0, 0, 1].into());
        world.disk(host).create_dir_all("/data");
        world.boot(host);
        let run = async move {
            let lane = writing_once(Path::new(DIR), config()).await;
            load(&lane, 0..100).await;
            assert!(table_bytes().await > 4 << 20);
            test(lane).await;
        };
        world.spawn_on(host, run).await;
    });
    assert_eq!(report.result, Ok(()));
}

async fn drop_all(lane: &Lane) {
    for index in 0..4 {
        lane.drop_partition(key(index)).await.unwrap();
    }
}

/// The number of different sizes that the tables have until they are gone.
async fn steps_until_gone() -> usize {
    let began = now();
    let mut sizes = vec![table_bytes().await];
    while sizes.last() != Some(&0) {
        assert!(began.elapsed() < Duration::from_secs(5), "{sizes:?}");
        sleep(Duration::from_millis(1)).await;
        sizes.push(table_bytes().await);
        sizes.dedup();
    }
    sizes.len()
}

#[test]
fn beside_commits_a_table_goes_in_pieces() {
    with_tables(async |lane| {
        drop_all(&lane).await;
        assert!(steps_until_gone().await > 40);
    });
}

#[test]
fn a_disk_that_is_short_of_space_gets_all_at_once() {
    with_tables(async |lane| {
        drop_all(&lane).await;
        adopting::until(|| !lane.state.borrow().doomed.is_empty()).await;
        lane.tend(LaneConditions {
            is_short_of_space: true,
            ..WRITE_ONCE
        });
        assert!(steps_until_gone().await < 15);
    });
}

#[test]
fn the_next_start_deletes_what_is_left() {
    with_tables(async |lane| {
        let whole = table_bytes().await;
        drop_all(&lane).await;
        while table_bytes().await == whole {
            sleep(Duration::from_millis(1)).await;
        }
        lane.close().await.unwrap();
        assert!(table_bytes().await > 0);
        let (lane, _, recovery) = started(Path::new(DIR), config()).await;
        assert!(recovery.quarantined.is_empty());
        steps_until_gone().await;
        load(&lane, 0..10).await;
        verify(&lane, 10).await;
    });
}

#[test]
fn a_table_stays_whole_for_its_reader() {
    with_tables(async |lane| {
        let range = lane.state.borrow().partition(key(1)).unwrap().ranges[0].clone();
        drop_all(&lane).await;
        while table_bytes().await > range.table.file_bytes {
            sleep(Duration::from_millis(1)).await;
        }
        let blocks = range.table.blocks_of(&(0..range.table.footer.data_bytes));
        range.table.read_blocks(blocks).await.unwrap();
        drop(range);
        lane.tend(WRITE_ONCE);
        steps_until_gone().await;
    });
}

#[test]
fn a_quiet_disk_gets_pieces_too_because_a_load_may_begin() {
    with_tables(async |lane| {
        let ranges_of = |index| {
            lane.state
                .borrow()
                .partition(key(index))
                .unwrap()
                .ranges
                .clone()
        };
        let readers: Vec<_> = (0..4).map(ranges_of).collect();
        drop_all(&lane).await;
        sleep(disk::COMMITS_EXPECTED * 3).await;
        drop(readers);
        lane.tend(WRITE_ONCE);
        let steps = steps_until_gone().await;
        assert!(!lane.state.borrow().config.device.has_commits(now()));
        assert!(steps > 25, "{steps}");
    });
}

#[test]
fn a_hard_link_to_a_table_keeps_its_contents() {
    let dir = tempfile::tempdir().unwrap();
    let copy = tempfile::tempdir().unwrap();
    let tables = |dir: &Path| {
        let mut names = disk::list(dir).unwrap();
        names.retain(|name| name.starts_with("table-"));
        names
    };
    run_alone(async {
        let lane = writing_once(dir.path(), config()).await;
        load(&lane, 0..20).await;
        let link = |name: &String| {
            let link = copy.path().join(name);
            std::fs::hard_link(dir.path().join(name), &link).unwrap();
            (std::fs::read(&link).unwrap(), link)
        };
        let links: Vec<_> = tables(dir.path()).iter().map(link).collect();
        assert!(!links.is_empty());
        drop_all(&lane).await;
        adopting::until(|| tables(dir.path()).is_empty()).await;
        for (contents, link) in links {
            assert!(std::fs::read(&link).unwrap() == contents, "{link:?}");
        }
        lane.close().await.unwrap();
    })
    .unwrap();
}
