//! Assigns producer ids. Each core has its own block of them.

use std::cell::Cell;

use streambus_metadata::{Change, Command, Refusal};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::ProducerId;

use streambus_broker_control::Submit;

/// How many producer ids a core gets at once. One command for a thousand producers is cheap. There
/// are 2^63 ids, so restarts may waste the rest of a block.
const BLOCK: u32 = 1_000;

/// A core's block of producer ids.
#[derive(Debug, Default)]
pub struct ProducerIds {
    next: Cell<i64>,
    end: Cell<i64>,
    /// Whether an id was missing, and nobody has asked for a block since.
    has_missed: Cell<bool>,
}

impl ProducerIds {
    /// A block for tests without a controller.
    #[cfg(test)]
    pub(super) fn block(first: i64, count: i64) -> ProducerIds {
        ProducerIds {
            next: Cell::new(first),
            end: Cell::new(first + count),
            has_missed: Cell::new(false),
        }
    }

    /// Returns an id that no other producer ever gets.
    ///
    /// # Errors
    /// The controller's refusal of a new block.
    pub async fn draw(&self, submit: &impl Submit) -> Result<ProducerId, Refusal> {
        loop {
            if let Some(id) = self.at_hand() {
                return Ok(id);
            }
            self.fill(submit).await?;
        }
    }

    /// Whether a new block is needed.
    pub(super) fn is_empty(&self) -> bool {
        self.next.get() >= self.end.get()
    }

    /// Returns an id, or `None` if the block is used up.
    pub(super) fn at_hand(&self) -> Option<ProducerId> {
        if self.is_empty() {
            self.has_missed.set(true);
            return None;
        }
        Some(ProducerId(self.next.replace(self.next.get() + 1)))
    }

    /// Whether the caller should get a new block, because an id was missing.
    pub(super) fn take_miss(&self) -> bool {
        self.has_missed.take()
    }

    /// Gets a new block.
    ///
    /// # Errors
    /// The controller's refusal.
    pub(super) async fn fill(&self, submit: &impl Submit) -> Result<(), Refusal> {
        self.has_missed.set(false);
        let command = Command::AllocateProducerIds { count: BLOCK };
        let delta = submit.submit(command).await?;
        let Some(Change::ProducerIdsAllocated { first, count }) = delta.changes.first() else {
            let message = "the controller did not return producer ids";
            return Err(Refusal::new(ErrorCode::UnknownServerError, message));
        };
        // Another task may have got a block meanwhile. The rest of it is not used.
        let end = first + i64::from(*count);
        assert!(
            *first >= self.end.get() || end <= self.next.get(),
            "producer ids from {first} are given out twice"
        );
        self.next.set(*first);
        self.end.set(end);
        Ok(())
    }
}
