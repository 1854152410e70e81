//! The guarantees of the threads for files. Jobs wait at a gate, so no test depends on timing.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, RwLock};
use std::thread::ThreadId;
use std::time::Duration;

use super::*;
use crate::node::run_alone_on;
use crate::{Backend, Buf, File, OpenOptions, Queue, Task, sleep, spawn, spawn_in, yield_now};

fn on_epoll<T>(future: impl Future<Output = T>) -> T {
    run_alone_on(Backend::Epoll, future).unwrap()
}

/// Holds jobs until it is dropped.
struct Gate(Arc<AtomicBool>);

impl Gate {
    fn new() -> Gate {
        Gate(Arc::default())
    }

    /// A function that returns when the gate is open.
    fn passage(&self) -> impl FnOnce() + Send + use<> {
        let is_open = Arc::clone(&self.0);
        move || {
            while !is_open.load(Ordering::Acquire) {
                thread::sleep(Duration::from_millis(1));
            }
        }
    }

    /// Starts as many jobs in `queue` as may run at a time.
    async fn fill(&self, queue: Queue) -> Vec<Task<()>> {
        let start = |_| spawn_in(queue, FileThreads::run(self.passage()));
        let tasks = (0..RUNNING_MAX).map(start).collect();
        until(|| running() == RUNNING_MAX).await;
        tasks
    }
}

impl Drop for Gate {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Release);
    }
}

fn running() -> usize {
    FILE_THREADS.with_borrow(|own| own.as_ref().unwrap().running.borrow().len())
}

async fn until(holds: impl Fn() -> bool) {
    let began = crate::now();
    while !holds() {
        assert!(began.elapsed() < Duration::from_mins(1), "never came true");
        sleep(Duration::from_millis(1)).await;
    }
}

#[test]
fn a_job_that_has_begun_ends_and_its_output_is_dropped_on_the_core() {
    struct Output(Arc<Mutex<Option<ThreadId>>>);
    impl Drop for Output {
        fn drop(&mut self) {
            *self.0.lock().unwrap() = Some(thread::current().id());
        }
    }
    on_epoll(async {
        let gate = Gate::new();
        let dropped_on = Arc::default();
        let pass = gate.passage();
        let output = Output(Arc::clone(&dropped_on));
        let task = spawn(FileThreads::run(move || (pass(), output)));
        yield_now().await;
        assert!(task.cancel().await.is_none());
        assert_eq!((running(), *dropped_on.lock().unwrap()), (1, None));
        drop(gate);
        until(|| running() == 0).await;
        assert_eq!(*dropped_on.lock().unwrap(), Some(thread::current().id()));
    });
}

#[test]
fn waiting_jobs_begin_in_order_and_a_dropped_one_never() {
    on_epoll(async {
        // One thread passes the second gate, and does the waiting jobs one after the other.
        let gate = Gate::new();
        let second = Gate::new();
        let _one = spawn(FileThreads::run(second.passage()));
        let hold = |_| spawn(FileThreads::run(gate.passage()));
        let _held: Vec<_> = (1..RUNNING_MAX).map(hold).collect();
        let order = Arc::new(RwLock::new(Vec::new()));
        let [a, b, c, d] = [1, 2, 3, 4].map(|number| {
            let order = Arc::clone(&order);
            spawn(FileThreads::run(move || {
                order.write().unwrap().push(number);
            }))
        });
        yield_now().await;
        assert_eq!(running(), RUNNING_MAX);
        assert_eq!((a.cancel().await, c.cancel().await), (None, None));
        drop(second);
        b.await;
        d.await;
        assert_eq!(*order.read().unwrap(), [2, 4]);
    });
}

#[test]
fn the_foreground_does_not_wait_behind_the_background() {
    on_epoll(async {
        let gate = Gate::new();
        let _held = gate.fill(Queue::ColdRead).await;
        let waiting = spawn_in(Queue::Background, FileThreads::run(|| 1));
        sleep(Duration::from_millis(1)).await;
        let commit = crate::timeout(Duration::from_mins(1), FileThreads::run(|| 2));
        assert_eq!(commit.await, Ok(2));
        drop(gate);
        assert_eq!(waiting.await, 1);
    });
}

#[test]
fn a_dropped_write_reaches_its_own_file_or_none() {
    // Proves that a job keeps its descriptor. Otherwise the next file would get that number, and
    // the bytes.
    let home = tempfile::tempdir().unwrap();
    let options = OpenOptions {
        write: true,
        create: true,
        ..OpenOptions::default()
    };
    on_epoll(async {
        for round in 0..200 {
            let own = home.path().join("own");
            let other = home.path().join("other");
            let file = File::open(&own, options).await.unwrap();
            let bytes = Buf::from(vec![round; 8]);
            let write = spawn(async move { file.write_at(0, &bytes).await });
            yield_now().await;
            drop(write.cancel().await);
            let _next = std::fs::File::create(&other).unwrap();
            until(|| running() == 0).await;
            assert_eq!(std::fs::read(own).unwrap(), [round; 8]);
            assert_eq!(std::fs::read(other).unwrap(), []);
        }
    });
}

#[test]
fn an_executor_ends_after_its_jobs() {
    // Proves that no job is left that could write to a file, and that a later one never begins.
    let ended = Arc::new(AtomicBool::new(false));
    let begun = Arc::default();
    on_epoll(async {
        let ended = Arc::clone(&ended);
        let begun = Arc::<AtomicBool>::clone(&begun);
        let slow = move || {
            thread::sleep(Duration::from_millis(50));
            ended.store(true, Ordering::Relaxed);
        };
        spawn(FileThreads::run(slow)).detach();
        let late = async move {
            while FileThreads::exist() {
                yield_now().await;
            }
            FileThreads::run(move || begun.store(true, Ordering::Relaxed)).await;
        };
        spawn(late).detach();
        yield_now().await;
    });
    assert!(ended.load(Ordering::Relaxed));
    assert!(!begun.load(Ordering::Relaxed));
}
