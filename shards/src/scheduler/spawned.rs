//! A future that was given to the scheduler, and the handle to its value.

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker, ready};

/// A task, whatever the type of its value.
pub(super) trait Runnable {
    /// Polls the future. Once it is ready, it is dropped before the handle learns of it.
    fn poll(&self) -> Poll<()> {
        self.poll_with(self.waker())
    }

    /// The same with a waker that stands for the task's own.
    fn poll_with(&self, waker: &Waker) -> Poll<()>;

    fn waker(&self) -> &Waker;

    fn name(&self) -> &'static str;

    /// Drops the future before its end. The handle never resolves.
    fn abandon(&self);
}

pub(super) struct Spawned<T> {
    /// The type of the future. A stack lacks the task's function where that was inlined.
    name: &'static str,
    /// `None` after its end.
    future: RefCell<Option<Pin<Box<dyn Future<Output = T>>>>>,
    waker: Waker,
    value: Cell<Option<T>>,
    /// The task that awaits the handle.
    joiner: Cell<Option<Waker>>,
}

impl<T: 'static> Spawned<T> {
    pub(super) fn with_handle(
        name: &'static str,
        future: Pin<Box<dyn Future<Output = T>>>,
        waker: Waker,
    ) -> (Rc<dyn Runnable>, JoinHandle<T>) {
        let spawned = Rc::new(Spawned {
            name,
            future: RefCell::new(Some(future)),
            waker,
            value: Cell::new(None),
            joiner: Cell::new(None),
        });
        let handle = JoinHandle(Rc::clone(&spawned));
        (spawned, handle)
    }
}

impl<T> Runnable for Spawned<T> {
    fn waker(&self) -> &Waker {
        &self.waker
    }

    fn name(&self) -> &'static str {
        self.name
    }

    #[inline]
    fn poll_with(&self, waker: &Waker) -> Poll<()> {
        let mut future = self.future.borrow_mut();
        let running = future.as_mut().expect("an ended task is not polled");
        let value = ready!(running.as_mut().poll(&mut Context::from_waker(waker)));
        *future = None;
        self.value.set(Some(value));
        if let Some(joiner) = self.joiner.take() {
            joiner.wake();
        }
        Poll::Ready(())
    }

    fn abandon(&self) {
        drop(self.future.take());
    }
}

/// Resolves to the value of a task. Dropping it lets the task continue.
pub(crate) struct JoinHandle<T>(Rc<Spawned<T>>);

impl<T> Future for JoinHandle<T> {
    type Output = T;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        if let Some(value) = self.0.value.take() {
            return Poll::Ready(value);
        }
        self.0.joiner.set(Some(cx.waker().clone()));
        Poll::Pending
    }
}
