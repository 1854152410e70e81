//! Opens and accepts connections between nodes, with all timeouts and one circuit breaker for each
//! address.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::mem::discriminant;
use std::ops::Deref;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use streambus_metadata::Versions;
use streambus_rules::breaker::{Breaker, BreakerSettings};
use streambus_security::NodeProof;
use streambus_settings::cluster::ClusterConfig;
use streambus_shards::{
    Buf, DetachedStream, Instant, Listener, Stream, now, sleep, spawn, timeout,
};
use streambus_telemetry::BreakerMetrics;

use super::encryption;
use super::handshake::{self, CalledCore, Greeting};
use super::outages::Outages;
use super::socket_budget::{CONTROL_SOCKETS, SocketBudget, SocketPermit};

/// How long to wait if the process has no file descriptor left for a connection.
const OUT_OF_DESCRIPTORS_PAUSE: Duration = Duration::from_millis(100);
/// The most connections from other nodes at a time. A cluster has far fewer nodes.
const CONNECTIONS_MAX: usize = 4_096;
/// An address that was not called for this long loses its breaker.
const FORGOTTEN_AFTER: Duration = Duration::from_mins(1);

/// The kind of the first frame on a connection that carries the requests of a service to a core.
pub const SERVICE: u8 = 251;

/// The timeouts of calls to other nodes. [`ClusterConfig`] describes them.
#[derive(Debug, Clone, Copy)]
pub struct Timeouts {
    /// For opening a connection.
    pub connect: Duration,
    /// For the next bytes on a connection.
    pub silence: Duration,
    /// For the answer of a core.
    pub request: Duration,
    /// For the answer of the controller.
    pub command: Duration,
    breaker: BreakerSettings,
}

impl Timeouts {
    fn of(config: &ClusterConfig) -> Timeouts {
        let time = |ms: i32| Duration::from_millis(ms.unsigned_abs().into());
        Timeouts {
            connect: time(config.connect_timeout_ms),
            silence: time(config.silence_timeout_ms),
            request: time(config.request_timeout_ms),
            command: time(config.command_timeout_ms),
            breaker: BreakerSettings {
                failures: config.breaker_failures.unsigned_abs(),
                successes: config.breaker_successes.unsigned_abs(),
                open: time(config.breaker_open_ms),
                // The connection, and then the handshake.
                call: 2 * time(config.connect_timeout_ms),
            },
        }
    }
}

/// One thread's way to the other nodes.
#[derive(Debug)]
pub struct Network {
    versions: Versions,
    timeouts: Cell<Timeouts>,
    failures: RefCell<BTreeMap<String, Failure>>,
    /// The newest version that the node at each address knew when it was last called, and when.
    greetings: RefCell<BTreeMap<String, (u8, Instant)>>,
    outages: RefCell<Outages>,
    tls: Option<Arc<NodeProof>>,
    to_cores: OnceCell<WayToCores>,
    to_services: OnceCell<WayToServices>,
    /// Each connection from [`Network::adopt`] has a reference.
    adopted: Rc<()>,
    sockets: OnceCell<Arc<SocketBudget>>,
    metrics: BreakerMetrics,
}

/// See [`Network::pass_to_cores`].
struct WayToCores(Box<dyn Fn(CoreConnection) -> Passing>);

type Passing = Pin<Box<dyn Future<Output = ()>>>;

impl fmt::Debug for WayToCores {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("WayToCores")
    }
}

/// See [`Network::serve_services`].
struct WayToServices(Box<dyn Fn(PeerStream, Buf)>);

impl fmt::Debug for WayToServices {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("WayToServices")
    }
}

/// An accepted connection on its way to the core that was called. Dropping it closes it.
#[derive(Debug)]
pub struct CoreConnection {
    stream: DetachedStream,
    called: CalledCore,
    /// The cluster versions that the calling node knows.
    versions: Versions,
}

impl CoreConnection {
    /// The core that it is for.
    pub fn called(&self) -> CalledCore {
        self.called
    }
}

/// The last failed attempt to connect to an address, until its breaker is sound again.
#[derive(Debug)]
struct Failure {
    breaker: Breaker,
    kind: io::ErrorKind,
    at: Instant,
}

/// A connection to another node. Only a [`Network`] creates one, after the handshake.
#[derive(Debug, Clone)]
pub struct PeerStream {
    stream: Stream,
    network: Rc<Network>,
    _permit: Rc<SocketPermit>,
}

