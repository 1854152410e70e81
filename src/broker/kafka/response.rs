//! Encodes responses. Stored batches are inserted as slices and not copied.

use std::rc::Rc;

use streambus_broker_shard::nanos;
use streambus_proto::api::ApiKey;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::frame;
use streambus_proto::messages::Message;
use streambus_proto::wire::{EncodeError, Writer};
use streambus_shards::{Buf, Instant, now};
use streambus_telemetry::CoreMetrics;
use streambus_telemetry::traces::Span;

use super::trace::RequestTrace;

/// Room for the response to a produce or a fetch of a few partitions, without its records.
const USUAL_RESPONSE_BYTES: usize = 256;

/// The request to respond to, and where to count the error codes of the response.
#[derive(Clone)]
pub struct ReplyTo {
    pub(crate) api: ApiKey,
    pub(crate) version: i16,
    pub(crate) correlation_id: i32,
    pub(crate) figures: Rc<CoreMetrics>,
    /// When the request was complete.
    pub(crate) began: Instant,
    pub(super) trace: Option<RequestTrace>,
}

/// A whole frame, in slices, ready to send.
pub(crate) type Slices = Vec<Buf>;

/// The most memory that slices of `bytes` record bytes keep allocated. Slices of disk blocks are at
/// least three quarters of their block. Other slices refer to log memory, which exists anyway
/// unless the client is slow.
pub(crate) fn pinned_bytes_max(bytes: usize) -> usize {
    bytes + bytes / 3
}

/// The response could not be encoded. The cause is a bug or a limit of the protocol, never the
/// client.
#[derive(Debug, thiserror::Error)]
pub enum ResponseError {
    /// A field does not fit the version.
    #[error(transparent)]
    Encode(#[from] EncodeError),
    /// Its length does not fit a frame.
    #[error("the response is longer than a frame can be")]
    TooLong,
}

impl ReplyTo {
    /// Says that the request's turn has come.
    #[must_use]
    pub fn in_turn(mut self) -> ReplyTo {
        if let Some(trace) = &mut self.trace {
            trace.begin_turn(now());
        }
        self
    }

    /// Lets `describe` add to the request's span, if the request is sampled or slow.
    #[must_use]
    pub fn described(mut self, describe: impl FnOnce(&mut Span)) -> ReplyTo {
        if let Some(span) = self.trace.as_mut().and_then(|trace| trace.kept(now())) {
            describe(span);
        }
        self
    }

    /// Encodes a response without records.
    ///
    /// # Errors
    /// If the message does not fit its version or a frame.
    pub fn with<'a>(self, message: &impl Message<'a>) -> Result<Slices, ResponseError> {
        self.with_records(message, Vec::new())
    }

    /// Encodes a response with records. `records` holds the slices for each place in the message
    /// where records belong, in order.
    pub(crate) fn with_records<'a>(
        self,
        message: &impl Message<'a>,
        records: Vec<Vec<Buf>>,
    ) -> Result<Slices, ResponseError> {
        let mut writer = Writer::with_capacity(USUAL_RESPONSE_BYTES);
        frame::response_header(&mut writer, self.api, self.version, self.correlation_id);
        message.write(&mut writer, self.version)?;
        self.finish(writer, records)
    }

    /// The part that does not depend on the message, and so is compiled once.
    fn finish(self, writer: Writer, records: Vec<Vec<Buf>>) -> Result<Slices, ResponseError> {
        for (code, count) in writer.errors() {
            let name = ErrorCode::from_i16(*code).name();
            self.figures.errors(*code, name, *count);
        }
        let ended = now();
        self.figures
            .responded(self.api, nanos(ended.since(self.began)));
        if let Some(trace) = self.trace {
            let error = writer.errors().first().map(|(code, _)| *code);
            trace.end(ended, self.version, self.correlation_id, error);
        }
        let (own, splices) = frame::finish(writer).ok_or(ResponseError::TooLong)?;
        let ours = Buf::from(own);
        if splices.is_empty() {
            return Ok(vec![ours]);
        }
        let mut records = records.into_iter();
        let mut whole = Vec::with_capacity(2 * splices.len() + 1);
        let mut written = 0;
        for splice in splices {
            if written < splice.position {
                whole.push(ours.slice(written..splice.position));
                written = splice.position;
            }
            if let Some((bytes, begin)) = splice.encoded {
                whole.push(Buf::from(bytes).slice(begin..begin + splice.len));
                continue;
            }
            let batches = records.next().expect("each place has its records");
            let bytes: usize = batches.iter().map(|slice| slice.len()).sum();
            assert_eq!(bytes, splice.len, "as many bytes as were announced");
            whole.extend(batches);
        }
        assert!(records.next().is_none(), "all records have a place");
        if written < ours.len() {
            whole.push(ours.slice(written..ours.len()));
        }
        Ok(whole)
    }
}
