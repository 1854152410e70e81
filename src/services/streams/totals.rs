//! What a query has read, written and rejected since its creation.
//!
//! Only a running task reports its totals. Those of any other task are in its last checkpoint.

use std::time::Duration;

use streambus_proto::tenant::{ALL_TENANTS_CLIENT, joined};
use tokio::time::{Instant, timeout_at};

use crate::changelog::last_checkpoints;
use crate::connector::{PATIENCE, existing_topic, find_topic};
use crate::definition::Definition;
use crate::error::Result;
use crate::outline::Outline;
use crate::reports::{ReportedTasks, TaskPhase, Totals};
use crate::service::Service;

/// How long the checkpoints of one query may take. After that, its totals are partial.
pub(crate) const CHECKPOINTS_WITHIN: Duration = Duration::from_secs(3);

/// The sum over the tasks of a query.
#[derive(Clone, Copy)]
pub(crate) struct QueryTotals {
    pub(crate) sum: Totals,
    /// Whether the sum lacks tasks, because their checkpoints could not be read.
    pub(crate) is_partial: bool,
}

impl QueryTotals {
    /// Reads checkpoints only if fewer than `task_count` tasks run.
    pub(crate) async fn gather(
        service: &Service,
        (query, plan): (&Definition, &Outline),
        (reported, task_count): (&ReportedTasks<'_>, usize),
        deadline: Instant,
    ) -> QueryTotals {
        let tasks = || reported.values().map(|(_, task)| task);
        let running = tasks().filter(|task| task.phase == TaskPhase::Running);
        let all_run = running.count() >= task_count.max(1);
        if !all_run && !plan.stages.is_empty() {
            let reading = Box::pin(of_checkpoints(service, query, plan));
            if let Ok(Ok(sum)) = timeout_at(deadline, reading).await {
                let is_partial = false;
                return QueryTotals { sum, is_partial };
            }
        }
        QueryTotals {
            sum: tasks().map(|task| task.totals).fold(Totals::default(), add),
            is_partial: !all_run,
        }
    }
}

/// The service reads them itself, because the owner may be deleted or its tenant suspended.
async fn of_checkpoints(service: &Service, query: &Definition, plan: &Outline) -> Result<Totals> {
    let connecting = service.itself.connect_as(ALL_TENANTS_CLIENT, PATIENCE);
    let client = &mut connecting.await?;
    let in_tenant = |name: String| match &query.owner.tenant {
        Some(tenant) => joined(tenant, &name),
        None => name,
    };
    let mut sum = Totals::default();
    for stage in 0..plan.stages.len() {
        let changelog = existing_topic(client, &in_tenant(query.changelog_topic(stage))).await?;
        let input = find_topic(client, &in_tenant(query.input_topic(plan, stage))).await?;
        // A source may have grown since the query's creation, or be deleted.
        let task_count = input.map_or(0, |topic| topic.partitions.len());
        let task_count = task_count.max(changelog.partitions.len());
        let shared = query.changelog_partitions(plan, stage);
        let checkpoints = last_checkpoints(client, &changelog, shared, task_count).await?;
        let totals = checkpoints.iter().flatten().map(|last| last.totals);
        sum = totals.fold(sum, add);
    }
    Ok(sum)
}

fn add(sum: Totals, more: Totals) -> Totals {
    Totals {
        read: sum.read.saturating_add(more.read),
        written: sum.written.saturating_add(more.written),
        rejected: sum.rejected.saturating_add(more.rejected),
    }
}
