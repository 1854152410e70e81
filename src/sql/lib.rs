//! Plans SQL and runs it over streams of rows, without I/O and without a clock.
//!
//! [`compile`] turns a text into a [`Plan`] of stages. A [`Task`] runs one partition of one stage:
//! records and the time go in, and an [`Output`] fills with records to write. [`Local`] runs all
//! stages of a one-off `SELECT` in one process. `ops/manual/sql.md` describes the language.
//!
//! Each call does a bounded step of work, so that its caller can write the output and let other
//! queries run. `work.rs` has the bounds.

mod cells;
mod column_types;
mod describe;
mod error;
mod expr;
mod faults;
mod fit;
mod functions;
mod join_keys;
mod lineage;
mod local;
mod lost_units;
mod names;
mod plan;
mod planner;
mod shape;
mod succession;
mod task;
#[cfg(test)]
mod tests;
mod values;
mod work;

pub use cells::{Cell, CellRows, Content};
pub use error::{Halt, SqlError};
pub use fit::SinkMismatch;
pub use join_keys::AmbiguousKey;
pub use lineage::{Lineage, TimeField};
pub use local::Local;
pub use lost_units::LostUnit;
pub use names::Sighting;
pub use plan::{PLAN_VERSION, Plan, Stage};
pub use planner::{
    STACK_BYTES, TEXT_BYTES_MAX, compile, compile_here, compile_once, split_statements,
};
pub use succession::PlanDifference;
pub use task::{
    Destination, Emitted, NameError, NameSurvey, Output, Probe, Record, RecordTimes, Task,
    TaskConfig, TaskStatus, TimeHold, TypedRow,
};
pub use work::{ROW_BYTES_MAX, Step};
