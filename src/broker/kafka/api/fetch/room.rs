//! What a fetch does while the unsent responses of its core have exhausted their memory.

use std::pin::pin;
use std::time::Duration;

use streambus_broker_shard::asks::{ReadEnd, ReadItem, ReadOutcome};
use streambus_shards::{Instant, now, timeout};

use super::{ends_the_wait, response_bytes_max};
use crate::in_flight::{CROWDED_WAIT_MAX, InFlight};
use crate::response_memory::ResponseMemory;

/// The most records of such a response. The kernel takes so few at once. So clients that do not
/// read stop no consumer of small batches.
const SMALL_RESPONSE_BYTES: usize = 64 << 10;

/// The size limit for all reads of a fetch together.
pub(super) struct ReadLimit {
    pub(super) bytes_max: usize,
    /// Whether the memory for responses is exhausted.
    pub(super) is_exhausted: bool,
}

/// Limits the reads by the core's memory, the client's quota and the request's `max_bytes`. While
/// the memory is exhausted, not even a first batch may exceed the limit.
pub(super) fn limit_reads(
    responses: &ResponseMemory,
    quota_bytes_max: usize,
    request_bytes_max: usize,
    items: &mut [ReadItem],
) -> ReadLimit {
    let is_exhausted = responses.is_exhausted();
    let bytes_max = if is_exhausted {
        for item in items {
            item.whole_first = false;
        }
        SMALL_RESPONSE_BYTES.min(quota_bytes_max)
    } else {
        response_bytes_max(responses, quota_bytes_max)
    };
    ReadLimit {
        bytes_max: bytes_max.min(request_bytes_max),
        is_exhausted,
    }
}

/// Whether the reads have no records and no error, and a next batch was too large for them.
pub(super) fn is_lacking(outcomes: &[ReadOutcome]) -> bool {
    let limits = [ReadEnd::PartitionLimit, ReadEnd::AnswerLimit];
    let is_blank = |it: &ReadOutcome| it.records.is_empty() && !ends_the_wait(it);
    outcomes.iter().any(|it| limits.contains(&it.end)) && outcomes.iter().all(is_blank)
}

/// Waits for room for a large batch, and adds the time to `idle`. Returns whether room came within
/// `max_wait` of the time at which the fetch `began`.
pub(super) async fn wait(
    responses: &ResponseMemory,
    in_flight: &InFlight,
    is_draining: impl Fn() -> bool,
    max_wait: Duration,
    began: Instant,
    idle: &mut Duration,
) -> bool {
    // A client that waits for nothing would ask again at once.
    let deadline = began + max_wait.max(CROWDED_WAIT_MAX);
    let mut room = pin!(responses.room());
    // In steps, to notice a crowded core, a node that stops, and room that nobody announces. The
    // first fetch of the line may be stuck behind a response that its client does not read.
    loop {
        let waiting = now();
        let step = deadline.since(waiting).min(CROWDED_WAIT_MAX);
        if step.is_zero() || is_draining() {
            return false;
        }
        let is_first = timeout(step, room.as_mut()).await.is_ok();
        let has_room = is_first || !responses.is_exhausted();
        *idle += waiting.elapsed();
        if has_room || in_flight.is_crowded() {
            return has_room;
        }
    }
}
