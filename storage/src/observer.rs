//! How a lane informs its owner.

use std::time::Duration;

use streambus_proto::ids::Offset;
use streambus_proto::partition::{LogEnds, PartitionKey};
use streambus_proto::records::{AbortedTransaction, BatchHeader};
use streambus_shards::Buf;
use streambus_shards::disk::DiskActivity;

use crate::error::StorageError;

/// The size and duration of a commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CommitMeasurement {
    /// The bytes on disk, including padding.
    pub bytes: usize,
    /// The number of records.
    pub records: u32,
    /// The time of the write and the sync.
    pub sync: Duration,
    /// Set if that took over 10 ms, together with the wait for its file.
    pub slow: Option<SlowCommit>,
}

/// What may have made a commit slow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SlowCommit {
    /// A lane of its device did this meanwhile.
    Beside(DiskActivity),
    /// It is the size of bulk work, and the lanes did nothing else.
    Large,
    /// Nothing that the lanes know of: the disk, the machine, or a busy core.
    Alone,
}

/// Appends some bytes, and returns whether there are more.
type EncodeSome = Box<dyn FnMut(&mut Vec<u8>) -> bool>;

/// The state of a partition's producers, or no bytes. The lane does not interpret it.
#[derive(Default)]
pub struct ProducerBytes {
    unfinished: Option<(Vec<u8>, EncodeSome)>,
    whole: Option<Buf>,
}

impl ProducerBytes {
    /// The flush calls `encode_some` until it returns `false`, and lets other tasks run in between.
    /// The bytes must describe the time of the snapshot.
    pub fn in_steps(encode_some: impl FnMut(&mut Vec<u8>) -> bool + 'static) -> ProducerBytes {
        ProducerBytes {
            unfinished: Some((Vec::new(), Box::new(encode_some))),
            whole: None,
        }
    }

    /// Encodes some bytes. Returns `false` if none were left.
    pub(crate) fn step(&mut self) -> bool {
        let has_work = self.unfinished.is_some();
        let finished = self.unfinished.take_if(|(bytes, encode)| !encode(bytes));
        if let Some((bytes, _)) = finished {
            *self = ProducerBytes::from(bytes);
        }
        has_work
    }

    pub(crate) fn bytes(&self) -> Buf {
        assert!(self.unfinished.is_none(), "producers are half encoded");
        self.whole.clone().unwrap_or_else(Buf::empty)
    }
}

impl From<Vec<u8>> for ProducerBytes {
    fn from(bytes: Vec<u8>) -> ProducerBytes {
        ProducerBytes {
            unfinished: None,
            whole: (!bytes.is_empty()).then(|| Buf::from(bytes)),
        }
    }
}

impl std::fmt::Debug for ProducerBytes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ProducerBytes").finish_non_exhaustive()
    }
}

/// The owner's state of a partition, which the lane stores with the batches.
#[derive(Debug, Default)]
pub struct Snapshot {
    /// Recovery returns these bytes, with the batches after them.
    pub producers: ProducerBytes,
    /// The transactions that were aborted since the last snapshot, in the order of their markers.
    /// From now on [`Lane::aborted_between`](crate::Lane::aborted_between) finds them, so the owner
    /// may forget them.
    pub aborted: Vec<AbortedTransaction>,
}

/// The lane's owner. The lane's tasks call it on the lane's core, never during a call into the
/// lane. It must not block.
pub trait LaneObserver {
    /// A commit is about to be written. Its batches can be read already, up to these ends.
    fn writing(&self, ends: &mut dyn Iterator<Item = (PartitionKey, Offset)>) {
        let _ = ends;
    }

    /// These partitions have new durable ends. Called once for each commit.
    fn durable(&self, moved: &[(PartitionKey, LogEnds)]);

    /// Returns the owner's state of the partition at its log end. Called when a memtable with
    /// batches of the partition is frozen. The lane stores the result in the table with these
    /// batches.
    fn snapshot(&self, key: PartitionKey) -> Snapshot;

    /// Whether this is one of the last batches of a producer that the owner still knows. Key
    /// compaction then keeps the header of the batch, so that a replica that reads the log learns
    /// the producer's sequence and recognizes its retries.
    fn is_recent_of_producer(&self, key: PartitionKey, batch: &BatchHeader) -> bool {
        let _ = (key, batch);
        false
    }

    /// Whether copies of the partition's deleted records are worth a rewrite of other partitions'
    /// tables. Bookkeeping that is replaced all the time is not.
    fn must_erase(&self, key: PartitionKey) -> bool {
        let _ = key;
        true
    }

    /// The lane has stopped, because a write or a sync failed. A retry would not be safe.
    fn failed(&self, error: &StorageError);

    /// Commits wait because there is no space for a new WAL file. See
    /// [`Lane::is_starved`](crate::Lane::is_starved).
    fn starved(&self) {}

    /// A commit was synced.
    fn measured(&self, commit: CommitMeasurement) {
        let _ = commit;
    }

    /// Background work has ended: `flush`, `merge` or `clean`. It wrote this many bytes of tables.
    fn worked(&self, name: &'static str, took: Duration, written_bytes: u64) {
        let _ = (name, took, written_bytes);
    }
}
