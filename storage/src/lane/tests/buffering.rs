//! Tests the crash buffer. A lane that is not started commits nothing, and dropping it is a crash.

use std::time::Duration;

use streambus_shards::sim::{self, Kill, RandomStream, Simulation, mutated};
use streambus_shards::{SurvivingMemory, disk, now, sleep};

use super::*;
use crate::wal::crash_buffer::{BatchPlace, CrashBuffer, DurableEnd};

const DIR: &str = "/data";
const BUFFER_BYTES: usize = 8 << 10;

fn on_a_host(body: impl AsyncFnOnce() + 'static) {
    let report = sim::run(Simulation::new(1), |world| {
        let host = world.add_host([10, 0, 0, 1].into());
        world.boot(host);
        world.spawn_on(host, async move { body().await })
    });
    report.result.unwrap();
}

async fn new_memory(id: u64, bytes: usize) -> SurvivingMemory {
    let created = SurvivingMemory::create(None, id, Path::new("/owner"), bytes);
    created.await.unwrap()
}

fn left_memory(id: u64) -> Option<SurvivingMemory> {
    SurvivingMemory::find(None, id, Path::new("/owner")).unwrap()
}

async fn attach(lane: &Lane, id: u64) {
    lane.attach_crash_buffer(new_memory(id, BUFFER_BYTES).await);
    lane.open_crash_buffer();
}

async fn opened(dir: &str) -> (Rc<Lane>, Recovery) {
    Lane::open(Path::new(dir), small()).await.unwrap()
}

/// Opens a lane, and replays the buffer with this id.
async fn replayed(dir: &str, id: u64) -> (Rc<Lane>, Recovery, Option<usize>) {
    let (lane, recovery) = opened(dir).await;
    let replay = lane.replay_crash_buffer(recovery, left_memory(id).unwrap());
    Box::pin(replay).await.unwrap()
}

/// Appends a batch in leader epoch 4, and returns whether the buffer has taken it.
fn buffered(lane: &Lane, key: PartitionKey, bytes: &[u8]) -> bool {
    let batch = BatchView::whole(bytes).unwrap();
    let before = lane.ends(key).map_or(Offset(0), |ends| ends.end);
    lane.append(key, LeaderEpoch(4), &batch).unwrap();
    lane.buffer_newest(key, before, LeaderEpoch(4), &batch)
}

fn end_of(lane: &Lane, index: i32) -> i64 {
    lane.ends(key(index)).map_or(0, |ends| ends.durable_end.0)
}

#[test]
fn buffered_batches_return_with_their_producers_unless_one_before_them_is_lost() {
    on_a_host(async || {
        let (lane, _) = opened(DIR).await;
        attach(&lane, 1).await;
        let bytes = produced(2, 5, b"tick");
        assert!(buffered(&lane, key(0), &bytes) && buffered(&lane, key(1), &bytes));
        lane.append(key(1), LeaderEpoch(4), &BatchView::whole(&bytes).unwrap())
            .unwrap();
        assert!(buffered(&lane, key(0), &bytes) && buffered(&lane, key(1), &bytes));
        // The batch of a compacted replica, behind a gap.
        let mut copy = bytes.clone();
        crate::samples::place(&mut copy, Offset(7), LeaderEpoch(2));
        let copy = BatchView::whole(&copy).unwrap();
        lane.append_replica(key(2), &copy).unwrap();
        assert!(lane.buffer_newest(key(2), Offset(0), LeaderEpoch(2), &copy));
        drop(lane);

        for expected in [4, 0] {
            let (lane, recovery, batches) = replayed(DIR, 1).await;
            assert_eq!(batches, Some(expected));
            assert_eq!([0, 1, 2].map(|index| end_of(&lane, index)), [4, 2, 9]);
            assert_eq!(recovery.partitions[0].tail.len(), 2);
            assert_eq!(lane.leader_epochs(key(0)), [(LeaderEpoch(4), Offset(0))]);
        }
    });
}

