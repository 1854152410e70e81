//! Checks the records of a produced batch against their schemas, if its topic asks for that.
//!
//! The batch waits in the line of its partition meanwhile, so later batches stay behind it. A pass
//! over the records runs in steps. If the pass meets schemas that this core has not cached, the
//! batch gives up its turn to decompress. The schemas are then fetched from the registry, and the
//! pass begins again.

use std::borrow::Cow;
use std::cell::OnceCell;
use std::rc::Rc;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::records::{BatchView, Codec, DecompressLimits};
use streambus_proto::validation::{
    BatchValidator, CoreValidator, RecordVerdict, TopicValidation, Validators,
};
use streambus_shards::{now, off_core};
use streambus_storage::Lane;
use streambus_telemetry::CoreMetrics;

use super::LongWork;
use super::asks::{AppendItem, AppendRefusal};
use super::contents::{NAMED_RECORDS_MAX, unsound};
use super::parts::BaseParts;
use super::scans::{Scan, Scans, payload};
use super::tenant_header::TenantHeaderCheck;

/// The work between two yields, in the validator's units: about 100 µs.
const STEP_UNITS: usize = 5_000;
/// The work that an invalid record counts for, because its message allocates. A record with an
/// unknown schema counts a tenth of this.
const FAULT_UNITS: usize = 500;

/// Checks the produced batches of one core against their schemas and tenants.
pub struct SchemaChecks {
    validator: OnceCell<Rc<dyn CoreValidator>>,
    metrics: Rc<CoreMetrics>,
    scans: Rc<Scans>,
}

impl SchemaChecks {
    pub(super) fn new(base: &BaseParts) -> SchemaChecks {
        SchemaChecks {
            validator: OnceCell::default(),
            metrics: Rc::clone(&base.metrics),
            scans: Rc::clone(&base.scans),
        }
    }

    /// Gives this core its validator. Call it before the core serves.
    pub fn validate_with(&self, validators: &dyn Validators) {
        self.validator.get_or_init(|| validators.for_core());
    }

    /// Checks all records of a batch whose header and checksum are valid, and updates the metrics.
    ///
    /// # Errors
    /// `INVALID_RECORD` with the records at fault, or [`RETRY`] if they can't be checked now.
    pub(super) async fn validate(
        &self,
        item: &AppendItem,
        topic: Rc<TopicValidation>,
        lane: &Lane,
    ) -> Result<(), AppendRefusal> {
        let began = topic.has_schemas().then(now);
        let verdict = self.check_records(item, topic, lane).await;
        if let Some(began) = began {
            let metrics = &self.metrics.produce.validation;
            metrics.time.add(began.elapsed());
            let batches = match &verdict {
                Ok(()) => &metrics.valid,
                Err(refusal) if refusal.code == RETRY => &metrics.undecided,
                Err(_) => &metrics.invalid,
            };
            batches.increment(1);
        }
        verdict
    }

    async fn check_records(
        &self,
        item: &AppendItem,
        topic: Rc<TopicValidation>,
        lane: &Lane,
    ) -> Result<(), AppendRefusal> {
        let schema_validator = || {
            let validator = self.validator.get();
            let validator = validator.ok_or_else(|| retry_later("this node has no registry"))?;
            Ok::<_, AppendRefusal>(Rc::clone(validator).begin(Rc::clone(&topic)))
        };
        let validator: Rc<dyn BatchValidator> = match topic.tenant() {
            None => schema_validator()?,
            Some(tenant) => Rc::new(TenantHeaderCheck {
                tenant: tenant.to_owned(),
                schemas: topic.has_schemas().then(schema_validator).transpose()?,
            }),
        };
        let (batch, _) = BatchView::split_first(&item.records).map_err(|error| unsound(&error))?;
        let pass = ValidationPass {
            is_compressed: batch.codec() != Ok(Codec::None),
            batch,
            validator,
            has_schemas: topic.has_schemas(),
        };
        loop {
            let (outcome, turn) = self.scans.scan(item.connection, &pass, lane).await?;
            drop(turn);
            match outcome {
                PassOutcome::Valid => return Ok(()),
                PassOutcome::Incomplete => {
                    self.metrics.produce.validation.lookups.increment(1);
                    let look_up = Rc::clone(&pass.validator).look_up();
                    look_up.await.map_err(|why| retry_later(&why.reason))?;
                }
            }
        }
    }
}

