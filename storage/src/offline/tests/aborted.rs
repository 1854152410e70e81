//! A repair keeps the aborted transactions that it can read, and reports the others.

use streambus_proto::ids::ProducerId;
use streambus_proto::records::AbortedTransaction;

use super::*;
use crate::table::notes::encode_aborted;

/// With 32 bytes each, the list of a table is in four or five blocks of 4 KiB.
const ABORTED: i64 = 500;
/// The size of the producers' state. At least one block has nothing else.
const STATE_BYTES: usize = 9_000;
const STATE_BYTE: u8 = 0xab;

fn aborted_at(offset: i64) -> AbortedTransaction {
    AbortedTransaction {
        producer_id: ProducerId(7),
        first_offset: Offset(offset),
        last_offset: Offset(offset + 1),
        last_stable_offset: Offset(offset + 2),
    }
}

fn all_aborted() -> Vec<AbortedTransaction> {
    (0..ABORTED).map(|nth| aborted_at(nth * 2)).collect()
}

/// An owner whose first snapshot has all aborted transactions.
struct Aborter(RefCell<Vec<AbortedTransaction>>);

impl LaneObserver for Aborter {
    fn durable(&self, _: &[(PartitionKey, LogEnds)]) {}

    fn snapshot(&self, _: PartitionKey) -> Snapshot {
        Snapshot {
            producers: vec![STATE_BYTE; STATE_BYTES].into(),
            aborted: self.0.take(),
        }
    }

    fn failed(&self, error: &StorageError) {
        panic!("{error}");
    }
}

/// A lane with several tables of one partition. The first one has the aborted transactions.
fn lane_with_aborted() -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let written = run_alone(async {
        let config = LaneConfig {
            merge_fan_in: 64,
            ..config()
        };
        let (lane, _) = Lane::open(dir.path(), config).await.unwrap();
        lane.start(Rc::new(Aborter(RefCell::new(all_aborted()))));
        let bytes = batch(2 * ABORTED as i32, 100, &vec![7; 18_000]);
        let view = BatchView::whole(&bytes).unwrap();
        while tables(dir.path()).len() < 2 {
            match lane.append(key(0), LeaderEpoch(0), &view) {
                Ok(_) => yield_now().await,
                Err(AppendError::Full) => lane.writable().await,
                Err(error) => panic!("append: {error}"),
            }
        }
        lane.close().await.unwrap();
    });
    written.unwrap();
    dir
}

/// Flips a bit of the first table where it has `wanted`, and repairs the lane. Returns the text of
/// the finding, and the aborted transactions that are left.
fn repaired(dir: &Path, wanted: &[u8]) -> (String, Vec<AbortedTransaction>) {
    change(&tables(dir)[0], |bytes| {
        let at = bytes.windows(wanted.len()).position(|at| at == wanted);
        bytes[at.unwrap() + wanted.len() - 1] ^= 1;
    });
    let (examined, _) = look(dir, Depth::Everything);
    assert_eq!(examined.findings.len(), 1, "{:?}", examined.findings);
    let Finding { what, lost, .. } = examined.findings[0].clone();
    assert_eq!(lost, []);
    let left = run_alone(async {
        repair(examined).await.unwrap();
        let (lane, _) = Lane::open(dir, config()).await.unwrap();
        let found = lane.aborted_between(key(0), Offset(0), Offset(i64::MAX));
        found.await.unwrap()
    });
    (what, left.unwrap())
}

#[test]
fn a_damaged_list_is_reported_and_loses_only_its_damaged_block() {
    let dir = lane_with_aborted();
    let (_, seen) = look(dir.path(), Depth::Listing);
    let end = seen.iter().find_map(|one| match one {
        LanePart::Part { offsets, .. } => Some(offsets.1),
        _ => None,
    });
    let damaged = aborted_at(ABORTED);
    let (what, left) = repaired(dir.path(), &encode_aborted(&[damaged]));
    let (topic, last) = (key(0).topic, end.unwrap().0 - 1);
    let place = format!("partition 0 of topic {topic} at offsets 0 to {last}");
    assert!(what.contains(&place), "{what}");
    assert!(what.contains("read_committed"), "{what}");
    let mut forgotten = all_aborted();
    forgotten.retain(|one| !left.contains(one));
    assert!(forgotten.contains(&damaged));
    // One block has 128 entries. If they are not aligned, it has parts of 129.
    assert!(
        (128..=129).contains(&forgotten.len()),
        "{}",
        forgotten.len()
    );
    assert_eq!(left.len() + forgotten.len(), ABORTED as usize);
}

#[test]
fn a_damaged_state_of_producers_loses_no_aborted_transaction() {
    let dir = lane_with_aborted();
    let (what, left) = repaired(dir.path(), &[STATE_BYTE; STATE_BYTES / 2]);
    assert_eq!(left.len(), ABORTED as usize);
    assert_eq!(what, "4096 bytes do not match their checksum");
}

#[test]
fn a_dropped_table_warns_of_transactions_that_began_before_it() {
    // Proves the warning, and that there is none if no earlier records are left.
    for (nth, warns) in [(0, false), (1, true)] {
        let dir = lane_with_aborted();
        fs::remove_file(&tables(dir.path())[nth]).unwrap();
        let (examined, _) = look(dir.path(), Depth::Everything);
        let what = &examined.findings[0].what;
        assert_eq!(what.contains("read_committed"), warns, "{what}");
    }
}
