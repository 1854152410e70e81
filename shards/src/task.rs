//! Tasks, which run on the core that spawns them.

use std::cell::Cell;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use glommio::{Latency, Shares, TaskQueueHandle};

use crate::real_task::{RealTask, TaskBody};
use crate::scheduler;
use crate::sim::{executor::SimTask, world};
use crate::spin;

/// The priority of a task. Tasks that clients wait for come first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Queue {
    /// Connections, appends, and reads from memory.
    Foreground,
    /// Reads from disk: after everything in the foreground, before the background.
    ColdRead,
    /// Flushes, merges, retention.
    Background,
    /// Verification of tables, after everything else.
    Scrub,
}

/// How busy queues divide the time of a core, in the order of [`Queue`].
pub(crate) const SHARES: [usize; 4] = [1_000, 200, 100, 20];

#[derive(Clone, Copy)]
struct Queues {
    foreground: TaskQueueHandle,
    cold_read: TaskQueueHandle,
    background: TaskQueueHandle,
    scrub: TaskQueueHandle,
}

thread_local! {
    static QUEUES: Cell<Option<Queues>> = const { Cell::new(None) };
}

/// Creates glommio's queues. Called once, before the executor's first task.
pub(crate) fn create_queues() {
    let executor = glommio::executor();
    let shares = |queue: Queue| Shares::Static(SHARES[queue as usize]);
    let queues = Queues {
        // The queue that every executor has from the start, with 1,000 shares. Its first task runs
        // there, and so do the tasks that this one spawns.
        foreground: TaskQueueHandle::default(),
        cold_read: executor.create_task_queue(
            shares(Queue::ColdRead),
            Latency::NotImportant,
            "cold-read",
        ),
        background: executor.create_task_queue(
            shares(Queue::Background),
            Latency::NotImportant,
            "background",
        ),
        scrub: executor.create_task_queue(shares(Queue::Scrub), Latency::NotImportant, "scrub"),
    };
    QUEUES.set(Some(queues));
}

/// A running task. Dropping it cancels the task; [`Task::detach`] lets it continue.
#[must_use = "a dropped task is cancelled: keep it, await it or detach it"]
#[derive(Debug)]
pub struct Task<T>(TaskHandle<T>);

#[derive(Debug)]
enum TaskHandle<T> {
    Real(RealTask<T>),
    Sim(SimTask<T>),
}

impl<T: 'static> Task<T> {
    pub(crate) fn simulated(task: SimTask<T>) -> Task<T> {
        Task(TaskHandle::Sim(task))
    }

    /// Lets the task continue without a handle.
    pub fn detach(self) {
        match self.0 {
            TaskHandle::Real(task) => task.detach(),
            TaskHandle::Sim(task) => task.detach(),
        }
    }

    /// Lets the task run to its end even if the returned handle is dropped. For work that others
    /// depend on once it has begun.
    pub fn lasting(self) -> LastingTask<T> {
        LastingTask(Some(self))
    }

    /// Cancels the task at its next await, and waits until it has been dropped.
    pub async fn cancel(self) -> Option<T> {
        match self.0 {
            TaskHandle::Real(task) => task.cancel().await,
            TaskHandle::Sim(task) => task.cancel().await,
        }
    }
}

/// A task that runs to its end even if this handle is dropped. See [`Task::lasting`].
#[derive(Debug)]
pub struct LastingTask<T: 'static>(Option<Task<T>>);

impl<T> Future for LastingTask<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        let task = self.0.as_mut().expect("only dropping takes the task");
        Pin::new(task).poll(cx)
    }
}

impl<T> Drop for LastingTask<T> {
    fn drop(&mut self) {
        if let Some(task) = self.0.take() {
            task.detach();
        }
    }
}

impl<T> Future for Task<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        match &mut self.0 {
            TaskHandle::Real(task) => Pin::new(task).poll(cx),
            TaskHandle::Sim(task) => Pin::new(task).poll(cx),
        }
    }
}

/// Runs a future on this core, in the queue of the calling task.
pub fn spawn<T: 'static>(future: impl Future<Output = T> + 'static) -> Task<T> {
    start(None, future)
}

/// Starts a future at once, and continues it in a task as [`spawn`] does. Everything before its
/// first wait is done when this returns. So several futures start in the order of the calls,
/// whereas ready tasks run in any order.
pub fn spawn_begun<T: 'static>(future: impl Future<Output = T> + 'static) -> Task<T> {
    let mut future = Box::pin(future);
    // The task polls the future again and registers its own waker.
    let mut begun = Some(
        future
            .as_mut()
            .poll(&mut Context::from_waker(Waker::noop())),
    );
    spawn(std::future::poll_fn(move |cx| match begun.take() {
        Some(Poll::Ready(value)) => Poll::Ready(value),
        _ => future.as_mut().poll(cx),
    }))
}

/// Runs a future on this core, in the given queue.
pub fn spawn_in<T: 'static>(queue: Queue, future: impl Future<Output = T> + 'static) -> Task<T> {
    start(Some(queue), future)
}

/// Each executor gets a boxed future, so that it is not compiled again for each caller.
fn start<T: 'static>(queue: Option<Queue>, future: impl Future<Output = T> + 'static) -> Task<T> {
    if let Some(world) = world::current() {
        let future: Pin<Box<dyn Future<Output = T>>> = Box::pin(future);
        return Task::simulated(world.spawn(queue, future));
    }
    let background = queue.map_or_else(spin::in_background, |queue| queue != Queue::Foreground);
    start_real(queue, TaskBody::new(background, future))
}

fn start_real<T: 'static>(queue: Option<Queue>, body: TaskBody<T>) -> Task<T> {
    if scheduler::is_running() {
        let queue = queue.map(|queue| queue as usize);
        return Task(TaskHandle::Real(body.schedule(queue)));
    }
    let handle = queue.zip(QUEUES.get()).map(|(queue, queues)| match queue {
        Queue::Foreground => queues.foreground,
        Queue::ColdRead => queues.cold_read,
        Queue::Background => queues.background,
        Queue::Scrub => queues.scrub,
    });
    Task(TaskHandle::Real(body.give_to_glommio(handle)))
}

/// Lets other tasks run if this one has used up its time.
pub async fn yield_if_needed() {
    if let Some(world) = world::current() {
        if world.time_is_used_up() {
            yield_once().await;
        }
        return;
    }
    if scheduler::is_running() {
        if scheduler::slice_is_over() {
            yield_once().await;
        }
        return;
    }
    glommio::yield_if_needed().await;
}

/// Lets every other ready task run once.
pub async fn yield_now() {
    if world::current().is_some() || scheduler::is_running() {
        return yield_once().await;
    }
    glommio::executor().yield_now().await;
}

async fn yield_once() {
    let mut yielded = false;
    std::future::poll_fn(|cx| {
        if yielded {
            return Poll::Ready(());
        }
        yielded = true;
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
