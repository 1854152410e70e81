//! The errors of a lane. Each variant needs a different reaction.

use std::path::{Path, PathBuf};

use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::partition::PartitionKey;
use streambus_proto::records::RecordsError;
use streambus_shards::DiskError;
use thiserror::Error;

/// An error of the lane, or of a call.
#[derive(Debug, Error)]
pub enum StorageError {
    /// Bytes on disk are not those that were written and synced. Repair the lane from a replica or
    /// offline before you serve from it.
    #[error(
        "{} is damaged at byte {position}: {what}; refetch it from a replica or run `storage repair`",
        file.display()
    )]
    Corrupt {
        /// The damaged file.
        file: PathBuf,
        /// The position in the file.
        position: u64,
        /// What is wrong.
        what: &'static str,
    },
    /// Another version of StreamBus wrote the directory. Run that version.
    #[error("{} has format version {found}, this build reads version {supported}", file.display())]
    OtherVersion {
        /// The file with the other version.
        file: PathBuf,
        /// Its version.
        found: u16,
        /// The version that this build reads and writes.
        supported: u16,
    },
    /// The file system is full. The lane continues when there is free space again.
    #[error("no space left for {}", file.display())]
    NoSpace {
        /// What could not be written.
        file: PathBuf,
    },
    /// The disk or the file system failed. After a failed write the lane stops. The process must
    /// end, and read from the disk what was really written.
    #[error("{}: {source}", file.display())]
    Disk {
        /// The file concerned.
        file: PathBuf,
        /// The system's error.
        source: DiskError,
    },
    /// The lane has stopped, because a write failed or because it was closed.
    #[error("the lane has stopped: {reason}")]
    Stopped {
        /// Why.
        reason: String,
    },
    /// The lane has no such partition.
    #[error("the lane has no partition {0}")]
    UnknownPartition(PartitionKey),
    /// The offset is not between the log's start and its end.
    #[error("offset {offset:?} is outside of {log_start:?}..={log_end:?}")]
    OffsetOutOfRange {
        /// The requested offset.
        offset: Offset,
        /// The first offset of the log.
        log_start: Offset,
        /// The offset after the last record.
        log_end: Offset,
    },
    /// A stored batch cannot be decompressed, because it is too large or the producer sent invalid
    /// data. Its keys are unknown. Readers still get the batch as it is.
    #[error("the batch at offset {offset:?} of {partition} cannot be decompressed: {source}")]
    Undecodable {
        /// The partition of the batch.
        partition: PartitionKey,
        /// Its base offset.
        offset: Offset,
        /// What is wrong with it.
        source: RecordsError,
    },
    /// A setting has an invalid value.
    #[error("{setting} = {value}: it must be {wants}")]
    Config {
        /// The name of the setting.
        setting: &'static str,
        /// Its value.
        value: u64,
        /// The values that are allowed.
        wants: String,
    },
}

impl StorageError {
    pub(crate) fn disk(file: &Path, source: DiskError) -> StorageError {
        match source {
            DiskError::NoSpace { .. } => StorageError::NoSpace {
                file: file.to_owned(),
            },
            source => StorageError::Disk {
                file: file.to_owned(),
                source,
            },
        }
    }

    pub(crate) fn corrupt(file: &Path, position: u64, what: &'static str) -> StorageError {
        StorageError::Corrupt {
            file: file.to_owned(),
            position,
            what,
        }
    }

    /// The file that could not be read or written, if the disk has failed or is damaged.
    pub(crate) fn failed_file(&self) -> Option<&Path> {
        match self {
            StorageError::Corrupt { file, .. } | StorageError::Disk { file, .. } => Some(file),
            _ => None,
        }
    }

    /// Whether the call may succeed when there is free space.
    pub fn is_no_space(&self) -> bool {
        matches!(self, StorageError::NoSpace { .. })
    }

    /// Whether the process had no file descriptor left. This does not mean that the file is
    /// damaged.
    pub(crate) fn is_out_of_descriptors(&self) -> bool {
        matches!(self, StorageError::Disk { source, .. } if source.is_out_of_descriptors())
    }
}

/// Why a batch was not appended. No part of it was stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum AppendError {
    /// The memory or the WAL files are full until a memtable is flushed. Wait for `Lane::writable`.
    #[error("the lane is full until it has flushed a memtable")]
    Full,
    /// The file system is full. Refuse the producer. The lane accepts batches again when there is
    /// free space.
    #[error("the lane's file system is full")]
    NoSpace,
    /// The lane has stopped, because a write failed or because it was closed.
    #[error("the lane has stopped")]
    Failed,
    /// The batch is larger than a WAL file. Refuse it.
    #[error("a batch of {bytes} bytes does not fit a WAL file")]
    TooLarge {
        /// The size of the batch.
        bytes: usize,
    },
    /// The log is being truncated. Wait for the end of that, and then read the log end.
    #[error("the partition's log is being truncated")]
    BeingCut,
    /// A batch for a replica begins before the log end. Truncate the log, or fetch from the log
    /// end.
    #[error("a batch at offset {base_offset} overlaps a log that ends at {log_end}")]
    Overlaps {
        /// The first offset of the batch.
        base_offset: Offset,
        /// The log end.
        log_end: Offset,
    },
    /// A batch for a replica has an older leader epoch than the log. Truncate the log by leader
    /// epoch.
    #[error("a batch of leader epoch {leader_epoch} follows one of epoch {newest}")]
    EpochGoesBack {
        /// The batch's leader epoch.
        leader_epoch: LeaderEpoch,
        /// The newest epoch in the log.
        newest: LeaderEpoch,
    },
}
