//! The service of one node: it answers calls, follows the catalogue, and has the node's worker.
//!
//! Until a query exists it has one sleeping thread, and no connection, topic, timer or metric.

use std::collections::HashMap;
use std::net::Ipv4Addr;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use serde::Serialize;
use serde_json::{Value, json};
use streambus_proto::in_process::{Caller, Entry};
use streambus_proto::messages::CheckRightsRequest;
use streambus_proto::principal::Principal;
use streambus_proto::queries::QueryService;
use streambus_settings::Config;
use streambus_telemetry::Registry;
use tokio::sync::{Notify, Semaphore, mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout};

use crate::calls::ServiceCall;
use crate::catalogue::Catalogue;
use crate::connector::Connector;
use crate::definition::key;
use crate::error::{RefusalKind, Result};
use crate::owner::Owner;
use crate::reports::WorkerReport;
use crate::rights::Visitor;
use crate::schemas::{RegistryGet, TopicSchemas};
use crate::threads::{RuntimeThread, survive_panics};
use crate::worker::{LOOK_EVERY, Worker, WorkerConfig};
use crate::{changes, create, describe, orphans, reports};

/// The most calls that wait. Each holds a megabyte at most.
const WAITING_MAX: usize = 256;
/// The most calls at work. Each has a few connections.
const WORKING_MAX: usize = 64;
/// What one user may report to a node in a second: about 2,000 tasks that change all the time.
const REPORTED_BYTES_MAX: usize = 2 << 20;
/// The most reports that wait for their topic. Most have less than a kilobyte.
const REPORTS_WAITING_MAX: usize = 1_024;
/// Less than a client waits for an answer. The work goes on after it.
const ANSWER_WITHIN: Duration = Duration::from_secs(25);
/// How soon a worker learns of a change that was made through another node.
pub(crate) const FOLLOW_EVERY: Duration = Duration::from_millis(500);

type PendingCall = (Caller, Vec<u8>, oneshot::Sender<Vec<u8>>);

/// The stored queries of a cluster, as one node serves and runs them. Dropping it stops its
/// threads.
pub struct Queries {
    calls: mpsc::Sender<PendingCall>,
    is_awake: AtomicBool,
    woken: Arc<Notify>,
    _thread: RuntimeThread,
}

pub(crate) struct Service {
    entry: Arc<dyn Entry>,
    /// Acts as the service, which may do everything. Only for the catalogue and the reports.
    pub(crate) itself: Connector,
    pub(crate) catalogue: Catalogue,
    pub(crate) registry: RegistryGet,
    reporter: mpsc::Sender<reports::KeyedReport>,
    /// The start of this second, and the bytes that each user has reported in it.
    reported: Mutex<(Instant, HashMap<String, usize>)>,
}

impl Queries {
    /// Starts the thread. The node need not serve yet.
    ///
    /// # Errors
    /// Why the system refuses the thread.
    pub fn start(
        settings: &Config,
        entry: Arc<dyn Entry>,
        registry: RegistryGet,
        metrics: Registry,
    ) -> Result<Queries, String> {
        survive_panics();
        let thread = RuntimeThread::start("service").map_err(|error| error.message)?;
        let caller = Caller {
            principal: Principal::service("queries"),
            address: Ipv4Addr::LOCALHOST.into(),
        };
        let itself = Connector::in_process(&entry, caller);
        let (reporter, waiting_reports) = mpsc::channel(REPORTS_WAITING_MAX);
        thread
            .handle
            .spawn(reports::keep_appending(itself.clone(), waiting_reports));
        let service = Arc::new(Service {
            entry,
            catalogue: Catalogue::new(itself.clone()),
            itself,
            registry,
            reporter,
            reported: Mutex::new((Instant::now(), HashMap::new())),
        });
        let config = WorkerConfig {
            name: String::new(),
            threads: settings.queries.threads,
            state_bytes_max: settings.queries.state_bytes_max as u64,
            limit_name: "queries.state_bytes_max",
        };
        let ((calls, pending), woken) = (mpsc::channel(WAITING_MAX), Arc::new(Notify::new()));
        thread.handle.spawn(Arc::clone(&service).serve(pending));
        let waking = Arc::clone(&woken);
        thread.handle.spawn(async move {
            waking.notified().await;
            tokio::join!(
                service.follow(),
                service.keep_sweeping(),
                service.work(config, &metrics)
            );
        });
        Ok(Queries {
            calls,
            is_awake: AtomicBool::new(false),
            woken,
            _thread: thread,
        })
    }
}

impl QueryService for Queries {
    fn wake(&self) {
        if !self.is_awake.swap(true, Ordering::Relaxed) {
            self.woken.notify_one();
        }
    }

    fn call(
        &self,
        caller: Caller,
        body: Vec<u8>,
    ) -> Pin<Box<dyn Future<Output = Option<Vec<u8>>> + Send>> {
        let (answer, answered) = oneshot::channel();
        // A full queue drops the sender of the answer.
        let _ = self.calls.try_send((caller, body, answer));
        Box::pin(async { answered.await.ok() })
    }
}

impl Service {
    pub(crate) fn connector(&self, owner: &Owner) -> Connector {
        Connector::in_process(&self.entry, owner.caller())
    }

    async fn follow(&self) {
        loop {
            // Tasks go on with what was read last.
            if let Err(error) = Box::pin(self.catalogue.current()).await {
                tracing::debug!(%error, "the stored queries can't be read");
            }
            sleep(FOLLOW_EVERY).await;
        }
    }

