//! A simulated machine: its address, disk, cores and clocks, and the process that runs on it.

use std::cell::RefCell;
use std::future::Future;
use std::net::IpAddr;
use std::rc::Rc;
use std::task::{Poll, Waker};
use std::time::Duration;

use super::executor::SimTask;
use super::stream::RandomStream;
use super::surviving::Tmpfs;
use super::world::{Location, WorldState};
use crate::mesh::mesh_seeds;
use crate::node::CoreContext;
use crate::task::Queue;

/// The number of a host. Host 0 runs the body of the simulation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HostId(pub u16);

impl HostId {
    pub(crate) fn index(self) -> usize {
        usize::from(self.0)
    }
}

/// How a host is killed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kill {
    /// The process ends, as with `kill -9`. The kernel closes its connections and keeps its writes.
    Process,
    /// The power fails. Other hosts are not notified, and a random part of the unsynced writes is
    /// lost. So is all surviving memory.
    Power,
}

pub(crate) struct Host {
    pub(crate) address: IpAddr,
    pub(crate) life: u32,
    pub(crate) alive: bool,
    /// What this host's monotonic clock adds to virtual time.
    pub(crate) monotonic_start_ns: u64,
    /// What this host's wall clock adds to virtual time.
    pub(crate) wall_skew_ms: i64,
    /// For each core, the time before which none of its tasks run.
    stalls: Vec<u64>,
    /// Whether a panic ends only the host's process, like in the real broker, instead of the
    /// simulation.
    pub(crate) panic_is_death: bool,
    pub(crate) panics: Vec<String>,
    /// Why the process ended itself, in its latest life.
    pub(crate) halted: Option<String>,
    pub(crate) tmpfs: Tmpfs,
    pub(crate) death_wakers: Vec<Waker>,
    /// Whether the process was asked to stop, as with SIGTERM, and the task that waits for that.
    stop_asked: bool,
    stop_wakers: Vec<Waker>,
}

impl Host {
    pub(crate) fn new(address: IpAddr, monotonic_start_ns: u64) -> Host {
        Host {
            address,
            life: 0,
            alive: false,
            monotonic_start_ns,
            wall_skew_ms: 0,
            stalls: Vec::new(),
            panic_is_death: false,
            panics: Vec::new(),
            halted: None,
            tmpfs: Tmpfs::default(),
            death_wakers: Vec::new(),
            stop_asked: false,
            stop_wakers: Vec::new(),
        }
    }

    pub(crate) fn control() -> Host {
        let mut host = Host::new(IpAddr::from([10, 255, 255, 1]), 0);
        host.alive = true;
        host
    }

    pub(crate) fn stalled_until(&self, core: u16) -> u64 {
        self.stalls.get(usize::from(core)).copied().unwrap_or(0)
    }

    pub(crate) fn stall(&mut self, core: u16, until_ns: u64) {
        let index = usize::from(core);
        if self.stalls.len() <= index {
            self.stalls.resize(index + 1, 0);
        }
        self.stalls[index] = self.stalls[index].max(until_ns);
    }
}

/// A process on a host, and the results of its cores.
pub struct Process<T> {
    results: Rc<RefCell<Vec<Option<T>>>>,
    place: Location,
}

impl<T> Process<T> {
    /// The results of all cores, once they have ended. `None` if the host was killed before.
    pub async fn ended(&self) -> Option<Vec<T>> {
        std::future::poll_fn(|cx| {
            let world = super::world::current().expect("a process runs in a world");
            let mut results = self.results.borrow_mut();
            if results.iter().all(Option::is_some) {
                return Poll::Ready(Some(results.iter_mut().filter_map(Option::take).collect()));
            }
            if !world.lives(self.place) {
                return Poll::Ready(None);
            }
            world.hosts.borrow_mut()[self.place.host.index()]
                .death_wakers
                .push(cx.waker().clone());
            Poll::Pending
        })
        .await
    }
}

