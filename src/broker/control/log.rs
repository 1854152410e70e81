//! The metadata log: a journal in the directory `metadata`. Its entries are deltas, and its
//! snapshots are images.

use std::path::{Path, PathBuf};

use streambus_shards::{DiskError, disk};
use streambus_storage::journal::{
    Entry, EntryId, HardState, Journal, JournalConfig, RecoveredJournal,
};
use streambus_storage::{StorageError, SyncMode};

use streambus_metadata::{
    Change, Delta, Identity, Image, Member, MetadataIndex, NodeId, RecordError, Registration,
    snapshot,
};

use super::MetadataScrub;
use super::joining::JoinSnapshot;
use super::old_log::OldLog;

pub use streambus_storage::journal::Room;

/// The size of a log file is a multiple of this.
const BLOCK_BYTES: u64 = 4 << 10;

/// The term of all entries of a standalone node, which never holds an election.
const TERM: u64 = 1;

/// Why the metadata cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// The file does not contain what was written.
    #[error("metadata file {} is damaged: {what}; restore it from a copy of the data directory", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// Where the damage is, and what is wrong.
        what: String,
    },
    /// A later version wrote the file.
    #[error("metadata file {}: {what}; start the version that wrote it", path.display())]
    OfLaterVersion {
        /// The file.
        path: PathBuf,
        /// What this version does not know.
        what: String,
    },
    /// The journal cannot be written. The node must stop, unless the function says otherwise.
    #[error("metadata log: {0}")]
    Journal(StorageError),
    /// The disk failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
}

impl From<StorageError> for LogError {
    fn from(error: StorageError) -> LogError {
        match error {
            StorageError::Corrupt {
                file,
                position,
                what,
            } => LogError::damaged(&file, format!("at byte {position}: {what}")),
            StorageError::OtherVersion { file, found, .. } => LogError::OfLaterVersion {
                path: file,
                what: format!("its format version is {found}"),
            },
            StorageError::Disk { source, .. } => LogError::Disk(source),
            other => LogError::Journal(other),
        }
    }
}

impl LogError {
    pub(super) fn damaged(path: &Path, what: String) -> LogError {
        let path = path.to_owned();
        LogError::Damaged { path, what }
    }

    /// The error for changes that cannot be decoded, or cannot follow the ones before.
    pub(super) fn misread(path: &Path, place: &str, error: &RecordError) -> LogError {
        let what = format!("{place}: {error}");
        match error {
            RecordError::UnknownType(_) => {
                let path = path.to_owned();
                LogError::OfLaterVersion { path, what }
            }
            RecordError::Malformed { .. } | RecordError::Misfit(_) => LogError::damaged(path, what),
        }
    }

    /// Whether the metadata are damaged or lost. `false` means another cause, such as a later
    /// format or missing permissions.
    pub fn is_damage(&self) -> bool {
        match self {
            LogError::Damaged { .. } => true,
            LogError::OfLaterVersion { .. } | LogError::Journal(_) => false,
            LogError::Disk(error) => error.is_of_medium(),
        }
    }
}

/// The content of a log when it was opened.
#[derive(Debug)]
pub struct OpenedLog {
    /// The cluster and the node that the directory belongs to.
    pub identity: Identity,
    /// The metadata.
    pub image: Image,
    /// The log, ready to be written.
    pub log: MetadataLog,
    /// The number of deltas that were replayed after the snapshot.
    pub replayed: usize,
    /// The size of an incomplete last write, which was never acknowledged.
    pub cut_bytes: u64,
}

/// The open log. Only the controller writes to it.
#[derive(Debug)]
pub struct MetadataLog {
    journal: Journal,
}

impl MetadataLog {
    /// Whether `dir` contains a log.
    ///
    /// # Errors
    /// If the directory cannot be listed.
    pub fn is_in(dir: &Path) -> Result<bool, LogError> {
        Ok(Journal::is_in(dir) || OldLog::find(dir)?.is_some())
    }

    /// Opens the log in `dir`, or creates it for `identity`. An existing log keeps its identity:
    /// compare [`OpenedLog::identity`] with the settings. New log files have `file_bytes`, which is
    /// also the limit of a delta. A log of an earlier build is converted. Nobody else may have the
    /// log open, but others may call [`MetadataLog::verify`].
    ///
    /// # Errors
    /// If the log is damaged or cannot be read. Nothing is changed then.
    pub async fn open(
        dir: &Path,
        identity: &Identity,
        file_bytes: usize,
    ) -> Result<OpenedLog, LogError> {
        let config = journal_config(file_bytes);
        let old = OldLog::find(dir)?;
        if !Journal::is_in(dir) {
            match &old {
                Some(old) => convert(dir, old, config).await?,
                None => create(dir, identity, &Image::default(), config).await?,
            }
        }
        if let Some(old) = old {
            // Remove the old log only after the new one has been read back.
            restore_image(dir, &Journal::read(dir).await?)?;
            old.remove().await?;
        }
        let (journal, found) = Journal::open(dir, config).await?;
        let (identity, image) = restore_image(dir, &found)?;
        Ok(OpenedLog {
            identity,
            image,
            log: MetadataLog { journal },
            replayed: found.entries.len(),
            cut_bytes: found.cut_bytes,
        })
    }