#[test]
fn a_full_buffer_refuses_batches_until_a_commit() {
    on_a_host(async || {
        let config = keeping(1);
        let (lane, ..) = started(Path::new(DIR), config.clone()).await;
        let kept_bytes = || lane.state.borrow().config.memtables_kept_bytes;
        attach(&lane, 1).await;
        assert_eq!(kept_bytes(), config.memtables_kept_bytes - BUFFER_BYTES);
        let bytes = batch(1, 5, &[7; 3_000]);
        let taken = [(); 3].map(|()| buffered(&lane, key(0), &bytes));
        assert_eq!(taken, [true, true, false]);
        durable(&lane, key(0), Offset(3)).await;
        assert!(buffered(&lane, key(0), &bytes));

        assert!(lane.release_crash_buffer().is_none() && !lane.has_crash_buffer());
        assert!(!buffered(&lane, key(0), &bytes));
        durable(&lane, key(0), Offset(5)).await;
        let memory = lane.release_crash_buffer().unwrap();
        assert_eq!(kept_bytes(), config.memtables_kept_bytes);
        let mut ring = vec![1; BUFFER_BYTES - 64];
        memory.read(64, &mut ring);
        assert!(ring.iter().all(|byte| *byte == 0), "synced records stay");
    });
}

#[test]
fn buffered_batches_share_a_commit_each_millisecond_unless_another_record_needs_one() {
    const MOMENT: Duration = Duration::from_micros(20);
    on_a_host(async || {
        let (lane, ..) = started(Path::new(DIR), small()).await;
        attach(&lane, 1).await;
        let bytes = batch(1, 5, b"tick");
        let open_commit = || lane.state.borrow().wal.place().commit_id;
        // The simulated disk draws its times, and only a fast commit leaves time for a delay.
        let mut delays = 0;
        for round in 0..200 {
            sleep(Duration::from_millis(5)).await;
            let began = now();
            let first = open_commit();
            assert!(buffered(&lane, key(0), &bytes));
            sleep(MOMENT).await;
            assert_eq!(open_commit(), first + 1, "after a pause, nothing waits");
            durable(&lane, key(0), Offset(2 * round + 1)).await;
            assert!(buffered(&lane, key(0), &bytes));
            sleep(MOMENT).await;
            if began.elapsed() + MOMENT < Duration::from_millis(1) {
                delays += 1;
                assert_eq!(open_commit(), first + 1, "the second batch waits");
                if round % 2 == 0 {
                    let unbuffered = BatchView::whole(&bytes).unwrap();
                    lane.append(key(1), LeaderEpoch(4), &unbuffered).unwrap();
                    sleep(MOMENT).await;
                } else {
                    // Simulated timers fire late.
                    sleep(Duration::from_micros(1_200).saturating_sub(began.elapsed())).await;
                }
                assert_eq!(open_commit(), first + 2, "round {round}");
            }
            durable(&lane, key(0), Offset(2 * round + 2)).await;
            if delays == 10 {
                return;
            }
        }
        panic!("only {delays} commits were fast enough");
    });
}

#[test]
fn no_batch_is_buffered_behind_a_control_record_that_is_not_durable() {
    on_a_host(async || {
        let (lane, ..) = started(Path::new(DIR), small()).await;
        attach(&lane, 1).await;
        let bytes = batch(1, 5, b"tick");
        assert!(buffered(&lane, key(0), &bytes));
        assert!(lane.retain_from(key(0), Offset(9)).is_some());
        assert!(!buffered(&lane, key(0), &bytes));
        durable(&lane, key(0), Offset(10)).await;
        assert!(buffered(&lane, key(0), &bytes));
    });
}

/// Appends one batch to partition 1 in each of `commits` commits, and closes no log.
async fn commit_without_a_buffer(commits: i64) {
    let (lane, ..) = started(Path::new(DIR), small()).await;
    for _ in 0..commits {
        let end = append(&lane, key(1), &batch(1, 5, b"other")).await;
        durable(&lane, key(1), end).await;
    }
    lane.stop_writing();
    // Its tasks may still be preparing a file.
    sleep(Duration::from_secs(1)).await;
}

