//! Settings of the lanes' storage.

use crate::field::choice;
use crate::node::PATH_BYTES_MAX;
use crate::section::section;
use crate::value::Bound::{Any, Between, BetweenOr, OneOf, TextBytes};
use crate::{Effect::Tested, Scope::File};

const MIB: u64 = 1 << 20;
const GIB: i64 = 1 << 30;
const MEMTABLE_BYTES: usize = 64 << 20;
const CACHE_BYTES: usize = 64 << 20;

choice! {
    /// How a commit is made durable.
    pub enum CommitSync {
        /// One write with `O_DSYNC`. It is the default, because a separate `fdatasync` reaches only
        /// 0.8 of its throughput for commits of 4 KiB, 0.85 for 64 KiB, and the same for 256 KiB.
        Dsync = "dsync",
        /// A write with a linked `fdatasync`.
        Fdatasync = "fdatasync",
    }
}

section! {
    /// How a lane stores batches. All sizes are per lane.
    pub struct StorageConfig in "storage" {
        /// The size of a write-ahead log file.
        wal_file_bytes: u64 = 64 * MIB, Between(4 << 20, 4 * GIB), File,
            Tested("memory_and_wal_stay_bounded_however_much_is_written");
        /// How many write-ahead log files may exist before their batches must be in tables.
        wal_files_max: usize = 8, Between(3, 1_024), File,
            Tested("memory_and_wal_stay_bounded_however_much_is_written");
        /// The size at which a memtable is frozen and flushed. The default is lowered if the lanes
        /// would need more than half of the memory.
        memtable_bytes: usize = MEMTABLE_BYTES, Between(1 << 20, 4 * GIB), File,
            Tested("memory_and_wal_stay_bounded_however_much_is_written");
        /// How many frozen memtables may wait for their flush before produce requests wait.
        memtables_frozen_max: usize = 2, Between(1, 64), File,
            Tested("memory_and_wal_stay_bounded_however_much_is_written");
        /// Memory for flushed memtables, from which consumers read that are slightly behind, and
        /// for copies of small batches that several consumers read. When unset, the lanes share an
        /// eighth of the memory, at most 4 GiB each.
        memtables_kept_bytes: Option<usize> = None, Between(0, 1 << 40), File,
            Tested("what_was_written_last_is_read_in_memory_and_the_rest_from_tables");
        /// Table files that each lane keeps open. When unset, the lanes share an eighth of the file
        /// descriptors of the process, at least 2 and at most 4,096 each.
        table_files_max: Option<usize> = None, Between(2, 1 << 20), File,
            Tested("lanes_share_a_part_of_the_descriptors");
        /// The most bytes in one commit (one sync). A larger batch has its own commit.
        commit_bytes_max: usize = 4 << 20, Between(128 << 10, 256 << 20), File,
            Tested("a_commit_takes_no_more_than_is_set");
        /// Whether log files with bulk work become tables, so that their records are written once.
        write_once: bool = true, Any, File,
            Tested("bulk_work_is_written_once");
        /// The mean size of commits from which work counts as bulk work.
        write_once_commit_bytes_min: u64 = 256 << 10, Between(0, GIB), File,
            Tested("a_file_is_kept_for_large_commits_of_long_runs");
        /// From this rate on, commits of a sixteenth of that size count too, but none below 16 KiB.
        /// 0 turns that off.
        write_once_bytes_per_second_min: u64 = 8 * MIB, Between(0, 1_024 * GIB), File,
            Tested("bulk_work_has_large_commits_or_a_high_rate");
        /// The mean number of adjacent bytes that a partition needs to stay in such a file. A lone
        /// cold reader makes one request for each such run, so raise it for a disk with few IOPS.
        write_once_run_bytes_min: u64 = 6 << 10, Between(0, GIB), File,
            Tested("a_file_is_kept_for_large_commits_of_long_runs");
        /// Memory for the indexes of tables from bulk work, in which each partition of a table
        /// takes 256 bytes. Beyond it, they are merged. When unset, half of `memtable_bytes`.
        unmerged_index_bytes: Option<usize> = None, Between(0, 1 << 40), File,
            Tested("small_keyed_batches_are_written_once_and_their_index_stays_small");
        /// The bytes of deleted records leave all files within this time.
        erase_deadline_ms: u64 = 86_400_000, Between(2_000, 31_536_000_000), File,
            Tested("deleted_records_leave_every_file_by_the_deadline");
        /// The size of one block of a table, the unit of its index and checksums.
        block_bytes: usize = 64 << 10, Between(4 << 10, 1 << 20), File,
            Tested("settings_may_change_between_openings");
        /// Memory for table data that was read recently or is read ahead; 0 for none. The default
        /// is lowered as that of `memtable_bytes` is.
        cache_bytes: usize = CACHE_BYTES, Between(0, 1 << 40), File,
            Tested("a_reader_of_a_long_backlog_evicts_nobody");
        /// How a commit is made durable: "dsync" (one write) or "fdatasync" (a write and a sync).
        sync: CommitSync = CommitSync::Dsync, OneOf(CommitSync::NAMES), File,
            Tested("what_was_promised_survives_power_failures_and_kills");
        /// The memory in which records of topics with `write.caching=local` survive a crash until
        /// their sync; 0 makes them sync. Only a lane with such a topic has this buffer, and takes
        /// it from `memtables_kept_bytes`.
        crash_buffer_bytes: usize = 4 << 20, BetweenOr(64 << 10, 256 << 20, 0), File,
            Tested("a_full_buffer_refuses_batches_until_a_commit");
        /// The folder for crash buffers, on a tmpfs that outlasts the process. When unset,
        /// `/dev/shm`, unless that ends with the node's container.
        crash_buffer_dir: Option<String> = None, TextBytes(PATH_BYTES_MAX), File,
            Tested("a_node_without_a_crash_buffer_syncs_and_says_so");
        /// The most bytes per second that the background verification of tables reads; 0 turns it
        /// off.
        scrub_bytes_per_second: u64 = 8 * MIB, Between(0, 16 * GIB), File,
            Tested("damage_is_found_reported_and_forgotten_when_it_verifies_again");
        /// The time from the start of one verification of all tables to the start of the next, if
        /// it takes less.
        scrub_interval_ms: u64 = 86_400_000, Between(1_000, 2_678_400_000), File,
            Tested("damage_is_found_reported_and_forgotten_when_it_verifies_again");
        /// Produce requests are refused when the disk has less free space than this.
        min_free_bytes: u64 = 512 * MIB, Between(16 << 20, 1_024 * GIB), File,
            Tested("produce_is_refused_before_the_disk_is_full_and_taken_again_after");
    }
}

