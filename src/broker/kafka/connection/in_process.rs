//! The way in for the services of this node.
//!
//! A service hands a core its caller and one end of a pipe. From there on it is a connection like
//! any other, with the same limits, order and dispatch. Until then the core has one sleeping task.

use std::future::poll_fn;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, AtomicU16, Ordering};
use std::sync::mpsc::{SyncSender, TrySendError, sync_channel};
use std::sync::{Arc, OnceLock};
use std::task::Poll;

use atomic_waker::AtomicWaker;
use streambus_metadata::Endpoint;
use streambus_metadata::tables::MirrorLink;
use streambus_proto::in_process::{Caller, Channel, Entry, THIS_NODE};
use streambus_proto::principal::Principal;
use streambus_shards::{rng_u64, spawn, yield_if_needed};
use streambus_telemetry::Doorbell;

use super::accept::admit;
use super::pipe::{PipeEnd, pipe};
use super::socket::Socket;
use super::tunnel;
use crate::broker::Broker;
use crate::listener::{ListenerPlan, View};

/// Connections that wait for one core to accept them, like the backlog of a listener.
const BACKLOG: usize = 256;

/// Opens connections to the cores. Services see the brokers of one listener.
#[derive(Debug)]
pub struct InProcessEntry {
    /// That listener, as this node advertises it.
    endpoint: Endpoint,
    cores: Vec<CoreBacklog>,
    /// Counts connections. It spreads them over the cores.
    opened: AtomicU16,
    /// Whether connections to other nodes go through a core too, so that they keep their caller.
    has_tunnels: bool,
    /// Core 0 keeps it up to date.
    has_mirror_links: AtomicBool,
    /// Rings when that changes.
    pub mirror_links_changed: Arc<Doorbell>,
}

/// A connection that waits for its core.
#[derive(Debug)]
struct Arrival {
    caller: (Principal, SocketAddr),
    end: PipeEnd,
    /// The advertised address of its broker, if that is on another node.
    elsewhere: Option<(String, u16)>,
}

#[derive(Debug, Default)]
struct CoreBacklog {
    /// Set once the core serves.
    arrivals: OnceLock<SyncSender<Arrival>>,
    accepting: AtomicWaker,
}

impl InProcessEntry {
    /// An entry that refuses connections until the cores run [`InProcessEntry::accept`].
    pub fn new(endpoint: Endpoint, cores: usize, has_tunnels: bool) -> Arc<InProcessEntry> {
        Arc::new(InProcessEntry {
            endpoint,
            cores: (0..cores).map(|_| CoreBacklog::default()).collect(),
            opened: AtomicU16::new(0),
            has_tunnels,
            has_mirror_links: AtomicBool::new(false),
            mirror_links_changed: Arc::default(),
        })
    }

    /// Opens the broker's core to services. The future accepts their connections until it is
    /// dropped.
    pub fn accept(
        self: Arc<Self>,
        broker: Rc<Broker>,
        mut plan: ListenerPlan,
    ) -> Pin<Box<dyn Future<Output = ()>>> {
        let core = broker.shard.core().0;
        // A service has connected to no address that could be advertised instead.
        plan.advertised_host = Some(self.endpoint.host.clone());
        let view = View::new(&Rc::new(plan), Ipv4Addr::LOCALHOST.into(), core);
        let tunneled = view.clone().through_tunnels();
        tunnel::accept_tunnels(&broker, tunneled.clone());
        let (sender, arrivals) = sync_channel(BACKLOG);
        let opened = self.cores[usize::from(core)].arrivals.set(sender);
        assert!(opened.is_ok(), "core {core} accepts only once");
        Box::pin(async move {
            let watch = || spawn(Arc::clone(&self).watch_links(Rc::clone(&broker)));
            let _watching = (core == 0).then(watch);
            loop {
                let next = poll_fn(|cx| {
                    self.cores[usize::from(core)].accepting.register(cx.waker());
                    arrivals.try_recv().map_or(Poll::Pending, Poll::Ready)
                });
                let Arrival {
                    caller,
                    end,
                    elsewhere,
                } = next.await;
                if let Some(to) = elsewhere {
                    spawn(tunnel::carry(Rc::clone(&broker), to, caller, end)).detach();
                } else {
                    let view = if self.is_tunneled(&caller.0) {
                        &tunneled
                    } else {
                        &view
                    };
                    let mut conn = broker.conn(view.clone(), caller.1, caller.0);
                    conn.is_in_process = true;
                    conn.service_number = Some(rng_u64());
                    admit(&broker, Socket::InProcess(Rc::new(end)), conn, None);
                }
                yield_if_needed().await;
            }
        })
    }

    /// At another node's listener, a caller would lose its tenant.
    fn is_tunneled(&self, caller: &Principal) -> bool {
        self.has_tunnels || caller.tenant().is_some()
    }

    async fn watch_links(self: Arc<Self>, broker: Rc<Broker>) {
        let look = || {
            let has_none = { &broker.shard }.image(|image| image.table::<MirrorLink>().is_empty());
            if self.has_mirror_links.swap(!has_none, Ordering::Relaxed) == has_none {
                self.mirror_links_changed.ring();
            }
            None::<()>
        };
        broker.shard.lifecycle.watch_cluster(look).await;
    }
}

impl Entry for InProcessEntry {
    fn has_mirror_links(&self) -> bool {
        self.has_mirror_links.load(Ordering::Relaxed)
    }

    fn open(&self, caller: &Caller, host: &str, port: u16) -> Option<io::Result<Box<dyn Channel>>> {
        let own = &self.endpoint;
        let number = self.opened.fetch_add(1, Ordering::Relaxed);
        let own_core = own
            .core_ports
            .iter()
            .position(|one| host == own.host && port == *one);
        let is_here =
            own_core.is_some() || host == THIS_NODE || (host == own.host && port == own.port);
        if !is_here && !self.is_tunneled(&caller.principal) {
            return None;
        }
        // During a start, some cores serve before others.
        let cores = self
            .cores
            .iter()
            .cycle()
            .skip(usize::from(number) % self.cores.len());
        let serving = cores
            .take(self.cores.len())
            .find(|core| core.arrivals.get().is_some());
        let core = own_core.map(|core| &self.cores[core]).or(serving);
        let caller = (
            caller.principal.clone(),
            SocketAddr::new(caller.address, caller.port),
        );
        let elsewhere = (!is_here).then(|| (host.to_owned(), port));
        Some(core.unwrap_or(&self.cores[0]).open(caller, elsewhere))
    }
}

impl CoreBacklog {
    fn open(
        &self,
        caller: (Principal, SocketAddr),
        elsewhere: Option<(String, u16)>,
    ) -> io::Result<Box<dyn Channel>> {
        let refused = |why: &str| io::Error::new(io::ErrorKind::ConnectionRefused, why);
        let arrivals = self
            .arrivals
            .get()
            .ok_or_else(|| refused("it does not serve yet"))?;
        let (service, end) = pipe();
        let sent = arrivals.try_send(Arrival {
            caller,
            end,
            elsewhere,
        });
        sent.map_err(|error| match error {
            TrySendError::Full(_) => refused("too many connections wait for the core"),
            TrySendError::Disconnected(_) => refused("it stops"),
        })?;
        self.accepting.wake();
        Ok(Box::new(service))
    }
}