#[test]
fn a_buffer_is_not_replayed_onto_another_lane_or_state() {
    // Each row: whether the disk goes back by one commit, and the commits of another run after it.
    for (goes_back, commits) in [(true, 0), (true, 1), (false, 1), (false, 2)] {
        on_a_host(async move || {
            commit_without_a_buffer(1).await;
            let wal = Path::new(DIR).join(names::wal(1));
            let earlier = disk::read_file(&wal).await.unwrap();
            commit_without_a_buffer(1).await;
            // The replayed file counts as memory, which a lane that is not started never frees.
            let roomy = LaneConfig {
                memtable_bytes: 512 << 10,
                ..small()
            };
            let (lane, _) = Lane::open(Path::new(DIR), roomy).await.unwrap();
            attach(&lane, 1).await;
            assert!(buffered(&lane, key(0), &batch(1, 5, b"tick")));
            drop(lane);
            assert_eq!(replayed("/other", 1).await.2, None);
            if goes_back {
                disk::replace_file(&wal, earlier).await.unwrap();
            }
            commit_without_a_buffer(commits).await;
            let (lane, _, batches) = replayed(DIR, 1).await;
            assert_eq!(
                (batches, end_of(&lane, 0)),
                (None, 0),
                "{goes_back} {commits}"
            );
        });
    }
}

#[test]
fn a_retired_buffer_fits_a_later_state_of_its_lane_but_no_earlier_one() {
    on_a_host(async || {
        let (lane, _) = opened(DIR).await;
        attach(&lane, 1).await;
        assert!(buffered(&lane, key(0), &batch(1, 5, b"tick")));
        drop(lane);
        let wal = Path::new(DIR).join(names::wal(1));
        let earlier = disk::read_file(&wal).await.unwrap();
        assert_eq!(replayed(DIR, 1).await.2, Some(1));
        commit_without_a_buffer(2).await;
        assert_eq!(replayed(DIR, 1).await.2, Some(0));
        disk::replace_file(&wal, earlier).await.unwrap();
        assert_eq!(replayed(DIR, 1).await.2, None, "an older lane fits");
    });
}

#[test]
#[should_panic(expected = "an older lane fits")]
fn a_retired_buffer_that_fits_any_state_is_found() {
    streambus_planted::plant(Some("replay-onto-another-state"));
    a_retired_buffer_fits_a_later_state_of_its_lane_but_no_earlier_one();
}

#[test]
fn a_buffer_keeps_its_bytes_and_no_bytes_are_too_much() {
    on_a_host(async || {
        let nonce = Nonce(3);
        let end = DurableEnd {
            commit_id: 5,
            last_run: Some(6),
        };
        let place = BatchPlace {
            commit_id: 5,
            key: key(1),
            previous_end: Offset(8),
            base_offset: Offset(9),
            leader_epoch: LeaderEpoch(2),
        };
        let stored = batch(1, 5, b"tick");
        let mut buffer = CrashBuffer::new(new_memory(1, 192).await, nonce, end, 7);
        assert!(buffer.push(place, &stored));
        let mut bytes = vec![0; 192];
        buffer.memory().read(0, &mut bytes);
        let header = b"SBCB\x01\0\0\0\x03\0\0\0\0\0\0\0\x06\0\0\0\x05\0\0\0\x07\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x79\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0";
        let entry = b"\x05\0\0\0\0\0\0\0\x03\x03\x03\x03\x03\x03\x03\x03\x03\x03\x03\x03\x03\x03\x03\x03\x01\0\0\0\x02\0\0\0\x08\0\0\0\0\0\0\0\x09\0\0\0\0\0\0\0A\0\0\0\xa8\x67\x08\xf8";
        assert_eq!(bytes[..185], [&header[..], entry, &stored].concat());
        let recover = |bytes: &[u8]| {
            let mut memory = left_memory(1).unwrap();
            memory.write(0, &bytes[..bytes.len().min(192)]);
            CrashBuffer::recover(memory, nonce, end).map(|(_, batches)| batches)
        };
        assert_eq!(recover(&bytes), Some(vec![(place, stored)]));
        mutated(&[bytes], |bytes| {
            let batches = recover(bytes).unwrap_or_default();
            assert!(batches.iter().all(|(found, _)| *found == place));
        });
    });
}

