//! Random histories of replicas: appends, truncations, resets, log starts and deletions, then
//! damage, a repair, and further appends.
//!
//! `STREAMBUS_HISTORIES=2000` runs that many seeds, and `STREAMBUS_HISTORY=17` only this one.

use streambus_shards::{File, OpenOptions};

use super::*;
use crate::wal::tests::Chance;

const SEEDS: u64 = 120;
const DIR: &str = "/data/lane";

/// A lane, and what it must have.
struct History {
    chance: Chance,
    lane: Rc<Lane>,
    owner: Rc<Owner>,
    expected: Content,
    leader_epoch: i32,
}

/// Small files, so that a short history has several tables and WAL files.
fn config() -> LaneConfig {
    LaneConfig {
        wal_file_bytes: 64 << 10,
        wal_files_max: 8,
        memtable_bytes: 24 << 10,
        merge_fan_in: 3,
        ..crate::samples::adopting(super::config())
    }
}

async fn started() -> (Rc<Lane>, Rc<Owner>) {
    let (lane, _) = Lane::open(Path::new(DIR), config()).await.unwrap();
    let owner = Rc::new(Owner::default());
    lane.start(Rc::clone(&owner) as Rc<dyn LaneObserver>);
    (lane, owner)
}

impl History {
    async fn begin(seed: u64) -> History {
        let (lane, owner) = started().await;
        // The lane keeps these formats across restarts.
        if seed % 2 == 1 {
            lane.tend(crate::samples::WRITE_ONCE);
        }
        History {
            chance: Chance(seed),
            lane,
            owner,
            expected: Content::new(),
            leader_epoch: 0,
        }
    }

    fn any_key(&mut self) -> PartitionKey {
        key(i32::try_from(self.chance.below(3)).unwrap())
    }

    /// An offset from the log start to a little after the log end.
    fn any_offset(&mut self, key: PartitionKey) -> Offset {
        let ends = self.lane.ends(key).unwrap_or_default();
        let length = u64::try_from(ends.end.0 - ends.start.0).unwrap();
        Offset(ends.start.0 + i64::try_from(self.chance.below(length + 3)).unwrap())
    }

    async fn append(&mut self, key: PartitionKey) {
        let records = i32::try_from(1 + self.chance.below(4)).unwrap();
        let payload = vec![7; usize::try_from(self.chance.below(1_500)).unwrap()];
        let mut bytes = batch(records, 5, &payload);
        let leader_epoch = LeaderEpoch(self.leader_epoch);
        let base = self.lane.ends(key).unwrap_or_default().end;
        let view = BatchView::whole(&bytes).unwrap();
        let end = loop {
            match self.lane.append(key, leader_epoch, &view) {
                Ok(ends) => break ends.end,
                Err(AppendError::Full) => self.lane.writable().await,
                Err(error) => panic!("append: {error}"),
            }
        };
        place(&mut bytes, base, leader_epoch);
        self.expected.insert((key, base), bytes);
        while self.lane.ends(key).unwrap().durable_end < end {
            self.owner.moved.notified().await;
        }
    }

    /// Removes what the partition must no longer have: batches that are not within these offsets.
    fn forget(&mut self, key: PartitionKey, start: Offset, end: Offset) {
        let stays = |base: Offset, bytes: &[u8]| {
            let info = BatchHeader::read(bytes).unwrap();
            start < end && info.next_offset() > start && base < end
        };
        self.expected
            .retain(|(of, base), bytes| *of != key || stays(*base, bytes));
    }

    async fn step(&mut self) {
        let key = self.any_key();
        let lane = Rc::clone(&self.lane);
        match self.chance.below(40) {
            0 | 1 if lane.ends(key).is_some() => {
                let offset = self.any_offset(key);
                let ends = lane.truncate_to(key, offset).await.unwrap();
                lane.replay_producers(key, |_| {}).await.unwrap();
                self.forget(key, ends.start, ends.end);
                self.leader_epoch += 1;
            }
            2 if self.chance.below(3) == 0 => {
                let offset = self.any_offset(key);
                let ends = lane.reset_to(key, offset).await.unwrap();
                lane.replay_producers(key, |_| {}).await.unwrap();
                self.forget(key, ends.start, ends.start);
                self.leader_epoch += 1;
            }
            3 => {
                let offset = self.any_offset(key);
                lane.set_log_start(key, offset).await.unwrap();
                self.forget(key, offset, Offset(i64::MAX));
            }
            4 if self.chance.below(4) == 0 => {
                lane.drop_partition(key).await.unwrap();
                self.forget(key, Offset(0), Offset(0));
            }
            5 => {
                lane.close().await.unwrap();
                (self.lane, self.owner) = started().await;
            }
            _ => self.append(key).await,
        }
    }
}

/// The commits of the WAL: their places, whether they only have batches, and which.
async fn commits() -> Vec<(u64, u64, bool, Vec<LostRange>)> {
    let mut commits = Vec::new();
    examine(
        Path::new(DIR),
        Depth::Listing,
        &SoleOwner,
        &mut |one| match one {
            LanePart::Commit {
                epoch, position, ..
            } => commits.push((epoch, position, true, Vec::new())),
            LanePart::Record {
                kind, key, offsets, ..
            } => {
                let (_, _, only_batches, lost) = commits.last_mut().unwrap();
                *only_batches &= kind == "batch";
                lost.extend(offsets.map(|(start, end)| LostRange { key, start, end }));
            }
            _ => {}
        },
    )
    .await;
    commits
}

