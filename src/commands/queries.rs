//! Starts the service of SQL queries.

use std::sync::Arc;

use streambus::node::NodeHandles;
use streambus_proto::queries::QueryService;
use streambus_registry::Registry;
use streambus_settings::Config;
use streambus_streams::{Queries, RegistryGet};

/// The service reads schemas from this node's registry, with its callers' rights.
pub(super) fn start(
    settings: &Config,
    node: &NodeHandles,
    schemas: &Registry,
) -> Result<Arc<dyn QueryService>, String> {
    let schemas = schemas.clone();
    let get: RegistryGet = Arc::new(move |caller, path| {
        let schemas = schemas.clone();
        Box::pin(async move { schemas.get(caller, &path).await })
    });
    let queries = Queries::start(
        settings,
        node.in_process.clone(),
        get,
        node.registry.clone(),
    )?;
    Ok(Arc::new(queries))
}
