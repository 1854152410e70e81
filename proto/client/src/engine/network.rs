//! What the lines of one client share: the transport, the known addresses and idle connections.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::sync::{Arc, Mutex};
use std::task::Poll;

use super::{Line, TICK, Turn, lock, millis};
use crate::driver::fencing::SILENCE_MS;
use crate::driver::link::{Address, Link, await_any};
use crate::driver::transport::Clock;
use crate::driver::{ClientConfig, Pending, Transport};
use crate::router::Broker;

/// The idle connections that are kept for one address.
const IDLE_MAX: usize = 4;
/// The silent addresses that are remembered.
const SILENT_MAX: usize = 16;

/// Where brokers are found, and the connections that nobody uses now. Clones share them.
#[derive(Debug, Clone)]
pub(crate) struct Pool(Arc<Mutex<PoolState>>);

#[derive(Debug, Default)]
struct PoolState {
    /// The address that the client has connected to.
    home: Option<Address>,
    /// Where to begin, and to begin again if no broker that was named since answers.
    bootstrap: Vec<Address>,
    brokers: Vec<Address>,
    /// Addresses that did not answer in time, the latest last.
    silent: Vec<Address>,
    idle: Vec<Link>,
}

impl Pool {
    pub(crate) fn new(bootstrap: Vec<Address>) -> Pool {
        Pool(Arc::new(Mutex::new(PoolState {
            bootstrap,
            ..PoolState::default()
        })))
    }

    /// Each address once. Those that were silent come last.
    pub(crate) fn addresses(&self) -> Vec<Address> {
        let state = lock(&self.0);
        let mut seen = BTreeSet::new();
        let all = state.home.iter().chain(&state.bootstrap);
        let all = all.chain(&state.brokers).filter(|it| seen.insert(*it));
        let mut all: Vec<_> = all.cloned().collect();
        all.sort_by_key(|address| state.silent.iter().position(|silent| silent == address));
        all
    }

    pub(crate) fn learn(&self, brokers: &[Broker]) {
        let mut known: Vec<_> = brokers.iter().enumerate().collect();
        // Neighbours are often cores of one node. This order jumps between the nodes.
        known.sort_by_key(|(place, _)| place.reverse_bits());
        lock(&self.0).brokers = known.into_iter().map(|(_, it)| it.address()).collect();
    }

    pub(crate) fn note_silent(&self, address: Address) {
        let silent = &mut lock(&self.0).silent;
        silent.retain(|other| *other != address);
        if silent.len() == SILENT_MAX {
            silent.remove(0);
        }
        silent.push(address);
    }

    /// Keeps a connection for its next user, if nothing is under way on it.
    pub(crate) fn put(&self, link: Link) {
        let idle = &mut lock(&self.0).idle;
        let alike = idle.iter().filter(|it| it.address() == link.address());
        if link.is_idle() && alike.count() < IDLE_MAX {
            idle.push(link);
        }
    }

    /// As [`Pool::put`], for the connection that requests for any broker should use.
    pub(crate) fn put_home(&self, link: Link) {
        lock(&self.0).home = Some(link.address().clone());
        self.put(link);
    }

    pub(crate) fn take_home(&self, config: &ClientConfig) -> Option<Link> {
        let home = lock(&self.0).home.clone();
        self.take(&home?, config)
    }

    pub(crate) fn take(&self, address: &Address, config: &ClientConfig) -> Option<Link> {
        let idle = &mut lock(&self.0).idle;
        loop {
            let mut link = idle.swap_remove(idle.iter().rposition(|it| it.address() == address)?);
            if !link.is_closed() {
                link.set_request_timeout(config.connection.request_timeout_ms);
                link.set_write_timeout(config.connect_timeout);
                return Some(link);
            }
        }
    }
}

/// The way of one producer or consumer to its cluster.
#[derive(Debug, Clone)]
pub(crate) struct Network {
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) clock: Clock,
    pub(crate) config: Arc<ClientConfig>,
    pub(crate) pool: Pool,
}

impl Network {
    pub(crate) fn now_ms(&self) -> u64 {
        self.clock.now_ms()
    }

    pub(crate) fn turn(&self) -> Turn {
        Turn {
            now_ms: self.now_ms(),
            wait: TICK,
            stall_max: self.config.connect_timeout,
        }
    }

    /// When a call that begins now must have ended. Without patience, it has one whole attempt.
    pub(crate) fn deadline_ms(&self) -> u64 {
        let limit_ms = match millis(self.config.patience) {
            0 => self.config.connection.request_timeout_ms,
            patience_ms => patience_ms.max(SILENCE_MS),
        };
        self.now_ms().saturating_add(limit_ms)
    }

    /// Connects and writes. Then waits until a line has news, or the turn's wait is over. Dropping
    /// the future loses nothing.
    pub(crate) fn exchange<'a>(
        &'a self,
        mut lines: Vec<&'a mut Line>,
        turn: Turn,
    ) -> Pending<'a, ()> {
        Box::pin(async move {
            let has_news = poll_fn(|cx| {
                let advanced = lines.iter_mut().map(|it| it.advance(cx, turn.stall_max));
                Poll::Ready(advanced.filter(|has_news| *has_news).count() > 0)
            });
            if has_news.await || turn.wait.is_zero() {
                return;
            }
            let mut busy: Vec<_> = lines.extract_if(.., |line| line.is_busy()).collect();
            let listeners: Vec<_> = lines.into_iter().filter_map(Line::listener).collect();
            let mut heard = if listeners.is_empty() {
                self.transport.sleep(turn.wait)
            } else {
                await_any(listeners, turn.wait)
            };
            poll_fn(|cx| {
                if busy.iter_mut().any(|it| it.advance(cx, turn.stall_max)) {
                    return Poll::Ready(());
                }
                heard.as_mut().poll(cx)
            })
            .await;
        })
    }
}
