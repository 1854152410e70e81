//! What the registry and queries must know of schemas and records that came from another cluster.
//! Only the mirror service knows it, and no service uses another.

use std::collections::BTreeSet;
use std::pin::Pin;

use streambus_client::error::ClientError;
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::Offset;

/// An answer of a [`SchemaOrigin`].
pub type OriginAnswer<'a, T> = Pin<Box<dyn Future<Output = Result<T, ClientError>> + Send + 'a>>;

/// The copies in one tenant. Their records may name ids that its registry does not know.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ForeignCopies {
    /// Where the registry's own topic left its source. The largest offset while it is a mirror.
    pub fork: Option<Offset>,
    /// The other clusters that topics came from, each with whether those are still mirrors.
    pub sources: BTreeSet<(String, bool)>,
}

/// Answers with the rights of a service. The topic of a tenant is named `ID/NAME`.
pub trait SchemaOrigin: Send + Sync {
    /// What has come from other clusters to the registry in this topic. Nothing before cluster
    /// version 3, in which a registry cannot record it.
    fn copies<'a>(&'a self, topic: &'a str) -> OriginAnswer<'a, ForeignCopies>;

    /// Why the schema of this record may still arrive, and what to do. `None` if it will not.
    fn delay<'a>(
        &'a self,
        partition: &'a TopicPartition,
        offset: Offset,
    ) -> OriginAnswer<'a, Option<String>>;
}