impl PeerStream {
    /// The present timeouts.
    pub fn timeouts(&self) -> Timeouts {
        self.network.timeouts()
    }

    /// Whether the connection has no TLS, and this node has begun to demand TLS since it was made.
    pub(super) fn lacks_proof(&self) -> bool {
        let is_required = |proof: &Arc<NodeProof>| proof.is_required();
        !self.is_encrypted() && self.network.tls.as_ref().is_some_and(is_required)
    }

    /// Passes on a connection whose first frame is of the kind [`SERVICE`], with that frame's body.
    pub fn pass_to_services(self, hello: Buf) {
        if let Some(way) = Rc::clone(&self.network).to_services.get() {
            way.0(self, hello);
        }
    }
}

impl Deref for PeerStream {
    type Target = Stream;

    fn deref(&self) -> &Stream {
        &self.stream
    }
}

impl Network {
    /// The network of a node that knows these versions.
    pub fn new(
        versions: Versions,
        config: &ClusterConfig,
        tls: Option<Arc<NodeProof>>,
        metrics: BreakerMetrics,
    ) -> Rc<Network> {
        Rc::new(Network {
            versions,
            tls,
            to_services: OnceCell::new(),
            timeouts: Cell::new(Timeouts::of(config)),
            failures: RefCell::default(),
            greetings: RefCell::default(),
            outages: RefCell::default(),
            to_cores: OnceCell::new(),
            adopted: Rc::default(),
            sockets: OnceCell::new(),
            metrics,
        })
    }

    /// Counts its connections in the node's budget. Call this before the first one.
    pub fn count_in(&self, sockets: &Arc<SocketBudget>) {
        self.sockets.get_or_init(|| Arc::clone(sockets));
    }

    pub(super) fn permit(&self, beyond: usize) -> io::Result<SocketPermit> {
        let taken = self.sockets.get_or_init(Arc::default).take(beyond);
        taken.inspect_err(|error| tracing::warn!(%error, "no further connection to another node"))
    }

    /// Uses other settings from now on, also for open connections.
    pub fn configure(&self, config: &ClusterConfig) {
        self.timeouts.set(Timeouts::of(config));
    }

    /// The cluster versions that this node knows.
    pub fn versions(&self) -> Versions {
        self.versions
    }

    /// The present timeouts.
    pub fn timeouts(&self) -> Timeouts {
        self.timeouts.get()
    }

    /// Connects to the node at `HOST:PORT`.
    ///
    /// # Errors
    /// `TimedOut`, `Unsupported` if the nodes have no version in common, or the system's error.
    /// While the breaker is open, the last error is returned at once.
    pub async fn connect(self: &Rc<Self>, to: &str) -> io::Result<PeerStream> {
        self.call(to, None).await
    }

    /// Connects to a core of the node at `HOST:PORT`.
    ///
    /// # Errors
    /// As for [`Network::connect`]. `ConnectionRefused` if the core does not serve.
    pub async fn connect_core(
        self: &Rc<Self>,
        to: &str,
        core: CalledCore,
    ) -> io::Result<PeerStream> {
        self.call(to, Some(core)).await
    }

    async fn call(self: &Rc<Self>, to: &str, core: Option<CalledCore>) -> io::Result<PeerStream> {
        let breaker = self.timeouts().breaker;
        self.forget_unused();
        // A core that is stuck must not open the breaker of the others.
        let name = core.map_or_else(|| to.to_owned(), |one| format!("{to}/{}", one.core));
        if let Some(failure) = self.failures.borrow_mut().get_mut(&name)
            && !self.change(failure, |state| state.admits(breaker, now().since_start()))
        {
            self.metrics.rejected.increment(1);
            return Err(failure.kind.into());
        }
        let connected = self.open(to, core).await;
        self.record(&name, connected.as_ref().err());
        self.log_outage(to, connected.as_ref().err());
        connected
    }

    async fn open(self: &Rc<Self>, to: &str, core: Option<CalledCore>) -> io::Result<PeerStream> {
        use io::ErrorKind::{ConnectionRefused, TimedOut, UnexpectedEof};
        let within = self.timeouts().connect;
        let versions = self.versions;
        let permit = self.permit(if core.is_some() { 0 } else { CONTROL_SOCKETS })?;
        let stream = Box::pin(encryption::connect(to, within, self.tls.as_deref())).await?;
        let stream = self.peer(stream, permit);
        let greeted = timeout(
            within,
            handshake::call(&stream, Greeting { versions, core }),
        )
        .await;
        let other = match greeted.map_err(|_| TimedOut)? {
            // The node is starting or stopping. That must not open the breaker.
            Err(closed) if core.is_some() && closed.kind() == UnexpectedEof => {
                let reason = "the node answers, but its core does not serve";
                return Err(io::Error::new(ConnectionRefused, reason));
            }
            greeted => greeted?,
        };
        let mut greetings = self.greetings.borrow_mut();
        greetings.insert(to.to_owned(), (other.newest, now()));
        Ok(stream)
    }

