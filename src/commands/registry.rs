//! Puts the schema registry on the admin port, and on a port of its own.

use std::net::SocketAddr;

use streambus::node::NodeHandles;
use streambus_api::{Gate, Policy};
use streambus_http::{CurrentTls, OpsError, OpsThread, axum::Router, serve_apart};
use streambus_registry::{ADMIN_PREFIX, Registry};
use streambus_settings::Config;
use streambus_telemetry::os_reason;

/// Each producer and consumer may keep one open. One tenant may have calls on half of them.
const CONNECTIONS_MAX: usize = 2_048;

const POLICY: Policy = Policy {
    error: streambus_registry::error_response,
    any_host_outside_browsers: true,
    is_change: streambus_registry::is_change,
};

/// The routes for the admin port.
pub(super) fn routes(registry: &Registry, gate: &Gate) -> Router {
    Gate::open_to_tenants(
        gate.of_registry()
            .guard(registry.router(ADMIN_PREFIX), POLICY),
    )
}

/// Listens on `registry.address`, if it is set.
pub(super) fn listen(
    settings: &Config,
    node: &NodeHandles,
    registry: &Registry,
    gate: &Gate,
) -> Result<Option<OpsThread>, String> {
    let Some(address) = &settings.registry.address else {
        return Ok(None);
    };
    let address: SocketAddr = address.parse().expect("the settings were checked");
    let guarded = gate
        .at(address)
        .of_registry()
        .guard(registry.router(""), POLICY);
    let router = streambus_debug::traced(Gate::open_to_tenants(guarded));
    let tls = node.admin_tls.clone();
    let tls = tls.map(|tls| Box::new(move || tls.config()) as CurrentTls);
    match serve_apart(
        &node.registry,
        "registry-http",
        address,
        router,
        tls,
        CONNECTIONS_MAX,
    ) {
        Ok(server) => {
            let address = server.admin_address().unwrap_or(address);
            tracing::info!(%address, "the schema registry listens");
            Ok(Some(server))
        }
        Err(OpsError::Bind { source, .. }) => Err(format!(
            "cannot listen on {address} for the schema registry: {}; set registry.address to a free port of this machine, or unset it",
            os_reason(&source)
        )),
        Err(error) => Err(error.to_string()),
    }
}
