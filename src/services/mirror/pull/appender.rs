//! Hands what a fetcher got to the broker.

use std::ops::Range;
use std::sync::Arc;
use std::sync::mpsc::Receiver;

use streambus_client::blocking::FetchedBatches;
use streambus_client::error::ClientError;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::messages::MirrorAppendRequest;
use streambus_proto::messages::mirror_append_request::MirrorAppendPartition;
use streambus_proto::wire::Records;

use super::slot::Slot;
use crate::error::{MirrorError, Result};
use crate::link::{ActiveLink, Local};

/// How long an append waits for the replicas, if it waits at all.
const COMMIT_TIMEOUT_MS: i32 = 5_000;

/// The batches for one partition.
pub(super) struct Piece {
    pub(super) slot: Arc<Slot>,
    pub(super) generation: u64,
    pub(super) expected_end: Offset,
    /// Where an empty log begins.
    pub(super) log_start: Option<Offset>,
    /// Whether the first batch has records from before that.
    pub(super) begins_early: bool,
    pub(super) fetched: FetchedBatches,
    /// What the mirror lacks of those.
    pub(super) bytes: Range<usize>,
}

impl Piece {
    fn is_current(&self) -> bool {
        let state = self.slot.state();
        state.generation == self.generation && !state.needs_position
    }

    fn failed(&self, link: &ActiveLink, error: &MirrorError) {
        let mut state = self.slot.state();
        if state.generation != self.generation {
            return;
        }
        state.needs_position = true;
        match error.code() {
            Some(ErrorCode::InvalidRecord | ErrorCode::MessageTooLarge) => {
                let from = self.expected_end;
                state.stop = Some(format!(
                    "the batches from offset {from} on cannot be stored: {error}"
                ));
            }
            // The topic was paused or switched, or its leader has moved.
            Some(ErrorCode::PolicyViolation | ErrorCode::NotLeaderOrFollower) => {}
            _ => link.failed(error),
        }
        link.wake();
    }
}

/// The appender's thread. It ends with its fetcher.
pub(super) fn run(link: &ActiveLink, arrivals: &Receiver<Vec<Piece>>) {
    let mut local = Local::new(&link.entry);
    for mut pieces in arrivals {
        pieces.retain(|piece| piece.is_current() && !link.is_over());
        if pieces.is_empty() {
            continue;
        }
        if let Err(error) = append(link, &mut local, &pieces) {
            for piece in &pieces {
                piece.failed(link, &error);
            }
        }
    }
}

fn append(link: &ActiveLink, local: &mut Local, pieces: &[Piece]) -> Result<()> {
    let partitions = pieces.iter().map(|piece| MirrorAppendPartition {
        topic_id: piece.slot.local_id,
        partition: piece.slot.partition.index,
        expected_end: piece.expected_end.0,
        log_start: piece.log_start.map_or(-1, |offset| offset.0),
        records: Records::Bytes(&piece.fetched.as_bytes()[piece.bytes.clone()]),
    });
    // A leader that dies with uncommitted batches loses nothing: the next one fetches them again.
    // But only committed records can be deleted.
    let waits = pieces.iter().any(|piece| piece.begins_early);
    let request = MirrorAppendRequest {
        timeout_ms: if waits { COMMIT_TIMEOUT_MS } else { 0 },
        partitions: partitions.collect(),
    };
    let client = local.client()?;
    let appended = client.call(None, &request)?;
    let answer = appended.read()?;
    for (piece, result) in pieces.iter().zip(&answer.partitions) {
        let partition = &piece.slot.partition;
        let message = result.error_message.as_deref();
        if let Err(error) = ClientError::check(partition.to_string(), result.error_code, message) {
            piece.failed(link, &error.into());
            continue;
        }
        link.metrics.bytes.increment(piece.bytes.len() as u64);
        if let Some(start) = piece.log_start.filter(|_| piece.begins_early)
            && let Err(error) = client.delete_records(partition, start)
        {
            tracing::warn!(%partition, %error, "a mirror begins with records that its source has deleted");
        }
        let mut state = piece.slot.state();
        if state.generation == piece.generation {
            state.appended_end = Offset(result.log_end);
        }
    }
    Ok(())
}
