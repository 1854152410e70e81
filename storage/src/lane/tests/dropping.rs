//! Tests that a call that waits does not create a partition that was dropped meanwhile.

use streambus_shards::{Task, spawn};

use super::*;

#[derive(Debug, Clone, Copy)]
enum Call {
    Truncate,
    Reset,
    MoveStart,
    Drop,
}

/// Begins a call for partition 0, and lets it run until it waits.
async fn begin(lane: &Rc<Lane>, call: Call) -> Task<Result<(), StorageError>> {
    let lane = Rc::clone(lane);
    let begun = Rc::new(Cell::new(false));
    let has_begun = Rc::clone(&begun);
    let task = spawn(async move {
        begun.set(true);
        match call {
            Call::Truncate => lane.truncate_to(key(0), Offset(5)).await.map(drop),
            Call::Reset => lane.reset_to(key(0), Offset(5)).await.map(drop),
            Call::MoveStart => lane.set_log_start(key(0), Offset(5)).await,
            Call::Drop => lane.drop_partition(key(0)).await,
        }
    });
    while !has_begun.get() {
        yield_now().await;
    }
    task
}

/// Begins the calls while the WAL is full, and then makes room. Checks that the partition is gone,
/// and that a later reset creates it.
fn check(exists: bool, calls: [Call; 2]) {
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let (lane, _) = Lane::open(dir.path(), small()).await.unwrap();
        for _ in 0..if exists { 10 } else { 0 } {
            append(&lane, key(0), &batch(1, 0, b"one")).await;
        }
        let start = Some(Offset(0));
        let fill = || {
            apply(
                &mut lane.state.borrow_mut(),
                RecordKind::LogStart,
                key(1),
                start,
            )
        };
        while fill().is_ok() {}
        let tasks = [begin(&lane, calls[0]).await, begin(&lane, calls[1]).await];
        lane.start(Rc::new(Owner::default()));
        for (call, task) in calls.into_iter().zip(tasks) {
            let result = task.await;
            assert_eq!(lane.ends(key(0)), None, "after {call:?}");
            match (call, result) {
                (Call::Drop, result) => result.unwrap(),
                (_, Err(StorageError::UnknownPartition(_))) => {}
                other => panic!("{other:?}"),
            }
        }
        let ends = lane.reset_to(key(0), Offset(7)).await.unwrap();
        assert_eq!((ends.start, ends.end), (Offset(7), Offset(7)));
        lane.close().await.unwrap();
    })
    .unwrap();
}

#[test]
fn a_truncation_does_not_create_a_dropped_partition() {
    check(true, [Call::Drop, Call::Truncate]);
}

#[test]
fn a_reset_does_not_create_a_dropped_partition() {
    check(true, [Call::Drop, Call::Reset]);
}

#[test]
fn a_log_start_does_not_create_a_dropped_partition() {
    check(true, [Call::Drop, Call::MoveStart]);
}

#[test]
fn a_reset_does_not_create_a_partition_that_was_dropped_before_its_first_record() {
    check(false, [Call::Reset, Call::Drop]);
}