    /// Replicas behind a firewall would otherwise leave their ISRs without a reason in any log.
    fn log_outage(&self, address: &str, error: Option<&io::Error>) {
        let mut outages = self.outages.borrow_mut();
        let Some(error) = error else {
            if outages.reached(address) {
                tracing::info!(address, "another node can be reached again");
            }
            return;
        };
        if let Some(length) = outages.failed(address, now().since_start()) {
            tracing::warn!(
                address,
                %error,
                seconds = length.as_secs(),
                "can't reach another node; check that it runs, that no firewall blocks this port, and that both have the same settings for TLS and the same cluster.secret_file"
            );
        }
    }

    /// The newest version that this node and those at these addresses know. A node that was not
    /// called in the last minute counts as one of the oldest release.
    pub fn newest_of_all(&self, addresses: &[String]) -> u8 {
        let own = self.versions;
        let greetings = self.greetings.borrow();
        let newest = |to| greetings.get(to).map_or(own.oldest, |(newest, _)| *newest);
        addresses.iter().map(newest).fold(own.newest, u8::min)
    }

    /// Accepts connections forever, and serves each in its own task.
    pub async fn accept<F: Future<Output = ()> + 'static>(
        self: Rc<Self>,
        listener: Listener,
        serve: impl Fn(PeerStream) -> F + 'static,
    ) {
        let serve = Rc::new(serve);
        loop {
            match listener.accept().await {
                Ok(_) if Rc::strong_count(&serve) > CONNECTIONS_MAX => {
                    tracing::warn!(
                        "refused a connection of another node: {CONNECTIONS_MAX} are open"
                    );
                }
                Ok(stream) => {
                    let Ok(permit) = self.permit(CONTROL_SOCKETS) else {
                        continue;
                    };
                    let network = Rc::clone(&self);
                    let serve = Rc::clone(&serve);
                    spawn(async move {
                        if let Some(stream) = network.welcome(stream, permit).await {
                            serve(stream).await;
                        }
                    })
                    .detach();
                }
                Err(failed) => {
                    tracing::warn!(error = %failed, "a connection of another node was not accepted");
                    sleep(OUT_OF_DESCRIPTORS_PAUSE).await;
                }
            }
        }
    }

    /// The handshake of an accepted connection. Returns it if this thread serves it. The caller
    /// logs why it was refused.
    async fn welcome(self: &Rc<Self>, stream: Stream, permit: SocketPermit) -> Option<PeerStream> {
        let (stream, begun) = match &self.tls {
            None => (stream, None),
            Some(tls) => {
                let peer = stream.peer_addr().ok()?;
                let accepted = timeout(
                    self.timeouts().silence,
                    Box::pin(encryption::accept(stream, tls)),
                );
                accepted
                    .await
                    .ok()?
                    .inspect_err(|error| log_refusal(peer, error))
                    .ok()?
            }
        };
        let stream = self.peer(stream, permit);
        let Greeting { versions, core } = handshake::greeting(&stream, begun).await.ok()?;
        let Some(called) = core else {
            let greeted = handshake::answer(&stream, self.versions, versions).await;
            return greeted.ok().map(|()| stream);
        };
        let connection = CoreConnection {
            stream: stream.stream.detach().ok()?,
            called,
            versions,
        };
        let passed = self.to_cores.get()?.0(connection);
        // After this time the caller has given up.
        let _ = timeout(self.timeouts().connect, passed).await;
        None
    }

    /// From now on, `pass` gets the accepted connections that are for a core. Until then they are
    /// closed. Only the first call counts.
    pub fn pass_to_cores<F: Future<Output = ()> + 'static>(
        &self,
        pass: impl Fn(CoreConnection) -> F + 'static,
    ) {
        let way = WayToCores(Box::new(move |connection| Box::pin(pass(connection))));
        self.to_cores.get_or_init(|| way);
    }

    /// From now on, `serve` gets the connections of [`PeerStream::pass_to_services`]. Until then
    /// they are closed. Only the first call counts.
    pub fn serve_services(&self, serve: impl Fn(PeerStream, Buf) + 'static) {
        self.to_services
            .get_or_init(|| WayToServices(Box::new(serve)));
    }

    /// Ends the handshake of a connection that is for this core, and serves it in its own task.
    pub fn adopt<F: Future<Output = ()> + 'static>(
        self: &Rc<Self>,
        connection: CoreConnection,
        serve: impl FnOnce(PeerStream) -> F + 'static,
    ) {
        if Rc::strong_count(&self.adopted) > CONNECTIONS_MAX {
            tracing::warn!("refused a connection of another node: {CONNECTIONS_MAX} are open");
            return;
        }
        // After an error the caller connects again.
        let (Ok(permit), Ok(stream)) = (self.permit(0), connection.stream.attach()) else {
            return;
        };
        let stream = self.peer(stream, permit);
        let counted = Rc::clone(&self.adopted);
        let own = self.versions;
        let other = connection.versions;
        spawn(async move {
            if handshake::answer(&stream, own, other).await.is_ok() {
                serve(stream).await;
            }
            drop(counted);
        })
        .detach();
    }

    pub(super) fn peer(self: &Rc<Self>, stream: Stream, permit: SocketPermit) -> PeerStream {
        PeerStream {
            stream,
            network: Rc::clone(self),
            _permit: Rc::new(permit),
        }
    }

    /// Drops the breakers of addresses that are no longer called.
    pub fn forget_unused(&self) {
        let mut greetings = self.greetings.borrow_mut();
        greetings.retain(|_, (_, at)| at.elapsed() < FORGOTTEN_AFTER);
        let mut failures = self.failures.borrow_mut();
        for (_, mut failure) in
            failures.extract_if(.., |_, one| one.at.elapsed() >= FORGOTTEN_AFTER)
        {
            self.change(&mut failure, |state| *state = Breaker::SOUND);
        }
    }

    /// Tells the breaker of an address how an attempt has ended.
    fn record(&self, to: &str, error: Option<&io::Error>) {
        let mut failures = self.failures.borrow_mut();
        let before = failures.remove(to);
        let results = if error.is_some() {
            &self.metrics.failed
        } else {
            &self.metrics.succeeded
        };
        results.increment(1);
        // A refusal costs no time. It must not be repeated from memory, because callers conclude
        // from it that the process has ended.
        let Some(error) = error.filter(|error| error.kind() != io::ErrorKind::ConnectionRefused)
        else {
            if let Some(mut failure) = before {
                self.change(&mut failure, |state| match error {
                    None => state.succeeded(self.timeouts().breaker),
                    Some(_) => *state = Breaker::SOUND,
                });
                if failure.breaker != Breaker::SOUND {
                    failures.insert(to.to_owned(), failure);
                }
            }
            return;
        };
        let kind = error.kind();
        let at = now();
        if kind == io::ErrorKind::Unsupported && before.as_ref().is_none_or(|one| one.kind != kind)
        {
            tracing::warn!(to, %error, "can't talk to a node");
        }
        let breaker = before.map_or(Breaker::SOUND, |failure| failure.breaker);
        let mut failure = Failure { breaker, kind, at };
        self.change(&mut failure, |state| {
            state.failed(self.timeouts().breaker, at.since_start());
        });
        failures.insert(to.to_owned(), failure);
    }

    /// Changes a breaker, and the metrics with it.
    fn change<T>(&self, failure: &mut Failure, change: impl FnOnce(&mut Breaker) -> T) -> T {
        let before = failure.breaker;
        let result = change(&mut failure.breaker);
        if discriminant(&before) != discriminant(&failure.breaker) {
            self.metrics.changes.increment(1);
            for (state, step) in [(before, -1), (failure.breaker, 1)] {
                match state {
                    Breaker::Closed(_) => {}
                    Breaker::Open(_) => self.metrics.open.increment(step),
                    Breaker::HalfOpen(..) => self.metrics.half_open.increment(step),
                }
            }
        }
        result
    }
}

/// The caller cannot learn why its certificate is not enough, so this node says it.
fn log_refusal(peer: std::net::SocketAddr, error: &io::Error) {
    if [io::ErrorKind::InvalidData, io::ErrorKind::PermissionDenied].contains(&error.kind()) {
        tracing::warn!(%peer, %error, "refused a connection at cluster.address");
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        for mut failure in self.failures.take().into_values() {
            self.change(&mut failure, |state| *state = Breaker::SOUND);
        }
    }
}
