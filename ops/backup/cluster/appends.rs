//! Gives a mirrored partition its batches. A tiered one may get more than its disk holds.

use streambus_client::blocking::{Client, TierState};
use streambus_client::error::ClientError;
use streambus_client::mirror::batch_runs;
use streambus_client::partition::TopicPartition;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::records::Batches;

use crate::BackupError;
use crate::workers::Stop;

/// The most bytes in one request, unless one batch has more.
const APPEND_BYTES: usize = 2 << 20;
/// Each wait for a full disk lasts the client's patience of a minute. Uploads from other disks may
/// advance forever without freeing this one.
const WAITS_MAX: usize = 60;

/// The partition that a job fills.
pub(crate) struct LogWriter<'a> {
    pub(crate) partition: &'a TopicPartition,
    /// Where the log begins if it is empty.
    pub(crate) log_start: Offset,
    /// The largest request that the cluster takes.
    pub(crate) bytes_max: usize,
    pub(crate) stop: &'a Stop,
}

impl LogWriter<'_> {
    /// Appends the batches that a log with this end lacks. Returns its new end.
    pub(crate) fn append(
        &self,
        client: &mut Client,
        mut end: Offset,
        batches: &[u8],
    ) -> Result<Offset, BackupError> {
        for run in batch_runs(
            after(batches, end.max(self.log_start)),
            APPEND_BYTES.min(self.bytes_max),
        ) {
            end = self.append_run(client, end, run)?;
        }
        Ok(end)
    }

    /// Moves an empty log to its start, or hides the deleted records of a first batch that begins
    /// before it. Returns the log's end.
    pub(crate) fn finish(&self, client: &mut Client, end: Offset) -> Result<Offset, BackupError> {
        if end < self.log_start {
            return self.append_run(client, end, &[]);
        }
        if self.log_start.0 > 0
            && client.mirror_position(self.partition)?.log_start < self.log_start
        {
            client.trim_mirror(self.partition, self.log_start)?;
        }
        Ok(end)
    }

    fn append_run(
        &self,
        client: &mut Client,
        mut end: Offset,
        run: &[u8],
    ) -> Result<Offset, BackupError> {
        let too_large = || BackupError::TooLarge {
            partition: self.partition.clone(),
            bytes: run.len(),
        };
        if run.len() > self.bytes_max {
            return Err(too_large());
        }
        let mut last_progress = None;
        let mut waits = 0..WAITS_MAX;
        loop {
            self.stop.check()?;
            let error = match client.mirror_append(
                self.partition,
                end,
                Some(self.log_start),
                after(run, end),
            ) {
                Ok(position) => return Ok(position.log_end),
                Err(error) => error,
            };
            let progress = match error.code() {
                Some(ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge) => {
                    return Err(too_large());
                }
                Some(ErrorCode::KafkaStorageError) => self.upload_progress(client)?,
                _ => None,
            };
            if progress.is_none() {
                return Err(error.into());
            }
            if progress == last_progress || waits.next().is_none() {
                return Err(BackupError::NoRoom(error));
            }
            // The disk may have taken some of the batches.
            (last_progress, end) = (progress, client.mirror_position(self.partition)?.log_end);
        }
    }

    /// A number that changes when any partition uploads or frees records, because they share disks.
    /// `None` if this partition is not tiered.
    fn upload_progress(&self, client: &mut Client) -> Result<Option<i128>, ClientError> {
        let mut all = Vec::new();
        let topics = client.retrying(Client::list_topics)?;
        for topic in topics.iter().filter(|topic| !topic.is_view()) {
            all.extend(
                topic
                    .partitions
                    .keys()
                    .map(|index| TopicPartition::new(&*topic.name, *index)),
            );
        }
        let (mut found, _) = client
            .impatiently(|client| client.describe_tiers(&all))
            .partial();
        found.retain(|_, one| one.state != TierState::Off);
        let offsets = found
            .values()
            .flat_map(|one| one.tiered_end.into_iter().chain([one.local_start]));
        Ok(found
            .contains_key(self.partition)
            .then(|| offsets.map(|it| i128::from(it.0)).sum()))
    }
}

/// Without the batches that end at or before an offset.
fn after(batches: &[u8], offset: Offset) -> &[u8] {
    let passed = Batches::new(batches)
        .map_while(Result::ok)
        .take_while(|batch| batch.next_offset() <= offset);
    &batches[passed.map(|batch| batch.as_bytes().len()).sum::<usize>()..]
}
