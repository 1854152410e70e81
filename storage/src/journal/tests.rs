use std::cell::RefCell;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use streambus_shards::sim::{self, HostId, Kill, RandomStream, Simulation, World, mutated};
use streambus_shards::{disk, run_alone, sleep};

use super::record::{Record, Records};
use super::*;
use crate::wal::record::COMMIT_HEADER_BYTES;
use crate::wal::replay::Contents;

const DIR: &str = "/data/metadata";
const LABEL: &[u8] = b"cluster blue, node 3";
const CONFIG: JournalConfig = JournalConfig {
    file_bytes: 64 << 10,
    sync: SyncMode::Dsync,
};

fn entry(term: u64, index: u64, bytes: usize) -> Entry {
    let data = (0..bytes).map(|at| (index as usize * 7 + at) as u8);
    Entry {
        id: EntryId { term, index },
        data: data.collect(),
    }
}

/// The state of an entry, in pieces of different sizes.
fn state_at(at: EntryId) -> impl Iterator<Item = Vec<u8>> {
    (0..3).map(move |nth| vec![(at.index + nth) as u8; (at.index as usize * 31 + 1) % 5_000])
}

fn whole(state: &[streambus_shards::Buf]) -> Vec<Vec<u8>> {
    state.iter().map(|piece| piece.to_vec()).collect()
}

async fn created(dir: &Path) -> Journal {
    let at = EntryId::default();
    let made = Journal::create(dir, LABEL, CONFIG, at, state_at(at)).await;
    made.expect("space");
    let (journal, _) = Journal::open(dir, CONFIG).await.expect("a journal");
    journal
}

#[test]
fn entries_hard_state_and_snapshot_are_there_after_a_restart() {
    // Proves on a real disk what each call leaves for the next start, and that a full file triggers
    // a request for a snapshot.
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().join("journal");
    run_alone(async move {
        assert!(!Journal::is_in(&dir));
        let mut journal = created(&dir).await;
        for index in 1..=5 {
            assert_eq!(journal.append(entry(1, index, 100)), Room::Fits);
        }
        let state = HardState {
            term: 2,
            vote: 7,
            commit: 3,
        };
        assert_eq!(journal.set_hard_state(state), Room::Fits);
        journal.commit().await.unwrap();
        // A new leader's history takes the place of what was not committed.
        assert_eq!(journal.append(entry(2, 4, 50)), Room::Fits);
        journal.commit().await.unwrap();
        drop(journal);

        let (mut journal, found) = Journal::open(&dir, CONFIG).await.unwrap();
        assert_eq!(found.label, LABEL);
        assert_eq!(journal.hard_state(), state);
        let terms: Vec<u64> = found.entries.iter().map(|entry| entry.id.term).collect();
        assert_eq!(terms, [1, 1, 1, 2]);
        assert_eq!(found.entries[3], entry(2, 4, 50));

        let mut index = 5;
        while journal.append(entry(2, index, 9_000)) == Room::Fits {
            journal.commit().await.unwrap();
            index += 1;
        }
        assert!(index > 8, "64 KiB take a few of 9,000 bytes");
        assert_eq!(journal.append(entry(2, index, 64 << 10)), Room::Never);
        let at = EntryId {
            term: 2,
            index: index - 2,
        };
        journal.install(at, || state_at(at)).await.unwrap();
        assert_eq!(journal.append(entry(2, index, 9_000)), Room::Fits);
        journal.commit().await.unwrap();
        drop(journal);

        let found = Journal::read(&dir).await.unwrap();
        assert_eq!(
            (found.at, whole(&found.state)),
            (at, state_at(at).collect())
        );
        assert_eq!(
            found.entries,
            [entry(2, index - 1, 9_000), entry(2, index, 9_000)]
        );
        let mut names = disk::list(&dir).unwrap();
        names.sort();
        assert_eq!(names, ["RESERVE", "SNAPSHOT", "wal-0000000000000002.log"]);
    })
    .expect("an executor");
}

