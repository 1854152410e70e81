//! The settings of a lane, with the limit of every queue, buffer and set of files.

use std::sync::Arc;
use std::time::Duration;

use streambus_shards::disk::DiskScheduler;

use crate::error::StorageError;
use crate::scrub::ScrubPace;
use crate::wal::record::{BLOCK_BYTES, COMMIT_HEADER_BYTES, RECORD_HEADER_BYTES};

/// How a commit becomes durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SyncMode {
    /// WAL files are opened with `O_DSYNC`: one request writes and syncs.
    Dsync,
    /// A direct write, and a linked `fdatasync` after it.
    WriteThenSync,
}

/// When a WAL file is kept as a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AdoptionRules {
    /// The least mean size of its commits. Each kept file needs a new one, in which a commit of
    /// 256 KiB takes about twice as long. That is what writing twice costs too.
    pub commit_bytes_min: u64,
    /// From this rate on, a sixteenth of that size is enough, if new files prove quick. Flushes
    /// would run all the time then. 0 for no such rate.
    pub bytes_per_second_min: u64,
    /// A partition stays in the file if it has this many adjacent bytes on average. A lone reader
    /// makes a request for each such run. Java's keyed batches have about half of their 16 KiB. A
    /// table with runs below twice this size is sorted if lone readers return to it.
    pub run_bytes_min: u64,
    /// The least share of the batches that stay, in percent. The others are flushed as usual.
    pub percent_min: u64,
}

impl Default for AdoptionRules {
    fn default() -> AdoptionRules {
        AdoptionRules {
            commit_bytes_min: 256 << 10,
            bytes_per_second_min: 8 << 20,
            run_bytes_min: 6 << 10,
            percent_min: 85,
        }
    }
}

impl AdoptionRules {
    /// The least mean size of commits at a high rate. Smaller ones waste over an eighth on padding.
    pub(crate) fn frequent_commit_bytes_min(self) -> u64 {
        (self.commit_bytes_min / 16).max(4 * BLOCK_BYTES as u64)
    }
}

/// The settings of a lane. The defaults below have the reasons for their values.
///
/// A lane uses at most this much memory:
///
/// * `memtables_frozen_max` + 2 memtables of `memtable_bytes`. One is filling, and one may grow
///   further while it waits to be frozen.
/// * `memtables_kept_bytes`, and one more memtable while the oldest ones are freed.
/// * `cache_bytes`, and 24 MiB for the run lists of adopted tables and merged indexes.
/// * The indexes of its tables, of which `unmerged_index_bytes` save merges.
/// * 256 KiB for each table of a merge, and up to 2 MiB for its output. 32 bytes for each run of
///   the tables whose indexes are being merged: up to 22 MiB.
/// * 48 MiB for keys and filters while a table with compacted partitions is written.
/// * 5 MiB for the keys that searches have passed, and 64 MiB while one decompresses a batch.
/// * 128 MiB for a cleaning. Few keys take next to nothing, and 30 million take 35 MiB.
/// * 16 MiB on each core that are ready for the next commits, and what readers still use.
///
/// The WAL uses at most `wal_files_max` × `wal_file_bytes` on disk.
#[derive(Debug, Clone)]
pub struct LaneConfig {
    /// The scheduler of the lane's device. Lanes on one device must share it.
    pub device: Arc<DiskScheduler>,
    /// When a WAL file is kept as a table. `None` for never.
    pub adoption: Option<AdoptionRules>,
    /// Deleted records leave the disk within this time.
    pub erase_deadline: Duration,
    /// Beside commits, a larger file is deleted in pieces of at least this size.
    pub delete_piece_bytes: u64,
    /// With more changed tables than this, the manifest gets a new catalog.
    pub manifest_tables_max: usize,
    /// Cold reads take up to this many bytes of whole batches at a time. An index in memory has one
    /// entry for each such stride.
    pub read_stride_bytes: u64,
    /// The size of a WAL file.
    pub wal_file_bytes: u64,
    /// The most WAL files in use. Appends wait if they would need another one.
    pub wal_files_max: u64,
    /// The most unused WAL files that are kept for reuse. Others are deleted.
    pub wal_files_spare_max: usize,
    /// A memtable with this much memory is frozen and flushed.
    pub memtable_bytes: usize,
    /// The most frozen memtables that wait to be flushed. Appends wait when there are this many.
    pub memtables_frozen_max: usize,
    /// Memory for memtables that are already flushed, so that recent batches are not read from
    /// disk. The cache uses what they leave. The default is 0, because only the lane's owner knows
    /// how much memory is available.
    pub memtables_kept_bytes: usize,
    /// The size of a block of a table. Each block has a checksum, and is read and verified as a
    /// whole.
    pub block_bytes: usize,
    /// The bytes of a partition between two entries of a table's index.
    pub index_stride_bytes: usize,
    /// A partition with this many bytes in a memtable gets its own table.
    pub hot_table_bytes: u64,
    /// A table is rewritten when this share of it is no longer needed, in percent.
    pub rewrite_dead_percent: u64,
    /// How many tables of similar size are merged into one.
    pub merge_fan_in: usize,
    /// A table with this many bytes is not merged again.
    pub merge_table_bytes_max: u64,
    /// The own tables of a busy partition are combined into tables of this size. This begins when
    /// they are twice as large, so small partitions are not rewritten.
    pub gathered_table_bytes: u64,
    /// Merges write at most this share of the flushed bytes, in percent. The last merge may exceed
    /// it.
    pub merge_budget_percent: u64,
    /// Memory for the indexes of tables from bulk work. Beyond it, the indexes of adopted tables
    /// are merged. The other tables may take as much, and are then merged themselves.
    pub unmerged_index_bytes: usize,
    /// The most keys that a cleaning has in memory, at about 35 bytes each. It writes the others to
    /// a file.
    pub clean_keys_max: usize,
    /// A commit with this many bytes takes no more records.
    pub commit_bytes_max: usize,
    /// How commits are made durable.
    pub sync: SyncMode,
    /// Memory for blocks of tables that were read recently or are read ahead. 0 for no cache.
    pub cache_bytes: usize,
    /// The most table files that are open at a time. Others are opened when they are read. At least
    /// one.
    pub table_files_max: usize,
    /// The speed at which tables are verified in the background. 0 turns this off.
    pub scrub_bytes_per_second: u64,
    /// The time between the starts of two passes over all tables.
    pub scrub_interval: Duration,
    /// How long a lane waits after the disk was full before it tries again.
    pub no_space_retry: Duration,
}

