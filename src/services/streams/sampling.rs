//! Shows stored records to a [`RecordProbe`], beside the task that reads them.

use std::ops::Range;

use streambus_client::consumer::Isolation;
use streambus_client::driver::{AsyncClient, RangeCursor};
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::Offset;
use streambus_schemas::{Schema, SchemaId};
use streambus_sql::{Halt, NameSurvey, Plan, Probe, Record, RecordTimes};
use streambus_telemetry::now_ms;

use crate::changelog::halted;
use crate::error::Result;
use crate::inbox::Inbox;
use crate::schemas::reading_schema;

/// As much as a task keeps of a fetch, at least.
const INBOX_BYTES_MAX: usize = 2 << 20;

/// Looks at records, and makes no rows of them.
pub(crate) trait RecordProbe {
    /// What it finds in one record.
    type Finding;

    fn look(&mut self, partition: u32, record: &Record<'_>) -> Result<Self::Finding, Halt>;
    fn add_schema(&mut self, id: SchemaId, schema: Result<Schema, String>);
    /// The next records may be newer than the registry's last answer.
    fn begin_fetch(&mut self) {}
}

impl RecordProbe for Probe {
    type Finding = RecordTimes;

    fn look(&mut self, partition: u32, record: &Record<'_>) -> Result<RecordTimes, Halt> {
        Probe::look(self, partition, record, now_ms())
    }

    fn add_schema(&mut self, id: SchemaId, schema: Result<Schema, String>) {
        Probe::add_schema(self, id, schema);
    }

    fn begin_fetch(&mut self) {
        self.forget_missing_schemas();
    }
}

impl RecordProbe for NameSurvey {
    type Finding = ();

    fn look(&mut self, _: u32, record: &Record<'_>) -> Result<(), Halt> {
        NameSurvey::look(self, record)
    }

    fn add_schema(&mut self, id: SchemaId, schema: Result<Schema, String>) {
        NameSurvey::add_schema(self, id, schema);
    }
}

pub(crate) struct Sampler<P = Probe> {
    plan: Plan,
    pub(crate) probe: P,
    inbox: Inbox,
}

impl Sampler {
    /// The arguments are those of [`Probe::new`].
    pub(crate) fn new(plan: &Plan, stage: usize, time_field: Option<&str>) -> Sampler {
        Sampler::with(plan, Probe::new(plan, stage, time_field))
    }
}

impl<P: RecordProbe> Sampler<P> {
    pub(crate) fn with(plan: &Plan, probe: P) -> Self {
        Sampler {
            plan: plan.clone(),
            probe,
            inbox: Inbox::default(),
        }
    }

    /// Fetches the first records of a range. Returns the offset behind them.
    pub(crate) async fn fetch(
        &mut self,
        client: &mut AsyncClient,
        partition: &TopicPartition,
        range: Range<i64>,
        isolation: Isolation,
    ) -> Result<i64> {
        let mut cursor = RangeCursor::new(
            partition.clone(),
            Offset(range.start)..Offset(range.end),
            isolation,
        );
        self.inbox = Inbox::default();
        let Some(fetched) = Box::pin(client.read_next(&mut cursor)).await? else {
            return Ok(range.end);
        };
        let mut end = fetched.next_offset()?.0.min(range.end);
        fetched.records(|_, record| {
            if self.inbox.bytes() < INBOX_BYTES_MAX && record.offset.0 < end {
                self.inbox.push(partition, record);
            } else {
                end = end.min(record.offset.0);
            }
        })?;
        self.probe.begin_fetch();
        Ok(end)
    }

    pub(crate) fn next_offset(&self) -> Option<i64> {
        self.inbox.first().map(|it| it.1)
    }

    /// The offset of the next fetched record, and what the probe finds in it.
    pub(crate) async fn look(
        &mut self,
        client: &mut AsyncClient,
    ) -> Result<Option<(i64, P::Finding)>> {
        let mut found = None;
        while let Some(Err(halt)) = self.inbox.offer(|from, record| {
            found = Some((
                record.offset,
                self.probe.look(from.index.unsigned_abs(), record)?,
            ));
            Ok(())
        }) {
            let (Halt::NeedsSchema(id), Some(record)) = (&halt, self.inbox.first()) else {
                return Err(halted(&halt));
            };
            let schema = Box::pin(reading_schema(client, &self.plan, record, *id)).await?;
            self.probe.add_schema(*id, schema);
        }
        Ok(found)
    }
}
