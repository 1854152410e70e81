//! Reads the conditions in the headers of a batch's records, if its topic has `append.conditions`.
//! `streambus_rules::partition::conditions` decides whether they hold.

use streambus_proto::records::{BatchView, Codec, DecompressLimits};
use streambus_rules::partition::conditions::{BatchConditions, ConditionRefusal};

use super::LongWork;
use super::asks::AppendRefusal;
use super::contents::unsound;
use super::scans::{Scan, payload};

/// The most records and headers that are read without a yield, at about 20 ns each.
const STEP_UNITS: usize = 5_000;

/// Reads the conditions of a small, uncompressed batch without a yield. `None` for any other batch,
/// or a malformed one: a [`ConditionPass`] must then read it.
pub(super) fn conditions_at_once(records: &[u8]) -> Option<Box<BatchConditions>> {
    let (batch, _) = BatchView::split_first(records).ok()?;
    let count = usize::try_from(batch.record_count()).ok()?;
    // A record with a condition costs two units: the record and its header.
    if batch.codec() != Ok(Codec::None) || 2 * count > STEP_UNITS {
        return None;
    }
    let mut conditions = BatchConditions::default();
    let mut units_left = STEP_UNITS;
    for record in batch.records_in(batch.body()).ok()? {
        let record = record.ok()?;
        let headers = record.headers;
        units_left = units_left.checked_sub(1 + headers.len())?;
        conditions.see(headers.iter(), record.value);
    }
    Some(Box::new(conditions))
}

/// Reads the conditions of a batch in steps.
pub(super) struct ConditionPass<'a>(pub(super) BatchView<'a>);

impl Scan for ConditionPass<'_> {
    type Outcome = Box<BatchConditions>;

    fn takes_memory(&self) -> bool {
        self.0.codec() != Ok(Codec::None)
    }

    async fn within(&self, limits: DecompressLimits) -> Result<Self::Outcome, AppendRefusal> {
        let mut work = LongWork::default();
        let payload = payload(&self.0, limits, &mut work).await?;
        let records = self.0.records_in(&payload);
        let mut conditions = Box::<BatchConditions>::default();
        let mut units = 0;
        for record in records.map_err(|error| unsound(&error))? {
            let record = record.map_err(|error| unsound(&error))?;
            let headers = record.headers;
            conditions.see(headers.iter(), record.value);
            units += 1 + headers.len();
            if units > STEP_UNITS {
                work.yield_if_needed().await;
                units = 0;
            }
        }
        Ok(conditions)
    }
}

impl From<ConditionRefusal> for AppendRefusal {
    fn from(refusal: ConditionRefusal) -> AppendRefusal {
        AppendRefusal::new(refusal.code(), refusal.to_string())
    }
}
