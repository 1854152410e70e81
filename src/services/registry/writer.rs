//! Decides a change, and decides it again until its records are committed.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use streambus_proto::ids::TopicId;
use streambus_proto::tenant::joined;
use streambus_runtime::SchemaOrigin;
use streambus_runtime::store::{AppendOutcome, Position, StoreError, StoreWriter, TopicShape};
use tokio::time::Instant;

use crate::error::{Code, Result};
use crate::replica::{Replica, SchemaLog, TOPIC};
use crate::request::{Action, Request};
use crate::rules::{self, Plan};
use crate::service::Service;

/// Decides a change on the node's state. Returns the plan and the position that it holds for.
pub(crate) async fn decide(service: &Service, request: &Arc<Request>) -> Result<(Plan, Position)> {
    let request = Arc::clone(request);
    let deciding = service.work(move |replica| {
        let Action::Change(change) = &request.action else {
            unreachable!("only changes are decided");
        };
        let snapshot = replica.store.blocking_read();
        let plan = rules::decide(&snapshot.state, change, &request.subject, &request.options)?;
        Ok((plan, snapshot.position))
    });
    deciding.await
}

/// The changes of one node.
pub(crate) struct Writer {
    replica: Arc<Replica>,
    log: StoreWriter<SchemaLog>,
    origin: Arc<dyn SchemaOrigin>,
    /// With its tenant in front.
    topic: String,
    /// The topic that was found fit for schemas.
    checked: Option<TopicId>,
}

impl Writer {
    pub(crate) fn new(
        replica: Arc<Replica>,
        origin: Arc<dyn SchemaOrigin>,
        tenant: Option<&str>,
    ) -> Writer {
        Writer {
            log: StoreWriter::new(Arc::clone(&replica.store)),
            replica,
            origin,
            topic: tenant.map_or_else(|| TOPIC.to_owned(), |id| joined(id, TOPIC)),
            checked: None,
        }
    }

    /// Makes a change, and returns its answer. `decided` is a first decision, which may be out of
    /// date.
    pub(crate) async fn write(
        &mut self,
        service: &Service,
        request: &Arc<Request>,
        mut decided: (Plan, Position),
        deadline: Instant,
    ) -> Result<String> {
        let mut are_ids_safe = false;
        while Instant::now() < deadline {
            if decided.1 != self.replica.store.position().await {
                decided = decide(service, request).await?;
            }
            let (plan, end) = &decided;
            if plan.records.is_empty() {
                return Ok(decided.0.answer);
            }
            if self.checked != Some(end.topic) {
                self.checked = Some(check(&self.log.prepare(deadline).await?)?);
                continue;
            }
            if !are_ids_safe {
                are_ids_safe = Box::pin(self.skip_lost_ids(deadline)).await?;
                continue;
            }
            match self.log.append(*end, &plan.records, deadline).await? {
                AppendOutcome::Committed => return Ok(decided.0.answer),
                AppendOutcome::Outdated => self.replica.metrics.conflicts.increment(1),
            }
        }
        Err(StoreError::Unavailable(None).into())
    }

    /// Skips the ids that another cluster may have given. Returns `false` if another record came
    /// in between.
    async fn skip_lost_ids(&mut self, deadline: Instant) -> Result<bool> {
        let copies = self.origin.copies(&self.topic).await;
        let copies = copies.map_err(|cause| StoreError::Unavailable(Some(cause)))?;
        let snapshot = self.replica.store.read().await;
        let Some(record) = rules::skip_ids(&snapshot.state, copies, RandomState::new().hash_one(0))
        else {
            return Ok(true);
        };
        let end = snapshot.position;
        drop(snapshot);
        Ok(self.log.append(end, &[record], deadline).await? == AppendOutcome::Committed)
    }
}

/// The topic's id, if schemas are safe in it.
fn check(shape: &TopicShape) -> Result<TopicId> {
    let defect = match (shape.partitions, &shape.expiring_policy) {
        (1, None) => return Ok(shape.id),
        (1, Some(policy)) => format!(
            "cleanup.policy={policy}, so schemas would expire; run `streambus topic alter {TOPIC} --set cleanup.policy=compact`"
        ),
        (count, _) => format!(
            "{count} partitions, and must have one; copy its records to a new topic of that name"
        ),
    };
    Err(Code::Store.because(format!("Nothing is written: {TOPIC} has {defect}")))
}
