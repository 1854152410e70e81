//! Queues the produced batches that must be decompressed.
//!
//! Decompressing takes memory, so a core does it for only two batches at a time: one **short**
//! batch, which decompresses to at most `SHORT_BYTES_MAX`, and one **long** batch. Each batch is
//! tried as a short one first. So a long batch delays short ones only until it passes that limit.
//!
//! A connection has one batch in these queues at a time, so a connection with many batches takes
//! turns with the others. Later batches of the same partition still wait for the earlier ones,
//! whoever sent them.

use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use std::rc::Rc;

use rustc_hash::FxHashMap;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::records::{BatchView, Codec, DecompressLimits, Progress};
use streambus_shards::sync::{Line, Place};
use streambus_storage::Lane;

use super::LongWork;
use super::asks::{AppendRefusal, ConnectionKey};
use super::contents::unsound;
use super::inspect::SHORT_BYTES_MAX;

/// Work that reads all records of a batch.
pub(super) trait Scan {
    /// The result for a batch that passes the scan.
    type Outcome;

    /// Whether the scan needs memory besides the batch.
    fn takes_memory(&self) -> bool;

    /// Scans all records in steps, and yields between them.
    async fn within(&self, limits: DecompressLimits) -> Result<Self::Outcome, AppendRefusal>;

    /// Whether the batch is known to be long without a scan.
    fn is_long(&self) -> bool {
        false
    }

    /// Like [`Scan::within`], with the default limits.
    async fn in_steps(&self) -> Result<Self::Outcome, AppendRefusal> {
        self.within(DecompressLimits::default()).await
    }

    /// Like [`Scan::within`], but gives up and returns `None` if the batch is long.
    async fn if_short(
        &self,
        limits: DecompressLimits,
    ) -> Result<Option<Self::Outcome>, AppendRefusal> {
        if self.is_long() {
            return Ok(None);
        }
        let limits = DecompressLimits {
            bytes_max: SHORT_BYTES_MAX.min(limits.bytes_max),
            ..limits
        };
        match self.within(limits).await {
            Err(refusal) if refusal.code == ErrorCode::MessageTooLarge => Ok(None),
            scanned => scanned.map(Some),
        }
    }
}

/// The decompressed records of a batch. Yields between the steps of the decompression.
pub(super) async fn payload<'a>(
    batch: &BatchView<'a>,
    limits: DecompressLimits,
    work: &mut LongWork,
) -> Result<Cow<'a, [u8]>, AppendRefusal> {
    if batch.codec() == Ok(Codec::None) {
        return Ok(Cow::Borrowed(batch.body()));
    }
    let decompressor = batch.decompression(limits);
    let mut decompressor = Box::new(decompressor.map_err(|error| unsound(&error))?);
    let mut payload = Vec::new();
    while decompressor
        .step(&mut payload)
        .map_err(|error| unsound(&error))?
        == Progress::More
    {
        work.yield_if_needed().await;
    }
    Ok(Cow::Owned(payload))
}

/// The decompression queues of one core. The queue for long batches belongs to the lanes, because
/// look-ups by timestamp use it too.
#[derive(Default)]
pub(super) struct Scans {
    /// The waiting batches of each connection. Only the first of each is in a queue of the core.
    by_connection: RefCell<FxHashMap<ConnectionKey, Rc<Line>>>,
    /// The queue for batches that may be short.
    short: Rc<Line>,
    limits: Cell<DecompressLimits>,
}

impl Scans {
    /// Sets the most bytes that a batch may decompress to.
    pub(super) fn limit(&self, bytes_max: usize) {
        self.limits.set(DecompressLimits {
            bytes_max,
            ..DecompressLimits::default()
        });
    }

    /// Scans the records of a batch. Also returns the batch's turn in a queue, if it needed one.
    /// Hold that turn until the batch is in the log, because the turn bounds the memory in use.
    ///
    /// Do not cancel this future, or the connection's empty queue is never removed.
    pub(super) async fn scan<S: Scan>(
        &self,
        connection: ConnectionKey,
        inspection: &S,
        lane: &Lane,
    ) -> Result<(S::Outcome, Option<Place>), AppendRefusal> {
        if !inspection.takes_memory() {
            return Ok((inspection.in_steps().await?, None));
        }
        let connection_queue = Rc::clone(
            self.by_connection
                .borrow_mut()
                .entry(connection)
                .or_default(),
        );
        let place = connection_queue.join();
        place.first().await;
        let scanned = self.decompress(inspection, lane).await;
        drop(place);
        if connection_queue.is_empty() {
            self.by_connection.borrow_mut().remove(&connection);
        }
        scanned.map(|(batch, turn)| (batch, Some(turn)))
    }

    /// Scans a batch in the short queue, and again in the long queue if it turns out to be long.
    async fn decompress<S: Scan>(
        &self,
        inspection: &S,
        lane: &Lane,
    ) -> Result<(S::Outcome, Place), AppendRefusal> {
        let limits = self.limits.get();
        let turn = self.short.join();
        turn.first().await;
        if let Some(batch) = inspection.if_short(limits).await? {
            return Ok((batch, turn));
        }
        drop(turn);
        let turn = lane.decompressions().join();
        turn.first().await;
        Ok((inspection.within(limits).await?, turn))
    }

    /// The number of connections with batches that wait.
    #[cfg(test)]
    pub(super) fn connections(&self) -> usize {
        self.by_connection.borrow().len()
    }
}
