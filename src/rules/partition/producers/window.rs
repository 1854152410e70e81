//! The last batches of one producer, which identify retries.

use streambus_proto::ids::Offset;

use super::add_sequence;

/// The number of batches per producer: what a client may have in flight (KIP-98).
pub const WINDOW_BATCHES: usize = 5;

/// A batch in the log, with the sequences and offsets of its records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct WindowBatch {
    pub(super) base_sequence: i32,
    pub(super) record_count: i32,
    pub(super) base_offset: Offset,
}

impl WindowBatch {
    const NONE: WindowBatch = WindowBatch {
        base_sequence: 0,
        record_count: 0,
        base_offset: Offset(0),
    };

    pub(super) fn last_offset(&self) -> Offset {
        Offset(self.base_offset.0 + i64::from(self.record_count) - 1)
    }

    pub(super) fn last_sequence(&self) -> i32 {
        add_sequence(self.base_sequence, self.record_count - 1)
    }

    pub(super) fn contains(&self, sequence: i32) -> bool {
        sequence.wrapping_sub(self.base_sequence) & i32::MAX < self.record_count
    }

    pub(super) fn next_sequence(&self) -> i32 {
        add_sequence(self.base_sequence, self.record_count)
    }
}

/// Up to [`WINDOW_BATCHES`] batches, the oldest first. They are stored in place, so a producer
/// needs no allocation of its own.
#[derive(Debug, Clone, Copy)]
pub(super) struct Window {
    batches: [WindowBatch; WINDOW_BATCHES],
    len: u8,
}

impl Default for Window {
    fn default() -> Window {
        Window {
            batches: [WindowBatch::NONE; WINDOW_BATCHES],
            len: 0,
        }
    }
}

impl PartialEq for Window {
    fn eq(&self, other: &Window) -> bool {
        self.as_slice() == other.as_slice()
    }
}

impl Eq for Window {}

impl Window {
    pub(super) fn as_slice(&self) -> &[WindowBatch] {
        &self.batches[..usize::from(self.len)]
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &WindowBatch> {
        self.as_slice().iter()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(super) fn newest(&self) -> Option<&WindowBatch> {
        self.as_slice().last()
    }

    /// The batch with exactly these sequences.
    pub(super) fn find(&self, base_sequence: i32, record_count: i32) -> Option<&WindowBatch> {
        self.iter().find(|known| {
            known.base_sequence == base_sequence && known.record_count == record_count
        })
    }

    /// Adds the newest batch, and removes the oldest if the window is full.
    pub(super) fn push(&mut self, batch: WindowBatch) {
        assert!(batch.record_count > 0, "a batch without records");
        if usize::from(self.len) == WINDOW_BATCHES {
            self.batches.copy_within(1.., 0);
            self.len -= 1;
        }
        self.batches[usize::from(self.len)] = batch;
        self.len += 1;
    }

    pub(super) fn clear(&mut self) {
        self.len = 0;
    }
}
