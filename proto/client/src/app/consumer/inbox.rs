//! What waits for the application: records, errors and events.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::Waker;

use super::ConsumerEvent;
use super::cursor::ReadCursor;
use crate::app::record::Chunk;
use crate::error::ClientError;
use crate::partition::TopicPartition;

/// The most events that wait for the application. The oldest go first.
const EVENTS_MAX: usize = 1_000;
/// The most errors that wait. A lasting cause brings its error again.
const FAILURES_MAX: usize = 16;

/// Records of one partition that wait for the application. One without records moves the position.
#[derive(Debug)]
pub(super) struct ReadyChunk {
    pub(super) chunk: Arc<Chunk>,
    pub(super) cursor: Arc<ReadCursor>,
    pub(super) bytes: usize,
    /// Whether the partition has ended behind it.
    pub(super) is_end: bool,
}

/// What waits for the application, in order. It has a lock of its own, which is held only briefly.
#[derive(Debug, Default)]
pub(super) struct Inbox {
    items: VecDeque<Result<ReadyChunk, ClientError>>,
    pub(super) bytes: usize,
    failures: usize,
    pub(super) events: VecDeque<ConsumerEvent>,
    /// Set while the application waits.
    pub(super) waker: Option<Waker>,
    pub(super) has_stopped: bool,
}

impl Inbox {
    pub(super) fn push(&mut self, item: Result<ReadyChunk, ClientError>) {
        match &item {
            Ok(ready) => self.bytes += ready.bytes,
            Err(_) if self.failures == FAILURES_MAX => return,
            Err(_) => self.failures += 1,
        }
        self.items.push_back(item);
        self.wake();
    }

    pub(super) fn tell(&mut self, event: ConsumerEvent) {
        // A rebalance waits until the application has taken its event.
        let may_go = |it: &ConsumerEvent| !matches!(it, ConsumerEvent::Revoking(_));
        if self.events.len() >= EVENTS_MAX {
            self.events
                .remove(self.events.iter().position(may_go).unwrap_or(0));
        }
        self.events.push_back(event);
        self.wake();
    }

    pub(super) fn pop(&mut self) -> Option<Result<ReadyChunk, ClientError>> {
        let item = self.items.pop_front()?;
        match &item {
            Ok(ready) => self.bytes -= ready.bytes,
            Err(_) => self.failures -= 1,
        }
        Some(item)
    }

    pub(super) fn discard(&mut self, partition: &TopicPartition) {
        self.items.retain(|item| match item {
            Ok(ready) if ready.chunk.partition == *partition => {
                self.bytes -= ready.bytes;
                false
            }
            _ => true,
        });
    }

    pub(super) fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}
