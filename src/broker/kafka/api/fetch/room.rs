//! What a fetch does while the unsent responses of its core have exhausted their memory.

use std::pin::pin;
use std::time::Duration;

use streambus_broker_shard::asks::{ReadEnd, ReadItem, ReadOutcome};
use streambus_shards::{Instant, now, timeout};

use super::{answer_bytes_max, ends_the_wait};
use crate::call::Call;
use crate::in_flight::CROWDED_WAIT_MAX;

/// The most records of such a response. The kernel takes so few at once. So clients that do not
/// read stop no consumer of small batches.
const SMALL_RESPONSE_BYTES: usize = 64 << 10;

/// Returns the size limit for all these reads, and whether the memory is exhausted. If so, no first
/// batch may exceed the limit.
pub(super) fn limit_reads(
    call: &Call,
    items: &mut [ReadItem],
    asked_bytes: usize,
) -> (usize, bool) {
    if !call.responses().is_exhausted() {
        return (answer_bytes_max(call).min(asked_bytes), false);
    }
    for item in items {
        item.whole_first = false;
    }
    let bytes_max = SMALL_RESPONSE_BYTES.min(call.fetch_bytes_max());
    (bytes_max.min(asked_bytes), true)
}

/// Whether the reads have no records and no error, and a next batch was too large for them.
pub(super) fn is_lacking(outcomes: &[ReadOutcome]) -> bool {
    let limits = [ReadEnd::PartitionLimit, ReadEnd::AnswerLimit];
    let is_blank = |it: &ReadOutcome| it.records.is_empty() && !ends_the_wait(it);
    outcomes.iter().any(|it| limits.contains(&it.end)) && outcomes.iter().all(is_blank)
}

/// Waits for room for a large batch, and adds the time to `idle`. Returns whether room came within
/// `wait_max` of the time at which the fetch `began`.
pub(super) async fn wait(
    call: &Call,
    wait_max: Duration,
    began: Instant,
    idle: &mut Duration,
) -> bool {
    // A client that waits for nothing would ask again at once.
    let deadline = began + wait_max.max(CROWDED_WAIT_MAX);
    let mut room = pin!(call.responses().room());
    // In steps, to notice a crowded core, a node that stops, and room that nobody announces. The
    // first fetch of the line may be stuck behind a response that its client does not read.
    loop {
        let waiting = now();
        let step = deadline.since(waiting).min(CROWDED_WAIT_MAX);
        if step.is_zero() || call.is_draining() {
            return false;
        }
        let is_first = timeout(step, room.as_mut()).await.is_ok();
        let has_room = is_first || !call.responses().is_exhausted();
        *idle += waiting.elapsed();
        if has_room || call.in_flight().is_crowded() {
            return has_room;
        }
    }
}
