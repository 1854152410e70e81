//! A clean stop closes the WAL, so damage of its last commit does not pass for a crash.

use streambus_shards::disk;

use super::*;
use crate::names;

const DIR: &str = "/data/lane-0";

/// Opens the lane, appends `count` commits of one block each, and closes it.
async fn run_and_stop(count: usize) {
    let (lane, recovery) = Lane::open(Path::new(DIR), small_wal_files()).await.unwrap();
    assert_eq!(recovery.cut_bytes, 0);
    let owner = Rc::new(Owner::default());
    lane.start(Rc::clone(&owner) as Rc<dyn LaneObserver>);
    let bytes = batch(1, 100, &[7; 100]);
    for _ in 0..count {
        let view = BatchView::whole(&bytes).unwrap();
        lane.append(key(0), LeaderEpoch(0), &view).unwrap();
        owner.moved.notified().await;
    }
    lane.close().await.unwrap();
}

/// Flips a bit at this distance from the start of the last commit with records.
async fn damage_last_commit(distance: u64) -> Remedy {
    let mut last = None;
    let see = &mut |part| {
        if let LanePart::Commit {
            epoch, position, ..
        } = part
        {
            last = Some((epoch, position));
        }
    };
    examine(Path::new(DIR), Depth::Listing, &SoleOwner, see).await;
    let (epoch, position) = last.unwrap();
    flip(
        &Path::new(DIR).join(names::wal(epoch)),
        (position + distance) as usize,
    )
    .await;
    Remedy::CutWal { epoch, position }
}

async fn wal_bytes() -> Vec<u8> {
    let path = Path::new(DIR).join(names::wal(1));
    disk::read_file(&path).await.unwrap()
}

#[test]
fn a_damaged_last_commit_is_found_wherever_the_log_ends() {
    // A file has room for 15 commits. The damage is in a commit's header, a record's, or a batch.
    for (count, distance) in [3, 14, 15, 16, 30]
        .into_iter()
        .zip([20, 100, 200].into_iter().cycle())
    {
        simulated(count as u64, async move {
            run_and_stop(count).await;
            // The repair closes the log too.
            for left in [count - 1, count - 2] {
                let remedy = damage_last_commit(distance).await;
                let refused = Lane::open(Path::new(DIR), small_wal_files()).await.err();
                assert!(
                    matches!(refused, Some(StorageError::Corrupt { .. })),
                    "{refused:?}"
                );
                let examined =
                    examine(Path::new(DIR), Depth::Listing, &SoleOwner, &mut |_| {}).await;
                let remedies: Vec<_> = examined.findings.iter().map(|it| it.remedy).collect();
                assert_eq!(remedies, [remedy]);
                assert_eq!(repair(examined).await.unwrap(), []);
                assert_eq!(kept(Path::new(DIR)).await.len(), left);
            }
        });
    }
}

#[test]
fn a_closed_log_goes_on_and_is_closed_only_once() {
    simulated(1, async {
        run_and_stop(2).await;
        let closed = wal_bytes().await;
        run_and_stop(0).await;
        assert!(wal_bytes().await == closed);
        run_and_stop(2).await;
        assert_eq!(kept(Path::new(DIR)).await.len(), 4);
    });
}

#[test]
fn a_damaged_closing_commit_loses_nothing_and_the_next_stop_closes_again() {
    simulated(1, async {
        run_and_stop(2).await;
        damage_last_commit(4_096 + 20).await;
        run_and_stop(0).await;
        assert_eq!(kept(Path::new(DIR)).await.len(), 2);
        damage_last_commit(100).await;
        assert!(Lane::open(Path::new(DIR), config()).await.is_err());
    });
}
