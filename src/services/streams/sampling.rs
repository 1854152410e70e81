//! Shows stored records to a [`Probe`], beside the task that reads them.

use std::ops::Range;

use streambus_client::consumer::Isolation;
use streambus_client::driver::{AsyncClient, RangeCursor};
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::Offset;
use streambus_sql::{Halt, Plan, Probe, RecordTimes};

use crate::changelog::halted;
use crate::connector::now_ms;
use crate::error::Result;
use crate::inbox::Inbox;
use crate::schemas::reading_schema;

/// As much as a task keeps of a fetch, at least.
const INBOX_BYTES_MAX: usize = 2 << 20;

pub(crate) struct Sampler {
    plan: Plan,
    pub(crate) probe: Probe,
    inbox: Inbox,
}

impl Sampler {
    /// The arguments are those of [`Probe::new`].
    pub(crate) fn new(plan: &Plan, stage: usize, time_field: Option<&str>) -> Sampler {
        Sampler {
            plan: plan.clone(),
            probe: Probe::new(plan, stage, time_field),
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
        self.probe.forget_missing_schemas();
        Ok(end)
    }

    pub(crate) fn next_offset(&self) -> Option<i64> {
        self.inbox.first().map(|it| it.1)
    }

    /// The offset and the times of the next fetched record.
    pub(crate) async fn look(
        &mut self,
        client: &mut AsyncClient,
    ) -> Result<Option<(i64, RecordTimes)>> {
        let mut found = None;
        while let Some(Err(halt)) = self.inbox.offer(|from, record| {
            found = Some((
                record.offset,
                self.probe
                    .look(from.index.unsigned_abs(), record, now_ms())?,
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
