//! A request as its handler sees it, and the resolver.
//!
//! A handler has only its [`Call`]. The core behind it is private to this module, and with it the
//! image, the shard and the coordinators. Each method here that takes or returns the name of a
//! topic, a group or a transactional id first asks [`Call::authorize`]. So a handler cannot forget
//! the check. Keep it so: never return the core, the shard or the image from here.
//!
//! `Call` itself has what many APIs need. What serves one feature is a **part**, such as
//! [`Call::tokens`]. A function takes only the part that it uses.
//!
//! | A handler needs | Look in | Part |
//! |---|---|---|
//! | a topic, or a list of topics | `topics.rs` | |
//! | a topic that may be a view | `views.rs` | |
//! | to append to a partition of such a topic | `writes.rs` | [`Writes`] |
//! | to fetch from such a partition | `fetches.rs` | `Fetches` |
//! | its offsets, keys and producers | `partitions.rs` | |
//! | a group | `groups.rs`, and `group_topics.rs` for the topics that it names | |
//! | the session of a share group's member, and its records | `shares.rs` | `Shares` |
//! | a transactional id | `transactions.rs` | [`Transactions`] |
//! | the coordinator of either | `coordinators.rs` | |
//! | the name that a tenant knows | `names.rs` | |
//! | all tenants | `tenants.rs` | [`Tenants`] |
//! | to change the metadata | `commands.rs`, and `view_commands.rs` for views | |
//! | nodes and their settings | `cluster.rs` | [`ClusterFacts`] |
//! | a decision on a right, or the ACLs | `rights.rs`, `acls.rs` | |
//! | a login, or the users | `logins.rs`, and `proofs.rs` for the callers of services | |
//! | a delegation token | `delegation.rs` | [`Tokens`] |
//! | to log a change that is no command | `audit.rs`, and `group_changes.rs` for groups | |
//! | to pay for a request, or the quotas | `quotas.rs` | [`Payments`] |
//! | a link, or the state of a mirrored topic | `mirrors.rs` | [`Mirrors`] |
//! | a cut that no transaction crosses | `cuts.rs` | [`Cuts`] |
//! | the metrics of clients | `client_metrics.rs` | [`ClientMetrics`] |
//! | to name a topic in a span | `spans.rs` | |
//! | to decide or log for the user of a service | `behalf.rs` | |
//! | the limits, counts and metrics of its core | `this_core.rs` | |

mod acls;
mod audit;
mod behalf;
mod client_metrics;
mod cluster;
mod commands;
pub mod coordinators;
mod credentials;
mod cuts;
mod delegation;
mod fetches;
mod group_changes;
mod group_topics;
mod groups;
mod logins;
mod mirrors;
mod names;
mod partitions;
mod proofs;
mod queries;
mod quotas;
mod racks;
mod rights;
mod shares;
mod spans;
mod tenant_groups;
mod tenants;
mod this_core;
pub mod topics;
mod transactions;
mod view_commands;
pub mod views;
mod writes;

use std::rc::Rc;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::{Message, Request};
use streambus_proto::wire::{DecodeError, Reader};
use streambus_shards::Buf;

use super::access::OnViews;
use super::broker::Broker;
use super::close_reason::CloseReason;
use super::conn::Conn;
use super::request_memory::{RequestMemory, Steps};

pub use client_metrics::ClientMetrics;
pub use cluster::ClusterFacts;
pub use cuts::Cuts;
pub use delegation::Tokens;
pub(crate) use fetches::Fetches;
pub use logins::SaslReply;
pub use mirrors::Mirrors;
pub use quotas::{Payments, TenantFull};
pub use tenants::Tenants;
pub use transactions::Transactions;
pub use writes::Writes;

/// The context of a request. Handlers that need no more of the core than a `Host` are generic over
/// it, so that their tests can use a simple host.
#[derive(Debug)]
pub struct Call<H = Broker> {
    /// The core that serves it.
    broker: Rc<H>,
    /// The connection that it came from.
    pub conn: Rc<Conn>,
    /// The version of the request and of its answer.
    pub version: i16,
    /// How much memory it may use.
    pub memory: RequestMemory,
    /// Whether a right on the cluster covers all that it names.
    is_cleared: bool,
    /// What its API does with a view.
    on_views: OnViews,
}

impl<H> Clone for Call<H> {
    fn clone(&self) -> Call<H> {
        let broker = Rc::clone(&self.broker);
        let conn = Rc::clone(&self.conn);
        Call {
            broker,
            conn,
            ..*self
        }
    }
}

impl<H> Call<H> {
    /// The context of a request that `conn` sent to the core `broker`.
    pub(crate) fn new(
        broker: Rc<H>,
        conn: Rc<Conn>,
        version: i16,
        memory: RequestMemory,
    ) -> Call<H> {
        Call {
            broker,
            conn,
            version,
            memory,
            is_cleared: false,
            on_views: OnViews::Refuses,
        }
    }

    /// Lets the request use views as its API's row says. Without this, it is given none.
    pub(crate) fn with_views(self, on_views: OnViews) -> Call<H> {
        Call { on_views, ..self }
    }

    /// A response that refuses the whole request: the response and each of its entries carry the
    /// code.
    ///
    /// # Errors
    /// If the response cannot be encoded.
    pub async fn refuse<'a, R: Request<'a>>(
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

/// A message that is not decoded yet.
pub struct Body {
    pub(crate) frame: Buf,
    /// Where the message begins in the frame, after the header.
    pub(crate) start: usize,
}

impl Body {
    /// Decodes the message and counts its entries, which are bounded. Extra bytes after the message
    /// are ignored, as in Kafka: librdkafka's request for the metadata of all topics has three of
    /// them.
    ///
    /// # Errors
    /// If the message is malformed, or has too many entries.
    pub fn read<'a, M: Message<'a>, H>(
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
