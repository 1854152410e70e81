//! The service of one node: it answers calls, and starts its other duties.
//!
//! Until a query exists it has one sleeping thread, and no connection, topic, timer or child.

use std::collections::{BTreeSet, HashMap};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde::Serialize;
use serde_json::{Value, json};
use streambus_client::driver::ConfigResource;
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::Offset;
use streambus_proto::in_process::{Caller, Entry};
use streambus_proto::queries::QueryService;
use streambus_proto::tenant::ALL_TENANTS_CLIENT;
use streambus_runtime::{Executor, SchemaOrigin, ThreadRefused, TurnLimits, Turns, lock};
use streambus_settings::Config;
use streambus_telemetry::Registry;
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::time::{Instant, timeout};

use crate::calls::ServiceCall;
use crate::catalogue::Catalogue;
use crate::child::{ChildLimits, SqlProcess};
use crate::connector::{Connector, PATIENCE, existing_topic};
use crate::definition::{Definition, key};
use crate::error::{MET_A_BUG, RefusalKind, Result};
use crate::external_failures::ExternalFailures;
use crate::owner::Owner;
use crate::reports::WorkerReport;
use crate::rights::Visitor;
use crate::schemas::{RegistryGet, TopicSchemas};
use crate::{changes, create, describe, duties, orphans, reports, stopping};

/// The most calls that wait. Each holds a megabyte at most.
const WAITING_MAX: usize = 256;
/// The calls at work, by tenant. Each has a few connections.
const TURNS: TurnLimits = TurnLimits {
    shared: 48,
    reserved: 16,
    held_max: 32,
    waiting_max: WAITING_MAX,
};
/// What one user may report to a node in a second: about 2,000 tasks that change all the time.
const REPORTED_BYTES_MAX: usize = 2 << 20;
/// The most reports that wait for their topic. Most have less than a kilobyte.
const REPORTS_WAITING_MAX: usize = 1_024;
/// Less than a client waits for an answer. The work goes on after it.
const ANSWER_WITHIN: Duration = Duration::from_secs(25);

type PendingCall = (Caller, Vec<u8>, oneshot::Sender<Vec<u8>>);

/// The stored queries of a cluster, as one node serves and runs them. Dropping it stops its
/// threads.
pub struct Queries {
    calls: mpsc::Sender<PendingCall>,
    service: Arc<Service>,
    _thread: Executor,
}

/// Says that the catalogue's topic exists.
#[derive(Default)]
pub(crate) struct Alarm {
    is_set: AtomicBool,
    rings: Notify,
}

impl Alarm {
    pub(crate) async fn wait(&self) {
        while !self.is_set.load(Ordering::Relaxed) {
            self.rings.notified().await;
        }
    }

    pub(crate) fn reset(&self) {
        self.is_set.store(false, Ordering::Relaxed);
    }
}

pub(crate) struct Service {
    entry: Arc<dyn Entry>,
    /// Acts as the service, which may do everything. No query gets it.
    pub(crate) itself: Connector,
    pub(crate) catalogue: Catalogue,
    pub(crate) registry: RegistryGet,
    origin: Arc<dyn SchemaOrigin>,
    pub(crate) sql: SqlProcess,
    pub(crate) alarm: Alarm,
    pub(crate) external_failures: ExternalFailures,
    /// Among the tenants that have queries.
    pub(crate) suspended: watch::Sender<BTreeSet<String>>,
    reporter: mpsc::Sender<reports::KeyedReport>,
    /// The start of this second, and the bytes that each user has reported in it.
    reported: Mutex<(Instant, HashMap<String, usize>)>,
}

