//! The threads that serve HTTP, and the one that watches the cores.

use std::{
    io,
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use axum::Router;
use streambus_runtime::{Executor, Service, ServiceThread, StopSignal, Stopper, stop_pair};
use streambus_telemetry::{
    Health, Registry,
    health::{Change, Watch},
    logs::DropCount,
};
use tokio::net::{TcpListener, TcpSocket};

use crate::{
    OpsError,
    admission::{Admission, within_open_files},
    http::{self, Admin, NameAccess},
    server::{CurrentTls, Server},
};

/// The most connections of the admin port.
const CONNECTIONS_MAX: usize = 512;
/// The connections that the kernel holds until they are accepted.
const BACKLOG: u32 = 1_024;
/// The mounted routes keep their work far below this, so a scrape always finds a thread.
const WORKERS_MAX: usize = 512;
/// How often the cores' signs of life are checked.
const WATCH_EVERY: Duration = Duration::from_secs(1);
/// How long a stop waits for admin requests in progress.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// The address of the admin HTTP server.
#[derive(Clone, Debug)]
pub struct OpsConfig {
    /// `None` for no server. Port 0 lets the system choose.
    pub admin_address: Option<SocketAddr>,
}

/// What the ops thread reads.
pub struct Handles {
    /// The node's metrics.
    pub registry: Registry,
    /// The node's health.
    pub health: Arc<Health>,
    /// The number of dropped log lines, if there is a log.
    pub log_lines_dropped: Option<DropCount>,
    /// Routes of other crates, without a fallback. Their handlers share the ops thread with health
    /// and metrics, so they must not block.
    pub routes: Router,
    /// With it, the server speaks only HTTPS.
    pub tls: Option<CurrentTls>,
    /// Without it, each scrape gets all series.
    pub name_access: Option<NameAccess>,
}

/// The running thread.
pub struct OpsThread {
    admin_address: Option<SocketAddr>,
    stopper: Option<Stopper>,
    /// Set once the port and all its connections are closed.
    closed: StopSignal,
    _executor: Executor,
    watching: Option<ServiceThread>,
}

impl OpsThread {
    /// The address of the admin HTTP server, with the port that the system chose.
    pub fn admin_address(&self) -> Option<SocketAddr> {
        self.admin_address
    }

    /// Stops the thread. Requests in progress get two seconds.
    pub fn stop(self) {
        drop(self);
    }
}

impl Drop for OpsThread {
    fn drop(&mut self) {
        drop(self.stopper.take());
        if self.closed.sleep(STOP_TIMEOUT) {
            tracing::warn!("admin requests in progress were cut off");
        }
    }
}

/// Listens on the admin address and starts the thread.
///
/// # Errors
/// [`OpsError::Bind`] if the address is not available, [`OpsError::Thread`] if the system refuses
/// the thread. In both cases nothing keeps running.
///
/// # Panics
/// If a mounted route has the path and method of one of the server's own.
pub fn start(config: &OpsConfig, handles: Handles) -> Result<OpsThread, OpsError> {
    let admin = Arc::new(Admin {
        registry: handles.registry,
        health: handles.health,
        log_lines_dropped: handles.log_lines_dropped,
        name_access: handles.name_access,
        scrapes: Default::default(),
    });
    let router = http::router(Arc::clone(&admin), handles.routes);
    let port = config
        .admin_address
        .map(|address| (address, CONNECTIONS_MAX));
    let service = Service::new("http", &admin.registry);
    let mut ops = spawn(&service, "ops", port, router, handles.tls)?;
    // Not on the new thread, which may run only after the first scrape.
    let cores = 0..admin.health.cores();
    let stalls: Vec<_> = cores.map(|core| admin.registry.core_stalls(core)).collect();
    ops.watching = Some(service.supervise("watch", move |stop| {
        watch(&admin, stop, |core| stalls[core].increment(1));
        Ok(())
    })?);
    Ok(ops)
}

/// Serves a router on a port and a thread of its own, with the timeouts of the admin port.
///
/// # Errors
/// As for [`start`].
pub fn serve_apart(
    metrics: &Registry,
    name: &'static str,
    address: SocketAddr,
    router: Router,
    tls: Option<CurrentTls>,
    connections_max: usize,
) -> Result<OpsThread, OpsError> {
    let port = Some((address, connections_max));
    spawn(&Service::new("http", metrics), name, port, router, tls)
}

/// `port` is the address, and the most connections.
fn spawn(
    service: &Service,
    name: &'static str,
    port: Option<(SocketAddr, usize)>,
    router: Router,
    tls: Option<CurrentTls>,
) -> Result<OpsThread, OpsError> {
    let executor = service
        .executor(name, WORKERS_MAX)?
        .awaited_for(STOP_TIMEOUT);
    let (stopper, stop) = stop_pair();
    let (serving, closed) = stop_pair();
    let mut admin_address = None;
    if let Some((address, connections_max)) = port {
        let _entered = executor.handle().enter();
        let (bound, listener) =
            bind(address).map_err(|source| OpsError::Bind { address, source })?;
        admin_address = Some(bound);
        let server = Arc::new(Server {
            router: router.with_state(()),
            tls,
            admission: Admission::new(within_open_files(connections_max)),
            stop,
            _serving: serving,
        });
        let service = service.clone();
        tokio::spawn(async move {
            let accepting = service.keep_running(|| server.accept(&listener));
            server.stop.unless_set(accepting).await;
        });
    }
    Ok(OpsThread {
        admin_address,
        stopper: Some(stopper),
        closed,
        _executor: executor,
        watching: None,
    })
}

/// Waits a few seconds for the address, as the other listeners do. The kernel frees the memory of a
/// killed process before it closes its sockets.
fn bind(address: SocketAddr) -> io::Result<(SocketAddr, TcpListener)> {
    let is_in_use = |error: &io::Error| error.kind() == io::ErrorKind::AddrInUse;
    for _ in 0..150 {
        match bind_once(address) {
            Err(error) if is_in_use(&error) => std::thread::sleep(Duration::from_millis(20)),
            outcome => return outcome,
        }
    }
    bind_once(address)
}

fn bind_once(address: SocketAddr) -> io::Result<(SocketAddr, TcpListener)> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok((socket.local_addr()?, socket.listen(BACKLOG)?))
}

/// Watches the cores. On a thread of its own, this takes half the wake-ups of tokio's timer.
fn watch(admin: &Admin, stop: &StopSignal, count_stall: impl Fn(usize)) {
    let start = Instant::now();
    let mut watch = Watch::new(&admin.health, start.elapsed());
    while stop.sleep(WATCH_EVERY) {
        for change in watch.look(&admin.health, start.elapsed()) {
            match change {
                Change::Stalled(core) => {
                    count_stall(core);
                    tracing::error!(core, "a core does not respond");
                }
                Change::Recovered(core) => tracing::warn!(core, "a core responds again"),
            }
        }
    }
}

#[cfg(test)]
mod tests;
