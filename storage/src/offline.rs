//! Examines and repairs a lane that no broker uses.
//!
//! [`examine`] only reads. [`repair`] applies the remedies of the findings. It moves replaced files
//! to `quarantine/` and deletes nothing. Of a WAL file it keeps a copy there, with zeros for
//! unreadable blocks. It fills lost offsets with empty batches, so that offsets have no gaps.
//! Records that were deleted or truncated do not come back. Neither do aborted ones: see
//! `offline/outcomes.rs`.
//!
//! Both need little memory: 1 MiB of data, the footers of a few tables, 72 bytes for each part of
//! each table, the headers of the WAL's transactional batches, and the findings.
//!
//! The caller must hold the lock of the data directory. The WAL of a running lane changes, and
//! would look damaged.

mod behind;
mod files;
mod holes;
mod logs;
mod outcomes;
mod reading;
mod repair;
mod tables;
mod transactions;
mod wal;

#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use streambus_proto::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use streambus_proto::partition::PartitionKey;

use self::behind::LaterCommits;
use self::files::read_manifest;
pub use self::files::{is_empty, remove_beginning};
use self::logs::Logs;
use self::outcomes::TransactionRepairs;
pub use self::repair::{begin, repair};
use self::tables::DamagedRange;
use crate::manifest::Manifest;
use crate::wal::WalPlace;

/// How much of a lane is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Depth {
    /// The manifest, the WAL, and the footers of tables.
    Listing,
    /// All of that, and every block of every table.
    Everything,
}

/// A part of a lane. Reported in the order of the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LanePart {
    /// The manifest.
    Manifest {
        /// The number of the manifest.
        generation: u64,
        /// The first place of the WAL that is not in tables: the epoch of the file, and the byte in
        /// it.
        wal_from: (u64, u64),
        /// The number of tables.
        tables: usize,
        /// The number of partitions.
        partitions: usize,
    },
    /// A table with a valid footer.
    Table {
        /// Its id, which is in its name.
        id: u64,
        /// The size of the file.
        bytes: u64,
        /// The number of partitions in it.
        parts: usize,
    },
    /// The part of a partition in the last reported table.
    Part {
        /// The partition.
        key: PartitionKey,
        /// Its first offset there, and the offset after its last one.
        offsets: (Offset, Offset),
        /// Bytes of its batches.
        bytes: u64,
    },
    /// A valid commit of the WAL. Those without records, which a clean stop writes, are left out.
    Commit {
        /// Its id.
        id: u64,
        /// The epoch of its file.
        epoch: u64,
        /// Its position in the file.
        position: u64,
        /// Its size, including padding.
        bytes: u64,
        /// Records in it.
        records: u32,
    },
    /// A record of the last reported commit.
    Record {
        /// The sequence number of the record.
        sequence: u64,
        /// `batch`, `log start`, `drop`, `truncate` or `reset`.
        kind: &'static str,
        /// The partition.
        key: PartitionKey,
        /// The first offset of a batch, and the offset after its last one. For a log start, a
        /// truncation or a reset, its offset twice. `None` for a drop.
        offsets: Option<(Offset, Offset)>,
        /// The size of the payload.
        bytes: u64,
    },
    /// Progress: some of the bytes that [`bytes_to_read`] returned were read.
    Read {
        /// The number of bytes.
        bytes: u64,
    },
}

/// How a repair handles a finding.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Remedy {
    /// Rewrites the table without the damaged batches.
    RewriteTable {
        /// Its id.
        id: u64,
    },
    /// Removes the table from the lane.
    DropTable {
        /// Its id.
        id: u64,
    },
    /// Ends the WAL before this byte of this file.
    CutWal {
        /// The file's epoch.
        epoch: u64,
        /// The byte.
        position: u64,
    },
    /// Rewrites the WAL file up to this byte, because no commit follows there. Later files stay.
    BlankWal {
        /// The file's epoch.
        epoch: u64,
        /// The byte.
        position: u64,
    },
    /// Moves the file to `quarantine/`, as the next start would do.
    Quarantine,
    /// Moves all files of the lane to `quarantine/`, and creates an empty lane.
    EmptyLane,
    /// There is no automatic repair.
    None,
    /// The file could not be read, so it is unknown whether it is damaged. The lane is not repaired
    /// until it can be read.
    Unread,
}