    /// Creates a log for a node of a new cluster. All its voters begin with the same metadata:
    /// the cluster's version and its voters.
    ///
    /// # Errors
    /// If the disk fails.
    pub async fn found(
        dir: &Path,
        identity: &Identity,
        version: u8,
        voters: Vec<Member>,
        file_bytes: usize,
    ) -> Result<(), LogError> {
        let mut bytes = Vec::new();
        Change::VotersSet { voters }.encode(&mut bytes);
        let mut image = Image::of_version(version);
        let restored = image.restore(MetadataIndex(0), &bytes);
        restored.expect("an empty image accepts voters");
        create(dir, identity, &image, journal_config(file_bytes)).await
    }

    /// Creates a log for a node that joins a cluster.
    ///
    /// # Errors
    /// If the received snapshot cannot be read, or the disk fails.
    pub async fn join(
        dir: &Path,
        cluster_id: String,
        joined: &JoinSnapshot,
        file_bytes: usize,
    ) -> Result<(), LogError> {
        let JoinSnapshot { node, at, state } = joined;
        let mut image = Image::default();
        let restored = image.restore(MetadataIndex(at.index), state);
        restored.map_err(|error| LogError::misread(dir, "the cluster's metadata", &error))?;
        let identity = Identity {
            cluster_id,
            node: *node,
        };
        create_at(dir, &identity, *at, &image, journal_config(file_bytes)).await
    }

    /// Makes a standalone node the first voter of a cluster. `image` is the content of the log.
    /// The cluster gets at least `version`.
    ///
    /// # Errors
    /// The node must not start.
    pub async fn begin_cluster(
        &mut self,
        image: &mut Image,
        own: Member,
        version: u8,
    ) -> Result<(), LogError> {
        // A new file has room for both records, and one write makes them durable together.
        self.roll(image).await?;
        let index = image.index().next();
        let mut changes = vec![Change::VotersSet { voters: vec![own] }];
        if version > image.version() {
            changes.push(Change::VersionFinalized { version });
        }
        let delta = Delta {
            after: image.index(),
            index,
            changes,
        };
        let state = HardState {
            term: TERM,
            vote: 0,
            commit: index.0,
        };
        let delta_room = self.stage(&delta);
        let state_room = self.journal.set_hard_state(state);
        assert_eq!(
            (delta_room, state_room),
            (Room::Fits, Room::Fits),
            "the file is new"
        );
        self.commit().await?;
        image.absorb(&delta);
        Ok(())
    }

    /// Replaces the files if the scrub is due and finds damage. `image` is the content of the log.
    pub(super) async fn scrub(
        &mut self,
        scrub: &mut MetadataScrub,
        image: &Image,
    ) -> Result<(), LogError> {
        if !scrub.finds_damage(&self.journal).await {
            return Ok(());
        }
        match self.roll(image).await {
            // The next verification tries again.
            Err(LogError::Journal(full)) if full.is_no_space() => Ok(()),
            rolled => rolled,
        }
    }

    /// Hands the journal over to Raft, which writes it in a cluster.
    pub fn into_journal(self) -> Journal {
        self.journal
    }

    /// Reads the log in `dir` without changing it. Returns `None` if there is none.
    ///
    /// # Errors
    /// If the log is damaged or cannot be read.
    pub async fn verify(dir: PathBuf) -> Result<Option<(Identity, Image)>, LogError> {
        if Journal::is_in(&dir) {
            let found = Journal::read(&dir).await?;
            return restore_image(&dir, &found).map(Some);
        }
        match OldLog::find(&dir)? {
            Some(old) => old.read().await.map(Some),
            None => Ok(None),
        }
    }

    /// Makes the registration of a starting node durable. `image` is the content of the log. Sets
    /// the broker epoch. The node is alone, so it also finalizes the newest version that it knows.
    ///
    /// # Errors
    /// The node must not start.
    pub async fn register(
        &mut self,
        image: &mut Image,
        node: NodeId,
        mut registration: Registration,
    ) -> Result<(), LogError> {
        let index = image.index().next();
        registration.broker_epoch = index.0;
        let version = registration.versions.newest;
        let rebalance = image.rebalance_for(node, &registration);
        let mut changes = vec![Change::NodeRegistered { node, registration }];
        if version > image.version() {
            changes.push(Change::VersionFinalized { version });
        }
        changes.extend(rebalance);
        let delta = Delta {
            after: image.index(),
            index,
            changes,
        };
        if self.stage(&delta) != Room::Fits {
            self.roll(image).await?;
            let room = self.stage(&delta);
            assert_eq!(room, Room::Fits, "a new file has room for some bytes");
        }
        self.commit().await?;
        image.absorb(&delta);
        Ok(())
    }

