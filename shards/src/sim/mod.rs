//! Simulates whole nodes in one thread. A seed determines everything that happens.
//!
//! [`run`] creates a world and runs a body in it. All tasks, clocks, files, sockets and meshes that
//! are used on this thread belong to that world. The seed decides which ready task runs next. Time
//! is virtual, and jumps to the next event when no task is ready. The same seed gives the same
//! [trace hash](Report::trace_hash).
//!
//! The simulation cannot find problems of the kernel, of glommio, of data races between threads, or
//! of the time that code takes.

mod both;
pub(crate) mod disk;
pub(crate) mod executor;
mod exploration;
mod host;
mod mutations;
pub(crate) mod network;
mod stream;
pub(crate) mod surviving;
pub(crate) mod timer;
pub(crate) mod world;

use std::cell::RefCell;
use std::future::Future;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;

pub use both::in_both_worlds;
pub use disk::{Atlas, Backup, DiskFaults};
pub use exploration::explored;
pub use host::{HostId, Kill, Process};
pub use mutations::mutated;
pub use network::NetworkFaults;
pub use stream::RandomStream;
pub use world::{Failure, OTHER_THREADS};

use crate::node::CoreContext;
use crate::task::{Queue, Task};
use executor::SimTask;
use world::{Budget, CONTROL, Location, WorldGuard};

/// The parameters of a simulation.
#[derive(Debug, Clone, Copy)]
pub struct Simulation {
    /// The seed, which determines everything.
    pub seed: u64,
    /// The simulation fails if its body has not ended after this virtual time.
    pub virtual_time_max: Duration,
    /// The simulation fails after this many polls without an event, because that is a livelock.
    pub polls_between_events_max: u64,
}

impl Simulation {
    /// A simulation of at most an hour of virtual time.
    pub fn new(seed: u64) -> Simulation {
        Simulation {
            seed,
            virtual_time_max: Duration::from_hours(1),
            polls_between_events_max: 2_000_000,
        }
    }
}

/// The result of a simulation.
#[derive(Debug)]
pub struct Report<T> {
    /// The body's result, or why there is none.
    pub result: Result<T, Failure>,
    /// The seed.
    pub seed: u64,
    /// A hash of everything that happened. The same for every run of one seed and one program.
    pub trace_hash: u64,
    /// The virtual time that it took.
    pub virtual_time: Duration,
    /// The number of polled tasks.
    pub polls: u64,
    /// Kills, restarts and faults, with their virtual time.
    pub notes: Vec<(Duration, String)>,
}

/// Runs `body` in a new world, on a host without faults.
pub fn run<T, F>(simulation: Simulation, body: impl FnOnce(World) -> F) -> Report<T>
where
    T: 'static,
    F: Future<Output = T> + 'static,
{
    let inner = world::WorldState::new(simulation.seed);
    let entered = WorldGuard::new(&inner);
    let result = Rc::new(RefCell::new(None));
    let fill = Rc::clone(&result);
    let future = body(World(Rc::clone(&inner)));
    let root = SimTask::spawn(&inner, CONTROL, Queue::Foreground, async move {
        let value = future.await;
        *fill.borrow_mut() = Some(value);
    });
    let budget = Budget {
        virtual_time: simulation.virtual_time_max,
        polls_between_events: simulation.polls_between_events_max,
    };
    let driven = inner.drive(budget, || result.borrow().is_some());
    root.detach();
    let trace_hash = inner.trace_hash();
    let polls = inner.polls();
    let now_ns = inner.now_ns();
    let notes = inner.notes();
    inner.tear_down();
    drop(entered);
    let value = result.borrow_mut().take();
    Report {
        result: driven.map(|()| value.expect("driven until it was there")),
        seed: simulation.seed,
        trace_hash,
        virtual_time: Duration::from_nanos(now_ns),
        polls,
        notes: notes
            .into_iter()
            .map(|(at, what)| (Duration::from_nanos(at), what))
            .collect(),
    }
}

/// Lets a test control its world. Clones control the same world.
#[derive(Clone)]
pub struct World(Rc<world::WorldState>);

impl World {
    /// The world of the calling task. `None` outside of simulations.
    pub fn current() -> Option<World> {
        world::current().map(World)
    }

    /// The seed.
    pub fn seed(&self) -> u64 {
        self.0.seed()
    }

    /// The virtual time since the world began.
    pub fn elapsed(&self) -> Duration {
        Duration::from_nanos(self.0.now_ns())
    }

    /// Adds a host with this address and an empty disk. It does not run yet.
    pub fn add_host(&self, address: IpAddr) -> HostId {
        self.0.add_host(address)
    }

