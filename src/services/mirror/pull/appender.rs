//! Appends the batches of one fetcher to the local logs.

use std::ops::Range;
use std::sync::Arc;
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};

use streambus_client::blocking::{Client, FetchedBatches};
use streambus_client::error::ClientError;
use streambus_client::mirror::batch_runs;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::messages::MirrorAppendRequest;
use streambus_proto::messages::mirror_append_request::MirrorAppendPartition;
use streambus_proto::wire::Records;

use super::slot::Slot;
use crate::error::{MirrorError, Result};
use crate::link::{ActiveLink, LocalClient};
use crate::schema_guard::LocalTopic;
use crate::source::SourceClient;

/// How long an append waits for the replicas, if it waits at all.
const COMMIT_TIMEOUT_MS: i32 = 5_000;
const RETRY_BACKOFF: Duration = Duration::from_secs(1);
/// An upper bound for the bytes of one partition's fields in a request, without its batches.
const FRAMING_BYTES: usize = 64;

/// The fetched batches of one partition, on their way from the fetcher to the appender.
pub(super) struct PendingAppend {
    pub(super) slot: Arc<Slot>,
    /// The slot's generation at the time of the fetch.
    pub(super) generation: u64,
    /// The broker refuses the append unless the log ends at this offset.
    pub(super) expected_end: Offset,
    /// The log start offset to set, if the log is empty.
    pub(super) log_start: Option<Offset>,
    /// Whether the first batch has records before `log_start`, which must be trimmed afterwards.
    pub(super) begins_before_log_start: bool,
    pub(super) fetched: FetchedBatches,
    /// The bytes of `fetched` that the mirror does not have yet.
    pub(super) bytes: Range<usize>,
}

impl PendingAppend {
    /// Whether the slot has neither restarted nor had a failed append since the fetch.
    fn is_current(&self) -> bool {
        let state = self.slot.state();
        state.generation == self.generation && !state.needs_position
    }

    fn batches(&self) -> &[u8] {
        &self.fetched.as_bytes()[self.bytes.clone()]
    }

    /// Fails if a schema id in the batches would name another schema in this cluster.
    fn check_schema_ids(
        &self,
        link: &ActiveLink,
        local: &mut LocalClient,
        source: &mut SourceClient,
    ) -> Result<()> {
        let topic = LocalTopic {
            name: &self.slot.partition.topic,
            id: self.slot.local_id,
        };
        link.schema_guard
            .check(link, local.client()?, source, topic, self.batches())
    }

    /// Appends the batches in requests of at most `bytes_max`. Returns the new log end offset.
    fn append_in_runs(&self, client: &mut Client, bytes_max: usize) -> Result<Offset, ClientError> {
        let partition = &self.slot.partition;
        let batches = self.batches();
        let mut end = self.expected_end;
        // Without batches, one empty request still moves an empty log to its new start.
        for run in batch_runs(batches, bytes_max).chain(batches.is_empty().then_some(batches)) {
            if run.len() > bytes_max {
                let why = format!(
                    "a batch of {} bytes is above this cluster's limits.request_bytes_max; raise that, and resume the link",
                    run.len()
                );
                return Err(ClientError::refused(
                    partition.to_string(),
                    ErrorCode::MessageTooLarge,
                    why,
                ));
            }
            end = client
                .mirror_append(partition, end, self.log_start, run)?
                .log_end;
        }
        Ok(end)
    }

    /// Records the new log end offset in the slot, or the failure. After the first append to an
    /// empty log, also trims the records that lie before the source's log start.
    fn record_outcome(
        &self,
        link: &ActiveLink,
        client: &mut Client,
        outcome: Result<Offset, ClientError>,
    ) {
        let partition = &self.slot.partition;
        let end = match outcome {
            Ok(end) => end,
            Err(error) => return self.record_failure(link, &error.into()),
        };
        link.metrics.bytes.increment(self.bytes.len() as u64);
        if let Some(start) = self.log_start.filter(|_| self.begins_before_log_start)
            && let Err(error) = client.trim_mirror(partition, start)
        {
            tracing::warn!(%partition, %error, "a mirror begins with records that its source has deleted");
        }
        let mut state = self.slot.state();
        if state.generation == self.generation {
            state.appended_end = end;
        }
    }

