//! What a core knows about each API. The crate of the handlers has the table with all rows.

use streambus_proto::api::ApiKey;
use streambus_proto::messages::ApiVersionsResponse;

use crate::access::{Needs, OnViews};
use crate::answer::ResponseFuture;
use crate::call::{Body, Call, ClusterFacts};
use crate::quotas::Pays;
use crate::request_memory::{RequestMemory, RequestTooLarge};
use crate::response::ReplyTo;

/// The APIs that a core serves.
pub struct ApiTable {
    /// One for each API.
    pub rows: &'static [Row],
    /// The response to a version of `ApiVersions` that is not served (KIP-511).
    pub unsupported_version: fn(ClusterFacts<'_>) -> ApiVersionsResponse<'static>,
}

/// An API that is served.
#[derive(Debug, Clone, Copy)]
pub struct Row {
    /// Its key.
    pub api: ApiKey,
    /// The first version that `ApiVersions` announces.
    pub first: i16,
    /// The last one.
    pub last: i16,
    /// The most memory that one entry of a request costs, from the request's structs to the encoded
    /// response, but without the request itself. `tests/cluster/entries.rs` measures it.
    pub entry_bytes: usize,
    /// What a client needs for it.
    pub needs: Needs,
    /// What it does with a view.
    pub on_views: OnViews,
    /// What it pays to quotas.
    pub pays: Pays,
    /// When and how it is handled.
    pub handler: Handler,
}

/// When a request is handled. The variants for records hold no function, because `dispatch` calls
/// those of `api` directly.
#[derive(Debug, Clone, Copy)]
pub enum Handler {
    /// Appends the batches before the next request is read, so that they keep their order.
    Produce,
    /// Copies the request out of its frame first, so that a waiting fetch does not hold the frame.
    Fetch,
    /// Copies a request of a share session out of its frame, as for a fetch.
    Share,
    /// Responds before the next request is read, because the request changes what the connection
    /// knows.
    AtOnce(Respond),
    /// Reads and handles the request when its turn to respond comes.
    InTurn(Respond),
}

/// Decodes a request, handles it and encodes the response.
pub type Respond = fn(Call, Body, ReplyTo) -> ResponseFuture;

/// Cost of an entry that becomes a place in a list, while the response is written as results
/// arrive.
pub const PLACE: usize = 128;
/// Cost of a place, a batch or a name on its way to the log, and the encoded result.
pub const BATCH: usize = 320;
/// Cost of a partition in a session, its read, the result, and the encoded result.
pub const READ: usize = 640;
/// Cost of a name, and an encoded result with a message or settings.
pub const NAMED: usize = 768;
/// Cost of an entry with structs for names, commands, results and messages. The high value also
/// limits the number of entries, so that reading or writing all of them takes one short step.
pub const STRUCTS: usize = 1_536;
/// Cost of a member that leaves, or of a partition that a share group resets. It allows about
/// 10,000, because a group handles all in one step.
pub const MEMBER: usize = 3 * STRUCTS;

impl ApiTable {
    /// The row of an API key from a request, if the API is served.
    pub fn row(&self, api_key: i16) -> Option<&'static Row> {
        self.rows.iter().find(|row| row.api as i16 == api_key)
    }
}

impl Row {
    /// The memory limit for a request of this API with `body_bytes` bytes.
    ///
    /// # Errors
    /// [`RequestTooLarge`] if its text alone would take too much.
    pub fn memory(
        &self,
        body_bytes: usize,
        bytes_max: usize,
    ) -> Result<RequestMemory, RequestTooLarge> {
        RequestMemory::new(self.api, self.entry_bytes, body_bytes, bytes_max)
    }

    /// Whether this version is served. Produce is announced from version 0, but served only from
    /// the first version with a message table.
    pub fn has(&self, version: i16) -> bool {
        (self.first.max(self.api.info().first)..=self.last).contains(&version)
    }
}
