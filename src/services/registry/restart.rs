//! What follows a panic. A worker only reads, so its panic fails one request. A task may have left
//! the copy of the schemas half changed. So that tenant's registry is replaced by a new one, which
//! reads the topic again.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use streambus_runtime::{Panicked, StopSignal, Stopper, WorkLost, catch_async, lock, stop_pair};

use crate::error::{Code, RegistryError, Result};
use crate::service::{Service, Workshop};

/// Ends all tasks of a registry when one of them panics.
pub(crate) struct Fuse {
    intact: Mutex<Option<Stopper>>,
    blown: StopSignal,
}

impl Fuse {
    pub(crate) fn new() -> Fuse {
        let (stopper, blown) = stop_pair();
        let intact = Mutex::new(Some(stopper));
        Fuse { intact, blown }
    }

    /// Fails after a panic.
    pub(crate) fn check(&self) -> Result<()> {
        if self.blown.is_set() {
            let message =
                "The schema registry of this node starts again; try again, or ask another node";
            return Err(Code::Store.because(message));
        }
        Ok(())
    }

    /// Runs work until it ends, or until any guarded work panics.
    pub(crate) async fn guard<T>(&self, work: impl Future<Output = T>) -> Result<T> {
        self.check()?;
        let Some(Ok(done)) = self.blown.unless_set(catch_async(work)).await else {
            lock(&self.intact).take();
            return Err(
                Code::Timeout.because(format!("A change may or may not take effect: {Panicked}"))
            );
        };
        Ok(done)
    }
}

impl From<WorkLost> for RegistryError {
    fn from(lost: WorkLost) -> RegistryError {
        match lost {
            WorkLost::Panicked(bug) => Code::Store.because(format!("Nothing was changed: {bug}")),
            WorkLost::Stopping => Code::Timeout.because("The node stops; ask another one"),
        }
    }
}

/// The current registry of a tenant.
#[derive(Clone)]
pub(crate) struct ServiceSlot(Arc<Mutex<Arc<Service>>>);

impl ServiceSlot {
    /// A slot, and the work that keeps its registry running and close to its topic.
    pub(crate) fn new(
        workshop: &Arc<Workshop>,
        tenant: Option<&str>,
    ) -> (ServiceSlot, impl Future<Output = ()> + Send + use<>) {
        let slot = ServiceSlot(Arc::new(Mutex::new(workshop.service(tenant))));
        let own = slot.clone();
        let workshop = Arc::clone(workshop);
        let tenant = tenant.map(str::to_owned);
        let running = workshop.threads.clone().keep_running(move || {
            if own.get().fuse.check().is_err() {
                *lock(&own.0) = workshop.service(tenant.as_deref());
            }
            let service = own.get();
            async move {
                let ended = service.fuse.guard(Box::pin(service.replica.follow())).await;
                // The cores would not hear of later deletions, so they drop what they have cached.
                service.replica.deletions.fetch_add(1, Ordering::Release);
                ended.map_err(|_| "a panic".to_owned())
            }
        });
        (slot, running)
    }

    /// It takes a lock, so a data core must not call it.
    pub(crate) fn get(&self) -> Arc<Service> {
        Arc::clone(&lock(&self.0))
    }
}