impl Default for LaneConfig {
    fn default() -> LaneConfig {
        LaneConfig {
            device: Arc::default(),
            adoption: Some(AdoptionRules::default()),
            erase_deadline: Duration::from_hours(24),
            // A slow disk discards it in a millisecond.
            delete_piece_bytes: 1 << 20,
            // Their entries take 50 KiB, a thousandth of a flush.
            manifest_tables_max: 1_024,
            // The default size of a consumer's fetch.
            read_stride_bytes: 1 << 20,
            wal_file_bytes: 64 << 20,
            // Two frozen memtables and the filling one use 3 to 4 files, and one is prepared in
            // advance. The rest is for padding: a single batch of 1 KiB takes 4 KiB of the WAL.
            // Memtables count the padding.
            wal_files_max: 8,
            wal_files_spare_max: 2,
            memtable_bytes: 64 << 20,
            memtables_frozen_max: 2,
            memtables_kept_bytes: 0,
            block_bytes: 64 << 10,
            index_stride_bytes: 32 << 10,
            hot_table_bytes: 8 << 20,
            rewrite_dead_percent: 25,
            // With memtables of 64 MiB, eight tables become one of 512 MiB, which is not merged
            // again: each byte is written once in the WAL, once by a flush and once by a merge.
            merge_fan_in: 8,
            merge_table_bytes_max: 256 << 20,
            // The default size of Kafka's segments, so that retention deletes in steps that are no
            // larger.
            gathered_table_bytes: 1 << 30,
            // The WAL and the flush write each byte twice. With this the write amplification stays
            // below 3.5.
            merge_budget_percent: 140,
            // With 500 partitions, these are the indexes of 16 GiB.
            unmerged_index_bytes: 32 << 20,
            // This takes 25 MiB. One partition is cleaned at a time.
            clean_keys_max: 3 << 18,
            commit_bytes_max: 4 << 20,
            sync: SyncMode::Dsync,
            cache_bytes: 64 << 20,
            table_files_max: 1_024,
            // This reads 1 TiB in 36 hours, and uses half a percent of a fast disk.
            scrub_bytes_per_second: 8 << 20,
            scrub_interval: Duration::from_hours(24),
            no_space_retry: Duration::from_secs(1),
        }
    }
}

impl LaneConfig {
    /// Checks the settings against each other.
    ///
    /// # Errors
    /// [`StorageError::Config`] with the first setting that is out of its bounds.
    pub fn validate(&self) -> Result<(), StorageError> {
        let broken = self.rules().into_iter().find(|(_, _, holds, _)| !holds);
        broken.map_or(Ok(()), |(setting, value, _, wants)| {
            Err(StorageError::Config {
                setting,
                value,
                wants,
            })
        })
    }

