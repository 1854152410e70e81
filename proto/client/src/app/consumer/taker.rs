//! Takes records out of the inbox for the application. It never waits for the task.

use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, Release};
use std::task::{Poll, Waker};

use streambus_proto::ids::Offset;

use super::cursor::ReadCursor;
use super::inbox::ReadyChunk;
use super::{ConsumerEvent, ConsumerHub, ConsumerItem};
use crate::app::record::{Chunk, ConsumedRecord};
use crate::app::{stopped, try_lock};
use crate::engine::lock;
use crate::error::ClientError;
use crate::partition::TopicPartition;

/// After this many records, the other tasks of the thread get a turn.
const POLLS_PER_TURN: u64 = 128;

#[derive(Debug, Default)]
pub(super) struct Taker {
    open: Option<OpenChunk>,
    polls: u64,
    is_manual: bool,
    /// How many events `Revoking` it has returned, and whether the task has yet to hear of the
    /// last.
    revocations: u64,
    owes_release: bool,
}

/// The chunk whose records the application is taking.
#[derive(Debug)]
struct OpenChunk {
    chunk: Arc<Chunk>,
    cursor: Arc<ReadCursor>,
    /// The cursor does not have its epochs yet.
    is_new: bool,
    is_end: bool,
    next: usize,
}

impl Taker {
    pub(super) fn new(is_manual: bool) -> Taker {
        Taker {
            is_manual,
            ..Taker::default()
        }
    }

    #[inline]
    pub(super) fn take_record(
        &mut self,
        hub: &ConsumerHub,
        waker: Option<&Waker>,
    ) -> Poll<Result<ConsumedRecord, ClientError>> {
        self.take(hub, waker, false).map_ok(|item| match item {
            ConsumerItem::Record(record) => record,
            ConsumerItem::Event(_) => unreachable!("no event was asked for"),
        })
    }

    #[inline]
    pub(super) fn take(
        &mut self,
        hub: &ConsumerHub,
        waker: Option<&Waker>,
        with_events: bool,
    ) -> Poll<Result<ConsumerItem, ClientError>> {
        let busy = || {
            waker.into_iter().for_each(Waker::wake_by_ref);
            Poll::Pending
        };
        self.begin_call(hub, with_events);
        // Heartbeats may need this thread, and a full inbox never makes it wait.
        if waker.is_some() && self.polls.is_multiple_of(POLLS_PER_TURN) {
            return busy();
        }
        loop {
            let has_event = with_events && hub.has_events.load(Relaxed);
            if let Some(open) = self.open.as_mut().filter(|_| !has_event) {
                match open.take() {
                    Poll::Ready(Some(record)) => {
                        return Poll::Ready(Ok(ConsumerItem::Record(record)));
                    }
                    Poll::Ready(None) => {}
                    Poll::Pending => return busy(),
                }
                let is_reported =
                    |it: &OpenChunk| with_events && it.is_end && !it.cursor.is_closed();
                if let Some(OpenChunk { chunk, .. }) = self.open.take().filter(is_reported) {
                    let end = ConsumerEvent::End(chunk.partition.clone(), chunk.end.offset());
                    return Poll::Ready(Ok(ConsumerItem::Event(end)));
                }
            }
            let Some(mut inbox) = try_lock(&hub.inbox) else {
                return busy();
            };
            if with_events && hub.has_events.load(Relaxed) {
                let Some(event) = inbox.events.pop_front() else {
                    hub.has_events.store(false, Relaxed);
                    continue;
                };
                self.note(&event);
                return Poll::Ready(Ok(ConsumerItem::Event(event)));
            }
            let was_full = inbox.bytes >= hub.ahead_bytes_max;
            let item = inbox.pop();
            if was_full && inbox.bytes < hub.ahead_bytes_max {
                hub.wake.notify_one();
            }
            let Some(item) = item.or_else(|| inbox.has_stopped.then(|| Err(stopped()))) else {
                inbox.waker = waker.cloned();
                return Poll::Pending;
            };
            let ReadyChunk {
                chunk,
                cursor,
                is_end,
                ..
            } = item?;
            self.open = Some(OpenChunk {
                chunk,
                cursor,
                is_new: true,
                is_end,
                next: 0,
            });
        }
    }

    /// The application asks for more, so it has finished the last record or event.
    #[inline]
    fn begin_call(&mut self, hub: &ConsumerHub, with_events: bool) {
        self.polls += 1;
        hub.polls.store(self.polls, Relaxed);
        hub.has_hook.store(with_events, Relaxed);
        if let Some(open) = self.open.as_ref().filter(|_| !self.is_manual) {
            open.cursor.settle(open.cursor.taken());
        }
        if std::mem::take(&mut self.owes_release) {
            hub.released.store(self.revocations, Release);
        }
    }

