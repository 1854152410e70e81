//! A request as its handler sees it.

pub(crate) mod topics;

use std::rc::Rc;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::{Message, Request};
use streambus_proto::wire::{DecodeError, Reader};
use streambus_shards::Buf;

use crate::kafka::broker::Broker;
use crate::kafka::close_reason::CloseReason;
use crate::kafka::conn::Conn;
use crate::kafka::host::Host;
use crate::kafka::listener::ClusterView;
use crate::kafka::request_memory::{RequestMemory, Steps};

/// The context of a request. Handlers that need no more of the core than
/// [`Host`](crate::kafka::host::Host) are generic over it, so that their tests can use a simple host.
#[derive(Debug, Clone)]
pub(crate) struct Call<H = Broker> {
    /// The core that serves it.
    pub(crate) broker: Rc<H>,
    /// The connection that it came from.
    pub(crate) conn: Rc<Conn>,
    /// The version of the request and of its answer.
    pub(crate) version: i16,
    /// How much memory it may use.
    pub(crate) memory: RequestMemory,
}

impl<H> Call<H> {
    /// A response that refuses the whole request: the response and each of its entries carry the
    /// code.
    pub(crate) async fn refuse<'a, R: Request<'a>>(
        &self,
        request: &R,
        code: ErrorCode,
        message: impl Into<Option<&'a str>>,
    ) -> Result<R::Response, CloseReason> {
        let mut steps = Steps::default();
        let pause = async || steps.next().await;
        let refused = request.refused(self.version, code, message.into(), pause);
        Ok(refused.await?)
    }
}

impl<H: Host> Call<H> {
    /// Reads the brokers as the client's listener advertises them.
    pub(crate) fn routing<T>(&self, look: impl FnOnce(&ClusterView<'_>) -> T) -> T {
        let view = &self.conn.view;
        self.broker.image(|image| look(&view.of(image)))
    }
}

/// A message that is not decoded yet.
pub(crate) struct Body {
    pub(crate) frame: Buf,
    /// Where the message begins in the frame, after the header.
    pub(crate) start: usize,
}

impl Body {
    /// Decodes the message and counts its entries, which are bounded. Extra bytes after the message
    /// are ignored, as in Kafka: librdkafka's request for the metadata of all topics has three of
    /// them.
    pub(crate) fn read<'a, M: Message<'a>, H>(
        &'a self,
        call: &Call<H>,
    ) -> Result<(M, usize), CloseReason> {
        let mut reader = Reader::new(self.frame.get(self.start..).unwrap_or_default());
        let entries_max = call.memory.entries_max;
        reader.set_entries_left(entries_max);
        reader.set_strings_left(call.memory.strings_max());
        let message = M::read(&mut reader, call.version).map_err(|error| match error {
            DecodeError::TooManyEntries { .. } | DecodeError::TooManyStrings => {
                call.memory.too_large().into()
            }
            error => CloseReason::from(error),
        })?;
        Ok((message, entries_max - reader.entries_left()))
    }
}
