use std::collections::VecDeque;
use std::time::Duration;

use streambus_proto::ids::{Offset, TopicId};
use streambus_proto::partition::PartitionKey;

use super::*;
use crate::groups::dice::Dice;

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;

fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

#[test]
fn a_backlog_is_never_younger_than_its_first_record() {
    let mut timer = UploadTimer::default();
    let mut waited = |start: i64, end: i64, second: i64| {
        let now = Duration::from_secs(second.unsigned_abs());
        let waited = timer.waited(Offset(start)..Offset(end), now);
        waited.as_secs().cast_signed()
    };
    for second in 0..1_000 {
        assert_eq!(waited(0, second + 1, second), second);
    }
    for start in [1, 500, 990] {
        let excess = waited(start, 1_000, 1_000) - (1_000 - start);
        assert!((0..150).contains(&excess), "{excess} at {start}");
    }
    assert_eq!(
        [waited(999, 1_000, 1_000), waited(1_000, 1_000, 1_001)],
        [1, 0]
    );
}

#[test]
fn uploads_are_full_or_old_or_make_room() {
    use DiskRoom::{Enough, Little, Spent};
    let limits = UploadLimits {
        age: ms(60_000),
        object_bytes: 16 * MIB,
    };
    // Each offset has a KiB. A row has the second, the stable and the waiting KiB, the room on the
    // disk, and the KiB to upload.
    let tables: [&[_]; 6] = [
        &[
            (0, 5, 5, Enough, 0),
            (59, 9, 9, Enough, 0),
            (60, 9, 9, Enough, 9),
        ],
        &[
            (0, 40_000, 40_000, Enough, 32_768),
            (1, 99_000, 99_000, Enough, 65_536),
        ],
        // An open transaction lets a little through at a time.
        &[
            (0, 5, 90_000, Enough, 0),
            (60, 5, 90_000, Enough, 5),
            (61, 5, 90_000, Enough, 0),
            (90, 5, 90_000, Enough, 5),
        ],
        &[(0, 63, 63, Little, 0), (1, 5, 9_000, Little, 0)],
        &[
            (0, 64, 64, Little, 64),
            (1, 1_000, 1_000, Little, 0),
            (2, 1_024, 1_024, Little, 1_024),
            (11, 64, 64, Little, 0),
            (12, 64, 64, Little, 64),
        ],
        &[
            (0, 30, 30, Spent, 30),
            (9, 30, 30, Spent, 0),
            (10, 30, 30, Spent, 30),
            (20, 0, 30, Spent, 0),
        ],
    ];
    for table in tables {
        let mut timer = UploadTimer::default();
        let mut start = 0;
        for &(second, stable, waiting, room, expected) in table {
            let bytes_from = |at: Offset| i64::unsigned_abs(start + waiting - at.0) << 10;
            let facts = UploadFacts {
                waiting: Offset(start)..Offset(start + waiting),
                stable_end: Offset(start + stable),
                bytes: bytes_from(Offset(start)),
                room,
            };
            let plan = timer.plan(limits, &facts, bytes_from, ms(1_000 * second));
            let kib = plan.map_or(0, |it| it.bytes / KIB);
            assert_eq!(kib, expected, "second {second} of {table:?}");
            start += i64::try_from(kib).unwrap();
            plan.inspect(|plan| timer.uploaded(*plan, Offset(start)));
        }
    }
}

#[test]
fn a_lag_has_kafkas_special_values() {
    let none = (None, None);
    let local = (Some(70), Some(80));
    for (lag, local, expected) in [
        (CopyLag(0, -1), local, None),
        (CopyLag(5, 0), local, None),
        (CopyLag(-1, -1), none, None),
        (CopyLag(-1, -1), local, Some(local)),
        (CopyLag(5, -1), none, Some((Some(5), None))),
        (CopyLag(99, 6), local, Some((Some(70), Some(6)))),
    ] {
        assert_eq!(lag.limits(local), expected, "{lag:?}");
    }
}

