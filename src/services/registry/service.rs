//! The way of a request, and the threads that it uses.
//!
//! The thread of the HTTP server does only what is short: it answers a look-up by id, and asks for
//! rights. The thread `registry` talks to the topic. Its workers parse, compare and list.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use axum::Router;
use axum::body::Bytes;
use axum::http::{Method, Uri};
use serde_json::json;
use streambus_client::driver::InProcess;
use streambus_proto::in_process::{Caller, Entry, StorageFull};
use streambus_runtime::{Executor, SchemaOrigin, ThreadRefused, TurnLimits, WorkLost, Workers};
use streambus_schemas::Catalog;
use streambus_settings::Config;
use streambus_settings::security::AuditOutput;
use streambus_telemetry::SchemaMetrics;
use tokio::runtime::Handle;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{Instant, timeout_at};

use crate::error::{Code, RegistryError, Result};
use crate::replica::{LEASE, Replica, connect, late};
use crate::request::{Action, Change, IdQuestion, Request};
use crate::restart::{Fuse, ServiceSlot};
use crate::rights::{Needs, Rights};
use crate::rules::{self, Visible};
use crate::tenants::TenantServices;
use crate::writer::{self, Writer};
use crate::{http, route, subject};

/// How long a request waits for the topic. An election takes a few seconds.
const PATIENCE: Duration = Duration::from_secs(15);
/// How long a look-up of a known id waits for the leader. Then the node's own copy answers.
const KNOWN_PATIENCE: Duration = Duration::from_secs(1);
/// The threads that parse. Tenants take turns on them.
const WORKERS: TurnLimits = TurnLimits {
    shared: 4,
    reserved: 12,
    held_max: 4,
    waiting_max: usize::MAX,
};
/// Parsers recurse, and need more stack when they are not optimized.
const STACK_BYTES: usize = 8 << 20;
/// The most requests of a tenant that wait. They go on after their client has left.
const WAITING_MAX: usize = 2_048;
/// The most changes that wait. Each may hold a few megabytes.
const CHANGES_MAX: usize = 256;
/// What the registry of a tenant may hold whatever its quota says: enough for ordinary schemas, so
/// that its applications start while its topics are full.
const FREE_BYTES: u64 = 1 << 20;

/// The schema registry of one node. Until its first request, it only has a sleeping thread. The
/// thread ends when the last clone, router and catalog are dropped.
#[derive(Clone)]
pub struct Registry {
    /// That of the default tenant.
    of_default: ServiceSlot,
    pub(crate) workshop: Arc<Workshop>,
    tenants: Arc<TenantServices>,
    _executor: Arc<Executor>,
}

/// What the registries of all tenants on a node share.
pub(crate) struct Workshop {
    node: Arc<dyn Entry>,
    origin: Arc<dyn SchemaOrigin>,
    pub(crate) metrics: Arc<SchemaMetrics>,
    pub(crate) deletions: Arc<AtomicU64>,
    /// Whether there are ACLs or an audit log.
    is_watched: bool,
    pub(crate) runtime: Handle,
    pub(crate) threads: streambus_runtime::Service,
    workers: Workers,
    /// For the look-ups of the cores, until the registry's thread has found their tenant.
    pub(crate) arriving: Arc<Semaphore>,
}

impl Workshop {
    /// A new registry. The broker shows its connections only what belongs to its tenant.
    pub(crate) fn service(&self, tenant: Option<&str>) -> Arc<Service> {
        let caller = Caller::service("registry", tenant);
        let transport = InProcess::new(Arc::clone(&self.node), caller);
        let metrics = (Arc::clone(&self.metrics), tenant.is_none());
        let replica = Replica::new(transport.clone(), metrics, Arc::clone(&self.deletions));
        let replica = Arc::new(replica);
        Arc::new(Service {
            fuse: Fuse::new(),
            tenant: tenant.unwrap_or_default().to_owned(),
            workers: self.workers.clone(),
            replica: Arc::clone(&replica),
            writer: Mutex::new(Writer::new(
                Arc::clone(&replica),
                Arc::clone(&self.origin),
                tenant,
            )),
            rights: self.is_watched.then(|| Rights::new(transport.clone())),
            transport,
            runtime: self.runtime.clone(),
            waiting: Arc::new(Semaphore::new(WAITING_MAX)),
            changes: Semaphore::new(CHANGES_MAX),
        })
    }
}

pub(crate) struct Service {
    pub(crate) replica: Arc<Replica>,
    pub(crate) fuse: Fuse,
    /// Empty for the default tenant.
    tenant: String,
    workers: Workers,
    writer: Mutex<Writer>,
    /// `None` without ACLs and without an audit log.
    rights: Option<Rights>,
    transport: InProcess,
    runtime: Handle,
    waiting: Arc<Semaphore>,
    changes: Semaphore,
}

