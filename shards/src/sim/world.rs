//! One simulated world: its clock, events and hosts. Everything runs on one thread.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use super::disk::Disks;
use super::executor::{Executor, SimTask, TaskId};
use super::host::{Host, HostId, Kill};
use super::network::Network;
use super::stream::{RandomStream, Streams, mix};
use crate::task::Queue;

/// The number of a host's core that runs what [`spawn_thread`](crate::spawn_thread) has started.
pub const OTHER_THREADS: u16 = 256;

/// One in this many calls of `yield_if_needed` finds that the task has used up its time.
const YIELDS_ONE_IN: u64 = 4;

/// Where a task runs: a core of a host, in one of the host's lives. A host that is killed and
/// restarted begins a new life. Anything from an earlier life must have no effect in it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Location {
    pub(crate) host: HostId,
    pub(crate) core: u16,
    pub(crate) life: u32,
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Location { host, core, life } = self;
        write!(f, "host {} core {core} (life {life})", host.0)
    }
}

/// The place of the simulation's body: a host that is never killed.
pub(crate) const CONTROL: Location = Location {
    host: HostId(0),
    core: 0,
    life: 0,
};

/// The start of virtual time, in nanoseconds since 1970: 2026-01-01.
const WALL_START_NS: u64 = 1_767_225_600_000_000_000;
/// The longest time that running a task takes. The shortest is 0.
const POLL_NS_MAX: u64 = 2_000;
/// The longest delay of a timer.
const TIMER_LATE_NS_MAX: u64 = 50_000;
/// The most recorded events. People read them.
const NOTES_MAX: usize = 2_000;

type Event = Box<dyn FnOnce(&Rc<WorldState>)>;

/// The position of an event: its time, and its number among events of the same time.
pub(crate) type EventKey = (u64, u64);

/// Why a simulation ended without a result.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// A task panicked: an assertion of the broker or of a checker.
    #[error("a task on {place} panicked: {message}")]
    Panicked {
        /// The host and core.
        place: String,
        /// The message of the panic.
        message: String,
    },
    /// No task is ready, no event is scheduled, and the body has not ended.
    #[error("nothing can happen any more and the body waits: a deadlock")]
    Deadlock,
    /// Tasks kept running while time did not advance.
    #[error("{polls} polls without an event: a livelock, last on {place}")]
    Livelock {
        /// The number of polls.
        polls: u64,
        /// The host and core of the last one.
        place: String,
    },
    /// The simulation has used up its virtual time.
    #[error("the body did not end within {0:?} of virtual time")]
    TimeUp(Duration),
}

/// The limits of a simulation.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Budget {
    pub(crate) virtual_time: Duration,
    pub(crate) polls_between_events: u64,
}

/// The world of this thread. Tests use it through [`World`](super::World).
pub(crate) struct WorldState {
    serial: u64,
    seed: u64,
    clock: Cell<u64>,
    streams: Streams,
    events: RefCell<BTreeMap<EventKey, Event>>,
    events_made: Cell<u64>,
    pub(crate) executor: Executor,
    pub(crate) hosts: RefCell<Vec<Host>>,
    pub(crate) disks: Disks,
    pub(crate) network: Network,
    place: Cell<Location>,
    trace: Cell<u64>,
    polls: Cell<u64>,
    notes: RefCell<Vec<(u64, String)>>,
    /// Kills that a host's code has requested. They are carried out when the current task has
    /// yielded.
    kills: RefCell<Vec<(HostId, u32, Kill)>>,
    failure: RefCell<Option<Failure>>,
}

thread_local! {
    static WORLD: RefCell<Option<Rc<WorldState>>> = const { RefCell::new(None) };
    static SERIAL: Cell<u64> = const { Cell::new(0) };
}

/// The simulated world of this thread. `None` outside of simulations.
pub(crate) fn current() -> Option<Rc<WorldState>> {
    WORLD
        .try_with(|world| world.borrow().clone())
        .ok()
        .flatten()
}

/// Sets the world of this thread until dropped.
pub(crate) struct WorldGuard;

