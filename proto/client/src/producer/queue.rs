//! The batches of one partition: which may go next, and under which sequence.
//!
//! A batch that is given up after it was sealed leaves a gap in the sequences. The partition then
//! goes on in a new epoch, as Kafka's clients do (KIP-360). Batches that may be stored must not
//! change their identity. So they are sent again in the old epoch first, until the leader has
//! stored them or has shown that they cannot be stored.

use std::collections::VecDeque;
use std::sync::Arc;

use streambus_proto::ids::{BrokerId, ProducerEpoch, ProducerId};
use streambus_proto::records::{BatchBuilder, Codec, set_producer};

use super::{BatchId, ProducerConfig};

#[derive(Debug)]
pub(super) enum Content {
    /// Takes records. Only the last batch of a queue is open.
    Open(BatchBuilder),
    /// Full or due, not sent yet: its sequence comes with the first sending.
    Closed(BatchBuilder),
    /// The same, as bytes.
    Built(Vec<u8>),
    Sealed(Arc<Vec<u8>>),
}

/// What lies before a sealed batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SequenceGap {
    None,
    /// A batch that was given up, and may be stored.
    Possible,
    /// A batch that is not stored. So no broker that knows the producer has taken this one.
    Certain,
}

#[derive(Debug)]
pub(super) struct Batch {
    pub(super) id: BatchId,
    pub(super) content: Content,
    pub(super) record_count: i32,
    pub(super) buffered_bytes: usize,
    pub(super) created_ms: u64,
    /// Whom it was sent to, while the answer is awaited.
    pub(super) in_flight: Option<BrokerId>,
    sendings: u32,
    /// A sending ended without an answer.
    pub(super) maybe_stored: bool,
    pub(super) gap: SequenceGap,
    /// The leader has refused it because of its gap. It is not sent in this epoch again.
    is_stuck: bool,
}

#[derive(Debug, Default)]
pub(super) struct Queue {
    /// In the order of their sequences. The sealed ones come first.
    pub(super) batches: VecDeque<Batch>,
    next_sequence: i32,
    /// How far its epoch is above the producer's.
    pub(super) epochs_spent: i16,
    has_gap: bool,
    pub(super) paused_until_ms: u64,
    /// Its leader may not know the producer's id. It would then accept any sequence, also that of a
    /// batch behind one that it has just refused.
    pub(super) is_unproven: bool,
    /// When its last batch began.
    pub(super) used_ms: u64,
}

impl Queue {
    pub(super) fn close_last(&mut self) {
        if let Some(Batch { content, .. }) = self.batches.back_mut()
            && let Content::Open(builder) = content
        {
            *content = Content::Closed(std::mem::replace(builder, BatchBuilder::new(Codec::None)));
        }
    }

    fn sealed(&self) -> impl Iterator<Item = &Batch> + Clone {
        self.batches.iter().take_while(|batch| batch.is_sealed())
    }

    /// Whether a batch waits to be sent.
    pub(super) fn has_unsent(&self) -> bool {
        self.batches
            .iter()
            .rev()
            .any(|batch| batch.in_flight.is_none())
    }

    /// The place of the batch that may go to this leader now. With `at_once`, none lingers.
    pub(super) fn next(
        &mut self,
        config: &ProducerConfig,
        (leader, at_once): (BrokerId, bool),
        now_ms: u64,
    ) -> Option<usize> {
        let lingered = |last: &Batch| now_ms.saturating_sub(last.created_ms) >= config.linger_ms;
        if now_ms < self.paused_until_ms {
            return None;
        }
        if at_once || self.batches.back().is_some_and(lingered) {
            self.close_last();
        }
        let mut in_flight = 0;
        let mut is_retrying = self.has_gap;
        for batch in self.sealed() {
            // To another leader a batch would overtake those that are under way to the old one.
            if batch.in_flight.is_some_and(|broker| broker != leader) {
                return None;
            }
            in_flight += usize::from(batch.in_flight.is_some());
            is_retrying |= batch.sendings > u32::from(batch.in_flight.is_some());
        }
        // A batch that failed once goes alone, so that none passes it.
        let goes_alone = is_retrying || self.is_unproven;
        if in_flight >= if goes_alone { 1 } else { config.in_flight_max } {
            return None;
        }
        if self.has_gap {
            let mut doubtful = self.sealed().filter(|batch| batch.maybe_stored).peekable();
            if doubtful.peek().is_some() {
                doubtful.find(|batch| !batch.is_stuck)?;
                return self.sealed().position(|batch| !batch.is_stuck);
            }
            drop(doubtful);
            self.begin_anew(self.epochs_spent + 1);
        }
        let next = self.batches.get(in_flight)?;
        (!matches!(next.content, Content::Open(_))).then_some(in_flight)
    }