impl Registry {
    /// Starts the thread. The node need not serve yet.
    ///
    /// # Errors
    /// Why the system refuses the thread.
    pub fn start(
        settings: &Config,
        node: Arc<dyn Entry>,
        origin: Arc<dyn SchemaOrigin>,
        metrics: &streambus_telemetry::Registry,
    ) -> Result<Registry, ThreadRefused> {
        let threads = streambus_runtime::Service::new("registry", metrics).with_stack(STACK_BYTES);
        let executor = threads.executor("registry", WORKERS.shared + WORKERS.reserved)?;
        let workshop = Arc::new(Workshop {
            node,
            origin,
            metrics: Arc::new(SchemaMetrics::new(metrics)),
            deletions: Arc::default(),
            is_watched: settings.security.authorize || settings.audit.output != AuditOutput::Off,
            runtime: executor.handle().clone(),
            threads,
            workers: Workers::new(WORKERS).of(executor.handle().clone()),
            arriving: Arc::new(Semaphore::new(WAITING_MAX)),
        });
        let (of_default, running) = ServiceSlot::new(&workshop, None);
        executor.handle().spawn(running);
        Ok(Registry {
            of_default,
            tenants: TenantServices::new(Arc::clone(&workshop)),
            workshop,
            _executor: Arc::new(executor),
        })
    }

    /// The REST API below `prefix`, which is empty or begins with a slash. A layer around it must
    /// put the [`Caller`] into the extensions of each request.
    pub fn router(&self, prefix: &'static str) -> Router {
        http::router(self.clone(), prefix)
    }

    /// What the broker validates records with.
    pub fn catalog(&self) -> Arc<dyn Catalog> {
        Arc::new(self.clone())
    }

    /// The registry of a tenant, or that of the default one.
    pub(crate) fn of_tenant(&self, tenant: Option<&str>) -> Arc<Service> {
        tenant.map_or_else(|| self.of_default.get(), |id| self.tenants.of(id))
    }

    /// Answers a GET of this path with the caller's rights. `None` if what it names is missing.
    ///
    /// # Errors
    /// The HTTP status and the message of any other refusal.
    pub async fn get(&self, caller: Caller, path: &str) -> Result<Option<String>, (u16, String)> {
        let uri = Uri::try_from(path).map_err(|error| (400, error.to_string()))?;
        let service = self.of_tenant(caller.principal.tenant());
        let serving = service.serve((caller, None), (Method::GET, uri, ""), Bytes::new());
        match Box::pin(serving).await {
            Ok(answer) => Ok(Some(answer)),
            Err(error) if error.code.status() == 404 => Ok(None),
            Err(error) => Err((error.code.status(), error.message)),
        }
    }
}

pub(crate) fn busy<E>(_: E) -> RegistryError {
    Code::Store.because("Too many requests wait for the schema registry; try again")
}

impl Service {
    /// Runs work on the registry's thread. It goes on if the returned future is dropped.
    pub(crate) fn detach<T: Send + 'static, W: Future<Output = Result<T>> + Send + 'static>(
        self: &Arc<Self>,
        work: W,
    ) -> impl Future<Output = Result<T>> + use<T, W> {
        let place = Arc::clone(&self.waiting).try_acquire_owned();
        let task = place.map(|place| {
            let service = Arc::clone(self);
            self.runtime.spawn(async move {
                let _place = place;
                service.fuse.guard(work).await?
            })
        });
        async move { task.map_err(busy)?.await.map_err(WorkLost::from)? }
    }