/// By default, lanes use at most one part in this many of the memory for flushed memtables. The
/// rest is for batches that are not flushed, for connections, and for other processes.
const KEPT_SHARE: u64 = 8;
const KEPT_BYTES_MAX: u64 = 4 << 30;

/// By default, memtables that are not flushed and caches use at most one part in this many of the
/// memory.
const UNFLUSHED_SHARE: u64 = 2;
/// Their defaults are halved at most this often, to 4 MiB: the size of a commit.
const HALVINGS_MAX: u32 = 4;

/// By default, tables use at most one part in this many of the file descriptors.
const TABLE_FILES_SHARE: u64 = 8;
/// A lane may read one table and verify another at the same time.
const TABLE_FILES_MIN: usize = 2;
/// More tables than the consumers of a lane usually read at a time. Opening a file takes about as
/// long as a read from memory.
const TABLE_FILES_MAX: usize = 4_096;

impl StorageConfig {
    /// Sets the memory for flushed memtables, if it is unset. Lowers the sizes that have their
    /// defaults, until the lanes fit into the memory.
    pub fn fit_memory(&mut self, lanes: u16, memory_bytes: u64) {
        self.halve_defaults(lanes, memory_bytes);
        self.memtables_kept_bytes.get_or_insert_with(|| {
            let share = memory_bytes / KEPT_SHARE / u64::from(lanes.max(1));
            usize::try_from(share.min(KEPT_BYTES_MAX)).unwrap_or(0)
        });
    }

