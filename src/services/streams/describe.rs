//! Lists and describes queries, and says why their rows are missing.

use std::sync::Arc;
use std::time::Duration;

use streambus_client::consumer::Isolation::{ReadCommitted, ReadUncommitted};
use streambus_client::driver::AsyncClient;
use streambus_client::driver::OffsetSpec::{Earliest, Latest};
use streambus_client::router::Topic;
use streambus_proto::tenant::{ALL_TENANTS_CLIENT, joined};
use streambus_settings::units::count;
use tokio::time::{Instant, timeout_at};

use crate::calls::{QueryDescription, QueryState, QuerySummary, TaskDescription};
use crate::connector::{existing_topic, find_topic, offsets_of, partitions_of};
use crate::definition::Definition;
use crate::error::Result;
use crate::lost_topics::{LostTopic, with_loss};
use crate::outline::{Explanation, Outline, SourceFacts};
use crate::reports::{RecentReports, ReportedTasks, TaskPhase, TaskReport};
use crate::rights::Visitor;
use crate::service::Service;
use crate::sink_format::latest_schemas;
use crate::totals::{CHECKPOINTS_WITHIN, QueryTotals};
use crate::upstream::survey::writers_of;

/// A description without lags is better than none.
const PATIENCE: Duration = Duration::from_secs(3);
/// The time that a list takes for the lag or the totals of one query, and for those of all.
const LAGS_WITHIN: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(5)];
/// The most reasons of one kind.
const ERRORS_SHOWN_MAX: usize = 3;

pub(crate) async fn list(
    service: &Service,
    visitor: &mut Visitor,
    of_all_tenants: bool,
) -> Result<Vec<QuerySummary>> {
    if of_all_tenants {
        visitor.require_operator().await?;
    }
    let stored = service.catalogue.current().await?;
    let is_admin = visitor.is_admin().await?;
    let who = &visitor.who;
    let queries: Vec<Arc<Definition>> = { stored.values().flatten() }
        .filter(|one| {
            of_all_tenants || one.owner.is(who) || (is_admin && one.owner.tenant == who.tenant)
        })
        .cloned()
        .collect();
    if queries.is_empty() {
        return Ok(Vec::new());
    }
    let reports = recent_reports(service).await?;
    let mut client = service
        .itself
        .connect_as(ALL_TENANTS_CLIENT, PATIENCE)
        .await?;
    let mut summaries = Vec::new();
    let deadline = Instant::now() + LAGS_WITHIN[1];
    for query in queries {
        // One query that can't be planned must not hide the others. Its description says why.
        let plan = service.sql.outline(&query).await.unwrap_or_default();
        let mut tasks = 0;
        for source in &plan.stages {
            tasks += match source {
                Some(name) => {
                    let in_tenant = query.owner.tenant.as_ref().map(|id| joined(id, name));
                    let topic = find_topic(&mut client, in_tenant.as_ref().unwrap_or(name)).await?;
                    topic.map_or(1, |topic| topic.partitions.len())
                }
                None => query.partitions as usize,
            };
        }
        let lag = Box::pin(lag_before(service, &query, &plan, deadline)).await;
        let reported = (&reports.tasks_of(&query), tasks);
        let until = deadline.min(Instant::now() + LAGS_WITHIN[0]);
        let totals = QueryTotals::gather(service, (&query, &plan), reported, until).await;
        let lost = LostTopic::find(&mut client, &query, plan.sink.as_deref()).await?;
        let figures = (tasks, lag, totals);
        let summary = summary((service, visitor), &query, &plan, &reports, figures);
        summaries.push(with_loss(summary, lost.as_ref()));
    }
    summaries.sort_by(|one, two| one.name.cmp(&two.name));
    Ok(summaries)
}

async fn lag_before(
    service: &Service,
    query: &Definition,
    plan: &Outline,
    deadline: Instant,
) -> Option<u64> {
    if plan.stages.is_empty() || service.is_suspended(query) || Instant::now() >= deadline {
        return None;
    }
    let reported = ReportedTasks::new();
    let mut notes = Vec::new();
    let asking = tasks(service, query, plan, &reported, &mut notes);
    timeout_at(deadline.min(Instant::now() + LAGS_WITHIN[0]), asking)
        .await
        .ok()?
        .ok()?
        .1
}

