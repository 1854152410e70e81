//! One mirrored partition, as the dispatcher, a fetcher and an appender share it.

use std::ops::Range;
use std::sync::{Mutex, MutexGuard};
use std::time::Instant;

use streambus_client::mirror::{MirrorPosition, MirroredTopic};
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::{Offset, TopicId};
use streambus_rules::mirror_pull::{Pull, PullPosition, PullStep, PullStop};

use crate::error::Result;
use crate::link::lock;

/// The state of copying one partition that this node leads.
pub(crate) struct Slot {
    pub(super) partition: TopicPartition,
    pub(super) local_id: TopicId,
    pub(super) source_id: TopicId,
    state: Mutex<SlotState>,
}

pub(crate) struct SlotState {
    /// Decides the next request to the source, and checks each response.
    pub(crate) pull: Pull,
    /// Whether the source lacks this partition. After a failback the mirror may have more.
    pub(crate) is_missing_at_source: bool,
    /// Grows with each restart. Requests and batches of an earlier generation are dropped.
    pub(super) generation: u64,
    /// The log end offset once the appender has appended all queued batches.
    pub(super) queued_end: Offset,
    /// The log end offset after the last successful append.
    pub(super) appended_end: Offset,
    /// A high watermark that the source's current leader has returned from `ListOffsets`.
    pub(super) known_end: Option<Offset>,
    /// Set after a failed append, until the dispatcher has read the log end offset again.
    pub(super) needs_position: bool,
    /// A failed append is not retried before this time, because each retry fetches again.
    pub(super) retry_at: Instant,
    /// Why the topic must stop.
    pub(super) stop_reason: Option<String>,
    /// The offsets that the source deleted before they were copied. The dispatcher either skips
    /// them or stops the topic.
    pub(super) overtaken: Option<Range<Offset>>,
}

/// A request to the source for one slot. The response counts only if the slot still needs this same
/// request: when the source's leader moves, two fetchers have the slot for a moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct SlotRequest {
    generation: u64,
    pub(super) step: PullStep,
}

fn pull_position(position: MirrorPosition) -> PullPosition {
    PullPosition {
        end: position.log_end,
        epoch: position.last_epoch,
    }
}

impl Slot {
    pub(super) fn new(
        partition: TopicPartition,
        topic: &MirroredTopic,
        position: MirrorPosition,
        followed_ms: i64,
    ) -> Slot {
        Slot {
            partition,
            local_id: topic.id,
            source_id: topic.source.topic_id,
            state: Mutex::new(SlotState {
                pull: Pull::new(topic.source.topic_id, pull_position(position), followed_ms),
                is_missing_at_source: false,
                generation: 0,
                queued_end: position.log_end,
                appended_end: position.log_end,
                known_end: None,
                needs_position: false,
                retry_at: Instant::now(),
                stop_reason: None,
                overtaken: None,
            }),
        }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, SlotState> {
        lock(&self.state)
    }

    /// Runs `apply` for the response to `request`. Returns `None` if the response is out of date,
    /// or if `apply` fails. A failure is stored in the slot for the dispatcher.
    pub(super) fn apply_response<T>(
        &self,
        request: SlotRequest,
        apply: impl FnOnce(&mut SlotState) -> Result<T, PullStop>,
    ) -> Option<T> {
        let mut state = self.state();
        if state.next_request() != Some(request) {
            return None;
        }
        match apply(&mut state) {
            Ok(value) => return Some(value),
            Err(PullStop::Overtaken(lost)) => state.overtaken = Some(lost),
            Err(stop) => state.stop_reason = Some(stop.to_string()),
        }
        None
    }
}

impl SlotState {
    /// The next request. `None` while the slot waits for the dispatcher.
    pub(super) fn next_request(&self) -> Option<SlotRequest> {
        let generation = self.generation;
        let step = self.pull.step();
        let needs_dispatcher = self.needs_position
            || self.stop_reason.is_some()
            || self.overtaken.is_some()
            || step == PullStep::Locate;
        (!needs_dispatcher).then_some(SlotRequest { generation, step })
    }

    /// Continues at the actual end of the local log. Discards all requests and batches in flight.
    pub(super) fn restart(&mut self, position: MirrorPosition) {
        self.pull.restart(pull_position(position));
        self.generation += 1;
        self.queued_end = position.log_end;
        self.appended_end = position.log_end;
        self.needs_position = false;
        self.overtaken = None;
    }
}
