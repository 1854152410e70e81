//! `streambus start`: settings, logs, the ops thread, then the node.

use std::fmt::Write;
use std::net::SocketAddr;
use std::sync::Arc;

use argh::{ArgsInfo, FromArgs};
use streambus::config::{CorePlan, LoadedConfig, Origin, SettingView};
use streambus::node;
use streambus::node::{NodeHandles, Ready, Services};
use streambus_api::ReportSources;
use streambus_debug::{DebugService, traced};
use streambus_http::{CurrentTls, Handles, OpsConfig};
use streambus_mirror::MirrorService;
use streambus_proto::in_process::Reporter;
use streambus_settings::Config;
use streambus_settings::node::{Advertise, ConsoleMode, LogFormat};
use streambus_settings::security::AuditOutput;
use streambus_shards::{catch_stop_signals, chosen_backend, keep_memory_local};
use streambus_telemetry::logs;
use streambus_terminal::output::{count, print};
use streambus_terminal::program;

use super::settings::SettingFlags;

/// Cores listed in the banner; a longer list ends in dots.
const PORTS_SHOWN_MAX: usize = 4;

/// Start the broker.
#[derive(FromArgs, ArgsInfo)]
#[argh(subcommand, name = "start")]
pub(crate) struct StartCommand {
    /// the settings file (default: ./streambus.toml if it is there)
    #[argh(option)]
    config: Option<String>,
    /// the directory that holds the data
    #[argh(option)]
    data_dir: Option<String>,
    /// the address to listen on
    #[argh(option)]
    host: Option<String>,
    /// the port to listen on
    #[argh(option)]
    port: Option<String>,
    /// how many cores serve data; 0 for as many as the CPUs, their quota and the memory allow
    #[argh(option)]
    cores: Option<String>,
    /// this node's number
    #[argh(option)]
    node_id: Option<String>,
    /// where metrics and health are served
    #[argh(option)]
    admin_address: Option<String>,
    /// what is logged, for instance info
    #[argh(option)]
    log_level: Option<String>,
    /// how log lines look: auto, text or json
    #[argh(option)]
    log_format: Option<String>,
    /// any setting as SECTION.KEY=VALUE; may be repeated
    #[argh(option)]
    set: Vec<String>,
}

impl StartCommand {
    fn flags(&self) -> Result<SettingFlags, String> {
        SettingFlags::of("--data-dir", "data.dir", self.data_dir.as_deref())
            .with("--host", "listeners.main.host", self.host.as_deref())
            .with("--port", "listeners.main.port", self.port.as_deref())
            .with("--cores", "node.cores", self.cores.as_deref())
            .with("--node-id", "node.id", self.node_id.as_deref())
            .with(
                "--admin-address",
                "admin.address",
                self.admin_address.as_deref(),
            )
            .with("--log-level", "log.level", self.log_level.as_deref())
            .with("--log-format", "log.format", self.log_format.as_deref())
            .with_settings(&self.set)
    }

    /// Runs the broker until it is asked to stop.
    pub(crate) fn run(&self) -> Result<(), String> {
        let loaded = self.flags()?.read(self.config.as_deref())?;
        let config = loaded.config.clone();
        let format = match config.log.format {
            LogFormat::Auto => logs::Format::Auto,
            LogFormat::Text => logs::Format::Text,
            LogFormat::Json => logs::Format::Json,
        };
        let plan = CorePlan::here(&config);
        keep_memory_local(&plan.roles);
        // Before the log's thread, which would otherwise let a signal end the process.
        catch_stop_signals().map_err(|error| format!("signals can't be caught: {error}"))?;
        let log = logs::start(&config.log.level, format).map_err(|error| error.to_string())?;
        loaded.log_warnings();
        let flags = self.flags()?;
        let file = self.config.clone();
        super::reload::on_hangup(&loaded, move || flags.clone().read(file.as_deref()));
        let has_console = config.admin.console != ConsoleMode::Off;
        let ready = Box::new(move |ready| {
            let io = chosen_backend().to_string();
            // Nobody reads standard output: no reason to stop serving.
            let _ = print(&banner(&ready, &plan, &io, &program(), has_console));
        });
        let ran = node::run(
            config,
            &|node| start_services(&loaded, node, log.dropped()),
            ready,
        );
        // Lines still queued come before the last one, which `main` prints.
        drop(log);
        ran.map_err(|error| error.to_string())
    }
}

