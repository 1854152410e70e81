//! Which connections and calls a server takes.
//!
//! A probe of the node's health needs only a connection. So calls may not use all connections, and
//! a full server closes the one that has been idle for longest. A connection is idle while it has
//! no call: also during its handshake, and while the head of a request arrives.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rustix::process::{Resource, getrlimit};
use streambus_runtime::{StopSignal, Stopper, TurnLimits, Turns, lock, stop_pair};
use tokio::time::{Instant, sleep};

/// A server takes at most this part of the process's open files. The broker leaves it free.
const OPEN_FILES_PER_CONNECTION: u64 = 16;
/// It takes this many connections also if that part is smaller.
const CONNECTIONS_MIN: usize = 64;
/// A new connection has this long for its handshake and its request, however many others come.
const GRACE: Duration = Duration::from_millis(250);
/// How often a server whose connections are all that new looks again.
const FULL_PAUSE: Duration = Duration::from_millis(10);

/// The connections of one server.
pub(crate) struct Admission {
    connections_max: usize,
    pub(crate) calls_max: usize,
    /// The calls again, by their owners. A route learns the owner only after the login.
    pub(crate) shares: Turns,
    table: Mutex<ConnectionTable>,
}

#[derive(Default)]
struct ConnectionTable {
    open: BTreeMap<u64, OpenConnection>,
    accepted: u64,
    calls: usize,
}

struct OpenConnection {
    /// When it was accepted, or last had a request or sent a part of an answer.
    used: Instant,
    calls: usize,
    _closer: Stopper,
}

/// The connections that the limit on open files allows, up to `wanted`.
pub(crate) fn within_open_files(wanted: usize) -> usize {
    let files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let allowed = usize::try_from(files / OPEN_FILES_PER_CONNECTION).unwrap_or(usize::MAX);
    wanted.min(allowed.max(CONNECTIONS_MIN))
}

impl Admission {
    pub(crate) fn new(connections_max: usize) -> Arc<Admission> {
        let eighth = connections_max / 8;
        Arc::new(Admission {
            connections_max,
            calls_max: 7 * eighth,
            // One eighth is left for calls that have not logged in yet.
            shares: Turns::new(TurnLimits {
                shared: 5 * eighth,
                reserved: eighth,
                held_max: 4 * eighth,
                waiting_max: 0,
            }),
            table: Mutex::default(),
        })
    }

    /// Makes room for a connection. It must close at the signal.
    pub(crate) async fn admit(self: &Arc<Self>) -> (Arc<Place>, StopSignal) {
        while !self.make_room(Instant::now()) {
            sleep(FULL_PAUSE).await;
        }
        let mut table = lock(&self.table);
        let (closer, evicted) = stop_pair();
        table.accepted += 1;
        let admission = Arc::clone(self);
        let number = table.accepted;
        let connection = OpenConnection {
            used: Instant::now(),
            calls: 0,
            _closer: closer,
        };
        table.open.insert(number, connection);
        (Arc::new(Place { admission, number }), evicted)
    }

    fn make_room(&self, now: Instant) -> bool {
        let open = &mut lock(&self.table).open;
        if open.len() < self.connections_max {
            return true;
        }
        let idle = open.iter().filter(|(_, one)| one.calls == 0);
        let oldest = idle.map(|(number, one)| (one.used, *number)).min();
        let oldest = oldest.filter(|(used, _)| now >= *used + GRACE);
        oldest.is_some_and(|(_, number)| open.remove(&number).is_some())
    }

    /// Whether a connection should close after its answer. Clients that ask without a pause are
    /// never idle for long enough to be closed otherwise.
    pub(crate) fn is_crowded(&self) -> bool {
        lock(&self.table).open.len() > self.calls_max
    }
}

/// The place of one connection.
pub(crate) struct Place {
    admission: Arc<Admission>,
    number: u64,
}

impl Place {
    /// Records that the connection is of use to its client.
    pub(crate) fn touch(&self) {
        if let Some(own) = lock(&self.admission.table).open.get_mut(&self.number) {
            own.used = Instant::now();
        }
    }

    /// Keeps the connection open until the result is dropped. `None` if too many calls run.
    pub(crate) fn begin_call(self: &Arc<Self>) -> Option<RunningCall> {
        let mut table = lock(&self.admission.table);
        if table.calls >= self.admission.calls_max {
            return None;
        }
        table.open.get_mut(&self.number)?.calls += 1;
        table.calls += 1;
        Some(RunningCall(Arc::clone(self)))
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        lock(&self.admission.table).open.remove(&self.number);
    }
}

/// A request to a mounted route, until the end of its answer.
pub(crate) struct RunningCall(Arc<Place>);

impl Drop for RunningCall {
    fn drop(&mut self) {
        let mut table = lock(&self.0.admission.table);
        table.calls -= 1;
        if let Some(own) = table.open.get_mut(&self.0.number) {
            (own.calls, own.used) = (own.calls - 1, Instant::now());
        }
    }
}