#[test]
fn a_replica_frees_what_its_disk_and_its_followers_allow() {
    let usual = LocalRetention {
        limits: (Some(5), Some(70)),
        uploaded_end: Offset(9),
        ..LocalRetention::default()
    };
    let with = |held_by_all: Option<i64>, tight, is_moving, is_leaving| LocalRetention {
        held_by_all: held_by_all.map(Offset),
        bytes_on_a_tight_disk: tight,
        is_moving,
        is_leaving,
        ..usual
    };
    for (facts, expected) in [
        (usual, Some((Some(5), Some(70), 9))),
        (
            with(Some(4), None, false, false),
            Some((Some(5), Some(70), 4)),
        ),
        (with(None, None, true, false), None),
        (
            with(Some(4), Some(100), true, false),
            Some((Some(5), Some(50), 9)),
        ),
        (
            with(None, Some(10), false, false),
            Some((Some(5), Some(0), 9)),
        ),
        (with(None, Some(100), false, true), Some((None, None, 9))),
    ] {
        let bounds = facts.bounds(|bytes| bytes > 5);
        let bounds = bounds.map(|((time, bytes), end)| (time, bytes, end.0));
        assert_eq!(bounds, expected, "{facts:?}");
    }
}

#[test]
fn deleted_records_are_erased_after_a_delay_or_once_they_are_most() {
    let mut first = FirstObject::default();
    // The log start in an object of 100 offsets, the time, and whether the erasure is due. Each
    // erasure fails.
    for (start, at, expected) in [
        (0, 0, false),
        (1, 1, false),
        (2, 10, false),
        (51, 10, true),
        (52, 11, false),
        (52, 21, true),
    ] {
        let object = Some(Offset(0)..Offset(100));
        let is_due = first.is_due_for_erasure(object, Offset(start), (ms(at), ms(10)));
        assert_eq!([is_due, first.begin_erasure(ms(at))], [expected; 2], "{at}");
    }
    assert!(first.may_be_overdue(|_| false));
    for (timestamp, counts_as) in [(5, 5), (-1, 50), (99, 50)] {
        first.found_oldest(timestamp, 50);
        assert!(first.may_be_overdue(|it| it == counts_as), "{timestamp}");
    }
}

#[test]
fn jobs_run_once_and_failed_writes_pause() {
    let mut jobs = TierJobs::default();
    assert!(jobs.begin(TierJob::Sweep, ms(0)) && !jobs.begin(TierJob::Sweep, ms(0)));
    for (pause, keeps_failing) in [(125, false), (250, false), (500, false), (1_000, true)] {
        jobs.write_failed(0, ms(0));
        let may_begin = [pause - 1, pause].map(|at| jobs.may_begin(TierJob::Write, ms(at)));
        assert_eq!(
            (may_begin, jobs.keeps_failing()),
            ([false, true], keeps_failing)
        );
    }
    jobs.write_succeeded();
    assert!(jobs.begin(TierJob::Write, ms(0)));
    let timer = SweepTimer::Clean.postponed().due_by(ms(5)).due_by(ms(9));
    assert!(timer.postponed().is_due(ms(5)) && !timer.is_due(ms(4)));
}

#[test]
fn deletions_shrink_until_they_succeed() {
    let mut batch = DeleteBatch::default();
    for (is_done, expected) in [
        (false, 125),
        (false, 15),
        (true, 31),
        (false, 3),
        (false, 1),
    ] {
        batch.ended(is_done);
        assert_eq!(batch.names_max(), expected);
    }
}

#[test]
fn a_request_has_time_while_the_store_makes_progress() {
    let mib = MIB as u64;
    for (age, silence, bytes, expected) in [
        (19, 19, (mib, 0), false),
        (20, 20, (mib, 0), true),
        (1_000, 1, (mib, 0), false),
        (80, 80, (mib, mib), false),
        (84, 84, (mib, mib), true),
        (300, 1, (0, 0), true),
    ] {
        let found = is_overdue(ms(1_000 * age), ms(1_000 * silence), bytes);
        assert_eq!(found, expected, "{age} {silence}");
    }
}