    /// Adds a delta to the next write if it fits into the log file.
    pub(super) fn stage(&mut self, delta: &Delta) -> Room {
        let mut data = Vec::new();
        for change in &delta.changes {
            change.encode(&mut data);
        }
        let id = entry_id(delta.index);
        self.journal.append(Entry { id, data })
    }

    /// Makes all added deltas durable.
    ///
    /// # Errors
    /// The node must stop. A failed sync is never retried, because the kernel may have dropped the
    /// data.
    pub(super) async fn commit(&mut self) -> Result<(), LogError> {
        Ok(self.journal.commit().await?)
    }

    /// Frees the memory of the committed deltas. A standalone node never reads them again.
    pub(super) fn release(&mut self) {
        self.journal.release(self.journal.last().index, 0);
    }

    /// See [`close_journal`].
    pub(super) async fn close(&mut self) {
        close_journal(&mut self.journal).await;
    }

    /// Writes a snapshot and starts a new log file. `image` is the content of the log.
    ///
    /// # Errors
    /// After [`StorageError::NoSpace`] the log can still be used, but its reserved disk space is
    /// gone. After any other error the node must stop.
    pub(super) async fn roll(&mut self, image: &Image) -> Result<(), LogError> {
        let at = entry_id(image.index());
        assert_eq!(at, self.journal.last(), "a snapshot of another image");
        Ok(self.journal.install(at, || snapshot::pieces(image)).await?)
    }
}

/// Closes the log at a clean stop. A failure loses nothing, so it is only logged.
pub(crate) async fn close_journal(journal: &mut Journal) {
    if let Err(error) = journal.close().await {
        tracing::error!(%error, "the metadata log did not close cleanly");
    }
}

fn journal_config(file_bytes: usize) -> JournalConfig {
    JournalConfig {
        file_bytes: (file_bytes as u64).next_multiple_of(BLOCK_BYTES),
        sync: SyncMode::Dsync,
    }
}

fn entry_id(index: MetadataIndex) -> EntryId {
    EntryId {
        // As in Raft, the state before the first entry has term 0.
        term: if index.0 == 0 { 0 } else { TERM },
        index: index.0,
    }
}

/// Creates a journal with a snapshot of `image`.
async fn create(
    dir: &Path,
    identity: &Identity,
    image: &Image,
    config: JournalConfig,
) -> Result<(), LogError> {
    create_at(dir, identity, entry_id(image.index()), image, config).await
}

async fn create_at(
    dir: &Path,
    identity: &Identity,
    at: EntryId,
    image: &Image,
    config: JournalConfig,
) -> Result<(), LogError> {
    let node = identity.node.0.to_le_bytes();
    let label = [&node, identity.cluster_id.as_bytes()].concat();
    Ok(Journal::create(dir, &label, config, at, snapshot::pieces(image)).await?)
}

/// Creates a journal from an old log. Until its snapshot is complete, a restart uses the old log.
async fn convert(dir: &Path, old: &OldLog, config: JournalConfig) -> Result<(), LogError> {
    let (identity, image) = old.read().await?;
    match create(dir, &identity, &image, config).await {
        Err(LogError::Journal(StorageError::NoSpace { .. })) => {
            old.remove_reserve().await?;
            create(dir, &identity, &image, config).await?;
        }
        done => done?,
    }
    tracing::info!(
        dir = %dir.display(),
        topics = image.topic_count(),
        "converted the metadata log; earlier versions can no longer open this data directory"
    );
    Ok(())
}

/// The identity and the image that a journal contains.
fn restore_image(dir: &Path, found: &RecoveredJournal) -> Result<(Identity, Image), LogError> {
    let identity = found.label.split_first_chunk().and_then(|(node, id)| {
        Some(Identity {
            cluster_id: std::str::from_utf8(id).ok()?.to_owned(),
            node: NodeId(u16::from_le_bytes(*node)),
        })
    });
    let identity = identity
        .ok_or_else(|| LogError::damaged(dir, "it does not name its node and cluster".into()))?;
    let mut image = Image::default();
    let at = MetadataIndex(found.at.index);
    let restore = |image: &mut Image, index: MetadataIndex, changes: &[u8]| {
        let restored = image.restore(index, changes);
        restored.map_err(|error| LogError::misread(dir, &format!("index {}", index.0), &error))
    };
    for piece in &found.state {
        restore(&mut image, at, piece)?;
    }
    for entry in &found.entries {
        // In a cluster, the last entries may not be committed. A standalone node commits each
        // entry by writing it.
        let is_alone = image.voters().is_empty();
        if is_alone || entry.id.index <= found.hard_state.commit {
            restore(&mut image, MetadataIndex(entry.id.index), &entry.data)?;
        }
    }
    Ok((identity, image))
}

pub(super) async fn remove_if_there(path: &Path) -> Result<(), DiskError> {
    match disk::remove_file(path).await {
        Err(DiskError::NotFound { .. }) => Ok(()),
        done => done,
    }
}

#[cfg(test)]
mod tests;
