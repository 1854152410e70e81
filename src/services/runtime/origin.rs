//! What the registry and queries must know of a topic `_schemas` that came from another cluster.
//! Only the mirror service knows it, and no service uses another.

use std::pin::Pin;

use streambus_client::error::ClientError;
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::Offset;

/// An answer of a [`SchemaOrigin`].
pub type OriginAnswer<'a, T> = Pin<Box<dyn Future<Output = Result<T, ClientError>> + Send + 'a>>;

/// Answers with the rights of a service. The topic of a tenant is named `ID/NAME`.
pub trait SchemaOrigin: Send + Sync {
    /// Whether the registry in this topic must skip ids before its next change. It must if a
    /// switch or a restore came after its last record: the other cluster may have given more.
    fn must_skip_ids<'a>(&'a self, topic: &'a str, last: Option<Offset>) -> OriginAnswer<'a, bool>;

    /// Why the schema of this record may still arrive, and what to do. `None` if it will not.
    fn delay<'a>(
        &'a self,
        partition: &'a TopicPartition,
        offset: Offset,
    ) -> OriginAnswer<'a, Option<String>>;
}