async fn flip(path: &Path, position: u64) {
    let options = OpenOptions {
        write: true,
        ..OpenOptions::default()
    };
    let file = File::open(path, options).await.unwrap();
    let mut byte = file.read_at(position, 1).await.unwrap().to_vec();
    byte[0] ^= 0x10;
    file.write_at(position, &byte.into()).await.unwrap();
}

/// Damages the lane. Returns the damage, and the batches in a damaged commit, which can't be known.
async fn damage(chance: &mut Chance) -> (String, Vec<LostRange>) {
    let dir = Path::new(DIR);
    let mut tables = files::list(dir).unwrap();
    tables.retain(|file| matches!(file.kind, files::FileRole::Table { .. }));
    let count = tables.len() as u64;
    let kind = chance.below(4);
    if kind > 0 && count > 0 {
        let nth = usize::try_from(chance.below(count)).unwrap();
        let path = tables.swap_remove(nth).path;
        let bytes = files::length(&path).await.unwrap();
        let mut position = chance.below(bytes);
        if kind == 1 {
            position = bytes - 4_096; // The trailer, so that the table is dropped.
        }
        flip(&path, position).await;
        return (format!("{} at {position}", path.display()), Vec::new());
    }
    let mut commits = commits().await;
    commits.pop(); // Damage of the last one looks like an incomplete write.
    commits.retain(|(_, _, only_batches, _)| *only_batches);
    if commits.is_empty() {
        return ("nothing".to_owned(), Vec::new());
    }
    let nth = usize::try_from(chance.below(commits.len() as u64)).unwrap();
    let (epoch, position, _, lost) = commits.swap_remove(nth);
    let path = dir.join(crate::names::wal(epoch));
    flip(&path, position + 100).await;
    (format!("{} at {position}", path.display()), lost)
}

/// All batches of the lane, and whether offsets and leader epochs ascend.
async fn found(what: &str) -> Content {
    let (lane, _) = Lane::open(Path::new(DIR), config()).await.unwrap();
    let mut content = Content::new();
    for key in lane.partitions() {
        let mut next = Offset(0);
        let mut newest = LeaderEpoch(0);
        for bytes in batches_of(&lane, key).await {
            let info = BatchHeader::read(&bytes).unwrap();
            assert!(
                info.base_offset >= next,
                "{what}: {key} goes back at {next}"
            );
            assert!(
                info.leader_epoch >= newest,
                "{what}: the leader epoch of {key} goes back at {}",
                info.base_offset
            );
            (next, newest) = (info.next_offset(), info.leader_epoch);
            if info.record_count > 0 {
                content.insert((key, info.base_offset), bytes);
            }
        }
    }
    content
}

async fn run(seed: u64) {
    let mut history = History::begin(seed).await;
    for _ in 0..20 + history.chance.below(150) {
        history.step().await;
    }
    history.lane.close().await.unwrap();
    let mut expected = std::mem::take(&mut history.expected);
    let (what, unknown) = damage(&mut history.chance).await;
    let examined = examine(Path::new(DIR), Depth::Everything, &SoleOwner, &mut |_| {}).await;
    let lost: Vec<LostRange> = examined
        .findings
        .iter()
        .flat_map(|finding| finding.lost.clone())
        .collect();
    let what = format!("{what}: {:?}", examined.findings);
    assert_eq!(repair(examined).await.unwrap(), vec![], "{what}");
    let after = examine(Path::new(DIR), Depth::Everything, &SoleOwner, &mut |_| {}).await;
    assert_eq!(after.findings, vec![], "{what}");
    let kept = found(&what).await;
    for (at, bytes) in &kept {
        assert_eq!(expected.get(at), Some(bytes), "{what}: {at:?} came back");
    }
    let is_of = |((key, base), bytes): (&(PartitionKey, Offset), &Vec<u8>), lost: &LostRange| {
        let end = BatchHeader::read(bytes).unwrap().next_offset();
        *key == lost.key && *base < lost.end && end > lost.start
    };
    for batch in expected.iter().filter(|(at, _)| !kept.contains_key(at)) {
        let is_reported = lost.iter().chain(&unknown).any(|lost| is_of(batch, lost));
        assert!(is_reported, "{what}: {:?} is lost", batch.0);
    }
    for lost in &lost {
        let was_there = expected.iter().any(|batch| is_of(batch, lost));
        assert!(was_there, "{what}: nothing was there of {lost:?}");
    }
    // What is appended after the repair stays.
    expected = kept;
    (history.lane, history.owner) = started().await;
    history.leader_epoch += 1;
    for _ in 0..5 {
        let key = history.any_key();
        history.append(key).await;
    }
    history.lane.close().await.unwrap();
    expected.append(&mut history.expected);
    for _ in 0..2 {
        assert_eq!(found(&what).await, expected, "{what}");
    }
}

#[test]
fn a_repair_brings_nothing_back_and_loses_only_what_it_says() {
    // Proves that what was truncated, reset or deleted stays away after a repair, that nothing is
    // lost unless the examination says so, and that the log continues after it.
    let number = |name| std::env::var(name).ok()?.parse::<u64>().ok();
    let seeds = match number("STREAMBUS_HISTORY") {
        Some(seed) => seed..seed + 1,
        None => 0..number("STREAMBUS_HISTORIES").unwrap_or(SEEDS),
    };
    for seed in seeds {
        simulated(seed, run(seed));
    }
}