impl WorldGuard {
    pub(crate) fn new(world: &Rc<WorldState>) -> WorldGuard {
        WORLD.with_borrow_mut(|current| {
            assert!(current.is_none(), "a simulation inside a simulation");
            *current = Some(Rc::clone(world));
        });
        WorldGuard
    }
}

impl Drop for WorldGuard {
    fn drop(&mut self) {
        let world = WORLD.with_borrow_mut(Option::take);
        drop(world);
    }
}

impl WorldState {
    pub(crate) fn new(seed: u64) -> Rc<WorldState> {
        let serial = SERIAL.get() + 1;
        SERIAL.set(serial);
        Rc::new(WorldState {
            serial,
            seed,
            clock: Cell::new(0),
            streams: Streams::new(seed),
            events: RefCell::default(),
            events_made: Cell::new(0),
            executor: Executor::default(),
            hosts: RefCell::new(vec![Host::control()]),
            disks: Disks::default(),
            network: Network::default(),
            place: Cell::new(CONTROL),
            trace: Cell::new(mix(seed)),
            polls: Cell::new(0),
            notes: RefCell::default(),
            kills: RefCell::default(),
            failure: RefCell::new(None),
        })
    }

    pub(crate) fn serial(&self) -> u64 {
        self.serial
    }

    pub(crate) fn seed(&self) -> u64 {
        self.seed
    }

    /// Virtual nanoseconds since the world began. Hosts see them through their own clocks.
    pub(crate) fn now_ns(&self) -> u64 {
        self.clock.get()
    }

    fn wall_ns(&self) -> u64 {
        WALL_START_NS + self.clock.get()
    }

    /// The place of the current task, or [`CONTROL`] between tasks.
    pub(crate) fn place(&self) -> Location {
        self.place.get()
    }

    /// The monotonic clock of the running task's host.
    pub(crate) fn monotonic_ns(&self) -> u64 {
        self.hosts.borrow()[self.place().host.index()].monotonic_start_ns + self.now_ns()
    }

    /// The wall clock of the running task's host.
    pub(crate) fn wall_ms(&self) -> i64 {
        let skew_ms = self.hosts.borrow()[self.place().host.index()].wall_skew_ms;
        let ms = i64::try_from(self.wall_ns() / 1_000_000).unwrap_or(i64::MAX);
        ms.saturating_add(skew_ms)
    }