    /// Marks a batch as in flight. The first time, it gets the next sequence.
    pub(super) fn send(
        &mut self,
        place: usize,
        leader: BrokerId,
        identity: Option<(ProducerId, ProducerEpoch)>,
    ) -> (BatchId, Arc<Vec<u8>>) {
        let batch = &mut self.batches[place];
        let sequence = self.next_sequence;
        let identity = identity.map(|(id, it)| (id, ProducerEpoch(it.0 + self.epochs_spent)));
        (batch.in_flight, batch.sendings) = (Some(leader), batch.sendings + 1);
        let bytes = Arc::new(match &mut batch.content {
            Content::Sealed(bytes) => return (batch.id, Arc::clone(bytes)),
            Content::Open(builder) | Content::Closed(builder) => {
                if let Some((id, epoch)) = identity {
                    builder.set_producer(id, epoch, sequence);
                }
                builder.build()
            }
            Content::Built(bytes) => {
                if let Some((id, epoch)) = identity {
                    set_producer(bytes, id, epoch, sequence);
                }
                std::mem::take(bytes)
            }
        });
        // Sequences go from `i32::MAX` to 0.
        self.next_sequence = sequence.wrapping_add(batch.record_count) & i32::MAX;
        batch.content = Content::Sealed(Arc::clone(&bytes));
        (batch.id, bytes)
    }

    /// Begins the sequences anew. No batch may be in flight or stored.
    pub(super) fn begin_anew(&mut self, epochs_spent: i16) {
        (self.next_sequence, self.epochs_spent, self.has_gap) = (0, epochs_spent, false);
        for batch in self.batches.iter_mut().take_while(|it| it.is_sealed()) {
            assert!(
                batch.in_flight.is_none() && !batch.maybe_stored,
                "a batch that may be stored keeps its identity"
            );
            if let Content::Sealed(bytes) = &mut batch.content {
                batch.content = Content::Built(Arc::unwrap_or_clone(std::mem::take(bytes)));
            }
            (batch.sendings, batch.gap, batch.is_stuck) = (0, SequenceGap::None, false);
        }
    }

    /// The sealed batch at this place is not sent in this epoch again.
    pub(super) fn leave_gap(&mut self, place: usize) {
        let batch = &mut self.batches[place];
        batch.is_stuck = true;
        let gap = if batch.maybe_stored {
            SequenceGap::Possible
        } else {
            SequenceGap::Certain
        };
        self.has_gap = true;
        for later in self
            .batches
            .range_mut(place + 1..)
            .take_while(|it| it.is_sealed())
        {
            later.gap = later.gap.max(gap);
        }
    }

    /// The place of the first batch that has to be given up, and is not in flight.
    pub(super) fn overdue(&self, timeout_ms: u64, now_ms: u64) -> Option<usize> {
        let is_old = |batch: &Batch| batch.is_older(timeout_ms, now_ms);
        let mut front = self
            .batches
            .iter()
            .take_while(|it| it.is_sealed() || is_old(it));
        front
            .position(|it| it.in_flight.is_none() && (is_old(it) || it.is_stuck && it.maybe_stored))
    }
}

impl Batch {
    pub(super) fn new(id: BatchId, content: Content, now_ms: u64) -> Self {
        Batch {
            id,
            content,
            record_count: 0,
            buffered_bytes: 0,
            created_ms: now_ms,
            in_flight: None,
            sendings: 0,
            maybe_stored: false,
            gap: SequenceGap::None,
            is_stuck: false,
        }
    }

    pub(super) fn is_sealed(&self) -> bool {
        matches!(self.content, Content::Sealed(_))
    }

    pub(super) fn is_older(&self, timeout_ms: u64, now_ms: u64) -> bool {
        now_ms.saturating_sub(self.created_ms) >= timeout_ms
    }
}
