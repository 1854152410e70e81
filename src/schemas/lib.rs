//! Parses, compares, validates, encodes and decodes Avro, Protobuf and JSON Schema.
//!
//! Start at [`Schema`]. Each format has a folder, with a file for each of these jobs. Nothing here
//! does I/O: a `$ref` or an import finds only the [`Dependency`] values that the caller passes.
//! Every recursion has a limit of depth, and every loop over untrusted input draws on a budget.

mod avro;
mod budget;
mod catalog;
mod compatibility;
mod connect;
mod data_type;
mod datum;
mod error;
mod fields;
mod framing;
mod guid;
mod json;
mod json_schema;
mod members;
mod moment;
mod protobuf;
mod references;
mod registry_ids;
mod schema;
pub mod subjects;
#[cfg(test)]
mod tests;
mod validator;
mod varint;

pub use budget::PAYLOAD_BYTES_MAX;
pub use catalog::{Catalog, Registered};
pub use compatibility::{Incompatibility, Level, Policy, UnknownName};
pub use connect::ConnectType;
pub use data_type::DataType;
pub use datum::{Datum, DefaultField, Named, Spelling};
pub use error::{DataError, SchemaError};
pub use fields::{FieldOutline, ValueKind};
pub use framing::{Framed, KEY_HEADER, SchemaId, VALUE_HEADER};
pub use guid::{Guid, InvalidGuid};
pub use members::{DeclaredMembers, PathStep};
pub use moment::{Moment, TimeForm};
pub use references::{DEPENDENCIES_MAX, Dependency, Reference, TOTAL_BYTES_MAX, dependencies};
pub use registry_ids::{ContextPrefix, IdFit, RegistryIds, each_schema_id};
pub use schema::{Format, Schema, TEXT_BYTES_MAX};
pub use validator::validators;