impl Queries {
    /// Starts the thread. The node need not serve yet. SQL gets what its `lanes` leave of
    /// `memory_bytes`.
    ///
    /// # Errors
    /// Why the system refuses the thread.
    pub fn start(
        settings: &Config,
        (lanes, memory_bytes): (u16, u64),
        entry: Arc<dyn Entry>,
        registry: RegistryGet,
        origin: Arc<dyn SchemaOrigin>,
        metrics: Registry,
    ) -> Result<Queries, ThreadRefused> {
        let threads = streambus_runtime::Service::new("queries", &metrics);
        let thread = threads.executor("query-service", 2)?;
        let limits = ChildLimits::new(settings, lanes, memory_bytes);
        let sql = SqlProcess::new(Arc::clone(&entry), limits, metrics);
        thread
            .handle()
            .spawn(sql.clone().supervise(threads.clone()));
        let caller = Caller::service("queries", None);
        let itself = Connector::in_process(&entry, caller);
        let (reporter, waiting_reports) = mpsc::channel(REPORTS_WAITING_MAX);
        thread
            .handle()
            .spawn(reports::keep_appending(itself.clone(), waiting_reports));
        let service = Arc::new(Service {
            entry,
            catalogue: Catalogue::new(itself.clone()),
            itself,
            registry,
            origin,
            sql,
            alarm: Alarm::default(),
            external_failures: ExternalFailures::default(),
            suspended: watch::Sender::default(),
            reporter,
            reported: Mutex::new((Instant::now(), HashMap::new())),
        });
        let (calls, pending) = mpsc::channel(WAITING_MAX);
        thread.handle().spawn(Arc::clone(&service).serve(pending));
        let shared = Arc::clone(&service);
        let runs_tasks = settings.queries.threads > 0;
        thread.handle().spawn(threads.keep_running(move || {
            let service = Arc::clone(&shared);
            async move {
                duties::fulfil(&service, runs_tasks).await;
                Ok(())
            }
        }));
        Ok(Queries {
            calls,
            service,
            _thread: thread,
        })
    }

    /// Where the node's other services send their users' SQL.
    pub fn sql(&self) -> SqlProcess {
        self.service.sql.clone()
    }
}

