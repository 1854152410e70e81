//! Bounds responses whose size depends on the state of the broker, and not on the request.

use std::cell::Cell;

use streambus_proto::error_code::ErrorCode;

use streambus_broker_kafka::call::Call;
use streambus_broker_kafka::close_reason::CloseReason;

/// A response may reach this size even if its core is full.
const ALWAYS_BYTES: usize = 256 << 10;
/// About the memory for a listed group or transaction, without its name.
pub(super) const LISTING_BYTES: usize = 128;

/// Counts a response that is being built among the unsent responses of its core.
pub(super) struct ResponseRoom<'a> {
    call: &'a Call,
    bytes: Cell<usize>,
}

impl<'a> ResponseRoom<'a> {
    pub(super) fn new(call: &'a Call) -> ResponseRoom<'a> {
        ResponseRoom {
            call,
            bytes: Cell::new(0),
        }
    }

    /// Whether the response may grow.
    ///
    /// # Errors
    /// The code for its remaining entries. Clients ask for these again.
    pub(super) fn check(&self) -> Result<(), ErrorCode> {
        let call = self.call;
        let bytes = self.bytes.get();
        let is_full = bytes >= self.call.memory.described_bytes_max()
            || call.fetch_bytes().get() >= call.config().limits.fetch_bytes_per_core_max;
        if is_full && bytes >= ALWAYS_BYTES {
            return Err(ErrorCode::CoordinatorLoadInProgress);
        }
        Ok(())
    }

    /// Counts bytes that a response needs which must be complete. A core that has room may exceed
    /// its limit by this one response, so that no response is too long to be built at all.
    ///
    /// # Errors
    /// [`CloseReason::CoreFull`] if the other responses have filled the core.
    pub(super) fn take(&self, bytes: usize) -> Result<(), CloseReason> {
        self.add(bytes);
        let call = self.call;
        let bytes = self.bytes.get();
        let bytes_max = call.config().limits.fetch_bytes_per_core_max;
        if bytes >= ALWAYS_BYTES && call.fetch_bytes().get() - bytes >= bytes_max {
            return Err(CloseReason::CoreFull { bytes, bytes_max });
        }
        Ok(())
    }

    /// The response has grown by this many bytes.
    pub(super) fn add(&self, bytes: usize) {
        self.bytes.update(|own| own + bytes);
        self.call.fetch_bytes().update(|all| all + bytes);
    }
}

impl Drop for ResponseRoom<'_> {
    fn drop(&mut self) {
        self.call.fetch_bytes().update(|all| all - self.bytes.get());
    }
}