    /// The table files that each of these lanes keeps open.
    pub fn table_files(&self, lanes: u64, open_files: impl FnOnce() -> u64) -> usize {
        self.table_files_max.unwrap_or_else(|| {
            let share = open_files() / TABLE_FILES_SHARE / lanes.max(1);
            let share = usize::try_from(share).unwrap_or(TABLE_FILES_MAX);
            share.clamp(TABLE_FILES_MIN, TABLE_FILES_MAX)
        })
    }

    fn halve_defaults(&mut self, lanes: u16, memory_bytes: u64) {
        let memtable_is_default = self.memtable_bytes == MEMTABLE_BYTES;
        let cache_is_default = self.cache_bytes == CACHE_BYTES;
        if !memtable_is_default && !cache_is_default {
            return;
        }
        let share = memory_bytes / UNFLUSHED_SHARE / u64::from(lanes.max(1));
        for _ in 0..HALVINGS_MAX {
            let needed = self.lane_memory_bytes().saturating_sub(self.kept_bytes());
            // A share of 0 means that the system does not say how much memory there is.
            if share == 0 || needed as u64 <= share {
                return;
            }
            if memtable_is_default {
                self.memtable_bytes /= 2;
            }
            if cache_is_default {
                self.cache_bytes /= 2;
            }
        }
    }

    /// The most memory that a lane uses for records: memtables that are not flushed, flushed ones
    /// that are kept, the one being removed, and the cache.
    pub fn lane_memory_bytes(&self) -> usize {
        let unflushed = self.memtables_frozen_max.saturating_add(2);
        self.memtable_bytes
            .saturating_mul(unflushed.saturating_add(1))
            .saturating_add(self.kept_bytes())
            .saturating_add(self.cache_bytes)
    }

    /// The memory that flushed memtables share with the crash buffer.
    fn kept_bytes(&self) -> usize {
        let kept = self.memtables_kept_bytes.unwrap_or(0);
        kept.max(self.crash_buffer_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_sizes_shrink_until_the_lanes_fit_the_memory() {
        // Lanes, GiB of memory, MiB of `memtable_bytes`; then MiB of the memtable and the cache.
        for (lanes, memory, set, expected) in [
            (2, 4, 64, (64, 64)),
            (2, 1, 64, (32, 32)),
            (16, 4, 64, (16, 16)),
            (64, 4, 64, (4, 4)),
            (256, 1, 64, (4, 4)),
            (64, 0, 64, (64, 64)),
            (16, 4, 20, (20, 16)),
        ] {
            let mut storage = StorageConfig {
                memtable_bytes: set << 20,
                ..StorageConfig::default()
            };
            storage.fit_memory(lanes, memory << 30);
            let found = (storage.memtable_bytes >> 20, storage.cache_bytes >> 20);
            assert_eq!(found, expected, "{lanes} lanes in {memory} GiB");
        }
    }

    #[test]
    fn a_crash_buffer_adds_only_what_kept_memtables_cannot_lend() {
        let lane_mib = |kept: usize, buffer: usize| {
            let storage = StorageConfig {
                memtables_kept_bytes: Some(kept << 20),
                crash_buffer_bytes: buffer << 20,
                ..StorageConfig::default()
            };
            storage.lane_memory_bytes() >> 20
        };
        assert_eq!(lane_mib(32, 4), lane_mib(32, 0));
        assert_eq!(lane_mib(1, 4), lane_mib(1, 0) + 3);
    }

    #[test]
    fn lanes_share_a_part_of_the_descriptors() {
        // Proves how many files of tables a lane keeps open, with and without a setting of it.
        let settled = |set: Option<usize>, lanes, open_files| {
            let storage = StorageConfig {
                table_files_max: set,
                ..StorageConfig::default()
            };
            storage.table_files(lanes, || open_files)
        };
        let cases = [
            (None, 4, 65_536, 2_048),
            (None, 1, 256, 32),
            (None, 64, 256, 2),
            (None, 1, u64::MAX, 4_096),
            (Some(7), 4, 65_536, 7),
        ];
        for (set, lanes, open_files, expected) in cases {
            assert_eq!(
                settled(set, lanes, open_files),
                expected,
                "{set:?} {lanes} {open_files}"
            );
        }
    }
}
