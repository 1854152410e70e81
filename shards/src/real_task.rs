//! Real tasks that can be cancelled.
//!
//! glommio 0.12 leaks the memory of every task that is cancelled while it waits, because
//! `JoinHandle::cancel` and `schedule` both count a reference. So tasks are never cancelled through
//! glommio. They are asked to end, and then drop their future themselves. Tasks of our own
//! scheduler end in the same way.

use std::cell::Cell;
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use crate::activity::{CountedTask, StallWatch};
use crate::scheduler::{self, JoinHandle};
use crate::spin::Turn;

/// The state that a task and its handle share.
#[derive(Default)]
struct Cancellation {
    given_up: Cell<bool>,
    /// The task's waker, while it waits.
    waker: Cell<Option<Waker>>,
}

impl Cancellation {
    fn remember(&self, waker: &Waker) {
        let known = self.waker.take().filter(|known| known.will_wake(waker));
        self.waker.set(Some(known.unwrap_or_else(|| waker.clone())));
    }

    fn give_up(&self) {
        self.given_up.set(true);
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}

/// A task of either backend. Its value is `None` if it was cancelled.
enum BackendTask<T> {
    Glommio(glommio::Task<Option<T>>),
    Scheduled(JoinHandle<Option<T>>),
}

impl<T> BackendTask<T> {
    fn detach(self) {
        if let BackendTask::Glommio(task) = self {
            drop(task.detach());
        }
    }
}

impl<T> Future for BackendTask<T> {
    type Output = Option<T>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<T>> {
        match self.get_mut() {
            BackendTask::Glommio(task) => Pin::new(task).poll(cx),
            BackendTask::Scheduled(task) => Pin::new(task).poll(cx),
        }
    }
}

/// The handle of a task.
pub(crate) struct RealTask<T> {
    /// `None` after the task was detached.
    task: Option<BackendTask<T>>,
    link: Rc<Cancellation>,
}

/// A task that no executor has yet.
pub(crate) struct TaskBody<T> {
    name: &'static str,
    link: Rc<Cancellation>,
    run: Pin<Box<dyn Future<Output = Option<T>>>>,
}

impl<T: 'static> TaskBody<T> {
    pub(crate) fn new(background: bool, future: impl Future<Output = T> + 'static) -> TaskBody<T> {
        let link = Rc::new(Cancellation::default());
        TaskBody {
            name: std::any::type_name_of_val(&future),
            run: Box::pin(Run {
                link: Rc::clone(&link),
                background,
                _counted: CountedTask::new(),
                future,
            }),
            link,
        }
    }

    /// Runs it with our own scheduler, in `queue` or in the caller's.
    pub(crate) fn schedule(self, queue: Option<usize>) -> RealTask<T> {
        let task = scheduler::spawn(queue, self.name, self.run);
        RealTask {
            task: Some(BackendTask::Scheduled(task)),
            link: self.link,
        }
    }

    /// Runs it with glommio, in `queue` or in the caller's.
    pub(crate) fn give_to_glommio(self, queue: Option<glommio::TaskQueueHandle>) -> RealTask<T> {
        let TaskBody { link, mut run, .. } = self;
        // glommio polls a new task within the call that spawns it, where the caller may hold what
        // the task needs. The other executors do not, so the task starts later here too.
        let mut has_begun = false;
        let later = std::future::poll_fn(move |cx| {
            if std::mem::replace(&mut has_begun, true) {
                return run.as_mut().poll(cx);
            }
            cx.waker().wake_by_ref();
            Poll::Pending
        });
        let task = match queue {
            Some(queue) => glommio::spawn_local_into(later, queue)
                .expect("the queue was made with this executor"),
            None => glommio::spawn_local(later),
        };
        RealTask {
            task: Some(BackendTask::Glommio(task)),
            link,
        }
    }
}

impl<T: 'static> RealTask<T> {
    pub(crate) fn detach(mut self) {
        if let Some(task) = self.task.take() {
            task.detach();
        }
    }

    pub(crate) async fn cancel(mut self) -> Option<T> {
        self.link.give_up();
        match self.task.as_mut() {
            Some(task) => task.await,
            None => None,
        }
    }
}