/// Only a query of an earlier plan version needs them.
async fn source_facts(service: &Service, query: &Definition) -> Result<SourceFacts> {
    let mut facts = SourceFacts::default();
    if query.plan_version < streambus_sql::PLAN_VERSION && !service.is_suspended(query) {
        let stored = service.catalogue.current().await?;
        let topics = query
            .sources
            .iter()
            .map(|it| &*it.topic)
            .collect::<Vec<_>>();
        for topic in &topics {
            if !writers_of(service, &stored, &query.owner, topic)
                .await?
                .is_empty()
            {
                facts.sinks.push((*topic).to_owned());
            }
        }
        facts.schemas = latest_schemas(
            service,
            &mut service.visitor(&query.owner.caller()).await?,
            topics,
        )
        .await?;
    }
    Ok(facts)
}

async fn explanation(
    service: &Service,
    query: &Definition,
    statuses: Option<Vec<streambus_sql::TaskStatus>>,
    notes: &mut Vec<String>,
) -> Result<Explanation> {
    let sources = Box::pin(source_facts(service, query))
        .await
        .unwrap_or_else(|error| {
            notes.push(format!(
                "not all faults of its plan version are known: {error}"
            ));
            SourceFacts::default()
        });
    service.sql.explain(query, statuses, sources).await
}

/// A task judges only by many rows, so this also counts a query that has rejected its first few.
fn is_rejecting(tasks: &ReportedTasks<'_>) -> bool {
    let rejected = sum(tasks, |task| task.totals.rejected);
    let deletes = sum(tasks, |task| task.status.passed_tombstones);
    tasks.values().any(|(_, task)| task.is_rejecting)
        || sum(tasks, |task| task.totals.written) <= deletes
            && (1..=rejected).contains(&sum(tasks, |task| task.totals.read).saturating_sub(deletes))
}

async fn recent_reports(service: &Service) -> Result<RecentReports> {
    let mut client = service.itself.connect_within(PATIENCE).await?;
    Box::pin(RecentReports::read(&mut client)).await
}

fn sum(tasks: &ReportedTasks<'_>, of: impl Fn(&TaskReport) -> u64) -> u64 {
    let values = tasks.values().map(|(_, task)| of(task));
    values.fold(0, u64::saturating_add)
}

fn summary(
    (service, visitor): (&Service, &Visitor),
    query: &Definition,
    plan: &Outline,
    reports: &RecentReports,
    (task_count, lag, totals): (usize, Option<u64>, QueryTotals),
) -> QuerySummary {
    let tasks = reports.tasks_of(query);
    let in_phase = |phase| {
        tasks
            .values()
            .filter(|(_, task)| task.phase == phase)
            .count()
    };
    let state = if query.paused.is_some() || service.is_suspended(query) {
        QueryState::Paused
    } else if in_phase(TaskPhase::Failing) > 0
        || is_rejecting(&tasks)
        || reports.of(query).any(|one| one.error.is_some())
    {
        QueryState::Failing
    } else if in_phase(TaskPhase::Running) < task_count.max(1) {
        QueryState::Starting
    } else {
        QueryState::Running
    };
    QuerySummary {
        name: visitor.name_of(query),
        state,
        owner: format!("User:{}", query.owner.user),
        sql: query.sql.clone(),
        sources: query.sources.iter().map(|one| one.topic.clone()).collect(),
        sink: plan.sink.clone().unwrap_or_default(),
        read_per_second: sum(&tasks, |task| task.read_per_second),
        written_per_second: sum(&tasks, |task| task.written_per_second),
        state_bytes: sum(&tasks, |task| task.status.state_bytes),
        rejected: totals.sum.rejected,
        totals_are_partial: totals.is_partial,
        lag,
    }
}