    async fn keep_sweeping(&self) {
        loop {
            sleep(orphans::SWEEP_EVERY).await;
            if let Err(error) = Box::pin(orphans::sweep(self, None)).await {
                tracing::debug!(%error, "the queries of deleted tenants stay for now");
            }
        }
    }

    async fn work(&self, mut config: WorkerConfig, metrics: &Registry) {
        if config.threads == 0 {
            return;
        }
        config.name = loop {
            match self.this_node().await {
                Ok(node) => break format!("node {node}"),
                Err(_) => sleep(LOOK_EVERY).await,
            }
        };
        let (mut worker, mut stored) = (
            Worker::new(config, metrics),
            self.catalogue.stored.subscribe(),
        );
        loop {
            let queries = Arc::clone(&stored.borrow_and_update());
            let here = queries
                .values()
                .flatten()
                .filter(|query| !query.is_external);
            worker.follow(here, |query| self.connector(&query.owner));
            let _ = timeout(LOOK_EVERY, stored.changed()).await;
        }
    }

    /// The settings may leave the number to the cluster. Each decision on a right names it.
    async fn this_node(&self) -> Result<i32> {
        let request = CheckRightsRequest::default();
        let reply = self.itself.connect().await?.call(None, &request).await?;
        Ok(reply.read()?.node)
    }

    async fn serve(self: Arc<Self>, mut pending: mpsc::Receiver<PendingCall>) {
        let places = Arc::new(Semaphore::new(WORKING_MAX));
        while let Some((caller, body, answer)) = pending.recv().await {
            let (place, service) = (Arc::clone(&places).acquire_owned().await, Arc::clone(&self));
            let work = tokio::spawn(async move {
                let _place = place;
                Box::pin(service.answer(&caller, &body)).await
            });
            tokio::spawn(async move {
                let outcome = match timeout(ANSWER_WITHIN, work).await {
                    Ok(Ok(outcome)) => outcome,
                    _ => Err(RefusalKind::Unavailable.because(
                        "the call did not end in time, and a change may still take effect; see `streambus cluster health`",
                    )),
                };
                // The caller may have gone.
                let _ = answer.send(json!(outcome).to_string().into_bytes());
            });
        }
    }

    async fn answer(&self, caller: &Caller, body: &[u8]) -> Result<Value> {
        let call = serde_json::from_slice(body).map_err(|error| {
            RefusalKind::Invalid.because(format!("the node does not know this call: {error}"))
        })?;
        let who = Owner::of(caller)?;
        if who.tenant.is_some()
            && !matches!(call, ServiceCall::Report(_) | ServiceCall::Schema { .. })
        {
            Box::pin(orphans::sweep(self, who.tenant.as_deref())).await?;
        }
        match call {
            ServiceCall::Create { query, dry_run } => {
                let visitor = &mut self.visitor(who).await?;
                as_json(Box::pin(create::create(self, visitor, query, dry_run)).await)
            }
            ServiceCall::Change {
                name,
                action,
                dry_run,
            } => {
                let visitor = &mut self.visitor(who).await?;
                as_json(Box::pin(changes::change(self, visitor, name, action, dry_run)).await)
            }
            ServiceCall::List => {
                as_json(Box::pin(describe::list(self, &mut self.visitor(who).await?)).await)
            }
            ServiceCall::Describe { name } => {
                let visitor = &mut self.visitor(who).await?;
                as_json(Box::pin(describe::describe(self, visitor, &name)).await)
            }
            ServiceCall::Owned => {
                let stored = self.catalogue.current().await?;
                let owned = stored.values().flatten().filter(|one| one.owner.is(&who));
                Ok(owned.map(|query| json!(**query)).collect())
            }
            ServiceCall::Report(report) => {
                self.admit_report(&who, body.len())?;
                as_json(self.take_report(&who, &report))
            }
            ServiceCall::Halt {
                name,
                id,
                revision,
                reason,
            } => as_json(changes::halt(self, &who, (&name, &id, revision), &reason).await),
            ServiceCall::Schema { topic, id } => {
                let visitor = &mut self.visitor(who).await?;
                let schemas = TopicSchemas::of(&self.registry, visitor, &topic).await?;
                as_json(schemas.texts(&id).await)
            }
        }
    }

    async fn visitor(&self, who: Owner) -> Result<Visitor> {
        let client = self.connector(&who).connect().await?;
        Ok(Visitor { who, client })
    }

    /// The service writes reports, so no quota counts them.
    fn admit_report(&self, who: &Owner, bytes: usize) -> Result<()> {
        let mut reported = self.reported.lock().unwrap_or_else(PoisonError::into_inner);
        if reported.0.elapsed() >= Duration::from_secs(1) {
            *reported = (Instant::now(), HashMap::new());
        }
        let sum = reported.1.entry(key(who, &who.user)).or_default();
        *sum += bytes;
        if *sum > REPORTED_BYTES_MAX {
            return Err(RefusalKind::Unavailable.because("this user's workers report too much"));
        }
        Ok(())
    }

    fn take_report(&self, who: &Owner, report: &WorkerReport) -> Result<()> {
        let key = key(who, &report.name);
        let query = self.catalogue.stored.borrow().get(&key).cloned().flatten();
        if !query.is_some_and(|query| query.owner.is(who) && query.id == report.id) {
            return Err(crate::rights::no_query(&report.name));
        }
        let value = serde_json::to_vec(report).expect("all keys are text");
        let full = |_| RefusalKind::Unavailable.because("too many reports wait for their topic");
        self.reporter.try_send((key, value)).map_err(full)
    }
}

fn as_json(outcome: Result<impl Serialize>) -> Result<Value> {
    outcome.map(|answer| json!(answer))
}