#[test]
fn a_closed_journal_goes_on_and_reports_a_damaged_last_commit() {
    // The file has room for 15 commits, so the closing one makes it grow in the second case.
    for commits in [3, 15] {
        let home = tempfile::tempdir().unwrap();
        let dir = home.path().join("journal");
        run_alone(async move {
            let mut journal = created(&dir).await;
            for index in 1..=commits {
                assert_eq!(journal.append(entry(1, index, 100)), Room::Fits);
                journal.commit().await.unwrap();
            }
            journal.close().await.unwrap();
            let path = dir.join(crate::names::wal(1));
            let sound = std::fs::read(&path).unwrap();
            let mut damaged = sound.clone();
            damaged[commits as usize * 4_096 + 120] ^= 1;
            std::fs::write(&path, damaged).unwrap();
            let refused = Journal::read(&dir).await;
            assert!(matches!(refused, Err(StorageError::Corrupt { .. })));

            std::fs::write(&path, sound).unwrap();
            let (mut journal, found) = Journal::open(&dir, CONFIG).await.unwrap();
            assert_eq!(found.entries.len() as u64, commits);
            let next = entry(1, commits + 1, 100);
            if journal.append(next.clone()) == Room::Full {
                let at = journal.last();
                journal.install(at, || state_at(at)).await.unwrap();
                assert_eq!(journal.append(next.clone()), Room::Fits);
            }
            journal.commit().await.unwrap();
            let found = Journal::read(&dir).await.unwrap();
            assert_eq!(found.entries.last(), Some(&next));
        })
        .expect("an executor");
    }
}

/// What a journal must hold after a restart.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Model {
    at: EntryId,
    entries: Vec<Entry>,
    hard_state: HardState,
}

impl Model {
    fn of(journal: &Journal) -> Model {
        let first = journal.snapshot_at().index + 1;
        Model {
            at: journal.snapshot_at(),
            entries: journal.entries(first..u64::MAX).cloned().collect(),
            hard_state: journal.hard_state(),
        }
    }
}

/// What was promised, and what may be there instead because a call was under way.
#[derive(Clone, Default)]
struct Promises {
    durable: Model,
    under_way: Option<Model>,
}

type Shared = Rc<RefCell<Promises>>;

/// Appends, overwrites, votes and installs until the host dies or the disk fails.
async fn work(world: World, mut journal: Journal, promises: Shared) {
    let below = |end| world.below(RandomStream::Workload, end);
    loop {
        for _ in 0..below(4) {
            let last = journal.last();
            let state = journal.hard_state();
            // Sometimes a new leader overwrites what is not committed.
            let (term, index) = match below(8) {
                0 => {
                    let first = state.commit.max(journal.snapshot_at().index) + 1;
                    (last.term + 1, first + below(last.index + 2 - first))
                }
                _ => (last.term.max(1), last.index + 1),
            };
            let size = [200, 9_000][usize::from(below(10) == 0)];
            let new = entry(term, index, below(size) as usize);
            let state = HardState {
                term: term.max(state.term),
                vote: below(3),
                commit: state.commit + below(index - state.commit),
            };
            let full = journal.append(new) != Room::Fits
                || (below(3) == 0 && journal.set_hard_state(state) != Room::Fits);
            if full {
                break;
            }
        }
        promises.borrow_mut().under_way = Some(Model::of(&journal));
        if journal.commit().await.is_err() {
            // The broker halts here.
            return std::future::pending().await;
        }
        promises.borrow_mut().durable = Model::of(&journal);
        if below(12) == 0 || journal.room_for(10_000) == Room::Full {
            install(&world, &mut journal, &promises).await;
        }
        sleep(Duration::from_micros(below(300))).await;
    }
}

