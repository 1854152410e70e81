//! The executor on epoll by itself, and the facade's own tests on it.

use std::cell::{Cell, RefCell};
use std::future::{pending, poll_fn};
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Poll;
use std::thread;

use atomic_waker::AtomicWaker;

use super::*;
use crate::node::run_alone_on;
use crate::probe::thread_cpu_time;
use crate::seccomp::pass_without_io_uring;
use crate::{Backend, Queue, now, sleep, spawn, spawn_in, timeout, yield_if_needed, yield_now};

const PATIENCE: Duration = Duration::from_mins(1);

fn on_epoll<T>(future: impl Future<Output = T>) -> T {
    run_alone_on(Backend::Epoll, future).unwrap()
}

/// Without the heartbeat, which would hide a lost wake-up.
fn without_heartbeat<T>(future: impl Future<Output = T>) -> T {
    EpollExecutor::new(false).unwrap().run(async {
        timers::start();
        let value = future.await;
        timers::end().await;
        Sockets::end().await;
        value
    })
}

#[test]
fn the_facade_passes_its_tests_where_io_uring_is_forbidden() {
    pass_without_io_uring(&[
        "buffer::block::",
        "disk::tests::a_",
        "disk::tests::dropped_",
        "disk::tests::files_",
        "disk::tests::more_",
        "disk::tests::names_",
        "net::tests::",
        "node::tests::",
        "real_task::",
        "timers::tests::",
    ]);
}

#[test]
fn ready_tasks_run_in_the_order_of_their_wakes() {
    on_epoll(async {
        let order = Rc::new(RefCell::new(Vec::new()));
        let tasks = [0, 1, 2].map(|number| {
            let order = Rc::clone(&order);
            spawn(async move {
                order.borrow_mut().push(number);
                yield_now().await;
                order.borrow_mut().push(number + 10);
            })
        });
        for task in tasks {
            task.await;
        }
        assert_eq!(*order.borrow(), [0, 1, 2, 10, 11, 12]);
    });
}

#[test]
fn no_wake_from_another_thread_is_lost() {
    // Proves the doorbell: each wake comes at another point of the executor's way to its sleep.
    const ROUNDS: u64 = 5_000;
    let asked = AtomicU64::new(0);
    let waker = AtomicWaker::new();
    let (answer, answers) = std::sync::mpsc::channel();
    thread::scope(|scope| {
        let asked = &asked;
        let waker = &waker;
        scope.spawn(move || {
            for round in 1..=ROUNDS {
                asked.store(round, Ordering::Relaxed);
                waker.wake();
                while answers.recv().unwrap() < round {}
            }
        });
        without_heartbeat(async move {
            for round in 1..=ROUNDS {
                let came = poll_fn(|cx| {
                    waker.register(cx.waker());
                    let is_asked = asked.load(Ordering::Relaxed) == round;
                    if is_asked {
                        Poll::Ready(())
                    } else {
                        Poll::Pending
                    }
                });
                let began = now();
                timeout(PATIENCE, came).await.unwrap();
                assert!(began.elapsed() < PATIENCE, "the timer woke round {round}");
                answer.send(round).unwrap();
                (0..round % 200).for_each(|_| std::hint::spin_loop());
            }
        });
    });
}

#[test]
fn a_core_sleeps_until_its_next_timer() {
    // Proves that the alarm follows a timer that is earlier than the last one, that it is set again
    // after it has rung, and that the core does not spin meanwhile.
    without_heartbeat(async {
        let _far = spawn(sleep(PATIENCE));
        let began = now();
        let before = thread_cpu_time();
        FileThreads::run(|| thread::sleep(Duration::from_millis(5))).await;
        for _ in 0..5 {
            sleep(Duration::from_millis(200)).await;
        }
        let used = thread_cpu_time().saturating_sub(before);
        assert!((Duration::from_secs(1)..PATIENCE).contains(&began.elapsed()));
        assert!(used < Duration::from_millis(500), "{used:?} of CPU time");
    });
}

#[test]
fn a_busy_core_serves_timers_files_and_every_queue() {
    // Proves that tasks which never wait hold up nothing else.
    without_heartbeat(async {
        let _busy = [Queue::Foreground, Queue::Background].map(|queue| {
            spawn_in(queue, async {
                loop {
                    yield_if_needed().await;
                }
            })
        });
        sleep(Duration::from_millis(2)).await;
        assert_eq!(FileThreads::run(|| 7).await, 7);
        assert_eq!(spawn_in(Queue::Scrub, async { 8 }).await, 8);
    });
}

#[test]
fn the_waker_of_an_ended_task_wakes_no_other() {
    // Proves it for the task that gets the same slot, and after the end of the executor.
    let stale = on_epoll(async {
        let own_waker = poll_fn(|cx| {
            cx.waker().wake_by_ref();
            Poll::Ready(cx.waker().clone())
        });
        let stale = spawn(own_waker).await;
        let polls = Rc::new(Cell::new(0));
        let counted = Rc::clone(&polls);
        let _next = spawn(poll_fn(move |_| {
            counted.update(|polls| polls + 1);
            Poll::<()>::Pending
        }));
        for _ in 0..3 {
            stale.wake_by_ref();
            yield_now().await;
        }
        assert_eq!(polls.get(), 1);
        stale
    });
    stale.wake();
}

#[test]
fn an_executor_drops_the_tasks_that_it_leaves() {
    // Proves it also for a task that a destructor spawns, and that the thread can have another
    // executor afterwards.
    struct Spawner(Rc<()>);
    impl Drop for Spawner {
        fn drop(&mut self) {
            let held = Rc::clone(&self.0);
            spawn(async move { drop(held) }).detach();
        }
    }
    for _ in 0..2 {
        let counted = Rc::new(());
        on_epoll(async {
            let spawner = Spawner(Rc::clone(&counted));
            let wait = async move {
                pending::<()>().await;
                drop(spawner);
            };
            spawn(wait).detach();
            yield_now().await;
        });
        assert_eq!(Rc::strong_count(&counted), 1);
    }
}

#[test]
fn a_task_that_is_woken_last_runs_after_a_chain_of_others() {
    // The thread may lose its CPU for a whole slice, so one of several attempts must show it.
    let attempt = || {
        on_epoll(async {
            let order = Rc::new(RefCell::new(Vec::new()));
            let waker = Rc::new(Cell::new(None));
            let last = spawn({
                let order = Rc::clone(&order);
                let waker = Rc::clone(&waker);
                async move {
                    let mut has_waited = false;
                    poll_fn(|cx| {
                        waker.set(Some(cx.waker().clone()));
                        if std::mem::replace(&mut has_waited, true) {
                            return Poll::Ready(());
                        }
                        Poll::Pending
                    })
                    .await;
                    order.borrow_mut().push("last");
                }
            });
            yield_now().await;
            crate::wake_last(waker.take().unwrap());
            spawn(async {}).await;
            order.borrow_mut().push("chain");
            last.await;
            order.take()
        })
    };
    assert!((0..100).any(|_| attempt() == ["chain", "last"]));
}