fn start_debug(loaded: &LoadedConfig, node: &NodeHandles) -> Result<DebugService, String> {
    let shown = loaded.shown().into_iter().map(SettingView::without_secrets);
    let standard_variable = |setting: &str| match loaded.origin(setting) {
        Origin::Variable(name) if name.starts_with("OTEL_") => Some(name),
        _ => None,
    };
    DebugService::start(
        &loaded.config,
        super::config::as_json(shown),
        &standard_variable,
        &node.registry,
        streambus_shards::polls::take_longest_poll,
    )
    .map_err(|error| error.to_string())
}

fn start_reporter(
    settings: &Config,
    node: &NodeHandles,
    debug: &DebugService,
    has_console: bool,
) -> Result<Arc<dyn Reporter>, String> {
    streambus_api::start_reporter(ReportSources {
        metrics: node.registry.clone(),
        keeps_history: has_console,
        slow_requests: debug.slow_requests(),
        audit_file: (settings.audit.output == AuditOutput::File)
            .then(|| streambus_audit::file_path(settings)),
    })
    .map_err(|error| error.to_string())
}

/// Starts the services. They stop in the order of `running`.
fn start_services(
    loaded: &LoadedConfig,
    node: NodeHandles,
    log_lines_dropped: logs::DropCount,
) -> Result<Services, String> {
    let settings = &loaded.config;
    let store = super::tiering::start(settings, &node.registry)?;
    let debug = start_debug(loaded, &node)?;
    let admin_address = node.admin_address;
    let config = OpsConfig { admin_address };
    let gate = streambus_api::Gate::new(settings, node.in_process.clone());
    let schemas = streambus_registry::Registry::start(
        settings,
        node.in_process.clone(),
        streambus_mirror::schema_origin(node.in_process.clone(), "registry"),
        &node.registry,
    )
    .map_err(|error| error.to_string())?;
    let schemas_port = super::registry::listen(settings, &node, &schemas, &gate)?;
    let queries = super::queries::start(settings, &node, &schemas)?;
    let api = streambus_api::router(
        settings,
        &gate,
        node.in_process.clone(),
        node.health.clone(),
        schemas.catalog(),
        queries.sql(),
    );
    let mut api = api.merge(super::registry::routes(&schemas, &gate));
    let has_console = settings.admin.enabled && settings.admin.console != ConsoleMode::Off;
    if has_console {
        api = api.merge(streambus_console::router());
    }
    let reporter = start_reporter(settings, &node, &debug, has_console)?;
    let mirror = MirrorService::start(
        node.in_process.clone(),
        node.mirror_links_changed.clone(),
        node.registry.clone(),
    )
    .map_err(|error| error.to_string())?;
    let handles = Handles {
        registry: node.registry.clone(),
        health: node.health.clone(),
        log_lines_dropped: Some(log_lines_dropped),
        routes: traced(api.merge(gate.guard_for_admins(debug.routes()))),
        tls: node
            .admin_tls
            .map(|tls| Box::new(move || tls.config()) as CurrentTls),
        name_access: gate.name_access(settings).map_err(|it| it.to_string())?,
    };
    let ops = streambus_http::start(&config, handles).map_err(|error| error.to_string())?;
    let client_metrics = streambus_debug::keep_client_metrics(settings, &node.registry);
    super::hold::wait(&node.health);
    let audit = node
        .audit
        .map(|lines| streambus_audit::start(settings, lines, node.in_process, &node.registry));
    Ok(Services {
        admin_address: ops.admin_address(),
        validators: Some(streambus_schemas::validators(schemas.catalog())),
        queries: Some(queries),
        store: store.map(|threads| threads as _),
        reporter: Some(reporter),
        client_metrics: client_metrics.map_err(|error| error.to_string())?,
        running: Box::new((
            mirror,
            ops,
            audit.transpose().map_err(|error| error.to_string())?,
            debug,
            schemas,
            schemas_port,
        )),
    })
}

