//! Hands what a fetcher got to the broker.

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
use crate::source::SourceClient;

/// How long an append waits for the replicas, if it waits at all.
const COMMIT_TIMEOUT_MS: i32 = 5_000;
const RETRY_BACKOFF: Duration = Duration::from_secs(1);
/// More than the fields of one partition in a request.
const FRAMING_BYTES: usize = 64;

/// The batches for one partition.
pub(super) struct PendingAppend {
    pub(super) slot: Arc<Slot>,
    pub(super) generation: u64,
    pub(super) expected_end: Offset,
    /// Where an empty log begins.
    pub(super) log_start: Option<Offset>,
    /// Whether the first batch has records from before that.
    pub(super) begins_before_log_start: bool,
    pub(super) fetched: FetchedBatches,
    /// What the mirror lacks of those.
    pub(super) bytes: Range<usize>,
}

impl PendingAppend {
    fn is_current(&self) -> bool {
        let state = self.slot.state();
        state.generation == self.generation && !state.needs_position
    }

    /// Whether its schema ids keep their meaning here. If not, the piece has failed.
    fn check_schema_ids(
        &self,
        link: &ActiveLink,
        local: &mut LocalClient,
        source: &mut SourceClient,
    ) -> bool {
        let topic = (&*self.slot.partition.topic, self.slot.local_id);
        let batches = &self.fetched.as_bytes()[self.bytes.clone()];
        let check = |local| {
            link.schema_guard
                .check(link, (local, source), topic, batches)
        };
        let checked = local.client().and_then(check);
        checked
            .map_err(|error| self.record_failure(link, &error))
            .is_ok()
    }

    /// Returns the end of the log.
    fn append_in_runs(&self, client: &mut Client, bytes_max: usize) -> Result<Offset, ClientError> {
        let partition = &self.slot.partition;
        let batches = &self.fetched.as_bytes()[self.bytes.clone()];
        let mut end = self.expected_end;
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

    fn record_outcome(
        &self,
        link: &ActiveLink,
        client: &mut Client,
        outcome: Result<Offset, ClientError>,
    ) {
        let (partition, end) = match outcome {
            Ok(end) => (&self.slot.partition, end),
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

/// The appender's thread. It ends with its fetcher.
pub(super) fn run(link: &ActiveLink, arrivals: &Receiver<Vec<PendingAppend>>) {
    let mut local = LocalClient::new(&link.entry);
    let mut bytes_max = None;
    let mut source = SourceClient::new(link.settings.source.clone(), link);
    for mut appends in arrivals {
        appends.retain(|append| append.is_current() && !link.is_shut_down());
        appends.retain(|append| append.check_schema_ids(link, &mut local, &mut source));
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
    let limit = bytes_max.map_or_else(|| client.mirror_bytes_max(), Ok)?;
    if bytes > *bytes_max.insert(limit) {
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
        records: Records::Bytes(&append.fetched.as_bytes()[append.bytes.clone()]),
    });
    // A leader that dies with uncommitted batches loses nothing: the next one fetches them again.
    // But only committed records can be deleted.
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
