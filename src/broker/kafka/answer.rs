//! What a request gives its connection: a response now, later or never.

use std::pin::Pin;

use super::close_reason::CloseReason;
use super::response::Slices;

/// A response that is not ready yet.
pub(crate) type ResponseFuture = Pin<Box<dyn Future<Output = Result<Slices, CloseReason>>>>;

/// The result of a request. Responses are sent in the order of their requests.
pub enum Answer {
    /// No response, and nothing left to do.
    Nothing,
    /// No response, but work that must finish even if the client disconnects. An error closes the
    /// connection.
    Quiet(Pin<Box<dyn Future<Output = Result<(), CloseReason>>>>),
    /// The response is ready.
    Now(Slices),
    /// The response will be ready later.
    Later(ResponseFuture),
    /// The same for a fetch. One commit may complete many, so their responses are sent together.
    Fetched(ResponseFuture),
    /// The response waits for other members of a group, which may take minutes.
    AfterMembers(ResponseFuture),
}
