//! Stores record batches on disk: write-ahead log (WAL), memtables, sorted tables, manifest,
//! recovery.
//!
//! A [`Lane`] is one directory, and runs on one core. An append copies the batch once, into the
//! buffer of the WAL. The memtable refers to that copy. The lane informs its observer when the
//! commit with the batch is durable. A full memtable is frozen and flushed into tables, which are
//! sorted by partition and offset. Then a new manifest replaces the old one. Only after that the
//! WAL files of the memtable are reused.
//!
//! Bulk work skips that second write: the WAL file of a memtable gets an index, and becomes an
//! adopted table (`lane/adopt.rs`). That needs the formats of cluster version 3, which a lane takes
//! when its owner allows them ([`Lane::tend`]). It writes a manifest of version 5 first.
//!
//! Each partition of a table takes memory, so a long history has its tables merged. From cluster
//! version 6 on, adopted tables stay as they are, and only their indexes are merged
//! (`table/merged.rs`). Readers of many partitions share the reads of such files
//! (`lane/sharing.rs`).
//!
//! | To find out | Look in |
//! |---|---|
//! | what a caller can do | [`Lane`] |
//! | how a batch passes through a lane | `lane/state.rs`, and its parts: `lane/wal.rs`, `lane/memtables.rs`, `lane/tables.rs`, `lane/partitions.rs`, `lane/space.rs` |
//! | reading and writing files | `lane/commit.rs` and `lane/prepare.rs` (WAL), `lane/keep.rs` (`flush.rs`, `adopt.rs`, `catalog.rs`, `erase.rs`, `collect.rs`, `reclaim.rs`, `mend.rs`, `clean.rs`, `indexes.rs`, `merge.rs`, `gather.rs`), `lane/delete.rs`, `lane/cut.rs`, `lane/scrub.rs`, `lane/read.rs`, `lane/sharing.rs` |
//! | other decisions without I/O | `wal/buffer.rs`, `wal/replay.rs`, `wal/ring.rs`, `wal/load.rs`, `wal/placement.rs`, `retention.rs`, `merge.rs`, `scrub.rs` |
//! | the newest records of keys | `lane/lookup.rs`, `key_scan.rs`, `recent_keys.rs` |
//! | recovery after a restart | `lane/open.rs`, `wal/replay.rs` |
//! | batches that are acknowledged before their commit | `lane/buffering.rs`, `wal/crash_buffer.rs` |
//! | the commands for a lane that no broker uses | [`offline`] |
//! | the log for the metadata of the cluster | [`journal`] |
//!
//! Random histories test the lane against a reference: `lane/tests/model.rs` on a real disk,
//! `lane/tests/power.rs` and `lane/tests/histories.rs` on a simulated one. The last one also covers
//! cleaning, transactions, look-ups, replicas, truncations, and merged indexes that are lost or
//! damaged. `offline/tests/histories.rs` damages a lane after a short history, and repairs it.
//! `cargo test` runs a few dozen seeds of each, and
//! `STREAMBUS_HISTORIES=2000 cargo test -p streambus-storage histories` runs more.
//!
//! All numbers on disk are little-endian, except those in batches, which have Kafka's format.
//! `golden/` has files of each format version. Tests check that the code still reads them.
//!
//! # WAL file, version 2: `wal-<epoch>.log`
//!
//! ```text
//! file     0                4096
//!          | file header    | commit | commit | … | never written, or of an older epoch |
//!            magic "SBWF" u32, version u16, 0 u16, epoch u64, 0…, crc u32 at 60
//!
//! commit   begins at a multiple of 4096 and is as long as a multiple of 4096
//!          | header (64)    | record | record | … | zeros to 4096 |
//!            0 magic "SBWC" u32   4 version u16    6 0 u16
//!            8 file epoch u64    16 commit id u64 24 position in the file u64
//!           32 length u32        36 records u32   40 first record's sequence u64
//!           48 run u32           52 sealed u64    60 crc u32
//!
//! record   begins at a multiple of 8 in its commit
//!          | header (64)    | payload | zeros to 8 |
//!            0 kind u8  1 flags u8  2 magic "WR" u16
//!            4 payload bytes u32  8 file epoch u64     16 commit id u64
//!           24 sequence u64      32 topic id 16 bytes  48 partition i32
//!           52 position in the commit u32  56 run u32  60 crc u32 (header and payload)
//! ```
//!
//! Kinds: 1 a batch at the log end, 2 a new log start, 3 the partition was dropped, 4 a batch of a
//! replica, which may leave a gap of offsets before it, 5 the log was truncated, 6 the log was
//! reset. The payload of 2, 5 and 6 is an offset i64. Version 1 can also be read. It has only the
//! first three kinds.
//!
//! With flag 1, a record's CRC covers only the 61 bytes of its batch's header, and the batch must
//! match its own CRC-32C. Only lanes with a manifest of version 5 have such records.
//!
//! `sealed` is the time of the commit in ms since 1970, or 0 if unknown. CRCs are CRC-32 (IEEE) and
//! start from the lane's nonce. A commit is written once, and stays unchanged until its file is
//! reused with a new epoch. At most one commit is being written. A clean stop ends the log with a
//! commit without records.
//!
//! # Crash buffer, version 1: in memory that survives the process
//!
//! ```text
//! header   0 magic "SBCB" u32, version u32   8 the lane's nonce u64
//!         16 run of the last durable commit u32, id of the next commit mod 2^32 u32
//!         24 run that writes the next commit u64
//!         32 commit id from which a replay has begun u64 (0: none; -1: all is in the WAL)
//!         40 bytes of the entries u32, position of the first in the ring u32   48 zeros to 64
//! ring     entries without padding, which continue at the ring's start; zeros elsewhere
//! entry    0 commit id u64   8 topic id 16 bytes  24 partition i32  28 leader epoch i32
//!         32 log end before the batch i64  40 base offset i64  48 batch bytes u32
//!         52 crc u32 (of these fields)  56 the batch, which must match its own CRC-32C
//! ```
//!
//! # Table, version 3: `table-<id>.tbl`
//!
//! ```text
//! | for each partition: batches by offset, notes; then filters; nothing in between | zeros to 4096 |
//! | footer                                                                         | zeros to 4096 |
//! | trailer (64)                                                                   | zeros to 4096 |
//!
//! notes     the state of the partition's producers, from the lane's owner;
//!           then for each aborted transaction:
//!            producer id i64, first offset i64, offset of its marker i64,
//!            last stable offset after it i64
//!
//! footer   id u64, block bytes u32, data bytes u64,
//!          blocks u32, then a crc u32 for each block of the batches and filters,
//!          partitions u32, then for each, sorted:
//!            topic id 16 bytes, partition i32, start offset i64, end offset i64,
//!            position u64, bytes u64, largest timestamp i64,
//!            index entries u32, then for each: offset i64, position u64, largest timestamp i64
//!            filters u32, then for each:
//!              first segment u32, segments u32, position u64, bytes u32, probes u32
//!            leader epochs u32, then for each: epoch i32, start offset i64
//!            state of producers: offset as of which it is i64 (-1: not there), bytes u32
//!            aborted transactions u32
//! filter    the fewest pages of at most 4096 bytes, each a multiple of 64 bytes;
//!           bit n is bit n % 8 of byte n / 8
//! trailer   0 magic "SBTB" u32   4 version u16   6 0 u16   8 id u64
//!          16 footer position u64  24 footer bytes u32  28 footer crc u32  32 0…  60 crc u32
//! ```
//!
//! CRCs cover the lane's nonce, the table's id, the position, the bytes and their length. The
//! blocks contain batches, notes and filters.
//!
//! A partition without batches may also have a part: it keeps the state of the producers of an
//! empty log.
//!
//! Compacted partitions have filters for their keys, and so have those that ask for a key index. A
//! segment is four index entries. For each key, the filter stores the key together with the number
//! of its segment, as `probes` bits in one page. The page depends only on the key's hash, so
//! reading one page shows which segments may contain the key. `table/filter.rs` explains the sizes,
//! and `wal/record.rs` the nonce, which is the secret of the hash. Segments without a filter may
//! contain any key. Versions 1 and 2 can also be read: 1 has no filters, and both have no notes.
//!
//! # Adopted table, version 4: `table-<id>.tbl`
//!
//! ```text
//! | a WAL file up to the end of its last commit |
//! | notes | zeros to 4096 | run list | zeros to 4096 | footer | zeros | trailer | zeros |
//!
//! run list  runs u32, then for each, in the order of a sorted table:
//!             first offset i64 (-1: notes), bytes u32,
//!             position in the file u64, bytes there u32, crc u32
//!           shadows u32, then for each: topic id 16 bytes, partition i32, first offset i64
//! footer    as in version 3, without CRCs of blocks and without filters;
//!           then the run list's position u64, bytes u32, crc u32
//! ```
//!
//! Positions in the footer count the bytes of the runs in their order. A run is a block of notes,
//! or batches with only the WAL's record headers between them. Its CRC covers the notes, or the
//! headers of the batches. A shadow is a partition with batches in the file that are in no run.
//!
//! # Merged index, version 1: `index-<id>.idx`
//!
//! ```text
//! | a copy of each member's footer | pages | head | trailer |    each padded to 4096
//!
//! page     runs u32, then for each, in the order of a sorted table of all members:
//!            first offset i64 (-1: notes), number of the member u32, position in it u32,
//!            bytes u32, position in its file u32, bytes there u32, its crc u32
//!          zeros, crc u32 at 4092
//! head     members u32 (up to 64), then for each, by id: id u64, file bytes u64,
//!            sequence end u64, merges u32, time i64, data bytes u64, block bytes u32,
//!            the copy of its footer: position u64, bytes u32, crc u32
//!          position of the pages u64,
//!          pages u32, then for each: the position of its first run in the table u64
//!          parts u32, then for each: a bit for each member that has a part in it u64
//!          a footer as in version 4, with the sums of the members in place of the run list
//! trailer  magic "SBIX" u32, version u16, 0 u16, the head: position u64, bytes u32, crc u32
//! ```
//!
//! The members are adopted tables, and the index takes its id from those of tables. A partition has
//! several parts if its offsets have a gap, or if an earlier member has notes that are needed. The
//! CRC of a page covers the position of its first run, in place of its own.
//!
//! No manifest names an index. A start uses it if the manifest's entries equal its members, and
//! deletes it otherwise. A truncation within an index gives each member's part the same offset in
//! the manifest, which may be after the end of that part.
//!
//! # Manifest, versions 4 and 5: `MANIFEST`
//!
//! ```text
//! header   magic "SBMF" u32, version u16, 0 u16, body bytes u64, crc u32 (length and body), 0 u32
//! body     nonce u64, generation u64,
//!          floor: file epoch u64, position u64, commit id u64, sequence u64
//!          next table id u64,
//!          tables u32, then for each: id u64, file bytes u64, sequence end u64,
//!            merges u32, replaced parts u32, then the number of each u32,
//!            time after which nothing in it was appended i64 (ms since 1970; -1: unknown)
//!            truncated parts u32, then for each: number u32,
//!              offset before which it still counts i64
//!          obsolete tables u32, then for each: id u64
//!          partitions u32, then for each:
//!            topic id 16 bytes, partition i32, log start i64,
//!            log end at the floor i64 (-1: unknown),
//!            created at sequence u64, cleaned up to i64,
//!            leader epochs that are in no table u32, then for each: epoch i32, start offset i64
//!            state of producers from version 3: offset i64 (-1: none), bytes u32, the state
//!            truncations behind the floor u32, then for each: sequence u64, offset i64
//! only 5   a table that may still have the name of its WAL file: id u64 (0: none), epoch u64
//!          the catalog's id u64 (0: none),
//!          tables whose entries there are outdated u32, then for each: id u64
//! ```
//!
//! A catalog, `catalog-<id>.lst`, is a manifest of version 4 with only tables. Its id is its next
//! table id. Its tables belong to the lane, unless the manifest lists them as outdated or obsolete.
//!
//! Versions 1 to 3 can also be read, and the first start writes version 4. Version 3 has the state
//! of all producers, but no log ends and no truncations. Version 2 also lacks the times: a table
//! without one gets the time at which this build first opens it. Version 1 also lacks merges,
//! replaced parts and cleaned ends.
#![forbid(unsafe_code)]
#![deny(clippy::indexing_slicing)]
#![cfg_attr(
    test,
    allow(
        clippy::indexing_slicing,
        clippy::cast_possible_truncation,
        clippy::cast_possible_wrap,
        clippy::cast_sign_loss,
        reason = "tests may fail by panic, and their numbers are small"
    )
)]

mod cache;
mod clean;
mod codec;
mod config;
mod damage;
mod error;
pub mod journal;
mod key;
mod key_hash;
mod key_scan;
mod lane;
mod manifest;
mod memtable;
mod merge;
mod names;
mod observer;
pub mod offline;
mod partition;
mod recent_keys;
mod retention;
mod salvage;
#[cfg(test)]
mod samples;
mod scrub;
mod stats;
mod table;
mod wal;

pub use clean::CleanPolicy;
pub use config::{AdoptionRules, LaneConfig, SyncMode};
pub use damage::Damage;
pub use error::{AppendError, StorageError};
pub use key_scan::{KeyHit, SearchError, SearchLimits, SearchOwner};
pub use lane::{
    Batches, ColdRead, DamagedBlock, KeySearch, Lane, LaneConditions, LogVersion, ProducedBatch,
    ProducerReplay, ReadPlan, RecoveredPartition, Recovery, SearchScope, TimestampHit,
};
pub use observer::{CommitMeasurement, LaneObserver, ProducerBytes, SlowCommit, Snapshot};
pub use retention::{Expiry, RetentionUnit};
pub use stats::LaneStats;
pub use streambus_proto::partition::PartitionKey;