#[test]
fn the_window_follows_the_link() {
    // The milliseconds of a MiB on the link and on its connection, and the MiB under way then.
    for (link_ms, own_ms, expected) in [
        (1, 50, 200..=1_024),
        (100, 50, 18..=25),
        (5_000, 50, 2..=2),
        (1, 3_000, 4..=7),
    ] {
        let mut window = LinkWindow::new(ms(2_000));
        let mut running = VecDeque::new();
        let mut now = 0;
        let mut link_free = 0;
        window.answered_in(ms(50));
        for _ in 0..3_000 {
            while (running.len() + 1) * MIB <= window.bytes_max() {
                link_free = link_ms + now.max(link_free);
                running.push_back((window.begin(ms(now)), link_free.max(now + own_ms)));
            }
            let (start, end) = running.pop_front().unwrap();
            now = end;
            window.end(start, Some(MIB), ms(now));
        }
        let found = window.bytes_max() / MIB;
        assert!(expected.contains(&found), "{found} at {link_ms} {own_ms}");
    }
}

#[test]
fn a_replay_is_throttled_only_while_producers_wait_for_a_cpu() {
    let mut rate = ReplayRate::default();
    // The wait in 250 ms, and the MiB a second that were downloaded, appended and then allowed.
    for (waited, downloaded, appended, expected) in [
        (5, 400, 1, None),
        (6, 0, 1, None),
        (6, 400, 1, Some(100)),
        (6, 40, 1, Some(16)),
        (6, 16, 20, Some(30)),
        (0, 30, 20, Some(37)),
    ] {
        let is_crowded = ReplayRate::is_crowded(ms(waited), ms(250));
        rate.adapt(is_crowded, downloaded << 20, appended << 20);
        assert_eq!(rate.limit().map(|it| it >> 20), expected);
    }
    (0..30).for_each(|_| rate.adapt(false, 1, 1));
    assert_eq!(rate.limit(), None);
}

/// A consumer of partitions without an end. Each block has a MiB.
#[derive(Clone, Default)]
struct ModelReader {
    /// The bytes that it has got of each partition.
    positions: Vec<usize>,
    partition_bytes_max: usize,
    bytes_per_ms: usize,
    /// It asks only for the partitions that are behind, as a join of streams does.
    keeps_level: bool,
    busy_until: u64,
    /// Clients begin each fetch behind the last partition that has had records.
    first: usize,
}

/// A block by its reader, its partition and its number.
type ModelLedger = DownloadLedger<(u64, usize, usize), bool>;

impl ModelReader {
    fn new(partitions: usize, partition_bytes_max: usize, bytes_per_ms: usize) -> ModelReader {
        ModelReader {
            positions: vec![0; partitions],
            partition_bytes_max,
            bytes_per_ms,
            ..ModelReader::default()
        }
    }

    /// One fetch of up to 8 MiB, with the broker's read-ahead.
    fn fetch(&mut self, id: u64, ledger: &mut ModelLedger, now: u64) {
        let reader = ReaderId(id);
        let mut got = 0;
        let least = self.positions.iter().copied().min().unwrap();
        let first = self.first;
        let count = self.positions.len();
        for index in (first..first + count).map(|it| it % count) {
            let position = &mut self.positions[index];
            let ask = |ledger: &mut ModelLedger, block, need| {
                let topic = TopicId::default();
                let key = (id, index, block);
                let index = index.try_into().unwrap();
                let partition = PartitionKey { topic, index };
                let asked = DownloadRequest {
                    key,
                    partition,
                    bytes: MIB,
                    reader,
                    need,
                };
                ledger.request(asked, ms(now), || false).copied()
            };
            let block = *position / MIB;
            let is_paused = self.keeps_level && *position > least;
            if !is_paused && ask(ledger, block, DownloadNeed::Block) == Some(true) && got < 8 * MIB
            {
                (*position, got) = (
                    *position + self.partition_bytes_max,
                    got + self.partition_bytes_max,
                );
                let taken = (self.partition_bytes_max, position.is_multiple_of(MIB));
                self.first = index + 1;
                ledger.served(reader, (id, index, block), taken, ms(now));
                let ahead = block + 1..=block + ledger.bytes_ahead(reader, ms(now)) / MIB;
                for next in ahead {
                    ask(ledger, next, DownloadNeed::Ahead);
                }
            }
        }
        self.busy_until = now + (got / self.bytes_per_ms).max(50) as u64;
    }