/// What a node that serves says to whoever started it.
///
/// `io` names its backend. `program` is what it was called by.
fn banner(ready: &Ready, plan: &CorePlan, io: &str, program: &str, has_console: bool) -> String {
    let mut out = format!(
        "StreamBus {} is ready after {} ms: {}, {}, cluster {}\n",
        env!("CARGO_PKG_VERSION"),
        ready.started_in.as_millis(),
        count(ready.cores as u64, "core"),
        count(ready.lanes.into(), "lane"),
        ready.cluster_id,
    );
    let _ = writeln!(out, "  cpus      {}", plan.cpus_in_words());
    let _ = writeln!(out, "  ram       {}", plan.memory_in_words());
    let _ = writeln!(out, "  io        {io}");
    for directory in &ready.data_dirs {
        let note = if ready.new_dirs.contains(directory) {
            " (new: if it should have data, stop the node and mount its disk)"
        } else if ready.failed_dirs.contains(directory) {
            " (failed or not mounted: its replicas are offline)"
        } else {
            ""
        };
        let _ = writeln!(out, "  data      {}{note}", directory.display());
    }
    let _ = writeln!(
        out,
        "  memory    up to {} for records under load, {} of it to cache recent records (storage.memtables_kept_bytes, for each lane)",
        size(ready.memory.lane_bytes),
        size(ready.memtables_kept_bytes),
    );
    let _ = writeln!(
        out,
        "            up to {} for connections, requests and responses; {} in reserve",
        size(ready.memory.client_bytes),
        size(ready.memory.reserve_bytes),
    );
    for listener in &ready.listeners {
        let _ = write!(out, "  kafka     {} ({}", listener.address, listener.name);
        if listener.protocol != "PLAINTEXT" {
            let _ = write!(out, ", {}", listener.protocol);
        }
        if let Some(tenant) = &listener.tenant {
            let _ = write!(out, ", for tenant {tenant}");
        }
        let _ = match listener.advertise {
            Advertise::Core => writeln!(out, ", cores at {})", ports(&listener.core_ports)),
            Advertise::Node => writeln!(out, ", as one broker)"),
        };
    }
    if let Some(address) = ready.admin {
        let scheme = if ready.admin_has_tls { "https" } else { "http" };
        let _ = writeln!(out, "  admin     {scheme}://{address}/health and /metrics");
        if has_console {
            let _ = writeln!(out, "  console   {scheme}://{}/", reachable(address));
        }
    }
    // A tenant's listener serves nobody until that tenant is created.
    if let Some(listener) = ready.listeners.iter().find(|it| it.tenant.is_none()) {
        let profile = if listener.protocol == "PLAINTEXT" {
            ""
        } else {
            " --profile=PROFILE"
        };
        let _ = writeln!(
            out,
            "  try       {program} topic create hello --partitions=6 --bootstrap={}{profile}",
            reachable(listener.address)
        );
    }
    out
}

/// A number of bytes for people.
fn size(bytes: usize) -> String {
    const MIB: usize = 1 << 20;
    const GIB: usize = 1 << 30;
    if bytes < GIB {
        return format!("{} MiB", bytes / MIB);
    }
    format!("{}.{} GiB", bytes / GIB, bytes % GIB * 10 / GIB)
}

