//! Opens and accepts connections between nodes, with all timeouts and one circuit breaker for each
//! address.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::mem::discriminant;
use std::ops::Deref;
use std::rc::Rc;
use std::time::Duration;

use streambus_metadata::Versions;
use streambus_rules::breaker::{Breaker, BreakerSettings};
use streambus_settings::cluster::ClusterConfig;
use streambus_shards::{Instant, Listener, Stream, now, sleep, spawn, timeout};
use streambus_telemetry::BreakerMetrics;

use super::handshake;

/// How long to wait if the process has no file descriptor left for a connection.
const OUT_OF_DESCRIPTORS_PAUSE: Duration = Duration::from_millis(100);
/// The most connections from other nodes at a time. A cluster has far fewer nodes.
const CONNECTIONS_MAX: usize = 4_096;
/// An address that was not called for this long loses its breaker. The ports of a node's cores
/// change with each start.
const FORGOTTEN_AFTER: Duration = Duration::from_mins(1);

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
    metrics: BreakerMetrics,
}

/// The last attempt to connect to an address, if it has failed.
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
}

impl PeerStream {
    /// The present timeouts.
    pub fn timeouts(&self) -> Timeouts {
        self.network.timeouts()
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
    pub fn new(versions: Versions, config: &ClusterConfig, metrics: BreakerMetrics) -> Rc<Network> {
        Rc::new(Network {
            versions,
            timeouts: Cell::new(Timeouts::of(config)),
            failures: RefCell::default(),
            greetings: RefCell::default(),
            metrics,
        })
    }

    /// Uses other settings from now on, also for open connections.
    pub fn configure(&self, config: &ClusterConfig) {
        self.timeouts.set(Timeouts::of(config));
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
        let Timeouts {
            connect, breaker, ..
        } = self.timeouts();
        self.forget_unused();
        if let Some(failure) = self.failures.borrow_mut().get_mut(to)
            && !self.change(failure, |state| state.admits(breaker, now().since_start()))
        {
            return Err(failure.kind.into());
        }
        let connected = async {
            let stream = self.peer(Stream::connect_to(to, connect).await?);
            let greeted = timeout(connect, handshake::call(&stream, self.versions)).await;
            let other = greeted.map_err(|_| io::ErrorKind::TimedOut)??;
            let mut greetings = self.greetings.borrow_mut();
            greetings.insert(to.to_owned(), (other.newest, now()));
            Ok(stream)
        };
        let connected = connected.await;
        self.record(to, connected.as_ref().err());
        connected
    }

    /// The newest version that this node and those at these addresses know. A node that was not
    /// called in the last minute counts as one of the oldest release.
    pub fn newest_of_all(&self, addresses: &[String]) -> u8 {
        let (own, greetings) = (self.versions, self.greetings.borrow());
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
                    let (stream, serve, versions) =
                        (self.peer(stream), Rc::clone(&serve), self.versions);
                    spawn(async move {
                        // The caller logs why it was refused.
                        if handshake::answer(&stream, versions).await.is_ok() {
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

    pub(super) fn peer(self: &Rc<Self>, stream: Stream) -> PeerStream {
        PeerStream {
            stream,
            network: Rc::clone(self),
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
        // A refusal costs no time. It must not be repeated from memory, because callers conclude
        // from it that the process has ended.
        let Some(error) = error.filter(|error| error.kind() != io::ErrorKind::ConnectionRefused)
        else {
            if let Some(mut failure) = before {
                self.change(&mut failure, |state| *state = Breaker::SOUND);
            }
            return;
        };
        let (kind, at) = (error.kind(), now());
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
                    Breaker::HalfOpen(_) => self.metrics.half_open.increment(step),
                }
            }
        }
        result
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        for mut failure in self.failures.take().into_values() {
            self.change(&mut failure, |state| *state = Breaker::SOUND);
        }
    }
}