/// Records of a partition that a repair drops.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LostRange {
    /// The partition.
    pub key: PartitionKey,
    /// The first lost offset.
    pub start: Offset,
    /// The offset after the last lost one.
    pub end: Offset,
}

/// Batches of a transaction whose outcome may be lost. After a repair, `read_committed` consumers
/// do not get them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HiddenTransaction {
    /// The partition.
    pub key: PartitionKey,
    /// The producer. Batches of other producers at these offsets are not affected.
    pub producer_id: ProducerId,
    /// The first offset.
    pub start: Offset,
    /// The producer's batches from this offset on are not affected.
    pub end: Offset,
}

/// A transaction that has records in a partition, and no marker yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OpenTransaction {
    /// Its producer.
    pub producer_id: ProducerId,
    /// The epoch of its batches.
    pub producer_epoch: ProducerEpoch,
    /// The offset of its first record.
    pub first_offset: Offset,
}

/// What only the owner of a lane knows about its logs.
pub trait LogOwner {
    /// The open transactions in a [`Snapshot::producers`](crate::Snapshot::producers). `None` if
    /// the bytes can't be decoded.
    fn open_transactions(&self, producers: &[u8]) -> Option<Vec<OpenTransaction>>;

    /// Whether other nodes have replicas of the partition. A repair appends nothing to such a log.
    fn is_replicated(&self, key: PartitionKey) -> bool;
}

/// Damage, or a file that can't be read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// The file.
    pub file: PathBuf,
    /// The position in the file.
    pub position: u64,
    /// What is wrong.
    pub what: String,
    /// How a repair handles it.
    pub remedy: Remedy,
    /// The records that a repair drops, as far as they are known.
    pub lost: Vec<LostRange>,
}

/// The size of the valid parts of a lane.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Totals {
    /// Tables with a valid footer.
    pub tables: u64,
    /// Their valid bytes.
    pub table_bytes: u64,
    /// Valid commits of the WAL that have records.
    pub commits: u64,
    /// Their records.
    pub records: u64,
    /// The size of an incomplete commit at the end of the WAL. This is normal after a crash, and
    /// not damage.
    pub torn_bytes: u64,
}

type LeaderEpochs = BTreeMap<(PartitionKey, Offset), LeaderEpoch>;

/// The result of an examination.
#[derive(Debug)]
pub struct Examination {
    /// Its directory.
    pub dir: PathBuf,
    /// How much of it was read.
    pub depth: Depth,
    /// The size of its valid parts.
    pub totals: Totals,
    /// The findings. Empty if the lane is sound.
    pub findings: Vec<Finding>,
    /// Files that do not belong to the lane. They are not damage. The next start moves them to
    /// `quarantine/`.
    pub unknown: Vec<PathBuf>,
    /// The partitions that may lose records in a repair, each with the offset before which it loses
    /// nothing. If the WAL is cut, these are all.
    pub holes: BTreeMap<PartitionKey, Offset>,
    /// The transactions that a repair hides, by partition and offset.
    pub hidden: Vec<HiddenTransaction>,
    transactions: BTreeMap<PartitionKey, TransactionRepairs>,
    manifest: Option<Manifest>,
    /// The leader epochs in the manifest and the tables, by partition and first offset.
    epochs: LeaderEpochs,
    /// The damaged parts of tables, by id. A repair removes exactly these.
    bad: BTreeMap<u64, Vec<DamagedRange>>,
    logs: Logs,
    /// Where the WAL must be cut, and the valid commits after that.
    cut: Option<(WalPlace, LaterCommits)>,
}

impl Examination {
    /// See [`Lane::id`](crate::Lane::id). `None` without a valid manifest.
    pub fn id(&self) -> Option<u64> {
        Some(self.manifest.as_ref()?.nonce)
    }

    /// Whether some data is damaged or lost.
    pub fn is_damaged(&self) -> bool {
        self.findings
            .iter()
            .any(|finding| finding.remedy != Remedy::Unread)
    }

