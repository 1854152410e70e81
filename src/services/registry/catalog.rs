//! The schemas with which the broker validates records.

use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use streambus_proto::inserted::Inserted;
use streambus_proto::validation::RegistryUnavailable;
use streambus_runtime::WorkLost;
use streambus_schemas::{Catalog, Registered, SchemaError, SchemaId};
use tokio::time::Instant;

use crate::error::Result;
use crate::replica::Replica;
use crate::rules;
use crate::service::{Registry, Service, busy};
use crate::state::State;
use crate::subject::{qualified, split};

/// How long a producer waits before it gets a retriable error.
const PATIENCE: Duration = Duration::from_secs(5);

impl Catalog for Registry {
    fn deletions(&self) -> u64 {
        self.workshop.deletions.load(Ordering::Acquire)
    }

    fn find(
        &self,
        context: &str,
        id: SchemaId,
        fresh: bool,
    ) -> Pin<Box<dyn Future<Output = Result<Option<Registered>, RegistryUnavailable>> + Send>> {
        let registry = self.clone();
        let context = context.to_owned();
        let place = Arc::clone(&self.workshop.arriving).try_acquire_owned();
        let task = place.map(|place| {
            self.workshop.runtime.spawn(async move {
                let (tenant, own) = streambus_proto::tenant::split(&context).unzip();
                let service = registry.of_tenant(tenant);
                let own = own.unwrap_or(&context);
                // From here on it waits among the requests of its tenant.
                drop(place);
                let finding = find(Arc::clone(&service), own.to_owned(), id, fresh);
                service.detach(Box::pin(finding)).await
            })
        });
        let finding = async move { task.map_err(busy)?.await.map_err(WorkLost::from)? };
        Box::pin(async move {
            finding.await.map_err(|error| RegistryUnavailable {
                reason: error.message,
            })
        })
    }
}

async fn find(
    service: Arc<Service>,
    context: String,
    id: SchemaId,
    fresh: bool,
) -> Result<Option<Registered>> {
    let is_known = {
        let snapshot = service.replica.store.read().await;
        snapshot.is_loaded
            && !rules::locate(&snapshot.state, id, &qualified(&context, "")).is_empty()
    };
    if fresh || !is_known {
        service.replica.catch_up(Instant::now() + PATIENCE).await?;
    }
    let look = move |replica: &Replica| {
        let snapshot = replica.store.blocking_read();
        Ok(registered(&snapshot.state, &context, id))
    };
    service.work(look).await
}

pub(crate) fn registered(state: &State, context: &str, id: SchemaId) -> Option<Registered> {
    let scope = qualified(context, "");
    let places = rules::locate(state, id, &scope);
    // A GUID may be in several contexts, and have several ids in each.
    let own = || places.iter().filter(|(home, _)| *home == context);
    let (home, first) = *own().next().or(places.first())?;
    let schema = rules::parsed(state, home, first, state.content(home, first)?);
    let uses = own().flat_map(|(home, id)| state.uses(home, *id));
    let live = uses.filter(|(.., version)| !version.is_deleted);
    let names: BTreeSet<&str> = live.map(|(name, ..)| name).inserted();
    let aliases = state
        .aliases()
        .filter(|(alias, target)| split(alias).0 == context && names.contains(&**target));
    let subjects = names.iter().copied().chain(aliases.map(|(alias, _)| alias));
    Some(Registered {
        schema: schema.map_err(|error| SchemaError::Invalid(error.message)),
        subjects: subjects.map(|name| split(name).1.to_owned()).collect(),
    })
}