    /// Starts a task beside the running one: in `queue`, or else in the same queue.
    pub(crate) fn spawn<T: 'static>(
        &self,
        queue: Option<Queue>,
        future: impl Future<Output = T> + 'static,
    ) -> SimTask<T> {
        let queue = queue.unwrap_or_else(|| self.executor.queue());
        SimTask::spawn(self, self.place(), queue, future)
    }

    /// Starts a task that goes on while the cores of its host stall.
    pub(crate) fn spawn_thread(&self, future: impl Future<Output = ()> + 'static) {
        let place = Location {
            core: OTHER_THREADS,
            ..self.place()
        };
        SimTask::spawn(self, place, Queue::Foreground, future).detach();
    }

    /// Whether the running task must let others run.
    pub(crate) fn time_is_used_up(&self) -> bool {
        self.below(RandomStream::Schedule, YIELDS_ONE_IN) == 0
    }

    /// A random number for the broker's code.
    pub(crate) fn draw_for_code(&self) -> u64 {
        self.draw(RandomStream::Code)
    }

    pub(crate) fn draw(&self, stream: RandomStream) -> u64 {
        self.streams.next(stream)
    }

    /// A random number below `end`, which must not be 0.
    pub(crate) fn below(&self, stream: RandomStream, end: u64) -> u64 {
        self.streams.below(stream, end)
    }

    /// Returns true `per_million` times in a million. Draws no number for 0, so that a disabled
    /// fault does not change the stream.
    pub(crate) fn chance(&self, stream: RandomStream, per_million: u32) -> bool {
        per_million > 0 && self.streams.below(stream, 1_000_000) < u64::from(per_million)
    }

    /// Schedules `event` at a time, at the earliest now. Events of the same time happen in the
    /// order of their creation.
    pub(crate) fn at(
        &self,
        when_ns: u64,
        event: impl FnOnce(&Rc<WorldState>) + 'static,
    ) -> EventKey {
        let number = self.events_made.get();
        self.events_made.set(number + 1);
        let key = (when_ns.max(self.clock.get()), number);
        self.events.borrow_mut().insert(key, Box::new(event));
        key
    }

    /// Schedules `event` after some nanoseconds.
    pub(crate) fn after(&self, ns: u64, event: impl FnOnce(&Rc<WorldState>) + 'static) -> EventKey {
        self.at(self.clock.get().saturating_add(ns), event)
    }

    /// Cancels an event, if it has not happened.
    pub(crate) fn forget(&self, key: EventKey) {
        let event = self.events.borrow_mut().remove(&key);
        drop(event);
    }

    /// When a timer fires that is due at this time.
    pub(crate) fn late(&self, due_ns: u64) -> u64 {
        due_ns.saturating_add(self.below(RandomStream::Schedule, TIMER_LATE_NS_MAX))
    }

    /// Adds `value` to the trace hash. Two runs of one seed must give the same hash.
    pub(crate) fn trace(&self, value: u64) {
        self.trace.set(mix(self.trace.get().rotate_left(5) ^ value));
    }

    pub(crate) fn trace_hash(&self) -> u64 {
        self.trace.get()
    }

    pub(crate) fn polls(&self) -> u64 {
        self.polls.get()
    }

    /// Records an event, with the time.
    pub(crate) fn note(&self, what: String) {
        let mut notes = self.notes.borrow_mut();
        if notes.len() < NOTES_MAX {
            notes.push((self.clock.get(), what));
        }
    }

    pub(crate) fn notes(&self) -> Vec<(u64, String)> {
        self.notes.borrow().clone()
    }

    /// Whether the place's host is still in the same life. Handles from earlier lives have no
    /// effect.
    pub(crate) fn lives(&self, place: Location) -> bool {
        self.hosts
            .borrow()
            .get(place.host.index())
            .is_some_and(|host| host.alive && host.life == place.life)
    }

    fn may_run(&self, place: Location) -> bool {
        self.hosts
            .borrow()
            .get(place.host.index())
            .is_none_or(|host| host.stalled_until(place.core) <= self.clock.get())
    }

    /// Runs until `ended` returns a value.
    pub(crate) fn drive(
        self: &Rc<Self>,
        budget: Budget,
        ended: impl Fn() -> bool,
    ) -> Result<(), Failure> {
        let deadline = u64::try_from(budget.virtual_time.as_nanos()).unwrap_or(u64::MAX);
        let mut since_event = 0_u64;
        while !ended() {
            if self.clock.get() > deadline {
                return Err(Failure::TimeUp(budget.virtual_time));
            }
            if self.happen(self.clock.get()) {
                since_event = 0;
            }
            let taken = self
                .executor
                .take(&self.streams, |place| self.may_run(place));
            if let Some(taken) = taken {
                since_event += 1;
                if since_event > budget.polls_between_events {
                    return Err(Failure::Livelock {
                        polls: since_event,
                        place: taken.place.to_string(),
                    });
                }
                self.step(taken);
                self.carry_out_kills();
                if let Some(failure) = self.failure.borrow_mut().take() {
                    return Err(failure);
                }
            } else {
                // No task is ready, so time jumps to the next event.
                let next = self.events.borrow().first_key_value().map(|(key, _)| key.0);
                let Some(next) = next else {
                    return Err(Failure::Deadlock);
                };
                self.clock.set(next.max(self.clock.get()));
            }
        }
        Ok(())
    }

    /// Handles all events that are due at `until`. Returns whether there were any.
    fn happen(self: &Rc<Self>, until: u64) -> bool {
        let mut any = false;
        loop {
            let due = {
                let mut events = self.events.borrow_mut();
                match events.first_entry() {
                    Some(entry) if entry.key().0 <= until => Some(entry.remove_entry()),
                    _ => None,
                }
            };
            let Some((key, event)) = due else { break };
            self.trace(key.1);
            event(self);
            any = true;
        }
        any
    }

    fn step(&self, taken: super::executor::TakenTask) {
        let id = taken.id;
        let place = taken.place;
        self.trace(id);
        self.trace(self.clock.get());
        self.polls.set(self.polls.get() + 1);
        self.place.set(place);
        let polled = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            self.executor.poll(taken);
        }));
        if let Err(panic) = polled {
            self.panicked(id, place, panic.as_ref());
        }
        self.place.set(CONTROL);
        let cost = self.below(RandomStream::Schedule, POLL_NS_MAX);
        self.clock.set(self.clock.get() + cost);
    }

    fn panicked(&self, id: TaskId, place: Location, panic: &(dyn Any + Send)) {
        self.executor.forget(id);
        let message = panic
            .downcast_ref::<String>()
            .cloned()
            .or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()))
            .unwrap_or_else(|| "a panic without a message".to_owned());
        let survives = {
            let mut hosts = self.hosts.borrow_mut();
            let host = hosts.get_mut(place.host.index());
            host.is_some_and(|host| {
                host.panics.push(message.clone());
                host.panic_is_death
            })
        };
        if survives {
            // The broker's process aborts on any panic.
            self.kills
                .borrow_mut()
                .push((place.host, place.life, Kill::Process));
            return;
        }
        *self.failure.borrow_mut() = Some(Failure::Panicked {
            place: place.to_string(),
            message,
        });
    }

    /// Ends the process of the current task with an error, once the task has yielded.
    pub(crate) fn halt(&self, reason: &str) {
        let place = self.place();
        if let Some(host) = self.hosts.borrow_mut().get_mut(place.host.index()) {
            host.halted = Some(reason.to_owned());
        }
        self.end_process(&format!("it halted: {reason}"));
    }

    /// Ends the process of the current task, once the task has yielded.
    pub(crate) fn end_process(&self, why: &str) {
        let place = self.place();
        self.note(format!("host {} ends: {why}", place.host.0));
        self.kills
            .borrow_mut()
            .push((place.host, place.life, Kill::Process));
    }

    fn carry_out_kills(self: &Rc<Self>) {
        loop {
            let next = self.kills.borrow_mut().pop();
            let Some((host, life, how)) = next else {
                return;
            };
            let still = self.hosts.borrow()[host.index()].life == life;
            if still {
                self.kill(host, how);
            }
        }
    }

    /// Kills a host. First its handles become invalid, then its tasks are dropped. So their
    /// destructors cannot reach the disk or the network.
    pub(crate) fn kill(self: &Rc<Self>, id: HostId, how: Kill) {
        assert_ne!(id, CONTROL.host, "the body's own host can't be killed");
        let life = {
            let mut hosts = self.hosts.borrow_mut();
            let host = &mut hosts[id.index()];
            if !host.alive {
                return;
            }
            host.alive = false;
            if how == Kill::Power {
                host.tmpfs.clear();
            }
            host.life
        };
        self.note(format!("host {} killed: {how:?}", id.0));
        self.disks.killed(self, id, how);
        self.network.killed(self, id, how);
        let before = self.place.replace(Location {
            host: id,
            core: 0,
            life,
        });
        let bodies = self
            .executor
            .remove(|place| place.host == id && place.life == life);
        for body in bodies {
            drop(body);
        }
        self.place.set(before);
        let waiting = std::mem::take(&mut self.hosts.borrow_mut()[id.index()].death_wakers);
        for waker in waiting {
            waker.wake();
        }
    }

    /// Drops everything, in the order that destructors need.
    pub(crate) fn tear_down(&self) {
        for host in self.hosts.borrow_mut().iter_mut() {
            host.alive = false;
        }
        let bodies = self.executor.remove(|_| true);
        for body in bodies {
            drop(body);
        }
        let events = std::mem::take(&mut *self.events.borrow_mut());
        drop(events);
    }
}