    /// Runs work that may take long on a worker.
    pub(crate) async fn work<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Replica) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let replica = Arc::clone(&self.replica);
        self.workers
            .run(&self.tenant, move || work(&replica))
            .await?
    }

    /// Answers an HTTP request, whose path has `prefix` in front.
    pub(crate) async fn serve(
        self: &Arc<Self>,
        (caller, full): (Caller, Option<StorageFull>),
        (method, uri, prefix): (Method, Uri, &'static str),
        body: Bytes,
    ) -> Result<String> {
        self.fuse.check()?;
        let has_body = !body.is_empty();
        let read = move |_: &Replica| {
            let path = uri.path().strip_prefix(prefix).unwrap_or(uri.path());
            route::read(
                method.as_str(),
                path,
                uri.query().unwrap_or_default(),
                &body,
            )
        };
        let request = if has_body {
            self.work(read).await?
        } else {
            read(&self.replica)?
        };
        // The broker and the audit log take no longer names.
        if request.subject.len() > streambus_proto::acl::TEXT_BYTES_MAX {
            subject::check_scope(&request.subject)?;
        }
        let deadline = Instant::now() + PATIENCE;
        let is_settled = {
            let snapshot = self.replica.store.read().await;
            snapshot.is_loaded && rules::is_settled(&snapshot.state, &request)
        };
        match request.action {
            Action::Fixed(answer) => return Ok(answer),
            Action::ClusterId => return Box::pin(self.cluster_id()).await,
            _ if is_settled && self.replica.is_recent() => {
                return self.answer(&caller, request).await;
            }
            _ => {}
        }
        let service = Arc::clone(self);
        let serving = async move {
            if is_settled {
                // Consumers go on while the topic has no leader.
                let _ = service
                    .replica
                    .catch_up(Instant::now() + KNOWN_PATIENCE)
                    .await;
            } else {
                service.replica.catch_up(deadline).await?;
            }
            match request.action {
                Action::Change(_) => service.change(&caller, full, request, deadline).await,
                _ => service.answer(&caller, request).await,
            }
        };
        self.detach(Box::pin(serving)).await
    }

    async fn cluster_id(&self) -> Result<String> {
        let client = connect(&self.transport).await;
        let client = client.map_err(|error| Code::Store.because(error.to_string()))?;
        let clusters = json!({"kafka-cluster": client.router().cluster_id(), "schema-registry-cluster": "schema-registry"});
        Ok(json!({"scope": {"path": [], "clusters": clusters}}).to_string())
    }

    /// Follows an alias, and checks the rights on the subject that it leads to.
    async fn admit(&self, caller: &Caller, request: &mut Request) -> Result<Visible> {
        let snapshot = self.replica.store.read().await;
        rules::follow_alias(&snapshot.state, request);
        let Some(rights) = &self.rights else {
            return Ok(Visible(None));
        };
        let needs = Needs::of(&snapshot.state, request)?;
        drop(snapshot);
        let asked = needs.listed.as_ref().map(|(_, names)| names.len());
        let visible = Box::pin(rights.check(caller, needs)).await?;
        request.options.hides_reasons = visible.0.as_ref().map(HashSet::len) != asked;
        Ok(visible)
    }

    /// Refuses a change that adds to the registry of a tenant that is full.
    fn check_storage(&self, full: Option<StorageFull>, request: &Request) -> Result<()> {
        let adds = matches!(
            request.action,
            Action::Change(Change::Register(_) | Change::SetConfig(_) | Change::SetMode(_))
        );
        match full.filter(|_| adds && self.replica.log_bytes() >= FREE_BYTES) {
            Some(StorageFull(why)) => {
                Err(Code::NotPermitted.because(format!("Nothing is written: {why}")))
            }
            None => Ok(()),
        }
    }

    async fn answer(&self, caller: &Caller, mut request: Request) -> Result<String> {
        let visible = self.admit(caller, &mut request).await?;
        let is_short = matches!(
            request.action,
            Action::ById(_, IdQuestion::Schema | IdQuestion::Text)
        );
        if is_short && !request.options.serialized {
            return rules::answer(&self.replica.store.read().await.state, &request, &visible);
        }
        let answer = move |replica: &Replica| {
            rules::answer(&replica.store.blocking_read().state, &request, &visible)
        };
        self.work(answer).await
    }

    async fn change(
        &self,
        caller: &Caller,
        full: Option<StorageFull>,
        mut request: Request,
        deadline: Instant,
    ) -> Result<String> {
        self.admit(caller, &mut request).await?;
        let request = Arc::new(request);
        let outcome = match writer::decide(self, &request).await {
            // Producers register a known schema at each start. They wait for no other change.
            Ok((plan, _)) if plan.records.is_empty() => return Ok(plan.answer),
            Ok(decided) => {
                let _place = self.changes.try_acquire().map_err(busy)?;
                match timeout_at(deadline, self.writer.lock()).await {
                    Ok(mut writer) => match self.check_storage(full, &request) {
                        Ok(()) => Box::pin(writer.write(self, &request, decided, deadline)).await,
                        Err(refusal) => Err(refusal),
                    },
                    Err(_) => Err(late(None, ", and nothing was changed")),
                }
            }
            Err(refusal) => Err(refusal),
        };
        if let Some(rights) = &self.rights {
            rights.log(caller, &request, &outcome).await;
        }
        if request.options.permanent && outcome.is_ok() {
            tokio::time::sleep(LEASE).await;
        }
        if request.options.hides_reasons {
            return outcome.map_err(RegistryError::without_reasons);
        }
        outcome
    }
}

#[cfg(test)]
mod tests;