async fn install(world: &World, journal: &mut Journal, promises: &Shared) {
    let committed = journal.hard_state().commit.max(journal.snapshot_at().index);
    let term = journal.term(committed).expect("it is committed");
    let at = match world.below(RandomStream::Workload, 6) {
        // A leader sends a follower that is far behind its own state.
        0 => EntryId {
            term: journal.last().term + 1,
            index: journal.last().index + 3,
        },
        _ => EntryId {
            term,
            index: committed,
        },
    };
    let entries = journal.entries.restart(at);
    promises.borrow_mut().under_way = Some(Model {
        at,
        entries: entries.range(at.index + 1..u64::MAX).cloned().collect(),
        hard_state: entries.hard_state(),
    });
    match journal.install(at, || state_at(at)).await {
        Ok(()) => promises.borrow_mut().durable = Model::of(journal),
        Err(StorageError::NoSpace { .. }) => {}
        Err(_) => std::future::pending().await,
    }
}

async fn lives(world: World, with_faults: bool) {
    let host = world.add_host([10, 0, 0, 1].into());
    let disk = world.disk(host);
    disk.create_dir_all("/data");
    disk.interrupt("/", 20_000);
    disk.shorten_reads("/", 50_000);
    disk.shorten_writes("/", 50_000);
    let promises = Shared::default();
    let config = JournalConfig {
        sync: [SyncMode::Dsync, SyncMode::WriteThenSync]
            [usize::from(world.below(RandomStream::Faults, 2) == 0)],
        ..CONFIG
    };
    for life in 0..8 {
        world.boot(host);
        let of_life = world.clone();
        let promises = Rc::clone(&promises);
        let opened = world.spawn_on(host, async move {
            let dir = Path::new(DIR);
            if !Journal::is_in(dir) {
                assert_eq!(promises.borrow().durable, Model::default(), "it is gone");
                drop(created(dir).await);
            }
            let opened = Journal::open(dir, config).await;
            let (journal, found) = opened.unwrap_or_else(|error| panic!("life {life}: {error}"));
            check(&journal, &found, &promises);
            streambus_shards::spawn(work(of_life, journal, promises)).detach();
        });
        opened.await;
        let us_max = [1_000, 120_000][usize::from(world.below(RandomStream::Faults, 3) > 0)];
        sleep(Duration::from_micros(
            world.below(RandomStream::Faults, us_max),
        ))
        .await;
        if with_faults && world.below(RandomStream::Faults, 2) == 0 {
            one_fault(&world, host);
            sleep(Duration::from_millis(world.below(RandomStream::Faults, 60))).await;
        }
        let power = world.below(RandomStream::Faults, 2) == 0;
        world.kill(host, if power { Kill::Power } else { Kill::Process });
        disk.heal();
        disk.set_capacity("/data", None);
    }
    assert!(
        promises.borrow().durable.hard_state.term > 0,
        "nothing was ever promised"
    );
}

fn one_fault(world: &World, host: HostId) {
    let disk = world.disk(host);
    match world.below(RandomStream::Faults, 6) {
        0 => disk.fail_syncs("/data", 1),
        1 => disk.fail_writes("/data", 20_000),
        2 => disk.set_capacity("/data", Some(disk.used_bytes() + (16 << 10))),
        3 => disk.fail_names("/data", 200_000),
        4 => disk.refuse_syncs("/data", 1 + world.below(RandomStream::Faults, 6)),
        _ => disk.slow("/data", 50),
    }
}

fn check(journal: &Journal, found: &RecoveredJournal, promises: &Shared) {
    let now = Model::of(journal);
    let mut promises = promises.borrow_mut();
    let allowed = now == promises.durable || promises.under_way.as_ref() == Some(&now);
    assert!(
        allowed,
        "{now:?}\nis neither what was durable, {:?}\nnor what was under way, {:?}",
        promises.durable, promises.under_way
    );
    assert_eq!(whole(&found.state), state_at(found.at).collect::<Vec<_>>());
    *promises = Promises {
        durable: now,
        under_way: None,
    };
}