pub(crate) async fn describe(
    service: &Service,
    visitor: &mut Visitor,
    name: &str,
) -> Result<QueryDescription> {
    let query = visitor
        .find(&*service.catalogue.current().await?, name)
        .await?;
    let mut notes = Vec::new();
    // The reason of a pause matters most when the SQL process is down.
    let plan = service.sql.outline(&query).await;
    let reports = recent_reports(service).await.unwrap_or_else(|error| {
        notes.push(format!("the reports of the workers can't be read: {error}"));
        RecentReports::default()
    });
    let reported = reports.tasks_of(&query);
    let is_suspended = service.is_suspended(&query);
    let (tasks, lag) = match &plan {
        Ok(plan) if !is_suspended => {
            Box::pin(tasks(service, &query, plan, &reported, &mut notes)).await?
        }
        _ => (Vec::new(), None),
    };
    // The counts of a task that keeps starting again would name wrong reasons.
    let is_failing = reported
        .values()
        .any(|(_, task)| task.phase == TaskPhase::Failing && !task.is_rejecting);
    let statuses = reported.values().map(|(_, task)| task.status.clone());
    let statuses = (reported.len() >= tasks.len() && !is_failing).then(|| statuses.collect());
    let explained = match &plan {
        Ok(_) => explanation(service, &query, statuses, &mut notes).await,
        Err(error) => Err(error.clone()),
    };
    let explained = explained.unwrap_or_else(|error| {
        notes.push(format!("its plan is not known: {error}"));
        Explanation::default()
    });
    let lost = Box::pin(LostTopic::look_up(service, &query)).await;
    let lost = lost.ok().flatten();
    let mut reasons = reasons_to_stand_still(name, &query, lost.as_ref(), is_suspended);
    reasons.extend(if reasons.is_empty() {
        why(&query, explained.why, &reports, &tasks, notes)
    } else {
        notes
    });
    let plan = plan.unwrap_or_default();
    let deadline = Instant::now() + CHECKPOINTS_WITHIN;
    let totals =
        QueryTotals::gather(service, (&query, &plan), (&reported, tasks.len()), deadline).await;
    let figures = (tasks.len(), lag, totals);
    let summary = summary((service, visitor), &query, &plan, &reports, figures);
    Ok(QueryDescription {
        summary: with_loss(summary, lost.as_ref()),
        why: reasons,
        plan: explained.plan,
        created_ms: query.created_ms,
        side_topic: query.side_topic(),
        sink_schema: query.sink_schema,
        state_bytes_max: query.state_bytes_max,
        commit_interval_ms: query.commit_interval_ms,
        external: query.is_external,
        read: totals.sum.read,
        written: totals.sum.written,
        faults: explained.faults,
        tasks,
    })
}

/// What keeps all tasks of a query from running.
fn reasons_to_stand_still(
    name: &str,
    query: &Definition,
    lost: Option<&LostTopic>,
    is_suspended: bool,
) -> Vec<String> {
    let mut reasons = Vec::from_iter(paused(name, query, lost));
    if let (None, Some(lost @ LostTopic::Source(_))) = (&query.paused, lost) {
        reasons.push(lost.explained());
    }
    reasons.extend(
        query
            .is_held()
            .then(|| "it waits while a backup copies its state".to_owned()),
    );
    if let Some(tenant) = query.owner.tenant.as_ref().filter(|_| is_suspended) {
        reasons.push(format!(
            "its tenant is suspended; `streambus tenant activate {tenant}` lets it go on"
        ));
    }
    reasons
}

/// The tasks, and the lag of all if that is known.
async fn tasks(
    service: &Service,
    query: &Definition,
    plan: &Outline,
    reported: &ReportedTasks<'_>,
    notes: &mut Vec<String>,
) -> Result<(Vec<TaskDescription>, Option<u64>)> {
    let mut client = service
        .connector(&query.owner)
        .connect_within(PATIENCE)
        .await?;
    let mut tasks = Vec::new();
    let mut is_whole = true;
    for stage in 0..plan.stages.len() {
        let topic = match existing_topic(&mut client, &query.input_topic(plan, stage)).await {
            Ok(topic) => topic,
            Err(error) => {
                notes.push(error.message);
                is_whole = false;
                continue;
            }
        };
        let lags = Box::pin(lags(&mut client, query, stage, &topic, notes)).await;
        let lags = lags.unwrap_or_else(|error| {
            notes.push(format!("the lag in {} is not known: {error}", topic.name));
            Vec::new()
        });
        for (place, partition) in topic.partitions.keys().enumerate() {
            let at = (stage, *partition);
            let lag = lags.get(place).copied();
            tasks.push(task_of(at, &topic.name, lag, reported.get(&at).copied()));
        }
    }
    if let Some(sink) = &plan.sink
        && matches!(find_topic(&mut client, sink).await, Ok(None))
    {
        notes.push(format!(
            "the sink {sink} does not exist, or the creator may not see it; the query goes on after `streambus topic create {sink}`"
        ));
    }
    let lag = tasks.iter().map(|task| task.lag).sum::<Option<u64>>();
    Ok((tasks, lag.filter(|_| is_whole)))
}

fn task_of(
    (stage, partition): (usize, i32),
    topic: &str,
    lag: Option<u64>,
    reported: Option<(&str, &TaskReport)>,
) -> TaskDescription {
    let (worker, task) = reported.unzip();
    let phase = match task.map(|task| task.phase) {
        None => "stopped",
        Some(TaskPhase::Restoring) => "restoring",
        Some(TaskPhase::Running) => "running",
        Some(TaskPhase::Failing) => "failing",
    };
    TaskDescription {
        stage,
        topic: topic.to_owned(),
        partition,
        state: phase.to_owned(),
        worker: worker.map(str::to_owned),
        lag,
        state_bytes: task.map_or(0, |task| task.status.state_bytes),
        watermark_ms: task.and_then(|task| task.status.watermark_ms),
        error: task.and_then(|task| task.error.clone()),
    }
}

