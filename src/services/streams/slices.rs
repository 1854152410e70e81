//! A thread on which the queries of all tenants take turns.
//!
//! Each poll of a future is a slice. The thread measures it, and gives the next one to the tenant
//! that has had the least time. So a tenant gains nothing by having many tasks.

mod rota;

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Wake, Waker};
use std::time::{Duration, Instant};

use streambus_runtime::{Panicked, Service, Stopper, catch_async, lock, stop_pair};
use streambus_sql::STACK_BYTES;
use streambus_telemetry::Registry;
use tokio::runtime::Builder;
use tokio::sync::{Notify, oneshot};
use tokio::task::yield_now;

use crate::child::{Suspect, Trail};
use crate::error::{RefusalKind, Result};
use crate::owner::Owner;
use rota::Rota;

/// How long a query works before it yields. Changing to another takes three system calls.
pub(crate) const SLICE: Duration = Duration::from_millis(5);

/// The time since some work last yielded.
pub(crate) struct Slice(Instant);

impl Slice {
    pub(crate) fn begin() -> Slice {
        Slice(Instant::now())
    }

    pub(crate) fn is_over(&self) -> bool {
        self.0.elapsed() >= SLICE
    }

    pub(crate) async fn yield_if_over(&mut self) {
        if self.is_over() {
            yield_now().await;
            *self = Slice::begin();
        }
    }
}

/// Dropping it ends its work.
pub(crate) struct SlicedThread {
    mailbox: Arc<Mailbox>,
    _stopper: Stopper,
}

#[derive(Default)]
struct Mailbox {
    new: Mutex<Vec<SlicedWork>>,
    woken: Mutex<Vec<u64>>,
    has_mail: Notify,
}

struct SlicedWork {
    tenant: Arc<str>,
    suspect: Suspect,
    future: Pin<Box<dyn Future<Output = ()> + Send>>,
}

struct WorkWaker(u64, Arc<Mailbox>);

impl Wake for WorkWaker {
    fn wake(self: Arc<Self>) {
        lock(&self.1.woken).push(self.0);
        self.1.has_mail.notify_one();
    }
}

impl SlicedThread {
    /// Only the SQL process has a trail.
    pub(crate) fn start(name: &str, trail: Option<Arc<Trail>>) -> Result<SlicedThread> {
        let service = Service::new("queries", &Registry::new()).with_stack(STACK_BYTES);
        let refused = |error: &dyn std::fmt::Display| {
            RefusalKind::Unavailable.because(format!("a thread for queries can't start: {error}"))
        };
        // Not the service's executor: the thread that looks up hosts must not get so large a stack.
        let runtime = Builder::new_current_thread()
            .enable_all()
            .max_blocking_threads(1)
            .build();
        let runtime = runtime.map_err(|error| refused(&error))?;
        let mailbox = Arc::<Mailbox>::default();
        let (stopper, stop) = stop_pair();
        let turns = give_turns(Arc::clone(&mailbox), trail);
        let started = service.spawn(name, move || runtime.block_on(stop.unless_set(turns)));
        started.map_err(|error| refused(&error))?;
        Ok(SlicedThread {
            mailbox,
            _stopper: stopper,
        })
    }

    /// Begins work in the turns of its owner's tenant. It goes on if the result is dropped.
    pub(crate) fn run<F: Future<Output: Send> + Send + 'static>(
        &self,
        owner: &Owner,
        suspect: Suspect,
        work: F,
    ) -> impl Future<Output = Result<F::Output, Panicked>> + use<F> {
        let (done, result) = oneshot::channel();
        let work = catch_async(work);
        lock(&self.mailbox.new).push(SlicedWork {
            tenant: owner.tenant.as_deref().unwrap_or_default().into(),
            suspect,
            future: Box::pin(async { drop(done.send(work.await)) }),
        });
        self.mailbox.has_mail.notify_one();
        async { result.await.unwrap_or(Err(Panicked)) }
    }
}

async fn give_turns(mailbox: Arc<Mailbox>, trail: Option<Arc<Trail>>) {
    let mut all = HashMap::new();
    let mut rota = Rota::default();
    let mut count = 0;
    loop {
        for work in lock(&mailbox.new).drain(..) {
            count += 1;
            rota.wake(&work.tenant, count);
            let waker = Waker::from(Arc::new(WorkWaker(count, Arc::clone(&mailbox))));
            all.insert(count, (work, waker));
        }
        for number in lock(&mailbox.woken).drain(..) {
            if let Some((work, _)) = all.get(&number) {
                rota.wake(&work.tenant, number);
            }
        }
        let Some(number) = rota.next(Instant::now()) else {
            let mail = mailbox.has_mail.notified();
            match rota.rest_ends() {
                Some(end) => drop(tokio::time::timeout_at(end.into(), mail).await),
                None => mail.await,
            }
            continue;
        };
        let (work, waker) = all
            .get_mut(&number)
            .expect("the rota forgets what has ended");
        let mut slice = || {
            let began = Instant::now();
            let polled = work.future.as_mut().poll(&mut Context::from_waker(waker));
            (began..Instant::now(), polled.is_ready())
        };
        let (time, has_ended) = match &trail {
            Some(trail) => trail.during(work.suspect, slice),
            None => slice(),
        };
        rota.charge(&work.tenant, number, time, has_ended);
        if has_ended {
            all.remove(&number);
        }
        // Sockets and timers wake their futures only now.
        yield_now().await;
    }
}