fn over(seeds: std::ops::Range<u64>, with_faults: bool) {
    for seed in seeds {
        let report = sim::run(Simulation::new(seed), move |world| {
            lives(world, with_faults)
        });
        if let Err(failure) = report.result {
            panic!("seed {seed}: {failure}\n{:#?}", report.notes);
        }
    }
}

#[test]
fn a_journal_survives_power_failures_and_kills() {
    // Proves that after a crash at any moment the journal holds the result of either the last
    // completed call or the call in progress, and nothing in between.
    over(0..100, false);
}

#[test]
fn a_journal_survives_a_disk_that_goes_wrong() {
    // Proves the same with failing syncs, writes and renames, a full disk and a slow one.
    over(1_000..1_100, true);
}

#[test]
fn the_reserve_is_enough_for_a_snapshot_on_a_full_disk() {
    // Proves that a journal on a disk without any space takes a snapshot and goes on.
    let report = sim::run(Simulation::new(1), |world| async move {
        let host = world.add_host([10, 0, 0, 1].into());
        let disk = world.disk(host);
        disk.create_dir_all("/data");
        world.boot(host);
        let done = world.spawn_on(host, async move {
            let mut journal = created(Path::new(DIR)).await;
            disk.set_capacity("/data", Some(disk.used_bytes()));
            let mut index = 1;
            while journal.append(entry(1, index, 1_000)) == Room::Fits {
                journal.commit().await.unwrap();
                index += 1;
            }
            let at = journal.last();
            journal.install(at, || state_at(at)).await.unwrap();
            assert_eq!(journal.append(entry(1, index, 1_000)), Room::Fits);
            journal.commit().await.unwrap();
        });
        done.await;
    });
    report.result.expect("it goes on");
}

/// Runs `test` with a new journal on a simulated disk.
fn on_a_disk(test: impl AsyncFnOnce(Journal, sim::DiskFaults) + Send + 'static) {
    let report = sim::run(Simulation::new(1), |world| async move {
        let host = world.add_host([10, 0, 0, 1].into());
        let disk = world.disk(host);
        disk.create_dir_all("/data");
        world.boot(host);
        let done = world.spawn_on(host, async move {
            test(created(Path::new(DIR)).await, disk).await;
        });
        done.await;
    });
    report.result.expect("it goes on");
}

/// Fills the disk, and installs a snapshot of `bytes`.
async fn roll_on_a_full_disk(
    journal: &mut Journal,
    disk: &sim::DiskFaults,
    bytes: usize,
) -> Result<(), StorageError> {
    disk.set_capacity("/data", Some(disk.used_bytes()));
    let state = || std::iter::once(vec![1; bytes]);
    journal.install(journal.last(), state).await
}

async fn commit_one(journal: &mut Journal) {
    let next = entry(1, journal.last().index + 1, 100);
    assert_eq!(journal.append(next), Room::Fits);
    journal.commit().await.unwrap();
}

fn reserved_bytes(disk: &sim::DiskFaults) -> usize {
    let reserve = disk.read(Path::new(DIR).join("RESERVE"));
    reserve.map_or(0, |bytes| bytes.len())
}

#[test]
fn a_commit_restores_the_reserve_when_space_is_back() {
    // Proves that the journal survives a second full disk, whether the first snapshot fitted into
    // the reserve or not.
    for (bytes, fits) in [(30_000, true), (1 << 20, false)] {
        on_a_disk(async move |mut journal, disk| {
            let rolled = roll_on_a_full_disk(&mut journal, &disk, bytes).await;
            assert_eq!(rolled.is_ok(), fits);
            // Other files take the space that the roll has left.
            disk.set_capacity("/data", Some(disk.used_bytes()));
            commit_one(&mut journal).await;
            assert_eq!(reserved_bytes(&disk), 0);
            disk.set_capacity("/data", None);
            commit_one(&mut journal).await;
            let rolled = roll_on_a_full_disk(&mut journal, &disk, 31_000).await;
            rolled.expect("the reserve is back");
        });
    }
}