/// The error for a batch that can't be checked now. Kafka has no code for a registry that is not
/// ready, but every client retries after this one.
pub(super) const RETRY: ErrorCode = ErrorCode::NotEnoughReplicas;

fn retry_later(why: &str) -> AppendRefusal {
    let message =
        format!("the records cannot be checked against their schemas now ({why}); send them again");
    AppendRefusal::new(RETRY, message)
}

/// One pass over all records of a batch.
struct ValidationPass<'a> {
    batch: BatchView<'a>,
    is_compressed: bool,
    has_schemas: bool,
    validator: Rc<dyn BatchValidator>,
}

enum PassOutcome {
    Valid,
    /// Some schemas must be looked up in the registry, and the pass repeated.
    Incomplete,
}

impl Scan for ValidationPass<'_> {
    type Outcome = PassOutcome;

    fn takes_memory(&self) -> bool {
        self.is_compressed
    }

    async fn within(&self, limits: DecompressLimits) -> Result<PassOutcome, AppendRefusal> {
        let mut work = LongWork::default();
        let payload = payload(&self.batch, limits, &mut work).await?;
        self.check(&payload, &mut work).await
    }
}

impl ValidationPass<'_> {
    async fn check(
        &self,
        payload: &[u8],
        work: &mut LongWork,
    ) -> Result<PassOutcome, AppendRefusal> {
        let records = self
            .batch
            .records_in(payload)
            .map_err(|error| unsound(&error))?;
        let mut faults = Vec::new();
        let mut outcome = PassOutcome::Valid;
        let mut units = 0;
        for (index, record) in (0..).zip(records) {
            let record = record.map_err(|error| unsound(&error))?;
            let record_units = match self.validator.check(&record) {
                RecordVerdict::Valid(units) => units,
                RecordVerdict::Unknown => {
                    outcome = PassOutcome::Incomplete;
                    FAULT_UNITS / 10
                }
                RecordVerdict::Invalid(why) => {
                    faults.push((index, Cow::Owned(why)));
                    FAULT_UNITS
                }
                // The check runs on another thread, so it costs this core nothing.
                RecordVerdict::Slow(check) => {
                    let verdict = off_core(check)
                        .await
                        .map_err(|_| retry_later("too many checks wait"))?;
                    if let Err(why) = verdict {
                        faults.push((index, Cow::Owned(why)));
                    }
                    0
                }
            };
            units += 1 + record_units;
            if faults.len() == NAMED_RECORDS_MAX {
                return Err(self.refusal(faults));
            }
            if units > STEP_UNITS {
                work.yield_if_needed().await;
                units = 0;
            }
        }
        match outcome {
            PassOutcome::Valid if !faults.is_empty() => Err(self.refusal(faults)),
            outcome => Ok(outcome),
        }
    }

    /// The refusal that names the invalid records, each by its index in the batch.
    fn refusal(&self, faults: Vec<(i32, Cow<'static, str>)>) -> AppendRefusal {
        let bound = if faults.len() == NAMED_RECORDS_MAX {
            "at least "
        } else {
            ""
        };
        let first = faults
            .first()
            .map(|(index, why)| format!("; record {index}: {why}"));
        let check = if self.has_schemas {
            "the topic's schema validation"
        } else {
            "the check of their tenant"
        };
        AppendRefusal {
            code: ErrorCode::InvalidRecord,
            message: format!(
                "{bound}{} of the batch's {} records fail {check}, so none was appended{}",
                faults.len(),
                self.batch.record_count(),
                first.unwrap_or_default()
            ),
            records: faults,
        }
    }
}