impl QueryService for Queries {
    fn wake(&self) {
        let alarm = &self.service.alarm;
        if !alarm.is_set.swap(true, Ordering::Relaxed) {
            alarm.rings.notify_one();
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

    /// Acts as the service within a tenant, so that no ACL applies.
    pub(crate) fn itself_within(&self, tenant: Option<&str>) -> Connector {
        Connector::in_process(&self.entry, Caller::service("queries", tenant))
    }

    /// A setting of a user's topic. The user needs no right to see it.
    pub(crate) async fn topic_setting(
        &self,
        who: &Owner,
        topic: &str,
        name: &str,
    ) -> Result<String> {
        let mut client = self.itself.connect_as(ALL_TENANTS_CLIENT, PATIENCE).await?;
        let resource = ConfigResource::Topic(who.stored_name(topic));
        let configs = Box::pin(client.describe_configs(&resource, false)).await?;
        let setting = configs.into_iter().find(|one| one.name == name);
        Ok(setting.and_then(|one| one.value).unwrap_or_default())
    }

    /// The topic that stores the records of a user's topic: its base, or itself.
    pub(crate) async fn base_of(&self, who: &Owner, topic: &str) -> Result<String> {
        let mut client = self.itself.connect_as(ALL_TENANTS_CLIENT, PATIENCE).await?;
        let found = crate::connector::find_topic(&mut client, &who.stored_name(topic)).await?;
        let Some(base) = found.and_then(|found| found.view_of) else {
            return Ok(topic.to_owned());
        };
        let own = streambus_proto::tenant::split(&base).map_or(&*base, |(_, own)| own);
        Ok(own.to_owned())
    }

    pub(crate) fn is_suspended(&self, query: &Definition) -> bool {
        let tenant = query.owner.tenant.as_ref();
        tenant.is_some_and(|tenant| self.suspended.borrow().contains(tenant))
    }

    async fn serve(self: Arc<Self>, mut pending: mpsc::Receiver<PendingCall>) {
        let turns = Turns::new(TURNS);
        while let Some((caller, body, answer)) = pending.recv().await {
            let turns = turns.clone();
            let service = Arc::clone(&self);
            let work = tokio::spawn(async move {
                let waiting = turns.take(caller.principal.tenant().unwrap_or_default());
                let Ok(Ok(_turn)) = timeout(ANSWER_WITHIN / 2, waiting).await else {
                    return Err(RefusalKind::Unavailable
                        .because("too many calls about queries wait; try again"));
                };
                Box::pin(service.answer(&caller, &body)).await
            });
            tokio::spawn(async move {
                let outcome = match timeout(ANSWER_WITHIN, work).await {
                    Ok(Ok(outcome)) => outcome,
Ok(Err(_)) => Err(RefusalKind::Unavailable.because(MET_A_BUG)),
Err(_) => Err(RefusalKind::Unavailable.because(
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
            && !matches!(
                call,
                ServiceCall::Report(_)
                    | ServiceCall::IsPaused { .. }
                    | ServiceCall::Schema { .. }
                    | ServiceCall::Subject { .. }
                    | ServiceCall::Versions { .. }
                    | ServiceCall::Survey(_)
            )
        {
            Box::pin(orphans::sweep(self, who.tenant.as_deref())).await?;
        }
        match call {
            ServiceCall::Owned => {
                let stored = self.catalogue.current().await?;
                let owned = stored
                    .values()
                    .flatten()
                    .filter(|one| one.owner.is(&who) && !one.is_held());
                Ok(owned.map(|query| json!(**query)).collect())
            }
            ServiceCall::IsPaused { name, id } => {
                as_json(stopping::is_paused(self, &who, &name, &id).await)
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
            call => {
                let visitor = &mut self.visitor(caller).await?;
                let change = call.change();
                if change.is_some() {
                    visitor.admit_change().await?;
                }
                let outcome = Box::pin(self.answer_visitor(visitor, call)).await;
                if let Some(change) = change {
                    visitor
                        .log_change(change, outcome.as_ref().err().map(|it| it.kind))
                        .await;
                }
                outcome
            }
        }
    }

    /// Answers the calls that need the caller's rights.
    async fn answer_visitor(&self, visitor: &mut Visitor, call: ServiceCall) -> Result<Value> {
        match call {
            ServiceCall::Create { query, dry_run } => {
                as_json(Box::pin(create::create(self, visitor, query, dry_run)).await)
            }
            ServiceCall::Change {
                name,
                action,
                dry_run,
            } => as_json(Box::pin(changes::change(self, visitor, name, action, dry_run)).await),
            ServiceCall::List | ServiceCall::ListOfAllTenants => {
                let of_all = matches!(call, ServiceCall::ListOfAllTenants);
                as_json(Box::pin(describe::list(self, visitor, of_all)).await)
            }
            ServiceCall::Describe { name } => {
                as_json(Box::pin(describe::describe(self, visitor, &name)).await)
            }
            ServiceCall::Survey(request) => {
                as_json(Box::pin(crate::upstream::survey::answer(self, visitor, request)).await)
            }
            ServiceCall::Recovery(call) => {
                Box::pin(crate::recovery::answer(self, visitor, call)).await
            }
            ServiceCall::Schema { topic, id, record } => {
                let schemas = TopicSchemas::of(self, visitor, &topic).await?;
                let texts = schemas.texts(&id).await?;
                let (None, Some((index, offset))) = (&texts, record) else {
                    return Ok(json!(texts));
                };
                let partition = TopicPartition::new(visitor.who.stored_name(&topic), index);
                if let Some(why) = self.origin.delay(&partition, Offset(offset)).await? {
                    // The reason names a link, which is nothing for whoever may not see the topic.
                    existing_topic(&mut visitor.client, &topic).await?;
                    return Err(RefusalKind::Unavailable.because(format!(
                        "offset {offset} of {topic}-{index} needs schema {id}, and {why}"
                    )));
                }
                // It may have arrived between both questions.
                as_json(schemas.texts(&id).await)
            }
            ServiceCall::Subject { topic } => Ok(TopicSchemas::of(self, visitor, &topic)
                .await?
                .subject
                .into()),
            ServiceCall::Versions {
                topic,
                known,
                schema,
            } => {
                let mut schemas = TopicSchemas::of(self, visitor, &topic).await?;
                if let Some(id) = schema {
                    Box::pin(schemas.borrow_subject(&id)).await?;
                }
                as_json(Box::pin(schemas.versions(known)).await)
            }
            ServiceCall::Owned
            | ServiceCall::IsPaused { .. }
            | ServiceCall::Report(_)
            | ServiceCall::Halt { .. } => {
                unreachable!("these need no client")
            }
        }
    }

    pub(crate) async fn visitor(&self, caller: &Caller) -> Result<Visitor> {
        Ok(Visitor {
            who: Owner::of(caller)?,
            client: Connector::in_process(&self.entry, caller.clone())
                .connect()
                .await?,
            acts_as_admin: false,
            is_absent: false,
        })
    }

    /// The service writes reports, so no quota counts them.
    fn admit_report(&self, who: &Owner, bytes: usize) -> Result<()> {
        let mut reported = lock(&self.reported);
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
        self.external_failures
            .record(report, Instant::now().into_std());
        let value = serde_json::to_vec(report).expect("all keys are text");
        let full = |_| RefusalKind::Unavailable.because("too many reports wait for their topic");
        self.reporter.try_send((key, value)).map_err(full)
    }
}

fn as_json(outcome: Result<impl Serialize>) -> Result<Value> {
    outcome.map(|answer| json!(answer))
}