#[test]
fn a_commit_grows_the_reserve_for_larger_log_files() {
    on_a_disk(async |mut journal, disk| {
        journal.grow_for(500_000);
        commit_one(&mut journal).await;
        let rolled = roll_on_a_full_disk(&mut journal, &disk, 100).await;
        rolled.expect("the reserve has grown");
    });
}

#[test]
fn a_failed_retry_of_the_reserve_fails_no_commit() {
    // Proves also that the next retry comes only after a pause.
    on_a_disk(async |mut journal, disk| {
        let rolled = roll_on_a_full_disk(&mut journal, &disk, 1 << 20).await;
        assert!(rolled.unwrap_err().is_no_space());
        disk.set_capacity("/data", None);
        disk.fail_names("/data", 1_000_000);
        commit_one(&mut journal).await;
        disk.heal();
        commit_one(&mut journal).await;
        assert_eq!(reserved_bytes(&disk), 0);
        sleep(Duration::from_secs(1)).await;
        commit_one(&mut journal).await;
        assert!(reserved_bytes(&disk) > 0);
    });
}

/// A commit of two records, and a snapshot, of a journal with a fixed nonce.
fn golden() -> (Vec<u8>, CommitHeader) {
    let mut staged = StagedRecords::default();
    staged.entry(&entry(2, 9, 5));
    staged.hard_state(HardState {
        term: 2,
        vote: 1,
        commit: 8,
    });
    let header = CommitHeader {
        file_epoch: 3,
        commit_id: 4,
        position: 8_192,
        length: commit_bytes(staged.bytes()) as u32,
        record_count: staged.count(),
        first_sequence: 11,
        run: 5,
        sealed_ms: 0,
    };
    (staged.seal(&header, Nonce(77)).to_vec(), header)
}

#[test]
fn commits_are_as_they_were_released() {
    // Proves that what earlier builds wrote still reads: these bytes never change.
    let (bytes, header) = golden();
    let body = &bytes[COMMIT_HEADER_BYTES..COMMIT_HEADER_BYTES + 72];
    let golden =
        b"\x01\0\0\0\x05\0\0\0\x02\0\0\0\0\0\0\0\x09\0\0\0\0\0\0\0\x3f\x40\x41\x42\x43\0\0\0\
        \x02\0\0\0\x08\0\0\0\x02\0\0\0\0\0\0\0\x08\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0";
    assert_eq!(&body[8..], golden, "{body:x?}");
    let Records(records) = Records::read(&bytes, &header, Nonce(77)).expect("it verifies");
    assert_eq!(records[0], Record::Entry(entry(2, 9, 5)));
    assert_eq!(records.len(), 2);
}

#[test]
fn no_bytes_are_too_much_for_the_decoders() {
    // Proves that mutated commits and snapshots are refused and never panic.
    let (bytes, header) = golden();
    mutated(&[bytes], |bytes| {
        let _ = Records::read(bytes, &header, Nonce(77));
    });
    let home = tempfile::tempdir().unwrap();
    let path = home.path().to_owned();
    run_alone(async move {
        let mut journal = created(&path).await;
        assert_eq!(journal.append(entry(1, 1, 30)), Room::Fits);
        journal.commit().await.unwrap();
        let at = EntryId::default();
        journal.install(at, || state_at(at)).await.unwrap();
    })
    .expect("an executor");
    let snapshot = std::fs::read(home.path().join(snapshot::SNAPSHOT)).unwrap();
    assert!(snapshot::no_bytes_break_it(&snapshot));
    mutated(&[snapshot], |bytes| {
        snapshot::no_bytes_break_it(bytes);
    });
}
