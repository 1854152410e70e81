//! The `ops` thread: serves the admin HTTP, watches the cores, and maintains the exporter.

use std::{
    io,
    net::{SocketAddr, TcpListener},
    sync::Arc,
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use axum::Router;
use streambus_telemetry::{
    Health, Registry,
    health::{Change, Watch},
    logs::DropCount,
};
use tokio::{runtime::Runtime, sync::oneshot};

use crate::{
    OpsError, Peer,
    admission::{Admission, CONNECTIONS_MAX, CurrentTls},
    http::{self, Admin},
};

/// How often the cores' signs of life are checked.
const WATCH_EVERY: Duration = Duration::from_millis(500);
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
}

/// The running thread.
pub struct OpsThread {
    admin_address: Option<SocketAddr>,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl OpsThread {
    /// The address of the admin HTTP server, with the port that the system chose.
    pub fn admin_address(&self) -> Option<SocketAddr> {
        self.admin_address
    }

    /// Stops the thread. Requests in progress get two seconds.
    pub fn stop(mut self) {
        self.stop_and_join();
    }

    fn stop_and_join(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("the ops thread had panicked");
        }
    }
}

impl Drop for OpsThread {
    fn drop(&mut self) {
        self.stop_and_join();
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
    });
    let router = http::router(Arc::clone(&admin), handles.routes);
    let port = config
        .admin_address
        .map(|address| (address, CONNECTIONS_MAX));
    spawn("ops", port, router, handles.tls, Some(admin))
}

/// Serves a router on a port and a thread of its own, with the timeouts of the admin port.
///
/// # Errors
/// As for [`start`].
pub fn serve_apart(
    name: &'static str,
    address: SocketAddr,
    router: Router,
    tls: Option<CurrentTls>,
    connections_max: usize,
) -> Result<OpsThread, OpsError> {
    spawn(name, Some((address, connections_max)), router, tls, None)
}

/// `port` is the address, and the most connections. With `admin`, it also watches the cores.
fn spawn(
    name: &'static str,
    port: Option<(SocketAddr, usize)>,
    router: Router,
    tls: Option<CurrentTls>,
    admin: Option<Arc<Admin>>,
) -> Result<OpsThread, OpsError> {
    let (address, connections_max) = port.unzip();
    let listener = address.map(bind).transpose()?;
    let admin_address = listener.as_ref().map(|(_, address)| *address);
    let thread_error = |source| OpsError::Thread { name, source };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .thread_name(format!("{name}-work"))
        .enable_io()
        .enable_time()
        .build()
        .map_err(thread_error)?;
    let (stop, stopped) = oneshot::channel();
    let thread = thread::Builder::new()
        .name(name.to_owned())
        .spawn(move || {
            run(
                &runtime,
                listener
                    .zip(connections_max)
                    .map(|((listener, _), max)| (listener, tls, max)),
                admin,
                router,
                stopped,
            );
            // Blocking work may wait for a core that has ended.
            runtime.shutdown_background();
        })
        .map_err(thread_error)?;
    Ok(OpsThread {
        admin_address,
        stop: Some(stop),
        thread: Some(thread),
    })
}

/// Binds before the thread starts, so that the caller gets the error.
fn bind(address: SocketAddr) -> Result<(TcpListener, SocketAddr), OpsError> {
    let bound = || -> io::Result<_> {
        let listener = TcpListener::bind(address)?;
        listener.set_nonblocking(true)?;
        let local = listener.local_addr()?;
        Ok((listener, local))
    };
    bound().map_err(|source| OpsError::Bind { address, source })
}

fn run(
    runtime: &Runtime,
    listener: Option<(TcpListener, Option<CurrentTls>, usize)>,
    admin: Option<Arc<Admin>>,
    router: Router,
    stopped: oneshot::Receiver<()>,
) {
    if let Some(admin) = &admin {
        streambus_runtime::Service::new("http", &admin.registry).adopt_thread();
    }
    runtime.block_on(async {
        let watching = admin.map(|admin| tokio::spawn(watch(admin)));
        let (stop_http, http_stopped) = oneshot::channel();
        let serving = tokio::spawn(serve(listener, router, http_stopped));
        // An error means that the sender was dropped, which also means stop.
        let _ = stopped.await;
        if let Some(watching) = watching {
            watching.abort();
        }
        let _ = stop_http.send(());
        if tokio::time::timeout(STOP_TIMEOUT, serving).await.is_err() {
            tracing::warn!("admin requests in progress were cut off");
        }
    });
}

async fn serve(
    listener: Option<(TcpListener, Option<CurrentTls>, usize)>,
    router: Router,
    stopped: oneshot::Receiver<()>,
) {
    let Some((listener, tls, connections_max)) = listener else {
        return;
    };
    let listener = match tokio::net::TcpListener::from_std(listener) {
        Ok(listener) => Admission::new(listener, tls, connections_max),
        Err(error) => {
            tracing::error!(%error, "admin HTTP does not listen");
            return;
        }
    };
    let stopped = async {
        let _ = stopped.await;
    };
    let router = router.layer(axum::middleware::map_response(crate::peer::make_room));
    let service = router.into_make_service_with_connect_info::<Peer>();
    let served = axum::serve(listener, service)
        .with_graceful_shutdown(stopped)
        .await;
    if let Err(error) = served {
        tracing::error!(%error, "admin HTTP ended");
    }
}

/// Watches the cores forever.
async fn watch(admin: Arc<Admin>) {
    let start = Instant::now();
    let mut watch = Watch::new(&admin.health, start.elapsed());
    let cores = 0..admin.health.cores();
    let stalls: Vec<_> = cores.map(|core| admin.registry.core_stalls(core)).collect();
    loop {
        tokio::time::sleep(WATCH_EVERY).await;
        for change in watch.look(&admin.health, start.elapsed()) {
            match change {
                Change::Stalled(core) => {
                    stalls[core].increment(1);
                    tracing::error!(core, "a core does not respond");
                }
                Change::Recovered(core) => tracing::warn!(core, "a core responds again"),
            }
        }
    }
}

#[cfg(test)]
mod tests;