impl<T> Future for RealTask<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        let task = self.task.as_mut().expect("detaching takes the handle");
        Pin::new(task)
            .poll(cx)
            .map(|value| value.expect("giving up takes the handle"))
    }
}

impl<T> Drop for RealTask<T> {
    fn drop(&mut self) {
        if let Some(task) = self.task.take() {
            self.link.give_up();
            task.detach();
        }
    }
}

impl<T> fmt::Debug for RealTask<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RealTask").finish_non_exhaustive()
    }
}

/// Runs a future until it ends or is cancelled.
struct Run<F> {
    link: Rc<Cancellation>,
    background: bool,
    _counted: CountedTask,
    future: F,
}

impl<F: Future> Future for Run<F> {
    type Output = Option<F::Output>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        // SAFETY: nothing is moved out of it. Its future is reached only here, pinned, and is
        // dropped in its place, as `Run` has no `Drop` of its own; and `Run` is `Unpin` only where
        // the future is.
        let Run {
            link,
            background,
            future,
            ..
        } = unsafe { self.get_unchecked_mut() };
        if link.given_up.get() {
            return Poll::Ready(None);
        }
        let _turn = Turn::begin(*background);
        let _watch = StallWatch::begin::<F>();
        // SAFETY: as above.
        let future = unsafe { Pin::new_unchecked(future) };
        let _measured = crate::polls::PollMeasurement::begin();
        if let Poll::Ready(value) = future.poll(cx) {
            link.waker.take();
            return Poll::Ready(Some(value));
        }
        if link.given_up.get() {
            // The future ended by itself.
            return Poll::Ready(None);
        }
        link.remember(cx.waker());
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use std::rc::Weak;

    use super::*;
    use crate::{run_alone, spawn, yield_now};

    /// A future that never ends, and whether it is still there.
    fn waiting() -> (impl Future<Output = ()>, Weak<()>) {
        let there = Rc::new(());
        let seen = Rc::downgrade(&there);
        let future = async move {
            std::future::pending::<()>().await;
            drop(there);
        };
        (future, seen)
    }

    #[test]
    fn a_task_starts_after_the_call_that_spawned_it() {
        // Proves that the caller may hold a borrow that the task needs.
        run_alone(async {
            let shared = Rc::new(std::cell::RefCell::new(0));
            let same = Rc::clone(&shared);
            let task = {
                let mut held = shared.borrow_mut();
                let task = spawn(async move { *same.borrow_mut() += 1 });
                *held = 7;
                task
            };
            task.await;
            assert_eq!(*shared.borrow(), 8);
        })
        .expect("an executor");
    }

    #[test]
    fn a_task_that_is_given_up_drops_its_future() {
        // Proves that dropping a task drops its future, before and after the first poll, and that a
        // task that has ended still returns its value.
        run_alone(async {
            let (future, there) = waiting();
            let task = spawn(future);
            yield_now().await;
            drop(task);
            yield_now().await;
            assert!(there.upgrade().is_none());

            let (future, there) = waiting();
            drop(spawn(future));
            yield_now().await;
            assert!(there.upgrade().is_none());

            let (future, there) = waiting();
            assert_eq!(spawn(future).cancel().await, None);
            assert!(there.upgrade().is_none());

            let task = spawn(async { 7 });
            yield_now().await;
            assert_eq!(task.cancel().await, Some(7));
        })
        .expect("an executor");
    }

    #[test]
    fn a_task_may_give_itself_up_and_a_detached_one_goes_on() {
        // Proves that a handle within its own task ends it, and that detaching ends nothing.
        run_alone(async {
            let handle = Rc::new(Cell::new(None::<crate::Task<()>>));
            let (future, there) = waiting();
            let own = Rc::clone(&handle);
            let task = spawn(async move {
                yield_now().await;
                drop(own.take());
                future.await;
            });
            handle.set(Some(task));
            yield_now().await;
            yield_now().await;
            yield_now().await;
            assert!(there.upgrade().is_none());

            let done = Rc::new(Cell::new(false));
            let set = Rc::clone(&done);
            spawn(async move {
                yield_now().await;
                set.set(true);
            })
            .detach();
            yield_now().await;
            yield_now().await;
            assert!(done.get());
        })
        .expect("an executor");
    }
}