    /// Starts a new life of the host with `body` on each of its cores, as
    /// [`run_node`](crate::run_node) does.
    ///
    /// # Panics
    /// If the host is already running.
    pub fn start<Q, R, T, F>(
        &self,
        host: HostId,
        cores: usize,
        body: impl Fn(CoreContext<Q, R>) -> F + Clone + 'static,
    ) -> Process<T>
    where
        Q: Send + 'static,
        R: Send + 'static,
        T: 'static,
        F: Future<Output = T> + 'static,
    {
        host::start(&self.0, host, cores, body)
    }

    /// Starts a new life of the host without tasks. Add tasks with [`World::spawn_on`].
    pub fn boot(&self, host: HostId) {
        host::begin_life(&self.0, host);
    }

    /// Runs a future on the first core of a host.
    ///
    /// # Panics
    /// If the host is not running.
    pub fn spawn_on<T: 'static>(
        &self,
        host: HostId,
        future: impl Future<Output = T> + 'static,
    ) -> Task<T> {
        let life = {
            let hosts = self.0.hosts.borrow();
            assert!(hosts[host.index()].alive, "host {} does not run", host.0);
            hosts[host.index()].life
        };
        let place = Location {
            host,
            core: 0,
            life,
        };
        Task::simulated(SimTask::spawn(&self.0, place, Queue::Foreground, future))
    }

    /// Kills the host at once. Does nothing if it is not running.
    pub fn kill(&self, host: HostId, how: Kill) {
        self.0.kill(host, how);
    }

    /// Controls the host's disk.
    pub fn disk(&self, host: HostId) -> DiskFaults {
        DiskFaults::new(Rc::clone(&self.0), host)
    }

    /// Deletes the host's [surviving memory](crate::SurvivingMemory), as another program may.
    pub fn clear_tmpfs(&self, host: HostId) {
        self.0.hosts.borrow()[host.index()].tmpfs.clear();
    }

    /// Sets whether the host refuses new surviving memory.
    pub fn fill_tmpfs(&self, host: HostId, is_full: bool) {
        self.0.hosts.borrow_mut()[host.index()].tmpfs.is_full = is_full;
    }

    /// The bytes of the host's surviving memory.
    pub fn tmpfs_bytes(&self, host: HostId) -> usize {
        self.0.hosts.borrow()[host.index()].tmpfs.used_bytes()
    }

    /// The host's address.
    pub fn address(&self, host: HostId) -> IpAddr {
        self.0.hosts.borrow()[host.index()].address
    }

    /// Asks the host's process to stop, as with SIGTERM.
    pub fn ask_to_stop(&self, host: HostId) {
        self.0.ask_to_stop(host);
    }

    /// Whether the host is running.
    pub fn is_alive(&self, host: HostId) -> bool {
        self.0.hosts.borrow()[host.index()].alive
    }

    /// Why the host's process ended itself, if it did in its latest life.
    pub fn halted(&self, host: HostId) -> Option<String> {
        self.0.hosts.borrow()[host.index()].halted.clone()
    }

    /// The messages of panics on the host, if a panic ends only its process.
    pub fn panics(&self, host: HostId) -> Vec<String> {
        self.0.hosts.borrow()[host.index()].panics.clone()
    }

    /// Makes a panic end only the host's process, like in the real broker, instead of the
    /// simulation.
    pub fn panic_is_death(&self, host: HostId) {
        self.0.hosts.borrow_mut()[host.index()].panic_is_death = true;
    }

    /// Runs no task of a core for some time, as if its thread were stopped.
    pub fn stall(&self, host: HostId, core: u16, length: Duration) {
        self.0.stall(host, core, length);
    }

    /// Ends all stalls of the host.
    pub fn end_stalls(&self, host: HostId) {
        self.0.end_stalls(host);
    }

    /// Sets the error of the host's wall clock, in milliseconds.
    pub fn skew_wall_clock(&self, host: HostId, ms: i64) {
        self.0
            .note(format!("host {} has its wall clock {ms} ms off", host.0));
        self.0.hosts.borrow_mut()[host.index()].wall_skew_ms = ms;
    }

    /// The number of the host's tasks.
    pub fn task_count(&self, host: HostId) -> usize {
        self.0.executor.count(|place| place.host == host)
    }

    /// Controls the network.
    pub fn network(&self) -> NetworkFaults {
        NetworkFaults::new(&self.0)
    }

    /// The next random number of a stream.
    pub fn draw(&self, stream: RandomStream) -> u64 {
        self.0.draw(stream)
    }

    /// A random number below `end`, which must not be 0.
    pub fn below(&self, stream: RandomStream, end: u64) -> u64 {
        self.0.below(stream, end)
    }

    /// Adds a line to the record of events.
    pub fn note(&self, what: impl Into<String>) {
        self.0.note(what.into());
    }
}

#[cfg(test)]
mod tests;
