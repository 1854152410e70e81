//! How the broker checks records against their schemas. The schema crate implements these traits
//! and the broker uses them, so neither depends on the other.

use std::pin::Pin;
use std::rc::Rc;

use crate::records::Record;

/// How far keys or values are checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ValidationMode {
    /// Not at all.
    Off,
    /// They must name a schema that is registered under the right subject.
    Id,
    /// They must also be a valid message of that schema.
    Payload,
}

/// Which subject must have the schema of a key or a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NameStrategy {
    /// `TOPIC-key` or `TOPIC-value`.
    Topic,
    /// The name of the schema's record.
    Record,
    /// `TOPIC-RECORD`.
    TopicRecord,
}

/// What a topic requires of its keys, or of its values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartValidation {
    /// How far they are checked.
    pub mode: ValidationMode,
    /// Where their schemas are registered.
    pub strategy: NameStrategy,
}

/// What a topic requires of its records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicValidation {
    /// The topic's name within its tenant.
    pub topic: String,
    /// The registry's context: `.` or `.name`. For a tenant's topic, `ID/` stands in front.
    pub context: String,
    /// The rule for keys.
    pub key: PartValidation,
    /// The rule for values.
    pub value: PartValidation,
}

impl TopicValidation {
    /// The id of the topic's tenant. `None` for the default tenant.
    pub fn tenant(&self) -> Option<&str> {
        crate::tenant::split(&self.context).map(|(id, _)| id)
    }

    /// Whether keys or values are checked against schemas.
    pub fn has_schemas(&self) -> bool {
        self.key.mode != ValidationMode::Off || self.value.mode != ValidationMode::Off
    }
}

/// The validators of a node.
pub trait Validators: Send + Sync {
    /// The validator of the calling core.
    fn for_core(&self) -> Rc<dyn CoreValidator>;
}

/// The schemas that one core has cached.
pub trait CoreValidator {
    /// Begins the check of one batch.
    fn begin(self: Rc<Self>, topic: Rc<TopicValidation>) -> Rc<dyn BatchValidator>;
}

/// Checks the records of one batch. Its methods neither lock nor block.
pub trait BatchValidator {
    /// Checks a record, in about 100 µs for each of its key and value at most.
    fn check(&self, record: &Record<'_>) -> RecordVerdict;

    /// Asks the registry for schemas that were [`RecordVerdict::Unknown`]. After a bounded number
    /// of look-ups, no record of the batch is unknown. An error says why the registry cannot
    /// answer now.
    fn look_up(self: Rc<Self>) -> Pin<Box<dyn Future<Output = Result<(), RegistryUnavailable>>>>;
}

/// The registry can't say now whether it has a schema. A later try may succeed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct RegistryUnavailable {
    /// What the registry has answered.
    pub reason: String,
}

/// A check that is too slow for a core. Its error says why the record is invalid.
pub type SlowCheck = Box<dyn FnOnce() -> Result<(), String> + Send>;

/// What a validator says about a record.
pub enum RecordVerdict {
    /// It is valid. Checking it took this many units of work, of about 20 ns each.
    Valid(usize),
    /// It is invalid, for this reason.
    Invalid(String),
    /// Its schema must be looked up. Then check it again.
    Unknown,
    /// It is valid if this check passes.
    Slow(SlowCheck),
}
