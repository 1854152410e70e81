//! What the validation of records needs from a registry.

use std::pin::Pin;

use streambus_proto::validation::RegistryUnavailable;

use crate::{Schema, SchemaError, SchemaId};

/// The schemas of a registry. Data cores call it, so its methods must not lock, parse or block.
pub trait Catalog: Send + Sync + 'static {
    /// A number that changes whenever this node applies a delete. The cores then drop their caches.
    fn deletions(&self) -> u64;

    /// Looks a schema up on another thread. `context` is `.` or `.name`, behind `ID/` for the
    /// registry of a tenant. The look-up first catches up with the other nodes if the schema is
    /// not known, or if `fresh` is set.
    ///
    /// The answer is `None` if there is no such schema, and an error if that cannot be decided now.
    fn find(
        &self,
        context: &str,
        id: SchemaId,
        fresh: bool,
    ) -> Pin<Box<dyn Future<Output = Result<Option<Registered>, RegistryUnavailable>> + Send>>;
}

/// A schema that a [`Catalog`] has found.
#[derive(Debug, Clone)]
pub struct Registered {
    /// The result of [`Schema::parse_stored`].
    pub schema: Result<Schema, SchemaError>,
    /// The subjects that have it as a version that is not deleted, without their context.
    pub subjects: Vec<String>,
}
