//! Which panics the process survives, and how a caller catches them.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::cell::OnceCell;
use std::future::poll_fn;
use std::io::{Write, stderr};
use std::panic::{AssertUnwindSafe, PanicHookInfo, catch_unwind};
use std::sync::{Mutex, MutexGuard, Once, PoisonError};
use std::task::Poll;

use streambus_profile::stack_trace;

use crate::Service;

thread_local! {
    /// The service that has started this thread.
    static OWNER: OnceCell<Service> = const { OnceCell::new() };
}

/// Some work has panicked. Only the log has the message, because it may quote another user's data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("this met a bug in StreamBus; the node's log has the place, please report it")]
pub struct Panicked;

/// Makes the calling thread one of this service.
pub(crate) fn adopt_thread(service: &Service) {
    static HOOK: Once = Once::new();
    // The node has set its own hook by now. It stays in force for all other threads.
    HOOK.call_once(|| {
        let of_node = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            if let Some(service) = owner() {
                return report(&service, info);
            }
            // The node aborts, so the thread of the log would come too late.
            let _ = writeln!(stderr(), "stack: {}", stack_trace());
            of_node(info);
        }));
    });
    OWNER.with(|owner| {
        owner.get_or_init(|| service.clone());
    });
}

pub(crate) fn owner() -> Option<Service> {
    OWNER.try_with(|owner| owner.get().cloned()).ok()?
}

fn report(service: &Service, info: &PanicHookInfo<'_>) {
    service.count_panic();
    if !tracing::enabled!(tracing::Level::ERROR) {
        eprintln!("the service {} {info}", service.name());
        return;
    }
    let frames = Some(Backtrace::capture()).filter(|it| it.status() == BacktraceStatus::Captured);
    tracing::error!(
        service = service.name(),
        place = info.location().map(tracing::field::display),
        panic = info.payload_as_str(),
        stack = stack_trace(),
        backtrace = frames.map(tracing::field::display),
        "a service met a bug, and the broker goes on; please report it"
    );
}

/// Logs a failure that no caller has caused, with the calls that led to it.
pub fn log_internal_error(error: &str) {
    tracing::error!(
        error,
        stack = stack_trace(),
        "an internal error has failed a call; please report it"
    );
}

/// Runs work on the calling thread, which must be one of a [`Service`].
///
/// # Errors
/// If it panics. Drop whatever it may have changed in part.
pub fn catch<T>(work: impl FnOnce() -> T) -> Result<T, Panicked> {
    catch_unwind(AssertUnwindSafe(work)).map_err(|_| Panicked)
}

/// As [`catch`], for a future.
///
/// # Errors
/// If it panics.
pub fn catch_async<F: Future>(work: F) -> impl Future<Output = Result<F::Output, Panicked>> {
    let mut work = Box::pin(work);
    poll_fn(move |cx| match catch(|| work.as_mut().poll(cx)) {
        Ok(polled) => polled.map(Ok),
        Err(panicked) => Poll::Ready(Err(panicked)),
    })
}

/// Locks a mutex also after a panic of its last holder, so that one failed call fails no other.
/// The content must be sound between any two statements, or be dropped at the restart.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