    fn mib(&self) -> usize {
        self.positions.iter().sum::<usize>() / MIB
    }
}

/// Runs readers on a store that takes 50 ms, and `link_ms` for a MiB. Returns the downloaded MiB.
fn replay(readers: &mut [ModelReader], link_ms: u64, seconds: u64) -> usize {
    let mut ledger = ModelLedger::new(64 * MIB);
    let mut running = VecDeque::new();
    let mut link_free = 0;
    let mut downloaded = 0;
    for now in (0..1_000 * seconds).step_by(50) {
        while let Some(&(key, _)) = running.front().filter(|(_, end)| *end <= now) {
            running.pop_front();
            ledger.ended(key, Some(true), ms(now));
            downloaded += 1;
        }
        for (id, reader) in (1..).zip(&mut *readers) {
            if reader.busy_until <= now {
                reader.fetch(id, &mut ledger, now);
            }
        }
        if now.is_multiple_of(250) {
            ledger.expire(ms(now));
        }
        while let Some((key, _)) = ledger.next_download() {
            link_free = link_ms + now.max(link_free);
            running.push_back((key, link_free.max(now + 50)));
        }
        assert!(ledger.bytes() <= 64 * MIB);
    }
    downloaded
}

#[test]
fn no_block_is_downloaded_twice_at_any_speed() {
    for seed in 0..6 {
        let mut dice = Dice::new(seed);
        let mut pick = |all: &[usize]| all[dice.below(all.len().try_into().unwrap()) as usize];
        let mut reader = || {
            let partitions = pick(&[1, 7, 100, 300]);
            let bytes = pick(&[64 * KIB, MIB]);
            ModelReader::new(partitions, bytes, pick(&[100, 2_000, 50_000]))
        };
        let mut readers = [reader(), reader(), reader()];
        let downloaded = replay(
            &mut readers,
            [1, 100, 1_000][usize::try_from(seed).unwrap() % 3],
            30,
        );
        let served = readers.each_ref().map(ModelReader::mib);
        let touched = readers.iter().flat_map(|it| &it.positions);
        let touched: usize = touched.map(|bytes| bytes.div_ceil(MIB)).sum();
        // What is left in the cache would still be served.
        assert!(
            downloaded <= served.iter().sum::<usize>() + 60,
            "seed {seed}: {downloaded} for {served:?}"
        );
        assert!(downloaded >= touched && touched >= 3, "seed {seed}");
    }
}

#[test]
fn readers_share_the_cache_and_partitions_take_turns() {
    let fast = ModelReader::new(1, MIB, 1_000_000);
    let mut alone = [fast.clone()];
    replay(&mut alone, 0, 10);
    let mut together = [
        ModelReader::new(200, MIB, 40_000),
        ModelReader::new(200, 64 * KIB, 100),
        fast,
    ];
    replay(&mut together, 0, 10);
    assert!(together[2].mib() * 10 >= alone[0].mib() * 9);
    assert!(together[0].positions.iter().all(|bytes| *bytes > 0));
}

#[test]
fn a_reader_that_pauses_its_partitions_is_not_stuck() {
    let mut level = [ModelReader {
        keeps_level: true,
        ..ModelReader::new(100, 256 * KIB, 50_000)
    }];
    replay(&mut level, 1, 60);
    assert!(level[0].positions.iter().all(|bytes| *bytes >= 256 * KIB));
}

#[test]
fn many_slow_readers_keep_no_other_out() {
    // Each of these needs three minutes for its block, and together they fill the cache.
    let mut readers = vec![ModelReader::new(1, KIB, 5); 59];
    readers.push(ModelReader {
        busy_until: 1_000,
        ..ModelReader::new(1, MIB, 50_000)
    });
    replay(&mut readers, 0, 10);
    assert!(readers[59].mib() > 0);
}