    /// Hands the slot back to the dispatcher, which retries the append or stops the topic.
    fn record_failure(&self, link: &ActiveLink, error: &MirrorError) {
        let mut state = self.slot.state();
        if state.generation != self.generation {
            return;
        }
        state.needs_position = true;
        match error.code() {
            Some(ErrorCode::InvalidRecord | ErrorCode::MessageTooLarge) => {
                let from = self.expected_end;
                state.stop_reason = Some(format!(
                    "the batches from offset {from} on cannot be stored: {error}"
                ));
            }
            // The topic was paused or switched, or its leader has moved.
            Some(ErrorCode::PolicyViolation | ErrorCode::NotLeaderOrFollower) => {}
            _ => {
                state.retry_at = Instant::now() + RETRY_BACKOFF;
                link.record_failure(error);
            }
        }
        link.wake_dispatcher();
    }
}

/// The appender's thread, which ends when its fetcher drops the channel.
pub(super) fn run(link: &ActiveLink, arrivals: &Receiver<Vec<PendingAppend>>) {
    let mut local = LocalClient::new(&link.entry);
    let mut bytes_max = None;
    let mut source = SourceClient::new(link.settings.source.clone(), link);
    for mut appends in arrivals {
        appends.retain(|append| append.is_current() && !link.is_shut_down());
        appends.retain(
            |append| match append.check_schema_ids(link, &mut local, &mut source) {
                Ok(()) => true,
                Err(error) => {
                    append.record_failure(link, &error);
                    false
                }
            },
        );
        if appends.is_empty() {
            continue;
        }
        if let Err(error) = local
            .client()
            .and_then(|client| append_all(link, client, &appends, &mut bytes_max))
        {
            for append in &appends {
                append.record_failure(link, &error);
            }
        }
    }
}

/// Appends to all partitions in one request if that fits, and otherwise partition by partition.
/// `bytes_max` caches the broker's limit for a request.
fn append_all(
    link: &ActiveLink,
    client: &mut Client,
    appends: &[PendingAppend],
    bytes_max: &mut Option<usize>,
) -> Result<()> {
    let bytes: usize = appends
        .iter()
        .map(|append| append.bytes.len() + FRAMING_BYTES)
        .sum();
    let limit = match *bytes_max {
        Some(limit) => limit,
        None => client.mirror_bytes_max()?,
    };
    *bytes_max = Some(limit);
    if bytes > limit {
        for append in appends {
            let outcome = append.append_in_runs(client, limit);
            append.record_outcome(link, client, outcome);
        }
        return Ok(());
    }

    let partitions = appends.iter().map(|append| MirrorAppendPartition {
        topic_id: append.slot.local_id,
        partition: append.slot.partition.index,
        expected_end: append.expected_end.0,
        log_start: append.log_start.map_or(-1, |offset| offset.0),
        trim_before: -1,
        records: Records::Bytes(append.batches()),
    });
    // An append normally does not wait for the replicas: if this leader dies, the next one fetches
    // the batches again. An append before a trim waits, because only committed records can go.
    let waits = appends.iter().any(|append| append.begins_before_log_start);
    let request = MirrorAppendRequest {
        timeout_ms: if waits { COMMIT_TIMEOUT_MS } else { 0 },
        partitions: partitions.collect(),
    };
    let appended = client.call(None, &request)?;
    let answer = appended.read()?;
    for (append, result) in appends.iter().zip(&answer.partitions) {
        let partition = &append.slot.partition;
        let message = result.error_message.as_deref();
        let checked = ClientError::check(partition.to_string(), result.error_code, message);
        append.record_outcome(link, client, checked.map(|()| Offset(result.log_end)));
    }
    Ok(())
}