    fn note(&mut self, event: &ConsumerEvent) {
        if matches!(event, ConsumerEvent::Revoking(_)) {
            (self.revocations, self.owes_release) = (self.revocations + 1, true);
        }
    }

    pub(super) fn take_events(&mut self, hub: &ConsumerHub) -> Vec<ConsumerEvent> {
        let events = Vec::from(std::mem::take(&mut lock(&hub.inbox).events));
        for event in &events {
            self.note(event);
        }
        events
    }

    /// Forgets what was fetched ahead of a partition.
    pub(super) fn discard(&mut self, hub: &ConsumerHub, partition: &TopicPartition) {
        if let Some(open) = self
            .open
            .as_mut()
            .filter(|it| it.chunk.partition == *partition)
        {
            (open.next, open.is_new, open.is_end) = (open.chunk.len(), false, false);
        }
        lock(&hub.inbox).discard(partition);
        hub.wake.notify_one();
    }
}

impl OpenChunk {
    /// `None` once it is used up, or its partition is gone. It is pending while the task has a
    /// lock.
    #[inline]
    fn take(&mut self) -> Poll<Option<ConsumedRecord>> {
        let chunk = &self.chunk;
        let index = self.next;
        if self.is_new {
            if self.cursor.is_closed() {
                return Poll::Ready(None);
            }
            let Some(mut epochs) = try_lock(&self.cursor.epochs) else {
                return Poll::Pending;
            };
            let is_new_topic = epochs
                .topic_id()
                .is_some_and(|it| Some(it) != chunk.end.topic_id());
            // A closed cursor keeps its offsets, and so it must keep their topic.
            if chunk.len() > 0 || self.cursor.pass(chunk.end.offset(), is_new_topic) {
                epochs.clone_from(&chunk.end);
            }
            self.is_new = false;
        }
        let behind = match chunk.len().checked_sub(index + 1) {
            None => return Poll::Ready(None),
            Some(0) => chunk.end.offset(),
            Some(_) => Offset(chunk.offset(index).0 + 1),
        };
        self.next += 1;
        let is_taken = self.cursor.take_record(chunk.offset(index), behind);
        Poll::Ready(is_taken.then(|| ConsumedRecord {
            chunk: Arc::clone(chunk),
            index,
        }))
    }
}

#[cfg(test)]
mod tests {
    use streambus_proto::records::{Headers, Record};

    use super::*;
    use crate::consumer::Bookmark;

    /// The records 10 to 1,009, and a marker behind them.
    fn open_chunk() -> OpenChunk {
        let mut chunk = Chunk::new(TopicPartition::new("t", 0), None);
        for offset in (10..1_010).map(Offset) {
            let key = None;
            let value = Some(&b"v"[..]);
            let headers = Headers::default();
            chunk.push(&Record {
                offset,
                offset_delta: 0,
                timestamp: 0,
                key,
                value,
                headers,
            });
        }
        OpenChunk {
            chunk: chunk.ending_at(Some(Bookmark::new(Offset(1_011), None))),
            cursor: ReadCursor::at(Bookmark::new(Offset(10), None)),
            is_new: true,
            is_end: false,
            next: 0,
        }
    }

    #[test]
    fn taking_a_record_allocates_nothing() {
        let mut open = open_chunk();
        let mut count = 0;
        let allocations = allocation_counter::measure(|| {
            while let Poll::Ready(Some(record)) = open.take() {
                count += record.value().unwrap().len();
            }
        });
        assert_eq!((count, allocations.count_total), (1_000, 0));
        assert_eq!(open.cursor.taken(), Offset(1_011));
    }

    #[test]
    fn a_rewind_after_a_cut_goes_back_to_the_cut() {
        let cursor = ReadCursor::at(Bookmark::new(Offset(100), None));
        assert!(cursor.take_record(Offset(149), Offset(150)));
        cursor.pass(Offset(80), false);
        assert!(cursor.take_record(Offset(89), Offset(90)));
        cursor.rewind();
        assert_eq!(cursor.taken(), Offset(80));
    }

    #[test]
    fn no_record_leaves_a_closed_partition() {
        let mut open = open_chunk();
        assert!(matches!(open.take(), Poll::Ready(Some(_))));
        open.cursor.close();
        assert!(matches!(open.take(), Poll::Ready(None)));
        assert_eq!(
            (open.cursor.taken(), open.cursor.is_settled()),
            (Offset(11), false)
        );
        open.cursor.rewind();
        assert!(open.cursor.is_closed() && open.cursor.is_settled());
    }
}