    /// Whether some files could not be read.
    pub fn is_unread(&self) -> bool {
        self.findings
            .iter()
            .any(|finding| finding.remedy == Remedy::Unread)
    }
}

/// Estimates how many bytes [`examine`] will read from the lane in `dir`. Unreadable files count as
/// empty.
pub async fn bytes_to_read(dir: &Path, depth: Depth) -> u64 {
    let mut bytes = 0;
    for file in files::list(dir).unwrap_or_default() {
        let is_read = match file.kind {
            files::FileRole::Wal { .. } => true,
            files::FileRole::Table { .. } => depth == Depth::Everything,
            _ => false,
        };
        if is_read {
            bytes += files::length(&file.path).await.unwrap_or(0);
        }
    }
    bytes
}

/// Examines the lane in `dir` and changes nothing. Calls `see` for each finding. Unreadable bytes
/// are a finding, like damaged ones, and do not end the examination.
pub async fn examine(
    dir: &Path,
    depth: Depth,
    owner: &dyn LogOwner,
    see: &mut dyn FnMut(LanePart),
) -> Examination {
    let mut examined = Examination {
        dir: dir.to_owned(),
        depth,
        totals: Totals::default(),
        findings: Vec::new(),
        unknown: Vec::new(),
        holes: BTreeMap::new(),
        hidden: Vec::new(),
        transactions: BTreeMap::new(),
        manifest: None,
        epochs: LeaderEpochs::new(),
        bad: BTreeMap::new(),
        logs: Logs::default(),
        cut: None,
    };
    let found = match files::list(dir) {
        Ok(found) => found,
        Err(error) => {
            let finding = reading::finding(dir, error, Remedy::Unread);
            examined.findings.push(finding);
            return examined;
        }
    };
    let Some(manifest) = read_manifest(dir, &found, &mut examined.findings).await else {
        return examined;
    };
    see(LanePart::Manifest {
        generation: manifest.generation,
        wal_from: (manifest.floor.epoch, manifest.floor.position),
        tables: manifest.tables.len(),
        partitions: manifest.partitions.len(),
    });
    for entry in &manifest.partitions {
        note_epochs(&mut examined.epochs, entry.key, &entry.epochs);
    }
    examined.logs = Logs::of(&manifest);
    files::find_strangers(&found, &manifest, &mut examined);
    let spans = tables::examine(&mut examined, &manifest, depth, see).await;
    let firsts = wal::examine(&mut examined, &manifest, &found, see).await;
    // An unreadable file may have the same batches as a dropped table.
    if !examined.is_unread() {
        holes::tell_dropped(&mut examined, &manifest, &spans, &firsts);
    }
    for finding in &mut examined.findings {
        if let Remedy::RewriteTable { .. } | Remedy::DropTable { .. } = finding.remedy {
            // The WAL may remove some of these records.
            let lost = finding.lost.iter();
            let needed = lost.filter_map(|lost| examined.logs.needed_of(*lost));
            finding.lost = needed.collect();
            for lost in &finding.lost {
                note_hole(&mut examined.holes, lost.key, lost.start);
            }
        }
    }
    if examined.cut.is_some() {
        for (key, end) in examined.logs.ends() {
            note_hole(&mut examined.holes, key, end);
        }
    }
    if !examined.is_unread() {
        Box::pin(transactions::examine(
            &mut examined,
            &manifest,
            &spans,
            owner,
        ))
        .await;
    }
    examined.manifest = Some(manifest);
    examined
}

/// Adds a hole to a list such as [`Examination::holes`], which keeps the first one of each
/// partition.
pub fn note_hole(holes: &mut BTreeMap<PartitionKey, Offset>, key: PartitionKey, start: Offset) {
    let first = holes.entry(key).or_insert(start);
    *first = start.min(*first);
}

fn note_epochs(known: &mut LeaderEpochs, key: PartitionKey, epochs: &[(LeaderEpoch, Offset)]) {
    known.extend(epochs.iter().map(|(epoch, start)| ((key, *start), *epoch)));
}
