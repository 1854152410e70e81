//! Starts the service of SQL queries, and is its child process.

use std::sync::Arc;

use streambus::config::CorePlan;
use streambus::node::NodeHandles;
use streambus_registry::Registry;
use streambus_settings::Config;
use streambus_shards::catch_stop_signals;
use streambus_streams::{Queries, RegistryGet};

/// The service reads schemas from this node's registry, with its callers' rights.
pub(super) fn start(
    settings: &Config,
    node: &NodeHandles,
    schemas: &Registry,
) -> Result<Arc<Queries>, String> {
    let schemas = schemas.clone();
    let get: RegistryGet = Arc::new(move |caller, path| {
        let schemas = schemas.clone();
        Box::pin(async move { schemas.get(caller, &path).await })
    });
    let plan = CorePlan::here(settings);
    let lanes = u16::try_from(
        plan.cores
            .max(settings.data.lanes)
            .max(settings.data.dirs.0.len()),
    )
    .unwrap_or(u16::MAX);
    let queries = Queries::start(
        settings,
        (lanes, plan.resources.memory_bytes),
        node.in_process.clone(),
        get,
        streambus_mirror::schema_origin(node.in_process.clone(), "queries"),
        node.registry.clone(),
    )
    .map_err(|error| error.to_string())?;
    Ok(Arc::new(queries))
}

/// Runs the SQL of the node that has started this process.
pub(crate) fn be_sql_process(argument: &str) -> Result<(), String> {
    // Ctrl-C and systemd signal both processes. This one ends when the node does.
    catch_stop_signals().map_err(|error| format!("signals can't be caught: {error}"))?;
    streambus_streams::run_sql_process(argument)
        .map_err(|error| format!("the SQL process, which only a node starts, can't run: {error}"))
}
