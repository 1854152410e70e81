//! Carries the request for a dump of tasks to the cores and the control thread, and their answers
//! back.

use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use crate::Doorbell;

/// Returns the addresses of its callers.
pub type Unwinder = fn() -> Vec<u64>;
/// The number of tasks for each name and list of stacks. `None` if the executor can't tell.
pub type TaskCounts = Option<BTreeMap<(&'static str, Vec<Vec<u64>>), u64>>;
type DumpRequest = (Unwinder, SyncSender<TaskCounts>);

/// More requests wait only for a thread that is stuck.
const REQUESTS_MAX: usize = 8;

static THREADS: OnceLock<Mutex<Vec<DumpedThread>>> = OnceLock::new();

struct DumpedThread {
    name: String,
    requests: SyncSender<DumpRequest>,
    bell: Arc<Doorbell>,
}

/// Has the threads that start from now on answer.
pub fn enable() {
    THREADS.get_or_init(Mutex::default);
}

/// If dumps are enabled, returns a task for the calling thread, which answers with `dump`.
pub fn answer<F: Future<Output = TaskCounts>>(
    dump: impl Fn(Unwinder) -> F,
) -> Option<impl Future<Output = ()>> {
    let mut threads = THREADS
        .get()?
        .lock()
        .unwrap_or_else(PoisonError::into_inner);
    let (requests, received) = sync_channel(REQUESTS_MAX);
    let bell = Arc::<Doorbell>::default();
    let name = std::thread::current().name().unwrap_or_default().to_owned();
    threads.push(DumpedThread {
        name,
        requests,
        bell: Arc::clone(&bell),
    });
    threads.sort_by_key(|thread| (thread.name.len(), thread.name.clone()));
    Some(async move {
        loop {
            bell.rung().await;
            while let Ok((own_stack, reply)) = received.try_recv() {
                // The caller may have given up.
                let _ = reply.try_send(dump(own_stack).await);
            }
        }
    })
}

/// Asks all threads. Returns the name of each, and where its answer arrives.
pub fn ask(own_stack: Unwinder) -> Vec<(String, Receiver<TaskCounts>)> {
    ask_some(own_stack, |_| true)
}

/// The same for the threads whose names `is_wanted` accepts.
pub fn ask_some(
    own_stack: Unwinder,
    is_wanted: impl Fn(&str) -> bool,
) -> Vec<(String, Receiver<TaskCounts>)> {
    let Some(threads) = THREADS.get() else {
        return Vec::new();
    };
    let threads = threads.lock().unwrap_or_else(PoisonError::into_inner);
    let wanted = threads.iter().filter(|thread| is_wanted(&thread.name));
    let asked = wanted.map(|thread| {
        let (reply, answer) = sync_channel(1);
        // A failure drops `reply`, which the caller sees.
        let _ = thread.requests.try_send((own_stack, reply));
        thread.bell.ring();
        (thread.name.clone(), answer)
    });
    asked.collect()
}
