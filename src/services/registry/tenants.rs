//! Each tenant has a registry of its own, in its own topic `_schemas`. A node keeps a copy only
//! while the tenant uses it.

use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use streambus_runtime::lock;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::restart::ServiceSlot;
use crate::service::{Service, Workshop};

/// The most tenants whose registries a node keeps. Each has a few connections to the broker.
const KEPT_MAX: usize = 256;
/// How long an unused one is kept.
const KEPT_FOR: Duration = Duration::from_mins(5);

struct KeptService {
    service: ServiceSlot,
    following: JoinHandle<()>,
    used: Instant,
}

impl Drop for KeptService {
    fn drop(&mut self) {
        self.following.abort();
        // The cores would not hear of later deletions, so they drop what they have cached.
        let deletions = &self.service.get().replica.deletions;
        deletions.fetch_add(1, Ordering::Release);
    }
}

/// The registries of the tenants on one node.
pub(crate) struct TenantServices {
    workshop: Arc<Workshop>,
    kept: Mutex<HashMap<String, KeptService>>,
}

impl TenantServices {
    pub(crate) fn new(workshop: Arc<Workshop>) -> Arc<TenantServices> {
        let kept = Mutex::default();
        Arc::new(TenantServices { workshop, kept })
    }

    fn kept(&self) -> MutexGuard<'_, HashMap<String, KeptService>> {
        lock(&self.kept)
    }

    /// The registry of a tenant. It takes a lock, so a data core must not call it.
    pub(crate) fn of(self: &Arc<Self>, tenant: &str) -> Arc<Service> {
        let mut kept = self.kept();
        let used = Instant::now();
        if let Some(known) = kept.get_mut(tenant) {
            known.used = used;
            return known.service.get();
        }
        if kept.len() >= KEPT_MAX {
            let oldest = kept.iter().min_by_key(|(_, one)| one.used);
            let oldest = oldest.map_or_default(|(id, _)| id.clone());
            kept.remove(&oldest);
        }
        let (service, follow) = ServiceSlot::new(&self.workshop, Some(tenant));
        let all = Arc::clone(self);
        let id = tenant.to_owned();
        let following = self.workshop.runtime.spawn(async move {
            let mut follow = std::pin::pin!(follow);
            loop {
                let _ = tokio::time::timeout(KEPT_FOR, &mut follow).await;
                let mut kept = all.kept();
                if kept.get(&id).is_none_or(|it| it.used.elapsed() >= KEPT_FOR) {
                    kept.remove(&id);
                    return;
                }
            }
        });
        let new = KeptService {
            service: service.clone(),
            following,
            used,
        };
        kept.insert(tenant.to_owned(), new);
        service.get()
    }
}
