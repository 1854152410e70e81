//! Where the batches of a memtable are in the WAL, and whether that file is worth keeping as a
//! table. Without I/O.

use streambus_proto::ids::Offset;
use streambus_proto::partition::PartitionKey;

use super::WalPlace;
use super::record::{FIRST_COMMIT_POSITION, record_bytes};
use crate::config::{AdoptionRules, LaneConfig};

/// A kept file also keeps the WAL's header of each batch. Batches of this size waste a twelfth on
/// it.
const BATCH_BYTES_MIN: u64 = 768;
/// If runs may be so short that fewer such batches fill one, smaller batches are kept too.
const BATCHES_PER_RUN: u64 = 8;

/// Batches of one partition that follow each other in a commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CommitRun {
    /// The position of the first batch in its file, which has at most 4 GiB.
    pub(crate) position: u32,
    pub(crate) batches: u32,
}

/// All batches that one partition has appended, also those that it has deleted since.
#[derive(Debug)]
pub(crate) struct WalShare {
    pub(crate) slot: usize,
    pub(crate) key: PartitionKey,
    pub(crate) start: Offset,
    pub(crate) bytes: u64,
    pub(crate) runs: Vec<CommitRun>,
    batches: u64,
    /// Where a batch would continue the last run.
    next_position: u64,
}

impl WalShare {
    /// Whether its batches can be read well where they are.
    pub(crate) fn has_long_runs(&self, rules: AdoptionRules) -> bool {
        let batch_bytes_min = BATCH_BYTES_MIN.min(rules.run_bytes_min / BATCHES_PER_RUN);
        self.bytes / self.runs.len() as u64 >= rules.run_bytes_min
            && self.bytes / self.batches >= batch_bytes_min
    }
}

/// The appends of one memtable. Those that a start has read from the WAL are not part of it.
#[derive(Debug, Default)]
pub(crate) struct Placement {
    shares: Vec<WalShare>,
    /// For each slot of a partition, the number of its share.
    by_slot: Vec<Option<u32>>,
    /// The places of its first and its last commit.
    commits: Option<(WalPlace, WalPlace)>,
    commit_bytes: u64,
}

impl Placement {
    pub(crate) fn note_batch(
        &mut self,
        (slot, key): (usize, PartitionKey),
        base_offset: Offset,
        position: u64,
        bytes: usize,
    ) {
        if self.by_slot.len() <= slot {
            self.by_slot.resize(slot + 1, None);
        }
        let known = self.by_slot.get_mut(slot).expect("just made");
        let number = *known.get_or_insert_with(|| {
            self.shares.push(WalShare {
                slot,
                key,
                start: base_offset,
                bytes: 0,
                runs: Vec::new(),
                batches: 0,
                next_position: 0,
            });
            u32::try_from(self.shares.len() - 1).expect("fewer than 2^32 partitions")
        });
        let share = self.shares.get_mut(number as usize).expect("it is listed");
        match share.runs.last_mut() {
            Some(run) if share.next_position == position => run.batches += 1,
            _ => share.runs.push(CommitRun {
                position: u32::try_from(position).expect("within a WAL file"),
                batches: 1,
            }),
        }
        share.bytes += bytes as u64;
        share.batches += 1;
        share.next_position = position + record_bytes(bytes) as u64;
    }

    pub(crate) fn note_commit(&mut self, place: WalPlace, bytes: usize) {
        self.commits.get_or_insert((place, place)).1 = place;
        self.commit_bytes += bytes as u64;
    }

    pub(crate) fn shares(&self) -> &[WalShare] {
        &self.shares
    }

    pub(crate) fn share(&self, slot: usize) -> Option<&WalShare> {
        self.shares.get((*self.by_slot.get(slot)?)? as usize)
    }

    /// The epoch of the file that has all its commits, and no earlier ones.
    pub(crate) fn own_file(&self) -> Option<u64> {
        let (first, last) = self.commits?;
        (first.position == FIRST_COMMIT_POSITION && first.epoch == last.epoch).then_some(last.epoch)
    }

    /// Whether a file with such commits is worth keeping, if the shares that `stays` names do.
    /// `is_bulk` says whether the next file gets no zeros.
    pub(crate) fn pays(
        &self,
        config: &LaneConfig,
        is_bulk: bool,
        stays: impl Fn(&WalShare) -> bool,
    ) -> bool {
        let (Some(rules), Some((first, last))) = (config.adoption, self.commits) else {
            return false;
        };
        let commits = last.commit_id - first.commit_id + 1;
        let full = config.wal_file_bytes.min(config.memtable_bytes as u64);
        let mean = self.commit_bytes / commits;
        let is_large =
            mean >= rules.commit_bytes_min || is_bulk && mean >= rules.frequent_commit_bytes_min();
        if !is_large || self.commit_bytes < full / 4 {
            return false;
        }
        let all: u64 = self.shares.iter().map(|share| share.bytes).sum();
        let kept = self
            .shares
            .iter()
            .filter(|share| share.has_long_runs(rules) && stays(share));
        let kept: u64 = kept.map(|share| share.bytes).sum();
        kept > 0 && kept * 100 >= all * rules.percent_min
    }
}

#[cfg(test)]
mod tests {
    use streambus_proto::ids::TopicId;

    use super::*;

    /// A memtable of equal commits. Each has `count` batches of `bytes` for partitions in turn.
    fn filled(count: usize, bytes: usize, partitions: usize) -> Placement {
        let mut placement = Placement::default();
        let mut place = WalPlace::START;
        while place.position < 60 << 20 {
            let mut at = 128;
            for slot in (0..partitions).cycle().take(count) {
                let topic = TopicId([1; 16]);
                let index = slot as i32;
                let position = place.position + at as u64;
                placement.note_batch(
                    (slot, PartitionKey { topic, index }),
                    Offset(0),
                    position,
                    bytes,
                );
                at += record_bytes(bytes);
            }
            placement.note_commit(place, at.next_multiple_of(4_096));
            place.position += at.next_multiple_of(4_096) as u64;
            place.commit_id += 1;
        }
        placement
    }

    #[test]
    fn a_file_is_kept_for_large_commits_of_long_runs() {
        let table = [
            ("Java's batches", (64, 16_000, 10), 10, true),
            ("small commits", (4, 16_000, 4), 4, false),
            ("keyed batches", (100, 8_000, 100), 100, true),
            ("runs of one page", (100, 4_000, 100), 100, false),
            ("short runs", (1_000, 1_000, 10), 10, false),
            ("small batches in a row", (1_000, 1_000, 1), 1, true),
            ("mostly headers", (5_000, 100, 1), 1, false),
            ("a tenth is headers", (2_000, 600, 1), 1, false),
            ("a tenth is compacted", (60, 16_000, 10), 9, true),
            ("a fifth is compacted", (60, 16_000, 10), 8, false),
        ];
        for (case, (count, bytes, partitions), staying, pays) in table {
            let placement = filled(count, bytes, partitions);
            assert_eq!(placement.own_file(), Some(1));
            let stays = |share: &WalShare| share.slot < staying;
            assert_eq!(
                placement.pays(&LaneConfig::default(), false, stays),
                pays,
                "{case}"
            );
        }
        for (bytes, pays) in [(16_000, true), (12_000, false)] {
            let at_a_high_rate = filled(1, bytes, 1).pays(&LaneConfig::default(), true, |_| true);
            assert_eq!(at_a_high_rate, pays, "{bytes}");
        }
    }
}
