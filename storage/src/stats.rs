//! The counters of a lane, for metrics.

/// What a lane has done, and its current size. `Lane::stats` returns it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LaneStats {
    /// Commits since the lane was opened.
    pub commits: u64,
    /// Their bytes on disk, including padding.
    pub commit_bytes: u64,
    /// Records in them.
    pub commit_records: u64,
    /// The total time of their writes and syncs, in nanoseconds.
    pub sync_ns: u64,
    /// Bytes of batches appended.
    pub appended_bytes: u64,
    /// Appends that were refused with `Full`.
    pub full: u64,
    /// Memtables flushed.
    pub flushes: u64,
    /// Bytes that flushes wrote into tables.
    pub flushed_bytes: u64,
    /// Bytes of WAL files that became tables, and so were not written again.
    pub adopted_bytes: u64,
    /// Bytes written by rewriting tables without their unneeded parts.
    pub rewritten_bytes: u64,
    /// Merges of several tables.
    pub merges: u64,
    /// Bytes that merges wrote into tables, and into merged indexes.
    pub merged_bytes: u64,
    /// Merges of only the indexes of several tables.
    pub index_merges: u64,
    /// Merged indexes that were split into their tables again.
    pub index_splits: u64,
    /// Key compactions of a partition.
    pub cleanings: u64,
    /// Bytes that key compactions wrote into tables.
    pub cleaned_bytes: u64,
    /// Bytes that key compactions removed.
    pub cleaned_away_bytes: u64,
    /// Zeros written into new WAL files.
    pub zeroed_bytes: u64,
    /// Bytes written into manifests.
    pub manifest_bytes: u64,
    /// Bytes read from tables.
    pub table_read_bytes: u64,
    /// Requests to the device for all reads of tables, their run lists and merged indexes.
    pub device_reads: u64,
    /// The bytes of these requests.
    pub device_read_bytes: u64,
    /// Reads of tables that were served from the cache.
    pub cache_hits: u64,
    /// Reads of tables that had to read the disk.
    pub cache_misses: u64,
    /// Look-ups of the newest records of keys.
    pub key_lookups: u64,
    /// Tables whose filters these look-ups checked.
    pub key_tables_asked: u64,
    /// Tables whose batches these look-ups read.
    pub key_tables_read: u64,
    /// Of those, tables that contained none of the keys.
    pub key_tables_read_in_vain: u64,
    /// The current memory of the cache.
    pub cache_bytes: u64,
    /// Bytes of tables that were verified in the background.
    pub scrubbed_bytes: u64,
    /// Completed passes over all tables.
    pub scrub_passes: u64,
    /// Damaged places that were found in tables.
    pub damage_found: u64,
    /// Damaged blocks that were restored from other replicas.
    pub damage_restored: u64,
    /// Places that are currently known to be damaged.
    pub damaged: u64,
    /// The current memory of memtables that are not flushed.
    pub memtable_bytes: u64,
    /// An upper bound of the current memory of flushed memtables. Memory that a deletion freed is
    /// counted until the whole memtable is freed.
    pub memtables_kept_bytes: u64,
    /// Memtables that currently wait to be flushed.
    pub memtables_frozen: u64,
    /// The current number of tables.
    pub tables: u64,
    /// The current size of their files.
    pub table_bytes: u64,
    /// Of those, the bytes that rewrites would free.
    pub dead_bytes: u64,
    /// The current number of WAL files, including those kept for reuse.
    pub wal_files: u64,
    /// The current size of the WAL files.
    pub wal_bytes: u64,
    /// The current number of partitions.
    pub partitions: u64,
}

impl LaneStats {
    /// All bytes written to disk since the lane was opened, except zeros.
    pub fn written_bytes(&self) -> u64 {
        let tables =
            self.flushed_bytes + self.merged_bytes + self.rewritten_bytes + self.cleaned_bytes;
        self.commit_bytes + tables + self.manifest_bytes
    }
}