/// The lag of each partition. Notes what a source holds back.
async fn lags(
    client: &mut AsyncClient,
    query: &Definition,
    stage: usize,
    topic: &Topic,
    notes: &mut Vec<String>,
) -> Result<Vec<u64>> {
    let committed = Box::pin(client.committed_offsets(&query.group(stage))).await?;
    let firsts = offsets_of(client, topic, Earliest, ReadUncommitted).await?;
    let ends = offsets_of(client, topic, Latest, ReadUncommitted).await?;
    let stable = offsets_of(client, topic, Latest, ReadCommitted).await?;
    let mut lags = Vec::new();
    let mut is_empty = true;
    let is_source = query.source(&topic.name).is_some();
    for (place, partition) in partitions_of(topic).enumerate() {
        let start = query.start(&topic.name, partition.index);
        let start = start.unwrap_or(0).max(firsts[place]);
        let next = committed
            .get(&partition)
            .map_or(start, |it| it.0.max(start));
        lags.push(u64::try_from(ends[place] - next).unwrap_or(0));
        is_empty &= ends[place] <= start;
        if is_source && next >= stable[place] && stable[place] < ends[place] {
            notes.push(format!(
                "an open transaction holds back the records of {partition} from offset {}; `streambus transaction list` shows its producer",
                stable[place]
            ));
        }
    }
    if is_source && is_empty {
        notes.push(format!(
            "topic {} has no records for the query yet",
            topic.name
        ));
    }
    Ok(lags)
}

fn paused(name: &str, query: &Definition, lost: Option<&LostTopic>) -> Option<String> {
    let reason = query.paused.as_ref()?;
    Some(if query.is_paused_for_good() {
        format!("it is paused: {reason}")
    } else if let Some(lost) = lost {
        format!("it is paused: {reason}; {}", lost.explained())
    } else if query.is_paused_by_operator {
        format!(
            "it is paused: {reason}; an operator's `streambus query resume {}` lets it go on",
            crate::definition::key(&query.owner, &query.name)
        )
    } else {
        format!("it is paused: {reason}; `streambus query resume {name}` lets it go on")
    })
}

/// The reasons for missing rows, the most pressing first.
fn why(
    query: &Definition,
    of_plan: Vec<String>,
    reports: &RecentReports,
    tasks: &[TaskDescription],
    notes: Vec<String>,
) -> Vec<String> {
    let of_workers = reports.of(query).filter_map(|report| {
        let error = report.error.as_ref()?;
        Some(format!("{} can't take part: {error}", report.worker))
    });
    let mut why: Vec<String> = of_workers.take(ERRORS_SHOWN_MAX).collect();
    let of_tasks = tasks.iter().filter_map(|task| {
        let topic = &task.topic;
        let partition = task.partition;
        let error = task.error.as_ref()?;
        Some(format!(
            "the task of {topic}-{partition} fails, and tries again: {error}"
        ))
    });
    why.extend(of_tasks.take(ERRORS_SHOWN_MAX));
    let in_state = |state| tasks.iter().filter(|task| task.state == state).count() as u64;
    if let stopped @ 1.. = in_state("stopped") {
        let remedy = if query.is_external {
            format!(
                "start `streambus query worker` as User:{}",
                query.owner.user
            )
        } else {
            "one takes them within seconds, unless all nodes have queries.threads=0".to_owned()
        };
        why.push(format!(
            "no worker runs {}; {remedy}",
            count(stopped, "task")
        ));
    }
    if let restoring @ 1.. = in_state("restoring") {
        why.push(format!(
            "the state of {} is being restored",
            count(restoring, "task")
        ));
    }
    let reported = reports.tasks_of(query);
    if is_rejecting(&reported) {
        why.push("it rejects nearly all rows of a task".to_owned());
    }
    why.extend(notes);
    let behind = tasks.iter().filter(|task| {
        let report = reported.get(&(task.stage, task.partition));
        task.lag > Some(0)
            && report.is_some_and(|(_, it)| it.phase == TaskPhase::Running && !it.is_at_end)
    });
    if let Some(task) = behind.max_by_key(|task| task.lag) {
        let topic = &task.topic;
        let partition = task.partition;
        let lag = task.lag.unwrap_or(0);
        why.push(format!(
            "it catches up: {} of {topic}-{partition} to go",
            count(lag, "offset")
        ));
    }
    why.extend(of_plan);
    if let rejected @ 1.. = sum(&reported, |task| task.totals.rejected) {
        why.push(format!(
            "it has rejected {}; `streambus topic consume {}` shows the reasons",
            count(rejected, "record"),
            query.side_topic()
        ));
    }
    why
}