/// Starts a new life of the host with a body on each core, as [`run_node`](crate::run_node) does.
pub(crate) fn start<Q, R, T, F>(
    world: &Rc<WorldState>,
    id: HostId,
    cores: usize,
    body: impl Fn(CoreContext<Q, R>) -> F + Clone + 'static,
) -> Process<T>
where
    Q: Send + 'static,
    R: Send + 'static,
    T: 'static,
    F: Future<Output = T> + 'static,
{
    let life = begin_life(world, id);
    let place = |core: u16| Location {
        host: id,
        core,
        life,
    };
    let results = Rc::new(RefCell::new(
        (0..cores).map(|_| None).collect::<Vec<Option<T>>>(),
    ));
    for (core, seed) in mesh_seeds::<Q, R>(cores).into_iter().enumerate() {
        let core_number = u16::try_from(core).expect("fewer than 65,536 cores");
        let body = body.clone();
        let results = Rc::clone(&results);
        let run = async move {
            let mesh = seed.grow();
            let end = mesh.clone();
            let context = CoreContext {
                core: mesh.core(),
                cores,
                mesh,
            };
            let result = body(context).await;
            end.stop();
            results.borrow_mut()[core] = Some(result);
            let last = results.borrow().iter().all(Option::is_some);
            if let Some(world) = super::world::current().filter(|_| last) {
                world.end_process("all its cores ended");
            }
        };
        SimTask::spawn(world, place(core_number), Queue::Foreground, run).detach();
    }
    Process {
        results,
        place: place(0),
    }
}

/// Starts a new life of the host, without tasks.
pub(crate) fn begin_life(world: &Rc<WorldState>, id: HostId) -> u32 {
    let life = {
        let mut hosts = world.hosts.borrow_mut();
        let host = &mut hosts[id.index()];
        assert!(!host.alive, "host {} runs already", id.0);
        host.alive = true;
        host.life += 1;
        host.stalls.clear();
        host.halted = None;
        host.stop_asked = false;
        host.stop_wakers.clear();
        host.life
    };
    world.note(format!("host {} started, life {life}", id.0));
    world.network.started(world, id);
    life
}

impl WorldState {
    /// Adds a host, which does not run yet.
    pub(crate) fn add_host(&self, address: IpAddr) -> HostId {
        // A machine has been running for some time when its broker starts.
        let up_ns = self.below(RandomStream::Schedule, 1_000_000) * 1_000_000;
        let mut hosts = self.hosts.borrow_mut();
        let id = HostId(u16::try_from(hosts.len()).expect("a few hosts"));
        hosts.push(Host::new(address, up_ns));
        id
    }

    pub(crate) fn ask_to_stop(&self, id: HostId) {
        self.note(format!("host {} asked to stop", id.0));
        let waiting = {
            let host = &mut self.hosts.borrow_mut()[id.index()];
            host.stop_asked = true;
            std::mem::take(&mut host.stop_wakers)
        };
        waiting.into_iter().for_each(Waker::wake);
    }

    /// Resolves when the process of the current task is asked to stop.
    pub(crate) async fn stop_requested(&self) {
        let index = self.place().host.index();
        std::future::poll_fn(|cx| {
            let host = &mut self.hosts.borrow_mut()[index];
            if host.stop_asked {
                return Poll::Ready(());
            }
            host.stop_wakers.push(cx.waker().clone());
            Poll::Pending
        })
        .await;
    }

    pub(crate) fn stall(self: &Rc<Self>, id: HostId, core: u16, length: Duration) {
        let length_ns = u64::try_from(length.as_nanos()).unwrap_or(u64::MAX / 2);
        let until = self.now_ns().saturating_add(length_ns);
        self.note(format!("host {} core {core} stalls for {length:?}", id.0));
        self.hosts.borrow_mut()[id.index()].stall(core, until);
        // This event lets time pass even if all ready tasks wait for the stall to end.
        self.after(length_ns, |_| {});
    }

    pub(crate) fn end_stalls(&self, id: HostId) {
        self.note(format!("no core of host {} stalls", id.0));
        self.hosts.borrow_mut()[id.index()].stalls.clear();
    }
}