/// An address to connect to for one to listen on.
fn reachable(address: SocketAddr) -> SocketAddr {
    let ip = match address {
        SocketAddr::V4(at) if at.ip().is_unspecified() => std::net::Ipv4Addr::LOCALHOST.into(),
        SocketAddr::V6(at) if at.ip().is_unspecified() => std::net::Ipv6Addr::LOCALHOST.into(),
        other => other.ip(),
    };
    SocketAddr::new(ip, address.port())
}

fn ports(ports: &[u16]) -> String {
    let shown: Vec<String> = ports
        .iter()
        .take(PORTS_SHOWN_MAX)
        .map(u16::to_string)
        .collect();
    let rest = if ports.len() > PORTS_SHOWN_MAX {
        ", ..."
    } else {
        ""
    };
    format!("{}{rest}", shown.join(", "))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use streambus::node::ReadyListener;
    use streambus_settings::memory::MemoryBudget;
    use streambus_settings::node::NodeConfig;
    use streambus_shards::Resources;

    use super::*;

    #[test]
    fn the_banner_says_what_to_try_next() {
        // Proves: version, cores, directory, endpoints, time and next command are there (golden).
        let ready = Ready {
            cluster_id: "c1".to_owned(),
            cores: 5,
            lanes: 5,
            memory: MemoryBudget {
                reserve_bytes: 1 << 30,
                lane_bytes: 7 << 29,
                tier_bytes: 0,
                client_bytes: 5 << 29,
            },
            memtables_kept_bytes: 100 << 20,
            data_dirs: vec!["./streambus-data".into()],
            new_dirs: Vec::new(),
            failed_dirs: Vec::new(),
            listeners: vec![
                ReadyListener {
                    name: "main".to_owned(),
                    address: ([0, 0, 0, 0], 9092).into(),
                    protocol: "PLAINTEXT",
                    tenant: None,
                    advertise: Advertise::Core,
                    core_ports: (10092..10097).collect(),
                },
                ReadyListener {
                    name: "one".to_owned(),
                    address: ([127, 0, 0, 1], 9093).into(),
                    protocol: "PLAINTEXT",
                    tenant: Some("a".to_owned()),
                    advertise: Advertise::Node,
                    core_ports: Vec::new(),
                },
            ],
            admin: Some(([127, 0, 0, 1], 9644).into()),
            admin_has_tls: false,
            started_in: Duration::from_millis(12),
        };
        let wanted = format!(
            "StreamBus {} is ready after 12 ms: 5 cores, 5 lanes, cluster c1\n  \
             cpus      64 CPUs with a quota of 5; 5 cores, not pinned\n  \
             ram       8192 MiB, the limit of the control group\n  \
             io        epoll\n  \
             data      ./streambus-data\n  \
             memory    up to 3.5 GiB for records under load, 100 MiB of it to cache recent records (storage.memtables_kept_bytes, for each lane)\n            \
             up to 2.5 GiB for connections, requests and responses; 1.0 GiB in reserve\n  \
             kafka     0.0.0.0:9092 (main, cores at 10092, 10093, 10094, 10095, ...)\n  \
             kafka     127.0.0.1:9093 (one, for tenant a, as one broker)\n  \
             admin     http://127.0.0.1:9644/health and /metrics\n  \
             console   http://127.0.0.1:9644/\n  \
             try       ./streambus topic create hello --partitions=6 --bootstrap=127.0.0.1:9092\n",
            env!("CARGO_PKG_VERSION")
        );
        let container = Resources {
            quota_millicpus: Some(5_000),
            memory_bytes: 8 << 30,
            memory_is_limited: true,
        };
        let plan = CorePlan::new(&NodeConfig::default(), 64, container);
        assert_eq!(banner(&ready, &plan, "epoll", "./streambus", true), wanted);
        let alone = Ready {
            cores: 1,
            lanes: 1,
            ..ready
        };
        assert!(
            banner(&alone, &plan, "epoll", "./streambus", false)
                .contains(": 1 core, 1 lane, cluster")
        );
    }
}
