//! A record on its way into a producer, and the future of its delivery.

use std::borrow::Cow;
use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Context, Poll, Waker};

use streambus_proto::ids::Offset;
use streambus_proto::records::Header;

use crate::engine::lock;
use crate::error::{ClientError, Refusal};
use crate::partition::TopicPartition;
use crate::producer::DeliveryError;
use crate::trace::{TraceContext, is_of_trace};

/// A record to send. It only borrows: the producer copies it into a batch.
#[derive(Debug, Clone, Copy, Default)]
#[must_use]
pub struct OutgoingRecord<'a> {
    pub(super) topic: &'a str,
    pub(super) partition: Option<i32>,
    pub(super) key: Option<&'a [u8]>,
    pub(super) value: Option<&'a [u8]>,
    pub(super) timestamp: Option<i64>,
    pub(super) headers: &'a [Header<'a>],
    trace: Option<&'a TraceContext>,
}

impl<'a> OutgoingRecord<'a> {
    /// A record for this topic. Without a value, it is a tombstone.
    #[inline]
    pub fn to(topic: &'a str) -> Self {
        OutgoingRecord {
            topic,
            ..Self::default()
        }
    }

    /// The key. By default, it chooses the same partition as in the Java client.
    pub fn key(mut self, key: &'a (impl AsRef<[u8]> + ?Sized)) -> Self {
        self.key = Some(key.as_ref());
        self
    }

    /// The value.
    pub fn value(mut self, value: &'a (impl AsRef<[u8]> + ?Sized)) -> Self {
        self.value = Some(value.as_ref());
        self
    }

    /// The partition, whatever the key.
    pub fn partition(mut self, index: i32) -> Self {
        self.partition = Some(index);
        self
    }

    /// Milliseconds since 1970, in place of the present time.
    pub fn timestamp(mut self, timestamp: i64) -> Self {
        self.timestamp = Some(timestamp);
        self
    }

    /// The headers.
    pub fn headers(mut self, headers: &'a [Header<'a>]) -> Self {
        self.headers = headers;
        self
    }

    /// Sets the headers `traceparent` and `tracestate`.
    pub fn trace(mut self, context: &'a TraceContext) -> Self {
        self.trace = Some(context);
        self
    }

    pub(super) fn all_headers(&self) -> Cow<'a, [Header<'a>]> {
        self.trace.map_or(Cow::Borrowed(self.headers), |context| {
            let own = self.headers.iter().copied().filter(|it| !is_of_trace(it));
            own.chain(context.headers()).collect()
        })
    }
}

/// Where a record is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Receipt {
    /// Its partition.
    pub partition: TopicPartition,
    /// Its offset. `None` with `Acks::None`, or if the broker only says that it has the record
    /// already.
    pub offset: Option<Offset>,
}

/// Why a batch was given up, with what [`DeliveryError`] has no room for.
#[derive(Debug, Clone)]
pub(in crate::app) struct BatchFailure {
    pub(super) partition: TopicPartition,
    pub(in crate::app) error: DeliveryError,
    /// The broker's words for a refusal.
    pub(super) message: Option<String>,
}

impl From<BatchFailure> for ClientError {
    fn from(failure: BatchFailure) -> ClientError {
        let message = failure.message;
        match failure.error {
            DeliveryError::Refused(code) => {
                Refusal { code, message }.of(failure.partition.to_string())
            }
            other => other.into(),
        }
    }
}

/// The end of one batch, which all its records wait for.
#[derive(Debug)]
pub(super) struct BatchEnd {
    pub(super) partition: TopicPartition,
    result: OnceLock<Result<Option<Offset>, BatchFailure>>,
    /// At most one for each record.
    wakers: Mutex<Vec<Waker>>,
}

impl BatchEnd {
    pub(super) fn new(partition: TopicPartition) -> BatchEnd {
        BatchEnd {
            partition,
            result: OnceLock::new(),
            wakers: Mutex::default(),
        }
    }

    pub(super) fn resolve(&self, result: Result<Option<Offset>, BatchFailure>) {
        self.result.get_or_init(|| result);
        let wakers = std::mem::take(&mut *lock(&self.wakers));
        wakers.into_iter().for_each(Waker::wake);
    }
}

/// Ends when a record is stored, or given up. You may drop it: the record is sent anyway, and a
/// flush reports its failure.
///
/// After [`ClientError::Refused`], which has the partition and the broker's words, the record is
/// not stored. [`ClientError::Delivery`] says whether it may be.
#[derive(Debug)]
pub struct DeliveryFuture {
    batch: Arc<BatchEnd>,
    offset_delta: i32,
    /// The place of its waker.
    waits_at: Option<usize>,
}

impl DeliveryFuture {
    pub(super) fn new(batch: Arc<BatchEnd>, offset_delta: i32) -> DeliveryFuture {
        DeliveryFuture {
            batch,
            offset_delta,
            waits_at: None,
        }
    }

    /// Another future of the same record, if that begins its batch.
    pub(super) fn twin_if_first(&self) -> Option<DeliveryFuture> {
        (self.offset_delta == 0).then(|| DeliveryFuture::new(Arc::clone(&self.batch), 0))
    }

    /// The result, if it is known. It never blocks.
    pub fn result(&self) -> Option<Result<Receipt, ClientError>> {
        let receipt = |base: Option<Offset>| Receipt {
            partition: self.batch.partition.clone(),
            offset: base.map(|base| Offset(base.0 + i64::from(self.offset_delta))),
        };
        Some(
            self.batch
                .result
                .get()?
                .clone()
                .map(receipt)
                .map_err(Into::into),
        )
    }
}

impl Future for DeliveryFuture {
    type Output = Result<Receipt, ClientError>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.get_mut();
        if this.batch.result.get().is_none() {
            let mut wakers = lock(&this.batch.wakers);
            if let Some(known) = this.waits_at.and_then(|place| wakers.get_mut(place)) {
                known.clone_from(cx.waker());
            } else {
                this.waits_at = Some(wakers.len());
                wakers.push(cx.waker().clone());
            }
        }
        this.result().map_or(Poll::Pending, Poll::Ready)
    }
}
