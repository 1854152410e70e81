//! Copies one partition from the store into the cluster.

use std::collections::VecDeque;

use streambus_client::blocking::Client;
use streambus_client::mirror::MirrorPosition;
use streambus_client::partition::TopicPartition;
use streambus_tiers::{Manifest, PartitionFolder};

use super::catalog;
use super::downloads::DownloadPlan;
use crate::cluster::appends::LogWriter;
use crate::workers::Stop;
use crate::{Advance, BackupError, Repository};

/// The downloads that a partition holds at once: 16 MiB, unless its batches are larger.
const DOWNLOADS_MAX: usize = 4;
/// How often a live source may remove the next file before the copy gives up.
const MANIFESTS_MAX: usize = 100;

/// See the module.
pub(super) struct PartitionRecovery<'a> {
    pub(super) store: &'a Repository,
    pub(super) folder: PartitionFolder,
    pub(super) partition: TopicPartition,
    /// The largest request that the cluster takes.
    pub(super) bytes_max: usize,
    pub(super) advance: &'a Advance,
    pub(super) stop: &'a Stop,
}

impl PartitionRecovery<'_> {
    /// A missing file counts as lost once the newest manifest needs it too.
    pub(super) fn run(
        &self,
        client: &mut Client,
        mut manifest: Manifest,
    ) -> Result<(), BackupError> {
        let mut last_missing = None;
        let mut attempts = 0..MANIFESTS_MAX;
        while let Err(error) = self.copy(client, &manifest) {
            let missing = error.missing_path().map(str::to_owned);
            if missing.is_none() || missing == last_missing || attempts.next().is_none() {
                return Err(error);
            }
            manifest = catalog::newest(self.store, &self.folder)?.ok_or(error)?;
            last_missing = missing;
        }
        Ok(())
    }

    fn copy(&self, client: &mut Client, manifest: &Manifest) -> Result<(), BackupError> {
        let position = client.mirror_position(&self.partition)?;
        let mut end = position.log_end;
        if !continues(manifest, position) {
            return Err(BackupError::Invalid(format!(
                "{} has records before offset {end} that its source has cut since; delete the topic",
                self.partition
            )));
        }
        // The source has deleted all that was copied, and more. Consumers would not see the hole.
        if position.log_start < end && end < manifest.start {
            client.trim_mirror(&self.partition, end)?;
        }
        let writer = LogWriter {
            partition: &self.partition,
            log_start: manifest.start,
            bytes_max: self.bytes_max,
            stop: self.stop,
        };
        let mut plan =
            DownloadPlan::new(self.store, &self.folder, manifest, end.max(manifest.start));
        std::thread::scope(|scope| {
            let mut running = VecDeque::new();
            loop {
                while running.len() < DOWNLOADS_MAX
                    && let Some(next) = plan.next_download()?
                {
                    running.push_back(scope.spawn(|| next.run(self.store)));
                }
                let Some(first) = running.pop_front() else {
                    return writer.finish(client, end).map(drop);
                };
                let batches = first
                    .join()
                    .unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
                end = writer.append(client, end, &batches)?;
                (self.advance)(batches.len() as u64);
            }
        })
    }
}

/// Whether the source still has the log that was copied so far. A failback may have cut it.
fn continues(manifest: &Manifest, copied: MirrorPosition) -> bool {
    let theirs = manifest
        .epochs
        .iter()
        .rfind(|(_, first)| *first < copied.log_end);
    copied.log_end <= manifest.end
        && theirs
            .zip(copied.last_epoch)
            .is_none_or(|(theirs, own)| theirs.0 == own)
}
