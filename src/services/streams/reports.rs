//! What workers report of their tasks. A node appends each report to a topic, and reads the last
//! seconds of that topic when somebody asks about a query.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use streambus_client::consumer::Isolation;
use streambus_client::driver::{Acks, AsyncClient, OffsetSpec, RangeCursor};
use streambus_client::partition::TopicPartition;
use streambus_proto::queries::REPORTS_TOPIC;
use streambus_proto::records::{BatchBuilder, Codec, NewRecord, Record};
use streambus_sql::TaskStatus;
use streambus_telemetry::now_ms;
use tokio::sync::mpsc::Receiver;

use crate::connector::{Connector, find_topic, offset_of};
use crate::definition::{Definition, key};
use crate::error::Result;

/// A worker reports at least this often, also if nothing has changed.
pub(crate) const REPORT_EVERY: Duration = Duration::from_secs(4);
/// An older report is of a dead worker. Two may be missed.
pub(crate) const VALID_MS: i64 = 12_000;
/// A batch takes no further report from this size on, and so stays below `max.message.bytes`.
const BATCH_BYTES: usize = 256 << 10;

/// All tasks of one query on one worker.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct WorkerReport {
    pub(crate) name: String,
    pub(crate) id: String,
    pub(crate) revision: u64,
    pub(crate) worker: String,
    /// Whether the worker is not a node.
    #[serde(default)]
    pub(crate) is_external: bool,
    /// Why the worker cannot take part.
    pub(crate) error: Option<String>,
    pub(crate) tasks: Vec<TaskReport>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum TaskPhase {
    #[default]
    Restoring,
    Running,
    Failing,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct TaskReport {
    pub(crate) stage: usize,
    pub(crate) partition: i32,
    pub(crate) phase: TaskPhase,
    pub(crate) error: Option<String>,
    /// The next offset after its last commit.
    pub(crate) committed: Option<i64>,
    /// Committed, since the query was created.
    pub(crate) totals: Totals,
    pub(crate) read_per_second: u64,
    pub(crate) written_per_second: u64,
    /// Whether it has read all that there is.
    pub(crate) is_at_end: bool,
    /// Whether nearly all its recent rows went to the side topic.
    pub(crate) is_rejecting: bool,
    pub(crate) status: TaskStatus,
}

impl TaskReport {
    /// Its phase in the metrics.
    pub(crate) fn counted_phase(&self) -> TaskPhase {
        if self.is_rejecting {
            TaskPhase::Failing
        } else {
            self.phase
        }
    }
}

/// What a task has done. It is part of the changelog, so fields may only be added.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Totals {
    /// Records of a source.
    pub(crate) read: u64,
    /// Rows of the sink.
    pub(crate) written: u64,
    /// Records of the side topic.
    pub(crate) rejected: u64,
}

/// The recent reports of all queries, the oldest first.
#[derive(Default)]
pub(crate) struct RecentReports(HashMap<String, Vec<WorkerReport>>);

fn partition() -> TopicPartition {
    TopicPartition::new(REPORTS_TOPIC, 0)
}

/// The key of a query in the catalogue, and a report about it. The node knows the key, so no worker
/// reports for another user.
pub(crate) type KeyedReport = (String, Vec<u8>);

/// Appends the reports that wait as one batch, so that they share a sync. What fails is not tried
/// again, because workers repeat their reports.
pub(crate) async fn keep_appending(service: Connector, mut waiting: Receiver<KeyedReport>) {
    let mut client = None;
    while let Some(first) = waiting.recv().await {
        let mut batch = BatchBuilder::new(Codec::None);
        let mut next = Some(first);
        let mut bytes = 0;
        while let Some((key, value)) = next {
            batch.push(&NewRecord {
                timestamp: now_ms(),
                key: Some(key.as_bytes()),
                value: Some(&value),
                headers: &[],
            });
            bytes += key.len() + value.len();
            next = (bytes < BATCH_BYTES)
                .then(|| waiting.try_recv().ok())
                .flatten();
        }
        if let Err(error) = Box::pin(append(&service, &mut client, &batch.build())).await {
            tracing::debug!(%error, "reports of workers are lost");
        }
    }
}

async fn append(service: &Connector, kept: &mut Option<AsyncClient>, batch: &[u8]) -> Result<()> {
    let mut client = match kept.take() {
        Some(client) => client,
        None => service.connect_within(REPORT_EVERY).await?,
    };
    if client.router().leader(&partition()).is_none() {
        find_topic(&mut client, REPORTS_TOPIC).await?;
    }
    client
        .produce_batch(&partition(), batch, Acks::Leader)
        .await?;
    *kept = Some(client);
    Ok(())
}

impl RecentReports {
    pub(crate) async fn read(client: &mut AsyncClient) -> Result<RecentReports> {
        let mut recent = RecentReports::default();
        if find_topic(client, REPORTS_TOPIC).await?.is_none() {
            return Ok(recent);
        }
        let since = [(partition(), OffsetSpec::Timestamp(now_ms() - VALID_MS))];
        let found = Box::pin(client.list_offsets(&since, Isolation::ReadUncommitted)).await?;
        if let Some(start) = found.values().find_map(|listed| listed.offset) {
            let end = offset_of(client, &partition(), OffsetSpec::Latest).await?;
            let mut take = |record: &Record<'_>| {
                if let Ok(report) = serde_json::from_slice(record.value.unwrap_or_default()) {
                    let key = String::from_utf8_lossy(record.key.unwrap_or_default());
                    recent.add(key.into_owned(), report);
                }
            };
            let range = RangeCursor::new(partition(), start..end, Isolation::ReadUncommitted);
            Box::pin(client.read_range(range, |_, record| take(record))).await?;
        }
        Ok(recent)
    }

    pub(crate) fn add(&mut self, key: String, report: WorkerReport) {
        let reports = self.0.entry(key).or_default();
        reports.retain(|one| {
            (&one.worker, &one.id, one.revision) != (&report.worker, &report.id, report.revision)
        });
        reports.push(report);
    }

    /// The last report of each worker of a query.
    pub(crate) fn of<'a>(
        &'a self,
        query: &'a Definition,
    ) -> impl Iterator<Item = &'a WorkerReport> {
        let reports = self.0.get(&key(&query.owner, &query.name));
        let reports = reports.into_iter().flatten();
        reports.filter(|one| one.id == query.id && one.revision == query.revision)
    }

    /// By stage and partition, the worker that reported the task last, and its report.
    pub(crate) fn tasks_of<'a>(&'a self, query: &'a Definition) -> ReportedTasks<'a> {
        let mut tasks = BTreeMap::new();
        for report in self.of(query) {
            for task in &report.tasks {
                tasks.insert((task.stage, task.partition), (&*report.worker, task));
            }
        }
        tasks
    }
}

pub(crate) type ReportedTasks<'a> = BTreeMap<(usize, i32), (&'a str, &'a TaskReport)>;
