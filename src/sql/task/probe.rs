//! Looks at records as a stage would, and makes no rows of them.

use streambus_schemas::{Schema, SchemaId};

use super::Record;
use super::decoder::Decoder;
use super::emit::event_time;
use super::source::check_ahead;
use crate::expr::Leaf;
use crate::values::{Value, edition};
use crate::{Halt, Plan};

/// Finds the event times of records.
pub struct Probe {
    plan: Plan,
    decoder: Decoder,
    stage: usize,
}

/// The event times in one record, in microseconds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RecordTimes {
    /// The earliest among the rows that the stage may pass on.
    pub earliest: Option<i64>,
    /// The latest of all.
    pub latest: Option<i64>,
}

impl Probe {
    /// For a stage that reads a topic. `time_field` is another name for its [`Plan::time_field`].
    pub fn new(plan: &Plan, stage: usize, time_field: Option<&str>) -> Probe {
        let mut decoder = Decoder::new(plan, &plan.stages()[stage]);
        if let Some((own, other)) = plan.time_field(stage).zip(time_field) {
            decoder.read_only(&own.name, other);
        }
        Probe {
            plan: plan.clone(),
            decoder,
            stage,
        }
    }

    /// As [`crate::Task::add_schema`].
    pub fn add_schema(&mut self, id: SchemaId, schema: Result<Schema, String>) {
        self.decoder.add_schema(id, schema);
    }

    /// As [`crate::Task::forget_missing_schemas`].
    pub fn forget_missing_schemas(&mut self) {
        self.decoder.forget_missing_schemas();
    }

    /// A record that the stage would set aside has no times.
    ///
    /// # Errors
    /// [`Halt::NeedsSchema`].
    pub fn look(
        &mut self,
        partition: u32,
        record: &Record<'_>,
        now_ms: i64,
    ) -> Result<RecordTimes, Halt> {
        self.decoder.check_schemas(record)?;
        edition::enter(self.plan.0.version);
        crate::work::begin_row(0);
        let stage = &self.plan.stages()[self.stage];
        let mut times = RecordTimes::default();
        let Ok(contents) = self.decoder.decode(record) else {
            return Ok(times);
        };
        let mut row = Vec::new();
        if self
            .decoder
            .fill(stage, (record, partition), &contents, &mut row)
            .is_err()
        {
            return Ok(times);
        }
        let Some(timing) = stage.timing() else {
            return Ok(times);
        };
        let is_window = |leaf: &Leaf| matches!(leaf, Leaf::WindowStart | Leaf::WindowEnd);
        // The task reports the rows that fail.
        let _ = super::unnest::each_row(stage, 0, &mut row, &mut |row: &mut [Value<'_>]| {
            let time = event_time(&timing.clock, row)?.micros;
            check_ahead(&self.plan, record, time, now_ms)?;
            times.latest = times.latest.max(Some(time));
            if record.value.is_none()
                || stage
                    .filters
                    .iter()
                    .all(|it| stage.reads(it, &is_window) || it.holds(row) != Ok(false))
            {
                times.earliest = Some(times.earliest.map_or(time, |it| it.min(time)));
            }
            Ok(true)
        });
        Ok(times)
    }
}