/// What the lives of one history have acknowledged: the end of each partition.
type Acknowledged = Rc<RefCell<[i64; 3]>>;

/// A batch that names its own offset.
fn numbered(offset: i64, bytes: u64) -> Vec<u8> {
    let mut payload = offset.to_le_bytes().to_vec();
    payload.resize(8 + bytes as usize, 7);
    batch(1, 5, &payload)
}

/// Recovers and checks the lane, and appends until the host is killed. `mark` has the buffer's id.
async fn live(world: World, mark: Rc<Cell<u64>>, acknowledged: Acknowledged) {
    let lane = match mark.get() {
        0 => opened(DIR).await.0,
        id => {
            let (lane, _, batches) = replayed(DIR, id).await;
            assert!(batches.is_some(), "the buffer does not fit");
            lane
        }
    };
    for (index, end) in (0..).zip(*acknowledged.borrow()) {
        assert!(end_of(&lane, index) >= end, "an acknowledged batch is lost");
    }
    lane.start(Rc::new(Owner::default()));
    for key in lane.partitions() {
        for (offset, bytes) in read_all(&lane, key, Offset(0), 1 << 20).await {
            assert_eq!(bytes[61..69], offset.0.to_le_bytes());
        }
    }
    attach(&lane, mark.get() + 1).await;
    mark.set(mark.get() + 1);
    let draw = |end| world.below(RandomStream::Workload, end);
    loop {
        sleep(Duration::from_micros(draw(200))).await;
        let index = draw(3) as usize;
        let key = key(index as i32);
        let before = lane.ends(key).map_or(Offset(0), |ends| ends.end);
        let bytes = numbered(before.0, draw(2_000));
        let batch = BatchView::whole(&bytes).unwrap();
        if lane.append(key, LeaderEpoch(0), &batch).is_err() {
            continue;
        }
        let is_buffered = draw(8) > 0 && lane.buffer_newest(key, before, LeaderEpoch(0), &batch);
        let end = &mut acknowledged.borrow_mut()[index];
        *end = end_of(&lane, index as i32).max(*end);
        *end += i64::from(is_buffered && *end == before.0);
    }
}

fn kill_at_random(seed: u64) {
    let report = sim::run(Simulation::new(seed), |world| async move {
        let host = world.add_host([10, 0, 0, 1].into());
        let mark = Rc::<Cell<u64>>::default();
        let acknowledged = Acknowledged::default();
        for _ in 0..30 {
            world.boot(host);
            let life = live(world.clone(), Rc::clone(&mark), Rc::clone(&acknowledged));
            world.spawn_on(host, Box::pin(life)).detach();
            // Many kills meet the start and its replay.
            let micros = world.below(RandomStream::Workload, 16_000);
            sleep(Duration::from_micros(micros)).await;
            world.kill(host, Kill::Process);
            // The disk ends the writes of the killed process.
            sleep(Duration::from_secs(1)).await;
        }
        assert!(acknowledged.borrow().iter().all(|end| *end > 0));
    });
    if let Err(failure) = report.result {
        panic!("seed {seed}: {failure}");
    }
}

#[test]
fn buffered_batches_survive_kills_also_during_their_replay() {
    (0..12).for_each(kill_at_random);
}

#[test]
#[should_panic(expected = "an acknowledged batch is lost")]
fn a_buffer_that_frees_a_commit_too_early_is_found() {
    streambus_planted::plant(Some("unbuffer-a-commit-early"));
    (0..12).for_each(kill_at_random);
}