    /// The largest batch that a lane accepts. It fills a commit and a WAL file alone. It may be
    /// larger than [`LaneConfig::commit_bytes_max`], which only limits adding further batches.
    pub fn batch_bytes_max(&self) -> usize {
        // The first block of a file is the file header.
        let headers = BLOCK_BYTES + COMMIT_HEADER_BYTES + RECORD_HEADER_BYTES;
        let file = usize::try_from(self.wal_file_bytes).unwrap_or(usize::MAX);
        file.saturating_sub(headers)
    }

    /// Each rule: the setting, its value, whether the value is allowed, and which values are.
    fn rules(&self) -> [(&'static str, u64, bool, String); 10] {
        let block = BLOCK_BYTES as u64;
        let wide = |number: usize| number as u64;
        let blocks = |bytes: u64| bytes.is_multiple_of(block);
        // With a larger memtable, the WAL would be full before the memtable is frozen. Appends
        // would wait forever.
        let frozen_in_time = self
            .wal_file_bytes
            .saturating_mul(self.wal_files_max.saturating_sub(2));
        let scrub_interval_ms = u64::try_from(self.scrub_interval.as_millis()).unwrap_or(u64::MAX);
        [
            (
                "wal_file_bytes",
                self.wal_file_bytes,
                blocks(self.wal_file_bytes)
                    && (16 * block..=1 << 32).contains(&self.wal_file_bytes),
                format!("a multiple of {block} from {} to 4 GiB", 16 * block),
            ),
            (
                "wal_files_max",
                self.wal_files_max,
                self.wal_files_max >= 3,
                "at least 3: one is filling, one is being flushed, one is prepared".to_owned(),
            ),
            (
                "memtables_frozen_max",
                wide(self.memtables_frozen_max),
                self.memtables_frozen_max > 0,
                "at least 1".to_owned(),
            ),
            (
                "memtable_bytes",
                wide(self.memtable_bytes),
                self.memtable_bytes > 0 && wide(self.memtable_bytes) <= frozen_in_time,
                format!(
                    "from 1 to wal_file_bytes × (wal_files_max − 2), which is {frozen_in_time}"
                ),
            ),
            (
                "block_bytes",
                wide(self.block_bytes),
                blocks(wide(self.block_bytes))
                    && (BLOCK_BYTES..=1 << 20).contains(&self.block_bytes),
                format!("a multiple of {block} up to 1 MiB"),
            ),
            (
                "commit_bytes_max",
                wide(self.commit_bytes_max),
                (4 * BLOCK_BYTES..=1 << 30).contains(&self.commit_bytes_max),
                format!("from {} to 1 GiB", 4 * block),
            ),
            (
                "rewrite_dead_percent",
                self.rewrite_dead_percent,
                (1..=100).contains(&self.rewrite_dead_percent),
                "from 1 to 100".to_owned(),
            ),
            (
                // A merge needs memory for each of its tables.
                "merge_fan_in",
                wide(self.merge_fan_in),
                (2..=64).contains(&self.merge_fan_in),
                "from 2 to 64".to_owned(),
            ),
            self.table_files_rule(),
            (
                // Without tables a pass takes no time, so 0 would make a busy loop.
                "scrub_interval_ms",
                scrub_interval_ms,
                scrub_interval_ms >= 1,
                "at least 1".to_owned(),
            ),
        ]
    }

    fn table_files_rule(&self) -> (&'static str, u64, bool, String) {
        let files = self.table_files_max;
        let wants = "at least 1".to_owned();
        ("table_files_max", files as u64, files >= 1, wants)
    }

    /// How fast tables are verified in the background. `None` if they are not.
    pub(crate) fn scrub_pace(&self) -> Option<ScrubPace> {
        (self.scrub_bytes_per_second > 0).then_some(ScrubPace {
            bytes_per_second: self.scrub_bytes_per_second,
            interval: self.scrub_interval,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_hold_their_own_bounds() {
        // Proves that the defaults are valid, and that settings that would block all appends are
        // refused.
        assert!(LaneConfig::default().validate().is_ok());
        let stuck = LaneConfig {
            memtable_bytes: 1 << 30,
            ..LaneConfig::default()
        };
        assert!(matches!(
            stuck.validate(),
            Err(StorageError::Config {
                setting: "memtable_bytes",
                ..
            })
        ));
        let unaligned = LaneConfig {
            block_bytes: 5000,
            ..LaneConfig::default()
        };
        assert!(unaligned.validate().is_err());
        let few = LaneConfig {
            wal_files_max: 2,
            ..LaneConfig::default()
        };
        assert!(few.validate().is_err());
    }
}
